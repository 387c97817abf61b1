"""One day of `./run faults --days` breaks no rule. A new rule fails here if the live rig does not record what it needs."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.lab.lab_network import is_possible
from tests.agent_calls.compare_days import play_day

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

FROZEN_HOLDER_SEED = 27090106


def test_day_on_live_hosts_breaks_no_rule(tmp_path: Path) -> None:
    _, verdict = play_day(FROZEN_HOLDER_SEED, "standfast", tmp_path)
    assert not verdict.findings
