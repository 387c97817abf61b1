"""The daemons' access to this host: its names, configuration files, environment variables, memory locking and priority."""

from __future__ import annotations

import contextlib
import ctypes
import grp
import mmap
import os
import re
import resource
import socket
import stat
from collections.abc import Callable, Mapping, MutableMapping
from pathlib import Path

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.base.secret_values import PRIVATE_NAMES_VARIABLE
from standfast.client.local_files import CONFIG_FILE
from standfast.config.cluster_config import COROSYNC_CONF_BYTES_MAX, ClusterConfig
from standfast.config.nodelist import all_node_addresses, local_node
from standfast.config.parse_corosync_conf import parse_config
from standfast.config.service_defaults import parse_environment_file
from standfast.host.host_interfaces import is_local_address, local_source_address, resolve_host_name

ADMIN_GROUP = "haclient"
"""Members of this group have the same rights on the local API as root. The name is the one that Pacemaker uses."""
RLIMIT_RTTIME_US = 2_000_000
REAL_TIME_PRIORITY = 2
"""The SCHED_RR priority of the daemons. It is above the priority that interactive commands get (host/process_priority.py)."""
CPU_CGROUP = Path("/sys/fs/cgroup/cpu")
"""The directory where systemd mounts the cpu controller of cgroups v1."""
CGROUP_REAL_TIME_REMEDY = (
    "sysctl -w kernel.sched_rt_runtime_us=-1, or the kernel's boot option rt_group_sched=0, where it has one"
)
CAP_SYS_NICE = 1 << 23
_MCL_CURRENT, _MCL_FUTURE, _MCL_ONFAULT = 1, 2, 4


def load_config(path: Path, *, awaits_names: bool = False) -> ClusterConfig:
    """Read and parse corosync.conf, and resolve its host names. Raises Refused.

    With `awaits_names`, a name that cannot be resolved is not an error.
    """
    try:
        with path.open("rb") as file:
            data = file.read(COROSYNC_CONF_BYTES_MAX + 1)
    except OSError as fault:
        remedy = "crm cluster init and crm cluster join write it, docs/tutorial.md has one; or name another with -c"
        report = error("config.unreadable", f"cannot read {path}", fault.strerror or str(fault), remedy)
        raise Refused(report, exit_code=EXIT_CONFIG) from None
    return parse_config(data, str(path), resolve_host_name, local_source_address, awaits_names=awaits_names)


def uname() -> str:
    """Return the host name (`uname -n`), which is the node's name unless corosync.conf sets one."""
    return os.uname().nodename


def group_id(name: str) -> int | None:
    """Return the gid of the group, or None if it does not exist."""
    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        return None


def lock_memory_and_raise_priority(process: str, *, real_time: bool, may_leave_cgroup: bool = True) -> tuple[Report, ...]:
    """Lock this process's memory and, with `real_time`, give the process real-time priority.

    Return a report for each step that was denied. With `may_leave_cgroup`, move to the root cgroup if the current one forbids
    real-time priority (move_to_root_cgroup in corosync.conf(5)).
    """
    reports = []
    if why := _lock_memory():
        reports.append(_lock_or_priority_denied_report(process, "memory cannot be locked", why, "LimitMEMLOCK=infinity"))
    if real_time:
        try:
            # Keep a runaway real-time process from monopolising the CPU (RLIMIT_RTTIME in setrlimit(2)).
            # If the process runs this long without blocking, SIGXCPU kills it and its supervisor restarts it.
            with contextlib.suppress(ValueError):  # A lower limit is already in force.
                resource.setrlimit(resource.RLIMIT_RTTIME, (RLIMIT_RTTIME_US, RLIMIT_RTTIME_US))
            _enable_real_time_scheduling(may_leave_cgroup=may_leave_cgroup)
        except OSError as fault:
            why, remedy = fault.strerror or str(fault), "LimitRTPRIO=99, or sched_rr: no"
            if isinstance(fault, PermissionError) and _is_real_time_allowed():
                why, remedy = "the kernel (CONFIG_RT_GROUP_SCHED) refuses it to its cgroup", CGROUP_REAL_TIME_REMEDY
            reports.append(_lock_or_priority_denied_report(process, "no real-time priority", why, remedy))
    return tuple(reports)


def _lock_memory() -> str:
    """Lock this process's present and future memory. Return why that is refused, or "" on success."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT):
        return os.strerror(ctypes.get_errno())
    limit_bytes, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    if limit_bytes == resource.RLIM_INFINITY:
        return ""
    # Without CAP_IPC_LOCK, a locked process cannot allocate beyond the limit (mlock(2)), and would crash when it grows.
    try:
        mmap.mmap(-1, limit_bytes + 1, flags=mmap.MAP_PRIVATE, prot=0).close()
    except OSError:
        libc.munlockall()
        return f"the process could outgrow its limit of {limit_bytes // 1024} KiB"
    return ""


def _enable_real_time_scheduling(*, may_leave_cgroup: bool) -> None:
    """Switch this process to SCHED_RR. If its cgroup forbids that and `may_leave_cgroup` is set, move to the root cpu cgroup.

    With CONFIG_RT_GROUP_SCHED, a real-time process needs a cgroup with a real-time budget. By default only the root has one.

    The move is made only on cgroups v1, where systemd tracks its units in a separate hierarchy (cgroups(7)). On cgroups v2 the
    process would leave its unit, and systemd would ignore its READY notification.
    """
    wanted = os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(REAL_TIME_PRIORITY)
    try:
        os.sched_setscheduler(0, *wanted)
    except PermissionError:
        if not may_leave_cgroup or not _is_real_time_allowed() or not (CPU_CGROUP / "cpu.rt_runtime_us").exists():
            raise
        (CPU_CGROUP / "cgroup.procs").write_text(str(os.getpid()))
        os.sched_setscheduler(0, *wanted)


def _is_real_time_allowed() -> bool:
    """Return True if RLIMIT_RTPRIO or CAP_SYS_NICE permits this process to use real-time priority (sched(7))."""
    limit, _ = resource.getrlimit(resource.RLIMIT_RTPRIO)
    if limit == resource.RLIM_INFINITY or limit >= REAL_TIME_PRIORITY:
        return True
    status = Path("/proc/self/status").read_text()
    effective = next(line.split()[1] for line in status.splitlines() if line.startswith("CapEff:"))
    return bool(int(effective, 16) & CAP_SYS_NICE)


def inherit_main_thread_priority() -> None:
    """Give the calling thread the priority of the main thread.

    A new thread starts at normal priority. On a busy host it could wait for the CPU while it holds the GIL, and
    block the whole process.
    """
    with contextlib.suppress(OSError):
        first = os.getpid()
        os.setpriority(os.PRIO_PROCESS, 0, os.getpriority(os.PRIO_PROCESS, first))
        os.sched_setscheduler(0, os.sched_getscheduler(first), os.sched_getparam(first))


def notify_systemd_ready(status: str = "") -> None:
    """Notify systemd that the service is ready, with a text for `systemctl status` (sd_notify(3)). Do nothing without systemd."""
    where = os.environ.get("NOTIFY_SOCKET", "")
    if where:
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sock:
            sock.sendto(f"READY=1\nSTATUS={status}".encode(), "\0" + where[1:] if where.startswith("@") else where)


def _lock_or_priority_denied_report(process: str, what: str, why: str, remedy: str) -> Report:
    return Report("engine.unprotected", Severity.INFO, f"the {process} runs, but {what}", why, f"allow it: {remedy}")


def own_node_name(path: Path = Path(CONFIG_FILE)) -> str:
    """Return this host's node name from corosync.conf.

    If the file is missing or gives no name, return the host name in lower case, as sbd does.
    """
    try:
        config = load_config(path, awaits_names=True)
        node = local_node(config, [address for address in all_node_addresses(config) if is_local_address(address)], uname())
    except Refused:  # corosync.conf is missing or invalid.
        return uname().lower()
    return node.name or uname().lower()


ENVIRONMENT_FILES = ("/etc/default/corosync", "/etc/sysconfig/corosync", "/etc/default/pacemaker", "/etc/sysconfig/pacemaker")
"""The files that set environment variables for the daemons.

The systemd units list these files too (EnvironmentFile=), so that `systemctl cat` shows them. Standfast still reads them
itself, for two reasons. They must also apply to `standfast node`, which runs without systemd. And their variables, such as a
fence agent's proxy settings, are passed on to agents, as in Pacemaker.
"""
ENVIRONMENT_FILE_BYTES_MAX = 1 << 20

_VARIABLES_HIDDEN_FROM_AGENTS = re.compile(r"(PCMK|HA|OCF|COROSYNC|STANDFAST)_.*|PATH|LC_ALL|OPTIONS")
"""Matches the variables of ENVIRONMENT_FILES that are not passed on to agents.

Standfast sets some of them for each agent itself. The others are meant only for the daemons.
"""


def read_environment_files(files: tuple[str, ...] = ENVIRONMENT_FILES) -> dict[str, str]:
    """Return all variables that the files set. Later values override earlier ones, and unreadable files are skipped."""
    found: dict[str, str] = {}
    for path in files:
        try:
            text = Path(path).read_bytes()[:ENVIRONMENT_FILE_BYTES_MAX].decode(errors="replace")
        except OSError:
            continue
        found.update(parse_environment_file(text))
    return found


def add_missing_environment_variables(environment: MutableMapping[str, str], variables: Mapping[str, str]) -> None:
    """Copy `variables`, which come from the daemons' environment files, into `environment` unless they are set there already.

    A user who starts a daemon by hand can therefore override the files.
    """
    for name, value in variables.items():
        environment.setdefault(name, value)


def variables_for_agents(
    environment: Mapping[str, str], variables: Mapping[str, str], files: tuple[str, ...] = ENVIRONMENT_FILES
) -> tuple[tuple[str, str], ...]:
    """Return the variables from the daemons' environment files (`variables`) that are passed on to agents.

    A value in the process's own `environment` overrides the file's value. Each value that an ordinary user cannot read in
    `files` is marked as private, so that a script with a `user` does not inherit it.
    """
    passed = tuple(
        (name, environment.get(name, value))
        for name, value in variables.items()
        if not _VARIABLES_HIDDEN_FROM_AGENTS.fullmatch(name)
    )
    public = read_environment_files(tuple(filter(_is_world_readable, files)))
    private = " ".join(name for name, value in passed if public.get(name) != value)
    return (*passed, (PRIVATE_NAMES_VARIABLE, private)) if private else passed


def _is_world_readable(path: str) -> bool:
    """Return True if the file's mode lets every user read it. Behind a symbolic link, its folders must let them in too."""
    target = Path(os.path.realpath(path))
    folders = target.parents if os.path.islink(path) else ()
    try:
        return bool(target.stat().st_mode & stat.S_IROTH) and all(each.stat().st_mode & stat.S_IXOTH for each in folders)
    except OSError:
        return False


SBIN = Path("/usr/sbin")
_TOOL_THAT_MARKS_TOOLS_FOLDER = "crm_attribute"


def tools_folder_for_agents(commands: Path, sbin: Path = SBIN) -> Path:
    """Return the directory in which agents find tools such as crm_attribute. It becomes HA_SBIN_DIR and comes first in PATH.

    That is /usr/sbin if the package has linked the tools there. Otherwise it is the directory of the tools' C front end
    (packaging/tool_client.c), if installed, or else `commands`, which holds the Python tools.

    The C front end is preferred because it avoids Python's startup time. A database agent calls crm_attribute a dozen times
    during a promotion.
    """
    clients = commands.parent / "client"
    if (sbin / _TOOL_THAT_MARKS_TOOLS_FOLDER).resolve().parent in (commands, clients):
        return sbin
    return clients if (clients / _TOOL_THAT_MARKS_TOOLS_FOLDER).exists() else commands


START_STATE_VARIABLE = "PCMK_node_start_state"
NODE_STARTED_FILE = "node-started"
"""The name of the marker file by which the manager process tells its own restart from a start of the whole node.

PCMK_node_start_state must apply only when the node starts. Applied after a crash of the manager, it could put the node in
standby and move all services.

The file is in /run, so a reboot removes it. A clean stop of the manager removes it too.
"""
_STANDBY_BY_START_STATE = {"": "", "default": "", "standby": "on", "online": "off"}


def standby_value_at_start(run_dir: Path, environment: Mapping[str, str], on_report: Callable[[Report], None]) -> str:
    """Return the value that PCMK_node_start_state gives the node attribute `standby`: "on", "off", or "" for no change.

    The first call creates NODE_STARTED_FILE. While that file exists, only the manager has restarted, and the result is "".
    """
    marker = run_dir / NODE_STARTED_FILE
    if marker.exists():
        return ""
    # Ignore a failure to create the marker file, for example because /run is full.
    # The only effect is that the next restart of the manager is mistaken for a start of the node.
    with contextlib.suppress(OSError):
        marker.touch()
    wanted = environment.get(START_STATE_VARIABLE, "")
    if wanted not in _STANDBY_BY_START_STATE:
        what = f"{START_STATE_VARIABLE}={wanted} is not known and has no effect"
        on_report(warning("manager.start-state", what, "", "standby, online or default"))
    return _STANDBY_BY_START_STATE.get(wanted, "")


def has_node_started_marker(run_dir: Path) -> bool:
    """Return True if NODE_STARTED_FILE exists, which means that only the manager process is restarting, not the whole node.

    Call this function before `standby_value_at_start`, which creates the file.
    """
    return (run_dir / NODE_STARTED_FILE).exists()


def remove_node_started_marker(run_dir: Path) -> None:
    """Remove NODE_STARTED_FILE after a clean stop, so that the manager's next start counts as a start of the whole node."""
    with contextlib.suppress(OSError):
        (run_dir / NODE_STARTED_FILE).unlink()
