"""A holder that hears a second holder yields if that one does not hear it, although no heartbeat shows the one-way cut."""

from __future__ import annotations

import pytest

from tests.checker.times import Times
from tests.checker.trace import Seen
from tests.sim.runs.written_day import play_day

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("deaf", "hearing"), [(1, 2), (2, 1)])
def test_holder_yields_to_a_deaf_holder_whose_engine_has_no_session_with_it(deaf: int, hearing: int) -> None:
    world = play_day(f"""nodes=2 policy=ignore clients=1; at 3s cut 1 2 until 7s mend 1 2; at 4s kill-engine {deaf}
        at 7s cut {hearing} -> {deaf}; safety 40s""").world
    trace = world.recorder.trace
    assert 6 in trace.times(Seen.ADDRESS, node="n1") & trace.times(Seen.ADDRESS, node="n2")
    assert [node for node, machine in world.machines.items() if machine.kernel.held] == [deaf]


@pytest.mark.parametrize(("nodes", "cuts"), [(2, "at 5s cut A -> B"), (3, "at 5s cut A -> B; at 5s cut C -> B")])
def test_clients_stay_with_the_holder_if_a_host_boots_that_hears_no_peer_and_knows_no_neighbour(nodes: int, cuts: str) -> None:
    """Neither node may give the address up (ADR 0004), so the holder answers each announcement of the newcomer."""
    run = play_day(f"nodes={nodes} policy=ignore clients=1; at 3s cast vip; at 3s power B until 5s start B; {cuts}; safety 35s")
    trace = run.world.recorder.trace
    holder, newcomer = trace.entries(Seen.ADDRESS)
    assert 34 in trace.times(Seen.ADDRESS, node=newcomer.node)
    assert [each.node for each in trace.entries(Seen.REACHED)] == [holder.node]


@pytest.mark.parametrize(("holder", "deaf", "third"), [(1, 3, 2), (2, 1, 3)])
def test_majority_keeps_its_address_and_clients_beside_a_host_that_boots_deaf(holder: int, deaf: int, third: int) -> None:
    """From seed 27110139. The MACs follow the node ids, and must not matter, because the deaf node never yields."""
    run = play_day(f"""nodes=3 policy=ignore clients=1; at 3s power {deaf} until 6s start {deaf}
        at 4s standby {holder} {third} on; at 6s cut {holder} -> {deaf}; at 6s cut {third} -> {deaf}; safety 25s""")
    trace = run.world.recorder.trace
    assert 24 in trace.times(Seen.ADDRESS, node=f"n{deaf}")
    assert not Times([(6, 25)]) - trace.times(Seen.ADDRESS, node=f"n{holder}")
    assert not trace.times(Seen.REACHED, node=f"n{deaf}") & Times([(6, 25)])


def test_majority_that_has_seen_a_split_does_not_yield_to_a_host_that_receives_nothing() -> None:
    """After a split the holder has a lower precedence, which must count only against a node that answers it."""
    run = play_day("""nodes=3 policy=ignore clients=1; at 3s power 1 until 12s start 1; at 4s standby 2 3 on
        at 5s power 3 until 7s start 3; at 12s cut 2 -> 1; at 12s cut 3 -> 1; at 12s lan-cut 100 -> 1; safety 25s""")
    trace = run.world.recorder.trace
    assert 24 in trace.times(Seen.ADDRESS, node="n1")
    assert list(Times([(5, 25)]) - trace.times(Seen.REACHED, node="n2")) == []
