"""A cluster in virtual time that is configured with the real crm shell, and records every call of an agent."""

from __future__ import annotations

import io
import shlex
from dataclasses import dataclass
from functools import partial
from typing import Any

from lxml.etree import _Element as Element

from standfast.base.ids import NodeId
from standfast.base.iso8601_dates import datetime_from_epoch
from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.controller.node_effects import NodeInput, PlanMade, PreparePlans
from standfast.shell.command_files import run_commands_in_text
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from tests.unit.controller.fencing_rig import FencedRig
from tests.unit.controller.incident_rig import _Link
from tests.unit.controller.node_rig import SECOND, Host
from tests.unit.controller.noting_rig import NotingRig

FENCING = 'primitive switch stonith:fence_test params pcmk_host_list="n1 n2 n3 n4 n5"\nproperty stonith-enabled=true'
ADDRESS = "primitive vip ocf:heartbeat:IPaddr2 params ip=172.16.0.100 op monitor interval=10s"
RUNNING, STOPPED, PROMOTED = 0, 7, 8
_STATE_AFTER = {
    "start": RUNNING, "migrate_from": RUNNING, "demote": RUNNING, "promote": PROMOTED, "stop": STOPPED, "migrate_to": STOPPED,
}  # fmt: skip


def service(name: str, more: str = "", on: str = "") -> str:
    """Return the definition of a monitored service. `more` continues its monitor's line, and `on` is its preferred node."""
    location = f"\nlocation {name}-home {name} 100: {on}" if on else ""
    return f"primitive {name} ocf:site:Service op monitor interval=10s {more}{location}"


@dataclass
class Call:
    node: str
    resource: str
    action: str
    at_s: float
    environment: dict[str, str]


class CrmCluster(FencedRig):
    """Nodes without fencing, unless the configuration turns it on.

    `takes_s` and `fails` map "RESOURCE ACTION" or "NODE RESOURCE ACTION" to the duration of such calls, and to the number of
    them that will fail.
    """

    tool = NotingRig.type
    answer = NotingRig.answer

    def __init__(self, *lines: str, nodes: int = 3) -> None:
        self.history: list[Call] = []
        self.states: dict[tuple[str, str], int] = {}
        self.takes_s: dict[str, float] = {}
        self.fails: dict[str, int] = {}
        self.load = 0.0
        self._under_way: set[tuple[str, object]] = set()
        super().__init__(nodes)
        self.plans.every = 1000
        self.define("property stonith-enabled=false", *lines)

    def touch(self, host: Host, effect: Any) -> None:
        match effect:
            case PreparePlans():
                pass  # Precomputed plans only speed up a failover.
            case RunAgent(_, argv) if argv[0].endswith("/Service") and argv[-1] != "meta-data":
                self._call_agent(host, effect)
            case KillAgent(run):
                self._under_way.discard((host.name, run))
                super().touch(host, effect)
            case _:
                super().touch(host, effect)

    def step(self, host: Host, event: NodeInput) -> None:
        """Deliver an event. A plan takes longer than a broadcast, as on real hosts."""
        if isinstance(event, PlanMade):
            self.at(2_000, partial(super().step, host, event))
        else:
            super().step(host, event)

    def _call_agent(self, host: Host, effect: RunAgent) -> None:
        environment = dict(effect.environment)
        resource, action = environment["OCF_RESOURCE_INSTANCE"], effect.argv[-1]
        if action == "monitor" and environment.get("OCF_RESKEY_CRM_meta_interval", "0") == "0":
            action = "probe"
        self.history.append(Call(host.name, resource, action, self.now_us / SECOND, environment))
        keys = (f"{host.name} {resource} {action}", f"{resource} {action}")
        self._under_way.add((host.name, effect.run))

        def end() -> None:
            if not host.is_up or (host.name, effect.run) not in self._under_way:
                return
            rc = 0
            if failing := next((key for key in keys if self.fails.get(key)), ""):
                self.fails[failing] -= 1
                rc = 1
            elif action in _STATE_AFTER:
                self.states[host.name, resource] = _STATE_AFTER[action]
            elif action in ("monitor", "probe"):
                rc = self.states.get((host.name, resource), STOPPED)
            self.step(host, AgentExited(effect.run, rc, b"", b"", load=self.load))

        self.at(int(next((self.takes_s[key] for key in keys if key in self.takes_s), 0.005) * SECOND), end)

    # ---- what administrators and faults do ----

    def _session(self, said: io.StringIO) -> Session:
        cluster = RunningCluster(lambda _timeout_s: _Link(self, self.first.name))
        return Session(Output(said, said, is_interactive=False, environment={}), cluster, now_s=lambda: self.now.wall_s)

    def define(self, *lines: str) -> None:
        said = io.StringIO()
        session = self._session(said)
        session.options.is_forced = True
        session.enter_named_levels(["configure"])
        assert run_commands_in_text(session, "\n".join((*lines, "commit\n")), "FILE"), said.getvalue()
        self.run(1)

    def crm(self, line: str, *, succeeds: bool | None = True) -> str:
        said = io.StringIO()
        session = self._session(said)
        session.options.is_forced = True
        assert succeeds in (None, session.run_command_line(shlex.split(line))), said.getvalue()
        self.run(1)
        return said.getvalue()

    def lose(self, *names: str) -> None:
        """Cut the power of the hosts."""
        for host in map(self.host, names):
            host.is_up, host.addresses = False, {}
        self.states = {key: state for key, state in self.states.items() if key[0] not in names}
        self.meet()

    def shut_down(self, name: str) -> None:
        """Stop the cluster software on the host."""
        self.ask(name, "node.shutdown")
        self.run(2)
        assert self.host(name).left
        self.meet()

    def power_on(self, name: str) -> None:
        self.view.pop(NodeId(int(name[1:])), None)
        self.start_again(name)
        self.meet()

    def meet(self) -> None:
        """Form a view of the hosts whose cluster software runs."""
        self.install(*(node for node, host in self.hosts.items() if host.is_up and not host.left))
        self.run(12)

    # ---- what tests see ----

    @property
    def first(self) -> Host:
        return next(host for host in self.hosts.values() if host.is_up and not host.left)

    @property
    def root(self) -> Element:
        return self.first.node.controller.cib.root

    def date_in(self, seconds: int) -> str:
        return datetime_from_epoch(self.now.wall_s + seconds).strftime("%Y-%m-%dT%H:%M:%SZ")

    def nodes_of(self, resource: str, states: tuple[int, ...] = (RUNNING, PROMOTED)) -> str:
        """Return the hosts on which the resource really runs."""
        found = (node for (node, name), state in self.states.items() if name.partition(":")[0] == resource and state in states)
        return " ".join(sorted(found))

    def calls(self, action: str, resource: str = "") -> list[Call]:
        return [call for call in self.history if call.action == action and resource in ("", call.resource)]
