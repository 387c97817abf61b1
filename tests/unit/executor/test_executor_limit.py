"""Tests of the limit on a node's parallel operations, which depends on cluster options, the node's own setting and CPU load."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from standfast.base.ids import US_PER_S
from standfast.base.operations import RunAgent
from standfast.executor.executor_effects import ExecutorEffect, SetActionLimits
from standfast.executor.load_throttling import LOAD_EVALUATION_INTERVAL_US, LOAD_SAMPLE_AGE_US_MAX, NodeActionLimiter
from tests.unit.executor.executor_lab import Lab, request


def judged(load: float, *, processors: int = 2, threshold: float = 80.0) -> NodeActionLimiter:
    limit = NodeActionLimiter(2 * processors, processors, load_threshold=threshold)
    limit.update_load(0, 0.0)
    limit.update_load(LOAD_EVALUATION_INTERVAL_US, load)
    return limit


@pytest.mark.parametrize(
    ("load", "most"),
    [(1.9, 4), (2.0, 2), (2.6, 1), (3.3, 1)],
)
def test_high_load_lowers_the_action_limit_as_in_pacemaker(load: float, most: int) -> None:
    """80 % of two processors is a load of 1.6. The limit is halved above 1.92, quartered above 2.56, and is 1 above 3.2."""
    assert judged(load).current_limit(LOAD_EVALUATION_INTERVAL_US) == most


def test_action_limit_on_sixteen_processors_drops_from_32_to_1_with_load() -> None:
    assert [judged(load, processors=16).current_limit(LOAD_EVALUATION_INTERVAL_US) for load in (15.0, 16.0, 21.0, 26.0)] == [
        32,
        16,
        8,
        1,
    ]


def test_load_threshold_of_zero_disables_throttling() -> None:
    assert judged(99.0, threshold=0.0).current_limit(LOAD_EVALUATION_INTERVAL_US) == 4


def test_load_reading_for_the_action_limit_is_kept_for_30_seconds_and_ignored_once_stale() -> None:
    limit = judged(9.0)
    limit.update_load(LOAD_EVALUATION_INTERVAL_US + 29 * US_PER_S, 0.1)
    assert limit.current_limit(LOAD_EVALUATION_INTERVAL_US + 29 * US_PER_S) == 1
    assert limit.current_limit(LOAD_EVALUATION_INTERVAL_US + LOAD_SAMPLE_AGE_US_MAX + 1) == 4
    limit.update_load(2 * LOAD_EVALUATION_INTERVAL_US, 0.1)
    assert limit.current_limit(2 * LOAD_EVALUATION_INTERVAL_US) == 4


def test_node_specific_action_limit_overrides_the_cluster_option() -> None:
    assert NodeActionLimiter(4, 2, node_action_limit=9).current_limit(0) == 9
    assert NodeActionLimiter(3, 2, is_own=True, node_action_limit=9).current_limit(0) == 3


def test_changed_action_limit_applies_to_the_next_operations() -> None:
    lab = Lab(parallel_max=4)
    lab.step(SetActionLimits(2, 80.0))
    assert started([e for n in range(5) for e in lab.step(request(f"r{n}", "start"))]) == 2
    assert started(lab.step(SetActionLimits(0, 80.0))) == 2


def started(effects: Iterable[ExecutorEffect]) -> int:
    return sum(isinstance(effect, RunAgent) for effect in effects)
