"""The two most common faults: the hypervisor pauses the host that holds the address, or that host loses power."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from tests.machines.holder_faults import BOTH_AFTER_A_PAUSE_S

if TYPE_CHECKING:
    from tests.machines.conftest import Cluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(1800)]


def test_resumed_host_does_not_take_the_address_and_service_back_from_its_successor(cluster: Cluster) -> None:
    holder, since_s = cluster.settle(), time.monotonic()
    holder.qmp("stop")
    time.sleep(10)
    holder.qmp("cont")
    resumed_s = time.monotonic()
    print(f"paused for 10 s: no answer for {cluster.view.longest_gap_s(since_s):.1f} s")
    now = cluster.settle()
    print(f"after it: {cluster.view.longest_gap_s(resumed_s):.1f} s\n{cluster.report(since_s)}")
    assert now is not holder
    assert cluster.view.holders.together_s(resumed_s) <= BOTH_AFTER_A_PAUSE_S


def test_standby_takes_over_when_the_active_host_loses_power(cluster: Cluster) -> None:
    holder, since_s = cluster.settle(), time.monotonic()
    holder.qmp("system_reset")
    now = cluster.settle()
    print(f"reset: no answer for {cluster.view.longest_gap_s(since_s):.1f} s\n{cluster.report(since_s)}")
    assert now is not holder
    assert cluster.view.holders.together_s(since_s) == 0
    assert cluster.view.lives.together_s(since_s) == 0
