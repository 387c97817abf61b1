"""Downgrade a pair with `standfast downgrade`. Each host's commands come from a link, which the "installation" redirects."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.play_cluster import PlayStack
from tests.live.rigs import earlier_release

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not lab_network.is_possible(), reason="network namespaces need root"),
]

COMMANDS = "/run/commands"
CONFIGURATION = """
primitive db ocf:pacemaker:Stateful op monitor interval=10s role=Promoted op monitor interval=11s role=Unpromoted
clone db-clone db meta promotable=true
primitive app ocf:pacemaker:Dummy op monitor interval=10s
primitive check ocf:standfast:check params check=true op monitor interval=2s
clone checks check
location healthy ha-vip rule -inf: check eq 0
property lone-boot=serve
"""
AGENT_STATE = "stat -c '%n %y' /run/resource-agents/*.state /run/*.state 2>/dev/null"
"""Lists the agents' state files with their times, which any start, stop, promotion or demotion changes."""


class Pair:
    def __init__(self, lab: Lab, older_release: str) -> None:
        self.lab, self.stack = lab, PlayStack(lab)
        self.one, self.two = self.hosts = tuple(lab.hosts.values())
        self.install = f"ln -sfn {older_release.partition(':')[0]} {COMMANDS}"
        this_release, _, system = lab_network.path_of_commands().partition(":")
        self.stack.prepare()
        for host in self.hosts:
            host.type(f"ln -s {this_release} {COMMANDS}")
            host.path = f"{COMMANDS}:{system}"
        self.stack.boot_as_a_user()
        self.stack.configure()
        self.one.type("crm configure load update -", stdin=CONFIGURATION)
        self.one.type("cibsecret set app passwd 'two words'")
        wait_until("a database is promoted", lambda: "Promoted:" in self.one.type("crm status"), 60, 0.5)
        self.one.type("crm wait")

    def downgrade(self, host: Host) -> str:
        return host.type(f"standfast downgrade --timeout 60 --install '{self.install}'")

    def assert_older_release_manages_everything(self) -> None:
        for host in self.hosts:
            assert "the cluster speaks level 7" in host.type("crm cluster upgrade")
            assert host.type("cibsecret get app passwd") == "two words\n"
            assert "app" in host.type("crm history events --since yesterday")
        assert "standfast-migration" not in self.one.type("crm configure show")
        self.one.type("crm -w resource move ha-vip two")
        assert self.lab.holders() == ["two"]


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    older_release = earlier_release.install(earlier_release.NINTH, tmp_path)
    with Lab(["one", "two"]) as lab:
        yield Pair(lab, older_release)


def test_running_pair_is_downgraded_without_touching_its_resources(pair: Pair) -> None:
    probe = pair.lab.probe()
    holder = probe.wait_steady(30)
    before, since_s = [host.type(AGENT_STATE, check=False) for host in pair.hosts], time.monotonic()
    assert all("Stateful" in state for state in before)

    with ThreadPoolExecutor() as pool:
        first = pool.submit(pair.downgrade, pair.one)
        wait_until("one has restarted alone", lambda: online(pair.one) == ["one"] or first.done(), 60, 1)
        said = pair.downgrade(pair.two) + first.result()
    print(said)

    pair.one.type("crm wait")
    assert "Ending maintenance mode: every resource stays where it is" in said
    assert [host.type(AGENT_STATE, check=False) for host in pair.hosts] == before
    assert probe.served_by(since_s) == [holder]
    print(f"longest gap: {probe.outage_s(since_s)} s")
    pair.assert_older_release_manages_everything()


def test_stopped_pair_is_downgraded_and_stays_stopped(pair: Pair) -> None:
    for host in pair.hosts:
        host.type("crm cluster stop")
    for host in pair.hosts:
        assert "still stopped" in pair.downgrade(host)
    assert pair.lab.holders() == []

    pair.stack.boot_as_a_user()
    wait_until("the older release serves", pair.stack.is_settled, 60, 0.5)
    pair.assert_older_release_manages_everything()
