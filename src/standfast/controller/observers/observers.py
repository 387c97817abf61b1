"""Combines the readers of cluster events into one state machine with one timer."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from lxml import etree

from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.controller.controller import Controller
from standfast.controller.node_effects import Now
from standfast.controller.observers.alerts import Alerts
from standfast.controller.observers.database_requests import DatabaseRequests
from standfast.controller.observers.observer_effects import ObserverEffect, ObserverEvent
from standfast.controller.observers.readiness_schedule import ReadinessSchedule
from standfast.controller.observers.recorder import Recorder
from standfast.controller.observers.service_watch import ServiceWatch
from standfast.controller.observers.verdict_schedule import VerdictSchedule


class Observers:
    """Gives each event to every observer. They read the controller's state, but change it only through their effects.

    Invariant: the timer is set no later than the earliest `due_us` of an observer. It may fire early. An observer that has
    just failed is left out until the next event, because it may still be due and would then fail without pause.
    """

    def __init__(self, controller: Controller, is_using_fence_device: Callable[[], bool]) -> None:
        self._controller = controller
        self._recorder = Recorder(controller)
        self._services = ServiceWatch(controller)
        readiness = ReadinessSchedule(controller.identity.name, self._cib_if_synced, is_using_fence_device)
        self._parts: tuple[VerdictSchedule | ReadinessSchedule | DatabaseRequests | Alerts | Recorder, ...] = (
            VerdictSchedule(self._cib_if_synced),
            readiness,
            DatabaseRequests(controller.identity.name, self._cib_if_synced),
            Alerts(controller),
            self._recorder,
        )
        self._timer_us: int | None = None

    def step(
        self, now: Now, event: ObserverEvent, guard: Callable[[], AbstractContextManager[None]] = nullcontext
    ) -> tuple[ObserverEffect, ...]:
        """Return the effects of `event`. Each observer runs inside `guard`, so that its exception can be caught alone."""
        if isinstance(event, TimerFired):
            self._timer_us = None
        effects: list[ObserverEffect] = []
        dues_us: list[int | None] = []
        events = [event]
        with guard():
            events += self._services.step(now.us, event)
            dues_us.append(self._services.due_us)
        for part in self._parts:
            with guard():
                effects += (effect for each in events for effect in part.step(now, each))
                dues_us.append(part.due_us)
        due_us = min((at_us for at_us in dues_us if at_us is not None), default=None)
        if due_us is not None and (self._timer_us is None or due_us < self._timer_us):
            self._timer_us = due_us
            effects.append(SetTimer(max(due_us, now.us), Timer.OBSERVERS))
        return tuple(effects)

    def check(self) -> None:
        self._recorder.check()

    def _cib_if_synced(self) -> etree._Element | None:
        return self._controller.cib.root if self._controller.is_cib_synced else None
