"""Tests the `resource.log` request: line selection, masking of secrets, access control, and forwarding to another node."""

from __future__ import annotations

import asyncio
import os

import pytest

from standfast.base.operations import AgentExited, RunAgent
from standfast.base.report import Refused
from standfast.controller.exchange import resource_log
from standfast.controller.exchange.resource_log import LogReply, LogRequest, last_lines_mentioning
from standfast.controller.node_effects import AnswerFromHost, ClientRequested, ReplyToClient
from standfast.controller.requests.pending_answers import Requester
from standfast.engine.engine_contract import BroadcastDelivered
from standfast.host.secret_files import write_secret
from standfast.runtime.api_server import Caller
from standfast.runtime.manager import resource_log_requests
from standfast.runtime.manager.failed_outputs import FAILED_OUTPUTS_FILE, saved_runs
from standfast.runtime.manager.resource_log_requests import ResourceLogServer
from tests.support.cluster import simulated_cluster
from tests.support.configuration import options

GROUP = """<resources><group id="shop"><primitive id="db" class="ocf" provider="heartbeat" type="Dummy">
<instance_attributes id="p"><nvpair id="p1" name="password" value="in-the-cib"/></instance_attributes></primitive>
<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
<instance_attributes id="a"><nvpair id="a1" name="ip" value="10.0.0.1"/></instance_attributes></primitive></group></resources>"""
ROOT_USER = Caller(1, 1, 0, 0, "root")


def cluster():
    rig = simulated_cluster()
    assert rig.configure("n1", "resources", GROUP)["ok"]
    return rig


def ask_first_node(rig, folder, caller=ROOT_USER, *, is_delivered=True, has_log_file=True, **fields):
    """Return n1's reply, and the broadcasts that it caused. The log of each node is `folder / NAME.log`."""
    broadcasts = []

    def serving(host):
        def broadcast(request):
            broadcasts.append(request.payload)
            for each in nodes if is_delivered else ():
                each.on_engine_event(BroadcastDelivered(rig.view[host.id][0].id, 1, host.id, request.payload))

        log_file = str(folder / f"{host.name}.log") if has_log_file else ""
        return ResourceLogServer(host.node.controller, broadcast, log_file, folder, folder / "secrets")

    async def run():
        first = rig.host("n1")
        request = ClientRequested(
            1, caller.uid, caller.gid, {"id": 1, "verb": "resource.log", **fields}, caller.user, caller.groups
        )
        (effect,) = [each for each in first.node.step(rig.now, request) if isinstance(each, AnswerFromHost | ReplyToClient)]
        if isinstance(effect, ReplyToClient):
            return effect.message
        answered = asyncio.get_running_loop().create_future()
        nodes[0].read(effect.query, answered.set_result)
        result, asker = await answered, Requester(1, 1)
        return (asker.failure_reply(result) if isinstance(result, Refused) else asker.success_reply(**result))[1]

    nodes = [serving(host) for host in rig.hosts.values()]
    return asyncio.run(run()), broadcasts


@pytest.mark.parametrize(
    ("line", "is_selected"),
    [
        ("start of db failed", True),
        ("Dummy(db)[7]: ERROR: no", True),
        ("db_monitor_10000 on n1", True),
        ("promote db:1.", True),
        ("added 10.0.0.1/24", True),
        ("added 10.0.0.10", False),
        ("added 110.0.0.1", False),
        ("start of db-backup", False),
        ("start of my-db", False),
        ("start of db_old", False),
        ("cannot open db.conf", False),
    ],
)
def test_log_line_is_selected_only_if_it_contains_a_searched_name_as_a_whole_word(line, is_selected):
    assert bool(last_lines_mentioning([line], ("db", "10.0.0.1"), ())) is is_selected


def test_truncated_log_excerpt_leaks_no_part_of_a_secret():
    long_line = "db " + "x" * (resource_log.LOG_LINE_CHARS_MAX - 12) + "top-secret-value and more \x1b"
    lines = last_lines_mentioning([*(f"db {number}" for number in range(50)), long_line], ("db",), ("top-secret-value",))
    assert (len(lines), lines[0]) == (20, "db 31")
    assert len(lines[-1]) == resource_log.LOG_LINE_CHARS_MAX
    assert "top" not in lines[-1]


def test_log_lines_of_a_group_fetched_from_another_node_have_all_secrets_masked(tmp_path):
    write_secret(tmp_path / "secrets", "db", "token", "in-a-file")
    (tmp_path / "n2.log").write_text("db says in-the-cib\nunrelated\n10.0.0.1 says in-a-file\nshop says passwd=typed\n")
    reply, broadcasts = ask_first_node(cluster(), tmp_path, resource="shop", node="n2")
    assert reply["lines"] == ("db says ******", "10.0.0.1 says ******", "shop says passwd=******")
    assert not any(b"in-a-file" in payload for payload in broadcasts)


def test_log_request_for_the_local_node_is_answered_without_asking_other_nodes(tmp_path):
    (tmp_path / "n1.log").write_text("db is too old\n" + "x" * resource_log_requests.LOG_TAIL_BYTES_MAX + " db\ndb is new\n")
    reply, broadcasts = ask_first_node(cluster(), tmp_path, resource="db")
    assert (reply["node"], reply["lines"], broadcasts) == ("n1", ("db is new",), [])


def test_resource_log_is_read_from_journald_if_there_is_no_log_file(tmp_path, monkeypatch):
    (tmp_path / "journalctl").write_text('#!/bin/sh\necho "db $*"\n')
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    (line,) = ask_first_node(cluster(), tmp_path, has_log_file=False, resource="db")[0]["lines"]
    assert "--unit=standfast*" in line


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"resource": "nothing"}, "not found"),
        ({"resource": "p1"}, "not found"),
        ({}, "not found"),
        ({"resource": "db", "node": "n9"}, "not a member"),
        ({"resource": "db", "node": "n2"}, "No such file"),
    ],
)
def test_invalid_log_request_is_refused_with_the_reason(tmp_path, fields, text):
    reply, _ = ask_first_node(cluster(), tmp_path, **fields)
    assert text in str(reply["reports"])


def test_user_restricted_by_acls_gets_no_resource_log_lines(tmp_path):
    rig = cluster()
    assert rig.configure("n1", "crm_config", options(**{"enable-acl": "true"}))["ok"]
    (tmp_path / "n1.log").write_text("db\n")
    assert ask_first_node(rig, tmp_path, Caller(1, 1, 1000, 1000, "reader"), resource="db")[0]["exit_code"] == 4
    assert ask_first_node(rig, tmp_path, resource="db")[0]["lines"] == ("db",)


def test_resource_log_request_is_not_sent_to_a_node_whose_manager_is_down(tmp_path):
    rig = cluster()
    rig.host("n1").node.controller.managers.mark_absent(rig.host("n2").id)
    reply, broadcasts = ask_first_node(rig, tmp_path, resource="db", node="n2")
    assert ("its manager is down" in str(reply["reports"]), broadcasts) == (True, [])


def test_log_request_times_out_if_the_other_node_does_not_answer(tmp_path, monkeypatch):
    monkeypatch.setattr(resource_log_requests, "LOG_READ_TIMEOUT_S", 0.01)
    assert ask_first_node(cluster(), tmp_path, is_delivered=False, resource="db", node="n2")[0]["exit_code"] == 124


@pytest.mark.parametrize("is_delivered", [True, False])
def test_ping_says_whether_the_manager_of_a_member_has_answered(tmp_path, monkeypatch, is_delivered):
    monkeypatch.setattr(resource_log_requests, "LOG_READ_TIMEOUT_S", 0.01)
    reply, _ = ask_first_node(cluster(), tmp_path, is_delivered=is_delivered, verb="node.ping", node="n2")
    assert (reply["node"], reply["answered"]) == ("n2", is_delivered)


def test_member_tells_its_interfaces_and_networks(tmp_path):
    reply, _ = ask_first_node(cluster(), tmp_path, verb="node.networks", node="n2")
    assert (reply["node"], "lo" in reply["interfaces"], "connected" in reply) == ("n2", True, True)


def test_output_of_failed_operations_outlasts_the_manager(tmp_path):
    rig = cluster()

    async def fail_twice():
        server = ResourceLogServer(rig.host("n1").node.controller, print, "", tmp_path)
        for number, action in enumerate(("start", "stop")):
            server.failed_outputs.on_run(0, RunAgent(number, ("/agent", action), (), resource="db"))
            server.on_agent_exit(1, AgentExited(number, 1, b"", f"no {action} with in-the-cib".encode()))
        for _ in range(3000):
            if len(saved_runs(tmp_path / FAILED_OUTPUTS_FILE)) < 2:
                await asyncio.sleep(0.01)
        server.close()

    asyncio.run(fail_twice())
    reply, _ = ask_first_node(rig, tmp_path, resource="db", output=True)
    assert [each["lines"] for each in reply["outputs"]] == [("no start with ******",), ("no stop with ******",)]
    assert (tmp_path / FAILED_OUTPUTS_FILE).stat().st_mode & 0o077 == 0
    (tmp_path / FAILED_OUTPUTS_FILE).write_bytes(b"\0\xff")
    assert "outputs" not in ask_first_node(rig, tmp_path, resource="db", output=True)[0]


def test_controller_ignores_log_request_and_log_reply_messages():
    rig = cluster()
    first, second = rig.hosts.values()
    before = [list(host.told) for host in (first, second)]
    for message in (LogRequest(second.id, 1, "db"), LogReply(second.id, 1, ("db",))):
        rig.broadcast(first.id, resource_log.encode_log_message(message, first.id, rig.seq))
    rig.settle()
    assert [host.told for host in (first, second)] == before
