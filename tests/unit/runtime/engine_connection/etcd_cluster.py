"""Whole managers on a simulated etcd in virtual time, with the production Node and the production etcd connection."""

from __future__ import annotations

import asyncio
import os
import selectors
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from random import Random
from typing import Any, TypeVar

import msgspec

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.operations import AgentExited, RunAgent
from standfast.base.report import LogReport, Report
from standfast.cib.journal import recover_newest_record
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import node_effects as fx
from standfast.engine.engine_contract import ClientEvent, ViewInstalled
from standfast.processes.manager import ManagerEventRouter, ManagerStartupSettings
from standfast.runtime.call_with_deadline import CallTimedOut, DaemonCallFailed
from standfast.runtime.manager.cluster_layer_connection import ConfiguredNodes
from standfast.runtime.other_engines.etcd_client import EtcdError, EtcdMessage
from standfast.runtime.other_engines.etcd_connection import EtcdConnection
from standfast.runtime.other_engines.provider_connection import EngineSocketServer, OutageTolerantConnection
from standfast.scheduler.incremental_planner import IncrementalPlanner
from tests.sim.world.simulated_etcd import QUOTA_BYTES, EtcdRefusal, SimulatedEtcd

T = TypeVar("T")
TTL_S = 5
PREFIX = "/standfast/test"


class VirtualSelector(selectors.SelectSelector):
    """A selector that never blocks, and advances the loop's clock to the next timer instead."""

    loop: VirtualLoop

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(0)
        if not ready and timeout:
            self.loop.now_s += timeout + 1e-6  # The extra microsecond passes the timer despite rounding.
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.now_s = 1000.0
        selector = VirtualSelector()
        selector.loop = self
        super().__init__(selector)

    def time(self) -> float:
        return self.now_s


def play(story: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Run the coroutine function `story` in virtual time, and return its result."""
    loop = VirtualLoop()
    try:
        return loop.run_until_complete(story())
    finally:
        while tasks := asyncio.all_tasks(loop):
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        loop.close()


class Wire:
    """One manager's connection to one etcd server.

    `is_cut` silently drops all traffic. `is_over` means that the manager's process has ended.
    """

    def __init__(self, etcd: SimulatedEtcd, chance: Random, delay_ms: float, number: int = 1) -> None:
        self.url = f"http://etcd{number}:2379"
        self.etcd, self._chance, self._delay_ms = etcd, chance, delay_ms
        self.is_cut = self.is_refused = self.is_over = False
        self.news = asyncio.Event()

    async def call(self, path: str, body: EtcdMessage, deadline_s: float, channel: str = "") -> EtcdMessage:
        del channel
        end_s = asyncio.get_running_loop().time() + deadline_s
        await self._travel(end_s)
        try:
            answer = self.etcd.call(self._now_us(), path, body)
        except EtcdRefusal as refusal:
            raise EtcdError(str(refusal), refusal.code) from None
        await self._travel(end_s)
        return answer

    async def quota_bytes(self, deadline_s: float) -> int:
        del deadline_s
        return QUOTA_BYTES

    async def stream(self, path: str, body: EtcdMessage) -> AsyncIterator[EtcdMessage]:
        del path
        await self._travel(asyncio.get_running_loop().time() + 2)
        watch = self.etcd.watch(body)
        while watch in self.etcd.watches:
            self.news.clear()
            await asyncio.sleep(self._delay_s())
            while watch.pending and not (watch.is_silent or self.is_cut or self.is_over):
                yield watch.pending.popleft()
            await self.news.wait()
        raise DaemonCallFailed("the connection broke")

    def close(self) -> None:
        pass

    async def _travel(self, end_s: float) -> None:
        if self.is_over:
            await asyncio.get_running_loop().create_future()
        if self.is_refused:
            raise DaemonCallFailed("Connect call failed")
        if self.is_cut:
            await asyncio.sleep(end_s - asyncio.get_running_loop().time())
            raise CallTimedOut(f"{self.url} has not answered in time")
        await asyncio.sleep(self._delay_s())

    def _delay_s(self) -> float:
        return self._chance.uniform(0.1, 2 * self._delay_ms) / 1000

    @staticmethod
    def _now_us() -> int:
        return int(asyncio.get_running_loop().time() * 1e6)


class Manager:
    """One host's manager: runtime/manager/manager_process.py without processes. `running` holds the host's running services."""

    def __init__(self, cluster: EtcdCluster, node: NodeId, folder: Path) -> None:
        self.cluster, self.id, self.name, self.folder = cluster, node, f"n{node}", folder
        self.running: set[str] = set()
        self.told: list[str] = []
        self.views: list[int] = []
        self.disk = b""
        self.life = 0
        self.is_up = False
        self.answers: dict[int, list[EtcdMessage]] = {}

    def start(self) -> None:
        self.life += 1
        self.is_up = True
        ways = range(1, self.cluster.servers + 1)
        self.wires = [Wire(self.cluster.etcd, self.cluster.chance, self.cluster.delay_ms, number) for number in ways]
        self.wire = self.wires[0]
        settings = ManagerStartupSettings(self.id, self.name, f"{self.id}-{self.life}", "test", 4, os.urandom, 990)
        session = 1000 * self.id + self.life
        self.node = ManagerEventRouter(
            settings, ReplicatedCib(self.id, session, recover_newest_record(self.disk) if self.disk else None)
        )
        self.follower = IncrementalPlanner()
        self._timers: dict[str, asyncio.TimerHandle] = {}
        nodes = self.cluster.names(self.id)
        tools = _NoTools(self.folder, lambda: None, None)
        self.layer = line = EtcdConnection(
            nodes, self.wires, PREFIX, TTL_S, self.folder, self.cluster.chance.randbytes, tools, self._tell
        )
        self.line = OutageTolerantConnection(line, "etcd", nodes)
        self._serving = asyncio.create_task(self.line.serve(self._said, lambda why: self.step(fx.EngineLost(why))))

    def end(self) -> None:
        """Simulate a power failure of the host."""
        self.is_up = False
        self.running.clear()
        for wire in self.wires:
            wire.is_over = True
        self._serving.cancel()
        for timer in self._timers.values():
            timer.cancel()

    def step(self, event: fx.NodeInput) -> None:
        if self.is_up:
            now_s = asyncio.get_running_loop().time()
            self._perform(self.node.step(fx.Now(int(now_s * 1e6), int(1_800_000_000 + now_s)), event))
            self.node.check()

    async def ask(self, verb: str, **arguments: Any) -> EtcdMessage:
        number = self.cluster.number()
        self.step(fx.ClientRequested(number, 0, 0, {"id": number, "verb": verb, **arguments}))
        for _ in range(6000):
            if found := self.answers.get(number):
                return found[0]
            await asyncio.sleep(0.01)
        return {}

    async def configure(self, scope: str, xml: str) -> EtcdMessage:
        operation = {"kind": "modify", "scope": scope, "xml": xml, "allow_create": True}
        return await self.ask("cib.apply", operations=[operation])

    def _said(self, event: ClientEvent) -> None:
        if isinstance(event, ViewInstalled):
            self.views.append(event.view.id.seq)
        self.step(fx.EngineEvent(event))

    def _tell(self, report: Report) -> None:
        self.told.append(f"{asyncio.get_running_loop().time():.2f} {report.as_one_line()}")

    def _perform(self, effects: tuple[fx.NodeEffect, ...]) -> None:
        loop, life = asyncio.get_running_loop(), self.life

        def later(delay_s: float, event: Callable[[], fx.NodeInput]) -> asyncio.TimerHandle:
            return loop.call_later(delay_s, lambda: self.step(event()) if self.life == life else None)

        for effect in effects:
            match effect:
                case fx.ToEngine(request):
                    self.line.say(request)
                case fx.WriteJournalData(data, rewrite):
                    self.disk = data if rewrite else self.disk + data
                case fx.ReplyToClient(connection, message):
                    self.answers.setdefault(connection, []).append(msgspec.json.decode(msgspec.json.encode(message)))
                case fx.Document(xml):
                    self.follower.load_cib(xml)
                case fx.Follow(before, after, change):
                    self.follower.apply_committed_change(before, after, change)
                case fx.AskPlan(number, wall_s, None, keep) if not effect.only_situation:
                    made = self.follower.plan(wall_s, tells=not keep)
                    answer = fx.PlanMade(number, None if made is None else made.plan, lost=made is None)
                    later(0.02, lambda answer=answer: answer)  # type: ignore[misc]
                case SetTimer(at_us, room):
                    if old := self._timers.get(room):
                        old.cancel()
                    self._timers[room] = later(at_us / 1e6 - loop.time(), lambda room=room: TimerFired(room))  # type: ignore[misc]
                case LogReport(report):
                    self._tell(report)
                case RunAgent(run, argv, environment):
                    rc = self._agent(argv[-1], dict(environment)["OCF_RESOURCE_INSTANCE"])
                    later(0.01, lambda run=run, rc=rc: AgentExited(run, rc, b"", b""))  # type: ignore[misc]
                case _:
                    pass

    def _agent(self, action: str, resource: str) -> int:
        match action:
            case "start":
                self.cluster.started(self, resource)
                self.running.add(resource)
            case "stop":
                self.running.discard(resource)
            case "monitor":
                return 0 if resource in self.running else 7
        return 0


class _NoTools(EngineSocketServer):
    async def start(self, provided: object) -> None:
        pass


class EtcdCluster:
    """Several managers and an etcd of `servers` servers, with an average network delay of `delay_ms`.

    `twice` records each start of a service that was already running elsewhere.
    """

    def __init__(self, folder: Path, seed: int = 1, count: int = 3, delay_ms: float = 1, servers: int = 1) -> None:
        self.chance, self.delay_ms, self.count, self.servers = Random(seed), delay_ms, count, servers
        self.etcd = SimulatedEtcd(self._news)
        self.twice: list[str] = []
        self._number = 0
        self.hosts: dict[str, Manager] = {}
        for n in range(1, count + 1):
            (folder / f"n{n}").mkdir()
            self.hosts[f"n{n}"] = Manager(self, NodeId(n), folder / f"n{n}")

    def names(self, local: NodeId) -> ConfiguredNodes:
        nodes = [NodeId(n) for n in range(1, self.count + 1)]
        addresses = {node: (f"172.16.0.{node}0",) for node in nodes}
        return ConfiguredNodes("test", local, "udpu", {n: f"n{n}" for n in nodes}, dict.fromkeys(nodes, 1), addresses)

    def _news(self) -> None:
        for host in self.hosts.values():
            for wire in host.wires if host.is_up else ():
                wire.news.set()

    def number(self) -> int:
        self._number += 1
        return self._number

    def started(self, host: Manager, resource: str) -> None:
        for other in self.hosts.values():
            if other is not host and other.is_up and resource in other.running:
                self.twice.append(f"{resource} on {other.name}, now on {host.name}")

    def where(self, resource: str = "svc") -> list[str]:
        return [host.name for host in self.hosts.values() if host.is_up and resource in host.running]

    def together(self, *names: str) -> bool:
        """Return True if the named hosts (by default all) see exactly each other as present, and have the same CIB."""
        hosts = [self.hosts[name] for name in names or self.hosts]
        ids = tuple(sorted(host.id for host in hosts))
        return all(h.node.controller.managers.present_node_ids == ids and h.node.controller.is_cib_synced for h in hosts) and (
            len({host.node.controller.cib.digest() for host in hosts}) == 1
        )

    async def until(self, what: str, condition: Callable[[], bool], limit_s: float = 30) -> float:
        begun_s = asyncio.get_running_loop().time()
        while not condition():
            waited_s = asyncio.get_running_loop().time() - begun_s
            told = {host.name: host.told[-3:] for host in self.hosts.values()}
            assert waited_s < limit_s, f"not within {limit_s} s: {what}; {told}"
            await asyncio.sleep(0.01)
        return asyncio.get_running_loop().time() - begun_s

    async def serve(self) -> None:
        """Start all hosts, configure a service, and wait until it runs."""
        for host in self.hosts.values():
            host.start()
        await self.until("all take part", self.together)
        pairs = '<nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="false"/>'
        sticky = '<nvpair id="rsc-options-s" name="resource-stickiness" value="1000"/>'
        host = self.hosts["n2"]
        await host.configure("crm_config", f'<cluster_property_set id="cib-bootstrap-options">{pairs}</cluster_property_set>')
        await host.configure("rsc_defaults", f'<meta_attributes id="rsc-options">{sticky}</meta_attributes>')
        await host.configure("resources", '<primitive id="svc" class="ocf" provider="heartbeat" type="Dummy"/>')
        await self.until("svc runs", lambda: len(self.where()) == 1)
        await asyncio.sleep(1)
