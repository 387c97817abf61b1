"""The ban after a failed start of an address is lifted once an obstacle that was no fault of the node has gone."""

from __future__ import annotations

import pytest

from standfast.agents.ip.ip_effects import RunIpOperation
from standfast.base.exit_reasons import ReasonCode
from standfast.base.ids import US_PER_S
from standfast.base.operations import NativeOperationDone, Rc
from standfast.controller.node.failed_address_starts import FailedAddressStarts

START = RunIpOperation(7, "vip", "start", (("ip", "172.16.0.100"),), 20_000)
CHECKED_START = RunIpOperation(7, "vip", "start", (*START.parameters, ("check_link_status", "true")), 20_000)
FREE = NativeOperationDone(7, Rc.OK, "")
UNREADY = NativeOperationDone(7, Rc.NOT_INSTALLED, "no interface")
TAKEN = NativeOperationDone(7, 1, "172.16.0.100 is in use by aa:00:00:00:00:01: another host", reason_codes=(ReasonCode.IN_USE,))
DARK = NativeOperationDone(7, Rc.NOT_INSTALLED, "interface eth0 has no carrier", reason_codes=(ReasonCode.CUT_OFF,))


def failed_with(result):
    starts = FailedAddressStarts()
    starts.on_start_result(0, START, result)
    return starts


def test_failed_start_is_validated_every_two_seconds_until_it_is_forgotten():
    starts = failed_with(TAKEN)
    for due_us in (2 * US_PER_S, 4 * US_PER_S):
        assert starts.take_due_validations(due_us - 1, {"vip"}) == []
        (validation,) = starts.take_due_validations(due_us, {"vip"})
        assert (validation.action, validation.parameters) == ("validate-all", START.parameters)
    starts.forget("vip")
    assert starts.next_validation_us is None


def test_failed_start_without_a_ban_is_not_validated_and_is_forgotten_after_a_minute():
    starts = failed_with(TAKEN)
    assert starts.take_due_validations(30 * US_PER_S, ()) == []
    assert starts.take_due_validations(32 * US_PER_S, {"vip"})
    assert starts.take_due_validations(92 * US_PER_S, ()) == []
    assert starts.resources == ("vip",)
    assert starts.take_due_validations(94 * US_PER_S, ()) == []
    assert starts.next_validation_us is None


@pytest.mark.parametrize(
    ("failure", "validation", "may_retry"),
    [
        (TAKEN, FREE, True),
        (TAKEN, TAKEN, False),
        (TAKEN, UNREADY, False),
        (UNREADY, FREE, True),
        (UNREADY, TAKEN, True),
        (UNREADY, UNREADY, False),
        (DARK, FREE, True),
        (DARK, DARK, False),
    ],
)
def test_start_may_be_retried_once_its_own_obstacle_has_gone(failure, validation, may_retry):
    assert bool(failed_with(failure).reason_to_retry("vip", validation)) == may_retry


@pytest.mark.parametrize("result", [FREE, DARK, NativeOperationDone(8, 1, "Operation not permitted")])
def test_success_link_check_and_permanent_failure_end_the_validations(result):
    starts = failed_with(UNREADY)
    starts.on_start_result(0, CHECKED_START, result)
    assert (starts.next_validation_us, starts.reason_to_retry("vip", FREE)) == (None, "")
