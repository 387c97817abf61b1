"""A failed unit is blamed on the process that failed first, and not on one that systemd has ended in consequence."""

from __future__ import annotations

import asyncio
from os import CLD_EXITED, CLD_KILLED
from pathlib import Path

import pytest

from standfast.runtime.agents import unit_failure
from standfast.runtime.agents.unit_failure import describe_end

End = tuple[int, int, int]
"""When a process has ended, and its code and status."""
HELPER_FAILED = "web.service: helper exited with status 3"


@pytest.mark.parametrize(
    ("result", "main", "kind", "helper", "text"),
    [
        ("exit-code", (2, CLD_KILLED, 15), "ExecStartPost", (1, CLD_EXITED, 3), HELPER_FAILED),
        ("exit-code", (2, CLD_EXITED, 143), "ExecStartPost", (1, CLD_EXITED, 3), HELPER_FAILED),
        ("exit-code", (1, CLD_EXITED, 1), "ExecStartPost", (2, CLD_EXITED, 3), "web.service exited with status 1"),
        ("signal", (1, CLD_KILLED, 9), "ExecStartPost", (2, CLD_KILLED, 15), "web.service was killed by SIGKILL"),
        ("exit-code", (2, CLD_KILLED, 15), "ExecStop", (1, CLD_EXITED, 3), HELPER_FAILED),
        ("exit-code", (1, CLD_KILLED, 15), "ExecStopPost", (2, CLD_EXITED, 3), HELPER_FAILED),
    ],
)
def test_first_failed_process_is_the_cause(result: str, main: End, kind: str, helper: End, text: str) -> None:
    ended_us, code, status = helper
    properties = dict(zip(("ExecMainExitTimestampMonotonic", "ExecMainCode", "ExecMainStatus"), main, strict=True))
    command = ("/usr/bin/helper", ["helper"], False, 0, 0, 0, ended_us, 77, code, status)
    assert describe_end("web.service", {"Result": result, kind: [command], **properties}) == text


@pytest.mark.parametrize(
    ("kind", "remains", "is_optional", "code", "is_unfinished"),
    [
        ("ExecStopPost", False, False, CLD_KILLED, True),
        ("ExecStopPost", False, True, CLD_KILLED, False),
        ("ExecStopPost", False, False, CLD_EXITED, False),
        ("ExecStop", True, False, CLD_KILLED, True),
        ("ExecStop", False, False, CLD_KILLED, False),
    ],
)
def test_stop_is_unfinished_if_nothing_has_done_the_work_of_a_killed_command(kind, remains, is_optional, code, is_unfinished):
    command = ("/usr/bin/umount", ["umount"], is_optional, 0, 0, 0, 2, 77, code, 15)
    said = unit_failure.describe_unfinished_stop("web.service", {"RemainAfterExit": remains, kind: [command]})
    assert (f"its {kind}=umount was killed" in said) == bool(said) == is_unfinished


def test_what_systemd_alone_has_noticed_is_among_the_last_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    telling = "httpd.service: Can't open PID file /run/httpd/httpd.pid (yet?) after start: No such file or directory"
    of_systemd = [
        "Starting httpd.service - Cluster Controlled httpd.service...",
        telling,
        "httpd.service: start operation timed out. Terminating.",
        "httpd.service: Failed with result 'timeout'.",
        "Failed to start httpd.service - Cluster Controlled httpd.service.",
    ]
    (tmp_path / "lines").write_text("\n".join(of_systemd))
    script = f'#!/bin/sh\necho Starting workers\ncase "$*" in *"+ INVOCATION_ID=01"*) cat {tmp_path}/lines;; esac\n'
    (tmp_path / "journalctl").write_text(script)
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(unit_failure, "JOURNAL_TIMEOUT_S", 60)
    assert asyncio.run(unit_failure.last_lines(b"\x01")) == [b"Starting workers", telling.encode()]
