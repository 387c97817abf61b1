"""The connection between manager and address keeper (keeper.sock), and what the keeper leaves for its successor.

The two can be of different releases during an upgrade: see base/message_frames.py before changing REQUESTS or ANSWERS. A manager
whose cluster layer is Corosync or etcd has the only connection to that layer, so it passes on what is confirmed.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from standfast.agents.ip.ip_effects import (
    AnnounceAgain,
    GoOnWithoutQuorum,
    KeeperAnswer,
    KeeperRequest,
    LateRenewals,
    LeaveUp,
    ManagerConnected,
    Operate,
    Revoked,
)
from standfast.base.byte_reader import Malformed
from standfast.base.message_frames import FrameBuffer, MessageFrames
from standfast.base.operations import EndNative, NativeChanged, NativeDone
from standfast.base.report import Report, notice
from standfast.engine.engine_contract import Reported
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.runtime.manager.engine_connection import KeeperLine

SOCKET = "keeper.sock"
FRAME_BYTES_MAX = 1 << 20
REQUESTS = MessageFrames(
    (ManagerConnected, GoOnWithoutQuorum, Operate, EndNative, Revoked, AnnounceAgain, ConfirmedMembership, LeaveUp),
    FRAME_BYTES_MAX,
)
ANSWERS = MessageFrames((NativeDone, NativeChanged, LateRenewals, Reported), FRAME_BYTES_MAX)
Request = KeeperRequest | ConfirmedMembership
Answer = KeeperAnswer | LateRenewals | Reported

RETRY_S = 0.05
START_AFTER_S = 2.0
START_AGAIN_S = 10.0


class KeeperConnection:
    """The manager's end. It reconnects, and starts a keeper if nobody else does: for a manager that is run by hand, or by the
    unit file of an earlier release."""

    def __init__(self, run_dir: Path, tell: Callable[[Report], None], start_keeper: Callable[[], None]) -> None:
        self._path = run_dir / SOCKET
        self._tell = tell
        self._start_keeper = start_keeper
        self._line: KeeperLine | None = None

    async def serve(self, connected: Callable[[], None], answered: Callable[[Answer], None]) -> None:
        """Until cancelled: `connected` whenever there is a connection, then `answered` for each answer."""
        start_at_s = time.monotonic() + START_AFTER_S
        while True:
            try:
                reader, writer = await asyncio.open_unix_connection(self._path)
            except OSError:
                if time.monotonic() >= start_at_s:
                    start_at_s = time.monotonic() + START_AGAIN_S
                    self._tell(notice("manager.starts-keeper", "no address keeper runs here: the manager starts one"))
                    self._start_keeper()
                await asyncio.sleep(RETRY_S)
                continue
            self._line = KeeperLine(writer, self._tell)
            connected()
            buffer = FrameBuffer(FRAME_BYTES_MAX)
            try:
                while data := await reader.read(1 << 16):
                    for body in buffer.feed(data):
                        answered(ANSWERS.decode(body))
            except (ConnectionError, Malformed) as fault:
                self._tell(notice("manager.keeper-connection", "the connection to the address keeper broke", str(fault)))
            finally:
                writer.close()
                self._line = None
            start_at_s = time.monotonic() + START_AFTER_S

    def ask(self, request: Request) -> None:
        """Send it; nothing happens while there is no connection."""
        if self._line is not None:
            self._line.write(time.monotonic(), REQUESTS.encode(request))


# ---- held addresses --------------------------------------------------------------------------------------------------


Parameters = tuple[tuple[str, str], ...]
Held = tuple[tuple[str, Parameters], ...]
FILE_BYTES_MAX = 1 << 20


class Holdings:
    """Which failover IPs this node holds (`holdings.json`), so that the next keeper adopts them within their lease.

    The file is in /run on purpose: after a reboot the kernel holds nothing either. An unreadable file counts as empty.
    """

    def __init__(self, run_dir: Path) -> None:
        self._path = run_dir / "holdings.json"
        self._held: dict[str, Parameters] = dict(self.read())

    def read(self) -> Held:
        """(resource, parameters) of what was held when the file was written."""
        try:
            return msgspec.json.decode(self._path.read_bytes()[:FILE_BYTES_MAX], type=Held)
        except (OSError, msgspec.DecodeError):
            return ()

    def remember(self, resource: str, parameters: Parameters | None) -> None:
        """`resource` is held with these parameters from now on, or (None) no longer."""
        if parameters is None:
            self._held.pop(resource, None)
        else:
            self._held[resource] = parameters
        aside = self._path.with_suffix(".new")
        # /run is memory: no fsync; when it is full, a restarted manager has to start the address again.
        with contextlib.suppress(OSError):
            aside.write_bytes(msgspec.json.encode(tuple(self._held.items())))
            aside.rename(self._path)
