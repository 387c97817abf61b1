"""Queries for the nodes on which a resource is active or to which it is assigned."""

from __future__ import annotations

from standfast.scheduler.cluster_model import Node, Resource


def resource_nodes(rsc: Resource, current: bool = False, pending: bool = False, assigned: bool = False) -> list[Node]:
    """Return the nodes where a resource or its members are active, pending or assigned, as selected by the flags."""
    found: list[Node] = []
    if rsc.children:
        for child in rsc.children:
            found += [node for node in resource_nodes(child, current, pending, assigned) if node not in found]
        return found
    if current:
        found += rsc.active_nodes
    if pending and rsc.pending_node is not None and rsc.pending_node not in found:
        found.append(rsc.pending_node)
    if assigned and rsc.assigned is not None:
        found.append(rsc.assigned)
    return found


def is_active(rsc: Resource, everywhere: bool) -> bool:
    """Return True if a resource is active on some node.

    A group or clone counts as active if any member is. With `everywhere`, all of its members must be active.
    """
    if rsc.children:
        return (all if everywhere else any)(is_active(child, everywhere) for child in rsc.children)
    return any(node.unclean or node.online or not rsc.managed for node in rsc.active_nodes)


def current_node(rsc: Resource) -> Node | None:
    """Return the node on which a resource is considered active, preferring a migration source, then a clean online node."""
    return current_node_and_active_counts(rsc)[0]


def current_node_and_active_counts(rsc: Resource) -> tuple[Node | None, int, int]:
    """Return the resource's current node, the number of nodes it is active on, and how many of those are online and clean."""
    chosen: Node | None = None
    clean = 0
    nodes = rsc.active_nodes
    if rsc.replicas is not None:
        # A bundle is active on the nodes of its containers.
        active = [replica.container for replica in rsc.replicas.all if replica.container.active_nodes]
        if len(active) == 1:
            return current_node_and_active_counts(active[0])
        nodes = list(dict.fromkeys(node for container in active for node in container.active_nodes))

    for node in nodes:
        happy = node.online and not node.unclean
        clean += happy
        if rsc.migration_source is not None:
            if node is rsc.migration_source:
                chosen = node
        elif not rsc.needs_fencing and happy and (chosen is None or not chosen.online or chosen.unclean):
            chosen = node
        if chosen is None:
            chosen = node

    return chosen, len(nodes), clean


def active_node_count(rsc: Resource) -> int:
    """Return the number of nodes on which a resource is active. Unclean nodes count only if the resource requires fencing."""
    _, everywhere, clean = current_node_and_active_counts(rsc)
    return everywhere if rsc.needs_fencing else clean


def assigned_node(rsc: Resource) -> Node | None:
    """Return the node to which a resource or its members are assigned, or None unless there is exactly one such node."""
    found = resource_nodes(rsc, assigned=True)
    return found[0] if len(found) == 1 else None
