"""Finds in a CIB which resources configure an IP address, and where the status shows them running."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_interface
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.operations import OpStatus
from standfast.base.primitive_settings import ParameterReader, agent_of

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

RUNNING_EXIT_CODES = (0, 8)


class ConfiguredAddress(NamedTuple):
    """An IP resource. `address` is the canonical form of `written`, or "" if that is no address. `nic` may be "" too."""

    resource: str
    address: str
    nic: str
    written: str


def configured_addresses(root: Element) -> Iterator[ConfiguredAddress]:
    """Yield all IPaddr2, IPaddr and IPv6addr resources in configuration order, including those in groups and clones."""
    reader = ParameterReader()
    for primitive in root.iterfind("configuration/resources//primitive"):
        if agent_of(primitive)[2] in ADDRESS_AGENTS:
            parameters = reader.parameters_of(primitive)
            written = (parameters.get("ip") or parameters.get("ipv6addr") or "").strip()
            nic = parameters.get("nic", "").strip().partition(":")[0]
            yield ConfiguredAddress(primitive.get("id", ""), canonical_ip(written), nic, written)


def canonical_ip(text: str) -> str:
    """Return the canonical form of ADDRESS or ADDRESS/PREFIX without the prefix, or "" if `text` is neither."""
    try:
        return str(ip_interface(text).ip)
    except ValueError:
        return ""


def node_running_resource(root: Element, resource: str) -> str:
    """Return the node on which the CIB's status shows the resource running, or "". Of several, return the first by name."""
    return min(nodes_running_resource(root, resource), default="")


def nodes_running_resource(root: Element, resource: str) -> list[str]:
    """Return the members on which the CIB's status shows the resource running."""
    nodes: list[str] = []
    for state in root.iterfind("status/node_state"):
        if state.get("crmd") not in ("online", None) and state.get("in_ccm") != "true":
            continue
        histories = [h for h in state.iterfind("lrm/lrm_resources/lrm_resource") if h.get("id", "").partition(":")[0] == resource]
        if any(map(_history_shows_running, histories)):
            nodes.append(state.get("uname", ""))
    return nodes


def resources_running_on(root: Element, node_id: int | str) -> Iterator[str]:
    """Yield the ids of the resources that the CIB's status shows running on the node."""
    for history in root.xpath("status/node_state[@id=$id]/lrm/lrm_resources/lrm_resource", id=str(node_id)):
        if _history_shows_running(history):
            yield history.get("id", "")


def resources_promoted_on(root: Element, node_id: int | str) -> Iterator[str]:
    """Yield the ids of the resources that the CIB's status shows promoted on the node."""
    for history in root.xpath("status/node_state[@id=$id]/lrm/lrm_resources/lrm_resource", id=str(node_id)):
        last = _last_finished_entry(history)
        if last is not None and (last.get("operation"), last.get("rc-code")) in (("promote", "0"), ("monitor", "8")):
            yield history.get("id", "")


def nodes_with_pending_operation(root: Element, resource: str) -> list[str]:
    """Return the members on which the CIB's status shows an operation of the resource that has not ended yet."""
    path = "status/node_state[lrm/lrm_resources/lrm_resource[@id=$id]/lrm_rsc_op[@op-status=$pending]]"
    return [state.get("uname", "") for state in root.xpath(path, id=resource, pending=str(int(OpStatus.PENDING)))]


def _last_finished_entry(history: Element) -> Element | None:
    entries = [entry for entry in history.iterfind("lrm_rsc_op") if entry.get("call-id", "").isdigit()]
    changes = (entry for entry in entries if entry.get("operation") != "notify")
    return max(changes, key=lambda entry: int(entry.get("call-id", "0")), default=None)


def _history_shows_running(history: Element) -> bool:
    last = _last_finished_entry(history)
    if last is None or last.get("operation") in ("stop", "migrate_to"):
        return False
    rc = last.get("rc-code", "")
    return rc.isdigit() and int(rc) in RUNNING_EXIT_CODES
