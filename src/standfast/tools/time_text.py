"""Parses time values in tool options: plain seconds, a number with a unit, or an ISO 8601 duration."""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error


def parse_time_option_s(text: str, default: float) -> float:
    """Return a time option in seconds, or `default` if it is empty or 0. Raise Refused (exit code 64) if it is invalid."""
    if not text:
        return default
    if text.isdecimal():
        return float(text) or default
    from standfast.base.durations import interval_ms

    value = interval_ms(text)
    if not value and not _is_zero_duration(text):
        raise Refused(
            error("tool.time", f"{text!r} is not a time", "", "for example 30, 30s, 5min or PT5M"), exit_code=EXIT_USAGE
        )
    return value / 1000 or default


def _is_zero_duration(text: str) -> bool:
    """Return True if `text` is a valid duration of zero, such as `0s` or `PT0S`."""
    from standfast.base.durations import parse_ms
    from standfast.base.iso8601_dates import parse_duration

    duration = parse_duration(text)
    if duration is None:
        return parse_ms(text) == 0
    return duration.approximate_s == 0
