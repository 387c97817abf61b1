"""Tests clusters of mixed releases: when the protocol level rises, that it never falls, and which nodes are refused."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, NEWEST_PROTOCOL_LEVEL
from standfast.base.report import LogReport, Refused
from standfast.engine.embedded.embedded_engine import Engine
from standfast.engine.embedded.links.sessions import FIRST_RELEASE_PROTOCOL_LEVELS, ProtocolLevels
from standfast.engine.engine_contract import NetworkFault
from standfast.engine.engine_effects import EngineEffect
from standfast.engine.view_numbers import VIEW_NUMBER_FILE
from tests.sim.world.checked_engines import CheckedEngines

A, B, C = NodeId(1), NodeId(2), NodeId(3)
SETTLED_US = 3 * US_PER_S
NEXT = LOWEST_PROTOCOL_LEVEL + 1
"""The protocol level of a later release. The tests use it to raise the cluster's level."""

UNSUPPORTED = pytest.mark.parametrize("levels", [FIRST_RELEASE_PROTOCOL_LEVELS, ProtocolLevels(5, 5)], ids=["0.1.0", "0.6.0"])


class Cluster(CheckedEngines):
    """Three hosts that start, by default, with the oldest supported release."""

    def __init__(self, seed: int = 1, newest: int = LOWEST_PROTOCOL_LEVEL) -> None:
        super().__init__(seed)
        self.installed = dict.fromkeys(self.hosts, newest)
        self.said: list[tuple[NodeId, str]] = []
        self.listeners.append(self._listen)
        for node in self.hosts:
            self.start(node)
        self.run(SETTLED_US)

    def _listen(self, now_us: int, node: NodeId, effect: EngineEffect) -> None:
        if isinstance(effect, LogReport):
            self.said.append((node, effect.report.code))

    def newest_level(self, node: NodeId) -> int:
        return self.installed[node]

    def install(self, node: NodeId, newest: int) -> None:
        """Restart the node's engine with a release whose highest protocol level is `newest`."""
        self.kill(node)
        self.installed[node] = newest
        self.start(node)
        self.run(SETTLED_US)

    def wipe(self, node: NodeId) -> None:
        """Erase the node's disk, as if a new host had replaced it."""
        self.hosts[node].disk.clear()
        self.checks._level_of.pop(node)

    def faults(self, node: NodeId) -> tuple[NetworkFault, ...]:
        engine, host = self.hosts[node].engine, self.hosts[node]
        assert engine is not None
        return engine.status(host.to_host_time_us(self.now_us)).faults

    @property
    def spoken(self) -> list[int]:
        return [host.engine.level.in_use for host in self.hosts.values() if host.engine is not None]

    def members(self, node: NodeId) -> tuple[NodeId, ...]:
        engine = self.hosts[node].engine
        assert engine is not None
        return engine.members()


def test_protocol_level_rises_when_the_last_node_is_upgraded() -> None:
    cluster = Cluster()
    for node, level in ((A, LOWEST_PROTOCOL_LEVEL), (C, LOWEST_PROTOCOL_LEVEL), (B, NEXT)):
        cluster.install(node, newest=NEXT)
        assert cluster.spoken == [level] * 3
        assert cluster.members(A) == cluster.members(C) == (A, B, C)


def test_single_node_uses_the_newest_protocol_level() -> None:
    """This is the state after `crm cluster init`, when the node has no peer to negotiate with."""
    world = CheckedEngines(1, 1)
    world.start(A)
    world.run(SETTLED_US)
    engine = world.hosts[A].engine
    assert engine is not None
    assert (engine.members(), engine.level.in_use) == ((A,), NEWEST_PROTOCOL_LEVEL)


def test_offline_node_keeps_the_protocol_level_low_until_it_is_upgraded() -> None:
    cluster = Cluster()
    cluster.kill(B, power=True)
    cluster.install(A, newest=NEXT)
    cluster.install(C, newest=NEXT)
    assert cluster.members(A) == (A, C)
    assert cluster.spoken == [LOWEST_PROTOCOL_LEVEL] * 2, "it may come back with the release that it had"
    cluster.start(B)
    cluster.run(SETTLED_US)
    assert (cluster.members(B), cluster.spoken) == ((A, B, C), [LOWEST_PROTOCOL_LEVEL] * 3)
    cluster.install(B, newest=NEXT)
    assert cluster.spoken == [NEXT] * 3


def test_downgraded_node_is_refused_and_does_not_lower_the_protocol_level() -> None:
    cluster = Cluster(newest=NEXT)
    assert cluster.spoken == [NEXT] * 3
    cluster.wipe(B)  # an older release does not even start on the disk of a newer one
    cluster.install(B, newest=LOWEST_PROTOCOL_LEVEL)
    assert cluster.members(A) == cluster.members(C) == (A, C)
    assert [host.engine.level.in_use for host in (cluster.hosts[A], cluster.hosts[C]) if host.engine is not None] == [NEXT] * 2
    assert (A, "links.old-release") in cluster.said
    assert (C, "links.old-release") in cluster.said
    cluster.install(B, newest=NEXT)
    assert cluster.members(B) == (A, B, C)
    assert cluster.spoken == [NEXT] * 3


@UNSUPPORTED
def test_peer_with_an_unsupported_release_is_refused(levels: ProtocolLevels) -> None:
    cluster = Cluster()
    cluster.kill(B)
    cluster.start(B)
    engine = cluster.hosts[B].engine
    assert engine is not None
    engine._links.levels = levels
    cluster.run(SETTLED_US)
    assert cluster.members(A) == cluster.members(C) == (A, C)
    assert (A, "links.old-release") in cluster.said
    assert (C, "links.old-release") in cluster.said


@pytest.mark.slow
@UNSUPPORTED
def test_node_does_not_form_its_own_cluster_while_a_peer_runs_an_unsupported_release(levels: ProtocolLevels) -> None:
    """In a rolling upgrade of two nodes, the peer with the old release is still running the resources."""
    cluster = CheckedEngines(1, 2)
    for node in (A, B):
        cluster.start(node)
    old, new = cluster.hosts[B].engine, cluster.hosts[A].engine
    assert old is not None
    assert new is not None
    old._links.levels = levels
    cluster.run(60 * US_PER_S)
    assert new.members() == ()
    cluster.kill(B)
    cluster.run(15 * US_PER_S)
    assert new.members() == (A,)


def test_upgraded_cluster_restarts_at_the_newest_protocol_level_despite_a_stored_level_1() -> None:
    cluster = Cluster(newest=NEWEST_PROTOCOL_LEVEL)
    for node, host in cluster.hosts.items():
        cluster.kill(node)
        host.disk["level"] = b"1\n"
    cluster.checks._level_of.clear()
    for node in cluster.hosts:
        cluster.start(node)
    cluster.run(SETTLED_US)
    assert (cluster.members(A), cluster.spoken) == ((A, B, C), [NEWEST_PROTOCOL_LEVEL] * 3)


def test_quorum_loss_caused_by_an_outdated_node_suggests_upgrading_that_node() -> None:
    cluster = Cluster(newest=LOWEST_PROTOCOL_LEVEL)
    cluster.kill(C, power=True)
    cluster.leave(B)  # a clean shutdown, as before a reinstallation
    cluster.run(SETTLED_US)
    engine = cluster.hosts[A].engine
    assert engine is not None
    engine._links._peers[B].advertised_level = 1  # the first release has no levels and answers every handshake
    cluster.run(10 * US_PER_S)
    faults = {fault.code: fault for fault in cluster.faults(A)}
    assert faults["links.old-release"].node == B
    assert faults["quorum.none"].remedy == "install the other nodes' release on node2, and start it again"
    cluster.install(B, newest=LOWEST_PROTOCOL_LEVEL)
    cluster.run(10 * US_PER_S)
    assert not {"links.old-release", "quorum.none"} & {fault.code for fault in cluster.faults(A)}


def test_node_too_old_to_join_the_cluster_logs_that_its_own_release_is_the_cause() -> None:
    cluster = Cluster(newest=NEXT)
    cluster.wipe(B)
    cluster.install(B, newest=LOWEST_PROTOCOL_LEVEL)
    assert (B, "links.own-release") in cluster.said
    assert cluster.members(A) == (A, C)


def test_engine_refuses_to_start_if_the_stored_protocol_level_is_too_new() -> None:
    with pytest.raises(
        Refused, match=f"levels up to {NEWEST_PROTOCOL_LEVEL}, and this node's cluster speaks {NEWEST_PROTOCOL_LEVEL + 1}"
    ):
        Engine(CheckedEngines(1, 1).config(A), bytes, {"level": b"%d\n" % (NEWEST_PROTOCOL_LEVEL + 1)})


def test_node_with_a_corrupt_protocol_level_file_rejoins_at_the_level_of_its_peers() -> None:
    cluster = Cluster(newest=NEWEST_PROTOCOL_LEVEL)
    cluster.hosts[B].disk["level"] = b"\0\0"
    cluster.install(B, newest=NEWEST_PROTOCOL_LEVEL)
    assert cluster.spoken == [NEWEST_PROTOCOL_LEVEL] * 3


@pytest.mark.slow
def test_membership_stays_stable_if_nodes_have_different_engine_restart_timeouts() -> None:
    cluster = Cluster()
    cluster.times = replace(cluster.times, restart_ms=1)
    cluster.install(B, newest=LOWEST_PROTOCOL_LEVEL)
    cluster.install(C, newest=LOWEST_PROTOCOL_LEVEL)
    views: list[tuple[NodeId, ...]] = []
    cluster.listeners.append(lambda _now_us, node, _effect: views.append(cluster.members(node)) if node == C else None)
    for _ in range(3):
        cluster.kill(B)
        cluster.run(SETTLED_US)
        assert cluster.members(C) == (A, C)
        cluster.start(B)
        cluster.run(SETTLED_US)
    assert set(views) == {(A, C), (A, B, C)}


def test_view_number_file_includes_the_protocol_level() -> None:
    """Releases before 0.3.0 refuse a file with more than two words. If one started, it would run every resource again."""
    cluster = Cluster()
    assert [host.disk[VIEW_NUMBER_FILE].split()[2:] for host in cluster.hosts.values()] == [
        [b"level", b"%d" % LOWEST_PROTOCOL_LEVEL]
    ] * 3


@pytest.mark.parametrize(("level", "release"), [(4, "0.5.0"), (6, "0.7.0 or 0.8.0")])
def test_refusal_of_a_retired_release_names_the_way_to_upgrade(level: int, release: str) -> None:
    cluster = Cluster()
    cluster.kill(B)
    cluster.start(B)
    cluster.hosts[B].engine._links.levels = ProtocolLevels(level, level)
    cluster.run(10 * US_PER_S)
    (fault,) = (fault for fault in cluster.faults(A) if fault.code == "links.old-release")
    assert f"it runs {release}" in fault.why
    assert ("0.9.0 first" in fault.remedy) == (level == 6)
    assert "stop the cluster on all nodes" in fault.remedy
