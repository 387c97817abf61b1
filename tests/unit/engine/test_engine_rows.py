"""Tests of the reachability table, in which each node tracks which nodes hear each other.

The optimized merge must match a simple reference implementation. Every row must reach every node, as long as one of every few
gossip messages arrives.
"""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.base.ids import NodeId
from standfast.engine.embedded.reachability import ReachabilityTable
from standfast.engine.engine_contract import ViewId
from standfast.engine.packet_format import (
    REACHABILITY_ROWS_MAX,
    Gossip,
    Incarnation,
    ReachabilityRow,
    read_packet,
    write_packet,
    write_record,
)
from tests.repeats import examples

NODES = 5
LIVES = tuple(Incarnation(NodeId(node), boot) for node in range(1, NODES + 1) for boot in (1, 2))
STRANGER = Incarnation(NodeId(99), 1)
VOTES = {NodeId(node): 1 for node in range(1, NODES + 1)}
ME, *OTHERS = LIVES

some_lives = st.lists(st.sampled_from((*OTHERS, STRANGER)), max_size=6, unique=True).map(lambda got: tuple(sorted(got)))
some_rows = st.builds(
    ReachabilityRow,
    st.sampled_from(LIVES),
    st.integers(0, 3),
    some_lives,
    st.builds(ViewId, st.integers(1, 2), st.sampled_from([NodeId(1), NodeId(2)])),
    some_lives,
)
some_gossip = st.lists(some_rows, max_size=8, unique_by=lambda row: row.incarnation).map(
    lambda rows: Gossip(tuple(sorted(rows, key=lambda row: row.incarnation)))
)
steps = st.lists(
    st.one_of(
        st.tuples(st.just("tells"), st.sampled_from(OTHERS), some_gossip),
        st.tuples(st.just("hears"), some_lives, st.none()),
        st.tuples(st.just("enters"), some_lives, st.integers(1, 9)),
    ),
    max_size=25,
)


class Plain:
    """A reference implementation of the rules in reachability.py, without any optimization."""

    def __init__(self) -> None:
        self.rows = {ME: ReachabilityRow(ME, 0, ())}
        self.first_hand: set[Incarnation] = set()

    def mine(self, **changed: object) -> None:
        mine = self.rows[ME]
        self.rows[ME] = replace(mine, version=mine.version + 1, **changed)
        self.prune()

    def learn(self, gossip: Gossip, teller: Incarnation) -> None:
        hears = self.rows[ME].hears
        self.first_hand &= set(hears)
        for row in gossip.rows:
            if row.incarnation == ME or STRANGER in (row.incarnation, *row.hears, *row.members):
                continue
            known = self.rows.get(row.incarnation)
            is_newer = known is None or row.version > known.version
            if row.incarnation == teller:
                if is_newer or row.incarnation not in self.first_hand:
                    self.rows[row.incarnation] = row
                if row.incarnation in hears:
                    self.first_hand.add(row.incarnation)
            elif is_newer and row.incarnation not in self.first_hand:
                self.rows[row.incarnation] = row
        self.prune()

    def prune(self) -> None:
        reached, frontier = {ME}, [ME]
        while frontier:
            for life in self.rows[frontier.pop()].hears:
                if life in self.rows and life not in reached:
                    reached.add(life)
                    frontier.append(life)
        self.rows = {life: self.rows[life] for life in reached}

    def views(self) -> dict[Incarnation, ViewId]:
        latest: dict[Incarnation, ViewId] = {}
        for row in self.rows.values():
            for life in row.members:
                latest[life] = max(latest.get(life, row.view), row.view)
        return latest


@given(steps)
@settings(max_examples=examples(300), deadline=None)
@pytest.mark.thorough
def test_optimized_gossip_merge_matches_the_reference_implementation(history: list[tuple[str, object, object]]) -> None:
    rows, plain = ReachabilityTable(ME, VOTES), Plain()
    for verb, what, more in history:
        before = dict(plain.rows)
        match verb, what, more:
            case "tells", Incarnation() as teller, Gossip() as gossip:
                told = rows.merge(gossip, teller)
                plain.learn(gossip, teller)
                assert told == (plain.rows != before)
            case "hears", tuple() as lives, None:
                lives = tuple(life for life in lives if life != STRANGER)
                if rows.set_reachable_peers(lives):
                    plain.mine(hears=lives)
            case "enters", tuple() as lives, int() as seq:
                members = tuple(sorted({ME, *lives} - {STRANGER}))
                rows.set_view(ViewId(seq, NodeId(1)), members)
                plain.mine(view=ViewId(seq, NodeId(1)), members=members)
        rows.check()
        assert {row.incarnation: row for row in rows.to_gossip_record().rows} == plain.rows
        chosen = {life.node: life for life in sorted(plain.rows)}
        latest = plain.views()
        assert rows._latest_view_by_node(chosen) == {node: latest[life] for node, life in chosen.items() if life in latest}


@pytest.mark.slow
@given(st.data())
@settings(max_examples=examples(60), deadline=None)
def test_every_node_learns_each_reachability_report_despite_lost_gossip(data: st.DataObject) -> None:
    """Digests are late, gossip is lost and links may be one-way. Each hop may take only a bounded number of rounds."""
    count, losses = data.draw(st.integers(3, 8)), data.draw(st.integers(0, 3))
    lives = [Incarnation(NodeId(n), 1) for n in range(1, count + 1)]
    votes = {life.node: 1 for life in lives}
    pairs = {(n, data.draw(st.integers(0, n - 1))) for n in range(1, count)}  # A tree gives the longest paths.
    wires = {(a, b) for one, other in pairs for a, b in ((one, other), (other, one))}
    extra = st.tuples(st.integers(0, count - 1), st.integers(0, count - 1)).filter(lambda pair: pair[0] != pair[1])
    wires |= set(data.draw(st.lists(extra, max_size=3)))  # The extra links are one-way.
    nodes = [ReachabilityTable(life, votes) for life in lives]
    for n, node in enumerate(nodes):
        node.set_reachable_peers(tuple(lives[a] for a, b in sorted(wires) if b == n))
    seen = dict.fromkeys(wires, -1)
    lost = dict.fromkeys(wires, 0)

    def round_of_tellings() -> None:
        late = {wire: nodes[wire[0]].digest for wire in wires}
        for a, b in sorted(wires):
            if seen.get((b, a), -1) == nodes[a].digest:
                continue
            if lost[a, b] < losses and data.draw(st.booleans()):
                lost[a, b] += 1
                continue
            lost[a, b] = 0
            nodes[b].merge(nodes[a].to_gossip_record(), lives[a])
        seen.update(late)

    def is_everywhere() -> bool:
        return len({node.digest for node in nodes}) == 1

    rounds = 2 * count * (losses + 1)
    for _ in range(rounds):
        round_of_tellings()
    assert is_everywhere()
    nodes[-1].set_view(ViewId(5, NodeId(1)), tuple(lives[:2]))
    for _ in range(rounds):
        round_of_tellings()
    assert is_everywhere()


def test_gossip_stays_within_its_size_limit_when_restarted_nodes_join_the_membership() -> None:
    most = REACHABILITY_ROWS_MAX // 2
    votes = {NodeId(n): 1 for n in range(1, most + 1)}
    me, friend, *rest = (Incarnation(NodeId(n), 1) for n in range(1, most + 1))
    rows = ReachabilityTable(me, votes)
    rows.set_reachable_peers((friend,))
    # The friend's row lists each other node twice, with an old and an invented incarnation.
    old = tuple(Incarnation(life.node, boot) for life in rest for boot in (1, 2))
    assert rows.merge(Gossip((ReachabilityRow(friend, 1, tuple(sorted((me, *old)))),)), friend)
    rows.set_view(ViewId(2, me.node), tuple(sorted((me, friend, *(Incarnation(life.node, 3) for life in rest)))))
    rows.check()
    told = rows.to_gossip_record()
    assert read_packet(write_packet(1, [write_record(told)])) == (1, [told])
