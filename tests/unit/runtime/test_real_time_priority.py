"""Tests real-time priority on kernels that give each cgroup a real-time budget (CONFIG_RT_GROUP_SCHED)."""

from __future__ import annotations

import os
import resource
from pathlib import Path
from types import SimpleNamespace

import pytest

from standfast.base.report import Report
from standfast.runtime import local_host


class Kernel:
    """A fake kernel that denies real-time priority until the process is in the root cgroup of the cpu controller."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root, self.is_given = root, False
        monkeypatch.setattr(local_host, "CPU_CGROUP", root)
        monkeypatch.setattr(local_host.ctypes, "CDLL", lambda *_, **__: SimpleNamespace(mlockall=lambda _: 0))  # type: ignore[attr-defined]
        monkeypatch.setattr(local_host.os, "sched_setscheduler", self.set_scheduler)  # type: ignore[attr-defined]
        monkeypatch.setattr(local_host.resource, "setrlimit", lambda *_: None)  # type: ignore[attr-defined]
        limit = resource.RLIM_INFINITY
        monkeypatch.setattr(local_host.resource, "getrlimit", lambda _: (limit, limit))  # type: ignore[attr-defined]

    def set_scheduler(self, _pid: int, _policy: int, _level: os.sched_param) -> None:
        members = self.root / "cgroup.procs"
        if not members.exists() or members.read_text() != str(os.getpid()):
            raise PermissionError(1, "Operation not permitted")
        self.is_given = True


def priority(reports: tuple[Report, ...]) -> list[Report]:
    return [report for report in reports if "priority" in report.what]


def test_process_moves_to_the_root_cgroup_if_its_own_has_no_real_time_budget(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    kernel = Kernel(tmp_path, monkeypatch)
    (tmp_path / "cpu.rt_runtime_us").write_text("950000\n")
    assert not priority(local_host.lock_memory_and_raise_priority("engine", real_time=True))
    assert kernel.is_given


def test_process_stays_in_its_cgroup_if_move_to_root_cgroup_is_off(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kernel = Kernel(tmp_path, monkeypatch)
    (tmp_path / "cpu.rt_runtime_us").write_text("950000\n")
    assert priority(local_host.lock_memory_and_raise_priority("engine", real_time=True, may_leave_cgroup=False))
    assert not kernel.is_given


def test_denied_real_time_priority_on_cgroups_v2_is_reported_with_a_remedy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Kernel(tmp_path, monkeypatch)
    (report,) = priority(local_host.lock_memory_and_raise_priority("engine", real_time=True))
    assert "CONFIG_RT_GROUP_SCHED" in report.why
    assert "kernel.sched_rt_runtime_us=-1" in report.remedy
    assert "LimitRTPRIO" not in report.remedy
