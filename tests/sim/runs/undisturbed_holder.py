"""Liveness checks that run after the faults have ended. The "holder" is the host that has the address.

- L9: a healthy holder's address and services never stop because another host left or came back.
- L10: an address that a host outside the cluster used is served as soon as that host releases it, without manual help.
- L11: resources that were taken over from a paused host do not move when that host resumes. The resumed host releases the
  address at once.
- L12: upgrading a slow host stops and starts nothing, even if its new manager loads slowly and its monitors hang.
- L13: hosts that stall briefly now and then stay members, once a stall of that length has been observed.
- L14: after a partition some host serves without a cleanup, whatever the two sides did meanwhile.

Owns: these checks. Does not own: the fault commands (fault_commands.py), deciding when a run has settled (play_run.py).
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.seeded_random import SeededRandom
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.faulty_agents import STALL_MS, next_stall
from tests.sim.world.simulated_people import SERVICE, VIP

AWAY = (("isolate {}", "rejoin {}"), ("carrier {} off", "carrier {} on"), ("pause {}", "resume {}"), ("freeze {}", "thaw {}"))
STOOD_STILL = (("pause {}", "resume {}"), ("freeze {}", "thaw {}"), ("freeze {}", "thaw {} stood"))
AWAY_MS = (700, 2_500, 6_000)
STOOD_MS = (6_000, 12_000)
"""Durations of the holder's pause, long enough for another host to take over."""

TWO_HOLDERS_US = 60_000
"""How long two hosts may both have the address after one resumes: until the other host's next heartbeat arrives."""

STALL_EVERY_MS = 15_000
STALLING_US = 240 * US_PER_S
"""The length of the phase in which hosts stall. Each host stalls once per STALL_EVERY_MS on average."""

MET_US = 12 * US_PER_S
"""Enough time for a returning host to rejoin, and for all resulting actions to finish."""

TAKEN_US = 11 * US_PER_S
"""How long, per node, the host outside the cluster answers for the address. A start gives up after 8.5 s."""

REMEMBERED_US = 8 * US_PER_S
"""The deadline for taking over a dead host's address, even if the switch still answers ARP for it."""

FREE_US = 6 * US_PER_S
"""The deadline for serving the address after the host outside the cluster has released it."""

CUTS = ("holder", "switch", "standby")
"""Kinds of partition: the holder is isolated; all hosts lose their carrier; each side puts the other into standby."""

CUT_US = 8 * US_PER_S
SERVED_AGAIN_US = 20 * US_PER_S + SWITCH_PORT_SETTLING_US

UPGRADED_MS = ((12_000, 0), (1_000, 8_000), (12_000, 20_000))
"""Pairs of (how long the new manager takes to load, how long monitors hang after that)."""

CUT_OFF_LOG_WORDS = ("this node is cut off on ", " has no carrier: its cable", " is down (ip link set ")
"""A node that logs one of these phrases has found that its failover IP reaches no other host."""


class UndisturbedHolder:
    """Runs the checks L9 to L14 on the healthy nodes in `core`."""

    def __init__(self, world: CheckedCluster, commands: FaultCommands, core: tuple[NodeId, ...]) -> None:
        self._world, self._commands, self._core = world, commands, core
        self._chance = SeededRandom(world.seed, "undisturbed holder")
        self._held: list[tuple[NodeId, ...]] = []
        self._cut_off: set[NodeId] = set()
        world.heard.append(self._heard)

    def _heard(self, _now_us: int, node: NodeId, text: str) -> None:
        if any(words in text for words in CUT_OFF_LOG_WORDS):
            self._cut_off.add(node)
        if text.startswith("address: "):
            self._held.append(tuple(self._world.invariants.counts.holders))

    def choose_host_returns(self) -> None:
        """Check L9 with a random kind and length of absence."""
        self.host_returns(self._chance.choice(AWAY), self._chance.choice(AWAY_MS))

    def choose_holder_returns(self) -> None:
        """Check L11 with a random kind and length of pause."""
        self.holder_returns(self._chance.choice(STOOD_STILL), self._chance.choice(STOOD_MS))

    def host_returns(self, away: tuple[str, str], away_ms: int) -> None:
        """Check L9: another host leaves and returns, and the holder keeps serving.

        Skipped for two nodes that need each other for quorum or may fence each other, because the holder then has to stop.

        In a pair, the service may have run on the other host. If that host was isolated but had no sign of being cut off, it
        looks as healthy as the holder. It may then keep its copy, and the holder may stop the copy that it started meanwhile.
        """
        world = self._world
        counts, settings = world.invariants.counts, world.settings
        if len(counts.holders) != 1 or (settings.nodes == 2 and (settings.fencing or not settings.goes_on_alone)):
            return
        holder = counts.holders[0]
        other = self._chance.choice([node for node in self._core if node != holder])
        begin, end = away
        agents = world.machines[holder].agents
        stops = agents.stops.get(SERVICE, 0)
        before = self._services()
        self._held.clear()
        self._cut_off.clear()
        self._commands.do(begin.format(other))
        world.run(away_ms * 1000)
        looks_healthy = begin.startswith("isolate") and other not in self._cut_off
        may_other_keep_service = len(self._core) == 2 and looks_healthy and before[other][0] and not before[holder][0]
        self._commands.do(end.format(other))
        world.run(MET_US)
        what = f"L9: n{other} was away for {away_ms} ms ({begin.split()[0]})"
        if any(holder not in held for held in self._held):
            raise InvariantViolated(f"{what}, and n{holder} gave the address up: {self._held}")
        has_other_kept_service = may_other_keep_service and self._services()[other] == before[other]
        if agents.stops.get(SERVICE, 0) != stops and not has_other_kept_service:
            raise InvariantViolated(f"{what}, and n{holder} stopped {SERVICE}")
        if counts.holders != [holder]:
            raise InvariantViolated(f"{what}, and the address is on {counts.holders}")

    def holder_returns(self, away: tuple[str, str], away_ms: int) -> None:
        """Check L11: the holder is paused and resumes, and the resources stay on the host that took them over.

        A host without quorum takes over only under the policy `ignore`. The policy `freeze` keeps running resources but
        starts nothing. The check is skipped if the holder may be reset, or if an operator's command may have made one
        of two nodes quorate.
        """
        world = self._world
        counts, settings = world.invariants.counts, world.settings
        takes_over = settings.nodes > 2 or settings.qnetd or settings.two_node or settings.policy == "ignore"
        if len(counts.holders) != 1 or settings.fencing or settings.watchdog or (world.is_overridden and not takes_over):
            return
        stood = counts.holders[0]
        if settings.nodes == 2 and settings.quorum.auto_tie_breaker:
            winner = 2 if settings.quorum.auto_tie_breaker_node == "highest" else 1
            takes_over = takes_over or stood != winner
        if settings.cloud == "exclusive":  # A new coordinator first reads the cloud, at one call per second.
            away_ms = max(away_ms, *STOOD_MS)
        if world.people.has_added_services:  # They have made the cluster patient.
            settings = replace(settings, resources=f"{settings.resources}+{SERVICE}")
        away_ms += 2 * settings.long_timeout_ms  # A paused host is declared down after that time, and is then waited for.
        begin, end = away
        self._commands.do(begin.format(stood))
        world.run(away_ms * 1000)
        heirs = [node for node in counts.holders if node != stood]
        what = f"L11: n{stood} stood still for {away_ms} ms ({end})"
        if bool(heirs) != takes_over:
            raise InvariantViolated(f"{what}, and {f'n{heirs[0]}, without quorum,' if heirs else 'nobody'} took over")
        if not heirs:
            self._commands.do(end.format(stood))
            world.run(MET_US)
            if len(counts.holders) != 1:
                raise InvariantViolated(f"{what}, and afterwards the address is on {counts.holders}")
            return
        heir = heirs[0]
        stops = world.machines[heir].agents.stops.get(SERVICE, 0)
        self._commands.do(end.format(stood))
        world.run(TWO_HOLDERS_US)
        if counts.holders != [heir]:
            raise InvariantViolated(
                f"{what}, and {TWO_HOLDERS_US // 1000} ms later the address is on {counts.holders}, not n{heir}"
            )
        self._held.clear()
        world.run(MET_US)
        if self._held:
            raise InvariantViolated(f"{what}, and the address moved from n{heir} again: {self._held}")
        if world.machines[heir].agents.stops.get(SERVICE, 0) != stops:
            raise InvariantViolated(f"{what}, and n{heir} stopped {SERVICE}")
        if world.machines[stood].agents.running.get(SERVICE):
            raise InvariantViolated(f"{what}, and {SERVICE} still runs there, too")

    def choose_cut_heals(self) -> None:
        """Check L14 with a random kind of partition."""
        self.cut_heals(self._chance.choice(CUTS))

    def cut_heals(self, cut: str) -> None:
        """Check L14: as many hosts serve after a partition as before it.

        Skipped with fencing, because a fenced host needs an operator. In a cluster of mixed releases the sides make no
        changes, because releases before 0.3.0 do not merge them.
        """
        world, do = self._world, self._commands.do
        settings, before = world.settings, self._serving()
        if before[0] != 1 or settings.fencing or settings.watchdog:
            return
        holder = world.invariants.counts.holders[0]
        others = [node for node in self._core if node != holder]
        begin, end = [f"isolate {holder}"], [f"rejoin {holder}"]
        if cut == "switch":
            begin, end = ([f"carrier {node} {state}" for node in self._core] for state in ("off", "on"))
        meanwhile = []
        if cut == "standby" and settings.goes_on_alone and not settings.mixed:
            meanwhile = [f"standby {others[0]} {holder} on", *(f"standby {holder} {node} on" for node in others)]
        for commands, wait_us in ((begin, CUT_US), (meanwhile, CUT_US), (end, SERVED_AGAIN_US)):
            for command in commands:
                do(command)
            world.run(wait_us if commands else 0)
        if (now := self._serving()) != before:
            raise InvariantViolated(f"L14: after a cut ({cut}) the address and {SERVICE} are on {now} hosts, not {before}")

    def _serving(self) -> tuple[int, int]:
        """Return how many hosts have the address, and how many run the service."""
        return len(self._world.invariants.counts.holders), sum(runs for runs, _, _ in self._services().values())

    def choose_host_is_upgraded(self) -> None:
        """Check L12 with a random host and random delays."""
        self.host_is_upgraded(self._chance.choice(self._core), *self._chance.choice(UPGRADED_MS))

    def host_is_upgraded(self, node: NodeId, loading_ms: int, deaf_ms: int) -> None:
        """Check L12: upgrading a slow host moves, stops and starts nothing.

        Skipped with a diskless watchdog, which resets a host whose manager is absent for ten seconds. Without its manager, the
        host could not learn that it is being fenced.
        """
        world = self._world
        if world.settings.watchdog:
            return
        holders, before = list(world.invariants.counts.holders), self._services()
        self._held.clear()
        self._commands.do(f"agent {node} hangs=monitor,status")
        self._commands.do(f"restart-manager {node} {loading_ms}")
        world.run((loading_ms + deaf_ms) * 1000)
        self._commands.do(f"agent {node}")
        world.run(MET_US)
        what = f"L12: n{node} was upgraded ({loading_ms} ms without a manager, {deaf_ms} ms without answers)"
        if self._held or world.invariants.counts.holders != holders:
            raise InvariantViolated(f"{what}, and the address moved from {holders}: {self._held}")
        if self._services() != before:
            raise InvariantViolated(f"{what}, and {SERVICE} did not stay as it was: {before}, {self._services()}")

    def _services(self) -> dict[NodeId, tuple[bool, int, int]]:
        """Return for each node whether the service runs there, and how often it was stopped and started."""
        all_agents = {node: machine.agents for node, machine in self._world.machines.items()}
        return {
            node: (SERVICE in each.running, each.stops.get(SERVICE, 0), each.starts.get(SERVICE, 0))
            for node, each in all_agents.items()
        }

    def hosts_stall(self) -> None:
        """Check L13: brief stalls cause no new views once each host has stalled for the longest time."""
        world = self._world
        for node in self._core:
            self._commands.do(f"stall {node} {STALL_MS[1]}")
            world.run(MET_US)
        before, until_us = dict(world.checks.views_of), world.now_us + STALLING_US
        for node in self._core:
            at_ms, for_ms = next_stall(self._chance, STALL_EVERY_MS)
            while world.now_us + at_ms * US_PER_MS < until_us:
                world.at(at_ms * US_PER_MS, partial(self._commands.do, f"stall {node} {for_ms}"))
                after_ms, for_ms = next_stall(self._chance, STALL_EVERY_MS)
                at_ms += after_ms
        world.run(STALLING_US + US_PER_S)
        if more := {node: views - before[node] for node, views in world.checks.views_of.items() if views > before[node]}:
            raise InvariantViolated(f"L13: hosts that stall for up to {STALL_MS[1]} ms lost each other: new views {more}")

    def lose_holder(self, switch: str) -> None:
        """Power off the holder, and check that the takeover lasts although the switch answers ARP for other hosts."""
        world = self._world
        (holder,) = world.invariants.counts.holders
        self._commands.do(f"switch {switch}")
        self._commands.do(f"power {holder}")
        world.run(REMEMBERED_US)
        heirs = world.invariants.counts.holders
        if len(heirs) != 1 or heirs[0] == holder:
            raise InvariantViolated(f"n{holder} is dead, its switch ({switch}) answers for it, and {heirs} have the address")
        self._held.clear()
        world.run(MET_US)
        if self._held:
            raise InvariantViolated(f"n{heirs[0]} serves, and lets go because a switch ({switch}) answers: {self._held}")

    def stranger_leaves(self) -> None:
        """Check L10: the address is served once a host outside the cluster releases it, and not before."""
        world, by = self._world, self._core[0]
        world.people.role(by, VIP, "Stopped")
        world.run(3 * US_PER_S)
        if world.invariants.counts.holders:
            raise InvariantViolated("L10: the address is not stopped")
        self._commands.do("stranger on")
        world.people.role(by, VIP, "Started")
        world.run(len(self._core) * TAKEN_US)
        if world.invariants.counts.holders:
            raise InvariantViolated("L10: the address was taken from a stranger")
        self._commands.do("stranger off")
        world.run(FREE_US)
        if not any(ADDRESS in machine.kernel.held for machine in world.machines.values()):
            raise InvariantViolated(f"L10: the stranger has been gone for {FREE_US // US_PER_S} s, and nobody serves the address")
