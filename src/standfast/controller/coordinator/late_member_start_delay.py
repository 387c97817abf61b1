"""Delays service starts while the manager of a cluster member has not yet announced itself."""

from __future__ import annotations

from standfast.base.effects import SetTimer
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.coordinator.lost_host_start_delay import is_service_start_or_promote
from standfast.controller.coordinator.planning_loop import (
    Coordinator,
    CoordinatorFeedback,
    DelayedStartCancelled,
    DelayedStartReleased,
    ExecuteAction,
)
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers


class LateMemberStartGate:
    """Delays the start or promotion of a service while a member that may be running it is late to announce itself.

    The coordinator records such a member as offline. Without fencing, the plan then starts the member's services elsewhere,
    although the member has quorum and stops nothing. A slow disk is enough to make a member late. Its announcement aborts the
    transition, which cancels the delayed starts.

    A failover IP does not wait, because its new holder probes for the address first.

    Invariant: no start is delayed beyond `PresentManagers.join_announcement_deadline_us`.
    """

    def __init__(
        self, coordinator: Coordinator, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages
    ) -> None:
        self._coordinator = coordinator
        self._managers = managers
        self._replica = replica
        self._out = out
        self._delayed_starts: dict[int, ExecuteAction] = {}

    @property
    def _is_any_member_late(self) -> bool:
        return bool(self._managers.members_still_awaited(self._out.now.us, self._replica.members_without_manager))

    def delay_if_needed(self, start: ExecuteAction) -> bool:
        """Return True if the start must wait. A waiting start is queued until `release_due_starts` returns it."""
        if not is_service_start_or_promote(start.action) or not self._is_any_member_late:
            return False
        self._delayed_starts[start.action.id] = start
        self._out.add(SetTimer(self._managers.join_announcement_deadline_us, "late-member-wait"))
        return True

    def release_due_starts(self) -> tuple[CoordinatorFeedback, ...]:
        """Release the delayed starts if no member is late any more, and cancel those whose transition was aborted."""
        feedback: list[CoordinatorFeedback] = []
        for action_id, start in list(self._delayed_starts.items()):
            if not self._coordinator.is_action_in_progress(start.key):
                del self._delayed_starts[action_id]
            elif self._coordinator.is_transition_aborting:
                del self._delayed_starts[action_id]
                feedback.append(DelayedStartCancelled(action_id, f"{start.action.resource} is replanned before it has started"))
            elif not self._is_any_member_late:
                del self._delayed_starts[action_id]
                feedback.append(DelayedStartReleased(start))
        return tuple(feedback)
