"""The outage in the history, the log, the status, the metrics and the alerts is that of the service, and not of its address."""

from __future__ import annotations

import pytest

from standfast.agents.user_commands import COMMAND_VARIABLE
from standfast.api.status_json import cluster_state_from_json
from standfast.base.node_attributes import READINESS_ATTRIBUTE
from standfast.base.operations import AgentExited, RunAgent
from standfast.diagnosis.cluster_summary import cluster_status_headline
from standfast.diagnosis.findings.checks import find_problems
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.readiness_report import Listener, ReadinessReport, ResourceResult, encode_report
from standfast.history.failover_list import downtime_of_addresses, failovers, history_metrics, outages
from standfast.history.history_entries import Entry
from standfast.history.history_text import describe_entry, without_duplicates
from standfast.history.outage_record import OutageRecord
from standfast.tools.exporter import unavailable_services_metric
from tests.support.cluster import SECOND
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.services import ADDRESS, STOPPED, Services, crm_cluster, service

pytestmark = pytest.mark.slow
STICKY = "property no-quorum-policy=ignore\nrsc_defaults resource-stickiness=1000\nalert mail /bin/mail"
EVERYWHERE = (service("web"), "clone web-all web", "colocation with-web 100000: vip web-all")
CHECKED = (
    "primitive ok ocf:standfast:check params check=is-healthy fall=2 op monitor interval=2s",
    "clone ok-all ok\nlocation where-ok vip rule 100000: ok eq 1",
)


class Checks(Part):
    """The health check fails on the hosts in `failing`."""

    def __init__(self) -> None:
        self.failing: set[str] = set()

    def touch(self, proceed: Proceed, host: Host, effect: object) -> None:
        if isinstance(effect, RunAgent) and COMMAND_VARIABLE in dict(effect.environment):
            self.cluster.step_later(10_000, host.id, AgentExited(effect.run, int(host.name in self.failing), b"", b""))
        else:
            proceed(host, effect)


class Site:
    """A pair that serves `vip` on n1, with its observers running."""

    def __init__(self, *lines: str) -> None:
        self.checks = Checks()
        self.cluster = crm_cluster(STICKY, nodes=2, parts=[self.checks])
        self.observers = [host.observe() for host in self.cluster.hosts.values()]
        self.cluster.install(1, 2)
        self.cluster.shell.define(ADDRESS, "location home vip 10: n1", *lines)
        self.services = self.cluster.part(Services)
        self.cluster.run(15)
        assert self.cluster.holders() == ["n1"]

    def break_web(self, *nodes: str) -> None:
        for node in nodes:
            self.services.states[node, "web"] = STOPPED
            self.services.fails[f"{node} web start"] = 1

    @property
    def entries(self) -> list[Entry]:
        return sorted((entry for each in self.observers for entry in each.entries), key=lambda entry: entry.at_us)

    def outages(self) -> list[tuple[str, float, float]]:
        """Return the cause, and the shortest and longest possible length in seconds."""
        own = (each for each in failovers(self.entries) if each.resource == "vip")
        return [(each.cause, (each.unserved_ms - each.entry.uncertain_ms) / 1000, each.unserved_ms / 1000) for each in own]

    def unplanned_s(self) -> float:
        (downtime,) = downtime_of_addresses(self.entries, 0, self.cluster.now.wall_us)
        return downtime.unplanned_s

    def headline(self) -> str:
        status = self.cluster.status("n1")
        return cluster_status_headline(status, cluster_state_from_json(status["situation"]), ())

    def log(self) -> list[str]:
        return [line.as_one_line() for each in self.observers for line in each.lines]


def test_outage_lasts_while_the_followed_clone_runs_nowhere_and_ends_with_the_move() -> None:
    site = Site(*EVERYWHERE)
    site.cluster.shell.force("node standby n2")
    site.break_web("n1")
    broken_us = site.cluster.now_us
    site.cluster.run(38)
    assert 37 <= site.unplanned_s() <= 48
    site.cluster.shell.force("node online n2")
    site.cluster.until(10, "n2")
    true_s = (site.cluster.now_us - broken_us) / SECOND
    site.cluster.run(2)
    ((cause, shortest_s, longest_s),) = site.outages()
    assert cause == "failed"
    assert shortest_s <= true_s <= longest_s <= shortest_s + 10.1
    assert site.unplanned_s() == pytest.approx(longest_s)
    metrics = {
        (name, labels.get("cause"), labels.get("days")): value
        for name, _, labels, value in history_metrics(site.entries, site.cluster.now.wall_us)
    }
    assert metrics["address_unserved_seconds", "failed", "1"] == pytest.approx(longest_s)
    (told,) = (
        describe_entry(entry) for entry in without_duplicates(site.entries) if "from" in entry.facts and "address" in entry.facts
    )
    assert told.startswith("n2 took over vip (172.16.0.100) after it failed on n1 (web has failed): not served for ")
    assert told in site.log()


def test_check_that_fails_everywhere_is_an_outage_although_nothing_moves() -> None:
    site = Site(*CHECKED)
    site.checks.failing.add("n2")
    site.cluster.run(6)
    assert site.headline() == "All services are running"
    site.checks.failing.add("n1")
    site.cluster.run(20)
    assert site.headline() == "vip is not served on n1: the check ok fails"
    (sample,) = unavailable_services_metric(site.cluster.status("n2")).samples
    assert sample.labels == {"resource": "vip", "fault": "is not served"}
    assert site.cluster.shell.page("n1")[0] == site.headline()
    site.checks.failing.remove("n1")
    site.cluster.run(5)
    ((cause, shortest_s, longest_s),) = site.outages()
    assert (cause, site.headline()) == ("check-failed", "All services are running")
    assert shortest_s <= 20 <= longest_s <= 25
    alerts = [call.event.facts for each in site.observers for call in each.alert_calls if call.event.kind == "service"]
    assert [(alert["node"], alert["rc"]) for alert in alerts] == [("n1", "1"), ("n1", "0")]


def test_move_of_a_group_lasts_from_the_stop_of_its_last_member_to_its_start() -> None:
    site = Site(service("web"), "group site vip web")
    site.services.takes_s |= {"web stop": 3, "web start": 4}
    site.cluster.shell.force("resource move site n2")
    site.cluster.run(10)
    assert site.outages() == [("moved", pytest.approx(7, abs=0.5), pytest.approx(7, abs=0.5))]
    assert not [line for line in site.log() if "is not served" in line]


def test_takeover_from_a_lost_node_lasts_until_the_service_runs() -> None:
    site = Site(service("web"), "colocation web-with-vip inf: web vip", "order vip-first Mandatory: vip web")
    site.services.takes_s["web start"] = 9
    site.cluster.lose("n1")
    site.cluster.run(30)
    ((cause, _, longest_s),) = site.outages()
    assert (cause, longest_s >= 9) == ("node-lost", True)


def test_restart_in_place_is_an_outage_since_the_last_monitor() -> None:
    site = Site(service("web"), "group site vip web")
    site.services.states["n1", "web"] = STOPPED
    site.cluster.run(15)
    assert site.outages() == [("failed", pytest.approx(0, abs=0.2), pytest.approx(10, abs=0.2))]
    (own,) = (each for each in failovers(site.entries) if each.resource == "web")
    assert own.unserved_ms == pytest.approx(10_000, abs=200)


def test_cleanup_and_failures_on_the_standby_are_no_outage() -> None:
    site = Site(*EVERYWHERE)
    site.break_web("n2")
    site.cluster.run(15)
    site.cluster.shell.force("resource refresh")
    site.cluster.run(15)
    assert (site.outages(), site.unplanned_s()) == ([], 0)


def test_cleanup_that_repairs_the_service_ends_its_outage() -> None:
    site = Site(*EVERYWHERE)
    site.cluster.shell.force("node standby n2")
    site.break_web("n1")
    site.cluster.run(20)
    site.cluster.shell.force("resource refresh")
    site.cluster.run(30)
    assert [cause for cause, *_ in site.outages()] == ["failed"]
    assert site.unplanned_s() < 35


def test_clone_that_gets_its_former_id_back_has_not_moved_and_was_not_down() -> None:
    site = Site(*EVERYWHERE)
    site.cluster.shell.force("node standby n2")
    site.cluster.shell.force("configure delete web-all with-web web")
    site.cluster.shell.force("node online n2")
    site.cluster.run(22)
    site.cluster.shell.define(*EVERYWHERE)
    site.cluster.run(2)
    assert [each for each in outages(site.entries) if each.resource == "web"] == []
    assert [line for line in site.log() if line.startswith("web ") and "not served" in line] == []


@pytest.mark.parametrize("dark_s", [1, 12])
def test_dark_link_is_an_outage_if_no_node_does_better(dark_s: int) -> None:
    site = Site()
    site.cluster.shell.force("node standby n2")
    site.cluster.host("n1").carrier = False
    site.cluster.at(0, ("net", 1))
    site.cluster.run(dark_s)
    assert site.headline() == "vip is not served on n1: eth0 has no carrier"
    site.cluster.host("n1").carrier = True
    site.cluster.at(0, ("net", 1))
    site.cluster.run(1)
    assert site.outages() == [("dark-link", pytest.approx(dark_s, abs=1), pytest.approx(dark_s + 0.4, abs=1))]


VIP = {"resource": "vip", "address": "192.0.2.100"}
REFUSED = VIP | {"cause": "unrouted", "reason": "the calls to Hetzner fail", "from_start": True}


def record(*rows: tuple[str, int, str, dict]) -> list[Entry]:
    return [Entry(node, number, at_s * SECOND, *rest) for number, (node, at_s, *rest) in enumerate(rows, 1)]


def test_refused_token_is_an_unplanned_outage_until_the_route_arrives() -> None:
    waiting = [("a", 1, "taken", VIP | {"cause": "started"}), ("a", 100, "released", VIP), ("b", 101, "unserved", REFUSED)]
    (downtime,) = downtime_of_addresses(record(*waiting), 0, 150 * SECOND)
    assert (downtime.unplanned_s, downtime.down_us) == (50, 100 * SECOND)
    taken = ("b", 160, "taken", VIP | {"from": "a", "cause": "moved", "unserved_ms": 60_000})
    (outage,) = failovers(record(*waiting, taken, ("b", 160, "served", REFUSED | {"from": "b", "unserved_ms": 59_000})))
    assert (outage.cause, outage.source, outage.unserved_ms) == ("unrouted", "a", 60_000)


def test_lapse_does_not_outlive_the_manager_that_recorded_it() -> None:
    entries = record(("a", 1, "taken", VIP | {"cause": "started"}), ("a", 9, "unserved", REFUSED), ("a", 20, "begun", {}))
    (downtime,) = downtime_of_addresses(entries, 0, 1000 * SECOND)
    assert (downtime.unplanned_s, downtime.down_us) == (11, 0)


FOUND = "a", 21, "found", {"resource": "vip"}
MISSED = "b", 15, "view", {"members": ("b",), "left": ("a",)}
GIVEN_UP = "b", 15, "report", {"code": "controller.manager-absent", "without_manager": ("a",)}


@pytest.mark.parametrize(
    ("boot_id", "others", "is_down"),
    [
        ("first", [FOUND], False),
        ("first", [("a", 10, *FOUND[2:]), FOUND], False),
        ("first", [FOUND, ("a", 35, "unserved", REFUSED)], True),
        ("second", [], True),
        ("first", [MISSED], True),
        ("first", [MISSED, FOUND], False),
        ("first", [GIVEN_UP], True),
        ("first", [GIVEN_UP, FOUND], False),
        ("first", [("b", 12, "taken", VIP), FOUND, ("b", 30, "failed", VIP | {"operation": "monitor", "rc": 7})], False),
    ],
)
def test_new_manager_ends_a_lapse_only_if_it_has_the_address_and_records_no_fault(
    boot_id: str, others: list, *, is_down: bool
) -> None:
    start = ("a", 0, "begun", {"boot_id": "first"}), ("a", 1, "taken", VIP | {"cause": "started"})
    rows = *start, ("a", 9, "unserved", REFUSED), ("a", 20, "begun", {"boot_id": boot_id}), *others
    since_us, _ = OutageRecord(record(*sorted(rows, key=lambda row: row[1]))).current_outage("vip")
    assert since_us == (9 * SECOND if is_down else 0)


def test_fault_that_a_third_manager_finds_does_not_continue_the_lapse_under_the_first() -> None:
    first = ("a", 1, "taken", VIP | {"cause": "started"}), ("a", 9, "unserved", REFUSED), ("a", 20, "begun", {}), FOUND
    third = ("a", 900, "begun", {}), ("a", 901, "found", {"resource": "vip"}), ("a", 902, "unserved", REFUSED)
    assert [each.entry.at_us for each in outages(OutageRecord(record(*first, *third)))] == [20 * SECOND]


def test_node_that_reports_its_dark_link_before_it_is_lost_still_counts_as_lost() -> None:
    dark = VIP | {"cause": "dark-link", "reason": "eth0 has no carrier"}
    taken = VIP | {"from": "a", "cause": "node-lost", "unserved_ms": 1000}
    (outage,) = failovers(
        record(("a", 1, "taken", VIP | {"cause": "started"}), ("a", 9, "unserved", dark), ("b", 11, "taken", taken))
    )
    assert (outage.cause, outage.unserved_ms) == ("node-lost", 2000)


def test_stop_of_a_member_during_a_move_is_no_fault_of_its_node() -> None:
    """A drill ends at the first fault of a node."""
    site = Site(service("web"), "group site vip web")
    site.services.takes_s["web stop"] = 5
    site.cluster.shell.force("resource move site n2")
    assert [(each.code, each.node) for each in find_problems(Facts(site.cluster.status("n1")))] == [("service.unserved", "")]


def test_outage_does_not_include_the_time_in_which_the_other_side_of_a_split_served() -> None:
    entries = record(
        ("a", 1, "taken", VIP | {"cause": "started"}),
        ("a", 100, "released", VIP),
        ("b", 107, "taken", VIP | {"from": "a", "cause": "node-lost", "unserved_ms": 7_000}),
        ("b", 132, "released", VIP),
        ("a", 139, "taken", VIP | {"from": "a", "cause": "moved", "unserved_ms": 39_000}),
    )
    assert [(each.source, each.unserved_ms) for each in failovers(entries)] == [("a", 7_000), ("b", 7_000)]


def view(*members: str, left: tuple[str, ...] = (), quorate: bool = True) -> dict:
    return {"members": members, "joined": [], "left": left, "quorate": quorate, "reason": ""}


def lengths_s(entries: list[Entry]) -> list[tuple[float, float]]:
    """Return the shortest and longest possible length of each outage."""
    return [((each.unserved_ms - each.entry.uncertain_ms) / 1000, each.unserved_ms / 1000) for each in failovers(entries)]


STARTED = ("a", 1, "taken", VIP | {"cause": "started"})
PARTED_AT_105 = (("b", 105, "view", view("b", left=("a",))),)


def lost_since_100(at_s: int) -> tuple[str, int, str, dict]:
    return "b", at_s, "taken", VIP | {"from": "a", "cause": "node-lost", "unserved_ms": 1000 * (at_s - 100)}


@pytest.mark.parametrize(
    ("own_side", "expected"),
    [
        pytest.param([], (40, 40), id="dead"),
        pytest.param(
            [("a", 105, "view", view("a", left=("b",), quorate=False)), ("a", 106, "released", VIP)], (34, 40), id="cut"
        ),
        pytest.param(
            [
                ("a", 105, "view", view("a", left=("b",))),
                ("a", 138, "view", view("a", quorate=False)),
                ("a", 138, "released", VIP),
            ],
            (2, 7),
            id="kept quorum",
        ),
        pytest.param(
            [
                ("a", 105, "view", view("a", left=("b",))),
                ("b", 110, "fencing", {"node": "a", "operation": "off", "state": "success"}),
            ],
            (30, 40),
            id="fenced",
        ),
    ],
)
def test_outage_after_a_loss_follows_what_the_lost_node_has_recorded(own_side: list, expected: tuple[int, int]) -> None:
    assert lengths_s(record(STARTED, *PARTED_AT_105, *own_side, lost_since_100(140))) == [expected]


def test_takeover_that_has_waited_for_its_route_is_no_outage_if_the_other_side_served() -> None:
    split = (("a", 105, "view", view("a", left=("b",))), *PARTED_AT_105, ("b", 106, "unserved", REFUSED))
    assert lengths_s(record(STARTED, *split, lost_since_100(140), ("a", 150, "view", view("a", "b")))) == [(0, 0)]


def test_lapse_of_the_second_holder_ends_with_its_address() -> None:
    entries = record(STARTED, ("b", 10, "unserved", REFUSED), ("b", 20, "released", VIP))
    assert downtime_of_addresses(entries, 0, 1000 * SECOND)[0].unplanned_s == 0


@pytest.mark.parametrize(("boots", "known_s"), [({"b": 100, "a": 150}, 52), ({"a": 100, "b": 150}, 52), ({"b": 120}, 32)])
def test_outage_after_a_power_cut_of_all_hosts_is_known_from_the_first_boot(boots: dict[str, int], known_s: int) -> None:
    rows = [row for node, at_s in boots.items() for row in ((node, at_s, "begun", {}), (node, at_s, "view", view(node)))]
    rows += [(node, 151, "view", view(*boots)) for node in boots]
    (outage,) = failovers(record(STARTED, *rows, ("b", 152, "taken", VIP | {"cause": "started"})))
    assert describe_entry(outage.entry).endswith(f"from a, which was lost: not served for at least {known_s} s")


def test_first_start_that_fails_on_one_node_and_succeeds_on_another_is_no_takeover() -> None:
    site = Site()
    site.services.fails["n2 app start"] = 1
    site.cluster.shell.define(service("app", on="n2"))
    site.cluster.run(3)
    assert site.services.nodes_of("app") == "n1"
    assert not [each for each in failovers(site.entries) if each.resource == "app"]


def test_start_of_a_replica_is_no_takeover() -> None:
    site = Site(service("db"), "clone dbs db meta promotable=true clone-max=1", "location db-home dbs 10: n1")
    site.cluster.shell.force("node standby n1")
    site.cluster.run(15)
    starts = (each for each in OutageRecord(site.entries).entries if each.kind == "taken" and each.facts["resource"] == "db")
    assert [*map(describe_entry, starts)] == ["db was started on n1 as a replica", "db was started on n2 as a replica"]


def test_headline_names_a_service_that_clients_cannot_reach() -> None:
    site = Site(*EVERYWHERE)
    result = ResourceResult("", was_running=True, listeners=(Listener(80, "tcp", "127.0.0.1"),))
    report = encode_report(ReadinessReport({"vip": ResourceResult("", was_running=True), "web": result}))
    site.cluster.shell.force(f"node status-attr n1 set '{READINESS_ATTRIBUTE}' {report}")
    site.cluster.run(1)
    assert site.headline() == "vip is not served on n1: web listens only on 127.0.0.1 port 80"
    (found,) = find_problems(Facts(site.cluster.status("n1")))
    assert found.is_outage
    assert found.advice.first.startswith("on every node, let web listen on all addresses")
