"""Holds the outages that the history reports to those that a client had, according to the trace.

docs/monitoring.md lists the outages that no node can know. `_unknowable` says when each of them applies.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from tests.checker.configuration import Role
from tests.checker.facts import Facts
from tests.checker.times import Times, union
from tests.checker.trace import Fault, Seen

MONITOR_INTERVAL_S = 5
"""The interval at which the services of a simulated day are monitored."""
RESOLUTION_S = 1
"""A client asks four times a second and needs an announcement, so shorter outages and gaps are not compared."""


class ReportedOutage(NamedTuple):
    """An outage according to the history. It may have begun up to `uncertain_s` after `begin_s`."""

    begin_s: float
    end_s: float
    uncertain_s: float = 0


def true_outages(facts: Facts, address: str, until_s: float) -> Times:
    """Return when the client was not served, from the first time that it was."""
    served = _served(facts, address)
    return (Times([(served.begins[0], until_s)]) - served).bridged(RESOLUTION_S) if served else served


def _served(facts: Facts, address: str) -> Times:
    """Return when the client reached a node that passed its checks, and ran everything that is tied to the address."""
    parts = [role for role in facts.related(Role(address)) if not facts.is_address(role)]
    parts += [role for name, role in facts.configuration.followed.items() if name == address]
    served = Times()
    for node in facts.nodes:
        here = facts.times(Seen.REACHED, node=node, subject=address) - facts.times(Fault.FROZEN, node=node)
        here -= facts.sick(Role(address), node)
        for part in parts:
            here &= facts.ready(part, node)
        served |= here
    return served


def disagreements(facts: Facts, address: str, reported: Sequence[ReportedOutage], until_s: float) -> Iterator[str]:
    """Yield a sentence for each outage that is missing or invented, or whose length is off by more than the tolerance."""
    truth = true_outages(facts, address, until_s)
    possible = Times((each.begin_s, each.end_s) for each in reported)
    first_served_s = min(_served(facts, address).begins, default=until_s)
    certain = Times((max(first_served_s, each.begin_s + each.uncertain_s), each.end_s) for each in reported)
    tolerance_s = MONITOR_INTERVAL_S + RESOLUTION_S
    for outage in _each_period(truth - truth.touching(_unknowable(facts))):
        if outage.seconds > RESOLUTION_S and not (outage & possible or _is_ridden_out(facts, outage)):
            yield f"the outage of {address} {_text(outage)} is not reported"
        elif (outage - possible).seconds > tolerance_s:
            yield f"the outage of {address} {_text(outage)} is reported {(outage - possible).seconds:.1f} s too short"
    for outage in _each_period(certain):
        if outage.seconds > RESOLUTION_S and not outage & truth:
            yield f"the reported outage of {address} {_text(outage)} did not happen"
        elif (outage - truth).seconds > tolerance_s:
            yield f"the reported outage of {address} {_text(outage)} is {(outage - truth).seconds:.1f} s too long"


def _unknowable(facts: Facts) -> Times:
    """Return when clients were filtered, a monitor lied, or no node was there to keep the record."""
    recording = union(~facts.unwell(node) for node in facts.nodes if node != facts.configuration.witness)
    filtered = facts.times(Fault.LAN_CUT, subject="client") | facts.times(Fault.PACKET_LOSS, Fault.FOREIGN_HOLDER)
    return ~recording | filtered | facts.times(Fault.LYING_AGENT)


def _is_ridden_out(facts: Facts, outage: Times) -> bool:
    """Return True if a host was silent for less than the timeout. No node knows whether the clients noticed that."""
    is_silence = bool(outage & facts.times(Fault.FROZEN, Fault.NO_CARRIER))
    return is_silence and outage.seconds <= facts.configuration.timeout_s + RESOLUTION_S


def _each_period(times: Times) -> Iterator[Times]:
    return (Times([period]) for period in times)


def _text(outage: Times) -> str:
    return f"from {outage.begins[0]:.1f} s to {outage.ends[0]:.1f} s"
