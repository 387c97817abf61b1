"""Tests that members converge on the same history entries after a partition."""

from __future__ import annotations

from random import Random

import pytest

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.controller import manager_messages
from standfast.history.entry_exchange import (
    BATCH_ROWS_MAX,
    EntryBatch,
    HighestEntryNumbers,
    HistoryReplicator,
    build_entry_batch,
    decode,
    encode,
)
from standfast.history.history_entries import EntryRow

SECOND = 1_000_000


class Member:
    """A node with an in-memory store. It uses the exchange in the same way as runtime/manager/record_history.py."""

    def __init__(self, node: NodeId) -> None:
        self.node = node
        self.rows: dict[tuple[str, int], EntryRow] = {}
        self.exchange = HistoryReplicator(node, {})

    def write(self, number: int) -> None:
        self.store(((f"n{self.node}", number, number, "report", "{}"),))
        self.exchange.on_entry_written(f"n{self.node}", number)

    def store(self, rows: tuple[EntryRow, ...]) -> None:
        self.rows |= {(row[0], row[1]): row for row in rows}

    def says(self, now_us: int) -> bytes | None:
        said = self.exchange.step(now_us)
        self.exchange.check()
        if not isinstance(said, tuple):
            return encode(said, 1) if said is not None else None
        node, after = said
        found = tuple(self.rows[key] for key in sorted(self.rows) if key[0] == node and key[1] > after)
        return encode(build_entry_batch(self.node, node, after, found[:BATCH_ROWS_MAX]), 1)


def run(groups: list[list[Member]], now_us: int, seconds: int) -> int:
    """Run each group as its own view, in which all members get all messages in the same order. Return the number of messages."""
    count = 0
    for group in groups:
        for member in group:
            member.exchange.on_view(now_us, tuple(sorted(other.node for other in group)))
    for second in range(seconds):
        for group in groups:
            for payload in [said for member in group if (said := member.says(now_us + second * SECOND))]:
                count += 1
                message = decode(payload)
                assert message is not None
                for member in group:
                    member.store(member.exchange.on_message(message))
    return count


@pytest.mark.parametrize("seed", range(20))
def test_members_converge_on_the_same_entries_after_random_partitions(seed: int) -> None:
    random = Random(seed)
    members = [Member(NodeId(number)) for number in range(1, random.randint(2, 5) + 1)]
    now_us, number = 0, 0
    for _ in range(random.randint(1, 5)):
        for _ in range(random.randint(0, 250)):
            number += random.randint(1, 9)
            random.choice(members).write(number)
        shuffled = random.sample(members, len(members))
        edge = random.randint(0, len(members))
        run([group for group in (shuffled[:edge], shuffled[edge:]) if group], now_us, random.randint(1, 12))
        now_us += 60 * SECOND
    run([members], now_us, 120)
    assert all(member.rows == members[0].rows for member in members)
    assert all(member.exchange.is_in_sync for member in members)
    assert not any(member.exchange.members_with_newer_entries(now_us + 120 * SECOND) for member in members)
    assert run([members], now_us + 200 * SECOND, 30) <= 2 * len(members), "members that have the same go on talking"


def test_restarted_manager_receives_the_history_entries_that_it_lacks() -> None:
    old, new = Member(NodeId(1)), Member(NodeId(2))
    old.write(5)
    run([[old, new]], 0, 10)
    again = Member(NodeId(2))
    again.exchange.on_view(20 * SECOND, (NodeId(1), NodeId(2)))
    for second in range(20, 40):
        for payload in [said for member in (old, again) if (said := member.says(second * SECOND))]:
            message = decode(payload)
            assert message is not None
            for member in (old, again):
                member.store(member.exchange.on_message(message))
    assert again.rows == old.rows


def test_member_knows_which_peers_have_history_entries_that_it_lacks() -> None:
    one, two = Member(NodeId(1)), Member(NodeId(2))
    two.write(5)
    run([[one, two]], 0, 1)
    assert one.exchange.members_with_newer_entries(SECOND) == (2,), "nobody has said anything yet"
    assert one.exchange.members_with_newer_entries(60 * SECOND) == (), "an older release keeps no record, and never will"
    one.exchange.on_message(HighestEntryNumbers(NodeId(2), {"n2": 5}))
    assert one.exchange.members_with_newer_entries(60 * SECOND) == (2,)
    one.exchange.on_message(EntryBatch(NodeId(2), "n2", 0, tuple(two.rows.values())))
    assert one.exchange.members_with_newer_entries(SECOND) == ()


def test_history_messages_and_ordinary_manager_messages_are_not_mistaken_for_each_other() -> None:
    payload = encode(HighestEntryNumbers(NodeId(7), {"a": 3}, asks=True), 12)
    message = manager_messages.decode(payload[1:])
    assert (message.sender, message.view, message.change, message.order, message.event, message.action) == (
        7,
        12,
        b"",
        None,
        None,
        0,
    )
    ordinary = manager_messages.encode(manager_messages.ManagerMessage(NodeId(7), 3, 12))
    assert decode(payload[:1] + ordinary) is None


def test_truncated_history_message_is_rejected() -> None:
    payload = encode(EntryBatch(NodeId(1), "a", 0, (("a", 1, 1, "report", "{}"),)), 1)
    for length in range(9, len(payload)):
        with pytest.raises(Malformed):
            decode(payload[:length])


@pytest.mark.parametrize("kept", [0, 1, 3])
def test_history_entries_lost_in_a_power_cut_are_recovered_even_after_newer_ones_are_written(kept: int) -> None:
    one, two = Member(NodeId(1)), Member(NodeId(2))
    for number in (1, 2, 3):
        one.write(number)
    run([[one, two]], 0, 10)
    one.rows = {key: row for key, row in one.rows.items() if key[1] <= kept}
    one.exchange = HistoryReplicator(one.node, {"n1": kept} if kept else {})
    one.exchange.begin_own_entry_recovery("n1", kept)
    one.write(9)
    run([[one]], 20 * SECOND, 30)
    run([[one, two]], 60 * SECOND, 15)
    assert sorted(one.rows) == sorted(two.rows) == [("n1", number) for number in (1, 2, 3, 9)]
    assert one.exchange.is_in_sync
    assert two.exchange.is_in_sync
