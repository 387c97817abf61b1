"""Tests that bad and unusual input gives the same exit status and CIB changes as in the original tools. Scripts rely on both.

`call_answers_*.txt` and `crm_call_answers_*.txt` record the answers of Pacemaker and crmsh to `calls.txt` and `crm_calls.txt`
(`ask_calls.py`), so these tests need neither program. Matching any one recorded version is enough, because scripts exist for
each. `calls_differ.txt` and `crm_calls_differ.txt` hold our intentionally different answers, with the reasons.
"""

from __future__ import annotations

import io
import os
import re
import sys
import time
from pathlib import Path

import pytest

from standfast.tools.complete import import_command_module
from tests.repeats import repeats
from tests.texts.ask_calls import HERE, Said, ask, calls, read

VERSIONS = {"": ("2.1.5", "3.0.0"), "crm_": ("4.4.0",)}
"""The recorded versions of Pacemaker and of crmsh, keyed by the prefix of their data files."""
ORIGINALS = {
    prefix: tuple(read(HERE / f"{prefix}call_answers_{version}.txt") for version in versions)
    for prefix, versions in VERSIONS.items()
}
DIFFERENT = {prefix: read(HERE / f"{prefix}calls_differ.txt") for prefix in VERSIONS}


@pytest.fixture(autouse=True)
def alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run without a cluster and without a shadow CIB, in the time zone of the recorded answers."""
    monkeypatch.setattr("standfast.client.daemon_connection.RUN_DIR", str(tmp_path))
    monkeypatch.setattr("standfast.shell.levels.corosync.CONFIG_FILE", "corosync.conf")
    monkeypatch.setenv("EDITOR", "/bin/true")
    monkeypatch.setenv("CIB_file", "cib.xml")
    monkeypatch.setenv("CIB_shadow", "")  # This makes monkeypatch restore the variable after the test.
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("prefix", "heading"), repeats(((prefix, heading) for prefix in VERSIONS for heading in calls(prefix)), quick=5)
)
def test_commands_give_the_same_exit_status_and_cib_changes_as_the_original_tools(
    prefix: str, heading: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def call(words: list[str]) -> tuple[int, str, str]:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO()))
        os.environ.pop("CIB_shadow", None)  # Each command would normally run in a new process.
        try:
            code = import_command_module(words[0]).main(words[1:])
        except SystemExit as ended:
            code = int(ended.code or 0)
        said = capsys.readouterr()
        return code, said.out, said.err

    wrong = []
    for number, line in enumerate(calls(prefix)[heading]):
        folder = tmp_path / str(number)
        folder.mkdir()
        monkeypatch.chdir(folder)
        monkeypatch.setenv("CIB_shadow_dir", str(folder))
        monkeypatch.setenv("HOME", str(folder))
        ours = ask(folder, line, call)
        different = DIFFERENT[prefix].get(line)
        expected = [different] if different else [answers[line] for answers in ORIGINALS[prefix]]
        if not any(_same(ours, said) for said in expected):
            wrong.append((line, ours, expected))
    assert wrong == []


def _same(one: Said, other: Said) -> bool:
    return (one.codes, one.changes) == (other.codes, other.changes)


@pytest.mark.parametrize(("prefix", "least"), [("", 800), ("crm_", 250)])
def test_each_command_under_test_has_one_recorded_output_from_the_original_tools(prefix: str, least: int) -> None:
    lines = [line for heading in calls(prefix).values() for line in heading]
    assert len(lines) == len(set(lines)) > least
    for answers in ORIGINALS[prefix]:
        assert list(answers) == lines


@pytest.mark.parametrize("prefix", VERSIONS)
def test_known_differences_from_the_original_tools_still_exist(prefix: str) -> None:
    answers = ORIGINALS[prefix]
    assert [line for line, ours in DIFFERENT[prefix].items() if any(_same(ours, said[line]) for said in answers)] == []
    assert re.match(r"# \S.*\n", (HERE / f"{prefix}calls_differ.txt").read_text())
