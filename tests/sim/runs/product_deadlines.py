"""The product's deadlines, each with the faults that run against it, and the drawing of a fault's length from its deadline.

The values come from the product, so the seeds follow when a timeout changes. tests/sim/test_sim_drawn_deadlines.py fails if the
first seeds do not cross a deadline in both directions, or if the engine has a timeout that is not listed here.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from enum import Enum

from standfast.agents.ip.address_lease import PATIENT_LEASE_S
from standfast.agents.ip.ipaddr2_parameters import LEASE_S_DEFAULT
from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.dataclass import dataclass
from standfast.base.durations import interval_ms
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.option_table import PROPERTIES
from standfast.engine.embedded.manager_liveness import AWAITED_MANAGER_SILENCE_US_MAX, SPINNING_CPU_US_MIN
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_device import VOTE_HOLD_MS
from tests.sim.runs.run_plan import Fault, RunPlan
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.simulated_watchdog import RULES

NEAR_MS = 400
"""A fault ends just below or above a deadline if it misses it by at most this, and by at most a third of the deadline."""
RECOVERY_MS = 25_000
"""A fault lasts for good if it outlasts its deadline by this much. The cluster has then done all that it will do about it."""
DC_DEADTIME_MS = interval_ms(PROPERTIES["dc-deadtime"].default)


class Side(Enum):
    """Where the end of a fault lies, seen from a deadline."""

    WELL_BELOW = "well below"
    JUST_BELOW = "just below"
    JUST_ABOVE = "just above"
    FOR_GOOD = "for good"

    def range_ms(self, deadline_ms: int) -> tuple[int, int]:
        """Return the shortest and the longest fault on this side."""
        near_ms = min(NEAR_MS, deadline_ms // 3)
        return {
            Side.WELL_BELOW: (deadline_ms // 10, deadline_ms // 2),
            Side.JUST_BELOW: (deadline_ms - near_ms, deadline_ms - 1),
            Side.JUST_ABOVE: (deadline_ms + 1, deadline_ms + near_ms),
            Side.FOR_GOOD: (deadline_ms + RECOVERY_MS, deadline_ms + RECOVERY_MS + 5_000),
        }[self]


SIDES = (Side.WELL_BELOW, *[Side.JUST_BELOW] * 2, *[Side.JUST_ABOVE] * 2, *[Side.FOR_GOOD] * 3)
"""The sides by their weights. Only a lasting fault shows that a deadline is missing, and other draws are mostly short."""


def choose_length_ms(chance: SeededRandom, deadline_ms: int) -> int:
    return chance.between(*chance.choice(SIDES).range_ms(deadline_ms))


@dataclass(frozen=True, slots=True)
class Strike:
    """A kind of fault: its command and the one that undoes it. A command with `{ms}` takes the length as an argument."""

    verb: str
    undo: str

    def fault(self, at_ms: int, node: str, for_ms: int) -> Fault:
        # A command that ends by itself is undone too, so that every reader of the plan sees how long it lasts.
        until_ms = at_ms + for_ms + ("{ms}" in self.verb)
        return Fault(at_ms, self.verb.format(node=node, ms=for_ms), until_ms, self.undo.format(node=node))

    def lengths_ms(self, plan: RunPlan) -> Iterator[int]:
        """Yield the length of each fault of this kind in the plan."""
        pattern = re.compile(self.verb.format(node=r"\w", ms=r"(\d+)"))
        for fault in plan.faults:
            if (found := pattern.fullmatch(fault.verb)) and (found.groups() or fault.undo):
                yield int(found[1]) if found.groups() else fault.until_ms - fault.at_ms


BLOCKED_PORT = Strike("port {node} blocks", "port {node} forwards")
NO_CARRIER = Strike("carrier {node} off", "carrier {node} on")
ISOLATION = Strike("isolate {node}", "rejoin {node}")
FREEZE = Strike("freeze {node}", "thaw {node}")
POWER_CUT = Strike("power {node}", "start {node}")
CLEAN_STOP = Strike("stop {node}", "start {node}")
ENGINE_CRASH = Strike("restart-engine {node} {ms}", "start {node}")
ENGINE_HANG = Strike("pause {node} engine", "resume {node}")
MANAGER_CRASH = Strike("crash-manager {node} {ms}", "start {node}")
MANAGER_RESTART = Strike("restart-manager {node} {ms}", "start {node}")
MANAGER_HANG = Strike("pause {node} manager", "resume {node}")
MANAGER_SPIN = Strike("spin {node}", "resume {node}")
KEEPER_HANG = Strike("wedge-keeper {node}", "resume {node}")
NO_QNETD = Strike("qnetd cut {node}", "qnetd mend {node}")
SLOW_PORT = Strike("replug {node} {ms}", "carrier {node} on")


@dataclass(frozen=True, slots=True)
class Deadline:
    """A time after which the product acts differently, and the faults that run against it.

    `name` is the field of EngineTimeouts, if the deadline is one. `weight` is how often it is drawn beside the others.
    """

    name: str
    strikes: tuple[Strike, ...]
    applies: Callable[[ClusterSettings], bool] = lambda _: True
    value_us: Callable[[ClusterSettings], int] | None = None
    weight: int = 1

    def ms(self, settings: ClusterSettings) -> int:
        """Return the deadline in this cluster, or 0 if the cluster has none."""
        if not self.applies(settings):
            return 0
        if self.value_us is not None:
            return self.value_us(settings) // US_PER_MS
        value: int = getattr(settings.longest_times, self.name)
        return value if self.name.endswith("_ms") else value // US_PER_MS


def _steps_down(settings: ClusterSettings) -> bool:
    return not settings.goes_on_alone


def _is_unfenced(settings: ClusterSettings) -> bool:
    return settings.has_services_or_fencing and not settings.fencing


def _address_lifetime_us(settings: ClusterSettings) -> int:
    return max(LEASE_S_DEFAULT * US_PER_S, PATIENT_LEASE_S * US_PER_S + settings.longest_times.grace_us)


DEADLINES = (
    Deadline("bound_us_min", (BLOCKED_PORT, NO_CARRIER, FREEZE, POWER_CUT), weight=2),
    Deadline("step_down_us", (ISOLATION,), _steps_down, weight=2),
    Deadline("lease_us", (FREEZE,)),
    Deadline("takeover_us", (ISOLATION,), _is_unfenced, weight=2),
    Deadline("fencing_us", (ISOLATION, FREEZE), lambda settings: settings.fencing, weight=3),
    Deadline("restart_us_max", (ENGINE_CRASH,)),
    Deadline("engine_outage_us_max", (ENGINE_CRASH,), _steps_down, weight=2),
    Deadline("lone_engine_outage_us_max", (ENGINE_CRASH,), lambda settings: settings.two_node, weight=3),
    Deadline("frozen_us_max", (ENGINE_HANG,)),
    Deadline("engine_hang_us_max", (ENGINE_HANG,), weight=2),
    Deadline("frozen_takeover_us", (ENGINE_HANG,), _is_unfenced, weight=2),
    Deadline("manager_outage_us_max", (MANAGER_CRASH,)),
    Deadline("manager_silence_ms", (MANAGER_HANG, MANAGER_RESTART)),
    Deadline("awaited manager", (MANAGER_HANG,), value_us=lambda _: AWAITED_MANAGER_SILENCE_US_MAX),
    Deadline("spinning manager", (MANAGER_SPIN,), value_us=lambda _: SPINNING_CPU_US_MIN),
    Deadline("address lease", (KEEPER_HANG,), lambda settings: settings.has("vip"), _address_lifetime_us),
    Deadline("third vote", (NO_QNETD,), lambda settings: settings.qnetd, lambda _: VOTE_HOLD_MS * US_PER_MS, weight=8),
    Deadline("watchdog", (FREEZE,), lambda settings: settings.watchdog, lambda _: RULES.watchdog_timeout_us, weight=24),
    Deadline("switch port", (SLOW_PORT,), value_us=lambda _: SWITCH_PORT_SETTLING_US),
)


def choose_deadline(chance: SeededRandom, settings: ClusterSettings, only: Strike | None = None) -> Deadline:
    """Return one of this cluster's deadlines. With `only`, return one that this kind of fault runs against."""
    fitting = (each for each in DEADLINES if each.ms(settings) and (only is None or only in each.strikes))
    return chance.choice([each for each in fitting for _ in range(each.weight)])


def choose_strike(chance: SeededRandom, settings: ClusterSettings, only: Strike | None = None) -> tuple[Strike, int]:
    """Return a kind of fault, or `only`, and a length on some side of a deadline that it runs against in this cluster."""
    deadline = choose_deadline(chance, settings, only)
    return only or chance.choice(deadline.strikes), choose_length_ms(chance, deadline.ms(settings))
