"""Measure a service's outage with the timeouts that `crm cluster init sbd` sets, on hosts that run at native speed."""

from __future__ import annotations

import time

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import wait_until
from tests.live.rigs.debian_sbd_hosts import missing, sbd_hosts
from tests.live.rigs.durations import holds_for
from tests.live.rigs.shared_disk import Verdict, judge

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
    pytest.mark.skipif(bool(missing()), reason=missing() or "all is there"),
]
DEVICE = 'primitive stonith-sbd stonith:fence_sbd params pcmk_delay_base="test-node-1:2s" op monitor interval=3600\n'
PATIENT_LEASE_OVER_S = 10
"""A cluster keeps its long wait before fencing for one patient lease after it was made fast (docs/development/protocol.md)."""


@pytest.mark.timed
@pytest.mark.parametrize(("lost", "other"), [("test-node-1", "test-node-2"), ("test-node-2", "test-node-1")])
def test_the_service_of_a_crashed_host_is_back_within_15_s_in_a_fast_cluster(lost: str, other: str) -> None:
    with sbd_hosts(DEVICE, watchdog_s=4, msgwait_s=8) as disk:
        disk.lab.hosts[other].type("crm corosync set standfast.silence_floor_ms 375")
        holds_for("the lease from before the change may be in force", PATIENT_LEASE_OVER_S)
        if disk.writer() != lost:
            disk.lab.hosts[other].type("crm --wait node standby; crm --wait node online")
        wait_until(f"{lost} writes", lambda: disk.writer() == lost, 30, 0.2)
        lost_s = time.time()
        disk.power_off(lost)
        assert disk.wait_for_writer(30, not_on=lost) == other
        down_s = next(line.at_s for line in disk.lines(lost_s) if line.host == other) - lost_s
        print(f"{lost} crashed: no service for {down_s:.1f} s")
        assert down_s < 15
        assert other not in [name for _, name in disk.resets]
        assert judge(disk.lines()) == Verdict()
