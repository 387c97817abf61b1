"""Pacemaker's exit codes for refused changes and documents, and a helper that builds the exception."""

from __future__ import annotations

from enum import IntEnum

from standfast.base import exit_codes
from standfast.base.report import Refused, error


class CibExitCode(IntEnum):
    """Exit codes of the CIB tools (Pacemaker's `crm_exit_t`, as listed by `crm_error -X -l`)."""

    PRIVILEGES = exit_codes.EXIT_INSUFFICIENT_PRIVILEGES
    USAGE = exit_codes.EXIT_USAGE
    DATA = exit_codes.EXIT_DATA_ERROR
    TEMPORARY = exit_codes.EXIT_TEMPORARY_FAILURE
    CONFIG = exit_codes.EXIT_CONFIG
    OLD = exit_codes.EXIT_OLD_VERSION
    DIGEST = exit_codes.EXIT_DIGEST_MISMATCH
    NO_SUCH = exit_codes.EXIT_NO_SUCH_OBJECT
    EXISTS = exit_codes.EXIT_EXISTS


def refused(code: str, exit_code: CibExitCode, what: str, why: str = "", remedy: str = "", where: str = "") -> Refused:
    """Return a Refused exception with one error report, for the caller to raise."""
    return Refused(error(f"cib.{code}", what, why, remedy, where), exit_code=int(exit_code))
