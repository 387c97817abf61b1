"""Plays the rest of a day a second time, without a guess, from the moment at which that guess first acts.

Until then both plays are the same, so the process forks there. That halves the cost of a comparison.
"""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable

import msgspec

from tests.sim.guesses.costs import Costs


class Branches:
    """The plays of one day. The first process plays with all guesses, and waits while a child plays without one."""

    def __init__(self) -> None:
        self.without: dict[str, Costs] = {}
        self._left_out = ""
        self._pipe_to_parent = -1

    @property
    def title(self) -> str:
        return f"without {self._left_out}" if self._left_out else "with all"

    def play(self, costs_of_day: Callable[[], Costs]) -> Costs:
        """Play the day, and return its costs with all guesses. Only the first process returns."""
        try:
            costs = costs_of_day()
            if self._left_out:
                os.write(self._pipe_to_parent, msgspec.json.encode(costs))
        except BaseException:
            if self._left_out:
                traceback.print_exc()
            raise
        finally:
            if self._left_out:
                os._exit(0)
        return costs

    def is_on(self, guess: str) -> bool:
        """Return whether `guess` acts in this play. The first call for a guess returns twice, once in each process."""
        if not self._left_out and guess not in self.without:
            self._branch_off(guess)
        return guess != self._left_out

    def _branch_off(self, guess: str) -> None:
        reading, writing = os.pipe()
        child = os.fork()
        if child == 0:
            self._left_out, self._pipe_to_parent = guess, writing
            return
        os.close(writing)
        with open(reading, "rb") as pipe:
            reply = pipe.read()
        os.waitpid(child, 0)
        if not reply:
            raise SystemExit(f"the play without {guess} has failed")
        self.without[guess] = msgspec.json.decode(reply, type=Costs)
