"""Set `openstack-cloud` on a real two-host cluster, and check that it configures its ports in a real Neutron."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from standfast.lab import engine_clusters, lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from standfast.openstack import neutron_api
from tests.openstack.cloud_hosts import prepare
from tests.openstack.foreign_ports import make_port
from tests.openstack.os_lab import VIP, OpenStackLab, until

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
LOG = "/var/log/corosync/corosync.log"


def test_setting_openstack_cloud_configures_the_ports_of_a_live_cluster(cloud: OpenStackLab, tmp_path: Path) -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    relay = Relay(tmp_path, (base, base + 1, base + 2))
    try:
        with Rig(Standfast) as rig:
            story(cloud, rig, relay)
    finally:
        relay.close()


def story(cloud: OpenStackLab, rig: Rig, relay: Relay) -> None:
    one, two = rig.lab.hosts.values()
    ports = cloud.ports()
    for host, port in zip((one, two), ports.values(), strict=True):
        prepare(host, port.mac, relay)
    assert rig.cold() is not None
    one.type("crm configure property openstack-cloud=lab-owner")
    until("both ports allow the address", lambda: all(p.has_address_pair_for(VIP) for p in cloud.ports().values()))
    assert cloud.vip() is not None
    assert f"eth0/{ports['node-a'].mac}" in one.type("crm configure show"), "each node has said which card it has"
    assert "already allowed" in two.type("crm openstack allow ha-vip")
    shown = json.loads(two.type("crm openstack status -o json"))
    assert shown["addresses"][0]["drift"] == []

    back_s = []
    for wait_s in (0, 3):  # Erase the pair at different points of the polling interval.
        time.sleep(wait_s)
        cloud.set_pairs(cloud.ports()["node-b"], "10.9.0.0/16")  # Overwrite the pairs as `terraform apply` does.
        back_s.append(until("the pair is back", lambda: cloud.ports()["node-b"].has_address_pair_for(VIP)))
    print(f"\nerased pair back after {', '.join(f'{s:.1f}' for s in back_s)} s")
    assert cloud.ports()["node-b"].has_address_pair_for("10.9.0.0/16")
    until("it is said", lambda: "something else removed" in one.read(LOG) + two.read(LOG))

    looked = len(relay.requests)
    holder = rig.watch.holders()[0]
    target = two if holder == one.name else one
    start_s = time.monotonic()
    target.type(f"crm resource move ha-vip {target.name}")
    until("it has moved", lambda: rig.watch.holders() == [target.name])
    outage_s = rig.probe.outage_s(start_s)
    asked = [line for _, line in relay.requests[looked:]]
    print(f"failover: {len(asked)} calls, longest gap {outage_s} s")
    assert all(line.startswith("GET") for line in asked), "looks that were due anyway"

    target.type("crm resource stop ha-vip; crm -w configure delete ha-vip")
    until("the ports allow it no more", lambda: not any(p.has_address_pair_for(VIP) for p in cloud.ports().values()))
    until("its port is gone", lambda: cloud.vip() is None)


class OneMore(Standfast):
    """A cluster with a third host that is in the nodelist but starts later."""

    others = ("test-node-3",)

    def prepare(self) -> None:
        super().prepare()
        first = next(iter(self.lab.hosts.values()))
        (third,) = self.lab.others.values()
        third.path = first.path
        third.write(engine_clusters.KEY_PATH, first.read_bytes(engine_clusters.KEY_PATH), 0o400)
        last = "  node {\n    ring0_addr: 172.16.0.20\n  }\n"
        conf = engine_clusters.COROSYNC_CONF.replace(last, last + last.replace("172.16.0.20", third.address))
        for host in (*self.lab.hosts.values(), third):
            host.write(engine_clusters.CONF_PATH, conf.encode())


def test_neutron_ports_are_updated_when_nodes_or_resources_change(cloud: OpenStackLab, tmp_path: Path) -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    relay = Relay(tmp_path, (base, base + 1, base + 2))
    network = next(iter(cloud.ports().values())).network
    third = make_port(cloud.owner, "172.16.0.200", network_id=network, name="node-c")
    try:
        with Rig(OneMore) as rig:
            changes(cloud, rig, relay, third.id)
    finally:
        relay.close()
        cloud.owner.call(neutron_api.delete_port_request(third))


def changes(cloud: OpenStackLab, rig: Rig, relay: Relay, third: str) -> None:
    one, two = rig.lab.hosts.values()
    (three,) = rig.lab.others.values()

    both = {port.id for port in cloud.ports().values()}
    every = {*both, third}

    def allowing(ip: str) -> set[str]:
        ports = neutron_api.parse_ports(cloud.owner.call(neutron_api.list_ports_request("id", sorted(every))))
        return {port.id for port in ports if port.has_address_pair_for(ip)}

    for host, port in zip((one, two, three), (*both, third), strict=True):
        (found,) = neutron_api.parse_ports(cloud.owner.call(neutron_api.list_ports_request("id", [port])))
        prepare(host, found.mac, relay)
    assert rig.cold() is not None
    one.type("crm configure property openstack-cloud=lab-owner")
    until("both ports allow the address", lambda: allowing(VIP) == both)

    said: list[str] = []

    def seen(what: str, condition: Callable[[], bool]) -> None:
        said.append(f"{what} {until(what, condition):.1f} s")

    one.type("crm -w configure primitive web-ip IPaddr2 params ip=172.16.0.105 cidr_netmask=32")
    seen("new resource", lambda: allowing("172.16.0.105") == both and cloud.vip("172.16.0.105") is not None)
    two.type("crm resource param web-ip set ip 172.16.0.106")
    seen("changed address", lambda: allowing("172.16.0.106") == both and cloud.vip("172.16.0.106") is not None)
    seen("the old one", lambda: not allowing("172.16.0.105") and cloud.vip("172.16.0.105") is None)
    three.start(["standfast", "node"], rig.lab.folder / "three.out")
    seen("new node", lambda: allowing(VIP) == allowing("172.16.0.106") == every)
    two.type("crm resource stop web-ip; crm -w configure delete web-ip")
    seen("deleted resource", lambda: not allowing("172.16.0.106") and cloud.vip("172.16.0.106") is None)
    assert allowing(VIP) == every
    assert json.loads(two.type("crm openstack status -o json"))["addresses"][0]["drift"] == []
    print(f"\n{'; '.join(said)}", flush=True)
