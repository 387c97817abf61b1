"""Implements node-health-strategy: turns a node's #health attributes into scores, and into the colour that status shows."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY, parse_score
from standfast.scheduler.cluster_model import Cluster, LocationScores, Node
from standfast.scheduler.cluster_options import (
    Role,
    is_true,
)
from standfast.scheduler.flags_and_policies import ProbeMode
from standfast.scheduler.placement.score_changes import add_scores, score_text


def apply_node_health(cluster: Cluster) -> None:
    """Apply node-health-strategy: add the sum of each node's #health attributes to every resource's score on that node."""
    strategy = cluster.option("node-health-strategy")
    if strategy == "none":
        return
    base = parse_score(cluster.option("node-health-base")) or 0 if strategy == "progressive" else 0
    for node in cluster.nodes:
        health = base
        for name, value in node.attrs.items():
            if name.startswith("#health"):
                health = add_scores(parse_score(value, 0, cluster.health_scores) or 0, health)
        for rsc in cluster.resources_to_plan() if health else ():
            if health > 0 or not is_true(rsc.meta.get("allow-unhealthy-nodes")):
                sentence = f"the health of {node.name} ({strategy}) is {score_text(health)}"
                cluster.locations.append(
                    LocationScores(strategy, rsc, ProbeMode.ALWAYS, Role.UNKNOWN, [(node, health)], sentence)
                )


def _set_health_colour_scores(cluster: Cluster) -> None:
    strategy = cluster.option("node-health-strategy")
    if strategy in ("progressive", "custom"):
        scores = {colour: parse_score(cluster.option(f"node-health-{colour}")) or 0 for colour in ("red", "yellow", "green")}
    else:
        red, yellow = -INFINITY if strategy != "none" else 0, -INFINITY if strategy == "only-green" else 0
        scores = {"red": red, "yellow": yellow, "green": 0}
    cluster.health_scores = scores


def node_health_colour(cluster: Cluster, node: Node) -> str:
    """Return "green", "yellow" or "red" from the node's #health attributes. Without a health strategy, return "green"."""
    if cluster.option("node-health-strategy") == "none":
        return "green"
    scores = cluster.health_scores
    health = "green"
    for name, value in node.attrs.items():
        if not name.startswith("#health"):
            continue
        lowered = value.lower()
        points = parse_score(value, 0, scores)
        if lowered == "red" or (lowered != "yellow" and points is not None and points <= scores["red"]):
            return "red"
        if lowered == "yellow" or (points is not None and points <= scores["yellow"] and scores["yellow"] != scores["green"]):
            health = "yellow"
    return health
