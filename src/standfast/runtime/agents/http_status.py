"""Sends the GET request of a health check, and reads the status of the answer."""

from __future__ import annotations

import asyncio
import contextlib
import string
from urllib.parse import quote

from standfast.agents.check.health_checks import TcpCheckTarget


async def request_status(service: TcpCheckTarget, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> tuple[int, str]:
    """Return the status code and its reason phrase. The code is 0 if the answer is not HTTP.

    Only the status line is parsed. A check is often answered by a shell script whose faulty headers must not move a service.
    """
    import h11  # Imported late, because it would cost every manager memory.

    host = f"[{service.host}]" if ":" in service.host else service.host
    headers = [(b"Host", f"{host}:{service.port}".encode()), (b"User-Agent", b"standfast"), (b"Connection", b"close")]
    target, connection = quote(service.path, safe=string.punctuation), h11.Connection(h11.CLIENT)
    with contextlib.suppress(h11.ProtocolError):
        writer.write(connection.send(h11.Request(method="GET", target=target, headers=headers)))
        while True:  # The check's timeout ends this.
            connection.receive_data(await reader.readline() + b"\r\n")
            response = connection.next_event()
            if isinstance(response, h11.Response):
                return response.status_code, response.reason.decode(errors="replace")
            if not isinstance(response, h11.InformationalResponse):
                break
            while (await reader.readline()).strip():  # Skip the headers of an interim response, such as 103 Early Hints.
                pass
    return 0, ""
