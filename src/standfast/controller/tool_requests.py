"""Requests of local tools, and what they may ask of the controller.

Owns: the preconditions of a request (a view, room for one more change). Does not own: the verbs (api_verbs.py), when a request is
answered (pending_answers.py), the node's life cycle: a request to shut down is only noted here (`wants_shutdown`).

Requests that came while the members of a new view were still agreeing on the CIB: they wait for that, not the person.

A node that joins, or whose manager starts, has the others agree anew, for a second or more on a busy host. A script that changes
the configuration just then is answered a moment later, as Pacemaker does.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.releases import NEWEST
from standfast.base.report import Refused, error
from standfast.cib.change_format import Change, Operation, Origin
from standfast.cib.cib_document import Cib
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import api_verbs
from standfast.controller.fencing_actions import FencingActions
from standfast.controller.manager_messages import AwaitSettled, FencingRequested, Forget, RemoteOrder
from standfast.controller.node_effects import Asked, AskPlan, Now
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.pending_answers import Asker, PendingAnswers, failure, not_taken, success
from standfast.controller.present_managers import PresentManagers
from standfast.controller.status_records import NodeKey
from standfast.controller.transition_driver import SchedulerRequests
from standfast.controller.verb_host import Author
from standfast.engine.engine_contract import Congested
from standfast.scheduler.decision import Plan


@dataclass(frozen=True, slots=True)
class Identity:
    """Who this node is. `boot` is new at each start of the manager; `standby_at_start` and `is_node_started` as in NodeSettings;
    it runs `at_a_time` operations at once, where the cluster's options do not say otherwise."""

    id: NodeId
    name: str
    boot: str
    cluster_name: str
    admin_gid: int | None = None
    standby_at_start: str = ""
    at_a_time: int = 0
    level: int = NEWEST
    is_node_started: bool = False


class _StillAgreeing(Refused):
    """There is a view, and its members do not hold one document yet."""


class ToolRequests:
    """See the module; it is the verbs' Host."""

    def __init__(
        self,
        identity: Identity,
        managers: PresentManagers,
        replica: ReplicatedCib,
        answers: PendingAnswers,
        out: OutgoingMessages,
        fencing: FencingActions,
        scheduler: SchedulerRequests,
    ) -> None:
        self.managers = managers
        self.congestion: Congested | None = None
        self.wants_shutdown = False
        self._early = EarlyRequests()
        self.fencing = fencing
        self._identity = identity
        self._replica = replica
        self._answers = answers
        self._out = out
        self._scheduler = scheduler

    def asked(self, event: Asked) -> None:
        """A request: it is answered now or later, and a bad one with what is wrong with it."""
        self._perform(event, may_wait=True)

    def resume(self) -> None:
        """After each event: carry out what has waited until the members agreed, and refuse what has waited too long."""
        for event in self._early.take(self.now.us, is_agreed=self._replica.is_synced):
            self._perform(event, may_wait=False)
            self._arm_early()

    def hung_up(self, connection: int) -> None:
        """A client has disconnected."""
        self._early.hung_up(connection)

    def _perform(self, event: Asked, *, may_wait: bool) -> None:
        asker = Asker(event.connection, event.request.get("id"))
        try:
            api_verbs.perform(self, asker, event, self._identity.admin_gid)
        except Refused as refusal:
            if may_wait and isinstance(refusal, _StillAgreeing) and self._early.keep(self.now.us, event):
                self._arm_early()
            else:
                self._out.answer([(asker.connection, failure(asker, refusal))])

    def _arm_early(self) -> None:
        at_us = self._early.next_us
        if at_us is not None:
            self._out.add(SetTimer(at_us, "early-requests"))

    def arm(self) -> None:
        """Have the first of those who wait answered when its time is up. Where that is over, on a busy host, the timer that was
        set for it fires next."""
        at_us = self._answers.next_timeout_us()
        if at_us is not None and at_us >= self.now.us:
            self._out.add(SetTimer(at_us, "answers"))

    # ---- what a verb may do --------------------------------------------------------------------------------------

    @property
    def cib(self) -> Cib:
        """This node's document."""
        return self._replica.cib

    @property
    def now(self) -> Now:
        """The time of the request."""
        return self._out.now

    def answer(self, asker: Asker, **fields: Any) -> None:
        """Answer at once."""
        self._out.answer([(asker.connection, success(asker, **fields))])

    def propose_for(
        self,
        asker: Asker,
        operations: tuple[Operation, ...],
        forgotten: tuple[tuple[NodeKey, str], ...],
        author: Author,
        answer: dict[str, Any],
        *,
        base: str = "",
    ) -> None:
        """A tool's change of the CIB; answered when it is stable and on enough disks. Raises Refused when there is no view."""
        self._need_view()
        if self.congestion is not None:
            if self.congestion.why:
                raise Refused(not_taken(self.congestion), exit_code=EXIT_DISCONNECTED)
            raise Refused(error("api.congested", "too much is on its way already", "", "try again in a moment"))

        origin = Origin(author.user, author.client, self._identity.name, self.now.wall_s, self.managers.level)
        own = tuple((node, resource) for node, resource in forgotten if not isinstance(node, str))
        number = self._out.send(Change(operations, origin), order=Forget(own) if own else None, base=base)
        for remote, resource in forgotten:
            if isinstance(remote, str):
                self._out.propose(order=RemoteOrder(remote, Forget(((NodeId(0), resource),))))
        self._answers.expect_change(number, asker, answer)

    def plan_for(self, asker: Asker, xml: bytes | None, render: Callable[[Plan], dict[str, Any]]) -> None:
        """A plan for a tool: of the live document, or of `xml`."""
        number = self._answers.expect_plan(asker, render)
        if xml is not None:
            self._out.add(AskPlan(number, self.now.wall_s, xml, connects=self.managers.connects))
        else:
            self._scheduler.ask(number, keep=False)

    def situation_for(self, asker: Asker, xml: bytes | None, render: Callable[[bytes], dict[str, Any]]) -> None:
        """The situation for a tool: of the live document, or of `xml`."""
        number = self._answers.expect_plan(asker, render)
        if xml is not None:
            self._out.add(AskPlan(number, self.now.wall_s, xml, only_situation=True, connects=self.managers.connects))
        else:
            self._scheduler.ask(number, keep=False, only_situation=True)

    def wait_for(self, asker: Asker, timeout_s: float) -> None:
        """Answer when nothing is under way any more, or when the time is up."""
        self._need_view()
        token = self._answers.expect_settled(self.now.us, asker, timeout_s)
        self._out.propose(event=AwaitSettled(token))
        self.arm()

    def follow(self, asker: Asker) -> None:
        """Send every event from now on."""
        self._out.answer(self._answers.follow(asker))

    def fence(self, asker: Asker, request: FencingRequested) -> None:
        """Have a node fenced, or taken as down; answered when it is over."""
        self._need_view()
        self.fencing.ask(asker, request)

    def forget_fencing(self, target: str) -> None:
        """Clean up the history of a target, or of all."""
        self._need_view()
        self.fencing.forget(target)

    def shut_down(self) -> None:
        """Orderly leave, as after a signal."""
        self.wants_shutdown = True

    def _need_view(self) -> None:
        if self.managers.view is not None and self._replica.is_synced:
            return
        kind = Refused if self.managers.view is None else _StillAgreeing
        raise kind(
            error(
                "controller.no-view",
                "this node is not in the cluster at the moment",
                "its engine does not run, or it is still agreeing with the others",
                "crm status shows when it is; corosync-cfgtool -s shows who is reachable",
            ),
            exit_code=EXIT_DISCONNECTED,
        )


# ---- early requests --------------------------------------------------------------------------------------------------


PATIENCE_US = 10 * US_PER_S
"""Tools wait longer than that for an answer."""

REQUESTS_MAX = 64


@dataclass(frozen=True, slots=True)
class _Early:
    until_us: int
    request: Asked


class EarlyRequests:
    """Invariant: at most REQUESTS_MAX, in the order in which they came, which is that of their ends."""

    def __init__(self) -> None:
        self._waiting: list[_Early] = []

    def keep(self, now_us: int, request: Asked) -> bool:
        """Let a request wait, if there is room."""
        if len(self._waiting) >= REQUESTS_MAX:
            return False
        self._waiting.append(_Early(now_us + PATIENCE_US, request))
        return True

    def hung_up(self, connection: int) -> None:
        """The client has disconnected: what it has asked for is not done any more."""
        self._waiting = [early for early in self._waiting if early.request.connection != connection]

    def take(self, now_us: int, *, is_agreed: bool) -> list[Asked]:
        """Those whose waiting is over: all of them once the members agree, else those who have waited long enough."""
        over = [early for early in self._waiting if is_agreed or early.until_us <= now_us]
        self._waiting = self._waiting[len(over) :]
        return [early.request for early in over]

    @property
    def next_us(self) -> int | None:
        """When the first of them has waited long enough."""
        return self._waiting[0].until_us if self._waiting else None

    def check(self) -> None:
        """The invariant."""
        ends = [early.until_us for early in self._waiting]
        assert len(ends) <= REQUESTS_MAX
        assert ends == sorted(ends)
