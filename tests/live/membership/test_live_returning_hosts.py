"""A host that leaves and rejoins disturbs no service. An address that keepalived holds is started once keepalived exits."""

from __future__ import annotations

import signal
from collections.abc import Iterator

import pytest

from standfast.agents.ip.isolation_check import RECENT_ISOLATION_WINDOW_US
from standfast.base.ids import US_PER_S
from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Keepalived, Standfast, wait_for_cluster
from standfast.lab.lab_network import Host, Lab, path_of_commands, wait_until
from tests.live.rigs.durations import holds_for
from tests.repeats import long_repeats

pytestmark = pytest.mark.live

STATE = "/run/resource-agents/Dummy-db.state"
"""The file that ocf:heartbeat:Dummy creates on start and deletes on stop."""

SERVED_S = RECENT_ISOLATION_WINDOW_US / US_PER_S
"""For this long after its first answer from a client, a host that knew no neighbour cannot rule out that it was cut off."""


@pytest.fixture
def lab() -> Iterator[Lab]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["test-node-1", "test-node-2"]) as made:
        yield made


def started_at(host: Host) -> str:
    """Return the time at which the service was started on `host`, or "" if it is not running there."""
    return host.type(f"stat -c %y {STATE} 2>/dev/null", check=False).strip()


def serve(lab: Lab) -> tuple[Host, Host]:
    """Start a group of a failover IP and a service. Return the host that runs the group, and the other host."""
    stack = Standfast(lab)
    stack.prepare()
    stack.boot()
    stack.configure()
    hosts = list(lab.hosts.values())
    # This is one change, because a service that is not yet in the group starts on the other host, and then has to move.
    group = "primitive db ocf:heartbeat:Dummy op monitor interval=10s\ngroup served ha-vip db\n"
    hosts[0].type("crm configure load update -", stdin=group)
    wait_until("the group runs", lambda: any(started_at(host) and host.holds() for host in hosts), 30, 0.2)
    wait_for_cluster(hosts)  # Both hosts must know the result of the start before they are parted.
    return (hosts[0], hosts[1]) if hosts[0].holds() else (hosts[1], hosts[0])


@pytest.mark.slow
@pytest.mark.parametrize("whose", long_repeats(["standby", "holder"], kept=1))
def test_reconnecting_a_host_does_not_restart_the_service_on_the_other_host(lab: Lab, whose: str) -> None:
    holder, other = serve(lab)
    lost, keeps = (other, holder) if whose == "standby" else (holder, other)

    lab.cut(lost.name)
    wait_until("it is missed", lambda: f"OFFLINE: [ {lost.name} ]" in keeps.type("crm_mon -1"), 20, 0.2)
    wait_until("the other one serves", lambda: keeps.holds() and started_at(keeps), 20, 0.2)
    before, watch = started_at(keeps), lab.watch()
    if whose == "standby":
        wait_until("the lost one knows that it is cut off", lambda: "cut off" in lost.type("crm status"), 20, 0.2)
        assert not started_at(lost), "it takes nothing over without a carrier (ADR 0017)"
    lab.heal(lost.name)
    wait_for_cluster(lab.hosts.values())
    assert not started_at(lost)
    assert started_at(keeps) == before, keeps.type("crm_mon -1rf")
    assert watch.lost_s(keeps.name, 0) is None
    assert lab.holders() == [keeps.name]


@pytest.mark.timed
@pytest.mark.slow
@pytest.mark.parametrize("whose", long_repeats(["holder", "standby"], kept=1))
def test_after_split_brain_the_service_stays_on_the_host_that_clients_reached(lab: Lab, whose: str) -> None:
    """The switch forwards nothing to one host, whose carrier stays up, so both hosts run the service.

    The first client arrives only after the cut. A standby that had learned of a client would know that it is cut off, and would
    start nothing (test_live_cutoff.py).
    """
    holder, other = serve(lab)
    silent, keeps = (other, holder) if whose == "standby" else (holder, other)

    lab.silence(silent.name)
    wait_until("both run it", lambda: started_at(other), 20, 0.1)
    assert lab.probe().wait_steady(30) == keeps.name
    before = started_at(keeps)
    holds_for("the client reaches only one of the holders", SERVED_S)
    lab.hear(silent.name)
    wait_until("one copy is left", lambda: not (started_at(other) and started_at(holder)), 40, 0.2)
    wait_for_cluster(lab.hosts.values())
    found = (started_at(keeps), started_at(silent))
    assert found == (before, ""), f"{keeps.name}, {silent.name}: {found}, and not {before}\n" + keeps.type("crm history")


@pytest.mark.long
@pytest.mark.thorough
def test_cluster_starts_a_failover_ip_that_keepalived_holds_only_after_keepalived_exits(lab: Lab) -> None:
    if missing := Keepalived.missing():
        pytest.skip(missing)
    pair = Keepalived(lab)
    pair.prepare()
    master, backup = lab.hosts.values()
    pair.boot_host(master)  # If both started at once, both could take the address for a moment.
    wait_until("keepalived serves", master.holds, 20)
    pair.boot_host(backup)
    backup.path = path_of_commands()
    said = backup.type(f"crm cluster init --vip {lab_network.VIP}/24 --yes 2>&1", check=False)
    assert "is configured, but not up" in said
    assert f"{lab_network.VIP} is in use by" in backup.type("crm status")
    for host in (backup, *lab.hosts.values()):
        host.signal_all(signal.SIGTERM, "keepalived")
    wait_until("the cluster serves it", lambda: "Started" in backup.type("crm_mon -1") and backup.holds(), 30, 0.2)
