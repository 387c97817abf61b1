"""DRBD, LVM, ext4 and an NFS export, typed from docs/file-systems.md, while a third machine writes through its one mount.

The hosts use Debian's module, DRBD 8.4. For DRBD 9, let DRBD9_MODULES name a folder with its .ko files,
built for the kernel of Debian's linux-image-amd64.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from lxml import etree

from standfast.cib.data_copies import read_data_copies
from tests.machines import kernel_parts, machines
from tests.machines.conftest import PACKAGES, wait_until
from tests.machines.kernel_parts import PowerSwitch, Writer, manual_blocks, pair_of, type_lines
from tests.machines.machines import Machine, Machines

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(bool(machines.missing()), reason=machines.missing()),
]
RESOURCE, LVM_SETTINGS, ON_BOTH, ON_ONE, EXPORT, MOUNT, MOVE = manual_blocks("file-systems.md", "NFS on DRBD")
DISK = manual_blocks("file-systems.md", "DRBD")[1].partition("primitive disk-ip")[0]
DRBD9_MODULES = os.environ.get("DRBD9_MODULES")
CONSTRAINT = "drbd-fence-by-handler-r0-disk-clone"
DROP_REPLICATION = b"""table ip cut {
  chain input { type filter hook input priority 0; tcp dport 7788 drop; tcp sport 7788 drop; }
}
"""


@dataclass
class Export:
    """The running set-up, and its client."""

    hosts: Machines
    switch: PowerSwitch
    writer: Writer

    def server(self, asked: Machine) -> str:
        """Return the name of the host that has the address, or ""."""
        found = re.search(r"nfs-ip\s.*Started (\S+)", asked.run("crm_mon -1", check=False))
        return found[1] if found else ""

    def wait_until_mirrored(self) -> None:
        first = self.hosts[1]
        wait_until("both disks are up to date", lambda: "UpToDate/UpToDate" in first.run("drbdadm dstate r0", check=False))
        wait_until("the handler has removed its constraint", lambda: CONSTRAINT not in first.run("cibadmin -Q -o constraints"))
        wait_until("both hosts may be promoted", lambda: len(re.findall(r"master-disk\s*: 10000", first.run("crm_mon -1A"))) == 2)

    def current_nodes(self, asked: Machine) -> tuple[str, ...]:
        return read_data_copies(etree.fromstring(asked.run("cibadmin -Q"))).by_resource["disk"].current

    def move_to(self, host: Machine) -> None:
        type_lines(host, MOVE.replace("test-node-2", host.name))
        assert self.server(host) == host.name

    def assert_nothing_lost(self, fault: str, server: Machine, since_s: float) -> None:
        """Assert that `server` takes writes, and that its file has every acknowledged line once and in order."""
        wait_until(f"{server.name} has the address", lambda: self.server(server) == server.name)
        self.writer.wait_for_writes()
        acknowledged = list(self.writer.acknowledged)
        assert server.run("cat /srv/nfs/share/lines").split()[: len(acknowledged)] == acknowledged
        print(f"{fault}: all {len(acknowledged)} lines are there; no write for {self.writer.longest_gap_s(since_s):.0f} s")


def install_drbd9(host: Machine, modules: Path) -> None:
    """Install the modules of DRBD 9, and change r0.res as docs/file-systems.md says."""
    host.run("mkdir /lib/modules/$(uname -r)/updates")
    for module in modules.glob("*.ko"):
        host.put(module, f"/lib/modules/$(uname -r)/updates/{module.name}")
    host.run(r"depmod; sed -i 's/disk {/net {/; s/\.sh/.9.sh/' /etc/drbd.d/r0.res")


@pytest.fixture(scope="module")
def export() -> Iterator[Export]:
    steps = (kernel_parts.make_pair, kernel_parts.add_fencing)
    with Machines(3, PACKAGES, kernel_parts.SOFTWARE, steps) as hosts, PowerSwitch(hosts) as switch:
        for host in pair_of(hosts):
            kernel_parts.plug_in_disk(host, host.path("data"), size_mib=48)
            host.run("cat > /etc/drbd.d/r0.res", stdin=RESOURCE.encode())
            if DRBD9_MODULES:
                install_drbd9(host, Path(DRBD9_MODULES))
            host.run("cat >> /etc/lvm/lvmlocal.conf", stdin=LVM_SETTINGS.encode())
            type_lines(host, f"{ON_BOTH}sync")
        assert f"version: {'9.' if DRBD9_MODULES else '8.4.'}" in hosts[1].run("cat /proc/drbd")
        type_lines(hosts[1], ON_ONE)
        assert kernel_parts.load(hosts[1], DISK + EXPORT) == ""
        wait_until("the export runs", lambda: re.search(r"nfs-ip\s.*Started", hosts[1].run("crm_mon -1")))
        type_lines(hosts[3], MOUNT)
        with Writer(hosts[3], "/mnt/lines") as writer:
            writer.wait_for_writes()
            yield Export(hosts, switch, writer)


def test_client_loses_no_write_when_the_export_moves(export: Export) -> None:
    export.wait_until_mirrored()
    other, _ = sorted(pair_of(export.hosts), key=lambda host: host.name == export.server(host))
    since_s = time.monotonic()
    export.move_to(other)
    export.assert_nothing_lost("move", other, since_s)
    assert export.switch.take_fenced_names() == []


def test_client_loses_no_write_when_the_server_loses_power_and_returns(export: Export) -> None:
    export.wait_until_mirrored()
    other, lost = sorted(pair_of(export.hosts), key=lambda host: host.name == export.server(host))
    since_s = time.monotonic()
    lost.cut_power()
    export.assert_nothing_lost("power cut", other, since_s)
    assert export.switch.take_fenced_names() == [lost.name]

    # The host returns, but DRBD cannot connect. The handler's constraint must bar the old data meanwhile.
    since_s = time.monotonic()
    other.run("nft -f -", stdin=DROP_REPLICATION)
    lost.qmp("cont")
    lost.wait()
    wait_until("DRBD runs on the returned host", lambda: f"Unpromoted: [ {lost.name} ]" in other.run("crm_mon -1"))
    print(said := other.run("crm doctor", check=False))
    assert CONSTRAINT in said
    assert export.current_nodes(other) == (other.name,), "the data record must not rely on the constraint"
    other.run("nft delete table ip cut")
    export.wait_until_mirrored()
    export.assert_nothing_lost("return", other, since_s)
    assert CONSTRAINT not in other.run("crm doctor", check=False)
    wait_until("both hosts are current", lambda: len(export.current_nodes(other)) == 2)
    assert export.switch.take_fenced_names() == []


def test_client_loses_no_write_when_the_server_loses_a_split(export: Export) -> None:
    winner, loser = pair_of(export.hosts)
    export.wait_until_mirrored()
    export.move_to(loser)
    export.writer.wait_for_writes()
    since_s = time.monotonic()
    with kernel_parts.split(export.hosts):
        export.assert_nothing_lost("split", winner, since_s)
    assert export.switch.take_fenced_names() == [loser.name]

    since_s = time.monotonic()
    loser.qmp("cont")
    loser.wait()
    export.wait_until_mirrored()
    export.assert_nothing_lost("return", winner, since_s)
    assert export.switch.take_fenced_names() == []
