"""Calls that may block forever, made in a thread that nobody waits for beyond a deadline.

Corosync's libraries wait without a limit for a daemon that does not answer (CS_IPC_TIMEOUT_MS is -1), and nothing can end such a
call. So there is at most one of them at a time.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


class Stuck(Exception):
    """The call has not come back within its deadline, or an earlier one still has not."""


class Unreachable(Exception):
    """The other end did not do it; the text says which call and why."""


class Apart:
    """Invariant: at most one call is under way."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._thread: threading.Thread | None = None

    async def call(self, work: Callable[[], T], deadline_s: float) -> T:
        """The result of `work()`, or what it raised; Stuck when it takes longer. Calls wait for each other, within the
        deadline."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + deadline_s
        while self.is_busy:
            if loop.time() >= end_s:
                raise Stuck(f"{self._name}: an earlier call has not returned")
            await asyncio.sleep(0.01)
        future: asyncio.Future[T] = loop.create_future()

        def settle(setter: Callable[[Any], None], value: object) -> None:
            if not future.done():  # otherwise nobody waits any more
                setter(value)

        def run() -> None:
            outcome: tuple[Callable[[Any], None], object]
            try:
                outcome = future.set_result, work()
            except BaseException as fault:  # it is raised where somebody waits
                outcome = future.set_exception, fault
            with contextlib.suppress(RuntimeError):  # the loop has ended meanwhile
                loop.call_soon_threadsafe(settle, *outcome)

        # A daemon thread: one that is stuck does not keep the process from ending.
        self._thread = threading.Thread(target=run, name=self._name, daemon=True)
        self._thread.start()
        try:
            return await asyncio.wait_for(future, max(0.0, end_s - loop.time()))
        except TimeoutError:
            raise Stuck(f"{self._name}: no answer within {deadline_s:g} s") from None

    @property
    def is_busy(self) -> bool:
        return self._thread is not None and self._thread.is_alive()
