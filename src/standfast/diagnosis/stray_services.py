"""Finds services that run away from the only failover IP, with no group or colocation to tie them to it.

That is a common mistake in a first configuration, but it may be intended. `crm doctor` therefore only gives a hint, unless
the address leads to a replica or a failed instance of a clone that nothing else uses.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.cib_values import INFINITY
from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.quoting import shell_quote_and_join
from standfast.compat.status_text_resources import all_primitives, is_promotable
from standfast.crm_language.configuration import Configuration, referenced_resource_ids
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES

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
    if (only := _only_address(situation)) is None:
        return
    address, holder = only
    tied = tied_resource_ids(configuration, address)
    members = {node.name for node in situation.nodes if node.kind == "member"}
    for resource in situation.resources:
        if resource.kind not in ("primitive", "group") or resource.id in tied:
            continue
        nodes = [node for each in all_primitives([resource]) if _has_clients(each) for node in each.nodes]
        if nodes and holder not in nodes and nodes[0] in members:
            yield StrayService(resource.id, nodes[0], address, holder)


def stray_clones(configuration: Configuration, situation: ObservedClusterState) -> Iterator[Finding]:
    """Yield a finding if the only failover IP leads to a clone's instance that cannot serve, and no colocation ties either."""
    if (only := _only_address(situation)) is None:
        return
    address, holder = only
    for clone in (each for each in situation.resources if each.kind == "clone" or is_promotable(each)):
        state = _why_holder_does_not_serve(clone, holder, situation)
        if not state or tied_resource_ids(configuration, address) != {address} or _is_colocated(configuration, clone.id):
            continue
        server, role = ("the primary", ":Promoted") if is_promotable(clone) else (f"a running instance of {clone.id}", "")
        words = (f"{address}-with-{clone.id}", "inf:", address, clone.id + role)
        advice = Advice(
            f"keep {address} with {server}. If it is not meant for that, write 0: instead of inf:, which moves nothing",
            (f"crm configure colocation {shell_quote_and_join(words)}",),
            f"{address} follows {server} from now on",
            interrupts=(address,),
        )
        code = "address.away-from-primary" if role else "address.away-from-clone"
        yield Finding(
            code, f"{address} leads to {state}", advice, f"no colocation ties {address} to {clone.id}", resource=address
        )


def _why_holder_does_not_serve(clone: ResourceStatus, holder: str, situation: ObservedClusterState) -> str:
    """Return what clients meet on `holder` if the clone serves only on other nodes, and otherwise ""."""
    instances = all_primitives([clone])
    serving = [node for each in instances if each.role in PROMOTED_ROLE_NAMES or not is_promotable(clone) for node in each.nodes]
    if not serving or holder in serving:
        return ""
    if any(holder in each.nodes for each in instances):
        return f"the replica on {holder}, but the primary of {clone.id} is on {serving[0]}"
    names = {each.id.partition(":")[0] for each in instances if _has_clients(each)}
    final = (each for each in situation.fail_counts if each.node == holder and each.count >= (each.threshold or INFINITY))
    if failed := names.intersection(each.resource.partition(":")[0] for each in final):
        return f"{holder}, where {min(failed)} has failed, but {clone.id} serves on {serving[0]}"
    return ""


def _only_address(situation: ObservedClusterState) -> tuple[str, str] | None:
    """Return the id and the holder of the failover IP, or None unless there is exactly one, and it runs once."""
    addresses = [each for each in all_primitives(situation.resources) if each.agent.rpartition(":")[2] in ADDRESS_AGENTS]
    return (addresses[0].id, addresses[0].nodes[0]) if len(addresses) == 1 and len(addresses[0].nodes) == 1 else None


def _is_colocated(configuration: Configuration, resource: str) -> bool:
    colocations = configuration.configuration.iterfind("constraints/rsc_colocation")
    return any(resource in referenced_resource_ids(each) for each in colocations)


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
