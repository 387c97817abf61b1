"""Tests when the results of failover IPs show that a node was cut off during a split."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from standfast.base import exit_reasons
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.ids import NodeId
from standfast.base.operations import Rc
from standfast.controller.rejoin.merge import Merge
from standfast.controller.rejoin.rejoining import Rejoining

NO_CARRIER = exit_reasons.no_carrier_reason("eth0")


def record(
    node: Rejoining, resource: str, action: str, rc: int, reason: ExitReason = NO_EXIT_REASON, *, is_alone: bool = True
) -> None:
    request = Mock(resource=resource, action=action, transition_key="", agent=Mock(type="IPaddr2"))
    node.on_result(Mock(request=request, rc=rc, reason="any words", reason_codes=reason.codes), has_peers=not is_alone)


@pytest.mark.parametrize(
    "reason",
    [
        NO_CARRIER,
        exit_reasons.interface_gone_reason("eth0"),
        exit_reasons.interface_down_reason("eth0"),
        exit_reasons.no_host_answers_reason("eth0", "10.0.0.1"),
    ],
)
def test_node_counts_as_cut_off_until_it_has_rejoined(reason: ExitReason) -> None:
    node = Rejoining(NodeId(1), Merge())
    record(node, "vip", "start", Rc.DEGRADED, reason)
    record(node, "vip", "monitor", Rc.NOT_RUNNING, exit_reasons.address_in_use_reason("10.0.0.9", "02:00:00:00:00:02"))
    record(node, "vip", "stop", Rc.OK)
    assert node.is_cut_off
    node.on_manager_absent(NodeId(1))
    node.announce(0, have_peers_kept_running=True)
    assert not node.is_cut_off


@pytest.mark.parametrize("working", ["vip", "second-vip"])
def test_node_with_a_working_address_does_not_count_as_cut_off(working: str) -> None:
    node = Rejoining(NodeId(1), Merge())
    record(node, "vip", "start", Rc.DEGRADED, NO_CARRIER)
    record(node, working, "monitor", Rc.OK)
    assert not node.is_cut_off


def test_address_that_moved_away_before_the_split_does_not_count() -> None:
    node = Rejoining(NodeId(1), Merge())
    record(node, "vip", "monitor", Rc.UNKNOWN_ERROR, NO_CARRIER, is_alone=False)
    record(node, "vip", "stop", Rc.OK, is_alone=False)
    assert not node.is_cut_off
