"""Helpers shared by all status sections: display options, bulleted lines, and the node and resource filters.

crm_mon's --node and --resource select by name or by tag. A resource is shown if it is selected itself, contains a selected
resource, or belongs to a selected clone, group or bundle.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from standfast.base.cluster_status import NodeStatus, ObservedClusterState, ResourceStatus
from standfast.base.dataclass import dataclass
from standfast.base.option_table import PROPERTIES
from standfast.scheduler.cluster_options import node_name_sort_key


@dataclass(frozen=True, slots=True)
class StatusDisplayOptions:
    """crm_mon's display options. An empty `only_node` or `only_resource` means no filter."""

    inactive: bool = True  # crm_mon -r: show inactive resources
    by_node: bool = False  # crm_mon -n: group resources by node
    brief: bool = False  # crm_mon -b: show counts instead of resources
    detail: bool = False  # crm_mon -R: show details
    descriptions: bool = False  # --show-description; -R shows them too
    fail_counts: bool = False  # crm_mon -f: show fail counts
    operations: bool = False  # crm_mon -o: show the operation history
    timing: bool = False  # crm_mon -t: show the timing of operations
    attributes: bool = False  # crm_mon -A: show node attributes
    headers: bool = True  # If true, show the cluster summary. crm_mon -D turns it off.
    # The parts of the cluster summary to omit: any of stack, dc, times, counts and maint-mode.
    left_out: frozenset[str] = frozenset()
    options: bool = False  # crm_mon --include options: show the cluster options
    new_option_names: bool = False  # If true, the XML also lists the cluster options under their Pacemaker 3.0.2 names.
    daemon: bool = True  # If true, the output starts with pacemakerd's status, as crm_mon's does on a live cluster.
    nodes: bool = True
    resources: bool = True
    failures: bool = True
    places: bool = True  # If true, each resource's line names the node that it runs on.
    fencing: int = 1  # crm_mon -m, fencing history: 0 none, 1 failed and pending, 2 also successful, 3 all
    tickets: bool = False  # crm_mon -c: show cluster tickets
    bans: str | None = None  # crm_mon -L: show bans with this id prefix; None omits the section
    only_node: str = ""  # Show only this node, or only the nodes that have this tag.
    only_resource: str = ""
    node_names: frozenset[str] | None = None  # The node names that the `only_node` filter selects, with tags expanded.
    resource_ids: frozenset[str] | None = None

    def shows_summary_part(self, part: str) -> bool:
        """Return True if this part of the cluster summary is shown."""
        return self.headers and part not in self.left_out


CRM_STATUS_DISPLAY_OPTIONS = StatusDisplayOptions()
"""The options of `crm status`, which equal `crm_mon -1 -r`."""

ALL_SECTIONS_DISPLAY_OPTIONS = StatusDisplayOptions(
    operations=True, fail_counts=True, timing=True, attributes=True, options=True, fencing=3, tickets=True, bans=""
)
"""The display options that select every section of the status, as the XML output does."""


class BulletListBuilder:
    """Builds a nested list in Pacemaker's style: an item at level n has 2n spaces and a star before it."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.level = 0

    def item(self, text: str) -> None:
        """Add an item at the current level."""
        self.lines.append("  " * self.level + ("* " if self.level else "") + text)

    def begin(self, title: str) -> None:
        """Add a title, and indent the following items by one level."""
        self.item(f"{title}:")
        self.level += 1

    def end(self) -> None:
        self.level -= 1


def section(title: str, items: Sequence[str]) -> list[str]:
    """Return a title followed by bulleted items, or no lines if there are no items."""
    return [f"{title}:", *(f"  * {item}" for item in items)] if items else []


def cluster_option(situation: ObservedClusterState, name: str) -> str:
    """Return the effective value of a cluster option, by its name in Pacemaker 3.

    A misspelt name raises KeyError, so that the status never shows a default instead of the configured value.
    """
    default = PROPERTIES[name].default
    return dict(situation.options).get(name, default)


def maintenance_notice(situation: ObservedClusterState) -> list[str]:
    """Return the "Resource management is DISABLED" banner for maintenance-mode or stop-all-resources, if either is set."""
    if cluster_option(situation, "maintenance-mode") == "true":
        notice, effect = "          ***", "The cluster will not attempt to start, stop or recover services"
    elif cluster_option(situation, "stop-all-resources") == "true":
        notice, effect = "***", "The cluster will keep all resources stopped"
    else:
        return []
    return ["", f"    {notice} Resource management is DISABLED ***", f"  {effect}"]


def pluralized_count(number: int, noun: str) -> str:
    """Format a count with the right plural: `1 node`, `2 nodes`."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def sorted_nodes(situation: ObservedClusterState) -> list[NodeStatus]:
    """Return the nodes sorted by name."""
    return sorted(situation.nodes, key=lambda node: node_name_sort_key(node.name))


def expand_node_and_resource_filters(view: StatusDisplayOptions, situation: ObservedClusterState) -> StatusDisplayOptions:
    """Return `view` with its --node and --resource filters expanded to node names and resource ids."""
    if not view.only_node and not view.only_resource:
        return view
    nodes, ids = view.node_names, view.resource_ids
    if view.only_node:
        name = view.only_node.lower()
        names = {node.id: node.name.lower() for node in situation.nodes}
        tagged = frozenset(names.get(member, member.lower()) for member in _tag_members(situation, view.only_node))
        # If no node has this name, treat it as a tag that lists nodes.
        nodes = frozenset({name}) if name in names.values() else tagged
    if view.only_resource:
        known = {
            found
            for resource in flatten_resources(situation.resources)
            for found in (resource.id, strip_instance_number(resource.id))
        }
        name = view.only_resource
        ids = frozenset({name}) if name in known else _tag_members(situation, name)
    return replace(view, node_names=nodes, resource_ids=ids)


def _tag_members(situation: ObservedClusterState, tag: str) -> frozenset[str]:
    return frozenset(dict(situation.tags).get(tag, ()))


def flatten_resources(resources: Iterable[ResourceStatus]) -> list[ResourceStatus]:
    """Return the resources and all their descendants."""
    return [found for resource in resources for found in (resource, *flatten_resources(resource.children))]


def strip_instance_number(resource_id: str) -> str:
    """Strip the clone instance number from an id: `web:1` becomes `web`."""
    head, colon, number = resource_id.rpartition(":")
    return head if colon and number.isdecimal() else resource_id


def matches_node_filter(view: StatusDisplayOptions, name: str) -> bool:
    """Return True if the node passes crm_mon's --node filter in the display options `view`."""
    return view.node_names is None or name.lower() in view.node_names


def matches_resource_filter(view: StatusDisplayOptions, resource_id: str) -> bool:
    """Return True if the resource itself passes crm_mon's --resource filter in the display options `view`."""
    return view.resource_ids is None or not view.resource_ids.isdisjoint({resource_id, strip_instance_number(resource_id)})


def subtree_matches_resource_filter(resource: ResourceStatus, view: StatusDisplayOptions) -> bool:
    """Return True if the resource or one of its descendants passes crm_mon's --resource filter in `view`."""
    return matches_resource_filter(view, resource.id) or any(
        subtree_matches_resource_filter(child, view) for child in resource.children
    )


def resource_matches_node_filter(resource: ResourceStatus, view: StatusDisplayOptions) -> bool:
    """Return True if the resource is stopped, or is active on a node that passes the --node filter."""
    nodes = {name for leaf in flatten_resources([resource]) if leaf.active and not leaf.children for name in leaf.nodes}
    return not nodes or any(matches_node_filter(view, name) for name in nodes)


def is_resource_history_shown(resource_id: str, situation: ObservedClusterState, view: StatusDisplayOptions) -> bool:
    """Return True if crm_mon's --resource filter, given in `view`, allows showing this resource's operation history."""
    if matches_resource_filter(view, resource_id):
        return True
    for top in situation.resources:
        if any(strip_instance_number(part.id) == strip_instance_number(resource_id) for part in flatten_resources([top])):
            # The resource filter applies to each group member individually, but to a clone or bundle as a whole.
            return matches_resource_filter(view, top.id) if top.kind == "group" else subtree_matches_resource_filter(top, view)
    return False
