"""What this node alone knows, and writes again when the CIB was replaced by that of another partition."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.node_attributes import CALM_FROM
from standfast.base.operations import Rc, Request
from standfast.base.report import Refused, notice, warning
from standfast.cib.change_format import Change, Operation, OpKind
from standfast.cib.cib_document import Cib, compact_xml, parse_xml
from standfast.cib.cib_effects import KeepDropped, Past, Reapplied
from standfast.cib.document_choice import way_back
from standfast.cib.merge_documents import Source, repeated
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.node_effects import Keep
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import CancelRecurring, Result
from standfast.scheduler.cluster_options import OUT_OF_CLUSTER

RESOURCES_MAX = 8192

SCORE = "master-"
"""How the node attribute begins in which an agent keeps the promotion score of its resource."""


class LocalOperations:
    """The truth behind this node's part of the status section: history entries by resource (executor/lrm_rsc_op.py). A manager
    that was restarted knows nothing, so its resources are probed.

    Invariant: an entry is here exactly from the order to run it until its resource is forgotten, or its recurring operation
    cancelled. One without a result is pending; otherwise a new coordinator would take the resource for stopped here, and start it
    elsewhere.
    """

    def __init__(self) -> None:
        self._entries: dict[str, dict[str, lrm_rsc_op.LrmRscOp]] = {}
        self._agents: dict[str, tuple[str, str, str]] = {}
        self._under_way: set[str] = set()

    @property
    def under_way(self) -> int:
        """How many operations were ordered and have not ended, those that wait for their turn included."""
        return len(self._under_way)

    @property
    def keys_under_way(self) -> frozenset[str]:
        """Their transition keys."""
        return frozenset(self._under_way)

    def begun(self, request: Request, node: str, now_s: int) -> None:
        """Keep what an operation that begins leaves until it has ended (`record-pending`)."""
        self._under_way.add(request.transition_key)
        self._keep(request, lrm_rsc_op.pending(request, node, now_s))

    def note(self, result: Result, node: str) -> tuple[lrm_rsc_op.LrmRscOp, ...]:
        """Keep what a result leaves; returns the new entries (none for what is not recorded)."""
        self._under_way.discard(result.request.transition_key)
        made = lrm_rsc_op.entries(result, node, result.metadata)
        self._keep(result.request, made)
        for ended in (lrm_rsc_op.cancelled_id(result), lrm_rsc_op.ended_failure_id(result)):
            if ended is not None:
                self._entries.get(result.request.resource, {}).pop(ended, None)
        return made

    def withdraw(self, request: Request) -> tuple[CancelRecurring, ...]:
        """An operation that was ordered is not begun any more. What it was to change is as it was, and is probed; returns as
        `forget` does."""
        self._under_way.discard(request.transition_key)
        return self.forget(request.resource)

    def _keep(self, request: Request, made: tuple[lrm_rsc_op.LrmRscOp, ...]) -> None:
        if made and (request.resource in self._entries or len(self._entries) < RESOURCES_MAX):
            kept = self._entries.setdefault(request.resource, {})
            for entry in made:  # to the end, where the CIB has it too: announced again, the history is the same text
                kept.pop(entry.id, None)
                kept[entry.id] = entry
            self._agents[request.resource] = agent_of(request)

    def forget(self, resource: str) -> tuple[CancelRecurring, ...]:
        """Forget a resource; returns what ends its recurring operations."""
        entries = self._entries.pop(resource, {})
        self._agents.pop(resource, None)
        repeated = [(e.get("operation") or "", int(e.get("interval") or 0)) for e in entries.values()]
        return tuple(CancelRecurring(resource, action, interval_ms, "") for action, interval_ms in repeated if interval_ms)

    def forget_unconfirmed(self) -> tuple[CancelRecurring, ...]:
        """Forget what a node that was apart (cut off, frozen, starved) cannot vouch for; returns as `forget` does.

        What failed last (no carrier, a lease that ran out in a freeze) says nothing about now, and a suspended address is not up.
        All else is known, and not probed: what depends on a resource of unknown state is stopped first, and a probe that finds a
        promoted Redis writes down that it is the primary, and no replica follows the one that took over.
        """
        doubtful = [name for name, entries in self._entries.items() if _failed_last(name, tuple(entries.values()))]
        for name, entries in self._entries.items():
            if name not in doubtful:
                entries.pop(f"{name}_last_failure_0", None)
        return tuple(cancel for name in doubtful for cancel in self.forget(name))

    def promoted(self) -> frozenset[str]:
        """The attributes with the scores of what is promoted here."""
        found = (name for name, entries in self._entries.items() if is_promoted(entries.get(f"{name}_last_0")))
        return frozenset(f"{SCORE}{name}" for name in found)

    def record(self, node: NodeId, name: str, resource: str) -> tuple[status_records.StatusChange, ...]:
        """What writes down anew what is known of one resource."""
        forgotten, entries = status_records.forget_history(node, resource), self._entries.get(resource)
        if not entries:
            return (forgotten,)
        record = status_records.HistoryRecord(node, name, resource, self._agents[resource], tuple(entries.values()))
        return (forgotten, record)

    def xml(self) -> str:
        """All lrm_resource elements."""
        return "".join(
            status_records.lrm_resource(name, self._agents[name], (e.xml() for e in entries.values()))
            for name, entries in self._entries.items()
            if entries
        )


def _failed_last(resource: str, entries: tuple[lrm_rsc_op.LrmRscOp, ...]) -> bool:
    """Whether the newest operation is that which failed: a failure stays in the history after the recovery."""
    failure = next((entry for entry in entries if entry.id == f"{resource}_last_failure_0"), None)
    return failure is not None and entries[-1].get("call-id") == failure.get("call-id")


def is_promoted(last: lrm_rsc_op.LrmRscOp | Element | None) -> bool:
    """Whether the last single operation left its resource promoted, or found it so."""
    ends = {("promote", str(int(Rc.OK))), ("monitor", str(int(Rc.RUNNING_PROMOTED)))}
    return last is not None and (last.get("operation"), last.get("rc-code")) in ends


def agent_of(request: Request) -> tuple[str, str, str]:
    """(class, provider, type)."""
    return request.agent.standard.value, request.agent.provider, request.agent.type


FAILURES = ("fail-count-", "last-failure-")
_OF_A_VIEW = (CALM_FROM, OUT_OF_CLUSTER, "shutdown")
"""What the cluster itself says anew in each view, where it still holds."""


class OwnAttributes:
    """This node's transient attributes (promotion scores, what `ping` has counted) while members agree on a document.

    The side that loses a node deletes its attributes, and that side's document may win. So the node writes its own again, as
    Pacemaker's attribute daemon does: without its score a healthy primary would be demoted because another host came back.

    What others have said of this node meanwhile counts (a primary says that a replica lacks data), except for what is promoted
    here. An old primary that was cut off says that of its successor until it is demoted (`overruled`).
    A node whose report comes late, because its disk is slow, is written off in the same way while the report is on its way.
    Invariant: what is kept is of the last document that had this node's own state.
    """

    def __init__(self, node: NodeId, name: str, operations: LocalOperations) -> None:
        self._node = node
        self._name = name
        self._operations = operations
        self._kept: Mapping[str, str] = {}
        self._is_written = False
        self._reported: dict[str, str] | None = None
        """What the document has had of them since this node sent its report, until that arrives."""
        self._scores: Mapping[str, str] = {}
        """As agents have last set them here."""
        self._verdicts: dict[str, str] = {}
        """What checks have last said here. That one was stopped ("") is said once, and may be lost while members agree. So it is
        kept until it has been heard."""

    def checked(self, name: str, verdict: str) -> None:
        self._verdicts[name] = verdict
        if self._reported is not None:
            self._reported[name] = verdict

    def heard(self, root: Element) -> None:
        """This node has changed the document."""
        if self._reported is not None:
            self._reported |= cib_queries.transient_attributes(root, self._node)
        if "" in self._verdicts.values():
            there = cib_queries.transient_attributes(root, self._node)
            self._verdicts = {name: verdict for name, verdict in self._verdicts.items() if verdict or name in there}

    def reported(self, root: Element) -> None:
        """This node sends its state, and relies on the attributes that the agreed document has."""
        self._reported = cib_queries.transient_attributes(root, self._node)

    def written(self, root: Element, *, is_late: bool) -> tuple[Operation, ...]:
        """The document has this node's own state. If that `is_late`, returns what writes the deleted attributes again."""
        there, reported = cib_queries.transient_attributes(root, self._node), self._reported if is_late else None
        void = (*_OF_A_VIEW, *FAILURES)
        lost = {key: value for key, value in (reported or {}).items() if value and key not in there and not key.startswith(void)}
        self._is_written, self._reported, self._kept = True, None, there | lost
        return tuple(operation for key, value in lost.items() for operation in self._anew(key, value))

    def is_state_lost(self, root: Element, change: bytes) -> bool:
        """After each change of the status: whether it took this node's own state away, as `cibadmin --replace -o status` does."""
        if not self._is_written:
            return False
        if self._node not in cib_queries.online(root):
            return True
        if b"transient_attributes" in change:
            self._kept = cib_queries.transient_attributes(root, self._node)
        return False

    def keep(self, root: Element) -> None:
        """The members are about to agree on a document: this may be the last look at ours."""
        if self._is_written and self._node in cib_queries.online(root):
            self._kept = cib_queries.transient_attributes(root, self._node)
        elif self._reported is not None:
            self._kept = {**self._reported, **self._kept}
        self._is_written, self._reported = False, None

    def missing(self, root: Element, *, forgets_failures: bool) -> tuple[Operation, ...]:
        """What the agreed document lacks of them. Who was apart `forgets_failures`."""
        there, promoted = cib_queries.transient_attributes(root, self._node), self._operations.promoted()
        void = (*_OF_A_VIEW, *(FAILURES if forgets_failures else ()))
        lacking = {
            key: value
            for key, value in self._kept.items()
            if key not in self._verdicts
            and not key.startswith(void)
            and (key not in there or (key in promoted and there[key] != value))
        }
        lacking |= {name: verdict for name, verdict in self._verdicts.items() if there.get(name, "") != verdict}
        return tuple(operation for key, value in lacking.items() for operation in self._anew(key, value))

    def _anew(self, key: str, value: str) -> tuple[Operation, ...]:
        forgotten = status_records.forget_attribute(self._node, key)
        return (forgotten, status_records.attribute(self._node, self._name, key, value)) if value else (forgotten,)

    def overruled(self, root: Element, change: bytes, *, is_mine: bool) -> tuple[Operation, ...]:
        """After each change: what takes back another node's word about something that is promoted here, and still there, too."""
        if SCORE.encode() not in change:
            return ()
        there = cib_queries.transient_attributes(root, self._node)
        if is_mine:
            self._scores = {key: value for key, value in there.items() if key.startswith(SCORE)}
            return ()
        return tuple(
            status_records.attribute(self._node, self._name, key, self._scores[key])
            for key in sorted(self._operations.promoted() & self._scores.keys())
            if there.get(key) != self._scores[key] and self._has_rival(root, key.removeprefix(SCORE))
        )

    def _has_rival(self, root: Element, resource: str) -> bool:
        path = f"lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op[@id='{resource}_last_0']"
        others = (state for state in root.iterfind("status/node_state[@crmd='online']") if state.get("id") != str(self._node))
        last = [entry for state in others for entry in state.iterfind(path)]
        return any(is_promoted(entry) or (entry.get("operation"), entry.get("op-status")) == ("demote", "-1") for entry in last)


@dataclass(frozen=True, slots=True)
class _Known:
    """What a document says of one remote node: its attributes, and which of them are scores of what is promoted there."""

    attributes: Mapping[str, str]
    promoted: frozenset[str]


NOTHING = _Known({}, frozenset())


class RemoteAttributes:
    """The same for remote nodes, whose attributes are written again by the member that has the connection.

    Nobody deletes them when a member is lost, so the winning document may have those from before the cut. This side's changes
    since then are written again, unless the others have changed the same attribute. Of what is promoted there, this side knows
    better.
    Invariant: the comparison is with the last document that this node and those it meets had in common.
    """

    def __init__(self) -> None:
        self._kept: Mapping[str, _Known] = {}
        self._common: Mapping[str, _Known] | None = None
        """From before the first of those was lost that are not here yet; None while nobody is."""
        self._has_met = False

    def keep(self, root: Element, *, is_parted: bool) -> None:
        """The members are about to agree on a document: this may be the last look at ours. `is_parted`: somebody was lost."""
        if self._has_met:
            self._common, self._has_met = None, False
        states = root.iterfind("status/node_state[@remote_node='true']")
        self._kept = {state.get("id", ""): _known(root, state) for state in states}
        if is_parted and self._common is None:
            self._common = self._kept

    def agreed(self, *, has_met: bool) -> None:
        """The members agree, and some of them `has_met` others: the next one that is lost has this document."""
        self._has_met |= has_met

    def missing(self, root: Element, node: str) -> Iterator[Operation]:
        """What the agreed document lacks of a remote node whose connection is here, and was before."""
        kept, there = self._kept.get(node, NOTHING), cib_queries.transient_attributes(root, node)
        common = (self._common or {}).get(node, NOTHING).attributes
        for key, value in kept.attributes.items():
            is_ours = key not in there or key in kept.promoted or there[key] == common.get(key)
            if is_ours and value != there.get(key) and not key.startswith(FAILURES):
                yield status_records.forget_attribute(node, key)
                yield status_records.attribute(node, node, key, value)
        for key, value in there.items():
            if key not in kept.attributes and value == common.get(key):
                yield status_records.forget_attribute(node, key)


def _known(root: Element, state: Element) -> _Known:
    promoted = (
        f"{SCORE}{name}"
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource")
        if (name := resource.get("id", "")) and is_promoted(resource.find(f"lrm_rsc_op[@id='{name}_last_0']"))
    )
    return _Known(cib_queries.transient_attributes(root, state.get("id", "")), frozenset(promoted))


ATTEMPTS_MAX = 16
"""Each is void where somebody else changed the configuration in the same moment."""


class RepeatedChanges:
    """Keeps a configuration that gave way, and repeats its changes if only an older manager prevented the merge.

    Then one document survives whole (cib/document_choice.py). A node that gave way and knows the common ancestor merges by
    itself, and asks for the result as a person would, which every release understands. The journal holds what is still due.
    Invariant (`check`): at most one such change is on its way, and none without something to repeat.
    """

    def __init__(
        self,
        name: str,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        step: Callable[[Reapplied], None],
    ) -> None:
        """`step` steps the replica, and performs its effects."""
        self._name = name
        self._managers = managers
        self._replica = replica
        self._out = out
        self._step = step
        self._number = 0
        self._attempts = 0

    def gave_way(self, dropped: KeepDropped) -> None:
        name = f"cib-{dropped.version}-{self._out.now.wall_s}.xml"
        self._out.add(Keep(name, dropped.xml))
        own, kept = f"the configuration {dropped.version} of this node", f"it is kept as dropped/{name} in the state folder"
        if dropped.is_behind:
            self._out.log(notice("controller.behind", f"{own} was out of date, and has caught up", kept))
        else:
            report = warning("controller.dropped", f"{own} was replaced by the cluster's", dropped.reason, kept)
            self._out.log(self._managers.named(report))
        self._number = self._attempts = 0

    def send(self) -> None:
        """The members have agreed on a document, or the last attempt was void: ask for what is missing in it."""
        self._number = 0
        if not self._replica.overwritten or not self._replica.is_synced:
            return
        cib, due, self._attempts = self._replica.cib, self._replica.overwritten[0], self._attempts + 1
        merged = repeated(cib, self._managers.name(NodeId(due.owner)), due.common, Source(self._oldest(), Past(), self._name))
        if merged is None:
            self._next()
            return
        if self._attempts > ATTEMPTS_MAX:
            self._give_up("other changes to the configuration kept interfering")
            return
        operation = Operation(OpKind.REPLACE, "configuration", xml=compact_xml(merged).decode())
        change = Change((operation,), self._out.origin())
        try:
            self._number = self._out.send(change, base=f"{cib.version.admin_epoch}.{cib.version.epoch}")
        except Refused as refusal:
            self._give_up(str(refusal))

    def was_void(self, number: int) -> None:
        """The message was made for another configuration than the present one."""
        if number == self._number:
            self.send()

    def was_refused(self, number: int, refusal: Refused) -> None:
        """Its change breaks a rule."""
        if number == self._number:
            self._give_up(str(refusal))

    def was_made(self, number: int) -> None:
        """Its change is in the configuration."""
        if number == self._number:
            what = "the changes made on this node during the split have been reapplied"
            self._out.log(notice("controller.repeated", what, "a node with an older release had overwritten them"))
            self._next()

    def _oldest(self) -> Cib:
        return Cib(parse_xml(self._replica.overwritten[0].xml, "cib"))

    def _give_up(self, why: str) -> None:
        what = f"the changes made on {self._name} during the split could not be reapplied"
        self._out.log(warning("controller.not-repeated", what, why, way_back(self._oldest().version)))
        self._next()

    def _next(self) -> None:
        self._attempts = 0
        self._step(Reapplied())
        self.send()

    def check(self) -> None:
        assert self._replica.overwritten or not self._number
