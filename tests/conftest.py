"""What holds for all tests: Hypothesis draws the same examples each time, so that a verdict repeats; --hypothesis-profile=other
draws others, and more (tests/repeats.py). An example may take as long as a busy machine makes it; the time limit of a test bounds
it."""

from __future__ import annotations

import gc
import os
from collections.abc import Iterator

import pytest
from hypothesis import settings

settings.register_profile("same", deadline=None, derandomize=True, max_examples=40)
settings.register_profile("other", deadline=None, max_examples=100)
settings.load_profile("same")


@pytest.hookimpl(trylast=True)
def pytest_collection_finish() -> None:
    """Thousands of collected tests stay until the end; a process that a test forks would search them all for cycles: 5 s."""
    gc.collect()
    gc.freeze()


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """For the last lines of .ci/run."""
    if report.failed and "FAILURES" in os.environ:
        why = next((line[1:].strip() for line in report.longreprtext.splitlines() if line.startswith("E ")), "")
        with open(os.environ["FAILURES"], "a") as failures:
            print(f"{report.nodeid}: {why[:200]}", file=failures)


@pytest.fixture(scope="module")
def syntax_trees() -> Iterator[None]:
    """For tests that hold the syntax trees of all files: to search these for cycles takes longer than to parse them."""
    gc.disable()
    yield
    gc.enable()
