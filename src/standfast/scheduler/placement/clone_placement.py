"""Assigns clones to nodes, and applies location and colocation constraints that name a clone."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.base.report import error, notice
from standfast.scheduler.actions.current_locations import assigned_node
from standfast.scheduler.cluster_model import Cluster, Colocation, LocationScores, Node, Resource, Variant, has_flag_recursive
from standfast.scheduler.cluster_options import Role, is_true
from standfast.scheduler.placement.assign_resources import apply_colocation_to_dependent, record_scores_for_display
from standfast.scheduler.placement.choose_node import assign_resource
from standfast.scheduler.placement.colocation_scores import (
    add_dependent_scores_to_primary,
    colocate_with_each_member,
    colocations_as_dependent,
    colocations_as_primary,
)
from standfast.scheduler.placement.instance_placement import (
    assign_instances,
    find_instance_on_same_node,
    instances_in_assignment_order,
    restrict_dependent_to_nodes,
)
from standfast.scheduler.placement.promotion import (
    add_promotion_scores,
    adjust_promotion_priority,
    colocate_with_promoted_role,
    set_instance_roles,
)
from standfast.scheduler.placement.stickiness_and_location_scores import apply_location


def assign_clone(cluster: Cluster, clone: Resource, prefer: Node | None, stop_if_fail: bool) -> Node | None:
    """Assign a clone's instances to nodes. Always return None, because the clone itself has no node."""
    if not clone.unassigned or clone.assigning:
        return None
    clone.assigning = True
    if clone.promotable:
        add_promotion_scores(cluster, clone)
    for colocation in colocations_as_dependent(clone):
        primary = colocation.primary
        primary.variant_methods().assign(cluster, primary, prefer, stop_if_fail)

    for colocation in colocations_as_primary(clone):
        add_dependent_scores_to_primary(cluster, colocation, clone)
    record_scores_for_display(cluster, clone, "pcmk__clone_assign")
    clone.children = instances_in_assignment_order(cluster, clone.children)
    data = clone.clone_data()
    assign_instances(cluster, clone, list(clone.children), data.max, data.node_max)
    if clone.promotable:
        set_instance_roles(cluster, clone)
    clone.assigning = clone.unassigned = False
    return None


def apply_clone_location(cluster: Cluster, clone: Resource, location: LocationScores) -> None:
    """Apply a location constraint to a clone and to each of its instances."""
    apply_location(cluster, clone, location)
    for instance in clone.children:
        instance.variant_methods().apply_location(cluster, instance, location)


def _max_instances_per_node(rsc: Resource) -> int:
    if rsc.replicas is not None:
        return rsc.replicas.per_host
    return 1 if rsc.clone is None else rsc.clone.node_max


def _may_interleave(cluster: Cluster, colocation: Colocation) -> bool:
    dependent, primary = colocation.dependent, colocation.primary
    if dependent.variant <= Variant.GROUP or not is_true(dependent.meta.get("interleave")):
        return False
    if _max_instances_per_node(dependent) != _max_instances_per_node(primary):
        why = "because they do not support the same number of instances per node"
        what = f"Cannot interleave {dependent.id} and {primary.id} {why}"
        cluster.add_report(error("scheduler.interleave", what, where=colocation.id))
        return False
    return True


def colocate_with_clone(cluster: Cluster, dependent: Resource, clone: Resource, colocation: Colocation) -> int:
    """Apply a colocation of the resource `dependent` with a clone, and return the change in the dependent's priority.

    If the colocation names a role, the dependent is placed with the instances in that role. An interleaved dependent is placed
    with its matching instance. Any other dependent may be placed with any instance.
    """
    if clone.unassigned:
        return 0

    if clone.promotable and colocation.primary_role != Role.UNKNOWN:
        if dependent.unassigned:
            colocate_with_promoted_role(cluster, clone, dependent, colocation)
            return 0
        if colocation.dependent_role == Role.PROMOTED:
            return adjust_promotion_priority(cluster, clone, dependent, colocation)

    if _may_interleave(cluster, colocation):
        return _colocate_interleaved_instance(cluster, dependent, clone, colocation)
    if colocation.score >= INFINITY:
        places = [assigned_node(one) for one in clone.children if not has_flag_recursive(one, "blocked")]
        restrict_dependent_to_nodes(cluster, dependent, places, colocation, clone, "instance")
        return 0

    return colocate_with_each_member(cluster, dependent, clone.children, colocation)


def _colocate_interleaved_instance(cluster: Cluster, dependent: Resource, clone: Resource, colocation: Colocation) -> int:
    instance = find_instance_on_same_node(cluster, dependent, clone, Role.UNKNOWN, current=False)
    if instance is not None:
        return apply_colocation_to_dependent(cluster, dependent, instance, colocation)
    if colocation.score >= INFINITY:
        cluster.add_report(
            notice("scheduler.interleave", f"{dependent.id} cannot run", f"no instance of {clone.id} goes with it")
        )
        assign_resource(cluster, dependent, None, force=True, stop_if_fail=True)
    return 0
