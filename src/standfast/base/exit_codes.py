"""Exit codes and their descriptions. The numbers are Pacemaker's (crm/common/results.h), plus the shell's 130 and 141.

This module is cheap to import. An exit code that only one command uses is defined in that command's module. Further
definitions are in compat/exit_codes.py.
"""

from __future__ import annotations

TYPE_CHECKING = False

if TYPE_CHECKING:
    from standfast.base.report import Refused


EXIT_ERROR = 1
EXIT_INVALID_PARAMETER = 2
EXIT_UNIMPLEMENTED = 3
EXIT_INSUFFICIENT_PRIVILEGES = 4
EXIT_NOT_INSTALLED = 5
EXIT_NOT_CONFIGURED = 6
EXIT_USAGE = 64
EXIT_DATA_ERROR = 65
EXIT_NO_INPUT = 66
EXIT_SYSTEM_FILE_ERROR = 72
EXIT_CANNOT_CREATE = 73
EXIT_IO = 74
EXIT_TEMPORARY_FAILURE = 75
EXIT_CONFIG = 78
EXIT_DISCONNECTED = 102
EXIT_OLD_VERSION = 103
EXIT_DIGEST_MISMATCH = 104
EXIT_NO_SUCH_OBJECT = 105
EXIT_UNSAFE = 107
EXIT_EXISTS = 108
EXIT_MULTIPLE_MATCHES = 109
EXIT_TIMEOUT = 124
EXIT_INTERRUPTED = 130
EXIT_BROKEN_PIPE = 141


EXIT_CODE_DESCRIPTIONS = {
    0: "OK",
    1: "Error occurred",
    2: "Invalid parameter",
    3: "Unimplemented",
    4: "Insufficient privileges",
    5: "Not installed",
    6: "Not configured",
    7: "Not running",
    8: "Promoted",
    9: "Failed in promoted role",
    124: "Timeout occurred",
    190: "Service is active but might fail soon",
    191: "Service is promoted but might fail soon",
    193: "No exit status available",
}
"""The description of each exit code, as in Pacemaker's crm_exit_str."""

OCF_CODE_DESCRIPTIONS = {
    0: "ok",
    1: "error",
    2: "invalid parameter",
    3: "unimplemented feature",
    4: "insufficient privileges",
    5: "not installed",
    6: "not configured",
    7: "not running",
    8: "promoted",
    9: "promoted (failed)",
    190: "OCF_DEGRADED",
    191: "promoted (degraded)",
}
"""The description of each OCF exit code, as in Pacemaker's services_ocf_exitcode_str."""

OP_STATUS_DESCRIPTIONS = {
    -1: "pending",
    0: "complete",
    1: "Cancelled",
    2: "Timed Out",
    3: "NOT SUPPORTED",
    4: "Error",
    5: "Hard error",
    6: "Fatal error",
    7: "Not installed",
    8: "Internal communication failure",
    9: "Cannot execute now",
    10: "No fence device",
    11: "CIB secrets unavailable",
}
"""The description of each `op-status` value of a history entry, as in Pacemaker's pcmk_exec_status_str."""


def refusal(code: str, what: str, why: str = "", remedy: str = "", *, exit_code: int = 1) -> Refused:
    """Return a Refused exception with a single error report."""
    from standfast.base.report import Refused, error

    return Refused(error(code, what, why, remedy), exit_code=exit_code)


def lazy_import_refused_exception() -> type[Refused]:
    """Import and return the exception class Refused, for use as `except lazy_import_refused_exception():`.

    Python evaluates that expression only when an exception is raised, so a command that succeeds skips the import.
    """
    from standfast.base.report import Refused

    return Refused
