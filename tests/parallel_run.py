"""`./run test`: run the tests in groups, show their progress on one line, and print one result at the end.

| group | tests | runs |
|---|---|---|
| logic | everything that only computes | at low priority, one process for each core |
| live hosts | real processes and networks, which mostly wait | beside the logic, several at a time |
| timed | the tests marked `timed`, which assert how long something took | afterwards, one at a time, with nothing beside them |

A failed assertion is never repeated. A test that timed out while it waited for something is repeated once, alone, and is named
in the result, because the other tests may have taken the processor from its hosts.

`--all` adds the tests marked `slow` or `thorough`. Files and folders limit the run to their tests. All other options are
passed to pytest.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Collection
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from tests import skips

CORES = len(os.sched_getaffinity(0))
LOGIC_FOLDERS = tuple(f"tests/{name}" for name in ("sim", "unit", "texts", "suite", "differential", "fuzz"))
LIVE_FOLDER = "tests/live"
QUICK = "not slow and not thorough"
PYTEST_FINISHED = (0, 1, 5)
"""The exit statuses of a pytest that ran to its end: all passed, some failed, or no test was selected."""
NO_TESTS = 5
PROGRESS_INTERVAL_S = 30.0
REPEATS_MAX = 3
"""If more tests than this time out, a busy machine does not explain it, and none is repeated."""
RESULT_LINE = re.compile(r"^\[gw\d+\] \[ *\d+%\] (PASSED|FAILED|ERROR|SKIPPED|XFAIL|XPASS) +(.*)$")
CLOSING_LINE = re.compile(r"^=+ .+ in [\d.]+s.* =+$")


@dataclass
class Outcome:
    """The results of a set of tests. tests/conftest.py writes these fields."""

    passed: int = 0
    failed: list[str] = field(default_factory=list)
    timed_out: list[str] = field(default_factory=list)
    skip_reasons: list[str] = field(default_factory=list)

    def add(self, other: Outcome) -> None:
        self.passed += other.passed
        self.failed += other.failed
        self.timed_out += other.timed_out
        self.skip_reasons += other.skip_reasons


@dataclass
class Group:
    """One pytest process with its workers, and its progress."""

    name: str
    paths: list[str]
    marks: str
    workers: int
    options: tuple[str, ...] = ()
    niceness: int = 0
    total: int = 0
    done: int = 0
    failures: int = 0
    report: list[str] = field(default_factory=list)
    """What pytest printed after its last test."""
    outcome: Outcome = field(default_factory=Outcome)
    process: subprocess.Popen[str] | None = None

    def run(self, arguments: list[str]) -> None:
        """Run the group's tests and wait for them. If pytest itself aborts, record that as an extra failure."""
        with tempfile.NamedTemporaryFile("r") as outcome_file:
            command = ["nice", "-n", str(self.niceness), sys.executable, "-m", "pytest", "-vv", "--no-header", "-rfE"]
            command += ["-n", str(self.workers), "-m", self.marks, f"--outcome-file={outcome_file.name}"]
            command += [*self.options, *self.paths, *arguments]
            pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
            with subprocess.Popen(command, text=True, errors="replace", **pipes) as self.process:
                for line in self.process.stdout:
                    self._on_line(line)
            written = outcome_file.read()
        if written:
            self.outcome = Outcome(**json.loads(written))
        if not written or self.process.returncode not in PYTEST_FINISHED:
            self.outcome.failed.append(f"{self.name}: pytest ended with {self.process.returncode}")

    def _on_line(self, line: str) -> None:
        if found := re.search(r"workers? \[(\d+) items?\]", line):
            self.total = int(found[1])
        elif found := RESULT_LINE.match(line):
            self.done += 1
            self.report.clear()
            if found[1] in ("FAILED", "ERROR"):
                self.failures += 1
                say(f"{found[1]} {found[2]}")
        elif not CLOSING_LINE.match(line) and not re.match(r"tests/\S+::", line):  # xdist names each test that it hands out.
            self.report.append(line)

    def progress(self) -> str:
        if not self.total:
            return f"{self.name}: collecting"
        if self.failures:
            return f"{self.name}: {self.done} of {self.total}, {self.failures} FAILED"
        return f"{self.name}: {self.done} of {self.total}"


def say(line: str) -> None:
    """Print a line. On a terminal, it overwrites the progress line."""
    print(f"\r\033[K{line}" if sys.stdout.isatty() else line, flush=True)


def run_side_by_side(groups: list[Group], arguments: list[str], start_s: float) -> None:
    """Run the groups at the same time and show their progress: in place on a terminal, and otherwise twice a minute."""
    threads = [threading.Thread(target=group.run, args=(arguments,), daemon=True) for group in groups]
    for thread in threads:
        thread.start()
    printed_s = time.monotonic()
    while running := [thread for thread in threads if thread.is_alive()]:
        running[0].join(0.5)
        now_s = time.monotonic()
        minutes, seconds = divmod(int(now_s - start_s), 60)
        line = f"{minutes}:{seconds:02}  " + ";  ".join(group.progress() for group in groups)
        if sys.stdout.isatty():
            print(f"\r\033[K{line[: os.get_terminal_size().columns - 1]}", end="", flush=True)
        elif now_s - printed_s >= PROGRESS_INTERVAL_S:
            printed_s = now_s
            say(line)
    for group in groups:
        if report := "".join(group.report).strip():
            say(report)


def tests_to_repeat(outcome: Outcome) -> list[str]:
    """Return the tests that timed out and failed in no other way. Return none if there are more than REPEATS_MAX."""
    tests = [test for test in dict.fromkeys(outcome.timed_out) if test not in outcome.failed]
    if len(tests) > REPEATS_MAX:
        return []
    return tests


def repeat_timeouts(outcome: Outcome) -> list[str]:
    """Run each test that timed out once more, alone. Return those that pass now, and count them as passed in `outcome`."""
    passed = []
    for test in tests_to_repeat(outcome):
        say(f"timed out beside other tests, so it runs once more, alone: {test}")
        alone = Group("alone", [test], "", workers=1)
        run_side_by_side([alone], [], time.monotonic())
        if alone.outcome == Outcome(passed=1):
            passed.append(test)
    outcome.timed_out = [test for test in outcome.timed_out if test not in passed]
    outcome.passed += len(passed)
    return passed


def print_result(outcome: Outcome, repeated: list[str], seconds: float) -> int:
    """Print the skips, the failures and one closing line in pytest's format. Return the exit status."""
    failed = list(dict.fromkeys([*outcome.failed, *outcome.timed_out]))
    for line in skips.summary(outcome.skip_reasons):
        say(line)
    for test in repeated:
        say(f"TIMED OUT beside other tests, and passed alone: {test}")
    for test in failed:
        say(f"FAILED {test}")
    if failed:
        say("To see the values that a test compared, run it by itself: ./run test FILE::NAME")
    counts = {"failed": len(failed), "passed": outcome.passed, "skipped": len(outcome.skip_reasons)}
    closing = ", ".join(f"{count} {word}" for word, count in counts.items() if count)
    say(f"{closing or 'no tests ran'} in {seconds:.2f}s ({timedelta(seconds=int(seconds))})")
    if not closing:
        return NO_TESTS
    return int(bool(failed))


def is_path(word: str) -> bool:
    """Return True if an argument names a file or folder of tests, with or without `::` and the name of a test."""
    return not word.startswith("-") and os.path.exists(word.partition("::")[0])


def files_with_timed_tests(paths: list[str]) -> list[str]:
    """Return the files at or below `paths` that use the mark `timed`. Collecting all other files again would take 10 s."""
    found = []
    for path in paths:
        candidates = sorted(map(str, Path(path).rglob("test_*.py"))) or [path]
        for candidate in candidates:
            file = Path(candidate.partition("::")[0])
            if file.is_file() and "mark.timed" in file.read_text():
                found.append(candidate)
    return found


def stages_for(paths: list[str], marks: str, ignored: Collection[str] = ()) -> list[list[Group]]:
    """Return the groups for the tests below `paths` that match `marks`. The groups of one stage run at the same time."""
    live = [path for path in paths if os.path.relpath(path).startswith(LIVE_FOLDER)]
    logic = [path for path in paths if path not in live]
    # pytest does not apply --ignore to a file that it is given by name.
    timed = [path for path in files_with_timed_tests(paths) if path not in ignored]
    also = f" and ({marks})" if marks else ""
    # The logic tests use --assert=plain, because pytest needs 30 s to rewrite their assertions.
    # They are deterministic, so running a failed one again shows the compared values.
    stages = [
        [
            Group("logic", logic, f"not timed{also}", CORES, ("--assert=plain", "--dist=worksteal"), niceness=10),
            Group("live hosts", live, f"not timed{also}", CORES + 1, ("--maxschedchunk=1",)),
        ],
        [Group("timed", timed, f"timed{also}", workers=1)],
    ]
    return [[group for group in stage if group.paths] for stage in stages]


def main(arguments: list[str]) -> int:
    arguments = list(arguments)
    marks = QUICK
    if "--all" in arguments:
        arguments.remove("--all")
        marks = ""
    if "-m" in arguments[:-1]:
        position = arguments.index("-m")
        marks = arguments[position + 1]
        del arguments[position : position + 2]
    if marks == QUICK:
        say("running the quick tests; ./run test --all adds the slow ones")
    paths = [word for word in arguments if is_path(word)] or [*LOGIC_FOLDERS, LIVE_FOLDER]
    options = [word for word in arguments if not is_path(word)]
    ignored = [word.removeprefix("--ignore=") for word in options if word.startswith("--ignore=")]
    side_by_side, timed = stages_for(paths, marks, ignored)

    start_s = time.monotonic()
    outcome = Outcome()
    try:
        run_side_by_side(side_by_side, options, start_s)
        for group in side_by_side:
            outcome.add(group.outcome)
        repeated = repeat_timeouts(outcome)
        run_side_by_side(timed, options, start_s)
        for group in timed:
            outcome.add(group.outcome)
    except KeyboardInterrupt:
        say("interrupted")
        return 130
    finally:
        for group in (*side_by_side, *timed):
            if group.process is not None and group.process.poll() is None:
                group.process.terminate()
    return print_result(outcome, repeated, time.monotonic() - start_s)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
