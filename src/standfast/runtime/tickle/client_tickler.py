"""Ends the client TCP connections that a failover leaves dead, so that the clients need not wait for their timeouts.

While this node holds a failover IP, the manager periodically lists the connections to it (a scan) and shares them with the
other members. The node that takes the IP over sends each client a TCP ACK (a tickle), which resets the dead connection.

All of this happens in the manager process, not in the address keeper or the engine. Scans and tickles run in threads, and an
error in them never stops the manager.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
import time
from collections.abc import Callable, Sequence, Set
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from standfast.base.ids import US_PER_S
from standfast.base.report import Report, notice, warning
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.local_host import inherit_main_thread_priority
from standfast.runtime.tickle.open_connections import connection_counters, list_open_connections
from standfast.runtime.tickle.tickle_sender import send_tickles
from standfast.sharing.connection_exchange import (
    CONNECTIONS_SENT_TO_PEERS_MAX,
)
from standfast.sharing.served_addresses import ServedAddress
from standfast.sharing.sharing_effects import (
    ConnectionsScanned,
    ScanConnections,
    TickleConnections,
)

PAUSES_BEFORE_TICKLE_ROUNDS_S = (0.0, 1.0, 4.0, 15.0, 1.0)
"""The pause before each repetition of the tickle ACKs that are sent to all clients after a takeover.

The repetitions make up for lost packets, and for a cloud that is slow to route the failover IP to this node.
The rounds alternate between two orders of sending, so the longest pause is followed by one round in each order.
"""

SENDING_THREADS_MAX = 2
"""The most threads that send tickle ACKs to the clients of a failover IP.

A second thread helps despite the GIL, because most of the time is spent in the kernel.
"""
CONNECTIONS_PER_THREAD_MIN = 500
"""The fewest client connections per thread that sends tickle ACKs.

Fewer connections take only milliseconds, so an extra thread would not help.
"""


class ClientTickler:
    """Resets the dead TCP connections of clients after a failover IP has moved to this node, by sending tickle ACKs.

    It also lists the connections to this node's failover IPs. sharing/shared_connections.py decides when to do either.

    All methods run on the manager's event loop.
    """

    def __init__(self, on_scanned: Callable[[ConnectionsScanned], None], log: Callable[[Report], None]) -> None:
        self._on_scanned = on_scanned
        self._log = log
        self._is_closed = False
        self._scanning: asyncio.Task[None] | None = None
        self._tickling: dict[str, asyncio.Task[None]] = {}
        self._scan_thread = DedicatedThread("connections")
        self._last_scan: tuple[object, dict[str, set[bytes]]] = (None, {})
        """The cached result of the last scan for open TCP connections, as (cache key, connections by failover IP).

        The key consists of the failover IPs and the kernel's connection counters. The result is reused while they are unchanged.
        """
        self._reported_codes: set[str] = set()

    def perform(self, request: ScanConnections | TickleConnections) -> None:
        if self._is_closed:
            return
        if isinstance(request, ScanConnections):
            self._scanning = asyncio.create_task(self._answer_scan(request), name="connections")
            return
        address = request.address
        if (task := self._tickling.pop(address.ip, None)) is not None:
            task.cancel()
        if request.dead:
            self._tickling[address.ip] = asyncio.create_task(self._send_tickle_acks(address, request.dead), name="tickle")

    def close(self) -> None:
        self._is_closed = True
        self._scan_thread.close(wait=False)
        for task in filter(None, (self._scanning, *self._tickling.values())):
            task.cancel()

    # ---- Scanning ----

    async def _answer_scan(self, request: ScanConnections) -> None:
        self._on_scanned(await self._scan_tcp_connections(frozenset(request.ips)))

    async def _scan_tcp_connections(self, ips: frozenset[str]) -> ConnectionsScanned:
        counters = connection_counters()
        last_state, found = self._last_scan
        if counters is not None and (ips, counters) == last_state:
            return ConnectionsScanned(found)
        try:
            found, used_s = await self._scan_thread.call(_list_connections_and_measure_cpu, tuple(ips))
        except Exception as fault:
            what = "the TCP connections of the failover IPs cannot be listed"
            why = f"{fault}; after a crash of this node, idle clients will wait for their own timeouts"
            self._report_once(warning("tickle.scan", what, why, "load the kernel module: modprobe tcp_diag"))
            return ConnectionsScanned(None)
        if sum(map(len, found.values())) > CONNECTIONS_SENT_TO_PEERS_MAX:
            what = f"the failover IPs on this node have more than {CONNECTIONS_SENT_TO_PEERS_MAX} TCP connections"
            self._report_once(notice("tickle.limit", what, "after a crash, the others will wait for their own timeouts"))
        self._last_scan = ((ips, counters), found)
        return ConnectionsScanned(found, int(used_s * US_PER_S))

    # ---- Tickling ----

    async def _send_tickle_acks(self, address: ServedAddress, connections: Set[bytes]) -> None:
        """Send several rounds of tickle ACKs to the clients of `connections` (see PAUSES_BEFORE_TICKLE_ROUNDS_S).

        The task is cancelled if this node gives up the failover IP `address`.
        """
        what = f"ending the clients' TCP connections to the previous holder of {address.ip} ({len(connections)} in all)"
        self._log(notice("tickle.sent", what, where=address.resource))
        loop, cancelled = asyncio.get_running_loop(), threading.Event()
        cpu_sets = split_cpus_among_threads(os.sched_getaffinity(0), len(connections))
        threads = ThreadPoolExecutor(len(cpu_sets), "tickle", initializer=inherit_main_thread_priority)
        listed = list(connections)
        shares = [(cpus, listed[first :: len(cpu_sets)]) for first, cpus in enumerate(cpu_sets)]
        try:
            for round_index, pause_s in enumerate(PAUSES_BEFORE_TICKLE_ROUNDS_S):
                await asyncio.sleep(pause_s)
                # A Linux client ignores a connection's second tickle within half a second, even if its limit on challenge ACKs
                # left the first one unanswered. So the two kinds of tickle take turns at going first.
                for is_fallback in (True, False) if round_index % 2 else (False, True):
                    send = partial(send_tickles, address.ip, address.interface, cancelled=cancelled, is_fallback=is_fallback)
                    await asyncio.gather(
                        *(loop.run_in_executor(threads, _pin_thread_and_send_tickles, send, *share) for share in shares)
                    )
        except Exception as fault:
            what = f"the old TCP connections of {address.ip} cannot be ended"
            why = f"{fault}; idle clients will wait for their own timeouts"
            self._log(warning("tickle.failed", what, why, "the manager needs CAP_NET_RAW and CAP_NET_ADMIN", address.resource))
        finally:
            cancelled.set()
            threads.shutdown(wait=False)

    def _report_once(self, report: Report) -> None:
        if report.code not in self._reported_codes:
            self._reported_codes.add(report.code)
            self._log(report)


def split_cpus_among_threads(cpus: Set[int], connection_count: int) -> list[list[int]]:
    """Divide `cpus` among the threads that send tickle ACKs, and return one list of CPUs per thread.

    Each thread is pinned to its own CPUs. Otherwise the kernel tends to run all new threads on one CPU at first.
    """
    thread_count = max(1, min(SENDING_THREADS_MAX, len(cpus), connection_count // CONNECTIONS_PER_THREAD_MIN))
    return [sorted(cpus)[first::thread_count] for first in range(thread_count)]


def _pin_thread_and_send_tickles(send: Callable[[list[bytes]], None], cpus: list[int], connections: list[bytes]) -> None:
    with contextlib.suppress(OSError):  # Pinning fails if the CPUs are offline or no longer in the manager's cgroup.
        os.sched_setaffinity(0, cpus)
    send(connections)


def _list_connections_and_measure_cpu(ips: Sequence[str]) -> tuple[dict[str, set[bytes]], float]:
    begun_s = time.thread_time()
    return list_open_connections(ips, CONNECTIONS_SENT_TO_PEERS_MAX + 1), time.thread_time() - begun_s
