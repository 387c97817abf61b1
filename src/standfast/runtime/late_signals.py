"""Prevents the traceback that Python prints if a daemon receives a signal while its event loop is closing."""

from __future__ import annotations

import signal
from collections.abc import Awaitable
from typing import TypeVar

Result = TypeVar("Result")


async def run_then_disarm_signals(daemon: Awaitable[Result]) -> Result:
    """Await a daemon's main coroutine, and then stop signals from waking the event loop.

    asyncio closes its wakeup socket before it removes its signal handlers. A signal in between would write to the closed socket.
    """
    try:
        return await daemon
    finally:
        signal.set_wakeup_fd(-1)
