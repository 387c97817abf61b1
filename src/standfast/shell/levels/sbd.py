"""`crm sbd` manages fencing by shared disk, with crmsh's commands. The initial setup is `crm cluster init sbd -s DISK`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack

from standfast.base.exit_codes import EXIT_NOT_INSTALLED
from standfast.base.primitive_settings import fencing_devices
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.compat.sbd_times import (
    ClusterPropertyTimeoutFix,
    FenceDeviceTimeoutFix,
    SbdDiskTimeoutsFix,
    TimeoutFix,
    fencing_timeout_ms,
    min_fencing_timeout_s,
    options_by_pacemaker2_name,
    sbd_fence_devices,
    watchdog_timeout_s,
)
from standfast.config.service_defaults import (
    configured_crashdump_timeout_s,
    parse_environment_file,
    variables_to_disable_crashdump,
    variables_to_enable_crashdump,
)
from standfast.host import sbd_command
from standfast.host.sbd_host import read_settings, settings_file
from standfast.shell.command_table import CommandCall, Level, command, usage_error
from standfast.shell.editing.configuration_attributes import (
    INSTANCE_ATTRIBUTES_TAG,
    require_resource,
    set_attribute,
    set_cluster_property,
)
from standfast.shell.editing.configure_session import EditState
from standfast.shell.hosts import sbd_setup
from standfast.shell.levels.corosync import has_tie_breaking_quorum_device

CRASHDUMP_TIMEOUT_OPTION = "crashdump-watchdog-timeout"
MINIMUM_SECONDS_BY_TIMEOUT = {
    "watchdog-timeout": 4,
    "allocate-timeout": 2,
    "loop-timeout": 1,
    "msgwait-timeout": 8,
    CRASHDUMP_TIMEOUT_OPTION: 1,
}
"""The minimum value, in seconds, of each SBD timeout. The crash dump timeout is stored on each host, the others on the disks."""
AUTOMATIC_TIMEOUT_FIXES_MAX = 10
WATCHDOG_DEVICE_OPTION = "watchdog-device"
CONFIGURE_SHOW_SECTIONS = ("disk_metadata", "sysconfig", "property")
_SBD_CLUSTER_PROPERTIES = ("have-watchdog", "stonith-enabled", "stonith-timeout", "stonith-watchdog-timeout")


class SbdLevel(Level):
    """The commands under `crm sbd`. Changes are applied to all hosts over ssh (hosts/sbd_setup.py)."""

    name = "sbd"

    @command("status", "show the SBD disks, and the hosts on which sbd runs")
    def do_status(self, _call: CommandCall) -> bool:
        """Print the SBD disks and the watcher's state on each host. Return False unless the watcher runs on all hosts."""
        write, disks = self.output.write, read_settings().devices
        is_alone = watchdog_timeout_s(self.cluster.configuration().root, read_settings()) > 0
        without = (
            "No disk: hosts that are lost are reset by their watchdogs" if is_alone else "No disk: crm cluster init sbd -s DISK"
        )
        write(f"Disks: {' '.join(disks)}" if disks else without)
        hosts = sbd_setup.all_hosts(self.cluster)
        width = max(len(name) for name in hosts.names)
        runs_everywhere = True
        for done in sorted(sbd_setup.run_on_hosts(hosts, sbd_setup.SBD_STATUS_SCRIPT), key=lambda done: done.node):
            watchdog, _, since = done.out.decode(errors="replace").strip().partition("\n")
            runs_everywhere = runs_everywhere and bool(since)
            state = f"sbd has been running since {since}" if since else "sbd does not run"
            write(f"{done.node:{width}}  {f'cannot be reached ({done.err})' if done.code else f'{state}, watchdog {watchdog}'}")
        return runs_everywhere

    def repair(self) -> None:
        """Implement `cluster health sbd --fix`: start SBD where it is stopped, then run the remedy of each repairable fault."""
        if self._is_sbd_in_use():
            hosts = sbd_setup.all_hosts(self.cluster)
            started = sbd_setup.run_on_hosts(hosts, sbd_setup.watcher_start_script())
            sbd_setup.raise_if_any_host_failed(started, "sbd does not start everywhere")
        applied: list[TimeoutFix] = []
        # Repeat, because one fix may require another. For example, a longer msgwait needs a longer stonith-timeout.
        while len(applied) < AUTOMATIC_TIMEOUT_FIXES_MAX:
            faults = sbd_command.sbd_faults_with_fixes(
                self.cluster.configuration().root, has_third_vote=has_tie_breaking_quorum_device()
            )
            fix = next((each.fix for each in faults if each.fix is not None and each.fix not in applied), None)
            if fix is None:
                break
            applied.append(fix)
            self.output.write(fix.command())
            self._apply_timeout_fix(fix)

    def _apply_timeout_fix(self, fix: TimeoutFix) -> None:
        match fix:
            case SbdDiskTimeoutsFix():
                self.do_configure(CommandCall("configure", fix.arguments()))
            case ClusterPropertyTimeoutFix(name, seconds):
                self.session.change(lambda configuration: set_cluster_property(configuration, name, str(seconds)))
            case FenceDeviceTimeoutFix(device, name, seconds):
                self.session.change(
                    lambda found: set_attribute(
                        found, require_resource(found, device), INSTANCE_ATTRIBUTES_TAG, name, str(seconds)
                    )
                )

    def _is_sbd_in_use(self) -> bool:
        root = self.cluster.configuration().root
        return bool(sbd_fence_devices(root)) or watchdog_timeout_s(root, read_settings()) > 0

    def is_healthy(self) -> bool:
        """Implement `cluster health sbd`: check the hosts, disks and timeouts, and return True if all are in order."""
        runs_everywhere = self.do_status(CommandCall("status", ()))
        root = self.cluster.configuration().root
        faults = sbd_command.sbd_faults(root, has_third_vote=has_tie_breaking_quorum_device())
        self.output.print_reports(faults)
        is_used = self._is_sbd_in_use()
        if not is_used:
            self.output.warn("the cluster has no device that fences by disks", "crm cluster init sbd -s DISK")
        is_good = runs_everywhere and not faults and is_used
        self.output.write("OK: sbd runs on all hosts, and the timeouts are consistent" if is_good else "")
        return is_good

    @command(
        "configure show [disk_metadata|sysconfig|property]\n"
        "configure [watchdog-timeout=N] [msgwait-timeout=N] [allocate-timeout=N] [loop-timeout=N]\n"
        "          [crashdump-watchdog-timeout=N] [watchdog-device=DEVICE]",
        "show or change the timeouts on the disks, and the watchdog; let a host dump its memory before it resets itself",
    )
    def do_configure(self, call: CommandCall) -> bool:
        """Show or change the SBD timeouts and watchdog. A change restarts sbd on all hosts, but resources keep running."""
        usage = self.table["configure"].usage
        if call.words[:1] == ("show",):
            if len(call.words) > 2 or (call.words[1:] and call.words[1] not in CONFIGURE_SHOW_SECTIONS):
                raise usage_error(usage)
            return self._print_sbd_settings(call.words[1:] or CONFIGURE_SHOW_SECTIONS)
        given = dict(word.partition("=")[::2] for word in call.words)
        if not given or not given.keys() <= {*MINIMUM_SECONDS_BY_TIMEOUT, WATCHDOG_DEVICE_OPTION}:
            raise usage_error(usage)
        times = {name: _parse_seconds(name, value) for name, value in given.items() if name != WATCHDOG_DEVICE_OPTION}
        if not given.get(WATCHDOG_DEVICE_OPTION, "/").startswith("/"):
            what = f"{given[WATCHDOG_DEVICE_OPTION] or 'nothing'} is not a device"
            raise Refused(error("sbd.watchdog", what, "", "sbd query-watchdog lists them"))
        return self._change_settings(times, given.get(WATCHDOG_DEVICE_OPTION, ""))

    @command("device add|remove DISK...", "add or remove a disk")
    def do_device(self, call: CommandCall) -> bool:
        """Add or remove SBD disks. This restarts sbd on all hosts, but resources keep running."""
        disks = [disk for word in call.words[1:] for disk in word.split(";") if disk]
        if call.words[:1] not in (("add",), ("remove",)) or not disks:
            raise usage_error("device add|remove DISK...")
        before = read_settings().devices
        if not before:
            what = "this host has no SBD disk, to which others could be added"
            raise Refused(error("sbd.no-disk", what, "", "crm cluster init sbd -s DISK"))
        if call.words[0] == "add":
            _require_readable_disks([disk for disk in before if disk not in disks], disks, is_only=len(before) == 1)
            after = [*before, *(disk for disk in disks if disk not in before)]
            sbd_setup.require_valid_sbd_disks(after)
            if not sbd_setup.write_missing_sbd_headers(self.session, after, is_agreed=self.is_forced):
                return False
        else:
            if missing := [disk for disk in disks if disk not in before]:
                raise Refused(error("sbd.disks", f"{missing[0]} is not one of SBD's disks", "", f"those are {' '.join(before)}"))
            after = [disk for disk in before if disk not in disks]
            if not after:
                remedy = "crm cluster init sbd -s DISK takes another one; crm sbd purge ends fencing by disks"
                raise Refused(error("sbd.disks", "at least one disk must remain", "", remedy))
        values = {"SBD_DEVICE": ";".join(after)}
        sbd_setup.apply_change_and_restart_watchers(
            self.session, lambda hosts, undo: sbd_setup.change_sbd_disks(self.session, hosts, values, undo)
        )
        if len(after) == 2:
            self.output.warn("with two disks, fencing fails if either is lost", "use one, or three")
        return True

    @command(
        "purge [crashdump]",
        "end fencing by disks: the device is deleted, and sbd stops on all hosts; or the dumps alone",
        destructive=True,
    )
    def do_purge(self, call: CommandCall) -> bool:
        """Disable SBD, and rename each host's settings file to *.bak. Fencing is turned off unless another device exists."""
        if call.words == ("crashdump",):
            if not self._crashdump_timeout_s():
                what = "no host makes a dump before it resets itself"
                raise Refused(error("sbd.no-dump", what, "", f"crm sbd configure {CRASHDUMP_TIMEOUT_OPTION}=N"))
            return self._change_settings({CRASHDUMP_TIMEOUT_OPTION: 0}, "")
        if call.words:
            raise usage_error("purge [crashdump]")
        with sbd_setup.stop_watchers_temporarily(self.session) as hosts:
            self._delete_sbd_fence_device()
            retired = sbd_setup.run_on_hosts(hosts, sbd_setup.DISABLE_SBD_SCRIPT)
            sbd_setup.raise_if_any_host_failed(retired, "sbd is stopped, but its file was not moved away")
        self.output.write(f"sbd is stopped on {', '.join(hosts.names)}.")
        return True

    def _delete_sbd_fence_device(self) -> None:
        """Delete the SBD fence device from the CIB.

        If it was the last fence device, also disable fencing, because resources could not start otherwise.
        """
        edit = EditState(self.cluster.configuration())
        sbd_setup.delete_sbd_fence_devices(self.session, edit)
        after = edit.now.copy()
        if watchdog_timeout_s(after.root, read_settings()):
            set_cluster_property(after, "stonith-watchdog-timeout", "0")
        is_last = not fencing_devices(after.root)
        if is_last:
            set_cluster_property(after, "stonith-enabled", "false")
        edit.now = after
        if is_last:
            what = "there is no other fencing device: no node is fenced any more"
            self.output.warn(what, "crm configure help primitive")
        edit.commit(self.cluster)

    def _change_settings(self, timeouts_s: dict[str, int], watchdog_device: str) -> bool:
        hosts = sbd_setup.all_hosts(self.cluster)
        sbd_setup.require_watchdog_on_all_hosts(hosts, watchdog_device)
        disks, on_disk = (
            read_settings().devices,
            {name: seconds for name, seconds in timeouts_s.items() if name != CRASHDUMP_TIMEOUT_OPTION},
        )
        if on_disk and not disks:
            what = "this host has no SBD disk, to store the timeouts on"
            raise Refused(error("sbd.no-disk", what, "", "crm cluster init sbd -s DISK"))
        before = {disk: dict(sbd_command.read_header(disk)[0]) for disk in disks}
        new = _new_disk_timeouts(before[disks[0]], timeouts_s, self._crashdump_timeout_s()) if disks else {}
        if timeouts_s.get(CRASHDUMP_TIMEOUT_OPTION):
            self._warn_if_no_crash_kernel(hosts)

        def change(hosts: sbd_setup.ClusterHostNames, undo: ExitStack) -> None:
            for disk in disks if timeouts_s else ():
                undo.callback(sbd_command.initialize_sbd_disk, disk, before[disk])
                sbd_command.initialize_sbd_disk(disk, new)
            if watchdog_device:
                sbd_setup.update_settings_files(hosts, lambda _: {"SBD_WATCHDOG_DEV": watchdog_device}, undo)
            if CRASHDUMP_TIMEOUT_OPTION in timeouts_s:
                sbd_setup.update_settings_files(
                    hosts,
                    lambda given: (
                        variables_to_enable_crashdump(given, timeouts_s[CRASHDUMP_TIMEOUT_OPTION])
                        if timeouts_s[CRASHDUMP_TIMEOUT_OPTION]
                        else variables_to_disable_crashdump(given)
                    ),
                    undo,
                )

        sbd_setup.apply_change_and_restart_watchers(self.session, change)
        if timeouts_s and disks:
            self._increase_fencing_timeout(new["msgwait"])
        return True

    @staticmethod
    def _crashdump_timeout_s() -> int:
        file = settings_file()
        return configured_crashdump_timeout_s(parse_environment_file(file.read_text(errors="replace"))) if file is not None else 0

    def _warn_if_no_crash_kernel(self, hosts: sbd_setup.ClusterHostNames) -> None:
        without = [done.node for done in sbd_setup.run_on_hosts(hosts, "grep -qx 1 /sys/kernel/kexec_crash_loaded") if done.code]
        if without:
            what = f"{', '.join(without)} cannot write a dump yet: no crash kernel is loaded"
            self.output.warn(what, "install kdump there (Debian: kdump-tools), and boot with crashkernel=")

    def _increase_fencing_timeout(self, msgwait_s: int) -> None:
        if fencing_timeout_ms(self.cluster.configuration().root) < min_fencing_timeout_s(msgwait_s) * 1000:
            self.session.change(
                lambda configuration: set_cluster_property(
                    configuration, "stonith-timeout", str(min_fencing_timeout_s(msgwait_s))
                )
            )
            self.output.info(
                f"stonith-timeout is {min_fencing_timeout_s(msgwait_s)} s now, which a message of {msgwait_s} s needs"
            )

    def _print_sbd_settings(self, sections: Sequence[str]) -> bool:
        write = self.output.write
        if "disk_metadata" in sections:
            for disk in read_settings().devices:
                times, uuid = sbd_command.read_header(disk)
                write(f"{disk} (UUID {uuid})")
                write("".join(f"  {name}-timeout={seconds}\n" for name, seconds in times.items()))
        if "sysconfig" in sections and (file := settings_file()) is not None:
            write(
                "".join(f"{name}={value}\n" for name, value in parse_environment_file(file.read_text(errors="replace")).items())
            )
        if "property" in sections:
            configuration = self.cluster.configuration()
            options = options_by_pacemaker2_name(configuration.root)
            write("".join(f"{name}={options[name]}\n" for name in _SBD_CLUSTER_PROPERTIES if name in options))
            for device in sbd_fence_devices(configuration.root):
                given = "".join(f" {name}={value}" for name, value in device.parameters.items())
                write(f"{device.id}:{given or ' no parameters'}")
        return True


def _new_disk_timeouts(before: Mapping[str, int], requested: Mapping[str, int], crashdump_s: int) -> dict[str, int]:
    """Return the timeouts to write to the SBD disks: the current ones (`before`), updated with those in `requested`.

    The timeouts must satisfy msgwait >= 2 * watchdog + `crashdump_s` (the time allowed for a crash dump). If the
    user changes only msgwait or only watchdog, this formula gives the other. Raise Refused if msgwait is too short.
    """
    crashdump_s = requested.get(CRASHDUMP_TIMEOUT_OPTION, crashdump_s)
    new = {
        **before,
        **{name.removesuffix("-timeout"): seconds for name, seconds in requested.items() if name != CRASHDUMP_TIMEOUT_OPTION},
    }
    if "msgwait-timeout" not in requested and not requested.keys().isdisjoint(("watchdog-timeout", CRASHDUMP_TIMEOUT_OPTION)):
        new["msgwait"] = 2 * new["watchdog"] + crashdump_s
    elif "msgwait-timeout" in requested and "watchdog-timeout" not in requested:
        new["watchdog"] = max((new["msgwait"] - crashdump_s) // 2, MINIMUM_SECONDS_BY_TIMEOUT["watchdog-timeout"])
    needed_s = 2 * new["watchdog"] + crashdump_s
    if new["msgwait"] < needed_s:
        dump = f" and a dump of {crashdump_s} s" if crashdump_s else ""
        what = f"msgwait-timeout={new['msgwait']} is too short for watchdog-timeout={new['watchdog']}{dump}"
        why = "a host may keep running while its services start elsewhere"
        raise Refused(error("sbd.msgwait", what, why, f"msgwait-timeout={needed_s}"))
    return new


def _require_readable_disks(current_disks: Sequence[str], new_disks: Sequence[str], *, is_only: bool) -> None:
    """Raise Refused if one of the SBD disks already in use (`current_disks`) is unreadable.

    Otherwise, adding the disks in `new_disks` could also reinitialise the unreadable disk, which the user did not name.

    `is_only` means that the cluster has just one SBD disk. The error then suggests setting up SBD again with the new disks,
    instead of removing the unreadable one.
    """
    for disk in current_disks:
        try:
            sbd_command.read_header(disk)
        except Refused as refused:
            if refused.exit_code == EXIT_NOT_INSTALLED:
                raise
            quoted_disks = " ".join(f"-s {quoted(each)}" for each in new_disks)
            remedy = f"crm cluster init sbd {quoted_disks}" if is_only else f"crm sbd device remove {quoted(disk)}"
            what, why = f"{disk}, which the cluster uses for fencing, cannot be read", refused.reports[0].why
            raise Refused(error("sbd.lost-disk", what, why, f"to continue without it: {remedy}")) from refused


def _parse_seconds(name: str, value: str) -> int:
    if not value.isdecimal() or int(value) < MINIMUM_SECONDS_BY_TIMEOUT[name]:
        raise Refused(
            error(
                "sbd.time",
                f"{name} cannot be {value or 'empty'}",
                f"it is in seconds, at least {MINIMUM_SECONDS_BY_TIMEOUT[name]}",
            )
        )
    return int(value)
