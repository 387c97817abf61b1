"""Performs health checks (CheckTcpService): opens a TCP connection and, if a path is configured, sends an HTTP GET request.

TLS certificates are not verified on loopback addresses, because the peer there can only be this host.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import re
import ssl
import string
from collections.abc import Callable
from urllib.parse import quote

import h11

from standfast.agents.check.health_checks import CheckResult, CheckTcpService, TcpCheckTarget
from standfast.runtime.tls_contexts import verifying_tls_context

REPLY_BYTES_MAX = 4096
HEALTHY_HTTP_STATUSES = range(200, 400)


class ServiceHealthChecker:
    """Runs health checks, and reports exactly one result for each CheckTcpService within its timeout."""

    def __init__(self, answered: Callable[[CheckResult], None]) -> None:
        self._answered = answered
        self._tasks: set[asyncio.Task[None]] = set()

    def start_check(self, request: CheckTcpService) -> None:
        task = asyncio.get_running_loop().create_task(self._run_check(request))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _run_check(self, request: CheckTcpService) -> None:
        status = 0
        try:
            async with asyncio.timeout(request.timeout_ms / 1000):
                fault, status = await _check_service(request.service)
        except TimeoutError:
            fault = "no answer in time"
        except (OSError, ValueError) as refused:
            fault = _describe_error(refused)
        self._answered(CheckResult(request.run, not fault, fault, status))


async def _check_service(service: TcpCheckTarget) -> tuple[str, int]:
    """Check the service. Return the problem ("" if it is healthy) and the HTTP status. Raises OSError or ValueError."""
    context = _tls_context(service.host) if service.is_encrypted else None
    reader, writer = await asyncio.open_connection(service.host, service.port, ssl=context, limit=REPLY_BYTES_MAX)
    try:
        if not service.path:
            return "", 0
        connection = h11.Connection(h11.CLIENT)
        writer.write(connection.send(_http_request(service)))
        response = await _read_status_line(reader, connection)
    except h11.ProtocolError:
        return "the answer is not HTTP", 0
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
    status, reason = response.status_code, response.reason.decode(errors="replace")
    return "" if status in HEALTHY_HTTP_STATUSES else f"HTTP {status} {reason}".strip(), status


def _http_request(service: TcpCheckTarget) -> h11.Request:
    host = f"[{service.host}]" if ":" in service.host else service.host
    headers = [(b"Host", f"{host}:{service.port}".encode()), (b"User-Agent", b"standfast"), (b"Connection", b"close")]
    return h11.Request(method="GET", target=quote(service.path, safe=string.punctuation), headers=headers)


async def _read_status_line(reader: asyncio.StreamReader, connection: h11.Connection) -> h11.Response:
    """Return the final response without its headers. Raise h11.ProtocolError if the answer is not HTTP.

    A check is often answered by a shell script with faulty headers, and those must not move a service.
    """
    while True:  # The check's timeout ends this.
        connection.receive_data(await reader.readline() + b"\r\n")
        response = connection.next_event()
        if isinstance(response, h11.Response):
            return response
        if not isinstance(response, h11.InformationalResponse):
            raise h11.RemoteProtocolError("no status line")
        while (await reader.readline()).strip():  # Skip the headers of an interim response, such as 103 Early Hints.
            pass


def _describe_error(fault: OSError | ValueError) -> str:
    """Return the operating system's short message for a failed connection, such as "Connection refused".

    The exception's own text is harder to read: asyncio rewords it, and joins the errors for all addresses of a host name.
    """
    if "Connect call failed" in str(fault) and (number := re.search(r"Errno (\d+)", str(fault))):
        return os.strerror(int(number[1]))
    return (fault.strerror if isinstance(fault, OSError) else "") or str(fault)


def _tls_context(host: str) -> ssl.SSLContext:
    context = verifying_tls_context()
    with contextlib.suppress(ValueError):
        if host == "localhost" or ipaddress.ip_address(host).is_loopback:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
    return context
