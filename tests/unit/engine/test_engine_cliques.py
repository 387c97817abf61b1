"""Tests of how nodes are partitioned into cliques: known network failures, and properties of arbitrary graphs."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.ids import NodeId
from standfast.engine.embedded.reachability import ReachabilityTable, cliques_up_to_node
from standfast.engine.engine_contract import ViewId
from standfast.engine.packet_format import NO_VIEW, Gossip, Incarnation, ReachabilityRow

Hears = dict[NodeId, frozenset[NodeId]]


def clique_containing_node(*arguments) -> tuple[NodeId, ...]:
    return list(cliques_up_to_node(*arguments))[-1]


def graph(nodes: int, *cuts: tuple[int, int]) -> Hears:
    """Return a graph in which every node hears every other, except across `cuts`. A cut blocks both directions."""
    gone = {*cuts, *((b, a) for a, b in cuts)}
    return {
        NodeId(a): frozenset(NodeId(b) for b in range(1, nodes + 1) if b != a and (a, b) not in gone) for a in range(1, nodes + 1)
    }


@pytest.mark.parametrize(
    ("hears", "cliques"),
    [
        (graph(3), ((1, 2, 3), (1, 2, 3), (1, 2, 3))),
        (graph(3, (1, 3)), ((1, 2), (1, 2), (3,))),
        (graph(3, (1, 2)), ((1, 3), (2,), (1, 3))),
        (graph(4, (1, 3), (1, 4), (2, 3), (2, 4)), ((1, 2), (1, 2), (3, 4), (3, 4))),
        (graph(5, (1, 2)), ((1, 3, 4, 5), (2,), (1, 3, 4, 5), (1, 3, 4, 5), (1, 3, 4, 5))),
        (graph(5, (1, 2), (1, 3)), ((1,), (2, 3, 4, 5), (2, 3, 4, 5), (2, 3, 4, 5), (2, 3, 4, 5))),
        (graph(5, (1, 2), (2, 3), (3, 4), (4, 5), (5, 1)), ((1, 3), (2, 4), (1, 3), (2, 4), (5,))),
    ],
)
def test_known_network_failures_yield_the_expected_cliques(hears: Hears, cliques: tuple[tuple[int, ...], ...]) -> None:
    assert tuple(clique_containing_node(node, hears, {}, {}, {}) for node in hears) == cliques


def test_clique_with_more_votes_beats_one_with_more_nodes() -> None:
    hears = graph(4, (1, 2), (1, 3), (1, 4))
    hears[NodeId(1)] = hears[NodeId(1)] | {NodeId(2)}
    hears[NodeId(2)] = hears[NodeId(2)] | {NodeId(1)}
    assert clique_containing_node(NodeId(2), hears, {NodeId(1): 5}, {}, {}) == (1, 2)


@pytest.mark.parametrize(
    ("views", "expected"),
    [
        ((9, 7, 7), (2, 3)),  # 1 is reachable again only from 3. Nodes 2 and 3 share a view, so they stay together.
        ((7, 7, 9), (1, 3)),  # 3 is reachable again only from 1. No clique shares a view, so the lowest ids win.
        ((7, 7, 7), (1, 3)),  # All nodes share a view, so the lowest ids win.
        ((0, 0, 0), (1, 3)),  # No node is in a view yet.
    ],
)
def test_existing_membership_is_not_split_for_a_fully_connected_group_of_equal_size(
    views: tuple[int, ...], expected: tuple[int, ...]
) -> None:
    hears = graph(3, (1, 2))
    places = {NodeId(n): ViewId(seq, NodeId(1)) if seq else NO_VIEW for n, seq in enumerate(views, 1)}
    assert clique_containing_node(NodeId(3), hears, {}, places, {}) == expected


@given(st.integers(1, 9), st.data())
def test_any_graph_is_divided_into_cliques(nodes: int, data: st.DataObject) -> None:
    pairs = [(a, b) for a in range(1, nodes + 1) for b in range(1, nodes + 1) if a != b]
    heard = set(data.draw(st.lists(st.sampled_from(pairs), unique=True))) if pairs else set()
    hears: Hears = {NodeId(a): frozenset(NodeId(b) for b in range(1, nodes + 1) if (a, b) in heard) for a in range(1, nodes + 1)}
    cliques = {node: clique_containing_node(node, hears, {}, {}, {}) for node in hears}
    for node, clique in cliques.items():
        assert node in clique
        assert all(cliques[other] == clique for other in clique), "not a partition"
        assert all(b in hears[a] for a in clique for b in clique if a != b), "not a clique"


def test_clique_search_terminates_for_64_nodes_with_many_broken_links() -> None:
    cuts = tuple((a, b) for a in range(1, 65) for b in range(a + 1, 65) if (a * 7 + b * 13) % 11 == 0)
    assert len(clique_containing_node(NodeId(1), graph(64, *cuts), {}, {}, {})) > 1


def test_reachability_table_keeps_only_the_newest_report_of_each_reachable_node() -> None:
    a, b, c = (Incarnation(NodeId(n), 10 * n) for n in (1, 2, 3))
    rows = ReachabilityTable(a, {NodeId(1): 1, NodeId(2): 1, NodeId(3): 1})
    assert not rows.merge(Gossip((ReachabilityRow(b, 5, (a,)),)), b), "nobody here hears it"
    rows.set_reachable_peers((b,))
    assert rows.merge(Gossip((ReachabilityRow(b, 5, (a, c)), ReachabilityRow(c, 2, (b,)))), b)
    assert not rows.merge(Gossip((ReachabilityRow(b, 4, ()),)), b), "older"
    assert rows.desired_views()[-1] == (a, b)
    rows.set_reachable_peers(())
    assert rows.to_gossip_record().rows == (ReachabilityRow(a, 2, ()),)
    rows.check()


def test_gossip_about_unconfigured_nodes_is_ignored() -> None:
    a, b = Incarnation(NodeId(1), 1), Incarnation(NodeId(9), 9)
    rows = ReachabilityTable(a, {NodeId(1): 1})
    rows.set_reachable_peers((b,))
    rows.merge(Gossip((ReachabilityRow(b, 1, (a,)),)), b)
    assert rows.desired_views()[-1] == (a,)


def test_outdated_reachability_report_of_a_member_does_not_change_the_proposed_membership() -> None:
    """Nodes 1 and 3 cannot hear each other. 1 and 2 are in view 8, but 2's outdated row still shows view 7 with node 3."""
    a, b, c = (Incarnation(NodeId(n), 10 * n) for n in (1, 2, 3))
    old, new = ViewId(7, NodeId(1)), ViewId(8, NodeId(1))
    rows = ReachabilityTable(a, {NodeId(1): 1, NodeId(2): 1, NodeId(3): 1})
    rows.set_reachable_peers((b,))
    rows.set_view(new, (a, b))
    rows.merge(Gossip((ReachabilityRow(b, 5, (a, c), old, (a, b, c)), ReachabilityRow(c, 2, (b,), old, (a, b, c)))), b)
    assert rows.desired_views()[-1] == (a, b)
    rows.check()
