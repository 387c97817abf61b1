"""A simulated watchdog device and the watcher that feeds it (sbd/watcher.py), for clusters that fence by watchdog only.

The device resets a host that has not fed it in time, whatever the host's state. At boot the watcher starts before the manager.

Owns: the device, and the watcher's inputs. Does not own: the watcher's decisions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.controller.node_effects import WatchdogStatus
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.sbd.watcher import (
    ClusterServicesMayRun,
    Event,
    FeedWatchdog,
    ManagerAnswered,
    ResetHost,
    ThisHostFencingDetector,
    Watcher,
    WatcherSettings,
)
from tests.checker.trace import Seen
from tests.sim.world.checked_host import CheckedHost

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

RULES = WatcherSettings()
BOOT_US = 20 * US_PER_S
OVERDUE_TICK_US = 20_000
"""A timer that became due while its host was frozen fires this soon after the host resumes."""


class SimulatedWatchdog:
    """The watchdog of one host. `resets` counts how often it has reset the host."""

    def __init__(self, world: CheckedCluster, machine: CheckedHost) -> None:
        self._world, self._machine = world, machine
        self._watcher: Watcher | None = None
        self._fed_us = 0
        self._timer_us = 0
        self._fencing = ThisHostFencingDetector()
        self.resets = 0

    def boot(self) -> None:
        """Start the watcher and the device's countdown, unless they are running already."""
        if self._watcher is None:
            self._watcher = watcher = Watcher(RULES, self._local_us)
            self._fed_us = self._world.now_us
            self._fencing = ThisHostFencingDetector()
            self._tick(watcher)
            self._count(watcher)

    def power_off(self) -> None:
        """Stop the watcher and the device's countdown."""
        self._watcher = None

    def told(self, membership: ConfirmedMembership) -> None:
        """Pass the engine's membership confirmation to the watcher. The address keeper gets the same record."""
        self._step(membership)

    @property
    def _local_us(self) -> int:
        return self._machine.host.to_host_time_us(self._world.now_us)

    def _tick(self, watcher: Watcher) -> None:
        """Run the watcher's timer and query the manager once a second, unless the host is frozen."""
        if self._watcher is not watcher:
            return
        if not self._machine.is_frozen:
            self._step(ClusterServicesMayRun(self._machine.is_wanted))
            self._step(TimerFired())
            asked_us = self._local_us
            if self._machine.node is not None and not self._machine.is_paused:
                self._machine.handle_or_queue_event(WatchdogStatus(is_there=True, resets_in_s=2 * RULES.watchdog_s))
                self._machine.ask(lambda answer: self._answered(asked_us, answer), "fence.history", {"node": self._machine.name})
        self._world.at(OVERDUE_TICK_US if self._machine.is_frozen else US_PER_S, lambda: self._tick(watcher))

    def _answered(self, asked_us: int, answer: dict[str, Any]) -> None:
        """Pass the manager's answer to the watcher, as runtime/sbd_watcher_process.py does."""
        if not answer.get("ok"):
            return
        self._step(ManagerAnswered(asked_us, self._fencing.is_this_host_being_fenced(answer["records"])))

    def _step(self, event: Event) -> None:
        if self._watcher is None or self._machine.is_frozen:
            return
        for effect in self._watcher.step(self._local_us, event):
            if isinstance(effect, FeedWatchdog):
                self._fed_us = self._world.now_us
            elif isinstance(effect, SetTimer):
                self._set_timer(max(1, effect.at_us - self._local_us))
            elif isinstance(effect, ResetHost):
                self._reset()
                return

    def _set_timer(self, delay_us: int) -> None:
        self._timer_us = self._world.now_us + delay_us
        self._world.at(delay_us, self._on_timer)

    def _on_timer(self) -> None:
        if self._timer_us == self._world.now_us:
            self._step(TimerFired())

    def _count(self, watcher: Watcher) -> None:
        """Run the device's countdown, which continues while the host is frozen."""
        if self._watcher is not watcher:
            return
        left_us = self._fed_us + RULES.watchdog_timeout_us - self._world.now_us
        if left_us <= 0:
            self._reset()
        else:
            self._world.at(left_us, lambda: self._count(watcher))

    def _reset(self) -> None:
        self.resets += 1
        self._world.recorder.event(Seen.WATCHDOG_RESET, self._machine.id)
        self._world.say(self._machine.id, "the watchdog resets the host")
        self._world.power_off(self._machine.id)
        self._world.at(BOOT_US, lambda: self._world.boot(self._machine.id))
