"""Tests that the checker still demands a confirmed change after a disk was replaced, as long as another disk has a copy (S5)."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read
from tests.sim.world.engine_invariants import InvariantViolated

PLAN = """> cluster seed=1 nodes=2
> at 3000ms back-up 1 2
> at 3500ms mark 1
> at 4000ms restore 1
> at 4000ms power 2
> at 4500ms start 1 2
> core 1 2
> safety 7s
"""


@pytest.mark.slow
def test_invariant_checker_detects_an_acknowledged_change_lost_after_a_disk_restore() -> None:
    run = ClusterRun(read(PLAN))
    disk = run.world.machines[NodeId(2)].disk
    run.world.at(4_200_000, lambda: setattr(disk, "durable", disk.backup))  # n2 loses the change, and the checker is not told
    with pytest.raises(InvariantViolated, match=r"S5: acknowledged, and not in .*: mark-1"):
        run.safety()
