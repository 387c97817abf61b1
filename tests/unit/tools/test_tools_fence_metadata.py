"""Tests that the fast path for fence agent metadata prints the same as the normal path."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from standfast.host.installed_agents import AgentDirectories
from standfast.tools.pacemaker import crm_resource_fence_agents
from standfast.tools.pacemaker.crm_resource import main

AGENTS = {
    "fence_good": "echo '<resource-agent name=\"good\">ä</resource-agent>'; echo noise >&2",
    "fence_open": "printf '<a/>'",
    "fence_asks": 'read line || echo "<a $*/>"',
    "fence_fails": "echo '<a/>'; exit 3",
    "fence_silent": "true",
}


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name, work in AGENTS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{work}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setattr(
        "standfast.host.installed_agents.metadata.__defaults__", (10.0, AgentDirectories(fence_dirs=(str(tmp_path),)))
    )
    return tmp_path


@pytest.mark.parametrize("name", [*AGENTS, "fence_missing", "other"])
def test_show_metadata_of_a_fence_agent_is_the_same_with_and_without_the_fast_path(
    folder: Path, name: str, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    told = []
    for place in ("/nowhere", str(folder)):  # an empty directory forces the normal path
        monkeypatch.setattr(crm_resource_fence_agents, "FOLDER", place)
        code = main(["--show-metadata", f"stonith:{name}"])
        told.append((code, *capfd.readouterr()))
    assert told[0] == told[1]
    assert (told[0][0] == 0) == (name in {"fence_good", "fence_open", "fence_asks"})


@pytest.mark.timed
def test_hung_fence_agent_is_killed_during_a_metadata_query(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert crm_resource_fence_agents._read_fence_agent_metadata(str(folder / "fence_asks")) == "<a -o metadata/>\n"
    (folder / "fence_good").write_text("#!/bin/sh\necho '<a/>'; exec sleep 60\n")
    monkeypatch.setattr(crm_resource_fence_agents, "METADATA_TIMEOUT_S", 1)
    begun_s = time.monotonic()
    assert crm_resource_fence_agents._read_fence_agent_metadata(str(folder / "fence_good")) == ""
    assert time.monotonic() - begun_s < 30
