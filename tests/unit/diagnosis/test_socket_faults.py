"""Tests with a server on loopback when a queue of waiting clients counts as stalled."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from standfast.runtime.readiness import socket_faults
from standfast.runtime.readiness.listening_sockets import ListeningSockets


@pytest.mark.parametrize("is_accepting", [True, False])
def test_steady_queue_is_stalled_only_if_the_server_accepts_nobody(monkeypatch: pytest.MonkeyPatch, is_accepting: bool) -> None:
    with ExitStack() as stack:
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))

        def pass_time(_duration_s: float) -> None:
            stack.enter_context(socket.create_connection(server.getsockname()))
            if is_accepting:
                stack.enter_context(server.accept()[0])

        stack.enter_context(socket.create_connection(server.getsockname()))
        monkeypatch.setattr(socket_faults, "time", SimpleNamespace(sleep=pass_time))
        ports = [each.listener.port for each in socket_faults.socket_faults(ListeningSockets())]
        assert (server.getsockname()[1] in ports) is not is_accepting
