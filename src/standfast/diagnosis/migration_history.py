"""Selects the operation history that a migration must carry over, because no probe would find it again. No I/O.

A probe tells whether a resource runs. It does not tell that the resource has failed and must stay down (`on-fail=block`), and
with `resource-discovery=never` there is no probe at all. Every other resource is probed afresh.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.agent_names import REMOTE_CONNECTION_AGENT
from standfast.base.operations import AgentClass, OpStatus, Rc
from standfast.base.releases import CRM_DEBUG_ORIGIN
from standfast.executor.lrm_rsc_op import MIGRATED_CALL_ID
from standfast.scheduler.plan import schedule
from standfast.scheduler.plan_result import ActionKind
from standfast.scheduler.unpack.history_entries import HistoryEntry, ResourceHistory, read_history


def planned_probes(cib: Element, now_s: int, utc_offset_s: int) -> list[tuple[str, str]]:
    """Return the probes that the cluster has yet to run, as (resource, node). Instance numbers are left out."""
    return [
        (action.resource.partition(":")[0], action.node)
        for action in schedule(cib, now_s, utc_offset_s).graph.actions
        if action.kind is ActionKind.RSC_OP and action.operation == "monitor" and action.interval_ms == 0
    ]


def undiscoverable_histories(cib: Element, now_s: int, utc_offset_s: int) -> Iterator[tuple[Element, ResourceHistory]]:
    """Yield the histories that probes cannot replace, each with its `node_state`."""
    rejoined = _with_members_online(cib)
    etree.strip_elements(rejoined, "lrm")
    probed = set(planned_probes(rejoined, now_s, utc_offset_s))
    configured = {primitive.get("id") for primitive in cib.iterfind("configuration/resources//primitive")}
    for state in cib.iterfind("status/node_state"):
        node = state.get("uname", "")
        for history in map(read_history, state.iterfind("lrm/lrm_resources/lrm_resource")):
            name = (history.id or "").partition(":")[0]
            # Fence devices and remote connections exist only inside the cluster software, so they end with it.
            if name not in configured or history.agent[0] == AgentClass.STONITH or history.agent == REMOTE_CONNECTION_AGENT:
                continue
            entries = _lasting_entries(history)
            if not entries:
                continue
            last = entries[-1]
            is_running = (
                last.status == OpStatus.DONE
                and last.rc in (Rc.OK, Rc.RUNNING_PROMOTED)
                and last.task not in ("stop", "migrate_to")
            )
            has_failed = any(map(_is_lasting_failure, entries))
            is_recovered = is_running and not last.interval_ms
            is_probed = (name, node) in probed or is_remote(state)  # A remote node is probed once it is connected.
            if (has_failed and not is_recovered) or (is_running and not is_probed):
                yield state, history


def status_to_carry_over(cib: Element, now_s: int, utc_offset_s: int) -> Element:
    """Return a status section with the members' undiscoverable histories. Each node adopts its part when the CIB is loaded."""
    status = etree.Element("status")
    holders: dict[str, Element] = {}
    for state, history in undiscoverable_histories(cib, now_s, utc_offset_s):
        node_id = state.get("id", "")
        if is_remote(state):
            continue
        if node_id not in holders:
            attributes = {"id": node_id, "uname": state.get("uname", "")}
            lrm = etree.SubElement(etree.SubElement(status, "node_state", attributes), "lrm", id=node_id)
            holders[node_id] = etree.SubElement(lrm, "lrm_resources")
        holders[node_id].append(_renumbered(history))
    return status


def is_remote(node_state: Element) -> bool:
    return node_state.get("remote_node") == "true"


def _is_lasting_failure(entry: HistoryEntry) -> bool:
    """Return True for a failure, unless the next probe or monitor would report it again."""
    return entry.id.endswith("_last_failure_0") and not entry.is_probe and entry.rc not in (Rc.DEGRADED, Rc.DEGRADED_PROMOTED)


def _lasting_entries(history: ResourceHistory) -> list[HistoryEntry]:
    """Return the last operation and the last failure, oldest first. Recurring monitors end with the old cluster software."""
    return [entry for entry in history.ordered if entry.id.endswith(("_last_0", "_last_failure_0")) and entry.call >= 0]


def _renumbered(history: ResourceHistory) -> Element:
    """Return a copy of the history for the new executor. The entries all get one call id, so their times keep their order."""
    copy = etree.Element("lrm_resource", dict(history.element.attrib))
    originals = {element.get("id"): element for element in history.element}
    previous_call, changed_s = None, 0
    for entry in _lasting_entries(history):
        changed_s = max(entry.last_change_s, changed_s + (entry.call != previous_call))
        previous_call = entry.call
        changed = {"call-id": str(MIGRATED_CALL_ID), "last-rc-change": str(changed_s), "crm-debug-origin": CRM_DEBUG_ORIGIN}
        etree.SubElement(copy, "lrm_rsc_op", dict(originals[entry.id].items()) | changed)
    return copy


def _with_members_online(cib: Element) -> Element:
    """Return a copy of the CIB in which the nodes that have already left the old cluster are online again."""
    copy = deepcopy(cib)
    for state in copy.iterfind("status/node_state"):
        if not is_remote(state):
            state.attrib.update({"in_ccm": "true", "crmd": "online", "join": "member", "expected": "member"})
    return copy
