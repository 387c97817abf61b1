"""Writes a simulated engine's files in the background, as runtime/engine/state_files.py does. The engine waits for none."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from standfast.base.ids import US_PER_S
from standfast.engine.embedded.cluster_level import PROTOCOL_LEVEL_FILE
from standfast.engine.view_numbers import VIEW_NUMBER_FILE
from standfast.runtime.engine.state_files import FAILED_WRITE_RETRY_INTERVAL_S

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster
    from tests.sim.world.checked_host import CheckedHost

FSYNCS_PER_FILE = 2
"""A file is replaced atomically, which syncs the file and then its folder."""


class EngineDisk:
    """The writes of one host's engine. They share the journal's disk. Those that are unfinished when the engine ends are lost."""

    def __init__(self, world: CheckedCluster, machine: CheckedHost) -> None:
        self._world, self._machine, self._host = world, machine, machine.host
        self._unwritten: dict[str, bytes] = {}
        self.has_delayed_a_write = False

    @property
    def is_prompt(self) -> bool:
        return self._machine.disk.is_working and not self._machine.disk.is_slow

    def store(self, name: str, data: bytes) -> None:
        self.has_delayed_a_write |= not self.is_prompt
        is_writing = bool(self._unwritten)
        self._unwritten[name] = data
        if not is_writing:
            self._begin_write(self._unwritten)

    def on_engine_ended(self) -> None:
        is_clock_wrong = any(machine.wall_us for machine in self._world.machines.values())
        if VIEW_NUMBER_FILE in self._unwritten and is_clock_wrong:
            self._world.checks.disk_replaced(self._host.id)  # Neither the disk nor the clock knows the used view numbers.
        if PROTOCOL_LEVEL_FILE in self._unwritten:
            self._world.checks.level_write_lost(self._host.id)
        self._unwritten = {}

    def _begin_write(self, queue: dict[str, bytes]) -> None:
        if self._machine.disk.is_slow:
            self._world.at(FSYNCS_PER_FILE * self._machine.disk.latency_us(), partial(self._end_write, queue))
        else:
            self._end_write(queue)

    def _end_write(self, queue: dict[str, bytes]) -> None:
        if queue is not self._unwritten:
            return
        if not self._machine.disk.is_working or self._machine.is_frozen:
            self._world.at(int(FAILED_WRITE_RETRY_INTERVAL_S * US_PER_S), partial(self._begin_write, queue))
            return
        name = next(iter(queue))
        self._host.disk[name] = queue.pop(name)
        if self._machine.is_last_write():
            self._world.kill_engine(self._host.id)
        elif queue:
            self._begin_write(queue)
