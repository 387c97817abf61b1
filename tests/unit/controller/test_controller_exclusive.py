"""In OpenStack mode "exclusive", an address starts only on a node whose port owns it."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.agents.ip import ip_effects as ip
from standfast.openstack.openstack_effects import HttpFault, HttpReply
from tests.repeats import repeats
from tests.unit.controller.fenced_mode_rig import FENCED, Watched
from tests.unit.controller.node_rig import VIP, Host, options
from tests.unit.controller.openstack_rig import IP


class Owning(Watched):
    """A rig that asserts, whenever a host adds the address, that the host's OpenStack port owns that address."""

    is_on: bool = False

    def touch_network(self, host: Host, effect: Any) -> None:
        if self.is_on and isinstance(effect, ip.PutAddress) and effect.ip not in host.addresses:
            assert IP in self.owned_by(host.name), f"{host.name} has it up, and its port has it not"
            self.proven += 1
        super().touch_network(host, effect)

    def owned_by(self, name: str) -> list[str]:
        return [fixed["ip_address"] for fixed in self.cloud.ports[self.ports[name]]["fixed_ips"]]

    def owners(self) -> list[str]:
        return [name for name in self.ports if IP in self.owned_by(name)]


def up(count: int = 3) -> Owning:
    rig = Owning(count)
    rig.run(3)
    rig.configure("n1", "resources", VIP)
    rig.configure("n1", "crm_config", options(**{**FENCED, "openstack_mode": "exclusive"}))
    rig.run(20)
    assert rig.holders() == rig.owners() == ["n1"]
    rig.is_on = True
    return rig


@pytest.mark.slow
def test_failover_in_exclusive_mode_moves_port_ownership_before_the_address_starts() -> None:
    rig = up()
    rig.kill(1)
    assert rig.until(15, "n2") < 10
    assert rig.proven
    assert rig.owners() == ["n2"]


@pytest.mark.slow
def test_planned_move_in_exclusive_mode_waits_until_openstack_has_reassigned_the_ip() -> None:
    rig = up()
    rig.configure("n1", "constraints", '<rsc_location id="l" rsc="vip" node="n2" score="INFINITY"/>')
    assert rig.until(15, "n2") < 10
    assert rig.proven
    assert rig.owners() == ["n2"]


@pytest.mark.slow
def test_failover_in_exclusive_mode_waits_until_the_openstack_api_is_back() -> None:
    rig = up()
    works = rig.cloud.call
    rig.cloud.call = lambda _request: HttpReply(fault=HttpFault.UNREACHABLE, detail="refused")  # type: ignore[method-assign, assignment]
    rig.kill(1)
    rig.run(100)
    assert not rig.holders()
    assert rig.told("vip is not started: it waits until OpenStack shows 172.16.0.100 as an address of n2's port") == 1
    rig.cloud.call = works  # type: ignore[method-assign]
    rig.until(60, "n2")
    assert rig.owners() == ["n2"]


@pytest.mark.slow
@pytest.mark.parametrize("stop_ms", repeats(range(0, 3600, 240), quick=4))
def test_failover_in_exclusive_mode_completes_if_a_second_node_dies_during_it(stop_ms: int) -> None:
    rig = up(5)
    rig.kill(1)
    rig.run(stop_ms / 1000)
    rig.kill(2)
    rig.until(20, "n3")
    assert rig.owners() == ["n3"]
