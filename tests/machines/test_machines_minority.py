"""Isolate the address holder among three hosts: by blocking only its heartbeats, by pausing it, or by pulling its cable."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from tests.machines.holder_faults import BOTH_AFTER_A_PAUSE_S, Fault, pause, pull_the_cable, typed

if TYPE_CHECKING:
    from tests.machines.conftest import Cluster

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(1800)]
HOSTS = 3
_NO_HEARTBEATS = "ipproto 17 dport 5405 blackhole"  # 17 is UDP. These hosts have no /etc/protocols.
FAULTS = (
    Fault("split", typed(f"ip rule add {_NO_HEARTBEATS}; sleep 25; ip rule del {_NO_HEARTBEATS}"), moves=True),
    Fault("cable pulled", pull_the_cable, moves=True),
    Fault("paused for 10 s", pause(10), moves=True, both_s=BOTH_AFTER_A_PAUSE_S),
)


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_majority_takes_over_the_address_from_an_isolated_holder(cluster: Cluster, fault: Fault) -> None:
    holder, since_s = cluster.settle(), time.monotonic()
    fault.happens(holder, cluster.other(holder))
    now = cluster.settle()
    print(f"{fault.name}: no answer for {cluster.view.longest_gap_s(since_s):.2f} s\n{cluster.report(since_s)}")
    assert now is not holder
    assert cluster.view.holders.together_s(since_s) <= fault.both_s
