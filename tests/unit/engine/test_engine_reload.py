"""Tests of the reload protocol with malformed, duplicate and out-of-turn messages."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.base.report import Refused
from standfast.engine.embedded.cluster_reload import FIRST_RELOAD_MESSAGE_TYPE, SETTING_DIGESTS_MAX, ConfigReloadProtocol
from standfast.engine.engine_effects import ConfFileValidated, ReadAndValidateConfFile, ReloadedSettings, ReloadEnded, StepOutput

ONE, TWO = NodeId(1), NodeId(2)
DRAFT = ReloadedSettings(2000, 375, 0, (("totem.token", 7),))
NAMES = {ONE: "node1", TWO: "node2"}


class Line:
    """The reload protocols of two nodes. Their messages are collected in a list, and the test decides when to deliver each."""

    def __init__(self) -> None:
        self.words: list[tuple[NodeId, bytes]] = []
        self.output = StepOutput()
        self.rooms = {
            node: ConfigReloadProtocol(node, node * 1000, NAMES, lambda _, word, n=node: self.words.append((n, word)))  # type: ignore[misc]
            for node in (ONE, TWO)
        }

    def deliver(self, to: NodeId, sender: NodeId, word: bytes) -> ReloadedSettings | None:
        return self.rooms[to].on_message(0, self.output, sender, word, (ONE, TWO))

    def effects(self) -> list[ReadAndValidateConfFile | ReloadEnded]:
        return [each for each in self.output.drain()[0] if isinstance(each, ReadAndValidateConfFile | ReloadEnded)]


def test_reload_is_applied_once_all_nodes_agree_and_duplicate_answers_are_ignored() -> None:
    line = Line()
    line.rooms[ONE].request(0, DRAFT)
    [(_, ask)] = line.words
    assert line.deliver(ONE, ONE, ask) is None
    [read] = line.effects()
    assert isinstance(read, ReadAndValidateConfFile)
    line.rooms[ONE].on_file_read(0, ConfFileValidated(read.number, DRAFT), "")
    yes = line.words[-1][1]
    assert line.deliver(ONE, ONE, yes) is None
    assert line.deliver(ONE, ONE, yes) is None
    assert line.deliver(ONE, NodeId(9), yes) is None
    assert line.deliver(ONE, TWO, yes) == DRAFT
    assert line.effects() == [ReloadEnded(read.number, is_applied=True, is_asker=True, reports=())]
    assert line.deliver(ONE, TWO, yes) is None


def test_peer_cannot_consent_to_a_reload_for_this_node_or_cancel_one_it_did_not_request() -> None:
    line = Line()
    line.rooms[ONE].request(0, DRAFT)
    [(_, ask)] = line.words
    line.deliver(TWO, ONE, ask)
    [read] = line.effects()
    assert isinstance(read, ReadAndValidateConfFile)
    number = ask[1:9]
    drop = bytes([FIRST_RELOAD_MESSAGE_TYPE + 2]) + number + (3).to_bytes(4, "big") + b"bye"
    yes = bytes([FIRST_RELOAD_MESSAGE_TYPE + 1]) + number + bytes(4)
    assert line.deliver(TWO, TWO, drop) is None
    assert line.effects() == []
    assert line.deliver(TWO, ONE, yes) is None
    assert line.deliver(TWO, ONE, drop) is None
    [ended] = line.effects()
    assert isinstance(ended, ReloadEnded)
    assert (ended.is_applied, ended.is_asker, ended.reports[0].why) == (False, False, "bye")


def test_reload_refusal_text_is_sanitized_and_truncated() -> None:
    line = Line()
    line.rooms[ONE].request(0, DRAFT)
    line.deliver(ONE, ONE, line.words[0][1])
    [read] = line.effects()
    line.rooms[ONE].on_file_read(0, ConfFileValidated(read.number, None, "\x1b[2J" + "ä" * 5000), "")
    line.deliver(ONE, ONE, line.words[-1][1])
    [ended] = line.effects()
    assert isinstance(ended, ReloadEnded)
    assert ended.reports[0].why.startswith("?[2J")
    assert 300 < len(ended.reports[0].why) < 600


def test_second_reload_is_refused_while_one_is_in_progress() -> None:
    line = Line()
    line.rooms[ONE].request(0, DRAFT)
    with pytest.raises(Refused, match="in progress"):
        line.rooms[ONE].request(0, DRAFT)


@given(st.lists(st.tuples(st.sampled_from([ONE, TWO]), st.binary(max_size=60)), max_size=12))
def test_arbitrary_reload_messages_never_apply_settings_or_break_invariants(words: list[tuple[NodeId, bytes]]) -> None:
    line = Line()
    line.rooms[ONE].request(0, DRAFT)
    line.deliver(TWO, ONE, line.words[0][1])
    for sender, rest in words:
        for kind in range(FIRST_RELOAD_MESSAGE_TYPE, FIRST_RELOAD_MESSAGE_TYPE + 4):
            with contextlib.suppress(Malformed):
                assert line.deliver(TWO, sender, bytes([kind]) + rest) is None
        line.rooms[TWO].check()


def test_reload_request_with_too_many_setting_digests_is_rejected_as_malformed() -> None:
    line = Line()
    with pytest.raises(Malformed):
        line.deliver(TWO, ONE, bytes([FIRST_RELOAD_MESSAGE_TYPE]) + bytes(8) + (SETTING_DIGESTS_MAX + 1).to_bytes(2, "big"))
