"""Removes text that may contain secrets from the replies on the read-only socket for monitoring tools.

No rule can recognize every secret in a resource parameter or in an agent's output, and the history also holds entries of older
releases. Monitoring clients therefore get none of that text, only the parts that metrics are computed from.
"""

from __future__ import annotations

from typing import Any

import msgspec

from standfast.base import exit_reasons
from standfast.base.api_message import ApiMessage
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.exit_reasons import MANAGER_UNRESPONSIVE_REASON, ReasonCode
from standfast.base.secret_values import SECRET_MASK, masked_node_attribute, masked_text, masked_value

_STATUS_KEYS_WITH_NAME_VALUE_PAIRS = ("meta", "options")
_FREE_TEXT_HISTORY_FIELDS = ("output", "text")
_SENSITIVE_HISTORY_JSON_KEYS = (b'"reason"', b'"changes"', b'"output"', b'"text"', b'"probes"')
"""The JSON keys of the history fields that may contain secrets.

An entry without any of these keys is passed on without decoding, which saves time with thousands of entries.
"""


def filter_reply_for_monitoring(reply: ApiMessage) -> ApiMessage:
    """Return a reply of the local API with all text masked that may contain secrets, for a read-only monitoring client."""
    if "entries" in reply:
        return reply | {
            "entries": [
                entry | {"facts": _filtered_history_entry_fields(entry["kind"], entry["facts"])} for entry in reply["entries"]
            ]
        }
    if "situation" not in reply:
        return reply
    status: ApiMessage = msgspec.json.decode(msgspec.json.encode(reply))
    _mask_secrets_in_status(status)
    status["conflicts"] = [conflict | {"text": SECRET_MASK} for conflict in status.get("conflicts") or ()]
    for route in status.get("routes") or ():
        route["faults"] = dict.fromkeys(route["faults"], SECRET_MASK)  # A fault quotes a route script or a provider.
    status["fencing"] = [
        record | {"reason": _exit_reason_without_secrets(record.get("reason"))} for record in status.get("fencing") or ()
    ]
    return status


def _mask_secrets_in_status(status_part: ApiMessage) -> None:
    for name, value in status_part.items():
        if not value:
            continue
        if name == "exit_reason":
            status_part[name] = _exit_reason_without_secrets(value)
        elif name == "attributes":
            status_part[name] = [[key, masked_node_attribute(key, text)] for key, text in value]
        elif name in _STATUS_KEYS_WITH_NAME_VALUE_PAIRS:
            status_part[name] = [[key, masked_value(key, text)] for key, text in value]
        elif name in ("description", "text"):
            status_part[name] = masked_text(value)
        elif isinstance(value, dict | list):
            for child in value if isinstance(value, list) else (value,):
                if isinstance(child, dict):
                    _mask_secrets_in_status(child)


def _filtered_history_entry_fields(kind: str, raw: msgspec.Raw) -> msgspec.Raw | ApiMessage:
    data = bytes(raw)
    if kind == "view" or not any(mark in data for mark in _SENSITIVE_HISTORY_JSON_KEYS):
        return raw
    try:
        facts = msgspec.json.decode(data, type=dict[str, Any])
    except DECODE_ERRORS:
        return {}
    facts.pop("probes", None)
    facts |= {name: SECRET_MASK for name in _FREE_TEXT_HISTORY_FIELDS if facts.get(name)}
    if "reason" in facts:
        facts["reason"] = _exit_reason_without_secrets(facts["reason"])
    if isinstance(facts.get("changes"), list):
        facts["changes"] = [_change_summary_without_values(str(change)) for change in facts["changes"]]
    return facts


def _change_summary_without_values(change: str) -> str:
    """Return the description of a configuration change up to the first value that it quotes, since values may be secret."""
    before, separator, _ = change.partition("=")
    return f"{before}={SECRET_MASK}" if separator else change


def _exit_reason_without_secrets(text: object) -> object:
    """Return an operation's exit reason without any text that might contain a secret.

    The reason is unchanged only if Standfast's own code wrote all of it. For a failed health check or notify script, the
    command and its error are masked.
    """
    if not text or text == MANAGER_UNRESPONSIVE_REASON:
        return text
    codes = exit_reasons.parse(str(text)).codes
    if ReasonCode.CHECK_FAILED in codes:
        return exit_reasons.health_check_failure_reason(SECRET_MASK, SECRET_MASK)
    if ReasonCode.NOTIFY_FAILED in codes:
        return exit_reasons.notify_failure_reason(SECRET_MASK, SECRET_MASK)
    return masked_text(str(text)) if codes else SECRET_MASK
