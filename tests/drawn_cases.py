"""Chooses which of the slow tests on simulated clusters `.ci/run` plays. On a slow machine, it has no time for all.

It plays half of the tests of each file, and a fifth of the cases of each such test, both rounded up. `.ci/run` draws by the
hash of `src/`. So the same product gets the same cases, and each change of the product gets others. `./run test --all` and
`.ci/run long logic` play them all.
"""

from __future__ import annotations

import hashlib
import math
from collections import defaultdict
from collections.abc import Collection, Iterable

FOLDERS = ("tests/sim/", "tests/unit/controller/")
ONE_TEST_IN = 2
ONE_CASE_IN = 5


def cases_left_out(test_ids: Iterable[str], draw: str) -> set[str]:
    """Return those of pytest's `test_ids` that the word `draw` does not choose."""
    cases = {test_id for test_id in test_ids if test_id.startswith(FOLDERS)}
    cases_by_test = _grouped(cases, separator="[")
    left_out = set(cases)
    for tests in _grouped(cases_by_test, separator="::").values():
        for test in _drawn(tests, ONE_TEST_IN, draw):
            left_out.difference_update(_drawn(cases_by_test[test], ONE_CASE_IN, draw))
    return left_out


def _grouped(names: Iterable[str], separator: str) -> dict[str, list[str]]:
    """Group `names` by their part before the first `separator`."""
    groups: dict[str, list[str]] = defaultdict(list)
    for name in names:
        groups[name.partition(separator)[0]].append(name)
    return groups


def _drawn(names: Collection[str], one_in: int, draw: str) -> list[str]:
    shuffled = sorted(names, key=lambda name: hashlib.sha256(f"{draw} {name}".encode()).digest())
    return shuffled[: math.ceil(len(names) / one_in)]
