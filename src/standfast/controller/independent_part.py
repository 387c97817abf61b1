"""What of a plan may begin while operations of an earlier transition are under way.

    the plan:   stop web -> start web      start far -> start app on far      under way: start far (a host that does not answer)
    begins:     stop web -> start web

The plan was made from a CIB that says what is under way, so it orders the same again, or a stop there: with that it says what
else has to wait. An operation that it does not mention it takes for done, or for never begun: then nothing may begin but a
fencing, which waits for no resource. Instances of a clone wait for each other, except for a primary that has failed.

A promotion is always taken for done, and may take minutes (Galera copies all data in it). So the configuration is asked what has
to wait for it: everything that a chain of order constraints ties to its clone. The same goes for a notification.

A primary whose server has died is started and promoted again where it was, while a replica is still being started.

    the plan:   demote, stop, start db on A -> start db on B -> promote db on A        under way: start db on B
    begins:     demote, stop, start db on A -> promote db on A

Some agents (Redis) end the start of a replica only when it has the primary's data, and a promotion waits for all starts: each
would wait for the other until the start has timed out. So it is with Pacemaker.

Nobody but the former primary is promoted so. After all hosts were off the one that is still starting may have the newest data.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from standfast.scheduler.decision import Action, ActionKind, Graph

FENCE = "stonith"
OF_A_CLONE = ("promote", "notify")


def independent_part(
    graph: Graph, under_way: Iterable[Action], primaries: Collection[Primary] = (), unordered: Collection[str] = ()
) -> Graph:
    """The actions of `graph` that are neither of a resource with an operation under way, nor in an order with one. `primaries`
    have failed, and are recovered where they were while replicas start. No order ties `unordered` to an operation
    OF_A_CLONE that is under way."""
    present: list[Action] = []
    for action in under_way:
        if beside := beside_start(graph, action, primaries):
            graph = _less(beside[0], _with_whole_moves(*beside))
        else:
            present.append(action)
    return _independent(graph, present, unordered) if present else graph


def _independent(graph: Graph, present: Collection[Action], unordered: Collection[str]) -> Graph:
    names = {_primitive(action) for action in present}
    own = {action.id for action in graph.actions if action.resource and _primitive(action) in names}
    if unmentioned := {action.operation for action in present if not _is_mentioned(action, graph)}:
        free = unordered if unmentioned.issubset(OF_A_CLONE) else ()
        own |= {action.id for action in graph.actions if _is_operation(action) and _primitive(action) not in free}
    return _less(graph, _with_whole_moves(graph, own | _before(graph, own)))


def _less(graph: Graph, waits: Collection[int]) -> Graph:
    return replace(graph, actions=tuple(action for action in graph.actions if action.id not in waits))


def _with_whole_moves(graph: Graph, ids: set[int]) -> set[int]:
    """All that waits for these. Of a resource whose start has to wait nothing begins: it is not stopped to go to a host that may
    never be reached."""
    waits = _followers(graph, ids)
    while True:
        moved = {_primitive(action) for action in graph.actions if action.id in waits and _is_operation(action)} - {""}
        whole = {action.id for action in graph.actions if _is_operation(action) and _primitive(action) in moved}
        if whole <= waits:
            return waits
        waits = _followers(graph, waits | whole)


def _is_mentioned(present: Action, graph: Graph) -> bool:
    """Whether the plan has the operation, or the end of what it does. Nothing ever waits for a repeated monitor."""
    wanted = (present.operation, "stop")
    return present.interval_ms > 0 or any(
        action.operation in wanted and (action.resource, action.node) == (present.resource, present.node)
        for action in graph.actions
    )


def _before(graph: Graph, ids: set[int]) -> set[int]:
    """The operations that these would wait for. What is under way did not: in an order that allows only one at a time (kind
    Serialize), the others are not to begin now."""
    by_id = {action.id: action for action in graph.actions}
    found: set[int] = set()
    seen, rest = set(ids), list(ids)
    while rest:
        for needed in by_id[rest.pop()].inputs:
            if needed not in seen and by_id[needed].operation != FENCE:
                seen.add(needed)
                rest.append(needed)
                if _is_operation(by_id[needed]):
                    found.add(needed)
    return found


def _followers(graph: Graph, ids: set[int]) -> set[int]:
    """These, and all that waits for one of them."""
    followers: dict[int, list[int]] = {}
    for action in graph.actions:
        for needed in action.inputs:
            followers.setdefault(needed, []).append(action.id)
    seen, rest = set(ids), list(ids)
    while rest:
        for follower in followers.get(rest.pop(), ()):
            if follower not in seen:
                seen.add(follower)
                rest.append(follower)
    return seen


def _is_operation(action: Action) -> bool:
    return action.kind is not ActionKind.PSEUDO and action.operation != FENCE


def _primitive(action: Action) -> str:
    """The resource without the number of its instance: instances of a clone hear of each other's operations."""
    return action.resource.partition(":")[0]


Primary = tuple[str, str]
"""A primitive, and the node where it was promoted."""

RECOVERY = frozenset({"start", "stop", "promote", "demote", "monitor"})
"""With the monitor: some agents (Redis) say only there that the server may be promoted."""


def recovered_primaries(graph: Graph) -> frozenset[Primary]:
    """Those that the plan demotes and promotes again in the same place."""
    return _places(graph, "demote") & _places(graph, "promote")


def _places(graph: Graph, operation: str) -> frozenset[Primary]:
    return frozenset((action.resource, action.node) for action in graph.actions if action.operation == operation)


def beside_start(graph: Graph, start: Action, primaries: Collection[Primary]) -> tuple[Graph, set[int]] | None:
    """The plan without the instance whose `start` is under way, and the ids of what has to wait for it all the same. None when it
    holds up no recovery, or when the plan wants something else of it."""
    if start.operation != "start" or start.resource not in {resource for resource, _ in primaries}:
        return None
    here = {action.id: action.operation for action in graph.actions if _is_instance(action, start)}
    clone = next((action.resource for action in graph.actions if _is_all_started(action) and here.keys() & action.inputs), "")
    if "start" not in here.values() or not {"stop", "demote"}.isdisjoint(here.values()):
        return None
    others = {action.id: "promote" for action in graph.actions if _is_other_promotion(action, start.resource, primaries)}
    left_out = here | others
    changes = {action_id for action_id, operation in left_out.items() if operation in ("start", "promote")}
    waits = {action.id for action in _waiting_for(graph, changes, clone) if action.resource not in (clone, start.resource)}
    rest = [action for action in graph.actions if action.id not in left_out]
    if not any(action.resource == start.resource and action.operation in RECOVERY for action in rest):
        return None  # and agents are told of the start when it has ended
    return replace(graph, actions=tuple(_without(action, left_out) for action in rest)), waits


def _is_instance(action: Action, start: Action) -> bool:
    return (action.resource, action.node) == (start.resource, start.node)


def _is_all_started(action: Action) -> bool:
    return action.kind is ActionKind.PSEUDO and action.operation_key == f"{action.resource}_running_0"


def _is_other_promotion(action: Action, resource: str, primaries: Collection[Primary]) -> bool:
    is_promotion = action.operation == "promote" and action.resource == resource
    return is_promotion and (action.resource, action.node) not in primaries


def _without(action: Action, left_out: Collection[int]) -> Action:
    return replace(action, inputs=tuple(needed for needed in action.inputs if needed not in left_out))


def _waiting_for(graph: Graph, ids: Iterable[int], clone: str) -> list[Action]:
    """What waits for these, except for the promotion that waits for nothing but the end of all starts."""
    starts = {f"{clone}_running_0", f"{clone}_confirmed-post_notify_running_0"}
    promotion = {f"{clone}_promote_0", f"{clone}_pre_notify_promote_0"}
    keys = {action.id: action.operation_key for action in graph.actions}
    seen = set(ids)
    found: list[Action] = []
    while True:
        more = [
            action
            for action in graph.actions
            if action.id not in seen
            and any(needed in seen and not (keys[needed] in starts and keys[action.id] in promotion) for needed in action.inputs)
        ]
        if not more:
            return found
        found += more
        seen.update(action.id for action in more)
