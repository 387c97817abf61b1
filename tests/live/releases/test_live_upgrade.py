"""Upgrade three hosts from an earlier release one at a time, while a client probes the address every 2 ms."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import threading
import time
from collections.abc import Iterator

import pytest

from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.lab import lab_network
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.play_cluster import PlayStack
from tests.live.rigs import earlier_release
from tests.live.rigs.clean_stop import stop_nodes
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(600)]

NAMES = ("one", "two", "three")
MOVE_S = 0.25
"""The longest outage allowed for a planned move while other tests run. On an idle machine it is 10 to 35 ms."""
MIXED_S = 60


class Upgrade:
    """A cluster to upgrade, with a probing client and a thread that changes the configuration continuously."""

    def __init__(self, release: str, old_level: int) -> None:
        self.old_level = old_level
        self._ends = contextlib.ExitStack()
        self.lab = Lab(list(NAMES))
        self._ends.callback(self.lab.close)
        self.stack = PlayStack(self.lab)
        for host in self.lab.hosts.values():
            host.path = release
        self.stack.prepare()
        self.probe = self.lab.probe()
        self._ends.callback(self.probe.close)
        self.watch = self.lab.watch()
        self._ends.callback(self.watch.close)
        self.old = dict(self.lab.hosts)
        self.confirmed: dict[str, str] = {}
        """Maps each acknowledged change to the host that acknowledged it and the time."""
        """The host with release 0.1.0. While alone, it accepts changes without warning that the others will overwrite them."""
        self._is_over = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)

    def __enter__(self) -> Upgrade:
        self.stack.boot()
        self.stack.configure()
        assert self.probe.wait_steady(30)
        self.since_s = time.monotonic()
        self._writer.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        if self._writer.is_alive():
            self._writer.join()
        self._ends.close()

    def _write(self) -> None:
        """Make a change on each host in turn, whatever its state. Record the acknowledged changes, which must not be lost."""
        number = 0
        while not self._is_over.wait(0.5):
            number += 1
            host, name = self.lab.hosts[NAMES[number % 3]], f"change-{number}"
            line = f"timeout 20 crm_attribute -t crm_config -n {name} -v yes >/dev/null && echo confirmed"
            said = host.type(line, check=False)  # This fails while the host is down or a node is joining.
            is_alone = "which has no quorum" in said  # A host may lack quorum just after it boots.
            if "confirmed" in said and not is_alone:
                self.confirmed[name] = f"{host.name} at {time.strftime('%H:%M:%S')}"

    def install(self, host: Host) -> None:
        """Start the release of this checkout on `host`."""
        host.path = lab_network.path_of_commands()
        self.old.pop(host.name, None)
        self.stack.boot_host(host)

    def settle(self) -> None:
        wait_until("all nodes online", self.stack.is_settled, 60, 0.2)

    def level(self, host: Host) -> int:
        """Return the protocol level that `crm cluster upgrade` reports. `host` must run this checkout's release."""
        return int(json.loads(host.type("crm -o json cluster upgrade"))["level"])

    def holder(self) -> Host:
        """Return a host that is not upgraded yet and holds the address. Move the address there if necessary."""
        name = self.probe.wait_steady(30)
        if name not in self.old:
            target = next(iter(self.old))
            self.lab.hosts[target].type(f"crm resource move ha-vip {target}")
            name = self.probe.wait_steady(30, not_from=name)
            assert name == target
            self.lab.hosts[target].type("crm resource unmove ha-vip")
        return self.lab.hosts[name]

    def check(self) -> None:
        """Assert that every host has all acknowledged changes, and that the client saw only the outages of planned moves."""
        holds_for("the upgraded cluster takes changes", 1)
        wait_until("enough changes are confirmed", lambda: len(self.confirmed) > 5, 30)
        self._is_over.set()
        self._writer.join()
        outage_s = self.probe.outage_s(self.since_s)
        assert outage_s is not None
        assert outage_s < MOVE_S
        assert self.watch.two_holders_s(self.since_s) < 0.005
        for host in self.lab.hosts.values():
            text = host.type("cibadmin --query")
            lost = [f"{name}, confirmed by {by}" for name, by in self.confirmed.items() if f'"{name}"' not in text]
            if lost:
                print(*(self.stack.log(each).read_text() for each in self.lab.hosts.values()), sep="\n\n")
            assert lost == [], host.name
        print(f"longest gap {outage_s * 1000:.0f} ms, {len(self.confirmed)} changes, {self.probe.served_by(self.since_s)}")


@pytest.fixture(scope="module", params=list(earlier_release.ROLLING_UPGRADE_LEVELS))
def commit(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def release(commit: str, tmp_path_factory: pytest.TempPathFactory) -> str:
    return earlier_release.install(commit, tmp_path_factory.mktemp("release"))


@pytest.fixture
def cluster(commit: str, release: str) -> Iterator[Upgrade]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Upgrade(release, earlier_release.ROLLING_UPGRADE_LEVELS[commit]) as made:
        yield made


@pytest.mark.timed
def test_address_stays_served_if_each_rolling_upgrade_step_stops_the_address_holder(cluster: Upgrade) -> None:
    for turn in range(3):
        host = cluster.holder()
        stop_nodes(host)
        cluster.install(host)
        cluster.settle()
        assert cluster.level(host) == (cluster.old_level if turn < 2 else NEWEST_PROTOCOL_LEVEL)
        if turn == 1:
            holds_for("the cluster runs two releases", MIXED_S)
    cluster.check()


def crash(host: Host) -> None:
    """Kill all processes at one instant. They are stopped first, so that none can fork or react to the death of another."""
    # The shell of a typed command is only killed. nsenter(1) stops when its child does, and its caller would wait for ever.
    for pid in set(host.processes()).difference(host.named("nsenter"), host.named("sh")):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGSTOP)
    host.signal_all(signal.SIGKILL)


@pytest.mark.timed
def test_rolling_upgrade_completes_when_a_host_dies_halfway(cluster: Upgrade) -> None:
    serving = cluster.holder().name
    first, second = (host for name, host in cluster.lab.hosts.items() if name != serving)
    stop_nodes(first)
    cluster.install(first)
    cluster.settle()
    crash(second)  # This host still runs the old release.
    wait_until("it is seen to be gone", lambda: "OFFLINE" in first.type("crm status", check=False), 30, 0.2)
    assert cluster.level(first) == cluster.old_level
    cluster.stack.boot_host(second)  # The host returns with the old release.
    cluster.settle()
    stop_nodes(second)
    cluster.install(second)
    wait_until("its new engine runs", lambda: second.named("sf-engine"), 30)
    crash(second)
    cluster.stack.boot_host(second)
    cluster.settle()
    last = cluster.holder()
    stop_nodes(last)
    cluster.install(last)
    cluster.settle()
    assert {cluster.level(host) for host in cluster.lab.hosts.values()} == {NEWEST_PROTOCOL_LEVEL}
    cluster.check()
