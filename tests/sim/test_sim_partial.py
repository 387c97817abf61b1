"""Tests that membership does not flap under seeded, lasting partial network faults. See docs/guarantees.md."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_contract import ViewInstalled
from standfast.engine.engine_effects import EngineEffect, ToClient
from tests.repeats import repeats
from tests.sim.guesses.__main__ import compare
from tests.sim.guesses.short_days import Day
from tests.sim.runs.partial_cut_run import Kind, PartialCutRun
from tests.sim.runs.run_plan import read
from tests.sim.world.checked_engines import CheckedEngines

STABLE_US = 2 * US_PER_S
CHANGES_A_MINUTE = 3


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "seeds", "for_s"), repeats([(3, 3, 15), (3, 24, 15), (5, 8, 12), (8, 3, 10)], quick=1))
def test_membership_stabilizes_within_two_seconds_after_any_set_of_links_is_cut(nodes: int, seeds: int, for_s: int) -> None:
    for seed in range(1, seeds + 1):
        was = PartialCutRun(seed, nodes, Kind.CUTS).run(for_s * US_PER_S)
        assert was.last_us <= STABLE_US, (seed, was)
        assert was.worst_in_a_minute <= CHANGES_A_MINUTE, (seed, was)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "nodes", "seeds", "for_s"),
    repeats(
        [
            (Kind.LOSS, 3, 2, 62),
            (Kind.LOSS, 2, 12, 120),
            (Kind.LOSS, 3, 12, 62),
            (Kind.LOSS, 5, 3, 62),
        ],
        quick=1,
    ),
)
def test_lossy_links_cause_at_most_three_membership_changes_a_minute(kind: Kind, nodes: int, seeds: int, for_s: int) -> None:
    for seed in range(1, seeds + 1):
        was = PartialCutRun(seed, nodes, kind, is_checked=False).run(for_s * US_PER_S)
        assert was.worst_in_a_minute <= CHANGES_A_MINUTE, (seed, was)


@pytest.mark.slow
@pytest.mark.parametrize("seed", repeats(range(1, 7), quick=1))
@pytest.mark.parametrize(("loss_there", "loss_back"), [(700, 700), (800, 800), (900, 0), (0, 900)])
def test_pair_on_a_very_lossy_link_stays_apart_until_the_link_recovers(loss_there: int, loss_back: int, seed: int) -> None:
    """At these rates, enough heartbeats arrive to rejoin, but too few to stay a member."""
    one, other = NodeId(1), NodeId(2)
    play = PartialCutRun(seed, 2, Kind.LOSS)
    lossy = play.world.network.lossy
    play._break = lambda *_: lossy.update({(one, other, 0): loss_there, (other, one, 0): loss_back})
    assert 0 < play.run(90 * US_PER_S).worst_in_a_minute <= CHANGES_A_MINUTE

    lossy.clear()
    play.world.run(3 * US_PER_S)
    assert [host.engine.members() for host in play.world.hosts.values()] == [(one, other)] * 2


@pytest.mark.slow
@pytest.mark.parametrize("seed", repeats(range(1, 21), quick=3))
def test_standby_that_loses_nearly_all_packets_does_not_split_the_two_healthy_nodes(seed: int) -> None:
    """One of them loses it first. The other may not then choose it, because no view can form over such a link."""
    plan = read(f"> cluster seed={seed} nodes=3 resources=vip+app setup=init addresses=1\n> at 4s lossy 2 960\n> safety 28s")
    costs = compare(Day("lossy standby", plan, 4_000), ()).with_all
    assert (costs.unserved_s, costs.stops) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("every_s", repeats([5, 2, 12], quick=1))
def test_two_nodes_on_a_flapping_link_rejoin_within_half_a_second(every_s: int) -> None:
    play = PartialCutRun(1, 2, Kind.CUTS)
    world, wires = play.world, ((NodeId(1), NodeId(2), 0), (NodeId(2), NodeId(1), 0))
    mended_us: list[int] = []

    def mend() -> None:
        for wire in wires:
            world.network.cuts.pop(wire, None)
        mended_us.append(world.now_us)

    def cut() -> None:
        for wire in wires:
            world.network.cut(*wire)
        world.at(1_500 * US_PER_MS, mend)
        world.at(every_s * US_PER_S, cut)

    together_us: list[int] = []
    world.listeners.append(
        lambda now_us, _, effect: (
            together_us.append(now_us)
            if isinstance(effect, ToClient) and isinstance(effect.event, ViewInstalled) and len(effect.event.view.members) == 2
            else None
        )
    )
    world.at(20 * US_PER_S, cut)
    play._break = lambda *_: None
    play.run(60 * US_PER_S)
    waits_us = [min(at_us - begun_us for at_us in together_us if at_us > begun_us) for begun_us in mended_us[:-1]]
    assert max(waits_us) <= 500 * US_PER_MS


@pytest.mark.parametrize("links", [2, 8])
def test_losing_all_links_but_one_causes_no_membership_change(links: int) -> None:
    world = CheckedEngines(3, 3, links)
    for node in world.hosts:
        world.start(node)
    world.run(US_PER_S)
    views: list[EngineEffect] = []
    world.listeners.append(
        lambda _, __, effect: (
            views.append(effect) if isinstance(effect, ToClient) and isinstance(effect.event, ViewInstalled) else None
        )
    )
    for left in range(links):
        for source, target, link in [(a, b, n) for a in world.hosts for b in world.hosts if a != b for n in range(links)]:
            if link != left:
                world.network.cut(source, target, link)
        world.broadcast(NodeId(1), b"1/1/%d" % left)
        world.run(700 * US_PER_MS)
        world.network.heal()
        world.run(300 * US_PER_MS if left % 2 else 0)
    assert views == []
    assert world.checks.unsettled(world.hosts) == ""
