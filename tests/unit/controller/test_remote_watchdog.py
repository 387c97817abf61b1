"""Watchdog fencing of a remote node: its services are recovered, and never while they still run on its host."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

import pytest

from standfast.base.operations import RunAgent
from standfast.controller import cib_queries
from standfast.controller.node_effects import WatchdogStatus
from standfast.remote.client_requests import Terminate
from standfast.sbd.watcher import ShutdownRequested
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.guarded_remote_host import GuardedHost, GuardedRemoteHost
from tests.support.hosts import Host
from tests.support.part import Part, Proceed

pytestmark = pytest.mark.slow

CONFIGURATION = """\
primitive far ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=5s timeout=3s op start timeout=8s
primitive web ocf:pacemaker:Dummy op monitor interval=5s
location web-home web 1000: far
location far-home far 100: n1
"""


class SingleWeb(Part):
    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        if isinstance(effect, RunAgent) and (effect.resource, effect.argv[1:2]) == ("web", ("start",)):
            assert "web" not in far(self.cluster).running, f"web starts on {host.name} while it runs on the remote host"
        proceed(host, effect)


def far(cluster: SimulatedCluster) -> GuardedHost:
    return cluster.part(GuardedRemoteHost).host


def reset_time(cluster: SimulatedCluster) -> str:
    return cib_queries.node_watchdog_timeouts(cluster.root)["far"]


def guarded_cluster(**more: Any) -> SimulatedCluster:
    cluster = simulated_cluster(3, parts=[SingleWeb(), GuardedRemoteHost()], **more)
    for host in cluster.hosts.values():
        cluster.step(host, WatchdogStatus(is_there=True, resets_in_s=10))
    cluster.shell.define(CONFIGURATION, "property stonith-enabled=true stonith-watchdog-timeout=10s")
    cluster.run(3)
    assert cluster.where() == {"far": "n1", "web": "far"}
    return cluster


def cut_off(cluster: SimulatedCluster) -> None:
    cluster.part(GuardedRemoteHost).cut_far()


def fail_stop(cluster: SimulatedCluster) -> None:
    far(cluster).failing_actions = {"monitor", "stop"}


def cut_off_and_stop_watcher(cluster: SimulatedCluster) -> None:
    cut_off(cluster)
    far(cluster).tell_watcher(ShutdownRequested())


LOSSES: dict[str, Callable[[SimulatedCluster], object]] = {
    "cut-off": cut_off,
    "failed-stop": fail_stop,
    "daemon-dies": lambda cluster: far(cluster).end_daemon(),
    "daemon-hangs": lambda cluster: far(cluster).pause_daemon(12),
    "connection-failed-by-hand": lambda cluster: cluster.shell.tool("crm_resource --fail -r far -N n1"),
    "fenced-by-hand": lambda cluster: cluster.ask("n2", "fence", node="far", action="reboot"),
    "watcher-is-stopped-while-cut-off": cut_off_and_stop_watcher,
}


@pytest.mark.parametrize("loss", LOSSES)
def test_service_of_a_lost_remote_node_is_recovered_after_its_watchdog_has_reset_it(loss: str) -> None:
    cluster = guarded_cluster()
    assert (reset_time(cluster), cluster.shell.crm("n1", "verify")[2].count("nothing can fence")) == ("10", 0)
    LOSSES[loss](cluster)
    cluster.run(50)
    assert far(cluster).resets == 1
    assert ("far", "reboot", "success") in [fencing[:3] for fencing in cluster.fencings("n1")]
    assert cluster.where()["web"] in ("n1", "n2", "n3")


def test_member_without_a_majority_does_not_keep_the_remote_host_alive() -> None:
    cluster = guarded_cluster()
    cluster.shell.force("configure property no-quorum-policy=freeze")
    cluster.part(GuardedRemoteHost).blind = {"n2", "n3"}
    cluster.install(1)
    cluster.install(2, 3)
    cluster.run(10)
    assert far(cluster).resets == 1


HARMLESS: dict[str, Callable[[SimulatedCluster], object]] = {
    "member-is-lost": lambda cluster: cluster.lose("n1"),
    "manager-restarts": lambda cluster: cluster.restart_manager("n1"),
    "connection-moves": lambda cluster: cluster.shell.force("resource move far n2"),
    "member-shuts-down": lambda cluster: cluster.shut_down("n1"),
}


@pytest.mark.parametrize("event", HARMLESS)
def test_remote_host_keeps_its_service_while_the_connection_changes_hands(event: str) -> None:
    cluster = guarded_cluster()
    HARMLESS[event](cluster)
    cluster.run(20)
    assert (far(cluster).resets, far(cluster).running, reset_time(cluster)) == (0, {"web"}, "10")


@pytest.mark.parametrize("by_host", [False, True])
def test_remote_host_is_not_reset_after_a_clean_stop(by_host: bool) -> None:
    cluster = guarded_cluster()
    if by_host:
        far(cluster).tell_daemon(Terminate())
    else:
        cluster.shell.force("resource stop far")
    cluster.run(20)
    assert (far(cluster).resets, far(cluster).running, far(cluster).is_up) == (0, set(), not by_host)
    far(cluster).tell_watcher(ShutdownRequested())
    assert far(cluster).watcher is None


def test_maintenance_lets_the_remote_host_outlive_its_connection_and_the_cluster_does_not_count_on_a_reset() -> None:
    cluster = guarded_cluster()
    cluster.shell.force("configure property maintenance-mode=true")
    cluster.run(2)
    cut_off(cluster)
    cluster.run(15)
    cluster.shell.force("configure property maintenance-mode=false")
    cluster.run(20)
    assert (far(cluster).resets, far(cluster).running, reset_time(cluster)) == (0, {"web"}, "")


def test_unmanaged_service_outlives_a_stopped_connection_and_is_not_started_twice() -> None:
    cluster = guarded_cluster()
    cluster.shell.force("resource unmanage web")
    cluster.shell.force("resource stop far")
    cluster.run(15)
    cluster.shell.force("resource manage web")
    cluster.run(15)
    assert (far(cluster).resets, far(cluster).running, reset_time(cluster)) == (0, {"web"}, "")


def test_watcher_exits_only_after_the_cluster_has_stopped_counting_on_it() -> None:
    cluster = guarded_cluster()
    far(cluster).tell_watcher(ShutdownRequested())
    assert far(cluster).watcher is not None
    cluster.run(2)
    assert (far(cluster).watcher, far(cluster).resets, reset_time(cluster)) == (None, 0, "")
    assert "nothing can fence the remote node far" in cluster.shell.crm("n1", "verify")[2]


def test_host_that_boots_without_its_watcher_is_no_longer_fenced_by_waiting() -> None:
    cluster = guarded_cluster()
    far(cluster).end_daemon()
    cluster.run(30)
    far(cluster).boot(has_watcher=False)
    cluster.run(15)
    assert (far(cluster).running, reset_time(cluster)) == ({"web"}, "")
    cut_off(cluster)
    cluster.run(20)
    assert far(cluster).running == {"web"}


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(2, 30))])
def test_service_never_starts_on_a_member_while_it_runs_on_the_remote_host(seed: int) -> None:
    draw = random.Random(seed)
    cluster = guarded_cluster()
    remote = cluster.part(GuardedRemoteHost)
    commands = ("resource stop far", "resource start far", "resource move far n2", "resource clear far", "resource refresh")
    commands += tuple(f"configure property maintenance-mode={value}" for value in ("true", "false", "false"))
    for _ in range(12):
        remote.is_reachable |= draw.random() < 0.6
        if remote.host.watcher is None and not remote.host.is_up:
            remote.host.boot(has_watcher=draw.random() < 0.8)
        match draw.randrange(5):
            case 0 | 1:
                cluster.shell.force(draw.choice(commands), succeeds=None)
            case 2:
                cluster.restart_manager(draw.choice(("n1", "n2")))
                cluster.run(1)
            case _:
                LOSSES[draw.choice(("cut-off", "failed-stop", "daemon-hangs", "watcher-is-stopped-while-cut-off"))](cluster)
        cluster.run(draw.choice((0.1, 1, 3, 12)))
    cluster.run(20)
