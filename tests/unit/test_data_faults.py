"""Tests the parts of `./run faults --data` that do no I/O: the drawing, the reading of the guide, and the verdict."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from tests.live.data_faults import histories
from tests.live.data_faults.guide import Guide, Typed, Unreadable
from tests.live.data_faults.histories import CLOUD_ACTIONS, DATABASES, ENDINGS, Action, Fact, History, Role, SetUp, draw, parse
from tests.live.data_faults.verdict import Evidence, Result, disagreement, judge

ROOT = Path(__file__).parents[2]
HOSTS = {"test-node-1": "172.16.0.10", "test-node-2": "172.16.0.20"}
BOTH = tuple(HOSTS)


# ---- histories ---------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def drawn() -> list[History]:
    return [draw(seed, database) for seed in range(175) for database in DATABASES]


def test_seed_always_draws_the_same_history_and_other_seeds_draw_others(drawn: list[History]) -> None:
    assert draw(0, DATABASES[0]) == drawn[0]
    assert len(set(drawn)) == len(drawn)


def test_drawn_history_has_three_to_six_events(drawn: list[History]) -> None:
    counts = {sum(step.action not in ENDINGS.values() for step in history.steps) for history in drawn}

    assert counts == {3, 4, 5, 6}


def test_seeds_draw_every_action_with_every_set_up(drawn: list[History]) -> None:
    seen = {(history.set_up, step.action) for history in drawn for step in history.steps}

    assert seen == {(set_up, action) for set_up in set(SetUp) - {SetUp.NEUTRON} for action in set(Action) - CLOUD_ACTIONS}


def test_each_history_with_neutron_has_a_fault_of_it_and_the_seeds_reach_all_of_them() -> None:
    drawn = [draw(seed, "postgresql", SetUp.NEUTRON) for seed in range(1, 31)]
    faults = [CLOUD_ACTIONS.intersection(step.action for step in history.steps) for history in drawn]
    assert all(faults)
    assert frozenset().union(*faults) == CLOUD_ACTIONS
    assert all(parse(str(history)) == history for history in drawn)


def test_seeds_often_lose_the_primary_after_it_has_served_without_its_replica(drawn: list[History]) -> None:
    def is_stale_replica(history: History) -> bool:
        return any(
            (first.role, second.role, second.fact) == (Role.REPLICA, Role.PRIMARY, Fact.SERVED)
            and {first.action, second.action} <= ENDINGS.keys()
            for first, second in zip(history.steps, history.steps[1:], strict=False)
        )

    assert sum(map(is_stale_replica, drawn)) > len(drawn) / 10


def test_history_is_the_same_after_it_is_written_down_and_read(drawn: list[History]) -> None:
    assert [parse(str(history)) for history in drawn] == drawn


def test_written_histories_can_be_played() -> None:
    assert [parse(file.read_text()) for file in Path(histories.__file__).with_name("written").iterdir()]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "DATABASE SET-UP"),
        ("oracle witness\nwhole +1 kill primary", "must be one of postgresql"),
        ("galera witness\nwhole +1 kill primary", "needs the set-up three-nodes"),
        ("redis witness\nwhole 1 kill primary", "FACT \\+SECONDS ACTION ROLE"),
        ("redis witness\nwhole +1 melt primary", "'melt' is not a valid Action"),
        ("redis witness\nnow +1 kill primary", "first step must wait for `whole`"),
        ("redis fencing\nwhole +1 kill third", "no such host"),
        ("redis witness\nwhole +1 split primary", "ends without `heal primary`"),
        ("redis witness\nwhole +1 split primary\nwhole +1 heal primary", "cannot be whole before `heal primary`"),
        ("redis witness\nwhole +1 split primary\nnow +1 heal replica", "no event that this step ends"),
    ],
)
def test_history_that_cannot_be_played_is_refused_with_the_reason(text: str, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        parse(text)


# ---- the guide ---------------------------------------------------------------------------------------------------------

PAGE = """\
# Databases

| | lost |
|---|---|
| [PostgreSQL](#postgresql) | nothing that was acknowledged |
| PostgreSQL with `mode=async` | the last 12 s |
| MariaDB | a little |

## PostgreSQL

On both hosts, create `/etc/db.conf`, with a different `server-id`
on each:

    server-id = 1

On each host:

    restart

Then:

    test-node-2# cd /data
    test-node-2# copy
    test-node-1# crm script run postgresql id=postgresql

### A host does not rejoin

Copy it:

    pg_basebackup -h test-node-2 # on test-node-1

## MariaDB

Do this somewhere:

    start
"""


def test_set_up_has_the_blocks_of_the_section_each_on_its_hosts() -> None:
    assert Guide(PAGE, "postgresql-async").set_up(HOSTS, has_other_nodes=True) == [
        Typed(BOTH[:1], "echo 'server-id = 1' >> /etc/db.conf", is_file=True),
        Typed(BOTH[1:], "echo 'server-id = 2' >> /etc/db.conf", is_file=True),
        Typed(BOTH, "restart"),
        Typed(BOTH[1:], "cd /data\ncopy"),
        Typed(BOTH[:1], 'crm script run postgresql mode=async nodes="test-node-1 test-node-2" id=postgresql'),
    ]


def test_recipe_for_a_new_copy_gets_the_names_of_the_broken_host_and_the_primary() -> None:
    assert Guide(PAGE, "postgresql").rebuild("test-node-2", "test-node-1") == "pg_basebackup -h test-node-1 # on test-node-2"


def test_table_gives_the_admitted_loss_for_each_mode() -> None:
    assert [Guide(PAGE, database).admitted_s() for database in ("postgresql", "postgresql-async")] == [0, 12]


def test_vague_row_and_block_without_a_place_are_refused() -> None:
    with pytest.raises(Unreadable, match="neither"):
        Guide(PAGE, "mariadb").admitted_s()
    with pytest.raises(Unreadable, match="where this goes: start"):
        Guide(PAGE, "mariadb").set_up(HOSTS, has_other_nodes=False)


@pytest.mark.parametrize("database", DATABASES)
def test_manual_has_a_set_up_for_each_database_and_admits_no_loss_with_synchronous_replication(database: str) -> None:
    guide = Guide((ROOT / "docs/databases.md").read_text(), database)

    assert "172.16.0.110" in str(guide.set_up(HOSTS, has_other_nodes=False))
    assert guide.admitted_s() <= (15 if database in histories.ASYNCHRONOUS else 0)


# ---- the verdict -------------------------------------------------------------------------------------------------------

ALL = frozenset(range(100))
GOOD = Evidence({value: float(value) for value in ALL}, ALL, {"a": ALL, "b": ALL}, failures_s=[50.0])
"""Value n was acknowledged at n seconds."""


def without(*values: int) -> dict[str, object]:
    left = ALL - set(values)
    return {"served": left, "stored": {"a": left, "b": left}}


@pytest.mark.parametrize(
    ("changes", "admitted_s", "result", "reason"),
    [
        ({}, 0, Result.OK, "all 100 acknowledged values are on 2 servers"),
        ({"served": ALL | {200}, "stored": {"a": ALL | {200}, "b": ALL | {200}}}, 0, Result.OK, "all 100"),
        ({"was_starved": True}, 0, Result.OK, "all 100"),
        (without(50), 0, Result.LOST, "1 of 100 values are gone, acknowledged from 50.0 to 50.0 s"),
        (without(48, 53), 5, Result.ADMITTED, "2 of 100"),
        (without(48, 56), 5, Result.LOST, "1 of 100 values are gone, acknowledged from 56.0"),
        (without(*range(48, 53)), 5, Result.ADMITTED, "5 of 100"),
        (without(*range(47, 54)), 5, Result.LOST, "7 of 100"),
        (without(*range(41, 50)) | {"failures_s": [41.0, 50.0]}, 5, Result.LOST, "9 of 100"),
        (without(50) | {"failures_s": []}, 5, Result.LOST, "1 of 100"),
        (without(7) | {"stuck": "b is off", "false_oks": ["x"], "was_starved": True}, 0, Result.LOST, "1 of 100"),
        ({"missed": {7}}, 0, Result.LOST, "1 of 100"),
        ({"served": ALL - {7}}, 0, Result.LOST, "1 of 100"),
        ({"stored": {"a": ALL, "b": ALL - {7}}}, 0, Result.STUCK, "b lacks 1 values"),
        ({"stored": {"a": ALL, "b": ALL - {50}}}, 5, Result.STUCK, "b lacks 1 values"),
        ({"stored": {"a": ALL, "b": None}}, 0, Result.STUCK, "the server on b does not answer"),
        ({"served": None}, 0, Result.STUCK, "no server answers at the address"),
        ({"acknowledged_s": {}}, 0, Result.STUCK, "only 0 writes"),
        ({"stuck": "b is off"}, 0, Result.STUCK, "b is off"),
        ({"stuck": "b is off", "was_starved": True}, 0, Result.STARVED, "b is off"),
        ({"false_oks": ["b lacks 3 values"]}, 0, Result.MISLED, "doctor said OK, but b lacks 3 values"),
    ],
)
def test_verdict_follows_from_the_evidence(changes: dict[str, object], admitted_s: float, result: Result, reason: str) -> None:
    verdict = judge(dataclasses.replace(GOOD, **changes), admitted_s)

    assert verdict.result == result
    assert reason in verdict.reason
    assert verdict.has_passed == (result in (Result.OK, Result.ADMITTED))


def test_servers_may_differ_only_in_the_values_that_are_still_on_their_way() -> None:
    assert disagreement({"a": {1, 2, 3}, "b": {1, 2}}, up_to=2) == ""
    assert disagreement({"a": {1, 3}, "b": {1, 2}}, up_to=3) == "a lacks 1 values, b lacks 1 values"
