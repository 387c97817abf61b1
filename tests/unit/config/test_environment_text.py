"""Tests that setting a variable in an environment file leaves the rest of the file unchanged."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.config.service_defaults import parse_environment_file, set_variable


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", 'A="/a;/b"\n'),
        ("# about A\n#A=\nB=1\n", '# about A\n#A=\nA="/a;/b"\nB=1\n'),
        ("A=old # not a comment\nB=1", 'A="/a;/b"\nB=1\n'),
        ("A=1\nA=2\n", 'A=1\nA="/a;/b"\n'),
        ("AA=1\n", 'AA=1\nA="/a;/b"\n'),
    ],
)
def test_set_variable_replaces_the_last_assignment_or_adds_one_if_there_is_none(before: str, after: str) -> None:
    assert set_variable(before, "A", "/a;/b") == after


@given(st.text("AB=#\"' \n1/;"), st.sampled_from(["/dev/a", "/dev/a;/dev/b", "-T -n x", "5", ""]))
def test_set_variable_changes_one_variable_and_preserves_the_others(text: str, value: str) -> None:
    before, after = parse_environment_file(text), parse_environment_file(set_variable(text, "C", value))
    assert after == {**before, "C": value}
