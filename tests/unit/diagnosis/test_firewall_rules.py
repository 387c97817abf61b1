"""Tests of the firewall analysis with real nftables rulesets, each loaded into its own network namespace."""

from __future__ import annotations

import json
import shutil
import subprocess

import pytest

from standfast.diagnosis.firewall_rules import Firewall
from standfast.lab.lab_network import is_possible

pytestmark = pytest.mark.skipif(
    not is_possible() or not shutil.which("nft"), reason="loading rules needs network namespaces and nft"
)

USUAL = 'policy drop; ct state established,related accept; iifname "lo" accept; ip protocol icmp accept; udp dport 80 accept'


@pytest.mark.parametrize(
    ("rules", "is_closed"),
    [
        ("", False),
        ("iifname eth0 tcp dport 80 drop", True),
        ("iifname eth1 tcp dport 80 drop", False),
        ("tcp dport != 80 drop", False),
        ("tcp dport 1-1024 counter reject", True),
        ("ip saddr 192.0.2.7 drop", False),
        ("ip daddr 192.0.2.9 drop", True),
        ("ip daddr 192.0.2.0/28 drop", True),
        ("ip daddr { 192.0.2.5-192.0.2.10, 192.0.2.99 } drop", True),
        ("ip daddr != 192.0.2.0/28 drop", False),
        ("ip6 daddr != ::1 drop", False),
        (f"{USUAL}; ip daddr 192.0.2.1 tcp dport 80 accept", True),
        (f"{USUAL}; ip daddr 192.0.2.0/24 tcp dport 80 accept", False),
        (f"{USUAL}; tcp dport 22 accept", True),
        (f"{USUAL}; tcp dport {{ 22, 80 }} accept", False),
        (f"{USUAL}; tcp dport @open accept", False),
        (f"{USUAL}; ip saddr 10.0.0.0/8 tcp dport 80 accept", False),
        (f"{USUAL}; ip6 saddr fe80::/64 tcp dport 80 accept", True),
        ("policy drop; ct state vmap { established : accept, invalid : drop }; jump web", False),
        ("iifname vmap { eth0 : goto ssh }; accept", True),
    ],
)
def test_port_counts_as_closed_only_if_the_nftables_rules_block_every_client(rules: str, is_closed: bool) -> None:
    ruleset = f"""table inet f {{
        set open {{ type inet_service; elements = {{ 80 }}; }}
        chain web {{ tcp dport 80 accept; }}
        chain ssh {{ tcp dport 22 accept; reject; }}
        chain in {{ type filter hook input priority 0; {rules}
        }}
    }}\n"""
    command = ["unshare", "--net", "sh", "-c", "nft -f - && nft -j list ruleset"]
    listed = subprocess.run(command, input=ruleset, capture_output=True, text=True, check=True).stdout
    assert Firewall(json.loads(listed)["nftables"], "eth0", 4, "192.0.2.9").is_closed(80) is is_closed
