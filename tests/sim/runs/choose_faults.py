"""Derives a run's plan from a seed: the cluster, the network, the faults and their times, and what stays broken at the end.

This module sets the probabilities and ranges. fault_commands.py implements the faults.

Each seed leaves out whole kinds of faults, because a run with all faults never shows what happens when only one occurs. Many
choices have a random stream of their own, so that adding one does not change the plans of other seeds.

Review the ranges as carefully as code. The one bug that Jepsen found in TigerBeetle was in a case that no fuzzer generated.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.runs.engine_run import is_mixed
from tests.sim.runs.run_plan import Fault, RunPlan
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.faulty_agents import next_stall
from tests.sim.world.faulty_neutron import EXTRAS, RESERVABLE, ApiFault

CONFIGURED_MS = 4_000
"""Faults begin at this time, when the cluster is running. The runs of engine_run.py cover faults during startup."""

FAULTS_MAX = 120

FENCED_SEEDS = 300
"""Seeds per 1,000 that get a fence device, among clusters of three or more nodes that stop without quorum.

Nodes that continue without quorum would keep fencing each other for as long as they are partitioned.
"""

FENCED_PAIR_SEEDS = 500
"""Seeds per 1,000 that get a fence device, among `two_node` clusters.

A partitioned node then fences its peer before it takes over. Half of these seeds set `pcmk_delay_base` or `pcmk_delay_max`,
which exist to decide such fencing races.
"""

QNETD_SEEDS = 300
"""Seeds per 1,000 that get a third vote from corosync-qnetd, among two-node clusters without fencing."""

CLOUD_SEEDS = 200
"""Seeds per 1,000 that run on cloud servers, whose network ports the coordinator manages."""

BUSY_SEEDS = 20
"""Seeds per 1,000 whose only fault is an overloaded host.

The host gets a tenth of a processor or much less for half a minute, while a hundred resources are configured.
"""

BUSY_MS = 36_000

STALLING_SEEDS = 100
"""Seeds per 1,000 that run on overcommitted hypervisors, where a host sometimes stalls for a few tenths of a second."""

KEEPER_SEEDS = 150
"""Seeds per 1,000 that occasionally kill or pause only the address keeper's process."""

RETURNING_SEEDS = 150
"""Seeds per 1,000 that lose one host several times in a row, each time soon after it has come back."""

AGAIN_MS = 20
"""Half of the commands that stop a node are sent a second time, after this delay."""

MANY = 3
POWER_LOST_SEEDS = 250
"""Seeds per 1,000 in which all nodes lose power right after a configuration change, up to three times.

Only clusters of three or more nodes are eligible.
"""

APART_SEEDS = 300
"""Seeds per 1,000 in which administrators change the configuration while a host is frozen or cut off.

They make changes on another host and, if possible, on the absent host too.
"""

REPLACED_SEEDS = 150
"""Seeds per 1,000 that reinstall a host or restore it from a backup, and boot it before its network is connected.

Only two-node clusters are eligible. With three nodes, replacing a disk can leave two nodes without an acknowledged change.
"""

LONG_SEEDS = 250
"""Seeds per 1,000 that are long runs with rarer faults. A failure that takes minutes to develop cannot appear in 30 s."""


def choose_plan(seed: int, *, has_reliable_fencing: bool = False) -> RunPlan:
    """Return the plan that `seed` determines. With `has_reliable_fencing`, it has a fence device that may fail but never lies."""
    return _PlanChoice(seed, has_reliable_fencing=has_reliable_fencing).plan()


class _PlanChoice:
    def __init__(self, seed: int, *, has_reliable_fencing: bool) -> None:
        self._seed = seed
        self._has_reliable_fencing = has_reliable_fencing
        self._chance = SeededRandom(seed, "plan")
        self._kinds: dict[str, Callable[[int], list[Fault]]] = {
            "crash": self._crash,
            "engine": lambda at: [Fault(at, f"kill-engine {self._node()}")],
            "manager": lambda at: [Fault(at, f"kill-manager {self._node()}")],
            "power_of_all": self._power_of_all,
            "pause": self._pause,
            "freeze": self._freeze,
            "cpu-bursts": lambda at: [Fault(at, f"cpu-bursts {self._node()} {self._chance.choice((500, 3_000, 10_000))}")],
            "between_effects": self._between_effects,
            "wall": lambda at: [Fault(at, f"wall {self._node()} {self._chance.choice((-3600, -1, 1, 30, 3600))}")],
            "halves": self._halves,
            "isolate": self._isolate,
            "pair": lambda at: self._pair(at, one_way=False),
            "one_way": lambda at: self._pair(at, one_way=True),
            "link": self._link,
            "bridge": self._bridge,
            "one_by_one": self._one_by_one,
            "lan": self._lan,
            "carrier": self._carrier,
            "network": self._conditions,
            "disk": self._disk,
            "flip_byte": self._flip_byte,
            "agent": self._agent,
            "stranger": lambda at: [self._for(at, "stranger on", "stranger off", 12_000)],
            "by_hand": self._by_hand,
            "stop": self._stop,
            "votes": lambda at: [Fault(at, f"votes {self._node()} {self._chance.between(1, self._nodes)}")],
            "replay": lambda at: [Fault(at, f"replay {self._node()}")],
            "move": self._move,
            "standby": self._standby,
            "role": self._role,
        }

    def plan(self) -> RunPlan:
        """Choose the cluster's settings, the network conditions, the faults, and what stays broken at the end."""
        chance = self._chance
        self._nodes = nodes = chance.choice((2, 2, 3, 3, 3, 4, 5))
        links = chance.choice((1, 1, 2))
        alone = nodes == 2 and chance.happens(600)
        two_node = alone and chance.happens(500)
        waits = chance.happens(150)
        policy = "ignore" if alone and not two_node else chance.choice(("stop", "stop", "stop", "freeze", "ignore"))
        settings = ClusterSettings(
            nodes=nodes,
            links=links,
            two_node=two_node,
            wait_for_all=waits,
            policy=policy,
            lan=chance.choice(("shared", "shared", "apart")),
            resources=chance.choice(("vip", "vip", "vip+svc")),
            clients=chance.choice((1, 2)),
            ppm=chance.choice((0, 50, 500)),
            mixed=is_mixed(self._seed),
        )
        settings = self._with_cloud(self._with_qnetd(self._with_power_switch(settings)))
        settings, another_disk = self._another_disk(settings)
        kinds = [kind for kind in self._kinds if chance.happens(300)] or ["crash"]
        is_long = chance.happens(LONG_SEEDS)
        safety_ms = (chance.between(120, 300) if is_long else chance.between(12, 40)) * 1_000
        every_ms = chance.choice((4_000, 8_000, 16_000) if is_long else (400, 1_500, 4_000, 8_000))
        faults: list[Fault] = []
        at_ms = CONFIGURED_MS
        while at_ms < safety_ms and len(faults) < FAULTS_MAX:
            faults += self._kinds[chance.choice(kinds)](at_ms)
            at_ms += 1 + chance.below(2 * every_ms)
        faults += self._load(safety_ms, (2_000, 6_000, 20_000) if is_long else (500, 2_000, 6_000))
        faults += self._fencing(settings, safety_ms)
        faults += self._power_loss_after_change(settings, safety_ms)
        faults += self._changes_apart(settings, safety_ms)
        faults += self._cloud(settings, safety_ms)
        faults += self._qnetd(settings, safety_ms)
        faults += self._address_keeper(settings, safety_ms)
        faults += self._returning(safety_ms)
        faults += self._stalls(safety_ms)
        faults += another_disk
        core, broken = self._end(settings)
        conditions = self._network_conditions()
        if busy := self._busy_host(settings):
            return RunPlan(
                self._seed, settings, NetworkConditions(), busy, tuple(map(NodeId, range(1, self._nodes + 1))), (), BUSY_MS
            )
        return RunPlan(self._seed, settings, conditions, tuple(sorted(faults, key=lambda f: f.at_ms)), core, broken, safety_ms)

    # ---- helpers ----------------------------------------------------------------------------------------------------

    def _node(self) -> int:
        return self._chance.between(1, self._nodes)

    def _some(self, count: int) -> list[int]:
        return self._chance.shuffled(list(range(1, self._nodes + 1)))[:count]

    def _for(self, at: int, verb: str, undo: str, longest_ms: int) -> Fault:
        return Fault(at, verb, at + self._chance.between(50, longest_ms), undo)

    def _long_ms(self) -> int:
        return self._chance.choice((300, 1_500, 6_000, 15_000))

    def _network_conditions(self) -> NetworkConditions:
        chance = self._chance
        if chance.happens(500):
            return NetworkConditions(delay_us=chance.between(50, 2_000), jitter_us=100)
        return NetworkConditions(
            delay_us=chance.between(50, 5_000),
            jitter_us=chance.choice((100, 1_000, 10_000, 50_000)),
            loss=chance.choice((0, 10, 50, 100)),
            duplication=chance.choice((0, 50, 500)),
            corruption=chance.choice((0, 0, 5, 50)),
        )

    def _load(self, safety_ms: int, pauses_ms: tuple[int, ...]) -> list[Fault]:
        every_ms = self._chance.choice(pauses_ms)
        out, at = [], CONFIGURED_MS - 500
        while at < safety_ms:
            out.append(Fault(at, f"mark {self._node()}"))
            at += 1 + self._chance.below(2 * every_ms)
        return out

    def _with_power_switch(self, settings: ClusterSettings) -> ClusterSettings:
        """Return the settings with a fence device for some seeds, and unchanged for the others."""
        chance = SeededRandom(self._seed, "fencing")
        if self._has_reliable_fencing:
            is_pair = settings.nodes == 2
            return replace(settings, fencing=True, policy="stop", two_node=is_pair, delay="base" if is_pair else "")
        if settings.nodes > 2:
            return replace(settings, fencing=settings.policy == "stop" and chance.happens(FENCED_SEEDS))
        if not settings.two_node or not chance.happens(FENCED_PAIR_SEEDS):
            return settings
        delay = chance.choice(("", "", "base", "max"))
        return replace(settings, fencing=True, policy="stop", delay=delay)

    def _fencing(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return the malfunctions of the fence device, if the cluster has one."""
        chance = SeededRandom(self._seed, "switch")
        if not settings.fencing:
            return []
        out, at = [], CONFIGURED_MS + chance.below(6_000)
        while at < safety_ms:
            behaviour = chance.choice(
                ("works", "down", "hangs", "slow", "mute", "works" if self._has_reliable_fencing else "lies")
            )
            out.append(Fault(at, f"fence-device {behaviour}", at + chance.between(2_000, 12_000), "fence-device works"))
            at += 4_000 + chance.below(16_000)
        return out

    def _with_qnetd(self, settings: ClusterSettings) -> ClusterSettings:
        """Return the settings with a quorum device for some seeds, and unchanged for the others."""
        chance = SeededRandom(self._seed, "qnetd")
        if settings.nodes != 2 or settings.fencing or not chance.happens(QNETD_SEEDS):
            return settings
        return replace(settings, two_node=False, policy="stop", qnetd=True)

    def _qnetd(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return the faults of the qnetd server and of the nodes' paths to it, if the cluster has a quorum device."""
        chance = SeededRandom(self._seed, "votes")
        if not settings.qnetd:
            return []
        out, at = [], CONFIGURED_MS + chance.below(6_000)
        while at < safety_ms:
            until = at + chance.choice((100, 1_500, 6_000, 20_000))
            node = chance.between(1, 2)
            verb, undo = chance.choice(
                (("away", "works"), ("slow", "works"), (f"cut {node}", f"mend {node}"), (f"cut {node}", f"mend {node}"))
            )
            out.append(Fault(at, f"qnetd {verb}", until, f"qnetd {undo}"))
            if chance.happens(250):  # Partition the nodes, then cut one of them off from qnetd. It may have the vote.
                parted = at + chance.between(100, 3_000)
                out.append(Fault(parted, "cut 1 2", parted + 24_000, "mend 1 2"))
                lost = parted + chance.between(3_000, 8_000)
                out.append(Fault(lost, f"qnetd cut {node}", lost + 15_000, f"qnetd mend {node}"))
            at += 1_000 + chance.below(16_000)
        return out

    def _with_cloud(self, settings: ClusterSettings) -> ClusterSettings:
        """Return the settings with a cloud mode for some seeds, and unchanged for the others.

        The modes that allow the address on one node at a time are only for clusters in which at most one partition acts.
        """
        chance = SeededRandom(self._seed, "cloud")
        if not chance.happens(CLOUD_SEEDS):
            return settings
        mode = chance.choice(("pairs", "exclusive", "exclusive", "fenced", "fenced"))
        return replace(settings, cloud="pairs" if settings.goes_on_alone else mode)

    def _busy_host(self, settings: ClusterSettings) -> tuple[Fault, ...]:
        """Return, for some seeds, faults that overload the host with the address while a hundred resources are configured.

        The host gets a tenth of a processor, or so little that its manager answers seconds late.
        """
        chance = SeededRandom(self._seed, "busy")
        if not chance.happens(BUSY_SEEDS):
            return ()
        node, at = chance.between(1, settings.nodes), CONFIGURED_MS + chance.below(1_000)
        configured = Fault(at + 1_000 + chance.below(1_000), f"resources {chance.between(1, settings.nodes)} 100")
        share = chance.choice((100, 5))
        return (
            Fault(at, f"move {node} {node}"),
            Fault(at + 1_000, f"busy {node} {share}", at + 31_000, f"busy {node} 1000"),
            configured,
        )

    def _cloud(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return faults of the cloud's API and other users' writes to the ports, if the cluster runs in a cloud."""
        chance = SeededRandom(self._seed, "air")
        if not settings.cloud:
            return []
        airs = chance.shuffled([api_fault.value for api_fault in ApiFault if api_fault is not ApiFault.WORKS])[:4]
        out, at = [], chance.choice((1_000, CONFIGURED_MS + 4_000))
        while at < safety_ms:
            out.append(Fault(at, f"cloud {chance.choice(airs)}", at + chance.between(500, 8_000), "cloud works"))
            at += 4_000 + chance.below(30_000)
        at = CONFIGURED_MS + chance.below(8_000)
        while at < safety_ms and chance.happens(700):
            out.append(Fault(at, f"foreign-write {chance.between(1, settings.nodes)}"))
            at += 1_000 + chance.below(12_000)
        return out + self._cloud_users(settings, safety_ms)

    def _cloud_users(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return actions of the cloud's users: commands, disabled port security, a full quota and reserved addresses."""
        chance = SeededRandom(self._seed, "cloud users")
        out, at = [], CONFIGURED_MS + 2_000 + chance.below(8_000)
        while at < safety_ms:
            node, until = chance.between(1, settings.nodes), at + chance.between(1_000, 20_000)
            match chance.choice(("command", "command", "command", "security", "quota", "reserve")):
                case "command":
                    out.append(Fault(at, f"openstack {node} {chance.choice(('allow', 'revoke'))} {chance.choice(EXTRAS)}"))
                case "security":
                    out.append(Fault(at, f"port-security {node} off", until, f"port-security {node} on"))
                case "quota":
                    out.append(Fault(at, "port-quota full", until, "port-quota free"))
                case "reserve":
                    address = chance.choice(RESERVABLE)
                    out.append(Fault(at, f"reserve-address {address}", until, f"free-address {address}"))
            at += 1_000 + chance.below(12_000)
        return out

    def _returning(self, safety_ms: int) -> list[Fault]:
        """Return, for some seeds, faults that make one host disappear and come back several times."""
        chance = SeededRandom(self._seed, "returning")
        if not chance.happens(RETURNING_SEEDS):
            return []
        node = chance.between(1, self._nodes)
        lose, back = chance.choice((("isolate", "rejoin"), ("pause", "resume"), ("freeze", "thaw"), ("carrier", "carrier")))
        ends = (f"{lose} {node} off", f"{back} {node} on") if lose == back else (f"{lose} {node}", f"{back} {node}")
        out, at = [], CONFIGURED_MS + chance.below(4_000)
        for _ in range(chance.between(2, 8)):
            until = at + chance.choice((600, 1_500, 3_000, 8_000))
            if until >= safety_ms:
                break
            out.append(Fault(at, ends[0], until, ends[1]))
            at = until + chance.between(200, 6_000)
        return out

    def _stalls(self, safety_ms: int) -> list[Fault]:
        """Return, for some seeds, short stalls of every host, at independent times."""
        chance = SeededRandom(self._seed, "stalls")
        if not chance.happens(STALLING_SEEDS):
            return []
        out, every_ms = [], chance.choice((2_000, 15_000))
        for node in range(1, self._nodes + 1):
            after_ms, for_ms = next_stall(chance, every_ms)
            at = CONFIGURED_MS + after_ms
            while at < safety_ms:
                out.append(Fault(at, f"stall {node} {for_ms}"))
                after_ms, for_ms = next_stall(chance, every_ms)
                at += after_ms
        return out

    def _another_disk(self, settings: ClusterSettings) -> tuple[ClusterSettings, list[Fault]]:
        """For some seeds, replace one host's disk and reboot that host several times while it is isolated.

        Return the settings and the faults. Most of these clusters are set up so that a host that boots alone becomes active.
        """
        chance = SeededRandom(self._seed, "another disk")
        if settings.nodes != 2 or not chance.happens(REPLACED_SEEDS):
            return settings, []
        if not settings.qnetd and not settings.fencing and chance.happens(700):
            settings = replace(settings, two_node=True, wait_for_all=False, boots_alone=True)

        node, other = chance.shuffled([1, 2])
        at = CONFIGURED_MS + 1_500 + chance.below(2_000)
        out = [Fault(CONFIGURED_MS + chance.below(500), f"back-up {node}")]
        # Make the nodes meet again, as in an older cluster.
        out.append(Fault(CONFIGURED_MS + 500, f"restart-engine {other} 300"))
        out += [Fault(at, f"{chance.choice(('reinstall', 'restore'))} {node}"), Fault(at, f"isolate {node}")]
        for _ in range(chance.between(2, 5)):
            out.append(Fault(at + 100, f"start {node}", at + 1_700, f"power {node}"))
            out += [Fault(at + 1_500, f"mark {by}") for by in (node, other) if chance.happens(500)]
            at += 1_800
        return settings, [*out, Fault(at, f"start {node}"), Fault(at + 1_000 + chance.below(3_000), f"rejoin {node}")]

    def _address_keeper(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return, for some seeds, faults that kill or pause only the address keeper's process."""
        chance = SeededRandom(self._seed, "keeper")
        if not chance.happens(KEEPER_SEEDS):
            return []
        out, at = [], CONFIGURED_MS + chance.below(6_000)
        while at < safety_ms:
            node = chance.between(1, settings.nodes)
            if chance.happens(500):
                out.append(Fault(at, f"kill-keeper {node}"))
            else:
                until = at + chance.choice((300, 1_500, 6_000))
                out.append(Fault(at, f"wedge-keeper {node}", until, f"resume {node}"))
            at += 1_000 + chance.below(10_000)
        return out

    def _power_loss_after_change(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return, for some seeds, a configuration change followed by a power failure of all nodes.

        Meanwhile some disks are slow or some managers are down. If the change was acknowledged, the first node back must have it.
        """
        chance = SeededRandom(self._seed, "oblivion")
        if settings.nodes < MANY or not chance.happens(POWER_LOST_SEEDS):
            return []
        out: list[Fault] = []
        for _ in range(chance.between(1, 3)):
            at = CONFIGURED_MS + chance.below(max(1, safety_ms - CONFIGURED_MS - 6_000))
            by, *others = chance.shuffled(list(range(1, settings.nodes + 1)))
            marked, lost = at + 100, at + 105 + chance.choice((20, 100, 400, 1_200))
            for node in others:
                how = chance.choice(("slow", "slow", "dead", "well"))
                if how == "slow":
                    out.append(Fault(at, f"disk {node} slow", lost + 3_000, f"disk {node} none"))
                elif how == "dead":
                    out.append(Fault(marked - chance.below(6), f"kill-manager {node}"))
                out.append(Fault(lost, f"power {node}", lost + chance.between(100, 1_500), f"start {node}"))
            out.append(Fault(marked, f"mark {by}"))
            out.append(Fault(lost, f"power {by}", lost + chance.between(2_000, 9_000), f"start {by}"))
        return out

    def _changes_apart(self, settings: ClusterSettings, safety_ms: int) -> list[Fault]:
        """Return, for some seeds, faults that repeatedly freeze or isolate a host during configuration changes."""
        chance = SeededRandom(self._seed, "apart")
        if not chance.happens(APART_SEEDS):
            return []
        out, at = [], CONFIGURED_MS + chance.below(3_000)
        away, *others = chance.shuffled(list(range(1, settings.nodes + 1)))
        while at < safety_ms - 8_000:
            back = at + chance.between(2_500, 8_000)
            verb, undo = chance.choice((("freeze", "thaw"), ("isolate", "rejoin")))
            out.append(Fault(at, f"{verb} {away}", back, f"{undo} {away}"))
            for node in (away, chance.choice(others)):
                out += [Fault(chance.between(at + 2_000, back), f"{change} {node}") for change in ("mark", "contest")]
            at = back + chance.choice((500, 3_000, 12_000))
        return out

    # ---- processes and power --------------------------------------------------------------------------------------------

    def _crash(self, at: int) -> list[Fault]:
        node = self._node()
        return [self._for(at, f"{self._chance.choice(('power', 'kill'))} {node}", f"start {node}", self._long_ms())]

    def _power_of_all(self, at: int) -> list[Fault]:
        return [
            Fault(
                at,
                f"{self._chance.choice(('power', 'power-after'))} {node}".replace(
                    f"power-after {node}", f"power-after {node} {n}"
                ),
                back,
                f"start {node}",
            )
            for n, node in enumerate(self._some(self._nodes))
            for back in (at + self._chance.between(200, 5_000),)
        ]

    def _stop(self, at: int) -> list[Fault]:
        node = self._node()
        told = self._for(at, f"stop {node}", f"start {node}", 15_000)
        return [told, *([replace(told, at_ms=at + AGAIN_MS)] if at % 2 else [])]

    def _pause(self, at: int) -> list[Fault]:
        node = self._node()
        what = self._chance.choice(("", "", " engine", " manager"))
        return [self._for(at, f"pause {node}{what}", f"resume {node}", self._long_ms())]

    def _freeze(self, at: int) -> list[Fault]:
        node = self._node()
        return [self._for(at, f"freeze {node}", f"thaw {node}{self._chance.choice(('', ' stood'))}", self._long_ms())]

    def _between_effects(self, at: int) -> list[Fault]:
        node, effects = self._node(), self._chance.below(40)
        if self._chance.happens(500):
            return [Fault(at, f"pause-after {node} {effects} {self._chance.choice((100, 1_000, 1_600, 2_300, 5_000))}")]
        return [self._for(at, f"power-after {node} {effects}", f"start {node}", 8_000)]

    # ---- links ------------------------------------------------------------------------------------------------------

    def _halves(self, at: int) -> list[Fault]:
        order = self._some(self._nodes)
        where = self._chance.between(1, self._nodes - 1)
        until = at + self._chance.between(50, self._long_ms())
        return [Fault(at, f"cut {a} {b}", until, f"mend {a} {b}") for a in order[:where] for b in order[where:]]

    def _isolate(self, at: int) -> list[Fault]:
        node = self._node()
        return [self._for(at, f"isolate {node}", f"rejoin {node}", self._long_ms())]

    def _pair(self, at: int, *, one_way: bool) -> list[Fault]:
        a, b = self._some(2)
        return [self._for(at, f"cut {a} -> {b}" if one_way else f"cut {a} {b}", f"mend {a} {b}", self._long_ms())]

    def _link(self, at: int) -> list[Fault]:
        a, b = self._some(2)
        return [self._for(at, f"cut {a} {b} link 0", f"mend {a} {b}", self._long_ms())]

    def _bridge(self, at: int) -> list[Fault]:
        """Split the cluster into two halves, except for one node that still reaches both."""
        order = self._some(self._nodes)
        middle, rest = order[0], order[1:]
        half = len(rest) // 2
        until = at + self._chance.between(50, self._long_ms())
        assert middle
        return [Fault(at, f"cut {a} {b}", until, f"mend {a} {b}") for a in rest[:half] for b in rest[half:]]

    def _one_by_one(self, at: int) -> list[Fault]:
        """Isolate some nodes one by one, and reconnect them in a random order."""
        some = self._some(self._chance.between(1, self._nodes))
        back = self._chance.shuffled(some)
        step = self._chance.between(50, 1_500)
        begin = at + step * len(some) + self._chance.below(3_000)
        return [
            Fault(at + step * n, f"isolate {node}", begin + step * back.index(node), f"rejoin {node}")
            for n, node in enumerate(some)
        ]

    def _lan(self, at: int) -> list[Fault]:
        """Cut only the LAN segment of the failover IP, between two nodes or between a node and a client."""
        a, b = self._some(2)
        if self._chance.happens(500):
            b = 100
        way = self._chance.choice((f"{a} {b}", f"{a} -> {b}", f"{b} -> {a}"))
        return [self._for(at, f"lan-cut {way}", f"lan-mend {a} {b}", self._long_ms())]

    def _carrier(self, at: int) -> list[Fault]:
        """Unplug a node's cable for a while. The switch port's delay after that is derived from `at`, which is random."""
        node = self._node()
        port_ms = (0, 20, 300, 3_000)[at % 4]
        return [self._for(at, f"carrier {node} off", f"carrier {node} on {port_ms}", 10_000)]

    def _conditions(self, at: int) -> list[Fault]:
        chance = self._chance
        words = (
            f"delay_us={chance.between(50, 20_000)} jitter_us={chance.choice((50, 20_000, 100_000))} "
            f"loss={chance.choice((0, 300, 900))} duplication={chance.choice((0, 500))} corruption={chance.choice((0, 100))} "
            f"lan_loss={chance.choice((0, 0, 100, 300))}"
        )
        return [self._for(at, f"network {words}", "network lan_loss=0", 5_000)]

    # ---- disks, agents, people --------------------------------------------------------------------------------------

    def _disk(self, at: int) -> list[Fault]:
        node = self._node()
        disk_fault = self._chance.choice(("full", "fsync", "eio", "slow"))
        until = at + self._chance.between(500, 10_000)
        return [
            Fault(at, f"disk {node} {disk_fault}", until, f"disk {node} none"),
            Fault(until + self._chance.below(3_000), f"start {node}"),
        ]

    def _flip_byte(self, at: int) -> list[Fault]:
        node = self._node()
        return [
            Fault(at, f"power {node}"),
            Fault(at + 100, f"flip-byte {node}", at + self._chance.between(200, 4_000), f"start {node}"),
        ]

    def _agent(self, at: int) -> list[Fault]:
        node = self._node()
        behaviour = self._chance.choice(
            (
                *("fails=1", "fails=3", "hangs=monitor", "hangs=stop", "hangs=start", "hangs=start stubborn=1"),
                *("lies=monitor", "garbage=1", "slow_ms=1500", "slow_ms=6000"),
            )
        )
        if self._chance.happens(300):
            return [Fault(at, f"crash {node}")]
        return [self._for(at, f"agent {node} {behaviour}", f"agent {node}", 10_000)]

    def _by_hand(self, at: int) -> list[Fault]:
        node = self._node()
        if self._chance.happens(700):
            return [Fault(at, f"delete-address {node}")]
        return [self._for(at, f"add-address {node}", f"delete-address {node}", 3_000)]

    def _move(self, at: int) -> list[Fault]:
        by = self._node()
        return [self._for(at, f"move {by} {self._node()}", f"clear {by}", 6_000)]

    def _standby(self, at: int) -> list[Fault]:
        by, target = self._node(), self._node()
        return [self._for(at, f"standby {by} {target} on", f"standby {by} {target} off", 8_000)]

    def _role(self, at: int) -> list[Fault]:
        by = self._node()
        return [self._for(at, f"role {by} vip Stopped", f"role {by} vip Started", 6_000)]

    # ---- the end ----------------------------------------------------------------------------------------------------

    def _end(self, settings: ClusterSettings) -> tuple[tuple[NodeId, ...], tuple[str, ...]]:
        """Choose a quorate core of nodes that is healed at the end. Return it, and the permanent faults of the other nodes."""
        least = settings.nodes // 2 + 1
        if settings.policy == "ignore":
            least = 1
        if settings.wait_for_all:
            least = settings.nodes
        count = self._chance.choice((settings.nodes, self._chance.between(least, settings.nodes)))
        order = self._some(settings.nodes)
        core, rest = sorted(order[:count]), sorted(order[count:])
        broken: list[str] = []
        for node in rest:
            other = self._chance.choice(core)
            # Or it would be a core too.
            kinds = ("off", "apart", "deaf", "mute", "stopped", *(("half",) if len(core) > 2 else ()))
            broken += {
                "off": [f"power {node}"],
                "apart": [f"isolate {node}"],
                "deaf": [f"cut {peer} -> {node}" for peer in core],
                "mute": [f"cut {node} -> {peer}" for peer in core],
                "half": [f"cut {node} {peer}" for peer in (*core, *rest) if peer not in (node, other)],
                "stopped": [f"pause {node}"],
            }[self._chance.choice(kinds)]
        return tuple(NodeId(node) for node in core), tuple(broken)
