"""Inputs and outputs of remote_nodes.py: operations of the connections, orders for what runs behind them, lines to hosts."""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import (
    EndNative,
    MayStartAgain,
    NativeChanged,
    NativeDone,
    Request,
    RunNative,
)
from standfast.base.report import Tell
from standfast.executor.executor_effects import CancelRecurring, Result
from standfast.remote.remote_session import Json
from standfast.remote.tool_sessions import AskManager

# ---- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Serve:
    """What is in the CIB about the remote node is up to date: its operations are numbered from `first_call_id`."""

    node: str
    first_call_id: int


@dataclass(frozen=True, slots=True)
class TellAgain:
    """The CIB may lack what was said of late: each connection that is up is told as if it came up now."""


@dataclass(frozen=True, slots=True)
class ForgetHistory:
    """The history of a resource was deleted: nothing of it is repeated any more."""

    resource: str


Order = Request | CancelRecurring | ForgetHistory


@dataclass(frozen=True, slots=True)
class OrderRemotely:
    """Something is to be done on a remote node; what was to be run, or repeated until now, ends with Ended."""

    node: str
    order: Order


@dataclass(frozen=True, slots=True)
class LineOpened:
    """TCP and TLS are there."""

    line: int


@dataclass(frozen=True, slots=True)
class LineHeard:
    """Bytes from the host."""

    line: int
    data: bytes


@dataclass(frozen=True, slots=True)
class LineClosed:
    """The connection did not come about, or has ended. `is_final`: trying again won't help (another key, none at all)."""

    line: int
    reason: str
    is_final: bool = False


@dataclass(frozen=True, slots=True)
class AnswerShutdown:
    """To IsStopping: the cluster moves the resources and disconnects (`accepted`), or has nothing to do with them."""

    node: str
    accepted: bool


@dataclass(frozen=True, slots=True)
class ToolAnswered:
    """The reply to AskManager."""

    number: int
    reply: Json


FromLine = LineOpened | LineHeard | LineClosed
RemoteInput = RunNative | EndNative | Serve | TellAgain | OrderRemotely | AnswerShutdown | ToolAnswered | FromLine | TimerFired

# ---- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class OpenLine:
    """Connect to pacemaker-remoted; answered by LineOpened or LineClosed. `only_looks`: only until the daemon answers, without a
    whole handshake, which it would tell whoever has the connection; the line is closed again then."""

    line: int
    server: str
    port: int
    only_looks: bool = False


@dataclass(frozen=True, slots=True)
class WriteLine:
    """Send these, each as a TLS record of its own."""

    line: int
    records: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class CloseLine:
    """End the connection, after all that was written. Nothing is heard of it any more."""

    line: int


@dataclass(frozen=True, slots=True)
class CameUp:
    """This node has the connection to a remote node. `is_new`: what the cluster knew of it does not hold any more. `again`: it
    had it before, and was asked (TellAgain)."""

    node: str
    is_new: bool
    again: bool = False


@dataclass(frozen=True, slots=True)
class WentDown:
    """The connection was ended in order, and goes to no other node."""

    node: str


@dataclass(frozen=True, slots=True)
class IsStopping:
    """The host's own shutdown waits until the cluster has moved its resources."""

    node: str


@dataclass(frozen=True, slots=True)
class Ended:
    """How an operation on a remote node ended."""

    node: str
    result: Result


ForLine = OpenLine | WriteLine | CloseLine
AboutNode = CameUp | WentDown | IsStopping | Ended
RemoteEffect = ForLine | AskManager | AboutNode | MayStartAgain | SetTimer | Tell | NativeDone | NativeChanged | Request
