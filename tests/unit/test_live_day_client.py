"""The trace of a live day says which host has answered the client, because rule 6 judges by that."""

from __future__ import annotations

from math import inf

import pytest

from standfast.lab.lab_network import Answered
from tests.agent_calls.live_day import CLIENT_INTERVAL_S, client_entries


@pytest.mark.parametrize(
    ("hosts", "now_s", "expected"),
    [
        ("aaaa", 0.5, [("a", 0, inf)]),
        ("aabb", 0.5, [("a", 0, 0.1), ("b", 0.1, inf)]),
        ("aa--bb", 1.3, [("a", 0, 0.1), ("", 0.1, 0.2), ("b", 0.2, inf)]),
        ("aa--aa", 1.3, [("a", 0, 0.1), ("", 0.1, 0.2), ("a", 0.2, inf)]),
        ("--aa", 1.2, [("", 0.05, 0.1), ("a", 0.1, inf)]),
        ("aa", 5, [("a", 0, 0.1), ("", 0.1, inf)]),
    ],
)
def test_each_moment_has_the_host_that_answered_or_none(hosts: str, now_s: float, expected: list[tuple]) -> None:
    """Each letter of `hosts` is the host that answers one request, and a dash is a lost request."""
    asked = [(100 + number * CLIENT_INTERVAL_S, host, number) for number, host in enumerate(hosts) if host != "-"]
    answers = [Answered(asked_s + 0.001, asked_s, host, number) for asked_s, host, number in asked]

    entries = client_entries(answers, zero_s=100, now_s=now_s)

    assert [(each.node, round(each.begin_s, 2), round(each.end_s, 2)) for each in entries] == expected
