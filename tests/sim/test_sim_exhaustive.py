"""Runs the short form of `./run sim --exhaustive`: a fault of the service's host that comes, goes and comes again."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import replace
from functools import partial

import pytest

from standfast.base.ids import US_PER_MS
from tests.repeats import long_repeats
from tests.sim.runs.exhaustive_progress import BadTally, Tally
from tests.sim.runs.exhaustive_search import (
    AT_MS,
    BEFORE_MS,
    READY_MS,
    SHORT,
    Findings,
    Schedule,
    Scope,
    Search,
    _in_fork,
    faults_of,
)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.timeout(600)  # It takes about 20 s of processor time, and a busy machine stretches that.
def test_service_never_runs_twice_for_any_timing_of_a_recurring_fault_on_three_nodes() -> None:
    command = [sys.executable, "-m", "tests.sim.runs", "--exhaustive", "--short", "--nodes", "3"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    counts = [int(count) for count in re.findall(r"beginning with .*: (\d+) schedules", done.stdout)]
    assert len(counts) == 6
    assert min(counts) > 3, "each fault must show timeouts to branch at"


class TracedSearch(Search):
    """A search that hashes all events and effects. Its packet delays are constant, so equivalent runs have the same hash."""

    def __init__(self, nodes: int, scope: Scope) -> None:
        super().__init__(nodes, scope)
        self._world.network.conditions.jitter_us = 0
        self._world.is_traced = True

    def cuts_and_mends_after(self, schedule: Schedule) -> list[Schedule]:
        return [longer for longer in self.play(schedule)[1] if longer[-1][1].commands[0].startswith(("cut", "mend"))]

    def trace_until(self, end_ms: int, schedule: Schedule) -> str:
        def finish(_: Schedule) -> str:
            self._make(schedule[-1][1])
            self._world.run(end_ms * US_PER_MS - self._world.now_us)
            return self._world.trace.hexdigest()

        return _in_fork(partial(self._from_the_start, schedule, finish))


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("first_command", long_repeats(["cut 1 2", "freeze 2"], kept=1))
def test_every_last_move_that_is_left_out_has_the_trace_of_one_that_is_played(first_command) -> None:
    scope = Scope(faults=2, offsets_ms=(BEFORE_MS, AT_MS))
    first = next(move for node in (1, 2) for move in faults_of(node, 3) if move.commands[0] == first_command)
    search = TracedSearch(3, replace(scope, plays_equivalent_moves=True))
    schedules = search.cuts_and_mends_after(((READY_MS, first),))
    played = TracedSearch(3, scope).cuts_and_mends_after(((READY_MS, first),))
    assert len(played) < len(schedules)
    # Compare only the moves around the first timeout, because each run takes a tenth of a second.
    last_ms = sorted({schedule[-1][0] for schedule in schedules})[2]
    traces = {schedule: search.trace_until(last_ms + 500, schedule) for schedule in schedules if schedule[-1][0] <= last_ms}
    missing = {trace for schedule, trace in traces.items() if schedule[-1][0] < last_ms}
    missing -= {trace for schedule, trace in traces.items() if schedule in played or schedule[-1][0] == last_ms}
    assert len(set(traces.values())) > 3
    assert not missing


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
