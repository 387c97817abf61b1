"""Run the first steps of docs/openstack.md on two servers whose switch enforces port security, then make one fail."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.agents.ip.isolation_check import NEIGHBOUR_PING_INTERVAL_US
from standfast.base.ids import US_PER_S
from standfast.lab import engine_clusters, lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import CLIENT_IP, Lab
from standfast.lab.namespaces import ending_with_parent
from standfast.lab.openstack_servers import dropped
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from standfast.openstack.neutron_api import Port
from tests.openstack.cloud_hosts import NEEDS_OVN, new_port, plug_into_ovn, prepare
from tests.openstack.os_lab import PATIENCE_S, OpenStackLab, until
from tests.openstack.third_vote_rig import DEVICE, LOCK_IP, drop_locks

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]

ROUTER = "172.16.0.1"


@pytest.fixture
def rig(cloud: OpenStackLab, tmp_path: Path) -> Iterator[Rig]:
    """Start two hosts as the project's servers, attached to OVN or to a bridge that filters as Neutron would."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    with contextlib.ExitStack() as ends:
        relay = Relay(tmp_path, (base, base + 1, base + 2))
        ends.callback(relay.close)
        with Rig(Standfast) as made:
            network = next(iter(cloud.ports().values())).network
            ports = {host.name: new_port(cloud, network, ends, host.address) for host in made.lab.hosts.values()}
            for name, port in ports.items():
                prepare(made.lab.hosts[name], port.mac, relay)
            if os.environ["OPENSTACK_OVN"]:
                ports[made.lab.client.name] = client = new_port(cloud, network, ends, CLIENT_IP)
                made.lab.client.run(["ip", "link", "set", "eth0", "address", client.mac])
                plug_into_ovn(made.lab, ports, ends)
            else:
                plug_into_bridge(made.lab, ports, ends)
            yield made


def plug_into_bridge(lab: Lab, ports: dict[str, Port], ends: contextlib.ExitStack) -> None:
    plugs = [f"p-{name}"[:15] + f"={port.id}" for name, port in ports.items()]
    argv = [sys.executable, "-m", "standfast.lab.openstack_servers", "lab-owner", str(lab.switch.pid), *plugs]
    switch = subprocess.Popen(ending_with_parent(argv), stdin=subprocess.DEVNULL)
    ends.callback(switch.wait)
    ends.callback(switch.kill)
    until("the switch has the ports' rules", lambda: dropped(lab.switch) is not None)


def test_openstack_cloud_property_makes_the_failover_ip_reachable_on_either_node(rig: Rig) -> None:
    one, two = rig.lab.hosts.values()
    rig.stack.boot()
    rig.stack.configure()
    until("a node has the address", rig.watch.holders)
    assert rig.probe.holder() == "", "Neutron lets nobody send from it yet"

    one.type("crm configure property openstack-cloud=lab-owner")
    first = rig.probe.wait_steady(PATIENCE_S)
    assert first, "clients reach the address"
    until("nothing is left to do", lambda: "not allowed" not in two.type("crm openstack status", check=False))
    print(two.type("crm openstack status"))
    if os.environ["OPENSTACK_OVN"]:
        print(said := two.type("crm openstack doctor", check=False))
        assert "driver OVN, release 20" in said

    holder = rig.lab.hosts[first]
    rig.stack.kill_all(holder)
    rig.lab.cut(holder.name)
    assert rig.probe.wait_steady(PATIENCE_S, not_from=first), [rig.stack.log(host).read_text() for host in (one, two)]


def pair_with_a_witness(rig: Rig) -> tuple[str, str]:
    """Start a pair without a third vote, and return the names of the holder and the standby.

    The holder has two neighbours: the client, and the router, which answers on every hypervisor.
    """
    rig.stack.boot()
    rig.stack.configure()
    next(iter(rig.lab.hosts.values())).type("crm configure property openstack-cloud=lab-owner")
    holder = rig.probe.wait_steady(PATIENCE_S)
    assert holder, "clients reach the address"
    rig.lab.hosts[holder].run(["ip", "route", "add", "default", "via", ROUTER])
    rig.lab.hosts[holder].run(["ping", "-c1", "-w20", ROUTER])
    time.sleep(NEIGHBOUR_PING_INTERVAL_US / US_PER_S + 2)
    return holder, next(name for name in rig.lab.hosts if name != holder)


@NEEDS_OVN
def test_holder_on_an_isolated_hypervisor_releases_the_address_when_pings_go_unanswered(rig: Rig) -> None:
    first, second = pair_with_a_witness(rig)
    start_s = time.monotonic()
    rig.lab.silence(first)
    assert rig.probe.wait_steady(PATIENCE_S, not_from=first) == second
    lab_network.wait_until("one node has the address", lambda: rig.watch.holders() == [second], 20)
    rig.lab.hosts[first].run(["ping", "-c1", "-w5", ROUTER])
    print(f"let go after {(rig.watch.lost_s(first, start_s) or 0) - start_s:.1f} s")
    print(f"served again after {rig.probe.first_answer_s(start_s, first):.1f} s")
    print(f"two holders for {rig.watch.two_holders_s(start_s):.1f} s")

    rig.lab.hear(first)
    until("the nodes have met", lambda: "OFFLINE" not in rig.lab.hosts[second].type("crm status"))
    assert rig.probe.wait_steady(PATIENCE_S) == second
    assert rig.watch.holders() == [second]


@NEEDS_OVN
def test_last_running_node_keeps_the_address_even_if_its_clients_ignore_pings(rig: Rig) -> None:
    holder, standby = pair_with_a_witness(rig)
    start_s = time.monotonic()
    rig.lab.client.run(["sh", "-c", "echo 1 > /proc/sys/net/ipv4/icmp_echo_ignore_all"])
    rig.stack.kill_all(rig.lab.hosts[standby])
    rig.lab.cut(standby)
    time.sleep(6)
    rig.lab.silence(rig.lab.client.name)  # Imitate a service without client traffic.
    time.sleep(6)
    assert rig.watch.lost_s(holder, start_s) is None


@NEEDS_OVN
def test_holder_on_an_isolated_hypervisor_releases_the_address_with_a_neutron_quorum_device(
    rig: Rig, cloud: OpenStackLab
) -> None:
    """The holder's virtual switch keeps answering ARP for the peer, the client and the gateway."""
    network = next(iter(cloud.ports().values())).network
    plain, device = "quorum {\n  provider: corosync_votequorum\n}\n", DEVICE.format(network=network, address=LOCK_IP)
    for host in rig.lab.hosts.values():
        host.write(engine_clusters.CONF_PATH, engine_clusters.COROSYNC_CONF.replace(plain, device).encode())
    rig.stack.boot()
    rig.stack.configure()
    host.type("crm configure property no-quorum-policy=stop openstack-cloud=lab-owner")
    first = rig.probe.wait_steady(PATIENCE_S)
    assert first, "clients reach the address"

    start_s = time.monotonic()
    try:
        rig.lab.hosts[first].run(["ip", "link", "set", "lo", "down"])  # This cuts off the API relay, which listens on lo.
        rig.lab.silence(first)
        second = rig.probe.wait_steady(PATIENCE_S, not_from=first)
        assert second, "clients reach it on the other node"
        assert rig.watch.holders() == [second]
        assert rig.watch.two_holders_s(start_s) == 0
        print(f"let go after {(rig.watch.lost_s(first, start_s) or 0) - start_s:.1f} s")
    finally:
        for host in rig.lab.hosts.values():
            rig.stack.kill_all(host)
        drop_locks(cloud, network)
