"""Summarizes which resources the orderings, mandatory colocations and health checks tie together, for the controller.

A transition graph shows an ordering only if both of its actions must run. An operation that is already in progress is often
not in the graph, so the controller needs this summary to know what must wait for it.
"""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.cib_values import INFINITY, is_true
from standfast.scheduler.check_resources import CheckResources
from standfast.scheduler.cluster_model import Cluster, Resource, primitives, walk_resources
from standfast.scheduler.flags_and_policies import GRAPHED, PSEUDO
from standfast.scheduler.plan_result import FENCING_OPERATION, ResourceTies, Tie
from standfast.scheduler.service_health import placed_with


def resource_ties(cluster: Cluster) -> ResourceTies:
    """Return the ties of the resources that have an action in the graph. Call this after the graph was built.

    Other ties do not matter for the plan. Omitting them also makes the result independent of which resources were skipped.
    """
    acting = {_top_level(op.rsc) for op in cluster.actions if op.rsc is not None and op.flags & GRAPHED}
    if not acting:
        return ResourceTies()
    tied_sets = {tied for tied in _tied_sets(cluster) if len(tied) > 1 and not tied.isdisjoint(acting)}
    tops = acting.union(*tied_sets)
    ties = [Tie(tuple(sorted(top.id for top in tied)), all(map(_is_interleaved, tied))) for tied in tied_sets]
    members = {(leaf.id.partition(":")[0], top.id) for top in tops if top.children for leaf in primitives(top)}
    return ResourceTies(
        ties=tuple(sorted(ties)),
        top_levels=tuple(sorted(members)),
        interleaved_clones=tuple(sorted(top.id for top in tops if _is_interleaved(top))),
        followed_checks=tuple(sorted(_followed_checks(cluster, acting))),
    )


def _followed_checks(cluster: Cluster, acting: set[Resource]) -> set[tuple[str, str]]:
    """Return (health check, id of one of `acting`) if a location rule on that check places the resource, or one beside it.

    Only a check with an action counts, because another may have been skipped. One that is starting still lacks its monitor.
    A ping resource is left out, because it publishes its first result only after its `dampen`.
    """
    checks = CheckResources(cluster, walk_resources([top for top in cluster.resources if top in acting]))
    found: set[tuple[str, str]] = set()
    judged: set[Resource] = set()
    for top in acting if checks.checks else ():
        if top in judged or (top.clone is not None and not top.promotable):
            continue
        service = placed_with([top])
        judged |= service
        used = {check.resource for rsc in service for check in checks.checks_used_by_location_rules(rsc) if not check.is_ping}
        found.update((check, follower.id) for check in used for follower in service & acting)
    return found


def _tied_sets(cluster: Cluster) -> Iterator[frozenset[Resource]]:
    """Yield the top-level resources of each ordering and of each mandatory colocation."""
    # Some orderings meet in a pseudo-action without a resource: require-all=false, clone-min and utilization.
    by_pseudo_action: dict[str, set[Resource]] = {}
    for ordering in cluster.orderings:
        sides = frozenset(_top_level(rsc) for rsc in (ordering.first_rsc, ordering.then_rsc) if rsc is not None)
        yield sides
        for op in (ordering.first, ordering.then):
            if op is not None and op.rsc is None and op.flags & PSEUDO and op.task != FENCING_OPERATION:
                by_pseudo_action.setdefault(op.key, set()).update(sides)
    yield from map(frozenset, by_pseudo_action.values())

    for rsc in walk_resources(cluster.resources):
        for colocation in rsc.this_with:
            if abs(colocation.score) >= INFINITY:
                yield frozenset((_top_level(colocation.dependent), _top_level(colocation.primary)))


def _top_level(rsc: Resource) -> Resource:
    while rsc.parent is not None:
        rsc = rsc.parent
    return rsc


def _is_interleaved(top: Resource) -> bool:
    """Return True if `top` is an interleaved clone whose instances need to know nothing of each other."""
    if top.clone is None or top.clone.ordered or top.promotable or top.notify or top.unique:
        return False
    return is_true(top.meta.get("interleave", ""))
