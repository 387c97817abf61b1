"""What the controller sends: messages to the managers, answers and events to tools, lines to the log, all in one list.

Owns: the order of effects of one step, and the numbers of this node's messages. Does not own: their content.
Invariants: message numbers grow by one; nothing goes to the cluster while there is no view; what is sent at once goes after all
that was proposed before it, but for empty messages.
"""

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
from standfast.controller import manager_messages
from standfast.controller.manager_messages import SINCE_LEVEL, Entry, ManagerMessage, RemoteOperationEnded
from standfast.controller.node_effects import Answer, NodeEffect, Now, ToEngine
from standfast.controller.pending_answers import JournalConfirmations, PendingAnswers
from standfast.controller.present_managers import PresentManagers
from standfast.controller.status_records import StatusChange, as_operations
from standfast.engine.engine_contract import Broadcast
from standfast.executor.executor_effects import ExecutorInput
from standfast.fencing.fencing_effects import Finished, GiveUp, Go, Recall, Run
from standfast.history.entry_exchange import MANAGER_MESSAGE
from standfast.openstack.openstack_node import CloudInput
from standfast.remote.remote_effects import RemoteInput

CIB = b"C"
"""The first byte of a payload: one of the replicated CIB, else MANAGER_MESSAGE."""

FLUSH = "send"
"""The timer that sends what was proposed."""

GATHER_US = 50 * US_PER_MS
"""How long what nobody waits for is held, so that it leaves with what comes after it."""

TOGETHER_MAX = 100
"""Proposals in one message: every node takes a message in one step, and nothing else meanwhile."""

Effect = NodeEffect | ExecutorInput | RemoteInput | KeeperRequest | CloudInput | Run | Recall | Go | GiveUp | Finished


@dataclass(frozen=True, slots=True)
class _Proposal:
    """Something of the controller's own, before it is sent."""

    changes: tuple[StatusChange, ...]
    entry: Entry
    expected: bool


class OutgoingMessages:
    """See the module. `now` is set at the beginning of each step."""

    def __init__(
        self, name: str, managers: PresentManagers, answers: PendingAnswers, confirmations: JournalConfirmations
    ) -> None:
        """`name` is this node's."""
        self.now = Now(0, 0)
        self._confirmations = confirmations
        self._name = name
        self._managers = managers
        self._answers = answers
        self._number = 0
        self._effects: list[Effect] = []
        self._proposals: list[_Proposal] = []
        self._leaves_us: int | None = None
        self._together: dict[int, tuple[_Proposal, ...]] = {}

    def add(self, *effects: Effect) -> None:
        """Effects as they are."""
        self._effects += effects

    def take(self) -> tuple[Effect, ...]:
        """All effects since the last call, in order."""
        out, self._effects = tuple(self._effects), []
        return out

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
            self._send_together((_Proposal(changes, Entry(order, event, action), expected),))
            return

        leaves_us = self.now.us + (GATHER_US if may_wait else 0)
        if self._leaves_us is None or leaves_us < self._leaves_us:
            self._leaves_us = leaves_us
            self._effects.append(SetTimer(leaves_us, FLUSH))
        self._proposals.append(_Proposal(changes, Entry(order, event, action), expected))

    def flush(self) -> None:
        """Send what was proposed: events first, then orders. What is void in another view (Entry.is_of_one_view) takes nothing
        else with it."""
        proposals, self._proposals, self._leaves_us = self._proposals, [], None
        for has_order in (False, True):
            row = [p for p in proposals if (p.entry.order is not None) is has_order]
            for _, together in groupby(row, key=lambda proposal: (proposal.expected, proposal.entry.is_of_one_view)):
                whole = tuple(together)
                for at in range(0, len(whole), TOGETHER_MAX):
                    self._send_together(whole[at : at + TOGETHER_MAX])

    @property
    def is_leaving(self) -> bool:
        """Whether something was proposed that is sent as soon as all inputs so far were handled."""
        return self._leaves_us is not None and self._leaves_us <= self.now.us

    def drop_orders(self) -> None:
        """This node coordinates no longer: what it has not ordered yet is for another to decide."""
        self._proposals = [proposal for proposal in self._proposals if proposal.entry.order is None]

    def drop_remote_results(self) -> bool:
        """The others go on without this node: another one may have its connections. Returns whether there was anything."""
        before = len(self._proposals)
        self._proposals = [each for each in self._proposals if not isinstance(each.entry.event, RemoteOperationEnded)]
        return len(self._proposals) < before

    def taken(self, number: int) -> None:
        """The message of this number was taken by everybody: its change is made, or it had none."""
        self._together.pop(number, None)

    def send_one_by_one(self, number: int) -> None:
        """The change of this message was refused, and with it the whole message: send each proposal by itself."""
        for proposal in self._together.pop(number, ()):
            self._send_together((proposal,))

    def _send_together(self, proposals: tuple[_Proposal, ...]) -> None:
        origin = Origin("hacluster", "crmd", self._name, self.now.wall_s, self._managers.level)
        operations = as_operations(change for proposal in proposals for change in proposal.changes)
        first, *more = (proposal.entry for proposal in proposals)
        try:
            number = self._send(
                Change(operations, origin) if operations else None, first, tuple(more), expected=proposals[0].expected
            )
        except Refused as refusal:
            if len(proposals) > 1:  # together they are too large
                for proposal in proposals:
                    self._send_together((proposal,))
                return
            self.log(error("controller.too-large", "a record of the controller's own is too large to be sent", str(refusal)))
            return
        if more:
            self._together[number] = proposals

    def send(
        self, change: Change | None, *, order: manager_messages.Order | None = None, base: str = "", asks: bool = False
    ) -> int:
        """A message of the present view, after all that was proposed; returns its number. Raises Refused for a change that is too
        large."""
        self.flush()
        return self._send(change, Entry(order), base=base, asks=asks)

    def send_sign(self) -> int:
        """An empty message at once, which is only to come back; what was proposed may wait for more. Returns its number."""
        return self._send(None, Entry())

    def _send(
        self,
        change: Change | None,
        entry: Entry,
        more: tuple[Entry, ...] = (),
        *,
        expected: bool = False,
        base: str = "",
        asks: bool = False,
    ) -> int:
        assert self._managers.view is not None, "nothing is sent without a view"
        data = encode_change(change) if change is not None else b""
        self._number = self._next_number()
        head = (self._managers.local, self._number, self._managers.view.id.seq)
        holds = self._confirmations.word()
        said = ManagerMessage(*head, data, entry.order, entry.event, expected, entry.action, base, holds, asks, more)
        self._broadcast(MANAGER_MESSAGE + manager_messages.encode(said))
        return self._number

    def send_again(self, message: ManagerMessage) -> int:
        """The same under a new number, in the present view: a change that lost its turn to a new round of agreement."""
        assert self._managers.view is not None, "nothing is sent without a view"
        self._number = self._next_number()
        again = msgspec.structs.replace(message, number=self._number, view=self._managers.view.id.seq)
        self._broadcast(MANAGER_MESSAGE + manager_messages.encode(again))
        return self._number

    def _next_number(self) -> int:
        """Higher than every number of this node's earlier managers, whose last messages may still be on their way: with a lower
        one a change would be taken for one that was made already. So the first is the host's uptime."""
        return (self._number or self.now.us) + 1

    def send_cib_message(self, message: Message) -> None:
        """A message of the replicated CIB, after all that was proposed."""
        self.flush()
        self._broadcast(CIB + encode_message(message))

    def _broadcast(self, payload: bytes) -> None:
        self._effects.append(ToEngine(Broadcast(payload)))

    # ---- to tools and people -------------------------------------------------------------------------------------

    def answer(self, answers: list[tuple[int, dict[str, Any]]], *, at_once: bool = False, confirms: bool = False) -> None:
        """Lines to clients, as (connection, message); `at_once` and `confirms` as in node_effects.Answer."""
        self._effects += [Answer(connection, message, at_once, confirms) for connection, message in answers]

    def publish(self, kind: str, **fields: Any) -> None:
        """An event for those who follow."""
        self.answer(self._answers.publish(kind, **fields))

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
