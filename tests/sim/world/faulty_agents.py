"""Simulated resource agents that misbehave, and the power switch that fence agents use.

The switch can work, be down, be slow, hang, or report a false result. It can also act as fabric fencing, and cut a host's
access to a shared disk instead of its power. The switch has its own network links, so an isolated node can fence the others.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.sim.cluster.simulated_processes import NOT_RUNNING, PROMOTED, AgentProcess, SimulatedAgents, SimulatedCpuBacklog
from standfast.sim.seeded_random import SeededRandom
from tests.checker.trace import Fault, Seen

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

DATABASE = "db"
STALL_MS = (100, 400)
"""The range of a stall's length, measured while PostgreSQL started on two virtual machines that shared two cores."""


def next_stall(chance: SeededRandom, every_ms: int) -> tuple[int, int]:
    """Return the delay until a host's next stall and the stall's length, in ms. The delay averages `every_ms`."""
    return 1 + chance.below(2 * every_ms), chance.between(*STALL_MS)


GARBAGE = b"\xff\xfe not text \x00" * 2000
NEXT_DEVICE_CALL_S_MAX = 0.01
"""A queued fencing calls the device this soon after the call before it, once it has read the agent's metadata."""


@dataclass(slots=True)
class AgentBehaviour:
    """How the agent of one service misbehaves on one host.

    `fails` is the number of upcoming operations that fail. `hangs` lists the actions that never end, and `lies` the actions
    that return a false result. A `stubborn` agent ignores TERM.
    """

    fails: int = 0
    hangs: str = ""
    lies: str = ""
    stubborn: bool = False
    slow_ms: int = 0
    garbage: bool = False


class FaultyAgents(SimulatedAgents):
    """The agents of one host. `takes_ms` says how long a healthy action takes, by service and action."""

    def __init__(
        self,
        chance: SeededRandom,
        world: CheckedCluster,
        node: NodeId,
        exited: Callable[[int, AgentExited], None],
        processor: SimulatedCpuBacklog,
    ) -> None:
        super().__init__(world.at, exited)
        self._chance, self._world, self._processor = chance, world, processor
        self.stops: dict[str, int] = {}
        self.starts: dict[str, int] = {}
        self.behaviours: dict[str, AgentBehaviour] = {}
        self.takes_ms: dict[tuple[str, str], int] = {}
        self.begun_us: dict[str, int] = {}
        self._node = node
        self.scored: Callable[[str], None] = lambda _resource: None
        """Called when the database agent writes its promotion score, as the PostgreSQL and MariaDB agents do in each monitor."""
        self.switch: PowerSwitch | None = None
        self._last_device_monitor_s = 0.0, 0.0

    def run(self, life: int, effect: RunAgent) -> None:
        if effect.argv[0].endswith(AGENT):
            self._speak_to_switch(life, effect)
        else:
            super().run(life, effect)

    def begin_agent_action(self, process: AgentProcess) -> None:
        """Start an agent action. It ends after a random delay, or never if it is set to hang."""
        self.processes[process.life, process.run] = process
        self._world.recorder.on_call(self._node, process)
        self.begun_us[process.resource] = self._world.now_us
        behaviour = self.behaviours.get(process.resource, AgentBehaviour())
        if process.action not in behaviour.hangs.split(","):
            took_us = self._processor.duration_of_work_us(self._chance.between(2_000, 30_000)) + behaviour.slow_ms * US_PER_MS
            took_us += self.takes_ms.get((process.resource, process.action), 0) * US_PER_MS
            self._at(took_us, lambda: self._finish_agent_action(process))

    def end(self, life: int, effect: KillAgent) -> None:
        process = self.processes.get((life, effect.run))
        if process is not None and (effect.force or not self.behaviours.get(process.resource, AgentBehaviour()).stubborn):
            super().end(life, effect)

    def _speak_to_switch(self, life: int, effect: RunAgent) -> None:
        assert self.switch is not None
        action, host = asked(effect)
        device = DEAD_DEVICE if DEAD_DEVICE.encode() in effect.stdin else AGENT
        process = self.processes[life, effect.run] = AgentProcess(effect.run, life, device, f"{effect.run}")
        if action in ("off", "reboot"):
            self._record_wait_for_device()
            self._world.recorder.on_call(self._node, process, fencing_target=host)
        begin_s = self._world.recorder.now_s

        def on_answer(rc: int, output: bytes) -> None:
            if action == "monitor":
                self._last_device_monitor_s = begin_s, self._world.recorder.now_s
            elif action == "on":  # Probes and starts wait for an unfencing, which is an agent's time like a fencing.
                recorder = self._world.recorder
                recorder.trace.begin(Seen.CALL, begin_s, f"n{self._node}", AGENT, action).end_s = recorder.now_s
            self._exit(life, effect.run, rc, output)

        if action != "metadata" and device == DEAD_DEVICE:
            self._at(DEAD_DEVICE_US, lambda: on_answer(ON if action == "monitor" else FAILED, b""))
        else:
            self.switch.run(effect, on_answer)

    def _record_wait_for_device(self) -> None:
        """Record the device's start or monitor if a fencing has queued behind it (pcmk_action_limit). That is agents' time."""
        recorder, (begin_s, end_s) = self._world.recorder, self._last_device_monitor_s
        if recorder.now_s - end_s <= NEXT_DEVICE_CALL_S_MAX:
            recorder.trace.begin(Seen.CALL, begin_s, f"n{self._node}", AGENT, "monitor").end_s = end_s
            self._last_device_monitor_s = 0.0, 0.0

    def crash(self, resource: str) -> None:
        self._world.recorder.event(Fault.CRASH, self._node, resource)
        super().crash(resource)

    def power_off(self) -> None:
        for process in self.processes.values():
            # A call that is cut short may have had its effect, unless its device never has any.
            self._world.recorder.on_exit(process, FAILED if process.resource == DEAD_DEVICE else None)
        super().power_off()

    def _exit(self, incarnation: int, run_id: int, rc: int, output: bytes) -> None:
        if process := self.processes.get((incarnation, run_id)):
            self._world.recorder.on_exit(process, rc)
        super()._exit(incarnation, run_id, rc, output)

    def is_at_work(self, life: int) -> bool:
        """Return True if an agent that this incarnation of the manager started is still running."""
        return any(of == life for of, _ in self.processes)

    def _apply_agent_action(self, process: AgentProcess) -> tuple[int, bytes]:
        if process.action.startswith("migrate_"):
            process = replace(process, action="stop" if process.action == "migrate_to" else "start")
        resource, action = process.resource, process.action
        behaviour, is_here = self.behaviours.get(resource, AgentBehaviour()), resource in self.running
        lies = action in behaviour.lies.split(",")
        rc, output = 0, b""
        if lies and action in ("monitor", "status"):
            rc = NOT_RUNNING if is_here else PROMOTED if resource in self.promoted else 0
        elif action == "promote" and not is_here:
            rc = NOT_RUNNING
        elif not lies or action not in ("start", "stop"):
            rc, output = super()._apply_agent_action(process)
            if action == "start":
                self.starts[resource] = self.starts.get(resource, 0) + (not is_here)
                self._world.invariants.counts.starts += 1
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
DEAD_DEVICE, DEAD_DEVICE_US = "never-fences", 300 * US_PER_MS
"""A device with this word in its parameters passes its monitor but fences nothing, like fence_kdump without a crash."""
METADATA = (
    f'<resource-agent name="{AGENT}"><parameters><parameter name="plug"/></parameters><actions><action name="on"/>'
    '<action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/><action name="metadata"/>'
    "</actions></resource-agent>"
).encode()


FABRIC_METADATA = METADATA.replace(b'name="on"', b'name="on" automatic="1"').replace(b'<action name="reboot"/>', b"")


class SwitchBehaviour(StrEnum):
    """How the fence device behaves."""

    WORKS = "works"
    DOWN = "down"  # does nothing, and reports a failure
    HANGS = "hangs"  # never answers
    SLOW = "slow"
    MUTE = "mute"  # acts, but reports a failure
    LIES = "lies"  # reports success, but does nothing


class PowerSwitch:
    """The fence device that all hosts share.

    `off` and `on` switch a host's power, and `is_on` reads it. `fenced` counts the fencings of each host. If `disks` is set,
    the device cuts disk access instead, and `cut_off` lists the hosts without access.
    """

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
        self.on_access_changed: Callable[[], None] = lambda: None
        self.on_lie: Callable[[NodeId], None] = lambda _node: None

    def run(self, effect: RunAgent, answer: Callable[[int, bytes], None]) -> None:
        """Handle a fence agent's request, and call `answer` with the agent's exit code and output."""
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
            self.on_lie(node)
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
        else:
            self.fenced[node] = self.fenced.get(node, 0) + 1
            self.cut_off[node] = None
        self.on_access_changed()


def asked(effect: RunAgent) -> tuple[str, str]:
    """Return the action and the target host ("" for none) from a fence agent's standard input."""
    given = dict(line.split("=", 1) for line in effect.stdin.decode().splitlines() if "=" in line)
    return given.get("action", ""), given.get("plug") or given.get("nodename", "")
