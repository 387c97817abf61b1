"""Tests the remote node's daemon against the cluster member's side of the protocol, with scripted agents."""

from __future__ import annotations

import random
from typing import Any

import pytest
from lxml import etree

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    KillAgent,
    NativeOperationDone,
    OperationRequest,
    OpStatus,
    RunAgent,
)
from standfast.cib.cib_document import Cib
from standfast.cli.manager_client import ManagerClient
from standfast.client.cib_file import status_reply_for_cib
from standfast.executor.agent_environment import Settings
from standfast.executor.executor_effects import UnitEnded
from standfast.remote.client_requests import (
    ClientConnected,
    ClientConnectionClosed,
    ClientDataReceived,
    DisconnectClient,
    ExitDaemon,
    LocalCallerDisconnected,
    LocalRequestReceived,
    ReplyToLocalCaller,
    StopAcceptingConnections,
    Terminate,
    ToClient,
)
from standfast.remote.command_requests import serve_api_request
from standfast.remote.remote_daemon import RemoteDaemon
from standfast.remote.remote_session import (
    DaemonPingAnswered,
    MessageReader,
    RemoteHostReady,
    RemoteSession,
    ToolMessage,
    encode_as_tls_records,
)
from standfast.remote.tool_sessions import ForwardToolRequestToManager, MessageToTool, ToolSessions
from standfast.tools.pacemaker import crm_mon, crm_node

DUMMY = Agent(AgentClass.OCF, "pacemaker", "Dummy")
CIB = Cib.parse(
    b"""<cib validate-with="pacemaker-3.7" epoch="5" num_updates="1" admin_epoch="0" have-quorum="1"><configuration>
    <crm_config/><nodes><node id="1" uname="n1"/><node id="far" uname="far" type="remote"/></nodes>
    <resources><primitive id="web" class="ocf" provider="pacemaker" type="Dummy"/></resources><constraints/></configuration>
    <status><node_state id="far" uname="far" remote_node="true"><transient_attributes id="far">
    <instance_attributes id="status-far"><nvpair id="status-far-ping" name="ping" value="7"/></instance_attributes>
    </transient_attributes></node_state></status></cib>"""
)
CIB_TEXT = CIB.xml().decode()


def request(action: str, resource: str = "web") -> OperationRequest:
    return OperationRequest(
        resource, DUMMY, action, 0, 20_000, (("state", "/run/x"),), (("on_node", "far"), ("timeout", "20000")), "1:0:0:x"
    )


class Host:
    """A remote host with the real daemon logic, scripted agents and a virtual clock."""

    def __init__(self) -> None:
        self.daemon = RemoteDaemon(Settings("host"), "token", lambda _: {"nodes": 2})
        self.now_us = 1_000_000
        self.sent: dict[int, bytes] = {}
        self.others: list[Any] = []
        self.runs: list[RunAgent] = []
        self.codes: dict[str, int] = {}
        self.timer_us: int | None = None
        self.answers_at_once = True

    def step(self, event: Any) -> None:
        for effect in self.daemon.step(self.now_us, self.now_us // 1_000_000, event):
            match effect:
                case ToClient(client, parts):
                    self.sent[client] = self.sent.get(client, b"") + b"".join(parts)
                case RunAgent():
                    self.runs.append(effect)
                case SetTimer(at_us):
                    self.timer_us = at_us
                case KillAgent(run):
                    self.runs = [each for each in self.runs if each.run != run]
                    self.others.append(AgentExited(run, -9, b"", b""))
                case _:
                    self.others.append(effect)
        self.daemon.check()
        if self.answers_at_once:
            self.answer()

    def answer(self) -> None:
        while self.runs:
            run = self.runs.pop(0)
            code = self.codes.get(run.argv[1], 0)
            said = b"ocf-exit-reason:it is gone\n" if code else b""
            self.step(AgentExited(run.run, code, b"<resource-agent/>", said))
        while ends := [each for each in self.others if isinstance(each, AgentExited)]:
            self.others = [each for each in self.others if each not in ends]
            for end in ends:
                self.step(end)

    def wait(self, s: float) -> None:
        end_us = self.now_us + int(s * 1_000_000)
        while self.timer_us is not None and self.timer_us <= end_us:
            self.now_us, self.timer_us = max(self.now_us, self.timer_us), None
            self.step(TimerFired())
        self.now_us = end_us

    def take(self, kind: type) -> list[Any]:
        found = [effect for effect in self.others if isinstance(effect, kind)]
        self.others = [effect for effect in self.others if not isinstance(effect, kind)]
        return found


class Member:
    """A Standfast cluster member that is connected to the daemon."""

    def __init__(self, host: Host, number: int) -> None:
        self.host, self.number = host, number
        self.session = RemoteSession()
        host.step(ClientConnected(number, "192.0.2.1"))
        self.events = self.talk()

    def talk(self) -> list[Any]:
        """Exchange data with the daemon until neither side has more to send. Return the session's events."""
        events: list[Any] = []
        while True:
            for part in self.session.take_outgoing_records():
                self.host.step(ClientDataReceived(self.number, part))
            heard = self.host.sent.pop(self.number, b"")
            if not heard:
                return events
            events += self.session.on_data(heard)


class Pacemaker:
    """A Pacemaker cluster node that exchanges raw XML messages with the daemon."""

    def __init__(self, host: Host, number: int) -> None:
        self.host, self.number = host, number
        host.step(ClientConnected(number, "192.0.2.2"))
        self.say("register", lrmd_clientname="pacemaker", lrmd_protocol_version="1.1", lrmd_is_ipc_provider="true")

    def say(self, operation: str, about: str = "", options: int = 0, **more: str) -> list[Any]:
        message = etree.fromstring(f'<lrmd_command t="lrmd"><lrmd_calldata>{about}</lrmd_calldata></lrmd_command>')
        message.attrib.update({"lrmd_op": operation, "lrmd_remote_msg_id": "9", "lrmd_callopt": str(options), **more})
        self.host.step(ClientDataReceived(self.number, b"".join(encode_as_tls_records(9, message))))
        return self.heard()

    def heard(self) -> list[Any]:
        return MessageReader().feed(self.host.sent.pop(self.number, b""))


def results(messages: list[Any]) -> list[tuple[str | None, ...]]:
    names = ("lrmd_rsc_userdata_str", "lrmd_exec_op_status", "lrmd_exec_rc", "lrmd_rsc_exit_reason")
    return [tuple(map(message.get, names)) for message in messages if message.get("lrmd_op") == "lrmd_rsc_exec"]


INTRODUCED = '<lrmd_rsc lrmd_rsc_id="web" lrmd_class="ocf" lrmd_provider="pacemaker" lrmd_type="Dummy"/>'
MONITOR = """<lrmd_rsc lrmd_rsc_id="web" lrmd_rsc_action="monitor" lrmd_rsc_userdata_str="key1" lrmd_rsc_interval="5000"
    lrmd_timeout="20000" lrmd_rsc_start_delay="0"><attributes CRM_meta_timeout="20000" state="/run/x"/></lrmd_rsc>"""
STOP = MONITOR.replace('"monitor"', '"stop"').replace("key1", "key2").replace('"5000"', '"0"')


def test_daemon_runs_operations_and_keeps_its_state_for_the_next_client() -> None:
    host = Host()
    member = Member(host, 1)
    assert member.events == [RemoteHostReady(is_new=True)]
    host.codes["stop"] = 1
    member.session.ping()
    member.session.execute(7, request("start"))
    member.session.execute(8, request("stop"))
    assert member.talk() == [
        DaemonPingAnswered(),
        NativeOperationDone(7, 0, "", OpStatus.DONE),
        NativeOperationDone(8, 1, "it is gone", OpStatus.DONE),
    ]
    host.step(ClientConnectionClosed(1, "its host is silent"))
    assert Member(host, 2).events == [RemoteHostReady(is_new=False)]


def test_agent_on_a_remote_node_gets_the_node_name_in_its_environment() -> None:
    host = Host()
    host.answers_at_once = False
    member = Member(host, 1)
    member.session.execute(1, request("start"))
    member.talk()
    environment = dict(host.runs[0].environment)
    assert host.runs[0].argv == ("/usr/lib/ocf/resource.d/pacemaker/Dummy", "start")
    assert (environment["OCF_RESKEY_CRM_meta_on_node"], environment["OCF_RESKEY_state"]) == ("far", "/run/x")


def test_recurring_monitor_reports_only_changed_results() -> None:
    host = Host()
    node = Pacemaker(host, 1)
    node.say("lrmd_rsc_register", INTRODUCED, options=1)
    reply, first = node.say("lrmd_rsc_exec", MONITOR, options=4)
    assert reply.get("lrmd_rc") == reply.get("lrmd_callid") == first.get("lrmd_callid"), "by which the cluster knows it"
    assert first.find("attributes").get("state") == "/run/x"
    host.wait(20)
    assert node.heard() == []
    host.codes["monitor"] = 7
    host.wait(6)
    assert results(node.heard()) == [("key1", "0", "7", "it is gone")]
    repeated = node.say("lrmd_get_recurring")[0]
    assert [op.get("lrmd_rsc_interval") for op in repeated.iter("lrmd_rsc_op")] == ["5000"]
    assert results(node.say("lrmd_rsc_exec", STOP, options=4)) == [("key1", "1", "0", None), ("key2", "0", "0", None)]
    assert node.say("lrmd_rsc_cancel", MONITOR)[0].get("lrmd_rc") == "-95", "it was cancelled already"


def test_end_of_a_unit_is_reported_before_the_next_monitor() -> None:
    host = Host()
    node = Pacemaker(host, 1)
    node.say("lrmd_rsc_register", INTRODUCED, options=1)
    node.say("lrmd_rsc_exec", MONITOR, options=4)
    host.codes["monitor"] = 7
    host.step(UnitEnded("web"))
    assert results(node.heard()) == [("key1", "0", "7", "it is gone")]


@pytest.mark.parametrize(("options", "goes_on"), [(0, True), (1, False)])
def test_monitors_continue_after_a_disconnect_only_if_the_client_requested_that(options: int, goes_on: bool) -> None:
    host = Host()
    node = Pacemaker(host, 1)
    node.say("lrmd_rsc_register", INTRODUCED, options=options)
    node.say("lrmd_rsc_exec", MONITOR, options=4)
    host.step(ClientConnectionClosed(1, "its host is silent"))
    after = Pacemaker(host, 2)
    assert bool(list(after.say("lrmd_get_recurring")[0].iter("lrmd_rsc_op"))) == goes_on
    assert after.say("lrmd_rsc_info", INTRODUCED)[0].get("lrmd_type") == "Dummy"


def test_unknown_resources_and_unsupported_requests_are_refused() -> None:
    host = Host()
    node = Pacemaker(host, 1)
    assert node.say("lrmd_rsc_exec", MONITOR)[0].get("lrmd_rc") == "-19"
    assert node.say("lrmd_rsc_metadata", INTRODUCED)[0].get("lrmd_rc") == "-95"
    assert node.say("lrmd_rsc_register", INTRODUCED.replace('"ocf"', '"stonith"'))[0].get("lrmd_rc") == "-22"
    host.step(ClientDataReceived(1, b"GET / HTTP/1.1\r\n" + bytes(40)))
    assert host.take(DisconnectClient) == [DisconnectClient(1)]


def test_second_client_is_announced_to_the_first_and_also_receives_operation_results() -> None:
    host = Host()
    first = Pacemaker(host, 1)
    second = Pacemaker(host, 2)
    assert [message.get("lrmd_op") for message in first.heard()] == ["lrmd_rsc_new_client"]
    second.heard()
    first.say("lrmd_rsc_register", INTRODUCED)
    second.heard()
    first.say("lrmd_rsc_exec", STOP)
    assert results(second.heard()) == [("key2", "0", "0", None)]
    first.say("lrmd_rsc_exec", STOP, options=2)
    assert second.heard() == [], "ordered for the first alone"


def test_daemon_told_to_stop_notifies_the_cluster_and_exits_once_it_is_disconnected() -> None:
    host = Host()
    node = Pacemaker(host, 1)
    host.step(Terminate())
    assert [message.get("lrmd_ipc_op") for message in node.heard()] == ["shutdown_req"]
    assert host.take(StopAcceptingConnections)
    assert not host.take(ExitDaemon), "services may still run"
    host.step(ClientConnectionClosed(1, "it has closed the connection"))
    assert host.take(ExitDaemon)


def test_daemon_without_a_cluster_exits_at_once_on_shutdown() -> None:
    host = Host()
    host.step(Terminate())
    assert host.take(ExitDaemon)


# ---- commands run on the remote host --------------------------------------------------------------------------------


def type_command(host: Host, member: Member, **asked: Any) -> Any:
    """Send a request to the daemon's local API, and return the reply. The member answers forwarded queries from `CIB`."""
    tools = ToolSessions("far")
    host.step(LocalRequestReceived(3, {"id": 1, **asked}, "root"))
    while said := [event for event in member.talk() if isinstance(event, ToolMessage)]:
        answers = [answer for each in said for answer in tools.on_message(each.number, each)]
        questions = [answer for answer in answers if isinstance(answer, ForwardToolRequestToManager)]
        host.others += [question.request for question in questions]
        replies = [
            each for question in questions for each in tools.on_manager_reply(question.number, {"ok": True, "xml": CIB_TEXT})
        ]
        for reply in (answer for answer in (*answers, *replies) if isinstance(answer, MessageToTool)):
            member.session.send_to_tool(reply.session, reply.message, reply.reply_to)
    return host.take(ReplyToLocalCaller)[0].reply


def test_commands_on_a_remote_node_are_forwarded_to_the_cluster() -> None:
    host = Host()
    member = Member(host, 1)
    assert type_command(host, member, verb="node.local") == {"id": 1, "ok": True, "name": "far", "node": "far"}
    found = type_command(host, member, verb="cib.query", xpath="//nvpair[@name='ping']")
    assert found["xml"] == '<nvpair id="status-far-ping" name="ping" value="7"/>\n'
    assert type_command(host, member, verb="status")["local_node"] == "far"
    refused = type_command(host, member, verb="fence")
    assert (refused["ok"], refused["reports"][0]["remedy"]) == (False, "run it on a member of the cluster")


def test_commands_on_a_remote_node_use_the_newest_connection() -> None:
    host = Host()
    silent = Member(host, 1)
    assert type_command(host, Member(host, 2), verb="cib.query", xpath="//nvpair[@name='ping']")["ok"]
    assert not [event for event in silent.talk() if isinstance(event, ToolMessage)]


def test_attribute_change_on_a_remote_node_is_forwarded_as_an_attrd_updater_call() -> None:
    host = Host()
    member = Member(host, 1)
    xml = '<node_state id="far" uname="far"><transient_attributes id="far"><instance_attributes id="status-far">'
    xml += '<nvpair id="status-far-ping" name="ping" value="7"/></instance_attributes></transient_attributes></node_state>'
    change = {"kind": "modify", "scope": "status", "xml": xml, "allow_create": True}
    assert type_command(host, member, verb="cib.apply", operations=[change])["ok"]
    words = [request["words"] for request in host.take(dict) if "words" in request]
    assert words == [["attrd_updater", "-n", "ping", "-N", "far", "-U", "7"]]


PING_XML = (
    '<transient_attributes id="far"><instance_attributes id="status-far">'
    '<nvpair id="status-far-ping" name="ping" value="7"/></instance_attributes></transient_attributes>'
)


def status_change(content: str, attributes: str = "") -> dict[str, str]:
    return {"kind": "modify", "scope": "status", "xml": f'<node_state id="far" uname="far"{attributes}>{content}</node_state>'}


def test_remote_node_refuses_a_cib_change_that_mixes_attributes_and_operation_history() -> None:
    host = Host()
    operations = [status_change('<lrm id="far"/>'), status_change(PING_XML)]
    reply = type_command(host, Member(host, 1), verb="cib.apply", operations=operations)
    assert not reply["ok"]
    assert reply["reports"][0]["remedy"] == "run it on a member of the cluster"
    assert {request["verb"] for request in host.take(dict)} == {"cib.query"}


def test_remote_node_sends_each_attribute_of_a_cib_change_to_attrd_separately() -> None:
    operations = [{"kind": "delete", "xpath": "//nvpair[@name='ping']"}, status_change(PING_XML)]
    request = serve_api_request({"verb": "cib.apply", "operations": operations}, lambda _cib: {})
    next(request)
    first = request.send(etree.fromstring(f'<cib-reply cib_rc="0"><cib_calldata>{CIB_TEXT}</cib_calldata></cib-reply>'))
    second = request.send(etree.Element("ack"))
    sent = [(each.message.get("attr_name"), each.message.get("attr_value")) for each in (first, second)]
    assert sent == [("ping", None), ("ping", "7")]


@pytest.mark.parametrize(
    "change",
    [
        {"kind": "replace", "xml": CIB_TEXT},
        {"kind": "delete", "xpath": "//node_state[@uname='far']"},
        {"kind": "modify", "xpath": "//nvpair[@name='ping']", "xml": '<nvpair value="8"/>'},
        status_change(f'{PING_XML}<lrm id="far"/>'),
        status_change(PING_XML, ' expected="down"'),
    ],
    ids=["replace-cib", "delete-node-state", "modify-by-xpath", "history", "node-state"],
)
def test_remote_node_forwards_non_attribute_cib_changes_to_the_cluster(change: dict[str, str]) -> None:
    host = Host()
    assert type_command(host, Member(host, 1), verb="cib.apply", operations=[change])["ok"]
    (forwarded,) = [request for request in host.take(dict) if request["verb"] != "cib.query"]
    assert forwarded["verb"] == "cib.apply"
    assert [operation["kind"] for operation in forwarded["operations"]] == [change["kind"]]


def test_command_exits_with_code_102_if_the_remote_node_has_no_cluster_connection() -> None:
    host = Host()
    host.step(LocalRequestReceived(3, {"id": 1, "verb": "node.local"}, "root"))
    reply = host.take(ReplyToLocalCaller)[0].reply
    assert (reply["exit_code"], reply["reports"][0]["what"]) == (102, "this remote node has no connection to its cluster")


def test_pending_command_fails_when_the_cluster_node_disconnects() -> None:
    host = Host()
    Member(host, 1)
    host.step(LocalRequestReceived(3, {"id": 1, "verb": "node.local"}, "root"))
    assert not host.take(ReplyToLocalCaller)
    host.step(ClientConnectionClosed(1, "its host is silent"))
    assert host.take(ReplyToLocalCaller)[0].reply["exit_code"] == 102


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_each_operation_gets_exactly_one_result_in_random_event_sequences(seed: int) -> None:
    draw, host = random.Random(seed), Host()
    host.answers_at_once = False
    node = Pacemaker(host, 1)
    node.say("lrmd_rsc_register", INTRODUCED)
    ordered, told = 0, []
    for number in range(120):
        match draw.choice(("order", "order", "agent", "agent", "time", "caller", "leave", "other")):
            case "order":
                ordered += 1
                action = draw.choice(("start", "stop", "monitor", "notify"))
                said = STOP.replace('"stop"', f'"{action}"').replace("key2", str(ordered))
                told += [key for key, *_ in results(node.say("lrmd_rsc_exec", said))]
            case "agent" if host.runs:
                host.codes["monitor"] = draw.choice((0, 7))
                host.answer()
            case "time":
                host.wait(draw.choice((0.1, 3, 30)))
            case "caller":
                host.step(LocalRequestReceived(number, {"id": number, "verb": "status"}, "root"))
            case "leave":
                host.step(LocalCallerDisconnected(draw.randrange(120)))
            case "other":
                host.step(ClientConnected(number + 2, "192.0.2.9"))
                host.step(ClientConnectionClosed(number + 2, "gone"))
        told += [key for key, *_ in results(node.heard())]
    host.answers_at_once = True
    host.answer()
    host.wait(100)
    told += [key for key, *_ in results(node.heard())]
    assert sorted(int(key or 0) for key in told) == list(range(1, ordered + 1))


def test_crm_node_and_crm_mon_list_the_members_on_a_remote_node(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    host = Host()
    host.daemon = RemoteDaemon(Settings("host"), "token", status_reply_for_cib)
    status = type_command(host, Member(host, 1), verb="status")
    monkeypatch.setattr(ManagerClient, "status", lambda _: status)
    assert (crm_node.main(["-l"]), capsys.readouterr().out) == (0, "1 n1 lost\n")
    assert (crm_mon.main(["-1"]), "n1" in capsys.readouterr().out) == (0, True)
