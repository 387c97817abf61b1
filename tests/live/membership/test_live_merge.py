"""Configuration changes made on either side of a partition survive the merge, on real hosts."""

from __future__ import annotations

import re
import signal
import time
from collections.abc import Iterator

import pytest

from standfast.lab import engine_clusters, lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for

pytestmark = pytest.mark.live

FROZEN_S = 5
"""A freeze long enough that the thawed host considers its peer lost, and at first continues alone."""

RETURNED_S = 40
"""How long to wait for a rejoin. A flapping node is readmitted after 10 s (docs/adr/0017), and the machine may be slow."""


class Pair(Standfast):
    """A cluster with `two_node: 1`, as `crm cluster init` writes it, so that each host can continue alone."""

    def prepare(self) -> None:
        super().prepare()
        conf = engine_clusters.COROSYNC_CONF.replace("votequorum\n", "votequorum\n  two_node: 1\n")
        for host in self.lab.hosts.values():
            host.write(engine_clusters.CONF_PATH, conf.encode())


@pytest.fixture
def pair() -> Iterator[Rig]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Rig(Pair) as made:
        assert made.cold() is not None
        yield made


def configured(host: Host, *names: str) -> bool:
    """Return True if the output of `crm configure show` contains all of `names`."""
    shown = host.type("crm configure show", check=False)
    return all(name in shown for name in names)


def returned(rig: Rig) -> None:
    wait_until("both nodes are online", rig.stack.is_settled, RETURNED_S)


@pytest.mark.long
@pytest.mark.thorough
def test_config_changes_made_while_the_active_host_is_frozen_are_kept(pair: Rig) -> None:
    for name in ("kept-1", "kept-2"):
        active = pair.probe.wait_steady(10)
        assert active
        frozen = pair.lab.hosts[active]
        other = next(host for host in pair.lab.hosts.values() if host is not frozen)
        frozen.signal_all(signal.SIGSTOP)
        begun_s = time.monotonic()
        assert pair.probe.wait_steady(20, not_from=frozen.name)
        other.type(f"crm configure primitive {name} ocf:heartbeat:Dummy")
        holds_for("the host is frozen", max(0.0, FROZEN_S - (time.monotonic() - begun_s)))
        frozen.signal_all(signal.SIGCONT)
        returned(pair)
    for host in pair.lab.hosts.values():
        wait_until(f"{host.name} has both", lambda host=host: configured(host, "kept-1", "kept-2"), 10)


@pytest.mark.slow
def test_changes_on_both_sides_of_a_partition_are_merged_or_reported_as_conflicts(pair: Rig) -> None:
    one, two = pair.lab.hosts.values()
    pair.lab.cut(one.name)
    for host, other in ((one, two), (two, one)):
        wait_until(f"{host.name} is alone", lambda h=host, o=other: f"OFFLINE: [ {o.name}" in h.type("crm status"), 20)
    one.type("crm configure primitive on-one ocf:heartbeat:Dummy; crm configure property batch-limit=5")
    two.type("crm configure primitive on-two ocf:heartbeat:Dummy; crm configure property batch-limit=7")

    pair.lab.heal(one.name)
    returned(pair)
    for host in (one, two):
        wait_until(f"{host.name} has both", lambda host=host: configured(host, "on-one", "on-two"), 10)
    told = [
        re.findall(r"property batch-limit: (\d) is in force, (\d) .*(crm .* take \w+) restores", host.type("crm status"))
        for host in (one, two)
    ]
    assert told[0] == told[1] != []
    ((kept, lost, command),) = told[0]
    assert {kept, lost} == {"5", "7"}

    one.type(command)
    assert two.type("crm configure get-property batch-limit").strip() == lost
    assert "Conflicting" not in two.type("crm status")
