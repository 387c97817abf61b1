"""TLS for Pacemaker Remote, from either end, with the shared key or with certificates (Pacemaker 3.0.1 and later).

Nothing blocks. GnuTLS is called through cffi in ABI mode, with the prototypes of gnutls.h 3.7. Python's OpenSSL takes keys of at
most 512 bytes, and Pacemaker's documentation makes one of 4,096 (docs/adr/0002). What is said is decided in remote/.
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
from standfast.remote.remote_effects import CloseLine, ForLine, FromLine, LineClosed, LineHeard, LineOpened, OpenLine, WriteLine

_DECLARATIONS = """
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
_LIBRARY = "libgnutls.so.30"
_AGAIN, _INTERRUPTED = -28, -52
_CLOSED, _BROKE = "it has closed the connection", "the connection broke"
_HUNG_UP = {-53: _BROKE, -54: _BROKE, -110: _CLOSED, -328: _CLOSED}
_WORDS = {
    -15: "what listens there does not speak TLS: it is not a pacemaker-remoted",
    -32: "one side uses certificates (PCMK_ca_file, PCMK_cert_file, PCMK_key_file), the other has the key",
    -55: "it has a different key",  # what a server finds where the key is proved
    -348: "its certificate is not signed by the authority in PCMK_ca_file, has expired, or was revoked",
}
"""What some errors of a handshake mean here; for the others GnuTLS has words."""
RECORD_BYTES_MAX = 16384


class Wait(Enum):
    """What a call waits for before it is made again."""

    TO_READ = auto()
    TO_WRITE = auto()


class TlsFailed(Exception):
    """The connection is of no use any more."""


class HungUp(TlsFailed):
    """The other side has ended it, without saying why."""


class GnuTls:
    """The library, opened. Raises Refused where it is missing."""

    def __init__(self) -> None:
        import cffi  # type: ignore[import-untyped]  # only who has remote nodes needs its memory

        self.ffi = cffi.FFI()
        self.ffi.cdef(_DECLARATIONS)
        try:
            self.lib: Any = self.ffi.dlopen(_LIBRARY)
        except OSError as fault:
            what = f"{_LIBRARY} is needed to reach remote nodes"
            report = error("remote.no-library", what, str(fault), "apt-get install libgnutls30")
            raise Refused(report, exit_code=EXIT_CONFIG) from None

    def must(self, code: int) -> None:
        """Raises TlsFailed for what a call returns when it has failed."""
        if code < 0:
            raise TlsFailed(self.text(code))

    def text(self, code: int) -> str:
        text = self.ffi.string(self.lib.gnutls_strerror(code)).decode(errors="replace")
        return str(text).rstrip(".")

    def waits(self, session: Any, code: int) -> Wait | None:
        """What a call of a session has to wait for, None when it is done. Raises TlsFailed."""
        if code >= 0:
            return None
        if code in (_AGAIN, _INTERRUPTED) or not self.lib.gnutls_error_is_fatal(code):
            return Wait.TO_WRITE if self.lib.gnutls_record_get_direction(session) else Wait.TO_READ
        if code in _HUNG_UP:
            raise HungUp(_HUNG_UP[code])
        raise TlsFailed(_WORDS.get(code) or self.text(code))


_IDENTITY = b"lrmd"
_RAW, _PEM = 0, 1
_SECURITY_MEDIUM = 40  # gnutls_sec_param_t: the group of a Diffie-Hellman exchange, for clients with TLS 1.2


@dataclass(frozen=True, slots=True)
class Certificates:
    """Files in PEM: the authority that both sides trust, this host's certificate and its key, and what was revoked ("" for
    nothing)."""

    authority: str
    certificate: str
    key: str
    revoked: str = ""


class Login:
    """A proof as GnuTLS has it. Belongs to one session, which frees it. Raises TlsFailed, and Refused for files that it cannot
    read."""

    def __init__(self, library: GnuTls, proof: bytes | Certificates, *, is_server: bool = False) -> None:
        self.library, self.is_server = library, is_server
        self.has_certificate = isinstance(proof, Certificates)
        made, lib = library.ffi.new("void **"), library.lib
        if isinstance(proof, Certificates):
            library.must(lib.gnutls_certificate_allocate_credentials(made))
            self._free = lib.gnutls_certificate_free_credentials
        elif is_server:
            library.must(lib.gnutls_psk_allocate_server_credentials(made))
            self._free = lib.gnutls_psk_free_server_credentials
        else:
            library.must(lib.gnutls_psk_allocate_client_credentials(made))
            self._free = lib.gnutls_psk_free_client_credentials
        self.pointer = made[0]
        try:
            self._read_files(proof) if isinstance(proof, Certificates) else self._take_key(proof)
        except (TlsFailed, Refused):
            self.free()
            raise

    def free(self) -> None:
        """Once its session is gone."""
        self._free(self.pointer)

    def _take_key(self, key: bytes) -> None:
        ffi, lib = self.library.ffi, self.library.lib
        if self.is_server:
            self.library.must(lib.gnutls_psk_set_server_known_dh_params(self.pointer, _SECURITY_MEDIUM))
            self._asked = _key_for(self.library, key)  # lives as long as the library may call it
            lib.gnutls_psk_set_server_credentials_function(self.pointer, self._asked)
            return
        kept = ffi.new("unsigned char[]", key)
        datum = ffi.new("gnutls_datum_t *", {"data": kept, "size": len(key)})
        self.library.must(lib.gnutls_psk_set_client_credentials(self.pointer, _IDENTITY, datum, _RAW))

    def _read_files(self, proof: Certificates) -> None:
        lib, certificate, key = self.library.lib, proof.certificate.encode(), proof.key.encode()
        # The first tells how many authorities there are: none is no error to the library.
        count = lib.gnutls_certificate_set_x509_trust_file(self.pointer, proof.authority.encode(), _PEM)
        self._must_read(proof.authority, count if count else -34)  # GNUTLS_E_BASE64_DECODING_ERROR
        if proof.revoked:
            self._must_read(proof.revoked, lib.gnutls_certificate_set_x509_crl_file(self.pointer, proof.revoked.encode(), _PEM))
        code = lib.gnutls_certificate_set_x509_key_file(self.pointer, certificate, key, _PEM)
        self._must_read(f"{proof.certificate} with {proof.key}", code)
        self.library.must(lib.gnutls_certificate_set_known_dh_params(self.pointer, _SECURITY_MEDIUM))

    def _must_read(self, what: str, code: int) -> None:
        if code < 0:
            remedy = "correct PCMK_ca_file, PCMK_cert_file, PCMK_key_file, PCMK_crl_file in /etc/default/pacemaker"
            report = error("remote.certificate", f"{what} cannot be used", self.library.text(code), remedy)
            raise Refused(report, exit_code=EXIT_CONFIG)


def _key_for(library: GnuTls, key: bytes) -> Any:
    """The function by which GnuTLS asks a server for the key of a user. It frees what it is given."""
    ffi = library.ffi

    def answer(_session: object, user: Any, found: Any) -> int:
        if ffi.string(user) != _IDENTITY:
            return -1
        found.data = ffi.cast("unsigned char *", library.lib.gnutls_malloc(len(key)))
        found.size = len(key)
        ffi.memmove(found.data, key, len(key))
        return 0

    return ffi.callback("int(void *, const char *, gnutls_datum_t *)", answer, error=-1)


KEY_FILES = ("/etc/pacemaker/authkey", "/etc/corosync/authkey")
"""Where Pacemaker 2 looks, in this order. PCMK_authkey_location names another file."""
KEY_VARIABLE = "PCMK_authkey_location"
KEY_BYTES_MAX = 1 << 16


def read_proof() -> bytes | Certificates:
    """The key's bytes as they are; the certificates' files where all three are named. Raises Refused."""
    files = [os.environ.get(f"PCMK_{name}_file", "") for name in ("ca", "cert", "key", "crl")]
    if all(files[:3]):
        return Certificates(*files)
    named = os.environ.get(KEY_VARIABLE)
    for name in (named,) if named else KEY_FILES:
        with contextlib.suppress(OSError):
            if key := Path(name).read_bytes()[:KEY_BYTES_MAX]:
                return key
    what = f"there is no key in {named or KEY_FILES[0]}"
    remedy = "copy it from another host of the cluster, or create one: see docs/remote-nodes.md"
    raise Refused(error("remote.no-key", what, "", remedy), exit_code=EXIT_CONFIG)


_SERVER, _CLIENT, _NONBLOCK_NO_SIGNAL = 1, 2, 8 | 64
_CERTIFICATE, _PSK = 1, 4  # gnutls_credentials_type_t
_REQUIRE, _SHUT_WR = 2, 1
_USUAL = "NORMAL"


class TlsSession:
    """One session over a connected socket, which stays the caller's. `close` frees it; nothing may be called after that."""

    def __init__(self, connection: socket.socket, login: Login) -> None:
        library = login.library
        self._ffi, self._lib, self._login = library.ffi, library.lib, login
        session = self._ffi.new("void **")
        library.must(self._lib.gnutls_init(session, (_SERVER if login.is_server else _CLIENT) | _NONBLOCK_NO_SIGNAL))
        self._session = session[0]
        kind, priorities = (_CERTIFICATE, _USUAL) if login.has_certificate else (_PSK, f"{_USUAL}:+DHE-PSK:+PSK")
        library.must(self._lib.gnutls_priority_set_direct(self._session, priorities.encode(), self._ffi.NULL))
        library.must(self._lib.gnutls_credentials_set(self._session, kind, login.pointer))
        if login.has_certificate:
            if login.is_server:
                self._lib.gnutls_certificate_server_set_request(self._session, _REQUIRE)
            self._lib.gnutls_session_set_verify_cert(self._session, self._ffi.NULL, 0)  # by its authority, whatever its name
        self._lib.gnutls_transport_set_int2(self._session, connection.fileno(), connection.fileno())
        self._room = self._ffi.new("char[]", RECORD_BYTES_MAX)

    def handshake(self) -> Wait | None:
        """Go on with the handshake; None when it is done. Raises TlsFailed."""
        return self._waits(self._lib.gnutls_handshake(self._session))

    def send(self, record: bytes) -> int | Wait:
        """Send `record` as one; how much of it was taken. After a Wait the same is to be sent again. Raises TlsFailed."""
        sent: int = self._lib.gnutls_record_send(self._session, record, len(record))
        return self._waits(sent) or sent

    def receive(self) -> bytes | Wait:
        """The next record, b"" at the end. Raises TlsFailed."""
        count: int = self._lib.gnutls_record_recv(self._session, self._room, RECORD_BYTES_MAX)
        return self._waits(count) or bytes(self._ffi.buffer(self._room, max(count, 0)))

    def close(self, *, in_order: bool) -> None:
        """Say farewell (`in_order`), as far as that needs no waiting, and free everything."""
        if in_order:
            self._lib.gnutls_bye(self._session, _SHUT_WR)
        self._lib.gnutls_deinit(self._session)
        self._login.free()

    def _waits(self, code: int) -> Wait | None:
        return self._login.library.waits(self._session, code)


_LAST_RECEIVED = struct.Struct("=52xII")  # tcp_info (linux/tcp.h): ms since data, and an acknowledgement, came
RECORDS_MAX = 64
"""What is read of one line before others have their turn."""
UNSENT_MAX = 10_000
"""Records; a host that takes nothing is not served any longer."""


def keep_alive(connection: socket.socket, *, probe_s: int, silence_ms: int) -> None:
    """Make a socket non-blocking, and let the kernel notice a dead host or a cut cable (tcp(7))."""
    connection.settimeout(0)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, probe_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, probe_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, silence_ms)


class TlsLine:
    """One connected socket with TLS on it. Its end is final where the other side did not accept the handshake.

    Invariant: while records wait to be sent, the loop tells when there is room.
    """

    def __init__(
        self,
        number: int,
        loop: asyncio.AbstractEventLoop,
        connection: socket.socket,
        tls: TlsSession,
        heard: Callable[[FromLine], None],
        refused: str = "",
    ) -> None:
        """`refused` is what it means that the other side hangs up during the handshake."""
        self._number = number
        self._loop = loop
        self._connection = connection
        self._tls = tls
        self._heard = heard
        self._refused = refused
        self._unsent: deque[bytes] = deque()
        self._is_open = self._is_closed = False
        loop.add_reader(connection, self.go_on)

    def go_on(self) -> None:
        """There may be something to read, or room to write."""
        try:
            if not self._is_open:
                self._shake_hands()
            if self._is_open:
                self._send()
                self._read()
        except TlsFailed as failed:
            is_refused = isinstance(failed, HungUp) and not self._is_open
            self._heard(LineClosed(self._number, self._refused if is_refused else str(failed), is_final=not self._is_open))

    def silent_ms(self) -> int:
        """Since when nothing at all has come from the other host."""
        told = self._connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_RECEIVED.size)
        data_ms, acknowledgement_ms = _LAST_RECEIVED.unpack(told)
        return int(min(data_ms, acknowledgement_ms))

    def write(self, records: tuple[bytes, ...]) -> None:
        """Each as a record of its own, or as several where it is too long for one."""
        for record in records:
            self._unsent += [record[at : at + RECORD_BYTES_MAX] for at in range(0, len(record), RECORD_BYTES_MAX)]
        try:
            self._send()
            trouble = "it has stopped accepting data" if len(self._unsent) > UNSENT_MAX else ""
        except TlsFailed as failed:
            trouble = str(failed)
        if trouble:
            self._loop.call_soon(self._heard, LineClosed(self._number, trouble))

    def close(self, *, in_order: bool) -> None:
        """The end; nothing is heard after it."""
        if self._is_closed:
            return
        self._is_closed = True
        self._loop.remove_reader(self._connection)
        self._loop.remove_writer(self._connection)
        self._tls.close(in_order=in_order and self._is_open)
        self._connection.close()

    def _shake_hands(self) -> None:
        wait = self._tls.handshake()
        self._watch_for_room(is_wanted=wait is Wait.TO_WRITE)
        if wait is None:
            self._is_open = True
            self._heard(LineOpened(self._number))

    def _send(self) -> None:
        while self._unsent and not self._is_closed:
            sent = self._tls.send(self._unsent[0])
            if isinstance(sent, Wait):
                self._watch_for_room(is_wanted=True)
                return
            rest = self._unsent.popleft()[sent:]
            if rest:
                self._unsent.appendleft(rest)
        if not self._is_closed:
            self._watch_for_room(is_wanted=False)

    def _read(self) -> None:
        """What GnuTLS holds back is not seen by the loop: so until it has nothing, or others wait for long enough."""
        for _ in range(RECORDS_MAX):
            if self._is_closed:
                return
            data = self._tls.receive()
            if isinstance(data, Wait):
                return
            if not data:
                raise TlsFailed("it has closed the connection")
            self._heard(LineHeard(self._number, data))
        self._loop.call_soon(self._read_on)

    def _read_on(self) -> None:
        if not self._is_closed:
            self.go_on()

    def _watch_for_room(self, *, is_wanted: bool) -> None:
        if is_wanted:
            self._loop.add_writer(self._connection, self.go_on)
        else:
            self._loop.remove_writer(self._connection)


# ---- the manager as a client -----------------------------------------------------------------------------------------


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
