"""Non-blocking TLS for both ends of Pacemaker Remote, with a pre-shared key or with certificates (Pacemaker 3.0.1 and later).

It calls GnuTLS through cffi in ABI mode, with the prototypes of gnutls.h 3.7. Python's OpenSSL cannot be used, because
it accepts keys of at most 512 bytes and Pacemaker's documentation creates one of 4,096 (docs/adr/0002). The protocol
logic is in remote/.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
from collections import deque
from collections.abc import Callable
from enum import Enum, auto
from pathlib import Path
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, error
from standfast.remote.remote_effects import (
    CloseConnection,
    ConnectionClosed,
    ConnectionDataReceived,
    ConnectionEffect,
    ConnectionEvent,
    ConnectionOpened,
    OpenConnection,
    WriteToConnection,
)

_C_DECLARATIONS = """
typedef struct { unsigned char *data; unsigned int size; } gnutls_datum_t;
int gnutls_init(void **, unsigned int);
void gnutls_deinit(void *);
int gnutls_psk_allocate_client_credentials(void **);
void gnutls_psk_free_client_credentials(void *);
int gnutls_psk_set_client_credentials(void *, const char *, const gnutls_datum_t *, int);
int gnutls_psk_allocate_server_credentials(void **);
void gnutls_psk_free_server_credentials(void *);
void gnutls_psk_set_server_credentials_function(void *, int (*)(void *, const char *, gnutls_datum_t *));
int gnutls_psk_set_server_known_dh_params(void *, int);
extern void *(*gnutls_malloc)(size_t);
int gnutls_certificate_allocate_credentials(void **);
void gnutls_certificate_free_credentials(void *);
int gnutls_certificate_set_x509_trust_file(void *, const char *, int);
int gnutls_certificate_set_x509_crl_file(void *, const char *, int);
int gnutls_certificate_set_x509_key_file(void *, const char *, const char *, int);
int gnutls_certificate_set_known_dh_params(void *, int);
void gnutls_certificate_server_set_request(void *, int);
void gnutls_session_set_verify_cert(void *, const char *, unsigned int);
int gnutls_priority_set_direct(void *, const char *, const char **);
int gnutls_credentials_set(void *, int, void *);
void gnutls_transport_set_int2(void *, int, int);
int gnutls_handshake(void *);
ssize_t gnutls_record_send(void *, const void *, size_t);
ssize_t gnutls_record_recv(void *, void *, size_t);
int gnutls_record_get_direction(void *);
int gnutls_bye(void *, int);
int gnutls_error_is_fatal(int);
const char *gnutls_strerror(int);
"""
_GNUTLS_SONAME = "libgnutls.so.30"
_AGAIN, _INTERRUPTED = -28, -52
_CLOSED, _BROKE = "it has closed the connection", "the connection broke"
_DISCONNECT_TEXT_BY_CODE = {-53: _BROKE, -54: _BROKE, -110: _CLOSED, -328: _CLOSED}
_HANDSHAKE_ERRORS = {
    -15: "what listens there does not speak TLS: it is not a pacemaker-remoted",
    -32: "one side uses certificates (PCMK_ca_file, PCMK_cert_file, PCMK_key_file), the other has the key",
    # GnuTLS returns this error on the server's side when the client's pre-shared key does not match.
    -55: "it has a different key",
    -348: "its certificate is not signed by the authority in PCMK_ca_file, has expired, or was revoked",
}
"""Explanations of common handshake errors, by GnuTLS error code. Other errors use GnuTLS's own message."""
RECORD_BYTES_MAX = 16384


class AwaitedSocketCondition(Enum):
    """The socket condition to wait for before a GnuTLS call is retried."""

    TO_READ = auto()
    TO_WRITE = auto()


class TlsFailed(Exception):
    """A fatal TLS error. The connection cannot be used any more."""


class PeerClosedConnection(TlsFailed):
    """The peer closed the connection without giving a reason."""


class GnuTls:
    """The loaded GnuTLS library. Raises Refused if it is not installed."""

    def __init__(self) -> None:
        import cffi  # type: ignore[import-untyped]  # only who has remote nodes needs its memory

        self.ffi = cffi.FFI()
        self.ffi.cdef(_C_DECLARATIONS)
        try:
            self.lib: Any = self.ffi.dlopen(_GNUTLS_SONAME)
        except OSError as fault:
            what = f"{_GNUTLS_SONAME} is needed to reach remote nodes"
            report = error("remote.no-library", what, str(fault), "apt-get install libgnutls30")
            raise Refused(report, exit_code=EXIT_CONFIG) from None

    def check(self, code: int) -> None:
        """Raise TlsFailed if `code` is a GnuTLS error code."""
        if code < 0:
            raise TlsFailed(self.error_text(code))

    def error_text(self, code: int) -> str:
        text = self.ffi.string(self.lib.gnutls_strerror(code)).decode(errors="replace")
        return str(text).rstrip(".")

    def socket_wait_for_code(self, session: Any, code: int) -> AwaitedSocketCondition | None:
        """Return whether a GnuTLS call that returned `code` must wait to read or to write, or None if the call is complete.

        Raise TlsFailed if `code` is a fatal error.
        """
        if code >= 0:
            return None
        if code in (_AGAIN, _INTERRUPTED) or not self.lib.gnutls_error_is_fatal(code):
            return (
                AwaitedSocketCondition.TO_WRITE
                if self.lib.gnutls_record_get_direction(session)
                else AwaitedSocketCondition.TO_READ
            )
        if code in _DISCONNECT_TEXT_BY_CODE:
            raise PeerClosedConnection(_DISCONNECT_TEXT_BY_CODE[code])
        raise TlsFailed(_HANDSHAKE_ERRORS.get(code) or self.error_text(code))


_PSK_IDENTITY = b"lrmd"
_RAW, _PEM = 0, 1
_GNUTLS_SEC_PARAM_MEDIUM = (
    40  # GnuTLS's medium security level (gnutls_sec_param_t), which selects the Diffie-Hellman group for TLS 1.2.
)


@dataclass(frozen=True, slots=True)
class CertificatePaths:
    """The paths of the PEM files for TLS.

    They hold the CA that both sides trust, this host's certificate and key, and an optional revocation list.
    """

    authority: str
    certificate: str
    key: str
    revoked: str = ""


class TlsCredentials:
    """GnuTLS credentials made from a pre-shared key or from certificates. They belong to one session, which frees them.

    Raises TlsFailed, or Refused if a file cannot be read.
    """

    def __init__(self, library: GnuTls, proof: bytes | CertificatePaths, *, is_server: bool = False) -> None:
        self.library, self.is_server = library, is_server
        self.has_certificate = isinstance(proof, CertificatePaths)
        made, lib = library.ffi.new("void **"), library.lib
        if isinstance(proof, CertificatePaths):
            library.check(lib.gnutls_certificate_allocate_credentials(made))
            self._free = lib.gnutls_certificate_free_credentials
        elif is_server:
            library.check(lib.gnutls_psk_allocate_server_credentials(made))
            self._free = lib.gnutls_psk_free_server_credentials
        else:
            library.check(lib.gnutls_psk_allocate_client_credentials(made))
            self._free = lib.gnutls_psk_free_client_credentials
        self.pointer = made[0]
        try:
            self._load_certificate_files(proof) if isinstance(proof, CertificatePaths) else self._set_pre_shared_key(proof)
        except (TlsFailed, Refused):
            self.free()
            raise

    def free(self) -> None:
        """Free the credentials. Call this only after their session has been freed."""
        self._free(self.pointer)

    def _set_pre_shared_key(self, key: bytes) -> None:
        ffi, lib = self.library.ffi, self.library.lib
        if self.is_server:
            self.library.check(lib.gnutls_psk_set_server_known_dh_params(self.pointer, _GNUTLS_SEC_PARAM_MEDIUM))
            self._asked = _psk_callback(self.library, key)  # Keep the callback alive while the library may call it.
            lib.gnutls_psk_set_server_credentials_function(self.pointer, self._asked)
            return
        kept = ffi.new("unsigned char[]", key)
        datum = ffi.new("gnutls_datum_t *", {"data": kept, "size": len(key)})
        self.library.check(lib.gnutls_psk_set_client_credentials(self.pointer, _PSK_IDENTITY, datum, _RAW))

    def _load_certificate_files(self, certificates: CertificatePaths) -> None:
        lib, certificate, key = self.library.lib, certificates.certificate.encode(), certificates.key.encode()
        # The call returns the number of CAs loaded. The library accepts zero, but we treat that as an error.
        count = lib.gnutls_certificate_set_x509_trust_file(self.pointer, certificates.authority.encode(), _PEM)
        # Treat a file that contains no CA as undecodable (-34 is GNUTLS_E_BASE64_DECODING_ERROR).
        self._raise_if_load_failed(certificates.authority, count if count else -34)
        if certificates.revoked:
            self._raise_if_load_failed(
                certificates.revoked, lib.gnutls_certificate_set_x509_crl_file(self.pointer, certificates.revoked.encode(), _PEM)
            )
        code = lib.gnutls_certificate_set_x509_key_file(self.pointer, certificate, key, _PEM)
        self._raise_if_load_failed(f"{certificates.certificate} with {certificates.key}", code)
        self.library.check(lib.gnutls_certificate_set_known_dh_params(self.pointer, _GNUTLS_SEC_PARAM_MEDIUM))

    def _raise_if_load_failed(self, file_names: str, code: int) -> None:
        if code < 0:
            remedy = "correct PCMK_ca_file, PCMK_cert_file, PCMK_key_file, PCMK_crl_file in /etc/default/pacemaker"
            report = error("remote.certificate", f"{file_names} cannot be used", self.library.error_text(code), remedy)
            raise Refused(report, exit_code=EXIT_CONFIG)


def _psk_callback(library: GnuTls, key: bytes) -> Any:
    """Return the C callback that hands the pre-shared `key` to GnuTLS when a client connects to this server.

    The callback allocates a copy of the key, which GnuTLS frees.
    """
    ffi = library.ffi

    def answer(_session: object, user: Any, found: Any) -> int:
        if ffi.string(user) != _PSK_IDENTITY:
            return -1
        found.data = ffi.cast("unsigned char *", library.lib.gnutls_malloc(len(key)))
        found.size = len(key)
        ffi.memmove(found.data, key, len(key))
        return 0

    return ffi.callback("int(void *, const char *, gnutls_datum_t *)", answer, error=-1)


DEFAULT_AUTHKEY_PATHS = ("/etc/pacemaker/authkey", "/etc/corosync/authkey")
"""The files in which Pacemaker 2 looks for the key, in this order. PCMK_authkey_location overrides them."""
AUTHKEY_PATH_ENV_VAR = "PCMK_authkey_location"
KEY_BYTES_MAX = 1 << 16


def read_credentials() -> bytes | CertificatePaths:
    """Return the paths of the certificate files if a CA, a certificate and a key are all configured.

    Otherwise return the pre-shared key, or raise Refused if there is none.
    """
    files = [os.environ.get(f"PCMK_{name}_file", "") for name in ("ca", "cert", "key", "crl")]
    if all(files[:3]):
        return CertificatePaths(*files)
    named = os.environ.get(AUTHKEY_PATH_ENV_VAR)
    for name in (named,) if named else DEFAULT_AUTHKEY_PATHS:
        with contextlib.suppress(OSError):
            if key := Path(name).read_bytes()[:KEY_BYTES_MAX]:
                return key
    what = f"there is no key in {named or DEFAULT_AUTHKEY_PATHS[0]}"
    remedy = "copy it from another host of the cluster, or create one: see docs/remote-nodes.md"
    raise Refused(error("remote.no-key", what, "", remedy), exit_code=EXIT_CONFIG)


_SERVER, _CLIENT, _NONBLOCK_NO_SIGNAL = 1, 2, 8 | 64
_CERTIFICATE, _PSK = 1, 4  # GnuTLS's numbers for the two kinds of credentials (gnutls_credentials_type_t).
_REQUIRE, _SHUT_WR = 2, 1
_GNUTLS_PRIORITY_STRING = "NORMAL"


class TlsSession:
    """A TLS session on a connected socket, which the caller still owns. Do not use the session after `close`."""

    def __init__(self, connection: socket.socket, credentials: TlsCredentials) -> None:
        library = credentials.library
        self._ffi, self._lib, self._login = library.ffi, library.lib, credentials
        session = self._ffi.new("void **")
        library.check(self._lib.gnutls_init(session, (_SERVER if credentials.is_server else _CLIENT) | _NONBLOCK_NO_SIGNAL))
        self._session = session[0]
        kind, priorities = (
            (_CERTIFICATE, _GNUTLS_PRIORITY_STRING)
            if credentials.has_certificate
            else (_PSK, f"{_GNUTLS_PRIORITY_STRING}:+DHE-PSK:+PSK")
        )
        library.check(self._lib.gnutls_priority_set_direct(self._session, priorities.encode(), self._ffi.NULL))
        library.check(self._lib.gnutls_credentials_set(self._session, kind, credentials.pointer))
        if credentials.has_certificate:
            if credentials.is_server:
                self._lib.gnutls_certificate_server_set_request(self._session, _REQUIRE)
            # Require the peer's certificate to be signed by the CA, but do not check its host name.
            self._lib.gnutls_session_set_verify_cert(self._session, self._ffi.NULL, 0)
        self._lib.gnutls_transport_set_int2(self._session, connection.fileno(), connection.fileno())
        self._receive_buffer = self._ffi.new("char[]", RECORD_BYTES_MAX)

    def handshake(self) -> AwaitedSocketCondition | None:
        """Continue the handshake. Return what to wait for, or None when it is complete. Raises TlsFailed."""
        return self._socket_wait_for_code(self._lib.gnutls_handshake(self._session))

    def send(self, record: bytes) -> int | AwaitedSocketCondition:
        """Send one TLS record, and return how many bytes were accepted. Raise TlsFailed on a fatal error.

        If the socket is not ready, return the condition to wait for. The caller must then retry with the same data.
        """
        sent: int = self._lib.gnutls_record_send(self._session, record, len(record))
        return self._socket_wait_for_code(sent) or sent

    def receive(self) -> bytes | AwaitedSocketCondition:
        """Return the next TLS record, or b"" at the end of the stream. Raise TlsFailed on a fatal error.

        If no record is ready, return the condition to wait for.
        """
        count: int = self._lib.gnutls_record_recv(self._session, self._receive_buffer, RECORD_BYTES_MAX)
        return self._socket_wait_for_code(count) or bytes(self._ffi.buffer(self._receive_buffer, max(count, 0)))

    def close(self, *, in_order: bool) -> None:
        """Free the session. With `in_order`, first send a TLS close notification if that does not block."""
        if in_order:
            self._lib.gnutls_bye(self._session, _SHUT_WR)
        self._lib.gnutls_deinit(self._session)
        self._login.free()

    def _socket_wait_for_code(self, code: int) -> AwaitedSocketCondition | None:
        return self._login.library.socket_wait_for_code(self._session, code)


# Two fields of struct tcp_info (linux/tcp.h): milliseconds since data, and since an ACK, was last received.
_TCP_INFO_LAST_RECEIVED = struct.Struct("=52xII")
RECORDS_PER_WAKEUP_MAX = 64
"""The most TLS records to read from one connection before other work gets a turn."""
UNSENT_RECORDS_MAX = 10_000
"""The most TLS records that may be queued. A peer that lets more pile up is disconnected."""


def enable_tcp_keepalive(connection: socket.socket, *, probe_s: int, silence_ms: int) -> None:
    """Make the socket non-blocking, and enable TCP keepalive so that the kernel detects a dead host or a cut cable (tcp(7))."""
    connection.settimeout(0)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, probe_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, probe_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, silence_ms)


class TlsConnection:
    """A non-blocking TLS connection on the asyncio event loop.

    A failed handshake is reported as a ConnectionClosed event with `is_final` set, which means that a retry cannot help.

    Invariant: while records wait to be sent, the event loop watches the socket for writability.
    """

    def __init__(
        self,
        number: int,
        loop: asyncio.AbstractEventLoop,
        connection: socket.socket,
        tls: TlsSession,
        on_event: Callable[[ConnectionEvent], None],
        refused: str = "",
    ) -> None:
        """Register the socket with the loop. `refused` is the reason to report if the peer hangs up during the handshake."""
        self._number = number
        self._loop = loop
        self._connection = connection
        self._tls = tls
        self._heard = on_event
        self._refused = refused
        self._unsent: deque[bytes] = deque()
        self._is_open = self._is_closed = False
        loop.add_reader(connection, self.on_socket_ready)

    def on_socket_ready(self) -> None:
        """Continue the handshake, sending and receiving when the socket has become readable or writable."""
        try:
            if not self._is_open:
                self._continue_handshake()
            if self._is_open:
                self._send()
                self._read()
        except TlsFailed as failed:
            is_refused = isinstance(failed, PeerClosedConnection) and not self._is_open
            self._heard(ConnectionClosed(self._number, self._refused if is_refused else str(failed), is_final=not self._is_open))

    def set_silence_timeout(self, timeout_ms: int) -> None:
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, timeout_ms)

    def ms_since_last_received(self) -> int:
        """Return the milliseconds since any data or acknowledgement arrived from the peer."""
        told = self._connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_LAST_RECEIVED.size)
        data_ms, acknowledgement_ms = _TCP_INFO_LAST_RECEIVED.unpack(told)
        return int(min(data_ms, acknowledgement_ms))

    def write(self, records: tuple[bytes, ...]) -> None:
        """Send each item as a separate TLS record. An item that is too long is split into several records."""
        for record in records:
            self._unsent += [record[at : at + RECORD_BYTES_MAX] for at in range(0, len(record), RECORD_BYTES_MAX)]
        try:
            self._send()
            trouble = "it has stopped accepting data" if len(self._unsent) > UNSENT_RECORDS_MAX else ""
        except TlsFailed as failed:
            trouble = str(failed)
        if trouble:
            self._loop.call_soon(self._heard, ConnectionClosed(self._number, trouble))

    def close(self, *, in_order: bool) -> None:
        """Close the connection. No events are reported afterwards."""
        if self._is_closed:
            return
        self._is_closed = True
        self._loop.remove_reader(self._connection)
        self._loop.remove_writer(self._connection)
        self._tls.close(in_order=in_order and self._is_open)
        self._connection.close()

    def _continue_handshake(self) -> None:
        wait = self._tls.handshake()
        self._watch_writable(is_wanted=wait is AwaitedSocketCondition.TO_WRITE)
        if wait is None:
            self._is_open = True
            self._heard(ConnectionOpened(self._number))

    def _send(self) -> None:
        while self._unsent and not self._is_closed:
            sent = self._tls.send(self._unsent[0])
            if isinstance(sent, AwaitedSocketCondition):
                self._watch_writable(is_wanted=True)
                return
            rest = self._unsent.popleft()[sent:]
            if rest:
                self._unsent.appendleft(rest)
        if not self._is_closed:
            self._watch_writable(is_wanted=False)

    def _read(self) -> None:
        """Read all TLS records that have arrived, and pass each to the event callback.

        The event loop watches only the socket, so it would not notice records left in GnuTLS's buffer. After
        RECORDS_PER_WAKEUP_MAX records, let other work run and continue later.
        """
        for _ in range(RECORDS_PER_WAKEUP_MAX):
            if self._is_closed:
                return
            data = self._tls.receive()
            if isinstance(data, AwaitedSocketCondition):
                return
            if not data:
                raise TlsFailed("it has closed the connection")
            self._heard(ConnectionDataReceived(self._number, data))
        self._loop.call_soon(self._continue_reading)

    def _continue_reading(self) -> None:
        if not self._is_closed:
            self.on_socket_ready()

    def _watch_writable(self, *, is_wanted: bool) -> None:
        if is_wanted:
            self._loop.add_writer(self._connection, self.on_socket_ready)
        else:
            self._loop.remove_writer(self._connection)


# ---- the manager as a client -----------------------------------------------------------------------------------------


KEY_MISMATCH_TEXT = "it refuses the key: /etc/pacemaker/authkey has to be the same there and here"
"""The reason reported if the peer hangs up during the handshake. pacemaker-remoted does that silently if the keys differ."""
CERTIFICATE_REFUSED_TEXT = "it refuses this host's certificate (PCMK_cert_file), or has the key instead of certificates"
_NOT_LISTENING_TEXT = "nothing listens there: start pacemaker_remote (or standfast-remote) on that host"

PEER_SILENCE_TIMEOUT_MS = 2_500
"""The timeout in a fast cluster. It allows for the keepalive intervals before and after a blip, so patience is added to it."""
PEER_SILENCE_CHECK_INTERVAL_S = 0.5
"""How often to ask the kernel when it last heard from each remote host."""
KEEPALIVE_PROBE_INTERVAL_S = 1


def _client_hello(credentials: TlsCredentials) -> bytes:
    """Return the first message of a TLS handshake, and free the credentials. Raise OSError or TlsFailed.

    GnuTLS writes it to a socket on which nothing answers. On a real connection, one call completes the whole handshake if the
    answers arrive while this process is waiting for the processor.
    """
    near, far = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    with near, far:
        session = TlsSession(near, credentials)
        try:
            session.handshake()
        finally:
            session.close(in_order=False)
        return far.recv(RECORD_BYTES_MAX)


class RemoteConnections:
    """The cluster manager's TLS connections to Pacemaker Remote nodes, each identified by a number.

    Dead hosts are detected by TCP keepalives, which the kernel sends after each second of silence at no cost to either
    process. A connection is closed after PEER_SILENCE_TIMEOUT_MS, plus the cluster's patience, without a reply.

    Invariants: each OpenConnection request is answered by exactly one event, always after `perform` has returned. No event is
    reported for a closed connection.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, on_event: Callable[[ConnectionEvent], None]) -> None:
        self._loop = loop
        self._said = on_event
        self._library: GnuTls | None = None
        self._lines: dict[int, TlsConnection] = {}
        self._attempts: dict[int, asyncio.Task[None]] = {}
        self._looks_at_s: float | None = None
        self._awake_since_s = 0.0
        self._silence_timeout_ms = PEER_SILENCE_TIMEOUT_MS

    def set_patience(self, patience_ms: int) -> None:
        """Ride out a remote host's silence for as long as the cluster rides out that of a member."""
        if self._silence_timeout_ms != PEER_SILENCE_TIMEOUT_MS + patience_ms:
            self._silence_timeout_ms = PEER_SILENCE_TIMEOUT_MS + patience_ms
            for line in self._lines.values():
                line.set_silence_timeout(self._silence_timeout_ms)

    def perform(self, effect: ConnectionEffect) -> None:
        match effect:
            case OpenConnection(line):
                self._attempts[line] = self._loop.create_task(self._open(effect), name=f"remote-{line}")
            case WriteToConnection(line, records):
                if line in self._lines:
                    self._lines[line].write(records)
            case CloseConnection(line):
                if attempt := self._attempts.pop(line, None):
                    attempt.cancel()
                if opened := self._lines.pop(line, None):
                    opened.close(in_order=True)

    def close(self) -> None:
        for line in (*self._attempts, *self._lines):
            self.perform(CloseConnection(line))

    async def _open(self, effect: OpenConnection) -> None:
        number = effect.line
        try:
            proof = read_credentials()
            self._library = self._library or GnuTls()
            connection = await self._connect(effect)
        except OSError as fault:
            self._report_connection_failed(number, _describe_connect_error(fault))
        except Refused as refusal:
            self._report_connection_failed(number, refusal.reports[0].as_one_line(), is_final=True)
        else:
            try:
                login = TlsCredentials(self._library, proof)
            except Refused as refusal:
                connection.close()
                self._report_connection_failed(number, refusal.reports[0].as_one_line(), is_final=True)
                return
            if effect.only_looks:
                await self._check_remote_daemon(number, connection, login)
                return
            tls = TlsSession(connection, login)
            refused = CERTIFICATE_REFUSED_TEXT if login.has_certificate else KEY_MISMATCH_TEXT
            line = TlsConnection(number, self._loop, connection, tls, self._on_connection_event, refused)
            self._attempts.pop(number, None)
            self._lines[number] = line
            line.set_silence_timeout(self._silence_timeout_ms)
            self._schedule_silence_check()
            line.on_socket_ready()

    async def _check_remote_daemon(self, connection_id: int, connection: socket.socket, login: TlsCredentials) -> None:
        """Check that the daemon on a remote node responds, by starting a TLS handshake and waiting for any reply.

        A TCP connect is not enough, because the kernel also accepts connections for a hung daemon.

        The handshake is never finished. Otherwise the daemon would take this check for a client, and report it to the cluster
        node that manages the remote node. That node would then drop its connection.
        """
        answer = b""
        try:
            await self._loop.sock_sendall(connection, _client_hello(login))
            answer = await self._loop.sock_recv(connection, RECORD_BYTES_MAX)
        except (OSError, TlsFailed):
            pass  # Treat any error as no answer.
        finally:
            connection.close()
        if not answer:
            self._report_connection_failed(connection_id, "no answer")
        elif self._attempts.pop(connection_id, None) is not None:
            self._said(ConnectionOpened(connection_id))

    async def _connect(self, effect: OpenConnection) -> socket.socket:
        """Connect to the first of the server's addresses that accepts. Raises OSError."""
        if not 0 < effect.port < 1 << 16:
            raise OSError(f"{effect.port} is not a TCP port")
        try:
            found = await self._loop.getaddrinfo(effect.server, effect.port, type=socket.SOCK_STREAM)
        except UnicodeError:  # Python's IDNA codec refuses an empty or overlong label.
            raise OSError(f"{effect.server} is not a host name") from None
        last = OSError(f"{effect.server} has no address")
        for family, kind, protocol, _, address in found:
            connection = socket.socket(family, kind, protocol)
            enable_tcp_keepalive(connection, probe_s=KEEPALIVE_PROBE_INTERVAL_S, silence_ms=PEER_SILENCE_TIMEOUT_MS)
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

    def _schedule_silence_check(self) -> None:
        if self._looks_at_s is None:
            self._looks_at_s = self._loop.time() + PEER_SILENCE_CHECK_INTERVAL_S
            self._loop.call_at(self._looks_at_s, self._close_silent_connections)

    def _close_silent_connections(self) -> None:
        """Close the connections that have been silent for too long.

        If this process or the whole host was paused, all connections look silent, so their timeouts start again.
        """
        now_s = self._loop.time()
        assert self._looks_at_s is not None
        if now_s - self._looks_at_s > PEER_SILENCE_CHECK_INTERVAL_S:
            self._awake_since_s = now_s
        self._looks_at_s = None
        if now_s - self._awake_since_s >= self._silence_timeout_ms / 1000:
            for number in [
                number for number, line in self._lines.items() if line.ms_since_last_received() >= self._silence_timeout_ms
            ]:
                self._on_connection_event(ConnectionClosed(number, "its host is silent"))
        if self._lines:
            self._schedule_silence_check()

    def _report_connection_failed(self, connection_id: int, reason: str, *, is_final: bool = False) -> None:
        if self._attempts.pop(connection_id, None) is not None:
            self._said(ConnectionClosed(connection_id, reason, is_final))

    def _on_connection_event(self, event: ConnectionEvent) -> None:
        if event.line not in self._lines:
            return
        if isinstance(event, ConnectionClosed):
            self._lines.pop(event.line).close(in_order=False)
        self._said(event)


def _describe_connect_error(fault: OSError) -> str:
    """Return a readable reason for a failed connection attempt.

    The text is looked up by errno, because asyncio replaces the exception's own text. A failed name lookup (gaierror) keeps
    its text, because its number is not an errno.
    """
    if isinstance(fault, ConnectionRefusedError):
        return _NOT_LISTENING_TEXT
    is_resolved = fault.errno is not None and not isinstance(fault, socket.gaierror)
    return os.strerror(fault.errno or 0) if is_resolved else fault.strerror or str(fault)
