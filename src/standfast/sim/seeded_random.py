"""Reproducible random numbers for the simulator, with one generator per purpose so that their streams are independent.

Only `getrandbits` of the standard generator is used, because its stream is the same in all Python versions. That is not
guaranteed for `choice` and `shuffle`.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import TypeVar

T = TypeVar("T")


class SeededRandom:
    """A reproducible stream of random numbers, determined by a seed and the name of the stream's purpose.

    Python hashes the resulting string seed with SHA-512, so PYTHONHASHSEED has no effect.
    """

    __slots__ = ("_bits",)

    def __init__(self, seed: int, purpose: str) -> None:
        self._bits = Random(f"{seed}/{purpose}").getrandbits

    def below(self, limit: int) -> int:
        """Return a uniform integer from 0 to `limit - 1`. The modulo bias of 64 bits is negligible here."""
        assert limit > 0
        return self._bits(64) % limit

    def between(self, low: int, high: int) -> int:
        """Return a uniform integer from `low` to `high`, inclusive."""
        return low + self.below(high - low + 1)

    def happens(self, per_mille: int) -> bool:
        """Return True with probability `per_mille` / 1000. A probability of 0 does not advance the stream."""
        return per_mille > 0 and self.below(1000) < per_mille

    def choice(self, items: Sequence[T]) -> T:
        """Return a random element of `items`."""
        return items[self.below(len(items))]

    def shuffled(self, items: Sequence[T]) -> list[T]:
        """Return a shuffled copy of `items` (Fisher-Yates)."""
        out = list(items)
        for i in range(len(out) - 1, 0, -1):
            j = self.below(i + 1)
            out[i], out[j] = out[j], out[i]
        return out

    def bytes(self, count: int) -> bytes:
        """Return `count` random bytes."""
        return self._bits(8 * count).to_bytes(count, "big") if count else b""
