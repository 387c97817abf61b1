"""Force conditions of the safety core to true or false, one at a time, and report the mutants that no test notices.

A first run of the tests records which of them each mutant could affect. Each mutant then meets only those, the quickest first.
A survivor needs a test, or a line in tests/mutants/equivalent.txt that says why it cannot change the behaviour.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.mutants.conditions import Mutant, all_mutants, sample

EQUIVALENT = Path(__file__).with_name("equivalent.txt")
PYTEST = (sys.executable, "-m", "pytest", "-p", "tests.mutants.plugin", "--assert=plain", "--tb=no")
TESTS = ("tests/unit", "tests/sim")
"""Tests that run in the process of pytest. Pacemaker's scheduler cases are not among them, because a clone lacks those."""
BUDGET_S = 20.0
"""How much test time one mutant gets. A condition of the heartbeat is evaluated by most simulated clusters."""
HANG_S = 30
"""A test that takes this long under a mutant counts as failed."""
TESTS_FAILED = 1
"""The exit status of pytest when a test failed."""


def equivalent_mutants() -> dict[str, str]:
    """Return the reason for each mutant that is listed as equivalent. The reason stands indented below the mutant's name."""
    reasons = {}
    name = ""
    for line in EQUIVALENT.read_text().splitlines():
        if line.startswith(" "):
            reasons[name] = line.strip()
        else:
            name = line
    return reasons


def trace(folder: Path, jobs: int) -> dict[str, list[tuple[float, str]]]:
    """Return the tests that each mutant could affect, with their durations. A trace that is in `folder` already is used again."""
    if not any(folder.glob("*.jsonl")):
        folder.mkdir(parents=True, exist_ok=True)
        command = [*PYTEST, "-n", str(jobs), "-m", "not thorough and not timed and not live", *TESTS]
        if subprocess.run(command, env={**os.environ, "MUTANT_TRACE": str(folder)}, check=False).returncode:
            sys.exit("the tests fail without any mutant")
    tests = defaultdict(list)
    for path in folder.glob("*.jsonl"):
        for line in path.read_text().splitlines():
            test, duration_s, affected = json.loads(line)
            for name in affected:
                tests[name].append((duration_s, test))
    return tests


def is_killed(mutant: Mutant, tests: list[tuple[float, str]]) -> bool:
    """Return True if one of `tests` fails under the mutant. They run in growing batches, since pytest imports all of a batch."""
    batches: list[list[str]] = [[], [], []]
    spent_s = 0.0
    for number, (duration_s, test) in enumerate(sorted(tests)):
        if spent_s > BUDGET_S:
            break
        spent_s += duration_s
        batches[(number >= 8) + (number >= 80)].append(test)
    for batch in filter(None, batches):
        command = [*PYTEST, "-x", f"--timeout={HANG_S}", *batch]
        done = subprocess.run(command, env={**os.environ, "MUTANT": mutant.name}, capture_output=True, text=True, check=False)
        if done.returncode == TESTS_FAILED:
            return True
        if done.returncode:
            # Some files run the product while they are imported. If they load without the mutant, they have noticed it.
            if not subprocess.run([*PYTEST, "--collect-only", *batch], capture_output=True, check=False).returncode:
                return True
            raise RuntimeError(f"pytest could not run the tests of {mutant.name}:\n{done.stdout}{done.stderr}")
    return False


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run test --mutants", description=__doc__)
    parser.add_argument("count", nargs="?", type=int, default=200, help="how many mutants to draw (default: 200)")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)))
    parser.add_argument("--only", action="append", metavar="TEXT", help="instead of a sample, all mutants whose name has this")
    parser.add_argument("--tests", nargs="+", metavar="TEST", help="run these tests for every mutant, to try a new test")
    parser.add_argument("--trace", type=Path, metavar="FOLDER", help="keep the first run's record here, or use the one there")
    options = parser.parse_args()

    mutants = all_mutants()
    if options.only:
        mutants = [mutant for mutant in mutants if any(text in mutant.name for text in options.only)]
    else:
        mutants = sample(mutants, options.count, options.seed)
    if not mutants:
        parser.error("no mutant matches")
    equivalent = equivalent_mutants()
    to_kill = [mutant for mutant in mutants if mutant.name not in equivalent]
    if options.tests:
        tests = defaultdict(lambda: [(0.0, test) for test in options.tests])
    else:
        with tempfile.TemporaryDirectory() as scratch:
            tests = trace(options.trace or Path(scratch), options.jobs)

    survivors = 0
    with ThreadPoolExecutor(options.jobs) as pool:
        for mutant, killed in zip(to_kill, pool.map(lambda mutant: is_killed(mutant, tests[mutant.name]), to_kill), strict=True):
            if not killed:
                survivors += 1
                reach = len(tests[mutant.name])
                print(f"SURVIVED {mutant.name}\n  line {mutant.condition.node.lineno}; {reach} tests reach it", flush=True)
    counts = f"{len(to_kill) - survivors} killed, {len(mutants) - len(to_kill)} equivalent, {survivors} survived"
    print(f"{len(mutants)} mutants: {counts}")
    return int(survivors > 0)


if __name__ == "__main__":
    sys.exit(main())
