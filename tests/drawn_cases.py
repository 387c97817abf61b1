"""Chooses which cases of the slow tests on simulated clusters `.ci/run` plays. On a slow machine, it has no time for all.

Every test runs, with at least one of its cases. `.ci/run` draws by the hash of `src/`. So the same product gets the same cases,
and each change of the product gets others. `./run test --all` and `.ci/run long logic` play them all.
"""

from __future__ import annotations

import hashlib
import math
from collections import defaultdict
from collections.abc import Iterable

FOLDERS = ("tests/sim/", "tests/unit/controller/")
ONE_CASE_IN = 5


def cases_left_out(test_ids: Iterable[str], draw: str) -> set[str]:
    """Return those of pytest's `test_ids` that the word `draw` does not choose."""
    cases_by_test: dict[str, list[str]] = defaultdict(list)
    for test_id in test_ids:
        if test_id.startswith(FOLDERS):
            cases_by_test[test_id.partition("[")[0]].append(test_id)
    left_out: set[str] = set()
    for cases in cases_by_test.values():
        cases.sort(key=lambda case: hashlib.sha256(f"{draw} {case}".encode()).digest())
        left_out.update(cases[math.ceil(len(cases) / ONE_CASE_IN) :])
    return left_out
