"""A systemd unit crashes at a drawn moment between its monitors, in the clusters of the guides."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.seeded_random import SeededRandom
from tests.sim.guides.choices import CLUSTERS, Case
from tests.sim.guides.story import Story

pytestmark = pytest.mark.slow

NOTICED_S = 1.5
LEFT_ALONE = ("maintenance on", "resource unmanage app", "resource maintenance app on", "node maintenance {holder}")


def play(seed: int, command: str, folder: Path) -> None:
    random = SeededRandom(seed, "ended units")
    runs = random.choice(("once", "everywhere"))
    story = Story(Case(f"service unit=app runs={runs}", cluster=random.choice(CLUSTERS)), folder)
    story.set_up()
    cluster = story.cluster
    (holder,) = cluster.holders(ADDRESS)
    story.type("configure set app.monitor.interval 120s")
    if command:
        story.type(command.format(holder=f"n{holder}"))
    cluster.run(random.between(100, 15_000) / 1000)
    cluster.world.machines[holder].agents.crash("app")
    cluster.run(NOTICED_S)

    assert bool(cluster.answer("status", {})["situation"]["failures"]) == (not command)
    cluster.run(10)
    (new_holder,) = cluster.holders(ADDRESS)
    if command:
        assert (new_holder, holder in cluster.nodes_running("app")) == (holder, False)
    else:
        assert new_holder in cluster.nodes_running("app")
        assert runs == "everywhere" or cluster.nodes_running("app") == [new_holder]


@pytest.mark.parametrize("seed", range(3))
def test_crashed_unit_is_recovered_without_waiting_for_its_monitor(seed: int, tmp_path: Path) -> None:
    play(seed, "", tmp_path)


@pytest.mark.parametrize(("seed", "command"), [*enumerate(LEFT_ALONE)])
def test_crashed_unit_is_left_alone_while_it_is_unmanaged(seed: int, command: str, tmp_path: Path) -> None:
    play(seed, command, tmp_path)
