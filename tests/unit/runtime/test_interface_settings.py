"""Tests the sysctl names and paths of an interface, and the detection of IPv6 forwarding."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.runtime.keeper import arp_ndp
from standfast.runtime.keeper.arp_ndp import is_ipv6_forwarding_enabled, sysctl_name, sysctl_path


def test_dot_in_an_interface_name_becomes_a_slash_in_the_sysctl_name_but_not_the_path() -> None:
    assert sysctl_name("ipv4", "eth0.100", "promote_secondaries") == "net.ipv4.conf.eth0/100.promote_secondaries"
    assert sysctl_name("ipv4", "eth0", "promote_secondaries") == "net.ipv4.conf.eth0.promote_secondaries"
    assert str(sysctl_path("ipv6", "eth0.100", "forwarding")) == "/proc/sys/net/ipv6/conf/eth0.100/forwarding"


@pytest.mark.parametrize(("value", "is_router"), [("0\n", False), ("1\n", True), (None, False)])
def test_host_counts_as_ipv6_router_if_forwarding_is_enabled(
    value: str | None, is_router: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "forwarding"
    if value is not None:
        file.write_text(value)
    monkeypatch.setattr(arp_ndp, "sysctl_path", lambda *_: file)
    assert is_ipv6_forwarding_enabled("eth0") is is_router
