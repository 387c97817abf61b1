"""Says what to do about a service that counts as running, but that clients cannot reach. The cluster does not repair that."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.quoting import quoted, shell_quote_and_join
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.explain.explanation import Advice, OutageAnalysis, OutageHeadline
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES

if TYPE_CHECKING:
    from standfast.base.status_reply import LapseJson

FILTER_REPAIR = (
    "in a cloud, the provider must route the address: set routed_by (docs/clouds.md), or follow docs/openstack.md. Otherwise"
    " allow the address on the ports of all nodes, in the anti-spoofing filter of the hypervisor or the switch"
)
_LOOK_AT_LOAD = "look at the load on {node} first (top): a server that is only busy recovers without a restart"
_REPAIR_BY_KIND = {
    "not-listening": "start that server on {node}, listening on all addresses",
    "not-accepting": f"{_LOOK_AT_LOAD}. Otherwise restart that server",
    "no-backend": "repair the servers behind it, or their addresses and checks in its configuration",
    "listens-elsewhere": "on every node, let {server} listen on all addresses, and restart it",
    "port-closed": "open that on every node; nft list ruleset shows the rules",
    "check-misleads": "start that server on {node}, listening on all addresses. Then make {subject} fail while it is down:"
    " of a command, only the exit code counts, not what it prints",
}
_KINDS_THAT_A_RESTART_ENDS = ("not-listening", "not-accepting")
_KINDS_THAT_MAY_BE_INTENDED = ("listens-elsewhere", "port-closed", "check-misleads")

AdviceToLeaveState = Callable[[str, str, str], Advice]
"""`Facts.advice_to_leave_state`, which foresees what the end of a maintenance will move."""


def analyse_unreachable(lapse: LapseJson, situation: ObservedClusterState, leave: AdviceToLeaveState) -> OutageAnalysis | None:
    """Return the cause and the advice for a lapse that diagnosis/reachability.py has found, and None for any other."""
    kind, node, subject, address = lapse["kind"], lapse["node"], lapse["subject"], lapse["resource"]
    if kind == "undelivered":
        cause = f"another node gets answers from {node} at its own address, but none at the failover IP: the network filters it"
        return OutageAnalysis(OutageHeadline((cause,)), advice=Advice(FILTER_REPAIR))
    if kind == "stray":
        advice = _colocation(_top_of(subject, situation), _top_of(address, situation))
    elif kind == "unfollowed":
        words = (f"id={address}-port-{subject}", f"virtual-ip:id={address}", f"check=127.0.0.1:{subject}")
        outcome = f"{address} moves to a node where port {subject} answers, now and in future"
        advice = Advice("", (f"crm script run followed-ip {shell_quote_and_join(words)}",), outcome)
    elif kind in _KINDS_THAT_A_RESTART_ENDS and (restart := _restart(subject, node, situation, leave)) and subject != address:
        steps = (_LOOK_AT_LOAD.format(node=node) if kind == "not-accepting" else "", restart.first)
        advice = restart._replace(first=". Then ".join(filter(None, steps)))
    elif kind in _REPAIR_BY_KIND:
        server = "that server" if subject == address else subject
        repair = _REPAIR_BY_KIND[kind].format(node=node, subject=subject, server=server)
        if kind in _KINDS_THAT_MAY_BE_INTENDED or subject == address:
            repair += f". If clients reach it in another way, add sockets to the meta attribute readiness-ignore of {subject}"
        advice = Advice(repair)
    else:
        return None
    return OutageAnalysis(OutageHeadline((f"on {node}, {lapse['text']}",)), advice=advice)


def _top_of(primitive: str, situation: ObservedClusterState) -> ResourceStatus:
    return next(top for top in situation.resources if _instances(primitive, top))


def _instances(primitive: str, top: ResourceStatus) -> list[ResourceStatus]:
    return [leaf for leaf in all_primitives([top]) if leaf.id.partition(":")[0] == primitive]


def _colocation(service: ResourceStatus, address: ResourceStatus) -> Advice:
    """Return the advice to move the address to the service, which then need not restart."""
    words = (f"{address.id}-with-{service.id}", "inf:", address.id, service.id)
    return Advice("", (f"crm configure colocation {shell_quote_and_join(words)}",), "the two run on the same node from now on")


def _restart(primitive: str, node: str, situation: ObservedClusterState, leave: AdviceToLeaveState) -> Advice | None:
    """Return the advice that restarts the resource on `node` in its present state, or None if it is only a health check."""
    top = _top_of(primitive, situation)
    leaf = max(_instances(primitive, top), key=lambda each: node in each.nodes)
    standard, _, unit = leaf.agent.partition(":")
    if leaf.agent == "ocf:standfast:check":
        return None
    outcome = f"{primitive} restarts on {node}. Its monitor has not noticed the fault, so let a health check watch it too"
    is_node_in_maintenance = any(each.name == node and each.maintenance for each in situation.nodes)
    if leaf.managed and not leaf.maintenance and not is_node_in_maintenance:
        command = f"crm resource restart {quoted(primitive)}"
        if top.kind == "clone":
            command = f"crm_resource --restart -r {quoted(top.id)} -N {quoted(node)}"
        return Advice("", (command,), outcome)
    if leaf.role in PROMOTED_ROLE_NAMES:  # A start by hand gives a replica. Only the cluster knows which server may be promoted.
        if dict(situation.options).get("maintenance-mode") == "true":
            return leave("maintenance-mode", "crm maintenance off", "")
        if is_node_in_maintenance:
            return leave("maintenance", f"crm node ready {quoted(node)}", node)
        words = ("maintenance", top.id, "off") if leaf.maintenance else ("manage", top.id)
        return Advice("", (f"crm resource {shell_quote_and_join(words)}",), f"the cluster recovers {primitive}")
    by_hand = (
        f"crm_resource --force --force-stop -r {quoted(primitive)}",
        f"crm_resource --force --force-start -r {quoted(primitive)}",
    )
    commands = (f"systemctl restart {quoted(unit)}",) if standard == "systemd" else by_hand
    return Advice(f"log in to {node}, because the cluster does not manage {primitive} now", commands, f"{primitive} restarts")
