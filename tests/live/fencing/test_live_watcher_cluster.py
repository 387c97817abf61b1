"""Test clusters that use only our `sbd`, both with a shared disk and diskless."""

from __future__ import annotations

import signal
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Lab, wait_until
from tests.live.rigs import remote_hosts
from tests.live.rigs.debian_sbd_hosts import MSGWAIT_S, WATCHDOG_S, SbdHosts, missing, sbd_hosts
from tests.live.rigs.durations import holds_for
from tests.live.rigs.live_faults import ThreeHosts
from tests.live.rigs.shared_disk import Verdict, judge
from tests.live.rigs.watcher_hosts import OURS, Watched

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]
DEVICE = "primitive fence-disk stonith:fence_sbd params pcmk_delay_max=2 op monitor interval=15 timeout=15\n"
GUARDED_REMOTE_NODE = """\
property stonith-enabled=true stonith-watchdog-timeout=10s
primitive far ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=10s
primitive web ocf:heartbeat:Dummy params state=/run/web.state op monitor interval=10s
location web-on-far web 1000: far
"""


class OurHosts(SbdHosts):
    """Hosts that have our `sbd` installed as /usr/sbin/sbd, where the fence agent looks for it."""

    def __init__(self, lab: Lab, stack: Standfast, messages: str) -> None:
        super().__init__(lab, stack, messages)
        for host in lab.hosts.values():
            host.write("/usr/sbin/sbd", OURS.encode(), 0o755)


@pytest.mark.timed
@pytest.mark.skipif(bool(missing()), reason=missing() or "all is there")
def test_sbd_resets_a_frozen_host_but_not_hosts_that_lose_only_the_sbd_disk() -> None:
    with sbd_hosts(DEVICE, OurHosts) as disk:
        lost = disk.writer()
        other = next(name for name in disk.lab.hosts if name != lost)
        survivor = disk.lab.hosts[other]
        survivor.type("crm corosync set standfast.silence_floor_ms 375")
        wait_until("the device works", lambda: "fence_sbd):\t Started" in survivor.type("crm_mon -1"), 30, 0.3)
        disk.lab.hosts[lost].signal_all(signal.SIGSTOP)
        wait_until("the message is on the disk", lambda: disk.mailbox(lost) == "reset", 20, 0.05)
        told_s = time.time()
        assert disk.wait_for_writer(MSGWAIT_S + 20, not_on=lost) == other
        assert disk.lines(told_s)[0].at_s >= told_s + MSGWAIT_S - 0.3
        assert [name for _, name in disk.resets] == [lost]
        assert judge(disk.lines()) == Verdict()
        both = "Online: [ test-node-1 test-node-2 ]"
        wait_until("the lost host is back", lambda: both in survivor.type("crm_mon -1"), 60, 0.3)
        wait_until("its watcher, too", lambda: disk.mailbox(lost) == "clear", 20, 0.3)

        disk.resets.clear()
        subprocess.run(["dd", "if=/dev/zero", f"of={disk.messages}", "count=1", "oflag=direct", "status=none"], check=True)
        holds_for("no host is reset", 2 * MSGWAIT_S, lambda: disk.resets == [])
        assert disk.writer() == other
        lost_s = time.time()
        disk.power_off(lost)
        wait_until("nobody vouches any more", lambda: other in [name for _, name in disk.resets], 2 * MSGWAIT_S, 0.1)
        assert WATCHDOG_S < disk.resets[-1][0] - lost_s < MSGWAIT_S + 1


@pytest.mark.timed
def test_diskless_sbd_resets_only_the_isolated_host() -> None:
    names = ["test-node-1", "test-node-2", "test-node-3"]
    with Lab(names) as lab:
        stack = ThreeHosts(lab)
        stack.prepare()
        watched = {name: Watched(host, lab.folder, name) for name, host in lab.hosts.items()}
        try:
            for each in watched.values():
                each.watch("")
            stack.boot()
            stack.configure()
            stack.wait_until_ready()
            for process in ("sf-manager", "sf-engine"):  # Each daemon restarts before the watchdog expires.
                lab.hosts[names[1]].signal_all(signal.SIGKILL, process)
                holds_for("no host is reset", 5, lambda: all(each.is_up() for each in watched.values()))
            assert [each.is_up() for each in watched.values()] == [True, True, True]
            cut_s = time.monotonic()
            lab.silence(names[2])
            assert WATCHDOG_S < watched[names[2]].down_after_s(cut_s, 3 * WATCHDOG_S) < 2 * WATCHDOG_S + 0.5
            assert not watched[names[2]].watchdog.is_disarmed
            assert [each.is_up() for each in watched.values()] == [True, True, False]
        finally:
            for each in watched.values():
                each.watchdog.close()


@pytest.mark.timed
def test_service_of_a_silent_remote_node_is_recovered_after_its_watchdog_has_reset_it() -> None:
    with Lab(["test-node-1", "test-node-2", "test-node-3"], others=(remote_hosts.NAME,)) as lab:
        stack = ThreeHosts(lab)
        stack.prepare()
        remote_hosts.share_key(lab)
        first, far = lab.hosts["test-node-1"], lab.others[remote_hosts.NAME]
        watched = Watched(far, lab.folder, remote_hosts.NAME)
        # A manager finds its watcher by the default name of the pid file, sbd.pid.
        members = [Watched(host, Path(tempfile.mkdtemp(dir=lab.folder)), "sbd") for host in lab.hosts.values()]
        try:
            for each in (watched, *members):
                each.watch("")
            far.start(["standfast", "remote"], lab.folder / "far.out")
            stack.boot()
            stack.wait_until_ready()
            (lab.folder / "far.crm").write_text(GUARDED_REMOTE_NODE)
            first.type(f"crm --force --wait configure load update {lab.folder}/far.crm")
            reset_time = "crm_attribute -N far -n watchdog-reset-s -G -q"
            wait_until("the reset time is recorded", lambda: first.type(reset_time, check=False) == f"{MSGWAIT_S}\n", 30, 0.5)
            wait_until("the service runs", lambda: far.type("ls /run/web.state", check=False) == "/run/web.state\n", 30, 0.5)
            first.type("crm --wait resource move far test-node-2")
            holds_for("the host is not reset", MSGWAIT_S + 1, watched.is_up)

            def is_recovered() -> bool:
                return any(host.run(["test", "-e", "/run/web.state"], check=False).returncode == 0 for host in lab.hosts.values())

            cut_s = time.monotonic()
            lab.silence(remote_hosts.NAME)
            assert WATCHDOG_S < watched.down_after_s(cut_s, 3 * WATCHDOG_S) < MSGWAIT_S + 0.5
            assert (watched.watchdog.is_disarmed, is_recovered()) == (False, False)
            wait_until("a member runs the service", is_recovered, 60, 0.5)
        finally:
            for each in (watched, *members):
                each.watchdog.close()
