"""Tests the pacemaker-remoted protocol against traffic recorded from Debian's daemon."""

from __future__ import annotations

import random
import struct

import pytest

from standfast.base.byte_reader import Malformed
from standfast.base.operations import Agent, AgentClass, NativeOperationDone, OperationRequest, OpStatus
from standfast.remote import remote_session
from standfast.remote.remote_session import (
    DaemonPingAnswered,
    MessageReader,
    OtherClientConnected,
    RemoteHostReady,
    RemoteSession,
    RemoteSessionFailed,
    ToolMessage,
    encode_as_tls_records,
)
from tests.unit.remote.remote_frames import RECORDED, said_to

DUMMY = Agent(AgentClass.OCF, "pacemaker", "Dummy")


def request(action: str, resource: str = "d", agent: Agent = DUMMY) -> OperationRequest:
    return OperationRequest(resource, agent, action, 0, 20_000, (("state", "/run/d.state"),), (("timeout", "20000"),), "1:0:0:x")


@pytest.mark.parametrize("seed", range(5))
def test_recorded_daemon_stream_is_parsed_the_same_however_it_is_split(seed: int) -> None:
    draw, records_of_a = random.Random(seed), [data for name, data in RECORDED if name == "A"]
    session = RemoteSession()
    events = session.on_data(b"".join(records_of_a[:4]))  # registration, and the check whether the daemon knows this cluster
    session.ping()
    session.execute(7, request("start"))
    session.execute(8, request("monitor"))
    session.execute(9, request("start", "n", Agent(AgentClass.OCF, "pacemaker", "Nix")))
    data = b"".join(records_of_a[4:])
    while data:
        length = draw.choice((1, 7, 40, 500, 5000))
        events += session.on_data(data[:length])
        data = data[length:]
    assert events[:5] == [
        RemoteHostReady(is_new=True),
        DaemonPingAnswered(),
        NativeOperationDone(7, 0, "", OpStatus.DONE),
        NativeOperationDone(8, 0, "", OpStatus.DONE),
        NativeOperationDone(9, 5, "Nix: No such file or directory", OpStatus.NOT_INSTALLED),
    ]
    tools = [event for event in events if isinstance(event, ToolMessage)]
    assert [(tool.what, tool.server) for tool in tools if tool.what == "new"] == [("new", "attrd"), ("new", "crmd")]
    update = next(tool for tool in tools if tool.what == "request")
    assert (update.number, update.wants_reply, update.user) == (1, True, "root")
    assert update.message is not None
    assert update.message.get("attr_name") == "ping"
    assert events[-1] == OtherClientConnected()


def test_reconnecting_session_detects_that_the_daemon_has_not_restarted() -> None:
    session = RemoteSession()
    assert session.on_data(said_to("B")) == [RemoteHostReady(is_new=False)]


def test_message_header_and_xml_are_sent_as_separate_tls_records() -> None:
    header, xml = encode_as_tls_records(1, remote_session.build_register_client_request(1))
    assert xml == (
        b'<lrmd_command t="lrmd" lrmd_op="register" lrmd_clientname="standfast" lrmd_protocol_version="1.1" '
        b'lrmd_is_ipc_provider="true" lrmd_remote_msg_id="1" lrmd_remote_msg_type="request"/>\0'
    )
    assert struct.unpack("=IIQQIIII", header) == (0xBADADBBD, 1, 1, 0, 40 + len(xml), 40, 0, len(xml))


def test_message_from_a_host_with_the_opposite_byte_order_is_decoded() -> None:
    xml = b"<lrmd_reply/>\0"
    for order in "<>":
        header = struct.pack(f"{order}IIQQIIII", 0xBADADBBD, 1, 1, 0, 40 + len(xml), 40, 0, len(xml))
        assert [message.tag for message in MessageReader().feed(header + xml)] == ["lrmd_reply"]


@pytest.mark.parametrize(
    "data",
    [
        b"HTTP/1.1 400 Bad Request\r\n\r\n" + bytes(40),
        struct.pack("=IIQQIIII", 0xBADADBBD, 1, 1, 0, 1 << 31, 40, 0, 0),
        struct.pack("=IIQQIIII", 0xBADADBBD, 1, 1, 0, 44, 40, 0, 4) + b"<a>\0",
        struct.pack("=IIQQIIII", 0xBADADBBD, 1, 1, 0, 10, 40, 0, 4),
    ],
)
def test_invalid_protocol_data_makes_the_connection_unusable(data: bytes) -> None:
    with pytest.raises(Malformed):
        MessageReader().feed(data)
    assert [type(event) for event in RemoteSession().on_data(data)] == [RemoteSessionFailed]


def test_operation_rejected_by_the_daemon_ends_with_an_error_result() -> None:
    session = RemoteSession()
    session.on_data(said_to("B"))
    session.execute(5, request("start"))
    reply = b'<lrmd_reply lrmd_rc="-19" lrmd_remote_msg_id="%d"/>' % session._runs[5]
    header = struct.pack("=IIQQIIII", 0xBADADBBD, 1, 1, 0, 41 + len(reply), 40, 0, len(reply) + 1)
    assert session.on_data(header + reply + b"\0") == [
        NativeOperationDone(5, 1, "the host refuses it (error 19)", OpStatus.ERROR)
    ]
    session.check()
