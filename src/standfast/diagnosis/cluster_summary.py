"""Sums up the cluster's state: the headline of `crm status` and of the web page, and the notes below the list of nodes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from standfast.base.cluster_status import ObservedClusterState, OperationStatus, ResourceStatus
from standfast.compat.status_text_resources import all_primitives, is_disabled, nodes_with_suspended_ip
from standfast.diagnosis.explain.english_grammar import LISTED_NAMES_MAX, english_list, said_of
from standfast.diagnosis.fault_reports import running_operations
from standfast.diagnosis.findings import files, network, nodes, replicas, routes
from standfast.diagnosis.findings.doubts import UNKNOWN, doubtful_services
from standfast.diagnosis.findings.facts import Facts, format_time_of_day
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.outages import NOWHERE, configured_services_in, unavailable_services, unserved_addresses
from standfast.diagnosis.findings.witness import witness_status_lines

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.status_reply import StatusReply


def cluster_status_headline(status: StatusReply, situation: ObservedClusterState, problem_findings: Sequence[Finding]) -> str:
    """Return the first line of `crm status` and of the web page. It says that all services run only if that is known."""
    if is_only_changing(problem_findings):
        return f"Under way: {changes_under_way(problem_findings, situation)[0]}"
    if outage := _describe_outage(status, situation, problem_findings):
        return outage
    services = configured_services_in(situation)
    if changes := changes_under_way(problem_findings, situation):
        runs = f"Under way: {changes[0]}"
    elif off := resources_with_restricting_target_role(situation):
        word = "held back" if any(leaf.nodes for leaf in all_primitives(off)) else "stopped"
        runs = said_of([each.id for each in off], f"is {word} by an administrator")
    elif blocked := [each.id for each in services if any(leaf.blocked for leaf in all_primitives([each]))]:
        runs = said_of(blocked, "is partly blocked")
    elif unwatched := services_in_maintenance(situation):
        runs = said_of(unwatched, "is in maintenance, without failover")
    else:
        runs = "All services are running" if services else "No services are configured"
    problems = sum(not each.under_way for each in problem_findings)
    return f"{runs}; {problems} {'problem needs' if problems == 1 else 'problems need'} attention" if problems else runs


def _describe_outage(status: StatusReply, situation: ObservedClusterState, findings: Sequence[Finding]) -> str:
    """Say which services are down or may be, or return "" if all are known to be as the administrator wants them."""
    here, found = str(status["local_node"]), unavailable_services(situation)
    if waiting := [each.state for each in findings if each.awaits_operator]:
        return waiting[0]
    if down := [lack.resource for lack in found if lack.what == NOWHERE]:
        place = f" on {here}, which is alone" if is_local_node_isolated(status, situation) else ""
        return said_of(down, NOWHERE) + place
    services = configured_services_in(situation)
    if suspended := [
        each.id for each in services if any(nodes_with_suspended_ip(leaf.id, situation) for leaf in all_primitives([each]))
    ]:
        return f"{here} is cut off, and does not serve {english_list(suspended)}"
    if misrouted := [route["resource"] for route in routes.misrouted_addresses(status)]:
        return said_of(misrouted, "is running, but routed elsewhere")
    if found:
        return english_list([f"{lack.resource} {lack.what}" for lack in found[:LISTED_NAMES_MAX]])
    if lapses := unserved_addresses(status, situation):
        names = [*dict.fromkeys(lapse["resource"] for lapse in lapses)]
        return said_of(names, f"is not served on {lapses[0]['node']}: {lapses[0]['text']}")
    if doubtful := doubtful_services(situation, silent_nodes(findings)):
        first = doubtful[0]
        alike = [each.resource for each in doubtful if (each.what, each.nodes) == (first.what, first.nodes)]
        where = f": {said_of(first.nodes, 'is silent', 'nodes')}" if first.what == UNKNOWN else f" on {english_list(first.nodes)}"
        return said_of(alike, first.what) + where
    return next((each.state for each in findings if each.is_outage), "")


def services_in_maintenance(situation: ObservedClusterState) -> list[str]:
    return [each.id for each in configured_services_in(situation) if any(leaf.maintenance for leaf in all_primitives([each]))]


def silent_nodes(findings: Sequence[Finding]) -> set[str]:
    """Return the nodes that do not answer, although the cluster has not given them up yet."""
    return {each.node for each in findings if each.code in nodes.SILENCE_CODES}


def is_only_changing(findings: Sequence[Finding]) -> bool:
    """Return True if a change is under way, and it ends every outage."""
    return any(each.under_way for each in findings) and all(each.under_way for each in findings if each.is_outage)


def changes_under_way(findings: Sequence[Finding], situation: ObservedClusterState) -> list[str]:
    """Say what the cluster is doing, and which operation has run longest.

    A resource counts as running from the beginning of its start, so that makes no finding.
    """
    changes = [*dict.fromkeys(each.under_way for each in findings if each.under_way)]
    oldest_first = sorted(running_operations(situation), key=lambda each: each.last_rc_change_s)
    running = [_name_operation(each) for each in oldest_first if changes or each.task != "monitor"]
    if changes and running:
        more = f" and {len(running) - 1} more" if running[1:] else ""
        changes[0] += f"; now at {running[0]}{more}"
    return changes or ([] if any(each.is_outage for each in findings) else [*dict.fromkeys(running)])


def _name_operation(operation: OperationStatus) -> str:
    task = "probe" if operation.task == "monitor" else operation.task
    since = f" (since {format_time_of_day(operation.last_rc_change_s)})" if operation.last_rc_change_s else ""
    return f"the {task} of {operation.resource.partition(':')[0]} on {operation.node}{since}"


def resources_with_restricting_target_role(situation: ObservedClusterState) -> list[ResourceStatus]:
    """Return the resources that are stopped or unpromoted because of their target-role.

    A stopped group is listed instead of its members.
    """
    tops = situation.resources
    found = (each for top in tops for each in (top.children if top.kind == "group" and not is_disabled(top) else (top,)))
    return [each for each in found if any(map(is_disabled, (each, *all_primitives([each]))))]


def is_local_node_isolated(status: StatusReply, situation: ObservedClusterState) -> bool:
    """Return True if this node is not an active member, or is the only one online. Its information about the other nodes may
    then be stale.
    """
    others = [node for node in situation.nodes if node.kind == "member" and node.name != status["local_node"]]
    return status["local_state"] != "active" or (bool(others) and not any(node.online for node in others))


def lacks_fence_device(cib: etree._Element, now_s: int) -> bool:
    """Return True if fencing is enabled without a fencing device, which blocks all starts, stops and moves."""
    from standfast.diagnosis.explain.explain_resource import SchedulerInput

    cluster = SchedulerInput(cib, now_s).unpack()
    return cluster.fencing_enabled and not cluster.have_fencing


def _failback_notes(situation: ObservedClusterState) -> list[str]:
    """Return notes that say until when services are kept from moving back to nodes that have just rejoined.

    If all online nodes have just rejoined each other, one note covers them all.
    """
    online = [node for node in situation.nodes if node.online]
    calm = sorted((node for node in online if node.calm_from_s), key=lambda node: node.name)
    if len(calm) > 1 and len(calm) == len(online):
        names, until = " and ".join(node.name for node in calm), format_time_of_day(max(node.calm_from_s for node in calm))
        what = f"{names} had lost each other: services stay where they are until {until}"
        return [f"{what}, unless you move them (crm resource move)"]
    return [
        f"{node.name} was lost and is back: "
        f"services that have another place go there from {format_time_of_day(node.calm_from_s)} on, "
        "or with crm resource move"
        for node in calm
    ]


def node_status_notes(facts: Facts) -> list[str]:
    """Return the notes that `crm status` prints below the list of nodes.

    They say that this host is isolated, that a node is rejoining, that a database replica could not take over, where a
    provider routes an address, or whether the witness is online.
    """
    rejoining = sorted(nodes.rejoining_nodes(facts), key=lambda finding: finding.node)
    return [
        *(finding.state for finding in (*network.isolated_host(facts), *rejoining)),
        *witness_status_lines(facts.engine),
        *_failback_notes(facts.situation),
        *(each.under_way or each.as_one_line() for each in files.differing_files(facts)),
        *(each.under_way or each.as_one_line() for each in replicas.unusable_replicas(facts)),
        *(f"{route['resource']}: {route['text']}" for route in facts.status.get("routes", ())),
        *(finding.as_one_line() for finding in routes.route_faults(facts) if finding.node),
    ]
