"""The engine's sockets with real ICMP: a closed port is reported, an unreachable host is not, and neither causes a busy loop."""

from __future__ import annotations

import select
import socket
import time
from pathlib import Path

import pytest

from standfast.engine.engine_effects import DatagramReceived, EngineInput, PortUnreachable
from standfast.lab.cluster_stacks import wait_for_cluster
from standfast.lab.engine_clusters import COROSYNC_CONF
from standfast.lab.lab_network import Host, Lab, is_possible, wait_until
from standfast.runtime.engine import engine_process
from standfast.runtime.engine.engine_process import EngineProcessRunner
from tests.live.rigs.durations import holds_for

pytestmark = pytest.mark.live


class Heard(EngineProcessRunner):
    """Records the input events of the engine's process instead of passing them to an engine."""

    def __init__(self) -> None:
        self.told: list[EngineInput] = []

    def _step_engine(self, event: EngineInput) -> None:
        self.told.append(event)


def bound() -> socket.socket:
    return engine_process._bind_udp_socket(("127.0.0.1", 0))


def wait_ready(sock: socket.socket) -> None:
    assert select.select([sock], [], [], 5)[0], "the kernel said nothing"


def test_closed_peer_port_is_reported_and_the_error_queue_is_drained() -> None:
    host, sock = Heard(), bound()
    closed = bound()
    address = closed.getsockname()
    closed.close()
    sock.sendto(b"x", address)
    wait_ready(sock)
    host._on_readable(0, sock)
    assert host.told == [PortUnreachable(0, address)]
    assert not select.select([sock], [], [], 0.1)[0], "it would be called for ever"
    sock.close()


def test_datagram_queued_behind_a_port_unreachable_error_is_still_read() -> None:
    host, sock, other = Heard(), bound(), bound()
    closed = bound()
    address = closed.getsockname()
    closed.close()
    sock.sendto(b"x", address)
    other.sendto(b"hello", sock.getsockname())
    end_s = time.monotonic() + 5
    while len(host.told) < 2 and time.monotonic() < end_s:
        host._on_readable(0, sock)
    assert sorted(map(repr, host.told)) == sorted(
        map(repr, [PortUnreachable(0, address), DatagramReceived(0, other.getsockname(), b"hello")])
    )
    for each in (sock, other):
        each.close()


def unreachable_errors(host: Host) -> int:
    return int(host.run(["nstat", "-asz", "IcmpInDestUnreachs"]).stdout.split()[2])


@pytest.mark.timed
@pytest.mark.skipif(not is_possible(), reason="needs root, in a user namespace at least")
@pytest.mark.thorough
def test_engine_does_not_spin_on_the_cpu_while_a_peer_is_unreachable(tmp_path: Path) -> None:
    """When one of two hosts is lost, ARP fails on the other host and puts EHOSTUNREACH into the socket's error queue."""
    with Lab(["test-node-1", "test-node-2"]) as lab:
        one, two = lab.hosts.values()
        for host in (one, two):
            host.write("/etc/corosync/corosync.conf", COROSYNC_CONF.encode())
            host.write("/etc/corosync/authkey", b"0123456789abcdef" * 16, 0o400)
            host.start(["standfast", "node"], tmp_path / f"{host.name}.log")
        wait_for_cluster([one, two])
        lab.cut("test-node-2")
        one.run(["ip", "neigh", "flush", "dev", "eth0"])  # Otherwise the kernel trusts the peer's MAC for up to a minute.
        errors_before = unreachable_errors(one)
        wait_until("ARP gives up", lambda: unreachable_errors(one) > errors_before, 20, 0.2)
        pid = next(p for p in one.processes() if Path(f"/proc/{p}/comm").read_text().strip() == "sf-engine")

        def used_s() -> float:
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            return (int(fields[11]) + int(fields[12])) / 100

        before_s = used_s()
        holds_for("the peer is unreachable", 4)
        assert used_s() - before_s < 1.0, "the engine spins"
