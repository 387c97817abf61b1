"""Implements utilization and placement-strategy: node capacities, and the share of them that resources use.

With a placement-strategy other than default, a node needs enough capacity for a resource and for all its mandatory colocations.
"""

from __future__ import annotations

from standfast.base.cib_values import INFINITY, INT_MAX, parse_int_or_default
from standfast.scheduler.actions.action_table import add_ordering, get_or_create_pseudo_action
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.cluster_model import AllowedNode, Cluster, ColocationScoreTraversal, Node, Op, Resource, Variant
from standfast.scheduler.cluster_options import node_name_sort_key
from standfast.scheduler.flags_and_policies import OPTIONAL, Order
from standfast.scheduler.placement.colocation_scores import (
    ColocationEffect,
    colocation_effect,
    colocations_as_dependent,
    colocations_as_primary,
)
from standfast.scheduler.placement.glib_hash_order import keys_in_glib_hash_order
from standfast.scheduler.placement.score_changes import add_location_score
from standfast.scheduler.plan_result import UtilizationRecord
from standfast.scheduler.unpack.history_entries import glib_merge_sort


def uses_utilization(cluster: Cluster) -> bool:
    """Return True if the placement-strategy takes utilization into account."""
    return cluster.option("placement-strategy") != "default"


def _utilization_value(table: dict[str, str], name: str) -> int:
    return max(-INT_MAX - 1, min(INT_MAX, parse_int_or_default(table.get(name), 0)))


def compare_capacities(a: Node, b: Node) -> int:
    """Compare two nodes by free capacity, for sorting the node with more free capacity first.

    The result is negative if `a` leads in more utilization attributes than `b`, positive if `b` leads in more, otherwise 0.
    """
    result = 0
    for name in {**a.utilization, **b.utilization}:
        x, y = _utilization_value(a.utilization, name), _utilization_value(b.utilization, name)
        result += (x < y) - (x > y)
    return result


def adjust_capacity(node: Node, rsc: Resource, sign: int) -> None:
    """Subtract a resource's utilization from a node's capacity (`sign` -1), or add it back (`sign` 1)."""
    for name in rsc.utilization:
        node.utilization[name] = str(
            _utilization_value(node.utilization, name) + sign * _utilization_value(rsc.utilization, name)
        )


def record_utilization(cluster: Cluster, step: str, rsc: Resource | None, node: Node) -> None:
    """Record a node's capacity, or the utilization of `rsc` on that node, for `crm_simulate -U`."""
    if not cluster.tells or (rsc is None and node.is_bundle_node):
        # A bundle node has no capacity of its own: it uses its host's.
        return
    values = node.utilization if rsc is None else rsc.utilization
    name = "" if rsc is None else rsc.id
    cluster.loads.append(UtilizationRecord(step, name, node.name, tuple(values.items()), len(cluster.scores)))


def _has_capacity(node: Node, needs: dict[str, str]) -> bool:
    return all(_utilization_value(needs, name) <= _utilization_value(node.utilization, name) for name in needs)


def _collect_mandatory_colocated(rsc: Resource, initial_rsc: Resource, colocated: list[Resource]) -> None:
    """Add to `colocated` every resource that must run on the same node as `rsc` (Pacemaker: pcmk__colocated_resources)."""
    if rsc.variant == Variant.GROUP and (rsc.colocated or rsc.parent is not None):
        colocated.append(rsc)
        for member in rsc.children:
            _collect_mandatory_colocated(member, initial_rsc, colocated)
        return
    if rsc in colocated:
        return

    colocated.append(rsc)
    for colocation in colocations_as_dependent(rsc):
        primary = colocation.primary
        together = (
            colocation.score == INFINITY
            and colocation_effect(rsc, primary, colocation, preview=True) == ColocationEffect.LOCATION
        )
        if primary is not initial_rsc and together:
            _collect_mandatory_colocated(primary, initial_rsc, colocated)

    for colocation in colocations_as_primary(rsc):
        dependent = colocation.dependent
        if dependent is initial_rsc or (rsc.variant == Variant.CLONE and dependent.variant != Variant.CLONE):
            continue
        if (
            colocation.score == INFINITY
            and colocation_effect(dependent, rsc, colocation, preview=True) == ColocationEffect.LOCATION
        ):
            _collect_mandatory_colocated(dependent, initial_rsc, colocated)


def _add_to_required_capacity(rsc: Resource, all_resources: list[Resource], needs: dict[str, str]) -> None:
    if not rsc.unassigned:
        return
    if rsc.variant == Variant.PRIMITIVE:
        for name in rsc.utilization:
            needs[name] = str(_utilization_value(needs, name) + _utilization_value(rsc.utilization, name))
    elif rsc.variant == Variant.GROUP:
        members = rsc.children if rsc.colocated or rsc.parent is not None else rsc.children[:1]
        for member in members:
            if member.unassigned and member not in all_resources:
                _add_to_required_capacity(member, all_resources, needs)
    elif rsc.replicas is not None:
        _add_to_required_capacity(rsc.replicas.all[0].container, all_resources, needs)
    else:
        listed = [c for c in rsc.children if c in all_resources or any(m in all_resources for m in c.children)]
        for child in listed:
            if child not in all_resources:
                _add_to_required_capacity(child, all_resources, needs)
        if not listed and rsc.children:
            _add_to_required_capacity(rsc.children[0], all_resources, needs)


def ban_nodes_without_capacity(cluster: Cluster, rsc: Resource) -> Node | None:
    """Ban the nodes that lack capacity for a resource together with its mandatory colocations.

    If no node has enough, ban only the nodes that cannot hold the resource alone, and return the node with the most free
    capacity as the preferred one.
    """
    everything: list[Resource] = []
    _collect_mandatory_colocated(rsc, rsc, everything)
    needs: dict[str, str] = {}
    for one in everything:
        _add_to_required_capacity(one, everything, needs)
    usable = [entry for entry in rsc.allowed.values() if entry.score >= 0 and entry.node.is_available()]
    fits = any(_has_capacity(entry.node, needs) for entry in usable)
    for entry in usable:
        if not _has_capacity(entry.node, needs if fits else rsc.utilization):
            add_location_score(cluster, rsc, entry.node, -INFINITY, "__limit_utilization__")
    return None if fits else _node_with_most_free_capacity(rsc, usable)


def _node_with_most_free_capacity(rsc: Resource, usable: list[AllowedNode]) -> Node | None:
    """Return the usable node with the most free capacity. Ties are broken by Pacemaker's hash table order."""
    places = {entry.node.id for entry in usable}
    best: Node | None = None
    for key in keys_in_glib_hash_order(rsc.allowed):
        node = rsc.allowed[key].node
        if key in places and (best is None or compare_capacities(node, best) < 0):
            best = node
    return best


def sort_resources_for_assignment(cluster: Cluster, nodes: list[AllowedNode]) -> None:
    """Sort the cluster's resources into the order in which they claim capacity: by priority, then by node scores."""
    tables: dict[str, dict[str, AllowedNode]] = {}

    def table(rsc: Resource) -> dict[str, AllowedNode]:
        if rsc.id not in tables:
            walk = ColocationScoreTraversal(rsc, None, this_with=True)
            rsc.variant_methods().add_colocated_scores(cluster, walk, rsc, None, 1.0)
            tables[rsc.id] = walk.table or {}
        return tables[rsc.id]

    def score(rsc: Resource, node: Node | None) -> int:
        entry = None if node is None else table(rsc).get(node.id)
        return -INFINITY if entry is None else entry.score

    def compare(a: Resource, b: Resource) -> int:
        if a.priority != b.priority:
            return -1 if a.priority > b.priority else 1
        places = [(current_node(a) if a.active_nodes else None, current_node(b) if b.active_nodes else None)]
        places += [(entry.node, entry.node) for entry in nodes]
        for node_a, node_b in places:
            x, y = score(a, node_a), score(b, node_b)
            if x != y:
                return -1 if x > y else 1
        return 0

    cluster.resources = glib_merge_sort(cluster.resources, compare)


def _get_or_create_load_stopped_action(cluster: Cluster, node: Node) -> Op:
    op = get_or_create_pseudo_action(cluster, f"load_stopped_{node.name}")
    if op.node is None:
        op.node = node
        op.flags &= ~OPTIONAL
    return op


def order_starts_after_capacity_freed(cluster: Cluster, rsc: Resource) -> None:
    """Order the resource's start on each node after the stops that free capacity on that node."""
    for node in rsc.active_nodes:
        add_ordering(cluster, (rsc, "stop"), _get_or_create_load_stopped_action(cluster, node), Order.IF_ON_SAME_NODE_OR_TARGET)
    for entry in sorted(rsc.allowed.values(), key=lambda entry: node_name_sort_key(entry.node.name)):
        point = _get_or_create_load_stopped_action(cluster, entry.node)
        add_ordering(cluster, point, (rsc, "start"), Order.IF_ON_SAME_NODE_OR_TARGET)
        add_ordering(cluster, point, (rsc, "migrate_to"), Order.IF_ON_SAME_NODE_OR_TARGET)
