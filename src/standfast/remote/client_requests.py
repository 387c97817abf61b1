"""What a cluster node asks the daemon of a remote host, and the answers, as XML; the daemon's events and effects.

A request bears a number and gets one reply with it. What becomes of an operation is told later, by a notice (`lrmd_notify`).
Clients are cluster nodes, callers are commands of this host; both go by the number of their connection.
Pacemaker: include/crm/lrmd.h, daemons/execd/execd_commands.c.
"""

from __future__ import annotations

import re
from copy import deepcopy

from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import Agent, AgentClass, AgentExited, EndAgent, Request, RunAgent
from standfast.base.report import Tell
from standfast.executor.executor_effects import LeftOperation, Result, RunUnit, WatchProcess
from standfast.remote.remote_session import Json, element, number_of

NO_SUCH, INVALID, UNSUPPORTED, IN_PROGRESS = -19, -22, -95, -115  # ENODEV, EINVAL, EOPNOTSUPP, EINPROGRESS

DROPS_REPEATED = 1
"""Option at the registration of a resource: its repeated operations end with the last connection."""

_META = "CRM_meta_"
_UNFIT_FOR_XML = re.compile(r"[^\t\n\r\x20-\uD7FF\uE000-\uFFFD\U00010000-\U0010FFFF]")


@dataclass(frozen=True, slots=True)
class DaemonRequest:
    """A request. `about` are the attributes of the resource that it is about."""

    operation: str
    number: int
    options: int
    about: dict[str, str]
    message: Element

    def duration_ms(self, name: str) -> int:
        """An interval or a time limit."""
        return number_of(self.about.get(name))


@dataclass(frozen=True, slots=True)
class ClientOperation:
    """An operation that a client wants to be run. `text` is its own, and goes back with each result."""

    client: int
    call_id: int
    text: str
    options: int
    attributes: Element | None
    request: Request


def asked(message: Element) -> DaemonRequest | None:
    """What a client says; None for what is no request."""
    if message.tag not in ("lrmd_command", "lrmd_ipc_proxy") or not message.get("lrmd_op"):
        return None
    about = message.find("lrmd_calldata/lrmd_rsc")
    return DaemonRequest(
        operation=message.get("lrmd_op", ""),
        number=number_of(message.get("lrmd_remote_msg_id")),
        options=number_of(message.get("lrmd_callopt")),
        about={} if about is None else {str(name): str(value) for name, value in about.attrib.items()},
        message=message,
    )


def agent_of(asked: DaemonRequest) -> Agent | None:
    """The agent of a resource that is introduced; None for a class that does not run on remote hosts."""
    try:
        standard = AgentClass(asked.about.get("lrmd_class", ""))
    except ValueError:
        return None
    if standard is AgentClass.STONITH:
        return None
    return Agent(standard, asked.about.get("lrmd_provider", ""), asked.about.get("lrmd_type", ""))


def order_of(asked: DaemonRequest, client: int, call_id: int, agent: Agent) -> ClientOperation:
    """The operation that is to be run. Parameters of the cluster (CRM_meta_...) and of the agent come together."""
    attributes = asked.message.find("lrmd_calldata/lrmd_rsc/attributes")
    values = {} if attributes is None else {str(name): str(value) for name, value in attributes.attrib.items()}
    for pair in attributes.iterfind("param") if attributes is not None else ():  # names that are none in XML
        values[pair.get("name", "")] = pair.get("value", "")
    request = Request(
        resource=asked.about.get("lrmd_rsc_id", ""),
        agent=agent,
        action=asked.about.get("lrmd_rsc_action", ""),
        interval_ms=asked.duration_ms("lrmd_rsc_interval"),
        timeout_ms=asked.duration_ms("lrmd_timeout"),
        parameters=tuple(sorted((name, value) for name, value in values.items() if not name.startswith(_META))),
        meta=tuple(sorted((name.removeprefix(_META), value) for name, value in values.items() if name.startswith(_META))),
        transition_key=str(call_id),
        start_delay_ms=asked.duration_ms("lrmd_rsc_start_delay"),
    )
    return ClientOperation(client, call_id, asked.about.get("lrmd_rsc_userdata_str", ""), asked.options, attributes, request)


def reply(rc: int, call_id: int, **more: str) -> Element:
    """The answer to a request: 0 or more is success, below 0 an errno."""
    return element("lrmd_reply", lrmd_origin="standfast", lrmd_rc=str(rc), lrmd_callid=str(call_id), **more)


def notice(operation: str, **more: str) -> Element:
    """Something that clients are told without having asked."""
    return element("lrmd_notify", lrmd_origin="standfast", lrmd_op=operation, **more)


def result_notice(order: ClientOperation, result: Result, output: str, *, is_deleted: bool) -> Element:
    """How an operation ended. `is_deleted`: its resource is not known any more."""
    request = order.request
    found = notice(
        "lrmd_rsc_exec",
        lrmd_timeout=str(request.timeout_ms),
        lrmd_rsc_interval=str(request.interval_ms),
        lrmd_rsc_start_delay=str(request.start_delay_ms),
        lrmd_exec_rc=str(int(result.rc)),
        lrmd_exec_op_status=str(int(result.status)),
        lrmd_callid=str(order.call_id),
        lrmd_rsc_deleted=str(int(is_deleted)),
        lrmd_run_time=str(result.last_run_s),
        lrmd_rcchange_time=str(result.last_rc_change_s),
        lrmd_exec_time=str(result.exec_ms),
        lrmd_queue_time=str(result.queue_ms),
        lrmd_rsc_id=request.resource,
        lrmd_rsc_action=request.action,
        lrmd_rsc_userdata_str=order.text,
    )
    if result.reason:
        found.set("lrmd_rsc_exit_reason", _UNFIT_FOR_XML.sub("", result.reason))
    if output:
        found.set("lrmd_rsc_output", _UNFIT_FOR_XML.sub("", output))
    if order.attributes is not None:
        found.append(deepcopy(order.attributes))
    return found


# ---- events ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ClientCame:
    """A cluster node has the key. `where` is its address, for the log."""

    client: int
    where: str


@dataclass(frozen=True, slots=True)
class ClientSaid:
    """Bytes of a client."""

    client: int
    data: bytes


@dataclass(frozen=True, slots=True)
class ClientLeft:
    """The connection is over, for whatever reason."""

    client: int
    reason: str


@dataclass(frozen=True, slots=True)
class CallerAsked:
    """A command of this host asks the local API. `user` runs it."""

    caller: int
    request: Json
    user: str


@dataclass(frozen=True, slots=True)
class CallerLeft:
    """It waits for no answer any more."""

    caller: int


@dataclass(frozen=True, slots=True)
class Terminate:
    """This host, or its daemon, is to be stopped."""


DaemonInput = (
    ClientCame | ClientSaid | ClientLeft | CallerAsked | CallerLeft | AgentExited | LeftOperation | TimerFired | Terminate
)

# ---- effects --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ToClient:
    """Send these, each as a TLS record of its own."""

    client: int
    records: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class HangUp:
    """End this connection; ClientLeft does not follow."""

    client: int


@dataclass(frozen=True, slots=True)
class AnswerCaller:
    """The answer to CallerAsked."""

    caller: int
    reply: Json


@dataclass(frozen=True, slots=True)
class AcceptNobody:
    """No new connection is taken any more."""


@dataclass(frozen=True, slots=True)
class Stop:
    """End the process. Services that agents have started go on."""


ForProcesses = RunAgent | RunUnit | WatchProcess | EndAgent
DaemonEffect = ToClient | HangUp | AnswerCaller | AcceptNobody | SetTimer | Tell | Stop | ForProcesses
