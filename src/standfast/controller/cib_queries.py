"""Read-only queries of the CIB for cluster options, nodes and operation history.

In all functions, `root` is a validated `cib` element.
"""

from __future__ import annotations

from collections.abc import Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import REMOTE_CONNECTION_AGENT
from standfast.base.ids import NodeId
from standfast.base.nvpair_sets import merge_attribute_sets
from standfast.base.primitive_settings import agent_of
from standfast.cib import element_lookup
from standfast.compat.xml_text import PRIVATE_PREFIX, PRIVATE_SET_TAG
from standfast.fencing.watchdog_fencing import WATCHDOG_RESET_TIME_ATTRIBUTE

RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle", "template")


def cluster_option(root: Element, name: str, default: str) -> str:
    """Return the raw text of a cluster option in crm_config, or `default` if the option is not set.

    This is for the options that the cluster sets itself. To act on an option, use `PresentManagers.settings`.
    """
    return element_lookup.option_value_in_section(root, "crm_config", name) or default


def configured_nodes(root: Element) -> tuple[tuple[NodeId, str], ...]:
    """Return (id, name) for each configured cluster node. Remote and guest nodes, whose ids are not numeric, are left out."""
    return tuple((NodeId(int(key)), name) for key, name in element_lookup.nodes(root).items() if key.isdecimal())


def remote_nodes(root: Element) -> tuple[str, ...]:
    """Return the names of the remote and guest nodes in the CIB's node list. A node is listed after its first connection."""
    return tuple(key for key in element_lookup.nodes(root) if not key.isdecimal())


def was_fenced(root: Element, remote_node: str) -> bool:
    """Return True if the remote node was fenced and no cluster node has connected to it since."""
    state = element_lookup.node_state(root, remote_node)
    return state is not None and state.get("node_fenced") == "1"


def node_id(root: Element, node_name: str) -> str | None:
    """Return the CIB id of the node called `node_name`, or None if it is unknown. A remote node's id is its name."""
    return next((key for key, uname in element_lookup.nodes(root).items() if node_name in (uname, key)), None)


def is_offline(root: Element, node: NodeId, *, member: bool) -> bool:
    """Return True if the status section records the node's manager as offline (`crmd="offline"`).

    The node's recorded cluster membership (`in_ccm`) must also equal `member`.
    """
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return False
    return state.get("crmd") == "offline" and (state.get("in_ccm") == "true") == member


def online_nodes(root: Element) -> frozenset[NodeId]:
    """Return the cluster nodes whose manager is online according to the status section."""
    states = root.iterfind("status/node_state[@crmd='online']")
    return frozenset(NodeId(int(key)) for state in states if (key := state.get("id", "")).isdecimal())


def resources_with_failed_stop(root: Element, node: NodeId) -> tuple[str, ...]:
    """Return the resources whose last operation on `node` was a failed stop."""
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return ()
    failed = []
    for entry in state.iterfind("lrm/lrm_resources/lrm_resource/lrm_rsc_op[@operation='stop']"):
        entry_id = entry.get("id", "")
        is_pending = entry.get("op-status") == "-1"
        if entry_id.endswith("_last_0") and not is_pending and entry.get("rc-code") != "0":
            failed.append(entry_id.removesuffix("_last_0"))
    return tuple(failed)


def expected_node_state(root: Element, node: NodeId) -> str:
    """Return the `expected` attribute of the node's node_state element: "member", "down", or "" if the node was never seen."""
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return ""
    return state.get("expected", "")


def transient_attribute(root: Element, node: NodeId | str, name: str) -> str | None:
    return transient_attributes(root, node).get(name)


def transient_attributes(root: Element, node: NodeId | str) -> dict[str, str]:
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return {}
    found = merge_attribute_sets(state.iterfind("transient_attributes/instance_attributes"))
    private = state.iterfind(f"transient_attributes/{PRIVATE_SET_TAG}/nvpair")
    return found | {PRIVATE_PREFIX + pair.get("name", ""): pair.get("value", "") for pair in private}


def node_watchdog_timeouts(root: Element) -> dict[str, str]:
    """Return, by node name, the seconds after which each node's watchdog resets it, or "" if the node has not reported that."""
    return {node.get("uname") or "": node_watchdog_timeout(node) for node in root.iterfind("configuration/nodes/node")}


def node_watchdog_timeout(node: Element) -> str:
    """Return the watchdog timeout that is stored in a `node` element, or "" if there is none."""
    return element_lookup.nvpair_value(node, WATCHDOG_RESET_TIME_ATTRIBUTE) or ""


def resource_ids(root: Element) -> frozenset[str]:
    section = root.find("configuration/resources")
    if section is None:
        return frozenset()
    return frozenset(element.get("id", "") for element in section.iter(*RESOURCE_TAGS))


def is_remote_node_configured(root: Element, node_name: str) -> bool:
    """Return True if a connection resource, a guest's virtual machine or a bundle defines the remote node `node_name`."""
    section = root.find("configuration/resources")
    return section is not None and any(_defines_remote_node(one, node_name) for one in section.iter("primitive", "bundle"))


def _defines_remote_node(resource: Element, node_name: str) -> bool:
    own = resource.get("id", "")
    if resource.tag == "bundle":
        return node_name.startswith(f"{own}-") and node_name[len(own) + 1 :].isdecimal()
    if own == node_name:
        return agent_of(resource) == REMOTE_CONNECTION_AGENT
    return any(pair.get("value") == node_name for pair in resource.iterfind("meta_attributes/nvpair[@name='remote-node']"))


def resource_histories(root: Element) -> Iterator[tuple[NodeId | str, str, bool]]:
    """Yield (node, resource, has_failed) for each resource's operation history on each node.

    `has_failed` is True if the history contains a failure or the resource has a fail count on that node.
    """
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
            failed = any(
                (entry.get("id") or "").endswith("_last_failure_0") and not _is_probe_that_found_resource_running(entry)
                for entry in resource
            )
            yield node, name, failed or name in counted


def _is_probe_that_found_resource_running(entry: Element) -> bool:
    """Return True if the history entry is a probe that found the resource running.

    Such a probe is stored like a failure, because the resource was expected to be stopped.
    """
    return (entry.get("operation"), entry.get("interval")) == ("monitor", "0") and entry.get("rc-code") in ("0", "8")


def has_fail_count(root: Element, node: NodeId | str, resource: str, task: str, interval_ms: str) -> bool:
    """Return True if `node` has a fail count for the given operation of `resource`."""
    return transient_attribute(root, node, f"fail-count-{resource}#{task}_{interval_ms}") is not None


def has_failed_start(root: Element, node: NodeId | str, resource: str) -> bool:
    """Return True if the status shows that a start of `resource` has failed on `node`, and has not been cleaned up.

    The node itself records the failure, but the coordinator writes the fail count. Either may be there without the other.
    """
    failures = (entry for entry in history_entries(root, node, resource) if entry.get("id") == f"{resource}_last_failure_0")
    return any(entry.get("operation") == "start" for entry in failures) or has_fail_count(root, node, resource, "start", "0")


def history_entries(root: Element, node: NodeId | str, resource: str) -> Iterator[Element]:
    """Yield the `lrm_rsc_op` elements of a resource on a node."""
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return
    for history in element_lookup.children_with_id([state], "lrm/lrm_resources/lrm_resource", resource):
        yield from history.iterchildren("lrm_rsc_op")


def highest_call_id(root: Element, node: NodeId | str) -> int:
    """Return the highest call-id in the node's operation history, or 0 if the history is empty."""
    state = element_lookup.node_state(root, str(node))
    if state is None:
        return 0
    entries = state.iterfind("lrm/lrm_resources/lrm_resource/lrm_rsc_op")
    numbers = [entry.get("call-id", "0") for entry in entries]
    return max((int(number) for number in numbers if number.isdecimal()), default=0)
