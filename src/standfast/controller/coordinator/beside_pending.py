"""Decides which actions of a plan may run beside operations that earlier plans began.

Pacemaker plans again only after its last operation has ended (controld_te_utils.c, te_graph_trigger), so one slow start delays
every recovery. Standfast plans sooner. But the scheduler has to guess how a pending operation ends, so its plan is wrong for
everything that the operation concerns. Those actions are held, and the operation's result brings a new plan:

1. All actions of the operation's resource wait. A group, clone or bundle counts as one resource.
2. A resource waits if an ordering or a mandatory colocation ties it to the operation, or to an action that waits. Between two
   interleaved clones, that applies only on the same node.
3. If one action of a resource waits, all do. Otherwise the resource could be stopped for a start that is far away.
4. A node does not shut down, nor does its remote connection change, while an operation runs there.
5. The operations count towards batch-limit and migration-limit. If they might exceed one, the plan's actions wait.
6. A resource that follows a health check does not move while that check is probed or started (awaited_results.py).

Fencing never waits. Monitors and probes change nothing, so they wait only for their own primitive and their inputs. A "post"
notification waits only for its inputs, because no later plan would repeat it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from standfast.base.agent_names import REMOTE_CONNECTION_AGENT
from standfast.base.holds import Hold, HoldReason
from standfast.controller.coordinator.awaited_results import moves_that_follow, primitive_id
from standfast.controller.coordinator.batch_and_migration_limits import MIGRATION_OPERATIONS
from standfast.controller.manager_messages import PendingOperation
from standfast.scheduler.plan_result import FENCING_OPERATION, Action, ActionKind, Plan, Tie, dependent_action_ids

_EVERY_NODE = ""


def holds_beside(plan: Plan, pending: Sequence[PendingOperation]) -> dict[int, Hold]:
    """Return a hold for each action of `plan` that must wait for one of the `pending` operations, by action id."""
    if plan.is_first_part:
        # This plan stops surplus copies on one node. The operations of the copies that stay are no reason to keep two.
        nodes = {action.node for action in plan.graph.actions}
        pending = [operation for operation in pending if operation.node in nodes]
    if not pending:
        return {}
    search = _WaitingActions(plan)
    interrupted = _interrupted_starts(plan.graph.actions)
    for operation in pending:
        if (operation.resource, operation.action, operation.node) not in interrupted:
            search.hold_for(operation, is_batch_full=0 < plan.graph.batch_limit <= len(pending))
    return search.holds


def _interrupted_starts(actions: Sequence[Action]) -> set[tuple[str, str, str]]:
    """Return (resource, "start", node) for each built-in agent that `actions` take away from a node.

    The start of such an agent keeps trying, and could take an address or a remote host from the node that has it by now. The
    stop ends that start, so the plan need not guess its result. A restart in place is only such a guess, and must wait.
    """
    stops = {(each.resource, "start", each.node) for each in actions if each.operation == "stop" and _is_built_in(each)}
    return stops - {(each.resource, each.operation, each.node) for each in actions}


def _is_built_in(action: Action) -> bool:
    return action.uses_builtin_ipaddr2 or tuple(action.agent) == REMOTE_CONNECTION_AGENT


class _WaitingActions:
    """A search for the actions that must wait. Each index entry is removed when it is used, so no action is visited often."""

    def __init__(self, plan: Plan) -> None:
        self.holds: dict[int, Hold] = {}
        self._plan = plan
        self._top_levels = dict(plan.ties.top_levels)
        self._interleaved = frozenset(plan.ties.interleaved_clones)
        self._ties: defaultdict[str, list[Tie]] = defaultdict(list)
        for tie in plan.ties.ties:
            for resource in tie.resources:
                self._ties[resource].append(tie)
        self._followed: set[tuple[str, str]] = set()
        self._actions = {action.id: action for action in plan.graph.actions}
        self._followers = dependent_action_ids(plan.graph.actions)

        self._changes: defaultdict[tuple[str, str], list[int]] = defaultdict(list)
        self._monitors: defaultdict[str, list[int]] = defaultdict(list)
        self._shutdowns: dict[str, list[int]] = {}
        self._migrations: list[int] = []
        for action in filter(_may_wait, plan.graph.actions):
            if action.operation == "monitor":
                self._monitors[primitive_id(action.resource)].append(action.id)
            elif action.operation == "do_shutdown":
                self._shutdowns[action.node] = [action.id]
            else:
                for node in (action.node, _EVERY_NODE):
                    self._changes[self._top_level(action.resource), node].append(action.id)
            if action.operation == "migrate_to" and plan.graph.migration_limit > 0:
                self._migrations.append(action.id)

    def hold_for(self, operation: PendingOperation, *, is_batch_full: bool) -> None:
        """Hold the actions that must wait for `operation`."""
        resource = self._top_level(operation.resource)
        waiting = [
            *self._changes.pop((resource, _EVERY_NODE), ()),
            *self._monitors.pop(primitive_id(operation.resource), ()),
            *self._take_tied_changes(resource, operation.node),
            *moves_that_follow(primitive_id(operation.resource), self._plan.graph, self._plan.ties),
            *self._shutdowns.pop(operation.node, ()),
            *self._changes.pop((self._top_level(operation.node), _EVERY_NODE), ()),  # A connection has its remote node's name.
            *(self._migrations if operation.action in MIGRATION_OPERATIONS else ()),
            *(self._actions if is_batch_full else ()),
        ]
        hold = Hold(HoldReason.OPERATION_IN_PROGRESS, operation.description)
        while waiting:
            action = self._actions[waiting.pop()]
            if action.id in self.holds or action.operation == FENCING_OPERATION:
                continue
            self.holds[action.id] = hold
            waiting += self._followers.get(action.id, ())
            if action.kind is ActionKind.RSC_OP and action.operation != "monitor":
                resource = self._top_level(action.resource)
                waiting += self._changes.pop((resource, action.node if resource in self._interleaved else _EVERY_NODE), ())
                waiting += self._take_tied_changes(resource, action.node)

    def _take_tied_changes(self, resource: str, node: str) -> list[int]:
        if (resource, node) in self._followed:
            return []
        self._followed.add((resource, node))
        return [
            action_id
            for tie in self._ties.get(resource, ())
            for other in tie.resources
            if other != resource
            for action_id in self._changes.pop((other, node if tie.is_per_node else _EVERY_NODE), ())
        ]

    def _top_level(self, resource: str) -> str:
        primitive = primitive_id(resource)
        return self._top_levels.get(primitive, primitive)


def _may_wait(action: Action) -> bool:
    return action.kind is not ActionKind.PSEUDO and action.operation != FENCING_OPERATION and not action.is_post_notification
