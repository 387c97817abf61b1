"""Tests that hand-written files decode to the same text whatever their encoding and line endings."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.base.report import Refused
from standfast.base.text_input import decode_text_file, decode_xml_file

TEXT = "# Büro\nprimitive vip IPaddr2 \\\n\tparams ip=10.0.0.1\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_unicode_file_is_decoded(encoding: str) -> None:
    assert decode_text_file(TEXT.encode(encoding), "f") == TEXT


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"# B\xfcro\r\nnode a \\\r\n  description=B\xfcro", "f:3: this line is not valid UTF-8"),
        (b"location a b rule 1: #uname eq B\xfcro", "f:1: this line is not valid UTF-8"),
        (b'<!-- B\xfcro -->\r<a b="\n# B\xfcro"/>', "f:3: this line is not valid UTF-8"),
        ("a\nb".encode("utf-16")[:-1], "f:2: the file is damaged, or not in UTF-16"),
        (b'<?xml version="1.0" encoding="rot13"?><a/>', "f:1: the encoding rot13 is unknown"),
    ],
)
def test_unreadable_value_is_refused_with_its_line_and_the_cure(data: bytes, said: str) -> None:
    with pytest.raises(Refused, match=f"{said}.*save the file as UTF-8"):
        decode_text_file(data, "f")


def test_latin_1_in_a_comment_spoils_nothing_else() -> None:
    assert decode_text_file(b" # caf\xe9\n" + "Büro \ufffd".encode(), "f") == " # caf\ufffd\nBüro \ufffd"


@pytest.mark.parametrize(
    ("dirty", "clean"),
    [
        ("\x1b[1;32mnode\x1b[0m 1: a\x1b[K", "node 1: a"),
        ("\x1b]0;title\x07node", "node"),
        ("ip=10.0.0.1\u200b\ufeff x", "ip=10.0.0.1 x"),
        ("👨\u200d🔬", "👨\u200d🔬"),
        ("node\0\0\nb\0", "node\nb"),
        ("a\0b", "a\0b"),
        ("node\0\nb\n\0\n\0c", "node\nb\n\n\0c"),
        ("a\r\nb\r\n\x1a", "a\nb\n"),
        ("a\u2028b", "a\nb"),
        ("", ""),
    ],
)
def test_invisible_characters_and_terminal_codes_are_removed(dirty: str, clean: str) -> None:
    assert decode_text_file(dirty.encode(), "f") == clean


@pytest.mark.parametrize(
    "data",
    [
        '<?xml version="1.0" encoding="iso-8859-1"?>\n<a b="Bür\u00a0o"/>'.encode("latin-1"),
        '<?xml version="1.0" encoding="utf-16"?>\n<a b="Bür\u00a0o"/>'.encode("utf-16"),
        '<?xml version="1.0" encoding="utf-16"?>\n<a b="Bür\u00a0o"/>'.encode(),
        '\n <?xml version="1.0"?>\n<a\u00a0b="Bür\u00a0o"/>'.encode("utf-8-sig"),
        b"<!-- caf\xe9\n -->" + '<a b="Bür\u00a0o"\u00a0/>\r\n'.encode(),
    ],
)
def test_xml_encoding_follows_the_declaration_or_the_byte_order_mark(data: bytes) -> None:
    assert etree.fromstring(decode_xml_file(data, "f.xml")).get("b") == "Bür\u00a0o"
