"""Implements priority-fencing-delay, which lets the node with the most important resources win a fencing race."""

from __future__ import annotations

from standfast.base.durations import interval_ms
from standfast.scheduler.cluster_model import Cluster, Node
from standfast.scheduler.cluster_options import ms_to_s


def _priority_fencing_delay_s(cluster: Cluster, node: Node) -> int:
    """Return the priority-fencing-delay in seconds for fencing `node`.

    The delay is 0 unless this partition lacks a majority and the lost node has the highest resource priority.
    """
    members = [n for n in cluster.nodes if n.kind == "member"]
    online = sum(1 for n in members if n.online)
    if node.kind != "member" or node.online or online > len(members) // 2:
        return 0
    top, low = max(n.priority for n in members), min(n.priority for n in members)
    if low == top or node.priority < top:
        return 0
    return ms_to_s(interval_ms(cluster.option("priority-fencing-delay")))
