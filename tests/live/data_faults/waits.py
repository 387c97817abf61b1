"""Waits that end early when the run is interrupted. Histories run in threads, which a signal does not reach."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable


class Interrupted(Exception):
    """The run was asked to end."""


class Waits:
    """Each method raises Interrupted once `interrupt` has been called."""

    def __init__(self) -> None:
        self._interruption = threading.Event()

    def interrupt(self) -> None:
        self._interruption.set()

    def sleep(self, duration_s: float) -> None:
        if self._interruption.wait(duration_s):
            raise Interrupted

    def happens_within(self, limit_s: float, is_true: Callable[[], object], interval_s: float = 0.1) -> bool:
        end_s = time.monotonic() + limit_s
        while not is_true():
            if time.monotonic() > end_s:
                return False
            self.sleep(interval_s)
        return True

    def until(self, what: str, limit_s: float, is_true: Callable[[], object], interval_s: float = 1.0) -> None:
        """Wait for a fact. Raise TimeoutError, naming `what`, after `limit_s`."""
        if not self.happens_within(limit_s, is_true, interval_s):
            raise TimeoutError(f"not within {limit_s:g} s: {what}")
