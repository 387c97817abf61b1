"""Finds what a service has written to its own logs during a failed operation.

An agent reports a symptom, such as a status page that does not answer, and a unit often only its exit code. The cause is then in
the service's log. Nothing is known here about any one service: its logs are found by its name, and their lines by their time.
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import stat
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

LOG_FOLDER = Path("/var/log")
JOURNAL = "the journal"
LOG_FILES_MAX = 3
TAIL_BYTES_MAX = 256 * 1024
JOURNAL_LINES_MAX = 2000
JOURNAL_TIMEOUT_S = 1.0
PERIOD_S_MAX = 600
"""Only this much of the end of a long operation is looked at."""

_NAME = re.compile(r"[a-z]{3,}")
_FROM_THIS_HOST = re.compile(r"(?:\S+:\d+ )?(?:127\.0\.0\.1|::1) ")
"""Matches the beginning of such a request in the Common Log Format, with or without the name of a virtual host."""
_TIME_OF_DAY = re.compile(r"(?<!\d)\d\d:\d\d:\d\d")


def lines_in_log_files(service: str, since_s: float, until_s: float) -> dict[str, list[str]]:
    """Return the lines of that period by the path of their file. `service` is the name of an agent or a unit."""
    seconds = range(math.floor(max(since_s, until_s - PERIOD_S_MAX)), math.ceil(until_s) + 1)
    times = {time.strftime("%H:%M:%S", parts(second)) for second in seconds for parts in (time.localtime, time.gmtime)}
    found = {}
    for path in _log_files(_stem(service)):
        lines = _last_lines_at(times, _tail(path, math.floor(since_s)))
        if "access" in path.name:  # The clients' requests are no evidence, and private. The agent's own come from this host.
            lines = [line for line in lines if _FROM_THIS_HOST.match(line)]
        if lines:
            found[str(path)] = lines
        if len(found) == LOG_FILES_MAX:
            break
    return found


def lines_in_journal(service: str, since_s: float, until_s: float) -> dict[str, list[str]]:
    """Return what the programs with the service's name have sent to syslog in that period, under the key JOURNAL."""
    period = (f"--since=@{math.floor(since_s)}", f"--until=@{math.ceil(until_s)}", f"--lines={JOURNAL_LINES_MAX}")
    command = ("journalctl", "--no-pager", "--quiet", "--no-hostname", "--output=short-unix", *period)
    if stem := _stem(service):
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=JOURNAL_TIMEOUT_S, check=True)
            # The agent itself logs as `AGENT(RESOURCE)`, which does not match.
            if lines := re.findall(rf"(?m)^\S+ {stem}[\w/.-]*(?:\[\d+\])?: (.+)", done.stdout.decode(errors="replace")):
                return {JOURNAL: lines}
    return {}


def _stem(service: str) -> str:
    """Return the first word, by which packages name their logs: apache has apache2/, and redis-server.service has redis/."""
    found = _NAME.match(service.lower())
    return found[0] if found else ""


def _log_files(stem: str) -> Iterator[Path]:
    for pattern in (f"{stem}*", f"{stem}*/*") if stem else ():
        yield from sorted(LOG_FOLDER.glob(pattern))


def _tail(path: Path, changed_since_s: int) -> list[str]:
    """Return the last lines of a plain file, or none if it has not changed since `changed_since_s`.

    A link is never read, because the service's user may have put one in the log's place.
    """
    with contextlib.suppress(OSError):
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
        try:
            facts = os.fstat(descriptor)
            if stat.S_ISREG(facts.st_mode) and facts.st_nlink == 1 and facts.st_mtime >= changed_since_s:
                start = max(0, facts.st_size - TAIL_BYTES_MAX)
                lines = os.pread(descriptor, TAIL_BYTES_MAX, start).decode(errors="replace").splitlines()
                return lines[1:] if start else lines
        finally:
            os.close(descriptor)
    return []


def _last_lines_at(times: set[str], lines: list[str]) -> list[str]:
    """Return the last run of lines with one of these times of day. Logs agree on how to write the time, but not the date.

    A line without a time continues the one before it, and is joined to that.
    """
    found: list[str] = []
    continuation: list[str] = []
    for line in reversed(lines):
        if not (stamp := _TIME_OF_DAY.search(line)):
            continuation.append(line.strip())
            continue
        if stamp[0] in times:
            found.append(" ".join((line, *reversed(continuation))).rstrip())
        elif found:
            break
        continuation.clear()
    return found[::-1]
