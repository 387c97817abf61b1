"""The manager keeps the output of failed operations, within limits and without secrets."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

import pytest

from standfast.base.operations import AgentExited, RunAgent
from standfast.controller.exchange.resource_log import OUTPUT_CHARS_PER_OPERATION_MAX
from standfast.runtime.manager import service_logs
from standfast.runtime.manager.failed_outputs import FailedOutputs, FailedRun, read_outputs


def kept_after(*runs: tuple[str, int, bytes]) -> dict[str, tuple[str, ...]]:
    outputs = FailedOutputs()
    for number, (action, rc, printed) in enumerate(runs):
        outputs.on_run(0, RunAgent(number, ("/agent", action), (), resource="db:0"))
        outputs.on_exit(1, AgentExited(number, rc, b"", printed))
    return {each.operation: each.lines for each in read_outputs(outputs.last_failures({"db"}), ["hush-hush"])}


def test_output_of_an_agent_that_was_ended_at_its_timeout_outlasts_the_recovery() -> None:
    runs = ("start", -signal.SIGTERM, b"waiting for the lock\n"), ("stop", 0, b"stopped"), ("monitor", 7, b"no pid file")
    assert kept_after(*runs) == {"start": ("waiting for the lock",)}


def test_output_of_a_monitor_that_finds_a_started_resource_dead_is_kept() -> None:
    assert kept_after(("start", 0, b""), ("monitor", 7, b"no pid file")) == {"monitor": ("no pid file",)}


def test_long_output_keeps_its_end_within_the_limit_and_without_secrets() -> None:
    lines = kept_after(("start", 1, b"logging in with hush-hush\n" * 5000 + b"the end"))["start"]
    assert OUTPUT_CHARS_PER_OPERATION_MAX / 2 < sum(map(len, lines)) <= OUTPUT_CHARS_PER_OPERATION_MAX
    assert lines[-1] == "the end"
    assert "hush" not in "".join(lines)


def test_errors_that_the_service_has_logged_during_the_operation_come_with_its_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service_logs, "LOG_FOLDER", tmp_path)
    now_s = int(time.time()) - 100
    before, during, after = (time.strftime("[%a %b %d %H:%M:%S.1 %Y]", time.localtime(now_s + each)) for each in (-9, 1, 9))
    lines = [f"{during} error of yesterday", f"{before} error", f"{during} resuming", f"{during} cannot read\n  hush-hush", after]
    (folder := tmp_path / "apache2").mkdir()
    for path in (folder / "error.log", tmp_path / "auth.log"):
        path.write_text("\n".join(lines))
    request = time.strftime('- - [%d/%b/%Y:%H:%M:%S +0000] "GET / HTTP/1.1" 404', time.gmtime(now_s))
    (folder / "access.log").write_text(f"192.0.2.7 {request}\n127.0.0.1 {request}\n")
    (folder / "link.log").symlink_to(tmp_path / "auth.log")
    (folder / "hard.log").hardlink_to(tmp_path / "auth.log")
    outputs = FailedOutputs()
    outputs.on_run(now_s, RunAgent(1, ("/heartbeat/apache", "start"), (), resource="web"))
    outputs.on_exit(now_s + 2, AgentExited(1, 1, b"", b"no status page"))
    (output,) = read_outputs(outputs.last_failures({"web"}), ["hush-hush"])
    assert output.logs == {
        str(folder / "access.log"): (f"127.0.0.1 {request}",),
        str(folder / "error.log"): (f"{during} cannot read ******",),
    }


def test_logs_are_also_found_by_the_agents_parameters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_logs, "LOG_FOLDER", tmp_path)
    now_s = int(time.time())
    dated = time.strftime("%H:%M:%S cannot bind", time.localtime(now_s))
    for name, text in (("shopd.log", dated), ("stderr", "no such user"), ("settings", "error_page 404")):
        (tmp_path / name).write_text(text)
    given = {"binfile": "/usr/bin/shopd", "errlogfile": str(tmp_path / "stderr"), "config": str(tmp_path / "settings")}
    environment = tuple((f"OCF_RESKEY_{name}", value) for name, value in given.items())
    outputs = FailedOutputs()
    outputs.on_run(now_s - 1, RunAgent(1, ("/heartbeat/anything", "start"), environment, resource="web"))
    outputs.on_exit(now_s + 1, AgentExited(1, 1, b"", b""))
    (output,) = read_outputs(outputs.last_failures({"web"}), [])
    assert output.logs == {str(tmp_path / "stderr"): ("no such user",), str(tmp_path / "shopd.log"): (dated,)}


def test_errors_that_an_agent_has_only_sent_to_syslog_are_shown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = """1.0 pgsql(db)[7]: INFO: PostgreSQL is down
1.1 pgsql(db)[8]: ERROR: touch: cannot touch '/tmp/gone/file'
1.2 pgsql(db2)[9]: ERROR: of another resource
1.3 pgsql(db)[10]: ERROR: Can't create it.
1.4 postgres[11]: shutting down"""
    (tmp_path / "journalctl").write_text(f"#!/bin/sh\n/bin/cat <<'END'\n{journal}\nEND\n")
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(service_logs, "JOURNAL_TIMEOUT_S", 60)
    monkeypatch.setattr(service_logs, "LOG_FOLDER", tmp_path)
    (output,) = read_outputs([FailedRun("db", "start", 1, ended_s=2, text="ocf-exit-reason:Can't create it.", agent="pgsql")], [])
    assert output.logs == {"the journal": ("shutting down",), "the agent's log": ("touch: cannot touch '/tmp/gone/file'",)}


@pytest.mark.parametrize(
    ("mount", "free_blocks", "free_inodes", "is_full"),
    [
        ("ext4 rw", 0, 50, True),
        ("xfs rw,noatime", 500_000, 0, True),
        ("ext4 rw", 500_000, 50, False),
        ("ext4 ro", 0, 50, False),
        ("nfs4 rw", 0, 50, False),
    ],
)
def test_full_local_disks_come_with_the_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mount: str, free_blocks: int, free_inodes: int, is_full: bool
) -> None:
    (tmp_path / "mounts").write_text(f"/dev/sdb /srv/my\\040data {mount} 0 0\n")
    monkeypatch.setattr("standfast.host.mount_table.MOUNTS_FILE", tmp_path / "mounts")
    sizes = os.statvfs_result((4096, 4096, 1_000_000, free_blocks, free_blocks, 100, free_inodes, free_inodes, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: sizes)
    (output,) = read_outputs([FailedRun("db", "start", 1, ended_s=2)], [])
    assert output.full_disks == (("/srv/my data",) if is_full else ())


def test_lines_of_a_log_that_does_not_pad_the_hour_stay_apart() -> None:
    lines = ["270110 07:02:09 starting", "2027-01-10  7:02:10 0 [Note] version", "2027-01-10  7:02:10 0 [ERROR] Aborting"]
    assert service_logs._last_lines_at({"07:02:09", "07:02:10"}, lines) == lines


def test_errors_from_long_before_the_last_good_monitor_do_not_come_with_a_failed_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service_logs, "LOG_FOLDER", tmp_path)
    now_s = int(time.time())
    old, new = (time.strftime("%H:%M:%S fatal", time.localtime(now_s - age_s)) for age_s in (40, 8))
    (tmp_path / "shop.log").write_text(f"{old}\n{new}\n")
    outputs = FailedOutputs()
    for number, (age_s, rc) in enumerate(((5, 0), (0, 7))):
        outputs.on_run(now_s - age_s, RunAgent(number, ("/heartbeat/shop", "monitor"), (), resource="web"))
        outputs.on_exit(now_s - age_s, AgentExited(number, rc, b"", b""))
    (output,) = read_outputs(outputs.last_failures({"web"}), [])
    assert output.logs == {str(tmp_path / "shop.log"): (new,)}
