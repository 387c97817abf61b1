"""The comparison of days with and without a guess (guesses/) still fits the product, and measures a difference."""

from __future__ import annotations

import pytest

from tests.sim.guesses.__main__ import compare, table
from tests.sim.guesses.short_days import CASES, Day, choose_short_day
from tests.sim.runs.run_plan import read

CUT_OFF_HOLDER = """\
> cluster nodes=2 two_node=yes addresses=1 clients=1
> at 3s port 1 blocks
> safety 9s
"""


def test_every_case_draws_a_day() -> None:
    assert [choose_short_day(seed).case for seed in range(len(CASES))] == list(CASES)


@pytest.mark.slow
def test_cut_off_holder_keeps_the_address_only_without_the_guess_about_silent_neighbours() -> None:
    guesses = ("silent-neighbours", "census")
    day = compare(Day("cut", read(CUT_OFF_HOLDER), 3_000), guesses)
    assert list(day.without) == ["silent-neighbours"]
    assert day.with_all.two_holders_s < 1.5
    assert day.without["silent-neighbours"].two_holders_s > 5
    assert [row.split(" | ")[:2] for row in table([day], guesses)][2:] == [
        ["| **silent-neighbours**", "1"],
        ["| cut", "1"],
        ["| **census**", "0"],
        ["| **all days, with all guesses**", "1"],
    ]
