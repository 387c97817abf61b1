"""Implements shutdown-lock: resources stay tied to a node that was shut down cleanly instead of failing over."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY, parse_int
from standfast.scheduler.actions.action_table import get_or_create_action
from standfast.scheduler.cluster_model import Cluster, Resource, Variant
from standfast.scheduler.cluster_options import ms_to_s
from standfast.scheduler.placement.score_changes import add_location_score


def apply_shutdown_lock(cluster: Cluster, rsc: Resource) -> None:
    """Apply shutdown-lock: while the resource's node is cleanly shut down, ban the resource from all other nodes."""
    if rsc.fence_device or rsc.connection or rsc.bundle() is not None or rsc.outermost_parent().variant > Variant.GROUP:
        return
    if rsc.lock_node is not None:
        if rsc.active_nodes:
            get_or_create_action(cluster, rsc, "lrm_delete", rsc.lock_node, optional=False)
            rsc.lock_node = None
            rsc.lock_time_s = 0
    elif len(rsc.active_nodes) == 1:
        node = rsc.active_nodes[0]
        if node.shutdown and not node.unclean:
            rsc.lock_node = node
            rsc.lock_time_s = parse_int(node.attrs.get("shutdown")) or cluster.now_s
            cluster.expire_plan_after_one_second()
    if rsc.lock_node is None:
        return
    if cluster.shutdown_lock_ms > 0:
        cluster.request_recheck(rsc.lock_time_s + ms_to_s(cluster.shutdown_lock_ms) + 1)
    for node in cluster.nodes:
        if node is not rsc.lock_node:
            add_location_score(cluster, rsc, node, -INFINITY, "shutdown-lock")
