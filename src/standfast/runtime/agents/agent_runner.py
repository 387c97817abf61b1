"""A helper process that starts agents for the manager.

Starting an agent costs the manager only one message, however much memory the manager uses. The helper is forked before the
manager's event loop starts, while the manager is still small. It receives RunAgent and KillAgent over a socket pair (see
agent_processes.py) and replies with AgentExited.

If the manager dies, the helper keeps the agents running, because an agent whose output has no reader would die halfway
through starting a service. The helper records each orphaned operation in a file under /run, and exits after the last
one. The next manager waits for these operations before it probes their resources. The files are in /run because no
operation survives a reboot.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from standfast.base.decoding import DECODE_ERRORS
from standfast.base.message_frames import FrameBuffer
from standfast.base.operations import AgentExited, KillAgent, RunAgent, RunId
from standfast.executor.executor_effects import InheritedOperation
from standfast.host import system_calls
from standfast.host.process_priority import raise_process_priority, reset_process_priority
from standfast.runtime.agents.agent_processes import AgentProcesses, is_session_alive, signal_session
from standfast.runtime.agents.poll_loop import PollLoop
from standfast.runtime.supervisor import set_process_name

if TYPE_CHECKING:
    import asyncio

FOLDER = "left-operations"
ORPHAN_RECORD_BYTES_MAX = 4096


FRAME_BYTES_MAX = 4 * 1024 * 1024
_READ_BYTES = 64 * 1024
_RUN, _END = b"R", b"E"
_ENCODE_MSGPACK = msgspec.msgpack.Encoder().encode
_DECODE_RUN_AGENT = msgspec.msgpack.Decoder(RunAgent).decode
_DECODE_KILL_AGENT = msgspec.msgpack.Decoder(KillAgent).decode
_DECODE_AGENT_EXITED = msgspec.msgpack.Decoder(AgentExited).decode


class AgentRunner:
    """The manager's connection to the helper process that starts resource agents.

    Invariant: while `receive_agent_exits` is running, it reports exactly one exit for every call of `run`.
    """

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._writer: asyncio.StreamWriter | None = None
        self._unsent_frames: list[bytes] = []
        self._running: set[RunId] = set()

    async def receive_agent_exits(self, on_exit: Callable[[AgentExited], None]) -> None:
        """Call `on_exit` for each agent that finishes. Return when the helper process has gone."""
        import asyncio  # Imported late, because the helper process is forked without it.

        reader, self._writer = await asyncio.open_unix_connection(sock=self._connection, limit=FRAME_BYTES_MAX)
        try:
            self._writer.write(b"".join(self._unsent_frames))
            while True:
                event = _DECODE_AGENT_EXITED(await _read_frame(reader))
                self._running.discard(event.run)
                on_exit(event)
        except (asyncio.IncompleteReadError, ConnectionError):
            return
        finally:
            self._writer.close()

    def run(self, effect: RunAgent) -> None:
        self._running.add(effect.run)
        self._send(_RUN, effect)

    def end(self, effect: KillAgent) -> bool:
        """Ask the helper to terminate the agent's process group. Return False if the run is unknown or has finished."""
        if effect.run not in self._running:
            return False
        self._send(_END, effect)
        return True

    def close(self) -> None:
        """Close the connection to the helper. Running agents continue."""
        if self._writer is not None:
            self._writer.close()

    def _send(self, kind: bytes, effect: RunAgent | KillAgent) -> None:
        frame = _encode_frame(kind + _ENCODE_MSGPACK(effect))
        if self._writer is None:
            self._unsent_frames.append(frame)
        else:
            self._writer.write(frame)


def fork_agent_runner(orphans_folder: Path) -> AgentRunner:
    """Fork the helper process that starts agents, and return the connection to it.

    Call this before any event loop, thread or large document exists. If the manager dies, the helper records the unfinished
    operations in `orphans_folder`.
    """
    ours, theirs = socket.socketpair()
    if os.fork() == 0:
        code = 1
        try:
            ours.close()
            set_process_name("agents")
            reset_process_priority()
            # Raise this helper's priority, so that a busy host does not delay the start of agents.
            # The agents themselves get normal priority.
            raise_process_priority()
            for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
                # Install a handler that does nothing instead of SIG_IGN, because the agents would inherit SIG_IGN.
                signal.signal(number, _ignore_signal)
            _HelperProcess(theirs, orphans_folder).run()
            code = 0
        finally:
            os._exit(code)
    theirs.close()
    return AgentRunner(ours)


class _HelperProcess:
    """The main loop of the helper process. It never blocks on the manager, so that it keeps reading the agents' output.

    At most one reply waits for each agent that the manager has asked for.
    """

    def __init__(self, connection: socket.socket, orphans_folder: Path) -> None:
        connection.settimeout(0)
        self._connection = connection
        self._reply_line = connection.dup()  # The loop watches a descriptor in only one direction.
        self._loop = PollLoop()
        self._agents = AgentProcesses(self._loop, self._on_agent_exit)
        self._orphans = OrphanedOperationFiles(orphans_folder)
        self._frames = FrameBuffer(FRAME_BYTES_MAX)
        self._received = b""
        self._unsent = bytearray()
        self._has_manager = True

    def run(self) -> None:
        """Serve the manager until it has gone, and then wait for the last agent."""
        self._loop.add_reader(self._connection.fileno(), self._receive)
        while self._has_manager:
            self._loop.run_once()
            # Requests run outside the loop's callbacks, so that an exception ends the helper instead of losing a request.
            received, self._received = self._received, b""
            for body in self._frames.feed(received):
                self._perform(body)
        self._loop.remove_reader(self._connection.fileno())
        self._orphans.write(self._agents.running)
        while self._agents.running:
            self._loop.run_once()

    def _receive(self) -> None:
        try:
            self._received = self._connection.recv(_READ_BYTES)
        except BlockingIOError:
            return
        except ConnectionError:
            self._received = b""
        self._has_manager = bool(self._received)

    def _perform(self, body: bytes) -> None:
        if body[:1] == _RUN:
            self._agents.run(_DECODE_RUN_AGENT(body[1:]))
        else:
            self._agents.end(_DECODE_KILL_AGENT(body[1:]))

    def _on_agent_exit(self, event: AgentExited) -> None:
        self._unsent += _encode_frame(_ENCODE_MSGPACK(event))
        self._send_replies()
        self._orphans.remove_file_of_run(event.run)

    def _send_replies(self) -> None:
        try:
            del self._unsent[: self._reply_line.send(self._unsent, socket.MSG_NOSIGNAL)]
        except BlockingIOError:
            pass
        except ConnectionError:
            self._unsent.clear()
        self._loop.remove_writer(self._reply_line.fileno())
        if self._unsent:
            self._loop.add_writer(self._reply_line.fileno(), self._send_replies)


def _ignore_signal(_number: int, _frame: object) -> None:
    """Ignore a termination signal. The helper exits when the manager has gone and the last agent has finished."""


def _encode_frame(body: bytes) -> bytes:
    return len(body).to_bytes(4, "big") + body


async def _read_frame(reader: asyncio.StreamReader) -> bytes:
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))


class OrphanedOperationFiles:
    """Records on disk the operations that are still running after the manager has died.

    Each file is named after the agent's pid, so that several helper processes can share the folder.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._files: dict[RunId, Path] = {}

    def write(self, running: Sequence[tuple[RunAgent, int]]) -> None:
        """Write a file for each running resource operation, so that a restarted manager waits for that operation to end."""
        for effect, pid in running:
            if not effect.resource:
                continue
            file = self._folder / str(pid)
            left = InheritedOperation(effect.resource, pid, effect.deadline_us, effect.argv[-1])
            # Ignore a failure to write the file that tells the next manager about this running operation.
            # At worst, the next manager probes the resource before the operation has ended, and repeats the operation.
            with contextlib.suppress(OSError):
                self._folder.mkdir(mode=0o700, exist_ok=True)
                file.write_bytes(msgspec.json.encode(left))
                self._files[effect.run] = file

    def remove_file_of_run(self, run: RunId) -> None:
        file = self._files.pop(run, None)
        if file is not None:
            file.unlink(missing_ok=True)


def read_orphaned_operations(folder: Path) -> tuple[InheritedOperation, ...]:
    """Return the operations of an earlier manager that are still running, and remove the files of finished ones."""
    found = []
    for file in sorted(folder.iterdir()) if folder.is_dir() else ():
        with contextlib.suppress(OSError, *DECODE_ERRORS):
            left = msgspec.json.decode(file.read_bytes()[:ORPHAN_RECORD_BYTES_MAX], type=InheritedOperation)
            if is_session_alive(left.pid):
                found.append(left)
                continue
        file.unlink(missing_ok=True)
    return tuple(found)


class OrphanedProcessWatcher:
    """Watches resource agents that were started before the manager restarted, and reports when they exit.

    Invariant: every call of `watch` causes exactly one call of the `on_exit` callback, and never before `watch` has returned.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, on_exit: Callable[[AgentExited], None]) -> None:
        self._loop = loop
        self._exited = on_exit
        self._watched: dict[RunId, tuple[int, int]] = {}

    def watch(self, run: RunId, pid: int) -> None:
        """Watch the process `pid`, and report AgentExited for the operation `run` when it exits.

        The process is not our child, so its exit code is not available and 0 is reported.
        """
        try:
            pidfd = system_calls.pidfd_open(pid)
        except OSError:
            self._loop.call_soon(self._exited, AgentExited(run, 0, b"", b""))
            return
        self._watched[run] = (pid, pidfd)
        self._loop.add_reader(pidfd, self._on_exit, run)

    def end(self, effect: KillAgent) -> bool:
        """Send SIGTERM or SIGKILL to the session of the agent that `effect` names. Return False if it is not being watched."""
        if effect.run not in self._watched:
            return False
        signal_session(self._watched[effect.run][0], signal.SIGKILL if effect.force else signal.SIGTERM)
        return True

    def close(self) -> None:
        for run in tuple(self._watched):
            self._stop_watching(run)

    def _on_exit(self, run: RunId) -> None:
        self._stop_watching(run)
        self._exited(AgentExited(run, 0, b"", b""))

    def _stop_watching(self, run: RunId) -> None:
        _, pidfd = self._watched.pop(run)
        self._loop.remove_reader(pidfd)
        os.close(pidfd)
