"""Applies the rules and the excuses to a trace, and says how much of the run they really covered."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from tests.checker.excuses import EXCUSES
from tests.checker.facts import Facts
from tests.checker.rules import RULES, Claim, Harm
from tests.checker.times import INSTANT_S, Times, union
from tests.checker.trace import Trace

OUT_OF_FORCE = " out of force: "
"""In the name of a figure, this stands between a harm and a reason."""
SHARE_MIN = 0.005
"""Smaller shares are printed as one sum."""


class Finding(NamedTuple):
    """A period in which a claim was broken without an excuse."""

    begin_s: float
    end_s: float
    claim: Claim

    def __str__(self) -> str:
        harm, role, nodes = self.claim.harm, self.claim.role, self.claim.nodes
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
    coverage: Counter[str] = Counter()
    claim_counts = Counter(claim.harm for claim in claims)
    excused: dict[str, Times] = defaultdict(Times)
    for claim in claims:
        covers = {name: excuse(facts, claim) for name, excuse in EXCUSES[claim.harm].items()}
        in_force = run
        for reason, gap in (*claim.gaps.items(), *covers.items()):
            if taken := in_force & gap:
                coverage[f"{claim.harm.name}{OUT_OF_FORCE}{reason}"] += taken.seconds / claim_counts[claim.harm]
                in_force -= taken
            if reason in covers:
                excused[reason] |= taken & claim.seen
        coverage[f"{claim.harm.name} in force"] += in_force.seconds / claim_counts[claim.harm]

    coverage.update({f"{harm.name} played": until_s for harm in claim_counts})
    for name, times in excused.items():
        coverage.update({f"{name} seconds": times.seconds, f"{name} cases": len(times)})
    found = _findings(facts, claims, run)
    coverage.update({"runs": 1} | {f"{each.claim.harm.name} broken": 1 for each in found})
    coverage.update({f"R{each.claim.harm.rule} broken": 1 for each in found})
    return Verdict(found, dict(coverage))


def other_verdicts(*, is_record_untrue: bool, has_broken_an_invariant: bool) -> dict[str, float]:
    """Return the figures with which a rig adds what it has judged itself to the coverage of a run."""
    return {"R8 broken": int(is_record_untrue), "the simulator's own invariants broken": int(has_broken_an_invariant)}


def _findings(facts: Facts, claims: list[Claim], run: Times) -> list[Finding]:
    found = []
    for claim in claims:
        if broken := claim.seen & claim.applies & run:
            broken -= union(excuse(facts, claim) for excuse in EXCUSES[claim.harm].values())
            found += [Finding(*period, claim) for period in broken]
    return sorted(found, key=lambda finding: finding.begin_s)


def coverage_text(coverages: Iterable[Mapping[str, float]]) -> str:
    """Return when and why each rule was out of force, what each excuse has hidden, and how many runs broke each rule."""
    total: Counter[str] = Counter()
    for coverage in coverages:
        total.update(coverage)
    lines = ["share of time in which each rule was in force, in the runs that it applies to, and the reasons for the rest:"]
    for harm in Harm:
        lines += _share_lines(total, harm)
    lines.append("excused by the rows of tests/checker/limits.md:")
    for name in sorted({name for names in EXCUSES.values() for name in names}):
        lines.append(f"  {total[f'{name} seconds']:8.1f} s in {total[f'{name} cases']:4} cases  {name}")
    lines.append(f"runs that broke each rule, of {total['runs']}:")
    for rule in sorted({harm.rule for harm in Harm}):
        counts = [(harm, total[f"{harm.name} broken"]) for harm in Harm if harm.rule == rule]
        harms = ", ".join(f"{count} {_name(harm)}" for harm, count in counts if count)
        lines.append(f"  {total[f'R{rule} broken']:5}  R{rule}" + (f" ({harms})" if harms else ""))
    for figure in other_verdicts(is_record_untrue=False, has_broken_an_invariant=False):
        lines += [f"  {total[figure]:5d}  {figure.removesuffix(' broken')}"] if figure in total else []
    return "\n".join(lines)


def _share_lines(total: Counter[str], harm: Harm) -> list[str]:
    """Return a line with the share of time in which the harm was watched for, and one for each reason why it was not."""
    played_s, prefix = total[f"{harm.name} played"], harm.name + OUT_OF_FORCE
    if not played_s:
        return [f"      -  R{harm.rule} {_name(harm)}"]
    shares = {name.removeprefix(prefix): seconds / played_s for name, seconds in total.most_common() if name.startswith(prefix)}
    shares["other reasons"] = sum(share for share in shares.values() if share < SHARE_MIN)
    reasons = [f"           {share:6.1%}  {reason}" for reason, share in shares.items() if share >= SHARE_MIN]
    return [f"  {total[f'{harm.name} in force'] / played_s:5.0%}  R{harm.rule} {_name(harm)}", *reasons]


def _name(harm: Harm) -> str:
    return harm.name.lower().replace("_", " ")
