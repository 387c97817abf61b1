"""Says how a systemd service has ended, from its properties (org.freedesktop.systemd1(5)) and its own lines in the journal."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from standfast.base.agent_output import reason_with_unit_output
from standfast.base.secret_values import masked_text
from standfast.executor.agent_metadata import printable_line
from standfast.runtime.agents.agent_processes import without_time_and_pid

COMMAND_PROPERTIES = ("ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost")
FAILURE_PROPERTIES = ("Result", "ExecMainCode", "ExecMainStatus", "ExecMainExitTimestampMonotonic", *COMMAND_PROPERTIES)
STOP_PROPERTIES = ("Result", "RemainAfterExit", "ExecStop", "ExecStopPost")
JOURNAL_LINES_MAX = 200
"""The error is looked for among this many last lines, because a stack trace or a tidy shutdown may follow it."""
JOURNAL_TIMEOUT_S = 1.0
"""The recovery of the service waits for its last lines at most this long. They normally take some tens of milliseconds."""
JOURNAL_RETRY_S = 0.05
"""journald may not have written the lines yet when systemd reports the failure, so an empty answer is asked for once more."""

_TEXT_BY_RESULT = {
    "oom-kill": "was killed because memory ran out",
    "timeout": "ran into systemd's timeout",
    "watchdog": "stopped feeding its watchdog",
    "start-limit-hit": "was started too often, and systemd refuses further starts for now",
    "resources": "could not be run, because something that it needs is missing",
    "protocol": "did not report its start as its Type= requires",
}
_ROUTINE_OF_SYSTEMD = re.compile(
    rb"(?:Starting|Started|Stopping|Stopped|Reloading|Reloaded|Failed to start) (?:\S+\.service\b|Cluster Controlled)"
    rb"|\S+\.service: (?:\w+ process exited|Failed with result|.* timed out|Killing process|Consumed|Deactivated)"
)
"""What systemd logs about every start or end. `describe_end` says the same in one clause."""
_EXIT_CODE_BY_RESULT = {"exit-code": os.CLD_EXITED, "signal": os.CLD_KILLED, "core-dump": os.CLD_DUMPED}


class _ProcessEnd(NamedTuple):
    """How one process of a service has ended. `code` and `status` are si_code and si_status of waitid(2)."""

    subject: str
    at_us: int
    code: int | None
    status: int


def describe_end(unit: str, properties: Mapping[str, Any]) -> str:
    """Return how the service has failed, or "" if its `properties` show no failure of its own."""
    result = properties.get("Result")
    if not isinstance(result, str) or result == "success":
        return ""
    if result in _TEXT_BY_RESULT:
        return f"{unit} {_TEXT_BY_RESULT[result]}"
    # After the first failure, systemd ends the other processes. `Result` keeps the kind of that first failure.
    causes = [end for end in _process_ends(unit, properties) if end.status and end.code == _EXIT_CODE_BY_RESULT.get(result)]
    if first := min(causes, key=lambda end: end.at_us, default=None):
        how = f"exited with status {first.status}" if result == "exit-code" else f"was killed by {_signal_name(first.status)}"
        return f"{first.subject} {how}"
    return f"{unit} failed with result '{result}'"


def describe_unfinished_stop(unit: str, properties: Mapping[str, Any]) -> str:
    """Return which command of a failed service's stop was killed before it had done its work, or "" if none was.

    Killing the service's processes does the work of ExecStop, unless the service counts as running without any. Nothing does the
    work of ExecStopPost, such as unmounting a disk.
    """
    for name in ("ExecStop", "ExecStopPost") if properties.get("RemainAfterExit") else ("ExecStopPost",):
        for path, _argv, ignores_failure, *_, code, _status in properties.get(name, ()):
            if code == os.CLD_KILLED and not ignores_failure:
                return f"{unit} may not have stopped: its {name}={os.path.basename(path)} was killed before it had finished"
    return ""


def _process_ends(unit: str, properties: Mapping[str, Any]) -> Iterator[_ProcessEnd]:
    """Yield the end of the main process, and of each command whose failure counts. No arguments: they may hold secrets."""
    ended_us = properties.get("ExecMainExitTimestampMonotonic", 0)
    yield _ProcessEnd(unit, ended_us, properties.get("ExecMainCode"), properties.get("ExecMainStatus", 0))
    for name in COMMAND_PROPERTIES:
        for path, _argv, ignores_failure, *_, ended_us, _pid, code, status in properties.get(name, ()):
            if not ignores_failure:
                yield _ProcessEnd(f"{unit}: {os.path.basename(path)}", ended_us, code, status)


def _signal_name(number: int) -> str:
    return next((each.name for each in signal.Signals if each == number), f"signal {number}")


def reason_with_lines(reason: str, lines: Iterable[bytes]) -> str:
    """Return the exit reason with the unit's lines, masked like an agent's output."""
    texts = (without_time_and_pid(line).decode(errors="replace") for line in lines)
    return reason_with_unit_output(reason, [printable_line(masked_text(text)) for text in texts])


async def last_lines(invocation_id: bytes) -> list[bytes]:
    """Return the last lines in the journal about one run of a unit, or none if the journal does not tell in time."""
    lines: list[bytes] = []
    with contextlib.suppress(OSError, TimeoutError):
        async with asyncio.timeout(JOURNAL_TIMEOUT_S):
            if not (lines := await _ask_journal(invocation_id)):
                await asyncio.sleep(JOURNAL_RETRY_S)
                lines = await _ask_journal(invocation_id)
    return lines


async def _ask_journal(invocation_id: bytes) -> list[bytes]:
    # The first field marks the lines of the unit's processes, and the second what systemd says about them.
    matches = (f"_SYSTEMD_INVOCATION_ID={invocation_id.hex()}", "+", f"INVOCATION_ID={invocation_id.hex()}")
    arguments = ("--quiet", "--output=cat", f"--lines={JOURNAL_LINES_MAX}", *matches)
    silent = asyncio.subprocess.DEVNULL
    process = await asyncio.create_subprocess_exec(
        "journalctl", *arguments, stdin=silent, stdout=asyncio.subprocess.PIPE, stderr=silent
    )
    try:
        printed, _ = await process.communicate()
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
    return [line for line in printed.splitlines() if not _ROUTINE_OF_SYSTEMD.match(line)]
