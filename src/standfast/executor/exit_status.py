"""Converts an agent's exit code, signal or failure to launch into a status, an OCF code and a reason."""

from __future__ import annotations

import signal
from dataclasses import replace

from standfast.base.agent_output import EXIT_REASON_PREFIX, reason_from_output
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import OCF_CODE_DESCRIPTIONS
from standfast.base.exit_reasons import ReasonCode
from standfast.base.fencing_configuration import fence_agent_complaint
from standfast.base.operations import AgentClass, AgentExited, NoExitCodeReason, OperationRequest, OpStatus, Rc
from standfast.base.report import Report
from standfast.executor.agent_metadata import printable_line

_RUNNING_EXIT_CODES = frozenset({Rc.OK, Rc.RUNNING_PROMOTED, Rc.DEGRADED, Rc.DEGRADED_PROMOTED})

_LSB_STATUS: dict[int, Rc] = {
    # An init script's `status` action has its own exit codes (LSB 5.0, 22.2), so they need this table.
    # The exit codes of its other actions match OCF's up to 7.
    0: Rc.OK,
    1: Rc.NOT_RUNNING,  # The service is dead, but its pid file exists.
    2: Rc.NOT_RUNNING,  # The service is dead, but its lock file exists.
    3: Rc.NOT_RUNNING,
    # The next two codes are Pacemaker's own (services_lsb.h), from the range that LSB reserves for applications.
    # LSB's code 4, "status unknown", is not listed and so becomes a generic error.
    150: Rc.NOT_INSTALLED,
    151: Rc.INSUFFICIENT_PRIV,
}


@dataclass(frozen=True, slots=True)
class Outcome:
    """The status and exit code of a finished resource operation. `reason` is one line of explanation, or "" if there is none.

    `was_launched` is False if the agent could not even be started, so that the operation has changed nothing.
    """

    status: OpStatus
    rc: int
    reason: str = ""
    reason_codes: tuple[ReasonCode, ...] = ()
    was_launched: bool = True


def describe_exit_code(rc: int) -> str:
    """Return the description of an OCF exit code as `crm_mon` 2.1.5 prints it, or "unknown"."""
    return OCF_CODE_DESCRIPTIONS.get(rc, "unknown")


def is_running_exit_code(rc: int) -> bool:
    """Return True if this monitor exit code means that the resource is running, possibly promoted or degraded."""
    return rc in _RUNNING_EXIT_CODES


def lsb_to_ocf_exit_code(action: str, rc: int) -> int:
    """Convert an init script's exit code to an OCF exit code. A non-standard code becomes a generic error."""
    if action in ("status", "monitor"):
        return _LSB_STATUS.get(rc, Rc.UNKNOWN_ERROR)
    if Rc.OK <= rc <= Rc.NOT_RUNNING:
        return rc
    return Rc.UNKNOWN_ERROR


def outcome_of_exit(standard: AgentClass, action: str, exited: AgentExited) -> Outcome:
    """Return the outcome of an agent process or systemd job that ended before its timeout."""
    if exited.rc is None:
        status, code = _FAULTS.get(exited.fault, (OpStatus.ERROR, Rc.UNKNOWN_ERROR))
        is_unusable = exited.fault in _FAULTS_OF_UNUSABLE_AGENT and standard is not AgentClass.SYSTEMD
        return Outcome(status, code, printable_line(exited.failure), was_launched=not is_unusable)
    if exited.rc < 0:
        return Outcome(
            OpStatus.ERROR, Rc.UNKNOWN_ERROR, f"Resource agent interrupted by {_signal_description(-exited.rc)} signal"
        )
    if standard is AgentClass.OCF:
        return Outcome(OpStatus.DONE, exited.rc, exit_reason(exited.stderr) or _output_as_reason(action, exited.rc, exited))
    if standard is AgentClass.SYSTEMD:
        return Outcome(OpStatus.DONE, exited.rc, printable_line(exited.failure))
    if standard is AgentClass.STONITH:
        return _outcome_of_fence_agent(exited)
    rc = lsb_to_ocf_exit_code(action, exited.rc)
    return Outcome(OpStatus.DONE, rc, _output_as_reason(action, rc, exited))


def _output_as_reason(action: str, rc: int, exited: AgentExited) -> str:
    """Return what a failed agent printed, for use when the agent gave no exit reason.

    Return "" if the exit code `rc` is not an error, but only means "running" or "not running". A start fails with the latter.
    """
    if is_running_exit_code(rc) or (rc == Rc.NOT_RUNNING and action != "start"):
        return ""
    printed = (exited.stderr.strip() or exited.stdout).decode(errors="replace")
    return reason_from_output([printable_line(line) for line in printed.splitlines()])


def _outcome_of_fence_agent(exited: AgentExited) -> Outcome:
    """Return the outcome of a fence agent's monitor action, for which any non-zero exit code is an error."""
    if exited.rc == 0:
        return Outcome(OpStatus.DONE, Rc.OK)
    reason = fence_agent_complaint(exited.stderr) or f"Fence agent exited with {exited.rc}"
    return Outcome(OpStatus.ERROR, Rc.UNKNOWN_ERROR, reason)


_FAULTS_OF_UNUSABLE_AGENT = (NoExitCodeReason.MISSING, NoExitCodeReason.NO_INTERPRETER, NoExitCodeReason.DENIED)
_FAULTS: dict[NoExitCodeReason, tuple[OpStatus, Rc]] = {
    NoExitCodeReason.MISSING: (OpStatus.NOT_INSTALLED, Rc.NOT_INSTALLED),
    NoExitCodeReason.NO_INTERPRETER: (OpStatus.NOT_INSTALLED, Rc.NOT_INSTALLED),
    NoExitCodeReason.DENIED: (OpStatus.ERROR, Rc.INSUFFICIENT_PRIV),
    NoExitCodeReason.TIMED_OUT: (OpStatus.TIMEOUT, Rc.UNKNOWN_ERROR),
    NoExitCodeReason.UNSUPPORTED: (OpStatus.ERROR, Rc.UNIMPLEMENT_FEATURE),
}


def outcome_of_refused_operation(report: Report) -> Outcome:
    """Return the outcome of an operation that was refused, before its agent ran, for an invalid name or value.

    Such an operation would fail on any other node too.
    """
    rc = Rc.UNIMPLEMENT_FEATURE if report.code == "executor.action" else Rc.NOT_CONFIGURED
    return Outcome(OpStatus.ERROR, rc, printable_line(report.as_one_line()), was_launched=False)


def _signal_description(signal_number: int) -> str:
    """Return strsignal's description of a signal, such as "Killed"."""
    try:
        return signal.strsignal(signal_number) or f"Unknown signal {signal_number}"
    except ValueError:
        return f"Unknown signal {signal_number}"


def exit_reason(stderr: bytes) -> str:
    """Return the text of the last `ocf-exit-reason:` line in an agent's stderr, or "" if there is none."""
    _, found, after = stderr.rpartition(EXIT_REASON_PREFIX.encode())
    if found:
        return printable_line(after.split(b"\n", 1)[0].decode(errors="replace"))
    return ""


LOG_TO_STDERR_ENV_VARIABLE = ("HA_DEBUGLOG", "/dev/stderr")
"""The environment variable and value that make an agent copy its log to stderr.

The Filesystem agent reports a write error (`dd said: ...`) only in its log.
"""

_WRITE_TEST_CHECK_LEVEL = ("OCF_CHECK_LEVEL", "20")
_DISK_FULL_MESSAGES = (b": No space left on device", b": Disk quota exceeded")
"""The strerror(3) messages for a full disk, as dd and mkdir print them under LC_ALL=C."""


def is_filesystem_write_test(request: OperationRequest) -> bool:
    """Return True if the request is a Filesystem monitor that writes a test file (OCF_CHECK_LEVEL=20)."""
    is_file_system = request.agent.parts == ("ocf", "heartbeat", "Filesystem")
    return is_file_system and request.action == "monitor" and _WRITE_TEST_CHECK_LEVEL in request.parameters


def degrade_if_disk_is_full(request: OperationRequest, outcome: Outcome, stderr: bytes) -> Outcome:
    """Change a Filesystem monitor's failure to "degraded" if the disk is merely full. Return any other outcome unchanged.

    With OCF_CHECK_LEVEL=20, the agent fails on a full disk just as on a broken one. A full disk is full on every host, so the
    resource would fail over until no host is left. A degraded resource stays where it is, and the status shows why.
    """
    if (outcome.status, outcome.rc) != (OpStatus.DONE, Rc.UNKNOWN_ERROR) or not is_filesystem_write_test(request):
        return outcome
    if not any(line.rstrip().endswith(_DISK_FULL_MESSAGES) for line in stderr.splitlines()):
        return outcome
    directory = dict(request.parameters).get("directory", "")
    reason = printable_line(f"{directory} is full: make room there. It stays here, for it is as full on any host")
    return replace(outcome, rc=Rc.DEGRADED, reason=reason)
