"""The events and effects of the fencing state machines, and the fencing history that every node keeps."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from enum import StrEnum

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.fencing_configuration import ParameterPairs
from standfast.base.operations import (
    AgentExited,
    KillAgent,
    RunAgent,
    SecretsAwaited,
)
from standfast.base.report import LogReport


class FencingPhase(StrEnum):
    """The state of a fencing operation, with the names that stonith_admin uses."""

    PENDING = "pending"
    FAILED = "failed"
    SUCCESS = "success"


@dataclass(frozen=True, slots=True)
class FencingJob:
    """A fencing job: one action of one fence device against `target`, to be run by one node.

    - `id` is new each time the job is assigned to a node.
    - `delay_ms` is added to the device's configured delay. A value of -1 means no delay at all.
    - `start` is the id of the cluster manager process on the target. The id changes when that process restarts.
    - `only_if_automatic` limits an `on` to agents whose meta-data marks that action as automatic. Other agents are unfit.
    """

    id: str
    device: str
    agent: str
    parameters: ParameterPairs
    target: str
    action: str
    timeout_ms: int
    delay_ms: int
    start: str = ""
    only_if_automatic: bool = False


@dataclass(frozen=True, slots=True)
class FencingJobResult:
    """The result of a fencing job.

    - `unfit`: the device has answered that it cannot fence the target, or it lacks the action.
    - `recalled`: the job was cancelled before the device acted.
    - `unfences`: the device cuts off access, for example to a disk, and restores it only after the target has rejoined.
    """

    job: str
    ok: bool
    reason: str = ""
    unfit: bool = False
    recalled: bool = False
    unfences: bool = False


@dataclass(frozen=True, slots=True)
class FencingRecord:
    """One fencing operation in the history. `client` on the node `origin` requested it, and the node `delegate` performed it.

    Times are wall-clock seconds. `start` identifies the manager process on the target node, and changes when that restarts.
    """

    id: str
    target: str
    action: str
    client: str
    origin: str
    phase: FencingPhase
    delegate: str = ""
    began_s: int = 0
    completed_s: int = 0
    reason: str = ""
    start: str = ""


# ---- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class FenceRequested:
    """A request to fence `target`. `action` is reboot, off or on. A duplicate request joins the one in progress.

    - `start` identifies the last known manager process on the target, or is "".
    - `who` identifies the requester, and is returned in FencingOperationEnded.
    - `may_lapse` means that the request is cancelled if the lost target rejoins before any device has acted.
    """

    target: str
    action: str
    who: str
    client: str
    origin: str
    delay_ms: int = 0
    timeout_ms: int = 0
    may_lapse: bool = False
    start: str = ""


@dataclass(frozen=True, slots=True)
class FencingJobResultReceived:
    """A node has reported the result of a fencing job."""

    node: str
    ran: FencingJobResult


@dataclass(frozen=True, slots=True)
class FencingExecutorNodesChanged:
    """The set of nodes that can run fencing jobs has changed.

    Unfinished jobs are sent again, because their messages may have been lost in the membership change. `late_members`
    cannot run jobs yet. They are in the cluster, and still have time to announce their managers.
    """

    present: tuple[str, ...]
    late_members: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class NodesRejoining:
    """These nodes are about to rejoin the cluster, so fencing jobs against them are cancelled if possible."""

    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NodeConfirmedDown:
    """An administrator has confirmed that `target` is down."""

    target: str


@dataclass(frozen=True, slots=True)
class RunFencingJob:
    """The coordinator asks this node to run a fencing job."""

    job: FencingJob


@dataclass(frozen=True, slots=True)
class CancelUnstartedFencingJob:
    """A request to cancel the attempts of a job that have not begun yet, including retries. An empty `job` means all jobs."""

    job: str
    reason: str


@dataclass(frozen=True, slots=True)
class FencingApproved:
    """The reply to RequestFencingApproval if the cluster still wants the fencing."""

    job: str


@dataclass(frozen=True, slots=True)
class FencingDenied:
    """The reply to RequestFencingApproval if the job must not proceed.

    If `may_reassign` is False, a new job for this node would be denied too. The job then fails instead of being cancelled.
    """

    job: str
    reason: str
    may_reassign: bool = True


RequestInput = (
    FenceRequested | FencingJobResultReceived | FencingExecutorNodesChanged | NodesRejoining | NodeConfirmedDown | TimerFired
)
RunnerInput = (
    RunFencingJob | CancelUnstartedFencingJob | FencingApproved | FencingDenied | AgentExited | SecretsAwaited | TimerFired
)

# ---- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class AssignFencingJob:
    """Ask `node` to run a fencing job."""

    node: str
    job: FencingJob


@dataclass(frozen=True, slots=True)
class CancelFencingJob:
    """Ask `node` to cancel a fencing job if it still can. The node reports the job's result either way."""

    node: str
    job: str
    reason: str


@dataclass(frozen=True, slots=True)
class FencingOperationBegan:
    """Announce to all nodes that a fencing operation has begun."""

    id: str
    want: FenceRequested


@dataclass(frozen=True, slots=True)
class FencingOperationEnded:
    """Effect: announce that a fencing operation has ended.

    - `who` identifies everyone who requested the operation.
    - `is_final` is True if a retry is pointless until something changes.
    - `lapsed` is True if the operation was cancelled, because the target rejoined before any device acted.
    - `is_busy` is True if another fencing operation must finish first.
    """

    id: str
    want: FenceRequested
    who: tuple[str, ...]
    ok: bool
    delegate: str
    reason: str
    is_final: bool = False
    lapsed: bool = False
    is_busy: bool = False


@dataclass(frozen=True, slots=True)
class RequestFencingApproval:
    """Ask whether the cluster still wants this fencing job, just before the device acts.

    The check is needed because this host may have been frozen for a long time since it received the job.
    """

    job: FencingJob


@dataclass(frozen=True, slots=True)
class FencingJobFinished:
    """Effect: report the result of a fencing job. A job that is received twice is not run again, but reported again."""

    ran: FencingJobResult


RequestEffect = AssignFencingJob | CancelFencingJob | FencingOperationBegan | FencingOperationEnded | SetTimer | LogReport
RunnerEffect = RequestFencingApproval | RunAgent | KillAgent | FencingJobFinished | SetTimer | LogReport


FENCING_RECORDS_MAX = 500
"""The maximum length of the fencing history, the same as Pacemaker's MAX_STONITH_HISTORY."""


class FencingHistory:
    """The history of fencing operations.

    Invariant (`check`): ids are unique, and there are at most FENCING_RECORDS_MAX records.
    """

    def __init__(self) -> None:
        self._records: dict[str, FencingRecord] = {}

    def add_or_update_record(self, record: FencingRecord) -> None:
        """Add or update a record. A finished record never becomes pending again, and the earliest start time is kept."""
        old = self._records.get(record.id)
        if old is not None and old.phase is not FencingPhase.PENDING and record.phase is FencingPhase.PENDING:
            return
        self._records[record.id] = record if old is None else replace(record, began_s=min(old.began_s, record.began_s))
        while len(self._records) > FENCING_RECORDS_MAX:
            del self._records[self._record_id_to_evict()]

    def merge(self, records: Iterable[FencingRecord]) -> None:
        """Merge in the records from another node's fencing history."""
        for record in records:
            self.add_or_update_record(record)

    def delete_finished_records(self, target: str = "") -> None:
        """Delete the finished records of `target`, or of all nodes if `target` is empty."""
        for record in list(self._records.values()):
            if target in ("", record.target) and record.phase is not FencingPhase.PENDING:
                del self._records[record.id]

    def records(self, target: str = "") -> tuple[FencingRecord, ...]:
        """Return the records of `target`, or of all nodes if it is empty. Pending records come first, then the newest."""
        found = [r for r in self._records.values() if target in ("", r.target)]
        return tuple(sorted(found, key=lambda r: (r.phase is not FencingPhase.PENDING, -r.completed_s, -r.began_s)))

    def last_fenced_manager_ids(self) -> tuple[str, ...]:
        """Return the ids of the cluster manager processes that fencing has ended.

        Only the latest fencing of each node counts, among those that recorded such an id.
        """
        last: dict[str, FencingRecord] = {}
        for record in self._records.values():
            if record.phase is FencingPhase.SUCCESS and record.action != "on" and record.start:
                last[record.target] = max(record, last.get(record.target, record), key=lambda r: (r.completed_s, r.began_s))
        return tuple(record.start for record in last.values())

    def check(self) -> None:
        assert len(self._records) <= FENCING_RECORDS_MAX
        assert all(key == record.id for key, record in self._records.items())

    def _record_id_to_evict(self) -> str:
        ended = [r for r in self._records.values() if r.phase is not FencingPhase.PENDING] or list(self._records.values())
        return min(ended, key=lambda r: (r.completed_s, r.began_s, r.id)).id
