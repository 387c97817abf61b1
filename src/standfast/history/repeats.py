"""Folds the entries of a failure that keeps repeating, so that the store needs a few rows an hour instead of thousands.

Of the like entries within one hour, the first and the last stay. The resource's state before and after the hour can therefore
still be replayed. The last entry stands for all but the first, with these facts:

- `repeats` is the number of entries that it stands for, including itself.
- `repeats_from_us` is the time of the oldest of them.
- `repeats_unserved_ms` is the sum of their outages.

Each node folds its own copy of the history. It may then receive a folded entry for entries that it already has, so
`without_covered` removes those before anything is counted.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import replace

from standfast.base.ids import US_PER_S
from standfast.history.history_entries import FAILED, Entry, without_numbers

FOLDING_PERIOD_US = 3600 * US_PER_S
FAILURES_PER_PERIOD_MAX = 10
"""The entries about a resource or a report are folded if it has failed or recurred more often than this within one period."""
_STEPS_OF_RECOVERY = ("failed", "released", "promoted", "demoted", "unserved", "served")


def is_part_of_recovery(entry: Entry) -> bool:
    """Return True for the entries that a failure and its recovery can produce."""
    return entry.kind in _STEPS_OF_RECOVERY or (entry.kind == "taken" and entry.facts.get("cause") == FAILED)


def likeness(entry: Entry) -> Hashable:
    """Return a value that is equal for entries which say the same, apart from times and other numbers in their texts."""
    exact = (entry.facts.get(name) for name in ("resource", "on", "operation", "rc", "cause", "from", "code", "node", "state"))
    return entry.node, entry.kind, *map(str, exact), without_numbers(str(entry.facts.get("reason") or entry.facts.get("text")))


def without_covered(entries: Sequence[Entry]) -> list[Entry]:
    """Return `entries`, oldest first, without those that a later one already stands for."""
    kinds = {entry.kind for entry in entries if entry.repeats > 1}
    covered_from_us: dict[Hashable, int] = {}
    kept: list[Entry] = []
    for entry in reversed(entries):
        if entry.kind in kinds:
            like = likeness(entry)
            if like in covered_from_us and entry.at_us >= covered_from_us[like]:
                continue
            if entry.repeats > 1:
                covered_from_us[like] = entry.first_us
        kept.append(entry)
    return kept[::-1]


def fold(entries: Iterable[Entry]) -> tuple[list[Entry], list[Entry]]:
    """Fold one period's entries, given oldest first. Return the entries to delete, and those to replace."""
    like: dict[Hashable, list[Entry]] = {}
    for entry in entries:
        if entry.kind == "report" or is_part_of_recovery(entry):
            like.setdefault(likeness(entry), []).append(entry)
    deleted: list[Entry] = []
    replaced: list[Entry] = []
    for series in like.values():
        first, *later = without_covered(series)
        if len(later) > 1:
            replaced.append(_standing_for(later))
        deleted += [entry for entry in series[:-1] if entry is not first]
    return deleted, replaced


def _standing_for(entries: Sequence[Entry]) -> Entry:
    last = entries[-1]
    facts = {**last.facts, "repeats": sum(entry.repeats for entry in entries), "repeats_from_us": entries[0].first_us}
    if "unserved_ms" in facts:
        facts["repeats_unserved_ms"] = round(sum(entry.total_unserved_ms for entry in entries), 1)
    return replace(last, facts=facts)
