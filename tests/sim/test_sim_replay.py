"""Tests `crm history replay`: which fault it infers from the history, and how a configuration change alters the outcome."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.report import Refused
from standfast.history.failover_list import failovers
from standfast.history.history_entries import Entry
from standfast.lab.engine_clusters import COROSYNC_CONF, CRM
from standfast.shell.failover_replay import replay_failover
from standfast.sim.rehearsal import reconstruct_failover
from standfast.tools.rehearse import _parse_cib

ONE, TWO = "test-node-1", "test-node-2"
CONFIGURATION = f"node 2886729738: {ONE}\nnode 2886729748: {TWO}\n{CRM}"
IP = {"resource": "ha-vip", "address": "172.16.0.100"}


def entry(node: str, at_s: float, kind: str, /, **facts: Any) -> Entry:
    return Entry(node, int(at_s * 1e6), int(at_s * 1e6), kind, facts)


def alone(node: str, at_s: float) -> Entry:
    return entry(node, at_s, "view", members=[node], joined=[], left=[ONE if node == TWO else TWO], quorate=True)


def history(cause: str, *more: Entry, served_ms: float = 25.0) -> list[Entry]:
    """Return the history of a failover from the second node to the first. A fresh cluster would start on the first node."""
    facts: dict[str, Any] = {**IP, "from": TWO, "cause": cause, "unserved_ms": 375 + served_ms}
    facts["phases"] = [["noticed", 375.0], ["served", served_ms]]
    found = [entry(TWO, 10, "taken", **IP, cause="started"), entry(ONE, 100.375 + served_ms / 1000, "taken", **facts), *more]
    return sorted(found, key=lambda each: each.at_us)


CUT_OFF = history("node-lost", alone(ONE, 100.38), alone(TWO, 100.39), entry(TWO, 100.5, "released", resource="ha-vip"))
PARTED = history("node-lost", alone(ONE, 100.38), alone(TWO, 100.39))
DEAD = history("node-lost", alone(ONE, 100.38), entry(TWO, 300, "begun"))


def played(entries: list[Entry], change: str) -> tuple[str, list[dict[str, Any]]]:
    root = _parse_cib(CONFIGURATION.encode(), "cib.crm")
    text, plain = replay_failover(COROSYNC_CONF, root, entries, failovers(entries)[-1], change)
    return text, [next(iter(play["services"]), {}) for play in plain["plays"]]


@pytest.mark.parametrize(
    ("entries", "key"),
    [
        (CUT_OFF, f"isolate:{TWO}"),
        (PARTED, f"pair:{TWO}:{ONE}"),
        (DEAD, f"power:{TWO}"),
        (history("node-lost", alone(ONE, 100.38), alone(TWO, 112)), f"freeze:{TWO}"),
        (history("failed"), "start:ha-vip"),
    ],
)
def test_replay_infers_the_fault_from_the_lost_nodes_own_history(entries: list[Entry], key: str) -> None:
    fault = reconstruct_failover(entries, failovers(entries)[-1]).fault
    assert fault is not None
    assert fault.key == key


@pytest.mark.slow
@pytest.mark.parametrize(("change", "least_s", "most_s"), [("timeout=3s", 2.8, 4), ("fencing=8s", 13, 14)])
def test_replay_shows_how_much_a_longer_timeout_or_fencing_lengthens_the_outage(
    change: str, least_s: float, most_s: float
) -> None:
    """Fencing makes the cluster patient, so a lost node is given 5.6 s to come back before the device begins."""
    _, (was, changed) = played(DEAD, change)
    assert (was["before"], was["after"], changed["after"]) == ((TWO,), (ONE,), (ONE,))
    assert 0.2e6 < was["away_us"] < 0.6e6
    assert least_s * 1e6 < changed["away_us"] < most_s * 1e6


@pytest.mark.slow
def test_replay_counts_a_service_on_an_isolated_host_as_unavailable() -> None:
    """Otherwise a longer timeout would seem to shorten the outage, because the isolated host runs the service for longer."""
    service = "primitive web ocf:heartbeat:Dummy\ncolocation with inf: web ha-vip\n"
    root = _parse_cib((CONFIGURATION + service).encode(), "cib.crm")
    _, plain = replay_failover(COROSYNC_CONF, root, CUT_OFF, failovers(CUT_OFF)[-1], "timeout=3s")
    was, changed = ({each["service"]: each["away_us"] for each in play["services"]} for play in plain["plays"])
    assert was["web"] >= was["ha-vip"] > 0.2e6
    assert changed["web"] >= changed["ha-vip"] > 2.8e6


@pytest.mark.slow
@pytest.mark.parametrize("change", ["third-vote", "fencing"])
def test_replay_shows_that_fencing_or_a_third_vote_prevents_the_recorded_split_brain(change: str) -> None:
    text, (was, changed) = played(PARTED, change)
    assert was["twice"] == (ONE, TWO)
    assert not changed.get("twice")
    assert text.count("split brain") == 1


@pytest.mark.slow
def test_replay_counts_the_address_of_a_stalled_host_as_served_until_its_lifetime_ends() -> None:
    text, (was,) = played(history("node-lost", alone(ONE, 100.38), alone(TWO, 109), served_ms=1600), "")
    assert (was["after"], was["twice"], was["away_us"] < 500_000) == ((ONE,), (), True)
    assert f"the processes of {TWO} stall" in text
    assert "served while the kernel has it" in text


@pytest.mark.slow
def test_replay_counts_a_service_on_a_stalled_host_as_unavailable() -> None:
    entries = history("node-lost", alone(ONE, 100.38), alone(TWO, 109), served_ms=1600)
    root = _parse_cib(f"{CONFIGURATION}\nprimitive web Dummy\ngroup shop ha-vip web\n".encode(), "cib.crm")
    _, plain = replay_failover(COROSYNC_CONF, root, entries, failovers(entries)[-1], "")
    (web,) = (each for each in plain["plays"][0]["services"] if each["service"] == "web")
    assert web["away_us"] > 1_500_000


@pytest.mark.slow
def test_replay_warns_if_the_simulated_outage_differs_greatly_from_the_recorded_one() -> None:
    text, _ = played(history("node-lost", alone(ONE, 100.38), entry(TWO, 300, "begun"), served_ms=9000), "")
    assert "far from the recorded time" in text


@pytest.mark.slow
def test_replay_of_a_planned_move_has_an_outage_below_100_ms() -> None:
    _, (was,) = played(history("moved"), "")
    assert (was["before"], was["after"], was["away_us"] < 100_000) == ((TWO,), (ONE,), True)


@pytest.mark.parametrize("change", ["luck", "timeout", "timeout=0", "timeout=soon", "timeout=2h", "third-vote=1s"])
def test_replay_rejects_an_unknown_or_malformed_configuration_change(change: str) -> None:
    with pytest.raises(Refused, match="not a change that can be replayed"):
        played(DEAD, change)


def fenced_history(silent_ms: int, *more: Entry) -> list[Entry]:
    """The second node falls silent at 100 s and is fenced. Its status is erased then, so the starts record no outage."""
    lost_s = 100 + silent_ms / 1000
    fencing = {"node": TWO, "operation": "reboot"}
    found = [
        entry(TWO, 10, "taken", **IP, cause="started"),
        entry(TWO, 11, "taken", resource="web", cause="started"),
        entry(TWO, 12, "taken", resource="mail", cause="started"),
        entry(ONE, lost_s, "view", members=[ONE], joined=[], left=[TWO], quorate=True, silent_ms={TWO: silent_ms}),
        entry(ONE, lost_s + 2, "fencing", **fencing, state="pending"),
        entry(ONE, lost_s + 6, "fencing", **fencing, state="success"),
        entry(ONE, lost_s + 6.1, "taken", resource="web", cause="started"),
        entry(ONE, lost_s + 6.2, "taken", **IP, cause="started"),
        *more,
    ]
    return sorted(found, key=lambda each: each.at_us)


def test_replay_starts_with_resources_where_they_ran_before_the_node_was_fenced() -> None:
    entries = fenced_history(375)
    record = reconstruct_failover(entries, failovers(entries)[-1])
    assert record.places == {"ha-vip": TWO, "web": TWO, "mail": TWO}
    assert record.fencing_ms == 4000


@pytest.mark.parametrize("silent_ms", [375, 3000])
def test_replay_infers_that_a_fenced_node_was_isolated_regardless_of_the_failure_timeout(silent_ms: int) -> None:
    entries = fenced_history(silent_ms, alone(TWO, 100.01 + silent_ms / 1000))
    fault = reconstruct_failover(entries, failovers(entries)[-1]).fault
    assert fault is not None
    assert fault.key == f"isolate:{TWO}"
