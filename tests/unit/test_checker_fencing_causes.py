"""A blip between the surviving nodes postpones the fencing of a third one only if it has cost them their contact."""

from __future__ import annotations

import pytest

from tests.checker.rules import Harm
from tests.checker.trace import Entry, Fault
from tests.unit.test_checker import FENCING, harms, silence

BLIP = Entry(Fault.CUT, 51, 55, "n1", "n2")


@pytest.mark.parametrize(
    ("cuts", "is_needless"),
    [
        pytest.param([*silence("n3", 50, 59), BLIP], False, id="one survivor still hears the other"),
        pytest.param([*silence("n3", 50, 59), BLIP, Entry(Fault.CUT, 51, 55, "n2", "n1")], True, id="neither hears the other"),
        pytest.param([*silence("n3", 50, 59), Entry(Fault.CUT, 49, 55, "n1", "n2")], True, id="the cut outlasts a blip"),
        pytest.param([*silence("n3", 54, 59), BLIP], True, id="the target has only had a blip"),
    ],
)
def test_fencing_after_a_cut_between_the_survivors(cuts: list[Entry], *, is_needless: bool) -> None:
    assert (Harm.NEEDLESS_FENCING in harms(*cuts, FENCING)) == is_needless
