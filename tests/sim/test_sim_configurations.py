"""Tests that seeded runs draw what users configure, and that the checks for those configurations can fail."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S, NodeId
from standfast.controller.coordinator.coordinator_role import CoordinatorRole
from tests.sim.runs.choose_configuration import LONG_TOKENS_MS, QUORUM_OPTIONS, RESOURCES, choose_varied_plan
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.runs.run_plan import read
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.engine_invariants import InvariantViolated


def running_pair(resources: str) -> CheckedCluster:
    world = CheckedCluster(1, ClusterSettings(nodes=2, resources=resources))
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(3 * US_PER_S)
    return world


@pytest.mark.slow
def test_random_scenarios_from_200_seeds_cover_every_cluster_configuration_variant() -> None:
    plans = [choose_varied_plan(seed) for seed in range(200)]
    assert {plan.settings.resources for plan in plans} >= set(RESOURCES)
    assert {plan.settings.quorum_option for plan in plans} == {"", *QUORUM_OPTIONS}
    assert {plan.settings.token_ms for plan in plans} == {0, *LONG_TOKENS_MS}
    for switch in ("fencing", "two_node", "wait_for_all", "qnetd"):
        assert {getattr(plan.settings, switch) for plan in plans} == {False, True}, switch
    commands = [fault.verb.split() for plan in plans for fault in plan.faults]
    assert {words[2] for words in commands if words[0] == "maintenance"} >= {"cluster", "n1", "vip", "svc"}
    assert any(words[0] == "kill-after-write" for words in commands)
    assert all(read(plan.text()) == plan for plan in plans)


def test_manager_killed_right_after_a_disk_write_has_saved_the_change_but_not_acknowledged_it() -> None:
    world = running_pair("vip")
    machine = world.machines[NodeId(1)]
    before = machine.disk.durable
    for command in ("kill-after-write 1 1", "mark 1"):
        FaultCommands(world).do(command)
    world.run(US_PER_S // 10)
    assert machine.node is None
    assert machine.disk.durable != before
    assert not world.people.marks["mark-1"].is_acknowledged


def test_invariant_check_fails_if_the_coordinator_never_runs_a_needed_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    world = running_pair("vip")
    monkeypatch.setattr(CoordinatorRole, "on_cluster_changed", lambda *_, **__: None)
    FaultCommands(world).do("role 1 vip Stopped")
    with pytest.raises(InvariantViolated, match=r"S21.*vip_stop_0"):
        world.run(3 * US_PER_S)
