"""Fuzzes the journal, both as raw bytes on disk and as a corrupt record with a correct checksum.

If the first byte is 0, the rest is the payload of a well-formed record. Otherwise the input is the journal file.
"""

from __future__ import annotations

import contextlib

from standfast.base.report import Refused
from standfast.cib.cib_document import Cib
from standfast.cib.journal import RECORD_MAGIC, JournalPayload, encode_record
from standfast.cib.journal import HEAD, record_checksum
from standfast.cib.journal import JournalWritePlanner
from standfast.cib.journal import recover_newest_record

GOOD = encode_record(1, JournalPayload(7, Cib.empty().xml_without_status()))
MEMORY_MB = 192
"""64 KiB of zlib data can expand to the 32 MiB of XML that a record may hold. The XML is buffered and then parsed."""
CPU_MS = 1500
"""Parsing the 32 MiB of XML that a record may hold takes a second."""


def one(data: bytes) -> None:
    if data[:1] == b"\0":
        head = HEAD.pack(RECORD_MAGIC, len(data) - 1, 2)
        data = head + record_checksum(head, data[1:]) + data[1:]
    with contextlib.suppress(Refused):
        _recovered(data)
    _recovered(GOOD + data)  # Only a complete, newer record may supersede the valid record.


def _recovered(data: bytes) -> None:
    found = recover_newest_record(data)
    if found is not None:
        found.cib.check()
        assert found.size_bytes == len(data)
        assert 0 <= found.lost_bytes <= len(data)
        JournalWritePlanner(found).write(JournalPayload(found.lineage, found.cib.xml_without_status()))
