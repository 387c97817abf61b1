"""A blocking client for the child process that sends Standfast's OpenStack API requests (the cloud worker).

Requests are sent in batches. The child process lives for the duration of one command.
"""

from __future__ import annotations

import contextlib
import json
import os
import selectors
import subprocess
import sys
import time
from typing import Any

from standfast.base.report import Refused, error
from standfast.openstack.openstack_effects import (
    DEFAULT_API_CALL_TIMEOUT_MS,
    HttpFault,
    HttpReply,
    HttpRequest,
    encode_worker_request,
    parse_worker_reply,
)

WORKER_STARTUP_MARGIN_S = 5.0
"""Extra time on top of each call's timeout, because the worker must first import the OpenStack libraries."""


class CloudWorker:
    """The child process that sends Standfast's OpenStack API requests.

    This class is not thread-safe. Every batch of requests has a deadline.
    """

    def __init__(self, cloud: str) -> None:
        """Start the child process at once, so that it is ready when the first OpenStack API request is made."""
        self.calls = 0
        self._cloud = cloud
        self._buffer = b""
        self._process = subprocess.Popen(
            [sys.executable, "-m", "standfast.runtime.cloud_worker"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    def ask(self, batch: tuple[HttpRequest, ...], timeout_ms: int = DEFAULT_API_CALL_TIMEOUT_MS) -> tuple[HttpReply, ...]:
        """Send a batch of OpenStack API requests concurrently, and return the replies in the same order.

        An unanswered request gets a timeout reply.
        """
        numbers = range(self.calls + 1, self.calls + 1 + len(batch))
        lines = b"".join(
            encode_worker_request(n, self._cloud, request, timeout_ms) for n, request in zip(numbers, batch, strict=True)
        )
        self.calls += len(batch)
        stdin = self._process.stdin
        assert stdin is not None
        try:
            stdin.write(lines)
            stdin.flush()
        except BrokenPipeError as gone:
            dead = error("shell.cloud", "the process that talks to OpenStack has died", "", "see its message above")
            raise Refused(dead) from gone

        found = self._read_replies(set(numbers), time.monotonic() + timeout_ms / 1000 + WORKER_STARTUP_MARGIN_S)
        late = HttpReply(fault=HttpFault.TIMEOUT, detail=f"no answer within {timeout_ms / 1000:g} s")
        return tuple(found.get(number, late) for number in numbers)

    def _read_replies(self, request_ids: set[int], deadline_s: float) -> dict[int, HttpReply]:
        found: dict[int, HttpReply] = {}
        stdout = self._process.stdout
        assert stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(stdout, selectors.EVENT_READ)
            while request_ids - set(found):
                if not selector.select(max(0.0, deadline_s - time.monotonic())):
                    return found
                data = os.read(stdout.fileno(), 1 << 16)
                if not data:
                    return found
                self._buffer += data
                *lines, self._buffer = self._buffer.split(b"\n")
                for line in lines:
                    given: dict[str, Any] = json.loads(line)
                    found[given["id"]] = parse_worker_reply(given)
        return found

    def close(self) -> None:
        with contextlib.suppress(OSError):
            if self._process.stdin is not None:
                self._process.stdin.close()
        try:
            self._process.wait(2)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        if self._process.stdout is not None:
            self._process.stdout.close()

    def __enter__(self) -> CloudWorker:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
