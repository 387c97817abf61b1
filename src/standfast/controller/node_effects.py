"""The events that the resource manager reacts to, and the effects (I/O requests) that it returns (processes/manager.py).

The order of effects matters. A journal write (`WriteJournalData`) comes before the messages that depend on it (`ToEngine`,
`ReplyToClient`). The runtime delays those messages until the data is on disk, or until the disk counts as stalled. Timers,
requests to the address keeper and signs of life (`Alive`) never wait for the disk.
"""

# The messages of the scheduler process belong to the effects and events, so this module offers them too.
# ruff: noqa: PLC0414

from __future__ import annotations

from typing import Any

from msgspec import Struct

from standfast.agents.check.health_checks import CheckResult, CheckTcpService, SetNodeAttribute
from standfast.agents.database.contract import DriverAnswered, DriveServer, ReleaseDriver
from standfast.agents.ip.ip_effects import KeeperAnswer, KeeperRequest
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.operations import AgentExited, FilesAwaited, KillAgent, RunAgent
from standfast.base.report import LogReport, Report
from standfast.clouds.cloud_contract import CloudCall, CloudReply, RecordClaim
from standfast.controller.scheduler_messages import AskPlan as AskPlan
from standfast.controller.scheduler_messages import Document as Document
from standfast.controller.scheduler_messages import Follow as Follow
from standfast.controller.scheduler_messages import PlanMade as PlanMade
from standfast.controller.scheduler_messages import PreparePlans as PreparePlans
from standfast.controller.scheduler_messages import SchedulerRequest as SchedulerRequest
from standfast.controller.scheduler_messages import ToolPlanId as ToolPlanId
from standfast.engine.engine_contract import ClientEvent, ClientRequest
from standfast.executor.executor_effects import PostponeFenceMonitors, RunSystemdJob, UnitEnded, WatchInheritedProcess
from standfast.remote.remote_effects import ConnectionEffect, ConnectionEvent, ManagerRepliedToTool, RemoteWatcherEvent
from standfast.remote.tool_sessions import ForwardToolRequestToManager
from standfast.sharing.sharing_effects import SharingEvent, SharingRequest


class Now(Struct, frozen=True):
    """The time of an event. `us` is the monotonic clock. `wall_s` is the wall clock, used for records, logs and date rules."""

    us: int
    wall_s: int
    utc_offset_s: int = 0
    wall_fraction_us: int = 0

    @property
    def wall_us(self) -> int:
        return self.wall_s * US_PER_S + self.wall_fraction_us


class RemoteTool(Struct, frozen=True):
    """Identifies a tool on a remote node. The reply to its request returns as a ManagerRepliedToTool event."""

    number: int


ClientId = int | RemoteTool
"""The number of a connection to the local API, or a tool on a remote node."""


# ---- Events ----


class EngineEvent(Struct, frozen=True):
    """An event that the manager received from the cluster layer."""

    event: ClientEvent


class EngineLost(Struct, frozen=True):
    """The connection to the cluster engine broke, so this node does not know the membership."""

    reason: str


class ClientRequested(Struct, frozen=True):
    """A client's request on the local API.

    `connection` identifies the client until ClientDisconnected. `uid` and `gid` come from the kernel. `user` and `groups`
    are the caller's names on this host, which the cluster's ACLs refer to.
    """

    connection: ClientId
    uid: int
    gid: int
    request: dict[str, Any]
    user: str = ""
    groups: tuple[str, ...] = ()


class ClientDisconnected(Struct, frozen=True):
    """A client of the local API has disconnected."""

    connection: ClientId


class KeeperConnected(Struct, frozen=True):
    """The manager has connected, or reconnected, to the address keeper."""


class WatchdogStatus(Struct, frozen=True):
    """A periodic report of whether a watchdog daemon (`sbd`) is feeding this host's watchdog.

    `resets_in_s` is the time within which the host resets after it loses the cluster. It is 0 if no reset is guaranteed.
    """

    is_there: bool
    resets_in_s: int = 0


class FailureProofUpdated(Struct, frozen=True):
    """Event: there is a new prediction of what each single failure would do to the cluster.

    `proof` holds the prediction, in the format of the `status` reply. `is_news` is True if the set of harmful
    failures has changed.
    """

    proof: dict[str, Any]
    is_news: bool = False


class DiskFailed(Struct, frozen=True):
    """Event: a write to the on-disk journal of CIB changes failed. No further data is stored until DiskRecovered.

    `held` are the effects that were waiting for the write. They have not been performed.
    """

    reason: str
    held: tuple[ToEngine | ReplyToClient, ...] = ()


class DiskRecovered(Struct, frozen=True):
    """Event: the disk accepts writes again after a failure.

    The journal of CIB changes must now be rewritten in full, because it is unknown which records are missing.
    """


DISK_STALL_US = 2 * US_PER_S
"""How long messages wait for one journal write. It is well below the 10 s for which other managers wait for them."""


class DiskStalled(Struct, frozen=True):
    """Event: a journal write has lasted DISK_STALL_US. The writes continue, but nothing waits for them until DiskCaughtUp.

    `held` are the effects that were waiting. They have not been performed.
    """

    held: tuple[ToEngine | ReplyToClient, ...] = ()


class DiskCaughtUp(Struct, frozen=True):
    """Event: after a stall, all journal writes are on disk."""


JournalEvent = DiskFailed | DiskRecovered | DiskStalled | DiskCaughtUp


class TerminationRequested(Struct, frozen=True):
    """A signal asked the process to exit, so the node should leave the cluster cleanly."""


HelperEvent = (
    AgentExited
    | UnitEnded
    | KeeperAnswer
    | KeeperConnected
    | CheckResult
    | DriverAnswered
    | CloudReply
    | ConnectionEvent
    | ManagerRepliedToTool
    | RemoteWatcherEvent
    | SharingEvent
)
"""Events from agents, the address keeper, health checks, the cloud and remote hosts."""
DiskEvent = JournalEvent | SetNodeAttribute | FilesAwaited
"""Events about the local disk. SetNodeAttribute reports whether the disk is full (node_attributes.DISK_FULL_ATTRIBUTE)."""
HostEvent = WatchdogStatus | FailureProofUpdated | PostponeFenceMonitors | DiskEvent | TerminationRequested
NodeInput = EngineEvent | EngineLost | ClientRequested | ClientDisconnected | HelperEvent | HostEvent | PlanMade | TimerFired

# ---- Effects ----


class ToEngine(Struct, frozen=True):
    """Send `request` to the cluster layer."""

    request: ClientRequest


class ToKeeper(Struct, frozen=True):
    """Send `request` to the address keeper. The request is dropped if the keeper is not connected."""

    request: KeeperRequest


class WriteJournalData(Struct, frozen=True):
    """Durably append `data` to the journal. If `rewrite` is true, replace the whole journal with `data`.

    Later messages wait for the write if `is_awaited` is true.
    """

    data: bytes
    rewrite: bool
    is_awaited: bool = True


class SaveDroppedCib(Struct, frozen=True):
    """Save a CIB configuration to the file `name`, because it was discarded when two partitions merged.

    An administrator can inspect the file later. A failure to write it is only logged.
    """

    name: str
    data: bytes


class ReplyToClient(Struct, frozen=True, repr_omit_defaults=True):
    """Send one JSON line to a client of the local API.

    A reply normally waits until pending journal writes are on disk. `at_once` skips that wait, for replies to read-only
    requests. `confirms` means that the reply reports a change as saved, which is untrue if the pending write fails.
    """

    connection: ClientId
    message: dict[str, Any]
    at_once: bool = False
    confirms: bool = False


class HistoryQuery(Struct, frozen=True):
    """Asks for the newest `limit` history entries of a period."""

    since_us: int
    until_us: int
    limit: int


class TrafficQuery(Struct, frozen=True):
    """Asks which cluster packets this host exchanges with `hosts`. Unless it `waits`, the answer is the last capture."""

    hosts: tuple[str, ...]
    port: int
    waits: bool


class LogQuery(Struct, frozen=True):
    """Asks for the last lines about `resource` in the log of the member `node`, or for what else a LogRequest can ask."""

    resource: str
    node: NodeId
    wants_output: bool = False
    wants_networks: bool = False


class FiguresQuery(Struct, frozen=True):
    """Asks for the manager's metrics."""


class AnswerFromHost(Struct, frozen=True):
    """Answer a client's request from this host's files or sockets. The request has been checked and is permitted."""

    connection: ClientId
    request_id: Any
    query: HistoryQuery | TrafficQuery | LogQuery | FiguresQuery


class ExitManager(Struct, frozen=True):
    """Exit the manager process with `exit_code`. `report` gives the reason. With `resets_host`, reboot the host at once."""

    exit_code: int
    report: Report
    resets_host: bool = False


ProcessEffect = RunAgent | RunSystemdJob | WatchInheritedProcess | KillAgent
OutboundRequest = CloudCall | RecordClaim | CheckTcpService | ConnectionEffect | ForwardToolRequestToManager | SharingRequest
NodeEffect = (
    ToEngine
    | ToKeeper
    | WriteJournalData
    | SaveDroppedCib
    | ReplyToClient
    | AnswerFromHost
    | SchedulerRequest
    | SetTimer
    | LogReport
    | ExitManager
    | ProcessEffect
    | DriveServer
    | ReleaseDriver
    | OutboundRequest
)
