"""Drives boto3 against moto's EC2, with the credentials of a role from an imitated metadata service."""

import socket
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from standfast.base.routed_by import parse_routed_by
from standfast.clouds.routed_addresses import NOWHERE, RoutedAddress, RouteReport
from standfast.runtime.route_drivers.route_calls import RouteCalls

pytestmark = pytest.mark.slow
SECONDARY_IP = "10.0.1.100"
UNREACHED_TIMEOUT_S = 60
"""moto answers in the test's own process, and may need seconds for that on a busy machine."""


@pytest.fixture
def aws(monkeypatch: pytest.MonkeyPatch) -> Iterator[SimpleNamespace]:
    """Yield the API of a VPC with the interfaces `me` and `peer`, and an administrator's client."""
    pytest.importorskip("moto", reason="needs moto")
    import boto3

    from standfast.lab.ec2_api import REGION, Ec2Api

    api = Ec2Api(socket.create_server(("127.0.0.1", 0)), SECONDARY_IP, {"127.0.0.1": 1, "peer": 2}, lambda _server: None)
    api.action_s = 0
    monkeypatch.setenv("STANDFAST_METADATA_URL", api.url)
    monkeypatch.setenv("AWS_ENDPOINT_URL", api.url)
    for module in ("aws", "metadata_service"):
        monkeypatch.setattr(f"standfast.runtime.route_drivers.{module}.REQUEST_TIMEOUT_S", UNREACHED_TIMEOUT_S)
    admin = boto3.Session("admin-key", "admin-secret", region_name=REGION).client("ec2")
    yield SimpleNamespace(api=api, admin=admin, me=api.interface_id(1), peer=api.interface_id(2))
    api.close()


def call(ip: str, routed_by: str, *, takes_route: bool) -> RouteReport:
    return RouteCalls().perform(RoutedAddress("vip", ip, parse_routed_by(routed_by)), takes_route=takes_route)


def assert_moves_from_the_peer(aws: SimpleNamespace, ip: str, routed_by: str) -> None:
    aws.api.requests.clear()
    calls, address = RouteCalls(), RoutedAddress("vip", ip, parse_routed_by(routed_by))
    assert calls.perform(address, takes_route=False, checks_power=True) == RouteReport(aws.me, aws.peer)
    aws.api.servers_off.add(2)
    assert calls.perform(address, takes_route=False) == RouteReport(aws.me, aws.peer)
    assert calls.perform(address, takes_route=False, checks_power=True) == RouteReport(aws.me, NOWHERE)
    assert all("Action=Describe" in each.body for each in aws.api.requests)
    assert call(ip, routed_by, takes_route=True) == RouteReport(aws.me, aws.me)
    assert call(ip, routed_by, takes_route=False) == RouteReport(aws.me, aws.me)
    assert all("Credential=role-key/" in each.headers["authorization"] for each in aws.api.requests)


def test_secondary_address_moves_to_this_interface(aws: SimpleNamespace) -> None:
    assert call(SECONDARY_IP, "aws", takes_route=False) == RouteReport(aws.me, NOWHERE)
    aws.admin.assign_private_ip_addresses(NetworkInterfaceId=aws.peer, PrivateIpAddresses=[SECONDARY_IP])
    assert_moves_from_the_peer(aws, SECONDARY_IP, "aws")
    assert "in no subnet of this instance" in call("10.0.2.100", "aws", takes_route=True).fault


def test_accepted_move_that_the_metadata_never_shows_is_no_success(aws, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("standfast.runtime.route_drivers.aws.CONFIRMATION_PAUSES_S", (0, 0))
    aws.api.is_metadata_stale = True
    assert call(SECONDARY_IP, "aws", takes_route=True) == RouteReport(
        aws.me, None, "EC2 has accepted the move, but does not show it"
    )


def test_elastic_ip_moves_to_this_interface(aws: SimpleNamespace) -> None:
    address = aws.admin.allocate_address(Domain="vpc")
    aws.admin.associate_address(AllocationId=address["AllocationId"], NetworkInterfaceId=aws.peer)
    assert_moves_from_the_peer(aws, address["PublicIp"], "aws-eip")


@pytest.mark.parametrize(
    ("ip", "destination"),
    [("192.0.2.100", {"DestinationCidrBlock": "192.0.2.100/32"}), ("fd00::7", {"DestinationIpv6CidrBlock": "fd00::7/128"})],
)
def test_route_counts_as_moved_only_if_every_table_has_it(aws: SimpleNamespace, ip: str, destination: dict[str, str]) -> None:
    tables = [aws.admin.create_route_table(VpcId=aws.api.vpc)["RouteTable"]["RouteTableId"] for _ in range(2)]
    routed_by = f"aws-route:{','.join(tables)}"
    aws.admin.create_route(RouteTableId=tables[0], NetworkInterfaceId=aws.me, **destination)
    assert f"{tables[1]} has no route" in call(ip, routed_by, takes_route=False).fault
    aws.admin.create_route(RouteTableId=tables[1], NetworkInterfaceId=aws.peer, **destination)
    assert_moves_from_the_peer(aws, ip, routed_by)


def test_route_that_is_a_black_hole_leads_nowhere_if_the_power_is_checked(aws, monkeypatch: pytest.MonkeyPatch) -> None:
    aws.admin.create_route(RouteTableId=aws.api.route_table, NetworkInterfaceId=aws.peer, DestinationCidrBlock="192.0.2.100/32")
    monkeypatch.setattr("moto.ec2.models.route_tables.Route.state", "blackhole")
    address = RoutedAddress("vip", "192.0.2.100", parse_routed_by(f"aws-route:{aws.api.route_table}"))
    assert RouteCalls().perform(address, takes_route=False, checks_power=True) == RouteReport(aws.me, NOWHERE)


def test_throttled_request_is_left_to_the_reconciler_to_repeat(aws: SimpleNamespace) -> None:
    aws.api.requests.clear()
    aws.api.refusal = "RequestLimitExceeded"
    assert call(SECONDARY_IP, "aws", takes_route=True).fault == "AssignPrivateIpAddresses: RequestLimitExceeded: no"
    assert len(aws.api.requests) == 1


def test_role_that_is_attached_later_is_used_without_a_restart(aws: SimpleNamespace) -> None:
    calls, address = RouteCalls(), RoutedAddress("vip", SECONDARY_IP, parse_routed_by("aws"))
    aws.api.has_role = False
    assert calls.perform(address, takes_route=False).fault == "the instance has no role"
    aws.api.has_role = True
    assert not calls.perform(address, takes_route=False).fault


def test_release_unassigns_the_address_only_from_this_host(aws: SimpleNamespace) -> None:
    calls, address = RouteCalls(), RoutedAddress("vip", SECONDARY_IP, parse_routed_by("aws"))
    aws.admin.assign_private_ip_addresses(NetworkInterfaceId=aws.peer, PrivateIpAddresses=[SECONDARY_IP])
    assert calls.perform(address, takes_route=False, releases_route=True) == RouteReport(aws.me, aws.peer)
    calls.perform(address, takes_route=True)
    assert calls.perform(address, takes_route=False, releases_route=True) == RouteReport(aws.me, NOWHERE)


def test_release_leaves_an_address_that_has_an_elastic_ip() -> None:
    """This does without moto, which cannot associate an Elastic IP with a secondary address."""
    pytest.importorskip("moto", reason="needs moto")
    from standfast.runtime.route_drivers.aws import SecondaryAddress

    assigned = [{"PrivateIpAddress": SECONDARY_IP, "Association": {"PublicIp": "203.0.113.7"}}]
    answers = {
        "describe_network_interfaces": {"NetworkInterfaces": [{"NetworkInterfaceId": "me", "PrivateIpAddresses": assigned}]}
    }
    asked = []
    driver = SecondaryAddress(SimpleNamespace(call=lambda name, **_: asked.append(name) or answers.get(name)), SECONDARY_IP)
    driver._interface = ("mac", "me", "subnet")
    driver.release()
    assert asked == ["describe_network_interfaces"]


def test_second_elastic_ip_displaces_the_first_but_secondary_addresses_coexist(aws: SimpleNamespace) -> None:
    elastic = [aws.admin.allocate_address(Domain="vpc")["PublicIp"] for _ in range(2)]
    for routed_by, ips, targets in (("aws-eip", elastic, [NOWHERE, aws.me]), ("aws", ["10.0.1.100", "10.0.1.101"], [aws.me] * 2)):
        assert [call(ip, routed_by, takes_route=True).fault for ip in ips] == ["", ""]
        assert [call(ip, routed_by, takes_route=False).routed_to for ip in ips] == targets
        assert parse_routed_by(routed_by).has_one_address_per_host is (NOWHERE in targets)


def test_route_driver_reports_the_source_and_destination_check_until_it_is_off(aws: SimpleNamespace) -> None:
    aws.admin.create_route(RouteTableId=aws.api.route_table, NetworkInterfaceId=aws.peer, DestinationCidrBlock="192.0.2.100/32")
    calls, address = RouteCalls(), RoutedAddress("vip", "192.0.2.100", parse_routed_by(f"aws-route:{aws.api.route_table}"))
    aws.api.servers_checking_destination.add(1)
    assert f"turn off the source and destination check of {aws.me}" in calls.perform(address, takes_route=False).fault
    aws.api.servers_checking_destination.clear()
    assert calls.perform(address, takes_route=False) == RouteReport(aws.me, aws.peer)
