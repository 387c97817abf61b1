"""Buffers the controller's output: broadcasts to the other nodes, replies and events for local clients, and log lines."""

from __future__ import annotations

from itertools import groupby

import msgspec

from standfast.agents.check.health_checks import CheckFailureDue
from standfast.agents.ip.ip_effects import KeeperRequest
from standfast.base.cluster_events import ClusterEvent, OperationFinished, OperationStarted
from standfast.base.dataclass import dataclass
from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.operations import OperationRequest, OpStatus
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport, Refused, Report, error
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.cib.change_format import Change, Origin, encode_change
from standfast.cib.cib_effects import Message, encode_message
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import CloudNotice
from standfast.controller import manager_messages
from standfast.controller.manager_messages import MINIMUM_LEVEL, Attachment, ManagerMessage, OperationEnded, RemoteOperationEnded
from standfast.controller.node_effects import DiskStalled, NodeEffect, Now, ReplyToClient, ToEngine
from standfast.controller.observers.observer_effects import AdminEvent
from standfast.controller.present_managers import PresentManagers
from standfast.controller.requests.pending_answers import ClientReply, JournalConfirmations, PendingAnswers
from standfast.controller.status_records import StatusChange, status_changes_to_operations
from standfast.engine.engine_contract import PAYLOAD_BYTES_MAX, Broadcast
from standfast.executor.executor_effects import ExecutorInput
from standfast.executor.lrm_rsc_op import expected_rc
from standfast.fencing.fencing_effects import (
    CancelUnstartedFencingJob,
    FencingApproved,
    FencingDenied,
    FencingJobFinished,
    RunFencingJob,
)
from standfast.remote.remote_effects import RemoteInput, RemoteVerdictDue
from standfast.sharing.sharing_effects import (
    ListSecrets,
)

CIB_MESSAGE_PREFIX = b"C"
"""The first byte of a broadcast that replicates the CIB. All other broadcasts start with MANAGER_MESSAGE_PREFIX."""


BATCH_DELAY_US = 50 * US_PER_MS
"""How long a non-urgent CIB change or event is delayed, so that it can share a broadcast with later ones."""

ITEMS_PER_BROADCAST_MAX = 100
"""The maximum number of CIB changes, commands and events in one message. The limit exists because a node processes a whole
message without interruption.
"""

Effect = (
    NodeEffect
    | ClusterEvent
    | AdminEvent
    | ExecutorInput
    | RemoteInput
    | RemoteVerdictDue
    | CheckFailureDue
    | KeeperRequest
    | CloudNotice
    | ListSecrets
    | RunFencingJob
    | CancelUnstartedFencingJob
    | FencingApproved
    | FencingDenied
    | FencingJobFinished
)


@dataclass(frozen=True, slots=True)
class _QueuedBroadcast:
    """A CIB change, command or event of the controller that is queued for broadcast."""

    changes: tuple[StatusChange, ...]
    entry: Attachment
    expected: bool
    base: str

    @property
    def batch_key(self) -> tuple[bool, bool, str]:
        """Return the properties that apply to a whole message, and that all entries of a batch must therefore share."""
        return self.expected, self.entry.is_valid_only_in_sent_view, self.base


class OutgoingMessages:
    """Buffers everything that the controller sends or logs, until `take_effects` collects it.

    A proposal is a CIB change, command or event that is queued for broadcast. Several proposals are sent in one message.

    `now` is set before the controller handles each input. `answers` tracks the replies owed to clients. `journals` tracks
    which nodes have saved each change to disk.

    Invariants: message numbers increase. Nothing is broadcast before a membership has formed. A message that bypasses the
    queue is sent after all queued proposals, except for the empty message of `send_membership_check`.
    """

    def __init__(self, name: str, managers: PresentManagers, replica: ReplicatedCib) -> None:
        self.now = Now(0, 0)
        self.answers = PendingAnswers()
        self.journals = JournalConfirmations(managers, replica)
        self._replica = replica
        self._name = name
        self._managers = managers
        self._number = 0
        self._effects: list[Effect] = []
        self._proposals: list[_QueuedBroadcast] = []
        self._flush_at_us: int | None = None
        self._sent_batches: dict[int, tuple[_QueuedBroadcast, ...]] = {}

    def add(self, *effects: Effect) -> None:
        self._effects += effects

    def take_effects(self) -> tuple[Effect, ...]:
        """Return the buffered effects in order, and clear the buffer."""
        out = tuple(self._effects)
        self._effects = []
        return out

    def check(self) -> None:
        self.answers.check()
        self.journals.check()

    # ---- Messages to other managers ----

    def propose(
        self,
        changes: tuple[StatusChange, ...] = (),
        *,
        order: manager_messages.NodeCommand | None = None,
        event: manager_messages.ManagerEvent | None = None,
        expected: bool = False,
        action: int = 0,
        may_wait: bool = False,
    ) -> None:
        """Queue CIB changes, a command or an event for broadcast to the managers on all nodes.

        `flush` sends the queue once all pending inputs are handled. If `may_wait` is true, sending may be delayed by up to
        BATCH_DELAY_US, so that a burst of operation results becomes one CIB change.

        Nothing is queued while there is no membership, because the next membership starts from the current state anyway.
        Nothing is queued either if some node's protocol version is too old for the command or event.
        """
        understood = self._managers.decodable_protocol_level
        if self._managers.view is None or any(
            MINIMUM_LEVEL.get(type(each), LOWEST_PROTOCOL_LEVEL) > understood for each in (order, event)
        ):
            return
        entry = Attachment(order, event, action)
        base = ""
        if entry.is_valid_only_for_current_configuration:
            version = self._replica.cib.version
            base = f"{version.admin_epoch}.{version.epoch}"
        proposal = _QueuedBroadcast(changes, entry, expected, base)
        # After a membership change, do not batch messages until the managers on all members have announced themselves.
        if self._managers.unannounced_members:
            self.flush()
            self._send_batch((proposal,))
            return

        leaves_us = self.now.us
        if may_wait:
            leaves_us += BATCH_DELAY_US
        if self._flush_at_us is None or leaves_us < self._flush_at_us:
            self._flush_at_us = leaves_us
            self._effects.append(SetTimer(leaves_us, ControllerTimer.BROADCAST))
        self._proposals.append(proposal)

    def flush(self) -> None:
        """Broadcast the queued CIB changes, events and commands in batches, with the commands last.

        Some entries are valid only in the current membership or configuration, and a change discards their whole batch.
        Those entries are therefore batched separately from the others.
        """
        proposals = self._proposals
        self._proposals = []
        self._flush_at_us = None
        for has_order in (False, True):
            row = [p for p in proposals if (p.entry.order is not None) is has_order]
            for _, together in groupby(row, key=lambda proposal: proposal.batch_key):
                whole = tuple(together)
                for at in range(0, len(whole), ITEMS_PER_BROADCAST_MAX):
                    self._send_batch(whole[at : at + ITEMS_PER_BROADCAST_MAX])

    def drop_queued_commands(self) -> None:
        """Drop the queued commands, because this node is no longer the coordinator (DC) or has aborted its transition."""
        self._proposals = [proposal for proposal in self._proposals if proposal.entry.order is None]

    def drop_remote_node_results(self) -> bool:
        """Drop the queued operation results from Pacemaker Remote nodes. Return True if there were any.

        The results may be stale: while this node was out of contact, another node may have taken over those remote nodes.
        """
        before = len(self._proposals)
        self._proposals = [each for each in self._proposals if not isinstance(each.entry.event, RemoteOperationEnded)]
        return len(self._proposals) < before

    def skip_used_message_numbers(self) -> None:
        """After a CIB sync, make this node's message numbers continue above the last one that the cluster has seen.

        A host that was restored from a snapshot would otherwise reuse numbers, and its messages would be dropped as duplicates.
        """
        self._number = max(self._number, self._replica.last_processed_own_change_number)

    def forget_sent_batch(self, message_number: int) -> None:
        """Forget the batch that was sent as message `message_number`, because it will not need to be resent."""
        self._sent_batches.pop(message_number, None)

    def resend_batch_items_separately(self, message_number: int) -> None:
        """Resend the entries of a rejected batch one by one, so that one bad CIB change does not block the rest.

        `message_number` identifies the broadcast that carried the batch.
        """
        for proposal in self._sent_batches.pop(message_number, ()):
            self._send_batch((proposal,))

    def cib_change_origin(self, user: str = "hacluster", client: str = "crmd") -> Origin:
        return Origin(user, client, self._name, self.now.wall_s, self._managers.level)

    def _send_batch(self, proposals: tuple[_QueuedBroadcast, ...]) -> None:
        changes: list[StatusChange] = []
        for proposal in proposals:
            changes += proposal.changes
        operations = status_changes_to_operations(changes)
        first, *more = (proposal.entry for proposal in proposals)
        try:
            change = Change(operations, self.cib_change_origin()) if operations else None
            number = self._build_and_broadcast_message(
                change, first, tuple(more), expected=proposals[0].expected, base=proposals[0].base
            )
        except Refused as refusal:
            if len(proposals) > 1:  # The batch is too large, so send each proposal separately.
                for proposal in proposals:
                    self._send_batch((proposal,))
                return
            self.log(error("controller.too-large", "an internal record of the controller is too large to be sent", str(refusal)))
            return
        if more:
            self._sent_batches[number] = proposals

    def send(
        self,
        change: Change | None,
        *,
        order: manager_messages.NodeCommand | None = None,
        base: str = "",
        asks: bool = False,
        expected: bool = False,
    ) -> int:
        """Broadcast a CIB change or a command without a batching delay, and return the message's number.

        The queued messages are sent first. Raise Refused if the CIB change is too large.
        """
        self.flush()
        return self._build_and_broadcast_message(change, Attachment(order), expected=expected, base=base, asks=asks)

    def send_membership_check(self) -> int:
        """Broadcast an empty message to test whether this node is still a cluster member. Return the message's number.

        The node is a member if the message is delivered back to it. Queued CIB changes, commands and events stay queued.
        """
        return self._build_and_broadcast_message(None, Attachment())

    def _build_and_broadcast_message(
        self,
        change: Change | None,
        entry: Attachment,
        more: tuple[Attachment, ...] = (),
        *,
        expected: bool = False,
        base: str = "",
        asks: bool = False,
    ) -> int:
        data = encode_change(change) if change is not None else b""
        content = (
            data,
            entry.order,
            entry.event,
            expected,
            entry.action,
            base,
            self.journals.take_saved_cib_version_to_report(),
            asks,
            more,
        )
        return self.broadcast_with_next_number(ManagerMessage(self._managers.local, 0, 0, *content))

    def broadcast_with_next_number(self, message: ManagerMessage) -> int:
        """Give `message` the next message number and the current membership's id, and broadcast it. Return the number.

        Receivers drop a CIB change as a duplicate if they have already seen a higher number from this node. After a manager
        restart, messages of the old process may still be in transit. Numbering therefore starts at the host's uptime in
        microseconds, which is above the old numbers.

        Raise Refused if the message is larger than an engine accepts.
        """
        assert self._managers.view is not None, "nothing is sent without a view"
        number = (self._number or self.now.us) + 1
        numbered = msgspec.structs.replace(message, number=number, view=self._managers.view.id.seq)
        payload = MANAGER_MESSAGE_PREFIX + manager_messages.encode(numbered)
        if len(payload) > PAYLOAD_BYTES_MAX:
            why = f"it has {len(payload):,} bytes, and the limit is {PAYLOAD_BYTES_MAX:,}"
            raise Refused(error("controller.too-large", "a message to the other nodes is too large", why))
        self._number = number
        self.add(ToEngine(Broadcast(payload)))
        return self._number

    def broadcast_saved_cib_version(self) -> None:
        """Tell the other nodes that this node has saved a new CIB version to disk.

        Every manager message carries that information, so no extra message is sent if a batch is about to go out.
        """
        is_leaving = self._flush_at_us is not None and self._flush_at_us <= self.now.us
        if self.journals.is_saved_version_report_due and not is_leaving:
            self.journals.report_in_transit = self.send(None)

    def send_cib_message(self, message: Message) -> None:
        """Broadcast everything that is queued, and then the CIB replication message `message`."""
        self.flush()
        self.add(ToEngine(Broadcast(CIB_MESSAGE_PREFIX + encode_message(message))))

    # ---- Replies, events and log lines ----

    def answer(self, answers: list[ClientReply], *, at_once: bool = False) -> None:
        """Queue replies to local clients.

        Set `at_once` for replies to read-only requests, which need not wait for pending disk writes.
        """
        self._effects += [ReplyToClient(connection, message, at_once) for connection, message in answers]

    def send_refusal_to_client(self, message_number: int, refusal: Refused) -> None:
        """Tell a client that its CIB change was refused. `message_number` identifies the broadcast that carried the change."""
        self.answer(self.answers.on_change_refused(message_number, refusal))

    def confirm_saved_changes_to_clients(self) -> None:
        """Reply to the clients whose CIB changes enough nodes have now saved to disk."""
        if self.answers.is_awaiting_save_confirmations:
            self._effects += self.answers.take_confirmed_replies(self.now.us, self.journals.decide_reply_for_change)

    def on_disk_stalled(self, event: DiskStalled) -> None:
        """Send what has waited for the disk, except for the confirmations of changes, which are decided again."""
        others = [effect for effect in event.held if not self.answers.take_back_confirmation(self.now.us, effect)]
        self.add(*self.journals.on_disk_stalled(others))
        if len(others) < len(event.held):
            self.set_reply_deadline_timer()

    def reply_to_overdue_requests(self) -> None:
        self.answer(self.answers.take_idle_timeout_replies(self.now.us))
        self.confirm_saved_changes_to_clients()
        if self.answers.take_due_journal_write_request(self.now.us) and self._replica.is_synced:
            self.send(None, asks=True)
        self.set_reply_deadline_timer()

    def set_reply_deadline_timer(self) -> None:
        """Set a timer for the earliest deadline of the client requests that await a reply.

        No new timer is needed if that deadline has already passed, as can happen on a busy host, because the existing timer is
        about to fire.
        """
        at_us = self.answers.next_timeout_us()
        if at_us is not None and at_us >= self.now.us:
            self.add(SetTimer(at_us, ControllerTimer.REPLY_DEADLINE))

    def publish(self, event: ClusterEvent) -> None:
        """Give a cluster event to the observers, and to the clients that have subscribed to events."""
        self.add(event)
        self.answer(self.answers.replies_to_subscribers(event))

    def publish_command(self, member: NodeId, request: OperationRequest, remote: str = "") -> None:
        """Publish that an operation was commanded on `member`, or on the remote node `remote` through that member."""
        node, through = self._place(member, remote)
        self.publish(OperationStarted(node, request.resource, request.action, request.interval_ms, through))

    def publish_result(self, ended: OperationEnded, remote: str = "") -> None:
        node, through = self._place(ended.node, remote)
        result = (ended.rc, ended.exit_reason, expected_rc(ended.transition_key), ended.status)
        event = OperationFinished(node, ended.resource, ended.action, ended.interval_ms, through, *result)
        if ended.status == OpStatus.CANCELLED and ended.action != "cancel":
            # The operation has neither failed nor succeeded, so the log, the history and the alerts have nothing to record.
            self.answer(self.answers.replies_to_subscribers(event))
        else:
            self.publish(event)

    def _place(self, member: NodeId, remote: str) -> tuple[str, str]:
        name = self._managers.name(member)
        return (remote, name) if remote else (name, "")

    def log(self, report: Report) -> None:
        """Write `report` to the log, and send it to event subscribers."""
        self.publish(LogReport(report))
