"""Plays a short day, and measures what it has cost the cluster's owner."""

from __future__ import annotations

import sys
from itertools import product
from typing import NamedTuple

from standfast.base.ids import NodeId
from tests.checker.configuration import Role
from tests.checker.facts import Facts
from tests.checker.times import Times, instants, union
from tests.checker.trace import Fault, Seen
from tests.sim.guesses.neighbour import Neighbour
from tests.sim.guesses.short_days import Day
from tests.sim.runs.fault_commands import with_nodes
from tests.sim.runs.play_run import ClusterRun
from tests.sim.world.simulated_people import VIP


class Costs(NamedTuple):
    """The costs of a day, or of several.

    - `unserved_s`: the client reached no node that ran the service and passed its check.
    - `two_holders_s`: two hosts had the address. One of them may be cut off, frozen or foreign.
    - `two_copies_s`: two hosts ran a service that must run only once.
    - `stops`: how often the cluster took a working address or service away. Only the difference between two plays is needless.
    """

    unserved_s: float = 0
    two_holders_s: float = 0
    two_copies_s: float = 0
    stops: int = 0
    fencings: int = 0


class DayRun(ClusterRun):
    """Plays a day. The command `lossy N PER_MILLE` makes all links of a node lose that share of the cluster's packets."""

    def __init__(self, day: Day) -> None:
        super().__init__(day.plan)
        self._day = day
        self.world._is_checked = False  # The seeds check the engines and the plans. Here that would only cost time.
        self.world.plans.every = sys.maxsize
        self._neighbour = Neighbour(self.world)
        self._announce = self.world.segment.announce
        self.world.segment.announce = self._announce_and_record

    def _announce_and_record(self, node: NodeId, address: str) -> None:
        """Record at once where the client now sends. Its next ping would be too late for gains of milliseconds."""
        self._announce(node, address)
        self.world.recorder.observe()

    def _do(self, verb: str) -> None:
        if verb in self._neighbour.commands:
            self._neighbour.commands[verb]()
        elif verb.startswith("lossy "):
            _, node, per_mille = with_nodes(verb, self.commands._cast).split()
            self._make_lossy(NodeId(int(node)), int(per_mille))
        else:
            super()._do(verb)

    def _make_lossy(self, node: NodeId, per_mille: int) -> None:
        for peer, link in product(self.world.hosts.keys() - {node}, range(self.plan.settings.link_count)):
            self.world.network.lossy[node, peer, link] = self.world.network.lossy[peer, node, link] = per_mille

    def costs(self) -> Costs:
        """Play the day, and return its costs."""
        self.world.is_judged_at_end = True
        self.safety()
        facts, address = Facts(self.world.recorder.trace), Role(VIP)
        counted = Times([(self._day.incident_ms / 1000, self.world.recorder.now_s)])
        services = [role for role in facts.configuration.roles if role.resource == "app"]

        served = []
        for node in facts.workers:
            failing = union(~facts.ready(role, node) for role in services) | facts.sick(address, node)
            served.append(facts.times(Seen.REACHED, node=node) - failing)
        beside_foreign_host = facts.times(Fault.FOREIGN_HOLDER) & facts.times(Seen.ADDRESS, subject=VIP)
        stops = [at_s for role in (address, *services) for node in facts.workers for at_s in facts.stops(role, node).begins]
        return Costs(
            unserved_s=(counted - union(served)).seconds,
            two_holders_s=(counted & (facts.doubled(address) | beside_foreign_host)).seconds,
            two_copies_s=(counted & union(map(facts.doubled, services))).seconds,
            stops=len(counted & instants(stops)),
            fencings=len(counted & instants(facts.times(Seen.FENCING).begins)),
        )
