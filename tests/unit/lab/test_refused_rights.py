"""Tests the demo and the daemons on machines that refuse namespaces, priorities and locked memory."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.lab.machine_rights import lab_remedy
from tests import skips

CONTAINER = Path(__file__).parents[3] / ".ci/container"
ALL_CAPABILITIES, DOCKERS_CAPABILITIES = "CapBnd:\t000001ffffffffff", "CapBnd:\t00000000a80425fb"


def python_in_container(*arguments: str) -> subprocess.CompletedProcess[str]:
    if not shutil.which("setpriv"):
        pytest.skip("setpriv is missing")
    return subprocess.run([sys.executable, CONTAINER, sys.executable, *arguments], capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("files", "remedy"),
    [
        ({}, "sudo ./run demo"),
        ({"proc/self/status": DOCKERS_CAPABILITIES}, "docker run --privileged"),
        ({"run/.containerenv": ""}, "docker run --privileged"),
        ({"proc/sys/kernel/apparmor_restrict_unprivileged_userns": "1\n"}, "apparmor_restrict_unprivileged_userns=0"),
        ({"proc/sys/kernel/apparmor_restrict_unprivileged_userns": "0\n"}, "sudo ./run demo"),
        ({"proc/sys/kernel/unprivileged_userns_clone": "0\n"}, "sudo sysctl kernel.unprivileged_userns_clone=1"),
    ],
)
def test_remedy_fits_the_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str], remedy: str) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    for name, text in {"proc/self/status": ALL_CAPABILITIES, **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert lab_remedy("./run demo", tmp_path).endswith(remedy)


@pytest.mark.slow
def test_demo_in_a_container_is_simulated_and_names_the_way_to_the_live_one() -> None:
    done = python_in_container("-m", "standfast.tools.demo", "--json", "--no-wait")
    result = json.loads(done.stdout)
    assert (done.returncode, result["ok"], result["simulated"]) == (0, True, True)
    assert "docker run" in done.stderr or "sudo" in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("command", [["standfast.tools.play"], ["standfast.tools.demo", "--engine", "etcd"]])
def test_command_that_needs_live_hosts_names_the_remedy_in_a_container(
    command: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STANDFAST_PLAY_DIR", str(tmp_path / "play"))
    done = python_in_container("-m", *command)
    assert done.returncode == os.EX_USAGE
    assert "docker run" in done.stderr or "sudo" in done.stderr
    assert not (tmp_path / "play").exists()


def test_background_job_avoids_an_idle_priority_that_it_could_never_leave() -> None:
    program = """
import os, resource
from standfast.host.process_priority import use_idle_priority
resource.setrlimit(resource.RLIMIT_CPU, (30, 30))
use_idle_priority("job", 60)
print(os.sched_getscheduler(0) == os.SCHED_IDLE, os.nice(0) > 0)
"""
    done = python_in_container("-c", program)
    assert (done.stdout, done.stderr) == ("False True\n", "")


def test_daemon_reports_a_refused_lock_and_priority_and_continues() -> None:
    program = """
import resource
from standfast.runtime.local_host import lock_memory_and_raise_priority
resource.setrlimit(resource.RLIMIT_RTTIME, (1000, 1000))
resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, 0))
print(len(lock_memory_and_raise_priority("engine", real_time=True, may_leave_cgroup=False)))
"""
    done = python_in_container("-c", program)
    assert (done.stdout, done.stderr) == ("2\n", "")


def test_ci_accepts_refused_namespaces_only_in_a_container() -> None:
    accepting = [kind for kind in ("container", "bare", "complete") if skips.is_accepted("network namespaces need root", kind)]
    assert accepting == ["container"]
