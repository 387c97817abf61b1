"""Reads the cluster's state from the daemons, over the connections of a user who is logged in to the web page."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any, cast

from lxml import etree

from standfast.api.api_protocol import JSON_LINE_BYTES_MAX
from standfast.base.api_message import ApiMessage
from standfast.base.byte_reader import Malformed
from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_TIMEOUT
from standfast.base.ids import US_PER_S
from standfast.base.report import Refused, error
from standfast.base.status_reply import StatusReply
from standfast.client.daemon_connection import refusal
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.fault_reports import absent_node_ids_by_address, faults_of_absent_nodes
from standfast.history.history_entries import Entry, entry_from_json
from standfast.history.repeats import without_covered
from standfast.shell.why_and_what_if import time_formatter
from standfast.web.cluster_view import HISTORY_ENTRIES_MAX, ClusterView, StaleCibStatusError, ViewApiReplies, build_cluster_view
from standfast.web.resource_parameters import ParameterView, parameters_by_primitive

CALL_TIMEOUT_S = 30.0
PENDING_CALLS_MAX = 32

HISTORY_REFETCH_OVERLAP_US = 600 * US_PER_S
"""How far back the web interface looks for event history entries that arrive late, as they do after a network partition.

An entry that arrives later than this appears only after the user logs in again.
"""
PROBATION_COUNTDOWN_STEP_MS = 5000
"""Countdowns on the web page are displayed in steps of this many milliseconds."""


class UserConnection:
    """The web server's connection to a cluster daemon on behalf of one logged-in user. It supports concurrent requests.

    The user opened the socket and passed it to the web server. The daemon identifies the opener by SO_PEERCRED (unix(7)), so
    every request has that user's permissions. `ended` is set on disconnect.
    """

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self._numbers = count(1)
        self._calls: dict[int, asyncio.Future[ApiMessage]] = {}
        self._followers: dict[int, Callable[[ApiMessage], None]] = {}
        self.ended = asyncio.Event()
        self._reading = asyncio.get_running_loop().create_task(self._read_replies(reader))

    @classmethod
    async def from_socket(cls, connection: socket.socket) -> UserConnection:
        return cls(*await asyncio.open_unix_connection(sock=connection, limit=JSON_LINE_BYTES_MAX))

    async def call(self, verb: str, **arguments: Any) -> ApiMessage:
        """Send a request and return its reply. Raise Refused with the daemon's errors, or on a timeout."""
        number, answered = self._send_request(verb, arguments)
        within_s = CALL_TIMEOUT_S + arguments.get("timeout_s", 0)  # A request to wait says itself how long it may take.
        try:
            async with asyncio.timeout(within_s):
                return await answered
        except TimeoutError:
            what = f"no answer to {verb} within {within_s:g} s"
            why = "the daemon is busy or hung; whether the request took effect is unknown"
            raise Refused(error("web.timeout", what, why, "check before you repeat it"), exit_code=EXIT_TIMEOUT) from None
        finally:
            self._calls.pop(number, None)

    async def subscribe(self, verb: str, on_event: Callable[[ApiMessage], None]) -> None:
        """Subscribe to the daemon's events, and call `on_event` for each one. Raise Refused if the daemon refuses.

        When the connection closes, `on_event` is called a last time with {"kind": "ended"}.
        """
        number, answered = self._send_request(verb, {})
        self._followers[number] = on_event
        try:
            await answered
        except Refused:
            # The subscription may be gone already, because a disconnect removes all subscriptions.
            self._followers.pop(number, None)
            raise

    def close(self) -> None:
        self._reading.cancel()
        self._handle_disconnect()

    def _send_request(self, verb: str, arguments: ApiMessage) -> tuple[int, asyncio.Future[ApiMessage]]:
        if self.ended.is_set():
            raise _disconnected_error()
        if len(self._calls) >= PENDING_CALLS_MAX:
            raise Refused(error("web.busy", f"{PENDING_CALLS_MAX} requests are already waiting", "", "try again in a moment"))
        number = next(self._numbers)
        answered = self._calls[number] = asyncio.get_running_loop().create_future()
        self._writer.write(json.dumps({"id": number, "verb": verb, **arguments}).encode() + b"\n")
        return number, answered

    async def _read_replies(self, reader: asyncio.StreamReader) -> None:
        try:
            while line := await reader.readline():
                self._on_reply(json.loads(line))
        except (OSError, ValueError):
            pass  # The connection broke in the middle of a line.
        self._handle_disconnect()

    def _on_reply(self, reply: ApiMessage) -> None:
        number = reply.get("id")
        answered = self._calls.pop(number, None) if isinstance(number, int) else None
        if answered is not None and not answered.done():
            if reply.get("ok"):
                answered.set_result(reply)
            else:
                answered.set_exception(refusal(reply))
        elif isinstance(number, int) and number in self._followers and "event" in reply:
            self._followers[number](reply["event"])

    def _handle_disconnect(self) -> None:
        self.ended.set()
        self._writer.close()
        for answered in self._calls.values():
            if not answered.done():
                answered.set_exception(_disconnected_error())
        self._calls.clear()
        for happened in self._followers.values():
            happened({"kind": "ended"})
        self._followers.clear()


class BlockingUserConnection:
    """Lets the web server run `crm` commands in a worker thread, by offering blocking calls on top of a UserConnection.

    Changes to the cluster are recorded under the name of the logged-in user.
    """

    def __init__(self, connection: UserConnection, loop: asyncio.AbstractEventLoop, user: str) -> None:
        self._connection = connection
        self._loop = loop
        self._author = {"user": user, "client": "standfast-web"}

    def call(self, verb: str, **arguments: Any) -> ApiMessage:
        """Send a request and block until its reply arrives. May raise Refused."""
        if verb in ("cib.apply", "resource.cleanup"):
            arguments |= self._author
        return asyncio.run_coroutine_threadsafe(self._connection.call(verb, **arguments), self._loop).result()

    def stream(self, verb: str, **arguments: Any) -> Iterator[ApiMessage]:
        """Send a request and yield its single reply. No command of the web interface subscribes to a stream of events."""
        yield self.call(verb, **arguments)

    def close(self) -> None:
        """Do nothing. The underlying connection must stay open for as long as the user is logged in."""


def _disconnected_error() -> Refused:
    what = "the cluster's manager on this node has stopped or restarted"
    remedy = "log in again: crm web open, on a node where the cluster runs"
    return Refused(error("web.hung-up", what, "", remedy), exit_code=EXIT_DISCONNECTED)


class ClusterReader:
    """Fetches and caches the cluster data that the web interface shows.

    `engine`, the connection to Standfast's membership engine, is None if Corosync or etcd provides the membership.
    """

    def __init__(self, manager: UserConnection, engine: UserConnection | None) -> None:
        self.manager = manager
        self._engine = engine
        self._entries: dict[tuple[str, int], Entry] = {}
        self._may_read_record = True
        self._cib: tuple[str, etree._Element] | None = None
        self._now_s = 0
        self.is_complete = True
        """False while history entries from other nodes are still being fetched, as after a partition."""
        self.cluster = ""
        """The cluster's name, or "" until the cluster state has been fetched for the first time."""
        self.links: tuple[object, ...] = ()
        """The engine's fingerprint at the time of the last view."""

    async def view(self, *, is_failing_over: bool = False) -> ClusterView:
        """Query the daemons and return the cluster state that the web interface shows. May raise Refused."""
        reply, entries, engine = await asyncio.gather(self.manager.call("status"), self.entries(), self.engine_status())
        status = cast(StatusReply, reply)
        self._now_s = int(status["now_s"])
        self.links = engine_state_fingerprint(engine)
        cib, is_stale = await self._cached_or_fetched_cib(str(status["version"]))
        record = entries if self._may_read_record else None
        try:
            view = await self._build_view(ViewApiReplies(status, cib, engine, record, is_stale), is_failing_over)
        except StaleCibStatusError:
            view = await self._build_view(ViewApiReplies(status, await self._fetch_cib(), engine, record), is_failing_over)
        self.cluster = view.cluster
        return view

    def resource_parameters(self, resource: str) -> dict[str, list[ParameterView]]:
        """Return the parameters of each of the resource's primitives, with secrets masked, from the most recently fetched CIB."""
        return parameters_by_primitive(self._cib[1], resource) if self._cib is not None else {}

    async def _build_view(self, sources: ViewApiReplies, is_failing_over: bool) -> ClusterView:
        try:
            # A large cluster takes seconds, and browsers take a server that does not answer for that long as gone.
            return await asyncio.to_thread(build_cluster_view, sources, self.format_timestamp, is_failing_over=is_failing_over)
        except Malformed as bad:
            what = "the manager's answer cannot be parsed"
            remedy = "standfast-web may be from another release: systemctl restart standfast-web"
            raise Refused(error("web.status", what, str(bad), remedy)) from bad

    def format_timestamp(self, at_us: int) -> str:
        """Format a timestamp for display, omitting the date for today."""
        return time_formatter(self._now_s)(at_us // US_PER_S)

    async def entries(self) -> tuple[Entry, ...]:
        """Return the history entries, oldest first, or none if the user may not read them."""
        if not self._may_read_record:
            return ()
        since_us = (
            max((entry.at_us for entry in self._entries.values()), default=HISTORY_REFETCH_OVERLAP_US)
            - HISTORY_REFETCH_OVERLAP_US
        )
        try:
            reply = await self.manager.call("history", since_us=since_us, limit=HISTORY_ENTRIES_MAX)
        except Refused as refused:
            if self.manager.ended.is_set():
                raise
            self._may_read_record = refused.exit_code != 4
            return ()

        self.is_complete = not reply.get("on_their_way")
        for data in reply["entries"]:
            try:
                entry = entry_from_json(data)
            except Malformed:
                continue  # Skip an invalid entry and keep the others.
            self._entries[entry.node, entry.number] = entry

        found = without_covered(sorted(self._entries.values(), key=lambda entry: (entry.at_us, entry.number)))[
            -HISTORY_ENTRIES_MAX:
        ]
        self._entries = {(entry.node, entry.number): entry for entry in found}
        return tuple(found)

    async def engine_status(self) -> ApiMessage | None:
        """Return the cluster engine's status, or None if it is unavailable."""
        if self._engine is None:
            return None
        try:
            status: ApiMessage = (await self._engine.call("engine.status"))["status"]
        except Refused:
            return None
        if status.get("port") and (hosts := absent_node_ids_by_address(EngineFacts.from_json(status))):
            # A manager of an older release does not know this request and refuses it.
            with contextlib.suppress(Refused):
                status["wire"] = (await self.manager.call("network.look", hosts=[*hosts], port=status["port"]))["wire"]
        return status

    async def _cached_or_fetched_cib(self, version: str) -> tuple[etree._Element, bool]:
        """Return a CIB whose configuration matches the CIB version `version`, from the cache if possible.

        Also return whether the status section of that CIB is outdated.
        """
        # Compare only the first two parts of the CIB version (admin_epoch and epoch), which count configuration changes.
        if self._cib is None or self._cib[0].split(".")[:2] != version.split(".")[:2]:
            return await self._fetch_cib(), False
        return self._cib[1], self._cib[0] != version

    async def _fetch_cib(self) -> etree._Element:
        reply = await self.manager.call("cib.query")
        parser = etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True)
        self._cib = str(reply["version"]), etree.fromstring(str(reply["xml"]).encode(), parser)
        return self._cib[1]


def engine_state_fingerprint(engine: ApiMessage | None) -> tuple[object, ...]:
    """Return a value that changes when the membership engine's status changes in a way that the web page shows.

    The engine sends no event for these changes, so the caller polls and compares the values. They cover the link states, the
    absent nodes, and the time until each flapping node may rejoin.
    """
    known = EngineFacts.from_json(engine)
    links = [(peer.node, peer.probation_ms // PROBATION_COUNTDOWN_STEP_MS, *peer.links) for peer in known.peers]
    return (*links, *(fault.code for fault in faults_of_absent_nodes(known).values()), *(known.traffic or ()))
