"""The cluster engine on etcd: leases provide membership, revisions provide order, and etcd provides quorum. No I/O.

It implements engine_contract.py.

*Views.* A node is alive while its key exists, and the key exists while its lease does. The current view is one key, replaced
by compare-and-swap. The writer lists the members that it sees, and the write fails if the view or any member's key has
changed. So all nodes read the same numbered views in the same order, and only one view is current. A member is dropped from a
view only after its key has been deleted.

*Order.* A message is a write that fails unless its view is still current. Revisions order all writes. etcd stores
a write on a majority of its disks before anyone reads it or any later write. So a message is stable as soon as it
is delivered.

*Confirmations.* etcd counts a lease from the arrival of a renewal, which is later than its sending. So until `sent + ttl` the
key exists and no view without this node can be written. Membership is confirmed until then, less 10 % for clock drift, if a
read after the renewal shows that the view is unchanged. (A deposed leader may answer for one more election timeout, and its
successor extends every lease by that much: etcd, lease/lessor.go, Promote.) After a whole ttl without a renewal, this node
ends the session, possibly before etcd does.

*Leases that end early.* In old etcd versions a deposed leader revokes leases that its successor has renewed, usually
those of all nodes at once (etcd issue 15247). A confirmed node whose key is deleted rewrites the key, unless the view
has changed. For one ttl it drops no member from the view, so that the others can do the same or their confirmations
expire. A node that kept its key cannot distinguish an early revocation from an expiry. If etcd may have such a leader,
that node waits for NODE_KEY_REWRITE_GRACE_US.

engine_contract.py lists the limits: there are no transitional views, and a manager that exits takes its node
out of the view.
"""

from __future__ import annotations

from collections.abc import Mapping

from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, warning
from standfast.engine.engine_contract import (
    LEASE_EXTENSION_US_MIN,
    BroadcastDelivered,
    CongestionChanged,
    MembershipConfirmed,
    MessagesBecameStable,
    Quorum,
    View,
    ViewId,
    ViewInstalled,
)
from standfast.engine.etcd.etcd_effects import (
    BATCH_BYTES_MAX,
    BATCH_MESSAGES_MAX,
    EtcdEffect,
    EtcdInput,
    KeyChange,
    KeysChanged,
    LeaseRenewed,
    MessageBatch,
    MessageBatchWriteAnswered,
    NodeRecord,
    ProposeView,
    PutMessageBatch,
    RenewLease,
    ReopenSession,
    RestoreNodeKey,
    RevokeLease,
    SessionOpened,
    ViewRecord,
    WriteRefused,
    decode,
    encode,
    parse_key,
)
from standfast.engine.layer_outage import ExternalEngine
from standfast.engine.outbox import MessageQueue

KEEPALIVE_INTERVAL_US = 400 * US_PER_MS
"""The interval between renewals of this node's etcd lease.

The failover IPs are refreshed only upon a renewal, and may have just 2 s left by then.
"""
MEMBERSHIP_CONFIRMED_AHEAD_US_MAX = 2_000 * US_PER_MS
"""The longest time for which the engine confirms this node's cluster membership in advance.

If the manager process hangs, the confirmations stop, and the node loses its failover IPs after this time.
"""
VIEW_PROPOSAL_STAGGER_US = 300 * US_PER_MS
"""How much longer each node waits than the one before it, in order of node id, before it proposes a new membership view.

The live node with the lowest id proposes at once.
"""
NODE_KEY_REWRITE_GRACE_US = 1_000 * US_PER_MS
"""How long the other nodes wait for a node whose etcd key may have been deleted by mistake, before they drop that node.

In this time a running node can notice the deletion and write its key again, which takes three messages to and from etcd.
"""


class _BatchOutbox(MessageQueue):
    """The queue of outgoing cluster messages, which are written to etcd in batches, one write at a time.

    Invariant: the first `_in_flight` queued messages form the batch that is being written.
    """

    def __init__(self) -> None:
        super().__init__()
        self._number = 0
        self._in_flight = 0
        self._is_undecided = False
        self._is_refused = False

    def restart(self) -> None:
        """Prepare to resend all undelivered messages in a new view, numbering the batches from 1 again.

        A write that is still in flight can be forgotten, because etcd rejects writes that were meant for the old view.
        """
        self._number = 0
        self._in_flight = 0
        self._is_refused = False

    def next_batch(self, view_number: int) -> MessageBatch | None:
        """Return the next batch of messages to write to etcd in the membership view numbered `view_number`.

        Return None if the queue is empty, or if the previous batch is still under way or was rejected.
        """
        if self._in_flight or self._is_undecided or self._is_refused or not self._messages:
            return None
        size = 0
        payloads: list[bytes] = []
        for _, payload in self._messages:
            if payloads and (len(payloads) >= BATCH_MESSAGES_MAX or size + len(payload) > BATCH_BYTES_MAX):
                break
            payloads.append(payload)
            size += len(payload)
        self._number += 1
        self._in_flight = len(payloads)
        self._is_undecided = True
        return MessageBatch(view_number, self._number, tuple(payloads))

    def on_batch_write_answered(self, *, taken: bool) -> None:
        """Record etcd's answer to the write of a message batch.

        `taken` is False if etcd rejected the batch because the view had changed. Nothing more is then sent until the
        new view is installed.
        """
        self._is_undecided = False
        self._is_refused = not taken and self._in_flight > 0

    def on_delivered(self, count: int) -> None:
        """Remove the first `count` messages from the queue, because etcd has delivered them back to this node."""
        for _ in range(min(count, len(self._messages))):
            self._remove_first()
        self._in_flight = 0

    def _backlog_description(self) -> str:
        return "too many messages are queued"

    def check(self) -> None:
        super().check()
        assert 0 <= self._in_flight <= len(self._messages)


class EtcdEngine(ExternalEngine[EtcdInput, EtcdEffect]):
    """The state machine that provides membership, ordered messages and quorum on top of etcd.

    Invariants: the current membership view lists this node with the boot id of this manager process. At most one batch of
    messages is being written to etcd at a time. View numbers only grow.
    """

    _outbox: _BatchOutbox

    def __init__(
        self,
        local: NodeId,
        boot: int,
        prefix: str,
        votes: Mapping[NodeId, int],
        stored_file: bytes | None = None,
        names: Mapping[NodeId, str] | None = None,
    ) -> None:
        """Create the engine. `boot` is a number that must be different each time the manager process starts."""
        super().__init__(local, votes, names, stored_file, RevokeLease())
        self._boot = boot
        self._prefix = prefix
        self._reset_session_state()

    def _reset_session_state(self) -> None:
        """Forget everything learned in the current etcd session, including the membership view and the queued messages."""
        self._is_open = False
        self._nodes: dict[NodeId, tuple[int, int]] = {}  # node -> (boot id, revision of its key)
        self._highest = 0
        self._record: ViewRecord | None = None
        self._view_revision = 0
        self.view = None
        self._member_boots: dict[NodeId, int] = {}  # member of the view -> its boot id
        self._count = 0
        self._numbers: dict[NodeId, int] = {}
        self._renewed_us = 0
        self._ttl_us = 0
        self._keepalive_at_us = 0
        self._confirmed_until_us = 0
        self._confirmable_until_us = 0
        self._propose_at_us: int | None = None
        self._keep_members_until_us = 0
        self._outbox = _BatchOutbox()
        self._congestion = CongestionChanged(congested=False)
        self._refusal = ("", "")

    def _on_event(self, now_us: int, event: EtcdInput) -> None:
        match event:
            case SessionOpened():
                self._on_session_opened(now_us, event)
            case KeysChanged(entries, may_revoke) if self._is_open:
                if may_revoke and any(entry.value is None for entry in entries):
                    self._keep_members_until_us = max(self._keep_members_until_us, now_us + NODE_KEY_REWRITE_GRACE_US)
                for entry in entries:
                    if self._is_open:
                        self._on_key_change(now_us, entry, is_news=True)
            case LeaseRenewed(sent_us, view_revision) if self._is_open and self._local in self._nodes:
                self._renewed_us = max(self._renewed_us, sent_us)
                # Confirm this node's membership only if etcd holds no newer view, which might exclude this node.
                if view_revision == self._view_revision:
                    self._confirmable_until_us = self.lease_expiry_us
                    self._confirm_membership(now_us)
            case MessageBatchWriteAnswered(taken):
                self._refusal = ("", "")
                self._outbox.on_batch_write_answered(taken=taken)
            case WriteRefused(why, remedy):
                self._refusal = (why, remedy)

    def _deadlines(self) -> list[int]:
        if not self._is_open:
            return []
        return [at_us for at_us in (self._keepalive_at_us, self.lease_expiry_us, self._propose_at_us) if at_us is not None]

    @property
    def lease_expiry_us(self) -> int:
        """Return the time until which this node's etcd lease, and thus its membership, is certain to last."""
        return self._renewed_us + self._ttl_us

    @property
    def live_nodes(self) -> tuple[NodeId, ...]:
        """Return the sorted ids of the nodes that are alive, meaning that their key exists in etcd."""
        return tuple(sorted(self._nodes))

    @property
    def quorum(self) -> Quorum | None:
        """Return the quorum, or None without a view. Every view stored in etcd is quorate."""
        if self.view is None:
            return None
        return self._quorum_for_view(self.view)

    def check(self) -> None:
        super().check()
        if self.view is not None:
            assert self._record is not None
            assert (int(self._local), self._boot) in self._record.members
            assert self.view.id.seq == self._record.seq <= self._reserved.seq

    # ---- the session ------------------------------------------------------------------------------------------------

    def _on_session_opened(self, now_us: int, event: SessionOpened) -> None:
        self._reset_session_state()
        self._is_open = True
        self._renewed_us = event.granted_us
        self._ttl_us = event.ttl_s * US_PER_S * 9 // 10
        self._keepalive_at_us = now_us + KEEPALIVE_INTERVAL_US
        self._timer_us = None
        for entry in event.entries:
            self._on_key_change(now_us, entry, is_news=False)
        if self._nodes.get(self._local, (0, 0))[0] != self._boot:
            self._reopen_session("this node's key is already gone")
            return
        self._schedule_view_proposal(now_us)

    def _reopen_session(self, reason: str) -> None:
        self._reset_session_state()
        self._out.append(ReopenSession(reason))

    def _run_timers(self, now_us: int) -> None:
        if not self._is_open:
            return
        if now_us >= self.lease_expiry_us:
            self._reopen_session("etcd has not renewed the lease in time")
            return
        if now_us >= self._keepalive_at_us:
            self._keepalive_at_us = now_us + KEEPALIVE_INTERVAL_US
            self._confirm_membership(now_us)
            if not self._is_leaving:
                if self._local in self._nodes:
                    self._out.append(RenewLease())
                else:
                    self._out.append(RestoreNodeKey(self._view_revision))
        if self._propose_at_us is not None and now_us >= self._propose_at_us:
            # Schedule a retry of the view proposal in advance, because a failed write to etcd produces no event.
            self._propose_at_us = now_us + VIEW_PROPOSAL_STAGGER_US * (len(self._nodes) + 1)
            if now_us < self._keep_members_until_us and not self._member_boots.keys() <= self._nodes.keys():
                self._propose_at_us = min(self._propose_at_us, self._keep_members_until_us)
            elif self._local in self._nodes:
                self._propose_view()
        if self.view is not None and not self._is_leaving and (batch := self._outbox.next_batch(self.view.id.seq)):
            self._out.append(PutMessageBatch(encode(batch), self._view_revision))
        self._report_congestion(*self._refusal)

    def _confirm_membership(self, now_us: int) -> None:
        """Tell the manager that this node remains a member for a short time, at most until its etcd lease ends.

        Each such confirmation keeps the failover IPs from expiring in the kernel. The IPs thus stay up until the lease ends,
        even if etcd does not answer.
        """
        until_us = min(now_us + MEMBERSHIP_CONFIRMED_AHEAD_US_MAX, self._confirmable_until_us)
        is_member = self.view is not None and not self._is_leaving
        if is_member and until_us > now_us and until_us - self._confirmed_until_us >= LEASE_EXTENSION_US_MIN:
            self._confirmed_until_us = until_us
            self._notify_client(MembershipConfirmed(until_us))

    # ---- changes ----------------------------------------------------------------------------------------------------

    def _on_key_change(self, now_us: int, entry: KeyChange, *, is_news: bool) -> None:
        kind, node = parse_key(self._prefix, entry.key)
        try:
            if kind == "nodes":
                self._on_node_key_changed(now_us, node, entry)
            elif kind == "view":
                if entry.value is None:
                    self._record = None
                    self._view_revision = 0
                else:
                    self._record = decode(ViewRecord, entry.value)
                    self._view_revision = entry.revision
                self._on_stored_view_changed(now_us)
            elif kind == "said" and entry.value is not None and is_news:
                self._deliver_message_batch(node, decode(MessageBatch, entry.value))
        except Malformed as bad:
            self._report_malformed_message("etcd.malformed", f"values in etcd cannot be read, now {entry.key}", bad)
            if kind == "view":
                self._record = None
                self._view_revision = entry.revision
                self._on_stored_view_changed(now_us)

    def _on_node_key_changed(self, now_us: int, node: NodeId, entry: KeyChange) -> None:
        if entry.value is None:
            self._nodes.pop(node, None)
            self.last_heard.record_heard(
                node, now_us - self._ttl_us * 10 // 9
            )  # A node's key expires one TTL after its last lease renewal, so the node has been silent for that long.
            self.last_heard.record_lost((node,), now_us)
        else:
            record = decode(NodeRecord, entry.value)
            self._nodes[node] = (record.boot, entry.revision)
            self._highest = max(self._highest, record.seq)
            self.last_heard.record_heard(node, now_us)
        if node == self._local and entry.value is None and self.view is not None and not self._is_leaving:
            self._on_lease_revoked(now_us)
            return
        if node == self._local and self._nodes.get(node, (0, 0))[0] != self._boot:
            if entry.value is None:
                self._reopen_session("this node's lease in etcd has expired")
            elif self.view is not None:
                self._reopen_session("another instance of this node has joined")
            return
        self._schedule_view_proposal(now_us)

    def _on_lease_revoked(self, now_us: int) -> None:
        """Handle etcd deleting this node's liveness key while the node is still a member.

        If the lease has expired, start a new session. If etcd revoked the lease early, write the key again at once.
        """
        if now_us >= self.lease_expiry_us:
            self._reopen_session("this node's lease in etcd has expired")
            return
        self._keepalive_at_us = now_us
        self._keep_members_until_us = now_us + self._ttl_us * 10 // 9
        what = "etcd has revoked this node's lease early: the node is acquiring a new one"
        why = "a deposed leader of etcd before 3.4.31 and 3.5.13 does that, and so does etcdctl lease revoke"
        self._out.append(LogReport(warning("etcd.revoked", what, why, "upgrade etcd; find out why its leader stalled")))

    def _on_stored_view_changed(self, now_us: int) -> None:
        """Handle a change of the membership view that is stored in etcd: adopt the new view if it contains this node."""
        record = self._record
        if record is None or (int(self._local), self._boot) not in record.members:
            if self.view is not None:
                self._reopen_session("the others continued without this node")
            else:
                self._schedule_view_proposal(now_us)
            return

        before = {} if self.view is None else dict(self._member_boots)
        self._member_boots = {NodeId(node): boot for node, boot in record.members}
        members = tuple(self._member_boots)
        joined = tuple(n for n in members if before.get(n) != self._member_boots[n])
        left = tuple(n for n in before if self._member_boots.get(n) != before[n])
        self._reserved.ensure_reserved(record.seq)
        self.view = View(ViewId(record.seq, NodeId(record.writer)), members, joined, left, None)
        self._count = 0
        self._numbers.clear()
        self._outbox.restart()
        quorum = self._quorum_for_view(self.view)
        self._notify_client(ViewInstalled(self.view, quorum, tuple(self._names.items())))
        self._schedule_view_proposal(now_us)

    def _schedule_view_proposal(self, now_us: int) -> None:
        """Schedule the proposal of a new membership view, unless the view in etcd lists exactly the live nodes."""
        living = tuple((int(node), boot) for node, (boot, _) in sorted(self._nodes.items()))
        if self._record is not None and self._record.members == living:
            self._propose_at_us = None
        elif (int(self._local), self._boot) in living and self._propose_at_us is None and not self._is_leaving:
            self._propose_at_us = now_us + sorted(self._nodes).index(self._local) * VIEW_PROPOSAL_STAGGER_US

    def _propose_view(self) -> None:
        seq = max(self._reserved.seq, self._highest, self._record.seq if self._record is not None else 0) + 1
        self._reserved.ensure_reserved(seq)
        members = tuple((int(node), boot) for node, (boot, _) in sorted(self._nodes.items()))
        revisions = dict.fromkeys(self._member_boots, 0) | {node: revision for node, (_, revision) in self._nodes.items()}
        # A node that this proposal drops may have written its etcd key again in the meantime.
        # So the proposal lists the expected revision of each node's key, and etcd rejects it if any has changed.
        nodes = tuple(sorted(revisions.items()))
        self._out.append(ProposeView(encode(ViewRecord(seq, int(self._local), members)), self._view_revision, nodes))

    def _quorum_for_view(self, view: View) -> Quorum:
        votes, expected = sum(self._votes.get(node, 1) for node in view.members), sum(self._votes.values())
        reason = f"etcd holds this view, and there is no other: {votes} of {expected} votes are here"
        return Quorum(
            quorate=True, votes=votes, votes_needed=1, expected_votes=expected, reason=reason, flags=("Quorate",), is_sole=True
        )

    def _deliver_message_batch(self, sender: NodeId, batch: MessageBatch) -> None:
        if self.view is None or batch.seq != self.view.id.seq or batch.number != self._numbers.get(sender, 0) + 1:
            return  # The batch belongs to another view or is a duplicate.
        self._numbers[sender] = batch.number
        if sender == self._local:
            self._outbox.on_delivered(len(batch.payloads))
        for payload in batch.payloads:
            self._count += 1
            self._notify_client(BroadcastDelivered(self.view.id, self._count, sender, payload))
        self._notify_client(MessagesBecameStable(self.view.id, self._count))
