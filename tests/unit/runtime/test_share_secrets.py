"""Two managers share secrets through a stand-in for the engine, with real files and a real event loop."""

from __future__ import annotations

import asyncio

from standfast.base.ids import NodeId
from standfast.base.operations import KillAgent, RunAgent
from standfast.controller.exchange.secret_exchange import SecretExchange
from standfast.engine.engine_contract import BroadcastDelivered, View, ViewId, ViewInstalled
from standfast.host.secret_files import read_secret, write_secret
from standfast.runtime.manager.share_secrets import SecretSynchronizer

NODES = (NodeId(1), NodeId(2))
VIEW = View(ViewId(1, NODES[0]), NODES, joined=NODES)
PROBE = RunAgent(1, ("/agent", "monitor"), (("OCF_RESKEY_password", "lrm://"),), resource="db")


def pair(top, log):
    """Return the secret synchronizers of two nodes that have just met."""

    def member(node):
        def broadcast(request):
            for each in members:
                asyncio.get_running_loop().call_soon(each.on_engine_event, BroadcastDelivered(VIEW.id, 1, node, request.payload))

        return SecretSynchronizer(SecretExchange(node, is_encrypted=True), node, broadcast, str, log.append, top / str(node))

    members = [member(node) for node in NODES]
    for each in members:
        each.on_engine_event(ViewInstalled(VIEW, None))
    return members


def test_probe_on_a_returning_node_waits_for_the_current_secret(tmp_path):
    write_secret(tmp_path / "2", "db", "password", "old")
    write_secret(tmp_path / "1", "db", "password", "MARK")
    log, seen = [], []

    async def run():
        one, two = pair(tmp_path, log)
        two.run_agent_when_secrets_ready(PROBE, lambda: seen.append(read_secret(tmp_path / "2", "db", "password")))
        answered = asyncio.get_running_loop().create_future()
        two.reply_when_synced(answered.set_result)
        tasks = [asyncio.create_task(each.sync_secrets_forever()) for each in (one, two)]
        state = await answered
        for task in tasks:
            task.cancel()
        return state

    assert asyncio.run(run())["held"] == {"1": (("db", "password"),), "2": (("db", "password"),)}
    assert seen == ["MARK"]
    assert [report.as_one_line() for report in log] == ["received the secret password of db from 1"]


def test_agent_waits_for_secrets_only_if_it_needs_them_and_only_until_a_kill_request(tmp_path):
    _, two = pair(tmp_path, [])
    started = []
    two.run_agent_when_secrets_ready(PROBE, lambda: started.append("probe"))
    two.run_agent_when_secrets_ready(RunAgent(2, ("/agent",), ()), lambda: started.append("plain"))
    two.start_delayed_agent_before_kill(KillAgent(PROBE.run, force=False))
    assert started == ["plain", "probe"]
