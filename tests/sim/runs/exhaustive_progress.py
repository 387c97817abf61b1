"""Spreads the exhaustive search over processes, reports its progress, and lets an interrupted search continue.

A branch is a schedule of two moves with all its continuations. Branches are explored in a fixed pseudo-random order, so that an
unfinished search is a fair sample of the whole.
"""

from __future__ import annotations

import hashlib
import multiprocessing
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from tests.sim.runs.exhaustive_search import Findings, Schedule, Scope, explore, play, schedule_text, search_of

PROGRESS_INTERVAL_S = 60


class BadTally(Exception):
    """The file is not a tally of this kind of run, or cannot be used."""


class Tally:
    """Records the branches that passed, in a file with one line each. A failed branch is left out, so it is explored again.

    The file does not name the commit. Delete it after a change of the code.
    """

    def __init__(self, path: Path | None, nodes: int, scope: Scope) -> None:
        self._path = path
        self._search = f"{nodes} nodes, {scope}"
        self._schedules: dict[str, int] = {}
        if path is None:
            return
        try:
            path.touch()
            for line in path.read_text().splitlines():
                count, key = line.split("\t")
                self._schedules[key] = int(count)
        except (OSError, ValueError) as fault:
            raise BadTally(f"{path} cannot be used as a tally of --exhaustive: {fault}") from None

    def schedules_of(self, branch: Schedule) -> int:
        """Return the number of schedules in a branch that has passed, or 0 if the branch remains to be explored."""
        return self._schedules.get(self._key(branch), 0)

    def record(self, branch: Schedule, findings: Findings) -> None:
        if self._path is not None and not findings.failed:
            with self._path.open("a") as file:
                file.write(f"{findings.schedules}\t{self._key(branch)}\n")

    def _key(self, branch: Schedule) -> str:
        return f"{self._search}: {schedule_text(branch)}"


def search_cluster(nodes: int, scope: Scope, jobs: int, tally_path: Path | None, say: Callable[[str], None]) -> Findings:
    """Explore all schedules of one cluster. Print each failure as soon as it is found, and a summary at the end."""
    begun_s = reported_s = time.monotonic()
    tally = Tally(tally_path, nodes, scope)
    total = Findings()
    beginnings = search_of(nodes, scope).first_schedules()
    by_first_move = {schedule[0][1]: Findings() for schedule in beginnings}

    def add(schedule: Schedule, findings: Findings) -> None:
        shown = len(total.failures)
        total.add(findings)
        by_first_move[schedule[0][1]].add(findings)
        for scenario in total.failures[shown:]:
            say(f"\n{scenario}")

    pool = ProcessPoolExecutor(jobs, multiprocessing.get_context("fork"))
    try:
        branches: list[Schedule] = []
        for schedule, (findings, longer) in zip(beginnings, pool.map(partial(play, nodes, scope), beginnings), strict=True):
            add(schedule, findings)
            branches += longer
        for branch in branches:
            add(branch, Findings(tally.schedules_of(branch)))

        left = sorted((branch for branch in branches if not tally.schedules_of(branch)), key=_pseudo_random_rank)
        explored = zip(left, pool.map(partial(explore, nodes, scope), left), strict=True)
        for done, (branch, findings) in enumerate(explored, start=len(branches) - len(left) + 1):
            tally.record(branch, findings)
            add(branch, findings)
            if time.monotonic() >= reported_s + PROGRESS_INTERVAL_S:
                reported_s = time.monotonic()
                say(f"  {done} of {len(branches)} branches: {total.schedules} schedules, {total.failed} failed")
    finally:
        pool.shutdown(cancel_futures=True)

    for move, findings in by_first_move.items():
        say(f"  beginning with {', '.join(move.commands)}: {findings.schedules} schedules, {findings.failed} failed")
    if total.failed:
        say("To keep a failure, write its lines to tests/sim/scenarios/NAME.cluster.")
    took_s = time.monotonic() - begun_s
    if scope.is_counting:
        say(f"{nodes} nodes: {total.schedules} schedules, most of them not played, {took_s:.0f} s")
    else:
        say(f"{nodes} nodes: {total.schedules - total.failed} of {total.schedules} schedules held, {took_s:.0f} s")
    return total


def _pseudo_random_rank(branch: Schedule) -> bytes:
    return hashlib.sha256(schedule_text(branch).encode()).digest()
