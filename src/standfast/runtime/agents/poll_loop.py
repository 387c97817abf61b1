"""The few functions of an event loop that the agents' helper needs.

The helper is forked before the manager imports asyncio. Otherwise both would keep a copy of much of it (docs/adr/0006).
"""

from __future__ import annotations

import heapq
import itertools
import selectors
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol


class CallbackLoop(Protocol):
    """The methods that both asyncio's event loop and PollLoop offer, so that a caller can use either."""

    def add_reader(self, fd: int, callback: Callable[..., Any], /, *args: Any) -> None: ...

    def remove_reader(self, fd: int, /) -> object: ...

    def call_later(self, delay_s: float, callback: Callable[..., Any], /, *args: Any) -> object: ...


class PollLoop:
    """Calls functions when descriptors are ready or delays have passed.

    A descriptor is watched either for reading or for writing. As in asyncio, an exception in a callback is printed and does
    not end the loop, and a callback is not called after its descriptor was removed.
    """

    def __init__(self) -> None:
        self._selector = selectors.PollSelector()
        self._timers: list[tuple[float, int, Callable[[], object]]] = []
        self._timer_numbers = itertools.count()

    def add_reader(self, fd: int, callback: Callable[..., Any], /, *args: Any) -> None:
        self._selector.register(fd, selectors.EVENT_READ, partial(callback, *args))

    def add_writer(self, fd: int, callback: Callable[[], object], /) -> None:
        self._selector.register(fd, selectors.EVENT_WRITE, callback)

    def remove_reader(self, fd: int, /) -> None:
        if fd in self._selector.get_map():
            self._selector.unregister(fd)

    remove_writer = remove_reader

    def call_later(self, delay_s: float, callback: Callable[..., Any], /, *args: Any) -> None:
        call: Callable[[], object] = partial(callback, *args)
        heapq.heappush(self._timers, (time.monotonic() + delay_s, next(self._timer_numbers), call))

    def run_once(self) -> None:
        """Wait until a descriptor is ready or a delay has passed, and call everything that is due."""
        timeout_s = self._timers[0][0] - time.monotonic() if self._timers else None
        for key, _ in self._selector.select(timeout_s):
            if self._selector.get_map().get(key.fd) is key:
                _call(key.data)
        now_s = time.monotonic()
        while self._timers and self._timers[0][0] <= now_s:
            _call(heapq.heappop(self._timers)[2])


def _call(callback: Callable[[], object]) -> None:
    try:
        callback()
    except Exception:  # The other agents must keep their pipes.
        traceback.print_exc()
