"""Agents with the errors that agents make, and the power switch that fence agents use.

The switch works, is down, is slow, hangs, or reports a false result. It may instead stand between the hosts and a shared disk:
then it takes a host's access, and not its power. It has links of its own: a node that is cut off from the others may fence them.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.sim.cluster.simulated_processes import NOT_RUNNING, PROMOTED, AgentProcess, SimulatedAgents, SimulatedCpuBacklog
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import SimulationWorld

DATABASE = "db"
STALL_MS = (100, 400)
"""How long a virtual machine stood still at a time while PostgreSQL started on two of them, which shared two cores."""


def next_stall(chance: SeededRandom, every_ms: int) -> tuple[int, int]:
    """(in how many milliseconds a host stalls next, for how many): each host on its own, one in `every_ms` on average."""
    return 1 + chance.below(2 * every_ms), chance.between(*STALL_MS)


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


class FaultyAgents(SimulatedAgents):
    """One host's. `overlap` is called when two run for one service at once; `begun_us` is when a service's last one began."""

    def __init__(
        self,
        chance: SeededRandom,
        world: SimulationWorld,
        exited: Callable[[int, AgentExited], None],
        processor: SimulatedCpuBacklog,
    ) -> None:
        super().__init__(world.at, exited)
        self._chance, self._world, self._processor = chance, world, processor
        self.stops: dict[str, int] = {}
        self.starts: dict[str, int] = {}
        self.behaviours: dict[str, AgentBehaviour] = {}
        self.begun_us: dict[str, int] = {}
        self.overlap: Callable[[AgentProcess, AgentProcess], None] = lambda _one, _other: None
        self.started: Callable[[str], None] = lambda _resource: None
        self.scored: Callable[[str], None] = lambda _resource: None
        """A database's agent writes how fit its host is to be promoted, as PostgreSQL's and MariaDB's do in each monitor."""
        self.fences: Callable[[str], None] = lambda _host: None
        self.switch: PowerSwitch | None = None

    def run(self, life: int, effect: RunAgent) -> None:
        if effect.argv[0].endswith(AGENT):
            self._speak_to_switch(life, effect)
        else:
            super().run(life, effect)

    def begin_agent_action(self, process: AgentProcess) -> None:
        """It ends after some milliseconds, or never."""
        for other in self.processes.values():
            if other.resource == process.resource and other.life == process.life:
                self.overlap(process, other)
        self.processes[process.life, process.run] = process
        self.begun_us[process.resource] = self._world.now_us
        behaviour = self.behaviours.get(process.resource, AgentBehaviour())
        if process.action not in behaviour.hangs.split(","):
            took_us = self._processor.duration_of_work_us(self._chance.between(2_000, 30_000)) + behaviour.slow_ms * US_PER_MS
            self._at(took_us, lambda: self._finish_agent_action(process))

    def end(self, life: int, effect: KillAgent) -> None:
        process = self.processes.get((life, effect.run))
        if process is not None and (effect.force or not self.behaviours.get(process.resource, AgentBehaviour()).stubborn):
            super().end(life, effect)

    def _speak_to_switch(self, life: int, effect: RunAgent) -> None:
        assert self.switch is not None
        action, host = asked(effect)
        if action in ("off", "reboot"):
            self.fences(host)
        self.processes[life, effect.run] = AgentProcess(effect.run, life, AGENT, f"{effect.run}")
        self.switch.run(effect, lambda rc, output: self._exit(life, effect.run, rc, output))

    def is_at_work(self, life: int) -> bool:
        """Whether an agent runs that this manager process has started."""
        return any(of == life for of, _ in self.processes)

    def _apply_agent_action(self, process: AgentProcess) -> tuple[int, bytes]:
        resource, action = process.resource, process.action
        behaviour, is_here = self.behaviours.get(resource, AgentBehaviour()), resource in self.running
        lies = action in behaviour.lies.split(",")
        rc, output = 0, b""
        if lies and action in ("monitor", "status"):
            rc = NOT_RUNNING if is_here else PROMOTED if resource in self.promoted else 0
        elif not lies or action not in ("start", "stop"):
            rc, output = super()._apply_agent_action(process)
            if action == "start":
                self.starts[resource] = self.starts.get(resource, 0) + (not is_here)
                self.started(resource)
            elif action == "stop":
                self.stops[resource] = self.stops.get(resource, 0) + is_here
        if resource == DATABASE and action != "stop":
            self.scored(resource)
        if behaviour.fails > 0 and action in ("start", "monitor"):
            behaviour.fails -= 1
            rc = 1
        return rc, GARBAGE if behaviour.garbage else output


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
