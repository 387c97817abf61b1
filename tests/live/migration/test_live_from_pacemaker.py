"""`standfast migrate` moves a running Pacemaker cluster to Standfast and back, while a client watches the address."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

import pytest

from standfast.lab.engine_clusters import KEY_PATH
from standfast.lab.lab_network import VIP, Host, Lab, is_possible, wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.migration_commands import MIGRATE, MOVE_S_MAX, begin, check, finish, is_serving, output

pytestmark = [
    pytest.mark.timed,
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

STATE_FILES = "/run/resource-agents/Dummy-svc.state /run/Stateful-db.state"
GAP_S_MAX = 0.1


def service_states(lab: Lab) -> list[str]:
    """Return the inode and time of each agent's state file. A start, a promotion or a demotion changes them."""
    return [host.type(f"stat -c '%n %i %y' {STATE_FILES} 2>/dev/null", check=False) for host in lab.hosts.values()]


def command_pid(host: Host) -> int:
    [pid] = [pid for pid in host.named("standfast") if b"\0migrate\0" in Path(f"/proc/{pid}/cmdline").read_bytes()]
    return pid


def assert_no_trace(host: Host) -> None:
    wait_until("the markers are gone", lambda: "standfast-migration" not in host.type("cibadmin -Q"), 5, 0.2)
    assert host.type("crm_attribute -n no-quorum-policy -G -q") == "stop\n"


def is_waiting_for_peer(lab: Lab, host: Host, stack: str) -> bool:
    return f"to join {stack}" in output(lab, host)


@pytest.mark.timeout(400)
def test_running_cluster_moves_from_pacemaker_and_back_without_an_outage(lab: Lab) -> None:
    holder = lab.hosts[lab.holders()[0]]
    other = next(host for host in lab.hosts.values() if host is not holder)
    states = service_states(lab)
    assert all("Stateful-db" in each for each in states)
    probe = lab.probe()
    assert probe.wait_steady(20)
    since_s = time.monotonic()

    # A node without a key is refused, and neither the check nor the refusal changes the CIB.
    configuration = holder.type("cibadmin -Q -o configuration")
    holder.type(f"mv {KEY_PATH} {KEY_PATH}.away")
    code, text = check(holder)
    assert (code, "there is no key file" in text) == (78, True), text
    assert holder.run(list(MIGRATE), check=False).returncode == 78
    holder.type(f"mv {KEY_PATH}.away {KEY_PATH}")
    code, text = check(holder)
    print(text)
    assert (code, "leaves every resource where it is" in text) == (2, True), text
    assert holder.type("cibadmin -Q -o configuration") == configuration

    # The first node is interrupted. A change that is made meanwhile on the other node survives.
    interrupted = begin(lab, other)
    wait_until("the first node has moved", lambda: is_waiting_for_peer(lab, other, "Standfast"), 60, 0.2)
    os.kill(command_pid(other), signal.SIGKILL)
    interrupted.wait()
    holder.type("crm_attribute -n last-words -v kept")
    finish(lab, begin(lab, holder), begin(lab, other))
    assert is_serving(holder.type("crm_mon -1"))
    assert holder.type("crm_attribute -n last-words -G -q") == "kept\n"
    assert_no_trace(holder)
    wait_until("the keeper leases the address", lambda: "forever" not in holder.type(f"ip addr show to {VIP}"), 20)
    finish(lab, begin(lab, holder))  # Repeating a finished move changes nothing.

    # On the way back the holder stays behind without quorum for longer than its lease.
    first = begin(lab, other, "--back")
    wait_until("the first node is back", lambda: other.named("pacemakerd"), 60, 0.2)
    holds_for("only one node is back on Pacemaker", 3)
    finish(lab, first, begin(lab, holder, "--back"))
    holder.type("crm_resource --wait")
    assert is_serving(holder.type("crm_mon -1"))
    assert_no_trace(holder)

    gap_s = probe.outage_s(since_s)
    print(f"longest gap: {gap_s} s")
    assert gap_s is not None
    assert gap_s < GAP_S_MAX
    assert probe.served_by(since_s) == [holder.name]
    assert service_states(lab) == states


@pytest.mark.timeout(400)
def test_migration_from_pacemaker_can_be_undone_after_only_one_node_has_switched(lab: Lab) -> None:
    holder = lab.hosts[lab.holders()[0]]
    states = service_states(lab)
    probe = lab.probe()
    assert probe.wait_steady(20)
    since_s = time.monotonic()

    assert begin(lab, holder, "--timeout", "3").wait(MOVE_S_MAX) == 124
    assert "gave up waiting for" in output(lab, holder)
    assert begin(lab, holder, "--back").wait(MOVE_S_MAX) == 0, output(lab, holder)

    holder.type("crm_resource --wait")
    assert is_serving(holder.type("crm_mon -1"))
    assert_no_trace(holder)
    gap_s = probe.outage_s(since_s)
    assert gap_s is not None
    assert gap_s < GAP_S_MAX
    assert service_states(lab) == states
