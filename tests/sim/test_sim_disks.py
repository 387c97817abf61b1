"""Tests that a shared disk never has two writers when a device fences a running host from it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.repeats import repeats
from tests.sim.runs.choose_faults import choose_plan
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read

CLUSTER = "> cluster seed=1 nodes=3 resources=vip+svc fencing=yes disks=yes\n> core 1 2 3\n> safety 30s\n"
FAULTS = {
    "the holder stands still": "> at 5000ms freeze 1 until 14000ms thaw 1",
    "it is cut off": "> at 5000ms isolate 1 until 15000ms rejoin 1",
    "it loses its power": "> at 5000ms power 1 until 15000ms start 1",
    "the device is slow, and the coordinator goes too": "> at 4000ms fence-device slow until 20000ms fence-device works\n"
    "> at 5000ms isolate 1 until 16000ms rejoin 1\n> at 11000ms power 2 until 12000ms start 2",
}
SEEDS = (3, *[seed for seed in range(4, 120) if (s := choose_plan(seed).settings).fencing and s.nodes > 2 and not s.cloud][:6])
"""Seed 3 found a bug: a node stayed expected-down forever, because its fencing finished after it had restarted.

Two-node clusters are left out. Their nodes can fence each other from the disk, and then need a manual reboot (docs/fencing.md).
"""


@pytest.mark.slow
@pytest.mark.parametrize("fault", repeats(FAULTS, quick=1))
def test_host_is_fenced_from_the_shared_disk_before_another_host_writes(fault: str) -> None:
    run = ClusterRun(read(CLUSTER + FAULTS[fault]))
    outcome = run.play()
    assert not outcome.failure, outcome.failure
    assert run.world.switch.fenced, "somebody had to be cut off"


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
def test_shared_disk_never_has_two_writers_under_random_faults(seed: int) -> None:
    plan = choose_plan(seed)
    plan = replace(plan, settings=replace(plan.settings, disks=True, resources="vip+svc"))
    outcome = ClusterRun(plan).play()
    assert not outcome.failure, f"{outcome.failure}\n{plan.text()}"
