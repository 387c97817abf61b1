"""Parses and formats values in the CIB's XML: booleans (as Pacemaker's crm_str_to_boolean), scores and escaped text.

Durations are in durations.py. xml.sax.saxutils is avoided because it imports the HTTP, archive and mail modules.
"""

from __future__ import annotations

TRUE_SPELLINGS = frozenset(("true", "on", "yes", "y", "1"))
FALSE_SPELLINGS = frozenset(("false", "off", "no", "n", "0"))


def is_true(text: str) -> bool:
    """Return True if the text is one of Pacemaker's spellings of true."""
    return text.lower() in TRUE_SPELLINGS


def is_false(text: str) -> bool:
    """Return True if the text is one of Pacemaker's spellings of false."""
    return text.lower() in FALSE_SPELLINGS


INT_MAX = 2_147_483_647
UINT_MAX = 4_294_967_295
_INT64_DIGITS = 19  # Numbers with fewer digits always fit into a signed 64-bit integer.


def parse_int(text: str | None) -> int | None:
    """Parse the leading integer of `text` as C's strtoll does, clamped to 64 bits. Return None if there is none."""
    if not text:
        return None
    if text.isdecimal() and len(text) < _INT64_DIGITS:
        return int(text)
    import re  # Imported here so that crm_resource starts faster.

    match = re.match(r"\s*([+-]?\d+)", text)
    if match is None:
        return None
    return max(-(2**63), min(2**63 - 1, int(match.group(1)[:24])))


def parse_int_or_default(text: str | None, default: int) -> int:
    """Parse the leading integer of `text`, or return `default` if there is none."""
    value = parse_int(text)
    return default if value is None else value


INVALID_SCORE_MESSAGE = "Bad input value provided"
"""Pacemaker's message about an invalid score."""
INFINITY = 1_000_000
"""The numeric value of the score "INFINITY". Adding a finite score does not change it, and -INFINITY overrides everything."""


def parse_score(text: str | None, default: int = 0, health: dict[str, int] | None = None) -> int | None:
    """Parse a score: a number, [+-]INFINITY, or red, yellow or green, whose values come from `health`.

    Numbers are clamped to +-INFINITY, and text after the digits is ignored. Return `default` if `text` is None, and None if
    the text is not a score.
    """
    if text is None:
        return default
    if text == "-INFINITY":
        return -INFINITY
    if text in ("INFINITY", "+INFINITY"):
        return INFINITY
    if text.lower() in ("red", "yellow", "green"):
        return (health or {}).get(text.lower(), 0)
    number = parse_int(text)
    return None if number is None else max(-INFINITY, min(INFINITY, number))


# The control characters without an escape are dropped, because XML 1.0 forbids them.
_XML_ESCAPES = dict.fromkeys(range(0x20), "") | str.maketrans(
    {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "\n": "&#10;", "\t": "&#9;", "\r": "&#13;"}
)


def escape_xml(text: str) -> str:
    """Escape text for use as XML element content or as a double-quoted attribute value."""
    return text.translate(_XML_ESCAPES)


def format_xml_attributes(attributes: dict[str, str]) -> str:
    """Format XML attributes as ` NAME="value"`, each with a leading space."""
    return "".join(f' {name}="{escape_xml(value)}"' for name, value in attributes.items())
