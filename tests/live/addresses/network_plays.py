"""The networks of test_live_long_networks.py, and the event that each one meets."""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Keepalived, Standfast
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs.durations import holds_for

VIP6, FRONT, ROUTED, FAR = "fd00::100", "172.16.91.100", "203.0.113.7", "198.51.100.9"
OWN = "172.16.0.{n}/24"

KEEPALIVED = """
vrrp_instance V {{
  state BACKUP
  interface {nic}
  virtual_router_id 51
  priority {priority}
  nopreempt
  virtual_ipaddress {{
    {address}
  }}
}}
"""

ADVERTISE = """
import socket, struct, time
s = socket.socket(socket.AF_INET6, socket.SOCK_RAW, 58)
s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
prefix = struct.pack("!BBBBIII", 3, 4, 64, 0xC0, 86400, 14400, 0) + socket.inet_pton(socket.AF_INET6, "fd00::")
everybody = ("ff02::1", 0, 0, socket.if_nametoindex("eth0"))
while True:
    try: s.sendto(struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 1800, 0, 0) + prefix, everybody)
    except OSError: pass
    time.sleep(1)
"""
"""A script that sends router advertisements for fd00::/64, as on-link and for SLAAC (RFC 4861 4.2, 4.6.2)."""

PROXY_ARP = """
import socket
s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
s.bind(("br0", 0x806))
own = s.getsockname()[4]
while True:
    frame = s.recv(64)
    mac, sender, target = frame[22:28], frame[28:32], frame[38:42]
    if frame[21] == 1 and sender != target and (not any(sender) or target == socket.inet_aton("172.16.0.1")):
        s.send(mac + own + frame[12:21] + b"\\2" + own + target + mac + sender)
"""
"""A script that acts as a gateway that answers every ARP probe. Linux's proxy_arp cannot be used, because it ignores probes."""

PUBLIC_ZONE = """nft 'table inet firewalld { chain filter_INPUT { type filter hook input priority 10;
iifname lo accept; meta l4proto icmp accept; tcp dport 22 accept; reject with icmpx admin-prohibited; }; }'"""
"""The input rules of firewalld's zone `public`, in firewalld's own table, as they act after a flush of the conntrack table."""


class Play:
    """One run of a scenario: two hosts on one network, with either Standfast or keepalived."""

    def __init__(self, lab: Lab, network: Network, *, is_standfast: bool) -> None:
        self.lab, self.network, self.is_standfast = lab, network, is_standfast
        self.hosts = list(lab.hosts.values())
        self.stack = Standfast(lab) if is_standfast else Keepalived(lab)

    def each(self, line: str) -> None:
        for host in self.hosts:
            self.on(host, line)

    def on(self, host: Host, line: str) -> None:
        """Run the shell command `line` on `host`, with `{n}` replaced by the last octet of the host's address."""
        host.type("set -e; " + line.replace("{n}", host.address.rpartition(".")[2]))

    def switch(self, line: str) -> None:
        self.lab.switch.run(["sh", "-ec", line])

    def client(self, line: str) -> None:
        self.lab.client.run(["sh", "-ec", line])

    def boot(self) -> None:
        network = self.network
        self.stack.prepare()
        for place, host in enumerate(self.hosts):
            crm = engine_clusters.CRM.replace(f"ip={VIP} cidr_netmask=32", f"ip={network.address} {network.parameters}")
            host.write(engine_clusters.CRM_PATH, crm.encode())
            conf = KEEPALIVED.format(nic=network.nic, priority=100 - place, address=network.address)
            host.write("/etc/keepalived/keepalived.conf", conf.encode())
        if self.is_standfast:
            self.stack.boot()
            wait_until("both are online", self.stack.is_settled, 60, 0.5)
        else:
            # If both started at once, both could become MASTER, and the client could keep the loser's MAC for 5 s.
            self.boot_keepalived(self.hosts[0], "MASTER")
            self.boot_keepalived(self.hosts[1], "BACKUP")
        self.stack.configure()

    def boot_keepalived(self, host: Host, state: str) -> None:
        """Start keepalived, and wait until it enters the VRRP state `state` or finds its interface unusable."""
        self.stack.boot_host(host)
        log, entered = self.stack.log(host), re.compile(f"Entering ({state}|FAULT) STATE", re.IGNORECASE)
        wait_until(f"keepalived on {host.name} is {state}", lambda: entered.search(log.read_text(errors="replace")), 60, 0.1)

    def holders(self) -> list[Host]:
        return [host for host in self.hosts if host.holds(self.network.address)]

    def is_served(self) -> bool:
        source = ["-I", self.network.client] if self.network.client else []
        return not self.lab.client.run(["ping", "-c1", "-W1", *source, self.network.address], check=False).returncode

    def outcome(self, within_s: float) -> str:
        """Return "served" once three checks in a row find a single holder that answers.

        After `within_s`, return the problem instead: "two holders" or "unserved".
        """
        end_s, good = time.monotonic() + within_s, 0
        while True:
            count = len(self.holders())
            found = "two holders" if count > 1 else "served" if count and self.is_served() else "unserved"
            good = good + 1 if found == "served" else 0
            if good == 3 or (not good and time.monotonic() > end_s):
                return found
            time.sleep(0.3)

    def power_off(self, host: Host) -> None:
        self.lab.cut_power(host.name)
        self.hosts.remove(host)


@dataclass(frozen=True)
class Network:
    """A network scenario and its expected results.

    `named` is the text that `crm cluster health` must print about the network. `remedy` is the command that it must advise,
    and the test runs it on each host that does so.

    `keepalived` is the outcome with keepalived, when no remedy is applied. `within_s` is the recovery time
    allowed after the event.

    `needs` is a required link type that some kernels lack. `client` is the client's source address.
    """

    report: str
    build: Callable[[Play], object]
    named: str
    event: Callable[[Play, Host], object] = lambda _play, _holder: None
    nic: str = "eth0"
    address: str = VIP
    parameters: str = ""
    keepalived: str = "served"
    within_s: float = 8
    needs: str = ""
    remedy: str = ""
    client: str = ""


def second_cards(play: Play) -> None:
    """Connect each host's second network card to the same switch as its first."""
    play.switch("; ".join(f"ip link set p1-{host.name} master br0" for host in play.hosts))
    play.each("ip addr flush dev eth1")


def bond(play: Play) -> None:
    second_cards(play)
    play.each(
        "ip link add bond0 type bond mode active-backup miimon 100 fail_over_mac active; ip addr flush dev eth0;"
        "for card in eth0 eth1; do ip link set $card down; ip link set $card master bond0; done;"
        f"ip link set bond0 up; ip addr add {OWN} dev bond0"
    )


VLAN = "ip link add link eth0 name eth0.91 up type vlan id 91; ip addr add 172.16.91.{n}/24 dev eth0.91"


def vlan(play: Play) -> None:
    play.each(VLAN)
    play.client(VLAN.format(n=200))


def vlans_made_anew(play: Play, holder: Host) -> None:
    for host in sorted(play.hosts, key=lambda host: host is holder):
        play.on(host, f"ip link del eth0.91; sleep 1; {VLAN}")
        holds_for("the new VLAN is up", 2)


def vrf(play: Play) -> None:
    second_cards(play)
    # Without arp_ignore, the card in the VRF also answers ARP requests for the address of eth0 (ip-sysctl.rst in Linux's manual).
    # If the peer uses that answer, its heartbeats arrive in the VRF, where no engine listens. Its pings are still answered.
    play.each("sysctl -qw net.ipv4.conf.all.arp_ignore=1")
    play.each("ip link add red up type vrf table 10; ip link set eth1 master red; ip addr add 172.16.91.{n}/24 dev eth1")
    play.client("ip addr add 172.16.91.200/24 dev eth0")


INTO_BRIDGE = f"ip link add br1 up type bridge; ip addr flush dev eth0; ip link set eth0 master br1; ip addr add {OWN} dev br1"


def guest_joins(play: Play, holder: Host) -> None:
    """Add a port with a low MAC to the holder's bridge. The bridge's MAC changes, because it uses the lowest MAC of its ports."""
    play.on(holder, "ip link add guest address 00:16:3e:00:00:01 type veth peer name inside; ip link set guest master br1 up")


def advertised(play: Play) -> None:
    play.client("ip addr add fd00::200/64 dev eth0 nodad")
    router = subprocess.Popen(play.lab.client.command([sys.executable, "-Sc", ADVERTISE]))
    play.hosts[0].daemons.append(router)  # so that the lab waits for the process at teardown
    for host in play.hosts:
        wait_until("SLAAC", lambda host=host: "fd00::" in host.type("ip -6 addr show dev eth0 -tentative"), 20, 0.2)


def keeps_its_source(play: Play, holder: Host) -> None:
    holds_for("the advertised prefix outlives a lease", 6, lambda: "fd00::/64" in holder.type("ip -6 route"))
    assert f"src {VIP6} " not in holder.type("ip -6 route get fd00::200")


def firewalld_starts(play: Play, _holder: Host) -> None:
    play.each(PUBLIC_ZONE)
    holds_for("the firewalls are up for longer than the standby tries to start", 7)


def drops_all_input(play: Play, holder: Host) -> None:
    """Make the holder's firewall drop all input. Its kernel still answers ARP.

    The holder also gets the lower MAC, which would win an ordinary address conflict.
    """
    play.on(holder, "ip link set eth0 address 02:00:00:00:00:01; sleep 1")
    play.on(holder, "nft 'table inet closed { chain input { type filter hook input priority 0; policy drop; iif lo accept; }; }'")
    holds_for("the firewall is up for long enough to be reported", 12)


def two_cards(play: Play) -> None:
    second_cards(play)
    play.each("ip addr add 172.16.0.1{n}/24 dev eth1")


def macvlans(play: Play) -> None:
    """Replace each host's eth0 with a macvlan whose parent is in another namespace, as in a container."""
    play.each("ip link del eth0")
    for number, host in enumerate(play.hosts):
        play.switch(f"ip link add parent{number} up type veth peer name p-{host.name}; ip link set p-{host.name} master br0 up")
        play.switch(f"ip link add link parent{number} name eth0 netns {host.pid} type macvlan mode bridge")
    play.each(f"ip link set eth0 up; ip addr add {OWN} dev eth0")


VXLAN = (
    "ip link add vx0 up type vxlan id 91 dstport 4789 local 172.16.0.{n}; ip addr add 172.16.91.{n}/24 dev vx0;"
    "for to in 10 20 200; do [ $to = {n} ] || bridge fdb append 00:00:00:00:00:00 dev vx0 dst 172.16.0.$to; done"
)


def vxlan(play: Play) -> None:
    play.each(VXLAN)
    play.client(VXLAN.format(n=200))


def card_without_address(play: Play) -> None:
    second_cards(play)
    play.client("ip addr add 172.16.91.200/24 dev eth0")


def suppressing(play: Play) -> None:
    """Simulate ARP suppression. The Linux bridge answers for the hosts, and learns the failover IP from their announcements."""
    play.switch("ip addr add 172.16.0.1/24 dev br0; sysctl -qw net.ipv4.conf.br0.arp_accept=1")
    for host in play.hosts:
        mac = host.type("ip -brief link show eth0").split()[2]
        play.switch(f"ip neigh replace {host.address} lladdr {mac} dev br0 nud permanent")
        play.switch(f"ip link set p-{host.name} type bridge_slave proxy_arp_wifi on")


def remembers(play: Play, holder: Host) -> None:
    """Make the switch keep answering ARP for the holder after the holder has died."""
    mac = holder.type("ip -brief link show eth0").split()[2]
    play.switch(
        f"bridge fdb replace {mac} dev p-{holder.name} master static; ip neigh replace {VIP} lladdr {mac} dev br0 nud stale"
    )


def proxy_gateway(play: Play) -> None:
    play.hosts[0].daemons.append(subprocess.Popen(play.lab.switch.command([sys.executable, "-Sc", PROXY_ARP])))


def static_ipv6(play: Play) -> None:
    play.client("ip addr add fd00::200/64 dev eth0 nodad")
    play.each("ip addr add fd00::{n}/64 dev eth0 nodad")


def on_standby(line: str) -> Callable[[Play, Host], None]:
    return lambda play, holder: play.on(next(host for host in play.hosts if host is not holder), line)


def client_behind_a_router(play: Play) -> None:
    """Set up asymmetric routing: the client's requests arrive on the second card, and the default route uses the first."""
    second_cards(play)
    play.each(
        "ip addr add 172.16.91.{n}/24 dev eth1; ip route add default via 172.16.0.200; sysctl -qw net.ipv4.conf.all.arp_ignore=1"
    )
    play.client(
        f"ip addr add 172.16.91.200/24 dev eth0; ip addr add {FAR}/32 dev lo; sysctl -qw net.ipv4.conf.eth0.arp_announce=2"
    )


NETWORKS = {
    "bond-changes-its-mac": Network(
        "github.com/acassen/keepalived/issues/2298",
        bond,
        "on bond0, a bond",
        lambda play, holder: play.lab.cut(holder.name),
        nic="bond0",
        needs="bond",
    ),
    "bond-down-and-up": Network(
        "github.com/acassen/keepalived/issues/1112",
        bond,
        "on bond0, a bond",
        lambda play, holder: play.on(holder, "ip link set bond0 down; sleep 6; ip link set bond0 up"),
        nic="bond0",
        within_s=20,
        needs="bond",
    ),
    "vlan-made-anew": Network(
        "github.com/acassen/keepalived/issues/2564",
        vlan,
        "on eth0.91, a VLAN",
        vlans_made_anew,
        nic="eth0.91",
        address=FRONT,
        keepalived="unserved",
        within_s=20,
        needs="vlan id 1",
    ),
    "vrf": Network(
        "github.com/acassen/keepalived/issues/1972",
        vrf,
        "in the VRF red",
        nic="eth1",
        address=FRONT,
        parameters="nic=eth1 cidr_netmask=24",
        needs="vrf table 1",
    ),
    "bridge-changes-its-mac": Network(
        "github.com/lxc/lxc/issues/604",
        lambda play: play.each(INTO_BRIDGE),
        "on br1, a bridge",
        guest_joins,
        nic="br1",
        within_s=3,
    ),
    "card-moves-into-a-bridge": Network(
        "github.com/kubeovn/kube-ovn/issues/4914",
        lambda _play: None,
        "on br1, a bridge",
        lambda play, _holder: play.each(INTO_BRIDGE),
        keepalived="unserved",
        within_s=20,
    ),
    "router-advertisements": Network(
        "github.com/acassen/keepalived/issues/1483",
        advertised,
        "router advertisements",
        keeps_its_source,
        address=VIP6,
        parameters="preferred_lft=0",
    ),
    "firewalld": Network(
        "github.com/ClusterLabs/crmsh/pull/1405",
        lambda _play: None,
        "firewalld blocks UDP port 5407",
        firewalld_starts,
        keepalived="two holders",
    ),
    "holder-drops-all-input": Network(
        "", lambda _play: None, "a firewall on", drops_all_input, keepalived="unserved", within_s=1
    ),
    "two-cards-in-one-network": Network("github.com/metallb/metallb/issues/531", two_cards, "eth0 and eth1 are both in"),
    "routed-32": Network(
        "github.com/jpetazzo/pipework/pull/100",
        lambda play: play.client(f"ip route add {ROUTED}/32 dev eth0"),
        "outside the networks of eth0",
        address=ROUTED,
        parameters="nic=eth0 cidr_netmask=32",
    ),
    "macvlan": Network("github.com/acassen/keepalived/issues/1215", macvlans, "on eth0, a macvlan"),
    "card-without-an-address": Network(
        "github.com/acassen/keepalived/issues/2219",
        card_without_address,
        "outside the networks of eth1",
        keepalived="unserved",
        nic="eth1",
        address=FRONT,
        parameters="nic=eth1 cidr_netmask=24",
    ),
    "vxlan": Network("", vxlan, "on vx0, a VXLAN", nic="vx0", address=FRONT),
    "arp-suppression": Network(
        "github.com/aristanetworks/avd/issues/316", suppressing, "the switch on eth0 answers ARP", remembers
    ),
    "proxy-arp-gateway": Network("", proxy_gateway, "as a gateway with proxy ARP does"),
    "proxy-arp-on-the-standby": Network(
        "github.com/acassen/keepalived/issues/1507",
        lambda _play: None,
        "this node answers ARP for other hosts on eth0",
        on_standby("sysctl -qw net.ipv4.conf.eth0.forwarding=1 net.ipv4.conf.eth0.proxy_arp_pvlan=1"),
        remedy="sysctl -w net.ipv4.conf.all.proxy_arp_pvlan=0 net.ipv4.conf.eth0.proxy_arp_pvlan=0",
    ),
    "strict-rp-filter": Network(
        "github.com/kube-vip/kube-vip/issues/507",
        client_behind_a_router,
        "on eth1, which has no default route and a strict rp_filter",
        lambda play, _holder: play.each("sysctl -qw net.ipv4.conf.all.rp_filter=1"),
        nic="eth1",
        address=FRONT,
        keepalived="unserved",
        remedy="sysctl -w net.ipv4.conf.eth1.rp_filter=2",
        client=FAR,
    ),
    "card-is-renamed": Network(
        "github.com/acassen/keepalived/pull/2574",
        lambda _play: None,
        "it has no interface eth0",
        on_standby("ip link set eth0 down; ip link set eth0 name lan0; ip link set lan0 up"),
        parameters="nic=eth0",
        keepalived="unserved",
        within_s=20,
        remedy="crm resource param ha-vip delete nic",
    ),
    "ipv6-is-disabled": Network(
        "github.com/acassen/keepalived/pull/786",
        static_ipv6,
        "IPv6 is disabled on eth0",
        on_standby("sysctl -qw net.ipv6.conf.eth0.disable_ipv6=1"),
        address=VIP6,
        parameters="nic=eth0 cidr_netmask=64",
        keepalived="unserved",
        remedy="sysctl -w net.ipv6.conf.eth0.disable_ipv6=0",
    ),
}


def kernel_has(kind: str) -> bool:
    parent = "link one " if kind.startswith("vlan") else ""
    line = f"ip link add one type veth peer name two && ip link add {parent}name new type {kind}"
    return not kind or not subprocess.run(["unshare", "-n", "sh", "-c", line], check=False, capture_output=True).returncode
