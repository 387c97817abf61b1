"""Runs a plan in two phases: safety under faults, then liveness with some faults healed and the others permanent.

The core is the set of nodes that are healed. This module checks that the daemons recover (L1 to L5, L7, L8), and then has
tests/checker judge the whole run. fault_commands.py implements the faults.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from functools import partial
from itertools import product
from math import inf

from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Refused
from standfast.sim.cluster.simulated_kernel import ADDRESS, DiskFault
from standfast.sim.cluster.simulated_processes import FULL_CPU_PER_MILLE
from standfast.sim.seeded_random import SeededRandom
from tests.checker.facts import Facts
from tests.checker.rules import wanted_services
from tests.checker.trace import Fault, Seen
from tests.checker.verdict import Finding, judge
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.runs.reached_situations import ReachedSituations
from tests.sim.runs.recorded_day import RecordedDay
from tests.sim.runs.run_plan import RunPlan
from tests.sim.runs.undisturbed_holder import UndisturbedHolder
from tests.sim.world.checked_cluster import CheckedCluster
from tests.sim.world.checked_host import CheckedHost
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.faulty_agents import SwitchBehaviour
from tests.sim.world.faulty_neutron import ApiFault, FaultyNeutron
from tests.sim.world.simulated_people import SERVICE

CALM_US = 2 * US_PER_S
"""L1: the nodes must agree on one quorate view within this time after healing. A flapping peer joins after its hold-down."""

PROBATION_US = 12 * US_PER_S
SERVED_US = 16 * US_PER_S
"""L2: within this time after L1, the address must be up on one host and reachable by every client.

The bound is this long because a failed operation may have to time out first.
"""

REST_US, RESTING_US = 3 * US_PER_S, 30 * US_PER_S
"""L5: once all is healed and served, the coordinator must rest for the first of these times within the second."""

FENCED_US = 45 * US_PER_S
"""Extra time for each liveness bound if fencing is on. A node that has not been seen is fenced after 20 s, and then boots."""

ALLOWED_US = 60 * US_PER_S
"""Every cloud port must allow the right addresses within this time after the cloud's API has recovered."""

CLOUDED_US = 20 * US_PER_S
OUTAGE_US_MAX = 120 * US_PER_S
"""A run goes on for this long while a service is down, which outlasts the deadline of rule 3 and its timed excuses."""

BACK_MS = (100, 700)
"""The range of times after which a killed engine runs again. systemd waits 100 ms, and Python needs 300 ms or more to start."""

RETURN_SEEDS, STRANGER_SEEDS, STOOD_SEEDS, UPGRADE_SEEDS, STALLING_SEEDS = 400, 200, 400, 200, 100
"""Seeds per 1,000 that end with each of these scenarios.

In order: a host leaves and returns, a foreign host has the address for a while, the address's holder is paused, a slow host is
upgraded, and all hosts stall now and then.
"""

CUT_SEEDS = 200
"""Seeds per 1,000 that end with a network cut that heals by itself."""

AFTERMATH_US = 4 * US_PER_S
REPAIR_US = 500 * US_PER_MS
HUNG_US = 5 * US_PER_S  # This is longer than the timeouts of the service's operations.
STOPPED_US = 25 * US_PER_S
CONSTANT_US = 60 * US_PER_S
VIEWS_PER_MINUTE = 3
"""L3: the most views that a node of the core may install in a minute under a permanent partial fault."""

BUGS = (AssertionError, ArithmeticError, AttributeError, LookupError, TypeError, ValueError, RuntimeError, Refused)
"""Exceptions that indicate a bug in the simulated code. Each of them ends a run as a failure."""

SOURCING_SEEDS, SOURCING_MS = 250, 2_000
"""Seeds per 1,000 in which the holder makes the address the source of its routes, as IPsrcaddr does, and the interval."""


@dataclass(slots=True)
class Outcome:
    """The result of a run. `failure` is empty if the run passed."""

    plan: RunPlan
    failure: str = ""
    trace: str = ""
    simulated_us: int = 0
    events: int = 0
    faults: int = 0
    takeovers: int = 0
    overlap_us: int = 0
    situations: dict[str, int] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    untruths: list[str] = field(default_factory=list)
    coverage: dict[str, float] = field(default_factory=dict)


def _is_at_work(machine: CheckedHost) -> bool:
    if machine.agents.is_at_work(machine.life):
        return True
    if machine.node is None or not machine.node.controller.is_coordinator:
        return False
    return not machine.node.controller._role._coordinator.is_cluster_idle


class ClusterRun:
    """Runs one plan on a simulated cluster."""

    def __init__(self, plan: RunPlan) -> None:
        self.plan = plan
        self.world = CheckedCluster(plan.seed, plan.settings, plan.conditions)
        self.commands = FaultCommands(self.world)
        self.situations = ReachedSituations()
        self.world.heard.append(self.situations.heard)
        self.record: RecordedDay | None = None
        self._is_over = False
        self._outsiders_when_tidied: set[tuple[NodeId, str]] | None = None

    @property
    def _is_ordinary_day(self) -> bool:
        """Whether the plan has a few incidents with calm between them. Otherwise it is a storm."""
        return bool(self.plan.settings.addresses) or self.world.provider is not None

    def play(self) -> Outcome:
        """Run the plan to its end, or to the first violated invariant, and judge its trace."""
        outcome = Outcome(self.plan)
        self.world.is_judged_at_end = True
        self.record = RecordedDay(self.world, self.plan) if self._is_ordinary_day else None
        try:
            self.safety()
            self.liveness()
        except BUGS as broken:
            outcome.failure = describe(broken)
        world = self.world
        verdict = judge(world.recorder.trace, world.recorder.now_s)
        outcome.findings, outcome.coverage = verdict.findings, verdict.coverage
        outcome.untruths = self.record.untruths() if self.record else []
        outcome.failure = "; ".join(filter(None, [*map(str, verdict.findings[:1]), outcome.failure, *outcome.untruths[:1]]))
        outcome.trace = world.trace.hexdigest() if world.is_traced else ""
        outcome.simulated_us, outcome.events = world.now_us, world.events
        self.situations.ended(self.plan, self.world, self.commands.done)
        outcome.situations = self.situations.reached
        outcome.faults = self.commands.count
        outcome.takeovers, outcome.overlap_us = world.invariants.counts.takeovers, world.invariants.counts.overlap_us
        return outcome

    def safety(self) -> None:
        """Boot and configure the cluster, and inject the plan's faults while the safety invariants are checked."""
        world, plan = self.world, self.plan
        for node in world.hosts:
            world.at(50 * US_PER_MS * node, lambda node=node: world.boot(node))  # type: ignore[misc]
        world.at(US_PER_S, world.people.configure)
        for fault in plan.faults:
            world.at(fault.at_ms * US_PER_MS, lambda fault=fault: self._do(fault.verb))  # type: ignore[misc]
            if fault.undo:
                world.at(fault.until_ms * US_PER_MS, lambda fault=fault: self._do(fault.undo))  # type: ignore[misc]
        if SeededRandom(world.seed, "routes").happens(SOURCING_SEEDS):
            for at_ms, node in product(range(0, plan.safety_ms, SOURCING_MS), world.machines):
                world.at(at_ms * US_PER_MS, partial(self.commands.source_routes, node))
        world.run(plan.safety_ms * US_PER_MS)
        self._is_over = True

    def _do(self, verb: str) -> None:
        if not self._is_over:
            self.commands.do(verb)

    # ---- liveness ---------------------------------------------------------------------------------------------------

    def liveness(self) -> None:
        """Heal the core, leave the rest broken, and wait until the cluster is stable."""
        world, core = self.world, self.plan.core
        self._end_faults()
        world.run(REPAIR_US)
        for node in core:
            self._repair(node)  # Restart a node that was still leaving when the faults ended.
        # A node survives its fencing if the device lies, or only cuts it off from the disks. It leaves when it meets the others.
        # With stonith-action=off, a late fencing leaves its target off until the owner switches it on.
        if world.switch.has_confirmed_falsely or world.switch.disks or "stonith-action" in world.settings.tuning:
            world.run(CALM_US)
            for node in core:
                self._repair(node)
        self._until(CALM_US, self._not_agreed)
        # A late fencing may take a node away again, so the nodes must still agree when they are read.
        self._until(CALM_US, lambda: self._not_agreed() or self._not_present())
        world.invariants.all_is_there(core, world.people)
        self._tidy()
        settling_us = (
            SWITCH_PORT_SETTLING_US if len(core) == 1 else 0
        )  # A lone node has no peer that could confirm that its switch port forwards again.
        self._run_while(self._is_a_service_down, OUTAGE_US_MAX, CALM_US)
        self._until(SERVED_US + settling_us + (ALLOWED_US if self.plan.settings.cloud else 0), self._not_served)
        if self._is_ordinary_day:
            self._comes_to_rest()
            return  # An ordinary day has had its incidents in a calm cluster already.
        if world.neutron is not None:
            self._until(ALLOWED_US, self._ports_wrong)
            self._with_cloud(world.neutron)
        if self.plan.settings.fencing:
            world.run(CONSTANT_US)  # A request from the time of the faults might still fence a healthy node.
        if any(verb.startswith("cut") for verb in self.plan.broken):
            self._constant()
        if not self.plan.broken:
            self._crashed_engines()
            self._undisturbed()
            self._comes_to_rest()
        self._stop()

    def _end_faults(self) -> None:
        world = self.world
        self.commands.end_cpu_bursts()
        world.network.heal()
        world.segment.heal()
        world.sick_hosts.clear()
        world.switch.behaviour = SwitchBehaviour.WORKS
        if world.device is not None:
            self.commands.do("qnetd works")
            world.device.cuts.clear()
        if world.neutron is not None:
            world.neutron.api_fault = ApiFault.WORKS
        if world.cloud_users is not None:
            world.cloud_users.end()
        for node, machine in world.machines.items():
            machine.disk.disk_fault = DiskFault.NONE
            machine.agents.behaviours.clear()
            machine.interruption = None
            machine.writes_until_kill = 0
            machine.share_processor(FULL_CPU_PER_MILLE)
            if not machine.kernel.interfaces[0].is_forwarded:
                self.commands.do(f"carrier {node} on")
            if node in world.invariants.by_hand:
                self.commands.delete_address(node)
            world.thaw(node, clock_stood=False)
            world.resume_processes(node)
            self._repair(node)
        for part in world.parts:
            part.repair()
        world.on_surroundings_changed()
        for verb in self.plan.broken:
            self.commands.do(verb)

    def _repair(self, node: NodeId) -> None:
        machine = self.world.machines[node]
        if machine.refusal:
            machine.disk.durable = b""  # Discard the unreadable state, as the refusal's message advises.
            self.world.invariants.disk_replaced(node)
        self.world.boot(node)

    def _tidy(self) -> None:
        """Clean up as an administrator would, so that nothing is in standby, in maintenance, banned, stopped or failed."""
        people, by = self.world.people, self.plan.core[0]
        manager = self.world.machines[by].node
        if manager is not None and manager.controller.cib.root.find(f".//primitive[@id='{people.first_resource}']") is None:
            people.is_configured = False  # All disks were lost, so configure the cluster again.
            people.configure(self.plan.core)
            if self.world.cloud_users is not None:
                self.world.heard.append(self.world.cloud_users.hand_over_port_if_advised)
        self._until_commands_are_answered()
        for node in self.plan.core:
            self.world.recorder.event(Seen.AGREED, node)
        self._undo_commands()
        self.world.run(REPAIR_US)
        self._until_agents_rest()  # Otherwise a hung stop could fail after the cleanup, and block forever.
        # Only a failed start or stop needs a cleanup, and only a lying agent a refresh (docs/development/rare-limits.md).
        trace = self.world.recorder.trace
        if any(call.exit_code and call.action != "monitor" for call in trace.entries(Seen.CALL)):
            people.cleanup(by)
        if trace.entries(Fault.LYING_AGENT):
            people.refresh(by)

    def _undo_commands(self) -> None:
        """Undo every move, standby, maintenance and stop that the administrator has asked for."""
        people, by = self.world.people, self.plan.core[0]
        self._outsiders_when_tidied = self._present_outsiders()
        people.clear(by)
        for node in self.world.members:
            people.attribute(by, node, "standby", "off")
        for resource, target in tuple(people.banned):
            people.ban(by, resource, target, "off")
        for target in tuple(people.maintained):
            people.maintenance(by, target, "false")
        if self.plan.settings.has("vip"):
            people.role(by, "vip", "Started")

    def _undo_commands_of_returned_hosts(self) -> None:
        """Undo the administrator's commands again if a host has joined since that was last done.

        Fencing reboots a host that the plan leaves broken. The merge then applies the commands that were typed there while it
        was cut off. Failures are not cleaned up again, and no deadline is extended.
        """
        if self._outsiders_when_tidied is not None and self._present_outsiders() - self._outsiders_when_tidied:
            self._undo_commands()

    def _present_outsiders(self) -> set[tuple[NodeId, str]]:
        """Return the present nodes outside the core, each with the id of the manager process that has reported."""
        first = self.world.machines[self.plan.core[0]].node
        outsiders = self._present_nodes() - set(self.plan.core)
        return set() if first is None else {(node, first.controller.managers.incarnations[node]) for node in outsiders}

    def _present_nodes(self) -> set[NodeId]:
        """Return the nodes whose managers have reported to the first node of the core."""
        first = self.world.machines[self.plan.core[0]].node
        return set() if first is None else set(first.controller.managers.present_node_ids)

    def _until_commands_are_answered(self) -> None:
        """Wait for the commands that were typed during the faults. A later command on another node could overtake them."""
        limit_us = CALM_US + 2 * self.plan.settings.long_timeout_ms * US_PER_MS
        self._run_while(lambda: any(map(self.world.people.is_waiting_for, self.plan.core)), limit_us)

    def _until_agents_rest(self) -> None:
        self._run_while(lambda: any(m.agents.is_at_work(m.life) for m in self.world.machines.values()), HUNG_US)

    def _until_cluster_rests(self) -> None:
        """Wait until no agent runs and no plan is under way. No agent runs between two plans, although a move may follow."""
        self._run_while(lambda: any(map(_is_at_work, self.world.machines.values())), HUNG_US)

    def _run_while(self, is_busy: Callable[[], bool], limit_us: int, step_us: int = REPAIR_US) -> None:
        deadline_us = self.world.now_us + limit_us
        while self.world.now_us < deadline_us and is_busy():
            self.world.run(step_us)

    def _until(self, within_us: int, wrong: object) -> None:
        assert callable(wrong)
        world, begun_us = self.world, self.world.now_us
        if self.plan.settings.fencing:
            within_us += FENCED_US
        within_us += 2 * self.plan.settings.long_timeout_ms * US_PER_MS  # A silent host is declared down, and then waited for.
        limit_us = begun_us + within_us
        step_us = 100 * US_PER_MS
        while True:
            world.run(step_us)
            why = wrong()
            if not why:
                return
            self._undo_commands_of_returned_hosts()
            if any(self._is_held(node) for node in self.plan.core) and world.now_us < begun_us + PROBATION_US:
                limit_us = max(limit_us, world.now_us + within_us)
                step_us = 500 * US_PER_MS
            if world.now_us >= limit_us:
                raise InvariantViolated(
                    f"{(world.now_us - begun_us) // US_PER_MS} ms after healing {list(self.plan.core)}: {why}"
                )

    def _is_held(self, node: NodeId) -> bool:
        engine = self.world.hosts[node].engine
        return engine is not None and engine.has_peers_in_hold_down

    def _not_agreed(self) -> str:
        """L1: return why the core's nodes do not yet share one quorate view and one CIB, or "" if they do."""
        world, core = self.world, self.plan.core
        views = {}
        for node in core:
            life, machine = world.checks.lives.get(node), world.machines[node]
            if life is None or life.view is None or life.quorum is None:
                return f"L1: n{node} is in no view"
            if not life.quorum.quorate and not world.goes_on_alone:
                return f"L1: n{node} is not quorate"
            if machine.node is None or not machine.node.controller.is_cib_synced:
                return f"L1: n{node} does not agree on a document"
            views[node] = life.view
        if len({view.id for view in views.values()}) > 1 or not set(core) <= set(views[core[0]].members):
            return "L1: views: " + ", ".join(f"n{n}: {view.id.seq} {list(view.members)}" for n, view in views.items())
        return ""

    def _not_present(self) -> str:
        """L1: return a message that names the core's managers that have not reported as present, or "" if all have.

        This may lag behind the view. A manager writes its attributes when it reports, and a slow disk must first
        store the earlier changes.
        """
        missing = set(self.plan.core) - self._present_nodes()
        return f"L1: the managers of {sorted(missing)} have not reported" if missing else ""

    def _not_served(self) -> str:
        """L2: return why the clients are not served, or "" if they are.

        One host must answer for the address and must have announced it. All clients must send to that host.
        """
        world = self.world
        if why := self._not_agreed():
            return why
        for client in world.segment.clients.values() if world.settings.has("vip") else ():
            there = world.segment.answering_nodes(client.id, ADDRESS)
            if not there:
                return f"L2: client {client.id - 99} is answered by nobody"
            for holder in there:
                if world.segment.announced.get((ADDRESS, holder), -1) < world.machines[holder].kernel.held[ADDRESS].since_us:
                    return f"L2: n{holder} has the address and has not announced it"
            if client.cached not in there:
                return f"L2: client {client.id - 99} sends to n{client.cached}, but n{there[0]} has the address"
            if client.silent_us is not None:
                return f"L2: client {client.id - 99} is not answered"
        for here in self.plan.core:
            kernel = world.machines[here].kernel
            if missing := sorted(kernel.routes_after_boot().keys() - kernel.routes.keys()):
                return f"L2: n{here} has lost its own route to {missing[0]}"
            if world.machines[here].unanswered:
                return f"L4: n{here} has not answered {world.machines[here].unanswered} commands"
        life = world.checks.lives[self.plan.core[0]]
        members = () if life.view is None else life.view.members
        coordinators = [n for n in members if (node := world.machines[n].node) is not None and node.controller.is_coordinator]
        return "" if coordinators else "L4: nobody coordinates"

    def _comes_to_rest(self) -> None:
        """L5: check that the coordinator stops planning. One that plans in a loop is idle between two plans, too."""
        world = self.world
        deadline_us = world.now_us + RESTING_US
        while world.now_us < deadline_us:
            before = self._plans_of_idle_coordinators()
            world.run(REST_US if before else REPAIR_US)
            if before and before == self._plans_of_idle_coordinators():
                return
        raise InvariantViolated(f"L5: the coordinator has not come to rest in {RESTING_US // US_PER_S} s without a fault")

    def _plans_of_idle_coordinators(self) -> dict[str, int]:
        """Return the number of each idle coordinator's last plan.

        If each monitor writes a new score, only plans with actions count.
        """
        controllers = [machine.node.controller for machine in self.world.machines.values() if machine.node is not None]
        coordinators = [controller._role._coordinator for controller in controllers if controller.is_coordinator]
        has_scores = self.plan.settings.has_changing_scores
        return {each.uuid: each._number if has_scores else each._request_number for each in coordinators if each.is_cluster_idle}

    def _is_a_service_down(self) -> bool:
        self._undo_commands_of_returned_hosts()
        recorder = self.world.recorder
        return any(recorder.now_s in claim.seen for claim in wanted_services(Facts(recorder.trace)) if inf in claim.applies.ends)

    def _ports_wrong(self) -> str:
        """Return why a node's cloud port does not allow the right addresses, or "" if all ports do."""
        neutron, world = self.world.neutron, self.world
        assert neutron is not None
        if why := self._not_served():
            return why
        if world.settings.cloud == "exclusive":
            holders = [node for node in world.hosts if ADDRESS in world.machines[node].kernel.held]
            holders = [node for node in holders if not self._is_left_in_maintenance(node)]
            wrong = [node for node in world.hosts if neutron.owns(node, ADDRESS) != (node in holders)]
            return f"cloud: n{wrong[0]}'s port and kernel differ about the address" if wrong else ""
        shut = [node for node in self.plan.core if not neutron.allows(node, ADDRESS)]
        return f"cloud: n{shut[0]}'s port does not let the address through" if shut else ""

    def _is_left_in_maintenance(self, node: NodeId) -> bool:
        """Return True if the host is cut off and has not learned that maintenance has ended, so that it keeps the address."""
        return f"isolate {node}" in self.plan.broken and self.world.machines[node].kernel.held[ADDRESS].ends_us is None

    def _with_cloud(self, neutron: FaultyNeutron) -> None:
        """Check that no fault of the cloud's API stops or moves an address that is up.

        Plans with permanent faults are skipped, because those faults may move the address.
        """
        world = self.world
        if self.plan.broken:
            return
        chance = SeededRandom(world.seed, "clouded")
        takeovers, holders = world.invariants.counts.takeovers, list(world.invariants.counts.holders)
        for _ in range(2):
            neutron.api_fault = chance.choice([api_fault for api_fault in ApiFault if api_fault is not ApiFault.WORKS])
            neutron.foreign_write(chance.choice(self.plan.core))
            world.run(CLOUDED_US)
            if (world.invariants.counts.takeovers, world.invariants.counts.holders) != (takeovers, holders):
                raise InvariantViolated(f"the cloud's API {neutron.api_fault}, and the address goes from {holders}")
        neutron.api_fault = ApiFault.WORKS
        self._until(ALLOWED_US, self._ports_wrong)

    def _constant(self) -> None:
        """L3: check that the core's nodes install few views during a minute under a permanent partial fault."""
        views_of = self.world.checks.views_of
        before = dict(views_of)
        self.world.run(CONSTANT_US)
        for node in self.plan.core:
            views = views_of[node] - before[node]
            if views > VIEWS_PER_MINUTE:
                raise InvariantViolated(f"L3: n{node} installed {views} views in a minute under a constant fault")

    def _crashed_engines(self) -> None:
        """L8: check that nothing moves, starts or is fenced when an engine crashes and restarts.

        The crash hits the address's holder and one random node.
        """
        world, chance = self.world, SeededRandom(self.world.seed, "crashed engines")
        if SERVICE in world.settings.resources and self._no_service():  # It has crashed, and no monitor has noticed yet.
            self._until(SERVED_US, self._no_service)
        self._until_cluster_rests()
        for node in dict.fromkeys((*world.invariants.counts.holders, chance.choice(self.plan.core))):
            before = self._what_runs()
            after_ms = chance.between(*BACK_MS)
            self.commands.do(f"restart-engine {node} {after_ms}")
            world.run(AFTERMATH_US)
            if (now := self._what_runs()) != before:
                raise InvariantViolated(f"L8: n{node}'s engine was away for {after_ms} ms: {before} before, {now} after")
        self._until(CALM_US, self._not_served)

    def _no_service(self) -> str:
        runs = any(machine.agents.running.get(SERVICE) for machine in self.world.machines.values())
        return "" if runs else f"L2: {SERVICE} runs nowhere"

    def _undisturbed(self) -> None:
        """Check L9 to L14, each in a fraction of the seeds."""
        chance = SeededRandom(self.world.seed, "undisturbed")
        judge = UndisturbedHolder(self.world, self.commands, self.plan.core)
        if chance.happens(RETURN_SEEDS):
            judge.choose_host_returns()
            self._switch_on_fenced_hosts()
        if chance.happens(STRANGER_SEEDS) and self.plan.settings.has("vip"):
            judge.stranger_leaves()
            self._until(CALM_US, self._not_served)
        if chance.happens(STOOD_SEEDS):
            judge.choose_holder_returns()
            self._switch_on_fenced_hosts()
        if chance.happens(UPGRADE_SEEDS):
            self._until_agents_rest()
            judge.choose_host_is_upgraded()
        if SeededRandom(self.world.seed, "stalling").happens(STALLING_SEEDS):
            judge.hosts_stall()
        if SeededRandom(self.world.seed, "cut").happens(CUT_SEEDS):
            self._until_agents_rest()
            judge.choose_cut_heals()

    def _switch_on_fenced_hosts(self) -> None:
        """Do what the owner must do with stonith-action=off, so that the next check begins with the whole core."""
        off = [node for node in self.plan.core if not self.world.hosts[node].is_up]
        if off and "stonith-action" in self.world.settings.tuning:
            for node in off:
                self._repair(node)
            self._until(CALM_US, self._not_present)
            self._until_cluster_rests()

    def _what_runs(self) -> str:
        counts, fenced = self.world.invariants.counts, sum(self.world.switch.fenced.values())
        holders = " ".join(f"n{node}" for node in counts.holders)
        return f"address on {holders}, {counts.takeovers} takeovers, {counts.starts} starts, {fenced} fenced"

    def _stop(self) -> None:
        """L7: stop the core's nodes one after the other, and check that each stops in time."""
        world = self.world
        for node in self.plan.core:
            self.commands.do(f"stop {node}")
            begun_us = world.now_us
            while world.hosts[node].is_up or world.machines[node].node is not None:
                world.run(100 * US_PER_MS)
                if world.now_us > begun_us + STOPPED_US:
                    raise InvariantViolated(f"L7: n{node} does not stop")


def describe(broken: BaseException) -> str:
    """Return a one-line description of a failure. Add its place in the code unless it is a violated invariant."""
    trace = broken.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    where = "" if trace is None else f" ({trace.tb_frame.f_code.co_qualname}, line {trace.tb_lineno})"
    return f"{type(broken).__name__}: {broken}{'' if isinstance(broken, InvariantViolated) else where}"
