"""The list of phases. `schedule` is the interface of this package: a pure function of the CIB (with status) and the time.

Pacemaker: lib/pacemaker/pcmk_scheduler.c, pcmk__schedule_actions.

What differs between the kinds of resources in each phase: one table, so that no phase has to check the kind.

Recursion limit for long chains: as Pacemaker does, the scheduler follows colocations and orderings by recursion.

A chain of a thousand resources is legal, and goes some thousand calls deep. Python's limit of 1000 frames guards against
endless recursion, not against deep recursion: since 3.11 calls between Python functions take no C stack. So the limit is
raised while a plan is made, by no more than the size of the input can need, and put back.

Invariants of every plan, whatever the input. Tests and simulations call `broken` on what was decided.

1. The graph is closed and has no cycle (`Graph.check`).
2. Nothing starts where it is banned.
3. No instance starts twice.

Two more are about runs, not about one plan, and tests check them: the same CIB gives the same bytes under any hash seed, and a
plan applied to its own result leaves nothing to do.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from lxml import etree

from standfast.base.cluster_status import Situation
from standfast.base.dataclass import dataclass
from standfast.base.report import Report
from standfast.scheduler import unchanged
from standfast.scheduler.actions.changed_definitions import check_deferred, clear_removed_failcounts, handle_config_changes
from standfast.scheduler.actions.clone_actions import create_bundle_actions, create_clone_actions, probe_bundle, probe_clone
from standfast.scheduler.actions.primitive_actions import create_group_actions, create_primitive_actions, probe, schedule_probes
from standfast.scheduler.apply_orderings import (
    apply_orderings,
    group_action_flags,
    group_update_ordered,
    primitive_action_flags,
    update_ordered,
)
from standfast.scheduler.build_graph import build_graph
from standfast.scheduler.constraints import apply_node_health, unpack_constraints
from standfast.scheduler.current_status import situation_of, summarize, with_constraints
from standfast.scheduler.decision import Graph, Plan
from standfast.scheduler.fencing import fencing_of, schedule_fencing_and_shutdowns
from standfast.scheduler.implied_orderings import (
    bundle_action_flags,
    bundle_constraints,
    clone_action_flags,
    clone_constraints,
    clone_update_ordered,
    group_constraints,
    order_remote_actions,
    primitive_constraints,
)
from standfast.scheduler.location_constraints import unpack_ticket_states
from standfast.scheduler.memory import Cluster, Colocation, Location, Methods, Node, Op, Resource, ScoreWalk, Variant, walk
from standfast.scheduler.placement import assign_resources as group_placement
from standfast.scheduler.placement import clone_placement, colocation_scores
from standfast.scheduler.placement.assign_resources import apply_location, apply_node_criteria, assign_primitive, assign_resources
from standfast.scheduler.placement.colocation_scores import add_colocated_scores
from standfast.scheduler.placement.instance_placement import (
    apply_bundle_location,
    assign_bundle,
    bundle_this_with,
    bundle_with_this,
    colocate_with_bundle,
)
from standfast.scheduler.placement.score_changes import add_scores
from standfast.scheduler.unchanged import UnchangedResources, ids_of
from standfast.scheduler.unpack.history_entries import ParseCache
from standfast.scheduler.unpack.unpack_nodes import unpack_config, unpack_nodes, unpack_tags
from standfast.scheduler.unpack.unpack_resources import unpack_resources
from standfast.scheduler.unpack.unpack_status import unpack_status


def unpack(
    root: etree._Element,
    now_s: int,
    sanitized: bool = False,
    connects: bool = True,
    utc_offset_s: int = 0,
    known: ParseCache | None = None,
    tells: bool = True,
    unchanged: UnchangedResources | None = None,
) -> Cluster:
    """Working memory filled from a <cib> element, which is not changed; nothing is decided yet.

    `sanitized`: the CIB was saved to be passed on, and private parameters may have been blanked. `connects`: who
    carries out the plan can reach Pacemaker Remote nodes; otherwise they, and bundles, are left alone.
    `known`: what was read before in unchanged parts of this document; more is added. `tells`: more is wanted than
    the decision. `unchanged`: finds the resources that can be skipped.
    """
    cluster = Cluster(root, now_s, utc_offset_s, connects=connects, tells=tells, sanitized=sanitized, known=known or ParseCache())

    if unchanged is not None:
        cluster.skipped = unchanged.skipped(root, cluster.known)

    cluster.ids = ids_of(root) if unchanged is None else unchanged.ids()

    unpack_config(cluster)
    unpack_nodes(cluster)
    unpack_resources(cluster)
    unpack_tags(cluster)
    unpack_ticket_states(cluster)
    unpack_status(cluster)
    if unchanged is not None:
        unchanged.look(cluster)
    return cluster


def situation(
    root: etree._Element, now_s: int, utc_offset_s: int = 0, *, connects: bool = True, known: ParseCache | None = None
) -> Situation:
    """What status commands show, without planning; the arguments are those of `unpack`."""
    cluster = unpack(root, now_s, connects=connects, utc_offset_s=utc_offset_s, known=known)
    found = situation_of(cluster)
    set_methods(cluster)
    unpack_constraints(cluster)
    return with_constraints(cluster, found, cluster.locations)


def notices_of_unpacking(root: etree._Element, now_s: int) -> tuple[Report, ...]:
    """The reports about a configuration before anything is decided."""
    cluster = unpack(root, now_s)
    set_methods(cluster)
    apply_node_health(cluster)
    unpack_constraints(cluster)
    return tuple(cluster.notices.values())


def decide(cluster: Cluster) -> Plan:
    """Every phase after unpacking, in order; `cluster` can't be used for another run."""
    with deep_calls(len(cluster.ids) + len(cluster.history)):
        return _decide(cluster)


def _decide(cluster: Cluster) -> Plan:
    found = situation_of(cluster)
    set_methods(cluster)
    apply_node_health(cluster)
    health = len(cluster.locations)
    unpack_constraints(cluster)
    if cluster.tells:
        found = with_constraints(cluster, found, cluster.locations[health:])
    fencing = fencing_of(cluster)
    apply_node_criteria(cluster)
    for rsc in cluster.each():
        rsc.act().internal_constraints(cluster, rsc)
    handle_config_changes(cluster)
    assign_resources(cluster)
    check_deferred(cluster)
    schedule_probes(cluster)
    clear_removed_failcounts(cluster)
    for rsc in cluster.each():
        first = cluster.next_action_id
        rsc.act().create_actions(cluster, rsc)
        cluster.notes.windows[rsc] = (first, cluster.next_action_id)

    # Before fencing, because it may find more nodes to fence.
    order_remote_actions(cluster)
    schedule_fencing_and_shutdowns(cluster)
    apply_orderings(cluster)
    graph = build_graph(cluster)
    return Plan(
        graph=graph,
        scores=tuple(cluster.scores),
        reasons=tuple(cluster.reasons),
        changes=summarize(cluster),
        notices=tuple(cluster.notices.values()),
        situation=found,
        recheck_s=cluster.recheck_by_s or None,
        loads=tuple(cluster.loads),
        fencing=fencing,
    )


def schedule(cib: etree._Element, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> Plan:
    """Decide what to do about the cluster that a <cib> element describes, at wall-clock second `now_s`; `utc_offset_s` is what
    local time is ahead of UTC."""
    return decide(unpack(cib, now_s, connects=connects, utc_offset_s=utc_offset_s))


@dataclass(frozen=True, slots=True)
class Table:
    """One kind's functions; the fields are those of `Methods`."""

    assign: Callable[[Cluster, Resource, Node | None, bool], Node | None]
    create_actions: Callable[[Cluster, Resource], None]
    create_probe: Callable[[Cluster, Resource, Node], bool]
    internal_constraints: Callable[[Cluster, Resource], None]
    apply_coloc_score: Callable[[Cluster, Resource, Resource, Colocation, bool], int]
    with_this: Callable[[Resource, Resource, list[Colocation]], None]
    this_with: Callable[[Resource, Resource, list[Colocation]], None]
    add_colocated_scores: Callable[[Cluster, ScoreWalk, Resource, Colocation | None, float], None]
    apply_location: Callable[[Cluster, Resource, Location], None]
    action_flags: Callable[[Op, Node | None], int]
    update_ordered: Callable[[Cluster, Op, Op, Node | None, int, int, int], int]


METHODS: dict[Variant, Methods] = {
    Variant.PRIMITIVE: Table(
        assign=assign_primitive,
        create_actions=create_primitive_actions,
        create_probe=probe,
        internal_constraints=primitive_constraints,
        apply_coloc_score=colocation_scores.apply_coloc_score,
        with_this=colocation_scores.with_this,
        this_with=colocation_scores.this_with,
        add_colocated_scores=add_colocated_scores,
        apply_location=apply_location,
        action_flags=primitive_action_flags,
        update_ordered=update_ordered,
    ),
    Variant.GROUP: Table(
        assign=group_placement.assign_group,
        create_actions=create_group_actions,
        create_probe=probe,
        internal_constraints=group_constraints,
        apply_coloc_score=group_placement.apply_coloc_score,
        with_this=group_placement.with_this,
        this_with=group_placement.this_with,
        add_colocated_scores=group_placement.add_colocated_scores,
        apply_location=group_placement.apply_group_location,
        action_flags=group_action_flags,
        update_ordered=group_update_ordered,
    ),
    Variant.CLONE: Table(
        assign=clone_placement.assign_clone,
        create_actions=create_clone_actions,
        create_probe=probe_clone,
        internal_constraints=clone_constraints,
        apply_coloc_score=clone_placement.apply_coloc_score,
        with_this=clone_placement.with_this,
        this_with=clone_placement.this_with,
        add_colocated_scores=add_colocated_scores,
        apply_location=clone_placement.apply_clone_location,
        action_flags=clone_action_flags,
        update_ordered=clone_update_ordered,
    ),
    Variant.BUNDLE: Table(
        assign=assign_bundle,
        create_actions=create_bundle_actions,
        create_probe=probe_bundle,
        internal_constraints=bundle_constraints,
        apply_coloc_score=colocate_with_bundle,
        with_this=bundle_with_this,
        this_with=bundle_this_with,
        add_colocated_scores=add_colocated_scores,
        apply_location=apply_bundle_location,
        action_flags=bundle_action_flags,
        update_ordered=clone_update_ordered,
    ),
}


SKIPPED: Methods = Table(
    assign=unchanged.take_turn,
    create_actions=unchanged.use_numbers,
    create_probe=unchanged.no_probe,
    internal_constraints=unchanged.nothing,
    apply_coloc_score=unchanged.no_change,
    with_this=unchanged.nothing,
    this_with=unchanged.nothing,
    add_colocated_scores=unchanged.nothing,
    apply_location=unchanged.nothing,
    action_flags=unchanged.no_change,
    update_ordered=unchanged.no_change,
)
"""The functions of the placeholder of a skipped resource, whatever its kind."""


def set_methods(cluster: Cluster) -> None:
    """Set every resource's functions by its kind."""
    for rsc in walk(cluster.resources):
        rsc.methods = METHODS[rsc.variant] if rsc.settled is None else SKIPPED


# Measured: ordered and colocated chains of active resources go at most 2 frames deep per element.
FRAMES_PER_ELEMENT = 10
FRAMES = 10_000


@contextmanager
def deep_calls(elements: int) -> Iterator[None]:
    """Let calls go as deep as a CIB of this many elements may need."""
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(max(before, FRAMES + FRAMES_PER_ELEMENT * elements))
    try:
        yield
    finally:
        sys.setrecursionlimit(before)


# Bans that are about promotion only, though Pacemaker writes them over all of a clone's scores.
_PROMOTION_ONLY = "__stateful_without_ticket__"


def broken(cluster: Cluster, graph: Graph) -> list[str]:
    """The invariants that a decided cluster and its graph break, as text; the graph's own invariant is asserted."""
    graph.check()
    graphed = {action.id for action in graph.actions}
    starts = [
        op for op in cluster.actions if op.id in graphed and op.task == "start" and op.rsc is not None and not op.rsc.children
    ]
    found = []
    for op in starts:
        if op.rsc is None or op.node is None:
            found.append(f"{op.key} starts nowhere")
        elif _score(cluster, op.rsc, op.node.id) < 0:
            found.append(f"{op.rsc.id} starts on {op.node.name}, where it is banned")
    counts = Counter(op.rsc.id for op in starts if op.rsc is not None)
    found += [f"{rsc_id} starts {count} times" for rsc_id, count in counts.items() if count > 1]
    return found


def _score(cluster: Cluster, rsc: Resource, node_id: str) -> int:
    """The score of a resource on a node without bans from promotion, from the reasons where there are any."""
    entry = rsc.allowed.get(node_id)
    if entry is None:
        return -1
    if entry.score >= 0:
        return entry.score
    score = 0
    bundle = rsc.bundle()
    # What is inside a bundle has its own node, whatever the bundle is colocated with: that is for the choice of roles.
    ignored = {_PROMOTION_ONLY, *(() if bundle is None or rsc.parent is bundle else (c.id for c in bundle.this_with))}
    for reason in cluster.reasons:
        if reason.resource == rsc.id and reason.node == entry.node.name and reason.source not in ignored:
            score = add_scores(score, reason.points)
    return score
