"""DLM and GFS2 on the real Corosync, typed from docs/file-systems.md. Both hosts write while one of them fails."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial

import pytest

from tests.machines import kernel_parts, machines
from tests.machines.conftest import PACKAGES, wait_until
from tests.machines.kernel_parts import PowerSwitch, Writer, manual_blocks, type_lines
from tests.machines.machines import Machine, Machines

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(bool(machines.missing()), reason=machines.missing()),
]
ON_EVERY_HOST, MAKE_FILE_SYSTEM, CONFIGURATION = manual_blocks("file-systems.md", "GFS2")
MANAGER_PACKAGE = [package for package in PACKAGES if package.name.startswith("standfast_")]
COROSYNC_CONF = """totem {
    version: 2
    cluster_name: storage
    token: 5000
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
nodelist {
    node {
        name: test-node-1
        nodeid: 1
        ring0_addr: 172.16.0.10
    }
    node {
        name: test-node-2
        nodeid: 2
        ring0_addr: 172.16.0.20
    }
}
"""
ENGINE = "standfast {\n    engine: corosync\n}\n"
PACEMAKER = ("pacemaker", "pacemaker-cli-utils", "crmsh", "dlm-controld", "gfs2-utils", "psmisc")
MIGRATE = "/root/unpacked/usr/lib/standfast/bin/python3 /root/unpacked/usr/lib/standfast/bin/standfast migrate"
BLOCKED_S = 60.0
"""How long the survivor must stay blocked after a failed fencing. With the wait before, it outlasts any usual monitor."""


def start_corosync(hosts: Machines, settings: str) -> None:
    for host in hosts.all():
        host.run("cat > /etc/corosync/corosync.conf; systemctl restart corosync", stdin=settings.encode())


def start_standfast_on_corosync(hosts: Machines) -> None:
    start_corosync(hosts, COROSYNC_CONF + ENGINE)
    for host in hosts.all():
        host.run("systemctl enable --now standfast; sync")
    wait_until("both hosts are online", partial(kernel_parts.is_pair_online, hosts[1]))


def start_pacemaker(hosts: Machines) -> None:
    for host in hosts.all():
        host.run("systemctl stop pacemaker; rm -f /var/lib/pacemaker/cib/*")
    start_corosync(hosts, COROSYNC_CONF)
    for host in hosts.all():
        host.run("systemctl start pacemaker")
    wait_until("both hosts are online", partial(kernel_parts.is_pair_online, hosts[1]))


@dataclass
class SharedDisk:
    """Two hosts with one disk. `acknowledged` maps each file on it to the lines that fsync has acknowledged."""

    hosts: Machines
    switch: PowerSwitch
    acknowledged: dict[str, set[str]] = field(default_factory=dict)

    def make_file_system(self) -> None:
        for host in self.hosts.all():
            kernel_parts.plug_in_disk(host, self.hosts.folder / "shared", size_mib=256)
        type_lines(self.hosts[1], MAKE_FILE_SYSTEM)

    def wait_until_mounted(self, count: int = 2) -> None:
        def mounts() -> int:
            return sum(" gfs2 " in host.run("cat /proc/mounts") for host in self.hosts.all())

        wait_until(f"{count} hosts have mounted GFS2", lambda: mounts() == count)
        self.hosts[1].run("crm_resource --wait")

    @contextmanager
    def writing(self) -> Iterator[dict[Machine, Writer]]:
        """Let each host append to a common file and to one of its own. Yield the writers of the common file."""
        self.wait_until_mounted()
        with ExitStack() as ends:
            files = [(host, name) for host in self.hosts.all() for name in ("common", host.name)]
            # Without a lock, two hosts can append at the same offset (gfs2_file_write_iter in Linux).
            writers = {
                (host, name): ends.enter_context(Writer(host, f"/srv/shared/{name}", locks=name == "common"))
                for host, name in files
            }
            for writer in writers.values():
                writer.wait_for_writes()
            yield {host: writers[host, "common"] for host in self.hosts.all()}
        for (_, name), writer in writers.items():
            self.acknowledged.setdefault(name, set()).update(writer.acknowledged)

    def play(self, fault: Callable[[], object], lost: Machine, *, is_switch_broken: bool = False) -> None:
        """Assert that after `fault`, the other host gets a lock of `lost` only once that is fenced, and that `lost` returns."""
        survivor = self.hosts[3 - lost.number]
        with self.writing() as writers:
            self.switch.is_working = not is_switch_broken
            failed_s = time.monotonic()
            fault()
            with survivor.start(f"cat /srv/shared/{lost.name} >/dev/null", stdin=b"") as reader:
                if is_switch_broken:
                    wait_until("a fencing fails", lambda: "failed" in survivor.run("stonith_admin -H '*' -V"))
                    with pytest.raises(subprocess.TimeoutExpired):
                        reader.wait(BLOCKED_S)
                    self.switch.is_working = True
                assert reader.wait(300) == 0
            read_s = time.monotonic()
            assert self.switch.fenced, "the lock was granted before the fencing"
            fenced_s = self.switch.fenced[0][1]
            print(f"{lost.name} fenced after {fenced_s - failed_s:.0f} s; its lock free after {read_s - failed_s:.0f} s")
            writers[survivor].wait_for_writes()

    def bring_back(self, lost: Machine) -> None:
        """Power the host on, and assert that it was fenced once, and that both hosts read every acknowledged line."""
        lost.qmp("cont")
        lost.wait()
        self.wait_until_mounted()
        assert self.switch.take_fenced_names() == [lost.name]
        for host in self.hosts.all():
            for name, lines in self.acknowledged.items():
                # A line may follow the torn last write of the fenced host, which was never acknowledged.
                text = host.run(f"cat /srv/shared/{name}")
                assert [line for line in lines if f"{line}\n" not in text] == []

    def stop_dlm(self) -> None:
        self.hosts[1].run("crm resource stop locking-clone")
        self.wait_until_mounted(count=0)

    def assert_fsck_finds_nothing(self) -> None:
        self.stop_dlm()
        said = self.hosts[1].run("fsck.gfs2 -n /dev/vdb 2>&1")
        print(f"{sum(map(len, self.acknowledged.values()))} acknowledged lines; {said}")
        assert self.switch.take_fenced_names() == []
        self.hosts[1].run("crm resource start locking-clone")


@pytest.fixture(scope="class")
def disk() -> Iterator[SharedDisk]:
    steps = (start_standfast_on_corosync, kernel_parts.add_fencing)
    with Machines(2, MANAGER_PACKAGE, kernel_parts.SOFTWARE, steps) as hosts, PowerSwitch(hosts) as switch:
        made = SharedDisk(hosts, switch)
        made.make_file_system()
        assert "does not name standfast-dlm-fence" in hosts[1].run("standfast-dlm-fence --check 2>&1", check=False)
        for host in hosts.all():
            type_lines(host, f"{ON_EVERY_HOST}sync")
        assert kernel_parts.load(hosts[1], CONFIGURATION) == ""
        yield made


class TestFaults:
    """These tests share one file system, and the last one checks it."""

    def test_survivor_of_a_power_cut_waits_for_a_fencing_that_fails_at_first(self, disk: SharedDisk) -> None:
        lost = disk.hosts[1]
        disk.play(lost.cut_power, lost, is_switch_broken=True)
        disk.bring_back(lost)

    def test_winner_of_a_split_continues_only_after_the_fencing(self, disk: SharedDisk) -> None:
        lost = disk.hosts[2]
        with ExitStack() as repairs:
            disk.play(lambda: repairs.enter_context(kernel_parts.split(disk.hosts)), lost)
        disk.bring_back(lost)

    def test_host_whose_daemon_dies_in_maintenance_is_fenced_anew_at_the_request_of_dlm(self, disk: SharedDisk) -> None:
        """The history already has a fencing of this host, which must not count."""
        survivor, lost = disk.hosts.all()
        survivor.run("crm maintenance on")
        with disk.writing() as writers:
            lost.run("kill -KILL $(cat /run/dlm_controld/dlm_controld.pid)")
            wait_until("the host is fenced", lambda: disk.switch.fenced)
            writers[survivor].wait_for_writes()
        assert "standfast-dlm-fence" in survivor.run(f"stonith_admin -H {lost.name} -V")
        survivor.run("crm -F maintenance off")  # The fenced host is still offline.
        disk.bring_back(lost)

    def test_fencing_cannot_be_turned_off(self, disk: SharedDisk) -> None:
        said = disk.hosts[1].run("crm configure property stonith-enabled=false 2>&1 || echo refused")
        assert "DLM is not supported without fencing" in said
        assert said.endswith("refused\n")

    def test_fsck_finds_nothing(self, disk: SharedDisk) -> None:
        disk.assert_fsck_finds_nothing()


class TestMigration:
    @pytest.fixture
    def disk(self) -> Iterator[SharedDisk]:
        """Yield GFS2 under Pacemaker. Each host has the packages, and an unpacked copy in place of the manual's virtualenv."""
        with Machines(2, (), PACEMAKER, (start_pacemaker,)) as hosts, PowerSwitch(hosts) as switch:
            made = SharedDisk(hosts, switch)
            kernel_parts.add_fencing(hosts)
            made.make_file_system()
            for host in hosts.all():
                host.run("systemctl disable --now dlm; mkdir dist")
                for package in PACKAGES:
                    host.put(package, f"dist/{package.name}")
                host.run("dpkg -x dist/standfast_*.deb unpacked; ln -s /usr/bin/python3 unpacked/usr/bin/")
            kernel_parts.load(hosts[1], CONFIGURATION)
            yield made

    def test_cluster_leaves_pacemaker_on_the_same_corosync_and_then_survives_a_power_cut(self, disk: SharedDisk) -> None:
        first, second = disk.hosts.all()
        with disk.writing():
            said = first.run(f"{MIGRATE} --check 2>&1; echo exit $?")
        assert all(text in said for text in ("dlm_controld is running", "keep Corosync", "exit 78")), said

        disk.stop_dlm()
        for host in (first, second):
            host.run("cat >> /etc/corosync/corosync.conf", stdin=ENGINE.encode())
            type_lines(host, ON_EVERY_HOST)
        corosyncs = [host.run("pidof corosync") for host in (first, second)]
        with second.start(f"{MIGRATE} dist/*.deb >said 2>&1", stdin=b"") as other_migration:
            print(first.run(f"{MIGRATE} dist/*.deb 2>&1", patience_s=1200))
        assert other_migration.returncode == 0, second.run("cat said")
        assert [host.run("sync; pidof corosync") for host in (first, second)] == corosyncs

        first.run("crm resource start locking-clone")
        disk.play(second.cut_power, second)
        disk.bring_back(second)
        disk.assert_fsck_finds_nothing()
