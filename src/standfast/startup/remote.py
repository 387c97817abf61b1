"""Starts `standfast remote`, the daemon that runs services for a cluster on a host that is not a cluster member.

The daemon reads the same key and the same variables as pacemaker-remoted, from the environment or /etc/default/pacemaker.

Exit codes:

    0    clean shutdown
    1    an error; the daemon should be restarted
    78   a configuration error that a restart would not fix
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import sys
import uuid
from collections.abc import Sequence
from pathlib import Path

from standfast.base.cib_values import is_true
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, error, notice
from standfast.client import local_files
from standfast.client.daemon_connection import Connection
from standfast.config.cluster_config import LoggingConfig, LogTarget
from standfast.executor.agent_environment import Settings
from standfast.host.node_lock import REMOTE, hold_node_lock
from standfast.host.process_priority import raise_process_priority
from standfast.remote.remote_session import DEFAULT_REMOTE_DAEMON_PORT
from standfast.runtime import local_host
from standfast.runtime.local_host import (
    add_missing_environment_variables,
    read_environment_files,
    tools_folder_for_agents,
    variables_for_agents,
)
from standfast.runtime.logs import SubsystemLogger
from standfast.runtime.remote_daemon_process import listen

_HELP = """\
Run services on this host for a cluster without being a member: its members connect to port 3121 and start, monitor and stop them.
The cluster may be Standfast's or Pacemaker's. Both need the same key in /etc/pacemaker/authkey.
"""
_ENVIRONMENT_HELP_TEXT = """\
variables, in the environment or /etc/default/pacemaker:
  PCMK_remote_port, PCMK_remote_address, PCMK_authkey_location, PCMK_node_start_state, PCMK_logfile, PCMK_logfacility, PCMK_debug
"""


def main(argv: Sequence[str]) -> int:
    """Run the remote daemon until it stops, and return its exit code."""
    variables = read_environment_files()
    add_missing_environment_variables(os.environ, variables)
    options = _parse_options(argv)
    try:
        with hold_node_lock(Path(options.run_dir), REMOTE):
            _refuse_if_cluster_member(options.run_dir)
            return _run(options, variables)
    except Refused as refusal:
        for report in refusal.reports:
            sys.stderr.write(f"standfast remote: {report.severity}: {report.as_one_line()}\n")
        return EXIT_CONFIG if refusal.exit_code == EXIT_CONFIG else 1


def _refuse_if_cluster_member(run_dir: str) -> None:
    """Raise Refused if a manager or an engine is running on this host.

    The remote daemon would otherwise receive the tool requests that are meant for the manager.
    """
    for daemon in ("manager", "engine"):
        try:
            Connection(daemon, run_dir).close()
        except Refused:
            continue
        remedy = "a host cannot be both a member and a remote node: crm cluster stop, then start this again"
        raise Refused(error("remote.is-member", "this host is a member of a cluster", "", remedy), exit_code=EXIT_CONFIG)


def _parse_options(argv: Sequence[str]) -> argparse.Namespace:
    plain = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser("standfast remote", description=_HELP, epilog=_ENVIRONMENT_HELP_TEXT, formatter_class=plain)
    parser.add_argument("-p", "--port", default=_pcmk_variable("remote_port"), help=f"instead of {DEFAULT_REMOTE_DAEMON_PORT}")
    address = _pcmk_variable("remote_address")
    parser.add_argument("-a", "--address", default=address, help="listen on this address only, instead of all")
    parser.add_argument("--run-dir", default=local_files.RUN_DIR, metavar="DIR", help=argparse.SUPPRESS)
    return parser.parse_args(list(argv))


def _run(options: argparse.Namespace, variables: dict[str, str]) -> int:
    from standfast.client.cib_file import status_reply_for_cib
    from standfast.remote.remote_daemon import RemoteDaemon
    from standfast.runtime.agents.agent_runner import FOLDER, fork_agent_runner, read_orphaned_operations
    from standfast.runtime.remote_daemon_process import RemoteDaemonProcessRunner
    from standfast.runtime.remote_tls import GnuTls, TlsCredentials, read_credentials
    from standfast.runtime.supervisor import set_process_name

    run_dir = Path(options.run_dir)
    proof = read_credentials()
    # Load the key into GnuTLS once and discard the result, so that a missing library or key is reported at startup.
    TlsCredentials(GnuTls(), proof, is_server=True).free()
    port = _parse_port(options.port)
    set_process_name("remote")
    raise_process_priority()
    left = run_dir / FOLDER
    # Fork the agent runner before listening, so that it does not inherit the socket and keep the port busy.
    runner = fork_agent_runner(left)
    listener = listen(options.address, port)
    log = SubsystemLogger(_logging_config(), "REMOTE", name="standfast")
    settings = _agent_settings(run_dir, variables)
    daemon = RemoteDaemon(settings, uuid.uuid4().hex, status_reply_for_cib, _pcmk_variable("node_start_state"))
    host = RemoteDaemonProcessRunner(
        daemon, listener, proof, run_dir, runner, log.report, local_host.group_id(local_host.ADMIN_GROUP)
    )

    def ready() -> None:
        log.report(notice("remote.ready", f"waiting for a cluster on port {port}"))
        local_host.notify_systemd_ready()

    async def serve() -> int:
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, log.reopen)
        return await host.run(read_orphaned_operations(left), ready)

    code = asyncio.run(serve())
    log.close()
    return code


def _pcmk_variable(name: str, default: str = "") -> str:
    """Return the value of Pacemaker's environment variable PCMK_<name>, or `default`."""
    return os.environ.get(f"PCMK_{name}", default)


def _parse_port(text: str) -> int:
    """Parse a TCP port number, or return the default port if `text` is empty. Raise Refused if it is invalid."""
    if not text:
        return DEFAULT_REMOTE_DAEMON_PORT
    if text.isascii() and text.isdecimal() and 0 < int(text) < 1 << 16:
        return int(text)
    remedy = "give a number from 1 to 65535, or omit it for the default"
    raise Refused(error("remote.port", f"{text!r} is not a port", "", remedy), exit_code=EXIT_CONFIG)


def _logging_config() -> LoggingConfig:
    """Build the logging configuration from PCMK_logfacility, PCMK_logfile and PCMK_debug."""
    facility, file = _pcmk_variable("logfacility", "daemon"), _pcmk_variable("logfile", "none")
    has_file = file.startswith("/")
    target = LogTarget(
        to_syslog=facility != "none",
        syslog_facility=facility if facility != "none" else "daemon",
        to_logfile=has_file,
        logfile=file if has_file else "",
        debug="on" if is_true(_pcmk_variable("debug", "no")) else "off",
    )
    return LoggingConfig(target)


def _agent_settings(run_dir: Path, variables: dict[str, str]) -> Settings:
    """Return the settings from which the environment of resource agents on this remote node is built.

    Standfast's tools come first in PATH. An agent that calls such a tool, for example crm_attribute, reaches the cluster
    through this daemon.
    """
    commands = Path(sys.argv[0]).resolve().parent
    tools = str(tools_folder_for_agents(commands))
    name, target = local_host.uname(), _logging_config().target
    return Settings(
        name,
        path=f"{tools}:{commands}:{Settings(name).path}",
        sbin_dir=tools,
        log_facility=target.syslog_facility if target.to_syslog else "none",
        log_file=target.logfile,
        debug=target.debug != "off",
        extra=(("STANDFAST_RUN_DIR", str(run_dir)), *variables_for_agents(os.environ, variables)),
    )
