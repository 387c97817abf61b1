"""Derives an ordinary bad day from a seed: a usual configuration in a usual world, and a few incidents with calm between them.

A storm (choose_faults.py) leaves so little calm that almost any stop has a cause. On these days most stops would be wrong.
Each incident begins with `cast`, which names the nodes: A has the main resource, and B and C are the others.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.runs.run_plan import Fault, RunPlan
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.routing_provider import Api

FIRST_INCIDENT_MS = 20_000
CALM_MS = 45_000
"""The time between two incidents. It is long enough for every cause and excuse of the first to run out."""

RESOURCES = (
    *("vip", "vip+grouped", "vip+clone", "vip+app", "vip+app"),
    *("vip+db", "vip+db+pair", "vip+app+db", "vip+app+db+pair", "vip+vm"),
)
ADDRESSES = (1, 1, 1, 1, 2, 2, 3, 3, 9, 30)
SILENCES_MS = ((200, 1_000), (1_000, 3_000), (3_000, 4_900), (5_000, 10_000))
SLOW_MONITOR_SEEDS, SLOW_MONITOR_MS = 400, (1_000, 3_000)
"""Simulated days per 1,000 on which the services' monitors are slow, as a database's are on a busy host, and how slow."""
SERVICES = {"app": ("fs", "app"), "db": ("db",), "clone": ("proxy",), "vm": ("vm",)}
STOPS = {"app": ("app stop", "fs stop"), "db": ("db demote", "db stop"), "clone": ("proxy stop",), "vm": ("vm stop",)}
QUICK_STOPS_MS, SLOW_STOP_MS = 420, (500, 4_000)
"""How long all stops of a host take together if they are as quick as protocol.md assumes, and one of them otherwise."""
CALL_OVERHEAD_MS = 40
FSYNC_MS = (1_000, 5_000)
COMMON_FAULT_MS = (6_000, 20_000)
"""The length of a fault of all hosts that outlasts the tolerated silence."""
FROZEN = "freeze {}", "thaw {}"
SILENT, UNPLUGGED = ("port {} blocks", "port {} forwards"), ("carrier {} off", "carrier {} on")
CLUSTERS = (
    ClusterSettings(nodes=3, fencing=True),
    ClusterSettings(nodes=3, fencing=True),
    ClusterSettings(nodes=3),
    ClusterSettings(nodes=2, two_node=True, fencing=True, delay="base"),
    ClusterSettings(nodes=2, two_node=True),
    ClusterSettings(nodes=3, fencing=True, watchdog=True),
    ClusterSettings(nodes=2, qnetd=True),
    ClusterSettings(nodes=2, qnetd=True, fencing=True),
)
LIVE_CLUSTERS = tuple(cluster for cluster in CLUSTERS if not cluster.watchdog)
"""The clusters that real hosts in namespaces can be, too."""


def choose_day(seed: int, *, is_live: bool = False) -> RunPlan:
    """Return the day of a seed. A day for real hosts has one incident and at most three addresses, to keep it short."""
    chance = SeededRandom(seed, "day")
    settings = replace(
        chance.choice(LIVE_CLUSTERS if is_live else CLUSTERS),
        resources=chance.choice(RESOURCES),
        addresses=chance.choice(ADDRESSES[:-2] if is_live else ADDRESSES),
        clients=1,
    )
    settings = _in_some_world(SeededRandom(seed, "world"), settings)
    day = Day(chance, settings, is_live=is_live)
    for _ in range(1 if is_live else chance.between(1, 3)):
        day.add_incident()
    nodes = tuple(NodeId(number + 1) for number in range(settings.nodes))
    slow_monitors = [] if is_live else _choose_slow_monitors(seed, settings)
    faults = tuple(sorted(slow_monitors + _choose_stop_times(seed, settings) + day.faults, key=lambda fault: fault.at_ms))
    return RunPlan(seed, settings, NetworkConditions(), faults, nodes, (), day.now_ms)


def choose_rented_day(seed: int) -> RunPlan:
    """Return a day of a cluster whose address a provider routes. It has no clients of the LAN, because those follow ARP."""
    chance = SeededRandom(seed, "rented day")
    cluster = chance.choice((*CLUSTERS, *[ClusterSettings(nodes=2, two_node=True)] * 6))
    settings = replace(cluster, resources=chance.choice(("vip", "vip", "vip+svc")), clients=0, parts="routing-provider")
    day = Day(chance, settings, is_live=False)
    for _ in range(chance.between(2, 3)):
        day.add_incident_on_rented_servers()
    nodes = tuple(NodeId(number + 1) for number in range(settings.nodes))
    faults = tuple(sorted(day.faults, key=lambda fault: fault.at_ms))
    return RunPlan(seed, settings, NetworkConditions(), faults, nodes, (), day.now_ms)


def _in_some_world(chance: SeededRandom, settings: ClusterSettings) -> ClusterSettings:
    """Return the settings with the parts that the cluster's hosts have, and perhaps with an address on a second network."""
    if settings.qnetd and chance.happens(500):
        return replace(settings, parts="management-network")
    parts = ["vote-on-lan"] if settings.qnetd else []
    resources = settings.resources
    if chance.happens(500):
        parts.append("direct-cable" if settings.nodes == 2 and chance.happens(700) else "second-switch")
        resources += chance.choice(("", "+rep"))
    elif settings.fencing and settings.two_node:
        parts.append("management-network")  # A pair's fence devices are usually on a network of their own.
    return replace(settings, parts="+".join(parts), resources=resources, boots_alone=settings.two_node and chance.happens(300))


def _choose_stop_times(seed: int, settings: ClusterSettings) -> list[Fault]:
    chance = SeededRandom(seed, "stop times")
    stops = [stop for part, names in STOPS.items() if settings.has(part) for stop in names]
    is_quick = chance.happens(600)
    times_ms = [QUICK_STOPS_MS // len(stops) - CALL_OVERHEAD_MS if is_quick else chance.between(*SLOW_STOP_MS) for _ in stops]
    return [Fault(0, f"slow {stop} {takes_ms}") for stop, takes_ms in zip(stops, times_ms, strict=True)]


def _choose_slow_monitors(seed: int, settings: ClusterSettings) -> list[Fault]:
    chance = SeededRandom(seed, "slow monitors")
    if not chance.happens(SLOW_MONITOR_SEEDS):
        return []
    services = [service for part, names in SERVICES.items() if settings.has(part) for service in names]
    return [Fault(0, f"slow {service} monitor {chance.between(*SLOW_MONITOR_MS)}") for service in services]


class Day:
    """Collects the faults of one incident after another."""

    def __init__(self, chance: SeededRandom, settings: ClusterSettings, *, is_live: bool) -> None:
        self._settings, self._is_live = settings, is_live
        self._chance, self._nodes = chance, "ABC"[: settings.nodes]
        self._main = next(name for name in ("db", "vm", "app", "vip") if settings.has(name))
        self.faults: list[Fault] = []
        self.now_ms = FIRST_INCIDENT_MS

    def add_incident(self) -> None:
        incidents = [self._blip, self._blip, self._loss, self._loss, self._loss, self._hung_daemon, self._boot_without_peer]
        incidents += [self._switch_reboot, self._switch_reboot, self._pause_of_all]
        incidents += [self._bad_disk] * 2
        if self._main != "vip":
            incidents += [self._slow_operation] * 4
        if self._settings.parts:
            incidents += [self._pulled_cable] * 3 + [self._switch_reboot] * 2
        self._add_one_of(incidents)

    def add_incident_on_rented_servers(self) -> None:
        chance = self._chance
        if chance.happens(400):
            fault = chance.choice([api for api in Api if api is not Api.WORKS])
            self._add(chance.below(4_000) - 2_000, f"provider {fault}", chance.between(3_000, 60_000), "provider works")
        incidents = [self._split] * 4 + [self._loss] * 2
        self._add_one_of([*incidents, self._blip, self._hung_daemon, self._switch_reboot, self._pause_of_all])

    def _add_one_of(self, incidents: list[Callable[[], None]]) -> None:
        self._add(0, f"cast {self._main}")
        self._chance.choice(incidents)()
        while self._chance.happens(300):
            self._command(self._chance.below(12_000))
        end_ms = max(max(fault.at_ms, fault.until_ms) for fault in self.faults)
        self._add((end_ms - self.now_ms) // 2, "mark B")
        self.now_ms = end_ms + CALM_MS

    def _add(self, after_ms: int, verb: str, for_ms: int = 0, undo: str = "") -> None:
        at_ms = self.now_ms + after_ms
        self.faults.append(Fault(at_ms, verb, at_ms + for_ms if undo else 0, undo))

    def _node(self) -> str:
        return self._chance.choice(f"A{self._nodes}")

    def _silence_ms(self) -> int:
        return self._chance.between(*self._chance.choice(SILENCES_MS))

    def _blip(self) -> None:
        verb, undo = self._chance.choice((SILENT, FROZEN, UNPLUGGED))
        node = self._node()
        self._add(0, verb.format(node), self._silence_ms(), undo.format(node))

    def _split(self) -> None:
        """Cut the holder from its peers, while all hosts still reach the clients. Sometimes a manager restarts meanwhile."""
        for_ms = self._chance.choice((self._silence_ms(), self._chance.between(10_000, 50_000)))
        for peer in self._nodes[1:]:
            self._add(0, f"cut A {peer}", for_ms, f"mend A {peer}")
        if self._chance.happens(300):
            self._add(self._chance.below(for_ms), f"kill-manager {self._node()}")

    def _switch_reboot(self) -> None:
        self._hit_all_hosts(*self._chance.choice((SILENT, UNPLUGGED)))

    def _pause_of_all(self) -> None:
        self._hit_all_hosts(*FROZEN)

    def _hit_all_hosts(self, verb: str, undo: str) -> None:
        """Begin a fault on all hosts together, and end it on one of them later than on the others."""
        off_ms, last = self._chance.choice((self._silence_ms(), self._chance.between(*COMMON_FAULT_MS))), self._node()
        for node in self._nodes:
            late_ms = self._chance.between(200, 3_000) if node == last else 0
            self._add(0, verb.format(node), off_ms + late_ms, undo.format(node))

    def _pulled_cable(self) -> None:
        cables = ["carrier", "second-cable"] if self._settings.link_count > 1 else ["carrier"]
        cable = f"{self._chance.choice(cables)} {self._node()}"
        self._add(0, f"{cable} off", self._chance.between(15_000, 40_000), f"{cable} on")

    def _bad_disk(self) -> None:
        """Stall the disk of one host or the storage of all, or make it read-only. Meanwhile a standby usually restarts."""
        chance = self._chance
        stalls = [f"stalls {chance.between(*FSYNC_MS)}" for _ in range(2)]
        fault = chance.choice(stalls if self._is_live else ("read-only", *stalls))
        for node in self._nodes if chance.happens(300) else self._node():
            self._add(0, f"disk {node} {fault}", 30_000, f"disk {node} none")
        if chance.happens(700):
            self._add(2_000, f"stop {self._nodes[-1]}", chance.between(5_000, 12_000), f"start {self._nodes[-1]}")

    def _boot_without_peer(self) -> None:
        """Switch one host off for long, and reboot another or all others meanwhile."""
        chance = self._chance
        away, *others = chance.shuffled(self._nodes)
        self._add(0, f"{chance.choice(('stop', 'power'))} {away}", chance.between(40_000, 60_000), f"start {away}")
        at_ms, verb = chance.between(0, 15_000), chance.choice(("stop", "power"))
        for node in others[: chance.between(1, len(others))]:
            self._add(at_ms, f"{verb} {node}", chance.between(5_000, 12_000), f"start {node}")

    def _loss(self) -> None:
        verb, undo = self._chance.choice((("power", "start"), ("power", "start"), ("isolate", "rejoin"), ("stop", "start")))
        node = self._node()
        self._add(0, f"{verb} {node}", self._chance.between(8_000, 40_000), f"{undo} {node}")

    def _hung_daemon(self) -> None:
        node, daemon = self._node(), self._chance.choice(("engine", "engine", "manager", "keeper"))
        self._add(0, f"pause {node} {daemon}", self._chance.choice((self._silence_ms(), 20_000)), f"resume {node}")

    def _slow_operation(self) -> None:
        """Move the main resource with one slow operation. Meanwhile a node joins or leaves, or another one has to coordinate."""
        chance, main, bystander = self._chance, self._main, self._nodes[-1]
        actions = {"db": ("demote", "promote"), "vm": ("migrate_to", "migrate_from"), "app": ("stop", "start")}[main]
        begin_ms, takes_ms = 4_000, chance.between(3_000, 20_000)
        self._add(0, f"slow {main} {chance.choice(actions)} {takes_ms}")
        trigger = chance.choice(("standby B A", f"ban B {'db-clone' if main == 'db' else main} A"))
        self._add(begin_ms, f"{trigger} on", takes_ms + 5_000, f"{trigger} off")

        meanwhile_ms = begin_ms + chance.between(500, takes_ms // 2)
        match chance.choice(("join", "join", "leave", "coordinate", "crash")):
            case "join":
                self._add(0, f"stop {bystander}", meanwhile_ms, f"start {bystander}")
            case "leave":
                self._add(meanwhile_ms, f"{chance.choice(('stop', 'power'))} {bystander}", takes_ms, f"start {bystander}")
            case "coordinate":
                self._add(meanwhile_ms, f"kill-manager {self._node()}")
            case "crash":
                self._add(meanwhile_ms, f"crash-service {self._node()} {main}")
        if trigger.startswith("ban") and chance.happens(600):  # The administrator loses patience with the slow node.
            self._add(chance.between(begin_ms, meanwhile_ms), "standby B A on", takes_ms + 5_000, "standby B A off")
        elif chance.happens(600):
            self._command(chance.between(begin_ms, meanwhile_ms))

    def _command(self, after_ms: int) -> None:
        by, target, for_ms = self._chance.choice(self._nodes), self._node(), self._chance.between(2_000, 15_000)
        match self._chance.choice(("cleanup", "refresh", "standby", "standby", "maintenance")):
            case "standby":
                self._add(after_ms, f"standby {by} {target} on", for_ms, f"standby {by} {target} off")
            case "maintenance":
                self._add(after_ms, f"maintenance {by} n{target} true", for_ms, f"maintenance {by} n{target} false")
            case verb:
                self._add(after_ms, f"{verb} {by}")
