"""Runs the scheduler's phases in order. `schedule` is a pure function of the CIB and the time.

Primitives, groups, clones and bundles each have a table of methods here, so the phases need not test a resource's type.

Pacemaker: lib/pacemaker/pcmk_scheduler.c, pcmk__schedule_actions.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from lxml import etree

from standfast.base.cluster_status import ObservedClusterState
from standfast.base.dataclass import dataclass
from standfast.base.report import Report
from standfast.scheduler.actions.clone_actions import (
    create_bundle_actions,
    create_bundle_probes,
    create_clone_actions,
    create_clone_probes,
)
from standfast.scheduler.actions.probes import create_resource_probes, schedule_probes
from standfast.scheduler.actions.reload_on_config_change import (
    clear_failcounts_of_removed_resources,
    handle_config_changes,
    run_deferred_digest_checks,
)
from standfast.scheduler.actions.start_stop_promote_demote import create_group_actions, create_primitive_actions
from standfast.scheduler.adjacent_addresses import adjacent_addresses
from standfast.scheduler.apply_orderings import (
    apply_ordering_to_group_action,
    apply_orderings,
    group_action_flags,
    update_ordered_actions,
)
from standfast.scheduler.cluster_model import (
    Cluster,
    Colocation,
    ColocationScoreTraversal,
    LocationScores,
    Node,
    Op,
    Resource,
    Variant,
    VariantMethods,
    walk_resources,
)
from standfast.scheduler.constraints.unpack_constraints import unpack_constraints
from standfast.scheduler.fencing import schedule_fencing_and_shutdowns
from standfast.scheduler.implied_orderings import (
    apply_ordering_to_clone_action,
    bundle_action_flags,
    clone_action_flags,
    create_bundle_constraints,
    create_clone_constraints,
    create_group_constraints,
    create_primitive_constraints,
    order_remote_actions,
)
from standfast.scheduler.lone_boot import exempt_resources_without_data
from standfast.scheduler.node_health import apply_node_health
from standfast.scheduler.placement.assign_resources import (
    add_group_colocated_scores,
    assign_group,
    assign_primitive,
    assign_resources,
    colocate_with_group,
)
from standfast.scheduler.placement.clone_placement import apply_clone_location, assign_clone, colocate_with_clone
from standfast.scheduler.placement.colocation_scores import add_colocated_scores, colocate_with_primitive
from standfast.scheduler.placement.instance_placement import apply_bundle_location, assign_bundle, colocate_with_bundle
from standfast.scheduler.placement.stickiness_and_location_scores import (
    apply_group_location,
    apply_location,
    set_initial_node_scores,
)
from standfast.scheduler.plan_result import Plan
from standfast.scheduler.resource_ties import resource_ties
from standfast.scheduler.skip_unchanged_resources import (
    UnchangedResourceTracker,
    do_nothing,
    index_elements_by_id,
    no_op_for_skipped_resource,
    replay_skipped_resource_assignment,
    reserve_action_ids_of_skipped_resource,
)
from standfast.scheduler.status_and_transition_summary import observed_cluster_state, summarize_transition, with_bans_and_tickets
from standfast.scheduler.suspended_addresses import block_dependents_of_suspended_addresses
from standfast.scheduler.transition_graph import build_graph
from standfast.scheduler.unpack.history_entries import ParseCache
from standfast.scheduler.unpack.unpack_cluster_options import unpack_options_and_defaults
from standfast.scheduler.unpack.unpack_fence_devices import fencing_configuration
from standfast.scheduler.unpack.unpack_nodes import unpack_nodes, unpack_tags
from standfast.scheduler.unpack.unpack_resources import unpack_resources
from standfast.scheduler.unpack.unpack_status import unpack_status, unpack_ticket_states


def unpack(
    root: etree._Element,
    now_s: int,
    sanitized: bool = False,
    connects: bool = True,
    utc_offset_s: int = 0,
    known: ParseCache | None = None,
    tells: bool = True,
    unchanged: UnchangedResourceTracker | None = None,
) -> Cluster:
    """Build the scheduler's model from a <cib> element, without modifying the element or deciding anything.

    - `sanitized`: private parameters, such as passwords, may have been blanked in this CIB.
    - `connects`: if false, Pacemaker Remote nodes and bundles are left unmanaged.
    - `known`: a cache of the operation histories that earlier scheduler runs have parsed.
    - `tells`: if true, produce scores, reasons and status in addition to actions.
    - `unchanged`: identifies the resources that have not changed since the previous run, and need not be planned again.
    """
    cluster = Cluster(root, now_s, utc_offset_s, connects=connects, tells=tells, sanitized=sanitized, known=known or ParseCache())

    if unchanged is not None:
        cluster.skipped = unchanged.skippable_cib_parts(root, cluster.known)

    cluster.ids = index_elements_by_id(root) if unchanged is None else unchanged.elements_by_id()

    unpack_options_and_defaults(cluster)
    unpack_nodes(cluster)
    unpack_resources(cluster)
    unpack_tags(cluster)
    unpack_ticket_states(cluster)
    unpack_status(cluster)
    if unchanged is not None:
        unchanged.check_skipping_is_still_valid(cluster)
    return cluster


def cluster_status_from_cib(
    root: etree._Element, now_s: int, utc_offset_s: int = 0, *, connects: bool = True, known: ParseCache | None = None
) -> ObservedClusterState:
    """Return the cluster status that status commands show, without computing a plan."""
    cluster = unpack(root, now_s, connects=connects, utc_offset_s=utc_offset_s, known=known)
    found = observed_cluster_state(cluster)
    set_variant_methods(cluster)
    unpack_constraints(cluster)
    return with_bans_and_tickets(cluster, found, cluster.locations)


def configuration_errors_and_warnings(root: etree._Element, now_s: int) -> tuple[Report, ...]:
    """Return the errors and warnings about a CIB's configuration and constraints, without computing a plan."""
    cluster = unpack(root, now_s)
    set_variant_methods(cluster)
    apply_node_health(cluster)
    unpack_constraints(cluster)
    return tuple(cluster.notices.values())


def compute_plan(cluster: Cluster) -> Plan:
    """Run all phases after unpacking, and return the plan. `cluster` is modified and cannot be used for another run."""
    with _raised_recursion_limit(len(cluster.ids) + len(cluster.history)):
        return _run_scheduler_phases(cluster)


def _run_scheduler_phases(cluster: Cluster) -> Plan:
    found = observed_cluster_state(cluster)
    set_variant_methods(cluster)
    apply_node_health(cluster)
    health = len(cluster.locations)
    unpack_constraints(cluster)
    exempt_resources_without_data(cluster)
    if cluster.tells:
        found = with_bans_and_tickets(cluster, found, cluster.locations[health:])
    fencing = fencing_configuration(cluster)
    set_initial_node_scores(cluster)
    for rsc in cluster.iter_resources():
        rsc.variant_methods().internal_constraints(cluster, rsc)
    blocking_addresses = block_dependents_of_suspended_addresses(cluster)
    handle_config_changes(cluster)
    assign_resources(cluster)
    run_deferred_digest_checks(cluster)
    schedule_probes(cluster)
    clear_failcounts_of_removed_resources(cluster)
    for rsc in cluster.iter_resources():
        first = cluster.next_action_id
        rsc.variant_methods().create_actions(cluster, rsc)
        cluster.notes.action_id_ranges[rsc] = (first, cluster.next_action_id)

    # Ordering the actions on remote nodes may reveal more nodes to fence, so it comes before fencing is scheduled.
    order_remote_actions(cluster)
    schedule_fencing_and_shutdowns(cluster)
    apply_orderings(cluster)
    graph = build_graph(cluster)
    return Plan(
        graph=graph,
        scores=tuple(cluster.scores),
        reasons=tuple(cluster.reasons),
        changes=summarize_transition(cluster),
        notices=tuple(cluster.notices.values()),
        situation=found,
        recheck_s=cluster.recheck_by_s or None,
        loads=tuple(cluster.loads),
        fencing=fencing,
        blocking_addresses=blocking_addresses,
        ties=resource_ties(cluster),
        adjacent_addresses=tuple(adjacent_addresses((rsc for rsc in cluster.resources if rsc.variant is Variant.GROUP), graph)),
    )


def schedule(cib: etree._Element, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> Plan:
    """Compute the plan for a <cib> element at the wall-clock time `now_s`. `utc_offset_s` is the local time zone's offset."""
    return compute_plan(unpack(cib, now_s, connects=connects, utc_offset_s=utc_offset_s))


@dataclass(frozen=True, slots=True)
class _VariantMethodTable:
    """The scheduler functions for one resource type (primitive, group, clone or bundle). Implements `VariantMethods`."""

    assign: Callable[[Cluster, Resource, Node | None, bool], Node | None]
    create_actions: Callable[[Cluster, Resource], None]
    create_probe: Callable[[Cluster, Resource, Node], bool]
    internal_constraints: Callable[[Cluster, Resource], None]
    colocate_with: Callable[[Cluster, Resource, Resource, Colocation], int]
    add_colocated_scores: Callable[[Cluster, ColocationScoreTraversal, Resource, Colocation | None, float], None]
    apply_location: Callable[[Cluster, Resource, LocationScores], None]
    action_flags: Callable[[Op, Node | None], int]
    update_ordered: Callable[[Cluster, Op, Op, Node | None, int, int, int], int]


METHODS: dict[Variant, VariantMethods] = {
    Variant.PRIMITIVE: _VariantMethodTable(
        assign=assign_primitive,
        create_actions=create_primitive_actions,
        create_probe=create_resource_probes,
        internal_constraints=create_primitive_constraints,
        colocate_with=colocate_with_primitive,
        add_colocated_scores=add_colocated_scores,
        apply_location=apply_location,
        action_flags=lambda op, _node: op.flags,
        update_ordered=update_ordered_actions,
    ),
    Variant.GROUP: _VariantMethodTable(
        assign=assign_group,
        create_actions=create_group_actions,
        create_probe=create_resource_probes,
        internal_constraints=create_group_constraints,
        colocate_with=colocate_with_group,
        add_colocated_scores=add_group_colocated_scores,
        apply_location=apply_group_location,
        action_flags=group_action_flags,
        update_ordered=apply_ordering_to_group_action,
    ),
    Variant.CLONE: _VariantMethodTable(
        assign=assign_clone,
        create_actions=create_clone_actions,
        create_probe=create_clone_probes,
        internal_constraints=create_clone_constraints,
        colocate_with=colocate_with_clone,
        add_colocated_scores=add_colocated_scores,
        apply_location=apply_clone_location,
        action_flags=clone_action_flags,
        update_ordered=apply_ordering_to_clone_action,
    ),
    Variant.BUNDLE: _VariantMethodTable(
        assign=assign_bundle,
        create_actions=create_bundle_actions,
        create_probe=create_bundle_probes,
        internal_constraints=create_bundle_constraints,
        colocate_with=colocate_with_bundle,
        add_colocated_scores=add_colocated_scores,
        apply_location=apply_bundle_location,
        action_flags=bundle_action_flags,
        update_ordered=apply_ordering_to_clone_action,
    ),
}


PLACEHOLDER_METHODS: VariantMethods = _VariantMethodTable(
    assign=replay_skipped_resource_assignment,
    create_actions=reserve_action_ids_of_skipped_resource,
    # Create no probes: a resource is only left out of planning once it has been probed on every node.
    create_probe=lambda *_: False,
    internal_constraints=do_nothing,
    colocate_with=no_op_for_skipped_resource,
    add_colocated_scores=do_nothing,
    apply_location=do_nothing,
    action_flags=no_op_for_skipped_resource,
    update_ordered=no_op_for_skipped_resource,
)
"""The scheduler methods for a resource that is left out of planning, because it has not changed since the last run.

They repeat the resource's previous node assignment and create no actions.
"""


def set_variant_methods(cluster: Cluster) -> None:
    """Give every resource the method table for its type."""
    for rsc in walk_resources(cluster.resources):
        rsc.methods = METHODS[rsc.variant] if rsc.settled is None else PLACEHOLDER_METHODS


# How much Python's recursion limit is raised for each CIB element.
# Long chains of constraints were measured to need at most 2 stack frames per element.
STACK_FRAMES_PER_CIB_ELEMENT = 10
BASE_RECURSION_LIMIT = 10_000


@contextmanager
def _raised_recursion_limit(element_count: int) -> Iterator[None]:
    """Temporarily raise Python's recursion limit to suit a CIB with this many elements.

    Like Pacemaker, the scheduler follows colocations and orderings recursively, and a chain of a thousand resources is legal.
    Since Python 3.11, calls between Python functions use no C stack, so the limit only guards against infinite recursion.
    """
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(max(before, BASE_RECURSION_LIMIT + STACK_FRAMES_PER_CIB_ELEMENT * element_count))
    try:
        yield
    finally:
        sys.setrecursionlimit(before)
