"""Tests that the cases which `.ci/run` draws leave out no test, and that no case is left out for good."""

from tests.drawn_cases import cases_left_out

MANY = {f"tests/sim/test_a.py::test_many[{number}]" for number in range(20)}
FEW = {"tests/unit/controller/test_b.py::test_few[a]", "tests/unit/controller/test_b.py::test_few[b[1]]"}
WHOLE = {"tests/sim/test_a.py::test_plain", "tests/unit/cib/test_c.py::test_other[1]", "tests/unit/cib/test_c.py::test_other[2]"}
ALL = sorted(MANY | FEW | WHOLE)


def test_each_test_keeps_a_fifth_of_its_cases_and_other_folders_keep_all() -> None:
    kept = set(ALL) - cases_left_out(ALL, "word")

    assert (len(kept & MANY), len(kept & FEW), kept & WHOLE) == (4, 1, WHOLE)


def test_same_word_draws_the_same_cases_in_any_order() -> None:
    assert cases_left_out(ALL, "word") == cases_left_out(reversed(ALL), "word")


def test_other_words_draw_every_case_sooner_or_later() -> None:
    assert set.intersection(*(cases_left_out(ALL, str(number)) for number in range(30))) == set()
