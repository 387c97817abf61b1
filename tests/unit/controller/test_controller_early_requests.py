"""A change that is requested while a node joins waits for the CIB agreement, and is applied once."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.ids import US_PER_S
from standfast.controller.node_effects import ClientDisconnected
from standfast.controller.requests.tool_requests import DEFERRAL_US_MAX, DEFERRED_REQUESTS_MAX
from tests.support.cluster import SimulatedCluster, served
from tests.support.configuration import DUMMY

CREATE = [{"kind": "create", "scope": "resources", "xml": DUMMY}]


def joining() -> SimulatedCluster:
    """Return a cluster whose members have installed a new view but have not synchronized the CIB yet."""
    rig = served()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rig, "settle", lambda: rig.run(0))
        rig.install(1, 2)
    assert not rig.host("n1").node.controller.is_cib_synced
    return rig


def answers(rig: SimulatedCluster, number: int) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = rig.host("n1").answers.get(number, [])
    return found


def test_change_requested_while_a_node_joins_is_applied_after_the_cib_is_synchronized() -> None:
    rig = joining()
    assert rig.ask("n1", "cib.apply", wait=False, operations=CREATE) == {}
    number = rig.requests
    rig.settle()
    assert [answer["ok"] for answer in answers(rig, number)] == [True]
    assert "dummy" in rig.where()


def test_deferred_change_is_dropped_when_its_client_disconnects() -> None:
    rig = joining()
    rig.ask("n1", "cib.apply", wait=False, operations=CREATE)
    rig.step(rig.host("n1"), ClientDisconnected(rig.requests))
    rig.settle()
    assert "dummy" not in rig.where()


def test_deferred_requests_are_limited_in_number_and_time_out(monkeypatch: pytest.MonkeyPatch) -> None:
    rig = joining()
    monkeypatch.setattr(rig, "deliver", lambda *_: None)  # Drop all messages, so that the members never agree on a CIB.
    numbers = []
    for _ in range(DEFERRED_REQUESTS_MAX + 1):
        rig.ask("n1", "cib.apply", wait=False, operations=CREATE)
        numbers.append(rig.requests)
    rig.run(DEFERRAL_US_MAX / US_PER_S - 1)
    assert [len(answers(rig, number)) for number in numbers] == [0] * DEFERRED_REQUESTS_MAX + [1]
    rig.run(2)
    assert {answers(rig, number)[0]["reports"][0]["code"] for number in numbers} == {"controller.no-view"}
