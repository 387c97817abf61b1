"""Whole nodes: the engine's world (sim/engine_world.py), with a manager, a kernel, a disk, agents and an L2 segment for each
host.

Owns: what joins the processes of a host, the supervisor, the scheduler's process. Does not own: faults' times, checks.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable

from lxml import etree

from standfast.agents.ip.ip_effects import IpInput, NeighbourHeard
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Report, Severity
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import ClientEvent
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.engine.quorum_settings import QuorumSettings
from standfast.scheduler.decision import Plan
from standfast.scheduler.plan import schedule
from standfast.sim.cluster.cluster_invariants import ClusterInvariants, ManagedEngineInvariants
from standfast.sim.cluster.faulty_neutron import NET, CloudUsers, FaultyNeutron
from standfast.sim.cluster.network_segment import NetworkSegment
from standfast.sim.cluster.simulated_host import NO_RESTART, SimulatedHost
from standfast.sim.cluster.simulated_kernel import ADDRESS, DiskFault, address_of
from standfast.sim.cluster.simulated_people import SimulatedPeople
from standfast.sim.cluster.simulated_processes import DATABASE, PowerSwitch, SimulatedScheduler
from standfast.sim.cluster.simulated_watchdog import SimulatedWatchdog
from standfast.sim.cluster.whole_cluster import ClusterSettings
from standfast.sim.engine_invariants import EngineInvariants, InvariantViolated
from standfast.sim.engine_world import EngineWorld
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_device import SimulatedDevice
from standfast.sim.simulated_engine import EngineHost, NetworkConditions

UNTIMELY = re.compile(r"lease ran out|has not confirmed this node's membership|manager does not answer")
"""Why an address is removed without a request: the confirmation came too late."""

WALL_S = 1_800_000_000
PLANS_MAX = 512
SCRATCH_EVERY = 4
RECORD_EVERY = 37
RECORDED_MAX = 200


class ClusterWorld(EngineWorld):
    """See the module."""

    name_prefix = "n"

    def __init__(self, seed: int, settings: ClusterSettings | None = None, conditions: NetworkConditions | None = None) -> None:
        self.settings = settings or ClusterSettings()
        waits, has_device = False if self.settings.boots_alone else self.settings.wait_for_all or None, self.settings.qnetd
        quorum = QuorumSettings(two_node=self.settings.two_node, wait_for_all=waits, device_votes=int(has_device))
        self.invariants = self.make_invariants()
        self.is_overridden = False
        super().__init__(seed, self.settings.nodes, self.settings.links, conditions=conditions, quorum=quorum)
        if has_device:
            self.device = SimulatedDevice(self, lambda node: ADDRESS in self.machines[node].kernel.held)
        if self.settings.mixed:
            self.mix_releases()
        drift = SeededRandom(seed, "drift")
        for host in self.hosts.values():
            host.ppm = drift.between(-self.settings.ppm, self.settings.ppm)
        self.wall_us = WALL_S * US_PER_S
        self.machines = {node: self.make_machine(host, seed) for node, host in self.hosts.items()}
        for machine in self.machines.values():
            machine.agents.overlap = lambda one, other, machine=machine: self.invariants.overlapped(machine, one, other)  # type: ignore[misc]
            machine.agents.started = lambda resource, machine=machine: self.invariants.service_started(machine, resource)  # type: ignore[misc]
            machine.agents.fences = lambda host, machine=machine: self.invariants.fences(machine, host)  # type: ignore[misc]

        kernels = {node: machine.kernel for node, machine in self.machines.items()}
        self.segment = NetworkSegment(SeededRandom(seed, "segment"), kernels, lambda: self.now_us, self.at, self._arp)
        self.segment.changed = self.invariants.segment_changed
        self.segment.has_ring = self.settings.lan == "shared"
        self.segment.open(self.settings.clients, ADDRESS)
        self.switch = PowerSwitch(
            SeededRandom(seed, "switch"), self.at, self.power_off, self.boot, lambda node: self.hosts[node].is_powered
        )
        self.switch.disks, self.switch.gave_access = self.settings.disks, self.invariants.access_given
        for machine in self.machines.values():
            machine.agents.switch = self.switch
        told = self.invariants.configured, self.invariants.acknowledged
        self.people = SimulatedPeople(self, self.settings.policy, self.settings.resources, *told)
        for node, machine in self.machines.items():
            if DATABASE in self.settings.resources:
                machine.agents.scored = lambda resource, node=node: self.people.score(node, resource)  # type: ignore[misc]
        self.people.fenced = tuple(machine.name for machine in self.machines.values()) if self.settings.fencing else ()
        self.people.delay, self.people.disks = self.settings.delay, self.settings.disks
        self.people.cloud, self.people.has_watchdogs = self.settings.cloud, self.settings.watchdog
        self.watchdogs = {n: SimulatedWatchdog(self, m) for n, m in self.machines.items()} if self.settings.watchdog else {}
        self.neutron = FaultyNeutron(self, seed) if self.settings.cloud else None
        self.cloud_users = None if self.neutron is None else CloudUsers(self, self.neutron, NET, seed, self.people.set_property)
        self._backups: dict[NodeId, dict[str, bytes]] = {}
        self._plans: dict[tuple[bytes, int], Plan] = {}
        self._planning = SeededRandom(seed, "planning")
        self._pauses = SeededRandom(seed, "supervisor")
        self._recorded: deque[tuple[NodeId, NodeId, int, tuple[str, int], bytes]] = deque(maxlen=RECORDED_MAX)
        self._arrivals = 0
        self.planned = self.foreseen = 0
        self.plans_every_change = False
        self.heard: list[Callable[[int, NodeId, str], None]] = []

    @property
    def goes_on_alone(self) -> bool:
        """Whether two sides of a cut may both act, by the configuration or by an operator's order since."""
        return self.settings.goes_on_alone or self.is_overridden

    def name_of(self, node: NodeId) -> str:
        """A node's name."""
        return f"n{node}"

    def make_machine(self, host: EngineHost, seed: int) -> SimulatedHost:
        """A host's configuration."""
        return SimulatedHost(self, host, seed)

    def make_invariants(self) -> ClusterInvariants:
        """What must hold as clients see it."""
        return ClusterInvariants(self)

    def make_checks(self) -> EngineInvariants:
        """Payloads are the managers' own here."""
        return ManagedEngineInvariants(self)

    def traced(self, node: NodeId, event: object, effects: tuple[object, ...]) -> None:
        """Every event of a Node or an address keeper, and all its effects, go into the trace."""
        if not self.is_traced:
            return
        self.trace.update(b"%d n%d " % (self.now_us, node))
        if not isinstance(event, fx.PlanMade):  # what a plan leads to is traced
            self.trace.update(repr(event).encode())
        self.trace.update(repr(effects).encode())

    def say(self, node: NodeId, text: str) -> None:
        """A line for those that follow the run."""
        for listener in self.heard:
            listener(self.now_us, node, text)

    # ---- the engine's side ------------------------------------------------------------------------------------------

    def engine_started(self, host: EngineHost) -> None:
        """The manager finds it by itself; the address keeper tells it what the engine before it had confirmed."""
        self.machines[host.id].keeper.engine_started()

    def engine_ended(self, host: EngineHost) -> None:
        """The manager's connection broke."""
        self.machines[host.id].engine_ended()

    def to_client(self, host: EngineHost, event: ClientEvent) -> None:
        """A frame on the manager's connection."""
        self.machines[host.id].engine_said(event)

    def to_keeper(self, host: EngineHost, membership: ConfirmedMembership) -> None:
        """A frame on the address keeper's connection."""
        self.machines[host.id].keeper.membership_told(membership)
        if host.id in self.watchdogs:
            self.watchdogs[host.id].told(membership)

    def attach(self, node: NodeId) -> None:
        """Only a running manager attaches."""
        if self.machines[node].node is not None:
            super().attach(node)

    def persist(self, host: EngineHost, name: str, data: bytes) -> None:
        """The engine's files are on the same disk as the journal."""
        if self.machines[host.id].disk.disk_fault in (DiskFault.NONE, DiskFault.SLOW):
            host.disk[name] = data
            return
        self.say(host.id, "engine: cannot write its state, leaves")
        self.kill(host.id)
        self._restart_engine(host)

    def halted(self, host: EngineHost, report: Report) -> None:
        """The engine has left: the supervisor ends the manager too; or it failed, and is started again."""
        self.kill(host.id)
        machine = self.machines[host.id]
        if report.severity in (Severity.ERROR, Severity.CRITICAL):
            self._restart_engine(host)
        else:
            machine.is_wanted = False
            machine.feed(fx.Terminate())

    def _restart_engine(self, host: EngineHost) -> None:
        machine = self.machines[host.id]
        if machine.is_wanted:
            again_us = self._pauses.between(150, 1_500) * US_PER_MS
            self.at(again_us, lambda: self._engine_again(host))

    def _engine_again(self, host: EngineHost) -> None:
        machine = self.machines[host.id]
        if machine.is_frozen:
            self.at(500 * US_PER_MS, lambda: self._engine_again(host))
        elif not host.is_up and machine.is_wanted and host.is_powered:
            self.start(host.id)

    def supervise(self, machine: SimulatedHost, exit_code: int) -> None:
        """The manager's process has ended."""
        if exit_code in NO_RESTART:
            machine.is_wanted = False
            self.at(200 * US_PER_MS, lambda: None if machine.is_wanted else self.leave(machine.id))
        elif machine.is_wanted:
            self.at(self._pauses.between(150, 1_500) * US_PER_MS, lambda: machine.start() if machine.is_wanted else None)

    # ---- hosts ------------------------------------------------------------------------------------------------------

    def boot(self, node: NodeId) -> None:
        """`systemctl start standfast`, on a host that is switched on first if need be."""
        host, machine = self.hosts[node], self.machines[node]
        if machine.is_frozen:  # no commands there until it runs again
            self.at(500 * US_PER_MS, lambda: self.boot(node))
            return
        if node in self.switch.cut_off and machine.node is None:
            self.power_off(node)  # what runs there is older than the disk: docs/fencing.md
        host.is_powered = True
        machine.is_wanted = True
        if node in self.watchdogs:
            self.watchdogs[node].boot()
        machine.starts_again = machine.is_stopping
        if not host.is_up:
            self.start(node)
        machine.keeper.start()
        if machine.node is None:
            machine.start()

    def stop(self, node: NodeId) -> None:
        """`systemctl stop standfast`."""
        machine = self.machines[node]
        machine.is_wanted = False
        machine.starts_again = False
        if machine.node is not None:
            machine.is_stopping = True
            machine.feed(fx.Terminate())
        elif self.hosts[node].is_up:
            self.leave(node)

    def kill_manager(self, node: NodeId) -> None:
        """kill -9; the supervisor starts it again."""
        self.machines[node].end()
        self.supervise(self.machines[node], 1)

    def restart_manager(self, node: NodeId, after_us: int) -> None:
        """`systemctl restart standfast`; the next manager is ready after that time."""
        machine = self.machines[node]
        machine.end(is_restart=True)
        self.at(after_us, lambda: machine.start() if machine.is_wanted else None)

    def kill_engine(self, node: NodeId) -> None:
        """kill -9; the supervisor starts it again."""
        self.kill(node)
        self._restart_engine(self.hosts[node])

    def restart_engine(self, node: NodeId, after_us: int) -> None:
        """kill -9; it runs again after that time."""
        self.kill(node)
        self.at(after_us, lambda: self._engine_again(self.hosts[node]))

    def kill_keeper(self, node: NodeId) -> None:
        """kill -9; the supervisor starts it again."""
        machine = self.machines[node]
        machine.keeper.end()
        again_us = self._pauses.between(150, 1_000) * US_PER_MS
        self.at(again_us, lambda: machine.keeper.start() if machine.is_wanted else None)

    def kill_all(self, node: NodeId) -> None:
        """kill -9 of the supervisor and its children; the kernel keeps what it has, until its lifetime ends."""
        machine = self.machines[node]
        machine.is_wanted = machine.starts_again = False
        machine.end()
        machine.keeper.end()
        self.kill(node)

    def back_up(self, node: NodeId) -> None:
        """What is on its disk now can be brought back."""
        self._backups[node] = dict(self.hosts[node].disk)
        self.machines[node].disk.backup = self.machines[node].disk.durable

    def replace_disk(self, node: NodeId, *, from_backup: bool) -> None:
        """The host is off, and gets an empty disk, or one with what was backed up."""
        self.power_off(node)
        self.hosts[node].disk.clear()
        self.hosts[node].disk.update(self._backups.get(node, {}) if from_backup else {})
        journal = self.machines[node].disk
        journal.durable = journal.backup if from_backup else b""
        self.checks.disk_replaced(node)
        self.invariants.disk_replaced(node)

    def power_off(self, node: NodeId) -> None:
        """The host loses its power."""
        machine = self.machines[node]
        machine.is_wanted = machine.starts_again = False
        if node in self.watchdogs:
            self.watchdogs[node].power_off()
        if machine.is_frozen:
            machine.kernel.is_frozen = False
        machine.end()
        machine.keeper.end()
        self.kill(node, power=True)
        machine.kernel.boot()
        machine.agents.power_off()
        machine.keeper.held.clear()
        self.segment.changed()

    def stop_running(self, node: NodeId, what: str = "all") -> None:
        """SIGSTOP of the engine, the manager, the address keeper, or all three."""
        if what in ("all", "engine"):
            self.pause(node)
        if what in ("all", "manager"):
            self.machines[node].pause()
        if what in ("all", "keeper"):
            self.machines[node].keeper.pause()

    def go_on(self, node: NodeId) -> None:
        """SIGCONT of all."""
        if not self.machines[node].is_frozen:
            self.resume(node)
            self.machines[node].keeper.resume()
            self.machines[node].resume()

    def freeze(self, node: NodeId) -> None:
        """The virtual machine is paused, with its kernel."""
        machine = self.machines[node]
        if machine.is_frozen or not self.hosts[node].is_powered:
            return
        machine.kernel.is_frozen = True
        machine.frozen_us = self.now_us
        self.stop_running(node)
        self.segment.changed()

    def thaw(self, node: NodeId, *, clock_stood: bool) -> None:
        """It runs again; its clock has gone on meanwhile, or has not."""
        machine, host = self.machines[node], self.hosts[node]
        if not machine.is_frozen:
            return
        if clock_stood:
            host.clock_us -= host.local_us(self.now_us) - host.local_us(machine.frozen_us)  # by its own clock, which drifts
            machine.thawed_us = host.paused_us = self.now_us  # nothing that it could notice
            host.queue = [event for event in host.queue if not isinstance(event, TimerFired)]
        machine.kernel.thaw()
        machine.rearm()
        if clock_stood:
            self.rearm(host)
        self.segment.changed()
        self.go_on(node)

    def peers_of(self, node: NodeId) -> tuple[str, ...]:
        """The addresses of the other nodes, as corosync.conf has them."""
        if self.settings.lan == "shared":
            return tuple(address_of(other) for other in self.hosts if other != node)
        return tuple(self.address(other, 0)[0] for other in self.hosts if other != node)

    def _arp(self, node: NodeId, event: IpInput) -> None:
        machine = self.machines[node]
        if not isinstance(event, NeighbourHeard) or event.ip in machine.kernel.watched:
            machine.keeper.feed(event)

    # ---- the scheduler's process ------------------------------------------------------------------------------------

    def schedule(self, scheduler: SimulatedScheduler, news: fx.ForScheduler, answer: Callable[[fx.PlanMade], None]) -> None:
        """A request to a node's scheduler. It plans in some milliseconds, and prepares in no time. A plan that was made ahead
        has to be the one from scratch, and every fourth of the others; with `plans_every_change` that after every change too."""
        match news:
            case fx.Document(xml):
                scheduler.take(xml)
            case fx.Follow():
                scheduler.follow(news)
                if self.plans_every_change:
                    self._followed(scheduler, fx.AskPlan(0, (self.wall_us + self.now_us) // US_PER_S, keep=True))
                    scheduler.check()
            case fx.PreparePlans(changes):
                scheduler.suppose(changes, (self.wall_us + self.now_us) // US_PER_S)
            case fx.AskPlan(only_situation=True):
                raise AssertionError("nobody asks for the status of simulated clusters")
            case fx.AskPlan(number, wall_s, xml):
                self.planned += 1
                made = self._followed(scheduler, news) if xml is None else fx.PlanMade(number, self._scratch(xml, wall_s))
                self.at(self._planning.between(4, 40) * US_PER_MS, lambda: answer(made))

    def _followed(self, scheduler: SimulatedScheduler, question: fx.AskPlan) -> fx.PlanMade:
        """The plan of a document that was updated by changes: it has to equal the plan of the same document read anew."""
        number, wall_s, ready = question.number, question.wall_s, scheduler.ready
        if question.came_with is not None:
            first = scheduler.follower.first_part(wall_s, 0, question.came_with)
            if first is not None:
                return fx.PlanMade(number, first)
        made = scheduler.plan(wall_s, tells=not question.keep)
        was_foreseen = scheduler.ready > ready
        self.foreseen += was_foreseen
        if made is None:
            return fx.PlanMade(number, None, lost=True)
        if was_foreseen or self.plans_every_change or self.planned % SCRATCH_EVERY == 1:
            scratch = self._scratch(scheduler.follower.xml(), wall_s)
            if made.plan != (scratch.decision() if question.keep else scratch):
                raise InvariantViolated(
                    f"at {self.now_us} us: the plan for {scheduler.follower.version} is not the plan from scratch"
                )
        return fx.PlanMade(number, made.plan)

    def _scratch(self, xml: bytes, wall_s: int) -> Plan:
        """Nodes that hold the same document get the same plan without computing it twice."""
        key = (xml, wall_s)
        plan = self._plans.get(key)
        if plan is None:
            if len(self._plans) >= PLANS_MAX:
                self._plans.clear()
            plan = self._plans[key] = schedule(etree.fromstring(xml), wall_s)
        return plan

    def told(self, machine: SimulatedHost, report: Report) -> None:
        """A line of the manager's log."""
        if report.code in ("ip.lost", "ip.suspended") and UNTIMELY.search(report.why):
            self.invariants.let_go(machine, ADDRESS, report.why)
        self.say(machine.id, f"{report.severity}: {report.sentence()}")

    def cut_off(self, host: EngineHost) -> str:
        """The ring's only link runs over the interface that clients use."""
        is_sole = self.settings.lan == "shared" and self.links == 1
        return "eth0 has no carrier" if is_sole and not self.machines[host.id].kernel.carrier else ""

    # ---- old datagrams ----------------------------------------------------------------------------------------------

    def kernel_runs(self, host: EngineHost) -> bool:
        """A machine that is frozen as a whole answers nothing."""
        return host.is_powered and not self.machines[host.id].is_frozen

    def arrive(self, source: EngineHost, target: EngineHost, link: int, source_address: tuple[str, int], data: bytes) -> None:
        """A datagram reaches a host; every so many are kept, to be replayed later."""
        self._arrivals += 1
        if self._arrivals % RECORD_EVERY == 0:
            self._recorded.append((source.id, target.id, link, source_address, data))
        super().arrive(source, target, link, source_address, data)

    def replay(self, node: NodeId) -> None:
        """Every datagram that was recorded on its way to this node comes again."""
        target = self.hosts[node]
        for source, to, link, address, data in tuple(self._recorded):
            if to == node and target.is_up:
                super().arrive(self.hosts[source], target, link, address, data)

    # ---- links ------------------------------------------------------------------------------------------------------

    def cut_wire(self, source: NodeId, target: NodeId, link: int) -> None:
        """Cut one link in one direction; where the first link runs over the segment, the segment too."""
        self.network.cut(source, target, link)
        if link == 0 and self.settings.lan == "shared":
            self.segment.cut(source, target)

    def mend_wire(self, source: NodeId, target: NodeId, link: int) -> None:
        """End a cut."""
        self.network.cuts.pop((source, target, link), None)
        if link == 0 and self.settings.lan == "shared":
            self.segment.mend(source, target)
