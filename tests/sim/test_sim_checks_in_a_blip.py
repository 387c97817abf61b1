"""A health check that fails because its host has lost the network stops nothing while no peer can hear of it."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from tests.checker.trace import Seen
from tests.sim.runs.written_day import play_day, trace_without_findings

pytestmark = pytest.mark.slow

ANNOUNCED = "resources=vip+app clients=0 parts=bgp setup=init"


@pytest.mark.parametrize("cluster", ["nodes=2 witness=yes", "nodes=3"])
def test_service_runs_on_while_the_node_to_which_its_check_would_move_it_is_unheard(cluster: str) -> None:
    """The holder n1 orders the cluster's messages, so it receives its own at once."""
    trace = trace_without_findings(f"{cluster} {ANNOUNCED}; at 6s port 1 blocks until 9s port 1 forwards; safety 14s")
    assert 6 in trace.times(Seen.ADDRESS, node="n1")
    assert not [call for call in trace.entries(Seen.CALL, subject="app") if call.action == "stop" and call.begin_s < 9]


def test_failed_check_moves_the_service_at_once_if_the_peers_are_heard() -> None:
    trace = trace_without_findings(f"nodes=3 {ANNOUNCED}; at 6s sick 1; safety 10s")
    assert trace.entries(Seen.ADDRESS)[-1].begin_s < 7.2


def test_failed_check_counts_once_a_silent_bystander_is_declared_down() -> None:
    trace = trace_without_findings(f"nodes=3 {ANNOUNCED}; at 6s power 3; at 6s sick 1; safety 26s")
    assert [each.node for each in trace.entries(Seen.ADDRESS)] == ["n1", "n2"]


def test_simulated_check_of_a_bgp_session_passes_on_hosts_without_the_service() -> None:
    world = play_day(f"nodes=3 {ANNOUNCED}; safety 5s").world
    root = world.machines[NodeId(1)].node.controller.cib.root
    assert root.xpath("status//nvpair[@name='vip-check']/@value") == ["1", "1", "1"]
