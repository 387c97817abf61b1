"""The manager's connection to Corosync. It performs the effects of engine/corosync/corosync_engine.py through the C libraries.

Calls that may block have deadlines, and multicasts keep their order. A dead daemon shows up as an error, or as a descriptor
that stays readable without delivering events. All state from that connection is then discarded, and the manager reconnects.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from standfast.base.effects import TimerFired
from standfast.base.ids import NodeId
from standfast.base.report import Report, error, notice, warning
from standfast.engine.corosync.corosync_effects import (
    CPG_REJOIN_DELAY_MS,
    CorosyncEffect,
    CorosyncInput,
    LeaveGroup,
    QueryRingStats,
    QuorumReported,
    RejoinGroup,
    RingStatsReported,
    SendFrameToGroup,
    derive_corosync_engine_timeouts,
)
from standfast.engine.corosync.corosync_engine import CorosyncEngine
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.engine_contract import ClientRequest, EngineStatus, NetworkFault
from standfast.engine.engine_effects import Requested
from standfast.runtime.call_with_deadline import BlockingCallRunner, CallTimedOut, DaemonCallFailed
from standfast.runtime.manager.cluster_layer_connection import ConfiguredNodes, DisconnectCallback, EventCallback
from standfast.runtime.other_engines.corosync_lib import Connection, CorosyncLibraries
from standfast.runtime.other_engines.provider_connection import EngineSocketServer, ExternalEngineConnection, now_us

CONNECT_TIMEOUT_S = 10.0
LIBRARY_CALL_TIMEOUT_S = 2.0
LEAVE_TIMEOUT_S = 2.0
RECONNECT_INTERVAL_S = 0.25
EXIT_AFTER_SHUTDOWN_REQUEST_S_MAX = 5.0
"""If Corosync exits this soon after a shutdown request, the exit counts as a forced shutdown rather than a crash."""
MULTICAST_RETRY_INTERVAL_S = 0.002
PID_FILE = Path("/run/corosync.pid")
"""Corosync deletes this file when it is stopped, and leaves it behind when it crashes."""
PID_FILE_POLL_INTERVAL_MS = 50
SPURIOUS_WAKEUPS_MAX = 200


class CorosyncConnection(ExternalEngineConnection[CorosyncInput, CorosyncEffect]):
    """Connects the manager to Corosync. Each connection to the daemon gets a new CorosyncEngine."""

    tells_along = True
    _engine: CorosyncEngine | None

    def __init__(
        self,
        nodes: ConfiguredNodes,
        lease_ms: int | None,
        state_dir: Path,
        tools: EngineSocketServer,
        on_report: Callable[[Report], None],
    ) -> None:
        """Load Corosync's libraries. Raise Refused if a library is missing or the state folder is damaged.

        `lease_ms` is how long one confirmation of this node's membership stays valid, or None if that is not configured.
        """
        self._libraries = CorosyncLibraries()
        super().__init__(nodes, state_dir, tools, on_report)
        self._lease_ms = lease_ms
        self._blocking_calls = BlockingCallRunner("corosync")
        self._connection: Connection | None = None
        self._pending_multicasts: deque[bytes] = deque()
        self._cast_timer: asyncio.TimerHandle | None = None
        self._quorum_wanted: tuple[tuple[int, int], bool] | None = None
        self._asking: asyncio.Task[None] | None = None
        self._looking: asyncio.Task[None] | None = None
        self._empty_wakes = 0
        self._lease_s = self._search_s = 0.0
        self._shutdown_asked_s = -EXIT_AFTER_SHUTDOWN_REQUEST_S_MAX
        self._is_rejoining = False
        self._has_seen_pid_file = False
        self._outage: Report | None = None

    async def serve(self, said: EventCallback, lost: DisconnectCallback) -> None:
        self._said = said
        await self._tools.start(self)
        connection = await self._connect()
        while True:
            self._ended = asyncio.get_running_loop().create_future()
            reason = self._start_using_connection(connection) or await self._ended
            self._stop_using_connection()
            lost(reason)
            if self._leaving is not None:
                return
            # Closing and connecting may each take seconds, and the other nodes do not wait that long for a stopped Corosync.
            watching = asyncio.create_task(self._report_if_stopped_on_purpose(lost))
            try:
                await self._close_connection(connection)
                await asyncio.sleep(CPG_REJOIN_DELAY_MS / 1000)
                connection = await self._connect()
            finally:
                watching.cancel()

    async def _connect(self) -> Connection:
        """Wait until Corosync accepts a connection, and return it."""
        while True:
            connection = Connection(self._libraries)
            try:
                await self._blocking_calls.call(
                    partial(connection.open, time.monotonic() + CONNECT_TIMEOUT_S), CONNECT_TIMEOUT_S + 1
                )
            except (DaemonCallFailed, CallTimedOut) as fault:
                connection.is_late = True
                self._is_rejoining = False
                report = warning("corosync.waiting", "waiting for Corosync", str(fault), "start it: systemctl start corosync")
                if report != self._outage:
                    self._outage = report
                    self._tell(report)
                await asyncio.sleep(RECONNECT_INTERVAL_S)
            else:
                self._outage = None
                return connection

    async def _report_if_stopped_on_purpose(self, on_disconnect: DisconnectCallback) -> None:
        """Call `on_disconnect` as soon as what looked like a crash of Corosync turns out to be a deliberate stop.

        When a signal stops Corosync, its clients get no notice. But Corosync then deletes its PID file, which a crash leaves
        behind. A stopped Corosync has also told the other nodes, which take over at once. So this node must stop counting
        itself as a member.
        """
        while self._has_seen_pid_file:
            await asyncio.sleep(PID_FILE_POLL_INTERVAL_MS / 1000)
            if not PID_FILE.exists():  # noqa: ASYNC240  # /run is in memory.
                self._has_seen_pid_file = False
                self.was_stopped = True
                on_disconnect("Corosync was stopped")

    def say(self, request: ClientRequest) -> None:
        if self._connection is not None:
            super().say(request)

    @property
    def is_connected(self) -> bool:
        return self._connection is not None or self._is_rejoining

    async def close(self) -> None:
        if self._leaving is not None:
            with contextlib.suppress(CallTimedOut, DaemonCallFailed, asyncio.CancelledError):
                await self._leaving
        elif (connection := self._connection) is not None:
            self._stop_using_connection()
            await self._close_connection(connection)
        await self._tools.stop()

    # ---- the connection ---------------------------------------------------------------------------------------------

    def _start_using_connection(self, connection: Connection) -> str:
        """Start using a new connection. Return "" on success, or the reason why it is unusable."""
        if connection.node != self._nodes.local:
            what = f"Corosync says that this is node {connection.node}, corosync.conf says {self._nodes.local}"
            why = "the daemon runs with another file, or with an older one"
            self._tell(error("corosync.another-node", what, why, "make the nodelist the same on all nodes and restart corosync"))
            return "another node id"

        times = derive_corosync_engine_timeouts(
            connection.token_ms, connection.consensus_ms, self._lease_ms, EngineTimeouts().lease_ms
        )
        lease_ms = times.lease_ms
        self._has_seen_pid_file = PID_FILE.exists()
        self.was_stopped = False
        self._lease_s = lease_ms / 1000
        self._search_s = (connection.token_ms + connection.consensus_ms) * 0.9 / 1000
        self._engine = CorosyncEngine(
            (connection.node, os.getpid()), self._nodes.votes, times, self.read_view_number_file(), self._nodes.names
        )
        self._connection, self._is_rejoining = connection, False
        self._empty_wakes = 0
        what = f"connected to Corosync as node {connection.node}"
        why = f"token {connection.token_ms} ms, consensus {connection.consensus_ms} ms; a confirmation is good for {lease_ms} ms"
        self._tell(notice("corosync.connected", what, why))
        if not connection.has_provider:
            remedy = "add provider: corosync_votequorum to quorum { } on all nodes and restart corosync"
            self._tell(warning("corosync.no-quorum", "Corosync counts no votes: no view is quorate", "", remedy))

        loop = asyncio.get_running_loop()
        for fd, ready in zip(
            connection.event_file_descriptors(),
            (self._read_cpg_events, self._read_quorum, self._read_shutdown_request),
            strict=True,
        ):
            loop.add_reader(fd, self._on_readable, ready)
        return ""

    def _stop_using_connection(self) -> None:
        connection, self._connection, self._engine = self._connection, None, None
        self._timer.disarm()
        if self._cast_timer is not None:
            self._cast_timer.cancel()
            self._cast_timer = None
        self._pending_multicasts.clear()
        self._quorum_wanted = None
        if connection is not None:
            with contextlib.suppress(DaemonCallFailed):
                for fd in connection.event_file_descriptors():
                    asyncio.get_running_loop().remove_reader(fd)

    async def _close_connection(self, connection: Connection) -> None:
        """Close the connection, unless a blocked library call is still using it."""
        with contextlib.suppress(CallTimedOut):
            await self._blocking_calls.call(connection.close, LIBRARY_CALL_TIMEOUT_S)

    def _mark_session_lost(self, reason: str | Exception, *, keeps_place: bool = True) -> None:
        """End the connection to Corosync, and record how long the other nodes will still count this node as a member.

        - If Corosync crashed, the other nodes notice only after the token and consensus timeouts.
        - If Corosync was shut down, or if `keeps_place` is False, the other nodes drop this node at once.
        - If Corosync hangs, this node can rely on being a member only until its last membership confirmation expires.
        """
        if self._ended is None or self._ended.done():
            return
        now_s = asyncio.get_running_loop().time()
        if not keeps_place or now_s - self._shutdown_asked_s < EXIT_AFTER_SHUTDOWN_REQUEST_S_MAX:
            self.keeps_place_until_s = (now_s, 0)
        elif isinstance(reason, DaemonCallFailed):
            self.keeps_place_until_s = (now_s + self._lease_s, now_s + self._search_s)
        else:
            self.keeps_place_until_s = (self._engine.confirmed_until_us / 1e6 if self._engine is not None else now_s, 0)
        self._ended.set_result(str(reason))

    # ---- events -----------------------------------------------------------------------------------------------------

    def _on_readable(self, read_events: Callable[[Connection], None]) -> None:
        try:
            if self._connection is not None:
                read_events(self._connection)
        except DaemonCallFailed as fault:
            self._mark_session_lost(fault)

    def _read_cpg_events(self, connection: Connection) -> None:
        events = connection.dispatch_cpg_events()
        # Count consecutive wakeups without events, because they are the only sign that Corosync has died.
        # Corosync's library keeps reporting success in that case, and its descriptor stays readable.
        self._empty_wakes = 0 if events else self._empty_wakes + 1
        if self._empty_wakes > SPURIOUS_WAKEUPS_MAX:
            self._mark_session_lost("its connection has gone silent")
            return
        for event in events:
            self._step(event)

    def _read_quorum(self, connection: Connection) -> None:
        said = connection.quorum_dispatch()
        if said:
            self._quorum_wanted = said[-1]
            ring, quorate = said[-1]
            if not quorate:  # Report a loss of quorum at once, before the vote counts are known.
                self._step(QuorumReported(ring, quorate, 0, 0, 0, has_provider=connection.has_provider))
            if self._asking is None or self._asking.done():
                self._asking = asyncio.create_task(self._fetch_vote_counts())

    async def _fetch_vote_counts(self) -> None:
        """Fetch the vote counts for the latest ring. If quorum changes during the call, discard the result and ask again."""
        while (wanted := self._quorum_wanted) is not None and (connection := self._connection) is not None:
            ring, quorate = wanted
            try:
                said = await self._blocking_calls.call(
                    partial(connection.quorum_state, ring, quorate=quorate), LIBRARY_CALL_TIMEOUT_S
                )
            except (DaemonCallFailed, CallTimedOut) as fault:
                self._mark_session_lost(fault)
                return
            if self._connection is not connection:
                return
            if self._quorum_wanted == wanted:
                self._quorum_wanted = None
                self._step(said)

    async def _read_ring_counters(self) -> None:
        connection, asked_us = self._connection, now_us()
        if connection is None:
            return
        counts = None
        with contextlib.suppress(DaemonCallFailed, CallTimedOut):
            counts = await self._blocking_calls.call(connection.ring_and_token_counts, LIBRARY_CALL_TIMEOUT_S)
        if self._connection is connection:
            self._step(RingStatsReported(asked_us, counts))

    def _read_shutdown_request(self, connection: Connection) -> None:
        asked = connection.dispatch_shutdown_request()
        if asked:
            self._shutdown_asked_s = asyncio.get_running_loop().time()
            what = "Corosync was asked to shut down, which is refused: this node's manager runs on it"
            self._tell(warning("corosync.shutdown-refused", what, "", "stop standfast first"))
            self._tools.run_in_background(self._refuse_shutdown(connection))

    async def _refuse_shutdown(self, connection: Connection) -> None:
        with contextlib.suppress(DaemonCallFailed, CallTimedOut):
            await self._blocking_calls.call(lambda: connection.reply_to_shutdown_request(may=False), LIBRARY_CALL_TIMEOUT_S)

    def _step(self, event: CorosyncInput | Requested | TimerFired) -> None:
        super()._step(event)
        if not self._is_stepping:
            self._multicast_queued_messages()

    def _perform(self, effect: CorosyncEffect) -> None:
        match effect:
            case SendFrameToGroup(data):
                self._pending_multicasts.append(data)
            case QueryRingStats():
                self._looking = asyncio.create_task(self._read_ring_counters())
            case LeaveGroup():
                self._leave_group()
            case RejoinGroup():
                self._engine = None
                self._is_rejoining = True  # Corosync is still running, so this manager can join again.
                self._mark_session_lost("the others continued without this manager", keeps_place=False)

    def _multicast_queued_messages(self) -> None:
        """Multicast the queued messages in order. If the daemon applies flow control, retry shortly."""
        if self._cast_timer is not None or self._connection is None:
            return
        while self._pending_multicasts:
            try:
                if not self._connection.multicast(self._pending_multicasts[0]):
                    self._cast_timer = asyncio.get_running_loop().call_later(
                        MULTICAST_RETRY_INTERVAL_S, self._retry_queued_multicasts
                    )
                    return
            except DaemonCallFailed as fault:
                self._mark_session_lost(fault)
                return
            self._pending_multicasts.popleft()

    def _retry_queued_multicasts(self) -> None:
        self._cast_timer = None
        self._multicast_queued_messages()

    def _leave_group(self) -> None:
        connection, self._connection = self._connection, None
        if connection is None:
            return
        for fd in connection.event_file_descriptors():
            asyncio.get_running_loop().remove_reader(fd)
        self._leaving = asyncio.create_task(self._blocking_calls.call(connection.leave, LEAVE_TIMEOUT_S))
        self._leaving.add_done_callback(lambda _: self._mark_session_lost("this node has left"))

    # ---- the tools' side (provider_connection.py) ------------------------------------------------------------------------

    async def status(self) -> EngineStatus:
        engine, connection = self._engine, self._connection
        fault = self._outage if engine is None else engine.lack.report
        faults = () if fault is None else (NetworkFault.from_corosync_or_etcd_report(fault),)
        if connection is None:
            return self._nodes.status(None, None, {}, (), {}, faults=faults)

        def ask() -> tuple[Mapping[NodeId, int], tuple[tuple[str, str, str], ...]]:
            return {node: connection.votes_of(node) for node in self._nodes.votes}, tuple(connection.read_all_cmap_values())

        try:
            votes, cmap = await self._blocking_calls.call(ask, LIBRARY_CALL_TIMEOUT_S)
        except DaemonCallFailed:
            votes, cmap = {}, ()
        joined = {key.split(".")[2] for key, _, value in cmap if key.startswith("runtime.members.") and value == "joined"}
        reachable = {node: str(node) in joined for node in self._nodes.votes}
        view, quorum = (None, None) if engine is None else (engine.view, engine.quorum)
        signs = {} if engine is None else engine.last_heard.lost_node_ages_ms(now_us())
        return self._nodes.status(view, quorum, reachable, cmap, votes, signs, faults)

    async def apply_operator_command(self, verb: str, node: NodeId, value: int) -> None:
        connection = self._require_connection()
        # This node's manager depends on Corosync, so refuse to shut Corosync down unless --force set `value`.
        # The check is needed here, because the manager gets no veto over a shutdown that it requests itself.
        if verb == "leave" and not value:
            raise DaemonCallFailed("this node's manager runs on it: stop standfast first, or --force")
        await self._blocking_calls.call(lambda: connection.run_operator_command(verb, node, value), LIBRARY_CALL_TIMEOUT_S)

    async def reload(self) -> list[Report]:
        """Make Corosync reload its configuration on all nodes."""
        connection = self._require_connection()
        await self._blocking_calls.call(connection.reload, LIBRARY_CALL_TIMEOUT_S)
        return [notice("corosync.reloaded", "the daemons on all nodes have reloaded corosync.conf")]

    def _require_connection(self) -> Connection:
        if self._connection is None:
            raise DaemonCallFailed("there is no connection to Corosync")
        return self._connection
