"""Drives Hetzner's own SDK against the lab's imitation of the API."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.base.routed_by import parse_routed_by
from standfast.clouds.routed_addresses import NOWHERE, RoutedAddress, RouteReport
from standfast.host.secret_files import write_secret
from standfast.lab.hetzner_api import TOKEN, HetznerApi
from standfast.runtime.route_drivers.route_calls import RouteCalls

pytestmark = pytest.mark.slow
ADDRESS = RoutedAddress("vip", "192.0.2.100", parse_routed_by("hetzner"))
HERE = RouteReport("1", "1")


@pytest.fixture
def api(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[HetznerApi]:
    listener = socket.create_server(("127.0.0.1", 0))
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    monkeypatch.setenv("STANDFAST_METADATA_URL", url)
    monkeypatch.setenv("HCLOUD_ENDPOINT", f"{url}/v1")
    api = HetznerApi(listener, getattr(request, "param", ADDRESS.ip), {"127.0.0.1": 1, "peer": 2}, lambda _server: None)
    api.action_s = 0.05
    yield api
    api.close()


@pytest.fixture
def calls(tmp_path: Path) -> RouteCalls:
    write_secret(tmp_path, "vip", "api_token", TOKEN)
    return RouteCalls(tmp_path)


def test_read_names_the_server_and_writes_nothing(api: HetznerApi, calls: RouteCalls) -> None:
    assert calls.perform(ADDRESS, takes_route=False) == RouteReport("1", NOWHERE)
    api.route(2)
    assert calls.perform(ADDRESS, takes_route=False) == RouteReport("1", "2")
    assert not api.writes()


def test_route_to_a_server_that_is_off_leads_nowhere_if_the_power_is_checked(api: HetznerApi, calls: RouteCalls) -> None:
    api.route(2)
    assert calls.perform(ADDRESS, takes_route=False, checks_power=True) == RouteReport("1", "2")
    api.servers_off.add(2)
    assert calls.perform(ADDRESS, takes_route=False) == RouteReport("1", "2")
    assert calls.perform(ADDRESS, takes_route=False, checks_power=True) == RouteReport("1", NOWHERE)


@pytest.mark.parametrize(("needs_unassign", "writes"), [(False, 1), (True, 3)])
def test_move_returns_only_when_its_action_has_finished(api, calls, needs_unassign: bool, writes: int) -> None:
    api.route(2)
    api.needs_unassign = needs_unassign
    assert calls.perform(ADDRESS, takes_route=True) == HERE
    assert (api.routed_to, len(api.writes())) == (1, writes)


@pytest.mark.parametrize("api", ["2001:db8:1::/64"], indirect=True)
def test_ipv6_address_moves_the_network_that_contains_it(api: HetznerApi, calls: RouteCalls) -> None:
    assert calls.perform(ADDRESS._replace(ip="2001:db8:1::7"), takes_route=True) == HERE
    assert "is not a floating IP" in calls.perform(ADDRESS._replace(ip="2001:db8:2::7"), takes_route=True).fault


def test_accepted_action_that_fails_is_no_success(api: HetznerApi, calls: RouteCalls) -> None:
    api.failing_actions = 1
    assert calls.perform(ADDRESS, takes_route=True) == RouteReport(
        "1", None, "the action assign_floating_ip has failed: Action failed"
    )


@pytest.mark.parametrize("code", ["locked", "rate_limit_exceeded", "token_readonly", "unavailable"])
def test_refused_request_is_left_to_the_reconciler_to_repeat(api: HetznerApi, calls: RouteCalls, code: str) -> None:
    calls.perform(ADDRESS, takes_route=False)
    api.next_errors.append(code)
    report = calls.perform(ADDRESS, takes_route=True)
    assert (report.routed_to, code in report.fault, len(api.writes())) == (None, True, 1)
    assert calls.perform(ADDRESS, takes_route=True) == HERE


def test_new_token_takes_effect_at_the_next_call(api: HetznerApi, tmp_path: Path) -> None:
    calls = RouteCalls(tmp_path)
    assert "cibsecret set vip api_token" in calls.perform(ADDRESS, takes_route=False).fault
    write_secret(tmp_path, "vip", "api_token", "revoked")
    assert "unauthorized" in calls.perform(ADDRESS, takes_route=False).fault
    write_secret(tmp_path, "vip", "api_token", TOKEN)
    assert not calls.perform(ADDRESS, takes_route=False).fault


def test_token_that_is_no_valid_header_does_not_appear_in_the_fault(api: HetznerApi, tmp_path: Path) -> None:
    write_secret(tmp_path, "vip", "api_token", "first-half\nsecond-half")
    fault = RouteCalls(tmp_path).perform(ADDRESS, takes_route=False).fault
    assert fault
    assert "half" not in fault


def test_unreachable_services_are_named(calls: RouteCalls) -> None:
    assert calls.perform(ADDRESS, takes_route=False).fault == "the metadata service at http://127.0.0.1:9 does not answer"


def test_server_gets_several_floating_ips(api: HetznerApi, calls: RouteCalls) -> None:
    api.further_ips["192.0.2.101"] = 2
    assert [calls.perform(ADDRESS._replace(ip=ip), takes_route=True) for ip in ("192.0.2.101", ADDRESS.ip)] == [HERE, HERE]
    assert (api.routed_to, api.further_ips) == (1, {"192.0.2.101": 1})


def test_private_address_is_named_as_an_alias_ip(api: HetznerApi, calls: RouteCalls) -> None:
    assert "alias IP" in calls.perform(ADDRESS._replace(ip="10.0.0.100"), takes_route=True).fault
