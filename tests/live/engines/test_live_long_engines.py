"""Test the table in docs/engines.md by injecting each fault on each engine.

No resource may run on two hosts at once, and healthy hosts must keep their resources.
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from functools import partial

import pytest

from standfast.lab import engine_clusters, lab_network
from standfast.lab.lab_network import Host, wait_until
from standfast.runtime.other_engines.etcd_connection import RETRY_INTERVAL_S
from tests.live.rigs.durations import holds_for
from tests.live.rigs.engine_hosts import ETCD, EngineHosts

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(300)]
TAKEN_OVER_S = {"embedded": 5, "corosync": 14, "etcd": 12}


@pytest.fixture(params=engine_clusters.ENGINES, scope="module")
def hosts(request: pytest.FixtureRequest) -> Iterator[EngineHosts]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    if reason := engine_clusters.missing(request.param):
        pytest.skip(reason)
    with EngineHosts(request.param, etcd_args=("--quota-backend-bytes", str(24 << 20))) as cluster:
        yield cluster


def only(cluster: EngineHosts, *engines: str) -> None:
    if cluster.engine not in engines:
        pytest.skip(f"{cluster.engine} has nothing of that kind")


def taken_over(cluster: EngineHosts, lost: str) -> None:
    """Wait until both the address and the service run on hosts other than `lost`."""
    bound_s = TAKEN_OVER_S[cluster.engine] + 10  # with a margin for a busy machine
    wait_until("the address is elsewhere", lambda: cluster.watch.holders() not in ([], [lost]), bound_s, 0.05)
    wait_until("the service is elsewhere", lambda: cluster.service.where() not in ((), (lost,)), bound_s, 0.05)


@pytest.mark.timed
def test_address_fails_over_when_its_host_loses_power(hosts: EngineHosts) -> None:
    before = hosts.settle()
    holder, _ = before
    hosts.fault(holder)
    hosts.power_off(holder)
    taken_over(hosts, holder)
    hosts.figures("the host of the address is lost")
    hosts.others_keep(before, holder)
    hosts.power_on(holder)
    hosts.settle()
    hosts.nothing_twice()


@pytest.mark.timed
def test_loss_and_return_of_an_idle_host_moves_nothing(hosts: EngineHosts) -> None:
    before = hosts.settle()
    other = next(name for name in hosts.names if name not in before)
    hosts.fault(other)
    hosts.power_off(other)
    holds_for("the idle host is off", TAKEN_OVER_S[hosts.engine])
    hosts.untouched(before)
    hosts.power_on(other)
    assert hosts.settle() == before
    hosts.untouched(before)


@pytest.mark.timed
def test_service_fails_over_when_its_host_is_cut_off(hosts: EngineHosts) -> None:
    before = hosts.settle()
    _, runner = before
    hosts.fault(runner)
    hosts.lab.silence(runner)
    try:
        taken_over(hosts, runner)
        hosts.figures("the host of the service is cut off")
        hosts.others_keep(before, runner)
        host = hosts.lab.hosts[runner]
        assert "applied only in this partition" in host.type("crm configure property batch-limit=3", check=False)
        told = "waiting for etcd" if hosts.engine == ETCD else "this node has no quorum: 1 of 3 votes"
        wait_until("it is named, with what to type", lambda: told in host.type("crm status"), 10, 0.5)
    finally:
        hosts.lab.hear(runner)
    hosts.settle()
    hosts.nothing_twice()
    assert "batch-limit=3" in hosts.lab.hosts[before[0]].type("crm configure show"), "what the host took is not lost"


@pytest.mark.timed
def test_address_fails_over_when_its_host_is_frozen(hosts: EngineHosts) -> None:
    before = hosts.settle()
    holder, _ = before
    hosts.fault(holder)
    hosts.service.frozen.add(holder)
    hosts.lab.hosts[holder].signal_all(signal.SIGSTOP)
    taken_over(hosts, holder)
    hosts.figures("the host of the address is frozen")
    hosts.others_keep(before, holder)
    hosts.lab.hosts[holder].signal_all(signal.SIGCONT)
    hosts.service.thawed(holder)
    hosts.settle()
    hosts.nothing_twice()


@pytest.mark.timed
def test_service_fails_over_when_its_host_is_frozen(hosts: EngineHosts) -> None:
    """After the thaw, the host's service runs again until the host hears from its peers. Only fencing can prevent that."""
    before = hosts.settle()
    _, runner = before
    hosts.fault(runner)
    hosts.service.frozen.add(runner)
    hosts.lab.hosts[runner].signal_all(signal.SIGSTOP)
    taken_over(hosts, runner)
    hosts.others_keep(before, runner)
    hosts.lab.hosts[runner].signal_all(signal.SIGCONT)
    hosts.service.frozen.clear()
    hosts.settle()
    hosts.figures("the host of the service is frozen, and goes on")


def test_thawed_host_does_not_execute_a_stale_start_request(hosts: EngineHosts) -> None:
    """The service is moved to the frozen host before the other hosts notice the freeze.

    Corosync delivers no messages until they have noticed it.
    """
    holder, runner = hosts.settle()
    target = next(name for name in hosts.names if name not in (holder, runner))
    hosts.fault(runner)
    hosts.service.frozen.add(target)
    hosts.lab.hosts[target].signal_all(signal.SIGSTOP)
    hosts.lab.hosts[runner].type(f"crm_resource --move -r svc -N {target}")
    hosts.all_online(*(name for name in hosts.names if name != target))
    wait_until("the service runs", hosts.service.where, 30, 0.05)
    hosts.lab.hosts[runner].type("crm_resource --clear -r svc")
    holds_for("the target is frozen", 1)

    hosts.service.frozen.clear()
    hosts.lab.hosts[target].signal_all(signal.SIGCONT)
    hosts.settle()
    hosts.figures("the host where the service is to start is frozen, and goes on")
    hosts.nothing_twice()


@pytest.mark.timed
def test_killing_and_restarting_the_engine_daemon_moves_nothing(hosts: EngineHosts) -> None:
    before = hosts.settle()
    hosts.fault()
    for host, process, start in hosts.daemons():
        if host.name in before or hosts.engine == ETCD:
            host.signal_all(signal.SIGKILL, process)
            holds_for("the daemon is down", 0.3)
            start()
            if hosts.engine != ETCD:
                break
    holds_for("the daemons run again", 8)
    assert hosts.settle() == before
    hosts.untouched(before)


@pytest.mark.timed
def test_rolling_restart_of_the_engine_daemons_moves_nothing(hosts: EngineHosts) -> None:
    before = hosts.settle()
    hosts.fault()
    for host, process, start in hosts.daemons():
        host.signal_all(signal.SIGKILL, process)
        start()
        hosts.is_whole(host)
    assert hosts.settle() == before
    hosts.untouched(before)


@pytest.mark.timed
def test_host_that_loses_corosync_or_etcd_stops_its_service_before_the_takeover(hosts: EngineHosts) -> None:
    only(hosts, "corosync", "etcd")
    before = hosts.settle()
    _, runner = before
    host = hosts.lab.hosts[runner]
    hosts.fault(runner)
    if hosts.engine == ETCD:
        for store in hosts.stores:
            host.type(f"ip route add blackhole {hosts.lab.others[store].address}/32")
    else:
        host.signal_all(signal.SIGKILL, "corosync")
    taken_over(hosts, runner)
    hosts.figures("a host's daemon stays down")
    hosts.others_keep(before, runner)
    remedy = "systemctl start corosync" if hosts.engine == "corosync" else "is etcd up"
    assert remedy in hosts.log(runner)
    assert "WITHOUT quorum" in (status := host.type("crm status"))
    assert remedy in status
    if hosts.engine == ETCD:
        for store in hosts.stores:
            host.type(f"ip route del blackhole {hosts.lab.others[store].address}/32")
    else:
        engine_clusters.start_daemons("corosync", host, hosts.lab.folder / f"{runner}-engine.out")
    hosts.settle()
    hosts.nothing_twice()


@pytest.mark.timed
def test_repeatedly_paused_engine_daemons_move_nothing(hosts: EngineHosts) -> None:
    before = hosts.settle()
    hosts.fault()
    pids = [pid for host, process, _ in hosts.daemons() for pid in host.named(process)]
    os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(50))  # Under load, each pause would last a second.
    try:
        for _ in range(8):
            for sign, pause_s in ((signal.SIGSTOP, 0.3), (signal.SIGCONT, 0.7)):
                for pid in pids:
                    os.kill(pid, sign)
                holds_for("the daemons are paused or run", pause_s)
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    assert hosts.settle() == before
    hosts.untouched(before)


@pytest.mark.timed
def test_service_never_runs_twice_while_etcd_members_fail_one_by_one(hosts: EngineHosts) -> None:
    only(hosts, ETCD)
    before = hosts.settle()
    hosts.fault()
    hosts.lab.others["s3"].signal_all(signal.SIGKILL, "etcd")
    holds_for("one member of etcd is down", 6)
    hosts.untouched(before)
    hosts.lab.others["s2"].signal_all(signal.SIGKILL, "etcd")
    wait_until("nothing runs without etcd's quorum", lambda: not hosts.service.where() and not hosts.watch.holders(), 20, 0.05)
    hosts.nothing_twice()
    for store in ("s2", "s3"):
        hosts.start_store(store)
    hosts.settle()
    hosts.nothing_twice()


def fill(store: Host, key: str) -> None:
    """Write values of 1 MB to `key` until etcd's space quota is exceeded. `$i` in the key is the number of the write.

    About 24 writes fill etcd. The limit is far higher, because Standfast may free space in between.
    """
    blob = "head -c 1000000 /dev/zero | tr '\\0' x > /run/blob"
    command = f"ETCDCTL_API=3 etcdctl --endpoints http://{store.address}:2379 put {key} < /run/blob 2>&1"
    store.type(f"{blob}; for i in $(seq 1 300); do {command} | grep -q exceeded && exit; done; exit 1")


def test_etcd_filled_by_standfast_keys_is_compacted_so_that_a_failover_succeeds(hosts: EngineHosts) -> None:
    only(hosts, ETCD)
    holder, _ = hosts.settle()
    hosts.fault(holder)
    store = hosts.lab.others["s1"]
    fill(store, "/standfast/history")
    hosts.power_off(holder)
    taken_over(hosts, holder)
    hosts.nothing_twice()
    assert any("etcd was full, and accepts writes again" in hosts.log(name) for name in hosts.names)
    hosts.power_on(holder)
    hosts.settle()
    hosts.etcdctl("del /standfast/history")


@pytest.mark.timed
def test_config_change_on_a_full_etcd_completes_once_space_is_freed(hosts: EngineHosts) -> None:
    only(hosts, ETCD)
    before = hosts.settle()
    hosts.fault()
    store = hosts.lab.others["s1"]
    fill(store, "/app/$i")
    said = hosts.lab.hosts["n2"].type("crm configure property batch-limit=9", check=False)
    assert "etcd is full" in said
    assert "alarm disarm" in said
    hosts.untouched(before)
    hosts.etcdctl("del /app/ --prefix")
    revision = json.loads(hosts.etcdctl("endpoint status -w json"))[0]["Status"]["header"]["revision"]
    hosts.etcdctl(f"compact {revision}")
    hosts.etcdctl("defrag --cluster")
    hosts.etcdctl("alarm disarm")
    # If etcd had already refused one of n2's own messages, n2 rejected the change instead of queueing it.
    if "then repeat the change" in said:
        # n2 learns that etcd works again when it resends that message.
        repeat = partial(hosts.lab.hosts["n2"].type, "crm configure property batch-limit=9", check=False)
        wait_until("n2 takes changes again", lambda: "etcd is full" not in repeat(), 30, RETRY_INTERVAL_S)
    wait_until("the change is made", lambda: "batch-limit=9" in hosts.lab.hosts["n3"].type("crm configure show"), 30, 0.5)
    assert hosts.settle() == before


@pytest.mark.timed
def test_restoring_etcd_from_a_backup_keeps_services_and_configuration(hosts: EngineHosts) -> None:
    """This must be the last test on this etcd, because it leaves the etcd cluster with a single member."""
    only(hosts, ETCD)
    before = hosts.settle()
    store = hosts.lab.others["s1"]
    hosts.etcdctl("snapshot save /tmp/backup.db")
    for value in range(10):
        hosts.lab.hosts["n1"].type(f"crm_attribute -t nodes -N n1 -n later -v {value}")
    peer = f"http://{store.address}:2380"
    store.type(
        "ETCDCTL_API=3 etcdctl snapshot restore /tmp/backup.db --name s1 --data-dir /var/lib/standfast/restored "
        f"--initial-cluster s1={peer} --initial-advertise-peer-urls {peer}"
    )
    hosts.fault()
    for name in hosts.stores:
        hosts.lab.others[name].signal_all(signal.SIGKILL, "etcd")
    store.type("cd /var/lib/standfast && rm -rf etcd && mv restored etcd")
    hosts.stores = ["s1"]
    hosts.start_store("s1")
    wait_until("it is noticed", lambda: "restored from a backup" in hosts.log("n1"), 30, 0.1)
    assert hosts.settle() == before
    hosts.untouched(before)
    assert "later=9" in hosts.lab.hosts["n3"].type("crm configure show")
