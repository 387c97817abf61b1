"""The controller's entry point. It dispatches local inputs, membership views and manager messages to the controller's parts.

    coordinator/            decides which node coordinates, and carries out plans
    node/                   runs commands on this node, reports their results, and leaves the cluster
    observers/              follow the cluster's events: history, log, alerts, verdict and readiness
    rejoin/                 decides what follows when a node returns or partitions merge
    requests/               serves requests from local tools
    outgoing_messages.py    collects all output

A manager message is handled in four steps:

1. The cluster layer delivers it in total order.
2. It is dropped as stale if it depends on a view or a configuration that has changed.
3. The replicated CIB applies its change.
4. Its commands and events take effect.
"""

from __future__ import annotations

from msgspec.structs import replace

from standfast.agents.check.health_checks import CheckFailureDue, SetNodeAttribute
from standfast.agents.database.contract import Publication
from standfast.agents.ip.ip_effects import ClusterLinkState, TakeoverExpected
from standfast.base.byte_reader import Malformed
from standfast.base.cluster_events import CibChanged, TransitionChanged, ViewChanged
from standfast.base.data_record import DATA_RECORD_CODEC
from standfast.base.effects import ControllerTimer, TimerFired
from standfast.base.exit_codes import EXIT_TEMPORARY_FAILURE
from standfast.base.ids import NodeId
from standfast.base.operations import StartMayBeRetried
from standfast.base.report import LogReport, Refused, error, notice, warning
from standfast.cib import cib_effects
from standfast.cib.address_lookup import nodes_running_resource, nodes_with_pending_operation
from standfast.cib.apply_change import ChangeOutcome
from standfast.cib.cib_document import Cib
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import AddressGate, GateChanged, SetClusterProperty, SetPermanentAttributes
from standfast.controller import cib_queries, manager_messages, node_effects, outgoing_messages, status_records
from standfast.controller.coordinator.absences import absences, nodes_found_down
from standfast.controller.coordinator.coordinator_role import CoordinatorRole
from standfast.controller.coordinator.lone_boot import LoneRunJudge
from standfast.controller.coordinator.new_third_vote import NewThirdVote
from standfast.controller.coordinator.waits import Work
from standfast.controller.manager_messages import ManagerEvent, ManagerMessage
from standfast.controller.node.attribute_updates import Dampener
from standfast.controller.node.database_link import DatabaseLink
from standfast.controller.node.keeper_policy import KeeperPolicy
from standfast.controller.node.local_node import LocalNode
from standfast.controller.observers.observer_effects import ChangeApplied
from standfast.controller.outgoing_messages import Effect, OutgoingMessages
from standfast.controller.present_managers import LocalNodeIdentity, PresentManagers
from standfast.controller.rejoin.overwritten_changes import OverwrittenChangeReplay
from standfast.controller.requests.api_verbs import VERBS
from standfast.controller.requests.pending_answers import concurrent_change_refusal
from standfast.controller.requests.tool_requests import ToolRequestDispatcher
from standfast.engine.engine_contract import (
    Alive,
    BroadcastDelivered,
    ClientAbsent,
    CongestionChanged,
    LoneRunRule,
    MembershipConfirmed,
    MessagesBecameStable,
    NodesDeclaredLost,
    QuorumChanged,
    ViewInstalled,
)
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG
from standfast.executor.executor_effects import DelayedStartsDropped, Result, SetActionLimits
from standfast.executor.load_throttling import parse_action_limit
from standfast.fencing.fencing_effects import FencingJobFinished, RequestFencingApproval
from standfast.remote.remote_effects import (
    RemoteHostStopping,
    RemoteNodeConnected,
    RemoteNodeDisconnected,
    RemoteOperationFinished,
)
from standfast.scheduler.settings import SettingsCache

_AgentEvent = Result | DelayedStartsDropped | SetNodeAttribute | StartMayBeRetried | FencingJobFinished | RequestFencingApproval
_CloudEvent = SetPermanentAttributes | GateChanged
_RemoteNodeEvent = RemoteNodeConnected | RemoteNodeDisconnected | RemoteHostStopping | RemoteOperationFinished
Input = node_effects.NodeInput | _AgentEvent | _CloudEvent | _RemoteNodeEvent | Publication | CheckFailureDue


class Controller:
    """The controller's state machine. `step` handles one input and returns the resulting effects.

    The effects include requests to the executor and the address keeper. The address gate reads this class as `ClusterFacts`.

    Invariants: a command or an event takes effect only after this node has applied the CIB change in the same message. Nothing
    is sent after the node has stopped. `check` asserts the invariants of the parts.
    """

    def __init__(self, identity: LocalNodeIdentity, replica: ReplicatedCib, address_gate: AddressGate) -> None:
        self.identity = identity
        managers = PresentManagers(identity.id, names={identity.id: identity.name}, address_gate=address_gate)
        self.managers = managers
        self._replica = replica
        self._last_answer = Alive(needs_patience=None)
        out = OutgoingMessages(identity.name, managers, replica)
        self._out = out
        self._role = CoordinatorRole(identity, managers, replica, out)
        self._node = LocalNode(identity, managers, replica, out, self._role.fencing, self._role.pending)
        self._lone_run = LoneRunJudge(managers, replica, out)
        self._new_third_vote = NewThirdVote(managers, replica, out)
        self._settings = SettingsCache()
        self._keeper_policy = KeeperPolicy(managers, replica, out)
        self._dampener = Dampener(managers, replica, out)
        self._tools = ToolRequestDispatcher(self._node, self._role, replica, out, VERBS)
        self.databases = DatabaseLink(managers, replica, out, self._role.data.guarded, self._tools.agent_changes.may_serve_alone)
        self._repeated = OverwrittenChangeReplay(identity.name, managers, replica, out, self._step_cib_replica)
        self._unapplied_messages: dict[tuple[NodeId, int], tuple[ManagerMessage, int]] = {}
        """Delivered messages whose CIB change is not applied yet: (sender, message number) -> (message, delivery sequence)."""

    @property
    def cib(self) -> Cib:
        return self._replica.cib

    @property
    def members_without_manager(self) -> tuple[NodeId, ...]:
        return self._replica.members_without_manager

    @property
    def is_cib_synced(self) -> bool:
        return self._replica.is_synced

    @property
    def is_coordinator(self) -> bool:
        return self.managers.is_coordinator

    @property
    def is_acting_coordinator(self) -> bool:
        quorum = self.managers.quorum
        if quorum is None or not self.is_coordinator:
            return False
        return quorum.quorate or self.managers.settings.starts_resources_without_quorum

    @property
    def view_number(self) -> int:
        return 0 if self.managers.view is None else self.managers.view.id.seq

    @property
    def has_quorum(self) -> bool:
        return self.managers.quorum is not None and self.managers.quorum.quorate

    @property
    def has_sole_quorum(self) -> bool:
        quorum = self.managers.quorum
        return quorum is not None and quorum.quorate and (quorum.is_sole or 2 * quorum.votes > quorum.expected_votes)

    def is_unmanaged_here(self, resource: str) -> bool:
        return resource in self.managers.settings.unmanaged_resources(self.identity.id)

    @property
    def is_no_host_lost(self) -> bool:
        """Return True if every node is online, or is known to have shut down or to have been fenced."""
        return self.is_cib_synced and not self._role.holds.must_wait(Work.ROUTE_MOVE)

    def node_names_by_id(self) -> dict[str, str]:
        """Return the names of the members and the configured nodes. Events right after the start carry only ids."""
        configured = {str(node): name for node, name in cib_queries.configured_nodes(self.cib.root)}
        return {str(node): self.managers.name(node) for node in self.managers.members} | configured

    def is_banned_by_failed_start(self, resource: str) -> bool:
        """Return True if `resource` may not run on this node because a start has failed here.

        Also return True while the CIB is not synchronized.
        """
        return not self.is_cib_synced or cib_queries.has_failed_start(self.cib.root, self.identity.id, resource)

    def was_fenced(self, remote_node: str) -> bool:
        return cib_queries.was_fenced(self.cib.root, remote_node)

    def is_running_on_another_node(self, resource: str) -> bool:
        """Return True if the CIB shows the failover IP `resource` running on another node."""
        return self.is_cib_synced and bool({*nodes_running_resource(self.cib.root, resource)} - {self.identity.name})

    def is_pending_on_another_node(self, resource: str) -> bool:
        """Return True if the CIB shows an unfinished operation of the failover IP `resource` on another node."""
        return bool({*nodes_with_pending_operation(self.cib.root, resource)} - {self.identity.name})

    def check(self) -> None:
        for part in (self.managers, self._out, self._repeated, self._node, self._role):
            part.check()
        for absence in absences(self.managers, self._replica, self._out.now.us):
            absence.check()

    # ---- Inputs ----

    def step(self, now: node_effects.Now, event: Input) -> tuple[Effect, ...]:
        if self._node.is_stopped:
            return ()
        self._out.now = now
        self._renew_settings()
        self._dispatch(event)
        if self.is_cib_synced and not self._node.is_stopped:
            self._report_changed_answer()
        self._tools.retry_deferred_requests()
        if not self._node.is_stopped:
            self._node.broadcast_wall_clock_if_due()
            self._out.broadcast_saved_cib_version()
        self._out.confirm_saved_changes_to_clients()
        self._role.takeover.cancel_takeover_if_outdated()
        said = event.event if isinstance(event, node_effects.EngineEvent) else None
        if not isinstance(said, MembershipConfirmed | MessagesBecameStable | CongestionChanged):
            self._review_address_gate()
            self._review_doubt()
            self._new_third_vote.review()
            self._role.data.review()
            self._role.review_holds()
        if not self._node.is_stopped:
            self.databases.review()
        return self._out.take_effects()

    def _review_doubt(self) -> None:
        if (is_in_doubt := self._role.data.review_doubt()) != self._replica.is_in_doubt:
            self._step_cib_replica(cib_effects.DoubtChanged(is_in_doubt))

    def _review_address_gate(self) -> None:
        for effect in self.managers.address_gate.review(self._out.now.us, self):
            if isinstance(effect, SetClusterProperty):
                self._out.propose((status_records.set_cluster_properties([(effect.name, effect.value)]),))
            else:
                self._out.add(effect)

    def _renew_settings(self) -> None:
        settings = self._settings.at(self.cib, self._out.now)
        if settings is not self.managers.settings:
            self.managers.settings = settings
            load_percent = float(settings.option("load-threshold").partition("%")[0])
            self._out.add(SetActionLimits(parse_action_limit(settings.option("node-action-limit")), load_percent))

    def _dispatch(self, event: Input) -> None:
        match event:
            case node_effects.EngineEvent(said):
                self._on_engine_event(said)
            case node_effects.EngineLost(reason):
                self._on_engine_lost(reason)
            case node_effects.ClientRequested():
                self._tools.on_request(event)
            case node_effects.ClientDisconnected(connection):
                self._tools.on_disconnect(connection)
            case node_effects.FailureProofUpdated():
                self._tools.on_failure_prediction(event)
            case TakeoverExpected(suspicion):
                self._role.on_takeover_expected(suspicion)
            case ClusterLinkState():
                self._node.rejoining.on_network_surveyed(is_empty=event.is_network_empty)
            case node_effects.PlanMade():
                self._role.on_plan_made(event)
            case FencingJobFinished(ran):
                self._role.fencing.on_local_job_finished(ran)
            case Publication():
                self.databases.publish(event)
            case GateChanged():
                pass  # Every step ends with a review of the held actions.
            case TimerFired(ControllerTimer() as timer):
                self._on_timer(timer)
            case _ if isinstance(event, node_effects.JournalEvent):
                self._on_journal_event(event)
            case _:
                self._node.on_local_event(event)

    def _on_timer(self, timer: ControllerTimer) -> None:
        match timer:
            case ControllerTimer.BROADCAST:
                self._out.flush()
            case ControllerTimer.REPLY_DEADLINE:
                self._out.reply_to_overdue_requests()
            case ControllerTimer.DAMPENING:
                self._dampener.update()
            case ControllerTimer.SHUTDOWN_ESCALATION:
                self._node.on_shutdown_overdue()
            case _:
                self._role.on_timer(timer)

    def _on_journal_event(self, event: node_effects.JournalEvent) -> None:
        match event:
            case node_effects.DiskFailed():
                self._out.add(*self._out.journals.on_disk_failed(event))
                what = "the CIB's journal cannot be written: this node continues without it"
                self._out.log(error("controller.disk-failed", what, event.reason, "crm cluster health; df; dmesg"))
            case node_effects.DiskRecovered():
                self._out.journals.on_disk_recovered()
                self._step_cib_replica(cib_effects.WriteJournal(anew=True))
                self._out.log(notice("controller.disk-works", "the CIB's journal is writable again"))
            case node_effects.DiskStalled():
                self._out.on_disk_stalled(event)
                what = "the disk under the CIB's journal is slow: this node does not wait for it"
                self._out.log(warning("controller.disk-slow", what, "it confirms no change until the disk has caught up"))
            case node_effects.DiskCaughtUp():
                self._out.journals.on_disk_caught_up()

    def _on_engine_event(self, event: object) -> None:
        match event:
            case BroadcastDelivered(view, seq, sender, payload):
                self._keeper_policy.confirmation.on_message_delivered(seq)
                self._role.data.drops.on_message_delivered(sender, seq)
                self._on_message_delivered(view.seq, seq, sender, payload)
            case MessagesBecameStable(view, seq):
                self._out.answers.on_messages_received_by_all(self._out.now.us, view.seq, seq, is_agreed=self.is_cib_synced)
                self._node.orders.on_messages_received_by_all(seq)
                self._keeper_policy.confirmation.on_messages_stable(seq)
                self._node.rejoining.on_messages_stable(seq)
                self._role.data.drops.on_messages_stable(seq)
                if self.managers.view is not None and view == self.managers.view.id:
                    self.databases.on_messages_stable(seq)
                if self._out.answers.is_awaiting_save_confirmations:
                    self._out.set_reply_deadline_timer()
            case MembershipConfirmed():
                self.managers.timeout_us = event.timeout_us
                self._answer_engine()
                self._keeper_policy.send_if_changed()
            case ViewInstalled():
                self._on_view_installed(event)
            case QuorumChanged(quorum):
                self.managers.set_quorum(quorum)
                self.managers.engine_report.on_quorum_changed(event)
                self._role.holds.on_membership_event(event)
                self._node.on_quorum_changed(quorate=quorum.quorate)
                self._review_doubt()
                self._step_cib_replica(cib_effects.QuorumChanged(quorum.quorate, self.managers.members_required_to_save_change))
                self._role.election.claim_role()
            case ClientAbsent(_, _, node):
                self._on_manager_absent(node)
            case NodesDeclaredLost():
                if event.cut_off:
                    self._node.rejoining.on_carrier_lost()
                self.managers.engine_report.on_nodes_declared_lost(self._out.now.us, event)
                self._role.on_nodes_declared_lost()
            case CongestionChanged(congested, why):
                self._tools.congestion = event if congested else None
                if congested and why:
                    self._out.answer(self._out.answers.on_congestion(event))

    def _answer_engine(self) -> None:
        self._last_answer = self._answer_for_engine()
        report = self.managers.engine_report
        report.down_members = nodes_found_down(self.managers, self._replica, self._out.now.us)
        view_seq = self.view_number if report.down_members else 0
        self._out.add(node_effects.ToEngine(replace(self._last_answer, down_members=report.down_members, view_seq=view_seq)))

    def _answer_for_engine(self) -> Alive:
        settings, node = self.managers.settings, self._node
        needs_patience: bool | None = settings.needs_patience or bool(settings.short_patience_ms)
        # A CIB that is not synchronized may lack a service that the other nodes run, so it never proves that nothing is at stake.
        if not settings.needs_patience and not self.is_cib_synced:
            needs_patience = None
        patience_ms = settings.short_patience_ms if needs_patience else 0
        rule = self._lone_run.rule(self.cib.root, is_stopping=node.is_stopping, is_network_empty=node.rejoining.is_network_empty)
        lone_run = rule or LoneRunRule.NEVER
        return Alive(settings.starts_resources_without_quorum, needs_patience, patience_ms, lone_run, keeps_lone_run=rule is None)

    def _report_changed_answer(self) -> None:
        """Tell the engine at once if the patience or the rule for a lone run has changed.

        The engine must be patient before this node reports the probe that precedes a first start.
        """
        old, new = self._last_answer, self._answer_for_engine()
        if (bool(old.needs_patience), old.patience_ms, old.lone_run) != (new.needs_patience, new.patience_ms, new.lone_run):
            self._answer_engine()

    # ---- Membership changes ----

    def _on_view_installed(self, event: ViewInstalled) -> None:
        view = event.view
        quorum = event.quorum
        managers = self.managers
        self._out.flush()  # Send the changes, commands and events that were queued before the membership changed.
        coordinated = self.is_coordinator

        managers.configured_names = dict(cib_queries.configured_nodes(self.cib.root))
        managers.engine_names = dict(event.names)
        managers.engine_report.on_view_installed(self._out.now.us, event)
        managers.install(self._out.now.us, view, quorum)
        reason = managers.put_node_names_in_text(quorum.reason)

        self._out.journals.reset()
        self._role.holds.on_membership_event(event)
        self._role.on_view_installed()
        self._role.data.on_view_installed(view)
        self._lone_run.on_view_installed(self.cib.root, quorum)
        self._keeper_policy.confirmation.on_view_installed()
        self._node.drop_unconfirmed_commands()
        # Discard the messages whose CIB change was still unapplied when the membership changed.
        # The CIB that the new members agree on will not contain those changes.
        while self._unapplied_messages:
            message, _ = self._unapplied_messages.popitem()[1]
            self._node.remote.needs_resend |= message.sender == managers.local
            self._discard_message_from_old_view(message)
        self._role.abandon_plan()

        self._out.log(
            notice("controller.view", f"view {view.id.seq}: {', '.join(map(managers.node_label_for_log, view.members))}", reason)
        )
        members, joined, left = (tuple(map(managers.name, nodes)) for nodes in (view.members, view.joined, view.left))
        self._out.publish(ViewChanged(members, joined, left, quorum.quorate, reason))

        self._node.on_view_installed(view, quorate=quorum.quorate, coordinated=coordinated)
        self._step_cib_replica(
            cib_effects.ViewInstalled(view.id.seq, view.members, quorum.quorate, managers.members_required_to_save_change)
        )

    def _on_manager_absent(self, node: NodeId) -> None:
        """Handle the report that `node` is still a cluster member, but its manager process does not respond."""
        name = self.managers.node_label_for_log(node)
        if node in self.managers.present_node_ids:
            what = f"the manager of {name} does not answer: nothing can be started or stopped there"
            self._out.log(warning("controller.manager-absent", what))
        else:
            self._out.log(notice("controller.manager-awaited", f"the manager of {name} is not up yet"))
        self.managers.mark_absent(node)
        if node == self.managers.local:
            self._role.data.on_contact_lost()
        self._out.journals.on_manager_absent(node)
        self._node.on_manager_absent(node)
        self._step_cib_replica(cib_effects.MemberAbsent(node))
        self._role.election.on_present_managers_changed()

    def _on_engine_lost(self, reason: str) -> None:
        quorum = self.managers.quorum
        if quorum is not None and NO_CLUSTER_LAYER_FLAG in quorum.flags:
            what = "the cluster layer is back: this node joins the others"
            self._out.log(notice("controller.engine-back", what, reason))
        elif self.managers.view is not None:
            what = "this node has lost its view of the cluster and is waiting for a new one"
            self._out.log(warning("controller.engine-lost", what, reason))
        self._out.flush()
        self.managers.clear_membership()
        self._out.journals.reset()
        self._role.abandon_plan()
        self._out.answer(self._out.answers.on_view_lost())
        self._step_cib_replica(cib_effects.ViewLost())
        self._node.on_engine_lost()

    # ---- Message delivery ----

    def _on_message_delivered(self, view: int, seq: int, sender: NodeId, payload: bytes) -> None:
        kind = payload[:1]
        body = payload[1:]
        try:
            if kind == outgoing_messages.CIB_MESSAGE_PREFIX:
                self._step_cib_replica(cib_effects.MessageDelivered(sender, cib_effects.decode_message(body)))
                return
            if payload.startswith(DATA_RECORD_CODEC.prefix):
                self._step_cib_replica(cib_effects.DataRecordDelivered(DATA_RECORD_CODEC.decode(payload)))
                return
            message = manager_messages.decode(body)
        except Malformed as bad:
            self._out.log(error("controller.malformed", f"{self.managers.name(sender)} sent an unreadable message", str(bad)))
            return
        self._out.journals.on_message(sender, message)
        if sender == self.managers.local:
            self._node.orders.on_own_message_delivered(seq, message.number)
            self._node.rejoining.on_own_message_delivered(seq)
            self.databases.on_own_message_delivered(seq, message.number)
        if self._drop_message_if_stale(view, sender, message):
            return
        if self.is_cib_synced and not message.change:
            self._execute_message(message)
            return
        self._unapplied_messages[sender, message.number] = (message, seq)
        self._step_cib_replica(cib_effects.ChangeDelivered(sender, message.number, message.change))

    def _drop_message_if_stale(self, view: int, sender: NodeId, message: ManagerMessage) -> bool:
        """Drop a delivered message if the membership or configuration that it relies on has changed. Return True if dropped.

        Every node makes the same decision. If this node sent the dropped message, it sends a new one or reports the failure.
        """
        is_mine = sender == self.managers.local
        event = message.event
        if isinstance(event, manager_messages.NewCoordinator) and (
            not self.is_cib_synced or self.managers.is_present_manager_missing_from(event.present)
        ):
            # Drop this claim to the coordinator role, because it is outdated: for example, a manager has joined since.
            # If the outdated claim came from this node, send a new claim.
            if is_mine:
                self._role.election.claim_role()
            return True
        if message.view != view and message.all_attachments[0].is_valid_only_in_sent_view:
            self._discard_message_from_old_view(message)
            if is_mine and isinstance(event, manager_messages.RemoteOperationEnded):
                self._node.remote.on_remote_state_report_lost()
            return True
        if message.base and not (self.is_cib_synced and str(self.cib.version).startswith(f"{message.base}.")):
            if is_mine:
                self._out.send_refusal_to_client(message.number, concurrent_change_refusal(message.base, self.cib.version))
                self._repeated.on_change_discarded_as_stale(message.number)
                self._out.forget_sent_batch(message.number)
                self._role.on_commands_dropped(message)
            return True
        return False

    def _discard_message_from_old_view(self, message: ManagerMessage) -> None:
        """Drop a message that was sent before the last membership change.

        If this node sent the message, tell the waiting client to try again.
        """
        if message.sender == self.managers.local:
            self._out.forget_sent_batch(message.number)
            reason = error("controller.view-changed", "the membership changed while the request was in flight", "", "try again")
            self._out.send_refusal_to_client(message.number, Refused(reason))

    # ---- Applying a message's CIB change ----

    def _step_cib_replica(self, event: cib_effects.ReplicaInput) -> None:
        effects = self._replica.step(event)
        self._renew_settings()
        # Save the CIB change to disk first, because each outgoing message says which CIB version this node has saved.
        for effect in effects:
            if isinstance(effect, cib_effects.AppendToJournal | cib_effects.Rewrite):
                is_rewrite = isinstance(effect, cib_effects.Rewrite)
                self._out.add(node_effects.WriteJournalData(effect.data, is_rewrite, effect.is_awaited))

        for effect in effects:
            match effect:
                case cib_effects.Broadcast(message):
                    self._out.send_cib_message(message)
                case cib_effects.BackUpDroppedCib():
                    self._repeated.on_configuration_dropped(effect)
                case LogReport(report):
                    self._out.log(self.managers.put_node_names_in_report(report))
                case cib_effects.CibChangeProcessed():
                    self._on_cib_change_processed(effect)
                case cib_effects.Unsynced():
                    self._node.save_attributes_before_cib_sync()
                    self.managers.forget_present_managers(self._out.now.us)
                    self._role.abandon_plan()
                case cib_effects.Synced():
                    self._on_cib_synced(effect)

    def _on_cib_synced(self, synced: cib_effects.Synced) -> None:
        self.managers.since_us = self._out.now.us
        self._out.skip_used_message_numbers()
        if synced.gave_way:
            self._out.answer(self._out.answers.on_cib_replaced())
        if self._out.answers.take_due_journal_write_request(self._out.now.us, at_once=True):
            self._out.send(None, asks=True)
        self._node.attributes.on_cib_synced(self.cib.root, replaced=synced.replaced)
        self._node.announce_presence()
        self._dampener.update()
        self._repeated.reapply_oldest_lost_configuration()
        self._node.remote.on_cib_agreed(replaced=synced.replaced)
        self._role.scheduler.on_cib_sync_finished(synced.version, replaced=synced.replaced)
        self._keeper_policy.send_if_changed()  # The answers to the first probes depend on it.

    def _on_cib_change_processed(self, applied: cib_effects.CibChangeProcessed) -> None:
        is_mine = applied.sender == self.managers.local
        view = self.managers.view
        answers = self._out.answers
        if applied.sent_s:
            self.managers.clocks.on_timestamp(self._out.now, applied.sender, applied.sent_s, is_own=is_mine)
        message, seq = self._unapplied_messages.pop((applied.sender, applied.number), (None, 0))
        if message is None:
            return

        if applied.duplicate:
            if is_mine and view is not None:
                answers.on_duplicate_change(applied.number, (view.id.seq, seq), self.cib.version)
                self._out.add(ChangeApplied(answers.first_number_of(applied.number), str(self.cib.version)))
        # The change was discarded, because the members began to resynchronize the CIB.
        elif applied.exit_code == EXIT_TEMPORARY_FAILURE:
            if is_mine and view is not None and answers.is_change_awaited(applied.number):
                answers.renumber_resent_change(applied.number, self._out.broadcast_with_next_number(message))
            self._node.remote.needs_resend |= is_mine
        elif applied.outcome is None:
            self._on_cib_change_refused(message, Refused(*applied.reports, exit_code=applied.exit_code))
        else:
            self._on_cib_change_applied(message, seq, applied.outcome, is_mine=is_mine)

    def _on_cib_change_applied(self, message: ManagerMessage, seq: int, outcome: ChangeOutcome, *, is_mine: bool) -> None:
        is_configuration = outcome.has_configuration_changes
        if outcome.changed:
            self._role.scheduler.on_change_applied(outcome, message.change)
            self._node.on_cib_changed(message.change, outcome, is_mine=is_mine)
        if outcome.has_status_changes:
            self._dampener.update()
        if is_mine and self.managers.view is not None:
            place = (self.managers.view.id.seq, seq)
            self._out.answers.on_change_applied(message.number, place, outcome.after, changed_configuration=is_configuration)
            self._repeated.on_change_applied(message.number)
            if is_configuration:
                self._out.add(ChangeApplied(self._out.answers.first_number_of(message.number), str(outcome.after)))

        self._execute_message(message)
        if outcome.changed:
            self._out.publish(CibChanged(str(outcome.after)))
            if not self._role.complete_cib(outcome) and not message.expected:
                why = f"the {'configuration' if is_configuration else 'status'} changed ({outcome.before} -> {outcome.after})"
                self._role.on_cluster_changed(why, is_status=not is_configuration)

    def _on_cib_change_refused(self, message: ManagerMessage, refusal: Refused) -> None:
        """Handle a message whose CIB change was refused. Every node refuses it for the same reason."""
        if message.sender == self.managers.local:
            self._out.send_refusal_to_client(message.number, refusal)
            self._repeated.on_change_refused(message.number, refusal)
            self._out.resend_batch_items_separately(message.number)
        if message.more or message.event is None:
            return
        self._out.log(error("controller.record-refused", "an internal record of the controller was refused", str(refusal)))
        self._execute_message(message)

    # ---- Executing a message's commands and events ----

    def _execute_message(self, message: ManagerMessage) -> None:
        is_mine = message.sender == self.managers.local
        view = self.managers.view
        if is_mine:
            self._out.forget_sent_batch(message.number)
        if message.asks:
            self._step_cib_replica(cib_effects.WriteJournal())
        is_late = view is not None and message.view != view.id.seq
        for entry in message.all_attachments:
            if entry.order is not None:
                self._node.on_command(message.sender, entry.order)
            # Ignore a fencing request from before the last membership change, because its target may have rejoined.
            # If the client is still waiting, its node sends the request again.
            if entry.event is not None and not (is_late and isinstance(entry.event, manager_messages.FencingRequested)):
                self._on_manager_event(message.sender, entry.event)
            if entry.action and is_mine and self.is_coordinator:
                self._role.on_action_done(entry.action)
        self._node.orders.request_membership_confirmation()

    def _on_manager_event(self, sender: NodeId, event: ManagerEvent) -> None:
        match event:
            case manager_messages.OperationEnded():
                self._out.publish_result(event)
                self._role.on_operation_ended(event)
            case manager_messages.RemoteOperationEnded(remote, note):
                self._node.remote.publish_result(remote, note)
                self._role.on_operation_ended(note, remote)
            case manager_messages.ManagerPresent():
                if sender == self.managers.local:
                    self._node.on_join_announcement_delivered()
                self._role.fencing.on_manager_present(event)
                if not self._node.stop_if_fenced():
                    self._role.on_manager_present(sender, event)
            case manager_messages.NewCoordinator():
                self._role.on_new_coordinator(sender)
            case manager_messages.MergeFinished():
                self._role.on_merge_finished(sender, event)
            case manager_messages.TransitionProgress(transition, state, count, reason):
                self._out.publish(TransitionChanged(transition, state, count, reason))
            case manager_messages.ActionsHeld(actions):
                self._role.holds.on_published(sender, actions)
            case manager_messages.AwaitSettled(token):
                self._role.register_idle_waiter(sender, token)
            case manager_messages.ClusterSettled(asker, token):
                if asker == self.managers.local:
                    self._out.answer(self._out.answers.on_cluster_idle(token))
            case _:
                self._role.on_fencing_event(sender, event)
                self._node.stop_if_fenced()
