"""Assigns primitives and groups to nodes, in order of priority and after their colocation primaries.

A group's members follow its first member, whose scores include the preferences of all members.
"""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.base.report import error, notice
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.cluster_model import AllowedNode, Cluster, Colocation, ColocationScoreTraversal, Node, Resource, Variant
from standfast.scheduler.cluster_options import Role, node_name_sort_key
from standfast.scheduler.flags_and_policies import QuorumPolicy
from standfast.scheduler.placement.choose_node import assign_best_node, assign_resource, sort_nodes_best_first
from standfast.scheduler.placement.colocation_scores import (
    add_dependent_scores_to_primary,
    colocate_with_each_member,
    colocate_with_primitive,
    colocations_as_dependent,
    colocations_as_primary,
    invalidate_colocation_cache,
)
from standfast.scheduler.placement.score_changes import (
    add_location_score,
    add_scores,
    copy_allowed_nodes,
    discard_score_reasons,
    has_available_node,
)
from standfast.scheduler.placement.utilization import record_utilization, sort_resources_for_assignment, uses_utilization
from standfast.scheduler.plan_result import AllocationScore


def assign_resources(cluster: Cluster) -> None:
    """Assign every resource in the cluster to a node, or to none."""
    if uses_utilization(cluster):
        everywhere = [AllowedNode(node, node.score) for node in cluster.nodes]
        sort_resources_for_assignment(cluster, sort_nodes_best_first(cluster, everywhere, None))
    for node in cluster.nodes:
        record_utilization(cluster, "Original", None, node)
    # Assign remote connections first, because they determine whether remote nodes are available to other resources.
    for rsc in [rsc for rsc in cluster.resources if rsc.connection]:
        rsc.variant_methods().assign(cluster, rsc, rsc.migration_target, stop_if_fail=True)
    for rsc in [rsc for rsc in cluster.resources if not rsc.connection]:
        _assign_resource_and_record_effects(cluster, rsc)
    cluster.notes.current_subject = None
    for node in cluster.nodes:
        record_utilization(cluster, "Remaining", None, node)


def _assign_resource_and_record_effects(cluster: Cluster, rsc: Resource) -> None:
    """Assign one resource to a node, and record how that changed the number of resources on each node.

    Also record whether the nodes' resource counts were needed to break a tie between equal scores. Later scheduler runs use
    this record to skip the assignment while the resource is unchanged.
    """
    notes = cluster.notes
    notes.current_subject, notes.tied = rsc, False
    if rsc.settled is not None:  # The resource is unchanged, so its assignment only replays an earlier record.
        rsc.variant_methods().assign(cluster, rsc, None, stop_if_fail=True)
        return

    before = [node.assigned_count for node in cluster.nodes]
    rsc.variant_methods().assign(cluster, rsc, None, stop_if_fail=True)
    grown = ((index, node.assigned_count - before[index]) for index, node in enumerate(cluster.nodes))
    notes.assignment_effects[rsc] = (
        tuple((index, more) for index, more in grown if more),
        tuple(before) if notes.tied else None,
    )


def record_scores_for_display(cluster: Cluster, rsc: Resource, function: str) -> None:
    """Record the current node scores of a resource and its members for `crm_simulate --show-scores`."""
    if cluster.tells and not rsc.removed:
        entries = sorted(rsc.allowed.values(), key=lambda entry: node_name_sort_key(entry.node.name))
        cluster.scores.extend(AllocationScore(function, rsc.id, entry.node.name, entry.score) for entry in entries)
        for child in rsc.children:
            record_scores_for_display(cluster, child, function)


def assign_primitive(cluster: Cluster, rsc: Resource, prefer: Node | None, stop_if_fail: bool) -> Node | None:
    """Assign a primitive to a node, after its colocation primaries. Mandatory colocations are applied before advisory ones."""
    parent = rsc.parent
    if parent is not None and not parent.assigning:
        parent.variant_methods().assign(cluster, parent, prefer, stop_if_fail)
    if not rsc.unassigned:
        return rsc.assigned
    if rsc.assigning:
        return None

    rsc.assigning = True
    _apply_colocations(cluster, rsc)
    if rsc.next_role == Role.STOPPED:
        add_location_score(cluster, rsc, None, -INFINITY, "target-role")
    elif rsc.next_role > rsc.role and not cluster.quorate and cluster.policy == QuorumPolicy.FREEZE:
        cluster.add_report(notice("scheduler.freeze", f"{rsc.id} keeps its role", "no-quorum-policy=freeze", where=rsc.id))
        rsc.next_role = rsc.role

    record_scores_for_display(cluster, rsc, "pcmk__primitive_assign")
    if cluster.fencing_enabled and not cluster.have_fencing:
        rsc.managed = False
    if not rsc.managed:
        rsc.next_role = rsc.role
        node = current_node(rsc)
        assign_resource(cluster, rsc, None if node is None else AllowedNode(node, 0), force=True, stop_if_fail=stop_if_fail)
    elif cluster.stop_all:
        assign_resource(cluster, rsc, None, force=True, stop_if_fail=stop_if_fail)
    else:
        assign_best_node(cluster, rsc, prefer, stop_if_fail)

    rsc.assigning = False
    invalidate_colocation_cache(cluster, rsc)
    if rsc.connection:
        _update_remote_node_after_assignment(cluster, rsc)
    return rsc.assigned


def _update_remote_node_after_assignment(cluster: Cluster, connection: Resource) -> None:
    """Mark a Pacemaker Remote node as online if its connection was assigned to a node, and otherwise as shutting down."""
    node = cluster.find_node(connection.id)
    if node is None:
        return
    cluster.colocation_deltas.clear()
    cluster.colocation_delta_users.clear()
    if connection.assigned is None or connection.next_role == Role.STOPPED:
        node.shutdown = True
        return
    node.online = True
    if not node.seen:
        # Do not fence the remote node before the new connection has revealed the node's state.
        node.unclean = False


def _apply_colocations(cluster: Cluster, rsc: Resource) -> None:
    this_with, with_this = colocations_as_dependent(rsc), colocations_as_primary(rsc)
    for mandatory in (True, False):
        for colocation in this_with:
            if (abs(colocation.score) >= INFINITY) == mandatory:
                _apply_colocation_as_dependent(cluster, rsc, colocation)
                invalidate_colocation_cache(cluster, rsc)
        for colocation in with_this:
            if (abs(colocation.score) >= INFINITY) == mandatory:
                add_dependent_scores_to_primary(cluster, colocation, rsc)
                invalidate_colocation_cache(cluster, rsc)


def _apply_colocation_as_dependent(cluster: Cluster, rsc: Resource, colocation: Colocation) -> None:
    """Assign the colocation's primary if necessary, and apply the colocation to `rsc`.

    An advisory colocation that leaves no node available is rolled back.
    """
    advisory = colocation.dependent_role >= Role.PROMOTED or -INFINITY < colocation.score < 0
    archive = copy_allowed_nodes(rsc.allowed) if advisory else None
    written = len(cluster.reasons)
    primary = colocation.primary
    if primary.unassigned:
        primary.variant_methods().assign(cluster, primary, None, stop_if_fail=True)
    apply_colocation_to_dependent(cluster, rsc, primary, colocation)
    if archive is not None and not has_available_node(rsc.allowed):
        rsc.allowed = archive
        discard_score_reasons(cluster, written, (rsc,))


def assign_group(cluster: Cluster, group: Resource, prefer: Node | None, stop_if_fail: bool) -> Node | None:
    """Assign a group's members to nodes, in order.

    Return the node of the first member that could be placed, or None if the group does not colocate its members.
    """
    if not group.unassigned:
        return group.assigned
    if group.assigning:
        return None
    group.assigning = True
    first = group.children[0]
    group.role = first.role
    record_scores_for_display(cluster, group, "pcmk__group_assign")
    chosen: Node | None = None
    for member in group.children:
        node = member.variant_methods().assign(cluster, member, prefer, stop_if_fail)
        chosen = chosen or node
    group.next_role = first.next_role
    group.assigning = group.unassigned = False
    return chosen if group.colocated else None


def apply_colocation_to_dependent(cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> int:
    """Apply a colocation to a dependent primitive or group, and return the change in the dependent's priority."""
    if dependent.variant != Variant.GROUP:
        return primary.variant_methods().colocate_with(cluster, dependent, primary, colocation)
    change = 0
    if dependent.colocated:
        change = apply_colocation_to_dependent(cluster, dependent.children[0], primary, colocation)
    elif colocation.score >= INFINITY:
        return _report_group_not_colocated(cluster, colocation, dependent)
    else:
        for member in dependent.children:
            change = add_scores(change, colocate_with_primitive(cluster, member, primary, colocation))
    if change:
        dependent.priority = add_scores(change, dependent.priority)
    return change


def _report_group_not_colocated(cluster: Cluster, colocation: Colocation, group: Resource) -> int:
    one, other = colocation.dependent.id, colocation.primary.id
    what = f"{one}: Cannot perform mandatory colocation "
    what += f"between non-colocated group and {other}" if group.id == one else f"with non-colocated group {other}"
    cluster.add_report(error("scheduler.colocation", what, where=colocation.id))
    return 0


def colocate_with_group(cluster: Cluster, dependent: Resource, group: Resource, colocation: Colocation) -> int:
    if group.unassigned:
        return 0
    if group.colocated:
        return colocate_with_primitive(cluster, dependent, group.children[-1 if colocation.score >= INFINITY else 0], colocation)
    if colocation.score >= INFINITY:
        return _report_group_not_colocated(cluster, colocation, group)
    return colocate_with_each_member(cluster, dependent, group.children, colocation)


def add_group_colocated_scores(
    cluster: Cluster, walk: ColocationScoreTraversal, group: Resource, colocation: Colocation | None, factor: float
) -> None:
    """Add the node scores of a group, and of the resources colocated with it, to the running totals in `walk.table`.

    The scores are taken from the group's first member, or from its last member if `walk` has no table yet.
    """
    if group.updating_nodes:
        return
    group.updating_nodes = True
    member = group.children[-1] if walk.table is None else group.children[0]
    member.variant_methods().add_colocated_scores(cluster, walk, member, colocation, factor)
    group.updating_nodes = False
