"""Reloads and replaces corosync.conf while the engine runs, sends it to other nodes, and resolves its host names.

The work runs in threads, because resolving a name or writing a file can take seconds. engine/embedded/cluster_reload.py decides
whether the cluster applies a new file.

A new file is staged next to the current one before this host agrees to it, and replaces the current one when all members have
agreed. If a change needs confirmation, the previous file is kept until the change is confirmed. The engine commits a change by
storing its version. If the host dies before that, `recover_interrupted_change` undoes the change, and otherwise completes it.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from standfast.base.api_message import ApiMessage
from standfast.base.ids import NodeId
from standfast.base.report import Refused, Report, error, notice, warning
from standfast.config.cluster_config import ClusterConfig, LoggingConfig
from standfast.config.corosync_conf_edit import (
    CHANGE_CONFIRM_TIMEOUT_S_MAX,
    can_restart_one_node_at_a_time,
    changed_setting_names,
    config_after_reload,
    format_key_names,
    setting_digests,
)
from standfast.config.known_keys import cmap_keys, describe_changed_keys
from standfast.engine.embedded.cluster_reload import (
    COROSYNC_CONF_VERSION_FILE,
    encode_conf_version_file,
    is_version_file_for_conf,
)
from standfast.engine.engine_effects import (
    Address,
    ConfChangeSettled,
    ConfFileReadForPeer,
    ConfFileValidated,
    EngineInput,
    NodeConfig,
    NodeNamesResolved,
    PeerConfFilesRequested,
    PeerFileReceived,
    ReadAndValidateConfFile,
    ReadConfFileForPeer,
    ReloadedSettings,
    ReloadEnded,
    ReloadRequested,
)
from standfast.engine.packet_format import FileTransfer
from standfast.engine.quorum_settings import QuorumSettings
from standfast.host.atomic_file import PRIVATE_FILE_MODE, install_file, write_file
from standfast.runtime.api_server import Caller, failure, success
from standfast.runtime.engine.state_files import StateFiles

REFUSAL_REASONS_SHOWN_MAX = 3
CHANGED_KEYS_SHOWN_MAX = 12
MEMBER_RELOAD_CHECK_INTERVAL_S = 5.0
MEMBER_RELOAD_RETRY_S = 30.0
"""How long a node without quorum waits before it repeats a reload that has not helped. Each attempt is logged."""

RESTART_ALL_NODES_REMEDY = (
    "do not restart one node alone, because it would lose the others. Run `crm configure property maintenance-mode=true`, "
    "`crm cluster stop` on every node, `crm cluster start` on every node, and `crm configure property maintenance-mode=false`"
)
"""The steps for a change that cuts a restarted node off from its peers. The resources keep running throughout."""

ReplySender = Callable[[int, ApiMessage], None]

EngineInputHandler = Callable[[EngineInput], None]


class BackgroundTasks:
    """Keeps a reference to each background task until it finishes, because the event loop holds tasks only weakly."""

    def __init__(self) -> None:
        self.running: set[asyncio.Task[None]] = set()

    def start_task(self, coroutine: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(coroutine)
        self.running.add(task)
        task.add_done_callback(self.running.discard)


class ReloadOutcome(NamedTuple):
    """The result of a reload: whether all members applied the file, and the reports for the user."""

    is_applied: bool
    reports: tuple[Report, ...]


class CorosyncConfFile(NamedTuple):
    """The path of corosync.conf and the functions that parse it.

    - `load` parses the given text, or reads the file if the text is empty. It may block, and raises Refused.
    - `settings` extracts the nodelist and the quorum settings from a parsed configuration.
    """

    path: Path
    load: Callable[[str], ClusterConfig]
    settings: Callable[[ClusterConfig], tuple[tuple[NodeConfig, ...], QuorumSettings]]

    def text(self) -> str:
        return self.path.read_text(encoding="utf-8", errors="replace")

    @property
    def staged_path(self) -> Path:
        """Return the path at which a new file is staged until all members have agreed to it."""
        return self._sibling_path(".next")

    @property
    def rollback_copy_path(self) -> Path:
        """Return the path at which the previous corosync.conf is kept until the administrator confirms a change."""
        return self._sibling_path(".former")

    @property
    def outdated_file_backup_path(self) -> Path:
        """Return the backup path for this host's old corosync.conf, used when it fetches a newer one after being offline."""
        return self._sibling_path(".replaced")

    @property
    def mode(self) -> int:
        """Return the permissions of corosync.conf.

        A replacement gets the same permissions, because the file may hold a secret (totem.key).
        """
        try:
            return self.path.stat().st_mode & 0o777
        except OSError:
            return PRIVATE_FILE_MODE

    def stage(self, text: str) -> None:
        """Write a proposed corosync.conf next to the current one. Raise OSError on failure."""
        write_file(self.staged_path, text.encode(), self.mode)

    def discard_staged_file(self) -> tuple[Report, ...]:
        """Delete the proposed corosync.conf, and return any errors."""
        try:
            self.staged_path.unlink(missing_ok=True)
        except OSError as fault:
            return (error("config.not-written", f"{self.staged_path} could not be removed", fault.strerror or str(fault)),)
        return ()

    def install_staged_file(self, *, keeps_rollback_copy: bool) -> tuple[Report, ...]:
        """Replace corosync.conf with the staged file, and return any errors."""
        path = self.path.resolve()
        try:
            if keeps_rollback_copy:
                write_file(self.rollback_copy_path, path.read_bytes(), self.mode)
            os.chmod(self.staged_path, self.mode)
            install_file(self.staged_path, path)
        except OSError as fault:
            remedy = f"copy {path} from another node before this one starts again"
            return (error("config.not-written", f"{path} could not be replaced", fault.strerror or str(fault), remedy),)
        return ()

    def keep_or_roll_back(self, *, is_kept: bool) -> Report:
        """Delete the rollback copy if the last change `is_kept`, and otherwise restore it. Return a report of the outcome."""
        try:
            if is_kept:
                self.rollback_copy_path.unlink(missing_ok=True)
                return notice("config.confirmed", "the last change of corosync.conf is confirmed")
            install_file(self.rollback_copy_path, self.path.resolve())
        except OSError as fault:
            return error("config.not-written", f"{self.path} could not be restored", fault.strerror or str(fault))
        return warning("config.taken-back", "the last change was not confirmed: the previous corosync.conf is restored")

    def _sibling_path(self, suffix: str) -> Path:
        path = self.path.resolve()
        return path.with_name(path.name + suffix)


def recover_interrupted_change(source: CorosyncConfFile, state_dir: Path) -> Report | None:
    """Complete or undo a change of corosync.conf that a crash interrupted. Return a report, or None if there was none.

    This runs when the engine starts. A change is committed by storing its version number in `state_dir`. A committed change is
    completed, and any other change is undone. The stored number then describes the file, so nodes can compare their numbers to
    find the newest file.
    """
    try:
        if _finish_installing_committed_file(source, state_dir / COROSYNC_CONF_VERSION_FILE):
            return notice("config.completed", "the new corosync.conf is used", "this host stopped while it installed the file")
        if source.rollback_copy_path.exists():
            source.staged_path.unlink(missing_ok=True)
            install_file(source.rollback_copy_path, source.path.resolve())
            what = "the previous corosync.conf is used"
            return warning("config.unconfirmed", what, "this host stopped before the change was confirmed")
        if not source.staged_path.exists():
            return None
        source.staged_path.unlink()
    except OSError as fault:
        remedy = f"compare {source.path} with that of another node (crm corosync diff)"
        return warning("config.interrupted", "a change of corosync.conf is ignored", fault.strerror or str(fault), remedy)
    why = "this host stopped during the change; if the other nodes applied it, it gets the file from them"
    return notice("config.interrupted", "the previous corosync.conf is used", why)


def _finish_installing_committed_file(source: CorosyncConfFile, version_path: Path) -> bool:
    """Finish installing a new corosync.conf that was committed just before a crash. Return True if there was one.

    Each change of the file has a version number, and is committed by writing that number to `version_path`.
    """
    if not version_path.exists():
        return False
    version = version_path.read_bytes()
    if source.staged_path.exists() and is_version_file_for_conf(version, source.staged_path.read_bytes()):
        source.rollback_copy_path.unlink(missing_ok=True)
        install_file(source.staged_path, source.path.resolve())
        return True
    if not source.rollback_copy_path.exists() or not is_version_file_for_conf(version, source.path.read_bytes()):
        return False
    # If a staged corosync.conf still exists, the daemon crashed before that change was committed.
    # The caller then undoes the change.
    is_installed = not source.staged_path.exists()
    if is_installed:
        source.rollback_copy_path.unlink()
    return is_installed


def store_newer_config(source: CorosyncConfFile, newer_file: FileTransfer, state_dir: Path) -> None:
    """Store a corosync.conf that this host missed while offline, and keep a backup of the old file. Raises Refused.

    The steps are the same as for any other change of corosync.conf:
    1. Write the new file next to the current one.
    2. Store the new file's version number, which commits the change.
    3. Rename the new file over the current one.
    """
    source.load(newer_file.text)
    path, mode = source.path.resolve(), source.mode
    try:
        write_file(source.outdated_file_backup_path, path.read_bytes(), mode)
        write_file(source.staged_path, newer_file.text.encode(), mode)
        write_file(state_dir / COROSYNC_CONF_VERSION_FILE, encode_conf_version_file(newer_file.version, newer_file.text))
        source.rollback_copy_path.unlink(missing_ok=True)
        install_file(source.staged_path, path)
    except OSError as fault:
        what = f"{path}, which the others have changed while this host was offline, cannot be written"
        raise Refused(error("config.not-written", what, fault.strerror or str(fault), "free space or repair the disk")) from None


class ConfigReloader:
    """Performs this node's part in a cluster-wide reload of corosync.conf.

    Invariant: `config` is the configuration in effect: the one read at start, plus the changes that all members have agreed to.
    The files on disk follow it in the background, and the user's request is answered once they have.
    """

    def __init__(
        self,
        config: ClusterConfig,
        node: NodeId,
        source: CorosyncConfFile,
        files: StateFiles,
        apply_logging: Callable[[LoggingConfig], None],
    ) -> None:
        """Set up the reloader. `apply_logging` is called to apply a new `logging { }` section."""
        self.config = config
        self._node = node
        self._source = source
        self._files = files
        self._relog = apply_logging
        self._read: tuple[ReadAndValidateConfFile, ClusterConfig] | None = None
        self._open_number: int | None = None
        self._staging = asyncio.Lock()
        self._former: ClusterConfig | None = None
        self._waiting: Callable[[ReloadOutcome], None] | None = None
        self._changed: tuple[str, ...] = ()
        self._changed_by = ""
        self._tasks = BackgroundTasks()
        self.listen: Callable[[tuple[Address, ...]], None] = lambda _: None
        """A callback that binds sockets to this node's addresses from a new corosync.conf, and raises Refused if it cannot.

        It runs before this node agrees to the new file, because peers may then use the addresses at once.
        """

    def own_addresses(self) -> tuple[Address, ...]:
        """Return the address that this node listens on for each link."""
        return self._own_addresses_in(self.config)

    def _own_addresses_in(self, config: ClusterConfig) -> tuple[Address, ...]:
        nodes, _ = self._source.settings(config)
        return tuple(address for node in nodes if node.id == self._node for address in node.addresses if address is not None)

    async def unloaded_changes(self) -> ApiMessage:
        """Return how the file on disk differs from the configuration in effect, or an empty dict if it does not."""
        await self._files.wait_for_queued_writes()
        try:
            config = await asyncio.to_thread(self._source.load, "")
        except Refused as refused:
            return {"fault": refused.reports[0].as_one_line()}
        live, later = changed_setting_names(self.config, config)
        if not live and not later:
            return {}
        votes = [(node.id, node.votes) for node in config.nodelist]
        is_rolling = can_restart_one_node_at_a_time(self.config, config)
        return {"fault": "", "live": live, "later": later, "is_rolling": is_rolling, "votes": votes}

    async def reload_members_when_needed(self, is_needed: Callable[[], bool], step: EngineInputHandler) -> None:
        """Ask all members to load their corosync.conf whenever `is_needed` says that quorum depends on it. Run until cancelled.

        A reload that adds a node is refused if it would cost the quorum. If a member then boots with the new file, it has no
        quorum anyway, and the others would never admit the new node that could restore it. The reload has its usual
        safeguards. It succeeds only if all members have the file with which this node already runs.
        """
        while True:
            await asyncio.sleep(MEMBER_RELOAD_CHECK_INTERVAL_S)
            if is_needed() and not await self.unloaded_changes():
                self.change("", step, lambda _outcome: None, user="a node without quorum")
                await asyncio.sleep(MEMBER_RELOAD_RETRY_S)

    def on_reload_request(self, caller: Caller, request: ApiMessage, step: EngineInputHandler, send_reply: ReplySender) -> None:
        """Handle a tool's request to reload corosync.conf or, if the request has `text`, to replace it on all members.

        `send_reply` is called at once if the request is invalid, and otherwise when all members have replied.
        """

        def reply(outcome: ReloadOutcome) -> None:
            if outcome.is_applied:
                send_reply(caller.connection, success(request, reports=[report._asdict() for report in outcome.reports]))
            else:
                send_reply(caller.connection, failure(request, *outcome.reports, exit_code=4 if caller.uid != 0 else 1))

        text, confirm_s = request.get("text", ""), request.get("confirm_s", 0)
        if caller.uid != 0:
            reply(_failed_outcome(error("engine.not-root", "only root may change corosync.conf", "", "use sudo")))
        elif not isinstance(text, str) or not isinstance(confirm_s, int) or not 0 <= confirm_s <= CHANGE_CONFIRM_TIMEOUT_S_MAX:
            why = f"a string is required, and at most {CHANGE_CONFIRM_TIMEOUT_S_MAX} s to confirm it"
            reply(_failed_outcome(error("reload.request", "that is not a new corosync.conf", why)))
        else:
            self.change(text, step, reply, confirm_s, caller.user)

    def change(
        self,
        text: str,
        step: EngineInputHandler,
        done: Callable[[ReloadOutcome], None],
        confirm_s: int = 0,
        user: str = "a host that joins",
    ) -> None:
        """Ask all members to reload corosync.conf or, if `text` is not empty, to replace it with `text`.

        `done` is called with the outcome.
        """
        if self._waiting is None:
            self._waiting, self._changed, self._changed_by = done, (), user
            self._tasks.start_task(self._request_reload(text, confirm_s, step))
        else:
            done(
                _failed_outcome(
                    error("reload.under-way", "another reload is in progress", "", "wait a few seconds, then try again")
                )
            )

    async def _request_reload(self, text: str, confirm_s: int, step: EngineInputHandler) -> None:
        try:
            config, draft = await self._read_proposed_config(text)
            if text:
                self._changed = describe_changed_keys(await asyncio.to_thread(self._source.load, ""), config)
            step(ReloadRequested(draft, text, confirm_s))
        except Refused as refused:
            self._send_reload_outcome(_failed_outcome(*refused.reports))
        except Exception as bug:  # Always reply, or all later reloads would be refused as "in progress".
            self._send_reload_outcome(
                _failed_outcome(error("reload.failed", "corosync.conf is not applied: internal error", repr(bug), "see the log"))
            )
            raise

    def perform(
        self,
        effect: ReadAndValidateConfFile | ReloadEnded | ConfChangeSettled,
        step: EngineInputHandler,
        on_report: Callable[[Report], None],
    ) -> None:
        """Apply `effect` to `config` at once, and queue its changes of the files."""
        match effect:
            case ReadAndValidateConfFile():
                self._open_number = effect.number
                self._tasks.start_task(self._read_and_stage_file(effect, step))
            case ReloadEnded():
                self._on_reload_ended(effect, on_report)
            case ConfChangeSettled(is_kept):
                former, self._former = self._former, None
                if former is not None and not is_kept:
                    self.config = former
                    self._relog(former.logging)
                settled = self._files.thread.call(partial(self._source.keep_or_roll_back, is_kept=is_kept))
                settled.add_done_callback(lambda _: on_report(settled.result()))

    def _on_reload_ended(self, effect: ReloadEnded, on_report: Callable[[Report], None]) -> None:
        """Apply the new corosync.conf if all members agreed to it, or else discard it. Then report the outcome."""
        if effect.number == self._open_number:
            self._open_number = None
        reports = effect.reports
        change_files: Callable[[], tuple[Report, ...]] = tuple

        def report_outcome(faults: asyncio.Future[tuple[Report, ...]]) -> None:
            outcome = ReloadOutcome(effect.is_applied, (*faults.result(), *reports))
            for report in outcome.reports:
                on_report(report)
            if effect.is_asker:
                self._send_reload_outcome(outcome)

        try:
            if self._read is None or self._read[0].number != effect.number:
                return
            (asked, config), self._read = self._read, None
            if asked.text and effect.is_applied:
                self._former = self.config if effect.confirm_s else None
                change_files = partial(self._source.install_staged_file, keeps_rollback_copy=bool(effect.confirm_s))
            elif asked.text:
                change_files = self._source.discard_staged_file
            if effect.is_applied and effect.is_asker:
                on_report(self._describe_config_change(config, effect))
            if effect.is_applied:
                reports = self._apply_config(config, effect)
        finally:  # Always reply, or all later reloads would be refused as "in progress".
            self._files.thread.call(change_files).add_done_callback(report_outcome)

    async def _read_and_stage_file(self, effect: ReadAndValidateConfFile, step: EngineInputHandler) -> None:
        # On a slow disk, a change that has timed out may still be staging its file. It would delete that of the next change.
        async with self._staging:
            await self._stage_and_answer(effect, step)

    async def _stage_and_answer(self, effect: ReadAndValidateConfFile, step: EngineInputHandler) -> None:
        try:
            config, draft = await self._read_proposed_config(effect.text)
            self.listen(self._own_addresses_in(config))
            if effect.text:
                await self._files.thread.call(self._source.stage, effect.text)
        except Refused as refused:
            shown = [f"{report.where}: {report.what}" if report.where else report.what for report in refused.reports]
            more = f"; and {len(shown) - REFUSAL_REASONS_SHOWN_MAX} more" if len(shown) > REFUSAL_REASONS_SHOWN_MAX else ""
            step(ConfFileValidated(effect.number, None, "; ".join(shown[:REFUSAL_REASONS_SHOWN_MAX]) + more))
        except OSError as fault:
            step(
                ConfFileValidated(effect.number, None, f"{self._source.staged_path} cannot be written: {fault.strerror or fault}")
            )
        else:
            # Another member may have refused the change while this node was writing the new corosync.conf.
            # In that case, delete the staged file again.
            if effect.number != self._open_number:
                await self._files.thread.call(self._source.discard_staged_file)
                return
            self._read = effect, config
            step(ConfFileValidated(effect.number, draft))

    async def _read_proposed_config(self, text: str) -> tuple[ClusterConfig, ReloadedSettings]:
        await self._files.wait_for_queued_writes()  # The previous change may not have reached corosync.conf yet.
        return await asyncio.to_thread(self._parse_proposed_config, text)

    def _parse_proposed_config(self, text: str) -> tuple[ClusterConfig, ReloadedSettings]:
        """Parse a proposed corosync.conf: `text`, or the file on disk if `text` is empty. Raise Refused if it cannot be used.

        Return the whole configuration, and the settings that the membership engine needs. These settings include digests of
        the file on disk.
        """
        config = self._source.load(text)
        node = config.node(self._node)
        if text and node is None:
            raise Refused(error("config.local-node", f"node {self._node}, which is to agree, is not in the new nodelist"))
        if text and config.totem.cluster_name != self.config.totem.cluster_name:
            remedy = "stop it on all nodes first"
            raise Refused(
                error("config.renamed", "a cluster cannot change its name while it runs", "its keys depend on it", remedy)
            )

        force = config_after_reload(self.config, config, is_relisted=True)
        nodes, quorum = self._source.settings(force)
        present = self._source.load("") if text else config
        return config, ReloadedSettings(
            token_ms=force.failure_timeout_ms_max,
            floor_ms=force.own.silence_floor_ms,
            promised_ms=force.tolerated_node_silence_ms,
            corosync_timeout_ms=force.corosync_equivalent_timeout_ms,
            expected_votes=force.quorum.expected_votes or 0,
            digests=setting_digests(present, is_whole=bool(text)),
            cmap=cmap_keys(config, node),
            nodes=nodes,
            quorum=quorum,
            text=text or self._source.text(),
        )

    def _describe_config_change(self, config: ClusterConfig, reload_result: ReloadEnded) -> Report:
        """Return a notice that says which user changed which keys of corosync.conf.

        Only the node on which the change was requested knows the user's name.
        """
        live, later = changed_setting_names(self.config, config, is_relisted=reload_result.is_relisted)
        found = self._changed or (*live, *later) or ("nothing significant",)
        more = f", and {len(found) - CHANGED_KEYS_SHOWN_MAX} more" if len(found) > CHANGED_KEYS_SHOWN_MAX else ""
        what = f"{self._changed_by} has changed corosync.conf on all nodes: {', '.join(found[:CHANGED_KEYS_SHOWN_MAX])}{more}"
        why = (
            f"the previous file is restored after {reload_result.confirm_s} s, unless you confirm"
            if reload_result.confirm_s
            else ""
        )
        return notice("config.changed", what, why, "crm corosync confirm" if reload_result.confirm_s else "")

    def _apply_config(self, config: ClusterConfig, reload_result: ReloadEnded) -> tuple[Report, ...]:
        live, later = changed_setting_names(self.config, config, is_relisted=reload_result.is_relisted)
        self.config = config_after_reload(self.config, config, is_relisted=reload_result.is_relisted)
        self._relog(config.logging)
        if not live and not later:
            return (notice("config.unchanged", "the file matches the running configuration"),)
        reports = list(config.notices)
        if live:
            reports.append(notice("config.reloaded", f"applied on all members: {format_key_names(live)}"))
        if later:
            remedy = "restart standfast-engine, one node at a time"
            if not can_restart_one_node_at_a_time(self.config, config):
                remedy = RESTART_ALL_NODES_REMEDY
            if "standfast.engine" in later:
                remedy = "change it on all nodes at once, in maintenance mode: docs/engines.md, Switch to another engine"
            what = f"not applied until a restart: {format_key_names(later)}"
            if reload_result.obstacle:
                what = f"not applied yet: {format_key_names(later)}"
                remedy = f"correct that, and run corosync-cfgtool -R again. A restart applies the file too: {remedy}"
            reports.append(warning("config.restart-needed", what, reload_result.obstacle, remedy))
        return tuple(reports)

    def _send_reload_outcome(self, outcome: ReloadOutcome) -> None:
        waiting, self._waiting = self._waiting, None
        if waiting is not None:
            waiting(outcome)


def _failed_outcome(*reports: Report) -> ReloadOutcome:
    return ReloadOutcome(is_applied=False, reports=reports)


FETCH_RETRY_INTERVAL_S = 0.3
FETCH_ATTEMPTS_MAX = 10


class MemberConfigFetcher:
    """Fetches corosync.conf from every member, for tools that compare the files.

    The files travel in the engine's own datagrams, so SSH is not needed. Replies are collected only for pending requests.
    """

    def __init__(self, source: CorosyncConfFile, unloaded_changes: Callable[[], Awaitable[ApiMessage]]) -> None:
        self._source = source
        self._unloaded_changes = unloaded_changes
        self._open: dict[int, dict[NodeId, PeerFileReceived]] = {}
        self._count = 0
        self._tasks = BackgroundTasks()

    def on_fetch_request(
        self, caller: Caller, request: ApiMessage, peers: Sequence[NodeId], step: EngineInputHandler, send_reply: ReplySender
    ) -> None:
        """Handle a tool's request for the corosync.conf of each of `peers`. Send the reply through `send_reply`."""
        if caller.uid != 0:
            refusal = error("engine.not-root", "only root may read corosync.conf of the others", "", "use sudo")
            send_reply(caller.connection, failure(request, refusal, exit_code=4))
            return
        self._tasks.start_task(self._fetch_from_peers(caller, request, peers, step, send_reply))

    async def _fetch_from_peers(
        self, caller: Caller, request: ApiMessage, peers: Sequence[NodeId], step: EngineInputHandler, send_reply: ReplySender
    ) -> None:
        self._count += 1
        number = self._count
        came: dict[NodeId, PeerFileReceived] = {}
        self._open[number] = came
        try:
            for _ in range(FETCH_ATTEMPTS_MAX):
                missing = tuple(node for node in peers if node not in came)
                if not missing:
                    break
                step(PeerConfFilesRequested(number, missing))
                for _ in range(10):
                    await asyncio.sleep(FETCH_RETRY_INTERVAL_S / 10)
                    if len(came) == len(peers):
                        break
        except Refused as refused:
            send_reply(caller.connection, failure(request, *refused.reports))
            return
        finally:
            del self._open[number]

        found = [came.get(node) or PeerFileReceived(number, node, "", "it has not answered") for node in peers]
        files = [{"node": each.node, "text": each.text, "fault": each.fault} for each in found]
        reply = success(request, files=files)
        if unloaded := await self._unloaded_changes():
            reply["unloaded"] = unloaded
        send_reply(caller.connection, reply)

    def perform(self, effect: ReadConfFileForPeer | PeerFileReceived, step: EngineInputHandler) -> None:
        if isinstance(effect, ReadConfFileForPeer):
            self._tasks.start_task(self._send_own_file(effect, step))
        elif effect.number in self._open:
            self._open[effect.number][effect.node] = effect

    async def _send_own_file(self, effect: ReadConfFileForPeer, step: EngineInputHandler) -> None:
        try:
            text, fault = await asyncio.to_thread(self._source.text), ""
        except OSError as refused:
            text, fault = "", f"{self._source.path} cannot be read: {refused.strerror or refused}"
        step(ConfFileReadForPeer(effect.number, effect.asker, text, fault))


NAME_RESOLUTION_RETRY_INTERVAL_S = 3.0


def nodes_without_address(nodes: tuple[NodeConfig, ...]) -> tuple[str, ...]:
    """Return the names of the nodes that have no resolved address."""
    return tuple(node.name or f"node {node.id}" for node in nodes if not any(node.addresses))


async def wait_for_name_resolution(
    nodes: tuple[NodeConfig, ...],
    load: Callable[[], tuple[NodeConfig, ...]],
    step: Callable[[NodeNamesResolved], None],
    on_report: Callable[[Report], None],
    retry_s: float = NAME_RESOLUTION_RETRY_INTERVAL_S,
) -> None:
    """Retry name resolution until each of `nodes` has an address or has been removed from the file.

    `load` reads the nodelist and resolves its names, which can take seconds.
    """
    while names := nodes_without_address(nodes):
        await asyncio.sleep(retry_s)
        try:
            known = {node.id: node for node in await asyncio.to_thread(load)}
        except Refused:
            continue  # The file is probably being written. Try again later.

        nodes = tuple(
            node if any(node.addresses) else replace(node, addresses=known[node.id].addresses)
            for node in nodes
            if node.id in known
        )
        if found := [name for name in names if name not in nodes_without_address(nodes)]:
            step(NodeNamesResolved(nodes))
            on_report(notice("engine.names-known", f"the address of {', '.join(found)} is known now"))
