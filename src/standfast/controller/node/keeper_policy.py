"""Derives from the CIB what the address keeper, the process that holds the failover IPs, needs to know.

That is which IPs are unmanaged, which must stay on one node together, and whether a stop is part of a restart.
"""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.agents.ip.ip_effects import KeeperClusterSettings
from standfast.agents.ip.ipaddr2_parameters import parse_ip_only
from standfast.base.cib_values import INFINITY, is_false, parse_score
from standfast.base.ids import NodeId
from standfast.base.primitive_settings import meta_attributes_of, uses_builtin_ipaddr2
from standfast.controller import cib_queries
from standfast.scheduler.plan_result import Action, Plan

_NO_NODE = NodeId(0)


class MaintenanceConfirmation:
    """Tells whether every member has received the change that made a failover IP unmanaged.

    An unmanaged address never expires. A node that has just been cut off can still apply a change that its peers never get.
    Those peers take the address over, so it must keep its lease until they are known to have the change.

    All sequence numbers belong to the current view.
    """

    def __init__(self) -> None:
        self._delivered_seq = 0
        self._stable_seq = 0
        self._awaited_seq = 0
        self._awaited_addresses: tuple[str, ...] = ()

    def on_view_installed(self) -> None:
        self._delivered_seq = self._stable_seq = self._awaited_seq = 0
        self._awaited_addresses = ()

    def on_message_delivered(self, seq: int) -> None:
        self._delivered_seq = seq

    def on_messages_stable(self, seq: int) -> None:
        self._stable_seq = max(self._stable_seq, seq)

    def confirm_unmanaged_addresses(self, unmanaged: tuple[str, ...]) -> bool:
        """Return True if all members have every message that was delivered before `unmanaged` was first passed here."""
        if unmanaged != self._awaited_addresses:
            self._awaited_addresses = unmanaged
            self._awaited_seq = self._delivered_seq
        return self._stable_seq >= self._awaited_seq


def address_keeper_settings(root: Element) -> KeeperClusterSettings:
    """Return the cluster settings that the address keeper (the process that holds the failover IPs) needs.

    They list the unmanaged failover IPs, which the keeper never lets expire. An IP is not listed merely because its node is in
    maintenance. If that node is lost, another node starts the IP, so it must still expire on the lost node.
    """
    primitives = root.iterfind("configuration/resources//primitive")
    addresses = {each.get("id", ""): each for each in primitives if uses_builtin_ipaddr2(each)}
    unmanaged: tuple[str, ...] = ()
    if addresses:
        unmanaged = tuple(name for name in cib_queries.unmanaged_resources(root, _NO_NODE) if name in addresses)
    groups = _colocated_addresses(root, addresses) if len(addresses) > 1 else ()
    return KeeperClusterSettings(cib_queries.may_keep_resources_without_quorum(root), unmanaged, groups)


def resources_in_node_maintenance_only(root: Element, node: NodeId) -> tuple[str, ...]:
    """Return the ids of the resources that are unmanaged on `node` only because that node is in maintenance."""
    if not cib_queries.is_node_in_maintenance(root, node):
        return ()
    everywhere = set(cib_queries.unmanaged_resources(root, _NO_NODE))
    return tuple(name for name in cib_queries.unmanaged_resources(root, node) if name not in everywhere)


def _colocated_addresses(root: Element, addresses: dict[str, Element]) -> tuple[tuple[str, ...], ...]:
    """Return the sets of failover IPs that groups and mandatory colocations tie to one node, directly or indirectly."""
    ties = [
        [group.get("id", ""), *(member.get("id", "") for member in group.iterfind("primitive"))]
        for group in root.iterfind("configuration/resources/group")
        if not is_false(meta_attributes_of(group).get("collocated", ""))
    ]
    # A clone runs on many nodes, so two addresses that are colocated with it need not share a node.
    # Only a colocation with the clone's promoted instance ties the addresses together.
    clones = (each for each in root.iterfind("configuration/resources/*") if each.tag in ("clone", "master"))
    cloned = {each.get("id") for clone in clones for each in clone.iter()}
    for constraint in root.iterfind("configuration/constraints/rsc_colocation"):
        if (parse_score(constraint.get("score")) or 0) < INFINITY or constraint.get("node-attribute"):
            continue
        sides = [(constraint.get(side), constraint.get(f"{side}-role")) for side in ("rsc", "with-rsc")]
        for resource_set in constraint.iterfind("resource_set"):
            if not is_false(resource_set.get("sequential", "")):
                sides += [(member.get("id"), resource_set.get("role")) for member in resource_set]
        ties.append([name for name, role in sides if name and (name not in cloned or role in ("Promoted", "Master"))])

    sets: dict[str, set[str]] = {}
    for tie in ties:
        merged = set(tie).union(*(sets.get(name, ()) for name in tie))
        sets.update(dict.fromkeys(merged, merged))
    distinct = {id(each): each for each in sets.values()}.values()
    groups = (tuple(sorted(each & addresses.keys())) for each in distinct)
    return tuple(sorted(group for group in groups if len(group) > 1))


def is_stop_part_of_ip_restart(stop: Action, plan: Plan | None) -> bool:
    """Return True if `stop` stops a failover IP that the plan starts again on the same node with the same address."""
    if plan is None or stop.operation != "stop" or not stop.uses_builtin_ipaddr2:
        return False
    starts = (action for action in plan.graph.actions if action.resource == stop.resource and action.operation == "start")
    return any(start.node == stop.node and parse_ip_only(start.attributes) == parse_ip_only(stop.attributes) for start in starts)
