"""A simulated cluster on a simulated OpenStack cloud."""

from __future__ import annotations

from typing import Any

from standfast.openstack.openstack_effects import CallCloudApi, CloudApiReplied, CloudIdentity, Nic
from standfast.openstack.openstack_node import CloudIdentityReceived, ReadCloudIdentity
from tests.sim.world.simulated_neutron import FakeCloud
from tests.unit.controller.node_rig import Host, Rig

IP = "172.16.0.100"


class CloudRig(Rig):
    """A rig whose hosts are servers in a cloud. The cloud's API answers after 50 ms, or never if `is_hung` is set."""

    def __init__(self, count: int = 2) -> None:
        self.cloud = FakeCloud()
        self.cloud.add_subnet("net", "172.16.0.0/24")
        self.ports = {f"n{n}": self.cloud.add_node(f"n{n}", "net", f"172.16.0.{n}0") for n in range(1, count + 1)}
        self.is_hung = False
        self.calls: list[tuple[int, str, str]] = []
        super().__init__(count)

    def touch(self, host: Host, effect: Any) -> None:
        match effect:
            case ReadCloudIdentity():
                port = self.cloud.ports[self.ports[host.name]]
                found = CloudIdentity(port["device_id"], (Nic("eth0", port["mac_address"], port["id"]),))
                self.at(30_000, ("cloud", host.id, CloudIdentityReceived(found)))
            case CallCloudApi(owner, number, _, request):
                self.calls.append((self.now_us, host.name, str(request)))
                if not self.is_hung:
                    self.at(50_000, ("cloud", host.id, CloudApiReplied(owner, number, self.cloud.call(request))))
            case _:
                super().touch(host, effect)

    def happen(self, what: Any) -> None:
        if what[0] == "cloud":
            self.step(self.hosts[what[1]], what[2])
        else:
            super().happen(what)

    def pairs(self) -> list[tuple[str, ...]]:
        return [self.cloud.pairs(own) for own in self.ports.values()]
