"""Logs to a file, syslog and stderr in Corosync's line formats, as configured in the `logging { }` section.

Logging never stops or delays a daemon. A write to a full or hung disk can block, so lines pass through a queue of at most
QUEUED_LINES_MAX lines to one writer thread. Lost lines are counted and reported when writing works again. A failing target is
reported once on stderr. Syslog messages go to the local /dev/log (RFC 3164), never to the network.

    Nov 22 13:52:01 [1234] test-node-1 corosync notice  [MAIN  ] text [code]    file (libqb's "%t [%P] %H %N %7p [%6g] %b")
    Nov 22 13:52:01 notice  [MAIN  ] text [code]                                stderr
    <29>Nov 22 13:52:01 corosync[1234]:  [MAIN  ] text [code]                   syslog

If syslog or stderr leads to systemd's journal, the line is sent in the journal's own protocol instead, so that the report's
code also becomes the field STANDFAST_CODE (https://systemd.io/JOURNAL_NATIVE_PROTOCOL/).
"""

from __future__ import annotations

import contextlib
import os
import socket
import stat
import threading
import time
from collections import deque
from collections.abc import Callable

from standfast.base.dataclass import dataclass
from standfast.base.report import Report, Severity
from standfast.compat.date_text import MONTHS
from standfast.config.cluster_config import LoggingConfig, LogTarget
from standfast.runtime.local_host import inherit_main_thread_priority

QUEUED_LINES_MAX = 4096
TEXT_CHARS_MAX = 4096
SYSLOG_RETRY_INTERVAL_S = 1.0
JOURNAL_SOCKET = "/run/systemd/journal/socket"

_TRACE_LEVEL = 8
_DEBUG_LEVEL = 7
_LEVEL_BY_NAME = {
    "emerg": 0,
    "alert": 1,
    "crit": 2,
    "err": 3,
    "error": 3,
    "warning": 4,
    "notice": 5,
    "info": 6,
    "debug": _DEBUG_LEVEL,
}
_LEVEL_NAMES = ("emerg", "alert", "crit", "error", "warning", "notice", "info", "debug", "trace")
_LEVEL_BY_SEVERITY = {
    Severity.CRITICAL: 2,
    Severity.ERROR: 3,
    Severity.WARNING: 4,
    Severity.NOTICE: 5,
    Severity.INFO: 6,
    Severity.DEBUG: _DEBUG_LEVEL,
}
_NAMED_FACILITIES = ("kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp")
_FACILITY_NUMBER_BY_NAME = {name: number for number, name in enumerate(_NAMED_FACILITIES)} | {
    f"local{n}": 16 + n for n in range(8)
}


@dataclass(frozen=True, slots=True)
class _Line:
    """A queued log line. `at_s` is wall-clock time, and `level` is the syslog level (8 means trace)."""

    at_s: float
    level: int
    subsystem: str
    text: str
    code: str = ""

    @property
    def message(self) -> str:
        return f"[{self.subsystem[:6]:<6}] {self.text}" + (f" [{self.code}]" if self.code else "")

    def __str__(self) -> str:
        return f"{_LEVEL_NAMES[self.level]:<7} {self.message}\n"


class LogOutput:
    """A process's log targets and the thread that writes to them. The loggers of all subsystems share one LogOutput."""

    def __init__(
        self,
        config: LoggingConfig,
        name: str = "corosync",
        *,
        host: str = "",
        syslog_path: str = "/dev/log",
        journal_path: str = JOURNAL_SOCKET,
        stderr_fd: int = 2,
        journal: str = os.environ.get("JOURNAL_STREAM", ""),
        clock: Callable[[], float] = time.time,
    ) -> None:
        """Set up the log destinations. `name` is the daemon's name in each line, and `clock` returns wall-clock seconds.

        `journal` identifies the stream that leads to systemd's journal, in the format of $JOURNAL_STREAM (systemd.exec(5)).
        """
        self.config = config
        self.name = name
        self.host = host or os.uname().nodename.partition(".")[0]
        self.clock = clock
        self._stderr_fd = stderr_fd
        self._is_stderr_journal = bool(journal) and journal == _device_and_inode(stderr_fd)
        self._syslog = _LogSocket(syslog_path)
        self._journal = _LogSocket(journal_path)
        self._is_syslog_journal = os.path.dirname(os.path.realpath(syslog_path)) == os.path.dirname(journal_path)
        self._files: dict[str, _LogFile] = {}
        self._failing_targets: set[str] = set()
        self._lines: deque[_Line] = deque()
        self._lost = 0
        self._wake = threading.Condition()
        self._busy = False
        self._closing = False
        self._reopen = False
        self._thread: threading.Thread | None = None

    def put(self, level: int, subsystem: str, text: str, code: str = "") -> None:
        """Queue a line if any target logs its level. Never block or raise: if the queue is full, count the line as lost."""
        target = self.config.target_for(subsystem, self.name)
        if level > max(_max_levels_per_destination(target)):
            return
        with self._wake:
            if self._closing:
                return
            if len(self._lines) >= QUEUED_LINES_MAX:
                self._lost += 1
                return
            self._lines.append(_Line(self.clock(), level, subsystem, _sanitize_log_text(text), _sanitize_log_text(code)))
            self.start_writer_thread()
            self._wake.notify()

    def start_writer_thread(self) -> None:
        """Start the thread unless it runs. This waits until a thread of normal priority gets a processor, which can take long."""
        with self._wake:
            if self._thread is None:
                thread = threading.Thread(target=self._run_writer_thread, name="log", daemon=True)
                # If the writer thread cannot be started now, the next log call tries again.
                with contextlib.suppress(RuntimeError):
                    thread.start()
                    self._thread = thread

    def reopen(self) -> None:
        """Reopen the log files before the next line is written. Used for SIGHUP, `corosync-cfgtool -L` and logrotate."""
        with self._wake:
            self._reopen = True

    def flush(self, timeout_s: float = 5.0) -> bool:
        """Wait until all queued lines have been written. Return False if that takes longer than `timeout_s`."""
        with self._wake:
            return self._wake.wait_for(lambda: not self._lines and not self._busy, timeout_s)

    def close(self, timeout_s: float = 2.0) -> None:
        """Flush and stop accepting lines. Wait at most `timeout_s`, so that a hung disk cannot keep the process from exiting."""
        is_flushed = self.flush(timeout_s)
        with self._wake:
            self._closing = True
            self._wake.notify_all()
        if self._thread is not None and is_flushed:
            self._thread.join(timeout_s)
            self._syslog.close()
            self._journal.close()
            for file in self._files.values():
                file.close()

    def _run_writer_thread(self) -> None:
        inherit_main_thread_priority()
        while True:
            with self._wake:
                self._busy = False
                self._wake.notify_all()
                self._wake.wait_for(lambda: bool(self._lines) or self._closing)
                if not self._lines:
                    return
                self._busy = True
                line, lost, reopen = self._lines.popleft(), self._lost, self._reopen
                self._lost, self._reopen = 0, False
            if reopen:
                for file in self._files.values():
                    file.close()
            if lost:
                text = f"{lost} lines were lost: they came faster than they could be written"
                self._write(_Line(line.at_s, 4, "LOG", text))
            self._write(line)

    def _write(self, line: _Line) -> None:
        target = self.config.target_for(line.subsystem, self.name)
        to_file, to_syslog, to_stderr = _max_levels_per_destination(target)
        is_for_syslog = target.to_syslog and line.level <= to_syslog
        is_for_stderr = target.to_stderr and line.level <= to_stderr
        is_in_journal = False
        if (is_for_syslog and self._is_syslog_journal) or (is_for_stderr and self._is_stderr_journal):
            is_in_journal = not self._journal.write(self._journal_entry(line, target), self.clock())
        if is_for_syslog and not (is_in_journal and self._is_syslog_journal):
            fault = self._syslog.write(self._syslog_line(line, target), self.clock())
            self._report_target_error(f"syslog {self._syslog.path}", fault)
            is_in_journal = is_in_journal or not fault
        # Under systemd, syslog and stderr both end up in the journal, so do not write the same line to both.
        if is_for_stderr and not (is_in_journal and self._is_stderr_journal):
            self._to_stderr(line)
        if target.to_logfile and target.logfile and line.level <= to_file:
            file = self._files.setdefault(target.logfile, _LogFile(target.logfile))
            text = f"{self._timestamp(line)}[{os.getpid()}] {self.host} {self.name} {line}"
            self._report_target_error(f"log file {target.logfile}", file.write(text.encode(errors="replace")))

    def _report_target_error(self, log_target: str, fault: str) -> None:
        """Report on stderr that a log destination cannot be written, but only once until it has worked again.

        `fault` is the error message of the last write, or "" if that write succeeded.
        """
        if not fault:
            self._failing_targets.discard(log_target)
        elif log_target not in self._failing_targets:
            self._failing_targets.add(log_target)
            self._to_stderr(_Line(self.clock(), 3, "LOG", f"cannot write to the {log_target}: {fault}; the daemon keeps running"))

    def _to_stderr(self, line: _Line) -> None:
        with contextlib.suppress(OSError):  # There is nowhere left to report a failure of stderr.
            os.write(self._stderr_fd, f"{self._timestamp(line)}{line}".encode(errors="replace"))

    def _syslog_line(self, line: _Line, target: LogTarget) -> bytes:
        number = _FACILITY_NUMBER_BY_NAME[target.syslog_facility] * 8 + min(line.level, _DEBUG_LEVEL)
        when = time.localtime(line.at_s)
        # RFC 3164 4.1.2 pads a day below 10 with a space.
        stamp = f"{MONTHS[when.tm_mon - 1]} {when.tm_mday:2d} {when.tm_hour:02d}:{when.tm_min:02d}:{when.tm_sec:02d}"
        return f"<{number}>{stamp} {self.name}[{os.getpid()}]:  {line.message}".encode(errors="replace")

    def _journal_entry(self, line: _Line, target: LogTarget) -> bytes:
        fields = {
            "MESSAGE": line.message,
            "PRIORITY": str(min(line.level, _DEBUG_LEVEL)),
            "SYSLOG_FACILITY": str(_FACILITY_NUMBER_BY_NAME[target.syslog_facility]),
            "SYSLOG_IDENTIFIER": self.name,
            "STANDFAST_CODE": line.code,
        }
        # A sanitized line has no line break, so the protocol's binary form of a field is never needed.
        return "".join(f"{name}={value}\n" for name, value in fields.items() if value).encode(errors="replace")

    def _timestamp(self, line: _Line) -> str:
        if self.config.timestamp == "off":
            return ""
        when = time.localtime(line.at_s)
        text = f"{MONTHS[when.tm_mon - 1]} {when.tm_mday:02d} {when.tm_hour:02d}:{when.tm_min:02d}:{when.tm_sec:02d}"
        return text + (f".{int(line.at_s * 1000) % 1000:03d} " if self.config.timestamp == "hires" else " ")


class SubsystemLogger:
    """The logger of one subsystem, such as MAIN or TOTEM."""

    def __init__(self, config: LoggingConfig, subsystem: str, output: LogOutput | None = None, *, name: str = "corosync") -> None:
        """Create a logger. `subsystem` is a name as used in logger_subsys, such as MAIN, TOTEM or QUORUM."""
        self.subsystem = subsystem.upper()
        self.output = output or LogOutput(config, name)

    def report(self, report: Report) -> None:
        """Log a report at the level of its severity."""
        self.output.put(_LEVEL_BY_SEVERITY[report.severity], self.subsystem, report.as_one_line(), report.code)

    def debug(self, text: str) -> None:
        self.output.put(_DEBUG_LEVEL, self.subsystem, text)

    def trace(self, text: str) -> None:
        self.output.put(_TRACE_LEVEL, self.subsystem, text)

    def reconfigure(self, config: LoggingConfig) -> None:
        """Apply a reloaded `logging { }` section to all subsystems."""
        self.output.config = config
        self.output.reopen()

    def reopen(self) -> None:
        self.output.reopen()

    def close(self) -> None:
        self.output.close()


def _device_and_inode(fd: int) -> str:
    try:
        status = os.fstat(fd)
    except OSError:  # The descriptor is not open, as when the daemon was started without stderr.
        return ""
    return f"{status.st_dev}:{status.st_ino}"


class _LogFile:
    """A log file that is opened on first use, and reopened after each failure."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._fd = -1
        self._lost = 0

    def write(self, line: bytes) -> str:
        """Append a line. Return "" on success, or the reason for the failure."""
        try:
            if self._fd < 0:
                self._fd = _open_log_file(self.path)
            if self._lost:
                line = f"--- {self._lost} lines were lost here: the file could not be written\n".encode() + line
            os.write(self._fd, line)
        except OSError as fault:
            self._lost += 1
            self.close()
            return fault.strerror or str(fault)
        self._lost = 0
        return ""

    def close(self) -> None:
        """Close the file. The next write reopens it."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


def _open_log_file(path: str) -> int:
    """Open a log file for appending, and create its directory if needed. Refuse symbolic links, pipes and other special files."""
    flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK
    try:
        fd = os.open(path, flags, 0o640)
    except FileNotFoundError:
        os.mkdir(os.path.dirname(path), 0o755)
        fd = os.open(path, flags, 0o640)
    if not stat.S_ISREG(os.fstat(fd).st_mode):
        os.close(fd)
        raise OSError(0, "it is not a regular file")
    return fd


class _LogSocket:
    """The datagram socket to the local syslog daemon, or to the journal."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._socket: socket.socket | None = None
        self._retry_s = float("-inf")

    def write(self, line: bytes, now_s: float) -> str:
        """Send a line without blocking. Return "" on success, or the reason for the failure."""
        if self._socket is not None:
            with contextlib.suppress(OSError):
                return self._send(self._socket, line)
            # The syslog daemon has probably restarted with a new socket at the same path. Reconnect and send the line there.
            self.close()
        elif abs(now_s - self._retry_s) < SYSLOG_RETRY_INTERVAL_S:
            return "it does not answer"
        self._retry_s = now_s
        try:
            self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            self._socket.settimeout(0)
            self._socket.connect(self.path)
            return self._send(self._socket, line)
        except OSError as fault:
            self.close()
            return fault.strerror or str(fault)

    @staticmethod
    def _send(connected: socket.socket, line: bytes) -> str:
        """Send a line, and return "" or why it was dropped. Raise OSError if the syslog daemon has gone."""
        try:
            connected.send(line)
        except BlockingIOError:
            return "its queue is full"
        return ""

    def close(self) -> None:
        """Close the socket. A later write reconnects."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _max_levels_per_destination(target: LogTarget) -> tuple[int, int, int]:
    """Return the most verbose log level that each destination accepts, as (log file, syslog, stderr).

    As in Corosync's logsys.c, the `debug` setting overrides the configured priorities, and stderr uses the log file's priority.
    """
    if target.debug != "off":
        level = _TRACE_LEVEL if target.debug == "trace" else _DEBUG_LEVEL
        return level, level, level
    to_file = _LEVEL_BY_NAME[target.logfile_priority]
    return to_file, _LEVEL_BY_NAME[target.syslog_priority], to_file


def _sanitize_log_text(text: str) -> str:
    """Truncate a log message and escape its control characters.

    Otherwise a peer or an agent could forge log lines, or control the reader's terminal.
    """
    short = text if len(text) <= TEXT_CHARS_MAX else text[:TEXT_CHARS_MAX] + "..."
    if short.isprintable():
        return short
    return "".join(char if char.isprintable() else "\\n" if char == "\n" else f"\\x{ord(char):02x}" for char in short)
