"""The laws of score arithmetic."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from standfast.base.cib_values import INFINITY, parse_score
from standfast.scheduler.placement.score_changes import add_scores, float32, scale_score, score_text

scores = st.integers(-INFINITY, INFINITY)


@given(scores, scores)
def test_score_addition_is_bounded_and_commutative(a: int, b: int) -> None:
    assert -INFINITY <= add_scores(a, b) <= INFINITY
    assert add_scores(a, b) == add_scores(b, a)


@given(scores)
def test_adding_zero_keeps_a_score_and_minus_infinity_overrides_it(a: int) -> None:
    assert add_scores(a, 0) == a
    assert add_scores(a, -INFINITY) == -INFINITY
    assert add_scores(a, INFINITY) == (-INFINITY if a == -INFINITY else INFINITY)


@given(scores, scores)
def test_finite_scores_add_like_integers_below_infinity(a: int, b: int) -> None:
    if abs(a) < INFINITY and abs(b) < INFINITY and abs(a + b) < INFINITY:
        assert add_scores(a, b) == a + b


@given(scores)
def test_formatted_score_parses_back_to_the_same_value(a: int) -> None:
    assert parse_score(score_text(a)) == a


@given(st.floats(-1, 1, width=32), scores)
def test_scaled_score_keeps_its_sign_and_never_rounds_to_zero(factor: float, points: int) -> None:
    result = scale_score(factor, points)
    assert abs(result) <= abs(points) or abs(result) == 1
    if factor > 0 and points > 0:
        assert result > 0
    if factor < 0 and points > 0:
        assert result < 0


@given(st.floats(-1, 1, width=32), scores)
def test_score_scaling_is_symmetric_in_sign_and_exact_for_factor_one(factor: float, points: int) -> None:
    assert float32(factor) == factor
    assert scale_score(1.0, points) == points
    assert scale_score(-factor, points) == -scale_score(factor, points)
    assert scale_score(0.0, points) == scale_score(factor, 0) == 0


def test_score_addition_is_not_associative_when_it_saturates() -> None:
    assert add_scores(add_scores(INFINITY, -5), 5) == INFINITY
    assert add_scores(add_scores(999_999, 5), -5) == INFINITY != add_scores(999_999, add_scores(5, -5))


@given(st.text())
def test_parsing_arbitrary_text_gives_a_bounded_score_or_none(text: str) -> None:
    value = parse_score(text)
    assert value is None or -INFINITY <= value <= INFINITY


def test_parse_score_accepts_infinity_fractions_huge_numbers_and_the_word_red() -> None:
    assert [parse_score(t) for t in ("INFINITY", "+INFINITY", "-INFINITY", "1.9", "9999999", "-9999999", "red", "x")] == [
        INFINITY,
        INFINITY,
        -INFINITY,
        1,
        INFINITY,
        -INFINITY,
        0,
        None,
    ]
