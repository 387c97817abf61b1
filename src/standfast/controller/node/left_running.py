"""Records what a node leaves running when it leaves the cluster on purpose, so that no other node starts it too.

A node does that in maintenance, and after a stop that has failed or is overdue. scheduler/left_running.py reads the marks. They
are part of the node's history, so they end when it rejoins, is fenced, or is confirmed to be off.
"""

from __future__ import annotations

from collections.abc import Iterable

from lxml.etree import _Element as Element

from standfast.base.ids import US_PER_S, NodeId
from standfast.cib.address_lookup import configured_addresses, resources_promoted_on, resources_running_on
from standfast.cib.change_format import Operation, OpKind
from standfast.clouds.routed_addresses import routed_addresses
from standfast.controller import cib_queries
from standfast.controller.status_records import xml_element_text
from standfast.scheduler.left_running import ANY_ROLE, LEFT_RUNNING_ATTRIBUTE, UNPROMOTED_ROLE
from standfast.scheduler.settings import Settings

DEPARTURE_MARKS_US_MAX = 3 * US_PER_S
"""How long a node that leaves waits for the delivery of its marks. A slow disk can hold a message back for 2 s."""


def has_marked_departure(root: Element, node: NodeId) -> bool:
    return bool(root.xpath(f"status/node_state[@id=$id]/lrm/*/lrm_resource[@{LEFT_RUNNING_ATTRIBUTE}]", id=str(node)))


def marks_for_departure(root: Element, settings: Settings, node: NodeId, busy: Iterable[str]) -> tuple[Operation, ...]:
    """Return the operations that mark what may still run on `node`. `busy` names the resources with an unfinished action."""
    roles = dict.fromkeys(resources_running_on(root, node), UNPROMOTED_ROLE)
    unsure = (*resources_promoted_on(root, node), *cib_queries.resources_with_failed_stop(root, node), *busy)
    roles |= dict.fromkeys(unsure, ANY_ROLE)
    for address in _harmless_addresses(root, settings, node):
        roles.pop(address, None)
    histories = root.xpath("status/node_state[@id=$id]/lrm/lrm_resources/lrm_resource/@id", id=str(node))
    marks = "".join(
        xml_element_text("lrm_resource", id=name, **{LEFT_RUNNING_ATTRIBUTE: roles[name]}) for name in histories if name in roles
    )
    if not marks:
        return ()
    lrm = xml_element_text("lrm", xml_element_text("lrm_resources", marks), id=node)
    return (Operation(OpKind.MODIFY, "status", xml=xml_element_text("node_state", lrm, id=node)),)


def _harmless_addresses(root: Element, settings: Settings, node: NodeId) -> set[str]:
    """Return the failover IPs that the node releases as it leaves, and those whose next holder would find it by its probes."""
    unprobed = {each.resource for each in routed_addresses(root)} | {*settings.addresses_moved_by_agents}
    unprobed |= {each.resource for each in configured_addresses(root) if each.nic == "lo"}
    return set(settings.addresses) - unprobed.intersection(settings.unmanaged_resources(node))
