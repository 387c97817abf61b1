"""Stop Standfast on a lab host, as a service manager would."""

from __future__ import annotations

import signal

from standfast.lab.lab_network import Host, wait_until

STOP_TIMEOUT_S = 60


def stop_nodes(*hosts: Host) -> None:
    """Send SIGTERM to `standfast node` on all `hosts` at once, and wait until it has exited on each.

    `standfast node` must be the last daemon that the test started on each host. It exits only after all its children have.
    Waiting for its name to disappear would return too early, because it renames itself as soon as it begins to stop.
    """
    for host in hosts:
        host.signal_all(signal.SIGTERM, "standfast")
    wait_until("the nodes have stopped", lambda: all(host.daemons[-1].poll() is not None for host in hosts), STOP_TIMEOUT_S)
