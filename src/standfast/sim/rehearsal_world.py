"""A simulated cluster (sim/cluster) with the user's names, votes, times and services, watched by clients.

Owns: agents that start, stop, promote and demote whatever the user has configured; kernels with the networks of its addresses.
Does not own: the behaviour of nodes, faults (rehearsal_faults.py).

A rehearsal: the user's own cluster in the simulator, and what single and double faults would do to its services.

Owns: the cluster that the user's files describe, the faults, what services were away, doubled or lost. Does not own:
files, processes, output to a terminal (tools/rehearse.py), any behaviour of a node. Nothing real is touched.

What clients have of each service: when it was away, where it was active twice, where it is.

Owns: the record of which node has what. Does not own: the world.
A failover IP is where a kernel answers the client for it; any other service where its agent started it, on a machine that runs.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field, replace
from ipaddress import ip_network
from typing import TYPE_CHECKING

from standfast.agents.ip import ip_effects as ip
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.operations import RunAgent
from standfast.controller import node_effects as fx
from standfast.engine.engine_effects import NodeConfig
from standfast.engine.engine_settings import EngineConfig
from standfast.executor import executor_effects as ex
from standfast.openstack.openstack_effects import Call
from standfast.openstack.openstack_node import Identify
from standfast.sim.cluster.cluster_invariants import ClusterInvariants
from standfast.sim.cluster.cluster_world import ClusterWorld
from standfast.sim.cluster.simulated_host import Json, SimulatedHost
from standfast.sim.cluster.simulated_kernel import NIC, SimulatedKernel
from standfast.sim.cluster.simulated_processes import AgentProcess, SimulatedAgents
from standfast.sim.cluster.whole_cluster import ClusterSettings
from standfast.sim.rehearsed_cluster import RehearsedCluster, Service
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_device import SimulatedDevice
from standfast.sim.simulated_engine import EngineHost

if TYPE_CHECKING:
    from standfast.cib.cib_document import Cib


SEED = 1
CLIENT = 100
UNIT_VERBS = {"status": "monitor"}
BOOT_US = 50 * US_PER_MS
CONFIGURED_US = 30 * US_PER_S


class RehearsalAgents(SimulatedAgents):
    """Agents of any service. `failing` names (service, action) that fail from now on."""

    def __init__(self, chance: SeededRandom, at: Callable[[int, Callable[[], None]], None], agent_ms: int) -> None:
        super().__init__(chance, at)
        self.failing: dict[tuple[str, str], bool] = {}
        self.changed: Callable[[], None] = lambda: None
        self._agent_ms = agent_ms

    def run(self, life: int, effect: RunAgent, _now_us: int = 0) -> None:
        """An agent begins, and takes its assumed time. (That two never overlap is checked in the simulator.)"""
        resource = next((value for name, value in effect.environment if name == "OCF_RESOURCE_INSTANCE"), "")
        self.begin(life, effect.run, resource, effect.argv[-1])

    def begin(self, life: int, run: int, resource: str, action: str) -> None:
        """The same, for any kind of agent."""
        self.processes[life, run] = AgentProcess(run, life, resource, action)
        takes_ms = self._agent_ms if action in ("start", "stop", "promote", "demote") else min(10, self._agent_ms)
        self._at(takes_ms * US_PER_MS, lambda: self._finish(life, run))

    def crash(self, resource: str) -> None:
        """The service fails by itself."""
        super().crash(resource)
        self.changed()

    def power_off(self) -> None:
        """All services and agents end."""
        super().power_off()
        self.changed()

    def _did(self, process: AgentProcess, *, lie: bool) -> int:
        if self.failing.get((process.resource.partition(":")[0], process.action)):
            return 1
        rc = super()._did(process, lie=lie)
        if process.action in ("promote", "demote", "stop"):
            self.changed()
        return rc


class RehearsalKernel(SimulatedKernel):
    """A kernel with the networks that the user's addresses are in; `denied` are addresses that it refuses."""

    networks: tuple[str, ...] = ()

    def __init__(
        self, host: EngineHost, chance: SeededRandom, clock: Callable[[], int], at: Callable[[int, Callable[[], None]], None]
    ) -> None:
        super().__init__(host, chance, clock, at)
        self.denied: dict[str, bool] = {}

    def put(self, effect: ip.PutAddress) -> str:
        """Add or renew, unless it has to fail."""
        return "the kernel refuses it (rehearsed)" if self.denied.get(effect.ip) else super().put(effect)

    def state(self) -> ip.NetworkState:
        """What netlink reports."""
        state = super().state()
        known = {route.network for route in state.routes}
        mine, routes = [], []
        for name in dict.fromkeys(self.networks):
            if name not in known:
                network = ip_network(name)
                mine.append(
                    ip.AddressSeen(NIC, str(network[-1 - self.host.id]), network.prefixlen, NIC, None, frozenset({"permanent"}))
                )
                routes.append(ip.Route(name, NIC, 0))
        return replace(state, addresses=(*mine, *state.addresses), routes=(*state.routes, *routes))


class RehearsalHost(SimulatedHost):
    """A host with such a kernel and such agents; units are agents like any other."""

    agents: RehearsalAgents
    kernel: RehearsalKernel

    def __init__(self, world: RehearsalWorld, host: EngineHost, seed: int) -> None:
        super().__init__(world, host, seed)
        self.kernel = RehearsalKernel(host, SeededRandom(seed, f"kernel {host.id}"), lambda: world.now_us, world.at)
        self.kernel.networks = tuple(service.network for service in world.cluster.services if service.address)
        self.kernel.changed = self._kernel_changed
        self.agents = RehearsalAgents(SeededRandom(seed, f"agents {host.id}"), world.at, world.agent_ms)
        self.agents.exited = self._agent_exited

    def _perform_one(self, effect: fx.NodeEffect) -> None:
        if isinstance(effect, ex.RunUnit):
            unit = effect.unit.removesuffix(".service")
            assert isinstance(self.world, RehearsalWorld)
            name = next((service.id for service in self.world.cluster.services if service.unit == unit), unit)
            self.agents.begin(self.life, effect.run, name, UNIT_VERBS.get(effect.verb, effect.verb))
        elif not isinstance(effect, Call | Identify):  # there is no cloud here
            super()._perform_one(effect)


class UnjudgedInvariants(ClusterInvariants):
    """Asserts nothing: a rehearsal only records which node has what."""

    def segment_changed(self) -> None:
        """An address or a link came or went."""
        world = self._world
        assert isinstance(world, RehearsalWorld)
        world.look()

    def overlapped(self, machine: SimulatedHost, one: AgentProcess, other: AgentProcess) -> None:
        """Not asserted here."""

    def service_started(self, _machine: SimulatedHost, _resource: str) -> None:
        """A service begins."""
        self.segment_changed()

    def stepped(self, machine: SimulatedHost) -> None:
        """Not asserted here."""

    def stopped(self, machine: SimulatedHost, exit_code: int) -> None:
        """Not asserted here."""


class RehearsalWorld(ClusterWorld):
    """See the module."""

    def __init__(self, cluster: RehearsedCluster, agent_ms: int) -> None:
        self.cluster, self.agent_ms = cluster, agent_ms
        self.watch: ServiceOutages | None = None
        self.told_lines: list[str] = []
        settings = ClusterSettings(
            nodes=len(cluster.names),
            links=cluster.links,
            two_node=cluster.quorum.two_node,
            policy=cluster.policy,
            lan="shared" if cluster.shared else "apart",
            clients=0,
        )
        super().__init__(SEED, settings)
        self._is_checked = False
        self.times, self._quorum = cluster.times, cluster.quorum
        if cluster.has_device:
            self.device = SimulatedDevice(self, self._serves)
        for machine in self.machines.values():
            assert isinstance(machine, RehearsalHost)
            machine.agents.changed = self.look

        addresses = [service.address for service in cluster.services if service.address]
        self.segment.open(1, addresses[0] if addresses else "")
        self.watch = ServiceOutages({service.id: ServiceRecord(service) for service in cluster.services})

    def name_of(self, node: NodeId) -> str:
        """The user's."""
        return self.cluster.names[node]

    def make_machine(self, host: EngineHost, seed: int) -> SimulatedHost:
        """A host."""
        return RehearsalHost(self, host, seed)

    def make_invariants(self) -> ClusterInvariants:
        """Nothing is asserted."""
        return UnjudgedInvariants(self)

    def config(self, local: NodeId) -> EngineConfig:
        """The user's votes, rules and times, on addresses of the world."""
        nodes = tuple(
            NodeConfig(
                node, self.name_of(node), tuple(self.address(node, n) for n in range(self.links)), self.cluster.votes[node]
            )
            for node in self.hosts
        )
        return EngineConfig("rehearsal", local, nodes, self._key, quorum=self.cluster.quorum, times=self.cluster.times)

    def machine(self, node: NodeId) -> RehearsalHost:
        """The one on a node."""
        machine = self.machines[node]
        assert isinstance(machine, RehearsalHost)
        return machine

    def look(self) -> None:
        """Record which node has what now."""
        if self.watch is None:
            return
        for record in self.watch.records.values():
            service = record.service
            if service.address:
                there = self.segment.answering_nodes(CLIENT, service.address)
                promoted: tuple[NodeId, ...] = ()
            else:
                there = tuple(node for node in self.hosts if self._runs(node, service.id))
                promoted = tuple(node for node in there if self._runs(node, service.id, is_promoted=True))
            names = tuple(self.name_of(node) for node in there)
            self.watch.seen(self.now_us, service.id, names, tuple(self.name_of(node) for node in promoted))

    def _serves(self, node: NodeId) -> bool:
        held = self.machines[node].kernel.held
        return any(service.address in held for service in self.cluster.services if service.address)

    def _runs(self, node: NodeId, service: str, *, is_promoted: bool = False) -> bool:
        machine = self.machine(node)
        if not machine.kernel.host.is_powered or machine.kernel.is_frozen:
            return False
        running = machine.agents.promoted if is_promoted else machine.agents.running
        return any(name.partition(":")[0] == service for name in running)

    # ---- orders -----------------------------------------------------------------------------------------------------

    def begin(self) -> bool:
        """Boot all nodes and load the configuration; returns whether it was accepted."""
        for node in self.hosts:
            self.at(BOOT_US * node, lambda node=node: self.boot(node))  # type: ignore[misc]
        self.run(US_PER_S)
        taken: list[Json] = []
        operations = [{"kind": "replace", "scope": "configuration", "xml": self.cluster.configuration}]
        until_us = self.now_us + CONFIGURED_US
        while self.now_us < until_us:
            self.people.apply(min(self.hosts), operations, taken.append)
            self.run(US_PER_S)
            if any(answer.get("ok") for answer in taken):
                return True
        self.told_lines += [str(answer.get("reports", answer)) for answer in taken[-1:]]
        return False

    def standby(self, node: NodeId) -> None:
        """`crm node standby`, at the first node that accepts it."""
        for by in (node, *self.hosts):
            manager = self.machines[by].node
            if manager is not None and not self.machines[by].is_paused and manager.controller.is_synced:
                xml = (
                    f'<node id="{node}" uname="{self.name_of(node)}"><instance_attributes id="nodes-{node}">'
                    f'<nvpair id="nodes-{node}-standby" name="standby" value="on"/></instance_attributes></node>'
                )
                change = {"kind": "modify", "scope": "nodes", "xml": xml, "allow_create": True}
                self.people.apply(by, [change], lambda _answer: None)
                return

    def survivor(self) -> Cib | None:
        """The document of the coordinator of the largest part that agrees on one; None when no node is left."""
        best: tuple[int, int] | None = None
        found: Cib | None = None
        for node, machine in self.machines.items():
            manager, life = machine.node, self.checks.lives.get(node)
            if manager is None or machine.is_paused or not manager.controller.is_synced or life is None or life.view is None:
                continue
            rank = (len(life.view.members), -int(node))
            if best is None or rank > best:
                best, found = rank, manager.controller.cib
        return found


# ---- service outages -------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class ServiceRecord:
    """One service. Invariant: `away_since_us` is set exactly while it is active nowhere, `doubled_since_us` exactly while it is
    active on more nodes than it should be."""

    service: Service
    places: tuple[str, ...] = ()
    promoted: tuple[str, ...] = ()
    away_us: int = 0
    doubled_us: int = 0
    away_since_us: int | None = 0
    doubled_since_us: int | None = None
    twice: tuple[str, ...] = ()
    was_promoted: bool = False

    def seen(self, now_us: int, places: tuple[str, ...], promoted: tuple[str, ...]) -> bool:
        """Set where it is now; returns whether that is a change."""
        if places == self.places and promoted == self.promoted:
            return False
        self.places, self.promoted = places, promoted
        most, most_promoted = self.service.copies_max, self.service.promoted_max
        is_away = not places or (self.was_promoted and not promoted)
        doubled = places if most and len(places) > most else promoted if most_promoted and len(promoted) > most_promoted else ()
        self.twice = doubled or self.twice
        if is_away and self.away_since_us is None:
            self.away_since_us = now_us
        elif not is_away and self.away_since_us is not None:
            self.away_us += now_us - self.away_since_us
            self.away_since_us = None

        if doubled and self.doubled_since_us is None:
            self.doubled_since_us = now_us
        elif not doubled and self.doubled_since_us is not None:
            self.doubled_us += now_us - self.doubled_since_us
            self.doubled_since_us = None

        return True

    def begin(self, now_us: int) -> None:
        """Count from now on."""
        self.away_us = self.doubled_us = 0
        self.twice = ()
        self.was_promoted = bool(self.promoted)
        self.away_since_us = now_us if self.away_since_us is not None else None
        self.doubled_since_us = now_us if self.doubled_since_us is not None else None
        if self.doubled_since_us is not None:
            self.twice = self.promoted if self.service.promoted_max else self.places

    def check(self) -> None:
        """The invariant."""
        assert (self.away_since_us is None) or not self.places or not self.promoted
        assert self.doubled_since_us is None or len(self.places) > 1


@dataclass(slots=True)
class ServiceOutages:
    """All services. `changed_us` is when something changed last."""

    records: dict[str, ServiceRecord] = field(default_factory=dict)
    changed_us: int = 0

    def seen(self, now_us: int, service: str, places: tuple[str, ...], promoted: tuple[str, ...]) -> None:
        """Where one service is now."""
        if self.records[service].seen(now_us, places, promoted):
            self.changed_us = now_us
            self.records[service].check()

    def begin(self, now_us: int) -> None:
        """Count from now on."""
        self.changed_us = now_us
        for record in self.records.values():
            record.begin(now_us)
