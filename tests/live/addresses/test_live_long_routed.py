"""Types docs/networks.md on three nodes in three subnets, with real BIRD and BFD."""

from __future__ import annotations

import re
import shutil
import signal
import time
from pathlib import Path

import pytest

from standfast.lab.cluster_stacks import online
from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import Host, Lab, is_possible, wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(not shutil.which("bird", path=SYSTEM_PATH), reason="BIRD is not installed"),
]

GUIDE = Path(__file__).parents[3] / "docs" / "networks.md"
ADDRESS = "192.0.2.10"
PATIENCE_S = 60
ROUTER_CONF = """router id 172.16.0.150;
protocol device {}
protocol kernel { ipv4 { export all; }; }
protocol bfd { interface "*" { interval 200 ms; multiplier 3; }; }
template bgp node { local as 65000; bfd; error wait time 1, 10; ipv4 { import all; export none; }; }
""" + "".join(f"protocol bgp from node {{ neighbor 10.{rack}.0.2 as 65001; }}\n" for rack in (1, 2, 3))


def start_bird(lab: Lab, host: Host) -> None:
    host.start(["sh", "-c", "mkdir -p /run/bird; exec bird -f"], lab.folder / f"bird-{host.name}.out")


def build_racks(lab: Lab, node_conf: str) -> None:
    """Give each node a subnet of its own. The switch passes no frame from one node to another."""
    router = lab.others["router"]
    lab.part()
    lab.client.run(["ip", "route", "add", "default", "via", router.address])
    router.type("sysctl net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0")
    router.write("/etc/bird/bird.conf", ROUTER_CONF.encode())
    for rack, host in enumerate(lab.hosts.values(), 1):
        router.type(f"ip address add 10.{rack}.0.1/24 dev eth0")
        host.type(f"ip -4 address flush eth0; ip address add 10.{rack}.0.2/24 dev eth0; ip route add default via 10.{rack}.0.1")
        host.write("/etc/hosts", b"127.0.0.1 localhost\n")
        host.write("/etc/bird/bird.conf", node_conf.replace("10.1.0.", f"10.{rack}.0.").encode())
        start_bird(lab, host)
    start_bird(lab, router)


def create_cluster(lab: Lab) -> None:
    first, *others = lab.hosts.values()
    first.type("crm cluster init -y")
    for count, host in enumerate(others, 2):
        token = re.search(r"crm cluster join <<< (\S+)", first.type("crm cluster invite"))[1]
        host.type("crm cluster join -y", stdin=token)
        wait_until("the node is online", lambda host=host, count=count: len(online(host)) == count, PATIENCE_S, 0.2)


def test_routed_address_survives_a_dead_bird_a_freeze_and_a_cut_without_two_holders() -> None:
    node_conf, add_address, move_address = re.findall(r"```\w+\n(.*?)```", GUIDE.read_text(), re.S)
    with Lab(["node1", "node2", "node3"], others=("router",)) as lab:
        build_racks(lab, node_conf)
        create_cluster(lab)
        probe, watch, start_s = lab.probe(ADDRESS), lab.watch(ADDRESS), time.monotonic()

        def next_holder(fault: str, old: Host) -> Host:
            since_s = time.monotonic()
            name = probe.wait_steady(PATIENCE_S, not_from=old.name)
            assert name, f"nobody answers after {fault}"
            assert watch.two_holders_s(start_s) == 0, fault
            print(f"measured outage_s after {fault}: {probe.outage_s(since_s - 2):.2f}")
            return lab.hosts[name]

        lab.hosts["node1"].type(add_address)
        holder = lab.hosts[probe.wait_steady(PATIENCE_S)]
        checks_pass = 'cibadmin -Q | grep -c \'name="web-check" value="1"\''
        wait_until("all sessions are up", lambda: holder.type(checks_pass, check=False) == "3\n", PATIENCE_S, 0.5)
        holder.type(move_address.replace("NODE", min(lab.hosts.keys() - {holder.name})))
        old = next_holder("a move", holder)

        old.signal_all(signal.SIGKILL, "bird")
        holder = next_holder("the end of BIRD", old)
        assert "birdc show protocols" in holder.type("crm status")
        start_bird(lab, old)

        old = holder
        old.signal_all(signal.SIGSTOP)
        holder = next_holder("a freeze", old)
        old.signal_all(signal.SIGCONT)
        wait_until("all sessions are up", lambda: holder.type(checks_pass, check=False) == "3\n", PATIENCE_S, 0.5)

        lab.silence(holder.name)
        next_holder("a cut", holder)
