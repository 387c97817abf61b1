"""Orders to this node and to the remote nodes behind it, and what all nodes are told about their results."""

from __future__ import annotations

from dataclasses import replace

from lxml.etree import _Element as Element

from standfast.base.agent_names import CONNECTION, FAILOVER_IP
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.operations import STARTS, OpStatus, Rc, Request
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.manager_messages import Cancel, Execute, Forget, OperationEnded, RemoteOperationEnded
from standfast.controller.node_effects import Asked
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.own_status import RemoteAttributes
from standfast.controller.present_managers import PresentManagers
from standfast.controller.status_records import NodeKey, StatusChange
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import CancelRecurring, Result
from standfast.fencing.fencing_effects import Go
from standfast.remote.remote_effects import (
    AnswerShutdown,
    CameUp,
    Ended,
    ForgetHistory,
    IsStopping,
    OrderRemotely,
    Serve,
    TellAgain,
    WentDown,
)
from standfast.remote.tool_sessions import AskManager
from standfast.scheduler.unpack.history_entries import read_history

Order = Request | OrderRemotely | Go


@dataclass(slots=True)
class _Asked:
    """Orders that wait for this node's message `number`, which has the place `seq` in the view once it has come back."""

    number: int
    orders: tuple[Order, ...]
    seq: int | None = None


class ConfirmedOrders:
    """An order that could do harm if it were old waits for a sign that the others still count this node in.

    A host that was frozen finds old orders among its messages. Meanwhile the others have moved on: they run the service, they
    have the connection to the remote node, and the host that was to be fenced is back. Its clock may have been frozen too, so it
    can't tell an order's age. So it sends a message itself and obeys when that has come back, since another view takes nothing
    from it:

        order delivered -> an empty message is sent -> delivered (and held by all, if this node orders the messages) -> obeyed

    That is one round trip for starts, for everything on a remote node, and each time a device is about to fence. An address is no
    exception, although its keeper probes first: on an overcommitted host, answers come later than it waits. When the view ends,
    or the others take this manager for lost, what waits is void and the coordinator makes another plan.

    Invariant (`check`): orders for one thing keep their sequence, so what follows a waiting order waits too. Nothing waits
    without a message that was sent, or is sent before this step ends.
    """

    def __init__(self, managers: PresentManagers, out: OutgoingMessages) -> None:
        self._managers = managers
        self._out = out
        self._new: list[Order] = []
        self._asked: list[_Asked] = []
        self._stable = 0

    def take(self, order: Order) -> None:
        """Obey now, or once `ask` has been called and answered."""
        if not _could_harm(order) and _thing(order) not in {_thing(each) for each in self._waiting()}:
            self._out.add(order)
            return
        self._new.append(order)

    def _waiting(self) -> tuple[Order, ...]:
        return (*(order for asked in self._asked for order in asked.orders), *self._new)

    def ask(self) -> None:
        """Send the message that the new ones wait for. Called once for all that was ordered together."""
        if self._new:
            orders, self._new = tuple(self._new), []
            self._asked.append(_Asked(self._out.send_sign(), orders))

    def delivered(self, seq: int, number: int) -> None:
        """This node's message of that number has come back, and has this place in the view."""
        for asked in self._asked:
            if asked.seq is None and asked.number <= number:
                asked.seq = seq
        self._release()

    def stable(self, seq: int) -> None:
        """Every member holds all messages up to this place."""
        self._stable = max(self._stable, seq)
        self._release()

    def void(self) -> tuple[Order, ...]:
        """The others have gone on without this node, or in another view; returns what waited."""
        void = self._waiting()
        self._asked.clear()
        self._new.clear()
        self._stable = 0
        return void

    def _release(self) -> None:
        while self._asked and self._is_confirmed(self._asked[0].seq):
            self._out.add(*self._asked.pop(0).orders)

    def _is_confirmed(self, seq: int | None) -> bool:
        if seq is None or self._managers.view is None:
            return False
        return seq <= self._stable or self._managers.view.id.coordinator != self._managers.local

    def check(self) -> None:
        assert not self._new
        first = {_thing(order): order for order in reversed(self._waiting())}
        assert all(_could_harm(order) for order in first.values())


def _could_harm(order: Order) -> bool:
    """Whether it could if it were old."""
    if not isinstance(order, Request):
        return True
    return order.action in STARTS or (order.agent.parts == CONNECTION and order.action == "stop")


def _thing(order: Order) -> tuple[str, str]:
    """What keeps the order of what is done to it: a resource here, a remote node, a fencing."""
    match order:
        case Request():
            return "resource", order.resource
        case OrderRemotely(node):
            return "node", node
        case Go(job):
            return "fencing", job


@dataclass(frozen=True, slots=True)
class OperationReport:
    """One message's content."""

    operations: tuple[StatusChange, ...]
    operation_ended: OperationEnded


def is_ordinary(result: Result) -> bool:
    """Whether nobody is in a hurry to know: neither a failure, which is to be recovered, nor about a failover IP."""
    return not lrm_rsc_op.has_failed(result) and result.request.agent.parts != FAILOVER_IP


def as_known(root: Element, place: NodeKey, result: Result) -> Result:
    """What is to be told of a result from the node `place`.

    A probe that stays unanswered (executor/operation_queues.py) is recorded as a failure, as in Pacemaker: the resource may be
    active there, and is stopped before it starts anywhere. If it runs on another node, that would stop it there too, so the probe
    counts as cancelled and the next plan asks again. This does not apply to instances of a clone, which run on several nodes.
    """
    request = result.request
    is_unanswered = result.status in (OpStatus.TIMEOUT, OpStatus.ERROR) and result.rc == Rc.UNKNOWN_ERROR
    if (
        not (request.is_probe and is_unanswered)
        or "clone" in dict(request.meta)
        or not _runs_elsewhere(root, place, request.resource)
    ):
        return result
    return replace(result, status=OpStatus.CANCELLED)


def _runs_elsewhere(root: Element, place: NodeKey, resource: str) -> bool:
    for state in root.iterfind("status/node_state"):
        if state.get("id") == str(place) or state.get("crmd") == "offline":
            continue
        for element in state.iterfind("lrm/lrm_resources/lrm_resource"):
            if element.get("id") == resource:
                began, stopped = read_history(element).active_range
                if began > stopped:
                    return True
    return False


def report_operation(
    node: NodeId, name: str, result: Result, entries: tuple[lrm_rsc_op.LrmRscOp, ...], remote: str = ""
) -> OperationReport | None:
    """`entries` is what own_status.py keeps of it; `remote` is the remote node where it ran, to which `node` has the
    connection. None when nobody waits for it."""
    request = result.request
    key, where, place = request.transition_key, (node, request.resource), remote or node
    if result.status is not OpStatus.CANCELLED:
        record = status_records.HistoryRecord(place, name, request.resource, request.agent.parts, entries)
        rc, status = result.rc, int(result.status)
        changes: tuple[StatusChange, ...] = (record,) if entries else ()
        if (over := lrm_rsc_op.ended_failure_id(result)) is not None:
            changes += (status_records.forget_entry(place, request.resource, over),)
        return OperationReport(
            changes, OperationEnded(*where, request.action, request.interval_ms, key, rc, status, result.reason)
        )
    if not key:
        return None
    if request.interval_ms:  # a recurring operation, which ended because it was asked to
        note = OperationEnded(*where, "cancel", request.interval_ms, key, lrm_rsc_op.expected_rc(key), int(OpStatus.DONE), "")
        return OperationReport((status_records.forget_entry(place, request.resource, request.key),), note)

    # a single one that a stop made pointless
    return OperationReport((), OperationEnded(*where, request.action, 0, key, result.rc, int(OpStatus.CANCELLED), result.reason))


NOBODY = 65534
"""The number of a user who has none on this host."""


def remote_asked(question: AskManager, admin_gid: int | None) -> Asked:
    """A request for a command on a remote host, whose daemon admits root and the group haclient only. It has a connection below
    zero, apart from those of the tools here; its Answer goes back as ToolAnswered."""
    is_root = question.user == "root"
    who = (0 if is_root else NOBODY, admin_gid or 0)
    request = {"id": question.number, **question.request}
    return Asked(-question.number, *who, request, question.user, () if is_root else ("haclient",))


class RemoteReports:
    """The records and events that follow from what happens to this node's connections, and behind them. Invariant: orders are
    taken only after the record that a remote node is up was proposed, and in the same view."""

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self.has_missed = False
        """Whether something that this node said was not heard, or something that it was ordered is void."""
        self._attributes = RemoteAttributes()

    # ---- from this node's connections --------------------------------------------------------------------------------

    def heard(self, event: CameUp | WentDown | IsStopping | Ended) -> None:
        """Something happened to a connection of this node, or behind it."""
        root = self._replica.cib.root
        if self._managers.view is None and not isinstance(event, IsStopping):
            self.has_missed = True
            return

        match event:
            case CameUp(node, is_new, again):
                # The present plan assumes nothing of a node that it has never seen; of any other its history.
                is_known = status_records.has_history(root, node)
                attributes = self._attributes.missing(root, node) if again and not is_new else ()
                self._out.propose((*status_records.remote_came_up(node, is_new=is_new), *attributes), expected=not is_known)
                self._out.add(Serve(node, cib_queries.call_id_max(root, node) + 1))
            case WentDown(node):
                is_removed = not cib_queries.has_connection(root, node)
                self._out.propose(status_records.remote_went_down(node, is_removed=is_removed), expected=True)
            case IsStopping(node):
                is_ours = self._managers.view is not None and node not in cib_queries.unmanaged(root, self._managers.local)
                if is_ours:
                    stops = status_records.attribute(node, node, "shutdown", str(self._out.now.wall_s))
                    self._out.propose((stops,))
                self._out.add(AnswerShutdown(node, is_ours))
            case Ended():
                self._operation_ended(event)

    def _operation_ended(self, event: Ended) -> None:
        node = event.node
        result = as_known(self._replica.cib.root, node, event.result)
        entries = lrm_rsc_op.entries(result, node, result.metadata)
        report = report_operation(self._managers.local, node, result, entries, node)
        if report is not None:
            self._out.propose(report.operations, event=RemoteOperationEnded(node, report.operation_ended), expected=True)

    def agreeing(self) -> None:
        """The members are about to agree on a document."""
        view = self._managers.view
        self._attributes.keep(self._replica.cib.root, is_parted=view is None or bool(view.left))

    def agreed(self, *, replaced: bool) -> None:
        """The members agree on a document; `replaced`: it is another than this node had. Monitors that repeat begin anew where it
        may lack their last results: a service that failed meanwhile would stay as it is."""
        self._attributes.agreed(has_met=self._managers.is_meeting)
        if replaced or self.has_missed:
            self._tell_again()

    def missed(self) -> None:
        """Something that this node said is void."""
        self.has_missed = True
        if self._replica.is_synced:
            self._tell_again()

    def _tell_again(self) -> None:
        self.has_missed = False
        self._out.add(TellAgain())

    # ---- in total order ----------------------------------------------------------------------------------------------

    def order(self, remote: str, order: Execute | Cancel | Forget, orders: ConfirmedOrders) -> None:
        """A coordinator's order, or a person's to forget; `orders` pass it on."""
        local = self._managers.local
        match order:
            case Execute(target, request):
                if target == local:
                    orders.take(OrderRemotely(remote, request))
                operation = (request.resource, request.action, request.interval_ms)
                self._out.publish_operation(target, operation, remote, state="started")
            case Cancel(target, resource, action, interval_ms, key) if target == local:
                orders.take(OrderRemotely(remote, CancelRecurring(resource, action, interval_ms, key)))
            case Forget(histories):
                for _, resource in histories:
                    orders.take(OrderRemotely(remote, ForgetHistory(resource)))

    def ended(self, remote: str, note: OperationEnded) -> None:
        """An operation ended there. Of one that was lost with the connection nobody knows how it ended: that is told of the
        connection."""
        if note.status == OpStatus.CANCELLED:
            return
        operation = (note.resource, note.action, note.interval_ms)
        self._out.publish_operation(note.node, operation, remote, state="done", rc=note.rc, reason=note.reason)
