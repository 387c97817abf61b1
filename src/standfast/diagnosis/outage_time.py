"""Predicts how long services would be down after the loss of a host.

The prediction combines the scheduler's recovery plans with the measured durations of past operations.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Mapping, Sequence
from graphlib import TopologicalSorter
from typing import Any, NamedTuple

from lxml import etree

from standfast.base.agent_names import FAILOVER_IP
from standfast.scheduler.plan_result import Action, ActionKind, Plan

_OPERATIONS_COUNTED_IN_OUTAGE = ("start", "stop", "promote", "demote", "migrate_to", "migrate_from")

RecoveryStep = tuple[str, str]
"""A recovery step that takes time: (resource, operation) or (node, "fencing")."""


class FailoverDelays(NamedTuple):
    """How long each part of the recovery is delayed, in milliseconds from the loss of a host.

    After `address_ms` a failover IP is up again. After `service_ms` other services may start. After `fencing_ms` the
    host may be fenced. A promotion also waits for `promotion_ms`.
    """

    address_ms: int
    service_ms: int
    fencing_ms: int
    promotion_ms: int = 0


class PredictedOutage(NamedTuple):
    """The predicted downtime of the service that is down longest.

    `unmeasured` names the operations whose duration has never been measured. If there are any, the real downtime may be longer.
    """

    cost_ms: int
    unmeasured: tuple[str, ...]


class OutageEstimator:
    """Predicts outage times by simulating the scheduler's plans with the measured durations of operations.

    `action_limits` says how many operations each node runs at once. `clones` names the services with several instances. Such a
    service counts as down only while its promoted instance is being replaced.
    """

    def __init__(
        self, durations_ms: Mapping[RecoveryStep, int], action_limits: Mapping[str, int], clones: Collection[str]
    ) -> None:
        self._took_ms = durations_ms
        self._action_limits = action_limits
        self._clones = clones

    def outage(self, plans: Sequence[Plan], delays: FailoverDelays) -> PredictedOutage:
        """Return the longest time for which any service is down while `plans` are carried out after the loss of a host.

        A service on the lost host is down from the start. A service on a surviving node is down only from the
        moment it is stopped.
        """
        cost_ms = 0
        begin_ms = 0
        unmeasured: dict[str, None] = {}
        out_since_ms: dict[str, int] = {}
        for plan in plans:
            spans = self._simulate_action_times(plan, begin_ms, delays)
            for action, start_ms, end_ms in spans:
                step = recovery_step_of(action)
                if step is None:
                    continue
                name, operation = step
                if step not in self._took_ms and action.agent != FAILOVER_IP:
                    unmeasured[f"{operation} of {name}"] = None
                is_single = name not in self._clones
                if operation == ("stop" if is_single else "demote"):
                    out_since_ms.setdefault(name, max(start_ms, delays.address_ms))
                elif operation == "promote" or (operation == "start" and is_single):
                    cost_ms = max(cost_ms, end_ms - out_since_ms.get(name, 0))
            begin_ms = max((end_ms for _, _, end_ms in spans), default=begin_ms)
        return PredictedOutage(cost_ms, tuple(unmeasured) if cost_ms else ())

    def _simulate_action_times(self, plan: Plan, begin_ms: int, delays: FailoverDelays) -> list[tuple[Action, int, int]]:
        """Return each action with the times at which it is ready and done, in the order in which the actions become ready."""
        actions = {action.id: action for action in plan.graph.actions}
        order = TopologicalSorter({action.id: action.inputs for action in actions.values()})
        order.prepare()
        done_ms: dict[int, int] = {}
        busy_until_ms: dict[str, list[int]] = {}
        ready: list[tuple[int, int]] = []
        spans = []
        while order.is_active():
            for number in order.get_ready():
                heapq.heappush(ready, (max((begin_ms, *(done_ms[other] for other in actions[number].inputs))), number))
            ready_ms, number = heapq.heappop(ready)
            action = actions[number]
            done_ms[number] = self._simulate_action_end_ms(action, ready_ms, delays, busy_until_ms.setdefault(action.node, []))
            spans.append((action, ready_ms, done_ms[number]))
            order.done(number)
        return spans

    def _simulate_action_end_ms(self, action: Action, ready_ms: int, delays: FailoverDelays, busy_until_ms: list[int]) -> int:
        """Return the simulated time at which `action` ends, given that its prerequisites are complete at `ready_ms`.

        A node runs only a limited number of operations at once, so the action may have to wait for a free slot.
        `busy_until_ms` is a heap of the end times of the operations on that node.
        """
        step = recovery_step_of(action)
        if step is None:
            return ready_ms
        took_ms = self._took_ms.get(step, 0)
        # A failover IP is up at `delays.address_ms` at the earliest, a delay that already includes its start and ARP probes.
        if action.agent == FAILOVER_IP:
            return max(delays.address_ms, ready_ms + took_ms if ready_ms else 0)
        if action.kind is ActionKind.CRM:
            return max(ready_ms, delays.fencing_ms) + took_ms
        start_ms = max(ready_ms, delays.service_ms, delays.promotion_ms if action.operation == "promote" else 0)
        if 0 < self._action_limits.get(action.node, 0) <= len(busy_until_ms):
            start_ms = max(start_ms, heapq.heappop(busy_until_ms))
        heapq.heappush(busy_until_ms, start_ms + took_ms)
        return start_ms + took_ms


def recovery_step_of(action: Action) -> RecoveryStep | None:
    """Return the recovery step that an action performs, or None if the action does not prolong an outage.

    A step is (resource, operation) or (node, "fencing").
    """
    if action.kind is ActionKind.CRM and action.operation == "stonith":
        return action.node, "fencing"
    if action.kind is ActionKind.RSC_OP and action.operation in _OPERATIONS_COUNTED_IN_OUTAGE and action.agent[0] != "stonith":
        return action.resource.partition(":")[0], action.operation
    return None


def operation_durations(root: etree._Element, fencings: Sequence[Mapping[str, Any]]) -> dict[RecoveryStep, int]:
    """Return the longest duration in milliseconds of each operation in the CIB status and the fencing history."""
    took = [
        (history.get("id", "").partition(":")[0], op.get("operation", ""), int(op.get("exec-time", "")))
        for history in root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource")
        for op in history.iterfind("lrm_rsc_op[@rc-code='0']")
        if op.get("exec-time", "").isdecimal()
    ]
    took += [
        (each["target"], "fencing", 1000 * (each["completed_s"] - each["began_s"]))
        for each in fencings
        if each["phase"] == "success" and each["action"] in ("reboot", "off") and each["delegate"]
    ]
    return {(name, operation): ms for name, operation, ms in sorted(took)}
