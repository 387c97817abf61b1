"""The I/O of the manager process: feeds events to the manager's decision logic, and performs the effects that it returns.

No change is made known before it is on disk. After a `WriteJournalData` effect, messages to the cluster engine and to
clients wait until the journal is synced, unless the disk stalls or fails (journal_writer.py). Status replies do not wait.

A separate process, the address keeper, holds the failover IPs. With Corosync or etcd, the manager forwards the confirmed
membership to the address keeper.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from standfast.agents.check.health_checks import CheckTcpService, SetNodeAttribute
from standfast.agents.database.contract import DriveServer, ReleaseDriver
from standfast.agents.ip.ip_effects import LateLeaseRenewalCount
from standfast.api.permissions import is_allowed_for_monitoring
from standfast.base.effects import SetTimer, TimerFired, TimerName
from standfast.base.ids import NodeId
from standfast.base.node_attributes import DISK_FULL_ATTRIBUTE
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.base.report import LogReport, Refused, Report, error, warning
from standfast.cib.journal import JOURNAL_BYTES_MAX, recover_newest_record
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.client.local_files import CONFIG_FILE, is_disk_full
from standfast.clouds.cloud_contract import RecordClaim
from standfast.controller import node_effects as fx
from standfast.controller.node import node_commands
from standfast.controller.observers.observer_effects import ManagerStarted
from standfast.controller.requests.pending_answers import Requester
from standfast.diagnosis.drill_schedule import is_drill_or_cleanup_due
from standfast.engine.engine_contract import Alive, ClientEvent, EngineReportLogged, LeaveCluster, MembershipConfirmed
from standfast.engine.engine_effects import MembershipSummaryTracker
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.executor.executor_effects import RunSystemdJob, WatchInheritedProcess
from standfast.host.atomic_file import write_file
from standfast.host.host_interfaces import capture_engine_traffic
from standfast.host.process_status import kernel_boot_id
from standfast.host.sbd_host import read_watcher_state
from standfast.host.secret_ledger import SecretLedger
from standfast.processes.manager import ManagerEventRouter
from standfast.remote.remote_effects import (
    ConnectionEffect,
    ManagerRepliedToTool,
)
from standfast.remote.tool_sessions import ForwardToolRequestToManager
from standfast.runtime.agents.agent_runner import AgentRunner
from standfast.runtime.agents.operation_processes import OperationProcesses
from standfast.runtime.agents.service_checks import ServiceHealthChecker
from standfast.runtime.api_server import Caller, JsonLineServer
from standfast.runtime.cloud_worker_connection import CloudWorkerConnection
from standfast.runtime.databases.driver_connections import DriverConnections
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.runtime.host_watchdog import HostReset
from standfast.runtime.journal_file import JOURNAL_FILE_NAME, JournalFile, read_file
from standfast.runtime.keeper.address_keeper_connection import Answer as KeeperAnswer
from standfast.runtime.keeper.address_keeper_connection import KeeperConnection
from standfast.runtime.manager import scheduler_process as planning
from standfast.runtime.manager.cib_file_copy import CibFileCopy
from standfast.runtime.manager.cluster_layer_connection import ClusterLayerConnection
from standfast.runtime.manager.engine_connection import KEEPER_HANGS_CODE
from standfast.runtime.manager.file_worker_connection import FileWorkerConnection
from standfast.runtime.manager.finished_claims import record_claim
from standfast.runtime.manager.journal_writer import JournalWriter
from standfast.runtime.manager.observer_runner import ObserverRunner, read_clocks
from standfast.runtime.manager.record_history import HistoryRecorder
from standfast.runtime.manager.resource_log_requests import ResourceLogServer
from standfast.runtime.manager.roll_turns import RollTurns
from standfast.runtime.manager.secret_access import SecretAccess
from standfast.runtime.node_start import NodePaths
from standfast.runtime.remote_tls import RemoteConnections
from standfast.runtime.tickle.client_tickler import ClientTickler
from standfast.sharing.sharing_effects import AccessSecrets, ScanConnections, TickleConnections

SAVED_DISCARDED_CIBS_MAX = 20
SBD_POLL_INTERVAL_S = 5.0
"""How often to check whether `sbd` runs on this host."""
SBD_POLL_INTERVAL_WHILE_JOINING_S = 0.5
"""How often a node that is still joining checks whether its SBD daemon runs.

The check is frequent so that the other nodes know about the daemon as soon as this node has joined.
"""
DRILL_POLL_S, DRILL_RETRY_S = 10.0, 300.0
"""How often the coordinator checks whether a failover drill is due, and how long it waits after the drill command has failed."""
DISK_SPACE_POLL_INTERVAL_S = 5.0
PACKET_CAPTURE_CACHE_TTL_S = 15.0
"""How long the result of a packet capture is shown on the web page. A new capture starts after a third of this time."""
JOURNAL_WAIT_AT_EXIT_S_MAX = 5.0
"""How long an exiting manager waits for the journal, so that its last messages are sent before the node leaves the cluster."""


def read_journal(state_dir: Path, local_node: NodeId, session: int) -> ReplicatedCib:
    """Restore the replicated CIB from the journal. Raise Refused if the journal exists but cannot be read."""
    data = read_file(state_dir / JOURNAL_FILE_NAME, JOURNAL_BYTES_MAX)
    return ReplicatedCib(local_node, session, recover_newest_record(data) if data else None)


class ManagerProcessRunner:
    """Runs the manager's decision logic (a `ManagerEventRouter`) on an asyncio loop, and performs all I/O for it."""

    def __init__(
        self,
        node: ManagerEventRouter,
        run_dir: Path,
        state_dir: Path,
        planner: planning.SchedulerConnection,
        runner: AgentRunner,
        cluster_layer: ClusterLayerConnection,
        keeper: KeeperConnection,
        on_report: Callable[[Report], None],
        admin_gid: int | None,
        *,
        passes_on_membership: bool,
        proof_command: Sequence[str],
        cib_copy: CibFileCopy | None = None,
        config_file: Path = Path(CONFIG_FILE),
    ) -> None:
        """Set up the manager process from its parts.

        Besides root, members of the group `admin_gid` may use the local API.

        Set `passes_on_membership` when running on Corosync or etcd. The manager then forwards the cluster membership to the
        address keeper, the process that holds the failover IPs.
        """
        self._node = node
        self._run_dir, self._state_dir = run_dir, state_dir
        self._planner = planner
        self._runner = runner
        self._cluster_layer = cluster_layer
        self._log = on_report
        self._admin_gid = admin_gid
        self._journal = JournalWriter(JournalFile(state_dir / JOURNAL_FILE_NAME), self._handle_manager_event, on_report)
        self._cib_copy = cib_copy
        self._keeper = keeper
        self._membership = MembershipSummaryTracker() if passes_on_membership else None
        self._timers: dict[TimerName, asyncio.TimerHandle] = {}
        self._api = JsonLineServer(
            run_dir / "manager.sock",
            0o660,
            self._on_api_request,
            self._on_client_closed,
            group=admin_gid,
            may_watch=is_allowed_for_monitoring,
        )
        self._history = HistoryRecorder(node.controller, (state_dir, run_dir), cluster_layer.say, on_report)
        self._observers = ObserverRunner(
            node,
            (state_dir, run_dir),
            self._history,
            proof_command,
            to_manager=self._handle_manager_event,
            perform=self._perform_manager_effects,
            on_report=on_report,
        )
        self._command_environment = {"STANDFAST_RUN_DIR": str(run_dir), "STANDFAST_STATE_DIR": str(state_dir)}
        self._roll = RollTurns(node.controller, self._command_environment, on_report)
        self._backups = DedicatedThread("backups")
        self._secrets = SecretAccess(SecretLedger(state_dir), self._handle_manager_event)
        self._tickler = ClientTickler(self._handle_manager_event, on_report)
        paths = NodePaths(config_file, run_dir, state_dir)
        self._files = FileWorkerConnection(
            node.controller, node.executor.is_starting_service, paths, self._handle_manager_event, on_report
        )
        self._late_renewals = 0
        self._leaves_cluster_at_exit = False
        self._wire = PacketCaptureService()
        log_file = node.settings.agents.log_file if node.settings.agents else ""
        self._resource_logs = ResourceLogServer(node.controller, cluster_layer.say, log_file, state_dir)

    async def run(self) -> fx.ExitManager:
        """Run until the node stops, and return its final ExitManager effect."""
        self._loop = asyncio.get_running_loop()
        self._stopped: asyncio.Future[fx.ExitManager] = self._loop.create_future()
        for signal_number in (signal.SIGTERM, signal.SIGINT):
            self._loop.add_signal_handler(signal_number, self._handle_manager_event, fx.TerminationRequested())

        self._processes = OperationProcesses(
            self._handle_manager_event,
            runner=self._runner,
            is_unmanaged=self._node.controller.is_unmanaged_here,
            has_quorum=lambda: self._node.controller.has_quorum,
            on_unit_ended=self._handle_manager_event,
        )
        self._services = ServiceHealthChecker(self._handle_manager_event)
        self._databases = DriverConnections(self._run_dir, self._handle_manager_event)
        self._cloud = CloudWorkerConnection(self._loop, self._handle_manager_event, self._log)
        self._remote = RemoteConnections(self._loop, self._handle_manager_event)
        self._perform_manager_effects(self._node.start(read_clocks()))
        self._observers.feed(ManagerStarted(kernel_boot_id()), *self._node.observations)
        self._files.review()

        tasks = [
            asyncio.create_task(
                self._serve_helper_and_exit_if_it_dies(self._planner.serve, "manager.no-planner", "the scheduler's process"),
                name="planner",
            ),
            asyncio.create_task(
                self._serve_helper_and_exit_if_it_dies(
                    self._runner.receive_agent_exits, "manager.no-runner", "the process that starts agents"
                ),
                name="agents",
            ),
            asyncio.create_task(self._keeper.serve(self._on_keeper_connected, self._on_keeper_answer), name="keeper"),
            asyncio.create_task(self._cluster_layer.serve(self._on_engine_event, self._on_engine_lost), name="engine"),
            asyncio.create_task(self._monitor_sbd_daemon(), name="watcher"),
            asyncio.create_task(self._monitor_disk_space(), name="disk"),
            asyncio.create_task(self._run_drills_when_due(), name="drills"),
            asyncio.create_task(self._roll.serve(), name="roll"),
        ]
        if self._cib_copy is not None:
            tasks.append(asyncio.create_task(self._cib_copy.keep_file_up_to_date(), name="cib-copy"))

        await asyncio.sleep(0)  # Let the scheduler connection open before anything asks for a plan.
        await self._api.start()
        self._history.start()
        self._journal.start()

        try:
            last_effect = await self._stopped
            await self._send_last_engine_requests()
            return last_effect
        finally:
            self._tickler.close()
            self._observers.stop_jobs()
            await self._cluster_layer.close()
            for task in tasks:
                task.cancel()
            await self._api.stop()
            await self._processes.stop()
            self._services.close()
            await self._databases.close()
            await self._cloud.close()
            await self._files.close()
            self._remote.close()
            self._resource_logs.close()
            self._observers.close()
            await self._history.stop()
            self._backups.close(wait=True)
            self._journal.close()
            self._secrets.close()
            if self._cib_copy is not None:
                self._cib_copy.refresh()

    async def _send_last_engine_requests(self) -> None:
        """Let the messages that wait for the journal go out, and then ask the engine to leave if the manager has decided so.

        The request to leave makes no change known, so it is sent even if the disk fails or hangs. Otherwise the engine would
        stay a member without a manager.
        """
        await self._journal.wait_for_queued_writes(JOURNAL_WAIT_AT_EXIT_S_MAX)
        if self._leaves_cluster_at_exit:
            self._cluster_layer.say(LeaveCluster())

    def _handle_manager_event(self, event: fx.NodeInput) -> None:
        if isinstance(event, AgentExited):
            self._resource_logs.on_agent_exit(time.time(), event)
        try:
            effects = self._node.step(read_clocks(), event)
            observations = self._node.observations
            self._perform_manager_effects(effects)
        except Exception as bug:
            what = "the manager hit an internal error and is restarting"
            self._log(error("manager.bug", what, repr(bug), "report it, with the log"))
            raise SystemExit(1) from bug
        self._observers.feed(*observations)
        self._files.review()

    def _perform_manager_effects(self, effects: tuple[fx.NodeEffect, ...]) -> None:
        for effect in effects:
            match effect:
                case fx.ToEngine():
                    self._send_engine_request(effect)
                case fx.ReplyToClient():
                    self._send_api_reply(effect)
                case fx.ToKeeper(request):
                    self._keeper.send(request)
                case RunAgent() | RunSystemdJob() | WatchInheritedProcess() | KillAgent():
                    self._resource_logs.failed_outputs.on_run(time.time(), effect)
                    self._processes.perform(effect)
                case SetTimer():
                    self._set_timer(effect)
                case fx.WriteJournalData():
                    self._write_to_journal(effect)
                case fx.AskPlan() | fx.Document() | fx.Follow() | fx.PreparePlans():
                    self._planner.send(effect)
                case LogReport(report):
                    self._log(report)
                case fx.SaveDroppedCib(name, data):
                    self._backups.call(self._save_discarded_cib, name, data)
                case fx.ExitManager():
                    if effect.resets_host:
                        HostReset().reset_or_power_off("reboot", effect.report.what, flushes=False)
                    if not self._stopped.done():
                        self._stopped.set_result(effect)
                case _:
                    self._send_outbound_request(effect)

    def _send_engine_request(self, effect: fx.ToEngine) -> None:
        if isinstance(effect.request, LeaveCluster):  # ExitManager always follows this request.
            self._leaves_cluster_at_exit = True
        elif isinstance(effect.request, Alive):
            self._cluster_layer.say(effect.request)
        else:
            self._journal.run_after_writes_synced(effect, partial(self._cluster_layer.say, effect.request))

    def _send_outbound_request(self, request: fx.OutboundRequest | fx.AnswerFromHost | DriveServer | ReleaseDriver) -> None:
        if isinstance(request, CheckTcpService):
            self._services.start_check(request)
        elif isinstance(request, DriveServer | ReleaseDriver):
            self._databases.perform(request)
        elif isinstance(request, fx.AnswerFromHost):
            self._loop.call_soon(self._answer_from_host, request)  # If a query fails, the manager must still go on.
        elif isinstance(request, AccessSecrets):
            self._secrets.perform(request)
        elif isinstance(request, ScanConnections | TickleConnections):
            self._tickler.perform(request)
        elif isinstance(request, ConnectionEffect):
            self._remote.perform(request)
        elif isinstance(request, ForwardToolRequestToManager):
            self._loop.call_soon(
                self._handle_manager_event, node_commands.remote_tool_request_to_api_request(request, self._admin_gid)
            )
        elif isinstance(request, RecordClaim):
            record_claim(self._run_dir, request)
        else:
            self._cloud.perform(request)

    def _send_api_reply(self, answer: fx.ReplyToClient) -> None:
        send: Callable[[], object]
        if isinstance(answer.connection, fx.RemoteTool):
            reply = ManagerRepliedToTool(answer.connection.number, answer.message)
            send = partial(self._loop.call_soon, self._handle_manager_event, reply)
        else:
            send = partial(self._api.send, answer.connection, answer.message)
        if answer.at_once:
            send()
        else:
            self._journal.run_after_writes_synced(answer, send)

    def _set_timer(self, timer: SetTimer) -> None:
        if old := self._timers.get(timer.name):
            old.cancel()
        self._timers[timer.name] = self._loop.call_at(timer.at_us / 1e6, self._handle_manager_event, TimerFired(timer.name))

    # ---- disk ----------------------------------------------------------------------------------------------------

    def _write_to_journal(self, effect: fx.WriteJournalData) -> None:
        self._journal.store(effect)
        self._roll.on_cib_stored()
        if self._cib_copy is not None:
            self._cib_copy.on_journal_record(effect.data)

    def _save_discarded_cib(self, name: str, data: bytes) -> None:
        """Keep a configuration that a merge has replaced, and delete the oldest ones. This runs in a thread."""
        folder = self._state_dir / "dropped"
        try:
            folder.mkdir(mode=0o700, exist_ok=True)
            for old in sorted(folder.iterdir(), key=lambda path: path.lstat().st_mtime_ns)[: -SAVED_DISCARDED_CIBS_MAX + 1]:
                old.unlink()
            write_file(folder / name, data)
        except OSError as fault:
            self._log(error("manager.not-kept", f"cannot keep {folder / name}", str(fault)))

    # ---- connections ---------------------------------------------------------------------------------------------

    async def _monitor_disk_space(self) -> None:
        """Set a node attribute while this node's disk is full, because a warning in the local log might not fit.

        The check runs in a thread, because a disk can hang.
        """
        thread = DedicatedThread("disk-space")
        folder, was_full = str(self._state_dir), None
        while True:
            await asyncio.sleep(DISK_SPACE_POLL_INTERVAL_S)
            if (is_now := await thread.call(is_disk_full, folder)) != was_full:
                self._handle_manager_event(SetNodeAttribute(DISK_FULL_ATTRIBUTE, folder if is_now else ""))
            was_full = is_now

    async def _monitor_sbd_daemon(self) -> None:
        while True:
            seen = read_watcher_state()
            # Tell the manager whether the SBD daemon runs, and how soon its watchdog resets this host if the node is lost.
            # Only the embedded engine guarantees that time, because only it confirms the membership to the SBD daemon.
            # With Corosync or etcd, report 0 for "no guarantee".
            self._handle_manager_event(fx.WatchdogStatus(seen.is_there, seen.resets_in_s if self._membership is None else 0))
            await asyncio.sleep(SBD_POLL_INTERVAL_S if self._node.controller.is_cib_synced else SBD_POLL_INTERVAL_WHILE_JOINING_S)

    async def _run_drills_when_due(self) -> None:
        """Run `crm drill`, a scheduled test of failover, whenever it is due and this node is the coordinator.

        The drill runs in its own process, so that its memory is freed afterwards. It can thus also move resources back even if
        the manager exits.
        """
        controller = self._node.controller
        command = (sys.executable, "-m", "standfast.shell.main", "drill", "--due")
        folders = self._command_environment
        nothing, pipe = asyncio.subprocess.DEVNULL, asyncio.subprocess.PIPE
        while True:
            await asyncio.sleep(DRILL_POLL_S)
            if not (
                controller.is_cib_synced
                and controller.managers.is_coordinator
                and is_drill_or_cleanup_due(controller.cib.root, int(time.time()))
            ):
                continue
            try:
                process = await asyncio.create_subprocess_exec(
                    *command, stdin=nothing, stdout=nothing, stderr=pipe, env=os.environ | folders, start_new_session=True
                )
                said = (await process.communicate())[1].decode(errors="replace").strip()[-500:]
                fault = (said or f"exit code {process.returncode}") if process.returncode else ""
            except OSError as refused:
                fault = str(refused)
            if fault:
                self._log(
                    warning("drill.failed", "the weekly drill, or the cleanup after one, failed", fault, "crm drill --plan")
                )
                await asyncio.sleep(DRILL_RETRY_S)

    def _on_engine_event(self, event: ClientEvent) -> None:
        if isinstance(event, EngineReportLogged):
            if event.report.code == KEEPER_HANGS_CODE:
                self._keeper.disconnect_from_killed_keeper()
            self._observers.feed(LogReport(event.report))
            return
        if self._membership is not None and self._membership.on_event(event):
            # Send the new membership to the address keeper process first, because the manager's own handling is slower.
            self._keeper.send(self._membership.current)
        self._resource_logs.on_engine_event(event)
        if isinstance(event, MembershipConfirmed):
            self._remote.set_patience(event.patience_us // 1000)
            self._keeper.on_membership_confirmed()
        self._handle_manager_event(fx.EngineEvent(event))
        self._history.on_engine_event(event)

    def _on_engine_lost(self, reason: str) -> None:
        self._keeper.on_engine_lost()
        if self._membership is not None:
            self._membership = MembershipSummaryTracker()
            self._keeper.send(ConfirmedMembership())
        self._handle_manager_event(fx.EngineLost(reason))

    def _on_keeper_connected(self) -> None:
        self._handle_manager_event(fx.KeeperConnected())
        if self._membership is not None:
            self._keeper.send(self._membership.current)

    def _on_keeper_answer(self, answer: KeeperAnswer) -> None:
        if isinstance(answer, LateLeaseRenewalCount):
            self._late_renewals = answer.count
        elif isinstance(answer, EngineReportLogged):
            self._observers.feed(answer.as_log_report(read_clocks().us))
        else:
            self._handle_manager_event(answer)

    async def _serve_helper_and_exit_if_it_dies(
        self, serve: Callable[[Callable[[fx.NodeInput], None]], Awaitable[None]], code: str, helper: str
    ) -> None:
        """Handle the messages of a helper process that the manager depends on, and exit the manager if the helper dies."""
        with contextlib.suppress(asyncio.CancelledError):
            await serve(self._handle_manager_event)
            self._log(error(code, f"{helper} died", "", "the manager restarts with a new one"))
            raise SystemExit(1)

    def _on_client_closed(self, caller: Caller) -> None:
        self._handle_manager_event(fx.ClientDisconnected(caller.connection))

    def _on_api_request(self, caller: Caller, request: dict[str, Any]) -> None:
        self._handle_manager_event(
            fx.ClientRequested(caller.connection, caller.uid, caller.gid, request, caller.user, caller.groups)
        )

    def _answer_from_host(self, request: fx.AnswerFromHost) -> None:
        asker = Requester(request.connection, request.request_id)

        def answer(result: Mapping[str, object] | Refused) -> None:
            reply = asker.failure_reply(result) if isinstance(result, Refused) else asker.success_reply(**result)
            self._send_api_reply(fx.ReplyToClient(*reply, at_once=True))

        match request.query:
            case fx.HistoryQuery():
                self._history.read(request.query, answer)
            case fx.TrafficQuery():
                self._wire.on_capture_request(request.query, lambda wire: answer({"wire": wire}))
            case fx.LogQuery():
                self._resource_logs.read(request.query, answer)
            case fx.FiguresQuery():
                answer(self._metrics())

    def _metrics(self) -> dict[str, object]:
        return {
            "late_renewals": self._late_renewals,
            "known_connections": self._node.connections.lists.stored_connection_counts(),
            "waiting_operations": self._node.executor.throttled_resource_count,
            "journal_writes": self._journal.durations.as_json(),
        }


class PacketCaptureService:
    """Captures cluster traffic on behalf of the web UI and the command-line tools, which may lack the permission.

    One capture runs at a time, in a thread.
    """

    def __init__(self) -> None:
        self._looking: asyncio.Future[None] | None = None
        self._seen: tuple[float, dict[str, Any]] = (-PACKET_CAPTURE_CACHE_TTL_S, {})

    def on_capture_request(self, request: fx.TrafficQuery, send_reply: Callable[[dict[str, Any]], object]) -> None:
        """Answer a tool's request for a packet capture, which shows why other nodes cannot be reached."""
        age_s = time.monotonic() - self._seen[0]
        if (self._looking is None or self._looking.done()) and (request.waits or age_s >= PACKET_CAPTURE_CACHE_TTL_S / 3):
            self._looking = asyncio.get_running_loop().run_in_executor(None, self._capture, request)
        if request.waits and self._looking is not None:
            self._looking.add_done_callback(lambda _: send_reply(self._seen[1]))
        else:
            send_reply(self._seen[1] if age_s < PACKET_CAPTURE_CACHE_TTL_S else {})

    def _capture(self, request: fx.TrafficQuery) -> None:
        try:
            hosts = [str(ipaddress.ip_address(host)) for host in request.hosts]
            seen = capture_engine_traffic(hosts, request.port)
        except (OSError, ValueError):
            seen = {}  # The addresses are invalid, or capturing is not permitted, as in some containers.
        self._seen = time.monotonic(), seen
