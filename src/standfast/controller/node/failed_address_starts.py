"""Lifts the ban after a failed start of a failover IP, once an obstacle that was no fault of the node has gone."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace
from typing import NamedTuple

from standfast.agents.ip.ip_effects import RunIpOperation
from standfast.base.cib_values import is_true
from standfast.base.exit_reasons import ReasonCode
from standfast.base.ids import US_PER_S
from standfast.base.operations import NativeOperationDone, Rc

VALIDATION_INTERVAL_US = 2 * US_PER_S

LATE_BAN_US_MAX = 60 * US_PER_S
"""How long a failed start is remembered without a ban. A coordinator that hangs for up to 30 s still writes its fail count."""


class _FailedStart(NamedTuple):
    start: RunIpOperation
    was_in_use: bool
    due_us: int
    banned_us: int
    """When the start failed, or its ban was last seen."""


class FailedAddressStarts:
    """The failed starts that are validated again and again, until a start would succeed.

    A failed start bans a resource from its node until an administrator cleans up. That is wrong if another host had the address
    for a while, such as keepalived during a migration. It is also wrong if this host was not ready: it lacked its own address in
    that network, or its keeper was not running.

    A dark link normally fails no start (agents/ip/reach.py). With `check_link_status=true` it does, and the ban stays.

    A validation reuses the id of the failed start, which the executor is done with.

    Invariant: there is at most one entry for each resource, and none for a resource that has started since.
    """

    def __init__(self) -> None:
        self._failed: dict[str, _FailedStart] = {}

    @property
    def next_validation_us(self) -> int | None:
        return min((failed.due_us for failed in self._failed.values()), default=None)

    @property
    def resources(self) -> tuple[str, ...]:
        return tuple(self._failed)

    def was_address_in_use(self, resource: str) -> bool:
        return resource in self._failed and self._failed[resource].was_in_use

    def on_start_result(self, now_us: int, start: RunIpOperation, result: NativeOperationDone) -> None:
        self.forget(start.resource)
        was_in_use = result.rc == Rc.UNKNOWN_ERROR and ReasonCode.IN_USE in result.reason_codes
        checks_link = is_true(dict(start.parameters).get("check_link_status", ""))
        is_ban_wanted = checks_link and ReasonCode.CUT_OFF in result.reason_codes
        was_host_unready = result.rc == Rc.NOT_INSTALLED and not is_ban_wanted
        if was_in_use or was_host_unready:
            self._failed[start.resource] = _FailedStart(start, was_in_use, now_us + VALIDATION_INTERVAL_US, now_us)

    def forget(self, resource: str) -> None:
        self._failed.pop(resource, None)

    def take_due_validations(self, now_us: int, banned: Container[str]) -> list[RunIpOperation]:
        """Return the validations that are due for the `banned` resources, and forget the starts that have long had no ban."""
        due = {resource: failed for resource, failed in self._failed.items() if now_us >= failed.due_us}
        for resource, failed in due.items():
            banned_us = now_us if resource in banned else failed.banned_us
            self._failed[resource] = failed._replace(due_us=now_us + VALIDATION_INTERVAL_US, banned_us=banned_us)
            if now_us - banned_us > LATE_BAN_US_MAX:
                self.forget(resource)
        return [replace(failed.start, action="validate-all") for resource, failed in due.items() if resource in banned]

    def reason_to_retry(self, resource: str, validation: NativeOperationDone) -> str:
        """Return why the start may be tried again, or "" if the result of the validation shows that it may not.

        The entry stays, because the lifting of the ban can get lost while the members resynchronize the CIB.
        """
        if resource not in self._failed:
            return ""
        if self._failed[resource].was_in_use:
            return "no other host has its address any more" if validation.rc == Rc.OK else ""
        # If the address runs on another node now, the answer of that node shows that this host is ready.
        return "this host is ready for it" if validation.rc == Rc.OK or ReasonCode.IN_USE in validation.reason_codes else ""
