"""Fencing by each host's own watchdog (`stonith-watchdog-timeout`): nothing starts before the lost host is down."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import NodeId
from standfast.fencing import watchdog_fencing
from tests.checker.trace import Seen
from tests.checker.verdict import findings
from tests.repeats import repeats
from tests.sim.runs.choose_faults import choose_plan
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read
from tests.sim.runs.written_day import play_day

CLUSTER = "> cluster seed=1 nodes=3 resources=vip+svc fencing=yes watchdog=yes\n> core 1 2 3\n> safety 40s\n"
FROZEN = "> at 9000ms freeze 1 until 39000ms thaw 1"
FAULTS = {
    "the holder is cut off": "> at 9000ms isolate 1 until 30000ms rejoin 1",
    "it is frozen": FROZEN,
    "its engine hangs": "> at 9000ms pause 1 until 39000ms resume 1",
}
SEEDS = [
    seed for seed in range(1, 200) if (s := choose_plan(seed).settings).fencing and s.nodes > 2 and not (s.cloud or s.disks)
][:6]


def played(text: str) -> tuple[ClusterRun, list[str], str]:
    """Play the fault plan. Return the run, the hosts' log lines, and the failure message, which is "" on success."""
    run, said = ClusterRun(read(text)), []
    run.world.heard.append(lambda _at, _node, line: said.append(line))
    return run, said, run.play().failure


@pytest.mark.slow
@pytest.mark.parametrize("fault", repeats(FAULTS, quick=1))
def test_services_start_elsewhere_when_the_watchdog_has_reset_the_lost_host(fault: str) -> None:
    run, said, failure = played(CLUSTER + FAULTS[fault])
    assert not failure, failure
    assert run.world.watchdogs[NodeId(1)].resets == 1
    assert any("n1 is fenced (reboot)" in line for line in said)


@pytest.mark.slow
@pytest.mark.parametrize("third_vote", ["qnetd=yes", "witness=yes"])
@pytest.mark.parametrize("fault", ["power 1", "cut 1 2", "isolate 1"])
def test_watchdog_of_a_pair_outlasts_the_wait_for_the_third_vote(third_vote: str, fault: str) -> None:
    """The winner is not reset while it waits for the vote, and starts nothing while the loser may still have that vote."""
    run = play_day(f"nodes=2 {third_vote} resources=vip+app fencing=yes watchdog=yes; at 4s {fault}; safety 28s")
    trace = run.world.recorder.trace
    assert not findings(trace, run.world.recorder.now_s)
    winner = "n1" if fault == "cut 1 2" else "n2"
    assert not trace.entries(Seen.WATCHDOG_RESET, node=winner)
    assert [call.node for call in trace.entries(Seen.CALL, subject="app") if call.action == "start"][-1] == winner


@pytest.mark.slow
def test_host_that_resumes_before_its_watchdog_expires_is_not_fenced() -> None:
    run, said, failure = played(CLUSTER + "> at 9000ms freeze 1 until 11500ms thaw 1")
    assert not failure, failure
    assert not any(watchdog.resets for watchdog in run.world.watchdogs.values())
    assert not any("is fenced (" in line for line in said)


@pytest.mark.slow
def test_invariant_checker_detects_a_takeover_that_waits_too_briefly_for_the_watchdog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchdog_fencing, "watchdog_wait_ms", lambda _parameters: 50)
    fast = CLUSTER.replace("nodes=3", "nodes=3 has_silence_floor=yes")  # A patient cluster outwaits the watchdog anyway.
    assert "R1: " in played(fast + FROZEN)[2]


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
def test_watchdog_fencing_keeps_one_copy_of_the_service_under_random_faults(seed: int) -> None:
    plan = choose_plan(seed)
    plan = replace(plan, settings=replace(plan.settings, watchdog=True, resources="vip+svc"))
    outcome = ClusterRun(plan).play()
    assert not outcome.failure, f"{outcome.failure}\n{plan.text()}"
