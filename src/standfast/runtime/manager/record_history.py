"""Records this node's event history, shares it with the other members, and passes events on to alert_delivery.py.

The package history/ decides what is recorded. Its input is the same stream of events that tools can subscribe to.

Recording never delays a failover: it begins after the manager has acted on an event, and the writes run later in a thread. An
error here loses history entries but never stops the manager.
"""

from __future__ import annotations

import asyncio
import pwd
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from standfast import __version__
from standfast.api import permissions
from standfast.base.byte_reader import Malformed
from standfast.base.exit_codes import EXIT_INSUFFICIENT_PRIVILEGES
from standfast.base.operations import AgentExited, RunAgent, RunId
from standfast.base.report import LogReport, Refused, Report, error, warning
from standfast.base.secret_values import masked_text
from standfast.cib import access_control_lists
from standfast.cib.access_control_lists import is_restricted_by_acls
from standfast.client.daemon_connection import Connection
from standfast.controller.node_effects import (
    ClientId,
    ClientRequested,
    EngineEvent,
    ExitManager,
    NodeEffect,
    NodeInput,
    ReplyToClient,
)
from standfast.engine.engine_contract import Broadcast, BroadcastDelivered, ViewInstalled
from standfast.executor.agent_metadata import printable_line
from standfast.history import entry_exchange
from standfast.history.history_entries import (
    ENTRIES_MAX,
    Entry,
    EntryRow,
    NodeLossTimestamps,
    entry_from_row,
    entry_to_row,
    summarize_cib_change,
    truncate_for_entry,
)
from standfast.history.history_observer import HistoryObserver, PendingHistoryEntry, ResourceFacts, ResourceFactsIndex
from standfast.processes.manager import ManagerEventRouter
from standfast.runtime.api_server import Caller, Json, failure, success
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.manager.alert_delivery import AlertAgentRunner

if TYPE_CHECKING:
    pass


RECORDER_API_CONNECTION_ID = 0
"""The id of the API connection on which the history recorder subscribes to the manager's events. Tools get ids from 1 up."""
FLUSH_DELAY_S = 0.5
ENTRY_EXCHANGE_INTERVAL_S = 1.0
QUEUED_ENTRIES_MAX = 1000
TRACKED_AGENT_RUNS_MAX = 1000
DEFAULT_QUERY_ENTRY_LIMIT = 1000
NON_FAILURE_EXIT_CODES = (3, 7, 8, 190, 191)
"""The exit codes of a monitor that report a state instead of a failure. Most probes return one of these codes.

They mean not running (7, or 3 from an init script), promoted (8) and degraded (190 and 191).
"""
DRILL_RESULT_FIELDS = (
    *("drill", "service", "with", "from", "to", "arrived", "took_ms", "probes"),
    *("result", "reason", "began_s", "ended_s", "seen_from", "moved", "longest_ms", "away", "left_out"),
)
RECORDED_COMMAND_TEXT_BY_VERB = {
    "fence": "fence the node",
    "fence.confirm": "confirm that the node is down",
    "node.forget": "remove the node",
    "node.shutdown": "stop the cluster on this node",
    "resource.cleanup": "forget failures and history",
}


class HistoryRecorder:
    """Records the manager's events in this node's history database.

    Its methods run on the manager's event loop, except for the database access, which runs in a thread.
    """

    def __init__(
        self,
        node: ManagerEventRouter,
        folders: tuple[Path, Path],
        broadcast: Callable[[Broadcast], None],
        on_report: Callable[[Report], None],
    ) -> None:
        """Set up the recorder. `folders` is (state folder, socket folder), and `broadcast` sends a message to all members."""
        self._controller = node.controller
        self._state_dir, self._run_dir = folders
        self._broadcast = broadcast
        self._tell = on_report
        self._facts: tuple[object, ResourceFactsIndex] | None = None
        self._observer = HistoryObserver(node.controller.identity.name)
        commands = f"{Path(sys.argv[0]).resolve().parent}:/usr/sbin:/usr/bin:/sbin:/bin"
        environment = {"PATH": commands, "LC_ALL": "C.UTF-8", "STANDFAST_RUN_DIR": str(folders[1])}
        self._alerts = AlertAgentRunner(node.controller.identity.name, environment, on_report)
        self._exchange: entry_exchange.HistoryReplicator | None = None
        self._store: Any = None
        self._thread = DedicatedThread("history")
        self._waiting: list[tuple[int, PendingHistoryEntry]] = []
        self._runs: dict[RunId, tuple[str, str]] = {}
        self._asked_for: dict[tuple[ClientId, Any], tuple[str, Json, str]] = {}
        self._last_number = 0
        self._is_failing = False
        self._is_stopping = False
        self._view = 0
        self._timers: dict[str, asyncio.TimerHandle] = {}

    # ---- events of the manager -----------------------------------------------------------------------------------

    def start(self) -> ClientRequested:
        """Open the history database in the background.

        Return the API request that subscribes this recorder to the manager's events.
        """
        self._write("begun", {"release": __version__, "id": str(self._controller.identity.id)})
        self._thread.call(self._open_store).add_done_callback(self._on_store_opened)
        return ClientRequested(RECORDER_API_CONNECTION_ID, 0, 0, {"id": RECORDER_API_CONNECTION_ID, "verb": "events"})

    def on_step(self, event: NodeInput, effects: Iterable[NodeEffect]) -> None:
        """Add to the history what the manager did in response to `event`. Call this after `effects` have been performed.

        Errors are logged, never raised.
        """
        try:
            self._record_manager_step(event, effects)
        except Exception as bug:
            what = "an event is missing from the history"
            self._tell(warning("history.bug", what, repr(bug), "report it, with the log"))

    def _record_manager_step(self, event: NodeInput, effects: Iterable[NodeEffect]) -> None:
        now_us = _now_us()
        match event:
            case EngineEvent(BroadcastDelivered(payload=payload)):
                if payload.startswith(entry_exchange.HISTORY_MESSAGE_PREFIX):
                    self._on_peer_message(payload)
            case EngineEvent(ViewInstalled(view=view)):
                self._view = view.id.seq
                if self._exchange is not None:
                    self._exchange.on_view(now_us, view.members)
                    self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)
            case ClientRequested(connection, uid, _, request) if connection != RECORDER_API_CONNECTION_ID:
                self._on_request(connection, uid, request)
            case AgentExited() as exited if exited.run in self._runs:
                resource, operation = self._runs.pop(exited.run)
                if exited.rc:
                    said = (exited.stderr or exited.stdout)[-2000:].decode(errors="replace")
                    self._observer.on_agent_failed(resource, operation, said)
                    lines = [line.strip() for line in said.splitlines() if line.strip()]
                    if lines and not (operation in ("monitor", "status") and exited.rc in NON_FAILURE_EXIT_CODES):
                        code = f"exit code {exited.rc}" if exited.rc > 0 else f"signal {-exited.rc}"
                        what = f"{operation} of {resource} failed ({code})"
                        self._tell(warning("agent.failed", what, printable_line(" / ".join(lines), 2000)))

        for effect in effects:
            self._on_effect(now_us, effect)

    def _on_effect(self, now_us: int, effect: NodeEffect) -> None:
        match effect:
            case ReplyToClient(connection, message):
                self._record_api_reply_or_event(now_us, connection, message)
            case RunAgent(run=run, argv=argv, resource=resource) if resource:
                self._runs[run] = (resource, argv[-1])
                if len(self._runs) > TRACKED_AGENT_RUNS_MAX:
                    del self._runs[next(iter(self._runs))]
            case LogReport(report):
                self.on_report(report)
            case ExitManager(_, report):
                self._write("ended", {"reason": report.as_one_line()})

    def on_report(self, report: Report) -> None:
        """Record a log report from the manager, the engine or the address keeper, if it belongs in the history."""
        named = self._controller.managers.put_node_names_in_report(report)
        named = named._replace(what=masked_text(named.what), why=masked_text(named.why), remedy=masked_text(named.remedy))
        for draft in self._observer.on_report(_now_us(), named):
            self._queue_entry(draft)

    async def stop(self) -> None:
        """Write the queued entries, and close the history store."""
        self._is_stopping = True
        for timer in self._timers.values():
            timer.cancel()
        self._flush_queued_entries()
        if self._store is not None:
            await self._thread.call(self._store.close)
        self._thread.close(wait=True)
        self._alerts.close()

    # ---- entries -------------------------------------------------------------------------------------------------

    def _resource_facts(self, resource: str) -> ResourceFacts:
        cib = self._controller.cib
        if self._facts is None or self._facts[0] != (cib.root, cib.version):
            self._facts = (cib.root, cib.version), ResourceFactsIndex(cib.root)
        return self._facts[1].facts_of(resource)

    def _record_api_reply_or_event(self, now_us: int, connection: ClientId, message: Json) -> None:
        if connection != RECORDER_API_CONNECTION_ID:
            if self._asked_for and (asked := self._asked_for.pop((connection, message.get("id")), None)) and message.get("ok"):
                kind, facts, epoch = asked
                version = str(message.get("version", ""))
                if kind != "configuration":
                    self._write(kind, facts)
                # Record a CIB change only if it raised the epoch, because any other change affects only the status section.
                elif version.rpartition(".")[0] != epoch:
                    self._write(kind, {**facts, "version": version})
            return
        event = message.get("event", {})
        asks = self._observer.needs_resource_facts(event)
        service = self._resource_facts(event["resource"]) if asks else ResourceFacts()
        names = self._node_names() if event.get("kind") == "view" else {}
        self._alerts.on_event(
            _with_node_names(event, names), self._controller.cib.root, is_first=self._observer.is_first_in_member_list
        )
        for draft in self._observer.on_event(now_us, event, service):
            self._queue_entry(draft)

    def _on_request(self, connection: ClientId, uid: int, request: Json) -> None:
        """Remember an administrator's request, so that it is recorded in the history if it succeeds."""
        verb = request.get("verb")
        who = (uid == 0 and request.get("user")) or _user_name(uid)
        facts: Json = {"user": truncate_for_entry(str(who)), "client": truncate_for_entry(str(request.get("client") or ""))}
        if verb == "cib.apply" and isinstance(request.get("operations"), list):
            changes = [
                truncate_for_entry(text) for text in summarize_cib_change(request["operations"], self._controller.cib.root)
            ]
            epoch = str(self._controller.cib.version).rpartition(".")[0]
            asked = ("configuration", {**facts, "changes": changes}, epoch)
        elif verb in RECORDED_COMMAND_TEXT_BY_VERB:
            target = truncate_for_entry(str(request.get("node") or request.get("resource") or ""))
            asked = ("order", {**facts, "verb": RECORDED_COMMAND_TEXT_BY_VERB[verb], "target": target}, "")
        else:
            return
        if len(self._asked_for) < QUEUED_ENTRIES_MAX:
            self._asked_for[connection, request.get("id")] = asked

    def _node_names(self) -> dict[str, str]:
        """Return the node names by node id, for events that occur so soon after the start that they carry only ids."""
        managers, root = self._controller.managers, self._controller.cib.root
        known = {node.get("id", ""): node.get("uname", "") for node in root.iterfind("configuration/nodes/node")}
        return {**{str(node): managers.name(node) for node in (managers.view.members if managers.view else ())}, **known}

    def _write(self, kind: str, facts: Mapping[str, Any]) -> None:
        self._queue_entry(PendingHistoryEntry(kind, facts))

    def _queue_entry(self, new_entry: PendingHistoryEntry) -> None:
        if len(self._waiting) < QUEUED_ENTRIES_MAX:
            self._waiting.append((time.time_ns() // 1000, new_entry))
        if "flush" not in self._timers:
            self._set_timer("flush", FLUSH_DELAY_S, self._flush_queued_entries)

    def _flush_queued_entries(self) -> None:
        self._timers.pop("flush", None)
        # Entries stay queued until the history database is open.
        if self._waiting and self._store is not None:
            waiting, self._waiting = self._waiting, []
            done = self._thread.call(self._store_entries, self._store, waiting, self._node_names())
            done.add_done_callback(self._on_entries_stored)

    def _did_write_succeed(self, future: asyncio.Future[None]) -> bool:
        """Return True if the write to the history store succeeded. Log the first failure."""
        if future.cancelled() or (fault := future.exception()) is None:
            return not future.cancelled()
        if not self._reopen_if_corrupt(fault) and not self._is_failing:
            what = f"the history in {self._state_dir} cannot be written: events are being lost"
            self._tell(warning("history.not-written", what, str(fault), "free space or repair the disk"))
            self._is_failing = True
        return False

    def _reopen_if_corrupt(self, fault: BaseException) -> bool:
        """If `fault` shows that the history database is corrupt, replace the database with an empty one and return True."""
        from standfast.runtime.manager.history_store import is_corruption_error

        if is_corruption_error(fault) and self._store is not None and not self._is_stopping:
            self._thread.call(self._store.close)
            self._store = None
            self._exchange = None
            self._thread.call(self._open_store).add_done_callback(self._on_store_opened)
        return is_corruption_error(fault)

    def _on_store_read_done(self, future: asyncio.Future[Any]) -> None:
        if not future.cancelled() and (fault := future.exception()) is not None:
            self._reopen_if_corrupt(fault)

    def _on_entries_stored(self, future: asyncio.Future[None]) -> None:
        if self._did_write_succeed(future) and self._exchange is not None:
            self._exchange.on_entry_written(self._observer.local, self._last_number)
            self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def _set_timer(self, name: str, after_s: float, function: Callable[[], None]) -> None:
        if name not in self._timers:
            self._timers[name] = asyncio.get_running_loop().call_later(after_s, function)

    # ---- in the thread -------------------------------------------------------------------------------------------

    def _open_store(self) -> tuple[Any, dict[str, int], int]:
        from standfast.runtime.manager.history_store import HistoryStore

        store = HistoryStore(self._state_dir)
        return store, store.last_entry_number_by_node(), store.mark_own_entries_possibly_lost(self._observer.local)

    def _store_entries(self, store: Any, queued_entries: list[tuple[int, PendingHistoryEntry]], names: Mapping[str, str]) -> None:
        signs = self._query_node_last_seen_times(names) if any(draft.about for _, draft in queued_entries) else {}
        rows = []
        for at_us, draft in queued_entries:
            self._last_number = max(self._last_number + 1, at_us)
            facts = _with_node_names(draft.facts(signs), names)
            rows.append(entry_to_row(Entry(self._observer.local, self._last_number, at_us, draft.kind, facts)))
        store.add(rows, time.time_ns() // 1000)

    def _query_node_last_seen_times(self, names: Mapping[str, str]) -> dict[str, NodeLossTimestamps]:
        """Ask the cluster layer when each node was last seen. Return an empty dict if it does not answer within a second."""
        now_us = _now_us()
        try:
            with Connection("engine", run_dir=str(self._run_dir), timeout_s=1.0) as engine:
                peers = engine.call("engine.status")["status"]["peers"]
            return {names.get(str(peer["node"]), str(peer["name"])): _peer_last_seen_times(peer, now_us) for peer in peers}
        except (Refused, OSError, KeyError, TypeError, ValueError):
            return {}

    # ---- exchange with other members -----------------------------------------------------------------------------

    def _on_store_opened(self, future: asyncio.Future[tuple[Any, dict[str, int], int]]) -> None:
        if future.cancelled():
            return
        if (fault := future.exception()) is not None:
            what = f"no event history is kept in {self._state_dir}"
            remedy = "free space, or check the directory's permissions, and restart"
            self._tell(warning("history.not-kept", what, str(fault), remedy))
            self._waiting.clear()
            return
        self._store, highest, gap_number = future.result()
        if self._store.damage:
            what = f"{self._store.path} was damaged, and is now history.damaged"
            self._tell(warning("history.damaged", what, self._store.damage, "the entries come back from the other nodes"))
        self._last_number = max(self._last_number, highest.get(self._observer.local, 0))
        self._exchange = entry_exchange.HistoryReplicator(self._controller.identity.id, highest)
        self._exchange.begin_own_entry_recovery(self._observer.local, gap_number)
        self._set_timer("flush", FLUSH_DELAY_S, self._flush_queued_entries)
        managers = self._controller.managers
        if managers.view is not None:
            self._exchange.on_view(_now_us(), managers.view.members)
            self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def _sync_entries_with_peers(self) -> None:
        self._timers.pop("exchange", None)
        if self._exchange is None or self._controller.managers.view is None:
            return
        had_gap = self._exchange.is_missing_own_entries
        said = self._exchange.step(_now_us())
        if had_gap and not self._exchange.is_missing_own_entries:
            self._thread.call(self._store.mark_own_entries_recovered).add_done_callback(self._did_write_succeed)
        if isinstance(said, entry_exchange.HighestEntryNumbers):
            self._broadcast_message(said)
        elif said is not None:
            node, after = said
            reading = self._thread.call(self._read_entry_batch, node, after)
            reading.add_done_callback(self._on_store_read_done)
            reading.add_done_callback(
                lambda done: None if done.cancelled() or done.exception() else self._broadcast_message(done.result())
            )
        if not self._exchange.is_in_sync:
            self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    def _read_entry_batch(self, node: str, after_number: int) -> entry_exchange.EntryBatch:
        rows = self._store.node_rows_after_number(node, after_number, entry_exchange.BATCH_ROWS_MAX)
        return entry_exchange.build_entry_batch(self._controller.identity.id, node, after_number, rows)

    def _broadcast_message(self, message: entry_exchange.Message) -> None:
        if self._controller.managers.view is not None:
            self._broadcast(Broadcast(entry_exchange.encode(message, self._view)))

    def _on_peer_message(self, payload: bytes) -> None:
        if self._exchange is None:
            return
        try:
            message = entry_exchange.decode(payload)
            rows: tuple[EntryRow, ...] = self._exchange.on_message(message) if message is not None else ()
            for row in rows:
                entry_from_row(row)
        except Malformed:
            return
        if rows:
            adding = self._thread.call(self._store.add, rows, time.time_ns() // 1000)
            adding.add_done_callback(self._did_write_succeed)
        self._set_timer("exchange", ENTRY_EXCHANGE_INTERVAL_S, self._sync_entries_with_peers)

    # ---- tools ---------------------------------------------------------------------------------------------------

    def answer(self, caller: Caller, request: Json, send: Callable[[int, Json], None]) -> None:
        """Answer a tool's `history` or `history.add` request."""
        refusal = permissions.permission_error_for_verb(
            request["verb"], caller.uid, caller.gid, self._controller.identity.admin_gid
        )
        if is_restricted_by_acls(self._controller.cib.root, access_control_lists.Caller(caller.user, caller.groups)):
            why = "with enable-acl only root and hacluster may read the history"
            refusal = error("cib.denied", "Permission denied", why, "ask an administrator")

        if refusal is not None:
            send(caller.connection, failure(request, refusal, exit_code=EXIT_INSUFFICIENT_PRIVILEGES))
            return

        if request["verb"] == "history.add":
            send(caller.connection, self._record_drill_results(request))
            return

        numbers = request.get("since_us", 0), request.get("until_us", 2**62), request.get("limit", DEFAULT_QUERY_ENTRY_LIMIT)
        if any(not isinstance(number, int) or not 0 <= number <= 2**62 for number in numbers):
            report = warning("api.usage", "since_us, until_us and limit are whole numbers")
            send(caller.connection, failure(request, report, exit_code=64))
            return
        if self._store is None:
            report = warning("history.not-kept", "this node keeps no history", "", "its log says why")
            send(caller.connection, failure(request, report))
            return

        self._flush_queued_entries()
        since_us, until_us, limit = numbers
        reading = self._thread.call(self._store.rows_between, since_us, until_us, min(limit, ENTRIES_MAX))
        reading.add_done_callback(self._on_store_read_done)
        missing = self._nodes_with_missing_entries()
        reading.add_done_callback(lambda done: send(caller.connection, _history_query_reply(request, done, missing)))

    def _record_drill_results(self, request: Json) -> Json:
        """Record the results of a failover drill. Also log a warning if it did not pass, because it may have run unattended."""
        kind, facts = request.get("kind"), request.get("facts")
        if kind not in ("drill", "drill-move") or not isinstance(facts, dict):
            return failure(request, warning("api.usage", "kind is drill or drill-move, and facts an object"), exit_code=64)
        self._write(kind, {name: value for name, value in facts.items() if name in DRILL_RESULT_FIELDS})
        if kind == "drill" and facts.get("result") != "passed":
            why = printable_line(str(facts.get("reason")), 2000)
            self._tell(warning("drill.not-passed", "a drill did not pass", why, "crm drill --last"))
        return success(request)

    def _nodes_with_missing_entries(self) -> Json:
        """Return the names of the nodes whose latest history entries this node may lack.

        Those are the members whose entries have not arrived yet, and the configured nodes that are not members.
        """
        managers = self._controller.managers
        members = managers.view.members if managers.view is not None else (managers.local,)
        lacking = self._exchange.members_with_newer_entries(_now_us()) if self._exchange is not None else ()
        away = [node for node in managers.configured_names if node not in members]
        return {"on_their_way": [managers.name(node) for node in lacking], "out_of_reach": [managers.name(node) for node in away]}


def _history_query_reply(request: Json, future: asyncio.Future[list[EntryRow]], nodes_with_missing_entries: Json) -> Json:
    if future.cancelled() or (fault := future.exception()) is not None:
        why = "" if future.cancelled() else str(fault)
        return failure(request, warning("history.unreadable", "the history cannot be read", why, "check the disk"))
    entries = [
        {"node": node, "number": number, "at_us": at_us, "kind": kind, "facts": msgspec.Raw(facts.encode())}
        for node, number, at_us, kind, facts in future.result()
    ]
    return success(request, entries=entries, **nodes_with_missing_entries)


def _peer_last_seen_times(peer: Json, now_us: int) -> NodeLossTimestamps:
    heard_ms, lost_ms = int(peer.get("silent_ms") or 0), int(peer.get("lost_ms") or 0)
    return NodeLossTimestamps(now_us - 1000 * heard_ms if heard_ms else 0, now_us - 1000 * lost_ms if lost_ms else 0)


def _with_node_names(facts: Json, names: Mapping[str, str]) -> Json:
    """Return a copy of a history entry's `facts`, with names instead of node ids in the lists `members`, `joined` and `left`."""
    lists: Json = {key: [names.get(node, node) for node in facts[key]] for key in ("members", "joined", "left") if key in facts}
    return {**facts, **lists}


def _now_us() -> int:
    return time.monotonic_ns() // 1000


def _user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
