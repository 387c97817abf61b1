"""Chooses the node for a resource: by highest score, then fewest resources, then current location, then node name.

A node that has just rejoined the cluster comes last, regardless of score (failback_delay.py).
"""

from __future__ import annotations

from itertools import pairwise

from standfast.base.cib_values import INFINITY
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.cluster_model import AllowedNode, Cluster, Node, Resource, Variant
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_policies import OPTIONAL, RUNNABLE
from standfast.scheduler.placement.failback_delay import is_failback_to_node_delayed
from standfast.scheduler.placement.glib_hash_order import keys_in_glib_hash_order
from standfast.scheduler.placement.utilization import (
    adjust_capacity,
    ban_nodes_without_capacity,
    compare_capacities,
    record_utilization,
    uses_utilization,
)
from standfast.scheduler.unpack.history_entries import glib_merge_sort


def sort_allowed_nodes_and_record_ties(cluster: Cluster, table: dict[str, AllowedNode], active: Node | None) -> list[AllowedNode]:
    """Return the allowed nodes sorted best first.

    If two nodes tie on score, their order depends on how many resources each already has. Such a tie is recorded in
    `cluster.notes`, because the result then depends on the placement of other resources.
    """
    nodes = _sort_allowed_nodes(cluster, table, active)
    if any(_is_tie(a, b) for a, b in pairwise(nodes)):
        cluster.notes.tied = True
    return nodes


def _is_tie(a: AllowedNode, b: AllowedNode) -> bool:
    """Return True if two nodes rank equally by availability and score, so that further criteria must decide between them."""
    return a.node.is_available() == b.node.is_available() and (a.score == b.score or not a.node.is_available())


def _sort_allowed_nodes(cluster: Cluster, table: dict[str, AllowedNode], active: Node | None) -> list[AllowedNode]:
    balanced = cluster.option("placement-strategy") == "balanced"
    return sort_nodes_best_first(
        cluster, [table[key] for key in reversed(keys_in_glib_hash_order(table))] if balanced else list(table.values()), active
    )


def sort_nodes_best_first(cluster: Cluster, entries: list[AllowedNode], active: Node | None) -> list[AllowedNode]:
    """Return a resource's allowed nodes sorted from best to worst (Pacemaker: compare_nodes).

    With placement-strategy=balanced the comparison is not transitive: one node may have more free CPU, and another more
    free memory. The result then depends on the input order and the sort algorithm, so this function imitates GLib's
    sort, which Pacemaker uses.
    """
    strategy = cluster.option("placement-strategy")

    def by_score(a: AllowedNode) -> tuple[int, str]:
        return (-a.score if a.node.is_available() else INFINITY), a.node.name

    def by_count(a: AllowedNode) -> tuple[int, int, bool, str]:
        node = a.node
        return (-a.score if node.is_available() else INFINITY), node.assigned_count, node is not active, node.name

    def compare(a: AllowedNode, b: AllowedNode) -> int:
        x = a.score if a.node.is_available() else -INFINITY
        y = b.score if b.node.is_available() else -INFINITY
        if x != y:
            return -1 if x > y else 1
        if (capacity := compare_capacities(a.node, b.node)) != 0:
            return -1 if capacity < 0 else 1
        return -1 if by_count(a) < by_count(b) else 1

    if strategy == "balanced":
        return glib_merge_sort(entries, compare)
    return sorted(entries, key=by_score if strategy == "minimal" else by_count)


def assign_best_node(cluster: Cluster, rsc: Resource, prefer: Node | None, stop_if_fail: bool) -> None:
    """Assign `rsc` to the allowed node with the best score.

    Among nodes with that score, `prefer` wins. The resource's current node comes next, but only if the score is positive.
    """
    roomiest = ban_nodes_without_capacity(cluster, rsc) if uses_utilization(cluster) else None
    prefer = prefer or roomiest
    if not rsc.unassigned:
        return

    running = current_node(rsc)
    nodes = _sort_allowed_nodes(cluster, rsc.allowed, running)
    if any(entry.node.calm_from_s for entry in nodes):
        nodes.sort(
            key=lambda entry: (
                2 if entry.score < 0 or not entry.node.is_available() else is_failback_to_node_delayed(rsc, entry.node)
            )
        )
    chosen: AllowedNode | None = None
    if prefer is not None and nodes and not is_failback_to_node_delayed(rsc, prefer):
        chosen = rsc.allowed.get(prefer.id)
        if chosen is not None and (chosen.score < nodes[0].score or chosen.score < 0 or not chosen.node.is_available()):
            chosen = None

    if chosen is None and nodes:
        chosen = nodes[0]
        unique_instance = rsc.parent is not None and rsc.parent.unique and rsc.parent.variant == Variant.CLONE
        stays = chosen.node is running
        if (
            not unique_instance
            and chosen.score > 0
            and chosen.node.is_available()
            and running is not None
            and running.is_available()
        ):
            for entry in nodes[1:]:
                if entry.score != chosen.score:
                    break
                if entry.node is running:
                    chosen, stays = entry, True
        else:
            stays = False
        if not stays and len(nodes) > 1 and nodes[0].node.is_available() and nodes[0].score >= 0 and _is_tie(nodes[0], nodes[1]):
            cluster.notes.tied = True

    assign_resource(cluster, rsc, chosen, force=False, stop_if_fail=stop_if_fail)


def assign_resource(cluster: Cluster, rsc: Resource, chosen: AllowedNode | None, force: bool, stop_if_fail: bool) -> bool:
    """Assign `rsc` to the chosen node, or to none. Return True if the assignment changed.

    Unless `force` is true, a banned or unavailable node is treated as no node.
    """
    if rsc.children:
        changed = False
        for child in rsc.children:
            changed |= assign_resource(cluster, child, chosen, force, stop_if_fail)
        return changed

    # Reject a banned or unavailable node.
    # A guest node is not checked for availability, because the scheduler assumes that the guest will come online.
    if (
        not force
        and chosen is not None
        and (chosen.score < 0 or (chosen.node.launcher is None and not chosen.node.is_available()))
    ):
        chosen = None

    changed = rsc.assigned is not (None if chosen is None else chosen.node)
    unassign_resource(rsc)
    rsc.unassigned = False
    if chosen is not None:
        rsc.assigned, rsc.assigned_score = chosen.node, chosen.score
        chosen.count += 1
        chosen.node.assigned_count += 1
        adjust_capacity(chosen.node, rsc, -1)
        record_utilization(cluster, "pcmk__assign_resource", rsc, chosen.node)
    elif stop_if_fail:
        rsc.next_role = Role.STOPPED
        for op in rsc.actions:  # The resource has no node, so make its stops mandatory and its starts unrunnable.
            if op.task == "stop":
                op.flags &= ~OPTIONAL
            elif op.task == "start" or (op.is_recurring and op.meta.get("op_target_rc") != "7"):
                op.flags &= ~RUNNABLE
    return changed


def unassign_resource(rsc: Resource) -> None:
    """Undo the node assignment of `rsc` and its members, and release the capacity that they used."""
    rsc.unassigned = True
    for child in rsc.children:
        unassign_resource(child)
    if not rsc.children and rsc.assigned is not None:
        rsc.assigned.assigned_count -= 1
        adjust_capacity(rsc.assigned, rsc, 1)
        rsc.assigned = None
