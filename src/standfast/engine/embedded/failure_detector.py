"""Failure detection: tracks which peers are reachable, and decides when to send heartbeats and polls.

One timer sends the heartbeats to all peers. A poll is a heartbeat that asks for an answer, as in BFD. A peer that is silent for
`suspect_us` is suspect, and is polled until it answers or times out. A single lost packet therefore never matters: with the
defaults, six polls are sent between suspicion and timeout.

The timeout adapts to stalls. A stall is the time by which a gap between two packets exceeded the heartbeat interval. Stalls of
this node count too, because guests of one hypervisor run short of CPU together. Let `peak` be the longest recent stall, which
decays with STALL_DECAY_TIME_CONSTANT_US. Then

    timeout = clamp(floor, heartbeat + 2 * peak + 2 * rtt, learned_us_max)

A gap 1.5 times as long as the longest recent one is thus tolerated, and an equally long one is tolerated for an hour. On a
quiet network the timeout is the floor, and it never exceeds `token`. A configured `token` is also the floor, unless
`silence_floor_ms` is set. Without either, a cluster with services has a longer floor (patience.py).

A silence within the upper limit raises the timeout even if the peer was declared down meanwhile. A
longer silence does not, because it was an outage, and the next outage should be detected just as quickly.

The timeout neither speeds up a takeover nor lets a node keep an address longer. A node's membership lease ends `lease` after the
last heartbeat that its peers acknowledged, however long they tolerate its silence (membership_lease.py). A lost node's services
start elsewhere only after it has stepped down (step_down.py, lost_nodes.py). A node's lease outlasts its own timeout, so no
host loses its address because another host died.

The timeout alone would mistake a briefly stalled process (SIGSTOP, swapping, CPU starvation) for a dead host. A suspect peer
is therefore also pinged, since its kernel answers ICMP without any process. While the kernel answers, silence is tolerated for
up to `frozen_us_max` (1.5 s by default). A host that is powered off, isolated or paused entirely does not answer, and is
detected without this delay (ADR 0018).

A closed port means that the peer's engine has exited while its host is up, usually for a restart. The peer remains a member
for `restart_us_max` (1 s by default), and its next incarnation replaces it immediately (ADR 0027).

Each member has its own timeout, so the members could disagree about a peer for up to `token`. The first member to detect the
failure would meanwhile be alone in its view, and this healthy host would lose its address. So once another member has declared
a peer down, this node uses the minimum timeout for that peer. It does not wait at all if the peer's port is closed, which the
other member may not know. A witness does not know whether the nodes have chosen a short patience, so its minimum is the shortest
one that they can choose.

A very lossy link ends most silences just in time, although no view can be agreed over it. Its peer is therefore down as soon as
another member has declared it down, or a view change has stalled.

A peer that was declared down is reachable again with its first packet, unless it was lost over a lossy link (lossy_link.py).
In a pair, the link is also tested after a brief loss. Both nodes may have an address by then, and the keepers first settle that
for the successor. A merge would choose the older copy, whose next outages the raised timeout hides. A larger cluster does not
wait, because it may need the returning vote.
A flapping link moves no service back and forth, because services return late (controller/rejoin/rejoining.py).

A blip of this node's own link does not count against a peer that falls silent during it. Otherwise this node would declare that
peer down long before the other members do, and would be the one to leave the view.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field
from enum import IntEnum, auto

from standfast.base.assumptions import BLIP_US_MIN
from standfast.base.dataclass import dataclass
from standfast.base.durations import format_duration
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Report, node_name_or_id, notice, warning
from standfast.engine.embedded.engine_settings import HEALTHY_ACK_AGE_HEARTBEATS_MAX, EngineTimeouts
from standfast.engine.embedded.lossy_link import LossyLinkDetector
from standfast.engine.packet_format import Heartbeat, Incarnation

DOWN_PEER_HEARTBEAT_INTERVAL_FACTOR = 2
"""A peer that is down gets only every second heartbeat, which detects a healed partition soon enough."""

HEARTBEAT_INTERVAL_TO_MAX_DELAY_RATIO = 5
"""The heartbeat interval divided by this number is the longest time by which a node delays a heartbeat.

A node waits for a peer's heartbeat before it sends its own, so that one wakeup of the process handles both.
"""

ARP_QUEUE_DELAY_US_MAX = 3_500 * US_PER_MS
"""The longest time for which Linux may hold an outgoing packet while it resolves the peer's address by ARP.

A packet that is late by less than this may just have waited for ARP, so it does not prove that its sender was stalled. The
kernel's limit is 3 s (arp(7): mcast_solicit, retrans_time_ms).
"""

BLIP_LOG_INTERVAL_US = 5 * US_PER_S

STALL_DECAY_TIME_CONSTANT_US = 90 * 60 * US_PER_S
"""How slowly the failure detector forgets the longest stall of a host, from which it derives the peer timeout.

This is the time constant of an exponential decay, which halves the remembered stall in about an hour.

Fast decay causes false alarms. With a constant of one minute, two simulated hosts that stall for 0.1 to 0.4 s every 15 s lost
each other 32 times an hour. Slow decay costs little, because a dead host is still detected within the `token` timeout.
"""


STALL_DECAY_UPDATE_INTERVAL_US = US_PER_S
"""How often the failure detector decays its record of the longest observed stall. Decaying it for every packet would be slow."""


EARLY_ARP_PROBE_WINDOW_ROUND_TRIPS_MIN = 4
"""How many network round trips must fit between suspecting a silent peer and declaring it down, to allow early ARP probes.

Early probes check in that time whether the peer's failover IPs are still in use, which shortens the takeover. With fewer round
trips, the reply of a peer that is still alive could arrive after the takeover.
"""


class FailureDetector:
    """The failure detector, which decides for each peer of this node whether it is reachable.

    `hears` is the sorted list of reachable peers, and `version` is incremented whenever that list changes. Invariant: `hears`
    holds the latest incarnation (engine run) of exactly those peers that are ALIVE or SUSPECT.
    """

    def __init__(
        self,
        local: NodeId,
        peers: Sequence[NodeId],
        times: EngineTimeouts,
        names: Mapping[NodeId, str],
        log: Callable[[Report], None],
    ) -> None:
        """Create the failure detector. `names` holds the nodes' display names, and the callback `log` logs a message."""
        self._local = local
        self._names = names
        self._log = log
        self._times = times
        self._slack_us = 0
        self._last_heartbeat_us = -times.heartbeat_us
        self.peers: dict[NodeId, Peer] = {node: Peer(node, times) for node in sorted(peers)}
        self.witnesses: frozenset[NodeId] = frozenset()
        """The peers that only vote. They may be far away, so their stalls and round trips say nothing about other peers."""
        self.version = 0
        self.hears: tuple[Incarnation, ...] = ()
        self._own_blip_end_us = 0
        """When a peer was last heard after all of them had been silent for as long as a blip."""
        self._next_beat_us = 0
        self._ticks = 0

    def start(self, now_us: int) -> None:
        self._next_beat_us = now_us

    def on_packet(self, now_us: int, node: NodeId, boot: int) -> None:
        """Record an authenticated packet from `node`. A new `boot` id means that the node's previous incarnation has ended."""
        p = self.peers[node]
        if boot == p.ended_boot:
            return  # Ignore a delayed packet that the peer sent before it left the cluster.

        old_state = p.state
        old_boot = p.boot
        if old_boot != boot:
            if p.is_reachable and not p.restart_until_us:
                p.restart_until_us = p.heard_us + p.times.restart_us_max
            p.on_event(now_us, PeerEvent.GONE)
            p.boot = boot
            p.has_left = False
            p.echo_us = 0

        if p.state is PeerState.SUSPECT:
            self._log_blip(now_us, p)
            if all(now_us - each.heard_us >= BLIP_US_MIN for each in self.peers.values()):
                self._own_blip_end_us = now_us
        if len(self.peers) == 1 and p.is_loss_brief(now_us):
            p.link.begin_test()
        p.on_event(now_us, PeerEvent.HEARD)
        if p.state is not old_state or old_boot != boot:
            self._update_reachable_peers()

    def _log_blip(self, now_us: int, peer: Peer) -> None:
        """Log a silence that has ended before the timeout, because it warns of a sick network or host."""
        silent_us = now_us - peer.heard_us
        if silent_us < BLIP_US_MIN or now_us - peer.blip_logged_us < BLIP_LOG_INTERVAL_US:
            return
        peer.blip_logged_us = now_us
        what = f"{node_name_or_id(peer.node, self._names)} was silent for {_format_duration(silent_us)}"
        self._log(notice("engine.blip", what, f"the cluster rode it out (limit: {_format_duration(peer.silence_timeout_us)})"))

    def on_view_installed(self) -> None:
        for p in self.peers.values():
            p.restart_until_us = 0

    def poll_reachable_peers(self, at_us: int) -> None:
        for p in self.peers.values():
            if p.is_reachable:
                p.poll_us = at_us

    def on_heartbeat(self, now_us: int, node: NodeId, heartbeat: Heartbeat) -> None:
        """Measure the round-trip time from a peer's heartbeat, and save its timestamp, which our next heartbeat echoes back."""
        p = self.peers[node]
        silence = p.ended_silence
        if silence is not None and silence.update_stall_estimate(now_us, heartbeat):
            p.ended_silence = None
            self._log_silence_cause(now_us, node, silence)
        p.link.on_heartbeat(heartbeat)
        if heartbeat.sent_us > p.echo_us:
            p.echo_us = heartbeat.sent_us
            p.echo_at_us = now_us
            p.patience_s = heartbeat.patience_s
        if heartbeat.echo_us:
            p.acknowledged_us = heartbeat.echo_us
            rtt_us = now_us - heartbeat.echo_us - heartbeat.held_us
            if 0 <= rtt_us <= self._times.bound_us_max:
                p.record_rtt(rtt_us)
        self._align_heartbeats(now_us, node)

    def _log_silence_cause(self, now_us: int, node: NodeId, silence: _SilenceMeasurement) -> None:
        """Log whether a peer that has returned was silent because of packet loss or because it had stalled.

        After a stall of any peer except a witness, also raise the timeouts of all peers.
        """
        lasted = _format_duration(silence.lasted_us)
        limit = _format_duration(silence.timeout_us)
        what = f"{node_name_or_id(node, self._names)} was silent for {lasted} (limit: {limit})"
        if silence.stalled_us < self._times.suspect_us or silence.may_be_arp_queue_delay:
            self._log(notice("engine.silence-ended", what, "none of its packets arrived"))
            return
        if node not in self.witnesses:
            self._raise_timeouts_after_stall(now_us, silence.lasted_us - self._times.heartbeat_us)
        why = f"it was not running for at least {_format_duration(silence.stalled_us)}: is its host overcommitted?"
        remedy = "give its virtual machine more CPU time"
        if silence.lasted_us > self._times.learned_us_max:
            remedy += ", or raise token in corosync.conf"
        self._log(warning("engine.peer-stalled", what, why, remedy))

    def _raise_timeouts_after_stall(self, now_us: int, stall_us: int) -> None:
        """Raise the timeouts of all peers after a stall of any host, because guests of one hypervisor tend to stall together."""
        if stall_us <= self._times.learned_us_max:
            for p in self.peers.values():
                p.record_stall(now_us, stall_us)

    def _align_heartbeats(self, now_us: int, node: NodeId) -> None:
        """Synchronize this node's heartbeats with those of the reachable node with the lowest id.

        This node then sends right after it receives, so that one wakeup of the process does both. `node` is the sender of the
        heartbeat that has just arrived. If this node has only just sent a heartbeat, it waits for the next one from `node`.
        The wait is too short for peers to suspect this node.
        """
        lowest = self.hears[0].node if self.hears else self._local
        if not node == lowest < self._local:
            return
        pause_us = self._times.heartbeat_us
        self._slack_us = pause_us // HEARTBEAT_INTERVAL_TO_MAX_DELAY_RATIO
        if now_us - self._last_heartbeat_us >= pause_us // 2:
            self._next_beat_us = now_us
        else:
            self._next_beat_us = min(now_us + pause_us, self._last_heartbeat_us + pause_us) + self._slack_us

    def on_peer_left(self, now_us: int, node: NodeId) -> None:
        """Mark `node` as down immediately, because it has announced a graceful leave."""
        p = self.peers[node]
        p.ended_boot = p.boot or p.ended_boot
        p.has_left = True
        p.on_event(now_us, PeerEvent.GONE)
        self._update_reachable_peers()

    def on_port_closed(self, now_us: int, node: NodeId) -> None:
        """Record an ICMP report that the UDP port of `node` is closed."""
        if self.peers[node].state is not PeerState.ABSENT:
            self.peers[node].on_port_closed(now_us)

    def on_declared_down_by_peer(self, now_us: int, nodes: Sequence[NodeId], times: EngineTimeouts) -> None:
        """Record that another member has declared `nodes` down. `times` are the shortest timeouts that it may have used."""
        for node in nodes:
            if node in self.peers:
                self.peers[node].lost_elsewhere_us = now_us
                self.peers[node].times_elsewhere = times

    def give_up_lossy_peer(self, now_us: int, among: Collection[NodeId], votes: Mapping[NodeId, int], votes_needed: int) -> None:
        """Declare down the peer that has a lossy link, if it is `among` these nodes and the other peers make a quorum.

        If several links are lossy, the fault may be this node's own, and nothing happens.
        """
        lossy = [p for p in self.peers.values() if p.is_reachable and p.link.is_lossy(p.heard_us)]
        if len(lossy) != 1 or (peer := lossy[0]).node not in among:
            return
        others = (p for p in self.peers.values() if p.state is PeerState.ALIVE and p is not peer)
        if votes[self._local] + sum(votes[p.node] for p in others) < votes_needed:
            return
        what = f"{node_name_or_id(peer.node, self._names)} is lost"
        self._log(notice("engine.silent", what, "most of its packets do not arrive"))
        peer.expired_timeout_us = 0
        peer.on_event(now_us, PeerEvent.LATE)
        peer.on_event(now_us, PeerEvent.SILENT)
        self._update_reachable_peers()

    def apply_new_timeouts(self, now_us: int, times: EngineTimeouts) -> None:
        """Switch to new timeouts. Restart every peer's silence timer, and poll all reachable peers immediately."""
        self._times = times
        self._slack_us = 0
        self._next_beat_us = now_us
        for p in self.peers.values():
            p.apply_new_timeouts(now_us, times)

    def set_nodelist(self, peers: Sequence[NodeId], names: Mapping[NodeId, str]) -> None:
        """Switch to a new nodelist, keeping the state of the peers that remain in it."""
        self._names = names
        self.peers = {node: self.peers.get(node) or Peer(node, self._times) for node in sorted(peers)}
        self._update_reachable_peers()

    def compensate_for_local_stall(self, now_us: int, stall_us: int) -> None:
        """Adjust the timeouts after this process was not running for `stall_us`.

        That time does not count as silence of the peers. Their timeouts are also raised, because they may stall in the same way.
        """
        self._raise_timeouts_after_stall(now_us, stall_us)
        for p in self.peers.values():
            p.compensate_for_local_stall(now_us, stall_us)

    def repoll_peers(self, now_us: int) -> None:
        """Poll every peer that is not down, and restart its timeout.

        This is called after this process has not run for a long time, so its knowledge of the peers is out of date.
        """
        for p in self.peers.values():
            if p.state is not PeerState.ABSENT:
                p.heard_us = now_us
                p.poll_us = now_us
                if p.is_reachable:
                    p.state = PeerState.SUSPECT
        self._next_beat_us = now_us

    def declare_suspects_down(self, now_us: int) -> None:
        """Declare down the peers that are silent or do not hear this node, without waiting for their timeouts.

        This is called when this node leaves the membership because too few peers have acknowledged its heartbeats. The node
        would otherwise propose a new membership that includes those peers.
        """
        for p in self.peers.values():
            if p.state is PeerState.ALIVE and now_us - p.acknowledged_us >= self._times.step_down_us:
                # The peer's packets arrive, but it has not acknowledged ours, so the link drops packets in one direction.
                p.expired_timeout_us = 0
                p.on_event(now_us, PeerEvent.LATE)
                p.on_event(now_us, PeerEvent.SILENT)
                p.link.begin_test()
            elif p.state is PeerState.SUSPECT:
                p.expired_timeout_us = now_us - p.heard_us
                p.on_event(now_us, PeerEvent.SILENT)
        self._update_reachable_peers()

    def discount_own_blip(self, votes: Mapping[NodeId, int], votes_needed: int) -> None:
        """Count the timeouts of silent peers from the end of this node's own blip, while the other peers renew its lease."""
        present = votes[self._local] + sum(votes[p.node] for p in self.peers.values() if p.state is PeerState.ALIVE)
        has_lease = present >= votes_needed and 2 * present > sum(votes.values())
        for p in self.peers.values():
            p.timeout_start_us = self._own_blip_end_us if has_lease else 0

    @property
    def has_suspects(self) -> bool:
        """Return True if any peer is SUSPECT, that is, silent but not yet declared down."""
        for p in self.peers.values():  # noqa: SIM110 - any() would build a generator several times for each heartbeat.
            if p.state is PeerState.SUSPECT:
                return True
        return False

    def hears_deaf_peer(self, now_us: int) -> bool:
        """Return True if some peer's packets still arrive, although it has stopped acknowledging this node's."""
        for p in self.peers.values():
            is_heard = p.boot and not p.is_unheard(now_us)
            # A peer that returns from a silence has had no chance to acknowledge anything yet.
            unanswered_since_us = max(p.acknowledged_us, p.returned_us or 0, p.admitted_us)
            # A stall of this node advances `heard_us` without any packet, so use the arrival of the last heartbeat.
            if is_heard and p.echo_at_us - unanswered_since_us >= self._times.bound_us_min:
                return True
        return False

    @property
    def rtt_us_max(self) -> int:
        """Return the longest round-trip time to a reachable peer that is not a witness, or 0 if there is no such peer."""
        return max((p.rtt_us for p in self.peers.values() if p.is_reachable and p.node not in self.witnesses), default=0)

    @property
    def early_arp_probe_window_us(self) -> int:
        """Return how long a silent peer's failover IPs can be probed by ARP before the peer is declared down.

        This is the minimum peer timeout, less the silence after which a peer is suspect. Return 0 if the network's round-trip
        time is too long to get replies within that time.
        """
        window_us = self._times.bound_us_min - self._times.suspect_us
        return window_us if window_us >= EARLY_ARP_PROBE_WINDOW_ROUND_TRIPS_MIN * self.rtt_us_max else 0

    @property
    def next_deadline_us(self) -> int:
        """Return the time at which `run_timers` must be called next."""
        due_us = self._next_beat_us
        for p in self.peers.values():
            if p.state is not PeerState.ABSENT and (next_us := p.next_deadline_us()) < due_us:
                due_us = next_us
        return due_us

    def run_timers(self, now_us: int) -> list[tuple[NodeId, bool]]:
        """Check each peer's timeout, and return (node, wants_answer) for each heartbeat that is due.

        `wants_answer` is True for a poll, which is a heartbeat that the peer must answer.
        """
        out: list[tuple[NodeId, bool]] = []
        is_any_peer_late = False
        is_beat = now_us >= self._next_beat_us
        if is_beat:
            self._ticks += 1
            self._next_beat_us = now_us + self._times.heartbeat_us + self._slack_us
            self._slack_us = 0
            self._last_heartbeat_us = now_us
        for p in self.peers.values():
            if p.state is PeerState.ALIVE and p.poll_us is None and now_us < p.heard_us + self._times.suspect_us:
                if is_beat:
                    out.append((p.node, False))
                continue
            is_any_peer_late = True
            was_counted = p.is_reachable
            p.update_state_from_silence(now_us)
            if was_counted and p.state is PeerState.ABSENT and p.expired_timeout_us:
                silent = f"silent for {_format_duration(now_us - p.heard_us)} (limit: {_format_duration(p.expired_timeout_us)})"
                self._log(notice("engine.silent", f"{node_name_or_id(p.node, self._names)} is lost", silent))
            if p.poll_us is not None and now_us >= p.poll_us:
                out.append((p.node, True))
                if p.state is PeerState.SUSPECT:
                    p.poll_us = now_us + self._times.poll_us
                elif p.link.is_under_test:
                    p.link.on_poll_sent()
                    p.poll_us = now_us + self._times.poll_us
                else:
                    p.poll_us = None
            elif is_beat and (p.state is not PeerState.ABSENT or self._ticks % DOWN_PEER_HEARTBEAT_INTERVAL_FACTOR == 1):
                out.append((p.node, False))
        if is_any_peer_late:
            self._update_reachable_peers()
        return out

    def _update_reachable_peers(self) -> None:
        counted = [p for p in self.peers.values() if p.state is PeerState.ALIVE or p.state is PeerState.SUSPECT]
        hears = tuple([Incarnation(p.node, p.boot) for p in counted])
        if hears != self.hears:
            self.hears = hears
            self.version += 1

    def check(self) -> None:
        for p in self.peers.values():
            p.check()
        assert [life.node for life in self.hears] == [p.node for p in self.peers.values() if p.is_reachable]


def _format_duration(us: int) -> str:
    """Format a duration for the log, in milliseconds if it is below ten seconds."""
    if us < 10 * US_PER_S:
        return f"{us // US_PER_MS} ms"
    return format_duration(us / US_PER_MS)


class PeerState(IntEnum):
    """The state of a peer in the failure detector.

    ALIVE and SUSPECT (silent, but not timed out) count as reachable. ABSENT (down) and HELD (heard again, but its link is
    still under test) do not.
    """

    ABSENT = auto()
    HELD = auto()
    ALIVE = auto()
    SUSPECT = auto()


class PeerEvent(IntEnum):
    """An input to the failure detector's state machine for one peer.

    HEARD: a packet has arrived. LATE: the peer has been silent long enough to be suspect. SILENT: its timeout has expired.
    GONE: its engine process has certainly ended.
    """

    HEARD = auto()
    LATE = auto()
    SILENT = auto()
    GONE = auto()


@dataclass(slots=True)
class _SilenceMeasurement:
    """Determines whether a peer that timed out and then returned had stalled (was not running), or its packets were lost.

    The silence lasted for `lasted_us`, and the peer was stalled for `stalled_us` of that. The stall is the longest time that
    one of this node's heartbeats waited to be read by the peer, according to the peer's replies. Delays on the return path are
    ignored, because a host without a carrier queues its outgoing packets.
    """

    lasted_us: int
    timeout_us: int
    ended_us: int
    stalled_us: int = 0
    waited_us: int | None = None
    """The longest delay between this node sending a heartbeat and the peer reading it.

    The two times come from different hosts, so the value includes the offset between their clocks.
    """

    @property
    def may_be_arp_queue_delay(self) -> bool:
        """Return True if the peer may only seem to have stalled, because this node's heartbeats were queued for ARP.

        ARP delays only the heartbeats sent after the peer timed out, whereas a real stall also delays earlier ones. A delay
        shorter than the time from the timeout to the peer's return may therefore be due to ARP.
        """
        return self.stalled_us < min(self.lasted_us - self.timeout_us, ARP_QUEUE_DELAY_US_MAX)

    def update_stall_estimate(self, now_us: int, heartbeat: Heartbeat) -> bool:
        """Update the estimate of how long the peer had stalled from one of its heartbeats. Return True once it is final.

        The estimate needs the offset between the two hosts' clocks. That offset is known once the peer acknowledges a
        heartbeat sent after its return, because that exchange was not delayed.
        """
        if heartbeat.echo_us < self.ended_us:
            waited_us = heartbeat.sent_us - heartbeat.held_us - heartbeat.echo_us
            if self.waited_us is None or waited_us > self.waited_us:
                self.waited_us = waited_us
        elif self.waited_us is not None:
            self.stalled_us = min(self.waited_us - (heartbeat.sent_us - now_us), self.lasted_us)
        return heartbeat.echo_us >= self.ended_us


@dataclass(slots=True, eq=False)
class Peer:
    """The failure detector's mutable state for one peer.

    `expired_timeout_us` is the timeout that expired at the last loss, or 0 if that loss had another cause.

    Invariants: `timeout_us` is within the configured limits and shorter than this node's membership lease. Only a peer in the
    state HELD is waiting to rejoin. `heard_us` is never in the future.
    """

    node: NodeId
    times: EngineTimeouts
    state: PeerState = PeerState.ABSENT
    boot: int = 0
    ended_boot: int = 0
    has_left: bool = False
    """True if the peer has left gracefully and has not been heard since."""
    heard_us: int = 0
    """When the last packet from the peer arrived, or 0 if none has arrived since this engine started."""
    restart_until_us: int = 0
    """If the peer's engine was replaced during this view, until when the old one would have stayed a member. Otherwise 0.

    Only the first replacement counts, so that a loop of crashes cannot put off the next view for ever.
    """
    admitted_us: int = 0
    lost_us: int | None = None
    peak_us: int = 0
    decayed_us: int = 0
    expired_timeout_us: int = 0
    ended_silence: _SilenceMeasurement | None = None
    rtt_us: int = 0
    timeout_us: int = field(init=False)
    poll_us: int | None = None
    echo_us: int = 0
    echo_at_us: int = 0
    patience_s: int = 0
    """The patience that the peer's latest heartbeat announces (patience.py)."""
    blip_logged_us: int = -BLIP_LOG_INTERVAL_US
    acknowledged_us: int = 0
    """The send time of this node's heartbeat that the peer acknowledged most recently."""
    returned_us: int | None = None
    """When the peer was first heard after it had been declared down. It is None once the peer has rejoined."""
    link: LossyLinkDetector = field(default_factory=LossyLinkDetector)
    pinged_us: int = 0
    ping_answered_us: int = 0
    refused_us: int | None = None
    lost_elsewhere_us: int = 0
    times_elsewhere: EngineTimeouts = field(init=False)
    """The timeouts that apply to a silence in which another member has declared the peer down."""
    timeout_start_us: int = 0
    """The peer's silence before this time does not count, because this node's own link was down."""

    def __post_init__(self) -> None:
        self.timeout_us = self.times.bound_us_min
        self.times_elsewhere = self.times

    @property
    def is_reachable(self) -> bool:
        """Return True if the peer is ALIVE or SUSPECT, so that this node reports it as reachable."""
        return self.state in (PeerState.ALIVE, PeerState.SUSPECT)

    @property
    def is_port_closed(self) -> bool:
        """Return True if the peer's UDP port has been reported closed since its last packet."""
        return self.refused_us is not None and self.refused_us > self.heard_us

    @property
    def silence_timeout_us(self) -> int:
        """Return how long the peer may stay silent before it is declared down.

        This is normally `timeout_us`, which adapts to recent stalls. It is longer while the peer's host answers pings or its
        engine is restarting. It is shorter if another member has already declared the peer down.
        """
        is_missed = self.lost_elsewhere_us > self.heard_us
        if self.is_port_closed:
            if is_missed:
                return 0
            return self.times.restart_us_max
        times = self.times_elsewhere if is_missed else self.times
        bound_us = times.bound_us_min if is_missed else self.timeout_us + max(0, self.timeout_start_us - self.heard_us)
        if self.state is not PeerState.SUSPECT or self.ping_answered_us <= self.heard_us:
            return bound_us
        answered_us = self.ping_answered_us - self.heard_us + times.bound_us_min
        return max(bound_us, min(answered_us, times.frozen_us_max))

    @property
    def has_answered_ping(self) -> bool:
        """Return True if the peer's host has answered a ping since the peer's last packet."""
        return self.ping_answered_us > self.heard_us

    def is_loss_brief(self, now_us: int) -> bool:
        """Return True if the peer is down after a silence so short that, if it ends now, the timeout will tolerate the next."""
        return self.state is PeerState.ABSENT and self.lost_us is not None and now_us - self.heard_us <= self.times.learned_us_max

    def is_unheard(self, now_us: int) -> bool:
        """Return True if the peer is silent for too long even for one that considers this node down, and sends less often."""
        return now_us - self.heard_us >= DOWN_PEER_HEARTBEAT_INTERVAL_FACTOR * self.timeout_us

    @property
    def link_test_left_us(self) -> int:
        """Return how long the peer must at least go on answering before it may rejoin, or 0 if it is not about to rejoin."""
        return self.link.answers_missing * self.times.poll_us if self.state is PeerState.HELD else 0

    def should_ping(self, now_us: int) -> bool:
        """Return True if the peer is suspect and a ping to its host is due. In that case, record the ping as sent."""
        if self.state is not PeerState.SUSPECT or now_us - self.pinged_us < self.times.ping_interval_us:
            return False
        self.pinged_us = now_us
        return True

    def on_ping_reply(self, ping_sent_us: int) -> None:
        """Record that the peer's host has answered the ping sent at `ping_sent_us`."""
        self.ping_answered_us = max(self.ping_answered_us, min(ping_sent_us, self.pinged_us))

    def next_deadline_us(self) -> int:
        """Return the time of the peer's next poll or timeout check. Do not call this for a peer that is down."""
        limit_us = self.times.suspect_us if self.state is PeerState.ALIVE else self.silence_timeout_us
        due_us = self.heard_us + limit_us
        if self.poll_us is None:
            return due_us
        return min(due_us, self.poll_us)

    def on_event(self, now_us: int, event: PeerEvent) -> None:
        """Apply one event to the peer's state machine. Combinations of state and event that are not listed are ignored."""
        match self.state, event:
            case ((PeerState.ALIVE | PeerState.SUSPECT), PeerEvent.HEARD):
                if self.state is PeerState.SUSPECT:
                    self.state = PeerState.ALIVE
                    self.poll_us = None
                    self.link.on_heartbeat_gap(now_us, self.heard_us)
                self._record_packet(now_us)
            case PeerState.HELD, PeerEvent.HEARD:
                self._record_packet(now_us)
                if not self.link.is_under_test:
                    self._admit(now_us)
            case PeerState.ABSENT, PeerEvent.HEARD:
                self._on_first_packet_after_absence(now_us)
            case PeerState.ALIVE, PeerEvent.LATE:
                self.state = PeerState.SUSPECT
                self.poll_us = now_us
                self.link.on_heartbeat_overdue(now_us)
            case ((PeerState.HELD | PeerState.SUSPECT), PeerEvent.SILENT):
                if self.state is PeerState.SUSPECT and self.link.is_lossy(self.heard_us):
                    self.link.begin_test()
                self.state = PeerState.ABSENT
                self.lost_us = now_us
                self.poll_us = None
                self.refused_us = None
            # The peer's engine has ended. When it starts again, it may rejoin without a test of its link.
            case _, PeerEvent.GONE:
                self.state = PeerState.ABSENT
                self.link = LossyLinkDetector()
                self.boot = 0
                self.lost_us = None
                self.returned_us = None
                self.poll_us = None
                self.refused_us = None

    def _on_first_packet_after_absence(self, now_us: int) -> None:
        """Count a peer that was down as reachable, unless its link must first pass a test."""
        if self.returned_us is None or self.is_unheard(now_us):
            self.returned_us = now_us
        silent_us = now_us - self.heard_us
        was_heard = self.lost_us is not None
        if self.is_loss_brief(now_us):
            self._record_packet(now_us)
        if was_heard and self.expired_timeout_us:
            self.ended_silence = _SilenceMeasurement(silent_us, self.expired_timeout_us, now_us)
        else:
            self.ended_silence = None
        self.heard_us = now_us
        if self.link.is_under_test:
            self.state = PeerState.HELD
            self.poll_us = now_us
        else:
            self._admit(now_us)

    def _admit(self, now_us: int) -> None:
        self.state = PeerState.ALIVE
        self.admitted_us = now_us
        self.poll_us = None
        self.returned_us = None

    def record_rtt(self, rtt_us: int) -> None:
        if self.rtt_us:
            self.rtt_us += (rtt_us - self.rtt_us) // 8
        else:
            self.rtt_us = rtt_us
        self._update_timeout()

    def on_port_closed(self, now_us: int) -> None:
        """Mark the peer as suspect and poll it, because an ICMP error says that its UDP port is closed.

        ICMP errors can be forged, so any packet from the peer ends the suspicion.
        """
        self.refused_us = now_us
        self.on_event(now_us, PeerEvent.LATE)

    def update_state_from_silence(self, now_us: int) -> None:
        silent_us = now_us - self.heard_us
        borne_us = self.silence_timeout_us
        if silent_us >= borne_us:
            if self.state is not PeerState.ABSENT:
                if self.is_port_closed:
                    self.expired_timeout_us = 0
                else:
                    self.expired_timeout_us = borne_us
            if self.state is PeerState.ALIVE:
                self.on_event(now_us, PeerEvent.LATE)
            if self.is_port_closed:
                self.on_event(now_us, PeerEvent.GONE)
            else:
                self.on_event(now_us, PeerEvent.SILENT)
        elif silent_us >= self.times.suspect_us:
            self.on_event(now_us, PeerEvent.LATE)

    def compensate_for_local_stall(self, now_us: int, stall_us: int) -> None:
        """Exclude `stall_us`, the time for which this process was stalled, from the peer's silence."""
        if not self.heard_us:
            return  # Any other value would say that the peer has been silent since this host booted.
        if self.has_answered_ping:
            # Move both times, so that the answer still counts as later than the last packet from the peer.
            self.ping_answered_us = min(now_us, self.ping_answered_us + stall_us)
        self.heard_us = min(now_us, self.heard_us + stall_us)

    def clear_timed_out_state(self) -> None:
        """Forget that the peer was lost through a timeout. This is called if the cause was this host's own loss of carrier."""
        self.expired_timeout_us = 0

    def _record_packet(self, now_us: int) -> None:
        """Record a packet from the peer, and adapt the timeout to the gap since the previous packet."""
        self.record_stall(now_us, now_us - self.heard_us - self.times.heartbeat_us)
        self.heard_us = now_us

    def record_stall(self, now_us: int, stall_us: int) -> None:
        """Raise the peer's timeout, if necessary, so that another delay of `stall_us` in its heartbeats is tolerated."""
        if now_us - self.decayed_us >= STALL_DECAY_UPDATE_INTERVAL_US:
            self.peak_us -= (
                self.peak_us * min(now_us - self.decayed_us, STALL_DECAY_TIME_CONSTANT_US) // STALL_DECAY_TIME_CONSTANT_US
            )
            self.decayed_us = now_us
        self.peak_us = max(self.peak_us, min(stall_us, self.times.learned_us_max))
        self._update_timeout()

    def apply_new_timeouts(self, now_us: int, times: EngineTimeouts) -> None:
        """Switch to new timeouts. Unless the peer is down, restart its silence timer and poll it."""
        self.times = self.times_elsewhere = times
        if self.peak_us > times.learned_us_max:
            self.peak_us = 0  # Under the new timeouts, that stall would have counted as an outage.
        if self.state is not PeerState.ABSENT:
            self.heard_us = now_us
            self.poll_us = now_us
        self._update_timeout()

    def _update_timeout(self) -> None:
        times = self.times
        wanted_us = times.heartbeat_us + 2 * self.peak_us + 2 * self.rtt_us
        if wanted_us < times.bound_us_min:
            self.timeout_us = times.bound_us_min
        else:
            self.timeout_us = min(wanted_us, times.learned_us_max)

    def check(self) -> None:
        times = self.times
        assert times.bound_us_min <= self.timeout_us <= times.bound_us_max
        assert self.timeout_us <= max(times.bound_us_min, times.lease_us - HEALTHY_ACK_AGE_HEARTBEATS_MAX * times.heartbeat_us)
        assert self.peak_us >= 0
        self.link.check()
        assert not (self.is_reachable and self.link.is_under_test)
        assert self.state is not PeerState.HELD or self.returned_us is not None
        assert not self.is_reachable or self.returned_us is None
        assert self.rtt_us >= 0
