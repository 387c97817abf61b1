"""Finds the nodes that are absent, set aside, or have trouble with their disks or clocks."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.cluster_status import NodeStatus
from standfast.base.quoting import quoted
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.engine_facts import EngineFault
from standfast.diagnosis.explain.english_grammar import names_or_count
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.fault_reports import (
    SET_CLOCKS_REMEDY,
    absent_node_ids_by_address,
    advice_to_run_doctor_on,
    clock_skew_warnings,
    disk_faults_of_nodes,
    faults_of_absent_nodes,
    is_being_fenced,
    no_quorum_policy_from_status,
    partition_causes,
    seconds_until_rejoin_by_node_id,
)
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.under_way import WAIT_ADVICE, advice_to_delete, why_not_fenced

UNFENCED_CODE, REJOINING_CODE, OFFLINE_CODE = ABSENCE_CODES = ("node.unfenced", "node.rejoining", "node.offline")
SILENT_HOST_CODE, SILENT_MANAGER_CODE = SILENCE_CODES = ("links.member-silent", "node.silent-manager")
STANDBY_CODE = "node.standby"


def disk_faults(facts: Facts) -> Iterator[Finding]:
    for node, report in disk_faults_of_nodes(facts.status):
        advice = Advice(report.remedy, no_command="only you know which files may go" if report.code == "cib.disk-full" else "")
        yield Finding(report.code, report.what, advice, detail=report.why, node=node)


def skewed_clocks(facts: Facts) -> Iterator[Finding]:
    for sentence in clock_skew_warnings(facts.status):
        yield Finding("node.clock", sentence, Advice(SET_CLOCKS_REMEDY))


def absent_nodes(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each node that is absent."""
    rejoining = {finding.node: finding for finding in rejoining_nodes(facts)}
    for node in facts.situation.nodes:
        if node.unclean and node.name not in facts.stale_nodes:
            yield _unfenced_node(facts, node)
        elif not node.online:
            yield rejoining.get(node.name) or _offline_node(facts, node)


def nodes_set_aside(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each present node that is in standby or in maintenance."""
    for node in facts.situation.nodes:
        if node.unclean or not node.online:
            continue
        if node.standby:
            advice = facts.advice_to_leave_state("standby", f"crm node online {quoted(node.name)}", node.name)
            yield Finding(STANDBY_CODE, f"node {node.name} is in standby", advice, node=node.name)
        elif node.maintenance:
            advice = facts.advice_to_leave_state("maintenance", f"crm node ready {quoted(node.name)}", node.name)
            detail = "what runs there is neither monitored nor restarted, so it may be down"
            yield Finding("node.maintenance", f"node {node.name} is in maintenance", advice, detail=detail, node=node.name)


def members_to_ping(facts: Facts) -> list[str]:
    """Return the other members whose managers should answer. The cluster waits for 30 s before it gives up on one.

    Return none while the engine does not hear a member, because that holds up the messages of all members.
    """
    members = [peer for peer in facts.engine.peers if peer.member and peer.node != facts.engine.local and not peer.is_witness]
    if not all(peer.is_heard for peer in members):
        return []
    ids, known_as_absent = {str(peer.node) for peer in members}, facts.status.get("without_manager") or ()
    return [node.name for node in facts.situation.nodes if node.id in ids and node.online and node.name not in known_as_absent]


def silent_members(facts: Facts) -> Iterator[Finding]:
    """Yield the members whose hosts or managers do not answer, and that the cluster has not given up yet."""
    unheard = {str(peer.node) for peer in facts.engine.peers if peer.member and peer.links and not peer.is_heard}
    for name in (node.name for node in facts.situation.nodes if node.id in unheard and node.online):
        advice = Advice(f"wait for the timeout, after which the cluster goes on without {name}; check its power and cables")
        yield Finding(SILENT_HOST_CODE, f"node {name} does not answer, but still counts as a member", advice, node=name)
    for name in members_to_ping(facts):
        if name in facts.engine.silent_managers:
            detail = "it hangs or is overloaded; its host is up, but nothing is monitored, started or stopped there"
            advice = Advice(f"wait 30 s, after which the cluster gives up on a hung manager, or run crm doctor on {name}")
            yield Finding(SILENT_MANAGER_CODE, f"the manager of {name} does not answer", advice, detail=detail, node=name)


def nodes_that_never_joined(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each absent node of corosync.conf that the CIB lacks. The CIB lists a node from its first join on."""
    known = {word for node in facts.situation.nodes for word in (node.id, node.name)}
    # A wrong key or a firewall has a finding of its own, with better advice.
    known |= {node for cause in partition_causes(facts.status, facts.engine) for node in cause.ids}
    for peer in facts.engine.peers:
        if peer.member or peer.is_witness or peer.node == facts.engine.local or not known.isdisjoint((str(peer.node), peer.name)):
            continue
        name = peer.name or peer.first_address or str(peer.node)
        state = f"node {name} is listed in corosync.conf, but has not joined"
        advice = Advice(f"start the cluster on {name}; if it does not belong there: crm cluster remove {quoted(name)}")
        yield Finding(OFFLINE_CODE, state, advice, node=name)


def rejoining_nodes(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each node that is reachable, but stays offline because it has been flapping."""
    back_in_s = seconds_until_rejoin_by_node_id(facts.engine)
    for node in facts.situation.nodes:
        if not node.online and node.id in back_in_s:
            when = f"it rejoins in {back_in_s[node.id]} s if nothing breaks until then, because it came and went"
            remedy = f"wait; if it keeps flapping, check cable and switch port, and see crm history node {quoted(node.name)}"
            yield Finding(REJOINING_CODE, f"{node.name} is reachable again: {when}", Advice(remedy), node=node.name)


def _unfenced_node(facts: Facts, node: NodeStatus) -> Finding:
    held = [leaf.id for leaf in all_primitives(facts.situation.resources) if node.name in leaf.nodes]
    impact = Impact.OUTAGE if held else Impact.FAULT
    state = f"node {node.name} is lost and not fenced yet"
    detail = f"what ran there ({names_or_count(held)}) starts nowhere else until then" if held else ""
    cause, advice = why_not_fenced(facts, node)
    if not (cause or facts.engine.cut_off) and is_being_fenced(facts.status, node.name):
        return Finding(UNFENCED_CODE, f"node {node.name} is being fenced", WAIT_ADVICE, detail=detail, node=node.name)
    if cause:
        state = f"{'node' if node.online else 'the lost node'} {node.name} cannot be fenced"
    return Finding(UNFENCED_CODE, state, advice, cause, detail, node=node.name, impact=impact)


def _offline_node(facts: Facts, node: NodeStatus) -> Finding:
    absence = faults_of_absent_nodes(facts.engine).get(node.id, EngineFault(""))
    offline = Finding(OFFLINE_CODE, f"node {node.name} is offline", Advice(), node=node.name)
    if absence.code == "links.old-release":
        advice = Advice("install the other nodes' release there, and start it again")
        return offline._replace(state=f"{offline.state}: its release is too old", advice=advice)
    if node.name in facts.stale_nodes:
        cause = f"{node.name} is not in the corosync.conf that this node has loaded"
        return offline._replace(cause=cause, advice=advice_to_delete(node.name))
    if node.kind != "remote":
        explained = _explain_offline_member(facts, node, offline, absence)
        return _with_fencing_as_cause(explained, node) if node.name in facts.status.get("fenced", ()) else explained
    if node.launcher:
        return offline._replace(advice=Advice(f"it runs inside {node.launcher}: crm resource why {quoted(node.launcher)}"))
    remedy = "check that the host is on and plugged in, then start pacemaker_remote (or standfast-remote) there"
    return offline._replace(advice=Advice(remedy))


def _with_fencing_as_cause(offline: Finding, node: NodeStatus) -> Finding:
    """Name the fencing as the cause, and advise a reboot, because a host that has only lost its disks has stale mounts."""
    first = "; ".join(filter(None, (offline.advice.first, f"reboot {node.name}, unless the fencing has done that")))
    return offline._replace(cause=f"{node.name} was fenced", advice=offline.advice._replace(first=first))


def _explain_offline_member(facts: Facts, node: NodeStatus, offline: Finding, absence: EngineFault) -> Finding:
    """Add the cause and the advice to `offline`. `absence` is the engine's fault or notice about the node.

    A closed cluster port on the node has two possible causes: the cluster is stopped there, or uses another port. An inspection
    of this host's network traffic rules out the second cause.
    """
    code, has_inspected_traffic = absence.code, facts.engine.traffic is not None
    outcome = f"{node.name} rejoins, or the command says what keeps it from starting, such as the mode of its key"
    start = Advice(commands=(f"crm cluster start {quoted(node.name)}",), outcome=outcome)
    start = facts.with_failback_interruptions(start, [node.name])
    if code == "links.left":
        return offline._replace(cause=f"the cluster was stopped on {node.name}", advice=start)
    if code == "links.port-closed" and has_inspected_traffic:
        detail = "its host is up; the cluster has ended there, or refuses to start"
        return offline._replace(cause=f"the cluster is not running on {node.name}", detail=detail, advice=start)
    if code in ("links.port-closed", "links.port-silent"):
        hosts = {node_id: host for host, node_id in absent_node_ids_by_address(facts.engine).items()}
        detail = "its host is up, but the cluster is stopped there, has another port (mcastport), or is behind a firewall"
        return offline._replace(detail=detail, advice=advice_to_run_doctor_on([hosts.get(node.id, node.name)]))
    # A network fault explains why the node is offline. That fault has its own finding, so give only the remedy here.
    if absence.severity in ("warning", "error"):
        return offline._replace(advice=Advice(absence.remedy))
    first = "check that the host is on and plugged in"
    if node.name not in facts.status.get("fenced", ()):
        first += ". If it is, the network between the hosts is cut: repair that"
        if facts.engine.quorum.votes_needed == 1 or no_quorum_policy_from_status(facts.status) == "ignore":
            first += f", because {node.name} then runs the failover IPs and services too (split brain)"
    return offline._replace(advice=start._replace(first=first))
