"""The shell's terminal I/O: results on stdout, messages on stderr, and questions. Colour needs a terminal and no NO_COLOR."""

from __future__ import annotations

import os
import re
import stat
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import TextIO

from standfast.base.quoting import escape_control_chars
from standfast.base.report import Refused, Report, Severity, error
from standfast.cli.terminal_guard import write_control_sequences

_SEVERITY_LABELS = {
    Severity.DEBUG: ("DEBUG", "2"),
    Severity.INFO: ("INFO", "32"),
    Severity.NOTICE: ("INFO", "32"),
    Severity.WARNING: ("WARNING", "33"),
    Severity.ERROR: ("ERROR", "31"),
    Severity.CRITICAL: ("ERROR", "31"),
}

GREEN, YELLOW, RED, CYAN, PLAIN = "\x1b[32m", "\x1b[33m", "\x1b[31m", "\x1b[36m", "\x1b[0m"

_CONFIG_KEYWORD_AND_ID_PATTERN = re.compile(r"^(\w+)( [^\s=]+(?=\s|$))?", re.MULTILINE)
_INDENTED_CONFIG_KEYWORD_PATTERN = re.compile(
    r"^(\t+)(params|meta|utilization|attributes|operations|op_params|op_meta|op \S+|rule|network|storage|primitive|select|to)\b",
    re.MULTILINE,
)
_STATE_COLOURS = (
    (RED, re.compile(r"\b(OFFLINE|UNCLEAN|FAILED|Timed Out|LOST|WITHOUT quorum|blocked)\b")),
    (YELLOW, re.compile(r"\b(standby|maintenance|unmanaged|pending|disabled|DISABLED|BLOCKED|Stopped|Starting|Stopping)\b")),
    (GREEN, re.compile(r"\b(Online|Started|Promoted|Unpromoted|with quorum)\b")),
)


class Output:
    """Writes to stdout and stderr, and asks the user questions. `is_interactive` is True if a user can answer at a terminal."""

    def __init__(
        self,
        out: TextIO | None = None,
        err: TextIO | None = None,
        *,
        is_interactive: bool | None = None,
        environment: Mapping[str, str] | None = None,
        read: Callable[[str], str] = input,
        display: str = "",
    ) -> None:
        """Set up the shell's output streams and decide whether to use colour.

        `display` is the value of `crm -D`: plain, color, color-always, or uppercase (which is treated as plain).
        """
        self.out = out if out is not None else sys.stdout
        self.err = err if err is not None else sys.stderr
        self.is_interactive = sys.stdin.isatty() and self.out.isatty() if is_interactive is None else is_interactive
        names = os.environ if environment is None else environment
        wants = display not in ("plain", "uppercase") and not names.get("NO_COLOR")
        self.has_colour = display == "color-always" or (wants and self.err.isatty())
        self.colours_answers = display == "color-always" or (wants and self.out.isatty())
        self._read = read

    def write(self, text: str) -> None:
        """Print a command's result on stdout, adding a final newline if it is missing."""
        if text:
            self.out.write(text if text.endswith("\n") else text + "\n")
            self.out.flush()

    def say(self, report: Report, command_name: str = "") -> None:
        """Print a report on stderr as one line that starts with its severity, such as `ERROR:`.

        An error also names the command `command_name`, such as `resource.move`.
        """
        label, colour = _SEVERITY_LABELS[report.severity]
        shown = f"\x1b[{colour}m{label}\x1b[0m" if self.has_colour else label
        where = f"{command_name}: " if command_name and report.severity in (Severity.ERROR, Severity.CRITICAL) else ""
        self.out.flush()
        write_control_sequences(self.err, shown)
        self.err.write(f": {where}{report.as_one_line()}\n")
        self.err.flush()

    def print_reports(self, reports: Iterable[Report], command_name: str = "") -> None:
        for report in reports:
            self.say(report, command_name)

    def info(self, text: str) -> None:
        self.say(Report("shell.info", Severity.INFO, text))

    def warn(self, text: str, remedy: str = "") -> None:
        self.say(Report("shell.warning", Severity.WARNING, text, "", remedy))

    def progress(self, text: str) -> None:
        self.err.write(text + "\n")
        self.err.flush()

    def ask(self, question: str) -> bool:
        """Ask a yes/no question. Return False if the user says no, or if there is no terminal or no answer."""
        return self.answer(question) is True

    def require_confirmation(
        self, question: str, subject: str, remedy: str, what: str = "there is no terminal to confirm this"
    ) -> bool:
        """Ask a question that guards data or a running service, and return True for yes.

        No terminal means no: raise Refused, with a `remedy` that names the flag. That includes output that goes into a pipe,
        where the user may never see what the question is about.
        """
        if not self.is_interactive:
            raise Refused(error(f"{subject}.not-agreed", what, "", remedy))
        return self.ask(question)

    def answer(self, question: str) -> bool | None:
        """Ask a yes/no question. Return None if there is no terminal or no valid answer."""
        if not self.is_interactive:
            return None
        for _ in range(5):
            try:
                answer = self._read(f"{escape_control_chars(question)} (y/n)? ").strip().lower()
            except EOFError:
                return None
            if answer in ("y", "yes", "n", "no"):
                return answer.startswith("y")
        return None


def unreadable_file_error(path: str, fault: OSError, remedy: str = "") -> Refused:
    return Refused(error("shell.file", f"{path} cannot be read", fault.strerror or str(fault), remedy))


def unwritable_file_error(path: str, fault: OSError, remedy: str = "") -> Refused:
    return Refused(error("shell.file", f"{path} cannot be written", fault.strerror or str(fault), remedy))


def write_file(name: str, text: str, *, is_secret: bool) -> None:
    """Write text to a file. If `is_secret` is set, remove world access, even from an existing file. Raise Refused on failure."""
    try:
        handle = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600 if is_secret else 0o666)
        with open(handle, "w", encoding="utf-8") as file:
            found = os.fstat(file.fileno())
            if is_secret and stat.S_ISREG(found.st_mode) and found.st_mode & 0o007:
                os.fchmod(file.fileno(), stat.S_IMODE(found.st_mode) & ~0o007)
            file.write(text)
    except OSError as fault:
        raise unwritable_file_error(name, fault) from fault


def coloured_configuration(text: str) -> str:
    """Return the output of `configure show` with its keywords and object names coloured."""
    named = _CONFIG_KEYWORD_AND_ID_PATTERN.sub(lambda found: f"{CYAN}{found[1]}{PLAIN}{GREEN}{found[2] or ''}{PLAIN}", text)
    return _INDENTED_CONFIG_KEYWORD_PATTERN.sub(lambda found: f"{found[1]}{CYAN}{found[2]}{PLAIN}", named)


def coloured_status(text: str) -> str:
    """Return status text with healthy states in green, transitional or disabled ones in yellow, and failures in red."""
    for colour, states in _STATE_COLOURS:
        text = states.sub(lambda found, colour=colour: f"{colour}{found[0]}{PLAIN}", text)  # type: ignore[misc]
    return text
