"""An agent's probe reports a running service as stopped, so the cluster does not know of that copy."""

from __future__ import annotations

import pytest

from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read

pytestmark = pytest.mark.slow

PLAN = """\
> cluster seed=9529841 nodes=2 resources=svc+clone clients=1 has_early_takeover=yes
> at 5007ms agent 1 fails=3 until 13808ms agent 1
> at 6602ms maintenance 2 cluster true until 15696ms maintenance 2 cluster false
> at 8842ms stop 2 until 10245ms start 2
> at 10680ms isolate 2 until 12345ms rejoin 2
> at 12050ms agent 2 lies=monitor until 18680ms agent 2
> core 1 2
> safety 16000ms
"""


def test_refresh_finds_the_copy_that_a_lying_probe_has_hidden() -> None:
    assert ClusterRun(read(PLAN)).play().failure == ""
