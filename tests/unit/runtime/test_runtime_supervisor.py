"""Tests the supervisor with real processes and no network: killed children, bad configurations and stop signals."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from standfast.lab.lab_network import wait_until
from standfast.runtime.supervisor import Child, Supervisor, has_restart_marker

PROGRAM = """
import os, signal, sys, time
from standfast.runtime.supervisor import Child, Supervisor

def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\\n").encode())  # in one piece: two processes share the pipe

def run_until_sigterm(name):
    # Use sigwait, not a handler and time.sleep. If the signal came just before the sleep, the handler would run only after it.
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    say("started", name, os.getpid())
    signal.sigwait({signal.SIGTERM})
    return 0

def steady(name):
    return lambda: run_until_sigterm(name)

def slow():
    run_until_sigterm("manager")
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR2})
    say("stops manager")
    signal.sigwait({signal.SIGUSR2})
    say("ended manager")
    return 0

def wrong():
    say("started wrong", os.getpid())
    return 78

def broken():
    say("started broken", os.getpid())
    raise RuntimeError("a bug")

lives = {"engine": steady("engine"), "manager": steady("manager"), "wrong": wrong, "broken": broken}
children = [Child(name, lives[name]) for name in sys.argv[1:] if name != "slow"]
children += [Child("manager", slow)] * ("slow" in sys.argv)
sys.exit(Supervisor(children, lambda r: say("said", r.code, r.as_one_line())).run())
"""


class Supervised:
    def __init__(self, *words: str, program: str = PROGRAM) -> None:
        self.process = subprocess.Popen(
            [sys.executable, "-c", program, *words],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            process_group=0,
        )
        self.lines: list[str] = []

    def until(self, what: str) -> str:
        """Return the next output line that contains `what`.

        The children print in any order, so the lines that do not match are kept in `lines` for later calls.
        """
        assert self.process.stdout is not None
        for line in self.lines:
            if what in line:
                self.lines.remove(line)
                return line
        for line in self.process.stdout:
            if what in line:
                return line.strip()
            self.lines.append(line.strip())
        raise AssertionError(f"it ended without {what!r}: {self.lines}")

    def pid_of(self, name: str) -> int:
        return int(self.until(f"started {name}").split()[-1])

    def __enter__(self) -> Supervised:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        if self.process.stdout is not None:
            self.process.stdout.close()


def is_alive(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


def gone(pid: int, within_s: float = 10) -> bool:
    end_s = time.monotonic() + within_s
    while time.monotonic() < end_s:
        if not is_alive(pid):
            return True
        time.sleep(0.01)
    return False


def test_a_killed_child_is_started_again_at_once_and_the_other_is_left_alone() -> None:
    with Supervised("engine", "manager") as it:
        engine, manager = it.pid_of("engine"), it.pid_of("manager")
        os.kill(manager, signal.SIGKILL)
        assert "of signal SIGKILL" in it.until("said supervisor.restart")
        assert it.pid_of("manager") != manager
        assert is_alive(engine)


@pytest.mark.slow
def test_supervisor_restarts_a_repeatedly_crashing_child_with_increasing_delays() -> None:
    with Supervised("broken") as it:
        waits = [it.until("said supervisor.restart") for _ in range(3)]
        assert "at once" in waits[0]
        assert "in 0.5 s" in waits[1]
        assert "in 1 s" in waits[2]


def test_supervisor_restarts_a_child_without_delay_if_it_had_run_long_enough() -> None:
    with Supervised("broken", program=PROGRAM.replace("lives[name])", "lives[name], steady_s=0)")) as it:
        assert all("at once" in it.until("said supervisor.restart") for _ in range(4))


NO_ROOM = """
import errno, os
fork, refused = os.fork, [True] * 3

def full():
    if refused:
        refused.pop()
        raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
    return fork()

os.fork = full
"""


@pytest.mark.slow
def test_supervisor_retries_a_failed_fork_and_reports_it_once() -> None:
    with Supervised("engine", program=NO_ROOM + PROGRAM) as it:
        assert "Resource temporarily unavailable" in it.until("said supervisor.fork")
        assert is_alive(it.pid_of("engine"))
        assert not any("supervisor.fork" in line for line in it.lines), "said once"


INHERITS_ORPHANS = """
import ctypes, os
ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)  # PR_SET_CHILD_SUBREAPER: orphans come to this process, as they do to process 1.
os.system("sleep 60 & echo started orphan $!")
"""


def test_supervisor_reaps_an_orphan_that_it_has_inherited() -> None:
    with Supervised("engine", program=INHERITS_ORPHANS + PROGRAM) as it:
        orphan, engine = it.pid_of("orphan"), it.pid_of("engine")
        os.kill(orphan, signal.SIGKILL)
        wait_until("the zombie is gone", lambda: not os.path.exists(f"/proc/{orphan}"), 20)
        assert is_alive(engine)


def test_child_with_a_bad_configuration_stops_the_supervisor_with_exit_code_78() -> None:
    with Supervised("engine", "wrong") as it:
        assert it.process.wait(20) == 78
        assert it.process.stdout is not None
        said = [*it.lines, *it.process.stdout]
        # The engine may be stopped before it prints anything, so check only the children that printed their pid.
        assert any(line.startswith("started wrong") for line in said)
        assert all(gone(int(line.split()[-1])) for line in said if line.startswith("started"))


@pytest.mark.parametrize("sign", [signal.SIGTERM, signal.SIGINT])
def test_stop_signal_makes_the_supervisor_stop_both_children_cleanly(sign: signal.Signals) -> None:
    with Supervised("engine", "manager") as it:
        engine, manager = it.pid_of("engine"), it.pid_of("manager")
        it.process.send_signal(sign)
        assert it.process.wait(20) == 0
        assert gone(engine)
        assert gone(manager)


@pytest.mark.slow
def test_ctrl_c_stops_the_manager_before_the_engine() -> None:
    """The kernel sends SIGINT to every process in the terminal's foreground group. Users also often press Ctrl-C twice."""
    with Supervised("engine", "slow") as it:
        engine, manager = it.pid_of("engine"), it.pid_of("manager")
        os.killpg(it.process.pid, signal.SIGINT)
        it.until("stops manager")
        os.killpg(it.process.pid, signal.SIGINT)
        time.sleep(0.2)
        assert is_alive(engine)
        os.kill(manager, signal.SIGUSR2)
        it.until("ended manager")
        assert it.process.wait(20) == 0
        assert gone(engine)


def test_the_children_do_not_outlive_a_killed_supervisor() -> None:
    with Supervised("engine", "manager") as it:
        engine, manager = it.pid_of("engine"), it.pid_of("manager")
        it.process.kill()
        assert gone(engine)
        assert gone(manager)


RESTARTED = """
import sys
from pathlib import Path
from standfast.runtime.supervisor import install_restart_handler

install_restart_handler(Path(sys.argv[1]))
print("ready", flush=True)
while True:
    pass
"""


@pytest.mark.parametrize("sign", [signal.SIGUSR1, signal.SIGKILL, signal.SIGSEGV])
def test_supervisor_leaves_a_restart_marker_file_only_if_it_is_ended_by_sigusr1(tmp_path: Path, sign: signal.Signals) -> None:
    (tmp_path / "manager-restarts").touch()
    with subprocess.Popen([sys.executable, "-c", RESTARTED, str(tmp_path)], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"ready\n"
        assert not has_restart_marker(tmp_path), "it is back"
        process.send_signal(sign)
        assert process.wait(10) == -sign
    assert has_restart_marker(tmp_path) == (sign is signal.SIGUSR1)


OUTLIVING = """
import asyncio, os, signal, sys
from pathlib import Path
from standfast.runtime.supervisor import Child, Supervisor, stop_previous_daemon

def live():
    found = stop_previous_daemon("engine", Path(sys.argv[1]), signal.SIGTERM)
    os.write(1, f"started engine {found} {os.getpid()}\\n".encode())
    asyncio.run(asyncio.sleep(60))

sys.exit(Supervisor([Child("engine", live, outlives_s=int(sys.argv[2]))], lambda r: None).run())
"""


@pytest.mark.slow
def test_daemon_survives_its_supervisor_until_a_new_supervisor_replaces_it(tmp_path: Path) -> None:
    with Supervised(str(tmp_path / "pid"), "30", program=OUTLIVING) as it:
        former = it.pid_of("engine False")
        it.process.send_signal(signal.SIGUSR1)  # as `systemctl restart` does
        assert it.process.wait(10) == -signal.SIGUSR1
        time.sleep(0.1)
        assert is_alive(former)
        with Supervised(str(tmp_path / "pid"), "1", program=OUTLIVING) as successor:
            latter = successor.pid_of("engine True")
            assert not is_alive(former)
            with Supervised(str(tmp_path / "pid"), "1", program=OUTLIVING) as stranger:
                stranger.until("engine False")
                assert is_alive(latter), "it has a supervisor"
        assert gone(latter), "nobody has taken its place"


@pytest.mark.parametrize(("restart_times_s", "timeout_s"), [((110.0, 100.5), 0.5), ((110.0, 99.0), 0.0)])
def test_supervisor_wakes_up_for_the_earliest_pending_child_restart(
    monkeypatch: pytest.MonkeyPatch, restart_times_s: tuple[float, ...], timeout_s: float
) -> None:
    children = [Child(f"child{number}", lambda: 0, start_at_s=at_s) for number, at_s in enumerate(restart_times_s)]
    monkeypatch.setattr(time, "monotonic", lambda: 100.0)
    assert Supervisor(children, lambda _report: None)._wait_timeout_s() == timeout_s
