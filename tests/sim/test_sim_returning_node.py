"""A node that returns, or is probed again, disturbs nothing that the cluster has already settled."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings

pytestmark = pytest.mark.slow


def test_migrated_service_keeps_running_when_its_node_is_probed_again() -> None:
    trace = trace_without_findings("""nodes=3 resources=vip+vm
        at 4s cast vm; at 4s standby 1 C on; at 5s ban B vm A on; at 9s maintenance 1 cluster true
        at 10s stop B until 12s start B; at 16s maintenance 1 cluster false; safety 22s""")
    actions = [call.action for call in trace.entries(Seen.CALL, subject="vm") if call.action != "monitor"]
    assert actions == ["start", "migrate_to", "migrate_from", "stop"]


@pytest.mark.parametrize("cluster", ["nodes=3", "nodes=2 witness=yes"])
def test_announced_address_stays_on_the_successor_that_has_just_started_it(cluster: str) -> None:
    """The old holder is back after it was declared down, but before it has stopped its service."""
    trace = trace_without_findings(f"""{cluster} resources=vip+app clients=0 parts=bgp setup=init
        at 20s cast vip; at 20s pause A engine until 25450ms resume A; safety 40s""")
    assert len(trace.entries(Seen.ADDRESS)) == 2


def test_booted_host_starts_its_clones_without_waiting_for_a_missing_peer() -> None:
    trace = trace_without_findings("""nodes=2 witness=yes resources=vip+clone+check clients=1 setup=init
        at 20s stop 1; at 21s power 2 until 26s start 2; safety 36s""")
    starts = [call for call in trace.entries(Seen.CALL, node="n2", subject="proxy") if call.action == "start"]
    assert 26 < starts[-1].begin_s < 27


def test_node_that_restarts_in_a_blip_waits_for_a_long_token_before_it_takes_the_address() -> None:
    trace = trace_without_findings("""nodes=3 policy=ignore token_ms=10000 clients=1
        at 6s cast vip; at 6s isolate B until 12s rejoin B; at 7s kill B until 7300ms start B; safety 20s""")
    assert len(trace.entries(Seen.ADDRESS)) == 1


@pytest.mark.parametrize(("token", "earliest_s", "latest_s"), [("", 7, 8), ("token_ms=10000", 17, 19.5)])
def test_node_that_boots_alone_takes_the_address_after_one_timeout(token: str, earliest_s: float, latest_s: float) -> None:
    trace = trace_without_findings(f"nodes=3 policy=ignore {token} clients=1; at 6s power 1 2 3; at 7s start 2; safety 22s")
    assert earliest_s < trace.entries(Seen.ADDRESS)[-1].begin_s < latest_s
