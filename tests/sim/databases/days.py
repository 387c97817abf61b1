"""Draws a bad day for a database from a seed, and plays it. No acknowledged write may be lost, and the day must end well."""

from __future__ import annotations

from random import Random
from typing import NamedTuple

from standfast.agents.database.guard import LINK_PATIENCE_US
from standfast.base.database_reports import State
from standfast.base.ids import US_PER_MS, NodeId
from tests.sim.databases.database_cluster import ALL_SETUPS, DATABASE, NEUTRON, SETUPS, DatabaseCluster, Pace

PAUSES_MS = (0, 20, 60, 150, 400, 1000, 1700, 2500, 4000, 7000)
PACES = (Pace(), Pace(), Pace(1, 2), Pace(6, 0), Pace(0, 50), Pace(4, 40))
"""A replica that is always a little behind exposes a wrong order of steps in any incident, and not just in a rare one."""
LINK_PATIENCE_MS = LINK_PATIENCE_US // US_PER_MS
"""A primary drops its replica this long after their link has failed. If it is cut off just then, nobody else gets that record."""
RECOVERY_MS = 100_000
"""This covers a server that hangs without a replica, which gets a minute."""

# P is the primary of the moment, R another server, and X any of them. K is a small number, and a list is one incident.
INCIDENTS: tuple[tuple[str | int, ...], ...] = (
    ("power X",),
    ("power P", 5000, "start P"),
    ("power R", 3000, "power P", "start R", 6000),
    ("power P", "power R", 200, "start R", 8000),
    ("start X",),
    ("stop X",),
    ("isolate X",),
    ("isolate P", 6000),
    ("cut P R",),
    ("cut P R", 1700, "power P"),
    ("mend", "rejoin X"),
    ("freeze P", 5000, "thaw P"),
    ("kill-manager X",),
    ("kill-engine X",),
    ("kill-manager-after X K",),
    ("power-after X K",),
    ("pause X manager", 2500, "resume X"),
    ("disk X slow",),
    ("prefer X R INFINITY",),
    ("prefer X R INFINITY", "power-after R K"),
    ("prefer X R INFINITY", "power-after P K"),
    ("standby X P on", 2000, "standby X P off"),
    ("maintenance X cluster true",),
    ("server P kill",),
    ("server R kill",),
    ("server R kill", "power-after P K"),
    ("server P freeze", 14_000),
    ("server R freeze",),
    ("server P full", 6000),
    ("server X cut",),
    ("server R cut", 3000, "server R mend", "power-after P K"),
    ("server R cut", 3000, "server R mend", "kill-manager-after P K"),
    ("server R cut", 2500, "server R mend", 1100, "server R cut", 400, "power P"),
    ("server X mend",),
    ("server R lag",),
    ("server R lag", 1000, "power P", "server R kill", 4000),
    ("server R lag", 1000, "power P", 3000, "server R mend"),
    ("server X slow-start 60",),
    ("server R slow-link",),
    ("server R hold", 1000, "power P", 4000),
    ("server X crowd",),
    ("server R refuse-logins", "isolate P", 4000, "rejoin P", 3000),
    ("server P cut", 200, "power P", 3000, "power R", "server P mend", "start P", 4000),
    ("server P localhost", "server P kill", 4000),
    ("server R localhost", "server R kill", 2000, "power P", 4000),
    ("server R raise-limit", "server R kill", 3000, "prefer X R INFINITY", 1000, "power-after X K"),
    ("server P slow-launch", "prefer X R INFINITY"),
)
UPSETS: tuple[tuple[str | int, ...], ...] = (
    ("ambush S", "server R cut"),
    ("ambush S", "cut P R"),
    ("ambush S", "isolate P"),
    ("ambush S", "isolate R"),
    ("ambush S", "power R"),
    ("ambush S", "server R freeze"),
    ("ambush S", "server R lag", 500, "server R kill"),
    ("ambush S", "server P slow-link", "prefer X R INFINITY"),
    ("server R cut", 2500, "ambush S", "server R slow-link"),
    ("ambush S", "server R cut", LINK_PATIENCE_MS - 50, "isolate P"),
    ("ambush S", "server R cut", LINK_PATIENCE_MS + 50, "isolate P"),
)
"""What may leave a replica behind the primary. The fault S strikes the primary if the replica's host has yet to learn that."""
AFTERMATH: tuple[str | int, ...] = (3500, "ambush off", "rejoin R", "start R", "server R mend", 4000)
NEUTRON_SEEDS_FROM = 100_000
"""All seeds from this one on have Neutron as the third vote. Below it, every eighth has."""
NEUTRON_INCIDENTS: tuple[tuple[str | int, ...], ...] = (
    ("qnetd away",),
    ("qnetd away", 1000, "power X", 6000, "qnetd works", 18_000),
    ("qnetd slow",),
    ("qnetd works",),
    ("qnetd cut X",),
    ("neutron late",),
    ("neutron delete note",),
    ("cut P R", 4000, "neutron delete lock", "qnetd cut P", 18_000),
    ("qnetd cut R", "cut P R", 4000, "neutron delete lock", "neutron delete note", "qnetd cut P", "qnetd mend R", 18_000),
    ("power R", 4000, "power P", "start R", 38_000),
    ("power R", 9000, "power P", "neutron delete lock", "start R", 22_000),
    ("neutron late", "power R", 6000, "power P", "start R", 45_000),
    ("power P", "power R", 200, "start R", 22_000, "power R", "neutron delete lock", "start P", 22_000),
    (
        "qnetd away",
        "kill-manager R",
        "pause R manager",
        "server R kill",
        9000,
        "power P",
        "power R",
        "qnetd works",
        "start R",
        22_000,
    ),
)
"""The commands for qnetd work on Neutron too. The long pauses let a host that has booted alone get the vote."""
OPENINGS: tuple[tuple[str | int, ...], ...] = (
    (),
    (),
    (),
    (),
    (),
    (),
    ("server P back-up", 1500, "maintenance P cluster true", 500, "server P restore", 2500, "maintenance P cluster false", 3000),
    ("server P back-up", 1000, "server R kill", 5000, "server P swap older"),
    ("server P back-up", 1000, "server R kill", 5000, "server P swap older", "server P start-by-hand"),
    ("server P swap another",),
    ("server R swap another",),
)
"""What befalls a copy while the pair is whole. With a second fault at that time, no cluster could keep every write."""


class Day(NamedTuple):
    kind: str
    setup: str
    old_level: int
    pace: Pace
    incidents: tuple[tuple[str | int, ...], ...]


def draw_day(seed: int) -> Day:
    chance = Random(seed)
    kind, setup = chance.choice(("pgsql", "mysql")), chance.choice(("witness", *SETUPS))
    old_level = 7 if chance.random() < 0.15 else 0
    incidents = [(*chance.choice(INCIDENTS), chance.choice(PAUSES_MS)) for _ in range(chance.randint(1, 5))]
    if chance.random() < 0.5:  # An ambush finds most while the pair is still whole.
        incidents.insert(chance.choice((0, 0, 1)), (*chance.choice(UPSETS), *AFTERMATH))
    if seed >= NEUTRON_SEEDS_FROM or seed % 8 == 0:
        setup = NEUTRON
        for _ in range(chance.randint(1, 2)):
            incidents.insert(chance.choice((0, 0, 1, 2)), (*chance.choice(NEUTRON_INCIDENTS), chance.choice(PAUSES_MS)))
    if old_level:
        for node in chance.sample(range(1, ALL_SETUPS[setup].host_count + 1), 2):
            incidents.insert(chance.randrange(len(incidents)), (f"upgrade {node}", chance.choice(PAUSES_MS)))
    elif opening := chance.choice(OPENINGS):
        incidents.insert(0, (*opening, 5000))
    return Day(kind, setup, old_level, chance.choice(PACES), tuple(incidents))


def play_day(seed: int, *, tells: bool = False) -> DatabaseCluster:
    """Raise WriteLost, or another AssertionError if the day does not end with a primary and its replicas."""
    day, chance = draw_day(seed), Random(-seed)
    cluster = DatabaseCluster(day.kind, day.setup, seed=seed, old_level=day.old_level)
    cluster.set_pace(day.pace)
    if tells:
        print(day)
        cluster.world.heard.append(lambda at_us, node, text: print(f"{at_us / 1e6:8.3f} n{node} {text}"))
    nodes = list(cluster.servers)
    for incident in day.incidents:
        primary = cluster.primary or chance.choice(nodes)
        others = [node for node in nodes if node != primary]
        in_sync = [node for node in others if (report := cluster.reports().get(f"n{node}")) and report.state is State.IN_SYNC]
        cast = {"P": primary, "R": chance.choice(in_sync or others), "X": chance.choice(nodes), "K": chance.randrange(60)}
        cast["S"] = chance.choice(("power", "power", "isolate"))
        for step in incident:
            step = step if isinstance(step, int) else " ".join(str(cast.get(word, word)) for word in step.split())  # noqa: PLW2901
            if tells and isinstance(step, str):
                print(f"{cluster.world.now_us / 1e6:8.3f} ==== {step}")
            cluster.play(step)
    _repair(cluster)
    assert all(cluster.acknowledged <= server.values() for server in cluster.servers.values() if server.is_primary)
    return cluster


def _repair(cluster: DatabaseCluster) -> None:
    """Bring everything back, and do what doctor tells an owner: clean a failed start up, and rebuild a copy that cannot follow.

    No old data is accepted.
    """
    world = cluster.world
    cluster.play("mend", "qnetd works")
    for node, machine in world.machines.items():
        machine.interruption = None
        cluster.play(f"rejoin {node}", f"disk {node} none", f"start {node}")
    for node in cluster.servers:
        cluster.play(f"server {node} mend")
    for _ in range(RECOVERY_MS // 5000):
        for node in world.hosts:  # A fencing that was under way may have switched a host off.
            cluster.play(f"start {node}")
        cluster.play(2000)
        if cluster.is_whole:
            return
        cluster.play("maintenance 1 cluster false", "prefer 1 1 0", *(f"standby 1 {node} off" for node in cluster.servers))
        cluster.play(3000)
        if cluster.is_whole:
            return
        if cluster.has_failed_start:
            cluster.play("cleanup 1")
        for node in _copies_that_cannot_follow(cluster) if cluster.takes_writes else ():
            cluster.play(f"server {node} rebuild")
    raise AssertionError(f"{DATABASE} is not whole again: {cluster.reports()}")


def _copies_that_cannot_follow(cluster: DatabaseCluster) -> list[NodeId]:
    reports = cluster.reports()
    found = ((node, reports.get(server.name)) for node, server in cluster.servers.items())
    return [node for node, report in found if report is not None and (report.state is State.DIVERGED or report.lag_s)]
