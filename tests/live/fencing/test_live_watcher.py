"""Our sbd watcher and ClusterLabs' sbd share one disk. Each reads the other's messages, and each can fence the other."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Host, Lab, wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.watcher_hosts import THEIRS, FifoWatchdog, Watched, loop_device

pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]
TIMES = "-1 3 -2 1 -3 1 -4 6"
"""The sbd timeouts in seconds: watchdog, slot allocation, loop and msgwait."""


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab(["test-node-1"]) as made:
        yield made


@pytest.fixture
def host(lab: Lab) -> Host:
    return lab.hosts["test-node-1"]


@pytest.fixture
def disk(lab: Lab, host: Host) -> Path:
    """Return a plain file that is initialised as an sbd disk."""
    path = lab.folder / "disk"
    path.write_bytes(bytes(1 << 20))
    host.type(f"sbd -d {path} {TIMES} create")
    return path


@pytest.fixture
def watched(lab: Lab, host: Host) -> Iterator[Watched]:
    made = Watched(host, lab.folder, "n1")
    yield made
    made.watchdog.close()


@pytest.fixture
def both(lab: Lab, host: Host, disk: Path) -> Iterator[tuple[str, Watched, Watched]]:
    """Yield a block device, our watcher and ClusterLabs' watcher."""
    if not os.access(THEIRS, os.X_OK) or b"inquisitor" not in Path(THEIRS).read_bytes():
        pytest.skip("ClusterLabs' sbd is not here (package sbd)")
    with loop_device(disk) as device, contextlib.ExitStack() as stack:
        if not device:
            pytest.skip("ClusterLabs' sbd wants a block device, and this machine makes none out of a file")
        ours, theirs = Watched(host, lab.folder, "ours"), Watched(host, lab.folder, "theirs", is_theirs=True)
        stack.callback(ours.watchdog.close)
        stack.callback(theirs.watchdog.close)
        yield device, ours, theirs


@pytest.mark.timed
@pytest.mark.slow
def test_our_sbd_and_clusterlabs_sbd_share_a_disk_and_fence_each_other(both: tuple[str, Watched, Watched]) -> None:
    device, ours, theirs = both
    host = ours.host
    ours.watch(device, "-P -P")
    theirs.watch(device, "-P -P -c -c")
    for command in ("dump", "list"):
        assert host.type(f"sbd -d {device} {command}") == host.type(f"{THEIRS} -d {device} {command}")
    assert host.type(f"sbd -d {device} list") == "0\tours\tclear\t\n1\ttheirs\tclear\t\n"
    for program, target in (("sbd", "theirs"), (THEIRS, "ours")):
        begun_s = time.monotonic()
        assert host.type(f"{program} -d {device} -n me ping {target}") == ""
        assert time.monotonic() - begun_s < 5

    begun_s = time.monotonic()
    messages = [
        subprocess.Popen(
            host.command(["env", f"PATH={host.path}", program, "-d", device, "-n", "me", "message", target, "reset"])
        )
        for program, target in (("sbd", "theirs"), (THEIRS, "ours"))
    ]
    assert ours.down_after_s(begun_s, 6) < 3
    assert theirs.down_after_s(begun_s, 6) < 6
    assert [message.wait(20) for message in messages] == [0, 0]
    assert time.monotonic() - begun_s >= 6, "who fences waits until the host must be down"
    assert host.type(f"{THEIRS} -d {device} list") == "0\tours\treset\tme\n1\ttheirs\treset\tme\n"


def test_our_sbd_reads_a_disk_created_by_clusterlabs_sbd(both: tuple[str, Watched, Watched]) -> None:
    device, ours, _ = both
    ours.host.type(f"{THEIRS} -1 20 -4 40 -d {device} create; {THEIRS} -2 0 -d {device} allocate n1")
    assert ours.host.type(f"sbd -d {device} dump") == ours.host.type(f"{THEIRS} -d {device} dump")
    assert ours.host.type(f"sbd -d {device} list") == "0\tn1\tclear\t\n"


@pytest.mark.timed
@pytest.mark.slow
def test_host_that_loses_its_sbd_disk_is_reset_within_the_watchdog_timeout(watched: Watched, disk: Path) -> None:
    watched.watch(disk, "-P -P")
    wait_until("the watchdog is being fed", lambda: len(watched.watchdog.fed_s) > 1, 30)
    os.truncate(disk, 0)
    assert 3 <= watched.down_after_s(time.monotonic(), 20) <= 6 + 1
    assert not watched.watchdog.is_disarmed


def test_metrics_exporter_reports_which_sbd_disks_are_readable(watched: Watched, disk: Path) -> None:
    host, disks = watched.host, [disk, disk.with_name("second"), disk.with_name("third")]
    host.type(f"sbd -d {disk} -1 60 -2 1 -3 1 -4 120 create")  # Long timeouts keep the watchdog out of this test.
    for other in disks[1:]:
        other.write_bytes(disk.read_bytes())
    host.write("/etc/default/sbd", f'SBD_DEVICE="{";".join(map(str, disks))}"\nSBD_PIDFILE=/run/n1.pid\n'.encode())

    def noted() -> list[bool]:
        return [bool(until_us) for until_us in json.loads(host.type("cat /run/n1.pid.disks 2>/dev/null || echo {}")).values()]

    watched.watch(" -d ".join(map(str, disks)), "-P -P")
    wait_until("all disks are read", lambda: noted() == [True, True, True], 20, 0.2)
    os.truncate(disks[1], 0)
    wait_until("the second is lost", lambda: noted() == [True, False, True], 20, 0.2)
    lines = [line for line in host.type("standfast-exporter --once").splitlines() if line.startswith("ha_cluster_sbd_devices")]
    states = zip(disks, ("healthy", "unhealthy", "healthy"), strict=True)
    assert lines == [f'ha_cluster_sbd_devices{{device="{path}",status="{state}"}} 1.0' for path, state in states]


@pytest.mark.thorough
def test_exporter_reports_the_disk_health_seen_by_clusterlabs_sbd(both: tuple[str, Watched, Watched]) -> None:
    device, _, theirs = both
    host = theirs.host
    host.type(f"sbd -d {device} -1 60 -2 1 -3 1 -4 120 create")  # Long timeouts keep the watchdog out of this test.
    host.write("/etc/default/sbd", f'SBD_DEVICE="{device}"\nSBD_PIDFILE=/run/theirs.pid\n'.encode())
    theirs.watch(device, "-P -P -c -c")
    line = f'ha_cluster_sbd_devices{{{{device="{device}",status="{{}}"}}}} 1.0'
    assert line.format("healthy") in host.type("standfast-exporter --once")
    with Path(device).open("r+b", buffering=0) as opened:
        opened.write(bytes(4096))
        os.fsync(opened.fileno())
    wait_until("the disk is lost", lambda: line.format("unhealthy") in host.type("standfast-exporter --once"), 20, 1)
    assert theirs.is_up()


def test_missing_watchdog_device_is_armed_once_it_reappears(watched: Watched, disk: Path) -> None:
    """The watchdog driver is unloaded while the watcher runs, and is then loaded again."""
    watched.watch(disk, "-P -P")
    watched.watchdog.close()
    watched.watchdog.path.unlink()
    holds_for("the watcher survives two of its loops without the device", 2, watched.is_up)
    watched.watchdog = FifoWatchdog(watched.watchdog.path)
    wait_until("it is fed", lambda: len(watched.watchdog.fed_s) > 2, 10, 0.1)


def test_frozen_watcher_stops_feeding_the_watchdog_and_leaves_it_armed(watched: Watched, disk: Path) -> None:
    watched.watch(disk, "-P -P")
    wait_until("it is fed", lambda: watched.watchdog.fed_s, 10)
    watched.host.type("kill -STOP $(cat /run/n1.pid)")
    wait_until("the watchdog has not been fed for its timeout", lambda: watched.watchdog.longest_gap_s() > 3, 10, 0.1)
    assert not watched.watchdog.is_disarmed


def test_clean_watcher_exit_disarms_the_watchdog(watched: Watched, disk: Path) -> None:
    watched.watch(disk, "-P -P")
    watched.host.type(f"sbd -d {disk} message n1 exit")
    # A thread of this process reads the fake watchdog, and may do so only after the watcher has ended.
    wait_until(
        "it has ended, and has disarmed the watchdog", lambda: not watched.is_up() and watched.watchdog.is_disarmed, 5, 0.1
    )
    assert watched.host.run(["test", "-e", "/run/n1.pid"], check=False).returncode == 1


@pytest.mark.timed
@pytest.mark.thorough
def test_sbd_watcher_keeps_feeding_the_watchdog_under_heavy_cpu_and_disk_load(watched: Watched, disk: Path) -> None:
    """The load is 64 busy loops, and constant fsync calls on the file system that holds the sbd disk."""
    watched.watch(disk, "-P -P")
    write = f"dd if=/dev/zero of={disk}.$n bs=64k count=64 conv=fsync 2>/dev/null"
    for count, work in ((64, ":"), (4, write)):
        watched.host.type(f"for n in $(seq {count}); do n=$n timeout 12 sh -c 'while :; do {work}; done' & done >/dev/null 2>&1")
    holds_for("the host is under load", 12)
    assert watched.is_up()
    assert watched.watchdog.longest_gap_s() < 2.5


@pytest.mark.slow
def test_sbd_watcher_in_debug_mode_exits_instead_of_resetting_the_host(watched: Watched, disk: Path) -> None:
    watched.watch(disk, "-Z -Z")
    watched.host.type(f"sbd -d {disk} message n1 off")
    assert not watched.is_up()
    assert watched.watchdog.is_disarmed


def test_sbd_watcher_refuses_to_start_after_fencing_in_start_mode_1_but_not_in_mode_0(watched: Watched, disk: Path) -> None:
    host = watched.host
    host.type(f"sbd -d {disk} allocate n1")
    subprocess.run(["dd", f"of={disk}", "bs=512", "seek=2", "conv=notrunc", "status=none"], input=b"\2someone", check=True)
    said = host.type(f"sbd -Z -Z -S 1 -d {disk} -T -n n1 -w {watched.watchdog.path} -p /run/n1.pid watch", check=False)
    assert "this host was fenced (reset, by someone)" in said
    assert "sbd -d DEVICE message LOCAL clear" in said
    watched.watch(disk, "-S 0 -P -P")
    assert watched.is_up()
    assert host.type(f"sbd -d {disk} list") == "0\tn1\tclear\t\n"
