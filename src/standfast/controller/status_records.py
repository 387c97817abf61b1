"""What the controller itself writes into the CIB: who is there, and what ran. Failures are counted in fail_counts.py.

Pure functions that give Pacemaker's elements as operations, with all values escaped. The record of a single operation is in
executor/lrm_rsc_op.py.

Members stay in `<nodes>` whatever a person replaces the configuration with, because a plan without them starts nothing. So do
lost nodes until they are known to be down, because a plan without them starts elsewhere what they may still run.

The state of a remote node stands beside that of the members, under its name, without what only a cluster layer could say
(Pacemaker: daemons/controld/controld_membership.c, create_node_state_update).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType

from lxml.etree import _Element as Element

from standfast.base.cib_values import attributes_text, escape
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.node_attributes import CALM_FROM, calm_text
from standfast.cib import element_lookup
from standfast.cib.change_format import Operation, OpKind
from standfast.compat.xml_text import Place, pair_id, setting, status_place
from standfast.controller import cib_queries
from standfast.controller.present_managers import PresentManagers
from standfast.engine.layer_outage import NO_CLUSTER_LAYER
from standfast.executor.lrm_rsc_op import LrmRscOp
from standfast.fencing.fencing_devices import ATTRIBUTE
from standfast.scheduler.cluster_options import OUT_OF_CLUSTER, option_value
from standfast.scheduler.decision import Plan

NodeKey = NodeId | str
"""A node's id in the CIB: a number, or the name of a remote node."""

DC_VERSION = "2.1.5-standfast"
"""Shown by crm_mon as `version`; tools read the number before the dash to know which options they may use."""


def _modify(scope: str, xml: str) -> Operation:
    return Operation(OpKind.MODIFY, scope, xml=xml, allow_create=True)


def _delete(*paths: str) -> tuple[Operation, ...]:
    return tuple(Operation(OpKind.DELETE, xpath=path, multiple=True) for path in paths)


def _state_path(node: NodeKey) -> str:
    return f"/cib/status/node_state[@id='{node}']"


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


def state(node: NodeKey, name: str, **values: str) -> Operation:
    """Set attributes of a node_state. Without any it changes nothing, and only carries the sender's time."""
    return _modify("status", f"<node_state{attributes_text({'id': str(node), 'uname': name, **values})}/>")


def forget_node(node: NodeKey) -> tuple[Operation, ...]:
    return _delete(f"/cib/configuration/nodes/node[@id='{node}']", _state_path(node))


def announce(
    node: NodeKey, name: str, resources: str, *, is_new_start: bool, forgets_failures: bool, standby: str = "", origin: str = ""
) -> tuple[Operation, ...]:
    """A node writes its own state and history: its lrm becomes `resources` (lrm_resource elements), whatever was there before.

    A node that starts has no transient attributes. One whose manager was started again, or that was cut off and comes back,
    forgets the failures that it counted; the scores of what is promoted stay, else it would be demoted. `standby` (on, off) is
    what a node that starts sets the attribute of that name to. `origin` says who has gathered the history, if that matters.
    """
    where = _state_path(node)
    drop = [f"{where}/lrm"]
    if is_new_start:
        drop.append(f"{where}/transient_attributes")
    elif forgets_failures:
        drop += [f"{where}//nvpair[starts-with(@name,'{prefix}-')]" for prefix in ("fail-count", "last-failure")]

    history = element_text("lrm_resources", resources) if resources else "<lrm_resources/>"
    lrm = element_text("lrm", history, id=node, **({"crm_debug_origin": origin} if origin else {}))
    return (
        _modify("nodes", element_text("node", id=node, uname=name)),
        *(node_attributes(node, name, {"standby": standby}) if is_new_start and standby else ()),
        *_delete(*drop),
        _modify("status", node_state(node, name, lrm, member=True, manager=True)),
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
        *_delete(*others),
        _modify("nodes", element_text("node", content, id=node, uname=name)),
    )


def absent(node: NodeKey, name: str, *, member: bool, expected: str = "down") -> tuple[Operation, ...]:
    """A node that is not there (or, as `member`, whose manager is not): offline, and its transient attributes are gone. It is
    unclean, and to be fenced, unless it was `expected` to go down."""
    xml = node_state(node, name, member=member, manager=False, expected=expected)
    return _modify("status", xml), *_delete(f"{_state_path(node)}/transient_attributes")


def fenced(node: str, name: str, *, member: bool) -> tuple[Operation, ...]:
    """A node was fenced: it is expected to be down, and nothing is remembered of it. Whether it is a `member` of the view is the
    cluster layer's to say, unless it is none already (Pacemaker's update_node_state_after_fencing)."""
    values = {**({} if member else {"in_ccm": "false", "crmd": "offline"}), "join": "down", "expected": "down"}
    if not node.isdecimal():  # a remote node, which no cluster layer has
        values = {"in_ccm": "false", "node_fenced": "1"}
    return state(node, name, **values), *_delete(f"{_state_path(node)}/lrm", f"{_state_path(node)}/transient_attributes")


def leaving(node: NodeKey, name: str) -> Operation:
    """A node leaves in order: when it is gone, that was expected."""
    return state(node, name, expected="down")


@dataclass(frozen=True, slots=True)
class HistoryRecord:
    """New history entries of a resource on a node; an entry replaces the one of the same id as a whole."""

    node: NodeKey
    name: str
    resource: str
    agent: tuple[str, str, str]
    entries: tuple[LrmRscOp, ...]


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
        _modify("status", element_text("node_state", lrm, id=node, uname=name)),
    )


def lrm_resource(resource: str, agent: tuple[str, str, str], entries: Iterable[str]) -> str:
    standard, provider, kind = agent
    attributes = {"id": resource, "class": standard, **({"provider": provider} if provider else {}), "type": kind}
    written = attributes_text(attributes)
    return f"<lrm_resource{written}>{''.join(entries)}</lrm_resource>"


def forget_history(node: NodeKey, resource: str) -> Operation:
    return Operation(OpKind.DELETE, xpath=f"{_state_path(node)}/lrm/lrm_resources/lrm_resource[@id='{resource}']")


def forget_entry(node: NodeKey, resource: str, entry: str) -> Operation:
    where = f"{_state_path(node)}/lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op[@id='{entry}']"
    return Operation(OpKind.DELETE, xpath=where, multiple=True)


def attribute(node: NodeKey, name: str, key: str, value: str) -> Operation:
    """Set a transient attribute of a node."""
    return set_attribute(status_place(name, str(node)), key, value)


def set_attribute(place: Place, key: str, value: str) -> Operation:
    """Set an attribute in the first set of its place."""
    return _modify(place.scope, setting(place, key, value))


def forget_attribute(node: NodeKey, name: str) -> Operation:
    """Delete a transient attribute of a node."""
    where = f"{_state_path(node)}/transient_attributes/instance_attributes"
    return Operation(OpKind.DELETE, xpath=f"{where}/nvpair[@name='{name}']", multiple=True)


def forget_attributes(node: NodeKey, prefix: str) -> Operation:
    """Delete all transient attributes of a node whose names begin so."""
    where = f"{_state_path(node)}/transient_attributes/instance_attributes"
    return Operation(OpKind.DELETE, xpath=f"{where}/nvpair[starts-with(@name,'{prefix}')]", multiple=True)


def properties(pairs_due: Iterable[tuple[str, str]], ids: Mapping[str, str] = MappingProxyType({})) -> Operation:
    """Cluster options that the cluster itself sets (dc-version, cluster-infrastructure, cluster-name). `ids` are those of options
    that are there already, by name: a second one of the same name would not count."""
    pairs = "".join(
        element_text("nvpair", id=ids.get(name, f"cib-bootstrap-options-{name}"), name=name, value=value)
        for name, value in pairs_due
    )
    content = element_text("cluster_property_set", pairs, id="cib-bootstrap-options")
    return _modify("crm_config", content)


# ---- times in the future ---------------------------------------------------------------------------------------------


CALM_S, CALM_S_MAX = 60, 1800
"""No service moves back to a node that has returned for at least and at most so long (local_node.py)."""
AHEAD_S = 60
"""Clocks that differ by less are not reported (docs/operations.md)."""
LAST_FAILURE = "last-failure-"


def dated_anew(root: Element, now_s: int) -> tuple[Operation, ...]:
    """Date from now on what the status dates in the future, because a clock was set back or is ahead.

    Otherwise a failure would expire hours too late (failure-timeout), and a returned host would get no service for as long."""
    out: list[Operation] = []
    for each in root.iterfind("status/node_state"):
        node, name = each.get("id", ""), each.get("uname", "")
        for key, value in cib_queries.transient_attributes(root, node).items():
            second, _, epoch = value.partition("/")
            if key == CALM_FROM and epoch.isdecimal() and _is_ahead(second, now_s + CALM_S_MAX):
                out.append(attribute(node, name, key, calm_text(now_s + CALM_S, int(epoch))))
            if not key.startswith(LAST_FAILURE):
                continue
            if _is_ahead(value, now_s):
                out.append(attribute(node, name, key, str(now_s)))
            resource = key.removeprefix(LAST_FAILURE).rpartition("#")[0]
            entry = each.find(f"lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op[@id='{resource}_last_failure_0']")
            if entry is not None and _is_ahead(entry.get("last-rc-change", ""), now_s):
                last = element_text("lrm_rsc_op", id=f"{resource}_last_failure_0", last_rc_change=now_s)
                lrm = element_text("lrm", element_text("lrm_resources", element_text("lrm_resource", last, id=resource)), id=node)
                out.append(Operation(OpKind.MODIFY, "status", xml=element_text("node_state", lrm, id=node, uname=name)))
    return tuple(out)


def _is_ahead(text: str, now_s: int) -> bool:
    return text.isdecimal() and int(text) > now_s + AHEAD_S


# ---- remote nodes ----------------------------------------------------------------------------------------------------


def remote_came_up(name: str, *, is_new: bool) -> tuple[Operation, ...]:
    """A cluster node has the connection; the remote one is in the list of nodes from now on, for all that names one.

    Where the host's daemon `is_new`, nothing that was known of the host holds. Else its services run on, but nobody has repeated
    their monitors since, or seen the end of what was under way."""
    history = f"{_state_path(name)}/lrm/lrm_resources/lrm_resource"
    repeated = "lrm_rsc_op[@interval!='0' and not(contains(@id,'_last_failure_'))]"
    drop = [_state_path(name)] if is_new else [f"{history}[lrm_rsc_op/@op-status='-1']", f"{history}/{repeated}"]
    return _listed(name), *_delete(*drop), state(name, name, remote_node="true", in_ccm="true", node_fenced="0")


def has_history(root: Element, name: str) -> bool:
    """Whether anything is known of what runs on a remote node."""
    found = element_lookup.node_state(root, name)
    return found is not None and found.find("lrm/lrm_resources/lrm_resource") is not None


def remote_went_down(name: str, *, is_removed: bool) -> tuple[Operation, ...]:
    """The connection was ended in order: attributes are gone, as those of a cluster node that stops. One that the configuration
    does not have any more (`is_removed`) takes its node with it."""
    if is_removed:
        return forget_node(name)
    return *_delete(f"{_state_path(name)}/transient_attributes"), state(name, name, in_ccm="false")


def list_repaired(root: Element) -> tuple[Operation, ...]:
    """The list of nodes gets back the remote nodes that are there, whatever a person replaces the configuration with. It loses
    those that the configuration does not have any more, when their connection was stopped or no member has ever heard of it: that
    of a host that was dead needed no stop."""
    known = cib_queries.remote_nodes(root)
    out: list[Operation] = []
    for found in root.iterfind("status/node_state[@remote_node='true']"):
        name, is_here = found.get("id", ""), found.get("in_ccm") == "true"
        if is_here and name not in known:
            out.append(_listed(name))
        elif name in known and not cib_queries.has_connection(root, name):
            histories = root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource")
            if not (is_here and any(history.get("id") == name for history in histories)):
                out += forget_node(name)
    return tuple(out)


def _listed(name: str) -> Operation:
    node = f'<node id="{escape(name)}" type="remote" uname="{escape(name)}"/>'
    return _modify("nodes", node)


def guests_ended(names: tuple[str, ...]) -> tuple[Operation, ...]:
    """The machine or container of these guest nodes was stopped, and all in it: nothing is remembered of them."""
    return tuple(operation for name in names for operation in fenced(name, name, member=False))


def remote_maintenance(plan: Plan | None) -> tuple[Operation, ...]:
    """Which remote nodes are in maintenance mode, where a plan says that the records are out of date."""
    found = [pair for action in (plan.graph.actions if plan is not None else ()) for pair in action.maintenance]
    return tuple(state(name, name, node_in_maintenance=value) for name, value in found)


# ---- the cluster itself ----------------------------------------------------------------------------------------------


def membership(root: Element, managers: PresentManagers, cluster_name: str) -> tuple[Operation, ...]:
    """What is due when this node becomes the coordinator, or when who takes part has changed."""
    out = list(listed_members(root, managers))
    names = [managers.names.get(node) for node in managers.members]
    for node, name in cib_queries.nodes(root):
        member = node in managers.members
        if not member and name in names:
            continue  # an older entry of a member, which `listed_members` deletes
        if managers.is_fenced(node) and not cib_queries.is_offline(root, node, member=member):
            out += fenced(str(node), name, member=False)  # it was back, and did not know
        elif node not in managers.present and not cib_queries.is_offline(root, node, member=member):
            expected = cib_queries.expected(root, node)
            if not (option_value(root, "fencing-enabled") == "true" or cib_queries.cloud_mode(root) == "fenced"):
                # Nobody fences it. Only a lost node's own word may say that it went in order: DRBD's fence-peer handler reads it.
                out += absent(node, name, member=member, expected="down" if member or not expected else expected)
            elif expected:  # one that was never seen is fenced, too (startup-fencing)
                out += absent(node, name, member=member, expected=expected)

    quorate = managers.quorum is not None and managers.quorum.quorate
    out.append(Operation(OpKind.MODIFY, "cib", xml=element_text("cib", have_quorum=int(quorate), dc_uuid=managers.local)))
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
    for node in managers.members:
        name = managers.names.get(node)
        if name is None:
            continue  # its manager has never reported: it adds itself when it does
        for old in [other for other, other_name in known.items() if other_name == name and other != node]:
            out += forget_node(old)
        if known.get(node) != name:
            out.append(_modify("nodes", element_text("node", id=node, uname=name)))
    return (*out, *_lost(root, managers, known))


def states(root: Element, managers: PresentManagers) -> tuple[Operation, ...]:
    """The states of members that take part, where somebody replaced the status by one without them. Each adds its history itself;
    but a plan made before that would take all of them for lost, and fence them."""
    lacking = sorted(set(managers.present) - cib_queries.online(root))
    found = [node_state(node, managers.name(node), member=True, manager=True) for node in lacking]
    return tuple(_modify("status", xml) for xml in found)


def _lost(root: Element, managers: PresentManagers, known: Mapping[NodeId, str]) -> Iterator[Operation]:
    """Who is lost may still run services: nobody would fence a node that is not listed, or wait for it. `crm node delete` takes
    its state away, too."""
    members = managers.members
    taken = {*known.values(), *(managers.name(node) for node in members)}
    for found in root.iterfind("status/node_state[@expected='member']"):
        key, name = found.get("id", ""), found.get("uname", "")
        if key.isdecimal() and name and name not in taken and NodeId(int(key)) not in {*known, *members}:
            yield _modify("nodes", element_text("node", id=int(key), uname=name))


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
