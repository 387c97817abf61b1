"""Fencing protects a disk that two or three hosts share: never two writers, no lost write, and no healthy host fenced."""

from __future__ import annotations

import time

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import wait_for_cluster
from standfast.lab.lab_network import wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.shared_disk import Verdict, judge, shared_disk

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]
WATCHED_S = 3
"""How long to check that no second writer and no further fencing follows."""


def test_fabric_fenced_node_regains_disk_access_only_after_a_restart() -> None:
    """The node's cable is cut briefly. The node keeps running, and learns that it was fenced when it reconnects."""
    with shared_disk(3, "fence_fabric") as disk:
        lost = disk.wait_for_writer(10)
        host = disk.lab.hosts[lost]
        disk.lab.cut(lost)
        holder = disk.wait_for_writer(20, not_on=lost)
        disk.lab.heal(lost)
        wait_until("the lost node learns that it was fenced", lambda: not host.named("sf-manager"), 30, 0.2)
        moved_s = time.time()
        holds_for("nobody else writes", WATCHED_S, lambda: {line.host for line in disk.lines(moved_s)} <= {holder})
        assert {line.host for line in disk.lines(moved_s)} == {holder}
        assert [(throw.action, throw.target) for throw in disk.thrown if throw.target == lost][-1] == ("off", lost)

        disk.power_off(lost)
        disk.power_on(lost)
        wait_until("it has its access again", (disk.folder / f"access.{lost}").exists, 30, 0.2)
        assert judge(disk.lines()) == Verdict()
        assert disk.shot() == [lost]


@pytest.mark.long
def test_coordinator_node_whose_resource_fails_to_stop_is_fenced_exactly_once() -> None:
    with shared_disk(2, "fence_power") as disk:
        first = disk.lab.hosts["test-node-1"]
        if disk.wait_for_writer(10) != first.name:
            first.type(f"crm resource move service {first.name}")
            disk.wait_for_writer(30, not_on="test-node-2")
            first.type("crm_resource --wait --timeout 30")  # The service writes before its start has ended.
            first.type("crm resource clear service")
        (disk.folder / f"busy.{first.name}").touch()
        first.type("crm resource move service test-node-2", check=False)
        disk.wait_for_writer(40, not_on=first.name)
        (disk.folder / f"busy.{first.name}").unlink()
        wait_for_cluster(disk.lab.hosts.values())
        holds_for("nobody else is fenced", WATCHED_S, lambda: disk.shot() == [first.name])
        assert judge(disk.lines()) == Verdict()
