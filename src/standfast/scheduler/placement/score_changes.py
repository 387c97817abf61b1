"""Score arithmetic, and the functions that change a node score and record the reason.

Every score change is made here or in colocation_scores.py. Scores are integers that saturate at +-1,000,000 ("INFINITY"). In a
sum, -INFINITY beats everything, and INFINITY beats every finite score. Addition is commutative but not associative, because a
saturated sum loses the excess. The order of additions therefore affects the result.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable

from standfast.base.cib_values import INFINITY
from standfast.scheduler.cluster_model import AllowedNode, Cluster, Node, Resource, Variant
from standfast.scheduler.flags_and_policies import ProbeMode
from standfast.scheduler.plan_result import ScoreReason

SCORE_REASON_TEMPLATES = {
    "stickiness": "{rsc} is active on {node} and prefers to stay",
    "__fail_limit__": "{rsc} failed too often on {node} (migration-threshold)",
    "__stop_fail__": "a stop of {rsc} failed on {node}",
    "__action_migration_auto__": "an operation of {rsc} failed on {node} and its on-fail says to leave",
    "__removed_do_not_run__": "{rsc} is no longer configured",
    "unrunnable": "the definition of {rsc} cannot be run",
    "hard-error": "an operation of {rsc} failed on {node} in a way that a retry there can't cure",
    "fatal-error": "an operation of {rsc} failed in a way that a retry can't cure anywhere",
    "masked-probe-failure": "{rsc} is not installed or not configured on {node}",
    "not_managed_default": "{rsc} is not managed and stays on {node}",
    "target-role": "target-role keeps {rsc} stopped",
    "shutdown-lock": "{rsc} is locked to the node that was shut down",
    "__no_ticket__": "{rsc} needs a ticket that is not granted here",
    "__loss_of_ticket__": "{rsc} lost its ticket",
    "__ticket_standby__": "the ticket of {rsc} is on standby",
    "__stateful_without_ticket__": "{rsc} may not be promoted without its ticket",
    "collective_limit_reached": "enough instances of {rsc} have a place",
    "node-score": "every resource starts with that score on {node}",
    "no-place": "{node} takes no instance like {rsc}: it is not available, or has as many as it may",
    "__limit_utilization__": "{node} has too little capacity left for {rsc} and what must be with it",
    "multiple-active": "{rsc} is active on more than one node and must stay stopped",
    "on-fail": "an operation of {rsc} failed and its on-fail says to stop",
    "bundle-node": "{node} is a replica of a bundle, which only what is inside may use",
    "bundle-child": "{rsc} runs in its own replica {node}",
    "no-connection-there": "{node} is a Pacemaker Remote node, which can't run connections, guests or fencing devices",
    "inside-launcher": "{rsc} runs inside another resource, and {node} is not what that one makes",
    "resource-discovery": "{rsc} may only run where its location constraints discover it",
}


def record_score_reason(cluster: Cluster, rsc: Resource, node: Node, points: int, source: str, sentence: str = "") -> None:
    """Record the reason for a score change, unless `points` is 0 or this run does not collect reasons."""
    if points and cluster.tells:
        template = sentence or SCORE_REASON_TEMPLATES.get(source, "{rsc} on {node}: {source}")
        text = template if sentence else template.format(rsc=rsc.id, node=node.name, source=source)
        cluster.reasons.append(ScoreReason(rsc.id, node.name, points, source, text))


def add_location_score(cluster: Cluster, rsc: Resource, node: Node | None, points: int, source: str) -> None:
    """Add `points` to the score of a resource and its members on `node`, or on every node if `node` is None."""
    for one in cluster.nodes if node is None else (node,):
        _add_node_score_recursively(cluster, rsc, one, points, source)
    if node is None and points == -INFINITY:
        rsc.assigned = None


def allow_on_all_nodes(cluster: Cluster, rsc: Resource) -> None:
    """Allow a resource to run on every node, as in a symmetric cluster. Each node starts with its own base score.

    Members of groups and clones are skipped, because they get their allowed nodes when they are read from the CIB.
    """
    if rsc.exclusive_probes:
        return
    for child in rsc.children if rsc.variant == Variant.BUNDLE else ():
        allow_on_all_nodes(cluster, child)
    for node in cluster.nodes:
        if node.id not in rsc.allowed and node.probe_mode != ProbeMode.NEVER:
            rsc.allowed[node.id] = AllowedNode(node, node.score, node.probe_mode)
            record_score_reason(cluster, rsc, node, node.score, "node-score")


def _add_node_score_recursively(cluster: Cluster, rsc: Resource, node: Node, points: int, source: str) -> None:
    for child in rsc.children:
        _add_node_score_recursively(cluster, child, node, points, source)
    entry = rsc.allowed.get(node.id)
    if entry is None:
        entry = rsc.allowed[node.id] = AllowedNode(node, node.score, node.probe_mode)
        record_score_reason(cluster, rsc, node, node.score, "node-score")
    entry.score = add_scores(entry.score, points)
    record_score_reason(cluster, rsc, node, points, source)


def ban_everywhere(cluster: Cluster, rsc: Resource, source: str) -> None:
    """Replace all of a resource's node scores with -INFINITY."""
    rsc.allowed = {node.id: AllowedNode(node, -INFINITY) for node in cluster.nodes}
    for node in cluster.nodes:
        record_score_reason(cluster, rsc, node, -INFINITY, source)


def ban(cluster: Cluster, rsc: Resource, entry: AllowedNode, source: str, sentence: str = "") -> None:
    """Set a resource's score on one node to -INFINITY, and record the reason unless it was banned already."""
    if entry.score > -INFINITY:
        entry.score = -INFINITY
        record_score_reason(cluster, rsc, entry.node, -INFINITY, source, sentence)


def overwrite_score(cluster: Cluster, rsc: Resource, entry: AllowedNode, points: int, source: str) -> None:
    """Overwrite a resource's score on one node, and discard the reasons recorded for the previous score."""
    if entry.score == points:
        return
    kept = [reason for reason in cluster.reasons if reason.resource != rsc.id or reason.node != entry.node.name]
    cluster.reasons[:] = kept
    entry.score = points
    record_score_reason(cluster, rsc, entry.node, points, source)


def add_to_score(cluster: Cluster, rsc: Resource, entry: AllowedNode, points: int, source: str, sentence: str = "") -> None:
    """Add `points` to a resource's score on one node, and record the reason."""
    entry.score = add_scores(entry.score, points)
    record_score_reason(cluster, rsc, entry.node, points, source, sentence)


def discard_score_reasons(cluster: Cluster, start_index: int, resources: Iterable[Resource]) -> None:
    """Remove the explanations of score changes that were rolled back from `cluster.reasons`.

    Only entries about `resources`, at `start_index` or later, are removed.
    """
    names = {part.id for part in resources}
    cluster.reasons[start_index:] = [reason for reason in cluster.reasons[start_index:] if reason.resource not in names]


def copy_allowed_nodes(table: dict[str, AllowedNode]) -> dict[str, AllowedNode]:
    """Return an independent copy of a table of allowed nodes."""
    return {node_id: AllowedNode(entry.node, entry.score, entry.probe_mode, entry.count) for node_id, entry in table.items()}


def has_available_node(table: dict[str, AllowedNode]) -> bool:
    """Return True if the table has an available node with a non-negative score."""
    return any(entry.score >= 0 and entry.node.is_available() for entry in table.values())


def add_scores(a: int, b: int) -> int:
    """Add two scores, saturating at +-INFINITY (Pacemaker: lib/common/scores.c)."""
    if a <= -INFINITY or b <= -INFINITY:
        return -INFINITY
    if a >= INFINITY or b >= INFINITY:
        return INFINITY
    return max(-INFINITY, min(INFINITY, a + b))


def score_text(points: int) -> str:
    """Format a score as a number, "INFINITY" or "-INFINITY"."""
    if points >= INFINITY:
        return "INFINITY"
    return "-INFINITY" if points <= -INFINITY else str(points)


def float32(value: float) -> float:
    """Round `value` to a C `float`, because Pacemaker computes colocation factors in single precision."""
    return float(struct.unpack("f", struct.pack("f", value))[0])


def scale_score(factor: float, points: int) -> int:
    """Return `factor * points` in single precision, rounded half away from zero. A nonzero product never rounds to zero."""
    if factor == 1.0:
        return points  # No rounding is needed, because every score is exact in single precision.
    delta_f = float32(factor * points)
    # Round as Pacemaker's C code does, which adds 0.5 in double precision and then truncates.
    delta = int(delta_f - 0.5) if delta_f < 0 else int(delta_f + 0.5)
    return (factor > 0) - (factor < 0) if delta == 0 and points != 0 else delta
