"""What the controller reads in the CIB: options, nodes, history. `root` is a checked `cib` element, and is never changed."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from lxml.etree import _Element as Element

from standfast.base import cib_values
from standfast.base.agent_names import CONNECTION
from standfast.base.ids import NodeId
from standfast.base.primitive_settings import agent_of, meta_of, values_of
from standfast.cib import element_lookup
from standfast.executor.operation_queues import limit_of
from standfast.fencing.fencing_devices import ATTRIBUTE
from standfast.openstack import wanted_addresses
from standfast.scheduler.cluster_options import ACTING_POLICIES, option_value

_PERCENT = re.compile(r"\s*(\d{1,6}(?:\.\d+)?)\s*%?\s*$")
RESOURCES = ("primitive", "group", "clone", "master", "bundle", "template")


def option(root: Element, name: str, default: str) -> str:
    """The text of a cluster option, from the sets of crm_config; what the scheduler goes by, too, is asked of `option_value`."""
    return element_lookup.attribute_value(root, "crm_config", name) or default


def action_limits(root: Element) -> tuple[int, float]:
    """(node-action-limit, 0 for none; load-threshold in percent), their defaults where a value is not one."""
    threshold = _PERCENT.match(option(root, "load-threshold", ""))
    return limit_of(option(root, "node-action-limit", "")), float(threshold[1]) if threshold else 80.0


def nodes(root: Element) -> tuple[tuple[NodeId, str], ...]:
    """(id, name) of every cluster node in the configuration; remote and guest nodes have ids of another kind."""
    return tuple((NodeId(int(key)), name) for key, name in element_lookup.nodes(root).items() if key.isdecimal())


def remote_nodes(root: Element) -> tuple[str, ...]:
    """The remote and guest nodes that were ever reached: each is called as its id."""
    return tuple(key for key in element_lookup.nodes(root) if not key.isdecimal())


def was_fenced(root: Element, remote_node: str) -> bool:
    """Whether a remote node was fenced, and nobody has connected to it since."""
    state = element_lookup.node_state(root, remote_node)
    return state is not None and state.get("node_fenced") == "1"


def node_id(root: Element, name: str) -> str | None:
    """The id of a node, by its name: a cluster node's, or a remote node's, which is its name."""
    return next((key for key, uname in element_lookup.nodes(root).items() if name in (uname, key)), None)


def is_offline(root: Element, node: NodeId, *, member: bool) -> bool:
    """Whether the status section already shows that the node takes no part, as a `member` of the view or not."""
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return False
    return state.get("crmd") == "offline" and (state.get("in_ccm") == "true") == member


def online(root: Element) -> frozenset[NodeId]:
    """Whose manager takes part, as the status section has it."""
    states = root.iterfind("status/node_state[@crmd='online']")
    return frozenset(NodeId(int(key)) for state in states if (key := state.get("id", "")).isdecimal())


def failed_stops(root: Element, node: NodeId) -> tuple[str, ...]:
    """The resources of a node whose last action is a stop that failed."""
    state = element_lookup.node_state(root, str(node))
    failed = [] if state is None else state.iterfind("lrm/lrm_resources/lrm_resource/lrm_rsc_op[@operation='stop']")
    last = [entry for entry in failed if entry.get("id", "").endswith("_last_0") and entry.get("op-status") != "-1"]
    return tuple(entry.get("id", "").removesuffix("_last_0") for entry in last if entry.get("rc-code") != "0")


def expected(root: Element, node: NodeId) -> str:
    """What the status section expects a node to be: member | down, "" for one that was never seen."""
    state = element_lookup.node_state(root, str(node))
    return state.get("expected", "") if state is not None else ""


def goes_on_without_quorum(root: Element) -> bool:
    """Whether `no-quorum-policy` lets what runs go on running without quorum."""
    return option_value(root, "no-quorum-policy") in ACTING_POLICIES


def starts_without_quorum(root: Element) -> bool:
    """Whether it lets everything go on, starts included."""
    return option_value(root, "no-quorum-policy") == "ignore"


def cloud_mode(root: Element) -> str:
    """The OpenStack mode: pairs | exclusive | fenced; "" where there is no cloud."""
    return wanted_addresses.mode_of(root, []).value if option(root, wanted_addresses.CLOUD, "").strip() else ""


def transient_attribute(root: Element, node: NodeId | str, name: str) -> str | None:
    return transient_attributes(root, node).get(name)


def transient_attributes(root: Element, node: NodeId | str) -> dict[str, str]:
    state = element_lookup.node_state(root, str(node))
    return {} if state is None else values_of(state.iterfind("transient_attributes/instance_attributes"))


def watchdogs(root: Element) -> tuple[str, dict[str, str]]:
    """stonith-watchdog-timeout, and what each node says of its own watchdog: in how many seconds it is down, "" for nothing."""
    asked = option(root, "fencing-watchdog-timeout", option(root, "stonith-watchdog-timeout", "0"))
    return asked, {node.get("uname") or "": watchdog(node) for node in root.iterfind("configuration/nodes/node")}


def watchdog(node: Element) -> str:
    """What a `node` says of its watchdog."""
    return element_lookup.nvpair_value(node, ATTRIBUTE) or ""


def resource_ids(root: Element) -> frozenset[str]:
    section = root.find("configuration/resources")
    return frozenset(e.get("id", "") for e in section.iter(*RESOURCES)) if section is not None else frozenset()


def has_connection(root: Element, name: str) -> bool:
    """Whether the configuration has a connection to a remote node: a resource of its own, a guest's machine, or a bundle."""
    section = root.find("configuration/resources")
    return section is not None and any(_connects(one, name) for one in section.iter("primitive", "bundle"))


def _connects(resource: Element, name: str) -> bool:
    own = resource.get("id", "")
    if resource.tag == "bundle":
        return name.startswith(f"{own}-") and name[len(own) + 1 :].isdecimal()
    if own == name:
        return agent_of(resource) == CONNECTION
    return any(pair.get("value") == name for pair in resource.iterfind("meta_attributes/nvpair[@name='remote-node']"))


def unmanaged(root: Element, node: NodeId) -> tuple[str, ...]:
    """The resources that no other node starts when this one has left. Values that depend on a rule are ignored, and so is a
    maintenance that ends with the node's leave (`crm_attribute -l reboot`): then others start what runs here."""
    own = root.find(f"configuration/nodes/node[@id='{node}']")
    is_off = own is not None and cib_values.is_true(element_lookup.nvpair_value(own, "maintenance") or "")
    all_of_them = is_off or option_value(root, "maintenance-mode") == "true"
    found = root.iterfind("configuration/resources//primitive")
    return tuple(each.get("id", "") for each in found if all_of_them or not _is_managed(each))


def _is_managed(primitive: Element) -> bool:
    meta = meta_of(primitive)
    return cib_values.is_true(meta.get("is-managed", "true")) and not cib_values.is_true(meta.get("maintenance", "false"))


def histories(root: Element) -> Iterator[tuple[NodeId | str, str, bool]]:
    """(node, resource, whether there is a failure in it) for each history in the status section."""
    for state in root.iterfind("status/node_state"):
        key = state.get("id", "")
        node = NodeId(int(key)) if key.isdecimal() else key
        counted = [
            pair.get("name", "").removeprefix("fail-count-").partition("#")[0]
            for pair in state.iterfind("transient_attributes/instance_attributes/nvpair")
            if pair.get("name", "").startswith("fail-count-")
        ]
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource"):
            name = resource.get("id", "")
            failed = any((entry.get("id") or "").endswith("_last_failure_0") and not _found_active(entry) for entry in resource)
            yield node, name, failed or name in counted


def _found_active(entry: Element) -> bool:
    """Whether it is a probe that found the resource running: kept like a failure, since a stopped one was expected."""
    return (entry.get("operation"), entry.get("interval")) == ("monitor", "0") and entry.get("rc-code") in ("0", "8")


def has_failed(root: Element, node: NodeId | str, resource: str, task: str, interval_ms: str) -> bool:
    """Whether failures of one operation are counted on a node."""
    return transient_attribute(root, node, f"fail-count-{resource}#{task}_{interval_ms}") is not None


def call_id_max(root: Element, node: NodeId | str) -> int:
    """The highest call-id in a node's history; 0 without one."""
    state = element_lookup.node_state(root, str(node))
    entries = state.iterfind("lrm/lrm_resources/lrm_resource/lrm_rsc_op") if state is not None else ()
    numbers = [entry.get("call-id", "0") for entry in entries]
    return max((int(number) for number in numbers if number.isdecimal()), default=0)


def unordered_resources(root: Element, busy: Iterable[str]) -> frozenset[str]:
    """The resources that no chain of order constraints ties to one of the `busy` resources or instances. A group, clone or
    bundle counts as a whole."""
    tied = {name.partition(":")[0] for name in busy}
    if not tied:
        return frozenset()
    parts = ("primitive", "group", "clone", "master", "bundle")
    wholes = [{part.get("id", "") for part in top.iter(*parts)} for top in root.iterfind("configuration/resources/*")]
    ties = [*wholes, *(_named_in(order, root) for order in root.iterfind("configuration/constraints/rsc_order"))]
    while more := [tie for tie in ties if tie & tied and not tie <= tied]:
        tied = tied.union(*more)
    return frozenset[str]().union(*wholes) - tied


def _named_in(order: Element, root: Element) -> set[str]:
    """The resources of an order constraint, also those behind a tag or a template."""
    names = {order.get("first", ""), order.get("then", ""), *(ref.get("id", "") for ref in order.iter("resource_ref"))} - {""}
    names |= {ref.get("id", "") for tag in root.iterfind("configuration/tags/tag") if tag.get("id") in names for ref in tag}
    made = root.iterfind("configuration/resources//primitive[@template]")
    return names | {primitive.get("id", "") for primitive in made if primitive.get("template") in names}
