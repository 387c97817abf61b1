"""Short tests of the whole stack on Corosync and etcd. test_live_long_engines.py has the full set."""

from __future__ import annotations

import pytest

from standfast.lab import engine_clusters, lab_network
from standfast.lab.lab_network import wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.engine_hosts import EngineHosts

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(180)]


def on(engine: str) -> EngineHosts:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    if reason := engine_clusters.missing(engine):
        pytest.skip(reason)
    return EngineHosts(engine)


@pytest.mark.timed
def test_losing_an_idle_host_moves_no_resource_when_corosync_is_the_engine() -> None:
    with on("corosync") as hosts:
        before = hosts.settle()
        hosts.fault()
        hosts.power_off(next(name for name in hosts.names if name not in before))
        holds_for("the idle host is off", 12)
        hosts.untouched(before)


def test_a_host_without_etcd_stops_its_service_before_another_starts_it() -> None:
    with on("etcd") as hosts:
        _, runner = hosts.settle()
        host = hosts.lab.hosts[runner]
        hosts.fault()
        for store in hosts.stores:
            host.type(f"ip route add blackhole {hosts.lab.others[store].address}/32")
        wait_until("another host runs it", lambda: hosts.service.where() not in ((), (runner,)), 40, 0.05)
        hosts.nothing_twice()
