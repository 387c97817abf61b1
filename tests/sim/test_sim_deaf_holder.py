"""A holder that hears a second holder yields if that one does not hear it, although no heartbeat shows the one-way cut."""

from __future__ import annotations

import pytest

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
