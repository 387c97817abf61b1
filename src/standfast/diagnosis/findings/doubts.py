"""Finds the services that count as active, but for which the cluster cannot vouch: blocked, failed, or on an absent node."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.quoting import quoted
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.explain.english_grammar import english_list, said_of
from standfast.diagnosis.explain.explanation import Advice, OutageAnalysis, OutageHeadline
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.outages import configured_services_in, unserved_addresses, with_analysis
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES

UNKNOWN, BLOCKED, FAILED = "may be down", "is blocked", "has failed"


class DoubtfulService(NamedTuple):
    """A top-level resource or group member that may not answer.

    `what` is UNKNOWN, BLOCKED or FAILED. `primitive` and `nodes` say which of its parts is affected, and where.
    """

    resource: str
    what: str
    primitive: str
    nodes: tuple[str, ...]


def doubtful_services(situation: ObservedClusterState, silent_nodes: Collection[str] = ()) -> tuple[DoubtfulService, ...]:
    """Return the services of which no active instance is known to work. Of a promotable clone, only the primaries count.

    `silent_nodes` still count as online, but do not answer.
    """
    absent = {*silent_nodes, *(node.name for node in situation.nodes if not node.online)}
    found = []
    for service in configured_services_in(situation):
        active = [leaf for leaf in all_primitives([service]) if leaf.nodes]
        serving = [leaf for leaf in active if leaf.role in PROMOTED_ROLE_NAMES] or active
        if serving and not service.orphaned and all(_doubt_about(leaf, absent) for leaf in serving):
            nodes = tuple(dict.fromkeys(node for leaf in serving for node in leaf.nodes))
            found.append(DoubtfulService(service.id, _doubt_about(serving[0], absent), serving[0].id.partition(":")[0], nodes))
    return tuple(found)


def _doubt_about(leaf: ResourceStatus, absent_nodes: set[str]) -> str:
    if absent_nodes.issuperset(leaf.nodes):
        return UNKNOWN
    return BLOCKED if leaf.blocked else FAILED if leaf.failed and not leaf.failure_ignored else ""


def doubts(facts: Facts) -> Iterator[Finding]:
    """Yield the doubtful services, except those that a lost node's fencing or an address's outage already accounts for."""
    lapsed = {lapse["subject"] for lapse in unserved_addresses(facts.status, facts.situation)}
    unclean = {node.name for node in facts.situation.nodes if node.unclean}
    left_behind: dict[tuple[str, ...], list[str]] = {}
    for each in doubtful_services(facts.situation):
        if not unclean.isdisjoint(each.nodes) or each.primitive in lapsed:
            continue
        if each.what == UNKNOWN:
            left_behind.setdefault(each.nodes, []).append(each.resource)
            continue
        state = f"{each.resource} {each.what} on {english_list(each.nodes)}"
        outage = Finding("service.failed", state, Advice(), resource=each.resource, impact=Impact.OUTAGE)
        analysis = facts.advisor.advise_on_failed_service(each.primitive) if facts.advisor else OutageAnalysis()
        yield with_analysis(facts, outage, analysis)
    in_maintenance = {node.name for node in facts.situation.nodes if node.maintenance}
    for nodes, names in left_behind.items():
        outage = Finding("service.unknown", said_of(names, UNKNOWN), Advice(), resource=names[0], impact=Impact.OUTAGE)
        yield with_analysis(facts, outage, _analyse_absence(nodes[0], is_in_maintenance=nodes[0] in in_maintenance))


def _analyse_absence(node: str, *, is_in_maintenance: bool) -> OutageAnalysis:
    """Explain why the services of an offline node are not taken over. Only a maintenance keeps them on record there."""
    end = f"crm node ready {quoted(node)}" if is_in_maintenance else "end the maintenance"
    first = f"make sure that {node} is up. If it is off for good, the other nodes take over after: {end}"
    advice = Advice(first, (f"crm cluster start {quoted(node)}",), absent_nodes=frozenset({node}))
    return OutageAnalysis(OutageHeadline((f"{node} is offline, and nothing fails over during maintenance",)), advice=advice)
