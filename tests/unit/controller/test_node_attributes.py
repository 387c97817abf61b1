"""Tests of the node attributes that the cluster writes itself."""

from __future__ import annotations

import pytest

from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Origin
from standfast.cib.cib_document import Cib
from standfast.controller.cib_queries import node_watchdog_timeout
from standfast.controller.status_records import set_watchdog_timeout
from standfast.fencing.watchdog_fencing import WATCHDOG_RESET_TIME_ATTRIBUTE

PAIR = f'<nvpair id="own" name="{WATCHDOG_RESET_TIME_ATTRIBUTE}" value="5"/>'


@pytest.mark.parametrize(
    "sets",
    [
        "",
        f'<instance_attributes id="nodes-1">{PAIR}</instance_attributes>',
        f'<instance_attributes id="other">{PAIR}</instance_attributes>',
        f'<instance_attributes id="nodes-1"/><instance_attributes id="other">{PAIR}</instance_attributes>',
    ],
)
def test_watchdog_attribute_is_written_once_regardless_of_its_existing_xml_id(sets: str) -> None:
    nodes = f'<nodes><node id="1" uname="n1">{sets}</node></nodes>'
    cib = Cib.parse(f"<cib><configuration><crm_config/>{nodes}<resources/><constraints/></configuration><status/></cib>".encode())
    apply(cib, Change(set_watchdog_timeout(cib.root, "n1", 10), Origin("root", "test", "n1", 0)))
    assert node_watchdog_timeout(next(cib.root.iter("node"))) == "10"
    assert set_watchdog_timeout(cib.root, "n1", 10) == ()
