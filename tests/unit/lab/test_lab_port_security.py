"""Tests the nftables rules that the lab's switch derives from Neutron's ports."""

from __future__ import annotations

from dataclasses import replace

from standfast.lab.openstack_servers import rules
from standfast.openstack.neutron_api import AllowedAddressPair, FixedIp, Port

MAC, OTHER = "fa:16:3e:00:00:01", "fa:16:3e:00:00:02"
PORT = Port("a", mac=MAC, fixed_ips=(FixedIp("net", "172.16.0.10"), FixedIp("net6", "fd00::10")))


def chain(port: Port) -> list[str]:
    text = rules({"p-one": port})
    return [line.strip() for line in text[text.index("chain port0") :].splitlines()[1:] if line.strip()]


def test_port_may_send_only_from_its_own_addresses() -> None:
    assert chain(PORT)[:5] == [
        f"ether saddr {MAC} arp saddr ether {MAC} arp saddr ip {{ 172.16.0.10 }} accept",
        f"ether saddr {MAC} ip saddr {{ 172.16.0.10 }} accept",
        f"ether saddr {MAC} ip6 saddr {{ fe80::/10, ::, fd00::10 }} accept",
        "counter drop",
        "}",
    ]


def test_allowed_address_pair_uses_its_own_mac_and_defaults_to_the_port_mac() -> None:
    pairs = (
        AllowedAddressPair("172.16.0.100"),
        AllowedAddressPair("10.9.0.0/16", MAC),
        AllowedAddressPair("172.16.0.101", OTHER),
    )
    found = chain(replace(PORT, pairs=pairs))
    assert f"ether saddr {MAC} ip saddr {{ 172.16.0.10, 172.16.0.100, 10.9.0.0/16 }} accept" in found
    assert f"ether saddr {OTHER} ip saddr {{ 172.16.0.101 }} accept" in found


def test_down_port_drops_all_traffic_and_port_without_security_accepts_all() -> None:
    assert chain(replace(PORT, is_up=False))[0] == "counter drop"
    assert chain(replace(PORT, has_port_security=False))[0] == "accept"


def test_port_security_rules_have_one_chain_per_existing_port() -> None:
    text = rules({"p-one": PORT, "p-two": PORT})
    assert 'iifname vmap { "p-one" : jump port0, "p-two" : jump port1 }' in text
    assert "vmap" not in rules({})
    assert text.startswith("add table bridge neutron\ndelete table bridge neutron\n"), "one change, whatever was there"
