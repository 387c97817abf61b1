"""The cluster notices when a shared data disk fails or fills up. `crm script run filesystem` sets up the resource."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for

pytestmark = pytest.mark.live

DATA = "/run/data"


def missing() -> str:
    """Return the reason why the test disk cannot be created on this machine, or "" if it can."""
    if not Path("/dev/loop-control").exists():
        return "there are no loop devices"
    lacking = [name for name in ("losetup", "mkfs.ext4", "modprobe", "fuser") if not shutil.which(name)]
    return f"{', '.join(lacking)}: apt-get install mount e2fsprogs kmod psmisc" if lacking else ""


@pytest.fixture
def disk(patient_cluster: Rig) -> Iterator[str]:
    """Yield a loop device with an ext4 file system that has no blocks reserved for root."""
    if lacking := missing():
        pytest.skip(lacking)
    file = patient_cluster.lab.folder / "data"
    with file.open("wb") as made:
        made.truncate(16 << 20)
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", file], check=True)
    device = subprocess.run(["losetup", "-f", "--show", file], capture_output=True, text=True, check=True).stdout.strip()
    try:
        yield device
    finally:
        for host in patient_cluster.lab.hosts.values():
            host.type(f"umount -l {DATA}", check=False)
        subprocess.run(["losetup", "-d", device], check=False)


def can_write(host: Host) -> bool:
    return not host.type(f"grep -q ' {DATA} ' /proc/mounts && touch {DATA}/written", check=False) and bool(
        host.type(f"grep ' {DATA} ' /proc/mounts", check=False)
    )


@pytest.mark.thorough
def test_file_system_that_refuses_writes_after_an_io_error_is_reported_and_remounted(patient_cluster: Rig, disk: str) -> None:
    """The `abort` option simulates an I/O error: ext4 stays mounted and refuses every write."""
    hosts = list(patient_cluster.lab.hosts.values())
    hosts[0].type(f"crm script run filesystem id=data device={disk} directory={DATA} fstype=ext4 split-brain=corrupt-data")
    wait_until("it is mounted", lambda: any(map(can_write, hosts)), 60, 0.3)
    hosts[0].type("crm_resource --wait --timeout 30")  # Otherwise the first monitor could cause a remount at once.
    holder = next(filter(can_write, hosts))
    holder.type(f"mount -o remount,abort {disk} {DATA}")
    assert not can_write(holder)
    wait_until("the data can be written again", lambda: any(map(can_write, hosts)), 90, 0.5)
    told = holder.type("crm status failcounts")
    assert "data" in told.partition("Failed Resource Actions")[2], told
    assert "Failed to write" in told


@pytest.mark.long
@pytest.mark.thorough
def test_full_data_disk_does_not_restart_the_file_system_resource(patient_cluster: Rig, disk: str) -> None:
    """A restart would interrupt readers that still work. A move would not help, because the disk is full on every host."""
    hosts = list(patient_cluster.lab.hosts.values())
    hosts[0].type(f"crm script run filesystem id=data device={disk} directory={DATA} fstype=ext4 split-brain=corrupt-data")
    wait_until(
        "it is checked", lambda: any(h.type(f"ls {DATA}/.Filesystem_status/*", check=False).startswith("/") for h in hosts), 60
    )
    hosts[0].type("crm_resource --wait --timeout 30")  # The first monitor creates its file before it writes to it.
    holder = next(filter(can_write, hosts))
    assert "No space left" in holder.type(f"dd if=/dev/zero of={DATA}/log bs=4k", check=False)
    checked = holder.type(f"stat -c %Y {DATA}/.Filesystem_status/*")
    wait_until("it was checked again", lambda: holder.type(f"stat -c %Y {DATA}/.Filesystem_status/*") != checked, 60, 0.5)
    wait_until("the check has ended", lambda: not holder.named("Filesystem"), 60)
    patient_cluster.stack.wait_until_ready()
    assert "Failed Resource Actions" not in holder.type("crm status")
    assert holder.type(f"test -s {DATA}/log && echo mounted") == "mounted\n"


@pytest.mark.thorough
def test_completely_full_file_system_stays_mounted_and_is_reported_as_full(patient_cluster: Rig, disk: str) -> None:
    """No host has monitored this file system before, so the monitor has no room to create its status file."""
    hosts = list(patient_cluster.lab.hosts.values())
    filled = f"mkdir -p {DATA}; mount {disk} {DATA}; dd if=/dev/zero of={DATA}/log bs=1k; umount {DATA}"
    hosts[0].type(filled, check=False)
    hosts[0].type(f"crm script run filesystem id=data device={disk} directory={DATA} fstype=ext4 split-brain=corrupt-data")
    wait_until("it is told of", lambda: f"{DATA} is full" in hosts[0].type("crm status"), 60, 0.5)
    holder = next(host for host in hosts if host.type(f"test -s {DATA}/log && echo mounted", check=False) == "mounted\n")
    # The next monitor, after 20 s, must not move the resource. It would fail on the other host too.
    holds_for("the file system stays mounted", 25, lambda: holder.type(f"test -s {DATA}/log && echo mounted") == "mounted\n")
    assert "fail-count" not in holder.type("cibadmin -Q -o status")
    holder.type(f"rm {DATA}/log")
    wait_until("nothing is told any more", lambda: "is full" not in holder.type("crm status"), 60, 0.5)
    assert can_write(holder)
