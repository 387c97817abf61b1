"""The role of this node: coordinator or not, serving or leaving.

Which node coordinates: the present member with the lowest id, once no other member is waited for. There is no election.

Owns: that rule, when this node announces it, and what follows when another one does. Does not own: who takes part
(present_managers.py), what a coordinator does (coordinator.py).

The life cycle of a node: SERVING until asked to stop, STOPPING while its resources leave, OVER. It never goes back.

Owns: what is done when a node ends: asked to stop, fenced, its disk failed, its engine gone. Does not own: moving
the resources away (the scheduler does that for a node whose `shutdown` attribute is set).
Invariants: after `Stop` nothing goes out any more; however often this node is asked to stop, it does not leave while others would
start what still runs here; what is unmanaged stays up, unless this node was fenced.
"""

from __future__ import annotations

from enum import Enum, auto

from standfast.agents.ip.ip_effects import LeaveUp, Revoked
from standfast.base.effects import SetTimer
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.releases import LOWEST
from standfast.base.report import Report, error, notice, warning
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.manager_messages import AwaitSettled, ManagerPresent, NewCoordinator
from standfast.controller.node_effects import Stop, ToEngine
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.pending_answers import PendingAnswers
from standfast.controller.present_managers import PresentManagers, Release
from standfast.controller.transition_driver import TransitionDriver
from standfast.engine.engine_contract import Leave

GRACE_US = 1_500 * US_PER_MS
"""How long members of a new view are waited for that have not sent ManagerPresent; then the lowest goes on without them."""


class CoordinatorChoice:
    """See the module."""

    def __init__(
        self,
        cluster_name: str,
        managers: PresentManagers,
        replica: ReplicatedCib,
        answers: PendingAnswers,
        out: OutgoingMessages,
        driver: TransitionDriver,
    ) -> None:
        self._cluster_name = cluster_name
        self._managers = managers
        self._replica = replica
        self._answers = answers
        self._out = out
        self._driver = driver

    @property
    def is_ours(self) -> bool:
        """Whether this node coordinates the view."""
        return self._managers.coordinator == self._managers.local

    @property
    def is_due(self) -> bool:
        """Whether this node is to coordinate: it is the lowest that is present, and nobody is waited for any more."""
        managers = self._managers
        if managers.view is None or managers.coordinator is not None:
            return False
        is_lowest = managers.present[:1] == (managers.local,)
        return is_lowest and (not self._awaited or self._out.now.us >= self._grace_ends_us)

    @property
    def _awaited(self) -> bool:
        """Whether a member is missing whose manager may be there."""
        return not set(self._managers.missing) <= set(self._replica.absent)

    @property
    def _grace_ends_us(self) -> int:
        return self._managers.since_us + GRACE_US

    def manager_present(self, sender: NodeId, present: ManagerPresent) -> None:
        """A manager takes part from here on. On Corosync or etcd, no engine has refused one that is too old."""
        if present.level < LOWEST:
            what = f"the manager on {present.name} takes no part: it runs release 0.1.0"
            remedy = "stop the cluster there, install the release of the other nodes, and start it again"
            self._out.log(error("controller.old-release", what, "0.1.0 works beside 0.2.0 and 0.3.0 only", remedy))
            return
        release = Release(present.level, present.release)
        self._managers.arrived(sender, present.name, release, present.at_a_time, present.start, present.came_with)
        if sender == self._managers.coordinator:
            self._managers.coordinator = None  # it was restarted, and does not know that it coordinated
        if self.is_ours:
            self.claim()
        self.claim_if_due()

    def claim_if_due(self) -> None:
        """Coordinate, if it is this node's turn; else look again when the others have had their time to come."""
        if self.is_due:
            self.claim()
        elif (
            self._managers.view is not None
            and self._managers.coordinator is None
            and self._awaited
            and self._out.now.us < self._grace_ends_us
        ):
            # Once the grace is over it is for the lowest that is present; whoever waits for it hears of it, and needs no timer.
            self._out.add(SetTimer(self._grace_ends_us, "node"))

    def claim(self) -> None:
        """Announce that this node coordinates (or still does), and record who is absent."""
        if not (self.is_ours or self.is_due):
            return
        self._out.propose(
            status_records.membership(self._replica.cib.root, self._managers, self._cluster_name),
            event=NewCoordinator(self._managers.present),
            expected=True,
        )

    def coordinator_changed(self, sender: NodeId) -> None:
        """A node announced that it coordinates."""
        before = self._managers.coordinator
        self._managers.coordinates(sender)
        if self.is_ours:
            self._driver.became_coordinator(is_new=before != sender)
        else:  # another one may have taken it over: its waiting time was over before this node reported
            self._driver.lost_coordination()
        if before != self._managers.coordinator:
            self._driver.fencing.ask_again()
            for token in self._answers.open_questions:
                self._out.propose(event=AwaitSettled(token))


# ---- node lifecycle --------------------------------------------------------------------------------------------------


EXIT_FATAL = EXIT_CONFIG
"""The supervisor does not start the manager again after this exit code (supervisor.NO_RESTART, and the units)."""


class LifecycleState(Enum):
    """The three states, passed in this order only."""

    SERVING = auto()
    STOPPING = auto()
    OVER = auto()


class NodeLifecycle:
    """See the module."""

    def __init__(
        self,
        node: NodeId,
        name: str,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        *,
        is_node_started: bool,
    ) -> None:
        """`is_node_started`: an earlier manager has left services running."""
        self.state = LifecycleState.SERVING
        self._node = node
        self._name = name
        self._managers = managers
        self._replica = replica
        self._out = out
        self._may_run_services = is_node_started
        self._asked_s = 0
        """When it was asked to stop (wall clock)."""

    @property
    def is_over(self) -> bool:
        """Whether nothing may go out any more."""
        return self.state is LifecycleState.OVER

    def terminate(self) -> None:
        """Asked to stop: the resources leave first. Where no other node is there to take them, it stops at once when it is asked
        again, and outside the cluster the first time. After a stop that failed there is nothing to wait for: asked again, it
        stops, too."""
        again = self.state is LifecycleState.STOPPING
        self._stopping()
        view = self._managers.view
        is_alone = view is None or len(view.members) == 1
        if view is None or (is_alone and again) or not (self._replica.is_synced or self._may_run_services):
            self.leave()
            return
        if again and (failed := cib_queries.failed_stops(self._replica.cib.root, self._node)):
            what, why = f"stopping although {', '.join(failed)} may still run here", "the stop failed"
            self._out.log(
                warning("controller.stopped-regardless", what, why, "look for its processes before it starts elsewhere")
            )
            self.leave()
            return
        if again:
            what = "still stopping: what runs here has to stop before another node starts it"
            self._out.log(notice("controller.still-stopping", what, "", "crm status shows what is awaited"))
        else:
            self._out.log(notice("controller.stopping", "stopping: resources leave this node first"))
            self._asked_s = self._out.now.wall_s
        if self._replica.is_synced:
            self._ask_to_leave()

    def agreed(self) -> None:
        """The members have agreed on a document: a request to leave that was on its way may be void, or not be in it."""
        self._may_run_services = True
        if self.state is LifecycleState.STOPPING:
            self._ask_to_leave()

    def _ask_to_leave(self) -> None:
        self._out.propose((status_records.attribute(self._node, self._name, "shutdown", str(self._asked_s)),))

    def leave(self) -> None:
        """Nothing that is managed runs here any more: leave the cluster."""
        self._stopping()
        self._let_go("this node leaves the cluster")
        self._leave_engine()
        self._end(0, notice("controller.stopped", "stopped"))

    def engine_lost(self) -> None:
        """The cluster layer is gone: a node that is stopping need not wait for it."""
        if self.state is LifecycleState.STOPPING:
            self._let_go("this node has left the cluster")
            self._end(0, notice("controller.stopped", "stopped; the engine went first"))

    def was_fenced(self) -> None:
        """The others consider this node fenced, and it is not: they take over its resources (fence-reaction=stop)."""
        self._out.add(Revoked("the cluster has fenced this node"), ToEngine(Leave()))
        remedy = "make sure that the fencing device really cuts this host off, then start the node again"
        report = error("controller.fenced", "this node was fenced, says its device, and is still alive", "", remedy)
        self._end(EXIT_FATAL, report)

    def _stopping(self) -> None:
        if self.state is LifecycleState.SERVING:
            self.state = LifecycleState.STOPPING

    def _let_go(self, reason: str) -> None:
        """Of the failover IPs that another node may take. What is unmanaged none would start."""
        if unmanaged := cib_queries.unmanaged(self._replica.cib.root, self._node):
            self._out.add(LeaveUp(unmanaged))
        self._out.add(Revoked(reason))

    def _leave_engine(self) -> None:
        self._out.flush()
        if self._managers.view is not None:
            self._out.add(ToEngine(Leave()))

    def _end(self, code: int, report: Report) -> None:
        self._out.log(report)
        self._out.add(Stop(code, report))
        self.state = LifecycleState.OVER
