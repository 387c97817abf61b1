"""A service stops or moves for a dark link only if another node would do better."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen, Trace
from tests.sim.runs.written_day import play_day, trace_without_findings

pytestmark = pytest.mark.slow

PAIR = "nodes=2 two_node=yes"


def trace_of(day: str) -> Trace:
    return play_day(day).world.recorder.trace


def changes(trace: Trace, since_s: float) -> list[tuple[str, str, str]]:
    calls = (call for call in trace.entries(Seen.CALL) if call.begin_s >= since_s)
    return [(call.node, call.subject, call.action) for call in calls if call.action in ("start", "stop", "promote", "demote")]


@pytest.mark.parametrize("last", [1, 2, 3])
def test_reboot_of_the_clients_switch_changes_nothing(last: int) -> None:
    ports = "; ".join(f"at 8s carrier {node} off until {20 if node == last else 18}s carrier {node} on" for node in (1, 2, 3))
    trace = trace_of(f"nodes=3 fencing=yes parts=second-switch resources=vip+app+db; {ports}; safety 30s")
    assert changes(trace, 8) == []


def test_standby_whose_link_returns_first_takes_over_after_one_timeout() -> None:
    ports = "at 6s carrier 1 off; at 6s carrier 2 off until 16s carrier 2 on"
    trace = trace_without_findings(f"{PAIR} resources=vip+db clients=1 parts=direct-cable; {ports}; safety 24s")
    (takeover,) = trace.entries(Seen.ADDRESS, node="n2")
    assert 21 < takeover.begin_s < 22


def test_database_follows_its_address_away_from_a_pulled_cable() -> None:
    trace = trace_of("nodes=3 parts=second-switch resources=vip+app+db; at 8s cast app; at 8s carrier A off; safety 20s")
    started = [(node, action) for node, subject, action in changes(trace, 8) if subject == "app"]
    assert [action for _, action in started] == ["stop", "start"]
    assert started[0][0] != started[1][0]


def test_database_leaves_a_dark_node_once_a_replica_has_started_elsewhere() -> None:
    faults = "at 5s standby 1 2 on; at 6s carrier 1 off; at 16s standby 1 2 off"
    trace = trace_of(f"{PAIR} parts=direct-cable resources=vip+app+db; {faults}; safety 22s")
    assert ("n2", "db", "promote") in changes(trace, 16)


@pytest.mark.parametrize("fault", ["power", "stop"])
def test_direct_cable_that_goes_dark_with_the_standby_stops_nothing(fault: str) -> None:
    trace = trace_of(f"{PAIR} parts=direct-cable resources=vip+rep+app+grouped; at 6s cast app; at 6s {fault} B; safety 25s")
    assert [change for change in changes(trace, 6) if change[1] == "app"] == []


def test_standby_starts_everything_although_the_direct_cable_has_gone_dark_with_the_holder() -> None:
    trace = trace_of(f"{PAIR} parts=direct-cable resources=vip+rep+app+grouped; at 6s cast app; at 6s power A; safety 13s")
    assert [action for _, subject, action in changes(trace, 6) if subject == "app"] == ["start"]


@pytest.mark.parametrize("holder", [1, 2])
def test_third_vote_goes_to_the_node_that_reaches_the_clients(holder: int) -> None:
    day = f"nodes=2 qnetd=yes parts=management-network resources=vip; at 4s move 1 {holder}; at 8s carrier {holder} off"
    machines = play_day(f"{day}; safety 14s").world.machines
    assert [node for node, machine in machines.items() if machine.kernel.held] == [3 - holder]


@pytest.mark.parametrize("quorum", ["qnetd=yes", "two_node=yes"])
def test_reboot_of_the_only_switch_fences_nobody_through_the_management_network(quorum: str) -> None:
    trace = trace_of(f"""nodes=2 {quorum} fencing=yes parts=management-network resources=vip+app; at 6s cast app
        at 6s carrier A off until 20s carrier A on; at 6s carrier B off until 22s carrier B on; safety 26s""")
    assert not trace.entries(Seen.FENCING)
    assert changes(trace, 6) == []


@pytest.mark.parametrize("unplugged", [1, 2])
def test_node_with_a_pulled_cable_loses_the_fencing_race_despite_its_management_network(unplugged: int) -> None:
    trace = trace_of(f"{PAIR} fencing=yes parts=management-network resources=vip+app; at 6s carrier {unplugged} off; safety 22s")
    assert [fencing.node for fencing in trace.entries(Seen.FENCING)] == [f"n{unplugged}"]
