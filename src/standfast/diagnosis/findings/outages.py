"""Finds the services that are down, and why."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.exit_reasons import ReasonCode, describe_check_failure
from standfast.base.quoting import quoted
from standfast.base.routed_by import API_TOKEN_PARAMETER, DriverName
from standfast.compat.status_text_resources import all_primitives, is_disabled, is_promotable
from standfast.diagnosis.explain.english_grammar import LISTED_NAMES_MAX, english_list, said_of
from standfast.diagnosis.explain.explanation import Advice, OutageAnalysis, OutageHeadline
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.reachability_advice import analyse_unreachable
from standfast.diagnosis.findings.under_way import (
    PROMOTED_ROLE_NAMES,
    WAIT_ADVICE,
    is_at_work,
    start_that_check_awaits,
    why_plan_is_stuck,
)

if TYPE_CHECKING:
    from standfast.base.status_reply import LapseJson, StatusReply

_URL = re.compile(r"\w+://")
EXPLAINED_OUTAGES_MAX = 20
"""Causes are looked up for at most this many services that are down. The rest probably have the same causes."""


class UnavailableService(NamedTuple):
    """A service that is down or wrongly promoted although no administrator has stopped it.

    `resource` is the id of a top-level resource or of a group member. `behind` is the id of the resource that causes the
    outage. In a group, that is the first member that is down, or the group itself if all its members are.
    """

    resource: str
    what: str
    behind: str


NOWHERE, NOT_PROMOTED = "is not running", "has no promoted instance"


def configured_services_in(situation: ObservedClusterState) -> list[ResourceStatus]:
    """Return the top-level resources, with each group replaced by its members."""
    return [each for top in situation.resources for each in (top.children if top.kind == "group" else (top,))]


def unavailable_services(situation: ObservedClusterState) -> tuple[UnavailableService, ...]:
    """Return the services that should be running or promoted but are not.

    `crm status`, `crm doctor`, the web page and the exporter all use this function and doubts.py, so they agree.
    """
    tops = (top for top in situation.resources if not _is_idle_fence_device(top, situation))
    return tuple(lack for top in tops for lack in _unavailable_services_in(top))


def _is_idle_fence_device(resource: ResourceStatus, situation: ObservedClusterState) -> bool:
    """Return True for a fence device without a fault, while a node is away on which it may be meant to run.

    A device is usually banned from the node that it fences. The last node's device then has no place, and no client misses it.
    """
    is_sound_device = resource.agent.startswith("stonith:") and all(each.resource != resource.id for each in situation.failures)
    return is_sound_device and any(node.kind == "member" and (node.standby or not node.online) for node in situation.nodes)


def _unavailable_services_in(resource: ResourceStatus) -> Iterator[UnavailableService]:
    is_group = resource.kind == "group"
    is_all_down = not any(leaf.nodes or is_disabled(leaf) for leaf in all_primitives([resource]))
    behind = resource.id if is_group and is_all_down else ""
    for each in resource.children if is_group else (resource,):
        found = all_primitives([each])
        nodes = {node for leaf in found for node in leaf.nodes}
        if any(map(is_disabled, (resource, each, *found))):
            continue
        if not nodes and not each.orphaned:
            behind = behind or each.id
            yield UnavailableService(each.id, NOWHERE, behind)
        elif is_promotable(each):
            promoted = sorted(node for leaf in found if leaf.role in PROMOTED_ROLE_NAMES for node in leaf.nodes)
            meta = dict(each.meta)
            most = meta.get("promoted-max") or meta.get("master-max") or "1"
            if not promoted:
                yield UnavailableService(each.id, NOT_PROMOTED, each.id)
            elif most.isdecimal() and len(set(promoted)) > int(most):
                yield UnavailableService(each.id, f"is promoted on {english_list(promoted)} at once", each.id)


def service_outages(facts: Facts) -> Iterator[Finding]:
    """Yield one finding for all the services that are down for the same reason."""
    found: dict[str, list[UnavailableService]] = {}
    for lack in unavailable_services(facts.situation):
        found.setdefault(lack.behind, []).append(lack)
    first = {name: some[0] for name, some in found.items()}  # A group's outage is explained by its first stopped member.
    explained = [lack.resource for lack in first.values()][:EXPLAINED_OUTAGES_MAX]
    analyses = {name: facts.advisor.advise_on_outage(name) for name in explained if facts.advisor}
    shared: dict[tuple[str, OutageAnalysis], list[str]] = {}
    for name, lack in first.items():
        analysis = analyses.get(lack.resource, OutageAnalysis())
        shared.setdefault((lack.what, analysis._replace(involves=frozenset())), []).append(name)
    for (what, analysis), causes in shared.items():
        names = [
            name
            for each in causes
            for name in ([lack.resource for lack in found[each]] if first[each].resource == each else [each])
        ]
        # A group counts with all its members.
        subjects = names if len(names) <= LISTED_NAMES_MAX else [lack.resource for each in causes for lack in found[each]]
        involved = (analyses.get(first[each].resource, analysis).involves for each in causes)
        planned = analysis.planned and said_of(subjects, analysis.planned)
        outage = Finding("service.down", said_of(subjects, what), Advice(), resource=names[0], impact=Impact.OUTAGE)
        yield with_analysis(facts, outage, analysis._replace(planned=planned, involves=frozenset().union(*involved)))


def with_analysis(facts: Facts, outage: Finding, analysis: OutageAnalysis) -> Finding:
    """Complete an outage with its cause and its advice. If the plan would end it, say whether that plan is under way."""
    cause, advice = analysis.cause.text(), analysis.advice
    # The same fault on several nodes reads the same, except for process ids and times.
    outputs = {"".join(filter(str.isalpha, "".join(each.output))): each.output for each in sorted(analysis.cause.failures)}
    output = dict.fromkeys(line for lines in outputs.values() for line in lines)
    if analysis.planned and is_at_work(facts, analysis.involves):
        outage, advice = outage._replace(under_way=analysis.planned), WAIT_ADVICE
    elif analysis.planned and (stuck := why_plan_is_stuck(facts)):
        (cause, advice), analysis = stuck, analysis._replace(details="")
    elif analysis.planned and not advice.sentence():
        advice = Advice("wait for the cluster's next attempt; if this lasts, see the other problems, and crm history")
    elif not advice.sentence():
        advice = Advice("remove the cause" if cause else f"crm resource why {quoted(outage.resource)}")
    outage = outage._replace(advice=advice, cause=cause, detail=analysis.details, involves=analysis.involves)
    return outage._replace(output=tuple(output), quoted_failures=analysis.cause.failures)


def unserved_addresses(status: StatusReply, situation: ObservedClusterState) -> list[LapseJson]:
    """Return the failover IPs that are up but not served (served_services.py), unless an administrator has stopped the cause."""
    stopped = {
        leaf.id.partition(":")[0]
        for top in situation.resources
        for each in (top, *top.children)
        for leaf in all_primitives([each])
        if is_disabled(each) or is_disabled(leaf)
    }
    return [lapse for lapse in status.get("unserved", ()) if lapse["subject"] not in stopped]


def lapses(facts: Facts) -> Iterator[Finding]:
    """Yield one finding for the addresses that a node does not serve for the same reason, if no other finding is that outage."""
    down = {lack.resource for lack in unavailable_services(facts.situation)}
    tops = (each for top in facts.situation.resources for each in (top, *top.children) if each.id in down)
    explained = {leaf.id.partition(":")[0] for leaf in all_primitives(tops)}
    misrouted = {route["resource"] for route in facts.status.get("routes", ()) if route["state"] == "elsewhere"}
    alike: dict[tuple[str, str], list[LapseJson]] = {}
    for lapse in unserved_addresses(facts.status, facts.situation):
        if lapse["kind"] != "dark-link" and lapse["subject"] not in explained and lapse["resource"] not in misrouted:
            alike.setdefault((lapse["node"], lapse["text"]), []).append(lapse)
    for (node, _), found in alike.items():
        names = [lapse["resource"] for lapse in found]
        state = said_of(names, f"is not served on {node}", "addresses")
        # Like a service that is down, a stopped part is no fault of its node. Every move stops the parts before their address.
        at_fault = "" if found[0]["kind"] == "part-stopped" else node
        outage = Finding("service.unserved", state, Advice(), resource=names[0], node=at_fault, impact=Impact.OUTAGE)
        yield with_analysis(facts, outage, _analyse_lapse(facts, found[0]))


def _analyse_lapse(facts: Facts, lapse: LapseJson) -> OutageAnalysis:
    resource, node, subject = lapse["resource"], lapse["node"], lapse["subject"]
    if route := next((each for each in facts.status.get("routes", ()) if each["provider"] == subject), None):
        cause = ": ".join(filter(None, (lapse["text"], route["faults"].get(node))))
        token = f"; to set a new token, run: cibsecret set {quoted(resource)} {quoted(API_TOKEN_PARAMETER)}"
        has_token = route["routed_by"] == DriverName.HETZNER
        advice = Advice(f"check the credentials, and that {node} reaches the API{token if has_token else ''}")
        return OutageAnalysis(OutageHeadline((cause,)), advice=advice)
    if unreachable := analyse_unreachable(lapse, facts.situation, facts.advice_to_leave_state):
        return unreachable
    cause, advice = f"{lapse['text']} on {node}", Advice()
    if lapse["kind"] == "check-fails":
        own = (each for each in facts.situation.failures if (each.resource.partition(":")[0], each.node) == (subject, node))
        reasons = [each.parsed_exit_reason for each in own if ReasonCode.CHECK_FAILED in each.parsed_exit_reason.codes]
        cause = describe_check_failure(reasons[0], node) if reasons else lapse["text"]
        advice = Advice(f"repair what {subject} checks on {node}; this clears when the check succeeds")
        if reasons and not _URL.match(reasons[0].check):
            advice = Advice(f"{advice.first}. If it works by hand, it may need the environment of a login, which it lacks")
        if start := start_that_check_awaits(facts, subject, node):
            return OutageAnalysis(OutageHeadline((cause,)), planned=start)
        if deeper := _analyse_server_behind_check(facts, lapse):
            cause, advice = f"{deeper.cause.text()}; {cause}", deeper.advice
    own_fault = OutageAnalysis(OutageHeadline((cause,)), advice=advice)
    return own_fault if facts.advisor is None else facts.advisor.advise_on_lapse(lapse, own_fault)


def _analyse_server_behind_check(facts: Facts, lapse: LapseJson) -> OutageAnalysis | None:
    """Explain a failing check by the fault of the server that it asks. A check's exit code seldom tells that fault."""
    from standfast.diagnosis.reachability import fault_behind_check  # `crm status` seldom needs this module.

    fault = None if facts.cib is None else fault_behind_check(facts.cib, lapse)
    return None if fault is None else analyse_unreachable(fault, facts.situation, facts.advice_to_leave_state)
