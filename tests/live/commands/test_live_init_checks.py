"""`crm cluster init`, `join` and `remove` check first, and one command undoes `init`."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.engine_clusters import CONF_PATH
from standfast.lab.lab_network import VIP, Lab

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.timeout(200)]

FIREWALL_CMD = """\
#!/bin/sh
case "$*" in
--get-active-zones) echo internal; echo '  interfaces: eth0' ;;
*--query-port*) exit 1 ;;
*-port=*) echo "$*" >> /tmp/firewall ;;
esac
"""
"""Stands in for a running firewalld in which no port is open, and records the changes."""


@pytest.fixture
def lab() -> Iterator[Lab]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2"]) as made:
        yield made


def test_host_whose_own_address_is_the_failover_ip_cannot_join_until_that_is_corrected(lab: Lab) -> None:
    one, two = lab.hosts.values()
    said = one.type(f"crm cluster init --vip {two.address}/24", check=False)
    assert f"answers for {two.address}" in said
    assert "crm cluster init --yes" in said

    one.type("crm cluster init --yes")
    one.type(f"crm configure primitive ha-vip IPaddr2 params ip={two.address} cidr_netmask=23")
    token, before = one.type("crm cluster invite").split()[-1], one.read(CONF_PATH)
    said = two.type("crm cluster join", stdin=token, check=False)
    assert f"{two.address} is both the failover IP ha-vip and an address of node-2 itself" in said
    assert one.read(CONF_PATH) == before

    one.type(f"crm resource param ha-vip set ip {VIP}")
    said = two.type("crm cluster join", stdin=token, check=False)
    assert f"{VIP}/23 has another prefix than this host's {two.address}/24" in said
    assert "crm cluster join --yes" in said
    assert one.read(CONF_PATH) == before
    assert "Join anyway" in two.type(f"script -qec 'echo {token} | crm cluster join' /dev/null", stdin="n\n", check=False)
    assert one.read(CONF_PATH) == before

    assert "has another prefix" in two.type("crm cluster join --yes", stdin=token)
    assert online(one) == [one.name, two.name]


def test_removing_the_only_node_undoes_init_and_closes_the_port_that_it_opened(lab: Lab) -> None:
    one = lab.hosts["node-1"]
    one.write("/tmp/firewall-cmd", FIREWALL_CMD.encode(), 0o755)
    crm = "PATH=/tmp:$PATH crm"
    assert "firewalld: opened port 5405/udp in the zone internal" in one.type(f"{crm} cluster init --vip {VIP}/24 --yes")
    assert "--yes" in one.type(f"{crm} cluster remove node-1", check=False)
    assert one.holds(VIP)

    one.type(f"{crm} cluster remove node-1 --yes")
    assert not one.holds(VIP)
    assert not one.named("sf-engine")
    changes = [
        f"{where}--zone=internal --{verb}-port=5405/{protocol}"
        for verb in ("add", "remove")
        for protocol in ("udp", "tcp")
        for where in ("", "--permanent ")
    ]
    assert one.read("/tmp/firewall").splitlines() == changes

    one.type("crm cluster init --yes")
    assert "ha-vip" not in one.type("crm configure show")
