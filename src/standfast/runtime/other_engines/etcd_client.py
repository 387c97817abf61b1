"""A client for etcd's v3 API through its JSON gateway.

This module handles connections, deadlines, authentication and the Maintenance API. It uses h11 for HTTP/1.1 on asyncio
streams, and the ssl module for TLS. docs/adr/0014 explains why it uses the gateway instead of a client library. It is verified
against etcd 3.4, and 3.5 and 3.6 use the same paths.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import re
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any, Protocol, TypeVar

import h11

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, Report, error, notice
from standfast.engine.etcd.etcd_troubles import EtcdDiskUsage, EtcdSpaceMonitor, outdated_version_warning
from standfast.runtime.call_with_deadline import CallTimedOut, DaemonCallFailed
from standfast.runtime.tls_contexts import verifying_tls_context

REPLY_BYTES_MAX = 32 << 20
READ_CHUNK_BYTES = 1 << 18
CONNECT_TIMEOUT_S = 2.0
UNKNOWN, _INVALID_ARGUMENT, _UNAUTHENTICATED = 2, 3, 16
_OLD_AUTH_REVISION_ERROR = "revision of auth store is old"

_QUOTA_METRIC_PATTERN = re.compile(rb"^etcd_server_quota_backend_bytes ([0-9.e+]{1,30})$", re.MULTILINE)

T = TypeVar("T")
EtcdMessage = dict[str, Any]
"""A message of etcd's gRPC API, in the JSON form of its gateway."""


@dataclass(frozen=True, slots=True)
class EtcdCredentials:
    """The TLS files, user name and password file for connecting to etcd. An empty string means "not set"."""

    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    user: str = ""
    password_file: str = ""

    def tls_context(self) -> ssl.SSLContext:
        """Build the TLS context for https. Raise Refused if a certificate or key file is unusable."""
        try:
            context = verifying_tls_context(self.ca_file)
            if self.cert_file:
                context.load_cert_chain(self.cert_file, self.key_file)
        except (OSError, ssl.SSLError) as fault:
            what = "the certificates for etcd cannot be used"
            remedy = "check ca_file, cert_file and key_file in standfast { etcd { } }"
            raise Refused(error("etcd.certificates", what, str(fault), remedy), exit_code=78) from None
        return context

    def tls_files_fingerprint(self) -> tuple[int, ...]:
        """Return the mtimes and inodes of the TLS files, so that the caller can detect renewed certificates."""
        found = []
        for path in (self.ca_file, self.cert_file, self.key_file):
            with contextlib.suppress(OSError):
                found += [Path(path).stat().st_mtime_ns, Path(path).stat().st_ino] if path else []
        return tuple(found)

    def password(self) -> str:
        """Read the password from its file. Raise Refused if the file is unreadable."""
        try:
            return Path(self.password_file).read_text().rstrip("\n")
        except (OSError, ValueError) as fault:
            raise Refused(error("etcd.password", f"{self.password_file} cannot be read", str(fault)), exit_code=78) from None


class EtcdError(DaemonCallFailed):
    """An error reply from etcd. `code` is the gRPC status code."""

    def __init__(self, text: str, code: int) -> None:
        super().__init__(text)
        self.code = code

    @property
    def is_token_stale(self) -> bool:
        """Return True if a new auth token would fix the error, because the token has expired or users or roles have changed."""
        return self.code == _UNAUTHENTICATED or (self.code == _INVALID_ARGUMENT and _OLD_AUTH_REVISION_ERROR in str(self))


class EtcdClient:
    """A client for one etcd server.

    It keeps one HTTP connection for each `channel` name that callers pass to `call`, and reopens a connection that breaks.
    """

    def __init__(self, url: str, access: EtcdCredentials, on_report: Callable[[Report], None] = lambda _: None) -> None:
        """Check the credentials without connecting yet. Raise Refused if the certificates or the password are unusable."""
        self.url = url
        if access.user:
            access.password()
        scheme, _, place = url.partition("://")
        host, _, port = place.rpartition(":")
        self._host, self._port = host.strip("[]"), int(port)
        self._access = access
        self._tell = on_report
        self._stamp = access.tls_files_fingerprint()
        self._own_tls = access.tls_context() if scheme == "https" else None
        self._token = ""
        self._open: dict[str, _HttpConnection] = {}
        self._locks: dict[str, asyncio.Lock] = {}

    async def call(self, path: str, body: EtcdMessage, deadline_s: float, channel: str = "") -> EtcdMessage:
        """Send one request and return the reply.

        Raise CallTimedOut after the deadline, and DaemonCallFailed or EtcdError on failure.
        """
        try:
            async with asyncio.timeout(deadline_s), self._locks.setdefault(channel, asyncio.Lock()):
                try:
                    return await self._call(path, body, channel)
                except EtcdError as refused:
                    if not refused.is_token_stale or not self._access.user:
                        raise
                    self._token = ""  # The auth token is stale, so discard it and retry once with a new one.
                    return await self._call(path, body, channel)
        except TimeoutError:
            self._close_channel(channel)
            raise CallTimedOut(f"{self.url} has not answered within {deadline_s:g} s") from None
        except (OSError, h11.ProtocolError, ValueError) as fault:
            self._close_channel(channel)
            raise DaemonCallFailed(f"{self.url}: {fault}") from None
        except asyncio.CancelledError:
            # Close the connection, or a late reply would be taken for the reply to the next request.
            self._close_channel(channel)
            raise

    async def stream(self, path: str, body: EtcdMessage) -> AsyncIterator[EtcdMessage]:
        """Send a streaming request, and yield its replies until the connection ends.

        Raise DaemonCallFailed or EtcdError on failure.
        """
        channel = None
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await self._authenticate()
                channel = await _HttpConnection.connect(self._host, self._port, self._tls_context)
                await channel.send(path, body, self._token)
            async for document in channel.iter_json_documents():
                answer = _unwrap_result(document, 200)
                if answer.get("canceled"):
                    # Discard the auth token, because etcd 3.4 cancels a watch with "permission denied" if the token is stale.
                    self._token = ""
                yield answer
        except EtcdError:
            self._token = ""
            raise
        except TimeoutError:
            raise DaemonCallFailed(f"{self.url} cannot be reached") from None
        except (OSError, h11.ProtocolError, ValueError) as fault:
            raise DaemonCallFailed(f"{self.url}: {fault}") from None
        finally:
            if channel is not None:
                channel.close()

    async def quota_bytes(self, deadline_s: float) -> int:
        """Return the server's database quota from its metrics, or 0 if it is not available."""
        line = None
        try:
            async with asyncio.timeout(deadline_s):
                line = await _HttpConnection.connect(self._host, self._port, self._tls_context)
                await line.get("/metrics")
                _, data = await line.read_response()
        except (OSError, h11.ProtocolError, ValueError):
            return 0
        finally:
            if line is not None:
                line.close()
        found = _QUOTA_METRIC_PATTERN.search(data)
        return int(float(found[1])) if found is not None else 0

    def close(self) -> None:
        for name in list(self._open):
            self._close_channel(name)

    async def _call(self, path: str, body: EtcdMessage, channel: str) -> EtcdMessage:
        await self._authenticate()
        line = self._open.get(channel)
        if line is None or line.is_unusable:
            self._close_channel(channel)
            line = self._open[channel] = await _HttpConnection.connect(self._host, self._port, self._tls_context)
        await line.send(path, body, self._token)
        status, data = await line.read_response()
        return _unwrap_result(_parse_json_reply(data, status), status)

    async def _authenticate(self) -> None:
        if self._access.user and not self._token:
            asked = {"name": self._access.user, "password": self._access.password()}
            line = await _HttpConnection.connect(self._host, self._port, self._tls_context)
            try:
                await line.send("/v3/auth/authenticate", asked, "")
                status, data = await line.read_response()
            finally:
                line.close()
            self._token = str(_unwrap_result(_parse_json_reply(data, status), status).get("token", ""))

    @property
    def _tls_context(self) -> ssl.SSLContext | None:
        """Return the TLS context for a new connection. Reload it if the certificate files have been renewed in place."""
        if self._own_tls is not None and (stamp := self._access.tls_files_fingerprint()) != self._stamp:
            self._stamp = stamp
            try:
                self._own_tls = self._access.tls_context()
            # The new certificate files may be only half written.
            # Keep using the certificates that were loaded earlier, which may still be valid.
            except Refused as half_written:
                for report in half_written.reports:
                    self._tell(report)
            else:
                self._tell(notice("etcd.certificates-read", f"the renewed certificates for {self.url} are in use"))
        return self._own_tls

    def _close_channel(self, channel: str) -> None:
        line = self._open.pop(channel, None)
        if line is not None:
            line.close()


class _HttpConnection:
    """One HTTP/1.1 connection, which carries one request at a time."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str) -> None:
        self._reader, self._writer, self._host = reader, writer, host
        self._state = h11.Connection(h11.CLIENT)

    @classmethod
    async def connect(cls, host: str, port: int, tls: ssl.SSLContext | None) -> _HttpConnection:
        reader, writer = await asyncio.open_connection(host, port, ssl=tls, server_hostname=host if tls else None)
        return cls(reader, writer, f"{host}:{port}")

    @property
    def is_unusable(self) -> bool:
        """Return True if the connection cannot carry another request."""
        return self._state.our_state is not h11.IDLE or self._reader.at_eof() or self._writer.is_closing()

    async def send(self, path: str, body: EtcdMessage, token: str) -> None:
        data = json.dumps(body).encode()
        headers = [("Host", self._host), ("Content-Type", "application/json"), ("Content-Length", str(len(data)))]
        if token:
            headers.append(("Authorization", token))
        out = self._state.send(h11.Request(method="POST", target=path, headers=headers))
        out += self._state.send(h11.Data(data=data)) + self._state.send(h11.EndOfMessage())
        self._writer.write(out)
        await self._writer.drain()

    async def get(self, path: str) -> None:
        out = self._state.send(h11.Request(method="GET", target=path, headers=[("Host", self._host)]))
        self._writer.write(out + self._state.send(h11.EndOfMessage()))
        await self._writer.drain()

    async def read_response(self) -> tuple[int, bytes]:
        status, data = 0, bytearray()
        async for event in self._iter_response_events():
            if isinstance(event, h11.Response):
                status = event.status_code
            else:
                data += event.data
                if len(data) > REPLY_BYTES_MAX:
                    raise ValueError(f"an answer of more than {REPLY_BYTES_MAX} bytes")
        if self._state.our_state is h11.DONE and self._state.their_state is h11.DONE:
            self._state.start_next_cycle()
        return status, bytes(data)

    async def iter_json_documents(self) -> AsyncIterator[EtcdMessage]:
        """Yield the JSON documents of a response body that has one per line."""
        buffer = bytearray()
        async for event in self._iter_response_events():
            if isinstance(event, h11.Response):
                continue
            buffer += event.data
            *lines, rest = bytes(buffer).split(b"\n")
            buffer = bytearray(rest)
            if len(buffer) > REPLY_BYTES_MAX:
                raise ValueError(f"a line of more than {REPLY_BYTES_MAX} bytes")
            for line in lines:
                if line.strip():
                    yield json.loads(line)

    async def _iter_response_events(self) -> AsyncIterator[Any]:
        while True:
            try:
                event = self._state.next_event()
            except h11.RemoteProtocolError:
                if self._reader.at_eof():  # h11 would describe this in terms of its own state machine.
                    raise ConnectionError("it closed the connection before its reply was complete") from None
                raise
            if event is h11.NEED_DATA:
                self._state.receive_data(await self._reader.read(READ_CHUNK_BYTES))
            elif isinstance(event, h11.EndOfMessage | h11.ConnectionClosed):
                return
            elif isinstance(event, h11.Response | h11.Data):
                yield event

    def close(self) -> None:
        self._writer.close()


def _parse_json_reply(data: bytes, status: int) -> Any:
    """Parse a reply as JSON. If it is plain text, as some of the gateway's errors are, raise EtcdError with that text."""
    try:
        return json.loads(data)
    except (ValueError, RecursionError):
        raise EtcdError(data[:200].decode("utf-8", "replace").strip() or f"HTTP {status} without a message", UNKNOWN) from None


def _unwrap_result(document: Any, status: int) -> EtcdMessage:
    """Return the result in a reply, or raise EtcdError. Streams wrap each reply in `result` and each error in `error`."""
    if not isinstance(document, dict):
        raise EtcdError("no JSON object", UNKNOWN)
    fault = document.get("error")
    if isinstance(fault, dict):
        raise EtcdError(str(fault.get("message", "an error without a message")), int(fault.get("grpc_code") or UNKNOWN))
    if fault is not None or status >= 400:
        text = str(document.get("message") or fault or f"HTTP {status}")
        raise EtcdError(text, int(document.get("code") or UNKNOWN))
    result = document.get("result", document)
    if not isinstance(result, dict):
        raise EtcdError("no JSON object", UNKNOWN)
    return result


def encode_base64(data: bytes | str) -> str:
    """Encode a key or value in base64, as etcd's JSON gateway requires."""
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def decode_base64(text: str) -> bytes:
    """Decode a base64 key or value. Raise ValueError if it is invalid."""
    return base64.b64decode(text, validate=True)


def prefix_range_end(prefix: str) -> str:
    """Return the first key after all keys that start with `prefix`, for use as `range_end`."""
    return prefix[:-1] + chr(ord(prefix[-1]) + 1)


DEFAULT_QUOTA_BYTES = 2 << 30
"""etcd's default database quota. It is assumed if the server does not report its own."""

KEY_PREFIX = "/standfast/"
QUERY_TIMEOUT_S = 3.0
MAINTENANCE_TIMEOUT_S = 20.0
MAINTENANCE_HTTP_CHANNEL = "room"
_COMPACTED_ERROR_CODE = 11


class EtcdClientInterface(Protocol):
    """The interface of a client for one etcd server. `EtcdClient` implements it."""

    url: str

    async def call(self, path: str, body: EtcdMessage, deadline_s: float, channel: str = "") -> EtcdMessage:
        """Send one request and return the reply.

        Raise CallTimedOut after the deadline, and DaemonCallFailed or EtcdError on failure.
        """

    async def quota_bytes(self, deadline_s: float) -> int:
        """Return the server's database quota, or 0 if it is unknown. Raises the same errors as `call`."""

    def stream(self, path: str, body: EtcdMessage) -> AsyncIterator[EtcdMessage]:
        """Send a streaming request, and yield its replies until the connection ends.

        Raise DaemonCallFailed or EtcdError on failure.
        """

    def close(self) -> None:
        """Close all connections."""


class EtcdMaintenance:
    """Checks the size of etcd's database, and compacts or defragments it when engine/etcd/etcd_troubles.py asks for that."""

    def __init__(self, endpoints: Sequence[EtcdClientInterface], prefix: str, on_report: Callable[[Report], None]) -> None:
        self._endpoints, self._tell = endpoints, on_report
        self._own = KEY_PREFIX if prefix.startswith(KEY_PREFIX) else f"{prefix}/"
        self._is_checking = False
        self._versions: dict[str, str] = {}  # Keyed by endpoint URL.
        self.room = EtcdSpaceMonitor()

    @property
    def may_have_early_lease_revocation_bug(self) -> bool:
        """Return True if an etcd server may be an old version, in which a former leader can revoke leases before they expire.

        Also return True if no server has reported its version yet. A leader election, which triggers that bug, may be the
        reason why the version query failed.
        """
        if not self._versions:
            return True
        return any(outdated_version_warning(version) for version in self._versions.values())

    async def check_database_space(self, endpoint: EtcdClientInterface, *, is_ours_to_do: bool) -> None:
        """Check how much database space the etcd server `endpoint` has left, and log any problem.

        `is_ours_to_do` is True on the one node that is responsible for etcd's maintenance. That node also compacts and
        defragments the database if it needs that and holds only Standfast's keys.
        """
        if self._is_checking:
            return
        self._is_checking = True
        try:
            report = await self._check_database_space(endpoint, is_ours_to_do=is_ours_to_do)
        except (DaemonCallFailed, CallTimedOut, KeyError, ValueError):
            return  # Log nothing here, because the regular requests already report that etcd is unreachable.
        finally:
            self._is_checking = False
        if report is not None:
            self._tell(report)

    async def _check_database_space(self, endpoint: EtcdClientInterface, *, is_ours_to_do: bool) -> Report | None:
        status = await self._query_database_size(endpoint)
        if is_ours_to_do and await self._has_only_our_keys(endpoint) and await self._reclaim_space(endpoint, status):
            return self.room.on_space_freed(status)
        return self.room.check_space(status)

    async def _reclaim_space(self, endpoint: EtcdClientInterface, status: EtcdDiskUsage) -> bool:
        work = self.room.plan_maintenance(status)
        try:
            if work.compact_at:
                await self._compact(endpoint, work.compact_at)
            if not work.defragments or not await self._defragment():
                return False
            if status.is_full:
                await self._disarm_nospace_alarm(endpoint)
        except EtcdError:
            return False  # etcd rejected the maintenance call. With authentication enabled, such calls require etcd's root role.
        return True

    async def _query_database_size(self, endpoint: EtcdClientInterface) -> EtcdDiskUsage:
        """Return the server's database size and quota. Raise KeyError or ValueError if the reply is malformed."""
        said = await endpoint.call("/v3/maintenance/status", {}, QUERY_TIMEOUT_S, MAINTENANCE_HTTP_CHANNEL)
        version = str(said.get("version", ""))
        if version not in self._versions.values() and (report := outdated_version_warning(version)):
            self._tell(report)
        self._versions[endpoint.url] = version
        return EtcdDiskUsage(
            revision=int(said["header"]["revision"]),
            size_bytes=int(said["dbSize"]),
            used_bytes=int(said.get("dbSizeInUse") or said["dbSize"]),
            quota_bytes=int(said.get("dbSizeQuota") or await endpoint.quota_bytes(QUERY_TIMEOUT_S) or DEFAULT_QUOTA_BYTES),
            is_full=any("NOSPACE" in text for text in said.get("errors", ())),
        )

    async def _has_only_our_keys(self, endpoint: EtcdClientInterface) -> bool:
        """Return True if etcd contains only Standfast's keys. Return False if this user may not list all keys."""
        try:
            everything = {"key": encode_base64("\0"), "range_end": encode_base64("\0"), "count_only": True}
            found = await endpoint.call("/v3/kv/range", everything, QUERY_TIMEOUT_S, MAINTENANCE_HTTP_CHANNEL)
            ours = {"key": encode_base64(self._own), "range_end": encode_base64(prefix_range_end(self._own)), "count_only": True}
            return int(found["count"]) == int(
                (await endpoint.call("/v3/kv/range", ours, QUERY_TIMEOUT_S, MAINTENANCE_HTTP_CHANNEL))["count"]
            )
        except EtcdError:
            return False

    async def _compact(self, endpoint: EtcdClientInterface, revision: int) -> None:
        try:
            await endpoint.call(
                "/v3/kv/compaction",
                {"revision": str(revision), "physical": True},
                MAINTENANCE_TIMEOUT_S,
                MAINTENANCE_HTTP_CHANNEL,
            )
        except EtcdError as refused:
            if refused.code != _COMPACTED_ERROR_CODE:
                raise

    async def _defragment(self) -> bool:
        """Defragment the reachable etcd members one at a time.

        Stop and return False at a member whose database is too large to defragment while the cluster runs.
        """
        for server in self._endpoints:
            try:
                if not (await self._query_database_size(server)).is_quick_to_defragment:
                    return False
                await server.call("/v3/maintenance/defragment", {}, MAINTENANCE_TIMEOUT_S, MAINTENANCE_HTTP_CHANNEL)
            except EtcdError:
                raise
            except (DaemonCallFailed, CallTimedOut):
                continue  # Skip a member that is down.
        return True

    @staticmethod
    async def _disarm_nospace_alarm(endpoint: EtcdClientInterface) -> None:
        alarms = await endpoint.call(
            "/v3/maintenance/alarm", {"action": "GET", "alarm": "NOSPACE"}, QUERY_TIMEOUT_S, MAINTENANCE_HTTP_CHANNEL
        )
        for alarm in alarms.get("alarms", ()):
            end = {"action": "DEACTIVATE", "memberID": alarm["memberID"], "alarm": "NOSPACE"}
            await endpoint.call("/v3/maintenance/alarm", end, QUERY_TIMEOUT_S, MAINTENANCE_HTTP_CHANNEL)
