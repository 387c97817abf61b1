"""A host that is merely busy keeps its failover IP. A slow or paused manager does not delay the renewal of the address."""

from __future__ import annotations

import os
import signal
import time

import pytest

from standfast.base.ids import US_PER_S
from standfast.engine.embedded.manager_liveness import CIB_AGREEMENT_US_MAX
from standfast.lab.outage_measurements import BusyHost, Rig
from tests.live.rigs.durations import holds_for

pytestmark = pytest.mark.live

GAP_S_MAX = 0.1
PAUSE_S = 7.0
"""How long the manager is paused. The kernel removes an address that is not renewed within 6.25 s."""
ANSWER_S_MAX = 2.0
BUSY_SERVICES = 32


def unserved_s(rig: Rig, since_s: float) -> float:
    """Return the client's longest time without an answer since `since_s`. Assert that all answers came from one host."""
    assert len(rig.probe.served_by(since_s)) == 1
    outage_s = rig.probe.unanswered_s(since_s)
    assert outage_s is not None
    return outage_s


@pytest.mark.timed
@pytest.mark.slow
def test_manager_paused_for_seconds_causes_no_outage(cluster: Rig) -> None:
    host = cluster.lab.hosts[cluster.probe.wait_steady(10)]
    # A manager that stalls right after a view change may hold up its peers, and is replaced for that reason.
    holds_for("the view is unchanged", CIB_AGREEMENT_US_MAX / US_PER_S)
    start_s = time.monotonic()
    (manager,) = host.named("sf-manager")
    os.kill(manager, signal.SIGSTOP)
    holds_for("the paused manager's host has the address", PAUSE_S, lambda: cluster.watch.holders() == [host.name])
    os.kill(manager, signal.SIGCONT)
    holds_for("the resumed manager's host has the address", 1, lambda: cluster.watch.holders() == [host.name])
    assert unserved_s(cluster, start_s) < GAP_S_MAX
    assert cluster.watch.holders() == [host.name]


@pytest.mark.timed
def test_crm_mon_answers_quickly_on_a_host_with_busy_services(cluster: Rig) -> None:
    host = cluster.lab.hosts[cluster.probe.wait_steady(10)]
    took_s = []
    with BusyHost(loops=BUSY_SERVICES).endless_loops():
        for _ in range(3):
            start_s = time.monotonic()
            assert "Online:" in host.type("crm_mon -1")
            took_s.append(time.monotonic() - start_s)
    assert sorted(took_s)[1] < ANSWER_S_MAX
