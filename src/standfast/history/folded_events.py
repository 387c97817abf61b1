"""Folds entries that belong together into one event: a drill, a repeating failure, a node's stop or start, an outage.

`crm history`, the web page and alert mails all list these events. The store and `-o json` keep the single entries.
"""

from __future__ import annotations

from bisect import bisect, bisect_left
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import takewhile
from operator import attrgetter
from typing import NamedTuple

from standfast.base.durations import format_duration
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import DRILL_CONSTRAINT_ID_PREFIX, LOST, MOVED, SIMULTANEOUS_EVENTS_GAP_US_MAX, Entry
from standfast.history.history_text import CAUSE_LABELS, TimeFormatter, describe_entry, describe_members
from standfast.history.repeats import is_part_of_recovery, likeness, without_covered

REPEATS_MIN = 3
"""Similar failures or reports are folded into one event if there are at least this many."""
REPEAT_GAP_US_MAX = 3600 * US_PER_S
RESOURCES_MIN = 4
"""If the same thing happens to this many resources at once, it is one event."""
RESOURCE_GAP_US_MAX = 60 * US_PER_S
"""The longest gap between entries of different resources that are folded into one event.

The starts after the loss of a host can be far apart, because services wait for fencing and for each other.
"""
NAMED_RESOURCES_MAX = 3
_KINDS_OF_CAUSES = ("configuration", "order", "failed", "begun", "ended")
"""A start or stop beyond an entry of these kinds may have another cause than the start or stop of its node."""
_CUT_OFF_CODES = ("ip.blip", "engine.cut-off")
_VERB_BY_KIND = {"taken": "started", "released": "stopped", "promoted": "promoted", "demoted": "demoted"}


class HistoryEvent(NamedTuple):
    """One line of the history. `entries` are the entries that it stands for, oldest first, and `at_us` is the time to show."""

    at_us: int
    text: str
    entries: tuple[Entry, ...]

    @property
    def is_folded(self) -> bool:
        return len(self.entries) > 1


def fold_events(entries: Sequence[Entry]) -> list[HistoryEvent]:
    """Return the events for `entries`, oldest first. Each entry is in exactly one event."""
    events: list[HistoryEvent] = []
    rest = list(entries)
    rules = (_drills, _repeated_failures, _repeated_reports, _node_stops, _node_starts, _events_of_many_resources, _takeovers)
    for rule in rules:
        found = list(rule(rest))
        taken = {id(entry) for event in found for entry in event.entries}
        rest = [entry for entry in rest if id(entry) not in taken]
        events += found
    return sorted(events + unfolded_events(rest), key=lambda event: event.at_us)


def unfolded_events(entries: Iterable[Entry]) -> list[HistoryEvent]:
    """Return one event for each entry."""
    return [HistoryEvent(entry.at_us, describe_entry(entry) + _repeats_suffix([entry]), (entry,)) for entry in entries]


def format_events(events: Iterable[HistoryEvent], clock: TimeFormatter) -> str:
    """Format one line for each event. A folded event ends with the number of its entries."""
    return "\n".join(
        f"{clock(each.at_us)}  {each.text}" + (f" [{len(each.entries)} entries]" if each.is_folded else "") for each in events
    )


def _runs_of(entries: Iterable[Entry], key: Callable[[Entry], Hashable], gap_us: int, *, once: str = "") -> list[list[Entry]]:
    """Split `entries` into runs that have the same `key` and no gap longer than `gap_us`.

    If `once` names a fact, an entry also starts a new run if the current run already has its value of that fact.
    """
    runs: list[list[Entry]] = []
    open_runs: dict[Hashable, tuple[list[Entry], set[str]]] = {}
    for entry in entries:
        value = str(entry.facts.get(once))
        run, seen = open_runs.get(key(entry), ([], set()))
        if not run or entry.first_us - run[-1].at_us > gap_us or (once and value in seen):
            run, seen = open_runs[key(entry)] = [], set()
            runs.append(run)
        run.append(entry)
        seen.add(value)
    return runs


def _between(entries: Sequence[Entry], first_us: int, last_us: int) -> Sequence[Entry]:
    times = attrgetter("at_us")
    return entries[bisect_left(entries, first_us, key=times) : bisect(entries, last_us, key=times)]


def _name_resources(entries: Sequence[Entry]) -> str:
    names = [str(entry.facts.get("resource")) for entry in entries]
    if len(names) <= NAMED_RESOURCES_MAX:
        return " and ".join(names) if len(names) == 2 else ", ".join(names)
    return f"{len(names)} resources ({', '.join(names[:NAMED_RESOURCES_MAX])} and {len(names) - NAMED_RESOURCES_MAX} more)"


# ---- drills ----


def _drills(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    """Yield each drill with its constraints and moves. A failure during a drill stays an event of its own."""
    steps: list[Entry] = []
    leftover: list[Entry] = []
    for entry in entries:
        if entry.kind == "drill" and isinstance(began_s := entry.facts.get("began_s"), int):
            own = [step for step in steps if step.at_us >= began_s * US_PER_S and entry.facts.get("result") != "refused"]
            leftover += steps[: len(steps) - len(own)]
            steps = []
            yield HistoryEvent(entry.at_us, describe_entry(entry), (*own, entry))
        elif entry.kind == "drill-move" or _changes_drill_constraints(entry) or _is_planned_step(entry):
            steps.append(entry)
    for run in _runs_of(filter(_changes_drill_constraints, (*leftover, *steps)), lambda _: None, REPEAT_GAP_US_MAX):
        yield HistoryEvent(run[-1].at_us, f"a drill changed its constraints on {run[-1].node}", tuple(run))


def _changes_drill_constraints(entry: Entry) -> bool:
    changes = entry.names("changes") if entry.kind == "configuration" else ()
    return bool(changes) and all(DRILL_CONSTRAINT_ID_PREFIX in text or text.endswith(" more changes") for text in changes)


def _is_planned_step(entry: Entry) -> bool:
    return entry.kind in _VERB_BY_KIND and entry.facts.get("cause", MOVED) in (MOVED, "started")


# ---- repeats ----


def _repeated_failures(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    """Yield each series of similar failures of a resource, with the restarts of that resource and of those that depend on it."""
    steps = [entry for entry in entries if is_part_of_recovery(entry)]
    failed = {str(entry.facts.get("resource")) for entry in steps if entry.kind == "failed"}
    cause_by_dependent = {
        str(entry.facts.get("resource")): str(entry.facts["after_failure_of"])
        for entry in steps
        if "after_failure_of" in entry.facts
    }

    def failed_resource(entry: Entry) -> str:
        resource = str(entry.facts.get("resource"))
        return resource if resource in failed else cause_by_dependent.get(resource, resource)

    for run in _runs_of(steps, failed_resource, REPEAT_GAP_US_MAX):
        counts: Counter[Hashable] = Counter()
        for entry in run:
            counts[likeness(entry)] += entry.repeats
        # A rare failure or a takeover in the midst of the series must stay visible.
        frequent = [entry for entry in run if counts[likeness(entry)] >= REPEATS_MIN]
        failures = [entry for entry in frequent if entry.kind == "failed" and not entry.is_about_suspended_ip]
        if failures:
            members = tuple(entry for entry in frequent if entry.at_us >= failures[0].at_us)
            yield HistoryEvent(members[-1].at_us, _describe_series(failures, members), members)


def _describe_series(failures: Sequence[Entry], members: Sequence[Entry]) -> str:
    resource = failures[-1].facts.get("resource")
    last = next(entry for entry in reversed(members) if entry.facts.get("resource") == resource)
    since = "" if last is failures[-1] else f"; since then, {describe_entry(last)}"
    return f"{resource} failed {_how_often(failures)}: last, {describe_entry(failures[-1])}{since}"


def _repeated_reports(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    """Yield one event for each warning that repeats, and one for each fencing that keeps failing."""
    found = (
        each for each in entries if each.kind == "report" or (each.kind == "fencing" and each.facts.get("state") != "success")
    )
    for run in _runs_of(found, likeness, REPEAT_GAP_US_MAX):
        if len(run) >= REPEATS_MIN and run[-1].facts.get("severity") != "notice":
            yield HistoryEvent(run[-1].at_us, describe_entry(run[-1]) + _repeats_suffix(run), tuple(run))


def _repeats_suffix(entries: Sequence[Entry]) -> str:
    return f" ({_how_often(entries)})" if len(entries) > 1 or entries[0].repeats > 1 else ""


def _how_often(entries: Sequence[Entry]) -> str:
    count = sum(entry.repeats for entry in without_covered(entries))
    return f"{count} times within {format_duration((entries[-1].at_us - entries[0].first_us) / US_PER_MS)}"


# ---- a node stops or starts ----


def _node_stops(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    """Yield one event for each clean shutdown of a node. It includes the stops of its resources, and the next view."""
    for ended in (entry for entry in entries if entry.kind == "ended" and entry.facts.get("reason") == "stopped"):
        after = _between(entries, ended.at_us, ended.at_us + SIMULTANEOUS_EVENTS_GAP_US_MAX)
        view = next((each for each in after if each.kind == "view" and each.names("left") == (ended.node,)), None)
        if view is None:
            continue
        before = _steps_of(ended, reversed(_between(entries, ended.at_us - RESOURCE_GAP_US_MAX, ended.at_us - 1)))
        stops = [each for each in reversed(before) if each.kind == "released"]
        along = f", with {_name_resources(stops)}" if stops else ""
        text = f"the cluster was stopped on {ended.node}{along}; {describe_members(view.facts)}"
        yield HistoryEvent(ended.at_us, text, (*stops, ended, view))


def _node_starts(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    """Yield each start of a manager that has joined other nodes, with that view and the first starts of its resources."""
    used: set[int] = set()
    for begun in (entry for entry in entries if entry.kind == "begun"):
        near = _between(entries, begun.at_us - SIMULTANEOUS_EVENTS_GAP_US_MAX, begun.at_us + SIMULTANEOUS_EVENTS_GAP_US_MAX)
        joins = (each for each in near if each.kind == "view" and each.names("joined") == (begun.node,))
        view = next((each for each in joins if each.node != begun.node and not each.names("left")), None)
        if view is None or id(view) in used:
            continue
        used.add(id(view))
        after = _steps_of(begun, _between(entries, begun.at_us + 1, begun.at_us + RESOURCE_GAP_US_MAX))
        starts = [each for each in after if each.kind == "taken" and "from" not in each.facts]
        along = f"; it started {_name_resources(starts)}" if starts else ""
        members = sorted((view, begun, *starts), key=attrgetter("at_us"))
        yield HistoryEvent(begun.at_us, f"{describe_entry(begun)}; {describe_members(view.facts)}{along}", tuple(members))


def _steps_of(change: Entry, neighbours: Iterable[Entry]) -> list[Entry]:
    """Return the entries of the node of `change` among `neighbours`, up to the first one that may be another cause."""
    return [each for each in takewhile(lambda each: each.kind not in _KINDS_OF_CAUSES, neighbours) if each.node == change.node]


# ---- the steps of an outage ----


def _takeovers(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    """Yield each takeover of an address with the lapses and stops in its outage, and with what a lost holder said meanwhile."""
    used: set[int] = set()
    starts = (entry for entry in entries if entry.kind == "taken" and entry.facts.get("address"))
    for takeover in (entry for entry in starts if entry.total_unserved_ms and entry.repeats == 1):
        began_us = takeover.at_us - int(takeover.total_unserved_ms * US_PER_MS)
        own = [each for each in _between(entries, began_us, takeover.at_us) if _is_step_of(takeover, each)]
        text = describe_entry(takeover)
        if takeover.facts.get("cause") == LOST:
            near = _between(entries, began_us, takeover.at_us + SIMULTANEOUS_EVENTS_GAP_US_MAX)
            said = [each for each in near if each.node == takeover.facts.get("from") and _tells_of_cut(takeover, each)]
            if suspension := next((each for each in said if each.kind == "failed"), None):
                text += f"; on {suspension.node}, {suspension.facts['reason']}"
                own += said
        if own := [each for each in own if id(each) not in used]:
            used.update(map(id, own))
            yield HistoryEvent(takeover.at_us, text, tuple(sorted((*own, takeover), key=attrgetter("at_us"))))


def _is_step_of(takeover: Entry, entry: Entry) -> bool:
    return entry.kind in ("unserved", "released") and entry.facts.get("resource") == takeover.facts.get("resource")


def _tells_of_cut(takeover: Entry, entry: Entry) -> bool:
    """Return True if `entry`, which the lost node has recorded, is about the network cut that caused `takeover`."""
    if entry.kind == "failed":
        return entry.is_about_suspended_ip and entry.facts.get("resource") == takeover.facts.get("resource")
    return entry.facts.get("code") in _CUT_OFF_CODES or (entry.kind == "view" and takeover.node in entry.names("left"))


# ---- many resources at once ----


def incidents(failovers: Sequence[Entry]) -> list[list[Entry]]:
    """Group the entries of failovers, oldest first: the repeats of one resource, and many resources at once."""
    recoveries = _runs_of(filter(is_part_of_recovery, failovers), likeness, REPEAT_GAP_US_MAX)
    series = [run for run in recoveries if len(run) >= REPEATS_MIN or run[-1].repeats > 1]
    taken = {id(entry) for run in series for entry in run}
    others = _together(entry for entry in failovers if id(entry) not in taken)
    return sorted(series + others, key=lambda group: group[-1].at_us)


def _together(entries: Iterable[Entry], changes_us: Sequence[int] = ()) -> list[list[Entry]]:
    """Group the entries in which the same thing happens to many resources at once. Any other entry is a group of its own."""
    runs = _runs_of(entries, lambda entry: _occasion(entry, changes_us), RESOURCE_GAP_US_MAX, once="resource")
    groups = [group for run in runs for group in ([run] if len(run) >= RESOURCES_MIN else ([entry] for entry in run))]
    return sorted(groups, key=lambda group: group[0].at_us)


def _events_of_many_resources(entries: Sequence[Entry]) -> Iterator[HistoryEvent]:
    losses = [entry for entry in entries if entry.kind == "view" and isinstance(entry.facts.get("left"), list)]
    changes_us = sorted(entry.at_us for entry in entries if entry.kind in ("configuration", "order"))
    for run in _together((entry for entry in entries if "resource" in entry.facts), changes_us):
        if len(run) == 1:
            continue
        text = _describe_many(run)
        if (view := _loss_before(run[0], losses)) is not None:
            losses.remove(view)
            yield HistoryEvent(view.at_us, f"{describe_entry(view)}; {text}", (view, *run))
        else:
            yield HistoryEvent(run[0].at_us, text, tuple(run))


def _occasion(entry: Entry, changes_us: Sequence[int]) -> Hashable:
    """Return a value that is equal for the entries of different resources to which the same thing has happened.

    `changes_us` are the times of administrators' changes and commands. Each begins a new occasion, except within a takeover.
    Otherwise the starts that a change causes could be listed before that change.
    """
    facts = entry.facts
    if entry.kind == "taken" and "from" in facts:
        return entry.kind, str(facts["from"]), str(facts.get("cause"))
    return (
        entry.kind,
        entry.node,
        bisect(changes_us, entry.at_us),
        *(str(facts.get(name)) for name in ("operation", "rc", "code")),
    )


def _loss_before(takeover: Entry, losses: Sequence[Entry]) -> Entry | None:
    """Return the view in which the host was lost that `takeover` replaces."""
    if takeover.kind != "taken" or takeover.facts.get("cause") != LOST:
        return None
    since_us = takeover.at_us - int(takeover.total_unserved_ms * US_PER_MS) - RESOURCE_GAP_US_MAX
    near = (view for view in reversed(losses) if since_us <= view.at_us <= takeover.at_us + US_PER_S)
    return next((view for view in near if takeover.facts.get("from") in view.facts["left"]), None)


def _describe_many(run: Sequence[Entry]) -> str:
    first, resources = run[0], _name_resources(run)
    nodes = " and ".join(dict.fromkeys(entry.node for entry in run))
    if first.kind == "taken" and "from" in first.facts:
        source, cause = first.facts["from"], str(first.facts.get("cause"))
        longest_ms = max(entry.total_unserved_ms for entry in run)
        outage = f"not served for up to {format_duration(longest_ms)}" if longest_ms else "served all along"
        if nodes == source:
            return f"{resources} were started again on {source} ({CAUSE_LABELS.get(cause, cause)}): {outage}"
        if cause == MOVED:
            return f"{resources} were moved from {source} to {nodes}: {outage}"
        why = ", which was lost" if cause == LOST else f" ({CAUSE_LABELS.get(cause, cause)})"
        return f"{nodes} took over {resources} from {source}{why}: {outage}"
    if first.kind in _VERB_BY_KIND:
        return f"{resources} were {_VERB_BY_KIND[first.kind]} on {nodes}"
    return f"{describe_entry(first)}; this happened to {resources}"
