"""Formats and parses the messages that say why a fencing operation timed out.

Fencing records are sent between nodes of different releases and carry their reason only as text: the last few failures of the
request, joined by semicolons. No other module may look inside that text.
"""

from __future__ import annotations

import re

REQUEST_TIMEOUT_REASON = "fencing timed out"
_TIMEOUT_REASON_PATTERN = re.compile(
    rf"(?:{REQUEST_TIMEOUT_REASON}|Fence agent did not complete within \d+ ms|no answer in time to [^;]*)$"
)


def agent_timeout_reason(timeout_ms: int) -> str:
    """Return the failure message for a fence agent that did not finish its action in time."""
    return f"Fence agent did not complete within {timeout_ms} ms"


def agent_query_timeout_reason(step: str) -> str:
    """Return the failure message for a fence agent that did not return its meta-data, host list or status in time."""
    return f"no answer in time to {step}"


def is_timeout(reason: str) -> bool:
    """Return True if the fencing failure `reason` is a timeout, for which the tools use a separate exit code.

    `reason` can list several failures, and only the last one decides. The whole request, the fence agent's action, or a query
    before or after that action may have timed out. An error message that the fence agent printed never counts as a timeout,
    even if it mentions one.
    """
    return _TIMEOUT_REASON_PATTERN.search(reason) is not None
