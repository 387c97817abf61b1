"""The table "Who has the newest data", for a pair whose third vote is Neutron."""

from __future__ import annotations

import copy

import pytest

from standfast.engine.embedded.witness_memory import WITNESS_NOTE_FILE
from tests.sim.old_data_rig import FAILOVER_MS, A, B, DataPair

ON_A, ON_B, NOBODY = ([A], [A]), ([B], [B]), ([], [])
BOOT_MS = 22_000
"""A host that boots alone waits until a vote of its peer would have expired."""
STALE_LOCK_MS = 18_000

pytestmark = pytest.mark.slow


def pair_whose_replica_has_missed_data() -> DataPair:
    pair = DataPair("neutron")
    pair.play(f"power {B}", FAILOVER_MS, f"power {A}", 1000)
    return pair


def test_replica_takes_over_and_the_former_primary_then_waits_after_a_lone_boot() -> None:
    pair = DataPair("neutron")
    pair.play(f"power {A}", FAILOVER_MS)
    assert pair.serving() == ON_B
    pair.play(f"power {A}", f"power {B}", f"start {A}")
    pair.assert_nothing_serves_for(STALE_LOCK_MS + BOOT_MS)
    assert pair.copies(A).doubt == "missed"


@pytest.mark.thorough
def test_host_that_served_last_serves_again_after_a_lone_boot() -> None:
    pair = pair_whose_replica_has_missed_data()
    pair.play(f"start {A}", BOOT_MS)
    assert pair.serving() == ON_A


@pytest.mark.parametrize(
    ("event", "serving"), [(0, ON_B), pytest.param("neutron delete note", NOBODY, marks=pytest.mark.thorough)]
)
def test_after_both_died_together_either_may_start_unless_the_note_is_lost(event: str | int, serving: object) -> None:
    pair = DataPair("neutron")
    pair.play(1000, f"power {A} {B}", event, 1000, f"start {B}", BOOT_MS)
    assert pair.serving() == serving


@pytest.mark.thorough
def test_current_host_that_regains_quorum_without_its_peer_serves() -> None:
    pair = DataPair("neutron")
    pair.play(1000, "qnetd away", f"power {A}", FAILOVER_MS)
    assert pair.serving() == NOBODY
    pair.play("qnetd works", FAILOVER_MS)
    assert pair.serving() == ON_B


@pytest.mark.thorough
def test_host_whose_data_was_given_up_waits_after_each_lone_boot() -> None:
    pair = pair_whose_replica_has_missed_data()
    pair.play("neutron delete lock", f"start {B}", BOOT_MS)
    pair.accept_old_data(B)
    pair.play(FAILOVER_MS)
    assert pair.serving() == ON_B
    pair.play(f"power {B}", "neutron delete lock")
    for _ in range(2):
        pair.play(f"power {A}", 500, f"start {A}")
        pair.assert_nothing_serves_for(BOOT_MS)
        assert pair.copies(A).doubt == "missed"


@pytest.mark.parametrize(("is_damaged", "doubt"), [pytest.param(False, "missed", marks=pytest.mark.thorough), (True, "unknown")])
def test_record_that_neither_the_journal_nor_neutron_has_got_still_keeps_a_host_waiting(is_damaged: bool, doubt: str) -> None:
    pair = DataPair("neutron")
    pair.play(1000, "qnetd away")
    journal = pair.world.machines[B].disk
    before = copy.copy(journal.durable)
    pair.play(f"standby {A} {B} on", 4000, f"power {A} {B}", "qnetd works")
    journal.durable = before
    if is_damaged:
        pair.world.hosts[B].disk[WITNESS_NOTE_FILE] = b"damaged"
    pair.play(f"start {B}")
    pair.assert_nothing_serves_for(BOOT_MS)
    assert pair.copies(B).doubt == doubt
