"""Plays agent call histories on the simulated cluster, with an in-memory noting_agent.sh."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from standfast.base.ids import US_PER_S
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from tests.agent_calls.calls_text import Calls, seen
from tests.agent_calls.histories import USUAL_PROPERTIES, Cut, History, Meanwhile, Order, Step, Wait, option
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.planning import PlanningTime

CALL_US = 5_000
PLAN_US = 10_000
QUIET_S = 1.5
STEPS_MAX = 60
METADATA = (
    (Path(__file__).parents[1] / "agent_calls/noting_agent.sh").read_text().partition("<<X\n")[2].partition("\nX\n")[0].encode()
)


class NotingAgent(Part):
    """The only agent of the cluster. It behaves like noting_agent.sh, which records every call."""

    def __init__(self) -> None:
        self.calls: Calls = {}
        self.orders: dict[tuple[str, str, str], Order] = {}
        self.left: dict[tuple[str, str, str], int] = {}
        self.states: dict[tuple[str, str], str] = {}
        self.under_way: dict[tuple[str, int], Callable[[], int]] = {}

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        match effect:
            case RunAgent(run, argv, environment) if argv[-1] == "meta-data":
                self.cluster.step_later(CALL_US, host.id, AgentExited(run, 0, METADATA, b""))
            case RunAgent(run, argv, environment):
                self._called(host, run, argv[-1], dict(environment))
            case KillAgent(run):
                self.under_way.pop((host.name, run), None)
                proceed(host, effect)
            case _:
                proceed(host, effect)

    def _called(self, host: Host, run: int, action: str, values: dict[str, str]) -> None:
        resource = values["OCF_RESOURCE_INSTANCE"]
        told = "OCF_RESKEY_CRM_meta_notify_"
        operation = f"{values[f'{told}type']}-notify-{values[f'{told}operation']}" if action == "notify" else action
        self.calls.setdefault(f"{host.name} {resource}", []).append((operation, seen(values)))
        order = self._order(host.name, resource, operation)
        if order is not None and order.command:
            self.cluster.at(CALL_US, lambda: self.cluster.shell.tool(order.command, host.name))
        self.under_way[host.name, run] = lambda: self._end(host.name, resource, action, order)
        self.cluster.at(CALL_US * 2 + int(order.seconds * US_PER_S if order else 0), lambda: self._finish(host, run))

    def _finish(self, host: Host, run: int) -> None:
        end = self.under_way.pop((host.name, run), None)
        if end is not None:
            self.cluster.step(host, AgentExited(run, end(), b"", b""))

    def _order(self, node: str, resource: str, operation: str) -> Order | None:
        key = (node, resource, operation)
        order = self.orders.get(key)
        if order is not None:
            self.left[key] -= 1
            if not self.left[key]:
                del self.orders[key]
        return order

    def _end(self, node: str, resource: str, action: str, order: Order | None) -> int:
        if order is not None and order.code is not None:
            return order.code
        state = self.states.get((node, resource), "stopped")
        if action == "monitor":
            return {"stopped": 7, "started": 0, "promoted": 8}[state]
        after = {"start": "started", "migrate_from": "started", "demote": "started", "promote": "promoted"}
        after |= {"stop": "stopped", "migrate_to": "stopped"}
        self.states[node, resource] = after.get(action, state)
        return 0


def with_noting_agent() -> SimulatedCluster:
    return simulated_cluster(parts=[NotingAgent(), PlanningTime(PLAN_US)])


def play(history: History) -> Calls:
    """Play a history, and return all calls that the agents received."""
    cluster = with_noting_agent()
    for name, value in {**USUAL_PROPERTIES, **history.properties}.items():
        cluster.shell.tool(option(name, value))
    for step in _steps(history):
        _take(cluster, step)
    return cluster.part(NotingAgent).calls


def _steps(history: History) -> Iterator[Step]:
    yield from history.orders
    parts = f"<constraints>{history.constraints}</constraints><resources>{history.resources}</resources>"
    yield f"cibadmin -M -c -X {shlex.quote(f'<configuration>{parts}</configuration>')}"
    yield from history.steps


def _take(cluster: SimulatedCluster, step: Step) -> None:
    agent = cluster.part(NotingAgent)
    match step:
        case Order():
            for node in (step.node,) if step.node else ("n1", "n2"):
                key = (node, step.resource, step.operation)
                agent.orders[key], agent.left[key] = step, step.times
            return
        case Wait(seconds):
            cluster.run(seconds)
        case Cut(healed):
            if healed:
                cluster.install(1, 2)
            else:
                cluster.install(1)
                cluster.install(2)
        case Meanwhile(line):
            cluster.shell.tool(line)
            cluster.run(1)
            return
        case str(line):
            cluster.shell.tool(line)
    for _ in range(STEPS_MAX):
        before = sum(map(len, agent.calls.values()))
        cluster.run(QUIET_S)
        if sum(map(len, agent.calls.values())) == before and not agent.under_way:
            return
