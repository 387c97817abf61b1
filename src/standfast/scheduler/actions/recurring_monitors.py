"""Schedules and cancels recurring operations such as monitors.

A recurring operation starts with its resource, and is cancelled when it is no longer configured for the resource's role.
"""

from __future__ import annotations

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.durations import interval_ms
from standfast.base.report import error
from standfast.scheduler.actions.action_table import (
    add_ordering,
    find_actions,
    find_actions_on_node,
    get_or_create_action,
    order_actions,
)
from standfast.scheduler.actions.operation_settings import find_op_config
from standfast.scheduler.cluster_model import Cluster, Node, Op, Resource, op_key
from standfast.scheduler.cluster_options import Role, parse_role
from standfast.scheduler.flags_and_policies import OPTIONAL, RESCHEDULE, RUNNABLE, Order

NON_RECURRING_TASKS = ("stop", "start", "demote", "promote", "reload-agent", "migrate_to", "migrate_from")
MANDATORY_ORDER_FLAGS = Order.FIRST_IMPLIES_THEN | Order.UNRUNNABLE_FIRST_BLOCKS


@dataclass(frozen=True, slots=True)
class RecurringOperation:
    """A recurring operation from a resource's configuration, such as a monitor.

    If `role` is UNKNOWN, the operation applies to every active role except Promoted.
    """

    name: str
    interval_ms: int
    role: Role
    key: str


def create_recurring_actions(cluster: Cluster, rsc: Resource) -> None:
    """Schedule, keep or cancel each recurring operation of a primitive, unless it is blocked or in maintenance."""
    if rsc.blocked or rsc.maintenance:
        return
    start: Op | None = None
    node = rsc.assigned
    if node is not None and not node.maintenance and (rsc.next_role != Role.STOPPED or not rsc.managed):
        start = get_or_create_action(cluster, rsc, "start", node, optional=True)
    for element in rsc.ops_xml:
        op = _parse_recurring_op(cluster, rsc, element)
        if op is None:
            continue
        if start is not None:
            _schedule_active_role_monitor(cluster, rsc, start, node, op)
        _schedule_stopped_role_monitor(cluster, rsc, node, op)


def _parse_recurring_op(cluster: Cluster, rsc: Resource, element: etree._Element) -> RecurringOperation | None:
    interval = interval_ms(element.get("interval"))
    if interval == 0:
        return None

    op_id, name = element.get("id") or "", element.get("name") or ""
    twins = (other for other in rsc.ops_xml if other.get("name") == name and other.get("id"))
    same = [other for other in twins if interval_ms(other.get("interval")) == interval]
    role = parse_role(element.get("role"))
    what = ""
    if not op_id:
        what = "Ignoring resource history entry without ID"
    elif name in NON_RECURRING_TASKS:
        what = f"Ignoring {op_id} because {name} action cannot be recurring"
    elif len(same) > 1:
        names = f"{same[1].get('id')} is duplicate of {same[0].get('id')}"
        what = f"Operation {names} (do not use same name and interval combination more than once per resource)"
    elif element.get("role") is not None and role == Role.UNKNOWN:
        what = f"Ignoring {op_id} role because {element.get('role')} is not a valid role"

    if what:
        cluster.add_report(error("scheduler.operation", what, where=op_id or rsc.id))
        return None
    if find_op_config(rsc, name, interval, include_disabled=False) is None:
        return None

    return RecurringOperation(name, interval, role, op_key(rsc.id, name, interval))


def _is_recurring_op_already_running(rsc: Resource, node: Node | None, key: str, start: Op) -> bool:
    """Return True if the recurring operation already runs on `node`, is unchanged, and its resource is not restarting."""
    if node is None or not start.flags & OPTIONAL:
        return False
    known = find_actions_on_node(rsc, key, node)
    return bool(known) and not any(op.flags & RESCHEDULE for op in known)


def _schedule_active_role_monitor(cluster: Cluster, rsc: Resource, start: Op, node: Node | None, op: RecurringOperation) -> None:
    if op.role == Role.STOPPED:
        return
    optional = _is_recurring_op_already_running(rsc, node, op.key, start)
    matches = rsc.next_role != Role.PROMOTED if op.role == Role.UNKNOWN else rsc.next_role == op.role
    if not matches:
        if optional:
            _cancel_monitor_of_other_role(cluster, rsc, node, op)
        return

    monitor = get_or_create_action(cluster, rsc, op.name, node, optional, op.interval_ms)
    if not start.flags & RUNNABLE or node is None or not node.online or node.unclean:
        monitor.flags &= ~RUNNABLE
    if rsc.next_role == Role.PROMOTED:
        monitor.meta["op_target_rc"] = "8"
    if node is None or rsc.managed:
        add_ordering(cluster, (rsc, "start"), monitor, MANDATORY_ORDER_FLAGS)
        add_ordering(cluster, (rsc, "reload-agent"), monitor, MANDATORY_ORDER_FLAGS)
        if rsc.next_role == Role.PROMOTED:
            add_ordering(cluster, (rsc, "promote"), monitor, Order.ORDERED | Order.UNRUNNABLE_FIRST_BLOCKS)
        elif rsc.role == Role.PROMOTED:
            add_ordering(cluster, (rsc, "demote"), monitor, Order.ORDERED | Order.UNRUNNABLE_FIRST_BLOCKS)


def _cancel_monitor_of_other_role(cluster: Cluster, rsc: Resource, node: Node | None, op: RecurringOperation) -> None:
    cancel = _new_cancel_action(cluster, rsc, op.name, op.interval_ms, node)
    after = ""
    if rsc.role in (Role.UNPROMOTED, Role.STARTED):
        after = {Role.PROMOTED: "promote", Role.STOPPED: "stop"}.get(rsc.next_role, "")
    elif rsc.role == Role.PROMOTED:
        after = "demote"
    if after:
        add_ordering(cluster, cancel, (rsc, after), Order.UNRUNNABLE_FIRST_BLOCKS)


def _schedule_stopped_role_monitor(cluster: Cluster, rsc: Resource, node: Node | None, op: RecurringOperation) -> None:
    """Schedule a recurring operation with role=Stopped on every node where the resource will not run."""
    if op.role != Role.STOPPED or not rsc.unique:
        return
    for other in cluster.nodes:
        known = find_actions_on_node(rsc, op.key, other)
        if other is node:
            if known:
                cancel = _new_cancel_action(cluster, rsc, op.name, op.interval_ms, node)
                if rsc.next_role in (Role.STARTED, Role.UNPROMOTED):
                    add_ordering(cluster, cancel, (rsc, "start"), Order.UNRUNNABLE_FIRST_BLOCKS)
            continue
        monitor = get_or_create_action(cluster, rsc, op.name, other, bool(known), op.interval_ms)
        monitor.meta["op_target_rc"] = "7"
        if rsc.managed:
            for probe in find_actions(rsc, "monitor", other):
                order_actions(probe, monitor, Order.UNRUNNABLE_FIRST_BLOCKS)
        _order_monitor_after_stops(cluster, rsc, other, monitor)
        if not other.online or other.unclean:
            monitor.flags &= ~RUNNABLE


def _order_monitor_after_stops(cluster: Cluster, rsc: Resource, node: Node, monitor: Op) -> None:
    for stop in find_actions_on_node(rsc, op_key(rsc.id, "stop"), node):
        if not stop.flags & OPTIONAL and not monitor.flags & OPTIONAL and not rsc.managed:
            monitor.flags |= OPTIONAL
        if not stop.flags & RUNNABLE:
            monitor.flags &= ~RUNNABLE
        if rsc.managed:
            add_ordering(cluster, stop, monitor, MANDATORY_ORDER_FLAGS)


def _new_cancel_action(cluster: Cluster, rsc: Resource, task: str, interval: int, node: Node | None) -> Op:
    """Create the action that cancels a recurring operation."""
    op = get_or_create_action(cluster, rsc, "cancel", node, optional=False, interval_ms=interval, key_task=task)
    op.task, op.cancel_task = "cancel", task
    op.meta.update(operation=task, interval=str(interval))
    return op


def schedule_cancel(cluster: Cluster, rsc: Resource, call_id: str | None, task: str, interval: int, node: Node) -> None:
    """Cancel a recurring operation that is no longer wanted, after the resource's stop if one is planned."""
    op = _new_cancel_action(cluster, rsc, task, interval, node)
    if call_id is not None:
        op.meta["call-id"] = call_id
    add_ordering(cluster, (rsc, "stop"), op, Order.ORDERED)
