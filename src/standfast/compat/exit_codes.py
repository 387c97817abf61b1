"""Pacemaker's exit codes, and its text for the results of operations (crm/common/results.h, services.h of 2.1.5)."""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_CODE_DESCRIPTIONS, OCF_CODE_DESCRIPTIONS, OP_STATUS_DESCRIPTIONS

_DESCRIPTION_BY_EXIT_CODE = EXIT_CODE_DESCRIPTIONS | {
    64: "Incorrect usage",
    65: "Invalid data given",
    66: "Input file not available",
    67: "User does not exist",
    68: "Host does not exist",
    69: "Necessary service unavailable",
    70: "Internal software bug",
    71: "Operating system error occurred",
    72: "System file not available",
    73: "Cannot create output file",
    74: "I/O error occurred",
    75: "Temporary failure, try again",
    76: "Protocol violated",
    77: "Insufficient privileges",
    78: "Invalid configuration",
    100: "Fatal error occurred, will not respawn",
    101: "System panic required",
    102: "Not connected",
    103: "Update was older than existing configuration",
    104: "Digest mismatch",
    105: "No such object",
    106: "Quorum required",
    107: "Operation not safe",
    108: "Requested item already exists",
    109: "Multiple items match request",
    110: "Requested item has expired",
    111: "Requested item is not yet in effect",
    112: "Could not determine status",
    113: "Not applicable under current conditions",
}
EXIT_NAMES = {
    0: "OK", 1: "ERROR", 2: "INVALID_PARAM", 3: "UNIMPLEMENT_FEATURE", 4: "INSUFFICIENT_PRIV", 5: "NOT_INSTALLED",
    6: "NOT_CONFIGURED", 7: "NOT_RUNNING", 8: "PROMOTED", 9: "FAILED_PROMOTED", 64: "USAGE", 65: "DATAERR", 66: "NOINPUT",
    67: "NOUSER", 68: "NOHOST", 69: "UNAVAILABLE", 70: "SOFTWARE", 71: "OSERR", 72: "OSFILE", 73: "CANTCREAT", 74: "IOERR",
    75: "TEMPFAIL", 76: "PROTOCOL", 77: "NOPERM", 78: "CONFIG", 100: "FATAL", 101: "PANIC", 102: "DISCONNECT", 103: "OLD",
    104: "DIGEST", 105: "NOSUCH", 106: "QUORUM", 107: "UNSAFE", 108: "EXISTS", 109: "MULTIPLE", 110: "EXPIRED",
    111: "NOT_YET_IN_EFFECT", 112: "INDETERMINATE", 113: "UNSATISFIED", 124: "TIMEOUT", 190: "DEGRADED",
    191: "DEGRADED_PROMOTED", 193: "NONE",
}  # fmt: skip
"""The names of the exit codes, without CRM_EX_."""


def exit_code_description(code: int) -> str:
    """Return the description of an exit code (Pacemaker: crm_exit_str)."""
    return _DESCRIPTION_BY_EXIT_CODE.get(code, "Unknown exit status")


def ocf_exit_code_text(rc: int) -> str:
    """Return the description of an OCF agent's exit code (Pacemaker: services_ocf_exitcode_str)."""
    return OCF_CODE_DESCRIPTIONS.get(rc, "unknown")


def exec_status_text(status: int) -> str:
    """Return the description of a history entry's op-status (Pacemaker: pcmk_exec_status_str)."""
    return OP_STATUS_DESCRIPTIONS.get(status, "UNKNOWN!")


def interval_text(interval_ms: int) -> str:
    """Format an interval as `10s`, `1.200s`, `500ms` or `2m30s` (Pacemaker: pcmk__readable_interval).

    As in Pacemaker, a unit is used only if the interval exceeds it, so one minute is `60s`.
    """
    text = ""
    for unit, name in ((86_400_000, "d"), (3_600_000, "h"), (60_000, "m")):
        if interval_ms > unit:
            text += f"{interval_ms // unit}{name}"
            interval_ms %= unit
    if interval_ms > 1000:
        seconds, rest = divmod(interval_ms, 1000)
        return f"{text}{seconds}.{rest:03d}s" if rest else f"{text}{seconds}s"
    if interval_ms > 0:
        return f"{text}{interval_ms}ms"
    return text or "0s"


def is_probe_failure_treated_as_stopped(task: str, interval_ms: int, rc: int, status: int) -> bool:
    """Return True for a failed probe that Pacemaker treats as "not running" rather than as a failure.

    An example is a probe whose agent is not installed (Pacemaker: pcmk_xe_mask_probe_failure).
    """
    return task == "monitor" and interval_ms == 0 and (rc in {2, 5} or status == 7)
