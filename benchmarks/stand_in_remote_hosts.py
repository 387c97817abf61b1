"""Simulate many remote hosts in one process, for `./run bench remote`.

Each host has its own address and answers like pacemaker-remoted. No agents run, because the benchmark measures only the load on
the cluster members.

    python -m benchmarks.stand_in_remote_hosts ADDRESS...
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from functools import partial

from tests.sim.world.simulated_remote_host import SimulatedRemoteHost

from standfast.remote.remote_effects import ConnectionClosed, ConnectionDataReceived, ConnectionEvent, ConnectionOpened
from standfast.remote.remote_session import DEFAULT_REMOTE_DAEMON_PORT
from standfast.runtime.remote_daemon_process import ClusterNodeTlsListener, listen
from standfast.runtime.remote_tls import CertificatePaths, read_credentials


def main(argv: list[str]) -> None:
    """Serve until the process is killed."""

    async def serve() -> None:
        loop, proof = asyncio.get_running_loop(), read_credentials()

        def later(delay_us: int, call: Callable[[], None]) -> None:
            loop.call_later(delay_us / 1e6, call)

        hosts = [_StandIn(loop, proof, address, later) for address in argv]
        await asyncio.Event().wait()
        del hosts

    asyncio.run(serve())


class _StandIn:
    """One simulated remote host that listens on its own address."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        proof: bytes | CertificatePaths,
        address: str,
        later: Callable[[int, Callable[[], None]], None],
    ) -> None:
        self._host = SimulatedRemoteHost(later)
        self._listener = ClusterNodeTlsListener(
            loop, listen(address, DEFAULT_REMOTE_DAEMON_PORT), proof, self._heard, lambda report: print(report.as_one_line())
        )

    def _heard(self, event: ConnectionEvent, _: str) -> None:
        match event:
            case ConnectionOpened(line):
                self._host.connect(line, partial(self._send, line))
            case ConnectionDataReceived(line, data):
                self._host.heard(line, data)
            case ConnectionClosed(line):
                self._host.disconnect(line)

    def _send(self, line: int, record: bytes) -> None:
        self._listener.write(line, (record,))


if __name__ == "__main__":
    main(sys.argv[1:])
