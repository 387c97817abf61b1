"""A signal that arrives while the event loop closes prints no traceback."""

from __future__ import annotations

import subprocess
import sys

DAEMON = """
import asyncio, signal
from standfast.runtime.late_signals import run_then_disarm_signals

async def serve():
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, print)
    remove = loop.remove_signal_handler
    loop.remove_signal_handler = lambda number: (signal.raise_signal(number), remove(number))

asyncio.run(run_then_disarm_signals(serve()))
"""


def test_signal_just_before_the_handlers_are_removed_prints_nothing() -> None:
    ended = subprocess.run([sys.executable, "-c", DAEMON], capture_output=True, text=True, check=True)
    assert ended.stderr == ""
