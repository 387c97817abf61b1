"""A rehearsal: single faults, then as many double faults as there is time for. Its report comes as text, as plain values for
JSON, and as one self-contained page of HTML without scripts.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, field
from html import escape
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.scheduler.explain.explanation import listed
from standfast.sim.rehearsal_faults import Fault, FaultOutcome, FaultRun, ServiceOutcome, faults_of, pairs_of
from standfast.sim.rehearsed_cluster import RehearsedCluster

Progress = Callable[[str, int, int], bool]
"""(what is tried, number, of how many) -> whether there is time for it."""

LISTED_MAX = 30
PAIRS_MAX = 5
"""Outcomes of double faults shown in the text, and pairs of each; JSON and the picture have all."""


@dataclass(slots=True)
class RehearsalReport:
    """All of it. `singles` and `doubles` go with their faults; `left_out` double faults were not tried."""

    cluster: RehearsedCluster
    before: FaultOutcome
    singles: list[tuple[Fault, FaultOutcome]] = field(default_factory=list)
    doubles: list[tuple[Fault, Fault, FaultOutcome]] = field(default_factory=list)
    left_out: int = 0


NOWHERE = " runs nowhere"


def rehearse(
    cluster: RehearsedCluster, agent_ms: int, doubles_max: int, go_on: Progress, kinds: tuple[str, ...] = ()
) -> RehearsalReport:
    """Try everything, or the faults of some kinds only. Raises Refused when the cluster does not take the configuration."""
    found = RehearsalReport(cluster, FaultRun(cluster, agent_ms).before)
    faults = tuple(fault for fault in faults_of(cluster) if not kinds or fault.kind in kinds)
    for number, fault in enumerate(faults):
        go_on(fault.words, number + 1, len(faults))
        play = FaultRun(cluster, agent_ms)
        outcome = play.cause(fault)
        if outcome is not None:
            found.singles.append((fault, play.mend(fault, outcome)))
    pairs = pairs_of(tuple(fault for fault, _ in found.singles))
    for number, (one, other) in enumerate(pairs):
        if number >= doubles_max or not go_on(f"{one.words}, then {other.words}", number + 1, min(len(pairs), doubles_max)):
            found.left_out = len(pairs) - number
            break
        play = FaultRun(cluster, agent_ms)
        play.cause(one)
        outcome = play.cause(other)
        if outcome is not None:
            found.doubles.append((one, other, outcome))
    return found


def _time_text(us: int | None) -> str:
    if us is None:
        return "for good"
    if us < 10 * US_PER_MS:
        return "0 s" if not us else "< 0.01 s"
    return f"{us / US_PER_S:.2f} s" if us < 10 * US_PER_S else f"{us / US_PER_S:.0f} s"


def _away_text(result: ServiceOutcome) -> str:
    """How long clients were without it."""
    return "until mended" if result.is_back else _time_text(result.away_us)


def _doubled_text(result: ServiceOutcome) -> str:
    """For how long two had it."""
    if not result.twice:
        return "never"
    where = " and ".join(result.twice)
    if result.doubled_us is None:
        return f"as long as this lasts: {where}"
    parts = [_time_text(result.doubled_us)] if result.doubled_us else []
    if result.mended_us != 0:
        parts.append("for good once mended" if result.mended_us is None else f"{_time_text(result.mended_us)} once mended")
    return f"{', '.join(parts)}: {where}"


def _way_text(result: ServiceOutcome) -> str:
    """From where to where."""
    if result.is_blocked and result.before == result.after:
        return f"blocked on {', '.join(result.after)}"
    if result.was_promoted and result.was_promoted != result.promoted:
        return f"promoted on {', '.join(result.was_promoted)} -> {', '.join(result.promoted) or 'nowhere'}"
    before, after = (", ".join(nodes) or "nowhere" for nodes in (result.before, result.after))
    return f"stays on {after}" if before == after and result.after else f"{before} -> {after}"


def text(found: RehearsalReport) -> str:
    """The report for a terminal."""
    cluster = found.cluster
    lines = [f"{len(cluster.names)} nodes ({', '.join(cluster.names.values())}), {_count(len(cluster.services), 'service')}"]
    lines += [f"note: {note}" for note in cluster.notes]
    lines += ["", "BEFORE ANYTHING GOES WRONG"]
    for result in found.before.results:
        lines.append(f"  {result.service}: {', '.join(result.after) or result.why or 'nowhere'}")
    lines += ["", "SINGLE FAULTS", *_table(cluster, found.singles)]
    lines += ["", *_doubles(found), "", "IN SHORT", *_short(found)]
    return "\n".join(lines) + "\n"


def _table(cluster: RehearsedCluster, singles: list[tuple[Fault, FaultOutcome]]) -> list[str]:
    rows = [("FAULT", "SERVICE", "GOES", "AWAY", "TWO HOLDERS")]
    whys: list[str] = []
    quiet = []
    for fault, outcome in singles:
        touched = [
            result
            for result in outcome.results
            if result.is_touched and (cluster.of(result.service).copies_max or _is_felt(result))
        ]
        if not touched:
            quiet.append(fault.words)
        for number, result in enumerate(touched):
            words = fault.words if not number else ""
            rows.append((words, result.service, _way_text(result), _away_text(result), _doubled_text(result)))
            if result.why and result.why not in whys:
                whys.append(result.why)

    widths = [max(len(row[column]) for row in rows) for column in range(4)]
    lines = [
        "  " + "  ".join([*(cell.ljust(width) for cell, width in zip(row[:4], widths, strict=True)), row[4]]) for row in rows
    ]
    lines += [f"  why: {why}" for why in whys]
    if quiet:
        lines += ["  no service notices:", *(f"    {words}" for words in quiet)]
    return lines


def _is_felt(result: ServiceOutcome) -> bool:
    """Whether a clone did more than lose or gain a copy."""
    return result.away_us != 0 or bool(result.twice) or result.is_blocked


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _bad(found: RehearsalReport) -> dict[tuple[str, ...], list[str]]:
    """Effects of double faults that neither fault has alone: the pairs by sentence."""
    alone = {(fault.key, result.service): result for fault, outcome in found.singles for result in outcome.results}
    bad: dict[tuple[str, ...], list[str]] = {}
    for one, other, outcome in found.doubles:
        reasons: dict[str, list[str]] = {}
        twice = []
        for result in outcome.results:
            first, second = alone[one.key, result.service], alone[other.key, result.service]
            if result.before and result.away_us is None and second.away_us is not None:
                reason = result.why.partition(": ")[2] if NOWHERE in result.why else ""
                reasons.setdefault(reason, []).append(result.service if reason else result.why)
            if result.twice and not first.twice and not second.twice:
                twice.append(f"{result.service} has two holders: {_doubled_text(result)}")
        lost = _joined(reasons)
        if lost or twice:
            bad.setdefault((*lost, *twice), []).append(f"{one.words}; then {other.words}")
    return bad


def _joined(reasons: dict[str, list[str]]) -> list[str]:
    """What runs nowhere for the same reason, in one sentence; whole sentences where there is no such reason."""
    told = []
    for reason, names in reasons.items():
        told += [f"{listed(names)} {'run' if len(names) > 1 else 'runs'} nowhere: {reason}"] if reason else names
    return told


def _doubles(found: RehearsalReport) -> list[str]:
    played, bad = len(found.doubles), _bad(found)
    of = f" of {played + found.left_out}: {found.left_out} left out (--within, --doubles)" if found.left_out else ""
    lines = [f"DOUBLE FAULTS (the second when the first has been dealt with): {played} played{of}"]
    if not played:
        return lines
    lines.append("  shown is what neither of the two does alone" if bad else "  none does worse than the two alone")
    for sentences, pairs in list(bad.items())[:LISTED_MAX]:
        lines += [f"  {sentence}" for sentence in sentences]
        lines += [f"    {pair}" for pair in pairs[:PAIRS_MAX]]
        if len(pairs) > PAIRS_MAX:
            lines.append(f"    and {_count(len(pairs) - PAIRS_MAX, 'pair')} more (-o json, --picture)")
    if len(bad) > LISTED_MAX:
        lines.append(f"  and {len(bad) - LISTED_MAX} more such outcomes (-o json, --picture)")
    return lines


def _short(found: RehearsalReport) -> list[str]:
    lines = []
    for service in found.cluster.services:
        single = [(fault, outcome.of(service.id)) for fault, outcome in found.singles]
        lost = [fault for fault, result in single if result.before and result.away_us is None and not result.is_back]
        cut = sum(result.is_back for _, result in single)
        lost_twice = sum(o.of(service.id).away_us is None and bool(o.of(service.id).before) for _, _, o in found.doubles)
        ends = [(result.away_us, fault.words) for fault, result in single if result.away_us is not None]
        worst_us, worst = max(ends, key=lambda end: end[0], default=(0, ""))
        twice = [fault for fault, result in single if result.twice]
        parts = [f"away {_time_text(worst_us)} at most ({worst})" if worst_us else "never away and back"]
        parts.append(
            f"stops for good in {len(lost)} of {len(single)} single and {lost_twice} of {len(found.doubles)} double faults"
        )
        if cut:
            parts.append(f"out of reach until mended in {_count(cut, 'single fault')}")
        parts.append(f"two holders in {_count(len(twice), 'single fault')}" if twice else "never two holders in single faults")
        lines.append(f"  {service.id}: {'; '.join(parts)}")
    return lines


def plain(found: RehearsalReport) -> dict[str, Any]:
    """Everything, for JSON. Times in microseconds; null: for good, or as long as the fault lasts."""
    cluster = found.cluster
    return {
        "nodes": list(cluster.names.values()),
        "services": [service.id for service in cluster.services],
        "notes": list(cluster.notes),
        "before": [asdict(result) for result in found.before.results],
        "single": [{"fault": fault.key, "words": fault.words, **_plain(outcome)} for fault, outcome in found.singles],
        "double": [
            {"faults": [one.key, other.key], "words": [one.words, other.words], **_plain(outcome)}
            for one, other, outcome in found.doubles
        ],
        "double_left_out": found.left_out,
    }


def _plain(outcome: FaultOutcome) -> dict[str, Any]:
    return {"rests": outcome.rests, "services": [asdict(result) for result in outcome.results if result.is_touched]}


_STYLE = (
    "body{font:14px sans-serif;margin:1em}"
    "table{border-collapse:collapse;margin:1em 0}td,th{border:1px solid #ddd;padding:3px 6px;"
    "text-align:left}.grid td{min-width:14px;height:14px;padding:0}.none{background:#f4f4f4}.short{background:#cdebc5}"
    ".long{background:#fbe3a4}.lost{background:#f2a3a3}.twice{background:#c9a7e8}"
)
LEGEND = (
    ("none", "nothing happens to any client"),
    ("short", "away for less than 5 s"),
    ("long", "away for longer"),
    ("lost", "stops for good, or is out of reach until mended"),
    ("twice", "two holders for some time"),
)
SHORT_US = 5 * US_PER_S


def _kind_of(results: tuple[ServiceOutcome, ...]) -> str:
    """The worst of it."""
    if any(result.before and result.away_us is None for result in results):
        return "lost"
    if any(result.twice for result in results):
        return "twice"
    longest_us = max((result.away_us or 0 for result in results), default=0)
    return "none" if not longest_us else "short" if longest_us < SHORT_US else "long"


def page(found: RehearsalReport) -> str:
    title = f"Rehearsal: {', '.join(found.cluster.names.values())}"
    legend = "".join(f'<tr><td class="{kind}">&nbsp;&nbsp;</td><td>{words}</td></tr>' for kind, words in LEGEND)
    notes = "".join(f"<p>{escape(note)}</p>" for note in found.cluster.notes)
    left_out = f"<p>{found.left_out} double faults were left out.</p>" if found.left_out else ""
    return (
        f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{escape(title)}</title><style>{_STYLE}</style>'
        f"<h1>{escape(title)}</h1>{notes}<table>{legend}</table><h2>Single faults</h2>{_singles(found)}"
        f"<h2>Double faults</h2><p>Row first, column when that has been dealt with. Point at a field to read it.</p>{left_out}"
        f"{_doubles_table(found)}</html>\n"
    )


def _singles(found: RehearsalReport) -> str:
    head = "".join(f"<th>{escape(service.id)}</th>" for service in found.cluster.services)
    rows = []
    for fault, outcome in found.singles:
        cells = "".join(_cell(outcome.of(service.id)) for service in found.cluster.services)
        rows.append(f"<tr><th>{escape(fault.words)}</th>{cells}</tr>")
    return f"<table><tr><th></th>{head}</tr>{''.join(rows)}</table>"


def _cell(result: ServiceOutcome) -> str:
    if not result.is_touched:
        return '<td class="none"></td>'
    twice = f"; two holders {_doubled_text(result)}" if result.twice else ""
    told = f"{_way_text(result)}, away {_away_text(result)}{twice}"
    return f'<td class="{_kind_of((result,))}" title="{escape(result.why)}">{escape(told)}</td>'


def _doubles_table(found: RehearsalReport) -> str:
    faults = [fault for fault, _ in found.singles]
    by_pair = {(one.key, other.key): outcome for one, other, outcome in found.doubles}
    head = "".join(f'<th title="{escape(fault.words)}">{number + 1}</th>' for number, fault in enumerate(faults))
    rows = []
    for number, one in enumerate(faults):
        cells = "".join(_field(one.words, other.words, by_pair.get((one.key, other.key))) for other in faults)
        rows.append(f"<tr><th>{number + 1} {escape(one.words)}</th>{cells}</tr>")
    return f'<table class="grid"><tr><th></th>{head}</tr>{"".join(rows)}</table>'


def _field(one: str, other: str, outcome: FaultOutcome | None) -> str:
    if outcome is None:
        return "<td></td>"
    lines = [f"{one}; then {other}"]
    lines += [f"{f.service}: {_way_text(f)}, away {_away_text(f)} {f.why}" for f in outcome.results if f.is_touched]
    return f'<td class="{_kind_of(outcome.results)}" title="{escape(chr(10).join(lines))}"></td>'
