"""Tests of Nodes on OpenStack: each records its port in the CIB, and the coordinator configures the ports in advance."""

from __future__ import annotations

import pytest

from standfast.controller.coordinator import coordinator_role
from standfast.openstack.openstack_effects import HttpFault, HttpReply
from tests.support.cloud import IP, Cloud
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import VIP, options

PLAIN = {"stonith_enabled": "false", "no_quorum_policy": "ignore"}


def up(count: int = 2) -> SimulatedCluster:
    rig = simulated_cluster(nodes=count, parts=[Cloud()])
    rig.run(3)
    rig.configure("n1", "resources", VIP)
    rig.configure("n1", "crm_config", options(**PLAIN, openstack_cloud="lab"))
    return rig


def test_configuring_an_openstack_cloud_allows_the_ip_on_the_port_of_each_node() -> None:
    rig = up()
    rig.run(12)
    assert rig.part(Cloud).pairs() == [(IP,), (IP,)]
    assert {name for _, name, _ in rig.part(Cloud).calls} == {"n1"}, "the coordinator asks, and nobody else"
    xml = rig.ask("n2", "cib.query")["xml"]
    for own in rig.part(Cloud).ports.values():
        assert own in xml, "each node has written down which port it is"
    assert 'name="openstack-id"' in xml


def test_no_openstack_call_is_made_when_no_cloud_is_configured() -> None:
    rig = simulated_cluster(parts=[Cloud()])
    rig.run(3)
    rig.configure("n1", "resources", VIP)
    rig.run(60)
    assert rig.part(Cloud).calls == []


@pytest.mark.slow
def test_failover_with_allowed_address_pairs_makes_no_openstack_call_and_is_not_slower(monkeypatch: pytest.MonkeyPatch) -> None:
    """OpenStack clusters use no direct handover, so the cluster without a cloud is compared without one too."""
    monkeypatch.setattr(coordinator_role.CoordinatorRole, "_direct_handover_target_node", lambda _self, _stop: 0)
    times = []
    for has_cloud in (False, True):
        rig = up() if has_cloud else simulated_cluster(parts=[Cloud()])
        if not has_cloud:
            rig.run(3)
            rig.configure("n1", "resources", VIP)
            rig.configure("n1", "crm_config", options(**PLAIN))
        rig.run(15)
        (holder,) = rig.holders()
        other = next(name for name in rig.part(Cloud).ports if name != holder)
        start_us, calls = rig.now_us, len(rig.part(Cloud).calls)
        rig.ask(holder, "node.shutdown", wait=False)
        while rig.holders() != [other]:
            rig.run(0.001)
            assert rig.now_us < start_us + 10_000_000
        times.append(rig.now_us - start_us)
        assert len(rig.part(Cloud).calls) == calls
    assert times[0] == times[1]


@pytest.mark.slow
def test_hanging_openstack_api_does_not_delay_a_handover() -> None:
    rig = up()
    rig.part(Cloud).is_hung = True
    rig.run(60)
    (holder,) = rig.holders()
    other = next(name for name in rig.part(Cloud).ports if name != holder)
    start_us = rig.now_us
    rig.ask(holder, "node.shutdown", wait=False)
    while rig.holders() != [other]:
        rig.run(0.01)
        assert rig.now_us < start_us + 2_000_000


@pytest.mark.slow
def test_an_api_error_neither_moves_nor_stops_the_address() -> None:
    rig = up()
    rig.run(12)
    before = list(rig.ran)
    rig.part(Cloud).api.call = lambda _request: HttpReply(fault=HttpFault.UNREACHABLE, detail="refused")  # type: ignore[method-assign, assignment]
    rig.run(300)
    assert rig.ran == before
    assert len(rig.holders()) == 1
    assert sum("OpenStack gives no usable answer" in line for host in rig.hosts.values() for line in host.told) == 1


@pytest.mark.slow
def test_new_coordinator_continues_to_repair_openstack_ports() -> None:
    rig = up(3)
    rig.run(15)
    rig.hosts[1].is_up = False  # type: ignore[index]
    rig.install(2, 3)
    rig.part(Cloud).api.set_pairs(
        rig.part(Cloud).ports["n1"]
    )  # Reset the dead node's port too. It must be repaired, because the node may return.
    rig.run(30)
    assert rig.part(Cloud).pairs() == [(IP,)] * 3
    assert rig.part(Cloud).calls[-1][1] == "n2"


@pytest.mark.slow
def test_deleting_the_resource_removes_its_address_from_the_openstack_ports() -> None:
    rig = up()
    rig.run(12)
    rig.ask("n1", "cib.apply", operations=[{"kind": "delete", "xpath": "//primitive[@id='vip']"}])
    rig.run(20)
    assert rig.part(Cloud).pairs() == [(), ()]
    assert len(rig.part(Cloud).api.ports) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("setting", "has_distributed_router", "is_updated"),
    [("true", False, True), ("false", True, False), ("auto", True, True), ("auto", False, False)],
)
def test_openstack_dvr_decides_whether_a_move_updates_the_new_holders_port(
    setting: str, has_distributed_router: bool, is_updated: bool
) -> None:
    rig = simulated_cluster(parts=[Cloud()])
    if has_distributed_router:
        rig.part(Cloud).api.add_port("net", "172.16.0.1", owner="network:router_interface_distributed")
    rig.run(3)
    rig.configure("n1", "resources", VIP)
    rig.configure("n1", "crm_config", options(**PLAIN, openstack_cloud="lab", openstack_dvr=setting))
    rig.run(15)
    (holder,) = rig.holders()
    other = next(name for name in rig.part(Cloud).ports if name != holder)

    rig.configure("n1", "constraints", f'<rsc_location id="l" rsc="vip" node="{other}" score="INFINITY"/>')
    rig.run(5)

    assert rig.holders() == [other]
    assert ("[standfast " in rig.part(Cloud).api.ports[rig.part(Cloud).ports[other]]["description"]) is is_updated
