"""Finds problems in the cluster's status and suggests remedies.

`crm doctor`, `crm status`, the health check and the web interface show these findings.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import cache
from itertools import filterfalse
from typing import TYPE_CHECKING, Any, NamedTuple

from standfast.base import exit_reasons
from standfast.base.cib_values import is_true
from standfast.base.cluster_status import ObservedClusterState, OperationStatus, ResourceStatus
from standfast.base.exit_reasons import ReasonCode
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.compat.date_text import ctime_text
from standfast.compat.exit_codes import exec_status_text, ocf_exit_code_text
from standfast.compat.status_text_resources import (
    all_primitives,
    is_disabled,
    is_promotable,
    nodes_with_suspended_ip,
    resource_state_flags,
)
from standfast.diagnosis.explain.english_grammar import english_list, join_without_repeating_subject
from standfast.diagnosis.explain.explanation import NON_CLUSTER_HOST_NOTE, Advice, OutageHeadline, ShortFailureReason
from standfast.diagnosis.fault_reports import (
    RUNS_WITHOUT_QUORUM_TEXT,
    SET_CLOCKS_REMEDY,
    PartitionCause,
    absent_node_ids_by_address,
    advice_to_run_doctor_on,
    clock_skew_warnings,
    disk_fault_reports,
    engine_network_faults,
    faults_of_absent_nodes,
    join_blocked_by_disk_reports,
    network_fault_reports,
    partition_causes,
)

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.status_reply import StatusReply
    from standfast.diagnosis.explain.remedies import Advisor

    Adviser = Callable[[], Advisor | None]
    """A function that returns the Advisor, which works out the causes of problems and their remedies from the CIB.

    The CIB is fetched on the first call, so the status of a healthy cluster is shown without fetching it.
    """


PROMOTED_ROLE_NAMES = ("Promoted", "Master")
LISTED_NAMES_MAX = 3
_NEEDS_PHYSICAL_ACCESS_NOTE = "it takes a person at the host or the switch"
_WHY_NO_FIX_COMMAND_BY_CODE = {"cib.disk-full": "only you know which files may go", "links.address-taken": NON_CLUSTER_HOST_NOTE}
EXPLAINED_OUTAGES_MAX = 20
"""Causes are looked up for at most this many services that are down. The rest probably have the same causes."""


class Finding(NamedTuple):
    """A problem in the cluster, its remedy, and the resource or node that it concerns.

    `what` describes the problem and `remedy` its fix, each as a whole sentence. `advice` is the remedy in structured form.

    `crm doctor` prints the parts of `what` separately, so they are stored too. `what` may name a `cause` and its `effect`, and
    may end with an explanation, `why`. `without_why` is `what` without that explanation.

    `at_s` is when the problem began, if known. `is_outage` means that a service is down because of the problem. `code` is the
    code of the underlying report. `quoted_failures` are the failed operations that `cause` names.
    """

    what: str
    remedy: str
    resource: str = ""
    node: str = ""
    at_s: int = 0
    why: str = ""
    advice: Advice | None = None
    is_outage: bool = False
    code: str = ""
    cause: str = ""
    effect: str = ""
    without_why: str = ""
    quoted_failures: frozenset[ShortFailureReason] = frozenset()

    @classmethod
    def from_advice(cls, headline: str, why: str, advice: Advice, resource: str = "", node: str = "") -> Finding:
        what = f"{headline}: {why}" if why else headline
        return cls(what, advice.sentence(), resource, node, why=why, advice=advice, without_why=headline)

    @classmethod
    def from_cause_and_effect(
        cls, cause: str, effect: str, why: str, advice: Advice, resource: str = "", node: str = ""
    ) -> Finding:
        return cls.from_advice(join_without_repeating_subject(cause, effect), why, advice, resource, node)._replace(
            cause=cause, effect=effect
        )

    @property
    def headline(self) -> str:
        return self.without_why or self.what

    @property
    def state(self) -> str:
        """Return the symptom without its cause, such as "web is not running". `crm doctor` prints the symptom first."""
        return self.effect or self.headline

    @property
    def causes(self) -> tuple[str, ...]:
        """The root cause and its details, as far as they are known."""
        return tuple(filter(None, (self.cause, self.why)))

    def format_symptom_cause_and_fix(self) -> str:
        """Format the finding as its state, its cause and its fix. The cause is left out if it is unknown."""
        causes = [f"  cause: {cause}" for cause in self.causes[:1]]
        return "\n".join([self.state, *causes, f"  fix:   {self.remedy}"])

    @property
    def remedy_steps(self) -> Advice:
        return self.advice or Advice(self.remedy)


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


def cluster_status_headline(status: StatusReply, situation: ObservedClusterState, problem_findings: Sequence[Finding]) -> str:
    """Return the first line of `crm status` and of the web interface, which says whether all services are running."""
    if disk_reports := join_blocked_by_disk_reports(status):
        return disk_reports[0].what
    here, found, problems = str(status["local_node"]), unavailable_services(situation), len(problem_findings)
    if down := [lack.resource for lack in found if lack.what == NOWHERE]:
        place = f" on {here}, which is alone" if is_local_node_isolated(status, situation) else ""
        return f"{_service_names_with_is_or_are(down)} not running{place}"
    services = [each for top in situation.resources for each in (top.children if top.kind == "group" else (top,))]
    if suspended := [
        each.id for each in services if any(nodes_with_suspended_ip(leaf.id, situation) for leaf in all_primitives([each]))
    ]:
        return f"{here} is cut off, and does not serve {english_list(suspended)}"
    if found:
        return english_list([f"{lack.resource} {lack.what}" for lack in found[:LISTED_NAMES_MAX]])
    if off := resources_with_restricting_target_role(situation):
        word = "held back" if any(leaf.nodes for leaf in all_primitives(off)) else "stopped"
        runs = f"{_service_names_with_is_or_are([each.id for each in off])} {word} by an administrator"
    else:
        runs = "All services are running" if services else "No services are configured"
    return f"{runs}; {problems} {'problem needs' if problems == 1 else 'problems need'} attention" if problems else runs


def _service_names_with_is_or_are(names: Sequence[str]) -> str:
    if len(names) > LISTED_NAMES_MAX:
        return f"{len(names)} services are"
    return f"{english_list(names)} {'is' if len(names) == 1 else 'are'}"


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


def outage_findings(
    status: StatusReply, situation: ObservedClusterState, cib: Callable[[], etree._Element] | None = None
) -> tuple[Finding, ...]:
    """Return findings that say which services are down and why.

    `cib` is a function that fetches the CIB. It is called only if a cause must be looked up.
    """
    if join_blocked_by_disk_reports(status):
        return ()
    adviser = _lazy_advisor(status, cib)
    found = [*_unavailable_service_findings(situation, adviser)]
    for apart in partition_causes(status, None):
        found = _with_partition_cause_first(apart, found, status, adviser)
    return tuple(found)


def _unavailable_service_findings(situation: ObservedClusterState, adviser: Adviser) -> tuple[Finding, ...]:
    found: dict[str, list[UnavailableService]] = {}
    for lack in unavailable_services(situation):
        found.setdefault(lack.behind, []).append(lack)
    first = {name: some[0] for name, some in found.items()}  # A group's outage is explained by its first stopped member.
    explained = [lack.resource for lack in first.values()][:EXPLAINED_OUTAGES_MAX]
    reasons = {name: advisor.advise_on_outage(name) for name in explained if (advisor := adviser())}
    shared: dict[tuple[str, OutageHeadline, str, Advice], list[str]] = {}
    for name, lack in first.items():
        shared.setdefault((lack.what, *reasons.get(lack.resource, (OutageHeadline(), "", Advice()))), []).append(name)
    out = []
    for (what, cause, why, advice), causes in shared.items():
        names = [
            name
            for each in causes
            for name in ([lack.resource for lack in found[each]] if first[each].resource == each else [each])
        ]
        many = {NOWHERE: "are not running", NOT_PROMOTED: "have no promoted instance"}.get(what, what)
        said = f"{names[0]} {what}" if len(names) == 1 else f"{english_list(names)} {many}"
        if len(names) > LISTED_NAMES_MAX:
            said = f"{sum(len(found[each]) for each in causes)} services {many}"
        steps = advice if advice.first or advice.commands else Advice(f"crm resource why {quoted(names[0])}")
        finding = Finding.from_cause_and_effect(cause.text(), said, why, steps, names[0])
        out.append(finding._replace(is_outage=True, quoted_failures=cause.failures))
    return tuple(out)


def _lazy_advisor(status: StatusReply, cib: Callable[[], etree._Element] | None) -> Adviser:
    @cache
    def advisor() -> Advisor | None:
        if cib is None:
            return None
        from standfast.diagnosis.explain.explain_resource import (
            SchedulerInput,  # Imported here because it loads lxml, which is slow.
        )
        from standfast.diagnosis.explain.remedies import Advisor

        now_s = int(status["now_s"])
        offset = datetime.fromtimestamp(now_s).astimezone().utcoffset()
        try:
            return Advisor(
                SchedulerInput(cib(), now_s, _format_time_of_day, utc_offset_s=int(offset.total_seconds()) if offset else 0)
            )
        except Refused:
            return None  # This user is not allowed to read the configuration.

    return advisor


def lacks_fence_device(cib: etree._Element, now_s: int) -> bool:
    """Return True if fencing is enabled without a fencing device, which blocks all starts, stops and moves."""
    from standfast.diagnosis.explain.explain_resource import SchedulerInput

    cluster = SchedulerInput(cib, now_s).unpack()
    return cluster.fencing_enabled and not cluster.have_fencing


def seconds_until_rejoin_by_node_id(engine: Mapping[str, Any] | None) -> dict[str, int]:
    """Return, by node id, how many more seconds each flapping node must stay reachable before it may rejoin.

    `engine` is EngineStatus as JSON, or None if the cluster layer provides no status.
    """
    peers = (engine or {}).get("peers", ())
    return {str(peer["node"]): 1 + peer["probation_ms"] // 1000 for peer in peers if peer.get("probation_ms")}


def _flapping_node_message(node: str, seconds: int) -> str:
    """Explain why a reachable node that has been flapping is still offline."""
    return f"{node} is reachable again: it rejoins in {seconds} s if nothing breaks until then, because it came and went"


def _failback_notes(situation: ObservedClusterState) -> list[str]:
    """Return notes that say until when services are kept from moving back to nodes that have just rejoined.

    If all online nodes have just rejoined each other, one note covers them all.
    """
    online = [node for node in situation.nodes if node.online]
    calm = sorted((node for node in online if node.calm_from_s), key=lambda node: node.name)
    if len(calm) > 1 and len(calm) == len(online):
        names, until = " and ".join(node.name for node in calm), _format_time_of_day(max(node.calm_from_s for node in calm))
        what = f"{names} had lost each other: services stay where they are until {until}"
        return [f"{what}, unless you move them (crm resource move)"]
    return [
        f"{node.name} was lost and is back: "
        f"services that have another place go there from {_format_time_of_day(node.calm_from_s)} on, "
        "or with crm resource move"
        for node in calm
    ]


def _format_time_of_day(time_s: int) -> str:
    return ctime_text(time_s).split()[3]


def _isolated_host_message(fault: str) -> str:
    """Explain that this host is isolated, and therefore does not fence or take over."""
    return f"this host is cut off ({fault}): it neither fences nor takes over services"


def node_status_notes(situation: ObservedClusterState, engine: Mapping[str, Any] | None) -> list[str]:
    """Return the notes that `crm status` prints below the list of nodes.

    They say that this host is isolated, that a node is rejoining, or that a database replica could not take over.
    """
    back_in_s, fault = seconds_until_rejoin_by_node_id(engine), str((engine or {}).get("cut_off") or "")
    out = [_isolated_host_message(fault)] if fault else []
    lost = [node for node in sorted(situation.nodes, key=lambda node: node.name) if not node.online and node.id in back_in_s]
    out += [_flapping_node_message(node.name, back_in_s[node.id]) for node in lost]
    return [
        *out,
        *_failback_notes(situation),
        *(f"{each.what} ({each.remedy})" for each in _unusable_replica_findings(situation)),
    ]


def find_cluster_problems(
    status: StatusReply,
    situation: ObservedClusterState,
    engine: Mapping[str, Any] | None = None,
    cib: Callable[[], etree._Element] | None = None,
    readiness: Sequence[Mapping[str, Any]] | None = None,
) -> Iterator[Finding]:
    """Yield all problems of the cluster, such as outages, network faults, lost quorum, offline nodes and failed operations.

    `status` is the manager's reply to a status request, and `situation` is the cluster state in that reply. `cib` is a
    function that fetches the CIB if causes must be looked up.

    `readiness` lists the problems that would keep a standby node from taking over (evidence.py). By default, that list is
    taken from `status`.
    """
    for disk in join_blocked_by_disk_reports(status):
        yield Finding.from_advice(disk.what, disk.why, Advice(disk.remedy))._replace(code=disk.code, is_outage=True)
        return
    known = [*partition_causes(status, engine)]
    if engine is not None and known:
        ids = {node for apart in known for node in apart.ids}
        engine = {**engine, "faults": [fault for fault in engine_network_faults(engine) if str(fault["node"]) not in ids]}
    adviser = _lazy_advisor(status, cib)
    found = [*_findings_from_status(status, situation, engine, adviser)]
    for apart in known:
        found = _with_partition_cause_first(apart, found, status, adviser)
    yield from found
    if readiness is None:
        readiness = (status.get("proof") or {}).get("findings", ())
    yield from _readiness_findings(readiness, found, situation)


def _readiness_findings(
    readiness: Sequence[Mapping[str, Any]], other_findings: Sequence[Finding], situation: ObservedClusterState
) -> Iterator[Finding]:
    """Yield the problems that would keep a node from taking over a resource, unless `other_findings` already shows them."""
    known = {(each.resource, each.node) for each in other_findings}
    online = {node.name for node in situation.nodes if node.online}
    lagging = {each.resource for each in _unusable_replica_findings(situation)}
    replicas = {
        _id_without_instance_number(leaf) for leaf in all_primitives(top for top in situation.resources if top.id in lagging)
    }
    for each in readiness:
        if (each["resource"], each["node"]) in known or each["node"] not in online:
            continue
        if each["code"] == "readiness.replica" and each["resource"] in replicas:
            continue
        if each["code"] == "readiness.check":
            continue  # Skip a failed health check, because a separate finding already reports it.
        advice = Advice(each["remedy"], () if each["code"] == "readiness.drill" else ("crm cluster readiness",))
        yield Finding.from_advice(each["what"], each["why"], advice, each["resource"], each["node"])._replace(code=each["code"])


def _with_partition_cause_first(
    cause: PartitionCause, all_findings: list[Finding], status: StatusReply, adviser: Adviser
) -> list[Finding]:
    """Put the known cause of a network partition at the top of the findings, and return the new list.

    Findings that are mere symptoms of the partition, such as offline nodes, are dropped. Service outages that the partition
    causes are kept, but get the advice for repairing the partition.
    """
    costs_quorum, advice = (
        not (status["quorate"] or cause.are_members),
        _add_failback_interruptions_to_advice(adviser, cause.nodes, cause.advice),
    )
    guesses = {f"crm {verb} {quoted(node)}" for verb in ("cluster start", "node clearstate") for node in cause.nodes}

    def follows(each: Finding) -> bool:
        is_absence = (each.node in cause.nodes and not each.resource) or not guesses.isdisjoint(each.remedy_steps.commands)
        is_of_quorum = costs_quorum and (each.is_outage or each.code in ("quorum.none", "links.cut-off"))
        return each.code != "separation" and (is_absence or is_of_quorum)

    outages = [Finding.from_advice(each.headline, "", advice) for each in all_findings if follows(each) and each.is_outage]
    offline = f"node {cause.nodes[0]} is offline" if len(cause.nodes) == 1 else f"{len(cause.nodes)} nodes are offline"
    effect = f"{status['local_node']} has no quorum" if costs_quorum else offline
    first = Finding.from_cause_and_effect(cause.cause, effect, cause.why, advice, node=cause.nodes[0])._replace(code="separation")
    return [*(each._replace(is_outage=bool(outages)) for each in (first, *outages)), *filterfalse(follows, all_findings)]


def _add_failback_interruptions_to_advice(adviser: Adviser, nodes: Sequence[str], advice: Advice) -> Advice:
    """Return `advice` with a list of the services that would be interrupted by moving back to `nodes` when those rejoin."""
    return advice._replace(interrupts=advisor.services_interrupted_by_failback(nodes)) if (advisor := adviser()) else advice


def _findings_from_status(
    status: StatusReply, situation: ObservedClusterState, engine: Mapping[str, Any] | None, adviser: Adviser
) -> Iterator[Finding]:
    yield from _unavailable_service_findings(situation, adviser)
    policy = dict(situation.options).get("no-quorum-policy", "")
    reports = (
        *disk_fault_reports(status),
        *network_fault_reports(engine, {node.id: node.name for node in situation.nodes}, policy),
    )
    for report in reports:
        advice = Advice(report.remedy, no_command=_WHY_NO_FIX_COMMAND_BY_CODE.get(report.code, ""))
        yield Finding.from_advice(report.what, report.why, advice)._replace(code=report.code)
    if not status["quorate"] and all(each.code != "quorum.none" for each in reports):
        what = RUNS_WITHOUT_QUORUM_TEXT if policy == "ignore" else "no quorum"
        yield Finding(what, "bring back the missing nodes; crm corosync status quorum counts the votes", code="quorum.none")
    if fault := str((engine or {}).get("cut_off") or ""):
        advice = Advice("check this host's cable and switch", no_command=_NEEDS_PHYSICAL_ACCESS_NOTE)
        yield Finding.from_advice(_isolated_host_message(fault), "", advice)._replace(code="links.cut-off")
    yield from _node_findings(situation, engine, adviser)
    yield from (Finding(sentence, SET_CLOCKS_REMEDY) for sentence in clock_skew_warnings(status))
    yield from dict.fromkeys(
        _findings_without_failed_operation(situation, adviser)
    )  # Remove duplicate findings, which arise because a clone is probed under several instance names.
    yield from _resource_findings(situation, adviser)
    yield from _unusable_replica_findings(situation)
    for each in status.get("conflicts", ()):
        from standfast.cib.merge_conflicts import (
            KEEP_WINNING_VALUE_COMMAND,  # Imported here because it loads lxml, which `crm status` does not need.
        )

        remedy = f"{each['remedy']}; {KEEP_WINNING_VALUE_COMMAND} {each['id']} keeps it as it is"
        yield Finding(f"changed on both sides while the nodes were apart: {each['text']}", remedy)


def _node_findings(situation: ObservedClusterState, engine: Mapping[str, Any] | None, adviser: Adviser) -> Iterator[Finding]:
    back_in_s, absences = seconds_until_rejoin_by_node_id(engine), faults_of_absent_nodes(engine)
    hosts = {node: host for host, node in absent_node_ids_by_address(engine).items()}
    for node in situation.nodes:
        absence = absences.get(node.id, {})
        held = [leaf.id for leaf in all_primitives(situation.resources) if node.name in leaf.nodes] if node.unclean else []
        if node.unclean and not node.online and (advisor := adviser()):
            why, advice = advisor.advise_on_lost_nodes()
            waits = f"what ran there ({_service_names_or_count(held)}) starts nowhere else until then" if held else ""
            what = f"the lost node {node.name} cannot be fenced" if why else f"node {node.name} is lost and not fenced yet"
            yield Finding.from_cause_and_effect(why, what, waits, advice, node=node.name)._replace(is_outage=bool(held))
        elif node.unclean:
            remedy = "check the host; once you are sure that it is off: crm node clearstate"
            yield Finding(f"node {node.name} is lost and not fenced yet", remedy, node=node.name, is_outage=bool(held))
        elif not node.online and node.id in back_in_s:
            remedy = f"wait; if it keeps flapping, check cable and switch port, and see crm history node {quoted(node.name)}"
            yield Finding(_flapping_node_message(node.name, back_in_s[node.id]), remedy, node=node.name)
        elif not node.online and absence.get("code") == "links.old-release":
            remedy = "install the other nodes' release there, and start it again"
            yield Finding(f"node {node.name} is offline: its release is too old", remedy, node=node.name)
        elif not node.online and node.kind != "remote":
            host, has_looked = hosts.get(node.id, node.name), bool((engine or {}).get("wire"))
            yield _offline_node_finding(node.name, absence, host, adviser, has_looked=has_looked)
        elif not node.online:
            remedy = "check that the host is on and plugged in, then start pacemaker_remote (or standfast-remote) there"
            if node.launcher:
                remedy = f"it runs inside {node.launcher}: crm resource why {quoted(node.launcher)}"
            yield Finding(f"node {node.name} is offline", remedy, node=node.name)
        elif node.standby or node.maintenance:
            state, verb = ("standby", "online") if node.standby else ("maintenance", "ready")
            why = "" if node.standby else "what runs there is neither monitored nor restarted, so it may be down"
            advice = _advice_to_leave_node_state(adviser, node.name, state, f"crm node {verb} {quoted(node.name)}")
            yield Finding.from_advice(f"node {node.name} is in {state}", why, advice, node=node.name)._replace(code=state)


def _offline_node_finding(
    node_name: str, absence: Mapping[str, Any], host: str, adviser: Adviser, *, has_looked: bool
) -> Finding:
    """Return the finding that says why the node `node_name` is offline.

    A closed cluster port on that node has two possible causes: the cluster is stopped there, or uses another port.
    `has_looked` is True if an inspection of this host's network traffic has ruled out the second cause.
    """
    what, code = f"node {node_name} is offline", absence.get("code")
    outcome = f"{node_name} rejoins, or the command says what keeps it from starting, such as the mode of its key"
    start = _add_failback_interruptions_to_advice(
        adviser, [node_name], Advice(commands=(f"crm cluster start {quoted(node_name)}",), outcome=outcome)
    )
    if code == "links.left":
        return Finding.from_cause_and_effect(f"the cluster was stopped on {node_name}", what, "", start, node=node_name)
    if code == "links.port-closed" and has_looked:
        why = "its host is up; the cluster has ended there, or refuses to start"
        return Finding.from_cause_and_effect(f"the cluster is not running on {node_name}", what, why, start, node=node_name)
    if code in ("links.port-closed", "links.port-silent"):
        why = "its host is up, but the cluster is stopped there, has another port (mcastport), or is behind a firewall"
        return Finding.from_advice(what, why, advice_to_run_doctor_on([host]), node=node_name)
    # A network fault explains why the node is offline.
    # That fault is described in a separate finding, so give only the remedy here.
    if absence.get("severity") in ("warning", "error"):
        return Finding(what, str(absence["remedy"]), node=node_name)
    return Finding.from_advice(what, "", start._replace(first="check that the host is on and plugged in"), node=node_name)


def _service_names_or_count(names: Sequence[str]) -> str:
    return english_list(names) if len(names) <= LISTED_NAMES_MAX else f"{len(names)} services"


def _advice_to_leave_node_state(adviser: Adviser, node: str, state: str, command: str) -> Advice:
    return (
        advisor.advise_ending_standby_or_maintenance(node, state, command)
        if (advisor := adviser())
        else Advice(commands=(command,))
    )


def _resource_findings(situation: ObservedClusterState, adviser: Adviser) -> Iterator[Finding]:
    if dict(situation.options).get("maintenance-mode") == "true":
        advice = _advice_to_leave_node_state(adviser, "", "maintenance-mode", "crm maintenance off")
        yield Finding.from_advice("the cluster is in maintenance", "nothing is started, stopped or monitored", advice)
    suspended: set[tuple[str, str]] = set()
    failed: dict[tuple[str, str, str], list[OperationStatus]] = {}
    for failure in situation.failures:
        reason = failure.parsed_exit_reason
        if ReasonCode.SUSPENDED in reason.codes:
            place = (failure.resource, failure.node)
            if place not in suspended and failure.node in nodes_with_suspended_ip(failure.resource, situation):
                suspended.add(place)
                remedy = f"check cable, switch port, VLAN and firewall of {failure.node}; it recovers by itself once they work"
                what = f"{failure.node} does not serve {failure.resource}: {failure.exit_reason}"
                advice = Advice(remedy, no_command=_NEEDS_PHYSICAL_ACCESS_NOTE)
                yield Finding.from_advice(what, "", advice, failure.resource, failure.node)._replace(is_outage=True)
            continue
        if ReasonCode.CHECK_FAILED in reason.codes:
            what = exit_reasons.describe_check_failure(reason, failure.node)
            remedy = f"fix it on {failure.node}; this clears when the check succeeds"
            yield Finding(what, remedy, failure.resource, failure.node, failure.last_rc_change_s)
            continue
        failed.setdefault((failure.resource, failure.task, _failure_reason(failure)), []).append(failure)
    connected = {node.name for node in situation.nodes if node.kind == "remote" and node.online}
    for (resource, _, result), where in failed.items():
        yield _failed_operation_finding(where, result, adviser, is_connected=resource in connected)


def _failed_operation_finding(
    failures: list[OperationStatus], failure_reason: str, adviser: Adviser, *, is_connected: bool
) -> Finding:
    """Return one finding for an operation that has failed for the same reason on one or more nodes.

    `is_connected` is True if the failed resource is the connection to a Pacemaker Remote node that is online again.
    """
    resource, nodes = failures[0].resource, sorted({failure.node for failure in failures})
    if exit_reasons.is_retryable_connection_failure(failures[0].parsed_exit_reason, failures[0].rc) and not is_connected:
        advice = Advice(
            f"start its host, with pacemaker_remote (or standfast-remote): members connect to {resource} by themselves"
        )
    elif advisor := adviser():
        advice = advisor.advise_on_failure(resource)
    else:
        advice = Advice(f"repair what made {resource} fail", (f"crm resource cleanup {quoted(resource)}",))
    what, node = f"{failures[0].task} of {resource} failed on {english_list(nodes)}", nodes[0] if len(nodes) == 1 else ""
    return Finding.from_advice(what, failure_reason, advice, resource, node)._replace(
        at_s=max(each.last_rc_change_s for each in failures)
    )


NOT_INSTALLED_RC, NOT_INSTALLED_STATUS = 5, 7
PROBE_TO_DUPLICATE_STOP_S_MAX = 120
"""If a probe finds a resource running and the cluster stops it within this time, the resource is assumed to have run twice."""


def _findings_without_failed_operation(situation: ObservedClusterState, adviser: Adviser) -> Iterator[Finding]:
    """Yield problems that leave no failed operation in the status.

    Examples are IP address conflicts, missing agents, and services that start at boot outside the cluster's control.
    """
    if not is_true(dict(situation.options).get("stop-removed-resources", "true")):
        for each in (each for each in situation.resources if each.orphaned and each.nodes):
            advice = Advice("", ("crm configure property stop-orphan-resources=true",), f"{each.id} stops", (each.id,))
            cause = f"{each.id} was deleted while stop-orphan-resources is false"
            yield Finding.from_cause_and_effect(
                cause, f"it still runs on {english_list(each.nodes)} without being configured", "", advice
            )
    agents = {_id_without_instance_number(leaf): leaf.agent for leaf in all_primitives(situation.resources)}
    by_node: dict[str, list[OperationStatus]] = {}
    for op in situation.operations:
        by_node.setdefault(op.node, []).append(op)
    for node, operations in by_node.items():
        for op in operations:
            name = op.resource.partition(":")[0]
            if op.task != "monitor" or name not in agents:
                continue
            parsed = op.parsed_exit_reason
            if op.interval_ms and ReasonCode.ALSO_CLAIMED in parsed.codes:
                mac = parsed.rival_mac
                remedy = f"find {mac} in the switch's table, and give that host another address or switch it off"
                what = f"another host ({mac}) uses the address of {name} too"
                effect = f"some clients reach that host instead of {node}"
                yield Finding.from_cause_and_effect(what, effect, "", Advice(remedy, no_command=NON_CLUSTER_HOST_NOTE), name)
            elif not op.interval_ms and (op.rc == NOT_INSTALLED_RC or op.status == NOT_INSTALLED_STATUS):
                if (advisor := adviser()) and not advisor.is_banned_from_node(name, node):
                    cause = f"the agent {agents[name]}, or a program that it needs, is not installed on {node}"
                    reason_text = op.exit_reason or ""
                    yield Finding.from_cause_and_effect(
                        cause, f"{name} cannot run there", reason_text, advisor.advise_on_failure(name), name, node
                    )
            elif not op.interval_ms and op.rc == 0 and _was_running_at_boot_then_stopped(op, operations):
                is_own_start = (advisor := adviser()) and advisor.was_manager_restarted(node)
                if not is_own_start:
                    yield _started_outside_cluster_finding(name, agents[name], node)


def _was_running_at_boot_then_stopped(probe: OperationStatus, node_history: Sequence[OperationStatus]) -> bool:
    """Return True if a resource was already running when its node started up, and the cluster stopped it soon after.

    `probe` is the probe that found the resource running. `node_history` is the operation history of the same node.
    """
    own = [op for op in node_history if op.resource == probe.resource and op.task == "stop" and op.call > probe.call]
    is_first = probe.call <= len({op.resource for op in node_history}) + 1
    return is_first and any(op.last_rc_change_s - probe.last_rc_change_s <= PROBE_TO_DUPLICATE_STOP_S_MAX for op in own)


def _started_outside_cluster_finding(resource_id: str, agent: str, node: str) -> Finding:
    kind, unit = agent.partition(":")[0], agent.rpartition(":")[2]
    refresh = f"crm resource refresh {quoted(resource_id)} {quoted(node)} force"
    if kind in ("systemd", "service", "lsb"):
        disable = f"systemctl disable {quoted(unit)}"
        advice = Advice("", (f"crm cluster run {quoted(disable)} {quoted(node)}", refresh))
    else:
        advice = Advice(f"take its service out of the boot sequence of {node} (systemctl disable)", (refresh,))
    cause = f"something else starts {resource_id} when {node} boots"
    why = "it was already running when the cluster started there, and had to be stopped"
    return Finding.from_cause_and_effect(cause, f"every reboot can interrupt {resource_id}", why, advice, resource_id, node)


def _failure_reason(failure: OperationStatus) -> str:
    """Return the agent's exit reason, or otherwise a description of the operation's status or exit code."""
    if failure.exit_reason:
        return failure.exit_reason
    if failure.status:
        return exec_status_text(failure.status).lower()
    return f"{ocf_exit_code_text(failure.rc)} (exit code {failure.rc})"


REPLICATION_LAG_REMEDY = "if this persists: mysql -e 'show slave status\\G' there says why (docs/databases.md, MariaDB)"
RECOPY_REPLICA_DATA_REMEDY = "wait a minute; if this persists, copy the data there again (PostgreSQL: docs/databases.md)"


def _unusable_replica_findings(situation: ObservedClusterState) -> Iterator[Finding]:
    """Yield a finding for each promoted resource whose replicas could not take over if its host failed.

    Most agents mark such a replica with a negative promotion score, because it has just started or its data has diverged.
    MariaDB's agent reports replication lag in a separate node attribute instead, if `crm script run mariadb` has set that up.
    """
    scores = {node.name: dict(node.attributes) for node in situation.nodes}
    for clone in situation.resources:
        if clone.kind != "clone" or all(each.role != "Promoted" for each in clone.children):
            continue
        waiting = [(each, node) for each in clone.children if each.role == "Unpromoted" for node in each.nodes]
        if waiting and all(_promotion_score(each, scores.get(node, {})).startswith("-") for each, node in waiting):
            nodes = english_list(sorted(node for _, node in waiting))
            cause = f"the agent of {clone.id} does not trust the data on {nodes}"
            advice = Advice(
                RECOPY_REPLICA_DATA_REMEDY, no_command="a new copy deletes the data there, and only you know whether it is needed"
            )
            yield Finding.from_cause_and_effect(cause, "no replica could take over", "", advice, clone.id)
        behind = [
            node
            for each, node in waiting
            if scores.get(node, {}).get(_id_without_instance_number(each) + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX) == "0"
        ]
        if behind:
            yield Finding(
                f"{english_list(sorted(behind))} lacks data of {clone.id}: replication lags or has stopped",
                REPLICATION_LAG_REMEDY,
                clone.id,
            )


def _promotion_score(instance: ResourceStatus, attributes: dict[str, str]) -> str:
    return attributes.get(f"master-{instance.id}") or attributes.get(f"master-{_id_without_instance_number(instance)}", "")


def _id_without_instance_number(instance: ResourceStatus) -> str:
    return instance.id.partition(":")[0]
