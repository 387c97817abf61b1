"""Forecasts how the cluster would react to a hypothetical event, without changing the real cluster.

The event is applied to a copy of the CIB. The forecast then alternates between scheduling and simulating the plan, with every
action succeeding, until nothing is left to do or SIMULATED_TRANSITIONS_MAX is reached.
"""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy
from dataclasses import replace

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.durations import interval_ms, parse_ms
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.unknown_names import no_such_node
from standfast.diagnosis.explain import suggested_changes
from standfast.diagnosis.explain.english_grammar import english_list, plural_predicate
from standfast.diagnosis.explain.explain_resource import (
    SchedulerInput,
    explain_from_scheduler_run,
    primitives_named,
    run_scheduler,
)
from standfast.fencing.fencing_topology import fencing_alternatives
from standfast.fencing.watchdog_fencing import WATCHDOG_RESET_TIME_ATTRIBUTE
from standfast.scheduler import injected_events
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, op_key, walk_resources
from standfast.scheduler.cluster_options import IN_MAINTENANCE_FLAG, ROLE_TEXT, Role, is_true
from standfast.scheduler.plan import compute_plan
from standfast.scheduler.plan_result import Action, ActionKind, Change, Plan
from standfast.scheduler.simulate import simulate_graph_execution

SIMULATED_TRANSITIONS_MAX = 6
NODE_EVENTS = ("down", "leaves", "standby", "online", "maintenance", "ready")
FAILABLE_OPERATIONS = ("monitor", "start", "stop", "promote", "demote")
_WATCHDOG_OPTIONS = ("stonith-watchdog-timeout", "fencing-watchdog-timeout")
_EMPTY_REASONS = ("", "due to node availability")
"""The scheduler gives the second for any stop without a new place, even for one that an administrator has asked for."""
_PHRASE_BY_CHANGE_VERB = {
    "Restart": "is restarted",
    "Recover": "is recovered",
    "Reload": "is reloaded",
    "Re-promote": "is promoted again",
}


@dataclass(frozen=True, slots=True)
class HypotheticalEvent:
    """A hypothetical event: its description, and the CIB after it has happened."""

    words: tuple[str, ...]
    root: etree._Element


@dataclass(frozen=True, slots=True)
class ResourceForecast:
    """The predicted change of one resource: its nodes before and after, and a description in words.

    `predicate` is the description without the resource's name, such as "moves from a to b". `plural` is the form of
    `predicate` for several resources.
    """

    resource: str
    before: tuple[str, ...]
    after: tuple[str, ...]
    sentence: str
    predicate: str
    plural: str
    promoted_on: tuple[str, ...] = ()
    is_interrupted: bool = False


@dataclass(frozen=True, slots=True)
class ClusterForecast:
    """The predicted reaction of the cluster to a hypothetical event.

    - `nodes` has a sentence for each node that would be fenced.
    - `lost` explains why resources that are running now would end up stopped.
    - `untouched` counts the unaffected resources.
    - `complete` is True if the cluster settled within SIMULATED_TRANSITIONS_MAX transitions.
    - `deleted` names the resources that would no longer be configured.
    """

    supposed: tuple[str, ...]
    nodes: tuple[str, ...]
    steps: tuple[ResourceForecast, ...]
    lost: tuple[str, ...]
    untouched: int
    complete: bool
    deleted: tuple[str, ...] = ()

    @property
    def effects(self) -> frozenset[tuple[str, str]]:
        """Return what happens to each node and resource, without the reasons. Two forecasts with equal effects are one plan."""
        steps = ((step.resource, step.predicate) for step in self.steps)
        return frozenset((*steps, *((name, "is deleted") for name in self.deleted), *(("", each) for each in self.nodes)))

    def lines(self, no_effect: str = "Nothing would change.") -> list[str]:
        """Return the forecast as lines of text. `no_effect` is the line for an event that affects no node or resource."""
        lines = [*self.supposed, *self.nodes, *(step.sentence for step in self.steps)]
        lines += [f"  {line}" for line in self.lost]
        stepped = {step.resource for step in self.steps}
        lines += [f"{name} is deleted from the configuration" for name in self.deleted if name not in stepped]
        if not (self.nodes or self.steps or self.deleted):
            lines.append(no_effect)
        elif self.untouched:
            lines.append(f"{self.untouched} other resource{'s stay as they are' if self.untouched > 1 else ' stays as it is'}.")
        if not self.complete:
            lines.append(f"It would still be changing after {SIMULATED_TRANSITIONS_MAX} plans.")
        return lines


# ---- suppositions -------------------------------------------------------------------------------------------------------


def simulate_node_event(
    scheduler_input: SchedulerInput, node_name: str, event: str, *, keeps_quorum: bool | None = None
) -> HypotheticalEvent:
    """Simulate that a node crashes, leaves cleanly, comes back, or enters or leaves standby or maintenance.

    `keeps_quorum` says whether the other nodes have quorum without this one, if the caller knows the votes.
    Raise Refused if the node or the event is unknown.
    """
    cluster = scheduler_input.unpack()
    node = cluster.find_node(node_name)
    if node is None:
        names = [one.name for one in cluster.nodes]
        raise no_such_node("what-if.no-node", node_name, names, f"the nodes are {english_list(names)}")

    copy = deepcopy(scheduler_input.root)
    match event:
        case "down" | "leaves" if node.remote is not None:
            return _simulate_loss_of_remote_node(scheduler_input, cluster, node, node.remote, event)
        case "down" | "leaves":
            loss = _simulate_node_loss(copy, cluster, node.name, event)
            if keeps_quorum is None or keeps_quorum == is_true(copy.get("have-quorum")):
                return loss
            copy.set("have-quorum", str(int(keeps_quorum)))
            return replace(loss, words=(loss.words[0], f"(quorum would be {'kept' if keeps_quorum else 'lost'})"))
        case "standby" | "maintenance" | "online" | "ready":
            attribute = "standby" if event in ("standby", "online") else "maintenance"
            is_set = event == attribute
            suggested_changes.set_node_attribute(node.name, attribute, str(is_set).lower())(copy)
            if event != "online" or node.online:
                return HypotheticalEvent((f"Suppose {node.name} {'is put into' if is_set else 'leaves'} {attribute}:",), copy)
            words = f"Suppose {node.name} comes back:"
            if node.remote is not None:
                suggested_changes.clean_up_resource(node.remote.id)(copy)
                return HypotheticalEvent((words,), copy)
            injected_events.inject_node_online(copy, node.name)
            return HypotheticalEvent((words, *_update_simulated_quorum(copy, cluster, node.name, 1)), copy)

    raise Refused(
        error("what-if.event", f"{event!r} is not something that happens to a node", "", f"one of {', '.join(NODE_EVENTS)}")
    )


def _simulate_node_loss(cib_copy: etree._Element, cluster: Cluster, node_name: str, event: str) -> HypotheticalEvent:
    if event == "down" and cluster.fencing_enabled:
        injected_events.inject_node_failure(cib_copy, node_name)
    elif any(node.name == node_name and node.maintenance for node in cluster.nodes):
        # Nothing is stopped in maintenance, so the cluster keeps the node's resources on record.
        gone = {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down", IN_MAINTENANCE_FLAG: "1"}
        injected_events.node_state(cib_copy, node_name).attrib.update(gone)
    elif event == "down":
        injected_events.inject_node_loss(cib_copy, node_name, is_fencing_enabled=False)
    else:
        injected_events.inject_node_shutdown(cib_copy, node_name)
    words = _words_for_loss(node_name, event)
    if cib_copy.get("dc-uuid") is not None and cluster.dc is not None and cluster.dc.name == node_name:
        other = next((node for node in cluster.nodes if node.online and node.name != node_name), None)
        if other is not None:
            cib_copy.set("dc-uuid", other.id)
    return HypotheticalEvent((words, *_update_simulated_quorum(cib_copy, cluster, node_name, -1)), cib_copy)


def _simulate_loss_of_remote_node(
    scheduler_input: SchedulerInput, cluster: Cluster, node: Node, connection: Resource, event: str
) -> HypotheticalEvent:
    """Simulate the loss of a node that has no vote, and that the cluster knows only through its connection or its launcher."""
    failed = [each for each in (node.launcher or connection,) if each.active_nodes and event == "down"]
    copy = simulate_monitor_failures(scheduler_input, cluster, failed)
    # The cluster restarts a guest that has crashed. Otherwise no member can connect again.
    if node.launcher is None or event == "leaves":
        for member in (each for each in cluster.nodes if each.kind == "member"):
            suggested_changes.set_node_attribute(member.name, f"fail-count-{connection.id}#start_0", "INFINITY")(copy)
    return HypotheticalEvent((_words_for_loss(node.name, event),), copy)


def _words_for_loss(node_name: str, event: str) -> str:
    return f"Suppose {node_name} crashes:" if event == "down" else f"Suppose {node_name} leaves the cluster cleanly:"


def _update_simulated_quorum(cib_copy: etree._Element, cluster: Cluster, node_name: str, change: int) -> tuple[str, ...]:
    """Update have-quorum in `cib_copy` for the node `node_name` joining (`change` > 0) or leaving. Return notes for the user.

    One vote per member is assumed, because the CIB does not record votes.
    """
    members = [node for node in cluster.nodes if node.kind == "member"]
    up = sum(node.online and node.name != node_name for node in members) + (change > 0)
    if len(members) <= 2:
        note = "(quorum is taken to stay as it is: two nodes usually run with two_node or a third opinion)"
        return (note,) if change < 0 else ()
    is_quorate = 2 * up > len(members)
    cib_copy.set("have-quorum", "1" if is_quorate else "0")
    return (f"(quorum would be {'kept' if is_quorate else 'lost'}: {up} of {len(members)} nodes)",)


def simulate_operation_failure(scheduler_input: SchedulerInput, resource_id: str, task: str) -> HypotheticalEvent:
    """Simulate that an operation fails on the node where the resource runs or would start.

    Raise Refused if the resource or the operation is unknown, or if the resource has no such node.
    """
    if task not in FAILABLE_OPERATIONS:
        what = f"{task!r} is not an operation that can fail here"
        raise Refused(error("what-if.task", what, "", f"one of {', '.join(FAILABLE_OPERATIONS)}"))
    ask = run_scheduler(scheduler_input)
    rsc = max(primitives_named(ask.cluster, resource_id), key=lambda leaf: bool(leaf.active_nodes))
    node = rsc.active_nodes[0] if rsc.active_nodes else rsc.assigned
    if node is None:
        what = f"{resource_id} is not running, so it cannot fail"
        raise Refused(error("what-if.nowhere", what, "", f"crm resource why {quoted(resource_id)}"))
    interval = _monitor_interval_ms(rsc) if task == "monitor" else 0
    copy = deepcopy(scheduler_input.root)
    rc = 7 if task == "monitor" else 1
    spec = f"{op_key(rsc.history_id or rsc.id, task, interval)}@{node.name}={rc}"
    injected_events.inject_operation(copy, scheduler_input.unpack(copy), spec, scheduler_input.now_s)
    result = "finds that it is not running" if task == "monitor" else "fails"
    return HypotheticalEvent((f"Suppose the {task} of {rsc.id} on {node.name} {result}:",), copy)


def simulate_monitor_failures(scheduler_input: SchedulerInput, cluster: Cluster, resources: Iterable[Resource]) -> etree._Element:
    """Return a copy of the CIB in which the monitor of each running primitive in `resources` has reported "not running".

    `cluster` is the unpacked CIB.
    """
    copy = deepcopy(scheduler_input.root)
    for rsc in resources:
        spec = f"{op_key(rsc.history_id or rsc.id, 'monitor', _monitor_interval_ms(rsc))}@{rsc.active_nodes[0].name}=7"
        injected_events.inject_operation(copy, cluster, spec, scheduler_input.now_s)
    return copy


def _monitor_interval_ms(rsc: Resource) -> int:
    """Return the interval of the resource's recurring monitor in milliseconds, or 10 s if it has none."""
    found = [interval_ms(op.get("interval")) for op in rsc.ops_xml if op.get("name") == "monitor"]
    return next((interval for interval in found if interval > 0), 10_000)


def simulate_configuration_change(
    scheduler_input: SchedulerInput, configuration: etree._Element, description: str
) -> HypotheticalEvent:
    """Simulate that the CIB's <configuration> element is replaced by this one."""
    copy = deepcopy(scheduler_input.root)
    copy.replace(injected_events.get_or_create_child(copy, "configuration"), deepcopy(configuration))
    return HypotheticalEvent((description,), copy)


# ---- forecasts ----------------------------------------------------------------------------------------------------------


def forecast_cluster_reaction(scheduler_input: SchedulerInput, event: HypotheticalEvent) -> ClusterForecast:
    """Predict how the cluster would change from its current state if the supposed event happened."""
    return forecast_with_final_cib(scheduler_input, event)[0]


def forecast_with_final_cib(scheduler_input: SchedulerInput, event: HypotheticalEvent) -> tuple[ClusterForecast, etree._Element]:
    """Return the forecast, and the CIB once the cluster has settled. A fencing that is known to fail is not carried out."""
    plans, end, complete = simulate_until_settled(scheduler_input, event.root, assumes_fencing=False)
    was, becomes = scheduler_input.unpack(), scheduler_input.unpack(end)
    before, after = _roles_by_resource_and_node(was), _roles_by_resource_and_node(becomes)
    changes = [change for plan in plans for change in plan.changes]
    first_changes = {name: each for each in reversed(changes) for name in (each.subject, each.subject.rpartition(":")[0])}
    forecasts = (_resource_forecast(name, before, after, first_changes.get(name)) for name in {**before, **after})
    steps = [step for step in forecasts if step is not None]
    steps += _forecast_newly_blocked_resources(was, becomes, after, [step.resource for step in steps])
    unfenced = {each.node: why for plan in plans for each, why in _failing_fencings(scheduler_input, plan).items()}
    fenced = [
        f"{c.subject} is fenced ({c.fencing_action}): {c.reason}"
        for c in changes
        if c.fencing_action and c.subject not in unfenced
    ]
    fenced += [f"{name} cannot be fenced, so what runs there starts nowhere else: {why}" for name, why in unfenced.items()]
    left = [node.name for node in becomes.nodes if node.maintenance and not node.online and _was_online(was, node.name)]
    fenced += [f"{name} is in maintenance, so what runs there starts nowhere else" for name in left]
    stranded = {name for name, roles in after.items() if not {*unfenced, *left}.isdisjoint(roles)}
    deleted = deleted_primitives(scheduler_input.root, event.root)
    # The scheduler's own reason for stopping a deleted resource is that no node may run it, which would mislead.
    steps = [
        replace(step, sentence=f"{step.resource} is deleted, and no longer runs on {english_list(step.before)}")
        if step.before and not step.after and step.resource.partition(":")[0] in deleted
        else step
        for step in steps
    ]
    forecast = ClusterForecast(
        event.words,
        tuple(dict.fromkeys(fenced)),
        tuple(steps),
        _explain_stopped_resources(
            replace(scheduler_input, root=end), [step for step in steps if step.before and not step.after], after
        ),
        sum(name.partition(":")[0] not in deleted for name in {*before, *after} - stranded - {step.resource for step in steps}),
        complete,
        deleted,
    )
    return forecast, end


def _was_online(cluster: Cluster, node_name: str) -> bool:
    return any(node.name == node_name and node.online for node in cluster.nodes)


def _failing_fencings(scheduler_input: SchedulerInput, plan: Plan) -> dict[Action, str]:
    """Return the fencings of the plan that are known to fail, each with the reason."""
    found = {}
    for action in planned_fencings(plan):
        if not (
            fencing_alternatives(plan.fencing, action.node, "reboot") or has_watchdog_fencing(scheduler_input.root, action.node)
        ):
            found[action] = "no fence device is configured for it"
        elif action.node in scheduler_input.unfenceable:
            found[action] = "the last attempt has failed"
    return found


def planned_fencings(plan: Plan) -> list[Action]:
    fencings = (each for each in plan.graph.actions if (each.kind, each.operation) == (ActionKind.CRM, "stonith"))
    return [each for each in fencings if ("CRM_meta_stonith_action", "on") not in each.attributes]


def has_watchdog_fencing(root: etree._Element, node: str) -> bool:
    """Return True if the node resets itself when it is lost. A remote node does so only if it has said that it will."""
    watched = "configuration/nodes/node[@uname=$node][not(@type='remote') or .//nvpair[@name=$promise]]"
    if not root.xpath(watched, node=node, promise=WATCHDOG_RESET_TIME_ATTRIBUTE):
        return False
    options = root.iterfind("configuration/crm_config//nvpair")
    return any(parse_ms(pair.get("value", "").lstrip("-")) for pair in options if pair.get("name") in _WATCHDOG_OPTIONS)


def deleted_primitives(before: etree._Element, after: etree._Element) -> tuple[str, ...]:
    """Return the ids of the primitives that are configured in the CIB `before`, but not in the CIB `after`."""
    return tuple(sorted(primitives_by_id(before).keys() - primitives_by_id(after).keys()))


def places_without_stickiness(scheduler_input: SchedulerInput) -> dict[str, str]:
    """Return the node of each running primitive that would move to even out the load. Clones and bundles are left out."""
    primitives = (each for each in walk_resources(scheduler_input.unpack().resources) if not (each.children or each.removed))
    plain = (each for each in primitives if each.outermost_parent().variant <= Variant.GROUP)
    return {each.id: each.active_nodes[0].name for each in plain if each.active_nodes and not each.stickiness}


def primitives_by_id(root: etree._Element) -> dict[str, etree._Element]:
    return {each.get("id", ""): each for each in root.iterfind("configuration/resources//primitive")}


def simulate_until_settled(
    scheduler_input: SchedulerInput, root: etree._Element, *, assumes_fencing: bool = True
) -> tuple[list[Plan], etree._Element, bool]:
    """Schedule and simulate until the cluster settles. Return the plans, the final CIB, and whether it did settle.

    Unless `assumes_fencing` is set, the fencings that are known to fail are left out, with all that waits for them.
    """
    plans: list[Plan] = []
    for _ in range(SIMULATED_TRANSITIONS_MAX):
        plan = compute_plan(scheduler_input.unpack(root))
        if not plan.graph.actions:
            return plans, root, True
        plans.append(plan)
        failing = set() if assumes_fencing else {each.id for each in _failing_fencings(scheduler_input, plan)}
        graph = replace(plan.graph, actions=tuple(each for each in plan.graph.actions if each.id not in failing))
        outcome = simulate_graph_execution(root, graph, scheduler_input.now_s)
        before, root = root, outcome.cib
        _clear_failures(scheduler_input.root, root, graph.actions)
        if len(plans) > 1 and _roles_by_resource_and_node(scheduler_input.unpack(before)) == _roles_by_resource_and_node(
            scheduler_input.unpack(root)
        ):
            # The cluster has settled, because the remaining actions, such as blocked ones, would change nothing.
            return plans, root, True
    return plans, root, not compute_plan(scheduler_input.unpack(root)).graph.actions


def _clear_failures(real: etree._Element, simulated: etree._Element, actions: Iterable[Action]) -> None:
    """Delete the failures that `actions` clear, as the cluster does. The simulation keeps them, like crm_simulate.

    A supposed failure stays. It lacks the digest of the resource's parameters, so the scheduler takes those as changed.
    """
    path = "status/node_state[@uname=$node]//lrm_resource[@id=$resource]/*[contains(@id, '_last_failure_')]/@call-id"
    for action in (each for each in actions if each.operation == "clear_failcount"):
        calls = [root.xpath(path, node=action.node, resource=action.resource) for root in (real, simulated)]
        if calls[0] and calls[0] == calls[1]:
            suggested_changes.clean_up_resource(action.resource, action.node, running=[action.node])(simulated)


def _id_without_clone_instance_number(rsc: Resource) -> str:
    """Return the resource's id, without the instance number if it belongs to an anonymous clone."""
    return rsc.id if rsc.unique or rsc.outermost_parent().clone is None else rsc.xml_id


def _roles_by_resource_and_node(cluster: Cluster) -> dict[str, dict[str, Role]]:
    """Return the role of each configured primitive on each node where it is active."""
    found: dict[str, dict[str, Role]] = {}
    for rsc in walk_resources(cluster.resources):
        if not rsc.children and not rsc.removed:
            place = found.setdefault(_id_without_clone_instance_number(rsc), {})
            place.update({node.name: rsc.role for node in rsc.active_nodes})
    return found


def _resource_forecast(
    resource_id: str, before: dict[str, dict[str, Role]], after: dict[str, dict[str, Role]], change: Change | None
) -> ResourceForecast | None:
    """Return the forecast for one resource, or None if it is unaffected. `change` is the first that is planned for it."""
    was, becomes = before.get(resource_id, {}), after.get(resource_id, {})
    gone, new = [n for n in was if n not in becomes], [n for n in becomes if n not in was]
    parts: list[str] = []
    verb_in_place = ""
    if gone and new and len(gone) == len(new):
        parts.append(f"moves from {english_list(gone)} to {english_list(new)}")
    elif gone or new:
        parts += [f"stops on {english_list(gone)}"] if gone else []
        parts += [f"starts on {english_list(new)}"] if new else []
        if gone and not becomes:
            parts.append("stays down")
    elif change is not None and change.verb in _PHRASE_BY_CHANGE_VERB:
        verb_in_place = change.verb
        parts.append(f"{_PHRASE_BY_CHANGE_VERB[change.verb]} on {english_list(list(becomes))}")

    primaries = (node for node, role in becomes.items() if role == Role.PROMOTED)
    promoted_on = tuple(node for node in primaries if was.get(node) != Role.PROMOTED or verb_in_place == "Re-promote")
    is_interrupted = verb_in_place in ("Restart", "Recover", "Re-promote")
    for node, role in becomes.items():
        if role == was.get(node):
            continue
        if role == Role.PROMOTED:
            parts.append(f"is promoted on {node}")
        elif was.get(node) == Role.PROMOTED:
            is_interrupted = is_interrupted or role == Role.UNPROMOTED
            parts.append(f"is {ROLE_TEXT[role].lower()} now on {node}")
    if not parts:
        return None

    because = f" ({change.reason})" if change is not None and change.reason not in _EMPTY_REASONS else ""
    predicate = english_list(parts)
    sentence = f"{resource_id} {predicate}{because}"
    plural = english_list([plural_predicate(part) for part in parts])
    return ResourceForecast(resource_id, tuple(was), tuple(becomes), sentence, predicate, plural, promoted_on, is_interrupted)


def _forecast_newly_blocked_resources(
    cluster_before: Cluster, cluster_after: Cluster, after: dict[str, dict[str, Role]], already_reported: list[str]
) -> list[ResourceForecast]:
    """Return forecasts for the resources that would become blocked, except those already in `already_reported`."""
    old, new = (
        dict.fromkeys(_id_without_clone_instance_number(rsc) for rsc in walk_resources(each.resources) if rsc.blocked)
        for each in (cluster_before, cluster_after)
    )
    forecasts = []
    for name in new:
        if name in old or name in already_reported or name not in after:
            continue
        nodes = tuple(after[name])
        predicate = f"is blocked on {english_list(nodes)}: nobody moves it"
        forecasts.append(ResourceForecast(name, nodes, nodes, f"{name} {predicate}", predicate, plural_predicate(predicate)))
    return forecasts


def _explain_stopped_resources(
    scheduler_input: SchedulerInput, steps: list[ResourceForecast], after: dict[str, dict[str, Role]]
) -> tuple[str, ...]:
    """Explain why each of these previously running resources would end up down."""
    names = [step.resource for step in steps if step.resource in after]
    if not names:
        return ()
    ask = run_scheduler(scheduler_input)
    found = [explain_from_scheduler_run(scheduler_input, ask, name, trials_max=0) for name in names]
    return tuple(explanation.sentence() for explanations in found for explanation in explanations[:1])
