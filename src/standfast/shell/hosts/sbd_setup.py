"""Sets up SBD fencing across the cluster: the shared disks, the fence device, and (over ssh) each host's settings and daemon.

The SBD daemon is called the watcher. systemd starts it with the cluster's services, and refuses to start it alone. On a host
without systemd, this module starts the watcher.

A disk that already has an SBD header is left unchanged, including what other hosts wrote to it.

Settings are changed only while all watchers are stopped. If a watcher fails to start with the new settings, they are rolled
back. During a change the cluster is in maintenance mode: it starts, stops and fences nothing, and services keep running.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import stat
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from lxml import etree

from standfast.base.agent_names import SBD_AGENT, SBD_DISKS_PARAMETER, SBD_PLUGIN_DISKS_PARAMETER
from standfast.base.cib_values import is_true
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error, notice, warning
from standfast.client.daemon_connection import engine_status
from standfast.client.local_files import STATE_DIR
from standfast.compat.corosync_text import is_qdevice_voting
from standfast.compat.sbd_times import (
    AUTOMATIC_WATCHDOG_TIMEOUT,
    DEFAULT_STONITH_TIMEOUT_S,
    min_fencing_timeout_s,
    nodes_with_watchdog_reset,
    options_by_pacemaker2_name,
    sbd_fence_devices,
    watchdog_fencing_errors,
    watchdog_timeout_s,
)
from standfast.config.service_defaults import SBD_DISKS_MAX, SbdSettings, parse_environment_file, set_variable
from standfast.crm_language import configuration_edit
from standfast.crm_language.configuration import Configuration
from standfast.host import sbd_command
from standfast.host.sbd_disk import is_disk_in_use
from standfast.host.sbd_host import (
    CLUSTERLABS_WATCHER,
    STANDFAST_WATCHER,
    is_watcher_running,
    read_settings,
    running_watcher_name,
)
from standfast.shell.command_context import CommandContext
from standfast.shell.editing.configuration_attributes import (
    INSTANCE_ATTRIBUTES_TAG,
    get_attribute,
    remove_attribute,
    require_resource,
    set_attribute,
    set_cluster_property,
)
from standfast.shell.editing.configure_session import EditState
from standfast.shell.hosts.other_nodes import NodeResult, run_command_on_nodes, selected_nodes_and_local_name
from standfast.shell.levels.corosync import has_tie_breaking_quorum_device, read_cluster_config
from standfast.shell.running_cluster import RunningCluster

SBD_FENCE_DEVICE_ID = "stonith-sbd"
"""The resource id of the SBD fence device, the same as in crmsh."""
FENCE_RACE_DELAY_S = 2
"""How long the fencing of the first node of a two-node cluster is delayed, so that it wins if both fence each other.

That node needs one second to notice the loss of its peer, and one second to write the fencing message to the SBD disk.

The delay need not last until the peer has reset. A node fences nobody once a fencing message is waiting for
it (runtime/sbd_disk_tasks.py).
"""
DEFAULT_DISK_TIMEOUTS = {"watchdog": 4, "allocate": 2, "loop": 1, "msgwait": 8}
"""The timeouts for a new SBD disk, in seconds. They are below the defaults of `sbd create`, so that failover takes about 15 s."""
WATCHDOG_ACTIVATION_TIMEOUT_S = 15.0
"""How long to wait for every host to report that its watchdog is active."""
_NO_WATCHDOG_ADVICE = "add a real or virtual one, or accept that a host whose kernel hangs is not reset: -w softdog"
"""SBD counts a host as fenced once its watchdog must have fired. Only the user may choose one that needs a working kernel."""
_FIND_SETTINGS_SCRIPT = "file=/etc/default/sbd; [ -e $file ] || file=/etc/sysconfig/sbd"
_EXPORT_SETTINGS_SCRIPT = f"{_FIND_SETTINGS_SCRIPT}; set -a; [ ! -e $file ] || . $file; set +a"
_WATCHER_RUNNING_SHELL_TEST = (
    "pid=$(cat /run/sbd.pid 2>/dev/null) && "
    f"grep -qx -e {STANDFAST_WATCHER} -e {CLUSTERLABS_WATCHER} /proc/$((pid))/comm 2>/dev/null"
)
_START_WATCHER_SCRIPT_TEMPLATE = """%s
watchdog=${SBD_WATCHDOG_DEV:-/dev/watchdog}
driver=%s
if [ ! -e "$watchdog" ]; then
  [ -n "$driver" ] || { echo "there is no watchdog $watchdog; %s" >&2; exit 1; }
  modprobe "$driver" 2>/dev/null && echo "$driver" >/etc/modules-load.d/watchdog.conf
  for _ in 1 2 3 4 5; do [ -e "$watchdog" ] && break; sleep 0.2; done
  [ -e "$watchdog" ] || { echo "there is no watchdog $watchdog, and the module $driver gives none" >&2; exit 1; }
fi
if [ -d /run/systemd/system ]; then
  systemctl --quiet enable sbd.service || exit 1
  [ -e /run/standfast/node-started ] || exit 0 # runtime/local_host.py: the cluster is stopped here
  systemctl start standfast.service
else
  { %s; } || sbd $SBD_OPTS -p /run/sbd.pid watch </dev/null >/dev/null
fi
for _ in 1 2 3 4 5 6 7 8 9 10; do { %s; } && exit 0; sleep 0.5; done
echo "sbd does not run: journalctl -u sbd may say why" >&2; exit 1
"""
STOP_WATCHER_SCRIPT = f"""
{{ {_WATCHER_RUNNING_SHELL_TEST}; }} || exit 0
kill -TERM "$((pid))"
for _ in $(seq 100); do kill -0 "$((pid))" 2>/dev/null || exit 0; sleep 0.1; done
echo "sbd has not ended" >&2; exit 1
"""
"""A shell script that stops the SBD watcher with SIGTERM. A clean exit disarms the watchdog."""
DISABLE_SBD_SCRIPT = f"""[ ! -d /run/systemd/system ] || systemctl --quiet disable sbd.service
{_FIND_SETTINGS_SCRIPT}; [ ! -e $file ] || mv $file $file.bak
"""
READ_SETTINGS_SCRIPT = f"""{_FIND_SETTINGS_SCRIPT}; [ -e $file ] || file=/etc/default/sbd
echo $file; [ ! -e $file ] || cat $file
"""
"""A shell script that prints the path of the host's SBD settings file, followed by its contents if it exists."""
SBD_STATUS_SCRIPT = f"""{_EXPORT_SETTINGS_SCRIPT}
watchdog=${{SBD_WATCHDOG_DEV:-/dev/watchdog}}
name=${{watchdog##*/}}; [ "$name" != watchdog ] || name=watchdog0
[ -e "$watchdog" ] || watchdog="$watchdog, which is not there"
! grep -qs 'Software Watchdog' "/sys/class/watchdog/$name/identity" || watchdog="$watchdog (softdog: a hung kernel is not reset)"
echo "$watchdog"
{{ {_WATCHER_RUNNING_SHELL_TEST}; }} && ps -o lstart= -p "$((pid))"
exit 0
"""
"""A shell script that prints the host's watchdog device and, if the SBD watcher is running, its start time."""

MAINTENANCE_OPTION = "maintenance-mode"
UNFINISHED_CHANGE_FILE = "sbd-change-unfinished"
"""The name of a marker file in STATE_DIR, which says that an SBD command has switched maintenance mode on.

If that command is killed, maintenance mode stays on. The next SBD change then finds the file, and switches maintenance mode off.
"""


def set_up_sbd_with_disks(session: CommandContext, disks: Sequence[str], watchdog: str, *, is_agreed: bool) -> bool:
    """Set up SBD fencing with `disks` on all hosts.

    `watchdog` is the path of a watchdog device, the name of a kernel module, or "" to keep the current watchdog.
    """
    require_valid_sbd_disks(disks)
    if not write_missing_sbd_headers(session, disks, is_agreed=is_agreed):
        return False
    _start_watchers(session, disks, watchdog)
    header, _ = sbd_command.read_header(disks[0])
    names = all_hosts(session.cluster).names
    session.change(lambda configuration: add_sbd_device_and_options(configuration, header["msgwait"], names))
    # Clear the fence device's failures from the time before its disks were set up.
    session.cluster.call("resource.cleanup", resource=SBD_FENCE_DEVICE_ID)
    session.output.write(f"The cluster fences by {', '.join(disks)}. Try it before you need it: crm node fence NODE")
    return True


def set_up_diskless_sbd(session: CommandContext, watchdog: str) -> bool:
    """Set up diskless SBD: a host that loses quorum is reset by its watchdog, and the other hosts wait for that timeout."""
    hosts = all_hosts(session.cluster)
    if len(hosts.names) < 3 and not has_tie_breaking_quorum_device():
        why = "two nodes that lose each other would both be reset, since neither has a majority"
        remedy = "a third node, a third vote (docs/third-vote.md), or a disk: crm cluster init sbd -s DISK"
        raise Refused(error("sbd.two-nodes", "watchdogs alone cannot fence in this cluster", why, remedy))
    _start_watchers(session, (), watchdog)

    def rely(configuration: Configuration) -> None:
        set_cluster_property(configuration, "stonith-watchdog-timeout", str(AUTOMATIC_WATCHDOG_TIMEOUT))
        set_cluster_property(configuration, "stonith-enabled", "true")

    until_s = time.monotonic() + WATCHDOG_ACTIVATION_TIMEOUT_S
    while True:  # wait until every host reports an active watchdog
        after = session.cluster.configuration().copy()
        rely(after)
        wrong = tuple(watchdog_fencing_errors(after.root, has_third_vote=has_tie_breaking_quorum_device()))
        if not wrong:
            break
        if time.monotonic() > until_s:
            raise Refused(*wrong)
        time.sleep(0.5)
    edit = EditState(session.cluster.configuration())
    delete_sbd_fence_devices(session, edit)
    after = edit.now.copy()
    rely(after)
    edit.now = after
    edit.commit(session.cluster)
    session.output.write(f"{', '.join(hosts.names)} are reset by their watchdogs when they are lost. Try it: crm node fence NODE")
    return True


def _start_watchers(session: CommandContext, disks: Sequence[str], watchdog: str) -> None:
    """Write the SBD settings and start the watchers on all reachable hosts. Restart watchers that run with other settings."""
    hosts = all_hosts(session.cluster)
    lost = [done.node for done in run_on_hosts(hosts, "true") if done.code]
    hosts = ClusterHostNames(tuple(name for name in hosts.names if name not in lost), hosts.local)
    if lost:
        _report_unreachable_hosts(session, lost, disks)
    values = {"SBD_DEVICE": ";".join(disks), **({"SBD_WATCHDOG_DEV": watchdog} if watchdog.startswith("/") else {})}
    driver = "" if watchdog.startswith("/") else watchdog
    require_watchdog_on_all_hosts(hosts, watchdog)
    now = read_settings()
    is_other = now.devices != tuple(disks) or (watchdog.startswith("/") and now.watchdog_device != watchdog)
    if is_sbd_change_unfinished() or (is_watcher_running() and is_other):
        apply_change_and_restart_watchers(session, lambda hosts, undo: change_sbd_disks(session, hosts, values, undo), driver)
        return
    # No running SBD daemon needs a restart, so nothing is rolled back on failure, and the undo stack is discarded.
    change_sbd_disks(session, hosts, values, ExitStack())
    raise_if_any_host_failed(run_on_hosts(hosts, watcher_start_script(driver)), "sbd was not started everywhere")
    session.output.write(f"sbd runs with the cluster on {', '.join(hosts.names)}.")


def _report_unreachable_hosts(session: CommandContext, names: Sequence[str], disks: Sequence[str]) -> None:
    """Tell the user about each host that ssh cannot reach, and whether SBD is already set up on that host.

    A host counts as set up if it has a mailbox on all `disks`. For diskless SBD, the CIB must show its watchdog.
    """
    if disks:
        done = set.intersection(*map(sbd_command.nodes_with_sbd_slot, disks))
    else:
        done = {name.lower() for name in nodes_with_watchdog_reset(session.cluster.configuration().root)}
    for name in names:
        if name.lower() in done:
            session.output.info(f"{name} cannot be reached by ssh, but sbd is already set up there")
        else:
            session.output.warn(f"{name} cannot be reached by ssh, so sbd is not set up there yet", "run the same command there")


_MISSING_SBD_TEXT = "cannot be fenced yet: the cluster uses SBD, and sbd does not run there"


def contains_missing_sbd_warning(stderr: str) -> bool:
    """Return True if a command on another host has printed `missing_sbd_warning`. Only its text arrives over ssh."""
    return _MISSING_SBD_TEXT in stderr


def missing_sbd_warning(root: etree._Element, name: str) -> Report | None:
    """Return a warning that a newly joined host has no SBD watcher, or None if the cluster does not use SBD."""
    if devices := sbd_fence_devices(root):
        disks = devices[0].disks or read_settings().devices or ("DISK",)
        quoted_options = " ".join(f"-s {quoted(path)}" for path in disks)
        quoted_options += " (SBD_DEVICE in /etc/default/sbd of another node names the disk)" if disks == ("DISK",) else ""
    elif watchdog_timeout_s(root, read_settings()):
        quoted_options = "-S"
    else:
        return None
    what = f"{name} {_MISSING_SBD_TEXT}"
    return warning("sbd.unguarded", what, "", f"type on {name}: crm cluster init sbd {quoted_options}")


def delete_sbd_fence_devices(session: CommandContext, edit: EditState) -> None:
    """Delete the SBD fence devices, and all references to them, from the pending edit."""
    names = [device.id for device in sbd_fence_devices(edit.now.root)]
    session.output.print_reports(edit.replace(configuration_edit.delete(edit.now, names)))


def sbd_self_fencing_warning(leaving_nodes: Sequence[str]) -> Report | None:
    """Return a warning if stopping `leaving_nodes` (by default this node) would make SBD reset the remaining nodes.

    SBD resets a node that can neither read its disks nor see a majority of the votes (sbd/watcher.py). Without disks, the
    majority alone decides. For SBD, one node of two is no majority, even if Corosync's `two_node` option gives it quorum.
    """
    status = engine_status()
    if not status or not is_watcher_running():
        return None
    members = [peer for peer in status["peers"] if peer["member"]]
    staying = [
        peer for peer in members if (peer["name"] not in leaving_nodes if leaving_nodes else peer["node"] != status["local"])
    ]
    votes = sum(peer["votes"] for peer in staying) + is_qdevice_voting(status)
    if len(staying) in (0, len(members)) or 2 * votes > status["quorum"]["expected_votes"]:
        return None
    names = " and ".join(peer["name"] or f"node {peer['node']}" for peer in staying)
    try:
        settings = read_settings()
        if not settings.devices:
            return _diskless_reset_warning(names, settings)
        disks = sbd_command.read_timeouts_of_disks(settings.devices)
    except Refused:
        return None  # If the setup cannot be checked, give no warning, so that the nodes can still be stopped.
    lost = [disk.path for disk in disks if disk.fault]
    if 2 * len(lost) <= len(disks):
        return None
    why = f"SBD cannot read {' and '.join(lost)}, and without its disk a host is reset as soon as it has no majority"
    remedy = "first replace the disk (docs/fencing.md); crm cluster health sbd must report OK"
    return warning("sbd.reset-by-stop", f"{names} will be reset", why, remedy)


def _diskless_reset_warning(names: str, settings: SbdSettings) -> Report | None:
    """Return a warning that diskless SBD will reset the hosts `names`, which are about to lose their majority.

    Return None if the watcher does not follow the majority. Only Standfast's watcher does, and only with the embedded engine.
    """
    if not settings.asks_cluster or running_watcher_name(settings.pid_file) != STANDFAST_WATCHER:
        return None
    if read_cluster_config().own.engine != "embedded":
        return None
    why = "SBD has no disk, so a host is reset as soon as it has no majority"
    remedy = "start the offline nodes or stop fewer; to stop the whole cluster: crm cluster stop --all"
    return warning("sbd.reset-by-stop", f"{names} will be reset", why, remedy)


def require_valid_sbd_disks(disks: Sequence[str]) -> None:
    """Raise Refused unless `disks` names one to three distinct block devices."""
    if not 0 < len(disks) <= SBD_DISKS_MAX:
        raise Refused(error("sbd.disks", f"SBD takes one to {SBD_DISKS_MAX} disks, not {len(disks)}", "", "one, or three"))
    for path in disks:
        try:
            is_disk = stat.S_ISBLK(os.stat(path).st_mode)
        except OSError as fault:
            raise Refused(error("sbd.disks", f"{path} cannot be used", fault.strerror or str(fault), "lsblk -p")) from fault
        if not is_disk:
            raise Refused(error("sbd.disks", f"{path} is not a block device", "", "lsblk -p lists those of this host"))
    if len({os.path.realpath(path) for path in disks}) < len(disks):
        raise Refused(error("sbd.disks", f"{' and '.join(disks)} are not different disks", "", "ls -l /dev/disk/by-id"))


def require_watchdog_on_all_hosts(hosts: ClusterHostNames, watchdog: str) -> None:
    """Raise Refused if any host lacks the watchdog device. Neither SBD nor the cluster manager could start on such a host."""
    if watchdog.startswith("/"):
        found = run_on_hosts(hosts, f"[ -e {shlex.quote(watchdog)} ] || {{ echo 'it is not there' >&2; exit 1; }}")
        raise_if_any_host_failed(found, f"{watchdog} cannot be the watchdog of all hosts")


def write_missing_sbd_headers(session: CommandContext, disks: Sequence[str], *, is_agreed: bool) -> bool:
    """Write an SBD header, with the same timeouts, to each disk that has none. Return False if the user declines."""
    times: Mapping[str, int] = DEFAULT_DISK_TIMEOUTS
    bare = []
    for path in disks:
        try:
            times, _ = sbd_command.read_header(path)
            session.output.info(f"{path} is already an SBD disk and is left unchanged")
        except Refused as refused:
            if refused.reports[0].code in ("sbd.not-installed", "sbd.no-answer"):
                raise
            if is_disk_in_use(path):
                what = f"{path} is in use: mounted, or a part of another disk"
                raise Refused(
                    error("sbd.disk-in-use", what, "", "lsblk shows what uses it; SBD needs a disk of its own")
                ) from None
            bare.append(path)

    lost = f"data on {' and '.join(bare)}"
    if (
        bare
        and not is_agreed
        and not session.output.require_confirmation(
            f"All {lost} will be lost. Continue", "sbd", "add --yes", f"all {lost} would be lost"
        )
    ):
        return False

    for path in bare:
        sbd_command.initialize_sbd_disk(path, times)
        session.output.info(f"{path} is an SBD disk now")

    return True


def change_sbd_disks(session: CommandContext, hosts: ClusterHostNames, values: Mapping[str, str], undo: ExitStack) -> None:
    """Write the new SBD disks to each host's settings file, and remove the disk parameters from the SBD fence devices.

    A fence device that still named an old disk would write its fencing messages where no host reads them. The cluster
    would then consider a host fenced although it still runs. Without disk parameters, a fence device uses the disks
    in the settings file.
    """
    for disk in filter(None, values["SBD_DEVICE"].split(";")):
        _require_same_disk_on_all_hosts(hosts, disk)
    update_settings_files(hosts, lambda _: values, undo)
    present = session.cluster.configuration()
    named = {
        (device.id, name): value
        for device in sbd_fence_devices(present.root)
        for name in (SBD_DISKS_PARAMETER, SBD_PLUGIN_DISKS_PARAMETER)
        if (value := get_attribute(require_resource(present, device.id), INSTANCE_ATTRIBUTES_TAG, name)) is not None
    }
    if not named:
        return

    def follow(configuration: Configuration) -> None:
        for device, name in named:
            remove_attribute(require_resource(configuration, device), INSTANCE_ATTRIBUTES_TAG, name)

    def go_back(configuration: Configuration) -> None:
        for (device, name), value in named.items():
            set_attribute(configuration, require_resource(configuration, device), INSTANCE_ATTRIBUTES_TAG, name, value)

    undo.callback(session.change, go_back)
    session.change(follow)


def _require_same_disk_on_all_hosts(hosts: ClusterHostNames, disk: str) -> None:
    """Raise Refused if `disk` is another SBD disk on some host, which would then never read the message that fences it.

    A disk that a host cannot read is left to its watcher, which reports that.
    """
    dumps = run_on_hosts(hosts, f"timeout {sbd_command.DISK_READ_TIMEOUT_S:.0f} sbd -d {shlex.quote(disk)} dump")
    uuids = {done.node: uuid for done in dumps if (uuid := sbd_command.uuid_in_dump(done.out.decode(errors="replace")))}
    if len(set(uuids.values())) > 1:
        why = ", ".join(f"{node} sees {uuid}" for node, uuid in uuids.items())
        raise Refused(error("sbd.disks", f"{disk} is not the same disk on all hosts", why, "name it as in /dev/disk/by-id"))


def update_settings_files(
    hosts: ClusterHostNames, compute_new_values: Callable[[Mapping[str, str]], Mapping[str, str]], undo: ExitStack
) -> None:
    """Change some variables in the SBD settings file of each host. Raise Refused on failure.

    The function `compute_new_values` receives a file's current variables, and returns those to set. All other lines are kept,
    because they may differ between hosts.
    """
    found = run_on_hosts(hosts, READ_SETTINGS_SCRIPT)
    raise_if_any_host_failed(found, "sbd's file cannot be read on all hosts")
    written = []
    for done in found:
        path, _, before = done.out.decode(errors="surrogateescape").partition("\n")
        after = before
        for name, value in compute_new_values(parse_environment_file(before)).items():
            after = set_variable(after, name, value)
        host = ClusterHostNames((done.node,), hosts.local)
        undo.callback(run_on_hosts, host, f"printf %s {shlex.quote(before)} >{path}")
        written += run_on_hosts(host, f"printf %s {shlex.quote(after)} >{path}")
    raise_if_any_host_failed(written, "sbd's file cannot be written on all hosts")


def add_sbd_device_and_options(configuration: Configuration, msgwait_s: int, node_names: Sequence[str]) -> None:
    """Add the SBD fence device if there is none, and set the related cluster options.

    After a network split, the nodes of a two-node cluster could fence each other at once. To prevent that, the fencing of one
    node is delayed.
    """
    if not sbd_fence_devices(configuration.root):
        resources = configuration.section("resources")
        primitive = etree.SubElement(resources, "primitive", {"id": SBD_FENCE_DEVICE_ID, "class": "stonith", "type": SBD_AGENT})
        if len(node_names) <= 2:
            own = etree.SubElement(primitive, "instance_attributes", id=f"{SBD_FENCE_DEVICE_ID}-instance_attributes")
            ident = f"{SBD_FENCE_DEVICE_ID}-instance_attributes-pcmk_delay_base"
            pair = {"id": ident, "name": "pcmk_delay_base", "value": f"{node_names[0]}:{FENCE_RACE_DELAY_S}s"}
            etree.SubElement(own, "nvpair", pair)
        operations = etree.SubElement(primitive, "operations")
        etree.SubElement(
            operations, "op", id=f"{SBD_FENCE_DEVICE_ID}-monitor-3600s", name="monitor", interval="3600s", timeout="20s"
        )
    set_cluster_property(configuration, "stonith-enabled", "true")
    if "stonith-watchdog-timeout" in options_by_pacemaker2_name(configuration.root):
        set_cluster_property(configuration, "stonith-watchdog-timeout", "0")
    if min_fencing_timeout_s(msgwait_s) > DEFAULT_STONITH_TIMEOUT_S:
        set_cluster_property(configuration, "stonith-timeout", str(min_fencing_timeout_s(msgwait_s)))


class ClusterHostNames(NamedTuple):
    """The names of the cluster's nodes, and the name of the local one."""

    names: tuple[str, ...]
    local: str


def all_hosts(cluster: RunningCluster) -> ClusterHostNames:
    """Return all nodes of the cluster, online or not. Raise Refused if the cluster is not running."""
    return ClusterHostNames(*selected_nodes_and_local_name(cluster, ()))


def watcher_start_script(driver: str = "") -> str:
    """Return a shell script that starts the SBD daemon unless it is running.

    `driver` is the kernel module to load if the watchdog device is missing. Without one, the script then fails. On a systemd
    host whose cluster is stopped, the script only enables the unit.
    """
    return _START_WATCHER_SCRIPT_TEMPLATE % (
        _EXPORT_SETTINGS_SCRIPT,
        shlex.quote(driver),
        _NO_WATCHDOG_ADVICE,
        _WATCHER_RUNNING_SHELL_TEST,
        _WATCHER_RUNNING_SHELL_TEST,
    )


def run_on_hosts(hosts: ClusterHostNames, script: str) -> list[NodeResult]:
    return run_command_on_nodes(hosts.names, hosts.local, script)


def raise_if_any_host_failed(results: Sequence[NodeResult], message: str) -> None:
    if failed := [each for each in results if each.code]:
        raise Refused(error("sbd.host-failed", message, _format_host_errors(failed), "fix it there, then run this again"))


def _format_host_errors(failed: Sequence[NodeResult]) -> str:
    """Return the name and last error line of each failed host, joined into one string."""
    return "; ".join(f"{each.node}: {each.err.splitlines()[-1] if each.err else f'exit code {each.code}'}" for each in failed)


SbdSetupChange = Callable[[ClusterHostNames, contextlib.ExitStack], None]
"""A function that changes the SBD setup of the given hosts. It adds callbacks that undo its work to the given ExitStack."""


def is_sbd_change_unfinished() -> bool:
    """Return True if a change of the SBD settings was killed halfway on this host.

    Such a change leaves maintenance mode on, and may leave the SBD daemon stopped on some hosts.
    """
    return Path(STATE_DIR, UNFINISHED_CHANGE_FILE).exists()


@contextlib.contextmanager
def stop_watchers_temporarily(session: CommandContext) -> Iterator[ClusterHostNames]:
    """Return a context in which the cluster is in maintenance mode and the SBD daemons (watchers) are stopped on all hosts.

    The previous maintenance setting is restored afterwards. SIGHUP is ignored, so that a lost terminal cannot interrupt the
    change. Raise Refused if a host is unreachable. If a watcher does not stop, start the watchers again and raise Refused.
    """
    hosts = all_hosts(session.cluster)
    raise_if_any_host_failed(run_on_hosts(hosts, "true"), "not all hosts can be reached")
    was_on = (
        is_true(options_by_pacemaker2_name(session.cluster.configuration().root).get(MAINTENANCE_OPTION, "false"))
        and not is_sbd_change_unfinished()
    )
    on_hangup = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        if not was_on:
            Path(STATE_DIR, UNFINISHED_CHANGE_FILE).touch()
        session.change(lambda configuration: set_cluster_property(configuration, MAINTENANCE_OPTION, "true"))
        with contextlib.ExitStack() as unless_stopped:
            unless_stopped.callback(run_on_hosts, hosts, watcher_start_script())
            raise_if_any_host_failed(run_on_hosts(hosts, STOP_WATCHER_SCRIPT), "sbd was not stopped everywhere")
            unless_stopped.pop_all()
        yield hosts
    finally:
        if not was_on:
            session.change(lambda configuration: set_cluster_property(configuration, MAINTENANCE_OPTION, "false"))
            Path(STATE_DIR, UNFINISHED_CHANGE_FILE).unlink(missing_ok=True)
        signal.signal(signal.SIGHUP, on_hangup)


def apply_change_and_restart_watchers(session: CommandContext, change: SbdSetupChange, driver: str = "") -> None:
    """Stop all SBD watchers, apply a change, and start them again.

    If any step fails, roll the change back and raise Refused. The error says whether all watchers are running again.
    """
    as_before: list[NodeResult] = []
    with stop_watchers_temporarily(session) as hosts:
        try:
            with contextlib.ExitStack() as undo:
                undo.callback(lambda: as_before.extend(run_on_hosts(hosts, watcher_start_script())))
                change(hosts, undo)
                started = run_on_hosts(hosts, watcher_start_script(driver))
                if any(done.code for done in started):
                    run_on_hosts(
                        hosts, STOP_WATCHER_SCRIPT
                    )  # Stop the SBD daemons that did start with the new settings, before the old settings are restored.
                raise_if_any_host_failed(started, "sbd does not start with the new settings")
                undo.pop_all()
        except Refused as refused:
            raise Refused(*refused.reports, _rollback_report(as_before)) from refused
    session.output.write(f"sbd runs again with the cluster on {', '.join(hosts.names)}.")


def _rollback_report(restart_results: list[NodeResult]) -> Report:
    """Return a report that says whether SBD is running again on all hosts after a rollback.

    `restart_results` holds each host's result of starting SBD with its former settings.
    """
    unguarded = [done for done in restart_results if done.code]
    names = ", ".join(done.node for done in unguarded)
    if not unguarded:
        return notice("sbd.as-before", "nothing is changed: sbd runs everywhere again with its former settings")
    what = f"{names} is not guarded: with its former settings sbd does not start there either"
    remedy = f"until it does: crm node standby {quoted(unguarded[0].node)}. There: journalctl -u sbd, then crm cluster start"
    return error("sbd.unguarded", what, _format_host_errors(unguarded), remedy)
