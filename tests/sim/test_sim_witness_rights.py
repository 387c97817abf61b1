"""A witness only votes: nodes take no command, corosync.conf or manager's message from it."""

from __future__ import annotations

from dataclasses import replace

import pytest
from msgspec import structs

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, Refused
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.embedded.engine_settings import EngineConfig
from standfast.engine.engine_contract import BroadcastDelivered, ViewId
from standfast.engine.engine_effects import DatagramReceived, EngineEffect, NodeConfig, OperatorCommand, ReloadRequested, ToClient
from standfast.engine.packet_format import (
    EntryKind,
    OrderedSegment,
    Record,
    SubmitSegment,
    ViewProposal,
    write_packet,
    write_record,
)
from standfast.sim.simulated_engine import EngineHost
from tests.sim.nodelist_rig import Listing, written

pytestmark = pytest.mark.slow

A, B, WITNESS = NodeId(1), NodeId(2), NodeId(3)


class PairWithWitness(Listing):
    """With `is_unrestrained`, the third engine sends whatever a node may send, as that of release 0.7.0 does."""

    def __init__(self, *, is_unrestrained: bool = False) -> None:
        self._is_unrestrained = is_unrestrained
        super().__init__(1, A, B, WITNESS)
        self.effects: list[tuple[NodeId, EngineEffect]] = []
        self.listeners.append(lambda _, node, effect: self.effects.append((node, effect)))

    def nodes(self, listed: tuple[NodeId, ...]) -> tuple[NodeConfig, ...]:
        return tuple(replace(node, is_witness=node.id == WITNESS) for node in super().nodes(listed))

    def config(self, local: NodeId) -> EngineConfig:
        config = super().config(local)
        if local == WITNESS and self._is_unrestrained:
            return replace(config, nodes=tuple(replace(node, is_witness=False) for node in config.nodes))
        return config

    def engine_started(self, host: EngineHost) -> None:
        if host.id != WITNESS:
            super().engine_started(host)

    def engine(self, node: NodeId) -> Engine:
        engine = self.hosts[node].engine
        assert engine is not None
        return engine

    def send_from_witness(self, receiver: NodeId, record: Record) -> None:
        engine, now_us = self.engine(WITNESS), self.hosts[WITNESS].to_host_time_us(self.now_us)
        for datagram in engine._links.send(now_us, receiver, write_packet(engine._me.boot, [write_record(record)])):
            self.give(receiver, DatagramReceived(0, self.address(WITNESS, 0), datagram.data))

    def codes(self, node: NodeId) -> list[str]:
        return [effect.report.code for at, effect in self.effects if at == node and isinstance(effect, LogReport)]

    def deliveries(self, node: NodeId) -> list[bytes]:
        events = (effect.event for at, effect in self.effects if at == node and isinstance(effect, ToClient))
        return [event.payload for event in events if isinstance(event, BroadcastDelivered)]


def test_witness_refuses_to_change_the_cluster_but_can_leave() -> None:
    world = PairWithWitness()
    with pytest.raises(Refused, match="a witness cannot change the cluster"):
        world.give(WITNESS, OperatorCommand("kill", A, 0))
    with pytest.raises(Refused, match="a witness cannot change the cluster"):
        world.change(WITNESS, A, B, WITNESS)
    world.give(WITNESS, OperatorCommand("leave", WITNESS, 0))
    world.run(US_PER_S)
    assert world.members(A) == (A, B)


@pytest.mark.parametrize(
    "command", [OperatorCommand("kill", A, 0), OperatorCommand("votes", B, 2), OperatorCommand("expected_votes", WITNESS, 5)]
)
def test_nodes_ignore_a_command_from_the_witness(command: OperatorCommand) -> None:
    world = PairWithWitness(is_unrestrained=True)
    before = world.quorum(A)
    world.give(WITNESS, command)
    world.run(US_PER_S)
    for node in (A, B):
        assert (world.members(node), world.quorum(node)) == ((A, B, WITNESS), before)
        assert world.codes(node) == ["engine.witness-command"]


def test_corosync_conf_changes_at_the_request_of_a_node_but_not_of_the_witness() -> None:
    world = PairWithWitness(is_unrestrained=True)
    text = written((A, B, WITNESS), "from the witness")
    world.give(WITNESS, ReloadRequested(structs.replace(world._draft(text), nodes=world.config(WITNESS).nodes), text))
    world.run(7 * US_PER_S)
    assert world.files[A] == world.files[B] == written((A, B, WITNESS))

    world = PairWithWitness()
    world.comment = "from a node"
    world.change(B, A, B, WITNESS)
    world.run(US_PER_S)
    assert {world.files[node] for node in (A, B, WITNESS)} == {written((A, B, WITNESS), "from a node")}


@pytest.mark.parametrize("remedy", ["start the other node", "copy the file"])
def test_node_that_missed_a_change_does_not_take_corosync_conf_from_the_witness(remedy: str) -> None:
    world = PairWithWitness()
    world.kill(B)
    world.run(3 * US_PER_S)
    world.comment = "newer"
    world.change(A, A, B, WITNESS)
    world.run(US_PER_S)
    world.kill(A)
    world.start(B)
    world.run(5 * US_PER_S)
    assert (world.files[B], world.quorum(B).quorate) == (written((A, B, WITNESS)), False)
    assert world.codes(B).count("config.witness-file") == 1

    if remedy == "copy the file":
        world.kill(B)
        world.files[B] = world.files[WITNESS]
    world.start(B if remedy == "copy the file" else A)
    world.run(5 * US_PER_S)
    assert (world.files[B], world.quorum(B).quorate) == (written((A, B, WITNESS), "newer"), True)


def test_managers_get_no_message_from_the_witness() -> None:
    world = PairWithWitness()
    world.send_from_witness(A, SubmitSegment(world.engine(A)._membership.view, 1, EntryKind.DATA, True, b"3/1/1"))
    world.run(US_PER_S)
    assert (world.deliveries(A), world.deliveries(B), world.codes(A)) == ([], [], ["engine.lie"])


def test_nodes_accept_no_view_that_the_witness_would_coordinate() -> None:
    world = PairWithWitness()
    view, members = world.engine(A)._membership.view, world.engine(A)._membership.members
    world.send_from_witness(A, ViewProposal(ViewId(view.seq + 1, WITNESS), members))
    assert world.engine(A)._membership.promised == view


def test_view_forms_without_an_entry_that_only_the_witness_has() -> None:
    world = PairWithWitness()
    view = world.engine(B)._membership.view
    world.network.cut(A, B, 0)
    world.broadcast(A, b"1/1/1")
    world.run(5 * US_PER_MS)
    assert world.engine(WITNESS).held() == world.engine(B).held() + 1
    world.kill(A, power=True)
    world.run(3 * US_PER_S)
    assert (world.members(B), world.members(WITNESS), world.quorum(B).quorate) == ((B, WITNESS), (B, WITNESS), True)
    assert (world.deliveries(B), "engine.lie" in world.codes(B)) == ([], False)

    world.send_from_witness(B, OrderedSegment(view, 1, A, 1, EntryKind.DATA, True, b"1/1/2"))
    assert "engine.lie" in world.codes(B)
