"""`./run test`: run the tests in groups, show their progress on one line, and print one result at the end.

| group | tests | runs |
|---|---|---|
| system | unit tests that use real sockets, processes or clocks | first and alone, one process for each core |
| live hosts | real daemons and networks, which mostly wait | after the system tests, with only the logic beside them |
| logic | tests that only compute, which no delay can fail | after the system tests, on the processor time that is left over |
| timed | the tests marked `timed`, which assert how long something took | last, one at a time, with only the logic beside them |

No test is repeated. The system tests and the live hosts take turns, because both have deadlines on a real clock. Side by side
on a slow machine, a system test would get as little as a twentieth of a core.

`--all` adds the tests marked `slow` or `thorough`. Files and folders limit the run to their tests. All other options are
passed to pytest.
"""

from __future__ import annotations

import contextlib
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


def usable_cores(quota_file: Path = Path("/sys/fs/cgroup/cpu.max")) -> int:
    """Return how many cores this process may keep busy. A container's quota may allow fewer than it sees (cgroups(7))."""
    cores = len(os.sched_getaffinity(0))
    with contextlib.suppress(OSError, ValueError):  # Without a limit, the quota is the word "max".
        quota_us, period_us = map(int, quota_file.read_text().split())
        return max(1, min(cores, quota_us // period_us))
    return cores


CORES = usable_cores()
LIVE_WORKERS = CORES * 3 // 2
"""A live test needs about a third of a core on average, so this many leave half of the machine for their peaks."""
FOLDERS = tuple(f"tests/{name}" for name in ("sim", "unit", "texts", "suite", "differential", "fuzz", "live"))
LIVE_FOLDER = "tests/live"
LOGIC_FOLDERS = (
    *(f"tests/{name}" for name in ("sim", "texts", "suite", "differential", "fuzz")),
    *(f"tests/unit/{name}" for name in ("base", "cib", "config", "controller", "engine", "executor", "history", "scheduler")),
)
"""The tests that may be kept waiting for the processor for seconds, because they have no deadline on a real clock."""
LOGIC_TIMEOUT_S = 600
"""When a logic test counts as hung. It must allow for the little processor time that such a test may get."""
LOWEST_PRIORITY = 19
QUICK = "not slow and not thorough"
PYTEST_FINISHED = (0, 1, 5)
"""The exit statuses of a pytest that ran to its end: all passed, some failed, or no test was selected."""
NO_TESTS = 5
PROGRESS_INTERVAL_S = 30.0
RESULT_LINE = re.compile(r"^\[gw\d+\] \[ *\d+%\] (PASSED|FAILED|ERROR|SKIPPED|XFAIL|XPASS) +(.*)$")
CLOSING_LINE = re.compile(r"^=+ .+ in [\d.]+s.* =+$")


@dataclass
class Outcome:
    """The results of a set of tests. tests/conftest.py writes these fields."""

    passed: int = 0
    failed: list[str] = field(default_factory=list)
    skip_reasons: list[str] = field(default_factory=list)

    def add(self, other: Outcome) -> None:
        self.passed += other.passed
        self.failed += other.failed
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
    after: tuple[Group, ...] = ()
    """The groups that must finish before this one starts."""
    finished: threading.Event = field(default_factory=threading.Event)
    total: int = 0
    done: int = 0
    failures: int = 0
    report: list[str] = field(default_factory=list)
    """What pytest printed after its last test."""
    outcome: Outcome = field(default_factory=Outcome)
    process: subprocess.Popen[str] | None = None

    def run(self, arguments: list[str]) -> None:
        """Wait for the group's turn, and run its tests."""
        try:
            for earlier in self.after:
                earlier.finished.wait()
            if self.paths:
                self._run_pytest(arguments)
        finally:
            self.finished.set()

    def stop(self) -> None:
        """End the group's pytest, or keep it from starting."""
        self.paths = []
        if self.process is not None and self.process.poll() is None:
            self.process.terminate()

    def _run_pytest(self, arguments: list[str]) -> None:
        """Run pytest and wait for it. If pytest itself aborts, record that as an extra failure."""
        has_own_session = self.niceness == LOWEST_PRIORITY
        with tempfile.NamedTemporaryFile("r") as outcome_file:
            command = [
                "nice",
                "-n",
                str(self.niceness),
                sys.executable,
                "-m",
                "pytest",
                "-vv",
                "-rfE",
            ]  # The header counts the tests.
            command += ["-n", str(self.workers), "-m", self.marks, f"--outcome-file={outcome_file.name}"]
            command += [*self.options, *self.paths, *arguments]
            pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
            with subprocess.Popen(command, text=True, errors="replace", start_new_session=has_own_session, **pipes) as process:
                self.process = process
                if has_own_session:
                    lower_session_priority(process.pid)
                for line in process.stdout:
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
        if self.process is None:
            return f"{self.name}: waiting"
        if not self.total and not self.finished.is_set():
            return f"{self.name}: collecting"
        if self.failures:
            return f"{self.name}: {self.done} of {self.total}, {self.failures} FAILED"
        return f"{self.name}: {self.done} of {self.total}"


def lower_session_priority(pid: int) -> None:
    """Give the session of a process the lowest priority.

    The kernel may divide the processor among sessions first (autogroup in sched(7)). A nice value then counts for nothing
    against the daemons of a live host, which have sessions of their own.
    """
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(LOWEST_PRIORITY))


def say(line: str) -> None:
    """Print a line. On a terminal, it overwrites the progress line."""
    print(f"\r\033[K{line}" if sys.stdout.isatty() else line, flush=True)


def run_groups(groups: list[Group], arguments: list[str], start_s: float) -> None:
    """Run each group in its turn, and show their progress: in place on a terminal, and otherwise twice a minute."""
    threads = [threading.Thread(target=group.run, args=(arguments,), daemon=True) for group in groups]
    for thread in threads:
        thread.start()
    printed_s = time.monotonic()
    while running := [thread for thread in threads if thread.is_alive()]:
        running[0].join(0.5)
        now_s = time.monotonic()
        minutes, seconds = divmod(int(now_s - start_s), 60)
        line = f"{minutes}:{seconds:02}  " + ";  ".join(group.progress() for group in groups if group.paths)
        if sys.stdout.isatty():
            print(f"\r\033[K{line[: os.get_terminal_size().columns - 1]}", end="", flush=True)
        elif now_s - printed_s >= PROGRESS_INTERVAL_S:
            printed_s = now_s
            say(line)
    for group in groups:
        if (group.total or group.outcome.failed) and (report := "".join(group.report).strip()):
            say(report)


def print_result(outcome: Outcome, seconds: float) -> int:
    """Print the skips, the failures and one closing line in pytest's format. Return the exit status."""
    failed = list(dict.fromkeys(outcome.failed))
    for line in skips.summary(outcome.skip_reasons):
        say(line)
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


def is_within(path: str, *folders: str) -> bool:
    return any(Path(os.path.relpath(path.partition("::")[0])).is_relative_to(os.path.relpath(folder)) for folder in folders)


def groups_for(paths: list[str], marks: str, ignored: Collection[str] = ()) -> list[Group]:
    """Return the system, live, logic and timed groups for the tests below `paths` that match `marks`."""
    live_paths = [path for path in paths if is_within(path, LIVE_FOLDER)]
    system_paths = [path for path in paths if not is_within(path, LIVE_FOLDER, *LOGIC_FOLDERS)]
    logic_below = [folder for folder in LOGIC_FOLDERS if is_within(folder, *system_paths)]
    # pytest does not apply --ignore to a path that it is given by name.
    logic_paths = [path for path in (*logic_below, *paths) if is_within(path, *LOGIC_FOLDERS) and not is_within(path, *ignored)]
    timed_paths = [path for path in files_with_timed_tests(paths) if not is_within(path, *ignored)]

    also = f" and ({marks})" if marks else ""
    untimed = f"not timed{also}"
    # pytest needs 30 s to rewrite the assertions. Running a failed test by itself shows the compared values.
    plain = ("--assert=plain", "--dist=worksteal")
    without_logic = tuple(f"--ignore={folder}" for folder in logic_below)
    system = Group("system", system_paths, untimed, CORES, (*plain, *without_logic))
    live = Group("live hosts", live_paths, untimed, LIVE_WORKERS, ("--maxschedchunk=1",), after=(system,))
    logic = Group("logic", logic_paths, untimed, CORES, (*plain, f"--timeout={LOGIC_TIMEOUT_S}"), LOWEST_PRIORITY, (system,))
    timed = Group("timed", timed_paths, f"timed{also}", workers=1, after=(system, live))
    return [system, live, logic, timed]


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
    paths = [word for word in arguments if is_path(word)] or list(FOLDERS)
    options = [word for word in arguments if not is_path(word)]
    ignored = [word.removeprefix("--ignore=") for word in options if word.startswith("--ignore=")]
    groups = groups_for(paths, marks, ignored)

    start_s = time.monotonic()
    try:
        run_groups(groups, options, start_s)
    except KeyboardInterrupt:
        say("interrupted")
        return 130
    finally:
        for group in reversed(groups):
            group.stop()
    outcome = Outcome()
    for group in groups:
        outcome.add(group.outcome)
    return print_result(outcome, time.monotonic() - start_s)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
