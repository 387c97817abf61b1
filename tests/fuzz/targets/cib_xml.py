"""Fuzzes CIB XML: parses it as untrusted and as trusted input, and validates, upgrades and diffs the result."""

from __future__ import annotations

import contextlib

from standfast.base.report import Refused
from standfast.base.byte_reader import Malformed
from tests.unit.cib.patchsets import make_patchset
from standfast.cib.cib_document import Cib
from standfast.cib.schema_table import VERSIONS
from standfast.cib.schema_validation import schema_violations, version_from_schema_name
from standfast.cib.schema_upgrade import upgraded_cib_copy

DICTIONARY = (
    b"primitive",
    b"group",
    b"clone",
    b"master",
    b"bundle",
    b"rsc_location",
    b"rule",
    b"id-ref",
    b"obj_ref",
    b"lrm_rsc_op",
    b"INFINITY",
)

EMPTY = Cib.empty()


def one(data: bytes) -> None:
    with contextlib.suppress(Refused):
        cib = Cib.parse(data)
        cib.check()
        again = Cib.parse(cib.xml())
        assert again.digest() == cib.digest()
        schema_violations(cib.root, version_from_schema_name(cib.root.get("validate-with")) or VERSIONS[-1])
        upgraded_cib_copy(cib.root)
        make_patchset(EMPTY, cib)
    with contextlib.suppress(Malformed):
        Cib.parse_trusted(data).check()
