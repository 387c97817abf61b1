"""Tests of the semantic checks, with a table of configurations and their expected findings."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from standfast.base.durations import parse_duration_ms
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.configuration_check import check
from standfast.crm_language.configuration_edit import LoadMethod, load
from standfast.crm_language.statement_parser import parse_text
from standfast.executor.agent_metadata import Action, AgentMetadata, Parameter

EMPTY = (Path(__file__).parent / "golden" / "empty.xml").read_bytes()
IPADDR2 = AgentMetadata(
    "IPaddr2",
    parameters=(
        Parameter("ip", required=True, unique=True, shortdesc="the address"),
        Parameter("cidr_netmask"),
        Parameter("nic"),
    ),
    actions=(Action("start", "20s"), Action("stop", "20s"), Action("monitor", "20s", "10s")),
)
KNOWN = {
    ("ocf", "heartbeat", "IPaddr2"): IPADDR2,
    ("ocf", "heartbeat", "Dummy"): AgentMetadata("Dummy", parameters=(Parameter("fake"),), actions=(Action("start", "60s"),)),
    ("ocf", "linbit", "drbd"): AgentMetadata("drbd", actions=(Action("promote", "90s"), Action("demote", "90s"))),
    ("ocf", "site", "Slow"): AgentMetadata("Slow", is_overdue=True),
    ("ocf", "pacemaker", "remote"): AgentMetadata("remote"),
    ("stonith", "", "fence_sbd"): AgentMetadata("fence_sbd", parameters=(Parameter("devices", required=True),)),
    ("stonith", "", "fence_x"): AgentMetadata("fence_x", parameters=(Parameter("port", required=True), Parameter("login"))),
}


def said(text: str, fencing: str = "property stonith-enabled=false\n") -> list[str]:
    configuration = load(Configuration(etree.fromstring(EMPTY)), parse_text(fencing + text), LoadMethod.UPDATE)[0]
    reports = check(configuration, lambda *agent: KNOWN.get(agent), is_watched=lambda: False)
    return [f"{report.severity.value} {report.as_one_line()}" for report in reports]


GOOD = "primitive v IPaddr2 params ip=1.2.3.4 op monitor interval=10s timeout=20s"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (GOOD, ""),
        ("primitive v IPaddr2 params cidr_netmask=24", 'error v: required parameter "ip" is not defined'),
        ("primitive v IPaddr2 params ip=", 'error v: required parameter "ip" is not defined'),
        (GOOD + " params cidr_netmsk=24", "did you mean cidr_netmask?"),
        (GOOD + " params cidr-netmask=24", "did you mean cidr_netmask?"),
        (GOOD + " meta target-rol=Started", "warning v: meta attribute target-rol is not known to the cluster (did you mean"),
        (GOOD + " op start timeout=5s", "warning v: specified timeout 5s for start is smaller than the advised 20s"),
        ("primitive d Dummy", "warning d: default timeout 20s for start is smaller than the advised 60s"),
        ("primitive d ocf:linbit:drbd op monitor interval=3s role=Promoted", "default timeout 20s for promote is smaller than"),
        ("primitive d ocf:linbit:drbd op monitor interval=3s role=Slave", "default timeout 20s for demote is smaller than the"),
        (
            GOOD + " op start timeout=soon",
            "error v: timeout of start cannot be 'soon': the cluster would take 20s instead (use a time such as 30s or 5min)",
        ),
        (GOOD + " op monitor", "a monitor with interval 0 never runs"),
        (GOOD + " op monitor interval=10 role=Stopped", "warning v: two monitors every 10"),
        (GOOD + " op jump interval=3s", "warning v: action jump is not in the agent's meta-data"),
        (GOOD + " op monitr interval=3s", "error v: action monitr is not in the agent's meta-data (did you mean monitor?)"),
        ("primitive v Nosuch", "error v: no such resource agent ocf:heartbeat:Nosuch"),
        ("primitive v lsb:../ctl", "error v cannot be run: the agent name '../ctl' is not allowed"),
        (
            GOOD + "\nprimitive w IPaddr2 params ip=1.2.3.4",
            'error Resources v,w violate uniqueness for parameter "ip": "1.2.3.4"',
        ),
        (GOOD + "\nlocation l v 5: nosuch", "warning l: referenced node nosuch does not exist"),
        (GOOD + "\nlocation l v rule #uname eq nosuch", "warning l: referenced node nosuch does not exist"),
        (GOOD + "\nlocation l /a(/ 5: node1", "may not be a valid regular expression"),
        (
            GOOD + "\nprimitive d Dummy op start timeout=60s\ngroup g v\ncolocation c inf: d v",
            "grouped, constraints should apply",
        ),
        (GOOD + "\nclone c v meta interleav=true", "did you mean interleave?"),
        ("rsc_template t IPaddr2 params ip=1.2.3.4\nprimitive v @t", ""),
        ("primitive f stonith:fence_x params login=x", ""),
        ("primitive f stonith:fence_sbd", "warning f cannot fence this host: no sbd runs here"),
        ("primitive f stonith:fence_x\nfencing_topology node9: f", "warning fencing_topology: target node9 is not a node"),
        (GOOD + "\nfencing_topology node1: v", "v is not a stonith resource"),
    ],
)
def test_each_sample_configuration_produces_the_expected_finding(text: str, words: str) -> None:
    found = said(text)
    if words:
        assert any(words in sentence for sentence in found), found
    else:
        assert found == []


def test_fencing_enabled_without_a_device_produces_a_warning() -> None:
    assert any("no resource will start" in sentence for sentence in said(GOOD, fencing=""))
    assert not any("no resource will start" in s for s in said(GOOD + "\nprimitive f stonith:fence_x", fencing=""))


@pytest.mark.parametrize(
    ("parameters", "is_exposed"),
    [
        ("device=/dev/sdb1 fstype=xfs", True),
        ("device=UUID=1234 fstype=ext4 options=noatime", True),
        ("device=/dev/sdb1 fstype=ext4 options=noatime,ro", False),
        ("device=/dev/drbd0 fstype=ext4", False),
        ("device=server:/srv fstype=nfs", False),
        ("device=/dev/sdb1 fstype=gfs2", False),
    ],
)
def test_unfenced_shared_disk_produces_a_warning(parameters: str, is_exposed: bool) -> None:
    """`crm cluster init` leaves a cluster like this: fencing is off, and each of the two hosts may keep running alone."""
    disk = f"primitive data Filesystem params directory=/srv {parameters}"
    found = [sentence for sentence in said(disk) if "which destroys the data" in sentence]
    assert len(found) == is_exposed
    refused = next(sentence for sentence in said(disk, fencing="") if "no resource will start" in sentence)
    assert ("stonith-enabled=false if" in refused) is not is_exposed


def test_durations_are_parsed_to_milliseconds() -> None:
    assert [parse_duration_ms(text) for text in ("10", "10s", "2min", "500ms", "1h", "", None, "P1D", "soon")] == [
        10_000,
        10_000,
        120_000,
        500,
        3_600_000,
        None,
        None,
        86_400_000,
        None,
    ]


TWO = "node 1: n1\nnode 2: n2\n"
BOTH = "primitive f1 stonith:fence_x params pcmk_host_list=n1{0}\nprimitive f2 stonith:fence_x params pcmk_host_list=n2{1}\n"
KDUMP_FIRST = "primitive first stonith:fence_kdump\nfencing_topology n1: first f1 n2: first f2\n"
RACE = (
    "warning if the two nodes lose contact, each may fence the other, and then both are down: quorum.two_node lets "
    "both keep running, and no fencing device gives one of them a head start (pcmk_delay_base=5s on the device that fences n1 "
    "(then n1 wins), pcmk_delay_max=5s on all devices, or property priority-fencing-delay=5s)"
)


@pytest.mark.parametrize(
    ("text", "is_told"),
    [
        (TWO + BOTH.format("", ""), True),
        (TWO + BOTH.format(" pcmk_delay_base=0", ""), True),
        (TWO + BOTH.format(" pcmk_delay_base=5s", " pcmk_delay_base=5s"), True),  # equal delays
        (TWO + BOTH.format(" pcmk_delay_base=5s pcmk_delay_max=5s", " pcmk_delay_base=5s"), True),  # no random delay
        (TWO + "primitive f stonith:fence_x params pcmk_host_check=none\n", True),
        (TWO + "primitive f stonith:fence_x params port=1\n", True),  # only the agent knows its targets
        (TWO + "rsc_template t stonith:fence_x params pcmk_host_check=none\nprimitive f @t\n", True),
        (TWO + BOTH.format(" pcmk_delay_base=5s", ""), False),
        (TWO + BOTH.format(" pcmk_delay_max=5s", ""), False),
        (TWO + "primitive f stonith:fence_x params pcmk_host_check=none pcmk_delay_base='n1:5s;n2:0'\n", False),
        (TWO + BOTH.format("", "") + "property priority-fencing-delay=5s\n", False),
        (TWO + BOTH.format("", "") + "property stonith-enabled=false\n", False),
        (TWO + "node 3: n3\n" + BOTH.format("", ""), False),
        (TWO + "primitive f1 stonith:fence_x params pcmk_host_list=n1\n", False),  # no device can fence n2
        (TWO + GOOD, False),
        (TWO + BOTH.format(" pcmk_delay_base=5s", "") + KDUMP_FIRST, False),
    ],
)
def test_two_node_cluster_without_fencing_delay_gets_a_fence_race_warning(text: str, is_told: bool) -> None:
    configuration = load(Configuration(etree.fromstring(EMPTY)), parse_text(text), LoadMethod.UPDATE)[0]
    for is_two_node in (True, False):
        reports = check(configuration, lambda *agent: KNOWN.get(agent), is_two_node=lambda: is_two_node)  # noqa: B023
        told = [f"{report.severity.value} {report.as_one_line()}" for report in reports if report.code == "crm.fence-race"]
        assert told == ([RACE] if is_told and is_two_node else [])


@pytest.mark.parametrize(
    ("delay", "agent", "device"), [("", "fence_kdump", "f1"), (" pcmk_delay_base=5s", "fence_ipmilan", "first")]
)
def test_fence_race_warning_names_the_device_that_lacks_the_delay(delay: str, agent: str, device: str) -> None:
    text = TWO + BOTH.format(delay, "") + KDUMP_FIRST.replace("fence_kdump", agent)
    configuration = load(Configuration(etree.fromstring(EMPTY)), parse_text(text), LoadMethod.UPDATE)[0]
    reports = check(configuration, lambda *agent: KNOWN.get(agent), is_two_node=lambda: True)
    (race,) = (report for report in reports if report.code == "crm.fence-race")
    assert race.remedy.startswith(f"pcmk_delay_base=n1:5s on {device} (then n1 wins)")


def test_agent_whose_meta_data_is_slow_is_not_missing_and_its_parameters_are_not_unknown() -> None:
    (only,) = said("primitive v ocf:site:Slow params port=1 op monitor interval=10s")
    assert only.startswith("warning v: its parameters were not checked")


@pytest.mark.parametrize(("hosts", "is_warned"), [("", True), ("node1", True), ("far", False)])
def test_remote_node_that_only_a_watchdog_could_fence_gets_a_warning(hosts: str, is_warned: bool) -> None:
    device = f"primitive s stonith:fence_x params pcmk_host_list={hosts}" if hosts else ""
    lines = said(f"primitive far ocf:pacemaker:remote\n{device}", "property stonith-watchdog-timeout=10s\n")
    assert any("nothing can fence the remote node far" in line for line in lines) == is_warned
