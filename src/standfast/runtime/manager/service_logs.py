"""Finds what a service has written to its own logs during a failed operation.

An agent reports a symptom, such as a status page that does not answer, and a unit often only its exit code. The cause is then in
the service's log. No service has a rule here: its logs are found by its names and parameters, and their lines
by their time.
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import stat
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from standfast.base.agent_output import AGENT_LOG

LOG_FOLDER = Path("/var/log")
JOURNAL = "the journal"
LOG_FILES_MAX = 3
TAIL_BYTES_MAX = 256 * 1024
JOURNAL_LINES_MAX = 2000
UNDATED_LINES_MAX = 20
JOURNAL_TIMEOUT_S = 1.0
PERIOD_S_MAX = 600
"""Only this much of the end of a long operation is looked at."""

_NAME = re.compile(r"[a-z]{3,}")
_OTHER_NAMES = {"pgsql": "postgres", "pgsqlms": "postgres", "mysql": "mariadb", "galera": "mariadb", "nfsserver": "rpc"}
"""For the agents that are not named after their server, the name under which that logs."""
_PLAIN_PATH = re.compile(r"/[\w./@+-]+")
_LOG_PARAMETER = re.compile(r"(?i)log(?:_?file)?$")
_FROM_THIS_HOST = re.compile(r"(?:\S+:\d+ )?(?:127\.0\.0\.1|::1) ")
"""Matches the beginning of such a request in the Common Log Format, with or without the name of a virtual host."""
_TIME_OF_DAY = re.compile(r"(?<!\d)\d?\d:\d\d:\d\d")
"""Matches a time such as 14:05:09. The hour may have one digit, because MariaDB writes 9:05:09."""


def log_hints(parameters: Mapping[str, str]) -> tuple[str, ...]:
    """Return the paths of the logs, and the names of the programs, that an agent's parameters name."""
    paths = {name: Path(value) for name, value in parameters.items() if _PLAIN_PATH.fullmatch(value)}
    logs = (str(path) for name, path in paths.items() if _LOG_PARAMETER.search(name))
    return (*logs, *(path.name for path in paths.values() if path.parent.name in ("bin", "sbin")))


def lines_in_log_files(names: Sequence[str], since_s: float, until_s: float) -> dict[str, list[str]]:
    """Return the lines of that period by the path of their file. Each of `names` is a name of the service, or a log's path."""
    seconds = range(math.floor(max(since_s, until_s - PERIOD_S_MAX)), math.ceil(until_s) + 1)
    times = {time.strftime("%H:%M:%S", parts(second)) for second in seconds for parts in (time.localtime, time.gmtime)}
    found = {}
    named = [Path(name) for name in names if name.startswith("/")]
    for path in dict.fromkeys((*named, *_log_files(_stems(names)))):
        tail = _tail(path, math.floor(since_s))
        lines = _last_lines_at(times, tail)
        if path in named and not any(map(_TIME_OF_DAY.search, tail)):  # It holds what the program has printed.
            lines = tail[-UNDATED_LINES_MAX:]
        if "access" in path.name:  # The clients' requests are no evidence, and private. The agent's own come from this host.
            lines = [line for line in lines if _FROM_THIS_HOST.match(line)]
        if lines:
            found[str(path)] = lines
        if len(found) == LOG_FILES_MAX:
            break
    return found


def lines_in_journal(resource: str, names: Sequence[str], since_s: float, until_s: float) -> dict[str, list[str]]:
    """Return what the programs with one of the service's names have sent to syslog in that period, under the key JOURNAL.

    The errors of the resource's agent are under AGENT_LOG. Unless corosync.conf names a log file, they are nowhere else.
    """
    period = (f"--since=@{math.floor(since_s)}", f"--until=@{math.ceil(until_s)}", f"--lines={JOURNAL_LINES_MAX}")
    command = ("journalctl", "--no-pager", "--quiet", "--no-hostname", "--output=short-unix", *period)
    if stems := "|".join(_stems(names)):
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=JOURNAL_TIMEOUT_S, check=True)
            text = done.stdout.decode(errors="replace")
            found = {
                JOURNAL: re.findall(rf"(?m)^\S+ (?:{stems})[\w/.-]*(?:\[\d+\])?: (.+)", text),
                AGENT_LOG: re.findall(rf"(?m)^\S+ [\w.-]+\({re.escape(resource)}(?::\d+)?\)\[\d+\]: ERROR: (.+)", text),
            }
            return {name: lines for name, lines in found.items() if lines}
    return {}


def _stems(names: Iterable[str]) -> list[str]:
    """Return the first words, by which packages name their logs: apache has apache2/, and redis-server.service has redis/."""
    words = [found[0] for name in names if (found := _NAME.match(name.lower()))]
    return [*dict.fromkeys((*words, *(_OTHER_NAMES[word] for word in words if word in _OTHER_NAMES)))]


def _log_files(stems: Iterable[str]) -> Iterator[Path]:
    for pattern in (pattern for stem in stems for pattern in (f"{stem}*", f"{stem}*/*")):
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
        if stamp[0].zfill(len("00:00:00")) in times:
            found.append(" ".join((line, *reversed(continuation))).rstrip())
        elif found:
            break
        continuation.clear()
    return found[::-1]
