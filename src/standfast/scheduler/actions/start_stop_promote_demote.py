"""Creates the start, stop, promote and demote actions that bring primitives and groups to their assigned node and role."""

from __future__ import annotations

from collections.abc import Callable

from standfast.base.report import error, notice
from standfast.scheduler.actions.action_table import find_actions_on_node, get_or_create_action, get_or_create_rsc_pseudo_action
from standfast.scheduler.actions.current_locations import current_node_and_active_counts
from standfast.scheduler.actions.live_migration import can_migrate, create_migration
from standfast.scheduler.actions.recurring_monitors import create_recurring_actions
from standfast.scheduler.actions.unfencing import order_after_unfencing, order_stop_before_unfencing
from standfast.scheduler.cluster_model import Cluster, Node, Resource, op_key
from standfast.scheduler.cluster_options import Role, is_true
from standfast.scheduler.flags_and_policies import (
    ALWAYS_IN_GRAPH,
    MIGRATION_ABORT,
    OPTIONAL,
    PSEUDO,
    RUNNABLE,
    MultipleActivePolicy,
    Order,
)


def _is_expected_active_node(rsc: Resource, node: Node | None) -> bool:
    """Return True if `node` is the one node where a resource that is active on several may keep running.

    This applies only with multiple-active=stop_unexpected, which spares the instance on the assigned node. If that node has
    no instance, the resource needs a real start there. Pacemaker omits that start, and runs what is ordered after it.
    """
    is_assigned = rsc.next_role > Role.STOPPED and rsc.assigned is node
    return rsc.stop_unexpected and rsc.restarting and is_assigned and node in rsc.active_nodes


def _schedule_stop(cluster: Cluster, rsc: Resource, _node: Node | None, optional: bool) -> None:
    for current in rsc.active_nodes:
        if _is_expected_active_node(rsc, current):
            continue
        if rsc.migration_target is not None:
            if current is rsc.migration_target and current is rsc.assigned:
                continue
            optional = False
        stop = get_or_create_action(cluster, rsc, "stop", current, optional)
        if rsc.assigned is None:
            stop.reason = "node availability"
        elif rsc.restarting and rsc.stop_unexpected:
            stop.reason = "being multiply active"
        if not rsc.managed:
            stop.flags &= ~RUNNABLE
        order_stop_before_unfencing(cluster, rsc, stop, current)


def _schedule_start(cluster: Cluster, rsc: Resource, node: Node | None, optional: bool) -> None:
    start = get_or_create_action(cluster, rsc, "start", node, optional=True)
    if node is not None:
        order_after_unfencing(cluster, rsc, node, start, Order.FIRST_IMPLIES_THEN)
    if start.flags & RUNNABLE and not optional:
        start.flags &= ~OPTIONAL
    if _is_expected_active_node(rsc, node):
        start.flags |= PSEUDO


def _schedule_promote(cluster: Cluster, rsc: Resource, node: Node | None, optional: bool) -> None:
    starts = find_actions_on_node(rsc, op_key(rsc.id, "start"), node)
    if all(start.flags & RUNNABLE for start in starts):
        promote = get_or_create_action(cluster, rsc, "promote", node, optional)
        if _is_expected_active_node(rsc, node):
            promote.flags |= PSEUDO
    else:
        for promote in find_actions_on_node(rsc, op_key(rsc.id, "promote"), node):
            promote.flags &= ~RUNNABLE


def _schedule_demote(cluster: Cluster, rsc: Resource, _node: Node | None, optional: bool) -> None:
    for current in rsc.active_nodes:
        if not _is_expected_active_node(rsc, current):
            get_or_create_action(cluster, rsc, "demote", current, optional)


_S, _R, _U, _P = Role.STOPPED, Role.STARTED, Role.UNPROMOTED, Role.PROMOTED
# Maps (current role, target role) to the intermediate role, if there is one.
_INTERMEDIATE_ROLES = {(_S, _P): _U, (_U, _R): _S, (_P, _S): _U, (_P, _R): _U} | {(Role.UNKNOWN, wanted): _S for wanted in Role}
# Maps (current role, next role) to the function that creates the action. Pairs that are missing need no action.
_ROLE_CHANGE_ACTIONS: dict[tuple[Role, Role], Callable[[Cluster, Resource, Node | None, bool], None]] = {
    (Role.UNKNOWN, _S): _schedule_stop,
    (_S, _R): _schedule_start,
    (_S, _U): _schedule_start,
    (_R, _S): _schedule_stop,
    (_R, _P): _schedule_promote,
    (_U, _S): _schedule_stop,
    (_U, _P): _schedule_promote,
    (_P, _U): _schedule_demote,
}


def _schedule_role_change(cluster: Cluster, rsc: Resource, role: Role, wanted: Role, node: Node | None, optional: bool) -> Role:
    """Create the actions for one role change from `role` towards `wanted`, and return the role that is reached."""
    following = _INTERMEDIATE_ROLES.get((role, wanted), wanted)
    step = _ROLE_CHANGE_ACTIONS.get((role, following))
    if step is None:
        return wanted
    step(cluster, rsc, node, optional)
    return following


def _is_blocked_by_failure(rsc: Resource) -> bool:
    """Return True if the resource is blocked and its dependents must stop. One that is only unrunnable still serves them."""
    return rsc.blocked and not rsc.unrunnable


def _schedule_restart(cluster: Cluster, rsc: Resource, current: Node | None, need_stop: bool, need_promote: bool) -> None:
    """Create the actions that restart a resource: down to Stopped, and back up to its current role.

    The actions are optional unless `need_stop` is set, or `need_promote` for the promotion. Ordering constraints may
    make them required later.
    """
    rsc.restarting = True
    role = rsc.role
    while role != Role.STOPPED:
        role = _schedule_role_change(cluster, rsc, role, Role.STOPPED, current, optional=not need_stop)
    while rsc.role <= rsc.next_role and role != rsc.role and not _is_blocked_by_failure(rsc):
        promotes = need_promote and role > Role.STOPPED
        role = _schedule_role_change(cluster, rsc, role, rsc.role, rsc.assigned, optional=not (need_stop or promotes))
    rsc.restarting = False


def create_primitive_actions(cluster: Cluster, rsc: Resource) -> None:
    """Create all actions of a primitive except probes and cleanups."""
    if rsc.next_role == Role.UNKNOWN:
        rsc.next_role = Role.STOPPED if rsc.assigned is None else Role.STARTED
    current, count, clean = current_node_and_active_counts(rsc)
    for source in reversed(rsc.dangling_sources):
        # A live migration reached its target but left the resource active on its source, so stop it there.
        get_or_create_action(cluster, rsc, "stop", source, optional=False).flags |= MIGRATION_ABORT
    moving = current is not None and rsc.assigned is not None and current is not rsc.assigned and rsc.next_role >= Role.STARTED
    migrate = moving and current is not None and can_migrate(rsc, current)
    need_stop = moving
    twice = False
    if rsc.migration_source is None and rsc.migration_target is None:
        twice = (count if rsc.needs_fencing else clean) > 1
    elif not (migrate and count == 2 and current is rsc.migration_source and rsc.assigned is rsc.migration_target):
        cluster.add_report(notice("scheduler.migration", f"{rsc.id} is recovered", "its migration can't continue", where=rsc.id))
        need_stop = True
        rsc.migration_source = rsc.migration_target = None
        migrate = False

    rsc.stop_unexpected = False
    if twice:
        need_stop = _handle_multiple_active(cluster, rsc, count) or need_stop
    if rsc.start_pending:
        get_or_create_action(cluster, rsc, "start", rsc.assigned, optional=True).flags |= ALWAYS_IN_GRAPH
    need_promote = False
    if not moving:
        if rsc.failed:
            need_stop = need_stop or rsc.stop_if_failed
            need_promote = not rsc.stop_if_failed and rsc.next_role == Role.PROMOTED
        elif _is_blocked_by_failure(rsc):
            need_stop = True
        elif rsc.role > Role.STARTED and current is not None and rsc.assigned is not None:
            start = get_or_create_action(cluster, rsc, "start", rsc.assigned, optional=True)
            need_stop = need_stop or not start.flags & OPTIONAL

    _schedule_restart(cluster, rsc, current, need_stop, need_promote)
    role = rsc.role
    while role != rsc.next_role:
        role = _schedule_role_change(cluster, rsc, role, rsc.next_role, rsc.assigned, optional=False)
    create_recurring_actions(cluster, rsc)
    if migrate and current is not None:
        create_migration(cluster, rsc, current)


MULTIPLE_ACTIVE_POLICY_TEXT = {
    MultipleActivePolicy.STOP_ONLY: "shutting it down",
    MultipleActivePolicy.STOP_START: "attempting recovery",
    MultipleActivePolicy.BLOCK: "waiting for an administrator",
    MultipleActivePolicy.STOP_UNEXPECTED: "stopping unexpected instances",
}


def _handle_multiple_active(cluster: Cluster, rsc: Resource, active_node_count: int) -> bool:
    what = f"{rsc.agent[0] or 'Untyped'} resource {rsc.id} might be active on {active_node_count} nodes"
    cluster.add_report(error("scheduler.active-twice", f"{what} ({MULTIPLE_ACTIVE_POLICY_TEXT[rsc.multiple_active]})"))
    rsc.stop_unexpected = rsc.multiple_active == MultipleActivePolicy.STOP_UNEXPECTED
    return rsc.multiple_active in (MultipleActivePolicy.STOP_START, MultipleActivePolicy.STOP_UNEXPECTED)


def create_group_actions(cluster: Cluster, group: Resource) -> None:
    """Create the actions of the group's members, and the group's own pseudo-actions."""
    for member in group.children:
        member.variant_methods().create_actions(cluster, member)
    tasks = ["start", "running", "stop", "stopped"]
    if is_true(group.meta.get("promotable")):
        tasks += ["demote", "demoted", "promote", "promoted"]
    for task in tasks:
        get_or_create_rsc_pseudo_action(cluster, group, task)
