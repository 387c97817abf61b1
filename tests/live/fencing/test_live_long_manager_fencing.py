"""A node whose manager dies is fenced only if the manager stays down, as docs/fencing.md says."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from standfast.lab.lab_network import wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for
from tests.live.rigs.power_switch import Switch, start_with_fencing

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(300)]

OBSERVATION_S = 10.0
"""How long to check that no fencing occurs: twice the time within which a dead manager must come back."""


@pytest.mark.timed
def test_node_is_fenced_only_if_its_dead_manager_is_not_restarted(rig: Rig, switch: Switch) -> None:
    holder, other = start_with_fencing(rig, switch)
    holder.signal_all(signal.SIGKILL, "sf-manager")
    holds_for("nobody is fenced", OBSERVATION_S, lambda: switch.thrown_s == {})
    assert rig.probe.wait_steady(20) == holder.name

    manager = holder.named("sf-manager")[0]
    supervisor = int(Path(f"/proc/{manager}/stat").read_text().rpartition(")")[2].split()[1])
    os.kill(supervisor, signal.SIGSTOP)
    os.kill(manager, signal.SIGKILL)
    wait_until("the node is fenced", lambda: holder.name in switch.thrown_s, 30)
    assert rig.probe.wait_steady(20, not_from=holder.name) == other.name
