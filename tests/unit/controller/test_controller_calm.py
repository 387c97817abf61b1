"""The hold-down time of a rejoined node depends on how long the node stayed up before."""

from __future__ import annotations

from standfast.base.node_attributes import FAILBACK_AFTER_ATTRIBUTE, format_failback_attribute
from standfast.controller.rejoin.rejoining import failback_delay_s
from standfast.controller.status_records import HOLD_DOWN_S, HOLD_DOWN_S_MAX
from standfast.scheduler.unpack.node_online_standby_maintenance import failback_delay_end_s


def test_failback_delay_is_twice_the_nodes_previous_uptime_within_fixed_limits() -> None:
    waits_s = [failback_delay_s(whole_s) for whole_s in (0, 5, 45, 300, 1_000, 7_200, 10)]
    assert waits_s == [HOLD_DOWN_S, HOLD_DOWN_S, 90, 600, HOLD_DOWN_S_MAX, HOLD_DOWN_S, HOLD_DOWN_S]


def test_failback_delay_is_ignored_once_the_configuration_epoch_has_changed() -> None:
    attributes = {FAILBACK_AFTER_ATTRIBUTE: format_failback_attribute(1_800_000_000, 7)}
    assert failback_delay_end_s(attributes, "7") == 1_800_000_000
    assert failback_delay_end_s(attributes, "8") == 0
    assert failback_delay_end_s({}, "7") == failback_delay_end_s({FAILBACK_AFTER_ATTRIBUTE: "soon"}, "7") == 0
