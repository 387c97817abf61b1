"""Starts and stops a node's services, and reads their log. Without systemd, `standfast node` is run in the background."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import time
from datetime import datetime, timedelta
from pathlib import Path

from standfast.base.exit_codes import EXIT_INSUFFICIENT_PRIVILEGES
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import engine_status
from standfast.client.local_files import RUN_DIR
from standfast.compat.date_text import MONTHS
from standfast.config.nodelist import HOST_LACKS_ADDRESS_REPORT_CODE, local_node
from standfast.host.local_processes import is_node_process_stopping
from standfast.shell.hosts.other_nodes import is_engine_running
from standfast.shell.hosts.own_networks import own_addresses
from standfast.shell.levels.corosync import read_cluster_config

NODE_SYSTEMD_UNITS = ("standfast-engine.service", "standfast.service")
"""The systemd units of a node, in start order."""

UNITS_BY_ENGINE = {
    "embedded": NODE_SYSTEMD_UNITS,
    "corosync": ("corosync.service", "standfast.service"),
    "etcd": ("standfast.service",),
}
"""The systemd units to start for each value of `standfast { engine }`. etcd is managed separately, so it has no unit here."""

SBD_UNIT = "sbd.service"
"""The systemd unit of SBD. If it is enabled, the manager's unit depends on it."""

NODE_STOP_TIMEOUT_S = 120.0
"""How long the shell waits for a node to stop. The node continues to shut down after this timeout."""

NODE_START_TIMEOUT_S = 10.0
EARLY_EXIT_WAIT_S = 1.0
"""How long to wait for an early error exit of a newly started node whose IP address is not configured yet.

Such a node answers no requests until the address appears, so there is no reply to wait for.
"""

_ERROR_LINE_PATTERN = re.compile(r".{15} (?:error|crit|alert|emerg)\w* +\[(?!LOG )[^]]*\] (.*)")
"""Matches an error line in the node's log. Errors of the logger itself are excluded, because they never stop a node."""

_MISSING_UNIT_MESSAGES = ("not found", "not loaded", "does not exist")
"""What systemctl says after the name of a unit that is not installed, for start, stop and enable."""

LOG_TAIL_READ_BYTES_MAX = 32 * 1024 * 1024
_LOG_DATE_PATTERN = re.compile(r"([A-Z][a-z]{2}) +(\d{1,2}) (\d\d):(\d\d):(\d\d)")


def is_this_host_a_witness() -> bool:
    with contextlib.suppress(Refused, OSError):
        return local_node(read_cluster_config(), own_addresses(), os.uname().nodename).is_witness
    return False


def systemd_units() -> tuple[str, ...]:
    """Return this node's systemd units in start order. If corosync.conf is unreadable, return the default units."""
    if is_this_host_a_witness():
        return NODE_SYSTEMD_UNITS[:1]
    try:
        return UNITS_BY_ENGINE[read_cluster_config().own.engine]
    except (Refused, OSError):
        return NODE_SYSTEMD_UNITS


def run_systemctl(verb: str, unit: str = "", *, is_quiet: bool = False) -> tuple[int, str]:
    """Run systemctl and return its exit code and output. Raise Refused if it cannot be run, unless `is_quiet` is set."""
    try:
        done = subprocess.run(
            ["systemctl", verb, *([unit] if unit else [])],  # noqa: S607  # The path of systemctl differs between distributions.
            check=False,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=60 if is_quiet else None,  # systemd has its own timeouts for starting and stopping units
        )
    except (OSError, subprocess.TimeoutExpired) as fault:
        if is_quiet:
            return 1, ""
        remedy = "`standfast node` runs a node in the foreground"
        raise Refused(error("shell.systemd", "systemctl cannot be run", str(fault), remedy)) from fault
    return done.returncode, (done.stdout if is_quiet else done.stderr).strip()


def control_systemd_unit(verb: str, unit: str) -> None:
    """Start, stop, enable or disable a systemd unit. Raise Refused if systemctl fails."""
    code, text = run_systemctl(verb, unit)
    if code != 0:
        what, why = f"systemctl {verb} {quoted(unit)} failed", text or f"systemctl ended with {code}"
        if unit.startswith("standfast") and any(f"{unit} {words}" in text for words in _MISSING_UNIT_MESSAGES):
            why = "pip installs no systemd units"
            raise Refused(error("shell.no-unit", f"the unit {unit} is not installed", why, "standfast install-units"))
        if "dependency" in text and run_systemctl("is-failed", SBD_UNIT, is_quiet=True)[0] == 0:
            remedy = "journalctl -u sbd says why; crm cluster health sbd. Then run this again"
            raise Refused(error("shell.systemd", what, f"{SBD_UNIT} must guard this host, but does not start", remedy))
        raise Refused(error("shell.systemd", what, why, f"journalctl -u {quoted(unit)}"))


def has_systemd() -> bool:
    """Return True if this host was booted with systemd (see sd_booted(3))."""
    return os.path.isdir("/run/systemd/system")


def is_background_node_running() -> bool:
    """Return True if a node that `start_background_node` started is running."""
    return bool(_background_node_pid())


def wait_if_node_is_stopping() -> None:
    """Wait for the end of this node's shutdown, if one is in progress. Raise Refused if the shutdown fails or takes too long.

    A stopping node still answers, and its engine's unit is still active. A start would therefore skip daemons that are about
    to exit.
    """
    manager_unit = NODE_SYSTEMD_UNITS[-1]
    if not has_systemd():
        _wait_if_background_node_is_stopping()
    elif run_systemctl("is-active", manager_unit, is_quiet=True)[1] == "deactivating":
        control_systemd_unit("stop", manager_unit)  # This command returns when the running stop job has ended.


def _wait_if_background_node_is_stopping() -> None:
    pid = _background_node_pid()
    if is_node_process_stopping(pid):
        _wait_for_background_node_to_exit(pid)


def start_background_node() -> None:
    """Start `standfast node` in the background, unless it is already running. If it is stopping, wait for its exit first.

    Return once the node's membership engine answers, or after a short wait if the host does not have its cluster IP address
    yet. Raise Refused if the node cannot be started or exits early.
    """
    from standfast.host.host_interfaces import local_link_problems
    from standfast.host.system_calls import spawn_in_new_session

    _wait_if_background_node_is_stopping()
    if _background_node_pid():
        return
    command = os.path.join(os.path.dirname(os.path.realpath(sys.argv[0])), "standfast")
    try:
        os.makedirs(RUN_DIR, exist_ok=True)
        with open(os.open(_log_path(), os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as log:
            pid = spawn_in_new_session([command, "node"], log.fileno())
        _pid_file().write_text(f"{pid}\n", encoding="ascii")
    except OSError as fault:
        raise Refused(error("shell.start", f"{command} cannot be started", fault.strerror or str(fault))) from fault
    is_waiting = any(fault.code == HOST_LACKS_ADDRESS_REPORT_CODE for fault in local_link_problems())
    until_s = time.monotonic() + (EARLY_EXIT_WAIT_S if is_waiting else NODE_START_TIMEOUT_S)
    while time.monotonic() < until_s and not (_background_node_pid() and is_engine_running()):
        if os.waitpid(pid, os.WNOHANG)[0]:
            raise Refused(error("shell.start", "the node has exited again", background_node_exit_reason()))
        time.sleep(0.01)


def stop_background_node() -> None:
    """Stop the local node that runs without systemd. The node first moves its resources away.

    Raise Refused if no such node runs, or if it does not exit in time.
    """
    pid = _background_node_pid()
    if not pid:
        remedy = "stop it where it was started: `standfast node` stops on Ctrl-C or SIGTERM"
        raise Refused(error("shell.not-in-background", "no node runs in the background here", "", remedy))
    try:
        os.kill(pid, signal.SIGTERM)
    except ProcessLookupError:
        return
    except PermissionError as fault:
        what = "only root may stop this node"
        raise Refused(
            error("shell.not-root", what, "", "sudo crm cluster stop"), exit_code=EXIT_INSUFFICIENT_PRIVILEGES
        ) from fault
    _wait_for_background_node_to_exit(pid)


def _wait_for_background_node_to_exit(pid: int) -> None:
    until_s = time.monotonic() + NODE_STOP_TIMEOUT_S
    while _background_node_pid() == pid:
        if time.monotonic() > until_s:
            what = f"the node is still stopping after {NODE_STOP_TIMEOUT_S:g} s"
            remedy = "crm status shows what it is waiting for; run this again to keep waiting"
            raise Refused(error("shell.not-stopped", what, "", remedy))
        time.sleep(0.1)


def hung_manager_pid() -> int:
    """Return the pid of this host's cluster manager if it is hung, otherwise 0.

    The manager counts as hung once it has been unresponsive for so long that the other nodes have continued without it.
    """
    return int(engine_status().get("hung_manager", 0))


def kill_hung_manager(pid: int) -> None:
    """Kill a hung manager, so that its supervisor or systemd starts a new one. Raise Refused if it cannot be killed.

    Running services and the node's quorum vote are not affected.
    """
    what = f"the manager of this node (process {pid}) hangs, and can't be killed"
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return
    except OSError as fault:
        raise Refused(error("shell.manager-hangs", what, fault.strerror or str(fault), "run this as root")) from fault
    until_s = time.monotonic() + NODE_START_TIMEOUT_S
    while hung_manager_pid() == pid:
        if time.monotonic() > until_s:
            remedy = f"cat /proc/{pid}/stack and dmesg show for what; repair that, or reboot this host"
            raise Refused(error("shell.manager-hangs", what, "it is waiting in the kernel", remedy))
        time.sleep(0.1)


def background_node_exit_reason() -> str:
    """Return the errors in the background node's log, which explain why it exited. If there are none, return the last line."""
    try:
        lines = _log_path().read_text(errors="replace").strip().splitlines()
    except OSError:
        return ""
    errors = dict.fromkeys(found[1] for line in lines if (found := _ERROR_LINE_PATTERN.match(line)))
    return "; ".join(errors) or "".join(lines[-1:])


def _background_node_pid() -> int:
    """Return the pid of the node that runs without systemd, or 0 if there is none.

    An unrelated process that has reused the recorded pid is ignored.
    """
    try:
        pid = int(_pid_file().read_text(encoding="ascii"))
        words = Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0").split(b"\0")
    except (OSError, ValueError):
        return 0
    return pid if words[-1:] == [b"node"] else 0


def _pid_file() -> Path:
    return Path(RUN_DIR, "node.pid")


def _log_path() -> Path:
    return Path(RUN_DIR, "node.log")


def read_cluster_log_since(since_s: int, now_s: int) -> list[str]:
    """Return the lines of the cluster's log file that were written since the Unix time `since_s`.

    Rotated files count too, up to a limit. Raise Refused if there is no readable log file.
    """
    from standfast.shell.hosts.rotated_logs import read_log_with_archives

    try:
        target = read_cluster_config().logging.target
    except OSError as fault:  # A remote node has no corosync.conf.
        raise Refused(error("shell.no-log", "no log file is known", str(fault), "journalctl -u 'standfast*'")) from None
    if not target.to_logfile or not target.logfile:
        remedy = "journalctl -u standfast -u standfast-engine; or set logging.to_logfile and logfile"
        raise Refused(error("shell.no-log", "corosync.conf names no log file", "", remedy))
    try:
        lines = read_log_with_archives(Path(target.logfile), since_s, LOG_TAIL_READ_BYTES_MAX)
    except OSError as fault:
        why = fault.strerror or str(fault)
        raise Refused(error("shell.no-log", f"{target.logfile} cannot be read", why, "as root")) from fault
    return filter_log_lines_since(lines, since_s, now_s)


def filter_log_lines_since(lines: list[str], since_s: int, now_s: int) -> list[str]:
    """Return the log `lines`, starting at the first one that was logged at or after the Unix time `since_s`.

    Log timestamps have no year. Each is taken to be the most recent such date that is not after `now_s`.
    """
    if not since_s:
        return lines
    for place, line in enumerate(lines):
        second = _log_timestamp_s(line, now_s)
        if second is not None and second >= since_s:
            return lines[place:]
    return []


def _log_timestamp_s(line: str, now_s: int) -> int | None:
    match = _LOG_DATE_PATTERN.match(line)
    if match is None or match[1] not in MONTHS:
        return None
    now = datetime.fromtimestamp(now_s).astimezone()
    clock = (int(match[3]), int(match[4]), int(match[5]))
    for year in (now.year, now.year - 1):
        try:
            then = datetime(year, MONTHS.index(match[1]) + 1, int(match[2]), *clock).astimezone()
        except ValueError:  # The date is 29 February, and this year is not a leap year, so try the previous year.
            continue
        if then <= now + timedelta(days=1):
            return int(then.timestamp())
    return None
