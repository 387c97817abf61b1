"""A cluster keeps its address pairs while Terraform, the OpenStack CLI and a second cluster write to the same ports."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from standfast.lab import engine_clusters, lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from tests.openstack.cloud_hosts import prepare
from tests.openstack.os_lab import NODES, VIP, OpenStackLab, cli, until

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
OTHER_VIP = "172.16.0.101"
WRITES = 24
WAIT_S = (0.2, 0.5, 0.9, 1.4, 2.1)
"""The pauses between Terraform's writes. They vary so that the writes hit every step of the clusters' reconciliation."""
GAP_S = 0.5


def test_two_clusters_and_terraform_can_share_ports_without_losing_address_pairs(cloud: OpenStackLab, tmp_path: Path) -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    relay = Relay(tmp_path, (base, base + 1, base + 2))
    try:
        with Rig(Standfast) as rig, Rig(Standfast) as other:
            for each in (rig, other):
                for host, port in zip(each.lab.hosts.values(), cloud.ports().values(), strict=True):
                    prepare(host, port.mac, relay)
                    host.write("/etc/default/pacemaker", b"STANDFAST_METADATA_URL=http://127.0.0.1:9\n")
            for host in other.lab.hosts.values():
                text = engine_clusters.CRM.replace("ha-vip", "other-vip").replace(VIP, OTHER_VIP)
                host.write(engine_clusters.CRM_PATH, text.encode())
            story(cloud, rig, other)
    finally:
        relay.close()


def story(cloud: OpenStackLab, rig: Rig, other: Rig) -> None:
    assert rig.cold() is not None
    other.stack.boot()
    other.stack.configure()
    (one, _), (two, _) = rig.lab.hosts.values(), other.lab.hosts.values()
    for host in (one, two):
        host.type("crm configure property openstack-cloud=lab-owner")
    until("both addresses are allowed", lambda: all_allow(cloud, VIP, OTHER_VIP))
    holders, start_s = rig.watch.holders(), time.monotonic()
    last: dict[str, tuple[str, ...]] = {}
    undone = 0
    for number in range(WRITES):
        name = NODES[number % 3 % 2]
        port = cloud.ports()[name]
        found = {pair.ip for pair in port.pairs}
        assert set(last.get(name, ())) <= found, f"lost of Terraform's on {name}: {set(last[name]) - found}"
        undone += not {VIP, OTHER_VIP} <= found
        last[name] = ("10.9.0.0/16", f"10.8.0.{number + 1}")
        cloud.set_pairs(port, *last[name])
        if number == WRITES // 2:
            two.type("crm configure property openstack-allow=172.16.0.160")  # Make the second cluster write, too.
        time.sleep(WAIT_S[number % len(WAIT_S)])
    for name in NODES:
        cli("port", "set", cloud.ports()[name].id, "--allowed-address", "ip-address=10.7.0.1")
    ours = (VIP, OTHER_VIP, "172.16.0.160")
    wanted = {name: {*last[name], "10.7.0.1", *ours} for name in NODES}
    settled_s = until_pairs_are("nothing foreign is lost, ours is back", cloud, wanted)
    gap_s = rig.probe.outage_s(start_s)
    print(f"\n{WRITES} whole lists in {time.monotonic() - start_s:.0f} s, met ours erased {undone} times; ", end="")
    print(f"all there {settled_s:.1f} s after the last; longest gap {gap_s} s", flush=True)
    assert gap_s is not None
    assert gap_s < GAP_S
    assert rig.watch.holders() == holders

    two.type("crm configure property openstack-allow=")
    two.type("crm resource stop other-vip; crm -w configure delete other-vip")
    wanted = {name: {*last[name], "10.7.0.1", VIP} for name in NODES}
    until_pairs_are("the second cluster takes its own along, and nothing else", cloud, wanted)


def until_pairs_are(what: str, cloud: OpenStackLab, wanted: dict[str, set[str]]) -> float:
    try:
        return until(what, lambda: not wrong_pairs(cloud, wanted))
    except TimeoutError:
        pytest.fail(f"{what}: {'; '.join(wrong_pairs(cloud, wanted))}")


def wrong_pairs(cloud: OpenStackLab, wanted: dict[str, set[str]]) -> list[str]:
    wrong = []
    for name, port in cloud.ports().items():
        found = {pair.ip for pair in port.pairs}
        wrong += [f"{ip} is missing on {name}" for ip in sorted(wanted[name] - found)]
        wrong += [f"{ip} is left over on {name}" for ip in sorted(found - wanted[name])]
    return wrong


def all_allow(cloud: OpenStackLab, *ips: str) -> bool:
    return all(set(ips) <= {pair.ip for pair in port.pairs} for port in cloud.ports().values())
