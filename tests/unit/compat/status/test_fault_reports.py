"""Tests for the text of the engine's fault reports, which uses node names except where the IP address itself matters."""

from __future__ import annotations

import pytest

from standfast.base.report import Severity
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.fault_reports import network_fault_reports, partition_causes
from standfast.engine.quorum.votequorum import no_quorum_warning

PEERS = [
    {"node": 7, "name": "172.16.0.2", "links": []},
    {"node": 8, "name": "", "links": [["172.16.0.20", False]]},
    {"node": 9, "name": "three", "links": []},
]
NODES = {"7": "one", "8": "two", "9": "three"}


def told(code: str, what: str = "", why: str = "", remedy: str = "") -> str:
    fault = {"code": code, "severity": "warning", "what": what, "why": why, "remedy": remedy, "lasts_ms": 0}
    (report,) = network_fault_reports(EngineFacts.from_json({"peers": PEERS, "faults": [fault]}), NODES)
    return report.as_one_line()


def test_no_quorum_warning_names_the_missing_node_instead_of_its_address() -> None:
    lack = no_quorum_warning("1 of 2 votes, 2 needed: quorate only with 172.16.0.20", ("172.16.0.20",), 1, waits_for_all=False)
    text = told(lack.code, lack.what, lack.why, lack.remedy)
    assert "172.16" not in text
    assert "quorate only with two (start two: crm cluster start there" in text


@pytest.mark.parametrize(
    ("code", "what", "remedy", "expected"),
    [
        ("links.never-heard", "172.16.0.20 (172.16.0.20) was not heard", "", "two (172.16.0.20) was not heard"),
        ("links.path-unusable", "172.16.0.2 fails", "ping 172.16.0.2", "one fails (ping 172.16.0.2)"),
        ("links.address-taken", "it uses this node's address 172.16.0.2", "", "it uses this node's address 172.16.0.2"),
    ],
)
def test_fault_report_does_not_replace_an_ip_with_a_node_name_where_the_ip_matters(
    code: str, what: str, remedy: str, expected: str
) -> None:
    assert told(code, what, "", remedy) == expected


def test_fault_report_shows_the_ip_address_of_a_node_whose_name_is_unknown() -> None:
    fault = {"code": "quorum.none", "severity": "warning", "what": "no 172.16.0.20", "why": "", "remedy": "", "lasts_ms": 0}
    assert network_fault_reports(EngineFacts.from_json({"peers": PEERS, "faults": [fault]}), {})[0].what == "no 172.16.0.20"


def test_missing_quorum_is_only_informational_if_the_policy_ignores_it() -> None:
    lack = no_quorum_warning("1 of 2 votes, 2 needed", ("two",), 1, waits_for_all=False)
    fault = {"code": lack.code, "severity": "warning", "what": lack.what, "why": lack.why, "remedy": lack.remedy, "lasts_ms": 0}
    (report,) = network_fault_reports(EngineFacts.from_json({"peers": PEERS, "faults": [fault]}), NODES, "ignore")
    assert report.severity is Severity.INFO
    assert report.as_one_line().startswith("services keep running without quorum")
    assert "corosync-quorumtool" not in report.as_one_line()


@pytest.mark.parametrize(
    ("code", "sent_to", "dropped", "cause", "command"),
    [
        ("links.other-key", 5405, [], "the authkey of two differs", "scp -p /etc/corosync/authkey '[fd00::2]:/etc/corosync/"),
        ("links.left", 5407, [], "the port (mcastport) in corosync.conf of two", "scp -p /etc/corosync/corosync.conf"),
        ("links.port-silent", 5405, ["inbound"], "the firewall of one drops UDP port 5405 (inbound)", "ufw prepend"),
        ("links.deaf-peer", 5405, ["outbound"], "the firewall of one drops UDP port 5405 (outbound)", "ufw prepend"),
        ("links.deaf-peer", 5405, [], "a firewall on two, or on the way there", "ssh fd00::2 crm doctor"),
        ("links.port-closed", 5405, [], "", ""),  # the peer has just been started
        ("links.port-silent", 0, [], "a firewall on two drops UDP port 5405, or the cluster hangs", "ssh fd00::2 crm doctor"),
        ("links.fell-silent", 0, [], "", ""),  # the peer may have been stopped on purpose
        ("links.fell-silent", 5405, ["inbound"], "the firewall of one drops UDP port 5405 (inbound)", "ufw prepend"),
        ("links.never-heard", 0, [], "", ""),
    ],
)
def test_unreachable_node_is_reported_with_the_cause_and_a_suggested_command(
    code: str, sent_to: int, dropped: list[str], cause: str, command: str
) -> None:
    status = {"local_node": "one", "quorate": True, "situation": {"nodes": [{"id": "8", "name": "two"}]}}
    wire = {"port": 5405, "sent_to": {"fd00::2": sent_to} if sent_to else {}, "dropped": dropped, "openings": ["ufw prepend"]}
    peers = [{"node": 8, "member": False, "links": [["fd00::2", False]]}]
    engine = EngineFacts.from_json({"local": 7, "peers": peers, "faults": [{"node": 8, "code": code}], "wire": wire})
    found = [(each.cause[: len(cause)], each.advice.commands[0][: len(command)]) for each in partition_causes(status, engine)]
    assert found == [(cause, command)] * bool(cause)


def test_missing_route_is_not_blamed_on_a_firewall() -> None:
    status = {"local_node": "one", "quorate": True, "situation": {"nodes": [{"id": "8", "name": "two"}]}}
    wire = {"port": 5405, "sent_to": {"fd00::2": 5405}, "unrouted": ["fd00::2"]}
    peers = [{"node": 8, "member": False, "links": [["fd00::2", False]]}]
    faults = [{"node": 8, "code": "links.deaf-peer"}]
    (found,) = partition_causes(status, EngineFacts.from_json({"local": 7, "peers": peers, "faults": faults, "wire": wire}))
    assert found.cause == "one has no route to two"
    assert not found.advice.commands


@pytest.mark.parametrize("code", ["links.left", "links.other-key"])
@pytest.mark.parametrize("is_quorate", [True, False])
def test_pair_that_quorum_does_not_decide_is_told_to_keep_the_file_of_the_first_node(code: str, is_quorate: bool) -> None:
    sources = set()
    for local, other in ((1, 2), (2, 1)):
        status = {"local_node": f"n{local}", "quorate": is_quorate, "situation": {"nodes": []}}
        peers = [{"node": local, "member": True}, {"node": other, "links": [[f"192.0.2.{other}", False]]}]
        wire = {"port": 5400 + local, "sent_to": {f"192.0.2.{other}": 5400 + other}}
        engine = {"local": local, "peers": peers, "faults": [{"node": other, "code": code}], "wire": wire}
        (found,) = partition_causes(status, EngineFacts.from_json(engine))
        if "follow only that" not in found.advice.first:
            sources.add(other if found.advice.commands[0].startswith("scp -p 192") else local)
    assert sources == {1}
