"""The events that the observers read besides the cluster's events, and the effects that they return."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from msgspec import Struct

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.cluster_events import ClusterEvent
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.operations import AgentExited, NativeOperationDone, RunAgent
from standfast.base.report import LogReport
from standfast.cib.change_format import Operation
from standfast.compat.alert_calls import AlertAgent, AlertEvent
from standfast.controller.node_effects import AnswerFromHost, ExitManager, FailureProofUpdated, ReplyToClient, ToKeeper
from standfast.controller.requests.pending_answers import Requester
from standfast.diagnosis.readiness_report import ReadinessRequest
from standfast.executor.executor_effects import PostponeFenceMonitors
from standfast.history.history_entries import NodeLossTimestamps


class Job(Enum):
    """A command that the manager runs in the background, one run at a time."""

    VERDICT = auto()
    READINESS = auto()
    FENCE_LOGINS = auto()
    DATABASE_REQUEST = auto()


# ---- What administrators do on this node ----


class ChangeRequested(Struct, frozen=True):
    """A client has asked for a change of the CIB, which has not been applied yet. ChangeApplied repeats `number`."""

    number: int
    user: str
    client: str
    operations: tuple[Operation, ...]


class ChangeApplied(Struct, frozen=True):
    """A change from this node has raised the configuration to `version`."""

    number: int
    version: str


class CommandAccepted(Struct, frozen=True):
    """A client has given a command that changes no configuration, such as a cleanup. `text` says what it does."""

    user: str
    client: str
    text: str
    target: str


class DrillReported(Struct, frozen=True):
    """A drill has sent a result for the history. history/history_entries.py lists the kinds and their facts."""

    kind: str
    facts: Mapping[str, Any]


class AlertTestRequested(Struct, frozen=True):
    """A client asks for a test call of the alert `alert`, or of all alerts if that is empty."""

    asker: Requester
    alert: str
    user: str


AdminEvent = ChangeRequested | ChangeApplied | CommandAccepted | DrillReported | AlertTestRequested

# ---- Other events ----


class ManagerStarted(Struct, frozen=True):
    """The first event of every observer. `boot_id` is the kernel's random id for this boot of the host, or "" if unknown."""

    boot_id: str = ""


class ManagerEnding(Struct, frozen=True):
    """The last event of every observer. No timer fires and no answer arrives after it."""


class JobEnded(Struct, frozen=True):
    """A background job has ended after `used_s` of CPU time. `line` is the last line of its output, unless it was cancelled."""

    job: Job
    line: bytes
    exit_code: int
    used_s: float = 0.0
    is_cancelled: bool = False

    @property
    def failure(self) -> str:
        """Return the text that explains a failed run."""
        return self.line.decode(errors="replace")[-300:] or f"exit code {self.exit_code}"


class LossTimesRead(Struct, frozen=True):
    """The answer to ReadLossTimes, by node name. It is empty if the cluster layer has not answered in time."""

    times: Mapping[str, NodeLossTimestamps]


class AlertCallEnded(Struct, frozen=True):
    """The answer to CallAlertAgent. `fault` is empty if the agent has succeeded."""

    call: CallAlertAgent
    fault: str


class AlertAgentsChecked(Struct, frozen=True):
    """The answer to CheckAlertAgents. `faults` says, by path, why an agent cannot be run."""

    faults: Mapping[str, str]


class ServiceLapsed(Struct, frozen=True):
    """`node` has the failover IP `resource`, but does not serve. `cause` is one of the history's causes.

    The last sign of health was `unnoticed_us` ago. With `is_from_start`, the node has not served since it got the address.
    With `is_relapse`, the service had been restarted during a lapse, and has failed again before its check could pass.
    """

    resource: str
    address: str
    node: str
    cause: str
    reason: str
    unnoticed_us: int
    is_from_start: bool
    is_relapse: bool = False


class ServiceResumed(Struct, frozen=True):
    """The node of `lapse` serves again, `unserved_us` after the last sign of health."""

    lapse: ServiceLapsed
    unserved_us: int


class ManagerWasHeldUp(Struct, frozen=True):
    """The manager has handled no event since `since_us`, because it or its engine has hung. So it could notice no fault."""

    since_us: int


HELD_UP_US_MIN = 4 * US_PER_S
"""A gap of this length between two events counts as a hang. Even an idle manager hears from its engine more often."""
BACKLOG_US_MAX = 2 * US_PER_S
"""After a hang, a manager needs at most this long to learn of the faults that have happened during it."""

Observation = (
    ClusterEvent | AdminEvent | RunAgent | AgentExited | ToKeeper | NativeOperationDone | ExitManager | AnswerFromHost
) | ManagerWasHeldUp
"""What the observers learn of a step of the manager."""
ObserverEvent = (
    Observation
    | ManagerStarted
    | ManagerEnding
    | TimerFired
    | JobEnded
    | LossTimesRead
    | AlertCallEnded
    | AlertAgentsChecked
    | ServiceLapsed
    | ServiceResumed
)

# ---- Effects ----


class StoreEntry(Struct, frozen=True):
    """Add an entry to this node's history. `at_us` is wall-clock time."""

    at_us: int
    kind: str
    facts: Mapping[str, Any]


class ReadLossTimes(Struct, frozen=True):
    """Ask the cluster layer when it last heard each node. `names` has the node names by id."""

    names: Mapping[str, str]


class ComputeVerdict(Struct, frozen=True):
    """Start Job.VERDICT. `previous` is the last result, as JSON."""

    previous: bytes


class RunReadinessTests(Struct, frozen=True):
    """Start Job.READINESS. runtime/readiness/readiness_settings.py explains the fields."""

    requests: tuple[ReadinessRequest, ...]
    answered: tuple[str, ...]
    started_s: dict[str, float]
    stopped_s: dict[str, float]


class RequestFenceLogins(Struct, frozen=True):
    """Start Job.FENCE_LOGINS, which asks the nodes in turn to log in to the fence devices."""


class AnswerDatabaseRequest(Struct, frozen=True):
    """Start Job.DATABASE_REQUEST, which carries out a request of `crm database`, and prints the answer."""

    request: str


class CancelJob(Struct, frozen=True):
    """End a background job early. JobEnded follows."""

    job: Job


class RaiseJobPriority(Struct, frozen=True):
    """Give a background job normal priority, because a user waits for it."""

    job: Job


class CallAlertAgent(Struct, frozen=True):
    """Run an alert agent for an event. `sequence` numbers the events of this node."""

    agent: AlertAgent
    event: AlertEvent
    sequence: int


class CheckAlertAgents(Struct, frozen=True):
    """Find out whether the programs at `paths` can be run as alert agents, without running them."""

    paths: tuple[str, ...]


JobEffect = ComputeVerdict | RunReadinessTests | RequestFenceLogins | AnswerDatabaseRequest | CancelJob | RaiseJobPriority
ManagerInput = FailureProofUpdated | SetNodeAttribute | PostponeFenceMonitors
"""The effects that become events of the manager."""
ObserverEffect = (
    LogReport
    | SetTimer
    | ReplyToClient
    | AnswerFromHost
    | StoreEntry
    | ReadLossTimes
    | CallAlertAgent
    | CheckAlertAgents
    | JobEffect
    | ManagerInput
)
