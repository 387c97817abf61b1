"""Run Standfast and real keepalived on real-world network setups, most of them taken from public bug reports.

A scenario (a "play") builds the network, triggers the reported event, and then powers off the holder. After each step
a client must be served, and exactly one host must have the address. The table of networks in docs/networks.md
comes from these results.

Scenarios with a bond, a VLAN or a VRF are skipped if the kernel lacks that feature.
test_live_long_networks_uml.py runs them instead.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Keepalived, online
from standfast.lab.lab_network import Lab, is_possible, wait_until
from tests.live.addresses.network_plays import FRONT, NETWORKS, Network, Play, kernel_has
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(300)]


@contextmanager
def playing(network: Network, *, is_standfast: bool) -> Iterator[Play]:
    if not is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    if not kernel_has(network.needs):
        pytest.skip(f"untested: this kernel has no links of the type {network.needs.split()[0]}")
    with Lab(list(engine_clusters.NAMES), links=2) as lab:
        play = Play(lab, network, is_standfast=is_standfast)
        network.build(play)
        try:
            play.boot()
            yield play
        finally:
            for host in lab.hosts.values():
                print(host.name, play.stack.log(host).read_text(errors="replace")[-2500:], sep=":\n")


def follow_advice(play: Play) -> None:
    """Assert that `crm cluster health` reports the fault on at least one host, and run the advised remedy there."""
    wait_until("both are online", play.stack.is_settled, 60, 0.5)
    said = {host: host.type("crm cluster health", check=False) for host in play.hosts}
    print(*said.values())
    named = [host for host in play.hosts if play.network.named in said[host]]
    assert named
    for host in named:
        assert play.network.remedy in said[host]
        host.type(play.network.remedy)


@pytest.mark.parametrize("name", NETWORKS)
def test_exactly_one_host_serves_the_failover_ip_on_each_kind_of_network(name: str) -> None:
    network = NETWORKS[name]
    with playing(network, is_standfast=True) as play:
        assert play.outcome(20) == "served"
        # The initial announcements would mask a missing one.
        holds_for("the initial announcements go on", 11 if name.endswith("its-mac") else 0)
        network.event(play, play.holders()[0])
        if network.remedy:
            follow_advice(play)
        assert play.outcome(network.within_s) == "served", network.report
        (holder,) = play.holders()
        said = holder.type("crm cluster health", check=False)
        print(said)
        assert (network.named in said) is not bool(network.remedy)
        assert ("a failover does not wait for it" in said) is (name in ("arp-suppression", "proxy-arp-gateway"))

        play.each("nft flush ruleset || true")
        wait_until("both are online", lambda: len(online(holder)) == 2, 60, 0.5)
        assert play.outcome(20) == "served"
        play.power_off(play.holders()[0])
        assert play.outcome(20) == "served"


def test_survivor_holds_the_address_on_a_network_that_only_the_nodes_share() -> None:
    def build(play: Play) -> None:
        play.each("ip addr flush dev eth1; ip addr add 172.16.91.{n}/24 dev eth1")
        play.each("ping -c1 172.16.91.10; ping -c1 172.16.91.20")

    with playing(Network("", build, "", address=FRONT, parameters="cidr_netmask=24"), is_standfast=True) as play:
        wait_until("the address is up", play.holders, 20)
        play.stack.wait_until_ready()
        play.power_off(play.holders()[0])
        wait_until("the survivor has it", play.holders, 20)
        holds_for("the survivor keeps the address", 3, play.holders)


@pytest.mark.parametrize("name", NETWORKS)
def test_keepalived_baseline_has_the_recorded_outcome_on_each_kind_of_network(name: str) -> None:
    network = NETWORKS[name]
    if reason := Keepalived.missing():
        pytest.skip(reason)
    with playing(network, is_standfast=False) as play:
        found = play.outcome(10)
        if found == "served":
            # keepalived announces again after 5 s.
            holds_for("the initial announcements go on", 6 if name.endswith("its-mac") else 0)
            network.event(play, play.holders()[0])
            found = play.outcome(network.within_s)
        if found == "served":
            play.power_off(play.holders()[0])
            found = play.outcome(10)
        assert found == network.keepalived
