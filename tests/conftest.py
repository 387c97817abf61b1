"""Settings and hooks for all tests.

Hypothesis draws the same examples in every run, so that a result repeats; `--hypothesis-profile=other` draws more and different
ones. An example has no deadline of its own, because the time limit of the test bounds it.
"""

from __future__ import annotations

import gc
import json
import os
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import settings

from tests import skips
from tests.drawn_cases import cases_left_out
from tests.parallel_run import QUICK

settings.register_profile("same", deadline=None, derandomize=True, max_examples=40)
# Hypothesis would switch `derandomize` on if the variable CI is set.
settings.register_profile("other", deadline=None, derandomize=False, max_examples=100)
settings.load_profile("same")


def pytest_configure(config: pytest.Config) -> None:
    """Make a plain `pytest` run the quick tests. Naming files or marks selects the slow ones, too."""
    config.addinivalue_line("markers", "long: costs much, and another test covers its kind: left to .ci/run long")
    if config.args_source is pytest.Config.ArgsSource.TESTPATHS and not config.option.markexpr:
        config.option.markexpr = QUICK


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if file := config.getoption("--except-listed"):
        listed = set(Path(file).read_text().splitlines())
        items[:] = [item for item in items if item.nodeid not in listed]
    if folders := tuple(config.getoption("--except-thorough")):
        items[:] = [item for item in items if not (item.nodeid.startswith(folders) and is_thorough_logic(item))]
    if draw := config.getoption("--draw-cases"):
        left_out = cases_left_out((item.nodeid for item in items if is_slow_logic(item)), draw)
        items[:] = [item for item in items if item.nodeid not in left_out]


def is_slow_logic(item: pytest.Item) -> bool:
    return bool(item.get_closest_marker("slow")) and not any(map(item.get_closest_marker, ("live", "timed")))


def is_thorough_logic(item: pytest.Item) -> bool:
    return bool(item.get_closest_marker("thorough")) and not item.get_closest_marker("live")


@pytest.hookimpl(trylast=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Hide the collected tests from the garbage collector. Otherwise each forked process spends 5 s searching them for cycles."""
    gc.collect()
    gc.freeze()
    # On Python 3.14, Hypothesis then cannot see its own reference to its random generator, and warns that there is none.
    session.config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed")


def skip_reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    return report.longrepr[2].removeprefix("Skipped: ")


def fail_unaccepted_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    if not report.skipped or hasattr(report, "wasxfail"):
        return
    reason = skip_reason(report)
    if not skips.is_accepted(reason, os.environ.get("TEST_MACHINE", "")):
        report.outcome = "failed"
        report.longrepr = f"E  skipped for a reason that tests/skips.py does not accept on this machine: {reason}"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    fail_unaccepted_skip(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    fail_unaccepted_skip(report)
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Report the results to `.ci/run` and to tests/parallel_run.py. Without that runner, print the skips."""
    failed = [*terminalreporter.stats.get("failed", ()), *terminalreporter.stats.get("error", ())]
    reasons = [skip_reason(report) for report in terminalreporter.stats.get("skipped", ())]
    if "FAILURES" in os.environ:
        with open(os.environ["FAILURES"], "a") as failures:
            for report in failed:
                why = next((line[1:].strip() for line in report.longreprtext.splitlines() if line.startswith("E ")), "")
                print(f"{report.nodeid}: {why[:200]}", file=failures)
    if "PASSES" in os.environ:
        with open(os.environ["PASSES"], "a") as passes:
            passes.writelines(f"{report.nodeid}\n" for report in terminalreporter.stats.get("passed", ()))
    outcome_file = terminalreporter.config.getoption("--outcome-file")
    if outcome_file is None:
        for line in skips.summary(reasons):
            terminalreporter.write_line(line)
        return
    outcome = {
        "passed": len(terminalreporter.stats.get("passed", ())),
        "failed": [report.nodeid for report in failed],
        "skip_reasons": reasons,
    }
    with open(outcome_file, "w") as file:
        json.dump(outcome, file)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--outcome-file", help="write what passed, failed and was skipped to this file, as JSON")
    parser.addoption("--except-listed", help="leave out the tests that this file lists, one id on each line")
    parser.addoption("--except-thorough", action="append", default=[], help="leave out this folder's thorough logic tests")
    parser.addoption("--draw-cases", metavar="WORD", help="run only the cases that this word draws (tests/drawn_cases.py)")


@pytest.fixture(scope="module")
def syntax_trees() -> Iterator[None]:
    """Pause the garbage collector: searching the syntax trees of all files for cycles takes longer than parsing them."""
    gc.disable()
    yield
    gc.enable()
