"""Draws short days with one incident each: those that some guess is for, and those that mislead one.

The cases take turns, so all are equally frequent. The field is not like that, so read the totals of each case too.
Besides the usual fault commands, a day has those of neighbour.py and costs.py.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from standfast.sim.seeded_random import SeededRandom
from tests.sim.runs.run_plan import RunPlan, read

PAIR = "nodes=2 two_node=yes setup=init"
FENCED_PAIR = f"{PAIR} fencing=yes delay=base"
WITNESSED, TRIO = "nodes=2 witness=yes setup=init", "nodes=3 setup=init"
ADDRESS, SERVICE = "resources=vip", "resources=vip+app"
PAIRS = (f"{PAIR} {ADDRESS}", f"{PAIR} {ADDRESS}", f"{PAIR} {SERVICE}")
CLUSTERS = (*PAIRS, *PAIRS, f"{FENCED_PAIR} {SERVICE}", f"{WITNESSED} {ADDRESS}", f"{WITNESSED} {SERVICE}", f"{TRIO} {SERVICE}")
MAJORITIES = (f"{TRIO} {SERVICE}", f"{WITNESSED} {SERVICE}")
PREEMPTING = "nodes=2 two_node=yes setup=import resources=vip+check"
"""An imported keepalived pair, whose address returns to n1."""
HURRIED = (
    f"{PAIR} {ADDRESS} has_early_takeover=yes",
    "nodes=2 two_node=yes resources=vip+grouped addresses=9",
    f"{WITNESSED} {ADDRESS}",
)
SWITCHES = ("plain", "plain", "plain", "plain", "suppress", "proxy", "ovn")

INCIDENT_MS, INCIDENT_AFTER_CENSUS_MS = 6_000, 14_000
LOSS_MS = (12_000, 22_000)
RECOVERY_MS = 8_000
FAILBACK_MS = 65_000
"""A day with a preferred node goes on for this long, because a failback that is only postponed has not been saved."""


class Day(NamedTuple):
    """The costs of a day count from `incident_ms` on."""

    case: str
    plan: RunPlan
    incident_ms: int


class _Drawing:
    """Collects the lines of one day's plan. A is the holder and B its standby. Times count from the incident."""

    def __init__(self, seed: int) -> None:
        self.chance = SeededRandom(seed, "short day")
        self.loss_ms = self.chance.between(*LOSS_MS)
        self.lines: list[str] = []
        self.incident_ms = self.end_ms = 0
        self._seed = seed

    def set_up(self, clusters: tuple[str, ...], *, switch: str = "", knows_neighbour: int = 700, lan: str = "") -> None:
        """Draw the cluster and its surroundings. `knows_neighbour` is the chance per 1,000 that the nodes have talked to it."""
        chance = self.chance
        switch = switch or chance.choice(SWITCHES)
        lan = lan or chance.choice(("shared", "shared", "shared", "apart"))
        self.incident_ms = (INCIDENT_AFTER_CENSUS_MS if switch == "ovn" else INCIDENT_MS) + chance.below(1_000)
        self.lines += [f"cluster seed={self._seed} addresses=1 clients=1 lan={lan} {chance.choice(clusters)}"]
        self.lines += [f"at 0ms switch {switch}", f"at 0ms slow app stop {chance.choice((50, 400, 2_000))}", "at 2500ms cast vip"]
        if chance.happens(500):
            self.lines.append("at 2600ms kill-keeper B")  # It forgets the client, which now has the holder's MAC.
        if chance.happens(knows_neighbour):
            self.lines.append("at 3s neighbour talks")
        if chance.happens(800):
            self.lines.append("at 3s nodes-talk")
        if switch == "ovn" and chance.happens(300):
            self.lines.append("at 0ms pings dropped")

    def add(self, after_ms: int, verb: str, for_ms: int = 0, undo: str = "") -> None:
        at_ms = self.incident_ms + after_ms
        self.lines.append(f"at {at_ms}ms {verb}" + (f" until {at_ms + for_ms}ms {undo}" if undo else ""))
        self.end_ms = max(self.end_ms, at_ms + for_ms + RECOVERY_MS)

    def lose(self, verb: str, undo: str) -> None:
        self.add(0, verb, self.loss_ms, undo)


def _loss(clusters: tuple[str, ...], verb: str, undo: str, **surroundings) -> Callable[[_Drawing], None]:
    def draw(day: _Drawing) -> None:
        day.set_up(clusters, **surroundings)
        day.lose(verb, undo)

    return draw


def _death_with_neighbour(node: str, switch: str = "") -> Callable[[_Drawing], None]:
    """The neighbour is a guest of the host that dies, or of its hypervisor. It may be a client too."""

    def draw(day: _Drawing) -> None:
        day.set_up(PAIRS, switch=switch, lan="shared", knows_neighbour=1000)
        if day.chance.happens(500):
            day.add(-1_000, "neighbour asks")
        day.lose(f"power {node}", f"start {node}")
        day.lose("neighbour off", "neighbour on")

    return draw


def _standby_cut_off_briefly(day: _Drawing) -> None:
    """The cut only just outlasts the timeout of a fast cluster. It recurs after the nodes have met again."""
    day.set_up((f"{PAIR} {ADDRESS}",), switch="plain", knows_neighbour=300)
    for at_ms in (0, 6_000):
        day.add(at_ms, "port B blocks", day.chance.between(450, 1_500), "port B forwards")


def _switch_reboot(day: _Drawing) -> None:
    day.set_up(CLUSTERS)
    day.lose("port all blocks", "port all forwards")


def _foreign_host_stays(day: _Drawing) -> None:
    """Another host takes the address while it is stopped, as a keepalived does that somebody has forgotten."""
    day.set_up(CLUSTERS)
    day.add(0, "role A vip Stopped", 4_000, "role A vip Started")
    day.add(3_000, "stranger on", day.loss_ms, "stranger off")


def _foreign_host_and_death(day: _Drawing) -> None:
    day.set_up(CLUSTERS)
    day.add(0, "stranger on", day.loss_ms, "stranger off")
    day.add(day.chance.between(500, 8_000), "power A", day.loss_ms, "start A")


def _flapping(verb: str, undo: str) -> Callable[[_Drawing], None]:
    """Each outage outlasts the cluster's timeout, and the next one follows soon."""

    def draw(day: _Drawing) -> None:
        cluster = day.chance.choice((*CLUSTERS, PREEMPTING))
        day.set_up((cluster,), switch="plain")
        dark_ms = 7_000 if SERVICE in cluster else day.chance.choice((800, 2_000))
        lit_ms = day.chance.choice((300, 800, 3_000))
        for at_ms in range(0, 24_000, dark_ms + lit_ms):
            day.add(at_ms, verb, dark_ms, undo)

    return draw


def _lossy_link(day: _Drawing) -> None:
    """Most of the cluster's packets from and to one node are lost. A cluster with services needs a worse link to notice."""
    cluster = day.chance.choice((*CLUSTERS, PREEMPTING))
    day.set_up((cluster,), switch="plain")
    node, loss = day.chance.choice("AB"), day.chance.choice((900, 960) if SERVICE in cluster else (600, 700, 800, 900))
    day.add(0, f"lossy {node} {loss}", 24_000, f"lossy {node} 0")


def _cable_is_replugged(day: _Drawing) -> None:
    """The switch port forwards only some seconds after the carrier is back, as with the spanning tree protocol."""
    day.set_up(PAIRS, switch="plain", lan="shared", knows_neighbour=500)
    node, blocks_ms = day.chance.choice("AB"), day.chance.choice((2_000, 8_000))
    day.add(0, f"carrier {node} off", 8_000, f"carrier {node} on {blocks_ms}")
    day.end_ms += blocks_ms


def _preferred_node_returns(times: int, *, then: tuple[str, str] | None = None) -> Callable[[_Drawing], None]:
    """The preferred node is lost and returns. The fault `then` hits its successor soon afterwards."""

    def draw(day: _Drawing) -> None:
        cluster = PREEMPTING if then else day.chance.choice((PREEMPTING, f"{PAIR} {SERVICE}", f"{TRIO} {SERVICE}"))
        day.set_up((cluster,), switch="plain", lan="shared")
        if cluster != PREEMPTING:
            day.add(-2_000, "move A A")
        verb, undo = day.chance.choice((("port A blocks", "port A forwards"), ("freeze A", "thaw A")))
        for number in range(times):
            day.add(number * 14_000, verb, 8_000, undo)
        if then:
            day.add(times * 14_000, then[0], day.loss_ms, then[1])
        day.end_ms = day.incident_ms + times * 14_000 + FAILBACK_MS

    return draw


CASES: dict[str, Callable[[_Drawing], None]] = {
    "holder-dies": _loss(CLUSTERS, "power A", "start A"),
    "holder-freezes": _loss(CLUSTERS, "freeze A", "thaw A"),
    "holder-cut-off": _loss(PAIRS, "port A blocks", "port A forwards"),
    "standby-cut-off": _loss(PAIRS, "port B blocks", "port B forwards"),
    "lonely-standby-cut-off": _loss(PAIRS, "port B blocks", "port B forwards", switch="plain", knows_neighbour=0),
    "standby-cut-off-briefly": _standby_cut_off_briefly,
    "heartbeats-filtered": _loss(CLUSTERS, "filter A B", "mend A B"),
    "switch-reboots": _switch_reboot,
    "holder-dies-with-neighbour": _death_with_neighbour("A"),
    "standby-dies-with-neighbour": _death_with_neighbour("B"),
    "holder-dies-on-unnamed-network": _loss(PAIRS, "power A", "start A", switch="plain", knows_neighbour=0, lan="apart"),
    "hypervisor-cut-off": _loss(PAIRS, "port A blocks", "port A forwards", switch="ovn", lan="shared"),
    "hypervisor-dies": _death_with_neighbour("A", "ovn"),
    "foreign-host-stays": _foreign_host_stays,
    "foreign-host-and-death": _foreign_host_and_death,
    "minority-cut-off": _loss(MAJORITIES, "isolate A", "rejoin A", switch="plain"),
    "hurried-holder-dies": _loss(HURRIED, "power A", "start A", switch="plain"),
    "port-flaps": _flapping("port A blocks", "port A forwards"),
    "standby-port-flaps": _flapping("port B blocks", "port B forwards"),
    "heartbeats-flap": _flapping("filter A B", "mend A B"),
    "link-is-lossy": _lossy_link,
    "cable-is-replugged": _cable_is_replugged,
    "one-way-cut": _loss(PAIRS, "cut A -> B", "mend A B"),
    "preferred-node-returns": _preferred_node_returns(1),
    "preferred-node-flaps": _preferred_node_returns(3),
    "check-fails-after-return": _preferred_node_returns(1, then=("sick B", "cure B")),
}


def choose_short_day(seed: int) -> Day:
    case = list(CASES)[seed % len(CASES)]
    day = _Drawing(seed)
    CASES[case](day)
    text = "\n".join(f"> {line}" for line in (*day.lines, f"safety {day.end_ms}ms"))
    return Day(case, read(text), day.incident_ms)
