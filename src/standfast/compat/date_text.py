"""Formats Unix timestamps in the local time zone, as Pacemaker and the C library do."""

from __future__ import annotations

from collections.abc import Callable

DateFormatter = Callable[[int], str]
"""A function that formats seconds since the epoch."""

_DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


def ctime_text(seconds: int) -> str:
    """Format a timestamp like ctime(3), `Sun Nov 22 12:42:52 2026`, in local time and always in English."""
    from datetime import datetime

    when = datetime.fromtimestamp(seconds).astimezone()
    clock = f"{when.hour:02d}:{when.minute:02d}:{when.second:02d}"
    return f"{_DAYS[when.weekday()]} {MONTHS[when.month - 1]} {when.day:2d} {clock} {when.year}"


def parse_ctime(text: str) -> int:
    """Return the timestamp of a text like that of `ctime_text`, but in UTC. Return 0 if the text has another form."""
    from datetime import datetime

    try:
        # The first call of strptime would load two modules, in the middle of an outage.
        _, month, day, clock, year = text.split()
        return int(datetime.fromisoformat(f"{year}-{MONTHS.index(month) + 1:02}-{int(day):02}T{clock}+00:00").timestamp())
    except ValueError:
        return 0


def iso_text(seconds: int) -> str:
    """Format a timestamp like Pacemaker's crm_time_as_string: `2026-11-22 12:42:52Z`, or with an offset such as `+01:00`."""
    from datetime import datetime

    when = datetime.fromtimestamp(seconds).astimezone()
    offset = when.strftime("%z")
    zone = "Z" if offset == "+0000" else f"{offset[:3]}:{offset[3:5]}"
    return when.strftime("%Y-%m-%d %H:%M:%S") + zone
