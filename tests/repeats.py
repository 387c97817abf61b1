"""Helpers for repetitive tests: a few repetitions always run, and the rest run only with `./run test --all`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest
from hypothesis import settings


def repeats(values: Iterable[Any], quick: int) -> list[Any]:
    """Return `values` as arguments for `parametrize`, of which at most `quick` are part of the quick run.

    Those are evenly spaced and include the first value. The others are marked `thorough`. A tuple holds one value for each of
    several parameter names.
    """
    return _mark_all_but(values, quick, pytest.mark.thorough)


def long_repeats(values: Iterable[Any], kept: int) -> list[Any]:
    """Like `repeats`, for a slow test: `.ci/run` keeps at most `kept` of the values, and the others are marked `long`."""
    return _mark_all_but(values, kept, pytest.mark.long)


def _mark_all_but(values: Iterable[Any], count: int, mark: pytest.MarkDecorator) -> list[Any]:
    rows = [value if isinstance(value, tuple) else (value,) for value in values]
    step = -(-len(rows) // count)
    return [pytest.param(*row, marks=[mark] if at % step else []) for at, row in enumerate(rows)]


def examples(thorough: int) -> int:
    """Return the number of examples for a property test that needs more or fewer than the default.

    `thorough` is the number under a Hypothesis profile of 100 examples. Other profiles scale it in proportion.
    """
    return thorough * settings().max_examples // 100
