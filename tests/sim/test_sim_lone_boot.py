"""A host of a pair that boots alone serves what has no data, and the rest only if it was the last to run."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.cib import known_agents
from standfast.engine.engine_effects import OperatorCommand
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.seeded_random import SeededRandom
from tests.checker.trace import Seen
from tests.repeats import repeats
from tests.sim.runs.written_day import trace_without_findings
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.simulated_people import CLONED

pytestmark = pytest.mark.slow

A, B = NodeId(1), NodeId(2)
SETTLE_MS = 10_000
DEADTIME_MS = 25_000
"""Longer than dc-deadtime, for which a host listens for its peer before it starts a service."""
SPLIT = "cut 1 2"


class Pair(Cluster):
    """A pair with an address, a service and a plain clone, whose service runs on A."""

    def __init__(self, policy: str = "serve", *, fencing: bool = False, seed: int = 1) -> None:
        settings = ClusterSettings(nodes=2, two_node=True, resources="vip+svc+clone", fencing=fencing, lan="apart")
        super().__init__(seed, QUIET, settings)
        self.world.people.set_property(A, "lone-boot", policy, lambda _answer: None)
        self.play(1000, "move 1 1", 3000, "clear 1", 1000)
        assert self.running() == [A]

    def holders(self) -> list[NodeId]:
        return [node for node, machine in self.world.machines.items() if ADDRESS in machine.kernel.held]

    def has_clone(self, node: NodeId) -> bool:
        return any(name.startswith(CLONED) and runs for name, runs in self.world.machines[node].agents.running.items())

    def boots(self) -> int:
        return sum(host.life for host in self.world.hosts.values())


@pytest.mark.parametrize("fencing", [False, True])
def test_host_that_went_down_with_its_peer_serves_only_what_has_no_data(fencing: bool) -> None:
    pair = Pair(fencing=fencing)
    pair.play("power 1", "power 2", 1000, "start 2", 3000)
    assert (pair.holders(), pair.has_clone(B)) == ([], True)  # The address waits for its service.
    pair.play(DEADTIME_MS)
    assert (pair.holders(), pair.running(), pair.world.hosts[A].is_powered) == ([], [], False)
    pair.play("start 1", SETTLE_MS)
    assert pair.holders() == pair.running()
    assert pair.running() in ([A], [B])


def test_without_the_property_a_lone_host_serves_nothing() -> None:
    pair = Pair("wait")
    pair.play("stop 2", SETTLE_MS, "power 1", "start 1", DEADTIME_MS)
    assert (pair.holders(), pair.running(), pair.has_clone(A)) == ([], [], False)


@pytest.mark.parametrize("peer_goes", ["stop 2", "power 2"])
@pytest.mark.parametrize("host_goes", ["stop 1", "power 1"])
def test_host_that_was_running_alone_runs_its_service_after_each_reboot(peer_goes: str, host_goes: str) -> None:
    pair = Pair()
    pair.play(peer_goes, SETTLE_MS)
    for _ in range(2):
        pair.play(host_goes, 3000, "power 1", "start 1", 3000)
        assert (pair.holders(), pair.has_clone(A)) == ([], True)
        pair.play(DEADTIME_MS)
        assert (pair.holders(), pair.running()) == ([A], [A])


@pytest.mark.parametrize("first_goes", ["stop 1", "power 1"])
def test_host_that_went_down_first_waits_until_it_is_overridden(first_goes: str) -> None:
    pair = Pair()
    pair.play(first_goes, SETTLE_MS)
    assert pair.running() == [B]
    pair.play("power 2", "power 1", "start 1", DEADTIME_MS, "power 1", "start 1", DEADTIME_MS)
    assert (pair.holders(), pair.running()) == ([], [])
    pair.world.adjust(A, OperatorCommand("cancel_wait_for_all", NodeId(0), 0))
    pair.play(3000)
    assert (pair.holders(), pair.running()) == ([A], [A])


def test_return_of_the_peer_ends_the_right_to_run_alone() -> None:
    pair = Pair()
    pair.play("power 2", SETTLE_MS, "start 2", SETTLE_MS, "power 1", SETTLE_MS, "power 2", "start 1", DEADTIME_MS)
    assert pair.running() == []


def test_peer_is_not_admitted_while_the_disk_still_says_that_this_host_runs_alone() -> None:
    pair = Pair()
    pair.play("power 2", SETTLE_MS, "disk 1 read-only", "start 2", SETTLE_MS)
    assert (pair.world.hosts[A].engine.members(), pair.running()) == ((A,), [A])
    pair.play("disk 1 none", SETTLE_MS)
    assert (pair.world.hosts[A].engine.members(), pair.running()) == ((A, B), [A])


def test_host_whose_cable_was_pulled_was_not_running_alone() -> None:
    pair = Cluster(1, QUIET, ClusterSettings(nodes=2, two_node=True, resources="vip+svc"))
    pair.world.people.set_property(A, "lone-boot", "serve", lambda _answer: None)
    pair.play(1000, "carrier 1 off", 2 * SETTLE_MS, "power 1", "power 2", "carrier 1 on", "start 1", 2 * DEADTIME_MS)
    assert pair.running() == []


@pytest.mark.parametrize("fencing", [False, True])
def test_host_that_boots_unheard_takes_nothing_from_its_running_peer(fencing: bool) -> None:
    pair = Pair(fencing=fencing)
    pair.play("stop 2", SETTLE_MS, SPLIT, "start 2")
    boots = pair.boots()
    for _ in range(60):
        pair.play(500)
        assert (pair.holders(), pair.running(), pair.boots()) == ([A], [A], boots)
    pair.play("mend")
    for _ in range(30):
        pair.play(500)
        assert (pair.holders(), pair.running()) == ([A], [A])
    assert pair.has_clone(B)


def test_standby_that_boots_unheard_leaves_the_providers_route_with_the_service() -> None:
    settings = ClusterSettings(nodes=2, two_node=True, resources="vip+svc", parts="routing-provider", clients=0)
    pair = Cluster(1, QUIET, settings)
    pair.world.people.set_property(A, "lone-boot", "serve", lambda _answer: None)
    pair.play(SETTLE_MS, "power 2", SETTLE_MS, SPLIT, "start 2")
    for _ in range(60):
        pair.play(500)
        assert (pair.world.provider.serving_node, pair.running()) == (A, [A])


def test_hosts_that_both_have_a_record_stop_fencing_each_other() -> None:
    pair = Pair(fencing=True)
    pair.play("power 1", "power 2", SPLIT)
    for host in pair.world.hosts.values():
        host.disk["ran-alone"] = b"1\n"
    pair.play("start 1", 8000, "start 2", 4 * DEADTIME_MS)
    boots = pair.boots()
    pair.play(4 * DEADTIME_MS)
    assert pair.boots() == boots
    assert len(pair.running()) <= 1


def test_with_fencing_a_host_that_was_running_alone_fences_its_peer_before_it_runs_a_service() -> None:
    pair = Pair(fencing=True)
    pair.play("stop 2", SETTLE_MS, SPLIT)
    for _ in range(2):
        life = pair.world.hosts[B].life
        pair.play("power 2", "stop 1", 3000, "power 1", "start 1", 3000)
        assert (pair.holders(), pair.running()) == ([], [])
        pair.play(2 * DEADTIME_MS)
        assert (pair.holders(), pair.running()) == ([A], [A])
        assert pair.world.hosts[B].life > life


@pytest.mark.parametrize("seed", repeats(range(60), 3))
def test_service_never_starts_on_a_host_that_has_missed_its_peers_run(seed: int) -> None:
    """Hosts stop, lose power and boot at random. A host is up to date while it is in a view with a host that is."""
    pair, chance = Pair(seed=seed), SeededRandom(seed, "boots")
    current = {A, B}
    for _ in range(14):
        node = chance.between(1, 2)
        is_up = pair.world.hosts[NodeId(node)].is_up
        pair.do(f"{chance.choice(('stop', 'power')) if is_up else 'start'} {node}")
        for _ in range(chance.choice((1, 3, 8, 60, 70, 250))):
            pair.play(100)
            engines = [host.engine for host in pair.world.hosts.values() if host.is_up]
            if any(len(engine.members()) == 2 for engine in engines):
                current = {A, B}
            elif running := pair.running():
                assert len(running) == 1
                assert running[0] in current
                current = set(running)


STORE = '<clone id="stores"><primitive id="store" class="ocf" provider="heartbeat" type="Filesystem"/></clone>'


def add_store_as_cibadmin_does(pair: Pair) -> None:
    pair.world.people.apply(A, [{"kind": "create", "scope": "resources", "xml": STORE}], lambda _answer: None)
    pair.play(SETTLE_MS)
    assert has_store(pair)


def has_store(pair: Pair) -> bool:
    return any(name.startswith("store") and runs for name, runs in pair.world.machines[B].agents.running.items())


def test_coordinator_adds_the_attribute_to_what_another_tool_has_configured() -> None:
    pair = Pair()
    add_store_as_cibadmin_does(pair)
    for machine in pair.world.machines.values():
        root = machine.node.controller.cib.root
        assert root.xpath("//primitive[@id='store']//nvpair[@name='lone-boot']/@value") == ["wait"]


def test_store_of_an_earlier_release_waits_at_the_very_first_boot(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Pair()
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(known_agents, "unmet_needs", lambda _configuration: ())
        add_store_as_cibadmin_does(pair)
        pair.play("power 1", "power 2", 1000)
    pair.play("start 2")
    for _ in range(DEADTIME_MS // 250):
        pair.play(250)
        assert not has_store(pair)
    assert pair.has_clone(B)
    pair.play("start 1", SETTLE_MS)
    assert has_store(pair)


def test_host_that_never_got_the_providers_route_does_not_count_as_the_last() -> None:
    """From seed 27121226. Only the peer has served clients, so this host must not start the service after a lone boot."""
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+app clients=0 parts=routing-provider setup=container
        at 3s provider down; at 3s port 2 blocks; at 15s power 2 until 17s start 2; safety 39s""")
    starts = [call for call in trace.entries(Seen.CALL, node="n2", subject="app") if call.action == "start"]
    assert starts[-1].begin_s < 15


@pytest.mark.parametrize(("peer_fault", "forwards_s", "is_last"), [("mark 2", 30, False), ("power 2", 12, True)])
def test_host_counts_as_the_last_only_while_its_address_is_not_suspended(
    peer_fault: str, forwards_s: int, *, is_last: bool
) -> None:
    """From seed 27140100. The service keeps running on the cut-off host, but the clients write to the peer."""
    trace = trace_without_findings(f"""nodes=2 two_node=yes resources=vip+app clients=1 setup=init
        at 3s {peer_fault}; at 3s port 1 blocks until {forwards_s}s port 1 forwards
        at 16s stop 1 until 17s start 1; at 16s power 2; safety 39s""")
    starts = [call for call in trace.entries(Seen.CALL, node="n1", subject="app") if call.action == "start"]
    assert (starts[-1].begin_s > 17) == is_last


def test_old_holder_that_cannot_ask_its_provider_does_not_count_as_the_last() -> None:
    """From seed 27140148. Its last answer says that it has the route, which the peer has taken since."""
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+app clients=0 parts=routing-provider setup=container
        at 3s port 1 blocks; at 16s stop 1 until 17s start 1; safety 39s""")
    assert all(call.begin_s < 16 for call in trace.entries(Seen.CALL, node="n1", subject="app") if call.action == "start")
