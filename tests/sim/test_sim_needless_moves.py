"""A healthy service is not stopped on a guess that an operation in progress is about to refute."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings

pytestmark = pytest.mark.slow


def test_cleanup_of_a_primary_stops_nothing_that_needs_it() -> None:
    """From seed 27040118."""
    trace = trace_without_findings("""nodes=2 resources=vip+app+db+pair
        at 3s cast db; at 3s standby B B on; at 3s crash-service A db
        at 14s slow db monitor 1000; at 15s cleanup A; safety 18s""")
    assert trace.entries(Seen.ADDRESS)[-1].begin_s < 15


def test_address_does_not_leave_a_node_whose_check_has_not_reported_yet() -> None:
    """From seed 27040124."""
    cluster = "seed=27040124 nodes=2 witness=yes resources=vip+db clients=0 parts=bgp setup=init"
    trace = trace_without_findings(f"{cluster} tuning=ordered+node-action-limit; safety 3s")
    assert len(trace.entries(Seen.ADDRESS)) == 1


def test_service_does_not_move_to_a_node_whose_check_has_not_reported_yet() -> None:
    """From seed 27040174. The check fails on both nodes."""
    trace = trace_without_findings("""nodes=2 witness=yes resources=vip+app+check setup=init
        at 3s cast vip; at 3s stop B until 7s start B; at 4s sick A; at 4s sick B; safety 10s""")
    assert len(trace.entries(Seen.ADDRESS)) == 1


def test_plan_that_skips_a_settled_check_is_the_plan_from_scratch() -> None:
    """From seed 27050336. The simulator compares the two plans."""
    cluster = "seed=27050336 nodes=2 witness=yes resources=vip+app clients=0 fencing=yes parts=bgp setup=init"
    trace_without_findings(f"{cluster} old_level=7 first_level=fails tuning=priority; safety 3s")


def test_refresh_just_after_a_pause_of_both_hosts_moves_nothing() -> None:
    """From seed 27120100. The probe arrives while the holder is adding its expired address again."""
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+app setup=init
        at 2s standby 1 1 on until 3s standby 1 1 off
        at 5s freeze 2 until 13234ms thaw 2; at 5s freeze 1 until 13s thaw 1; at 6s refresh 1; safety 15s""")
    assert trace.entries(Seen.ADDRESS)[-1].node == "n2"


def test_address_stays_on_the_host_that_took_it_over_from_a_hung_engine() -> None:
    """From seed 27121156. The hosts meet less than a second after the old holder's lease has run out."""
    trace = trace_without_findings("""nodes=2 two_node=yes resources=vip+check+notify clients=1 setup=import
        at 3s power 1 until 13700ms start 1; at 12s pause 2 engine until 16700ms resume 2; safety 19s""")
    assert [each.node for each in trace.entries(Seen.ADDRESS)] == ["n1", "n2", "n1"]
