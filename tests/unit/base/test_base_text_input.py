"""Tests that hand-written files decode to the same text whatever their encoding and line endings."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.base.text_input import decode_text_file, decode_xml_file

TEXT = "# Büro\nprimitive vip IPaddr2 \\\n\tparams ip=10.0.0.1\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_unicode_file_is_decoded_without_a_warning(encoding: str) -> None:
    assert decode_text_file(TEXT.encode(encoding), "f") == (TEXT, ())


@pytest.mark.parametrize("encoding", ["cp1252", "latin-1"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_legacy_encoding_is_decoded_with_a_warning(encoding: str, end: str) -> None:
    text, notes = decode_text_file(f"a{end}  Büro{end}".encode(encoding), "f.crm")
    assert text == "a\n  Büro\n"
    said = "f.crm:2:4: not UTF-8, so read as Windows-1252: this line as 'Büro' (save the file as UTF-8)"
    assert [note.as_one_line() for note in notes] == [said]


def test_one_invalid_byte_does_not_corrupt_the_surrounding_utf8() -> None:
    assert decode_text_file("Büro ".encode() + b"caf\xe9", "f").text == "Büro café"


@pytest.mark.parametrize(
    ("dirty", "clean"),
    [
        ("\x1b[1;32mnode\x1b[0m 1: a\x1b[K", "node 1: a"),
        ("\x1b]0;title\x07node", "node"),
        ("ip=10.0.0.1\u200b\ufeff x", "ip=10.0.0.1 x"),
        ("👨\u200d🔬", "👨\u200d🔬"),
        ("a\0\0\nb\0", "a\nb"),
        ("a\0b", "a\0b"),
        ("\0\0a\0\nb\n\0\n\0c", "\0\0a\nb\n\n\0c"),
        ("a\r\nb\r\n\x1a", "a\nb\n"),
        ("a\u2028b", "a\nb"),
        ("", ""),
    ],
)
def test_invisible_characters_and_terminal_codes_are_removed(dirty: str, clean: str) -> None:
    assert decode_text_file(dirty.encode(), "f") == (clean, ())


@pytest.mark.parametrize(
    "data",
    [
        '<?xml version="1.0" encoding="iso-8859-1"?>\n<a b="Bür\u00a0o"/>'.encode("latin-1"),
        '<?xml version="1.0" encoding="utf-16"?>\n<a b="Bür\u00a0o"/>'.encode("utf-16"),
        '<?xml version="1.0" encoding="utf-16"?>\n<a b="Bür\u00a0o"/>'.encode(),
        '\n <?xml version="1.0"?>\n<a\u00a0b="Bür\u00a0o"/>'.encode("utf-8-sig"),
        '<a b="Bür\u00a0o"\u00a0/>\r\n'.encode("cp1252"),
    ],
)
def test_xml_encoding_is_detected_from_declaration_bom_or_content(data: bytes) -> None:
    assert etree.fromstring(decode_xml_file(data, "f.xml")[0]).get("b") == "Bür\u00a0o"
