"""What a view records about the last heartbeat of a lost node."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

from standfast.base.cluster_events import ViewChanged
from standfast.base.effects import TimerFired
from standfast.controller.node_effects import Now
from standfast.controller.observers.observer_effects import LossTimesRead, StoreEntry
from standfast.controller.observers.recorder import Recorder
from standfast.history.history_entries import NodeLossTimestamps

MS = 1000


@pytest.mark.parametrize(
    ("silent_ms", "is_reachable", "recorded"),
    [
        (4001, False, {"silent_ms": {"a": 4000}}),
        (0, True, {"silent_ms_max": {"a": 5000}}),
        (2, True, {"silent_ms_max": {"a": 5000}}),
    ],
)
def test_heartbeat_of_a_rebooted_node_does_not_date_its_loss(silent_ms: int, is_reachable: bool, recorded: dict) -> None:
    """The engine may hear the node again before the view with that node arrives."""
    controller: Any = Mock(node_names_by_id=dict, managers=Mock(quorum=None, timeout_us=5000 * MS))
    controller.identity.name = "b"
    recorder, lost, read = Recorder(controller), Now(10_000 * MS, 10), Now(10_001 * MS, 10)
    times = NodeLossTimestamps.from_ages(read.us, silent_ms, 0, is_host_up=False, is_reachable=is_reachable)
    steps = (lost, ViewChanged(("b",), left=("a",))), (lost, TimerFired()), (read, LossTimesRead({"a": times}))
    (view,) = (effect for step in steps for effect in recorder.step(*step) if isinstance(effect, StoreEntry))
    assert {name: value for name, value in view.facts.items() if name.startswith("silent")} == recorded
