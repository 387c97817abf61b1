"""Operator commands that change votes, remove a node or change corosync.conf. All members execute them in the same order.

A wrong address in corosync.conf could lock the operator out. A change can therefore require confirmation, and is rolled back
if none arrives in time. A bad change may have cut the members off from each other, so each one rolls back on its own timer.
For the same reason, a confirmation is accepted only while all configured nodes are present.

A witness only votes. It answers a reload like any member, but no member executes a command or a reload that it requests.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple, Protocol

from standfast.base.bounded_queue import QueueFull
from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Refused, error, notice, warning
from standfast.config.corosync_conf_edit import KILL_REASON_NODE_REMOVED
from standfast.engine.embedded.cluster_reload import (
    FIRST_RELOAD_MESSAGE_TYPE,
    ConfigReloadProtocol,
    CorosyncConfSynchronizer,
    changes_nodelist_or_quorum,
    is_reload_answer,
    is_witness,
    why_nodelist_cannot_apply,
)
from standfast.engine.embedded.engine_settings import EngineConfig
from standfast.engine.embedded.total_order import TotalOrderBroadcast
from standfast.engine.engine_contract import Quorum
from standfast.engine.engine_effects import (
    ConfChangeSettled,
    ConfFileReadForPeer,
    ConfFileValidated,
    NodeNamesResolved,
    OperatorCommand,
    OperatorInput,
    PeerConfFilesRequested,
    ReloadedSettings,
    ReloadRequested,
    StepOutput,
)
from standfast.engine.packet_format import EntryKind, FileReply, FileRequest, Incarnation
from standfast.engine.quorum.votequorum import VoteQuorum
from standfast.engine.quorum_settings import quorum_device_votes

OPERATOR_COMMAND_NAMES = ("expected_votes", "votes", "cancel_wait_for_all", "kill", "leave", "confirm")
"""The names of the operator commands. A command is sent to the other nodes as its index in this tuple."""


class UnconfirmedChange(NamedTuple):
    """A change of corosync.conf that the operator has yet to confirm.

    Without a confirmation by `until_us`, the engine returns to the previous configuration, `before`.
    """

    until_us: int
    before: EngineConfig


class OperatorCommandCallbacks(Protocol):
    """The callbacks through which operator commands act on the engine."""

    def members(self) -> tuple[NodeId, ...]:
        """Return the members of the current membership view, who all execute the same operator commands."""

    def running_outsiders(self) -> tuple[str, ...]:
        """Return the names of the nodes that this engine hears, although they are not members. A witness does not count."""

    def on_quorum_changed(self, quorum: Quorum | None) -> None:
        """Store `quorum` and report it to the manager. None means that quorum has not changed."""

    def leave(self, now_us: int) -> None:
        """Make this node leave the cluster gracefully."""

    def apply_config(self, now_us: int, config: EngineConfig) -> None:
        """Switch the engine to `config`, including its timeouts and nodelist."""


class OperatorRequestHandler:
    """Validates operator commands, broadcasts them, and executes them on delivery.

    Invariant: `config` changes at the same point in the total order on every member.
    """

    def __init__(
        self,
        config: EngineConfig,
        me: Incarnation,
        quorum: VoteQuorum,
        ordering: TotalOrderBroadcast,
        output: StepOutput,
        files: CorosyncConfSynchronizer,
        body: OperatorCommandCallbacks,
    ) -> None:
        self.config = config
        self._local = me.node
        self._nodes = tuple(node.id for node in config.nodes)
        self._quorum = quorum
        self._ordering = ordering
        self._output = output
        self._files = files
        self._engine = body
        self._unconfirmed: UnconfirmedChange | None = None
        self._next_members: Sequence[NodeId] = ()
        self.is_removed = False
        """True if this node is leaving because it is being removed from the nodelist."""
        self._reload = ConfigReloadProtocol(me.node, me.boot, {node.id: node.name for node in config.nodes}, self._broadcast)

    @property
    def next_deadline_us(self) -> int | None:
        if self._unconfirmed is None:
            return self._reload.next_us
        return min(at_us for at_us in (self._unconfirmed.until_us, self._reload.next_us) if at_us is not None)

    def run_timers(self, now_us: int) -> None:
        """Cancel a reload that has timed out, and roll back a change that was not confirmed in time."""
        self._reload.run_timers(now_us, self._output)
        if self._unconfirmed is not None and now_us >= self._unconfirmed.until_us:
            before = self._unconfirmed.before
            self._unconfirmed = None
            self._apply_config(now_us, before)
            self._output.add_effect(ConfChangeSettled(is_kept=False))
        self.run_delivered_commands(now_us)

    def before_view_install(self, now_us: int, members: Sequence[NodeId]) -> None:
        """Finish the old membership view's work: execute its remaining operator commands, and abort any unfinished reload.

        `members` are the members of the new view.
        """
        self._next_members = members
        self.run_delivered_commands(now_us)
        self._next_members = ()
        self._reload.on_view_installed(self._output)

    def on_event(self, now_us: int, event: OperatorInput) -> None:
        """Handle an operator command or an event about corosync.conf. Raise Refused if the request cannot be carried out."""
        match event:
            case OperatorCommand("leave"):
                self._engine.leave(now_us)
                return
            case OperatorCommand() | ReloadRequested() if self.config.local_node.is_witness:
                raise Refused(error("engine.witness", "a witness cannot change the cluster", "it only votes", "use a node"))
            case OperatorCommand():
                self._submit_command(now_us, event)
            case ReloadRequested():
                self._start_reload(now_us, event)
            case ConfFileValidated():
                refusal = ""
                if event.draft is not None:
                    refusal = self._why_settings_are_refused(event.draft)
                self._reload.on_file_read(now_us, event, refusal)
            case PeerConfFilesRequested(number, nodes):
                for node in nodes:
                    self._output.send(node, FileRequest(number))
            case NodeNamesResolved(nodes) if {node.id for node in nodes} == set(self._nodes):
                self.config = replace(self.config, nodes=nodes)
                self._engine.apply_config(now_us, self.config)
            case ConfFileReadForPeer(number, asker, text, fault) if asker in self._nodes:
                self._output.send(asker, FileReply(number, text, fault))
        self.run_delivered_commands(now_us)

    def _submit_command(self, now_us: int, command: OperatorCommand) -> None:
        """Validate `command` and broadcast it to all members. Raise Refused if it cannot be carried out."""
        verb = command.verb
        node = command.node
        value = command.value
        if verb not in OPERATOR_COMMAND_NAMES:
            raise Refused(
                error("engine.unknown-verb", f"{verb!r} is not an order", remedy="one of " + ", ".join(OPERATOR_COMMAND_NAMES))
            )
        if verb == "confirm":
            if self._unconfirmed is None:
                raise Refused(error("reload.nothing-open", "no change is waiting for confirmation"))
            # An absent node would miss the confirmation and roll back its corosync.conf, so all nodes must be present.
            if self._absent_node_names:
                what = f"not confirmed: {self._absent_node_names} cannot be reached since the change"
                raise Refused(error("reload.incomplete", what, "", "wait: the old corosync.conf is restored automatically"))
            value = self._files.checksum
        elif verb == "kill":
            if node not in self._nodes:
                raise Refused(error("engine.unknown-node", f"node {node} is not in the nodelist"))
            if node not in self._engine.members() and value != KILL_REASON_NODE_REMOVED:
                why = "the order reaches only members, and the node may still run apart from them"
                raise Refused(error("engine.no-member", f"node {node} is not a member", why, "stop the cluster on that node"))
        elif refusal := self._quorum.validate_command(verb, node, value):
            raise Refused(refusal)
        elif not self._quorum.current_quorum.quorate and (running := ", ".join(self._engine.running_outsiders())):
            what, why = f"the cluster is running on {running}", "if this node got quorum by force, services could run twice"
            remedy = "repair the network between the nodes, or stop the cluster there first: crm cluster stop"
            raise Refused(error("quorum.outsider-runs", what, why, remedy))
        try:
            self._broadcast(now_us, Writer().u8(OPERATOR_COMMAND_NAMES.index(verb)).u32(node).u32(value).done())
        except QueueFull as full:
            raise Refused(error("engine.congested", "too many messages are queued", str(full), "try again")) from None

    def _start_reload(self, now_us: int, event: ReloadRequested) -> None:
        """Validate and start a cluster-wide reload or replacement of corosync.conf. Raise Refused if it is not allowed."""
        refusal = self._why_settings_are_refused(event.draft)
        if not refusal and event.text:
            refusal = self._why_nodelist_cannot_apply(event.draft)
        if self._unconfirmed is not None:
            refusal = "the last change is waiting for confirmation (crm corosync confirm)"
        elif event.confirm_s and {node.id for node in event.draft.nodes} != set(self._nodes):
            refusal = "--confirm cannot add or remove a node (to change its address, give it a nodeid first)"
        elif event.confirm_s and self._absent_node_names:
            refusal = f"it could not be confirmed, because that requires all nodes, and {self._absent_node_names} is offline"
        if refusal:
            raise Refused(error("reload.refused", "nothing is changed", refusal))
        is_relisting = changes_nodelist_or_quorum(self.config, event.draft) or self._quorum.has_member_with_shorter_nodelist
        self._reload.request(now_us, event.draft, event.text, is_relisting=is_relisting, confirm_s=event.confirm_s)

    def run_delivered_commands(self, now_us: int) -> None:
        """Execute the delivered operator commands in total order, as every other member does."""
        while orders := self._ordering.take_operator_commands():
            for sender, written in orders:
                try:
                    self._run_command(now_us, sender, written)
                except Malformed as bad:
                    self._output.log(warning("engine.malformed-order", "a malformed order was ignored", str(bad)))

    def _run_command(self, now_us: int, sender: NodeId, encoded_command: bytes) -> None:
        if is_witness(self.config, sender) and not is_reload_answer(encoded_command):
            what = f"a command from the witness {self._reload.names[sender] or sender} was ignored"
            self._output.log(warning("engine.witness-command", what, "a witness only votes", "give the command on a node"))
            return
        if encoded_command[:1] >= bytes([FIRST_RELOAD_MESSAGE_TYPE]):
            draft = self._reload.on_message(
                now_us, self._output, sender, encoded_command, self._engine.members(), self._why_nodelist_cannot_apply
            )
            if draft is not None:
                self._apply_reload(now_us, draft)
            return
        reader = Reader(encoded_command)
        command = OperatorCommand(
            OPERATOR_COMMAND_NAMES[reader.u8("verb", len(OPERATOR_COMMAND_NAMES) - 1)],
            NodeId(reader.u32("node")),
            reader.u32("value"),
        )
        reader.end()
        if command.verb == "confirm":
            self._on_config_change_confirmed(now_us, sender, command.value)
        elif command.verb != "kill":
            self._engine.on_quorum_changed(self._quorum.apply_operator_command(command.verb, command.node, command.value))
        elif command.node == self._local:
            self.is_removed = command.value == KILL_REASON_NODE_REMOVED
            self._output.log(notice("engine.killed", "an operator has asked this node to leave"))
            self._engine.leave(now_us)

    def _on_config_change_confirmed(self, now_us: int, sender: NodeId, checksum: int) -> None:
        if self._absent_node_names:
            return
        if self._unconfirmed is None:
            self._files.on_change_confirmed(now_us, sender, checksum)
            return
        self._unconfirmed = None
        self._output.add_effect(ConfChangeSettled(is_kept=True))
        self._files.advance_version()

    def _broadcast(self, now_us: int, command: bytes) -> None:
        self._ordering.broadcast(now_us, self._output, EntryKind.COMMAND, command)

    # ---- changes of corosync.conf ---------------------------------------------------------------------------------

    def _apply_reload(self, now_us: int, new_settings: ReloadedSettings) -> None:
        votes = 0
        if not changes_nodelist_or_quorum(self.config, new_settings):
            votes = self._new_expected_votes(new_settings)
        before = self.config
        self._apply_config(now_us, self._config_with_reloaded_settings(new_settings))
        if votes:
            self._engine.on_quorum_changed(self._quorum.apply_operator_command("expected_votes", self._local, votes))
        if new_settings.confirm_s:
            self._unconfirmed = UnconfirmedChange(now_us + new_settings.confirm_s * US_PER_S, before)
        else:
            self._files.advance_version()

    def _apply_config(self, now_us: int, config: EngineConfig) -> None:
        self.config = config
        self._files.config = config
        self._nodes = tuple(node.id for node in config.nodes)
        self._reload.names = {node.id: node.name for node in config.nodes}
        self._engine.apply_config(now_us, config)

    @property
    def _absent_node_names(self) -> str:
        """Return the comma-separated names of the configured nodes that are not in the view, or "" if all are."""
        return ", ".join(name or str(node) for node, name in self._reload.names.items() if node not in self._engine.members())

    def _config_with_reloaded_settings(self, new_settings: ReloadedSettings) -> EngineConfig:
        """Return the current configuration with `new_settings` applied. Raise Refused if the new timeouts are invalid."""
        times = replace(
            self.config.times,
            token_ms=new_settings.token_ms,
            floor_ms=new_settings.floor_ms,
            promised_ms=new_settings.promised_ms,
            corosync_timeout_ms=new_settings.corosync_timeout_ms,
        )
        config = replace(self.config, times=times, cmap=new_settings.cmap, text=new_settings.text)
        if new_settings.quorum is not None:
            return replace(config, quorum=new_settings.quorum, nodes=new_settings.nodes)
        return replace(config, quorum=replace(config.quorum, expected_votes=new_settings.expected_votes))

    def _why_nodelist_cannot_apply(self, new_settings: ReloadedSettings) -> str:
        """Return why the running cluster cannot switch to the nodelist and quorum rules of a reloaded corosync.conf, or "".

        `new_settings` holds the settings of that file. Every member computes the same answer.
        """
        return why_nodelist_cannot_apply(
            self.config,
            new_settings,
            self._engine.members(),
            self._next_members,
            is_reduced=self._quorum.has_lowered_expected_votes,
        )

    def _new_expected_votes(self, new_settings: ReloadedSettings) -> int:
        """Return the new expected votes if `new_settings` changes them, and 0 otherwise."""
        quorum = self.config.quorum
        nodes = self.config.nodes
        if new_settings.expected_votes == quorum.expected_votes:
            return 0
        return new_settings.expected_votes or sum(node.votes for node in nodes) + quorum_device_votes(quorum, len(nodes))

    def _why_settings_are_refused(self, new_settings: ReloadedSettings) -> str:
        """Return a sentence that explains why this engine cannot apply `new_settings`, or "" if it can."""
        try:
            self._config_with_reloaded_settings(new_settings)
        except Refused as refused:
            return refused.reports[0].as_one_line()
        if (
            new_settings.quorum is not None
            and changes_nodelist_or_quorum(self.config, new_settings)
            and not self._why_nodelist_cannot_apply(new_settings)
        ):
            report = self._quorum.validate_nodelist(new_settings.quorum, {node.id: node.votes for node in new_settings.nodes})
        else:
            votes = self._new_expected_votes(new_settings)
            if not votes:
                return ""
            report = self._quorum.validate_command("expected_votes", self._local, votes)
        if report is None:
            return ""
        return report.as_one_line()

    def check(self) -> None:
        self._reload.check()
