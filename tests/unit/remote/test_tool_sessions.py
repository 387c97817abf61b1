"""Tests the replies to Pacemaker's command-line tools on a remote host, partly with recorded requests."""

from __future__ import annotations

from typing import Any

from lxml import etree

from standfast.remote.remote_session import RemoteSession, ToolMessage
from standfast.remote.tool_sessions import ForwardToolRequestToManager, MessageToTool, ToolSessions, UnsupportedRequestReport
from tests.unit.remote.remote_frames import said_to

NODES = '<nodes><node id="1" uname="n1"/><node id="far" type="remote" uname="far"/></nodes>'
STATUS = """<status><node_state id="far" uname="far"><transient_attributes id="far"><instance_attributes id="status-far">
<nvpair id="status-far-ping" name="ping" value="1000"/></instance_attributes></transient_attributes></node_state></status>"""


def recorded() -> list[ToolMessage]:
    return [event for event in RemoteSession().on_data(said_to("A")) if isinstance(event, ToolMessage)]


def request(server: str, attributes: dict[str, str], wants_reply: bool = True) -> tuple[Any, Any]:
    """Connect a tool to `server` and send one request. Return the sessions and the effects of the request."""
    sessions = ToolSessions("far")
    assert sessions.on_message(1, ToolMessage("new", server, "s", 0, False, "", None)) == ()
    out = sessions.on_message(2, ToolMessage("request", "", "s", 5, wants_reply, "root", etree.Element("message", attributes)))
    sessions.check()
    return sessions, out


def test_recorded_tool_messages_are_translated_into_manager_requests() -> None:
    sessions = ToolSessions("far")
    asked = [one for number, said in enumerate(recorded()) for one in sessions.on_message(number, said)]
    assert [one.request for one in asked if isinstance(one, ForwardToolRequestToManager)] == [
        {"verb": "tool.call", "words": ["attrd_updater", "-n", "ping", "-N", "far", "-U", "1"], "client": "a command"},
        {"verb": "cib.query", "scope": "nodes", "client": "a command"},
    ]
    assert len(asked) == 2


def test_crm_node_on_a_remote_node_gets_the_name_of_that_node() -> None:
    sessions, (question,) = request(
        "crmd", {"crm_task": "node-info", "reference": "r-1", "crm_sys_from": "uuid"}, wants_reply=False
    )
    (reply,) = sessions.on_manager_reply(question.number, {"ok": True, "xml": NODES})
    assert reply.reply_to is None
    assert (reply.message.get("reference"), reply.message.get("crm_sys_to")) == ("r-1", "uuid")
    node = reply.message.find("crm_xml/node")
    assert (node.get("uname"), node.get("remote_node")) == ("far", "true")


def test_cib_query_result_is_sent_as_an_ipc_event_unless_the_call_is_synchronous() -> None:
    """cibadmin waits for an IPC event. crm_attribute makes a synchronous call, and waits for the response."""
    query = {"cib_op": "cib_query", "cib_callid": "3", "cib_section": "nodes"}
    for options, is_response in (("0", False), ("4096", True)):
        sessions, (question,) = request("cib_rw", {**query, "cib_callopt": options})
        assert question.request["scope"] == "nodes"
        *acknowledged, reply = sessions.on_manager_reply(question.number, {"ok": True, "xml": NODES})
        assert [one.message.tag for one in acknowledged] == ([] if is_response else ["ack"])
        assert reply.reply_to == (5 if is_response else None)
        assert (reply.message.get("cib_callid"), reply.message.get("cib_rc")) == ("3", "0")
        assert len(reply.message.findall("cib_calldata/nodes/node")) == 2


def test_manager_errors_are_mapped_to_pacemaker_error_numbers() -> None:
    for exit_code, errno in ((105, "-6"), (4, "-13"), (1, "-22")):
        sessions, (question,) = request("cib_rw", {"cib_op": "cib_query", "cib_callopt": "4096"})
        (reply,) = sessions.on_manager_reply(question.number, {"ok": False, "exit_code": exit_code})
        assert reply.message.get("cib_rc") == errno


def test_attribute_query_returns_values_for_one_node_or_all() -> None:
    for host, count in (("far", 1), ("", 1), ("n1", 0)):
        sessions, (question,) = request("attrd", {"task": "query", "attr_name": "ping", "attr_host": host})
        (reply,) = sessions.on_manager_reply(question.number, {"ok": True, "xml": STATUS})
        assert len(reply.message.findall("node[@attr_value='1000']")) == count


def test_remote_node_refuses_tool_requests_for_an_unsupported_daemon_or_task() -> None:
    assert ToolSessions("far").on_message(1, ToolMessage("new", "stonith-ng", "s", 0, False, "", None)) == (
        MessageToTool("s", None),
    )
    _, (unknown, end) = request("crmd", {"crm_task": "levitate"})
    assert isinstance(unknown, UnsupportedRequestReport)
    assert end == MessageToTool("s", None)


def test_reply_is_dropped_if_the_tool_has_already_disconnected() -> None:
    sessions, (question,) = request("attrd", {"task": "query", "attr_name": "ping"})
    sessions.on_message(3, ToolMessage("destroy", "", "s", 0, False, "", None))
    assert sessions.on_manager_reply(question.number, {"ok": True, "xml": STATUS}) == ()
