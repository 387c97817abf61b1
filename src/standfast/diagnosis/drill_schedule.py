"""Says when the weekly drill is due. The manager asks this without loading the drill itself (failover_drill.py)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime, time, timedelta, tzinfo

from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.iso8601_dates import parse_date
from standfast.base.report import Refused, error
from standfast.history.history_entries import DRILL_CONSTRAINT_ID_PREFIX

WEEKLY_DRILL_PROPERTY_SET_ID = "weekly-drill"
"""The id of the property set that holds the weekly schedule. It is in the CIB, so every node has it."""
AT, NEXT, SERVICES, PROBES = "drill-at", "drill-next", "drill-services", "drill-probes"
WEEKLY_DRILL_START_DELAY_S_MAX = 3600
"""A weekly drill is skipped if it is overdue by more than this, so that a nightly drill does not start in the morning."""
_WEEKDAY_NAMES = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_WEEKDAY_AND_TIME_PATTERN = re.compile(r"([a-z]{3,9}) +([01]?\d|2[0-3]):([0-5]\d)", re.ASCII)


def weekly_drill_schedule(root: Element) -> dict[str, str]:
    """Return the properties of the weekly drill's schedule, or an empty dict if there is none."""
    pairs = root.iterfind(f"configuration/crm_config/cluster_property_set[@id='{WEEKLY_DRILL_PROPERTY_SET_ID}']/nvpair")
    found = {pair.get("name", ""): pair.get("value", "") for pair in pairs}
    return found if AT in found else {}


def next_weekly_occurrence(weekly_time: str, now_s: int, zone: tzinfo | None = None) -> str:
    """Return the next occurrence of a weekly time such as `Sun 04:00` in ISO 8601 format, by default in the local time zone.

    Raise Refused (exit code 64) if `weekly_time` is invalid.
    """
    match = _WEEKDAY_AND_TIME_PATTERN.fullmatch(weekly_time.strip().lower())
    days = [number for number, name in enumerate(_WEEKDAY_NAMES) if match and name.startswith(match[1])]
    if match is None or not days:
        raise Refused(
            error("drill.time", f"{weekly_time!r} is not a day and a time", "", '--at "Sun 04:00"'), exit_code=EXIT_USAGE
        )
    today = datetime.fromtimestamp(now_s, zone).date()
    first = today + timedelta(days=(days[0] - today.weekday()) % 7)
    times = (datetime.combine(day, time(int(match[2]), int(match[3])), zone) for day in (first, first + timedelta(days=7)))
    then = next(each for each in times if each.timestamp() > now_s)
    return (then if zone else then.astimezone()).isoformat()


def next_weekly_drill_time_s(schedule: Mapping[str, str]) -> int | None:
    """Return the time of the next weekly drill, in seconds since the epoch.

    The property `drill-next` holds that date, and `drill-at` holds the weekday and time. Return None if the two disagree, as
    after a manual edit.
    """
    try:
        then = datetime.fromisoformat(schedule.get(NEXT, ""))
        then_s = int(then.timestamp())
        return (
            then_s if then.tzinfo and next_weekly_occurrence(schedule[AT], then_s - 1, then.tzinfo) == then.isoformat() else None
        )
    except (ValueError, OverflowError, Refused):
        return None


def drill_constraint_expiries(root: Element) -> dict[str, int]:
    """Return the expiry time of each drill constraint in the CIB, by id."""
    found = {}
    for each in root.iterfind("configuration/constraints/rsc_location"):
        if (name := each.get("id", "")).startswith(DRILL_CONSTRAINT_ID_PREFIX):
            date = each.find("rule/date_expression")
            found[name] = (None if date is None else parse_date(date.get("end"))) or 0
    return found


def is_drill_or_cleanup_due(root: Element, now_s: int) -> bool:
    """Return True if the weekly drill is due, or if a crashed drill has left expired constraints to remove."""
    weekly = weekly_drill_schedule(root)
    return (bool(weekly) and (next_weekly_drill_time_s(weekly) or 0) <= now_s) or any(
        end_s <= now_s for end_s in drill_constraint_expiries(root).values()
    )
