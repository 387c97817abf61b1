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


def iso_text(seconds: int) -> str:
    """Format a timestamp like Pacemaker's crm_time_as_string: `2026-11-22 12:42:52Z`, or with an offset such as `+01:00`."""
    from datetime import datetime

    when = datetime.fromtimestamp(seconds).astimezone()
    offset = when.strftime("%z")
    zone = "Z" if offset == "+0000" else f"{offset[:3]}:{offset[3:5]}"
    return when.strftime("%Y-%m-%d %H:%M:%S") + zone
