"""Two nodes with neither fencing nor a third vote, on hypervisors whose switches answer ARP for everybody (OVN)."""

from __future__ import annotations

import pytest

from standfast.agents.ip.isolation_check import NEIGHBOUR_PING_INTERVAL_US
from standfast.base.ids import US_PER_S, NodeId
from standfast.sim.cluster.network_segment import FIRST_CLIENT_SWITCH_PORT, FailoverIpClient
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings


class Pair:
    """A two-node cluster in which n1 serves one client. Both nodes have had contact with that client."""

    def __init__(self, *, answers_echo: bool = True) -> None:
        self.world = world = CheckedCluster(1, ClusterSettings(nodes=2, two_node=True, clients=1))
        world.segment.switch = "ovn"
        self.client: FailoverIpClient = world.segment.clients[FIRST_CLIENT_SWITCH_PORT]
        self.client.answers_echo = answers_echo
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.run(3 * US_PER_S)
        world.machines[NodeId(2)].kernel.contacts[self.client.ip] = world.now_us
        world.run(NEIGHBOUR_PING_INTERVAL_US)
        assert world.invariants.counts.holders == [1]

    def holders_after(self, seconds: float, *commands: str) -> list[NodeId]:
        for command in commands:
            FaultCommands(self.world).do(command)
        self.world.run(int(seconds * US_PER_S))
        return self.world.invariants.counts.holders

    def client_is(self, *, is_there: bool) -> None:
        for node in self.world.hosts:
            for way in ((node, self.client.id), (self.client.id, node)):
                (self.world.segment.restore_path if is_there else self.world.segment.cut)(*way)

    @property
    def takeovers(self) -> int:
        return self.world.invariants.counts.takeovers


@pytest.mark.slow
def test_holder_on_an_isolated_hypervisor_releases_the_address_before_the_takeover() -> None:
    pair = Pair()
    assert pair.holders_after(2, "isolate 1") == []
    assert pair.holders_after(8) == [2]
    assert pair.holders_after(5, "rejoin 1") == [2]
    assert pair.takeovers == 2


@pytest.mark.slow
def test_standby_on_an_isolated_hypervisor_does_not_take_the_address() -> None:
    pair = Pair()
    assert pair.holders_after(10, "isolate 2") == [1]
    assert pair.holders_after(5, "rejoin 2") == [1]


@pytest.mark.slow
@pytest.mark.parametrize("dead", [1, 2])
@pytest.mark.parametrize("client", ["answers", "never answered", "stops answering", "has left"])
def test_surviving_node_holds_the_address_after_its_peer_loses_power(dead: int, client: str) -> None:
    pair = Pair(answers_echo=client != "never answered")
    if client == "has left":
        pair.client_is(is_there=False)
        pair.holders_after(NEIGHBOUR_PING_INTERVAL_US / US_PER_S + 1)
    pair.client.answers_echo = client == "answers"
    assert pair.holders_after(15, f"power {dead}") == [3 - dead]
    assert pair.takeovers == (2 if dead == 1 else 1), "it never let go"


@pytest.mark.slow
@pytest.mark.parametrize("dead", [1, 2])
def test_seemingly_isolated_survivor_takes_the_address_once_a_client_packet_arrives(dead: int) -> None:
    pair = Pair()
    pair.client_is(is_there=False)
    assert pair.holders_after(10, f"power {dead}") == []
    assert (ADDRESS, 3 - dead) in pair.world.segment.announced
    # A new client, behind the router.
    pair.client.answers_echo, pair.client.cached, pair.client.silent_us = False, 3 - dead, None
    pair.client_is(is_there=True)
    assert pair.holders_after(1) == [3 - dead]
    pair.client_is(is_there=False)
    assert pair.holders_after(10) == [3 - dead]


@pytest.mark.slow
def test_both_partitioned_nodes_hold_the_address_if_no_neighbour_answers_pings() -> None:
    pair = Pair(answers_echo=False)
    assert pair.holders_after(10, "isolate 1") == [1, 2]
    assert pair.holders_after(5, "rejoin 1") == [2]
