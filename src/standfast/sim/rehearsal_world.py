"""The user's cluster in the simulator, and what clients have of each service: when it was away, or active twice.

A failover IP is where a kernel answers the client for it. Any other service is where its agent started it, on a machine that
runs. Nothing real is touched.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Refused, error
from standfast.cib.cib_document import Cib
from standfast.engine.engine_effects import NodeConfig
from standfast.engine.engine_settings import EngineConfig
from standfast.sim.cluster.cluster_world import ClusterWorld
from standfast.sim.cluster.network_segment import FIRST_CLIENT
from standfast.sim.cluster.simulated_host import Json, SimulatedHost
from standfast.sim.cluster.simulated_kernel import NETWORK
from standfast.sim.rehearsed_cluster import RehearsedCluster, Service
from standfast.sim.simulated_device import SimulatedDevice

SEED = 1
BOOT_US = 50 * US_PER_MS
CONFIGURED_US = 30 * US_PER_S


class RehearsalWorld(ClusterWorld[SimulatedHost]):
    """`records` has each service; `changed_us` is when any of them changed last."""

    def __init__(self, cluster: RehearsedCluster, agent_ms: int) -> None:
        self.cluster = cluster
        super().__init__(
            SEED, len(cluster.names), cluster.links, SimulatedHost, is_lan_shared=cluster.shared, times=cluster.times
        )
        self.records = {service.id: ServiceRecord(service) for service in cluster.services}
        self.changed_us = 0
        self.segment.changed = self.look
        networks = dict.fromkeys(service.network for service in cluster.services if service.address)
        for machine in self.machines.values():
            machine.agents.agent_ms, machine.agents.changed = agent_ms, self.look
            machine.kernel.networks = tuple(network for network in networks if network != NETWORK)
            machine.units = {service.unit: service.id for service in reversed(cluster.services)}
        addresses = [service.address for service in cluster.services if service.address]
        if cluster.has_device:
            self.device = SimulatedDevice(self, lambda node: any(one in self.machines[node].kernel.held for one in addresses))
        self.segment.open(1, addresses[0] if addresses else "")

    def name_of(self, node: NodeId) -> str:
        return self.cluster.names[node]

    def config(self, local: NodeId) -> EngineConfig:
        """The user's votes, rules and times, on addresses of the world."""
        nodes = tuple(
            NodeConfig(
                node, self.name_of(node), tuple(self.address(node, n) for n in range(self.links)), self.cluster.votes[node]
            )
            for node in self.hosts
        )
        return EngineConfig("rehearsal", local, nodes, self._key, quorum=self.cluster.quorum, times=self.cluster.times)

    def look(self) -> None:
        """Record which node has what now."""
        for record in self.records.values():
            service = record.service
            if service.address:
                there = self.segment.answering_nodes(FIRST_CLIENT, service.address)
                promoted: tuple[NodeId, ...] = ()
            else:
                there = tuple(node for node in self.hosts if self._runs(node, service.id))
                promoted = tuple(node for node in there if self._runs(node, service.id, is_promoted=True))
            if record.seen(self.now_us, tuple(map(self.name_of, there)), tuple(map(self.name_of, promoted))):
                self.changed_us = self.now_us

    def count_from_now(self) -> None:
        self.changed_us = self.now_us
        for record in self.records.values():
            record.begin(self.now_us)

    def _runs(self, node: NodeId, service: str, *, is_promoted: bool = False) -> bool:
        machine = self.machines[node]
        running = machine.agents.promoted if is_promoted else machine.agents.running
        return machine.kernel.is_awake and any(name.partition(":")[0] == service for name in running)

    def begin(self) -> None:
        """Boot all nodes and load the configuration. Raises Refused if the cluster does not take it."""
        for node in self.hosts:
            self.at(BOOT_US * node, lambda node=node: self.boot(node))  # type: ignore[misc]
        self.run(US_PER_S)
        taken: list[Json] = []
        change = {"kind": "replace", "scope": "configuration", "xml": self.cluster.configuration}
        until_us = self.now_us + CONFIGURED_US
        while self.now_us < until_us:
            self._apply(min(self.hosts), change, taken.append)
            self.run(US_PER_S)
            if any(answer.get("ok") for answer in taken):
                return
        why = "the configuration is not accepted: " + " ".join(str(answer.get("reports", answer)) for answer in taken[-1:])
        raise Refused(error("rehearse.refused", "the cluster would not take this configuration", why))

    def _apply(self, node: NodeId, change: Mapping[str, object], answered: Callable[[Json], None]) -> None:
        self.machines[node].ask(answered, "cib.apply", {"operations": [change], "client": "people"})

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
                self._apply(by, change, lambda _answer: None)
                return

    def survivor(self) -> Cib | None:
        """The document of the coordinator of the largest part that agrees on one; None when no node is left."""
        running = [machine.node.controller for machine in self.machines.values() if machine.node and not machine.is_paused]
        parts = [(len(one.managers.view.members), one.cib) for one in running if one.is_synced and one.managers.view]
        return max(parts, key=lambda part: part[0])[1] if parts else None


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
