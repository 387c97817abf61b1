"""Injects hypothetical events into a CIB for simulation: node failures, operation results, tickets and quorum.

Each function modifies the <cib> element that it receives, except `inject_events`, which makes a copy. The returned notes
describe the changes with the text and element names of `crm_simulate`. The CIB entries are those that the controller and the
attribute manager would have written.

Pacemaker: lib/pacemaker/pcmk_injections.c.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from copy import deepcopy

from lxml import etree

from standfast.base.agent_names import REMOTE_CONNECTION_AGENT
from standfast.base.cib_values import parse_int
from standfast.base.dataclass import dataclass
from standfast.base.primitive_settings import agent_of
from standfast.base.unknown_names import no_such_node
from standfast.scheduler.cluster_model import Cluster, op_key, walk_resources
from standfast.scheduler.cluster_options import FEATURE_SET

PLACEHOLDER_UUID = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
CRM_DEBUG_ORIGIN_VALUE = "crm_simulate"
INFINITE_FAIL_COUNT = "INFINITY"
_OK, _NOT_RUNNING = 0, 7
_OPERATION_SPEC_PATTERN = re.compile(r"([^@]+)@([^=]+)=\s*([+-]?\d+)")
_OPERATION_KEY_PATTERN = re.compile(r"(.+)_([^_]+)_(\d+)$")
_ONLINE_NODE_STATE_ATTRIBUTES = {"in_ccm": "true", "crmd": "online", "join": "member", "expected": "member"}
_OFFLINE_NODE_STATE_ATTRIBUTES = {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"}


@dataclass(frozen=True, slots=True)
class SimulatedEventNote:
    """A message in the output of `crm_simulate` that describes one injected or simulated event.

    `text` is for the text output. `element` and `attributes` are the tag and attributes for the XML output. A note without
    `element` is printed as a plain line. A note with `is_error` goes to stderr.
    """

    text: str
    element: str = ""
    attributes: tuple[tuple[str, str], ...] = ()
    is_error: bool = False


@dataclass(frozen=True, slots=True)
class EventsToInject:
    """The events to inject, applied in field order.

    An empty `quorum` or `watchdog` leaves that value unchanged. Each operation has the form RSC_TASK_INTERVALMS@NODE=RC.
    """

    quorum: str = ""
    watchdog: str = ""
    nodes_up: tuple[str, ...] = ()
    nodes_down: tuple[str, ...] = ()
    nodes_failed: tuple[str, ...] = ()
    tickets_granted: tuple[str, ...] = ()
    tickets_revoked: tuple[str, ...] = ()
    tickets_standby: tuple[str, ...] = ()
    tickets_activated: tuple[str, ...] = ()
    operations: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        """Return True if there is any event to inject."""
        return self != EventsToInject()


@dataclass(frozen=True, slots=True)
class OperationSpec:
    """The parsed fields of an operation specification, RSC_TASK_INTERVALMS@NODE=RC."""

    resource: str
    task: str
    interval_ms: int
    node: str
    rc: int


def inject_events(
    cib: etree._Element, wanted: EventsToInject, cluster: Cluster, now_s: int
) -> tuple[etree._Element, list[SimulatedEventNote]]:
    """Return a copy of `cib` with the `wanted` events injected, and messages that describe them.

    `cluster` is the scheduler's model of `cib`, and `now_s` is the timestamp for new entries. Raise Refused (exit code 105)
    for an unknown node.
    """
    copy = deepcopy(cib)
    notes: list[SimulatedEventNote] = []
    if wanted.quorum:
        notes += _set_have_quorum(copy, wanted.quorum)
    if wanted.watchdog:
        notes += _set_have_watchdog(copy, wanted.watchdog)
    for change, names in (
        (inject_node_online, wanted.nodes_up),
        (inject_node_shutdown, wanted.nodes_down),
        (inject_node_failure, wanted.nodes_failed),
    ):
        for name in names:
            notes += change(copy, name)

    for tickets, attribute, value, action, text in (
        (wanted.tickets_granted, "granted", "true", "Granting", "Granting ticket {}"),
        (wanted.tickets_revoked, "granted", "false", "Revoking", "Revoking ticket {}"),
        (wanted.tickets_standby, "standby", "true", "Standby", "Making ticket {} standby"),
        (wanted.tickets_activated, "standby", "false", "Activating", "Activating ticket {}"),
    ):
        for ticket in tickets:
            get_or_create_ticket_state(copy, ticket).set(attribute, value)
            _increment_num_updates(copy)
            notes.append(SimulatedEventNote(text.format(ticket), "modify_ticket", (("action", action), ("ticket", ticket))))

    for spec in wanted.operations:
        notes += inject_operation(copy, cluster, spec, now_s)
    return copy, notes


# ---- the cluster, its nodes, its tickets --------------------------------------------------------------------------------


def _increment_num_updates(cib: etree._Element) -> None:
    """Increment the CIB's num_updates, as every status change does."""
    cib.set("num_updates", str((parse_int(cib.get("num_updates")) or 0) + 1))


def _set_have_quorum(cib: etree._Element, value: str) -> list[SimulatedEventNote]:
    """Set the CIB's `have-quorum` attribute to `value`."""
    cib.set("have-quorum", value)
    _increment_num_updates(cib)
    return [SimulatedEventNote(f"Setting quorum: {value}", "quorum", (("value", value),))]


def _set_have_watchdog(cib: etree._Element, value: str) -> list[SimulatedEventNote]:
    """Set the have-watchdog cluster option to `value`."""
    config = get_or_create_child(get_or_create_child(cib, "configuration"), "crm_config")
    found = next((pair for pair in config.iter("nvpair") if pair.get("name") == "have-watchdog"), None)
    if found is None:
        properties = config.find("cluster_property_set")
        if properties is None:
            properties = etree.SubElement(config, "cluster_property_set", id="cib-bootstrap-options")
        found = etree.SubElement(properties, "nvpair", id=f"{properties.get('id')}-have-watchdog", name="have-watchdog")
    found.set("value", value)
    _increment_num_updates(cib)
    return [SimulatedEventNote(f"Setting watchdog: {value}", "watchdog", (("value", value),))]


def inject_node_online(cib: etree._Element, name: str) -> list[SimulatedEventNote]:
    """Mark a node as online. If it is not configured, add it with its name as its id."""
    nodes = get_or_create_child(get_or_create_child(cib, "configuration"), "nodes")
    if not any(node.get("uname") == name for node in cib.iter("node")):
        etree.SubElement(nodes, "node", id=name, uname=name)
    _set_node_state(node_state(cib, name), _ONLINE_NODE_STATE_ATTRIBUTES)
    _increment_num_updates(cib)
    return [_node_change_note(f"Bringing node {name} online", "Online", name)]


def inject_node_shutdown(cib: etree._Element, name: str) -> list[SimulatedEventNote]:
    """Mark a node as cleanly shut down, and clear its resource history."""
    mark_node_offline(cib, name)
    return [_node_change_note(f"Taking node {name} offline", "Offline", name)]


def inject_node_failure(cib: etree._Element, name: str) -> list[SimulatedEventNote]:
    """Mark a node as failed: it is expected to be a member but has left the membership."""
    _set_node_state(node_state(cib, name), {**_ONLINE_NODE_STATE_ATTRIBUTES, "in_ccm": "false"})
    _increment_num_updates(cib)
    return [_node_change_note(f"Failing node {name}", "Failing", name)]


def inject_node_loss(cib: etree._Element, name: str, *, is_fencing_enabled: bool) -> None:
    """Mark a node as lost without a shutdown. Without fencing, its resources count as stopped at once."""
    if is_fencing_enabled:
        inject_node_failure(cib, name)
    else:
        mark_node_offline(cib, name)
        node_state(cib, name).set("expected", "member")


def _node_change_note(text: str, action: str, name: str) -> SimulatedEventNote:
    return SimulatedEventNote(text, "modify_node", (("action", action), ("node", name)))


def mark_node_offline(cib: etree._Element, name: str, node_id: str = "") -> None:
    """Mark a node as offline, and remove its resource history and transient attributes."""
    state = node_state(cib, name, node_id)
    _set_node_state(state, _OFFLINE_NODE_STATE_ATTRIBUTES)
    for part in list(state):
        if part.tag in ("lrm", "transient_attributes"):
            state.remove(part)
    _increment_num_updates(cib)


def _set_node_state(state: etree._Element, values: dict[str, str]) -> None:
    for name, value in (*values.items(), ("crm-debug-origin", CRM_DEBUG_ORIGIN_VALUE)):
        state.set(name, value)


def node_state(cib: etree._Element, name: str, node_id: str = "") -> etree._Element:
    """Return the node's <node_state>, creating it if necessary. Raise Refused (exit code 105) if the node is unknown."""
    status = get_or_create_child(cib, "status")
    states = list(status.iterchildren("node_state"))
    for state in states:
        if state.get("uname") == name:
            return state

    if not node_id:
        node_id = next((str(node.get("id")) for node in cib.iter("node") if node.get("uname") == name), "")
    if not node_id and any(name in _remote_node_names(rsc) for rsc in cib.iter("primitive")):
        node_id = name
    if not node_id:
        raise no_such_node("simulate.no-such-node", name, [node.get("uname") or "" for node in cib.iter("node")])

    for state in states:
        if state.get("id") == node_id:
            state.set("uname", name)
            return state

    return etree.SubElement(status, "node_state", id=node_id, uname=name)


def _remote_node_names(rsc: etree._Element) -> tuple[str, ...]:
    """Return the names of the remote and guest nodes that a resource defines."""
    own = (rsc.get("id", ""),) if agent_of(rsc) == REMOTE_CONNECTION_AGENT else ()
    return own + tuple(str(pair.get("value")) for pair in rsc.iterfind("meta_attributes/nvpair[@name='remote-node']"))


def get_or_create_ticket_state(cib: etree._Element, ticket: str) -> etree._Element:
    """Return the ticket's <ticket_state>, creating it if necessary."""
    tickets = get_or_create_child(get_or_create_child(cib, "status"), "tickets")
    found = next((state for state in tickets.iterchildren("ticket_state") if state.get("id") == ticket), None)
    return etree.SubElement(tickets, "ticket_state", id=ticket) if found is None else found


# ---- results of operations ----------------------------------------------------------------------------------------------


def parse_operation_spec(spec: str) -> OperationSpec | int:
    """Parse RSC_TASK_INTERVALMS@NODE=RC. If it is malformed, return the number of fields that could be parsed."""
    match = _OPERATION_SPEC_PATTERN.match(spec)
    if match is None:
        key, _, rest = spec.partition("@")
        if not key:
            return 0
        return 1 if not rest or rest.startswith("=") else 2
    parts = _OPERATION_KEY_PATTERN.match(match[1])
    resource, task, interval_ms = (parts[1], parts[2], int(parts[3])) if parts else (match[1], "", 0)
    return OperationSpec(resource, task, interval_ms, match[2], int(match[3]))


def inject_operation(cib: etree._Element, cluster: Cluster, spec: str, now_s: int) -> list[SimulatedEventNote]:
    """Inject the operation result in `spec` into the history, and update the fail count if the result is a failure."""
    notes = [SimulatedEventNote(f"Injecting {spec} into the configuration", "inject_spec", (("spec", spec),))]
    found = parse_operation_spec(spec)
    if isinstance(found, int):
        return [*notes, SimulatedEventNote(f"Invalid operation spec: {spec}.  Only found {found} fields", is_error=True)]
    names = (rsc for rsc in walk_resources(cluster.resources) if found.resource in (rsc.id, rsc.history_id, rsc.xml_id))
    rsc = next((rsc for rsc in names if not rsc.children), None)
    if rsc is None or not found.task:
        return [*notes, SimulatedEventNote(f"Invalid resource name: {found.resource}", is_error=True)]
    state = node_state(cib, found.node)
    infinite = found.task == "stop" or (found.task == "start" and cluster.start_failure_fatal)
    notes += increment_fail_count(state, found.resource, found.task, found.interval_ms, found.rc, now_s, infinite=infinite)
    history = ResourceHistories(state).get_or_create(found.resource, found.resource, rsc.agent)
    result = OperationResult(str(history.get("id")), found.task, found.interval_ms, found.rc, 0, found.node, now_s)
    record_operation_result(history, result, "Simulated action result")
    _increment_num_updates(cib)
    return notes


def increment_fail_count(
    state: etree._Element, resource: str, task: str, interval_ms: int, rc: int, now_s: int, *, infinite: bool
) -> list[SimulatedEventNote]:
    """Increment the resource's fail count on a node, and set its last-failure attribute.

    Do nothing if the operation succeeded, or was non-recurring (such as a probe) and returned "not running".
    """
    if rc == _OK or (rc == _NOT_RUNNING and interval_ms == 0):
        return []
    operation_name = f"{resource}#{task}_{interval_ms}"
    name = f"fail-count-{operation_name}"
    before = next((pair for pair in _transient_nvpairs(state) if pair.get("name") == name), None)
    count = parse_int(before.get("value")) if before is not None else None
    value = (
        INFINITE_FAIL_COUNT
        if infinite or (before is not None and before.get("value") == INFINITE_FAIL_COUNT)
        else str((count or 0) + 1)
    )
    return [
        _set_transient_attribute(state, name, value),
        _set_transient_attribute(state, f"last-failure-{operation_name}", str(now_s)),
    ]


def _transient_nvpairs(state: etree._Element) -> Iterator[etree._Element]:
    return state.iterfind("transient_attributes/instance_attributes/nvpair")


def _set_transient_attribute(state: etree._Element, name: str, value: str) -> SimulatedEventNote:
    pair = next((one for one in _transient_nvpairs(state) if one.get("name") == name), None)
    if pair is None:
        node_id = state.get("id", "")
        attributes = get_or_create_child(
            get_or_create_child(state, "transient_attributes", node_id), "instance_attributes", node_id
        )
        pair = etree.SubElement(attributes, "nvpair", id=re.sub(r"[^\w.-]", ".", f"{attributes.get('id')}-{name}"), name=name)
    pair.set("value", value)
    where = (("node_path", "/node_state"), ("cib_node", state.get("id", "")))
    text = f"Injecting attribute {name}={value} into /node_state '{state.get('id')}'"
    return SimulatedEventNote(text, "inject_attr", (("name", name), ("value", value), *where))


class ResourceHistories:
    """The operation histories (<lrm_resource>) in a <node_state> element, indexed so that a lookup does not read them all."""

    def __init__(self, state: etree._Element) -> None:
        self._section = get_or_create_child(get_or_create_child(state, "lrm", state.get("id", "")), "lrm_resources")
        self._by_id: dict[str, list[etree._Element]] = {}
        for element in self._section.iterchildren("lrm_resource"):
            self._by_id.setdefault(element.get("id", ""), []).append(element)

    def get_or_create(self, resource: str, preferred_id: str, agent: tuple[str, str, str]) -> etree._Element:
        """Return a resource's history, creating it if necessary.

        Look for the id `resource` first, and then for `preferred_id`. A new element gets `preferred_id`. The two differ for an
        instance of an anonymous clone, which is recorded without its instance number.
        """
        for name in (resource, preferred_id):
            found = self._by_id.get(name, ())
            if len(found) == 1:  # Duplicate entries are ambiguous, so none of them is used.
                return found[0]
        created = etree.SubElement(self._section, "lrm_resource", id=preferred_id)
        for key, value in zip(("class", "provider", "type"), agent, strict=True):
            if value:
                created.set(key, value)
        self._by_id.setdefault(preferred_id, []).append(created)
        return created


@dataclass(frozen=True, slots=True)
class OperationResult:
    """A simulated operation result, to be written to the CIB's operation history.

    `resource` is the resource id as it appears in the operation key. `migration` is (source, target) for a live migration.
    """

    resource: str
    task: str
    interval_ms: int
    rc: int
    expected_rc: int
    node: str
    now_s: int
    digest: str = ""
    notify: tuple[str, str] = ("", "")
    migration: tuple[str, str] | None = None


def record_operation_result(history: etree._Element, result: OperationResult, exit_reason: str) -> None:
    """Write an operation result to the history, under the entry ids that the controller would use."""
    task = "start" if result.task in ("reload", "reload-agent") else result.task
    key = op_key(result.resource, task, result.interval_ms)
    rc = _OK if task == "notify" else result.rc
    reason = ""
    if task == "notify":
        ids = [f"{result.resource}_{result.notify[0]}_notify_{result.notify[1]}_0"]
    elif result.migration is not None:
        ids = [key]
    elif rc != result.expected_rc:
        ids = [f"{result.resource}_last_failure_0"] + ([] if result.interval_ms else [f"{result.resource}_last_0"])
        reason = exit_reason
    else:
        ids = [key if result.interval_ms else f"{result.resource}_last_0"]

    call = 1 + max((parse_int(op.get("call-id")) or 0 for op in history), default=0)
    transition = f"{call}:-1:{result.expected_rc}:{PLACEHOLDER_UUID}"
    values = {
        "operation_key": key,
        "operation": task,
        "crm-debug-origin": CRM_DEBUG_ORIGIN_VALUE,
        "crm_feature_set": FEATURE_SET,
        "transition-key": transition,
        "transition-magic": f"0:{rc};{transition}",
        "exit-reason": reason,
        "on_node": result.node,
        "call-id": str(call),
        "rc-code": str(rc),
        "op-status": "0",
        "interval": str(result.interval_ms),
        "last-rc-change": str(result.now_s),
        "exec-time": "0",
        "queue-time": "0",
    }
    if result.migration is not None:
        values["migrate_source"], values["migrate_target"] = result.migration
    if result.digest:
        values["op-digest"] = result.digest
    for entry_id in ids:
        entry = next((op for op in history if op.get("id") == entry_id), None)
        if entry is None:
            entry = etree.SubElement(history, "lrm_rsc_op", id=entry_id)
        for name, value in values.items():
            entry.set(name, value)


def get_or_create_child(parent: etree._Element, tag: str, element_id: str = "") -> etree._Element:
    """Return the first child with `tag`, creating it with `element_id` if there is none."""
    found = parent.find(tag)
    if found is None:
        found = etree.SubElement(parent, tag)
        if element_id:
            found.set("id", element_id)
    return found
