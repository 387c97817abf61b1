"""A host that has missed what another served neither becomes the primary nor starts a service that runs once."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.cib.data_copies import Doubt
from standfast.engine.embedded.witness_memory import WITNESS_NOTE_FILE
from standfast.sim.seeded_random import SeededRandom
from tests.repeats import repeats
from tests.sim.old_data_rig import BOOT_MS, FAILOVER_MS, OTHER_DATABASE, SETUPS, THIRD, A, B, DataPair
from tests.sim.world.faulty_agents import DATABASE, AgentBehaviour
from tests.sim.world.simulated_people import SERVICE

pytestmark = pytest.mark.slow

THIRD_VOTES = ["witness", "qnetd", "third node"]
NOBODY: tuple[list[NodeId], list[NodeId]] = ([], [])
ON_A, ON_B = ([A], [A]), ([B], [B])


def pair_whose_replica_has_missed_data(setup: str, **options: int) -> DataPair:
    """Return a pair in which B lost power, A served on, and then lost power too."""
    pair = DataPair(setup, **options)
    pair.play(f"power {B}", FAILOVER_MS)
    assert pair.serving() == ON_A
    pair.play(f"power {A}", 1000)
    return pair


@pytest.mark.thorough
@pytest.mark.parametrize("setup", SETUPS)
def test_ordinary_failover_and_the_one_back_wait_for_nothing_new(setup: str) -> None:
    def takeover_ms(pair: DataPair, lost: NodeId, survivor: NodeId) -> int:
        pair.do(f"power {lost}")
        for waited_ms in range(0, FAILOVER_MS, 10):
            if pair.serving() == ([survivor], [survivor]):
                return waited_ms
            pair.play(10)
        raise AssertionError(f"no takeover: {pair.copies(survivor)}")

    times_ms = []
    for is_guarded in (False, True):
        pair = DataPair(setup, is_guarded=is_guarded)
        pair.play(f"disk {B} stalls 1500")
        first_ms = takeover_ms(pair, A, B)
        pair.play(f"disk {B} none", 2000, f"power {A}", f"start {A}", FAILOVER_MS)
        times_ms.append((first_ms, takeover_ms(pair, B, A)))
    heartbeat_ms = 125
    assert all(guarded_ms <= plain_ms + heartbeat_ms for plain_ms, guarded_ms in zip(*times_ms, strict=True))


@pytest.mark.parametrize("setup", THIRD_VOTES)
def test_replica_that_was_off_waits_for_the_primary(setup: str) -> None:
    pair = pair_whose_replica_has_missed_data(setup)
    pair.do(f"start {B}")
    pair.assert_nothing_serves_for(BOOT_MS)
    assert [each.current for each in pair.copies(B).by_resource.values()] == [("n1",), ("n1",)]
    pair.play(f"start {A}", FAILOVER_MS)
    assert pair.primaries() == [A]
    assert len(pair.running()) == 1
    pair.play(f"power {A}", FAILOVER_MS)
    assert pair.serving() == ON_B


@pytest.mark.thorough
@pytest.mark.parametrize("setup", SETUPS)
def test_host_with_the_newest_data_is_promoted_if_both_boot_together(setup: str) -> None:
    """A has the lower id, which would win a tie."""
    pair = DataPair(setup)
    pair.play(f"power {A}", FAILOVER_MS, f"power {A}", f"power {B}", 1000, f"start {A} {B}", FAILOVER_MS)
    assert pair.primaries() == [B]


@pytest.mark.thorough
@pytest.mark.parametrize("setup", THIRD_VOTES)
def test_host_that_served_last_serves_again_after_a_lone_boot(setup: str) -> None:
    pair = pair_whose_replica_has_missed_data(setup)
    pair.play(f"start {A}", BOOT_MS)
    assert pair.serving() == ON_A


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("setup", "serving"), [("witness", ON_B), ("third node", ON_B), ("qnetd", NOBODY), ("fenced pair", NOBODY)]
)
def test_after_both_died_together_either_may_start_unless_nothing_remembers(setup: str, serving: object) -> None:
    pair = DataPair(setup)
    pair.play(f"power {A} {B}", 1000, f"start {B}", BOOT_MS)
    assert pair.serving() == serving


@pytest.mark.thorough
@pytest.mark.parametrize("setup", SETUPS)
def test_last_primary_is_preferred_after_both_died_together(setup: str) -> None:
    pair = DataPair(setup)
    pair.play(f"standby {A} {A} on", 2000, f"standby {A} {A} off", 2000)
    assert pair.primaries() == [B]
    for node in (A, B):  # Like the agent of MariaDB, this one rates all servers alike after their start.
        pair.world.people.attribute(A, node, f"master-{DATABASE}", "1")
        pair.world.machines[node].agents.scored = lambda _resource: None
    pair.play(500, f"power {A} {B}", 1000, f"start {A} {B}", FAILOVER_MS)
    assert pair.copies(A).by_resource[DATABASE].current == ("n1", "n2")
    assert pair.primaries() == [B]


@pytest.mark.parametrize("setup", repeats(SETUPS, 1))
def test_replica_in_standby_is_not_current(setup: str) -> None:
    pair = DataPair(setup)
    pair.play(f"standby {A} {B} on", 2000, f"power {A}", FAILOVER_MS, f"power {A}", f"standby {B} {B} off", 4000)
    assert pair.serving() == ([], [B])


def test_replica_is_current_only_once_its_agent_says_that_it_follows() -> None:
    pair = DataPair("witness")
    pair.play(f"standby {A} {B} on", 2000)
    pair.set_attribute(B, f"{DATABASE}-follows", "0")
    pair.play(f"standby {A} {B} off", 3000)
    assert not pair.copies(A).is_current(DATABASE, "n2")
    pair.set_attribute(B, f"{DATABASE}-follows", "1")
    pair.play(500)
    assert pair.copies(A).is_current(DATABASE, "n2")


@pytest.mark.parametrize(("heard", "primaries"), [("n2", [B]), ("(unknown)", [B]), ("(none)", []), ("n3", [])])
def test_replica_that_its_primary_does_not_hear_is_not_promoted(heard: str, primaries: list[NodeId]) -> None:
    pair = DataPair("witness")
    pair.set_attribute(B, f"{DATABASE}-hears", "(none)")  # Only a primary's word counts.
    pair.set_attribute(A, f"{DATABASE}-hears", heard)
    pair.play(500, f"power {A}", FAILOVER_MS)
    assert pair.primaries() == primaries


def test_replica_is_current_again_once_its_primary_hears_it() -> None:
    pair = DataPair("witness")
    for heard, is_current in (("(none)", False), ("n2", True)):
        pair.set_attribute(A, f"{DATABASE}-hears", heard)
        pair.play(500)
        assert pair.copies(A).is_current(DATABASE, "n2") is is_current


@pytest.mark.thorough
@pytest.mark.parametrize(("lag_ms", "primaries"), [(5000, [B]), (25_000, [])])
def test_replica_that_has_long_ceased_to_follow_is_not_promoted(lag_ms: int, primaries: list[NodeId]) -> None:
    pair = DataPair("witness")
    pair.set_attribute(B, f"{DATABASE}-follows", "0")
    pair.play(lag_ms, f"power {A}", FAILOVER_MS)
    assert pair.primaries() == primaries


@pytest.mark.thorough
@pytest.mark.parametrize("setup", THIRD_VOTES)
def test_paused_primary_does_not_go_on_after_its_successor_has_served_and_died(setup: str) -> None:
    pair = DataPair(setup)
    pair.play(f"freeze {A}", 3 * FAILOVER_MS)
    assert B in pair.primaries()
    pair.play(f"power {B}", 1000, f"thaw {A}", 4000)
    pair.assert_nothing_serves_for(BOOT_MS)


@pytest.mark.parametrize("primary", [A, B])
def test_replica_that_could_not_fence_does_not_outrank_the_primary_that_served_on(primary: NodeId) -> None:
    pair = DataPair("fenced pair")
    if primary == B:
        pair.play(f"standby {A} {A} on", 2000, f"standby {A} {A} off", 2000)
    pair.play("fence-device down", f"cut {A} {B}", FAILOVER_MS, f"power {A} {B}", "mend", "fence-device works")
    pair.world.machines[primary].agents.scored = lambda _resource: None
    pair.play(f"start {A} {B}", FAILOVER_MS)
    assert pair.primaries() == []


def test_primaries_on_both_sides_of_a_split_each_outrank_their_replica() -> None:
    pair = DataPair("fenced pair")
    pair.add_database_on_b()
    pair.play("fence-device down", f"cut {A} {B}", FAILOVER_MS, f"power {A} {B}", "mend", "fence-device works")
    pair.world.machines[A].agents.scored = lambda _resource: None
    pair.world.machines[B].agents.behaviours[OTHER_DATABASE] = AgentBehaviour(fails=1000)
    pair.play(f"start {A} {B}", FAILOVER_MS)
    assert (pair.primaries(), pair.primaries(OTHER_DATABASE)) == ([], [])


@pytest.mark.parametrize(("setup", "primary"), repeats([(setup, primary) for setup in reversed(SETUPS) for primary in (B, A)], 1))
def test_replica_that_catches_up_just_as_it_is_cut_off_does_not_outrank_the_primary(setup: str, primary: NodeId) -> None:
    """Until the cut is noticed, a coordinator on the replica's host writes records that the primary's host never gets."""
    pair, replica = DataPair(setup), NodeId(A + B - primary)
    pair.play(f"standby {A} {replica} on", 2000)
    pair.set_attribute(replica, f"{DATABASE}-follows", "0")
    pair.play(f"standby {A} {replica} off", 3000, "fence-device down", f"isolate {replica}", 10)
    pair.set_attribute(replica, f"{DATABASE}-follows", "1")
    pair.play(FAILOVER_MS)
    assert pair.primaries() == [primary]
    pair.play(f"power {A} {B}", f"rejoin {replica}", "fence-device works")
    pair.world.machines[primary].agents.scored = lambda _resource: None
    pair.play(f"start {A} {B}", FAILOVER_MS)
    assert replica not in pair.primaries()


def test_note_of_the_witness_survives_its_reboot() -> None:
    pair = pair_whose_replica_has_missed_data("witness")
    pair.play(f"power {THIRD}", f"start {THIRD} {B}")
    pair.assert_nothing_serves_for(FAILOVER_MS)
    assert pair.copies(B).doubt is Doubt.MISSED
    pair.play(f"power {B}", f"start {A}", FAILOVER_MS)
    assert pair.serving() == ON_A


@pytest.mark.thorough
@pytest.mark.parametrize("loss", ["deleted", "damaged", "read-only"])
def test_witness_that_has_lost_its_note_cannot_know(loss: str) -> None:
    pair = DataPair("witness")
    pair.play(f"disk {THIRD} {'read-only' if loss == 'read-only' else 'none'}", f"power {B}", FAILOVER_MS, f"power {A} {THIRD}")
    disk = pair.world.hosts[THIRD].disk
    if loss == "deleted":
        del disk[WITNESS_NOTE_FILE]
    elif loss == "damaged":
        disk[WITNESS_NOTE_FILE] = disk[WITNESS_NOTE_FILE][:-5] + b"\xff" + disk[WITNESS_NOTE_FILE][-4:]
    pair.do(f"start {THIRD} {B}")
    pair.assert_nothing_serves_for(FAILOVER_MS)
    assert pair.copies(B).doubt is Doubt.UNKNOWN
    pair.play(f"power {B}", f"start {A}", FAILOVER_MS)
    assert pair.serving() == ON_A


@pytest.mark.thorough
@pytest.mark.parametrize("fault", ["read-only", "stalls 60000"])
def test_failing_disk_of_the_witness_blocks_no_failover(fault: str) -> None:
    pair = DataPair("witness")
    pair.play(f"disk {THIRD} {fault}", f"power {THIRD}", f"start {THIRD}", 3000, f"power {A}", FAILOVER_MS)
    assert pair.serving() == ON_B
    pair.play(f"power {B}", f"start {A}")
    pair.assert_nothing_serves_for(FAILOVER_MS)


@pytest.mark.thorough
def test_note_of_the_witness_names_no_resource() -> None:
    stored = pair_whose_replica_has_missed_data("witness").world.hosts[THIRD].disk[WITNESS_NOTE_FILE]
    assert len(stored) < 64
    assert SERVICE.encode() not in stored


@pytest.mark.thorough
def test_witness_vouches_for_a_primary_whose_own_disk_has_lost_the_record() -> None:
    pair = DataPair("witness")
    pair.play(f"disk {B} read-only", f"power {A}", FAILOVER_MS, f"power {B}", f"disk {B} none", f"start {A} {B}", FAILOVER_MS)
    assert pair.primaries() == [B]


@pytest.mark.thorough
def test_reinstalled_primary_is_not_promoted_over_its_replica() -> None:
    pair = DataPair("witness")
    pair.play(f"standby {A} {B} on", 2000, f"reinstall {A}", FAILOVER_MS, f"standby {B} {B} off", f"start {A}", FAILOVER_MS)
    assert pair.primaries() == []


@pytest.mark.parametrize("setup", repeats(THIRD_VOTES, 1))
def test_accepting_old_data_ends_the_wait_and_outlasts_the_return_of_the_other_host(setup: str) -> None:
    pair = pair_whose_replica_has_missed_data(setup)
    pair.play(f"start {B}", BOOT_MS)
    pair.accept_old_data(B)
    pair.play(FAILOVER_MS)
    assert pair.serving() == ON_B
    assert pair.copies(B).by_resource[DATABASE].given_up == ("n1",)
    pair.play(f"power {B}", f"start {A} {B}", FAILOVER_MS)
    assert pair.primaries() == [B]


@pytest.mark.thorough
def test_accepting_old_data_takes_nothing_from_a_running_primary() -> None:
    pair = DataPair("witness")
    pair.play(f"standby {A} {B} on", 2000)
    pair.accept_old_data(B)
    pair.play(2000)
    assert (pair.primaries(), pair.copies(A).is_current(DATABASE, "n2")) == ([A], False)


@pytest.mark.parametrize("setup", repeats(["witness", "qnetd"], 1))
def test_configuration_of_the_host_that_served_wins_over_that_of_the_waiting_host(setup: str) -> None:
    def write(node: NodeId) -> None:
        pair.world.people.set_property(node, "written-by", f"n{node}", lambda _answer: None)

    pair = DataPair(setup)
    pair.play(f"power {B}", FAILOVER_MS)
    write(A)
    pair.play(1000, f"power {A}", 1000, f"start {B}", BOOT_MS)
    write(B)
    pair.play(2000, f"start {A}", FAILOVER_MS)
    assert pair.world.machines[B].node.controller.cib.root.xpath("//nvpair[@name='written-by']/@value") == ["n1"]


@pytest.mark.thorough
def test_cluster_from_pacemaker_keeps_its_behaviour() -> None:
    pair = pair_whose_replica_has_missed_data("witness", is_guarded=False)
    pair.play(f"start {B}", FAILOVER_MS)
    assert pair.serving() == ON_B
    assert WITNESS_NOTE_FILE not in pair.world.hosts[THIRD].disk


@pytest.mark.parametrize("order", repeats([[THIRD, A, B], [A, B, THIRD], [B, THIRD, A]], 1), ids=str)
def test_upgrade_moves_nothing_and_a_replica_that_was_off_still_waits(order: list[NodeId]) -> None:
    pair = DataPair("witness", old_level=7)
    for node in order:
        pair.do(f"upgrade {node}")
        for _ in range(30):
            pair.play(200)
            assert pair.serving() == ON_A
    pair.play(f"power {B}", FAILOVER_MS, f"power {A}", f"start {B}")
    pair.assert_nothing_serves_for(FAILOVER_MS)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("setup", SETUPS)
def test_no_history_promotes_a_host_that_has_missed_data(setup: str, seed: int) -> None:
    """A primary's data reaches a replica that runs. What it serves in the first seconds without the replica may be lost."""
    pair, chance = DataPair(setup, seed=seed), SeededRandom(seed, "history")
    hosts, machines = pair.world.hosts, pair.world.machines
    missed_ms = {A: 0, B: 0}
    for _ in range(10):
        node = NodeId(chance.between(1, len(hosts)))
        asked = next((each for each in (A, B) if hosts[each].is_up), None)
        standby = f"standby {asked} {node} {chance.choice(('on', 'off', 'off'))}" if asked and node != THIRD else f"power {node}"
        pair.do(chance.choice((f"power {node}", f"stop {node}", standby)) if hosts[node].is_up else f"start {node}")
        for _ in range(chance.choice((1, 5, 30, 80, 160))):
            pair.play(100)
            for primary in pair.primaries():
                replica = NodeId(A + B - primary)
                assert missed_ms[primary] < 5000
                missed_ms[primary] = 0
                missed_ms[replica] = 0 if machines[replica].agents.running.get(DATABASE) else missed_ms[replica] + 100

    pair.play(15_000)
    pair.play(*(f"start {node}" for node in hosts if not hosts[node].is_up), 5000)
    pair.play(f"standby {A} {A} off", f"standby {A} {B} off", 2 * FAILOVER_MS)
    (primary,), (_,) = pair.serving()
    assert missed_ms[primary] < 5000


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(24))
def test_no_moment_of_a_split_lets_the_idle_side_outrank_the_one_that_served(seed: int) -> None:
    """The split of a pair that cannot fence begins shortly before or after a change that the coordinator records."""
    pair, chance = DataPair("fenced pair", seed=seed), SeededRandom(seed, "split")
    replica = chance.choice((A, A, B))
    follows = f"{DATABASE}-follows"
    pair.play(f"standby {A} {replica} on", 2000)
    pair.set_attribute(replica, follows, "0")
    pair.play(f"standby {A} {replica} off", 3000, "fence-device down")
    steps = [
        lambda: pair.do(f"cut {A} {B}"),
        lambda: pair.set_attribute(replica, follows, "1"),
        lambda: pair.do(f"standby {A} {chance.choice((A, B))} {chance.choice(('on', 'off'))}"),
    ]
    while steps:
        steps.pop(chance.between(0, len(steps) - 1))()
        pair.play(chance.choice((0, 1, 10, 100)))
    pair.play(FAILOVER_MS)
    served = pair.primaries()
    pair.play(f"power {A} {B}", "mend", "fence-device works")
    for node in served:
        pair.world.machines[node].agents.scored = lambda _resource: None
    pair.play(f"start {A} {B}", FAILOVER_MS, f"standby {A} {A} off", f"standby {A} {B} off", FAILOVER_MS)
    assert not served or set(pair.primaries()) <= set(served)
