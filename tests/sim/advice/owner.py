"""Plays a day with an owner who follows the first problem of `crm doctor`, and then asks again.

The owner types each `Type` line. For a `Fix`, it repairs a fault only if the problem names that fault and its node. The rules:

1. Clients are served again within three rounds.
2. `Expect` comes true, and the same advice never follows its own failure. An agent that has never failed may still fail.
3. No advice makes a second copy, or interrupts a healthy service without `Outage`.
4. A normal start or move is no alarm, and a good failover is reported without anything critical.
"""

from __future__ import annotations

import shlex
from contextlib import ExitStack
from typing import Any
from unittest import mock

import msgspec

from standfast.base.ids import NodeId
from standfast.shell.readiness_command import problems_and_risks
from standfast.sim.cluster.simulated_kernel import ADDRESS, DiskFault
from tests.sim.advice.days import HARMLESS_LEFTOVERS, LEFTOVERS, PLANNED_EVENTS, Day
from tests.sim.advice.printed_advice import ATTEMPT, CRITICAL, OK, WARNING, Problem, Promise, problems_in
from tests.sim.guides.choices import FIRST_ADDRESS, FIRST_SERVICE, Case
from tests.sim.guides.typed_cluster import TypedCluster
from tests.sim.world.faulty_agents import SwitchBehaviour

ROUNDS_MAX = 3
LATER_ROUNDS_MAX = 2
"""The rounds for the problems that are left once clients are served."""
STEP_S = 0.5
NOTICED_S = 12
PATIENCE_S = 90
"""How long the owner waits in all, while doctor says so or has noticed nothing."""
EFFECT_S = 25
SLOW_START_MS = 2000


class BrokenRule(AssertionError):
    """The first line is the rule that was broken. The others are the day's transcript."""


class DoctoredCluster(TypedCluster):
    """A cluster that the guides' scripts have set up, and on which the real `crm doctor` prints its text."""

    def __init__(self, case: Case) -> None:
        super().__init__(case)
        for line in case.script_lines():
            assert self.crm(f"script run {line}")[0], self.transcript
        self.run(5)
        assert self.is_served, self.transcript
        self.transcript.clear()

    @property
    def is_served(self) -> bool:
        holders = self.holders(ADDRESS)
        return len(holders) == 1 and self.is_serving(holders[0], FIRST_SERVICE)

    def ask_doctor(self) -> tuple[int, str]:
        """Return the exit code and the output. The checks that look at a real host are left out."""
        replacements = {
            "run_health_checks": lambda session: (
                problems_and_risks(session, session.cluster.status(), self._engine_status(), is_for_drill=False),
                [],
            ),
            "hung_manager_pid": int,
            "engine_status": dict,
            "unused_secrets": lambda *_: (),
        }
        with ExitStack() as stack:
            for name, replacement in replacements.items():
                stack.enter_context(mock.patch(f"standfast.shell.doctor.{name}", replacement))
            session, said = stack.enter_context(self._session())
            session.run_command_line(["doctor"])
        self.note("crm doctor")
        self.transcript += (f"            {line}" for line in said.getvalue().splitlines() if line and "Watch the" not in line)
        return session.custom_exit_code, said.getvalue()

    def _engine_status(self) -> dict[str, Any]:
        machine = next(each for each in self.world.machines.values() if each.node is not None)
        no_traffic_from_absent_nodes = {"wire": {"port": 5405}}
        return msgspec.json.decode(msgspec.json.encode(machine.host.engine.status(machine.now.us))) | no_traffic_from_absent_nodes


class OwnersDay:
    def __init__(self, day: Day, cluster: DoctoredCluster) -> None:
        self._day, self._cluster, self._world = day, cluster, cluster.world
        (self._holder,) = cluster.holders(ADDRESS)
        self._others = [node for node in self._world.members if node != self._holder]
        self._waited_s = 0.0
        self._copies_max = 1

    def play(self) -> None:
        """Raise BrokenRule if doctor's advice breaks a rule."""
        self._leave_cause_behind()
        self._begin_event()
        if self._day.leftover in HARMLESS_LEFTOVERS and self._day.event in (*PLANNED_EVENTS, "host-dies"):
            self._watch_cluster_that_needs_nothing()
        else:
            self._cluster.run(NOTICED_S)
        self._restore_service()
        self._tidy_up()

    # ---- what happens to the cluster ----

    def _leave_cause_behind(self) -> None:
        cluster, world, leftover, peer = self._cluster, self._world, self._day.leftover, self._others[0]
        names = ({"holder": f"n{self._holder}", "other": f"n{node}"} for node in self._others)
        for line in dict.fromkeys(line.format_map(each) for each in names for line in LEFTOVERS[leftover]):
            assert cluster.crm(line, is_forced=True)[0], cluster.transcript
        cluster.note(f"left behind: {leftover}")
        if leftover == "dead-device":
            world.switch.behaviour = SwitchBehaviour.DOWN
        if leftover == "full-disk":
            world.machines[peer].disk.disk_fault = DiskFault.FULL
        if leftover == "broken-peer":
            self._break_start([peer])
        if leftover in ("stopped-peer", "started-at-boot"):
            world.stop(peer)
            cluster.run(3)
        if leftover in ("started-by-hand", "started-at-boot"):
            world.machines[peer].agents.running[FIRST_SERVICE] = True
        if leftover == "started-at-boot":
            world.boot(peer)
            cluster.run(5)

    def _begin_event(self) -> None:
        cluster, event = self._cluster, self._day.event
        victims = self._world.members if event.endswith("where") else (self._holder,)
        if event == "start":
            cluster.crm(f"resource stop {FIRST_SERVICE}")
        for machine in self._world.machines.values() if event in (*PLANNED_EVENTS, "host-dies") else ():
            machine.agents.takes_ms[FIRST_SERVICE, "start"] = machine.agents.takes_ms[FIRST_SERVICE, "stop"] = SLOW_START_MS
        cluster.note(f"{event}: {' '.join(map(self._world.name_of, victims))}")
        if event in PLANNED_EVENTS:
            # `crm resource move` would only return once the move is over.
            move = f"configure location cli-prefer-{FIRST_ADDRESS} {FIRST_ADDRESS} inf: n{self._others[0]}"
            line = f"resource start {FIRST_SERVICE}" if event == "start" else move
            with cluster._session() as (session, said):
                assert session.run_command_line(line.split()), said.getvalue()
        if event == "dies":
            self._world.machines[self._holder].agents.crash(FIRST_SERVICE)
        if event.startswith("cannot-start"):
            self._break_start(victims)
        if event.startswith("check-fails"):
            cluster.sick.update(victims)
        if event == "host-dies":
            self._world.power_off(self._holder)

    def _break_start(self, nodes: list[NodeId] | tuple[NodeId, ...]) -> None:
        self._cluster.broken.update(nodes)
        for node in nodes:
            self._world.machines[node].agents.crash(FIRST_SERVICE)

    # ---- what the owner does ----

    def _watch_cluster_that_needs_nothing(self) -> None:
        is_planned = self._day.event in PLANNED_EVENTS
        for pause_s in (0.05, 0.9, 1.1, 1.2, 6) if is_planned else (2, 1.1, 1.1, 1.1, 1.1, 10):
            self._cluster.run(pause_s)
            code, said = self._cluster.ask_doctor()
            self._require("4: no alarm while the cluster works", code == OK if is_planned else code != CRITICAL)
            self._require("4: a change is said to be under way", not is_planned or self._cluster.is_served or "nder way" in said)
        self._require("4: the lost host is reported", is_planned or (code == WARNING and f"n{self._holder} is offline" in said))

    def _restore_service(self) -> None:
        followed: list[Problem] = []
        while not self._cluster.is_served:
            _, said = self._cluster.ask_doctor()
            problems = problems_in(said)
            if not problems or problems[0].asks_to_wait or "\nUnder way: " in said:
                self._waited_s += self._run_until_served(6)
                self._require("1: waiting brings the service back", self._waited_s < PATIENCE_S)
                continue
            self._require("1: the service returns within three rounds", len(followed) < ROUNDS_MAX)
            self._require("2: advice does not follow its own failure", problems[0] not in followed)
            followed.append(problems[0])
            self._follow(problems[0])
            self._run_until_served(EFFECT_S)

    def _tidy_up(self) -> None:
        for _ in range(LATER_ROUNDS_MAX):
            self._cluster.run(3)
            code, said = self._cluster.ask_doctor()
            self._require("4: nothing is critical while clients are served", code != CRITICAL or not self._cluster.is_served)
            problem = next((each for each in problems_in(said) if each.commands), None)
            if problem is None:
                return
            before = self._place_of_service()
            self._follow(problem)
            self._cluster.run(3)
            self._require("3: an interruption is announced", bool(problem.outage) or self._place_of_service() == before)
            self._restore_service()

    def _place_of_service(self) -> list[tuple[NodeId, int]]:
        """Return the holder of the address, and how often it has stopped the service."""
        return [(node, self._world.machines[node].agents.stops.get(FIRST_SERVICE, 0)) for node in self._cluster.holders(ADDRESS)]

    def _follow(self, problem: Problem) -> None:
        self._copies_max = max(1, self._copies())
        if problem.fix:
            self._repair_what_is_named(problem)
        for command in problem.commands:
            self._type(command)
        unkept = [each for each in problem.promises() if not self._depends_on_broken_agent(problem, each)]
        until_s = self._cluster.now_s + EFFECT_S
        while unkept := [each for each in unkept if not self._is_kept(each)]:
            self._require(f"2: Expect comes true, also {unkept[0]}", self._cluster.now_s < until_s)
            self._step()

    def _repair_what_is_named(self, problem: Problem) -> None:
        cluster, world = self._cluster, self._world
        for node in world.members:
            name, is_powered = f"n{node}", world.hosts[node].is_powered
            is_wanted = f"{name} is up" in problem.fix or problem.fix.startswith(f"start {name}")
            if f"{name} is powered off" in problem.fix:
                world.power_off(node)
            elif not is_powered and (is_wanted or ("host is on" in problem.fix and name in problem.text)):
                cluster.note(f"the owner switches {name} on")
                world.boot(node)
            if node in cluster.broken and problem.says(f"of {FIRST_SERVICE} failed on|made {FIRST_SERVICE} fail on", name):
                cluster.note(f"the owner repairs the start on {name}")
                cluster.broken.discard(node)
            if node in cluster.sick and problem.says("check .*?(?:fails|failed|succeed) on|checks on", name):
                cluster.note(f"the owner repairs what is checked on {name}")
                cluster.sick.discard(node)

    def _type(self, command: str) -> None:
        match shlex.split(command):
            case ["crm", "cluster", "start", name]:
                self._cluster.note(command)
                node = NodeId(int(name[1:]))
                self._require(f"2: {command} names a host", node in self._world.hosts or self._cluster.is_served)
                if node in self._world.hosts and self._world.hosts[node].is_powered:
                    self._world.boot(node)
                self._cluster.run(3)
            case ["crm", "cluster", "run", *_]:  # The simulated hosts start no service at boot a second time.
                self._cluster.note(command)
            case ["crm", *words]:
                self._require(f"2: {command} succeeds", self._cluster.crm(shlex.join(words))[0])
            case _:
                self._require(f"2: {command} is a command of the cluster", is_kept=False)

    # ---- the rules ----

    def _depends_on_broken_agent(self, problem: Problem, promise: Promise) -> bool:
        """Return True if an agent or a check is broken there, and doctor has promised only the attempt or cannot have known."""
        if problem.expect.endswith(" to pass there") and int(promise.node[1:]) in self._cluster.sick:
            return promise.resource == FIRST_ADDRESS
        is_known = problem.says("failed on", promise.node)
        return int(promise.node[1:]) in self._cluster.broken and (problem.expect.startswith(ATTEMPT) or not is_known)

    def _is_kept(self, promise: Promise) -> bool:
        node = NodeId(int(promise.node[1:]))
        if promise.resource == FIRST_ADDRESS:
            return self._cluster.holders(ADDRESS) == [node]
        agents = self._world.machines[node].agents
        return promise.resource != FIRST_SERVICE or FIRST_SERVICE in (agents.promoted if promise.is_promoted else agents.running)

    def _copies(self) -> int:
        cluster, case = self._cluster, self._day.case
        primaries = sum(FIRST_SERVICE in machine.agents.promoted for machine in self._world.machines.values())
        return max(primaries, len(cluster.holders(ADDRESS)), case.runs_once * len(cluster.nodes_running(FIRST_SERVICE)))

    def _step(self) -> None:
        self._cluster.run(STEP_S)
        self._require("3: no second copy", self._copies() <= self._copies_max)

    def _run_until_served(self, limit_s: float) -> float:
        """Return how long that took."""
        began_s, self._copies_max = self._cluster.now_s, max(self._copies_max, self._copies())
        while not self._cluster.is_served and self._cluster.now_s < began_s + limit_s:
            self._step()
        return self._cluster.now_s - began_s

    def _require(self, rule: str, is_kept: bool) -> None:
        if not is_kept:
            cluster = self._cluster
            cluster.note(f"the address is on {cluster.holders(ADDRESS)}, the service on {cluster.nodes_running(FIRST_SERVICE)}")
            raise BrokenRule("\n".join((f"rule {rule}", *cluster.transcript)))
