"""Tests of which of firewalld's zones gets a port, and of whether its rules pass the probe port."""

from subprocess import CompletedProcess

import pytest

from standfast.host import firewalld
from standfast.runtime.route_drivers.driver_contract import ProviderError
from standfast.runtime.route_drivers.probe_port import ProbePort

ANSWERS = {
    "--get-active-zones": """\
internal
  sources: 10.0.1.0/24 02:00:00:00:00:01
public (default)
  interfaces: eth0
work
  sources: ipset:peers
""",
    "--ipset=peers": "10.0.2.20\n",
    "--get-default-zone": "public\n",
}
RULES = """\
table inet firewalld {{
	chain filter_INPUT {{
		ct state {{ established, related }} accept
		iifname "lo" accept
	}}
	chain filter_IN_public {{
		jump filter_IN_public_allow
		meta l4proto {{ icmp, ipv6-icmp }} accept
		reject with icmpx admin-prohibited
	}}
	chain filter_IN_public_allow {{
		tcp dport 22 accept
		{}
	}}
	chain filter_IN_internal_allow {{
		tcp dport 62500 accept
	}}
}}
"""


@pytest.fixture(autouse=True)
def _firewall_cmd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(firewalld, "_firewall_cmd", lambda first, *_: CompletedProcess((), 0, ANSWERS[first]))
    monkeypatch.setattr(firewalld, "source_address_for", lambda _ip: "")


@pytest.mark.parametrize(
    ("senders", "zones"),
    [
        (["10.0.1.20", "10.0.1.10/24"], ["internal"]),
        (["10.0.2.20"], ["work"]),
        (["10.0.2.10/24"], ["work", "public"]),
        (["192.0.2.20", "fd00::20"], ["public"]),
    ],
)
def test_zone_that_is_bound_to_the_senders_outranks_that_of_the_interface(senders: list[str], zones: list[str]) -> None:
    assert firewalld.zones_for_traffic("", senders) == zones


@pytest.mark.parametrize(("priority", "zone"), [("-10", "public"), ("0", "internal"), ("10", "internal")])
def test_interfaces_zone_with_a_lower_ingress_priority_outranks_that_of_the_senders(
    priority: str, zone: str, monkeypatch
) -> None:
    monkeypatch.setattr(firewalld, "_zone_bound_to_address", lambda _address: "public")
    for name, value in (("public", priority), ("internal", "0"), ("work", "0")):
        monkeypatch.setitem(ANSWERS, f"--info-zone={name}", f"{name} (active)\n  target: default\n  ingress-priority: {value}\n")
    assert firewalld.zones_for_traffic("10.0.1.10", ["10.0.1.20"]) == [zone]


@pytest.mark.parametrize(("interface", "zone"), [("eth0", "public"), ("eth1", "work"), ("ens3", "")])
def test_interface_is_bound_by_its_name_or_by_a_wildcard(interface: str, zone: str, monkeypatch) -> None:
    monkeypatch.setitem(ANSWERS, "--get-active-zones", "work\n  interfaces: eth+\npublic (default)\n  interfaces: eth0\n")
    for name in ("public", "work"):
        monkeypatch.setitem(ANSWERS, f"--info-zone={name}", "")
    assert firewalld._zone_of_interface(interface) == zone


@pytest.mark.parametrize(
    ("rule", "is_open"),
    [
        ("udp dport 62500 accept", False),
        ("tcp dport 62500 accept", True),
        ("tcp dport 62000-63000 ct state { new, untracked } accept", True),
        ("ip saddr 168.63.129.16 accept", True),
        ("accept", True),
    ],
)
def test_probe_port_is_closed_unless_the_zone_of_the_probes_passes_it(rule: str, is_open: bool, monkeypatch) -> None:
    monkeypatch.setattr(firewalld, "firewalld_rules", lambda: RULES.format(rule))
    if is_open:
        ProbePort(62500)._refuse_closed_firewall()
    else:
        with pytest.raises(ProviderError, match="firewall-cmd --permanent --zone=public --add-port=62500/tcp"):
            ProbePort(62500).routed_to()
