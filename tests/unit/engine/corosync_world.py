"""Hosts that run the Corosync engine, on a simulated Corosync."""

from __future__ import annotations

from collections import deque

from standfast.base.effects import TimerFired
from standfast.base.ids import NodeId
from standfast.engine.corosync.corosync_effects import (
    CPG_REJOIN_DELAY_MS,
    CorosyncEngineTimeouts,
    CorosyncInput,
    CpgChangeReason,
    CpgMember,
    CpgMembersChanged,
    LeaveGroup,
    MessageReceived,
    QueryRingStats,
    QuorumReported,
    RejoinGroup,
    RingChanged,
    RingStatsReported,
    SendFrameToGroup,
)
from standfast.engine.corosync.corosync_engine import CorosyncEngine
from standfast.engine.engine_effects import Requested
from standfast.engine.view_numbers import VIEW_NUMBER_FILE
from tests.engine_contract_check import COROSYNC_GUARANTEES, History
from tests.unit.engine.engine_world import MS, A, B, C, EngineHost, EngineWorld

TIMES = CorosyncEngineTimeouts()
REJOIN_US = CPG_REJOIN_DELAY_MS * MS
"""How long an excluded manager waits before it rejoins, so that its old messages cannot be mistaken for new ones."""


class CorosyncHost(EngineHost):
    """A simulated node: the ring that its Corosync is in, its manager process, and the events queued for that process."""

    world: CorosyncWorld

    def __init__(self, world: CorosyncWorld, node: NodeId) -> None:
        super().__init__(world, node)
        self.ring: tuple[NodeId, ...] = (node,)
        self.ring_seq = 0
        self.group: CorosyncEngine | None = None
        self.inbox: deque[CorosyncInput] = deque()
        self.quorum: deque[CorosyncInput] = deque()
        self.casts: deque[bytes] = deque()
        self.rejoin_us: int | None = None
        self.is_joined = self.is_daemon_frozen = False

    @property
    def process(self) -> CpgMember:
        return (self.node, self.incarnation)

    def start(self) -> None:
        self.world.pids += 1
        self.incarnation = self.world.pids
        self.group = CorosyncEngine(self.process, dict.fromkeys(self.world.hosts, 1), TIMES, self.disk.get(VIEW_NUMBER_FILE))
        self.begin_new_life()
        self.connect()

    def connect(self) -> None:
        self.rejoin_us = None
        self.inbox.clear()
        self.quorum.clear()
        self.casts.clear()
        self.timer_us = None
        self.is_joined = True
        self.world.group_changed(self.ring, ())
        self.inbox.append(RingChanged((self.ring[0], self.ring_seq), self.ring))
        self.world.say_quorum(self)

    def stop(self, reason: CpgChangeReason) -> None:
        """End the manager process, as a kill or a clean leave does."""
        process = self.process
        self.group, self.is_joined, self.is_frozen, self.timer_us, self.rejoin_us = None, False, False, None, None
        for queue in (self.inbox, self.quorum, self.casts):
            queue.clear()
        self.end_life()
        self.world.group_changed(self.ring, ((process, reason),))

    def step(self, event: CorosyncInput | Requested | TimerFired) -> None:
        assert self.group is not None
        effects = self.group.step(self.world.now_us, event)
        self.group.check()
        for effect in effects:
            match effect:
                case SendFrameToGroup(data):
                    self.casts.append(data)
                case QueryRingStats() if not self.is_daemon_frozen:
                    tokens = 0 if self.world.stands_still else self.world.now_us
                    self.inbox.append(RingStatsReported(self.world.now_us, (self.ring_seq, tokens)))
                case QueryRingStats():
                    pass
                case LeaveGroup():
                    self.stop(CpgChangeReason.LEAVE)
                    return
                case RejoinGroup():
                    self.begin_new_life()
                    process = self.process
                    self.is_joined = False
                    self.world.group_changed(self.ring, ((process, CpgChangeReason.LEAVE),))
                    self.inbox.clear()
                    self.casts.clear()
                    self.rejoin_us = self.world.now_us + REJOIN_US
                    return
                case _:
                    self.perform_common(effect)


class CorosyncWorld(EngineWorld[CorosyncHost]):
    """A simulated Corosync, with total order within each ring and virtual synchrony across ring changes."""

    def __init__(self, nodes: tuple[NodeId, ...], seed: int = 1) -> None:
        super().__init__(CorosyncHost, nodes, History(COROSYNC_GUARANTEES, TIMES.lease_ms * MS), seed)
        self.pids = 100
        self.ring_seq = 4
        self.stands_still = False  # True while the ring is stalled because Corosync is re-forming it after a death.
        self.part(*((node,) for node in nodes))
        self.part(nodes)

    def part(self, *rings: tuple[NodeId, ...]) -> None:
        """Split or merge the nodes into these rings.

        Messages that are already ordered reach the whole old ring first. Messages that are not ordered yet wait for the new ring.
        """
        for ring in rings:
            self.ring_seq += 4
            here = [process for node in ring if (process := self.joined(node))]
            for node in ring:
                host = self.hosts[node]
                gone = tuple(p for n in host.ring if n not in ring and (p := self.joined(n)))
                before = tuple(p for p in here if p[0] in host.ring)
                if host.is_joined:
                    if gone:
                        host.inbox.append(CpgMembersChanged(before, tuple((p, CpgChangeReason.NODE_DOWN) for p in gone)))
                    if len(before) < len(here):
                        host.inbox.append(CpgMembersChanged(tuple(here), ()))
                    host.inbox.append(RingChanged((ring[0], self.ring_seq), ring))
        for ring in rings:
            for node in ring:
                self.hosts[node].ring, self.hosts[node].ring_seq = ring, self.ring_seq
                self.say_quorum(self.hosts[node])
        # Give each of the new rings a distinct sequence number.
        for nth, ring in enumerate(rings):
            for node in ring:
                self._renumber(self.hosts[node], (ring[0], self.ring_seq), (ring[0], self.ring_seq + 4 * nth))
        self.ring_seq += 4 * len(rings)

    @staticmethod
    def _renumber(host: CorosyncHost, old: tuple[int, int], new: tuple[int, int]) -> None:
        host.ring_seq = new[1]
        for queue in (host.inbox, host.quorum):
            for nth, event in enumerate(queue):
                if isinstance(event, RingChanged) and nth == len(queue) - 1:
                    queue[nth] = RingChanged(new, event.nodes)
                if isinstance(event, QuorumReported) and nth == len(queue) - 1:
                    queue[nth] = QuorumReported(new, event.quorate, event.votes, event.votes_needed, event.expected_votes)

    def joined(self, node: NodeId) -> CpgMember | None:
        host = self.hosts[node]
        return host.process if host.is_joined else None

    def say_quorum(self, host: CorosyncHost) -> None:
        if host.is_joined:
            votes, all_votes = len(host.ring), len(self.hosts)
            said = QuorumReported((host.ring[0], host.ring_seq), 2 * votes > all_votes, votes, all_votes // 2 + 1, all_votes)
            host.quorum.append(said)

    def group_changed(self, ring: tuple[NodeId, ...], left: tuple[tuple[CpgMember, CpgChangeReason], ...]) -> None:
        processes = tuple(p for node in ring if (p := self.joined(node)))
        for node in ring:
            if self.joined(node):
                self.hosts[node].inbox.append(CpgMembersChanged(processes, left))

    # ---- time passes ------------------------------------------------------------------------------------------------

    def moves(self) -> list[tuple[str, CorosyncHost]]:
        found = []
        for host in self.hosts.values():
            if not host.is_joined:
                continue
            if host.casts and not self.stands_still:
                found.append(("order", host))
            if not host.is_frozen:
                found += [(kind, host) for kind, queue in (("hear", host.inbox), ("quorum", host.quorum)) if queue]
        return found

    def make_move(self, kind: str, host: CorosyncHost) -> None:
        if kind == "order":
            data = host.casts.popleft()
            for node in host.ring:
                if self.hosts[node].is_joined:
                    self.hosts[node].inbox.append(MessageReceived(host.process, data))
        elif kind == "hear":
            host.step(host.inbox.popleft())
        else:
            host.step(host.quorum.popleft())

    def _running_hosts(self) -> list[CorosyncHost]:
        return [host for host in self.hosts.values() if host.is_joined and not host.is_frozen]

    def deadlines_us(self) -> list[int]:
        times_us = [*(host.timer_us for host in self._running_hosts()), *(host.rejoin_us for host in self.hosts.values())]
        return [at_us for at_us in times_us if at_us is not None]

    def on_deadline(self) -> None:
        running = self._running_hosts()
        for host in self.hosts.values():
            if host.rejoin_us is not None and host.rejoin_us <= self.now_us:
                host.connect()
        for host in running:
            host.fire_timer_if_due()


def cluster(*nodes: NodeId, seed: int = 1) -> CorosyncWorld:
    world = CorosyncWorld(nodes or (A, B, C), seed)
    for host in world.hosts.values():
        host.start()
    world.run(1000 * MS)
    assert world.views() == dict.fromkeys(world.hosts, tuple(world.hosts))
    return world
