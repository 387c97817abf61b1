"""Test against real OpenStack services what reconciliation creates, what it preserves, and how many calls it makes."""

from __future__ import annotations

import threading
import time

import pytest

from standfast.openstack import neutron_api
from standfast.openstack.cloud_reports import CloudCache
from standfast.openstack.cloud_survey import read_cloud_snapshot
from standfast.openstack.openstack_effects import HttpRequest, Service
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredAddress
from standfast.shell.hosts.openstack_commands import reconcile_cloud_state, run_request_generator
from tests.openstack.os_lab import VIP, OpenStackLab, Session, go

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
HA = DesiredAddress(VIP, "ha-vip")


def is_converged(outcome) -> bool:
    """Return True if a reconciliation found nothing to change and no problems."""
    return outcome.outage is None and not outcome.writes and not outcome.troubles


def test_allowing_an_address_on_two_servers_takes_at_most_eleven_calls(cloud: OpenStackLab) -> None:
    cloud.clean()
    session = Session("lab-owner")  # A new session has no token and no connection yet.
    assert reconcile_cloud_state(session, cloud.desired(HA)).is_successful
    assert len(session.wire) <= 11, session.wire
    assert all(port.has_address_pair_for(VIP) for port in cloud.ports().values())


def test_reconciling_a_healthy_cluster_takes_one_api_call(cloud: OpenStackLab) -> None:
    memory = CloudCache()
    go(cloud.owner, cloud.desired(HA), memory)
    go(cloud.owner, cloud.desired(HA), memory, is_thorough=False)
    before = len(cloud.owner.wire)
    assert is_converged(go(cloud.owner, cloud.desired(HA), memory, is_thorough=False))
    assert len(cloud.owner.wire) - before == 1


def test_allowed_address_pairs_written_concurrently_by_another_tool_are_preserved(cloud: OpenStackLab) -> None:
    memory, ports = CloudCache(), cloud.ports()
    other = OpenStackLab()
    over = threading.Event()

    def terraform() -> None:
        number = 0
        while not over.is_set():
            number += 1
            other.set_pairs(ports["node-a"], "10.9.0.0/16", f"10.8.0.{number % 250 + 1}")
            time.sleep(0.15)

    writer = threading.Thread(target=terraform)
    writer.start()
    for _ in range(8):
        go(cloud.owner, cloud.desired(HA), memory)
    over.set()
    writer.join()
    for _ in range(3):
        outcome = go(cloud.owner, cloud.desired(HA), memory)
    assert is_converged(outcome)
    port = cloud.ports()["node-a"]
    assert port.has_address_pair_for(VIP)
    assert port.has_address_pair_for("10.9.0.0/16")
    assert sum(pair.ip.startswith("10.8.0.") for pair in port.pairs) == 1


def test_two_clusters_share_ports_without_touching_each_others_addresses(cloud: OpenStackLab) -> None:
    go(cloud.owner, cloud.desired(HA, cluster="one"))
    go(cloud.owner, cloud.desired(DesiredAddress("172.16.0.101", "other"), cluster="two"))
    gone = go(cloud.owner, cloud.desired(cluster="two"))
    assert gone.writes
    assert [pair.ip for pair in cloud.ports()["node-b"].pairs] == [VIP]
    assert cloud.vip() is not None
    assert cloud.vip("172.16.0.101") is None
    taken = go(cloud.owner, cloud.desired(HA, cluster="two"))
    assert [trouble.report.code for trouble in taken.troubles] == ["openstack.used"]


def test_allowing_or_revoking_one_address_leaves_the_other_addresses_unchanged(cloud: OpenStackLab) -> None:
    second = DesiredAddress("172.16.0.120", "second")
    go(cloud.owner, cloud.desired(HA, second))
    for command in (
        cloud.desired(DesiredAddress("2001:db8::9"), is_whole=False),
        cloud.desired(second, is_whole=False),
        cloud.desired(revoked=(second.address,), is_whole=False),
    ):
        reconcile_cloud_state(cloud.owner, command, is_thorough=bool(command.revoked))
        assert cloud.vip() is not None
        assert all(port.has_address_pair_for(VIP) for port in cloud.ports().values())
    assert cloud.vip(second.address) is None
    assert not any(port.has_address_pair_for(second.address) for port in cloud.ports().values())


def test_deleting_an_ip_resource_removes_its_address_pairs_even_if_its_port_was_made_by_hand(cloud: OpenStackLab) -> None:
    network = next(iter(cloud.ports().values())).network
    body = {"port": {"network_id": network, "fixed_ips": [{"ip_address": VIP}], "name": "made by hand"}}
    made = neutron_api.parse_port_from_write_response(
        cloud.owner.call(HttpRequest(Service.NETWORK, "POST", "/v2.0/ports", body=body))
    )
    try:
        go(cloud.owner, cloud.desired(HA))
        assert all(port.has_address_pair_for(VIP) for port in cloud.ports().values())
        assert not go(cloud.owner, cloud.desired(HA)).writes
        go(cloud.owner, cloud.desired())
        assert not any(port.pairs for port in cloud.ports().values())
        assert cloud.vips() == []
    finally:
        cloud.owner.call(neutron_api.delete_port_request(made))


def test_users_without_write_permission_cannot_change_neutron_ports(cloud: OpenStackLab) -> None:
    refused = go(Session("lab-reader"), cloud.desired(HA))
    assert [trouble.report.code for trouble in refused.troubles] == ["openstack.forbidden"]
    assert "create_port:fixed_ips:ip_address" in refused.troubles[0].report.why
    go(cloud.owner, cloud.desired(HA))
    for port in cloud.ports().values():
        cloud.set_pairs(port)
    refused = go(Session("lab-reader"), cloud.desired(HA))
    assert {trouble.report.code for trouble in refused.troubles} == {"openstack.forbidden"}
    assert "update_port:allowed_address_pairs" in refused.troubles[0].report.why
    nothing = go(Session("lab-other"), cloud.desired(HA))
    assert nothing.writes == 0


def test_doctor_checks_api_permissions_without_changing_any_port(cloud: OpenStackLab) -> None:
    go(cloud.owner, cloud.desired(HA))
    before = {name: port.revision for name, port in cloud.ports().items()}
    may = run_request_generator(cloud.owner, read_cloud_snapshot(cloud.desired(HA), CloudCache(), is_deep=True))
    assert may.denied == ""
    may_not = run_request_generator(Session("lab-reader"), read_cloud_snapshot(cloud.desired(HA), CloudCache(), is_deep=True))
    assert "policy" in may_not.denied
    assert {name: port.revision for name, port in cloud.ports().items()} == before
    assert set(may.servers) == {port.device for port in cloud.ports().values()}
    assert "allowed-address-pairs" in may.extensions
    assert may.groups


def test_port_at_its_limit_of_allowed_address_pairs_is_reported_as_full(cloud: OpenStackLab) -> None:
    cloud.set_pairs(cloud.ports()["node-a"], *(f"10.0.0.{n}" for n in range(10)))
    outcome = go(cloud.owner, cloud.desired(HA))
    assert [trouble.report.code for trouble in outcome.troubles] == ["openstack.full"]
    assert cloud.ports()["node-b"].has_address_pair_for(VIP)


def test_port_without_port_security_gets_no_allowed_address_pair(cloud: OpenStackLab) -> None:
    port = cloud.ports()["node-a"]
    secure = {"port_security_enabled": True, "security_groups": list(port.security_groups)}
    cloud.owner.call(neutron_api.update_port_request(port, port_security_enabled=False, security_groups=[]))
    try:
        assert not go(cloud.owner, cloud.desired(HA)).troubles
        assert cloud.ports()["node-a"].pairs == ()
    finally:
        cloud.owner.call(HttpRequest(Service.NETWORK, "PUT", f"/v2.0/ports/{port.id}", body={"port": secure}))


def test_exclusive_mode_moves_the_fixed_ip_so_that_only_one_port_owns_it(cloud: OpenStackLab) -> None:
    memory = CloudCache()
    for holder in ("node-a", "node-b", "node-a"):
        desired = cloud.desired(DesiredAddress(VIP, "ha-vip", holder=holder), mode=AddressAllowMode.EXCLUSIVE)
        for _ in range(3):
            outcome = go(cloud.owner, desired, memory)
        assert is_converged(outcome)
        assert [name for name, port in cloud.ports().items() if VIP in port.addresses] == [holder]
    for _ in range(3):
        outcome = go(cloud.owner, cloud.desired(DesiredAddress(VIP, "ha-vip", holder="node-a")), memory)
    assert is_converged(outcome)
    assert all(port.has_address_pair_for(VIP) and VIP not in port.addresses for port in cloud.ports().values())
    assert cloud.vip() is not None


def test_new_coordinator_removes_the_fixed_ip_of_a_deleted_resource_in_exclusive_mode(cloud: OpenStackLab) -> None:
    memory = CloudCache()
    for _ in range(3):
        go(cloud.owner, cloud.desired(DesiredAddress(VIP, "ha-vip", holder="node-b"), mode=AddressAllowMode.EXCLUSIVE), memory)
    assert [name for name, port in cloud.ports().items() if VIP in port.addresses] == ["node-b"]
    another = CloudCache()
    for _ in range(3):
        go(cloud.owner, cloud.desired(mode=AddressAllowMode.EXCLUSIVE), another)
    port = cloud.ports()["node-b"]
    assert (len(port.addresses), VIP in port.addresses, VIP in port.description) == (1, False, False)


def test_exclusive_mode_moves_the_floating_ip_with_its_address(cloud: OpenStackLab) -> None:
    """Neutron refuses to remove a port's address while a floating IP points to it. So the floating IP must move, too."""
    memory = CloudCache()
    go(cloud.owner, cloud.desired(DesiredAddress(VIP, "ha-vip")), memory)
    vip = cloud.vip()
    assert vip is not None
    outside = cloud.owner.call(neutron_api.list_neutron_collection_request("networks", ("router:external", "true")))["networks"][
        0
    ]["id"]
    body = {"floatingip": {"floating_network_id": outside, "port_id": vip.id, "fixed_ip_address": VIP, "description": "web"}}
    made = cloud.owner.call(HttpRequest(Service.NETWORK, "POST", neutron_api.FLOATING_IPS_PATH, body=body))["floatingip"]["id"]

    def leads_to() -> tuple[str | None, str | None, str]:
        shown = cloud.owner.call(HttpRequest(Service.NETWORK, "GET", f"{neutron_api.FLOATING_IPS_PATH}/{made}"))["floatingip"]
        return shown["port_id"], shown["fixed_ip_address"], shown["description"]

    try:
        for holder in ("node-a", "node-b", "node-a"):
            desired = cloud.desired(DesiredAddress(VIP, "ha-vip", holder=holder), mode=AddressAllowMode.EXCLUSIVE)
            for _ in range(3):
                outcome = go(cloud.owner, desired, memory)
            assert is_converged(outcome)
            assert leads_to() == (cloud.ports()[holder].id, VIP, "web")
        port = cloud.ports()["node-a"]
        rest = tuple(fixed for fixed in port.fixed_ips if fixed.ip != VIP)
        assert cloud.owner.ask((neutron_api.set_port_addresses_request(port, "", None, rest),))[0].status == 400, (
            "what others are told"
        )
        for _ in range(3):
            outcome = go(cloud.owner, cloud.desired(DesiredAddress(VIP, "ha-vip", holder="node-a")), memory)
        vip = cloud.vip()
        assert vip is not None
        assert leads_to() == (vip.id, VIP, "web")
        holding = cloud.desired(DesiredAddress(VIP, "ha-vip", holder="node-b"), mode=AddressAllowMode.EXCLUSIVE)
        for _ in range(3):
            go(cloud.owner, holding, memory)
        another, done = CloudCache(), []
        for _ in range(3):
            done += go(cloud.owner, cloud.desired(mode=AddressAllowMode.EXCLUSIVE), another).done
        assert all(VIP not in port.addresses for port in cloud.ports().values()), "the resource is deleted"
        assert leads_to() == (None, None, f"web [standfast for {VIP} of test-1]")
        assert [report.code for report in done] == ["openstack.floating-ip-detached", "openstack.revoked"]
        for _ in range(3):
            go(cloud.owner, holding, CloudCache())
        assert leads_to() == (cloud.ports()["node-b"].id, VIP, "web"), "the same address again"
    finally:
        cloud.owner.call(HttpRequest(Service.NETWORK, "DELETE", f"{neutron_api.FLOATING_IPS_PATH}/{made}"))
