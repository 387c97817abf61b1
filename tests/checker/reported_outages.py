"""Holds the outages that the history reports to those that a client had, according to the trace.

corner-cases.md lists the outages that no node can know. `_unseen_outage` and `_unseen_service` say when each case applies.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from tests.checker.configuration import Role
from tests.checker.facts import Facts
from tests.checker.times import Times, between, instants, union
from tests.checker.trace import Fault, Seen

RESOLUTION_S = 1
"""A client asks four times a second and needs an announcement, so shorter outages are not compared."""
ROUTE_RETRY_S = 4
"""A holder repeats a failed call to its provider within this time."""
_DAEMONS = ("engine", "manager", "keeper")


class ReportedOutage(NamedTuple):
    """An outage according to the history. It may have begun up to `uncertain_s` after `begin_s`."""

    begin_s: float
    end_s: float
    uncertain_s: float = 0


def disagreements(facts: Facts, address: str, reported: Sequence[ReportedOutage], until_s: float) -> Iterator[str]:
    """Yield a sentence for each outage that is missing or invented, or whose length is off by more than the tolerance."""
    served, tolerance_s = _served(facts, address), _monitor_interval_s(facts, address) + RESOLUTION_S
    unserved = Times([(0, until_s)]) - served
    possible = Times((each.begin_s, each.end_s) for each in reported)
    for outage in _each_period(unserved & between(served.begins, ())):
        knowable = outage - _unseen_outage(facts, address, outage)
        if knowable.seconds > RESOLUTION_S and not outage & possible:
            yield f"the outage of {address} {_text(outage)} is not reported"
        elif (missing_s := (knowable - possible).seconds) > tolerance_s:
            yield f"the outage of {address} {_text(outage)} is reported {missing_s:.1f} s too short"

    unseen_service = _unseen_service(facts, address)
    for each in reported:
        outage = Times([(each.begin_s + each.uncertain_s, each.end_s)])
        extra_s = (outage - unserved - unseen_service).seconds
        if extra_s > RESOLUTION_S and not Times([(each.begin_s, each.end_s)]) & unserved.extended(RESOLUTION_S):
            yield f"the reported outage of {address} {_text(outage)} did not happen"
        elif extra_s > tolerance_s:
            yield f"the reported outage of {address} {_text(outage)} is {extra_s:.1f} s too long"
    for earlier, later in pairwise(sorted(reported, key=lambda each: each.end_s)):
        if (twice_s := earlier.end_s - max(earlier.begin_s, later.begin_s)) > tolerance_s:
            yield f"{twice_s:.1f} s before {earlier.end_s:.1f} s are counted in two outages of {address}"


def _parts(facts: Facts, address: str) -> list[Role]:
    parts = [role for role in facts.related(Role(address)) if not facts.is_address(role)]
    return parts + [role for name, role in facts.configuration.followed.items() if name == address]


def _monitor_interval_s(facts: Facts, address: str) -> float:
    """Return the longest interval of the service's monitors and checks. A bare address has none: its keeper watches it."""
    configuration = facts.configuration
    watched = [*(part.resource for part in _parts(facts, address)), *configuration.checks]
    return max((configuration.monitor_intervals_s.get(name, 0) for name in watched), default=0)


def _served(facts: Facts, address: str) -> Times:
    """Return when the client reached a node that passed its checks, and ran everything that is tied to the address."""
    served = Times()
    for node in facts.nodes:
        here = facts.times(Seen.REACHED, node=node, subject=address) - facts.times(Fault.FROZEN, node=node)
        here -= facts.sick(Role(address), node)
        for part in _parts(facts, address):
            here &= facts.ready(part, node)
        served |= here
    return served


def _unseen_outage(facts: Facts, address: str, outage: Times) -> Times:
    """Return the part of a true outage of which no node can know."""
    timeout_s = facts.configuration.timeout_s
    # The holder was the last node to run, or the others stopped before they could miss it. Nobody has noted when it ended.
    stopped = {
        node: facts.times(Fault.FROZEN, node=node) | facts.times(Fault.DEAD, node=node, subject="manager")
        for node in facts.workers
    }
    unrecorded = (~union(~times for times in stopped.values())).touching(outage.first(timeout_s))
    unseen = Times((outage.begins[0], end_s) for end_s in unrecorded.ends) | facts.times(Fault.LAN_CUT, subject="client")
    for node in facts.workers:
        blocked = facts.times(Fault.NO_CARRIER, node=node) - facts.times(Seen.LINK_DOWN, node=node)
        silence = (blocked | facts.times(Fault.FROZEN, node=node)) & facts.active(Role(address), node)
        unseen |= silence - silence.touching(silence.after(timeout_s, facts.all_frozen))  # A paused peer misses nobody.
        maintained = facts.maybe("maintenance cluster", node) | facts.maybe(f"maintenance {node}", node)
        unfit = facts.sick(Role(address), node) | union(~facts.ready(part, node) for part in _parts(facts, address))
        unseen |= unfit & facts.active(Role(address), node) & maintained  # No check runs, and no monitor.
    return unseen


def _unseen_service(facts: Facts, address: str) -> Times:
    """Return when the client may have been served although no node could tell."""
    unseen = Times()
    for node in facts.workers:  # The kernel answers until the lease ends. For the others, the host is lost.
        held = facts.active(Role(address), node)
        engine, manager, keeper = (facts.times(Fault.HUNG, Fault.DEAD, node=node, subject=each) for each in _DAEMONS)
        unrecorded_ends = instants(held.ends) & manager
        unseen |= (manager | keeper | engine.touching(unrecorded_ends)) & held
    if address in facts.configuration.routed_addresses:  # Only the provider knows where the route points.
        unseen |= facts.times(Fault.BAD_CLOUD).extended(ROUTE_RETRY_S)
    return unseen


def _each_period(times: Times) -> Iterator[Times]:
    return (Times([period]) for period in times)


def _text(outage: Times) -> str:
    return f"from {outage.begins[0]:.1f} s to {outage.ends[0]:.1f} s"
