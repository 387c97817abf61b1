"""Tests of `crm drill` in virtual time, with the real scheduler and a simulated client."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from lxml import etree

from standfast.api.status_json import cluster_state_to_json
from standfast.base.report import Refused
from standfast.crm_language.move_constraints import MoveOrBanRequest
from standfast.diagnosis import drill_schedule
from standfast.diagnosis import failover_drill as drills
from standfast.diagnosis.evidence import TakeoverEvidence
from standfast.diagnosis.explain import suggested_changes
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.explain.what_if import simulate_until_settled
from standfast.diagnosis.failover_drill import (
    ClusterSnapshot,
    Drill,
    DrillFinished,
    DrillInterrupted,
    ManagerRequestFailed,
    MoveFinished,
    NetworkProbeTimes,
    ReplaceDrillConstraints,
    ResourceCleanupRequest,
)
from standfast.diagnosis.findings.checks import find_problems
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding
from standfast.history.history_text import describe_drill_result
from standfast.scheduler import injected_events
from standfast.scheduler.plan import compute_plan
from standfast.scheduler.simulate import simulate_graph_execution
from standfast.scheduler.status_and_transition_summary import observed_cluster_state
from standfast.shell import drill_command
from standfast.shell.readiness_command import problems_and_risks
from tests.unit.shell.shell_rig import NOW_S, FakeManager, Shell

ONE, TWO = "test-node-1", "test-node-2"
BASE = f"""primitive ip IPaddr2 params ip=192.0.2.10
property stonith-enabled=false no-quorum-policy=ignore
rsc_defaults resource-stickiness=100
location ip-home ip 50: {ONE}
"""
MANY = """primitive web Dummy
primitive app Dummy
primitive mail Dummy
primitive pinned Dummy
primitive cache Dummy
primitive off Dummy meta target-role=Stopped
clone caches cache
colocation web-with-ip inf: web ip
colocation app-with-ip inf: app ip
location only-one pinned -inf: test-node-2
"""
PING = "ping 192.0.2.10"


class World:
    """A simulated cluster that runs a drill. Each call of `look` advances the time by one second.

    A transition takes one such step. While the failover IP moves, it does not answer.
    """

    def __init__(self, more: str = "") -> None:
        shell = Shell()
        is_good, _, said = shell.file(BASE + more + "commit\n", "configure")
        assert is_good, said
        self.now_s = 0
        self.failing: list[str] = []
        self.root = deepcopy(shell.manager.tree())
        self.root.attrib.update({"have-quorum": "1", "dc-uuid": "2886729738"})
        self.settle()
        self.homes = self.places()
        self.reached = {ONE, TWO}
        self.local = ""
        """The node on which the drill runs, and which always answers its own pings. By default, it is a third node."""
        self.wrong: list[Finding] = []
        self.moves: list[dict[str, Any]] = []
        self.changes: list[ReplaceDrillConstraints] = []
        self.trips, self.left_out = drills.plan_service_round_trips(
            self.question(), observed_cluster_state(self.question().unpack())
        )
        self.drill = Drill(self.trips, self.root, "abc")

    def question(self) -> SchedulerInput:
        return SchedulerInput(self.root, NOW_S + self.now_s)

    def places(self) -> dict[str, str]:
        return drills.host_by_service(observed_cluster_state(self.question().unpack()))

    def settle(self) -> None:
        for _ in self.failing:
            self.root = simulate_graph_execution(
                self.root, compute_plan(self.question().unpack()).graph, NOW_S, failing=self.failing
            ).cib
        self.root = simulate_until_settled(self.question(), self.root)[1]
        self.is_busy = False

    def add(self, *constraints: etree._Element) -> None:
        next(self.root.iter("constraints")).extend(deepcopy(constraints))
        self.is_busy = True

    def look(self) -> DrillFinished | None:
        self.now_s += 1
        before, was_busy = self.places()["ip"], self.is_busy
        if was_busy:
            self.settle()
        answers = self.places()["ip"] == before and before in {*self.reached, self.local}
        situation = observed_cluster_state(self.question().unpack())
        status = {"quorate": True, "dc": self.local, "now_s": NOW_S + self.now_s, "situation": cluster_state_to_json(situation)}
        wrong = [*find_problems(Facts(status)), *self.wrong]
        asked = [NetworkProbeTimes(PING, self.now_s, self.now_s if answers else None, is_local=before == self.local)]
        for effect in self.drill.step(self.now_s, ClusterSnapshot(self.question(), situation, wrong, not was_busy, asked)):
            if isinstance(effect, DrillFinished):
                return effect
            if isinstance(effect, MoveFinished):
                self.moves.append(effect.facts)
                continue
            if isinstance(effect, ResourceCleanupRequest):
                for resource in effect.resources:
                    suggested_changes.clean_up_resource(resource, effect.node)(self.root)
                self.is_busy = True
                continue
            self.changes.append(effect)
            section = next(self.root.iter("constraints"))
            section[:] = [each for each in section if each.get("id") not in effect.removed]
            self.add(*effect.added)
        self.drill.check()
        return None

    def until(self, condition: Callable[[], object]) -> None:
        while not condition():
            assert self.look() is None

    def until_away(self) -> None:
        self.until(lambda: self.places()["ip"] == TWO)

    def end(self) -> DrillFinished:
        while (done := self.look()) is None:
            assert self.now_s < 600
        assert not [name for name in drill_schedule.drill_constraint_expiries(self.root) if "-abc-" in name]
        self.settle()
        return done


@pytest.mark.slow
def test_drill_moves_each_service_once_starting_with_the_least_disruptive() -> None:
    world = World(MANY)
    assert [(trip.service, trip.interrupted) for trip in world.trips] == [("mail", ("mail",)), ("ip", ("ip", "web", "app"))]
    assert world.left_out == {
        "pinned": "no other node may run it",
        "off": "it is stopped",
        "caches": "it does not run on one host alone",
    }
    assert world.end() == DrillFinished("passed", "", {})
    assert world.places() == world.homes
    assert [(move["service"], move["arrived"]) for move in world.moves] == [("mail", True)] * 2 + [("ip", True)] * 2
    assert [move["probes"] for move in world.moves[:2]] == [[], []]
    assert [(probe["probe"], probe["silent_ms"]) for move in world.moves for probe in move["probes"]] == [(PING, 1000)] * 2
    assert all(change.added for change in world.changes[:-1]), "no second drill can start between two moves"


@pytest.mark.slow
def test_drill_does_not_promote_the_original_primary_again_while_it_lacks_data() -> None:
    more = f"""primitive db Dummy
clone dbs db meta promotable=true
colocation ip-with-db inf: ip dbs:Promoted
node 2886729738: {ONE} attributes master-db=10
node 2886729748: {TWO} attributes master-db=10
"""
    world = World(more)
    assert [dict(trip.homes) for trip in world.trips] == [{"ip": ONE, "dbs": ONE}]
    assert world.end().result == "passed"

    world = World(more)
    world.until_away()
    world.wrong = [Finding("replica.behind", f"{ONE} lacks data of dbs", Advice(), resource="dbs")]
    done = world.end()
    assert (done.result, done.away) == ("ended", {"ip": TWO, "dbs": TWO})
    assert done.reason.startswith(f"{ONE} lacks data of dbs after ")


@pytest.mark.slow
@pytest.mark.parametrize(
    "failing",
    [["start_0@{}=1"], ["start_0@{}=6"], ["start_0@{}=5", "stop_0@{}=5"]],
    ids=["error", "fatal error", "the stop fails too"],
)
def test_drill_moves_the_service_back_and_leaves_no_ban_if_it_fails_to_start_on_the_target(failing: list[str]) -> None:
    world = World("primitive web Dummy\ncolocation with-ip inf: web ip\n")
    world.failing = [f"web_{each.format(TWO)}" for each in failing]
    done = world.end()
    situation = observed_cluster_state(world.question().unpack())
    assert (done.result, done.away, world.places()) == ("ended", {}, world.homes)
    assert (situation.failures, situation.fail_counts) == ((), ())
    assert list(world.drill.verdicts) == [("web", TWO)]
    assert world.now_s < 15


def test_failed_drill_marks_the_target_node_unfit_for_takeover_until_a_drill_passes() -> None:
    world = World()
    shell = Shell()
    assert shell.file(BASE + "commit\n", "configure")[0]

    def objections(reason: str) -> list[str]:
        drill_command._store_drill_results_on_nodes(shell.session, {("ip", TWO): reason})
        world.root.find("configuration/nodes")[:] = deepcopy(shell.manager.tree().find("configuration/nodes"))
        return [each.detail for each in TakeoverEvidence(world.question()).obstacles_on_node("ip", TWO)]

    assert objections("no answer") == [f"its drill to {TWO} failed: no answer"]
    assert objections("") == []


def test_drill_report_notes_the_unmeasured_outage_if_probes_ran_on_the_target_node() -> None:
    report = {"result": "passed", "moved": 2, "longest_ms": 0, "seen_from": TWO}
    assert describe_drill_result(report).startswith("drill passed")
    assert f"no client was measured: {TWO} was the target" in describe_drill_result({**report, "unmeasured": ["ip"]})


@pytest.mark.slow
def test_ctrl_c_moves_the_current_service_back_and_ends_the_drill() -> None:
    world = World("primitive a Dummy\nprimitive b Dummy\ngroup ab a b\n")
    world.until_away()
    world.drill.step(world.now_s, DrillInterrupted("Ctrl-C"))
    assert world.end() == DrillFinished("ended", "Ctrl-C", {})
    assert (world.places(), [move["service"] for move in world.moves]) == (world.homes, ["ip", "ip"])


def test_second_ctrl_c_ends_the_drill_without_moving_the_service_back() -> None:
    world = World()
    world.until_away()
    for _ in range(2):
        world.drill.step(world.now_s, DrillInterrupted("Ctrl-C"))
    assert world.end() == DrillFinished("ended", "Ctrl-C", {"ip": TWO})


def test_drill_moves_nothing_if_an_error_occurs_before_the_first_move() -> None:
    world = World()
    world.wrong = [Finding("links.down", "link 1 is down", Advice())]
    assert (world.end(), world.changes) == (DrillFinished("refused", "link 1 is down", {}), [])


def test_drill_moves_nothing_if_a_port_to_probe_does_not_answer() -> None:
    world = World()
    world.drill = Drill(world.trips, world.root, "abc", ["192.0.2.10:80"])
    assert (world.end(), world.changes) == (DrillFinished("refused", "192.0.2.10:80 gets no answer", {}), [])


def test_second_concurrent_drill_is_refused_and_moves_nothing() -> None:
    world = World()
    world.until(lambda: world.changes)
    world.drill, world.changes = Drill(world.trips, World().root, "other"), []
    while (done := world.look()) is None:
        pass
    assert (done.result, world.changes) == ("refused", [])


def test_drill_moves_the_service_back_if_clients_cannot_reach_it_on_the_target_node() -> None:
    world = World()
    world.reached = {ONE}
    assert world.end() == DrillFinished("ended", f"{PING} gets no answer", {})
    assert world.drill.verdicts == {("ip", TWO): f"{PING} gets no answer"}
    there, back = (move["probes"][0] for move in world.moves)
    assert (there["answers"], back["answers"]) == (False, True)
    assert 10_000 <= there["silent_ms"] + back["silent_ms"] <= 14_000


def test_drill_reports_no_outage_time_for_an_address_that_never_answered() -> None:
    world = World()
    world.reached = set()
    assert world.end().result == "passed"
    assert [move["probes"][0]["silent_ms"] for move in world.moves] == [None, None]


@pytest.mark.parametrize(("local", "unanswered"), [(ONE, [("192.0.2.10", TWO)]), (TWO, [])])
def test_own_answer_of_the_holder_does_not_condemn_a_network_that_drops_pings(local: str, unanswered: list) -> None:
    world = World()
    world.reached, world.local = set(), local
    assert world.end().result == "passed"
    assert (world.drill.verdicts, world.drill.unanswered_pings) == ({("ip", TWO): ""}, unanswered)
    assert [move["probes"][0]["silent_ms"] for move in world.moves] == [None, None]
    assert max(move["took_ms"] for move in world.moves) < 5000


def test_drill_on_the_holder_measures_the_outage_if_the_target_answers() -> None:
    world = World()
    world.local = ONE
    assert world.end().result == "passed"
    assert [move["probes"][0]["silent_ms"] for move in world.moves] == [1000, 1000]


@pytest.mark.parametrize(("more", "result"), [("", "ended"), ("routed_by=probe-port:62500", "passed")])
def test_drill_waits_longer_for_a_load_balancer(more: str, result: str) -> None:
    world = World(f"delete ip\nprimitive ip IPaddr2 params ip=192.0.2.10 {more}\n")
    world.reached = {ONE}
    world.until_away()
    for _ in range(15):
        assert world.look() is None or result == "ended"
    world.reached.add(TWO)
    assert world.end().result == result


@pytest.mark.parametrize(("lost", "away"), [(ONE, {"ip": TWO}), (TWO, {})])
def test_drill_ends_if_the_source_or_the_target_node_goes_offline(lost: str, away: dict[str, str]) -> None:
    world = World()
    world.until_away()
    injected_events.inject_node_shutdown(world.root, lost)
    world.is_busy = True
    assert world.end() == DrillFinished("ended", f"node {lost} is offline", away)


def test_manual_resource_move_ends_a_running_drill_and_stays_in_effect() -> None:
    world = World()
    world.until_away()
    world.add(*MoveOrBanRequest("ip", TWO).constraints())
    assert world.end() == DrillFinished("ended", "someone else changed resources or constraints", {"ip": TWO})
    assert world.root.find("configuration/constraints/*[@id='cli-prefer-ip']") is not None


def test_location_constraint_left_by_a_crashed_drill_expires_and_is_then_cleaned_up() -> None:
    world = World("location firmly ip 500: test-node-1\n")
    world.until_away()
    assert world.drill.step(world.now_s + 1, ManagerRequestFailed("no manager")) == ()
    assert world.drill.step(world.now_s + 31, ManagerRequestFailed("no manager")) == (
        DrillFinished("ended", "no manager", {"ip": TWO}),
    )
    (end_s,) = drill_schedule.drill_constraint_expiries(world.root).values()
    assert end_s - NOW_S < 300
    assert (
        drill_schedule.is_drill_or_cleanup_due(world.root, end_s - 1),
        drill_schedule.is_drill_or_cleanup_due(world.root, end_s),
    ) == (
        False,
        True,
    )
    world.now_s = end_s - NOW_S
    world.settle()
    assert world.places()["ip"] == ONE


@pytest.mark.parametrize(
    ("now", "then"),
    [
        ("2026-10-20T12:00:00+02:00", "2026-10-25T04:00:00+01:00"),  # daylight saving time ends that night
        ("2026-11-01T03:59:59+01:00", "2026-11-01T04:00:00+01:00"),
        ("2026-11-01T04:00:00+01:00", "2026-11-08T04:00:00+01:00"),
    ],
)
def test_weekly_drill_time_resolves_to_the_next_matching_local_time(now: str, then: str) -> None:
    assert (
        drill_schedule.next_weekly_occurrence(
            "Sun 04:00", int(datetime.fromisoformat(now).timestamp()), ZoneInfo("Europe/Berlin")
        )
        == then
    )
    assert (
        drill_schedule.next_weekly_drill_time_s({"drill-at": "sunday 4:00", "drill-next": then})
        == datetime.fromisoformat(then).timestamp()
    )
    assert drill_schedule.next_weekly_drill_time_s({"drill-at": "Mon 04:00", "drill-next": then}) is None


@pytest.mark.parametrize("at", ["", "Sun", "04:00", "Sun 24:00", "Sunny 04:00", "S 04:00"])
def test_invalid_weekly_drill_time_is_refused(at: str) -> None:
    with pytest.raises(Refused):
        drill_schedule.next_weekly_occurrence(at, NOW_S)


def test_weekly_drill_that_is_hours_overdue_is_skipped_until_next_week() -> None:
    shell = Shell()
    shell.manager.verb_history_add = lambda _request: {}  # type: ignore[attr-defined]
    assert shell.run("drill", "--at", "Sun 04:00")[1].startswith("A drill of all services runs every Sun 04:00, next on ")
    due_s = drill_schedule.next_weekly_drill_time_s(drill_schedule.weekly_drill_schedule(shell.manager.tree()))
    assert due_s is not None
    assert (
        drill_schedule.is_drill_or_cleanup_due(shell.manager.tree(), due_s - 1),
        drill_schedule.is_drill_or_cleanup_due(shell.manager.tree(), due_s),
    ) == (False, True)

    shell.session.now_s = lambda: due_s + 7200
    assert [shell.run("drill", "--due")[0] for _ in range(2)] == [True, True]
    (entry,) = (request["facts"] for request in shell.manager.requests if request["verb"] == "history.add")
    assert (entry["result"], entry["reason"]) == ("refused", "it was due 2 h 0 min ago")
    assert not drill_schedule.is_drill_or_cleanup_due(shell.manager.tree(), due_s + 6 * 86_400)

    assert shell.run("drill", "--at", "never")[1] == "There is no weekly drill.\n"
    assert drill_schedule.weekly_drill_schedule(shell.manager.tree()) == {}


@pytest.mark.parametrize(
    "words", [("--probe", "web:80"), ("--probe", "192.0.2.1"), ("--plan", "--last"), ("nothing",), ("--at",)]
)
def test_invalid_drill_arguments_are_refused_and_change_nothing(words: tuple[str, ...]) -> None:
    shell = Shell()
    assert shell.run("drill", *words)[0] is False
    assert all(request["verb"] != "cib.apply" for request in shell.manager.requests)


@pytest.mark.slow
@pytest.mark.not_repeated("restricted", "a forecast needs the whole configuration")
def test_service_that_depends_on_one_host_is_a_finding_but_refuses_no_drill() -> None:
    shell = Shell(FakeManager(etree.tostring(World(MANY).root)))
    status = shell.session.cluster.status()
    found = problems_and_risks(shell.session, status, {}, is_for_drill=False)
    assert [each.state for each in found] == [f"if {ONE} fails, pinned stays down"]
    assert problems_and_risks(shell.session, status, {}, is_for_drill=True) == []
