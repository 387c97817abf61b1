"""Runs the observers of a simulated manager, with history and log in memory. The real I/O is in observer_runner.py."""

from __future__ import annotations

from collections import deque
from functools import partial

from msgspec.structs import replace

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import LogReport, Report
from standfast.controller.node_effects import ReplyToClient
from standfast.controller.observers import observer_effects as fx
from standfast.history.history_entries import ENTRIES_MAX, Entry, entry_from_row, entry_to_row
from standfast.sim.cluster.simulated_host import SimulatedHost

ANSWER_DELAY_US = US_PER_MS


class SimulatedObservers:
    """The I/O of the observers of one run of a manager. Call `after_step` whenever that manager has handled an event.

    Background jobs are collected in `jobs` and never end by themselves. An alert agent fails if `alert_faults` has its path.
    """

    def __init__(self, host: SimulatedHost) -> None:
        assert host.node is not None
        self.entries: deque[Entry] = deque(maxlen=ENTRIES_MAX)
        self.lines: deque[Report] = deque(maxlen=ENTRIES_MAX)
        self.jobs: deque[fx.JobEffect] = deque(maxlen=ENTRIES_MAX)
        self.alert_calls: deque[fx.CallAlertAgent] = deque(maxlen=ENTRIES_MAX)
        self.alert_faults: dict[str, str] = {}
        self.missing_agents: dict[str, str] = {}
        self._host = host
        self._node = host.node
        self._timer: SetTimer | None = None
        self.feed(fx.ManagerStarted(boot_id=str(host.kernel.boot_count)))

    def after_step(self) -> None:
        for event in self._node.observations:
            self.feed(event)

    def feed(self, event: fx.ObserverEvent) -> None:
        if self._host.node is self._node:
            host = self._host
            now = replace(host.now, wall_fraction_us=(host.world.wall_us + host.world.now_us + host.wall_us) % US_PER_S)
            for effect in self._node.observers.step(now, event):
                self._perform(effect)

    def _perform(self, effect: fx.ObserverEffect) -> None:
        match effect:
            case fx.StoreEntry(at_us, kind, facts):
                number = self.entries[-1].number + 1 if self.entries else 1
                self.entries.append(entry_from_row(entry_to_row(Entry(self._host.name, number, at_us, kind, facts))))
            case LogReport(report):
                self.lines.append(report)
            case SetTimer(at_us):
                self._timer = effect
                self._host.world.at(max(0, at_us - self._host.now.us), partial(self._ring, effect))
            case ReplyToClient():
                self._host.perform((effect,))
            case fx.ReadLossTimes():
                self._answer(fx.LossTimesRead({}))
            case fx.CallAlertAgent(agent):
                self.alert_calls.append(effect)
                self._answer(fx.AlertCallEnded(effect, (self.alert_faults | self.missing_agents).get(agent.path, "")))
            case fx.CheckAlertAgents():
                self._answer(fx.AlertAgentsChecked(dict(self.missing_agents)))
            case _ if isinstance(effect, fx.ManagerInput):
                self._host.deliver_soon(effect)
            case _ if isinstance(effect, fx.JobEffect):
                self.jobs.append(effect)

    def _answer(self, event: fx.ObserverEvent) -> None:
        self._host.world.at(ANSWER_DELAY_US, partial(self.feed, event))

    def _ring(self, timer: SetTimer) -> None:
        if timer is self._timer:
            self.feed(TimerFired(timer.name))
