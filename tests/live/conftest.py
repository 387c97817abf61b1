"""Fixtures for live clusters: two hosts, a switch and a client in namespaces, which are removed after each test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.outage_measurements import Rig


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("live") and not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")


@pytest.fixture
def rig() -> Iterator[Rig]:
    """Yield two hosts that have corosync.conf, authkey and the crm text, but run nothing yet."""
    with Rig(Standfast) as made:
        yield made


@pytest.fixture
def cluster(rig: Rig) -> Rig:
    """Return the rig with both nodes online and the failover IP served."""
    assert rig.cold() is not None
    return rig
