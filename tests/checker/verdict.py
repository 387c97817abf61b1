"""Applies the rules and the excuses to a trace, and says how much of the run they really covered."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from statistics import fmean
from typing import NamedTuple

from tests.checker.excuses import EXCUSES
from tests.checker.facts import Facts
from tests.checker.rules import RULES, Claim, Harm
from tests.checker.times import INSTANT_S, Times, union
from tests.checker.trace import Trace


class Finding(NamedTuple):
    """A period in which a claim was broken without an excuse."""

    begin_s: float
    end_s: float
    claim: Claim

    def __str__(self) -> str:
        harm, role, nodes, *_ = self.claim
        length = f" for {self.end_s - self.begin_s:.3f} s" if self.end_s - self.begin_s > 2 * INSTANT_S else ""
        return f"R{harm.rule}: {role} {harm.words} ({', '.join(nodes)}) at {self.begin_s:.3f} s{length}"


@dataclass(frozen=True)
class Verdict:
    findings: list[Finding]
    coverage: dict[str, float]
    """Figures that add up over runs. `coverage_text` explains them."""


def findings(trace: Trace, until_s: float, rules=RULES) -> list[Finding]:
    """Return what the trace breaks of `rules`, earliest first."""
    facts = Facts(trace)
    return _findings(facts, [claim for rule in rules for claim in rule(facts)], Times([(0, until_s + INSTANT_S)]))


def judge(trace: Trace, until_s: float) -> Verdict:
    """Return the findings of all rules, what each excuse has hidden, and for how long each rule was in force."""
    facts, run = Facts(trace), Times([(0, until_s + INSTANT_S)])
    claims = [claim for rule in RULES for claim in rule(facts)]
    excused: dict[str, Times] = defaultdict(Times)
    in_force_s: dict[Harm, list[float]] = defaultdict(list)
    for claim in claims:
        in_force = claim.applies & run
        for name, excuse in EXCUSES[claim.harm].items():
            covered = in_force & excuse(facts, claim)
            excused[name] |= covered & claim.seen
            in_force -= covered
        in_force_s[claim.harm].append(in_force.seconds)

    coverage = {}
    for harm, seconds in in_force_s.items():
        coverage |= {f"{harm.name} in force": fmean(seconds), f"{harm.name} played": until_s}
    for name, times in excused.items():
        coverage |= {f"{name} seconds": times.seconds, f"{name} cases": len(times)}
    return Verdict(_findings(facts, claims, run), coverage)


def _findings(facts: Facts, claims: list[Claim], run: Times) -> list[Finding]:
    found = []
    for claim in claims:
        if broken := claim.seen & claim.applies & run:
            broken -= union(excuse(facts, claim) for excuse in EXCUSES[claim.harm].values())
            found += [Finding(*period, claim) for period in broken]
    return sorted(found, key=lambda finding: finding.begin_s)


def coverage_text(coverages: Iterable[Mapping[str, float]]) -> str:
    """Return the share of time in which each rule was in force, and what each excuse has hidden, over all these runs."""
    total: Counter[str] = Counter()
    for coverage in coverages:
        total.update(coverage)
    lines = ["share of time in which each rule was in force, in the runs that it applies to:"]
    for harm in Harm:
        played_s = total[f"{harm.name} played"]
        share = f"{total[f'{harm.name} in force'] / played_s:.0%}" if played_s else "-"
        lines.append(f"  {share:>5}  R{harm.rule} {harm.name.lower().replace('_', ' ')}")
    lines.append("excused by the rows of tests/checker/limits.md:")
    for name in sorted({name for names in EXCUSES.values() for name in names}):
        lines.append(f"  {total[f'{name} seconds']:8.1f} s in {total[f'{name} cases']:4} cases  {name}")
    return "\n".join(lines)
