"""Tests that a host that freezes just before a start or fencing request does not execute the stale request when it resumes."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.controller.coordinator.fencing_actions import FencingActions
from standfast.controller.node import node_commands
from standfast.fencing.device_actions import FencingJobRunner
from tests.checker.rules import Harm
from tests.checker.verdict import findings
from tests.repeats import repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.simulated_people import SERVICE


def freeze_where_it_moves(seed: int, after_ms: int, thaw: str) -> int:
    """Freeze the target of a move, then resume it. Return for how many milliseconds the service ran on two hosts."""
    world = CheckedCluster(seed, ClusterSettings(nodes=3, resources="svc", policy="stop", has_silence_floor=True))
    do = FaultCommands(world).do

    def running() -> list[NodeId]:
        return [node for node, machine in world.machines.items() if machine.agents.running.get(SERVICE)]

    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(6 * US_PER_S)
    (host,) = running()
    target, third = [node for node in world.hosts if node != host]
    do(f"standby {host} {third} on")
    world.run(US_PER_S)

    do(f"standby {host} {host} on")
    world.run(after_ms * US_PER_MS)
    assert target not in running(), "it froze too late: the service runs there already"
    do(f"freeze {target}")
    world.run(300 * US_PER_MS)
    do(f"standby {host} {third} off")
    world.run(3 * US_PER_S)
    assert running() == [third]

    do(f"thaw {target} {thaw}")
    on_two_ms = 0
    for _ in range(1_000):
        world.run(US_PER_MS)
        on_two_ms += len(running()) > 1
    assert running() == [third]
    return on_two_ms


CASES = [(1, 3, ""), (5, 8, "stood"), (8, 16, ""), (16, 30, "stood")]


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "after_ms", "thaw"), repeats(CASES, quick=2))
def test_resumed_host_does_not_execute_a_stale_start_request(seed: int, after_ms: int, thaw: str) -> None:
    assert freeze_where_it_moves(seed, after_ms, thaw) == 0


@pytest.mark.slow
def test_simulator_invariant_fails_if_a_resumed_host_executes_a_stale_start_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_commands, "_is_harmful_if_stale", lambda _: False)
    with pytest.raises(InvariantViolated, match="R1: svc runs twice"):
        freeze_where_it_moves(1, 3, "")


def lost_host(seed: int) -> CheckedCluster:
    """Return a cluster in which n4 has lost power and is about to be fenced."""
    world = CheckedCluster(seed, ClusterSettings(nodes=4, resources="svc", policy="stop", fencing=True, has_silence_floor=True))
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(8 * US_PER_S)
    world.power_off(NodeId(4))
    world.run(US_PER_S)
    return world


def fencing_host(world: CheckedCluster) -> NodeId | None:
    """Return the node that has received a fencing request, or None."""
    found = (node for node, machine in world.machines.items() if machine.node is not None and machine.node.fencing.is_busy)
    return next(found, None)


def freeze_where_it_fences(seed: int, early_ms: int) -> int:
    """Freeze the fencing host just before the request, and resume it after n4 has rejoined. Return how often n4 was fenced.

    The scenario runs twice. The first run only finds the host and the time of the request.
    """
    world = lost_host(seed)
    while (host := fencing_host(world)) is None:
        world.run(US_PER_MS)
    ordered_us = world.now_us

    world = lost_host(seed)
    world.run(ordered_us - world.now_us - early_ms * US_PER_MS)
    do = FaultCommands(world).do
    do(f"freeze {host}")
    world.boot(NodeId(4))
    world.run(2_800 * US_PER_MS)
    view = world.checks.lives[NodeId(4)].view
    assert view is not None
    assert len(view.members) == 3, "n4 is not back in time"
    do(f"thaw {host}")
    world.run(3 * US_PER_S)
    needless = [each for each in findings(world.recorder.trace, world.recorder.now_s) if each.claim.harm is Harm.NEEDLESS_FENCING]
    if needless:
        raise InvariantViolated(str(needless[0]))
    return world.switch.fenced.get(NodeId(4), 0)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "early_ms"), repeats([(1, 2), (2, 1), (3, 4)], quick=1))
def test_resumed_host_does_not_fence_a_node_that_has_rejoined(seed: int, early_ms: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The approval alone must prevent it, because the host may read the new view only after the job is ready to act."""
    monkeypatch.setattr(FencingActions, "on_view_installed", lambda _: None)
    assert freeze_where_it_fences(seed, early_ms) == 0


@pytest.mark.slow
def test_simulator_invariant_fails_if_a_resumed_host_executes_a_stale_fencing_request(monkeypatch: pytest.MonkeyPatch) -> None:
    """Both defences are removed: the approval before each attempt, and the cancellation when the target joins the view."""
    monkeypatch.setattr(FencingActions, "on_view_installed", lambda _: None)
    monkeypatch.setattr(FencingJobRunner, "_request_approval", FencingJobRunner._run_fencing_action)
    with pytest.raises(InvariantViolated, match="R4: a host is fenced"):
        freeze_where_it_fences(1, 2)


@pytest.mark.slow
def test_resumed_host_may_fence_a_node_that_is_still_frozen() -> None:
    """The frozen host's last view is quorate, which the simulator must not take for its return."""
    world = CheckedCluster(1, ClusterSettings(nodes=3, resources="svc", fencing=True, has_silence_floor=True))
    do = FaultCommands(world).do
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(4 * US_PER_S)
    do("freeze 2")
    for _ in range(12):
        do("stall 1 20")
        do("stall 3 20")
        world.run(500 * US_PER_MS)
    assert world.switch.fenced.get(NodeId(2)) == 1


@pytest.mark.slow
def test_resumed_host_may_fence_a_member_whose_manager_hangs() -> None:
    """The target's engine stays in a quorate view, which the simulator must not take for its return."""
    world = CheckedCluster(1, ClusterSettings(nodes=3, resources="svc", fencing=True, has_silence_floor=True))
    do = FaultCommands(world).do
    for node in world.hosts:
        world.boot(node)
    world.at(US_PER_S, world.people.configure)
    world.run(4 * US_PER_S)
    do("pause 2 manager")
    world.run(32 * US_PER_S)  # A manager that hangs for the first time is replaced.
    assert not world.switch.fenced
    do("pause 2 manager")
    for _ in range(70):
        do("stall 1 20")
        do("stall 3 20")
        world.run(500 * US_PER_MS)
    assert world.switch.fenced.get(NodeId(2)) == 1
