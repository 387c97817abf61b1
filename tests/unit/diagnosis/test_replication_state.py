"""Tests of the replication checks with output of real servers: MariaDB 10.11 with Galera 4, RabbitMQ 3.10 and Patroni 3.0.

The output in replication_answers/ was recorded on live hosts. Galera's counters were removed from it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path

import msgspec
import pytest

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import Problem, ProblemCode
from standfast.diagnosis.replication_state import galera_problems, rabbitmq_problems
from standfast.runtime.readiness import replication_tests

ANSWERS = Path(__file__).with_name("replication_answers")
ENDS, LOSES = ProblemCode.LOSS_ENDS_SERVICE, ProblemCode.LOSS_LOSES_DATA
UNUSABLE, UNKNOWN = ProblemCode.REPLICA_UNUSABLE, ProblemCode.REPLICATION_UNKNOWN


def answer(name: str, *edit: str) -> str:
    """Return a recorded answer. To simulate a state that was not recorded, pass an old text and its replacement as `edit`."""
    text = (ANSWERS / name).read_text()
    assert not edit or edit[0] in text
    return text.replace(*edit) if edit else text


def codes(problems: Iterable[Problem]) -> list[str]:
    return [each.code for each in problems]


@pytest.mark.parametrize(
    ("recorded", "expected"),
    [
        (("galera-synced.txt",), []),
        (("galera-light.txt",), []),
        (("galera-heavy.txt",), [ENDS]),
        (("galera-heavy.txt", "pc.ignore_sb = false", "pc.ignore_sb = true"), []),
        (("galera-synced.txt", "cluster_weight\t3", "cluster_weight\t2"), [ENDS]),
        (("galera-desynced.txt",), [UNKNOWN]),
        (("galera-desynced.txt", "recv_queue\t0", "recv_queue\t70"), [UNUSABLE]),
        (("galera-synced.txt", "reject_queries\tNONE", "reject_queries\tALL"), [UNUSABLE]),
        (("galera-synced.txt", "wsrep_ready\tON", "wsrep_ready\tOFF"), [UNUSABLE]),
    ],
)
def test_galera_server_is_reported_if_it_is_unsynced_or_needed_for_quorum(recorded: tuple[str, ...], expected: list[str]) -> None:
    assert codes(galera_problems(answer(*recorded), "alpha")) == expected


def test_galera_quorum_risk_is_not_reported_if_the_agent_is_in_two_node_mode() -> None:
    assert codes(galera_problems(answer("galera-heavy.txt"), "alpha", has_two_node_mode=True)) == []


@pytest.mark.parametrize(
    ("recorded", "expected"),
    [
        (("rabbitmq-alone.txt",), [ENDS]),
        (("rabbitmq-alone-with-a-queue.txt",), [ENDS, LOSES]),
        (("rabbitmq-alone.txt", "{pauses,true}", "{pauses,false}"), []),
        (("rabbitmq-alone.txt", "{running,1},{members,1}", "{running,3},{members,3}"), []),
        (("rabbitmq-alone.txt", "{running,1},{members,1}", "{running,2},{members,2}"), [ENDS]),
        (("rabbitmq-alone.txt", "0},{running,1},{members,1}", "2},{running,3},{members,3}"), [ENDS]),
    ],
)
def test_rabbitmq_node_is_reported_if_its_loss_would_stop_the_service_or_lose_a_queue(
    recorded: tuple[str, ...], expected: list[str]
) -> None:
    assert codes(rabbitmq_problems(answer(*recorded), "alpha")) == expected


@pytest.mark.parametrize("output", ["", "ERROR 1045 (28000): Access denied for user 'root'@'localhost'"])
def test_replication_state_is_unknown_if_the_server_does_not_answer(output: str) -> None:
    assert codes(galera_problems(output, "alpha")) == codes(rabbitmq_problems(output, "alpha")) == [UNKNOWN]


@pytest.mark.parametrize(
    ("url", "output", "expected"),
    [
        ("http://127.0.0.1:15672/", answer("rabbitmq-alone-with-a-queue.txt"), [ENDS, LOSES]),
        ("http://127.0.0.1:15672/", "Error: unable to perform an operation on node", []),
        ("http://127.0.0.1:8080/", answer("rabbitmq-alone-with-a-queue.txt"), []),
    ],
)
def test_rabbitmq_that_systemd_runs_is_found_by_its_check(url: str, output: str, expected: list[str]) -> None:
    check = ResourceUnderTest("rabbitmq-ip-check", HEALTH_CHECK_AGENT, {"check": url}, started_s=1)
    assert codes(replication_tests.replication_problems(check, {"check": url}, "alpha", lambda *_: output)) == expected


def patroni_texts(monkeypatch: pytest.MonkeyPatch, leader: str, replica: str = "null", path: str = "/primary") -> list[str]:
    """Return the problems that the readiness test finds for a Patroni health check.

    `leader` holds the local Patroni's replies.
    """

    def get_json(api, asked: str, kind: type):
        found = json.loads(leader)[asked.strip("/")] if api.host == "127.0.0.1" else json.loads(replica)
        return None if found is None else msgspec.convert(found, kind)

    monkeypatch.setattr(replication_tests, "_get_json", get_json)
    parameters = {"check": f"http://127.0.0.1:8008{path}"}
    check = ResourceUnderTest("pg-check", HEALTH_CHECK_AGENT, parameters, started_s=1)
    return [each.text for each in replication_tests.replication_problems(check, parameters, "test-node-2", lambda *_: "")]


@pytest.mark.parametrize(
    ("recorded", "expected"),
    [
        (("patroni-healthy.json",), []),
        (("patroni-paused.json",), ["Patroni is paused, so it promotes no replica"]),
        (("patroni-not-streaming.json",), ["Patroni's replica test-node-1 does not follow the leader"]),
        (("patroni-nofailover.json",), ["Patroni's replica test-node-1 has the tag nofailover"]),
        (("patroni-nofailover.json", '"role": "master"', '"role": "replica"'), []),
        (
            ("patroni-healthy.json", '"config": {', '"config": {"synchronous_mode": true, '),
            ["Patroni's replica test-node-1 is not synchronous"],
        ),
        (
            ("patroni-healthy.json", '"replica", "state": "running"', '"replica", "state": "stopped"'),
            ["Patroni's replica test-node-1 is not running"],
        ),
    ],
)
def test_patroni_leader_without_a_promotable_replica_is_reported_with_the_reason(
    monkeypatch: pytest.MonkeyPatch, recorded: tuple[str, ...], expected: list[str]
) -> None:
    assert patroni_texts(monkeypatch, answer(*recorded)) == expected


def test_lag_seen_by_the_patroni_leader_is_reported_only_if_the_replica_confirms_it(monkeypatch: pytest.MonkeyPatch) -> None:
    leader = answer("patroni-healthy.json", '"lag": 10008', '"lag": 9000000')
    assert patroni_texts(monkeypatch, leader, answer("patroni-replica.json")) == []
    behind = answer("patroni-replica.json", '_location": 50', '_location": 40')
    assert patroni_texts(monkeypatch, leader, behind) == [
        "Patroni's replica test-node-1 lags by more than maximum_lag_on_failover"
    ]


def test_health_check_with_a_non_patroni_url_gives_no_patroni_findings(monkeypatch: pytest.MonkeyPatch) -> None:
    assert patroni_texts(monkeypatch, answer("patroni-paused.json"), path="/index.html") == []
