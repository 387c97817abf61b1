"""What runs on a simulated host: agents, the scheduler, their share of the processor, and the power switch.

How much of a processor a simulated process gets, and what its work costs: events wait while it is busy. And when a whole host
gets none, because its hypervisor has promised more processors than there are.

Owns: the cost of each kind of work, the time until a process is free again, when hosts stall and for how long. Does not own: the
queue (simulated_host.py), who gets how much (fault_commands.py).

The costs are processor time of the real manager (CPython 3.11, AMD EPYC), around `Node.step` and around each effect, while 100
Dummy resources were configured at once on two hosts in namespaces: 0.6 to 0.75 ms for a change of the CIB, 0.5 ms for an agent's
end, 27 ms at the most for a plan. Starting an agent took 3 ms (median) until its program ran, and the manager waits for that.

Virtual services and the agents that start, stop and watch them, with the errors that agents make.

Owns: whether a service runs on a host, and the processes of its agents. Does not own: timeouts, order, records (executor/).

The power switch that fence agents use, from any node: it works, is down, is slow, hangs, or reports a false result.

Or it is the switch between the hosts and the disk that all of them can write: then it takes a host's access, and not its power.

Owns: what the device does to hosts, and what it reports. Does not own: who is fenced and when (fencing/, controller/).
The device is reached over separate links: a node that is cut off from the others may fence them.

The scheduler's process of one node, simulated lazily: it works only when a plan is asked for.

Owns: when the follower gets the changes, and when a plan that was to be made ahead is made. Does not own: what is planned.

A change is applied, and a supposition planned, when a plan that depends on it is asked for. The answer is the same, because
neither depends on when it is done: most nodes are never asked, and of thirty suppositions one comes true.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum

from standfast.base.dataclass import dataclass
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.operations import AgentExited, EndAgent, RunAgent
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import Delivered
from standfast.executor.started_resources import QUESTION
from standfast.scheduler.cib_follower import PREPARED_MAX, Follower, Made
from standfast.sim.seeded_random import SeededRandom

WHOLE = 1000
"""Per mille: a processor of its own."""

CHANGE_US = 650
"""A message of another manager: nearly all of them change the CIB."""

EVENT_US: dict[type, int] = {AgentExited: 500, fx.PlanMade: 4_000, fx.Asked: 900, TimerFired: 200}
EFFECT_US: dict[type, int] = {RunAgent: 3_000}
OTHER_US = 100
"""An event of the engine that is no message."""

BEHIND_US = 1_000
"""A process that is behind by less takes its next event at once: that makes no difference outside."""


STALL_MS = (100, 400)
"""How long a virtual machine stood still at a time while PostgreSQL started on two of them, which shared two cores."""


def next_stall(chance: SeededRandom, every_ms: int) -> tuple[int, int]:
    """(in how many milliseconds a host stalls next, for how many): each host on its own, one in `every_ms` on average."""
    return 1 + chance.below(2 * every_ms), chance.between(*STALL_MS)


def cost_us(event: fx.NodeInput, effects: tuple[fx.NodeEffect, ...]) -> int:
    """What one event and its effects cost a manager that has a processor of its own."""
    if type(event) is fx.EngineSaid:
        work_us = CHANGE_US if type(event.event) is Delivered else OTHER_US
    else:
        work_us = EVENT_US.get(type(event), OTHER_US)
    for effect in effects:
        work_us += EFFECT_US.get(type(effect), 0)
    return work_us


@dataclass(slots=True)
class ProcessorShare:
    """One process's. `per_mille` is what it gets of a processor; until `free_us` (of the world) it is busy."""

    per_mille: int = WHOLE
    free_us: int = 0

    @property
    def is_short(self) -> bool:
        """Whether it would need more than it gets, or is behind with its work."""
        return self.per_mille < WHOLE

    def lasting_us(self, work_us: int) -> int:
        """How long so much work takes."""
        return work_us * WHOLE // self.per_mille

    def work(self, now_us: int, work_us: int) -> None:
        """Add so much work, after what it is doing already."""
        self.free_us = max(self.free_us, now_us) + self.lasting_us(work_us)

    def waiting_us(self, now_us: int) -> int:
        """How long its next event has to wait; 0 when it takes that at once."""
        behind_us = self.free_us - now_us
        return behind_us if behind_us > BEHIND_US else 0


# ---- simulated agents ------------------------------------------------------------------------------------------------


DATABASE = "db"
PROMOTED = 8
"""OCF_RUNNING_MASTER: the exit code of a promoted instance's monitor."""

GARBAGE = b"\xff\xfe not text \x00" * 2000


@dataclass(slots=True)
class AgentBehaviour:
    """How the agent of one service behaves on one host. `fails` operations fail next; `hangs` names actions that never end;
    `lies` names those with a false result; `stubborn` ignores TERM."""

    fails: int = 0
    hangs: str = ""
    lies: str = ""
    stubborn: bool = False
    slow_ms: int = 0
    garbage: bool = False


@dataclass(slots=True)
class AgentProcess:
    """A running agent."""

    run: int
    life: int
    resource: str
    action: str


class SimulatedAgents:
    """One host's. `exited` is called with a process's result; `overlap` when two run for one service at once."""

    def __init__(self, chance: SeededRandom, at: Callable[[int, Callable[[], None]], None]) -> None:
        self._chance, self._at = chance, at
        self.running: dict[str, bool] = {}
        self.stops: dict[str, int] = {}
        self.starts: dict[str, int] = {}
        self.behaviours: dict[str, AgentBehaviour] = {}
        self.processes: dict[tuple[int, int], AgentProcess] = {}
        self.begun_us: dict[str, int] = {}
        self.exited: Callable[[int, AgentExited], None] = lambda _life, _event: None
        self.overlap: Callable[[AgentProcess, AgentProcess], None] = lambda _one, _other: None
        self.started: Callable[[str], None] = lambda _resource: None
        self.promoted: dict[str, bool] = {}
        self.scored: Callable[[str], None] = lambda _resource: None
        """A database's agent writes how fit its host is to be promoted, as PostgreSQL's and MariaDB's do in each monitor."""
        self.fences: Callable[[str], None] = lambda _host: None
        self.switch: PowerSwitch | None = None
        self.processor = ProcessorShare()
        self.count = 0

    def run(self, life: int, effect: RunAgent, now_us: int = 0) -> None:
        """An agent begins; it ends after some milliseconds, or never. `begun_us` is when a service's last one did."""
        if effect.argv[0].endswith(AGENT):
            self._speak_to_switch(life, effect)
            return
        resource = next((value for name, value in effect.environment if name == "OCF_RESOURCE_INSTANCE"), "")
        process = AgentProcess(effect.run, life, resource, effect.argv[-1])
        for other in self.processes.values():
            if other.resource == resource and other.life == life:
                self.overlap(process, other)
        self.processes[life, effect.run] = process
        self.begun_us[resource] = now_us
        self.count += 1
        behaviour = self.behaviours.get(resource, AgentBehaviour())
        if process.action in behaviour.hangs.split(","):
            return
        took_us = self.processor.lasting_us(self._chance.between(2_000, 30_000)) + behaviour.slow_ms * US_PER_MS
        self._at(took_us, lambda: self._finish(life, effect.run))

    def _speak_to_switch(self, life: int, effect: RunAgent) -> None:
        assert self.switch is not None
        action, host = asked(effect)
        if action in ("off", "reboot"):
            self.fences(host)
        self.processes[life, effect.run] = AgentProcess(effect.run, life, AGENT, f"{effect.run}")
        self.switch.run(effect, lambda rc, output: self._exit(life, effect.run, rc, output))

    def end(self, life: int, effect: EndAgent) -> None:
        """TERM or KILL to the whole group."""
        process = self.processes.get((life, effect.run))
        if process is None or (not effect.force and self.behaviours.get(process.resource, AgentBehaviour()).stubborn):
            return
        self._at(1_000, lambda: self._exit(life, effect.run, -9 if effect.force else -15, b""))

    def is_at_work(self, life: int) -> bool:
        """Whether an agent runs that this manager process has started."""
        return any(of == life for of, _ in self.processes)

    def crash(self, resource: str) -> None:
        """The service fails by itself."""
        self.running.pop(resource, None)
        self.promoted.pop(resource, None)

    def power_off(self) -> None:
        """All services and agents end."""
        self.running.clear()
        self.promoted.clear()
        self.processes.clear()

    def _finish(self, life: int, run: int) -> None:
        process = self.processes.get((life, run))
        if process is None:
            return
        behaviour = self.behaviours.get(process.resource, AgentBehaviour())
        lie = process.action in behaviour.lies.split(",")
        rc = self._did(process, lie=lie)
        if process.resource == DATABASE and process.action != "stop":
            self.scored(process.resource)
        if behaviour.fails > 0 and process.action in ("start", "monitor"):
            behaviour.fails -= 1
            rc = 1
        self._exit(life, run, rc, GARBAGE if behaviour.garbage else b"<resource-agent/>" if process.action == QUESTION else b"")

    def _did(self, process: AgentProcess, *, lie: bool) -> int:
        here = self.running.get(process.resource, False)
        match process.action:
            case "promote":
                self.promoted[process.resource] = True
                return 0
            case "demote":
                self.promoted.pop(process.resource, None)
                return 0
            case "start":
                if not lie:
                    self.starts[process.resource] = self.starts.get(process.resource, 0) + (not here)
                    self.running[process.resource] = True
                    self.started(process.resource)
                return 0
            case "stop":
                if not lie:
                    self.stops[process.resource] = self.stops.get(process.resource, 0) + here
                    self.running.pop(process.resource, None)
                    self.promoted.pop(process.resource, None)
                return 0
            case "monitor" | "status":
                return (PROMOTED if self.promoted.get(process.resource) else 0) if here != lie else 7
            case _:
                return 0

    def _exit(self, life: int, run: int, rc: int, output: bytes) -> None:
        if self.processes.pop((life, run), None) is not None:
            self.exited(life, AgentExited(run, rc, output, output))


HANG_US_MAX = 60 * US_PER_S


# ---- power switch ----------------------------------------------------------------------------------------------------


AGENT = "fence_switch"
ON, OFF, FAILED = 0, 2, 1
METADATA = (
    f'<resource-agent name="{AGENT}"><parameters><parameter name="plug"/></parameters><actions><action name="on"/>'
    '<action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/><action name="metadata"/>'
    "</actions></resource-agent>"
).encode()


FABRIC_METADATA = METADATA.replace(b'name="on"', b'name="on" automatic="1"').replace(b'<action name="reboot"/>', b"")


class SwitchBehaviour(StrEnum):
    """What is wrong with the device."""

    WORKS = "works"
    DOWN = "down"  # it does nothing and reports that
    HANGS = "hangs"  # no answer
    SLOW = "slow"
    MUTE = "mute"  # it acts, and reports that it failed
    LIES = "lies"  # it reports that it acted, and did nothing


class PowerSwitch:
    """One for all hosts. `off` and `on` are what it can do to a host, `is_on` what it sees; `fenced` counts by host. Where it is
    about `disks`, `cut_off` are the hosts without access."""

    def __init__(
        self,
        chance: SeededRandom,
        at: Callable[[int, Callable[[], None]], None],
        off: Callable[[NodeId], None],
        on: Callable[[NodeId], None],
        is_on: Callable[[NodeId], bool],
    ) -> None:
        self._chance, self._at, self._off, self._on, self._is_on = chance, at, off, on, is_on
        self.behaviour = SwitchBehaviour.WORKS
        self.has_confirmed_falsely = False
        self.fenced: dict[NodeId, int] = {}
        self.disks = False
        self.cut_off: dict[NodeId, None] = {}
        self.gave_access: Callable[[NodeId], None] = lambda _node: None

    def run(self, effect: RunAgent, answer: Callable[[int, bytes], None]) -> None:
        """An agent's process calls it; `answer` is its exit code and what it prints."""
        action, name = asked(effect)
        if action == "metadata":
            self._at(5 * US_PER_MS, lambda: answer(0, FABRIC_METADATA if self.disks else METADATA))
            return
        if self.behaviour is SwitchBehaviour.HANGS:
            return
        took_us = self._chance.between(100, 600) * US_PER_MS
        if self.behaviour is SwitchBehaviour.SLOW:
            took_us = self._chance.between(2_000, 9_000) * US_PER_MS
        self._at(took_us, lambda: answer(self._do(action, name), b""))

    def _do(self, action: str, name: str) -> int:
        if self.behaviour is SwitchBehaviour.DOWN:
            return FAILED
        if action == "monitor":
            return ON

        node = NodeId(int(name.removeprefix("n")))
        if action == "status" and self.disks:
            return OFF if node in self.cut_off or self.behaviour is SwitchBehaviour.LIES else ON
        if action == "status":
            return ON if self._is_on(node) and self.behaviour is not SwitchBehaviour.LIES else OFF
        if self.behaviour is SwitchBehaviour.LIES:
            self.has_confirmed_falsely = True
            return 0
        if self.disks:
            self._set_access(node, is_given=action == "on")
            return FAILED if self.behaviour is SwitchBehaviour.MUTE else 0

        if action != "on":
            self.fenced[node] = self.fenced.get(node, 0) + 1
            self._off(node)

        if action != "off":
            self._at(self._chance.between(1_000, 4_000) * US_PER_MS, lambda: self._on(node))
        return FAILED if self.behaviour is SwitchBehaviour.MUTE else 0

    def _set_access(self, node: NodeId, *, is_given: bool) -> None:
        if is_given:
            self.cut_off.pop(node, None)
            self.gave_access(node)
        else:
            self.fenced[node] = self.fenced.get(node, 0) + 1
            self.cut_off[node] = None


def asked(effect: RunAgent) -> tuple[str, str]:
    """The action that an agent is to carry out, and on which host ("" for none)."""
    given = dict(line.split("=", 1) for line in effect.stdin.decode().splitlines() if "=" in line)
    return given.get("action", ""), given.get("plug") or given.get("nodename", "")


# ---- simulated scheduler ---------------------------------------------------------------------------------------------


class SimulatedScheduler:
    """See the module. Invariants (`check`): no more suppositions wait than the follower would keep plans for."""

    def __init__(self) -> None:
        self._follower = Follower()
        self._changes: list[fx.Follow] = []
        self._supposed: dict[bytes, tuple[Follower, int]] = {}

    @property
    def follower(self) -> Follower:
        """The document with every change so far."""
        changes, self._changes = self._changes, []
        for news in changes:
            self._follower.follow(news.before, news.after, news.change)
        return self._follower

    @property
    def ready(self) -> int:
        """How many plans were made ahead and then asked for."""
        return self._follower.ready

    def take(self, xml: bytes) -> None:
        """A whole document."""
        self._changes.clear()
        self._follower.take(xml)

    def follow(self, news: fx.Follow) -> None:
        """A change, for later."""
        self._changes.append(news)

    def suppose(self, changes: tuple[bytes, ...], wall_s: int) -> None:
        """Suppositions: changes that may come."""
        xml = self.follower.xml()
        for change in changes:
            twin = Follower()
            twin.take(xml)
            if twin.imagine(change):
                key = twin.key()
                self._supposed.pop(key, None)
                self._supposed[key] = (twin, wall_s)
        while len(self._supposed) > PREPARED_MAX:
            del self._supposed[next(iter(self._supposed))]

    def plan(self, wall_s: int, *, tells: bool) -> Made | None:
        """The plan for the document as it is now; None without one."""
        follower = self.follower
        if self._supposed and follower.version is not None:
            twin, supposed_s = self._supposed.pop(follower.key(), (None, 0))
            if twin is not None:
                follower.put_aside(twin.prepare(supposed_s))
        return follower.plan(wall_s, tells=tells)

    def check(self) -> None:
        """Assert the invariants (for tests: reads everything again)."""
        assert len(self._supposed) <= PREPARED_MAX
        self.follower.check()
