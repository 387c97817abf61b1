"""Checks that each simulated scenario matches its recorded transcript. SIM_ACCEPT=1 rewrites the transcripts.

*.txt files simulate only engines (tests/sim/runs/engine_transcript.py). *.cluster files simulate whole nodes
(tests/sim/runs/cluster_transcript.py).
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.sim.runs.cluster_transcript import ClusterTranscript
from tests.sim.runs.engine_transcript import EngineTranscript

pytestmark = pytest.mark.timeout(600)  # A simulation takes up to 20 s of CPU time, and longer on a busy machine.

LONG = "knet_8328b491_more_than_65535_datagrams"
SCENARIOS = sorted(p for p in (Path(__file__).parent / "scenarios").iterdir() if p.suffix in (".txt", ".cluster"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "path", [pytest.param(p, id=p.stem, marks=[pytest.mark.thorough] if p.stem == LONG else []) for p in SCENARIOS]
)
def test_simulated_scenario_matches_its_recorded_transcript(path: Path) -> None:
    written = path.read_text()
    played = (EngineTranscript() if path.suffix == ".txt" else ClusterTranscript()).play(written)
    if os.environ.get("SIM_ACCEPT") == "1":
        path.write_text(played)
        return
    assert played == written
