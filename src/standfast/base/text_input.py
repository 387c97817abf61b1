"""Decodes hand-written files into text, regardless of the editor, terminal or operating system that saved them.

It handles UTF-8 with or without a byte order mark, UTF-16, UTF-32 and Windows-1252 (a superset of Latin-1). It also handles
Unix, DOS and Mac line ends, colour codes pasted from a terminal, and invisible characters. Line numbers are preserved. If the
encoding had to be guessed, a warning gives the position. The caller reads the file and interprets the text.
"""

from __future__ import annotations

import codecs
import contextlib
import re
from typing import NamedTuple

from standfast.base.report import Report, warning

_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # This mark starts with the UTF-16 mark, so it must be tested first.
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_ENCODING_SAMPLE_BYTES = 512
WARNING_EXCERPT_CHARS_MAX = 60

# The patterns are compiled on first use. Every tool that reads a file imports this module, and few files need them.
_INVALID_BYTE_PATTERN = "[\udc80-\udcff]"
"""Python's surrogateescape error handler turns each byte that is invalid UTF-8 into one of these code points."""
_TERMINAL_ESCAPE_PATTERN = r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)?|[()][0-9A-B]|[=>78c])"
_INVISIBLE_CHAR_PATTERN = "[\u00ad\u200b\u200e\u200f\u202a-\u202e\u2060-\u2064\u2066-\u2069\ufeff]"
"""Matches zero-width spaces, direction marks and soft hyphens. Joiners are kept because emoji and several scripts need them."""
_UNICODE_LINE_SEPARATORS = "[\u2028\u2029]"
"""Matches the Unicode line and paragraph separators that word processors use."""
_DOS_END_OF_FILE = "\x1a"
"""The Ctrl-Z character, which DOS editors append to a file."""
_UNICODE_SPACE_PATTERN = "[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]"
_XML_DECLARATION = r"(?<!\s)\s*<\?xml\s[^>]*\?>"
_DECLARED_ENCODING_PATTERN = rb"""\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']"""
_COMMENT_QUOTED_OR_UNICODE_SPACE_PATTERN = r"""(?s)<!--.*?-->|"[^"]*"|'[^']*'|[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]"""


class DecodedText(NamedTuple):
    """Decoded text with Unix line ends, and any warnings about its decoding."""

    text: str
    notes: tuple[Report, ...] = ()


def decode_text_file(data: bytes, source: str) -> DecodedText:
    """Decode a hand-written file. `source` is the file name to use in warnings.

    This never raises. Bytes that are not valid UTF-8 are read as Windows-1252, with a warning.
    """
    notes: list[Report] = []
    text = _decode_with_detected_encoding(data, source, notes)
    if "\r" in text:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    if not text.isascii():
        text = re.sub(_UNICODE_LINE_SEPARATORS, "\n", text)
    if "\x1b" in text:
        text = re.sub(_TERMINAL_ESCAPE_PATTERN, "", text)
    if "\0" in text:
        text = _strip_nul_padding(text)
    text = text.removesuffix(_DOS_END_OF_FILE)
    return DecodedText(text if text.isascii() else re.sub(_INVISIBLE_CHAR_PATTERN, "", text), tuple(notes))


def decode_one_word_file(data: bytes) -> str:
    """Decode a file that holds one value, such as a token, and remove the white space around it.

    The end of `data` may have been trimmed as if it were ASCII, which leaves half a character of UTF-16.
    """
    return decode_text_file(data, "").text.rstrip("\ufffd").strip()


def _strip_nul_padding(text: str) -> str:
    """Remove the NULs that fixed-width exports leave at the end of a line. Other NULs are left for the parser to reject."""
    # The search runs backwards, so that it starts only at line ends and not at each of a damaged file's millions of NULs.
    backwards = text[::-1].lstrip("\0")
    return re.sub("\n\0+", "\n", backwards)[::-1]


def replace_unicode_spaces(text: str) -> str:
    """Replace no-break spaces and other Unicode spaces with ASCII spaces."""
    return text if text.isascii() else re.sub(_UNICODE_SPACE_PATTERN, " ", text)


def decode_xml_file(data: bytes, source: str) -> tuple[bytes, tuple[Report, ...]]:
    """Convert a hand-written XML document to UTF-8 that any parser accepts, and return it with any warnings.

    The declared encoding is honoured. Whitespace before the declaration and no-break spaces between attributes are tolerated.
    No-break spaces inside values are kept.
    """
    declared = re.match(_DECLARED_ENCODING_PATTERN, data)
    name = declared.group(1).decode().lower() if declared else "utf-8"
    # Convert the file from its declared encoding, unless that is a Unicode encoding.
    # A declared UTF-16 would be wrong here, because the declaration was readable as ASCII.
    if not name.startswith(("utf", "ucs")) and not data.startswith(codecs.BOM_UTF8):
        # If the declared encoding is wrong, decode_text_file guesses from the bytes.
        with contextlib.suppress(LookupError, UnicodeError):
            data = data.decode(name).encode()
    text, notes = decode_text_file(data, source)
    if "<?xml" in text:  # This test is much faster than the regular expression on a large document.
        text = re.sub(_XML_DECLARATION, lambda found: "\n" * found.group().count("\n"), text, count=1)
    if not text.isascii() and re.search(_UNICODE_SPACE_PATTERN, text):
        text = re.sub(
            _COMMENT_QUOTED_OR_UNICODE_SPACE_PATTERN, lambda found: " " if len(found.group()) == 1 else found.group(), text
        )
    return text.encode("utf-8", "replace"), notes


def _decode_with_detected_encoding(data: bytes, source: str, warnings: list[Report]) -> str:
    for mark, encoding in _BYTE_ORDER_MARKS:
        if data.startswith(mark):
            if encoding == "utf-8":
                data = data[len(mark) :]
                break
            return data[len(mark) :].decode(encoding, "replace")
    else:
        unmarked = _detect_utf16_without_bom(data)
        if unmarked:
            return data.decode(unmarked, "replace")
    try:
        return data.decode()
    except UnicodeDecodeError as bad:
        text = re.sub(_INVALID_BYTE_PATTERN, _decode_windows_1252_byte, data.decode("utf-8", "surrogateescape"))
        before = re.sub("\r\n?", "\n", data[: bad.start].decode())
        number = before.count("\n") + 1
        shown = re.split("\r\n?|\n", text)[number - 1].strip()
        shown = shown if len(shown) <= WARNING_EXCERPT_CHARS_MAX else shown[: WARNING_EXCERPT_CHARS_MAX - 3] + "..."
        what, why = "not UTF-8, so read as Windows-1252", f"this line as {shown!r}"
        place = f"{source}:{number}:{len(before) - before.rfind(chr(10))}"
        warnings.append(warning("text.encoding", what, why, "save the file as UTF-8", place))
        return text


def _decode_windows_1252_byte(byte_match: re.Match[str]) -> str:
    """Decode a byte that is invalid in UTF-8 as Windows-1252. Bytes that Windows-1252 does not define become U+FFFD."""
    return bytes((ord(byte_match.group()) - 0xDC00,)).decode("cp1252", "replace")


def _detect_utf16_without_bom(data: bytes) -> str:
    """Return the codec's name if `data` looks like UTF-16 without a byte order mark, and "" otherwise.

    Such text is recognised by its alternating zero bytes.
    """
    first = data[:_ENCODING_SAMPLE_BYTES]
    half = len(first) // 2
    if half < 2 or b"\0" not in first:
        return ""
    if first[1::2].count(0) > half * 0.7 and first[::2].count(0) == 0:
        return "utf-16-le"
    return "utf-16-be" if first[::2].count(0) > half * 0.7 and first[1::2].count(0) == 0 else ""
