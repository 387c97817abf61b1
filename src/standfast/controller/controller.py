"""The controller: hands each input to the part that it is for.

    views, quorum            view_changes.py        who is there, what this node may keep
    messages in total order  agreed_messages.py     the CIB's changes, orders, events
    results, plans, timers   transition_driver.py   what the coordinator decides, carried out
    requests of tools        tool_requests.py
    shutdown                 node_role.py

Owns: the order in which its parts get each input. Does not own: any of their decisions.
Invariants (`check`): the parts' own; after the end nothing goes out at all.

What the controller passes to openstack/, and what it writes into the CIB for it.

Owns: when the wanted state is read again, and the shape of the records (node attributes, the cluster's mark). Does not own: what
is done in the cloud (openstack/). Without `openstack-cloud` this reads one property for each change of the configuration.
"""

from __future__ import annotations

from collections.abc import Callable

from standfast.agents.check.health_checks import SetAttribute
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.report import error, notice
from standfast.cib import cib_effects
from standfast.cib.change_format import Operation
from standfast.cib.cib_document import Cib
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import action_requests, cib_queries, node_effects, node_orders, outgoing_messages, status_records
from standfast.controller.agreed_messages import AgreedMessages
from standfast.controller.manager_messages import Forget
from standfast.controller.node_orders import RemoteReports
from standfast.controller.node_role import CoordinatorChoice, NodeLifecycle
from standfast.controller.outgoing_messages import Effect, OutgoingMessages
from standfast.controller.own_status import LocalOperations
from standfast.controller.pending_answers import JournalConfirmations, PendingAnswers
from standfast.controller.present_managers import PresentManagers
from standfast.controller.running_transition import ROUNDS_AHEAD
from standfast.controller.tool_requests import Identity, ToolRequests
from standfast.controller.transition_driver import SchedulerRequests, TransitionDriver
from standfast.controller.view_changes import ViewChanges
from standfast.engine.engine_contract import (
    ClientAbsent,
    Congested,
    Delivered,
    LostNodes,
    MembershipConfirmed,
    QuorumChanged,
    Stable,
    ViewInstalled,
)
from standfast.executor.executor_effects import Result, StartsWaited
from standfast.fencing.fencing_effects import AboutToAct, Finished
from standfast.openstack import wanted_addresses
from standfast.openstack.openstack_effects import PORTS_ATTRIBUTE, SERVER_ATTRIBUTE, ClosedPorts, Owned, Taken, write_nics
from standfast.openstack.openstack_node import Announce, Configured
from standfast.remote.remote_effects import CameUp, Ended, IsStopping, WentDown

ENOUGH_ROUNDS = ROUNDS_AHEAD // 2
"""While a node has been ordered more than so many times what it runs at once, the coordinator orders no more of it."""

Input = (
    node_effects.NodeInput
    | Result
    | StartsWaited
    | Announce
    | Finished
    | AboutToAct
    | SetAttribute
    | ClosedPorts
    | Owned
    | Taken
    | node_effects.MayStartAgain
    | CameUp
    | WentDown
    | IsStopping
    | Ended
)


class Controller:
    """See the module. `step` applies one input; effects for the executor and the failover IPs are among its own."""

    def __init__(self, identity: Identity, replica: ReplicatedCib) -> None:
        self.identity = identity
        self.managers = managers = PresentManagers(identity.id, names={identity.id: identity.name})
        self._replica = replica
        self._operations = LocalOperations()
        self._answers = answers = PendingAnswers()
        self._confirmations = confirmations = JournalConfirmations(managers, replica)
        self._out = out = OutgoingMessages(identity.name, managers, answers, confirmations)
        self.lifecycle = NodeLifecycle(
            identity.id, identity.name, managers, replica, out, is_node_started=identity.is_node_started
        )
        scheduler = SchedulerRequests(identity.name, identity.cluster_name, managers, replica, out)
        self._driver = driver = TransitionDriver(identity.boot, managers, replica, answers, out, scheduler)
        self._role = role = CoordinatorChoice(identity.cluster_name, managers, replica, answers, out, driver)
        self._tool_requests = ToolRequests(identity, managers, replica, answers, out, driver.fencing, scheduler)
        self._openstack = OpenstackUpdates(identity, managers)
        self._remote = remote = RemoteReports(managers, replica, out)
        self._agreed = agreed = AgreedMessages(
            identity,
            managers,
            replica,
            answers,
            confirmations,
            out,
            scheduler,
            self._operations,
            driver,
            role,
            self.lifecycle,
            remote,
        )
        self._views = ViewChanges(managers, replica, answers, confirmations, out, driver, role, agreed, self.lifecycle)

    def step(self, now: node_effects.Now, event: Input) -> tuple[Effect, ...]:
        """Apply one input; returns the effects in order."""
        if self.lifecycle.is_over:
            return ()
        self._out.now = now
        self._take(event)
        self._tool_requests.resume()
        self._tell_own_clock(now)
        if self._confirmations.is_due and not self._out.is_leaving and not self.lifecycle.is_over:
            self._confirmations.sent(self._out.send(None))
        if self._answers.waits_for_journals:
            self._out.answer(self._answers.confirmed(now.us, self._confirmations.verdict), confirms=True)
        said = event.event if isinstance(event, node_effects.EngineSaid) else None
        if not isinstance(said, MembershipConfirmed | Stable | Congested):
            self._out.add(*self._openstack.refresh(now.us, self.cib, self._out.propose, self._driver.waiting_for_cloud))
            self._driver.release_starts()
        return self._out.take()

    @property
    def cib(self) -> Cib:
        """This node's document."""
        return self._replica.cib

    @property
    def is_synced(self) -> bool:
        """Whether this node's document is the agreed one of its view."""
        return self._replica.is_synced

    @property
    def is_enough(self) -> bool:
        """Whether enough members take part in that agreement (ReplicatedCib.is_enough)."""
        return self._replica.is_enough

    @property
    def coordinates(self) -> bool:
        """Whether this node coordinates the view."""
        return self._role.is_ours

    def check(self) -> None:
        """Assert the invariants of the parts."""
        self.managers.check()
        self._answers.check()
        self._confirmations.check()
        self._agreed.check()
        self._driver.check()

    def _take(self, event: Input) -> None:
        match event:
            case node_effects.EngineSaid(said):
                self._engine_said(said)
            case node_effects.EngineLost(reason):
                self._views.engine_lost(reason)
            case node_effects.Asked() | node_effects.HungUp():
                self._asked(event)
            case node_effects.PlanMade():
                self._driver.plan_made(event)
            case Result() | StartsWaited():
                self._executor_said(event)
            case CameUp() | WentDown() | IsStopping() | Ended():
                self._remote.heard(event)
            case Finished() | AboutToAct():
                self._fencing_said(event)
            case ClosedPorts() | Owned() | Taken():
                self._driver.cloud_said(event)
            case Announce() | SetAttribute() | node_effects.WatcherSeen():
                self._learned(event)
            case node_effects.MayStartAgain(resource, reason):
                self._forget_failed_start(resource, reason)
            case TimerFired(timer):
                self._timer_fired(timer)
            case node_effects.DiskFailed() | node_effects.DiskWorks():
                self._disk_changed(event)
            case node_effects.Terminate():
                self.lifecycle.terminate()
            case _:
                raise AssertionError(f"not the controller's: {event!r}")

    def _tell_own_clock(self, now: node_effects.Now) -> None:
        """By a change that changes nothing, which every release takes."""
        node, clocks = self.identity.id, self.managers.clocks
        if self._replica.is_synced and not self.lifecycle.is_over and clocks.is_due(now, node):
            clocks.told(now, node, now.wall_s, is_own=True)
            self._out.propose((status_records.same_node(node, self.identity.name),), expected=True)

    def _disk_changed(self, event: node_effects.Disk) -> None:
        if isinstance(event, node_effects.DiskFailed):
            self._out.add(*self._confirmations.disk_failed(event))
            what, remedy = "the CIB's journal cannot be written: this node goes on without it", "crm cluster health; df; dmesg"
            self._out.log(error("controller.disk-failed", what, event.reason, remedy))
        else:
            self._confirmations.disk_works()
            self._agreed.step_cib(cib_effects.WriteDown(anew=True))
            self._out.log(notice("controller.disk-works", "the CIB's journal is written again"))

    def _learned(self, event: Announce | SetAttribute | node_effects.WatcherSeen) -> None:
        if isinstance(event, SetAttribute):
            self._agreed.attributes.checked(event.name, event.value)
        if self._replica.is_synced and (due := self._records_of(event)):
            self._out.propose(due)

    def _records_of(self, event: Announce | SetAttribute | node_effects.WatcherSeen) -> tuple[Operation, ...]:
        """What this node is in the cloud; a check's verdict about it, where the status does not have it; its watchdog."""
        if isinstance(event, node_effects.WatcherSeen):
            root, name = self.cib.root, self.identity.name
            seen = status_records.own_watchdog(root, name, event.resets_in_s)
            if not self._role.is_ours:
                return seen
            options = status_records.cluster_options(root, self.identity.cluster_name)
            return (*options, *status_records.watchdog(root, is_fed=event.is_there), *seen)
        if isinstance(event, Announce):
            return self._openstack.announced(event)
        own, known = self.identity, cib_queries.transient_attribute(self.cib.root, self.identity.id, event.name)
        if (known or "") == event.value:
            return ()
        if not event.value:
            return (status_records.forget_attribute(own.id, event.name),)
        return (status_records.attribute(own.id, own.name, event.name, event.value),)

    def _asked(self, event: node_effects.Asked | node_effects.HungUp) -> None:
        if isinstance(event, node_effects.HungUp):
            self._answers.hung_up(event.connection)
            self._tool_requests.hung_up(event.connection)
            return
        self._tool_requests.asked(event)
        if self._tool_requests.wants_shutdown:
            self._tool_requests.wants_shutdown = False
            self.lifecycle.terminate()

    def _engine_said(self, said: object) -> None:
        match said:
            case Delivered(view, seq, sender, payload):
                self._agreed.delivered(view.seq, seq, sender, payload)
            case Stable(view, seq):
                self._answers.stable(self._out.now.us, view.seq, seq, is_agreed=self._replica.is_synced)
                self._agreed.stable(seq)
                if self._answers.waits_for_journals:
                    self._tool_requests.arm()
            case MembershipConfirmed():
                self._views.membership_confirmed()
            case ViewInstalled():
                self._views.view_installed(said)
            case QuorumChanged(quorum):
                self._views.quorum_changed(quorum)
            case ClientAbsent(_, _, node):
                self._views.manager_absent(node)
            case LostNodes():
                self._driver.nodes_lost(said)
            case Congested(congested, why):
                self._tool_requests.congestion = said if congested else None
                if congested and why:
                    self._out.answer(self._answers.stalled(said))

    def _fencing_said(self, event: Finished | AboutToAct) -> None:
        if isinstance(event, AboutToAct):
            self._agreed.fences(event.job.id)
        else:
            self._driver.fencing.finished(event.ran)

    def _executor_said(self, event: Result | StartsWaited) -> None:
        if isinstance(event, StartsWaited):
            self._agreed.starts_waited(event.requests)
        else:
            self._operation_completed(event)

    def _operation_completed(self, result: Result) -> None:
        """An operation of this node ended: keep it, and let everybody know."""
        if self._agreed.excuses(result):
            return
        result = node_orders.as_known(self.cib.root, self.identity.id, result)
        entries = self._operations.note(result, self.identity.name)
        report = node_orders.report_operation(self.identity.id, self.identity.name, result, entries)
        if report is not None:
            has_enough_to_do = self._operations.under_way > ENOUGH_ROUNDS * self.identity.at_a_time
            may_wait = has_enough_to_do and node_orders.is_ordinary(result)
            self._out.propose(report.operations, event=report.operation_ended, expected=True, may_wait=may_wait)

    def is_banned(self, resource: str) -> bool:
        """Whether a failed start keeps a resource away from this node, as far as is known now."""
        return not self._replica.is_synced or cib_queries.has_failed(self.cib.root, self.identity.id, resource, "start", "0")

    def was_fenced(self, remote_node: str) -> bool:
        """Whether a remote node was fenced and has not been connected since."""
        return cib_queries.was_fenced(self.cib.root, remote_node)

    def runs_elsewhere(self, resource: str) -> bool:
        """Whether another node of this cluster has an address."""
        return self._replica.is_synced and wanted_addresses.holder(self.cib.root, resource) not in ("", self.identity.name)

    def _forget_failed_start(self, resource: str, reason: str) -> None:
        """As `crm resource cleanup` does for this node: its cause is gone."""
        local = self.identity.id
        if not self._replica.is_synced or not cib_queries.has_failed(self.cib.root, local, resource, "start", "0"):
            return
        forgotten = (status_records.forget_history(local, resource), *action_requests.clear_failures(local, resource))
        self._out.propose(forgotten, order=Forget(((local, resource),)))
        self._out.log(notice("controller.may-start", f"{resource} may run on this node again: {reason}"))

    def _timer_fired(self, timer: str) -> None:
        match timer:
            case outgoing_messages.FLUSH:
                self._out.flush()
            case "answers":
                self._out.answer(self._answers.timed_out(self._out.now.us))
                self._out.answer(self._answers.confirmed(self._out.now.us, self._confirmations.verdict), confirms=True)
                if self._answers.asks(self._out.now.us) and self._replica.is_synced:
                    self._out.send(None, asks=True)
                self._tool_requests.arm()
            case "coordinator" | "fence-requests" | "prepare-plans":
                self._driver.timer_fired(timer)
            case "node":
                self._role.claim_if_due()
            case "cloud-wait" | "stop-wait" | "early-requests":
                pass  # which are looked at after every event


# ---- openstack updates -----------------------------------------------------------------------------------------------


Starting = tuple[tuple[str, str], ...]

MARK_CHARS = 8
MARK_AGAIN_US = 5 * US_PER_S
"""When the mark is written again, where it was lost on the way (a new view)."""


class OpenstackUpdates:
    """See the module."""

    def __init__(self, identity: Identity, managers: PresentManagers) -> None:
        self._identity = identity
        self._managers = managers
        self._last: Configured | None = None
        self._mark_at_us = 0
        self._unclouded: tuple[Cib, int] | None = None
        self._answered: tuple[object, ...] | None = None
        """All that the last answer depends on: most events change nothing of it."""

    def refresh(
        self,
        now_us: int,
        cib: Cib,
        propose: Callable[[tuple[Operation, ...]], None],
        starting: Starting = (),
    ) -> tuple[Configured, ...]:
        """What openstack/ is to know, where it does not know it already. `propose` writes the cluster's mark, where there is
        none; `starting` are (address, node) of starts that wait for the cloud."""
        if self._unclouded is not None and self._unclouded[0] is cib and self._unclouded[1] == cib.configurations:
            return ()
        root, quorum = cib.root, self._managers.quorum
        asked = (cib, cib.changes, quorum, self._managers.coordinator, starting)
        if asked == self._answered:
            return ()

        self._answered = asked
        # With half of the votes (two_node, a tie-breaker) the other half may act as well, unseen.
        is_sure = quorum is not None and quorum.quorate and (quorum.is_sole or 2 * quorum.votes > quorum.expected_votes)
        desired = wanted_addresses.read(root, is_sure=is_sure, starting=starting)
        self._unclouded = (cib, cib.configurations) if desired is None and self._last is None else None
        if self._unclouded is not None:
            return ()

        # Whoever may act without quorum (no-quorum-policy=ignore) has to update the cloud as well: the address is started here.
        may_act = quorum is not None and (quorum.quorate or cib_queries.starts_without_quorum(root))
        coordinates = self._managers.coordinator == self._identity.id and may_act
        if desired is not None and not wanted_addresses.option(root, wanted_addresses.ID):
            if coordinates:
                self._answered = None  # until the mark is there
            if coordinates and now_us >= self._mark_at_us:
                # The mark distinguishes this cluster's ports from those of another one that bears the same name.
                self._mark_at_us = now_us + MARK_AGAIN_US
                propose((status_records.properties([(wanted_addresses.ID, self._identity.boot.replace("-", "")[:MARK_CHARS])]),))
            coordinates = False

        now = Configured(desired, self._identity.name, coordinates)
        if now == self._last:
            return ()

        self._last = now if desired is not None else None
        return (now,)

    def announced(self, event: Announce) -> tuple[Operation, ...]:
        """The records of what this node is in the cloud."""
        given = {PORTS_ATTRIBUTE: write_nics(event.identity.nics)}
        if event.identity.server:
            given[SERVER_ATTRIBUTE] = event.identity.server
        return status_records.node_attributes(self._identity.id, self._identity.name, given)
