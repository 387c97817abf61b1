"""A simulated cluster on which the real `crm` is typed, and whose services can break.

A command runs in the test's own process. Whenever it waits, for an answer or on the clock, virtual time passes.
"""

from __future__ import annotations

import io
import json
import shlex
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any
from unittest import mock

import msgspec

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import refusal
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from standfast.diagnosis.failover_drill import PING_PROBE_NAME_PREFIX, NetworkProbeTimes
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.readiness_report import StoredData
from standfast.shell.readiness_command import problems_and_risks
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from standfast.sim.cluster.simulated_processes import AgentProcess
from tests.sim.guides.choices import FIRST_SERVICE, Case
from tests.sim.service_rig import QUIET
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings

ANSWER_STEP_US = 5 * US_PER_MS
ANSWER_S_MAX = 700
_CLUSTERS = {"pair": {"nodes": 2, "two_node": True}, "witness": {"nodes": 2, "witness": True}, "trio": {"nodes": 3}}


class TypedCluster:
    """The cluster that `crm cluster init --vip` and `join` make. Its first service can break in three ways.

    - On a node in `broken`, it fails to start.
    - On a node in `hung`, it answers no client until it is restarted.
    - On a node in `sick`, it runs, but only serves errors.

    `service_id` is the id that the configuration gives that service. Its agent finds it under any id.
    """

    def __init__(self, case: Case) -> None:
        settings = ClusterSettings(setup="init", resources="vip+app", clients=0, **_CLUSTERS[case.cluster])
        self.world = world = CheckedCluster(1, settings, QUIET)
        world.is_traced, world.is_judged_at_end = False, True
        self.case = case
        self.broken: set[NodeId] = set()
        self.hung: set[NodeId] = set()
        self.sick: set[NodeId] = set()
        self.service_id = FIRST_SERVICE
        self.transcript: list[str] = []
        for node in world.members:
            machine = world.machines[node]
            machine.units = dict.fromkeys(("nginx", "haproxy", "mariadb"), FIRST_SERVICE)
            machine.passes_check = partial(self._passes_check, node)
            machine.agents._apply_agent_action = partial(self._run_agent, node, machine.agents._apply_agent_action)
        for node in world.hosts:
            world.boot(node)
        with mock.patch("tests.sim.world.written_setup._scripts_to_run", return_value=[]):
            operations = world.people.first_operations()
        self.run(3)
        assert self.answer("cib.apply", {"operations": operations})["ok"]
        self.run(2)

    @property
    def now_s(self) -> float:
        return self.world.now_us / US_PER_S

    def run(self, for_s: float) -> None:
        self.world.run(int(for_s * US_PER_S))

    def note(self, line: str) -> None:
        self.transcript.append(f"{self.now_s:6.1f} s  {line}")

    # ---- what a client gets ----

    def holders(self, ip: str) -> list[NodeId]:
        return [node for node in self.world.members if ip in self.world.machines[node].kernel.held]

    def nodes_running(self, service: str) -> list[NodeId]:
        return [node for node in self.world.members if self.world.machines[node].agents.running.get(service)]

    def is_serving(self, node: NodeId, service: str) -> bool:
        agents = self.world.machines[node].agents
        if service != FIRST_SERVICE:
            return service in agents.running
        return service in (agents.promoted if self.case.is_promoted else agents.running) and node not in self.hung | self.sick

    def _passes_check(self, node: NodeId, _command: str = "") -> bool:
        return node in self.nodes_running(FIRST_SERVICE) and node not in self.hung | self.sick

    def _run_agent(self, node: NodeId, run_healthy_agent: Any, process: AgentProcess) -> tuple[int, bytes]:
        if process.resource.startswith(self.service_id):
            process = replace(process, resource=FIRST_SERVICE + process.resource.removeprefix(self.service_id))
        if process.resource != FIRST_SERVICE:
            return run_healthy_agent(process)
        if process.action == "start" and node in self.broken:
            return 1, b""
        # An OCF agent asks the server itself. systemd only knows that a process exists.
        if process.action == "monitor" and node in self.hung and process.record is not None:
            return 1, b""
        if process.action == "stop":
            self.hung.discard(node)
        result = run_healthy_agent(process)
        if self.case.is_promoted and process.action in ("start", "promote", "demote", "stop"):
            self._write_promotion_score(node)
        return result

    def _write_promotion_score(self, node: NodeId) -> None:
        agents = self.world.machines[node].agents
        score = "1000" if FIRST_SERVICE in agents.promoted else "100" if FIRST_SERVICE in agents.running else "-INFINITY"
        xml = build_attribute_update_xml(transient_attribute_location(f"n{node}", str(node)), f"master-{self.service_id}", score)
        operation = {"kind": "modify", "scope": "status", "xml": xml, "allow_create": True}
        self.world.machines[node].ask(lambda _answer: None, "cib.apply", {"operations": [operation]})

    # ---- what an administrator types ----

    def answer(self, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
        """Send a request to the first manager that runs, and let time pass until it answers."""
        if verb.startswith("history"):
            raise Refused(error("sim.no-history", "these managers keep no history"))
        answers: list[dict[str, Any]] = []
        machine = next(each for each in self.world.machines.values() if each.node is not None)
        machine.ask(answers.append, verb, json.loads(json.dumps(arguments)))
        until_s = self.now_s + ANSWER_S_MAX
        while not answers:
            assert self.now_s < until_s, f"no answer to {verb}"
            self.world.run(ANSWER_STEP_US)
        return msgspec.json.decode(msgspec.json.encode(answers[0]))

    def crm(self, line: str, *, is_forced: bool = False) -> tuple[bool, str]:
        """Type `crm --wait LINE`. Return whether it succeeded, and what it printed."""
        self.note(f"crm {line}")
        with self._session() as (session, said):
            session.options.is_forced, session.options.waits = is_forced, True
            is_good = session.run_command_line(shlex.split(line))
        self.transcript += (f"            {each}" for each in said.getvalue().splitlines())
        return is_good, said.getvalue()

    def doctor(self) -> list[Finding]:
        """Return the findings of `crm doctor` about the cluster, without those about the host that it is typed on."""
        with self._session() as (session, _):
            return _cluster_findings(session)[0]

    @contextmanager
    def _session(self) -> Iterator[tuple[Session, io.StringIO]]:
        """Yield a shell whose clock is the simulation's, and which learns nothing from the machine that runs the test."""
        replacements = {
            "time.sleep": self.run,
            "time.monotonic": lambda: self.now_s,
            "time.time": lambda: self.world.wall_us / US_PER_S + self.now_s,
            "standfast.client.readiness_requests.ReadinessRequester._ask": lambda *_: [],
            "standfast.shell.editing.service_steps.unit_state_by_node": lambda *_: {},
            "standfast.shell.editing.new_databases._stored_data_by_node": lambda *given: dict.fromkeys(given[2], StoredData()),
            "standfast.shell.editing.new_databases.create_secrets": lambda *_: None,
            "standfast.shell.hosts.changed_address_checks._addresses_of_this_node": lambda: None,
            "standfast.shell.hosts.changed_address_checks._networks_of_members": lambda _session: {},
            "standfast.shell.editing.data_gate.data_risks": lambda *_: (),  # An upgrade keeps what would now be refused.
            "standfast.shell.editing.configuration_faults.check": lambda *_, **__: (),
            "standfast.shell.wait_for_cluster.ActionProgressPrinter.start": lambda _printer: None,
            "standfast.shell.health_checks.run_health_checks": _cluster_findings,
            "standfast.shell.drill_command.engine_status": dict,
            "standfast.shell.drill_command.read_history": lambda _call: (),
            "standfast.shell.drill_command.HISTORY_WAIT_S_MAX": 0,
            "standfast.shell.drill_command.ServiceProber": partial(_Prober, self),
        }
        said = io.StringIO()
        with ExitStack() as stack:
            for name, replacement in replacements.items():
                stack.enter_context(mock.patch(name, replacement))
            output = Output(said, said, is_interactive=False, environment={})
            yield Session(output, RunningCluster(lambda _timeout_s: _Link(self)), now_s=replacements["time.time"]), said


def _cluster_findings(session: Session, *, is_for_drill: bool = False) -> tuple[list[Finding], list[Any]]:
    return problems_and_risks(session, session.cluster.status(), {}, is_for_drill=is_for_drill), []


class _Link:
    def __init__(self, cluster: TypedCluster) -> None:
        self._cluster = cluster

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        reply = self._cluster.answer(verb, arguments)
        if not reply["ok"]:
            raise refusal(reply)
        return reply

    def close(self) -> None:
        pass


class _Prober:
    """A drill's pings, which an address answers while a node holds it."""

    def __init__(self, cluster: TypedCluster) -> None:
        self._cluster = cluster
        self._probes: Sequence[str] = ()

    def set_targets(self, probes: Sequence[str]) -> None:
        self._probes = probes

    def take_results(self) -> list[NetworkProbeTimes]:
        now_s, holders = self._cluster.now_s, self._cluster.holders
        return [
            NetworkProbeTimes(each, now_s, now_s if holders(each.removeprefix(PING_PROBE_NAME_PREFIX)) else None, False)
            for each in self._probes
        ]

    def close(self) -> None:
        pass
