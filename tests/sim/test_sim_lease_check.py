"""Tests the simulator's check that each renewal extends the membership lease."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.engine.engine_contract import MembershipConfirmed
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.engine_invariants import InvariantViolated


def renew_twice_on_a_fast_clock(gain_us: int) -> None:
    """Show the check two renewals. The first ends at a time that rounds to the same simulated microsecond as the next one."""
    world = Cluster(1, QUIET, ready_ms=2000).world
    host = world.hosts[NodeId(1)]
    host.ppm = 500
    until_us = host.to_host_time_us(world.now_us) + host.engine.times.lease_us
    while host.to_simulation_time_us(until_us) != host.to_simulation_time_us(until_us + 1):
        until_us -= 1

    world.checks.told(host, MembershipConfirmed(until_us))
    world.checks.told(host, MembershipConfirmed(until_us + gain_us))


@pytest.mark.slow
def test_renewal_that_gains_one_microsecond_on_a_fast_clock_is_accepted() -> None:
    renew_twice_on_a_fast_clock(gain_us=1)


@pytest.mark.slow
@pytest.mark.parametrize("gain_us", [0, -1])
def test_renewal_that_gains_nothing_is_reported(gain_us: int) -> None:
    with pytest.raises(InvariantViolated, match="goes back"):
        renew_twice_on_a_fast_clock(gain_us)
