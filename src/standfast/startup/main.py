"""Starts the daemons for `standfast node | engine | keeper | manager` under a supervisor or alone.

This module imports no daemon. Each process loads only its own part: engine.py, keeper.py or manager.py.

Exit codes:

    0    clean shutdown
    1    an error; the daemon should be restarted
    2    the command line is invalid
    3    the address keeper is idle and not needed
    75   the manager has stopped for a restart of the engine, and should be started again
    78   a configuration error that a restart would not fix
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, Report, error
from standfast.cli.option_parser import option, parse_options
from standfast.client import local_files
from standfast.host.node_lock import hold_node_lock, refuse_if_remote_daemon_runs
from standfast.host.process_priority import raise_process_priority
from standfast.runtime.local_host import (
    add_missing_environment_variables,
    read_environment_files,
)
from standfast.runtime.logs import SubsystemLogger
from standfast.runtime.node_start import (
    NodePaths,
    StartupConfig,
    load_config_and_wait_for_address,
    load_startup_config,
)
from standfast.runtime.supervisor import (
    CHILD_UPTIME_TO_RESET_BACKOFF_S,
    EXIT_NO_RESTART,
    IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S,
    Child,
    Supervisor,
    importing_before_fork,
    set_process_name,
    stop_previous_daemon,
)

CACHED_CONFIG_AGE_S_MAX = 5.0
"""A child process rereads corosync.conf if the supervisor's copy is older than this."""

EXIT_INVALID_COMMAND_LINE = 2
KEEPER_IDLE_EXIT_CODE = 3
ORPHANED_DAEMON_LIFETIME_S = 30
"""How long a daemon keeps running after its supervisor is gone.

This is long enough for even a slow host to load the new process that replaces the daemon.
"""
HUNG_DAEMON_KILL_DELAY_S = 4.0
"""How long a stopping supervisor waits for the engine or the address keeper to exit before it kills that daemon.

The delay must be shorter than TimeoutStopSec in the systemd units of these daemons.
"""

_COMMON_OPTIONS = (
    option("config", "c", "config", value="FILE", text=f"the cluster's configuration ({local_files.CONFIG_FILE})"),
    option("run-dir", "run-dir", value="DIR", text=f"the folder for sockets ({local_files.RUN_DIR})"),
    option("state-dir", "state-dir", value="DIR", text=f"the folder for the journal and the history ({local_files.STATE_DIR})"),
    option("help", "h", "help", text="print this text"),
)
_SUPERVISED = option("supervised", "supervised", text="restart the daemon at once if it dies")
_ENDS_WHEN_IDLE = option("ends-when-idle", "ends-when-idle", text="exit when no manager is running and no address is held")
_OPTIONS_BY_DAEMON = {"engine": (_SUPERVISED,), "keeper": (_SUPERVISED, _ENDS_WHEN_IDLE)}


def main(subcommand: str, argv: list[str]) -> int:
    """Run the daemon named by `subcommand` (node, engine, keeper or manager), and return its exit code."""
    run = {"node": _run_all_daemons, "engine": _run_engine, "keeper": _run_keeper, "manager": _run_manager}[subcommand]
    add_missing_environment_variables(os.environ, read_environment_files())
    paths = parse_daemon_arguments(subcommand, argv)
    if subcommand != "node":
        set_process_name(f"{subcommand}-start" if paths.is_supervised else subcommand)
    try:
        if subcommand != "node":
            refuse_if_remote_daemon_runs(paths.run_dir)
        with hold_node_lock(paths.run_dir) if subcommand == "node" else contextlib.nullcontext():
            start = load_config_and_wait_for_address(paths)
            _refuse_daemon_on_witness(subcommand, start)
            if paths.is_supervised:
                return _run_supervised(subcommand, run, start)
            return run(start)
    except Refused as refusal:
        _print_reports(subcommand, *refusal.reports)
        return EXIT_NO_RESTART if refusal.exit_code == EXIT_CONFIG else 1


def _print_reports(subcommand: str, *reports: Report) -> None:
    for report in reports:
        print(f"standfast {subcommand}: {report.severity}: {report.as_one_line()}", file=sys.stderr)  # noqa: T201


def _refuse_daemon_on_witness(name: str, startup: StartupConfig) -> None:
    if startup.node.is_witness and name in ("keeper", "manager"):
        what = f"this host is a witness, which runs no {name}"
        raise Refused(error("node.witness", what, "", "crm cluster start"), exit_code=EXIT_CONFIG)


def _run_all_daemons(startup: StartupConfig) -> int:
    """Run all daemons of the node in the foreground, and restart any that dies.

    Their modules are all imported before the first fork, so that the daemons share that memory (docs/adr/0006).
    """
    log = SubsystemLogger(startup.config.logging, "MAIN")
    children = [
        # Turn the address keeper's exit code 0 into 1, so that the supervisor always restarts that process.
        Child(
            "keeper",
            lambda: _run_daemon_in_child(_run_keeper, startup) or 1,
            partial(_import_keeper_and_manager, startup),
            steady_s=IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S,
        ),
        Child("manager", lambda: _run_daemon_in_child(_run_manager, startup)),
    ]
    if startup.node.is_witness:
        children = [Child("engine", lambda: _run_daemon_in_child(_run_engine, startup), partial(_import_engine, startup))]
    elif startup.config.own.engine == "embedded":
        load = partial(_import_all_daemons, startup)
        children.insert(0, Child("engine", lambda: _run_daemon_in_child(_run_engine, startup), load))
    code = Supervisor(children, log.report, log.reopen).run()
    log.close()
    return code


def _run_supervised(name: str, run: Callable[[StartupConfig], int], start: StartupConfig) -> int:
    """Run the engine or the keeper under a supervisor that restarts it within milliseconds, without a new Python startup.

    When the systemd unit is restarted, the old process keeps working until the new one has loaded.
    """
    end, load, steady_s = {
        # A new engine process stops its predecessor with SIGKILL, because on SIGTERM the node would leave the cluster.
        "engine": (signal.SIGKILL, _import_engine, CHILD_UPTIME_TO_RESET_BACKOFF_S),
        "keeper": (signal.SIGTERM, _import_keeper, IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S),
    }[name]

    def follow(start: StartupConfig) -> int:
        if name == "engine":
            from standfast.startup.engine import leave_if_restart_cuts_node_off

            leave_if_restart_cuts_node_off(start)
        stop_previous_daemon(name, start.paths.run_dir / f"{name}.pid", end)
        return run(start)

    if name == "engine" and start.config.own.engine != "embedded":
        return follow(start)

    def live() -> int:
        # The supervisor does not restart a daemon that exits with code 0.
        # The address keeper must always be restarted, so its exit code 0 is turned into 1.
        return _run_daemon_in_child(follow, start) or int(name == "keeper")

    log = SubsystemLogger(start.config.logging, "MAIN")
    child = Child(
        name,
        live,
        partial(load, start),
        outlives_s=ORPHANED_DAEMON_LIFETIME_S,
        final_exit_codes=(0, KEEPER_IDLE_EXIT_CODE, EXIT_NO_RESTART),
        steady_s=steady_s,
    )
    code = Supervisor([child], log.report, log.reopen, grace_s=HUNG_DAEMON_KILL_DELAY_S).run()
    log.close()
    return code


def _import_all_daemons(startup: StartupConfig) -> None:
    _import_keeper_and_manager(startup)
    _import_engine(startup)


def _import_keeper_and_manager(startup: StartupConfig) -> None:
    _import_keeper(startup)
    import standfast.startup.manager

    if startup.config.own.engine != "embedded":
        import standfast.runtime.other_engines.provider_connection  # noqa: F401

        import_module(f"standfast.runtime.other_engines.{startup.config.own.engine}_connection")


def _import_engine(_startup: StartupConfig) -> None:
    import standfast.startup.engine  # noqa: F401


def _import_keeper(_startup: StartupConfig) -> None:
    import standfast.startup.keeper  # noqa: F401


def _run_engine(startup: StartupConfig) -> int:
    from standfast.startup.engine import run_engine

    return run_engine(startup)


def _run_keeper(startup: StartupConfig) -> int:
    from standfast.startup.keeper import run_keeper

    is_idle = run_keeper(startup)
    return KEEPER_IDLE_EXIT_CODE if is_idle else 0


def _run_manager(startup: StartupConfig) -> int:
    """Import the manager in stages, fork its helpers between them, and run it."""
    # Raise the manager's priority early. The helper processes forked below still start with normal priority.
    raise_process_priority()
    with importing_before_fork():
        from standfast.startup.manager_helpers import fork_manager_helpers
    helpers = fork_manager_helpers(startup.paths)
    with importing_before_fork():
        from standfast.startup.manager import run_manager
    return run_manager(startup, helpers)


def _run_daemon_in_child(run: Callable[[StartupConfig], int], startup: StartupConfig) -> int:
    """Run a daemon in a child of the supervisor, and return its exit code.

    Startup errors are logged, because there may be no terminal.

    The configuration file is read again, because it may have changed since the supervisor started. If the file has become
    invalid, the supervisor's copy (`startup`) is used. That copy is also used if it was read only moments ago, because parsing
    the file again would un-share a megabyte of memory from the supervisor.
    """
    if time.monotonic() > startup.read_s + CACHED_CONFIG_AGE_S_MAX:
        with contextlib.suppress(Refused):
            startup = load_startup_config(startup.paths)
    try:
        return run(startup)
    except Refused as refusal:
        log = SubsystemLogger(startup.config.logging, "MAIN")
        for report in refusal.reports:
            log.report(report)
        log.close()
        return EXIT_NO_RESTART if refusal.exit_code == EXIT_CONFIG else 1


def parse_daemon_arguments(subcommand: str, argv: list[str]) -> NodePaths:
    """Parse a daemon's command line into its file locations and options. Exit after --help, or if the line is invalid.

    argparse is not used, because it would stay in the memory of every daemon, together with the compression libraries.
    """
    options = (*_COMMON_OPTIONS, *_OPTIONS_BY_DAEMON.get(subcommand, ()))
    try:
        given = parse_options(argv, options)
    except Refused as refusal:
        _print_reports(subcommand, *refusal.reports)
        sys.exit(EXIT_INVALID_COMMAND_LINE)
    if given.rest:
        _print_reports(subcommand, error("node.usage", f"unexpected argument {given.rest[0]!r}", "", "--help lists the options"))
        sys.exit(EXIT_INVALID_COMMAND_LINE)
    if "help" in given:
        sys.stdout.write(f"usage: standfast {subcommand} [OPTIONS]\n\n")
        for each in options:
            names = ", ".join(f"-{name}" if len(name) == 1 else f"--{name}" for name in each.names)
            sys.stdout.write(f"  {f'{names} {each.value}':20} {each.text}\n")
        sys.exit(0)
    return NodePaths(
        Path(given.value("config", local_files.CONFIG_FILE)),
        Path(given.value("run-dir", local_files.RUN_DIR)),
        Path(given.value("state-dir", local_files.STATE_DIR)),
        ends_when_idle="ends-when-idle" in given,
        is_supervised="supervised" in given,
    )
