"""Judges a played history by the values on the servers, and by what `crm doctor` said. This module does no I/O."""

from __future__ import annotations

import enum
import itertools
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass

FEWEST_WRITES = 20
"""A history with fewer acknowledged writes proves nothing."""


class Result(enum.StrEnum):
    """The results of a history. If several apply, the first counts."""

    LOST = "LOST"
    """An acknowledged value is gone, and the guide does not admit that."""
    MISLED = "MISLED"
    """Doctor said OK while the servers differed or took no writes."""
    STARVED = "starved"
    """A wait ran out on a machine that was too busy. This is neither a pass nor a loss."""
    STUCK = "STUCK"
    """All hosts were back and the owner followed the manual, but the cluster did not become whole."""
    NOT_PLAYED = "NOT PLAYED"
    """The set-up failed."""
    ADMITTED = "admitted"
    """Acknowledged values are gone, but only those that the guide's table admits."""
    OK = "ok"


@dataclass(frozen=True, slots=True)
class Verdict:
    result: Result
    reason: str

    @property
    def has_passed(self) -> bool:
        return self.result in (Result.OK, Result.ADMITTED)


@dataclass(frozen=True, slots=True)
class Evidence:
    """What a played history has left. All times are seconds since its start."""

    acknowledged_s: Mapping[int, float]
    """The time at which each value was acknowledged."""
    served: Set[int] | None
    """The values that a client finds behind the address at the end, or None if no server answers there."""
    stored: Mapping[str, Set[int] | None]
    """The values on each host's server at the end, or None if that server does not answer."""
    missed: Set[int] = frozenset()
    """The acknowledged values that a primary lacked in between. They are lost to its clients, even if they return later."""
    given_up: Set[int] = frozenset()
    """The values that the owner has given up by restoring a backup. They may be gone."""
    failures_s: Sequence[float] = ()
    false_oks: Sequence[str] = ()
    """What was wrong each time that doctor said OK."""
    stuck: str = ""
    """What was still wrong when the owner gave up."""
    was_starved: bool = False


def disagreement(stored: Mapping[str, Set[int] | None], up_to: int) -> str:
    """Describe how the servers differ in the values up to `up_to`, or return "" if they agree.

    Values are written in ascending order, so this ignores the writes that are still on their way to a replica.
    """
    if silent := [host for host, values in stored.items() if values is None]:
        return f"the server on {silent[0]} does not answer"
    settled = {host: {value for value in values or () if value <= up_to} for host, values in stored.items()}
    everywhere = set().union(*settled.values())
    return ", ".join(
        f"{host} lacks {len(everywhere - values)} values" for host, values in settled.items() if values != everywhere
    )


def judge(evidence: Evidence, admitted_s: float) -> Verdict:
    """Return the verdict. The guide admits that a failure loses `admitted_s` seconds of acknowledged writes."""
    acknowledged_s = evidence.acknowledged_s
    lost = set(evidence.missed)
    if evidence.served is not None:
        lost |= acknowledged_s.keys() - evidence.served
    lost -= evidence.given_up
    lost_s = sorted(acknowledged_s[value] for value in lost)
    unexcused_s: list[float] = []
    for is_lost, values in itertools.groupby(sorted(acknowledged_s, key=acknowledged_s.__getitem__), key=lost.__contains__):
        run_s = [acknowledged_s[value] for value in values]
        if is_lost and not _is_admitted(run_s, evidence.failures_s, admitted_s):
            unexcused_s += run_s
    if unexcused_s:
        return Verdict(Result.LOST, _describe_loss(unexcused_s, len(acknowledged_s)))
    if evidence.false_oks:
        return Verdict(Result.MISLED, f"doctor said OK, but {evidence.false_oks[0]}")
    if problem := evidence.stuck or _problem_at_the_end(evidence):
        return Verdict(Result.STARVED if evidence.was_starved else Result.STUCK, problem)
    if lost_s:
        return Verdict(Result.ADMITTED, _describe_loss(lost_s, len(acknowledged_s)))
    kept = acknowledged_s.keys() - evidence.given_up
    return Verdict(Result.OK, f"all {len(kept)} acknowledged values are on {len(evidence.stored)} servers")


def _is_admitted(run_s: Sequence[float], failures_s: Sequence[float], admitted_s: float) -> bool:
    """Return True if a run of consecutive lost writes, given by their times, is short enough and close to one failure."""
    return any(max(run_s[-1], failure_s) - min(run_s[0], failure_s) < admitted_s for failure_s in failures_s)


def _problem_at_the_end(evidence: Evidence) -> str:
    if len(evidence.acknowledged_s) < FEWEST_WRITES:
        return f"only {len(evidence.acknowledged_s)} writes were acknowledged"
    if evidence.served is None:
        return "no server answers at the address"
    return disagreement({"the address": evidence.served, **evidence.stored}, up_to=max(evidence.acknowledged_s))


def _describe_loss(lost_s: Sequence[float], acknowledged_count: int) -> str:
    return f"{len(lost_s)} of {acknowledged_count} values are gone, acknowledged from {lost_s[0]:.1f} to {lost_s[-1]:.1f} s"
