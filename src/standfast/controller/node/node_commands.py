"""Executes commands for this node and its remote nodes, and reports their results to the cluster."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from lxml.etree import _Element as Element

from standfast.agents.check.health_checks import CheckFailureDue
from standfast.base.agent_names import FAILOVER_IP, REMOTE_CONNECTION_AGENT
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.operations import STARTING_ACTIONS, OperationRequest, OpStatus, Rc
from standfast.cib import element_lookup
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.manager_messages import (
    CancelRecurringOperation,
    ExecuteOperation,
    ForgetResourceHistory,
    OperationEnded,
    RemoteOperationEnded,
)
from standfast.controller.node.own_status import RemoteAttributeBackup
from standfast.controller.node_effects import ClientRequested, RemoteTool
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.controller.rejoin.merge import merges_partitions
from standfast.controller.status_records import NodeKey, StatusChange
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import CancelRecurring, Result
from standfast.fencing.fencing_effects import FencingApproved
from standfast.remote.remote_effects import (
    ReleaseRemoteWatcher,
    RemoteHostStopping,
    RemoteNodeConnected,
    RemoteNodeDisconnected,
    RemoteNodeReady,
    RemoteOperationFinished,
    RemoteShutdownDecided,
    RemoteVerdictDue,
    RequestRemoteOperation,
    ResendRemoteNodeConnectedEvents,
    ResourceHistoryDeleted,
)
from standfast.remote.tool_sessions import ForwardToolRequestToManager
from standfast.scheduler.unpack.history_entries import ResourceHistory, read_history

LocalCommand = (
    OperationRequest | RequestRemoteOperation | FencingApproved | RemoteVerdictDue | ReleaseRemoteWatcher | CheckFailureDue
)


@dataclass(slots=True)
class _CommandsAwaitingMembershipCheck:
    """Commands that are held back until this node knows that it is still a cluster member.

    The evidence is that the cluster delivers this node's own broadcast `number` back to it. `seq` is that broadcast's position
    in the cluster's message order, or None until it is delivered.
    """

    number: int
    orders: tuple[LocalCommand, ...]
    seq: int | None = None


class StaleCommandGuard:
    """Delays commands that would be dangerous if stale, until this node has confirmed that it is still a member.

    A host that was frozen finds old commands in its message queue. Meanwhile the other nodes may have started the service,
    taken over the remote node's connection, or readmitted the host that was to be fenced. The frozen host cannot tell a
    command's age, because its clock may have been frozen too. So it broadcasts an empty message and waits for its delivery,
    which happens only if the host is still in the view:

        command delivered -> empty message sent -> delivered (and stable, if this node sequences the messages) -> command executed

    This costs one round trip for each start, each operation on a remote node, and each fencing action. Failover IPs wait too,
    although the keeper probes for the address first: on an overcommitted host, probe replies can arrive too late. If the view
    ends or this manager is declared absent, the waiting commands are dropped and the coordinator replans.

    The failure of a health check waits in the same way. A blip can be its cause, and the node that sequences the messages would
    otherwise stop the service at once, for a move to a node that does not hear it.

    Invariants (`check`): commands for the same target keep their order, so a command behind a waiting one waits too. A harmless
    command waits for no other reason. Every waiting command has its confirmation message sent by the end of the step.
    """

    def __init__(self, managers: PresentManagers, out: OutgoingMessages) -> None:
        self._managers = managers
        self._out = out
        self._unsent: list[LocalCommand] = []
        self._batches: list[_CommandsAwaitingMembershipCheck] = []
        self._stable_seq = 0

    def submit(self, command: LocalCommand) -> None:
        """Execute `command`, or queue it until this node is confirmed to be still a member.

        A command is executed at once only if it would do no harm even if it were outdated, and no earlier command for its
        target is queued.
        """
        if not _is_harmful_if_stale(command) and _command_target(command) not in {
            _command_target(each) for each in self._waiting_commands()
        }:
            self._out.add(command)
            return
        self._unsent.append(command)

    def _waiting_commands(self) -> tuple[LocalCommand, ...]:
        waiting: list[LocalCommand] = []
        for batch in self._batches:
            waiting += batch.orders
        return (*waiting, *self._unsent)

    def request_membership_confirmation(self) -> None:
        """Broadcast a message to verify that this node is still a member.

        One message covers all commands that were queued since the last call.
        """
        if self._unsent:
            orders = tuple(self._unsent)
            self._unsent = []
            self._batches.append(_CommandsAwaitingMembershipCheck(self._out.send_membership_check(), orders))

    def on_own_message_delivered(self, seq: int, message_number: int) -> None:
        """Record that this node's own broadcast `message_number` came back, at position `seq` in the cluster's message order.

        Then execute the queued commands that were waiting for that evidence that this node is still a member.
        """
        for asked in self._batches:
            if asked.seq is None and asked.number <= message_number:
                asked.seq = seq
        self._execute_confirmed_commands()

    def on_messages_received_by_all(self, seq: int) -> None:
        """Record that every member has received all messages up to `seq`.

        That can confirm that this node is still a member. Execute the queued commands that waited for this confirmation.
        """
        self._stable_seq = max(self._stable_seq, seq)
        self._execute_confirmed_commands()

    def drop_waiting_commands(self) -> tuple[LocalCommand, ...]:
        """Drop and return all queued commands. Called when the membership changes or the cluster declares this manager absent."""
        void = self._waiting_commands()
        self._batches.clear()
        self._unsent.clear()
        self._stable_seq = 0
        return void

    def _execute_confirmed_commands(self) -> None:
        while self._batches and self._is_membership_confirmed(self._batches[0].seq):
            self._out.add(*self._batches.pop(0).orders)
            self._execute_unblocked_commands()

    def _execute_unblocked_commands(self) -> None:
        """Execute the harmless commands that waited only for an earlier command, which has been executed now."""
        blocked_targets: set[tuple[str, str]] = set()

        def execute_or_keep(commands: Iterable[LocalCommand]) -> list[LocalCommand]:
            kept = []
            for command in commands:
                if _is_harmful_if_stale(command) or _command_target(command) in blocked_targets:
                    blocked_targets.add(_command_target(command))
                    kept.append(command)
                else:
                    self._out.add(command)
            return kept

        for batch in self._batches:
            batch.orders = tuple(execute_or_keep(batch.orders))
        self._unsent = execute_or_keep(self._unsent)

    def _is_membership_confirmed(self, seq: int | None) -> bool:
        if seq is None or self._managers.view is None:
            return False
        return seq <= self._stable_seq or self._managers.view.id.coordinator != self._managers.local

    def check(self) -> None:
        assert not self._unsent
        first = {_command_target(order): order for order in reversed(self._waiting_commands())}
        assert all(_is_harmful_if_stale(order) for order in first.values())


def _is_harmful_if_stale(command: LocalCommand) -> bool:
    """Return True if the command could do harm if it were outdated, for example after waiting in the queue of a frozen host."""
    if not isinstance(command, OperationRequest):
        return True
    return command.action in STARTING_ACTIONS or (command.agent.parts == REMOTE_CONNECTION_AGENT and command.action == "stop")


def _command_target(command: LocalCommand) -> tuple[str, str]:
    """Return what the command acts on, as (kind, name): a resource, a remote node, its watcher, a fencing job or a check.

    Commands with the same result are executed in the order in which they arrived.
    """
    match command:
        case OperationRequest():
            return "resource", command.resource
        case ReleaseRemoteWatcher(connection):
            return "resource", connection
        case RemoteVerdictDue(node):
            return "watcher", node
        case RequestRemoteOperation(node):
            return "node", node
        case FencingApproved(job):
            return "fencing", job
        case CheckFailureDue(attribute):
            return "check", attribute


@dataclass(frozen=True, slots=True)
class OperationReport:
    """The CIB changes and the event that report one finished operation to the cluster."""

    operations: tuple[StatusChange, ...]
    operation_ended: OperationEnded


def can_delay_reporting_result(result: Result) -> bool:
    """Return True if an operation's result may wait, to be reported to the cluster together with others.

    Failures and results for failover IPs must be reported at once.
    """
    return not lrm_rsc_op.has_failed(result) and result.request.agent.parts != FAILOVER_IP


def cancel_unanswered_probe_if_runs_elsewhere(root: Element, node: NodeKey, result: Result) -> Result:
    """Return the result to report from `node`. A probe that got no answer may be reported as cancelled instead of failed.

    Such a probe (executor/monitor_retries.py) is normally a failure, as in Pacemaker. The resource may be active on `node`, so
    it is stopped before it starts anywhere.

    If the resource is running on another node, that recovery would stop the healthy copy too. In that case the probe is
    reported as cancelled, and the next plan repeats it. This does not apply to clone instances, because they are meant to run
    on several nodes.
    """
    request = result.request
    is_unanswered = result.status in (OpStatus.TIMEOUT, OpStatus.ERROR) and result.rc == Rc.UNKNOWN_ERROR
    if (
        not (request.is_probe and is_unanswered)
        or "clone" in dict(request.meta)
        or not _runs_elsewhere(root, node, request.resource)
    ):
        return result
    return replace(result, status=OpStatus.CANCELLED)


def _runs_elsewhere(root: Element, node: NodeKey, resource: str) -> bool:
    for state in root.iterfind("status/node_state"):
        if state.get("id") == str(node) or state.get("crmd") == "offline":
            continue
        for element in state.iterfind("lrm/lrm_resources/lrm_resource"):
            if element.get("id") == resource:
                began, stopped = read_history(element).active_range
                if began > stopped:
                    return True
    return False


def resources_that_may_run(root: Element, node: NodeKey) -> frozenset[str]:
    """Return the ids of the histories on `node` that do not show their resource as stopped."""
    state = element_lookup.node_state(root, str(node))
    histories = () if state is None else map(read_history, state.iterfind("lrm/lrm_resources/lrm_resource"))
    return frozenset(history.id or "" for history in histories if not _is_stopped(history))


def _is_stopped(history: ResourceHistory) -> bool:
    if not history.ordered or any(entry.status == OpStatus.PENDING for entry in history.entries):
        return False
    last = history.ordered[-1]
    if last.is_probe:
        return last.rc in (Rc.NOT_RUNNING, Rc.NOT_INSTALLED, Rc.INVALID_PARAM)
    return (last.task, last.status, last.rc) == ("stop", OpStatus.DONE, Rc.OK)


def build_operation_report(
    node: NodeId,
    node_name: str,
    result: Result,
    entries: tuple[lrm_rsc_op.LrmRscOp, ...],
    abandoned_ids: tuple[str, ...],
    remote: str = "",
) -> OperationReport | None:
    """Build the CIB changes and the event for an operation result. Return None if there is nothing to report.

    `entries` are the history entries for the result, and `abandoned_ids` name the entries to delete. If the operation ran on a
    remote node, `remote` is its name and `node` is the cluster node that is connected to it.
    """
    request = result.request
    key = request.transition_key
    where = (node, request.resource)
    place = remote or node
    if result.status is not OpStatus.CANCELLED:
        record = status_records.HistoryRecord(place, node_name, request.resource, request.agent.parts, entries)
        rc = result.rc
        status = int(result.status)
        changes: tuple[StatusChange, ...] = ()
        if entries:
            changes += (record,)
        changes += tuple(status_records.delete_history_entry(place, request.resource, entry_id) for entry_id in abandoned_ids)
        if (over := lrm_rsc_op.failure_entry_id_to_delete(result)) is not None:
            changes += (status_records.delete_history_entry(place, request.resource, over),)
        return OperationReport(
            changes,
            OperationEnded(*where, request.action, request.interval_ms, key, rc, status, result.reason, result.reason_codes),
        )
    if not key:
        return None
    # The cluster asked to cancel this recurring operation, so report that the cancel action succeeded.
    if request.interval_ms:
        note = OperationEnded(*where, "cancel", request.interval_ms, key, lrm_rsc_op.expected_rc(key), int(OpStatus.DONE), "")
        deletions = (
            status_records.delete_history_entry(place, request.resource, request.key),
            status_records.delete_degraded_history_entries(place, request.resource, request.key),
        )
        return OperationReport(deletions, note)

    # A one-time operation was cancelled, for example because its resource is being stopped.
    return OperationReport((), OperationEnded(*where, request.action, 0, key, result.rc, int(OpStatus.CANCELLED), result.reason))


NOBODY_UID = 65534
"""The uid of the user "nobody", used for remote callers who have no account on this host."""


def remote_tool_request_to_api_request(tool_request: ForwardToolRequestToManager, admin_gid: int | None) -> ClientRequested:
    """Convert a request from a command-line tool on a remote node into a request to this node's API.

    A caller other than root is treated as a member of haclient, because the remote node's daemon admits nobody else.
    """
    groups: tuple[str, ...]
    if tool_request.user == "root":
        uid = 0
        groups = ()
    else:
        uid = NOBODY_UID
        groups = ("haclient",)
    request = {"id": tool_request.number, **tool_request.request}
    return ClientRequested(RemoteTool(tool_request.number), uid, admin_gid or 0, request, tool_request.user, groups)


_STANDBY_BY_START_STATE = {"standby": "on", "online": "off"}


class RemoteNodeRelay:
    """Relays commands to the remote nodes that this node is connected to, and reports their state and results.

    Invariant: a remote node accepts commands only after this node has reported it as connected since the last membership change.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self.needs_resend = False
        """True if a report about a remote node, or a command for one, was dropped.

        The state of the remote nodes must then be reported again.
        """
        self._attributes = RemoteAttributeBackup()

    # ---- Events from remote connections ----

    def on_connection_event(
        self, event: RemoteNodeConnected | RemoteNodeDisconnected | RemoteHostStopping | RemoteOperationFinished
    ) -> None:
        """Report to the cluster that a remote node has connected, disconnected, begun to shut down, or finished an operation."""
        root = self._replica.cib.root
        if self._managers.view is None and not isinstance(event, RemoteHostStopping):
            self.needs_resend = True
            return

        match event:
            case RemoteNodeConnected(node, is_new, again, start_state):
                # If the CIB has operation history for this remote node, the scheduler has planned with that history.
                # In that case report the connection as an unexpected change, so that the scheduler runs again.
                needs_plan = status_records.has_resource_history(root, node)
                attributes: tuple[StatusChange, ...] = ()
                if again and not is_new:
                    attributes = tuple(self._attributes.operations_to_restore_attributes(root, node))
                elif is_new and (standby := _STANDBY_BY_START_STATE.get(start_state)):
                    attributes = status_records.set_permanent_attributes(node, node, {"standby": standby})
                    needs_plan = True
                if is_new:  # The host may have booted without its SBD watcher. A watcher reports its reset time again.
                    attributes += status_records.set_watchdog_timeout(root, node, 0)
                self._out.propose((*status_records.mark_remote_online(node, is_new=is_new), *attributes), expected=not needs_plan)
                self._out.add(RemoteNodeReady(node, cib_queries.highest_call_id(root, node) + 1))
            case RemoteNodeDisconnected(node):
                is_removed = not cib_queries.is_remote_node_configured(root, node)
                self._out.propose(status_records.mark_remote_offline(node, is_removed=is_removed), expected=True)
            case RemoteHostStopping(node):
                settings = self._managers.settings
                is_left_alone = node in (*settings.unmanaged_resources(self._managers.local), *settings.nodes_in_maintenance)
                is_ours = self._managers.view is not None and not is_left_alone
                if is_ours:
                    stops = status_records.set_transient_attribute(node, node, "shutdown", str(self._out.now.wall_s))
                    self._out.propose((stops,))
                self._out.add(RemoteShutdownDecided(node, is_ours))
            case RemoteOperationFinished():
                self._on_operation_ended(event)

    def _on_operation_ended(self, event: RemoteOperationFinished) -> None:
        node = event.node
        result = cancel_unanswered_probe_if_runs_elsewhere(self._replica.cib.root, node, event.result)
        entries = lrm_rsc_op.history_entries_for_result(result, node, result.metadata)
        history = tuple(cib_queries.history_entries(self._replica.cib.root, node, result.request.resource))
        entries = (*lrm_rsc_op.lasting_promotion(result, entries, {each.get("id", "") for each in history}), *entries)
        abandoned_ids = lrm_rsc_op.abandoned_entry_ids(result, history)
        report = build_operation_report(self._managers.local, node, result, entries, abandoned_ids, node)
        if report is not None:
            self._out.propose(report.operations, event=RemoteOperationEnded(node, report.operation_ended), expected=True)

    def save_attributes_before_cib_sync(self) -> None:
        """Remember the remote nodes' transient attributes, because another partition's CIB may be about to replace this one."""
        view = self._managers.view
        self._attributes.save(self._replica.cib.root, is_parted=view is None or bool(view.left))

    def on_cib_agreed(self, *, replaced: bool) -> None:
        """Report the state of this node's remote nodes again, if it may have been lost while the members chose a common CIB.

        `replaced` is True if another node's CIB was chosen. The report also restarts the recurring monitors on the remote
        nodes. Without the monitors, a service that failed in the meantime would never be recovered.
        """
        view = self._managers.view
        self._attributes.on_cib_synced(has_met=self._managers.merge.is_under_way and view is not None and merges_partitions(view))
        if replaced or self.needs_resend:
            self._resend_remote_node_states()

    def on_remote_state_report_lost(self) -> None:
        """Report the state of this node's remote nodes to the cluster again, because an earlier report was lost.

        If the members have not agreed on a CIB yet, the new report waits until they have.
        """
        self.needs_resend = True
        if self._replica.is_synced:
            self._resend_remote_node_states()

    def _resend_remote_node_states(self) -> None:
        self.needs_resend = False
        self._out.add(ResendRemoteNodeConnectedEvents())

    # ---- Totally ordered commands and results ----

    def on_command(
        self, remote: str, command: ExecuteOperation | CancelRecurringOperation | ForgetResourceHistory, guard: StaleCommandGuard
    ) -> None:
        """Forward the coordinator's `command` to the remote node `remote`, if the command is for this node to carry out.

        `guard` holds the command back until this node has confirmed that it is still a cluster member.
        """
        local = self._managers.local
        match command:
            case ExecuteOperation(target, request):
                if target == local:
                    guard.submit(RequestRemoteOperation(remote, request))
                self._out.publish_command(target, request, remote)
            case CancelRecurringOperation(target, resource, action, interval_ms, key) if target == local:
                guard.submit(RequestRemoteOperation(remote, CancelRecurring(resource, action, interval_ms, key)))
            case ForgetResourceHistory(histories):
                for _, resource in histories:
                    guard.submit(RequestRemoteOperation(remote, ResourceHistoryDeleted(resource)))

    def publish_result(self, remote: str, ended: OperationEnded) -> None:
        """Publish a remote operation's result to event subscribers.

        Cancelled operations are skipped. If a lost connection cancelled the operation, the connection failure
        is reported instead.
        """
        if ended.status == OpStatus.CANCELLED:
            return
        self._out.publish_result(ended, remote)
