"""Implements migration-threshold: bans a resource from a node on which it has failed too often."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.base.report import warning
from standfast.scheduler.actions.action_table import find_actions
from standfast.scheduler.cluster_model import Cluster, Node, Resource
from standfast.scheduler.placement.score_changes import add_location_score, add_scores
from standfast.scheduler.unpack.fail_count_and_failure_timeout import fail_count


def is_migration_threshold_reached(cluster: Cluster, rsc: Resource, node: Node) -> bool:
    """Return True if the resource's fail count on `node` has reached its migration-threshold."""
    if rsc.ban_after_failures == 0 or rsc.ignore_failure:
        return False
    count = fail_count(cluster, node, rsc).count
    # Failures of resources inside this VM or container, such as a guest node's connection, count against it too.
    # That does not apply in a bundle, whose connection may run on another node than its container.
    for launched in rsc.launched if rsc.bundle() is None else ():
        count = add_scores(count, fail_count(cluster, node, launched).count)
    return count > 0 and rsc.ban_after_failures - count <= 0


def ban_if_threshold_reached(cluster: Cluster, rsc: Resource, node: Node, banned_ids: set[str]) -> None:
    """Ban the resource from `node` if it has reached its migration-threshold there.

    One failed instance bans a whole anonymous clone. `banned_ids` holds the ids already banned from this node, so that a clone
    with N instances does not produce N * N entries.
    """
    if find_actions(rsc, "clear_failcount", node) or not is_migration_threshold_reached(cluster, rsc, node):
        return
    owner = rsc if rsc.unique else rsc.outermost_parent()
    if owner.id not in banned_ids:
        banned_ids.add(owner.id)
        why = "due to reaching migration threshold (clean up resource to allow again)"
        cluster.add_report(warning("scheduler.threshold", f"{owner.id} cannot run on {node.name} {why}"))
        add_location_score(cluster, owner, node, -INFINITY, "__fail_limit__")
