"""Connects a starting manager to the engine's socket, before the manager has imported asyncio."""

from __future__ import annotations

import socket
from pathlib import Path

from standfast.engine import engine_protocols
from standfast.engine.engine_contract import AttachManager

ENGINE_SOCKET_NAME = "ring.sock"


def connect_to_engine_before_imports(run_dir: Path) -> socket.socket | None:
    """Connect to the engine while a restarted manager still imports its modules. Return the socket, or None without an engine.

    An engine of an older release assumes that a manager without a connection has crashed. With this early connection, the
    engine treats the manager as merely busy. Keep the socket open until the regular EngineConnection has connected.
    """
    line = socket.socket(socket.AF_UNIX)
    try:
        line.connect(str(run_dir / ENGINE_SOCKET_NAME))
        line.sendall(engine_protocols.encode_request(AttachManager()))
    except OSError:
        line.close()
        return None
    return line
