"""Patchsets between whole CIBs, as a client of Pacemaker would send them."""

from __future__ import annotations

from standfast.cib.cib_diff import make_patchset_between_elements
from standfast.cib.cib_document import Cib, compact_xml


def make_patchset(before: Cib, after: Cib) -> bytes | None:
    """Return the patchset that turns `before` into `after` as compact XML, or None if the documents are equal."""
    patchset = make_patchset_between_elements(before.root, after.root, with_digest=True)
    return None if patchset is None else compact_xml(patchset)
