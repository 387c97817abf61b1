"""Runs a program for a readiness test, and turns its output into a reason that other nodes may see."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from standfast.base.agent_output import EXIT_REASON_PREFIX, reason_from_output
from standfast.base.exit_codes import EXIT_NOT_INSTALLED, EXIT_TIMEOUT
from standfast.base.secret_values import masked_text, secret_values_in
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import Problem, ProblemCode
from standfast.host import secret_files, system_calls
from standfast.host.script_interpreter import with_default_shell

OUTPUT_BYTES_MAX = 256 * 1024
FAILURE_REASON_CHARS_MAX = 160
_LOG_LINE_PREFIX_PATTERN = re.compile(r"^.*?\b(ERROR|WARNING|INFO): +|\d{4}/\d\d/\d\d \d\d:\d\d:\d\d |\d+#\d+: ")
"""Matches the log level, time stamp and process id in a test's output.

These parts are removed, so that the same failure always yields the same report.
"""


class ProgramResult(NamedTuple):
    """A program's exit code, or EXIT_TIMEOUT, and its output on stdout and stderr."""

    rc: int
    text: str


def unfinished(text: str) -> Problem:
    """Return the problem of a test that has neither passed nor failed."""
    return Problem(ProblemCode.UNFINISHED, text, "crm cluster readiness")


def failure_reason(output: ProgramResult, resource: ResourceUnderTest, parameters: Mapping[str, str]) -> str:
    """Return why a test failed: its exit reason, or otherwise its output, on one line and without the values of secrets."""
    stored = [value for name, value in parameters.items() if resource.parameters.get(name) == secret_files.CIB_PLACEHOLDER]
    text = masked_text(output.text, [*secret_values_in(parameters.items()), *stored])
    lines = [line.strip() for line in text.splitlines() if line.strip() and "-h' for usage" not in line]
    stated = [line.removeprefix(EXIT_REASON_PREFIX) for line in lines if line.startswith(EXIT_REASON_PREFIX)]
    plain = (_LOG_LINE_PREFIX_PATTERN.sub("", line) for line in stated[-1:] or lines or [f"exit code {output.rc}"])
    shown = ["".join(filter(str.isprintable, line))[:FAILURE_REASON_CHARS_MAX].rstrip(".") for line in plain]
    return shown[0] if len(set(shown)) == 1 else reason_from_output(shown)


def run_program(argv: Sequence[str], environment: Mapping[str, str], timeout_s: float, stdin: bytes = b"") -> ProgramResult:
    """Run a program, and return its exit code and output.

    Any process that the program leaves behind is killed, even if the calling process is terminated.
    """
    with (
        os.fdopen(system_calls.memfd_create("input"), "w+b") as given,
        os.fdopen(system_calls.memfd_create("output"), "w+b") as output,
    ):
        # Write stdin before the program starts, because a fence agent that reads no action defaults to "reboot".
        given.write(stdin)
        given.seek(0)
        try:
            process = subprocess.Popen(
                with_default_shell(argv),
                stdin=given,
                stdout=output,
                stderr=output,
                env=environment,
                cwd="/",
                start_new_session=True,
            )
        except OSError as fault:
            return ProgramResult(EXIT_NOT_INSTALLED, f"{EXIT_REASON_PREFIX}{argv[0]}: {fault.strerror}")
        try:
            process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            return ProgramResult(EXIT_TIMEOUT, f"no answer within {timeout_s:g} s")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        output.seek(max(0, output.seek(0, os.SEEK_END) - OUTPUT_BYTES_MAX))
        return ProgramResult(process.returncode, output.read().decode(errors="replace"))
