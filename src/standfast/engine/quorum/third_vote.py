"""Applies the quorum device's vote, which decides which node of a partitioned pair keeps running.

qnetd_client.py and openstack/third_vote_lock.py obtain the vote. votequorum.py counts it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from msgspec import structs

from standfast.base.assumptions import BLIP_US_MAX, SERVICE_STOP_ALLOWANCE_US, with_drift_margin_us
from standfast.base.data_record import WitnessNote
from standfast.base.effects import QuorumDeviceAnswer
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.releases import DEVICE_NOTE_LEVEL
from standfast.engine.engine_contract import Quorum, View, ViewId
from standfast.engine.engine_effects import ReleaseThirdVote, RequestThirdVote, StepOutput
from standfast.engine.quorum.votequorum import VoteQuorum

QDEVICE_DECISION_TIMEOUT_US = 21 * US_PER_S
"""The longest wait for the quorum device to decide which node gets its vote.

The value allows for corosync-qnetd 3.0.0, which may need two checks, 10 s apart, to notice a dead node (qnetd-dpd-timer.c).
That server does not tell its clients about this delay. Later versions take 1.5 s, unless dpd_interval_coefficient is changed.
"""

KEEPALIVE_INTERVAL_US = 500 * US_PER_MS
"""How often the quorum device's client learns that the peer has just been heard (`Session.on_network_proven`)."""

_NO_ANSWER = QuorumDeviceAnswer(0, 0, "")
_PENDING_ANSWER = QuorumDeviceAnswer(0, 0, "waiting for the third vote")
_EXPIRED_ANSWER = QuorumDeviceAnswer(0, 0, "the third vote has expired")


class PeerDeadlines(NamedTuple):
    """When a lost peer's lease ends, and when it would have stopped its services if it did not wait for a quorum device.

    `decision_us` is how long the peer may wait for the device. All are 0 if the peer has left gracefully.
    """

    lease_end_us: int = 0
    stopped_us: int = 0
    decision_us: int = 0


class QuorumDeviceVoteRequester:
    """Requests the quorum device's vote when a node loses its only peer, and applies the answer.

    A node that has lost its peer has no quorum until it gets the vote. If the resource manager learned that at once, it would
    stop the resources of a healthy node. So the new membership view is withheld from the manager until the device decides.
    A manager that connects meanwhile gets the previous view, so that it knows no more than its predecessor.

    The view is normally withheld for at most `decision_us`, which is `lease_ms` of corosync.conf.
    In two cases it is withheld until QDEVICE_DECISION_TIMEOUT_US after the peer's lease: this node's vote starts
    later, or the device answers but has not decided.

    What happens depends on the device's answer:

    - Won, and the peer cannot have had the vote (`is_first`): the resources keep running, and the view is delivered with
      quorum after the lease.
    - Won otherwise: resources are not kept, and quorum starts at `from_us`.
    - Lost: the view is delivered at once, without quorum.
    - No answer: the view is delivered without quorum after the lease.

    Quorum is lost if `until_us` passes without a new vote. While the view is withheld, the membership lease is not renewed
    beyond the end of the vote. Once the manager knows that it has no quorum, renewals continue for the resources that
    no-quorum-policy leaves running.

    The loser may withhold its view just as long, and only then stops its services. The winner therefore starts no service
    before `peer_stopping_until_us`.

    A new engine inherits the vote with which its predecessor ran alone, for the rest of that engine's membership lease. The lease
    never outlasts the vote, and a peer that wins the vote meanwhile must first wait until it has expired.

    Without a device this class has no effect. Invariants: an unrequested vote is ignored. A vote counts only between its
    `from_us` and `until_us`.
    """

    def __init__(self, quorum: VoteQuorum, output: StepOutput, decision_us: int) -> None:
        self._quorum = quorum
        self._output = output
        self.decision_us = decision_us
        self._lease_us = decision_us
        self._decision_due_us: int | None = None
        self._loser_stopped_us = 0
        self._answer = _NO_ANSWER
        self._reason = ""
        self._is_asked = False
        self._has_vote = False
        self._is_peer_present = False
        self._peer_acked_us = 0
        self._next_keepalive_us = 0
        self._inherited_until_us = 0
        self._free_us: int | None = None
        self._held_back_until_us: int | None = None
        self._view: ViewId | None = None
        self._request: RequestThirdVote | None = None
        self._note_of_view: WitnessNote | None = None

    def prepare_for_new_view(
        self, now_us: int, view: ViewId, members: Sequence[NodeId], peer: PeerDeadlines | None = None
    ) -> None:
        """Take note of a new membership view, before its votes are counted.

        If both nodes are members again, release the quorum device's vote, because only a node that is alone needs it.
        `peer` describes the other node if it is missing from the view.
        """
        if not self._quorum.has_quorum_device:
            return
        self._view, self._note_of_view = view, self._note_of_view if view == self._view else None
        if len(members) == 1:
            self._free_us = self._decision_due_us = None
            if self._is_peer_present:
                self._on_peer_lost(now_us, peer or PeerDeadlines())
            self._is_peer_present = False
            return
        self._stop_withholding_view()
        self._is_peer_present = True
        self._inherited_until_us = 0
        self._is_asked = False
        self._has_vote = False
        self._answer = _NO_ANSWER
        self._reason = ""
        self._quorum.set_device_vote(votes=False, reason="")
        self._output.add_effect(ReleaseThirdVote(view, self._quorum.nodes, self._lease_us))

    def _on_peer_lost(self, now_us: int, peer: PeerDeadlines) -> None:
        self._decision_due_us = now_us + with_drift_margin_us(self.decision_us)
        withheld_us = with_drift_margin_us(max(self.decision_us, peer.decision_us))
        self._free_us = max(now_us + withheld_us, peer.lease_end_us)
        self._loser_stopped_us = peer.stopped_us and peer.stopped_us + with_drift_margin_us(withheld_us)

    @property
    def peer_stopping_until_us(self) -> int:
        """Return when the peer will have stopped its services, or 0 if this node does not have the device's vote.

        The peer begins to stop when it gives up waiting for the device, or when a vote that it had has expired.
        """
        if not self._has_vote:
            return 0
        return max(self._loser_stopped_us, self._answer.from_us + SERVICE_STOP_ALLOWANCE_US)

    @property
    def vote_since_us(self) -> int:
        """Return since when this node has the device's vote, or 0. A lease that the vote gave the peer has ended by then."""
        return self._answer.from_us if self._has_vote else 0

    @property
    def services_until_us(self) -> int:
        """Return when the manager would lose quorum if the device said nothing more, or 0 if the device plays no part in that.

        A peer that wins the vote waits no longer, so the manager must keep this time even if the engine hangs or ends.
        """
        answer = self._answer
        is_won_without_gap = self.is_withholding_view and answer.is_first and answer.from_us < answer.until_us
        return answer.until_us if self._has_vote or is_won_without_gap else self._view_delivery_deadline_us or 0

    def inherit_vote(self, until_us: int) -> None:
        """Keep until `until_us` the vote with which a crashed engine ran alone. After the first view, it is too late for that."""
        if self._view is None:
            self._inherited_until_us = until_us

    def on_heartbeat_acknowledged(self, sent_us: int) -> None:
        """Record that the peer was in this node's view when it acknowledged the heartbeat that was sent at `sent_us`."""
        self._peer_acked_us = max(self._peer_acked_us, sent_us)
        rides_out_blips = self._quorum.has_quorum_device and self._lease_us > BLIP_US_MAX
        is_wanted = self._is_peer_present and (rides_out_blips or self._quorum.device_keeps_note)
        if is_wanted and self._view is not None and sent_us >= self._next_keepalive_us:
            self._next_keepalive_us = sent_us + KEEPALIVE_INTERVAL_US
            nodes, note = self._quorum.nodes, self._note_of_view if self._uses_note else None
            self._output.add_effect(
                ReleaseThirdVote(self._view, nodes, self._lease_us, is_keepalive=True, peer_acked_us=sent_us, note=note)
            )

    def on_record_of_view(self, note: WitnessNote) -> None:
        """Pass on the note of a record that was written in the present view. No partition has a newer one.

        The device may keep a lone node's note for longer than it is the newest, so that note never calls the peer complete.
        """
        self._note_of_view = note
        if self._is_asked and self._request is not None and self._uses_note:
            own = WitnessNote(note.stamp, tuple(node for node in note.complete if node == self._quorum.local))
            self._output.add_effect(structs.replace(self._request, note=own))

    @property
    def _uses_note(self) -> bool:
        return self._quorum.device_keeps_note and self._output.level >= DEVICE_NOTE_LEVEL

    def on_lease_changed(self, lease_us: int) -> None:
        """Tell the quorum device how long the membership lease now lasts, so that it waits about as long for a silent node."""
        self._lease_us = lease_us
        if self._quorum.has_quorum_device and self._view is not None and self._is_peer_present:
            self._output.add_effect(ReleaseThirdVote(self._view, self._quorum.nodes, lease_us))

    def on_nodelist_changed(self, now_us: int, view: View | None) -> None:
        """Handle a change of the nodelist that leaves the current members unchanged.

        The quorum device is used only with exactly two configured nodes, so such a change may bring it into use.
        """
        if view is not None and len(view.members) > 1:
            self.prepare_for_new_view(now_us, view.id, view.members)

    def resolve_quorum_of_new_view(self, now_us: int) -> Quorum:
        """Return the quorum state of the membership view that was just installed.

        If this node has lost its peer, also request the quorum device's vote. The manager is not told of the view
        until the device decides.
        """
        self.on_timer(now_us)
        return self._quorum.current_quorum

    def on_answer(self, now_us: int, answer: QuorumDeviceAnswer, own_note: WitnessNote | None = None) -> Quorum | None:
        """Apply the quorum device's answer to the request for its vote. `own_note` is what this engine remembers.

        Return the new quorum state if the caller must report it to the manager. Otherwise return None.
        """
        if not self._is_asked:
            return None
        if answer.until_us and not answer.is_first:
            # A device counts only the peer's earlier vote then, and the peer's membership lease may last longer.
            answer = replace(answer, from_us=max(answer.from_us, self._free_us or 0))
        if answer.note is None or own_note is None or not self._uses_note:
            answer = replace(answer, note=None)
        else:
            # The device may lack the last records of a common view, which this engine has seen. So it takes both notes.
            answer = replace(answer, note=max(own_note, answer.note, key=lambda note: note.stamp))
        self._answer = answer
        if answer.is_lost and self._held_back_until_us is not None:
            self._held_back_until_us = now_us
        return self.on_timer(now_us)

    def on_timer(self, now_us: int) -> Quorum | None:
        """Do what is due at `now_us`: request the quorum device's vote, start counting that vote, or let it expire.

        Return the new quorum state if the caller must report it to the manager. Otherwise return None.
        """
        if self._view is None or self._is_peer_present:
            return None  # No quorum device vote is needed: there is no device, no view yet, or both nodes are members.
        if not self._is_asked and not self._quorum.is_waiting_for_all:
            self._request_vote(now_us, self._view)

        if self._answer.from_us < self._answer.until_us <= now_us:
            self._answer = _EXPIRED_ANSWER
        counts = self._answer.from_us <= now_us < self._answer.until_us
        is_news = (counts, self._answer.reason) != (self._has_vote, self._reason)
        if is_news:
            self._has_vote = counts
            self._reason = self._answer.reason
            self._quorum.set_device_vote(votes=counts, reason=self._reason, note=self._answer.note)

        show_us = self._view_delivery_deadline_us
        if show_us is not None and now_us >= show_us:
            self._stop_withholding_view()
            return None

        if is_news and self._held_back_until_us is None:
            return self._quorum.current_quorum
        return None

    def _request_vote(self, now_us: int, view: ViewId) -> None:
        held_until_us = self._inherited_until_us if now_us < self._inherited_until_us else 0
        self._is_asked = True
        self._answer = _PENDING_ANSWER
        if held_until_us:
            self._answer = QuorumDeviceAnswer(held_until_us, now_us, "this node still has the third vote")
        self._held_back_until_us = self._decision_due_us
        nodes = self._quorum.nodes
        self._request = RequestThirdVote(self._free_us, view, nodes, self._peer_acked_us, held_until_us=held_until_us)
        self._output.add_effect(self._request)
        if self._held_back_until_us is not None:
            self._output.defer_client_events()

    @property
    def _view_delivery_deadline_us(self) -> int | None:
        """Return the time at which the manager must be told of the new membership view, or None if no view is being withheld.

        Even a moment without quorum would make the manager stop all resources. So if this node may keep its resources and its
        vote from the quorum device starts soon, the deadline moves to that start.
        """
        until_us = self._held_back_until_us
        answer = self._answer
        if until_us is None or not answer.is_first:
            return until_us
        latest_us = max(until_us, self._free_us or 0) + QDEVICE_DECISION_TIMEOUT_US
        return max(until_us, min(answer.from_us, latest_us))

    @property
    def is_withholding_view(self) -> bool:
        """Return True if the manager has not been told of the current view yet, because the quorum device's vote is awaited."""
        return self._held_back_until_us is not None

    def _stop_withholding_view(self) -> None:
        if self._held_back_until_us is not None:
            self._held_back_until_us = None
            self._output.release_deferred_events(self._quorum.current_quorum, self.peer_stopping_until_us)

    def latest_membership_lease_end_us(self, now_us: int) -> int | None:
        """Return the time at which the quorum device's vote ends. This node's membership lease must not be renewed beyond it.

        Return None if the vote does not limit the lease. That includes the case that the manager knows it has no quorum,
        because no-quorum-policy then decides what runs.
        """
        if not self._quorum.has_quorum_device or self._is_peer_present or not (self._has_vote or self.is_withholding_view):
            return None
        answer = self._answer
        if answer.is_first or answer.from_us <= now_us:
            return answer.until_us
        return 0

    @property
    def next_deadline_us(self) -> int | None:
        """Return when `on_timer` must be called next, or None if no timer is needed."""
        if not self._is_asked:
            return None
        show_us = self._view_delivery_deadline_us
        times = [show_us] if show_us is not None else []
        if self._has_vote:
            times.append(self._answer.until_us)
        elif self._answer.from_us < self._answer.until_us:
            times.append(self._answer.from_us)
        return min(times, default=None)

    def check(self) -> None:
        assert self._is_asked or (self._answer == _NO_ANSWER and not self._has_vote and self._held_back_until_us is None)
        assert not self._has_vote or self._answer.until_us > self._answer.from_us
        assert not (self._is_peer_present and self._is_asked)
