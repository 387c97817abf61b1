"""Takes back the steps of a command that fails or is interrupted."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterator

from standfast.base.report import Refused, Report, warning

_ENDING_SIGNALS = (signal.SIGINT, signal.SIGHUP, signal.SIGTERM)


class Undo:
    """The ways back from the steps so far. Add the way back before the step, which may fail halfway."""

    def __init__(self) -> None:
        self._steps: list[Callable[[], object]] = []

    def add(self, way_back: Callable[[], object]) -> None:
        self._steps.append(way_back)

    def keep_changes(self) -> None:
        self._steps.clear()

    def take_back(self) -> list[Report]:
        """Take the steps back, the last one first. Return a warning for each that could not be taken back."""
        reasons = []
        while self._steps:
            try:
                self._steps.pop()()
            except Refused as refused:
                reasons.append(refused.reports[0].as_one_line())
            except OSError as fault:
                reasons.append(str(fault))
        return [warning("database.undo", "a change could not be taken back", reason) for reason in reasons]


@contextlib.contextmanager
def all_or_nothing(say: Callable[[Report], None]) -> Iterator[Undo]:
    """Take back the steps of the block unless it calls `keep_changes`, even if the terminal is lost or Ctrl-C comes twice."""
    undo = Undo()
    handlers = {number: signal.signal(number, signal.default_int_handler) for number in _ENDING_SIGNALS}
    try:
        yield undo
    finally:
        for number in _ENDING_SIGNALS:
            signal.signal(number, lambda *_: None)  # Unlike SIG_IGN, a handler is not inherited by a server that starts now.
        warnings = undo.take_back()
        for number, handler in handlers.items():
            signal.signal(number, handler)
        for report in warnings:
            say(report)


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Let a signal take effect only after the block. A server that is still starting or stopping cannot be put back."""
    received: list[int] = []
    handlers = {number: signal.signal(number, lambda number, _frame: received.append(number)) for number in _ENDING_SIGNALS}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
    if received:
        signal.raise_signal(received[0])
