"""Implements `crm_resource --locate`, which prints the nodes where a resource runs.

Scripts call this command often. For speed, it parses only the few fields of the cluster status that it needs.
"""

from __future__ import annotations

from standfast.tools.pacemaker.crm_resource_request import (
    CrmResourceInvocation,
    active_node_names,
    flatten_resources,
    strip_clone_suffix,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from standfast.base.status_reply import ResourceJson


class LocatedResource:
    """The few fields of a resource's status that are needed to tell on which nodes the resource runs."""

    __slots__ = ("active", "children", "id", "kind", "nodes", "role")

    def __init__(self, fields: ResourceJson) -> None:
        self.id: str = fields["id"]
        self.kind: str = fields["kind"]
        self.role: str = fields.get("role", "Stopped")
        self.active: bool = fields.get("active", False)
        self.nodes = list(fields.get("nodes", ()))
        self.children = [LocatedResource(child) for child in fields.get("children", ())]


def print_resource_locations(invocation: CrmResourceInvocation) -> int:
    invocation.require_resource_option()
    resources = [LocatedResource(fields) for fields in invocation.manager.status()["situation"]["resources"]]
    units = _instances_to_locate(invocation.name, invocation.find_resource_in(resources), resources)
    # List in reverse order, as Pacemaker does.
    found = [(node, _is_promoted(unit)) for unit in reversed(units) for node in reversed(active_node_names(unit))]
    tree = invocation.output.tree
    if tree is not None:
        with tree.open("nodes", resource=invocation.name):
            for node, is_promoted in found:
                tree.text("node", node, state="promoted" if is_promoted else None)
    for node, is_promoted in found:
        where = f"resource {invocation.name} is running on: {node}{' Promoted' if is_promoted else ''}"
        invocation.output.say(f"{node if invocation.output.is_quiet else where}\n")
    if not found and not invocation.output.is_quiet and tree is None:
        invocation.output.print_error(f"resource {invocation.name} is NOT running")
    return 0


def _instances_to_locate(name: str, found: LocatedResource, resources: list[LocatedResource]) -> list[LocatedResource]:
    """Return the resources whose nodes `--locate` prints for `name`.

    For a clone or a cloned primitive, these are all its instances. Otherwise the result is just the resource `found`.
    """
    if found.kind == "clone":
        return found.children
    if name == found.id:
        return [found]
    return [resource for resource in flatten_resources(resources) if strip_clone_suffix(resource.id) == name]


def _is_promoted(unit: LocatedResource) -> bool:
    return any(leaf.role in {"Promoted", "Master"} for leaf in flatten_resources((unit,)))
