"""Finds services that run away from the only failover IP, with no group or colocation to tie them to it.

That is a common mistake in a first configuration, but it may be intended. `crm doctor` therefore only gives a hint.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.quoting import shell_quote_and_join
from standfast.compat.status_text_resources import all_primitives
from standfast.crm_language.configuration import Configuration, referenced_resource_ids

_AGENTS_WITHOUT_CLIENTS = ("remote", "ping", "ClusterMon", "MailTo", "SysInfo", "VirtualDomain", "check")
"""The agents whose resources nobody reaches through a failover IP."""


class StrayService(NamedTuple):
    """A primitive or group that runs on `node`, while the resource `address` runs on `address_node`."""

    resource: str
    node: str
    address: str
    address_node: str

    @property
    def command(self) -> str:
        """Return the command that keeps the service with the address."""
        words = (f"{self.resource}-with-{self.address}", "inf:", self.resource, self.address)
        return f"crm configure colocation {shell_quote_and_join(words)}"


def stray_services(configuration: Configuration, situation: ObservedClusterState) -> Iterator[StrayService]:
    addresses = [each for each in all_primitives(situation.resources) if each.agent.rpartition(":")[2] in ADDRESS_AGENTS]
    if len(addresses) != 1 or len(addresses[0].nodes) != 1:
        return
    address, (holder,) = addresses[0].id, addresses[0].nodes
    tied = tied_resource_ids(configuration, address)
    members = {node.name for node in situation.nodes if node.kind == "member"}
    for resource in situation.resources:
        if resource.kind not in ("primitive", "group") or resource.id in tied:
            continue
        nodes = [node for each in all_primitives([resource]) if _has_clients(each) for node in each.nodes]
        if nodes and holder not in nodes and nodes[0] in members:
            yield StrayService(resource.id, nodes[0], address, holder)


def _has_clients(primitive: ResourceStatus) -> bool:
    standard, name = primitive.agent.partition(":")[0], primitive.agent.rpartition(":")[2]
    return not primitive.orphaned and standard != "stonith" and name not in _AGENTS_WITHOUT_CLIENTS


def tied_resource_ids(configuration: Configuration, resource: str) -> set[str]:
    """Return the ids that groups, clones and colocations of any score connect to `resource`, directly or not, and its own."""
    root = configuration.configuration
    ties = [{each.get("id", "") for each in top.iter("primitive", "group", str(top.tag))} for top in root.iterfind("resources/*")]
    for colocation in root.iterfind("constraints/rsc_colocation"):
        named = set(referenced_resource_ids(colocation))
        tagged = {each.get("id", "") for tag in root.iterfind("tags/tag") if tag.get("id") in named for each in tag}
        derived = {
            each.get("id", "") for each in root.iterfind("resources//primitive[@template]") if each.get("template") in named
        }
        ties.append(named | tagged | derived)
    tied = {resource}
    while further := [tie for tie in ties if tie & tied and tie - tied]:
        tied.update(*further)
    return tied
