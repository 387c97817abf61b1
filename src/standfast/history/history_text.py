"""Formats the history as text: a sentence for each entry, the table of failovers, and the timeline of one failover.

A sentence says what happened and why, and names the command to run if action is needed. The caller selects the entries and
supplies the date format (`TimeFormatter`).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from standfast.base import exit_reasons
from standfast.base.agent_output import output_in_reason, reason_without_output
from standfast.base.durations import format_duration
from standfast.base.exit_codes import OCF_CODE_DESCRIPTIONS
from standfast.base.exit_reasons import MANAGER_UNRESPONSIVE_REASON, ReasonCode
from standfast.base.quoting import quoted
from standfast.history.failover_list import Downtime, Failover
from standfast.history.history_entries import (
    ADDRESS_RELEASED_REPORT_CODES,
    CHECKED,
    DARK,
    FAILED,
    HEALED,
    LOST,
    MOVED,
    NO_QUORUM,
    PARTED,
    UNROUTED,
    Entry,
    exit_reason_in,
)
from standfast.history.outage_record import OutageRecord

TimeFormatter = Callable[[int], str]
"""A function that formats a time given in microseconds since 1970."""
EntryFacts = Mapping[str, Any]

CAUSE_LABELS = {
    LOST: "node lost",
    FAILED: "failure",
    MOVED: "planned",
    CHECKED: "check failed",
    DARK: "dark link",
    UNROUTED: "not routed",
    NO_QUORUM: "no quorum",
    PARTED: "cut in two",
    HEALED: "cut healed",
}
DUPLICATE_VIEW_WINDOW_US = 10_000_000
CHANGE_CHARS_MAX = 160
_ADDED_OBJECT_PATTERN = re.compile(r"\w+ (\S+(?: \([^)]*\))?) was added")
_NODE_ID_PATTERN = re.compile(r"\b(?:node (\d+)|(\d{8,}))\b")
"""A node without a name. An id that was derived from an address also appears by itself."""


def format_outage_length(ms: float, uncertain_ms: float = 0) -> str:
    """Format the length of an outage that may have been up to `uncertain_ms` shorter, as "38 s" or "28 s to 38 s"."""
    shortest, longest = format_duration(max(0, ms - uncertain_ms)), format_duration(ms)
    return longest if shortest == longest else f"{shortest} to {longest}"


def _length_of_outage(facts: EntryFacts) -> str:
    length = format_outage_length(facts["unserved_ms"], facts.get("uncertain_ms", 0))
    return f"at least {length}" if facts.get("is_lower_bound") else length


def format_downtime(failover: Failover) -> str:
    """Format a downtime for the failover table.

    Zero is shown as "served all along". It means that the previous node kept the resource running, as during a partition.
    """
    return _length_of_outage(failover.entry.facts) if failover.unserved_ms else "served all along"


def format_outage_phrase(ms: float, uncertain_ms: float = 0) -> str:
    return f"not served for {format_outage_length(ms, uncertain_ms)}" if ms else "served all along"


def format_failover_phrase(failover: Failover) -> str:
    return f"not served for {format_downtime(failover)}" if failover.unserved_ms else format_downtime(failover)


def describe_entry(entry: Entry) -> str:
    """Describe a history entry in one sentence. If its kind is unknown, list its fields as NAME=VALUE instead."""
    tell = _SENTENCES.get(entry.kind)
    try:
        return tell(entry.node, entry.facts) if tell is not None else _format_raw_fields(entry)
    except (KeyError, TypeError, ValueError, AttributeError):  # Another Standfast release wrote the entry with other fields.
        return _format_raw_fields(entry)


def _format_raw_fields(entry: Entry) -> str:
    return f"{entry.kind}: " + ", ".join(f"{name}={value}" for name, value in entry.facts.items())


def _describe_membership_change(node: str, facts: EntryFacts) -> str:
    members, joined, left = (list(facts[name]) for name in ("members", "joined", "left"))
    silent = facts.get("silent_ms", {})
    lost = [
        name + (f" (silent for {format_duration(silent[name])} by then)" if name in silent else "")
        for name in left
        if name not in members
    ]
    parts = [f"{node} lost {', '.join(lost)}"] if lost else []
    if node not in joined and joined and (facts.get("again") or {*joined} <= {*left}):
        parts.append(f"{node} and {', '.join(joined)} can reach each other again")
    elif node in joined:
        parts.append(f"{node} is in the cluster")
    else:
        parts += [f"{name} joined" for name in joined]
    return "; ".join([*parts, describe_members(facts)])


def describe_members(view: EntryFacts) -> str:
    quorum = "" if view.get("quorate") else f"; without quorum: {view.get('reason')}"
    return f"members now: {', '.join(map(str, view.get('members', ())))}{quorum}"


def _resource_with_address(facts: EntryFacts) -> str:
    return f"{facts['resource']} ({facts['address']})" if facts.get("address") else str(facts["resource"])


def _describe_end_of_lapse(node: str, facts: EntryFacts) -> str:
    resource, outage = _resource_with_address(facts), format_outage_phrase(facts["unserved_ms"], facts.get("uncertain_ms", 0))
    if facts.get("is_cut_short"):
        return f"{resource} had been {outage} when the manager of {node} started again"
    why = f" ({facts['reason']})" if facts.get("reason") else ""
    return f"{resource} is served again on {node}: {outage}{why}"


def _describe_start(node: str, facts: EntryFacts) -> str:
    resource = _resource_with_address(facts)
    if "from" not in facts:
        return f"{resource} was started on {node}{' as a replica' if facts.get('as_replica') else ''}"
    if "unrouted_ms" not in facts or facts["cause"] == PARTED:
        return _describe_takeover(node, resource, facts)
    what = f"{node} had {resource}" if facts["from"] == node else f"{node} took over {resource} from {facts['from']}"
    gap = format_duration(facts["unserved_ms"])
    return f"{what}, but the provider had not confirmed the route: not served for at least {gap}"


def _describe_takeover(node: str, resource: str, facts: EntryFacts) -> str:
    source, gap = facts["from"], _length_of_outage(facts)
    why = f" ({reason_without_output(facts['reason'])})" if facts.get("reason") else ""
    match facts["cause"], source == node:
        case "parted", _:
            return f"{node} also started {resource}: it could not reach {source}, which kept serving it"
        case "healed", True:
            return f"{resource} is served again on {node}, which had released it when the split healed: not served for {gap}"
        case "healed", _ if facts["unserved_ms"]:
            return f"{node} took over {resource} from {source}, which had released it when the split healed: not served for {gap}"
        case "healed", _:
            return (
                f"{resource} is served by {node} alone again: {source} has released it, because both had it when the split healed"
            )
        case "node-lost", _ if facts.get("reason") == MANAGER_UNRESPONSIVE_REASON:
            how = f"not served for {gap}" if facts["unserved_ms"] else "it was not stopped there"
            return f"{node} took over {resource} from {source}, whose manager did not answer: {how}"
        case "node-lost", True:
            return f"{resource} is served again on {node}, which had been lost: not served for {gap}"
        case "node-lost", _:
            return f"{node} took over {resource} from {source}, which was lost: not served for {gap}"
        case "no-quorum", _:
            return f"{resource} is served again on {node}, after {source} had lost quorum and stopped it: not served for {gap}"
        case "failed", True:
            return f"{resource} is served again on {node} after a failure{why}: not served for {gap}"
        case "failed", False:
            return f"{node} took over {resource} after it failed on {source}{why}: not served for {gap}"
        case "check-failed" | "dark-link" | "unrouted", True:
            return f"{resource} was stopped on {node} because {facts['reason']}, and started there again; not served for {gap}"
        case "check-failed" | "dark-link" | "unrouted", False:
            return f"{resource} was moved from {source} to {node} because {facts['reason']}; not served for {gap}"
        case _, True:
            return f"{resource} was stopped on {node} and started there again: not served for {gap}"

    how = f": not served for {gap}" if facts["unserved_ms"] else " while it ran"
    return f"{resource} was moved from {source} to {node}{how}"


def _describe_promotion(node: str, facts: EntryFacts) -> str:
    outage = f": {format_outage_phrase(facts['unserved_ms'])}" if "unserved_ms" in facts else ""
    return f"{facts['resource']} was promoted on {node}{outage}"


def _describe_exit_code(rc: int) -> str:
    # A monitor fails with 0 if it finds the wrong role, and "ok" would not describe that.
    meaning = OCF_CODE_DESCRIPTIONS.get(rc) if rc else None
    return f"{meaning}, exit code {rc}" if meaning else f"exit code {rc}"


def _describe_failure(node: str, facts: EntryFacts) -> str:
    reason = facts.get("reason") or _describe_exit_code(facts["rc"])
    parsed = exit_reason_in(facts)
    if ReasonCode.SUSPENDED in parsed.codes:
        return f"{node} does not serve {facts['resource']} for now: {reason} (it returns automatically with the network)"
    failed = f"{facts['operation']} of {facts['resource']} failed on {node}: {reason}"
    # Append no advice if the failover IP is in use on another host.
    # The failure reason already tells the user that the cluster recovers by itself.
    if ReasonCode.IN_USE in parsed.codes:
        return failed
    lines = [line for line in facts.get("output", "").splitlines() if line.removeprefix("ocf-exit-reason:") != reason]
    output = f"; its agent said: {' / '.join(lines[-3:])}" if lines and not output_in_reason(reason) else ""
    if exit_reasons.is_retryable_connection_failure(parsed, facts["rc"]):
        return f"{failed} (members keep trying to reconnect)"
    return f"{failed}{output} (after the repair: crm resource cleanup {quoted(facts['resource'])})"


def _describe_fencing(_node: str, facts: EntryFacts) -> str:
    by = f" by {facts['delegate']}" if facts.get("delegate") else ""
    asked = f", requested by {facts['client']}" if facts.get("client") else ""
    state = {"success": "done", "failed": "FAILED"}.get(facts["state"], "under way")
    reason = f": {facts['reason']}" if facts.get("reason") else ""
    return f"fencing of {facts['node']} ({facts['operation']}) {state}{by}{asked}{reason}"


def _summarize_changes(changes: Sequence[str]) -> str:
    """Join the lines about a change. If they are long, only name the new objects, whose settings the configuration shows."""
    if len(whole := "; ".join(changes)) <= CHANGE_CHARS_MAX:
        return whole
    added = [found[1] for text in changes if (found := _ADDED_OBJECT_PATTERN.match(text))]
    others = [text for text in changes if not _ADDED_OBJECT_PATTERN.match(text)]
    return "; ".join([f"added {', '.join(added)}", *others] if added else others)


def _describe_config_change(node: str, facts: EntryFacts) -> str:
    changes = _summarize_changes(facts.get("changes", ()))
    return f"{facts['user']} changed the configuration on {node} with {facts['client']}" + (f": {changes}" if changes else "")


def _describe_command(node: str, facts: EntryFacts) -> str:
    target = f" {facts['target']}" if facts.get("target") else ""
    return f"{facts['user']} typed on {node}: {facts['verb']}{target}"


_CAUSE_BY_HAS_REBOOTED = {
    True: "its host was reset or lost power",
    False: "a restart or a crash",
    None: "a restart, a crash or the loss of its host",
}


def _describe_manager_start(node: str, facts: EntryFacts) -> str:
    if facts.get("again"):
        return f"the manager of {node} is back after {_CAUSE_BY_HAS_REBOOTED[facts.get('has_rebooted')]}"
    return f"the manager of {node} was started (release {facts['release']})"


def describe_drill_client_outages(move: EntryFacts) -> str:
    """Describe the longest outage that a drill's move has caused according to the history, and what each probe saw."""
    said = [_describe_drill_outage(move["outage"])] if move.get("outage") else []
    for probe in move["probes"]:
        if probe["silent_ms"] is None:
            noticed = "not measured, it never answered"
        elif probe["answers"]:
            noticed = f"no answer for {format_duration(probe['silent_ms'])}" if probe["silent_ms"] else "always answered"
        else:
            noticed = f"still no answer after {format_duration(probe['silent_ms'])}"
        said.append(f"{probe['probe']}: {noticed}")
    return "; ".join(said) or "not measured: it has no failover IP, and no --probe was given"


def _describe_drill_outage(outage: EntryFacts) -> str:
    return f"{outage['resource']} was {format_outage_phrase(outage['unserved_ms'])}"


def _describe_drill_move(node: str, facts: EntryFacts) -> str:
    way = f"{facts['service']} from {facts['from']} to {facts['to']}"
    moved = f"drill moved {way}" if facts["arrived"] else f"drill did not get {way}"
    return f"{moved}; seen from {node}, {describe_drill_client_outages(facts)}" if facts["probes"] else moved


def describe_drill_result(facts: EntryFacts) -> str:
    if facts["result"] == "refused":
        return f"drill did not start: {facts['reason']}"
    if facts["result"] != "passed":
        away = [f"; {name} stays on {node}" if node else f"; {name} is not running" for name, node in facts["away"].items()]
        back = "; everything is back where it was" if facts["moved"] and not away else ""
        return f"drill ENDED EARLY: {facts['reason']}{''.join(away)}{back}"
    outage = f"; at worst, {_describe_drill_outage(facts['outage'])}" if facts.get("outage") else ""
    if facts.get("unmeasured"):
        why = f"{facts['seen_from']} was the target and answered its own probes; run the drill on another node"
        done = f"drill made {facts['moved']} moves, and everything is back where it was"
        return f"{done}, but no client was measured: {why}{outage}"
    longest_ms = facts["longest_ms"]
    noticed = f"no answer for {format_duration(longest_ms)} at most" if longest_ms else "every probe was answered"
    seen = "; no client was measured" if longest_ms is None else f"; seen from {facts['seen_from']}, {noticed}"
    if outage and longest_ms is not None and longest_ms <= facts["outage"]["unserved_ms"]:
        seen = ""  # An address answers pings before its service runs, so the shorter figure would mislead.
    return f"drill passed: {facts['moved']} moves, and everything is back where it was{outage}{seen}"


_SENTENCES: dict[str, Callable[[str, EntryFacts], str]] = {
    "view": _describe_membership_change,
    "taken": _describe_start,
    "unserved": lambda node, facts: f"{_resource_with_address(facts)} is not served on {node}: {facts['reason']}",
    "served": _describe_end_of_lapse,
    "released": lambda node, facts: f"{facts['resource']} was stopped on {node}",
    "promoted": _describe_promotion,
    "demoted": lambda node, facts: f"{facts['resource']} was demoted on {node}",
    "failed": _describe_failure,
    "fencing": _describe_fencing,
    "configuration": _describe_config_change,
    "order": _describe_command,
    "report": lambda node, facts: f"{node}: {facts['text']}",
    "drill-move": _describe_drill_move,
    "drill": lambda _node, facts: describe_drill_result(facts),
    "begun": _describe_manager_start,
    "ended": lambda node, facts: f"the manager of {node} ended: {facts['reason']}",
}


def without_duplicates(entries: Sequence[Entry]) -> tuple[Entry, ...]:
    """Return the history entries without those that tell the user nothing new.

    For example, drop a membership change that another member has already recorded, and a stop that was only part of a move.

    Also mark two kinds of entries with the field `again`: a manager start after a crash, and the end of a partition.
    """
    told = _DuplicateFilter(entries)
    return tuple(filter(None, map(told.deduplicate, OutageRecord(entries).entries)))


class _DuplicateFilter:
    """Filters duplicates out of the history. `deduplicate` must be called with the entries in chronological order."""

    def __init__(self, entries: Sequence[Entry]) -> None:
        self._boot_ids: dict[str, str | None] = {}
        self._names = {entry.facts.get("id"): entry.node for entry in entries if entry.kind == "begun"}
        self._moved = {(e.facts.get("from"), e.facts.get("resource")): e.at_us for e in entries if e.kind == "taken"}
        self._failed: dict[tuple[str, Any], list[int]] = {}
        self._ended: dict[str, list[int]] = {}
        for entry in entries:
            if entry.kind == "ended":
                self._ended.setdefault(entry.node, []).append(entry.at_us)
            elif entry.kind == "failed":
                self._failed.setdefault(_node_and_resource(entry), []).append(entry.at_us)

        self._views: dict[tuple[str, ...], int] = {}
        self._apart: set[str] = set()
        self._last_manager_event: dict[str, str] = {}
        self._suspended: dict[tuple[str, Any], list[int]] = {}

    def deduplicate(self, entry: Entry) -> Entry | None:
        """Return the entry as it should be shown, or None if it repeats an earlier one."""
        if entry.kind == "view":
            return self._deduplicate_view_entry(entry)
        if entry.kind in ("begun", "ended"):
            return self._mark_manager_restart_after_crash(entry)
        return None if self._is_duplicate(entry) else entry

    def _deduplicate_view_entry(self, entry: Entry) -> Entry | None:
        """Return a membership change with node names instead of ids, or None if another member has just recorded the same one."""
        names = self._names
        lists = {key: [names.get(node, node) for node in entry.facts.get(key, ())] for key in ("members", "joined", "left")}
        facts = {**entry.facts, **lists, "reason": replace_node_ids_with_names(str(entry.facts.get("reason", "")), names)}
        if self._apart & {*lists["joined"]}:
            facts["again"] = True

        members = tuple(lists["members"])
        self._apart = (self._apart | {*lists["left"]}) - {*(members if lists["joined"] else ())}
        known_us = self._views.get(members, -DUPLICATE_VIEW_WINDOW_US)
        others = {other: at_us for other, at_us in self._views.items() if not {*other} & {*members}}
        self._views = {members: entry.at_us, **others}
        return None if entry.at_us - known_us < DUPLICATE_VIEW_WINDOW_US else replace(entry, facts=facts)

    def _mark_manager_restart_after_crash(self, entry: Entry) -> Entry:
        is_again = entry.kind == self._last_manager_event.get(entry.node) == "begun"
        self._last_manager_event[entry.node] = entry.kind
        self._apart.discard(entry.node)
        before, now = self._boot_ids.get(entry.node), entry.facts.get("boot_id")
        self._boot_ids[entry.node] = now
        known = {"has_rebooted": before != now} if before and now else {}
        return replace(entry, facts={**entry.facts, "again": True, **known}) if is_again else entry

    def _is_duplicate(self, entry: Entry) -> bool:
        place = _node_and_resource(entry)
        if entry.facts.get("code") in ADDRESS_RELEASED_REPORT_CODES and _is_near_in_time(
            entry.at_us, self._failed.get(place, ())
        ):
            # Hide the log message that an IP was released, because the entry of the failed operation already says so.
            # That entry also gives the remedy.
            return True
        if entry.kind == "failed" and entry.is_about_suspended_ip:
            if _is_near_in_time(entry.at_us, self._suspended.get(place, ())):
                return True
            self._suspended.setdefault(place, []).append(entry.at_us)
        if entry.facts.get("code") == "controller.stopped":
            return _is_near_in_time(entry.at_us, self._ended.get(entry.node, ()))
        # The stop that follows a failure is a matter of course.
        failures_us = (at_us for at_us in self._failed.get(place, ()) if at_us <= entry.at_us)
        return entry.kind == "released" and _is_near_in_time(entry.at_us, [self._moved.get(place, 0), *failures_us])


def _node_and_resource(entry: Entry) -> tuple[str, Any]:
    return entry.node, entry.facts.get("resource")


def _is_near_in_time(at_us: int, others_us: Iterable[int]) -> bool:
    return any(abs(at_us - other_us) < DUPLICATE_VIEW_WINDOW_US for other_us in others_us)


def replace_node_ids_with_names(text: str, names: Mapping[Any, str]) -> str:
    """Replace each phrase such as "node 2" in a message from the membership engine with that node's name."""
    return _NODE_ID_PATTERN.sub(lambda found: names.get(found[1] or found[2], found[0]), text)


def failover_table_text(all_failovers: Sequence[Failover], clock: TimeFormatter) -> str:
    """Format the failovers as a table, with the most recent last."""
    rows = [("NR", "WHEN", "WHAT", "CAUSE", "NOT SERVED", "FROM", "TO")]
    for failover in all_failovers:
        cause = CAUSE_LABELS.get(failover.cause, failover.cause)
        if failover.entry.repeats > 1:
            cause += f", the last of {failover.entry.repeats}"
        what = f"{failover.resource} {failover.address}".strip()
        when = clock(failover.entry.at_us)
        gap = format_downtime(failover)
        rows.append((str(failover.number), when, what, cause, gap, failover.source, failover.target))
    return format_table(rows)


def failover_details_text(failover: Failover, nearby_events: str) -> str:
    """Format one failover in detail.

    The text shows the duration of each phase, how it was measured, and the lines of `nearby_events`.
    """
    lines = [describe_entry(failover.entry), ""]
    phases = [(str(name), float(ms)) for name, ms in failover.entry.facts.get("phases", ())]
    if phases:
        rows = [("PHASE", "TOOK", "WHAT")]
        rows += [(name, format_duration(ms), PHASE_DESCRIPTIONS.get(name, "")) for name, ms in phases]
        lines += [format_table(rows), ""]
    if basis := failover.entry.facts.get("basis"):
        lines += [f"Measured by {failover.target}, {basis}.", ""]
    lines.append("Around it:")
    lines += [f"  {line}" for line in nearby_events.splitlines()]
    return "\n".join(lines)


PHASE_DESCRIPTIONS = {
    "noticed": "until the node was declared lost, or the monitor failed",
    "agreed": "until the others had agreed to continue without it",
    "decided": "until the scheduler had placed the resource",
    "released": "until the old node had released it",
    "asked": "until the start was ordered: a service waits until a lost node has had time to stop it, or is fenced",
    "served": "until it was up: for an address, this includes probing whether another host still has it",
    "routed": "until the provider had confirmed that it routes the address here",
    "unrouted": "spent waiting in vain for the provider to confirm the route",
    "service": "before and after these phases, while a node had the address but did not serve",
}


def availability_table_text(downtimes: Sequence[Downtime]) -> str:
    rows = [("ADDRESS", "SERVED", "NOT SERVED", "OF IT PLANNED", "CAUSES")]
    for item in downtimes:
        causes = ", ".join(
            f"{count} x {CAUSE_LABELS.get(cause, cause)} {format_duration(s * 1000)}" for cause, count, s in item.causes
        )
        name = f"{item.resource} {item.address}"
        gap, planned = format_duration(1000 * (item.planned_s + item.unplanned_s)), format_duration(1000 * item.planned_s)
        rows.append((name, f"{item.availability_percent:.4f} %", gap, planned, causes or "-"))
    down = [item.resource for item in downtimes if item.down_us]
    is_down = f"Not served now, as far as is known here: {', '.join(down)} (crm resource why {quoted(down[0])})\n" if down else ""
    span = (
        f"{is_down}Within {format_duration(1000 * downtimes[0].span_s)} of record."
        if downtimes
        else "No history is recorded for any address."
    )
    return f"{format_table(rows)}\n{span}" if downtimes else span


def format_table(rows: Sequence[Sequence[str]]) -> str:
    widths = [max(len(row[place]) for row in rows) for place in range(len(rows[0]))]
    return "\n".join("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in rows)
