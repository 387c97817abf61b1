"""Errors that an agent writes only to its log file, through the real ocf-shellfuncs, are still reported."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from standfast.base.operations import AgentExited, RunAgent
from standfast.runtime.agents.agent_processes import AgentProcesses

FUNCTIONS = Path("/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs")
CHECK = "ocf_run sh -c 'echo bad line 4 >&2; exit 1'"


@pytest.mark.skipif(not FUNCTIONS.exists(), reason="that takes ocf-shellfuncs (package resource-agents)")
@pytest.mark.parametrize(
    ("script", "said"),
    [
        (f"ocf_log err first; {CHECK}; ocf_log info cleaning up; exit 5", b"first\nbad line 4"),
        (f"{CHECK}; echo target is busy >&2; exit 1", b"target is busy\nbad line 4"),
        (f"{CHECK}; ocf_exit_reason busy; exit 1", b"ocf-exit-reason:busy\nbad line 4\nbusy"),
        (f"{CHECK}; exit 7", b""),
        ("ocf_log err '2026/12/26 02:45:13 [emerg] 14#14: bad line 4'; exit 5", b"[emerg] bad line 4"),
        ("exit 1", b""),
        (f'{CHECK}; rm "$HA_LOGFILE"; exit 1', b""),
    ],
)
def test_logged_errors_count_as_output_of_a_failed_agent(script: str, said: bytes, tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("Jan 01 00:00:00  nginx(shop)[1]:    ERROR: of an earlier run\n")
    environment = {"PATH": "/usr/bin:/bin", "OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_INSTANCE": "shop", "HA_LOGFILE": str(log)}

    async def run() -> AgentExited:
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[AgentExited] = loop.create_future()
        argv = ("/bin/sh", "-c", f". {FUNCTIONS}; {script}")
        AgentProcesses(loop, ended.set_result).run(RunAgent(1, argv, tuple(environment.items())))
        return await ended

    assert asyncio.run(run()).stderr == said
