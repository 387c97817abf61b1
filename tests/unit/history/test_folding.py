"""Frequent entries neither erase rare ones from the store, nor bury them in the list of events."""

from __future__ import annotations

import pytest

from standfast.history import repeats
from standfast.history.failover_list import downtime_of_addresses, failovers
from standfast.history.folded_events import fold_events, incidents, unfolded_events
from standfast.history.history_entries import Entry, entry_from_row, entry_to_row
from standfast.history.history_text import without_duplicates
from standfast.history.retention import surplus
from standfast.runtime.manager.history_store import HistoryStore

S = 1_000_000
BEGIN_S = 3600 * 500_000


def entry(at_s, kind, by="a", **facts):
    at_us = int((BEGIN_S + at_s) * S)
    return Entry(by, at_us, at_us, kind, {name.rstrip("_"): value for name, value in facts.items()})


def crash(at_s, resource="app", reason="process {} is gone"):
    return [
        entry(at_s, "failed", resource=resource, operation="monitor", interval_ms=10_000, rc=7, reason=reason.format(at_s)),
        entry(at_s + 0.1, "released", resource=resource),
        entry(at_s + 0.5, "taken", resource=resource, address="10.0.0.1", from_="a", cause="failed", unserved_ms=500),
    ]


def lost_host(at_s, count):
    view = entry(at_s, "view", members=["a"], joined=[], left=["b"], quorate=True, reason="")
    taken = (
        entry(at_s + n / 1000, "taken", resource=f"ip{n}", from_="b", cause="node-lost", unserved_ms=400 + n)
        for n in range(1, count + 1)
    )
    return [view, *taken]


def change(at_s, text, user="root"):
    return entry(at_s, "configuration", user=user, client="crm", changes=[text])


def stored(folder, entries, room=20_000):
    store = HistoryStore(folder, room)
    for at in range(0, len(entries), 100):
        store.add(map(entry_to_row, entries[at : at + 100]), entries[at].at_us)
    store.prune(entries[-1].at_us)
    found = [entry_from_row(row) for row in store.rows_between(0, 2**62, 10**6)]
    store.close()
    return found


def texts(entries):
    return [event.text for event in fold_events(without_duplicates(entries))]


def test_crash_loop_needs_a_few_rows_an_hour_and_keeps_its_count_and_its_downtime(tmp_path):
    loop = [each for at_s in range(10, 7200, 10) for each in crash(at_s)]
    kept = stored(tmp_path, [change(0, "x=1"), *loop])
    assert len(kept) == 1 + 2 * 6
    assert texts(kept) == texts([change(0, "x=1"), *loop])
    assert texts(kept)[1].startswith("app failed 719 times within 1 h 59 min: last, monitor of app failed on a: process 7190")
    (downtime,) = downtime_of_addresses(kept, 0, kept[-1].at_us + 1)
    assert (downtime.causes, downtime.down_us) == ((("failed", 719, 359.5),), 0)


def test_folded_entry_from_a_peer_is_not_counted_twice():
    failures = [crash(at_s)[0] for at_s in range(0, 200, 10)]
    (folded,) = repeats.fold(failures)[1]
    here = [*failures[:8], folded]
    assert texts(here)[0].startswith("app failed 20 times")
    assert repeats.fold(here) == (failures[1:8], [])


@pytest.mark.parametrize(
    "flood",
    [
        lambda n: change(n, f"x={n}", user="cron"),
        lambda n: entry(n, "taken", resource=f"ip{n % 300}", from_="b", cause="moved", unserved_ms=10),
        lambda n: crash(n, reason="".join(chr(97 + int(digit)) for digit in str(n)))[0],
        lambda n: entry(n, "fencing", node="b", operation="reboot", state="failed"),
    ],
    ids=["changes", "moves", "unlike failures", "failed fencings"],
)
def test_full_history_keeps_its_rare_entries(tmp_path, flood):
    rare = [
        change(0, "x=1"),
        entry(1, "fencing", node="b", operation="reboot", state="success"),
        *lost_host(2, 5),
        *crash(3, "db"),
    ]
    kept = stored(tmp_path, [*rare, *map(flood, range(10, 700))], room=100)
    assert kept[: len(rare)] == rare
    assert len(kept) <= 101
    assert kept[-1] == flood(699)


def test_room_is_shared_between_topics_before_their_subjects():
    counts = {("change", "root"): 30, **{("resource", f"r{n}"): 10 for n in range(10)}}
    assert surplus(counts, 80) == {("resource", f"r{n}"): 5 for n in range(10)}


def test_each_loss_of_a_host_with_many_addresses_is_one_event():
    events = fold_events([*lost_host(0, 100), *lost_host(30, 100)])
    text = "a lost b; members now: a; a took over 100 resources (ip1, ip2, ip3 and 97 more) from b, which was lost"
    assert [event.text for event in events] == 2 * [f"{text}: not served for up to 0.50 s"]
    assert len(unfolded_events(events[0].entries)) == 101
    assert len(failovers(lost_host(0, 100))) == 100


def test_crash_loop_is_one_incident_among_the_failovers():
    found = failovers([*lost_host(0, 100), *(each for at_s in range(100, 400, 10) for each in crash(at_s))])
    assert [len(group) for group in incidents([each.entry for each in found])] == [100, 30]


def test_few_takeovers_keep_their_own_lines():
    assert len(texts(lost_host(0, 3))) == 4


def test_other_failure_in_the_midst_of_a_crash_loop_stays_visible():
    found = texts([*crash(0), *crash(10), *crash(20, reason="disk full"), *crash(30)])
    assert [text.partition(":")[0] for text in found] == ["monitor of app failed on a", "app failed 3 times within 30 s"]


def test_drill_is_one_event_and_does_not_swallow_other_changes():
    moves = [
        each
        for n in range(1, 30)
        for each in (
            change(100 + n, f"location cli-drill-abc{n} was added"),
            entry(100.5 + n, "taken", resource="ip", from_="b", cause="moved", unserved_ms=10),
        )
    ]
    result = entry(200, "drill", result="passed", moved=29, longest_ms=0, seen_from="a", began_s=BEGIN_S + 100)
    found = texts([*lost_host(0, 100), *moves, change(150, "x=1"), result])
    assert [text[:12] for text in found] == ["a lost b; me", "root changed", "drill passed"]
    assert texts(moves[::2]) == ["a drill changed its constraints on a"]


def test_starts_are_not_folded_into_an_event_from_before_the_change_that_caused_them():
    starts = [entry(20 + n, "taken", resource=f"ip{n}", cause="started") for n in range(4)]
    assert texts([entry(0, "taken", resource="db", cause="started"), change(19, "group g was added"), *starts]) == [
        "db was started on a",
        "root changed the configuration on a with crm: group g was added",
        "4 resources (ip0, ip1, ip2 and 1 more) were started on a",
    ]


def test_failure_without_a_reason_says_what_its_exit_code_means():
    assert texts(crash(0, reason=""))[0].startswith("monitor of app failed on a: not running, exit code 7 (")


def test_night_with_a_pulled_cable_and_a_restart_of_the_peer_is_one_line_for_each_step():
    vip, cable = {"resource": "vip", "address": "10.0.0.1"}, "10.0.0.1 is suspended on this node: interface eth0 is gone"

    def view(at_s, by, members, joined="", left=""):
        return entry(at_s, "view", by, members=[*members], joined=[*joined], left=[*left], quorate=True, reason="")

    night = [
        entry(10, "report", "b", code="ip.blip", text="eth0 has lost its carrier"),
        view(10.3, "b", "b", left="a"),
        view(10.3, "a", "a", left="b"),
        entry(10.4, "failed", "b", resource="vip", operation="monitor", rc=190, reason=cable),
        entry(10.5, "taken", **vip, from_="b", cause="node-lost", unserved_ms=530),
        view(30, "a", "ab", joined="b"),
        entry(50, "released", "b", resource="web"),
        entry(51, "ended", "b", reason="stopped"),
        view(51.1, "a", "a", left="b"),
        view(70, "a", "ab", joined="b"),
        entry(71, "begun", "b", release="1"),
        entry(72, "taken", "b", resource="web", cause="started"),
    ]
    assert texts(night) == [
        "a lost b; members now: a",
        f"a took over vip (10.0.0.1) from b, which was lost: not served for 0.53 s; on b, {cable}",
        "a and b can reach each other again; members now: a, b",
        "the cluster was stopped on b, with web; members now: a",
        "the manager of b was started (release 1); members now: a, b; it started web",
    ]


def test_node_id_that_was_derived_from_an_address_is_shown_as_the_name():
    alone = entry(1, "view", members=["a"], joined=["a"], left=[], quorate=False, reason="quorate only with 2886729738")
    assert texts([alone, entry(60, "begun", "b", release="1", id="2886729738")])[0].endswith("quorate only with b")
