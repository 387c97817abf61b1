"""The commands that explain and predict the scheduler's decisions: `crm resource why`, `crm what-if` and `commit --plan`.

They change nothing. The scheduler is a pure function, so it runs inside the shell, on a CIB from the manager or from CIB_file.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from copy import deepcopy
from dataclasses import asdict, replace
from datetime import datetime
from typing import TYPE_CHECKING, Any

from standfast.base.holds import HeldAction
from standfast.base.primitive_settings import fencing_devices
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error, warning
from standfast.client.daemon_connection import engine_status
from standfast.client.local_files import selected_cib_file
from standfast.diagnosis.engine_facts import EngineFacts, EnginePeer, EngineQuorum
from standfast.diagnosis.fault_reports import failed_fencings, faults_of_absent_nodes
from standfast.shell.past_decisions import SavedSchedulerInputs, parse_scheduler_input, parse_time

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.status_reply import StatusReply
    from standfast.diagnosis.explain.explain_resource import SchedulerInput
    from standfast.diagnosis.explain.explanation import Explanation
    from standfast.diagnosis.explain.what_if import ClusterForecast, HypotheticalEvent
    from standfast.diagnosis.failure_proof import PartitionsAfterFault, SingleFaultAnalysis
    from standfast.shell.command_context import CommandContext


WHAT_IF_ANALYSIS_CPU_S_MAX = 60.0
COMMIT_ANALYSIS_CPU_S_MAX = 3.0
"""The CPU time limit for the failure analysis before a commit. It is short, because the user is waiting."""
FAULT_TOLERANCE_WARNINGS_SHOWN_MAX = 5
HELD_ACTIONS_SHOWN_MAX = 5
_WITNESS_EVENTS = {"down": "crashes", "leaves": "leaves the cluster cleanly", "online": "comes back"}
_FIELDS_OMITTED_FROM_JSON = (
    "edit", "brief", "effort", "advice", "failure", "without_details", "is_usual_in_start",
    "predicate", "plural", "promoted_on", "is_interrupted", "deleted",
)  # fmt: skip
"""The internal fields of the scheduler's explanations and forecasts, which are left out of the JSON output."""
_FAULT_CODES_IMPLYING_HOST_IS_UP = (
    "links.port-closed",
    "links.port-silent",
    "links.fell-silent",
    "links.deaf-peer",
    "links.other-key",
)


def time_formatter(now_s: int) -> Callable[[int], str]:
    """Return a function that formats a Unix time as local time, omitting the date if it is today."""
    today = datetime.fromtimestamp(now_s).astimezone().date()

    def clock(second: int) -> str:
        then = datetime.fromtimestamp(second).astimezone()
        return f"{then:%H:%M:%S}" if then.date() == today else f"{then:%Y-%m-%d %H:%M:%S}"

    return clock


def explain_resource_placement(
    session: CommandContext, name: str, time_text: str = "", *, is_full: bool = False, is_json: bool = False
) -> bool:
    from standfast.diagnosis.explain.explain_resource import explain
    from standfast.diagnosis.suspended_moves import suspended_moves

    now_s = int(session.now_s())
    decisions = SavedSchedulerInputs()
    clock = time_formatter(now_s)
    head = ""
    when_s = now_s
    if time_text:
        path, kept = decisions.newest_at_or_before(parse_time(time_text, now_s))
        root = parse_scheduler_input(kept, str(path))
        when_s = int(root.get("execution-date") or path.stat().st_mtime)
        head = f"As decided at {clock(when_s)} ({path.name}):"
    else:
        root = session.cluster.cib()
    question = replace(
        _scheduler_input_at(root, when_s),
        clock=clock,
        since=lambda element_id: decisions.time_when_element_was_added(element_id, when_s),
    )
    found = explain(question, name)
    if is_json:
        session.write_json([_explanation_as_json(explanation) for explanation in found])
        return True
    lines = [head] if head else []
    for explanation in found:
        lines += [explanation.sentence(), *_remedy_lines(explanation), *(_score_lines(explanation) if is_full else [])]
    lines += [f"  {report.as_one_line()}" for report in suspended_moves(question)]
    if not time_text:
        lines += _pending_fencing_lines(session, root)
        lines += [f"  {action.sentence()}" for action in _held_actions(session, root, name)]
        lines += _openstack_hint(found, root)
    session.output.write("\n".join(lines))
    return True


def _pending_fencing_lines(session: CommandContext, root: etree._Element) -> list[str]:
    """Return lines that explain which unfenced nodes are blocking recovery, and how their last fencing attempt ended."""
    from standfast.compat.status_sections import describe_fencing_record, newest_fencing_records

    if selected_cib_file() or not fencing_devices(root):
        return []
    status = session.cluster.status()
    unclean = [node["name"] for node in status["situation"]["nodes"] if node["unclean"]]
    records = status.get("fencing", [])
    wanted = [r for r in newest_fencing_records(records) if r["target"] in unclean and r["phase"] != "success"]
    lines = [f"  Nothing that may still run on {name} starts elsewhere before it is fenced." for name in unclean]
    lines += [f"  Fencing: {describe_fencing_record(record, records, is_full=False)}" for record in wanted]
    return lines + [f"  If you know that {name} is down: crm node clearstate {quoted(name)}" for name in unclean]


def _held_actions(session: CommandContext, root: etree._Element, name: str) -> list[HeldAction]:
    """Return the held actions of the resource `name` and its members.

    If it has none, return all held actions, because the resource may be ordered after one of them.
    """
    from standfast.cib.element_lookup import is_history_entry_of_any_resource, resource_ids_affected_by_cleanup

    if selected_cib_file():
        return []
    held = [HeldAction(**fields) for fields in session.cluster.status().get("held", ())]
    members = resource_ids_affected_by_cleanup(root, name, whole=False)
    own = [action for action in held if is_history_entry_of_any_resource(action.resource, members)]
    return (own or held)[:HELD_ACTIONS_SHOWN_MAX]


def _openstack_hint(explanations: Sequence[Explanation], root: etree._Element) -> list[str]:
    """Return a hint for the user if a failover IP is due to start, but may be held up by OpenStack.

    The cluster starts the IP only after OpenStack allows the node to use it (openstack/start_gate.py).
    """
    from standfast.openstack import wanted_addresses

    starting = {explanation.resource for explanation in explanations if explanation.target and not explanation.nodes}
    wanted = wanted_addresses.read_desired_state(root)
    if wanted is None or not starting & {item.resource for item in wanted.addresses}:
        return []
    return ["  If this persists, it is waiting for OpenStack, where its address may be in use: crm openstack status"]


def _remedy_lines(explanation: Explanation) -> list[str]:
    if not explanation.cures:
        return []
    width = min(48, max(len(cure.command) for cure in explanation.cures))
    lines = [
        f"    {cure.command:<{width}}  -> {cure.result}" if cure.result else f"    {cure.command}" for cure in explanation.cures
    ]
    return ["  What would change it:", *lines]


def _score_lines(explanation: Explanation) -> list[str]:
    lines = ["  The scores:"]
    for place in explanation.places:
        lines.append(f"    {place.node}: {_format_score(place.score)}")
        lines += [f"      {_format_score(entry.points):>9}  {entry.source}: {entry.sentence}" for entry in place.ledger]
    return lines


def _format_score(score: int) -> str:
    return str(score) if abs(score) < 1_000_000 else "INFINITY" if score > 0 else "-INFINITY"


def _without_internal_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    return {key: value for key, value in pairs if key not in _FIELDS_OMITTED_FROM_JSON}


def _explanation_as_json(explanation: Explanation) -> dict[str, Any]:
    plain = asdict(explanation, dict_factory=_without_internal_fields)
    return {"sentence": explanation.sentence(), **plain}


def predict_node_event(session: CommandContext, name: str, event: str, *, is_json: bool = False) -> bool:
    return _predict(session, *suppose_node_event(session, name, event), is_json=is_json)


def suppose_node_event(session: CommandContext, name: str, event: str) -> tuple[SchedulerInput, HypotheticalEvent]:
    """Return the cluster as it is, and after the event. A running cluster adds its real votes and its failed fencings."""
    from standfast.diagnosis.explain.what_if import simulate_node_event

    question = current_scheduler_input(session)
    if selected_cib_file():
        return question, simulate_node_event(question, name, event)
    status, engine = session.cluster.status(), EngineFacts.from_json(engine_status())
    question = replace(question, unfenceable=frozenset(failed_fencings(status)))
    if witness := next((each for each in engine.witnesses if each.name == name), None):
        return question, _suppose_witness_event(question, engine.quorum, witness, event)
    return question, simulate_node_event(question, name, event, keeps_quorum=_has_quorum_without(status, name))


def _suppose_witness_event(question: SchedulerInput, quorum: EngineQuorum, witness: EnginePeer, event: str) -> HypotheticalEvent:
    """Return the event for a witness, which the CIB does not list. Only its one vote matters."""
    from standfast.diagnosis.explain.what_if import HypotheticalEvent

    if event not in _WITNESS_EVENTS:
        what = f"{witness.name} is a witness, which only votes"
        raise Refused(error("what-if.event", what, "", f"one of {', '.join(_WITNESS_EVENTS)}"))
    votes = quorum.votes - witness.member + (event == "online")
    root = deepcopy(question.root)
    root.set("have-quorum", str(int(votes >= quorum.votes_needed)))
    note = f"(votes: {votes}, and quorum needs {quorum.votes_needed}"
    note += ", so the loss of any node would then end it)" if votes == quorum.votes_needed else ")"
    return HypotheticalEvent((f"Suppose the witness {witness.name} {_WITNESS_EVENTS[event]}:", note), root)


def _has_quorum_without(status: StatusReply, lost: str) -> bool | None:
    """Return whether the other members would have quorum, by the real votes. Return None if the manager has not said so."""
    from standfast.diagnosis.failure_proof import HOST
    from standfast.shell.readiness_command import online_members

    rest = set(online_members(status)) - {lost}
    losses = (each for each in _network_splits_in_status(status) if (each.kind, each.subject) == (HOST, lost))
    return next((side.is_quorate for each in losses for side in each.sides if set(side.nodes) == rest), None)


def predict_resource_failure(session: CommandContext, name: str, task: str, *, is_json: bool = False) -> bool:
    from standfast.diagnosis.explain.what_if import simulate_operation_failure

    question = current_scheduler_input(session)
    return _predict(session, question, simulate_operation_failure(question, name, task), is_json=is_json)


def predict_configuration_change(session: CommandContext, configuration: etree._Element, description: str) -> bool:
    """Print what the cluster would do with another configuration. `description` describes the change in the output."""
    from standfast.diagnosis.explain.what_if import simulate_configuration_change

    question = current_scheduler_input(session)
    return _predict(session, question, simulate_configuration_change(question, configuration, description), is_json=False)


def analyse_current_single_faults(session: CommandContext, *, uses_evidence: bool = True) -> SingleFaultAnalysis:
    """Predict what each possible single failure, such as the loss of one host, would do to the current cluster.

    The effects of network splits are slow to compute, so they are taken from the cluster manager's last analysis.

    Nodes regularly test whether they could take over each resource. The prediction uses the results of those tests, unless
    `uses_evidence` is False.
    """
    from standfast.diagnosis.failure_proof import simulate_single_faults

    status, until_s = session.cluster.status(), time.process_time() + WHAT_IF_ANALYSIS_CPU_S_MAX
    question, fencings = current_scheduler_input(session), status.get("fencing", ())
    return simulate_single_faults(
        question, _network_splits_in_status(status), fencings, lambda: time.process_time() < until_s, uses_evidence=uses_evidence
    )


def predict_all_single_failures(session: CommandContext, *, is_json: bool = False) -> bool:
    from standfast.shell.readiness_command import rerun_readiness_tests_if_cheap

    rerun_readiness_tests_if_cheap(session)
    proof = analyse_current_single_faults(session)
    if is_json:
        session.write_json(proof.as_json())
    else:
        session.output.write("\n".join(proof.lines()))
    return True


def warn_if_change_reduces_fault_tolerance(session: CommandContext, configuration: etree._Element) -> bool:
    """Warn about each failure that the cluster tolerates now, but that would do harm under the new `configuration`.

    Return True if the loss of a host is among those failures.
    """
    from standfast.diagnosis.explain.what_if import simulate_configuration_change
    from standfast.diagnosis.failure_proof import HOST, faults_worsened_by_change

    question, until_s = current_scheduler_input(session), time.process_time() + COMMIT_ANALYSIS_CPU_S_MAX
    changed = simulate_configuration_change(question, configuration, "").root
    worse, left_out = faults_worsened_by_change(
        question, changed, _network_splits_in_status(session.cluster.status()), lambda: time.process_time() < until_s
    )
    for loss in worse[:FAULT_TOLERANCE_WARNINGS_SHOWN_MAX]:
        what = f"after this change, {loss.fault_and_effect_text()}"
        session.output.say(warning("proof.worse", what, loss.why), "configure")
    if len(worse) > FAULT_TOLERANCE_WARNINGS_SHOWN_MAX:
        session.output.info(f"{len(worse) - FAULT_TOLERANCE_WARNINGS_SHOWN_MAX} more failures would do harm after this change")
    if left_out:
        session.output.info(f"{left_out} failures were not rehearsed for lack of time; after the commit: crm what-if all")
    return any(loss.kind == HOST for loss in worse)


def _network_splits_in_status(status: StatusReply) -> tuple[PartitionsAfterFault, ...]:
    """Return the partitions of the manager's last verdict, unless the loss of the witness has outdated them since."""
    from standfast.diagnosis.failure_proof import HOST, Partition, PartitionsAfterFault, partitions_of_verdict
    from standfast.diagnosis.findings.witness import has_no_vote_to_spare

    engine = {} if selected_cib_file() else engine_status()
    if has_no_vote_to_spare(EngineFacts.from_json(engine)):
        online = [node["name"] for node in status["situation"]["nodes"] if node["online"] and node["kind"] == "member"]
        rests = {lost: tuple(name for name in online if name != lost) for lost in online}
        return tuple(
            PartitionsAfterFault(HOST, lost, (Partition(rest, is_quorate=False),)) for lost, rest in rests.items() if rest
        )
    return partitions_of_verdict(status.get("proof") or {}, engine)


def confirm_node_is_off(session: CommandContext, name: str) -> bool:
    """Ask the user to confirm that a lost node is powered off, showing what would start elsewhere. Return True to proceed.

    The user is not asked if -F (force) was given. Nor is the user asked about an online or unknown node, because the cluster
    manager refuses to mark such a node as off anyway.

    Raise Refused if there is no terminal.
    """
    from standfast.diagnosis.explain.english_grammar import english_list
    from standfast.diagnosis.explain.suggested_changes import confirm_node_down
    from standfast.diagnosis.explain.what_if import HypotheticalEvent, forecast_cluster_reaction

    if session.options.is_forced:
        return True
    question, output = current_scheduler_input(session), session.output
    node = question.unpack().find_node(name)
    if node is None or node.online:
        return True
    confirm_node_down(name)(confirmed := deepcopy(question.root))
    steps = forecast_cluster_reaction(question, HypotheticalEvent((), confirmed)).steps
    starts = {step.resource: [place for place in step.after if place not in step.before] for step in steps}
    lines = [f"{resource} starts on {english_list(places)}" for resource, places in starts.items() if places]
    absence = None if selected_cib_file() else faults_of_absent_nodes(EngineFacts.from_json(engine_status())).get(node.id)
    is_up = absence is not None and absence.code in _FAULT_CODES_IMPLYING_HOST_IS_UP
    doubt = f"{name} " + ("is not off: its host answered a moment ago" if is_up else "does not answer, but may only be cut off")
    risk = f"If {name} is still running, these services then run twice, which can destroy their data"
    output.write(f"{doubt}.")
    if lines:
        output.write("\n  ".join(["If you confirm that it is off:", *lines]))
        output.write(f"{risk}.")
    remedy = f"if you know that it is off: crm -F node clearstate {quoted(name)}"
    if output.require_confirmation(f"Are you sure that {name} is off", "shell", remedy):
        return True
    output.info(f"nothing was changed; check the power of {name} first, or fence it: crm node fence {quoted(name)}")
    return False


def current_scheduler_input(session: CommandContext) -> SchedulerInput:
    now_s = int(session.now_s())
    return replace(_scheduler_input_at(session.cluster.cib(), now_s), clock=time_formatter(now_s))


def _scheduler_input_at(root: etree._Element, when_s: int) -> SchedulerInput:
    """Build the scheduler input for a CIB at a given time, using the local UTC offset as the manager does."""
    from standfast.diagnosis.explain.explain_resource import SchedulerInput

    return SchedulerInput(root, when_s, utc_offset_s=time.localtime(when_s).tm_gmtoff)


def _predict(session: CommandContext, scheduler_input: SchedulerInput, event: HypotheticalEvent, *, is_json: bool) -> bool:
    from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles

    return print_forecast(session, forecast_with_known_obstacles(scheduler_input, event), is_json=is_json)


def print_forecast(session: CommandContext, found: ClusterForecast, *, is_json: bool) -> bool:
    if is_json:
        session.write_json(asdict(found, dict_factory=_without_internal_fields))
    else:
        session.output.write("\n".join(found.lines()))
    return True
