"""Text as it stands in XML. The standard library's xml.sax.saxutils would load an HTTP client, archives and mail with it."""

from __future__ import annotations

_ENTITIES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "\n": "&#10;", "\t": "&#9;", "\r": "&#13;"})


def escape(text: str) -> str:
    """Text for an attribute's value (in double quotes) or an element's content."""
    return "".join(char for char in text.translate(_ENTITIES) if char >= " ")  # XML 1.0 has no other control characters


def attributes_text(attributes: dict[str, str]) -> str:
    """` NAME="value"` for each."""
    return "".join(f' {name}="{escape(value)}"' for name, value in attributes.items())
