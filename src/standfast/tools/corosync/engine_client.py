"""Helpers for the corosync-* tools: connecting to the engine, and reporting errors the way Corosync's tools do."""

from __future__ import annotations

import sys
from typing import Any

from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_ERROR
from standfast.base.report import Refused
from standfast.client.daemon_connection import Connection


def connect(not_running_message: str) -> Connection:
    """Return a connection to the membership engine, Standfast's replacement for Corosync.

    If the engine is not running, print `not_running_message` and raise Refused with exit code 1. The message and the exit code
    are those of Corosync's tools, because scripts test for them.
    """
    try:
        return Connection("engine")
    except Refused as refused:
        if refused.exit_code == EXIT_DISCONNECTED:
            sys.stderr.write(not_running_message + "\n")
        raise Refused(*refused.reports, exit_code=EXIT_ERROR) from None


def engine_status(connection: Connection) -> dict[str, Any]:
    """Return the engine's status as a JSON object."""
    status: dict[str, Any] = connection.call("engine.status")["status"]
    return status


def parse_number(text: str, error_message: str, low: int = 1, high: int = 0xFFFF_FFFF) -> int:
    """Parse a numeric command-line option between `low` and `high`.

    If `text` is invalid, print `error_message` and exit with code 1, as Corosync's tools do.
    """
    if text.isdecimal() and text.isascii() and low <= int(text) <= high:
        return int(text)
    sys.stderr.write(error_message + "\n")
    raise SystemExit(EXIT_ERROR)
