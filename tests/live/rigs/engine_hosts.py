"""Three hosts that run a failover IP and an ordinary service on any engine, and watchers that record where both run."""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Self

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import online, wait_for_cluster
from standfast.lab.lab_network import Host, Lab, in_order_asked, wait_until

SERVICE = "primitive svc ocf:heartbeat:Dummy params state=/run/svc op monitor interval=10s\n"
ETCD = "etcd"
GAP_S = 0.5
"""A shorter gap in the client's answers is blamed on the test machine, and is no outage."""


class ServiceWatch:
    """Records every 10 ms on which hosts the service runs. The hosts listed in `frozen` are ignored."""

    def __init__(self, hosts: dict[str, Host]) -> None:
        self._files = {name: Path(f"/proc/{host.pid}/root/run/svc") for name, host in hosts.items()}
        self.frozen: set[str] = set()
        self.seen: list[tuple[float, tuple[str, ...]]] = []
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._look, daemon=True)
        self._thread.start()

    def where(self) -> tuple[str, ...]:
        return tuple(name for name, file in self._files.items() if name not in self.frozen and file.exists())

    def thawed(self, name: str) -> None:
        """Wait until a resumed host has stopped the service, and then watch that host again.

        Without fencing, the service keeps running there until the host learns of the new membership.
        """
        wait_until(f"{name} lets go of the service", lambda: not self._files[name].exists(), 10, 0.01)
        self.frozen.remove(name)

    def twice_s(self, since_s: float) -> float:
        """Return how long the service has run on several hosts at once since `since_s`."""
        return self._sum_s(since_s, lambda where: len(where) > 1)

    def nowhere_s(self, since_s: float) -> float:
        """Return how long the service has run on no host since `since_s`."""
        return self._sum_s(since_s, lambda where: not where)

    def changes(self, since_s: float) -> list[tuple[str, ...]]:
        return [where for at_s, where in self.seen if at_s >= since_s]

    def _sum_s(self, since_s: float, counts: Callable[[tuple[str, ...]], bool]) -> float:
        ends = [*(at_s for at_s, _ in self.seen[1:]), time.monotonic()]
        spans = [(max(at_s, since_s), end_s) for (at_s, where), end_s in zip(self.seen, ends, strict=True) if counts(where)]
        return sum(max(0.0, end_s - at_s) for at_s, end_s in spans)

    def close(self) -> None:
        self._is_over.set()
        self._thread.join(5)

    def _look(self) -> None:
        while not self._is_over.wait(0.01):
            where = self.where()
            if not self.seen or self.seen[-1][1] != where:
                self.seen.append((time.monotonic(), where))


class EngineHosts:
    """A running cluster of three hosts on the given engine. Use it as a context manager.

    `fault` starts the period that `gap_s` and the checks look at. It also commits a change, and `settle` checks that no host
    has lost that change.
    """

    def __init__(self, engine: str, *, etcd_args: tuple[str, ...] = ()) -> None:
        self.engine, self._etcd_args = engine, etcd_args
        self.names = ["n1", "n2", "n3"]
        self.stores = ["s1", "s2", "s3"] if engine == ETCD else []
        self.since_s = 0.0
        self._confirmed = 0
        self._ends = contextlib.ExitStack()
        self.lab = Lab(self.names, others=tuple(self.stores))
        self._ends.callback(self.lab.close)
        try:
            self._start()
        except BaseException:
            self._ends.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.close()

    def _start(self) -> None:
        for name in self.stores:
            self.start_store(name)
        if self.stores:
            wait_until("etcd is healthy", lambda: "is healthy" in self.etcdctl("endpoint health"), 40, 0.2)
        key, policy = os.urandom(engine_clusters.KEY_BYTES), ("no-quorum-policy=ignore", "no-quorum-policy=stop")
        for host in self.lab.hosts.values():
            host.write(engine_clusters.CONF_PATH, self._conf().encode())
            host.write(engine_clusters.KEY_PATH, key, 0o400)
            host.write(engine_clusters.CRM_PATH, (SERVICE + engine_clusters.CRM.replace(*policy)).encode())
            self.boot(host)
        self.probe, self.watch = self.lab.probe(), self.lab.watch()
        self.service = ServiceWatch(self.lab.hosts)
        self._ends.callback(self.service.close)
        self.all_online()
        self.lab.hosts["n1"].type(f"crm configure load update {engine_clusters.CRM_PATH}")
        self.settle()

    def _conf(self) -> str:
        nodes = "".join(
            f"  node {{\n    ring0_addr: {host.address}\n    nodeid: {n}\n    name: {name}\n  }}\n"
            for n, (name, host) in enumerate(self.lab.hosts.items(), 1)
        )
        own = f"standfast {{\n  engine: {self.engine}\n"
        if self.stores:
            places = ", ".join(f"http://{self.lab.others[name].address}:2379" for name in self.stores)
            own += f"  etcd {{\n    endpoints: {places}\n  }}\n"
        return (
            f"totem {{\n  version: 2\n  cluster_name: lab\n}}\nnodelist {{\n{nodes}}}\n"
            f"quorum {{\n  provider: corosync_votequorum\n}}\nlogging {{\n  to_stderr: yes\n  to_syslog: no\n}}\n{own}}}\n"
        )

    # ---- daemons ----------------------------------------------------------------------------------------------------

    def log(self, name: str) -> str:
        return (self.lab.folder / f"{name}.out").read_text(errors="replace")

    def boot(self, host: Host) -> None:
        engine_clusters.start_daemons(self.engine, host, self.lab.folder / f"{host.name}-engine.out")
        host.start(["standfast", "node"], self.lab.folder / f"{host.name}.out")

    def start_store(self, name: str, *more: str) -> None:
        host = self.lab.others[name]
        peers = ",".join(f"{each}=http://{self.lab.others[each].address}:2380" for each in self.stores)
        url, peer = f"http://{host.address}:2379", f"http://{host.address}:2380"
        host.start(
            ["etcd", "--name", name, "--data-dir", "/var/lib/standfast/etcd", "--initial-cluster", peers,
             "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-client-urls", url,
             "--advertise-client-urls", url, *self._etcd_args, *more],
            self.lab.folder / f"{name}.out",
        )  # fmt: skip

    def etcdctl(self, line: str, at: str = "s1") -> str:
        host = self.lab.others[at]
        return host.type(f"ETCDCTL_API=3 etcdctl --endpoints http://{host.address}:2379 {line}", check=False)

    def daemons(self) -> list[tuple[Host, str, Callable[[], None]]]:
        """Return (host, process name, restart function) for each daemon of the cluster layer."""
        if self.engine == ETCD:
            hosts = [(self.lab.others[name], name) for name in self.stores]
            return [(host, "etcd", lambda name=name: self.start_store(name)) for host, name in hosts]  # type: ignore[misc]
        if self.engine == "embedded":  # The supervisor restarts the embedded engine.
            return [(host, "sf-engine", lambda: None) for host in self.lab.hosts.values()]
        start, folder = engine_clusters.start_daemons, self.lab.folder
        return [
            (host, "corosync", lambda host=host: start("corosync", host, folder / f"{host.name}-engine.out"))  # type: ignore[misc]
            for host in self.lab.hosts.values()
        ]

    def is_whole(self, host: Host) -> None:
        """Wait until the host's daemon has rejoined the cluster layer, as an administrator does in a rolling restart."""
        if self.engine == "corosync":
            asked = "/usr/sbin/corosync-quorumtool -s"
            wait_until("Corosync is whole", lambda: "Total votes:      3" in host.type(asked, check=False), 30, 0.2)
        elif self.engine == ETCD:
            wait_until("etcd is whole", lambda: "is healthy" in self.etcdctl("endpoint health", at=host.name), 30, 0.2)
        time.sleep(2)

    # ---- observations and checks ------------------------------------------------------------------------------------

    def all_online(self, *names: str, timeout_s: float = 90) -> None:
        names = names or tuple(self.names)
        hosts = [self.lab.hosts[name] for name in names]
        wait_until(f"{names} are online", lambda: all(online(host) == sorted(names) for host in hosts), timeout_s, 0.1)

    def settle(self) -> tuple[str, str]:
        """Wait until the cluster is healthy, and check that no confirmed change was lost.

        Return the host that has the address and the host that runs the service.
        """
        self.all_online()
        wait_until("one address, one service", lambda: len(self.watch.holders()) == len(self.service.where()) == 1, 60, 0.05)
        wait_for_cluster(self.lab.hosts.values())
        assert self.probe.wait_steady(60)
        (holder,), (runner,) = self.watch.holders(), self.service.where()
        for host in self.lab.hosts.values():
            shown = host.type("crm configure show")
            lost = [number for number in range(1, self._confirmed + 1) if f"confirmed-{number}=" not in shown]
            assert not lost, f"{host.name} has lost what was confirmed before fault {lost}"
        return holder, runner

    def fault(self, host: str = "n1") -> None:
        """Commit a change on the host that the next fault will hit, and start measuring."""
        self._confirmed += 1
        self.lab.hosts[host].type(f"crm_attribute -t nodes -N n1 -n confirmed-{self._confirmed} -v yes")
        self.since_s = time.monotonic()

    def gap_s(self) -> float:
        """Return the longest time since the fault in which the client got no answer."""
        times = [answer.asked_s for answer in in_order_asked(self.probe.answers(self.since_s)) if answer.asked_s >= self.since_s]
        return max(after - before for before, after in pairwise([self.since_s, *times, time.monotonic()]))

    def nothing_twice(self) -> None:
        """Assert that neither the address nor the service has been on two hosts at once since the fault."""
        assert self.watch.two_holders_s(self.since_s) == 0
        assert self.service.twice_s(self.since_s) == 0, self.service.changes(self.since_s)

    def others_keep(self, before: tuple[str, str], lost: str) -> None:
        """Assert that the resources that were not on the lost host stayed in place without an outage."""
        holder, runner = before
        if holder != lost:
            assert self.watch.holders() == [holder]
            assert self.gap_s() < GAP_S, f"no answer for {self.gap_s():.2f} s; {self.log(holder)[-1500:]}"
        if runner != lost:
            assert all(runner in where for where in self.service.changes(self.since_s)), self.service.changes(self.since_s)

    def figures(self, what: str) -> None:
        """Print the measured figures. `pytest -rP` shows them."""
        address = f"address: longest gap {self.gap_s():.2f} s, on two hosts {self.watch.two_holders_s(self.since_s):.2f} s"
        nowhere_s, twice_s = self.service.nowhere_s(self.since_s), self.service.twice_s(self.since_s)
        print(f"{self.engine}, {what}: {address}; service: nowhere {nowhere_s:.2f} s, on two {twice_s:.2f} s")

    def untouched(self, before: tuple[str, str]) -> None:
        """Assert that the address and the service stayed in place without an outage."""
        assert (self.watch.holders(), self.service.where()) == ([before[0]], (before[1],))
        assert self.service.changes(self.since_s) == [], "the service was stopped or moved"
        assert self.gap_s() < GAP_S, f"no answer for {self.gap_s():.2f} s; {self.log(before[0])[-1500:]}"
        self.nothing_twice()

    def power_off(self, name: str) -> None:
        self.lab.cut_power(name)
        self.lab.hosts[name].type("rm -f /run/svc")

    def power_on(self, name: str) -> None:
        self.lab.restore_power(name)
        self.boot(self.lab.hosts[name])
