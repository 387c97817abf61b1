"""Tests when the results of failover IPs show that a node was cut off during a split."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from standfast.base import exit_reasons
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.operations import Rc
from standfast.controller.rejoin.cut_off_addresses import CutOffAddresses

NO_CARRIER = exit_reasons.no_carrier_reason("eth0")


def record(
    addresses: CutOffAddresses, resource: str, action: str, rc: int, reason: ExitReason = NO_EXIT_REASON, *, is_alone: bool = True
) -> None:
    request = Mock(resource=resource, action=action, agent=Mock(type="IPaddr2"))
    addresses.on_result(Mock(request=request, rc=rc, reason="any words", reason_codes=reason.codes), is_alone=is_alone)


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
    addresses = CutOffAddresses()
    record(addresses, "vip", "start", Rc.DEGRADED, reason)
    record(addresses, "vip", "monitor", Rc.NOT_RUNNING, exit_reasons.address_in_use_reason("10.0.0.9", "02:00:00:00:00:02"))
    record(addresses, "vip", "stop", Rc.OK)
    assert addresses.are_all_cut_off
    addresses.on_rejoined()
    assert not addresses.are_all_cut_off


@pytest.mark.parametrize("working", ["vip", "second-vip"])
def test_node_with_a_working_address_does_not_count_as_cut_off(working: str) -> None:
    addresses = CutOffAddresses()
    record(addresses, "vip", "start", Rc.DEGRADED, NO_CARRIER)
    record(addresses, working, "monitor", Rc.OK)
    assert not addresses.are_all_cut_off


def test_address_that_moved_away_before_the_split_does_not_count() -> None:
    addresses = CutOffAddresses()
    record(addresses, "vip", "monitor", Rc.UNKNOWN_ERROR, NO_CARRIER, is_alone=False)
    record(addresses, "vip", "stop", Rc.OK, is_alone=False)
    assert not addresses.are_all_cut_off
