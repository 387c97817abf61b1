"""Tests the scheduler benchmark: its timings, its goals, and its JSON and chart output."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest
from benchmarks import scheduler_timings
from benchmarks.chart import Line, chart
from benchmarks.scheduler import Row, as_json, main, picture
from benchmarks.scheduler_timings import Took
from lxml import etree


def row(nodes: int, event_s: float) -> Row:
    made = Row(f"{nodes} nodes", nodes, 41, {"event": 0.040})
    for more in (0.0, 0.001, 9.0):
        made.add("event", Took(event_s + more, event_s / 2))
    return made


@pytest.mark.thorough
def test_scheduler_benchmark_produces_timings_for_a_small_cluster(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    main(["--sizes", "1", "--runs", "1", "--suite", str(tmp_path), "--json", "--svg", str(tmp_path / "cost.svg")])
    found = json.loads(capsys.readouterr().out)
    kinds = {one["kind"]: one["median_s"] for one in found["results"]}
    assert {"event", "ready", "whole", "ours"} <= set(kinds)
    assert all(0 < value < 60 for value in kinds.values())
    assert etree.parse(tmp_path / "cost.svg").getroot().findall("{*}polyline")


def program_that_takes(seconds: float, folder: Path) -> str:
    program = folder / "crm_simulate"
    program.write_text(f"#!/bin/sh\nexec sleep {seconds}\n")
    program.chmod(0o755)
    return str(program)


def test_exit_of_a_timed_process_is_noticed_without_polling(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Polling rounds each time up to the next poll, so a process of 33 ms would count as 64 ms."""
    monkeypatch.setattr(subprocess, "time", Mock())

    took = scheduler_timings.command(program_that_takes(0.05, tmp_path), tmp_path / "cib.xml", tmp_path)

    assert took.wall_s >= 0.05
    assert subprocess.time.sleep.call_count == 0


def test_timed_process_that_hangs_is_killed_and_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler_timings, "ANSWER_S_MAX", 0.01)

    with pytest.raises(subprocess.TimeoutExpired):
        scheduler_timings.command(program_that_takes(3600, tmp_path), tmp_path / "cib.xml", tmp_path)


def test_benchmark_goal_is_missed_if_the_median_time_exceeds_it() -> None:
    table = [row(3, 0.030), row(8, 0.050)]
    assert [one.missed("wall") for one in table] == [[], ["event"]]
    assert [one["reached"] for one in as_json(table, 3, "wall")["results"]] == [True, False]
    assert [one["reached"] for one in as_json(table, 3, "cpu")["results"]] == [True, True]


def test_benchmark_chart_draws_one_line_per_series_and_one_point_per_measurement() -> None:
    drawn = etree.fromstring(picture([row(3, 0.03), row(8, 0.05)], "wall").encode())
    assert len(drawn.findall("{*}polyline")) == 1
    assert len(drawn.findall("{*}circle")) == 2


def test_benchmark_chart_uses_logarithmic_axes() -> None:
    drawn = etree.fromstring(chart("a < b", "x", "y", (Line("one", ((1.0, 1.0), (10.0, 10.0), (100.0, 100.0))),)).encode())
    places = [(float(c.get("cx", "")), float(c.get("cy", ""))) for c in drawn.findall("{*}circle")]
    assert places[1][0] - places[0][0] == pytest.approx(places[2][0] - places[1][0], abs=0.2)
    assert places[0][1] > places[1][1] > places[2][1]
