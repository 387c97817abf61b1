"""Fixtures for the real Keystone, Neutron and Nova that `./run test --openstack` starts.

Without these services the tests are skipped. Each pytest-xdist worker uses its own OpenStack project.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import zip_longest
from pathlib import Path

import pytest

from tests.openstack.os_lab import OpenStackLab, OwnNetwork

LONG = ("cluster", "concurrent", "faults", "fence_cluster", "identity", "ipv6", "third", "tutorial")
"""The test files that are slow because they start lab hosts."""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    ours = [item for item in items if Path(__file__).parent in item.path.parents]
    if "OPENSTACK_PYTHON" not in os.environ:
        for item in ours:
            item.add_marker(pytest.mark.skip(reason="needs the services that ./run test --openstack brings up"))
    elif len(ours) == len(items):
        # pytest-xdist first gives each worker two tests, so alternate long and short ones to balance the workers.
        long = [item for item in items if item.path.stem.removeprefix("test_openstack_") in LONG]
        short = [item for item in items if item not in long]
        items[:] = [item for both in zip_longest(long, short) for item in both if item is not None]


@pytest.fixture(scope="session", autouse=True)
def project() -> None:
    """Select the credentials of this pytest-xdist worker's own project."""
    number = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    if "OPENSTACK_PYTHON" in os.environ and number:
        first = Path(os.environ["OS_CLIENT_CONFIG_FILE"])
        os.environ["OS_CLIENT_CONFIG_FILE"] = str(first.with_stem(f"{first.stem}-{number}"))


@pytest.fixture
def cloud() -> Iterator[OpenStackLab]:
    """Yield the cloud with its two servers. Their ports have no allowed address pairs, and Standfast has no ports yet."""
    with OpenStackLab() as made:
        made.clean()
        yield made
        made.clean()


@pytest.fixture
def own_network() -> Iterator[OpenStackLab]:
    """Yield a private network with two ports, which no other test sees."""
    with OwnNetwork() as made:
        yield made
