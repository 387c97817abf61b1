"""Collects the evidence on whether a resource would work if it failed over to a given node.

The failure prediction (failure_proof.py) and the findings of `crm doctor` both use this module, so they cannot disagree. All
evidence is in the CIB: the operation history, the nodes' readiness reports, the agents' attributes and failed drills.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.database_records import DATA_STATUS_SUFFIX, DISCONNECTED
from standfast.base.drbd_scores import DRBD_AGENT, lowest_score_of_mirror
from standfast.base.node_attributes import FAILED_DRILL_ATTRIBUTE_PREFIX, READINESS_ATTRIBUTE, REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.primitive_settings import listed_words
from standfast.base.quoting import quoted
from standfast.clouds.routed_addresses import RouteReport, routed_addresses
from standfast.diagnosis import readiness_faults, readiness_plan
from standfast.diagnosis.explain.explain_resource import SchedulerInput, run_scheduler
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.forecasts import DRILL_FAILED_CODE, HEALTH_CHECK_FAILED_CODE, READINESS_TEST_COMMAND
from standfast.diagnosis.findings.routes import CALLS_FAIL_ADVICE
from standfast.diagnosis.followed_checks import ClusterCheckResources
from standfast.diagnosis.readiness_faults import CERTIFICATE_EXPIRED_CODE, PORT_CLOSED_CODE, obstacle
from standfast.diagnosis.readiness_report import (
    READINESS_IGNORE_SETTING,
    Listener,
    ProblemCode,
    ReadinessReport,
    ResourceResult,
    decode_report,
)
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Node, Resource, primitives
from standfast.scheduler.cluster_options import Role

EDITED_CODE = "readiness.edited"
REACHED_ATTRIBUTE_PREFIX = "drill-reached-"
"""The prefix of the permanent node attribute which says that a drill's probes have reached a failover IP on that node."""
_NODE_LOSS_PROBLEM_CODES = (ProblemCode.LOSS_ENDS_SERVICE, ProblemCode.LOSS_LOSES_DATA)
_RUNNING_INSTANCE_FAULT_CODES = (
    *(PORT_CLOSED_CODE, CERTIFICATE_EXPIRED_CODE, "readiness.command"),
    *(ProblemCode.REPLICA_UNUSABLE, ProblemCode.REPLICATION_UNKNOWN, ProblemCode.UNFINISHED, EDITED_CODE),
)
"""The codes of the faults that keep an already running clone instance from serving clients.

Other faults matter only for a start or a promotion.
"""
_PROVIDING_AGENTS_BY_CODE: dict[str, tuple[str, ...]] = {
    readiness_faults.FILE_MISSING_CODE: (),
    readiness_faults.DIRECTORY_MISSING_CODE: (),
    readiness_faults.LISTEN_ADDRESS_CODE: (),
    ProblemCode.INTERFACE: ("iface-vlan", "iface-bridge", "iface-macvlan"),
    PORT_CLOSED_CODE: ("portblock",),
}
"""The faults that an earlier resource might remove when it starts, and the agents whose purpose that is."""
_BOARD_FENCE_AGENT_PATTERN = re.compile(
    r"fence_(ipmilan|ilo|idrac|drac|imm|irmc|rsa|rsb|alom|redfish|amt|kdump)\w*|(external/)?(ipmi|ipmilan|riloe|drac\d|ibmrsa.*)"
)
"""Matches the fence agents that need power in their target, because they ask its management controller or its kernel."""


_PHRASE_BY_IMPACT = {
    Impact.WOULD_FAIL: "would not work on",
    Impact.WOULD_LOSE_DATA: "would lose data on",
    Impact.DOUBT: "may not work on",
    Impact.FAILS_SOON: "will soon not work on",
    Impact.UNPROVEN: "is unproven on",
}


def doubt_text(finding: Finding) -> str:
    """Return the reason for the verdict "Unproven" with the command to type next, or "" if the finding is no such reason."""
    if finding.impact is Impact.UNPROVEN:
        return f"{finding.detail} ({finding.advice.first})"
    return f"{finding.detail} (crm doctor)" if finding.impact is Impact.DOUBT else ""


class TakeoverEvidence:
    """Tells, from one CIB, whether each resource and fence device would work on each node after a failover.

    The CIB must be the real one. A simulated CIB contains operations that never ran.
    """

    def __init__(self, scheduler_input: SchedulerInput) -> None:
        self.cluster = run_scheduler(scheduler_input).cluster
        self._instances = readiness_plan.instances_by_id(self.cluster)
        self.checks = ClusterCheckResources(self.cluster, self._instances)
        self._order = readiness_plan.StartOrder(self.cluster, self._instances)
        self._reports = {node.name: decode_report(node.attrs.get(READINESS_ATTRIBUTE, "")) for node in self.cluster.nodes}
        self._routed = {address.resource: address for address in routed_addresses(scheduler_input.root)}
        self._objections: dict[tuple[str, str], list[Finding]] = {}

    def readiness_report_of(self, node: str) -> ReadinessReport | None:
        return self._reports.get(node)

    def find_instance_of_primitive(self, resource: str) -> Resource | None:
        """Return an instance of the primitive, preferably a running one, or None if it is not configured."""
        copies = self._instances.get(resource, [])
        return max(copies, key=lambda rsc: rsc.role, default=None)

    def obstacles_on_node(self, resource: str, node_name: str) -> list[Finding]:
        """Return the reasons why the resource might not work on the node after a failover, the most serious first."""
        return [each for each in self._all_obstacles_on_node(resource, node_name) if each.code not in _NODE_LOSS_PROBLEM_CODES]

    def obstacles_to_serving_more_clients(self, resource: str, node_name: str) -> list[Finding]:
        """Return the reasons why the node's running clone instance could not serve the clients of an instance that is lost."""
        return [each for each in self._all_obstacles_on_node(resource, node_name) if each.code in _RUNNING_INSTANCE_FAULT_CODES]

    def database_risks_if_node_is_lost(self, node_name: str) -> Iterator[Finding]:
        """Yield the reasons why a database would lose data or stop serving if the node `node_name` were lost.

        These reasons apply even if every resource could move to another node.

        A database may run outside the cluster and only be watched by a health check. Its problems are then reported for the
        resources whose location rules use that check.
        """
        report = self._reports.get(node_name)
        checks = {each.resource: each for each in self.checks.checks}
        for name in () if report is None else [name for name, result in report.results.items() if result.problems]:
            for finding in self._all_obstacles_on_node(name, node_name):
                if finding.code not in (*_NODE_LOSS_PROBLEM_CODES, ProblemCode.REPLICATION_UNKNOWN):
                    continue
                followers = [
                    other
                    for other, (rsc, *_) in self._instances.items()
                    if checks.get(name) in self.checks.checks_used_by_location_rules(rsc)
                ]
                yield from (finding._replace(resource=each) for each in followers or [name])

    def lacks_readiness_results(self, resource: str, node_name: str) -> bool:
        """Return True if the node could test whether it can run the resource, but has not tested the current configuration."""
        rsc = self.find_instance_of_primitive(resource)
        node = self.cluster.find_node(node_name)
        if rsc is None or node is None:
            return False
        return readiness_plan.are_readiness_tests_enabled(rsc, node) and self._readiness_result(rsc, node) is None

    def _all_obstacles_on_node(self, resource: str, node_name: str) -> list[Finding]:
        if (resource, node_name) not in self._objections:
            rsc = self.find_instance_of_primitive(resource)
            node = self.cluster.find_node(node_name)
            found = (
                [] if rsc is None or node is None else sorted(self._collect_obstacles(rsc, node), key=lambda each: each.impact)
            )
            self._objections[resource, node_name] = found
        return self._objections[resource, node_name]

    def missing_evidence_message(self, resource: str, node_name: str) -> str:
        """Explain why it is unknown whether the resource would work on the node, and name the command that would test it.

        Return "" if there is evidence that the resource would work.
        """
        rsc = self.find_instance_of_primitive(resource)
        node = self.cluster.find_node(node_name)
        if rsc is None or node is None:
            return ""
        for objection in self.obstacles_on_node(resource, node_name):
            if doubt := doubt_text(objection):
                return doubt
        result = self._readiness_result(rsc, node)
        is_testable = readiness_plan.are_readiness_tests_enabled(rsc, node)
        if rsc.fence_device and is_testable:
            is_monitored = rsc.active_nodes and rsc.managed and not rsc.failed and readiness_plan.has_recurring_monitor(rsc)
            if is_monitored or (result is not None and result.has_logged_in):
                return ""
            return f"no monitor watches the fence device {resource} ({READINESS_TEST_COMMAND})"
        if is_testable and result is None:  # Only its report says what has run there before the node's last start.
            return no_readiness_results_text(resource, node_name)
        has_run = self._has_run(rsc, node)
        if not has_run and self.checks.must_follow_elected_leader(rsc):
            return f"{resource} has never run on {node_name} (switch the leader over once)"
        if not has_run:
            return f"{resource} has never run on {node_name} (crm drill {quoted(resource)})"
        if self.needs_proof_by_client(resource, node_name) and REACHED_ATTRIBUTE_PREFIX + resource not in node.attrs:
            return f"no client has reached {resource} on {node_name} (on another node: crm drill {quoted(resource)})"
        if (
            rsc.agent[2] == "mysql"
            and rsc.role == Role.PROMOTED
            and resource + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX not in node.attrs
        ):
            return f"nothing watches the replication of {resource} on {node_name} (crm verify)"
        return ""

    def needs_proof_by_client(self, resource: str, node_name: str) -> bool:
        """Return True for a failover IP that may run on the node without being reachable there.

        Something must route an address from outside the node's networks, and only `routed_by` lets the cluster see that.
        """
        rsc = self.find_instance_of_primitive(resource)
        node = self.cluster.find_node(node_name)
        if rsc is None or node is None or resource in self._routed or rsc.outermost_parent().clone is not None:
            return False
        result = self._readiness_result(rsc, node)
        return result is not None and result.is_off_link

    def _has_run(self, rsc: Resource, node: Node) -> bool:
        result = self._readiness_result(rsc, node)
        if result is not None and result.has_run:
            return True
        return any(
            readiness_plan.has_run_with_current_parameters(self.cluster, each, node) for each in self._instances[rsc.xml_id]
        )

    def obstacles_for_target(self, device: str, node_name: str, target: str) -> list[Finding]:
        """Return the reasons why the device might not fence `target`, although the node can log in to it."""
        rsc = self.find_instance_of_primitive(device)
        node = self.cluster.find_node(node_name)
        if rsc is None or node is None or (result := self._readiness_result(rsc, node)) is None:
            return []
        problems = [each for each in result.problems if each.target == target]
        return [_with_subject(readiness_faults.obstacle_from_test(each), rsc, node) for each in problems]

    def loses_power_with_target(self, device: str) -> bool:
        rsc = self.find_instance_of_primitive(device)
        return rsc is not None and bool(_BOARD_FENCE_AGENT_PATTERN.fullmatch(rsc.agent[2])) and not self.accepts_host_loss(device)

    def accepts_host_loss(self, resource: str) -> bool:
        rsc = self.find_instance_of_primitive(resource)
        ignored = [] if rsc is None else listed_words(rsc.meta, READINESS_IGNORE_SETTING)
        return readiness_plan.ACCEPTED_HOST_LOSS in ignored

    def unmanaged_resources(self) -> list[str]:
        return [name for name, copies in self._instances.items() if not all(each.managed for each in copies)]

    def nodes_that_only_vote(self) -> set[str]:
        """Return the standby nodes that have never run a service, if at least two other nodes can run the services."""
        members = [node for node in self.cluster.nodes if node.kind == "member"]
        if sum(node.is_available() for node in members) < 2:
            return set()
        services = [rsc for rsc, *_ in self._instances.values() if not rsc.fence_device]
        return {node.name for node in members if node.standby and not any(self._has_run(rsc, node) for rsc in services)}

    def all_obstacles(self) -> Iterator[Finding]:
        """Yield every known reason why a running resource or a fence device might not work on an online node that may run it."""
        for name, copies in self._instances.items():
            if not (copies[0].fence_device or any(rsc.active_nodes for rsc in copies)):
                continue
            for node in self.cluster.nodes:
                is_candidate = node.online and (copies[0].fence_device or not node.standby)
                if is_candidate and readiness_plan.could_take_over(copies[0], node, self.checks):
                    yield from self._all_obstacles_on_node(name, node.name)
                    yield from self._obstacles_for_configured_targets(copies[0], node)

    def forecasts(self) -> tuple[Finding, ...]:
        """Return `all_obstacles` without the mere gaps in the evidence, the most serious first."""
        found = (each for each in self.all_obstacles() if each.impact is not Impact.UNPROVEN)
        return tuple(sorted(found, key=lambda each: each.impact))

    def _obstacles_for_configured_targets(self, rsc: Resource, node: Node) -> Iterator[Finding]:
        """Yield what a fence device has answered about the nodes in its host list. Without a list, it need not know any."""
        if rsc.fence_device and {"pcmk_host_list", "pcmk_host_map"} & rsc_params(self.cluster, rsc, node).keys():
            for target in self.cluster.nodes:
                yield from self.obstacles_for_target(rsc.xml_id, node.name, target.name)

    def has_failed(self, resource: str, node_name: str) -> bool:
        """Return True if an operation of the resource has failed on the node, and the resource has not recovered there."""
        for failure in self.cluster.failures:
            if (failure.rsc.xml_id, failure.node.name) == (resource, node_name):
                return failure.rsc.failed or failure.node not in failure.rsc.active_nodes
        return False

    def _readiness_result(self, rsc: Resource, node: Node) -> ResourceResult | None:
        """Return the result of the node's test of whether it could run the resource (`crm cluster readiness`).

        Return None if the node has not tested the resource's current configuration.
        """
        report = self._reports[node.name]
        result = None if report is None else report.results.get(rsc.xml_id)
        if result is None or result.tested != readiness_plan.readiness_test_input_digest(self.cluster, rsc, node):
            return None
        return result

    def _collect_obstacles(self, rsc: Resource, node: Node) -> list[Finding]:
        found = [*self._drill_failure_obstacles(rsc, node), *self._route_obstacles(rsc, node)]
        if rsc.role == Role.PROMOTED and node not in rsc.active_nodes and self._is_replica_lagging(rsc, node):
            text = f"its replica on {node.name} is not in sync"  # A former primary may be ahead, and not behind.
            remedy = f"bring its server on {node.name} back; crm doctor then says whether it needs a new copy"
            if rsc.agent[2] == DRBD_AGENT[2]:
                remedy = f"let DRBD connect and sync; `drbdadm status` on {node.name} shows how far it is"
            found.append(obstacle(Impact.WOULD_LOSE_DATA, ProblemCode.REPLICA_BEHIND, text, remedy))
        faults = (*self._failed_health_check_faults(rsc, node), *self._readiness_faults(rsc, node), *self._edits(rsc, node))
        found += self._allow_for_earlier_resources(faults, rsc, node)
        return [_with_subject(each, rsc, node) for each in found]

    def _route_obstacles(self, rsc: Resource, node: Node) -> Iterator[Finding]:
        """Yield an obstacle unless the node has shown that it can read the route of an address that a provider routes."""
        if (address := self._routed.get(rsc.xml_id)) is None:
            return
        report, provider = RouteReport.decode(node.attrs.get(address.attribute, "")), address.routed_by.provider
        if report.fault:
            text = f"the calls of {node.name} to {provider} fail: {report.fault}"
            yield obstacle(Impact.WOULD_FAIL, "readiness.route", text, CALLS_FAIL_ADVICE)
        elif not report.server:
            yield obstacle(Impact.UNPROVEN, "readiness.route", f"{provider} has not answered {node.name} yet", "crm doctor")

    def _allow_for_earlier_resources(self, faults: Iterable[Finding], rsc: Resource, node: Node) -> Iterator[Finding]:
        """Drop the faults that an earlier resource would remove when it starts, and weaken those that it might remove."""
        for fault in faults:
            if fault.code not in _PROVIDING_AGENTS_BY_CODE:
                yield fault
            elif any(each.agent[2] in _PROVIDING_AGENTS_BY_CODE[fault.code] for each in self._companions(rsc, node)):
                continue
            elif self._order.awaits_unknown_effects(rsc, node):
                yield fault._replace(impact=Impact.UNPROVEN, advice=Advice())
            else:
                yield fault

    def _companions(self, rsc: Resource, node: Node) -> list[Resource]:
        """Return the resources that start with `rsc`. Later members of its group count, because portblock opens a port last."""
        return [*self._order.awaited(rsc, node), *primitives(rsc.outermost_parent())]

    def _edits(self, rsc: Resource, node: Node) -> Iterator[Finding]:
        """Yield a fault for a file that has changed since the resource last started on `node`, or on a node that runs it.

        An edit where it runs counts too, because the file may move with the resource, or the same edit may be due on `node`.
        """
        top = rsc.outermost_parent()
        for place in (node, *(place for each in self._instances[rsc.xml_id] for place in each.active_nodes)):
            if (result := self._readiness_result(rsc, place)) and result.edited:
                text = f"{result.edited} has changed on {place.name} since {rsc.xml_id} last started there"
                # A drill does not restart a plain clone. Name one node, because a broken edit would stop every instance.
                restart = f"crm_resource --restart -r {quoted(top.xml_id)} -N {quoted(place.name)}"
                remedy = "" if top.clone is None or top.promotable else restart
                yield obstacle(Impact.UNPROVEN, EDITED_CODE, text, "crm doctor" if result.is_newly_invalid else remedy)
                return

    def _failed_health_check_faults(self, rsc: Resource, node: Node) -> Iterator[Finding]:
        """Yield a fault for each health check that fails on `node` but succeeds where the resource runs now.

        Only the health checks that the resource's location rules refer to are considered.
        """
        for check in self.checks.checks_used_by_location_rules(rsc):
            if not self.checks.does_check_fail_on(check, node) or not any(map(check.succeeds_on, rsc.active_nodes)):
                continue
            if check.is_ping:
                text = f"{node.name} reaches none of the hosts that {check.resource} pings"
                yield obstacle(Impact.WOULD_FAIL, "readiness.ping", text, f"check the cables and routes of {node.name}")
            else:
                text = f"its check {check.resource} fails on {node.name}"
                yield obstacle(Impact.WOULD_FAIL, HEALTH_CHECK_FAILED_CODE, text, f"repair what it checks on {node.name}")

    def _readiness_faults(self, rsc: Resource, node: Node) -> Iterator[Finding]:
        result = self._readiness_result(rsc, node)
        if result is None:
            return
        places = [*rsc.active_nodes, *(place for each in self._instances[rsc.xml_id] for place in each.active_nodes)]
        is_running = node in places
        holder = next((place for place in places if place is not node), None)
        held = None if holder is None else self._readiness_result(rsc, holder)
        yield from readiness_faults.faults_needing_no_comparison(
            result, held, rsc, node.name, self.cluster.now_s, is_running=is_running
        )
        if holder is None or held is None:
            return
        yield from readiness_faults.closed_port_faults(result, held, node.name)
        if is_running:
            return
        is_comparable = self._checksum_key_id(holder) == self._checksum_key_id(node)
        has_shared_files = bool(result.user_ids) and any(
            each.agent[2] == "Filesystem" for each in readiness_plan.resource_dependencies(rsc)
        )
        must_match = listed_words(rsc.meta, readiness_plan.READINESS_FILES_SETTING)
        faults = [
            *readiness_faults.file_faults(result, held, node.name, holder.name, must_match, is_comparable=is_comparable),
            *readiness_faults.file_access_faults(result, held, node.name, holder.name),
            *readiness_faults.user_account_faults(result, held, node.name, holder.name, has_shared_files=has_shared_files),
            *readiness_faults.routing_faults(result, held, node.name, holder.name),
            *readiness_faults.unbindable_port_faults(result, held, node.name, self._ports_of_related_resources(rsc, node)),
        ]
        taken = readiness_faults.listener_faults(held.listeners, self._rival_listeners(rsc, node, holder, held), node.name)
        faults += [fault for fault in taken if fault not in faults]
        yield from faults
        # A fatal fault usually makes the agent's `validate-all` fail too, and should not be reported twice.
        # So compare the two nodes' `validate-all` results only if there is no fatal fault.
        if all(fault.impact is not Impact.WOULD_FAIL for fault in faults):
            yield from readiness_faults.agent_validation_faults(result, held, node.name)

    def _checksum_key_id(self, node: Node) -> str:
        report = self._reports[node.name]
        return "" if report is None else report.key_id

    def _rival_listeners(self, rsc: Resource, node: Node, holder: Node, held: ResourceResult) -> list[Listener]:
        """Return the sockets on `node` that would still be there when `rsc` starts, and beside which it does not run now."""
        standby, active = self._reports[node.name], self._reports[holder.name]
        if standby is None or active is None:
            return []
        harmless = {*active.listeners} - {*held.listeners}
        # The report of a node that has just stopped the resource may still list its sockets.
        own = self._readiness_result(rsc, node)
        harmless.update(own.listeners if own is not None else ())
        harmless.update(each for result in self._results_of_related_resources(rsc, node) for each in result.listeners)
        ports = self._ports_of_related_resources(rsc, node)
        return [each for each in standby.listeners if each not in harmless and each.port not in ports]

    def _ports_of_related_resources(self, rsc: Resource, node: Node) -> set[int]:
        return {port.number for result in self._results_of_related_resources(rsc, node) for port in result.ports}

    def _results_of_related_resources(self, rsc: Resource, node: Node) -> list[ResourceResult]:
        """Return the results on `node` of the resources related to `rsc`.

        Related resources are those that `rsc` depends on, and those that must not run on the same node as `rsc`.
        """
        related = readiness_plan.resource_dependencies(rsc)
        for colocation in (*rsc.outermost_parent().this_with, *rsc.outermost_parent().with_this):
            if colocation.score < 0:
                related += [*primitives(colocation.primary), *primitives(colocation.dependent)]
        results = [self._readiness_result(each, node) for each in related if each is not rsc]
        return [result for result in results if result is not None]

    def _drill_failure_obstacles(self, rsc: Resource, node: Node) -> Iterator[Finding]:
        """Yield an obstacle if the resource failed on `node` in the last failover test (`crm drill`).

        The failure no longer counts once the resource has been started or stopped successfully on that node.
        """
        attribute = FAILED_DRILL_ATTRIBUTE_PREFIX + rsc.xml_id
        second, _, text = node.attrs.get(attribute, "").partition(" ")
        if not second.isdecimal():
            return
        history = readiness_plan.operation_history_on_node(self.cluster, rsc, node)
        if any(entry.task in ("start", "stop") and not entry.rc and entry.last_change_s > int(second) for entry in history):
            return
        remedy = f"repair the cause, then run: crm drill {quoted(rsc.xml_id)}"
        yield obstacle(Impact.WOULD_FAIL, DRILL_FAILED_CODE, f"its drill to {node.name} failed: {text}", remedy)

    def _is_replica_lagging(self, rsc: Resource, node: Node) -> bool:
        """Return True if the attributes that the database's agent sets show that the replica on the node lacks data."""
        if rsc.agent[2] == "redis":
            return False  # Its readiness test says this more precisely.
        if node.attrs.get(rsc.xml_id + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX) == "0":
            return True
        if rsc.agent[2] == "pgsql":
            return node.attrs.get(rsc.xml_id + DATA_STATUS_SUFFIX) == DISCONNECTED
        if rsc.agent[2] == DRBD_AGENT[2]:
            lowest = lowest_score_of_mirror(rsc_params(self.cluster, rsc, node), len(rsc.outermost_parent().children))
            score = node.attrs.get(f"master-{rsc.xml_id}", "")
            return score.isdecimal() and int(score) < lowest
        return False


def _with_subject(finding: Finding, rsc: Resource, node: Node) -> Finding:
    """Complete an obstacle with its subject and its state. Without a remedy of its own, it gets a drill as the advice."""
    name, phrase = rsc.xml_id, _PHRASE_BY_IMPACT[finding.impact]
    if finding.code in _NODE_LOSS_PROBLEM_CODES:
        name = f"the database behind {name}" if rsc.agent == HEALTH_CHECK_AGENT else name
        phrase = "would not survive the loss of" if finding.impact is Impact.WOULD_FAIL else "would lose data without"
    elif finding.impact is Impact.WOULD_FAIL and node in rsc.active_nodes:
        phrase = "is at risk on"
    advice = finding.advice if finding.advice.first else Advice(f"crm drill {quoted(rsc.xml_id)}")
    return finding._replace(state=f"{name} {phrase} {node.name}", advice=advice, resource=rsc.xml_id, node=node.name)


def no_readiness_results_text(resource: str, node: str) -> str:
    return f"{node} has not tested {resource} yet ({READINESS_TEST_COMMAND})"
