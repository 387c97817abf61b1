"""Adds faults to a seed's plan whose lengths come from the product's deadlines (product_deadlines.py).

A day gets further incidents after its own, and a storm gets one more fault. They have a random stream of their own, so the rest
of the plan stays as it is.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.sim.seeded_random import SeededRandom
from tests.sim.runs import product_deadlines as deadlines
from tests.sim.runs.choose_day import Day
from tests.sim.runs.choose_faults import CONFIGURED_MS
from tests.sim.runs.product_deadlines import DC_DEADTIME_MS, Side, Strike, choose_deadline, choose_strike
from tests.sim.runs.run_plan import RunPlan

INCIDENTS = 2
STORM_SEEDS = 500
"""Storms per 1,000 that get such a fault, if it ends before the storm does."""
TAKEOVER_MS = (12_000, 18_000)
"""Long enough for the other hosts to go on without one that has gone."""
OFF_MS = (2_000, 6_000)
"""How long a host is off between two boots."""
ABSENCES = (deadlines.CLEAN_STOP, deadlines.CLEAN_STOP, deadlines.POWER_CUT, deadlines.POWER_CUT, deadlines.ISOLATION)


def with_deadline_incidents(day: RunPlan) -> RunPlan:
    """Return the day with further incidents after its own."""
    later = _DeadlineDay(SeededRandom(day.seed, "deadline incidents"), day.settings, is_live=False)
    later.now_ms = day.safety_ms
    for _ in range(INCIDENTS):
        later.add_incident()
    return replace(day, faults=(*day.faults, *sorted(later.faults, key=lambda fault: fault.at_ms)), safety_ms=later.now_ms)


def with_deadline_fault(storm: RunPlan) -> RunPlan:
    chance = SeededRandom(storm.seed, "deadline fault")
    strike, for_ms = choose_strike(chance, storm.settings)
    latest_ms = storm.safety_ms - for_ms - 1_000
    if latest_ms <= CONFIGURED_MS or not chance.happens(STORM_SEEDS):
        return storm
    fault = strike.fault(chance.between(CONFIGURED_MS, latest_ms), str(chance.between(1, storm.settings.nodes)), for_ms)
    return replace(storm, faults=tuple(sorted((*storm.faults, fault), key=lambda each: each.at_ms)))


class _DeadlineDay(Day):
    def add_incident(self) -> None:
        settings = self._settings
        has_data = settings.has("app") or settings.has("db")
        has_third_vote = settings.witness or settings.qnetd
        incidents = [self._single_fault] * 2 + [self._two_faults] * 3 + [self._boot_loop]
        incidents += [self._ever_longer_faults] * (12 if settings.watchdog else 2)  # Few clusters have a watchdog.
        incidents += [self._fault_while_peer_is_away] * (10 if has_third_vote else 3)
        incidents += [self._lone_boots_of_stale_host] * (8 if has_data and settings.nodes == 2 else 1)
        self._add_one_of(incidents)

    def _strike(self, after_ms: int, strike: Strike, node: str, for_ms: int) -> None:
        self.faults.append(strike.fault(self.now_ms + after_ms, node, for_ms))

    def _single_fault(self) -> None:
        strike, for_ms = choose_strike(self._chance, self._settings)
        self._strike(0, strike, self._node(), for_ms)

    def _ever_longer_faults(self) -> None:
        """Repeat a fault on one host until it has crossed its deadline. The earlier ones may have left something behind."""
        chance, node, at_ms = self._chance, self._node(), 0
        deadline = choose_deadline(chance, self._settings)
        strike = chance.choice(deadline.strikes)
        for side in (Side.WELL_BELOW, Side.JUST_BELOW, Side.JUST_ABOVE):
            for_ms = chance.between(*side.range_ms(deadline.ms(self._settings)))
            self._strike(at_ms, strike, node, for_ms)
            at_ms += for_ms + chance.between(*TAKEOVER_MS)

    def _two_faults(self) -> None:
        """Let a second fault begin while the first still lasts, on any host."""
        chance = self._chance
        (first, first_ms), (second, second_ms) = (choose_strike(chance, self._settings) for _ in range(2))
        self._strike(0, first, self._node(), first_ms)
        self._strike(chance.below(first_ms), second, chance.choice("ABC"[: self._settings.nodes]), second_ms)

    def _fault_while_peer_is_away(self) -> None:
        """Let a host go, and then strike the one that has carried on. The first usually returns while that fault lasts."""
        chance = self._chance
        away, last = chance.choice(("BA", "BA", "AB"))
        # Only the engine knows that the peer is away, so its faults are drawn most.
        only = chance.choice((deadlines.ENGINE_HANG, deadlines.ENGINE_HANG, deadlines.ENGINE_CRASH, None, None))
        strike, for_ms = choose_strike(chance, self._settings, only)
        struck_ms = chance.between(*TAKEOVER_MS)
        back_ms = chance.choice((chance.below(min(for_ms, 10_000)),) * 3 + (for_ms + 5_000,))
        self._strike(0, chance.choice(ABSENCES), away, struck_ms + back_ms)
        self._strike(struck_ms, strike, last, for_ms)

    def _boot_loop(self) -> None:
        """Let a host go down again soon after each boot, before or after it has rejoined."""
        chance, node, at_ms = self._chance, self._node(), 0
        timeout_ms = self._settings.longest_times.bound_us_min // 1000
        for _ in range(chance.between(2, 4)):
            off_ms = chance.between(*chance.choice((Side.JUST_BELOW, Side.JUST_ABOVE)).range_ms(timeout_ms))
            self._strike(at_ms, deadlines.POWER_CUT, node, off_ms)
            at_ms += off_ms + chance.choice((chance.between(50, 1_000), chance.between(1_000, 8_000)))

    def _lone_boots_of_stale_host(self) -> None:
        """Let the holder go down, and later its successors. The old holder then boots alone two or three times."""
        chance, ways_down = self._chance, (deadlines.CLEAN_STOP, deadlines.POWER_CUT)
        alone_ms = chance.between(*TAKEOVER_MS)
        down_ms, off_ms = 0, alone_ms + chance.between(*OFF_MS)
        for _ in range(chance.choice((2, 2, 3))):
            self._strike(down_ms, chance.choice(ways_down), "A", off_ms)
            down_ms += off_ms + chance.between(*chance.choice(list(Side)).range_ms(DC_DEADTIME_MS))
            off_ms = chance.between(*OFF_MS)
        for node in self._nodes[1:]:
            self._strike(alone_ms, chance.choice(ways_down), node, down_ms - alone_ms)
