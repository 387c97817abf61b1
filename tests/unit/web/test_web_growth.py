"""The page's work grows in proportion to the size of a group."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.client.cib_file import CibFile
from standfast.web.cluster_html import sections
from standfast.web.cluster_view import ViewApiReplies, build_cluster_view
from tests.unit.web.page_rig import CIB, StoredCluster


def members_scanned_for_page(size: int) -> int:
    """Return how many members lxml passes while it searches the group's children. A count of calls would miss that work."""
    members = "".join(
        f'<primitive id="member{n}" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="a{n}">'
        f'<nvpair id="n{n}" name="ip" value="10.1.0.{n + 1}"/></instance_attributes></primitive>'
        for n in range(size)
    )
    cluster = StoredCluster(CIB.replace('<group id="shop">', f'<group id="shop">{members}'))
    status = {**CibFile.call(cluster.draft, "status"), **cluster.status_fields}
    scanned = []

    class CountingElement(etree.ElementBase):
        def iterchildren(self, *tags):
            if self.tag == "group":
                scanned.append(len(self))
            return super().iterchildren(*tags)

    parser = etree.XMLParser()
    parser.set_element_class_lookup(etree.ElementDefaultClassLookup(element=CountingElement))
    cib = etree.fromstring(CibFile.call(cluster.draft, "cib.query")["xml"], parser)
    view = build_cluster_view(ViewApiReplies(status, cib, None, ()), str)
    assert f"10.1.0.{size}" in "".join(sections(view).values())
    return sum(scanned)


@pytest.mark.slow
def test_page_searches_a_group_equally_often_however_many_members_it_has() -> None:
    assert 0 < members_scanned_for_page(50) <= 10 * members_scanned_for_page(5)
