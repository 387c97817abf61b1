"""Crash the kernel of hosts with an sbd disk and a watchdog. Compare Standfast at its defaults with Pacemaker."""

from __future__ import annotations

import itertools
import time

import pytest

from tests.machines import holder_faults, machines
from tests.machines.conftest import ADDRESS, PACKAGES, Cluster, add_service, are_online, make_cluster, wait_until
from tests.machines.machines import Machines

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(bool(machines.missing()), reason=machines.missing()),
]
EMULATED_S = 35
"""The longest outage allowed on emulated hosts. test_live_long_sbd.py checks the real limit of 15 s.

Emulation adds 8 s for three starts of the fence agent, and 7 s for systemd.
"""
PACEMAKER = ("pacemaker", "corosync", "crmsh", "sbd", "fence-agents")
COROSYNC_CONF = """totem {
    version: 2
    cluster_name: peer
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
nodelist {
"""
NODE = "    node {{\n        name: {0.name}\n        nodeid: {0.number}\n        ring0_addr: {0.address}\n    }}\n"
LIKE_OURS = f"""primitive ha-vip IPaddr2 params ip={ADDRESS} cidr_netmask=24 op monitor interval=10s
primitive stonith-sbd stonith:fence_sbd params devices=/dev/vdb pcmk_delay_base="test-node-1:2s"
property stonith-enabled=true
rsc_defaults resource-stickiness=1000
"""
"""Pacemaker's configuration. The disk timeouts and the fencing delay match `crm cluster init sbd`. The rest are defaults."""


def plug_in_a_disk(hosts: Machines) -> None:
    disk = hosts.folder / "messages"
    disk.write_bytes(bytes(1 << 20))
    for host in hosts.all():
        host.plug_in(disk)
        host.run("until [ -b /dev/vdb ]; do sleep 0.2; done")


def crash_each_host(hosts: Machines) -> list[float]:
    """Crash each host in turn, assert that the survivor is not reset, and return the seconds of each service outage.

    Only the first host has a head start in a fencing race.
    """
    cluster, down_s = Cluster(hosts), []
    with cluster.view as view:
        for _ in hosts.all():
            lost = cluster.settle()
            other = cluster.other(lost)
            boots, since_s = (other.boot_id(), lost.boot_id()), time.monotonic()
            holder_faults.crash(lost)
            lost.wait_for_boot(boots[1])
            assert cluster.settle() is other
            assert other.boot_id() == boots[0]
            assert view.lives.together_s(since_s) == 0
            spans = sorted(span for spans in view.lives.since(since_s).values() for span in spans)
            down_s.append(max(later[0] - earlier[1] for earlier, later in itertools.pairwise(spans)))
            print(f"{lost.name} crashed: no service for {down_s[-1]:.1f} s, no address for {view.longest_gap_s(since_s):.1f} s")
    return down_s


def test_the_address_and_the_service_of_a_crashed_host_start_elsewhere() -> None:
    with Machines(2, PACKAGES, (), (make_cluster, add_service)) as hosts:
        plug_in_a_disk(hosts)
        for host in hosts.all():
            print(host.run("exec 2>&1; crm cluster init sbd -s /dev/vdb -y"))
        assert max(crash_each_host(hosts)) < (15 if machines.is_accelerated() else EMULATED_S)


def test_original_pacemaker_and_sbd_recover_from_a_host_crash_as_a_baseline() -> None:
    with Machines(2, (), PACEMAKER) as hosts:
        plug_in_a_disk(hosts)
        settings = COROSYNC_CONF + "".join(NODE.format(host) for host in hosts.all()) + "}\n"
        hosts[1].run("sbd -d /dev/vdb -1 4 -4 8 create")
        for host in hosts.all():
            host.run(f"sbd -d /dev/vdb allocate {host.name}")  # Under emulation, sbd is too slow to do this at its start.
            host.run("systemctl stop pacemaker corosync sbd; rm -f /var/lib/pacemaker/cib/*")
            host.run("echo SBD_DEVICE=/dev/vdb >> /etc/default/sbd")
            host.run("cat > /etc/corosync/corosync.conf", stdin=settings.encode())
            host.run("systemctl enable sbd; systemctl start pacemaker")
        wait_until("both hosts are online", lambda: are_online(hosts, hosts[1]))
        hosts[1].run("crm -F configure load update -", stdin=LIKE_OURS.encode())
        add_service(hosts)
        crash_each_host(hosts)
