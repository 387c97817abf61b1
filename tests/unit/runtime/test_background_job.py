"""A background job returns its last line, can be cancelled, and is not starved."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from standfast.host.process_priority import can_leave_idle_priority
from standfast.lab.lab_network import wait_until
from standfast.runtime.manager import background_job
from standfast.runtime.manager.background_job import BackgroundJob, JobResult


def result_of(script: str, meanwhile: Callable[[BackgroundJob], None] = lambda _job: None) -> JobResult:
    async def run() -> JobResult:
        results: asyncio.Queue[JobResult] = asyncio.Queue()
        job = BackgroundJob(("sh", "-c", script), results.put_nowait, signal.SIGKILL)
        job.start(b"given")
        meanwhile(job)
        return await asyncio.wait_for(results.get(), 60)

    return asyncio.run(run())


def test_job_gets_its_input_and_returns_the_last_line_of_its_output() -> None:
    assert result_of("echo Traceback; cat >&2; exit 1")[:2] == (b"given", 1)


def test_cancelled_job_ends_at_once() -> None:
    assert result_of("exec sleep 600", BackgroundJob.cancel).is_cancelled


@pytest.mark.skipif(not can_leave_idle_priority(), reason="idle priority cannot be left here")
def test_job_starved_at_idle_cpu_priority_is_raised_to_normal_priority(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_job, "RAISE_JOB_PRIORITY_AFTER_S", 0.5)
    assert result_of("chrt -i -p 0 $$; while chrt -p $$ | grep -q IDLE; do sleep 0.05; done; echo done").line == b"done"


@pytest.mark.skipif(not can_leave_idle_priority(), reason="idle priority cannot be left here")
def test_closed_job_ends_at_normal_priority() -> None:
    async def run() -> JobResult:
        results: asyncio.Queue[JobResult] = asyncio.Queue()
        script = "trap 'echo $(chrt -p $$); exit' TERM; chrt -i -p 0 $$; while :; do :; done"
        job = BackgroundJob(("sh", "-c", script), results.put_nowait, signal.SIGTERM)
        job.start(b"")
        try:
            wait_until("the job is idle", lambda: job._pid and os.sched_getscheduler(job._pid) == os.SCHED_IDLE, 60, 0.01)
        finally:
            job.close()
        return await results.get()

    assert b"SCHED_OTHER" in asyncio.run(run()).line


def test_closed_job_does_not_start(tmp_path: Path) -> None:
    async def run() -> bool:
        job = BackgroundJob(("touch", str(tmp_path / "begun")), print, signal.SIGKILL)
        job.close()
        job.start(b"")
        return job.is_running

    assert not asyncio.run(run())


@pytest.mark.slow
def test_job_that_lowers_its_priority_after_a_raise_is_raised_again() -> None:
    if not can_leave_idle_priority():
        pytest.skip("needs root")
    lowers = "os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))"
    is_raised = "any(time.sleep(0.1) or os.sched_getscheduler(0) == os.SCHED_OTHER for _ in range(100))"
    script = f"exec {sys.executable} -c 'import os, time; {lowers}; print({is_raised})'"
    assert result_of(script, BackgroundJob.raise_priority).line == b"True"
