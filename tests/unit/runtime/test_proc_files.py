"""Tests of the readers of /proc."""

from __future__ import annotations

import os
import subprocess
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from standfast.host import network_tables
from standfast.host.network_tables import Route
from standfast.host.process_status import living_processes, read_process, read_threads


def test_process_with_any_name_is_read_and_is_left_out_once_it_has_ended(tmp_path: Path) -> None:
    program = tmp_path / os.fsdecode(b"a) Z (\xfc b")
    program.symlink_to("/bin/sh")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([program, "-c", "echo; read line"], start_new_session=True, **pipes) as child:
        child.stdout.readline()
        status = read_process(child.pid)
        assert (status.name, status.parent_pid, status.session) == ("a) Z (\ufffd b", os.getpid(), child.pid)
        assert [thread.pid for thread in read_threads(child.pid)] == [child.pid]
        assert child.pid in {process.pid for process in living_processes()}
        child.kill()
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert child.pid not in {process.pid for process in living_processes()}
    assert read_process(os.getpid()).ticks == pytest.approx(sum(os.times()[:2]) * os.sysconf("SC_CLK_TCK"), abs=10)


def test_routes_are_read_and_a_missing_table_is_empty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def word(address: str) -> str:
        return f"{int.from_bytes(ip_address(address).packed, sys.byteorder):08X}"

    monkeypatch.setattr(network_tables, "TABLES_FOLDER", str(tmp_path))
    (tmp_path / "route").write_text(
        "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n"
        f"eth0 00000000 {word('192.0.2.1')} 0003 0 0 100 00000000 0 0 0\n"
        f"eth0 {word('192.0.2.0')} 00000000 0001 0 0 0 {word('255.255.255.128')} 0 0 0\n"
    )
    assert list(network_tables.ipv4_routes()) == [
        Route("eth0", ip_network("0.0.0.0/0"), ip_address("192.0.2.1"), 100),
        Route("eth0", ip_network("192.0.2.0/25"), None, 0),
    ]
    assert list(network_tables.ipv6_routes()) == []
    (tmp_path / "ipv6_route").write_text(f"20010db8{0:024} 40 {0:032} 00 {0:032} 00000100 00000001 00000000 00000001 eth1\n")
    assert list(network_tables.ipv6_routes()) == [Route("eth1", ip_network("2001:db8::/64"), None, 256)]
