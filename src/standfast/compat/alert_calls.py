"""Determines which alert agents of the CIB's `<alerts>` are called for an event, and with which environment.

The calls match Pacemaker's (lib/pengine/rules_alerts.c, lib/lrmd/lrmd_alerts.c), so existing agents work unchanged.

Every node reports node and fencing events. An operation is reported on the node where it ran, except for probes with the
expected result. Attribute changes are reported only if `<select_attributes>` asks for them.

Alerts of the kind `proof` are a Standfast extension. They carry the prediction of what the next failure would do to the
services. Every node sends them to the agents that receive node events. Those of the kind `service` say that the holder of a
failover IP does not serve, or serves again. The holder sends them to the agents that receive resource events.

Owns: the choice of calls. Does not own: running the agents (runtime/manager/alert_delivery.py).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import TYPE_CHECKING

from standfast.base.cib_values import is_true
from standfast.base.cluster_events import ClusterEvent, FencingChanged, OperationFinished, VerdictChanged, ViewChanged
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.node_attributes import ALERT_FAULTS_ATTRIBUTE
from standfast.base.nvpair_sets import possible_values
from standfast.base.releases import PACEMAKER_VERSION
from standfast.compat.exit_codes import exec_status_text, ocf_exit_code_text
from standfast.compat.xml_text import DELAY_PREFIX, WAITING_PREFIX

if TYPE_CHECKING:
    from lxml import etree

Environment = dict[str, str]
DEFAULT_ALERT_TIMEOUT_MS = 30_000
DEFAULT_TIMESTAMP_FORMAT = "%H:%M:%S.%06N"
DEFAULT_ALERT_EVENT_KINDS = ("node", "fencing", "resource")
_EVENT_KIND_BY_SELECT_TAG = {
    "select_nodes": "node",
    "select_fencing": "fencing",
    "select_resources": "resource",
    "select_attributes": "attribute",
}
_SELECTED_KIND_BY_OWN_KIND = {"proof": "node", "service": "resource"}
_SECOND_FRACTION_PATTERN = re.compile(r"%(\d*)N")
_TEXT_AND_RC_BY_FENCING_STATE = {"success": ("OK", "0"), "failed": ("No data available", "-61")}


@dataclass(frozen=True, slots=True)
class AlertEvent:
    """A cluster event that is reported to alert agents.

    `facts` holds the environment variables that describe the event, named without their CRM_alert_ prefix.
    """

    kind: str
    facts: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class AlertAgent:
    """An alert agent together with one of its recipients. `recipient` is "" if none is configured."""

    id: str
    path: str
    recipient: str
    variables: tuple[tuple[str, str], ...]
    kinds: tuple[str, ...]
    attributes: tuple[str, ...]
    timeout_ms: int
    timestamp: str

    def selects_event(self, event: AlertEvent) -> bool:
        """Return True if the alert's `<select>` settings ask for this event."""
        is_named = not self.attributes or event.facts.get("attribute_name") in self.attributes
        kind = _SELECTED_KIND_BY_OWN_KIND.get(event.kind, event.kind)
        return kind in self.kinds and (kind != "attribute" or is_named)

    def environment(self, event: AlertEvent, at_us: int, sequence: int) -> Environment:
        """Return the agent's environment for `event`. `sequence` numbers this node's calls, so that receivers can sort them."""
        facts = {
            **event.facts,
            "kind": event.kind,
            "version": PACEMAKER_VERSION,
            "recipient": self.recipient,
            "node_sequence": str(sequence),
            "timestamp": _format_timestamp(self.timestamp, at_us),
            "timestamp_epoch": str(at_us // 1_000_000),
            "timestamp_usec": f"{at_us % 1_000_000:06d}",
        }
        return {**{f"CRM_alert_{name}": value for name, value in facts.items()}, **dict(self.variables)}


def agents(root: etree._Element) -> tuple[AlertAgent, ...]:
    """Return one AlertAgent for each recipient of each enabled alert."""
    found = []
    for alert in root.iterfind("configuration/alerts/alert"):
        base = AlertAgent(
            alert.get("id", ""),
            alert.get("path", ""),
            "",
            (),
            DEFAULT_ALERT_EVENT_KINDS,
            (),
            DEFAULT_ALERT_TIMEOUT_MS,
            DEFAULT_TIMESTAMP_FORMAT,
        )
        whole = _agent_with_settings_from(base, alert) if base.path else None
        if whole is None:
            continue
        recipients = alert.findall("recipient")
        found += [
            agent for item in recipients if (agent := _agent_with_settings_from(whole, item, item.get("value", ""))) is not None
        ]
        found += [] if recipients else [whole]
    return tuple(found)


def _agent_with_settings_from(base: AlertAgent, element: etree._Element, recipient: str = "") -> AlertAgent | None:
    """Return a copy of the alert agent `base`, updated with the settings in an `<alert>` or `<recipient>` element.

    Return None if the element is disabled.
    """
    meta = possible_values(element.iterchildren("meta_attributes"))
    if not is_true(meta.get("enabled", "true")):
        return None
    own = possible_values(element.iterchildren("instance_attributes"))
    select = element.find("select")
    chosen = [child for child in select if child.tag in _EVENT_KIND_BY_SELECT_TAG] if select is not None else []
    attributes = [a.get("name", "") for child in chosen for a in child.iterfind("attribute")]
    return AlertAgent(
        base.id,
        base.path,
        recipient,
        tuple({**dict(base.variables), **own}.items()),
        tuple(_EVENT_KIND_BY_SELECT_TAG[str(child.tag)] for child in chosen) or base.kinds,
        tuple(attributes) or base.attributes,
        parse_ms(meta.get("timeout")) or base.timeout_ms,
        meta.get("timestamp-format", base.timestamp),
    )


def _format_timestamp(pattern: str, at_us: int) -> str:
    """Format a timestamp like strftime(3), and also support date(1)'s %N for fractions of a second."""
    digits = f"{at_us % 1_000_000:06d}"
    plain = _SECOND_FRACTION_PATTERN.sub(lambda match: digits[: int(match[1] or 6)], pattern)
    return datetime.fromtimestamp(at_us // 1_000_000).astimezone().strftime(plain)


# ---- events ----


def alert_events(event: ClusterEvent, root: etree._Element, local_node: str) -> Iterator[AlertEvent]:
    """Yield the alerts that the node `local_node` must send for a cluster event. Missing details come from the CIB `root`."""
    match event:
        case ViewChanged():
            for name, state in [*((name, "lost") for name in event.lost), *((name, "member") for name in event.joined)]:
                yield AlertEvent("node", {"node": name, "nodeid": _node_id(root, name), "desc": state})
        case FencingChanged(node, task, state, client, delegate) if state in _TEXT_AND_RC_BY_FENCING_STATE:
            word, rc = _TEXT_AND_RC_BY_FENCING_STATE[state]
            desc = f"Operation {task} of {node} by {delegate or '<no-one>'} for {client}@{local_node}: {word}"
            yield AlertEvent("fencing", {"node": node, "task": task, "desc": desc, "rc": rc})
        case VerdictChanged(text, harms, is_news=True):
            yield AlertEvent("proof", {"node": local_node, "desc": text or "No service runs", "rc": str(int(harms > 0))})
        # For a remote node, only the cluster node that holds the connection to it sends the alerts.
        case OperationFinished() if event.member == local_node:
            if alert := _operation_event(event, root):
                yield alert


def trial_alert_event(root: etree._Element, local_node: str, user: str) -> AlertEvent:
    """Return the event of a test alert. It is a node event, because agents for Pacemaker ignore kinds that they do not know."""
    facts = {"node": local_node, "nodeid": _node_id(root, local_node), "desc": f"member (a test alert from {user})", "test": user}
    return AlertEvent("node", facts)


def _operation_event(event: OperationFinished, root: etree._Element) -> AlertEvent | None:
    node, resource, task, interval_ms, rc = event.node, event.resource, event.operation, str(event.interval_ms), str(event.rc)
    if task == "cancel":
        rc = "0"  # The event has the exit code that the cancelled monitor was expected to give, which is 8 for a primary.
    record = _latest_operation_record(root, node, resource, task, interval_ms)
    target_rc = record.get("transition-key", "").split(":")[2:3] if record is not None else []
    target = target_rc[0] if target_rc else "0"
    if task == "monitor" and interval_ms == "0" and rc == target:
        return None  # A probe with the expected result is not reported.

    status = int(record.get("op-status") or 0) if record is not None else 0
    facts = {
        "node": node,
        "rsc": resource,
        "task": task,
        "interval": interval_ms,
        "target_rc": target,
        "status": str(status),
        "rc": rc,
        "exec_time": (record.get("exec-time") or "0") if record is not None else "0",
        "desc": ocf_exit_code_text(int(rc)) if status == 0 else exec_status_text(status),
    }
    return AlertEvent("resource", facts)


def _latest_operation_record(
    root: etree._Element, node: str, resource: str, task: str, interval_ms: str
) -> etree._Element | None:
    """Return the operation's newest history record. There may be two: the last failure and the last success."""
    found = [
        record
        for state in root.iterfind("status/node_state")
        if state.get("uname") == node
        for history in state.iterfind("lrm/lrm_resources/lrm_resource")
        if history.get("id") == resource
        for record in history.iterfind("lrm_rsc_op")
        if record.get("operation") == task and record.get("interval") == interval_ms
    ]
    return max(found, key=lambda record: int(record.get("call-id") or 0), default=None)


def _node_id(root: etree._Element, name: str) -> str:
    return next((node.get("id", "") for node in root.iterfind("configuration/nodes/node") if node.get("uname") == name), "")


def transient_node_attributes(root: etree._Element) -> dict[tuple[str, str], str]:
    """Return the transient attributes of all nodes as (node, name) -> value.

    The faults of alert agents are left out, because an alert about them could fail and so cause the next one.
    """
    return {
        (state.get("uname", ""), pair.get("name", "")): pair.get("value", "")
        for state in root.iterfind("status/node_state")
        for pair in state.iterfind("transient_attributes/instance_attributes/nvpair")
        if not pair.get("name", "").startswith((DELAY_PREFIX, WAITING_PREFIX)) and pair.get("name") != ALERT_FAULTS_ATTRIBUTE
    }


def attribute_change_events(
    before: Mapping[tuple[str, str], str], after: Mapping[tuple[str, str], str], root: etree._Element
) -> list[AlertEvent]:
    """Return an event for each attribute that differs between `before` and `after`."""
    changed = [key for key in sorted({*before, *after}) if before.get(key) != after.get(key)]
    facts = (
        {"node": node, "nodeid": _node_id(root, node), "attribute_name": name, "attribute_value": after.get((node, name), "")}
        for node, name in changed
    )
    return [AlertEvent("attribute", each) for each in facts]


def describe_alert(environment: Mapping[str, str]) -> str:
    """Describe the event in an alert agent's environment in one sentence."""
    fact = {name.removeprefix("CRM_alert_"): value for name, value in environment.items() if name.startswith("CRM_alert_")}
    match fact.get("kind"):
        case "node" if "test" in fact:
            return f"test alert from {fact['test']} on {fact.get('node')}"
        case "node":
            return f"node {fact.get('node')} is {'lost' if fact.get('desc') == 'lost' else 'a member of the cluster'}"
        case "fencing":
            return f"fencing: {fact.get('desc')}"
        case "proof" | "service":
            return str(fact.get("desc"))
        case "resource":
            interval = fact.get("interval", "0")
            every = f" (every {int(interval) / 1000:g} s)" if interval.isdecimal() and interval != "0" else ""
            return f"{fact.get('task')}{every} of {fact.get('rsc')} on {fact.get('node')}: {fact.get('desc')}"
        case "attribute":
            return f"attribute {fact.get('attribute_name')} of {fact.get('node')} is {fact.get('attribute_value') or 'gone'}"
    return f"an event of the kind {fact.get('kind')}"
