"""Tests that `wait_for_all` defaults to the value of `two_node` and can be overridden."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.config.parse_corosync_conf import parse_config
from standfast.engine.quorum_settings import resolve_quorum_rules
from standfast.startup.quorum_section import quorum_settings

CONF = """\
totem {
  version: 2
  cluster_name: c
}
nodelist {
  node {
    ring0_addr: 192.0.2.1
    nodeid: 1
  }
  node {
    ring0_addr: 192.0.2.2
    nodeid: 2
  }
}
quorum {
  provider: corosync_votequorum
  two_node: 1
  %s
}
"""


@pytest.mark.parametrize(("written", "waits"), [("", True), ("wait_for_all: 0", False), ("wait_for_all: 1", True)])
def test_wait_for_all_is_on_with_two_node_unless_it_is_set_explicitly(written: str, waits: bool) -> None:
    settings = quorum_settings(parse_config((CONF % written).encode()).quorum)
    rules, _ = resolve_quorum_rules(settings, {NodeId(1): 1, NodeId(2): 1})
    assert rules.two_node
    assert rules.wait_for_all is waits
