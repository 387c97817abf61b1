"""Tests the quorum lock in Neutron, which gives a two-node cluster its third vote.

The first tests drive one node, and interrupt each of its steps. A random simulation then checks that two nodes never hold the
lock at once, and that its note never misleads one.
"""

from __future__ import annotations

import copy
import random
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import pytest

from standfast.base.data_record import Stamp, WitnessNote
from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, Report
from standfast.openstack.neutron_api import LOCK_DEVICE_OWNER, NOTE_DEVICE_OWNER
from standfast.openstack.openstack_effects import CallCloudApi, CloudApiReplied, HttpFault, HttpReply, HttpRequest
from standfast.openstack.third_vote_lock import (
    ARBITER_CALL_TAG,
    ArbiterInput,
    LockSettings,
    LockState,
    NeutronLockArbiter,
    PeerHeard,
    PeerIsMember,
    PeerLost,
)
from standfast.openstack.third_vote_note import NOTE_CALL_TIMEOUT_MS, describe_note, note_port_mac, read_note
from tests.repeats import repeats
from tests.sim.world.simulated_neutron import FakeCloud

NET, ADDRESS = "net-1", "172.16.0.200"
LOCK = LockSettings("lab", NET, ADDRESS, hold_ms=5_000)
HOLD_S = 5
LEASE_US = 1_500 * US_PER_MS


def cloud() -> FakeCloud:
    made = FakeCloud()
    made.add_subnet(NET, "172.16.0.0/24")
    return made


def ports_of(neutron: FakeCloud, owner: str) -> list[str]:
    return [own for own, port in neutron.ports.items() if port["device_owner"] == owner]


@dataclass
class Talk:
    """Drives one arbiter against a fake cloud that replies after 20 ms."""

    cloud: FakeCloud = field(default_factory=cloud)
    node: str = "a"
    life: str = "1"
    now_us: int = 1_000 * US_PER_S

    def __post_init__(self) -> None:
        self.machine = NeutronLockArbiter(LOCK, self.node, self.life)
        self.timer_us: int | None = None
        self.coming: list[tuple[int, CloudApiReplied]] = []
        self.opinions: list[QuorumDeviceAnswer] = []
        self.reports: list[Report] = []
        self.made: list[tuple[int, str]] = []
        self.is_cut = False

    def say(self, event: ArbiterInput) -> None:
        for effect in self.machine.step(self.now_us, event):
            match effect:
                case CallCloudApi(owner, number, cloud_name, request, timeout_ms):
                    assert cloud_name == "lab"
                    assert 0 < timeout_ms <= (3_000 if owner == ARBITER_CALL_TAG else 10_000)
                    self.made.append((self.now_us, request.method))
                    if not self.is_cut:
                        self.coming.append((self.now_us + 20_000, CloudApiReplied(owner, number, self.cloud.call(request))))
                case SetTimer(at_us):
                    self.timer_us = at_us
                case LogReport(report):
                    self.reports.append(report)
                case QuorumDeviceAnswer() as opinion:
                    self.opinions.append(opinion)
        self.machine.check()

    def run(self, seconds: float) -> None:
        end_us = self.now_us + int(seconds * US_PER_S)
        while True:
            self.coming.sort(key=lambda item: item[0])
            at = [c[0] for c in self.coming[:1]] + ([self.timer_us] if self.timer_us is not None else [])
            if not at or min(at) > end_us:
                self.now_us = end_us
                return
            self.now_us = max(self.now_us, min(at))
            if self.coming and self.coming[0][0] <= self.now_us:
                self.say(self.coming.pop(0)[1])
            else:
                self.timer_us = None
                self.say(TimerFired())

    def be_together(self, seconds: int = 1, note: WitnessNote | None = None) -> None:
        self.say(PeerIsMember())
        for _ in range(4 * seconds):
            self.run(0.25)
            self.say(PeerHeard(self.now_us, note))

    @property
    def locks(self) -> list[str]:
        return ports_of(self.cloud, LOCK_DEVICE_OWNER)

    def lose_peer(self) -> None:
        self.say(PeerLost(self.now_us + LEASE_US))

    @property
    def codes(self) -> list[str]:
        return [report.code for report in self.reports]

    @property
    def holds(self) -> bool:
        return bool(self.opinions) and self.opinions[-1].until_us > self.now_us


def test_quorum_lock_grants_its_vote_only_after_the_lease_of_the_lost_peer_expires() -> None:
    talk = Talk()
    talk.be_together()
    lost_us, talk.made = talk.now_us, []
    talk.lose_peer()
    talk.run(0.06)
    assert talk.made[:3] == [(lost_us, "POST"), (lost_us + 20_000, "DELETE"), (lost_us + 40_000, "PUT")]
    assert talk.opinions[-1] == QuorumDeviceAnswer(
        lost_us + 40_000 + HOLD_S * US_PER_S, lost_us + LEASE_US, "this node has the lock in Neutron", is_first=True
    )


def test_only_one_node_wins_if_the_lock_is_deleted_and_both_deletions_of_the_note_port_succeed() -> None:
    one = Talk()
    one.be_together()
    two = Talk(one.cloud, "b")
    two.be_together()
    (note,) = ports_of(one.cloud, NOTE_DEVICE_OWNER)
    snapshot = one.cloud.ports[note]
    one.lose_peer()
    one.run(0.03)
    del one.cloud.ports[one.locks[0]]
    one.cloud.ports[note] = snapshot  # The first DELETE has not committed when the second one reads the port.
    two.lose_peer()
    two.run(0.1)
    one.run(0.1)
    assert two.opinions[-1].is_first
    assert not any(opinion.until_us for opinion in one.opinions)


def test_second_node_to_request_the_quorum_lock_gets_http_409_and_loses_the_vote_at_once() -> None:
    one = Talk()
    one.lose_peer()
    one.run(0.1)
    two = Talk(one.cloud, "b")
    two.lose_peer()
    two.run(0.1)
    assert [method for _, method in two.made] == ["POST", "GET"]
    assert two.opinions == [QuorumDeviceAnswer(0, 0, "a has the lock in Neutron", is_lost=True)]
    assert two.codes == ["openstack.lock-lost"]


def test_node_loses_the_quorum_lock_vote_if_it_cannot_renew_the_lock_in_time() -> None:
    talk = Talk()
    talk.lose_peer()
    talk.run(20)
    assert talk.holds
    talk.is_cut = True
    last_us = max(at_us for at_us, _ in talk.made)
    talk.run(HOLD_S + 1)
    assert talk.opinions[-1].until_us == 0
    assert talk.opinions[-2].until_us <= last_us + HOLD_S * US_PER_S + 20_000
    assert "openstack.lock-lost" in talk.codes
    talk.is_cut = False
    talk.run(5)
    assert talk.holds, "the lock was ours all the time: nobody else can have had it"
    assert talk.opinions[-1].from_us < talk.now_us


def test_node_that_replaces_a_stale_quorum_lock_waits_two_lock_periods_for_its_vote() -> None:
    dead = Talk()
    dead.lose_peer()
    dead.run(0.1)
    (old,) = dead.locks
    taker = Talk(dead.cloud, "b")
    taker.lose_peer()
    begun_us = taker.now_us
    taker.run(HOLD_S * 2)
    assert old not in dead.cloud.ports
    won = next(o for o in taker.opinions if o.until_us)
    assert won.from_us - begun_us > 2 * HOLD_S * US_PER_S
    assert "openstack.lock-stale" in taker.codes


def test_node_that_never_saw_its_peer_waits_one_lock_period_even_if_the_quorum_lock_is_free() -> None:
    talk = Talk()
    talk.say(PeerLost(None))
    talk.run(0.1)
    assert talk.opinions[-1].from_us > talk.now_us + HOLD_S * US_PER_S


def test_lost_reply_to_creating_the_quorum_lock_is_resolved_by_reading_the_lock() -> None:
    talk = Talk()
    lost: list[HttpRequest] = []

    def lose(request: HttpRequest) -> HttpReply | None:
        if request.method != "POST":
            return None
        lost.append(request)
        talk.cloud.carry_out(request)
        return HttpReply(fault=HttpFault.TIMEOUT)

    talk.cloud.inject(lose)
    talk.lose_peer()
    talk.run(0.5)
    assert [method for _, method in talk.made[:3]] == ["POST", "GET", "PUT"]
    assert len(lost) == 1
    assert talk.holds


def test_quorum_lock_is_deleted_when_the_peer_rejoins_and_recreated_at_the_next_partition() -> None:
    talk = Talk()
    talk.lose_peer()
    talk.run(1)
    (first,) = talk.locks
    talk.say(PeerIsMember())
    talk.run(1)
    assert not talk.locks
    talk.lose_peer()
    talk.run(1)
    assert talk.holds
    assert first not in talk.cloud.ports


def test_quorum_lock_that_could_not_be_deleted_is_replaced_at_the_next_partition() -> None:
    talk = Talk()
    talk.lose_peer()
    talk.run(1)
    (first,) = talk.locks
    talk.is_cut = True
    talk.say(PeerIsMember())
    talk.is_cut = False
    talk.lose_peer()
    talk.run(1)
    assert talk.holds
    assert first not in talk.cloud.ports


def test_foreign_port_with_the_lock_address_is_reported_and_not_deleted() -> None:
    talk = Talk()
    port = talk.cloud.add_port(NET, ADDRESS)
    talk.lose_peer()
    talk.run(30)
    assert port in talk.cloud.ports
    assert talk.codes.count("openstack.lock-used") == 1
    assert not talk.holds


@pytest.mark.parametrize(
    "answer",
    [
        HttpReply(500),
        HttpReply(200),
        HttpReply(200, {"ports": "x"}),
        HttpReply(200, {"ports": [{"id": 7}, 3]}),
        HttpReply(201, {"port": []}),
        HttpReply(403, {"NeutronError": {"type": "PolicyNotAuthorized", "message": "no"}}),
        HttpReply(409, {"NeutronError": {"type": "OverQuota", "message": "Quota exceeded"}}),
        HttpReply(409, {"NeutronError": {"type": "IpAddressAlreadyAllocated", "message": "taken"}}),
        HttpReply(429, retry_after_s=1),
        HttpReply(fault=HttpFault.CREDENTIALS),
        HttpReply(fault=HttpFault.NOT_JSON),
    ],
    ids=str,
)
def test_neutron_errors_cause_no_request_storm_and_grant_no_quorum_lock(answer: HttpReply) -> None:
    talk = Talk()
    for _ in range(1000):
        talk.cloud.inject(lambda _request: answer)
    talk.lose_peer()
    talk.run(60)
    assert not talk.holds
    assert talk.machine.state is LockState.ASKING
    assert len(talk.made) < 200


@pytest.mark.parametrize("calls", range(8))
@pytest.mark.parametrize("how", ["together", "restart", "silence"])
def test_node_takes_over_the_quorum_lock_of_a_dead_peer_despite_an_interrupted_request(calls: int, how: str) -> None:
    dead = Talk(node="b")
    dead.lose_peer()
    dead.run(0.1)
    talk = Talk(dead.cloud)
    talk.lose_peer()
    while len(talk.made) <= calls:
        talk.run(0.01)
    if how == "restart":
        talk = Talk(dead.cloud, life="2", now_us=talk.now_us)
        talk.say(PeerLost(None))
    elif how == "together":
        talk.say(PeerIsMember())
        talk.run(0.03)
        talk.lose_peer()
    else:
        talk.coming.clear()
    talk.run(4 * HOLD_S + NOTE_CALL_TIMEOUT_MS / 1000 * (how == "silence"))
    assert talk.holds
    assert talk.opinions[-1].from_us <= talk.now_us


# ---- the note ---------------------------------------------------------------------------------------------------------

BOTH = WitnessNote(Stamp(0, 7, 3), (NodeId(1), NodeId(2)))
ONLY_A = WitnessNote(Stamp(0, 8, 4), (NodeId(1),))


def note_after_boot(neutron: FakeCloud, node: str, life: str = "2") -> WitnessNote | None:
    talk = Talk(neutron, node, life)
    talk.say(PeerLost(None))
    talk.run(4 * HOLD_S)
    assert talk.holds
    return talk.opinions[-1].note


def test_note_keeps_its_stored_format() -> None:
    stored = "standfast note 1 00000000000000000000000000000007000000000000000300020000000100000002"
    assert describe_note(BOTH) == stored
    assert read_note(stored, "a") == read_note(f"{stored} for ca978112ca1bbdca", "a") == BOTH
    assert note_port_mac(ADDRESS) == "02:91:ec:0c:3b:3f"
    for unusable in ("", stored[:-2], f"{stored}00", stored.replace("note 1", "note 2"), f"{stored} for ca978112ca1bbdca"):
        assert read_note(unusable, "b") is None


def test_node_that_boots_alone_gets_the_note_of_the_last_common_view_or_lone_run() -> None:
    talk = Talk()
    talk.be_together(2, BOTH)
    assert note_after_boot(copy.deepcopy(talk.cloud), "b") == BOTH
    talk.say(PeerLost(talk.now_us + LEASE_US, ONLY_A))
    talk.run(3)
    assert note_after_boot(talk.cloud, "b") == ONLY_A


def test_seized_note_is_put_back_only_for_the_node_that_has_seized_it() -> None:
    talk = Talk()
    talk.be_together(2, BOTH)
    assert note_after_boot(talk.cloud, "a") == BOTH
    assert note_after_boot(talk.cloud, "a", life="3") == BOTH
    assert note_after_boot(talk.cloud, "b") is None, "a may have served meanwhile"


def test_deleted_note_port_is_a_lost_note_and_forbids_a_quick_takeover() -> None:
    talk = Talk()
    talk.be_together(2, BOTH)
    talk.cloud.ports.clear()
    talk.lose_peer()
    talk.run(1)
    vote = talk.opinions[-1]
    assert (vote.note, vote.is_first) == (None, False)
    assert vote.from_us > talk.now_us + (HOLD_S - 1) * US_PER_S


def test_deleted_note_port_is_reported_and_written_again_while_the_nodes_are_together() -> None:
    talk = Talk()
    talk.be_together(2, BOTH)
    talk.cloud.ports.clear()
    for _ in range(17):
        talk.run(1)
        talk.say(PeerHeard(talk.now_us, BOTH))
    talk.run(1)
    assert talk.codes == ["openstack.note-lost"]
    assert talk.machine.is_ready
    assert note_after_boot(talk.cloud, "b") == BOTH


def test_expired_credential_is_a_fault_before_any_failover() -> None:
    talk = Talk()
    talk.be_together()
    assert not talk.machine.fault
    talk.cloud.access_rules = []
    talk.run(16)
    assert "401" in talk.machine.fault
    assert talk.codes == ["openstack.lock-unanswered"]


def test_lock_that_the_peer_has_left_behind_is_deleted_while_the_nodes_are_together() -> None:
    peer = Talk(node="b")
    peer.lose_peer()
    peer.run(1)
    talk = Talk(peer.cloud)
    talk.say(PeerIsMember())
    talk.run(1)
    assert talk.locks, "the peer may have left the view again"
    talk.say(PeerHeard(talk.now_us))
    talk.run(1)
    assert not talk.locks


# ---- simulation of two nodes with network faults, pauses and crashes -------------------------------------------------


class Side:
    """A simulated node with an arbiter and a drifting clock. Its membership follows the guarantees of the engine."""

    def __init__(self, model: Model, name: str, rate: float) -> None:
        self.model, self.name, self.rate, self.lives = model, name, rate, 0
        self.pause_until_us = 0
        self.pair_until_us = 0
        self.id = NodeId(1 + (name == "b"))
        self.data = self.view = 0
        """The number of the last record whose data this node has, and of its view."""
        self.begin()

    def begin(self) -> None:
        self.lives += 1
        self.arbiter = NeutronLockArbiter(LOCK, self.name, str(self.lives))
        self.is_pair, self.is_dead, self.was_pair = False, False, False
        self.opinion = QuorumDeviceAnswer(0, 0, "")
        self.timer_us: int | None = None
        self.lone_shown_us = 0

    def clock(self, at_us: int) -> int:
        return int(at_us * self.rate)

    def say(self, at_us: int, event: ArbiterInput) -> None:
        for effect in self.arbiter.step(self.clock(at_us), event):
            match effect:
                case CallCloudApi():
                    self.model.send(self, effect)
                case SetTimer(due_us):
                    self.timer_us = due_us
                case QuorumDeviceAnswer() as opinion:
                    self.opinion = opinion
                case LogReport(_):
                    pass
        self.arbiter.check()

    def may_act(self, at_us: int) -> bool:
        """Return True if the arbiter's vote allows this node, while it is alone, to take or keep the address."""
        now_us = self.clock(at_us)
        if self.is_pair:
            return False  # in a common view the manager picks the one holder; see `keeps`
        return self.opinion.until_us > now_us and self.opinion.from_us <= now_us

    def keeps(self, at_us: int) -> bool:
        """Return True if this node may still be using the address, under its membership lease or the arbiter's vote."""
        now_us = self.clock(at_us)
        given = self.opinion
        is_given = given.until_us > now_us and (given.is_first or given.from_us <= now_us)
        return now_us < self.pair_until_us or (not self.is_pair and is_given)


class Model:
    """Two nodes and a simulated Neutron. Requests and replies may be delayed or lost. Requests are never duplicated.

    API workers handle requests in any order, and some read from a replica that lags. Somebody deletes ports by hand. The nodes
    write a record whenever they may serve, and a lone one serves whenever a note, or its last record, says that it may.
    """

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.cloud = cloud()
        self.now_us = 1_000 * US_PER_S
        self.wire: list[tuple[int, int, str, Any]] = []
        self.serial = 0
        self.is_api_away = {"a": False, "b": False}
        spread = self.chance.uniform(0, 0.004)
        self.sides = (Side(self, "a", 1 + spread), Side(self, "b", 1 - spread))
        self.is_cut = True
        self.held_by: set[str] = set()
        self.replica = cloud()
        self.record, self.writers = 0, set(self.sides)
        """The number of the newest record, and the nodes that have it."""
        self.was_alone_last = dict.fromkeys(self.sides, False)
        self.seen: Counter[str] = Counter()
        self.join()

    def post(self, delay_us: int, kind: str, what: Any) -> None:
        self.serial += 1
        self.wire.append((self.now_us + delay_us, self.serial, kind, what))

    def delay_us(self, method: str = "") -> int:
        """Return a random network delay.

        Most delays are short, but many writes and some other messages are very late.
        """
        if self.chance.random() < (0.3 if method in ("DELETE", "PUT") else 0.08):
            return int(self.chance.uniform(0.5, self.chance.choice((3, 12, 40))) * US_PER_S)
        return int(self.chance.expovariate(1 / 0.08) * US_PER_S)

    def send(self, side: Side, call: CallCloudApi) -> None:
        if self.is_api_away[side.name] or self.chance.random() < 0.05:
            return
        self.post(self.delay_us(call.request.method), "arrives", (side, side.lives, call))

    # ---- membership, with the guarantees of engine/embedded/membership_lease.py --------------------------------------

    def join(self) -> None:
        """Reunite the nodes.

        Both agree to the common view and stop renewing their leases alone. Each then installs the view after a delay.
        """
        if not self.is_cut or any(side.is_dead or not self.runs(side) for side in self.sides):
            return
        self.is_cut = False
        for side in self.sides:
            side.pair_until_us = (
                max(side.pair_until_us, side.clock(self.now_us) + int(LEASE_US)) if side.keeps(self.now_us) else 0
            )
        self.post(int(self.chance.uniform(0, 0.3) * US_PER_S), "install", self.sides[0])
        self.post(int(self.chance.uniform(0, 0.3) * US_PER_S), "install", self.sides[1])

    def cut(self) -> None:
        """Partition the nodes. Each node notices the partition within its failure timeout.

        The membership lease is last renewed now, and only if both nodes have installed the common view.
        """
        if self.is_cut:
            return
        self.is_cut = True
        is_confirmed = all(side.is_pair for side in self.sides)
        for side in self.sides:
            if is_confirmed:
                side.pair_until_us = side.clock(self.now_us) + LEASE_US
            self.post(int(self.chance.uniform(0.375, 1) * US_PER_S), "alone", (side, side.lives))

    def alone(self, side: Side, life: int) -> None:
        if not self.is_cut or side.is_dead or side.lives != life or (not side.is_pair and side.was_pair):
            return
        now_us = side.clock(self.now_us)
        was_pair, side.is_pair = side.is_pair, False
        side.was_pair, side.view = True, side.view + 1
        side.opinion = side.opinion if not was_pair else QuorumDeviceAnswer(0, 0, "")
        side.say(self.now_us, PeerLost(now_us + LEASE_US + LEASE_US // 100 if was_pair else None))

    def happens(self) -> None:
        chance, side = self.chance.random(), self.chance.choice(self.sides)
        if chance < 0.2:
            self.cut()
        elif chance < 0.35:
            self.join()
        elif chance < 0.43:
            for owner in self.chance.choice(([LOCK_DEVICE_OWNER], [NOTE_DEVICE_OWNER], [LOCK_DEVICE_OWNER, NOTE_DEVICE_OWNER])):
                for own in ports_of(self.cloud, owner):
                    del self.cloud.ports[own]
        elif chance < 0.5:
            self.replica.ports = copy.deepcopy(self.cloud.ports)
        elif chance < 0.63:
            self.is_api_away[side.name] = self.chance.random() < 0.3
        elif chance < 0.7 and not side.is_dead:
            side.is_dead = True  # only the engine dies; the address stays until its lease expires
            side.pair_until_us = max(side.pair_until_us, min(side.clock(self.now_us) + LEASE_US, side.opinion.until_us))
            side.opinion = QuorumDeviceAnswer(0, 0, "")
            self.cut()
        elif chance < 0.85 and side.is_dead:
            left_us, lived = side.pair_until_us, side.lives
            side.begin()
            assert side.lives == lived + 1
            side.pair_until_us = left_us
            self.post(1, "alone", (side, side.lives))
        else:
            side.pause_until_us = self.now_us + int(self.chance.uniform(0.1, 20) * US_PER_S)

    # ---- running -----------------------------------------------------------------------------------------------------

    def run(self, seconds: int) -> None:
        end_us = self.now_us + seconds * US_PER_S
        next_us = self.now_us
        while self.now_us < end_us:
            self.now_us += 10 * US_PER_MS
            if self.now_us >= next_us:
                next_us = self.now_us + int(self.chance.expovariate(1 / 4) * US_PER_S)
                self.happens()
            for at_us, serial, kind, what in sorted(w for w in self.wire if w[0] <= self.now_us):
                self.wire.remove((at_us, serial, kind, what))
                self.deliver(kind, what)
            for side in self.sides:
                due = side.timer_us
                if not side.is_dead and due is not None and self.runs(side) and side.clock(self.now_us) >= due:
                    side.timer_us = None
                    side.say(self.now_us, TimerFired())
            self.look()
            if self.now_us % (500 * US_PER_MS) == 0:
                self.serve()

    def serve(self) -> None:
        if not self.is_cut and all(side.is_pair and self.runs(side) for side in self.sides):
            if len(self.writers) == 1 or self.chance.random() < 0.1:
                self.write_record(*self.sides)
            for side in self.sides:
                heard = PeerHeard(side.clock(self.now_us), self.note)
                self.post(int(self.chance.expovariate(1 / 0.05) * US_PER_S), "heard", (side, side.lives, side.view, heard))
        for side in (side for side in self.sides if self.runs(side) and side.may_act(self.now_us)):
            note = side.opinion.note
            is_cleared = note is not None and note.stamp.changes <= side.data
            if is_cleared or side.opinion.is_first:
                assert side in self.writers, f"{side.name} has missed record {self.record}, and is told {side.opinion}"
            self.seen["first" if side.opinion.is_first else "cleared" if is_cleared else "accused" if note else "lost"] += 1
            if (is_cleared or side.opinion.is_first or self.was_alone_last[side]) and self.chance.random() < 0.3:
                self.write_record(side)
                side.say(self.now_us, PeerLost(None, self.note))

    def write_record(self, *writers: Side) -> None:
        self.record, self.writers = self.record + 1, set(writers)
        for side in writers:
            side.data, self.was_alone_last[side] = self.record, len(writers) == 1

    @property
    def note(self) -> WitnessNote:
        return WitnessNote(Stamp(changes=self.record), tuple(sorted(side.id for side in self.writers)))

    def runs(self, side: Side) -> bool:
        return self.now_us >= side.pause_until_us

    def deliver(self, kind: str, what: Any) -> None:
        if kind == "arrives":
            side, life, call = what
            is_stale = call.request.method == "GET" and self.chance.random() < 0.2
            reply = CloudApiReplied(call.owner, call.number, (self.replica if is_stale else self.cloud).carry_out(call.request))
            if self.chance.random() > 0.05:
                self.post(self.delay_us(), "answered", (side, life, reply))
            return
        side = what if kind == "install" else what[0]
        if not self.runs(side):
            self.post(100_000, kind, what)
            return
        if kind == "answered":
            if side.lives == what[1] and not side.is_dead:
                side.say(self.now_us, what[2])
        elif kind == "heard":
            if (side.lives, side.view) == what[1:3] and not side.is_dead:
                side.say(self.now_us, what[3])
        elif kind == "alone":
            self.alone(side, what[1])
        elif not self.is_cut and not side.is_dead:
            side.is_pair = side.was_pair = True
            side.view += 1
            side.opinion = QuorumDeviceAnswer(0, 0, "")
            side.say(self.now_us, PeerIsMember())

    def look(self) -> None:
        """Assert that no node may take the address while the other node may still be using it."""
        one, two = self.sides
        for side, other in ((one, two), (two, one)):
            if side.may_act(self.now_us):
                self.held_by.add(side.name)
                assert not other.keeps(self.now_us), f"{side.name} may act while {other.name} keeps"


@pytest.mark.parametrize("seed", repeats(range(60), quick=3))
def test_two_nodes_never_have_the_vote_at_once_and_no_note_clears_a_node_that_has_missed_a_record(seed: int) -> None:
    Model(seed).run(240)


@pytest.mark.slow
def test_quorum_lock_simulation_lets_each_node_win_at_least_once() -> None:
    """The mutual exclusion test above proves nothing unless both nodes win the lock, whether it is free or must be taken over."""
    held: set[str] = set()
    seen: set[str] = set()
    outcomes = {"first", "cleared", "accused", "lost"}
    for seed in range(60):
        model = Model(seed)
        model.run(240)
        held |= model.held_by
        seen |= model.seen.keys()
        if len(held) == 2 and seen == outcomes:
            break
    assert held == {"a", "b"}
    assert seen == outcomes
