"""Tracks administrators' fencing requests across a change of the coordinator, which is often the node that they fence.

The requester's node sends an unanswered request again to the new coordinator. That coordinator knows the fence devices only
after its first plan, and may by then have recorded the success of the job that its predecessor assigned.
"""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.controller.manager_messages import FencingRequested
from standfast.fencing.fencing_effects import FencingPhase, FencingRecord

MANUAL_REQUESTS_MAX = 256


@dataclass(frozen=True, slots=True)
class ManualRequest:
    """A request of a client on the node `sender`. Its token is unique only within the manager process `sender_process_id`."""

    sender: NodeId
    sender_process_id: str
    request: FencingRequested


class ManualRequests:
    """The recent requests, which every node learns in the total order, and the result of each.

    Invariant (`check`): at most MANUAL_REQUESTS_MAX requests are kept, and each deferred request is one of them.
    """

    def __init__(self) -> None:
        self._results: dict[ManualRequest, FencingRecord | None] = {}
        self._deferred: list[ManualRequest] = []

    def on_request(self, manual: ManualRequest) -> None:
        """Remember a request. A request that was sent again keeps its result."""
        self._results.setdefault(manual, None)
        if len(self._results) > MANUAL_REQUESTS_MAX:
            del self._results[next(iter(self._results))]
            self._deferred = [each for each in self._deferred if each in self._results]

    def on_recorded(self, record: FencingRecord, replies: tuple[tuple[NodeId, int], ...]) -> None:
        """Store `record` as the result of the requests that it answers, which `replies` lists by sender and token.

        A success also fulfils all other open requests for the same action on the same node.
        """
        for manual in self.open_requests():
            request = manual.request
            is_same_fencing = (request.target, request.action) == (record.target, record.action)
            if is_same_fencing and (record.phase is FencingPhase.SUCCESS or (manual.sender, request.token) in replies):
                self._results[manual] = record

    def open_requests(self) -> list[ManualRequest]:
        """Return the requests that have no result yet."""
        return [manual for manual, result in self._results.items() if result is None]

    def result_of(self, manual: ManualRequest) -> FencingRecord | None:
        """Return the record that has settled the request, or None."""
        return self._results.get(manual)

    def defer(self, manual: ManualRequest) -> None:
        """Keep a request until the coordinator knows the fence devices."""
        if manual not in self._deferred:
            self._deferred.append(manual)

    def take_deferred(self) -> list[ManualRequest]:
        """Return the deferred requests in their order, and forget that they were deferred."""
        deferred, self._deferred = self._deferred, []
        return deferred

    def check(self) -> None:
        assert len(self._results) <= MANUAL_REQUESTS_MAX
        assert all(manual in self._results for manual in self._deferred)
