"""Runs blocking calls in a thread that belongs to one caller."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar, TypeVarTuple

from standfast.runtime.local_host import inherit_main_thread_priority

Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")


class DedicatedThread:
    """A thread that runs one caller's blocking calls in order. It starts with the first call.

    `asyncio.to_thread` uses a small pool, which name lookups fill up if an LDAP or DNS server hangs. Work that must go on
    meanwhile needs a thread of its own.
    """

    def __init__(self, name: str) -> None:
        self._executor = ThreadPoolExecutor(1, name, initializer=inherit_main_thread_priority)

    def call(self, function: Callable[[*Arguments], Result], *arguments: *Arguments) -> asyncio.Future[Result]:
        """Queue a call of `function`, and return the future of its result."""
        return asyncio.get_running_loop().run_in_executor(self._executor, function, *arguments)

    def close(self, *, wait: bool) -> None:
        """Accept no more calls. If `wait` is set, block until the queued calls have finished."""
        self._executor.shutdown(wait)
