"""A holder that hears a second holder yields if that one does not hear it, although no heartbeat shows the one-way cut."""

from __future__ import annotations

import pytest

from tests.checker.trace import Seen
from tests.sim.runs.written_day import play_day

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("deaf", "hearing"), [(1, 2), (2, 1)])
def test_holder_yields_to_a_deaf_holder_whose_engine_has_no_session_with_it(deaf: int, hearing: int) -> None:
    world = play_day(f"""nodes=2 policy=ignore clients=1; at 3s cut 1 2 until 7s mend 1 2; at 4s kill-engine {deaf}
        at 7s cut {hearing} -> {deaf}; safety 40s""").world
    trace = world.recorder.trace
    assert 6 in trace.times(Seen.ADDRESS, node="n1") & trace.times(Seen.ADDRESS, node="n2")
    assert [node for node, machine in world.machines.items() if machine.kernel.held] == [deaf]
