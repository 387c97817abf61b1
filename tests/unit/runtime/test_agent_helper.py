"""The helper process that starts agents, and its small event loop."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.runtime.agents.poll_loop import PollLoop

SLOW_MANAGER = """
import asyncio, pathlib, sys, time
from standfast.base.operations import RunAgent, RunId, RunOwner
from standfast.runtime.agents.agent_runner import fork_agent_runner

folder = pathlib.Path(sys.argv[1])
runner = fork_agent_runner(folder / "left")

async def main():
    exits = asyncio.Queue()
    serving = asyncio.create_task(runner.receive_agent_exits(exits.put_nowait))
    runner.run(RunAgent(RunId(RunOwner.EXECUTOR, 0), ("/bin/true",), ()))
    await exits.get()
    for number in range(1, 21):
        script = f"head -c 200000 /dev/zero; : > {folder}/done-{number}"
        runner.run(RunAgent(RunId(RunOwner.EXECUTOR, number), ("/bin/sh", "-c", script), (("PATH", "/usr/bin:/bin"),)))
    while len(list(folder.glob("done-*"))) < 20:
        time.sleep(0.01)  # The manager reads nothing meanwhile.
    print(sorted([(await exits.get()).run.number for _ in range(20)]))

asyncio.run(main())
"""


@pytest.mark.slow
def test_agents_finish_while_the_manager_reads_nothing_and_no_reply_is_lost(tmp_path: Path) -> None:
    done = subprocess.run([sys.executable, "-c", SLOW_MANAGER, tmp_path], check=True, capture_output=True, text=True, timeout=120)
    assert (done.stdout, done.stderr) == (f"{list(range(1, 21))}\n", "")


def test_loop_does_not_call_a_reader_that_an_earlier_callback_has_removed() -> None:
    loop, calls = PollLoop(), []
    pipes = [os.pipe(), os.pipe()]

    def remove_both() -> None:
        calls.append("read")
        for read_end, _ in pipes:
            loop.remove_reader(read_end)

    for read_end, write_end in pipes:
        os.close(write_end)
        loop.add_reader(read_end, remove_both)
    loop.run_once()
    for read_end, _ in pipes:
        os.close(read_end)
    assert calls == ["read"]


def test_loop_calls_timers_in_order_even_after_one_has_failed(capsys: pytest.CaptureFixture[str]) -> None:
    loop, calls = PollLoop(), []
    loop.call_later(3600, calls.append, "never")
    loop.call_later(0, int, "no number")
    loop.call_later(0, calls.append, "first")
    loop.call_later(0.01, calls.append, "second")
    while len(calls) < 2:
        loop.run_once()
    assert calls == ["first", "second"]
    assert "ValueError" in capsys.readouterr().err
