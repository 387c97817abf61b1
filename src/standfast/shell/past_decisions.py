"""Reads the scheduler inputs (pe-input files) that this node saved while it was the coordinator (DC).

It also parses the times that users give to select them. `crm history transitions`, `transition`, `show` and `diff`, and `crm
resource why --at` use this module. Passwords are masked. runtime/manager/pe_input_files.py writes the files.
"""

from __future__ import annotations

import bz2
import contextlib
import os
import re
import time
from collections.abc import Callable, Sequence
from datetime import date, datetime, timedelta
from datetime import time as clock_time
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.exit_codes import EXIT_INSUFFICIENT_PRIVILEGES, EXIT_NO_SUCH_OBJECT
from standfast.base.input_limits import CIB_BYTES_MAX, read_all_within_limit
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.client.local_files import STATE_DIR
from standfast.compat.date_text import MONTHS

if TYPE_CHECKING:
    from lxml import etree

    from standfast.shell.command_context import CommandContext


SCHEDULER_INPUTS_SEARCHED_MAX = 500

WEEKDAY_NAMES = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_RELATIVE_TIME_PATTERN = re.compile(r"-?(\d+) ?(s|m|min|minute|h|hour|d|day|w|week|month)s?(?: ago)?$")
_SECONDS_PER_UNIT = {"s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 7 * 86_400, "month": 30 * 86_400}
_TIME_OF_DAY_PATTERN = re.compile(r"(?<![\d:.-])(\d{1,2})(?::(\d\d)(?::(\d\d)(?:\.\d+)?)?(?: ?([ap])m)?| ?([ap])m)(?![\d:])")
_NUMERIC_DATE_PATTERN = re.compile(r"(\d{4})[-/](\d{1,2})[-/](\d{1,2})t?$")
_UNIX_TIMESTAMP_DIGITS_MIN = 9
"""The fewest digits that a number typed by the user must have to be read as a Unix timestamp.

A shorter number would be a date in the early 1970s.
"""

TRANSITIONS_LISTED_BY_DEFAULT = 20
LIVE_CIB_NAME = "live"
_INPUT_NUMBER_PATTERN = re.compile(r"-(\d+)\.bz2$")
_NUMBER_RANGE_PATTERN = re.compile(r"(\d+)(?::(\d+))?$")


class SavedSchedulerInputs:
    """The saved scheduler inputs in a directory, oldest first. Files are read on demand, because there may be thousands."""

    def __init__(self, folder: Path | None = None) -> None:
        """List the files in `folder`, which defaults to `pengine` in the state directory."""
        self.folder = folder if folder is not None else Path(STATE_DIR) / "pengine"
        try:
            found = [(path.stat().st_mtime_ns, path) for path in self.folder.glob("pe-*.bz2")]
        except OSError:
            found = []
        self.files = tuple(path for _, path in sorted(found))
        self._read: dict[Path, bytes] = {}

    def require_read_permission(self) -> None:
        """Raise Refused (exit code 4) if this user may not list the directory of saved scheduler inputs."""
        try:
            os.scandir(self.folder).close()
        except PermissionError as fault:
            what = f"{self.folder} cannot be read"
            why = "the saved decisions contain the whole configuration, so only root may read them"
            raise Refused(
                error("why.unreadable", what, why, "run this as root"), exit_code=EXIT_INSUFFICIENT_PRIVILEGES
            ) from fault
        except OSError:
            return  # The directory does not exist until this node has saved its first scheduler input.

    def newest_at_or_before(self, time_s: int) -> tuple[Path, bytes]:
        """Return the path and XML of the newest scheduler input saved at or before `time_s`.

        Raise Refused (exit code 105) if there is none.
        """
        older = [path for path in self.files if int(path.stat().st_mtime) <= time_s]
        if not older:
            self.require_read_permission()
            what = f"no decision of that time or before is kept in {self.folder}"
            why = "each node keeps only what it decided itself while it was the coordinator"
            remedy = "ask on the node that was the coordinator then"
            raise Refused(error("why.no-decision", what, why, remedy), exit_code=EXIT_NO_SUCH_OBJECT)
        return older[-1], self.read(older[-1])

    def time_when_element_was_added(self, element_id: str, until: int) -> int | None:
        """Return the Unix time of the saved scheduler input in which the element `element_id` was added to the CIB.

        The search goes backwards from the Unix time `until`, and ends at the first input that lacks the element. Return None
        if that is the newest input, if all searched inputs have the element, or if an input is unreadable.
        """
        mark = f'id="{element_id}"'.encode()
        first: Path | None = None
        for path in reversed(
            [path for path in self.files if int(path.stat().st_mtime) <= until][-SCHEDULER_INPUTS_SEARCHED_MAX:]
        ):
            try:
                if mark not in self.read(path):
                    return None if first is None else int(first.stat().st_mtime)
            except Refused:
                return None
            first = path
        return None

    def read(self, path: Path) -> bytes:
        if path not in self._read:
            self._read[path] = read_scheduler_input(path)
        return self._read[path]


def read_scheduler_input(path: Path) -> bytes:
    """Return the XML of a saved scheduler input. Raise Refused if the file is unreadable or damaged."""
    try:
        with bz2.open(path) as file:
            return read_all_within_limit(file, CIB_BYTES_MAX)
    except (OSError, EOFError) as fault:
        is_damaged = isinstance(fault, EOFError) or fault.errno is None
        remedy = "run this as root" if isinstance(fault, PermissionError) else ""
        if is_damaged:
            remedy = f"it is damaged: rm {quoted(path)}"
        raise Refused(error("why.unreadable", f"{path} cannot be read", str(fault), remedy)) from fault


def parse_scheduler_input(document: bytes, name: str) -> etree._Element:
    """Parse a saved scheduler input as XML. Raise Refused if it is malformed."""
    from lxml import etree

    try:
        return etree.fromstring(document, etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=False))
    except etree.XMLSyntaxError as fault:
        raise Refused(error("why.unreadable", f"{name} is not a CIB", str(fault.msg))) from fault


def parse_time(text: str, now_s: int) -> int:
    """Parse a time that the user typed into a Unix timestamp. Raise Refused (exit code 64) if it is not understood.

    Accepted forms: a time of day (03:12, 2pm; its latest occurrence), an age (20m, 3 days), a day (yesterday, monday 14:00), a
    date (2026-12-21 3:05, Dec 21 03:12:07), and a Unix timestamp. Times are local unless ISO 8601 text has an offset.
    """
    word = " ".join(text.lower().split())
    now = datetime.fromtimestamp(now_s).astimezone()
    if word == "now":
        return now_s
    if match := _RELATIVE_TIME_PATTERN.match(word):
        unit = match[2] if match[2] == "month" else match[2][0]
        return now_s - int(match[1]) * _SECONDS_PER_UNIT[unit]
    if word.isdecimal() and len(word) >= _UNIX_TIMESTAMP_DIGITS_MIN:
        return int(word)
    with contextlib.suppress(ValueError):
        return int(datetime.fromisoformat(text.strip()).astimezone().timestamp())
    with contextlib.suppress(ValueError):
        return int(_parse_day_and_time(word, now).timestamp())
    remedy = "03:12, 2026-11-22T03:12, Nov 22 03:12, yesterday, or 20m for twenty minutes ago"
    raise Refused(error("shell.time", f"{text!r} is not a time", "", remedy), exit_code=64)


def _parse_day_and_time(text: str, now: datetime) -> datetime:
    """Parse a day, a time of day, or both in either order. Raise ValueError if the text is none of these."""
    found = _TIME_OF_DAY_PATTERN.search(text)
    clock = _time_of_day(found) if found else clock_time()
    rest = (text[: found.start()] + text[found.end() :]).strip() if found else text
    if rest:
        return datetime.combine(_parse_day(rest, now), clock).astimezone()
    if found is None:
        raise ValueError(text)
    then = datetime.combine(now.date(), clock).astimezone()
    return then if then <= now else datetime.combine(now.date() - timedelta(days=1), clock).astimezone()


def _time_of_day(match: re.Match[str]) -> clock_time:
    hour, half = int(match[1]), match[4] or match[5]
    if half and not 1 <= hour <= 12:
        raise ValueError(match[0])
    return clock_time(hour % 12 + 12 * (half == "p") if half else hour, int(match[2] or 0), int(match[3] or 0))


def _parse_day(text: str, now: datetime) -> date:
    today = now.date()
    if text in ("today", "yesterday"):
        return today - timedelta(days=text == "yesterday")
    if text in WEEKDAY_NAMES:
        return today - timedelta(days=(today.weekday() - WEEKDAY_NAMES.index(text)) % 7 or 7)
    if match := _NUMERIC_DATE_PATTERN.match(text):
        return date(int(match[1]), int(match[2]), int(match[3]))
    return _parse_date_with_month_name(re.split(r"[ ,.-]+", text), today)


def _parse_date_with_month_name(words: list[str], today: date) -> date:
    """Parse a date with a month name, such as `dec 21` or `21 dec 2026`. Without a year, return its latest occurrence."""
    if len(words) > 2 and words[0] in [name[:3] for name in WEEKDAY_NAMES]:
        words = words[1:]
    months = [name.lower() for name in MONTHS]
    month, numbers = 0, []
    for word in words:
        if word[:3] in months and word.isalpha() and not month:
            month = months.index(word[:3]) + 1
        else:
            numbers.append(int(word))
    if not month or not 1 <= len(numbers) <= 2:
        raise ValueError(words)
    if len(numbers) == 2:
        return date(numbers[1] + 2000 * (numbers[1] < 100), month, numbers[0])
    this_year = date(today.year, month, numbers[0])
    return this_year if this_year <= today else date(today.year - 1, month, numbers[0])


def transitions_text(since_s: int, format_time: Callable[[int], str], numbers: Sequence[str] = ()) -> str:
    """Return the output of `crm history transitions`: the time, name and path of saved scheduler inputs, one per line.

    `numbers` selects inputs by number (`12`) or by range (`10:15`).
    """
    decisions = SavedSchedulerInputs()
    decisions.require_read_permission()
    found = [(int(path.stat().st_mtime), path) for path in decisions.files if path.exists()]
    if numbers:
        wanted = [_parse_number_range(word) for word in numbers]
        chosen = [(at_s, path) for at_s, path in found if any(low <= _input_number(path) <= high for low, high in wanted)]
    else:
        chosen = [item for item in found if item[0] >= since_s] if since_s else found[-TRANSITIONS_LISTED_BY_DEFAULT:]
    return "\n".join(f"{format_time(at_s)}  {path.name.removesuffix('.bz2')}  {path}" for at_s, path in chosen)


def _parse_number_range(word: str) -> tuple[int, int]:
    match = _NUMBER_RANGE_PATTERN.match(word)
    if match is None:
        raise Refused(error("shell.usage", f"{word!r} is not a transition number", "", "12, or 10:15 for several"), exit_code=64)
    return int(match[1]), int(match[2] or match[1])


def _input_number(path: Path) -> int:
    match = _INPUT_NUMBER_PATTERN.search(path.name)
    return int(match[1]) if match else -1


def is_scheduler_input_name(word: str) -> bool:
    """Return True if a command's argument names a scheduler input: `live`, `pe-...` or a path.

    The `crm history` commands use this to tell such a name from the number of a past failover.
    """
    return word == LIVE_CIB_NAME or word.startswith("pe-") or "/" in word


def saved_input_path(input_name: str) -> Path:
    """Return the path of a saved scheduler input, given by path, name or number. Raise Refused if there is none.

    `0` and the empty string mean the latest input, and `-1` the one before it.
    """
    decisions = SavedSchedulerInputs()
    files = decisions.files
    if re.fullmatch(r"0|-\d+|", input_name) and int(input_name or 0) - 1 >= -len(files):
        return files[int(input_name or 0) - 1]
    names = {input_name, f"{input_name.removesuffix('.bz2')}.bz2"}
    for path in [Path(input_name), *reversed(files)]:
        if (path.name in names or str(path) == input_name or str(_input_number(path)) == input_name) and path.is_file():
            return path
    decisions.require_read_permission()
    what = f"no decision {input_name} is kept here" if input_name else "no decision is kept here"
    raise Refused(error("shell.no-decision", what, "", "crm history transitions"), exit_code=EXIT_NO_SUCH_OBJECT)


def cib_of_saved_input(session: CommandContext, input_name: str) -> etree._Element:
    """Return the CIB of a saved scheduler input, or the current CIB if `input_name` is `live`."""
    if input_name == LIVE_CIB_NAME:
        return session.cluster.cib()
    path = saved_input_path(input_name)
    return parse_scheduler_input(SavedSchedulerInputs(path.parent).read(path), str(path))


def configuration_of_saved_input(session: CommandContext, input_name: str) -> str:
    """Return the configuration of a saved scheduler input as crm text, with secrets masked."""
    from standfast.crm_language.configuration import Configuration
    from standfast.crm_language.configuration_text import show

    root = cib_of_saved_input(session, input_name)
    for status in root.findall("status"):
        root.remove(status)
    return show(Configuration(root, ""), None, session.mask_patterns)


def status_of_saved_input(session: CommandContext, input_name: str) -> str:
    """Return the cluster status in a saved scheduler input, formatted like `crm_simulate -x`."""
    from standfast.compat.simulation_text import EventsToInject, SimulateOptions, run, simulation_output_text

    now_s = int(session.now_s())
    asked = SimulateOptions(EventsToInject(), plan=False, run=False, is_saved=False)
    return simulation_output_text(
        run(cib_of_saved_input(session, input_name), asked, now_s, time.localtime(now_s).tm_gmtoff), asked
    )


def diff_scheduler_inputs(session: CommandContext, first: str, second: str, *, of_status: bool = False) -> str:
    """Return a unified diff between the configurations, or the statuses, of two saved scheduler inputs."""
    import difflib

    text_at = status_of_saved_input if of_status else configuration_of_saved_input
    before, after = (text_at(session, word).splitlines() for word in (first, second))
    return "\n".join(difflib.unified_diff(before, after, first, second, lineterm="", n=0))


def log_lines_of_saved_input(input_name: str, now_s: int) -> list[str]:
    """Return this node's log lines from the time of a saved scheduler input until the next one."""
    from standfast.shell.hosts.node_services import filter_log_lines_since, read_cluster_log_since

    path = saved_input_path(input_name)
    at_s = int(path.stat().st_mtime)
    later = [
        int(other.stat().st_mtime)
        for other in SavedSchedulerInputs().files
        if other.exists() and int(other.stat().st_mtime) > at_s + 1
    ]
    lines = read_cluster_log_since(at_s, now_s)
    return lines[: len(lines) - len(filter_log_lines_since(lines, min(later), now_s))] if later else lines
