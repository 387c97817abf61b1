"""Run agents as real processes: ordinary ones, and ones that hang, flood their output, leave children or cannot be started.

The tests of systemd units use a fake systemd on a fake D-Bus.
"""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from jeepney import Header, HeaderFields, Message, MessageType, Parser
from jeepney.low_level import Endianness

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    KillAgent,
    NoExitCodeReason,
    OperationRequest,
    OpStatus,
    RunAgent,
    RunId,
    RunOwner,
)
from standfast.base.report import Refused
from standfast.executor import agent_environment
from standfast.executor.agent_metadata import XML_BYTES_MAX, parse
from standfast.executor.executor import Executor
from standfast.executor.executor_effects import (
    AGENT_OUTPUT_BYTES_MAX,
    ExecutorInput,
    Result,
    RunSystemdJob,
    UnitEnded,
    WatchInheritedProcess,
)
from standfast.host import installed_agents
from standfast.runtime.agents import unit_watch
from standfast.runtime.agents.agent_processes import is_session_alive
from standfast.runtime.agents.agent_runner import fork_agent_runner, read_orphaned_operations
from standfast.runtime.agents.operation_processes import OperationProcesses
from standfast.runtime.agents.systemd_units import JOB_CHECK_INTERVAL_S

pytestmark = pytest.mark.live

DUMMY = Agent(AgentClass.OCF, "heartbeat", "Dummy")
needs_agents = pytest.mark.skipif(not os.path.exists("/usr/lib/ocf/resource.d/heartbeat/Dummy"), reason="no resource-agents")


class Bench:
    """The `OperationProcesses` under test, and a queue of the results that it has reported."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.answers: asyncio.Queue[AgentExited] = asyncio.Queue()
        (folder / "units").mkdir(exist_ok=True)
        self.unmanaged: set[str] = set()
        self.ended_units: list[UnitEnded] = []
        self.processes = OperationProcesses(
            self.answers.put_nowait,
            str(folder / "bus"),
            str(folder / "units"),
            is_unmanaged=self.unmanaged.__contains__,
            on_unit_ended=self.ended_units.append,
        )
        self._numbers = count(1)

    def script(self, text: str, name: str = "agent", mode: int = 0o755) -> str:
        path = self.folder / name
        path.write_text(text if text.startswith("#!") or not text else f"#!/bin/sh\n{text}\n")
        path.chmod(mode)
        return str(path)

    def start(self, path: str, *arguments: str, stdin: bytes = b"", values: tuple[tuple[str, str], ...] = ()) -> int:
        run = next(self._numbers)
        settings = (("PATH", "/usr/bin:/bin"), *values)
        self.processes.perform(RunAgent(run, (path, *arguments), settings, stdin))
        return run

    async def answer(self, within_s: float = 10.0) -> AgentExited:
        return await asyncio.wait_for(self.answers.get(), within_s)

    async def run(self, text: str, **options: Any) -> AgentExited:
        self.start(self.script(text), **options)
        return await self.answer()


@asynccontextmanager
async def bench(folder: Path) -> AsyncIterator[Bench]:
    made = Bench(folder)
    open_before = len(os.listdir("/proc/self/fd"))
    try:
        yield made
    finally:
        await made.processes.stop()
        await until(lambda: len(os.listdir("/proc/self/fd")) <= open_before)  # no descriptor is left open


def live(test: Callable[[Path], Any]) -> Callable[[Path], None]:
    """Turn an async test into a plain one that runs with its own temporary folder."""

    def run(tmp_path: Path) -> None:
        asyncio.run(test(tmp_path))

    run.__name__ = test.__name__
    return run


async def until(happens: Callable[[], bool], within_s: float = 5.0) -> None:
    deadline = time.monotonic() + within_s
    while not happens():
        assert time.monotonic() < deadline, "it did not happen"
        await asyncio.sleep(0.01)


def alive(pid_file: Path) -> bool:
    """Return True if the process named in `pid_file` exists and is not a zombie."""
    try:
        if not (pid := pid_file.read_text().strip()):
            return False  # The shell creates the file before it writes the pid.
        state = Path("/proc", pid, "stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return False
    return state not in "ZX"


# ---- ordinary agents ------------------------------------------------------------------------------------------------


@live
async def test_agent_gets_its_environment_and_stdin_and_returns_its_output_and_exit_code(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        ended = await b.run(
            'env; cat; pwd; umask; echo "problem" >&2; exit 7', stdin=b"plug=1\n", values=(("OCF_RESKEY_x", "é y"),)
        )
        assert (ended.rc, ended.stderr, ended.failure) == (7, b"problem\n", "")
        lines = ended.stdout.decode().splitlines()
        assert {"OCF_RESKEY_x=é y", "plug=1", "/", "0026"} <= set(lines)
        assert not any(line.startswith(("HOME=", "USER=", "PYTEST")) for line in lines), "our own environment leaked"


@live
async def test_agent_gets_all_of_an_input_that_exceeds_a_pipe(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        assert (await b.run("head -c 1 >/dev/null; wc -c", stdin=b"x" * 200_000)).stdout == b"199999\n"


@live
async def test_agent_runs_in_its_own_session_and_inherits_no_descriptors(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        ours = os.open(tmp_path, os.O_RDONLY)
        os.set_inheritable(ours, True)
        ended = await b.run("ls /proc/self/fd | wc -w; echo $$; cut -d' ' -f5,6 /proc/$$/stat")
        os.close(ours)
        descriptors, pid, group = ended.stdout.decode().splitlines()
        assert int(descriptors) <= 4
        assert group == f"{pid} {pid}"


@live
async def test_agent_does_not_inherit_the_ignored_sigpipe(tmp_path: Path) -> None:
    """Python ignores SIGPIPE; an agent's `yes | head` would spin for ever if it did too."""
    async with bench(tmp_path) as b:
        ended = await b.run("yes | head -n 1; grep SigIgn /proc/$$/status")
        assert ended.stdout.splitlines()[0] == b"y"
        assert int(ended.stdout.split()[-1], 16) & (1 << (signal.SIGPIPE - 1)) == 0


@live
async def test_agent_killed_by_a_signal_returns_the_negative_signal_number(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        assert (await b.run("kill -SEGV $$")).rc == -signal.SIGSEGV


@live
async def test_binary_agent_output_is_passed_through_unchanged(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        ended = await b.run(r"printf '\377\000\033[31m'; printf 'ocf-exit-reason:\303\050' >&2; exit 1")
        assert ended.stdout == b"\xff\x00\x1b[31m"
        assert ended.stderr == b"ocf-exit-reason:\xc3\x28"


@live
async def test_huge_agent_output_is_truncated_to_its_head_and_tail(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        b.start(b.script("echo first >&2; head -c 300000000 /dev/zero | tr '\\0' x >&2; echo ocf-exit-reason:last >&2; exit 1"))
        ended = await b.answer(60)
        assert len(ended.stderr) <= AGENT_OUTPUT_BYTES_MAX
        assert ended.stderr.startswith(b"first\nxxx")
        assert b"left out" in ended.stderr
        assert ended.stderr.endswith(b"xocf-exit-reason:last\n")


@live
async def test_agent_output_below_the_limit_is_kept_whole(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        ended = await b.run(f"head -c {AGENT_OUTPUT_BYTES_MAX - 100} /dev/zero | tr '\\0' x")
        assert ended.stdout == b"x" * (AGENT_OUTPUT_BYTES_MAX - 100)


@live
async def test_hundred_concurrent_agents_each_return_their_own_result(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        path = b.script("echo $1; exit $1")
        for number in range(100):
            b.start(path, str(number))
        ended = [await b.answer(60) for _ in range(100)]
        assert sorted(e.rc or 0 for e in ended) == list(range(100))
        assert all(e.stdout == f"{e.rc}\n".encode() for e in ended)


# ---- agents that leave something behind -----------------------------------------------------------------------------


@pytest.mark.timed
@live
async def test_background_child_holding_the_pipe_survives_and_does_not_delay_the_result(tmp_path: Path) -> None:
    """The mysql agent starts mysqld this way, and IPaddr2 starts its ARP sender this way."""
    async with bench(tmp_path) as b:
        began = time.monotonic()
        ended = await b.run(f"sleep 30 & echo $! > {tmp_path}/pid; echo started")
        assert (ended.rc, ended.stdout) == (0, b"started\n")
        assert time.monotonic() - began < 5
        assert alive(tmp_path / "pid")
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)


@live
async def test_sigterm_ends_the_agents_whole_process_group_before_its_exit_is_reported(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        run = b.start(b.script(f"sleep 60 & echo $! > {tmp_path}/pid; wait"))
        await until(lambda: alive(tmp_path / "pid"))
        b.processes.perform(KillAgent(run, force=False))
        assert (await b.answer()).rc == -signal.SIGTERM
        assert not alive(tmp_path / "pid")


@live
async def test_agent_that_ignores_sigterm_is_ended_by_sigkill(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        run = b.start(b.script(f"trap '' TERM; touch {tmp_path}/ready; while :; do sleep 0.05; done"))
        await until((tmp_path / "ready").exists)
        b.processes.perform(KillAgent(run, force=False))
        await asyncio.sleep(0.3)
        assert b.answers.empty()
        b.processes.perform(KillAgent(run, force=True))
        assert (await b.answer()).rc == -signal.SIGKILL


@live
async def test_child_that_ignores_sigterm_delays_the_agents_exit_report(tmp_path: Path) -> None:
    """The main process exits on SIGTERM but its child keeps running, so the next operation must wait."""
    async with bench(tmp_path) as b:
        child = f"(trap '' TERM; touch {tmp_path}/ready; while :; do sleep 0.05; done) & echo $! > {tmp_path}/pid; wait"
        run = b.start(b.script(child))
        await until(lambda: (tmp_path / "ready").exists() and alive(tmp_path / "pid"))
        b.processes.perform(KillAgent(run, force=False))
        await asyncio.sleep(0.3)
        assert b.answers.empty()
        assert alive(tmp_path / "pid")
        b.processes.perform(KillAgent(run, force=True))
        assert (await b.answer()).rc == -signal.SIGTERM
        assert not alive(tmp_path / "pid")


@live
async def test_ending_an_agent_also_kills_double_forked_and_stopped_children(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        text = f"(sleep 60 & echo $! > {tmp_path}/one); sleep 60 & kill -STOP $!; echo $! > {tmp_path}/two; wait"
        run = b.start(b.script(text))
        await until(lambda: alive(tmp_path / "one") and alive(tmp_path / "two"))
        b.processes.perform(KillAgent(run, force=False))
        await b.answer()
        assert not alive(tmp_path / "one")
        assert not alive(tmp_path / "two")


@live
async def test_ending_an_agent_also_kills_a_child_in_another_process_group(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        child_code = f"import os, time; os.setpgid(0, 0); print(os.getpid(), file=open('{tmp_path}/pid', 'w')); time.sleep(60)"
        text = f'"{sys.executable}" -c "{child_code}" & wait'
        run = b.start(b.script(text))
        await until(lambda: alive(tmp_path / "pid"))
        child = int((tmp_path / "pid").read_text())
        assert os.getpgid(child) == child
        b.processes.perform(KillAgent(run, force=True))
        await b.answer()
        assert not is_session_alive(child)


@live
async def test_ending_an_agent_that_has_already_exited_has_no_effect(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        run = b.start(b.script("exit 0"))
        await b.answer()
        b.processes.perform(KillAgent(run, force=True))
        await asyncio.sleep(0.05)
        assert b.answers.empty()


@live
async def test_shutdown_kills_running_agents_without_reporting_a_result(tmp_path: Path) -> None:
    b = Bench(tmp_path)
    b.start(b.script(f"echo $$ > {tmp_path}/pid; sleep 60"))
    await until(lambda: alive(tmp_path / "pid"))
    await b.processes.stop()
    assert not alive(tmp_path / "pid")
    assert b.answers.empty()


# ---- agents that cannot be started ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "mode", "fault", "words"),
    [
        (None, 0, NoExitCodeReason.MISSING, "No such file or directory"),
        ("exit 0", 0o644, NoExitCodeReason.DENIED, "chmod 755"),
        ("#!/no/such/interpreter\n", 0o755, NoExitCodeReason.NO_INTERPRETER, "its interpreter /no/such/interpreter is not"),
        ("#!/bin/sh\r\n", 0o755, NoExitCodeReason.NO_INTERPRETER, "carriage return"),
        ("", 0o755, NoExitCodeReason.NO_INTERPRETER, "#!/bin/sh"),
    ],
)
def test_agent_that_cannot_be_executed_fails_with_the_reason(
    tmp_path: Path, text: str | None, mode: int, fault: NoExitCodeReason, words: str
) -> None:
    async def run() -> None:
        async with bench(tmp_path) as b:
            path = str(tmp_path / "nothing") if text is None else b.script(text, mode=mode)
            b.start(path)
            ended = await b.answer()
            assert (ended.rc, ended.fault) == (None, fault)
            assert path in ended.failure
            assert words in ended.failure

    asyncio.run(run())


@live
async def test_script_without_an_interpreter_line_is_run_by_the_shell(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        script = tmp_path / "ctl"
        script.write_text('# chkconfig: 345 99 01\necho "$0 $1"; exit 3\n')
        script.chmod(0o755)
        b.start(str(script), "status")
        ended = await b.answer()
        assert (ended.rc, ended.stdout) == (3, f"{script} status\n".encode())


@live
async def test_agent_is_not_run_if_no_pipe_can_be_made(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        script = b.script(f"touch {tmp_path}/ran")
        with mock.patch("os.pipe2", side_effect=OSError(errno.EMFILE, "")):
            b.start(script)
        ended = await b.answer()
        assert (ended.rc, ended.fault, (tmp_path / "ran").exists()) == (None, NoExitCodeReason.OTHER, False)


@live
async def test_agent_with_an_oversized_environment_fails_to_start(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        b.start(b.script("exit 0"), values=tuple((f"V{i}", "x" * 100_000) for i in range(40)))
        ended = await b.answer()
        assert (ended.rc, ended.fault) == (None, NoExitCodeReason.OTHER)
        assert "too long" in ended.failure


# ---- agents that outlive their manager ------------------------------------------------------------------------------


def manager_that_dies(left: Path, script: str) -> None:
    """Act as a manager that starts an agent through its agent runner. The test kills this process while the agent runs."""
    runner = fork_agent_runner(left)

    async def start() -> None:
        serving = asyncio.create_task(runner.receive_agent_exits(lambda _: None))
        runner.run(RunAgent(RunId(RunOwner.EXECUTOR, 1), (script, "start"), (("PATH", "/usr/bin:/bin"),), b"", "web", 10**15))
        runner.run(RunAgent(RunId(RunOwner.EXECUTOR, 2), ("/bin/sleep", "2"), (), b"", "", 0))
        await asyncio.wait_for(serving, 30)

    asyncio.run(start())


@live
async def test_running_agent_survives_a_manager_crash_and_the_next_operation_waits_for_it(tmp_path: Path) -> None:
    left, script = tmp_path / "left", tmp_path / "agent"
    work = f"until [ -e {tmp_path}/go ]; do sleep 0.1; done; echo a line that nobody reads; touch {tmp_path}/done"
    script.write_text(f"#!/bin/sh\necho $$ >{tmp_path}/pid; {work}\n")
    script.chmod(0o755)
    manager = os.fork()
    if manager == 0:
        try:
            manager_that_dies(left, str(script))
        finally:
            os._exit(1)
    await until(lambda: alive(tmp_path / "pid"))
    os.kill(manager, signal.SIGKILL)
    await until(lambda: os.waitpid(manager, os.WNOHANG)[0] == manager)
    # Reading the operations deletes a file that is still empty, so wait until the file has been written.
    await until(lambda: any(file.stat().st_size for file in left.glob("*")))
    (operation,) = read_orphaned_operations(left)
    assert (operation.resource, operation.deadline_us) == ("web", 10**15)

    answers: asyncio.Queue[AgentExited] = asyncio.Queue()
    successor = OperationProcesses(answers.put_nowait, str(tmp_path / "bus"), str(tmp_path / "units"))
    successor.perform(WatchInheritedProcess(5, operation.pid))
    (tmp_path / "go").touch()
    assert (await asyncio.wait_for(answers.get(), 10)).run == 5
    assert (tmp_path / "done").exists(), "the agent was not left to finish"
    await until(lambda: not list(left.iterdir()))
    assert read_orphaned_operations(left) == ()
    await successor.stop()


@live
async def test_agent_runner_process_starts_ends_and_reports_agents(tmp_path: Path) -> None:
    answers: asyncio.Queue[AgentExited] = asyncio.Queue()
    runner = fork_agent_runner(tmp_path / "left")
    serving = asyncio.create_task(runner.receive_agent_exits(answers.put_nowait))
    runner.run(
        RunAgent(RunId(RunOwner.EXECUTOR, 1), ("/bin/sh", "-c", 'cat; echo "$MARK" >&2; nice; exit 3'), (("MARK", "m"),), b"in")
    )
    ended = await asyncio.wait_for(answers.get(), 10)
    assert (ended.run.number, ended.rc, ended.stdout, ended.stderr) == (1, 3, b"in0\n", b"m\n")
    runner.run(RunAgent(RunId(RunOwner.EXECUTOR, 2), ("/bin/sleep", "60"), ()))
    assert runner.end(KillAgent(RunId(RunOwner.EXECUTOR, 2), force=False))
    assert (await asyncio.wait_for(answers.get(), 10)).rc == -signal.SIGTERM
    assert not runner.end(KillAgent(RunId(RunOwner.EXECUTOR, 2), force=True))
    runner.run(RunAgent(RunId(RunOwner.EXECUTOR, 3), (str(tmp_path / "none"),), ()))
    assert (await asyncio.wait_for(answers.get(), 10)).fault is NoExitCodeReason.MISSING
    runner.close()
    await asyncio.wait_for(serving, 10)


# ---- the executor with real agents ----------------------------------------------------------------------------------


class Whole:
    """The executor, its agent processes and one timer, connected as in the manager's event loop."""

    def __init__(self, settings: agent_environment.Settings) -> None:
        self.loop = asyncio.get_running_loop()
        self.executor = Executor(settings, 4)
        self.processes = OperationProcesses(self.feed)
        self.results: asyncio.Queue[Result] = asyncio.Queue()
        self.timer: asyncio.TimerHandle | None = None

    def feed(self, event: ExecutorInput) -> None:
        for effect in self.executor.step(int(self.loop.time() * 1e6), int(time.time()), event):
            match effect:
                case RunAgent() | RunSystemdJob() | KillAgent():
                    self.processes.perform(effect)
                case SetTimer(at_us):
                    if self.timer is not None:
                        self.timer.cancel()
                    self.timer = self.loop.call_at(at_us / 1e6, self.feed, TimerFired())
                case Result() as result:
                    self.results.put_nowait(result)
                case _:
                    pass
        self.executor.check()

    async def result(self) -> Result:
        return await asyncio.wait_for(self.results.get(), 20)

    async def perform(self, agent: Agent, action: str, interval_ms: int = 0, timeout_ms: int = 20_000) -> Result:
        self.feed(OperationRequest("d", agent, action, interval_ms, timeout_ms, (), (), "1:1:0:u"))
        return await self.result()


@needs_agents
@live
async def test_real_dummy_agent_can_be_probed_started_monitored_and_stopped(tmp_path: Path) -> None:
    whole = Whole(agent_environment.Settings("n1", rsctmp=str(tmp_path)))
    assert (await whole.perform(DUMMY, "monitor")).rc == 7
    assert (await whole.perform(DUMMY, "start")).rc == 0
    assert (tmp_path / "Dummy-d.state").exists()
    assert (await whole.perform(DUMMY, "monitor", 100)).rc == 0
    (tmp_path / "Dummy-d.state").unlink()
    failed = await whole.result()
    assert (failed.rc, failed.reason) == (7, "No process state file found")
    assert (await whole.perform(DUMMY, "stop")).rc == 0
    assert (await whole.perform(DUMMY, "nonsense")).rc == 3
    await whole.processes.stop()


def _stub(folder: Path, text: str) -> agent_environment.Settings:
    """Return the settings of a node whose only agent is ocf:heartbeat:Dummy, implemented by the shell script `text`."""
    path = folder / "resource.d/heartbeat/Dummy"
    path.parent.mkdir(parents=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return agent_environment.Settings("n1", ocf_root=str(folder))


@pytest.mark.timed
@live
async def test_hung_start_times_out_promptly_and_the_stop_waits_until_it_is_killed(tmp_path: Path) -> None:
    text = f"[ $1 = stop ] && exit 0; trap '' TERM; echo $$ > {tmp_path}/pid; while :; do sleep 0.1; done"
    whole = Whole(_stub(tmp_path, text))
    began = time.monotonic()
    late = await whole.perform(DUMMY, "start", timeout_ms=300)
    assert (late.status, late.reason) == (OpStatus.TIMEOUT, "Resource agent did not complete within 300ms")
    assert time.monotonic() - began < 0.9, "the answer waits for the process"
    assert alive(tmp_path / "pid")
    stopped = await whole.perform(DUMMY, "stop")
    assert (stopped.status, stopped.rc) == (OpStatus.DONE, 0)
    assert not alive(tmp_path / "pid"), "two operations at once"
    await whole.processes.stop()


@live
async def test_agent_can_be_ended_without_its_children(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        run = b.start(b.script(f"sleep 60 & echo $! > {tmp_path}/new; mv {tmp_path}/new {tmp_path}/pid; wait"))
        await until((tmp_path / "pid").exists)
        b.processes.perform(KillAgent(run, force=False, spares_children=True))
        assert (await b.answer()).rc == -signal.SIGTERM
        assert alive(tmp_path / "pid")
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)


@live
async def test_missing_agent_is_reported_with_the_package_to_install(tmp_path: Path) -> None:
    whole = Whole(agent_environment.Settings("n1", ocf_root=str(tmp_path)))
    missing = await whole.perform(DUMMY, "monitor")
    assert (missing.status, missing.rc) == (OpStatus.NOT_INSTALLED, 5)
    assert "resource-agents" in missing.reason
    assert str(tmp_path) in missing.reason
    await whole.processes.stop()


# ---- systemd --------------------------------------------------------------------------------------------------------


class Systemd:
    """A fake D-Bus with a fake systemd on it. It implements only the calls that are needed to manage units."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.states: dict[str, list[str]] = {}
        self.results: dict[str, str] = {}
        self.dependencies: dict[tuple[str, str], list[str]] = {}
        self.properties: dict[str, tuple[str, Any]] = {"LoadState": ("s", "loaded"), "NeedDaemonReload": ("b", False)}
        self.calls: list[str] = []
        self.hang = False
        self.meets_conditions = True
        self.has_jobs = True
        self.error: tuple[str, str] | None = None
        self.error_by_call: dict[str, str] = {}
        self._server: asyncio.Server | None = None
        self._writers: list[asyncio.StreamWriter] = []
        self._serials = count(1000)

    async def __aenter__(self) -> Systemd:
        self._server = await asyncio.start_unix_server(self._serve, str(self.path))
        return self

    async def __aexit__(self, *_: object) -> None:
        self.hang_up()
        assert self._server is not None
        self._server.close()
        await self._server.wait_closed()

    def announce(self, unit: str, *states: str) -> None:
        """Signal that the unit has passed through these states."""
        fields = {
            HeaderFields.path: f"/unit/{unit.encode().hex()}",
            HeaderFields.interface: "org.freedesktop.DBus.Properties",
            HeaderFields.member: "PropertiesChanged",
        }
        for state in states:
            body = ("org.freedesktop.systemd1.Unit", {"ActiveState": ("s", state)}, ["Conditions"])
            self._send(self._writers[-1], MessageType.signal, fields, "sa{sv}as", body)

    def announce_job_done(self, unit: str) -> None:
        """Signal the end of a job that somebody else has asked for."""
        fields = {
            HeaderFields.path: "/org/freedesktop/systemd1",
            HeaderFields.interface: "org.freedesktop.systemd1.Manager",
            HeaderFields.member: "JobRemoved",
        }
        self._send(self._writers[-1], MessageType.signal, fields, "uoss", (7, "/job/1", unit, "done"))

    def hang_up(self) -> None:
        for writer in self._writers:
            writer.close()
        self._writers.clear()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.append(writer)
        while (line := await reader.readline()) and not line.startswith(b"BEGIN"):
            writer.write(b"OK 0123456789abcdef\r\n" if b"AUTH" in line else b"AGREE_UNIX_FD\r\n")
        parser = Parser()
        while data := await reader.read(65_536):
            parser.add_data(data)
            while (message := parser.get_next_message()) is not None:
                self._answer(writer, message)
        writer.close()

    def _answer(self, writer: asyncio.StreamWriter, message: Message) -> None:
        member = message.header.fields[HeaderFields.member]
        self.calls.append(f"{member} {message.body[0]}" if member.endswith("Unit") else member)
        fields: dict[HeaderFields, Any]
        if self.error is not None and member.endswith("Unit"):
            name, text = self.error
            self._send(writer, MessageType.error, {HeaderFields.error_name: name}, "s", (text,), message)
        elif refusal := self.error_by_call.get(self.calls[-1]):
            self._send(writer, MessageType.error, {HeaderFields.error_name: refusal}, "s", ("no",), message)
        elif member == "GetJob" and not self.has_jobs:
            self._send(
                writer, MessageType.error, {HeaderFields.error_name: "org.freedesktop.systemd1.NoSuchJob"}, "s", ("no",), message
            )
        elif member == "Hello":
            self._reply(writer, message, "s", (":1.1",))
        elif member == "LoadUnit":
            self._reply(writer, message, "o", (f"/unit/{message.body[0].encode().hex()}",))
        elif member == "Get" and message.body[1] == "ConditionResult":
            self._reply(writer, message, "v", (("b", self.meets_conditions),))
        elif member == "Get":
            unit = bytes.fromhex(message.header.fields[HeaderFields.path].rpartition("/")[2]).decode()
            self._reply(writer, message, "v", (self._property(unit, message.body[1]),))
        elif member in ("StartUnit", "StopUnit", "RestartUnit"):
            job = f"/job/{next(self._serials)}"
            for stranger in ("/job/1", job) if not self.hang else ():
                body = (7, stranger, message.body[0], self.results.get(message.body[0], "done"))
                fields = {
                    HeaderFields.path: "/org/freedesktop/systemd1",
                    HeaderFields.interface: "org.freedesktop.systemd1.Manager",
                    HeaderFields.member: "JobRemoved",
                }
                self._send(writer, MessageType.signal, fields, "uoss", body)
            self._reply(writer, message, "o", (job,))
        else:
            self._reply(writer, message, "", ())

    def _property(self, unit: str, name: str) -> tuple[str, Any]:
        if name == "ActiveState":
            states = self.states.get(unit, ["inactive"])
            return "s", states.pop(0) if len(states) > 1 else states[0]
        if name in self.properties:
            return self.properties[name]
        return ("s", unit) if name == "Id" else ("as", self.dependencies.get((unit, name), []))

    def _reply(self, writer: asyncio.StreamWriter, message: Message, signature: str, body: tuple[Any, ...]) -> None:
        self._send(writer, MessageType.method_return, {}, signature, body, message)

    def _send(
        self,
        writer: asyncio.StreamWriter,
        kind: MessageType,
        fields: dict[HeaderFields, Any],
        signature: str,
        body: tuple[Any, ...],
        to: Message | None = None,
    ) -> None:
        if to is not None:
            fields = fields | {HeaderFields.reply_serial: to.header.serial}
        if signature:
            fields = fields | {HeaderFields.signature: signature}
        header = Header(Endianness.little, kind, 0, 1, 0, next(self._serials), fields)
        writer.write(Message(header, body).serialise())


def unit(b: Bench, verb: str, name: str = "nginx.service") -> int:
    run = next(b._numbers)
    b.processes.perform(RunSystemdJob(run, name, verb, "web:0"))
    return run


@live
async def test_systemd_unit_can_be_started_monitored_and_stopped(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        unit(b, "status")
        ended = await b.answer()
        assert (ended.rc, ended.failure) == (7, "inactive")
        unit(b, "start")
        assert (await b.answer()).rc == 0
        drop_in = tmp_path / "units/nginx.service.d/50-standfast.conf"
        assert "Before=standfast.service standfast-remote.service" in drop_in.read_text()
        assert "Restart=no" in drop_in.read_text()
        systemd.states["nginx.service"] = ["activating", "activating", "active"]
        systemd.properties["DropInPaths"] = ("as", [str(drop_in)])
        unit(b, "status")
        assert (await b.answer()).rc == 0
        unit(b, "start")
        assert (await b.answer()).rc == 0
        unit(b, "stop")
        assert (await b.answer()).rc == 0
        assert not drop_in.exists()
        asked = [call for call in systemd.calls if call not in ("Get", "Hello", "AddMatch", "Subscribe")]
        assert asked == [
            *["LoadUnit nginx.service"] * 2,
            "Reload",
            "StartUnit nginx.service",
            *["LoadUnit nginx.service"] * 3,
            "StartUnit nginx.service",  # systemd has read the drop-in, so no reload is needed.
            "LoadUnit nginx.service",
            "Reload",
            "LoadUnit nginx.service",
            "StopUnit nginx.service",
            "LoadUnit nginx.service",  # A job that is done may still have been given up.
        ]


@live
async def test_start_reloads_systemd_only_if_its_copy_of_the_unit_is_outdated(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        current = systemd.properties | {"DropInPaths": ("as", [str(tmp_path / "units/nginx.service.d/50-standfast.conf")])}
        unit(b, "status")
        await b.answer()
        outdated = ({"DropInPaths": ("as", [])}, {"NeedDaemonReload": ("b", True)}, {"LoadState": ("s", "not-found")})
        for reloads, difference in enumerate(({}, *outdated)):
            systemd.properties = current | difference
            unit(b, "start")
            assert (await b.answer()).rc == 0
            assert systemd.calls.count("Reload") == reloads, difference


@live
async def test_running_unit_gets_the_drop_in_as_soon_as_its_resource_is_managed(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        drop_in = tmp_path / "units/nginx.service.d/50-standfast.conf"
        systemd.states["nginx.service"] = ["active"]
        b.unmanaged.add("web")
        unit(b, "status")
        assert (await b.answer()).rc == 0
        assert not drop_in.exists()
        b.unmanaged.clear()
        for _ in range(2):
            unit(b, "status")
            assert (await b.answer()).rc == 0
            assert "Restart=no" in drop_in.read_text()
            assert systemd.calls.count("Reload") == 1


@live
async def test_running_unit_passes_its_monitor_if_systemd_refuses_to_reload(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.states["nginx.service"] = ["active"]
        systemd.error_by_call["Reload"] = "org.freedesktop.systemd1.DiskFull"
        for attempts in (1, 2):
            unit(b, "status")
            assert (await b.answer()).rc == 0
            assert systemd.calls.count("Reload") == attempts


@live
async def test_unit_starts_and_stops_if_systemd_refuses_to_reload(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.error_by_call["Reload"] = "org.freedesktop.systemd1.DiskFull"
        for verb in ("start", "stop"):
            unit(b, verb)
            assert (await b.answer()).rc == 0
            assert f"{verb.title()}Unit nginx.service" in systemd.calls


@live
async def test_unit_stops_if_its_drop_in_cannot_be_removed(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        (tmp_path / "units/nginx.service.d/50-standfast.conf").mkdir(parents=True)
        unit(b, "stop")
        assert (await b.answer()).rc == 0
        assert "StopUnit nginx.service" in systemd.calls


@live
async def test_monitor_reports_a_crash_after_which_a_socket_has_restarted_the_unit(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.states["nginx.service"] = ["active"]
        systemd.dependencies = {("nginx.service", "TriggeredBy"): ["nginx.socket"]}

        async def rc_after(verb: str, *states: str) -> int | None:
            systemd.announce("nginx.service", *states)
            unit(b, verb)
            return (await b.answer()).rc

        assert await rc_after("status") == 0
        assert await rc_after("status", "deactivating", "inactive", "active") == 0, "a restart by hand is no failure"
        assert await rc_after("status", "failed", "active") == 1
        assert await rc_after("status") == 0
        assert [await rc_after("stop", "failed"), await rc_after("start"), await rc_after("status")] == [0, 0, 0]
        b.unmanaged.add("web")
        assert await rc_after("status", "failed", "active") == 0


@pytest.mark.parametrize(
    ("steps", "ends"),
    [
        ("failed", 1),
        ("deactivating inactive", 1),
        ("inactive activating failed", 1),
        ("reloading active", 0),
        ("deactivating failed activating", 0),
        ("deactivating inactive by-hand", 0),
        ("by-hand failed", 0),
        ("failed stop", 0),
    ],
)
def test_only_a_unit_that_has_ended_by_itself_is_reported_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, steps: str, ends: int
) -> None:
    monkeypatch.setattr(unit_watch, "CRASH_GRACE_S", 0.1)

    async def run() -> None:
        async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
            for name in ("nginx.service", "last.service"):
                systemd.states[name] = ["active"]
                b.processes.perform(RunSystemdJob(next(b._numbers), name, "status", name))
                await b.answer()
            for step in steps.split():
                if step == "stop":
                    unit(b, "stop")
                    await b.answer()
                elif step == "by-hand":
                    systemd.announce_job_done("nginx.service")
                else:
                    systemd.announce("nginx.service", step)
            systemd.announce("last.service", "failed")
            await until(lambda: UnitEnded("last.service") in b.ended_units)
            assert b.ended_units.count(UnitEnded("nginx.service")) == ends

    asyncio.run(run())


def test_unit_that_was_stopped_by_hand_is_reported_if_it_stays_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unit_watch, "CRASH_GRACE_S", 0.1)
    monkeypatch.setattr(unit_watch, "STOP_GRACE_S", 0.2)

    async def run() -> None:
        async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
            systemd.states["nginx.service"] = ["active"]
            unit(b, "status")
            await b.answer()
            systemd.announce("nginx.service", "deactivating", "inactive")
            systemd.announce_job_done("nginx.service")
            await until(lambda: b.ended_units == [UnitEnded("web:0")])
            systemd.states["nginx.service"] = ["inactive"]
            unit(b, "status")
            assert "was stopped outside the cluster" in (await b.answer()).failure

    asyncio.run(run())


@live
async def test_stop_of_a_unit_first_stops_the_triggers_that_nothing_else_needs(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.dependencies = {
            ("nginx.service", "TriggeredBy"): ["own.socket", "enabled.socket", "resource.socket", "foreign.timer"],
            ("own.socket", "RequiredBy"): ["nginx.service"],
            ("enabled.socket", "RequiredBy"): ["nginx.service"],
            ("enabled.socket", "WantedBy"): ["sockets.target"],
            ("resource.socket", "RequiredBy"): ["nginx.service"],
        }
        for verb, name in (("start", "resource.socket"), ("stop", "nginx.service")):
            unit(b, verb, name)
            assert (await b.answer()).rc == 0
        assert [call for call in systemd.calls if call.startswith("Stop")] == ["StopUnit own.socket", "StopUnit nginx.service"]


@live
async def test_unit_is_stopped_even_if_systemd_refuses_to_stop_its_trigger(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.dependencies = {("nginx.service", "TriggeredBy"): ["own.socket"], ("own.socket", "WantedBy"): ["nginx.service"]}
        for refusal in ("NoSuchUnit", "OnlyByDependency"):
            systemd.calls.clear()
            systemd.error_by_call["StopUnit own.socket"] = f"org.freedesktop.systemd1.{refusal}"
            unit(b, "stop")
            assert (await b.answer()).rc == 0
            assert "StopUnit nginx.service" in systemd.calls


@live
async def test_start_of_a_unit_whose_condition_is_not_met_fails(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.meets_conditions = False
        unit(b, "start")
        ended = await b.answer()
        assert ended.rc is None
        assert "a Condition of the unit is not met" in ended.failure
        systemd.properties["Conditions"] = ("a(sbbsi)", [("ConditionPathExists", False, True, "/etc/off", -1)])
        unit(b, "start")
        assert "its ConditionPathExists=!/etc/off is not met" in (await b.answer()).failure
        systemd.states["nginx.service"] = ["active"]  # A mount that someone else made has never had its conditions checked.
        unit(b, "start")
        assert (await b.answer()).rc == 0


@live
async def test_failed_start_names_the_required_unit_that_has_failed(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.results["nginx.service"] = "dependency"
        systemd.dependencies = {("nginx.service", "Requires"): ["up.target", "a.target"], ("a.target", "BindsTo"): ["srv.mount"]}
        systemd.states = {"up.target": ["active"], "srv.mount": ["failed"]}
        systemd.properties["Result"] = ("s", "timeout")
        unit(b, "start")
        assert (await b.answer()).failure == "nginx.service requires srv.mount, and srv.mount ran into systemd's timeout"


@live
async def test_failed_timed_out_or_endless_systemd_jobs_are_reported_as_failures(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.results["nginx.service"] = "failed"
        unit(b, "start")
        ended = await b.answer()
        assert (ended.rc, ended.fault) == (None, NoExitCodeReason.OTHER)
        assert ended.failure == "systemd start job for nginx.service failed with result 'failed'"
        systemd.results["nginx.service"] = "timeout"
        unit(b, "start")
        assert (await b.answer()).fault is NoExitCodeReason.TIMED_OUT
        systemd.hang = True
        run = unit(b, "stop")
        await asyncio.sleep(0.1)
        assert b.answers.empty()
        b.processes.perform(KillAgent(run, force=False))
        ended = await b.answer()
        assert (ended.run, ended.rc) == (run, None)


@live
async def test_missing_unit_denied_access_and_unsupported_action_are_reported_as_distinct_faults(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.error = ("org.freedesktop.systemd1.NoSuchUnit", "Unit nginx.service not found.")
        unit(b, "start")
        assert (await b.answer()).fault is NoExitCodeReason.MISSING
        unit(b, "stop")
        assert (await b.answer()).rc == 0
        systemd.error = ("org.freedesktop.DBus.Error.AccessDenied", "no")
        unit(b, "stop")
        assert (await b.answer()).fault is NoExitCodeReason.DENIED
        unit(b, "reload")
        assert (await b.answer()).fault is NoExitCodeReason.UNSUPPORTED


@live
async def test_unit_whose_name_systemd_rejects_is_not_installed_and_its_stop_succeeds(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.error = ("org.freedesktop.DBus.Error.InvalidArgs", "Unit name web@.service is missing the instance name.")
        unit(b, "start", "web@.service")
        assert (await b.answer()).fault is NoExitCodeReason.MISSING
        unit(b, "stop", "web@.service")
        assert (await b.answer()).rc == 0


@live
async def test_unit_request_is_repeated_when_the_bus_is_absent_or_disconnects(tmp_path: Path) -> None:
    async with bench(tmp_path) as b:
        run = unit(b, "status")
        await asyncio.sleep(0.1)
        assert b.answers.empty(), "it is asked again"
        b.processes.perform(KillAgent(run, force=False))
        ended = await b.answer()
        assert (ended.rc, ended.fault) == (None, NoExitCodeReason.UNANSWERED)
        assert "is dbus running" in ended.failure
        assert str(tmp_path / "bus") in ended.failure
        unit(b, "start")
        async with Systemd(tmp_path / "bus") as systemd:
            systemd.hang = True
            await until(lambda: "StartUnit nginx.service" in systemd.calls)
            systemd.hang = False
            systemd.hang_up()
            assert (await b.answer()).rc == 0
            assert systemd.calls.count("StartUnit nginx.service") == 2, "a job whose end was lost is ordered again"


@live
async def test_unit_request_is_repeated_while_systemd_re_executes(tmp_path: Path) -> None:
    """During `systemctl daemon-reexec` the bus keeps running, but systemd disconnects from it for a while."""
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.states["nginx.service"] = ["active"]
        for name in ("NoReply", "ServiceUnknown"):
            for verb in ("status", "start", "stop"):
                systemd.error, asked = (
                    (f"org.freedesktop.DBus.Error.{name}", "Message recipient disconnected"),
                    len(systemd.calls),
                )
                unit(b, verb)
                await until(lambda asked=asked: len(systemd.calls) > asked + 1)  # type: ignore[misc]
                assert b.answers.empty()
                systemd.error = None
                assert (await b.answer()).rc == 0


@pytest.mark.slow
@live
async def test_systemd_job_is_polled_if_its_completion_signal_is_lost(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.hang = True
        unit(b, "start")
        await until(lambda: "GetJob" in systemd.calls, JOB_CHECK_INTERVAL_S + 5)
        assert b.answers.empty(), "it is under way"
        systemd.hang, systemd.has_jobs = False, False
        await until(lambda: not b.answers.empty(), JOB_CHECK_INTERVAL_S + 5)
        assert (await b.answer()).rc == 0


@live
async def test_unit_stuck_in_activating_is_reported_as_timed_out(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        systemd.states["nginx.service"] = ["activating"]
        run = unit(b, "status")
        # End the monitor between two polls. During a poll, the result would be that systemd does not answer.
        await until(lambda: systemd.calls.count("Get") > 1 and run in b.processes._units._transitional_states)
        b.processes.perform(KillAgent(run, force=False))
        ended = await b.answer()
        assert (ended.fault, ended.failure) == (NoExitCodeReason.TIMED_OUT, "nginx.service is still activating")


@live
async def test_systemd_drop_in_from_an_earlier_release_is_updated_with_one_daemon_reload(tmp_path: Path) -> None:
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        drop_in = tmp_path / "units/nginx.service.d/50-standfast.conf"
        drop_in.parent.mkdir()
        drop_in.write_text("[Unit]\nBefore=standfast.service\n")
        for _ in range(2):
            unit(b, "status", "other.service")
            await b.answer()
        assert "IgnoreOnIsolate=yes" in drop_in.read_text()
        assert systemd.calls.count("Reload") == 1


@live
async def test_pacemakers_systemd_drop_ins_are_removed_before_the_first_unit_operation(tmp_path: Path) -> None:
    """Such a drop-in makes systemd delay the unit's stop until the manager has stopped, while the manager waits for the unit."""
    async with Systemd(tmp_path / "bus") as systemd, bench(tmp_path) as b:
        for name in ("nginx", "other"):
            (tmp_path / f"units/{name}.service.d").mkdir()
            (tmp_path / f"units/{name}.service.d/50-pacemaker.conf").write_text("[Unit]\nBefore=pacemaker.service\n")
        unit(b, "stop")
        assert (await b.answer()).rc == 0
        assert os.listdir(tmp_path / "units/nginx.service.d") == []
        assert os.listdir(tmp_path / "units/other.service.d") == ["50-standfast.conf"]
        assert [call for call in systemd.calls if call.startswith(("Reload", "Stop"))] == ["Reload", "StopUnit nginx.service"]


@live
async def test_without_systemd_a_unit_is_not_installed_and_its_stop_succeeds(tmp_path: Path) -> None:
    """This happens in a container. A failed stop would keep the address in the unit's group down permanently."""
    async with bench(tmp_path) as b:
        (tmp_path / "units").rmdir()
        for verb in ("status", "start"):
            unit(b, verb)
            ended = await b.answer()
            assert (ended.fault, ended.failure) == (NoExitCodeReason.MISSING, "no systemd runs on this node")
        unit(b, "stop")
        assert (await b.answer()).rc == 0


@live
async def test_garbage_from_dbus_makes_a_systemd_operation_count_as_unanswered(tmp_path: Path) -> None:
    async def nonsense(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"\xff" * 100 + b"\r\n")
        await writer.drain()
        writer.close()

    server = await asyncio.start_unix_server(nonsense, str(tmp_path / "bus"))
    async with server, bench(tmp_path) as b:
        run = unit(b, "status")
        await asyncio.sleep(0.1)
        b.processes.perform(KillAgent(run, force=False))
        assert (await b.answer()).fault is NoExitCodeReason.UNANSWERED


# ---- without a cluster ----------------------------------------------------------------------------------------------


@needs_agents
def test_installed_ocf_agents_are_listed_resolved_and_described() -> None:
    assert "heartbeat" in installed_agents.providers()
    assert "IPaddr2" in installed_agents.list_agents("ocf", "heartbeat")
    assert installed_agents.resolve_agent_name("IPaddr2") == Agent(AgentClass.OCF, "heartbeat", "IPaddr2")
    described = installed_agents.read_parsed_metadata(installed_agents.resolve_agent_name("ocf:heartbeat:Dummy"))
    assert (described.name, [p.name for p in described.parameters]) == ("Dummy", ["state", "fake"])


def _places(folder: Path) -> installed_agents.AgentDirectories:
    for path, text in (
        ("ocf/resource.d/zeta/Own", "#!/bin/sh\necho '<resource-agent name=\"Own\"/>'\n"),
        ("ocf/resource.d/zeta/Slow", "#!/bin/sh\nsleep 30 & wait\n"),
        ("ocf/resource.d/zeta/Flood", "#!/bin/sh\nexec yes\n"),
        ("ocf/resource.d/zeta/Fails", "#!/bin/sh\nexit 3\n"),
        ("ocf/resource.d/zeta/Noise", "#!/bin/sh\nprintf 'usage: \\377'\n"),
        ("ocf/resource.d/zeta/Leaves", "#!/bin/sh\necho '<resource-agent name=\"Leaves\"/>'; sleep 3 &\n"),
        (
            "init.d/web",
            "#!/bin/sh\n### BEGIN INIT INFO\n# Provides: web\n# Short-Description: A <web> server\n### END INIT INFO\n",
        ),
        ("units/web.service", "[Unit]\nDescription=Web & more\n"),
        ("units/inst@.service", "[Unit]\nDescription=Instance\n"),
        ("sbin/fence_x", "#!/bin/sh\n[ $2 = metadata ] && echo '<resource-agent name=\"fence_x\"/>'\n"),
    ):
        file = folder / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)
    (folder / "ocf/resource.d/zeta/.hidden").touch()
    (folder / "ocf/resource.d/zeta/notes.txt").touch()
    return installed_agents.AgentDirectories(
        str(folder / "ocf"), str(folder / "init.d"), (str(folder / "units"),), (str(folder / "sbin"),)
    )


def test_agents_are_listed_by_class_and_provider(tmp_path: Path) -> None:
    places = _places(tmp_path)
    assert installed_agents.list_agent_classes() == ("lsb", "ocf", "service", "stonith", "systemd")
    assert installed_agents.providers(places=places) == ("heartbeat", "pacemaker", "standfast", "zeta")
    assert installed_agents.providers("Own", places) == ("zeta",)
    assert installed_agents.list_agents("ocf", "zeta", places) == ("Fails", "Flood", "Leaves", "Noise", "Own", "Slow")
    assert installed_agents.list_agents("lsb", places=places) == ("web",)
    assert installed_agents.list_agents("systemd", places=places) == ("inst@", "web")
    assert installed_agents.list_agents("service", places=places) == ("inst@", "web")
    assert installed_agents.list_agents("stonith", places=places) == ("fence_watchdog", "fence_x")
    with pytest.raises(Refused, match="no class 'upstart'"):
        installed_agents.list_agents("upstart")


@pytest.mark.parametrize(
    ("text", "agent"),
    [
        ("Own", "ocf:zeta:Own"),
        ("ocf:Own", "ocf:zeta:Own"),
        ("ocf:heartbeat:NotHere", "ocf:heartbeat:NotHere"),
        ("systemd:a:b", "systemd:a:b"),
        ("stonith:fence_x", "stonith:fence_x"),
    ],
)
def test_short_agent_names_resolve_to_the_full_name(tmp_path: Path, text: str, agent: str) -> None:
    assert str(installed_agents.resolve_agent_name(text, _places(tmp_path))) == agent


@pytest.mark.parametrize("text", ["", "Nothing", "ocf:Nothing", "upstart:x", "a:b:c:d", "ocf::x"])
def test_unknown_agent_names_are_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(Refused):
        installed_agents.resolve_agent_name(text, _places(tmp_path))


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("ocf:zeta:Own", "Own"),
        ("ocf:zeta:Leaves", "Leaves"),
        ("lsb:web", "A <web> server"),
        ("systemd:web", "Web & more"),
        ("systemd:inst@one", "Instance"),
        ("service:web", "A <web> server"),
        ("stonith:fence_x", "fence_x"),
    ],
)
def test_meta_data_is_available_for_every_agent_class(tmp_path: Path, name: str, words: str) -> None:
    places = _places(tmp_path)
    read = parse(installed_agents.metadata(installed_agents.resolve_agent_name(name, places), 5, places))
    assert words in (read.name, read.shortdesc, read.longdesc)


def test_unit_is_advised_more_time_than_the_90_seconds_of_systemd(tmp_path: Path) -> None:
    places = _places(tmp_path)
    read = parse(installed_agents.metadata(installed_agents.resolve_agent_name("systemd:web", places), 5, places))
    assert {action.timeout for action in read.actions if action.name in ("start", "stop")} == {"100s"}


@pytest.mark.timed
@pytest.mark.parametrize(
    ("name", "code"),
    [
        ("ocf:zeta:NotHere", "agents.missing"),
        ("ocf:zeta:Slow", "agents.slow"),
        ("ocf:zeta:Flood", "agents.flood"),
        ("ocf:zeta:Fails", "agents.metadata"),
        ("ocf:zeta:Noise", "agents.metadata"),
        ("ocf:../../etc:passwd", "executor.name"),
        ("lsb:../../etc/passwd", "agents.missing"),
        ("systemd:nothing", "agents.missing"),
        ("stonith:fence_none", "agents.missing"),
    ],
)
def test_unavailable_meta_data_is_refused_promptly_with_a_specific_code(tmp_path: Path, name: str, code: str) -> None:
    places = _places(tmp_path)
    began = time.monotonic()
    with pytest.raises(Refused) as refused:
        installed_agents.read_parsed_metadata(installed_agents.resolve_agent_name(name, places), 1.0, places)
    assert refused.value.reports[0].code == code
    assert time.monotonic() - began < 10


@pytest.mark.parametrize("standard", ["lsb", "service"])
def test_init_script_with_a_full_path_has_meta_data(tmp_path: Path, standard: str) -> None:
    places = _places(tmp_path)
    agent = installed_agents.resolve_agent_name(f"{standard}:{places.init_dir}/web", places)
    assert installed_agents.read_parsed_metadata(agent).shortdesc == "A <web> server"


@live
async def test_metadata_at_its_limit_is_read_whole(tmp_path: Path) -> None:
    head, tail = (
        '<resource-agent name="large"><longdesc>',
        '</longdesc><actions><action name="reload"/></actions></resource-agent>',
    )
    (tmp_path / "xml").write_text(head + "x" * (XML_BYTES_MAX - len(head + tail)) + tail)
    async with bench(tmp_path) as b:
        b.processes.perform(RunAgent(1, ("/bin/cat", str(tmp_path / "xml")), (), prints_metadata=True))
        printed = (await b.answer()).stdout
    assert (len(printed), parse(printed).reload_action) == (XML_BYTES_MAX, "reload")
