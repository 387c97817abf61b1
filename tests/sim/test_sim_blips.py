"""A short blip costs nothing: clusters with services ride it out, and fast clusters move nothing but addresses."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import US_PER_MS, NodeId
from tests.repeats import long_repeats, repeats
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.simulated_people import SERVICE

pytestmark = pytest.mark.slow

TRIO = ClusterSettings(nodes=3, resources="vip+svc")
PAIR = replace(TRIO, nodes=2, two_node=True)
CLUSTERS = {
    "fenced pair": replace(PAIR, fencing=True),
    "trio": TRIO,
    "pair": PAIR,
    "fenced trio": replace(TRIO, fencing=True),
    "third vote": replace(TRIO, nodes=2, qnetd=True),
    "watchdog": replace(TRIO, watchdog=True),
    "separate heartbeat link": replace(PAIR, lan="apart"),
}
BLIPS = {
    "silence": ("isolate {}", "rejoin {}"),
    "lost carrier": ("carrier {} off", "carrier {} on"),
    "stopped processes": ("pause {}", "resume {}"),
    "stopped engine": ("pause {} engine", "resume {}"),
    "snapshot": ("freeze {}", "thaw {}"),
    "snapshot that stops the clock": ("freeze {}", "thaw {} stood"),
}
FAST_MS, PATIENT_MS = 375, 5375
NEW_SERVICE = f'<primitive id="{SERVICE}" class="ocf" provider="heartbeat" type="Dummy"/>'


class Site(Cluster):
    def __init__(self, settings: ClusterSettings) -> None:
        super().__init__(1, QUIET, settings)

    def services(self) -> list[set[str]]:
        return [set(machine.agents.running) for machine in self.world.machines.values()]

    def state(self) -> object:
        """Return what a blip must not change: the services, the addresses and the managers' processes."""
        return self.services(), [(set(each.kernel.held), each.life, each.is_running) for each in self.world.machines.values()]

    def failures(self) -> list[str]:
        roots = [machine.node.controller.cib.root for machine in self.world.machines.values()]
        query = "//nvpair[starts-with(@name, 'fail-count')]/@name | //lrm_rsc_op[contains(@id, 'failure')][@rc-code != 0]/@id"
        return [name for root in roots for name in root.xpath(query)]

    def timeouts_ms(self) -> set[int]:
        return {host.engine.times.bound_us_min // US_PER_MS for host in self.world.hosts.values()}

    def address_holder(self) -> NodeId:
        (holder,) = (node for node, machine in self.world.machines.items() if machine.kernel.held)
        return holder

    def change(self, node: NodeId, kind: str) -> None:
        self.world.people.apply(node, [{"kind": kind, "scope": "resources", "xml": NEW_SERVICE}], lambda _: None)

    def blip(self, name: str, nodes: list[NodeId], ms: int, observe) -> None:
        """Play a blip, and assert that `observe()` does not change during it or in the next three seconds."""
        before = observe()
        for command, duration_ms in zip(BLIPS[name], (ms, 3_000), strict=True):
            self.play(*map(command.format, nodes))
            for _ in range(duration_ms // 5):
                self.play(5)
                assert observe() == before, (name, nodes, ms)

    def pause_between_copies_ms(self, old: NodeId) -> int:
        """Run until another node has taken over from `old`, and return for how long the service ran nowhere."""
        pause_ms = 0
        for _ in range(4_000):
            self.play(5)
            running = self.running()
            assert len(running) <= 1
            if running and running != [old]:
                return pause_ms
            pause_ms += 5 * (not running)
        raise AssertionError("no node took over")


@pytest.mark.parametrize("cluster", repeats(list(CLUSTERS), quick=2))
def test_cluster_with_a_service_rides_out_five_seconds_of_any_blip(cluster: str) -> None:
    site = Site(CLUSTERS[cluster])
    for name in BLIPS:
        # The simulated watchdog counts on while its host is frozen. It is fed every second, and must fire after 5 s.
        blip_ms = 3_900 if cluster == "watchdog" and name.startswith("snapshot") else 5_000
        for nodes in ([site.address_holder()], site.running(), list(site.world.hosts)):
            site.play(170)  # Each blip begins at another point between two renewals of the lease.
            site.blip(name, nodes, blip_ms, site.state)
            assert site.failures() == [], name


@pytest.mark.parametrize("cluster", repeats(["trio", "pair", "separate heartbeat link"], quick=1))
@pytest.mark.parametrize("name", repeats(list(BLIPS), quick=2))
def test_blip_in_a_fast_cluster_stops_no_clone_and_leaves_no_failure(cluster: str, name: str) -> None:
    site = Site(replace(CLUSTERS[cluster], resources="vip+clone"))
    assert site.timeouts_ms() == {FAST_MS}
    for ms, hits_all in ((200, False), (1_000, True), (2_000, False), (5_000, True)):
        site.blip(name, list(site.world.hosts) if hits_all else [site.address_holder()], ms, site.services)
        site.play(3_000)
        assert site.failures() == [], ms


def test_clone_stops_if_quorum_does_not_return() -> None:
    site = Site(replace(TRIO, resources="vip+clone"))
    site.play("isolate 3", 8_000)
    assert list(map(bool, site.services())) == [True, True, False]


def test_all_nodes_are_patient_before_the_first_service_starts_and_fast_after_the_last_is_deleted() -> None:
    site = Site(replace(TRIO, resources="vip"))
    site.change(NodeId(2), "create")
    while site.timeouts_ms() != {PATIENT_MS}:
        assert not site.running()
        site.play(1)
    site.play(1_000)
    assert site.running()

    site.change(NodeId(3), "delete")
    site.play(1_000)
    assert site.timeouts_ms() == {FAST_MS}


@pytest.mark.parametrize(("setting", "timeout_ms"), [({"has_silence_floor": True}, 375), ({"token_ms": 2_000}, 2_000)])
def test_timeout_in_corosync_conf_overrides_patience(setting: dict, timeout_ms: int) -> None:
    assert Site(replace(TRIO, **setting)).timeouts_ms() == {timeout_ms}


@pytest.mark.parametrize(("cluster", "limit_ms"), [("pair", 5_600), ("trio", 6_800)])
def test_service_fails_over_soon_after_the_patient_timeout(cluster: str, limit_ms: int) -> None:
    site = Site(CLUSTERS[cluster])
    (host,) = site.running()
    site.play(f"power {host}")
    assert 5_000 < site.pause_between_copies_ms(host) < limit_ms


@pytest.mark.parametrize("is_fast", long_repeats([False, True], kept=1))
@pytest.mark.parametrize("cluster", ["pair", "trio", "third vote"])
def test_service_stops_before_the_takeover_if_its_engine_hangs(cluster: str, is_fast: bool) -> None:
    site = Site(replace(CLUSTERS[cluster], has_silence_floor=is_fast))
    (host,) = site.running()
    site.play(f"pause {host} engine")
    assert site.pause_between_copies_ms(host) >= 400

    site.play(f"resume {host}", 5_000)
    assert len(site.running()) == 1
    assert site.world.machines[host].node.controller.managers.present_node_ids == tuple(site.world.hosts)


def test_hung_manager_is_replaced_and_its_service_runs_on() -> None:
    site = Site(TRIO)
    (host,) = site.running()
    site.play(f"pause {host} manager")
    for _ in range(400):
        site.play(100)
        assert site.running() == [host]
    assert site.world.machines[host].life == 2


@pytest.mark.parametrize("is_fast", [False, True])
def test_loser_of_the_third_vote_has_time_to_stop_its_service(is_fast: bool) -> None:
    site = Site(replace(CLUSTERS["third vote"], has_silence_floor=is_fast))
    (host,) = site.running()
    site.play(f"isolate {host}", f"qnetd cut {host}")
    assert site.pause_between_copies_ms(host) >= 500


@pytest.mark.parametrize("is_fast", long_repeats([False, True], kept=1))
@pytest.mark.parametrize(
    ("cluster", "name", "off_ms"),
    [("fenced trio", "silence", 4_000), ("fenced trio", "lost carrier", 20_000), ("fenced pair", "lost carrier", 4_000)],
)
def test_switch_whose_ports_return_apart_gets_nobody_fenced(cluster: str, name: str, off_ms: int, is_fast: bool) -> None:
    site = Site(replace(CLUSTERS[cluster], has_silence_floor=is_fast))
    last, *others = site.world.hosts
    off, on = BLIPS[name]
    site.play(*map(off.format, site.world.hosts), off_ms, *map(on.format, others), 3_000, on.format(last), 8_000)
    assert all(machine.is_running and machine.life == 1 for machine in site.world.machines.values())
