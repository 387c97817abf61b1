"""docs/development/local-api.md describes every verb and field. tests/live/commands/test_live_local_api.py runs its examples."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from standfast.api.api_protocol import FIELDS_BY_EVENT_KIND
from standfast.api.request_fields import FIELDS

PAGE = (Path(__file__).parents[2] / "docs" / "development/local-api.md").read_text()
SECTIONS = dict(re.findall(r"^### ([a-z_.]+)\n(.*?)(?=^#|\Z)", PAGE, re.MULTILINE | re.DOTALL))


def test_api_manual_has_a_section_for_each_verb_and_none_for_unknown_verbs() -> None:
    assert SECTIONS.keys() == FIELDS.keys()


@pytest.mark.parametrize("verb", FIELDS)
def test_api_manual_gives_an_example_and_names_every_field_for_each_verb(verb: str) -> None:
    assert f'    > {{"id": 1, "verb": "{verb}"' in SECTIONS[verb]
    assert [name for name in FIELDS[verb] if f"`{name}`" not in SECTIONS[verb]] == []


@pytest.mark.parametrize("kind", sorted(FIELDS_BY_EVENT_KIND.keys() - {"hello"}))
def test_api_manual_names_every_field_of_each_event(kind: str) -> None:
    (row,) = re.findall(rf"^\| `{kind}` \|.*", SECTIONS["events"], re.MULTILINE)
    assert [name for name in FIELDS_BY_EVENT_KIND[kind] if f"`{name}`" not in row] == []
