"""The manager's connections to pacemaker-remoted on other hosts: TCP, and TLS with the cluster's key. Decides nothing.

A host that dies, or a cut cable, is noticed by the kernels: ours asks the other one each second of silence whether it is there,
which costs neither process anything. After SILENCE_MS without a sign of it the connection is closed.

Invariants: OpenLine is answered once, never from inside `perform`; of a closed line nothing is heard.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable

from standfast.base.report import Refused
from standfast.remote.remote_effects import CloseLine, ForLine, FromLine, LineClosed, LineOpened, OpenLine, WriteLine
from standfast.runtime.remote_tls import RECORD_BYTES_MAX, GnuTls, Login, TlsFailed, TlsLine, TlsSession, keep_alive, read_proof

OTHER_KEY = "it refuses the key: /etc/pacemaker/authkey has to be the same there and here"
"""pacemaker-remoted hangs up on another key without a word."""
OTHER_CERTIFICATE = "it refuses this host's certificate (PCMK_cert_file), or has the key instead of certificates"
_NOBODY = "nothing listens there: start pacemaker_remote (or standfast-remote) on that host"

SILENCE_MS = 2_500
LOOK_S = 0.5
"""How often the kernel is asked when it last heard of each host."""
PROBE_S = 1


class RemoteLines:
    """The manager's connections to remote hosts, by their numbers.

    Our kernel probes the other one after each second of silence, which costs neither process anything. After SILENCE_MS without
    an answer the connection is closed. Invariants: OpenLine is answered once, never from inside `perform`; nothing is heard of a
    closed line."""

    def __init__(self, loop: asyncio.AbstractEventLoop, said: Callable[[FromLine], None]) -> None:
        self._loop = loop
        self._said = said
        self._library: GnuTls | None = None
        self._lines: dict[int, TlsLine] = {}
        self._attempts: dict[int, asyncio.Task[None]] = {}
        self._looks_at_s: float | None = None
        self._awake_since_s = 0.0

    def perform(self, effect: ForLine) -> None:
        match effect:
            case OpenLine(line):
                self._attempts[line] = self._loop.create_task(self._open(effect), name=f"remote-{line}")
            case WriteLine(line, records):
                if line in self._lines:
                    self._lines[line].write(records)
            case CloseLine(line):
                if attempt := self._attempts.pop(line, None):
                    attempt.cancel()
                if opened := self._lines.pop(line, None):
                    opened.close(in_order=True)

    def close(self) -> None:
        for line in (*self._attempts, *self._lines):
            self.perform(CloseLine(line))

    async def _open(self, wanted: OpenLine) -> None:
        number = wanted.line
        try:
            proof = read_proof()
            self._library = self._library or GnuTls()
            connection = await self._connect(wanted)
        except OSError as fault:
            self._fail(number, _text(fault))
        except Refused as refusal:
            self._fail(number, refusal.reports[0].sentence(), is_final=True)
        else:
            try:
                login = Login(self._library, proof)
            except Refused as refusal:
                connection.close()
                self._fail(number, refusal.reports[0].sentence(), is_final=True)
                return
            tls = TlsSession(connection, login)
            if wanted.only_looks:
                await self._look_for_daemon(number, connection, tls)
                return
            refused = OTHER_CERTIFICATE if login.has_certificate else OTHER_KEY
            line = TlsLine(number, self._loop, connection, tls, self._heard, refused)
            self._attempts.pop(number, None)
            self._lines[number] = line
            self._look_later()
            line.go_on()

    async def _look_for_daemon(self, number: int, connection: socket.socket, tls: TlsSession) -> None:
        """Say what opens a handshake, and wait for anything in return: the kernel of a host takes connections for a daemon that
        hangs, too. The handshake is left there: the daemon would tell of its end to whoever has the connection."""
        answer = b""
        try:
            tls.handshake()
            answer = await self._loop.sock_recv(connection, RECORD_BYTES_MAX)
        except (OSError, TlsFailed):
            pass  # as if it had hung up
        finally:
            tls.close(in_order=False)
            connection.close()
        if not answer:
            self._fail(number, "no answer")
        elif self._attempts.pop(number, None) is not None:
            self._said(LineOpened(number))

    async def _connect(self, wanted: OpenLine) -> socket.socket:
        """To the first of its addresses that answers. Raises OSError."""
        found = await self._loop.getaddrinfo(wanted.server, wanted.port, type=socket.SOCK_STREAM)
        last = OSError(f"{wanted.server} has no address")
        for family, kind, protocol, _, address in found:
            connection = socket.socket(family, kind, protocol)
            keep_alive(connection, probe_s=PROBE_S, silence_ms=SILENCE_MS)
            try:
                await self._loop.sock_connect(connection, address)
            except OSError as fault:
                connection.close()
                last = fault
            except asyncio.CancelledError:
                connection.close()
                raise
            else:
                return connection
        raise last

    def _look_later(self) -> None:
        if self._looks_at_s is None:
            self._looks_at_s = self._loop.time() + LOOK_S
            self._loop.call_at(self._looks_at_s, self._look)

    def _look(self) -> None:
        """Close what is silent for too long. After a pause of this process, or of the whole host, all were silent: they get their
        time again."""
        now_s = self._loop.time()
        assert self._looks_at_s is not None
        if now_s - self._looks_at_s > LOOK_S:
            self._awake_since_s = now_s
        self._looks_at_s = None
        if now_s - self._awake_since_s >= SILENCE_MS / 1000:
            for number in [number for number, line in self._lines.items() if line.silent_ms() >= SILENCE_MS]:
                self._heard(LineClosed(number, "its host is silent"))
        if self._lines:
            self._look_later()

    def _fail(self, number: int, reason: str, *, is_final: bool = False) -> None:
        if self._attempts.pop(number, None) is not None:
            self._said(LineClosed(number, reason, is_final))

    def _heard(self, event: FromLine) -> None:
        if event.line not in self._lines:
            return
        if isinstance(event, LineClosed):
            self._lines.pop(event.line).close(in_order=False)
        self._said(event)


def _text(fault: OSError) -> str:
    """asyncio puts its own words into strerror; a name that cannot be resolved has a number of another kind."""
    if isinstance(fault, ConnectionRefusedError):
        return _NOBODY
    is_resolved = fault.errno is not None and not isinstance(fault, socket.gaierror)
    return os.strerror(fault.errno or 0) if is_resolved else fault.strerror or str(fault)
