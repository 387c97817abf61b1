"""Parses and formats ISO 8601 dates, durations and periods. Points in time are seconds since the Unix epoch.

Calendar, ordinal and week dates are parsed as in Pacemaker (lib/common/iso8601.c), which ignores trailing text. A time without
a zone, and a date specification, use the coordinator's local time, whose UTC offset is passed as an argument. A date without a
time means midnight UTC.

A duration has the form `P1Y2M3W4DT5H6M7S`. A period is START/END, START/DURATION or DURATION/END. A period without a start
begins at the current time.
"""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, timedelta
from typing import NamedTuple

DAY_S = 86_400
_CALENDAR_DATE_PATTERN = re.compile(r"\s*(\d+)-\s*(\d+)-\s*(\d+)|\s*(\d{4})(\d{1,2})(\d{1,2})", re.ASCII)
_ORDINAL_DATE_PATTERN = re.compile(r"\s*(\d+)-\s*(\d+)", re.ASCII)
_WEEK_DATE_PATTERN = re.compile(r"\s*(\d+)-W\s*(\d+)-\s*(\d+)", re.ASCII)
_DATE_CHARACTERS = re.compile(r"[0-9W-]*", re.ASCII)
_TIME_OF_DAY_PATTERN = re.compile(r"\s*(\d+):\s*(\d+)(?::\s*(\d+))?|\s*(\d{1,2})(\d{1,2})?(\d{1,2})?", re.ASCII)
_EPOCH_KEYWORD_PATTERN = re.compile(r"epoch(?:$|[/\s])", re.IGNORECASE)


def _parse_date_without_time(text: str) -> date | None:
    for pattern, make in (
        (_CALENDAR_DATE_PATTERN, date),
        (_ORDINAL_DATE_PATTERN, _date_from_day_of_year),
        (_WEEK_DATE_PATTERN, date.fromisocalendar),
    ):
        match = pattern.match(text)
        if match is None:
            continue
        try:
            return make(*(int(group[:9]) for group in match.groups() if group is not None))
        except (ValueError, OverflowError):
            return None
    return None


def _date_from_day_of_year(year: int, day: int) -> date:
    found = date(year, 1, 1) + timedelta(days=day - 1)
    if found.year != year:
        raise ValueError(day)
    return found


def _parse_time_of_day(text: str) -> int | None:
    """Parse HH[:MM[:SS]] or HHMMSS as seconds since midnight, or return None. 24:00 means the end of the day."""
    match = _TIME_OF_DAY_PATTERN.match(text)
    if match is None:
        return None
    hours, minutes, seconds = ([int(group[:9]) for group in match.groups() if group is not None] + [0, 0])[:3]
    if minutes > 59 or seconds > 59 or hours > 24 or (hours == 24 and (minutes or seconds)):
        return None
    return hours * 3600 + minutes * 60 + seconds


def _parse_utc_offset_s(text: str, utc_offset_s: int) -> int | None:
    """Return the UTC offset that follows a time of day in `text`, or `utc_offset_s` if there is none."""
    zulu = text.find("Z")
    found = re.search(r"[ +-]", text)
    start = zulu if zulu >= 0 else -1 if found is None else found.start()
    if start < 0:
        return utc_offset_s
    zone = text[start:].lstrip()
    if zone[:1] not in ("+", "-") and not zone[:1].isdigit():
        return 0
    seconds = _parse_time_of_day(zone.lstrip("+-"))
    return -seconds if seconds is not None and zone.startswith("-") else seconds


def parse_date(text: str | None, utc_offset_s: int = 0) -> int | None:
    """Parse an ISO 8601 date with optional time as epoch seconds. Return None if it is invalid or is only a time."""
    if text is None:
        return None
    if _EPOCH_KEYWORD_PATTERN.match(text):
        return 0
    day = _parse_date_without_time(text)
    if day is None:
        return None
    seconds: int | None = 0
    offset: int | None = 0
    rest = text[len(_DATE_CHARACTERS.match(text).group()) :]  # type: ignore[union-attr]
    if rest[:1] in (" ", "T"):
        seconds, offset = _parse_time_of_day(rest[1:]), _parse_utc_offset_s(rest[1:], utc_offset_s)
    if seconds is None or offset is None:
        return None
    return (day.toordinal() - date(1970, 1, 1).toordinal()) * DAY_S + seconds - offset


def utc_offset_of(text: str, utc_offset_s: int) -> int:
    """Return the UTC offset, in seconds, that applies to the ISO 8601 date in `text`.

    A time without a zone gets the local offset, `utc_offset_s`. A date without a time counts as UTC.
    """
    if _parse_date_without_time(text) is None:
        return 0
    rest = text[len(_DATE_CHARACTERS.match(text).group()) :]  # type: ignore[union-attr]
    return (_parse_utc_offset_s(rest[1:], utc_offset_s) or 0) if rest[:1] in (" ", "T") else 0


def add_calendar_duration(start_s: int, years: int, months: int, seconds: int) -> int:
    """Add years, months and seconds to `start_s` by Pacemaker's calendar arithmetic.

    Adding a year keeps the day of the year, so 28 August of a leap year becomes 29 August. Adding a month keeps the day of the
    month, limited to that month's last day.
    """
    moment = datetime_from_epoch(start_s)
    if years:
        if not 1 <= moment.year + years <= 9998:
            return start_s
        moment = moment.replace(year=moment.year + years, month=1, day=1) + timedelta(days=moment.timetuple().tm_yday - 1)
    index = moment.year * 12 + moment.month - 1 + months
    year, month = divmod(index, 12)
    if not 1 <= year <= 9998:
        return start_s
    first_after = date(year + (month == 11), (month + 1) % 12 + 1, 1)
    last_day = (first_after - timedelta(days=1)).day
    shifted = moment.replace(year=year, month=month + 1, day=min(moment.day, last_day))
    return int(shifted.timestamp()) + seconds


def datetime_from_epoch(seconds: int) -> datetime:
    """Convert epoch seconds to a UTC datetime, clamped to the range that datetime supports."""
    return datetime.fromtimestamp(max(-62_000_000_000, min(253_000_000_000, seconds)), UTC)


def date_spec_fields(now_s: int, utc_offset_s: int = 0) -> dict[str, int]:
    """Return the year, month, hour and so on of `now_s` in local time, under the names that a rule's date_spec uses."""
    moment = datetime_from_epoch(now_s + utc_offset_s)
    iso = moment.isocalendar()
    return {
        "years": moment.year,
        "months": moment.month,
        "monthdays": moment.day,
        "hours": moment.hour,
        "minutes": moment.minute,
        "seconds": moment.second,
        "yeardays": moment.timetuple().tm_yday,
        "weekyears": iso.year,
        "weeks": iso.week,
        "weekdays": iso.weekday,
    }


DURATION_FIELD_DIGITS_MAX = 9
YEAR_ONE_EPOCH_S = -62_135_596_800
"""The epoch time of 0001-01-01 00:00:00Z, from which `iso8601 --seconds` counts."""

_DURATION_PATTERN = re.compile(
    rf"P((?:[+-]?\d{{1,{DURATION_FIELD_DIGITS_MAX}}}[YMWDHS])*)(?:T((?:[+-]?\d{{1,{DURATION_FIELD_DIGITS_MAX}}}[HMS])*))?(?:\s.*|/.*)?$",
    re.ASCII,
)
_DURATION_PART_PATTERN = re.compile(r"([+-]?\d+)([A-Z])")


class Duration(NamedTuple):
    """An ISO 8601 duration in calendar years, months, days and seconds. Each field may be negative."""

    years: int = 0
    months: int = 0
    days: int = 0
    seconds: int = 0

    @property
    def approximate_s(self) -> int:
        """The duration in seconds, counting a year as 365 days and a month as 30 days."""
        return (self.years * 365 + self.months * 30 + self.days) * 86_400 + self.seconds

    def after(self, start_s: int) -> int:
        """Return the time that is this duration after `start_s`."""
        return add_calendar_duration(start_s, self.years, self.months, self.days * 86_400 + self.seconds)

    def before(self, end_s: int) -> int:
        """Return the time that is this duration before `end_s`."""
        return add_calendar_duration(end_s, -self.years, -self.months, -self.days * 86_400 - self.seconds)

    def text(self) -> str:
        """Format the duration exactly as `iso8601 --duration` does, including its padding."""
        parts = [
            f"{value:{width}d} {name}{_plural_suffix(value)} "
            for value, width, name in ((self.years, 4, "year"), (self.months, 2, "month"), (self.days, 2, "day"))
            if value
        ]
        seconds = self.seconds
        if -60 < seconds < 60:
            if seconds or not parts:
                parts.append(f"{seconds} second{_plural_suffix(seconds)}")
        elif seconds:
            hours, rest = divmod(abs(seconds), 3600)
            pieces = [(hours, "hour"), (rest // 60, "minute"), (rest % 60, "second")]
            words = " ".join(f"{value} {name}{_plural_suffix(value)}" for value, name in pieces if value)
            parts.append(f"{seconds} seconds ({words})")
        return "".join(parts)


def parse_duration(text: str) -> Duration | None:
    """Parse an ISO 8601 duration, ignoring text after whitespace. Return None if it is invalid."""
    match = _DURATION_PATTERN.match(text)
    if match is None or text.strip() == "P":
        return None
    dates = {unit: int(value) for value, unit in _DURATION_PART_PATTERN.findall(match.group(1) or "")}
    times = {unit: int(value) for value, unit in _DURATION_PART_PATTERN.findall(match.group(2) or "")}
    # Like Pacemaker, accept hours and seconds even if the duration lacks the "T" separator.
    times = {"H": dates.get("H", 0), "S": dates.get("S", 0), **times}
    seconds = times.get("H", 0) * 3600 + times.get("M", 0) * 60 + times.get("S", 0)
    return Duration(dates.get("Y", 0), dates.get("M", 0), dates.get("W", 0) * 7 + dates.get("D", 0), seconds)


def parse_period(text: str, now_s: int) -> tuple[int, int] | None:
    """Parse an ISO 8601 period as (start, end) in epoch seconds. Return None if it is invalid."""
    first, has_second, second = text.partition("/")
    first += "/" if first == "P" else ""
    length: Duration | None = None
    start: int | None = None
    end: int | None = None
    for part, is_start in ((first, True), (second, False))[: 2 if has_second else 1]:
        if part.startswith("P"):
            if length is not None:
                return None
            length = parse_duration(part)
            if length is None:
                return None
            continue
        moment = parse_date(part)
        if moment is None:
            return None
        if is_start:
            start = moment
        else:
            end = moment

    if start is None:
        start = length.before(end) if length is not None and end is not None else now_s
    if end is None:
        if length is None:
            return None
        end = length.after(start)

    return start, end


def format_time(moment_s: int, form: str = "", offset_s: int = 0) -> str:
    """Format a time, by default as `2020-02-03 10:20:30Z`.

    `form` may be "ordinal", "week", "seconds" (since year 1) or "epoch". With a nonzero `offset_s`, the result is local time
    with a suffix such as ` +02:00`.
    """
    if form in {"seconds", "epoch"}:
        return str(moment_s - (YEAR_ONE_EPOCH_S if form == "seconds" else 0))
    local = datetime_from_epoch(moment_s) + timedelta(seconds=offset_s)
    if form == "ordinal":
        day = f"{local.year}-{local.timetuple().tm_yday:03d}"
    elif form == "week":
        iso = local.isocalendar()
        day = f"{iso.year}-W{iso.week:02d}-{iso.weekday}"
    else:
        day = f"{local.year:04d}-{local.month:02d}-{local.day:02d}"
    sign = "-" if offset_s < 0 else "+"
    zone = f" {sign}{abs(offset_s) // 3600:02d}:{abs(offset_s) % 3600 // 60:02d}" if offset_s else "Z"
    return f"{day} {local:%H:%M:%S}{zone}"


def _plural_suffix(value: int) -> str:
    return "" if value == 1 else "s"
