"""The state machine that runs the local server of one replicated database.

It answers the operations of an ordinary promotable clone. The scheduler thus still decides where the primary runs, by the
promotion score that this machine derives from the record. The machine compares what it wants with what it has last observed,
and gives the one command that comes next. It keeps nothing that a restarted manager could not find out again.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto

from standfast.agents.database.contract import (
    Cancelled,
    Command,
    Failed,
    Observed,
    Operation,
    Process,
    Surroundings,
    Tick,
    Traits,
    Verb,
)
from standfast.agents.database.guard import Guard
from standfast.agents.database.record_requests import RecordRequests
from standfast.agents.database.vital_signs import VitalSigns
from standfast.base.database_copy import Copy
from standfast.base.database_reports import Request, ServerReport, State, Trouble
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import NativeOperationDone, Rc

LOOK_INTERVAL_US = US_PER_S
SOON_US = 200 * US_PER_MS
"""The time between two looks while the server is on its way to another state."""
AT_ONCE_US = 20 * US_PER_MS
"""The time between two looks while clients may be waiting."""
HURRY_US = 5 * US_PER_S
"""A state that lasts longer than this is watched less closely."""
REPEAT_US = 500 * US_PER_MS
REPEAT_FOLLOW_US = 5 * US_PER_S
"""The pause before a replica that receives nothing is told again to follow, which also gives it a changed password."""

HUNG_US, HUNG_WITHOUT_SUCCESSOR_US = 9 * US_PER_S, 60 * US_PER_S
"""After this much silence a server has failed. A restart helps less than a failover does, so it waits longer."""
YIELD_US_MAX = 20 * US_PER_S
"""How long a primary makes way for its replica. If the scheduler promotes nobody meanwhile, the primary carries on."""
CLAIM_US_MAX = 15 * US_PER_S
"""How long a promotion waits for its record. A node that has lost its quorum must get on with stopping."""
STUCK_DEMOTION_US = 1_500 * US_PER_MS
"""A demotion ends in a kill if commits wait this long for a replica. Any other end would commit them."""
TROUBLED_STOP_US = 5 * US_PER_S
"""How long a server that is in trouble gets for a clean shutdown."""
UNKNOWN_ROLE_US = 5 * US_PER_S
"""How long a probe waits for a server that runs no query, before it takes the role from the record."""
WAITING_WRITES_US = 3 * US_PER_S
"""Commits that wait for a record for this long are reported."""

REWIND_PAUSES_S = (0, 0, 0, 10, 20, 40, 80, 160, 320)
"""The pause before each try of a rewind. A new primary must finish a checkpoint first, and may have no free connection."""

NO_PROMOTION = "-INFINITY"


Event = Operation | Cancelled | Observed | Surroundings | Tick
Effect = Command | NativeOperationDone | Failed


class _Launch(Enum):
    """Whether the machine owes the cluster a server, although none is running."""

    NONE = auto()
    OWED = auto()  # The cluster takes the resource for started.
    UNDER_WAY = auto()


class DatabaseMachine:
    """Decides what the local server does. `report` and `score` say what the other nodes must know after each step.

    Invariants, besides those of `Guard`:

    1. A server starts without accepting writes. Only a promotion lets it accept them.
    2. A server is promoted only if the record lists its node, if its copy contains the floor, and if it cannot have lost what it
       had received. It applies all of that first.
    3. A promotion takes effect only under a confirmed record that names this node as the writer. If that record lists a
       replica, the server awaits the replica from its first write on.
    4. The writer's copy is never rolled back, rewound or made to follow. A copy is rewound only if the record says that a
       successor has everything that it has acknowledged.
    5. Unless the cluster manages the database, only an operation starts, stops or redirects the server.
    6. A failed observation permits nothing. At most one command is in progress.
    """

    def __init__(self, node: str, traits: Traits) -> None:
        self.node, self.traits = node, traits
        self.state = State.STOPPED
        self.due_us: int | None = None
        """When the machine next wants a step, or None if it waits for an event."""
        self._now_us = self._state_since_us = 0
        self._around: Surroundings | None = None
        self._seen = Observed(Process.UNKNOWN)
        self._signs = VitalSigns()
        self._requests = RecordRequests(node)
        self._guard: Guard | None = None
        self._operation: Operation | None = None

        self.is_started = False
        """True while the cluster takes the resource for running on this node."""
        self._is_primary = False
        self._launch = _Launch.NONE
        self._failed_launch = ""
        """Why the server did not come up outside a start. The next start fails with that, or the cluster would try for ever."""
        self._has_restarted = False
        """True from a start until the server has served, or the record has ceased to list it."""
        self._most_received: Copy | None = None
        """What the server had received at most, while it was a current replica. MariaDB's `STOP SLAVE` can discard some."""
        self._rewinds_tried = self._rewound_us = 0
        self._is_rewind_due = self._is_rewind_begun = False
        self._yielding_since_us: int | None = None
        self._claimed_us: int | None = None
        self._reported_rc = Rc.OK

        self._in_progress: Command | None = None
        self._reports_before_look: Mapping[str, ServerReport] = {}
        self._last_command: tuple[Command, int] | None = None
        self._looked_us = 0
        self._must_look = False
        self._failure = ""

    def step(self, now_us: int, event: Event) -> list[Effect]:
        self._now_us = now_us
        effects: list[Effect] = []
        match event:
            case Operation():
                self._on_operation(event)
            case Cancelled(run) if self._operation is not None and self._operation.run == run:
                self._end_operation()
            case Observed():
                self._on_observed(event)
            case Surroundings():
                self._must_look |= self._around is None or event.reports != self._around.reports
                self._around = event
                self._requests.on_record(event.record)
                self._has_restarted &= self.node in event.record.current
        self._update_yielding()

        command = None
        if self._operation is not None and self._operation.action == "monitor" and self.is_started:
            effects.append(self._answer(*self._health))
        if self._in_progress is None:
            if self._operation is not None and not self._must_look:
                outcome = self._continue(self._operation)
                if isinstance(outcome, NativeOperationDone):
                    effects.append(outcome)
                else:
                    command = outcome
            if self._operation is None and self.is_started:
                command = self._tend()
                effects += self._new_failure()
            effects += self._give(command)
        return effects

    def check(self) -> None:
        assert self._guard is None or self._is_primary, "a replica guards nothing"
        assert self._in_progress is None or self.due_us is None, "a second command is planned"
        assert not (self._is_rewind_due and self._is_primary), "a primary is to be rewound"
        if self._guard is not None:
            self._guard.check()

    @property
    def is_idle(self) -> bool:
        """Return True if there is no server to watch, so that the driver may end."""
        return not self.is_started and self._operation is None and self._in_progress is None

    @property
    def is_working(self) -> bool:
        return self._operation is not None

    # ---- What the other nodes learn ----

    @property
    def score(self) -> str:
        if not self.is_started:
            return ""
        if not self._is_fit or self._is_yielding or self.state is State.DEPOSED:
            return NO_PROMOTION
        was_primary = self._is_before_first_promotion and self._seen.process is Process.DOWN
        is_preferred = self._is_primary or self._is_writer or was_primary or self.state is State.PROMOTING
        return str(self.traits.primary_score if is_preferred else self.traits.replica_score)

    @property
    def follows(self) -> bool:
        """Return False if a client that reads from this server would get old data."""
        is_cut_off = self.state is State.CATCHING_UP and not self._seen.is_receiving
        return not (self._signs.lag_s or is_cut_off or self.state in (State.DIVERGED, State.REWINDING))

    @property
    def report(self) -> ServerReport:
        seen, guard, trouble = self._seen, self._guard, self._trouble
        is_replica = self.state in (State.CATCHING_UP, State.IN_SYNC, State.DIVERGED) and seen.process is Process.UP
        shows_position = is_replica and not (self.state is State.IN_SYNC and seen.is_receiving)
        is_compared = self._is_before_first_promotion and not self._is_primary
        is_waiting = self.state is State.DROPPING and self._now_us >= self._state_since_us + WAITING_WRITES_US
        return ServerReport(
            self.state,
            seen.run,
            can_take_over=self.score not in ("", NO_PROMOTION) and not trouble and seen.process is not Process.SILENT,
            trouble=trouble,
            applied=seen.copy if shows_position or is_compared else None,
            received=seen.received if shows_position else None,
            source=self._source if is_replica and seen.is_receiving else "",
            confirms=is_replica and seen.confirms,
            replica=guard.replica if guard else "",
            diverged=guard.verdicts if guard and self._in_progress != Command(Verb.CHECKPOINT) else (),
            request=self._requests.open,
            are_writes_waiting=is_waiting and bool(seen.awaited),
            lag_s=self._signs.lag_s if is_replica else 0,
            detail=self._detail,
            awaits_restart=seen.awaits_restart,
            unsafe_settings=seen.unsafe_settings,
        )

    @property
    def _detail(self) -> str:
        if self._trouble:
            return self._signs.detail
        if self._guard is not None and self._guard.may_mistake_replica(self._seen):
            return "several replicas confirm its commits, so it can rely on none: set rpl_semi_sync_slave_enabled=OFF on your own"
        return self._failure

    # ---- Facts ----

    def _on_observed(self, seen: Observed) -> None:
        given, self._in_progress = self._in_progress, None
        if given is not None and (given.verb is not Verb.LOOK or seen.failure):
            self._failure = seen.failure
        self._seen, self._looked_us = seen, self._now_us
        self._signs.on_observed(self._now_us, seen)
        if seen.process is Process.UP:
            self._is_primary, self._launch = seen.is_primary, _Launch.NONE
            self._has_restarted &= not seen.is_primary
            self._is_rewind_due &= not seen.is_primary
        elif seen.process is Process.DOWN:
            self._is_primary = False
        if not self._is_replaced or self._around is None or self.node not in self._around.record.current:
            self._most_received = None
        elif seen.received is not None and (self._most_received is None or seen.received.contains(self._most_received)):
            self._most_received = seen.received
        if not self._is_primary:
            self._guard = None
        elif self._guard is not None and seen.copy is not None:
            self._guard.judge(seen.copy, self._reports_before_look)

    @property
    def _source(self) -> str:
        """Return the node that the server is set to follow, or "" if that is none of the database's."""
        addresses = {} if self._around is None else self._around.addresses
        return next((node for node, address in addresses.items() if address == self._seen.source), "")

    @property
    def _is_writer(self) -> bool:
        return self._around is not None and self._around.record.writer == self.node

    @property
    def _is_replaced(self) -> bool:
        return self._around is not None and self._around.record.writer not in ("", self.node)

    @property
    def _is_before_first_promotion(self) -> bool:
        return self._around is not None and not self._around.record.writer

    @property
    def _is_behind_another_copy(self) -> bool:
        """Before the first promotion the record lists every node, so only the copies themselves can tell."""
        assert self._around is not None
        own, current = self._signs.copy, self._around.record.current
        others = (report.applied for node, report in self._around.reports.items() if node in current)
        if own is None or self._is_primary or not self._is_before_first_promotion:
            return False
        return any(other is not None and other.contains(own) and not own.contains(other) for other in others)

    @property
    def _has_lost_writes(self) -> bool:
        """Return True if the copy is known to lack what the record credits it with."""
        assert self._around is not None
        record, copy = self._around.record, self._signs.copy
        if copy is not None and record.floor is not None and not copy.contains(record.floor):
            return True
        if self.traits.keeps_received or not self._is_replaced:
            return False
        received = self._seen.received
        if received is not None and self._most_received is not None and not received.contains(self._most_received):
            return True
        return self._seen.run not in ("", record.replica_run) if record.is_exact else self._has_restarted

    @property
    def _is_fit(self) -> bool:
        """Return True if the copy holds every acknowledged write."""
        if self._around is None or self._signs.copy is None or self._trouble is Trouble.STALLED:
            return False
        return self.node in self._around.record.current and not (self._has_lost_writes or self._is_behind_another_copy)

    @property
    def _trouble(self) -> Trouble:
        return Trouble.HUNG if self._signs.silence_us >= HUNG_US else self._signs.trouble

    @property
    def _successor(self) -> str:
        """Return the other current node, if its server could take over."""
        if self._around is None:
            return ""
        reports = self._around.reports
        return min((node for node in self._around.record.current if node in reports and reports[node].can_take_over), default="")

    def _update_yielding(self) -> None:
        """Note since when the writer has been worse off than its replica."""
        successor, own = self._successor, self._signs.copy
        has_reason = False
        if self._around is not None and successor and self._is_writer and self.state is not State.PROMOTING:
            theirs = self._around.reports[successor].applied
            needs_recovery = self._seen.process is Process.DOWN and own is None
            was_restored = self._has_restarted and own is not None and theirs is not None and not own.contains(theirs)
            has_reason = needs_recovery or was_restored or bool(self._trouble)
        if not has_reason:
            self._yielding_since_us = None
        elif self._yielding_since_us is None:
            self._yielding_since_us = self._now_us

    @property
    def _is_yielding(self) -> bool:
        return self._yielding_since_us is not None and self._now_us < self._yielding_since_us + YIELD_US_MAX

    @property
    def _health(self) -> tuple[Rc, str]:
        """Return the exit code and the reason of a monitor."""
        is_launching = self._launch is _Launch.UNDER_WAY and self._in_progress is not None  # The last look came before that.
        if self._seen.process is Process.DOWN and not (self._launch is _Launch.OWED or is_launching or self._is_rewind_due):
            return Rc.NOT_RUNNING, self._failure
        limit_us = HUNG_US if self._is_primary and self._successor else HUNG_WITHOUT_SUCCESSOR_US
        if self._signs.silence_us >= limit_us:
            reason = f"the server has not answered for {limit_us // US_PER_S} s"
            return Rc.FAILED_PROMOTED if self._is_primary else Rc.UNKNOWN_ERROR, reason
        return Rc.RUNNING_PROMOTED if self._is_primary else Rc.OK, ""

    def _new_failure(self) -> list[Failed]:
        """Report a failure at once, so that a failover need not wait for the next monitor."""
        rc, reason = self._health
        is_news, self._reported_rc = rc != self._reported_rc, rc
        is_managed = self._around is not None and self._around.is_managed
        return [Failed(rc, reason)] if is_news and is_managed and rc not in (Rc.OK, Rc.RUNNING_PROMOTED) else []

    # ---- Operations ----

    def _on_operation(self, operation: Operation) -> None:
        is_known = self.is_started and (operation.action == "monitor" or self._trouble is Trouble.HUNG)
        self._operation, self._must_look = operation, not is_known
        if operation.action in ("start", "promote", "demote", "stop"):
            self._requests.forget()
            self._guard, self._claimed_us, self._last_command, self._failure = None, None, None, ""
        if operation.action == "start":
            self.is_started, self._has_restarted, self._launch = True, True, _Launch.OWED
        if operation.action == "stop":
            self._is_rewind_due, self._launch = False, _Launch.NONE
        states = {"start": State.STARTING, "promote": State.PROMOTING, "demote": State.DEMOTING, "stop": State.STOPPED}
        self._enter(states.get(operation.action, self.state))

    def _continue(self, operation: Operation) -> NativeOperationDone | Command | None:
        if self._seen.process is Process.UNKNOWN:
            is_hopeless = self._now_us >= operation.began_us + UNKNOWN_ROLE_US
            return self._answer(Rc.UNKNOWN_ERROR, self._seen.failure) if is_hopeless else None
        match operation.action:
            case "start":
                return self._start()
            case "promote":
                return self._promote()
            case "demote":
                return self._demote(operation)
            case "stop":
                return self._stop(operation)
            case "pre-demote":
                is_done = self._last_command is not None and self._last_command[1] >= operation.began_us
                return Command(Verb.CHECKPOINT) if self._is_primary and not (is_done or self._trouble) else self._answer(Rc.OK)
            case _:
                return self._probe(operation)

    def _answer(self, rc: Rc, reason: str = "") -> NativeOperationDone:
        assert self._operation is not None
        done = NativeOperationDone(self._operation.run, rc, reason)
        self._end_operation()
        return done

    def _end_operation(self) -> None:
        if self.state is State.PROMOTING and not self._is_primary:
            self._requests.forget()
        self._operation = None

    def _probe(self, operation: Operation) -> NativeOperationDone | None:
        process = self._seen.process
        if not self.is_started and process is not Process.DOWN:
            if process is not Process.UP:
                if self._now_us < operation.began_us + UNKNOWN_ROLE_US:
                    return None
                self._is_primary = self._is_writer
            self.is_started = True
            # It may have started under an earlier manager, and only a link to its primary can have made up for that.
            self._has_restarted = not (self._is_primary or self._seen.is_receiving)
        rc, reason = self._health
        if rc is Rc.NOT_RUNNING:
            self._forget_server()
        return self._answer(rc, reason)

    def _start(self) -> NativeOperationDone | Command | None:
        if self._failed_launch:
            reason, self._failed_launch, self._launch = self._failed_launch, "", _Launch.NONE
            return self._answer(Rc.UNKNOWN_ERROR, reason)
        if self._seen.process is Process.UP:
            if self._is_primary:
                self._launch = _Launch.OWED
                return Command(Verb.DEMOTE)  # Somebody has started it since the probe.
            return self._answer(Rc.OK) if self._seen.copy is not None else None
        if self._seen.process is not Process.DOWN or self._around is None:
            return self._answer(Rc.UNKNOWN_ERROR, self._seen.failure) if self._seen.failure else None
        if self._launch is not _Launch.OWED:
            self._launch = _Launch.NONE
            return self._answer(Rc.UNKNOWN_ERROR, self._failure or "the server has ended during its start")
        return self._answer(Rc.OK) if self._may_rest else self._start_command

    @property
    def _may_rest(self) -> bool:
        """Return True if the stopped server had better stay down for now.

        The last primary waits until it knows its role. A start as a replica would empty PostgreSQL's unlogged tables. After a
        crash, it would keep the commits that were never acknowledged, and its recovery would delay the replica's promotion.
        In doubt about the record, it may have been replaced without knowing.

        An outdated replica waits until its disk can be written. Its start would hang or fail, and a failure needs a cleanup.
        """
        assert self._around is not None
        if self._is_replaced:
            return self._seen.trouble is Trouble.DISK and self.node not in self._around.record.current
        return self._seen.copy is not None or self._is_yielding or (self._is_writer and self._around.is_in_doubt)

    @property
    def _start_command(self) -> Command:
        assert self._around is not None
        writer = self._around.record.writer if self._is_replaced else ""
        return Command(Verb.START, writer, self._around.address_of(writer), may_discard=self._is_replaced)

    def _restart(self) -> Command:
        """Stop the replica. It is started again as soon as it is seen DOWN, and the cluster learns of no failure."""
        self._launch = _Launch.OWED
        return Command(Verb.STOP)

    def _promote(self) -> NativeOperationDone | Command | None:
        seen, around, requests = self._seen, self._around, self._requests
        if seen.process is Process.UP and seen.is_primary and self._is_writer:
            self._guard = Guard(self.node, self.traits, requests)
            self._guard.on_promoted(self._now_us, seen.run)
            return self._answer(Rc.OK)
        if seen.process is Process.DOWN and self._launch is not _Launch.OWED:
            self._failed_launch = self._failure if self._launch is _Launch.UNDER_WAY else ""
            return self._answer(Rc.UNKNOWN_ERROR, self._failure or "the server is not running")
        if seen.process is Process.DOWN and seen.copy is None:
            return self._start_command
        if around is None or seen.copy is None:
            return None
        if self._failure or not self._is_fit:
            return self._answer(Rc.UNKNOWN_ERROR, self._failure or "it may lack writes that the last primary has acknowledged")
        if seen.is_outgrown:
            return self._restart()
        if not seen.is_durable:
            return Command(Verb.DRAIN)

        record = around.record
        if requests.is_granted and record.is_confirmed:
            return Command(Verb.PROMOTE, min(record.current - {self.node}, default=""), paused_jobs=record.paused_jobs)
        self._claimed_us = self._claimed_us or self._now_us
        if self._now_us >= self._claimed_us + CLAIM_US_MAX:
            return self._answer(Rc.UNKNOWN_ERROR, "the cluster has not confirmed the record of this promotion")
        if not requests.is_granted and requests.open is None:
            requests.ask(self._claim(around, seen.copy))
        return None

    def _claim(self, around: Surroundings, own: Copy) -> Request:
        """Return the request that makes this node the writer.

        A healthy former primary stays current, so that a switchover never leaves the database with a single copy.
        """
        record, is_up = around.record, self._seen.process is Process.UP
        replica = self._successor if is_up and record.is_exact and self.traits.is_synchronous else ""
        replica_run = around.reports[replica].run if replica and not self.traits.keeps_received else ""
        floor = own.without_past() if is_up and not replica else record.floor or Copy(own.origin)
        return Request(record.serial, replica, self._seen.run, replica_run, floor, self.traits.is_synchronous, record.paused_jobs)

    def _demote(self, operation: Operation) -> NativeOperationDone | Command | None:
        process = self._seen.process
        if process is Process.DOWN:
            self._launch = _Launch.OWED if self.is_started else _Launch.NONE
            return self._answer(Rc.OK)
        if process is Process.UP and not self._is_primary:
            return self._answer(Rc.OK)
        return Command(Verb.KILL if self._must_kill(operation) else Verb.DEMOTE)

    def _stop(self, operation: Operation) -> NativeOperationDone | Command | None:
        if self._seen.process is Process.DOWN:
            self._forget_server()
            return self._answer(Rc.OK)
        return Command(Verb.KILL if self._must_kill(operation) else Verb.DEMOTE if self._is_primary else Verb.STOP)

    def _must_kill(self, operation: Operation) -> bool:
        """Return True if waiting any longer for a clean end would not help. A kill loses nothing that was acknowledged."""
        spent_us = self._now_us - operation.began_us
        if self._trouble is Trouble.HUNG or (self._trouble is Trouble.DISK and spent_us >= TROUBLED_STOP_US):
            return True
        return min(spent_us, self._signs.stuck_us(self._now_us)) >= STUCK_DEMOTION_US or spent_us >= operation.timeout_us * 0.9

    def _forget_server(self) -> None:
        self.is_started, self._launch, self._rewinds_tried = False, _Launch.NONE, 0
        self._requests.forget()
        self._enter(State.STOPPED)

    # ---- Between operations ----

    def _tend(self) -> Command | None:
        seen, around = self._seen, self._around
        if around is None:
            return None
        if self._is_rewind_due:
            return self._rewind(around)
        if seen.process is Process.DOWN:
            return self._tend_stopped_server(around)
        if seen.process is not Process.UP or seen.copy is None:
            return None
        return self._lead(around, seen.copy) if seen.is_primary else self._follow(around)

    def _tend_stopped_server(self, around: Surroundings) -> Command | None:
        self._requests.forget()
        if self._launch is _Launch.UNDER_WAY:
            self._launch, self._failed_launch = _Launch.NONE, self._failure or "the server has ended during its start"
        if self._launch is _Launch.NONE:
            self._enter(State.STOPPED)
            return None
        if self._may_rest or not around.is_managed:
            self._enter(State.RESTING)
            self._withdraw_if_outdated(around)
            return None
        self._enter(State.STARTING)
        return self._start_command

    def _withdraw_if_outdated(self, around: Surroundings) -> None:
        """Leave the record if it is wrong about this copy. The status then says whom the database waits for."""
        record = around.record
        if record.is_exact and self.node in record.current and self._has_lost_writes:
            self._requests.ask(Request(record.serial, withdraws=True))
        else:
            self._requests.forget()

    def _lead(self, around: Surroundings, own: Copy) -> Command | None:
        record = around.record
        is_same_database = record.floor is None or own.origin == record.floor.origin
        # During maintenance, an administrator may restore the primary, or promote the replica by hand.
        is_restored = not around.is_managed and is_same_database and self._is_writer and self.node in record.current
        writers_report = around.reports.get(record.writer)
        is_handed_over = not around.is_managed and writers_report is not None and not writers_report.state.is_serving
        if not (is_restored or (self._is_fit and (is_handed_over or not self._is_replaced))):
            self._guard = None
            self._requests.forget()
            self._enter(State.DEPOSED)
            return None
        if self._guard is None:
            self._guard = Guard(self.node, self.traits, self._requests)
        command = self._guard.step(self._now_us, self._seen, around, is_yielding=self._is_yielding)
        self._enter(self._guard.state)
        return command

    def _follow(self, around: Surroundings) -> Command | None:
        record, seen = around.record, self._seen
        self._withdraw_if_outdated(around)
        primary = around.reports.get(record.writer)
        is_foreign = record.floor is not None and seen.copy is not None and seen.copy.origin != record.floor.origin
        if is_foreign or (primary is not None and (self.node, seen.run) in primary.diverged):
            self._enter(State.DIVERGED)
        else:
            self._enter(State.IN_SYNC if self._is_fit else State.CATCHING_UP)
        if self.state is State.IN_SYNC and seen.is_receiving:
            self._rewinds_tried = 0
        if not around.is_managed or not self._is_replaced:
            return None

        is_current = self.node in record.current
        if self.state is State.DIVERGED:
            if self._may_rewind(around) and not is_foreign and self._is_time_to_rewind:
                self._is_rewind_due, self._is_rewind_begun = True, False
                self._rewinds_tried, self._rewound_us = self._rewinds_tried + 1, self._now_us
                return self._rewind(around)
            return Command(Verb.FOLLOW, may_discard=not is_current) if seen.source else None
        if seen.is_outgrown:
            return self._restart()
        is_chosen = is_current or (primary is not None and primary.replica == self.node)
        confirms = self.traits.names_replica or len(around.addresses) <= 2 or is_chosen
        is_served = primary is not None and primary.state.is_serving
        has_waited = self._now_us >= self._signs.received_us + REPEAT_FOLLOW_US
        address = around.address_of(record.writer)
        if (seen.source, seen.confirms) == (address, confirms) and not (is_served and has_waited):
            return None
        return Command(Verb.FOLLOW, record.writer, address, confirms, may_discard=not is_current and not seen.is_receiving)

    @property
    def _is_time_to_rewind(self) -> bool:
        if self._rewinds_tried == len(REWIND_PAUSES_S):
            return False
        return self._now_us >= self._rewound_us + REWIND_PAUSES_S[self._rewinds_tried] * US_PER_S

    def _may_rewind(self, around: Surroundings) -> bool:
        record, primary = around.record, around.reports.get(around.record.writer)
        is_proven = self.node in record.superseded and self.node not in record.current
        return self.traits.can_rewind and is_proven and around.is_managed and primary is not None and primary.state.is_serving

    def _rewind(self, around: Surroundings) -> Command | None:
        """Stop the diverged server, and rewind it. If that fails, the server starts as it was, or not at all."""
        self._enter(State.REWINDING)
        if not self._is_rewind_begun and self._seen.process is not Process.DOWN:
            return Command(Verb.STOP)
        if not self._is_rewind_begun and self._may_rewind(around):
            self._is_rewind_begun, writer = True, around.record.writer
            return Command(Verb.REWIND, writer, around.address_of(writer))
        if self._seen.process is Process.DOWN:
            self._is_rewind_due, self._launch = False, _Launch.OWED
        return None

    # ---- The driver ----

    def _enter(self, state: State) -> None:
        if state is not self.state:
            self.state, self._state_since_us = state, self._now_us

    def _give(self, command: Command | None) -> list[Command]:
        """Return `command`, unless it was just given. Otherwise return a look if one is due, or set `due_us` for the next."""
        self.due_us = None
        if command is not None and self._last_command is not None and command == self._last_command[0]:
            is_slow = command.verb is Verb.FOLLOW and self._seen.source == command.address
            if self._now_us < self._last_command[1] + (REPEAT_FOLLOW_US if is_slow else REPEAT_US):
                command = None
        if command is not None:
            self._last_command = command, self._now_us
            if command.verb is Verb.START or (command.verb is Verb.PROMOTE and self._seen.process is Process.DOWN):
                self._launch, self._has_restarted = _Launch.UNDER_WAY, True
        elif self.is_idle:
            return []
        elif not self._must_look and self._now_us < (due_us := self._looked_us + self._look_interval_us):
            self.due_us = due_us
            return []
        self._in_progress, self._must_look = command or Command(Verb.LOOK), False
        self._reports_before_look = {} if self._around is None else self._around.reports
        return [self._in_progress]

    @property
    def _look_interval_us(self) -> int:
        if self._seen.process is Process.UNKNOWN:
            return LOOK_INTERVAL_US
        is_new = self._now_us < self._state_since_us + HURRY_US
        reports = () if self._around is None else self._around.reports.values()
        is_awaited = any(each.replica == self.node and each.state is State.ADDING for each in reports)
        is_suspect = self._seen.process is Process.SILENT and self._trouble is not Trouble.HUNG
        if is_awaited or is_suspect or (is_new and (self._operation is not None or self.state is State.STARTING)):
            return AT_ONCE_US
        is_calm = self.state in (State.IN_SYNC, State.GUARDED, State.ALONE) and not self._seen.waiting_commits
        return SOON_US if self._operation is not None or (is_new and not is_calm) else LOOK_INTERVAL_US
