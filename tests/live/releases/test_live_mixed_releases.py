"""Operate a pair that is half upgraded from the last release, and refuse a peer that is older."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.play_cluster import PlayStack
from tests.live.rigs import earlier_release
from tests.live.rigs.clean_stop import stop_nodes
from tests.live.rigs.durations import holds_for
from tests.repeats import long_repeats

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(400)]

SERVICE = "crm configure primitive service ocf:heartbeat:Dummy op monitor interval=10s"
CHECK_OF_THE_PACKAGES = f"sh {earlier_release.ROOT}/packaging/check_cluster_level"
STATE = "ls /run/resource-agents/Dummy-service.state"


class Pair:
    """A cluster of the hosts one and two on an earlier release. Host three is not yet configured."""

    def __init__(self, lab: Lab, release: str) -> None:
        self.lab = lab
        self.release = release
        self.three = lab.hosts.pop("three")
        self.stack = PlayStack(lab)
        for host in lab.hosts.values():
            host.path = release
        self.stack.prepare()
        self.stack.boot()
        self.stack.configure()
        self.one, self.two = lab.hosts.values()
        self.one.type(SERVICE)

    def install(self, host: Host, release: str) -> None:
        stop_nodes(host)
        host.path = release
        self.stack.boot_host(host)

    def upgrade(self, host: Host) -> None:
        self.install(host, lab_network.path_of_commands())
        wait_until("all are online", self.stack.is_settled, 60, 0.2)


@pytest.fixture
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    release = earlier_release.install(earlier_release.NINTH, tmp_path_factory.mktemp("release"))
    with Lab(["one", "two", "three"]) as lab:
        yield Pair(lab, release)


def test_half_upgraded_pair_accepts_config_changes_and_a_new_host(pair: Pair) -> None:
    one, two, three = pair.one, pair.two, pair.three
    one.type(CHECK_OF_THE_PACKAGES)
    pair.upgrade(one)
    for host in (one, two, three):
        host.type(CHECK_OF_THE_PACKAGES)
    for host, token_ms in ((one, 1200), (two, 1300)):
        assert "totem.token" in host.type(f"crm corosync set totem.token {token_ms}")
    pair.lab.cut("one")
    wait_until("they have lost each other", lambda: len(online(one)) == len(online(two)) == 1, 30, 0.2)
    for host, names in ((one, ["a"]), (two, ["b", "c"])):
        for name in names:
            host.type(f"crm_attribute -t crm_config -n {name} -v yes")
    pair.lab.heal("one")

    def is_there() -> bool:
        texts = [host.type("crm configure show", check=False) for host in (one, two)]
        return all(f"{name}=yes" in text for text in texts for name in "abc")

    wait_until("what was typed on either side is on both", is_there, 60, 0.5)

    said = two.type("crm cluster invite")
    three.type("crm cluster join", stdin=next(line.split()[-1] for line in said.splitlines() if "cluster join" in line))
    wait_until("the new host takes part", lambda: online(one) == online(three) == ["one", "three", "two"], 60, 0.2)


@pytest.mark.parametrize(
    ("commit", "release"), long_repeats([(earlier_release.EIGHTH, "0.7.0 or 0.8.0"), (earlier_release.FIRST, "0.1.0")], kept=1)
)
def test_upgraded_host_waits_while_its_peer_runs_an_unsupported_release(commit: str, release: str, tmp_path: Path) -> None:
    """The peer on the old release keeps running all resources, and does not see the upgraded host."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["one", "two", "three"]) as lab:
        pair = Pair(lab, earlier_release.install(commit, tmp_path))
        one, two = pair.one, pair.two
        assert "upgrade every host to 0.9.0 first" in one.type(f"! {CHECK_OF_THE_PACKAGES} 2>&1")
        stop_nodes(one)
        one.type(CHECK_OF_THE_PACKAGES)
        pair.install(one, lab_network.path_of_commands())
        wait_until("it says why", lambda: f"it runs {release}" in one.type("crm status", check=False), 30, 0.5)
        holds_for("the upgraded host starts nothing", 10, lambda: not one.type(STATE, check=False).startswith("/run"))
        assert two.type(STATE).startswith("/run")
        pair.install(two, lab_network.path_of_commands())
        wait_until("all are online", pair.stack.is_settled, 60, 0.2)
        one.type(CHECK_OF_THE_PACKAGES)
