"""Tests that the cases which `.ci/run` draws leave out no file, and that no case is left out for good."""

from tests.drawn_cases import cases_left_out

MANY = {f"tests/sim/test_a.py::test_many[{number}]" for number in range(20)}
FEW = {"tests/unit/controller/test_b.py::test_few[a]", "tests/unit/controller/test_b.py::test_few[b[1]]"}
PLAIN = {f"tests/sim/test_c.py::test_plain_{number}" for number in range(5)}
WHOLE = {"tests/unit/cib/test_d.py::test_other[1]", "tests/unit/cib/test_d.py::test_other[2]"}
ALL = sorted(MANY | FEW | PLAIN | WHOLE)


def test_file_keeps_half_of_its_tests_with_a_fifth_of_their_cases_and_other_folders_keep_all() -> None:
    kept = set(ALL) - cases_left_out(ALL, "word")

    assert (len(kept & MANY), len(kept & FEW), len(kept & PLAIN), kept & WHOLE) == (4, 1, 3, WHOLE)


def test_same_word_draws_the_same_cases_in_any_order() -> None:
    assert cases_left_out(ALL, "word") == cases_left_out(reversed(ALL), "word")


def test_other_words_draw_every_case_sooner_or_later() -> None:
    assert set.intersection(*(cases_left_out(ALL, str(number)) for number in range(30))) == set()
