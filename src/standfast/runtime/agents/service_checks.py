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
from collections.abc import Callable

from standfast.agents.check.health_checks import CheckResult, CheckTcpService, TcpCheckTarget
from standfast.runtime.agents.http_status import request_status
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
        status, reason = await request_status(service, reader, writer)
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
    if not status:
        return "the answer is not HTTP", 0
    return "" if status in HEALTHY_HTTP_STATUSES else f"HTTP {status} {reason}".strip(), status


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
