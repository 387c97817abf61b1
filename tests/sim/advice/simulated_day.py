"""Plays a day of days.py on the simulated cluster, for the owner of owner.py."""

from __future__ import annotations

import shlex
from contextlib import ExitStack
from typing import Any
from unittest import mock

import msgspec

from standfast.base.ids import NodeId
from standfast.diagnosis.findings.checks import find_outages
from standfast.diagnosis.findings.facts import Facts
from standfast.shell.readiness_command import problems_and_risks
from standfast.sim.cluster.simulated_kernel import ADDRESS, DiskFault
from standfast.tools.exporter import services_under_way_metric, unavailable_services_metric
from standfast.web.cluster_view import BAD, ViewApiReplies, build_cluster_view
from tests.sim.advice.days import HARMLESS_LEFTOVERS, LEFTOVERS, PLANNED_EVENTS, TOP_BY_SCRIPT, Day
from tests.sim.advice.owner import Owner, Scene, asks_for_consent
from tests.sim.advice.printed_advice import Problem, Promise
from tests.sim.guides.choices import FIRST_ADDRESS, FIRST_SERVICE, Case
from tests.sim.guides.typed_cluster import TypedCluster
from tests.sim.world.faulty_agents import SwitchBehaviour

NOTICED_S = 12
SLOW_START_MS = 2000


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
            "with_output": lambda _session, findings, _situation: findings,
        }
        with ExitStack() as stack:
            for name, replacement in replacements.items():
                stack.enter_context(mock.patch(f"standfast.shell.doctor.{name}", replacement))
            session, said = stack.enter_context(self._session())
            session.run_command_line(["doctor"])
        self.note("crm doctor")
        self.transcript += (f"            {line}" for line in said.getvalue().splitlines() if line and "Watch the" not in line)
        return session.custom_exit_code, said.getvalue()

    def other_alarms(self) -> list[str]:
        """Return the critical alarms of the exporter, the web page and `crm status`, which all see the same moment."""
        with self._session() as (session, _):
            status, cib = session.cluster.status(), session.cluster.cib()
        down, changing = (
            {sample.labels["resource"] for sample in metric(status).samples}
            for metric in (unavailable_services_metric, services_under_way_metric)
        )
        page = build_cluster_view(ViewApiReplies(status, cib, None, ()), str)
        return [
            *(f"the exporter about {name}" for name in down - changing),
            *[f"the web page: {page.headline}"] * (page.tone == BAD),
            *(f"crm status: {each.state}" for each in find_outages(Facts(status, None, lambda: cib)) if not each.under_way),
        ]

    def _engine_status(self) -> dict[str, Any]:
        machine = next(each for each in self.world.machines.values() if each.node is not None)
        no_traffic_from_absent_nodes = {"wire": {"port": 5405}}
        return msgspec.json.decode(msgspec.json.encode(machine.host.engine.status(machine.now.us))) | no_traffic_from_absent_nodes


class SimulatedDay(Scene):
    def __init__(self, day: Day, cluster: DoctoredCluster) -> None:
        self._day, self._cluster, self._world = day, cluster, cluster.world
        (self._holder,) = cluster.holders(ADDRESS)
        self._others = [node for node in self._world.members if node != self._holder]

    def play(self) -> None:
        """Raise BrokenRule if doctor's advice breaks a rule."""
        owner, event = Owner(self), self._day.event
        self._leave_cause_behind()
        self._begin_event()
        if self._day.leftover in HARMLESS_LEFTOVERS and event in PLANNED_EVENTS:
            owner.watch_planned_change((0.05, 0.9, 1.1, 1.2, 6))
        elif self._day.leftover in HARMLESS_LEFTOVERS and event == "host-dies" and not self._day.case.has_manual_failover:
            owner.watch_recovery((2, 1.1, 1.1, 1.1, 1.1, 10), lost=f"n{self._holder}")
        else:
            self._cluster.run(NOTICED_S)
        owner.restore_service()
        owner.tidy_up()

    # ---- what happens to the cluster ----

    def _leave_cause_behind(self) -> None:
        cluster, world, leftover, peer = self._cluster, self._world, self._day.leftover, self._others[0]
        top = TOP_BY_SCRIPT[self._day.case.script]
        names = ({"holder": f"n{self._holder}", "other": f"n{node}", "top": top} for node in self._others)
        for line in dict.fromkeys(line.format_map(each) for each in names for line in LEFTOVERS[leftover]):
            assert cluster.crm(line, is_forced=True)[0], cluster.transcript
        cluster.note(f"left behind: {leftover}")
        if leftover == "dead-device":
            world.switch.behaviour = SwitchBehaviour.DOWN
        if leftover == "full-disk":
            world.machines[peer].disk.disk_fault = DiskFault.FULL
        if leftover == "broken-peer":
            self._break_start([peer])
        if leftover == "edited-file":
            cluster.broken.update(world.members)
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

    # ---- what the owner can do and see ----

    @property
    def now_s(self) -> float:
        return self._cluster.now_s

    def run(self, for_s: float) -> None:
        self._cluster.run(for_s)

    def ask_doctor(self) -> tuple[int, str]:
        return self._cluster.ask_doctor()

    def other_alarms(self) -> list[str]:
        return self._cluster.other_alarms()

    def repair_what_is_named(self, problem: Problem) -> bool:
        cluster, world, notes = self._cluster, self._world, len(self._cluster.transcript)
        for node in world.members:
            name = f"n{node}"
            if problem.wants_off(name):
                world.power_off(node)
            elif not world.hosts[node].is_powered and problem.wants_on(name):
                cluster.note(f"the owner switches {name} on")
                world.boot(node)
            if node in cluster.broken and problem.says(f"of {FIRST_SERVICE} failed on|made {FIRST_SERVICE} fail on", name):
                cluster.note(f"the owner repairs the start on {name}")
                cluster.broken.discard(node)
            if node in cluster.sick and problem.says("check .*?(?:fails|failed|succeed) on|checks on", name):
                cluster.note(f"the owner repairs what is checked on {name}")
                cluster.sick.discard(node)
        return len(cluster.transcript) > notes

    def type(self, command: str, problem: Problem) -> bool:
        match shlex.split(command):
            case ["crm", "cluster", "start", name]:
                self._cluster.note(command)
                node = NodeId(int(name[1:]))
                is_possible = node in self._world.hosts or self._cluster.is_served
                if node in self._world.hosts and self._world.hosts[node].is_powered:
                    self._world.boot(node)
                self._cluster.run(3)
                return is_possible
            case ["crm", "cluster", "run", *_]:  # The simulated hosts start no service at boot a second time.
                self._cluster.note(command)
                return True
            case ["crm", *words]:
                return self._cluster.crm(shlex.join(words), is_forced=asks_for_consent(command))[0]
        return False

    # ---- what only the judge sees ----

    def is_served(self) -> bool:
        return self._cluster.is_served

    def cannot_start_on(self, node: str) -> bool:
        return int(node[1:]) in self._cluster.broken

    def fails_check_on(self, node: str) -> bool:
        return int(node[1:]) in self._cluster.sick

    def is_kept(self, promise: Promise) -> bool:
        node = NodeId(int(promise.node[1:]))
        if promise.resource == FIRST_ADDRESS:
            return self._cluster.holders(ADDRESS) == [node]
        agents = self._world.machines[node].agents
        return promise.resource != FIRST_SERVICE or FIRST_SERVICE in (agents.promoted if promise.is_promoted else agents.running)

    def copies(self) -> int:
        cluster, case = self._cluster, self._day.case
        primaries = sum(FIRST_SERVICE in machine.agents.promoted for machine in self._world.machines.values())
        return max(primaries, len(cluster.holders(ADDRESS)), case.runs_once * len(cluster.nodes_running(FIRST_SERVICE)))

    def serving_process(self) -> object:
        """Return the holder of the address, and how often it has stopped the service."""
        return [(node, self._world.machines[node].agents.stops.get(FIRST_SERVICE, 0)) for node in self._cluster.holders(ADDRESS)]

    def transcript(self) -> list[str]:
        cluster = self._cluster
        cluster.note(f"the address is on {cluster.holders(ADDRESS)}, the service on {cluster.nodes_running(FIRST_SERVICE)}")
        return cluster.transcript
