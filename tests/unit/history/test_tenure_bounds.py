"""A range begins with the first doubt about a holder, and ends with the first proof that its successor serves."""

from __future__ import annotations

import pytest

from standfast.base import exit_reasons
from standfast.base.report import LogReport, error
from standfast.engine.engine_contract import EngineReportLogged
from standfast.history.history_entries import Entry
from standfast.history.history_observer import HistoryObserver
from tests.unit.history.test_served_where import VIP, view
from tests.unit.history.test_unheard_holders import STARTED, last_outage

DARK = VIP | {"cause": "dark-link", "reason": "eth0 is silent"}
SILENCE = (
    (100, "a", "unserved", DARK),
    (135, "a", "served", DARK | {"from": "a", "unserved_ms": 35_000}),
    (135, "a", "unanswered", {"interface": "eth0", "resources": ["vip"]}),
)


@pytest.mark.parametrize(("contact_s", "length"), [(160, "0 ms to 1 min 0 s"), (90_000, "35 s")])
def test_silent_link_is_doubted_until_the_next_contact_unless_that_comes_much_later(contact_s: int, length: str) -> None:
    assert last_outage(*SILENCE, (contact_s, "a", "report", {"code": "links.link-up"}))[2] == length


@pytest.mark.parametrize(("fault_s", "length"), [(501, "2.00 s to 33 s"), (520, "2.00 s")])
def test_only_a_fault_that_a_new_manager_finds_at_once_may_be_older(fault_s: int, length: str) -> None:
    restart = (500, "a", "begun", {}), (500, "a", "view", view("a", "b")), (500, "a", "found", VIP)
    served = fault_s + 2, "a", "served", DARK | {"from": "a", "unserved_ms": 2000}
    assert last_outage(*restart, (fault_s, "a", "unserved", DARK), served)[2] == length


def test_planned_move_after_a_restart_of_the_manager_is_no_range() -> None:
    restart = (500, "a", "begun", {}), (500, "a", "view", view("a", "b")), (500, "a", "found", VIP)
    assert last_outage(*restart, (501, "a", "released", VIP), (503, "b", "taken", STARTED)) == ("a", "moved", "2.00 s")


@pytest.mark.parametrize(("ahead_s", "length"), [(0, "50 ms to 8.05 s"), (8, "50 ms")])
def test_move_counts_from_an_earlier_release_unless_the_clocks_explain_it(ahead_s: int, length: str) -> None:
    together = (10, "a", "view", view("a", "b")), (10 + ahead_s, "b", "view", view("a", "b"))
    taken = 108.05, "b", "taken", VIP | {"from": "a", "cause": "moved", "unserved_ms": 50}
    assert last_outage(*together, (100, "a", "released", VIP), taken) == ("a", "moved", length)


@pytest.mark.parametrize("has_lost_carrier", [False, True])
def test_lost_carrier_is_stored_as_a_fact(has_lost_carrier: bool) -> None:
    reason = (exit_reasons.no_carrier_reason if has_lost_carrier else exit_reasons.interface_down_reason)("eth0")
    logged = LogReport(error("ip.suspended", "it is suspended", reason.text, where="vip"), reason)
    received = EngineReportLogged.of_keeper(0, logged).as_log_report(0)
    (draft,) = HistoryObserver("a").on_report(0, received.report, received.reason)
    assert Entry("a", 1, 0, "report", draft.facts({}) | {"text": "other words"}).is_about_lost_carrier == has_lost_carrier
