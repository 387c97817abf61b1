"""The client side of one connection to pacemaker-remoted: its messages, states and wire format. No I/O.

The messages are the calls of Pacemaker's executor (include/crm/lrmd.h). Every run of an operation is requested
separately, even for a recurring monitor. Our executor does the queueing and repeating, so nothing is left on the host if
the connection is lost.

On the wire a message is a 40-byte header, then XML with a closing zero byte (lib/common/remote.c, struct remote_header_v0).
Numbers are in the sender's byte order, which the first word reveals.
"""

from __future__ import annotations

import re
import struct
from enum import Enum, auto

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.operations import NativeOperationDone, OperationRequest, OpStatus, Rc
from standfast.base.releases import FEATURE_SET
from standfast.base.remote_watchdog import WATCHER_OPERATION, Verdict, WatcherQuestion

LRMD_PROTOCOL_VERSION = "1.1"
"""The version of the Pacemaker Remote protocol that this node announces.

It stays below 1.2, because from that version on the remote host would ask the cluster for schema files.
"""
CLIENT_NAME = "standfast"
UNASKED_RELEASE_NUMBER = 0
"""The question number in the verdict that releases the SBD watcher when the connection stops. No question has this number."""


NOTIFY_ONLY_REQUESTER_OPTION = 2
_XML_ATTRIBUTE_NAME = re.compile(r"(?!xmlns)[A-Za-z_][A-Za-z0-9_.-]*")
_OP_STATUS_BY_NUMBER = {int(status): status for status in OpStatus}


@dataclass(frozen=True, slots=True)
class RemoteDaemonReply:
    """The daemon's reply to request `number`. A negative `rc` is an errno, and any other value means success.

    The reply to the registration has the host's PCMK_node_start_state in `start_state`. It also says whether the daemon
    `relays_watcher`, which only Standfast's does.
    """

    number: int
    rc: int
    start_state: str = ""
    relays_watcher: bool = False


@dataclass(frozen=True, slots=True)
class WatcherAsked:
    """The question `number` of the host's SBD watcher."""

    number: int
    question: WatcherQuestion


@dataclass(frozen=True, slots=True)
class OtherClientConnected:
    """Another cluster node, or another cluster, has connected to the same host."""


@dataclass(frozen=True, slots=True)
class ToolMessage:
    """A message from a command-line tool on the remote host, such as crm_attribute, to the cluster daemon named `server`.

    `what` is the message type: new, request, destroy or shutdown_req. `session` identifies the tool's connection. If
    `wants_reply` is set, the reply must carry `number`.
    """

    what: str
    server: str
    session: str
    number: int
    wants_reply: bool
    user: str
    message: Element | None


Message = RemoteDaemonReply | NativeOperationDone | OtherClientConnected | ToolMessage | WatcherAsked

_IPC_FLAG_WANTS_REPLY = 512  # Pacemaker's IPC flag for a request that expects a response (crm_ipc_client_response).


def build_register_client_request(request_id: int) -> Element:
    """Build the `register` request, which opens every connection to a remote daemon.

    The request also asks the daemon to forward messages from the command-line tools on its host to this node.
    """
    attributes = {"lrmd_op": "register", "lrmd_clientname": CLIENT_NAME, "lrmd_protocol_version": LRMD_PROTOCOL_VERSION}
    return _build_request_element("lrmd_command", request_id, {"t": "lrmd", **attributes, "lrmd_is_ipc_provider": "true"})


def build_register_resource_request(request_id: int, resource: str, agent: tuple[str, str, str]) -> Element:
    """Build the idempotent request that registers a resource with its agent's (class, provider, type)."""
    kind, provider, name = agent
    about = {"lrmd_rsc_id": resource, "lrmd_class": kind, "lrmd_type": name}
    return _build_lrmd_request("lrmd_rsc_register", request_id, {**about, "lrmd_provider": provider} if provider else about)


def build_exec_request(request_id: int, run_id: int, request: OperationRequest) -> Element:
    """Build the request that runs an operation once on the remote host. `run_id` is the id with which its result comes back."""
    about = {
        "lrmd_rsc_id": request.resource,
        "lrmd_rsc_action": request.action,
        "lrmd_rsc_userdata_str": str(run_id),
        "lrmd_rsc_interval": "0",
        "lrmd_timeout": str(request.timeout_ms),
        "lrmd_rsc_start_delay": "0",
    }
    message = _build_lrmd_request("lrmd_rsc_exec", request_id, about, options=NOTIFY_ONLY_REQUESTER_OPTION)
    meta = {f"CRM_meta_{name}": value for name, value in request.meta}
    values = {"crm_feature_set": FEATURE_SET, **dict(request.parameters), **meta}
    attributes = etree.SubElement(message[0][0], "attributes")
    for name, value in values.items():
        if _XML_ATTRIBUTE_NAME.fullmatch(name):
            attributes.set(name, value)
        else:  # Pacemaker reads such a parameter from an element (xml2list).
            etree.SubElement(attributes, "param", name=name, value=value)
    return message


def parse_message(message: Element) -> Message | None:
    """Parse a message from the daemon. Return None for kinds that we ignore."""
    if message.tag == "lrmd_reply":
        number, rc = _int_attribute(message, "lrmd_remote_msg_id"), _int_attribute(message, "lrmd_rc")
        return RemoteDaemonReply(number, rc, message.get("node_start_state", ""), message.get(WATCHER_OPERATION) == "true")
    if message.tag == "lrmd_ipc_proxy":
        return _parse_tool_message(message)
    if message.tag != "lrmd_notify":
        return None
    operation = message.get("lrmd_op")
    if operation == "lrmd_rsc_new_client":
        return OtherClientConnected()
    if operation == WATCHER_OPERATION:
        question = WatcherQuestion(parse_number_or_zero(message.get("resets_in_s")), message.get("is_leaving") == "true")
        return WatcherAsked(_int_attribute(message, "number"), question)
    if operation != "lrmd_rsc_exec":
        return None
    status = _OP_STATUS_BY_NUMBER.get(_int_attribute(message, "lrmd_exec_op_status"), OpStatus.ERROR)
    rc = _int_attribute(message, "lrmd_exec_rc", Rc.UNKNOWN_ERROR)
    reason = message.get("lrmd_rsc_exit_reason", "")
    return NativeOperationDone(_int_attribute(message, "lrmd_rsc_userdata_str"), rc, reason, status)


def _parse_tool_message(message: Element) -> ToolMessage:
    content = message.find("lrmd_ipc_msg")
    return ToolMessage(
        what=message.get("lrmd_ipc_op", ""),
        server=message.get("lrmd_ipc_server", ""),
        session=message.get("lrmd_ipc_session", ""),
        number=_int_attribute(message, "lrmd_ipc_msg_id"),
        wants_reply=bool(_int_attribute(message, "lrmd_ipc_msg_flags") & _IPC_FLAG_WANTS_REPLY),
        user=message.get("lrmd_ipc_user", ""),
        message=content[0] if content is not None and len(content) else None,
    )


def build_xml_element(tag: str, /, **attributes: str) -> Element:
    made = etree.Element(tag)
    made.attrib.update(attributes)
    return made


def parse_number_or_zero(text: str | None) -> int:
    """Parse a non-negative number. Return 0 for invalid text, as Pacemaker does."""
    return int(text) if text and text.isascii() and text.isdecimal() and len(text) <= 18 else 0


def _build_request_element(tag: str, request_id: int, attributes: dict[str, str]) -> Element:
    return build_xml_element(tag, **attributes, lrmd_remote_msg_id=str(request_id), lrmd_remote_msg_type="request")


def _build_lrmd_request(operation: str, request_id: int, resource: dict[str, str] | None = None, *, options: int = 0) -> Element:
    attributes = {"t": "lrmd", "lrmd_op": operation, "lrmd_timeout": "0", "lrmd_callopt": str(options)}
    message = _build_request_element("lrmd_command", request_id, attributes)
    about = {"lrmd_origin": CLIENT_NAME, **(resource or {})}
    etree.SubElement(message, "lrmd_calldata").append(build_xml_element("lrmd_rsc", **about))
    return message


def _int_attribute(message: Element, name: str, default: int = 0) -> int:
    """Parse a numeric attribute of a message. Return `default` if it is invalid, as Pacemaker does."""
    text = message.get(name, "")
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdecimal() and len(digits) <= 18 else default


RESTART_DETECTION_RESOURCE_ID = "standfast-known-host"
"""The id of a dummy resource that is registered with the remote daemon, only to detect restarts of that daemon.

If it is still registered at the next connection, the daemon has not restarted.
"""
_RESTART_DETECTION_RESOURCE_AGENT = ("ocf", "pacemaker", "Dummy")
PENDING_REQUESTS_MAX = 10_000


class _HandshakeStage(Enum):
    """The stage of the handshake with a remote host's daemon.

    In the LOOKING stage, this node checks whether the daemon has restarted. It asks for a dummy resource that the previous
    connection registered, and that a restarted daemon has forgotten.
    """

    REGISTERING = auto()
    LOOKING = auto()
    READY = auto()


@dataclass(frozen=True, slots=True)
class RemoteHostReady:
    """Event: the remote host is ready to run operations.

    `is_new` is True if the state of the host's resources is unknown and must be probed. That is the case after its daemon has
    restarted, and after a clean disconnect.
    """

    is_new: bool


@dataclass(frozen=True, slots=True)
class DaemonPingAnswered:
    """Event: the daemon answered a ping."""


@dataclass(frozen=True, slots=True)
class RemoteSessionFailed:
    """Event: the connection has failed and must be closed."""

    reason: str


Event = (
    RemoteHostReady
    | DaemonPingAnswered
    | NativeOperationDone
    | OtherClientConnected
    | ToolMessage
    | WatcherAsked
    | RemoteSessionFailed
)


class RemoteSession:
    """The protocol state of one connection to a remote daemon. `take_outgoing_records` returns the TLS records to send.

    To detect restarts of the daemon, each connection registers a dummy resource (RESTART_DETECTION_RESOURCE_ID), which the daemon
    remembers until it exits. If the next connection finds that resource, the host's state as recorded in the cluster is still
    valid. A clean disconnect unregisters the resource, because the host may be changed while it is outside the cluster.

    Invariants: `_runs` holds every operation that awaits its result. No operation is sent before the handshake is complete.
    """

    def __init__(self) -> None:
        self._reader = MessageReader()
        self._state = _HandshakeStage.REGISTERING
        self.start_state = ""
        """The host's PCMK_node_start_state."""
        self._has_watcher_relay = False
        self._number = 0
        self._outgoing: list[bytes] = []
        self._pokes: set[int] = set()
        self._runs: dict[int, int] = {}
        """Maps the id of each operation that is running on the remote host to the number of the request that started it."""
        self._known: dict[str, tuple[str, str, str]] = {}
        self._send(build_register_client_request(self._next_request_number()))

    @property
    def is_ready(self) -> bool:
        """Return True if the handshake is complete, so that operations can be sent."""
        return self._state is _HandshakeStage.READY

    def take_outgoing_records(self) -> tuple[bytes, ...]:
        """Return and clear the TLS records that are queued for sending."""
        out, self._outgoing = tuple(self._outgoing), []
        return out

    def ping(self) -> None:
        """Ping the daemon. Its reply produces a `DaemonPingAnswered` event."""
        number = self._next_request_number()
        self._pokes.add(number)
        self._send(_build_lrmd_request("lrmd_rsc_poke", number))

    def execute(self, run_id: int, request: OperationRequest) -> None:
        """Send an operation to the host. Its result produces a `NativeOperationDone` event."""
        assert self.is_ready, "an order before the registration"
        agent = request.agent.parts
        if self._known.get(request.resource) != agent:
            self._known[request.resource] = agent
            self._send(build_register_resource_request(self._next_request_number(), request.resource, agent))
        number = self._next_request_number()
        self._runs[run_id] = number
        self._send(build_exec_request(number, run_id, request))

    def unregister_resource(self, resource: str) -> None:
        """Unregister a resource from the remote daemon."""
        if self._known.pop(resource, None) is not None:
            self._send_unregister_request(resource)

    def prepare_disconnect(self) -> None:
        """Prepare a clean disconnect, after which the next connection must probe the remote host's resources again.

        To signal that, unregister the dummy resource that is used to detect restarts of the remote daemon.
        """
        if self.is_ready:
            self._send_unregister_request(RESTART_DETECTION_RESOURCE_ID)

    def send_to_tool(self, session: str, message: Element | None, reply_to: int | None) -> None:
        """Send `message` to a command-line tool on the remote host, whose connection is identified by `session`.

        The message is the reply to request number `reply_to`, or an event if `reply_to` is None. If `message` is None,
        disconnect the tool instead.
        """
        if message is None:
            self._send(self._build_ipc_proxy_message(session, "destroy"))
            return
        if reply_to is None:
            proxy = self._build_ipc_proxy_message(session, "event")
        else:
            proxy = self._build_ipc_proxy_message(session, "response", lrmd_ipc_msg_id=str(reply_to))
        etree.SubElement(proxy, "lrmd_ipc_msg").append(message)
        self._send(proxy)

    def answer_shutdown_request(self, *, accepted: bool) -> None:
        """Answer the remote host's request to shut down.

        If `accepted` is True, the host's daemon waits until the cluster disconnects. Otherwise the daemon exits at once.
        """
        self._send(self._build_ipc_proxy_message("0", "shutdown_ack" if accepted else "shutdown_nack"))

    def answer_watcher(self, number: int, verdict: Verdict) -> None:
        """Send the verdict on the question `number` of the host's SBD watcher, unless the daemon would not understand it."""
        if self._has_watcher_relay:
            about = {"lrmd_op": WATCHER_OPERATION, "number": str(number), "verdict": verdict.value}
            self._send(_build_request_element("lrmd_command", self._next_request_number(), about))

    def on_data(self, data: bytes) -> list[Event]:
        """Process bytes from the host, and return the resulting events."""
        out: list[Event] = []
        try:
            for message in self._reader.feed(data):
                said = parse_message(message)
                if isinstance(said, RemoteDaemonReply):
                    out += self._on_reply(said)
                elif isinstance(said, NativeOperationDone):
                    if self._runs.pop(said.run, None) is not None:
                        out.append(said)
                elif said is not None:
                    out.append(said)
        except Malformed as bad:
            out.append(RemoteSessionFailed(str(bad)))
        return out

    def _on_reply(self, reply: RemoteDaemonReply) -> list[Event]:
        match self._state:
            case _HandshakeStage.REGISTERING:
                if reply.rc < 0:
                    return [RemoteSessionFailed(f"it refuses the registration (error {-reply.rc})")]
                self._state = _HandshakeStage.LOOKING
                self.start_state = reply.start_state
                self._has_watcher_relay = reply.relays_watcher
                self._send(
                    _build_lrmd_request(
                        "lrmd_rsc_info", self._next_request_number(), {"lrmd_rsc_id": RESTART_DETECTION_RESOURCE_ID}
                    )
                )
                return []
            case _HandshakeStage.LOOKING:
                self._state = _HandshakeStage.READY
                if reply.rc < 0:
                    self._send(
                        build_register_resource_request(
                            self._next_request_number(), RESTART_DETECTION_RESOURCE_ID, _RESTART_DETECTION_RESOURCE_AGENT
                        )
                    )
                return [RemoteHostReady(is_new=reply.rc < 0)]
            case _HandshakeStage.READY:
                return self._on_reply_after_handshake(reply)

    def _on_reply_after_handshake(self, reply: RemoteDaemonReply) -> list[Event]:
        if reply.number in self._pokes:
            self._pokes.discard(reply.number)
            return [DaemonPingAnswered()]
        refused = [run for run, number in self._runs.items() if number == reply.number] if reply.rc < 0 else []
        for run in refused:
            del self._runs[run]
        why = f"the host refuses it (error {-reply.rc})"
        return [NativeOperationDone(run, Rc.UNKNOWN_ERROR, why, OpStatus.ERROR) for run in refused]

    def _send_unregister_request(self, resource: str) -> None:
        self._send(_build_lrmd_request("lrmd_rsc_unregister", self._next_request_number(), {"lrmd_rsc_id": resource}))

    def _build_ipc_proxy_message(self, session: str, ipc_operation: str, **attributes: str) -> Element:
        about = {"lrmd_op": "ipc_fwd", "lrmd_ipc_op": ipc_operation, **attributes, "lrmd_ipc_session": session}
        return _build_request_element("lrmd_ipc_proxy", self._next_request_number(), about)

    def _next_request_number(self) -> int:
        self._number += 1
        return self._number

    def _send(self, message: Element) -> None:
        self._outgoing += encode_as_tls_records(self._number, message)

    def check(self) -> None:
        assert self.is_ready or not self._runs, "an order before the registration"
        assert len(self._runs) <= PENDING_REQUESTS_MAX, "too many orders"


DEFAULT_REMOTE_DAEMON_PORT = 3121
FRAME_MAGIC = 0xBADADBBD
VERSION = 1
MESSAGE_BYTES_MAX = 20 << 20
"""The largest accepted message. It matches Pacemaker's limit since commit bb37829."""

# The fields are: byte order mark, version, number, flags, total length, header length, compressed length, XML length.
_HEADER_FORMAT = "IIQQIIII"
_NATIVE_BYTE_ORDER_HEADER = struct.Struct(f"={_HEADER_FORMAT}")
_HEADERS_BY_BYTE_ORDER = tuple(struct.Struct(f"{order}{_HEADER_FORMAT}") for order in "<>")


def encode_as_tls_records(number: int, message: Element) -> tuple[bytes, bytes]:
    """Encode a message as two TLS records: one for the header and one for the XML.

    A single record would stall, because pacemaker-remoted first reads only 80 bytes. The rest would stay buffered in GnuTLS,
    unseen by poll(), for up to 60 s.
    """
    xml = etree.tostring(message, encoding="utf-8") + b"\0"
    return _NATIVE_BYTE_ORDER_HEADER.pack(
        FRAME_MAGIC, VERSION, number, 0, _NATIVE_BYTE_ORDER_HEADER.size + len(xml), _NATIVE_BYTE_ORDER_HEADER.size, 0, len(xml)
    ), xml


class MessageReader:
    """Splits a byte stream into XML messages. Between calls it buffers less than one message."""

    def __init__(self) -> None:
        self._held = bytearray()
        self._parser = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False, huge_tree=False)

    def feed(self, data: bytes) -> list[Element]:
        """Append `data` and return the complete messages. Raise Malformed if the stream is invalid and must be closed."""
        self._held += data
        found = []
        while len(self._held) >= _NATIVE_BYTE_ORDER_HEADER.size:
            length, begin = self._parse_header_lengths()
            if len(self._held) < length:
                break
            xml = bytes(self._held[begin:length]).rstrip(b"\0")
            del self._held[:length]
            try:
                found.append(etree.fromstring(xml, self._parser))
            except etree.XMLSyntaxError as bad:
                raise Malformed("remote-message", str(bad)) from None
        return found

    def _parse_header_lengths(self) -> tuple[int, int]:
        """Parse the buffered header into (total message length, offset of the XML)."""
        for order in _HEADERS_BY_BYTE_ORDER:
            mark, _, _, _, length, begin, compressed, _ = order.unpack_from(self._held)
            if mark != FRAME_MAGIC:
                continue
            if compressed or not _NATIVE_BYTE_ORDER_HEADER.size <= begin < length <= MESSAGE_BYTES_MAX:
                raise Malformed("remote-header", f"a message of {length} bytes, {compressed} of them compressed")
            return length, begin
        raise Malformed("remote-header", "this is not the protocol of pacemaker-remoted")
