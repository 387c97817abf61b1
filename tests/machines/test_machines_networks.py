"""Failover IPs on the kernel's bonds, VLANs, VRFs and load balancer, typed from the manual. The third machine is no node."""

from __future__ import annotations

import re
import socket
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from tests.machines import kernel_parts, machines
from tests.machines.client_view import in_namespace
from tests.machines.conftest import ADDRESS, PACKAGES, wait_until
from tests.machines.kernel_parts import manual_blocks, pair_of, type_lines
from tests.machines.machines import Machine, Machines

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(bool(machines.missing()), reason=machines.missing()),
]
CARDS = ("eth2", "eth3")
KEEPALIVED_CONF = f"""vrrp_instance web {{
    interface eth1
    virtual_router_id 51
    priority PRIORITY
    virtual_ipaddress {{
        {ADDRESS}/24
    }}
}}
virtual_server {ADDRESS} 80 {{
    lb_algo rr
    lb_kind DR
    protocol TCP
    real_server 172.16.0.31 80 {{
    }}
    real_server 172.16.0.32 80 {{
    }}
}}
"""
REAL_SERVER = f"""ip netns add NAME
ip link add link eth1 name lan netns NAME type macvlan mode bridge
ip netns exec NAME sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
ip -n NAME link set lo up; ip -n NAME address add {ADDRESS}/32 dev lo
ip -n NAME link set lan up; ip -n NAME address add NAME/24 dev lan
mkdir /srv/NAME; echo NAME > /srv/NAME/index.html
ip netns exec NAME busybox httpd -h /srv/NAME >/dev/null 2>&1
"""
"""A web server for direct routing: it has the failover IP too, but does not answer ARP for it."""
SERVER = b"""import socket, sys
listener = socket.socket()
listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, sys.argv[2].encode())
listener.bind(("", int(sys.argv[1])))
listener.listen()
print(flush=True)
connections = [listener.accept() for _ in range(100)]
"""
IDLE_CLIENT = b"""import socket, sys
connection = socket.create_connection((sys.argv[1], int(sys.argv[2])))
print(flush=True)
try:
    connection.recv(1)
except ConnectionResetError:
    sys.exit(0)
sys.exit(1)
"""
"""Ends with 0 when its connection is reset."""
CONNECTIONS_SHARED_S = 10


@dataclass
class Network:
    """A pair of nodes, and a third machine as their client."""

    hosts: Machines
    ends: ExitStack

    def connect(self, set_up: str, vlan: int) -> None:
        """Type the manual's lines for test-node-1 on both nodes, and give the client an address in the VLAN."""
        for host in pair_of(self.hosts):
            type_lines(host, set_up.replace(".10/24", f".{host.number}0/24"))
        self.hosts[3].run(f"ip link add link eth1 name v up type vlan id {vlan}; ip address add 172.16.{vlan}.30/24 dev v")

    def holders(self, address: str, interface: str) -> list[Machine]:
        return [host for host in pair_of(self.hosts) if f" {address}/" in host.run(f"ip -o address show {interface}")]

    def wait_for_holder(self, address: str, interface: str) -> tuple[Machine, Machine]:
        """Wait until one node has the address, and the cluster is idle. Return that node and the other one."""
        wait_until("one node has the address", lambda: len(self.holders(address, interface)) == 1)
        self.hosts[1].run("crm_resource --wait")
        (holder,) = self.holders(address, interface)
        return holder, self.hosts[3 - holder.number]

    def assert_served(self, address: str) -> None:
        self.hosts[3].run(f"ping -c 3 -i 0.2 -w 5 {address}")

    def start(self, host: Machine, program: bytes, arguments: str) -> subprocess.Popen[bytes]:
        """Run a Python program until the test ends, and wait for its first line."""
        process = self.ends.enter_context(host.start(f"python3 - {arguments}", stdin=program))
        self.ends.callback(process.kill)
        assert process.stdout is not None
        assert process.stdout.readline() == b"\n"
        return process

    def starts_and_stops(self) -> list[str]:
        """Return the recorded starts and stops. Any further one changes the result, because it has a new call id."""
        return re.findall(r'<lrm_rsc_op [^>]*operation="(?:start|stop)"[^>]*>', self.hosts[1].run("cibadmin -Q -o status"))

    def answers_of_web_servers(self) -> Counter[str]:
        """Open six connections to the failover IP, and count the answers of each real server."""
        answers: Counter[str] = Counter()
        for _ in range(6):
            with in_namespace(self.hosts.folder, socket.socket) as connection, connection.makefile() as reply:
                connection.settimeout(10)
                connection.connect((ADDRESS, 80))
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                answers[reply.read().split()[-1]] += 1
        return answers


@pytest.fixture
def network() -> Iterator[Network]:
    with Machines(3, PACKAGES, kernel_parts.SOFTWARE, (kernel_parts.make_pair,)) as hosts, ExitStack() as ends:
        yield Network(hosts, ends)


def test_address_on_a_vlan_on_a_bond_moves_only_when_both_cards_are_lost(network: Network) -> None:
    set_up, configure = manual_blocks("networks.md", "A VLAN on a bond")
    address = "172.16.91.100"
    for host in pair_of(network.hosts):
        for card in CARDS:
            host.plug_in_card(card)
    network.connect(set_up, vlan=91)
    type_lines(network.hosts[1], configure)
    holder, other = network.wait_for_holder(address, "bond0.91")
    network.assert_served(address)

    before = network.starts_and_stops()
    assert before
    for _ in CARDS:
        active = holder.run("cat /sys/class/net/bond0/bonding/active_slave").strip()
        holder.qmp("set_link", name=active, up=False)
        # This outlasts the timeout, for which a dark link is ridden out anyway.
        assert " 0% packet loss" in network.hosts[3].run(f"sleep 2; ping -q -c 15 {address}")
        assert holder.run("cat /sys/class/net/bond0/bonding/active_slave").strip() != active
        holder.qmp("set_link", name=active, up=True)
        holder.run(f"until grep -qx up /sys/class/net/{active}/bonding_slave/mii_status; do sleep 0.2; done")
    assert network.starts_and_stops() == before

    for card in CARDS:
        holder.qmp("set_link", name=card, up=False)
    wait_until("the address has moved", lambda: network.holders(address, "bond0.91") == [other])
    network.assert_served(address)


def test_address_in_a_vrf_starts_moves_and_is_probed_in_its_own_table(network: Network) -> None:
    set_up, configure = manual_blocks("networks.md", "A VRF")
    address = "172.16.92.100"
    network.connect(set_up, vlan=92)
    for host in pair_of(network.hosts):  # The main table has the same address, which is none of the cluster's business.
        host.run(f"ip link add main up type dummy; ip address add {address}/24 dev main")
        host.run("ip rule add pref 32765 table local; ip rule del pref 0")  # Otherwise the VRF would answer for it too.
        network.start(host, SERVER, "5000 red")
        network.start(host, SERVER, "5001 ''")
    outside = [network.start(host, IDLE_CLIENT, f"{address} 5001") for host in pair_of(network.hosts)]
    assert type_lines(network.hosts[1], configure) == ""
    holder, other = network.wait_for_holder(address, "eth1.92")
    network.assert_served(address)
    assert f"local {address} " in holder.run("ip route show table 10")

    holder.run("crm resource refresh red-ip")
    assert network.wait_for_holder(address, "eth1.92")[0] is holder
    assert network.starts_and_stops() == [], "the probes have found it on one node"

    inside = network.start(network.hosts[3], IDLE_CLIENT, f"{address} 5000")
    holder.run(f"crm --wait resource move red-ip {other.name}")
    assert inside.wait(30) == 0
    assert [f"local {address} " in host.run("ip route show table 10") for host in (holder, other)] == [False, True]
    network.assert_served(address)
    assert network.holders(address, "main") == list(pair_of(network.hosts))

    # The ARP probe must go out in the VRF too, and find a foreign host that has the address.
    holder.run("crm --wait resource stop red-ip")
    network.hosts[3].run(f"ip address add {address}/24 dev v")
    holder.run("crm resource start red-ip")
    foreign_mac = network.hosts[3].run("cat /sys/class/net/v/address").strip()
    wait_until("doctor names the foreign host", lambda: foreign_mac in holder.run("crm doctor", check=False))
    assert network.holders(address, "eth1.92") == []
    assert network.holders(address, "main") == list(pair_of(network.hosts))
    assert [client.poll() for client in outside] == [None, None], "a connection outside the VRF was reset"

    # After a power cut, the tickle must go out in the VRF.
    network.hosts[3].run(f"ip address del {address}/24 dev v")
    holder.run("crm resource cleanup red-ip")
    lost, survivor = network.wait_for_holder(address, "eth1.92")
    inside = network.start(network.hosts[3], IDLE_CLIENT, f"{address} 5000")
    with pytest.raises(subprocess.TimeoutExpired):
        inside.wait(CONNECTIONS_SHARED_S)
    lost.cut_power()
    assert inside.wait(120) == 0
    assert f" {address}/" in survivor.run("ip -o address show main")


def test_keepalived_that_stays_balances_connections_after_a_failover(network: Network) -> None:
    (convert,) = manual_blocks("from-keepalived.md", "Convert the configuration")
    (end_vrrp,) = manual_blocks("from-keepalived.md", "If keepalived stays")
    first, second = pair_of(network.hosts)
    balanced = Counter({"172.16.0.31": 3, "172.16.0.32": 3})
    for name in balanced:
        type_lines(network.hosts[3], REAL_SERVER.replace("NAME", name))
    for host, priority in ((first, "150"), (second, "100")):
        settings = KEEPALIVED_CONF.replace("PRIORITY", priority).encode()
        host.run("cat > /etc/keepalived/keepalived.conf; systemctl restart keepalived", stdin=settings)
    wait_until("keepalived has the address", lambda: network.holders(ADDRESS, "eth1") == [first])
    assert network.answers_of_web_servers() == balanced

    first.run("cat > /etc/keepalived/OTHER-HOST.conf", stdin=second.run("cat /etc/keepalived/keepalived.conf").encode())
    type_lines(first, f"cd /etc/keepalived\n{convert.replace('lb2', second.name)}crm --wait configure load update web.crm")
    for host in (second, first):
        type_lines(host, f"{end_vrrp}sync")
    assert network.wait_for_holder(ADDRESS, "eth1")[0] is first
    assert network.answers_of_web_servers() == balanced

    first.cut_power()
    wait_until("the address has moved", lambda: f" {ADDRESS}/" in second.run("ip -o address show eth1"))
    assert network.answers_of_web_servers() == balanced
    assert "Started test-node-2" in second.run("crm_mon -1")
    assert "vrrp_instance" not in second.run("cat /etc/keepalived/keepalived.conf")
