"""Tests for adding and removing nodes in corosync.conf: ids, links, and quorum options that depend on the node count."""

from __future__ import annotations

import pytest

from standfast.base.report import Refused
from standfast.config.cluster_config import ClusterConfig
from standfast.config.corosync_conf_edit import with_node_added, with_replaced_node, without_node
from standfast.config.parse_corosync_conf import parse_config

ONE = """totem {
  version: 2
}
nodelist {
  # the first
  node {
    ring0_addr: 10.0.0.1
    name: a
    nodeid: 1
  }
}
quorum {
  provider: corosync_votequorum
}
"""
OLD = """totem {
  version: 2
}
nodelist {
  node {
    ring0_addr: 10.0.0.1
    ring1_addr: 10.0.1.1
  }
  node {
    ring0_addr: 10.0.0.2
    ring1_addr: 10.0.1.2
  }
}
quorum {
  provider: corosync_votequorum
  expected_votes: 2
}
"""


def read(text: str) -> ClusterConfig:
    return parse_config(text.encode(), "corosync.conf", lambda name, _: name)


def test_two_node_option_is_on_only_while_the_nodelist_has_two_nodes() -> None:
    text = ONE
    for number, (name, is_pair) in enumerate((("b", True), ("c", False), ("d", False)), start=2):
        text = with_node_added(text, read(text), name, f"10.0.0.{number}", ())
        config = read(text)
        assert [(node.id, node.name) for node in config.nodelist][-1] == (number, name)
        assert (config.quorum.two_node, config.quorum.wait_for_all) == (is_pair, is_pair)
    assert "# the first" in text
    for name, is_pair in (("a", False), ("10.0.0.3", True), ("4", False)):
        text = without_node(text, read(text), name)
        assert read(text).quorum.two_node == is_pair
    assert [node.name for node in read(text).nodelist] == ["b"]
    with pytest.raises(Refused, match="b is the only node"):
        without_node(text, read(text), "b")


def test_adding_a_node_to_a_legacy_corosync_conf_updates_links_and_expected_votes() -> None:
    """The file has no nodeids, a second link, and an explicit expected_votes."""
    text = with_node_added(OLD, read(OLD), "c", "10.0.0.3", ("10.0.0.3/24", "192.0.2.3/24", "10.0.1.3/24"))
    config = read(text)
    assert config.nodelist[2].addresses == ((0, "10.0.0.3"), (1, "10.0.1.3"))
    assert config.nodelist[2].id == 167772163
    assert config.quorum.expected_votes == 3
    assert not config.quorum.two_node
    with pytest.raises(Refused, match=r"no address in the network of 10\.0\.1\.1"):
        with_node_added(OLD, read(OLD), "c", "10.0.0.3", ("10.0.0.3/24",))


def test_adding_a_node_with_a_duplicate_name_or_address_is_rejected() -> None:
    with pytest.raises(Refused, match=r"the cluster already has a node a: it is at 10\.0\.0\.1 \(give the new host another name"):
        with_node_added(ONE, read(ONE), "a", "10.0.0.2", ())
    with pytest.raises(Refused, match=r"a node with the address 10\.0\.0\.1: a .*crm cluster remove a on another node"):
        with_node_added(ONE, read(ONE), "b", "10.0.0.1", ())
    with pytest.raises(Refused, match="no node z"):
        without_node(ONE, read(ONE), "z")


def test_a_replaced_node_keeps_its_id() -> None:
    text = with_node_added(ONE, read(ONE), "b", "10.0.0.2", ())
    assert with_replaced_node(text, read(text), "a", read(text).nodelist[0].addresses[0][1], ()) == text, (
        "the same host, a new disk"
    )
    config = read(with_replaced_node(text, read(text), "a", "10.0.0.9", ()))
    assert [(node.id, node.name, node.address(0)) for node in config.nodelist] == [(1, "a", "10.0.0.9"), (2, "b", "10.0.0.2")]
    assert read(with_replaced_node(OLD, read(OLD), "new-host", "10.0.0.1", ("10.0.1.1/24",))).nodelist[0].name == "new-host"
    old = read(with_replaced_node(OLD, read(OLD), "10.0.0.1", "10.0.0.9", ("10.0.1.9/24",)))
    assert old.nodelist[0].id == 167772161


def test_replacing_a_node_that_is_not_in_the_nodelist_is_rejected_with_a_remedy() -> None:
    text = with_node_added(ONE, read(ONE), "b", "10.0.0.2", ())
    with pytest.raises(Refused, match=r"no node c: it has a, b \(give this host the lost one's name.* crm cluster remove NAME"):
        with_replaced_node(text, read(text), "c", "10.0.0.2", ())


@pytest.mark.parametrize("name", ["b }", "a\nb", "x{"])
def test_node_name_with_invalid_characters_is_rejected(name: str) -> None:
    with pytest.raises(Refused, match="cannot be a node's name"):
        with_node_added(ONE, read(ONE), name, "10.0.0.2", ())
