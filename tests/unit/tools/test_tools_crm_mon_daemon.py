"""Tests of `crm_mon` as ClusterMon runs it: what its -E program learns, and the page that it writes."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from standfast.api.event_json import event_to_json
from standfast.base.cluster_events import OperationFinished
from standfast.cli.option_parser import option, parse_options
from standfast.lab.lab_network import wait_until
from standfast.tools.pacemaker import crm_mon


@pytest.mark.parametrize(
    ("rc", "expected_rc", "status", "told"),
    [(7, 7, 0, ""), (8, 8, 0, "8 8 0 ok"), (7, 0, 0, "7 0 0 not running"), (1, 0, 2, "1 0 2 Timed Out")],
    ids=["probe", "promoted", "crash", "timeout"],
)
def test_external_program_learns_what_an_operation_was_expected_to_return(
    rc: int, expected_rc: int, status: int, told: str
) -> None:
    event = event_to_json(OperationFinished("n1", "db", "monitor", rc=rc, expected_rc=expected_rc, status=status))
    variables = crm_mon._crm_notify_variables(event, with_fencing=False)
    assert " ".join(variables[f"CRM_notify_{name}"] for name in ("rc", "target_rc", "status", "desc") if variables) == told


def test_page_is_redrawn_while_events_keep_coming(monkeypatch: pytest.MonkeyPatch) -> None:
    is_over = threading.Event()
    monkeypatch.setattr(crm_mon, "_forward_events", lambda _agent, _options: is_over.wait(30))
    drawings = []

    def draw() -> None:
        drawings.append(is_over.is_set())
        if len(drawings) == 3:
            raise SystemExit

    with pytest.raises(SystemExit):
        crm_mon.watch(parse_options(["-E", "/bin/true"], [option("agent", "E", takes="value")]), 0.001, "page.html", draw)
    is_over.set()
    assert drawings == [False] * 3


def test_new_page_is_readable_by_everybody_despite_the_umask_of_an_agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CIB_file", str(Path(__file__).with_name("three_nodes.xml")))
    umask = os.umask(0o026)
    try:
        assert crm_mon.main(["-1", "--output-as=html", f"--output-to={tmp_path}/page.html"]) == 0
    finally:
        os.umask(umask)
    assert (tmp_path / "page.html").stat().st_mode & 0o777 == 0o644


def daemonize(folder: Path, pid_file: Path) -> subprocess.CompletedProcess[str]:
    command = [Path(sys.executable).with_name("crm_mon"), "-d", "-i", "7", "-p", pid_file, "--as-html", folder / "page.html"]
    environment = {**os.environ, "CIB_file": str(Path(__file__).with_name("three_nodes.xml"))}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.parametrize("stale", ["0", "4194304"])
def test_daemon_replaces_a_stale_pid_file_and_keeps_a_page_that_reloads_itself(stale: str, tmp_path: Path) -> None:
    pid_file, page = tmp_path / "pid", tmp_path / "page.html"
    pid_file.write_text(stale)
    assert daemonize(tmp_path, pid_file).returncode == 0
    pid = pid_file.read_text().strip()
    assert pid not in ("", stale)
    try:
        wait_until("the page is written", page.exists, 60, 0.05)
        assert page.read_text().count('<meta http-equiv="refresh" content="7">') == 1
    finally:
        os.kill(int(pid), signal.SIGTERM)


@pytest.mark.slow
def test_daemon_that_cannot_write_its_pid_file_fails_in_the_foreground(tmp_path: Path) -> None:
    done = daemonize(tmp_path, tmp_path / "missing/pid")
    assert (done.returncode, "missing/pid cannot be written" in done.stderr) == (1, True)
