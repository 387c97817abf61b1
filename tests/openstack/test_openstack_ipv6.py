"""An IPv6 failover IP on the real OVN, for a client behind a router.

OVN binds the address's virtual port to the last node that has sent a neighbour solicitation or advertisement for it. Neutron
follows each such change.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Patient
from standfast.lab.lab_network import Host
from standfast.lab.namespaces import Space
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from standfast.openstack.neutron_api import Port
from standfast.openstack.openstack_effects import HttpRequest, OpenStackObject, Service
from tests.openstack.cloud_hosts import NEEDS_OVN, new_port, plug_into_ovn, prepare
from tests.openstack.os_lab import OpenStackLab, until

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore"), NEEDS_OVN]

NODES_PREFIX, CLIENTS_PREFIX = "fd00:1::", "fd00:2::"
VIP6 = f"{NODES_PREFIX}100"
DROP_HEARTBEATS_AND_COUNT_PROBES = """\
table inet split {
  chain input {
    type filter hook input priority 0
    udp dport 5407 drop
    ip6 saddr :: icmpv6 type nd-neighbor-solicit ether saddr != OWN_MAC counter
  }
}"""
PROBES_AT_LEAST = 50


def create(cloud: OpenStackLab, ends: contextlib.ExitStack, kind: str, fields: OpenStackObject) -> str:
    """Create an object of Neutron, which is deleted when `ends` closes. Return its id."""
    own = cloud.owner.call(HttpRequest(Service.NETWORK, "POST", f"/v2.0/{kind}s", body={kind: fields}))[kind]["id"]
    ends.callback(cloud.owner.call, HttpRequest(Service.NETWORK, "DELETE", f"/v2.0/{kind}s/{own}"))
    return str(own)


def add_routed_subnet(cloud: OpenStackLab, ends: contextlib.ExitStack, router: str, network: str, prefix: str) -> None:
    fields = {"network_id": network, "ip_version": 6, "cidr": f"{prefix}/64", "gateway_ip": f"{prefix}1", "enable_dhcp": False}
    body = {"subnet_id": create(cloud, ends, "subnet", fields)}
    path = f"/v2.0/routers/{router}"
    cloud.owner.call(HttpRequest(Service.NETWORK, "PUT", f"{path}/add_router_interface", body=body))
    ends.callback(cloud.owner.call, HttpRequest(Service.NETWORK, "PUT", f"{path}/remove_router_interface", body=body))


def configure_ipv6(guest: Space, port: Port, prefix: str) -> None:
    (own,) = (ip for ip in port.addresses if ":" in ip)
    # The kernel derives the link-local address from the MAC when the link comes up, and OVN accepts no other.
    guest.run(["sh", "-ec", f"ip link set eth0 down; ip link set eth0 address {port.mac} up"])
    guest.run(["sh", "-ec", f"ip address add {own}/64 dev eth0 nodad; ip route add default via {prefix}1"])


@pytest.fixture
def rig(cloud: OpenStackLab, tmp_path: Path) -> Iterator[Rig]:
    """Yield two hosts with both kinds of address, and a client in another IPv6 network."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    with contextlib.ExitStack() as ends:
        relay = Relay(tmp_path, (base, base + 1, base + 2))
        ends.callback(relay.close)
        router, outside = (create(cloud, ends, kind, {"name": "ipv6"}) for kind in ("router", "network"))
        lan = next(iter(cloud.ports().values())).network
        add_routed_subnet(cloud, ends, router, lan, NODES_PREFIX)
        add_routed_subnet(cloud, ends, router, outside, CLIENTS_PREFIX)
        ends.callback(cloud.clean)  # The failover IP's port must go before its subnet.
        with Rig(Patient) as made:
            client = made.lab.client
            ports = {client.name: new_port(cloud, outside, ends, f"{CLIENTS_PREFIX}200")}
            configure_ipv6(client, ports[client.name], CLIENTS_PREFIX)
            for number, host in enumerate(made.lab.hosts.values(), 10):
                ports[host.name] = port = new_port(cloud, lan, ends, host.address, f"{NODES_PREFIX}{number}")
                configure_ipv6(host, port, NODES_PREFIX)
                prepare(host, port.mac, relay)
            plug_into_ovn(made.lab, ports, ends)
            yield made


def lost_pings(rig: Rig, count: int) -> int:
    """Let the client ping the failover IP five times a second, and return how many pings got no answer."""
    said = rig.lab.client.run(["ping", "-q", "-i0.2", "-W2", f"-c{count}", VIP6], check=False).stdout
    received = re.search(r"(\d+) received", said)
    assert received, said
    return count - int(received[1])


def probes_heard(host: Host) -> int:
    return int(re.findall(r"packets (\d+)", host.type("nft list table inet split"))[0])


def claims_by_hypervisor_of(rig: Rig, host: Host) -> int:
    """Return how often OVN has bound the address to `host`."""
    return (rig.lab.folder / f"ovs-{host.name}" / "controller.log").read_text().count("Claiming virtual lport")


def test_probes_of_a_standby_take_no_ipv6_traffic_from_the_holder(rig: Rig) -> None:
    rig.stack.boot()
    rig.stack.wait_until_ready()
    one, two = rig.lab.hosts.values()
    one.type("crm configure property stonith-enabled=false no-quorum-policy=ignore openstack-cloud=lab-owner")
    one.type(f"crm configure primitive vip6 IPaddr2 params ip={VIP6} cidr_netmask=64 op monitor interval=10s")
    until("the client reaches the address", lambda: lost_pings(rig, 5) == 0)
    holder, standby = (one, two) if one.holds(VIP6) else (two, one)

    for host in (one, two):
        own_mac = host.type("ip -br link show eth0").split()[2]
        host.type("nft -f -", stdin=DROP_HEARTBEATS_AND_COUNT_PROBES.replace("OWN_MAC", own_mac))
    lost: list[int] = []
    while probes_heard(holder) < PROBES_AT_LEAST:
        assert len(lost) < 12, standby.type("crm_mon -1 -r", check=False)
        lost.append(lost_pings(rig, 25))
    lost.append(lost_pings(rig, 25))
    assert claims_by_hypervisor_of(rig, holder) > 0
    assert claims_by_hypervisor_of(rig, standby) == 0, f"lost pings: {lost}"
    assert (sum(lost), holder.holds(VIP6), standby.holds(VIP6)) == (0, True, False), lost

    rig.lab.cut_power(holder.name)
    until("the client reaches the address on the standby", lambda: standby.holds(VIP6) and lost_pings(rig, 5) == 0)
