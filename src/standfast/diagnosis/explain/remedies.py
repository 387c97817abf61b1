"""Recommends the least invasive remedy that works, and predicts which services it interrupts.

Each cause of an explanation suggests a step. The step is applied to a copy of the CIB, and a forecast (what_if.py)
shows whether the service would run and what else would move. The recommended commands therefore work verbatim, provided
that the agents succeed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy
from dataclasses import replace
from enum import IntEnum
from typing import NamedTuple

from lxml import etree

from standfast.base.agent_output import output_in_reason
from standfast.base.cluster_status import RESTARTED_MANAGER_ORIGIN
from standfast.base.exit_reasons import ReasonCode
from standfast.base.primitive_settings import parameters_of
from standfast.base.quoting import quoted
from standfast.diagnosis.explain import suggested_changes
from standfast.diagnosis.explain.database_advice import advice_for_locked_server
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explain_resource import (
    BOOTED_ALONE_CAUSE_CODE,
    FAILED_OPERATION_CAUSE_CODES,
    SchedulerInput,
    configured_resource_ids,
    explain_from_scheduler_run,
    run_scheduler,
)
from standfast.diagnosis.explain.explanation import (
    BLOCKED_CAUSE_CODE,
    NO_FENCING_ADVICE,
    NON_CLUSTER_HOST_NOTE,
    UNPROMOTED_CAUSE_CODE,
    Advice,
    Cause,
    CibEditFunction,
    Explanation,
    ExplanationClause,
    OutageHeadline,
    join_clauses,
)
from standfast.diagnosis.explain.what_if import HypotheticalEvent, ResourceForecast, forecast_cluster_reaction
from standfast.scheduler import injected_events
from standfast.scheduler.actions.operation_settings import find_op_config
from standfast.scheduler.cluster_model import FailedOperation, Resource, primitives, walk_resources
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.unpack.history_entries import NOT_INSTALLED, RC_NOT_INSTALLED, TIMEOUT

REMEDY_SIMULATIONS_PER_STATUS_MAX = 16
"""The maximum number of remedies that are simulated for one status report. It is low because the web interface asks for the
status after every change.
"""
SIMULATION_COST_PER_STATUS_MAX = 800
"""The upper limit for (simulated remedies x nodes x primitives) in one status report.

Simulating a remedy costs more in a larger cluster, so a larger cluster gets fewer simulations.
"""
RESOURCES_NAMED_IN_SUMMARY_MAX = 4
SUGGESTED_TIMEOUT_S_MIN = 60
"""The shortest timeout to suggest after an operation has timed out, since its real duration is unknown."""


class RemedyInvasiveness(IntEnum):
    """How invasive a remedy is. Less invasive remedies are tried first."""

    COMMAND = 0
    BY_HAND = 1
    ANOTHER_HOST = 2
    DELETION = 3
    LAST_RESORT = 4


class _RemedyStep(NamedTuple):
    """The remedy for one cause of a problem.

    `edit` makes the same change in a copy of the CIB, so that the scheduler can predict the result. If it is None, no
    prediction is possible.
    """

    effort: RemedyInvasiveness
    advice: Advice
    edit: CibEditFunction | None = None


class Advisor:
    """Finds causes and remedies for the problems in one CIB.

    The result of a remedy is predicted by simulating it with the scheduler. At most REMEDY_SIMULATIONS_PER_STATUS_MAX remedies
    are simulated, fewer in a large cluster, and none in a very large one. Advice that was not simulated has no `outcome`.
    """

    def __init__(self, scheduler_input: SchedulerInput) -> None:
        self._question = scheduler_input
        self._ask = run_scheduler(scheduler_input)
        self._cluster = self._ask.cluster
        self._names = frozenset(configured_resource_ids(self._cluster))
        size = len(self._cluster.nodes) * sum(not rsc.children for rsc in walk_resources(self._cluster.resources))
        self._trials = min(REMEDY_SIMULATIONS_PER_STATUS_MAX, SIMULATION_COST_PER_STATUS_MAX // max(1, size))
        self._tried: dict[tuple[Advice, ...], tuple[Advice, Sequence[ResourceForecast]]] = {}

    def why_unavailable(self, resource_id: str) -> list[ExplanationClause]:
        """Return why the resource is not running or not promoted."""
        part = self._explain_unavailable_primitive(resource_id)
        is_unled = any(cause.code == UNPROMOTED_CAUSE_CODE for cause in part.causes)
        if part.nodes and not is_unled and (nodes := self._nodes_of_coming_promotions(part.resource)):
            return [ExplanationClause(f"it is about to be promoted on {english_list(nodes)}")]
        return (replace(part, target="", places=()) if is_unled else part).main_outage_reasons()

    def _nodes_of_coming_promotions(self, instance_id: str) -> list[str]:
        """Return the nodes on which the clone of this instance is planned to have a primary."""
        instance = next(each for each in walk_resources(self._cluster.resources) if each.id == instance_id)
        chosen = (leaf.assigned for leaf in primitives(instance.outermost_parent()) if leaf.next_role == Role.PROMOTED)
        return sorted({node.name for node in chosen if node is not None})

    def advise_on_outage(self, resource_id: str) -> tuple[OutageHeadline, str, Advice]:
        """Return the main cause, further details and advice for a resource that is down or not promoted."""
        if resource_id not in self._names:
            return OutageHeadline(), "", Advice()
        part, why = self._explain_unavailable_primitive(resource_id), self.why_unavailable(resource_id)
        is_unled = any(cause.code == UNPROMOTED_CAUSE_CODE for cause in part.causes)
        if part.target and not is_unled:
            return OutageHeadline(), join_clauses(why), Advice()
        offered = {step.advice: step for step in self._remedy_steps(part, {resource_id})}
        steps = sorted(offered.values(), key=lambda step: step.effort)
        cause = self._root_cause(part, {resource_id})
        details = join_clauses(clause for clause in why if clause.text() not in cause.clauses)
        if part.causes and part.causes[0].code == BOOTED_ALONE_CAUSE_CODE:
            # Starting the peer would always win the simulation, but the peer may be away for repair.
            return cause, details, Advice(part.causes[0].remedy)
        return cause, details, self._least_invasive_remedy(steps, resource_id, is_unled=is_unled)

    def advise_on_failure(self, resource_id: str) -> Advice:
        """Return advice for the resource's failed operations."""
        rsc = next((each for each in walk_resources(self._cluster.resources) if resource_id in (each.id, each.xml_id)), None)
        return Advice() if rsc is None else self._simulate_remedy_steps([self._remedy_after_failure(rsc)])[0]

    def advise_ending_standby_or_maintenance(self, node_name: str, state: str, command: str) -> Advice:
        """Return advice to end standby or maintenance by running `command`, with the predicted result.

        `state` names the node attribute to turn off on `node_name`. If `node_name` is empty, `state` names a cluster option.
        """
        edit = (
            suggested_changes.set_node_attribute(node_name, state, "false")
            if node_name
            else suggested_changes.set_option(state, "false")
        )
        advice = self._simulate_remedy_steps([_RemedyStep(RemedyInvasiveness.COMMAND, Advice(commands=(command,)), edit)])[0]
        unseen = "; whatever died meanwhile is recovered, which may restart or move its group"
        return advice._replace(outcome=advice.outcome + unseen) if advice.outcome and state != "standby" else advice

    def advise_on_lost_nodes(self) -> tuple[str, Advice]:
        """Return why lost nodes have not been fenced, and advice on how to proceed without fencing them."""
        if self._cluster.have_fencing:
            return "", self._simulate_remedy_steps([self._remedy_by_confirming_power_off(None)])[0]
        why = "fencing is on (stonith-enabled=true) and no fencing device is configured"
        return why, self._simulate_remedy_steps(
            [self._remedy_by_confirming_power_off(suggested_changes.set_option("stonith-enabled", "false"))]
        )[0]

    def services_interrupted_by_failback(self, node_names: Sequence[str]) -> tuple[str, ...]:
        """Return the services that would be interrupted by failing back when these nodes rejoin."""
        steps = [self._remedy_by_starting_node(name) for name in node_names if self._cluster.find_node(name) is not None]
        return self._simulate_remedy_steps(steps)[0].interrupts if steps else ()

    def was_manager_restarted(self, node: str) -> bool:
        """Return True if the cluster manager process on `node` was restarted.

        After such a restart, it is normal for a probe to find a resource already running: the previous process started it.
        """
        path = "status/node_state[@uname=$node]/lrm[@crm-debug-origin=$origin]"
        return bool(self._question.root.xpath(path, node=node, origin=RESTARTED_MANAGER_ORIGIN))

    def is_banned_from_node(self, resource_id: str, node: str) -> bool:
        """Return True if the configuration bans the resource from the node, so that it need not be installed there."""
        if resource_id not in self._names:
            return True
        places = [
            place
            for place in explain_from_scheduler_run(self._question, self._ask, resource_id, trials_max=0)[0].places
            if place.node == node
        ]
        return not places or any(cause.code in ("why.banned", "why.not-opted-in") for cause in places[0].causes)

    def _explain_unavailable_primitive(self, resource_id: str) -> Explanation:
        parts = explain_from_scheduler_run(self._question, self._ask, resource_id, trials_max=0)
        unled = [part for part in parts if any(cause.code == UNPROMOTED_CAUSE_CODE for cause in part.causes)]
        return (unled or [part for part in parts if not part.nodes] or [*parts])[0]

    def _root_cause(self, explanation: Explanation, visited: set[str]) -> OutageHeadline:
        """Return the root cause of a resource's outage.

        If the resource waits for another resource, look for the cause there. `visited` holds the ids of the
        resources already examined.
        """
        of_active_resource = (UNPROMOTED_CAUSE_CODE, BLOCKED_CAUSE_CODE)
        causes = [cause for cause in explanation.causes if cause.code in of_active_resource or not explanation.target]
        if not causes:
            return OutageHeadline() if explanation.target else explanation.why_no_node_can_run_it()
        first = causes[0]
        if first.blames and first.blames not in visited:
            deeper = self._root_cause(self._explain_unavailable_primitive(first.blames), {*visited, first.blames})
            if deeper.clauses:
                return deeper
        return OutageHeadline.of(first.brief or first.what, first.failure)

    # ---- remedies for each cause -------------------------------------------------------------------------------------

    def _remedy_steps(self, explanation: Explanation, visited: set[str]) -> Iterator[_RemedyStep]:
        """Yield a remedy for each cause of a resource's outage, including the causes in the resources that it depends on."""
        rsc = next(each for each in walk_resources(self._cluster.resources) if each.id == explanation.resource)
        is_failed = bool(self._failed_operations(rsc))
        for cause in (*explanation.causes, *(cause for place in explanation.places for cause in place.causes)):
            if cause.blames and cause.blames not in visited:
                visited.add(cause.blames)
                yield from self._remedy_steps(self._explain_unavailable_primitive(cause.blames), visited)
            if cause.code in FAILED_OPERATION_CAUSE_CODES and is_failed:
                yield self._remedy_after_failure(rsc)
            elif cause.remedy and cause.code not in FAILED_OPERATION_CAUSE_CODES:
                yield from self._remedy_for_cause(cause)

    def _remedy_for_cause(self, cause: Cause) -> Iterator[_RemedyStep]:
        node = self._cluster.find_node(cause.node) if cause.node else None
        if cause.code in ("why.no-fence-device", "why.unclean"):
            yield self._remedy_by_confirming_power_off(cause.edit)
        elif cause.code == "why.offline" and node is not None and not node.is_remote:
            yield self._remedy_by_starting_node(node.name)
        # Do not suggest deleting a constraint that tests a node attribute: it keeps the service off unhealthy nodes.
        elif attributes := self._node_attributes_in_constraint(cause.source):
            first = f"repair what sets the node attribute {english_list(attributes)}; the service then starts by itself"
            advice = Advice(first, no_command=f"without {cause.source} it would start on a node that fails the check")
            yield _RemedyStep(RemedyInvasiveness.BY_HAND, advice, cause.edit)
        elif cause.guarded_command is not None:
            condition, command = cause.guarded_command
            first = f"make sure that {condition}, or name that node instead: the others will discard what it lacks"
            yield _RemedyStep(RemedyInvasiveness.LAST_RESORT, Advice(first, (command,)), cause.edit)
        elif cause.code == "why.ticket":
            yield _RemedyStep(
                RemedyInvasiveness.BY_HAND, Advice("make sure that no other site holds the ticket", (cause.remedy,)), cause.edit
            )
        elif cause.edit is not None and cause.code != "why.health":
            effort = RemedyInvasiveness.DELETION if cause.deletes_constraint else RemedyInvasiveness.COMMAND
            yield _RemedyStep(effort, Advice(commands=(cause.remedy,)), cause.edit)
        elif cause.code != "why.offline" or node is not None:
            yield _RemedyStep(RemedyInvasiveness.BY_HAND, Advice(cause.remedy), cause.edit)

    def _remedy_by_confirming_power_off(self, disable_fencing: CibEditFunction | None) -> _RemedyStep:
        """Return the remedy in which an administrator confirms that the lost nodes are powered off.

        If `disable_fencing` is given, the remedy also advises turning fencing off. That argument is the CIB edit that does so.
        """
        lost = [each.name for each in self._cluster.nodes if each.unclean and not each.online]
        first = [f"make sure that {name} is powered off, or its services will run twice" for name in lost]
        commands = [f"crm node clearstate {quoted(name)}" for name in lost]
        edits = [suggested_changes.confirm_node_down(name) for name in lost]
        if disable_fencing is not None:
            first.append(NO_FENCING_ADVICE.first)
            commands += NO_FENCING_ADVICE.commands
            edits.append(disable_fencing)
        advice = Advice(
            "; ".join(first), tuple(commands), absent_nodes=frozenset(lost), is_about_fencing=disable_fencing is not None
        )
        return _RemedyStep(RemedyInvasiveness.BY_HAND, advice, suggested_changes.combine_edits(*edits))

    def _node_attributes_in_constraint(self, constraint: str) -> list[str]:
        """Return the node attributes that a constraint's rules test, except built-in ones such as #uname."""
        element = self._cluster.ids.get(constraint)
        names = [] if element is None else [each.get("attribute") or "#" for each in element.iter("expression")]
        return sorted({name for name in names if not name.startswith("#")})

    def _remedy_by_starting_node(self, node_name: str) -> _RemedyStep:
        start = f"crm cluster start {quoted(node_name)}"
        advice = Advice(f"make sure that {node_name} is up", (start,), absent_nodes=frozenset({node_name}))
        return _RemedyStep(RemedyInvasiveness.ANOTHER_HOST, advice, lambda root: self._mark_node_online(root, node_name))

    def _mark_node_online(self, root: etree._Element, node_name: str) -> None:
        if not any(node.name == node_name and node.unclean for node in self._cluster.nodes):
            # The offline node runs no resources any more, so erase its old status before simulating its return.
            injected_events.mark_node_offline(root, node_name)
        injected_events.inject_node_online(root, node_name)
        members = [node for node in self._question.unpack(root).nodes if node.kind == "member"]
        if 2 * sum(node.online for node in members) > len(members):
            root.set("have-quorum", "1")

    def _failed_operations(self, rsc: Resource) -> list[FailedOperation]:
        """Return the resource's failures, oldest first but with failed stops last.

        Probes that returned "not installed" are included, although the scheduler does not list them as failures.
        """
        found = [failure for failure in self._cluster.failures if failure.rsc.xml_id == rsc.xml_id]
        for (name, resource), entries in self._cluster.history.items():
            if resource.partition(":")[0] == rsc.xml_id and (node := self._cluster.find_node(name)) is not None:
                found += [FailedOperation(entry, node, rsc) for entry in entries if entry.is_probe_failure_treated_as_stopped]
        return sorted(found, key=lambda failure: (failure.entry.task == "stop", failure.entry.last_change_s))

    def _remedy_after_failure(self, rsc: Resource) -> _RemedyStep:
        failures = self._failed_operations(rsc)
        well = [each for each in walk_resources(self._cluster.resources) if each.xml_id == rsc.xml_id and not each.failed]
        edit = suggested_changes.clean_up_resource(rsc.id, running=[node.name for each in well for node in each.active_nodes])
        cleanup = f"crm resource cleanup {rsc.xml_id}"
        if not failures:
            return _RemedyStep(RemedyInvasiveness.COMMAND, Advice(commands=(cleanup,)), edit)
        entry, nodes = failures[-1].entry, english_list(sorted({failure.node.name for failure in failures}))
        reason, nic = entry.exit_reason or "", parameters_of(rsc.xml).get("nic")
        if locked := advice_for_locked_server(failures[-1]):
            advice = locked
        elif ReasonCode.IN_USE in entry.parsed_exit_reason.codes:
            first = "give the other host another address, or switch it off; the service then starts by itself"
            # Another host is using the failover IP's address.
            # Once that conflict ends, the failover IP starts on the first node that finds the address free.
            # The running members of its group then move to that node, which interrupts them.
            following = tuple(leaf.id for leaf in primitives(rsc.outermost_parent()) if leaf.active_nodes)
            advice = Advice(first, interrupts=following, no_command=NON_CLUSTER_HOST_NOTE)
        elif entry.task == "stop":
            advice = Advice(f"stop {rsc.xml_id} by hand on {failures[-1].node.name}, or remove what keeps it busy", (cleanup,))
        elif entry.status == TIMEOUT:
            first = f"check on {nodes} that the {entry.task} of {rsc.xml_id} is only slow, and does not hang"
            advice = Advice(first, (_command_to_increase_timeout(rsc, failures[-1]), cleanup))
        elif nic and nic in reason and not any(each.active_nodes for each in well):
            first = f"create {nic} on {nodes}, or let the address find its interface by the routing table"
            advice = Advice(first, (f"crm resource param {rsc.xml_id} delete nic", cleanup))
        elif nic and nic in reason:
            advice = Advice(f"create {nic} on {nodes}", (cleanup,))
        elif entry.status == NOT_INSTALLED or (entry.rc == RC_NOT_INSTALLED and entry.task == "monitor"):
            advice = Advice(f"install what {rsc.xml_id} needs on {nodes}", (cleanup,))
        # Any other failure gets general advice.
        # That includes a start that returned "not installed", because a bad configuration file can cause that code too.
        else:
            log = "" if reason else f" (its agent gave no reason; journalctl -g {rsc.xml_id} there may show one)"
            if output_in_reason(reason):
                log = f" (journalctl -g {rsc.xml_id} there may show more than this output)"
            if rsc.agent[0] == "systemd":
                log = f" (journalctl -u {quoted(rsc.agent[2])} there shows its log)"
            advice = Advice(f"repair what made {rsc.xml_id} fail on {nodes}{log}", (cleanup,))
        return _RemedyStep(RemedyInvasiveness.BY_HAND, advice, edit)

    # ---- trials ------------------------------------------------------------------------------------------------------

    def _least_invasive_remedy(self, steps: Sequence[_RemedyStep], resource_id: str, *, is_unled: bool) -> Advice:
        """Choose the least invasive remedy that gets the resource running, and return its advice.

        If `is_unled` is True, the resource has no promoted instance, and the goal is to promote one. Among
        equally invasive remedies, the one that interrupts the fewest services wins. If no single remedy is
        enough, return a minimal combination.
        """
        parts = [
            leaf
            for rsc in walk_resources(self._cluster.resources)
            if resource_id in (rsc.id, rsc.xml_id)
            for leaf in primitives(rsc)
        ]
        names = {each for leaf in parts for each in (leaf.id, leaf.xml_id)}

        def works(some: Sequence[_RemedyStep]) -> bool:
            own = [change for change in self._simulate_remedy_steps(some)[1] if change.resource in names]
            return any(change.is_promoted if is_unled else change.after for change in own)

        foreseeable = [step for step in steps if step.edit is not None]
        for effort in RemedyInvasiveness:
            enough = [self._simulate_remedy_steps([step])[0] for step in foreseeable if step.effort == effort and works([step])]
            if enough:
                return min(enough, key=lambda advice: len(advice.interrupts))
        if len(foreseeable) < 2 or not works(foreseeable):
            return next((step.advice for step in steps if step.edit is None), steps[0].advice if steps else Advice())
        for step in reversed(foreseeable.copy()):
            if works(fewer := [each for each in foreseeable if each is not step]):
                foreseeable = fewer
        return self._simulate_remedy_steps(foreseeable)[0]

    def _simulate_remedy_steps(self, steps: Sequence[_RemedyStep]) -> tuple[Advice, Sequence[ResourceForecast]]:
        """Simulate applying all the remedies in `steps`.

        Return their combined advice, and the forecast for each affected resource.
        """
        key = tuple(step.advice for step in steps)
        if key in self._tried:
            return self._tried[key]
        first = "; ".join(dict.fromkeys(each.first for each in key if each.first))
        commands = tuple(dict.fromkeys(command for each in key for command in each.commands))
        advice = Advice(
            first,
            commands,
            no_command="" if commands else key[0].no_command,
            absent_nodes=frozenset(name for each in key for name in each.absent_nodes),
            is_about_fencing=any(each.is_about_fencing for each in key),
        )
        if not self._trials:
            return advice, []
        self._trials -= 1
        copy = deepcopy(self._question.root)
        suggested_changes.combine_edits(*(step.edit for step in steps if step.edit is not None))(copy)
        changes = forecast_cluster_reaction(self._question, HypotheticalEvent((), copy)).steps
        known = [name for each in key for name in each.interrupts]
        lost = {node.name for node in self._cluster.nodes if not node.online}
        serving = [change for change in changes if not lost.issuperset(change.before)]
        stopped = tuple(
            dict.fromkeys([*known, *(change.resource for change in serving if _interrupts_running_resource(change, lost))])
        )
        self._tried[key] = advice._replace(outcome=_forecast_summary(changes), interrupts=stopped), changes
        return self._tried[key]


def _command_to_increase_timeout(rsc: Resource, failure: FailedOperation) -> str:
    """Return the command that raises the timeout of the operation that timed out."""
    entry = failure.entry
    timeout = f"{max(SUGGESTED_TIMEOUT_S_MIN, 2 * round((entry.exec_ms or 0) / 1000))}s"
    op = find_op_config(rsc, entry.task, entry.interval_ms, include_disabled=False)
    if op is None:
        return f"crm configure op_defaults timeout={quoted(timeout)}"
    owner = next(op.iterancestors("primitive", "template")).get("id")
    is_only = sum(each.get("name") == entry.task for each in rsc.ops_xml) == 1
    interval = "" if is_only else op.get("interval", "") + "."
    path = f"{owner}.{entry.task}.{interval}timeout"
    return f"crm configure set {quoted(path)} {quoted(timeout)}"


def _interrupts_running_resource(change: ResourceForecast, lost_nodes: set[str]) -> bool:
    """Return True if the forecast stops, restarts or demotes a running resource, even briefly."""
    is_gone = not set(change.before) <= {*change.after, *lost_nodes}
    return is_gone or change.is_interrupted


def _forecast_summary(changes: Sequence[ResourceForecast]) -> str:
    """Summarise a forecast in words: `db-ip and db start on n1; report moves from n2 to n1`."""
    shared: dict[tuple[str, str], list[str]] = {}
    for change in changes:
        shared.setdefault((change.predicate, change.plural), []).append(change.resource)
    clauses = []
    for (predicate, plural), names in shared.items():
        subject = english_list(names) if len(names) <= RESOURCES_NAMED_IN_SUMMARY_MAX else f"{len(names)} services"
        clauses.append(f"{subject} {plural if len(names) > 1 else predicate}")
    return "; ".join(clauses) or "nothing starts, stops or moves"
