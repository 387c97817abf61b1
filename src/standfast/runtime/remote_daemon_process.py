"""The I/O of the daemon on a Pacemaker Remote node: its TCP port, its local API and its resource agents.

The daemon's decisions are made in remote/remote_daemon.py.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import signal
import socket
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from standfast.api import permissions
from standfast.base.api_message import ApiMessage
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.exit_codes import EXIT_CONFIG, EXIT_INSUFFICIENT_PRIVILEGES
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.base.remote_watchdog import WATCHER_VERB
from standfast.base.report import LogReport, Refused, Report, error, warning
from standfast.executor.executor_effects import InheritedOperation, RunSystemdJob, WatchInheritedProcess
from standfast.remote.client_requests import (
    ClientConnected,
    ClientConnectionClosed,
    ClientDataReceived,
    DaemonEffect,
    DaemonInput,
    DisconnectClient,
    ExitDaemon,
    LocalCallerDisconnected,
    LocalRequestReceived,
    ReplyToLocalCaller,
    StopAcceptingConnections,
    Terminate,
    ToClient,
)
from standfast.remote.remote_daemon import RemoteDaemon
from standfast.remote.remote_effects import ConnectionClosed, ConnectionDataReceived, ConnectionEvent, ConnectionOpened
from standfast.runtime.agents.agent_runner import AgentRunner
from standfast.runtime.agents.operation_processes import OperationProcesses
from standfast.runtime.api_server import Caller, JsonLineServer, failure
from standfast.runtime.remote_tls import (
    CertificatePaths,
    GnuTls,
    TlsConnection,
    TlsCredentials,
    TlsFailed,
    TlsSession,
    enable_tcp_keepalive,
)


class RemoteDaemonProcessRunner:
    """Runs the daemon of a Pacemaker Remote node on an asyncio loop: feeds events to its state machine and performs its I/O."""

    def __init__(
        self,
        daemon: RemoteDaemon,
        listener: socket.socket,
        proof: bytes | CertificatePaths,
        run_dir: Path,
        runner: AgentRunner,
        on_report: Callable[[Report], None],
        admin_gid: int | None,
    ) -> None:
        """Set up the I/O of the remote daemon. Members of `admin_gid` may use the local API, in addition to root."""
        self._daemon = daemon
        self._listener = listener
        self._proof = proof
        self._runner = runner
        self._tell = on_report
        self._admin_gid = admin_gid
        self._api = JsonLineServer(run_dir / "manager.sock", 0o660, self._on_api_request, self._on_client_closed, group=admin_gid)
        self._timer: asyncio.TimerHandle | None = None

    async def run(self, left: tuple[InheritedOperation, ...], ready: Callable[[], None]) -> int:
        """Run until the daemon stops, and return the exit code.

        `left` holds the operations that an earlier daemon left running. `ready` is called when the port accepts connections.
        """
        self._loop = asyncio.get_running_loop()
        self._stopped: asyncio.Future[int] = self._loop.create_future()
        self._processes = OperationProcesses(
            self._pass_event_to_daemon, runner=self._runner, on_unit_ended=self._pass_event_to_daemon
        )
        self._lines = ClusterNodeTlsListener(self._loop, self._listener, self._proof, self._on_connection_event, self._tell)
        for number in (signal.SIGTERM, signal.SIGINT):
            self._loop.add_signal_handler(number, self._pass_event_to_daemon, Terminate())
        agents = asyncio.create_task(self._receive_agent_exits(), name="agents")
        for operation in left:
            self._pass_event_to_daemon(operation)
        await self._api.start()
        ready()
        try:
            return await self._stopped
        finally:
            agents.cancel()
            self._lines.close()
            await self._api.stop()
            await self._processes.stop()

    async def _receive_agent_exits(self) -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await self._runner.receive_agent_exits(self._pass_event_to_daemon)
            what = "the process that starts agents died"
            self._tell(error("remote.no-runner", what, "", "the daemon restarts with a new one"))
            self._stop_with_exit_code(1)

    def _stop_with_exit_code(self, code: int) -> None:
        if not self._stopped.done():
            self._stopped.set_result(code)

    def _on_connection_event(self, event: ConnectionEvent, peer_address: str) -> None:
        match event:
            case ConnectionOpened(line):
                self._pass_event_to_daemon(ClientConnected(line, peer_address))
            case ConnectionDataReceived(line, data):
                self._pass_event_to_daemon(ClientDataReceived(line, data))
            case ConnectionClosed(line, reason):
                self._pass_event_to_daemon(ClientConnectionClosed(line, reason))

    def _on_api_request(self, caller: Caller, request: ApiMessage) -> None:
        refused = permissions.permission_error_for_verb(request["verb"], caller.uid, caller.gid, self._admin_gid)
        is_watcher = request["verb"] == WATCHER_VERB and caller.uid == 0
        if refused is not None and not is_watcher:
            self._api.send(caller.connection, failure(request, refused, exit_code=EXIT_INSUFFICIENT_PRIVILEGES))
        else:
            self._pass_event_to_daemon(LocalRequestReceived(caller.connection, request, caller.user))

    def _on_client_closed(self, caller: Caller) -> None:
        self._pass_event_to_daemon(LocalCallerDisconnected(caller.connection))

    def _pass_event_to_daemon(self, event: DaemonInput | AgentExited) -> None:
        for effect in self._daemon.step(time.monotonic_ns() // 1000, int(time.time()), event):
            self._perform(effect)

    def _perform(self, effect: DaemonEffect) -> None:
        match effect:
            case ToClient(client, records):
                self._lines.write(client, records)
            case DisconnectClient(client):
                self._lines.close_connection(client)
            case ReplyToLocalCaller(caller, reply):
                self._api.send(caller, reply)
            case RunAgent() | RunSystemdJob() | WatchInheritedProcess() | KillAgent():
                self._processes.perform(effect)
            case SetTimer(at_us):
                if self._timer is not None:
                    self._timer.cancel()
                self._timer = self._loop.call_at(at_us / 1e6, self._pass_event_to_daemon, TimerFired())
            case LogReport(report):
                self._tell(report)
            case StopAcceptingConnections():
                self._lines.stop_accepting()
            case ExitDaemon():
                self._stop_with_exit_code(0)


HANDSHAKE_TIMEOUT_S = 10.0
"""The timeout for a TLS handshake. It is the same as Pacemaker's."""
PENDING_HANDSHAKES_MAX = 64
"""The maximum number of connections that have not completed the TLS handshake yet."""
PEER_SILENCE_TIMEOUT_MS = 15_000
_KEY_MISMATCH_REMEDY = "/etc/pacemaker/authkey has to be the same there and here; or both have certificates of one authority"


def listen(address: str, port: int) -> socket.socket:
    """Return a socket that listens on `address` ("" for all addresses), preferring IPv6. Raises Refused."""
    where = f"port {port}" + f" of {address}" * bool(address)
    try:
        found = socket.getaddrinfo(address or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except OSError as fault:
        remedy = "correct PCMK_remote_address"
        raise Refused(
            error("remote.no-address", f"{address} is not an address", str(fault), remedy), exit_code=EXIT_CONFIG
        ) from None

    last: OSError | None = None
    for family, kind, protocol, _, place in sorted(found, key=lambda item: item[0] != socket.AF_INET6):
        try:
            listener = socket.socket(family, kind, protocol)
        except OSError as fault:  # The host has no IPv6, so the IPv6 socket cannot be opened.
            last = last or fault
            continue
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            listener.bind(place)
            listener.listen(PENDING_HANDSHAKES_MAX)
        except OSError as fault:
            listener.close()
            last = fault
            if fault.errno == errno.EADDRINUSE:
                break
        else:
            listener.settimeout(0)
            return listener

    assert last is not None
    remedy = "set PCMK_remote_port or PCMK_remote_address in /etc/default/pacemaker"
    if last.errno == errno.EADDRINUSE:
        remedy = f"ss -Hltnp sport = :{port} shows by whom; Pacemaker's own daemon: systemctl disable --now pacemaker_remote"
    raise Refused(error("remote.no-port", f"{where} cannot be used", os.strerror(last.errno or 0), remedy))


class ClusterNodeTlsListener:
    """Accepts and numbers TLS connections from cluster nodes that have the key or a valid certificate.

    Invariant: no event is reported for a connection before its handshake is complete, or after `close_connection`.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        listener: socket.socket,
        proof: bytes | CertificatePaths,
        on_event: Callable[[ConnectionEvent, str], None],
        on_report: Callable[[Report], None],
    ) -> None:
        """Start accepting. `on_event` receives each event of an authenticated connection, with the peer's address."""
        self._loop = loop
        self._listener: socket.socket | None = listener
        self._library = GnuTls()
        self._proof = proof
        self._said = on_event
        self._tell = on_report
        self._number = 0
        self._lines: dict[int, tuple[TlsConnection, str]] = {}
        self._handshake_timers: dict[int, asyncio.TimerHandle] = {}
        loop.add_reader(listener, self._accept)

    def write(self, connection_id: int, records: tuple[bytes, ...]) -> None:
        """Send each item of `records` as a separate TLS record on connection `connection_id`."""
        if connection_id in self._lines:
            self._lines[connection_id][0].write(records)

    def close_connection(self, connection_id: int) -> None:
        self._drop_connection(connection_id, in_order=True)

    def stop_accepting(self) -> None:
        """Close the listening socket. Existing connections stay open."""
        if self._listener is not None:
            self._loop.remove_reader(self._listener)
            self._listener.close()
            self._listener = None

    def close(self) -> None:
        self.stop_accepting()
        for number in tuple(self._lines):
            self.close_connection(number)

    def _accept(self) -> None:
        assert self._listener is not None
        try:
            connection, address = self._listener.accept()
        except OSError:  # The client has already gone, or file descriptors ran out. The next accept may work.
            return

        if len(self._handshake_timers) >= PENDING_HANDSHAKES_MAX:
            connection.close()
            return

        enable_tcp_keepalive(connection, probe_s=PEER_SILENCE_TIMEOUT_MS // 1000 // 3, silence_ms=PEER_SILENCE_TIMEOUT_MS)
        self._number += 1
        where = str(address[0]).removeprefix("::ffff:")
        try:
            tls = TlsSession(connection, TlsCredentials(self._library, self._proof, is_server=True))
        except (TlsFailed, Refused) as failed:
            self._tell(warning("remote.no-tls", f"{where} cannot be served", str(failed)))
            connection.close()
            return

        self._lines[self._number] = (TlsConnection(self._number, self._loop, connection, tls, self._on_connection_event), where)
        # Drop a peer that never completes the handshake. It is a port scan or a health check, not a cluster node.
        too_slow = partial(self._drop_connection, self._number, in_order=False)
        self._handshake_timers[self._number] = self._loop.call_later(HANDSHAKE_TIMEOUT_S, too_slow)

    def _on_connection_event(self, event: ConnectionEvent) -> None:
        if event.line not in self._lines:
            return
        where = self._lines[event.line][1]
        is_stranger = event.line in self._handshake_timers
        if isinstance(event, ConnectionOpened):
            self._handshake_timers.pop(event.line).cancel()
        elif isinstance(event, ConnectionClosed):
            self._drop_connection(event.line, in_order=False)
            if is_stranger:
                if event.reason:  # Do not log a peer that merely disconnects, as nodes and health checks do to test the port.
                    self._tell(warning("remote.refused", f"{where} is rejected", event.reason, _KEY_MISMATCH_REMEDY))
                return
        self._said(event, where)

    def _drop_connection(self, connection_id: int, *, in_order: bool) -> None:
        if timer := self._handshake_timers.pop(connection_id, None):
            timer.cancel()
        if known := self._lines.pop(connection_id, None):
            known[0].close(in_order=in_order)
