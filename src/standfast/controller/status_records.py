"""Builds the CIB operations with which the controller records membership, node attributes and operation history.

All functions are pure. They produce Pacemaker's XML elements, with all values escaped. Fail counts are in fail_counts.py, and
the entry for a single operation is in executor/lrm_rsc_op.py.

Members are restored to `<nodes>` if an administrator replaces the configuration, because a plan without nodes starts nothing.
Lost nodes are restored too until they are known to be down. Otherwise the scheduler would start second copies of services that
they may still be running.

A remote node has a node_state like a member's, keyed by its name, without the fields that come from the cluster layer
(Pacemaker: daemons/controld/controld_membership.c, create_node_state_update).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType

from lxml.etree import _Element as Element

from standfast.base.cib_values import format_xml_attributes
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.node_attributes import FAILBACK_AFTER_ATTRIBUTE, format_failback_attribute
from standfast.base.operations import OpStatus
from standfast.base.releases import FEATURE_SET
from standfast.cib import element_lookup
from standfast.cib.change_format import Operation, OpKind
from standfast.cib.element_lookup import children_with_id
from standfast.compat.xml_text import (
    PRIVATE_PREFIX,
    PRIVATE_SET_TAG,
    AttributeSetLocation,
    build_attribute_update_xml,
    new_nvpair_id,
    transient_attribute_location,
    xpath_literal,
)
from standfast.controller import cib_queries
from standfast.controller.present_managers import PresentManagers
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG
from standfast.executor.lrm_rsc_op import DEGRADED_EXIT_CODES, LrmRscOp
from standfast.fencing.watchdog_fencing import WATCHDOG_RESET_TIME_ATTRIBUTE
from standfast.scheduler.cluster_options import (
    IN_MAINTENANCE_FLAG,
    OUT_OF_CLUSTER_ATTRIBUTE,
    PENDING_SINCE_ATTRIBUTE,
)
from standfast.scheduler.plan_result import Plan
from standfast.scheduler.settings import Settings

NodeKey = NodeId | str
"""A node's id in the CIB: a number, or the name of a remote node."""

DC_VERSION = "2.1.5-standfast"
"""The version that crm_mon shows. Tools parse the number before the dash to decide which options they can use."""


def _build_modify_operation(scope: str, xml: str) -> Operation:
    return Operation(OpKind.MODIFY, scope, xml=xml, allow_create=True)


def _build_delete_operations(*paths: str) -> tuple[Operation, ...]:
    return tuple(Operation(OpKind.DELETE, xpath=path, multiple=True) for path in paths)


def _node_state_xpath(node: NodeKey) -> str:
    return f"/cib/status/node_state[@id='{node}']"


def xml_element_text(tag: str, content: str = "", /, **attributes: str | int) -> str:
    """Return the XML text `<tag name="value" ...>content</tag>`. Underscores in attribute names become dashes."""
    return _element_text(tag, {name.replace("_", "-"): str(value) for name, value in attributes.items()}, content)


def _element_text(tag: str, attributes: dict[str, str], content: str = "") -> str:
    written = format_xml_attributes(attributes)
    return f"<{tag}{written}>{content}</{tag}>" if content else f"<{tag}{written}/>"


def node_state(node: NodeKey, node_name: str, content: str = "", *, member: bool, manager: bool, expected: str) -> str:
    """Return the XML of a node_state element.

    `member` is True if the node is a cluster member (in_ccm), and `manager` is True if its manager is online (crmd).
    `expected` is "member", "down", or "" for a node that was never seen.
    """
    attributes = {
        "id": str(node),
        "uname": node_name,
        "in_ccm": "true" if member else "false",
        "crmd": "online" if manager else "offline",
        "crm-debug-origin": "standfast",
        "join": "member" if manager else "down",
    }
    if expected:
        attributes["expected"] = expected
    return _element_text("node_state", attributes, content)


def set_node_state(node: NodeKey, name: str, **values: str) -> Operation:
    """Return an operation that sets the XML attributes `values` on a node's node_state element.

    With no `values`, the operation changes nothing. A node sends such an empty change only for its timestamp, which shows the
    node's clock to the other members.
    """
    return _build_modify_operation("status", _element_text("node_state", {"id": str(node), "uname": name, **values}))


def delete_node_and_its_state(node: NodeKey) -> tuple[Operation, ...]:
    return _build_delete_operations(f"/cib/configuration/nodes/node[@id='{node}']", _node_state_xpath(node))


def _paths_of_history_except_locks(node: NodeKey) -> list[str]:
    """Return XPaths that select a node's history. They spare its shutdown locks, so that locked resources start there again."""
    lrm = f"{_node_state_xpath(node)}/lrm"
    resources = "lrm_resources/lrm_resource"
    return [
        f"{lrm}[not({resources}/@shutdown-lock>0)]",
        f"{lrm}/{resources}[not(@shutdown-lock>0)] | {lrm}/{resources}/lrm_rsc_op",
    ]


def node_join_operations(
    node: NodeKey,
    node_name: str,
    resources: str,
    *,
    is_new_start: bool,
    forgets_failures: bool,
    standby: str = "",
    origin: str = "",
) -> tuple[Operation, ...]:
    """Return the operations with which a joining node marks itself online and replaces its resource history in the CIB.

    `resources` is the XML of the new history. `origin`, if given, is stored as the history's crm-debug-origin.

    On a fresh start (`is_new_start`), all transient attributes are deleted, and the standby attribute is set to `standby` if
    that is given.

    After a manager restart or a network partition (`forgets_failures`), only the fail counts are deleted. Promotion scores
    must stay, or promoted resources would be demoted.
    """
    where = _node_state_xpath(node)
    drop = _paths_of_history_except_locks(node)
    if is_new_start:
        drop.append(f"{where}/transient_attributes")
    elif forgets_failures:
        drop += [f"{where}//nvpair[starts-with(@name,'{prefix}-')]" for prefix in ("fail-count", "last-failure")]

    history = xml_element_text("lrm_resources", resources)
    lrm_attributes: dict[str, str | int] = {"id": node}
    if origin:
        lrm_attributes["crm_debug_origin"] = origin
    lrm = xml_element_text("lrm", history, **lrm_attributes)
    operations = [_build_modify_operation("nodes", xml_element_text("node", id=node, uname=node_name))]
    if is_new_start and standby:
        operations += set_permanent_attributes(node, node_name, {"standby": standby})
    operations += _build_delete_operations(*drop)
    state = node_state(node, node_name, lrm, member=True, manager=True, expected="member")
    operations.append(_build_modify_operation("status", state))
    operations.append(set_transient_attribute(node, node_name, "#feature-set", FEATURE_SET))
    return tuple(operations)


def set_permanent_attributes(node: NodeKey, node_name: str, attributes: Mapping[str, str]) -> tuple[Operation, ...]:
    """Return the operations that set permanent node attributes, under the ids that crm_attribute uses.

    An attribute with the same name but another id is deleted, because only one of the two would take effect.
    """
    group = f"nodes-{node}"
    ids = {key: new_nvpair_id(group, key) for key in attributes}
    pairs = "".join(xml_element_text("nvpair", id=ids[key], name=key, value=value) for key, value in attributes.items())
    content = xml_element_text("instance_attributes", pairs, id=group)

    where = f"/cib/configuration/nodes/node[@id='{node}']/instance_attributes/nvpair"
    others = [f"{where}[@name='{key}' and @id!='{own}']" for key, own in ids.items()]
    return (
        *_build_delete_operations(*others),
        _build_modify_operation("nodes", xml_element_text("node", content, id=node, uname=node_name)),
    )


def mark_manager_offline(node: NodeKey, node_name: str, *, member: bool, expected: str = "down") -> tuple[Operation, ...]:
    """Return the operations that mark a node's manager as offline and delete the node's transient attributes.

    `member` is True if the node itself is still a cluster member. If `expected` is "member", the scheduler treats the node
    as unclean and fences it.
    """
    xml = node_state(node, node_name, member=member, manager=False, expected=expected)
    return _build_modify_operation("status", xml), *_build_delete_operations(f"{_node_state_xpath(node)}/transient_attributes")


def mark_fenced(node: str, node_name: str, *, member: bool) -> tuple[Operation, ...]:
    """Return the operations that mark a fenced node as down, and delete its history and transient attributes.

    If the node still counts as a cluster `member`, its membership fields stay until the cluster layer reports the loss
    (as in Pacemaker's update_node_state_after_fencing).
    """
    if member:
        values = {"join": "down", "expected": "down"}
    else:
        values = {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"}
    if not node.isdecimal():  # A non-numeric id means a remote node, which has no cluster membership fields.
        values = {"in_ccm": "false", "node_fenced": "1"}
    return set_node_state(node, node_name, **values), *_build_delete_operations(
        f"{_node_state_xpath(node)}/lrm", f"{_node_state_xpath(node)}/transient_attributes"
    )


def mark_shutting_down(node: NodeKey, node_name: str) -> Operation:
    """Return an operation that marks a node as shutting down cleanly, so that it is not fenced when it disappears."""
    return set_node_state(node, node_name, expected="down")


@dataclass(frozen=True, slots=True)
class HistoryRecord:
    """New operation history entries for a resource on a node. Each entry fully replaces an existing one with the same id."""

    node: NodeKey
    name: str
    resource: str
    agent: tuple[str, str, str]
    entries: tuple[LrmRscOp, ...]


StatusChange = Operation | HistoryRecord
"""A change to the CIB's status section: either a ready CIB operation, or new resource history entries (`HistoryRecord`).

`status_changes_to_operations` combines consecutive history records into fewer CIB operations.
"""


def status_changes_to_operations(changes: Iterable[StatusChange]) -> tuple[Operation, ...]:
    """Convert `changes` to CIB operations, merging consecutive history records into one update per node.

    Separate updates would each have to search all of the node's resources.
    """
    out: list[Operation] = []
    row: dict[tuple[NodeKey, str], HistoryRecord] = {}
    for change in changes:
        if isinstance(change, Operation):
            out += [*_history_update_operations(row), change]
            row.clear()
            continue
        place = (change.node, change.resource)
        if place in row:
            out += _history_update_operations(row)
            row.clear()
        row[place] = change
    return (*out, *_history_update_operations(row))


def _history_update_operations(records: dict[tuple[NodeKey, str], HistoryRecord]) -> list[Operation]:
    operations: list[Operation] = []
    for node in dict.fromkeys(node for node, _ in records):
        operations += _build_history_update_for_node([record for record in records.values() if record.node == node])
    return operations


def _build_history_update_for_node(records: list[HistoryRecord]) -> tuple[Operation, ...]:
    node = records[0].node
    name = records[0].name
    resources = "".join(
        lrm_resource(r.resource, r.agent, (e.xml() for e in r.entries), r.entries[-1].shutdown_lock if r.entries else "")
        for r in records
    )
    lrm = xml_element_text("lrm", xml_element_text("lrm_resources", resources), id=node)
    deletions: list[Operation] = []
    for record in records:
        deletions += [delete_history_entry(node, record.resource, entry.id) for entry in record.entries]
    return (*deletions, _build_modify_operation("status", xml_element_text("node_state", lrm, id=node, uname=name)))


def lrm_resource(resource: str, agent: tuple[str, str, str], entries: Iterable[str], shutdown_lock: str = "") -> str:
    standard, provider, kind = agent
    attributes = {"id": resource, "class": standard}
    if provider:
        attributes["provider"] = provider
    attributes["type"] = kind
    if shutdown_lock:
        attributes["shutdown-lock"] = shutdown_lock
    written = format_xml_attributes(attributes)
    return f"<lrm_resource{written}>{''.join(entries)}</lrm_resource>"


def delete_resource_history(node: NodeKey, resource: str) -> Operation:
    return Operation(OpKind.DELETE, xpath=f"{_node_state_xpath(node)}/lrm/lrm_resources/lrm_resource[@id='{resource}']")


def delete_history_entry(node: NodeKey, resource: str, entry_id: str) -> Operation:
    where = f"{_node_state_xpath(node)}/lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op[@id='{entry_id}']"
    return Operation(OpKind.DELETE, xpath=where, multiple=True)


def delete_degraded_history_entries(node: NodeKey, resource: str, operation_key: str) -> Operation:
    """Return a CIB operation that deletes the history entries in which a resource operation returned a "degraded" exit code.

    The entries must go when that resource operation is cancelled. Otherwise an old entry would become the resource's latest
    result (see `lrm_rsc_op.entry_records_degraded_result`).
    """
    is_degraded = " or ".join(f"@rc-code='{int(rc)}'" for rc in DEGRADED_EXIT_CODES)
    entry = f"lrm_rsc_op[@operation_key='{operation_key}'][@op-status='{int(OpStatus.DONE)}'][{is_degraded}]"
    where = f"{_node_state_xpath(node)}/lrm/lrm_resources/lrm_resource[@id='{resource}']/{entry}"
    return Operation(OpKind.DELETE, xpath=where, multiple=True)


def set_transient_attribute(node: NodeKey, node_name: str, key: str, value: str) -> Operation:
    """Return an operation that sets a transient attribute of a node."""
    return set_attribute(_transient_set_of(node, node_name, key), key.removeprefix(PRIVATE_PREFIX), value)


def _transient_set_of(node: NodeKey, node_name: str, key: str) -> AttributeSetLocation:
    set_tag = PRIVATE_SET_TAG if key.startswith(PRIVATE_PREFIX) else "instance_attributes"
    return transient_attribute_location(node_name, str(node), set_tag)


def replace_transient_attributes(node: NodeKey, node_name: str, values: Mapping[str, str | None]) -> Iterator[Operation]:
    """Yield the operations that set transient attributes, whatever XML ids they have. The value None deletes an attribute."""
    for key, value in values.items():
        yield delete_transient_attribute(node, key)
        if value is not None:
            yield set_transient_attribute(node, node_name, key, value)


def set_attribute(location: AttributeSetLocation, key: str, value: str) -> Operation:
    """Return an operation that sets an attribute in the first attribute set at `location`."""
    return _build_modify_operation(location.scope, build_attribute_update_xml(location, key, value))


def delete_transient_attribute(node: NodeKey, name: str, if_value: str | None = None) -> Operation:
    """Return an operation that deletes a transient attribute of a node, or does so only if its value is `if_value`."""
    xpath = f"{_transient_set_of(node, '', name).path}/nvpair[@name={xpath_literal(name.removeprefix(PRIVATE_PREFIX))}]"
    if if_value is not None:
        # An XPath cannot hold every value. For the others, compare only the length.
        fits = len(if_value) < element_lookup.XPATH_CHARS_MAX // 4 and "'" not in if_value
        xpath += f"[@value='{if_value}']" if fits else f"[string-length(@value)={len(if_value)}]"
    return Operation(OpKind.DELETE, xpath=xpath, multiple=True)


def delete_transient_attributes_by_prefix(node: NodeKey, prefix: str) -> Operation:
    """Return an operation that deletes all of a node's transient attributes whose names start with `prefix`."""
    where = f"{_node_state_xpath(node)}/transient_attributes/instance_attributes"
    return Operation(OpKind.DELETE, xpath=f"{where}/nvpair[starts-with(@name,'{prefix}')]", multiple=True)


def set_cluster_properties(options: Iterable[tuple[str, str]], ids: Mapping[str, str] = MappingProxyType({})) -> Operation:
    """Return an operation that sets cluster options, such as dc-version, in cib-bootstrap-options.

    `ids` maps the names of existing options to their XML ids. They must be reused, because a second option with the same name
    would be ignored.
    """
    pairs = "".join(
        xml_element_text("nvpair", id=ids.get(name, f"cib-bootstrap-options-{name}"), name=name, value=value)
        for name, value in options
    )
    content = xml_element_text("cluster_property_set", pairs, id="cib-bootstrap-options")
    return _build_modify_operation("crm_config", content)


# ---- Timestamps in the future ----


HOLD_DOWN_S, HOLD_DOWN_S_MAX = 60, 1800
"""The shortest and longest time for which services are kept from moving back to a node that has rejoined (local_node.py)."""
CLOCK_SKEW_TOLERANCE_S = 60
"""A timestamp is corrected only if it is more than this many seconds in the future."""
LAST_FAILURE_PREFIX = "last-failure-"


def correct_future_timestamps(root: Element, now_s: int) -> tuple[Operation, ...]:
    """Return the operations that correct status timestamps that lie in the future because of a wrong or reset clock.

    With a timestamp that is hours ahead, a failure would expire (failure-timeout) hours too late. Services would also wait
    hours too long before they move back to a node that has rejoined.
    """
    out: list[Operation] = []
    for each in root.iterfind("status/node_state"):
        node = each.get("id", "")
        name = each.get("uname", "")
        for key, value in cib_queries.transient_attributes(root, node).items():
            second, _, epoch = value.partition("/")
            if key == FAILBACK_AFTER_ATTRIBUTE and epoch.isdecimal() and _is_future_timestamp(second, now_s + HOLD_DOWN_S_MAX):
                out.append(set_transient_attribute(node, name, key, format_failback_attribute(now_s + HOLD_DOWN_S, int(epoch))))
            if not key.startswith(LAST_FAILURE_PREFIX):
                continue
            if _is_future_timestamp(value, now_s):
                out.append(set_transient_attribute(node, name, key, str(now_s)))
            resource = key.removeprefix(LAST_FAILURE_PREFIX).rpartition("#")[0]
            out += _reset_future_failure_time(each, resource, now_s)
    return tuple(dict.fromkeys(out))


def _reset_future_failure_time(state: Element, resource: str, now_s: int) -> list[Operation]:
    """Return the operations that set the time of a resource's last failure to `now_s`, if that time lies in the future.

    The results of one recurring operation are ordered only by their times. If only the failure moved back, it would look
    older than the success before it, and the resource would never be recovered. So all results of that operation move back
    by the same amount.
    """
    histories = children_with_id([state], "lrm/lrm_resources/lrm_resource", resource)
    failure = next(iter(children_with_id(histories, "lrm_rsc_op", f"{resource}_last_failure_0")), None)
    if failure is None or not _is_future_timestamp(failure.get("last-rc-change", ""), now_s):
        return []
    ahead_s = int(failure.get("last-rc-change", "")) - now_s
    history = f"lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op"
    out = []
    for entry in histories[0].iterfind("lrm_rsc_op"):
        changed = entry.get("last-rc-change", "")
        if entry.get("operation_key") != failure.get("operation_key") or not changed.isdecimal():
            continue
        # Select the history entry by its old timestamp as well as its id.
        # A newer result may replace the entry before this change is applied, and must keep its own timestamp.
        xpath = f"{_node_state_xpath(state.get('id', ''))}/{history}[@id='{entry.get('id')}'][@last-rc-change='{changed}']"
        moved = xml_element_text("lrm_rsc_op", last_rc_change=max(0, int(changed) - ahead_s))
        out.append(Operation(OpKind.MODIFY, xpath=xpath, xml=moved))
    return out


def _is_future_timestamp(text: str, now_s: int) -> bool:
    return text.isdecimal() and int(text) > now_s + CLOCK_SKEW_TOLERANCE_S


# ---- Remote nodes ----


def mark_remote_online(node_name: str, *, is_new: bool) -> tuple[Operation, ...]:
    """Return the operations that add a newly connected remote node to the node list and mark it online.

    If its daemon has restarted (`is_new`), all of its old state is deleted. Otherwise its services are still running, so only
    the entries for pending operations and recurring monitors are deleted.
    """
    history = f"{_node_state_xpath(node_name)}/lrm/lrm_resources/lrm_resource"
    repeated = "lrm_rsc_op[@interval!='0' and not(contains(@id,'_last_failure_'))]"
    drop = [f"{history}[lrm_rsc_op/@op-status='-1']", f"{history}/{repeated}"]
    if is_new:
        state = _node_state_xpath(node_name)
        drop = [*_paths_of_history_except_locks(node_name), f"{state}/transient_attributes", f"{state}[not(lrm)]"]
    return (
        _add_remote_node(node_name),
        *_build_delete_operations(*drop),
        set_node_state(node_name, node_name, remote_node="true", in_ccm="true", node_fenced="0"),
    )


def has_resource_history(root: Element, node_name: str) -> bool:
    """Return True if the CIB has any resource history for the remote node `node_name`."""
    found = element_lookup.node_state(root, node_name)
    return found is not None and found.find("lrm/lrm_resources/lrm_resource") is not None


def mark_remote_offline(node_name: str, *, is_removed: bool) -> tuple[Operation, ...]:
    """Return the operations that mark a cleanly disconnected remote node as offline and delete its transient attributes.

    If its connection resource was deleted from the configuration (`is_removed`), the node is deleted entirely.
    """
    if is_removed:
        return delete_node_and_its_state(node_name)
    return *_build_delete_operations(f"{_node_state_xpath(node_name)}/transient_attributes"), set_node_state(
        node_name, node_name, in_ccm="false"
    )


def repair_remote_node_list(root: Element) -> tuple[Operation, ...]:
    """Return the operations that add missing remote nodes to the CIB's `<nodes>` section and remove obsolete ones.

    A connected remote node is added back if a configuration change removed it.

    A remote node is obsolete if its connection resource was deleted. The node is removed once it is offline, or once no member
    has any history for that resource. The second case covers a dead host, which was never marked offline because its
    connection needed no stop.
    """
    known = cib_queries.remote_nodes(root)
    out: list[Operation] = []
    for found in root.iterfind("status/node_state[@remote_node='true']"):
        name = found.get("id", "")
        is_here = found.get("in_ccm") == "true"
        if is_here and name not in known:
            out.append(_add_remote_node(name))
        elif not cib_queries.is_remote_node_configured(root, name):
            histories = root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource")
            if not (is_here and any(history.get("id") == name for history in histories)):
                out += delete_node_and_its_state(name)
    return tuple(out)


def _add_remote_node(node_name: str) -> Operation:
    return _build_modify_operation("nodes", xml_element_text("node", id=node_name, type="remote", uname=node_name))


def mark_guests_fenced(names: tuple[str, ...]) -> tuple[Operation, ...]:
    """Return the operations that mark guest nodes as fenced after their virtual machines or containers were stopped."""
    operations: list[Operation] = []
    for name in names:
        operations += mark_fenced(name, name, member=False)
    return tuple(operations)


def update_remote_maintenance_flags(plan: Plan | None) -> tuple[Operation, ...]:
    """Return the operations that update the maintenance flag of remote nodes, as the plan requests."""
    if plan is None:
        return ()
    operations: list[Operation] = []
    for action in plan.graph.actions:
        for name, value in action.maintenance:
            operations.append(set_node_state(name, name, node_in_maintenance=value))
    return tuple(operations)


# ---- Membership and cluster options ----


def record_membership(root: Element, managers: PresentManagers, cluster_name: str, now_s: int) -> tuple[Operation, ...]:
    """Return the operations with which the coordinator records membership, quorum and its own id in the CIB."""
    out = list(repair_node_list(root, managers))
    names = [managers.names.get(node) for node in managers.members]
    for node, name in cib_queries.configured_nodes(root):
        member = node in managers.members
        if not member and name in names:
            continue  # Skip an old `node` entry that has a current member's name but another id. `repair_node_list` deletes it.
        if managers.is_fenced(node) and not cib_queries.is_offline(root, node, member=member):
            out += mark_fenced(
                str(node), name, member=False
            )  # The node was fenced, yet the CIB shows it as online again, so mark it as fenced once more.
        elif not member and managers.has_witness_served_others and cib_queries.expected_node_state(root, node) == "down":
            # The node has been up since. A full third node would have brought that news in its CIB, but a witness has none.
            out += mark_manager_offline(node, name, member=False, expected="member")
        elif node in managers.engine_report.down_members and not cib_queries.expected_node_state(root, node):
            out += mark_manager_offline(node, name, member=False)  # An earlier manager knew that, and its status is lost.
        elif node not in managers.present_node_ids and not cib_queries.is_offline(root, node, member=member):
            expected = cib_queries.expected_node_state(root, node)
            if not (managers.settings.option("fencing-enabled") == "true" or managers.address_gate.cuts_off_lost_nodes(root)):
                # Fencing is off, so a lost or unseen node may be running, and its `expected` state must stay as it is.
                # DRBD's fence-peer handler would mistake expected="down" for a clean shutdown.
                out += mark_manager_offline(node, name, member=member, expected="down" if member else expected)
            # A node that was never seen gets no node_state element, so that the startup-fencing option applies to it.
            elif expected:
                out += mark_manager_offline(node, name, member=member, expected=expected)
                if member and managers.settings.duration_ms("node-pending-timeout"):
                    out.append(set_node_state(node, name, **{PENDING_SINCE_ATTRIBUTE: str(now_s)}))

    quorate = managers.quorum is not None and managers.quorum.quorate
    out.append(Operation(OpKind.MODIFY, "cib", xml=xml_element_text("cib", have_quorum=int(quorate), dc_uuid=managers.local)))
    out += _update_out_of_cluster_attribute(root, managers)
    return (*out, *update_builtin_cluster_options(root, managers, cluster_name))


def update_member_maintenance_flags(root: Element, settings: Settings) -> Iterator[Operation]:
    """Yield the operations that record which cluster nodes keep their resources if they go offline.

    A node that is already offline gets no flag, because its resources may have been started elsewhere.
    """
    for state in root.xpath("status/node_state[not(@remote_node='true')]"):
        is_flagged = state.get(IN_MAINTENANCE_FLAG) == "1"
        is_due = state.get("id") in settings.nodes_in_maintenance and (is_flagged or state.get("crmd") == "online")
        if is_due != is_flagged:
            yield set_node_state(state.get("id"), state.get("uname", ""), **{IN_MAINTENANCE_FLAG: str(int(is_due))})


def _update_out_of_cluster_attribute(root: Element, managers: PresentManagers) -> Iterator[Operation]:
    """Yield the operations that record in a node attribute whether this node has lost its connection to Corosync or etcd.

    While the connection is down, OUT_OF_CLUSTER_ATTRIBUTE is set on this node. Otherwise it is deleted from all nodes.
    """
    local = managers.local
    if managers.quorum is not None and NO_CLUSTER_LAYER_FLAG in managers.quorum.flags:
        yield set_transient_attribute(local, managers.name(local), OUT_OF_CLUSTER_ATTRIBUTE, "true")
        return
    for node, _ in cib_queries.configured_nodes(root):
        if cib_queries.transient_attribute(root, node, OUT_OF_CLUSTER_ATTRIBUTE) is not None:
            yield delete_transient_attribute(node, OUT_OF_CLUSTER_ATTRIBUTE)


def repair_node_list(root: Element, managers: PresentManagers) -> tuple[Operation, ...]:
    """Return the operations that add missing members and lost nodes to `<nodes>`, and correct members' names.

    An entry that has a member's name but another id is left over from an older cluster. It is deleted, as in
    Pacemaker (search_conflicting_node_callback, controld_membership.c).
    """
    known = dict(cib_queries.configured_nodes(root))
    out: list[Operation] = []
    for node in managers.members:
        name = managers.names.get(node)
        if name is None:
            continue  # The node's name is unknown until its manager joins, and that manager then adds the node's entry itself.
        for other, other_name in known.items():
            if other_name == name and other != node:
                out += delete_node_and_its_state(other)
        if known.get(node) != name:
            out.append(_build_modify_operation("nodes", xml_element_text("node", id=node, uname=name)))
    return (*out, *_re_add_lost_nodes_to_node_list(root, managers, known))


def restore_member_states(root: Element, managers: PresentManagers) -> tuple[Operation, ...]:
    """Return the operations that mark running members as online again after a change to the CIB's status section lost them.

    Each member also restores its own state and history, but that takes a moment. Meanwhile the scheduler would consider those
    members lost, and fence them.
    """
    lacking = sorted(set(managers.present_node_ids) - cib_queries.online_nodes(root))
    found = [node_state(node, managers.name(node), member=True, manager=True, expected="member") for node in lacking]
    return tuple(_build_modify_operation("status", xml) for xml in found)


def _re_add_lost_nodes_to_node_list(
    root: Element, managers: PresentManagers, configured_names: Mapping[NodeId, str]
) -> Iterator[Operation]:
    """Yield the operations that add lost nodes back to `<nodes>`, because they may still be running services.

    An unlisted node would be neither fenced nor waited for. `crm node delete` also removes the node's state, so a deleted node
    is not added back.
    """
    members = managers.members
    taken = {*configured_names.values(), *(managers.name(node) for node in members)}
    for found in root.iterfind("status/node_state[@expected='member']"):
        key = found.get("id", "")
        name = found.get("uname", "")
        if key.isdecimal() and name and name not in taken and NodeId(int(key)) not in {*configured_names, *members}:
            yield _build_modify_operation("nodes", xml_element_text("node", id=int(key), uname=name))


def update_builtin_cluster_options(root: Element, managers: PresentManagers, cluster_name: str) -> tuple[Operation, ...]:
    """Return the operations that correct the options that the cluster maintains itself, such as dc-version.

    A loaded configuration file may contain the values of another cluster. As in Pacemaker, the coordinator's watchdog decides
    have-watchdog for the whole cluster.
    """
    ours = {"dc-version": DC_VERSION, "cluster-infrastructure": "corosync"}
    if managers.has_watchdog is not None or not cib_queries.cluster_option(root, "have-watchdog", ""):
        ours["have-watchdog"] = "true" if managers.has_watchdog else "false"
    ours["cluster-name"] = cib_queries.cluster_option(root, "cluster-name", cluster_name)
    due = [(name, value) for name, value in ours.items() if cib_queries.cluster_option(root, name, "") != value]
    if not due:
        return ()
    there = root.iterfind("configuration/crm_config/cluster_property_set[@id='cib-bootstrap-options']/nvpair")
    # Iterate in reverse so that the first of two options with the same name wins.
    ids = {pair.get("name", ""): pair.get("id", "") for pair in reversed(list(there))}
    return (set_cluster_properties(due, ids),)


def set_watchdog_timeout(root: Element, node_name: str, resets_in_s: int) -> tuple[Operation, ...]:
    """Return the operations that store this node's watchdog timeout as a node attribute, if the value has changed.

    `resets_in_s` is the time within which the watchdog resets a hung node. The value 0 means that no reset is guaranteed, and
    deletes the attribute.
    """
    node = next((each for each in root.iterfind("configuration/nodes/node") if each.get("uname") == node_name), None)
    value = str(resets_in_s or "")
    if node is None or cib_queries.node_watchdog_timeout(node) == value:
        return ()
    key = node.get("id") or ""
    if not value:
        where = f"/cib/configuration/nodes/node[@id='{key}']/instance_attributes/nvpair[@name='{WATCHDOG_RESET_TIME_ATTRIBUTE}']"
        return (Operation(OpKind.DELETE, xpath=where, multiple=True),)
    return set_permanent_attributes(key, node_name, {WATCHDOG_RESET_TIME_ATTRIBUTE: value})
