"""Tests of when a missing node may be fenced, and of the reason that is given while it may not."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.controller.present_managers import FencingGracePeriod, PresentManagers
from standfast.engine.engine_contract import NodesDeclaredLost, Quorum, View, ViewId


def patience(*members: int) -> FencingGracePeriod:
    managers = PresentManagers(NodeId(1), names={NodeId(n): f"n{n}" for n in (1, 2, 3)})
    view = View(ViewId(1, NodeId(1)), tuple(map(NodeId, members)))
    managers.install(0, view, Quorum(quorate=True, votes=len(members), votes_needed=1, expected_votes=3, reason=""))
    return FencingGracePeriod(managers)


def test_missing_node_may_be_fenced_at_once_if_the_engine_sends_no_lost_node_reports() -> None:
    one = patience(1, 3)
    assert one.reason_to_delay_fencing("2", "n2") == ""
    assert one.nodes_not_yet_fenceable == ()


def test_missing_node_may_be_fenced_only_after_the_engine_reports_it_lost() -> None:
    one = patience(1, 3)
    assert not one.on_lost_nodes(NodesDeclaredLost(()))
    assert one.reason_to_delay_fencing("2", "n2") == "n2 is lost: it will be fenced unless it returns shortly"
    assert one.nodes_not_yet_fenceable == ("n2",)
    assert one.on_lost_nodes(NodesDeclaredLost((NodeId(2),))), "whoever waited has to plan again"
    assert one.reason_to_delay_fencing("2", "n2") == ""
    assert not one.on_lost_nodes(NodesDeclaredLost((NodeId(2),))), "once"


def test_current_member_may_be_fenced_without_a_grace_period() -> None:
    one = patience(1, 2, 3)
    one.on_lost_nodes(NodesDeclaredLost(()))
    assert one.reason_to_delay_fencing("2", "n2") == ""


def test_isolated_host_fences_no_node_until_its_isolation_ends() -> None:
    one = patience(1)
    one.on_lost_nodes(NodesDeclaredLost((NodeId(2), NodeId(3)), "eth0 has no carrier"))
    assert (
        one.reason_to_delay_fencing("2", "n2") == "n2 is not fenced from here: this host itself is cut off (eth0 has no carrier)"
    )
    assert one.nodes_not_yet_fenceable == ("n2", "n3")
    assert one.on_lost_nodes(NodesDeclaredLost((NodeId(2), NodeId(3))))
    assert one.reason_to_delay_fencing("2", "n2") == ""
