"""Tests a node that was paused while it agreed on the CIB, and finishes that agreement after the others have moved on (S5)."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_contract import ViewId
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.runs.run_plan import read
from tests.sim.world.checked_cluster import CheckedCluster
from tests.sim.world.engine_invariants import InvariantViolated

pytestmark = pytest.mark.slow

N1 = NodeId(1)


class LateAgreement:
    """Three nodes. n1 froze in a view with n2 just before they agreed on the CIB. n2 and n3 have since confirmed mark-1."""

    def __init__(self) -> None:
        plan = read("> cluster seed=1 nodes=3 resources=vip+svc has_silence_floor=yes delay_us=5000 jitter_us=0\n")
        self.world = world = CheckedCluster(plan.seed, plan.settings, plan.conditions)
        self.log_of_n1: list[str] = []
        self.answers: dict[str, dict] = {}
        self._commands = FaultCommands(world)
        world.heard.append(self._on_log_line)
        world.people.heard = self.answers.__setitem__
        self.do("start 1 2 3", seconds=1)
        world.people.configure()
        world.run(2 * US_PER_S)
        self.do("power 3", seconds=3)
        self.do("start 3", seconds=4)
        self.do("mark 2", seconds=1)
        assert self.answers["mark-1"]["ok"]
        assert not self.answers["mark-1"].get("reports")
        assert not world.machines[N1].node.controller.is_cib_synced
        self.log_of_n1.clear()

    def do(self, command: str, *, seconds: int = 0) -> None:
        self._commands.do(command)
        self.world.run(seconds * US_PER_S)

    def _on_log_line(self, _now_us: int, node: NodeId, text: str) -> None:
        if node == N1:
            self.log_of_n1.append(text)
            if "view 2: n1, n2:" in text:
                self.world.at(2 * US_PER_MS, lambda: self._commands.do("freeze 1"))


@pytest.mark.parametrize(("thaw", "agrees_late"), [("thaw 1", False), ("thaw 1 stood", True)])
def test_thawed_node_confirms_no_change_in_its_old_view_and_later_gets_the_missed_change(thaw: str, *, agrees_late: bool) -> None:
    """A node whose clock shows the pause drops the messages that have waited for it, so that it cannot finish the agreement."""
    cluster = LateAgreement()
    cluster.do("power 2 3")  # No node is left in a newer view.
    cluster.do("mark 1")

    cluster.do(thaw, seconds=3)

    assert any(line.endswith("agreed with n1, n2") for line in cluster.log_of_n1) is agrees_late
    assert [report["code"] for report in cluster.answers["mark-2"]["reports"]] == ["cib.one-side"]

    cluster.do("start 2", seconds=3)
    assert cluster.world.machines[N1].node.controller.cib.root.find(".//nvpair[@name='mark-1']") is not None


def test_invariant_checker_demands_changes_from_earlier_views_of_a_late_agreement() -> None:
    cluster = LateAgreement()
    cluster.world.invariants._acknowledged["mark-1"] = (ViewId(1, N1), 1)  # Pretend that it was confirmed in the first view.
    with pytest.raises(InvariantViolated, match=r"n1 .* S5: acknowledged, and not in .*: mark-1"):
        cluster.do("thaw 1 stood", seconds=1)
