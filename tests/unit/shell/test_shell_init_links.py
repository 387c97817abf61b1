"""Tests of crmsh's options `-i`, `-I`, `-M` and `-U`, which choose the links in `crm cluster init` and `join`."""

from __future__ import annotations

import contextlib
import ipaddress
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.host import network_tables
from standfast.shell.crmsh_options import parse_init_arguments
from standfast.shell.hosts import cluster_members, create_cluster, own_networks
from tests.unit.shell.shell_rig import Shell

IPV6_ADDRESSES = """\
20010db8000100000000000000000007 02 40 00 80     eth0
20010db80001000011112222333344ff 02 40 00 01     eth0
fe800000000000000000000000000007 02 40 20 80     eth0
20010db8000200000000000000000007 03 40 00 80     eth1
"""
"""eth0 has a permanent, a temporary and a link-local address."""


@pytest.fixture(autouse=True)
def ipv4_addresses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    by_interface = {"eth0": "192.0.2.7/24", "eth1": "198.51.100.7/24"}
    (tmp_path / "if_inet6").write_text(IPV6_ADDRESSES)
    monkeypatch.setattr(network_tables, "TABLES_FOLDER", str(tmp_path))
    monkeypatch.setattr(
        own_networks,
        "primary_ipv4_addresses",
        lambda only="": (ipaddress.ip_interface(address) for name, address in by_interface.items() if only in ("", name)),
    )
    monkeypatch.setattr(own_networks, "_gateways", lambda: [ipaddress.ip_address("192.0.2.1")])
    return by_interface


def links(typed: str) -> str:
    return " ".join(create_cluster.requested_links(parse_init_arguments(typed.split(), "c")))


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("-i eth1", "eth1"),
        ("-I -i eth0", "2001:db8:1::7"),
        ("-I -i eth1 -i eth0", "2001:db8:2::7 2001:db8:1::7"),
        ("-I -M -i eth0", "2001:db8:1::7 2001:db8:2::7"),
        ("-M", "192.0.2.7 198.51.100.7"),
        ("-M -i eth1", "198.51.100.7 192.0.2.7"),
        ("-M -A 198.51.100.9", "198.51.100.7 192.0.2.7"),
        ("-M -i eth1 -i eth0", "eth1 eth0"),
    ],
)
def test_links_get_the_addresses_that_the_options_ask_for(typed: str, expected: str) -> None:
    assert links(typed) == expected


@pytest.mark.parametrize(
    ("typed", "said"),
    [("-I", "this host has 2001:db8:1::7, 2001:db8:2::7"), ("-I -i eth2", "eth2 has no global IPv6"), ("-M", "172.17.0.1")],
)
def test_link_without_one_clear_address_is_refused(ipv4_addresses: dict[str, str], typed: str, said: str) -> None:
    ipv4_addresses["docker0"] = "172.17.0.1/16"
    with pytest.raises(Refused, match=said):
        links(typed)


@pytest.mark.parametrize(
    ("interfaces", "member", "is_refused"),
    [
        ("eth0", "192.0.2.1", False),
        ("eth1 eth0", "192.0.2.1", False),
        ("eth1", "2001:db8:2::1", False),
        ("eth0", "203.0.113.1", False),
        ("nosuch", "192.0.2.1", False),
        ("eth1", "192.0.2.1", True),
        ("198.51.100.7", "203.0.113.1", True),
    ],
)
def test_join_is_refused_if_the_traffic_would_avoid_the_named_interfaces(
    monkeypatch: pytest.MonkeyPatch, interfaces: str, member: str, is_refused: bool
) -> None:
    monkeypatch.setattr(cluster_members, "source_address_for", lambda _member: "192.0.2.7")
    with pytest.raises(Refused, match="has no link on") if is_refused else contextlib.nullcontext():
        cluster_members._refuse_interfaces_without_a_link(interfaces.split(), [member])


def test_multicast_causes_a_warning_and_the_cluster_is_still_created(monkeypatch: pytest.MonkeyPatch) -> None:
    created = []
    monkeypatch.setattr(create_cluster, "create", lambda _session, _vip, links, *_, **__: created.append(links))
    assert "nodes use only unicast" in Shell().run("cluster", "init", "-U", "-i", "eth1", "-y")[2]
    assert created == [("eth1",)]
