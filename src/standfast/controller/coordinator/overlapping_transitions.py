"""Selects the part of a new plan that may run while operations of an earlier transition are still in progress.

    plan:          stop web -> start web      start far -> start app on far
    in progress:   start far (a host that does not answer)
    may begin:     stop web -> start web

The CIB records operations in progress as pending, so the new plan normally contains the same operation again, or a stop on
that node. The ordering in the plan then shows which other actions must wait. If the plan does not mention the operation, the
scheduler assumed that it finished or never began. In that case only fencing may begin, because fencing waits for no resource.
Instances of a clone wait for each other, except for a failed primary (see below).

The scheduler always assumes that a pending promotion has finished, but a promotion may take minutes (Galera copies all data
during it). So the configuration decides what waits: every resource that a chain of order constraints links to the promoted
clone. Notifications are treated in the same way, and so is the start of a fence device. A view change repeats a pending start,
and the scheduler takes the device for started as soon as the first of the two has ended.

A primary whose server has died is restarted and promoted on the same node, even while a replica is still starting:

    plan:          demote, stop, start db on A -> start db on B -> promote db on A
    in progress:   start db on B
    may begin:     demote, stop, start db on A -> promote db on A

This avoids a deadlock that Pacemaker has. Some agents (Redis) finish starting a replica only when it has the primary's data,
while a promotion waits for all starts. Both would wait until the start timed out.

Only the former primary is promoted early. After all hosts were powered off, the instance that is still starting may
have the newest data.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from standfast.scheduler.plan_result import Action, ActionKind, Graph

FENCING_OPERATION = "stonith"
CLONE_WIDE_OPERATIONS = ("promote", "notify")


def independent_actions_graph(
    graph: Graph, in_progress: Iterable[Action], primaries: Collection[PromotedInstance] = (), unordered: Collection[str] = ()
) -> Graph:
    """Return the part of the new transition `graph` that can run while the earlier operations `in_progress` are unfinished.

    An action can run if it neither depends on those operations nor conflicts with them.

    `primaries` are failed promoted clone instances. They may be restarted and promoted on the same node while a
    replica is still starting.

    `unordered` are the resources that no order constraint links to an operation in progress. Only the operations that
    `delays_only_ordered_resources` accepts count for this.
    """
    present: list[Action] = []
    for action in in_progress:
        if beside := bypass_replica_start(graph, action, primaries):
            graph = _without_actions(beside[0], _ids_of_actions_that_must_wait(*beside))
        else:
            present.append(action)
    if not present:
        return graph
    return _independent_subgraph(graph, present, unordered)


def delays_only_ordered_resources(operation: Action) -> bool:
    """Return True if only the resources that have an order constraint with `operation` must wait for it to finish.

    This matters if a new plan does not mention the operation. For any other kind of operation, all resources then wait.
    """
    is_fence_device_start = operation.agent[0] == "stonith" and operation.operation == "start"
    return is_fence_device_start or operation.operation in CLONE_WIDE_OPERATIONS


def _independent_subgraph(graph: Graph, in_progress: Collection[Action], unordered: Collection[str]) -> Graph:
    names = {_primitive_id(action) for action in in_progress}
    own: set[int] = set()
    for action in graph.actions:
        if action.resource and _primitive_id(action) in names:
            own.add(action.id)
    if unmentioned := [action for action in in_progress if not _plan_repeats_or_stops_operation(action, graph)]:
        free = unordered if all(map(delays_only_ordered_resources, unmentioned)) else ()
        for action in graph.actions:
            if _is_resource_operation(action) and _primitive_id(action) not in free:
                own.add(action.id)
    return _without_actions(graph, _ids_of_actions_that_must_wait(graph, own | _prerequisite_operation_ids(graph, own)))


def _without_actions(graph: Graph, action_ids: Collection[int]) -> Graph:
    return replace(graph, actions=tuple(action for action in graph.actions if action.id not in action_ids))


def _ids_of_actions_that_must_wait(graph: Graph, waiting_action_ids: set[int]) -> set[int]:
    """Return the ids of all actions that must wait if the actions `waiting_action_ids` must wait.

    The result includes those actions and every action that depends on them. If one operation of a resource must
    wait, all its operations wait. Otherwise a resource could be stopped for a move, while its start waits for a host
    that never becomes reachable.
    """
    operations = [action for action in graph.actions if _is_resource_operation(action)]
    waits = _with_dependent_action_ids(graph, waiting_action_ids)
    while True:
        moved = {_primitive_id(action) for action in operations if action.id in waits} - {""}
        whole = {action.id for action in operations if _primitive_id(action) in moved}
        if whole <= waits:
            return waits
        waits = _with_dependent_action_ids(graph, waits | whole)


def _plan_repeats_or_stops_operation(in_progress: Action, graph: Graph) -> bool:
    """Return True if the new transition `graph` repeats the operation `in_progress`, or stops its resource on that node.

    The graph's ordering then shows which actions must wait for that operation. A recurring monitor always counts as repeated,
    because no action ever waits for one.
    """
    wanted = (in_progress.operation, "stop")
    return in_progress.interval_ms > 0 or any(
        action.operation in wanted and (action.resource, action.node) == (in_progress.resource, in_progress.node)
        for action in graph.actions
    )


def _prerequisite_operation_ids(graph: Graph, ids: set[int]) -> set[int]:
    """Return the ids of the resource operations that the actions in `ids` depend on, directly or indirectly.

    A new graph can give prerequisites to an action that an earlier transition has already started, for example through an order
    constraint of kind Serialize. The caller holds those prerequisites back, so that they do not run at the same time as it.
    """
    by_id = {action.id: action for action in graph.actions}
    found: set[int] = set()
    seen = set(ids)
    rest = list(ids)
    while rest:
        for needed in by_id[rest.pop()].inputs:
            if needed not in seen and by_id[needed].operation != FENCING_OPERATION:
                seen.add(needed)
                rest.append(needed)
                if _is_resource_operation(by_id[needed]):
                    found.add(needed)
    return found


def _with_dependent_action_ids(graph: Graph, ids: set[int]) -> set[int]:
    """Return `ids` plus the ids of all actions that depend on them, directly or indirectly."""
    followers: dict[int, list[int]] = {}
    for action in graph.actions:
        for needed in action.inputs:
            followers.setdefault(needed, []).append(action.id)
    seen = set(ids)
    rest = list(ids)
    while rest:
        for follower in followers.get(rest.pop(), ()):
            if follower not in seen:
                seen.add(follower)
                rest.append(follower)
    return seen


def _is_resource_operation(action: Action) -> bool:
    return action.kind is not ActionKind.PSEUDO and action.operation != FENCING_OPERATION


def _primitive_id(action: Action) -> str:
    """Return the action's resource id without the clone instance number, so that all instances count as one resource."""
    return action.resource.partition(":")[0]


PromotedInstance = tuple[str, str]
"""(resource id, node name) of a promoted clone instance."""

PRIMARY_RECOVERY_OPERATIONS = frozenset({"start", "stop", "promote", "demote", "monitor"})
"""The operations that are needed to recover a failed promoted clone instance.

Monitor is among them because some agents (Redis) set the promotion score only during a monitor.
"""


def instances_demoted_and_repromoted(graph: Graph) -> frozenset[PromotedInstance]:
    """Return the clone instances that the plan demotes and then promotes again on the same node."""
    return _instances_with_operation(graph, "demote") & _instances_with_operation(graph, "promote")


def _instances_with_operation(graph: Graph, operation: str) -> frozenset[PromotedInstance]:
    return frozenset((action.resource, action.node) for action in graph.actions if action.operation == operation)


def bypass_replica_start(graph: Graph, start: Action, primaries: Collection[PromotedInstance]) -> tuple[Graph, set[int]] | None:
    """Let the recovery of a failed promoted instance (a primary) go ahead while a replica's `start` is still in progress.

    Return `graph` without that replica's actions, and the ids of the other actions that must still wait for the start.

    Return None if the start does not hold up the recovery of any of `primaries`. Also return None if `graph` does not start
    that replica, or also stops or demotes it.
    """
    if start.operation != "start" or start.resource not in {resource for resource, _ in primaries}:
        return None
    here = {action.id: action.operation for action in graph.actions if _has_same_resource_and_node(action, start)}
    clone = ""
    for action in graph.actions:
        if _is_clone_started_event(action) and here.keys() & action.inputs:
            clone = action.resource
            break
    if "start" not in here.values() or not {"stop", "demote"}.isdisjoint(here.values()):
        return None
    others = {
        action.id: "promote"
        for action in graph.actions
        if _promotes_instance_outside_primaries(action, start.resource, primaries)
    }
    left_out = here | others
    changes = {action_id for action_id, operation in left_out.items() if operation in ("start", "promote")}
    waits = {
        action.id
        for action in _dependents_if_promoted_early(graph, changes, clone)
        if action.resource not in (clone, start.resource)
    }
    rest = [action for action in graph.actions if action.id not in left_out]
    if not any(action.resource == start.resource and action.operation in PRIMARY_RECOVERY_OPERATIONS for action in rest):
        return None  # No failed primary needs recovering, so there is no reason to bypass the replica's start.
    return replace(graph, actions=tuple(_without_dependencies_on(action, left_out) for action in rest)), waits


def _has_same_resource_and_node(action: Action, start: Action) -> bool:
    return (action.resource, action.node) == (start.resource, start.node)


def _is_clone_started_event(action: Action) -> bool:
    return action.kind is ActionKind.PSEUDO and action.operation_key == f"{action.resource}_running_0"


def _promotes_instance_outside_primaries(action: Action, resource: str, primaries: Collection[PromotedInstance]) -> bool:
    is_promotion = action.operation == "promote" and action.resource == resource
    return is_promotion and (action.resource, action.node) not in primaries


def _without_dependencies_on(action: Action, removed_ids: Collection[int]) -> Action:
    return replace(action, inputs=tuple(needed for needed in action.inputs if needed not in removed_ids))


def _dependents_if_promoted_early(graph: Graph, ids: Iterable[int], clone: str) -> list[Action]:
    """Return the actions that wait for the actions `ids`, directly or indirectly, if `clone` may be promoted early.

    Normally the promotion of a clone waits until all its instances have started. This function ignores that one dependency.
    """
    starts = {f"{clone}_running_0", f"{clone}_confirmed-post_notify_running_0"}
    promotion = {f"{clone}_promote_0", f"{clone}_pre_notify_promote_0"}
    keys = {action.id: action.operation_key for action in graph.actions}
    seen = set(ids)
    found: list[Action] = []
    while True:
        more = []
        for action in graph.actions:
            if action.id in seen:
                continue
            blockers = [needed for needed in action.inputs if needed in seen]
            if keys[action.id] in promotion:
                blockers = [needed for needed in blockers if keys[needed] not in starts]
            if blockers:
                more.append(action)
        if not more:
            return found
        found += more
        seen.update(action.id for action in more)
