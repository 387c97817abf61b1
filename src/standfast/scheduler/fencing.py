"""Schedules fencing and node shutdowns, and orders other actions around them.

A guest node is fenced by recovering its VM or container. A pseudo-action represents this, so that other actions can
be ordered after it.
"""

from __future__ import annotations

from standfast.base.report import notice, warning
from standfast.scheduler.actions.action_table import (
    add_ordering,
    can_fence,
    find_actions,
    find_newest_action,
    get_or_create_fencing_action,
    new_action,
    order_actions,
)
from standfast.scheduler.actions.clone_notifications import create_notifications_after_fencing
from standfast.scheduler.cluster_model import Cluster, Node, Op, Resource, Variant, primitives, walk_resources
from standfast.scheduler.flags_and_policies import OPTIONAL, PSEUDO, RUNNABLE, ActionRequirement, Order


def schedule_fencing_and_shutdowns(cluster: Cluster) -> None:
    """Create a fencing or shutdown action for each node that needs one. The DC's own fencing or shutdown is ordered last."""
    # Nodes are fenced only if at least one resource is managed.
    # Groups and clones count too: they stay managed even if all their members run on a node in maintenance.
    managed = any(rsc.managed for rsc in walk_resources(cluster.resources))
    if not managed:
        cluster.add_report(notice("scheduler.fencing", "no fencing until there are resources to manage"))
    dc_down: Op | None = None
    fencings: list[Op] = []
    shutdowns: list[Op] = []
    lost = False
    for node in cluster.nodes:
        if node.launcher is not None:
            if node.remote_reset and managed and can_fence(cluster, node):
                _order_actions_after_fencing(cluster, _fence_guest(cluster, node), node)
            continue
        fencing: Op | None = None
        if managed and node.unclean and can_fence(cluster, node):
            fencing = get_or_create_fencing_action(cluster, node, optional=False, reason="node is unclean")
            cluster.add_report(warning("scheduler.unclean", f"Scheduling node {node.name} for fencing"))
            _order_actions_after_fencing(cluster, fencing, node)
            if node is cluster.dc:
                dc_down = fencing
            else:
                if not cluster.concurrent_fencing and fencings:
                    order_actions(fencings[-1], fencing, Order.ORDERED)
                fencings.append(fencing)
        elif node.kind == "member" and node.online and node.shutdown:
            down = _create_shutdown_action(cluster, node)
            if node is cluster.dc:
                dc_down = down
            else:
                shutdowns.append(down)
        if fencing is None and node.unclean:
            lost = True
            cluster.add_report(
                warning("scheduler.cannot-fence", f"Node {node.name} is unclean but cannot be fenced", where=node.id)
            )

    if lost:
        _report_unfenced_nodes(cluster)
    if dc_down is not None:
        befores = fencings if cluster.concurrent_fencing else fencings[-1:]
        for before in [*reversed(shutdowns), *reversed(befores)] if dc_down.task == "do_shutdown" else befores:
            order_actions(before, dc_down, Order.ORDERED)


def _report_unfenced_nodes(cluster: Cluster) -> None:
    if not cluster.fencing_enabled:
        what = "Resource functionality and data integrity cannot be guaranteed"
        cluster.add_report(warning("scheduler.integrity", f"{what} (configure, enable, and test fencing to correct this)"))
    elif not cluster.quorate:
        what = "Unclean nodes will not be fenced until quorum is attained or no-quorum-policy is set to ignore"
        cluster.add_report(notice("scheduler.fencing", what))


def _create_shutdown_action(cluster: Cluster, node: Node) -> Op:
    """Create a node's shutdown action, ordered after the stops of its resources."""
    down = new_action(cluster, None, f"do_shutdown-{node.name}", "do_shutdown", node, optional=False)
    for op in reversed(cluster.actions):
        if op.node is not node or op.task != "stop" or op.rsc is None or op.rsc.maintenance or node.maintenance:
            continue
        if op.rsc.managed or (op.rsc.blocked and not op.rsc.unrunnable):
            op.flags &= ~OPTIONAL
            add_ordering(cluster, op, down, Order.ORDERED | Order.UNRUNNABLE_FIRST_BLOCKS)
    down.meta["op_no_wait"] = "true"
    return down


def _order_actions_after_fencing(cluster: Cluster, fencing: Op, target: Node) -> None:
    """Make the actions that depend on the fencing of node `target` wait for it.

    These are the actions that require fencing, and the starts of resources whose state on `target` is unknown.
    """
    for rsc in (leaf for top in cluster.resources for leaf in primitives(top) if leaf.managed):
        for op in reversed(rsc.actions):
            if op.needs == ActionRequirement.FENCING:
                order_actions(fencing, op, Order.ORDERED)
            elif (
                op.needs == ActionRequirement.QUORUM
                and op.task == "start"
                and target.id in rsc.allowed
                and not _is_state_known(rsc, target)
            ):
                order_actions(fencing, op, Order.ORDERED | Order.UNRUNNABLE_FIRST_BLOCKS)
        _mark_stops_implied_by_fencing(cluster, rsc, fencing, target)


def _is_state_known(rsc: Resource, node: Node) -> bool:
    """Return True if the resource's state on `node` is known from a probe.

    For a primitive in an anonymous clone, a probe of any instance of that clone is enough. That does not hold for the members
    of a cloned group, because the group may be only partly probed.
    """
    parent = rsc.parent
    if node.id in rsc.probed:
        return True
    return parent is not None and parent.variant == Variant.CLONE and not parent.unique and node.id in parent.probed


def _mark_stops_implied_by_fencing(cluster: Cluster, rsc: Resource, fencing: Op, target: Node) -> None:
    """Turn a resource's stops and demotions on the fenced node into pseudo-actions, because fencing implies them."""
    stops = find_actions(rsc, "stop", target)
    # `ordered` says whether the resource's stops must wait for the fencing.
    # On a guest node they always must, because fencing a guest only means stopping its VM or container.
    ordered = rsc.needs_fencing or target.launcher is not None
    bundled = rsc.bundle() is not None
    parent_stop = find_newest_action(rsc.outermost_parent(), "stop", None) if stops and ordered else None
    for stop in reversed(stops):
        stop.flags |= PSEUDO | RUNNABLE
        if ordered:
            if not bundled:
                # For a resource in a bundle, ordering its own stop after the fencing would form a cycle.
                # Ordering the stop of the whole bundle (`parent_stop`) after the fencing is enough.
                order_actions(fencing, stop, Order.GUEST_ALLOWED)
            if parent_stop is not None:
                order_actions(fencing, parent_stop, Order.GUEST_ALLOWED)
        create_notifications_after_fencing(cluster, stop, rsc, fencing)
        if rsc.failed:
            order = "after" if ordered else "because"
            cluster.add_report(notice("scheduler.fencing", f"the stop of {rsc.id} is implied {order} {target.name} is fenced"))

    for demote in reversed(find_actions(rsc, "demote", target)):
        if demote.node is not None and (not demote.node.online or demote.node.unclean or rsc.failed):
            demote.flags |= PSEUDO | RUNNABLE
            if ordered and not bundled:
                order_actions(fencing, demote, Order.GUEST_ALLOWED | Order.ORDERED)


def _fence_guest(cluster: Cluster, node: Node) -> Op:
    """Create the pseudo-action that marks a guest node as fenced.

    It is ordered after the stop of the guest's VM or container, or after the fencing of its host.
    """
    launcher, connection = node.launcher, node.remote
    assert launcher is not None
    assert connection is not None
    stop = find_newest_action(launcher, "stop", None)
    operation = "off" if find_newest_action(launcher, "start", None) is None else "reboot"
    fencing = get_or_create_fencing_action(cluster, node, operation, optional=False, reason="guest is unclean")
    fencing.flags |= PSEUDO | RUNNABLE
    implied = Order.UNRUNNABLE_FIRST_BLOCKS | Order.FIRST_IMPLIES_THEN
    if stop is not None and stop.flags & PSEUDO and stop.node is not None:
        order_actions(get_or_create_fencing_action(cluster, stop.node, optional=False), fencing, implied)
    elif stop is not None:
        order_actions(stop, fencing, implied)
    elif (stop := find_newest_action(connection, "stop", None)) is not None:
        # The guest's VM or container already appears stopped (perhaps after a cleanup), so it has no stop to wait for.
        # Wait for the stop of the guest's remote connection instead, which follows the probe of the VM or container.
        order_actions(stop, fencing, Order.ORDERED)

    return fencing
