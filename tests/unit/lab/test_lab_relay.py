"""Tests that the lab's relay forwards traffic from a Unix socket to loopback, and closes without logging warnings."""

from __future__ import annotations

import logging
import socket
import sys
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from standfast.lab import lab_network, port_relay
from standfast.lab.port_relay import Relay

pytestmark = pytest.mark.live


def test_relay_records_requests_and_closes_an_open_connection_without_warnings(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as service, caplog.at_level(logging.WARNING, "asyncio"):
        port = service.getsockname()[1]
        relay = Relay(tmp_path, (port,))
        with socket.socket(socket.AF_UNIX) as guest:
            guest.settimeout(10)
            guest.connect(str(tmp_path / f"{port}.sock"))
            guest.sendall(b"GET /v2.0/ports HTTP/1.1\r\n\r\n")
            served, _ = service.accept()
            with served:
                assert served.recv(100).startswith(b"GET")
                served.sendall(b"so far")
                assert guest.recv(100) == b"so far"
                relay.close()
                assert guest.recv(100) == b"", "the connection has an end"
        assert relay.requests == [(port, "GET /v2.0/ports HTTP/1.1")]
    assert caplog.records == []


def test_relay_counts_overlapping_waits_once_and_ignores_idle_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now_s=100.0)
    monkeypatch.setattr(port_relay, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    with socket.create_server(("127.0.0.1", 0)) as service, ExitStack() as cleanup:
        port = service.getsockname()[1]
        relay = Relay(tmp_path, (port,))
        cleanup.callback(relay.close)

        def request(at_s: float) -> tuple[socket.socket, socket.socket]:
            clock.now_s = at_s
            guest = cleanup.enter_context(socket.socket(socket.AF_UNIX))
            guest.settimeout(10)
            guest.connect(str(tmp_path / f"{port}.sock"))
            guest.sendall(b"GET / HTTP/1.1\r\n\r\n")
            served = cleanup.enter_context(service.accept()[0])
            assert served.recv(100)
            return guest, served

        def reply(at_s: float, guest: socket.socket, served: socket.socket) -> None:
            clock.now_s = at_s
            served.sendall(b"HTTP/1.1 200 OK")
            assert guest.recv(100)

        first, second = request(101), request(102)
        reply(103, *first)
        reply(104, *second)
        reply(111, *request(110))
        assert relay.waited_s == 4


@pytest.mark.slow
@pytest.mark.skipif(
    not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root, unshare and setpriv"
)
def test_host_with_a_private_tmp_can_connect_through_the_relay(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as service, lab_network.Lab(["test-node-1"]) as lab:
        port = service.getsockname()[1]
        relay = Relay(tmp_path, (port,))
        host = lab.hosts["test-node-1"]
        relay.open(host)
        lab_network.wait_until("the relay listens", lambda: f":{port} " in host.type("ss -ltn"), 20)
        guest = host.start(
            [sys.executable, "-c", f"import socket; socket.create_connection(('127.0.0.1', {port})).recv(1)"], tmp_path / "log"
        )
        service.settimeout(10)
        service.accept()[0].close()
        assert guest.wait(10) == 0
        relay.close()
