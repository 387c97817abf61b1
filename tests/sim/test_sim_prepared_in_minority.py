"""Two nodes that are cut out of a majority, and still hear it, prepare no takeover from each other."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings


@pytest.mark.slow
def test_node_that_hears_the_majority_adds_no_address_when_its_last_peer_is_lost() -> None:
    trace = trace_without_findings("""nodes=5 policy=ignore has_early_takeover=yes resources=vip
        at 3s role 1 vip Stopped; at 4s freeze 1; at 5s cut 4 5; at 5s cut 3 5; at 5s cut 4 1; at 5s cut 3 1
        at 6s role 5 vip Started; at 7s thaw 1; at 11s freeze 1; safety 14s""")
    assert not trace.entries(Seen.ADDRESS, node="n5")
