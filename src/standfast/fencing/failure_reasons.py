"""Formats and parses the messages that say that a fencing operation timed out, or that no device could perform it.

Fencing records are sent between nodes of different releases and carry their reason only as text: the last few failures of the
request, joined by semicolons. No other module may look inside that text.
"""

from __future__ import annotations

import re

REQUEST_TIMEOUT_REASON = "fencing timed out"
_TIMEOUT_REASON_PATTERN = re.compile(
    rf"(?:{REQUEST_TIMEOUT_REASON}|Fence agent did not complete within \d+ ms|no answer in time to [^;]*)$"
)
NO_DEVICE_REASON = "No fence device"
_NO_DEVICE_REASON_PATTERN = re.compile(
    rf"{NO_DEVICE_REASON}|(?:.*; )?\S+: (?:\S+ does that on \S+ itself only|/\S+/fence_\S+: No such file or directory)"
)


def agent_timeout_reason(timeout_ms: int) -> str:
    """Return the failure message for a fence agent that did not finish its action in time."""
    return f"Fence agent did not complete within {timeout_ms} ms"


def agent_query_timeout_reason(step: str) -> str:
    """Return the failure message for a fence agent that did not return its meta-data, host list or status in time."""
    return f"no answer in time to {step}"


def only_on_target_reason(agent: str, target: str) -> str:
    """Return the failure message for an action that the fence agent can perform only on the node to be fenced."""
    return f"{agent} does that on {target} itself only"


def is_lack_of_device(reason: str) -> bool:
    """Return True if the fencing failed because the target has no device, or the agent is missing or runs only there."""
    return _NO_DEVICE_REASON_PATTERN.fullmatch(reason) is not None


def is_timeout(reason: str) -> bool:
    """Return True if the fencing failure `reason` is a timeout, for which the tools use a separate exit code.

    `reason` can list several failures, and only the last one decides. The whole request, the fence agent's action, or a query
    before or after that action may have timed out. An error message that the fence agent printed never counts as a timeout,
    even if it mentions one.
    """
    return _TIMEOUT_REASON_PATTERN.search(reason) is not None
