"""Tests that the connection to corosync-qnetd passes the engine's facts on to the protocol client."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from standfast.base.ids import NodeId
from standfast.engine.engine_contract import ViewId
from standfast.engine.engine_effects import RequestThirdVote
from standfast.engine.quorum.qnetd_client import PeerLost, QnetdClient
from standfast.engine.quorum.qnetd_messages import QnetdRingId
from standfast.engine.quorum.qnetd_session import ClientIdentity, Membership
from standfast.engine.serving_state import ServingState
from standfast.runtime.engine.qnetd_connection import QnetdConnection, QnetdServerSettings

A, B = NodeId(1), NodeId(2)


def test_protocol_client_learns_the_lost_peers_lease_and_last_acknowledgement(monkeypatch: pytest.MonkeyPatch) -> None:
    step = Mock(return_value=())
    monkeypatch.setattr(QnetdClient, "step", step)

    async def ask_for_vote() -> None:
        server = QnetdServerSettings("127.0.0.1")
        connection = QnetdConnection(ClientIdentity("demo", A), server, asyncio.get_running_loop(), Mock(), Mock())
        connection.perform(
            RequestThirdVote(
                free_us=7_000, view=ViewId(9, A), nodes=(A, B), peer_acked_us=5_000, serving=ServingState(is_serving=True)
            )
        )
        await asyncio.sleep(0)

    asyncio.run(ask_for_vote())
    alone = Membership(QnetdRingId(A, 9), (A,), (A, B))
    assert [call.args[1] for call in step.call_args_list] == [PeerLost(alone, 7_000, is_serving=True, peer_acked_us=5_000)]
