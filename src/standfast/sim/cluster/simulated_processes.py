"""Simulates resource agents and the scheduler process, and models the manager's CPU time.

The costs were measured on the real manager (CPython 3.11, AMD EPYC) while 100 Dummy resources were configured at once on two
hosts in network namespaces. A CIB change took 0.6 to 0.75 ms, an agent's exit 0.5 ms, and a plan at most 27 ms. Starting an
agent blocked the manager for 3 ms (median).
"""

from __future__ import annotations

from collections.abc import Callable

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentExited, KillAgent, RunAgent, RunId
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import BroadcastDelivered
from standfast.executor.executor_effects import InheritedOperation, WatchInheritedProcess
from standfast.executor.started_resources import METADATA_ACTION
from standfast.scheduler.incremental_planner import PREPARED_MAX, IncrementalPlanner
from standfast.scheduler.plan import schedule
from standfast.scheduler.plan_result import Plan

FULL_CPU_PER_MILLE = 1000
"""The CPU share, in per mille, of a process that has a whole CPU to itself."""

CIB_CHANGE_CPU_TIME_US = 650
"""The CPU time for a message from another manager, which almost always changes the CIB."""

EVENT_US: dict[type, int] = {AgentExited: 500, fx.PlanMade: 4_000, fx.ClientRequested: 900, TimerFired: 200}
EFFECT_US: dict[type, int] = {RunAgent: 3_000}
DEFAULT_EVENT_CPU_TIME_US = 100
"""The simulated CPU time for handling an event whose type has no specific cost."""

NEGLIGIBLE_BACKLOG_US = 1_000
"""The amount of pending CPU work up to which a simulated process still handles its next event at once.

A shorter delay would have no visible effect.
"""


def manager_cpu_cost_us(event: fx.NodeInput, effects: tuple[fx.NodeEffect, ...]) -> int:
    """Return the CPU time that a manager spends on one event and its effects."""
    if type(event) is fx.EngineEvent:
        work_us = CIB_CHANGE_CPU_TIME_US if type(event.event) is BroadcastDelivered else DEFAULT_EVENT_CPU_TIME_US
    else:
        work_us = EVENT_US.get(type(event), DEFAULT_EVENT_CPU_TIME_US)
    for effect in effects:
        work_us += EFFECT_US.get(type(effect), 0)
    return work_us


@dataclass(slots=True)
class SimulatedCpuBacklog:
    """Models how fast a simulated process gets through its CPU work.

    `per_mille` is the process's share of one CPU. `free_us` is the simulation time at which its pending work is done.
    """

    per_mille: int = FULL_CPU_PER_MILLE
    free_us: int = 0

    def duration_of_work_us(self, work_us: int) -> int:
        return work_us * FULL_CPU_PER_MILLE // self.per_mille

    def add_cpu_work(self, now_us: int, work_us: int) -> None:
        """Add `work_us` of CPU time to the process's backlog."""
        self.free_us = max(self.free_us, now_us) + self.duration_of_work_us(work_us)

    def delay_until_cpu_is_free_us(self, now_us: int) -> int:
        """Return how long the process's next event must wait for the CPU, or 0 if it can be handled immediately."""
        behind_us = self.free_us - now_us
        return behind_us if behind_us > NEGLIGIBLE_BACKLOG_US else 0


NOT_RUNNING, PROMOTED = 7, 8  # OCF_NOT_RUNNING, OCF_RUNNING_MASTER
STATE_CHANGING_ACTIONS = ("start", "stop", "promote", "demote")
SIMULATED_FENCE_AGENT = "fence_simulated"
SIMULATED_FENCE_AGENT_METADATA = (
    b'<resource-agent><parameters><parameter name="plug"/></parameters>'
    b'<actions><action name="off"/><action name="reboot"/><action name="monitor"/></actions></resource-agent>'
)


@dataclass(slots=True)
class AgentProcess:
    """A simulated resource agent process that has not exited yet.

    `life` is the manager process that awaits the agent, and `run` is that manager's id for it. Both change when a later manager
    inherits the agent. `record` is what that manager finds, or None if the process is not a resource operation.
    """

    run: RunId
    life: int
    resource: str
    action: str
    record: InheritedOperation | None = None


class SimulatedAgents:
    """Simulates one host's services and resource agents. A start, stop, promotion or demotion takes `agent_ms`.

    The callback `exited` receives each agent's result, with a number that identifies the manager process that started the
    agent. `failing` holds the (service, action) pairs that fail.

    If `power_off_node` is set, a fence agent calls it after `fencing_ms` with the target's name. It returns True on success.
    """

    def __init__(self, at: Callable[[int, Callable[[], None]], None], exited: Callable[[int, AgentExited], None]) -> None:
        self._at, self._exited = at, exited
        self.agent_ms = 1000
        self.running: dict[str, bool] = {}
        self.promoted: dict[str, bool] = {}
        self.processes: dict[tuple[int, RunId], AgentProcess] = {}
        self.failing: set[tuple[str, str]] = set()
        self.changed: Callable[[], None] = lambda: None
        self.crashed: Callable[[str], None] = lambda _resource: None
        self.fencing_ms = 0
        self.power_off_node: Callable[[str], bool] | None = None
        self._last_pid = 0

    def run(self, life: int, effect: RunAgent) -> None:
        if self.power_off_node is not None and effect.argv[0].endswith(SIMULATED_FENCE_AGENT):
            self._run_fence_agent(life, effect, self.power_off_node)
            return
        resource = dict(effect.environment).get("OCF_RESOURCE_INSTANCE", "")
        self._last_pid += 1
        action = effect.argv[-1]
        record = InheritedOperation(effect.resource, self._last_pid, effect.deadline_us, action) if effect.resource else None
        self.begin_agent_action(AgentProcess(effect.run, life, resource, action, record))

    def running_operations(self) -> tuple[InheritedOperation, ...]:
        """Return the resource operations that a manager inherits if it starts now."""
        return tuple(process.record for process in self.processes.values() if process.record is not None)

    def watch_inherited_process(self, life: int, effect: WatchInheritedProcess) -> None:
        """Hand a running agent over to a restarted manager, which is notified when the agent exits.

        `life` is the incarnation number of that manager. If the agent has already exited, the manager is notified at once.
        """
        for process in self.processes.values():
            if process.record is not None and process.record.pid == effect.pid:
                del self.processes[process.life, process.run]
                process.life, process.run = life, effect.run
                self.processes[life, effect.run] = process
                return
        self._at(0, lambda: self._exited(life, AgentExited(effect.run, 0, b"", b"")))

    def _run_fence_agent(self, incarnation: int, effect: RunAgent, power_off_node: Callable[[str], bool]) -> None:
        given = dict(line.split("=", 1) for line in effect.stdin.decode().splitlines() if "=" in line)
        action = given.get("action", "")
        is_fencing = action in ("off", "reboot")
        self.processes[incarnation, effect.run] = AgentProcess(effect.run, incarnation, SIMULATED_FENCE_AGENT, action)

        def finish() -> None:
            # The fence agent's process no longer exists if its own host was powered off in the meantime.
            if (incarnation, effect.run) in self.processes:
                is_done = not is_fencing or power_off_node(given["plug"])
                self._exit(
                    incarnation, effect.run, int(not is_done), SIMULATED_FENCE_AGENT_METADATA if action == "metadata" else b""
                )

        self._at((self.fencing_ms if is_fencing else 10) * US_PER_MS, finish)

    def begin_agent_action(self, process: AgentProcess) -> None:
        self.processes[process.life, process.run] = process
        takes_ms = self.agent_ms if process.action in STATE_CHANGING_ACTIONS else min(10, self.agent_ms)
        self._at(takes_ms * US_PER_MS, lambda: self._finish_agent_action(process))

    def end(self, incarnation: int, effect: KillAgent) -> None:
        """Terminate an agent with SIGTERM, or with SIGKILL if `effect.force` is set."""
        if (incarnation, effect.run) in self.processes:
            self._at(1_000, lambda: self._exit(incarnation, effect.run, -9 if effect.force else -15, b""))

    def crash(self, resource: str) -> None:
        """Simulate a crash of the service, so that its next monitor finds it stopped."""
        self.running.pop(resource, None)
        self.promoted.pop(resource, None)
        self.changed()
        self.crashed(resource)

    def power_off(self) -> None:
        self.running.clear()
        self.promoted.clear()
        self.processes.clear()
        self.changed()

    def _finish_agent_action(self, process: AgentProcess) -> None:
        if (process.life, process.run) in self.processes:
            self._exit(process.life, process.run, *self._apply_agent_action(process))

    def _apply_agent_action(self, process: AgentProcess) -> tuple[int, bytes]:
        """Apply an agent's action to the service's state, and return its exit code and output."""
        resource, output = process.resource, b"<resource-agent/>" if process.action == METADATA_ACTION else b""
        if (resource.partition(":")[0], process.action) in self.failing:
            return 1, output
        match process.action:
            case "monitor" | "status":
                return NOT_RUNNING if resource not in self.running else PROMOTED if resource in self.promoted else 0, output
            case "start":
                self.running[resource] = True
            case "promote":
                self.promoted[resource] = True
            case "demote":
                self.promoted.pop(resource, None)
            case "stop":
                self.running.pop(resource, None)
                self.promoted.pop(resource, None)
        if process.action in STATE_CHANGING_ACTIONS:
            self.changed()
        return 0, output

    def _exit(self, incarnation: int, run_id: RunId, rc: int, output: bytes) -> None:
        if self.processes.pop((incarnation, run_id), None) is not None:
            self._exited(incarnation, AgentExited(run_id, rc, output, output))


class SimulatedScheduler:
    """Simulates a node's scheduler process, which computes the resource actions (the plan) for a CIB.

    The real process applies each CIB change at once, and computes plans in advance for changes that it is told to expect. This
    class postpones that work until a plan is requested. The results are the same, but the simulation is much faster: most
    nodes never need a plan, and few expected changes occur.

    Invariant: at most PREPARED_MAX expected changes are queued.
    """

    def __init__(self) -> None:
        self._follower = IncrementalPlanner()
        self._changes: list[fx.Follow] = []
        self._expected_changes: dict[bytes, tuple[IncrementalPlanner, int]] = {}

    @property
    def cib_replica(self) -> IncrementalPlanner:
        """Apply all queued CIB changes, and return the planner that holds the scheduler's copy of the CIB."""
        changes, self._changes = self._changes, []
        for news in changes:
            self._follower.apply_committed_change(news.before, news.after, news.change)
        return self._follower

    def handle_request(self, request: fx.SchedulerRequest, wall_s: int) -> fx.PlanMade | None:
        """Handle a message from the manager. Return the plan if one was requested, and otherwise None."""
        match request:
            case fx.Document(xml):
                self._changes.clear()
                self._follower.load_cib(xml)
            case fx.Follow():
                self._changes.append(request)
            case fx.PreparePlans(changes):
                self._queue_expected_changes(changes, wall_s)
            case fx.AskPlan():
                return self._answer_plan_request(request)
        return None

    def _queue_expected_changes(self, changes: tuple[bytes, ...], wall_s: int) -> None:
        xml = self.cib_replica.xml()
        for change in changes:
            twin = IncrementalPlanner()
            twin.load_cib(xml)
            if twin.apply_predicted_change(change):
                key = twin.key()
                self._expected_changes.pop(key, None)
                self._expected_changes[key] = (twin, wall_s)
        while len(self._expected_changes) > PREPARED_MAX:
            del self._expected_changes[next(iter(self._expected_changes))]

    def _answer_plan_request(self, request: fx.AskPlan) -> fx.PlanMade:
        assert not request.only_situation, "nobody asks for the status of a simulated cluster"
        if request.after_change:
            twin = IncrementalPlanner()
            twin.load_cib(self.cib_replica.xml())
            prepared = twin.precompute_plan_after_change(request.after_change, request.wall_s)
            return fx.PlanMade(request.number, None, address_starts=() if prepared is None else prepared.address_starts)
        if request.xml is not None:
            return fx.PlanMade(request.number, schedule(etree.fromstring(request.xml), request.wall_s))
        if request.came_with is not None:
            first = self.cib_replica.plan_stop_of_duplicate_resources(
                request.wall_s, 0, request.came_with, request.clock_offsets_s or {}, request.cut_off_nodes
            )
            if first is not None:
                return fx.PlanMade(request.number, first)
        plan = self._plan(request)
        return fx.PlanMade(request.number, plan, lost=plan is None)

    def _plan(self, request: fx.AskPlan) -> Plan | None:
        """Return the plan for the current CIB, or None if no CIB is loaded."""
        follower = self.cib_replica
        if self._expected_changes and follower.version is not None:
            twin, supposed_s = self._expected_changes.pop(follower.key(), (None, 0))
            if twin is not None:
                follower.cache_plan(twin.precompute_plan(supposed_s))
        made = follower.plan(request.wall_s, tells=not request.keep)
        return None if made is None else made.plan
