"""The generated reference is up to date, and the commands in the manual that run one test still find it."""

import re
import subprocess
import sys
from pathlib import Path

from standfast.crm_language import grammar_tables

ROOT = Path(__file__).parents[2]


def test_reference_page_matches_the_code() -> None:
    command = [sys.executable, "-c", "import reference; print(reference.page(), end='')"]
    generated = subprocess.check_output(command, cwd=ROOT / "docs", text=True)

    assert generated == (ROOT / "docs/reference.md").read_text(), "run: .venv/bin/python docs/reference.py"


def test_reference_has_every_meta_and_operation_attribute_that_crm_accepts() -> None:
    accepted = grammar_tables.RSC_META_ATTRIBUTES | grammar_tables.CLONE_META_ATTRIBUTES | grammar_tables.OP_ATTRIBUTES
    without_a_setting = {"id", "name", "clone-state"}
    page = (ROOT / "docs/reference.md").read_text()

    assert [name for name in sorted(accepted - without_a_setting) if f"| `{name}` |" not in page] == []


def test_each_test_command_in_the_reliability_page_selects_an_existing_test() -> None:
    commands = re.findall(r"`\./run test (\S+\.py) -k (\w+)`", (ROOT / "docs/reliability.md").read_text())
    scenarios = [path.stem for path in (ROOT / "tests/sim/scenarios").iterdir()]
    assert len(commands) > 20
    for file, word in commands:
        names = re.findall(r"def (test_\w+)", (ROOT / file).read_text())
        if file.endswith("test_sim_scenarios.py"):
            names += scenarios
        assert any(word in name for name in names), f"{file} -k {word}"
