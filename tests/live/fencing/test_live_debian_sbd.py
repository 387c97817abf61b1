"""SBD fences a frozen host: by a disk message with Debian's `sbd` daemon, or by the watchdog alone with Standfast's own."""

from __future__ import annotations

import signal
import time

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import wait_until
from tests.live.rigs.debian_sbd_hosts import MSGWAIT_S, hosts_without_disk, missing, sbd_hosts
from tests.live.rigs.shared_disk import Verdict, judge

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]
OF_THE_GUIDES = "primitive stonith-sbd stonith:external/sbd params pcmk_delay_max=2 op monitor interval=15 timeout=15\n"


@pytest.mark.skipif(bool(missing()), reason=missing() or "all is there")
def test_frozen_host_is_fenced_through_the_sbd_disk_before_its_service_starts_elsewhere() -> None:
    with sbd_hosts(OF_THE_GUIDES) as disk:
        lost = disk.wait_for_writer(10)
        other = next(name for name in disk.lab.hosts if name != lost)
        survivor = disk.lab.hosts[other]
        wait_until("the watchdog is known", lambda: "have-watchdog=true" in survivor.type("crm configure show"), 20, 0.3)
        assert "stonith:external/sbd" in survivor.type("crm configure show")

        still_clear_s = time.time()

        def has_message() -> bool:
            """Return True if the reset message is on the disk.

            Otherwise record the time just before the read, when the message was certainly not yet written.
            """
            nonlocal still_clear_s
            read_s = time.time()
            if disk.mailbox(lost) == "reset":
                return True
            still_clear_s = read_s
            return False

        disk.lab.hosts[lost].signal_all(signal.SIGSTOP)
        wait_until("the message is on the disk", has_message, 20, 0.05)
        told_s = time.time()
        assert disk.wait_for_writer(MSGWAIT_S + 20, not_on=lost) == other
        assert disk.lines(told_s)[0].at_s >= still_clear_s + MSGWAIT_S
        assert [name for _, name in disk.resets] == [lost]
        assert judge(disk.lines()) == Verdict()

        wait_until(
            "the lost host is back",
            lambda: "Online: [ test-node-1 test-node-2 ]" in survivor.type("crm_mon -1"),
            40,
            0.3,
        )
        assert disk.wait_for_writer(10) == other
        assert disk.mailbox(lost) == "clear"


@pytest.mark.long
def test_without_a_disk_the_watchdog_takes_the_host_down_before_its_service_starts_elsewhere() -> None:
    with hosts_without_disk() as disk:
        lost = disk.wait_for_writer(10)
        survivor = next(host for name, host in disk.lab.hosts.items() if name != lost)
        wait_until("the watchdogs are known", lambda: "watchdog" in survivor.type(f"stonith_admin -l {lost}"), 20, 0.3)

        disk.lab.hosts[lost].signal_all(signal.SIGSTOP)
        disk.wait_for_writer(40, not_on=lost)
        ((reset_s, name),) = disk.resets
        assert name == lost
        assert next(line for line in disk.lines(reset_s) if line.host != lost).at_s > reset_s
        assert judge(disk.lines()) == Verdict()
