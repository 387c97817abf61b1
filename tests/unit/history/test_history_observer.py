"""Tests that feed a manager's events to the history observer and check the resulting sentences."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base import exit_reasons
from standfast.base.cluster_events import FencingChanged, OperationFinished, OperationStarted, TransitionChanged, ViewChanged
from standfast.base.durations import format_duration
from standfast.base.report import error, notice
from standfast.history.failover_list import downtime_of_addresses, entries_around_failover, failovers, find_by_number_or_id
from standfast.history.history_entries import Entry, NodeLossTimestamps
from standfast.history.history_observer import (
    CACHE_ITEMS_MAX,
    REPEATED_REPORT_SUPPRESS_US,
    HistoryObserver,
    PendingHistoryEntry,
    ResourceFacts,
)
from standfast.history.history_text import describe_entry, without_duplicates

MS = 1000
VIP = "172.16.0.100"


def operation_event(
    node: str, resource: str, operation: str, state: str, interval_ms: int = 0, rc: int = 0, reason: str = ""
) -> OperationStarted | OperationFinished:
    if state == "started":
        return OperationStarted(node, resource, operation, interval_ms)
    return OperationFinished(node, resource, operation, interval_ms, rc=rc, reason=exit_reasons.parse(reason))


class Watched:
    """The history observer of one node. Times are given in milliseconds, and `said` collects the resulting entries."""

    def __init__(self, local: str, *members: str) -> None:
        self.observer = HistoryObserver(local)
        self.said: list[Entry] = []
        self.signs: dict[str, NodeLossTimestamps] = {}
        self.unmanaged_on: tuple[str, ...] = ()
        self.view(0, members, joined=members)
        self.said.clear()

    def take(self, at_ms: float, drafts: tuple[PendingHistoryEntry, ...]) -> None:
        for draft in drafts:
            number = len(self.said) + 1
            self.said.append(Entry(self.observer.local, number, int(at_ms * MS), draft.kind, draft.facts(self.signs)))
        self.observer.check()

    def view(self, at_ms: float, members: tuple[str, ...], joined: tuple[str, ...] = (), left: tuple[str, ...] = ()) -> None:
        event = ViewChanged(members, joined, left)
        self.take(at_ms, self.observer.on_event(int(at_ms * MS), event))

    def begun(self, at_ms: float, node: str, operation: str, resource: str = "vip") -> None:
        self.action(at_ms, node, operation, resource, state="started")

    def ended(self, at_ms: float, node: str, operation: str, resource: str = "vip", rc: int = 0, **more: Any) -> None:
        self.action(at_ms, node, operation, resource, state="done", rc=rc, **{"reason": "", **more})

    def action(
        self, at_ms: float, node: str, operation: str, resource: str, active_on: tuple[str, ...] = (), **more: Any
    ) -> None:
        event = operation_event(node, resource, operation, **more)
        asks = self.observer.needs_resource_facts(event)
        service = ResourceFacts(VIP if resource == "vip" else "", active_on, (), self.unmanaged_on) if asks else ResourceFacts()
        self.take(at_ms, self.observer.on_event(int(at_ms * MS), event, service))

    def decided(self, at_ms: float) -> None:
        self.observer.on_event(int(at_ms * MS), TransitionChanged(1, "running", 1))

    @property
    def sentences(self) -> list[str]:
        return [describe_entry(entry) for entry in self.said]


def lost_peer(lost_ms: int = 1350) -> Watched:
    node = Watched("b", "a", "b")
    node.signs["a"] = NodeLossTimestamps(heard_us=1000 * MS, lost_us=lost_ms * MS)
    node.view(1360, ("b",), left=("a",))
    node.decided(1380)
    node.begun(1390, "b", "start")
    node.ended(1490, "b", "start", active_on=("a",))
    return node


def test_move_caused_by_another_resources_crash_is_recorded_as_a_failure() -> None:
    """The group has an address and a database, and the database is slow to stop."""
    node = Watched("b", "a", "b")
    node.ended(1000, "a", "monitor", "db", rc=7, interval_ms=10_000, active_on=("a",))
    node.begun(1100, "a", "stop", "db")
    node.ended(60_000, "a", "stop", "db")
    node.begun(60_010, "a", "stop")
    node.ended(60_020, "a", "stop")
    node.begun(60_030, "b", "start")
    node.ended(60_110, "b", "start", active_on=("a",))
    facts = node.said[-1].facts
    assert (facts["cause"], facts["reason"], facts["unserved_ms"]) == ("failed", "db had failed", 100.0)


def test_move_long_after_a_failure_is_recorded_as_planned() -> None:
    node = Watched("b", "a", "b")
    node.ended(1000, "a", "monitor", "db", rc=7, interval_ms=10_000, active_on=("a",))
    node.begun(20_000, "a", "stop")
    node.ended(20_010, "a", "stop")
    node.begun(20_030, "b", "start")
    node.ended(20_110, "b", "start", active_on=("a",))
    assert node.said[-1].facts["cause"] == "moved"


def test_outage_of_a_lost_node_is_measured_from_its_last_heartbeat() -> None:
    node = lost_peer()
    assert node.sentences == [
        "b lost a (silent for 0.36 s by then); members now: b",
        "b took over vip (172.16.0.100) from a, which was lost: not served for 0.49 s",
    ]
    phases = {"noticed": 350.0, "agreed": 10.0, "decided": 20.0, "asked": 10.0, "served": 100.0}
    assert node.said[-1].facts["phases"] == [[name, ms] for name, ms in phases.items()]
    assert sum(phases.values()) == node.said[-1].facts["unserved_ms"] == 490.0


def test_silence_of_a_node_whose_engine_has_ended_counts_as_the_time_to_notice() -> None:
    assert lost_peer(lost_ms=0).said[-1].facts["phases"][:2] == [["noticed", 360.0], ["agreed", 0.0]]


def test_manager_that_was_never_up_counts_from_its_own_absence_and_not_from_an_earlier_one() -> None:
    node = Watched("b", "a", "b")
    node.unmanaged_on = ("a",)
    node.observer.on_report(10_000 * MS, error("controller.manager-absent", "no answer"))
    node.observer.on_report(60_000 * MS, notice("controller.manager-awaited", "not up yet"))
    node.ended(60_100, "b", "start", active_on=("a",))
    assert node.said[-1].facts["unserved_ms"] == 100


def test_takeover_from_a_node_whose_manager_is_down_is_recorded_as_a_failover() -> None:
    """That node's address keeper releases the address, but nothing stops the database."""
    node = Watched("b", "a", "b")
    node.take(0, (PendingHistoryEntry("taken", {"resource": "vip", "address": VIP, "on": "a"}),))
    node.said[0] = node.said[0].attributed_to_remote_node()
    node.unmanaged_on = ("a",)
    node.take(30_000, node.observer.on_report(30_000 * MS, error("controller.manager-absent", "no answer")))
    for resource, at_ms in (("vip", 30_100), ("db", 30_400)):
        node.begun(at_ms - 50, "b", "start", resource)
        node.ended(at_ms, "b", "start", resource, active_on=("a",))
    assert [describe_entry(each.entry) for each in failovers(node.said)] == [
        "b took over vip (172.16.0.100) from a, whose manager did not answer: not served for 0.10 s",
        "b took over db from a, whose manager did not answer: it was not stopped there",
    ]
    node.ended(40_000, "b", "monitor", "db", rc=7, interval_ms=10_000, active_on=("a", "b"))
    node.ended(40_500, "b", "start", "db", active_on=("a",))
    assert (node.said[-1].facts["cause"], node.said[-1].facts["unserved_ms"]) == ("failed", 10_100.0)


def test_outage_is_measured_from_the_membership_change_if_the_last_heartbeat_is_unknown() -> None:
    """Either the cluster layer cannot report heartbeats, or the node is already back when the engine is asked."""
    for signs in (NodeLossTimestamps(), NodeLossTimestamps(heard_us=5000 * MS, lost_us=0)):
        node = Watched("b", "a", "b")
        node.signs["a"] = signs
        node.view(1360, ("b",), left=("a",))
        node.ended(1460, "b", "start", active_on=("a",))
        facts = node.said[-1].facts
        assert facts["unserved_ms"] == 100.0
        assert "last heartbeat is not known" in facts["basis"]
        assert "silent_ms" not in node.said[0].facts


def test_outage_of_a_planned_move_is_measured_from_the_stop_request() -> None:
    node = Watched("b", "a", "b")
    node.decided(90)
    node.begun(100, "a", "stop")
    node.ended(108, "a", "stop")
    node.begun(109, "b", "start")
    node.ended(111, "b", "start")
    assert node.sentences == ["vip (172.16.0.100) was moved from a to b: not served for 11 ms"]
    assert node.said[0].facts["phases"] == [["released", 9.0], ["served", 2.0]]


def test_live_migration_adds_no_downtime_to_the_history() -> None:
    """Virtual machines and connections to remote nodes migrate like this."""
    for here in ("a", "b"):
        node = Watched(here, "a", "b")
        for at_ms, where, operation in ((1000, "a", "migrate_to"), (9000, "b", "migrate_from"), (9100, "a", "stop")):
            node.begun(at_ms, where, operation, "vm")
            node.ended(at_ms + 50, where, operation, "vm")
        assert node.sentences == (["vm was moved from a to b while it ran"] if here == "b" else [])
        node.ended(60_000, "b", "monitor", "vm", rc=1, interval_ms=10_000, active_on=("b",), reason="it hangs")
        node.begun(60_100, "b", "stop", "vm")
        node.ended(60_200, "b", "stop", "vm")
        node.begun(60_300, "b", "start", "vm")
        node.ended(62_000, "b", "start", "vm")
        if here == "b":
            assert node.sentences[-1] == "vm is served again on b after a failure (it hangs): not served for 2.00 s to 12 s"


def test_move_after_a_failed_health_check_names_the_check_as_its_cause() -> None:
    why = "the check `killall -0 haproxy` fails on a: exit code 1"
    for against, told in (
        ((("a", why),), f"was moved from a to b because {why}; not served for 11 ms"),
        ((("a", why), ("b", "the same")), "was moved from a to b: not served for 11 ms"),
    ):
        node = Watched("b", "a", "b")
        node.begun(100, "a", "stop")
        node.ended(108, "a", "stop")
        event = operation_event("b", "vip", "start", "done")
        node.take(111, node.observer.on_event(111 * MS, event, ResourceFacts(VIP, (), against)))
        assert node.sentences == [f"vip (172.16.0.100) {told}"]
    assert downtime_of_addresses(node.said, 0, 10**9)[0].planned_s > 0


def test_restart_caused_by_a_failing_health_check_is_recorded_with_that_check_as_its_cause() -> None:
    node, why = Watched("a", "a", "b"), (("a", "the check `true` fails on a: exit code 1"), ("b", "the same"))
    for at_ms, operation, state, against in (
        (100, "stop", "started", why),
        (108, "stop", "done", why),
        (5000, "start", "done", ()),
    ):
        event = operation_event("a", "vip", operation, state)
        assert node.observer.needs_resource_facts(event) or state == "done"
        node.take(at_ms, node.observer.on_event(at_ms * MS, event, ResourceFacts(VIP, (), against)))
    because = "because the check `true` fails on a: exit code 1, and started there again; not served for 4.90 s"
    assert node.sentences[-1] == f"vip (172.16.0.100) was stopped on a {because}"


def test_failure_and_restart_are_recorded_with_the_agent_output_and_the_downtime() -> None:
    node = Watched("a", "a", "b")
    node.observer.on_agent_failed("db", "monitor", "starting check\nFATAL: no space left on device\nocf-exit-reason:no answer\n")
    node.ended(1000, "a", "monitor", "db", rc=1, interval_ms=10_000, reason="no answer")
    node.begun(1010, "a", "stop", "db")
    node.ended(1100, "a", "stop", "db")
    node.begun(1110, "a", "start", "db")
    node.ended(3000, "a", "start", "db")
    assert node.sentences == [
        (
            "monitor of db failed on a: no answer; its agent said: starting check / FATAL: no space left on device"
            " (after the repair: crm resource cleanup db)"
        ),
        "db was stopped on a",
        "db is served again on a after a failure (no answer): not served for 2.00 s to 3.00 s",
    ]


def test_failed_monitor_on_a_paused_node_starts_no_outage_if_the_peer_has_the_address() -> None:
    node = Watched("a", "a", "b")
    node.ended(5000, "a", "monitor", rc=7, interval_ms=10_000, reason="paused for 6 s", active_on=("a", "b"))
    node.signs["b"] = NodeLossTimestamps(heard_us=20_000 * MS, lost_us=20_400 * MS)
    node.view(20_500, ("a",), left=("b",))
    node.ended(20_700, "a", "start", active_on=("b",))
    assert node.sentences[-1] == "a took over vip (172.16.0.100) from b, which was lost: not served for 0.70 s"


def test_stale_failure_reported_by_a_rejoining_node_is_not_an_outage() -> None:
    """The node was unplugged. It reports the failed monitor before the CIB is synchronized and shows the takeover."""
    node = Watched("a", "a", "b")
    node.ended(1000, "a", "monitor", rc=7, interval_ms=10_000, reason="eth0 has no carrier", active_on=("a",))
    node.action(1100, "a", "stop", "vip", ("a", "b"), state="started")
    node.ended(1110, "a", "stop")
    node.action(140_000, "b", "stop", "vip", ("b",), state="started")
    node.ended(140_010, "b", "stop")
    node.begun(140_020, "a", "start")
    node.ended(140_050, "a", "start")
    assert node.sentences[-1] == f"vip ({VIP}) was moved from b to a: not served for 50 ms"


def test_probe_results_and_degraded_monitors_are_not_recorded_as_failures() -> None:
    node = Watched("a", "a", "b")
    node.ended(10, "a", "monitor", rc=7)
    node.ended(20, "a", "monitor", rc=190, interval_ms=10_000)
    node.ended(30, "a", "monitor", rc=8, interval_ms=10_000)
    assert node.said == []


def test_suspended_address_counts_as_an_outage() -> None:
    node = Watched("a", "a", "b")
    reason = f"{VIP} is suspended on this node: it was held here unseen"
    node.ended(100, "b", "monitor", rc=190, interval_ms=10_000, reason=reason)
    node.ended(300, "a", "start", active_on=("b",))
    assert node.said[-1].facts["unserved_ms"] == 200.0


def test_takeover_that_began_suspended_is_blamed_on_the_lost_holder() -> None:
    node = Watched("b", "a", "b")
    reason = f"{VIP} is suspended on this node: it was held here unseen"
    node.view(1000, ("b",), left=("a",))
    node.ended(1100, "b", "start", rc=190, reason=reason, active_on=("a", "b"))
    node.ended(1110, "b", "monitor", rc=190, interval_ms=10_000, reason=reason, active_on=("a", "b"))
    node.ended(3000, "b", "monitor", interval_ms=10_000, active_on=("a", "b"))
    assert (node.said[-1].facts["from"], node.said[-1].facts["cause"]) == ("a", "node-lost")


def test_each_node_records_only_its_own_promotions_and_demotions() -> None:
    watched = Watched("b", "a", "b")
    for node, operation in (("a", "demote"), ("b", "promote"), ("b", "demote")):
        watched.begun(100, node, operation, "db")
        watched.ended(200, node, operation, "db")
    assert watched.sentences == ["db was promoted on b", "db was demoted on b"]


def test_starting_a_clone_instance_is_not_a_failover() -> None:
    node = Watched("b", "a", "b", "c")
    node.view(1000, ("b", "c"), left=("a",))
    node.ended(1100, "b", "start", "web", active_on=("a", "c"))
    assert node.sentences[-1] == "web was started on b"
    assert failovers(node.said) == ()


def test_start_after_a_partition_heals_is_recorded_without_downtime() -> None:
    node = Watched("a", "a", "b")
    node.ended(1000, "a", "monitor", rc=7, interval_ms=10_000, reason="no carrier")
    node.view(1300, ("a",), left=("b",))
    node.view(9000, ("a", "b"), joined=("b",))
    node.ended(9100, "a", "start")
    assert node.sentences[-1] == f"vip ({VIP}) was started on a"


def test_fencing_event_is_recorded_by_only_one_of_the_surviving_nodes() -> None:
    event = FencingChanged("c", "reboot", "success", "crmd", "a")
    told = {name: HistoryObserver(name) for name in ("a", "b")}
    view = ViewChanged(("a", "b"), left=("c",))
    for observer in told.values():
        observer.on_event(0, view)
    drafts = {name: observer.on_event(1, event) for name, observer in told.items()}
    assert (len(drafts["a"]), drafts["b"]) == (1, ())
    assert (
        describe_entry(Entry("a", 1, 1, "fencing", drafts["a"][0].facts({})))
        == "fencing of c (reboot) done by a, requested by crmd"
    )


def test_repeated_error_is_recorded_at_most_once_a_minute() -> None:
    observer = HistoryObserver("a")
    count = [len(observer.on_report(at_us, error("ip.conflict", f"claimed {at_us} times"))) for at_us in range(100)]
    assert sum(count) == 1
    assert len(observer.on_report(REPEATED_REPORT_SUPPRESS_US + 1, error("ip.conflict", "claimed 7 times"))) == 1
    assert observer.on_report(0, notice("controller.view", "view 1: a")) == ()


def test_loss_of_each_address_is_recorded_although_their_names_differ_only_in_a_number() -> None:
    observer = HistoryObserver("a")
    losses = [error("ip.suspended", "it is suspended", where=name) for name in ("vip1", "vip2", "vip2")]
    assert [len(observer.on_report(0, each)) for each in losses] == [1, 1, 0]


def test_observer_caches_stay_within_their_size_limit() -> None:
    node = Watched("a", "a", "b")
    for number in range(CACHE_ITEMS_MAX + 50):
        node.begun(number, "b", "stop", f"r{number}")
        node.begun(number, "a", "start", f"r{number}")
    node.observer.check()


def test_failover_can_be_looked_up_with_its_timeline_and_downtime() -> None:
    entries = tuple(lost_peer().said)
    (failover,) = failovers(entries)
    assert find_by_number_or_id([failover], "1") is find_by_number_or_id([failover], "b:2") is failover
    assert find_by_number_or_id([failover], "2") is None
    assert entries_around_failover(entries, failover) == entries
    (item,) = downtime_of_addresses(entries, 0, 1360 * MS + 49_000 * MS)
    assert (item.address, item.unplanned_s, item.planned_s, item.causes) == (VIP, 0.49, 0.0, (("node-lost", 1, 0.49),))
    assert round(item.availability_percent, 2) == 99.0


@pytest.mark.parametrize(
    ("boot_id", "cause"), [("first", "a restart or a crash"), ("second", "its host was reset or lost power")]
)
def test_history_tells_a_reboot_from_a_restart_of_the_manager(boot_id: str, cause: str) -> None:
    entries = [Entry("b", number, number, "begun", {"boot_id": each}) for number, each in enumerate(("first", boot_id), 1)]
    assert describe_entry([*without_duplicates(entries)][-1]) == f"the manager of b is back after {cause}"


def test_history_listing_merges_duplicate_views_and_points_out_a_manager_crash() -> None:
    view = {"members": ["22", "c"], "joined": [], "left": ["a"], "quorate": True, "reason": ""}
    entries = (
        Entry("b", 1, 0, "begun", {"release": "1", "id": "22"}),
        Entry("b", 2, 1_000_000, "view", view),
        Entry("c", 3, 1_100_000, "view", view),
        Entry("b", 4, 2_000_000, "begun", {"release": "1"}),
        Entry("b", 5, 3_000_000, "from-later", {"x": 1}),
        Entry("b", 6, 3_000_000, "taken", {"other": "facts"}),
    )
    assert [describe_entry(entry) for entry in without_duplicates(entries)] == [
        "the manager of b was started (release 1)",
        "b lost a; members now: b, c",
        "the manager of b is back after a restart, a crash or the loss of its host",
        "from-later: x=1",
        "taken: other=facts",
    ]


def test_durations_are_formatted_in_human_readable_units() -> None:
    assert [format_duration(ms) for ms in (0.4, 43, 430, 12_000, 200_000, 7_500_000)] == [
        "0 ms", "43 ms", "0.43 s", "12 s", "3 min 20 s", "2 h 5 min",
    ]  # fmt: skip


def test_stopping_a_service_that_also_runs_on_the_peer_does_not_start_an_outage() -> None:
    """If the peer is lost later, the outage starts only then, because the service was still running there."""
    node = Watched("a", "a", "b")
    node.action(1000, "a", "stop", "web", active_on=("a", "b"), state="started")
    node.action(1100, "a", "stop", "web", active_on=("b",), state="done", rc=0, reason="")
    node.signs["b"] = NodeLossTimestamps(heard_us=20_000 * MS, lost_us=20_400 * MS)
    node.view(20_500, ("a",), left=("b",))
    node.ended(21_000, "a", "start", "web", active_on=("b",))
    facts = node.said[-1].facts
    assert (facts["from"], facts["cause"], facts["unserved_ms"]) == ("b", "node-lost", 1000.0)


def test_restart_whose_start_fails_is_recorded_as_a_failure() -> None:
    node = Watched("a", "a", "b")
    node.begun(1000, "a", "stop")
    node.ended(1100, "a", "stop")
    node.ended(1200, "a", "start", rc=5, reason="there is no interface ens192")
    node.ended(20_000, "a", "start")
    facts = node.said[-1].facts
    assert (facts["cause"], facts["reason"], facts["unserved_ms"]) == ("failed", "there is no interface ens192", 19_000.0)
