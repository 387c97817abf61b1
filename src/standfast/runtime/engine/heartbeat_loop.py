"""An asyncio event loop that lets the membership engine handle heartbeats with less CPU time.

An idle engine wakes up only for heartbeats, each time with cold CPU caches. One iteration of asyncio's loop then costs three
times as much as the wakeup itself. So this loop runs the callbacks for the engine's UDP sockets and timer directly inside its
selector. It returns to asyncio only if asyncio has work. Only public asyncio methods are overridden.
"""

from __future__ import annotations

import asyncio
import select
import selectors
import time
from collections.abc import Callable
from typing import Any


class HeartbeatLoop(asyncio.SelectorEventLoop):
    """An asyncio event loop that can run some callbacks without the cost of a loop iteration.

    Such callbacks, for readable sockets and for one timer, are registered with the attribute `direct`. They follow asyncio's
    usual rules. Socket callbacks run before a timer that is due at the same moment, and neither kind starves the other.
    Exceptions go to the loop's exception handler.
    """

    def __init__(self) -> None:
        self.direct = DirectCallbackSelector(self)
        super().__init__(self.direct)

    def call_soon(self, *arguments: Any, **options: Any) -> asyncio.Handle:  # type: ignore[override]
        self.direct.has_loop_work = True
        return super().call_soon(*arguments, **options)

    def call_at(self, *arguments: Any, **options: Any) -> asyncio.TimerHandle:  # type: ignore[override]
        self.direct.has_loop_work = True
        return super().call_at(*arguments, **options)


def get_running_heartbeat_loop() -> HeartbeatLoop:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, HeartbeatLoop)
    return loop


class DirectCallbackSelector(selectors.EpollSelector):
    """A selector that runs its own socket and timer callbacks while asyncio waits in `select`.

    `select` returns only when asyncio itself has work. The loop signals newly scheduled work by setting `has_loop_work`.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self.has_loop_work = False
        self._loop = loop
        self._readers: dict[int, Callable[[], None]] = {}
        self._timer: tuple[float, Callable[[], None]] | None = None
        # Watch all of asyncio's descriptors through one: an epoll descriptor is readable if any of them is (epoll(7)).
        self._loop_descriptor = self.fileno()
        self._outer_epoll = select.epoll()
        self._outer_epoll.register(self._loop_descriptor, select.EPOLLIN)

    def add_reader(self, descriptor: int, on_readable: Callable[[], None]) -> None:
        self._outer_epoll.register(descriptor, select.EPOLLIN)
        self._readers[descriptor] = on_readable

    def remove_reader(self, descriptor: int) -> None:
        if self._readers.pop(descriptor, None) is not None:
            self._outer_epoll.unregister(descriptor)

    def set_timer(self, at_s: float, on_due: Callable[[], None]) -> None:
        """Call `on_due` once when the monotonic clock has reached `at_s`. This replaces the previous timer."""
        self._timer = (at_s, on_due)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        end_s = None if timeout is None else time.monotonic() + timeout
        self.has_loop_work = False
        while not self.has_loop_work:
            is_loop_ready = self._wait_and_run_readers(end_s)
            now_s = time.monotonic()
            is_timer_due = self._timer is not None and now_s >= self._timer[0]
            if is_loop_ready or self.has_loop_work or (end_s is not None and now_s >= end_s):
                if is_timer_due:
                    self._loop.call_at(now_s, self._run_timer_if_due)  # Let asyncio run the timer, after its ready sockets.
                return super().select(0) if is_loop_ready else []
            if is_timer_due:
                self._run_timer_if_due()
        return []

    def close(self) -> None:
        self._outer_epoll.close()
        super().close()

    def _wait_and_run_readers(self, end_s: float | None) -> bool:
        """Wait for readable sockets, and run the callbacks that were registered with `add_reader`.

        The wait ends at `end_s` or when the timer is due, at the latest. Return True if a descriptor that
        asyncio watches is ready.
        """
        if self._timer is not None and (end_s is None or self._timer[0] < end_s):
            end_s = self._timer[0]
        wait_s = None if end_s is None else max(0.0, end_s - time.monotonic())
        is_loop_ready = False
        for descriptor, _ in self._outer_epoll.poll(wait_s, len(self._readers) + 1):
            if descriptor == self._loop_descriptor:
                is_loop_ready = True
            elif descriptor in self._readers:  # A previous callback may have unregistered this descriptor.
                self._run_callback(self._readers[descriptor])
        return is_loop_ready

    def _run_timer_if_due(self) -> None:
        if self._timer is not None and time.monotonic() >= self._timer[0]:
            on_due, self._timer = self._timer[1], None
            self._run_callback(on_due)

    def _run_callback(self, callback: Callable[[], None]) -> None:
        try:
            callback()
        except Exception as bug:
            self._loop.call_exception_handler({"message": f"Exception in callback {callback!r}", "exception": bug})
