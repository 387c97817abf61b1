"""Tests a manager that is paused while it handles a change, and is killed before it resumes (S5)."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S, NodeId
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings

pytestmark = pytest.mark.slow

N1 = NodeId(1)
EFFECTS_MAX = 50


def interrupt_first_change(effects: int) -> tuple[bool, set[str]]:
    """Pause a single node's manager after this many effects of a change, kill it, and make a second change.

    Return whether the first change was acknowledged, and the marks that the CIB contains in the end.
    """
    world = CheckedCluster(1, ClusterSettings(nodes=1))
    commands = FaultCommands(world)
    answers: dict[str, dict] = {}
    world.people.heard = answers.__setitem__
    commands.do("start 1")
    world.run(2 * US_PER_S)

    commands.do(f"pause-after 1 {effects} 1500")
    for command in ("mark 1", "kill-manager 1", "mark 1"):
        commands.do(command)
        world.run(US_PER_S)

    assert answers["mark-2"]["ok"]
    names = world.machines[N1].node.controller.cib.root.xpath("//nvpair[starts-with(@name, 'mark-')]/@name")
    return answers["mark-1"]["ok"], set(names)


def test_epoch_that_was_never_written_is_not_acknowledged_and_may_be_used_again() -> None:
    lost = 0
    for effects in range(EFFECTS_MAX):
        is_acknowledged, marks = interrupt_first_change(effects)
        if is_acknowledged:
            break
        lost += "mark-1" not in marks

    assert is_acknowledged
    assert marks == {"mark-1", "mark-2"}
    assert lost > 0
