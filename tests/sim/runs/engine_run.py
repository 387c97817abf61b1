"""Simulates only the engines. Each seed has its own cluster, network, faults and load.

At the end all faults are healed, and the cluster must become stable. This module makes the random choices, schedules the
faults and checks liveness. engine_world.py implements the faults, and engine_invariants.py checks the invariants.

The ranges start from those of TigerBeetle's simulator (loss 0-30 %, duplication 0-50 %, delay up to 100 ms). Each seed leaves
out some kinds of faults, because a run with all faults never shows what happens when only one occurs.
"""

from __future__ import annotations

from collections.abc import Callable

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.embedded.links.path_mtu import GUARANTEED_PAYLOAD_BYTES
from standfast.engine.engine_effects import OperatorCommand
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.world.checked_engines import CheckedEngines
from tests.sim.world.engine_invariants import InvariantViolated

CALM_US = 2 * US_PER_S
"""The liveness bound: all nodes must agree on one view within this time after the last fault."""

SEARCH_US = 3 * US_PER_S
"""Extra time for seeds with a reduced MTU. The engine notices the limit only when a datagram is lost, and must then resend."""

GOODBYE_US = 600 * US_PER_MS
"""A node that was leaving when the faults ended has left after this time, and can be started again."""

PROBATION_US = 12 * US_PER_S
"""Extra time for agreeing on a view while a flapping peer is in hold-down (engine/embedded/failure_detector.py)."""

MIXED_SEEDS = 200
NARROW_SEEDS = 200
"""Seeds per 1,000 in which one host's link has a reduced MTU."""

KINDS = ("crash", "power", "pause", "halves", "one_way", "pair", "link", "leave", "network", "detach", "adjust", "burst")


@dataclass(frozen=True, slots=True)
class EnginePlan:
    """The random choices of one seed."""

    seed: int
    nodes: int
    links: int
    two_node: bool
    wait_for_all: bool
    conditions: NetworkConditions
    kinds: tuple[str, ...]
    fault_every_ms: int
    message_every_ms: int
    payload_bytes_max: int
    duration_us: int
    is_mixed: bool = False
    narrow_bytes: int = 0
    """The largest datagram that one host's first link carries in the second half of the run, or 0 for no limit."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a run. `failure` is empty if the run passed."""

    plan: EnginePlan
    failure: str
    trace: str
    simulated_us: int
    events: int
    faults: int
    delivered: int
    views: int


def is_mixed(seed: int) -> bool:
    """Return True if the nodes of this seed start with different releases.

    The choice has its own random stream, so that it does not change the rest of the plan.
    """
    return SeededRandom(seed, "mixed releases").happens(MIXED_SEEDS)


def narrow_bytes(seed: int) -> int:
    """Return the limit on the datagram size at one host for this seed, or 0 for no limit.

    Seeds with mixed releases get no limit, because earlier releases would not detect it.
    """
    chance = SeededRandom(seed, "narrow paths")
    return chance.between(GUARANTEED_PAYLOAD_BYTES, 1399) if chance.happens(NARROW_SEEDS) and not is_mixed(seed) else 0


def choose_plan(seed: int) -> EnginePlan:
    """Return the plan that `seed` determines."""
    chance = SeededRandom(seed, "plan")
    nodes = chance.choice((2, 2, 3, 3, 4, 5))
    is_calm = chance.happens(250)
    conditions = NetworkConditions(
        delay_us=chance.between(50, 2_000),
        jitter_us=chance.choice((50, 1_000, 10_000, 50_000, 100_000)) if not is_calm else 100,
        loss=0 if is_calm else chance.choice((0, 10, 50, 100, 300)),
        duplication=0 if is_calm else chance.choice((0, 50, 500)),
    )
    kinds = tuple(kind for kind in KINDS if chance.happens(500))
    payload_bytes_max = chance.choice((20, 200, 5_000, 100_000))
    return EnginePlan(
        seed=seed,
        nodes=nodes,
        links=chance.choice((1, 1, 2)),
        two_node=nodes == 2 and chance.happens(500),
        wait_for_all=chance.happens(300),
        conditions=conditions,
        kinds=kinds,
        fault_every_ms=chance.choice((200, 700, 2_000, 5_000)),
        # A real cluster sends few and small messages.
        # Large messages are sent less often here, but often enough to coincide with every kind of fault.
        message_every_ms=chance.choice((5, 20, 100, 1_000) if payload_bytes_max <= 200 else (100, 300, 1_000)),
        payload_bytes_max=payload_bytes_max,
        duration_us=chance.between(5, 20) * US_PER_S,
        is_mixed=is_mixed(seed),
        narrow_bytes=narrow_bytes(seed),
    )


class EngineRun:
    """Runs one plan."""

    def __init__(self, plan: EnginePlan) -> None:
        self.plan = plan
        quorum = QuorumSettings(two_node=plan.two_node, wait_for_all=plan.wait_for_all)
        self.world = CheckedEngines(plan.seed, plan.nodes, plan.links, conditions=plan.conditions, quorum=quorum, is_traced=True)
        if plan.is_mixed:
            self.world.mix_releases()
        self._faults = SeededRandom(plan.seed, "faults")
        self._load = SeededRandom(plan.seed, "load")
        self._is_over = False
        self.count = 0
        self._commands: dict[str, Callable[[], None]] = {
            "crash": self._crash,
            "power": self._power,
            "pause": self._pause,
            "halves": self._halves,
            "one_way": self._one_way,
            "pair": self._pair,
            "link": self._link,
            "leave": self._leave,
            "network": self._conditions,
            "detach": self._detach,
            "adjust": self._adjust,
            "burst": self._burst,
        }

    def run(self) -> Outcome:
        """Run the plan to its end, or to the first violated invariant."""
        failure = ""
        try:
            self._play()
        except AssertionError as broken:
            failure = f"{type(broken).__name__}: {broken}" if str(broken) else _place(broken)
        w = self.world
        return Outcome(
            self.plan, failure, w.trace.hexdigest(), w.now_us, w.events, self.count, w.checks.delivered, w.checks.views
        )

    def _play(self) -> None:
        w = self.world
        for node in w.hosts:
            w.at(self._faults.below(US_PER_S), lambda node=node: w.start(node) if not w.hosts[node].is_up else None)  # type: ignore[misc]
        w.at(US_PER_S, self._next_message)
        if self.plan.kinds:
            w.at(2 * US_PER_S, self._next_fault)
        if self.plan.narrow_bytes:
            first, *others = w.hosts
            w.at(self.plan.duration_us // 2, lambda: w.network.limit_mtu(first, others, 0, self.plan.narrow_bytes))
        w.run(self.plan.duration_us)
        self._is_over = True
        w.network.heal()
        for node in w.hosts:
            w.resume(node)
        w.run(GOODBYE_US)
        for node, host in w.hosts.items():
            if not host.is_up:
                w.start(node)
            elif not host.is_attached:
                w.attach(node)
        w.run(CALM_US + (SEARCH_US if self.plan.narrow_bytes else 0))
        until_us = w.now_us + PROBATION_US
        while w.checks.unsettled(w.hosts) and w.now_us < until_us and any(self._is_held(node) for node in w.hosts):
            w.run(US_PER_S)
            if not any(self._is_held(node) for node in w.hosts):
                w.run(CALM_US)
        unsettled = w.checks.unsettled(w.hosts)
        if unsettled:
            raise InvariantViolated(f"after {w.now_us - self.plan.duration_us} us of calm: {unsettled}")

    def _is_held(self, node: NodeId) -> bool:
        engine = self.world.hosts[node].engine
        return engine is not None and engine.has_peers_in_hold_down

    # ---- load -----------------------------------------------------------------------------------------------------

    def _next_message(self) -> None:
        if self._is_over:
            return
        self._speak(self._load.choice(tuple(self.world.hosts)))
        self.world.at(self._load.below(2 * self.plan.message_every_ms) * US_PER_MS + 100, self._next_message)

    def _speak(self, node: NodeId) -> None:
        host = self.world.hosts[node]
        host.counter += 1
        head = b"%d/%d/%d/" % (node, host.life, host.counter)
        self.world.broadcast(node, head + bytes(self._load.below(self.plan.payload_bytes_max)))

    # ---- faults ---------------------------------------------------------------------------------------------------

    def _next_fault(self) -> None:
        if self._is_over:
            return
        self.count += 1
        self._commands[self._faults.choice(self.plan.kinds)]()
        self.world.at(self._faults.below(2 * self.plan.fault_every_ms) * US_PER_MS + 1000, self._next_fault)

    def _node(self) -> NodeId:
        return self._faults.choice(tuple(self.world.hosts))

    def _later(self, low_ms: int, high_ms: int, what: Callable[[], None]) -> None:
        self.world.at(self._faults.between(low_ms, high_ms) * US_PER_MS, lambda: None if self._is_over else what())

    def _start(self, node: NodeId) -> None:
        if not self.world.hosts[node].is_up:
            self.world.start(node)

    def _crash(self) -> None:
        node = self._node()
        self.world.kill(node)
        self._later(1, 3_000, lambda: self._start(node))

    def _power(self) -> None:
        node = self._node()
        self.world.kill(node, power=True)
        self._later(10, 5_000, lambda: self._start(node))

    def _leave(self) -> None:
        node = self._node()
        self.world.leave(node)
        self._later(500, 3_000, lambda: self._start(node))

    def _pause(self) -> None:
        node = self._node()
        self.world.pause(node)
        long_ms = self._faults.choice((30, 300, 1_000, 6_000))
        # Do not use `_later`: the pause must end even if the fault phase is over by then.
        # Only the liveness phase may resume the node earlier.
        self.world.at(self._faults.between(1, long_ms) * US_PER_MS, lambda: self.world.resume(node))

    def _cut(self, wires: list[tuple[int, int]]) -> None:
        cuts = [(a, b, link) for a, b in wires for link in range(self.plan.links)]
        for wire in cuts:
            self.world.network.cut(*wire)
        self._later(50, self._faults.choice((200, 1_000, 5_000)), lambda: self._mend(cuts))

    def _mend(self, cuts: list[tuple[int, int, int]]) -> None:
        for wire in cuts:
            self.world.network.cuts.pop(wire, None)

    def _halves(self) -> None:
        order = self._faults.shuffled(tuple(self.world.hosts))
        at = self._faults.between(1, len(order) - 1)
        self._cut([wire for a in order[:at] for b in order[at:] for wire in ((a, b), (b, a))])

    def _one_way(self) -> None:
        a, b = self._faults.shuffled(tuple(self.world.hosts))[:2]
        self._cut([(a, b)])

    def _pair(self) -> None:
        a, b = self._faults.shuffled(tuple(self.world.hosts))[:2]
        self._cut([(a, b), (b, a)])

    def _link(self) -> None:
        link = self._faults.below(self.plan.links)
        a, b = self._faults.shuffled(tuple(self.world.hosts))[:2]
        cuts = [(int(a), int(b), link), (int(b), int(a), link)]
        for wire in cuts:
            self.world.network.cut(*wire)
        self._later(50, 5_000, lambda: self._mend(cuts))

    def _conditions(self) -> None:
        before = self.world.network.conditions
        self.world.network.conditions = NetworkConditions(
            self._faults.between(50, 20_000), self._faults.choice((50, 100_000)), self._faults.choice((0, 300, 900)), 0
        )
        self._later(100, 3_000, lambda: setattr(self.world.network, "conditions", before))

    def _detach(self) -> None:
        node = self._node()
        self.world.detach(node)
        self._later(1, 4_000, lambda: None if self.world.hosts[node].is_attached else self.world.attach(node))

    def _adjust(self) -> None:
        node = self._node()
        host = self.world.hosts[node]
        if host.is_up and not host.is_paused:
            self.world.adjust(node, OperatorCommand("cancel_wait_for_all", NodeId(0), 0))

    def _burst(self) -> None:
        node = self._node()
        for _ in range(self._faults.between(10, 300)):
            self._speak(node)


def _place(broken: AssertionError) -> str:
    """Return the function and line of a failed assertion. This describes an assertion that has no message."""
    trace = broken.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    assert trace is not None
    return f"assertion in {trace.tb_frame.f_code.co_qualname}, line {trace.tb_lineno}"


def run(seed: int) -> Outcome:
    """Run the plan of one seed."""
    return EngineRun(choose_plan(seed)).run()
