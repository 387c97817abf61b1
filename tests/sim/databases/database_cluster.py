"""A simulated cluster with a database of our scripts, a client at each server, and a judge of acknowledged writes."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import count
from typing import NamedTuple

from standfast.agents.database.contract import SILENT_LOOK_US, DriverAnswered, DriveServer, Record, Verb
from standfast.base.database_reports import ServerReport, State, read_reports
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.cib.data_copies import ACCEPT_OLD_DATA_ATTRIBUTE
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from standfast.sim.simulated_engine import NetworkConditions
from tests.agent_calls.histories import clone, primitive
from tests.sim.databases.model_server import Disk, ModelServer
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings

DATABASE = "shop"
TICK_US = 50 * US_PER_MS
DRIVER_US = 2 * US_PER_MS

_PAIR = ClusterSettings(nodes=2, resources="vip", has_silence_floor=True, clients=0)
SETUPS = {
    "witness": replace(_PAIR, witness=True),
    "witness, ignore": replace(_PAIR, witness=True, policy="ignore"),
    "qnetd": replace(_PAIR, qnetd=True),
    "third node": replace(_PAIR, nodes=3),
    "three servers": replace(_PAIR, nodes=3),
    "fenced pair": replace(_PAIR, two_node=True, fencing=True, delay="base"),
    "plain pair": replace(_PAIR, two_node=True, policy="ignore"),
}
NEUTRON = "neutron"
ALL_SETUPS = {**SETUPS, NEUTRON: replace(_PAIR, qnetd=True, votes_in_neutron=True)}


class WriteLost(AssertionError):
    """A server lacks an acknowledged write, although it acknowledges others or the cluster would promote it."""


class Pace(NamedTuple):
    """How many ticks a write takes to reach a healthy replica, and how many more that replica takes to apply it."""

    latency_ticks: int = 0
    replay_ticks: int = 0


class _World(CheckedCluster):
    servers: dict[NodeId, ModelServer]

    def power_off(self, node: NodeId) -> None:
        super().power_off(node)
        if node in self.servers:
            self.servers[node].end()


class DatabaseCluster:
    """The clients do not use the failover IP: each server that accepts writes gets some, wherever the address is.

    `do` takes the commands of FaultCommands, and those of the methods in `_commands`.
    """

    def __init__(self, kind: str, setup: str = "witness", *, seed: int = 1, old_level: int = 0, mode: str = "sync") -> None:
        self.world = world = _World(seed, replace(ALL_SETUPS[setup], old_level=old_level), NetworkConditions())
        world.is_judged_at_end = True
        nodes = world.members if setup == "three servers" else world.members[:2]
        world.servers = self.servers = {
            node: ModelServer(f"n{node}", kind, partial(self._reach, node), self._on_acknowledged) for node in nodes
        }
        self.acknowledged: set[int] = set()
        self.last_acknowledged_us = 0
        self._is_synchronous = mode == "sync"
        self._judged: tuple[str, str, str] | None = None
        self._values = count(1)
        self._backups: dict[NodeId, Disk] = {}
        self._cut_links: set[NodeId] = set()
        self._slow_launchers: set[NodeId] = set()
        self._pace = Pace()
        self._newest_serial = 0
        """The serial number of the newest record under which any machine has commanded its server."""
        self._judged_replicas: dict[NodeId, tuple[str, int]] = {}
        self._ambush: str | None = None
        self._last_value = 0
        self._thinks_itself_current = dict.fromkeys(nodes, False)
        self._faults = FaultCommands(world)
        for node, server in self.servers.items():
            world.machines[node].database_driver = partial(self._drive, node)
            server.start_ticks = 4
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        world.at(TICK_US, self._tick)
        self.wait_until(lambda: world.people.is_configured, 20_000)
        self._configure(kind, mode)
        self.wait_until(lambda: self.is_whole, 30_000)

    def _configure(self, kind: str, mode: str) -> None:
        operations = ("start 0 timeout=120s", "stop 0 timeout=120s", "promote 0 timeout=120s", "demote 0 timeout=120s")
        xml = primitive(
            DATABASE, *operations, "monitor 4", "monitor 3 role=Promoted", meta={"replication": "built-in"}, rep_mode=mode
        )
        name = f"{DATABASE}-clone"
        objects = [("resources", clone(name, xml.replace('type="Stateful"', f'type="{kind}"'), promotable="true", notify="true"))]
        voters = (node for node in self.world.members if node not in self.servers)
        constraints = [
            *(f'<rsc_location id="voter" rsc="{name}" node="n{node}" score="-INFINITY"/>' for node in voters),
            f'<rsc_colocation id="with" rsc="vip" with-rsc="{name}" with-rsc-role="Promoted" score="INFINITY"/>',
            f'<rsc_order id="after" first="{name}" first-action="promote" then="vip" then-action="start" kind="Optional"/>',
        ]
        objects += [("constraints", each) for each in constraints]
        self._apply(NodeId(1), [{"kind": "create", "scope": scope, "xml": xml} for scope, xml in objects])

    def _apply(self, node: NodeId, operations: list[dict]) -> None:
        self.world.people.apply(node, operations, lambda _answer: None)

    # ---- The servers' world ----

    def _reach(self, node: NodeId, address: str) -> ModelServer | None:
        other, segment = NodeId(int(address[1:])), self.world.segment
        is_cut = self._cut_links & {node, other} or self.world.machines[other].is_frozen
        return (
            self.servers[other] if not is_cut and segment.can_deliver(node, other) and segment.can_deliver(other, node) else None
        )

    def _drive(self, node: NodeId, effect: DriveServer) -> None:
        """A command is still carried out if only the manager dies meanwhile."""
        machine, server = self.world.machines[node], self.servers[node]
        if (view := self._view_of(node)) is not None:
            self._newest_serial = max(self._newest_serial, view[0].serial)
        life, is_slow = machine.life, node in self._slow_launchers and not server.run and effect.command.verb is Verb.START

        def perform() -> None:
            if machine.is_frozen:
                self.world.at(TICK_US, perform)
            elif machine.host.is_powered and machine.life == life:
                answer = DriverAnswered(effect.resource, server.perform(effect.command))
                if effect.command.verb is not Verb.LOOK:
                    self._write_at_once(server)
                machine.deliver_soon(answer, SILENT_LOOK_US if server.is_frozen or is_slow else DRIVER_US)

        self.world.at(DRIVER_US, perform)

    def _write_at_once(self, server: ModelServer) -> None:
        """A real client retries all the time, so it writes before the machine can take its next step."""
        server.write(next(self._values))
        self._judge_replicas()

    def _tick(self) -> None:
        running = [server for node, server in self.servers.items() if not self.world.machines[node].is_frozen]
        for server in running:
            server.write(next(self._values))
        for server in running:
            server.tick()
        self._judge_replicas()
        self._lie_in_wait()
        self.world.at(TICK_US, self._tick)

    def _on_acknowledged(self, server: ModelServer, value: int) -> None:
        """While one server keeps acknowledging in one run and on one branch, its log only grows."""
        if self._judged != (server.name, server.run, server.branch):
            self._judged = server.name, server.run, server.branch
            if lost := self.acknowledged - server.values():
                raise WriteLost(
                    f"{server.name} acknowledges at {self.world.now_us / US_PER_S:.2f} s, and lacks {len(lost)} writes"
                )
        self.acknowledged.add(value)
        self._last_value, self.last_acknowledged_us = value, self.world.now_us
        if self._ambush is not None:
            self.world.at(0, self._lie_in_wait)

    def _judge_replicas(self) -> None:
        """Raise WriteLost if a replica lacks an acknowledged write, although it offers to take over under the newest record.

        Such a write is as good as lost. To find it this way takes no second fault at just the right moment.
        """
        for node, server in self.servers.items() if self._is_synchronous else ():
            record, report = self._view_of(node) or (None, None)
            if record is None or not record.is_exact or record.serial < self._newest_serial or record.writer == server.name:
                continue
            if not (report.can_take_over and server.run and report.run == server.run):
                continue
            is_judged = self._judged_replicas.get(node) == (server.run, record.serial)
            self._judged_replicas[node] = server.run, record.serial
            due = {self._last_value} & self.acknowledged if is_judged else self.acknowledged
            if lost := [value for value in due if not server.has_received(value)]:
                raise WriteLost(
                    f"{server.name} could take over at {self.world.now_us / US_PER_S:.2f} s, and lacks {len(lost)} writes"
                )

    def _view_of(self, node: NodeId) -> tuple[Record, ServerReport] | None:
        """Return the record that the machine on `node` acts on, and what that machine says of its server."""
        manager = self.world.machines[node].node
        database = None if manager is None else manager.databases._databases.get(DATABASE)
        return None if database is None or database.around is None else (database.around.record, database.machine.report)

    def _lie_in_wait(self) -> None:
        """Strike the primary if another server lacks an acknowledged write, although its host last knew it as current.

        Such moments last milliseconds, so faults at drawn times rarely meet one.
        """
        if self._ambush is None:
            return
        primary = self.primary
        for node, server in self.servers.items():
            manager = self.world.machines[node].node
            if manager is not None and (around := manager.controller.databases.surroundings(DATABASE)) is not None:
                self._thinks_itself_current[node] = server.name in around.record.current
        behind = (node for node, server in self.servers.items() if node != primary and not server.has_received(self._last_value))
        if primary is not None and any(self._thinks_itself_current[node] for node in behind):
            strike, self._ambush = self._ambush, None
            self.do(f"{strike} {primary}")

    # ---- What a test asks ----

    @property
    def primary(self) -> NodeId | None:
        return next((node for node, server in self.servers.items() if server.is_primary), None)

    @property
    def replica(self) -> NodeId:
        return next(node for node in self.servers if node != self.primary)

    def reports(self, node: NodeId | None = None) -> dict[str, ServerReport]:
        managers = (self.world.machines[each].node for each in ([node] if node else self.servers))
        manager = next((each for each in managers if each is not None), None)
        return {} if manager is None else read_reports(manager.controller.cib.root, DATABASE)

    @property
    def takes_writes(self) -> bool:
        return self.world.now_us - self.last_acknowledged_us <= 2 * TICK_US and bool(self.acknowledged)

    @property
    def is_whole(self) -> bool:
        states = [report.state for report in self.reports().values()]
        is_following = sum(server._upstream is None for server in self.servers.values()) == 1
        return self.takes_writes and is_following and State.GUARDED in states and State.IN_SYNC in states

    @property
    def has_failed_start(self) -> bool:
        """Return True if a server has ended during its start. The cluster then tries that node again only after a cleanup."""
        manager = self.world.machines[NodeId(1)].node
        counts = () if manager is None else manager.controller.cib.root.iterfind("status//nvpair")
        return any(each.get("name") == f"fail-count-{DATABASE}#start_0" for each in counts)

    def wait_until(self, condition, timeout_ms: int) -> int:
        """Return how many milliseconds it took."""
        for spent_ms in range(0, timeout_ms, 50):
            if condition():
                return spent_ms
            self.world.run(50 * US_PER_MS)
        raise AssertionError(f"not within {timeout_ms} ms: {self.reports()}")

    def play(self, *steps: str | int) -> None:
        """Run each command in turn. A number lets that many milliseconds pass."""
        for step in steps:
            if isinstance(step, int):
                self.world.run(step * US_PER_MS)
            else:
                self.do(step)

    # ---- Commands ----

    def set_pace(self, pace: Pace) -> None:
        self._pace = pace
        for server in self.servers.values():
            server.latency_ticks, server.replay_ticks = pace

    def do(self, text: str) -> None:
        verb, *words = text.split()
        if verb == "server":
            self._do_to_server(NodeId(int(words[0])), *words[1:])
        elif verb == "kill-manager-after":
            node = NodeId(int(words[0]))
            self.world.machines[node].interruption = int(words[1]), partial(self.world.kill_manager, node)
        elif verb == "ambush":  # The word names the fault that waits for the primary: "power" or "isolate".
            self._ambush = None if words == ["off"] else words[0]
            self._lie_in_wait()
        elif verb == "prefer":
            xml = f'<rsc_location id="prefer" rsc="{DATABASE}-clone" role="Promoted" node="n{words[1]}" score="{words[2]}"/>'
            self._apply(NodeId(int(words[0])), [{"kind": "modify", "scope": "constraints", "xml": xml, "allow_create": True}])
        elif verb == "accept-old-data":
            node = NodeId(int(words[0]))
            self.acknowledged &= self.servers[node].values()
            xml = build_attribute_update_xml(
                transient_attribute_location(f"n{node}", str(node)), ACCEPT_OLD_DATA_ATTRIBUTE, DATABASE
            )
            self._apply(node, [{"kind": "modify", "scope": "status", "xml": xml, "allow_create": True}])
        else:
            self._faults.do(text)

    def _do_to_server(self, node: NodeId, verb: str, *words: str) -> None:
        server = self.servers[node]
        match verb:
            case "kill":
                server.end()
            case "freeze":
                server.is_frozen = bool(server.run)
            case "full" | "room":
                server.is_full = verb == "full"
            case "cut":
                self._cut_links.add(node)
            case "mend":
                self._cut_links.discard(node)
                server.is_frozen = server.is_full = server.is_crowded = server.is_replay_held = server.will_listen_locally = False
                server.refuses_logins = False
                server.apply_per_tick, server.latency_ticks = 1000, self._pace.latency_ticks
                if server.listens_locally:
                    server.end()
                    server.listens_locally = False
            case "slow-link":
                self._cut_links.discard(node)
                server.latency_ticks = 12
            case "hold":  # A backup's read lock, or a paused replay.
                server.is_replay_held = bool(server.run) and not server.is_primary
            case "crowd":
                server.is_crowded = bool(server.run)
            case "refuse-logins":
                server.refuses_logins = True
            case "localhost":
                server.will_listen_locally = True
            case "raise-limit":
                server.limit_in_files += 1
            case "lag":
                server.apply_per_tick = 0
            case "slow-start":
                server.start_ticks = int(words[0])
            case "slow-launch":  # The driver writes files before it starts the server, and may wait for the disk.
                self._slow_launchers.add(node)
            case "back-up":
                self._backups[node] = server.disk.copied()
            case "restore":  # As an administrator does during maintenance, who thereby gives up the later writes.
                server.end(is_clean=True)
                server.disk = self._backups[node].copied()
                self.acknowledged &= server.values()
                server.start_by_hand()
            case "swap":  # Somebody puts an older or another database in its place, and does not mean to give anything up.
                server.end()
                server.disk = Disk("another") if words == ("another",) else self._backups[node].copied()
            case "start-by-hand":
                server.start_by_hand()
            case "rebuild":
                assert self.primary is not None
                server.end()
                server.disk = self.servers[self.primary].disk.copied()
            case _:
                raise ValueError(verb)
