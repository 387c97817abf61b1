"""Compare Standfast's calls of agents with Pacemaker's, which are recorded in recorded_calls.txt."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from tests.agent_calls.calls_text import Call, Calls, read, written
from tests.agent_calls.histories import SURROUNDINGS

RECORDED = Path(__file__).parent / "recorded_calls.txt"
_HEAD = """\
# What agents heard from Pacemaker in each history of histories.py: operations with what changed in their OCF_* variables
# (~: OCF_RESKEY_CRM_meta_).
# Recorded with Debian's packages by: .venv/bin/python -m tests.agent_calls.live_player pacemaker
"""

OTHERWISE = {
    "the other host is cut off and comes back": "of two that were promoted one is stopped as well, and starts as a replica:"
    " a MariaDB that is only demoted gets no more data",
    "the other host is cut off during a promotion": "what the lost host served is not kept waiting for the end of the promotion:"
    " the next plan's monitor can come before the notification",
    "the other host comes back during a promotion": "with Pacemaker the agent never hears how its promotion ended; here it does",
}
"""The histories in which Standfast deliberately calls agents differently from Pacemaker, each with the reason."""

_LOG = "the log of the cluster, which is another"
_UNREAD = "none of Debian's agents reads it"
SEEN_OTHERWISE = {
    ".folder": "/: PostgreSQL's tools complain of one that their user may not enter",
    ".leads": "a session as well as a group, so that nothing of an agent that hangs is left",
    "HA_LOGFILE": _LOG,
    "HA_logfile": _LOG,
    "PCMK_logfile": _LOG,
    "HA_mcp": _UNREAD,
    "HA_quorum_type": _UNREAD,
    "PCMK_mcp": _UNREAD,
    "PCMK_quorum_type": _UNREAD,
    "PCMK_service": _UNREAD,
    "PCMK_watchdog": _UNREAD,
}
"""The variables and process properties that deliberately differ from Pacemaker's, each with the reason."""


def plain(call: Call) -> Call:
    """Normalize the values of a call that are arbitrary in Pacemaker."""
    operation, values = call
    kept = dict(values)
    name = "OCF_RESKEY_CRM_meta_notify_available_uname"
    if name in kept:  # Pacemaker lists the nodes in hash table order.
        kept[name] = " ".join(sorted(kept[name].split()))
    if "OCF_RESKEY_CRM_meta_on_node_uuid" in kept:
        kept["OCF_RESKEY_CRM_meta_on_node_uuid"] = "id"  # The node id depends on corosync.conf.
    return operation, kept


def comparable(calls: Calls) -> Calls:
    """Normalize the calls, and keep only one of the identical monitors between two operations that change the service.

    The number of monitors, and their position among the notifications, depend on timing.
    """
    found: Calls = {}
    for place, of_resource in calls.items():
        kept: list[Call] = []
        monitors: list[Call] = []
        for call in map(plain, of_resource):
            if call[0] != "monitor" and "-notify-" not in call[0]:
                monitors.clear()
            if call[0] != "monitor" or call not in monitors:
                kept.append(call)
            if call[0] == "monitor":
                monitors.append(call)
        found[place] = kept
    return found


@cache
def recorded() -> dict[str, Calls]:
    """Return Pacemaker's recorded calls, keyed by the name of the history."""
    parts = RECORDED.read_text().split("\n== ")[1:]
    return {part.partition("\n")[0]: read(part.splitlines()[1:]) for part in parts}


def write_recorded(found: dict[str, Calls]) -> None:
    """Replace the recordings of the histories in `found`, and keep the others."""
    everything = (recorded() if RECORDED.exists() else {}) | {name: comparable(calls) for name, calls in found.items()}
    recorded.cache_clear()
    text = "".join(f"\n== {name}\n" + "".join(f"{line}\n" for line in written(calls)) for name, calls in everything.items())
    RECORDED.write_text(_HEAD + text)


def differences(name: str, calls: Calls) -> Iterator[str]:
    """Yield the lines of a diff from Pacemaker's recorded calls to Standfast's `calls`."""
    if name == SURROUNDINGS.name:
        theirs, ours = (one["each"][0][1] for one in (recorded()[name], calls))
        other = [one for one in theirs if one not in SEEN_OTHERWISE and ours.get(one) != theirs[one]]
        yield from (f"{one}: {theirs[one]!r} from Pacemaker, {ours.get(one)!r} from Standfast" for one in other)
        return
    before, after = ([*written(comparable(one))] for one in (recorded()[name], calls))
    yield from difflib.unified_diff(before, after, "Pacemaker", "Standfast", lineterm="", n=2)
