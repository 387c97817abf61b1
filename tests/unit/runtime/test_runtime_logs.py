"""Log lines reach their targets in Corosync's form, and no target can stop the daemon."""

from __future__ import annotations

import asyncio
import os
import re
import socket
import statistics
import threading
import time
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.report import Severity, error, notice, warning
from standfast.config.cluster_config import LoggingConfig
from standfast.config.parse_corosync_conf import parse_config
from standfast.runtime.logs import QUEUED_LINES_MAX, LogOutput, SubsystemLogger, _sanitize_log_text

NOON_S = time.mktime((2026, 11, 2, 13, 52, 1, 0, 0, -1)) + 0.25
FRAME = "totem {{\nversion: 2\n}}\nnodelist {{\nnode {{\nring0_addr: 10.0.0.1\n}}\n}}\nlogging {{\n{}\n}}\n"


def config_of(*lines: str) -> LoggingConfig:
    return parse_config(FRAME.format("\n".join(lines))).logging


class LogRig:
    """A log with a file, a syslog socket and a stderr of its own."""

    def __init__(self, tmp_path: Path, *lines: str) -> None:
        self.file = tmp_path / "logs" / "corosync.log"
        self.err_path = tmp_path / "stderr"
        self.err_fd = os.open(self.err_path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self.syslog = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.syslog.bind(str(tmp_path / "log.sock"))
        self.syslog.settimeout(5)
        config = config_of(f"logfile: {self.file}", *lines)
        self.output = LogOutput(
            config, host="test-node-1", syslog_path=str(tmp_path / "log.sock"), stderr_fd=self.err_fd, clock=lambda: NOON_S
        )
        self.log = SubsystemLogger(config, "MAIN", self.output)

    def done(self) -> str:
        """Close all log targets, and return the text that was written to stderr."""
        assert self.output.flush()
        self.output.close()
        self.syslog.close()
        os.close(self.err_fd)
        return self.err_path.read_text()


def masked(text: str) -> str:
    return re.sub(rf"\[{os.getpid()}\]", "[PID]", text)


def test_report_is_written_to_stderr_file_and_syslog_in_corosyncs_formats(tmp_path: Path) -> None:
    rig = LogRig(tmp_path, "to_logfile: yes", "timestamp: on")
    rig.log.report(notice("main.ready", "ready", why="all is well"))
    syslog = rig.syslog.recv(1000).decode()
    assert rig.done() == "Nov 02 13:52:01 notice  [MAIN  ] ready: all is well [main.ready]\n"
    assert (
        masked(rig.file.read_text())
        == "Nov 02 13:52:01 [PID] test-node-1 corosync notice  [MAIN  ] ready: all is well [main.ready]\n"
    )
    assert masked(syslog) == "<29>Nov  2 13:52:01 corosync[PID]:  [MAIN  ] ready: all is well [main.ready]"


def test_journal_gets_the_code_as_a_field_and_each_line_once(tmp_path: Path) -> None:
    (tmp_path / "journal").mkdir()
    (tmp_path / "log").symlink_to("journal/dev-log")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as native, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
        native.bind(str(tmp_path / "journal/socket"))
        syslog.bind(str(tmp_path / "journal/dev-log"))
        config = config_of("to_stderr: no")
        output = LogOutput(config, syslog_path=str(tmp_path / "log"), journal_path=str(tmp_path / "journal/socket"))
        SubsystemLogger(config, "CRM", output).report(warning("ip.lost", "gone\nPRIORITY=0"))
        output.close()
        assert native.recv(1000, socket.MSG_DONTWAIT).decode().splitlines() == [
            "MESSAGE=[CRM   ] gone\\nPRIORITY=0 [ip.lost]",
            *("PRIORITY=4", "SYSLOG_FACILITY=3", "SYSLOG_IDENTIFIER=corosync", "STANDFAST_CODE=ip.lost"),
        ]
        with pytest.raises(BlockingIOError):
            syslog.recv(1000, socket.MSG_DONTWAIT)


def test_log_line_is_written_later_if_the_writer_thread_cannot_be_started(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig = LogRig(tmp_path, "to_logfile: yes")
    with monkeypatch.context() as full:
        full.setattr(threading.Thread, "start", Mock(side_effect=RuntimeError("can't start new thread")))
        rig.log.report(notice("", "first"))
    rig.log.report(notice("", "second"))
    rig.done()
    assert [line.rpartition(" ")[2] for line in rig.file.read_text().split("\n")[:2]] == ["first", "second"]


def test_log_line_is_not_duplicated_in_the_systemd_journal(tmp_path: Path) -> None:
    """Under systemd, both stderr and syslog go to the journal. So stderr gets a line only if syslog does not accept it."""
    rig = LogRig(tmp_path, "timestamp: off")
    status = os.fstat(rig.err_fd)
    output = LogOutput(
        rig.output.config,
        syslog_path=str(tmp_path / "log.sock"),
        stderr_fd=rig.err_fd,
        journal_path=str(tmp_path / "no-journal"),
        journal=f"{status.st_dev}:{status.st_ino}",
        clock=lambda: NOON_S,
    )
    log = SubsystemLogger(output.config, "MAIN", output)
    log.report(notice("", "once"))
    assert output.flush()
    assert rig.syslog.recv(1000).endswith(b"once")
    rig.syslog.close()
    log.report(notice("", "without syslog"))
    assert output.flush()
    output.close()
    told = rig.done()
    assert "once" not in told
    assert "notice  [MAIN  ] without syslog\n" in told


@pytest.mark.parametrize(("word", "stamp"), [("on", "Nov 02 13:52:01 "), ("hires", "Nov 02 13:52:01.250 "), ("off", "")])
def test_timestamp_setting_controls_the_log_line_prefix(tmp_path: Path, word: str, stamp: str) -> None:
    rig = LogRig(tmp_path, f"timestamp: {word}", "to_syslog: no")
    rig.log.report(error("", "broken"))
    assert rig.done() == f"{stamp}error   [MAIN  ] broken\n"


def test_logging_settings_apply_per_destination_and_per_subsystem(tmp_path: Path) -> None:
    rig = LogRig(
        tmp_path,
        "to_logfile: yes",
        "timestamp: off",
        "logfile_priority: warning",
        "syslog_priority: err",
        "syslog_facility: local3",
        "to_stderr: no",
        "logger_subsys {\nsubsys: TOTEM\ndebug: on\nto_syslog: no\n}",
        "logger_subsys {\nsubsys: QUORUM\ndebug: trace\nto_syslog: no\n}",
    )
    rig.log.debug("unheard")
    rig.log.report(notice("", "too quiet"))
    rig.log.report(warning("", "to the file"))
    rig.log.report(error("", "to both"))
    totem, quorum = (SubsystemLogger(rig.output.config, name, rig.output) for name in ("totem", "quorum"))
    totem.debug("totem's debug")
    totem.trace("unheard")
    quorum.trace("quorum's trace")
    assert rig.syslog.recv(1000).startswith(b"<155>")  # local3 (19) x 8 + err
    assert rig.done() == ""
    lines = masked(rig.file.read_text()).replace("[PID] test-node-1 corosync ", "").splitlines()
    assert lines == [
        "warning [MAIN  ] to the file",
        "error   [MAIN  ] to both",
        "debug   [TOTEM ] totem's debug",
        "trace   [QUORUM] quorum's trace",
    ]


def test_log_file_that_cannot_be_created_is_reported_once(tmp_path: Path) -> None:
    rig = LogRig(tmp_path, "to_logfile: yes", "timestamp: off", "to_syslog: no", f"logfile: {tmp_path}/none/such/file")
    for _ in range(3):
        rig.log.report(notice("", "hello"))
    said = rig.done().splitlines()
    assert said.count("notice  [MAIN  ] hello") == 3
    why = "No such file or directory; the daemon keeps running"
    assert [line for line in said if "cannot write" in line] == [
        f"error   [LOG   ] cannot write to the log file {tmp_path}/none/such/file: {why}"
    ]


def test_log_is_not_written_if_the_log_file_is_a_symbolic_link_or_a_pipe(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_text("mine\n")
    (tmp_path / "link").symlink_to(victim)
    os.mkfifo(tmp_path / "pipe")
    for name in ("link", "pipe"):
        rig = LogRig(_folder(tmp_path, name), "to_logfile: yes", "to_syslog: no", f"logfile: {tmp_path}/{name}")
        rig.log.report(notice("", "hello"))
        assert "cannot write to the log file" in rig.done()
    assert victim.read_text() == "mine\n"


def _folder(tmp_path: Path, name: str) -> Path:
    folder = tmp_path / f"rig-{name}"
    folder.mkdir()
    return folder


def test_number_of_lines_lost_to_a_full_disk_is_logged_once_there_is_space_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig = LogRig(tmp_path, "to_logfile: yes", "timestamp: off", "to_syslog: no", "to_stderr: no")
    rig.log.report(notice("", "one"))
    assert rig.output.flush()
    real, full = os.write, [True]

    def write(fd: int, data: bytes) -> int:
        if full[0] and fd != rig.err_fd:
            raise OSError(28, "No space left on device")
        return real(fd, data)

    monkeypatch.setattr(os, "write", write)
    for _ in range(5):
        rig.log.report(notice("", "unseen"))
    assert rig.output.flush()
    full[0] = False
    rig.log.report(notice("", "two"))
    said = rig.done()
    assert said.count("No space left on device") == 1
    assert masked(rig.file.read_text()) == (
        "[PID] test-node-1 corosync notice  [MAIN  ] one\n"
        "--- 5 lines were lost here: the file could not be written\n"
        "[PID] test-node-1 corosync notice  [MAIN  ] two\n"
    )


@pytest.mark.timed
def test_hung_log_disk_blocks_no_caller_and_the_queue_stays_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rig = LogRig(tmp_path, "to_logfile: yes", "timestamp: off", "to_syslog: no", "to_stderr: no")
    hang, real = threading.Event(), os.write

    def write(fd: int, data: bytes) -> int:
        hang.wait(30)
        return real(fd, data)

    monkeypatch.setattr(os, "write", write)
    begin = time.monotonic()
    for number in range(QUEUED_LINES_MAX + 100):
        rig.log.report(notice("", f"line {number}"))
    assert time.monotonic() - begin < 10
    assert not rig.output.flush(0.05)
    hang.set()
    rig.done()
    lines = rig.file.read_text().splitlines()
    lost = re.search(r"\[LOG   \] (\d+) lines were lost", rig.file.read_text())
    assert lost
    assert len(lines) - 1 + int(lost[1]) == QUEUED_LINES_MAX + 100


@pytest.mark.timed
@pytest.mark.slow
def test_a_flood_of_lines_to_a_slow_disk_delays_no_timer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The daemon has a 5 ms timer, and logs 100 lines on each tick. The disk takes 20 ms for each line."""
    rig = LogRig(tmp_path, "to_logfile: yes", "debug: on", "to_syslog: no", "to_stderr: no")
    real, is_slow = os.write, [True]

    def write(fd: int, data: bytes) -> int:
        if is_slow[0] and fd != rig.err_fd:
            time.sleep(0.02)
        return real(fd, data)

    async def renew() -> list[float]:
        loop, late_s = asyncio.get_running_loop(), []
        for _ in range(100):
            due_s = loop.time() + 0.005
            await asyncio.sleep(0.005)
            late_s.append(loop.time() - due_s)
            for number in range(100):
                rig.log.debug(f"line {number}")
        return late_s

    monkeypatch.setattr(os, "write", write)
    late_s = asyncio.run(renew())
    is_slow[0] = False
    rig.done()
    assert statistics.median(late_s) < 0.02, "as long as a single line takes"
    assert "lines were lost" in rig.file.read_text()


def test_missing_syslog_daemon_is_reported_once_and_reconnected_later(tmp_path: Path) -> None:
    rig = LogRig(tmp_path, "timestamp: off", "to_stderr: no")
    rig.syslog.close()
    os.unlink(tmp_path / "log.sock")
    now = [NOON_S]
    rig.output.clock = lambda: now[0]
    for _ in range(3):
        rig.log.report(notice("", "hello"))
    assert rig.output.flush()
    rig.syslog = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    rig.syslog.bind(str(tmp_path / "log.sock"))
    rig.syslog.settimeout(5)
    now[0] += 2
    rig.log.report(notice("", "again"))
    assert b"again" in rig.syslog.recv(1000)
    assert rig.done().count("cannot write to the syslog") == 1


def test_the_first_line_after_a_restart_of_the_syslog_daemon_arrives(tmp_path: Path) -> None:
    rig = LogRig(tmp_path, "timestamp: off")
    rig.log.report(notice("", "before"))
    assert b"before" in rig.syslog.recv(1000)
    rig.syslog.close()
    os.unlink(tmp_path / "log.sock")
    rig.syslog = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    rig.syslog.bind(str(tmp_path / "log.sock"))
    rig.syslog.settimeout(5)
    rig.log.report(notice("", "after"))
    assert b"after" in rig.syslog.recv(1000)
    assert "cannot write" not in rig.done()


def test_reopen_after_logrotate_writes_to_the_new_file(tmp_path: Path) -> None:
    rig = LogRig(tmp_path, "to_logfile: yes", "timestamp: off", "to_syslog: no", "to_stderr: no")
    rig.log.report(notice("", "old"))
    assert rig.output.flush()
    rig.file.rename(tmp_path / "rotated")
    rig.log.reopen()
    rig.log.report(notice("", "new"))
    rig.done()
    assert "new" in rig.file.read_text()
    assert "new" not in (tmp_path / "rotated").read_text()


def test_each_severity_is_logged_with_its_level_name(tmp_path: Path) -> None:
    from standfast.base.report import Report

    rig = LogRig(tmp_path, "timestamp: off", "to_syslog: no", "debug: on")
    for severity in Severity:
        rig.log.report(Report("", severity, "x"))
    assert [line.split()[0] for line in rig.done().splitlines()] == ["debug", "info", "notice", "warning", "error", "crit"]


@given(st.text())
def test_any_log_text_is_sanitized_to_one_printable_line(text: str) -> None:
    clean = _sanitize_log_text(text)
    assert clean.isprintable()
    assert "\n" not in clean


def test_newlines_and_escapes_in_agent_output_cannot_forge_a_log_line() -> None:
    assert _sanitize_log_text("ok\nNov 22 13:52:01 [1] host corosync notice") == "ok\\nNov 22 13:52:01 [1] host corosync notice"
    assert _sanitize_log_text("\x1b[2J") == "\\x1b[2J"
