"""A small HTTP/1.1 server, built on h11 and asyncio streams. It handles limits, timeouts, headers and forms."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field
from http import HTTPStatus
from urllib.parse import parse_qsl, unquote, urlsplit

import h11

from standfast.base.dataclass import dataclass
from standfast.base.input_limits import format_size

PLAIN_TEXT_CONTENT_TYPE = "text/plain; charset=utf-8"

CONNECTIONS_MAX, PEER_CONNECTIONS_MAX = 128, 64
"""The connection limits: in total, and per client address."""
HEAD_BYTES_MAX, BODY_BYTES_MAX = 16 << 10, 8 << 10
FORM_FIELDS_MAX = 256
"""The form of a resource has one field for each parameter of its agent. Fence agents have up to about 80."""
HEADERS_TOO_LARGE_MESSAGE = f"The URL and the headers are larger than the limit of {format_size(HEAD_BYTES_MAX)}."
FORM_TOO_LARGE_MESSAGE = (
    f"The form is larger than the limit of {format_size(BODY_BYTES_MAX)}. Go back and send less, or use crm configure."
)
TOO_MANY_FIELDS_MESSAGE = f"The form or the URL has more than the limit of {FORM_FIELDS_MAX} fields."
REQUEST_TIMEOUT_S = 20.0
"""The time allowed for a complete request, counted from the connect or from the previous response."""
WRITE_TIMEOUT_S = 20.0
READ_CHUNK_BYTES = 1 << 14

COMMON_RESPONSE_HEADERS = {
    # Allow only same-origin resources, no inline code and no framing (Content Security Policy level 3, section 6).
    "Content-Security-Policy": "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; form-action 'self'; "
    "base-uri 'none'; frame-ancestors 'none'",
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    # Do not use "no-referrer" here, because browsers then submit forms with `Origin: null` (Fetch standard, 3.1).
    # The server would reject such a form as coming from another site.
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


@dataclass(frozen=True, slots=True)
class PageRequest:
    """A parsed HTTP request. `origin` is its Origin header, or ""."""

    method: str
    path: str
    query: Mapping[str, str]
    form: Mapping[str, str]
    cookies: Mapping[str, str]
    host: str
    origin: str

    def is_from_another_site(self) -> bool:
        """Return True for a POST whose Origin header names another site."""
        return self.method == "POST" and self.origin != "" and urlsplit(self.origin).netloc != self.host


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response. `kind` is its content type."""

    status: int
    body: str | bytes = b""
    kind: str = "text/html; charset=utf-8"
    headers: Mapping[str, str] = field(default_factory=dict)


PageRequestHandler = Callable[[PageRequest], Awaitable[Response]]


class RequestLimitExceeded(h11.RemoteProtocolError):
    """Raised if an HTTP request exceeds one of the web server's limits. The message names that limit, for the user."""


class HttpServer:
    """An HTTP server that passes each request to `handle`."""

    def __init__(self, handle: PageRequestHandler) -> None:
        self._handle = handle
        self._open: dict[asyncio.Task[None], str] = {}
        self._server: asyncio.Server | None = None

    async def start(self, host: str, port: int, tls: ssl.SSLContext | None) -> int:
        """Start listening and return the bound port. May raise OSError."""
        handshake_s = REQUEST_TIMEOUT_S if tls else None
        self._server = await asyncio.start_server(
            self._accept, host, port, ssl=tls, ssl_handshake_timeout=handshake_s, limit=READ_CHUNK_BYTES
        )
        return int(self._server.sockets[0].getsockname()[1])

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        for task in list(self._open):
            task.cancel()
        await asyncio.gather(*self._open, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = str(writer.get_extra_info("peername")[0])
        if len(self._open) >= CONNECTIONS_MAX or [*self._open.values()].count(peer) >= PEER_CONNECTIONS_MAX:
            writer.transport.abort()
            return
        task = asyncio.get_running_loop().create_task(self._serve_connection(reader, writer))
        self._open[task] = peer
        task.add_done_callback(self._open.pop)

    async def _serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        try:
            while True:
                try:
                    async with asyncio.timeout(REQUEST_TIMEOUT_S):
                        request = await _read_request(connection, reader)
                except h11.RemoteProtocolError as bad:
                    if connection.our_state in (h11.IDLE, h11.SEND_RESPONSE):
                        refusal = Response(bad.error_status_hint, f"{_rejected_request_text(bad)}\n", PLAIN_TEXT_CONTENT_TYPE)
                        await _send_response(connection, writer, refusal)
                    return
                if request is None:
                    return
                is_foreign = request.is_from_another_site()
                response = (
                    Response(403, "This form is from another site\n", PLAIN_TEXT_CONTENT_TYPE)
                    if is_foreign
                    else await self._handle(request)
                )
                await _send_response(connection, writer, response)
                if connection.our_state is not h11.DONE or connection.their_state is not h11.DONE:
                    return
                connection.start_next_cycle()
        except (OSError, TimeoutError, asyncio.CancelledError):
            pass  # The client disconnected or timed out, or the server is stopping.
        finally:
            writer.close()


def _rejected_request_text(protocol_error: h11.RemoteProtocolError) -> str:
    """Return the explanation for a rejected HTTP request. It names any exceeded limit, and never repeats the client's input."""
    if isinstance(protocol_error, RequestLimitExceeded):
        return str(protocol_error)
    return (
        HEADERS_TOO_LARGE_MESSAGE
        if protocol_error.error_status_hint == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE
        else "Bad request"
    )


async def _read_request(connection: h11.Connection, reader: asyncio.StreamReader) -> PageRequest | None:
    """Read the next request, or return None if the connection is closed. Raise RemoteProtocolError if it is invalid."""
    head: h11.Request | None = None
    body = b""
    while True:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            connection.receive_data(await reader.read(READ_CHUNK_BYTES))
        elif isinstance(event, h11.Request):
            head = event
            if len(head.target) + sum(len(name) + len(value) for name, value in head.headers) > HEAD_BYTES_MAX:
                # h11 checks the size limit only while the request head is incomplete, so check a complete head here.
                raise RequestLimitExceeded(HEADERS_TOO_LARGE_MESSAGE, HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
        elif isinstance(event, h11.Data):
            body += event.data
            if len(body) > BODY_BYTES_MAX:
                raise RequestLimitExceeded(FORM_TOO_LARGE_MESSAGE, HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
        elif isinstance(event, h11.EndOfMessage):
            assert head is not None
            return _parse_request(head, body)
        else:  # the connection is closed
            return None


def _parse_form_fields(encoded: str) -> dict[str, str]:
    if encoded.count("&") >= FORM_FIELDS_MAX:
        raise RequestLimitExceeded(TOO_MANY_FIELDS_MESSAGE)
    return dict(parse_qsl(encoded, keep_blank_values=True))


def _parse_request(head: h11.Request, body: bytes) -> PageRequest:
    headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in head.headers}
    try:
        target = urlsplit(head.target.decode("ascii"))
        query = _parse_form_fields(target.query)
        is_form = headers.get("content-type", "").startswith("application/x-www-form-urlencoded")
        form = _parse_form_fields(body.decode("ascii")) if is_form else {}
    except ValueError as bad:
        raise h11.RemoteProtocolError(str(bad)) from None
    pairs = (pair.strip().partition("=") for pair in headers.get("cookie", "").split(";"))
    cookies = {name: value for name, _, value in pairs}
    method = head.method.decode("ascii")
    return PageRequest(method, unquote(target.path), query, form, cookies, headers.get("host", ""), headers.get("origin", ""))


async def _send_response(connection: h11.Connection, writer: asyncio.StreamWriter, response: Response) -> None:
    body = response.body.encode() if isinstance(response.body, str) else response.body
    headers = {**COMMON_RESPONSE_HEADERS, "Content-Type": response.kind, **response.headers, "Content-Length": str(len(body))}
    events = h11.Response(status_code=response.status, headers=list(headers.items())), h11.Data(data=body), h11.EndOfMessage()
    writer.write(b"".join(connection.send(event) or b"" for event in events))
    async with asyncio.timeout(WRITE_TIMEOUT_S):
        await writer.drain()
