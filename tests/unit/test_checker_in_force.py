"""Rules are out of force only while no cluster could keep them. The histories use written_history.py."""

from __future__ import annotations

import pytest

from tests.checker.rules import Harm
from tests.checker.verdict import findings
from tests.checker.written_history import written_trace

END_S = 1000
STALE_BOOT = "40-100 off n1; 47 start n2 app; 90- off n2"
BOTH_DIE = "40-100 off n1; 40- off n2"
SPLIT_AND_STOP = "50- split n1 n2; 57 stop n1 app"

HISTORIES = {
    "either side of a split pair can serve": ("pair app", SPLIT_AND_STOP, "; 30 on n1 standby n2"),
    "either side of a fenced pair can serve": ("pair has_fencing app", SPLIT_AND_STOP, "; 30 on n1 standby n2"),
    "qnetd must choose one side": ("qnetd app", SPLIT_AND_STOP, "; 40- no_third_vote n1; 40- no_third_vote n2"),
    "the witness must choose one side": ("witness app", SPLIT_AND_STOP, "; 40- off n3"),
    "a partial cut leaves a majority": ("trio app", SPLIT_AND_STOP, "; 40- off n3"),
    "only what depends on it is stopped": ("trio fs>app", "50 on n1 target-role app; 51 stop n1 fs", "; 50 on n1 target-role fs"),
    "only what depends on it is banned": (
        "pair fs>app",
        "20- off n2; 50 on n1 ban app n1; 51 stop n1 fs",
        "; 50 on n1 ban fs n1",
    ),
    "a bystander in maintenance has rebooted long ago": (
        "trio app",
        "20 on n1 maintenance n3; 30-40 off n3; 100 crash n1 app",
        "; 20 on n1 maintenance n1",
    ),
    "the witness vouches for a host that died with its peer": (
        "witness serves_after_lone_boot app",
        BOTH_DIE,
        "; 50-60 off n3; 55 lost_disk n3",
    ),
    "the witness's bad disk has lost nothing": (
        "witness serves_after_lone_boot app",
        f"{BOTH_DIE}; 30- bad_disk n3 fails",
        "; 50-60 off n3",
    ),
    "the host that ran alone beside qnetd boots": (
        "qnetd serves_after_lone_boot app",
        "20- off n2; 60-100 off n1",
        "; 55-59 bad_disk n1 fails; 55-60 dead n1 manager",
    ),
    "a replica is current although another host has lost its disk": (
        "witness serves_after_lone_boot db",
        "50- off n1; 50-100 off n2; 51 lost_disk n1; 101 start n2 db",
        "; 51 lost_disk n2",
    ),
}
"""For each case: the set-up, a history with an outage that a cluster must end, and further steps with which it cannot."""


def has_outage(setup: str, history: str) -> bool:
    return any(each.claim.harm is Harm.OUTAGE for each in findings(written_trace(setup, history), END_S))


@pytest.mark.parametrize("name", HISTORIES)
def test_outage_is_reported_exactly_if_a_cluster_could_serve(name: str) -> None:
    setup, history, obstacle = HISTORIES[name]
    assert has_outage(setup, history)
    assert not has_outage(setup, history + obstacle)


@pytest.mark.parametrize("third_vote", ["witness", "qnetd"])
def test_host_with_old_data_may_wait_only_if_the_cluster_guards_its_data(third_vote: str) -> None:
    assert not has_outage(f"{third_vote} serves_after_lone_boot app", STALE_BOOT)
    assert has_outage(f"{third_vote} app", STALE_BOOT)


@pytest.mark.parametrize("loss", ["50-90 hung n1 engine", "50-90 dead n1 engine", "50-90 isolate n1"])
def test_lost_node_must_stop_its_service_although_its_peer_waits_for_newer_data(loss: str) -> None:
    def harms(steps: str) -> set[Harm]:
        trace = written_trace("witness serves_after_lone_boot app", f"40-55 off n2; {loss}; {steps}")
        return {each.claim.harm for each in findings(trace, 89)}

    assert harms("58.5 stop n1 app") == set()
    assert harms("59.5 stop n1 app") == {Harm.NO_STEP_DOWN}
    assert harms("30 on n1 maintenance app") == set()
    assert harms("50-90 hung n2 manager") == set()


@pytest.mark.parametrize(("dropped_s", "is_late"), [(80, False), (70, True), (95, True)])
def test_address_may_fail_over_when_its_absent_manager_is_given_up(dropped_s: float, is_late: bool) -> None:
    assert has_outage("trio vip", f"50- dead n1 manager; {dropped_s} drop n1 vip; {dropped_s + 1} add n2 vip") == is_late


@pytest.mark.parametrize(("agreed", "is_in_force"), [("n1", False), ("n1 n2", False), ("n1 n3", True)])
def test_maintenance_from_a_split_surely_ends_if_it_is_undone_after_the_merge(agreed: str, is_in_force: bool) -> None:
    history = "40-50 isolate n3; 45 on n3 maintenance app; 53 undo n1 maintenance app; 100 crash n1 app"
    assert has_outage("trio app", history + "".join(f"; 52 agreed {node}" for node in agreed.split())) == is_in_force


@pytest.mark.parametrize(
    ("steps", "is_forbidden"),
    [
        ("40 lost_disk n1; 41 lost_disk n2; 60 on n1 create app", False),
        ("40 lost_disk n1; 60 on n1 create app", True),
        ("40 lost_disk n1; 41 lost_disk n2", True),
        ("40 lost_disk n1; 41 lost_disk n2; 60 on n1 create vm", True),
        ("40 lost_disk n1; 41 lost_disk n2; 60 on n1 create app; 65 on n1 maintenance n1", True),
    ],
)
def test_maintenance_does_not_outlive_a_configuration_that_all_disks_have_lost(steps: str, is_forbidden: bool) -> None:
    """From seed 27100063. Both journals are discarded, and the owner configures the empty cluster again."""
    trace = written_trace("pair app", f"10 on n1 create app; 20 on n1 maintenance n1; 30 crash n1 app; {steps}; 70 start n1 app")
    assert (Harm.FORBIDDEN_START in {each.claim.harm for each in findings(trace, END_S)}) == is_forbidden


@pytest.mark.parametrize("third_vote", ["witness", "qnetd"])
@pytest.mark.parametrize("loss", ["frozen n1", "killed n1", "dead n1 manager", "isolate n1; 50- no_third_vote n1"])
def test_ordinary_failover_must_not_wait_for_the_data_of_a_lost_holder(third_vote: str, loss: str) -> None:
    assert has_outage(f"{third_vote} serves_after_lone_boot app", f"50- {loss}; 60 crash n1 app")


def test_service_is_down_after_a_stop_that_begins_at_the_moment_when_a_monitor_ends() -> None:
    trace = written_trace("trio app", "49-50 monitor n1 app; 50 stop n1 app")
    assert Harm.OUTAGE in {each.claim.harm for each in findings(trace, END_S)}


def test_second_copy_that_a_probe_finds_runs_on_if_its_stop_begins_at_once_and_fails() -> None:
    trace = written_trace("trio app", "49-50 monitor n2 app; 50 stop n2 app 1")
    assert Harm.TWO_COPIES in {each.claim.harm for each in findings(trace, END_S)}
