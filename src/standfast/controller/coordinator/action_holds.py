"""The rules that hold back an action whose turn has come, and the list of held actions that every node can show.

A rule is a function from an action to a `Hold` or None. It keeps no queue and sets no timer: the transition asks before it
starts an action, and again after every event (running_transition.py). A held action has not started, so an abort drops it.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from standfast.base.holds import HeldAction, Hold, HoldReason
from standfast.base.ids import NodeId
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.coordinator.lost_host_start_delay import StartDelayAfterHostLoss, is_service_start_or_promote
from standfast.controller.coordinator.openstack_start_gate import CloudStartGate
from standfast.controller.manager_messages import ActionsHeld
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.scheduler.plan_result import Action

HELD_ACTIONS_SHOWN_MAX = 256
"""The maximum number of held actions in the status. It keeps the message that lists them small."""

_OPERATION_NAMES_FOR_USERS = {"stonith": "fencing", "do_shutdown": "shutdown"}


class ActionHolds:
    """Asks the rules whether an action must wait. `shown` is the coordinator's latest list of held actions."""

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self.cloud = CloudStartGate(out)
        self.lost_hosts = StartDelayAfterHostLoss(managers, out)
        self.shown: tuple[HeldAction, ...] = ()

    def find_hold(self, action: Action) -> Hold | None:
        """Return why `action` must not start now, or None if it may."""
        root = self._replica.cib.root
        return self.cloud.find_hold(root, action) or self.lost_hosts.find_hold(root, action) or self._hold_for_late_member(action)

    def _hold_for_late_member(self, action: Action) -> Hold | None:
        """Hold the start or promotion of a service while a member that may be running it has not announced itself.

        The coordinator records such a member as offline. Without fencing, the plan then starts the member's services elsewhere,
        although the member has quorum and stops nothing. A slow disk is enough to make a member late.

        A failover IP does not wait, because its new holder probes for the address first.
        """
        managers = self._managers
        late = managers.members_still_awaited(self._out.now.us, self._replica.members_without_manager)
        if not late or not is_service_start_or_promote(action):
            return None
        return Hold(HoldReason.MEMBER_IS_LATE, ", ".join(map(managers.name, late)), managers.join_announcement_deadline_us)

    def publish(self, held: Iterable[tuple[Action, Hold]]) -> None:
        """Send the coordinator's held actions to the other nodes, if they have changed."""
        shown = tuple(_describe(action, hold) for action, hold in islice(held, HELD_ACTIONS_SHOWN_MAX))
        if shown != self.shown:
            self.shown = shown
            self._out.propose(event=ActionsHeld(shown))

    def on_published(self, sender: NodeId, actions: tuple[HeldAction, ...]) -> None:
        if sender == self._managers.coordinator and not self._managers.is_coordinator:
            self.shown = actions


def _describe(action: Action, hold: Hold) -> HeldAction:
    operation = _OPERATION_NAMES_FOR_USERS.get(action.operation, action.operation)
    return HeldAction(action.resource, operation, action.node, hold.reason.value, hold.subject)
