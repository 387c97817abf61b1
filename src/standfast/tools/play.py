"""`standfast play` starts a temporary practice cluster (lab/play_cluster.py) with a prompt, and removes it on exit."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

from standfast.base.exit_codes import EXIT_ERROR, EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import print_error_reports, run_tool_with_raw_arguments, say
from standfast.lab.lab_network import Lab, path_of_commands, wait_until
from standfast.lab.machine_rights import acquire_lab_rights
from standfast.lab.play_cluster import FAULTS, FOLDER_VARIABLE, NODES_MAX, PlayCluster, PlayStack, describe, folder

FAILOVER_IP_UP_TIMEOUT_S = 60.0

HELP = """\
usage: standfast play [NODES]            2 to 9 hosts (default 2) on this machine, with a failover IP; ends with Ctrl-C or `quit`
       standfast play on N [COMMAND...]  a shell on host N (or `client`), or one command there
       standfast play cut N              pull the cable of host N
       standfast play freeze N           freeze every process on host N
       standfast play kill N             kill every process on host N
       standfast play heal [N]           plug all cables in, thaw frozen hosts, restart stopped ones
       standfast play end                remove the hosts

Type the other commands in any terminal of the same user, or without `standfast play` at the prompt of the first.
"""
INSIDE_USER_NAMESPACE_ARGUMENT = "inside"
"""An internal argument with which `standfast play` tells its re-executed self that it now runs inside the user namespace."""
WELCOME_TEXT = """
The failover IP 172.16.0.100 is on {holder}. Try these commands:
  on 1 crm status     on 2 ip addr     on client ping 172.16.0.100
  cut 1     freeze 2     kill 1     heal
`on 1` alone opens a shell on host 1, and `quit` removes the hosts.
In another terminal, put `standfast play` before each command.
In a browser: {page}
(The link works once. `on N crm web open` prints a new one for host N.)
"""


def main(argv: Sequence[str] | None = None) -> int:
    """Start a practice cluster, or run a command against the one that is running."""
    return run_tool_with_raw_arguments("standfast play", _run_command_line, list(sys.argv[1:] if argv is None else argv))


def _run_command_line(words: Sequence[str]) -> int:
    if words and words[0] in ("-h", "--help", "help"):
        say(HELP)
        return 0
    if words and not words[0].isdigit():
        return run_practice_command(words, PlayCluster.find)
    nodes, is_inside = int(words[0]) if words else 2, words[1:] == [INSIDE_USER_NAMESPACE_ARGUMENT]
    if (len(words) > 1 and not is_inside) or not 2 <= nodes <= NODES_MAX:
        raise Refused(
            error("play.usage", f"the number of hosts must be 2 to {NODES_MAX}", "", "standfast play --help"),
            exit_code=EXIT_USAGE,
        )
    if not is_inside:
        _create_cluster_directory()
    return _run_practice_cluster(nodes)


def run_practice_command(words: Sequence[str], cluster: Callable[[], PlayCluster]) -> int:
    """Run a command against the practice cluster: `on HOST ...`, or one that injects or heals a fault.

    The callback `cluster` looks up the practice cluster, and is called only if the command is valid.
    """
    match words:
        case ["on", host]:
            return _run_on_host(
                cluster(), host, ["sh", "-c", 'cd /root 2>/dev/null || cd /; PS1="$(hostname)# " exec bash --norc -i']
            )
        case ["on", host, command]:
            # A command given as one argument is a whole command line, so let a shell interpret it.
            return _run_on_host(cluster(), host, ["bash", "-c", command])
        case ["on", host, *command]:
            return _run_on_host(cluster(), host, command)
        case ["end"]:
            cluster().end()
        case ["heal"]:
            cluster().heal()
        case [fault, host] if fault in FAULTS:
            FAULTS[fault](cluster(), host)
        case _:
            what = f"unknown command: {' '.join(words)}"
            raise Refused(error("play.usage", what, "", "standfast play --help"), exit_code=EXIT_USAGE)
    return 0


def _run_on_host(cluster: PlayCluster, host: str, command: Sequence[str]) -> int:
    whole = cluster.command(host, command)
    before = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C must stop only the command, not the cluster
    try:
        code = subprocess.run(whole, check=False).returncode
    finally:
        signal.signal(signal.SIGINT, before)
        _regain_terminal_foreground()
    return code if code >= 0 else 128 - code


def _regain_terminal_foreground() -> None:
    """Make this process the terminal's foreground process group again after a child shell has exited.

    A background process would be stopped at its next read from the terminal (termios(3)).
    """
    if not sys.stdin.isatty() or os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp():
        return
    if not os.getpgrp():  # Group id 0 means that the process group is outside this PID namespace, so create one inside.
        os.setpgid(0, 0)
    before = signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # tcsetpgrp from the background raises SIGTTOU
    try:
        os.tcsetpgrp(sys.stdin.fileno(), os.getpgrp())
    finally:
        signal.signal(signal.SIGTTOU, before)


def _create_cluster_directory() -> None:
    """Create the directory through which other terminals find the practice cluster. Raise Refused if one is already running."""
    place = folder()
    if _is_cluster_running():
        raise Refused(
            error("play.twice", "a practice cluster is already running", "", "standfast play on 1"), exit_code=EXIT_USAGE
        )
    try:
        if FOLDER_VARIABLE not in os.environ:
            shutil.rmtree(place, ignore_errors=True)
        place.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Save the pid of this command. It stays valid when the command re-executes itself, because exec keeps the pid.
        (place / "maker.pid").write_text(str(os.getpid()))
    except OSError as fault:
        what, remedy = f"{place} cannot be written", f"name another directory in {FOLDER_VARIABLE}"
        raise Refused(error("play.folder", what, fault.strerror or str(fault), remedy), exit_code=EXIT_USAGE) from None
    os.environ[FOLDER_VARIABLE] = str(place)


def _run_practice_cluster(node_count: int) -> int:
    """Start the practice cluster, and run its prompt until the user quits."""
    place = folder()
    again = [sys.executable, "-m", "standfast.tools.play", str(node_count), INSIDE_USER_NAMESPACE_ARGUMENT]
    if obstacle := acquire_lab_rights(again, "./run play"):
        (place / "maker.pid").unlink()
        with contextlib.suppress(OSError):  # A folder that the user has named may hold other files.
            place.rmdir()
        raise Refused(obstacle, exit_code=EXIT_USAGE)

    for sign in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(sign, lambda *_: sys.exit(0))
    try:
        with Lab([f"test-node-{number + 1}" for number in range(node_count)]) as lab:
            stack = PlayStack(lab)
            _print_and_flush(f"Starting {node_count} hosts ...\n")
            stack.prepare()
            stack.boot_as_a_user()
            stack.configure()
            wait_until("the failover IP is up", lab.holders, FAILOVER_IP_UP_TIMEOUT_S)
            _send_client_traffic(lab)
            (place / "cluster.json").write_text(describe(lab, path_of_commands()))
            # Build the PlayCluster directly instead of reading it from cluster.json.
            # The pid in that file is meant for other terminals, and is not valid inside this PID namespace.
            hosts = tuple((host.name, host.pid) for host in lab.hosts.values())
            cluster = PlayCluster(os.getpid(), (), lab.switch.pid, lab.client.pid, hosts, path_of_commands())
            _print_and_flush(WELCOME_TEXT.format(holder=lab.holders()[0], page=_start_web_interface(cluster)))
            _run_prompt(cluster)
    except KeyboardInterrupt:
        say("\n")
    except (RuntimeError, TimeoutError) as fault:
        raise Refused(error("play.failed", "the cluster did not come up", str(fault)), exit_code=EXIT_ERROR) from fault
    finally:
        shutil.rmtree(place, ignore_errors=True)

    return 0


def _send_client_traffic(lab: Lab) -> None:
    """Send each practice host one datagram from the client machine, so that it has seen a machine outside the cluster.

    Without that, a host that served the failover IP alone during a network split would give the IP up again when
    the split heals (docs/failover-ip.md).
    """
    for host in lab.hosts.values():
        lab.client.run(["bash", "-c", f"echo >/dev/udp/{host.address}/9"])


def _start_web_interface(cluster: PlayCluster) -> str:
    """Start the web interface on every host, and return a login link for the first one."""
    for name, _ in cluster.hosts:
        cluster.serve_page(name)
    return cluster.page("1")


def _is_cluster_running() -> bool:
    try:
        PlayCluster.find()
    except Refused:
        return False
    return True


def _print_and_flush(text: str) -> None:
    """Print text and flush it immediately, even if stdout is not a terminal."""
    say(text)
    sys.stdout.flush()


def _split_prompt_line(line: str) -> list[str]:
    """Split a prompt line into words. The text after `on N` stays one word, so that the host's shell interprets it."""
    words = line.strip().removeprefix("standfast play ").split(maxsplit=2)
    if words[:1] != ["on"]:
        return " ".join(words).split()
    try:
        quoted = shlex.split(words[-1])
    except ValueError:
        return words  # A quote is not closed. Return the words anyway, so that the practice host's shell reports the error.
    return [*words[:-1], *quoted] if len(quoted) == 1 else words


def _run_prompt(cluster: PlayCluster) -> None:
    """Read and run commands until `quit` or end of input. Without a terminal, wait until a signal arrives."""
    if not sys.stdin.isatty():
        while True:
            time.sleep(3600)
    while True:
        try:
            words = _split_prompt_line(input("play> "))
        except EOFError:
            return
        if words and words[0] in ("quit", "exit"):
            return
        if words and words[0] in ("help", "?"):
            say(HELP)
        elif words:
            try:
                run_practice_command(words, lambda: cluster)
            except Refused as refused:
                print_error_reports("play", refused.reports)


if __name__ == "__main__":
    sys.exit(main())
