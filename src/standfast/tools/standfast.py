"""The `standfast` command. It dispatches to a subcommand, and imports only that subcommand's module."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module

from standfast import __version__
from standfast.base.exit_codes import EXIT_USAGE
from standfast.cli.everyday_commands import EVERYDAY_COMMANDS
from standfast.host.process_priority import raise_session_priority, use_interactive_priority

COMMANDS = {
    **dict.fromkeys(("node", "engine", "keeper", "manager"), "startup.main"),
    "remote": "startup.remote",
    "container": "tools.container.command",
    "status": "shell.main",
    "demo": "tools.demo",
    "play": "tools.play",
    "bench": "tools.bench_failover",
    "rehearse": "tools.rehearse",
    "config": "tools.config_check",
    "import": "tools.import_keepalived",
    "install-units": "tools.install_units",
    "migrate": "tools.migrate.command",
    "downgrade": "tools.migrate.downgrade",
    "uninstall": "tools.uninstall",
    "complete": "tools.complete",
}
"""Maps each subcommand to the module whose `main` implements it."""

HELP = f"""\
usage: standfast COMMAND [OPTIONS]

{EVERYDAY_COMMANDS}
Commands of standfast:
  status               the same as crm status
  demo                 two hosts in namespaces of this machine, one failover IP, and what goes wrong; live in this terminal
  play [NODES]         the same hosts to play with: a prompt on each, and faults by name (play --help)
  bench failover       outages as a client sees them, compared with Pacemaker and keepalived if installed
  rehearse CONF CIB    play every single and double fault against a corosync.conf and a CIB; no cluster is touched
  config check [FILE]  check a corosync.conf for errors and settings without effect
  import FILE [FILE]   convert a keepalived.conf to crm syntax; no daemon is touched
  install-units        install the systemd units and the users, after an installation with pip
  migrate              move a running cluster from Pacemaker, or back; --check only examines this node
  downgrade PACKAGE... return a cluster to the last release; --check only examines this node
  uninstall            remove what `./run install` installed on this host; the configuration stays
  complete LINE        print the completions for a command line (used by shell completion)
  version              print the version

Daemons, which systemd normally starts:
  node                 run engine, keeper and manager in the foreground, and restart them when they die
  container            the same, as the first process of a container, for a cluster that variables declare
  engine               run the cluster engine alone (standfast-engine.service)
  keeper               hold the failover IPs, and do nothing else (standfast-keeper.service)
  manager              run the resource manager alone (standfast.service)
  remote               run services on this host for a cluster without being a member (standfast-remote.service)
"""


def main(argv: Sequence[str] | None = None) -> int:
    """Run a subcommand and return its exit code."""
    words = list(sys.argv[1:] if argv is None else argv)
    name = words.pop(0) if words else "help"
    if name in {"help", "-h", "--help"}:
        sys.stdout.write(HELP)
        return 0
    if name in {"version", "--version"}:
        sys.stdout.write(f"Standfast {__version__}\n")
        return 0

    if name == "config" and words[:1] == ["check"]:
        words.pop(0)
    elif name == "config" or name not in COMMANDS:
        sys.stderr.write(f"standfast: there is no command {' '.join([name, *words[:1]])!r}\n{HELP}")
        return EXIT_USAGE

    if name == "status":
        if argv is None:
            use_interactive_priority()
        words.insert(0, name)
    is_daemon = COMMANDS[name] == "startup.main"
    if name == "node" and os.getpid() == 1:
        _exit_on_stop_signals()
    if is_daemon:
        raise_session_priority()  # raise the priority before the slow imports
        return import_daemon_main(name)(name, words)
    code: int = import_module(f"standfast.{COMMANDS[name]}").main(words)
    return code


def import_daemon_main(daemon: str) -> Callable[[str, list[str]], int]:
    """Import the daemons' main function, without the optional modules that libraries would load in vain for `daemon`.

    msgspec needs typing_extensions only before Python 3.11. The keeper needs no OpenSSL: it never uses TLS, and Python's own
    SHA-256 is fast enough for it. Each of these would take about half a MiB.
    """
    unneeded = {"typing_extensions"}
    if daemon == "keeper":
        unneeded.add("ssl")
        if "_md5" in sys.builtin_module_names:  # Some distributions build Python without its own hash functions.
            unneeded.add("_hashlib")
    hidden = unneeded - sys.modules.keys()
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]  # An entry of None makes the import fail.
    try:
        import msgspec  # noqa: F401

        if daemon == "keeper":
            import asyncio  # noqa: F401
            import hashlib  # noqa: F401

        from standfast.startup import main as startup
    finally:
        for module in hidden:
            del sys.modules[module]
    return startup.main


def _exit_on_stop_signals() -> None:
    """Let a container's first process be stopped before its supervisor runs, for example while it waits for its address.

    The kernel discards a signal for that process unless it has a handler (pid_namespaces(7)).
    """
    import signal

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: sys.exit(0))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, (signal.SIGTERM, signal.SIGINT))
