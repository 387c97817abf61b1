"""Outages whose holder was out of contact with the node that served next. The entries are those of simulated days."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.history.failover_list import failovers
from standfast.history.history_text import format_downtime
from tests.unit.history.test_served_where import BEGINNING, LOST, VIP, record, view

Said = tuple[float, str, str, dict[str, Any]]
STARTED = {**VIP, "cause": "started"}


def loss(at_s: float, node: str, of: str, *, quorate: bool = True) -> Said:
    return at_s, node, "view", {**view(node, left=(of,)), "quorate": quorate, "silent_ms": {of: 5000}}


def boot(at_s: float, node: str) -> tuple[Said, Said]:
    return (at_s, node, "begun", {}), (at_s, node, "view", view(node))


def fencing(at_s: float, node: str, of: str) -> Said:
    return at_s, node, "fencing", {"node": of, "operation": "reboot", "state": "success"}


def last_outage(*said: Said) -> tuple[str, str, str]:
    last = failovers(record(*BEGINNING, *said))[-1]
    return last.source, last.cause, format_downtime(last)


def test_time_in_which_the_successor_served_is_no_part_of_the_outage_of_the_returning_holder() -> None:
    assert last_outage(
        (2.0, "b", "view", view("a", "b")),
        loss(10, "a", "b", quorate=False),
        loss(10, "b", "a"),
        (10.1, "b", "taken", {**VIP, **LOST, "from": "a"}),
        (10.2, "a", "released", VIP),
        (34.0, "b", "view", {**view("b"), "quorate": False}),
        (34.0, "b", "released", VIP),
        (40.0, "a", "taken", {**VIP, "from": "a", "cause": "moved", "unserved_ms": 29_800.0}),
    ) == ("b", "no-quorum", "6.00 s")


def test_holder_that_dies_behind_a_split_gives_a_range_from_its_last_heartbeat_to_its_boot() -> None:
    split = loss(10, "a", "b"), loss(10, "b", "a"), fencing(11, "a", "b")
    assert last_outage(*split, *boot(30, "a"), (50.0, "a", "taken", STARTED)) == ("a", "node-lost", "20 s to 45 s")


def test_successor_that_dies_unheard_gives_a_range_from_its_start_to_its_fencing() -> None:
    assert last_outage(
        loss(10, "a", "b", quorate=False),
        loss(10, "b", "a"),
        (10.1, "a", "released", VIP),
        fencing(12, "b", "a"),
        (12.0, "b", "taken", {**VIP, **LOST, "from": "a"}),
        *boot(30, "a"),
        fencing(50, "a", "b"),
        (52.0, "a", "taken", STARTED),
    ) == ("b", "node-lost", "2.00 s to 40 s")


@pytest.mark.parametrize("is_fenced", [False, True])
def test_days_of_service_behind_a_split_are_not_counted_as_a_possible_outage(is_fenced: bool) -> None:
    fenced = [fencing(900_020, "b", "a")] * is_fenced
    later = *boot(900_000, "b"), *fenced, (900_021.0, "b", "taken", STARTED)
    assert last_outage(loss(10, "a", "b"), loss(10, "b", "a"), *later) == ("a", "node-lost", "at least 21 s")


@pytest.mark.parametrize(
    "before",
    [
        ((18.0, "a", "begun", {}), (18.0, "a", "view", {**view("a"), "quorate": False})),
        (loss(17, "a", "b", quorate=False), (18.0, "a", "view", view("a", "b"))),
    ],
    ids=["boot", "regained"],
)
def test_move_soon_after_a_time_without_quorum_is_planned(before: tuple[Said, ...]) -> None:
    moved = {**VIP, "from": "a", "cause": "moved", "unserved_ms": 500.0}
    assert last_outage(*before, (20.0, "a", "released", VIP), (20.5, "b", "taken", moved))[1] == "moved"


def test_service_that_failed_while_its_successor_was_away_counts_from_its_last_good_monitor() -> None:
    failure = {"resource": "dns", "operation": "monitor", "interval_ms": 10_000, "rc": 7}
    started = {"resource": "dns", "cause": "started"}
    said = (2.0, "a", "taken", started), (30.0, "a", "failed", failure), (60.0, "b", "taken", started)
    assert last_outage(*said) == ("a", "failed", "30 s to 40 s")


def test_outage_counts_from_a_loss_of_the_carrier_that_the_cluster_was_riding_out() -> None:
    blip = 10.0, "a", "report", {"code": "ip.blip", "severity": "warning", "text": "eth0 has lost its carrier"}
    stop = loss(15, "a", "b", quorate=False), (15.0, "a", "released", VIP)
    assert last_outage(blip, *stop, (35.0, "a", "taken", STARTED)) == ("a", "no-quorum", "20 s to 25 s")
