"""Messages between managers: from delivery in the total order to the effect on this node.

    delivered -> (void? sent for another view or another configuration) -> the replicated CIB makes its change -> order and events

Owns: when a message counts, and what this node does about it. Does not own: the order (engine/), the rules of a change (cib/).
Invariant: an order is carried out, and an event handled, after the change in the same message was made on this node.
"""

from __future__ import annotations

from standfast import __version__
from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.base.node_attributes import CALM_FROM, calm_text
from standfast.base.operations import STARTS, Request
from standfast.base.report import Refused, Tell, error, warning
from standfast.cib import cib_effects
from standfast.cib.apply_change import Outcome
from standfast.cib.change_format import Operation
from standfast.cib.cib_document import Version
from standfast.cib.cib_effects import decode_message
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, fencing_actions, manager_messages, outgoing_messages, status_records
from standfast.controller.manager_messages import (
    Cancel,
    CancelFencing,
    Entry,
    Execute,
    FencingRequested,
    ManagerMessage,
    Order,
    RemoteOrder,
    RunFencing,
)
from standfast.controller.node_effects import Keep, Store
from standfast.controller.node_orders import ConfirmedOrders, RemoteReports
from standfast.controller.node_role import CoordinatorChoice, NodeLifecycle
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.own_status import LocalOperations, OwnAttributes, RepeatedChanges
from standfast.controller.pending_answers import JournalConfirmations, PendingAnswers, changed_meanwhile
from standfast.controller.present_managers import PresentManagers
from standfast.controller.tool_requests import Identity
from standfast.controller.transition_driver import CalmAfterReturn, SchedulerRequests, TransitionDriver
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import CancelRecurring, LimitActions, Result
from standfast.fencing.fencing_effects import Finished, GiveUp, Go, Ran

PUSHED_OUT = 75
"""Exit code of a change that a new round of agreement discarded before its turn (cib/cib_effects.py, Applied)."""


class AgreedMessages:
    """See the module."""

    def __init__(
        self,
        identity: Identity,
        managers: PresentManagers,
        replica: ReplicatedCib,
        answers: PendingAnswers,
        confirmations: JournalConfirmations,
        out: OutgoingMessages,
        scheduler: SchedulerRequests,
        operations: LocalOperations,
        driver: TransitionDriver,
        role: CoordinatorChoice,
        lifecycle: NodeLifecycle,
        remote: RemoteReports,
    ) -> None:
        self.was_apart = False
        self.came_back = False
        self._calm = CalmAfterReturn()
        self.came_with = 1
        self._identity = identity
        self._managers = managers
        self._replica = replica
        self._answers = answers
        self._confirmations = confirmations
        self._out = out
        self._scheduler = scheduler
        self._operations = operations
        self._driver = driver
        self._role = role
        self._lifecycle = lifecycle
        self._remote = remote
        self._is_new_start = True
        self.attributes = OwnAttributes(identity.id, identity.name, operations)
        self._repeated = RepeatedChanges(identity.name, managers, replica, out)
        self._orders = ConfirmedOrders(managers, out)
        self._outdated: frozenset[str] = frozenset()
        """What was under way when this node had been apart from the others: the keys of operations, and fencing jobs."""
        self._waiting: dict[tuple[NodeId, int], tuple[ManagerMessage, int]] = {}

    # ---- delivered -----------------------------------------------------------------------------------------------

    def delivered(self, view: int, seq: int, sender: NodeId, payload: bytes) -> None:
        """The next message in the total order."""
        kind, body = payload[:1], payload[1:]
        try:
            if kind == outgoing_messages.CIB:
                self.step_cib(cib_effects.MessageDelivered(sender, decode_message(body)))
                return
            message = manager_messages.decode(body)
        except Malformed as bad:
            self._out.log(error("controller.malformed", f"{self._managers.name(sender)} sent what cannot be read", str(bad)))
            return
        self._confirmations.heard(sender, message)
        if sender == self._managers.local:
            self._orders.delivered(seq, message.number)
        if self._is_void(view, sender, message):
            return
        if self._replica.is_synced and not message.change:
            self._take_effect(message)
            return
        self._waiting[sender, message.number] = (message, seq)
        self.step_cib(cib_effects.ChangeDelivered(sender, message.number, message.change))

    def _is_void(self, view: int, sender: NodeId, message: ManagerMessage) -> bool:
        """Whether the message is void; all nodes decide the same."""
        is_mine = sender == self._managers.local
        if isinstance(message.event, manager_messages.NewCoordinator) and (
            not self._replica.is_synced or self._managers.knows_more(message.event.present)
        ):
            # It records a manager as absent that had reported its presence before.
            if is_mine:
                self._role.claim()
            return True
        if message.view != view and message.entries[0].is_of_one_view:
            self._discard(message)
            if is_mine and isinstance(message.event, manager_messages.RemoteOperationEnded):
                self._remote.missed()
            return True
        if message.base and not (self._replica.is_synced and str(self._replica.cib.version).startswith(f"{message.base}.")):
            if is_mine:
                refusal = changed_meanwhile(message.base, self._replica.cib.version)
                self._out.answer(self._answers.refused(message.number, refusal))
                self._repeated.was_void(message.number)
            return True
        return False

    def check(self) -> None:
        """Assert the invariants of the parts."""
        self._repeated.check()
        self._orders.check()

    def stable(self, seq: int) -> None:
        """Every member holds all messages of this view up to there."""
        self._orders.stable(seq)

    def left_behind(self) -> None:
        """The others go on without this node, or in another view: what it was ordered, and has not begun, is void."""
        self._remote.has_missed |= self._out.drop_remote_results()
        for void in self._orders.void():
            match void:
                case Request() as request:
                    self._withdraw(request)
                case Go(job):
                    self._out.add(GiveUp(job, "the view changed before it began"))
                case _:
                    self._remote.has_missed = True

    def was_left(self, *, coordinated: bool = False) -> None:
        """The others may have acted without this node. Fencing that people want here goes on where it `coordinated`."""
        self.was_apart = True
        self.outdate()
        if not coordinated:
            self._out.answer(self._answers.was_left())

    def outdate(self) -> None:
        """What this node was ordered until now, and has not begun, is not to be begun any more."""
        self._outdated = self._operations.keys_under_way | self._driver.fencing.own_jobs

    def starts_waited(self, requests: tuple[Request, ...]) -> None:
        """The executor could begin these now: they are confirmed again, but for those from before the others went on without this
        node."""
        for request in requests:
            if self._managers.view is not None and request.transition_key not in self._outdated:
                self._orders.take(request)
                continue
            self._forget(request)
        self._orders.ask()

    def excuses(self, result: Result) -> bool:
        """Whether this is the failure of a start from before the others went on without this node. A freeze takes the agent's
        time, and the others may have what it needs: no reason to keep the service away for good. How it is now is probed."""
        request = result.request
        if request.transition_key not in self._outdated or request.action not in STARTS or not lrm_rsc_op.has_failed(result):
            return False
        self._forget(request)
        return True

    def _forget(self, request: Request) -> None:
        """Nobody knows what has become of it."""
        self._withdraw(request)
        if self._replica.is_synced:
            self._out.propose((status_records.forget_history(self._identity.id, request.resource),))

    def fences(self, job: str) -> None:
        """A device here is about to act: the same for what it was told to do."""
        if self._managers.view is None or job in self._outdated:
            self._out.add(GiveUp(job, "this node was apart from the others since it was told to"))
            return
        self._orders.take(Go(job))
        self._orders.ask()

    def _withdraw(self, request: Request) -> None:
        for action, interval_ms in self._operations.withdraw(request):
            self._out.add(CancelRecurring(request.resource, action, interval_ms, ""))

    def view_ended(self) -> None:
        """What waits for an agreement or an answer of this view will not get it any more: the next one agrees without it."""
        self.left_behind()
        while self._waiting:
            message, _ = self._waiting.popitem()[1]
            self._remote.has_missed |= message.sender == self._managers.local
            self._discard(message)

    def _discard(self, message: ManagerMessage) -> None:
        """It belongs to an earlier view: nobody carries it out, and its change is not made either."""
        if message.sender == self._managers.local:
            self._out.taken(message.number)
            reason = error("controller.view-changed", "the view changed while this was on its way", "", "try again")
            self._out.answer(self._answers.refused(message.number, Refused(reason)))

    # ---- the replicated CIB --------------------------------------------------------------------------------------

    def step_cib(self, event: cib_effects.ReplicaInput) -> None:
        """Hand an event to the replicated CIB, and do what follows from it."""
        effects = self._replica.step(event)
        for effect in effects:  # first: every message from now on reports what the journal holds then
            if isinstance(effect, cib_effects.Append | cib_effects.Rewrite):
                self._out.add(Store(effect.data, rewrite=isinstance(effect, cib_effects.Rewrite)))

        for effect in effects:
            match effect:
                case cib_effects.Broadcast(message):
                    self._out.send_cib_message(message)
                case cib_effects.KeepDropped(xml, version, reason):
                    self._keep(xml, version, reason)
                    self._repeated.gave_way(effect)
                case Tell(report):
                    self._out.log(self._managers.named(report))
                case cib_effects.Applied():
                    self._applied(effect)
                case cib_effects.Unsynced():
                    self.attributes.keep(self._replica.cib.root)
                    self._remote.agreeing()
                    self._managers.begin_again(self._out.now.us)
                    self._driver.abandon()
                case cib_effects.Synced(_, replaced, gave_way):
                    self._managers.since_us = self._out.now.us
                    if gave_way:
                        self._out.answer(self._answers.replaced())
                    self._out.add(LimitActions(*cib_queries.action_limits(self._replica.cib.root)))
                    self._announce()
                    self._repeated.send()
                    self._remote.agreed(replaced=replaced)
                    self._scheduler.agreed(effect.version, replaced=replaced)

    def _keep(self, xml: bytes, version: Version, reason: str) -> None:
        name = f"cib-{version}-{self._out.now.wall_s}.xml"
        self._out.add(Keep(name, xml))
        what = f"the configuration {version} of this node was replaced by the cluster's"
        self._out.log(warning("controller.dropped", what, reason, f"it is kept as dropped/{name} in the state folder"))

    def _announce(self) -> None:
        """The document is agreed in this view: publish this node's state and history."""
        if self._answers.asks(self._out.now.us, at_once=True):
            self._out.send(None, asks=True)
        is_back = self.was_apart and self._replica.has_met_live  # who has just started has done nothing meanwhile
        self.was_apart = False
        if is_back:
            # Other nodes may run this node's resources by now: what is uncertain is probed, not recovered.
            for resource, action, interval_ms in self._operations.forget_unconfirmed():
                self._out.add(CancelRecurring(resource, action, interval_ms, ""))

        name = self._identity.name
        operations = self._state(
            is_new_start=self._is_new_start and not self._identity.is_node_started,
            forgets_failures=is_back or self._is_new_start,
        )
        attributes = () if self._is_new_start else self.attributes.missing(self._replica.cib.root, forgets_failures=is_back)
        came_with = 0 if self._is_new_start and not self._identity.is_node_started else self.came_with
        self._is_new_start = False
        self._out.propose(
            (*operations, *attributes, *self._returned()),
            event=manager_messages.ManagerPresent(
                name,
                self._identity.level,
                __version__,
                self._identity.at_a_time,
                self._identity.boot,
                *self._driver.fencing.known,
                came_with=came_with,
            ),
            expected=True,
        )
        self._lifecycle.agreed()

    def _returned(self) -> tuple[Operation, ...]:
        """From when on services may move to this node, where it came back just now."""
        if not self.came_back:
            return ()
        self.came_back = False
        calm_s = self._out.now.wall_s + self._calm.returned(self._out.now.us)
        text = calm_text(calm_s, self._replica.cib.version.epoch)
        return (status_records.attribute(self._identity.id, self._identity.name, CALM_FROM, text),)

    # ---- a change was made or refused ----------------------------------------------------------------------------

    def _applied(self, taken: cib_effects.Applied) -> None:
        if taken.sent_s:
            is_own = taken.sender == self._managers.local
            self._managers.clocks.told(self._out.now, taken.sender, taken.sent_s, is_own=is_own)
        message, seq = self._waiting.pop((taken.sender, taken.number), (None, 0))
        if message is None:
            return

        is_mine = taken.sender == self._managers.local
        if taken.duplicate:
            if is_mine and self._managers.view is not None:
                self._answers.made_before(taken.number, (self._managers.view.id.seq, seq), self._replica.cib.version)
            return
        if taken.exit_code == PUSHED_OUT:
            if is_mine and self._managers.view is not None and self._answers.is_expected(taken.number):
                self._answers.renumber(taken.number, self._out.send_again(message))
            self._remote.has_missed |= is_mine
            return
        if taken.outcome is None:
            self._refused(message, Refused(*taken.reports, exit_code=taken.exit_code))
            return

        outcome = taken.outcome
        if outcome.changed:
            self._scheduler.applied(outcome, message.change)
            self._heed_attributes(message.change, is_mine=is_mine)
            is_lost = outcome.changed_status and self.attributes.is_state_lost(self._replica.cib.root, message.change)
            if is_lost and self._managers.local in self._managers.present:  # and not one that others have written off
                self._out.propose((*self._state(), *self.attributes.missing(self._replica.cib.root, forgets_failures=False)))
        if outcome.changed_configuration:
            self._out.add(LimitActions(*cib_queries.action_limits(self._replica.cib.root)))
        if is_mine and self._managers.view is not None:
            place = (self._managers.view.id.seq, seq)
            self._answers.applied(taken.number, place, outcome.after, changed_configuration=outcome.changed_configuration)
            self._repeated.was_made(taken.number)

        self._take_effect(message)
        if outcome.changed:
            self._out.publish("cib", version=str(outcome.after))
            if not self._repairs_members(outcome) and not message.expected:
                where = "configuration" if outcome.changed_configuration else "status"
                why = f"the {where} changed ({outcome.before} -> {outcome.after})"
                self._driver.changed(why, is_status=not outcome.changed_configuration)

    def _state(self, *, is_new_start: bool = False, forgets_failures: bool = False) -> tuple[Operation, ...]:
        """This node's state and history."""
        return status_records.announce(
            self._identity.id,
            self._identity.name,
            self._operations.xml(),
            is_new_start=is_new_start,
            forgets_failures=forgets_failures,
            standby=self._identity.standby_at_start,
        )

    def _heed_attributes(self, change: bytes, *, is_mine: bool) -> None:
        """The change may be about this node's own."""
        root = self._replica.cib.root
        if due := self.attributes.overruled(root, change, is_mine=is_mine):
            self._out.propose(due)
        if is_mine:
            self.attributes.heard(root)

    def _refused(self, message: ManagerMessage, refusal: Refused) -> None:
        """Its change was not made, for a reason that holds on every node."""
        if message.sender == self._managers.local:
            self._out.answer(self._answers.refused(message.number, refusal))
            self._repeated.was_refused(message.number, refusal)
            self._out.send_one_by_one(message.number)
        if message.more or message.event is None:
            return
        self._out.log(error("controller.record-refused", "a record of the controller's own was refused", str(refusal)))
        self._take_effect(message)

    def _repairs_members(self, outcome: Outcome) -> bool:
        """Whether the configuration or the status was replaced by one without the members: they are written down again before
        anything is decided, for a plan without nodes stops and starts nothing."""
        if not self._role.is_ours:
            return False
        root = self._replica.cib.root
        if outcome.changed_status and (unseen := status_records.states(root, self._managers)):
            what, why = "the new status lacks members of the cluster: they are written down again", f"version {outcome.after}"
            self._out.log(warning("controller.states-repaired", what, why))
            self._out.propose(unseen)
            return True
        if not outcome.changed_configuration:
            return False
        lacking = status_records.listed_members(root, self._managers)
        if not lacking:
            return False
        what = "the new configuration lacks members of the cluster, or has them under other ids: they are written down again"
        remedy = "to remove a node that is gone for good: crm node delete NODE"
        self._out.log(warning("controller.members-repaired", what, f"the change that led to version {outcome.after}", remedy))
        self._out.propose((*lacking, *status_records.cluster_options(root, self._identity.cluster_name)))
        return True

    # ---- in effect -----------------------------------------------------------------------------------------------

    def _take_effect(self, message: ManagerMessage) -> None:
        """The message's change is made (or it had none): its orders and its events count now."""
        is_mine = message.sender == self._managers.local
        if is_mine:
            self._out.taken(message.number)
        if message.asks:
            self.step_cib(cib_effects.WriteDown())
        for entry in message.entries:
            if self._is_outdated(message.sender, entry.order):
                self._decline(entry.order)
            else:
                self._take_order(entry)
            if not self._is_late(message, entry):
                self._take_event(message.sender, entry)
            if entry.action and is_mine and self._role.is_ours:
                self._driver.action_done(entry.action)
        self._orders.ask()

    def _is_late(self, message: ManagerMessage, entry: Entry) -> bool:
        """Whether somebody wants a node fenced that may be back by now. Who waits still asks again in each view."""
        view = self._managers.view
        return isinstance(entry.event, FencingRequested) and view is not None and message.view != view.id.seq

    def _is_outdated(self, sender: NodeId, order: Order | None) -> bool:
        """Whether it is from a coordinator whose manager hung, and which has not heard yet that another node coordinates."""
        is_by_coordinator = isinstance(order.order if isinstance(order, RemoteOrder) else order, Execute | Cancel | RunFencing)
        return is_by_coordinator and self._managers.coordinator not in (None, sender)

    def _decline(self, order: Order | None) -> None:
        """The record that came with it is taken back."""
        local = self._identity.id
        match order:
            case Execute(target, request) if target == local:
                self._out.propose(self._operations.record(local, self._identity.name, request.resource))
            case RemoteOrder(_, Execute(target)) if target == local:
                self._remote.missed()
            case RunFencing(target, job):
                self._driver.fencing.ordered(order)
                if target == local:
                    self._out.add(Finished(Ran(job.id, ok=False, reason="another node coordinates since", recalled=True)))

    def _take_order(self, entry: Entry) -> None:
        local = self._managers.local
        match entry.order:
            case RemoteOrder(remote, order):
                self._remote.order(remote, order, self._orders)
            case Execute(target, request):
                operation = (request.resource, request.action, request.interval_ms)
                if target == local:
                    self._operations.begun(request, self._identity.name, self._out.now.wall_s)
                    self._orders.take(request)
                self._out.publish_operation(target, operation, state="started")
            case Cancel(target, resource, action, interval_ms, key) if target == local:
                self._out.add(CancelRecurring(resource, action, interval_ms, key))
            case manager_messages.Forget(histories):
                for resource in [name for node, name in histories if node == local]:
                    for action, interval_ms in self._operations.forget(resource):
                        self._out.add(CancelRecurring(resource, action, interval_ms, ""))
            case manager_messages.StopNode(target) if target == local:
                self._lifecycle.leave()
            case (RunFencing(target) | CancelFencing(target)) as order:
                self._driver.fencing.ordered(order)
                if target == local:
                    self._out.add(fencing_actions.as_runner_input(order))

    def _take_event(self, sender: NodeId, entry: Entry) -> None:
        match entry.event:
            case None:
                pass
            case manager_messages.OperationEnded() as note:
                operation = (note.resource, note.action, note.interval_ms)
                self._out.publish_operation(note.node, operation, state="done", rc=note.rc, reason=note.reason)
                self._driver.operation_ended(note)
            case manager_messages.RemoteOperationEnded(remote, note):
                self._remote.ended(remote, note)
                self._driver.operation_ended(note, remote)
            case manager_messages.ManagerPresent() as present:
                if sender == self._managers.local:
                    self.attributes.written(self._replica.cib.root)
                self._driver.fencing.manager_present(present)
                if self._driver.fencing.was_fenced:
                    self._lifecycle.was_fenced()
                    return
                self._role.manager_present(sender, present)
            case manager_messages.NewCoordinator():
                self._role.coordinator_changed(sender)
            case manager_messages.TransitionProgress(transition, state, count, reason):
                self._out.publish("transition", number=transition, state=state, actions=count, reason=reason)
            case manager_messages.AwaitSettled(token):
                self._driver.await_settled(sender, token)
            case manager_messages.Settled(asker, token):
                if asker == self._managers.local:
                    self._out.answer(self._answers.settled(token))
            case _:
                self._driver.fencing_said(sender, entry.event)
                if self._driver.fencing.was_fenced:
                    self._lifecycle.was_fenced()
