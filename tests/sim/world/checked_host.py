"""A simulated host whose steps are traced and checked, and which a fault can interrupt between any two effects."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import msgspec
from lxml import etree

from standfast.agents.check.health_checks import CheckResult, CheckTcpService
from standfast.agents.ip import ip_effects as ip
from standfast.agents.user_commands import COMMAND_VARIABLE
from standfast.base.effects import SetTimer
from standfast.base.operations import AgentExited, RunAgent, RunOwner
from standfast.base.report import Report
from standfast.clouds.route_reconciler import CallProvider
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import ClientEvent
from standfast.openstack.openstack_effects import CallCloudApi, ReadCloudIdentity
from standfast.processes.keeper import KeeperEffect, KeeperInput
from standfast.scheduler.plan import cluster_status_from_cib, schedule
from standfast.scheduler.plan_result import Plan
from standfast.sim.cluster.simulated_host import NetworkChange, SimulatedHost, SimulatedKeeper, SimulatedProcess
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.cluster.simulated_processes import SimulatedScheduler
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import EngineHost
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.faulty_agents import FaultyAgents
from tests.sim.world.idle_coordinator import IdleCoordinator

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

CHECK_EVERY = 4
PLANS_MAX = 512
COMMAND_US = 10_000
"""How long a health check or a notify script takes."""


class PlanCheck:
    """Counts and caches the comparisons of incremental plans with plans computed from scratch.

    Every precomputed plan is compared, and one in `every` of the others. Nodes with the same CIB share the cached result.
    """

    def __init__(self, every: int) -> None:
        self.every = every
        self.after_every_change = False
        self.planned = self.foreseen = 0
        self._plans: dict[tuple[bytes, int], Plan] = {}

    def scratch(self, xml: bytes, wall_s: int) -> Plan:
        key = (xml, wall_s)
        plan = self._plans.get(key)
        if plan is None:
            if len(self._plans) >= PLANS_MAX:
                self._plans.clear()
            plan = self._plans[key] = schedule(etree.fromstring(xml), wall_s)
        return plan


class CheckedScheduler(SimulatedScheduler):
    """A scheduler that checks that the plan of an incrementally updated CIB equals the plan of the same CIB parsed afresh."""

    def __init__(self, plans: PlanCheck) -> None:
        super().__init__()
        self._check = plans

    def handle_request(self, news: fx.SchedulerRequest, wall_s: int) -> fx.PlanMade | None:
        self._check.planned += isinstance(news, fx.AskPlan)
        made = super().handle_request(news, wall_s)
        if isinstance(news, fx.Follow) and self._check.after_every_change:
            self._plan(fx.AskPlan(0, wall_s, keep=True))
            self.cib_replica.check()
        return made

    def _answer_plan_request(self, question: fx.AskPlan) -> fx.PlanMade:
        number, wall_s, xml = question.number, question.wall_s, question.xml
        if question.only_situation:
            found = (
                self.cib_replica.observed_status(wall_s)
                if xml is None
                else cluster_status_from_cib(etree.fromstring(xml), wall_s)
            )
            assert found is not None
            return fx.PlanMade(number, None, only_situation=True, situation=msgspec.json.encode(found))
        return super()._answer_plan_request(question) if xml is None else fx.PlanMade(number, self._check.scratch(xml, wall_s))

    def _plan(self, question: fx.AskPlan) -> Plan | None:
        check, follower = self._check, self.cib_replica
        ready = follower.ready
        plan = super()._plan(question)
        was_foreseen = follower.ready > ready
        check.foreseen += was_foreseen
        if plan is not None and (was_foreseen or check.after_every_change or (check.planned - 1) % check.every == 0):
            scratch = check.scratch(follower.xml(), question.wall_s)
            if plan != (scratch.without_explanations() if question.keep else scratch):
                raise InvariantViolated(f"the plan for {follower.version} is not the plan from scratch")
        return plan


class CheckedKeeper(SimulatedKeeper):
    def __init__(self, machine: CheckedHost) -> None:
        super().__init__(machine)
        self._machine, self._steps = machine, 0
        self._adopted_by: object | None = None
        """The keeper that has adopted the address after an administrator added it, until that keeper removes it."""

    def start(self) -> None:
        if self._machine.is_witness:
            return
        super().start()
        self._machine.world.recorder.observe()

    def _decide(self, event: KeeperInput | NetworkChange) -> tuple[KeeperEffect, ...]:
        effects = super()._decide(event)
        self._machine.world.traced(self.id, event, effects)
        return effects

    def _step(self, event: KeeperInput | NetworkChange) -> None:
        super()._step(event)
        self._steps += 1
        if self.keeper is not None and self._steps % CHECK_EVERY == 0 and not self.is_paused:
            self.keeper.check(self.host.to_host_time_us(self.world.now_us))

    def _perform_next_effect(self) -> None:
        if not self._machine.is_interrupted():
            super()._perform_next_effect()

    def _perform_one(self, effect: KeeperEffect) -> None:
        world = self._machine.world
        is_put = isinstance(effect, ip.PutAddress) and effect.ip == ADDRESS
        if is_put:
            self._check_cloud_allows_put()
        elif isinstance(effect, ip.DropAddress) and effect.ip == ADDRESS:
            self._adopted_by = None
        super()._perform_one(effect)
        if is_put:
            world.invariants.by_hand.pop(self.id, None)

    def _check_cloud_allows_put(self) -> None:
        """Check that the cloud was ready if the keeper is about to take the address.

        An address that an administrator added never waited for the cloud. Restoring it after a deletion is not taking it.
        """
        world = self._machine.world
        if world.neutron is None:
            return
        if ADDRESS in self.kernel.held:
            if self.id in world.invariants.by_hand:
                self._adopted_by = self.keeper
        elif self._adopted_by is not self.keeper:
            world.neutron.put(self._machine)


class CheckedHost(SimulatedHost):
    """A simulated host that reports its steps to the invariant checks.

    `interruption` is (n, fault): the fault happens after n more effects of the manager or the address keeper. `is_promise`
    says whether the answer being sent guarantees that its change will last.
    """

    world: CheckedCluster
    agents: FaultyAgents

    def __init__(self, world: CheckedCluster, host: EngineHost) -> None:
        super().__init__(world, host)
        self.keeper = CheckedKeeper(self)
        chance = SeededRandom(world.seed, f"agents {host.id}")
        self.agents = FaultyAgents(chance, world, host.id, self._on_agent_exited, self.processor)
        self.agents.crashed = self._on_service_crashed
        self.interruption: tuple[int, Callable[[], None]] | None = None
        self.writes_until_kill = 0
        """The daemon that makes this many more writes to the host's disk is killed right afterwards. 0 means never."""
        self.idle = IdleCoordinator(self)
        self.is_promise = False
        self._promises: dict[int, bool] = {}
        self._unread = self._steps = 0

    @property
    def is_witness(self) -> bool:
        return self.id not in self.world.members

    def passes_check(self, command: str = "") -> bool:
        """Return True if a health check succeeds here. It asks for the carrier, the BGP session or the service."""
        world = self.world
        if "LOWER_UP" in command:
            return self.kernel.carrier
        if self.id in world.sick_hosts:
            return False
        if "birdc" in command:
            return world.has_uplink(self.id)
        return bool(self.agents.running) or not (world.settings.has("app") or world.settings.has("clone"))

    @property
    def is_behind(self) -> bool:
        """Whether the manager has unread messages from its engine."""
        return self._unread > 0

    @property
    def is_storing(self) -> bool:
        """Whether the manager has changes that are not in its journal yet, and so have not been reported to anyone.

        That includes a manager that was paused after it had decided on a write, and before it could start the write.
        """
        return self._storing > 0 or any(isinstance(effect, fx.WriteJournalData) for effect in self._effects)

    @property
    def unanswered(self) -> int:
        """The number of commands on this host that still wait for an answer."""
        return len(self._reply_callbacks)

    def share_processor(self, per_mille: int) -> None:
        """Limit the host's manager and agents to this share of a CPU."""
        self.processor.per_mille = per_mille

    def is_interrupted(self) -> bool:
        """Count one effect of the manager or address keeper. If the pending interruption is due, run it and return True."""
        if self.interruption is None:
            return False
        left, interrupt = self.interruption
        self.interruption = (left - 1, interrupt) if left else None
        if not left:
            interrupt()
        return not left

    def is_last_write(self) -> bool:
        """Count one write to disk, and return True if its daemon is to be killed now."""
        is_last = self.writes_until_kill == 1
        self.writes_until_kill = max(0, self.writes_until_kill - 1)
        return is_last

    def _on_journal_write_done(self) -> None:
        is_written = self.is_running and self.disk.pending_writes and self.disk.is_working and not self.is_frozen
        if is_written and self.is_last_write():
            self.disk.complete_write()
            self.world.kill_manager(self.id)
        else:
            super()._on_journal_write_done()

    def has_run(self, for_us: int, process: SimulatedProcess[Any, Any] | None = None) -> bool:
        """Return True if `process` (by default the manager) has run without a pause for the last `for_us`, however slowly."""
        process = process or self
        since_us = max(process.began_us, process.slept_us, self.thawed_us)
        return process.is_running and not process.is_paused and self.world.now_us - since_us >= for_us

    def start(self) -> None:
        if self.is_witness:
            return
        life = self.life
        super().start()
        if self.life != life:
            (self.world.invariants.began if self.is_running else self.world.invariants.refused)(self)
            self.world.recorder.observe()

    def ask(self, asker: Callable[[dict[str, Any]], None], verb: str, arguments: dict[str, Any]) -> None:
        super().ask(self.world.recorder.on_request(self.id, verb, arguments, asker), verb, arguments)

    def on_engine_event(self, event: ClientEvent) -> None:
        self._unread += 1
        super().on_engine_event(event)

    def tell(self, report: Report) -> None:
        self.world.say(self.id, f"{report.severity}: {report.as_one_line()}")

    def _new_scheduler(self) -> SimulatedScheduler:
        return CheckedScheduler(self.world.plans)

    def _on_process_ended(self) -> None:
        super()._on_process_ended()
        self._unread, self.interruption = 0, None
        self.world.invariants.ended(self)

    def _decide(self, event: fx.NodeInput) -> tuple[fx.NodeEffect, ...]:
        invariants = self.world.invariants
        if isinstance(event, fx.EngineEvent):
            self._unread -= 1
            invariants.heard(self, event.event)
        effects = super()._decide(event)
        for effect in effects:
            if isinstance(effect, SetTimer):
                invariants.armed(self, effect, self.host.to_host_time_us(self.world.now_us))
            elif isinstance(effect, fx.SaveDroppedCib):
                invariants.on_cib_dropped(self, effect.data)
        self.world.traced(self.id, event, effects)
        return effects

    def _step(self, event: fx.NodeInput) -> None:
        super()._step(event)
        self._steps += 1
        if self.node is not None and self._steps % CHECK_EVERY == 0 and not self.is_paused:
            self.node.check()
        self.world.invariants.stepped(self)
        self.idle.on_step()

    def _perform_next_effect(self) -> None:
        if not self.is_interrupted():
            super()._perform_next_effect()

    def _perform_one(self, effect: fx.NodeEffect) -> None:
        match effect:
            case fx.ReplyToClient(connection, message):
                self._promises[connection] = self.world.invariants.promises(self, message)
            case fx.AskPlan(keep=True):
                self.idle.planned_s = effect.wall_s
            case fx.ExitManager(exit_code, _):
                self.world.invariants.stopped(self, exit_code)
            case CallCloudApi() | ReadCloudIdentity():
                assert self.world.neutron is not None, "no cloud is configured here"
                self.world.neutron.perform(self, effect)
            case CallProvider():
                self.world.provider.perform(self, effect)
            case CheckTcpService(run):
                is_good = self.passes_check()
                self.deliver_soon(CheckResult(run, is_good, "" if is_good else "no answer"), COMMAND_US)
                return
            case RunAgent(run) if run.owner in (RunOwner.HEALTH_CHECKS, RunOwner.NOTIFY):
                is_check = run.owner is RunOwner.HEALTH_CHECKS
                has_failed = is_check and not self.passes_check(dict(effect.environment)[COMMAND_VARIABLE])
                self.deliver_soon(AgentExited(run, int(has_failed), b"", b""), COMMAND_US)
                return
        super()._perform_one(effect)

    def _send_message(self, effect: fx.ToEngine | fx.ReplyToClient) -> None:
        if isinstance(effect, fx.ReplyToClient):
            self.is_promise = self._promises.pop(effect.connection, False)
        super()._send_message(effect)
