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

from standfast.agents.ip.ip_effects import KeeperAnswer, KeeperRequest
from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged
from standfast.base.report import Report, notice, warning
from standfast.controller.exchange import connection_exchange
from standfast.controller.exchange.connection_exchange import (
    CONNECTIONS_SENT_TO_PEERS_MAX,
    LIST_UPDATE_INTERVAL_US_MIN,
    TcpConnectionListExchange,
)
from standfast.controller.exchange.served_addresses import ServedAddress, ServedAddressTracker
from standfast.engine.engine_contract import Broadcast, BroadcastDelivered, ClientEvent, ViewInstalled
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.local_host import inherit_main_thread_priority
from standfast.runtime.tickle.open_connections import connection_counters, list_open_connections
from standfast.runtime.tickle.tickle_sender import send_tickles

CONNECTION_SCAN_INTERVAL_S = 1.5
"""How often this node lists the client TCP connections to its failover IPs.

A connection is sent to the other nodes once it has appeared in two lists in a row.
"""
CONNECTION_SCAN_CPU_SHARE_MAX = 0.02
"""The fraction of one CPU that may be spent on listing the TCP connections to failover IPs.

A host with very many connections lists them less often.
"""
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

    It also sends the other nodes the list of connections to this node's failover IPs, so that they can do the same. It learns
    which IPs this node holds from the messages between the manager and the address keeper process.

    All methods run on the manager's event loop.
    """

    def __init__(self, local: NodeId, broadcast: Callable[[Broadcast], None], log: Callable[[Report], None]) -> None:
        self._local = local
        self._broadcast = broadcast
        self._log = log
        self._exchange = TcpConnectionListExchange(local)
        self._served = ServedAddressTracker()
        self._view_seq = 0
        self._send_timer: asyncio.TimerHandle | None = None
        self._tickling: dict[str, asyncio.Task[None]] = {}
        self._scan_thread = DedicatedThread("connections")
        self._last_scan: tuple[object, dict[str, set[bytes]]] = (None, {})
        """The cached result of the last scan for open TCP connections, as (cache key, connections by failover IP).

        The key consists of the failover IPs and the kernel's connection counters. The result is reused while they are unchanged.
        """
        self._reported_codes: set[str] = set()

    def connection_counts_by_address(self) -> dict[str, int]:
        """Return, for each failover IP, how many client TCP connections this node would reset if it took over that IP now."""
        return self._exchange.stored_connection_counts()

    def on_keeper_request(self, request: KeeperRequest) -> None:
        self._on_addresses_changed(self._served.on_ip_operation_request(request))

    def on_keeper_answer(self, answer: KeeperAnswer) -> None:
        if isinstance(answer, NativeOperationDone | NativeResourceStateChanged):
            self._on_addresses_changed(self._served.on_ip_result_or_state_change(answer))

    def on_engine_event(self, event: ClientEvent) -> None:
        match event:
            case ViewInstalled(view=view):
                self._view_seq = view.id.seq
                self._exchange.on_view(view)
            case BroadcastDelivered(sender=sender, payload=payload) if payload.startswith(connection_exchange.MESSAGE_PREFIX):
                with contextlib.suppress(Malformed):
                    self._exchange.on_message(sender, connection_exchange.decode(payload))
                if self._send_timer is None:
                    loop = asyncio.get_running_loop()
                    self._send_timer = loop.call_later(LIST_UPDATE_INTERVAL_US_MIN / US_PER_S, self._on_send_timer)

    async def scan_connections_periodically(self) -> None:
        """List the TCP connections to this node's failover IPs and send them to the other nodes, repeatedly until cancelled."""
        used_s = 0.0
        try:
            while True:
                await asyncio.sleep(max(CONNECTION_SCAN_INTERVAL_S, used_s / CONNECTION_SCAN_CPU_SHARE_MAX))
                used_s = await self._scan_tcp_connections() if self._exchange.ips_to_scan else 0.0
                self._broadcast_connections_if_due()
        finally:
            self._scan_thread.close(wait=False)
            for task in self._tickling.values():
                task.cancel()

    # ---- Sharing ----

    async def _scan_tcp_connections(self) -> float:
        """List the open TCP connections to this node's failover IPs, and return the CPU seconds that this took."""
        ips, counters = frozenset(self._exchange.ips_to_scan), connection_counters()
        last_state, found = self._last_scan
        if counters is not None and (ips, counters) == last_state:
            self._exchange.on_connections_scanned(found)
            return 0.0
        try:
            found, used_s = await self._scan_thread.call(_list_connections_and_measure_cpu, tuple(ips))
        except Exception as fault:
            what = "the TCP connections of the failover IPs cannot be listed"
            why = f"{fault}; after a crash of this node, idle clients will wait for their own timeouts"
            self._report_once(warning("tickle.scan", what, why, "load the kernel module: modprobe tcp_diag"))
            return 0.0
        if sum(map(len, found.values())) > CONNECTIONS_SENT_TO_PEERS_MAX:
            what = f"the failover IPs on this node have more than {CONNECTIONS_SENT_TO_PEERS_MAX} TCP connections"
            self._report_once(notice("tickle.limit", what, "after a crash, the others will wait for their own timeouts"))
        self._last_scan = ((ips, counters), found)
        self._exchange.on_connections_scanned(found)
        return used_s

    def _on_send_timer(self) -> None:
        self._send_timer = None
        self._broadcast_connections_if_due()

    def _broadcast_connections_if_due(self) -> None:
        if (message := self._exchange.take_due_message(time.monotonic_ns() // 1000)) is not None:
            self._broadcast(Broadcast(connection_exchange.encode(message, self._local, self._view_seq)))

    # ---- Tickling ----

    def _on_addresses_changed(self, changes: Sequence[tuple[ServedAddress, bool]]) -> None:
        for address, is_up in changes:
            if (task := self._tickling.pop(address.ip, None)) is not None:
                task.cancel()
            if not is_up:
                self._exchange.on_address_down(address.ip)
            elif dead := self._exchange.on_address_up(address.ip):
                self._tickling[address.ip] = asyncio.create_task(self._send_tickle_acks(address, dead), name="tickle")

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
