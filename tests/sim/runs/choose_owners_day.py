"""Derives from a seed a day of a cluster that our own commands have set up (world/written_setup.py).

Beside the incidents of any day (choose_day.py), it has the longer histories that owners cause: reboots, maintenance and upgrades.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.engine.embedded.engine_settings import timeouts_from_config
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from standfast.startup.quorum_section import quorum_settings
from tests.sim.guides.choices import Case, draw_case
from tests.sim.guides.incidents import guide_incident
from tests.sim.runs.choose_day import CALM_MS, FROZEN, SILENT, UNPLUGGED, Day
from tests.sim.runs.run_plan import RunPlan
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.routing_provider import Api
from tests.sim.world.tuning_options import TUNING_OPTIONS
from tests.sim.world.written_setup import written_corosync_conf

PAIR, WITNESSED, TRIO = ClusterSettings(nodes=2), ClusterSettings(nodes=2, witness=True), ClusterSettings(nodes=3)
CLUSTERS = (*[PAIR] * 5, *[WITNESSED] * 3, TRIO, replace(PAIR, fencing=True, delay="base"), replace(WITNESSED, fencing=True))
SCRIPTED = ("vip", "vip+check", "vip+clone", "vip+clone+check", *["vip+app"] * 5, "vip+app+check", "vip+db", "vip+db")
IMPORTED = ("vip", "vip+check", "vip+check+notify", "vip+notify+nopreempt", "vip+check+notify+nopreempt")
NETWORKS = (*[""] * 4, "routing-provider", "routing-provider+single-address-card", "bgp")
RELEASE_LEVELS = (7, 7)
"""The protocol levels of the releases from which a rolling upgrade works."""
LONE_WAIT_MS = (28_000, 36_000)
"""Long enough for a host that has booted alone to stop waiting for its peer (dc-deadtime), and to act."""
REROUTE_MS = 200
"""The witness hears neither node for this long. The checker takes what happens in one moment for a single fault."""
TAKEOVER_MS = (12_000, 25_000)
"""Long enough for another host to take over and serve."""
GUIDE_SEEDS = 300
"""Days per 1,000 that end with a command and a fault from the guides' list."""


def choose_owners_day(seed: int) -> RunPlan:
    """Return the day of a seed. It has two or three incidents, of which the first is an upgrade on some days."""
    chance = SeededRandom(seed, "owner's day")
    settings = _with_written_quorum(_choose_cluster(chance))
    day = _OwnersDay(chance, settings, is_live=False)
    if settings.old_level:
        day.add_upgrade()
    for _ in range(1 if settings.old_level else chance.between(2, 3)):
        day.add_incident()
    guide_chance = SeededRandom(seed, "guide")
    if settings.setup != "import" and guide_chance.happens(GUIDE_SEEDS):
        day.add_guide_incident(draw_case(guide_chance))
    nodes = tuple(NodeId(number + 1) for number in range(settings.nodes))
    faults = tuple(sorted(day.faults, key=lambda fault: fault.at_ms))
    return RunPlan(seed, settings, NetworkConditions(), faults, nodes, (), day.now_ms)


def _choose_cluster(chance: SeededRandom) -> ClusterSettings:
    cluster, setup = chance.choice(CLUSTERS), chance.choice(("init", "init", "init", "container", "import"))
    resources = chance.choice(IMPORTED if setup == "import" else SCRIPTED)
    network = "" if setup == "import" else chance.choice(NETWORKS)
    if network == "bgp":
        resources = resources.removesuffix("+check")  # The address follows a check of its BGP session.
        cluster = WITNESSED if cluster.host_count == 2 else cluster  # docs/networks.md asks for three votes.
    first_level = chance.choice(("", "works", "fails", "fails")) if cluster.fencing else ""
    old_level = chance.choice(RELEASE_LEVELS) if chance.happens(200) else 0
    return replace(
        cluster,
        setup=setup,
        resources=resources,
        addresses=1,
        clients=int(not network),
        parts=network,
        first_level=first_level,
        old_level=old_level,
        tuning="+".join(chance.shuffled(list(TUNING_OPTIONS))[: chance.choice((0, 0, 1, 3))]),
        policy="ignore" if setup == "import" and cluster.nodes > 2 else "stop",
    )


def _with_written_quorum(settings: ClusterSettings) -> ClusterSettings:
    """Return the settings with the quorum options of corosync.conf. Fail if that file has one which a day cannot express."""
    conf = written_corosync_conf(settings)
    quorum, times = quorum_settings(conf.quorum), timeouts_from_config(conf)
    settings = replace(
        settings,
        two_node=quorum.two_node,
        wait_for_all=bool(quorum.wait_for_all) and not quorum.two_node,
        boots_alone=quorum.two_node and quorum.wait_for_all is False,
        has_early_takeover=times.has_early_takeover,
    )
    assert replace(quorum, wait_for_all=None, expected_votes=0) == replace(settings.quorum, wait_for_all=None), quorum
    assert times.with_patience().promised_ms == settings.times.with_patience().promised_ms, times
    return settings


class _OwnersDay(Day):
    """C is the witness, if the cluster has one."""

    def add_incident(self) -> None:
        settings, chance = self._settings, self._chance
        common = [self._blip, self._loss, self._hung_daemon, self._switch_reboot, self._pause_of_all, self._boot_without_peer]
        incidents = [chance.choice(common), chance.choice(common), self._split]
        incidents += [self._engine_restart, self._holder_returns] * 2
        incidents += [self._return_behind_firewall] * (4 if settings.two_node else 1)
        if settings.has("app") or settings.has("db"):
            incidents += [self._stop_in_maintenance] * 2 + [self._reboot_of_both] * (5 if settings.two_node else 1)
        if settings.witness:
            incidents += [self._witness_changes_sides] * 6 + [self._loss_of_witness, self._split, self._split]
        if settings.fencing:
            incidents += [self._split] * 6
        if settings.has("check"):
            incidents += [self._failed_check] * 3
        if settings.has("clone"):
            incidents += [self._crash_of_server] * 2
        if settings.has_part("routing-provider") and chance.happens(300):
            fault = chance.choice([api for api in Api if api is not Api.WORKS])
            self._add(chance.below(4_000) - 2_000, f"provider {fault}", chance.between(3_000, 30_000), "provider works")
        self._add_one_of(incidents)

    def add_guide_incident(self, case: Case) -> None:
        self.faults += guide_incident(case, self._settings, self.now_ms)
        self.now_ms = self.faults[-1].at_ms + CALM_MS

    def add_upgrade(self) -> None:
        self._add_one_of([self._rolling_upgrade])

    def _others(self, node: str) -> str:
        return "ABC"[: self._settings.host_count].replace(node, "")

    def _way_down(self) -> str:
        return self._chance.choice(("stop", "power"))

    def _separate(self, after_ms: int, node: str, for_ms: int) -> None:
        """Drop the cluster's packets between a node and all other hosts. Sometimes ARP between them is lost too."""
        verb = self._chance.choice(("filter", "cut"))
        for other in self._others(node):
            self._add(after_ms, f"{verb} {node} {other}", for_ms, f"mend {node} {other}")

    def _rolling_upgrade(self) -> None:
        """Upgrade one host after another. Sometimes a host is lost while the releases differ."""
        chance, at_ms = self._chance, 0
        for node in chance.shuffled(self._nodes):
            self._add(at_ms, f"upgrade {node}")
            at_ms += chance.between(5_000, 10_000)
            if chance.happens(300):
                lost, for_ms = self._node(), chance.between(*TAKEOVER_MS)
                self._add(at_ms, f"{self._way_down()} {lost}", for_ms, f"start {lost}")
                at_ms += for_ms + 10_000

    def _engine_restart(self) -> None:
        """Crash an engine in a calm cluster, during a silence, or while another host is off."""
        chance, node = self._chance, self._node()
        other, for_ms = self._node(), chance.choice((self._silence_ms(), chance.between(*TAKEOVER_MS)))
        match chance.choice(("calm", "silence", "silence", "off")):
            case "silence":
                self._add(0, SILENT[0].format(other), for_ms, SILENT[1].format(other))
            case "off" if other != node:
                self._add(0, f"power {other}", for_ms, f"start {other}")
        self._add(chance.below(for_ms), f"restart-engine {node} {chance.choice((150, 700, 2_000, 3_000))}")

    def _holder_returns(self) -> None:
        """Let the holder be away until another host has taken over. Often it cannot hear that host when it is back."""
        chance, away_ms = self._chance, self._chance.between(*TAKEOVER_MS)
        verb, undo = chance.choice((("pause {}", "resume {}"), FROZEN, UNPLUGGED))
        self._add(0, verb.format("A"), away_ms, undo.format("A"))
        for other in self._others("A") if verb != UNPLUGGED[0] and chance.happens(700) else ():
            self._add(0, f"filter A {other}", away_ms + 15_000, f"mend A {other}")

    def _return_behind_firewall(self) -> None:
        """Reboot a host, which comes back without the rule that opens the cluster's port."""
        node, off_ms = self._chance.choice("ABBB"), self._chance.between(8_000, 15_000)
        self._add(0, f"{self._way_down()} {node}", off_ms, f"start {node}")
        self._separate(off_ms - 500, node, self._chance.between(40_000, 55_000))

    def _reboot_of_both(self) -> None:
        """Let the holder go down first, perhaps after its network has failed, and its successor later. Either boots first."""
        chance, down_ms = self._chance, 0
        if chance.happens(600):
            verb, undo = chance.choice((SILENT, SILENT, SILENT, UNPLUGGED))
            down_ms = chance.between(*TAKEOVER_MS)
            self._add(0, verb.format("A"), down_ms + 3_000, undo.format("A"))
        both_down_ms = down_ms + chance.between(*TAKEOVER_MS)
        first_ms = both_down_ms + 4_000
        order = chance.choice(("AB", "AB", "AB", "BA"))
        boots_ms = dict(zip(order, (first_ms, first_ms + chance.between(*LONE_WAIT_MS) + 20_000), strict=True))
        for node, at_ms in (("A", down_ms), ("B", both_down_ms)):
            self._add(at_ms, f"{self._way_down()} {node}", boots_ms[node] - at_ms, f"start {node}")

    def _stop_in_maintenance(self) -> None:
        """Stop the cluster on the holder, whose services keep running. Meanwhile the others reboot, or restart a daemon."""
        chance, away_ms = self._chance, 15_000 + self._chance.between(*LONE_WAIT_MS)
        target = chance.choice(("nA", "nA", "nA", "cluster"))
        self._add(0, f"maintenance B {target} true", away_ms + 10_000, f"maintenance B {target} false")
        self._add(3_000, "stop A", away_ms, "start A")
        restart = chance.choice(("power {}", "stop {}", "kill-manager {}", "restart-manager {} 600", "kill-engine {}"))
        for node in self._nodes[1:]:
            self._add(10_000, restart.format(node), 4_000, f"start {node}")

    def _witness_changes_sides(self) -> None:
        """Keep the nodes apart, and let the witness hear first one and then the other. It may reboot in between."""
        chance, apart_ms = self._chance, 0
        first, second = chance.shuffled("AB")
        if chance.happens(600):
            apart_ms = 4_000
            self._add(0, f"{chance.choice(('stop', 'stop', 'power'))} {first}", apart_ms + 500, f"start {first}")
        change_ms, end_ms = chance.between(*TAKEOVER_MS) + 5_000, chance.between(*TAKEOVER_MS)
        self._add(apart_ms, "cut A B", change_ms + end_ms, "mend A B")
        self._add(apart_ms, f"cut {second} C", change_ms + REROUTE_MS, f"mend {second} C")
        self._add(apart_ms + change_ms, f"cut {first} C", end_ms, f"mend {first} C")
        if chance.happens(600):
            self._add(apart_ms + change_ms, "power C", chance.between(500, 3_000), "start C")

    def _loss_of_witness(self) -> None:
        verb, undo = self._chance.choice((("power {}", "start {}"), SILENT, FROZEN))
        self._add(0, verb.format("C"), self._chance.between(1_000, 20_000), undo.format("C"))

    def _failed_check(self) -> None:
        for node in self._chance.choice(("A", "A", "B", self._nodes)):
            self._add(0, f"sick {node}", self._chance.between(20_000, 30_000), f"cure {node}")

    def _crash_of_server(self) -> None:
        self._add(0, f"crash-service {self._node()} proxy")
