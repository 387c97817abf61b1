"""The failover IP is still served if logs fill the disks of all nodes at once, or an error makes a disk read-only."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.live_faults import DISK

pytestmark = pytest.mark.live


def fill(host: Host) -> None:
    host.type(f"dd if=/dev/zero of={DISK}/log bs=4k", check=False)
    assert "No space left" in host.type(f"cp /etc/hostname {DISK}/more", check=False)


@pytest.mark.slow
def test_failover_and_rejoin_work_while_the_state_disks_are_full(rig: Rig) -> None:
    hosts = rig.lab.hosts
    for host in hosts.values():
        host.type(f"mkdir -p {DISK}; mount -t tmpfs -o size=16m,mode=755 tmpfs {DISK}")
    holder = hosts[rig.start()]
    other = next(host for host in hosts.values() if host is not holder)
    for host in hosts.values():
        fill(host)
    other.type("crm configure property batch-limit=7")
    holder.kill_all()
    wait_until("the other one serves", lambda: rig.lab.holders() == [other.name], 10)
    rig.stack.boot_host(holder)
    rig.stack.wait_until_ready()
    assert "batch-limit=7" in holder.type("crm configure show")
    assert "the disk under" in rig.stack.log(other).read_text()


@pytest.mark.slow
def test_node_with_a_read_only_disk_keeps_running_and_reports_it(rig: Rig) -> None:
    """With errors=remount-ro, ext4 becomes read-only after an error."""
    if not Path("/sys/fs/ext4/features").exists() or not Path("/dev/loop-control").exists():
        pytest.skip("that takes ext4 and a loop device")
    one, two = rig.lab.hosts.values()
    image = rig.lab.folder / "image"
    with image.open("wb") as made:
        made.truncate(32 << 20)
    subprocess.run(["mkfs.ext4", "-q", str(image)], check=True)
    device = subprocess.run(["losetup", "-f", "--show", str(image)], check=True, capture_output=True, text=True).stdout.strip()
    try:
        one.type(f"mkdir -p {DISK}; mount -o errors=remount-ro {device} {DISK}")
        rig.start()
        Path("/sys/fs/ext4", Path(device).name, "trigger_fs_error").write_text("1")
        said = one.type("crm configure property batch-limit=7")
        assert "did not confirm saving it" in said, said
        fault = f"{one.name} cannot write the configuration to its disk"
        wait_until("the other node reports the disk", lambda: fault in two.type("crm status"), 10, 0.2)
        assert "Read-only file system" in one.type("crm cluster health", check=False)
        assert len(rig.lab.holders()) == 1

        for host in (two, one):  # A restarted manager also works with the read-only disk.
            host.type("pkill -KILL -x sf-manager")
            # Ask both managers, because a node counts as online for its peer while its manager restarts.
            wait_until("both are online", rig.stack.is_settled, 30)
            assert "batch-limit=7" in one.type("crm configure show")

        two.kill_all()
        wait_until("it takes over", lambda: rig.lab.holders() == [one.name], 10)
        said = one.type("crm configure property batch-limit=8", check=False)
        assert "no node could save it" in said, said
    finally:
        one.kill_all()
        subprocess.run(["losetup", "-d", device], check=False)
