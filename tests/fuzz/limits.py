"""Limits the CPU time and memory of a fuzz target per 64 KiB of input (rounded up), and interrupts a target that hangs.

The limit applies to the CPU time of this process, so that a busy machine does not fail a parser. A slow input is retried
before it counts as a failure. Python's peak allocation is measured for one input in MEASURE_EVERY, because measuring is slow.
The growth of the whole process is checked after every input, because Python does not trace libxml2's memory.
"""

from __future__ import annotations

import contextlib
import gc
import resource
import signal
import time
import tracemalloc
from collections.abc import Callable, Iterator
from types import FrameType, ModuleType

from standfast.base.report import Refused
from standfast.base.byte_reader import Malformed

TYPED = (Malformed, Refused)
INPUT_BYTES_MAX = 64 * 1024
CPU_MS = 50
MEMORY_MB = 16
PROCESS_MB = 256
"""Limits the growth of the process over all inputs. It leaves room for caches and fragmentation, but not for a leak."""

HANG_S = 5
"""An input that takes more CPU time counts as a hang. A target with a high CPU limit gets twice that limit instead."""
MEASURE_EVERY = 64
AGAIN = 3


class Slow(Exception):
    """An input exceeded the CPU time limit."""


class Large(Exception):
    """An input exceeded the memory limit."""


class Hangs(BaseException):
    """The target hangs on an input. This is a BaseException, so that the code under test cannot catch it as its own error."""


class Guard:
    """Runs a target on inputs and enforces the limits.

    It raises Slow, Large or Hangs if a limit is exceeded. The target's exceptions propagate, except Malformed and Refused.
    """

    def __init__(self, target: ModuleType, *, slack: int = 1, hang_s: float = HANG_S) -> None:
        """Read the target's limits. `slack` multiplies the CPU time limit, because instrumented code is slower."""
        self._one: Callable[[bytes], None] = target.one
        self._cpu_s = getattr(target, "CPU_MS", CPU_MS) * slack / 1000
        self._hang_s = max(hang_s, 2 * self._cpu_s)
        self._memory = getattr(target, "MEMORY_MB", MEMORY_MB) << 20
        self._grown_kb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss + PROCESS_MB * 1024
        self.runs = 0
        self.slowest_s = 0.0

    def run(self, data: bytes) -> None:
        """Run the target on one input, and raise if it crashes or exceeds a limit."""
        self.runs += 1
        if self.runs % MEASURE_EVERY == 1:
            self._measured(data)
        shares = max(1, -(-len(data) // INPUT_BYTES_MAX))
        allowed_s = self._cpu_s * shares
        took_s = self._timed(data)
        for _ in range(AGAIN):
            if took_s <= allowed_s:
                break
            gc.collect()
            took_s = min(took_s, self._timed(data))
        self.slowest_s = max(self.slowest_s, took_s)
        if took_s > allowed_s:
            raise Slow(f"{took_s * 1000:.0f} ms of CPU for {len(data)} bytes, {allowed_s * 1000:.0f} are allowed")
        held_kb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        if held_kb > self._grown_kb:
            raise Large(f"the process has grown to {held_kb >> 10} MiB")

    def _timed(self, data: bytes) -> float:
        begun_s = time.process_time()
        self._called(data)
        return time.process_time() - begun_s

    def _called(self, data: bytes) -> None:
        with _alarm(self._hang_s), contextlib.suppress(*TYPED):
            self._one(data)

    def _measured(self, data: bytes) -> None:
        self._called(data)  # Warm up, so that filling a cache is not charged to this input.
        tracemalloc.start()
        before, _ = tracemalloc.get_traced_memory()
        self._called(data)
        _, peak = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        allowed = self._memory * max(1, -(-len(data) // INPUT_BYTES_MAX))
        if peak - before > allowed:
            raise Large(f"{(peak - before) >> 20} MiB for {len(data)} bytes, {allowed >> 20} are allowed")


@contextlib.contextmanager
def _alarm(hang_s: float) -> Iterator[None]:
    def ring(_signal: int, _frame: FrameType | None) -> None:
        raise Hangs(f"no end within {hang_s:g} s of CPU")

    before = signal.signal(signal.SIGVTALRM, ring)
    signal.setitimer(signal.ITIMER_VIRTUAL, hang_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, before)
