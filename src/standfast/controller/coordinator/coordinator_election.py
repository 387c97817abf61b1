"""Decides which node is the coordinator (Pacemaker's DC).

No votes are cast. The coordinator is the member with the lowest id whose manager process has announced itself. The choice
first waits briefly for the managers of the other members.
"""

from __future__ import annotations

from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.ids import US_PER_MS
from standfast.cib import known_agents
from standfast.cib.change_format import Operation
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import manager_messages, status_records
from standfast.controller.coordinator.data_recorder import DataRecorder
from standfast.controller.coordinator.lone_boot import update_booted_alone_attribute
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers

MANAGER_JOIN_GRACE_US = 1_500 * US_PER_MS
"""How long the choice of a coordinator waits, after a membership change, for each member's manager to announce itself."""


class CoordinatorElection:
    """Claims the coordinator role for this node when it is next in line. The claim takes effect when it is delivered."""

    def __init__(
        self, cluster_name: str, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages, data: DataRecorder
    ) -> None:
        self._data = data
        self._cluster_name = cluster_name
        self._managers = managers
        self._replica = replica
        self._out = out

    def on_present_managers_changed(self) -> None:
        if self._managers.is_coordinator:
            self.claim_role()
        else:
            self.claim_role_if_due()

    def claim_role_if_due(self) -> None:
        """Claim the coordinator role if no node has it and this node is next in line.

        While the choice still waits for the managers of other members, set a timer to try again.
        """
        if self._managers.view is None or self._managers.coordinator is not None:
            return
        self.claim_role()
        # Set a timer for the end of the wait for other members' managers, so that the claim is tried again then.
        if self._is_waiting_for_managers:
            self._out.add(SetTimer(self._managers.since_us + MANAGER_JOIN_GRACE_US, ControllerTimer.ELECTION))

    @property
    def _is_waiting_for_managers(self) -> bool:
        """Return True if the choice of a coordinator must still wait for some member's manager to announce itself.

        The wait lasts at most MANAGER_JOIN_GRACE_US.
        """
        is_missing = not set(self._managers.unannounced_members) <= set(self._replica.members_without_manager)
        return is_missing and self._out.now.us < self._managers.since_us + MANAGER_JOIN_GRACE_US

    def claim_role(self) -> None:
        """Announce this node as the coordinator, and record the current members in the CIB.

        Do so only if this node is the coordinator already, or if there is none and this node is next in line (lowest id).
        """
        managers = self._managers
        is_next = (
            managers.coordinator is None
            and managers.present_node_ids[:1] == (managers.local,)
            and not self._is_waiting_for_managers
        )
        if managers.is_coordinator or is_next:
            root = self._replica.cib.root
            records = status_records.record_membership(root, managers, self._cluster_name, self._out.now.wall_s)
            records += tuple(update_booted_alone_attribute(root, managers))
            records += self.additions_for_known_agents()
            records += self._data.operations_for_claim()
            self._out.propose(records, event=manager_messages.NewCoordinator(managers.present_node_ids), expected=True)

    def additions_for_known_agents(self) -> tuple[Operation, ...]:
        """Log and return the operations that add the meta attributes which well-known agents need. No plan may precede them."""
        configuration = self._replica.cib.root.find("configuration")
        assert configuration is not None
        needs = list(known_agents.unmet_needs(configuration))
        for need in needs:
            self._out.log(need.report())
        return tuple(known_agents.operation_that_meets(need, configuration) for need in needs)
