"""Tests for running a resource agent's action manually on the local host."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from standfast.executor import agent_environment
from standfast.host import agent_action

AGENT = '#!/bin/sh\necho "debug=$HA_debug trace=$OCF_TRACE_RA log=$HA_LOGFACILITY to=$OCF_TRACE_FILE" >&2; exit 7\n'


def test_verbosity_sets_the_agents_debug_and_trace_variables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`pcs resource debug-start --full` runs `crm_resource --force-start` with `--verbose` twice, to trace the agent."""
    agent = tmp_path / "resource.d" / "heartbeat" / "web"
    agent.parent.mkdir(parents=True)
    agent.write_text(AGENT)
    agent.chmod(0o755)
    monkeypatch.setattr(agent_environment, "Settings", partial(agent_environment.Settings, ocf_root=str(tmp_path)))
    monkeypatch.delenv("OCF_TRACE_FILE", raising=False)
    said = [
        agent_action.run_action_capturing_output("web", "ocf:heartbeat:web", "monitor", {}, 20, verbosity)
        for verbosity in range(3)
    ]
    assert [ended.code for ended in said] == [7, 7, 7]
    assert [ended.stderr for ended in said] == [
        f"debug={debug} trace={trace} log=none to=/dev/stderr\n" for debug, trace in (("0", ""), ("1", ""), ("1", "1"))
    ]
