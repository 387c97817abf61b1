"""Runs a call that may block forever in a thread, and waits for it only until a deadline.

Corosync's libraries wait indefinitely for an unresponsive daemon (CS_IPC_TIMEOUT_MS is -1), and such a call cannot be
cancelled. Only one call runs at a time, so that blocked threads do not pile up.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")


class CallTimedOut(Exception):
    """The call did not return before its deadline, or an earlier call is still blocked."""


class DaemonCallFailed(Exception):
    """A call to another daemon failed. The message says which call and why."""


class BlockingCallRunner:
    """Runs blocking calls in a background thread, at most one at a time."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._thread: threading.Thread | None = None

    async def call(self, work: Callable[[], T], deadline_s: float) -> T:
        """Run `work()` in a thread, and return its result or raise its exception.

        Wait for an earlier call to finish first. Raise `CallTimedOut` if both together take longer than `deadline_s`.
        """
        loop = asyncio.get_running_loop()
        end_s = loop.time() + deadline_s
        while self.is_busy:
            if loop.time() >= end_s:
                raise CallTimedOut(f"{self._name}: an earlier call has not returned")
            await asyncio.sleep(0.01)
        future: asyncio.Future[T] = loop.create_future()

        def settle(setter: Callable[[Any], None], value: object) -> None:
            if not future.done():  # The future is already cancelled if the caller has stopped waiting.
                setter(value)

        def run() -> None:
            outcome: tuple[Callable[[Any], None], object]
            try:
                outcome = future.set_result, work()
            except BaseException as fault:  # The exception is raised again in the waiting task.
                outcome = future.set_exception, fault
            with contextlib.suppress(RuntimeError):  # The event loop was closed during the call.
                loop.call_soon_threadsafe(settle, *outcome)

        # Use a daemon thread, so that a blocked call does not keep the process from exiting.
        self._thread = threading.Thread(target=run, name=self._name, daemon=True)
        self._thread.start()
        try:
            # After a stall, the result and the deadline can arrive together. asyncio.timeout would then discard the result.
            await asyncio.wait([future], timeout=end_s - loop.time())
            if not future.done():
                raise CallTimedOut(f"{self._name}: no answer within {deadline_s:g} s")
            return future.result()
        finally:
            future.cancel()

    @property
    def is_busy(self) -> bool:
        return self._thread is not None and self._thread.is_alive()
