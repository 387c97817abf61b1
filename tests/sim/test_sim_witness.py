"""A witness gives a pair real quorum, and no fault of the witness disturbs the pair."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import US_PER_MS, NodeId
from standfast.config.parse_corosync_conf import parse_config
from standfast.controller.cib_queries import expected_node_state
from standfast.diagnosis.failure_proof import HOST, MembershipSimulationInput, Partition
from standfast.engine.embedded.engine_settings import EngineConfig
from standfast.sim.cluster.cluster_world import ClusterWorld
from standfast.sim.cluster.simulated_host import SimulatedHost
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.rehearsal_world import simulate_partitions
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from standfast.startup.quorum_section import quorum_settings
from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings
from tests.unit.config.witness_conf import conf_with_witness

pytestmark = pytest.mark.slow

A, B, WITNESS = NodeId(1), NodeId(2), NodeId(3)
FAR = NetworkConditions(delay_us=25_000, jitter_us=50_000)
FAR_ROUND_TRIP_MS_MAX = 150
SERVICE = '<primitive id="svc" class="ocf" provider="heartbeat" type="Dummy"/>'
MOVE_TO_B = {"kind": "create", "scope": "constraints", "xml": '<rsc_location id="move" rsc="g" node="n2" score="100000"/>'}
CONFIGURATION = f"""<configuration>
<crm_config><cluster_property_set id="o"><nvpair id="f" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
<resources><group id="g">
<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
<instance_attributes id="i"><nvpair id="ip" name="ip" value="{ADDRESS}"/></instance_attributes></primitive>
{SERVICE}
</group></resources><constraints/>
<rsc_defaults><meta_attributes id="d"><nvpair id="s" name="resource-stickiness" value="1000"/></meta_attributes></rsc_defaults>
</configuration>"""


class Witnessed(ClusterWorld[SimulatedHost]):
    """A pair whose service runs on A, and a witness. Every step checks that the service runs at most once."""

    def __init__(self, seed: int = 1, *, is_far: bool = False, has_service: bool = True) -> None:
        super().__init__(seed, 3, 1, SimulatedHost, is_lan_shared=False)
        self._has_service = has_service
        if is_far:
            self.network.distant[WITNESS] = FAR
        self.boot(A)
        self.boot(B)
        self.start(WITNESS)
        self.wait(3000)
        xml = CONFIGURATION if has_service else CONFIGURATION.replace(SERVICE, "")
        assert self.change({"kind": "replace", "scope": "configuration", "xml": xml}, 1000)
        self.wait(3000)
        assert self.places() == ([A], [A] * has_service)

    def name_of(self, node: NodeId) -> str:
        return f"n{node}"

    def config(self, local: NodeId) -> EngineConfig:
        config = super().config(local)
        return replace(config, nodes=tuple(replace(node, is_witness=node.id == WITNESS) for node in config.nodes))

    def places(self) -> tuple[list[NodeId], list[NodeId]]:
        """Return the nodes that hold the address, and those that run the service."""
        machines = self.machines.items()
        return [n for n, m in machines if ADDRESS in m.kernel.held], [n for n, m in machines if m.agents.running.get("svc")]

    def wait(self, for_ms: int, *, on: NodeId | None = None) -> None:
        """Let time pass. With `on`, the address and the service must stay on that node throughout."""
        for _ in range(for_ms // 10):
            self.run(10 * US_PER_MS)
            assert len(self.places()[1]) <= 1
            assert on is None or self.places() == ([on], [on] * self._has_service)

    def change(self, operation: dict[str, str], within_ms: int) -> bool:
        answers: list[dict] = []
        self.machines[A].ask(answers.append, "cib.apply", {"operations": [operation], "client": "test"})
        self.wait(within_ms)
        return bool(answers) and answers[0]["ok"]

    def move_to(self, holder: NodeId) -> None:
        if holder == B:
            assert self.change(MOVE_TO_B, 3000 if self._has_service else 200)
        self.wait(10, on=holder)

    def takeover_ms(self, holder: NodeId) -> int:
        """Cut the holder's power, and return how long the address is gone."""
        self.power_off(holder)
        for elapsed_ms in range(5000):
            if self.places()[0]:
                return elapsed_ms
            self.run(US_PER_MS)
        raise AssertionError("no node has taken over")

    def cut(self, one: NodeId, *others: NodeId) -> None:
        for other in others:
            self.cut_link_one_way(one, other, 0)
            self.cut_link_one_way(other, one, 0)


def test_managers_never_learn_of_the_witness() -> None:
    world = Witnessed()
    controller = world.machines[A].node.controller
    assert (controller.managers.members, controller.managers.quorum.votes) == ((A, B), 3)
    assert [node.get("uname") for node in controller.cib.root.iter("node", "node_state")] == ["n1", "n2"] * 2


@pytest.mark.parametrize("fault", ["power", "hang", "cut from the holder", "cut from the standby"])
def test_fault_of_the_witness_and_its_return_move_nothing(fault: str) -> None:
    world = Witnessed()
    {
        "power": lambda: world.kill(WITNESS, power=True),
        "hang": lambda: world.pause(WITNESS),
        "cut from the holder": lambda: world.cut(WITNESS, A),
        "cut from the standby": lambda: world.cut(WITNESS, B),
    }[fault]()
    world.wait(15_000, on=A)
    assert world.machines[A].node.controller.managers.members == (A, B)
    world.network.heal()
    world.start(WITNESS) if fault == "power" else world.resume(WITNESS)
    world.wait(15_000, on=A)
    assert world.machines[A].node.controller.managers.quorum.votes == 3


def test_move_does_not_wait_for_a_witness_that_has_just_hung() -> None:
    world = Witnessed()
    world.pause(WITNESS)
    assert world.change(MOVE_TO_B, 3000), "the witness is declared down only after 5 s"
    assert world.places() == ([B], [B])


@pytest.mark.parametrize("holder", [A, B])
def test_far_witness_adds_one_round_trip_to_a_takeover(holder: NodeId) -> None:
    near, far = (Witnessed(is_far=is_far, has_service=False) for is_far in (False, True))
    for world in (near, far):
        if holder == B:
            assert world.change(MOVE_TO_B, 500)
        world.wait(9000)
        assert world.places()[0] == [holder]
    assert far.takeover_ms(holder) <= near.takeover_ms(holder) + FAR_ROUND_TRIP_MS_MAX


def test_pause_of_the_witness_does_not_slow_a_later_takeover() -> None:
    world = Witnessed(has_service=False)
    world.wait(9000)
    world.freeze(WITNESS)
    world.wait(800)
    world.thaw(WITNESS, clock_stood=False)
    world.wait(5000)
    assert world.takeover_ms(A) < 500


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(4))
def test_random_cuts_and_crashes_beside_a_far_witness_end_with_one_copy(seed: int) -> None:
    world, chance = Witnessed(seed, is_far=True, has_service=bool(seed % 2)), SeededRandom(seed, "faults")
    for _ in range(5):
        one = NodeId(1 + chance.below(3))
        other = NodeId(1 + (one + chance.below(2)) % 3)
        match chance.below(3):
            case 0:
                world.cut(one, other)
            case 1:
                world.cut_link_one_way(one, other, 0)
            case 2:
                world.power_off(one)
        world.wait(chance.between(300, 9000 if seed % 2 else 1500))
        world.network.heal()
        if not world.hosts[one].is_up:
            world.start(one) if one == WITNESS else world.boot(one)
        world.wait(chance.between(100, 3000))
    world.wait(25_000)
    address, service = world.places()
    assert (len(address), service) == (1, address * (seed % 2))
    assert world.machines[A].node.controller.managers.quorum.votes == 3


def test_holder_that_is_cut_off_stops_its_service_before_the_peer_starts_it() -> None:
    world = Witnessed()
    world.cut(A, B, WITNESS)
    world.wait(9000)
    assert world.places() == ([B], [B])


@pytest.mark.parametrize(("holder", "is_far"), [(A, False), (A, True), (B, False), (B, True)])
def test_cut_between_the_two_nodes_moves_nothing(holder: NodeId, is_far: bool) -> None:
    world = Witnessed(is_far=is_far)
    world.move_to(holder)
    world.cut(A, B)
    world.wait(15_000, on=holder)


@pytest.mark.parametrize(("source", "target"), [(A, B), (B, A)])
def test_one_way_cut_just_after_a_move_leaves_the_address_on_its_new_holder(source: NodeId, target: NodeId) -> None:
    world = Witnessed(has_service=False)
    world.wait(9000)
    world.move_to(B)
    world.cut_link_one_way(source, target, 0)
    world.wait(3000, on=B)


@pytest.mark.parametrize(("holder", "dark", "winner"), [(A, [A], B), (B, [B], A), (B, [A, B], B)])
def test_holder_without_a_link_to_its_clients_loses_the_witness_only_to_a_node_with_one(
    holder: NodeId, dark: list[NodeId], winner: NodeId
) -> None:
    world = Witnessed()
    world.move_to(holder)
    world.cut(A, B)
    for node in dark:
        world.machines[node].kernel.unplug_cable()
    world.wait(15_000, on=holder if holder == winner else None)
    assert world.places() == ([winner], [winner])


def test_witness_does_not_change_sides_when_the_link_of_the_winner_goes_dark() -> None:
    world = Witnessed()
    world.move_to(B)
    world.cut(A, B)
    world.wait(7000, on=B)
    world.machines[B].kernel.unplug_cable()
    world.wait(3000, on=B)


def test_node_that_boots_with_only_the_witness_serves() -> None:
    world = Witnessed()
    world.power_off(A)
    world.power_off(B)
    world.wait(10_000)
    world.boot(B)
    world.wait(10_000)
    assert world.places() == ([B], [B])


@pytest.mark.parametrize("is_online", [True, False])
def test_verdict_counts_the_vote_of_the_witness_only_while_it_is_online(is_online: bool) -> None:
    config = parse_config(conf_with_witness().encode(), "corosync.conf")
    state = MembershipSimulationInput((("1", "a"), ("2", "b")), ("a", "b"), "stop", has_third_vote=is_online)
    found = simulate_partitions(config, quorum_settings(config.quorum), state)
    sides = {split.subject: split.sides for split in found if split.kind == HOST}
    assert sides == {"a": (Partition(("b",), is_online),), "b": (Partition(("a",), is_online),)}


def pair_whose_second_node_has_missed_the_return_of_the_first() -> Witnessed:
    world = Witnessed()
    world.stop(A)
    world.wait(2000)
    world.cut(B, A, WITNESS)
    world.boot(A)
    world.wait(16_000)
    assert world.places()[1] == [A]
    return world


def let_witness_change_sides(world: Witnessed) -> None:
    world.network.heal()
    world.cut(A, B, WITNESS)


def test_node_that_wins_a_rebooted_witness_waits_for_a_peer_that_it_once_saw_shut_down() -> None:
    world = pair_whose_second_node_has_missed_the_return_of_the_first()
    world.kill(WITNESS, power=True)
    let_witness_change_sides(world)
    world.wait(1000)
    world.start(WITNESS)
    world.wait(12_000)
    assert world.places()[1] == [B]


def expected_state_of_first_node(world: Witnessed) -> str:
    """Return what the second node believes. With fencing, "member" gets a missing node fenced."""
    return expected_node_state(world.machines[B].node.controller.cib.root, A)


def test_node_that_has_served_with_the_witness_no_longer_counts_as_shut_down() -> None:
    world = pair_whose_second_node_has_missed_the_return_of_the_first()
    let_witness_change_sides(world)
    world.wait(15_000)
    assert (world.places()[1], expected_state_of_first_node(world)) == ([B], "member")


def test_node_that_was_shut_down_still_counts_as_such_after_an_outage_of_the_witness() -> None:
    world = Witnessed()
    world.stop(A)
    world.wait(2000)
    world.cut(B, WITNESS)
    world.wait(8000)
    world.network.heal()
    world.wait(10_000)
    assert (world.places()[1], expected_state_of_first_node(world)) == ([B], "down")


SHORT_PATIENCE = {
    "routed_by": "clients=0 parts=routing-provider+single-address-card setup=init",
    "notify scripts": "clients=1 resources=vip+check+notify setup=import",
}


@pytest.mark.parametrize("fault", ["power 1", "isolate 1"])
@pytest.mark.parametrize("cluster", SHORT_PATIENCE.values(), ids=SHORT_PATIENCE)
def test_witness_follows_the_short_patience_of_the_nodes(cluster: str, fault: str) -> None:
    trace = trace_without_findings(f"nodes=2 witness=yes {cluster}; at 6s {fault}; safety 10s")
    assert trace.times(Seen.ADDRESS, node="n2").begins[0] < 9.5


def test_witness_stays_with_a_holder_that_is_briefly_silent_when_its_peer_declares_it_down() -> None:
    world = Witnessed()
    world.cut(A, B)
    world.wait(4800, on=A)
    world.cut(A, WITNESS)
    world.wait(750, on=A)
    world.network.heal()
    world.cut(A, B)
    world.wait(5000, on=A)
