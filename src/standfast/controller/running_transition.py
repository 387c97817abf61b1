"""Transitions under way: which actions of a graph may start now, how many at a time, and what goes on of a graph that was given
up."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import field
from enum import Enum, auto

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import INFINITY
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.controller.manager_messages import OperationEnded
from standfast.executor.lrm_rsc_op import TransitionKey
from standfast.scheduler.decision import Action, ActionKind, Graph

ROUNDS_AHEAD = 4
"""How many times its limit a node is ordered at most; below half of that it gets new orders, several in one message."""

LIMIT_UNKNOWN = 4
"""The limit of a node that reported none."""

MIGRATIONS = ("migrate_to", "migrate_from")


@dataclass(slots=True)
class TransitionLimits:
    """How many actions may be under way. `batch_limit` 0 and `migration_limit` below 1 are no limit.

    A node runs `at_a_time` operations at once (executor/operation_queues.py). It is ordered a few times that many, so it never
    waits for the next order, and the rest can still be decided anew. A failover IP waits for no other resource: its agent is part
    of the node, and costs next to nothing.
    Invariant: every action that was `begun` and has not `ended` is counted.
    """

    batch_limit: int = 0
    migration_limit: int = -1
    at_a_time: Mapping[str, int] = field(default_factory=dict)
    _under_way: int = 0
    _on_node: Counter[str] = field(default_factory=Counter)
    _migrating: Counter[str] = field(default_factory=Counter)
    _full: set[str] = field(default_factory=set)
    _has_more_room: bool = False

    @property
    def is_batch_full(self) -> bool:
        """Whether nothing more may start anywhere."""
        return 0 < self.batch_limit <= self._under_way

    def may_start(self, action: Action) -> bool:
        """Whether its node has room for it."""
        migrates = action.operation in MIGRATIONS and self.migration_limit > 0
        if migrates and any(self._migrating[node] >= self.migration_limit for node in _ends(action)):
            return False
        return not _is_counted(action) or _place(action) not in self._full

    def took_room_back(self) -> bool:
        """Whether something that had no room may have some since the last call."""
        more, self._has_more_room = self._has_more_room, False
        return more

    def begun(self, action: Action) -> None:
        self._count(action, 1)

    def ended(self, action: Action) -> None:
        """It is done, failed, or lost."""
        self._has_more_room |= self.is_batch_full or action.operation in MIGRATIONS
        self._count(action, -1)

    def _count(self, action: Action, step: int) -> None:
        self._under_way += step
        if action.operation in MIGRATIONS:
            for node in _ends(action):
                self._migrating[node] += step
        if _is_counted(action):
            node = _place(action)
            self._on_node[node] += step
            most = ROUNDS_AHEAD * self.at_a_time.get(node, LIMIT_UNKNOWN)
            if self._on_node[node] >= most:
                self._full.add(node)
            elif node in self._full and self._on_node[node] <= most // 2:
                self._full.remove(node)
                self._has_more_room = True


def _is_counted(action: Action) -> bool:
    return action.kind is ActionKind.RSC_OP and action.agent != FAILOVER_IP


def _place(action: Action) -> str:
    """Where it costs something: for a remote node, the node that holds the connection."""
    return action.router_node or action.node


def _ends(action: Action) -> set[str]:
    """The two nodes of a live migration."""
    meta = dict(action.attributes)
    return {meta.get("CRM_meta_migrate_source", action.node), meta.get("CRM_meta_migrate_target", action.node)}


class RunState(Enum):
    """RUNNING starts actions; ENDING only what the abort does not stop; the last two are final."""

    RUNNING = auto()
    ENDING = auto()
    COMPLETE = auto()
    ABORTED = auto()


FINAL = (RunState.COMPLETE, RunState.ABORTED)


def steps(actions: Iterable[Action]) -> frozenset[tuple[str, str, str]]:
    """What these do to resources and nodes, apart from telling agents of it: (resource, operation, node)."""
    return frozenset(
        (action.resource, f"{action.operation} {action.interval_ms}", action.node)
        for action in actions
        if action.kind is not ActionKind.PSEUDO and action.operation != "notify"
    )


def target_rc(action: Action) -> int:
    """The exit code that this action is expected to end with (0 unless the graph says otherwise)."""
    text = dict(action.attributes).get("CRM_meta_op_target_rc", "0")
    return int(text) if text.isdigit() else 0


@dataclass(slots=True)
class RunningTransition:
    """A graph being carried out, in the order that it demands.

    An abort stops what has a lower priority. Agents are still told of the end of an operation ("post" notifications have the
    priority INFINITY): a database's agent voids the plan each time, because it writes an attribute while it promotes. Pacemaker
    does the same (pcmk__execute_graph, process_graph_event), but it also starts a resource of that priority after the stop before
    it has failed. Here nothing but notifications follows a failure.

    Invariants (`check`): an action is started at most once, and only when all its inputs are confirmed, or (a post notification)
    have ended; what an abort stops is never ready; the transition is over exactly when nothing is in flight and nothing more may
    fire; what waits only for room is in `_ready`, or in `_no_room` since it was last looked at.
    """

    graph: Graph
    number: int
    uuid: str
    limits: TransitionLimits = field(default_factory=TransitionLimits)
    state: RunState = RunState.RUNNING
    abort_reason: str = ""
    is_held: bool = False
    """Whether nothing new is started for now: what is left is being compared with a newer plan."""
    _abort_priority: int = 0
    _by_id: dict[int, Action] = field(default_factory=dict)
    _waiting: dict[int, set[int]] = field(default_factory=dict)
    _followers: dict[int, list[int]] = field(default_factory=dict)
    _in_flight: dict[int, Action] = field(default_factory=dict)
    _started: set[int] = field(default_factory=set)
    _ready: list[int] = field(default_factory=list)
    _no_room: list[int] = field(default_factory=list)
    _after_failure: set[int] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.graph.check()
        for action in self.graph.actions:
            self._by_id[action.id] = action
            self._waiting[action.id] = set(action.inputs)
            if not action.inputs:
                self._ready.append(action.id)
            for needed in sorted(set(action.inputs)):
                self._followers.setdefault(needed, []).append(action.id)

    def fire(self) -> tuple[Action, ...]:
        """Everything that may start now and has room: in the graph's order, then as it became ready. Pseudo events confirm
        themselves on the way, except for the end of a guest node, which is to be written down."""
        out: list[Action] = []
        if self.is_held:
            return ()
        if self.limits.took_room_back():
            self._ready, self._no_room = self._no_room + self._ready, []
        while self._ready and not self.limits.is_batch_full:
            ready, self._ready = self._ready, []
            for at, action_id in enumerate(ready):
                action = self._by_id[action_id]
                if self.limits.is_batch_full:
                    self._no_room += ready[at:]
                    break
                if not self.limits.may_start(action):
                    self._no_room.append(action_id)
                    continue
                self._started.add(action_id)
                self._in_flight[action_id] = action
                self.limits.begun(action)
                if action.kind is ActionKind.PSEUDO and not action.downed:
                    self._confirm(action_id)
                else:
                    out.append(action)

        self._settle()
        return tuple(out)

    def key(self, action: Action) -> TransitionKey:
        return TransitionKey(action.id, self.number, target_rc(action), self.uuid)

    def owns(self, key: TransitionKey) -> bool:
        """Whether `key` names an action of this very run that is in flight."""
        return key.uuid == self.uuid and key.transition == self.number and key.action in self._in_flight

    def ignores_failure(self, action_id: int) -> bool:
        """Whether the plan goes on: the configuration says on-fail=ignore, or it was a notification. The agent of a server that
        has died can't do what it is told, and to tell it again would change nothing."""
        action = self._by_id[action_id]
        return action.operation == "notify" or dict(action.attributes).get("CRM_meta_on_fail") == "ignore"

    def confirmed(self, action_id: int) -> tuple[Action, ...]:
        """The action ended as expected; returns what may start now."""
        self._confirm(action_id)
        return self.fire()

    def ended_otherwise(self, action_id: int, reason: str) -> None:
        """The action was carried out, with another result than the plan assumes: what is more important than it may go on."""
        self._fail(action_id, reason, min(self._by_id[action_id].priority + 1, INFINITY))

    def failed(self, action_id: int, reason: str) -> None:
        """The action was not carried out, or nobody knows."""
        self._fail(action_id, reason, INFINITY)

    def abort(self, reason: str, priority: int = INFINITY) -> None:
        """Start nothing more of a lower priority; `fire` gives what may still start, and the transition is over with its end."""
        if self.state is RunState.RUNNING:
            self.state = RunState.ENDING
            self.abort_reason = reason
        if priority > self._abort_priority:
            self._abort_priority = priority
            self._ready = [action_id for action_id in self._ready if not self._is_stopped(action_id)]
            self._no_room = [action_id for action_id in self._no_room if not self._is_stopped(action_id)]

    @property
    def left(self) -> frozenset[tuple[str, str, str]]:
        """What is not started yet (`steps`)."""
        return steps(action for action in self.graph.actions if action.id not in self._started)

    @property
    def only_notifies(self) -> bool:
        """Whether all that is under way is to tell agents what comes next."""
        return self.state is RunState.RUNNING and all(action.operation == "notify" for action in self._in_flight.values())

    @property
    def is_over(self) -> bool:
        return self.state in FINAL

    @property
    def in_flight(self) -> tuple[Action, ...]:
        """Actions started and not yet ended, in the order they were started."""
        return tuple(self._in_flight.values())

    def check(self) -> None:
        assert set(self._in_flight) <= self._started, "an action is in flight that was never started"
        ready = self._ready + self._no_room
        assert len(set(ready) - self._started) == len(ready), "an action is ready twice, or was started already"
        assert not any(self._is_stopped(action_id) for action_id in ready), "an action is ready, and the abort stops it"
        for action_id in sorted(self._started):
            assert not self._waiting[action_id], f"action {action_id} was started before its inputs had ended"
        if self.is_over:
            assert not self._in_flight, "over, and something is still in flight"

    def _confirm(self, action_id: int) -> None:
        action = self._in_flight.pop(action_id, None)
        if action is None:
            return
        self.limits.ended(action)
        for follower in self._followers.get(action_id, ()):
            self._end_wait(follower, action_id)

    def _fail(self, action_id: int, reason: str, priority: int) -> None:
        """What leads to post notifications waits for an end, whatever it was; the rest waits for a success."""
        action = self._in_flight.pop(action_id, None)
        if action is not None:
            self.limits.ended(action)
            for follower in self._followers.get(action_id, ()):
                if self._by_id[follower].priority >= INFINITY:
                    self._after_failure.add(follower)
                    self._end_wait(follower, action_id)
        self.abort(reason, priority)

    def _end_wait(self, follower: int, action_id: int) -> None:
        if action_id in self._after_failure:
            self._after_failure.add(follower)
        self._waiting[follower].discard(action_id)
        if not self._waiting[follower] and not self._is_stopped(follower):
            self._ready.append(follower)

    def _is_stopped(self, action_id: int) -> bool:
        """Whether the abort stops it. Pseudo events cost nothing, and lead to what it does not stop."""
        action = self._by_id[action_id]
        if action.kind is ActionKind.PSEUDO or (action.operation == "notify" and action.priority >= INFINITY):
            return False
        return action_id in self._after_failure or action.priority < self._abort_priority or self._abort_priority >= INFINITY

    def _settle(self) -> None:
        if self.is_over or self._in_flight:
            return
        if self.state is RunState.ENDING:
            self.state = RunState.ABORTED
        elif len(self._started) == len(self.graph.actions):
            self.state = RunState.COMPLETE
        elif not (self._ready or self._no_room):
            self.state, self.abort_reason = RunState.ABORTED, "the rest of the plan is waiting for an action that failed"


SLOW_US = US_PER_S
"""Most operations end sooner, and then the next plan can be whole."""

_CHANGES_OF_THE_CIB = ("delete", "lrm_delete", "cancel", "clear_failcount")


Notifications = tuple[tuple[Action, TransitionKey], ...]


@dataclass(slots=True, eq=False)
class _Earlier:
    run: RunningTransition
    deadline_us: dict[int, int]
    is_awaited: bool = True

    def begin(self, now_us: int, actions: tuple[Action, ...]) -> Notifications:
        self.deadline_us.update((action.id, answer_due_us(now_us, self.run, action)) for action in actions)
        return tuple((action, self.run.key(action)) for action in actions)


class EarlierTransitions:
    """Transitions that were given up while operations of theirs were under way. Those keep running, and their ends are heard.

    Pacemaker plans again only when the last operation has ended (daemons/controld/controld_te_utils.c, te_graph_trigger), so no
    other service is recovered while a database takes minutes to start. Here a transition that is to end is given up when nothing
    has happened in it for SLOW_US, and the next plan begins with what is independent of the rest (independent_part.py). After a
    change of view nothing waits for them: the executors keep the order for each resource.
    Invariants (`check`): each is to end, and has something under way with a deadline, so none is kept forever; all that is
    awaited has a deadline.
    """

    def __init__(self) -> None:
        self._all: list[_Earlier] = []

    def give_up(self, run: RunningTransition, deadline_us: Mapping[int, int]) -> None:
        """What is under way of it goes on, each until its deadline."""
        self._all.append(_Earlier(run, dict(deadline_us)))

    def view_changed(self, run: RunningTransition | None, deadline_us: Mapping[int, int]) -> None:
        """Nothing waits for what was under way in the former view, also of the transition that ran last. Agents still hear how it
        has ended, if it does so in time: a node that was cut off never says."""
        if run is not None:
            self.give_up(run, deadline_us)
        for earlier in self._all:
            earlier.run.abort("the membership has changed")
            earlier.is_awaited = False
        self._drop_ended()

    def forget(self) -> None:
        self._all.clear()

    @property
    def under_way(self) -> tuple[Action, ...]:
        """What the next plan has to leave alone."""
        return tuple(action for earlier in self._all if earlier.is_awaited for action in earlier.run.in_flight)

    @property
    def deadlines_us(self) -> list[int]:
        """When `overdue` has something."""
        return [at_us for earlier in self._all for at_us in earlier.deadline_us.values()]

    def of(self, key: TransitionKey | None) -> RunningTransition | None:
        """The transition whose action under way has this key."""
        return next((earlier.run for earlier in self._all if key is not None and earlier.run.owns(key)), None)

    def ended(self, now_us: int, key: TransitionKey | None, note: OperationEnded) -> Notifications:
        """An operation has ended. Returns what is started although its transition is over: notifications."""
        earlier = next((each for each in self._all if key is not None and each.run.owns(key)), None)
        if earlier is None or key is None:
            return ()
        run = earlier.run
        if (note.status != 0 or note.rc != key.target_rc) and not run.ignores_failure(key.action):
            run.ended_otherwise(key.action, "")
        earlier.deadline_us.pop(key.action, None)
        follows = earlier.begin(now_us, run.confirmed(key.action))
        self._drop_ended()
        return follows

    def node_answers(self, now_us: int, node: str) -> None:
        """What else a node was ordered waits for its turn there."""
        for earlier in self._all:
            renew(now_us, earlier.run, earlier.deadline_us, node)

    def overdue(self, now_us: int) -> tuple[tuple[Action, ...], Notifications]:
        """What was awaited and not answered in time, and the notifications that follow it."""
        lost: list[Action] = []
        follows: Notifications = ()
        for earlier in self._all:
            late = {action_id for action_id, at_us in earlier.deadline_us.items() if now_us >= at_us}
            for action_id in late:
                del earlier.deadline_us[action_id]
            if earlier.is_awaited:
                for action in [action for action in earlier.run.in_flight if action.id in late]:
                    lost.append(action)
                    earlier.run.failed(action.id, "")
                follows += earlier.begin(now_us, earlier.run.fire())
        self._drop_ended()
        return tuple(lost), follows

    def _drop_ended(self) -> None:
        self._all = [earlier for earlier in self._all if earlier.deadline_us]

    def check(self) -> None:
        for earlier in self._all:
            earlier.run.check()
            assert earlier.run.state is RunState.ENDING, f"an earlier transition is {earlier.run.state}"
            assert earlier.deadline_us, "an earlier transition would be kept for ever"
            is_timed = all(action.id in earlier.deadline_us for action in earlier.run.in_flight)
            assert is_timed or not earlier.is_awaited, "an operation would be awaited for ever"


def answer_due_us(now_us: int, run: RunningTransition, action: Action) -> int:
    """Until when the end of an action is waited for that is ordered now."""
    return now_us + (action.timeout_ms + run.graph.cluster_delay_ms) * US_PER_MS


def renew(now_us: int, run: RunningTransition, deadline_us: dict[int, int], node: str) -> None:
    """`node` is at work: what else it was ordered waits for its turn there, and the time of each begins with that (the node
    itself answers for one that takes too long)."""
    for action in run.in_flight:
        if action.node == node and action.id in deadline_us:
            deadline_us[action.id] = answer_due_us(now_us, run, action)


def may_go_on_alone(actions: tuple[Action, ...], deadline_us: Mapping[int, int]) -> bool:
    """Whether all that is under way are operations of agents, which answer by their keys. Fencing has no deadline here, nor has
    what is held back."""
    return all(
        action.kind is ActionKind.RSC_OP and action.operation not in _CHANGES_OF_THE_CIB and action.id in deadline_us
        for action in actions
    )
