"""The manager takes its engine for hung only after it has itself been running while the engine was silent."""

from __future__ import annotations

import pytest

from standfast.base.effects import SetTimer, Timer
from standfast.base.ids import US_PER_MS, NodeId
from standfast.engine.engine_contract import DetachManager, MembershipConfirmed, StepDownTerms
from standfast.engine.engine_outage import MANAGER_STALL_THRESHOLD_US, EngineOutageHandler

HUNG_US = 7_000 * US_PER_MS


def detached_us(resumed_us: int) -> int:
    """Return when a manager that is paused until `resumed_us` gives up an engine that sends nothing."""
    handler = EngineOutageHandler(NodeId(1), 1000, [(NodeId(1), "n1")])
    (effect,), now_us = handler.on_engine_event(0, StepDownTerms(hung_us=HUNG_US)), resumed_us
    while isinstance(effect, SetTimer):
        now_us = max(now_us, effect.at_us)
        (effect,) = handler.on_timer(now_us)
    assert effect == DetachManager()
    return now_us


def test_running_manager_gives_up_its_engine_at_the_deadline() -> None:
    assert detached_us(0) == HUNG_US


@pytest.mark.parametrize("late_ms", [-100, 0, 100, 199, 5000])
def test_engine_gets_time_to_speak_after_a_pause_of_the_host(late_ms: int) -> None:
    resumed_us = HUNG_US + late_ms * US_PER_MS
    assert detached_us(resumed_us) == resumed_us + MANAGER_STALL_THRESHOLD_US


def handler_with_outdated_terms(now_us: int) -> EngineOutageHandler:
    """Return the handler of an overloaded manager, which has just read terms that ran out long ago."""
    handler = EngineOutageHandler(NodeId(1), 1000, [(NodeId(1), "n1")])
    handler.on_engine_event(now_us, StepDownTerms(hung_us=HUNG_US))
    assert handler.on_timer(now_us) == (SetTimer(now_us + MANAGER_STALL_THRESHOLD_US, Timer.ENGINE_GRACE),)
    return handler


def test_earlier_timer_that_was_still_queued_does_not_shorten_the_last_wait() -> None:
    now_us = 2 * HUNG_US
    handler = handler_with_outdated_terms(now_us)
    assert handler.on_timer(now_us + 1) == (SetTimer(now_us + MANAGER_STALL_THRESHOLD_US, Timer.ENGINE_GRACE),)
    assert handler.on_timer(now_us + MANAGER_STALL_THRESHOLD_US) == (DetachManager(),)


def test_manager_gives_up_its_engine_only_once_it_has_read_its_backlog() -> None:
    now_us = 2 * HUNG_US
    handler = handler_with_outdated_terms(now_us)
    for _ in range(5):
        now_us += MANAGER_STALL_THRESHOLD_US
        handler.on_engine_event(now_us, MembershipConfirmed(HUNG_US))
        assert handler.on_timer(now_us) == (SetTimer(now_us + MANAGER_STALL_THRESHOLD_US, Timer.ENGINE_GRACE),)
    assert handler.on_timer(now_us + MANAGER_STALL_THRESHOLD_US) == (DetachManager(),)


@pytest.mark.parametrize(("second_crash_ms", "stop_ms"), [(500, 1000), (3000, 3200)])
def test_second_crash_before_a_view_does_not_restart_the_wait(second_crash_ms: int, stop_ms: int) -> None:
    handler = EngineOutageHandler(NodeId(1), 1000, [(NodeId(1), "n1")])
    handler.on_manager_restarted(0)
    handler.on_engine_event(300 * US_PER_MS, StepDownTerms())

    (effect,) = handler.on_engine_lost(second_crash_ms * US_PER_MS)
    while isinstance(effect, SetTimer):
        now_us = effect.at_us
        effect, *_ = handler.on_timer(now_us)

    assert handler.has_single_node_view
    assert now_us == stop_ms * US_PER_MS
