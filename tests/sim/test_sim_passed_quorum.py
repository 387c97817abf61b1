"""With a tie-breaker, quorum can pass from {n1, n2} through {n2, n3} to {n3} before n1 has noticed the first change."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.sim.service_rig import QUIET, SETTINGS, Cluster
from tests.sim.world.engine_invariants import InvariantViolated

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("frozen_ms", [0, 900, 1_050])
def test_last_node_waits_for_a_holder_that_only_its_lost_peer_has_heard(frozen_ms: int) -> None:
    cluster = Cluster(1, QUIET, replace(SETTINGS, resources="svc", wait_for_all=True, quorum_option="auto_tie_breaker_highest"))
    cluster.play("cut 1 3", 5_000)
    assert cluster.running() == [1]

    cluster.play("isolate 1", "freeze 1")
    cluster.world.at(frozen_ms * 1_000, lambda: cluster.do("thaw 1"))
    cluster.play(450, "power 2")
    for _ in range(600):
        cluster.play(5)
        assert len(cluster.running()) <= 1

    assert cluster.running() == [3]


def test_checker_finds_two_quorate_partitions_if_the_history_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("standfast.engine.quorum.votequorum.is_quorum_vetoed_by_history", lambda _handovers: False)
    cluster = Cluster(1, QUIET, replace(SETTINGS, nodes=4, resources="svc", quorum_option="auto_tie_breaker"))
    cluster.play("cut 1 2", "cut 1 3", "cut 1 4", 4_000)

    with pytest.raises(InvariantViolated, match="beside node"):
        cluster.play("cut 4 2", "cut 4 3", "mend 1 4", 4_000)
