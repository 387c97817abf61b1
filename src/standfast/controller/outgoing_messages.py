"""All that the controller sends, as one list of effects: messages to the managers, answers and events for tools, log lines."""

from __future__ import annotations

from itertools import groupby
from typing import Any

import msgspec

from standfast.agents.ip.ip_effects import KeeperRequest
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.releases import LOWEST
from standfast.base.report import Refused, Report, Tell, error
from standfast.cib.change_format import Change, Origin, encode_change
from standfast.cib.cib_effects import Message, encode_message
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import manager_messages
from standfast.controller.manager_messages import SINCE_LEVEL, Attachment, ManagerMessage, RemoteOperationEnded
from standfast.controller.node_effects import Answer, NodeEffect, Now, ToEngine
from standfast.controller.pending_answers import JournalConfirmations, Line, PendingAnswers
from standfast.controller.present_managers import PresentManagers
from standfast.controller.status_records import StatusChange, as_operations
from standfast.engine.engine_contract import Broadcast
from standfast.executor.executor_effects import ExecutorInput
from standfast.fencing.fencing_effects import Finished, GiveUp, Go, Recall, Run
from standfast.history.entry_exchange import MANAGER_MESSAGE
from standfast.openstack.openstack_node import CloudInput
from standfast.remote.remote_effects import RemoteInput

CIB = b"C"
"""The first byte of a payload: one of the replicated CIB, otherwise MANAGER_MESSAGE."""

FLUSH = "send"
"""The timer that sends what was proposed."""
ANSWERS = "answers"

GATHER_US = 50 * US_PER_MS
"""How long what nobody waits for is held, so that it leaves with what comes after it."""

TOGETHER_MAX = 100
"""Proposals in one message: every node takes a message in one step, and nothing else meanwhile."""

Effect = NodeEffect | ExecutorInput | RemoteInput | KeeperRequest | CloudInput | Run | Recall | Go | GiveUp | Finished


@dataclass(frozen=True, slots=True)
class _Proposal:
    """Something of the controller's own, before it is sent."""

    changes: tuple[StatusChange, ...]
    entry: Attachment
    expected: bool


class OutgoingMessages:
    """`now` is set at the beginning of each step. `answers` are those still owed to tools, and `journals` what they wait for.

    Invariants: message numbers grow; nothing goes to the cluster while there is no view; what is sent at once goes after
    all that was proposed before it, except for empty messages.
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
        self._proposals: list[_Proposal] = []
        self._leaves_us: int | None = None
        self._together: dict[int, tuple[_Proposal, ...]] = {}

    def add(self, *effects: Effect) -> None:
        self._effects += effects

    def take(self) -> tuple[Effect, ...]:
        """All effects since the last call, in order."""
        out, self._effects = tuple(self._effects), []
        return out

    def check(self) -> None:
        self.answers.check()
        self.journals.check()

    # ---- to the managers -----------------------------------------------------------------------------------------

    def propose(
        self,
        changes: tuple[StatusChange, ...] = (),
        *,
        order: manager_messages.Order | None = None,
        event: manager_messages.ManagerEvent | None = None,
        expected: bool = False,
        action: int = 0,
        may_wait: bool = False,
    ) -> None:
        """Something of the controller's own. Without a view it is dropped: the next view begins with what is known then.

        It is sent when all inputs so far were handled (`flush`), or, if it `may_wait`, with what comes within GATHER_US:
        100 results that came together are one change of the CIB. An order or an event that is newer than the managers' level is
        not sent, nor is what goes with it."""
        understood = self._managers.understood
        if self._managers.view is None or any(SINCE_LEVEL.get(type(each), LOWEST) > understood for each in (order, event)):
            return
        if self._managers.missing:  # nothing waits while the members of a new view come together
            self.flush()
            self._send_together((_Proposal(changes, Attachment(order, event, action), expected),))
            return

        leaves_us = self.now.us + (GATHER_US if may_wait else 0)
        if self._leaves_us is None or leaves_us < self._leaves_us:
            self._leaves_us = leaves_us
            self._effects.append(SetTimer(leaves_us, FLUSH))
        self._proposals.append(_Proposal(changes, Attachment(order, event, action), expected))

    def flush(self) -> None:
        """Send the proposals: events first, then orders. A proposal that is valid in one view only (Attachment.is_of_one_view)
        is kept apart, so that no other is dropped with it."""
        proposals, self._proposals, self._leaves_us = self._proposals, [], None
        for has_order in (False, True):
            row = [p for p in proposals if (p.entry.order is not None) is has_order]
            for _, together in groupby(row, key=lambda proposal: (proposal.expected, proposal.entry.is_of_one_view)):
                whole = tuple(together)
                for at in range(0, len(whole), TOGETHER_MAX):
                    self._send_together(whole[at : at + TOGETHER_MAX])

    def drop_orders(self) -> None:
        """This node coordinates no longer: what it has not ordered yet is for another to decide."""
        self._proposals = [proposal for proposal in self._proposals if proposal.entry.order is None]

    def drop_remote_results(self) -> bool:
        """The others go on without this node: another one may have its connections. Returns whether there was anything."""
        before = len(self._proposals)
        self._proposals = [each for each in self._proposals if not isinstance(each.entry.event, RemoteOperationEnded)]
        return len(self._proposals) < before

    def agreed(self) -> None:
        """Go on after the last number that the members know. A host that was restored from a snapshot has forgotten some, and
        all that it sent would be taken for duplicates."""
        self._number = max(self._number, self._replica.last_own_number)

    def taken(self, number: int) -> None:
        """The message of this number was taken by everybody: its change is made, or it had none."""
        self._together.pop(number, None)

    def send_one_by_one(self, number: int) -> None:
        """The change of this message was refused, and with it the whole message: send each proposal by itself."""
        for proposal in self._together.pop(number, ()):
            self._send_together((proposal,))

    def origin(self, user: str = "hacluster", client: str = "crmd") -> Origin:
        return Origin(user, client, self._name, self.now.wall_s, self._managers.level)

    def _send_together(self, proposals: tuple[_Proposal, ...]) -> None:
        operations = as_operations(change for proposal in proposals for change in proposal.changes)
        first, *more = (proposal.entry for proposal in proposals)
        try:
            change = Change(operations, self.origin()) if operations else None
            number = self._send(change, first, tuple(more), expected=proposals[0].expected)
        except Refused as refusal:
            if len(proposals) > 1:  # together they are too large
                for proposal in proposals:
                    self._send_together((proposal,))
                return
            self.log(error("controller.too-large", "an internal record of the controller is too large to be sent", str(refusal)))
            return
        if more:
            self._together[number] = proposals

    def send(
        self, change: Change | None, *, order: manager_messages.Order | None = None, base: str = "", asks: bool = False
    ) -> int:
        """A message of the present view, after all that was proposed; returns its number. Raises Refused for a change that is too
        large."""
        self.flush()
        return self._send(change, Attachment(order), base=base, asks=asks)

    def send_sign(self) -> int:
        """An empty message at once, which is only to come back; what was proposed may wait for more. Returns its number."""
        return self._send(None, Attachment())

    def _send(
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
        content = (data, entry.order, entry.event, expected, entry.action, base, self.journals.word(), asks, more)
        return self.send_numbered(ManagerMessage(self._managers.local, 0, 0, *content))

    def send_numbered(self, message: ManagerMessage) -> int:
        """Send it under the next number, in the present view.

        The first number is the host's uptime. An earlier manager's messages may still be on their way, and a change with
        a lower number than theirs would be taken for a duplicate."""
        assert self._managers.view is not None, "nothing is sent without a view"
        self._number = (self._number or self.now.us) + 1
        numbered = msgspec.structs.replace(message, number=self._number, view=self._managers.view.id.seq)
        self.add(ToEngine(Broadcast(MANAGER_MESSAGE + manager_messages.encode(numbered))))
        return self._number

    def report_journal(self) -> None:
        """Tell the others of a new record in this node's journal, unless a message is about to leave anyway."""
        is_leaving = self._leaves_us is not None and self._leaves_us <= self.now.us
        if self.journals.is_due and not is_leaving:
            self.journals.under_way = self.send(None)

    def send_cib_message(self, message: Message) -> None:
        """A message of the replicated CIB, after all that was proposed."""
        self.flush()
        self.add(ToEngine(Broadcast(CIB + encode_message(message))))

    # ---- to tools and people -------------------------------------------------------------------------------------

    def answer(self, answers: list[Line], *, at_once: bool = False, confirms: bool = False) -> None:
        """`at_once` and `confirms` are as in node_effects.Answer."""
        self._effects += [Answer(connection, message, at_once, confirms) for connection, message in answers]

    def refuse(self, number: int, refusal: Refused) -> None:
        """The change in this node's message of that number is not made."""
        self.answer(self.answers.refused(number, refusal))

    def confirm_changes(self) -> None:
        """Answer the changes that enough journals hold by now."""
        if self.answers.waits_for_journals:
            self.answer(self.answers.confirmed(self.now.us, self.journals.verdict), confirms=True)

    def answer_overdue(self) -> None:
        self.answer(self.answers.timed_out(self.now.us))
        self.confirm_changes()
        if self.answers.asks(self.now.us) and self._replica.is_synced:
            self.send(None, asks=True)
        self.arm_answers()

    def arm_answers(self) -> None:
        """Set the timer for the next time limit. If that has passed, on a busy host, the timer that was set for it fires next."""
        at_us = self.answers.next_timeout_us()
        if at_us is not None and at_us >= self.now.us:
            self.add(SetTimer(at_us, ANSWERS))

    def publish(self, kind: str, **fields: Any) -> None:
        """An event for those who follow."""
        self.answer(self.answers.publish(kind, **fields))

    def publish_operation(self, node: NodeId, operation: tuple[str, str, int], remote: str = "", **state: Any) -> None:
        """An operation (resource, action, interval in ms) began or ended on a node, or on the `remote` one that it has the
        connection to."""
        resource, action, interval_ms = operation
        name = remote or self._managers.name(node)
        where = {"node": name, "through": self._managers.name(node)} if remote else {"node": name}
        self.publish("action", **where, resource=resource, operation=action, interval_ms=interval_ms, **state)

    def log(self, report: Report) -> None:
        """A line for the log, and for those who follow."""
        self._effects.append(Tell(report))
        self.publish("report", code=report.code, severity=report.severity.value, text=report.sentence())
