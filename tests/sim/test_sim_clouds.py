"""Tests the simulated OpenStack API: its injected faults, and the invariants that are checked against it."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.openstack.neutron_api import PORTS_PATH, list_ports_request
from standfast.openstack.openstack_effects import CallCloudApi, CloudApiReplied, HttpFault, HttpRequest, Service
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.repeats import repeats
from tests.sim.runs.choose_faults import choose_plan
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.faulty_neutron import NET, ApiFault, FaultyNeutron

ONE = NodeId(1)


class Asker:
    """Sends requests to the simulated cloud as one node's manager would."""

    def __init__(self, mode: str = "pairs") -> None:
        self.world = CheckedCluster(7, ClusterSettings(nodes=2, cloud=mode))
        assert self.world.neutron is not None
        self.neutron: FaultyNeutron = self.world.neutron
        self.machine = self.world.machines[ONE]
        self.answers: list[Any] = []
        self.machine.handle_or_queue_event = self.answers.append  # type: ignore[method-assign, assignment]
        self.count = 0

    def asks(self, request: HttpRequest) -> tuple[int, HttpFault | None, Any]:
        """Send the request, and return the status, fault and body of the reply."""
        self.count += 1
        self.neutron.perform(self.machine, CallCloudApi("reconciler", self.count, "sim", request))
        self.world.run(12 * US_PER_S)
        event = self.answers.pop()
        assert isinstance(event, CloudApiReplied)
        reply = event.reply
        return reply.status, reply.fault, reply.body

    def reads(self) -> HttpRequest:
        return list_ports_request("id", [self.neutron.ports[ONE]])

    def writes(self, *ips: str) -> HttpRequest:
        own = self.neutron.ports[ONE]
        fields = {"allowed_address_pairs": [{"ip_address": ip} for ip in ips]}
        return HttpRequest(Service.NETWORK, "PUT", f"{PORTS_PATH}/{own}", body={"port": fields})


@pytest.mark.parametrize(
    ("api_fault", "status", "fault", "is_written"),
    [
        (ApiFault.WORKS, (200,), (None,), True),
        (ApiFault.SLOW, (200,), (None,), True),
        (ApiFault.AWAY, (0,), (HttpFault.UNREACHABLE,), False),
        (ApiFault.HANGS, (0,), (HttpFault.TIMEOUT,), False),
        (ApiFault.LOSES, (0, 502), (HttpFault.TIMEOUT, None), True),
        (ApiFault.BUSY, (429, 503), (None,), False),
        (ApiFault.HTML, (0,), (HttpFault.NOT_JSON,), False),
        (ApiFault.LOCKED, (401,), (None,), False),
    ],
)
def test_each_simulated_cloud_api_fault_gives_the_expected_http_status_and_write_result(
    api_fault: ApiFault, status: tuple[int, ...], fault: tuple[HttpFault | None, ...], *, is_written: bool
) -> None:
    asker = Asker()
    asker.neutron.api_fault = api_fault
    got = asker.asks(asker.writes(ADDRESS))
    assert got[0] in status
    assert got[1] in fault
    assert asker.neutron.allows(ONE, ADDRESS) == is_written


def test_simulated_api_conflicts_fail_some_cloud_writes_but_no_reads() -> None:
    asker = Asker()
    asker.neutron.api_fault = ApiFault.CONFLICTS
    assert {asker.asks(asker.writes(ADDRESS))[0] for _ in range(20)} == {200, 409, 412}
    assert {asker.asks(asker.reads())[0] for _ in range(5)} == {200}


def test_stale_read_fault_returns_the_state_before_the_last_write() -> None:
    asker = Asker()
    asker.asks(asker.writes(ADDRESS))
    asker.neutron.api_fault = ApiFault.STALE
    assert asker.asks(asker.reads())[2]["ports"][0]["allowed_address_pairs"] == []
    asker.neutron.api_fault = ApiFault.WORKS
    assert asker.asks(asker.reads())[2]["ports"][0]["allowed_address_pairs"][0]["ip_address"] == ADDRESS


def test_api_call_outside_the_documented_access_rules_is_rejected() -> None:
    asker = Asker()
    assert asker.asks(HttpRequest(Service.NETWORK, "DELETE", f"/v2.0/networks/{NET}"))[0] == 401
    cloud = asker.neutron.cloud
    cloud.access_rules = [{"service": "network", "method": "GET", "path": PORTS_PATH}]
    for prefix, status in (("", 200), ("/networking", 401)):
        cloud.paths[Service.NETWORK] = prefix
        assert asker.asks(asker.reads())[0] == status


@pytest.mark.slow
def test_address_conflict_with_another_port_is_detected_in_a_paginated_port_list() -> None:
    player = ClusterRun(read("> cluster seed=4 nodes=2 cloud=pairs resources=vip\n> core 1 2\n> safety 20s\n"))
    neutron = player.world.neutron
    assert neutron is not None
    neutron.cloud.set_pairs(neutron.cloud.add_node("stranger", NET, "172.16.0.77"), ADDRESS)
    player.safety()
    assert neutron.cloud.pages
    assert not any(neutron.allows(node, ADDRESS) for node in neutron.ports)


@pytest.mark.parametrize(("driver", "ip"), [("ovn", "172.16.0.100"), ("ovs", "172.16.0.120")])
def test_invariant_checker_detects_a_port_update_that_makes_dhcp_replace_a_nodes_own_address(driver: str, ip: str) -> None:
    asker = Asker("exclusive")
    cloud, own = asker.neutron.cloud, asker.neutron.ports[ONE]
    cloud.driver = driver
    fields = {"fixed_ips": [*cloud.ports[own]["fixed_ips"], {"ip_address": ip}]}
    with pytest.raises(InvariantViolated, match=f"makes DHCP give the node {ip}"):
        asker.asks(HttpRequest(Service.NETWORK, "PUT", f"{PORTS_PATH}/{own}", body={"port": fields}))


def test_invariant_checker_detects_a_write_that_drops_foreign_allowed_address_pairs() -> None:
    asker = Asker()
    while not asker.neutron.cloud.pairs(asker.neutron.ports[ONE]):
        asker.neutron.foreign_write(ONE)
    with pytest.raises(InvariantViolated, match="changes what somebody else wrote in allowed_address_pairs"):
        asker.asks(asker.writes(ADDRESS))


def test_invariant_checker_detects_two_cloud_api_calls_by_a_node_within_one_second() -> None:
    asker = Asker()
    asker.neutron.perform(asker.machine, CallCloudApi("reconciler", 1, "sim", asker.reads()))
    with pytest.raises(InvariantViolated, match="two calls for n1 within 0 ms"):
        asker.neutron.perform(asker.machine, CallCloudApi("reconciler", 2, "sim", asker.reads()))


def test_invariant_checker_detects_a_node_adding_an_address_that_its_port_does_not_own() -> None:
    asker = Asker("exclusive")
    with pytest.raises(InvariantViolated, match="which was its port's never"):
        asker.neutron.put(asker.machine)


@pytest.mark.slow
@pytest.mark.parametrize("mode", repeats(["exclusive", "pairs", "fenced"], quick=1))
def test_invariants_hold_in_one_simulation_of_each_openstack_mode(mode: str) -> None:
    plan = next(plan for seed in range(1, 300) if (plan := choose_plan(seed)).settings.cloud == mode and plan.settings.nodes <= 3)
    player = ClusterRun(plan)
    assert player.play().failure == ""
    assert player.world.neutron is not None
    assert player.world.neutron.calls > 0


@pytest.mark.slow
@pytest.mark.parametrize("lost", ["power 1", "isolate 1", "freeze 1"])
def test_fenced_mode_blocks_the_address_on_the_failed_nodes_port_before_the_takeover(lost: str) -> None:
    text = f"> cluster seed=5 nodes=3 cloud=fenced resources=vip\n> at 30s {lost}\n> core 1 2 3\n> safety 40s\n"
    player = ClusterRun(read(text))
    player.safety()
    neutron = player.world.neutron
    assert neutron is not None
    assert ADDRESS in player.world.machines[NodeId(2)].kernel.held
    assert (neutron.closed, neutron.allows(ONE, ADDRESS)) == (1, False)


@pytest.mark.slow
def test_exclusive_mode_with_dhcp_fails_over_and_each_node_keeps_its_own_address() -> None:
    text = "> cluster seed=5 nodes=3 cloud=exclusive resources=vip\n> at 15s power 1\n> core 1 2 3\n> safety 25s\n"
    player = ClusterRun(read(text))
    neutron = player.world.neutron
    assert neutron is not None
    neutron.cloud.driver, neutron.cloud.subnets[0]["enable_dhcp"] = "ovn", True
    player.safety()
    (holder,) = (node for node in (NodeId(2), NodeId(3)) if ADDRESS in player.world.machines[node].kernel.held)
    assert [node for node in neutron.ports if neutron.allows(node, ADDRESS)] == [holder]
    assert neutron.passed_on == 1
