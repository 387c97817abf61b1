"""Values as the CIB writes them, read as Pacemaker does: booleans (crm_str_to_boolean), time spans, scores."""

from __future__ import annotations

import re

TRUE = frozenset(("true", "on", "yes", "y", "1"))
FALSE = frozenset(("false", "off", "no", "n", "0"))


def is_true(text: str) -> bool:
    """Whether a text means yes; anything that is not a boolean does not."""
    return text.lower() in TRUE


def is_false(text: str) -> bool:
    """Whether a text means no; anything that is not a boolean does not."""
    return text.lower() in FALSE


DIGITS_MAX = 20
_SPAN = re.compile(r"\s*(\d+)[\d.]*\s*(.*)", re.DOTALL | re.ASCII)
_UNITS = (("ms", 1, 1), ("us", 1, 1000), ("s", 1000, 1), ("m", 60_000, 1), ("h", 3_600_000, 1))
"""(beginning, factor, divisor) to milliseconds, in the order in which they are tried."""


def parse_ms(text: str | None) -> int | None:
    """`20`, `20s`, `500ms`, `2min` or `1h` in milliseconds; None for anything else.

    As in Pacemaker 2.1.5 (crm_get_msec): a bare number is seconds, decimal places are ignored, and only the beginning of the unit
    counts, in any letter case. So `10seconds` is 10 s, and `1h30m` is one hour.
    """
    match = _SPAN.match(text or "")
    if match is None:
        return None
    digits, unit = match[1][:DIGITS_MAX], match[2].lower()
    if not unit:
        return int(digits) * 1000
    return next((int(digits) * factor // divisor for start, factor, divisor in _UNITS if unit.startswith(start)), None)


INFINITY = 1_000_000
"""What "INFINITY" means in a CIB: where it is added, the sum stays it; -INFINITY wins over everything."""

_NUMBER = re.compile(r"\s*([+-]?\d+)")


def parse_score(text: str | None, default: int = 0, health: dict[str, int] | None = None) -> int | None:
    """A score from text: a number (clamped; what follows the digits is ignored), [+-]INFINITY, or red/yellow/green as `health`
    says. None text gives `default`; text that is not a score gives None."""
    if text is None:
        return default
    if text == "-INFINITY":
        return -INFINITY
    if text in ("INFINITY", "+INFINITY"):
        return INFINITY
    if text.lower() in ("red", "yellow", "green"):
        return (health or {}).get(text.lower(), 0)
    match = _NUMBER.match(text)
    if match is None:
        return None
    return max(-INFINITY, min(INFINITY, int(match.group(1)[:20])))
