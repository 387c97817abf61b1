"""Tests for deriving failovers and outages from the entries of two nodes that were partitioned."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base import exit_reasons
from standfast.history.failover_list import count_incidents, downtime_of_addresses, failovers
from standfast.history.history_entries import Entry
from standfast.history.history_text import describe_entry, without_duplicates
from standfast.history.outage_record import OutageRecord

S = 1_000_000
VIP = {"resource": "vip", "address": "10.0.0.9"}
LOST = {"cause": "node-lost", "unserved_ms": 500.0, "phases": [["served", 500.0]]}


def record(*said: tuple[float, str, str, dict[str, Any]]) -> tuple[Entry, ...]:
    """Build history entries from tuples of (second, node, kind, facts), given in chronological order."""
    return tuple(Entry(node, number, int(at_s * S), kind, facts) for number, (at_s, node, kind, facts) in enumerate(said, 1))


def view(*members: str, left: tuple[str, ...] = ()) -> dict[str, Any]:
    return {"members": members, "joined": [], "left": left, "quorate": True, "reason": ""}


BEGINNING = ((0.0, "a", "view", view("a", "b")), (1.0, "a", "taken", VIP))
CUT = (
    (10.0, "a", "view", view("a", left=("b",))),
    (10.1, "b", "view", view("b", left=("a",))),
    (10.5, "b", "taken", {**VIP, **LOST, "from": "a"}),
)


def test_partition_causes_no_downtime_if_the_active_node_keeps_serving_the_ip() -> None:
    given_way = {
        "resource": "vip",
        "operation": "monitor",
        "rc": 190,
        "reason": f"{exit_reasons.describe_suspended_address('10.0.0.9')}: a holds it too",
    }
    together = {**view("a", "b"), "joined": ("b",)}
    entries = record(*BEGINNING, *CUT, (30.0, "b", "failed", given_way), (31.0, "a", "view", together))
    assert [(f.cause, f.source, f.target, f.unserved_ms) for f in failovers(entries)] == [
        ("parted", "a", "b", 0.0),
        ("healed", "b", "a", 0.0),
    ]
    (item,) = downtime_of_addresses(entries, 0, 40 * S)
    assert (item.availability_percent, item.down_us) == (100.0, 0)
    told = [describe_entry(entry) for entry in without_duplicates(entries)]
    assert "a and b can reach each other again; members now: a, b" in told
    assert "b also started vip (10.0.0.9): it could not reach a, which kept serving it" in told
    assert "vip (10.0.0.9) is served by a alone again: b has released it, because both had it when the split healed" in told


def test_deleted_resource_accumulates_no_downtime() -> None:
    removed = {"user": "root", "client": "crm", "changes": ["primitive vip was removed"]}
    again = {**VIP, "from": "a", "cause": "moved", "unserved_ms": 19_900.0, "phases": [["served", 19_900.0]]}
    deleted = (*BEGINNING, (10.0, "a", "released", VIP), (10.1, "a", "configuration", removed))
    (item,) = downtime_of_addresses(record(*deleted), 0, 30 * S)
    assert (item.availability_percent, item.down_us) == (100.0, 0)
    entries = record(*deleted, (30.0, "a", "taken", again), (40.0, "a", "released", VIP), (41.0, "b", "taken", VIP))
    assert [(f.source, f.target, f.unserved_ms) for f in failovers(entries)] == [("a", "b", 1000.0)], "the next move counts"


def test_failover_counts_as_an_outage_if_the_isolated_node_released_the_ip() -> None:
    given_up = {"resource": "vip", "operation": "monitor", "rc": 1, "reason": "interface eth0 has no carrier"}
    entries = record(*BEGINNING, (9.9, "a", "failed", given_up), *CUT)
    assert [(f.cause, f.unserved_ms) for f in failovers(entries)] == [("node-lost", 500.0)]


def test_takeover_from_a_fenced_host_counts_as_an_outage() -> None:
    """Fencing erases the host's status, so the node that starts the address does not know the previous holder."""
    fenced = {"node": "a", "operation": "reboot", "state": "success", "delegate": "b", "client": "crmd"}
    loss = (10.0, "b", "view", view("b", left=("a",)))
    entries = record(*BEGINNING, loss, (13.0, "b", "fencing", fenced), (13.5, "b", "taken", VIP))
    assert [(f.cause, f.source, f.target, f.unserved_ms) for f in failovers(entries)] == [("node-lost", "a", "b", 3500.0)]
    assert (
        describe_entry(without_duplicates(entries)[-1])
        == "b took over vip (10.0.0.9) from a, which was lost: not served for 3.50 s"
    )
    both = (loss, (10.1, "a", "view", view("a", left=("b",))), (13.0, "b", "fencing", fenced))
    entries = record(*BEGINNING, *both, (13.5, "b", "taken", {**VIP, **LOST, "from": "a"}))
    assert [(f.cause, f.unserved_ms) for f in failovers(entries)] == [("node-lost", 500.0)]


@pytest.mark.parametrize(
    ("silent_ms", "unserved_ms", "began"),
    [
        ({"a": 30_000}, 33_500.0, "from the last heartbeat of a"),
        ({"c": 30_000}, 3500.0, "from the view without a"),
        ("...", 3500.0, "from the view without a"),
    ],
)
def test_outage_duration_includes_the_recorded_time_to_detect_the_node_failure(
    silent_ms: object, unserved_ms: float, began: str
) -> None:
    loss = (40.0, "b", "view", {**view("b", left=("a",)), "silent_ms": silent_ms})
    fencing = (43.0, "b", "fencing", {"node": "a", "operation": "reboot", "state": "success"})

    (failover,) = failovers(record(*BEGINNING, loss, fencing, (43.5, "b", "taken", VIP)))

    assert failover.unserved_ms == unserved_ms
    assert failover.entry.facts["basis"].startswith(began)


def test_outage_is_timed_from_the_release_on_one_node_to_the_start_on_another() -> None:
    """b releases the address while the partition heals, and a starts it afterwards. Neither node sees the whole outage."""
    let_go = {"resource": "vip", "code": "ip.suspended", "severity": "error", "text": "vip: it was held here unseen"}
    entries = record(
        *BEGINNING,
        (9.0, "a", "report", let_go),
        *CUT,
        (30.0, "b", "report", let_go),
        (30.1, "a", "view", {**view("a", "b"), "joined": ("b",)}),
        (30.2, "b", "released", {"resource": "vip"}),
        (32.5, "a", "taken", {**VIP, "cause": "started"}),
    )
    last = failovers(entries)[-1]
    assert (last.cause, last.source, last.target, last.unserved_ms) == ("healed", "b", "a", 2500.0)
    assert describe_entry(last.entry).endswith("from b, which had released it when the split healed: not served for 2.50 s")
    assert "by the clocks of both" in last.entry.facts["basis"]


def test_clean_node_stop_soon_after_a_partition_heals_is_recorded_as_a_planned_move() -> None:
    entries = record(
        *BEGINNING,
        (10.0, "a", "view", view("a", left=("b",))),
        (30.0, "a", "view", {**view("a", "b"), "joined": ("b",)}),
        (33.0, "a", "released", VIP),
        (33.1, "b", "taken", {**VIP, "cause": "started"}),
        (33.5, "a", "ended", {"reason": "it was stopped"}),
    )
    assert [(f.cause, f.source, f.target) for f in failovers(entries)] == [("moved", "a", "b")]


def test_one_pulled_cable_is_one_incident_however_many_services_move() -> None:
    web = (11.0, "b", "taken", {"resource": "web", **LOST, "from": "a"})
    healed = (30.0, "b", "released", VIP)
    later = (90.0, "b", "taken", {**VIP, "from": "a", "cause": "moved", "unserved_ms": 50.0})
    found = failovers(record(*BEGINNING, *CUT, web, healed, later))
    assert (len(found), count_incidents(found[:3]), count_incidents(found)) == (4, 1, 2)


def test_node_that_briefly_retakes_the_failover_ip_after_a_pause_adds_no_downtime() -> None:
    lost = {"resource": "vip", "code": "ip.lost", "severity": "error", "text": "vip: this node was paused for 9 s"}
    again = {**VIP, "cause": "failed", "from": "a", "unserved_ms": 280.0}
    entries = record(
        *BEGINNING,
        (10.5, "b", "taken", {**VIP, **LOST, "from": "a"}),
        (20.0, "a", "report", lost),
        (20.3, "a", "taken", again),
        (20.33, "a", "released", {"resource": "vip"}),
    )
    assert [(f.cause, f.target, f.unserved_ms) for f in failovers(entries)] == [
        ("node-lost", "b", 500.0),
        ("parted", "a", 0.0),
        ("healed", "b", 0.0),
    ]


def test_ongoing_outage_counts_as_downtime_before_any_takeover() -> None:
    failed = {"resource": "vip", "operation": "monitor", "rc": 1, "reason": "no carrier"}
    for last in ((10.0, "a", "failed", failed), (10.0, "b", "view", view("b", left=("a",)))):
        (item,) = downtime_of_addresses(record(*BEGINNING, last), 0, 70 * S)
        assert (item.unplanned_s, item.down_us) == (60.0, 10 * S)
    (item,) = downtime_of_addresses(record(*BEGINNING, (10.0, "a", "released", {"resource": "vip"})), 0, 70 * S)
    assert item.unplanned_s == 0, "somebody has stopped it"


def test_clone_instance_starts_and_stops_are_not_counted_as_moves() -> None:
    web = {"resource": "web", "cause": "started"}
    entries = record((1, "a", "taken", web), (2, "b", "taken", web), (3, "b", "released", web), (4, "b", "taken", web))
    assert failovers(entries) == ()
    assert OutageRecord(entries).entries == entries


def test_history_entries_with_values_of_the_wrong_type_are_replayed_without_error() -> None:
    entries = record(
        (1, "a", "view", {"left": 3}), (2, "a", "taken", {"resource": ["x"]}), (3, "a", "taken", {"resource": "x", "from": 7})
    )
    assert len(OutageRecord(entries).entries) == 3


def test_restarted_node_is_no_longer_listed_as_running_its_former_resource() -> None:
    entries = record(*BEGINNING, *CUT, (40, "a", "begun", {}), (50, "b", "released", {"resource": "vip"}))
    assert OutageRecord(entries).holders() == {"vip": []}


def test_move_whose_start_fails_is_recorded_as_a_failure() -> None:
    failed = {"resource": "vip", "operation": "start", "rc": 5, "reason": "there is no interface ens192"}
    entries = record(*BEGINNING, (10.0, "a", "released", VIP), (10.1, "a", "failed", failed), (40.0, "b", "taken", VIP))
    assert [(f.cause, f.source, f.unserved_ms) for f in failovers(entries)] == [("failed", "a", 30_000.0)]


def test_restarting_one_clone_instance_is_not_an_outage() -> None:
    """The host of the other instance was absent briefly, but that instance kept running."""
    db = {"resource": "db", "cause": "started"}
    together = {**view("a", "b"), "joined": ("a",)}
    back = record(
        (1.0, "a", "taken", db),
        (1.1, "b", "taken", db),
        (9.0, "a", "view", together),
        (9.1, "a", "begun", {}),
        (10.0, "b", "released", db),
        (38.0, "b", "taken", db),
    )
    assert failovers(back) == ()


@pytest.mark.parametrize("own", [{"cause": "started"}, {"cause": "failed", "from": "a", "unserved_ms": 71.0}])
def test_outage_counts_from_the_first_failure_even_if_the_new_holder_was_absent_then(own: dict[str, Any]) -> None:
    failed_start = {**VIP, "operation": "start", "rc": 1}
    entries = record(
        *BEGINNING,
        (4.0, "a", "view", view("a", left=("b",))),
        (4.1, "b", "view", view("b", left=("a",))),
        (10.0, "a", "failed", {**VIP, "operation": "monitor", "rc": 7}),
        (10.2, "a", "failed", failed_start),
        (29.0, "b", "view", {**view("a", "b"), "joined": ("a",)}),
        (29.9, "a", "failed", failed_start),
        (30.0, "b", "taken", {**VIP, **own}),
    )
    assert [(f.cause, f.source, f.unserved_ms) for f in failovers(entries)] == [("failed", "a", 20_000.0)]


@pytest.mark.parametrize("new_holder", ["a", "b"])
def test_outage_counts_from_the_loss_of_a_host_if_the_service_starts_only_after_its_reboot(new_holder: str) -> None:
    entries = record(
        *BEGINNING,
        (10.0, "b", "view", view("b", left=("a",))),
        (68.0, "a", "begun", {}),
        (69.0, "b", "view", {**view("a", "b"), "joined": ("a",)}),
        (70.0, new_holder, "taken", {**VIP, "cause": "started"}),
    )
    assert [(f.cause, f.source, f.unserved_ms) for f in failovers(entries)] == [("node-lost", "a", 60_000.0)]


def test_wrong_clock_does_not_lengthen_an_outage_that_one_node_has_seen_whole() -> None:
    taken = {**VIP, "cause": "moved", "from": "a", "unserved_ms": 50.0}
    (failover,) = failovers(record(*BEGINNING, (10.0, "a", "released", VIP), (70.0, "b", "taken", taken)))
    assert failover.unserved_ms == 50.0


def test_requested_restart_is_planned_downtime_but_no_failover() -> None:
    entries = record(*BEGINNING, (10.0, "a", "released", VIP), (12.0, "a", "taken", VIP))
    assert failovers(entries) == ()
    assert downtime_of_addresses(entries, 0, 20 * S)[0].planned_s == 2.0


@pytest.mark.parametrize(
    ("end", "cause"),
    [
        (("a", "demoted", {"resource": "db"}), "moved"),
        (("a", "failed", {"resource": "db", "operation": "monitor", "rc": 7}), "failed"),
        (("b", "view", view("b", left=("a",))), "node-lost"),
        (("b", "released", {"resource": "db"}), None),
    ],
)
def test_database_is_down_while_it_has_no_primary(end: tuple[str, str, dict[str, Any]], cause: str | None) -> None:
    db = {"resource": "db"}
    entries = record((1.0, "a", "promoted", db), (10.0, *end), (14.0, "b", "promoted", db))
    assert [(f.cause, f.source, f.unserved_ms) for f in failovers(entries)] == ([(cause, "a", 4000.0)] if cause else [])


def test_address_that_was_released_long_before_the_takeover_was_not_served_all_along() -> None:
    """A patient cluster takes over more than five seconds after the cable was pulled."""
    no_carrier = {"resource": "vip", "operation": "monitor", "rc": 1, "reason": "interface eth0 has no carrier"}
    taken = (10.5, "b", "taken", {**VIP, **LOST, "from": "a", "unserved_ms": 6000.0})
    entries = record(*BEGINNING, (4.5, "a", "failed", no_carrier), *CUT[:2], taken)
    assert [(f.cause, f.unserved_ms) for f in failovers(entries)] == [("node-lost", 6000.0)]


def test_start_after_a_power_cut_of_all_hosts_is_no_split_brain() -> None:
    together = {**view("a", "b"), "joined": ("a", "b")}
    boots = ((100.0, "a", "begun", {}), (101.0, "b", "begun", {}), (102.0, "b", "view", together))
    entries = record(*BEGINNING, *boots, (103.0, "b", "taken", {**VIP, "cause": "started"}))
    assert [each.cause for each in failovers(entries)] == ["node-lost"]
    assert OutageRecord(entries).holders() == {"vip": ["b"]}
