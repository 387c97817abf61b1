"""Inject faults into hosts that share a disk. There must never be two writers, a lost write, or a healthy host that is fenced.

The faults include a fence device that is down or slow. Real Pacemaker with the same agents is the baseline for the recovery time.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Callable
from itertools import pairwise

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Pacemaker, Stack
from standfast.lab.lab_network import wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.shared_disk import SharedDisk, Verdict, judge, shared_disk

pytestmark = [
    pytest.mark.live,
    pytest.mark.timeout(300),
    pytest.mark.thorough,
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]
BACK_S = 60.0
"""How long to wait for a recovery. Hosts start within 3 s here, and the rest is a margin for a busy machine."""


def cable(disk: SharedDisk, holder: str) -> None:
    disk.lab.cut(holder)
    holds_for("the cable is cut", 7)
    disk.lab.heal(holder)


def frozen(seconds: float) -> Callable[[SharedDisk, str], None]:
    def fault(disk: SharedDisk, holder: str) -> None:
        disk.lab.hosts[holder].signal_all(signal.SIGSTOP)
        holds_for("the holder is frozen", seconds)
        disk.lab.hosts[holder].signal_all(signal.SIGCONT)

    return fault


def killed(disk: SharedDisk, holder: str) -> None:
    disk.lab.hosts[holder].signal_all(signal.SIGKILL)


def stop_fails(disk: SharedDisk, holder: str) -> None:
    (disk.folder / f"busy.{holder}").touch()
    disk.lab.hosts[holder].type("crm resource move service", check=False)
    disk.wait_for_writer(BACK_S, not_on=holder)
    (disk.folder / f"busy.{holder}").unlink()


def device_is_down(disk: SharedDisk, holder: str) -> None:
    disk.mode(disk.agent, "down")
    killed(disk, holder)
    holds_for("the fence device is down", 12)
    assert disk.writer() == "", "nobody knows whether the lost host still writes"
    disk.mode(disk.agent)
    survivor = next(host for name, host in disk.lab.hosts.items() if name != holder)
    survivor.type("crm_resource --cleanup", check=False)


def device_is_slow(disk: SharedDisk, holder: str) -> None:
    disk.mode(disk.agent, "slow 6")
    cable(disk, holder)


def helper_dies(disk: SharedDisk, holder: str) -> None:
    """Power off the node that runs the fence agent while the agent is working.

    The node is then started again, because the third node alone has no quorum.
    """
    disk.mode(disk.agent, "slow 4")
    killed(disk, holder)
    wait_until("a host has asked the device to fence", disk.delayed_hosts, 30)
    (helper,) = disk.delayed_hosts()
    holds_for("the agent still runs", 1, lambda: disk.lab.hosts[helper].named(disk.agent))
    assert disk.lab.hosts[helper].named(disk.agent), "the agent has ended too early"
    disk.may_be_shot.add(helper)
    disk.power_off(helper)
    disk.mode(disk.agent)
    holds_for("the host boots", disk.boot_s)
    disk.power_on(helper)


FAULTS = {
    "cable": cable,
    "frozen for 3 s": frozen(3),
    "frozen for 30 s": frozen(30),
    "killed": killed,
    "stop fails": stop_fails,
    "device down": device_is_down,
    "device slow": device_is_slow,
}


def check(disk: SharedDisk, fault: Callable[[SharedDisk, str], None]) -> None:
    """Apply `fault` to the writer's host. Assert that writing resumes safely, and that no host is fenced needlessly."""
    holder, since_s = disk.writer(), time.time()
    disk.may_be_shot = {holder}
    fault(disk, holder)
    disk.wait_for_writer(BACK_S)
    holds_for("a second writer could show itself", 5)
    disk.wait_for_writer(BACK_S)
    assert judge(disk.lines()) == Verdict()
    assert set(disk.shot(since_s)) <= disk.may_be_shot, "a healthy host was cut off"
    assert all(disk.shot(since_s).count(name) <= 1 for name in disk.may_be_shot), "once is enough"


CASES = [
    *((2, "fence_power", fault) for fault in FAULTS),
    *((3, "fence_power", fault) for fault in ("cable", "stop fails", "device down")),
    *((3, "fence_fabric", fault) for fault in ("cable", "frozen for 30 s", "stop fails")),
    (3, "fence_keys", "cable"),
]


@pytest.mark.timed
@pytest.mark.parametrize(("count", "agent", "fault"), CASES)
def test_shared_disk_never_has_two_writers_under_any_fault(count: int, agent: str, fault: str) -> None:
    with shared_disk(count, agent) as disk:
        check(disk, FAULTS[fault])


@pytest.mark.timed
def test_shared_disk_never_has_two_writers_when_the_node_running_the_fence_agent_dies() -> None:
    with shared_disk(3, "fence_power") as disk:
        check(disk, helper_dies)


def test_only_one_of_two_partitioned_hosts_is_fenced() -> None:
    with shared_disk(2, "fence_power") as disk:
        since_s = time.time()
        disk.lab.part()
        wait_until("one of them is cut off", lambda: disk.shot(since_s), 30)
        disk.lab.part(healed=True)
        holds_for("a second fencing could follow", 8)
        disk.wait_for_writer(BACK_S)
        assert disk.shot(since_s) == ["test-node-2"], "test-node-1 has the head start"
        assert judge(disk.lines()) == Verdict()


def outage_s(stack: type[Stack] | None, fault: Callable[[SharedDisk, str], None]) -> float:
    """Apply `fault` to a new cluster, and return the longest time without a write to the disk after it."""
    with shared_disk(2, "fence_power", stack) as disk:
        holder, since_s = disk.writer(), time.time()
        fault(disk, holder)
        disk.wait_for_writer(BACK_S, not_on=holder)
        times = [since_s, *(line.at_s for line in disk.lines(since_s))]
        return float(max(later - earlier for earlier, later in pairwise(times)))


@pytest.mark.skipif(bool(Pacemaker.missing()), reason="Pacemaker is not here")
def test_recovery_with_fencing_is_no_slower_than_with_pacemaker() -> None:
    ours, theirs = outage_s(None, killed), outage_s(Pacemaker, killed)
    print(f"measured outage_s: {ours:.1f} pacemaker_s: {theirs:.1f}")
    assert ours <= theirs
