"""Applies configuration changes again after another partition's CIB has overwritten them."""

from __future__ import annotations

from collections.abc import Callable

from standfast.base.ids import NodeId
from standfast.base.report import Refused, notice, warning
from standfast.cib.change_format import Change, Operation, OpKind
from standfast.cib.cib_document import Cib, compact_xml, parse_xml
from standfast.cib.cib_effects import BackUpDroppedCib, ConfigurationAncestry, OverwrittenCibHandled
from standfast.cib.document_choice import advice_to_restore_overwritten_cib
from standfast.cib.merge_documents import MergeSource, configuration_with_merged_changes
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.node_effects import SaveDroppedCib
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers

REAPPLY_ATTEMPTS_MAX = 16
"""How often to try reapplying a lost configuration. An attempt fails if another change is applied at the same moment."""


class OverwrittenChangeReplay:
    """Recovers this node's configuration changes that were overwritten when network partitions merged.

    If the merging nodes know no common ancestor of their configurations, one configuration replaces the other as a whole
    (cib/document_choice.py). This class saves the replaced configuration to a file.

    This node may still have a common ancestor that the merge did not know of. In that case it merges the two configurations
    itself. It submits the result as an ordinary CIB change, which nodes of every release understand. Until then, the
    overwritten changes are kept on disk, in the journal.

    Invariant (`check`): at most one such change is in flight, and only if there is something to reapply.
    """

    def __init__(
        self,
        name: str,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        step: Callable[[OverwrittenCibHandled], None],
    ) -> None:
        """Initialize the recovery for the node `name`.

        `step` is a callback that tells this node's CIB replica that an overwritten configuration has been dealt with.
        """
        self._name = name
        self._managers = managers
        self._replica = replica
        self._out = out
        self._step = step
        # The number of the message in flight. 0 cannot mean "none", because side messages have it (base/side_messages.py).
        self._number: int | None = None
        self._attempts = 0

    def on_configuration_dropped(self, dropped: BackUpDroppedCib) -> None:
        name = f"cib-{dropped.version}-{self._out.now.wall_s}.xml"
        self._out.add(SaveDroppedCib(name, dropped.xml))
        own = f"the configuration {dropped.version} of this node"
        kept = f"it is kept as dropped/{name} in the state folder"
        if dropped.is_behind:
            self._out.log(notice("controller.behind", f"{own} was out of date, and has caught up", kept))
        else:
            report = warning("controller.dropped", f"{own} was replaced by the cluster's", dropped.reason, kept)
            self._out.log(self._managers.put_node_names_in_report(report))
        self._number = None
        self._attempts = 0

    def reapply_oldest_lost_configuration(self) -> None:
        """Restore the oldest configuration that a partition merge overwrote, by submitting its changes to the CIB."""
        self._number = None
        if not self._replica.overwritten_cibs_to_reapply or not self._replica.is_synced:
            return
        cib = self._replica.cib
        due = self._replica.overwritten_cibs_to_reapply[0]
        self._attempts = self._attempts + 1
        merged = configuration_with_merged_changes(
            cib,
            self._managers.name(NodeId(due.owner)),
            due.common,
            MergeSource(self._oldest_overwritten_cib(), ConfigurationAncestry(), self._name),
        )
        if merged is None:
            self._reapply_next_lost_configuration()
            return
        if self._attempts > REAPPLY_ATTEMPTS_MAX:
            self._abandon_replay("other changes to the configuration kept interfering")
            return
        operation = Operation(OpKind.REPLACE, "configuration", xml=compact_xml(merged).decode())
        change = Change((operation,), self._out.cib_change_origin())
        try:
            self._number = self._out.send(change, base=f"{cib.version.admin_epoch}.{cib.version.epoch}")
        except Refused as refusal:
            self._abandon_replay(str(refusal))

    def on_change_discarded_as_stale(self, message_number: int) -> None:
        """Try again to restore overwritten configuration changes, if the discarded message `message_number` held them.

        The cluster discards a message as stale if the configuration changed while the message was in transit.
        """
        if message_number == self._number:
            self.reapply_oldest_lost_configuration()

    def on_change_refused(self, message_number: int, refusal: Refused) -> None:
        """Give up restoring a configuration that was lost in a partition merge, if the CIB refused that change as invalid.

        `message_number` identifies the refused message. Refusals of other messages are ignored.
        """
        if message_number == self._number:
            self._abandon_replay(str(refusal))

    def on_change_applied(self, message_number: int) -> None:
        """Log that overwritten configuration changes are restored, if the applied message `message_number` carried them.

        Then continue with the next overwritten configuration.
        """
        if message_number == self._number:
            what = "the changes made on this node during the split have been reapplied"
            self._out.log(notice("controller.repeated", what, "another node's configuration had replaced them"))
            self._reapply_next_lost_configuration()

    def _oldest_overwritten_cib(self) -> Cib:
        return Cib(parse_xml(self._replica.overwritten_cibs_to_reapply[0].xml, "cib"))

    def _abandon_replay(self, why: str) -> None:
        what = f"the changes made on {self._name} during the split could not be reapplied"
        self._out.log(
            warning(
                "controller.not-repeated", what, why, advice_to_restore_overwritten_cib(self._oldest_overwritten_cib().version)
            )
        )
        self._reapply_next_lost_configuration()

    def _reapply_next_lost_configuration(self) -> None:
        self._attempts = 0
        self._step(OverwrittenCibHandled())
        self.reapply_oldest_lost_configuration()

    def check(self) -> None:
        assert self._replica.overwritten_cibs_to_reapply or self._number is None
