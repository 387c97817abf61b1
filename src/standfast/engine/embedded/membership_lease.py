"""The membership lease: the time until which this node may hold failover IPs without hearing from its peers.

This module also handles the recovery from stalls of this node.

Let V be the view of this node X. Let s be the latest time such that enough members have acknowledged a heartbeat that X sent
at or after s. A member acknowledges by echoing it in a heartbeat that says "my view is V and I have promised no other". X's
membership is then confirmed

    until = s + lease

With two members, "enough" means both. With more, it means members (including X) that hold a majority of the view's votes and
at least the votes needed for quorum. If the view has fewer votes than that, it means all members.

What is guaranteed: a member Y promises a view without X before moving to it, and from then on acknowledges nothing for V. If
the first acknowledging member makes such a promise at time T, no confirmation of X extends beyond T + lease. Any view W
without X that has enough members of V to be quorate contains such a Y. With two members, so does any view of the other node.
If W is installed at T', all confirmations of X therefore expire before T' + lease. On a quiet network they expire one timeout
(375 ms) earlier, because Y has not heard X for that long.

A new engine has no view yet, but the members of V keep the node in it while it restarts. Their acknowledgements prove the
same as before, so the new engine extends the lease of the previous one, as long as that has not expired. But they may leave
the node out without first waiting for a timeout. Such an extension is therefore one timeout shorter than a lease.

A node that needs no quorum (two_node, no-quorum-policy=ignore) is outside this guarantee, because it confirms itself once it
has given up its peers. Its own stalls postpone that moment, but not the end of its lease. It then confirms itself ahead of the
view, and the keeper is told that the cluster may be split.

What is not guaranteed: another view may exist before `until`, because views form within the timeout. A node that needs
exclusive use of a resource must wait for `until`. Failover addresses do so, and ARP probes precede their takeover. Clocks
of different hosts are never compared, and only need to run at the same rate during one lease. A node alone in its view
confirms itself until now + lease, unless it notices that it has stalled. If it freezes between a confirmation and its use,
only mechanisms that expire by themselves protect it, such as the kernel's address lifetime or a watchdog.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence

from msgspec import structs

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Report, error, warning
from standfast.engine.embedded.engine_settings import PROCESS_STALL_THRESHOLD_US, RENEWALS_PER_LEASE, EngineTimeouts
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.packet_format import Heartbeat


class HeartbeatAckTracker:
    """Tracks the latest heartbeat that each member has acknowledged in one view, which is the basis of the membership lease.

    Invariant: the recorded times never decrease, and only acknowledgements made in this view count.
    """

    def __init__(self, local: NodeId, members: Sequence[NodeId], shown_us: int = 0) -> None:
        """Start tracking which of this node's heartbeats the `members` of a new view acknowledge.

        `shown_us` is normally 0. While the engine withholds the new view from the manager, the manager still relies on its old
        membership lease. `shown_us` is then the end of that lease.
        """
        self._local = local
        self._acked_us: dict[NodeId, int] = {node: 0 for node in members if node != local}
        self.confirmed_until_us = shown_us

    def on_heartbeat(self, node: NodeId, heartbeat: Heartbeat) -> None:
        """Record which of this node's heartbeats `node` acknowledges in `heartbeat`.

        The caller has checked that `node` is in this view and has not agreed to join another.
        """
        if node in self._acked_us:
            self._acked_us[node] = max(self._acked_us[node], heartbeat.echo_us)

    @property
    def acknowledged_by_all_us(self) -> int | None:
        """Return when this node sent the latest heartbeat that all other members have acknowledged, or None if it is alone."""
        return min(self._acked_us.values(), default=None)

    def is_lease_extension_worth_sending(self, now_us: int, until_us: int, lease_us: int, *, is_last: bool) -> bool:
        """Return True if extending the membership lease to `until_us` gains enough time to be worth telling the manager.

        The gain must be at least a fifth of the lease duration `lease_us`. One second is always enough, because the
        process that feeds the SBD watchdog needs frequent renewals. Any gain is enough if `is_last` says that no
        further renewal may follow.
        """
        more_us = until_us - self.confirmed_until_us
        return until_us > now_us and more_us > 0 and (is_last or more_us >= min(lease_us // RENEWALS_PER_LEASE, US_PER_S))

    def lease_start_us(self, now_us: int, votes: Mapping[NodeId, int], votes_needed: int) -> int:
        """Return the time from which the membership lease runs.

        That is when this node sent the latest heartbeat that enough members have acknowledged. It is `now_us` if this node
        needs no acknowledgements.
        """
        since_us = latest_time_acked_by_quorum(self._local, self._acked_us, votes, votes_needed)
        if since_us is None:
            return now_us
        return since_us


def extend_inherited_lease(
    now_us: int, former: ConfirmedMembership, acknowledged_us: int, times: EngineTimeouts
) -> ConfirmedMembership | None:
    """Return `former`, the previous engine's lease, with a later expiry. Return None if that is unsafe or gains too little.

    `acknowledged_us` is when this engine, which has no view yet, sent the latest heartbeat that a majority has acknowledged.
    """
    has_majority = former.is_quorate and not former.is_split_possible
    # With other timeouts than the previous engine's, the lease might outlast what the peers wait for.
    if not has_majority or former.until_us <= now_us or former.timeout_us != times.bound_us_min:
        return None
    until_us = acknowledged_us + times.lease_us - times.bound_us_min
    if until_us - former.until_us < times.heartbeat_us:
        return None
    return structs.replace(former, until_us=until_us, lost_memberships=None)


def is_lone_lease_due(now_us: int, until_us: int, given_up_us: int, woke_us: int, times: EngineTimeouts) -> bool:
    """Return True if a node that needs no quorum must now confirm itself, although its silent peers are still in its view.

    Its lease ends at `until_us`, and it gives up the last of those peers at `given_up_us`. It confirms itself no sooner than it
    would have been alone without its stalls, the last of which ended at `woke_us`. A lease that has ended is not revived.
    """
    if not now_us < until_us <= given_up_us + times.poll_us:
        return False
    alone_us = until_us - times.lease_us + times.bound_us_min
    listened_us = min(woke_us + times.listen_us, until_us - times.healthy_ack_age_us_max)
    return now_us >= max(alone_us, listened_us)


def latest_time_acked_by_quorum(
    local: NodeId, acked_us: Mapping[NodeId, int], votes: Mapping[NodeId, int], votes_needed: int
) -> int | None:
    """Return when the node `local` sent the latest heartbeat that a quorum of members has acknowledged.

    `acked_us` maps each other member to the latest time that it has acknowledged. The votes of `local` always count towards
    the quorum. Return None if those votes are enough by themselves.
    """
    if len(acked_us) <= 1:
        return min(acked_us.values(), default=None)
    gathered = votes[local]
    total = gathered + sum([votes[node] for node in acked_us])
    enough = min(max(total // 2 + 1, votes_needed), total)
    reached_us = None
    for at_us, node in sorted([(at_us, node) for node, at_us in acked_us.items()], reverse=True):
        if gathered >= enough:
            break
        gathered += votes[node]
        reached_us = at_us
    return reached_us


ELAPSED_TIME_TO_MAX_CLOCK_DRIFT_RATIO = 1_000
"""An interval divided by this is the most that two hosts' clocks can drift apart in that interval.

NTP may slew each clock by 500 ppm (adjtimex(2)), which adds up to one part in 1000.
"""

REMEMBERED_LOCAL_PAUSES_MAX = 8
"""The number of this node's most recent pauses that are remembered."""

RECENT_STALL_WINDOW_US = 3 * US_PER_S
"""How long after a stall this node must assume that a peer may have taken over its services.

During that time, a node that is alone in its view but hears a peer does not renew its membership lease. It waits until both
nodes are in one view.
"""

SILENCE_AFTER_SNAPSHOT_RESTORE_US = 30 * US_PER_S
"""How long a host that was restored from a memory snapshot sends nothing to its peers.

The restored host's data is outdated. Its silence lets a host with newer data take over the services.
"""


class StallRecovery:
    """Detects stalls of this node, and decides when it may act again.

    A timer that fires much too late shows that the process was not running (SIGSTOP, a frozen machine, CPU starvation). That
    time does not count as peer silence. After a long stall, the node neither confirms its membership nor proposes views until
    every previously reachable peer has answered a new poll or timed out. A majority's answers confirm the membership sooner.

    A virtual machine paused by its hypervisor (suspend, snapshot, live migration) sees no late timer, because its clock
    stopped too. The peers' clocks kept running, and each heartbeat says how long ago its sender received the echoed heartbeat:

        this node  sends at 100 ms  ---- paused for 9 s ----  reads 130 ms, so 30 ms seem to have passed
        the peer   receives it, and echoes it 9.03 s later

    The difference is the length of the pause. This needs no synchronized clocks, only clocks with about the same rate.

    A machine restored from a memory snapshot sees a peer echo a heartbeat that it never sent. The echoed time is in its future
    if its clock was set back, and otherwise within an apparent stall. Its data is outdated, and its engine would reuse
    sequence numbers and nonces. It therefore stays silent for a while (`quarantine`) and then starts a new engine.

    Invariants: `until_us` is set exactly while the node waits after a stall. Pauses are stored in chronological order.
    """

    def __init__(self, times: EngineTimeouts) -> None:
        self.woke_us = -RECENT_STALL_WINDOW_US
        self.until_us: int | None = None
        self.quarantine: tuple[int, Report] | None = None
        """Set once this host is found to be restored from a memory snapshot, and None otherwise.

        It holds the time until which the host must stay silent, and the report that explains why.
        """
        self._waiting: dict[NodeId, bool] = {}
        self._stalled_us = 0
        self._was_excluded = False
        self._pauses: deque[tuple[int, int]] = deque(maxlen=REMEMBERED_LOCAL_PAUSES_MAX)
        """The recent pauses of this virtual machine that stopped its clock too, each as (time of detection, duration)."""
        self._first_sent_us = 0
        self._sent_us = 0
        self._silences: deque[tuple[int, int]] = deque(maxlen=REMEMBERED_LOCAL_PAUSES_MAX)
        """(start, end) of each recent period in which this node sent no heartbeats."""
        self.apply_new_timeouts(times)

    def apply_new_timeouts(self, times: EngineTimeouts) -> None:
        self._vm_pause_us_min = min(PROCESS_STALL_THRESHOLD_US, times.suspect_us)
        self._suspect_us = times.suspect_us
        self._lease_us = times.lease_us
        self.noticeable_us = times.noticeable_stall_us
        self._listen_us = times.listen_us
        self._timeout_us_min = times.bound_us_min
        self._timeout_us_max = times.bound_us_max
        self._fatal_stall_us = times.bound_us_min - times.healthy_ack_age_us_max

    @property
    def is_waiting_for_peers(self) -> bool:
        """Return True while this node must not act because it is waiting to hear from its peers after a stall."""
        return self.until_us is not None

    @property
    def has_outlasted_timeout(self) -> bool:
        """Return True while this node waits after a stall so long that a healthy peer has taken over."""
        return self._stalled_us >= self._timeout_us_min

    def is_waiting_for(self, node: NodeId) -> bool:
        """Return True if `node` has not answered since this node resumed. Its packets may then date from during the stall."""
        return node in self._waiting

    @property
    def earliest_step_down_us(self) -> int:
        """Return the time before which this node does not step down, because it must first hear the peers after its stall.

        If the peers have declared this node down during its stall, they say so at once. If none says anything, they were probably
        paused too, and get a whole timeout to resume. A stall that they would have ridden out gets no such time. Their silence
        then proves nothing, and this node must stop its services before they take over.
        """
        may_peers_be_paused = self.is_waiting_for_peers and self._stalled_us >= self._fatal_stall_us and not self._was_excluded
        return self.woke_us + (self._timeout_us_min if may_peers_be_paused else self._listen_us)

    def on_excluded_from_view(self) -> None:
        """Record that a peer has formed a view without this node."""
        self._was_excluded = True

    def detect_vm_pause_us(self, now_us: int, heartbeat: Heartbeat) -> int:
        """Return for how long this virtual machine was paused, judging by the timestamps in a peer's `heartbeat`.

        This detects pauses in which the local clock stopped too. Return 0 if the pause is already known, or is so short that
        it may be clock drift. One pause may be reported in parts, because each heartbeat that was queued during it reveals a
        little more of its length.
        """
        if not 0 < heartbeat.echo_us <= now_us or heartbeat.echo_us < self._first_sent_us:
            return 0  # The peer acknowledges no heartbeat, or one that this host sent before it rebooted.
        paused_us = heartbeat.held_us - (now_us - heartbeat.echo_us)
        if paused_us < self._vm_pause_us_min:
            return 0
        known_us = sum(length_us for learned_us, length_us in self._pauses if learned_us >= heartbeat.echo_us)
        if paused_us - known_us < self._vm_pause_us_min + heartbeat.held_us // ELAPSED_TIME_TO_MAX_CLOCK_DRIFT_RATIO:
            return 0
        if self._pauses and self._pauses[-1][0] >= heartbeat.echo_us:
            self._pauses[-1] = (now_us, self._pauses[-1][1] + paused_us - known_us)
        else:
            self._pauses.append((now_us, paused_us - known_us))
        return paused_us

    def peers_may_notice_stall(self, stall_us: int, *, is_alone: bool) -> bool:
        """Return True if this node's stall of `stall_us` was long enough that a peer may have declared it down.

        A node that is the only member (`is_alone`) ignores stalls shorter than half the membership lease. Otherwise a shortage
        of CPU time could cost the last surviving node its lease.
        """
        return stall_us >= self.noticeable_us and not (is_alone and stall_us < self._lease_us // 2)

    def on_heartbeat_sent(self, now_us: int) -> None:
        """Record that this node sends a heartbeat at `now_us`, and remember any long gap since the previous one."""
        if now_us - self._sent_us >= self._suspect_us:
            self._silences.append((self._sent_us, now_us))
        self._first_sent_us = self._first_sent_us or now_us
        self._sent_us = now_us

    def detect_snapshot_restore(self, now_us: int, heartbeat: Heartbeat) -> Report | None:
        """Detect that this machine was restored from a memory snapshot, and return a report if so.

        The sign is that the peer's `heartbeat` acknowledges a heartbeat that this node does not remember sending. The engine then
        stays silent for a while (the quarantine).
        """
        for since_us, until_us in (*self._silences, (self._sent_us, heartbeat.echo_us + 1)):
            if since_us < heartbeat.echo_us < until_us:
                what = f"this host was restored from a snapshot that is {(heartbeat.echo_us - since_us) // US_PER_S} s old"
                silence_s = SILENCE_AFTER_SNAPSHOT_RESTORE_US // US_PER_S
                why = f"it leaves the cluster for {silence_s} s, so that a node with newer data takes over"
                self.quarantine = now_us + SILENCE_AFTER_SNAPSHOT_RESTORE_US, error("engine.restored", what, why)
                return self.quarantine[1]
        return None

    def begin_waiting_for_peers(self, now_us: int, stall_us: int, peers: Sequence[NodeId]) -> None:
        """Make this node wait until all `peers` have answered or timed out, because it was stalled for `stall_us`.

        If `peers` is empty, the node instead listens for other nodes for `EngineTimeouts.listen_us`.
        """
        self._stalled_us = max(self._stalled_us, stall_us)
        self.woke_us = now_us
        self._was_excluded = False
        if peers:
            self.until_us = now_us + self._timeout_us_max
        else:
            self.until_us = now_us + self._listen_us
        self._waiting = dict.fromkeys(peers, True)

    def on_poll_reply(self, node: NodeId) -> bool:
        """Record that `node` has answered a poll sent after the stall. Return True if it was the last peer being waited for."""
        return self._waiting.pop(node, False) and not self._waiting

    def on_peers_lost(self, now_us: int, nodes: Sequence[NodeId]) -> bool:
        """Stop waiting for replies from `nodes`, which appear to be down. Return True if the wait after a stall is now over.

        The wait still lasts at least `EngineTimeouts.listen_us`. The reason is that a sign of failure, such as an ICMP error,
        may have been queued during the stall and be out of date.
        """
        struck = [node for node in nodes if self._waiting.pop(node, False)]
        if struck and not self._waiting:
            self.until_us = self.woke_us + self._listen_us
        return self.is_wait_over(now_us)

    def is_wait_over(self, now_us: int) -> bool:
        return self.until_us is not None and now_us >= self.until_us

    def end_wait_after_stall(self) -> Report:
        """Stop waiting for the peers that this node polled when it resumed. Return a warning about how long it was stalled."""
        self.until_us = None
        self._waiting = {}
        stood_us = self._stalled_us
        self._stalled_us = 0
        what = f"this node was not running for {stood_us // US_PER_MS} ms"
        return warning("engine.stalled", what, "frozen, paused, migrated, or starved of CPU")

    def check(self) -> None:
        assert self.until_us is not None or not self._waiting, self._waiting
        assert list(self._pauses) == sorted(self._pauses, key=lambda pause: pause[0])

    def has_stalled_recently(self, now_us: int) -> bool:
        return now_us - self.woke_us < RECENT_STALL_WINDOW_US
