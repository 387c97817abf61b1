"""A database never has two primaries: not in a plain pair, and not because no-quorum-policy ignores a third vote."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.history.history_text import without_duplicates
from standfast.sim.seeded_random import SeededRandom
from tests.checker.trace import Seen
from tests.repeats import repeats
from tests.sim.old_data_rig import BOOT_MS, FAILOVER_MS, LAX_POLICIES, OTHER_DATABASE, PLAIN_PAIRS, A, B, DataPair
from tests.sim.runs.written_day import play_day, trace_without_findings
from tests.sim.world.faulty_agents import DATABASE, AgentBehaviour
from tests.sim.world.kept_record import KeptRecord

pytestmark = pytest.mark.slow

CUT = f"cut {A} {B}"


def pair_with_primary_on(primary: NodeId, setup: str = "two_node") -> DataPair:
    """Both orders matter, because A coordinates."""
    pair = DataPair(setup)
    if primary == B:
        pair.play(f"standby {A} {A} on", 2000, f"standby {A} {A} off", 2000)
    assert pair.primaries() == [primary]
    return pair


def primaries_seen(pair: DataPair, duration_ms: int) -> set[tuple[NodeId, ...]]:
    seen = set()
    for _ in range(duration_ms // 20):
        pair.play(20)
        seen.add(tuple(pair.primaries()))
    return seen


def mark_peer_as_outdated(pair: DataPair, node: NodeId) -> list[dict]:
    """Do what an agent does before its primary acknowledges commits alone, and return the list that gets the answer."""
    answers: list[dict] = []
    words = ["crm_attribute", "-l", "forever", "-N", f"n{A + B - node}", "-n", "outdated", "-v", "yes"]
    pair.world.machines[node].ask(answers.append, "tool.call", {"words": words, "resource": DATABASE})
    return answers


@pytest.mark.parametrize(("setup", "primary"), repeats([(setup, primary) for setup in PLAIN_PAIRS for primary in (B, A)], 1))
def test_primary_of_a_split_pair_carries_on_and_its_replica_waits(setup: str, primary: NodeId) -> None:
    pair, replica = pair_with_primary_on(primary, setup), NodeId(A + B - primary)
    pair.do(CUT)
    assert primaries_seen(pair, FAILOVER_MS) == {(primary,)}
    assert pair.copies(replica).by_resource[DATABASE].silent == (f"n{primary}",)
    assert pair.running() == [A, B], "other services fail over"
    answers = mark_peer_as_outdated(pair, primary)
    pair.play(500, "mend")
    assert [answer["ok"] for answer in answers] == [True]
    assert primaries_seen(pair, FAILOVER_MS) == {(primary,)}
    assert pair.copies(A).is_current(DATABASE, f"n{replica}")


@pytest.mark.parametrize("setup", repeats(PLAIN_PAIRS, 1))
def test_replica_of_a_dead_primary_waits_even_after_a_reboot_until_old_data_is_accepted(setup: str) -> None:
    pair = DataPair(setup)
    pair.do(f"power {A}")
    assert primaries_seen(pair, FAILOVER_MS) == {()}
    pair.play(f"power {B}", f"start {B}")
    assert primaries_seen(pair, 2 * BOOT_MS) == {()}
    pair.play(f"start {A}", FAILOVER_MS)
    (primary,) = pair.primaries()
    replica = NodeId(A + B - primary)
    pair.play(f"power {primary}", FAILOVER_MS)
    pair.accept_old_data(replica)
    pair.play(2000)
    assert pair.primaries() == [replica]
    assert pair.copies(replica).by_resource[DATABASE].given_up == (f"n{primary}",)


@pytest.mark.parametrize(("setup", "primary"), repeats([(setup, primary) for setup in PLAIN_PAIRS for primary in (A, B)], 2))
def test_replica_takes_over_after_a_clean_shutdown_that_outruns_its_promotion(setup: str, primary: NodeId) -> None:
    pair, replica = pair_with_primary_on(primary, setup), NodeId(A + B - primary)
    pair.world.people.ban(A, f"{DATABASE}-clone", replica, "on")
    pair.play(200, f"stop {primary}", 3000)
    assert pair.primaries() == []
    pair.world.people.ban(replica, f"{DATABASE}-clone", replica, "off")
    pair.play(1000)
    assert pair.primaries() == [replica]


@pytest.mark.parametrize("primary", [A, B])
def test_replica_takes_over_from_a_failed_server_whose_host_answers(primary: NodeId) -> None:
    pair = pair_with_primary_on(primary)
    agents = pair.world.machines[primary].agents
    agents.behaviours[DATABASE] = AgentBehaviour(fails=1000)
    agents.running[DATABASE] = agents.promoted[DATABASE] = False
    pair.play(2 * FAILOVER_MS)
    assert pair.primaries() == [A + B - primary]


@pytest.mark.parametrize("setup", repeats(PLAIN_PAIRS, 1))
def test_primary_that_has_served_alone_serves_again_after_a_lone_boot(setup: str) -> None:
    pair = DataPair(setup)
    pair.play(f"power {B}", 2 * FAILOVER_MS, f"power {A}", f"start {A}", 2 * BOOT_MS)
    assert pair.primaries() == [A]


def test_replica_that_was_fenced_and_does_not_wait_for_its_peer_after_the_boot_is_not_promoted() -> None:
    pair = DataPair("fenced pair, wait_for_all: 0")
    pair.play(CUT, f"power {B}", FAILOVER_MS, f"start {B}")
    assert primaries_seen(pair, 3 * BOOT_MS) == {(A,), ()}


def test_each_side_of_a_split_keeps_only_its_own_database() -> None:
    pair = DataPair("two_node")
    pair.add_database_on_b()
    for step in (CUT, "mend"):
        pair.play(step, FAILOVER_MS)
        assert (pair.primaries(), pair.primaries(OTHER_DATABASE)) == ([A], [B])


def test_history_says_why_a_merge_demotes_a_running_primary() -> None:
    pair = DataPair("two_node")
    pair.play(CUT, FAILOVER_MS)
    pair.accept_old_data(B)
    pair.play(2000, f"standby {B} {B} on", 2000)
    record = KeptRecord(pair.world)
    pair.play("mend", FAILOVER_MS)
    shown = without_duplicates(record.entries)
    (said,) = (each.facts["text"] for each in shown if each.facts.get("code") == "controller.primary-replaced")
    assert "db must not stay the primary on n1: an operator has accepted the data of n2, and given up that of n1" in said
    assert pair.primaries() == []


def test_rebooted_host_that_reaches_no_client_does_not_fence_its_unseen_peer() -> None:
    """From seed 27140350. Once its link is back, it may fence that peer, which it still cannot hear."""
    run = play_day("""nodes=2 two_node=yes resources=vip+db clients=1 fencing=yes delay=base boots_alone=yes parts=second-switch
        at 6s isolate 1; at 20s carrier 2 off until 60s carrier 2 on; at 60001ms isolate 1; safety 100s""")
    assert min(run.world.recorder.trace.times(Seen.FENCING, node="n1").begins) > 60


def test_owner_may_prefer_a_failover_to_the_writes_of_a_cut_off_primary() -> None:
    pair = DataPair("two_node")
    choice = '<meta_attributes id="risk"><nvpair id="risk-1" name="split-brain" value="lose-writes"/></meta_attributes>'
    pair.change(A, "resources", f'<clone id="{DATABASE}-clone">{choice}</clone>')
    pair.play(1000, f"power {A}", FAILOVER_MS)
    assert pair.primaries() == [B]


def test_upgrade_gives_a_pair_the_rule_and_moves_nothing() -> None:
    pair = DataPair("two_node", old_level=7)
    for node in (A, B):
        pair.do(f"upgrade {node}")
        assert primaries_seen(pair, 6000) == {(A,)}
    pair.do(CUT)
    assert primaries_seen(pair, FAILOVER_MS) == {(A,)}


@pytest.mark.parametrize("setup", repeats(LAX_POLICIES, 2))
def test_outvoted_primary_acknowledges_nothing_alone_and_stops_before_its_successor_is_promoted(setup: str) -> None:
    pair = DataPair(setup)
    pair.play(f"isolate {A}", *([f"qnetd cut {A}"] if "qnetd" in setup else []))
    answers = mark_peer_as_outdated(pair, A)
    assert primaries_seen(pair, 2 * FAILOVER_MS) == {(A,), (), (B,)}
    later = mark_peer_as_outdated(pair, A)
    pair.play(1000)
    assert [answer["ok"] for answer in (*answers, *later)] == [False, False]
    assert A in pair.running(), "other services follow the policy"
    pair.play(f"rejoin {A}", *([f"qnetd mend {A}"] if "qnetd" in setup else []))
    assert primaries_seen(pair, FAILOVER_MS) == {(B,)}
    assert pair.copies(B).is_current(DATABASE, "n1")


@pytest.mark.parametrize(
    ("cluster", "death_s", "takes_over"),
    [
        ("witness=yes", 19, True),
        ("witness=yes", 20.3, False),
        ("two_node=yes fencing=yes delay=base", 19, True),
        ("two_node=yes", 19, False),
    ],
)
def test_replica_that_is_stopped_after_the_unnoticed_death_of_its_primary_has_missed_nothing(
    cluster: str, death_s: float, *, takes_over: bool
) -> None:
    """The coordinator drops its own replica at 20 s, while the primary's node is still a member. A plain pair cannot know."""
    trace = trace_without_findings(f"""nodes=2 {cluster} setup=init resources=vip+db clients=0
        at {int(death_s * 1000)}ms power 2; at 20s standby 1 1 on until 21s standby 1 1 off; safety 45s""")
    promoted = [call.node for call in trace.entries(Seen.CALL, subject="db") if call.action == "promote"]
    assert promoted == (["n2", "n1"] if takes_over else ["n2"])


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("setup", PLAIN_PAIRS)
def test_no_history_gives_a_plain_pair_two_primaries(setup: str, seed: int) -> None:
    """Most steps follow each other so closely that a split or a power cut falls into a handover."""
    pair, chance = DataPair(setup, seed=seed), SeededRandom(seed, "history")
    hosts = pair.world.hosts
    for _ in range(16):
        node = chance.choice((A, B))
        standby = f"standby {node} {chance.choice((A, B))} {chance.choice(('on', 'off', 'off'))}"
        steps = (CUT, CUT, "mend", "mend", standby, standby, standby, f"power {node}", f"stop {node}", f"kill-manager {node}")
        pair.do(chance.choice(steps) if hosts[node].is_up else f"start {node}")
        assert (A, B) not in primaries_seen(pair, chance.choice((0, 20, 60, 200, 3000, 6000)))

    pair.play("mend", 15_000)
    pair.play(*(f"start {node}" for node in hosts if not hosts[node].is_up), 15_000)
    pair.play(f"standby {A} {A} off", f"standby {A} {B} off", 2 * FAILOVER_MS)
    assert len(pair.primaries()) == 1
