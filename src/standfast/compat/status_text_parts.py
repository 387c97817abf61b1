"""What all sections of the status share: the options of a view, lines with bullets, and which nodes and resources are shown.

crm_mon's --node and --resource choose by name or by tag. A resource is shown if it is named itself, if something in it is, or if
it belongs to a clone, group or bundle that is.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from standfast.base.cluster_status import NodeStatus, ResourceStatus, Situation
from standfast.base.dataclass import dataclass
from standfast.scheduler.cluster_options import OPTIONS, name_key


@dataclass(frozen=True, slots=True)
class View:
    """What to show: crm_mon's options. `only_node` and `only_resource` "" mean all."""

    inactive: bool = True  # -r
    by_node: bool = False  # -n
    brief: bool = False  # -b
    detail: bool = False  # -R
    descriptions: bool = False  # --show-description; -R shows them too
    fail_counts: bool = False  # -f
    operations: bool = False  # -o
    timing: bool = False  # -t
    attributes: bool = False  # -A
    headers: bool = True  # not -D
    left_out: frozenset[str] = frozenset()  # of the summary: stack, dc, times, counts, maint-mode
    options: bool = False  # --include options
    daemon: bool = True  # the line about pacemakerd that a live cluster prints first
    nodes: bool = True
    resources: bool = True
    failures: bool = True
    places: bool = True  # whether a resource's line names its node
    fencing: int = 1  # -m: 0 none, 1 failed and pending, 2 also successful, 3 all
    tickets: bool = False  # -c
    bans: str | None = None  # -L: constraints whose ids start so; None for no such section
    only_node: str = ""  # a name or a tag
    only_resource: str = ""
    node_names: frozenset[str] | None = None  # what these two stand for
    resource_ids: frozenset[str] | None = None

    def has(self, part: str) -> bool:
        """Whether a part of the summary is wanted."""
        return self.headers and part not in self.left_out


FULL = View()
"""What `crm status` shows: crm_mon -1 -r."""

ALL = View(operations=True, fail_counts=True, timing=True, attributes=True, options=True, fencing=3, tickets=True, bans="")
"""The view for XML."""


class Page:
    """Lines with Pacemaker's bullets: an item of level n is indented by 2n blanks and has a star."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.level = 0

    def item(self, text: str) -> None:
        """One item at the present level."""
        self.lines.append("  " * self.level + ("* " if self.level else "") + text)

    def begin(self, title: str) -> None:
        """A title; the items after it are one level deeper."""
        self.item(f"{title}:")
        self.level += 1

    def end(self) -> None:
        self.level -= 1


def section(title: str, items: Sequence[str]) -> list[str]:
    """A title and its items; no lines if there are no items."""
    return [f"{title}:", *(f"  * {item}" for item in items)] if items else []


def cluster_option(situation: Situation, name: str) -> str:
    """A cluster option in effect, by the name that the scheduler uses (cluster_options.py). A misspelt one is a KeyError,
    so that no status ever shows a default instead of what is set."""
    default = OPTIONS[name][1]
    return dict(situation.options).get(name, default)


def maintenance_notice(situation: Situation) -> list[str]:
    """That the cluster leaves the resources alone, or keeps them stopped."""
    if cluster_option(situation, "maintenance-mode") == "true":
        notice, effect = "          ***", "The cluster will not attempt to start, stop or recover services"
    elif cluster_option(situation, "stop-all-resources") == "true":
        notice, effect = "***", "The cluster will keep all resources stopped"
    else:
        return []
    return ["", f"    {notice} Resource management is DISABLED ***", f"  {effect}"]


def count_text(number: int, noun: str) -> str:
    """`1 node`, `2 nodes`."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def sorted_nodes(situation: Situation) -> list[NodeStatus]:
    """Nodes in the order of their names."""
    return sorted(situation.nodes, key=lambda node: name_key(node.name))


def resolved(view: View, situation: Situation) -> View:
    """The view with the names that its --node and --resource stand for in this cluster."""
    if not view.only_node and not view.only_resource:
        return view
    nodes, ids = view.node_names, view.resource_ids
    if view.only_node:
        name = view.only_node.lower()
        names = {node.id: node.name.lower() for node in situation.nodes}
        tagged = frozenset(names.get(member, member.lower()) for member in _tagged(situation, view.only_node))
        nodes = frozenset({name}) if name in names.values() else tagged  # a tag lists nodes by id
    if view.only_resource:
        known = {found for resource in every(situation.resources) for found in (resource.id, base_id(resource.id))}
        name = view.only_resource
        ids = frozenset({name}) if name in known else _tagged(situation, name)
    return replace(view, node_names=nodes, resource_ids=ids)


def _tagged(situation: Situation, tag: str) -> frozenset[str]:
    return frozenset(dict(situation.tags).get(tag, ()))


def every(resources: Iterable[ResourceStatus]) -> list[ResourceStatus]:
    """All resources, and all that is in them."""
    return [found for resource in resources for found in (resource, *every(resource.children))]


def base_id(resource_id: str) -> str:
    """The id without the number of an instance: `web:1` is `web`."""
    head, colon, number = resource_id.rpartition(":")
    return head if colon and number.isdecimal() else resource_id


def shows_node(view: View, name: str) -> bool:
    """Whether a node is among those that are wanted."""
    return view.node_names is None or name.lower() in view.node_names


def is_named(view: View, resource_id: str) -> bool:
    """Whether a resource is wanted by its own name."""
    return view.resource_ids is None or not view.resource_ids.isdisjoint({resource_id, base_id(resource_id)})


def is_wanted(resource: ResourceStatus, view: View) -> bool:
    """Whether a resource, or anything in it, is wanted."""
    return is_named(view, resource.id) or any(is_wanted(child, view) for child in resource.children)


def runs_where_wanted(resource: ResourceStatus, view: View) -> bool:
    """Whether it is stopped, or active on a node that is wanted."""
    nodes = {name for leaf in every([resource]) if leaf.active and not leaf.children for name in leaf.nodes}
    return not nodes or any(shows_node(view, name) for name in nodes)


def wanted_in(resource_id: str, situation: Situation, view: View) -> bool:
    """Whether the history of a resource (by its id in the status section) is wanted."""
    if is_named(view, resource_id):
        return True
    for top in situation.resources:
        if any(base_id(part.id) == base_id(resource_id) for part in every([top])):
            # Of a group the members are shown that are named; what belongs to a clone or bundle, as one.
            return is_named(view, top.id) if top.kind == "group" else is_wanted(top, view)
    return False
