"""Drives the coordinator and the scheduler.

Drives the coordinator: hands it what has happened, and carries out what it decides.

    plan made, operation ended, fencing over, cloud ready -> Coordinator -> plans asked for, orders to nodes, changes of the CIB

Nothing else changes the coordinator. Fencing (fencing_actions.py) and starts that wait (held_starts.py)
answer with Feedback, which goes in here.

Owns: that loop, and who waits until nothing is under way. Does not own: who coordinates (node_role.py), what is decided.
Invariant (`check`): there is a current plan only while this node coordinates.

What is sent to the scheduler's process: the document once, then each change, requests for plans, and likely changes.

Owns: which version the scheduler knows, when it needs the whole document. Does not own: plans, when one is wanted
(coordinator.py).
Invariant: what is sent after a `Document` leads, change by change, to the version of the replica's document; when that cannot be
said any more nothing is sent until the next question, which begins with a `Document`.

What the status dates in the future: a clock was set back since, or that of a host is ahead.

A failure would be forgotten hours too late, and its service may be kept off every host for so long (failure-timeout). A host that
came back would get no service for so long. The coordinator dates both anew, by its own clock: their time begins now.

Owns: what that is, and the new date. Does not own: when a failure is forgotten (scheduler/unpack/fail_counts.py).

When services may move back to this node after it was cut off, or stood still, and the others went on without it.

What broke T after a return is trusted again when it has been whole for 2 T: so a wire that breaks for ever, however often, costs
a service one move away from it. Membership does not wait for this (engine/peer_state.py).

Owns: the time. Does not own: what the scheduler makes of it (scheduler/placement/choose_node.py).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from lxml.etree import _Element as Element

from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.node_attributes import CALM_FROM, calm_text
from standfast.base.report import Refused, Report, Tell, error, warning
from standfast.cib.apply_change import Outcome
from standfast.cib.change_format import Change, Operation, OpKind, Origin, encode_change
from standfast.cib.cib_document import Version
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import action_requests, cib_queries, coordinator, manager_messages, status_records
from standfast.controller.coordinator import Coordinator, CoordinatorState
from standfast.controller.fencing_actions import FencingActions
from standfast.controller.held_starts import CloudWait, StopWait
from standfast.controller.independent_part import FENCE
from standfast.controller.node_effects import AskPlan, Document, Follow, PlanMade, PreparePlans
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.pending_answers import PendingAnswers
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import LostNodes, Quorum
from standfast.openstack.openstack_effects import ClosedPorts, Owned, Taken
from standfast.scheduler.decision import ActionKind, Plan

SHOWN_MAX = 5
"""How many actions one line of the log names."""


class TransitionDriver:
    """See the module."""

    def __init__(
        self,
        boot: str,
        managers: PresentManagers,
        replica: ReplicatedCib,
        answers: PendingAnswers,
        out: OutgoingMessages,
        scheduler: SchedulerRequests,
    ) -> None:
        """`boot` is new at each start of the manager."""
        self._managers = managers
        self._replica = replica
        self._answers = answers
        self._out = out
        self._scheduler = scheduler
        self._coordinator = Coordinator(boot)
        self.fencing = FencingActions(boot, managers, replica, answers, out, self._coordinator.owns)
        self._cloud_wait = CloudWait(self._coordinator, out)
        self._stop_wait = StopWait(self._coordinator, managers, out)
        self._settled_waiters: list[tuple[NodeId, int]] = []
        self._left_out: tuple[str, ...] = ()

    # ---- who coordinates -----------------------------------------------------------------------------------------

    def became_coordinator(self, *, is_new: bool) -> None:
        """This node coordinates from now on, or (not `is_new`) still does, and who takes part has changed."""
        self._take(self.fencing.became_coordinator())
        if is_new:
            self._perform(self._coordinator.became_coordinator(self._out.now.us))
        else:
            self.changed("who takes part has changed")

    def lost_coordination(self) -> None:
        """Another node coordinates."""
        self.fencing.lost_coordination()
        self._out.drop_orders()
        self._perform(self._coordinator.lost_coordination())

    def abandon(self) -> None:
        """The members agree again, or there is no view: the current plan is void."""
        self._out.drop_orders()
        self._perform(self._coordinator.interrupted())

    # ---- what has happened ---------------------------------------------------------------------------------------

    def changed(self, reason: str, *, is_status: bool = False) -> None:
        """The CIB (`is_status`: only its status) or the cluster is not what the current plan assumes."""
        self._perform(self._coordinator.changed(self._out.now.us, reason, is_status=is_status))

    def plan_made(self, event: PlanMade) -> None:
        """The scheduler's answer: to the coordinator, or (a negative number) to a tool."""
        made = self._scheduler.answered(event)
        if made is None:
            return
        if made.number < 0:
            answers = self._answers.planned(made.number, made.situation or made.plan, made.fault)
            self._out.answer(answers, at_once=made.only_situation)  # a status is wanted most when the disk is slow
            return

        now = self._out.now
        if made.plan is not None and made.plan.is_first_part:
            for report in made.plan.notices:
                self._out.log(report)
        else:
            self.fencing.planned(made.plan)
            self._say_left_out(made.plan)
            due = (*status_records.remote_maintenance(made.plan), *status_records.list_repaired(self._replica.cib.root))
            if due:
                self._out.propose(due, expected=True)
            if ahead := dated_anew(self._replica.cib.root, now.wall_s):
                self._out.propose(ahead)

        limit = cib_queries.action_limits(self._replica.cib.root)[0]
        at_a_time = dict.fromkeys(self._managers.names.values(), limit) if limit else self._managers.at_a_time
        self._perform(self._coordinator.planned(now.us, now.wall_s, made.number, made.plan, made.fault, at_a_time))

    def _say_left_out(self, plan: Plan | None) -> None:
        """What a plan can't do is in the log, once for as long as it stays the same."""
        before = self._left_out
        self._left_out = tuple(report.what for report in plan.notices if report.code == "scheduler.circle") if plan else before
        if self._left_out and self._left_out != before:
            more = f", and {len(self._left_out) - SHOWN_MAX} more" if len(self._left_out) > SHOWN_MAX else ""
            what = "a part of the plan can't be carried out, because its actions wait for each other"
            remedy = "take out one of the order constraints between them, or stop and start these resources by hand"
            self._out.log(warning("controller.circle", what, "; ".join(self._left_out[:SHOWN_MAX]) + more, remedy))

    def operation_ended(self, note: manager_messages.OperationEnded, remote: str = "") -> None:
        """A node reports the end of an operation there, or on the `remote` node to which it has the connection."""
        if self._managers.coordinator != self._managers.local:
            return
        if status_records.is_counted(note):
            name, root, now_s = remote or self._managers.name(note.node), self._replica.cib.root, self._out.now.wall_s
            is_ignored = self._coordinator.ignores_failure(note)
            self._out.propose(status_records.count_failure(root, remote or note.node, name, note, now_s, is_ignored=is_ignored))
        if note.action == "stop" and note.resource in cib_queries.remote_nodes(self._replica.cib.root):
            self._coordinator.look_again(f"the connection to {note.resource} was ended, and what ran there may start elsewhere")
        self._perform(self._coordinator.operation_ended(self._out.now.us, note))

    def action_done(self, action_id: int) -> None:
        """A message of this node's own, which was an action of the plan, took effect."""
        self._perform(self._coordinator.done(self._out.now.us, action_id))

    def fencing_said(self, sender: NodeId, event: manager_messages.FencingEvent) -> None:
        """Something about fencing, in total order."""
        self._take(self.fencing.hear(sender, event))

    def nodes_lost(self, event: LostNodes) -> None:
        """The cluster layer says who of the missing nodes may be fenced, and whether this host is the one that is cut off."""
        self._stop_wait.cut_off_is(is_cut_off=bool(event.cut_off))
        self._take(self.fencing.nodes_lost(event))

    def cloud_said(self, event: ClosedPorts | Owned | Taken) -> None:
        """OpenStack was asked. What may go on now is found by `release_starts`."""
        self._cloud_wait.said(event)

    def release_starts(self) -> None:
        """Let the starts go on that have waited long enough. Called after whatever happened."""
        while feedback := (*self._cloud_wait.look(self._replica.cib.root), *self._stop_wait.look()):
            self._take(feedback)

    def timer_fired(self, timer: str) -> None:
        """coordinator | fence-requests | prepare-plans."""
        if timer == "coordinator":
            self._perform(self._coordinator.elapsed(self._out.now.us))
        elif timer == "fence-requests":
            self._take(self.fencing.elapsed())
        else:
            self._scheduler.prepare_plans(is_settled=self._coordinator.is_settled)

    @property
    def waiting_for_cloud(self) -> tuple[tuple[str, str], ...]:
        """(address, node) of the starts that OpenStack is to make possible."""
        return self._cloud_wait.starting

    # ---- until nothing is under way ------------------------------------------------------------------------------

    def await_settled(self, asker: NodeId, token: int) -> None:
        """Somebody at `asker` waits until nothing is under way."""
        self._settled_waiters.append((asker, token))
        self._tell_settled()

    def view_installed(self, stopping_until_us: int) -> None:
        """A new view: whoever waits asks again. Until that instant a lost host may still stop what it ran."""
        self._settled_waiters.clear()
        self._stop_wait.installed(stopping_until_us)

    def _tell_settled(self) -> None:
        if self._managers.coordinator == self._managers.local and self._coordinator.is_settled:
            for asker, token in self._settled_waiters:
                self._out.propose(event=manager_messages.Settled(asker, token))
            self._settled_waiters.clear()

    # ---- what is decided -----------------------------------------------------------------------------------------

    def _take(self, feedback: Iterable[coordinator.Feedback]) -> None:
        for one in feedback:
            self._perform(self._coordinator.take(self._out.now.us, one))

    def _perform(self, effects: tuple[coordinator.Effect, ...]) -> None:
        for effect in effects:
            match effect:
                case coordinator.RequestPlan(number):
                    self._scheduler.ask(number, keep=True)
                case coordinator.Start(action):
                    root = self._replica.cib.root
                    if self._cloud_wait.holds(root, effect) or self._stop_wait.holds(root, effect):
                        self._coordinator.held(action.id)
                    else:
                        self._carry_out(effect)
                case Tell(report):
                    self._out.log(report)
                case coordinator.Progress(number, state, count, reason):
                    due = status_records.list_repaired(self._replica.cib.root) if state == "complete" else ()
                    event = manager_messages.TransitionProgress(number, state, count, reason)
                    self._out.propose(due, event=event, expected=bool(due))
                case SetTimer(at_us):
                    self._out.add(SetTimer(at_us, "coordinator"))

        if self._coordinator.state is coordinator.CoordinatorState.SETTLED and self._coordinator.is_settled:
            self._managers.is_meeting = False
        self._tell_settled()

    def _carry_out(self, start: coordinator.Start) -> None:
        action = start.action
        if action.kind is ActionKind.PSEUDO:  # a guest node is fenced by the stop of what it runs in, which comes first
            records = status_records.guests_ended(action.downed)
            self._out.propose(records, expected=True, action=action.id)
            return
        if action.operation == FENCE:
            self._take(self.fencing.carry_out(action, start.key))
            return
        try:
            router = self._managers.id_of(action.router_node)
            prepared = action_requests.prepare(action, start.key, self._out.now.wall_s, handover=start.handover, router=router)
        except Refused as refusal:
            self._perform(self._coordinator.failed(self._out.now.us, action.id, str(refusal)))
            return
        done = action.id if prepared.at_once else 0
        opens_nodes = action.operation == "clear_failcount"  # the next plan may start there what this one could not
        self._out.propose(prepared.operations, order=prepared.order, expected=not opens_nodes, action=done)

    def check(self) -> None:
        """Assert the invariants, the parts' included."""
        self._coordinator.check()
        self.fencing.check()
        self._cloud_wait.check()
        self._stop_wait.check()
        is_idle = self._coordinator.state is CoordinatorState.IDLE
        assert is_idle or self._managers.coordinator == self._managers.local, "a plan, and another node coordinates"


# ---- scheduler requests ----------------------------------------------------------------------------------------------


REST_US = US_PER_S
"""After this long without a change, plans for likely changes are prepared."""

FORESEEN_MAX = 32
"""Node losses that are prepared for at most."""


class SchedulerRequests:
    """See the module."""

    def __init__(
        self, name: str, cluster_name: str, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages
    ) -> None:
        """`name` is this node's."""
        self._name = name
        self._cluster_name = cluster_name
        self._managers = managers
        self._replica = replica
        self._out = out
        self._known: Version | None = None
        self._is_repeated = False

    def ask(self, number: int, *, keep: bool, only_situation: bool = False) -> None:
        """Ask for the plan of the document as it is now, or for no more than its situation."""
        self._meet()
        managers = self._managers
        came_with = dict(managers.came_with) if keep and managers.is_meeting else None
        now_s, connects = self._out.now.wall_s, managers.connects
        self._out.add(AskPlan(number, now_s, None, keep, only_situation, came_with, connects))

    def answered(self, answer: PlanMade) -> PlanMade | None:
        """An answer; None when there was no document to answer about, and the question is asked again with it: once."""
        if not answer.lost:
            self._is_repeated = False
            return answer
        self._known = None
        if self._is_repeated:
            self._is_repeated = False
            return PlanMade(answer.number, None, _no_document())
        self._is_repeated = True
        self.ask(answer.number, keep=answer.number >= 0, only_situation=answer.only_situation)
        return None

    def applied(self, outcome: Outcome, change: bytes) -> None:
        """A change was applied. (Of several in one step the document is at the last one's version already.)"""
        self._rest()
        if self._known is None or self._known == self._replica.cib.version:
            return
        if self._known != outcome.before:
            self._known = None
            return
        self._known = outcome.after
        self._out.add(Follow(outcome.before, outcome.after, change))

    def agreed(self, version: Version, *, replaced: bool) -> None:
        """The members agreed on a document: this node's own, perhaps with a new number, or another one."""
        self._rest()
        before, self._known = self._known, None
        if before is not None and not replaced:
            self._known = version
            if before != version:
                self._out.add(Follow(before, version, b""))

    def prepare_plans(self, *, is_settled: bool) -> None:
        """Nothing has changed for a while: have the plan for the loss of each member prepared that this node would coordinate
        after it."""
        if not (is_settled and self._replica.is_synced) or self._managers.missing:
            return
        origin = Origin("hacluster", "crmd", self._name, self._out.now.wall_s)
        changes = losses(self._replica.cib.root, self._managers, self._cluster_name, origin)
        if changes:
            self._meet()
            self._out.add(PreparePlans(changes, self._managers.connects))

    def _rest(self) -> None:
        self._out.add(SetTimer(self._out.now.us + REST_US, "prepare-plans"))

    def _meet(self) -> None:
        cib = self._replica.cib
        if self._known != cib.version:
            self._known = cib.version
            self._out.add(Document(cib.compact()))


def losses(root: Element, managers: PresentManagers, cluster_name: str, origin: Origin) -> tuple[bytes, ...]:
    """What this node would write down if it were to coordinate without one of the other members, for each of them (the lowest
    coordinates, so the second in line prepares for the loss of the first)."""
    if managers.view is None or managers.quorum is None or managers.local not in managers.present:
        return ()
    out: list[bytes] = []
    for lost in managers.present:
        rest = tuple(node for node in managers.present if node != lost)
        if lost == managers.local or min(rest) != managers.local:
            continue
        for quorum in _quorum_without(managers.quorum, len(managers.view.members)):
            would = PresentManagers(managers.local)
            would.install(0, replace(managers.view, members=rest), quorum)
            for node in rest:
                would.arrived(node, managers.name(node), managers.releases[node])
            try:
                out.append(encode_change(Change(status_records.membership(root, would, cluster_name), origin)))
            except Refused:
                continue

    return tuple(out[:FORESEEN_MAX])


def _quorum_without(quorum: Quorum, members: int) -> tuple[Quorum, ...]:
    """What may become of quorum with a member less, where votes are shared evenly; with exactly half of them both may be
    (two_node, a tie-breaker)."""
    votes = quorum.votes - quorum.votes // members
    if 2 * votes == quorum.expected_votes:
        return replace(quorum, quorate=True), replace(quorum, quorate=False)
    return (replace(quorum, quorate=2 * votes > quorum.expected_votes),)


def _no_document() -> Report:
    """The scheduler lost the document twice in a row."""
    return error(
        "scheduler.no-document",
        "the scheduler cannot follow the configuration",
        "it was sent the whole document, and could not read it",
        "report it with the output of cibadmin -Q",
    )


# ---- future dates ----------------------------------------------------------------------------------------------------


LAST_FAILURE = "last-failure-"
AHEAD_S = 60
"""Clocks that differ by less are told of by nobody (docs/operations.md)."""


def dated_anew(root: Element, now_s: int) -> tuple[Operation, ...]:
    """What is due."""
    return tuple(
        operation
        for state in root.iterfind("status/node_state")
        for key, value in cib_queries.transient_attributes(root, state.get("id", "")).items()
        for operation in _of_attribute(state, key, value, now_s)
    )


def _of_attribute(state: Element, key: str, value: str, now_s: int) -> tuple[Operation, ...]:
    node, name = state.get("id", ""), state.get("uname", "")
    if key == CALM_FROM:
        second, _, epoch = value.partition("/")
        is_due = epoch.isdecimal() and _is_ahead(second, now_s + CALM_S_MAX)
        return (status_records.attribute(node, name, key, calm_text(now_s + CALM_S, int(epoch))),) if is_due else ()
    if not key.startswith(LAST_FAILURE):
        return ()
    resource = key.removeprefix(LAST_FAILURE).rpartition("#")[0]
    path = f"lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op[@id='{resource}_last_failure_0']"
    entry = state.find(path)
    out = [status_records.attribute(node, name, key, str(now_s))] if _is_ahead(value, now_s) else []
    if entry is not None and _is_ahead(entry.get("last-rc-change", ""), now_s):
        out.append(_entry(node, name, resource, now_s))
    return tuple(out)


def _entry(node: str, name: str, resource: str, now_s: int) -> Operation:
    last = status_records.element_text("lrm_rsc_op", id=f"{resource}_last_failure_0", last_rc_change=now_s)
    known = status_records.element_text("lrm_resource", last, id=resource)
    lrm = status_records.element_text("lrm", status_records.element_text("lrm_resources", known), id=node)
    return Operation(OpKind.MODIFY, "status", xml=status_records.element_text("node_state", lrm, id=node, uname=name))


def _is_ahead(text: str, now_s: int) -> bool:
    return text.isdecimal() and int(text) > now_s + AHEAD_S


# ---- calm after return -----------------------------------------------------------------------------------------------


CALM_S, CALM_S_MAX = 60, 1800
"""At least and at most so long."""


class CalmAfterReturn:
    """Of one node. A manager that starts has no past."""

    def __init__(self) -> None:
        self._returned_us: int | None = None

    def returned(self, now_us: int) -> int:
        """It is back; for how many seconds it has to be calm now."""
        before_us, self._returned_us = self._returned_us, now_us
        whole_s = 0 if before_us is None else (now_us - before_us) // US_PER_S
        return CALM_S if whole_s >= CALM_S_MAX else min(max(CALM_S, 2 * whole_s), CALM_S_MAX)
