"""Asks services whether they answer (AskService): a connection, and where a path is given an HTTP request of one line.

A service of this very host is not asked for its certificate's name: who stands at 127.0.0.1 is this host.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import re
import ssl
from collections.abc import Callable

from standfast.agents.check.health_checks import Answered, AskService, Service

ANSWER_BYTES_MAX = 4096
GOOD = range(200, 400)


class ServiceChecks:
    """Answers each AskService once, within its time."""

    def __init__(self, answered: Callable[[Answered], None]) -> None:
        self._answered = answered
        self._tasks: set[asyncio.Task[None]] = set()

    def ask(self, question: AskService) -> None:
        task = asyncio.get_running_loop().create_task(self._ask(question))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _ask(self, question: AskService) -> None:
        status = 0
        try:
            async with asyncio.timeout(question.timeout_ms / 1000):
                fault, status = await _fault(question.service)
        except TimeoutError:
            fault = "no answer in time"
        except (OSError, ValueError) as refused:
            fault = _in_words(refused)
        self._answered(Answered(question.run, not fault, fault, status))


async def _fault(service: Service) -> tuple[str, int]:
    """What is wrong with a service ("" for nothing), and the status of its HTTP answer. Raises OSError, ValueError."""
    context = _context(service.host) if service.is_encrypted else None
    reader, writer = await asyncio.open_connection(service.host, service.port, ssl=context, limit=ANSWER_BYTES_MAX)
    try:
        if not service.path:
            return "", 0
        host = f"[{service.host}]" if ":" in service.host else service.host
        writer.write(f"GET {service.path} HTTP/1.0\r\nHost: {host}:{service.port}\r\nUser-Agent: standfast\r\n\r\n".encode())
        first = (await reader.readline()).decode(errors="replace").split(maxsplit=2)
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
    if len(first) < 2 or not first[0].startswith("HTTP/") or not first[1].isdecimal():
        return "the answer is not HTTP", 0
    status = int(first[1])
    return "" if status in GOOD else f"HTTP {' '.join(first[1:])}".strip(), status


def _in_words(fault: OSError | ValueError) -> str:
    """The system's words. asyncio has its own for a refused connection, and puts several into one where a name has several
    addresses."""
    if "Connect call failed" in str(fault) and (number := re.search(r"Errno (\d+)", str(fault))):
        return os.strerror(int(number[1]))
    return (fault.strerror if isinstance(fault, OSError) else "") or str(fault)


def _context(host: str) -> ssl.SSLContext:
    context = ssl.create_default_context()
    with contextlib.suppress(ValueError):
        if host == "localhost" or ipaddress.ip_address(host).is_loopback:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
    return context
