"""A simulated cluster on OpenStack with openstack-mode `fenced`."""

from __future__ import annotations

from typing import Any

from standfast.agents.ip import ip_effects as ip
from standfast.base.ids import NodeId
from tests.unit.controller.node_rig import Host
from tests.unit.controller.openstack_rig import IP, CloudRig

FENCED = {"stonith_enabled": "false", "no_quorum_policy": "stop", "openstack_cloud": "lab", "openstack_mode": "fenced"}


class Watched(CloudRig):
    """A cloud rig that checks, whenever an address comes up, that the ports of all lost hosts block that address."""

    gone: set[str]
    proven: int = 0

    def touch_network(self, host: Host, effect: Any) -> None:
        if isinstance(effect, ip.PutAddress) and effect.ip not in host.addresses:
            for name in getattr(self, "gone", ()):
                port = self.cloud.ports[self.ports[name]]
                assert IP not in self.cloud.pairs(self.ports[name]) or port.get("admin_state_up") is False, name
                self.proven += 1
        super().touch_network(host, effect)

    def kill(self, *numbers: int) -> None:
        """Power off these hosts, and install a view of the remaining ones."""
        self.gone = getattr(self, "gone", set()) | {f"n{n}" for n in numbers}
        for number in numbers:
            self.hosts[NodeId(number)].is_up = False
            self.hosts[NodeId(number)].addresses.clear()
        self.install(*(h.id for h in self.hosts.values() if h.is_up))

    def told(self, text: str) -> int:
        return sum(text in line for host in self.hosts.values() if host.is_up for line in host.told)

    def until(self, seconds: float, *holders: str) -> float:
        began_us = self.now_us
        while [name for name in self.holders() if self.host(name).is_up] != list(holders):
            self.run(0.005)
            assert self.now_us < began_us + seconds * 1e6, (self.holders(), self.where(next(iter(holders))))
        return (self.now_us - began_us) / 1e6
