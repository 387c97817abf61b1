"""The XML protocol of Standfast's replacement for pacemaker-remoted, and that daemon's events and effects.

Each request has a number and gets one reply with that number. An operation's result follows later as an `lrmd_notify` message.

"Clients" are cluster nodes, and "callers" are commands run on this host. Both are identified by their connection's number.

Pacemaker: include/crm/lrmd.h, daemons/execd/execd_commands.c.
"""

from __future__ import annotations

import re
from copy import deepcopy

from lxml.etree import _Element as Element

from standfast.base.api_message import ApiMessage
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import Agent, AgentClass, AgentExited, KillAgent, OperationRequest, RunAgent
from standfast.base.report import LogReport
from standfast.executor.executor_effects import InheritedOperation, Result, RunSystemdJob, UnitEnded, WatchInheritedProcess
from standfast.remote.remote_session import build_xml_element, parse_number_or_zero

# Negated errno values that the daemon returns: ENODEV, EINVAL, EOPNOTSUPP and EINPROGRESS.
NO_SUCH, INVALID, UNSUPPORTED, IN_PROGRESS = -19, -22, -95, -115

DROP_RECURRING_ON_DISCONNECT_FLAG = 1
"""The option bit with which a client registers a resource whose recurring operations end when the last client disconnects."""

_META_PREFIX = "CRM_meta_"
_CHARACTERS_FORBIDDEN_IN_XML = re.compile(r"[^\t\n\r\x20-\uD7FF\uE000-\uFFFD\U00010000-\U0010FFFF]")


@dataclass(frozen=True, slots=True)
class DaemonRequest:
    """A parsed request from a cluster node to the remote daemon. `about` holds the XML attributes of the resource concerned."""

    operation: str
    number: int
    options: int
    about: dict[str, str]
    message: Element

    def duration_ms(self, name: str) -> int:
        """Return the request's attribute `name` as a duration, such as an interval or a timeout."""
        return parse_number_or_zero(self.about.get(name))


@dataclass(frozen=True, slots=True)
class ClientOperation:
    """A resource operation that a cluster node asked the remote daemon to run.

    `text` is opaque data from that node, which is sent back with each result.
    """

    client: int
    call_id: int
    text: str
    options: int
    attributes: Element | None
    request: OperationRequest


def parse_request(message: Element) -> DaemonRequest | None:
    """Parse a client's message, or return None if it is not a request."""
    if message.tag not in ("lrmd_command", "lrmd_ipc_proxy") or not message.get("lrmd_op"):
        return None
    about = message.find("lrmd_calldata/lrmd_rsc")
    return DaemonRequest(
        operation=message.get("lrmd_op", ""),
        number=parse_number_or_zero(message.get("lrmd_remote_msg_id")),
        options=parse_number_or_zero(message.get("lrmd_callopt")),
        about={} if about is None else {str(name): str(value) for name, value in about.attrib.items()},
        message=message,
    )


def agent_of(request: DaemonRequest) -> Agent | None:
    """Return the agent named in a resource registration, or None if its class cannot run on remote hosts."""
    try:
        standard = AgentClass(request.about.get("lrmd_class", ""))
    except ValueError:
        return None
    if standard is AgentClass.STONITH:
        return None
    return Agent(standard, request.about.get("lrmd_provider", ""), request.about.get("lrmd_type", ""))


def parse_operation(exec_request: DaemonRequest, client: int, call_id: int, agent: Agent) -> ClientOperation:
    """Parse an exec request into an operation, separating CRM_meta_* values from the agent's parameters."""
    attributes = exec_request.message.find("lrmd_calldata/lrmd_rsc/attributes")
    values = {} if attributes is None else {str(name): str(value) for name, value in attributes.attrib.items()}
    # A parameter whose name is not a valid XML attribute name is sent as a <param> element.
    for pair in attributes.iterfind("param") if attributes is not None else ():
        values[pair.get("name", "")] = pair.get("value", "")
    request = OperationRequest(
        resource=exec_request.about.get("lrmd_rsc_id", ""),
        agent=agent,
        action=exec_request.about.get("lrmd_rsc_action", ""),
        interval_ms=exec_request.duration_ms("lrmd_rsc_interval"),
        timeout_ms=exec_request.duration_ms("lrmd_timeout"),
        parameters=tuple(sorted((name, value) for name, value in values.items() if not name.startswith(_META_PREFIX))),
        meta=tuple(
            sorted((name.removeprefix(_META_PREFIX), value) for name, value in values.items() if name.startswith(_META_PREFIX))
        ),
        transition_key=str(call_id),
        start_delay_ms=exec_request.duration_ms("lrmd_rsc_start_delay"),
    )
    return ClientOperation(
        client, call_id, exec_request.about.get("lrmd_rsc_userdata_str", ""), exec_request.options, attributes, request
    )


def build_reply(rc: int, call_id: int, **more: str) -> Element:
    """Build the reply to a request. A negative `rc` is an errno, and any other value means success."""
    return build_xml_element("lrmd_reply", lrmd_origin="standfast", lrmd_rc=str(rc), lrmd_callid=str(call_id), **more)


def build_notification(operation: str, **more: str) -> Element:
    """Build an unsolicited notification for clients."""
    return build_xml_element("lrmd_notify", lrmd_origin="standfast", lrmd_op=operation, **more)


def build_result_notification(operation: ClientOperation, result: Result, output: str, *, is_deleted: bool) -> Element:
    """Build the message that tells a client an operation's result. `is_deleted` means that the resource was unregistered."""
    request = operation.request
    found = build_notification(
        "lrmd_rsc_exec",
        lrmd_timeout=str(request.timeout_ms),
        lrmd_rsc_interval=str(request.interval_ms),
        lrmd_rsc_start_delay=str(request.start_delay_ms),
        lrmd_exec_rc=str(int(result.rc)),
        lrmd_exec_op_status=str(int(result.status)),
        lrmd_callid=str(operation.call_id),
        lrmd_rsc_deleted=str(int(is_deleted)),
        lrmd_run_time=str(result.last_run_s),
        lrmd_rcchange_time=str(result.last_rc_change_s),
        lrmd_exec_time=str(result.exec_ms),
        lrmd_queue_time=str(result.queue_ms),
        lrmd_rsc_id=request.resource,
        lrmd_rsc_action=request.action,
        lrmd_rsc_userdata_str=operation.text,
    )
    if result.reason:
        found.set("lrmd_rsc_exit_reason", _CHARACTERS_FORBIDDEN_IN_XML.sub("", result.reason))
    if output:
        found.set("lrmd_rsc_output", _CHARACTERS_FORBIDDEN_IN_XML.sub("", output))
    if operation.attributes is not None:
        found.append(deepcopy(operation.attributes))
    return found


# ---- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ClientConnected:
    """Event: a client has connected and authenticated with the key. `where` is its address, for the log."""

    client: int
    where: str


@dataclass(frozen=True, slots=True)
class ClientDataReceived:
    """Event: bytes arrived from a client."""

    client: int
    data: bytes


@dataclass(frozen=True, slots=True)
class ClientConnectionClosed:
    """Event: a client's connection was closed."""

    client: int
    reason: str


@dataclass(frozen=True, slots=True)
class LocalRequestReceived:
    """Event: a command run by `user` on this host sent a request to the local API."""

    caller: int
    request: ApiMessage
    user: str


@dataclass(frozen=True, slots=True)
class LocalCallerDisconnected:
    """Event: a local command disconnected and is not waiting for its reply any more."""

    caller: int


@dataclass(frozen=True, slots=True)
class Terminate:
    """Event: the daemon was asked to shut down."""


DaemonInput = (
    ClientConnected
    | ClientDataReceived
    | ClientConnectionClosed
    | LocalRequestReceived
    | LocalCallerDisconnected
    | AgentExited
    | InheritedOperation
    | UnitEnded
    | TimerFired
    | Terminate
)

# ---- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ToClient:
    """Effect: send each of `records` to a client as a separate TLS record."""

    client: int
    records: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class DisconnectClient:
    """Effect: close a client's connection. No ClientConnectionClosed event follows."""

    client: int


@dataclass(frozen=True, slots=True)
class ReplyToLocalCaller:
    """Effect: send the reply to a local command's request."""

    caller: int
    reply: ApiMessage


@dataclass(frozen=True, slots=True)
class StopAcceptingConnections:
    """Effect: stop accepting new connections."""


@dataclass(frozen=True, slots=True)
class ExitDaemon:
    """Effect: exit the daemon. Services started by agents keep running."""


AgentProcessEffect = RunAgent | RunSystemdJob | WatchInheritedProcess | KillAgent
DaemonEffect = (
    ToClient
    | DisconnectClient
    | ReplyToLocalCaller
    | StopAcceptingConnections
    | SetTimer
    | LogReport
    | ExitDaemon
    | AgentProcessEffect
)
