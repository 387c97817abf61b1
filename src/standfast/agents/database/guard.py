"""Decides whether a primary awaits a replica, and keeps the record in step with that.

    ALONE ---> ADDING ---> GUARDED ---> DROPPING ---> ALONE
                  `-----------------------^

The order of the steps carries the safety. The timeouts only say when to try.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from standfast.agents.database.contract import Command, Observed, Surroundings, Traits, Verb
from standfast.agents.database.record_requests import RecordRequests
from standfast.base.database_copy import Copy
from standfast.base.database_reports import Request, ServerReport, State, Trouble
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S

LINK_PATIENCE_US = 1_500 * US_PER_MS
"""How long commits wait for a replica that is disconnected or confirms nothing, while its node is still a member."""
FIRST_LINK_PATIENCE_US = 5 * US_PER_S
"""How long a new primary waits for its replica to connect. After a switchover, the former primary has to start first."""
ASYNCHRONOUS_PATIENCE_US = 10 * US_PER_S
"""How long a disconnected replica stays current beside a primary that does not await it."""
ADDING_US_MAX = 3 * US_PER_S
"""How long one attempt to add a replica may hold the commits."""
ADDING_PAUSE_US = 5 * US_PER_S
"""How long the clients are left in peace after an attempt that has failed."""


@dataclass(slots=True)
class _Attempt:
    """An attempt to add the replica on `node`, which lasts as long as both servers keep their runs.

    The replica must first apply `to_apply`, which the primary had when the attempt began. That holds no commit, and a replica
    with another history fails it. The primary then awaits the replica from `awaited_since_us` on. `to_receive` is what the
    primary had once that was in force, and so includes everything that it has acknowledged alone.
    """

    node: str
    runs: tuple[str, str]
    to_apply: Copy
    linked_us: int
    awaited_since_us: int | None = None
    to_receive: Copy | None = None


@dataclass(slots=True)
class Guard:
    """The part of the machine that runs while the local server is the primary and the record names it as the writer.

    Invariants, for a synchronous database:

    1. The primary awaits a replica before it asks for a record that lists it, and asks only once that replica has received
       everything that was acknowledged before.
    2. The primary stops waiting only under a confirmed record that lists no replica, and that answers its own last request.
    3. A replica whose history the primary does not contain is never listed.
    """

    node: str
    traits: Traits
    requests: RecordRequests
    state: State = State.ALONE
    replica: str = ""
    """The node that the primary awaits, or wants to await."""
    diverged: dict[str, str] = field(default_factory=dict)
    """The run of each node's server that has another history. A verdict lasts, because the primary may overtake that copy."""
    verdicts: tuple[tuple[str, str], ...] = ()
    """What the replicas may know of `diverged`. A rewind finds the new branch only after a checkpoint, so that comes first."""
    _attempt: _Attempt | None = None
    _next_attempt_us: int = 0
    _link_due_us: int | None = None
    _confirmed: int = 0
    _branched_run: str = ""

    def on_promoted(self, now_us: int, run: str) -> None:
        self._link_due_us, self._branched_run = now_us + FIRST_LINK_PATIENCE_US, run

    def judge(self, own: Copy, reports: Mapping[str, ServerReport]) -> None:
        """Compare the replicas' histories with `own`, which must have been observed after the `reports` were made."""
        for node, report in reports.items():
            if report.applied is not None and not own.contains(report.applied):
                self.diverged[node] = report.run

    def step(self, now_us: int, seen: Observed, around: Surroundings, *, is_yielding: bool) -> Command | None:
        """Return what the server must do next. With `is_yielding`, the primary blames a broken link on itself."""
        assert seen.is_primary
        record = around.record
        self.diverged = {node: run for node, run in self.diverged.items() if _run_of(around, node) in (run, "")}
        # A server that has restarted may have been restored, so its replica has to prove itself again.
        is_recorded = record.writer_run == seen.run if record.is_exact else not around.can_be_exact and bool(record.writer)
        if self.traits.can_branch and around.can_be_exact and not is_recorded and self._branched_run != seen.run:
            self._branched_run = seen.run
            return Command(Verb.BRANCH, may_discard=record.is_exact)  # An upgrade ends no session.
        if record.floor is not None and seen.copy is not None:
            is_recorded &= seen.copy.contains(record.floor)  # After its next restart, the server could not prove this floor.
        if listed := min(record.current - {self.node}, default=""):
            self._attempt, self.replica = None, listed
            is_dropping = self.requests.open is not None and not self.requests.open.replica
            if is_recorded and not is_dropping and self._holds(now_us, seen, around, is_yielding=is_yielding):
                self.state = State.GUARDED
                # A former primary that follows has nothing left to rewind.
                is_outdated = seen.paused_jobs != record.paused_jobs or (listed in record.superseded and bool(seen.confirming))
                if record.is_exact and is_outdated:
                    self._ask(seen, around, listed, record.replica_run, record.floor)
                return self._announce_verdicts(around)
            return self._drop(seen, around)

        self._link_due_us = None
        if self._attempt is not None and not self._may_continue(now_us, self._attempt, seen, around):
            if self._attempt.awaited_since_us is not None:
                self._next_attempt_us = now_us + ADDING_PAUSE_US
            self._attempt = None
        if self._attempt is None:
            is_recorded &= seen.paused_jobs == record.paused_jobs or not record.is_exact
            if seen.awaited or not is_recorded or self.requests.open is not None:
                return self._drop(seen, around, is_recorded=is_recorded)
            self._attempt = self._new_attempt(now_us, seen, around)
        self.state, self.replica = State.ALONE, self._attempt.node if self._attempt else ""
        return self._announce_verdicts(around) if self._attempt is None else self._add(now_us, self._attempt, seen, around)

    def _announce_verdicts(self, around: Surroundings) -> Command | None:
        before, self.verdicts = self.verdicts, tuple(sorted(self.diverged.items()))
        is_rewind_near = any(node in around.record.superseded for node, _ in set(self.verdicts) - set(before))
        return Command(Verb.CHECKPOINT) if is_rewind_near and self.traits.can_rewind else None

    def check(self) -> None:
        request = self.requests.open
        if request is not None and request.replica and self.traits.is_synchronous and self.state is not State.GUARDED:
            assert getattr(self._attempt, "to_receive", None) is not None, "a replica is listed before it is awaited"

    # ---- Keeping and dropping a replica ----

    def _holds(self, now_us: int, seen: Observed, around: Surroundings, *, is_yielding: bool) -> bool:
        """Return True if the listed replica is still worth waiting for."""
        node, report = self.replica, around.reports.get(self.replica)
        if node not in around.members or node in self.diverged or (self.traits.is_synchronous and not seen.awaits(node)):
            return False
        if report is not None:
            has_restarted = around.record.replica_run not in ("", report.run) and bool(report.run)
            if has_restarted or report.state is State.STOPPED or report.trouble is Trouble.STALLED:
                return False
        if self.may_mistake_replica(seen):
            return False

        is_stuck = bool(seen.waiting_commits) and seen.confirmed == self._confirmed
        self._confirmed = seen.confirmed
        is_linked, patience_us = report is None or report.source == self.node, ASYNCHRONOUS_PATIENCE_US
        if self.traits.is_synchronous:
            is_linked = (is_linked or self.traits.names_replica) and bool(seen.confirming) and not is_stuck
            patience_us = LINK_PATIENCE_US
        if report is not None and report.state is State.CATCHING_UP and not around.record.is_exact:
            is_linked = False  # It doubts its own copy, but cannot withdraw from such a record. It must be added anew.
        if is_linked or is_yielding:
            self._link_due_us = None
        elif self._link_due_us is None:
            self._link_due_us = now_us + patience_us
        return self._link_due_us is None or now_us < self._link_due_us

    def may_mistake_replica(self, seen: Observed) -> bool:
        """Return True if another server, such as one outside the cluster, could confirm commits in place of the awaited one."""
        return not self.traits.names_replica and seen.confirming > 1

    def _drop(self, seen: Observed, around: Surroundings, *, is_recorded: bool = True) -> Command | None:
        record, requests = around.record, self.requests
        self.state = State.DROPPING if seen.awaited or len(record.current) > 1 else State.ALONE
        if record.current == {self.node} and requests.is_granted and is_recorded:
            return Command(Verb.ACKNOWLEDGE_ALONE) if record.is_confirmed else None
        assert seen.copy is not None
        # A primary lacks the floor if it has forgotten a branch, or an administrator has started it. Its history counts now.
        floor = record.floor if record.floor is not None and seen.copy.contains(record.floor) else Copy(seen.copy.origin)
        self._ask(seen, around, "", "", floor)
        return None

    def _ask(self, seen: Observed, around: Surroundings, replica: str, replica_run: str, floor: Copy | None) -> None:
        base, is_synchronous = around.record.serial, self.traits.is_synchronous
        self.requests.ask(Request(base, replica, seen.run, replica_run, floor, is_synchronous, seen.paused_jobs))

    # ---- Adding a replica ----

    def _new_attempt(self, now_us: int, seen: Observed, around: Surroundings) -> _Attempt | None:
        assert seen.copy is not None
        candidates = (
            node
            for node in sorted(around.reports)
            if self._is_candidate(node, around) and around.reports[node].source == self.node
        )
        node = next(candidates, "") if now_us >= self._next_attempt_us else ""
        return _Attempt(node, (seen.run, around.reports[node].run), seen.copy, now_us) if node else None

    def _is_candidate(self, node: str, around: Surroundings) -> bool:
        report = around.reports.get(node)
        if report is None or node in self.diverged or report.trouble in (Trouble.STALLED, Trouble.DISK, Trouble.HUNG):
            return False
        return report.state is State.CATCHING_UP

    def _may_continue(self, now_us: int, attempt: _Attempt, seen: Observed, around: Surroundings) -> bool:
        if not self._is_candidate(attempt.node, around) or attempt.runs != (seen.run, _run_of(around, attempt.node)):
            return False
        if attempt.to_receive is not None and (not seen.awaits(attempt.node) or self.may_mistake_replica(seen)):
            return False
        if around.reports[attempt.node].source == self.node:
            attempt.linked_us = now_us
        if attempt.awaited_since_us is None:
            return now_us < attempt.linked_us + ADDING_US_MAX  # A replica reconnects in order to confirm.
        return now_us < attempt.awaited_since_us + ADDING_US_MAX

    def _add(self, now_us: int, attempt: _Attempt, seen: Observed, around: Surroundings) -> Command | None:
        assert seen.copy is not None
        report = around.reports[attempt.node]
        if attempt.awaited_since_us is not None:
            self.state = State.ADDING
        if report.source != self.node or report.applied is None or report.received is None:
            return None
        if not report.applied.contains(attempt.to_apply):
            return None
        if self.traits.is_synchronous:
            if attempt.awaited_since_us is None and (not report.confirms or self.may_mistake_replica(seen)):
                return None
            self.state = State.ADDING
            if attempt.awaited_since_us is None:
                attempt.awaited_since_us = now_us
                self.requests.forget()
            if not seen.awaits(attempt.node):
                return Command(Verb.AWAIT, attempt.node)
            attempt.to_receive = attempt.to_receive or seen.copy
            if not (seen.confirming and report.received.contains(attempt.to_receive)):
                return None
        if self.requests.open is None and seen.copy.contains(report.applied):
            replica_run = "" if self.traits.keeps_received else report.run
            self._ask(seen, around, attempt.node, replica_run, report.applied.without_past())
        return None


def _run_of(around: Surroundings, node: str) -> str:
    report = around.reports.get(node)
    return "" if report is None else report.run
