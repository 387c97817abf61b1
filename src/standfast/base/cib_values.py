"""Values as the CIB's XML has them: booleans (Pacemaker's crm_str_to_boolean), scores, and escaped text.

Time spans are in durations.py. The standard library's xml.sax.saxutils escapes too, but loads an HTTP client, archives and mail.
"""

from __future__ import annotations

TRUE = frozenset(("true", "on", "yes", "y", "1"))
FALSE = frozenset(("false", "off", "no", "n", "0"))


def is_true(text: str) -> bool:
    """Whether a text means yes; anything that is not a boolean does not."""
    return text.lower() in TRUE


def is_false(text: str) -> bool:
    """Whether a text means no; anything that is not a boolean does not."""
    return text.lower() in FALSE


INFINITY = 1_000_000
"""What "INFINITY" means in a CIB: where it is added, the sum stays it; -INFINITY wins over everything."""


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
    import re  # late: crm_resource starts without it

    match = re.match(r"\s*([+-]?\d+)", text)
    if match is None:
        return None
    return max(-INFINITY, min(INFINITY, int(match.group(1)[:20])))


_ENTITIES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "\n": "&#10;", "\t": "&#9;", "\r": "&#13;"})


def escape(text: str) -> str:
    """Text for an attribute's value (in double quotes) or an element's content."""
    return "".join(char for char in text.translate(_ENTITIES) if char >= " ")  # XML 1.0 has no other control characters


def attributes_text(attributes: dict[str, str]) -> str:
    """` NAME="value"` for each."""
    return "".join(f' {name}="{escape(value)}"' for name, value in attributes.items())
