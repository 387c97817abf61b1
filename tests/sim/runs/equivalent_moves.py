"""Recognises the last moves of the exhaustive search that would only repeat the run of another schedule.

A cut acts on a run only when the simulator looks it up: for a datagram, a frame, a ping or an invariant. Three rules follow.

1. Two moves at the same time that cut the same paths, or mend the same paths, lead to the same run.
2. A path makes no difference if the host at one end is down and stays down. A datagram for that host is lost either way.
   It uses up one random delay if the path is intact, so the two runs differ in their packet delays and in nothing else.
3. A cut of paths that nothing looks up before the next time of the search equals the same cut at that next time.

The rules hold only for a schedule's last move, because a further move could start the host or fall between the two times.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from standfast.base.ids import NodeId
from tests.sim.world.checked_cluster import CheckedCluster

NetworkPath = tuple[int, int]
"""One direction between two hosts, as (source, target)."""

PathLookups = dict[NetworkPath, list[int]]
"""For each path, the times in microseconds at which the simulator asked whether it is cut."""


class ObservedCuts(dict[Any, bool]):
    """A table of cuts that reports each lookup. Its keys begin with the source and the target of a path."""

    def __init__(self, cuts: dict[Any, bool], on_lookup: Callable[[NetworkPath], None]) -> None:
        super().__init__(cuts)
        self._on_lookup = on_lookup

    def __contains__(self, key: Any) -> bool:
        self._on_lookup(key[:2])
        return super().__contains__(key)


def record_path_lookups(world: CheckedCluster) -> PathLookups:
    """Return a table that receives the world's lookups of cuts from now on."""
    lookups: PathLookups = {}

    def record(path: NetworkPath) -> None:
        lookups.setdefault(path, []).append(world.now_us)

    world.network.cuts = ObservedCuts(world.network.cuts, record)
    world.segment.cuts = ObservedCuts(world.segment.cuts, record)
    return lookups


def paths_changed_by(world: CheckedCluster, command: str) -> list[NetworkPath]:
    """Return the intact paths that a `cut` command would cut, or the cut paths that a `mend` command would mend."""
    verb, source, *_, target = command.split()
    forward, backward = (int(source), int(target)), (int(target), int(source))
    paths = [forward] if "->" in command else [forward, backward]
    return [path for path in paths if ((*path, 0) in world.network.cuts) == (verb == "mend")]


class LastMoveFilter:
    """Selects the last moves that must be played at the world's present time.

    `lookups` comes from the run without a last move. `next_us` is the next time at which the search tries the same moves, or
    None if there is none. Every rejected move equals a move that is accepted now or at a later time.
    """

    def __init__(self, world: CheckedCluster, lookups: PathLookups, next_us: int | None) -> None:
        self._world, self._lookups, self._next_us = world, lookups, next_us
        self._accepted: set[tuple[str, frozenset[NetworkPath]]] = set()

    def accepts(self, commands: tuple[str, ...]) -> bool:
        """Return True if the move with these commands must be played. Ask once for each move."""
        verb = commands[0].split()[0]
        if verb not in ("cut", "mend"):
            return True
        changed = [path for command in commands for path in paths_changed_by(self._world, command)]
        paths = frozenset(path for path in changed if not any(map(self._stays_down, path)))
        # An invariant counts the time since a mend, so a mend that matters is never postponed.
        may_postpone = verb == "cut" or not paths
        if (verb, paths) in self._accepted or (may_postpone and self._is_unused_until_next_time(paths)):
            return False
        self._accepted.add((verb, paths))
        return True

    def _stays_down(self, node: int) -> bool:
        """Return True if the host neither sends nor answers for the rest of the run. A fence device could restart it."""
        machine = self._world.machines[NodeId(node)]
        is_silent = not machine.host.is_powered or (machine.is_frozen and machine.host.is_up)
        return is_silent and not self._world.settings.fencing

    def _is_unused_until_next_time(self, paths: Iterable[NetworkPath]) -> bool:
        if self._next_us is None:
            return False
        now_us = self._world.now_us
        return not any(now_us < at_us <= self._next_us for path in paths for at_us in self._lookups.get(path, ()))
