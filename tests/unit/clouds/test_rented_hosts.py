"""Tests of `crm cluster init --routed-by`, and of what `crm doctor` says on a rented server without a driver."""

import os
from contextlib import nullcontext
from importlib.resources import files
from ipaddress import ip_interface
from pathlib import Path
from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.agents.ip.ipaddr2_parameters import parse
from standfast.base.report import Refused, Severity
from standfast.base.routed_by import DRIVER_SYNTAX, parse_routed_by
from standfast.config.corosync_conf_edit import with_node_added
from standfast.config.parse_corosync_conf import parse_config
from standfast.host.address_networks import rented_server_reports
from standfast.host.cloud_vendor import CloudVendor, cloud_vendor
from standfast.shell.crmsh_options import INIT_HELP, parse_init_arguments
from standfast.shell.doctor import OK, Diagnosis, _diagnosis_lines
from standfast.shell.hosts import failover_ip_checks
from standfast.shell.hosts.create_cluster import initial_crm_text
from standfast.shell.hosts.routed_failover_ip import ask_for_token


def crm_text(words: str) -> str:
    return initial_crm_text(parse_init_arguments(words.split(), "c"), {})


def test_init_configures_a_host_address_and_only_a_reference_to_the_token() -> None:
    parameters = "ip=203.0.113.7 cidr_netmask=32 nic=lo routed_by=hetzner api_token=lrm://"
    assert parameters in crm_text("--vip 203.0.113.7 --routed-by hetzner")


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("--routed-by hetzner", "needs the address"),
        ("--vip 203.0.113.7 --routed-by azure", "probe-port:62500"),
        ("--vip 2001:db8::7 --routed-by aws", "cannot move an IPv6 address"),
    ],
)
def test_init_refuses_a_driver_that_cannot_work(words: str, problem: str) -> None:
    with pytest.raises(Refused, match=problem):
        crm_text(words)


def test_init_without_a_token_or_a_terminal_names_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("HCLOUD_TOKEN", raising=False)
    session = SimpleNamespace(output=SimpleNamespace(is_interactive=False))
    assert ask_for_token(session, parse_routed_by("aws")) == ""
    with pytest.raises(Refused, match="HCLOUD_TOKEN"):
        ask_for_token(session, parse_routed_by("hetzner"))


def test_init_does_not_pass_the_token_on_to_the_daemons(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", "hush")
    assert ask_for_token(SimpleNamespace(), parse_routed_by("hetzner")) == "hush"
    assert os.environ.get("HCLOUD_TOKEN") is None


def test_init_names_the_driver_if_a_hypervisor_may_answer_for_the_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failover_ip_checks, "_mac_that_answers_for", lambda _vip: "12:34:56:78:9a:bc")
    monkeypatch.setattr(failover_ip_checks, "cloud_vendor", lambda: CloudVendor("Azure", "probe-port:62500"))
    (doubt,) = failover_ip_checks.doubts_about_failover_ip(ip_interface("10.0.1.100/24"), [ip_interface("10.0.1.10/24")])
    assert "--routed-by probe-port:62500" in doubt.remedy


def test_address_with_an_unknown_driver_does_not_start() -> None:
    with pytest.raises(Refused, match="is not a driver"):
        parse((("ip", "203.0.113.7"), ("routed_by", "hetzer")))


@pytest.mark.parametrize(
    ("vendor", "kind", "others", "severities"),
    [
        ("Hetzner", None, "", [Severity.ERROR]),
        ("Hetzner", None, '<primitive class="ocf" provider="own" type="FloatingIp"/>', [Severity.WARNING]),
        ("Hetzner", None, '<primitive class="ocf" provider="standfast" type="notify"/>', [Severity.WARNING]),
        ("Hetzner", None, '<primitive class="ocf" provider="standfast" type="check"/>', [Severity.ERROR]),
        ("Hetzner", "vxlan", "", []),
        ("QEMU", None, "", []),
    ],
)
def test_doctor_says_that_an_address_on_a_rented_server_will_not_follow(tmp_path: Path, vendor, kind, others, severities) -> None:
    (tmp_path / "sys_vendor").write_text(f"{vendor}\n")
    configuration = etree.fromstring(f"<configuration><resources>{others}</resources></configuration>")
    link = {"ifname": "eth0", "link_type": "ether", "addr_info": [], "linkinfo": {"info_kind": kind}}
    addresses = {"vip": {"ip": "203.0.113.7", "nic": "eth0"}}
    reports = list(rented_server_reports(configuration, addresses, [link], cloud_vendor(tmp_path)))
    assert [each.severity for each in reports] == severities
    assert all("will not follow" in each.what and "set routed_by hetzner" in each.remedy for each in reports)
    if severities == [Severity.WARNING]:
        assert "set routed_by hetzner" in "".join(_diagnosis_lines(Diagnosis(OK, "", notes=reports)))


@pytest.mark.parametrize(
    ("vendor", "ip", "caveat"), [("Hetzner", "10.0.0.100", "alias IP"), ("DigitalOcean", "203.0.113.7", "anchor address")]
)
def test_doctor_names_a_script_and_its_caveat_if_no_driver_can_move_the_address(tmp_path: Path, vendor, ip, caveat) -> None:
    (tmp_path / "sys_vendor").write_text(f"{vendor}\n")
    link = {"ifname": "eth0", "link_type": "ether", "addr_info": []}
    (report,) = rented_server_reports(etree.Element("a"), {"vip": {"ip": ip, "nic": "eth0"}}, [link], cloud_vendor(tmp_path))
    assert (caveat in report.why, report.remedy.endswith("routed_by script:PATH")) == (True, True)


def test_help_and_metadata_name_every_driver() -> None:
    metadata = files("standfast.agents.ip").joinpath("metadata.xml").read_text()
    assert [each for each in DRIVER_SYNTAX.values() if each not in INIT_HELP or each not in metadata] == []


@pytest.mark.parametrize(("second_source", "is_accepted"), [("10.0.0.3", True), ("203.0.113.20", False)])
def test_routed_second_link_gets_the_source_address_unless_the_first_link_has_it(second_source: str, is_accepted: bool) -> None:
    node = "node {\n name: one\n nodeid: 1\n ring0_addr: 203.0.113.10\n ring1_addr: 10.0.0.2\n}"
    text = f"totem {{\n version: 2\n cluster_name: c\n}}\nnodelist {{\n{node}\n}}\n"
    own, sources = (
        ["203.0.113.20/32", "172.17.0.1/16", "10.0.0.3/32"],
        [("203.0.113.10", "203.0.113.20"), ("10.0.0.2", second_source)],
    )
    with nullcontext() if is_accepted else pytest.raises(Refused, match="no address in the network of"):
        after = with_node_added(text, parse_config(text.encode(), "c"), "two", "203.0.113.20", own, source_by_address=sources)
        assert "ring1_addr: 10.0.0.3" in after
