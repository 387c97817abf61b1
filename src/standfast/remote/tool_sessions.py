"""Serves Pacemaker's commands on remote hosts, by translating their IPC messages to and from the manager's API.

pacemaker-remoted proxies the messages for `attrd` (attributes), `cib_ro` and `cib_rw` (the CIB), and `crmd` (nodes, cleanups).
The formats are Pacemaker's (lib/common/ipc_attrd.c, ipc_controld.c, lib/cib/cib_native.c) and grow with its releases. An
unknown request is refused, and the command reports an error.
"""

from __future__ import annotations

from collections.abc import Callable

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.api_message import ApiMessage
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_INSUFFICIENT_PRIVILEGES, EXIT_NO_SUCH_OBJECT
from standfast.base.releases import FEATURE_SET
from standfast.base.report import Report, notice
from standfast.compat.xml_text import latest_attribute_values
from standfast.remote.remote_session import ToolMessage, build_xml_element

SESSIONS_MAX = 1000


@dataclass(frozen=True, slots=True)
class ForwardToolRequestToManager:
    """Effect: send an API request to the manager for `user` on a remote host. Pass the reply to `on_manager_reply`."""

    number: int
    request: ApiMessage
    user: str


@dataclass(frozen=True, slots=True)
class MessageToTool:
    """Effect: send an IPC message to a command-line tool on a remote node.

    `reply_to` is the number of the request that the message answers, or None for an asynchronous IPC event. If `message` is
    None, the tool is disconnected instead.
    """

    session: str
    message: Element | None
    reply_to: int | None = None


@dataclass(frozen=True, slots=True)
class UnsupportedRequestReport:
    """Effect: log that a command-line tool on a remote node sent an unsupported request."""

    report: Report


@dataclass(frozen=True, slots=True)
class _PendingRequest:
    said: ToolMessage
    question: TranslatedToolRequest


class ToolSessions:
    """The IPC sessions that command-line tools, such as crm_attribute, have opened from one remote node.

    Invariants: every pending API request belongs to an open session. There are at most SESSIONS_MAX sessions.
    """

    def __init__(self, node: str) -> None:
        self._node = node
        self._servers: dict[str, str] = {}
        self._clients: dict[str, str] = {}
        """The client name that each tool gave in its CIB requests (`cib_clientname`), by session id."""
        self._waiting: dict[int, _PendingRequest] = {}

    def on_message(
        self, number: int, message: ToolMessage
    ) -> tuple[ForwardToolRequestToManager | MessageToTool | UnsupportedRequestReport, ...]:
        """Handle an IPC message from a command-line tool on the remote node.

        If answering needs a request to the manager's API, `number` becomes the id of that request.
        """
        match message.what:
            case "new" if message.server in IPC_SERVER_NAMES and len(self._servers) < SESSIONS_MAX:
                self._servers[message.session] = message.server
            case "new":
                return (MessageToTool(message.session, None),)
            case "destroy":
                self._servers.pop(message.session, None)
                self._clients.pop(message.session, None)
                self._waiting = {key: one for key, one in self._waiting.items() if one.said.session != message.session}
            case "request" if message.session in self._servers and message.message is not None:
                return self._on_request(number, message, message.message)
        return ()

    def on_manager_reply(self, request_id: int, reply: ApiMessage) -> tuple[MessageToTool, ...]:
        """Translate the manager's reply to request `request_id` into messages for the command."""
        waiting = self._waiting.pop(request_id, None)
        return () if waiting is None else self._ipc_messages_for_answer(waiting.said, waiting.question.answer(reply))

    def _on_request(
        self, request_id: int, tool_message: ToolMessage, message: Element
    ) -> tuple[ForwardToolRequestToManager | MessageToTool | UnsupportedRequestReport, ...]:
        server = self._servers[tool_message.session]
        if server == NODES and message.get("crm_task") == "hello":
            return ()
        if message.get("cib_clientname"):
            self._clients[tool_message.session] = message.get("cib_clientname", "")
        if server == ATTRIBUTES:
            meaning = _translate_attrd_request(self._node, message)
        else:
            meaning = (
                _translate_crmd_request(self._node, message)
                if server == NODES
                else _translate_cib_request(tool_message.session, message)
            )
        if isinstance(meaning, TranslatedToolRequest):
            meaning.request.setdefault("client", self._clients.get(tool_message.session, "a command"))
            self._waiting[request_id] = _PendingRequest(tool_message, meaning)
            return (ForwardToolRequestToManager(request_id, meaning.request, tool_message.user),)
        if isinstance(meaning, ToolAnswer):
            return self._ipc_messages_for_answer(tool_message, meaning)
        what = message.get("task") or message.get("cib_op") or message.get("crm_task") or str(message.tag)
        report = notice("remote.unknown-request", f"a command on {self._node} asks {server} for {what}, which is not known here")
        return UnsupportedRequestReport(report), MessageToTool(tool_message.session, None)

    @staticmethod
    def _ipc_messages_for_answer(message: ToolMessage, answer: ToolAnswer) -> tuple[MessageToTool, ...]:
        """Return the IPC messages that deliver `answer` to the tool that sent `message`.

        A tool that waits for a response gets exactly one. If the answer is an IPC event, the response is an acknowledgement.
        """
        if not message.wants_reply:
            return (MessageToTool(message.session, answer.message),)
        if not answer.is_event:
            return (MessageToTool(message.session, answer.message, message.number),)
        return MessageToTool(message.session, _build_ipc_acknowledgement(), message.number), MessageToTool(
            message.session, answer.message
        )

    def check(self) -> None:
        assert len(self._servers) <= SESSIONS_MAX, "too many commands at once"
        assert all(one.said.session in self._servers for one in self._waiting.values()), "a request without its session"


CIB, CIB_READS, ATTRIBUTES, NODES = "cib_rw", "cib_ro", "attrd", "crmd"
IPC_SERVER_NAMES = (CIB, CIB_READS, ATTRIBUTES, NODES)

# The flags of a Pacemaker CIB request (enum cib_call_options).
XPATH, MULTIPLE, CREATES, _NO_CHILDREN, SYNC = 0x2, 0x4, 0x8, 0x20, 0x1000
_NO_SUCH, _DENIED, _INVALID = -6, -13, -22  # Negated errno values that CIB requests return: ENXIO, EACCES and EINVAL.
_KIND_BY_CIB_OPERATION = {f"cib_{kind}": kind for kind in ("create", "modify", "replace", "delete", "erase", "bump")}
_KIND_BY_CIB_OPERATION["cib_delete_alt"] = "delete"


@dataclass(frozen=True, slots=True)
class ToolAnswer:
    """The XML answer to a request from a command-line tool on a remote node.

    With `is_event`, the request is first acknowledged, and the answer follows as an asynchronous IPC event.
    """

    message: Element
    is_event: bool = False


@dataclass(frozen=True, slots=True)
class TranslatedToolRequest:
    """A request to the manager's API on behalf of a remote tool, and the function that turns the reply into the tool's answer."""

    request: ApiMessage
    answer: Callable[[ApiMessage], ToolAnswer]


def _build_ipc_acknowledgement(status: int = 0) -> Element:
    """Build the IPC acknowledgement of a request. A nonzero status means that it was refused."""
    return build_xml_element("ack", function="standfast", line="0", status=str(status))


# ---- attributes -----------------------------------------------------------------------------------------------------


def _translate_attrd_request(node: str, message: Element) -> TranslatedToolRequest | ToolAnswer | None:
    task, name, host = message.get("task"), message.get("attr_name", ""), message.get("attr_host", "")
    host = node if host == "localhost" else host
    if task == "query" and name:
        return TranslatedToolRequest(
            {"verb": "cib.query", "scope": "status"}, lambda reply: _build_attrd_values_reply(reply, name, host)
        )
    if task in ("update", "update-both") and name:
        value = message.get("attr_value")
        change = ["-D"] if value is None else ["-U", value]
        if delay := message.get("attr_dampening"):
            change += ["-d", delay]
        if message.get("attr_is_private") == "1":
            change.append("-p")
        words = ["attrd_updater", "-n", name, "-N", host or node, *change]
        return TranslatedToolRequest({"verb": "tool.call", "words": words}, _acknowledgement_for_reply)
    if task == "clear-failure":
        about = {"resource": message.get("attr_resource", ""), "node": host}  # Without a host, every node is meant.
        operation = message.get("attr_clear_operation", "")
        interval = message.get("attr_clear_interval", "") or "0"
        return TranslatedToolRequest(
            {"verb": "resource.cleanup", **about, "operation": operation, "interval_ms": interval}, _acknowledgement_for_reply
        )
    return ToolAnswer(_build_ipc_acknowledgement()) if task in ("refresh", "update-delay") else None


def _acknowledgement_for_reply(reply: ApiMessage) -> ToolAnswer:
    return ToolAnswer(_build_ipc_acknowledgement(0 if reply.get("ok") else int(reply.get("exit_code", 1))))


def _build_attrd_values_reply(reply: ApiMessage, name: str, host: str) -> ToolAnswer:
    """Build attrd's reply with the values of an attribute on `host`, or on all nodes if `host` is ""."""
    answer = build_xml_element("build_query_reply", t="attrd", subt="query", attr_version="4")
    found = []
    for state in _parse_reply_xml(reply).iter("node_state"):
        pairs = [(pair.get("name", ""), pair.get("value", "")) for pair in state.iterfind("transient_attributes/*/nvpair")]
        found += [(state.get("uname", ""), value) for value in latest_attribute_values(pairs, name)]
    if found:
        answer.set("attr_name", name)
    for where, value in found:
        if host in ("", where):
            answer.append(build_xml_element("node", attr_host=where, attr_value=value))
    return ToolAnswer(answer)


# ---- the CIB --------------------------------------------------------------------------------------------------------


def _translate_cib_request(session: str, message: Element) -> TranslatedToolRequest | ToolAnswer | None:
    operation = message.get("cib_op", "")
    if operation == "register":
        return ToolAnswer(build_xml_element("cib_common_callback_worker", cib_op=operation, cib_clientid=session))
    if operation == "cib_notify":
        # Acknowledge the tool's subscription to CIB changes, but never send it a notification.
        # That is enough, because the tools that subscribe also poll the CIB.
        return ToolAnswer(_build_ipc_acknowledgement())
    options = _int_attribute(message, "cib_callopt")
    section = message.get("cib_section", "")
    place = {"xpath": section} if options & XPATH else {"scope": "" if section in ("", "cib") else section}

    def answer(reply: ApiMessage) -> ToolAnswer:
        return _build_cib_reply(session, message, reply)

    if operation == "cib_query":
        return TranslatedToolRequest({"verb": "cib.query", **place}, answer)
    if operation == "noop":
        return answer({"ok": True})
    kind = _KIND_BY_CIB_OPERATION.get(operation)
    if kind is None:
        return None
    data = message.find("cib_calldata")
    step: ApiMessage = {"kind": kind, **place, "allow_create": bool(options & CREATES), "multiple": bool(options & MULTIPLE)}
    if data is not None and len(data):
        step["xml"] = etree.tostring(data[0], encoding="unicode")
    return TranslatedToolRequest({"verb": "cib.apply", "operations": [step]}, answer)


def _build_cib_reply(session: str, message: Element, reply: ApiMessage) -> ToolAnswer:
    """Translate the manager's `reply` into the answer that Pacemaker's CIB daemon would give to the request `message`.

    A synchronous request gets the answer as its response. Any other request gets it as an asynchronous IPC event.
    """
    copied = {name: message.get(name, "") for name in ("cib_op", "cib_callid", "cib_callopt")}
    answer = build_xml_element("cib-reply", t="cib", **copied, cib_clientid=session, cib_rc=str(_errno_for_manager_reply(reply)))
    options = _int_attribute(message, "cib_callopt")
    if reply.get("ok") and reply.get("xml"):
        found = _parse_reply_xml(reply)
        if options & _NO_CHILDREN:
            del found[:]
        etree.SubElement(answer, "cib_calldata").append(found)
    return ToolAnswer(answer, is_event=not options & SYNC)


def _errno_for_manager_reply(reply: ApiMessage) -> int:
    if reply.get("ok"):
        return 0
    return {EXIT_NO_SUCH_OBJECT: _NO_SUCH, EXIT_INSUFFICIENT_PRIVILEGES: _DENIED}.get(int(reply.get("exit_code", 1)), _INVALID)


# ---- nodes ----------------------------------------------------------------------------------------------------------


def _translate_crmd_request(node: str, message: Element) -> TranslatedToolRequest | ToolAnswer | None:
    task = message.get("crm_task")

    def said(content: Element, name: str = "") -> ToolAnswer:
        return ToolAnswer(_build_controller_reply(message, content, name or str(task)), is_event=True)

    if task == "node-info":
        wanted = message.get("id") or message.get("uname") or node
        return TranslatedToolRequest(
            {"verb": "cib.query", "scope": "nodes"}, lambda reply: said(_build_node_info_xml(reply, wanted))
        )
    if task == "list-nodes":
        return TranslatedToolRequest({"verb": "cib.query", "scope": "status"}, lambda reply: said(_build_node_list_xml(reply)))
    if task == "ping":
        return said(build_xml_element("ping", crm_subsystem="crmd", crmd_state="S_IDLE", result="ok"))
    about = message.find("crm_xml/*")
    if task == "lrm_delete" and about is not None:
        resource = about.find("primitive")
        wanted = resource.get("id", "") if resource is not None else ""
        request = {"verb": "resource.cleanup", "resource": wanted, "node": about.get("on_node") or node, "refresh": True}
        return TranslatedToolRequest(request, lambda _: said(build_xml_element("node_state", uname=node), "lrm_invoke"))
    if task == "probe_again":
        request = {"verb": "resource.cleanup", "refresh": True}
        return TranslatedToolRequest(request, lambda _: said(build_xml_element("data_for_probe_again")))
    return None


def _build_node_info_xml(reply: ApiMessage, node_name: str) -> Element:
    found = build_xml_element("node", **{"crm_subsystem": "crmd", "have-quorum": "true"})
    for node in _parse_reply_xml(reply).iter("node"):
        if node_name in (node.get("id"), node.get("uname")):
            is_remote = node.get("type") == "remote"
            about = {"id": node.get("id", ""), "uname": node.get("uname", ""), "crmd": "member"}
            found.attrib.update({**about, "remote_node": "true" if is_remote else "false"})
    return found


def _build_node_list_xml(reply: ApiMessage) -> Element:
    nodes = etree.Element("nodes")
    for state in _parse_reply_xml(reply).iter("node_state"):
        if state.get("id", "").isdecimal():
            word = "member" if state.get("in_ccm") == "true" else "lost"
            nodes.append(build_xml_element("node", id=state.get("id", ""), uname=state.get("uname", ""), in_ccm=word))
    return nodes


def _build_controller_reply(message: Element, content: Element, task: str) -> Element:
    about = {"crm_task": task, "crm_sys_to": message.get("crm_sys_from", ""), "crm_sys_from": "crmd", "src": "standfast"}
    kind = {"t": "crmd", "version": FEATURE_SET, "subt": "response", "reference": message.get("reference", "")}
    answer = build_xml_element("create_reply_adv", **kind, **about)
    etree.SubElement(answer, "crm_xml").append(content)
    return answer


def _parse_reply_xml(reply: ApiMessage) -> Element:
    """Parse the XML in the manager's reply. Return an empty element if the request failed."""
    parser = etree.XMLParser(remove_blank_text=True, resolve_entities=False, no_network=True, huge_tree=True)
    return etree.fromstring(str(reply["xml"]).encode(), parser) if reply.get("ok") and reply.get("xml") else etree.Element("none")


def _int_attribute(message: Element, name: str) -> int:
    text = message.get(name, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= 10 else 0
