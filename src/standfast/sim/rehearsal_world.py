"""Simulates the user's cluster, and records when each service is unavailable to clients or active twice.

No real host is affected. A failover IP counts as active on each node that answers a simulated client at that address. Any
other service counts as active on each running machine where its agent has started it. A service is unavailable while the
client can reach none of those nodes.

`simulate_partitions` simulates only membership and quorum, for diagnosis/failure_proof.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Set
from dataclasses import replace

from lxml import etree

from standfast.base.api_message import ApiMessage
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Refused, error
from standfast.cib.cib_document import Cib
from standfast.config.cluster_config import ClusterConfig
from standfast.diagnosis.failure_proof import HOST, NETWORK, MembershipSimulationInput, Partition, PartitionsAfterFault
from standfast.engine.embedded.engine_settings import EngineConfig
from standfast.engine.engine_contract import ClientEvent, NodesDeclaredLost
from standfast.engine.engine_effects import NodeConfig, SendDatagram
from standfast.engine.quorum_settings import QuorumSettings
from standfast.scheduler.cluster_options import QUORUM_POLICIES_THAT_KEEP_RESOURCES
from standfast.sim.cluster import simulated_kernel
from standfast.sim.cluster.cluster_world import ClusterWorld
from standfast.sim.cluster.network_segment import FIRST_CLIENT_SWITCH_PORT
from standfast.sim.cluster.simulated_host import SimulatedHost
from standfast.sim.rehearsed_cluster import RehearsedCluster, Service, build_rehearsed_cluster
from standfast.sim.simulated_device import SimulatedQuorumDevice
from standfast.sim.simulated_engine import EngineHost

SEED = 1
NODE_BOOT_STAGGER_US = 50 * US_PER_MS
CONFIGURATION_LOAD_TIMEOUT_US = 30 * US_PER_S


class RehearsalWorld(ClusterWorld[SimulatedHost]):
    """The simulation of a user's cluster.

    `records` holds each service's location and outage time. `changed_us` is when the state of any service last changed.
    """

    def __init__(self, cluster: RehearsedCluster, agent_ms: int) -> None:
        self.cluster = cluster
        super().__init__(
            SEED, len(cluster.votes), cluster.links, SimulatedHost, is_lan_shared=cluster.shared, times=cluster.times
        )
        self.records = {service.id: ServiceRecord(service) for service in cluster.services}
        self.changed_us = 0
        self.stalled: set[str] = set()
        """The names of the nodes whose processes are all paused.

        Their kernels still answer on a failover IP, but their services do not.
        """
        self.segment.changed = self.update_service_records
        networks = dict.fromkeys(service.network for service in cluster.services if service.address)
        for machine in self.machines.values():
            machine.agents.agent_ms, machine.agents.changed = agent_ms, self.update_service_records
            machine.kernel.networks = tuple(network for network in networks if network != simulated_kernel.NETWORK)
            machine.units = {service.unit: service.id for service in reversed(cluster.services)}
        addresses = [service.address for service in cluster.services if service.address]
        if cluster.has_quorum_device:
            self.device = SimulatedQuorumDevice(
                self, lambda node: any(one in self.machines[node].kernel.held for one in addresses)
            )
        self.segment.start_clients(1, addresses[0] if addresses else "")

    def name_of(self, node: NodeId) -> str:
        return self.cluster.names.get(node, self.cluster.witness)

    def boot(self, node: NodeId) -> None:
        if node == self.cluster.witness_id:
            self.start(node)
        else:
            super().boot(node)

    def config(self, local: NodeId) -> EngineConfig:
        """Return the engine configuration for a node: the user's votes, quorum rules and timeouts with simulated addresses."""
        nodes = tuple(map(self._node_config, self.hosts))
        return EngineConfig("rehearsal", local, nodes, self._key, quorum=self.cluster.quorum, times=self.cluster.times)

    def _node_config(self, node: NodeId) -> NodeConfig:
        is_witness = node == self.cluster.witness_id
        addresses = tuple(None if is_witness and link else self.address(node, link) for link in range(self.links))
        return NodeConfig(node, self.name_of(node), addresses, self.cluster.votes[node], is_witness)

    def stop_third_vote(self) -> None:
        if self.device is not None:
            self.device.stop()
        elif self.cluster.witness_id is not None:
            self.power_off(self.cluster.witness_id)

    def update_service_records(self) -> None:
        """Update every service's record with the nodes on which it is currently active and promoted."""
        passes = self.segment.can_deliver
        cut_off = {
            self.name_of(node)
            for node in self.hosts
            if not (passes(FIRST_CLIENT_SWITCH_PORT, node) and passes(node, FIRST_CLIENT_SWITCH_PORT))
        }
        for record in self.records.values():
            service = record.service
            if service.address:
                there = self.segment.answering_nodes(FIRST_CLIENT_SWITCH_PORT, service.address)
                promoted: tuple[NodeId, ...] = ()
            else:
                there = tuple(node for node in self.hosts if self._is_service_running(node, service.id))
                promoted = tuple(node for node in there if self._is_service_running(node, service.id, is_promoted=True))
            silent = cut_off if service.address else cut_off | self.stalled
            if record.update(self.now_us, tuple(map(self.name_of, there)), tuple(map(self.name_of, promoted)), silent):
                self.changed_us = self.now_us

    def stall(self, node: NodeId) -> None:
        """Pause all processes of a node, including its services, until `end_stall` is called."""
        self.stalled.add(self.name_of(node))
        self.pause_processes(node)
        self.update_service_records()

    def end_stall(self, node: NodeId) -> None:
        self.stalled.discard(self.name_of(node))
        self.resume_processes(node)
        self.update_service_records()

    def reset_measurements(self) -> None:
        self.changed_us = self.now_us
        for record in self.records.values():
            record.reset_counters(self.now_us)

    def _is_service_running(self, node: NodeId, service: str, *, is_promoted: bool = False) -> bool:
        machine = self.machines[node]
        running = machine.agents.promoted if is_promoted else machine.agents.running
        return machine.kernel.is_running and any(name.partition(":")[0] == service for name in running)

    def boot_and_configure(self) -> None:
        """Boot all nodes and load the configuration. Raise Refused if the cluster rejects it."""
        for node in self.hosts:
            self.at(NODE_BOOT_STAGGER_US * node, lambda node=node: self.boot(node))  # type: ignore[misc]
        self.run(US_PER_S)
        taken: list[ApiMessage] = []
        change = {"kind": "replace", "scope": "configuration", "xml": self.cluster.configuration}
        until_us = self.now_us + CONFIGURATION_LOAD_TIMEOUT_US
        while self.now_us < until_us:
            self._apply_cib_change(min(self.hosts), change, taken.append)
            self.run(US_PER_S)
            if any(answer.get("ok") for answer in taken):
                return
        why = "the configuration is not accepted: " + " ".join(str(answer.get("reports", answer)) for answer in taken[-1:])
        raise Refused(error("rehearse.refused", "the cluster would reject this configuration", why))

    def _apply_cib_change(self, node: NodeId, change: Mapping[str, object], on_reply: Callable[[ApiMessage], None]) -> None:
        self.machines[node].ask(on_reply, "cib.apply", {"operations": [change], "client": "people"})

    def standby(self, node: NodeId) -> None:
        """Put a node into standby as `crm node standby` does, through the first manager that can accept the change."""
        for by in (node, *self.hosts):
            manager = self.machines[by].node
            if manager is not None and not self.machines[by].is_paused and manager.controller.is_cib_synced:
                xml = (
                    f'<node id="{node}" uname="{self.name_of(node)}"><instance_attributes id="nodes-{node}">'
                    f'<nvpair id="nodes-{node}-standby" name="standby" value="on"/></instance_attributes></node>'
                )
                change = {"kind": "modify", "scope": "nodes", "xml": xml, "allow_create": True}
                self._apply_cib_change(by, change, lambda _answer: None)
                return

    def cib_of_largest_partition(self) -> Cib | None:
        """Return the CIB of the largest partition, or None if no manager is running and synchronized."""
        running = [machine.node.controller for machine in self.machines.values() if machine.node and not machine.is_paused]
        parts = [(len(one.managers.view.members), one.cib) for one in running if one.is_cib_synced and one.managers.view]
        return max(parts, key=lambda part: part[0])[1] if parts else None


@dataclass(slots=True)
class ServiceRecord:
    """Tracks where one service runs, how long it was unreachable, and how long it was active on too many nodes.

    Invariants: `away_since_us` is set exactly while clients cannot reach the service. `doubled_since_us` is set exactly while
    the service is active or promoted on too many nodes.
    """

    service: Service
    places: tuple[str, ...] = ()
    promoted: tuple[str, ...] = ()
    away_us: int = 0
    doubled_us: int = 0
    away_since_us: int | None = 0
    doubled_since_us: int | None = None
    twice: tuple[str, ...] = ()
    was_promoted: bool = False

    def update(self, now_us: int, active_nodes: tuple[str, ...], promoted: tuple[str, ...], unreachable_nodes: Set[str]) -> bool:
        """Record where the service is active and promoted now. Return True if its state has changed.

        `unreachable_nodes` are the nodes that are cut off from the clients.
        """
        is_away = unreachable_nodes >= set(promoted if self.was_promoted else active_nodes)
        if (active_nodes, promoted, is_away) == (self.places, self.promoted, self.away_since_us is not None):
            return False
        self.places, self.promoted = active_nodes, promoted
        most, most_promoted = self.service.copies_max, self.service.promoted_max
        doubled = (
            active_nodes
            if most and len(active_nodes) > most
            else promoted
            if most_promoted and len(promoted) > most_promoted
            else ()
        )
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

    def reset_counters(self, now_us: int) -> None:
        """Reset the time that the service has been unreachable or active on too many nodes, and measure again from `now_us`."""
        self.away_us = self.doubled_us = 0
        self.twice = ()
        self.was_promoted = bool(self.promoted)
        self.away_since_us = now_us if self.away_since_us is not None else None
        self.doubled_since_us = now_us if self.doubled_since_us is not None else None
        if self.doubled_since_us is not None:
            self.twice = self.promoted if self.service.promoted_max else self.places


SIMULATION_STEP_US = 250 * US_PER_MS
FROZEN_NODE_SIMULATION_STEP_US = 50 * US_PER_MS
WARM_UP_US = 5 * US_PER_S
"""How long a newly booted simulated cluster runs before a fault is injected.

By then it is able to fence a lost node, and has precomputed its failover plans.
"""
_PLACEHOLDER_CIB = """<cib><configuration><crm_config><cluster_property_set id="options">
<nvpair id="fencing" name="stonith-enabled" value="false"/><nvpair id="policy" name="no-quorum-policy" value="stop"/>
</cluster_property_set></crm_config><nodes/><resources>
<primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="parameters">
<nvpair id="ip" name="ip" value="192.0.2.1"/><nvpair id="netmask" name="cidr_netmask" value="24"/></instance_attributes>
</primitive><primitive id="service" class="ocf" provider="heartbeat" type="Dummy"/></resources><constraints>
<rsc_location id="address-at" rsc="address" score="100"/><rsc_location id="service-at" rsc="service" score="100"/>
</constraints></configuration></cib>"""


def simulate_partitions(
    config: ClusterConfig, quorum: QuorumSettings, state: MembershipSimulationInput
) -> Iterator[PartitionsAfterFault]:
    """Simulate the loss of each member and of each link, and yield the resulting partitions.

    The user's resources are replaced by one failover IP and one service that starts instantly. The simulation therefore takes
    equally long however many resources there are. Raise Refused if the cluster cannot be simulated.
    """
    frozen_ms = None
    for name in state.members:
        world = _PartitionSimulation(config, quorum, state, name)
        split = world.simulate_host_loss(name)
        # Taking over from a frozen node can take longer than from a powered-off one.
        # The difference is the same for every node, so it is measured only once.
        if frozen_ms is None and split.address_ms is not None:
            longest_ms = _PartitionSimulation(config, quorum, state, name).measure_takeover_after_freeze(name)
            frozen_ms = max(0, longest_ms - split.address_ms)
        if state.policy in QUORUM_POLICIES_THAT_KEEP_RESOURCES:
            # A cut-off primary steps down under every policy, so its successor waits as a service does under the policy stop.
            obedient = _PartitionSimulation(config, quorum, replace(state, policy="stop"), name)
            split = replace(split, promotion_ms=obedient.simulate_host_loss(name).service_ms or 0)
        yield replace(split, frozen_ms=frozen_ms or 0)
    for link, number in enumerate(world.cluster.link_numbers):
        if sum((name, link) not in state.pulled for name in state.members) > 1:  # Skip links that have already failed.
            split = _PartitionSimulation(config, quorum, state, state.members[0]).simulate_link_loss(link)
            yield replace(split, addresses=tuple(filter(None, (dict(node.addresses).get(number) for node in config.nodelist))))


class _PartitionSimulation(RehearsalWorld):
    """A simulated cluster that shows into which partitions the loss of one host or link would split the cluster.

    Each instance simulates only one fault. The cluster starts with the members and failed links given in `state`. A
    placeholder failover IP and service start on the node `holder`.
    """

    def __init__(self, config: ClusterConfig, quorum: QuorumSettings, state: MembershipSimulationInput, holder: str) -> None:
        root = etree.fromstring(_PLACEHOLDER_CIB)
        for element in root.iter("nodes", "nvpair", "rsc_location"):
            if element.tag == "nodes":
                element.extend(etree.Element("node", id=node, uname=name) for node, name in state.nodes)
            elif element.tag == "rsc_location":
                element.set("node", holder)
            elif element.get("id") == "policy":
                element.set("value", state.policy)
        cluster = build_rehearsed_cluster(config, root, quorum)
        # The placeholder service makes the engines patient. If the user's cluster is not, fix their timeout.
        if state.needs_patience and not cluster.times.promised_ms:
            times = cluster.times.with_patience()
        else:
            times = replace(cluster.times, floor_ms=max(cluster.times.floor_ms, state.bound_ms))
            times = replace(times, promised_ms=times.bound_us_min // US_PER_MS)
            cluster = replace(cluster, times=times)
        super().__init__(cluster, agent_ms=1)
        self._nodes = {name: node for node, name in cluster.names.items()}
        self._lost_us: dict[NodeId, int] = {}
        self._sent_us: dict[NodeId, int] = {}
        self._rest_us = WARM_UP_US + 2 * times.bound_us_max + times.lease_us
        self._rest_us += quorum.last_man_standing * quorum.last_man_standing_window_ms * US_PER_MS
        if unknown := [name for name in state.members if name not in self._nodes]:
            raise Refused(error("rehearse.nodes", f"{unknown[0]} is a member, but corosync.conf does not list it"))
        self.boot_and_configure()
        self._reproduce_existing_faults(state)

    def _reproduce_existing_faults(self, state: MembershipSimulationInput) -> None:
        for name, link in state.pulled:
            self._disconnect_node_from_link(self._nodes[name], link)
        if not state.has_third_vote:
            self.stop_third_vote()
            self.run(self._rest_us if self.cluster.witness else 0)
        for name in [name for name in self._nodes if name not in state.members]:
            self.power_off(self._nodes[name])
            # Wait before the next node is powered off, so that last_man_standing can lower the expected votes after each loss.
            self.run(self._rest_us)
        self.run(WARM_UP_US)
        self.update_service_records()

    def deliver_to_manager(self, host: EngineHost, event: ClientEvent) -> None:
        for node in event.nodes if isinstance(event, NodesDeclaredLost) else ():
            self._lost_us.setdefault(node, self.now_us)
        super().deliver_to_manager(host, event)

    def _send_datagram(self, host: EngineHost, target: EngineHost, sent: SendDatagram) -> None:
        self._sent_us[host.id] = self.now_us
        super()._send_datagram(host, target, sent)

    def _run_until_halfway_between_heartbeats(self, node: NodeId) -> None:
        """Advance the simulation to halfway between two heartbeats of `node`.

        A fault injected then causes an outage of average length, because the other nodes time a node out from its last
        heartbeat. At another moment the outage would be up to half a heartbeat interval shorter or longer.
        """
        interval_us = self.times.heartbeat_us
        self.run((self._sent_us.get(node, self.now_us) + interval_us // 2 - self.now_us) % interval_us)

    def simulate_host_loss(self, name: str) -> PartitionsAfterFault:
        self._run_until_halfway_between_heartbeats(self._nodes[name])
        node, begun_us = self._nodes[name], self.now_us
        was_holder = all(record.places == (name,) for record in self.records.values())
        self._lost_us.clear()
        self.reset_measurements()
        self.power_off(node)
        while self.now_us < begun_us + self._rest_us:
            self.run(SIMULATION_STEP_US)
            self.update_service_records()
            if was_holder and node in self._lost_us and all(record.places for record in self.records.values()):
                address_ms, service_ms = (record.away_us // US_PER_MS for record in self.records.values())
                return PartitionsAfterFault(
                    HOST, name, self._partitions(), address_ms, service_ms, (self._lost_us[node] - begun_us) // US_PER_MS
                )
        return PartitionsAfterFault(HOST, name, self._partitions())

    def measure_takeover_after_freeze(self, name: str) -> int:
        """Pause all processes of the node `name`, and return the milliseconds until another node takes over its failover IP.

        The node's kernel keeps running. The pause begins at the worst moment, just after a renewal of the address.
        """
        held, limit_us = self.machines[self._nodes[name]].kernel.held, self.now_us + self._rest_us
        before = dict(held)
        while held == before and self.now_us < limit_us:
            self.run(FROZEN_NODE_SIMULATION_STEP_US)
        self._run_until_halfway_between_heartbeats(self._nodes[name])
        begun_us = self.now_us
        self.pause_processes(self._nodes[name])
        while self.now_us < begun_us + 2 * self._rest_us and set(self.records["address"].places) <= {name}:
            self.run(FROZEN_NODE_SIMULATION_STEP_US)
            self.update_service_records()
        return (self.now_us - begun_us) // US_PER_MS

    def simulate_link_loss(self, link: int) -> PartitionsAfterFault:
        for node in self.hosts:
            self._disconnect_node_from_link(node, link)
        self.run(self._rest_us)
        return PartitionsAfterFault(NETWORK, str(self.cluster.link_numbers[link]), self._partitions())

    def _disconnect_node_from_link(self, node: NodeId, link: int) -> None:
        """Cut a node's cluster traffic on one link. Clients can still reach every node."""
        for other in self.hosts:
            if other != node:
                self.network.cut(node, other, link)
                self.network.cut(other, node, link)

    def _partitions(self) -> tuple[Partition, ...]:
        managers = [machine.node.controller.managers for machine in self.machines.values() if machine.node is not None]
        sides = (
            Partition(tuple(map(self.name_of, each.view.members)), each.quorum.quorate)
            for each in managers
            if each.view is not None and each.quorum is not None
        )
        return tuple(dict.fromkeys(sides))
