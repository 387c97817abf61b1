"""A live cluster fences through a real Nova. The lost holder's server is rebooted before its address is taken over."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from tests.openstack.cloud_hosts import prepare
from tests.openstack.faulty_api import FaultyApi
from tests.openstack.fence_device_rig import agent, stops
from tests.openstack.os_lab import PATIENCE_S, OpenStackLab, until

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
STEP_S = 20
"""The timeout for each fencing step in Nova, which takes seconds on a busy machine."""


class Scene:
    """Two hosts that stand for the cloud's two servers. Their fence device reaches Nova through the faulty proxy `nova`."""

    def __init__(self, cloud: OpenStackLab, rig: Rig, nova: FaultyApi, relay: Relay) -> None:
        self.cloud, self.rig, self.nova = cloud, rig, nova
        self.servers: dict[str, str] = {}
        self.ports: dict[str, str] = {}
        for host, (name, port) in zip(rig.lab.hosts.values(), sorted(cloud.ports().items()), strict=True):
            prepare(host, port.mac, relay)
            self.servers[host.name], self.ports[host.name] = port.device, name
        assert rig.cold() is not None
        first = next(iter(rig.lab.hosts.values()))
        named = ";".join(f"{name}:{own}" for name, own in self.servers.items())
        first.type(
            "crm configure primitive fence stonith:fence_openstack "
            f"params cloud=lab-owner pcmk_host_map='{named}' step_timeout={STEP_S} op monitor interval=300s"
        )
        first.type("crm configure property stonith-enabled=true stonith-timeout=180s")
        until("the device is started", lambda: "fence_openstack):\t Started" in first.type("crm_mon -1 -r"))
        self.holder = rig.lab.hosts[rig.probe.wait_steady(PATIENCE_S)]
        self.other = next(host for host in rig.lab.hosts.values() if host is not self.holder)

    def lose_the_holder(self) -> None:
        self.rig.stack.kill_all(self.holder)
        self.rig.lab.cut(self.holder.name)

    def is_cut_off(self) -> bool:
        return not self.cloud.ports()[self.ports[self.holder.name]].is_up


@pytest.fixture
def scene(cloud: OpenStackLab, tmp_path: Path) -> Iterator[Scene]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    with FaultyApi(base + 2) as nova:
        relay = Relay(tmp_path, (base, base + 1, base + 2), {base + 2: nova.port})
        try:
            with Rig(Standfast) as rig:
                yield Scene(cloud, rig, nova, relay)
        finally:
            relay.close()
            for port in cloud.ports().values():
                agent(action="on", cloud="lab-owner", plug=port.device)


def test_nova_reboots_the_lost_active_node_before_another_node_takes_its_failover_ip(scene: Scene) -> None:
    own = scene.servers[scene.holder.name]
    before, asked = stops(scene.cloud, own), len(scene.nova.requests)
    scene.lose_the_holder()
    scene.rig.probe.wait_steady(PATIENCE_S, not_from=scene.holder.name)
    taken_s = scene.rig.probe.first_answer_s(scene.nova.requests[asked][0], not_from=scene.holder.name)
    assert taken_s is not None
    assert stops(scene.cloud, own) == before + 1
    sent = scene.nova.requests[asked:]
    ordered_s = next(when for when, method, path in sent if method == "POST" and path.endswith(f"/servers/{own}/action"))
    proofs = [when for when, method, path in sent if method == "GET" and path.endswith(f"/servers/{own}") and when > ordered_s]
    assert proofs, f"accepted is not done, and the server's status was not read: {sent}"
    assert scene.nova.requests[asked][0] + taken_s > proofs[-1]
    print(
        f"\nrebooted {proofs[-1] - ordered_s:.1f} s after the order, the address answers {taken_s:.1f} s after the first request"
    )
    until("its ports are up again", lambda: not scene.is_cut_off())
    status = scene.other.type("crm_mon -1 -r -m2")
    assert f"OFFLINE: [ {scene.holder.name} ]" in status
    assert "UNCLEAN" not in status
    named = f"reboot of {scene.holder.name} by {scene.other.name} for pacemaker-controld@{scene.other.name} last successful"
    assert named in status
    assert f"Node {scene.holder.name} last fenced at: " in scene.other.type(f"stonith_admin --last {scene.holder.name}")


def blocked(scene: Scene, *why: str) -> None:
    """Assert that the address stays down, and that the status commands show the reasons in `why`."""

    def shown() -> bool:
        return all(text in scene.other.type("crm_mon -1 -r", check=False) for text in ("Failed Fencing Actions", *why))

    until(f"the failure is shown with {why}", shown)
    assert not scene.other.holds(), "nothing starts before the lost node is fenced"
    status = scene.other.type("crm_mon -1 -r")
    assert f"Node {scene.holder.name}: UNCLEAN (offline)" in status
    said = scene.other.type("crm resource why ha-vip", check=False)
    assert f"Nothing that may still run on {scene.holder.name} starts elsewhere before it is fenced." in said
    assert all(text in said for text in why), said
    assert f"crm node clearstate {scene.holder.name}" in said


def recovered(other: Host) -> None:
    until("the address is taken over", other.holds)
    assert "UNCLEAN" not in other.type("crm_mon -1 -r")


def test_forbidden_fencing_blocks_failover_until_nova_allows_it(scene: Scene) -> None:
    scene.nova.break_down("403")
    scene.lose_the_holder()
    blocked(scene, "Nova refuses the stop", "made up: 403")
    scene.nova.break_down("")
    recovered(scene.other)


def test_dead_hypervisor_is_reported_and_blocks_failover_until_clearstate(scene: Scene) -> None:
    scene.nova.break_down("dead")
    scene.lose_the_holder()
    # The last attempt is shown. It has met the stop that the first one has left unfinished.
    blocked(scene, "Nova accepts no stop while it is busy", "its hypervisor is probably dead or cut off")
    assert scene.is_cut_off(), "it cannot send at least"
    scene.other.type(f"crm -F node clearstate {scene.holder.name}")
    recovered(scene.other)
