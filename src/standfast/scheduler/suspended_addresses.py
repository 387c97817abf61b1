"""Prevents resources that are ordered after a suspended failover IP from running.

A failover IP is suspended if it has been taken off its interface for the time being. The cluster still records it as started,
because the built-in IPaddr2 adds it again by itself (agents/ip/phases/suspended.py). A service that binds to the IP meanwhile
would fail and be banned. A service that already runs is left alone, unless another node may have taken it over.

Each mandatory ordering after the IP's start therefore gets a second ordering, whose first action cannot run. The second
ordering blocks the dependent resource. Placement is not affected.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from standfast.base.cib_values import INFINITY
from standfast.base.operations import Rc
from standfast.base.report import notice
from standfast.scheduler.actions.action_table import get_or_create_pseudo_action
from standfast.scheduler.cluster_model import Cluster, Node, Ordering, Resource, op_key, primitives
from standfast.scheduler.flags_and_policies import RUNNABLE, Order


def block_dependents_of_suspended_addresses(cluster: Cluster) -> tuple[str, ...]:
    """Add orderings that block every resource that must start after a suspended failover IP.

    A suspended IP is recorded as started, but is not up. Call this function only after all other orderings and colocations
    have been created. Return the ids of the IPs that block another resource.
    """
    blocking = []
    for address in dict.fromkeys(failure.rsc for failure in cluster.failures):
        if not _is_suspended_failover_ip(cluster, address):
            continue
        orderings = [
            each for each in _orderings_after_start_of(cluster, address) if not _may_keep_running(cluster, each.then_rsc)
        ]
        if not orderings or _would_blocking_dependents_stop_ip(cluster, address, orderings):
            continue
        never = get_or_create_pseudo_action(cluster, f"suspended:{address.id}")
        never.flags &= ~RUNNABLE
        for ordering in orderings:
            twin = replace(ordering, flags=Order.UNRUNNABLE_FIRST_BLOCKS, first_rsc=None, first_key=never.key, first=never)
            cluster.orderings.append(twin)
        names = ", ".join(dict.fromkeys(ordering.then_rsc.id for ordering in orderings if ordering.then_rsc is not None))
        cluster.add_report(notice("scheduler.suspended", f"{names} cannot run while {address.id} is suspended"))
        blocking.append(address.id)
    return tuple(blocking)


def _may_other_partition_exist(cluster: Cluster) -> bool:
    """Return True if the online nodes are no majority, and a missing node has neither shut down nor been fenced."""
    members = [node for node in cluster.nodes if node.kind == "member"]
    is_majority = 2 * sum(node.online for node in members) > len(members)
    return not is_majority and any(node.expected_up and not node.online for node in members)


def _may_keep_running(cluster: Cluster, rsc: Resource | None) -> bool:
    """Return True if the resource runs, and no other node can have taken it over."""
    running = [leaf for leaf in primitives(rsc) if leaf.active_nodes and not leaf.failed] if rsc is not None else []
    if not running:
        return False
    # A successor would have switched this host off first. Fabric fencing proves nothing, because its victim stays up.
    is_guarded = cluster.fencing_enabled and not cluster.unfencing and all(leaf.needs_fencing for leaf in running)
    return is_guarded or not _may_other_partition_exist(cluster)


def _is_suspended_failover_ip(cluster: Cluster, rsc: Resource) -> bool:
    """Return True if the resource is a managed failover IP that is suspended on every node where it is recorded as started.

    A suspended IP has been taken off its interface for the time being. An IP without a recurring monitor is excluded, because
    the cluster would never learn that the IP has come back.
    """
    if not (rsc.uses_builtin_ipaddr2 and rsc.managed and rsc.active_nodes):
        return False
    is_monitored = any(operation.get("name") == "monitor" for operation in rsc.ops_xml)
    return is_monitored and all(is_address_suspended_on(cluster, rsc, node) for node in rsc.active_nodes)


def is_address_suspended_on(cluster: Cluster, rsc: Resource, node: Node) -> bool:
    """Return True if the latest result of `rsc` on `node` reports a suspended failover IP.

    The built-in IPaddr2 of every release returns OCF_DEGRADED for a suspension, and for nothing else.
    """
    entries = cluster.history.get((node.name, rsc.history_id or rsc.id), ())
    latest = max(entries, key=lambda entry: (entry.call, entry.last_change_s), default=None)
    return rsc.uses_builtin_ipaddr2 and latest is not None and latest.rc == Rc.DEGRADED


def _resource_and_ancestors(rsc: Resource) -> Iterator[Resource]:
    yield rsc
    if rsc.parent is not None:
        yield from _resource_and_ancestors(rsc.parent)


def _orderings_after_start_of(cluster: Cluster, rsc: Resource) -> Iterator[Ordering]:
    """Yield the mandatory orderings that make another resource wait for the start of `rsc`, or of a group that contains it."""
    owners = list(_resource_and_ancestors(rsc))
    for ordering in cluster.orderings:
        first, then = ordering.first_rsc, ordering.then_rsc
        if first is None or then is None or first not in owners or then in owners or then.is_descendant_of(first):
            continue
        is_after_start = ordering.first_key in (op_key(first.id, "start"), op_key(first.id, "running"))
        if is_after_start and ordering.flags & Order.UNRUNNABLE_FIRST_BLOCKS:
            yield ordering


def _would_blocking_dependents_stop_ip(cluster: Cluster, address: Resource, orderings: list[Ordering]) -> bool:
    """Return True if blocking the resources that depend on the suspended failover IP `address` would stop the IP too.

    A suspended IP is recorded as started, but is temporarily off its interface. The IP would be stopped, for example, if it is
    colocated with a blocked resource. That stop would lift the block, so the cluster would start and stop the IP in a loop.
    """
    blocked: set[Resource] = set()
    pending = [ordering.then_rsc for ordering in orderings]
    while pending:
        rsc = pending.pop()
        if rsc is None or rsc in blocked:
            continue
        blocked.add(rsc)
        pending += rsc.children
        pending += (ordering.then_rsc for ordering in _orderings_after_start_of(cluster, rsc))
        for owner in _resource_and_ancestors(rsc):
            pending += (colocation.dependent for colocation in owner.with_this if colocation.score >= INFINITY)
    return address in blocked
