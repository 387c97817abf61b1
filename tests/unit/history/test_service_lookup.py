"""Tests of looking up in the CIB the facts that the history needs about a resource."""

from __future__ import annotations

from lxml import etree

from standfast.history.history_observer import ResourceFacts, ResourceFactsIndex


def record(resource: str, *operations: tuple[str, int, int]) -> str:
    """Return the XML of a resource's history on one node. Each operation is a tuple of (name, call id, exit code)."""
    ended = "".join(
        f'<lrm_rsc_op id="{resource}_{call}" operation="{operation}" call-id="{call}" rc-code="{rc}" op-status="0"/>'
        for operation, call, rc in operations
    )
    return f'<lrm_resource id="{resource}">{ended}</lrm_resource>'


def state(name: str, *records: str) -> str:
    return f'<node_state uname="{name}"><lrm><lrm_resources>{"".join(records)}</lrm_resources></lrm></node_state>'


CIB = etree.fromstring(
    '<cib><configuration><resources><group id="all"><primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">'
    '<instance_attributes><nvpair name="nic" value="eth0"/><nvpair name="ip" value="172.16.0.100"/></instance_attributes>'
    '</primitive><primitive id="web" class="ocf" provider="heartbeat" type="apache"/></group></resources></configuration><status>'
    + state("a", record("vip", ("monitor", 1, 7), ("start", 2, 0)), record("web", ("start", 3, 0), ("stop", 4, 0)))
    + state("b", record("vip", ("monitor", 1, 7)), record("web", ("monitor", 2, 0)))
    + "</status></cib>"
)


def test_resource_lookup_returns_its_address_and_active_nodes() -> None:
    assert ResourceFactsIndex(CIB).facts_of("vip") == ResourceFacts("172.16.0.100", ("a",))
    assert ResourceFactsIndex(CIB).facts_of("web") == ResourceFacts("", ("b",)), "stopped on a, found running on b"
    assert ResourceFactsIndex(CIB).facts_of("it's gone") == ResourceFacts()
