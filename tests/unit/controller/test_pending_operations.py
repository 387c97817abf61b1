"""An operation in progress keeps its place in every order, whichever node joins, leaves or coordinates meanwhile."""

from __future__ import annotations

import pytest

from standfast.base.holds import HoldReason
from tests.support.cluster import SimulatedCluster
from tests.support.slow_agents import SlowAgents, database, service, with_slow_agents
from tests.support.small_site import FailingAgents

pytestmark = pytest.mark.slow

PAIR_AND_JOINER = pytest.mark.parametrize(
    ("first", "second", "joiner"), [("n1", "n2", 3), ("n2", "n3", 1)], ids=["same coordinator", "new coordinator"]
)
ADDRESS = "primitive vip IPaddr2 params ip=172.16.0.100 op monitor interval=10s\n"


def without(joiner: int, configuration: str) -> SimulatedCluster:
    """Return a cluster in which the node `joiner` is off, and may run nothing when it returns."""
    rig = with_slow_agents(f"{configuration}\nlocation never /./ -inf: n{joiner}")
    rig.lose(f"n{joiner}")
    rig.part(SlowAgents).calls.clear()
    return rig


def join(rig: SimulatedCluster, joiner: int) -> None:
    rig.power_on(f"n{joiner}")
    rig.run(5)


@PAIR_AND_JOINER
@pytest.mark.parametrize("variant", ["plain", "refresh"])
def test_promotion_waits_for_a_slow_demotion_when_a_node_joins(first: str, second: str, joiner: int, variant: str) -> None:
    rig = without(joiner, database())
    rig.part(SlowAgents).slow.add(f"{first} db demote")
    rig.shell.type(f"crm node attribute {second} set master-db 1000", f"crm node standby {first}")
    if variant == "refresh":
        rig.ask(second, "resource.cleanup", refresh=True)
    join(rig, joiner)
    assert rig.part(SlowAgents).take_calls() == [f"{first} db demote"]
    rig.part(SlowAgents).release()
    assert rig.part(FailingAgents).promoted == {(second, "db")}


@PAIR_AND_JOINER
@pytest.mark.parametrize("slow", ["promote", "post-promote"])
def test_dependent_waits_for_a_promotion_and_its_notification_when_a_node_joins(
    first: str, second: str, joiner: int, slow: str
) -> None:
    constraints = "colocation c inf: fs dbs:Promoted\norder o Mandatory: dbs:promote fs:start"
    rig = without(joiner, database("notify=true") + service("fs") + constraints)
    rig.part(SlowAgents).slow.add(f"{second} db {slow}")
    rig.shell.type(f"crm node standby {first}")
    join(rig, joiner)
    assert rig.part(SlowAgents).calls[-1] == f"{second} db {slow}"
    assert f"start of fs on {second} is held until db " in rig.shell.crm(first, "resource", "why", "fs")[2]
    rig.part(SlowAgents).release()
    assert rig.part(SlowAgents).calls[-3:] == [f"{second} db promote", f"{second} db post-promote", f"{second} fs start"]


@PAIR_AND_JOINER
@pytest.mark.parametrize("slow", [0, 1, 2])
def test_live_migration_runs_once_when_a_node_joins(first: str, second: str, joiner: int, slow: int) -> None:
    rig = without(joiner, service("vm", "meta allow-migrate=true"))
    steps = [f"{first} vm migrate_to", f"{second} vm migrate_from", f"{first} vm stop"]
    rig.part(SlowAgents).slow.add(steps[slow])
    rig.shell.type(f"crm node standby {first}")
    join(rig, joiner)
    rig.part(SlowAgents).release()
    assert rig.part(SlowAgents).calls == steps


@PAIR_AND_JOINER
@pytest.mark.parametrize("meta", ["", "clone-min=2"])
def test_clone_starts_once_and_before_its_dependent_when_a_node_joins(first: str, second: str, joiner: int, meta: str) -> None:
    clone = f"clone stores store meta target-role=Stopped {meta}\norder o Mandatory: stores web"
    rig = without(joiner, service("store") + service("web") + clone)
    rig.part(SlowAgents).slow = {f"{first} store start", f"{second} store start"}
    rig.shell.type("crm resource start stores")
    join(rig, joiner)
    assert sorted(rig.part(SlowAgents).take_calls()) == sorted(rig.part(SlowAgents).slow)
    rig.part(SlowAgents).release()
    assert rig.part(SlowAgents).calls == [f"{first} web start"]


@PAIR_AND_JOINER
def test_address_with_one_way_orders_follows_the_primary_after_an_interrupted_move(first: str, second: str, joiner: int) -> None:
    constraints = """colocation a inf: ip dbs:Promoted
order b Mandatory: dbs:promote ip:start symmetrical=false
order c Mandatory: dbs:demote ip:stop symmetrical=false"""
    rig = without(joiner, database("notify=true") + service("ip") + constraints)
    rig.part(SlowAgents).slow.add(f"{first} db demote")
    rig.shell.type(f"crm node attribute {second} set master-db 1000")
    join(rig, joiner)
    rig.part(SlowAgents).release()
    assert [node for node, resource in rig.running if resource == "ip"] == [second]


def test_operation_of_a_departed_node_is_not_awaited() -> None:
    rig = with_slow_agents(service("web", "meta target-role=Stopped") + "location l web 10: n3")
    rig.part(SlowAgents).slow.add("n3 web start")
    rig.shell.type("crm resource start web")
    rig.lose("n3")
    assert rig.part(SlowAgents).calls == ["n3 web start", "n1 web start"]


@pytest.mark.parametrize("common", ["", service("base") + "clone c base\norder a Mandatory: c web\norder b Optional: c vip"])
def test_failover_ip_does_not_wait_for_a_slow_start_that_it_is_not_ordered_with(common: str) -> None:
    rig = with_slow_agents(ADDRESS + service("web", "meta target-role=Stopped") + f"location l web 10: n2\n{common}")
    assert rig.holders() == ["n1"]
    rig.part(SlowAgents).slow.add("n2 web start")
    rig.shell.type("crm resource start web")
    rig.lose("n1")
    assert rig.holders() in (["n2"], ["n3"])
    assert rig.part(SlowAgents).calls == ["n2 web start"]


@pytest.mark.parametrize(("interleave", "calls"), [("true", ["n1 ntp stop", "n1 ntp start"]), ("false", [])])
def test_only_an_interleaved_clone_recovers_while_its_base_starts_on_another_node(interleave: str, calls: list[str]) -> None:
    clones = "".join(f"{service(name)}clone {name}s {name} meta interleave={interleave}\n" for name in ("router", "ntp"))
    rig = with_slow_agents(clones + "order o Mandatory: routers ntps\ncolocation c inf: ntps routers")
    rig.part(SlowAgents).slow.add("n2 router start")
    rig.shell.type("crm node standby n2", "crm node online n2")
    rig.part(SlowAgents).calls.clear()
    rig.running.discard(("n1", "ntp"))
    rig.run(5)
    assert rig.part(SlowAgents).calls == calls
    rig.part(SlowAgents).release()
    assert len(rig.running) == 6


@pytest.mark.parametrize("tie", ["order o Serialize: b a", "order o Optional: a b", "property batch-limit=1"])
def test_start_waits_for_a_slow_start_that_it_must_not_overlap(tie: str) -> None:
    rig = with_slow_agents(service("a", "meta target-role=Stopped") + service("b", "meta target-role=Stopped") + tie)
    rig.part(SlowAgents).slow.add("n1 a start")
    rig.shell.type("crm resource start a", "crm resource start b")
    rig.run(3)
    assert rig.part(SlowAgents).take_calls() == ["n1 a start"]
    assert {held["reason"] for held in rig.ask("n3", "status")["held"]} == {HoldReason.OPERATION_IN_PROGRESS}
    rig.part(SlowAgents).release()
    assert rig.part(SlowAgents).calls == ["n2 b start"]


@pytest.mark.parametrize(
    ("delay", "is_idle"), [("start-delay=12h", True), ("interval-origin=2020-01-01T02:00:00Z", True), ("start-delay=4min", False)]
)
def test_monitor_that_has_yet_to_run_does_not_delay_recovery(delay: str, is_idle: bool) -> None:
    rig = with_slow_agents(service("web", f"op monitor interval=24h {delay}"))
    assert bool(rig.ask("n1", "wait")) is is_idle
    for _ in range(2):
        rig.running.clear()
        rig.run(4)
        assert rig.part(SlowAgents).take_calls() == ["n1 web stop", "n1 web start"]


def test_transition_delay_postpones_the_plan_until_changes_have_ceased() -> None:
    rig = with_slow_agents(service("web"))
    rig.shell.type("crm configure property transition-delay=10s", "crm node standby n1")
    rig.run(5)
    rig.shell.type("crm node standby n2")
    rig.run(7)
    assert rig.part(SlowAgents).calls == []
    rig.run(4)
    assert rig.part(SlowAgents).calls == ["n1 web stop", "n3 web start"]


@pytest.mark.parametrize("words", [(), ("web",), ("web", "n3")])
def test_refresh_keeps_the_history_of_a_service_that_may_run_on_an_offline_node(words: tuple[str, ...]) -> None:
    rig = with_slow_agents(service("web") + service("mail") + "location l web 10: n3")
    rig.hang_manager("n3")
    assert "Skipped web on n3" in rig.shell.crm("n1", "resource", "refresh", *words)[2]
    kept = rig.host("n1").node.controller.cib.root.xpath("status/node_state[@uname='n3']//lrm_resource/@id")
    assert set(kept) == ({"web", "mail"} if words else {"web"})
