"""A restarted engine extends its predecessor's lease while it waits for a view, whatever patience that lease had."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import trace_without_findings


@pytest.mark.slow
def test_address_with_short_patience_outlasts_a_restart_beside_a_silent_node() -> None:
    trace = trace_without_findings("""nodes=2 witness=yes resources=vip+check+notify+nopreempt setup=import
        at 12s cast vip; at 12s restart-engine A 1400; at 12300ms isolate B; safety 20s""")
    assert [entry.end_s > 20 for entry in trace.entries(Seen.ADDRESS) if entry.end_s > 12] == [True]
