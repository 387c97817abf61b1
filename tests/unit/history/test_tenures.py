"""The rules by which tenures end, and the gaps between them become outages."""

from __future__ import annotations

import random
from itertools import pairwise

import pytest

from standfast.history.failover_list import failovers, outages
from standfast.history.history_entries import Entry
from standfast.history.history_text import describe_entry, format_downtime
from standfast.history.outage_record import OutageRecord
from tests.unit.history.test_served_where import BEGINNING, CUT, LOST, VIP, S, record, view
from tests.unit.history.test_unheard_holders import STARTED, boot, last_outage, loss

WEB, DB = {"resource": "web", "cause": "started"}, {"resource": "db"}
MOVED = {"from": "a", "cause": "moved", "unserved_ms": 22_000.0}


def rejoining(at_s: float, node: str, of: str) -> tuple:
    return at_s, node, "view", {**view(node, of, left=(of,)), "silent_ms_max": {of: 5000}}


def test_clone_that_an_earlier_release_has_stored_as_moved_was_only_restarted() -> None:
    starts = (1, "a", "taken", WEB), (1, "b", "taken", WEB)
    removal = 11, "a", "configuration", {"changes": ["clone web-all was removed"]}
    entries = record(*starts, (9, "b", "released", WEB), (10, "a", "released", WEB), removal, (32, "b", "taken", WEB | MOVED))
    assert failovers(entries) == ()


def test_start_of_one_more_instance_ends_no_outage_even_if_the_others_were_found_by_probes() -> None:
    failure = {"resource": "web", "operation": "monitor", "rc": 7}
    again = WEB | {"runs_elsewhere": True}
    assert outages(record((1, "a", "taken", again), (10, "a", "failed", failure), (12, "a", "taken", again))) == ()


def test_address_inside_a_deleted_group_is_not_down() -> None:
    failure = 10, "a", "failed", {**VIP, "operation": "monitor", "rc": 7}
    removal = 11, "a", "configuration", {"changes": ["group site was removed"], "removed": ["vip"]}
    assert OutageRecord(record(*BEGINNING, failure)).current_outage("vip") == (10 * S, "failed")
    assert OutageRecord(record(*BEGINNING, failure, removal)).current_outage("vip") == (0, "")


@pytest.mark.parametrize(("pause", "length"), [({"paused_ms": 9000}, "1.00 s to 10 s"), ({}, "1.00 s")])
def test_pause_counts_by_its_figure_and_never_by_its_sentence(pause: dict, length: str) -> None:
    report = {"resource": "vip", "code": "ip.suspended", "text": "vip: lease ran out: this node was paused for about 9.0 s"}
    taken = VIP | {"from": "a", "cause": "failed", "unserved_ms": 1000}
    assert last_outage((20, "a", "report", report | pause), (21, "b", "taken", taken)) == ("a", "failed", length)


@pytest.mark.parametrize(("reason", "since_s"), [({"reason": "something keeps deleting it"}, 30), ({}, 20)])
def test_address_that_no_keeper_watches_may_have_been_gone_since_its_last_monitor(reason: dict, since_s: int) -> None:
    failure = 30, "a", "failed", {**VIP, "operation": "monitor", "interval_ms": 10_000, "rc": 7, **reason}
    assert OutageRecord(record(*BEGINNING, failure)).current_outage("vip") == (since_s * S, "failed")


@pytest.mark.parametrize(("spoke_s", "length"), [(106, "1.00 s to 8.00 s"), (100.5, "8.00 s"), (120, "8.00 s")])
def test_holder_that_has_recorded_anything_in_its_silence_may_have_served_until_fenced(spoke_s: float, length: str) -> None:
    fencing = 107, "b", "fencing", {"node": "a", "operation": "reboot", "state": "success"}
    taken = 108, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 8000}
    said = loss(105, "b", "a"), (spoke_s, "a", "report", {"code": "controller.engine-lost"}), fencing, taken
    assert last_outage(*sorted(said, key=lambda each: each[0])) == ("a", "node-lost", length)


def test_paused_primary_is_down_from_its_last_heartbeat_although_it_is_demoted_only_later() -> None:
    said = (2, "a", "promoted", DB), loss(15, "b", "a"), (16, "b", "promoted", DB), (30, "a", "demoted", DB)
    assert last_outage(*said) == ("a", "node-lost", "6.00 s")


def test_restart_of_the_daemons_is_no_outage_and_no_part_of_a_later_one() -> None:
    restart = (2, "a", "promoted", DB), rejoining(100, "b", "a"), (100.3, "a", "begun", {})
    assert OutageRecord(record(*BEGINNING, *restart)).current_outage("vip") == (0, "")
    lost = loss(305, "b", "a"), (306, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 6000}), (307, "b", "promoted", DB)
    assert [format_downtime(each) for each in failovers(record(*BEGINNING, *restart, *lost))] == ["6.00 s", "7.00 s"]


def test_holder_whose_manager_has_restarted_behind_a_split_may_have_served_until_its_last_loss() -> None:
    restart = loss(105, "b", "a"), (106, "a", "begun", {}), (130, "b", "view", view("a", "b"))
    said = *restart, rejoining(200, "b", "a"), (201, "a", "begun", {}), (202, "b", "taken", STARTED)
    assert last_outage(*said) == ("a", "node-lost", "2.00 s to 1 min 42 s")


def test_clients_may_wait_at_a_second_holder_until_its_service_runs() -> None:
    wait = VIP | {"cause": "moved", "reason": "web is not running"}
    split = loss(105, "b", "a"), loss(105, "a", "b"), (106, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 6000})
    slow = (106, "b", "unserved", wait | {"from_start": True}), (114, "b", "served", wait | {"from": "b", "unserved_ms": 8000})
    assert last_outage(*split, *slow, (120, "a", "view", view("a", "b"))) == ("a", "node-lost", "0 ms to 8.00 s")


@pytest.mark.parametrize(("served_s", "length"), [(105.01, "0 ms to 7.01 s"), (107, "9.00 s")])
@pytest.mark.parametrize("lose", [loss, rejoining])
def test_lapse_whose_end_has_waited_for_the_loss_of_a_peer_may_have_been_shorter(lose, served_s: float, length: str) -> None:
    lapse = VIP | {"cause": "failed", "reason": "web has failed"}
    served = served_s, "a", "served", lapse | {"from": "a", "unserved_ms": round(1000 * (served_s - 98))}
    assert last_outage((98, "a", "unserved", lapse), lose(105, "a", "b"), served) == ("a", "failed", length)


def test_host_that_dies_again_right_after_its_boot_is_down_from_its_first_loss() -> None:
    taken = VIP | LOST | {"from": "a", "unserved_ms": 5500}
    said = rejoining(100, "b", "a"), (100, "a", "begun", {}), loss(105.5, "b", "a"), (106, "b", "taken", taken)
    assert last_outage(*said) == ("a", "node-lost", "5.50 s to 11 s")


def test_move_keeps_its_own_figure_if_the_start_before_it_has_been_pruned() -> None:
    taken = VIP | {"from": "b", "cause": "moved", "unserved_ms": 50}
    assert last_outage((10, "a", "released", VIP), (5000, "c", "taken", taken)) == ("b", "moved", "50 ms")


def test_excerpt_that_lacks_the_start_of_the_old_holder_still_shows_a_split_brain() -> None:
    """`crm history show` and `replay` read only the entries around a failover."""
    assert [(each.cause, each.unserved_ms) for each in failovers(record(*CUT))] == [("parted", 0)]


def test_address_that_ended_while_its_manager_was_away_gives_a_range_until_the_next_manager() -> None:
    together = (40, "b", "view", view("a", "b")), (54, "a", "begun", {}), (54, "a", "view", view("a", "b"))
    assert last_outage(*together, (55, "a", "taken", STARTED)) == ("a", "node-lost", "1.00 s to 15 s")


def test_peer_that_has_seen_the_holder_at_the_moment_of_its_boot_has_not_found_it_gone() -> None:
    together = (
        (40, "b", "begun", {}),
        (40, "b", "view", view("a", "b")),
        (54, "a", "begun", {}),
        (54, "a", "view", view("a", "b")),
    )
    taken = (54, "b", "view", view("a", "b")), (55, "b", "taken", STARTED)
    assert last_outage(*together, *taken) == ("a", "node-lost", "1.00 s to 15 s")


def test_routed_holder_behind_a_split_may_have_served_until_it_noticed_the_loss_of_its_route() -> None:
    lapse = 112, "a", "unserved", VIP | {"cause": "unrouted", "reason": "AWS routes it elsewhere", "uncertain_ms": 20_000}
    taken = 113, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 13_000}
    assert last_outage(loss(105, "b", "a"), loss(105, "a", "b"), lapse, taken) == ("a", "node-lost", "1.00 s to 13 s")


def test_outage_counts_from_the_boot_of_a_peer_that_has_left_again() -> None:
    (outage,) = failovers(record(*BEGINNING, *boot(70, "b"), *boot(85, "a"), (86, "a", "taken", STARTED)))
    assert (outage.unserved_ms, outage.entry.uncertain_ms) == (16_000, 15_000)


def test_lone_host_is_not_down_for_the_time_that_it_has_served_since_its_peer_lost_it() -> None:
    said = loss(10, "b", "a"), *boot(20, "a"), (21, "a", "taken", STARTED), *boot(900, "a"), (902, "a", "taken", STARTED)
    assert last_outage(*said) == ("a", "node-lost", "at least 2.00 s")


def test_any_order_of_entries_opens_and_gives_outages_that_add_up() -> None:
    """Pruning and wrong clocks can leave any sequence."""
    chance = random.Random(1)

    def drawn(at_s: int) -> tuple:
        node, peer = chance.sample("abc", 2)
        claim = {"from": chance.choice((node, peer)), "unserved_ms": chance.choice((50, 5000, 60_000))}
        cause = {"cause": chance.choice(("moved", "failed", "node-lost", "dark-link")), "reason": "why"}
        kinds = [
            *(("taken", facts) for facts in (STARTED, VIP | claim | cause)),
            *(("unserved", VIP | cause | more) for more in ({}, {"from_start": True})),
            *(("failed", VIP | {"operation": operation, "rc": 1}) for operation in ("start", "monitor")),
            *(("view", facts) for facts in (view(node, peer), loss(0, node, peer)[3], rejoining(0, node, peer)[3])),
            *((kind, VIP) for kind in ("released", "promoted", "demoted")),
            ("served", VIP | claim | cause),
            ("begun", {}),
            ("fencing", {"node": peer, "operation": "reboot", "state": "success"}),
        ]
        return at_s, node, *chance.choice(kinds)

    for _ in range(100):
        entries = record(*map(drawn, sorted(chance.sample(range(100, 300), 20))))
        shown: tuple[Entry, ...] = OutageRecord(entries).entries
        assert all(earlier.at_us <= later.at_us for earlier, later in pairwise(shown))
        for each in outages(entries):
            assert 0 <= each.entry.uncertain_ms <= each.unserved_ms < 300_000, describe_entry(each.entry)


def test_address_ends_when_the_peers_give_up_the_manager_of_its_holder() -> None:
    absent = 20, "b", "report", {"code": "controller.manager-awaited", "without_manager": ["a"]}
    assert last_outage(absent, (26, "b", "taken", STARTED)) == ("a", "node-lost", "6.00 s to 25 s")


def test_unmanaged_address_that_outlasts_its_manager_counts_from_the_loss_of_its_host() -> None:
    absent = 20, "b", "report", {"code": "controller.manager-absent", "without_manager": ["a"]}
    assert last_outage(absent, loss(905, "b", "a"), (906, "b", "taken", STARTED)) == ("a", "node-lost", "6.00 s")


def test_address_may_have_ended_when_its_holder_was_lost_for_a_moment_without_a_manager() -> None:
    together = rejoining(40, "b", "a"), (54, "a", "begun", {}), (54, "a", "view", view("a", "b"))
    assert last_outage(*together, (55, "a", "taken", STARTED)) == ("a", "node-lost", "1.00 s to 20 s")


def test_peer_that_leaves_in_the_moment_of_its_return_was_not_heard_before_that() -> None:
    back = (99.9, "b", "view", view("a", "b")), rejoining(99.9, "b", "a"), (100, "a", "begun", {})
    assert last_outage(*boot(60, "b"), *back, (101, "a", "taken", STARTED)) == ("a", "node-lost", "at least 1.00 s to 41 s")


def test_failure_counts_from_the_report_of_the_keeper_and_not_from_its_arrival_at_the_successor() -> None:
    report = 20, "a", "report", {"resource": "vip", "code": "ip.suspended", "paused_ms": 0}
    taken = 21, "b", "taken", VIP | {"from": "a", "cause": "failed", "unserved_ms": 100}
    assert last_outage(report, taken) == ("a", "failed", "1.00 s")


def test_holder_whose_service_waits_has_not_served_while_the_result_of_its_start_was_held_back() -> None:
    wait = VIP | {"cause": "moved", "reason": "web is not running"}
    taken = 10.1, "b", "taken", VIP | {"from": "a", "cause": "moved", "unserved_ms": 100, "late_ms": 4900}
    slow = (15, "b", "unserved", wait | {"from_start": True}), (18, "b", "served", wait | {"from": "b", "unserved_ms": 3000})
    assert last_outage((10, "a", "released", VIP), taken, *slow) == ("a", "moved", "8.00 s")


def test_new_manager_that_cannot_ask_the_provider_may_have_served_all_the_time() -> None:
    lapse = VIP | {"cause": "unrouted", "reason": "the calls to AWS fail"}
    restart = (20, "a", "begun", {}), (21, "a", "unserved", lapse | {"from_start": True})
    assert OutageRecord(record(*BEGINNING, *restart)).current_outage("vip") == (0, "")
    (outage,) = outages(record(*BEGINNING, *restart, (51, "a", "served", lapse | {"from": "a", "unserved_ms": 30_000})))
    assert format_downtime(outage) == "0 ms to 30 s"


def test_holder_whose_link_returns_does_not_serve_if_another_node_has_taken_the_route() -> None:
    dark = VIP | {"cause": "dark-link", "reason": "no host answers"}
    split = (100, "a", "unserved", dark), loss(105, "b", "a"), loss(105, "a", "b")
    taken = 106, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 6000, "has_route": True}
    ends = [
        (at_s, node, "served", dark | {"from": node, "unserved_ms": ms})
        for at_s, node, ms in ((130, "a", 30_000), (140, "b", 20_000))
    ]
    last = outages(record(*BEGINNING, *split, taken, (120, "b", "unserved", dark), *ends))[-1]
    assert format_downtime(last) == "20 s"


def test_address_that_a_new_manager_finds_has_outlasted_the_split() -> None:
    split = loss(105, "b", "a"), loss(105, "a", "b"), (110, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 10_000})
    yielded = 112, "b", "report", {"resource": "vip", "code": "ip.suspended"}
    found = OutageRecord(record(*BEGINNING, *split, yielded, (115, "a", "begun", {}), (116, "a", "found", {"resource": "vip"})))
    assert (found.current_outage("vip"), found.holders()) == ((0, ""), {"vip": ["a"]})
    assert "found" not in {each.kind for each in found.entries}


def test_holder_that_has_left_the_route_alone_has_not_served_until_it_takes_the_route_back() -> None:
    lapse = 107, "a", "unserved", VIP | {"cause": "unrouted", "reason": "AWS routes it elsewhere"}
    split = loss(105, "b", "a"), loss(105, "a", "b"), (106, "b", "taken", VIP | LOST | {"from": "a", "unserved_ms": 6000})
    back = 120, "a", "taken", VIP | {"from": "a", "cause": "failed", "unserved_ms": 500}
    assert last_outage(*split, lapse, (110, "b", "released", VIP), back)[2] == "10 s"
