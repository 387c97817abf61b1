"""What happens in the cluster, as the controller of one node sees it.

The log, the history, the alerts, the verdict and the readiness tests all follow these events (controller/observers/). Clients of
the local API, such as the web page, get them as JSON (api/event_json.py). Nodes are given by name.
"""

from __future__ import annotations

from msgspec import Struct

from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.report import LogReport


class ViewChanged(Struct, frozen=True):
    """The membership has changed. A node that has restarted is in both `left` and `joined`. `reason` explains the quorum."""

    members: tuple[str, ...]
    joined: tuple[str, ...] = ()
    left: tuple[str, ...] = ()
    quorate: bool = True
    reason: str = ""

    @property
    def lost(self) -> tuple[str, ...]:
        return tuple(node for node in self.left if node not in self.members)


class TransitionChanged(Struct, frozen=True):
    """A transition with this number of `actions` has begun or ended. `state` is running, complete or aborted."""

    number: int
    state: str
    actions: int
    reason: str = ""

    @property
    def is_running(self) -> bool:
        return self.state == "running"


class OperationEvent(Struct, frozen=True):
    """An event about an operation of a resource. If `node` is a remote node, `through` is the member that is connected to it."""

    node: str
    resource: str
    operation: str
    interval_ms: int = 0
    through: str = ""

    @property
    def member(self) -> str:
        """Return the member that runs the operation, or relays it to a remote node."""
        return self.through or self.node

    @property
    def is_probe(self) -> bool:
        return self.operation == "monitor" and not self.interval_ms


class OperationStarted(OperationEvent, frozen=True):
    """The coordinator has commanded an operation."""


class OperationFinished(OperationEvent, frozen=True):
    """An operation has ended. A recurring monitor reports only its first result and each change.

    `expected_rc` is the exit code that the plan expected, such as 7 for a probe. `status` is Pacemaker's `op-status`.
    """

    rc: int = 0
    reason: ExitReason = NO_EXIT_REASON
    expected_rc: int = 0
    status: int = 0


class CibChanged(Struct, frozen=True):
    """The configuration or the status has changed, and the CIB now has this `version`."""

    version: str


class FencingChanged(Struct, frozen=True):
    """The fencing of `node` has begun or ended. `state` is pending, success or failed, and `delegate` has run the device."""

    node: str
    operation: str
    state: str
    client: str = ""
    delegate: str = ""
    reason: str = ""


class VerdictChanged(Struct, frozen=True):
    """There is a new prediction of what the next failure would do.

    `harms` counts the failures that would do harm. `is_news` is True if that set of failures has changed.
    """

    text: str
    harms: int
    is_news: bool


ClusterEvent = (
    ViewChanged
    | TransitionChanged
    | OperationStarted
    | OperationFinished
    | CibChanged
    | FencingChanged
    | VerdictChanged
    | LogReport
)
