"""Sets the initial node scores from location constraints, stickiness and exclusive resource discovery.

`set_initial_node_scores` also applies shutdown locks, migration-threshold and dark links, and leaves out the moves that yield to
health. It runs before any assignment.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.scheduler.cluster_model import AllowedNode, Cluster, LocationScores, Node, Resource, primitives
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_policies import ProbeMode
from standfast.scheduler.placement.client_reach import ban_nodes_with_dark_links
from standfast.scheduler.placement.failback_delay import find_needed_nodes
from standfast.scheduler.placement.migration_threshold import ban_if_threshold_reached
from standfast.scheduler.placement.score_changes import add_location_score, add_scores, ban, record_score_reason
from standfast.scheduler.placement.shutdown_lock import apply_shutdown_lock
from standfast.scheduler.placement.yielding_moves import recheck_pins_while_instances_start, yielding_pins


def apply_group_location(cluster: Cluster, group: Resource, location: LocationScores) -> None:
    """Apply a location constraint to a group and its first member, or to every member if the group is not colocated."""
    apply_location(cluster, group, location)
    zeroed = replace(location, scores=[(node, 0) for node, _ in reversed(location.scores)], sentence="")
    for index, member in enumerate(group.children):
        used = zeroed if group.colocated and index > 0 else location
        member.variant_methods().apply_location(cluster, member, used)


def set_initial_node_scores(cluster: Cluster) -> None:
    """Apply shutdown locks, location constraints, stickiness, migration-threshold and exclusive discovery to the scores."""
    if cluster.shutdown_lock:
        for rsc in cluster.iter_resources():
            for leaf in primitives(rsc):
                apply_shutdown_lock(cluster, leaf)

    yielding = yielding_pins(cluster)
    for location in (each for each in reversed(cluster.locations) if each not in yielding):
        cluster.notes.current_subject = location.rsc.outermost_parent()
        location.rsc.variant_methods().apply_location(cluster, location.rsc, location)

    planned = cluster.resources_to_plan()
    for rsc in cluster.iter_resources(planned):
        for leaf in primitives(rsc):
            _apply_stickiness(cluster, leaf)
    for node in cluster.nodes:
        failures = node.has_failures
        for rsc in cluster.iter_resources(planned):
            banned: set[str] = set()
            for leaf in primitives(rsc) if failures else ():
                ban_if_threshold_reached(cluster, leaf, node, banned)
            if rsc.exclusive_probes:
                _apply_exclusive_discovery(cluster, rsc, node)
    ban_nodes_with_dark_links(cluster)
    find_needed_nodes(cluster)
    recheck_pins_while_instances_start(cluster)


def apply_location(cluster: Cluster, rsc: Resource, location: LocationScores) -> None:
    """Add one location constraint's scores to the resource's allowed nodes."""
    if location.role not in (Role.UNKNOWN, rsc.next_role):
        return
    for node, points in location.scores:
        entry = rsc.allowed.get(node.id)
        if entry is None:
            entry = rsc.allowed[node.id] = AllowedNode(node, points, node.probe_mode)
        else:
            entry.score = add_scores(entry.score, points)
        record_score_reason(cluster, rsc, node, points, location.id, location.sentence)
        if entry.probe_mode < location.probe_mode:
            entry.probe_mode = location.probe_mode
            if location.probe_mode == ProbeMode.EXCLUSIVE:
                rsc.exclusive_probes = True


def _apply_stickiness(cluster: Cluster, rsc: Resource) -> None:
    if rsc.managed and rsc.stickiness > 0 and len(rsc.active_nodes) == 1:
        node = rsc.active_nodes[0]
        # In an opt-in cluster, stickiness must not keep a resource on a node that is no longer allowed.
        if cluster.symmetric or node.id in rsc.allowed:
            add_location_score(cluster, rsc, node, rsc.stickiness, "stickiness")


def _apply_exclusive_discovery(cluster: Cluster, rsc: Resource, node: Node) -> None:
    if not (rsc.exclusive_probes or rsc.outermost_parent().exclusive_probes):
        return
    for child in rsc.children:
        _apply_exclusive_discovery(cluster, child, node)
    entry = rsc.allowed.get(node.id)
    if entry is not None and entry.probe_mode != ProbeMode.EXCLUSIVE:
        ban(cluster, rsc, entry, "resource-discovery")
