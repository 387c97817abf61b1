"""A simulated cluster of whole hosts with invariant checks, administrators, fence devices and optionally a cloud."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import cast

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.ids import US_PER_MS, NodeId
from standfast.controller import node_effects as fx
from standfast.engine.embedded.engine_settings import EngineConfig, EngineTimeouts
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.quorum_settings import QuorumSettings
from standfast.scheduler.settings import ROUTED_ADDRESS_PATIENCE_MS
from standfast.sim.cluster.cluster_world import ClusterWorld
from standfast.sim.cluster.network_segment import FIRST_CLIENT_SWITCH_PORT
from standfast.sim.cluster.simulated_kernel import ADDRESS, permanent_address_of
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_device import SimulatedQuorumDevice
from standfast.sim.simulated_engine import EngineHost, NetworkConditions
from tests.checker.trace import Fault, Seen
from tests.sim.world.bgp_router import BgpRouter
from tests.sim.world.checked_engines import CheckedEngines
from tests.sim.world.checked_host import CheckedHost, PlanCheck
from tests.sim.world.cluster_invariants import ClusterInvariants, ManagedEngineInvariants
from tests.sim.world.engine_disk import EngineDisk
from tests.sim.world.engine_invariants import EngineInvariants
from tests.sim.world.faulty_agents import DATABASE, PowerSwitch
from tests.sim.world.faulty_neutron import NET, CloudUsers, FaultyNeutron
from tests.sim.world.neutron_vote import NeutronVote
from tests.sim.world.routing_provider import RoutingProvider
from tests.sim.world.simulated_people import SimulatedPeople
from tests.sim.world.simulated_watchdog import SimulatedWatchdog
from tests.sim.world.trace_recorder import NOTIFY_PATIENCE_MS, TraceRecorder
from tests.sim.world.world_parts import PARTS, Part

SCRATCH_EVERY = 4
RECORD_EVERY = 37
RECORDED_MAX = 200
SILENCE_FLOOR_MS = 375
RESOURCES_WITHOUT_STAKE = {"", "vip", "rep", "grouped", "clone", "check", "notify", "nopreempt"}
UPLINK_PORT = FIRST_CLIENT_SWITCH_PORT
"""A router, or a provider's network, is on the switch port of the first client."""

UPGRADE_ENGINE_US, UPGRADE_MANAGER_US = 300 * US_PER_MS, 600 * US_PER_MS

HUNG_KEEPER_US = 1_500 * US_PER_MS
"""The engine kills a hung keeper by then: its timeout of 0.7 s, and up to two intervals between its messages."""


@dataclass(frozen=True, slots=True)
class ClusterSettings:
    """The settings of a simulated cluster.

    - `policy`: no-quorum-policy.
    - `lan`: whether the first link uses the network segment of the address (`shared`) or a separate one (`apart`).
    - `ppm`: the largest deviation of a clock's rate.
    - `delay`: the delay before fencing. `base` delays fencing n1 (pcmk_delay_base); `max` delays both nodes (pcmk_delay_max).
    - `disks`: the fence device cuts a node's disk access instead of its power, so the node keeps running.
    - `watchdog`: there is no fence device, and each host is reset by its own watchdog.
    - `cloud`: openstack-mode, or "" outside a cloud.
    - `qnetd`: two nodes get a third vote from corosync-qnetd. With `votes_in_neutron`, Neutron takes its place.
    - `mixed`: the nodes start with different releases (CheckedEngines.mix_releases).
    - `boots_alone`: `wait_for_all: 0` is set together with `two_node`.
    - `quorum_option`: one further votequorum option that is enabled.
    - `token_ms`: totem.token, or 0 for the default.
    - `has_silence_floor`: silence_floor_ms is set, which keeps the cluster fast despite services or a token.
    - `has_early_takeover`: standfast.early_takeover is set.
    - `addresses`: if not 0, `resources` names those of day_resources.py, with this many addresses.
    - `parts`: the names of the parts (world_parts.py) that are added to the cluster, joined by "+".
    - `setup`: the command that has written the configuration (written_setup.py), which then explains `resources`.
    - `witness`: one more host, after the `nodes`, runs only the engine.
    - `old_level`: all hosts begin with the release of this protocol level, until the command `upgrade`.
    - `first_level`: a fencing level before the power switch, whose device `works` or `fails`.
    - `tuning`: further options that the owner has set (tuning_options.py), joined by "+".
    """

    nodes: int = 3
    links: int = 1
    two_node: bool = False
    wait_for_all: bool = False
    policy: str = "stop"
    lan: str = "shared"
    resources: str = "vip"
    clients: int = 2
    ppm: int = 0
    fencing: bool = False
    delay: str = ""
    disks: bool = False
    watchdog: bool = False
    cloud: str = ""
    qnetd: bool = False
    votes_in_neutron: bool = False
    mixed: bool = False
    boots_alone: bool = False
    quorum_option: str = ""
    token_ms: int = 0
    has_silence_floor: bool = False
    has_early_takeover: bool = False
    addresses: int = 0
    parts: str = ""
    setup: str = ""
    witness: bool = False
    old_level: int = 0
    first_level: str = ""
    tuning: str = ""

    @property
    def host_count(self) -> int:
        return self.nodes + self.witness

    def has_part(self, name: str) -> bool:
        return name in self.parts.split("+")

    @property
    def has_routed_clients(self) -> bool:
        return self.has_part("routing-provider") or self.has_part("bgp")

    @property
    def part_types(self) -> list[type[Part]]:
        return [(PARTS | {"routing-provider": RoutingProvider, "bgp": BgpRouter})[name] for name in self.parts.split("+") if name]

    @property
    def link_count(self) -> int:
        """The number of heartbeat links, including one that a part brings."""
        return max(self.links, 1 + sum(part.carries_heartbeats for part in self.part_types))

    def has(self, resource: str) -> bool:
        return resource in self.resources.split("+")

    @property
    def has_changing_scores(self) -> bool:
        return self.has(DATABASE) and not self.addresses

    @property
    def times(self) -> EngineTimeouts:
        times = EngineTimeouts(has_early_takeover=self.has_early_takeover)
        if self.token_ms:
            times = replace(times, token_ms=self.token_ms, promised_ms=self.token_ms)
        return replace(times, promised_ms=SILENCE_FLOOR_MS) if self.has_silence_floor else times

    @property
    def has_services_or_fencing(self) -> bool:
        return self.fencing or self.watchdog or bool(set(self.resources.split("+")) - RESOURCES_WITHOUT_STAKE)

    @property
    def longest_times(self) -> EngineTimeouts:
        """The timeouts once the resources are configured."""
        if self.has_services_or_fencing:
            return self.times.with_patience()
        if self.has("notify"):
            return self.times.with_patience(NOTIFY_PATIENCE_MS)
        return self.times.with_patience(ROUTED_ADDRESS_PATIENCE_MS) if RoutingProvider in self.part_types else self.times

    @property
    def long_timeout_ms(self) -> int:
        """The token, or the timeout that services and fencing bring. It is 0 in a fast cluster."""
        return self.token_ms or (0 if self.has_silence_floor else self.longest_times.promised_ms)

    @property
    def quorum(self) -> QuorumSettings:
        option = self.quorum_option
        return QuorumSettings(
            two_node=self.two_node,
            wait_for_all=False if self.boots_alone else self.wait_for_all or None,
            last_man_standing=option == "last_man_standing",
            auto_tie_breaker=option.startswith("auto_tie_breaker"),
            auto_tie_breaker_node="highest" if option == "auto_tie_breaker_highest" else "lowest",
            allow_downscale=option == "allow_downscale",
            expected_votes_tracking=option == "expected_votes_tracking",
            device_votes=int(self.qnetd),
            device_keeps_note=self.votes_in_neutron,
        )

    @property
    def goes_on_alone(self) -> bool:
        """Whether the configuration lets both sides of a partition act, which quorum normally prevents."""
        return self.two_node or self.policy in ("ignore", "freeze")


class CheckedCluster(ClusterWorld[CheckedHost], CheckedEngines):
    def __init__(self, seed: int, settings: ClusterSettings | None = None, conditions: NetworkConditions | None = None) -> None:
        self.settings = settings = settings or ClusterSettings()
        self.invariants: ClusterInvariants = ClusterInvariants(self)
        self.recorder = TraceRecorder(self)
        self.is_judged_at_end = False
        """Set by a caller that applies all rules itself. Otherwise each `run` ends with a check of copies and orders."""
        self.is_overridden = False
        self.has_forced_quorum = False
        """Whether somebody has set the votes by hand. Unlike `is_overridden`, this never depends on what a daemon believes."""
        self.extra_lease_us = settings.longest_times.lease_us - EngineTimeouts().lease_us
        self.members = tuple(NodeId(number + 1) for number in range(settings.nodes))
        """The hosts that can run resources, which are all but a witness."""
        self.old_hosts = set(self.members if settings.old_level else ())
        self.sick_hosts: set[NodeId] = set()
        """The hosts on which every health check fails."""
        self.parts: list[Part] = []
        super().__init__(
            seed,
            settings.host_count,
            settings.link_count,
            CheckedHost,
            is_lan_shared=settings.lan == "shared",
            conditions=conditions,
            quorum=settings.quorum,
            times=settings.times,
        )
        for witness in self.hosts.keys() - self.members:
            self.segment.remove_host(witness)
        if settings.votes_in_neutron:
            self.device = cast(SimulatedQuorumDevice, NeutronVote(self, seed))
        elif settings.qnetd:
            self.device = SimulatedQuorumDevice(
                self,
                lambda node: ADDRESS in self.machines[node].kernel.held,
                lambda node: (keeper := self.machines[node].keeper.keeper) is not None and keeper.has_dark_link,
            )
        if settings.mixed:
            self.mix_releases()
        drift = SeededRandom(seed, "drift")
        for host in self.hosts.values():
            host.ppm = drift.between(-settings.ppm, settings.ppm)
        self.segment.changed = self.invariants.segment_changed
        self.segment.start_clients(settings.clients, ADDRESS)
        self.segment.has_gateway = settings.has_routed_clients and not settings.clients

        self.switch: PowerSwitch = PowerSwitch(
            SeededRandom(seed, "switch"), self.at, self.power_off, self.boot, lambda node: self.hosts[node].is_powered
        )
        self.switch.disks, self.switch.on_access_changed = settings.disks, self.recorder.observe
        self.switch.on_lie = partial(self.recorder.event, Fault.FALSE_FENCING)
        self.people = SimulatedPeople(
            self, settings.policy, settings.resources, self.invariants.configured, self.invariants.acknowledged
        )
        for node, machine in self.machines.items():
            machine.agents.switch = self.switch
            if settings.has_changing_scores:
                machine.agents.scored = partial(self.people.score, node)
        self.people.fenced = tuple(map(self.name_of, self.members)) if settings.fencing else ()
        self.people.delay, self.people.disks = settings.delay, settings.disks
        self.people.cloud, self.people.has_watchdogs = settings.cloud, settings.watchdog
        self.watchdogs = {n: SimulatedWatchdog(self, m) for n, m in self.machines.items()} if settings.watchdog else {}
        self.neutron: FaultyNeutron | None = FaultyNeutron(self, seed) if settings.cloud else None
        self.cloud_users = None if self.neutron is None else CloudUsers(self, self.neutron, NET, seed, self.people.set_property)
        self.plans = PlanCheck(SCRATCH_EVERY)
        self.heard: list[Callable[[int, NodeId, str], None]] = []
        self._backups: dict[NodeId, dict[str, bytes]] = {}
        self._recorded: deque[tuple[NodeId, NodeId, int, tuple[str, int], bytes]] = deque(maxlen=RECORDED_MAX)
        self._arrivals = 0
        self.engine_disks = {node: EngineDisk(self, machine) for node, machine in self.machines.items()}
        self.parts = [part(self) for part in settings.part_types]
        self.provider = next((part for part in self.parts if isinstance(part, RoutingProvider)), None)
        self.recorder.watch_clients()

    def run(self, for_us: int) -> None:
        self.recorder.observe()
        super().run(for_us)
        if not self.is_judged_at_end:
            self.recorder.check_copies_and_orders()

    def engine_started(self, host: EngineHost) -> None:
        super().engine_started(host)
        self.recorder.observe()

    def engine_ended(self, host: EngineHost) -> None:
        self.engine_disks[host.id].on_engine_ended()
        super().engine_ended(host)
        self.recorder.observe()

    def manager_ended(self, node: NodeId, *, is_restart: bool) -> None:
        super().manager_ended(node, is_restart=is_restart)
        if is_restart:
            self.recorder.event(Seen.PLANNED_RESTART, node)
        self.recorder.observe()

    def pause_processes(self, node: NodeId, process_name: str = "all") -> None:
        super().pause_processes(node, process_name)
        if process_name == "keeper":
            self.at(HUNG_KEEPER_US, partial(self._kill_hung_keeper, node, self.hosts[node].life))
        self.recorder.observe()

    def resume_processes(self, node: NodeId) -> None:
        if self.machines[node].keeper.is_being_killed and not self.machines[node].is_frozen:
            self.kill_keeper(node)
        super().resume_processes(node)
        self.recorder.observe()

    def thaw(self, node: NodeId, *, clock_stood: bool) -> None:
        with self.recorder.one_step():  # The kernel resumes first, which would look like hung daemons and excuse their faults.
            super().thaw(node, clock_stood=clock_stood)

    @property
    def goes_on_alone(self) -> bool:
        """Whether both sides of a partition may act, because of the configuration or a later operator command."""
        return self.settings.goes_on_alone or self.is_overridden

    def name_of(self, node: NodeId) -> str:
        return f"n{node}"

    def config(self, local: NodeId) -> EngineConfig:
        config = super().config(local)
        return replace(config, nodes=tuple(replace(node, is_witness=node.id not in self.members) for node in config.nodes))

    def newest_level(self, node: NodeId) -> int:
        return self.settings.old_level if node in self.old_hosts else super().newest_level(node)

    def peer_addresses(self, node: NodeId) -> tuple[str, ...]:
        witnesses = self.hosts.keys() - self.members
        theirs = {permanent_address_of(each) for each in witnesses}
        theirs |= {self.address(each, link)[0] for each in witnesses for link in range(self.links)}
        return tuple(address for address in super().peer_addresses(node) if address not in theirs)

    def has_uplink(self, node: NodeId) -> bool:
        return self.segment.can_deliver(node, UPLINK_PORT) and self.segment.can_deliver(UPLINK_PORT, node)

    def reached_nodes(self) -> set[NodeId]:
        """Return the nodes that answer some client, which follows its ARP cache, a router's table or a provider's route."""
        segment = self.segment
        cached = {each.cached for each in segment.clients.values() if each.cached in segment.answering_nodes(each.id, ADDRESS)}
        return cached.union(*(part.reached_nodes() for part in self.parts))

    def make_checks(self) -> EngineInvariants:
        """Return the engine invariants for a world in which real managers send the payloads."""
        return ManagedEngineInvariants(self)

    def traced(self, node: NodeId, event: object, effects: tuple[object, ...]) -> None:
        """Add an event of a Node or an address keeper, and all its effects, to the trace hash."""
        if not self.is_traced:
            return
        self.trace.update(b"%d n%d " % (self.now_us, node))
        if not isinstance(event, fx.PlanMade):  # Only the effects of a plan are traced, not the plan itself.
            self.trace.update(repr(event).encode())
        self.trace.update(repr(effects).encode())

    def say(self, node: NodeId, text: str) -> None:
        """Pass a log line to the listeners in `heard`."""
        for listener in self.heard:
            listener(self.now_us, node, text)

    def deliver_to_keeper(self, host: EngineHost, membership: ConfirmedMembership) -> None:
        super().deliver_to_keeper(host, membership)
        if host.id in self.watchdogs:
            self.watchdogs[host.id].told(membership)

    def stop(self, node: NodeId) -> None:
        machine = self.machines[node]
        if machine.is_wanted and machine.node is None and self.hosts[node].is_up:
            self.recorder.event(Seen.STOP_WITHOUT_MANAGER, node)
        super().stop(node)

    def on_manager_exit(self, node: NodeId, exit_code: int) -> None:
        if exit_code == EXIT_CONFIG:  # The manager refuses to start, so the supervisor stops the node.
            self.recorder.event(Seen.STOP_WITHOUT_MANAGER, node)
        super().on_manager_exit(node, exit_code)

    def kill_manager(self, node: NodeId) -> None:
        self._record_interrupted_shutdown(node)
        super().kill_manager(node)

    def kill_all(self, node: NodeId) -> None:
        self._record_interrupted_shutdown(node)
        super().kill_all(node)

    def _record_interrupted_shutdown(self, node: NodeId) -> None:
        if self.machines[node].is_stopping:
            self.recorder.event(Seen.KILLED_IN_SHUTDOWN, node)

    def boot(self, node: NodeId) -> None:
        machine = self.machines[node]
        if not machine.is_frozen:
            if node in self.switch.cut_off and machine.node is None:
                self.power_off(node)  # The services still running there have an outdated view of the disk (docs/fencing.md).
            if node in self.watchdogs:
                machine.is_wanted = True
                self.watchdogs[node].boot()
        super().boot(node)
        self.on_surroundings_changed()

    def power_off(self, node: NodeId) -> None:
        if node in self.watchdogs:
            self.watchdogs[node].power_off()
        super().power_off(node)
        self.on_surroundings_changed()

    def on_surroundings_changed(self) -> None:
        """Let the parts follow a change of power or cables, and record the outcome."""
        for part in self.parts:
            part.follow()
        self.recorder.observe()

    def wall_clock_us(self, host: EngineHost) -> int:
        """Return the host's Unix time once any write has been delayed. Until then, view numbers stay small and readable."""
        is_needed = any(disk.has_delayed_a_write or not disk.is_prompt for disk in self.engine_disks.values())
        return self.wall_us + self.now_us + self.machines[host.id].wall_us if is_needed else 0

    def write_to_disk(self, host: EngineHost, name: str, data: bytes) -> None:
        self.engine_disks[host.id].store(name, data)

    def restart_manager(self, node: NodeId, after_us: int) -> None:
        """Simulate `systemctl restart standfast`. The new manager is ready after `after_us`."""
        machine = self.machines[node]
        self._record_interrupted_shutdown(node)
        machine.end(is_restart=True)
        self.at(after_us, lambda: machine.start() if machine.is_wanted else None)

    def upgrade(self, node: NodeId) -> None:
        """Install the current release, and restart the daemons as its packages do. Services and addresses stay up."""
        self.old_hosts.discard(node)
        if self.hosts[node].is_up and not self.machines[node].is_frozen:
            self.restart_manager(node, UPGRADE_MANAGER_US)
            self.restart_engine(node, UPGRADE_ENGINE_US)

    def restart_engine(self, node: NodeId, after_us: int) -> None:
        """Kill the engine as with kill -9, and start it again after `after_us`."""
        self.kill(node)
        self.at(after_us, lambda: self._start_engine_when_possible(self.hosts[node]))

    def kill_keeper(self, node: NodeId) -> None:
        """Kill the address keeper as with kill -9. The supervisor restarts it after a random delay."""
        machine = self.machines[node]
        machine.keeper.end()
        again_us = self._pauses.between(150, 1_000) * US_PER_MS
        self.at(again_us, lambda: machine.keeper.start() if machine.is_wanted else None)

    def _is_keeper_watched(self, node: NodeId, engine_life: int) -> bool:
        """Return True if a HangDetectingWriter, which is part of the runtime, finds a hang that began in `engine_life`.

        A hung keeper connects to no new engine, so the manager watches it once that engine has ended.
        """
        engine, manager = self.hosts[node], self.machines[node]
        if engine.is_up and engine.life == engine_life:
            return not engine.is_paused
        return manager.is_running and not manager.is_paused

    def _kill_hung_keeper(self, node: NodeId, engine_life: int) -> None:
        if self.machines[node].keeper.is_paused and self._is_keeper_watched(node, engine_life):
            self.kill_keeper(node)
            self.recorder.observe()

    def wedge_keeper(self, node: NodeId) -> None:
        """Make the address keeper hang in a system call, where it cannot be killed. It dies when it resumes."""
        self.machines[node].keeper.pause()
        self.at(HUNG_KEEPER_US, partial(self._signal_wedged_keeper, node, self.hosts[node].life))
        self.recorder.observe()

    def _signal_wedged_keeper(self, node: NodeId, engine_life: int) -> None:
        machine = self.machines[node]
        if not machine.keeper.is_paused:
            return
        if self._is_keeper_watched(node, engine_life):
            machine.keeper.is_being_killed = True
            machine.disconnect_from_keeper()
        else:
            self.at(HUNG_KEEPER_US, partial(self._signal_wedged_keeper, node, engine_life))

    def back_up(self, node: NodeId) -> None:
        """Save a copy of the node's disk, which `replace_disk` can restore."""
        self._backups[node] = dict(self.hosts[node].disk)
        self.machines[node].disk.backup = self.machines[node].disk.durable

    def replace_disk(self, node: NodeId, *, from_backup: bool) -> None:
        """Power off the host, and replace its disk with an empty one or with the backup."""
        self.power_off(node)
        self.hosts[node].disk.clear()
        self.hosts[node].disk.update(self._backups.get(node, {}) if from_backup else {})
        journal = self.machines[node].disk
        journal.durable = journal.backup if from_backup else b""
        self.checks.disk_replaced(node)
        self.invariants.disk_replaced(node, from_backup=from_backup)

    def deliver_datagram(
        self, source: EngineHost, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes
    ) -> None:
        """Deliver a datagram, and record one in RECORD_EVERY for `replay`."""
        self._arrivals += 1
        if self._arrivals % RECORD_EVERY == 0:
            self._recorded.append((source.id, target.id, link, source_address, data))
        super().deliver_datagram(source, target, link, source_address, data)

    def replay(self, node: NodeId) -> None:
        """Deliver every recorded datagram for this node a second time."""
        target = self.hosts[node]
        for source, to, link, address, data in tuple(self._recorded):
            if to == node and target.is_up:
                super().deliver_datagram(self.hosts[source], target, link, address, data)

    def mend_wire(self, source: NodeId, target: NodeId, link: int) -> None:
        """Restore a link that was cut from `source` to `target`."""
        self.network.cuts.pop((source, target, link), None)
        if link == 0 and self.settings.lan == "shared":
            self.segment.restore_path(source, target)
