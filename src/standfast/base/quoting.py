"""Quotes and escapes untrusted text, so that it is safe in a shell command or on a terminal.

When a message suggests a command, every value in it goes through `quoted`, so that the command can be pasted as printed.
"""

from __future__ import annotations

TYPE_CHECKING = False

if TYPE_CHECKING:
    from collections.abc import Iterable

_SHELL_SAFE_PUNCTUATION = frozenset("@%+=:,./_-")
_BIDI_CONTROL_CODES = (*range(0x202A, 0x202F), *range(0x2066, 0x206A))
_CONTROL_CODES = (*range(0x09), *range(0x0B, 0x20), *range(0x7F, 0xA0), 0x2028, 0x2029, *_BIDI_CONTROL_CODES)
"""The characters that move the cursor, start an escape sequence or reorder a line. Tab and newline are not among them."""
_CONTROL_CHAR_ESCAPES = {code: f"\\x{code:02x}" if code < 0x100 else f"\\u{code:04x}" for code in _CONTROL_CODES}


def quoted(value: object) -> str:
    """Return the value as one word of a shell command. A word without special characters is returned unchanged.

    A value with control characters is written in bash's `$'...'` notation, so that the result is one printable line.
    """
    text = str(value)
    if text and all(char.isalnum() or char in _SHELL_SAFE_PUNCTUATION for char in text):
        return text
    if text.isprintable():
        return "'" + text.replace("'", "'\\''") + "'"
    return "$'" + "".join(map(_bash_escape, text)) + "'"


def shell_quote_and_join(values: Iterable[object]) -> str:
    """Return the values as words of a shell command, separated by spaces."""
    return " ".join(map(quoted, values))


def _bash_escape(char: str) -> str:
    if char.isprintable() and char not in "'\\":
        return char
    # Python represents each invalid UTF-8 byte of a command-line argument as a surrogate in this range.
    is_raw_byte = "\udc80" <= char <= "\udcff"
    data = char.encode(errors="surrogateescape" if is_raw_byte else "replace")
    return "".join(f"\\x{byte:02x}" for byte in data)


def escape_control_chars(text: str) -> str:
    """Return the text with each control character replaced by a visible escape, such as `\\x1b`. Keep tabs and newlines."""
    return text.replace("\r\n", "\n").translate(_CONTROL_CHAR_ESCAPES)


def is_valid_xml_text(text: str) -> bool:
    """Return True if XML can hold the text. It cannot hold most control characters, or bytes that are invalid in UTF-8."""
    return text.isprintable() or not any(map(_is_forbidden_in_xml, set(text)))


def _is_forbidden_in_xml(char: str) -> bool:
    return (char < " " and char not in "\t\n\r") or "\ud800" <= char <= "\udfff" or char in "\ufffe\uffff"


def has_control_chars(text: str) -> bool:
    """Return True if the text contains a control character other than tab or newline."""
    return escape_control_chars(text) != text
