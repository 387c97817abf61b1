"""Plays agent call histories in virtual time, on the production nodes (node_rig.py) with an in-memory noting_agent.sh.

The real command line tools run in this process. They send their requests to the rig instead of a manager's socket.
"""

from __future__ import annotations

import contextlib
import io
import shlex
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest import mock

from standfast.base.ids import US_PER_S
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.cli import manager_client
from standfast.controller import node_effects as fx
from tests.agent_calls.calls_text import Calls, seen
from tests.agent_calls.histories import Cut, History, Meanwhile, Order, Step, Wait
from tests.unit.controller.node_rig import Host, Rig

CALL_US = 5_000
PLAN_US = 10_000
ANSWER_S = 0.001
QUIET_S = 1.5
STEPS_MAX = 60
METADATA = (
    (Path(__file__).parents[2] / "agent_calls/noting_agent.sh").read_text().partition("<<X\n")[2].partition("\nX\n")[0].encode()
)


class NotingRig(Rig):
    """Two nodes whose only agent behaves like noting_agent.sh, which records every call."""

    def __init__(self) -> None:
        self.calls: Calls = {}
        self.orders: dict[tuple[str, str, str], Order] = {}
        self.left: dict[tuple[str, str, str], int] = {}
        self.states: dict[tuple[str, str], str] = {}
        self.under_way: dict[tuple[str, int], Callable[[], int]] = {}
        super().__init__(2)

    def touch(self, host: Host, effect: Any) -> None:
        match effect:
            case RunAgent(run, argv, environment) if argv[-1] == "meta-data":
                self.at(CALL_US, ("says", host.id, run, METADATA))
            case RunAgent(run, argv, environment):
                self._called(host, run, argv[-1], dict(environment))
            case KillAgent(run, force):
                self.under_way.pop((host.name, run), None)
                self.at(1_000, ("agent", host.id, run, -9 if force else -15))
            case _:
                super().touch(host, effect)

    def happen(self, what: Any) -> None:
        match what:
            case ("decided", host_id, event):
                super().step(self.hosts[host_id], event)
            case ("types", host_id, line):
                self.type(line, self.hosts[host_id].name)
            case ("done", host_id, run):
                finish = self.under_way.pop((self.hosts[host_id].name, run), None)
                if finish is not None:
                    self.step_agent(host_id, AgentExited(run, finish(), b"", b""))
            case _:
                super().happen(what)

    def type(self, line: str, name: str = "n1") -> None:
        """Run a real tool as if on the host `name`. The rig answers the tool's requests."""
        tool, *words = shlex.split(line)
        rig = self

        class Asked:
            def __init__(self, _daemon: str = "", timeout_s: float = 0) -> None: ...

            def __enter__(self) -> Asked:
                return self

            def __exit__(self, *_: object) -> None: ...

            def reply_to(self, verb: str, **arguments: Any) -> dict[str, Any]:
                return rig.answer(name, verb, arguments)

        printed = io.StringIO()
        with mock.patch.object(manager_client, "Connection", Asked), contextlib.redirect_stdout(printed):
            code = import_module(f"standfast.tools.pacemaker.{tool}").main(words)
        assert code == 0, f"{line}: {code}: {printed.getvalue()}"

    def answer(self, name: str, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
        """Send a request to a manager, and advance time until its answer arrives."""
        self.ask(name, verb, wait=False, **arguments)
        answers, number = self.host(name).answers, self.requests
        while number not in answers:
            self.run(ANSWER_S)
        return answers[number][0]

    def step(self, host: Host, event: fx.NodeInput) -> None:
        """Deliver an event. A finished plan is delayed by PLAN_US, because scheduling takes time."""
        if isinstance(event, fx.PlanMade):
            self.at(PLAN_US, ("decided", host.id, event))
        else:
            super().step(host, event)

    def _called(self, host: Host, run: int, action: str, values: dict[str, str]) -> None:
        resource = values["OCF_RESOURCE_INSTANCE"]
        told = "OCF_RESKEY_CRM_meta_notify_"
        operation = f"{values[f'{told}type']}-notify-{values[f'{told}operation']}" if action == "notify" else action
        self.calls.setdefault(f"{host.name} {resource}", []).append((operation, seen(values)))
        order = self._order(host.name, resource, operation)
        if order is not None and order.command:
            self.at(CALL_US, ("types", host.id, order.command))
        self.under_way[host.name, run] = lambda: self._end(host.name, resource, action, order)
        self.at(CALL_US * 2 + int(order.seconds * US_PER_S if order else 0), ("done", host.id, run))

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


def play(history: History) -> Calls:
    """Play a history, and return all calls that the agents received."""
    rig = NotingRig()
    for name, value in (("stonith-enabled", "false"), ("no-quorum-policy", "ignore")):
        rig.type(f"crm_attribute -t crm_config -n {name} -v {value}")
    for step in _steps(history):
        _take(rig, step)
    return rig.calls


def _steps(history: History) -> Iterator[Step]:
    yield from history.orders
    parts = f"<constraints>{history.constraints}</constraints><resources>{history.resources}</resources>"
    yield f"cibadmin -M -c -X {shlex.quote(f'<configuration>{parts}</configuration>')}"
    yield from history.steps


def _take(rig: NotingRig, step: Step) -> None:
    match step:
        case Order():
            for node in (step.node,) if step.node else ("n1", "n2"):
                key = (node, step.resource, step.operation)
                rig.orders[key], rig.left[key] = step, step.times
            return
        case Wait(seconds):
            rig.run(seconds)
        case Cut(healed):
            if healed:
                rig.install(1, 2)
            else:
                rig.install(1)
                rig.install(2)
        case Meanwhile(line):
            rig.type(line)
            rig.run(1)
            return
        case str(line):
            rig.type(line)
    for _ in range(STEPS_MAX):
        before = sum(map(len, rig.calls.values()))
        rig.run(QUIET_S)
        if sum(map(len, rig.calls.values())) == before and not rig.under_way:
            return
