"""Creates the implicit orderings: stop before start, group members in sequence, and pseudo-actions around instances.

A resource that runs inside a VM or container is ordered with the resource for that VM or container (its launcher). An action
on a Pacemaker Remote node is ordered with the connection to that node (Pacemaker: lib/pacemaker/pcmk_sched_remote.c).
"""

from __future__ import annotations

from enum import Enum, auto

from standfast.base.cib_values import INFINITY
from standfast.scheduler.actions.action_table import (
    add_ordering,
    fence_node,
    find_newest_action,
    must_wait_for_reconnect,
    order_actions,
    order_tasks,
)
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.actions.unfencing import order_restart_around_unfencing
from standfast.scheduler.apply_orderings import CHANGED_FIRST, CHANGED_THEN, update_action_for_orderings, update_ordered_actions
from standfast.scheduler.cluster_model import Cluster, Node, Op, Replica, Resource, Variant
from standfast.scheduler.cluster_options import Role, is_true
from standfast.scheduler.constraints.colocation_constraints import new_colocation
from standfast.scheduler.flags_and_policies import OPTIONAL, PSEUDO, RUNNABLE, Order
from standfast.scheduler.placement.choose_node import assign_resource
from standfast.scheduler.placement.colocation_scores import resource_that_determines_role
from standfast.scheduler.placement.instance_placement import find_instance_on_same_node, instance_number, instances_of
from standfast.scheduler.placement.score_changes import ban
from standfast.scheduler.placement.utilization import order_starts_after_capacity_freed, uses_utilization


def create_primitive_constraints(cluster: Cluster, rsc: Resource) -> None:
    """Create the implicit orderings of a primitive. An unmanaged primitive has none."""
    if not rsc.managed:
        return
    order_tasks(cluster, rsc, "stop", rsc, "start", Order.ORDERED | Order.FIRST_IMPLIES_THEN | Order.INTERMEDIATE_STOP)
    if rsc.outermost_parent().promotable or rsc.role > Role.UNPROMOTED:
        order_tasks(cluster, rsc, "demote", rsc, "stop", Order.PROMOTED_THEN_IMPLIES_FIRST)
        order_tasks(cluster, rsc, "start", rsc, "promote", Order.UNRUNNABLE_FIRST_BLOCKS)
    # Order the deletion of a resource's operation history before a probe of the resource on the same node.
    # As in any ordering with THEN_CANCELS_FIRST, the first action (the deletion) is cancelled if the probe must run.
    order_tasks(cluster, rsc, "lrm_delete", rsc, "monitor", Order.IF_ON_SAME_NODE | Order.THEN_CANCELS_FIRST)
    order_restart_around_unfencing(cluster, rsc)
    if rsc.utilization and uses_utilization(cluster):
        order_starts_after_capacity_freed(cluster, rsc)
    _add_vm_or_container_constraints(cluster, rsc)
    if rsc.connection or rsc.fence_device:
        _ban_from_remote_nodes(cluster, rsc)


def create_group_constraints(cluster: Cluster, group: Resource) -> None:
    """Create a group's implicit constraints: between its members, and between the members and the group's pseudo-actions."""
    order_tasks(cluster, group, "stop", group, "stopped", Order.UNRUNNABLE_FIRST_BLOCKS)
    order_tasks(cluster, group, "stopped", group, "start", Order.ORDERED)
    order_tasks(cluster, group, "start", group, "running", Order.UNRUNNABLE_FIRST_BLOCKS)
    promotable = group.outermost_parent().promotable
    previous: Resource | None = None
    last_active: Resource | None = None
    for member in group.children:
        _add_group_member_constraints(cluster, group, member, previous, promotable)
        if member.active_nodes:
            if group.ordered and previous is not None and not previous.active_nodes and last_active is not None:
                order_tasks(cluster, member, "stop", last_active, "stop", Order.ORDERED)
            last_active = member
        previous = member


def _add_group_member_constraints(
    cluster: Cluster, group: Resource, member: Resource, previous: Resource | None, promotable: bool
) -> None:
    member.variant_methods().internal_constraints(cluster, member)
    down, after_down = Order.THEN_IMPLIES_FIRST_GRAPHED, Order.FIRST_IMPLIES_THEN_GRAPHED
    up = Order.UNRUNNABLE_FIRST_BLOCKS | Order.FIRST_IMPLIES_THEN | Order.FIRST_IMPLIES_THEN_GRAPHED
    if previous is None:
        if group.ordered:
            down |= Order.ORDERED
            after_down = Order.FIRST_IMPLIES_THEN
    elif group.colocated:
        new_colocation(cluster, "#group-members", INFINITY, member, previous, influence=member.critical, explicit=False)

    if promotable:
        order_tasks(cluster, group, "demote", member, "demote", down)
        order_tasks(cluster, member, "demote", group, "demoted", after_down)
        order_tasks(cluster, member, "promote", group, "promoted", up)
        order_tasks(cluster, group, "promote", member, "promote", Order.THEN_IMPLIES_FIRST_GRAPHED)

    order_tasks(cluster, group, "stop", member, "stop", down)
    order_tasks(cluster, member, "stop", group, "stopped", after_down)
    order_tasks(cluster, group, "start", member, "start", Order.THEN_IMPLIES_FIRST_GRAPHED)
    order_tasks(cluster, member, "start", group, "running", up)
    if not group.ordered:
        flags = Order.FIRST_IMPLIES_THEN | Order.UNRUNNABLE_FIRST_BLOCKS | Order.THEN_IMPLIES_FIRST_GRAPHED
        for task in ("start", "promote") if promotable else ("start",):
            order_tasks(cluster, group, task, member, task, flags)
    elif previous is None:
        for task in ("start", "promote") if promotable else ("start",):
            order_tasks(cluster, group, task, member, task, Order.NONE)
    else:
        _order_after_previous_member(cluster, member, previous, promotable)


def _order_after_previous_member(cluster: Cluster, member: Resource, previous: Resource, promotable: bool) -> None:
    order_tasks(cluster, previous, "start", member, "start", Order.FIRST_IMPLIES_THEN | Order.UNRUNNABLE_FIRST_BLOCKS)
    order_tasks(cluster, member, "stop", previous, "stop", Order.ORDERED | Order.INTERMEDIATE_STOP)
    if member.active_nodes and not previous.active_nodes:
        # This member is active although its predecessor is not, so it must stop before the predecessor starts.
        order_tasks(cluster, member, "stop", previous, "start", Order.THEN_IMPLIES_FIRST | Order.UNRUNNABLE_FIRST_BLOCKS)
    if promotable:
        order_tasks(cluster, previous, "promote", member, "promote", Order.FIRST_IMPLIES_THEN | Order.UNRUNNABLE_FIRST_BLOCKS)
        order_tasks(cluster, member, "demote", previous, "demote", Order.ORDERED)


BUNDLE_CONNECTION_COLOCATION_SCORE = 10_000


def _add_vm_or_container_constraints(cluster: Cluster, rsc: Resource) -> None:
    """Make a resource start after, stop before and run with the VM or container resource that it runs in.

    If that VM or container is a guest node, only restrict the resource to that node.
    """
    launcher = rsc.launcher
    if launcher is None:
        return

    behind: Resource | None = None
    if rsc.connection:
        if not rsc.nesting_allowed:
            _ban_from_remote_nodes(cluster, launcher)
        # After a cleanup, a probe may find that a guest node's VM or container is still running.
        # Stop the Pacemaker Remote connection to the guest node only after that probe.
        order_tasks(cluster, launcher, "monitor", rsc, "stop", Order.ORDERED)
    elif launcher.connection:
        behind = launcher
    else:
        behind = connection_to_hosted_guest(launcher)

    if behind is not None:
        for entry in rsc.allowed.values():
            if entry.node.remote is not behind:
                ban(cluster, rsc, entry, "inside-launcher")
        return

    order_tasks(cluster, launcher, "start", rsc, "start", Order.FIRST_IMPLIES_THEN | Order.UNRUNNABLE_FIRST_BLOCKS)
    order_tasks(cluster, rsc, "stop", launcher, "stop", Order.THEN_IMPLIES_FIRST)
    # A bundle's container may run on a remote node, where the Pacemaker Remote connection to it cannot run.
    # Colocating that connection with the container is therefore only a preference.
    score = BUNDLE_CONNECTION_COLOCATION_SCORE if rsc.nesting_allowed else INFINITY
    new_colocation(cluster, "#resource-with-container", score, rsc, launcher, explicit=False)


def connection_to_hosted_guest(rsc: Resource) -> Resource | None:
    """Return the Pacemaker Remote connection to the guest node that runs in this VM or container, or None."""
    return next((launched for launched in rsc.launched if launched.connection), None)


def _ban_from_remote_nodes(cluster: Cluster, rsc: Resource) -> None:
    """Ban a resource from all Pacemaker Remote nodes."""
    for entry in rsc.allowed.values():
        if entry.node.remote is not None:
            ban(cluster, rsc, entry, "no-connection-there")


_TASK_BY_COMPLETION_ACTION = {"stopped": "stop", "running": "start", "promoted": "promote", "demoted": "demote"}


def create_clone_constraints(cluster: Cluster, clone: Resource) -> None:
    """Create the implicit orderings of a clone and its instances."""
    order_tasks(cluster, clone, "stopped", clone, "start", Order.ORDERED)
    order_tasks(cluster, clone, "start", clone, "running", Order.UNRUNNABLE_FIRST_BLOCKS)
    order_tasks(cluster, clone, "stop", clone, "stopped", Order.UNRUNNABLE_FIRST_BLOCKS)
    if clone.promotable:
        order_tasks(cluster, clone, "demoted", clone, "stop", Order.ORDERED)
        order_tasks(cluster, clone, "running", clone, "promote", Order.UNRUNNABLE_FIRST_BLOCKS)

    ordered = clone.clone_data().ordered
    if ordered:
        clone.children.sort(key=instance_number)
    for index, instance in enumerate(clone.children):
        instance.variant_methods().internal_constraints(cluster, instance)
        order_tasks(cluster, clone, "start", instance, "start", Order.UNRUNNABLE_FIRST_BLOCKS | Order.THEN_IMPLIES_FIRST_GRAPHED)
        order_tasks(cluster, instance, "start", clone, "running", Order.FIRST_IMPLIES_THEN_GRAPHED)
        order_tasks(cluster, clone, "stop", instance, "stop", Order.THEN_IMPLIES_FIRST_GRAPHED)
        order_tasks(cluster, instance, "stop", clone, "stopped", Order.FIRST_IMPLIES_THEN_GRAPHED)
        for later in clone.children[index + 1 :] if ordered else ():
            order_tasks(cluster, instance, "start", later, "start", Order.ORDERED)
            order_tasks(cluster, later, "stop", instance, "stop", Order.ORDERED)

    if clone.promotable:
        _order_promotable_instances(cluster, clone, ordered)


def _order_promotable_pseudo_actions(cluster: Cluster, clone: Resource) -> None:
    """Order the pseudo-actions of a promotable clone or bundle in the sequence demote, stop, start, promote."""
    followers = {"stopped": ("start", "promote"), "demoted": ("stop", "start", "promote"), "running": ("promote",)}
    for first, tasks in followers.items():
        for then in tasks:
            order_tasks(cluster, clone, first, clone, then, Order.ORDERED)
    order_tasks(cluster, clone, "demote", clone, "demoted", Order.ORDERED)


def _order_promotable_instances(cluster: Cluster, clone: Resource, ordered: bool) -> None:
    _order_promotable_pseudo_actions(cluster, clone)
    previous: Resource | None = None
    for instance in clone.children:
        order_tasks(cluster, instance, "demote", instance, "promote", Order.ORDERED)
        order_tasks(cluster, clone, "promote", instance, "promote", Order.ORDERED)
        order_tasks(cluster, instance, "promote", clone, "promoted", Order.ORDERED)
        if previous is not None and ordered:
            order_tasks(cluster, previous, "promote", instance, "promote", Order.ORDERED)
        order_tasks(cluster, clone, "demote", instance, "demote", Order.THEN_IMPLIES_FIRST_GRAPHED)
        order_tasks(cluster, instance, "demote", clone, "demoted", Order.FIRST_IMPLIES_THEN_GRAPHED)
        if previous is not None and ordered:
            order_tasks(cluster, instance, "demote", previous, "demote", Order.ORDERED)
        previous = instance


def _instance_task_of_pseudo_action(op: Op) -> str:
    """Return the operation of a clone's instances that the clone's pseudo-action `op` stands for.

    For example, the pseudo-action "running" completes when the instances have run "start".
    """
    task = op.task
    if task in ("notify", "notified"):
        task = op.meta.get("notify_key_operation", task)
    rsc = op.rsc
    if rsc is not None and rsc.children and rsc.children[0].variant == Variant.PRIMITIVE:
        return _TASK_BY_COMPLETION_ACTION.get(task, task)
    return task


def clone_action_flags(op: Op, node: Node | None) -> int:
    """Return the flags of a clone's pseudo-action, derived from the actions of its instances."""
    assert op.rsc is not None
    return _pseudo_action_flags_from_instances(op, op.rsc, node)


def _pseudo_action_flags_from_instances(op: Op, collective: Resource, node: Node | None) -> int:
    """Return the flags of a clone's or bundle's pseudo-action, derived from the matching actions of its instances.

    `collective` is the clone or bundle that has those instances. For a bundle's pseudo-action, it may be the inner clone.

    The pseudo-action is required if any instance's action is required, and runnable if any instance's action is runnable.
    """
    flags_of_all = OPTIONAL
    flags_of_any = 0
    for instance, found in _newest_instance_actions(collective, _instance_task_of_pseudo_action(op), node):
        is_primitive = instance.variant == Variant.PRIMITIVE
        instance_flags = found.flags if is_primitive else instance.variant_methods().action_flags(found, node)
        flags_of_all &= instance_flags
        flags_of_any |= instance_flags
    if not flags_of_all & OPTIONAL:
        op.flags &= ~OPTIONAL
    if not flags_of_any & RUNNABLE and node is None:
        op.flags &= ~RUNNABLE
    return PSEUDO | (flags_of_all & OPTIONAL) | (flags_of_any & RUNNABLE)


def _newest_instance_actions(collective: Resource, task: str, node: Node | None) -> list[tuple[Resource, Op]]:
    """Return the instances of a clone or bundle that have an action for `task`, each with its newest such action.

    If `node` is given, a primitive's action counts only on that node. The list is cached, because the scheduler needs it for
    every ordering between an instance and its clone, and again whenever any instance's action changes.
    """
    if (task, node) not in collective.newest_of_instances:
        collective.newest_of_instances[task, node] = [
            (instance, op)
            for instance in instances_of(collective)
            if (op := find_newest_action(instance, task, node if instance.variant == Variant.PRIMITIVE else None))
        ]
    return collective.newest_of_instances[task, node]


def _is_ordering_interleaved(first: Op, then: Op) -> bool:
    if first.rsc is None or then.rsc is None or first.rsc is then.rsc:
        return False
    if first.rsc.variant < Variant.CLONE or then.rsc.variant < Variant.CLONE:
        return False
    owner = first.rsc if then.key.endswith(("_stop_0", "_demote_0")) else then.rsc
    return is_true(owner.meta.get("interleave"))


def apply_ordering_to_clone_action(
    cluster: Cluster, first: Op, then: Op, node: Node | None, flags: int, flag_mask: int, kind: int
) -> int:
    """Apply the ordering "`first` before `then`" to the flags of both actions, where `then` belongs to a clone or bundle.

    The flags say whether an action is optional and runnable. The ordering is also applied to the instances' actions, pairwise
    if the clones interleave. Return a bit mask that says which of the two actions changed.
    """
    if then.rsc is None:
        return 0
    if _is_ordering_interleaved(first, then):
        return _update_interleaved_orderings(cluster, first, then, node, flag_mask, kind)
    changed = update_ordered_actions(cluster, first, then, node, flags, flag_mask, kind)
    instances = list(instances_of(then.rsc))
    if kind == Order.ORDERED and instances and instances[0].variant == Variant.PRIMITIVE:
        return changed  # A plain ordering changes no flag of a primitive's action, so visiting each instance would be wasted.
    for instance in instances:
        op = find_newest_action(instance, then.task, node)
        if op is None or not instance.variant_methods().action_flags(op, node) & RUNNABLE:
            continue
        instance_changed = instance.variant_methods().update_ordered(cluster, first, op, node, flags, flag_mask, kind)
        if instance_changed & CHANGED_THEN:
            for after in list(reversed(op.after)):
                update_action_for_orderings(cluster, after.op)
        changed |= instance_changed
    return changed


def _instance_action_to_interleave(op: Op, instance: Resource, task: str, node: Node | None, is_first: bool = False) -> Op | None:
    """Return the action of one clone instance that an ordering with interleave=true applies to.

    An instance of a bundle has two candidates: the action of its container, and that of the resource inside.

    - If the instance comes first in the ordering (`is_first`), use the inner resource's action, except for a stop.
    - If the instance comes second, use the container's action, except for a promotion or demotion.
    """
    inside = op.task not in ("stop", "stopped") if is_first else op.task in ("promote", "promoted", "demote", "demoted")
    holder = resource_that_determines_role(instance) if inside else instance
    return find_newest_action(holder, task, node if holder is instance else None)


def _update_interleaved_orderings(cluster: Cluster, first: Op, then: Op, node: Node | None, flag_mask: int, kind: int) -> int:
    assert first.rsc is not None
    assert then.rsc is not None
    changed = 0
    task = _instance_task_of_pseudo_action(first)
    current = first.key.endswith(("_stopped_0", "_demoted_0"))
    for instance in list(instances_of(then.rsc)):
        partner = find_instance_on_same_node(cluster, instance, first.rsc, Role.UNKNOWN, current)
        if partner is None:
            mandatory = not current and kind & (Order.UNRUNNABLE_FIRST_BLOCKS | Order.FIRST_IMPLIES_THEN)
            if mandatory and assign_resource(cluster, instance, None, force=True, stop_if_fail=True):
                changed |= CHANGED_THEN
            continue
        first_op, then_op = (
            _instance_action_to_interleave(first, partner, task, node, is_first=True),
            _instance_action_to_interleave(then, instance, then.task, node),
        )
        if first_op is None or then_op is None:
            continue
        if order_actions(first_op, then_op, kind):
            changed |= CHANGED_FIRST | CHANGED_THEN
        partner_flags = partner.variant_methods().action_flags(first_op, node)
        changed |= instance.variant_methods().update_ordered(cluster, first_op, then_op, node, partner_flags, flag_mask, kind)

    return changed


# The tasks of a bundle that its containers perform.
# Any task that is not listed here, such as promote, is performed by the resource inside the container.
_BUNDLE_TASKS_RUN_BY_CONTAINERS = ("monitor", "stop", "stopped", "start", "running", "do_shutdown", "stonith")


def create_bundle_constraints(cluster: Cluster, bundle: Resource) -> None:
    """Create the implicit orderings of a bundle and its replicas."""
    data = bundle.bundle_data()
    for replica in data.all:
        _add_replica_constraints(cluster, bundle, replica)
    clone = data.clone
    if clone is None:
        return

    down, up = Order.THEN_IMPLIES_FIRST_GRAPHED, Order.FIRST_IMPLIES_THEN_GRAPHED
    order_tasks(cluster, bundle, "start", clone, "start", down)
    order_tasks(cluster, clone, "running", bundle, "running", up)
    order_tasks(cluster, bundle, "stop", clone, "stop", down)
    order_tasks(cluster, clone, "stopped", bundle, "stopped", up)
    clone.variant_methods().internal_constraints(cluster, clone)
    if not clone.promotable:
        return

    _order_promotable_pseudo_actions(cluster, bundle)
    order_tasks(cluster, bundle, "demote", clone, "demote", down)
    order_tasks(cluster, clone, "demoted", bundle, "demoted", up)
    order_tasks(cluster, bundle, "promote", clone, "promote", down)
    order_tasks(cluster, clone, "promoted", bundle, "promoted", up)


def _add_replica_constraints(cluster: Cluster, bundle: Resource, replica: Replica) -> None:
    container = replica.container
    container.variant_methods().internal_constraints(cluster, container)
    order_tasks(cluster, bundle, "start", container, "start", Order.UNRUNNABLE_FIRST_BLOCKS | Order.THEN_IMPLIES_FIRST_GRAPHED)
    if replica.child is not None:
        order_tasks(cluster, bundle, "stop", replica.child, "stop", Order.THEN_IMPLIES_FIRST_GRAPHED)
    order_tasks(cluster, bundle, "stop", container, "stop", Order.THEN_IMPLIES_FIRST_GRAPHED)
    order_tasks(cluster, container, "start", bundle, "running", Order.FIRST_IMPLIES_THEN_GRAPHED)
    order_tasks(cluster, container, "stop", bundle, "stopped", Order.FIRST_IMPLIES_THEN_GRAPHED)
    if replica.ip is not None:
        replica.ip.variant_methods().internal_constraints(cluster, replica.ip)
        order_tasks(cluster, replica.ip, "start", container, "start", Order.UNRUNNABLE_FIRST_BLOCKS | Order.GUEST_ALLOWED)
        order_tasks(cluster, container, "stop", replica.ip, "stop", Order.THEN_IMPLIES_FIRST | Order.GUEST_ALLOWED)
        new_colocation(cluster, "#ip-with-container", INFINITY, replica.ip, container, explicit=False)
    if replica.remote is not None:
        # Order and colocate the replica's Pacemaker Remote connection with the replica's container.
        replica.remote.variant_methods().internal_constraints(cluster, replica.remote)


def bundle_action_flags(op: Op, node: Node | None) -> int:
    """Return the flags of a bundle's pseudo-action, derived from the actions of its containers or inner resources."""
    assert op.rsc is not None
    data = op.rsc.bundle_data()
    if data.clone is not None and op.task not in _BUNDLE_TASKS_RUN_BY_CONTAINERS:
        return _pseudo_action_flags_from_instances(op, data.clone, node)
    return _pseudo_action_flags_from_instances(op, op.rsc, node)


# The operations that Pacemaker's scheduler knows by name, in its enum of tasks.
# Any other recurring operation on a guest node is not ordered after the start of the connection to that node.
_TASKS_KNOWN_TO_PACEMAKER = (
    "monitor",
    "start",
    "running",
    "stop",
    "stopped",
    "promote",
    "promoted",
    "demote",
    "demoted",
    "notify",
    "notified",
)


class RemoteConnectionState(Enum):
    """The state of a Pacemaker Remote connection during this transition."""

    UNKNOWN = auto()  # The connection is down but may come up.
    ALIVE = auto()
    MUST_MOVE = auto()  # The connection must first be started on another node.
    FAILED = auto()  # The connection failed and will not recover.
    STOPPED = auto()


def _connection_state(connection: Resource, node: Node) -> RemoteConnectionState:
    """Return the state that the connection to a remote node will have during this transition."""
    host = current_node(connection)
    if connection.next_role == Role.STOPPED or connection.assigned is None:
        if host is not None and host.unclean:
            return RemoteConnectionState.FAILED
        if not connection.failed:
            return RemoteConnectionState.STOPPED
        waits = connection.next_role == Role.STOPPED and connection.reconnect_ms > 0
        if waits and node.remote_fenced and node.attrs.get("shutdown") in (None, "0"):
            # The connection has not failed for good, because the cluster will try again after the reconnect interval.
            return RemoteConnectionState.UNKNOWN
        return RemoteConnectionState.FAILED
    if host is None:
        return RemoteConnectionState.UNKNOWN
    if host.unclean or not host.online:
        return RemoteConnectionState.MUST_MOVE
    if len(connection.active_nodes) > 1 and None not in (connection.migration_source, connection.migration_target):
        return RemoteConnectionState.MUST_MOVE

    return RemoteConnectionState.ALIVE


def is_remote_connection_unrecoverable(node: Node) -> bool:
    """Return True if `node` is a remote node (not a guest) whose connection has failed and cannot be recovered."""
    return node.is_remote and node.remote is not None and _connection_state(node.remote, node) == RemoteConnectionState.FAILED


def order_remote_actions(cluster: Cluster) -> None:
    """Order every action on a Pacemaker Remote node relative to the start and stop of that node's connection."""
    for op in list(reversed(cluster.actions)):
        rsc = op.rsc
        if rsc is None:
            continue
        if rsc.connection and op.task == "clear_failcount":
            add_ordering(cluster, op, (rsc, "start"), Order.ORDERED)
            continue
        if op.node is None or op.node.kind != "remote" or op.flags & PSEUDO or op.node.remote is None:
            continue

        connection = op.node.remote
        if op.task == "start":
            # Do not stop the resource on its old node until the connection to its new node is up.
            for other in reversed(rsc.actions):
                if other.task == "stop" and other.node is not op.node:
                    add_ordering(cluster, (connection, "start"), other, Order.ORDERED)

        task = "stop" if op.task in ("migrate_to", "migrate_from") else op.task
        if connection.launcher is not None:
            _order_action_on_guest_node(cluster, op, task, connection, connection.launcher)
        else:
            _order_action_on_remote_node(cluster, op, task, connection, op.node)


def _order_action_after_start(cluster: Cluster, first: Resource, op: Op, flags: int = Order.NONE) -> None:
    add_ordering(cluster, (first, "start"), op, Order.GUEST_ALLOWED | Order.UNRUNNABLE_FIRST_BLOCKS | flags)


def _order_action_before_stop(cluster: Cluster, op: Op, then: Resource, flags: int = Order.NONE) -> None:
    add_ordering(cluster, op, (then, "stop"), Order.GUEST_ALLOWED | flags)


def _order_action_on_remote_node(cluster: Cluster, op: Op, task: str, connection: Resource, node: Node) -> None:
    state = _connection_state(connection, node)
    if state == RemoteConnectionState.ALIVE and must_wait_for_reconnect(cluster, node):
        state = RemoteConnectionState.UNKNOWN
    if task in ("start", "promote"):
        _order_action_after_start(
            cluster, connection, op, Order.FIRST_IMPLIES_THEN if state == RemoteConnectionState.FAILED else Order.NONE
        )
    elif task == "stop":
        # The stop cannot run, because the remote node is unreachable. Fence the node, which implies the stop.
        if state == RemoteConnectionState.FAILED:
            fence_node(cluster, node, "resources are active but connection is unrecoverable")
        elif state == RemoteConnectionState.ALIVE or connection.next_role == Role.STOPPED:
            _order_action_before_stop(cluster, op, connection, Order.THEN_IMPLIES_FIRST)
        else:
            _order_action_after_start(cluster, connection, op)
    elif task == "demote":
        # If the connection to the remote node must first be started or moved, demote the resource only after that.
        # In any other case, the ordering of the resource's stop already covers the demotion.
        if state in (RemoteConnectionState.MUST_MOVE, RemoteConnectionState.UNKNOWN):
            _order_action_after_start(cluster, connection, op)
    elif op.is_recurring:
        _order_action_after_start(cluster, connection, op, Order.FIRST_IMPLIES_THEN)
    else:
        if task == "monitor" and state == RemoteConnectionState.FAILED:
            fence_node(cluster, node, "resources are in unknown state and connection is unrecoverable")
        if current_node(connection) is not None and state == RemoteConnectionState.STOPPED:
            # The connection is stopping, so actions that need it must run first.
            _order_action_before_stop(cluster, op, connection, Order.UNRUNNABLE_FIRST_BLOCKS)
        else:
            _order_action_after_start(cluster, connection, op)


def _order_action_on_guest_node(cluster: Cluster, op: Op, task: str, connection: Resource, launcher: Resource) -> None:
    if launcher.failed and op.node is not None:
        fence_node(cluster, op.node, "container failed")
    if task in ("start", "promote"):
        _order_action_after_start(cluster, launcher, op, Order.FIRST_IMPLIES_THEN)
        _order_action_after_start(cluster, connection, op)
    elif task in ("stop", "demote"):
        # Stop or demote a resource inside a guest node before the connection to that node stops.
        # A failed guest needs no such ordering, because stopping its VM or container also stops everything inside.
        if not launcher.failed:
            _order_action_before_stop(cluster, op, connection)
    elif not op.is_recurring:
        _order_action_after_start(cluster, connection, op)
    elif task in _TASKS_KNOWN_TO_PACEMAKER:
        _order_action_after_start(cluster, connection, op, Order.FIRST_IMPLIES_THEN)
