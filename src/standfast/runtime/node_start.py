"""Startup steps that all daemons share: read corosync.conf, find this host's node in it, and wait for the node's IP address.

The address can be late because DHCP is slow, an interface or name server comes up late, or corosync.conf is being corrected.
config/nodelist.py diagnoses the problem, and each problem is reported once.
"""

from __future__ import annotations

import contextlib
import json
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, Report
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import WAITING_FOR_ADDRESS_FILE
from standfast.config.cluster_config import ClusterConfig, LoggingConfig, NodeConfig
from standfast.config.nodelist import (
    HOST_LACKS_ADDRESS_REPORT_CODE,
    UNRESOLVED_HOST_NAME_REPORT_CODE,
    address_in_use_error,
    all_node_addresses,
    broken_link_reports,
    is_host_name,
    local_node,
)
from standfast.host.host_interfaces import has_route, host_interfaces, is_local_address, local_link_problems
from standfast.runtime import local_host
from standfast.runtime.journal_file import make_folder
from standfast.runtime.local_host import notify_systemd_ready
from standfast.runtime.logs import SubsystemLogger

HOST_STATE_DIR = Path("/var/lib/standfast")
ADDRESS_RETRY_INTERVAL_S = 0.5
_TRANSIENT_ERROR_CODES = (HOST_LACKS_ADDRESS_REPORT_CODE, f"config.{UNRESOLVED_HOST_NAME_REPORT_CODE}")
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class NodePaths:
    """The locations of a node's files. Each can be set with an option or an environment variable."""

    config: Path
    run_dir: Path
    state_dir: Path
    ends_when_idle: bool = False
    is_supervised: bool = False


@dataclass(frozen=True, slots=True)
class StartupConfig:
    """The configuration and node identity that a daemon starts with. `read_s` is the monotonic time at which they were read."""

    paths: NodePaths
    config: ClusterConfig
    node: NodeConfig
    name: str
    read_s: float


def load_startup_config(paths: NodePaths) -> StartupConfig:
    """Read the configuration and find this host's node in it. Raise Refused if that fails.

    The error has the code HOST_LACKS_ADDRESS_REPORT_CODE if the node's IP address is missing but may still appear.
    """
    read_s = time.monotonic()
    config = local_host.load_config(paths.config, awaits_names=True)
    # Look only once. If the address appeared before a second look, its absence would pass for a lasting error.
    own = [address for address in all_node_addresses(config) if is_local_address(address)]
    try:
        node = local_node(config, own, local_host.uname())
    except Refused:
        raise Refused(*broken_link_reports(config, own, host_interfaces(), local_host.uname()), exit_code=EXIT_CONFIG) from None
    make_folder(paths.run_dir, 0o755)
    make_folder(paths.state_dir, 0o750)
    return StartupConfig(paths, config, node, node.name or local_host.uname(), read_s)


def load_config_and_wait_for_address(paths: NodePaths) -> StartupConfig:
    """Read the configuration at a daemon's start, and wait until this host has its IP address from the nodelist.

    Every daemon waits instead of exiting, because the cause may be a mistake in corosync.conf that the user is about to
    correct. Other errors raise Refused.

    There is no wait if the cluster engine is already running. The host then had its address and has lost it, and its services
    still need to be managed.
    """

    def attempt() -> StartupConfig:
        start = load_startup_config(paths)
        if start.config.own.engine == "embedded":
            try:
                Connection("engine", str(paths.run_dir)).close()
            except Refused:
                _require_cluster_address(start.config, start.node)
                _require_no_address_conflict(start.node)
        return start

    start = retry_until_host_has_address(attempt, lambda report: _report_startup_wait(paths, report))
    (paths.run_dir / WAITING_FOR_ADDRESS_FILE).unlink(missing_ok=True)
    return start


def wait_for_cluster_address(startup: StartupConfig) -> StartupConfig:
    """Wait until this host has its IP address from the nodelist, and return the startup configuration.

    The result is `startup` if no wait was needed, otherwise the configuration is read again.
    """

    def attempt() -> StartupConfig:
        newer = load_startup_config(startup.paths)
        _require_cluster_address(newer.config, newer.node)
        return newer

    return (
        startup
        if _has_usable_address(startup.node)
        else retry_until_host_has_address(attempt, lambda report: _report_startup_wait(startup.paths, report))
    )


def broken_link_warnings(startup: StartupConfig) -> tuple[Report, ...]:
    """Return a warning for each of this node's cluster links that cannot work.

    The network interfaces are inspected only if there is no route to some peer.
    """
    others = [dict(other.addresses) for other in startup.config.nodelist if other.id != startup.node.id]
    works = all(has_route(own, other[link]) for link, own in startup.node.addresses for other in others if link in other)
    return () if works else local_link_problems(startup.config)


def lock_memory_and_raise_priority(process: str, startup: StartupConfig) -> tuple[Report, ...]:
    """Give this process the priority that corosync.conf asks for. Return a report for each step that was denied."""
    system = startup.config.system
    return local_host.lock_memory_and_raise_priority(process, real_time=system.sched_rr, may_leave_cgroup=system.may_leave_cgroup)


def _has_usable_address(node: NodeConfig) -> bool:
    """Return True if this host has at least one of the node's addresses, and none of them is an unresolved host name.

    All names must be resolved because every link needs a numeric address.
    """
    is_known = not any(is_host_name(address) for _, address in node.addresses)
    return is_known and any(is_local_address(address) for _, address in node.addresses)


def _require_cluster_address(config: ClusterConfig, node: NodeConfig) -> None:
    """Raise Refused if this host has none of its cluster addresses.

    Without an address, the node could not see the other nodes, and would start every service by itself. The error
    has the code HOST_LACKS_ADDRESS_REPORT_CODE.
    """
    faults = () if _has_usable_address(node) else local_link_problems(config)
    if any(report.code == HOST_LACKS_ADDRESS_REPORT_CODE for report in faults):
        raise Refused(*faults, exit_code=EXIT_CONFIG)


def _require_no_address_conflict(node: NodeConfig) -> None:
    """Raise Refused if a cluster engine on another host uses this node's address.

    Both hosts would otherwise act as the same node. The error has the code HOST_LACKS_ADDRESS_REPORT_CODE.
    """
    # Imported late, because a daemon that finds its engine running need not load the packet sockets this early.
    from standfast.runtime.engine.own_address_conflicts import find_conflicting_engine

    for _, own in node.addresses:
        if mac := find_conflicting_engine(own):
            raise Refused(address_in_use_error(own, mac), exit_code=EXIT_CONFIG)


def _report_startup_wait(paths: NodePaths, report: Report) -> None:
    """Log why the daemon is waiting to start, and save the reason in a file.

    Regular logging is not set up yet. Command-line tools read the file, because no daemon answers them yet.
    """
    with contextlib.suppress(OSError):
        make_folder(paths.run_dir, 0o755)
        (paths.run_dir / WAITING_FOR_ADDRESS_FILE).write_text(json.dumps(report._asdict()))
    try:
        logging = local_host.load_config(paths.config, awaits_names=True).logging
    except Refused:
        logging = LoggingConfig()
    log = SubsystemLogger(logging, "MAIN")
    log.report(report)
    log.close()


def retry_until_host_has_address(
    attempt: Callable[[], T], on_report: Callable[[Report], None], retry_s: float = ADDRESS_RETRY_INTERVAL_S
) -> T:
    """Call `attempt` repeatedly until this host has its cluster address, and return the result of the last call.

    `attempt` raises Refused while the address is missing. Any other Refused from the first call is passed on to the caller. In
    later calls, every configuration error is retried, because the user may be in the middle of editing corosync.conf.
    """
    told: tuple[Report, ...] = ()
    before = signal.signal(signal.SIGHUP, lambda *_: None)  # SIGHUP (reopen logs) must not kill a waiting daemon.
    try:
        while True:
            try:
                return attempt()
            except Refused as refused:
                if refused.exit_code != EXIT_CONFIG or not (told or refused.reports[0].code in _TRANSIENT_ERROR_CODES):
                    raise
                for report in refused.reports if refused.reports != told else ():
                    on_report(report)
                told = refused.reports
            # Tell systemd that the daemon is ready, because it would otherwise time out and kill the waiting daemon.
            notify_systemd_ready(f"waiting: {told[0].as_one_line()}")
            time.sleep(retry_s)
    finally:
        signal.signal(signal.SIGHUP, before)
