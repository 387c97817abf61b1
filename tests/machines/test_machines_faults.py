"""Test the rows of the table "Fault by fault" in docs/failover-ip.md in sequence, on one cluster of virtual machines."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from tests.machines import holder_faults

if TYPE_CHECKING:
    from tests.machines.conftest import Cluster

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(1800)]
SOFTWARE = holder_faults.SOFTWARE
AFTERMATH_S = 8.0
"""After a fault that should cause no failover, wait this long to be sure that none happens."""
STALL_S = 3.0
"""The longest outage allowed without a failover. The peer tolerates the same delay (conftest.PATIENT).

An emulated host answers late while its daemons start at real-time priority.
"""
TWO_COPIES_AFTER_A_PAUSE_S = STALL_S + 2.65 + 7
"""How long a resumed host may run the service beside its successor: the "frozen host" of rare-limits.md, plus the stop.

Before it stops a unit, the cluster must reload systemd. That takes an emulated host up to 7 s.
"""


@pytest.mark.parametrize("fault", [*holder_faults.OF_STANDFAST, *holder_faults.OF_THE_MACHINE], ids=lambda fault: fault.name)
def test_address_has_one_holder_after_each_fault(cluster: Cluster, fault: holder_faults.Fault) -> None:
    holder, since_s = cluster.prepared_for(fault), time.monotonic()
    fault.happens(holder, cluster.other(holder))
    time.sleep(0 if fault.moves else AFTERMATH_S)
    now = cluster.settle()
    print(f"{fault.name}: no answer for {cluster.view.longest_gap_s(since_s):.2f} s\n{cluster.report(since_s)}")
    assert cluster.view.holders.together_s(since_s) <= fault.both_s
    assert fault.moves in (None, now is not holder)
    if fault.is_pause:
        assert cluster.view.lives.together_s(since_s) <= TWO_COPIES_AFTER_A_PAUSE_S
    if fault.name == "power cut":
        assert cluster.view.lives.together_s(since_s) == 0
    if fault.moves is False:
        assert len(cluster.view.lives.since(since_s)) == 1, "the service was restarted"
        assert cluster.view.longest_gap_s(since_s) < STALL_S
    source = holder.run("ip route get 172.16.0.1").partition(" src ")[2].split()[0]
    assert source == holder.address
