"""Everything that the controller writes into the CIB.

What the controller itself writes into the CIB: who is there, what ran, what failed. Pacemaker's elements, as operations.

Owns: the shape of node_state, lrm, transient_attributes and the cluster's own properties. Does not own: the record of a single
operation (executor/lrm_rsc_op.py), when any of it is written. Values come from us or from validated names; all are
escaped.

Fail counts: which end of an operation is a failure, and what is written down for it (fail-count and last-failure attributes).

Owns: those two rules. Does not own: the attributes' form, what follows from them (scheduler/).

What is written into the CIB about remote nodes: whether they are there, and what of their history still holds.

Their state stands beside that of cluster nodes, under their name, without what only a cluster layer could say (Pacemaker:
daemons/controld/controld_membership.c, create_node_state_update).

Owns: those records. Does not own: when they are due (node_orders.py).

What the coordinator writes down about the cluster itself: its members, who is offline, whether there is quorum, its options.

Members are in `<nodes>` whatever a person replaces the configuration with: a plan without them starts nothing anywhere. So are
lost nodes until they are known to be down: a plan without them starts elsewhere what they may still run.

Owns: which records are due. Does not own: their form, who coordinates (present_managers.py). Pure functions.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType

from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.operations import OpStatus, Rc
from standfast.base.xml_escape import attributes_text, escape
from standfast.cib import element_lookup
from standfast.cib.change_format import Operation, OpKind
from standfast.compat.xml_text import Place, pair_id, setting, status_place
from standfast.controller import cib_queries
from standfast.controller.manager_messages import OperationEnded
from standfast.controller.present_managers import PresentManagers
from standfast.engine.layer_outage import NO_CLUSTER_LAYER
from standfast.executor import lrm_rsc_op
from standfast.executor.lrm_rsc_op import Entry
from standfast.fencing.fencing_devices import ATTRIBUTE
from standfast.scheduler.cluster_options import OUT_OF_CLUSTER, option_value
from standfast.scheduler.decision import Plan

NodeKey = NodeId | str
"""A node's id in the CIB: a number, or the name of a remote node."""

DC_VERSION = "2.1.5-standfast"
"""Shown by crm_mon as `version`; tools read the number before the dash to know which options they may use."""


def element_text(tag: str, content: str = "", /, **attributes: str | int) -> str:
    """`<tag name="value" ...>content</tag>`; an underscore in a name stands for a dash."""
    written = attributes_text({name.replace("_", "-"): str(value) for name, value in attributes.items()})
    return f"<{tag}{written}>{content}</{tag}>" if content else f"<{tag}{written}/>"


def node_state(node: NodeKey, name: str, content: str = "", *, member: bool, manager: bool, expected: str = "") -> str:
    """A node_state: `member` of the view, with a `manager` that takes part."""
    attributes = {
        "id": str(node),
        "uname": name,
        "in_ccm": "true" if member else "false",
        "crmd": "online" if manager else "offline",
        "crm-debug-origin": "standfast",
        "join": "member" if manager else "down",
        "expected": expected or ("member" if manager else "down"),
    }
    written = attributes_text(attributes)
    return f"<node_state{written}>{content}</node_state>" if content else f"<node_state{written}/>"


def same_node(node: NodeKey, name: str) -> Operation:
    """What changes nothing of a member: the others take the change, and the time that it carries."""
    return Operation(OpKind.MODIFY, "status", xml=element_text("node_state", id=node, uname=name), allow_create=True)


def announce(
    node: NodeKey, name: str, resources: str, *, is_new_start: bool, forgets_failures: bool, standby: str = ""
) -> tuple[Operation, ...]:
    """A node writes its own state and history: its lrm becomes `resources` (lrm_resource elements), whatever was there before.

    A node that starts has no transient attributes. One whose manager was started again, or that was cut off and comes back,
    forgets the failures that it counted; the scores of what is promoted stay, else it would be demoted. `standby` (on, off) is
    what a node that starts sets the attribute of that name to.
    """
    where = f"/cib/status/node_state[@id='{node}']"
    drop = [f"{where}/lrm"]
    if is_new_start:
        drop.append(f"{where}/transient_attributes")
    elif forgets_failures:
        drop += [f"{where}//nvpair[starts-with(@name,'{prefix}-')]" for prefix in ("fail-count", "last-failure")]

    lrm = element_text("lrm", element_text("lrm_resources", resources) if resources else "<lrm_resources/>", id=node)
    return (
        Operation(OpKind.MODIFY, "nodes", xml=element_text("node", id=node, uname=name), allow_create=True),
        *(node_attributes(node, name, {"standby": standby}) if is_new_start and standby else ()),
        *(Operation(OpKind.DELETE, xpath=path, multiple=True) for path in drop),
        Operation(OpKind.MODIFY, "status", xml=node_state(node, name, lrm, member=True, manager=True), allow_create=True),
    )


def node_attributes(node: NodeKey, name: str, given: Mapping[str, str]) -> tuple[Operation, ...]:
    """Set permanent attributes of a node where crm_attribute puts them. One of the same name under another id goes: only one of
    the two would count."""
    group = f"nodes-{node}"
    ids = {key: pair_id(group, key) for key in given}
    pairs = "".join(element_text("nvpair", id=ids[key], name=key, value=value) for key, value in given.items())
    content = element_text("instance_attributes", pairs, id=group)

    where = f"/cib/configuration/nodes/node[@id='{node}']/instance_attributes/nvpair"
    others = [f"{where}[@name='{key}' and @id!='{own}']" for key, own in ids.items()]
    return (
        *(Operation(OpKind.DELETE, xpath=path, multiple=True) for path in others),
        Operation(OpKind.MODIFY, "nodes", xml=element_text("node", content, id=node, uname=name), allow_create=True),
    )


def absent(node: NodeKey, name: str, *, member: bool, expected: str = "down") -> tuple[Operation, ...]:
    """A node that is not there (or, as `member`, whose manager is not): offline, and its transient attributes are gone. It is
    unclean, and to be fenced, unless it was `expected` to go down."""
    where = f"/cib/status/node_state[@id='{node}']/transient_attributes"
    state = node_state(node, name, member=member, manager=False, expected=expected)
    return (
        Operation(OpKind.MODIFY, "status", xml=state, allow_create=True),
        Operation(OpKind.DELETE, xpath=where, multiple=True),
    )


def fenced(node: str, name: str, *, member: bool) -> tuple[Operation, ...]:
    """A node was fenced: it is expected to be down, and nothing is remembered of it. Whether it is a `member` of the view is the
    cluster layer's to say, unless it is none already (Pacemaker's update_node_state_after_fencing)."""
    where = f"/cib/status/node_state[@id='{node}']"
    layer = {} if member else {"in_ccm": "false", "crmd": "offline"}
    attributes = {"id": node, "uname": name, **layer, "join": "down", "expected": "down"}
    if not node.isdigit():  # a remote node, which no cluster layer has
        attributes = {"id": node, "uname": name, "in_ccm": "false", "node_fenced": "1"}
    state = attributes_text(attributes)
    return (
        Operation(OpKind.MODIFY, "status", xml=f"<node_state{state}/>", allow_create=True),
        Operation(OpKind.DELETE, xpath=f"{where}/lrm", multiple=True),
        Operation(OpKind.DELETE, xpath=f"{where}/transient_attributes", multiple=True),
    )


def leaving(node: NodeKey, name: str) -> Operation:
    """A node leaves in order: when it is gone, that was expected."""
    return Operation(
        OpKind.MODIFY, "status", xml=element_text("node_state", id=node, uname=name, expected="down"), allow_create=True
    )


@dataclass(frozen=True, slots=True)
class HistoryRecord:
    """New history entries of a resource on a node; an entry replaces the one of the same id as a whole."""

    node: NodeKey
    name: str
    resource: str
    agent: tuple[str, str, str]
    entries: tuple[Entry, ...]


StatusChange = Operation | HistoryRecord
"""What the controller proposes: operations as they are, and records, which are merged where they leave together."""


def as_operations(changes: Iterable[StatusChange]) -> tuple[Operation, ...]:
    """The operations for these changes. Records in a row become one operation on each node's node_state: each one for itself
    would look through all of the node's resources again."""
    out: list[Operation] = []
    row: dict[tuple[NodeKey, str], HistoryRecord] = {}
    for change in changes:
        if isinstance(change, Operation):
            out += [*_write_records(row), change]
            row.clear()
            continue
        place = (change.node, change.resource)
        if place in row:
            out += _write_records(row)
            row.clear()
        row[place] = change
    return (*out, *_write_records(row))


def _write_records(row: dict[tuple[NodeKey, str], HistoryRecord]) -> list[Operation]:
    nodes = dict.fromkeys(node for node, _ in row)
    return [operation for node in nodes for operation in _write_node([r for r in row.values() if r.node == node])]


def _write_node(records: list[HistoryRecord]) -> tuple[Operation, ...]:
    node, name = records[0].node, records[0].name
    resources = "".join(lrm_resource(r.resource, r.agent, (e.xml() for e in r.entries)) for r in records)
    lrm = element_text("lrm", element_text("lrm_resources", resources), id=node)
    return (
        *(forget_entry(node, record.resource, entry.id) for record in records for entry in record.entries),
        Operation(OpKind.MODIFY, "status", xml=element_text("node_state", lrm, id=node, uname=name), allow_create=True),
    )


def lrm_resource(resource: str, agent: tuple[str, str, str], entries: Iterable[str]) -> str:
    """One resource's history."""
    standard, provider, kind = agent
    attributes = {"id": resource, "class": standard, **({"provider": provider} if provider else {}), "type": kind}
    written = attributes_text(attributes)
    return f"<lrm_resource{written}>{''.join(entries)}</lrm_resource>"


def forget_history(node: NodeKey, resource: str) -> Operation:
    """Delete a resource's whole history on a node."""
    return Operation(
        OpKind.DELETE, xpath=f"/cib/status/node_state[@id='{node}']/lrm/lrm_resources/lrm_resource[@id='{resource}']"
    )


def forget_entry(node: NodeKey, resource: str, entry: str) -> Operation:
    """Delete one history entry."""
    where = f"/cib/status/node_state[@id='{node}']/lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op[@id='{entry}']"
    return Operation(OpKind.DELETE, xpath=where, multiple=True)


def attribute(node: NodeKey, name: str, key: str, value: str) -> Operation:
    """Set a transient attribute of a node."""
    return set_attribute(status_place(name, str(node)), key, value)


def set_attribute(place: Place, key: str, value: str) -> Operation:
    """Set an attribute in the first set of its place."""
    return Operation(OpKind.MODIFY, place.scope, xml=setting(place, key, value), allow_create=True)


def forget_attribute(node: NodeKey, name: str) -> Operation:
    """Delete a transient attribute of a node."""
    where = f"/cib/status/node_state[@id='{node}']/transient_attributes/instance_attributes"
    return Operation(OpKind.DELETE, xpath=f"{where}/nvpair[@name='{name}']", multiple=True)


def forget_attributes(node: NodeKey, prefix: str) -> Operation:
    """Delete all transient attributes of a node whose names begin so."""
    where = f"/cib/status/node_state[@id='{node}']/transient_attributes/instance_attributes"
    return Operation(OpKind.DELETE, xpath=f"{where}/nvpair[starts-with(@name,'{prefix}')]", multiple=True)


def failure(node: NodeKey, name: str, operation: tuple[str, str, int], count: str, when_s: int) -> tuple[Operation, Operation]:
    """Count a failure of (resource, action, interval in ms) on a node; `count` is a number or INFINITY."""
    resource, action, interval_ms = operation
    suffix = f"{resource}#{action}_{interval_ms}"
    return (
        attribute(node, name, f"fail-count-{suffix}", count),
        attribute(node, name, f"last-failure-{suffix}", str(when_s)),
    )


def cluster(node: NodeKey, *, quorate: bool) -> Operation:
    """The root's own attributes: which node coordinates, and whether its partition has quorum."""
    return Operation(OpKind.MODIFY, "cib", xml=element_text("cib", have_quorum=int(quorate), dc_uuid=node))


def properties(pairs_due: Iterable[tuple[str, str]], ids: Mapping[str, str] = MappingProxyType({})) -> Operation:
    """Cluster options that the cluster itself sets (dc-version, cluster-infrastructure, cluster-name). `ids` are those of options
    that are there already, by name: a second one of the same name would not count."""
    pairs = "".join(
        element_text("nvpair", id=ids.get(name, f"cib-bootstrap-options-{name}"), name=name, value=value)
        for name, value in pairs_due
    )
    content = element_text("cluster_property_set", pairs, id="cib-bootstrap-options")
    return Operation(OpKind.MODIFY, "crm_config", xml=content, allow_create=True)


# ---- failure records -------------------------------------------------------------------------------------------------


_COUNTED = frozenset({"start", "stop", "promote", "demote"})
"""Single operations whose failures count, with all repeated ones (Pacemaker's update_failcount): a notification, a reload or a
live migration that failed is no reason to keep a service off a node."""


def is_counted(note: OperationEnded) -> bool:
    """Whether an operation's end is a failure to be counted: one that was cancelled is not, nor is what is degraded, which counts
    as active (a suspended failover IP)."""
    if note.status == OpStatus.CANCELLED:
        return False
    if note.status == OpStatus.DONE and note.rc in (Rc.DEGRADED, Rc.DEGRADED_PROMOTED):
        return False
    failed = note.status != 0 or note.rc != lrm_rsc_op.expected_rc(note.transition_key)
    return failed and note.action != "cancel" and (note.interval_ms > 0 or note.action in _COUNTED)


def count_failure(
    root: Element, node: NodeKey, name: str, note: OperationEnded, now_s: int, *, is_ignored: bool = False
) -> tuple[Operation, ...]:
    """Count a failure on a node, as Pacemaker's controller does: a failed stop, and by default
    (start-failure-is-fatal) a failed start, is for ever. One that is ignored leaves its time alone."""
    fatal = note.action == "stop"
    if note.action == "start":
        fatal = option_value(root, "start-failure-is-fatal") == "true"
    key = f"fail-count-{note.resource}#{note.action}_{note.interval_ms}"
    old = cib_queries.transient_attribute(root, node, key) or "0"
    count = "INFINITY" if fatal or not old.isdigit() else str(int(old) + 1)
    count_it, when = failure(node, name, (note.resource, note.action, note.interval_ms), count, now_s)
    return (when,) if is_ignored else (count_it, when)


# ---- remote records --------------------------------------------------------------------------------------------------


def remote_came_up(name: str, *, is_new: bool) -> tuple[Operation, ...]:
    """A cluster node has the connection; the remote one is in the list of nodes from now on, for all that names one.

    Where the host's daemon `is_new`, nothing that was known of the host holds. Else its services run on, but nobody has repeated
    their monitors since, or seen the end of what was under way."""
    state = f"/cib/status/node_state[@id='{name}']"
    history = f"{state}/lrm/lrm_resources/lrm_resource"
    repeated = "lrm_rsc_op[@interval!='0' and not(contains(@id,'_last_failure_'))]"
    drop = [state] if is_new else [f"{history}[lrm_rsc_op/@op-status='-1']", f"{history}/{repeated}"]
    return (
        _listed(name),
        *(Operation(OpKind.DELETE, xpath=path, multiple=True) for path in drop),
        _state(name, remote_node="true", in_ccm="true", node_fenced="0"),
    )


def has_history(root: Element, name: str) -> bool:
    """Whether anything is known of what runs on a remote node."""
    state = element_lookup.node_state(root, name)
    return state is not None and state.find("lrm/lrm_resources/lrm_resource") is not None


def remote_went_down(name: str, *, is_removed: bool) -> tuple[Operation, ...]:
    """The connection was ended in order: attributes are gone, as those of a cluster node that stops. One that the configuration
    does not have any more (`is_removed`) takes its node with it."""
    state = f"/cib/status/node_state[@id='{name}']"
    if is_removed:
        return _forgotten(name)
    return Operation(OpKind.DELETE, xpath=f"{state}/transient_attributes", multiple=True), _state(name, in_ccm="false")


def list_repaired(root: Element) -> tuple[Operation, ...]:
    """The list of nodes gets back the remote nodes that are there, whatever a person replaces the configuration with. It loses
    those that the configuration does not have any more, when their connection was stopped or no member has ever heard of it: that
    of a host that was dead needed no stop."""
    known = cib_queries.remote_nodes(root)
    out: list[Operation] = []
    for state in root.iterfind("status/node_state[@remote_node='true']"):
        name, is_here = state.get("id", ""), state.get("in_ccm") == "true"
        if is_here and name not in known:
            out.append(_listed(name))
        elif name in known and not cib_queries.has_connection(root, name) and not (is_here and _is_in_a_history(root, name)):
            out += _forgotten(name)
    return tuple(out)


def _is_in_a_history(root: Element, resource: str) -> bool:
    return any(known.get("id") == resource for known in root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource"))


def _listed(name: str) -> Operation:
    node = f'<node id="{escape(name)}" type="remote" uname="{escape(name)}"/>'
    return Operation(OpKind.MODIFY, "nodes", xml=node, allow_create=True)


def _forgotten(name: str) -> tuple[Operation, ...]:
    paths = (f"/cib/configuration/nodes/node[@id='{name}']", f"/cib/status/node_state[@id='{name}']")
    return tuple(Operation(OpKind.DELETE, xpath=path, multiple=True) for path in paths)


def guests_ended(names: tuple[str, ...]) -> tuple[Operation, ...]:
    """The machine or container of these guest nodes was stopped, and all in it: nothing is remembered of them."""
    return tuple(operation for name in names for operation in fenced(name, name, member=False))


def remote_maintenance(plan: Plan | None) -> tuple[Operation, ...]:
    """Which remote nodes are in maintenance mode, where a plan says that the records are out of date."""
    found = [pair for action in (plan.graph.actions if plan is not None else ()) for pair in action.maintenance]
    return tuple(_state(name, node_in_maintenance=value) for name, value in found)


def _state(name: str, **values: str) -> Operation:
    written = attributes_text({"id": name, "uname": name, **values})
    return Operation(OpKind.MODIFY, "status", xml=f"<node_state{written}/>", allow_create=True)


# ---- membership records ----------------------------------------------------------------------------------------------


def membership(root: Element, managers: PresentManagers, cluster_name: str) -> tuple[Operation, ...]:
    """What is due when this node becomes the coordinator, or when who takes part has changed."""
    assert managers.view is not None
    out = list(listed_members(root, managers))
    names = [managers.names.get(node) for node in managers.view.members]
    for node, name in cib_queries.nodes(root):
        member = node in managers.view.members
        if not member and name in names:
            continue  # an older entry of a member, which `members` deletes
        if managers.is_fenced(node) and not cib_queries.is_offline(root, node, member=member):
            out += fenced(str(node), name, member=False)  # it was back, and did not know
        elif node not in managers.present and not cib_queries.is_offline(root, node, member=member):
            expected = cib_queries.expected(root, node)
            if not (option_value(root, "fencing-enabled") == "true" or cib_queries.fences_by_cloud(root)):
                # Nobody fences it. Only a lost node's own word may say that it went in order: DRBD's fence-peer handler reads it.
                out += absent(node, name, member=member, expected="down" if member or not expected else expected)
            elif expected:  # one that was never seen is fenced, too (startup-fencing)
                out += absent(node, name, member=member, expected=expected)

    out.append(cluster(managers.local, quorate=managers.quorum is not None and managers.quorum.quorate))
    return (*out, *_out_of_cluster(root, managers), *cluster_options(root, cluster_name))


def _out_of_cluster(root: Element, managers: PresentManagers) -> Iterator[Operation]:
    """Marks this node where its cluster layer is away, and takes the mark away in every other view."""
    local = managers.local
    if managers.quorum is not None and NO_CLUSTER_LAYER in managers.quorum.flags:
        yield attribute(local, managers.name(local), OUT_OF_CLUSTER, "true")
        return
    for node, _ in cib_queries.nodes(root):
        if cib_queries.transient_attribute(root, node, OUT_OF_CLUSTER) is not None:
            yield forget_attribute(node, OUT_OF_CLUSTER)


def listed_members(root: Element, managers: PresentManagers) -> tuple[Operation, ...]:
    """The members of the view that `<nodes>` lacks, or has under another name; lost nodes that it lacks. An entry of another id
    that bears a member's name is of an older cluster and is deleted, as in Pacemaker (search_conflicting_node_callback,
    controld_membership.c)."""
    known = dict(cib_queries.nodes(root))
    out: list[Operation] = []
    for node in managers.view.members if managers.view is not None else ():
        name = managers.names.get(node)
        if name is None:
            continue  # its manager has never reported: it adds itself when it does
        for old in [other for other, other_name in known.items() if other_name == name and other != node]:
            paths = (f"/cib/configuration/nodes/node[@id='{old}']", f"/cib/status/node_state[@id='{old}']")
            out += [Operation(OpKind.DELETE, xpath=path, multiple=True) for path in paths]
        if known.get(node) != name:
            out.append(_listed_member(node, name))
    return (*out, *_lost(root, managers, known))


def states(root: Element, managers: PresentManagers) -> tuple[Operation, ...]:
    """The states of members that take part, where somebody replaced the status by one without them. Each adds its history itself;
    but a plan made before that would take all of them for lost, and fence them."""
    lacking = sorted(set(managers.present) - cib_queries.online(root))
    found = [node_state(node, managers.name(node), member=True, manager=True) for node in lacking]
    return tuple(Operation(OpKind.MODIFY, "status", xml=xml, allow_create=True) for xml in found)


def _lost(root: Element, managers: PresentManagers, known: Mapping[NodeId, str]) -> Iterator[Operation]:
    """Who is lost may still run services: nobody would fence a node that is not listed, or wait for it. `crm node delete` takes
    its state away, too."""
    members = managers.view.members if managers.view is not None else ()
    taken = {*known.values(), *(managers.name(node) for node in members)}
    for state in root.iterfind("status/node_state[@expected='member']"):
        key, name = state.get("id", ""), state.get("uname", "")
        if key.isdigit() and name and name not in taken and NodeId(int(key)) not in {*known, *members}:
            yield _listed_member(NodeId(int(key)), name)


def _listed_member(node: NodeId, name: str) -> Operation:
    element = element_text("node", id=node, uname=name)
    return Operation(OpKind.MODIFY, "nodes", xml=element, allow_create=True)


def cluster_options(root: Element, cluster_name: str) -> tuple[Operation, ...]:
    """The cluster options that the cluster sets itself, where they are not as they should be: a loaded file has another's."""
    ours = {"dc-version": DC_VERSION, "cluster-infrastructure": "corosync"}
    defaults = {"have-watchdog": "false", **({"cluster-name": cluster_name} if cluster_name else {})}
    due = [(name, value) for name, value in ours.items() if cib_queries.option(root, name, "") != value]
    due += [(name, value) for name, value in defaults.items() if cib_queries.option(root, name, "") == ""]
    return _set(root, due)


def watchdog(root: Element, *, is_fed: bool) -> tuple[Operation, ...]:
    """The option have-watchdog, where it is not as this host has it. As in Pacemaker the coordinator speaks for all."""
    value = "true" if is_fed else "false"
    return _set(root, [("have-watchdog", value)] if cib_queries.option(root, "have-watchdog", "") != value else [])


def _set(root: Element, due: list[tuple[str, str]]) -> tuple[Operation, ...]:
    there = root.iterfind("configuration/crm_config/cluster_property_set[@id='cib-bootstrap-options']/nvpair")
    ids = {pair.get("name", ""): pair.get("id", "") for pair in reversed(list(there))}  # of two, the first counts
    return (properties(due, ids),) if due else ()


def own_watchdog(root: Element, name: str, resets_in_s: int) -> tuple[Operation, ...]:
    """In how many seconds this node's host is down when it is lost, where its entry does not say so; 0 where that is not sure."""
    node = next((each for each in root.iterfind("configuration/nodes/node") if each.get("uname") == name), None)
    value = str(resets_in_s or "")
    if node is None or cib_queries.watchdog(node) == value:
        return ()
    key = node.get("id") or ""
    if not value:
        where = f"/cib/configuration/nodes/node[@id='{key}']/instance_attributes/nvpair[@name='{ATTRIBUTE}']"
        return (Operation(OpKind.DELETE, xpath=where, multiple=True),)
    return node_attributes(key, name, {ATTRIBUTE: value})
