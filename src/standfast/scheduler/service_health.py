"""Says which resources are placed together, and on which nodes they would work.

A resource *would work* on a node if the clones that it is colocated with run there, and the checks in its location rules pass
there. Scores say where an owner wants a resource, but not why. The rules that may overrule scores ask here.
"""

from __future__ import annotations

from collections.abc import Iterable

from standfast.scheduler.check_resources import CheckResources
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, primitives, self_and_ancestors, walk_resources
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role

RECHECK_S = 2
"""How often the nodes are compared again while an instance starts. A start that succeeds causes no new plan by itself."""


def placed_with(resources: Iterable[Resource], score_min: int = 1) -> set[Resource]:
    """Return the resources, and all that groups and colocations of at least `score_min` tie to them, also through others."""
    found: set[Resource] = set()
    pending = list(resources)
    while pending:
        top = pending.pop().outermost_parent()
        if top in found:
            continue
        for rsc in walk_resources([top]):
            found.add(rsc)
            pending += (each.dependent for each in rsc.with_this if each.score >= score_min)
            # Unrelated services may follow the same clone, so a clone does not tie its dependents together.
            primaries = (each.primary for each in rsc.this_with if each.score >= score_min)
            pending += (each for each in primaries if each.outermost_parent().variant != Variant.CLONE)
    return found


def would_work_on(rsc: Resource, node: Node, checks: CheckResources) -> bool:
    """Return True if the clones that `rsc` is colocated with run on `node`, and the checks in its rules pass there."""
    ties = (tie for part in self_and_ancestors(rsc) for tie in part.this_with if tie.score > 0)
    followed = (tie.primary.outermost_parent() for tie in ties)
    if not all(has_healthy_instance(top, node) for top in followed if top.variant == Variant.CLONE):
        return False
    return all(check.succeeds_on(node) for check in checks.checks_used_by_location_rules(rsc))


def has_healthy_instance(clone: Resource, node: Node) -> bool:
    """Return True if one instance runs on `node` without a failure. Members that the operator has stopped do not count."""
    return any(
        all(is_disabled_by_target_role(leaf) or (node in leaf.active_nodes and not leaf.failed) for leaf in primitives(instance))
        for instance in clone.children
    )


def recheck_while_instances_start(cluster: Cluster, clones: Iterable[Resource]) -> None:
    """Ask for another plan soon if one of the clones may still start somewhere. Call this after the initial scores."""
    if any(_may_start_on(clone, node) for clone in clones for node in cluster.nodes):
        # A plan is reused until its recheck, so every second until then must give the same time.
        cluster.request_recheck(cluster.now_s - cluster.now_s % RECHECK_S + RECHECK_S)


def _may_start_on(clone: Resource, node: Node) -> bool:
    if not node.is_available() or has_healthy_instance(clone, node):
        return False
    return any(each.managed and node.id in each.allowed and each.allowed[node.id].score >= 0 for each in primitives(clone))
