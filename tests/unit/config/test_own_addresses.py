"""Tests the error messages for a host that lacks the addresses that corosync.conf gives it."""

from __future__ import annotations

import pytest

from standfast.base.report import Severity
from standfast.config.nodelist import HOST_LACKS_ADDRESS_REPORT_CODE, HostAddress, Interface, broken_link_reports
from standfast.config.parse_corosync_conf import parse_config

NODES = ("a", "172.16.0.10", "fd00::10"), ("b", "172.16.0.20", "fd00::20")


def _config(*, named: bool = True) -> str:
    text = "totem {\nversion: 2\ncluster_name: x\n}\nquorum {\nprovider: corosync_votequorum\n}\nnodelist {\n"
    for number, (name, one, two) in enumerate(NODES, 1):
        text += f"node {{\nnodeid: {number}\nring0_addr: {one}\nring1_addr: {two}\n{f'name: {name}' if named else ''}\n}}\n"
    return text + "}\n"


def _interface(name: str, *addresses: HostAddress, is_up: bool = True, has_carrier: bool = True) -> Interface:
    return Interface(name, is_up, has_carrier, addresses)


FIRST, SECOND = HostAddress("172.16.0.10", 24), HostAddress("fd00::10", 64)


def test_no_broken_link_is_reported_if_the_host_has_the_address_of_every_link() -> None:
    interfaces = (_interface("eth0", FIRST), _interface("eth1", SECOND))
    assert broken_link_reports(parse_config(_config()), ["172.16.0.10", "fd00::10"], interfaces, "a") == ()


@pytest.mark.parametrize(
    ("named", "words"),
    [
        (True, ("does not have the address that corosync.conf gives it, 172.16.0.10 or fd00::10", "it has 10.0.0.7 (eth0)")),
        (False, ("not in the nodelist", "that has 172.16.0.10, fd00::10, 172.16.0.20, fd00::20", "uname -n is a")),
    ],
)
def test_host_without_any_cluster_address_gets_an_error_with_a_remedy(named: bool, words: tuple[str, ...]) -> None:
    interfaces = (_interface("eth0", HostAddress("10.0.0.7", 8)), _interface("eth1", is_up=False))
    (fault,) = broken_link_reports(parse_config(_config(named=named)), [], interfaces, "a")
    assert (fault.code, fault.severity) == (HOST_LACKS_ADDRESS_REPORT_CODE, Severity.ERROR)
    assert all(word in fault.as_one_line() for word in (*words, "ip link set eth1 up", "crm corosync edit")), fault.as_one_line()


@pytest.mark.parametrize("named", [True, False])
def test_duplicate_address_is_reported_with_the_commands_to_fix_it(named: bool) -> None:
    interfaces = (_interface("eth1", SECOND._replace(is_tentative=True, is_duplicate=True)),)
    (fault,) = broken_link_reports(parse_config(_config(named=named)), [], interfaces, "a")
    assert fault.code == HOST_LACKS_ADDRESS_REPORT_CODE
    assert "fd00::10 cannot be used: another host on the network of eth1 has it" in fault.what
    assert "ip addr del fd00::10/64 dev eth1; ip addr add fd00::10/64 dev eth1" in fault.remedy


@pytest.mark.parametrize(
    ("own", "second", "words"),
    [
        (["172.16.0.10"], _interface("eth1"), ("does not have its address fd00::10", "ring1_addr")),
        (["172.16.0.10"], _interface("eth1", SECOND._replace(is_tentative=True)), ("fd00::10 cannot be used yet",)),
        (["172.16.0.10", "fd00::10"], _interface("eth1", SECOND, is_up=False), ("eth1 is off", "ip link set eth1 up")),
        (["172.16.0.10", "fd00::10"], _interface("eth1", SECOND, has_carrier=False), ("eth1 has no carrier", "cable")),
    ],
)
def test_one_broken_link_of_two_gives_only_a_warning(own: list[str], second: Interface, words: tuple[str, ...]) -> None:
    (fault,) = broken_link_reports(parse_config(_config()), own, (_interface("eth0", FIRST), second), "a")
    assert (fault.code, fault.severity) == ("engine.link-down", Severity.WARNING)
    assert all(word in fault.as_one_line() for word in ("link 1 does not work", *words)), fault.as_one_line()


def test_host_with_the_addresses_of_two_nodes_is_reported_as_ambiguous() -> None:
    (fault,) = broken_link_reports(parse_config(_config(named=False)), ["172.16.0.10", "172.16.0.20"], (), "c")
    assert fault.code != HOST_LACKS_ADDRESS_REPORT_CODE
    assert "addresses of nodes 1 and 2" in fault.what
