"""Tests that `./run sim --seeds N --tally FILE` continues an interrupted run, and reports what the whole run would have."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.sim.runs import __main__ as command
from tests.sim.runs import seed_tally
from tests.sim.runs.seed_tally import SeedResult

FAILING_SEED = 2


@pytest.fixture(autouse=True)
def played(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[int]:
    """Replace the simulation, and return the list to which each played seed is added."""
    seeds = []

    def run_cluster(seed: int, **_: bool) -> SeedResult:
        seeds.append(seed)
        return SeedResult(seed, "S1" if seed == FAILING_SEED else "", f"seed {seed}", 1, 10, 0.1, 3)

    monkeypatch.setattr(command, "run_cluster", run_cluster)
    monkeypatch.setattr(command, "settle", lambda: None)
    monkeypatch.setattr(seed_tally, "SIMULATED_CODE", (tmp_path,))
    return seeds


@pytest.fixture
def tally(tmp_path: Path) -> Path:
    return tmp_path / "tally"


def run(tally: Path, seeds: int, *options: str) -> int:
    return command.main(["--jobs", "1", "--seeds", str(seeds), "--tally", str(tally), *options])


def test_continued_run_plays_only_the_rest_and_still_fails_for_an_earlier_failure(tally, played, capsys) -> None:
    run(tally, 3)
    assert run(tally, 5) == 1
    assert played == [1, 2, 3, 4, 5]
    assert "4 of 5 seeds held: 0.00 simulated hours, 50 faults" in capsys.readouterr().out


def test_seed_whose_line_was_cut_short_is_played_once_more(tally, played) -> None:
    run(tally, 3)
    tally.write_bytes(tally.read_bytes()[:-9])
    assert [run(tally, 4), run(tally, 4)] == [1, 1]
    assert played == [1, 2, 3, 3, 4]


def test_tally_of_other_code_is_refused(tally, capsys) -> None:
    assert run(tally, 1) == 0
    tally.with_name("engine.py").write_text("changed = True")
    assert run(tally, 1) == 2
    assert "not written by this code" in capsys.readouterr().out


@pytest.mark.parametrize("option", ["--basic", "--engine", "--every-change"])
def test_tally_of_other_options_is_refused(tally, option) -> None:
    assert run(tally, 1) == 0
    assert run(tally, 1, option) == 2


def test_file_that_is_no_tally_is_left_as_it_is(tally) -> None:
    tally.write_text("my notes")
    assert run(tally, 1) == 2
    assert tally.read_text() == "my notes"
