"""Runs the `sbd` command, Standfast's or ClusterLabs', to read and create disk headers and to check the SBD setup.

Every call has a timeout, so a hung disk is reported instead of blocking the caller.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from standfast.base.exit_codes import EXIT_NOT_INSTALLED
from standfast.base.primitive_settings import agent_of, fencing_devices
from standfast.base.report import Refused, Report, error
from standfast.compat.sbd_times import SbdDiskTimeouts, UnsafeSbdSetting, check_sbd_timeouts, disks_in_use

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


DISK_READ_TIMEOUT_S = 10.0
DISK_CREATE_TIMEOUT_S = 60.0
SBD_FALLBACK_SEARCH_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
"""The directories to search for `sbd` after PATH, because an ordinary user's PATH has no sbin."""
TIME_OPTIONS: Mapping[str, str] = {"watchdog": "-1", "allocate": "-2", "loop": "-3", "msgwait": "-4"}
_TIMEOUT_LINE_PATTERN = re.compile(r"^Timeout \((\w+)\)\s*: (\d+)", re.MULTILINE)
_SLOT_LINE_PATTERN = re.compile(r"^\d+\t(\S+)", re.MULTILINE)
_UUID_LINE_PATTERN = re.compile(r"^UUID\s*: (\S+)", re.MULTILINE)


def read_timeouts_of_disks(paths: Sequence[str]) -> tuple[SbdDiskTimeouts, ...]:
    """Return the timeouts of each SBD disk, or why it cannot be read. Raise Refused if `sbd` is not installed.

    If this user may not access a disk, its entry has no timeouts, but this does not count as an error.
    """
    return tuple(
        SbdDiskTimeouts(path) if os.path.exists(path) and not os.access(path, os.R_OK | os.W_OK) else _read_disk(path)
        for path in paths
    )


def read_header(path: str) -> tuple[dict[str, int], str]:
    """Return the disk's timeouts (watchdog, allocate, loop, msgwait) and its UUID. Raise Refused if it has no SBD header."""
    out = _run_sbd(("-d", path, "dump"), DISK_READ_TIMEOUT_S)
    return {name: int(seconds) for name, seconds in _TIMEOUT_LINE_PATTERN.findall(out)}, uuid_in_dump(out)


def uuid_in_dump(dump: str) -> str:
    """Return the disk's UUID from the output of `sbd dump`, or "" if it shows none."""
    return next(iter(_UUID_LINE_PATTERN.findall(dump)), "")


def nodes_with_sbd_slot(path: str) -> set[str]:
    """Return the lower-case names of the nodes that have a message slot on the SBD disk. Raise Refused if `sbd` fails.

    A node's SBD daemon allocates the node's slot when it first starts.
    """
    return {name.lower() for name in _SLOT_LINE_PATTERN.findall(_run_sbd(("-d", path, "list"), DISK_READ_TIMEOUT_S))}


def initialize_sbd_disk(path: str, timeouts: Mapping[str, int]) -> None:
    """Initialise the device as an empty SBD disk, which destroys its contents. Raises Refused."""
    options = [word for name, seconds in timeouts.items() if name in TIME_OPTIONS for word in (TIME_OPTIONS[name], str(seconds))]
    _run_sbd(("-d", path, *options, "create"), DISK_CREATE_TIMEOUT_S)


def _read_disk(path: str) -> SbdDiskTimeouts:
    try:
        times, _ = read_header(path)
    except Refused as refused:
        if refused.exit_code == EXIT_NOT_INSTALLED:
            raise
        return SbdDiskTimeouts(path, fault=refused.reports[0].why or refused.reports[0].what)
    return SbdDiskTimeouts(path, times.get("watchdog", 0), times.get("msgwait", 0))


def _error_from_stderr(stderr: str) -> str:
    """Return the most specific error message in the stderr of `sbd`, or a generic one if there is none."""
    said = [text for text in stderr.splitlines() if text and not text.startswith(("sbd failed", "=="))]
    return said[-1] if said else "it cannot be read" if "unreadable" in stderr else "it has no SBD header"


def _run_sbd(arguments: Sequence[str], timeout_s: float) -> str:
    """Run `sbd` with these arguments and return its output. Raise Refused if it is missing, fails or times out."""
    program = shutil.which("sbd") or shutil.which("sbd", path=SBD_FALLBACK_SEARCH_PATH)
    if program is None:
        remedy = "apt-get install sbd, on every node"
        raise Refused(error("sbd.not-installed", "the command sbd is not installed", "", remedy), exit_code=EXIT_NOT_INSTALLED)
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    process = subprocess.Popen([program, *arguments], text=True, errors="replace", **streams)  # type: ignore[call-overload]
    line = f"sbd {' '.join(arguments)}"
    try:
        out, err = process.communicate(timeout=timeout_s)
    except subprocess.TimeoutExpired:
        process.kill()  # Do not wait for `sbd`, which cannot exit while the disk hangs.
        raise Refused(error("sbd.no-answer", f"{line} failed", f"no answer within {timeout_s:g} s")) from None
    if process.returncode:
        raise Refused(error("sbd.failed", f"{line} failed", _error_from_stderr(err)))
    return str(out)


def sbd_faults(root: Element, *, has_third_vote: bool) -> tuple[Report, ...]:
    """Return the problems of the SBD setup, or nothing if the cluster does not use SBD.

    `root` is a `cib` or `configuration` element.
    """
    return tuple(fault.report for fault in sbd_faults_with_fixes(root, has_third_vote=has_third_vote))


def sbd_faults_with_fixes(root: Element, *, has_third_vote: bool) -> tuple[UnsafeSbdSetting, ...]:
    """Return the same problems as `sbd_faults`, each with its automatic fix if it has one."""
    if not any("sbd" in agent_of(device)[2] for device in fencing_devices(root)) and not any(
        (pair.get("name") or "").endswith("-watchdog-timeout") for pair in root.iterfind(".//cluster_property_set/nvpair")
    ):
        return ()
    from standfast.host.sbd_host import read_settings

    try:
        settings = read_settings()
        disks = read_timeouts_of_disks(disks_in_use(root, settings))
    except Refused as refused:
        return tuple(map(UnsafeSbdSetting, refused.reports))
    return check_sbd_timeouts(root, settings, disks, has_third_vote=has_third_vote, real_path=os.path.realpath)
