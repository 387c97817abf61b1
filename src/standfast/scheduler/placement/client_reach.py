"""Keeps failover IPs away from a node with a dark link, but only if another node would do better (agents/ip/reach.py).

Resources that must share a node are judged together. A node does better if it reaches all the clients that the other one
reaches, and more, and if everything that runs now could run there. If no node does better, nothing is stopped or moved.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum, auto

from standfast.base.cib_values import INFINITY, is_false, parse_score
from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE, DarkLinks, parse_dark_links
from standfast.scheduler.cluster_model import Cluster, Colocation, Node, Resource, Variant, primitives
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.placement.colocation_scores import can_dependent_influence_primary
from standfast.scheduler.placement.score_changes import add_scores, ban
from standfast.scheduler.service_health import recheck_while_instances_start
from standfast.scheduler.unpack.fail_count_and_failure_timeout import strip_instance_number

REASON_SOURCE = "dark-link"

_SINGLE_NODE_VARIANTS = (Variant.PRIMITIVE, Variant.GROUP)


class _Need(Enum):
    """What a resource needs of a node, so that an address that is tied to it can move there."""

    ALLOWED = auto()  # The resource moves along.
    PROMOTABLE = auto()  # The promoted role moves along.
    RUNNING = auto()  # The resource does not move, as with a plain clone.


def ban_nodes_with_dark_links(cluster: Cluster) -> None:
    """Ban failover IPs from the nodes that are worse off. Call this after the initial scores, and before any assignment."""
    links = {node: parse_dark_links(node.attrs.get(DARK_LINKS_ATTRIBUTE, "")) for node in cluster.nodes if node.online}
    dark_ids = {resource for own in links.values() for link in own for resource in link.resources}
    if not dark_ids:
        return
    judged: set[Resource] = set()
    for top in cluster.resources_to_plan():
        if top not in judged and any(address.id in dark_ids for address in _addresses([top])):
            tops = _resources_on_one_node(top)
            judged.update(tops)
            _ban_worse_nodes(cluster, tops, links)
            # A node can only do better once it runs the clones that the addresses follow.
            recheck_while_instances_start(cluster, (each for each in tops if each.variant is Variant.CLONE))


def _ban_worse_nodes(cluster: Cluster, tops: dict[Resource, _Need], links: dict[Node, DarkLinks]) -> None:
    addresses = {address.id: address for address in _addresses(tops) if address.next_role != Role.STOPPED}
    dark = _dark_addresses_by_node(addresses.keys(), links)
    able = [
        node
        for node in links
        if node.is_available()
        and all(_is_allowed(address, node) for address in addresses.values())
        and all(_can_follow(cluster, top, need, node) for top, need in tops.items())
    ]
    holders = [node for node in able if any(node in address.active_nodes for address in addresses.values())]
    for node, own in dark.items():
        is_worse = any(dark[other] < own for other in able)
        # A move between two nodes that are equally dark would restart services for nothing. An operator may still order it.
        is_no_better = holders and node not in holders and not any(own < dark[holder] for holder in holders)
        if own and (is_worse or (is_no_better and not _is_pinned(tops, node))):
            _ban_dark_addresses(cluster, addresses, node, links[node])


def _ban_dark_addresses(cluster: Cluster, addresses: dict[str, Resource], node: Node, links: DarkLinks) -> None:
    for link in links:
        for address in (addresses[each] for each in link.resources if each in addresses):
            if (entry := address.allowed.get(node.id)) is not None:
                sentence = f"{node.name} does not reach the clients of {address.id}: {link.state}"
                ban(cluster, address, entry, REASON_SOURCE, sentence)


def _dark_addresses_by_node(ids: Iterable[str], links: dict[Node, DarkLinks]) -> dict[Node, set[str]]:
    """Return the addresses among `ids` that each node cannot serve.

    Addresses that share a link on one node share it on all. A standby may not know the link of an address that finds its
    interface through another address, and must not look better for that.
    """
    wanted = set(ids)
    shared = [wanted.intersection(link.resources) for own in links.values() for link in own]
    dark = {}
    for node, own in links.items():
        reported = {resource for link in own for resource in link.resources}
        dark[node] = set[str]().union(*(each for each in shared if not each.isdisjoint(reported)))
    return dark


def _addresses(tops: Iterable[Resource]) -> Iterator[Resource]:
    """Yield the built-in failover IPs that run on a single node. An address in a clone has no better place to go."""
    for top in tops:
        if top.variant in _SINGLE_NODE_VARIANTS:
            yield from (rsc for rsc in primitives(top) if rsc.uses_builtin_ipaddr2)


def _resources_on_one_node(start: Resource) -> dict[Resource, _Need]:
    """Return the top-level resources that mandatory colocations tie to `start`, and what a better node must offer each."""
    found = {start: _Need.ALLOWED}
    pending = [start]
    while pending:
        top = pending.pop()
        for tie in (tie for rsc in (top, *top.children) for tie in (*rsc.this_with, *rsc.with_this) if tie.score >= INFINITY):
            for other, need in _needs(tie):
                if other not in found:
                    found[other] = need
                    pending += [other] if need is not _Need.RUNNING else []
    return found


def _needs(tie: Colocation) -> Iterator[tuple[Resource, _Need]]:
    dependent, primary = tie.dependent.outermost_parent(), tie.primary.outermost_parent()
    if dependent.variant in _SINGLE_NODE_VARIANTS:
        yield dependent, _Need.ALLOWED
    elif tie.dependent_role == Role.PROMOTED:
        yield dependent, _Need.PROMOTABLE
    if tie.primary_role == Role.PROMOTED:
        yield primary, _Need.PROMOTABLE
    elif primary.variant in _SINGLE_NODE_VARIANTS and can_dependent_influence_primary(tie):
        yield primary, _Need.ALLOWED
    else:
        yield primary, _Need.RUNNING


def _can_follow(cluster: Cluster, top: Resource, need: _Need, node: Node) -> bool:
    """Return True if the running parts of `top` could serve on `node` too. A stopped part does not prevent a move."""
    active = [leaf for leaf in primitives(top) if leaf.active_nodes and leaf.next_role != Role.STOPPED]
    if need is _Need.ALLOWED:
        return all(_is_allowed(leaf, node) for leaf in active)
    local = [leaf for leaf in active if node in leaf.active_nodes]
    if need is _Need.RUNNING:
        return bool(local) or not active
    if any(leaf.role == Role.PROMOTED and not leaf.failed for leaf in local):
        return True
    if _has_promotion_failed(cluster, top, node) or node in top.old_data_nodes:
        return False
    if not any(leaf.role == Role.PROMOTED for leaf in active):
        return True
    if any(is_false(leaf.meta.get("demote-on-dark-link", "")) for leaf in active):
        return any(leaf.role == Role.PROMOTED for leaf in local)
    return any(leaf.role == Role.PROMOTED or _promotion_priority(top, leaf, node) >= 0 for leaf in local)


def _has_promotion_failed(cluster: Cluster, clone: Resource, node: Node) -> bool:
    return any(
        each.node is node and each.entry.task == "promote" and each.rsc.outermost_parent() is clone for each in cluster.failures
    )


def _is_allowed(rsc: Resource, node: Node) -> bool:
    entry = rsc.allowed.get(node.id)
    return entry is not None and entry.score >= 0 and (rsc.managed or node in rsc.active_nodes)


def _promotion_priority(clone: Resource, instance: Resource, node: Node) -> int:
    """Return the agent's score plus those of the constraints, as promotion.py will. A negative sum forbids the promotion."""
    priority = parse_score(node.attrs.get(f"master-{strip_instance_number(instance.id)}", "-1")) or 0
    for location in (*instance.locations, *clone.locations):
        for scored, points in location.scores if location.role == Role.PROMOTED else ():
            priority = add_scores(priority, points if scored is node else 0)
    return priority


def _is_pinned(tops: Iterable[Resource], node: Node) -> bool:
    entries = (rsc.allowed.get(node.id) for top in tops for rsc in (top, *top.children))
    return any(entry is not None and entry.score >= INFINITY for entry in entries)
