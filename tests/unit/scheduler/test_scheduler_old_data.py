"""Tests which resources old-data=wait guards, what the scheduler does with a node that is not current, and what users read."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.base.configuration_reader import LocalTime
from standfast.cib.data_copies import DataCopies, Doubt, NamedCopies, read_data_copies
from standfast.diagnosis.explain.explain_resource import SchedulerInput, explain
from standfast.diagnosis.explain.remedies import Advisor
from standfast.scheduler.old_data import guarded_resources
from standfast.scheduler.plan import schedule
from standfast.scheduler.plan_result import ActionKind
from tests.support.old_data_cibs import ADDRESS, DATABASE, SERVICE, WITH_PRIMARY, cib_of_b, meta

NOW_S = 1_800_000_000
ONLY_A = NamedCopies(("a",), "a")


def guarded(resources: str, **options: str) -> dict[str, list[int]]:
    return {each.id: sorted(each.nodes) for each in guarded_resources(cib_of_b(resources, **options), LocalTime(NOW_S))}


def planned(root: etree._Element) -> set[tuple[str, str]]:
    actions = schedule(root, NOW_S).graph.actions
    return {(each.resource, each.operation) for each in actions if each.kind is ActionKind.RSC_OP and each.operation != "monitor"}


@pytest.mark.parametrize(
    ("lone_boot", "value", "is_guarded"),
    [("serve", "", True), ("wait", "", False), ("serve", "start", False), ("wait", "wait", True), ("wait", "wiat", True)],
)
def test_meta_attribute_decides_which_resources_are_guarded(lone_boot: str, value: str, is_guarded: bool) -> None:
    stated = meta("old-data", value) if value else ""
    for resource in (SERVICE.format(stated), DATABASE.format(stated)):
        assert bool(guarded(resource, lone_boot=lone_boot)) == is_guarded


@pytest.mark.parametrize(
    "resource",
    [
        pytest.param(ADDRESS, id="failover IP"),
        pytest.param(SERVICE.format(meta("requires", "nothing")), id="requires nothing"),
        pytest.param(DATABASE.format(meta("promoted-max", "3")), id="Galera"),
        pytest.param(f'<clone id="all">{SERVICE.format(meta("lone-boot", "wait"))}</clone>', id="RabbitMQ"),
        pytest.param('<primitive id="switch" class="stonith" type="fence_dummy"/>', id="fence device"),
    ],
)
def test_what_has_no_single_newest_copy_is_not_guarded(resource: str) -> None:
    assert guarded(resource) == {}


def rule(expression: str) -> str:
    return (
        f'<rsc_location id="l" rsc="app"><rule id="r" score="-INFINITY"><expression id="e" {expression}/></rule></rsc_location>'
    )


@pytest.mark.parametrize(
    ("constraint", "nodes"),
    [
        ('<rsc_location id="voter" rsc="app" node="a" score="-INFINITY"/>', [2]),
        ('<rsc_location id="cli-ban-app-on-a" rsc="app" node="a" score="-INFINITY"/>', [1, 2]),
        ('<rsc_location id="avoid" rsc="app" node="a" score="-100"/>', [1, 2]),
        (rule('attribute="#uname" operation="ne" value="a"'), [1]),
        (rule('attribute="check" operation="not_defined"'), [1, 2]),
    ],
)
def test_only_a_lasting_ban_says_that_a_node_has_no_copy(constraint: str, nodes: list[int]) -> None:
    assert guarded(SERVICE.format(""), constraints=constraint) == {"app": nodes}


def test_copies_survive_the_round_trip_through_the_cib() -> None:
    copies = DataCopies({"db": NamedCopies(("a", "b&c"), "a", ("d",)), "app": NamedCopies(())}, Doubt.MISSED)
    assert read_data_copies(cib_of_b("", copies=copies)) == copies


@pytest.mark.parametrize("is_current", [True, False])
def test_node_that_is_not_current_runs_a_replica_but_serves_nothing(is_current: bool) -> None:
    copies = DataCopies({} if is_current else {"db": ONLY_A, "app": ONLY_A})
    actions = planned(cib_of_b(DATABASE.format("") + SERVICE.format(""), copies=copies))
    assert actions == {("db", "start"), *([("db", "promote"), ("app", "start")] if is_current else [])}


@pytest.mark.parametrize(("doubt", "is_stopped"), [(Doubt.NONE, True), (Doubt.MISSED, True), (Doubt.UNKNOWN, False)])
def test_what_serves_is_stopped_only_if_its_data_is_known_to_be_old(doubt: Doubt, is_stopped: bool) -> None:
    copies = DataCopies({"db": ONLY_A, "app": ONLY_A}, doubt)
    root = cib_of_b(DATABASE.format("") + SERVICE.format(""), copies=copies, results={"db": "promote", "app": "start"})
    assert planned(root) == ({("db", "demote"), ("app", "stop")} if is_stopped else set())


@pytest.mark.parametrize("resource", ["db-clone", "app", "ip"])
@pytest.mark.parametrize(
    ("doubt", "cause"),
    [(Doubt.MISSED, "b has missed what a served"), (Doubt.UNKNOWN, "b cannot know whether a served without it")],
)
def test_outage_names_the_awaited_node_and_the_override_with_its_price(resource: str, doubt: Doubt, cause: str) -> None:
    copies = DataCopies({"db": ONLY_A, "app": ONLY_A}, doubt)
    resources = DATABASE.format("") + SERVICE.format("") + ADDRESS
    question = SchedulerInput(cib_of_b(resources, constraints=WITH_PRIMARY, copies=copies, results={"db": "start"}), NOW_S)
    remedy = "start a; or, to lose for good whatever was written without b: crm node accept-old-data b"
    explanation = explain(question, resource)[0]
    assert cause in explanation.sentence()
    assert [cure.command for cure in explanation.cures] == [remedy]
    assert Advisor(question).advise_on_outage(resource)[2].sentence() == remedy
