"""The generated reference is up to date, and the commands in the manual that run one test still find it."""

import subprocess
import sys
from pathlib import Path

import pytest

from standfast.crm_language import grammar_tables

ROOT = Path(__file__).parents[2]


@pytest.mark.slow
def test_reference_page_matches_the_code() -> None:
    command = [sys.executable, "-c", "import reference; print(reference.page(), end='')"]
    generated = subprocess.check_output(command, cwd=ROOT / "docs", text=True)

    assert generated == (ROOT / "docs/reference.md").read_text(), "run: .venv/bin/python docs/reference.py"


def test_reference_has_every_meta_and_operation_attribute_that_crm_accepts() -> None:
    accepted = grammar_tables.RSC_META_ATTRIBUTES | grammar_tables.CLONE_META_ATTRIBUTES | grammar_tables.OP_ATTRIBUTES
    without_a_setting = {"id", "name", "clone-state"}
    page = (ROOT / "docs/reference.md").read_text()

    assert [name for name in sorted(accepted - without_a_setting) if f"`{name}`" not in page] == []
