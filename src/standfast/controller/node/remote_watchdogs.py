"""Answers the SBD watchers of the remote hosts to which this node is connected (base/remote_watchdog.py).

Guarantee: while the CIB records a reset time for a remote node that runs services, the host is down at most that long after a
fencing of it has begun. Three rules keep it:

- A verdict is reached only after a broadcast of this node has come back. The node has then seen every fencing that began before
  the watcher asked, and has not been cut off or frozen meanwhile.
- Only a partition with a majority vouches, so that no other partition can be fencing the host.
- The reset time is recorded after the watcher is bound, and is deleted before the watcher is released.

Pacemaker records nothing. Its remote daemon exits if sbd does not run (pcmk__valid_fencing_watchdog_timeout).
"""

from __future__ import annotations

from standfast.base.remote_watchdog import Verdict
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator.awaited_results import primitive_id
from standfast.controller.node.node_commands import StaleCommandGuard, resources_that_may_run
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.fencing.fencing_effects import FencingHistory, FencingPhase
from standfast.remote.remote_effects import AnswerRemoteWatcher, ReleaseRemoteWatcher, RemoteVerdictDue, RemoteWatcherAsked


class RemoteWatchdogs:
    """Vouches for remote hosts, and keeps their reset times in the CIB."""

    def __init__(
        self,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        guard: StaleCommandGuard,
        fencings: FencingHistory,
    ) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self._guard = guard
        self._fencings = fencings

    def on_event(self, event: RemoteWatcherAsked | RemoteVerdictDue) -> None:
        if isinstance(event, RemoteWatcherAsked):
            self._on_question(event)
        else:
            self._out.add(AnswerRemoteWatcher(event.node, event.number, self._verdict(event)))

    def _on_question(self, asked: RemoteWatcherAsked) -> None:
        """Record the watcher's reset time, and send the broadcast after which the verdict is due."""
        if self._managers.view is None or not self._replica.is_synced:
            self._out.add(AnswerRemoteWatcher(asked.node, asked.number, Verdict.UNKNOWN))
            return
        may_release = asked.question.is_leaving or self._is_left_alone(asked.node)
        self._record_reset_time(asked.node, 0 if may_release else asked.question.resets_in_s)
        self._guard.submit(RemoteVerdictDue(asked.node, asked.number, may_release))
        self._guard.request_membership_confirmation()

    def before_connection_stop(self, node: str) -> None:
        """Release the watcher of the remote `node` if the cluster has stopped all services there that it manages.

        A failed connection is stopped too, before its host is fenced. Its services are then still recorded as active.
        """
        active = set(map(primitive_id, resources_that_may_run(self._replica.cib.root, node)))
        if active - set(self._managers.settings.unmanaged_resources(node)) or self._is_being_fenced(node):
            return
        if active:
            self._record_reset_time(node, 0)
        self._guard.submit(ReleaseRemoteWatcher(node))

    def _verdict(self, due: RemoteVerdictDue) -> Verdict:
        if self._is_being_fenced(due.node):
            return Verdict.FENCED
        if not self._has_majority() or not self._replica.is_synced:
            return Verdict.UNKNOWN
        if due.may_release and not cib_queries.node_watchdog_timeouts(self._replica.cib.root).get(due.node):
            return Verdict.RELEASED
        return Verdict.VOUCHED

    def _is_left_alone(self, node: str) -> bool:
        """Return True if no member would answer the watcher after this one, because an unmanaged connection does not move."""
        managers = self._managers
        return node in managers.settings.unmanaged_resources(managers.local)

    def _has_majority(self) -> bool:
        quorum = self._managers.quorum
        return quorum is not None and quorum.quorate and (quorum.is_sole or 2 * quorum.votes > quorum.expected_votes)

    def _is_being_fenced(self, node: str) -> bool:
        return any(record.phase is FencingPhase.PENDING and record.action != "on" for record in self._fencings.records(node))

    def _record_reset_time(self, node: str, resets_in_s: int) -> None:
        if due := status_records.set_watchdog_timeout(self._replica.cib.root, node, resets_in_s):
            self._out.propose(due)
            self._out.flush()  # The change must precede the broadcast on which the verdict waits.
