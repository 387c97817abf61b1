"""Creates probes. Before a resource may start anywhere, it is probed on each node where its state is unknown."""

from __future__ import annotations

from standfast.base.cib_values import is_true
from standfast.scheduler.actions.action_table import add_ordering, fence_node, get_or_create_action, order_tasks
from standfast.scheduler.actions.clone_actions import create_probes_on_node
from standfast.scheduler.actions.unfencing import order_after_unfencing
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_policies import OPTIONAL, RUNNABLE, Order, ProbeMode
from standfast.scheduler.implied_orderings import connection_to_hosted_guest, is_remote_connection_unrecoverable


def schedule_probes(cluster: Cluster) -> None:
    """Create probes for every resource whose state is unknown on a clean online node."""
    if not cluster.probe_resources:
        return
    planned = cluster.resources_to_plan()
    for node in cluster.nodes:
        if not node.online and not node.remote_fenced and is_remote_connection_unrecoverable(node):
            fence_node(cluster, node, "the connection is unrecoverable")
        if node.online and not node.unclean and node.probes_allowed:
            for rsc in cluster.iter_resources(planned):
                rsc.variant_methods().create_probe(cluster, rsc, node)


def _node_type_can_run_resource(rsc: Resource, node: Node) -> bool:
    """Return True if this type of node can run this type of resource.

    Fencing devices and remote connections need a cluster node, and guest nodes cannot host other guests.
    """
    if node.kind != "remote":
        return True
    if rsc.fence_device or rsc.connection:
        return False
    return node.launcher is None or connection_to_hosted_guest(rsc) is None


def _is_guest_down_or_stopping(cluster: Cluster, node: Node, launcher: Resource, waiting_resource: Resource) -> bool:
    """Return True if the guest node `node` is down or about to stop, so that nothing needs to be probed on it.

    `launcher` is the guest's VM or container. If the result is True, the start of `waiting_resource` also waits for a
    pending probe or stop of `launcher`.
    """
    chosen = launcher.assigned
    if launcher.role == Role.STOPPED:
        if chosen is not None and chosen.id not in launcher.probed:
            order_tasks(cluster, launcher, "monitor", waiting_resource, "start", Order.ORDERED)
        return True
    moves = launcher.role > Role.STOPPED and chosen is not None and chosen not in launcher.active_nodes
    if node.remote_reset or node.unclean or launcher.failed or launcher.next_role == Role.STOPPED or moves:
        order_tasks(cluster, launcher, "stop", waiting_resource, "start", Order.ORDERED)
        return True
    return False


def create_resource_probes(cluster: Cluster, rsc: Resource, node: Node) -> bool:
    """Create probes for a resource or its members on `node` if needed and allowed. Return True if any was created."""
    if not _node_type_can_run_resource(rsc, node):
        return False
    if rsc.children:
        return create_probes_on_node(cluster, rsc.children, node)
    if rsc.removed or node.id in rsc.probed or (rsc.launcher is not None and not rsc.connection):
        return False

    top = rsc.outermost_parent()
    allowed = rsc.allowed.get(node.id)
    exclusive = rsc.exclusive_probes or top.exclusive_probes
    if exclusive and (allowed is None or allowed.probe_mode != ProbeMode.EXCLUSIVE):
        return False
    if (node if allowed is None else allowed).probe_mode == ProbeMode.NEVER:
        return False
    if node.launcher is not None and _is_guest_down_or_stopping(cluster, node, node.launcher, top):
        return False

    op = get_or_create_action(cluster, rsc, "monitor", node, optional=False)
    op.flags &= ~OPTIONAL
    if node not in rsc.active_nodes:
        op.meta["op_target_rc"] = "7"
    elif rsc.role == Role.PROMOTED:
        op.meta["op_target_rc"] = "8"

    if top.variant != Variant.CLONE:
        if node.kind != "remote" and rsc.uses_builtin_ipaddr2 and is_true(rsc.meta.get("host-interface", "")):
            # With its first probe, the node reports a missing interface. That must be in time to call off a move to it.
            add_ordering(cluster, op, (top, "stop"), Order.ORDERED)
        top = rsc
    order_after_unfencing(cluster, rsc, node, op, Order.ORDERED)
    flags = Order.ORDERED
    if not op.flags & RUNNABLE and not top.active_nodes:
        flags |= Order.UNRUNNABLE_FIRST_BLOCKS
    add_ordering(cluster, op, (top, "start"), flags)
    add_ordering(cluster, op, (top, "reload-agent"), Order.ORDERED)
    return True
