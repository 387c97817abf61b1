"""A holder's switch port keeps failing for so short that the cluster learns to tolerate it."""

from __future__ import annotations

import pytest

from tests.sim.guesses.costs import DayRun
from tests.sim.guesses.short_days import choose_short_day

pytestmark = pytest.mark.slow


def test_address_does_not_return_to_a_port_that_flaps() -> None:
    day = choose_short_day(69)  # The port blocks for 0.8 s of every 1.1 s, and the pair meets again after the first outage.
    assert day.case == "port-flaps"
    unserved_s, *_ = DayRun(day).costs()
    assert unserved_s < 0.5
