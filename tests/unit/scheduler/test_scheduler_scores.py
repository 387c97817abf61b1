"""Tests the arithmetic and parsing of scores."""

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
def test_score_addition_treats_zero_as_neutral_and_minus_infinity_as_dominant(a: int) -> None:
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
def test_scaling_a_score_by_one_keeps_it_and_a_negated_factor_negates_the_result(factor: float, points: int) -> None:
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


def test_parse_score_handles_infinity_and_unusual_values() -> None:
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
