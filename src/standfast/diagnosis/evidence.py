"""Collects the evidence on whether a resource would work if it failed over to a given node.

The failure prediction (failure_proof.py) and the findings of `crm doctor` both use this module, so they cannot disagree. All
evidence is in the CIB: the operation history, the nodes' readiness reports, the agents' attributes and failed drills.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.node_attributes import FAILED_DRILL_ATTRIBUTE_PREFIX, READINESS_ATTRIBUTE, REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.quoting import quoted
from standfast.diagnosis import readiness_faults, readiness_plan
from standfast.diagnosis.explain.explain_resource import SchedulerInput, run_scheduler
from standfast.diagnosis.followed_checks import ClusterCheckResources
from standfast.diagnosis.readiness_faults import CERTIFICATE_EXPIRED_CODE, PORT_CLOSED_CODE, ObstacleSeverity, ReadinessFault
from standfast.diagnosis.readiness_report import ProblemCode, ReadinessReport, ResourceResult, decode_report
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Node, Resource
from standfast.scheduler.cluster_options import Role

READINESS_TEST_COMMAND = "crm cluster readiness"
DRILL_FAILED_REPORT_CODE = "readiness.drill"
HEALTH_CHECK_FAILED_REPORT_CODE = "readiness.check"
_NODE_LOSS_PROBLEM_CODES = (ProblemCode.LOSS_ENDS_SERVICE, ProblemCode.LOSS_LOSES_DATA)
_RUNNING_INSTANCE_FAULT_CODES = (
    *(PORT_CLOSED_CODE, CERTIFICATE_EXPIRED_CODE, "readiness.command"),
    *(ProblemCode.REPLICA_UNUSABLE, ProblemCode.REPLICATION_UNKNOWN),
)
"""The codes of the faults that keep an already running clone instance from serving clients.

Other faults matter only for a start or a promotion.
"""
_DRBD_IN_SYNC_SCORE = 10_000
"""The promotion score that DRBD's agent sets by default on a node that is up to date and connected."""


_PHRASE_BY_SEVERITY = {
    ObstacleSeverity.FAILS: "would not work on",
    ObstacleSeverity.LOSES_DATA: "would lose data on",
    ObstacleSeverity.DOUBT: "may not work on",
    ObstacleSeverity.WARNING: "will soon not work on",
}


class TakeoverObstacle(NamedTuple):
    """One reason why a resource might not work on a node if it failed over there. `text` describes it and names the node."""

    weight: ObstacleSeverity
    code: str
    resource: str
    node: str
    text: str
    remedy: str


class TakeoverEvidence:
    """Tells, from one CIB, whether each resource and fence device would work on each node after a failover.

    The CIB must be the real one. A simulated CIB contains operations that never ran.
    """

    def __init__(self, scheduler_input: SchedulerInput) -> None:
        self.cluster = run_scheduler(scheduler_input).cluster
        self._instances = readiness_plan.instances_by_id(self.cluster)
        self.checks = ClusterCheckResources(self.cluster, self._instances)
        self._reports = {node.name: decode_report(node.attrs.get(READINESS_ATTRIBUTE, "")) for node in self.cluster.nodes}
        self._objections: dict[tuple[str, str], list[TakeoverObstacle]] = {}

    def readiness_report_of(self, node: str) -> ReadinessReport | None:
        return self._reports.get(node)

    def find_instance_of_primitive(self, resource: str) -> Resource | None:
        """Return an instance of the primitive, preferably a running one, or None if it is not configured."""
        copies = self._instances.get(resource, [])
        return max(copies, key=lambda rsc: rsc.role, default=None)

    def obstacles_on_node(self, resource: str, node_name: str) -> list[TakeoverObstacle]:
        """Return the reasons why the resource might not work on the node after a failover, the most serious first."""
        return [each for each in self._all_obstacles_on_node(resource, node_name) if each.code not in _NODE_LOSS_PROBLEM_CODES]

    def obstacles_to_serving_more_clients(self, resource: str, node_name: str) -> list[TakeoverObstacle]:
        """Return the reasons why the node's running clone instance could not serve the clients of an instance that is lost."""
        return [each for each in self._all_obstacles_on_node(resource, node_name) if each.code in _RUNNING_INSTANCE_FAULT_CODES]

    def database_risks_if_node_is_lost(self, node_name: str) -> Iterator[TakeoverObstacle]:
        """Yield the reasons why a database would lose data or stop serving if the node `node_name` were lost.

        These reasons apply even if every resource could move to another node.

        A database may run outside the cluster and only be watched by a health check. Its problems are then reported for the
        resources whose location rules use that check.
        """
        report = self._reports.get(node_name)
        checks = {each.resource: each for each in self.checks.checks}
        for name in () if report is None else [name for name, result in report.results.items() if result.problems]:
            for obstacle in self._all_obstacles_on_node(name, node_name):
                if obstacle.code not in (*_NODE_LOSS_PROBLEM_CODES, ProblemCode.REPLICATION_UNKNOWN):
                    continue
                followers = [
                    other
                    for other, (rsc, *_) in self._instances.items()
                    if checks.get(name) in self.checks.checks_used_by_location_rules(rsc)
                ]
                yield from (obstacle._replace(resource=each) for each in followers or [name])

    def lacks_readiness_results(self, resource: str, node_name: str) -> bool:
        """Return True if the node could test whether it can run the resource, but has not tested the current configuration."""
        rsc = self.find_instance_of_primitive(resource)
        node = self.cluster.find_node(node_name)
        if rsc is None or node is None:
            return False
        return readiness_plan.are_readiness_tests_enabled(rsc, node) and self._readiness_result(rsc, node) is None

    def _all_obstacles_on_node(self, resource: str, node_name: str) -> list[TakeoverObstacle]:
        if (resource, node_name) not in self._objections:
            rsc = self.find_instance_of_primitive(resource)
            node = self.cluster.find_node(node_name)
            found = (
                [] if rsc is None or node is None else sorted(self._collect_obstacles(rsc, node), key=lambda each: each.weight)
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
            if objection.weight == ObstacleSeverity.DOUBT:
                return f"{objection.text} (crm doctor)"
        result = self._readiness_result(rsc, node)
        is_testable = readiness_plan.are_readiness_tests_enabled(rsc, node)
        has_run = result is not None and result.has_run
        has_run = has_run or any(
            readiness_plan.has_run_with_current_parameters(self.cluster, each, node) for each in self._instances[resource]
        )
        if rsc.fence_device and is_testable:
            # A fence device counts as tried even if it never ran on this node.
            # Starting a device only logs in to it, and `crm cluster readiness` tests the same login.
            has_run = True
        if not has_run and self.checks.must_follow_elected_leader(rsc):
            return f"{resource} has never run on {node_name} (switch the leader over once)"
        if not has_run:
            return f"{resource} has never run on {node_name} (crm drill {quoted(resource)})"
        if is_testable and result is None:
            return no_readiness_results_text(resource, node_name)
        if (
            rsc.agent[2] == "mysql"
            and rsc.role == Role.PROMOTED
            and resource + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX not in node.attrs
        ):
            return f"nothing watches the replication of {resource} on {node_name} (crm verify)"
        return ""

    def all_obstacles(self) -> Iterator[TakeoverObstacle]:
        """Yield every known reason why a running resource or a fence device might not work on an online node that may run it."""
        for name, copies in self._instances.items():
            if not (copies[0].fence_device or any(rsc.active_nodes for rsc in copies)):
                continue
            for node in self.cluster.nodes:
                if node.online and readiness_plan.could_take_over(copies[0], node, self.checks):
                    yield from self._all_obstacles_on_node(name, node.name)

    def unvalidated_config_file_edits(self, resource: str) -> Iterator[tuple[str, str]]:
        """Yield (node, path) for each configuration file that was edited after the resource started on that node.

        A file is left out if the agent has validated the edited configuration successfully.
        """
        for rsc in self._instances.get(resource, ()):
            for node in rsc.active_nodes:
                if (result := self._readiness_result(rsc, node)) and result.edited:
                    yield node.name, result.edited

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

    def _collect_obstacles(self, rsc: Resource, node: Node) -> Iterator[TakeoverObstacle]:
        yield from self._drill_failure_obstacles(rsc, node)
        if rsc.role == Role.PROMOTED and node not in rsc.active_nodes and self._is_replica_lagging(rsc, node):
            text = f"its replica on {node.name} is behind"
            yield TakeoverObstacle(
                ObstacleSeverity.LOSES_DATA, ProblemCode.REPLICA_BEHIND, rsc.xml_id, node.name, text, "see docs/databases.md"
            )
        for weight, code, text, remedy in (*self._failed_health_check_faults(rsc, node), *self._readiness_faults(rsc, node)):
            yield TakeoverObstacle(weight, code, rsc.xml_id, node.name, text, remedy)

    def _failed_health_check_faults(self, rsc: Resource, node: Node) -> Iterator[ReadinessFault]:
        """Yield a fault for each health check that fails on `node` but succeeds where the resource runs now.

        Only the health checks that the resource's location rules refer to are considered.
        """
        for check in self.checks.checks_used_by_location_rules(rsc):
            if not self.checks.does_check_fail_on(check, node) or not any(map(check.succeeds_on, rsc.active_nodes)):
                continue
            if check.is_ping:
                text = f"{node.name} reaches none of the hosts that {check.resource} pings"
                yield ObstacleSeverity.FAILS, "readiness.ping", text, f"check the cables and routes of {node.name}"
            else:
                text = f"its check {check.resource} fails on {node.name}"
                yield ObstacleSeverity.FAILS, HEALTH_CHECK_FAILED_REPORT_CODE, text, f"repair what it checks on {node.name}"

    def _readiness_faults(self, rsc: Resource, node: Node) -> Iterator[ReadinessFault]:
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
        faults = [
            *readiness_faults.file_faults(result, held, node.name, holder.name, is_comparable=is_comparable),
            *readiness_faults.file_access_faults(result, held, node.name, holder.name),
            *readiness_faults.user_account_faults(result, held, node.name, holder.name, has_shared_files=has_shared_files),
            *readiness_faults.routing_faults(result, held, node.name, holder.name),
            *readiness_faults.unbindable_port_faults(result, held, node.name, self._ports_of_related_resources(rsc, node)),
        ]
        yield from faults
        # A fatal fault usually makes the agent's `validate-all` fail too, and should not be reported twice.
        # So compare the two nodes' `validate-all` results only if there is no fatal fault.
        if all(weight != ObstacleSeverity.FAILS for weight, *_ in faults):
            yield from readiness_faults.agent_validation_faults(result, held, node.name)

    def _checksum_key_id(self, node: Node) -> str:
        report = self._reports[node.name]
        return "" if report is None else report.key_id

    def _ports_of_related_resources(self, rsc: Resource, node: Node) -> set[int]:
        """Return the TCP ports on `node` that belong to resources related to `rsc`.

        Related resources are those that `rsc` depends on, and those that must not run on the same node as `rsc`.
        """
        related = readiness_plan.resource_dependencies(rsc)
        for colocation in (*rsc.outermost_parent().this_with, *rsc.outermost_parent().with_this):
            if colocation.score < 0:
                related += [colocation.primary, colocation.dependent]
        results = [self._readiness_result(each, node) for each in related if each is not rsc]
        return {port.number for result in results if result is not None for port in result.ports}

    def _drill_failure_obstacles(self, rsc: Resource, node: Node) -> Iterator[TakeoverObstacle]:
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
        yield TakeoverObstacle(
            ObstacleSeverity.FAILS,
            DRILL_FAILED_REPORT_CODE,
            rsc.xml_id,
            node.name,
            f"its drill to {node.name} failed: {text}",
            remedy,
        )

    def _is_replica_lagging(self, rsc: Resource, node: Node) -> bool:
        """Return True if the attributes that the database's agent sets show that the replica on the node lacks data."""
        if node.attrs.get(rsc.xml_id + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX) == "0":
            return True
        if rsc.agent[2] == "pgsql":
            return node.attrs.get(f"{rsc.xml_id}-data-status") == "DISCONNECT"
        if rsc.agent[2] == "drbd" and "adjust_master_score" not in rsc_params(self.cluster, rsc, node):
            score = node.attrs.get(f"master-{rsc.xml_id}", "")
            return score.isdecimal() and int(score) < _DRBD_IN_SYNC_SCORE
        return False


def no_readiness_results_text(resource: str, node: str) -> str:
    return f"{node} has not tested {resource} yet ({READINESS_TEST_COMMAND})"


def takeover_obstacles_to_json(evidence: TakeoverEvidence) -> tuple[dict[str, Any], ...]:
    """Return, as JSON, all known reasons why a resource might not work after a failover, the most serious first.

    cluster_findings.py reads this format.
    """
    found = []
    for each in sorted(evidence.all_obstacles(), key=lambda each: each.weight):
        rsc = evidence.find_instance_of_primitive(each.resource)
        if each.code in _NODE_LOSS_PROBLEM_CODES:
            state = "would not survive the loss of" if each.weight == ObstacleSeverity.FAILS else "would lose data without"
        elif each.weight == ObstacleSeverity.FAILS and rsc is not None and each.node in [node.name for node in rsc.active_nodes]:
            state = "is at risk on"
        else:
            state = _PHRASE_BY_SEVERITY[each.weight]
        subject = {"code": each.code, "resource": each.resource, "node": each.node}
        is_check = rsc is not None and rsc.agent == HEALTH_CHECK_AGENT
        name = f"the database behind {each.resource}" if is_check and each.code in _NODE_LOSS_PROBLEM_CODES else each.resource
        found.append({**subject, "what": f"{name} {state} {each.node}", "why": each.text, "remedy": each.remedy})
    return tuple(found)
