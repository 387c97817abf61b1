"""Delays the failback to a node that has just rejoined the cluster (docs/adr/0017).

During the delay (`calm_from_s` is its end), the node is the last choice for every resource that does not already run there,
regardless of score. The delay spares working services a move, so it does not hold back a service that works nowhere else.
"""

from __future__ import annotations

from standfast.scheduler.check_resources import CheckResources
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, walk_resources
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.service_health import placed_with, would_work_on
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role


def is_failback_to_node_delayed(rsc: Resource, node: Node) -> bool:
    """Return True if `node` is the last choice for the resource because the node has only recently rejoined the cluster."""
    return bool(node.calm_from_s) and node not in rsc.active_nodes and node not in rsc.needed_nodes


def find_needed_nodes(cluster: Cluster) -> None:
    """Set `needed_nodes` of the services that would work only on rejoined nodes. Call this after the initial scores."""
    if not any(node.calm_from_s for node in cluster.nodes):
        return
    tops = cluster.resources_to_plan()
    checks = CheckResources(cluster, (rsc for rsc in walk_resources(tops) if _is_wanted_primitive(rsc)))
    judged: set[Resource] = set()
    for top in tops:
        if top in judged or (top.variant == Variant.CLONE and not top.promotable):
            continue
        service = placed_with([top])
        judged |= service
        members = [rsc for rsc in service if _is_wanted_primitive(rsc)]
        able = [node for node in cluster.nodes if _can_serve(members, node, checks)]
        if all(node.calm_from_s for node in able):
            # After a split, the holder counts as rejoined too. That alone must not end the delay for the other nodes.
            serving = [node for node in able if any(node in rsc.active_nodes for rsc in filter(_is_exclusive, members))]
            for rsc in service:
                rsc.needed_nodes = tuple(serving or able)


def _is_wanted_primitive(rsc: Resource) -> bool:
    return not rsc.children and not is_disabled_by_target_role(rsc)


def _is_exclusive(rsc: Resource) -> bool:
    """Return True if only one node serves `rsc`: it is no clone instance, or a promoted one."""
    return rsc.outermost_parent().variant != Variant.CLONE or rsc.role == Role.PROMOTED


def _can_serve(members: list[Resource], node: Node, checks: CheckResources) -> bool:
    return node.is_available() and all(_may_run_on(rsc, node) and would_work_on(rsc, node, checks) for rsc in members)


def _may_run_on(rsc: Resource, node: Node) -> bool:
    if not rsc.managed and rsc.active_nodes and _is_exclusive(rsc):
        return node in rsc.active_nodes
    entry = rsc.allowed.get(node.id)
    return entry is not None and entry.score >= 0
