"""Rule 3 around slow commands and unnoticed deaths: what the cluster could not do sooner is accepted, and nothing more."""

from __future__ import annotations

import pytest

from tests.checker.rules import Harm
from tests.checker.verdict import findings
from tests.checker.written_history import written_trace


def has_outage(setup: str, history: str, resource: str) -> bool:
    found = findings(written_trace(setup, history), 200)
    return any(each.claim.harm is Harm.OUTAGE and str(each.claim.role) == resource for each in found)


@pytest.mark.parametrize(("stop_s", "start_s", "is_reported"), [(54.99, 55.2, False), (53, 55.2, True), (54.99, 56.2, True)])
def test_cluster_may_act_on_a_slow_command_just_before_its_answer(stop_s: float, start_s: float, *, is_reported: bool) -> None:
    history = f"50-55 on n1 ban app n1; {stop_s} stop n1 app; {start_s} start n2 app"
    assert has_outage("trio app", history, "app") == is_reported


@pytest.mark.parametrize(("start_s", "is_reported"), [(52.2, False), (53.2, True)])
def test_move_for_a_command_that_is_not_answered_yet_has_the_usual_deadline(start_s: float, *, is_reported: bool) -> None:
    """From seed 28150018. Beside a slow disk, the cluster acts after 2 s, and the command gets no answer for 5 s."""
    history = f"50-55 on n1 ban app n1; 52 stop n1 app; {start_s} start n2 app"
    assert has_outage("trio app", history, "app") == is_reported


def test_replica_that_is_stopped_before_the_primarys_death_is_known_must_take_over() -> None:
    assert has_outage("witness serves_after_lone_boot db", "50- off n1; 55 stop n2 db; 55.2 start n2 db", "the primary of db")


@pytest.mark.parametrize(
    ("history", "is_reported"),
    [
        ("50- off n1", False),
        ("50-51 shutdown n1; 50 demote n1 db; 50.2 stop n1 db; 51- dead n1 manager; 51- dead n1 engine", True),
    ],
)
def test_replica_of_a_plain_pair_may_wait_only_for_a_primary_that_fell_silent(history: str, *, is_reported: bool) -> None:
    assert has_outage("init db", history, "the primary of db") == is_reported


@pytest.mark.parametrize(("setting", "fence_s", "is_reported"), [("n1", 83.5, False), ("n1", 84.5, True), ("n3", 83.5, True)])
def test_lost_node_is_fenced_after_its_delay_once_its_maintenance_ends(
    setting: str, fence_s: float, *, is_reported: bool
) -> None:
    history = f"""50- off n1; 49 on n2 maintenance {setting}; 80 undo n2 maintenance {setting}
        ; {fence_s} fence n1; {fence_s + 0.1} start n2 app"""
    assert has_outage("trio has_fencing fencing_delay_s=3 app", history, "app") == is_reported


@pytest.mark.parametrize(("drop_s", "add_s", "is_reported"), [(55, 55.5, False), (55, 56, True), (54, 55.5, True)])
def test_fast_address_moves_once_a_dead_manager_is_given_up(drop_s: float, add_s: float, *, is_reported: bool) -> None:
    history = f"50-70 dead n1 manager; {drop_s} drop n1 vip; {add_s} add n2 vip"
    assert has_outage("trio silence_s=0 timeout_s=1.5 vip", history, "vip") == is_reported


@pytest.mark.parametrize(("start_s", "is_reported"), [(80.4, False), (90, True)])
def test_requested_move_has_the_deadline_of_a_repair_once_its_target_is_back(start_s: float, *, is_reported: bool) -> None:
    """From seed 29600080."""
    history = f"""20-80 off n2; 30 on n1 move app from n1; 30 on n1 move app from n3
        ; 80.2 stop n1 app; {start_s} start n2 app"""
    assert has_outage("trio app", history, "app") == is_reported


@pytest.mark.parametrize(
    "calls",
    [
        pytest.param("150 stop n1 app; 150.2 start n2 app", id="two minutes late"),
        pytest.param("60 stop n1 app; 60.5 start n1 app; 70 stop n1 app; 70.5 start n1 app", id="restarts instead"),
        pytest.param("40 undo n1 move app from n1; 51 stop n1 app; 51.5 start n1 app", id="after it was taken back"),
    ],
)
def test_requested_move_excuses_no_outage_long_after_it_was_possible(calls: str) -> None:
    assert has_outage("trio app", f"30 on n1 move app from n1; 30 on n1 move app from n3; {calls}", "app")
