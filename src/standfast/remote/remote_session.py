"""One connection to a host's pacemaker-remoted, without IO: its messages, its states and its wire format.

The messages are the calls of Pacemaker's executor (include/crm/lrmd.h). An operation is ordered once for each run, even a
repeated monitor: queue and repetition are ours (executor/), so nothing is left at the host when the connection is lost.

On the wire a message is a header of 40 bytes, then XML with a closing zero byte (lib/common/remote.c, struct remote_header_v0).
Numbers are in the sender's byte order, which the first word tells.
"""

from __future__ import annotations

import struct
from enum import Enum, auto
from typing import Any

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.operations import NativeDone, OpStatus, Rc, Request
from standfast.base.releases import FEATURE_SET

PROTOCOL = "1.1"
"""From 1.2 on the host asks its cluster for schema files."""
CLIENT = "standfast"

Json = dict[str, Any]

ONLY_TO_WHO_ASKED = 2
_STATUSES = {int(status): status for status in OpStatus}


@dataclass(frozen=True, slots=True)
class Reply:
    """The answer to request `number`: 0 or more is success, below 0 an errno."""

    number: int
    rc: int


@dataclass(frozen=True, slots=True)
class ClientCame:
    """Another cluster node, or another cluster, has connected to the same host."""


@dataclass(frozen=True, slots=True)
class ToolSaid:
    """A command on the host speaks to one of the cluster's daemons (`server`). `what` is new, request, destroy or shutdown_req;
    `session` names the command's connection. An answer to a request with `wants_reply` bears its `number`."""

    what: str
    server: str
    session: str
    number: int
    wants_reply: bool
    user: str
    message: Element | None


Message = Reply | NativeDone | ClientCame | ToolSaid

_WANTS_REPLY = 512  # crm_ipc_client_response


def register(number: int) -> Element:
    """The first request of each connection; commands on the host reach the cluster through who registered last."""
    attributes = {"lrmd_op": "register", "lrmd_clientname": CLIENT, "lrmd_protocol_version": PROTOCOL}
    return _request("lrmd_command", number, {"t": "lrmd", **attributes, "lrmd_is_ipc_provider": "true"})


def introduce(number: int, resource: str, agent: tuple[str, str, str]) -> Element:
    """Make a resource known, with its agent's class, provider and type. Again is harmless."""
    kind, provider, name = agent
    about = {"lrmd_rsc_id": resource, "lrmd_class": kind, "lrmd_type": name}
    return _call("lrmd_rsc_register", number, {**about, "lrmd_provider": provider} if provider else about)


def execute(number: int, run: int, request: Request) -> Element:
    """Run an operation of a known resource now, once; its end comes as NativeDone with `run`."""
    about = {
        "lrmd_rsc_id": request.resource,
        "lrmd_rsc_action": request.action,
        "lrmd_rsc_userdata_str": str(run),
        "lrmd_rsc_interval": "0",
        "lrmd_timeout": str(request.timeout_ms),
        "lrmd_rsc_start_delay": "0",
    }
    message = _call("lrmd_rsc_exec", number, about, options=ONLY_TO_WHO_ASKED)
    meta = {f"CRM_meta_{name}": value for name, value in request.meta}
    values = {"crm_feature_set": FEATURE_SET, **dict(request.parameters), **meta}
    message[0][0].append(element("attributes", **values))
    return message


def meaning(message: Element) -> Message | None:
    """What a message of the daemon says; None for what nobody here waits for."""
    if message.tag == "lrmd_reply":
        return Reply(_number(message, "lrmd_remote_msg_id"), _number(message, "lrmd_rc"))
    if message.tag == "lrmd_ipc_proxy":
        return _of_tool(message)
    if message.tag != "lrmd_notify":
        return None
    operation = message.get("lrmd_op")
    if operation == "lrmd_rsc_new_client":
        return ClientCame()
    if operation != "lrmd_rsc_exec":
        return None
    status = _STATUSES.get(_number(message, "lrmd_exec_op_status"), OpStatus.ERROR)
    rc = _number(message, "lrmd_exec_rc", Rc.UNKNOWN_ERROR)
    reason = message.get("lrmd_rsc_exit_reason", "")
    return NativeDone(_number(message, "lrmd_rsc_userdata_str"), rc, reason, status)


def _of_tool(message: Element) -> ToolSaid:
    content = message.find("lrmd_ipc_msg")
    return ToolSaid(
        what=message.get("lrmd_ipc_op", ""),
        server=message.get("lrmd_ipc_server", ""),
        session=message.get("lrmd_ipc_session", ""),
        number=_number(message, "lrmd_ipc_msg_id"),
        wants_reply=bool(_number(message, "lrmd_ipc_msg_flags") & _WANTS_REPLY),
        user=message.get("lrmd_ipc_user", ""),
        message=content[0] if content is not None and len(content) else None,
    )


def element(tag: str, /, **attributes: str) -> Element:
    made = etree.Element(tag)
    made.attrib.update(attributes)
    return made


def number_of(text: str | None) -> int:
    """A number that Pacemaker wrote; 0 for anything else, as its own readers do."""
    return int(text) if text and text.isascii() and text.isdecimal() and len(text) <= 18 else 0


def _request(tag: str, number: int, attributes: dict[str, str]) -> Element:
    return element(tag, **attributes, lrmd_remote_msg_id=str(number), lrmd_remote_msg_type="request")


def _call(operation: str, number: int, resource: dict[str, str] | None = None, *, options: int = 0) -> Element:
    attributes = {"t": "lrmd", "lrmd_op": operation, "lrmd_timeout": "0", "lrmd_callopt": str(options)}
    message = _request("lrmd_command", number, attributes)
    about = {"lrmd_origin": CLIENT, **(resource or {})}
    etree.SubElement(message, "lrmd_calldata").append(element("lrmd_rsc", **about))
    return message


def _number(message: Element, name: str, default: int = 0) -> int:
    """A number that Pacemaker wrote; `default` for anything else, as its own readers do."""
    text = message.get(name, "")
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdecimal() and len(digits) <= 18 else default


MARK = "standfast-known-host"
"""The resource that stands for the history of a host: it is never run."""
_MARK_AGENT = ("ocf", "pacemaker", "Dummy")
WAITING_MAX = 10_000


class _Handshake(Enum):
    """LOOKING: is it the daemon that the cluster knows?"""

    REGISTERING = auto()
    LOOKING = auto()
    READY = auto()


@dataclass(frozen=True, slots=True)
class Ready:
    """The host takes orders. `is_new`: the daemon was started since a connection was lost, or the last one was ended in order."""

    is_new: bool


@dataclass(frozen=True, slots=True)
class Poked:
    """The daemon answers."""


@dataclass(frozen=True, slots=True)
class Unusable:
    """Nothing more can come of this connection."""

    reason: str


Event = Ready | Poked | NativeDone | ClientCame | ToolSaid | Unusable


class RemoteSession:
    """From the registration to the end. What is to be sent is taken by `outgoing`: each part is a TLS record.

    The daemon remembers resources until it ends. So each connection leaves MARK there, which tells the next one that neither
    daemon nor host was restarted, and that what the cluster knows still holds. An orderly end removes the mark, because anything
    may be done to the host after that. Invariant (`check`): `_runs` has every run that is under way; nothing is ordered before
    READY.
    """

    def __init__(self) -> None:
        self._reader = MessageReader()
        self._state = _Handshake.REGISTERING
        self._number = 0
        self._outgoing: list[bytes] = []
        self._pokes: set[int] = set()
        self._runs: dict[int, int] = {}
        """Number of the run -> number of the request that ordered it."""
        self._known: dict[str, tuple[str, str, str]] = {}
        self._send(register(self._next()))

    @property
    def is_ready(self) -> bool:
        """Whether orders are taken."""
        return self._state is _Handshake.READY

    def outgoing(self) -> tuple[bytes, ...]:
        """What is to be sent since the last call."""
        out, self._outgoing = tuple(self._outgoing), []
        return out

    def poke(self) -> None:
        """Ask whether the daemon answers: the answer is Poked."""
        number = self._next()
        self._pokes.add(number)
        self._send(_call("lrmd_rsc_poke", number))

    def execute(self, run: int, request: Request) -> None:
        """Order an operation; it ends with NativeDone."""
        assert self.is_ready, "an order before the registration"
        agent = request.agent.parts
        if self._known.get(request.resource) != agent:
            self._known[request.resource] = agent
            self._send(introduce(self._next(), request.resource, agent))
        number = self._next()
        self._runs[run] = number
        self._send(execute(number, run, request))

    def forget(self, resource: str) -> None:
        """The cluster knows nothing of this resource any more."""
        if self._known.pop(resource, None) is not None:
            self._unregister(resource)

    def take_leave(self) -> None:
        """This connection ends in order."""
        if self.is_ready:
            self._unregister(MARK)

    def tell_tool(self, session: str, message: Element | None, reply_to: int | None) -> None:
        """Answer the request `reply_to` of a command on the host (None: it has not asked); without a message, hang up on it."""
        if message is None:
            self._send(self._proxied(session, "destroy"))
            return
        if reply_to is None:
            proxy = self._proxied(session, "event")
        else:
            proxy = self._proxied(session, "response", lrmd_ipc_msg_id=str(reply_to))
        etree.SubElement(proxy, "lrmd_ipc_msg").append(message)
        self._send(proxy)

    def answer_shutdown(self, *, accepted: bool) -> None:
        """To a host that is being stopped: it waits until the cluster disconnects, or ends at once."""
        self._send(self._proxied("0", "shutdown_ack" if accepted else "shutdown_nack"))

    def received(self, data: bytes) -> list[Event]:
        """Bytes from the host, and what they mean."""
        out: list[Event] = []
        try:
            for message in self._reader.feed(data):
                said = meaning(message)
                if isinstance(said, Reply):
                    out += self._replied(said)
                elif isinstance(said, NativeDone):
                    if self._runs.pop(said.run, None) is not None:
                        out.append(said)
                elif said is not None:
                    out.append(said)
        except Malformed as bad:
            out.append(Unusable(str(bad)))
        return out

    def _replied(self, reply: Reply) -> list[Event]:
        match self._state:
            case _Handshake.REGISTERING:
                if reply.rc < 0:
                    return [Unusable(f"it refuses the registration (error {-reply.rc})")]
                self._state = _Handshake.LOOKING
                self._send(_call("lrmd_rsc_info", self._next(), {"lrmd_rsc_id": MARK}))
                return []
            case _Handshake.LOOKING:
                self._state = _Handshake.READY
                if reply.rc < 0:
                    self._send(introduce(self._next(), MARK, _MARK_AGENT))
                return [Ready(is_new=reply.rc < 0)]
            case _Handshake.READY:
                return self._answered(reply)

    def _answered(self, reply: Reply) -> list[Event]:
        if reply.number in self._pokes:
            self._pokes.discard(reply.number)
            return [Poked()]
        refused = [run for run, number in self._runs.items() if number == reply.number] if reply.rc < 0 else []
        for run in refused:
            del self._runs[run]
        why = f"the host refuses it (error {-reply.rc})"
        return [NativeDone(run, Rc.UNKNOWN_ERROR, why, OpStatus.ERROR) for run in refused]

    def _unregister(self, resource: str) -> None:
        self._send(_call("lrmd_rsc_unregister", self._next(), {"lrmd_rsc_id": resource}))

    def _proxied(self, session: str, what: str, **more: str) -> Element:
        about = {"lrmd_op": "ipc_fwd", "lrmd_ipc_op": what, **more, "lrmd_ipc_session": session}
        return _request("lrmd_ipc_proxy", self._next(), about)

    def _next(self) -> int:
        self._number += 1
        return self._number

    def _send(self, message: Element) -> None:
        self._outgoing += records(self._number, message)

    def check(self) -> None:
        assert self.is_ready or not self._runs, "an order before the registration"
        assert len(self._runs) <= WAITING_MAX, "too many orders"


PORT = 3121
FRAME_MARK = 0xBADADBBD
VERSION = 1
MESSAGE_BYTES_MAX = 20 << 20
"""Pacemaker's own limit, since bb37829."""

_FIELDS = "IIQQIIII"  # mark, version, number, flags, whole length, header's length, compressed length, length of the XML
_OURS = struct.Struct(f"={_FIELDS}")
_ORDERS = tuple(struct.Struct(f"{order}{_FIELDS}") for order in "<>")


def records(number: int, message: Element) -> tuple[bytes, bytes]:
    """Header and XML, each for a TLS record of its own: the daemon reads 80 bytes at first, and would leave the rest of a longer
    record inside GnuTLS, where no poll() sees it, for up to 60 s."""
    xml = etree.tostring(message, encoding="utf-8") + b"\0"
    return _OURS.pack(FRAME_MARK, VERSION, number, 0, _OURS.size + len(xml), _OURS.size, 0, len(xml)), xml


class MessageReader:
    """Takes bytes as they come, gives whole messages. Invariant: it never holds more than one message and what came with it."""

    def __init__(self) -> None:
        self._held = bytearray()
        self._parser = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False, huge_tree=False)

    def feed(self, data: bytes) -> list[Element]:
        """The messages that are complete now. Raises Malformed: then the connection is of no use any more."""
        self._held += data
        found = []
        while len(self._held) >= _OURS.size:
            length, begin = self._lengths()
            if len(self._held) < length:
                break
            xml = bytes(self._held[begin:length]).rstrip(b"\0")
            del self._held[:length]
            try:
                found.append(etree.fromstring(xml, self._parser))
            except etree.XMLSyntaxError as bad:
                raise Malformed("remote-message", str(bad)) from None
        return found

    def _lengths(self) -> tuple[int, int]:
        """(length of the whole message, where its XML begins)."""
        for order in _ORDERS:
            mark, _, _, _, length, begin, compressed, _ = order.unpack_from(self._held)
            if mark != FRAME_MARK:
                continue
            if compressed or not _OURS.size <= begin < length <= MESSAGE_BYTES_MAX:
                raise Malformed("remote-header", f"a message of {length} bytes, {compressed} of them compressed")
            return length, begin
        raise Malformed("remote-header", "this is not the protocol of pacemaker-remoted")
