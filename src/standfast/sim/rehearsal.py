"""Implements `standfast rehearse`, which tries faults on a simulated copy of the user's cluster and reports their effects.

Every single fault is simulated, and then as many pairs of faults as time allows. The report is available as text, as values
for JSON, and as a self-contained HTML page. This module can also replay a real failover from the cluster's history, by
simulating the fault that caused it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, field, replace
from html import escape
from typing import Any

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import MANAGER_UNRESPONSIVE_REASON
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import Refused, error
from standfast.crm_language.move_constraints import BAN, PREFER, MoveOrBanRequest
from standfast.diagnosis.explain.english_grammar import english_list, join_causes_and_effect
from standfast.history.failover_list import Failover, entries_around_failover
from standfast.history.history_entries import (
    CHECKED,
    DARK,
    DRILL_CONSTRAINT_ID_PREFIX,
    FAILED,
    HEALED,
    LOST,
    MOVED,
    NO_QUORUM,
    PARTED,
    UNROUTED,
    Entry,
)
from standfast.history.history_text import format_table
from standfast.history.outage_record import OutageRecord
from standfast.sim.rehearsal_faults import (
    FREEZE_DURATION_US,
    NODE_FAULT_DESCRIPTIONS,
    Fault,
    FaultOutcome,
    FaultSimulation,
    ServiceOutcome,
    applicable_single_faults,
    double_faults,
)
from standfast.sim.rehearsed_cluster import RehearsedCluster

ProgressCallback = Callable[[str, int, int], bool]
"""A progress callback that takes (fault description, index, total) and returns False if time has run out."""

DOUBLE_FAULT_OUTCOMES_SHOWN_MAX = 30
FAULT_PAIRS_SHOWN_PER_OUTCOME_MAX = 5
"""The text report lists at most this many pairs of faults as examples of the same harmful outcome."""


@dataclass(slots=True)
class RehearsalReport:
    """The results of `standfast rehearse`: each simulated fault and pair of faults, with its outcome.

    `left_out` counts the pairs that were not simulated.
    """

    cluster: RehearsedCluster
    before: FaultOutcome
    singles: list[tuple[Fault, FaultOutcome]] = field(default_factory=list)
    doubles: list[tuple[Fault, Fault, FaultOutcome]] = field(default_factory=list)
    left_out: int = 0


def rehearse(
    cluster: RehearsedCluster, agent_ms: int, doubles_max: int, on_progress: ProgressCallback, kinds: tuple[str, ...] = ()
) -> RehearsalReport:
    """Simulate each single fault on a copy of the cluster, then up to `doubles_max` pairs of faults, and return the report.

    If `kinds` is given, only faults of those kinds are simulated. Raise Refused if the simulated cluster
    rejects the configuration.
    """
    found = RehearsalReport(cluster, FaultSimulation(cluster, agent_ms).before)
    faults = tuple(fault for fault in applicable_single_faults(cluster) if not kinds or fault.kind in kinds)
    for number, fault in enumerate(faults):
        on_progress(fault.words, number + 1, len(faults))
        play = FaultSimulation(cluster, agent_ms)
        outcome = play.inject_and_measure(fault)
        if outcome is not None:
            found.singles.append((fault, play.repair_network_fault(fault, outcome)))
    pairs = double_faults(tuple(fault for fault, _ in found.singles))
    for number, (one, other) in enumerate(pairs):
        if number >= doubles_max or not on_progress(f"{one.words}, then {other.words}", number + 1, min(len(pairs), doubles_max)):
            found.left_out = len(pairs) - number
            break
        play = FaultSimulation(cluster, agent_ms)
        play.inject_and_measure(one)
        outcome = play.inject_and_measure(other)
        if outcome is not None:
            found.doubles.append((one, other, outcome))
    return found


def _duration_text(us: int | None) -> str:
    if us is None:
        return "for good"
    if us < 10 * US_PER_MS:
        return "0 s" if not us else "< 0.01 s"
    return f"{us / US_PER_S:.2f} s" if us < 10 * US_PER_S else f"{us / US_PER_S:.0f} s"


def _outage_text(result: ServiceOutcome) -> str:
    """Format the time for which a service was unavailable to clients."""
    return "until repaired" if result.is_back else _duration_text(result.away_us)


def _multiple_active_text(result: ServiceOutcome) -> str:
    """Format the time for which a service was active on two nodes, and name those nodes."""
    if not result.twice:
        return "never"
    where = " and ".join(result.twice)
    if result.doubled_us is None:
        return f"as long as this lasts: {where}"
    parts = [_duration_text(result.doubled_us)] if result.doubled_us else []
    if result.mended_us != 0:
        parts.append(
            "for good once repaired" if result.mended_us is None else f"{_duration_text(result.mended_us)} once repaired"
        )
    return f"{', '.join(parts)}: {where}"


def _movement_text(result: ServiceOutcome) -> str:
    """Describe where a service moved, for example "alpha -> beta" or "stays on alpha"."""
    if result.is_blocked and result.before == result.after:
        return f"blocked on {', '.join(result.after)}"
    if result.was_promoted and result.was_promoted != result.promoted:
        return f"promoted on {', '.join(result.was_promoted)} -> {', '.join(result.promoted) or 'nowhere'}"
    before, after = (", ".join(nodes) or "nowhere" for nodes in (result.before, result.after))
    return f"stays on {after}" if before == after and result.after else f"{before} -> {after}"


def format_report_text(report: RehearsalReport) -> str:
    """Format a rehearsal report as plain text for a terminal."""
    cluster = report.cluster
    lines = [
        f"{len(cluster.names)} nodes ({', '.join(cluster.names.values())}), {_format_count(len(cluster.services), 'service')}"
    ]
    lines += [f"note: {note}" for note in cluster.notes]
    lines += ["", "BEFORE ANYTHING GOES WRONG"]
    for result in report.before.results:
        lines.append(f"  {result.service}: {', '.join(result.after) or result.why or 'nowhere'}")
    lines += ["", "SINGLE FAULTS", *_single_fault_table_lines(cluster, report.singles)]
    lines += ["", *_double_fault_lines(report), "", "IN SHORT", *_summary_lines(report)]
    return "\n".join(lines) + "\n"


def _single_fault_table_lines(cluster: RehearsedCluster, singles: list[tuple[Fault, FaultOutcome]]) -> list[str]:
    rows = [("FAULT", "SERVICE", "GOES", "AWAY", "TWO HOLDERS")]
    whys: list[str] = []
    quiet = []
    for fault, outcome in singles:
        touched = [
            result
            for result in outcome.results
            if result.is_affected and (cluster.service_named(result.service).copies_max or _affects_clients(result))
        ]
        if not touched:
            quiet.append(fault.words)
        for number, result in enumerate(touched):
            words = fault.words if not number else ""
            rows.append((words, result.service, _movement_text(result), _outage_text(result), _multiple_active_text(result)))
            if result.why and result.why not in whys:
                whys.append(result.why)

    widths = [max(len(row[column]) for row in rows) for column in range(4)]
    lines = [
        "  " + "  ".join([*(cell.ljust(width) for cell, width in zip(row[:4], widths, strict=True)), row[4]]) for row in rows
    ]
    lines += [f"  why: {why}" for why in whys]
    if quiet:
        lines += ["  no service is affected:", *(f"    {words}" for words in quiet)]
    return lines


def _affects_clients(result: ServiceOutcome) -> bool:
    """Return True if the fault made the service unavailable, active on too many nodes, or impossible to move or stop.

    A mere change in the set of nodes that run a clone does not count.
    """
    return result.away_us != 0 or bool(result.twice) or result.is_blocked


def _format_count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _harmful_double_faults(report: RehearsalReport) -> dict[tuple[str, ...], list[str]]:
    """Find the pairs of faults that do more harm together than either fault does alone.

    Each key of the result describes one harm, as a tuple of sentences. Its value lists the fault pairs that cause this harm.
    """
    alone = {(fault.key, result.service): result for fault, outcome in report.singles for result in outcome.results}
    bad: dict[tuple[str, ...], list[str]] = {}
    for one, other, outcome in report.doubles:
        reasons: dict[str, list[str]] = {}
        twice = []
        for result in outcome.results:
            first, second = alone[one.key, result.service], alone[other.key, result.service]
            if result.before and result.away_us is None and second.away_us is not None:
                reasons.setdefault(result.cause, []).append(result.service if result.cause else result.why)
            if result.twice and not first.twice and not second.twice:
                twice.append(f"{result.service} has two holders: {_multiple_active_text(result)}")
        lost = _not_running_sentences(reasons)
        if lost or twice:
            bad.setdefault((*lost, *twice), []).append(f"{one.words}; then {other.words}")
    return bad


def _not_running_sentences(reasons: dict[str, list[str]]) -> list[str]:
    """Return sentences that say which services are not running and why, one for each reason.

    `reasons` maps each reason to the names of the affected services. As an exception, the key "" maps to complete sentences,
    which are returned unchanged.
    """
    told = []
    for reason, names in reasons.items():
        told += (
            [join_causes_and_effect([reason], f"{english_list(names)} {'are' if len(names) > 1 else 'is'} not running.")]
            if reason
            else names
        )
    return told


def _double_fault_lines(report: RehearsalReport) -> list[str]:
    played, bad = len(report.doubles), _harmful_double_faults(report)
    of = f" of {played + report.left_out}: {report.left_out} left out (--within, --doubles)" if report.left_out else ""
    lines = [f"DOUBLE FAULTS (the second strikes after recovery from the first): {played} played{of}"]
    if not played:
        return lines
    lines.append(
        "  only outcomes that neither fault causes alone are shown" if bad else "  no pair is worse than its two faults alone"
    )
    for sentences, pairs in list(bad.items())[:DOUBLE_FAULT_OUTCOMES_SHOWN_MAX]:
        lines += [f"  {sentence}" for sentence in sentences]
        lines += [f"    {pair}" for pair in pairs[:FAULT_PAIRS_SHOWN_PER_OUTCOME_MAX]]
        if len(pairs) > FAULT_PAIRS_SHOWN_PER_OUTCOME_MAX:
            lines.append(
                f"    and {_format_count(len(pairs) - FAULT_PAIRS_SHOWN_PER_OUTCOME_MAX, 'pair')} more (-o json, --picture)"
            )
    if len(bad) > DOUBLE_FAULT_OUTCOMES_SHOWN_MAX:
        lines.append(f"  and {len(bad) - DOUBLE_FAULT_OUTCOMES_SHOWN_MAX} more such outcomes (-o json, --picture)")
    return lines


def _summary_lines(report: RehearsalReport) -> list[str]:
    lines = []
    for service in report.cluster.services:
        single = [(fault, outcome.outcome_of_service(service.id)) for fault, outcome in report.singles]
        lost = [fault for fault, result in single if result.before and result.away_us is None and not result.is_back]
        cut = sum(result.is_back for _, result in single)
        lost_twice = sum(
            o.outcome_of_service(service.id).away_us is None and bool(o.outcome_of_service(service.id).before)
            for _, _, o in report.doubles
        )
        ends = [(result.away_us, fault.words) for fault, result in single if result.away_us is not None]
        worst_us, worst = max(ends, key=lambda end: end[0], default=(0, ""))
        twice = [fault for fault, result in single if result.twice]
        parts = [f"away {_duration_text(worst_us)} at most ({worst})" if worst_us else "never away and back"]
        parts.append(
            f"stops for good in {len(lost)} of {len(single)} single and {lost_twice} of {len(report.doubles)} double faults"
        )
        if cut:
            parts.append(f"out of reach until repaired in {_format_count(cut, 'single fault')}")
        parts.append(
            f"two holders in {_format_count(len(twice), 'single fault')}" if twice else "never two holders in single faults"
        )
        lines.append(f"  {service.id}: {'; '.join(parts)}")
    return lines


def report_as_json(report: RehearsalReport) -> dict[str, Any]:
    """Return the full report as JSON-compatible values. Durations are in microseconds, and None means "does not end"."""
    cluster = report.cluster
    return {
        "nodes": list(cluster.names.values()),
        "services": [service.id for service in cluster.services],
        "notes": list(cluster.notes),
        "before": [_service_json(result) for result in report.before.results],
        "single": [{"fault": fault.key, "words": fault.words, **_outcome_json(outcome)} for fault, outcome in report.singles],
        "double": [
            {"faults": [one.key, other.key], "words": [one.words, other.words], **_outcome_json(outcome)}
            for one, other, outcome in report.doubles
        ],
        "double_left_out": report.left_out,
    }


def _service_json(result: ServiceOutcome) -> dict[str, Any]:
    """Return a service's outcome as a dictionary for JSON, without the field `cause`, whose text is repeated in `why`."""
    return {name: value for name, value in asdict(result).items() if name != "cause"}


def _outcome_json(outcome: FaultOutcome) -> dict[str, Any]:
    return {"rests": outcome.rests, "services": [_service_json(result) for result in outcome.results if result.is_affected]}


_REPORT_CSS = (
    "body{font:14px sans-serif;margin:1em}"
    "table{border-collapse:collapse;margin:1em 0}td,th{border:1px solid #ddd;padding:3px 6px;"
    "text-align:left}.grid td{min-width:14px;height:14px;padding:0}.none{background:#f4f4f4}.short{background:#cdebc5}"
    ".long{background:#fbe3a4}.lost{background:#f2a3a3}.twice{background:#c9a7e8}"
)
SEVERITY_LEGEND = (
    ("none", "nothing happens to any client"),
    ("short", "away for less than 5 s"),
    ("long", "away for longer"),
    ("lost", "stops for good, or is out of reach until repaired"),
    ("twice", "two holders for some time"),
)
SHORT_OUTAGE_US_MAX = 5 * US_PER_S


def _severity_css_class(results: tuple[ServiceOutcome, ...]) -> str:
    """Return the CSS class from SEVERITY_LEGEND that describes the worst of these outcomes."""
    if any(result.before and result.away_us is None for result in results):
        return "lost"
    if any(result.twice for result in results):
        return "twice"
    longest_us = max((result.away_us or 0 for result in results), default=0)
    return "none" if not longest_us else "short" if longest_us < SHORT_OUTAGE_US_MAX else "long"


def format_report_html(report: RehearsalReport) -> str:
    title = f"Rehearsal: {', '.join(report.cluster.names.values())}"
    legend = "".join(f'<tr><td class="{kind}">&nbsp;&nbsp;</td><td>{words}</td></tr>' for kind, words in SEVERITY_LEGEND)
    notes = "".join(f"<p>{escape(note)}</p>" for note in report.cluster.notes)
    left_out = f"<p>{report.left_out} double faults were left out.</p>" if report.left_out else ""
    return (
        f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{escape(title)}</title><style>{_REPORT_CSS}</style>'
        f"<h1>{escape(title)}</h1>{notes}<table>{legend}</table><h2>Single faults</h2>{_single_faults_table(report)}"
        f"<h2>Double faults</h2><p>Row first, column when that has been dealt with. Point at a field to read it.</p>{left_out}"
        f"{_double_faults_table(report)}</html>\n"
    )


def _single_faults_table(report: RehearsalReport) -> str:
    head = "".join(f"<th>{escape(service.id)}</th>" for service in report.cluster.services)
    rows = []
    for fault, outcome in report.singles:
        cells = "".join(_service_outcome_cell(outcome.outcome_of_service(service.id)) for service in report.cluster.services)
        rows.append(f"<tr><th>{escape(fault.words)}</th>{cells}</tr>")
    return f"<table><tr><th></th>{head}</tr>{''.join(rows)}</table>"


def _service_outcome_cell(result: ServiceOutcome) -> str:
    if not result.is_affected:
        return '<td class="none"></td>'
    twice = f"; two holders {_multiple_active_text(result)}" if result.twice else ""
    told = f"{_movement_text(result)}, away {_outage_text(result)}{twice}"
    return f'<td class="{_severity_css_class((result,))}" title="{escape(result.why)}">{escape(told)}</td>'


def _double_faults_table(report: RehearsalReport) -> str:
    faults = [fault for fault, _ in report.singles]
    by_pair = {(one.key, other.key): outcome for one, other, outcome in report.doubles}
    head = "".join(f'<th title="{escape(fault.words)}">{number + 1}</th>' for number, fault in enumerate(faults))
    rows = []
    for number, one in enumerate(faults):
        cells = "".join(_double_fault_cell(one.words, other.words, by_pair.get((one.key, other.key))) for other in faults)
        rows.append(f"<tr><th>{number + 1} {escape(one.words)}</th>{cells}</tr>")
    return f'<table class="grid"><tr><th></th>{head}</tr>{"".join(rows)}</table>'


def _double_fault_cell(first_fault: str, second_fault: str, outcome: FaultOutcome | None) -> str:
    if outcome is None:
        return "<td></td>"
    lines = [f"{first_fault}; then {second_fault}"]
    lines += [f"{f.service}: {_movement_text(f)}, away {_outage_text(f)} {f.why}" for f in outcome.results if f.is_affected]
    return f'<td class="{_severity_css_class(outcome.results)}" title="{escape(chr(10).join(lines))}"></td>'


# ---- replay of a recorded failover ----

ASSUMED_START_DURATION_MS = 1000
"""The assumed duration of a resource start if the history recorded none near the failover."""
HUNG_NODE_TAKEOVER_THRESHOLD_MS = 1000
"""The IP takeover time above which the replay of a failover assumes that only the old node's processes hung.

If the old node's kernel still runs, it keeps answering for the failover IP, and that delays the takeover.
"""
REPLAY_OUTAGE_TOLERANCE_US = 500 * US_PER_MS
"""A simulated outage counts as matching the real one if their lengths differ by at most this much.

For long outages the tolerance is larger: half the length of the real outage.
"""


@dataclass(frozen=True, slots=True)
class RecordedFailover:
    """What the event history says about a real failover, as needed to replay it in the simulator.

    `places` and `members` are the nodes of the resources and the cluster members before the failover. `fault` is the inferred
    cause, or None for a planned move, and `basis` explains the inference. `agent_ms` is how long a resource start took.
    `fencing_ms` is how long fencing took, or 0 if no node was fenced.
    """

    failover: Failover
    places: Mapping[str, str]
    members: tuple[str, ...]
    fault: Fault | None
    basis: str
    agent_ms: int
    fencing_ms: int


def reconstruct_failover(entries: Sequence[Entry], failover: Failover) -> RecordedFailover:
    """Reconstruct the circumstances of a failover from the history entries of all nodes, given oldest first."""
    own = (entry for entry in entries if (entry.node, entry.number) == (failover.entry.node, failover.entry.number))
    takeover = next(own, failover.entry)
    # The start of the outage has two estimates. Either can be too late, so use the earlier one.
    # The node that took over records no downtime after fencing, because fencing erases the old node's status.
    # `failover.began_us`, derived from all nodes' entries, shows no downtime if the old node kept serving.
    recorded_began_us = takeover.at_us - int(takeover.facts.get("unserved_ms", 0) * US_PER_MS)
    began_us = min(recorded_began_us, failover.began_us)
    before = [entry for entry in entries if entry.at_us < began_us]
    places = {name: nodes[0] for name, nodes in OutageRecord(before).holders().items() if len(nodes) == 1}
    places[failover.resource] = failover.source
    views = [entry for entry in before if entry.kind == "view" and entry.node == failover.target]
    members = (*views[-1].facts.get("members", ()), failover.source, failover.target) if views else ()

    around = entries_around_failover(entries, failover)
    starts = [dict(entry.facts.get("phases", ())) for entry in around if entry.kind == "taken" and "address" not in entry.facts]
    agent_ms = max((round(phases["served"]) for phases in starts if "served" in phases), default=ASSUMED_START_DURATION_MS)
    fenced = [entry for entry in around if entry.kind == "fencing" and entry.facts.get("node") == failover.source]
    done_us = next((entry.at_us for entry in fenced if entry.facts.get("state") == "success"), 0)
    fencing_ms = (done_us - fenced[0].at_us) // US_PER_MS if done_us else 0
    return RecordedFailover(failover, places, members, *_infer_failover_fault(entries, failover), max(1, agent_ms), fencing_ms)


def _infer_failover_fault(entries: Sequence[Entry], failover: Failover) -> tuple[Fault | None, str]:
    """Infer from the event history which fault caused a failover. Return the fault, or None, and an explanation.

    The surviving nodes cannot know why a node went silent. So the clue is the first entry that the silent
    node itself wrote afterwards.
    """
    source, target, name = failover.source, failover.target, failover.resource
    around = entries_around_failover(entries, failover)
    addresses = [entry.facts for entry in OutageRecord(around).entries if entry.facts.get("address")]
    lapses = (entry for entry in around if entry.kind == "unserved" and entry.facts.get("resource") == name)
    has_lapsed = any(failover.began_us <= entry.at_us <= failover.entry.at_us for entry in lapses)
    # If the old node lost a failover IP because it was declared down, assume that clients could not reach it either.
    is_cut_off = any(facts.get("cause") == LOST and facts.get("from") == source for facts in addresses)
    if failover.cause == HEALED or (failover.cause == PARTED and not is_cut_off):
        return Fault("pair", (source, target), f"{source} and {target} cannot reach each other"), "both kept running"
    if failover.cause in (DARK, UNROUTED) or (failover.cause == FAILED and has_lapsed):
        return None, "an outage while the address was up is not played"
    if failover.cause == FAILED:
        fault = Fault("monitor", (name,), f"{name} dies")
        if source != target:
            fault = Fault("start", (name,), f"{name} dies, and does not start again on {source}")
        return fault, "the record counts from the last sign of health, the replay from the failure"
    if failover.entry.facts.get("reason") == MANAGER_UNRESPONSIVE_REASON:
        return None, "a manager that does not answer is not played"
    if failover.cause == NO_QUORUM:
        return None, "a loss of quorum is not played"
    if failover.cause not in (LOST, PARTED):
        return None, "the time that the check took to fail is not played" if failover.cause == CHECKED else "it was planned"

    cut = Fault("isolate", (source,), NODE_FAULT_DESCRIPTIONS["isolate"].format(source)), "it kept running, and lost the others"
    own = (entry for entry in entries if entry.node == source and entry.at_us > failover.began_us)
    sign = next((entry for entry in own if entry.kind in ("view", "begun")), None)
    if failover.cause == PARTED:
        return cut
    if sign is None or sign.kind == "begun":
        basis = "it was started again afterwards" if sign else "it has not been heard since, so this is a guess"
        return Fault("power", (source,), NODE_FAULT_DESCRIPTIONS["power"].format(source)), basis
    if sign.at_us < _node_declared_down_at_us(entries, failover) + US_PER_S:
        return cut
    lasting_us = min(sign.at_us - failover.began_us, 3 * FREEZE_DURATION_US)
    fault = Fault("freeze", (source,), f"{source} stalls for {_duration_text(lasting_us)}", lasting_us)
    waits = [dict(facts.get("phases", ())) for facts in addresses if facts.get("from") == source]
    if any(phases.get("noticed", 0) + phases.get("served", 0) > HUNG_NODE_TAKEOVER_THRESHOLD_MS for phases in waits):
        fault = Fault("stall", (source,), f"the processes of {source} stall for {_duration_text(lasting_us)}", lasting_us)
    return fault, f"it noticed nothing for {_duration_text(sign.at_us - failover.began_us)}, and was not restarted"


def _node_declared_down_at_us(entries: Sequence[Entry], failover: Failover) -> int:
    """Return the time at which the cluster declared the failover's old node down.

    The failover's history entry normally records that time, but not after fencing. The time of the membership change in which
    the node left is used then.
    """
    phases = dict(failover.entry.facts.get("phases", ()))
    if "noticed" in phases:
        return failover.began_us + int(phases["noticed"] * US_PER_MS)
    views = (entry for entry in entries if entry.kind == "view" and failover.began_us <= entry.at_us <= failover.entry.at_us)
    return next((view.at_us for view in views if failover.source in view.facts.get("left", ())), failover.began_us)


def simulate_recorded_failover(cluster: RehearsedCluster, record: RecordedFailover) -> FaultOutcome:
    """Simulate a recorded fault, starting from the recorded placement. Raise Refused if that placement cannot be reproduced."""
    failover, names = record.failover, cluster.names.values()
    missing = [node for node in (failover.source, failover.target) if node not in names]
    if missing or all(service.id != failover.resource for service in cluster.services):
        what = f"{missing[0]} is not in corosync.conf" if missing else f"{failover.resource} is no longer configured"
        raise Refused(error("replay.unknown", what, "so this failover cannot be played"))

    pinned = _configuration_with_placement(cluster, record.places)
    # Location constraints have put the services on the nodes where they ran before the real failover.
    # First try to remove those constraints again before the fault is injected.
    # A service without stickiness may then move away too early. In that case, start over and keep the constraints.
    for lets_go in (True, False):
        play = FaultSimulation(replace(cluster, configuration=pinned), record.agent_ms)
        steps = [Fault("leave", (node,), "") for node in names if record.members and node not in record.members]
        steps += [Fault("configure", (_configuration_with_placement(cluster, {}),), "")] if lets_go else []
        ready = [play.before, *map(play.inject_and_measure, steps)][-1]
        if ready is not None and failover.source in ready.outcome_of_service(failover.resource).after:
            break
    else:
        what = f"the simulated cluster does not run {failover.resource} on {failover.source} to begin with"
        raise Refused(error("replay.not-placed", what, "" if ready is None else ready.outcome_of_service(failover.resource).why))

    if record.fault is None and failover.source == failover.target:
        raise Refused(
            error("replay.restart", f"{failover.resource} was stopped and started by hand", "there is no fault to play")
        )
    fault = record.fault or Fault(
        "configure", (_configuration_with_placement(cluster, {failover.resource: failover.target}),), ""
    )
    outcome = play.inject_and_measure(fault)
    assert outcome is not None
    return play.repair_network_fault(fault, outcome)


def _configuration_with_placement(cluster: RehearsedCluster, node_by_service: Mapping[str, str]) -> str:
    """Return the cluster's configuration XML with constraints that put each service on the node given in `node_by_service`.

    Existing moves, bans and standby settings are removed, because they may have been made after the failover that is replayed.
    """
    configuration = etree.fromstring(cluster.configuration)
    constraints = next(configuration.iter("constraints"))
    constraints[:] = [
        each for each in constraints if not each.get("id", "").startswith((PREFER, BAN, DRILL_CONSTRAINT_ID_PREFIX))
    ]
    for pair in configuration.iterfind("nodes/node/instance_attributes/nvpair[@name='standby']"):
        pair.set("value", "off")
    for service in cluster.services:
        if service.copies_max and service.id in node_by_service:
            constraints.extend(MoveOrBanRequest(service.id, node_by_service[service.id]).constraints())
    return etree.tostring(configuration, encoding="unicode")


def format_replay_text(record: RecordedFailover, outcomes: Mapping[str, FaultOutcome]) -> str:
    """Return a text that compares a real failover with its replays in the simulator.

    `outcomes` maps a label to the outcome of each replay. The first replay uses the cluster as configured. An optional second
    one shows the effect of a changed setting.
    """
    failover = record.failover
    way = f"stays on {failover.target}" if failover.source == failover.target else f"{failover.source} -> {failover.target}"
    rows = [("", "SERVICE", "GOES", "AWAY", "TWO HOLDERS")]
    rows.append(("recorded", failover.resource, way, _duration_text(int(failover.unserved_ms * US_PER_MS)), ""))
    touched = dict.fromkeys(each.service for outcome in outcomes.values() for each in outcome.results if each.is_affected)
    whys = []
    for name, outcome in outcomes.items():
        for number, result in enumerate(map(outcome.outcome_of_service, {failover.resource: None, **touched})):
            rows.append(
                (
                    "" if number else name,
                    result.service,
                    _movement_text(result),
                    _outage_text(result),
                    _multiple_active_text(result),
                )
            )
            whys += [f"{name}: {result.why}"] if result.why and result.before else []

    words = record.fault.words if record.fault else f"{failover.resource} is moved to {failover.target}"
    said = [f"{name.capitalize()}, {_client_impact_text(outcome, failover.resource)}." for name, outcome in outcomes.items()]
    first = next(iter(outcomes.values())).outcome_of_service(failover.resource)
    if failover.cause not in (PARTED, HEALED) and failover.target not in first.after:
        said.append(f"The replay differs from the record, where {failover.target} took over: do not rely on it.")
    elif record.fault is not None and record.fault.kind == "stall":
        said.append("The record counts from the last heartbeat; the replay counts the address as served while the kernel has it.")
    elif failover.cause in (LOST, MOVED):
        recorded_us = failover.unserved_ms * US_PER_MS
        if first.away_us is None or abs(first.away_us - recorded_us) > max(REPLAY_OUTAGE_TOLERANCE_US, recorded_us / 2):
            said.append("The replay is far from the recorded time: something else happened then, which is not simulated.")
    return "\n".join([f"Played as: {words} ({record.basis}).", "", format_table(rows), "", *whys, *said])


def _client_impact_text(outcome: FaultOutcome, service: str) -> str:
    result, twice = outcome.outcome_of_service(service), [each.service for each in outcome.results if each.twice]
    if result.away_us is None:
        away = (
            f"are without {result.service} until {'the network is repaired' if result.is_back else 'an administrator steps in'}"
        )
    else:
        away = (
            f"are without {result.service} for {_duration_text(result.away_us)}" if result.away_us else f"keep {result.service}"
        )
    return f"clients {away}" + (f", and two nodes hold {english_list(twice)} at once (split brain)" if twice else "")


def replay_as_json(record: RecordedFailover, outcomes: Mapping[str, FaultOutcome]) -> dict[str, Any]:
    """Return a replay as JSON-compatible values, with times in microseconds."""
    fault = {"fault": record.fault.key if record.fault else "move", "basis": record.basis}
    return {
        "recorded": record.failover.as_json(),
        **fault,
        "plays": [{"name": n, **_outcome_json(o)} for n, o in outcomes.items()],
    }
