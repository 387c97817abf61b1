"""The `sbd` command manages the shared disks used for fencing, and runs the SBD watcher daemon.

Its commands, output and exit codes match ClusterLabs' sbd 1.5, because scripts depend on them. It also uses the same disk
format and environment variables, such as SBD_DEVICE. If neither variables nor -d are given, the settings come from this host's
SBD file, except for `create`.
"""

from __future__ import annotations

import getopt
import os
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.config.service_defaults import (
    SBD_GETOPT_OPTIONS,
    SBD_SETTINGS_FILES,
    SbdSettings,
    sbd_settings_from_variables,
    with_sbd_command_line_options,
)
from standfast.host.sbd_disk import SbdDisk
from standfast.runtime.host_watchdog import WatchdogDevice, WatchdogInfo, find_watchdogs
from standfast.runtime.local_host import own_node_name, read_environment_files
from standfast.runtime.sbd_disk_tasks import (
    DISK_TASK_TIMEOUT_S,
    DiskTaskResult,
    require_node_slot,
    run_on_disks,
    write_message_to_disks,
)
from standfast.sbd.disk_format import MESSAGE_BY_NAME, SLOT_COUNT, Header, Mailbox, Message

HELP = """\
usage: sbd [OPTIONS] COMMAND [ARGUMENTS]

The shared disk that fences (SBD): each node has a mailbox on it, and resets itself when it is told to.

  create                  make the disks empty SBD disks; ALL DATA ON THEM IS LOST
  dump                    the header of each disk, with its timeouts
  list                    the nodes, and the messages in their mailboxes
  allocate NODE           take a slot for a node; its own watcher does that, too
  message NODE MESSAGE    test, reset, off, crashdump, clear or exit; LOCAL is this node. Returns when the node must be down
  ping NODE               check that the node's watcher responds
  watch                   watch this node's mailbox and feed the watchdog, in the background
  query-watchdog          the watchdogs of this host
  test-watchdog           test the watchdog: THIS RESETS THE HOST. Without a terminal, it needs --force

  -d DISK   up to three times; default: SBD_DEVICE, or the one in /etc/default/sbd
  -n NODE   this node's name; default: the one in corosync.conf, or the host name

with create:
  -1 N      seconds until a watchdog that is not fed resets its host (5)
  -4 N      seconds after which a node that got a message is down (10): at least twice -1
  -2 N      seconds that a new slot has to be undisputed (2)
  -3 N      seconds between mailbox checks (1)

with watch:
  -w DEVICE the watchdog (/dev/watchdog); /dev/null for none
  -T        do not change its timeout
  -p FILE   the PID file (/run/sbd.pid)
  -S 0|1    1: do not start after a fencing, until somebody has cleared the mailbox
  -P, -c    the cluster may vouch for this host, too (the default; -P -P: the disks alone)
  -z        the cluster has to vouch for this host, and the disks as well
  -r HOW    flush or noflush, and reboot, off or crashdump: flush,reboot
  -s N      seconds to wait for a disk (120)
  -C N      seconds that a crash dump may take
  -R        no real-time priority
  -Z -Z     only log when the host would be reset, and exit. For tests
  -h        print this text
"""
FAILURE_MESSAGE = "sbd failed; please check the logs.\n"
PING_TIMEOUT_S = 600.0
WATCHDOG_TEST_GRACE_S = 5
"""How many seconds `test-watchdog` waits beyond the watchdog's timeout before it reports a failure."""
_CREATE_TIMEOUT_OPTIONS = {"-1": "watchdog_s", "-2": "allocate_s", "-3": "loop_s", "-4": "msgwait_s"}
DISK_COMMANDS = ("create", "dump", "list", "allocate", "message", "ping")


@dataclass(frozen=True, slots=True)
class SbdInvocation:
    """One parsed invocation of `sbd`: its settings, options and arguments."""

    settings: SbdSettings
    options: tuple[tuple[str, str], ...]
    words: tuple[str, ...]

    def word(self, index: int) -> str:
        """Return the positional argument at index `index`, or "" if it is missing."""
        return self.words[index] if len(self.words) > index else ""


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("sbd", _run_sbd_command, argv)


def _run_sbd_command(argv: Sequence[str]) -> int:
    try:
        options, words = getopt.gnu_getopt(list(argv), SBD_GETOPT_OPTIONS, ["help", "force"])
    except getopt.GetoptError as wrong:
        return _usage_error(f"sbd: {wrong}\n")

    if ("-h", "") in options or ("--help", "") in options:
        say(HELP)
        return 0
    if not words:
        return _usage_error("Not enough arguments.\n")
    if words[0] not in COMMANDS:
        return _usage_error(f"sbd: there is no command {words[0]!r}\n")

    try:
        call = SbdInvocation(_load_sbd_settings(options, words[0]), tuple(options), tuple(words[1:]))
        if words[0] in DISK_COMMANDS and not call.settings.devices:
            sys.stderr.write("sbd: no disk is named: -d DISK, or SBD_DEVICE in /etc/default/sbd\n")
        is_done = COMMANDS[words[0]](call)
    except Refused as refused:
        sys.stderr.write("".join(f"sbd: {report.as_one_line()}\n" for report in refused.reports))
        is_done = False

    if not is_done:
        sys.stdout.flush()
        sys.stderr.write(FAILURE_MESSAGE)

    return 0 if is_done else 1


def _load_sbd_settings(options: list[tuple[str, str]], command: str) -> SbdSettings:
    """Return the SBD settings from the command-line options and the SBD_* environment variables.

    If there are no such variables and no disks are given, the host's SBD settings file is read instead. The `create` command
    never reads that file.
    """
    variables = {name: value for name, value in os.environ.items() if name.startswith("SBD_") and name != "SBD_OPTS"}
    settings = with_sbd_command_line_options(sbd_settings_from_variables(variables), options)
    if settings.devices or variables or command == "create":
        return settings
    file = next((path for path in SBD_SETTINGS_FILES if os.path.exists(path)), SBD_SETTINGS_FILES[0])
    return with_sbd_command_line_options(sbd_settings_from_variables(read_environment_files((file,)), file), options)


def _usage_error(text: str) -> int:
    sys.stderr.write(text + HELP)
    return 1


def _print_disk_error(outcome: DiskTaskResult) -> None:
    sys.stdout.flush()
    sys.stderr.write(f"sbd: {outcome.path}: {outcome.text}\n")


# ---- Disks ----


def _create_headers(call: SbdInvocation) -> bool:
    import uuid  # imported late, so that the commands used for fencing start faster

    times: dict[str, Any] = {
        _CREATE_TIMEOUT_OPTIONS[option]: int(value)
        for option, value in call.options
        if option in _CREATE_TIMEOUT_OPTIONS and value.strip().isdecimal()
    }
    header = Header(512, **times)
    if header.msgwait_s < 2 * header.watchdog_s:
        remedy = f"set msgwait to at least twice the watchdog timeout: -1 {header.watchdog_s} -4 {2 * header.watchdog_s}"
        sys.stderr.write(f"sbd: warning: a node may still be up when it is assumed to be dead: {remedy}\n")

    for path in call.settings.devices:
        say(f"Initializing device {path}\n")
        try:
            with SbdDisk(path) as disk:
                mine = replace(header, sector_bytes=disk.sector_bytes, uuid=uuid.uuid4().bytes)
                say(f"Creating version 2.1 header on device {path} (uuid: {mine.uuid_text})\n")
                say(f"Initializing {SLOT_COUNT} slots on device {path}\n")
                disk.create(mine)
        except OSError as fault:
            _print_disk_error(DiskTaskResult(path, fault.strerror or str(fault)))
            sys.stderr.write(f"Failed to init device {path}\n")
            return False
        say(f"Device {path} is initialized.\n")

    say("Did you check sbd service down on all nodes before? If not do so now and restart afterwards.\n")
    return bool(call.settings.devices)


def _dump_headers(call: SbdInvocation) -> bool:
    is_whole = True
    for outcome in _run_on_each_disk(call, lambda disk: _header_text(disk.header())):
        say(f"==Dumping header on disk {outcome.path}\n")
        if outcome.is_done:
            say(f"{outcome.text}==Header on disk {outcome.path} is dumped\n")
            continue
        is_whole = False
        _print_disk_error(outcome)
        unreadable = "" if outcome.is_open else f"== disk {outcome.path} unreadable!\n"
        sys.stderr.write(f"{unreadable}==Header on disk {outcome.path} NOT dumped\n")
    return is_whole


def _header_text(header: Header) -> str:
    lines = {
        "Header version": f"2.{header.minor_version}",
        "UUID": header.uuid_text,
        "Number of slots": header.slots,
        "Sector size": header.sector_bytes,
        "Timeout (watchdog)": header.watchdog_s,
        "Timeout (allocate)": header.allocate_s,
        "Timeout (loop)": header.loop_s,
        "Timeout (msgwait)": header.msgwait_s,
    }
    return "".join(f"{name:<19}: {value}\n" for name, value in lines.items() if value != "")


def _list_slots(call: SbdInvocation) -> bool:
    is_whole = True
    for outcome in _run_on_each_disk(call, _slots_text):
        if outcome.is_done:
            say(outcome.text)
            continue
        is_whole = False
        _print_disk_error(outcome)
        what = f"Slots on disk {outcome.path} NOT dumped" if outcome.is_open else f"disk {outcome.path} unreadable!"
        sys.stderr.write(f"== {what}\n")
    return is_whole


def _slots_text(disk: SbdDisk) -> str:
    lines = []
    for slot, name in disk.slots():
        mailbox = disk.read_mailbox(slot)
        lines.append(f"{slot}\t{name}\t{mailbox.word}\t{mailbox.sender}\n")
    return "".join(lines)


def _run_on_each_disk(call: SbdInvocation, work: Callable[[SbdDisk], str]) -> list[DiskTaskResult]:
    places = call.settings.devices
    return sorted(run_on_disks(places, work, DISK_TASK_TIMEOUT_S), key=lambda outcome: places.index(outcome.path))


def _allocate_slot(call: SbdInvocation) -> bool:
    node = call.word(0)
    if not node:
        sys.stderr.write("sbd: allocate needs the name of a node\n")
        return False
    for path in call.settings.devices:
        say(f"Trying to allocate slot for {node} on device {path}.\n")
        sys.stdout.flush()
        try:
            with SbdDisk(path) as disk:
                disk.allocate(node, lambda text: say(f"{text}\n"))
        except (OSError, ValueError) as fault:
            _print_disk_error(DiskTaskResult(path, getattr(fault, "strerror", None) or str(fault)))
            return False
        say(f"Slot for {node} has been allocated on {path}.\n")
    return True


# ---- Messages ----


def _send_message(call: SbdInvocation) -> bool:
    node, word = call.word(0), call.word(1)
    if not node or word not in MESSAGE_BY_NAME:
        sys.stderr.write(f"sbd: message needs the name of a node, and one of: {', '.join(MESSAGE_BY_NAME)}\n")
        return False

    sender, disks = local_node_name(call.settings), call.settings.devices
    failed: list[DiskTaskResult] = []
    is_done = write_message_to_disks(disks, sender if node == "LOCAL" else node, MESSAGE_BY_NAME[word], sender, failed.append)
    for outcome in failed:
        _print_disk_error(outcome)
    if not is_done:
        sys.stderr.write(
            f"sbd: {word} for {node} is on {len(disks) - len(failed)} of {len(disks)} disks: more than half are needed\n"
        )
    return is_done


def _ping_node(call: SbdInvocation) -> bool:
    """Send a test message to a node's watcher. As in ClusterLabs' sbd, a missing answer is reported but is not a failure."""
    own = local_node_name(call.settings)
    node = own if call.word(0) == "LOCAL" else call.word(0)

    def ping(disk: SbdDisk) -> str:
        slot = require_node_slot(disk, node)
        disk.write_mailbox(slot, Mailbox(Message.TEST, own))
        for _ in range(disk.header().msgwait_s + 1):
            if disk.read_mailbox(slot).message != Message.TEST:
                return ""
            time.sleep(1)
        raise OSError(0, f"{node} does not answer")

    for outcome in run_on_disks(call.settings.devices, ping, PING_TIMEOUT_S):
        if not outcome.is_done:
            _print_disk_error(outcome)
    return True


def local_node_name(settings: SbdSettings) -> str:
    """Return this node's name in the cluster. Fence agents use that name to find the node's slot on the SBD disks."""
    return settings.node_name or own_node_name()


# ---- Watchdog ----


def _start_watcher(call: SbdInvocation) -> bool:
    from standfast.tools.sbd_watch import watch

    return watch(call.settings, local_node_name(call.settings), is_trial=call.options.count(("-Z", "")) > 1)


def _query_watchdog(_: SbdInvocation) -> bool:
    """List this host's watchdog devices in the format that crmsh parses."""
    found = find_watchdogs()
    say(f"\nDiscovered {len(found)} watchdog devices:\n")
    for number, watchdog in enumerate(found, 1):
        say(f"\n[{number}] {watchdog.path}\nIdentity: {_watchdog_identity(watchdog)}\nDriver: {watchdog.driver or '<unknown>'}\n")
        if watchdog.driver == "softdog":
            say("CAUTION: Not recommended for use with sbd.\n")
    return True


def _watchdog_identity(watchdog: WatchdogInfo) -> str:
    if watchdog.used_by is not None:
        return f"Busy: PID {watchdog.used_by[0]} ({watchdog.used_by[1]})"
    return watchdog.identity or "<unknown>"


def _test_watchdog(call: SbdInvocation) -> bool:
    """Arm the watchdog and stop feeding it, which should reset the host. Return False if the host survives."""
    settings = call.settings
    is_chosen = "SBD_WATCHDOG_DEV" in os.environ or any(option == "-w" for option, _ in call.options)
    if not settings.watchdog_device or not settings.sets_watchdog_timeout:
        say("\nWatchdog is disabled - aborting test!!!\n")
        return True
    if not is_chosen and len({watchdog.identity for watchdog in find_watchdogs()}) > 1:
        say("\nError: Multiple watchdog devices discovered.\n       Use -w <watchdog> or SBD_WATCHDOG_DEV to specify\n")
        say("       which device to reset the system with\n")
        _query_watchdog(call)
        return False
    if ("--force", "") not in call.options and not _confirm_watchdog_reboot():
        say("\nAborting watchdog test!!!\n")
        return True

    timeout_s = settings.watchdog_timeout_s
    say(f"Initializing {settings.watchdog_device} with a reset countdown of {timeout_s} seconds ...\n")
    device = WatchdogDevice(settings.watchdog_device, timeout_s)
    try:
        device.arm()
    except Refused as refused:
        say("Failed to initialize watchdog!!!\n")
        sys.stderr.write("".join(f"sbd: {report.as_one_line()}\n" for report in refused.reports))
        _query_watchdog(call)
        return False

    say(f"\nNOTICE: The watchdog device is expected to reset the system\n        in {timeout_s} seconds.\n\n")
    for left_s in range(timeout_s, -WATCHDOG_TEST_GRACE_S, -1):
        say(f"Reset countdown ... {left_s} seconds\n" if left_s > 0 else "System should have reset ...\n")
        sys.stdout.flush()
        time.sleep(1)

    say("Error: The watchdog device has failed to reboot the system,\n       and it may not be suitable for usage with sbd.\n")
    return False


def _confirm_watchdog_reboot() -> bool:
    """Return True if the user agrees to the reset. Raise Refused if there is no terminal."""
    if not sys.stdin.isatty():
        what, why = "the test resets this host", "there is no terminal to confirm this"
        raise Refused(error("sbd.not-agreed", what, why, "if you mean that: sbd test-watchdog --force"))
    say("\nWARNING: This operation is expected to force-reboot this system\n")
    say("         without following any shutdown procedures.\n\nProceed? [NO/Proceed] ")
    sys.stdout.flush()
    return sys.stdin.readline() == "Proceed\n"


COMMANDS: dict[str, Callable[[SbdInvocation], bool]] = {
    "create": _create_headers,
    "dump": _dump_headers,
    "list": _list_slots,
    "allocate": _allocate_slot,
    "message": _send_message,
    "ping": _ping_node,
    "watch": _start_watcher,
    "query-watchdog": _query_watchdog,
    "test-watchdog": _test_watchdog,
}
