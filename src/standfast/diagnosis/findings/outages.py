"""Finds the services that are down, and why."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.exit_reasons import ReasonCode, describe_check_failure
from standfast.base.quoting import quoted
from standfast.base.routed_by import API_TOKEN_PARAMETER, DriverName
from standfast.compat.status_text_resources import (
    all_primitives,
    is_disabled,
    is_promotable,
    resource_state_flags,
)
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import Advice, OutageHeadline
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact

if TYPE_CHECKING:
    from standfast.base.status_reply import LapseJson, StatusReply

PROMOTED_ROLE_NAMES = ("Promoted", "Master")
LISTED_NAMES_MAX = 3
EXPLAINED_OUTAGES_MAX = 20
"""Causes are looked up for at most this many services that are down. The rest probably have the same causes."""


class UnavailableService(NamedTuple):
    """A service that is down or wrongly promoted although no administrator has stopped it.

    `resource` is the id of a top-level resource or of a group member. `behind` is the id of the resource that causes the
    outage. In a group, that is the first member that is down, or the group itself if no member runs.
    """

    resource: str
    what: str
    behind: str


NOWHERE, NOT_PROMOTED = "is not running", "has no promoted instance"


def unavailable_services(situation: ObservedClusterState) -> tuple[UnavailableService, ...]:
    """Return the services that should be running or promoted but are not.

    `crm status`, the health check, the history, the web interface and the exporter all use this function, so they agree.
    """
    return tuple(lack for top in situation.resources for lack in _unavailable_services_in(top))


def _unavailable_services_in(resource: ResourceStatus) -> Iterator[UnavailableService]:
    is_group, waits = resource.kind == "group", False
    behind = resource.id if is_group and not any(leaf.nodes for leaf in all_primitives([resource])) else ""
    for each in resource.children if is_group else (resource,):
        found = all_primitives([each])
        nodes = {node for leaf in found for node in leaf.nodes}
        if any(map(is_disabled, (resource, each, *found))):
            # A group's members start in order, so a member that an administrator has stopped blocks all later members.
            # Those later members are not reported as down.
            waits = waits or not nodes
        elif not nodes and not each.orphaned:
            if not waits or any(leaf.failed or resource_state_flags(leaf, None, "") for leaf in found):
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
    reasons = {name: facts.advisor.advise_on_outage(name) for name in explained if facts.advisor}
    shared: dict[tuple[str, OutageHeadline, str, Advice], list[str]] = {}
    for name, lack in first.items():
        shared.setdefault((lack.what, *reasons.get(lack.resource, (OutageHeadline(), "", Advice()))), []).append(name)
    for (what, cause, detail, advice), causes in shared.items():
        names = [
            name
            for each in causes
            for name in ([lack.resource for lack in found[each]] if first[each].resource == each else [each])
        ]
        many = {NOWHERE: "are not running", NOT_PROMOTED: "have no promoted instance"}.get(what, what)
        state = f"{names[0]} {what}" if len(names) == 1 else f"{english_list(names)} {many}"
        if len(names) > LISTED_NAMES_MAX:
            state = f"{sum(len(found[each]) for each in causes)} services {many}"
        steps = advice if advice.first or advice.commands else Advice(f"crm resource why {quoted(names[0])}")
        outage = Finding("service.down", state, steps, cause.text(), detail, names[0], impact=Impact.OUTAGE)
        output = dict.fromkeys(line for failure in sorted(cause.failures) for line in failure.output)
        yield outage._replace(output=tuple(output), quoted_failures=cause.failures)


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
        subject = english_list(names) if len(names) <= LISTED_NAMES_MAX else f"{len(names)} addresses"
        state = f"{subject} {'is' if len(names) == 1 else 'are'} not served on {node}"
        cause, advice = _cause_and_advice(facts, found[0])
        # Like a service that is down, a stopped part is no fault of its node. Every move stops the parts before their address.
        at_fault = "" if found[0]["kind"] == "part-stopped" else node
        yield Finding("service.unserved", state, advice, cause, resource=names[0], node=at_fault, impact=Impact.OUTAGE)


def _cause_and_advice(facts: Facts, lapse: LapseJson) -> tuple[str, Advice]:
    resource, node, subject = lapse["resource"], lapse["node"], lapse["subject"]
    if lapse["kind"] == "check-fails":
        own = (each for each in facts.situation.failures if (each.resource.partition(":")[0], each.node) == (subject, node))
        reasons = [each.parsed_exit_reason for each in own if ReasonCode.CHECK_FAILED in each.parsed_exit_reason.codes]
        cause = describe_check_failure(reasons[0], node) if reasons else lapse["text"]
        return cause, Advice(f"repair what {subject} checks, on any node; this clears when the check succeeds")
    if route := next((each for each in facts.status.get("routes", ()) if each["provider"] == subject), None):
        cause = ": ".join(filter(None, (lapse["text"], route["faults"].get(node))))
        token = f"; to set a new token, run: cibsecret set {quoted(resource)} {quoted(API_TOKEN_PARAMETER)}"
        has_token = route["routed_by"] == DriverName.HETZNER
        return cause, Advice(f"check the credentials, and that {node} reaches the API{token if has_token else ''}")
    return f"{lapse['text']} on {node}", Advice(f"crm resource why {quoted(subject)}")
