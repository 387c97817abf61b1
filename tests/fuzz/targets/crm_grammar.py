"""Fuzzes crm text. Any input must survive loading, printing and reloading unchanged, or be refused with the error's position."""

from __future__ import annotations

from lxml import etree

from standfast.crm_language.configuration import Configuration
from standfast.crm_language.configuration_edit import LoadMethod, load
from standfast.crm_language.statement_parser import KEYWORDS, parse_text
from standfast.crm_language.configuration_text import show
from standfast.base.report import Refused

EMPTY = b"""<cib validate-with="pacemaker-3.9"><configuration><crm_config/>
<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
<resources><primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2"/></resources>
<constraints/></configuration><status/></cib>"""
CPU_MS = 1500
"""The limit is high because each text is read and compared six times, and 64 KiB can hold 16,000 pairs.

The text is loaded, then printed with every object read back, and both steps are repeated. The time must stay linear, at
90 us per pair.
"""
DICTIONARY = tuple(sorted(keyword.encode() for keyword in KEYWORDS))


def one(data: bytes) -> None:
    text = data.decode("utf-8", "surrogateescape")
    before = Configuration(etree.fromstring(EMPTY))
    try:
        after, _ = load(before, parse_text(text, "FILE"), LoadMethod.UPDATE)
    except Refused as refused:
        if not all(report.where.startswith("FILE:") for report in refused.reports):
            raise AssertionError("a refusal without a place") from refused
        raise
    printed = show(after)
    again, _ = load(Configuration(etree.fromstring(EMPTY)), parse_text(printed, "again"), LoadMethod.UPDATE)
    assert show(again) == printed
