"""Tests which servers a health check is taken to be about."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.diagnosis.readiness_report import Listener
from standfast.runtime.readiness.checked_programs import checked_listeners
from standfast.runtime.readiness.listening_sockets import EPHEMERAL_PORT_MIN, ListeningSockets

FORMER = (Listener(80, "tcp", "::"),)


@pytest.fixture
def server() -> Iterator[Listener]:
    """Make this process listen on loopback, under the name toy-server."""
    name_file = Path("/proc/self/comm")
    name = name_file.read_text().strip()
    with socket.socket() as listening:
        for port in range(EPHEMERAL_PORT_MIN - 1, 0, -1):
            try:
                listening.bind(("127.0.0.1", port))
                break
            except OSError as fault:
                if fault.errno != errno.EADDRINUSE:
                    raise
        listening.listen()
        name_file.write_text("toy-server")
        yield Listener(port, "tcp", "127.0.0.1")
        name_file.write_text(name)


def test_program_is_found_by_its_name_in_the_script_but_not_in_a_comment(server: Listener, tmp_path: Path) -> None:
    script = tmp_path / "check.sh"
    script.write_text("#!/bin/sh\npgrep toy-server || echo 1\n")
    assert server in checked_listeners(f"{script} now", ListeningSockets(), {})["toy-server"]
    script.write_text("#!/bin/sh\n# not toy-server\ntrue\n")
    assert "toy-server" not in checked_listeners(str(script), ListeningSockets(), {})


def test_program_is_found_by_its_port(server: Listener) -> None:
    assert checked_listeners(f"curl localhost:{server.port}/", ListeningSockets(), {})[str(server.port)] == (server,)


def test_dead_program_keeps_its_sockets_only_while_the_check_names_it() -> None:
    assert checked_listeners("pidof no-such-server", ListeningSockets(), {"no-such-server": FORMER, "old": FORMER}) == {
        "no-such-server": FORMER
    }
