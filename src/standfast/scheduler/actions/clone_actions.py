"""Creates the actions of clones and bundles: instance actions, pseudo-actions and probes."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.scheduler.actions.action_table import add_ordering, find_actions, get_or_create_rsc_pseudo_action, order_tasks
from standfast.scheduler.actions.clone_notifications import add_notification_pseudo_actions, order_notifications
from standfast.scheduler.actions.current_locations import assigned_node
from standfast.scheduler.cluster_model import Cluster, Node, Op, Replica, Resource, primitives
from standfast.scheduler.flags_and_policies import MIGRATABLE, OPTIONAL, PSEUDO, RUNNABLE, Order, ProbeMode
from standfast.scheduler.placement.instance_placement import instance_number


def _instance_state_flags(instances: list[Resource]) -> tuple[bool, bool, bool, bool]:
    """Return (starting, stopping, restarting, active). Each flag is True if it applies to any of the clone `instances`."""
    starting = stopping = restarting = active = False
    for leaf in (leaf for instance in instances for leaf in primitives(instance)):
        active = active or bool(leaf.active_nodes)
        start = any(op.task == "start" and op.flags & RUNNABLE and not op.flags & OPTIONAL for op in leaf.actions)
        stop = any(op.task == "stop" and op.flags & (PSEUDO | RUNNABLE) and not op.flags & OPTIONAL for op in leaf.actions)
        starting, stopping, restarting = starting or start, stopping or stop, restarting or (start and stop)
    return starting, stopping, restarting, active


def _create_instance_actions(cluster: Cluster, owner: Resource, instances: list[Resource]) -> tuple[Op, Op, Op, Op]:
    """Create the actions of each instance of the clone or bundle `owner`.

    Return the start, running, stop and stopped pseudo-actions of `owner`.
    """
    for instance in instances:
        instance.variant_methods().create_actions(cluster, instance)
    starting, stopping, restarting, active = _instance_state_flags(instances)
    start = get_or_create_rsc_pseudo_action(cluster, owner, "start", optional=not starting)
    started = get_or_create_rsc_pseudo_action(cluster, owner, "running", optional=not starting, runnable=active or starting)
    stop = get_or_create_rsc_pseudo_action(cluster, owner, "stop", optional=not stopping)
    stopped = get_or_create_rsc_pseudo_action(cluster, owner, "stopped", optional=not stopping)
    started.priority = stopped.priority = INFINITY
    if not restarting:
        stop.flags |= MIGRATABLE
    return start, started, stop, stopped


def create_clone_actions(cluster: Cluster, clone: Resource) -> None:
    """Create the actions of every instance, and the clone's own pseudo-actions."""
    start, started, stop, stopped = _create_instance_actions(cluster, clone, clone.children)
    add_notification_pseudo_actions(cluster, clone, "start", start, started)
    add_notification_pseudo_actions(cluster, clone, "stop", stop, stopped)
    order_notifications(clone, "stop", "start")
    if clone.promotable:
        _create_promotable_actions(cluster, clone)


def _create_promotable_actions(cluster: Cluster, clone: Resource) -> None:
    promoting = demoting = False
    for instance in clone.children:
        instance.variant_methods().create_actions(cluster, instance)
        for leaf in primitives(instance):
            required = {op.task for op in leaf.actions if not op.flags & OPTIONAL}
            promoting, demoting = promoting or "promote" in required, demoting or "demote" in required
    for task, done_task, any_of_them in (("promote", "promoted", promoting), ("demote", "demoted", demoting)):
        op = get_or_create_rsc_pseudo_action(cluster, clone, task, optional=not any_of_them)
        done = get_or_create_rsc_pseudo_action(cluster, clone, done_task, optional=not any_of_them)
        done.priority = INFINITY
        add_notification_pseudo_actions(cluster, clone, task, op, done)
    for first in ("stop", "start", "demote"):
        order_notifications(clone, first, "promote")
    order_notifications(clone, "demote", "start")
    order_notifications(clone, "demote", "stop")
    for instance in clone.children:
        instance.priority = clone.priority


def create_probes_on_node(cluster: Cluster, resources: list[Resource], node: Node) -> bool:
    """Create probes for `resources` on `node`. Return True if any probe was created."""
    created = False
    for rsc in resources:
        created |= rsc.variant_methods().create_probe(cluster, rsc, node)
    return created


def create_clone_probes(cluster: Cluster, clone: Resource, node: Node) -> bool:
    """Create a clone's probes on `node`: for every instance of a unique clone, or for one instance of an anonymous clone."""
    entry = clone.allowed.get(node.id)
    if clone.exclusive_probes and (entry is None or entry.probe_mode != ProbeMode.EXCLUSIVE):
        clone.allowed.pop(node.id, None)
        return False
    clone.children.sort(key=instance_number)
    if clone.unique:
        return create_probes_on_node(cluster, clone.children, node)
    for instance in clone.children:
        if any(node.id in leaf.probed for leaf in primitives(instance)):
            return instance.variant_methods().create_probe(cluster, instance, node)
    chosen = next((one for one in clone.children if assigned_node(one) is node), clone.children[0])
    return chosen.variant_methods().create_probe(cluster, chosen, node)


def create_bundle_actions(cluster: Cluster, bundle: Resource) -> None:
    """Create the actions of a bundle's replicas and of the resource inside them, and the bundle's own pseudo-actions."""
    data = bundle.bundle_data()
    for replica in data.all:
        for one in replica.implicit_resources:
            one.variant_methods().create_actions(cluster, one)
    _create_instance_actions(cluster, bundle, data.containers)
    if data.clone is None:
        return
    data.clone.variant_methods().create_actions(cluster, data.clone)
    if data.clone.promotable:
        for task, done in (("promote", "promoted"), ("demote", "demoted")):
            get_or_create_rsc_pseudo_action(cluster, bundle, task)
            get_or_create_rsc_pseudo_action(cluster, bundle, done).priority = INFINITY


def create_bundle_probes(cluster: Cluster, bundle: Resource, node: Node) -> bool:
    """Create probes on `node` for the parts of each replica whose state is unknown. Return True if any probe was created."""
    created = False
    for replica in bundle.bundle_data().all:
        created |= _create_replica_probes(cluster, bundle, replica, node)
    return created


def _create_replica_probes(cluster: Cluster, bundle: Resource, replica: Replica, node: Node) -> bool:
    inside = replica.child if replica.node is node else None
    created = create_probes_on_node(cluster, [one for one in (replica.ip, inside) if one is not None], node)
    container = replica.container
    if container.variant_methods().create_probe(cluster, container, node):
        created = True
        for other in bundle.bundle_data().all if bundle.bundle_data().per_host == 1 else ():
            # Start no other replica on this host until the probe has finished, because their ports could conflict.
            if other is not replica:
                flags = Order.ORDERED | Order.IF_ON_SAME_NODE
                order_tasks(cluster, container, "monitor", other.container, "start", flags)

    remote = replica.remote
    if remote is not None and remote.variant_methods().create_probe(cluster, remote, node):
        for probe in find_actions(remote, "monitor", node)[:1]:
            created = True
            # Probe a bundle's remote connection only after its container has started.
            # The connection may use the container's host as its address, and that host is unknown before the start.
            add_ordering(cluster, (container, "start"), probe, Order.NESTED_REMOTE_PROBE)

    return created
