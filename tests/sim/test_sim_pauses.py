"""Tests that pauses of up to a second never get a node declared down, even with 5% packet loss and 50 ms jitter.

`./run sim --pauses` simulates this for hours.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.ids import US_PER_S
from tests.repeats import repeats
from tests.sim.runs.__main__ import keep, main
from tests.sim.runs.pause_run import BadCounts, Counted, Counts, PauseRun, read_counts

scalars = st.none() | st.booleans() | st.integers(-3, 1 << 70) | st.floats() | st.text(max_size=3)
json_values = scalars | st.lists(scalars, max_size=3)


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "minutes"), repeats([(2, 10), (3, 4)], quick=1))
def test_short_pauses_never_get_a_node_declared_down(nodes: int, minutes: int) -> None:
    counted = PauseRun(nodes, nodes, 4, is_checked=False).run(minutes * 60 * US_PER_S)
    assert counted.pauses > 40
    assert counted.losses == 0


def test_pause_statistics_accumulate_across_runs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    counts = Counts(7)
    counts.count(Counted(3600 * US_PER_S, 180, 0), 5.0)
    counts.count(Counted(3600 * US_PER_S, 170, 2), 5.0)
    keep(counts, tmp_path / "tally")
    again = read_counts((tmp_path / "tally").read_text())
    assert again == counts
    assert again.next_seed == 9
    assert again.sentence() == "2 h: 350 pauses, 2 taken for a death (hours with seed 8), 720 x real time"
    assert play(tmp_path / "tally") == 1  # The tally already has two hours, so nothing is simulated.
    assert capsys.readouterr().out == again.sentence() + "\n"


@pytest.mark.parametrize("text", ["", "[]", "7", "{}", '{"hours": 1}', "[" * 100_000, "\x00"])
def test_invalid_pause_statistics_file_is_rejected_and_left_unchanged(
    text: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(BadCounts):
        read_counts(text)
    (tmp_path / "tally").write_text(text)
    assert play(tmp_path / "tally") == 2
    assert "not a tally" in capsys.readouterr().out
    assert (tmp_path / "tally").read_text() == text


@given(st.dictionaries(st.sampled_from(["next_seed", "hours", "pauses", "losses", "seconds", "lost", "x"]), json_values))
def test_arbitrary_pause_statistics_json_round_trips_or_is_rejected(kept: dict[str, object]) -> None:
    try:
        counts = read_counts(json.dumps(kept))
    except BadCounts:
        return
    assert read_counts(counts.text()) == counts


def play(path: Path) -> int:
    """Run the `--pauses` command for a total of two simulated hours, and return its exit code."""
    return main(["--pauses", "2", "--seed", "7", "--tally", str(path)])
