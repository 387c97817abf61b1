"""The manager's connection to etcd. It makes the etcd API calls that the logic in engine/etcd/etcd_engine.py asks for.

A session consists of an etcd lease, this node's key, a snapshot of all the cluster's keys, and a watch for changes after the
snapshot. The session survives a switch to another endpoint. A write is repeated if its reply was lost.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from standfast.base.byte_reader import Malformed
from standfast.base.ids import Entropy, NodeId
from standfast.base.report import Report, Severity, error, notice, warning
from standfast.engine.engine_contract import EngineStatus, NetworkFault
from standfast.engine.etcd.etcd_effects import (
    EtcdEffect,
    EtcdInput,
    KeyChange,
    KeysChanged,
    LeaseRenewed,
    MessageBatchWriteAnswered,
    NodeRecord,
    ProposeView,
    PutMessageBatch,
    RenewLease,
    ReopenSession,
    RestoreNodeKey,
    RevokeLease,
    SessionOpened,
    WatchCheckResult,
    WatchProgress,
    WriteRefused,
    belongs_to_another_cluster,
    decode,
    encode,
    message_key,
    node_key,
    parse_key,
    view_key,
)
from standfast.engine.etcd.etcd_engine import EtcdEngine
from standfast.engine.etcd.etcd_troubles import DATABASE_FULL_ERROR_TEXT, diagnose_etcd_error
from standfast.engine.view_numbers import decode_view_number_file
from standfast.runtime.call_with_deadline import CallTimedOut, DaemonCallFailed
from standfast.runtime.manager.cluster_layer_connection import ConfiguredNodes, DisconnectCallback, EventCallback
from standfast.runtime.other_engines.etcd_client import (
    EtcdClientInterface,
    EtcdError,
    EtcdMaintenance,
    EtcdMessage,
    decode_base64,
    encode_base64,
    prefix_range_end,
)
from standfast.runtime.other_engines.provider_connection import EngineSocketServer, ExternalEngineConnection, now_us

SESSION_OPEN_TIMEOUT_S = 3.0
KEEPALIVE_TIMEOUT_S = 1.5
PUT_TIMEOUT_S = 3.0
LEASE_REVOKE_TIMEOUT_S = 2.0
RETRY_INTERVAL_S = 0.25
DISTINCT_LOGGED_PROBLEMS_MAX = 16
SPACE_CHECK_INTERVAL_S = 2.0
"""The minimum time between two checks of etcd's free space."""

WRITE_TEST_INTERVAL_S = 30.0
"""How often to test whether etcd accepts writes.

An idle cluster writes nothing for hours, so it would not otherwise notice that etcd rejects writes.
"""


class KeyPrefixInUse(DaemonCallFailed):
    """Another cluster already uses this cluster's key prefix in etcd."""


class EtcdConnection(ExternalEngineConnection[EtcdInput, EtcdEffect]):
    """Connects the manager to etcd. Each session gets a new EtcdEngine."""

    tells_along = False
    _engine: EtcdEngine | None

    def __init__(
        self,
        nodes: ConfiguredNodes,
        endpoints: Sequence[EtcdClientInterface],
        prefix: str,
        ttl_s: int,
        state_dir: Path,
        entropy: Entropy,
        tools: EngineSocketServer,
        on_report: Callable[[Report], None],
    ) -> None:
        super().__init__(nodes, state_dir, tools, on_report)
        self._endpoints, self._prefix, self._ttl_s, self._entropy = endpoints, prefix, ttl_s, entropy
        self._endpoint_index = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._keeping: asyncio.Task[None] | None = None
        self._restoring: asyncio.Task[None] | None = None
        self._watching: asyncio.Task[None] | None = None
        self._lease = ""
        # The Raft term of etcd when this node first connected.
        # A different term later means that etcd has held a leader election since.
        self._first_term = ""
        self._own_key: EtcdMessage = {}  # The etcd put request that created this node's key, kept to recreate the key.
        self._reading = WatchProgress(0, ())
        self._reported_problems: dict[str, None] = {}  # Problems already logged. Cleared when etcd works again.
        self._outages: dict[str, Report] = {}  # Maps each etcd endpoint to its last error while this node is disconnected.
        self._write_test_at_s = self._look_at_s = 0.0
        self._maintenance = EtcdMaintenance(endpoints, prefix, on_report)

    async def serve(self, said: EventCallback, lost: DisconnectCallback) -> None:
        self._said = said
        await self._tools.start(self)
        while self._leaving is None:
            boot = int.from_bytes(self._entropy(8), "big") >> 1
            try:
                opened = await self._open_session(boot)
            except (DaemonCallFailed, CallTimedOut) as fault:
                self._outages[self._current_endpoint.url] = self._report_problem(fault, "waiting for etcd")
                self._switch_to_next_endpoint()
                if DATABASE_FULL_ERROR_TEXT in str(fault):
                    await self._maintenance.check_database_space(self._current_endpoint, is_ours_to_do=True)
                await asyncio.sleep(RETRY_INTERVAL_S)
                continue
            self._reported_problems.clear()
            self._outages.clear()
            self._ended = asyncio.get_running_loop().create_future()
            self._engine = EtcdEngine(
                self._nodes.local, boot, self._prefix, self._nodes.votes, self.read_view_number_file(), self._nodes.names
            )
            what = f"connected to etcd at {self._current_endpoint.url} as node {self._nodes.local}"
            self._tell(notice("etcd.connected", what, f"a silent node is dropped after {opened.ttl_s} s"))
            self._reading = WatchProgress(opened.revision, opened.entries)
            self._write_test_at_s = asyncio.get_running_loop().time()
            self._watching = self._start_task(self._watch_cluster_keys())
            self._step(opened)
            reason = await self._ended
            self._end_session()
            lost(reason)

    async def close(self) -> None:
        if self._leaving is not None:
            with contextlib.suppress(asyncio.CancelledError):
                await self._leaving
        self._end_session()
        for endpoint in self._endpoints:
            endpoint.close()
        await self._tools.stop()

    # ---- sessions ---------------------------------------------------------------------------------------------------

    @property
    def _current_endpoint(self) -> EtcdClientInterface:
        return self._endpoints[self._endpoint_index]

    def _switch_to_next_endpoint(self) -> None:
        self._endpoint_index = (self._endpoint_index + 1) % len(self._endpoints)

    async def _open_session(self, boot_id: int) -> SessionOpened:
        """Open a session: create an etcd lease, write this node's key, and read the cluster's keys as of that write.

        All later writes arrive through the watch, so none is missed. Other nodes may accept this node as a member and send it
        messages as soon as its key exists.
        """
        endpoint, granted_us, mine = self._current_endpoint, now_us(), self._build_own_node_record(boot_id)
        key = node_key(self._prefix, self._nodes.local)
        before = await endpoint.call("/v3/kv/range", {"key": encode_base64(key)}, SESSION_OPEN_TIMEOUT_S)
        seen = max((int(kv["mod_revision"]) for kv in before.get("kvs", ())), default=0)
        self._reject_foreign_cluster(mine, before)
        lease = await endpoint.call("/v3/lease/grant", {"TTL": str(self._ttl_s)}, SESSION_OPEN_TIMEOUT_S)
        self._lease, ttl_s = str(lease["ID"]), int(lease["TTL"])
        self._own_key = {"key": encode_base64(key), "value": encode_base64(encode(mine)), "lease": self._lease}
        asked = {"compare": [_revision_equals_condition(key, seen)], "success": [{"request_put": self._own_key}]}
        done = await endpoint.call("/v3/kv/txn", asked, SESSION_OPEN_TIMEOUT_S)
        if not done.get("succeeded", False):
            raise DaemonCallFailed(f"{key} in etcd was just written by someone else")

        revision = int(done["header"]["revision"])
        self._first_term = self._first_term or done["header"].get("raft_term", "")
        found = await endpoint.call(
            "/v3/kv/range", {**self._cluster_key_range(), "revision": str(revision)}, SESSION_OPEN_TIMEOUT_S
        )
        try:
            self._reject_foreign_cluster(mine, found)
        except KeyPrefixInUse:
            await endpoint.call("/v3/lease/revoke", {"ID": self._lease}, SESSION_OPEN_TIMEOUT_S)
            raise

        entries = tuple(_parse_key_change(kv, is_put=True) for kv in found.get("kvs", ()))
        return SessionOpened(granted_us, ttl_s, revision, entries)

    def _build_own_node_record(self, boot_id: int) -> NodeRecord:
        """Build the value of this node's key in etcd.

        The value lists the addresses of all nodes of this cluster. If another cluster uses the same key prefix by mistake, its
        nodes can tell from these addresses that the key is foreign.
        """
        listed = {int(node): places[0] for node, places in sorted(self._nodes.addresses.items()) if places}
        return NodeRecord(
            boot_id,
            listed.get(self._nodes.local, ""),
            tuple(listed.items()),
            decode_view_number_file(self.read_view_number_file()),
        )

    def _reject_foreign_cluster(self, own_record: NodeRecord, range_reply: EtcdMessage) -> None:
        """Raise KeyPrefixInUse if `range_reply` contains the key of a live node from another cluster."""
        for entry in (_parse_key_change(kv, is_put=True) for kv in range_reply.get("kvs", ())):
            kind, node = parse_key(self._prefix, entry.key)
            if kind != "nodes" or entry.value is None:
                continue
            with contextlib.suppress(Malformed):  # Skip a malformed node record. EtcdEngine reports it.
                theirs = decode(NodeRecord, entry.value)
                if belongs_to_another_cluster(self._nodes.local, own_record, node, theirs):
                    raise KeyPrefixInUse(
                        f"another cluster keeps its keys under {self._prefix}: its node {node} is {theirs.address}"
                    )

    def _cluster_key_range(self) -> EtcdMessage:
        return {"key": encode_base64(f"{self._prefix}/"), "range_end": encode_base64(prefix_range_end(f"{self._prefix}/"))}

    def _end_session(self) -> None:
        self._engine = None
        self._waiting.clear()
        self._timer.disarm()
        for task in list(self._tasks):
            task.cancel()

    def _mark_session_lost(self, reason: str, *, keeps_place: bool = False) -> None:
        """Mark the etcd session as ended for `reason`, which makes `serve` close it.

        `keeps_place` means that the other nodes still count this node as a member until its etcd lease expires.
        """
        if self._ended is not None and not self._ended.done():
            kept_until_us = self._engine.lease_expiry_us if keeps_place and self._engine is not None else 0
            self.keeps_place_until_s = (kept_until_us / 1e6, 0)
            self._ended.set_result(reason)

    def _start_task(self, coroutine: Any) -> asyncio.Task[None]:
        task: asyncio.Task[None] = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _watch_cluster_keys(self) -> None:
        """Watch the cluster's keys from the last revision read. If the endpoint fails, continue on the next one."""
        while True:
            try:
                why = await self._process_watch_stream()
            except (DaemonCallFailed, CallTimedOut, KeyError, ValueError) as fault:
                why = str(fault)
            if why:
                self._switch_endpoint_and_log_reason(why)
            await asyncio.sleep(RETRY_INTERVAL_S)

    async def _process_watch_stream(self) -> str:
        """Open one etcd watch on the cluster's keys, and pass the changes to EtcdEngine until the watch ends.

        Return the reason to switch to another etcd endpoint, or "" to watch again on the same endpoint.

        Raise DaemonCallFailed or CallTimedOut if etcd does not answer, and KeyError or ValueError if a reply is malformed.
        """
        request = {"create_request": {**self._cluster_key_range(), "start_revision": str(self._reading.revision + 1)}}
        async for answer in self._current_endpoint.stream("/v3/watch", request):
            compacted = int(answer.get("compact_revision") or 0)
            if compacted > self._reading.revision:
                # etcd has compacted (discarded) revisions that this watch has not delivered yet.
                # That is harmless if those revisions held only other applications' writes.
                # To find out, compare the cluster's keys at the compacted revision with what this node has seen.
                # etcd's progress notifications do not help: they come every ten minutes, but etcd may compact at any time.
                _, keys = await self._list_keys(SESSION_OPEN_TIMEOUT_S, revision=compacted)
                if not self._reading.advance_if_nothing_missed(compacted, keys):
                    self._mark_session_lost("etcd compacted its history before this node had read it", keeps_place=True)
                return ""
            if answer.get("canceled"):
                return str(answer.get("cancel_reason", "it cancelled the watch"))
            if entries := tuple(
                _parse_key_change(event["kv"], is_put=event.get("type") != "DELETE") for event in answer.get("events", ())
            ):
                self._reading.on_changes(entries)
                has_elected = answer.get("header", {}).get("raft_term") != self._first_term
                self._step(KeysChanged(entries, may_revoke=has_elected and self._maintenance.may_have_early_lease_revocation_bug))
        return "it closed the watch"

    async def _list_keys(self, timeout_s: float, channel: str = "", revision: int = 0) -> tuple[int, dict[str, int]]:
        """List the cluster's keys in etcd as of `revision` (0 means the latest).

        Return etcd's current revision, and a dict that maps each key to the revision of its last change.
        """
        request = {**self._cluster_key_range(), "keys_only": True, "revision": str(revision)}
        found = await self._current_endpoint.call("/v3/kv/range", request, timeout_s, channel)
        keys = {decode_base64(kv["key"]).decode("utf-8", "replace"): int(kv["mod_revision"]) for kv in found.get("kvs", ())}
        return int(found["header"]["revision"]), keys

    def _switch_endpoint_and_log_reason(self, reason: str) -> None:
        """Switch to the next endpoint, and log why.

        The session continues, because leases and revisions belong to the whole etcd cluster.
        """
        left = self._current_endpoint.url
        self._switch_to_next_endpoint()
        if len(self._endpoints) > 1 and left not in self._reported_problems:
            self._reported_problems[left] = None
            self._tell(Report("etcd.turned", Severity.NOTICE, f"{left} is left for {self._current_endpoint.url}", reason))

    async def _renew_lease(self) -> None:
        """Renew this node's etcd lease, and report the renewal to EtcdEngine.

        Also list the cluster's keys. The list shows whether the membership has changed, and whether the etcd
        watch has missed changes.
        """
        sent_us = now_us()
        endpoint = self._current_endpoint
        try:
            kept = await endpoint.call("/v3/lease/keepalive", {"ID": self._lease}, KEEPALIVE_TIMEOUT_S, "keep")
            # A TTL of 0 means that the lease has expired. The watch then reports the deletion of this node's key.
            is_renewed = int(kept.get("TTL", 0)) > 0
            mark = self._reading.snapshot_position()
            endpoint = self._current_endpoint  # The watch may have switched endpoints during the first call.
            revision, keys = await self._list_keys(KEEPALIVE_TIMEOUT_S, "keep")
        except EtcdError:
            return
        except (DaemonCallFailed, CallTimedOut, ValueError) as fault:
            # The lease renewal failed, so restart the watch, which may hang on the same dead server.
            # Do not end the session here: EtcdEngine decides when renewals have failed for too long.
            self._abandon_endpoint(endpoint, str(fault))
            return

        match self._reading.compare_with_key_list(mark, revision, keys):
            case WatchCheckResult.OTHER_HISTORY:
                what = "etcd's history differs from what this node has read: it was restored from a backup"
                self._tell(warning("etcd.restored", what, "the nodes register again, and keep their configuration"))
                self._mark_session_lost("etcd was restored", keeps_place=True)
                return
            case WatchCheckResult.SILENT:
                what = "etcd's watch has stalled: opening a new one"
                why = "it has not delivered pending changes for a second"
                self._tell(warning("etcd.silent-watch", what, why, "does a firewall drop idle connections to etcd?"))
                self._abandon_endpoint(endpoint, what)

        if is_renewed and node_key(self._prefix, self._nodes.local) in keys:
            self._step(LeaseRenewed(sent_us, keys.get(view_key(self._prefix), 0)))
        await self._test_writability()

    async def _restore_own_key(self, effect: RestoreNodeKey) -> None:
        """Recreate this node's etcd lease and key after etcd has dropped them.

        The lease gets its previous id, so a late or repeated request is harmless.
        """
        compare = [
            _revision_equals_condition(node_key(self._prefix, self._nodes.local), 0),
            self._view_unchanged_condition(effect.view_revision),
        ]
        endpoint = self._current_endpoint
        try:
            with contextlib.suppress(EtcdError):  # The lease already exists if the reply to an earlier try was lost.
                lease = {"ID": self._lease, "TTL": str(self._ttl_s)}
                await endpoint.call("/v3/lease/grant", lease, KEEPALIVE_TIMEOUT_S, "restore")
            asked = {"compare": compare, "success": [{"request_put": self._own_key}]}
            await endpoint.call("/v3/kv/txn", asked, KEEPALIVE_TIMEOUT_S, "restore")
        except EtcdError as refused:
            self._report_problem(refused)
        except (DaemonCallFailed, CallTimedOut) as fault:
            self._abandon_endpoint(endpoint, str(fault))

    def _abandon_endpoint(self, failed: EtcdClientInterface, reason: str) -> None:
        """Switch from the endpoint `failed` to the next one, and restart the watch there.

        Several requests may fail on one server. Only the first failure causes a switch, so that no healthy server is skipped.
        """
        if failed is not self._current_endpoint:
            return
        self._switch_endpoint_and_log_reason(reason)
        if self._watching is not None:
            self._watching.cancel()
        self._watching = self._start_task(self._watch_cluster_keys())

    async def _test_writability(self) -> None:
        """Test whether etcd accepts writes, with a transaction whose condition is never true. It changes nothing, but an etcd
        that is out of space still rejects it.
        """
        now_s = asyncio.get_running_loop().time()
        if now_s < self._write_test_at_s:
            return
        self._write_test_at_s = now_s + WRITE_TEST_INTERVAL_S
        self._start_space_check()
        key = view_key(self._prefix)
        try:
            await self._write(
                key, b"", [{"key": encode_base64(key), "target": "VERSION", "result": "LESS", "version": "0"}], "keep"
            )
        except EtcdError as refused:
            self._report_problem(refused)
        except (DaemonCallFailed, CallTimedOut):
            return

    def _start_space_check(self) -> None:
        """Start a check of etcd's free space. Only the live node with the lowest id also reclaims space."""
        now_s = asyncio.get_running_loop().time()
        if self._engine is not None and now_s >= self._look_at_s:
            self._look_at_s = now_s + SPACE_CHECK_INTERVAL_S
            is_first = self._engine.live_nodes[:1] == (self._nodes.local,)
            self._start_task(self._maintenance.check_database_space(self._current_endpoint, is_ours_to_do=is_first))

    def _report_problem(self, fault: Exception, summary: str = "") -> Report:
        """Return a report for the etcd error, and log it unless it has already been logged."""
        if DATABASE_FULL_ERROR_TEXT in str(fault):
            self._start_space_check()
        if isinstance(fault, KeyPrefixInUse):
            remedy = (
                "give one of the two a prefix of its own, on all of its nodes: standfast { etcd { prefix: /standfast/OTHER } }"
            )
            report = error("etcd.another-cluster", "this node does not start", str(fault), remedy)
        elif summary:
            report = diagnose_etcd_error(fault, code="etcd.waiting", what=summary)
        else:
            report = diagnose_etcd_error(fault)
        text = report.as_one_line()
        if text not in self._reported_problems and len(self._reported_problems) < DISTINCT_LOGGED_PROBLEMS_MAX:
            self._reported_problems[text] = None
            self._tell(report)
        return report

    async def _propose_view(self, effect: ProposeView) -> None:
        compare = [_revision_equals_condition(node_key(self._prefix, node), revision) for node, revision in effect.nodes]
        try:
            await self._write(
                view_key(self._prefix), effect.value, [*compare, self._view_unchanged_condition(effect.view_revision)], "view"
            )
        except EtcdError as refused:
            self._report_problem(refused)
        except (DaemonCallFailed, CallTimedOut):
            return  # Drop this membership proposal: EtcdEngine repeats it if it is still needed.

    async def _put_message_batch(self, effect: PutMessageBatch) -> None:
        key = message_key(self._prefix, self._nodes.local)
        while True:
            try:
                taken = await self._write(key, effect.value, [self._view_unchanged_condition(effect.view_revision)], "put")
            except EtcdError as refused:
                report = self._report_problem(refused)
                self._step(WriteRefused(report.what, report.remedy))
            except (DaemonCallFailed, CallTimedOut):
                pass  # The write may have succeeded, but repeating it is safe, because the other nodes drop duplicate messages.
            else:
                self._reported_problems.clear()  # etcd works again, so log later problems anew.
                self._step(MessageBatchWriteAnswered(taken))
                return
            await asyncio.sleep(RETRY_INTERVAL_S)

    async def _write(self, key: str, value: bytes, conditions: list[EtcdMessage], channel: str) -> bool:
        success = [{"request_put": {"key": encode_base64(key), "value": encode_base64(value)}}]
        done = await self._current_endpoint.call(
            "/v3/kv/txn", {"compare": conditions, "success": success}, PUT_TIMEOUT_S, channel
        )
        return bool(done.get("succeeded", False))

    def _view_unchanged_condition(self, revision: int) -> EtcdMessage:
        return _revision_equals_condition(view_key(self._prefix), revision)

    async def _revoke_lease_and_leave(self) -> None:
        with contextlib.suppress(DaemonCallFailed, CallTimedOut):
            await self._current_endpoint.call("/v3/lease/revoke", {"ID": self._lease}, LEASE_REVOKE_TIMEOUT_S, "leave")
        self._mark_session_lost("this node has left")

    def _perform(self, effect: EtcdEffect) -> None:
        match effect:
            case RenewLease() if self._keeping is None or self._keeping.done():
                self._keeping = self._start_task(self._renew_lease())
            # Restore the node's key in its own task, so that it does not wait for a lease renewal that hangs.
            case RestoreNodeKey() if self._restoring is None or self._restoring.done():
                self._restoring = self._start_task(self._restore_own_key(effect))
            case ProposeView():
                self._start_task(self._propose_view(effect))
            case PutMessageBatch():
                self._start_task(self._put_message_batch(effect))
            case RevokeLease():
                self._leaving = asyncio.get_running_loop().create_task(self._revoke_lease_and_leave())
            case ReopenSession(reason):
                self._mark_session_lost(reason)

    # ---- the tools' side (provider_connection.py) ------------------------------------------------------------------------

    async def status(self) -> EngineStatus:
        """Return the status for the corosync-* tools. The cmap section holds etcd's endpoint, version and database size."""
        engine = self._engine
        living = () if engine is None else engine.live_nodes
        cmap = [("standfast.etcd.endpoint", "str", self._current_endpoint.url), ("standfast.etcd.prefix", "str", self._prefix)]
        with contextlib.suppress(DaemonCallFailed, CallTimedOut, KeyError):
            etcd = await self._current_endpoint.call("/v3/maintenance/status", {}, KEEPALIVE_TIMEOUT_S)
            cmap.append(("standfast.etcd.version", "str", str(etcd["version"])))
            cmap.append(("standfast.etcd.db_size", "u64", str(etcd["dbSize"])))
        reachable = {node: node in living for node in self._nodes.votes}
        view, quorum = (None, None) if engine is None else (engine.view, engine.quorum)
        signs = {} if engine is None else engine.last_heard.lost_node_ages_ms(now_us())
        waiting = tuple(NetworkFault.from_corosync_or_etcd_report(report) for _, report in sorted(self._outages.items()))
        faults = waiting or self._maintenance.room.faults
        return self._nodes.status(view, quorum, reachable, sorted(cmap), {}, signs, faults)

    async def apply_operator_command(self, verb: str, _node: NodeId, _value: int) -> None:
        """Raise DaemonCallFailed, because a cluster on etcd can neither change votes nor kill a node."""
        raise DaemonCallFailed(
            f"{verb}: with engine: etcd there are no votes to adjust; stop a node with: systemctl stop standfast"
        )

    async def reload(self) -> list[Report]:
        """Answer a request to reload corosync.conf with a notice that nothing is reloaded when the cluster runs on etcd."""
        return [notice("etcd.no-reload", "etcd is configured separately; standfast { } is read at the next start")]


def _parse_key_change(kv: EtcdMessage, *, is_put: bool) -> KeyChange:
    value = decode_base64(kv.get("value", "")) if is_put else None
    return KeyChange(decode_base64(kv["key"]).decode("utf-8", "replace"), value, int(kv["mod_revision"]))


def _revision_equals_condition(key: str, revision: int) -> EtcdMessage:
    return {"key": encode_base64(key), "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}
