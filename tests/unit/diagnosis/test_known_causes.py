"""A cause that is printed is one that is known: for a failed unit, a split with a witness, a stop, and a port on the standby."""

from __future__ import annotations

import os
import socket
import subprocess
from pathlib import Path

import pytest

from standfast.base.agent_output import output_in_reason, reason_without_output
from standfast.base.cluster_events import OperationFinished, TransitionChanged
from standfast.base.cluster_status import OperationStatus
from standfast.diagnosis.explain.explanation import NO_QUORUM_REMEDY, Advice
from standfast.diagnosis.failure_proof import HOST, Partition, partitions_of_verdict
from standfast.diagnosis.findings import network, operations, witness
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.readiness_faults import listener_faults, unbindable_port_faults
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import Listener, PortResult, ResourceResult
from standfast.history.history_entries import Entry
from standfast.history.history_text import describe_entry
from standfast.history.log_causes import CauseTracker
from standfast.runtime.agents.unit_failure import describe_end, reason_with_lines
from standfast.runtime.readiness import listening_sockets
from standfast.runtime.readiness.listening_sockets import ListeningSockets

REACH_QNETD = "make sure that corosync-qnetd runs on 192.0.2.3, and that no firewall closes its TCP port 5404"
CONFIGURATION_TEST = ("/usr/sbin/nginx", ["nginx", "-t", "--password=MARK"], False, 0, 0, 0, 0, 77, os.CLD_EXITED, 1)


@pytest.mark.parametrize(
    ("properties", "text"),
    [
        ({"Result": "exit-code", "ExecStartPre": [CONFIGURATION_TEST]}, "web.service: nginx exited with status 1"),
        ({"Result": "exit-code", "ExecMainCode": os.CLD_EXITED, "ExecMainStatus": 3}, "web.service exited with status 3"),
        ({"Result": "core-dump", "ExecMainCode": os.CLD_DUMPED, "ExecMainStatus": 11}, "web.service was killed by SIGSEGV"),
        (
            {"Result": "oom-kill", "ExecMainCode": os.CLD_KILLED, "ExecMainStatus": 9},
            "web.service was killed because memory ran out",
        ),
        ({"Result": "timeout"}, "web.service ran into systemd's timeout"),
        ({"Result": "success"}, ""),
    ],
)
def test_failed_unit_says_how_it_ended(properties: dict, text: str) -> None:
    assert describe_end("web.service", properties) == text


def test_lines_of_a_unit_are_masked_and_fit_into_an_exit_reason() -> None:
    lines = [b"2027/01/02 03:00:00 [emerg] 7#7: unknown directive", b"login with password=MARK", b"\x1b[31m" + b"x" * 5000]
    reason = reason_with_lines("web.service exited with status 1", lines)
    assert reason_without_output(reason) == "web.service exited with status 1"
    assert output_in_reason(reason)[:2] == ("[emerg] unknown directive", "login with password=******")
    assert len(reason) <= 1024
    assert reason.isprintable()


@pytest.mark.parametrize("is_heard", [True, False])
def test_loser_of_a_split_does_not_call_the_witness_offline(is_heard: bool) -> None:
    third = {"node": 3, "name": "third", "is_witness": True, "links": [("192.0.2.3", is_heard)]}
    facts = Facts({}, {"local": 1, "peers": [{"node": 1, "member": True}, {"node": 2}, third], "quorum": {"quorate": False}})
    (finding,) = witness.lost_witness(facts)
    said = " ".join([finding.as_one_line(), *witness.witness_status_lines(facts.engine)]).lower()
    assert "does not vote for this node" in said
    assert "offline" not in said
    assert "remove" not in said


@pytest.mark.parametrize("is_heard", [True, False])
def test_outage_without_quorum_names_the_witness_and_advises_starting_a_silent_one(is_heard: bool) -> None:
    third = {"node": 3, "name": "third", "is_witness": True, "links": [("192.0.2.3", is_heard)]}
    facts = Facts({}, {"local": 1, "peers": [{"node": 1, "member": True}, {"node": 2}, third], "quorum": {"quorate": False}})
    advice = Advice("make sure that n2 is up", absent_nodes=frozenset({"n2"}))
    outage = Finding("service.down", "web is not running", advice, "this partition has no quorum", impact=Impact.OUTAGE)
    first, _ = network.with_lost_third_vote_as_cause([outage, *witness.lost_witness(facts)], facts.engine)
    assert "the witness third" in first.cause
    assert first.advice.first.startswith("make sure that the cluster runs on third") is not is_heard


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({"remedy": ""}, REACH_QNETD),
        ({"remedy": "create the certificates"}, "create the certificates"),
        ({}, f"{REACH_QNETD}. If it answers, journalctl -u standfast-engine names the remedy"),
    ],
    ids=["no known remedy", "known remedy", "engine of 0.9.0"],
)
def test_advice_for_qnetd_follows_the_engines_remedy_and_not_the_text_of_its_fault(fields: dict, advice: str) -> None:
    device = {"host": "192.0.2.3", "port": 5404, "fault": "TLS: it refuses the certificate", **fields}
    assert network.advice_for_lost_qnetd(device) == Advice(advice)


@pytest.mark.parametrize(
    "advice", [Advice(NO_QUORUM_REMEDY), Advice("make sure that n2 is up", ("start",), absent_nodes=frozenset({"n2"}))]
)
def test_outage_without_quorum_gets_the_engines_reason_and_its_way_out(advice: Advice) -> None:
    outage = Finding("service.down", "web is not running", advice, impact=Impact.OUTAGE)
    broken = outage._replace(advice=Advice("repair it"))
    quorum = Finding(network.NO_QUORUM_CODE, "no quorum", Advice("if n2 is off: corosync-quorumtool -W"), detail="wait_for_all")
    first, second, reason = network.with_way_to_quorum([outage, broken, quorum])
    assert first.advice.first.endswith(f"{quorum.advice.first}. This host may lack data that a missing node has")
    assert (first.advice.commands, second, reason.part_of) == (advice.commands, broken, first.advice)


@pytest.mark.parametrize(
    ("recorded", "state", "is_quorate"),
    [({"has_third_vote": False}, "Connected", True), ({"has_third_vote": False}, "Connecting", False), ({}, "Connected", False)],
)
def test_return_of_the_third_vote_outdates_the_partitions_of_the_verdict(recorded: dict, state: str, is_quorate: bool) -> None:
    proof = {"splits": [{"kind": HOST, "subject": "n1", "sides": [{"nodes": ["n2"], "is_quorate": False}]}], **recorded}
    (split,) = partitions_of_verdict(proof, {"device": {"state": state}})
    assert split.sides == (Partition(("n2",), is_quorate),)


@pytest.mark.parametrize(("last_change_s", "blamed"), [(50, {"web"}), (100, set()), (110, set())])
def test_boot_is_not_blamed_for_a_stop_that_follows_a_change(last_change_s: int, blamed: set[str]) -> None:
    probe, stop = (
        OperationStatus("web", "a", task, 0, call, 0, 0, "", at_s, 0, 0)
        for task, call, at_s in [("monitor", 1, 100), ("stop", 3, 111)]
    )
    assert operations._running_at_boot_then_stopped([probe, stop], last_change_s) == blamed


def test_stop_of_a_failed_resource_is_not_blamed_on_a_later_event() -> None:
    causes = CauseTracker()
    causes.on_event(0, OperationFinished("a", "web", "monitor", 2000, rc=7))
    causes.on_command(1, "ann", "clean up")
    causes.on_event(2, TransitionChanged(1, "running", 1))
    assert causes.cause_of(3, "released", "web", "a").text == "web failed on a"
    assert causes.cause_of(3, "released", "web", "b").text == "ann asked to clean up"


@pytest.mark.parametrize(
    ("own", "rival", "is_taken"),
    [
        (["0.0.0.0"], "127.0.0.53", True),
        (["192.0.2.100"], "0.0.0.0", True),
        (["::"], "127.0.0.53", True),
        (["127.0.0.1", "192.0.2.100"], "127.0.0.53", False),
        (["::", "192.0.2.100"], "127.0.0.53", False),
    ],
)
def test_resolver_on_the_standby_is_an_obstacle_only_if_its_socket_is_in_the_way(
    own: list[str], rival: str, is_taken: bool
) -> None:
    rivals = [Listener(53, "udp", rival), Listener(123, "udp", "::")]
    found = list(listener_faults([Listener(53, "udp", address) for address in own], rivals, "beta"))
    assert ["UDP port 53 is in use on beta" in each.sentence() for each in found] == [True] * is_taken


def test_udp_port_of_a_running_service_is_found_although_no_file_names_it(tmp_path: Path) -> None:
    (tmp_path / "pid").write_text(f"{os.getpid()}\n")
    resource = ResourceUnderTest("dns", ("ocf", "site", "dns"), {"pidfile": str(tmp_path / "pid")})
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address := f"127.53.{os.getpid() // 256 % 256}.{os.getpid() % 256}", 5301))
        sockets = ListeningSockets()
        assert Listener(5301, "udp", address) in sockets.of_resource(resource, is_unit=False)
        assert Listener(5301, "udp", address) in sockets.of_host()


@pytest.mark.parametrize(("port", "is_reported"), [(3306, True), (40_000, False)])
def test_server_is_seen_despite_a_wide_local_port_range(port: int, is_reported: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listening_sockets, "read_beginning", lambda _path: b"1024 65535")
    sockets = ListeningSockets()
    sockets.by_inode = {"0": Listener(port, "tcp", "::")}
    assert bool(sockets.of_host()) is is_reported


@pytest.mark.parametrize("was_running", [False, True])
def test_port_is_not_in_use_because_the_service_itself_had_it_at_the_last_test(was_running: bool) -> None:
    tested = ResourceResult("", ports=(PortResult(80, is_taken=True),), was_running=was_running)
    assert bool([*unbindable_port_faults(tested, tested, "beta", set())]) is not was_running


def test_port_is_found_through_the_default_pid_file_and_a_wrapper(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listening_sockets, "PID_FILE_FOLDERS", (str(tmp_path),))
    (tmp_path / "anything_dns.pid").write_text(f"{os.getpid()}\n")
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address := f"127.54.{os.getpid() // 256 % 256}.{os.getpid() % 256}", 5301))
        child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[server.fileno()])
    with child:
        found = ListeningSockets().of_resource(ResourceUnderTest("dns", ("ocf", "heartbeat", "anything"), {}), is_unit=False)
    assert Listener(5301, "udp", address) in found


def test_large_change_names_the_new_objects_without_their_settings() -> None:
    changes = [
        f"primitive web (systemd:nginx) was added: {'start timeout=100s, ' * 9}",
        "clone webs was added",
        "group g: priority=1",
    ]
    text = describe_entry(Entry("a", 1, 0, "configuration", {"user": "ann", "client": "crm", "changes": changes}))
    assert text == "ann changed the configuration on a with crm: added web (systemd:nginx), webs; group g: priority=1"


@pytest.mark.parametrize(("text", "at_s"), [("Mon Feb  2 00:01:50 1970", 32 * 86_400 + 110), ("", 0), ("a b c d e", 0)])
def test_time_of_the_last_change_is_read_as_utc(text: str, at_s: int) -> None:
    assert Facts({"last_change": text}).last_change_s == at_s
