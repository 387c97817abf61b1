"""After a failover, the new holder resets the clients' idle TCP connections with tickle ACKs.

This must work for 10,000 connections, and through firewalls and routers. Healthy connections must never be reset.
"""

from __future__ import annotations

import signal

import pytest

from standfast.lab.cluster_stacks import ON_ENGINES
from standfast.lab.lab_network import CLIENT_IP, VIP, Lab, wait_until
from standfast.lab.namespaces import Space
from standfast.lab.outage_measurements import NAMES
from standfast.sharing.shared_connections import CONNECTION_SCAN_INTERVAL_US
from tests.live.addresses.idle_connections import PORT, VIP6, ServingPair, known_connections
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.thorough]

STATEFUL_FIREWALL = """table inet filter { chain input { type filter hook input priority 0; policy drop;
  ct state invalid drop; ct state established,related accept;
  meta l4proto { icmp, icmpv6, udp } accept; tcp dport 7000 accept; }; }"""


@pytest.fixture
def pair(rig):
    rig.probe.close()  # Its 500 datagrams a second are not needed here.
    with ServingPair(rig.lab) as made:
        yield made


@pytest.mark.parametrize("ip", [VIP, VIP6])
def test_ten_thousand_connections_are_reset_after_a_failover(pair, ip):
    pair.start((ip,))
    clients = pair.connect(ip, 10_000)
    pair.wait_until_known(pair.second, {ip: 10_000})
    pair.crash(pair.first)
    clients.wait_for_resets()


@pytest.mark.parametrize("ip", [VIP, VIP6])
def test_connections_are_reset_through_stateful_firewalls_on_client_and_server(pair, ip):
    for space in (pair.first, pair.second, pair.lab.client):
        space.run(["nft", STATEFUL_FIREWALL])
    pair.start((ip,))
    clients = pair.connect(ip, 600)
    pair.wait_until_known(pair.second, {ip: 600})
    pair.crash(pair.first)
    clients.wait_for_resets()


def test_all_connections_are_reset_even_if_the_client_rate_limits_tcp_challenge_acks(pair):
    """The client sends at most 15 challenge ACKs a second, so plain ACKs must reset the connections whose SYN-ACK it ignored."""
    pair.lab.client.run(["sysctl", "-w", "net.ipv4.tcp_challenge_ack_limit=10"])
    pair.start()
    clients = pair.connect(VIP, 1500)
    pair.wait_until_known(pair.second, {VIP: 1500})
    pair.crash(pair.first)
    clients.wait_for_resets()


@pytest.mark.parametrize("is_masqueraded", [False, True])
def test_connections_of_clients_behind_a_router_are_reset_after_a_failover(pair, is_masqueraded):
    """The failover IP is outside the nodes' network, and is only routed to them."""
    routed_ip, router = "192.0.2.7", pair.lab.client
    far = Space("far", host=False)
    try:
        router.run(["ip", "link", "add", "eth1", "up", "type", "veth", "peer", "name", "eth0", "netns", str(far.pid)])
        router.run(["sh", "-ec", f"ip address add 10.9.0.1/24 dev eth1; ip route add {routed_ip} dev eth0"])
        router.run(["sysctl", "-w", "net.ipv4.ip_forward=1"])
        far.run(["sh", "-ec", "ip address add 10.9.0.2/24 dev eth0; ip link set eth0 up; ip route add default via 10.9.0.1"])
        if is_masqueraded:
            router.run(["nft", "table ip nat { chain p { type nat hook postrouting priority 100; oifname eth0 masquerade; }; }"])
        for host in pair.lab.hosts.values():
            host.run(["ip", "route", "add", "default", "via", CLIENT_IP])
        pair.start((routed_ip,), "nic=eth0 cidr_netmask=32")
        clients = pair.connect(routed_ip, 50, space=far)
        pair.wait_until_known(pair.second, {routed_ip: 50})
        pair.crash(pair.first)
        clients.wait_for_resets()
    finally:
        far.close()


def test_connections_forwarded_by_dnat_are_reset_after_a_failover(pair):
    """No socket is bound to the failover IP, as with a container's published port."""
    for number, host in enumerate(pair.lab.hosts.values(), 1):
        rules = f"ip daddr {VIP} tcp dport 80 dnat ip to {host.address}:{PORT};"
        rules += f"ip6 daddr {VIP6} tcp dport 80 dnat ip6 to [fd00::{number}]:{PORT};"
        host.run(["nft", f"table inet nat {{ chain p {{ type nat hook prerouting priority -100; {rules} }}; }}"])
    pair.start((VIP, VIP6))
    clients = [pair.connect(VIP, 20, port=80), pair.connect(VIP6, 30, port=80)]
    pair.wait_until_known(pair.second, {VIP: 20, VIP6: 30})
    pair.crash(pair.first)
    for each in clients:
        each.wait_for_resets()


def test_failover_resets_ipv4_connections_of_clients_running_on_the_new_holder(pair):
    pair.start()
    clients = pair.connect(VIP, 5, space=pair.second)
    pair.wait_until_known(pair.second, {VIP: 5})
    pair.crash(pair.first)
    clients.wait_for_resets()


def test_client_connections_are_still_reset_at_a_failover_after_the_managers_have_restarted(pair):
    pair.start()
    clients = [pair.connect(VIP, 10)]
    for host in (pair.first, pair.second):
        pair.wait_until_known(pair.second, {VIP: 10 * len(clients)})
        (old_pid,) = host.named("sf-manager")
        host.signal_all(signal.SIGKILL, "sf-manager")
        wait_until("the manager has restarted", lambda: host.named("sf-manager") not in ([], [old_pid]), 30)  # noqa: B023
        wait_until("both are online", pair.stack.is_settled, 30)
        clients.append(pair.connect(VIP, 10))
    pair.wait_until_known(pair.second, {VIP: 30})
    assert [each.reset_count for each in clients] == [0, 0, 0]
    pair.crash(pair.first)
    for each in clients:
        each.wait_for_resets()


@pytest.mark.parametrize("engine", ["corosync", "etcd"])
def test_connections_are_reset_after_a_failover_on_each_external_engine(engine):
    kind = ON_ENGINES[engine]
    if reason := kind.missing():
        pytest.skip(reason)
    with Lab(list(NAMES), others=kind.others) as lab, ServingPair(lab, kind(lab)) as pair:
        pair.start()
        clients = pair.connect(VIP, 3000)
        pair.wait_until_known(pair.second, {VIP: 3000})
        pair.crash(pair.first)
        clients.wait_for_resets()


def test_failover_resets_no_connections_if_the_tickle_connections_parameter_is_false(pair):
    pair.start(parameters="tickle_connections=false")
    clients = pair.connect(VIP, 10)
    holds_for(
        "the standby knows no connection", 4 * CONNECTION_SCAN_INTERVAL_US / 1e6, lambda: known_connections(pair.second) == {}
    )
    pair.crash(pair.first)
    wait_until("the takeover", pair.second.holds, 30)
    holds_for("no connection is reset", 2, lambda: clients.reset_count == 0)


def test_tickle_acks_from_a_standby_that_wrongly_has_the_address_do_not_reset_connections(pair):
    """The standby has the address by mistake, and has never talked to the client."""
    pair.start()
    clients = pair.connect(VIP, 20)
    sockets = pair.first.run(["ss", "-Htn", "sport", f":{PORT}"]).stdout
    client_ports = [int(line.rpartition(":")[2]) for line in sockets.splitlines()]
    assert len(client_ports) == 20
    pair.second.signal_all(signal.SIGKILL)
    pair.second.run(["ip", "address", "add", f"{VIP}/24", "dev", "eth0"])
    pair.second.run(["ip", "neigh", "flush", "all"])
    entry = pair.lab.client.run(["ip", "neigh", "show", VIP]).stdout.split()[4]
    program = f"""
import socket, threading
from standfast.runtime.tickle.tickle_sender import send_tickles
client = socket.inet_aton("{CLIENT_IP}") + ({PORT}).to_bytes(2)
connections = [client + port.to_bytes(2) for port in {client_ports}]
for is_fallback in (False, True):
    send_tickles("{VIP}", "", connections, cancelled=threading.Event(), is_fallback=is_fallback)"""
    pair.second.type("python -", stdin=program)
    holds_for("no connection is reset", 1, lambda: clients.reset_count == 0)
    assert int(pair.lab.client.run(["nstat", "-asz", "TcpExtTCPChallengeACK"]).stdout.split()[2]) == 20, "the tickles arrived"
    assert pair.lab.client.run(["ip", "neigh", "show", VIP]).stdout.split()[4] == entry
    assert clients.reset_count == 0
