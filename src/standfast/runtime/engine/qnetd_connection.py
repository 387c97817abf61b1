"""The engine's connection to corosync-qnetd: TCP, optional TLS, and the timer of the protocol client. It makes no decisions.

corosync-qdevice-net-certutil stores the key, the certificate and the CA certificate in a database that only NSS can read. This
module exports all three with `pk12util` from libnss3-tools, which that tool also needs. If `pk12util` is missing, it uses the
PKCS#12 file that the tool leaves beside the database. Nothing is written to disk.

Decrypting an export is slow by design and would block the whole process for a second or two. A child process therefore does
it: `python -m standfast.runtime.engine.qnetd_connection FOLDER` prints the key and then the certificates as PEM.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import subprocess
import sys
import time
import warnings
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.report import LogReport, Refused, Report, error
from standfast.engine.engine_contract import QuorumDeviceStatus
from standfast.engine.engine_effects import ReleaseThirdVote, RequestThirdVote
from standfast.engine.quorum import qnetd_client as qnetd
from standfast.engine.quorum.qnetd_client import QnetdClient
from standfast.engine.quorum.qnetd_messages import QnetdRingId
from standfast.engine.quorum.qnetd_session import ClientIdentity, Membership
from standfast.host import system_calls

UNSENT_BYTES_MAX = 1 << 16
TCP_THIN_LINEAR_TIMEOUTS = 16  # From linux/tcp.h. Python has it only since 3.12.
CERTIFICATE_REMEDY = (
    "create this node's certificate with corosync-qdevice-net-certutil (docs/third-vote.md),"
    " or set quorum.device.net.tls: off if corosync-qnetd does not require TLS"
)


@dataclass(frozen=True, slots=True)
class QnetdServerSettings:
    """The qnetd server's address and timeouts, from `quorum { device { net { } } }`. `family` is AF_INET, AF_INET6 or 0."""

    host: str
    port: int = 5403
    family: int = 0
    connect_ms: int = 3_000
    hold_ms: int = 10_000


class QnetdConnection:
    """Connects the qnetd protocol client, a state machine without I/O, to a TCP socket, TLS and a timer.

    Invariants: each Connect or StartTls request of the client gets exactly one result, and never from inside `perform`. Events
    from an earlier connection are ignored.
    """

    def __init__(
        self,
        identity: ClientIdentity,
        server: QnetdServerSettings,
        loop: asyncio.AbstractEventLoop,
        on_vote: Callable[[QuorumDeviceAnswer], None],
        on_report: Callable[[Report], None],
    ) -> None:
        self._identity, self._server = identity, server
        self._client = QnetdClient(identity, f"corosync-qnetd at {server.host}", server.hold_ms)
        self._loop = loop
        self._on_vote = on_vote
        self._log = on_report
        self._timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._wire: _QnetdTcpProtocol | None = None
        self._context: ssl.SSLContext | None = None
        self._context_ns = 0
        self._no_context = ""

    def perform(self, effect: RequestThirdVote | ReleaseThirdVote) -> None:
        ring = QnetdRingId(effect.view.coordinator, effect.view.seq)
        event: qnetd.ClientInput
        if isinstance(effect, RequestThirdVote):
            state = effect.serving
            alone = Membership(ring, (self._identity.node,), effect.nodes)
            event = qnetd.PeerLost(
                alone, effect.free_us, state.is_serving, effect.peer_acked_us, state.has_dark_link, effect.held_until_us
            )
        elif effect.is_keepalive:
            event = qnetd.PeerHeard()
        else:
            event = qnetd.PeerPresent(Membership(ring, effect.nodes, effect.nodes), effect.lease_us)
        self._loop.call_soon(self._step_protocol_client, event)

    async def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._close_connection()

    def status(self) -> QuorumDeviceStatus:
        return self._client.status(self._server.host, self._server.port)

    # ---- events and effects ------------------------------------------------------------------------------------------

    def on_connection_event(self, tcp_connection: _QnetdTcpProtocol, event: qnetd.ClientInput) -> None:
        """Pass an event from a TCP connection to the qnetd protocol client. Ignore it if that connection has been replaced."""
        if tcp_connection is self._wire:
            if isinstance(event, qnetd.ConnectionLost):
                self._close_connection()
            self._step_protocol_client(event)

    def _step_protocol_client(self, event: qnetd.ClientInput) -> None:
        for effect in self._client.step(time.monotonic_ns() // 1000, event):
            match effect:
                case QuorumDeviceAnswer():
                    self._on_vote(effect)
                case qnetd.SendToQnetd(data):
                    if self._wire is not None:
                        self._wire.send(data)
                case SetTimer(at_us):
                    if self._timer is not None:
                        self._timer.cancel()
                    self._timer = self._loop.call_at(at_us / 1e6, self._step_protocol_client, TimerFired())
                case LogReport(report):
                    self._log(report)
                case qnetd.Connect():
                    self._start_task(self._connect())
                case qnetd.StartTls():
                    self._start_task(self._start_tls())
                case qnetd.Disconnect():
                    self._close_connection()

    def _start_task(self, coroutine: Coroutine[Any, Any, None]) -> None:
        if self._task is not None:
            self._task.cancel()
        self._task = self._loop.create_task(coroutine, name="qnetd")

    def _close_connection(self) -> None:
        if self._task is not None and self._task is not asyncio.current_task(self._loop):
            self._task.cancel()
            self._task = None
        wire, self._wire = self._wire, None
        if wire is not None:
            wire.close()

    # ---- the connection ----------------------------------------------------------------------------------------------

    async def _connect(self) -> None:
        if self._identity.tls != "off":
            await self._read_certificate()
        wire, server = _QnetdTcpProtocol(self), self._server
        try:
            async with asyncio.timeout(server.connect_ms / 1000):
                await self._loop.create_connection(lambda: wire, server.host, server.port, family=server.family)
        except TimeoutError:
            self._step_protocol_client(qnetd.ConnectionLost("it cannot be reached"))
        except OSError as fault:
            # asyncio replaces the system's error text with its own wording, so look the text up by errno.
            # That does not work for a name resolution error (gaierror), whose number is not an errno.
            is_resolved = fault.errno is not None and not isinstance(fault, socket.gaierror)
            self._step_protocol_client(
                qnetd.ConnectionLost(os.strerror(fault.errno or 0) if is_resolved else fault.strerror or str(fault))
            )
        else:
            self._wire = wire
            self._step_protocol_client(qnetd.Connected(has_certificate=self._context is not None))

    async def _start_tls(self) -> None:
        wire = self._wire
        assert wire is not None
        if self._context is None:
            self._close_with_error(self._no_context, CERTIFICATE_REMEDY)
            return
        try:
            await wire.upgrade_to_tls(self._loop, self._context)
        except (OSError, ssl.SSLError) as fault:
            self._close_with_error(f"TLS: {fault}", CERTIFICATE_REMEDY)
            return
        if wire is self._wire:
            self._step_protocol_client(qnetd.TlsEstablished())

    def _close_with_error(self, reason: str, remedy: str) -> None:
        self._close_connection()
        self._step_protocol_client(qnetd.ConnectionLost(reason, remedy))

    async def _read_certificate(self) -> None:
        """Load the client certificate if the NSS database has changed, so that a new certificate needs no restart."""
        changed_ns = _nss_database_mtime_ns()
        if self._context_ns == changed_ns and (self._context is not None or self._no_context):
            return

        self._context, self._context_ns = None, changed_ns
        reader = await asyncio.create_subprocess_exec(
            *pem_export_command(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        printed, complaint = await reader.communicate()
        try:
            if reader.returncode:
                self._no_context = complaint.decode(errors="replace").strip()[-300:]
            else:
                self._context = _tls_context_from_pem(printed)
        except (ssl.SSLError, ValueError) as bad:
            self._no_context = f"its certificate is not accepted: {bad}"


def _resend_sooner(connection: socket.socket) -> None:
    """Make TCP resend lost data after 2.9 and 4.6 s instead of 3.3 and 6.7 s, so that the connection outlives a blip of 5 s.

    See Documentation/networking/tcp-thin.rst in Linux. That option has no effect under BBR, and every kernel has Reno.
    """
    with contextlib.suppress(OSError):  # A sandbox may refuse the options, and the connection works without them.
        connection.setsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")


class _QnetdTcpProtocol(asyncio.Protocol):
    """The asyncio protocol of one TCP connection to the qnetd server."""

    def __init__(self, connection: QnetdConnection) -> None:
        self._connection = connection
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        _resend_sooner(transport.get_extra_info("socket"))

    def data_received(self, data: bytes) -> None:
        self._connection.on_connection_event(self, qnetd.BytesReceived(data))

    def connection_lost(self, exc: Exception | None) -> None:
        self._connection.on_connection_event(self, qnetd.ConnectionLost(str(exc) if exc else "it has closed the connection"))

    def send(self, data: bytes) -> None:
        """Send data to the server. Abort the connection if the server has stopped reading."""
        if self._transport is None or self._transport.is_closing():
            return
        self._transport.write(data)
        if self._transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
            self._transport.abort()

    def close(self) -> None:
        """Close the connection after the buffered data has been sent."""
        if self._transport is not None:
            self._transport.close()

    async def upgrade_to_tls(self, loop: asyncio.AbstractEventLoop, context: ssl.SSLContext) -> None:
        """Upgrade the connection to TLS. Raise OSError if the peer's certificate is not that of a qnetd server."""
        assert self._transport is not None
        encrypted = await loop.start_tls(self._transport, self, context, server_hostname=SERVER_COMMON_NAME)
        if encrypted is None or not is_qnetd_server_certificate(encrypted.get_extra_info("peercert")):
            raise ConnectionError(f"its certificate is not that of a {SERVER_COMMON_NAME}")
        self._transport = encrypted


FOLDER = Path("/etc/corosync/qdevice/net/nssdb")
CLIENT_CERTIFICATE_NICKNAME = "Cluster Cert"
SERVER_COMMON_NAME = "Qnetd Server"
"""The common name in the server's certificate. It must be checked, because the same CA also signs the clusters' certificates."""
CERTIFICATE_EXPORT_TIMEOUT_S = 30.0
CERTIFICATE_EXPORT_BYTES_MAX = 1 << 20
_PEM_CERTIFICATE_HEADER = b"-----BEGIN CERTIFICATE-----"


def pem_export_command(folder: Path = FOLDER) -> list[str]:
    """Return the command line that prints the key and certificates in `folder` as PEM."""
    return [sys.executable, "-m", __name__, str(folder)]


def _nss_database_mtime_ns(folder: Path = FOLDER) -> int:
    """Return the modification time of the NSS database, or 0 if it does not exist."""
    try:
        return (folder / "cert9.db").stat().st_mtime_ns
    except OSError:
        return 0


def _tls_context_from_pem(pem_data: bytes) -> ssl.SSLContext:
    """Build the TLS client context from the PEM output of `pem_export_command`. Raises ssl.SSLError."""
    key, own, *authorities = pem_data.split(_PEM_CERTIFICATE_HEADER)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # The qnetd certificate has a fixed common name instead of a host name, so turn off the host name check.
    # The common name is checked after the handshake.
    context.check_hostname = False
    context.load_verify_locations(cadata=b"".join(_PEM_CERTIFICATE_HEADER + each for each in authorities).decode())
    # Put the key into an in-memory file, because the ssl module loads keys only from files.
    memory = system_calls.memfd_create("certificate")
    try:
        os.write(memory, key + _PEM_CERTIFICATE_HEADER + own)
        context.load_cert_chain(f"/proc/self/fd/{memory}")
    finally:
        os.close(memory)
    return context


def is_qnetd_server_certificate(certificate: object) -> bool:
    """Return True if the certificate (from SSLObject.getpeercert) belongs to a qnetd server rather than to a cluster."""
    subject = certificate.get("subject", ()) if isinstance(certificate, dict) else ()
    return (("commonName", SERVER_COMMON_NAME),) in subject


def main(folder: Path) -> int:
    """Print the key and certificates as PEM, or print an error to stderr. Return the exit code."""
    try:
        sys.stdout.buffer.write(_pkcs12_to_pem(folder, _export_certificate(folder)))
    except Refused as refusal:
        sys.stderr.write(refusal.reports[0].as_one_line())
        return 1
    return 0


def _pkcs12_to_pem(folder: Path, data: bytes) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

    try:
        with warnings.catch_warnings():
            # Silence the cryptography library's warning that NSS encodes its PKCS#12 export in BER instead of DER.
            warnings.simplefilter("ignore")
            bundle = pkcs12.load_pkcs12(data, b"")
    except ValueError as bad:
        raise _certificate_error(folder, f"its export cannot be read: {bad}") from None
    if bundle.key is None or bundle.cert is None or not bundle.additional_certs:
        raise _certificate_error(folder, "key, certificate or authority is missing")
    chain = [each.certificate.public_bytes(Encoding.PEM) for each in (bundle.cert, *bundle.additional_certs)]
    return b"".join([bundle.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), *chain])


def _export_certificate(folder: Path) -> bytes:
    if not _nss_database_mtime_ns(folder):
        raise _certificate_error(folder, "there is no certificate database")
    reading, writing = os.pipe()
    target = ["-o", f"/dev/fd/{writing}", "-W", ""]
    source = ["-d", f"sql:{folder}", "-n", CLIENT_CERTIFICATE_NICKNAME, "-k", f"{folder}/pwdfile.txt"]
    with os.fdopen(reading, "rb") as pipe:
        # Nothing reads the pipe until pk12util exits. That cannot block, because the export (about 3 kB) fits into the pipe.
        try:
            done = subprocess.run(
                ["pk12util", *target, *source],
                pass_fds=(writing,),
                capture_output=True,
                timeout=CERTIFICATE_EXPORT_TIMEOUT_S,
                check=False,
            )
        except FileNotFoundError:
            return _read_existing_pkcs12_file(folder)
        except subprocess.TimeoutExpired:
            raise _certificate_error(folder, f"pk12util takes longer than {CERTIFICATE_EXPORT_TIMEOUT_S:g} s") from None
        finally:
            os.close(writing)
        if done.returncode:
            raise _certificate_error(folder, done.stderr.decode(errors="replace").strip()[:200])
        return pipe.read(CERTIFICATE_EXPORT_BYTES_MAX)


def _read_existing_pkcs12_file(folder: Path) -> bytes:
    path = folder / "qdevice-net-node.p12"
    try:
        return path.read_bytes()[:CERTIFICATE_EXPORT_BYTES_MAX]
    except OSError:
        raise _certificate_error(folder, f"there is neither pk12util (libnss3-tools) nor {path.name}") from None


def _certificate_error(folder: Path, reason: str) -> Refused:
    return Refused(error("quorum.device-certificate", f"no certificate in {folder}", reason))


if __name__ == "__main__":
    raise SystemExit(main(Path(sys.argv[1])))
