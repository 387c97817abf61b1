"""Tracks the client requests that await a reply, and which nodes have saved each change to their journal.

A change is acknowledged once it is applied locally, every member has received it, and enough members have saved it. If saving
takes too long, the change is acknowledged with a warning, or fails if no member has saved it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from enum import Enum, auto
from typing import Any

import msgspec

from standfast.api.event_json import event_to_json
from standfast.base.cluster_events import ClusterEvent
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_OLD_VERSION
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Refused, Report, error, warning
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.cib.cib_document import Version
from standfast.cib.replicated_cib import NO_RECORD, JournalRecordId, ReplicatedCib
from standfast.controller import manager_messages
from standfast.controller.manager_messages import ManagerMessage
from standfast.controller.node_effects import DISK_STALL_US, ClientId, DiskFailed, ReplyToClient, ToEngine, ToolPlanId
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import Broadcast, CongestionChanged

WAITING_REQUESTS_MAX = 4096
JOURNAL_WRITE_REQUEST_DELAY_US = US_PER_S
"""How long to wait for the members to confirm that a CIB change is on their disks, before asking them to write it."""
SAVE_CONFIRMATION_TIMEOUT_US = 5 * US_PER_S
"""How long a client waits for enough members to save its CIB change to disk. After that it gets a reply with a warning."""

ClientReply = tuple[ClientId, dict[str, Any]]
"""A reply to a client: (connection id, JSON message)."""


@dataclass(frozen=True, slots=True)
class Requester:
    """Identifies a client request that awaits a reply, by its connection and its request id."""

    connection: ClientId
    id: Any

    def success_reply(self, **fields: Any) -> ClientReply:
        return self.connection, {"id": self.id, "ok": True, **fields}

    def failure_reply(self, refusal: Refused) -> ClientReply:
        reports = [_report_to_json(report) for report in refusal.reports]
        return self.connection, {"id": self.id, "ok": False, "exit_code": refusal.exit_code, "reports": reports}


NO_REQUESTER = Requester(connection=-1, id=None)
"""Stands for the client of a change that the manager makes itself. No connection has this id, so the reply is dropped."""


class RequestMustWait(Refused):
    """Raised when a request cannot be served yet. Its client gets this refusal only if that lasts too long."""


class ChangeProgress(Enum):
    """How far a client's change of the CIB has got on this node."""

    SENT = auto()
    APPLIED = auto()
    ANSWERED = auto()


@dataclass(slots=True)
class _ChangeAwaitingReply:
    """A CIB change whose client is waiting for the reply.

    - `first_number`: the number of the message in which the change was first sent.
    - `stable_at`: the change's position in the cluster's message order, as (membership id, sequence number). It is None until
      the change is applied.
    - `version`: the CIB version that the members must save to disk, or None if the configuration did not change.
    - `since_us`: when the wait for the members to save that version began.
    - `agent`: the resource whose agent has made the change, if AgentChanges watches over it.
    """

    asker: Requester
    answer: dict[str, Any] = field(default_factory=dict)
    stable_at: tuple[int, int] | None = None
    version: Version | None = None
    since_us: int | None = None
    is_asked: bool = False
    first_number: int = 0
    agent: str = ""

    def due_us(self) -> int | None:
        """Return when this change next needs attention, or None if the wait for the members to save it has not begun.

        The first deadline is for asking the members to write the change to disk. The second is for giving up the wait.
        """
        if self.since_us is None:
            return None
        if self.is_asked:
            return self.since_us + SAVE_CONFIRMATION_TIMEOUT_US
        return self.since_us + JOURNAL_WRITE_REQUEST_DELAY_US


@dataclass(slots=True)
class PendingAnswers:
    """The API requests that this node has accepted but cannot answer yet.

    A request waits for a CIB change, the scheduler, an idle cluster, a fencing result or further events.

    Invariants: each request waits for exactly one of these, and there are at most WAITING_REQUESTS_MAX requests (`check`).
    Requests of disconnected clients are removed, except for an agent's change, whose outcome matters to its next operation.
    """

    _changes: dict[int, _ChangeAwaitingReply] = field(default_factory=dict)
    _plans: dict[ToolPlanId, tuple[Requester, Callable[[Any], Mapping[str, Any]]]] = field(default_factory=dict)
    _settled: dict[int, tuple[Requester, int]] = field(default_factory=dict)
    _fences: dict[int, Requester] = field(default_factory=dict)
    _subscribers: dict[ClientId, Requester] = field(default_factory=dict)
    _token: int = 0
    may_confirm_agent_changes: bool = False
    """False while another partition could take over without knowing the changes of this node's agents (agent_changes.py)."""

    def register_change_waiter(self, message_number: int, requester: Requester, answer: dict[str, Any], agent: str = "") -> None:
        """Register a client that gets `answer` once its CIB change, broadcast as `message_number`, is saved.

        Raise Refused if too many requests are waiting.
        """
        self._allocate_request_id()
        self._changes[message_number] = _ChangeAwaitingReply(requester, dict(answer), first_number=message_number, agent=agent)

    def progress_of_agent_change(self, resource: str) -> ChangeProgress:
        change = next((each for each in self._changes.values() if each.agent == resource), None)
        if change is None:
            return ChangeProgress.ANSWERED
        return ChangeProgress.SENT if change.stable_at is None else ChangeProgress.APPLIED

    def refuse_agent_change(self, resource: str, refusal: Refused) -> list[ClientReply]:
        return self._fail_changes(refusal, lambda change: change.agent == resource)

    def _is_withheld(self, change: _ChangeAwaitingReply) -> bool:
        return bool(change.agent) and not self.may_confirm_agent_changes

    def is_change_awaited(self, message_number: int) -> bool:
        return message_number in self._changes

    def first_number_of(self, message_number: int) -> int:
        """Return the number under which the change in this message was first sent."""
        waiting = self._changes.get(message_number)
        return message_number if waiting is None else waiting.first_number

    def renumber_resent_change(self, old_number: int, new_number: int) -> None:
        """Track a waiting change under its new message number after it was resent."""
        self._changes[new_number] = self._changes.pop(old_number)

    def on_change_applied(
        self, message_number: int, position: tuple[int, int], version: Version, *, changed_configuration: bool
    ) -> None:
        """Record that the CIB change in this node's message `message_number` was applied and produced `version`.

        `position` is the message's position in the cluster's message order, as (membership id, sequence number).
        """
        waiting = self._changes.get(message_number)
        if waiting is not None:
            waiting.stable_at = position
            waiting.version = version if changed_configuration else None
            waiting.answer["version"] = str(version)

    def on_duplicate_change(self, message_number: int, position: tuple[int, int], version: Version) -> None:
        """Record that a client's CIB change `message_number` succeeded, although this node skipped it as a duplicate.

        The other nodes applied the change while this node was stalled or disconnected. This node then received their CIB
        (`version`), which already contains the change.
        """
        waiting = self._changes.get(message_number)
        if waiting is not None and waiting.stable_at is None:
            self.on_change_applied(message_number, position, version, changed_configuration=True)

    def on_change_refused(self, message_number: int, refusal: Refused) -> list[ClientReply]:
        waiting = self._changes.pop(message_number, None)
        if waiting is None:
            return []
        return [waiting.asker.failure_reply(refusal)]

    def on_messages_received_by_all(self, now_us: int, view: int, seq: int, *, is_agreed: bool) -> None:
        """Record that every member has received the messages up to number `seq` of the membership `view`.

        The clients' CIB changes in those messages now start to wait until enough members have saved them to disk.

        A change from an earlier membership may exist on this node alone, and be lost when partitions merge. Such a change
        starts to wait only once the members have agreed on a CIB (`is_agreed`).
        """
        for change in self._changes.values():
            if change.since_us is not None or change.stable_at is None or change.stable_at > (view, seq):
                continue
            if is_agreed or change.stable_at[0] == view:
                change.since_us = now_us

    def take_confirmed_replies(
        self, now_us: int, decide_reply: Callable[[Version, bool], dict[str, Any] | Refused | None]
    ) -> list[ReplyToClient]:
        """Remove and return the client replies that can be sent now, because their CIB changes are saved or have timed out.

        `decide_reply(version, is_late)` returns, for each change, extra reply fields, a refusal, or None to keep waiting.
        `is_late` is True once the change has waited for SAVE_CONFIRMATION_TIMEOUT_US.

        Nodes save versions in order. So while one change must wait, newer changes wait too, unless they are late.
        """
        out = []
        oldest_waiting: Version | None = None
        for number, change in [(n, c) for n, c in self._changes.items() if c.since_us is not None and not self._is_withheld(c)]:
            assert change.since_us is not None
            is_late = now_us >= change.since_us + SAVE_CONFIRMATION_TIMEOUT_US
            if change.version is None:
                added: dict[str, Any] | Refused | None = {}
            elif oldest_waiting is not None and change.version >= oldest_waiting and not is_late:
                continue
            else:
                added = decide_reply(change.version, is_late)
            if added is None:
                oldest_waiting = change.version
                continue
            del self._changes[number]
            asker = change.asker
            if isinstance(added, Refused):
                out.append(ReplyToClient(*asker.failure_reply(added)))
            else:
                out.append(ReplyToClient(*asker.success_reply(**change.answer, **added), confirms=change.version is not None))
        return out

    def take_back_confirmation(self, now_us: int, held: ToEngine | ReplyToClient) -> bool:
        """Make a client wait again if `held` is the confirmation of its change, which a stalled disk has kept from being sent.

        Return True if the client waits again. Its timeout counts from the start of the stalled write.
        """
        if not isinstance(held, ReplyToClient) or not held.confirms or self._waiting_request_count >= WAITING_REQUESTS_MAX:
            return False
        self._allocate_request_id()
        # The change is applied, so its message number and position no longer matter. No message has a negative number.
        self._changes[-self._token] = _ChangeAwaitingReply(
            Requester(held.connection, held.message["id"]),
            {name: value for name, value in held.message.items() if name not in ("id", "ok", "reports")},
            stable_at=(0, 0),
            version=_confirmed_version(held),
            since_us=now_us - DISK_STALL_US,
            is_asked=True,
        )
        return True

    def take_due_journal_write_request(self, now_us: int, *, at_once: bool = False) -> bool:
        """Return True if this node should now ask all members to write the unconfirmed CIB changes to disk.

        That is due once a change has waited for JOURNAL_WRITE_REQUEST_DELAY_US, or without delay if `at_once` is set. The changes
        are marked, so that the delay triggers only one request for each.
        """
        waiting = [change for change in self._changes.values() if change.version is not None]
        late_us = now_us - JOURNAL_WRITE_REQUEST_DELAY_US
        is_due = False
        for change in waiting:
            is_overdue = not change.is_asked and change.since_us is not None and change.since_us <= late_us
            if at_once or is_overdue:
                change.is_asked = True
                is_due = True
        return is_due

    @property
    def has_unapplied_changes(self) -> bool:
        """Return True if a client's change of the CIB is on its way to the members, and has not been applied here yet."""
        return any(change.stable_at is None for change in self._changes.values())

    @property
    def is_awaiting_save_confirmations(self) -> bool:
        """Return True if any reply is waiting for members to confirm that they have saved a change."""
        return any(change.since_us is not None for change in self._changes.values())

    def register_plan_waiter(self, requester: Requester, render: Callable[[Any], Mapping[str, Any]]) -> ToolPlanId:
        """Register a client that waits for the result of a scheduler run. Return the id to give to that run."""
        self._allocate_request_id()
        self._plans[ToolPlanId(self._token)] = (requester, render)
        return ToolPlanId(self._token)

    def on_plan_made(self, request_number: ToolPlanId, plan: object | None, fault: Report | None) -> list[ClientReply]:
        asker, render = self._plans.pop(request_number, (None, None))
        if asker is None or render is None:
            return []
        if plan is None:
            refusal = Refused(fault or error("scheduler.no-plan", "the scheduler gave no plan"))
            return [asker.failure_reply(refusal)]
        return [asker.success_reply(**render(plan))]

    def register_idle_waiter(self, now_us: int, requester: Requester, timeout_s: float) -> int:
        """Register a client that waits for the cluster to become idle.

        Return the request id to send to the coordinator (the DC) in an AwaitSettled message.
        """
        self._allocate_request_id()
        self._settled[self._token] = (requester, now_us + int(timeout_s * US_PER_S))
        return self._token

    def on_cluster_idle(self, request_id: int) -> list[ClientReply]:
        asker, _ = self._settled.pop(request_id, (None, 0))
        if asker is None:
            return []
        return [asker.success_reply(stable=True)]

    @property
    def idle_waiter_request_ids(self) -> tuple[int, ...]:
        """Return the request ids of the clients that wait for an idle cluster.

        These requests must be resent when the coordinator changes.
        """
        return tuple(self._settled)

    def next_timeout_us(self) -> int | None:
        """Return the earliest deadline of the clients that wait for an idle cluster or for a CIB change to be saved, or None."""
        changes = (change for change in self._changes.values() if not self._is_withheld(change))
        dues = [due_us for change in changes if (due_us := change.due_us()) is not None]
        return min((*(at_us for _, at_us in self._settled.values()), *dues), default=None)

    def take_idle_timeout_replies(self, now_us: int) -> list[ClientReply]:
        late = [token for token, (_, at_us) in self._settled.items() if now_us >= at_us]
        return [self._settled.pop(token)[0].success_reply(stable=False) for token in late]

    def register_fencing_waiter(self, requester: Requester) -> int:
        """Register a client that waits for a fencing result. Return the request id to put into its FencingRequested message."""
        self._allocate_request_id()
        self._fences[self._token] = requester
        return self._token

    def is_fencing_result_awaited(self, request_id: int) -> bool:
        return request_id in self._fences

    def on_fencing_result(self, request_id: int, refusal: Refused | None, delegate: str) -> list[ClientReply]:
        asker = self._fences.pop(request_id, None)
        if asker is None:
            return []
        if refusal:
            return [asker.failure_reply(refusal)]
        return [asker.success_reply(delegate=delegate)]

    def subscribe(self, requester: Requester) -> list[ClientReply]:
        self._allocate_request_id()
        self._subscribers[requester.connection] = requester
        return [requester.success_reply(event={"kind": "hello"}, end=False)]

    def replies_to_subscribers(self, event: ClusterEvent) -> list[ClientReply]:
        if not self._subscribers:
            return []
        fields = event_to_json(event)
        return [subscriber.success_reply(event=fields, end=False) for subscriber in self._subscribers.values()]

    def on_disconnect(self, connection: ClientId) -> None:
        self._changes = {
            number: each for number, each in self._changes.items() if each.agent or each.asker.connection != connection
        }
        self._plans = {token: each for token, each in self._plans.items() if each[0].connection != connection}
        self._settled = {token: each for token, each in self._settled.items() if each[0].connection != connection}
        self._fences = {token: each for token, each in self._fences.items() if each.connection != connection}
        self._subscribers.pop(connection, None)

    def on_cib_replaced(self) -> list[ClientReply]:
        """Return failure replies for the clients whose CIB changes were lost because another node's CIB replaced this node's.

        These are the changes that were applied here, but not yet confirmed to their clients.
        """
        reports = error(
            "controller.gave-way",
            "the configuration that holds this change was replaced by the cluster's",
            "this node was out of contact (frozen, starved or cut off) when the change was made",
            "check crm configure show, then repeat the change",
        )
        return self._fail_changes(Refused(reports, exit_code=EXIT_DISCONNECTED), lambda change: change.stable_at is not None)

    def on_congestion(self, congestion: CongestionChanged) -> list[ClientReply]:
        """Return failure replies for the CIB changes that are not applied yet, because the cluster layer is congested. The
        changes may still be applied later.
        """
        refusal = Refused(_queued_change_report(congestion), exit_code=EXIT_DISCONNECTED)
        return self._fail_changes(refusal, lambda change: change.stable_at is None)

    def on_view_lost(self) -> list[ClientReply]:
        """Return failure replies for all pending CIB changes and fencing requests, because this node has lost its membership
        and cannot know their outcome.
        """
        refusal = _membership_lost_refusal("the engine stopped, or was cut off")
        return self._fail_changes(refusal, lambda _: True) + self._fail_fencing_requests(refusal)

    def on_excluded_from_cluster(self) -> list[ClientReply]:
        """Return failure replies for all pending fencing requests, because the cluster may have carried on without this node.

        The requests may be outdated: a node that was to be fenced may have rejoined in the meantime.
        """
        return self._fail_fencing_requests(_membership_lost_refusal("this node was frozen, starved or cut off"))

    def _fail_changes(self, refusal: Refused, is_affected: Callable[[_ChangeAwaitingReply], bool]) -> list[ClientReply]:
        numbers = [number for number, change in self._changes.items() if is_affected(change)]
        return [self._changes.pop(number).asker.failure_reply(refusal) for number in numbers]

    def _fail_fencing_requests(self, refusal: Refused) -> list[ClientReply]:
        out = [asker.failure_reply(refusal) for asker in self._fences.values()]
        self._fences.clear()
        return out

    def check(self) -> None:
        assert self._waiting_request_count <= WAITING_REQUESTS_MAX

    @property
    def _waiting_request_count(self) -> int:
        return sum(len(each) for each in (self._changes, self._plans, self._settled, self._fences, self._subscribers))

    def _allocate_request_id(self) -> None:
        """Allocate an id for a new request that awaits a reply. Raise Refused if too many requests are waiting."""
        if self._waiting_request_count >= WAITING_REQUESTS_MAX:
            raise Refused(error("api.busy", f"{WAITING_REQUESTS_MAX} requests are already waiting", "", "try again in a moment"))
        self._token += 1


def _confirmed_version(reply: ReplyToClient) -> Version:
    return Version(*map(int, reply.message["version"].split(".")))


def _report_to_json(report: Report) -> dict[str, Any]:
    """Convert a report to the JSON object that is used in API replies."""
    return {
        "code": report.code, "severity": report.severity.value, "what": report.what,
        "why": report.why, "remedy": report.remedy, "where": report.where,
    }  # fmt: skip


def _membership_lost_refusal(why: str) -> Refused:
    what = "this node left the view before the change was confirmed"
    remedy = "check crm status and crm configure show before you retry"
    return Refused(error("controller.view-lost", what, why, remedy), exit_code=EXIT_DISCONNECTED)


def rejected_change_report(congestion: CongestionChanged) -> Report:
    """Return the error for a change that was never sent, because the cluster layer already refuses messages."""
    remedy = f"{congestion.remedy}; then repeat the change"
    return error("controller.not-taken", "the change was not made", congestion.why, remedy)


def _queued_change_report(congestion: CongestionChanged) -> Report:
    return error(
        "controller.not-taken",
        "the change has not been applied yet, but may still be applied later",
        congestion.why,
        f"{congestion.remedy}; then check crm configure show before you retry",
    )


def concurrent_change_refusal(base_version: str, version: Version) -> Refused:
    return Refused(
        error(
            "cib.changed-meanwhile",
            "someone else has changed the configuration",
            f"this change was made for {base_version}, the configuration is at {version}",
            "review it (crm configure refresh, show), then repeat the change",
        ),
        exit_code=EXIT_OLD_VERSION,
    )


UNWRITABLE_JOURNAL_VERSION = (-1, 0, 0, 0)
"""What a node reports as its last saved CIB version when its disk rejects writes.

The value is lower than every real version, so no release takes it as confirmation that a change is saved.
"""

UNSAVED_JOURNAL_VERSION = (0, 0, 0, 0)
"""What a node reports as its last saved CIB version while its disk stalls. Unlike a failed disk, that disk is waited for."""


class JournalConfirmations:
    """Tracks which members have saved a CIB change to their on-disk journal, and decides when the client can be answered.

    Each manager message carries the version in its sender's journal (`ManagerMessage.holds`), and is sent only after earlier
    writes are on disk (node_effects.py). A manager that has written a record but has nothing to send broadcasts an empty
    message, one at a time.

    A change is safe once more than half of the cluster, or all current members, have saved it. Every later quorum then
    includes one of them (docs/adr/0022). A record counts only if it was written since the last time that a quorate
    partition agreed on a CIB. An older record could lose against a CIB that other nodes agreed on in between, so it is
    rewritten on request (`ManagerMessage.asks`).

    A node whose disk fails keeps running and reports UNWRITABLE_JOURNAL_VERSION. If no other node saves a change either,
    the client gets an error. A node whose disk stalls sends its messages without waiting, and reports UNSAVED_JOURNAL_VERSION.
    Its write may still finish, so its clients get that error only once SAVE_CONFIRMATION_TIMEOUT_US has passed.

    Invariant (`check`): only current members are tracked.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib) -> None:
        self._managers = managers
        self._replica = replica
        self._peer_records: dict[NodeId, JournalRecordId] = {}
        self._reported_record: JournalRecordId = NO_RECORD
        # The number of the broadcast that tells the other members which CIB version this node has saved.
        # It is 0 unless that broadcast is still undelivered.
        self.report_in_transit = 0
        self._has_disk_failed = False  # True while this node's disk rejects writes.
        self._is_disk_stalled = False

    # ---- This node's journal ----

    def take_saved_cib_version_to_report(self) -> tuple[int, int, int, int]:
        """Return the newest CIB version that this node has saved to disk, for an outgoing message, and note it as reported."""
        self._reported_record = self._replica.newest_journal_record_version
        if self._has_disk_failed:
            return UNWRITABLE_JOURNAL_VERSION
        if self._is_disk_stalled:
            return UNSAVED_JOURNAL_VERSION
        lineage, version = self._replica.durable_journal_version
        return (lineage, version.admin_epoch, version.epoch, version.num_updates)

    @property
    def is_saved_version_report_due(self) -> bool:
        """Return True if this node must tell the other members that it has saved a newer CIB version.

        No report is due while an earlier one is still in transit.
        """
        if (
            self._reported_record == self._replica.newest_journal_record_version
            or self.report_in_transit
            or not self._replica.is_synced
        ):
            return False
        return len(self._managers.members) > 1

    def on_disk_failed(self, event: DiskFailed) -> tuple[ToEngine | ReplyToClient, ...]:
        """Record that this node can no longer save the CIB to disk.

        Return the outgoing messages and client replies that were held back for the failed write. They are changed so that they
        no longer claim that this node has saved the CIB.
        """
        self._has_disk_failed, self._is_disk_stalled = True, False
        self._reported_record = NO_RECORD
        self._managers.without_journal[self._managers.local] = event.reason
        return tuple(self._without_claim_of_saving(effect, UNWRITABLE_JOURNAL_VERSION) for effect in event.held)

    def on_disk_recovered(self) -> None:
        """Record that this node's disk accepts writes again, so that this node can confirm CIB changes as saved.

        From now on, outgoing messages are held back until the CIB has been written to disk anew.
        """
        self._has_disk_failed = False
        self._reported_record = NO_RECORD
        self._managers.without_journal.pop(self._managers.local, None)

    def on_disk_stalled(self, held: Iterable[ToEngine | ReplyToClient]) -> tuple[ToEngine | ReplyToClient, ...]:
        """Record that messages no longer wait for this node's disk.

        Return the `held` messages, rewritten so that none of them claims that this node has saved a change.
        """
        self._is_disk_stalled = True
        return tuple(self._without_claim_of_saving(effect, UNSAVED_JOURNAL_VERSION) for effect in held)

    def on_disk_caught_up(self) -> None:
        """Record that everything is on disk after a stall, which the other members must now be told."""
        self._is_disk_stalled = False
        self._reported_record = NO_RECORD

    def _without_claim_of_saving(
        self, effect: ToEngine | ReplyToClient, holds: tuple[int, int, int, int]
    ) -> ToEngine | ReplyToClient:
        if isinstance(effect, ReplyToClient):
            if not effect.confirms:
                return effect
            added = self.decide_reply_for_change(_confirmed_version(effect), is_late=True)
            asker = Requester(effect.connection, effect.message["id"])
            message = asker.failure_reply(added)[1] if isinstance(added, Refused) else effect.message | (added or {})
            return msgspec.structs.replace(effect, message=message, confirms=False)
        payload = getattr(effect.request, "payload", b"")
        if payload[:1] != MANAGER_MESSAGE_PREFIX:
            return effect
        said = msgspec.structs.replace(manager_messages.decode(payload[1:]), holds=holds)
        return ToEngine(Broadcast(payload[:1] + manager_messages.encode(said)))

    # ---- Other members' journals ----

    def reset(self) -> None:
        """Forget which CIB versions the other nodes have saved, because the membership has changed or is lost.

        Each manager reports its saved version again when it rejoins.
        """
        self._peer_records.clear()
        self.report_in_transit = 0
        for node in [node for node in self._managers.without_journal if node != self._managers.local]:
            del self._managers.without_journal[node]

    def on_manager_absent(self, node: NodeId) -> None:
        """Forget which CIB version `node` has saved to disk, because its manager is gone and may return with another version."""
        self._peer_records.pop(node, None)
        if node != self._managers.local:
            self._managers.without_journal.pop(node, None)

    def on_message(self, sender: NodeId, message: ManagerMessage) -> None:
        """Record which CIB version the sender has saved to disk. Messages between managers carry that version."""
        if self._managers.view is None or message.view != self._managers.view.id.seq or sender not in self._managers.view.members:
            return
        if sender == self._managers.local and message.number >= self.report_in_transit:
            self.report_in_transit = 0
        if message.holds is not None:
            lineage, *numbers = message.holds
            self._peer_records[sender] = (lineage, Version(*numbers))
            if sender != self._managers.local:
                if message.holds == UNWRITABLE_JOURNAL_VERSION:
                    self._managers.without_journal.setdefault(sender, "")
                else:
                    self._managers.without_journal.pop(sender, None)

    def decide_reply_for_change(self, version: Version, is_late: bool) -> dict[str, Any] | Refused | None:
        """Decide how to answer the client of a CIB change that every member has received.

        `version` is the CIB version that the change produced. `is_late` is True if the wait for the members to save it to disk
        has timed out.

        Return extra reply fields if the change can be acknowledged. The fields hold a warning if too few members have saved
        the change or this partition lacks quorum. Return a refusal if no node has saved the change, or None to keep waiting.
        """
        members = self._managers.members
        lacking = [node for node in members if not self._has_node_saved_version(node, version)]
        if self._replica.is_synced and len(members) - len(lacking) >= self._replica.required_manager_count:
            if self._may_lose_changes_in_merge:
                return {"reports": [_report_to_json(_no_quorum_warning())]}
            return {}
        without = self._managers.without_journal
        away = [node for node in lacking if node in self._replica.members_without_manager or node in without]
        if without and len(lacking) == len(members):
            if is_late or len(away) == len(members):
                return Refused(_saved_by_no_node_error([self._managers.name(node) for node in without]))
            return None
        if self._is_disk_stalled and len(lacking) == len(members):
            return Refused(_not_saved_in_time_error(self._managers.name(self._managers.local))) if is_late else None
        if is_late or (self._replica.is_synced and len(members) - len(away) < self._replica.required_manager_count):
            names = [self._managers.name(node) for node in lacking]
            return {"reports": [_report_to_json(_saved_by_too_few_nodes_warning(names)) | {"nodes": names}]}
        return None

    @property
    def _may_lose_changes_in_merge(self) -> bool:
        """Return True if a CIB change made here could be lost when partitions merge, because this partition lacks quorum."""
        quorum = self._managers.quorum
        return quorum is not None and not quorum.quorate and not self._managers.settings.starts_resources_without_quorum

    def _has_node_saved_version(self, node: NodeId, version: Version) -> bool:
        record = self._replica.durable_journal_version if node == self._managers.local else self._peer_records.get(node)
        if record is None or node in self._managers.without_journal or (node == self._managers.local and self._is_disk_stalled):
            return False
        return record[0] >= self._replica.last_quorate_sync_view_seq and record[1] >= version

    def check(self) -> None:
        assert all(node in self._managers.members for node in self._peer_records)


def _saved_by_too_few_nodes_warning(nodes: list[str]) -> Report:
    names = ", ".join(nodes) or "the others"
    return warning(
        "cib.unconfirmed",
        f"the change is applied, but {names} did not confirm saving it",
        "the disk there is slow, or the manager is down: if the other nodes fail before it is back, the change is lost",
        f"check the disk and the manager of {names}; crm configure show tells whether the change is still there",
    )


def _saved_by_no_node_error(nodes: list[str]) -> Report:
    return error(
        "cib.in-no-journal",
        "the change is applied, but no node could save it: it will be lost when they restart",
        f"the disk of {', '.join(nodes)} rejects writes",
        "repair the disk: the node saves everything as soon as it can. crm cluster health shows the fault",
    )


def _not_saved_in_time_error(node: str) -> Report:
    return error(
        "cib.in-no-journal",
        "the change is applied, but no node has confirmed saving it",
        f"the disk of {node} is slow or hangs: if the nodes restart before a disk has caught up, the change is lost",
        "check the disk: the node saves everything as soon as it can, so do not repeat the change",
    )


def _no_quorum_warning() -> Report:
    """Return the warning for a change that was applied in a partition without quorum."""
    return warning(
        "cib.one-side",
        "the change is applied only in this partition, which has no quorum",
        "if it conflicts with a change on the other nodes, theirs wins and crm status lists yours",
        "run it on a node that has quorum (crm status), or check crm configure show once all nodes are back",
    )
