"""Three nodes in virtual time whose agent calls last until the test releases them, with the real crm shell."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from standfast.base.operations import AgentExited, RunAgent
from tests.unit.controller.incident_rig import NODES, Site
from tests.unit.controller.node_rig import Host, Rig

_EQUIVALENT_ACTIONS = {"migrate_to": "stop", "migrate_from": "start"}


def service(name: str, more: str = "") -> str:
    return f"primitive {name} ocf:heartbeat:Dummy {more} op monitor interval=2s\n"


def database(meta: str = "") -> str:
    return service("db", "op monitor interval=3s role=Promoted") + f"clone dbs db meta promotable=true clone-max=2 {meta}\n"


class SlowAgents(Site):
    """`calls` lists each agent call except monitors, as "NODE RESOURCE ACTION". A call in `slow` lasts until `release`."""

    def __init__(self, configuration: str) -> None:
        self.faults, self.promoted, self.names, self.hung, self.ended, self.typed_there = {}, set(), {}, set(), [], []
        self.calls: list[str] = []
        self.slow: set[str] = set()
        self._unfinished: list[Callable[[], None]] = []
        Rig.__init__(self, 3)
        for node, score in zip(NODES, (30, 20, 10), strict=True):
            self.type(f"crm node attribute {node} set master-db {score}")
        self.define(f"property stonith-enabled=false\nop_defaults timeout=100s\n{configuration}")
        self.run(2)
        self.calls.clear()

    def touch(self, host: Host, effect: Any) -> None:
        if not isinstance(effect, RunAgent) or effect.argv[-1] in ("meta-data", "monitor"):
            super().touch(host, effect)
            return
        values = dict(effect.environment)
        resource, action = values["OCF_RESOURCE_INSTANCE"].partition(":")[0], effect.argv[-1]
        name = action
        if action == "notify":
            name = f"{values['OCF_RESKEY_CRM_meta_notify_type']}-{values['OCF_RESKEY_CRM_meta_notify_operation']}"

        def finish() -> None:
            if action != "notify":
                self._act(host.name, resource, _EQUIVALENT_ACTIONS.get(action, action))
            self.step(host, AgentExited(effect.run, 0, b"", b""))

        self.calls.append(f"{host.name} {resource} {name}")
        if self.calls[-1] in self.slow:
            self._unfinished.append(finish)
        else:
            self.at(5_000, finish)

    def release(self) -> None:
        self.slow.clear()
        while self._unfinished:
            self._unfinished.pop()()
        self.run(3)

    def take_calls(self) -> list[str]:
        calls, self.calls = self.calls, []
        return calls
