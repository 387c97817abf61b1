"""Tests for parsing IPaddr2's parameters and for choosing the interface from them."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from dataclasses import replace
from importlib.resources import files
from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.agents.ip.address_lease import LeaseTerms
from standfast.agents.ip.address_place import (
    AddressPlacement,
    choose_address_placement,
    effect_to_add_address,
    interface_unusable_reason,
)
from standfast.agents.ip.ip_effects import Interface, InterfaceAddress, NetworkState, Route
from standfast.agents.ip.ipaddr2_parameters import PARAMETER_NAMES, Parameters, parse, parse_ip_only
from standfast.base.report import Refused

IP = ip_address("172.16.0.100")
IP6 = ip_address("fd00::100")


def given_with(text: str) -> tuple[tuple[str, str], ...]:
    """Parse text such as `ip=1.2.3.4 nic=eth0` into (name, value) pairs."""
    return tuple((name, value) for name, _, value in (word.partition("=") for word in text.split()))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("ip=172.16.0.100", Parameters(IP)),
        ("ip=172.16.0.100 cidr_netmask=32 arp_count=10 arp_count_refresh=5",
         Parameters(IP, prefix=32, arp_count=10, arp_count_refresh=5)),
        ("ip=172.16.0.100 netmask=255.255.255.0", Parameters(IP, prefix=24)),
        ("ip=172.16.0.100 cidr_netmask=255.255.255.255", Parameters(IP, prefix=32)),
        ("ip=172.16.0.100 cidr_netmask=0.0.0.0", Parameters(IP, prefix=0)),
        ("ip=172.16.0.100 nic=eth0:web", Parameters(IP, nic="eth0", label="web")),
        ("ip=172.16.0.100 nic=eth0:web iflabel=other", Parameters(IP, nic="eth0", label="web")),
        ("ip=172.16.0.100 iflabel=web broadcast=+", Parameters(IP, label="web", broadcast="+")),
        ("ip=172.16.0.100 broadcast=172.16.0.255", Parameters(IP, broadcast="172.16.0.255")),
        ("ip=FD00:0:0::100 iflabel=web", Parameters(IP6, address_label=99)),
        ("ip=fd00::100 preferred_lft=0 cidr_netmask=128", Parameters(IP6, prefix=128, preferred_s=0, address_label=99)),
        ("ip=fd00::100 preferred_lft=forever nodad=true", Parameters(IP6, address_label=99)),
        ("ip=fe80::100 nic=eth0", Parameters(ip_address("fe80::100"), nic="eth0", address_label=99)),
        ("ip=fd00::100 lvs_ipv6_addrlabel=false", Parameters(IP6)),
        ("ip=fd00::100 lvs_ipv6_addrlabel=true lvs_ipv6_addrlabel_value=7", Parameters(IP6, address_label=7)),
        ("ip=172.16.0.100 lease=0", Parameters(IP, lease_s=0)),
        ("ip=172.16.0.100 check_link_status=no noprefixroute=yes", Parameters(IP, check_link=False, noprefixroute=True)),
        # These are accepted and ignored, because this agent lacks the features that they control.
        ("ip=172.16.0.100 arp_bg=true run_arping=true flush_routes=false arp_sender=iputils_arping send_arp_opts=-A",
         Parameters(IP)),
        ("ip=172.16.0.100 lvs_support=false lvs_ipv6_addrlabel=false lvs_ipv6_addrlabel_value=99", Parameters(IP)),
        ("ip=172.16.0.100 unique_clone_address=false", Parameters(IP)),
        # Parameters that the cluster adds, and parameters with empty values, are ignored.
        ("ip=172.16.0.100 CRM_meta_timeout=20000 crm_feature_set=3.19 nic= mac=", Parameters(IP)),
    ],
)  # fmt: skip
def test_valid_ipaddr2_parameters_are_parsed(text: str, expected: Parameters) -> None:
    assert parse(given_with(text)) == expected


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("", "parameter ip is missing (give the address, such as ip=192.168.1.1)"),
        ("ip=172.16.0.100/24", "parameter ip is `172.16.0.100/24` (write ip=172.16.0.100 cidr_netmask=24)"),
        ("ip=fe80::1%eth0", "parameter ip is `fe80::1%eth0` (leave the zone out and name the interface with nic=)"),
        ("ip=fe80::1", "parameter nic is missing, and fe80::1 is link-local (say which interface, such as nic=eth0)"),
        ("ip=172.16.0", "parameter ip is `172.16.0`, which is not an address (such as 192.168.1.1 or 2001:db8::1)"),
        ("ip=224.0.0.1", "parameter ip is `224.0.0.1`, which is not a valid host address (a unicast address)"),
        ("ip=0.0.0.0", "parameter ip is `0.0.0.0`, which is not a valid host address (a unicast address)"),
        ("ip=1.2.3.4 cidr_netmask=33", "parameter cidr_netmask /33 for 1.2.3.4 (0 to 32)"),
        ("ip=1.2.3.4 cidr_netmask=255.0.255.0",
         "parameter cidr_netmask is `255.0.255.0` (a prefix length such as 24, or a netmask such as 255.255.255.0)"),
        ("ip=1.2.3.4 cidr_netmas=24", "parameter cidr_netmas is not a parameter of IPaddr2 (did you mean cidr_netmask?)"),
        ("ip=1.2.3.4 zzz=1", "parameter zzz is not a parameter of IPaddr2 (crm ra info IPaddr2 lists them all)"),
        ("ip=1.2.3.4 nic=eth0/1",
         "parameter nic is `eth0/1` (an interface's name or alternative name, at most 127 characters)"),
        ("ip=1.2.3.4 nic=enp0s31f6 iflabel=webserver",
         "parameter iflabel `enp0s31f6:webserver` is too long (at most 15 characters together)"),
        ("ip=1.2.3.4 broadcast=x", "parameter broadcast is `x` (an IPv4 address, + or -)"),
        ("ip=fd00::1 broadcast=+", "parameter broadcast is set (leave it out: IPv6 (fd00::1) has no broadcast)"),
        ("ip=1.2.3.4 arp_count=0", "parameter arp_count is `0` (a whole number from 1 to 100)"),
        ("ip=1.2.3.4 arp_count=-1", "parameter arp_count is `-1` (a whole number from 1 to 100)"),
        ("ip=1.2.3.4 arp_count=9999999999", "parameter arp_count is `9999999999` (a whole number from 1 to 100)"),
        ("ip=1.2.3.4 lease=61", "parameter lease is `61` (a whole number from 0 to 60)"),
        ("ip=1.2.3.4 run_arping=maybe", "parameter run_arping is `maybe` (true or false)"),
        ("ip=1.2.3.4 lvs_support=true",
         "parameter lvs_support is true, which this agent does not support (configure the address on lo in the host itself)"),
        ("ip=1.2.3.4 network_namespace=blue",
         "parameter network_namespace is `blue`, which this agent does not support (start Standfast inside that namespace)"),
        ("ip=1.2.3.4 clusterip_hash=sourceip",
         "parameter clusterip_hash is `sourceip`, which this agent does not support (one node holds the address at a time)"),
        ("ip=1.2.3.4 arp_bg=x lease=y",
         "parameter arp_bg is `x` (true or false); parameter lease is `y` (a whole number from 0 to 60)"),
    ],
)  # fmt: skip
def test_invalid_parameters_are_rejected_with_a_remedy(text: str, sentence: str) -> None:
    with pytest.raises(Refused) as refused:
        parse(given_with(text))
    assert str(refused.value) == sentence
    assert refused.value.exit_code == 6


@pytest.mark.slow
@given(st.lists(st.tuples(st.one_of(st.sampled_from(PARAMETER_NAMES), st.text(max_size=20)), st.text(max_size=300)), max_size=8))
def test_ipaddr2_parser_either_accepts_or_cleanly_rejects_arbitrary_parameters(parameters: list[tuple[str, str]]) -> None:
    parse_ip_only(tuple(parameters))
    try:
        parsed = parse(tuple(parameters))
    except Refused:
        return
    assert parsed.prefix is None or 0 <= parsed.prefix <= parsed.ip.max_prefixlen
    assert parsed.lease_s is None or 0 <= parsed.lease_s <= 60


def test_metadata_lists_the_accepted_parameters() -> None:
    text = files("standfast.agents.ip").joinpath("metadata.xml").read_text()
    root = ET.fromstring(text)
    listed = {p.attrib["name"]: p.find("content") for p in root.iter("parameter")}
    assert not set(listed) - set(PARAMETER_NAMES)
    refused = set(PARAMETER_NAMES) - set(listed)
    assert all(name == "mac" or name.startswith("clusterip") or name == "network_namespace" for name in refused), refused
    for name, content in listed.items():
        default = "" if content is None else content.attrib.get("default", "")
        if name != "ip" and default:
            assert parse((("ip", "1.2.3.4"), (name, default))) == Parameters(ip_address("1.2.3.4")), name
    assert [a.attrib["name"] for a in root.iter("action")] == ["start", "stop", "status", "monitor", "meta-data", "validate-all"]


# ---- placement ------------------------------------------------------------------------------------------------------


def link(name: str) -> Interface:
    return Interface(name, 1, b"\x02\0\0\0\0\1", is_up=True, carrier=True)


STATE = NetworkState(
    (link("eth0"), link("eth1"), link("lo")),
    (InterfaceAddress("eth0", "172.16.0.10", 24, "", None), InterfaceAddress("eth1", "fd00::10", 64, "", None)),
    (
        Route("172.16.0.0/24", "eth0", 100),
        Route("172.16.0.0/16", "eth1", 0),
        Route("172.16.0.0/24", "eth1", 200),
        Route("fd00::/64", "eth1", 256),
        Route("fe80::/64", "eth0", 256),
        Route("fe80::/64", "eth1", 256),
    ),
)


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("ip=172.16.0.100", AddressPlacement("eth0", "172.16.0.100", 24, "172.16.0.255", None)),
        ("ip=172.16.0.100 cidr_netmask=32", AddressPlacement("eth0", "172.16.0.100", 32, None, None)),
        ("ip=172.16.0.100 cidr_netmask=16", AddressPlacement("eth1", "172.16.0.100", 16, "172.16.255.255", None)),
        ("ip=172.16.0.100 nic=eth1", AddressPlacement("eth1", "172.16.0.100", 24, "172.16.0.255", None)),
        ("ip=172.16.9.100", AddressPlacement("eth1", "172.16.9.100", 16, "172.16.255.255", None)),
        ("ip=10.0.0.1 nic=eth0 cidr_netmask=8", AddressPlacement("eth0", "10.0.0.1", 8, "10.255.255.255", None)),
        ("ip=172.16.0.100 iflabel=web broadcast=-", AddressPlacement("eth0", "172.16.0.100", 24, "172.16.0.0", "eth0:web")),
        ("ip=127.0.0.9 nic=lo cidr_netmask=32", AddressPlacement("lo", "127.0.0.9", 32, None, None)),
        ("ip=127.0.0.9", AddressPlacement("lo", "127.0.0.9", 8, "127.255.255.255", None)),
        ("ip=172.16.0.100 cidr_netmask=28", AddressPlacement("eth0", "172.16.0.100", 28, "172.16.0.255", None)),
        ("ip=172.16.0.100 cidr_netmask=28 broadcast=+", AddressPlacement("eth0", "172.16.0.100", 28, "172.16.0.111", None)),
        ("ip=fd00::100", AddressPlacement("eth1", "fd00::100", 64, None, None)),
        ("ip=fd00::100 lease=0", AddressPlacement("eth1", "fd00::100", 64, None, None)),
        ("ip=fd00::100 cidr_netmask=128", AddressPlacement("eth1", "fd00::100", 128, None, None)),
        ("ip=fe80::100 nic=eth0", AddressPlacement("eth0", "fe80::100", 64, None, None)),
    ],
)  # fmt: skip
def test_ip_interface_and_prefix_length_are_chosen_from_the_parameters_and_the_routes(text: str, place: AddressPlacement) -> None:
    assert choose_address_placement(parse(given_with(text)), STATE) == place


@pytest.mark.parametrize(("proto", "interface"), [("", "eth1"), ("kernel", "eth0"), ("static", "eth1"), ("2", "eth0")])
def test_proto_chooses_among_the_routes_to_one_subnet(proto: str, interface: str) -> None:
    network = replace(STATE, routes=(Route("10.1.2.0/24", "eth0", 100), Route("10.1.2.0/24", "eth1", 50, protocol=4)))
    assert choose_address_placement(parse(given_with(f"ip=10.1.2.100 proto={proto}")), network).interface == interface


@pytest.mark.parametrize(
    ("text", "shares"),
    [
        ("ip=fd00::100", True),
        ("ip=fd00::100 lease=0", False),
        ("ip=fd00::100 cidr_netmask=128", False),
        ("ip=172.16.0.100", False),
    ],
)
def test_ipv6_renewal_that_would_shorten_the_lifetime_of_a_shared_route_is_detected(text: str, shares: bool) -> None:
    wanted = parse(given_with(text))
    put = effect_to_add_address(choose_address_placement(wanted, STATE), wanted, STATE, LeaseTerms().lifetime_s(wanted), 0)
    assert put.noprefixroute is shares


@pytest.mark.parametrize(
    ("text", "code", "words"),
    [
        (
            "ip=10.0.0.1",
            5,
            "no interface for 10.0.0.1: no connected network contains it: there are 172.16.0.0/16 on eth1",
        ),
        ("ip=10.0.0.1 nic=eth0", 5, "no connected network on eth0 contains it"),
        ("ip=10.0.0.1 nic=eth9 cidr_netmask=24", 5, "there is no interface eth9: there are eth0, eth1, lo (correct nic=)"),
        ("ip=2001:db8::1", 5, "there are fd00::/64 on eth1, fe80::/64 on eth0, fe80::/64 on eth1"),
        ("ip=172.16.0.100 iflabel=elevenchars", 6, "label `eth0:elevenchars` is too long"),
    ],
)
def test_address_that_fits_no_interface_is_rejected(text: str, code: int, words: str) -> None:
    with pytest.raises(Refused) as refused:
        choose_address_placement(parse(given_with(text)), STATE)
    assert words in str(refused.value)
    assert refused.value.exit_code == code


def test_default_route_does_not_select_an_interface() -> None:
    state = NetworkState((link("eth0"),), (), (Route("0.0.0.0/0", "eth0", 0),))
    with pytest.raises(Refused):
        choose_address_placement(parse((("ip", "1.2.3.4"),)), state)


def test_interface_is_reported_as_unusable_once_it_disappears() -> None:
    wanted = parse((("ip", "172.16.0.100"),))
    place = choose_address_placement(wanted, STATE)
    assert interface_unusable_reason(place, wanted, STATE) is None
    assert interface_unusable_reason(place, wanted, NetworkState()).text == "interface eth0 is gone"
