"""Runs the short form of `./run sim --exhaustive`: a fault of the service's host that comes, goes and comes again."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from tests.sim.runs.exhaustive_progress import BadTally, Tally
from tests.sim.runs.exhaustive_search import READY_MS, SHORT, Findings, Scope, faults_of


@pytest.mark.slow
@pytest.mark.timeout(600)  # It takes about 20 s of processor time, and a busy machine stretches that.
def test_service_never_runs_twice_for_any_timing_of_a_recurring_fault_on_three_nodes() -> None:
    command = [sys.executable, "-m", "tests.sim.runs", "--exhaustive", "--short", "--nodes", "3"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    counts = [int(count) for count in re.findall(r"beginning with .*: (\d+) schedules", done.stdout)]
    assert len(counts) == 6
    assert min(counts) > 3, "each fault must show timeouts to branch at"


def test_resumed_search_skips_only_branches_that_already_passed_with_the_same_settings(tmp_path) -> None:
    path = tmp_path / "tally"
    held, failed = (((READY_MS, move),) for move in faults_of(1, 3)[:2])
    tally = Tally(path, 3, SHORT)
    tally.record(held, Findings(7))
    tally.record(failed, Findings(7, failed=1))
    assert [Tally(path, 3, SHORT).schedules_of(branch) for branch in (held, failed)] == [7, 0]
    assert Tally(path, 3, Scope()).schedules_of(held) == 0


def test_invalid_search_progress_file_is_refused_and_left_unchanged(tmp_path) -> None:
    path = tmp_path / "notes"
    path.write_text("my notes\n")
    with pytest.raises(BadTally, match="cannot be used as a tally"):
        Tally(path, 3, SHORT)
    assert path.read_text() == "my notes\n"
