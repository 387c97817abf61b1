"""The invariants of every plan that the scheduler computes."""

from __future__ import annotations

from collections import Counter

from standfast.scheduler.cluster_model import Cluster, Resource
from standfast.scheduler.placement.score_changes import add_scores
from standfast.scheduler.plan_result import Graph

# The constraint id of the ban that keeps a promotable clone from being promoted without its ticket.
# The ban does not prevent a start, although Pacemaker applies it to all of the clone's scores.
_MISSING_TICKET_BAN_ID = "__stateful_without_ticket__"


def invariant_violations(cluster: Cluster, graph: Graph) -> list[str]:
    """Return a description of each invariant that a computed plan violates.

    The graph must be closed and acyclic (asserted), no resource may start on a node where it is banned, and no instance may
    start twice. Tests check two more invariants across runs: the output does not depend on the hash seed, and planning again
    after executing a plan leaves nothing to do.
    """
    graph.check()
    graphed = {action.id for action in graph.actions}
    starts = [
        op for op in cluster.actions if op.id in graphed and op.task == "start" and op.rsc is not None and not op.rsc.children
    ]
    found = []
    for op in starts:
        if op.rsc is None or op.node is None:
            found.append(f"{op.key} starts nowhere")
        elif _score_without_promotion_bans(cluster, op.rsc, op.node.id) < 0:
            found.append(f"{op.rsc.id} starts on {op.node.name}, where it is banned")
    counts = Counter(op.rsc.id for op in starts if op.rsc is not None)
    found += [f"{rsc_id} starts {count} times" for rsc_id, count in counts.items() if count > 1]
    return found


def _score_without_promotion_bans(cluster: Cluster, rsc: Resource, node_id: str) -> int:
    """Return a resource's score on a node, disregarding bans that only prevent promotion."""
    entry = rsc.allowed.get(node_id)
    if entry is None:
        return -1
    if entry.score >= 0:
        return entry.score
    score = 0
    bundle = rsc.bundle()
    # Leave out the scores that can prevent a promotion but not a start.
    # These are the ban for a missing ticket and, for a resource inside a bundle, the bundle's colocations.
    # Such a resource always runs in its replica's container, so those colocations affect only its role.
    ignored = {_MISSING_TICKET_BAN_ID, *(() if bundle is None or rsc.parent is bundle else (c.id for c in bundle.this_with))}
    for reason in cluster.reasons:
        if reason.resource == rsc.id and reason.node == entry.node.name and reason.source not in ignored:
            score = add_scores(score, reason.points)
    return score
