"""Decodes hand-written files into text, regardless of the editor, terminal or operating system that saved them.

It reads UTF-8, UTF-16 and UTF-32, and guesses no other encoding. It also handles Unix, DOS and Mac line ends, colour codes
pasted from a terminal, and invisible characters. Line numbers are preserved. The caller reads the file and interprets the text.
"""

from __future__ import annotations

import re

from standfast.base.exit_codes import EXIT_DATA_ERROR
from standfast.base.report import Refused, Report, error

UNREADABLE = "\ufffd"
"""The character that stands for a byte which is invalid in its file's encoding."""
UNREADABLE_TEXT_CODE = "text.encoding"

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
_HASH_COMMENT_PATTERN = r"(?m:^[ \t]*#.*)"
_XML_COMMENT_PATTERN = r"(?s:<!--.*?(?:-->|\Z))"
_XML_DECLARATION = r"(?<!\s)\s*<\?xml\s[^>]*\?>"
_DECLARED_ENCODING_PATTERN = rb"""\s*<\?xml\s[^>]*?encoding\s*=\s*["']([A-Za-z0-9._-]+)["']"""
_COMMENT_QUOTED_OR_UNICODE_SPACE_PATTERN = r"""(?s)<!--.*?-->|"[^"]*"|'[^']*'|[\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000]"""


def decode_text_file(data: bytes, source: str) -> str:
    """Decode a hand-written file of crm text or XML. Raise Refused if a byte outside of a comment cannot be read."""
    encoding = _declared_encoding(data) or _unicode_encoding(data)
    try:
        text = _clean(data.decode(encoding, "surrogateescape"))
    except LookupError:
        what, remedy = f"the encoding {encoding} is unknown", "save the file as UTF-8, and delete its XML declaration"
        raise Refused(error(UNREADABLE_TEXT_CODE, what, "", remedy, f"{source}:1"), exit_code=EXIT_DATA_ERROR) from None
    except UnicodeDecodeError as bad:
        line = data[: bad.start].decode(encoding, "replace").count("\n") + 1
        what, remedy = f"the file is damaged, or not in {encoding.upper()}", "save the file as UTF-8"
        raise Refused(
            error(UNREADABLE_TEXT_CODE, what, bad.reason, remedy, f"{source}:{line}"), exit_code=EXIT_DATA_ERROR
        ) from None
    if text.isascii() or not re.search(_INVALID_BYTE_PATTERN, text):
        return text
    comment = _XML_COMMENT_PATTERN if text.lstrip().startswith("<") else _HASH_COMMENT_PATTERN
    for found in re.finditer(f"{comment}|({_INVALID_BYTE_PATTERN})", text):
        if found[1]:
            line = text.count("\n", 0, found.start()) + 1
            raise Refused(unreadable_text_error(f"{source}:{line}"), exit_code=EXIT_DATA_ERROR)
    return re.sub(_INVALID_BYTE_PATTERN, UNREADABLE, text)


def decode_leniently(data: bytes) -> str:
    """Decode a hand-written file, of which the caller uses only some values. The caller must refuse those with UNREADABLE."""
    return _clean(data.decode(_unicode_encoding(data), "replace"))


def unreadable_text_error(where: str) -> Report:
    """Return the error for a value that cannot be decoded. `where` is FILE:LINE."""
    remedy = "save the file as UTF-8, for example with: iconv -f WINDOWS-1252 -t UTF-8"
    return error(UNREADABLE_TEXT_CODE, "this line is not valid UTF-8", "", remedy, where)


def _unicode_encoding(data: bytes) -> str:
    """Return the form of Unicode that the first four bytes show."""
    if data[:4].isascii() and b"\0" not in data[:4]:
        return "utf-8"  # This spares most tools the time for the import.
    import json

    return json.detect_encoding(data)


def _declared_encoding(data: bytes) -> str:
    """Return the encoding that an XML declaration names, or "". A declaration that is readable as ASCII cannot be UTF-16."""
    declared = re.match(_DECLARED_ENCODING_PATTERN, data)
    name = declared[1].decode().lower() if declared else ""
    return "" if name.startswith(("utf", "ucs")) else name


def _clean(text: str) -> str:
    """Return `text` with Unix line ends, and without the characters that its author cannot see."""
    if "\r" in text:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    if not text.isascii():
        text = re.sub(_UNICODE_LINE_SEPARATORS, "\n", text)
    if "\x1b" in text:
        text = re.sub(_TERMINAL_ESCAPE_PATTERN, "", text)
    if "\0" in text:
        text = _strip_nul_padding(text)
    text = text.removesuffix(_DOS_END_OF_FILE)
    return text if text.isascii() else re.sub(_INVISIBLE_CHAR_PATTERN, "", text)


def decode_one_word_file(data: bytes) -> str:
    """Decode a file that holds one value, such as a token, and remove the white space around it.

    The end of `data` may have been trimmed as if it were ASCII, which leaves half a character of UTF-16.
    """
    return decode_leniently(data).rstrip(UNREADABLE).strip()


def _strip_nul_padding(text: str) -> str:
    """Remove the NULs that fixed-width exports leave at the end of a line. Other NULs are left for the parser to reject."""
    # The search runs backwards, so that it starts only at line ends and not at each of a damaged file's millions of NULs.
    backwards = text[::-1].lstrip("\0")
    return re.sub("\n\0+", "\n", backwards)[::-1]


def replace_unicode_spaces(text: str) -> str:
    """Replace no-break spaces and other Unicode spaces with ASCII spaces."""
    return text if text.isascii() else re.sub(_UNICODE_SPACE_PATTERN, " ", text)


def decode_xml_file(data: bytes, source: str) -> bytes:
    """Convert a hand-written XML document to UTF-8 that any parser accepts. Raise Refused if a value cannot be read.

    The declared encoding is honoured. Whitespace before the declaration and no-break spaces between attributes are tolerated.
    No-break spaces inside values are kept.
    """
    text = decode_text_file(data, source)
    if "<?xml" in text:  # This test is much faster than the regular expression on a large document.
        text = re.sub(_XML_DECLARATION, lambda found: "\n" * found.group().count("\n"), text, count=1)
    if not text.isascii() and re.search(_UNICODE_SPACE_PATTERN, text):
        text = re.sub(
            _COMMENT_QUOTED_OR_UNICODE_SPACE_PATTERN, lambda found: " " if len(found.group()) == 1 else found.group(), text
        )
    return text.encode("utf-8", "replace")
