"""Kills a daemon on a lab host that a test is about to start again."""

from __future__ import annotations

import contextlib
import os
import select
import signal

from standfast.host import system_calls
from standfast.lab.lab_network import Host

EXIT_TIMEOUT_S = 20


def kill_and_wait(host: Host, process_name: str) -> None:
    """Kill the host's processes with this name, and wait until they have released their ports and files.

    kill(2) returns before that, so a daemon that is started at once may fail with "address already in use". The state in /proc
    is no guide either: it shows a zombie as soon as the main thread has exited. A pidfd becomes readable after the last thread.
    """
    with contextlib.ExitStack() as opened:
        pidfds = []
        for pid in host.named(process_name):
            with contextlib.suppress(ProcessLookupError):
                pidfds.append(system_calls.pidfd_open(pid))
                opened.callback(os.close, pidfds[-1])
        host.signal_all(signal.SIGKILL, process_name)
        for pidfd in pidfds:
            has_exited, _, _ = select.select([pidfd], [], [], EXIT_TIMEOUT_S)
            assert has_exited, f"{process_name} on {host.name} has not exited {EXIT_TIMEOUT_S} s after SIGKILL"
