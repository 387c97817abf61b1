"""Finds the settings of a health check that are valid, but cannot do what their author means.

They are only warnings, because a file that an earlier release has applied must still apply.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping

from lxml import etree

from standfast.base.durations import parse_ms
from standfast.base.quoting import quoted
from standfast.base.report import Report, warning
from standfast.base.secret_values import masked_text

OPERATION_TIMEOUT_S = 20
"""The timeout of a check's start and monitor, unless the check's own timeout needs more."""
KILL_MARGIN_S = 5
"""A command that has timed out gets a second to end, and a busy host needs some more."""

_HOST_WITHOUT_SCHEME_PATTERN = re.compile(
    r"(localhost|\d+(\.\d+){3}|\[[0-9a-f:]+\])(:\d+)?(/\S*)?|[\w-]+(\.[\w-]+)+(:\d+)?/\S*|[\w-]+:\d+/\S*"
    r"|www(\.[\w-]+)+",
    re.IGNORECASE,
)
_HOST_AND_PORT_PATTERN = re.compile(r"[^/]*[^:/]:\d+")
_PORT_WITHOUT_HOST_PATTERN = re.compile(r":?(\d+)")
_HOST_AND_ANY_PORT_PATTERN = re.compile(r"([\w.-]+|\[[0-9a-fA-F:]+\]):(\w+)")


def operation_timeout_s(check_timeout: str) -> int:
    """Return the timeout that the start and the monitor of a check with this `timeout` parameter need."""
    check_s = math.ceil((parse_ms(check_timeout) or 0) / 1000)
    return OPERATION_TIMEOUT_S if check_s < OPERATION_TIMEOUT_S else check_s + KILL_MARGIN_S


def _host_and_port_meant_by(check: str) -> str:
    """Return the right form of a check that lacks its host, or whose port is no port number. Return "" for any other."""
    if bare := _PORT_WITHOUT_HOST_PATTERN.fullmatch(check):
        return f"127.0.0.1:{bare[1]}"
    both = _HOST_AND_ANY_PORT_PATTERN.fullmatch(check)
    if both is None or (both[2].isdecimal() and 0 < int(both[2][:6]) < 65536):
        return ""
    return f"{both[1]}:PORT"


def health_check_slips(
    name: str, primitive: etree._Element, parameters: Mapping[str, str], default_timeout_ms: int
) -> Iterator[Report]:
    check = parameters.get("check", "").strip()
    if _HOST_WITHOUT_SCHEME_PATTERN.fullmatch(check) and not _HOST_AND_PORT_PATTERN.fullmatch(check):
        what, why = f"{name}: {masked_text(check)} is run as a command", "it has no http://, so it will fail on every node"
        yield warning("check.no-scheme", what, why, f"write check=http://{masked_text(check)}")

    if meant := _host_and_port_meant_by(check):
        what, why = f"{name}: {check} is run as a command", "it is no valid HOST:PORT, so it will fail on every node"
        yield warning("check.no-scheme", what, why, f"write check={meant}")

    timeout = parameters.get("timeout", "")
    for operation in ("start", "monitor"):
        limits = (parse_ms(op.get("timeout", "")) for op in primitive.iterfind(f"operations/op[@name='{operation}']"))
        limit_ms = min(filter(None, limits), default=default_timeout_ms)
        if (parse_ms(timeout) or 0) >= limit_ms:
            what = f"{name}: timeout={timeout} is not below the {limit_ms / 1000:g}s of its {operation}"
            why = "a slow answer would fail the check's resource, and not the check"
            remedy = f"in crm configure edit {quoted(name)}, write: op {operation} timeout={operation_timeout_s(timeout)}s"
            yield warning("check.long-timeout", what, why, remedy)
