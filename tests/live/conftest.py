"""Fixtures for live clusters: two hosts, a switch and a client in namespaces, which are removed after each test."""

from __future__ import annotations

import shutil
from collections.abc import Generator, Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.outage_measurements import Rig

REPORTED_LOG_LINES = 40
NEEDED_PROGRAMS = ("nft", "ping", "mkfs.ext4", "/usr/lib/ocf/resource.d/heartbeat/Dummy")
"""`./run test` installs these, but a plain `pytest` does not."""


def pytest_runtest_setup(item: pytest.Item) -> None:
    if not item.get_closest_marker("live"):
        return
    if not lab_network.is_possible():
        pytest.skip(f"hosts are built out of namespaces: {lab_network.try_building_a_host()}")
    for program in NEEDED_PROGRAMS:
        if not shutil.which(program):
            pytest.skip(f"live hosts need {program}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the end of each daemon's log to the report of a failed test, because a lab deletes its logs when it closes.

    This covers the labs of the test's fixtures. A lab that the test opens itself has already been closed.
    """
    report = yield
    if report.failed:
        labs = [getattr(fixture, "lab", fixture) for fixture in getattr(item, "funcargs", {}).values()]
        logs = {log for lab in labs if isinstance(lab, lab_network.Lab) for log in lab.folder.glob("*.out")}
        for log in sorted(logs):
            lines = log.read_text(errors="replace").splitlines()
            report.sections.append((f"end of {log.name}", "\n".join(lines[-REPORTED_LOG_LINES:])))
    return report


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
