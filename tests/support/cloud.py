"""A simulated OpenStack cloud for the simulated cluster."""

from __future__ import annotations

from typing import Any

from standfast.agents.ip.ip_effects import PutAddress
from standfast.openstack.openstack_effects import (
    CallCloudApi,
    CloudApiReplied,
    CloudIdentity,
    CloudIdentityReceived,
    Nic,
    ReadCloudIdentity,
)
from standfast.processes.keeper import KeeperEffect
from tests.sim.world.simulated_neutron import FakeCloud
from tests.support.cluster import SimulatedCluster
from tests.support.hosts import Host
from tests.support.part import Part, Proceed

IP = "172.16.0.100"
FENCED = {"stonith_enabled": "false", "no_quorum_policy": "stop", "openstack_cloud": "lab", "openstack_mode": "fenced"}


class Cloud(Part):
    """The hosts are servers in a cloud. Its API answers after 50 ms, or never if `is_hung` is set."""

    def __init__(self) -> None:
        self.api = FakeCloud()
        self.api.add_subnet("net", "172.16.0.0/24")
        self.ports: dict[str, str] = {}
        self.is_hung = False
        self.calls: list[tuple[int, str, str]] = []

    def attach(self, cluster: SimulatedCluster) -> None:
        super().attach(cluster)
        for n in range(1, cluster.node_count + 1):
            self.ports[f"n{n}"] = self.api.add_node(f"n{n}", "net", f"172.16.0.{n}0")

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        match effect:
            case ReadCloudIdentity():
                port = self.port_of(host.name)
                found = CloudIdentity(port["device_id"], (Nic("eth0", port["mac_address"], port["id"]),))
                self.cluster.step_later(30_000, host.id, CloudIdentityReceived(found))
            case CallCloudApi(owner, number, _, request):
                self.calls.append((self.cluster.now_us, host.name, str(request)))
                if not self.is_hung:
                    self.cluster.step_later(50_000, host.id, CloudApiReplied(owner, number, self.api.call(request)))
            case _:
                proceed(host, effect)

    def port_of(self, name: str) -> dict[str, Any]:
        return self.api.ports[self.ports[name]]

    def pairs(self) -> list[tuple[str, ...]]:
        return [self.api.pairs(own) for own in self.ports.values()]


class LostPortsCheck(Part):
    """Asserts, whenever an address comes up, that the `Cloud` blocks it on the hosts in `gone`. `proven` counts the checks."""

    def __init__(self) -> None:
        self.gone: set[str] = set()
        self.proven = 0

    def cut_power(self, proceed: Proceed, name: str) -> None:
        self.gone.add(name)
        proceed(name)

    def touch_network(self, proceed: Proceed, host: Host, effect: KeeperEffect) -> None:
        if isinstance(effect, PutAddress) and effect.ip not in host.addresses:
            cloud = self.cluster.part(Cloud)
            for name in self.gone:
                assert IP not in cloud.api.pairs(cloud.ports[name]) or cloud.port_of(name).get("admin_state_up") is False, name
                self.proven += 1
        proceed(host, effect)
