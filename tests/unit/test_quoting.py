"""Tests that text from users and agents cannot inject shell syntax into suggested commands, or escape codes into a terminal."""

from __future__ import annotations

import ast
import os
import pty
import random
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.base.quoting import quoted
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.shell.crm_command import main as crm
from standfast.tools.pacemaker import cibadmin, crm_attribute, crm_resource, crm_ticket

SOURCE = Path(__file__).parents[2] / "src" / "standfast"
PIECES = (
    *" \t\n\r'\"\\$`!#&;|<>(){}[]*?~^=-a1äß日\x1b\x07\x08\x7f\x9b\u202e\u2028\udcff",
    *("$(echo x)", "\x1b[2J", "\x1b]0;title\x07", "\x1b[8m", "\\x41", "{a,b}", "$HOME"),
)
CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202e\u2028]")


def odd_texts(seed: int, count: int) -> list[str]:
    chance = random.Random(seed)
    return ["".join(chance.choices(PIECES, k=chance.randrange(7))) for _ in range(count)]


def test_bash_reads_each_quoted_value_as_one_unchanged_word(tmp_path: Path) -> None:
    values = odd_texts(1, 2000)
    command = "printf '%s\\0' " + " ".join(map(quoted, values))
    assert command.isprintable()
    printed = subprocess.run(["bash"], input=command.encode(), capture_output=True, check=True, cwd=tmp_path).stdout
    assert printed.decode(errors="surrogateescape").split("\0")[:-1] == values


@pytest.mark.parametrize("word", ["web-1", "db:0", "/dev/disk/by-id/scsi-1", "fe80::1%eth0", "größe", "a=b"])
def test_ordinary_word_is_not_quoted(word: str) -> None:
    assert quoted(word) == word


# ---- every suggested command quotes its values ---------------------------------------------------------------------------

PROGRAMS = (
    r"crm(?:_[a-z]+)?|cibadmin|cibsecret|attrd_updater|stonith_admin|corosync-[a-z-]+|standfast|sbd -[a-z]|systemctl|journalctl"
    r"|ssh|scp|chmod|chown|df|rm|mv|cp|ls|mkdir|curl|ping|kill|modprobe|sysctl|ip (?:-[0-9a-z]+|addr|address|link|route|neigh)"
    r"|openstack (?:port|server|floating|security|subnet|network|application)"
)
BEFORE_COMMAND = r"^|[:;,(`&|] ?|\b(?:run|see|with|or|then|sudo|by|use|try|and) |  "
ARGUMENT = r" (?!(?:at|is|of|ended|failed|has|was|says|shows|there|on) )[^\s,;:()`]+(?:(?<=\d):|(?<=inf):)?"
UNFINISHED_COMMAND = re.compile(rf"(?:{BEFORE_COMMAND})(?:{PROGRAMS})(?:{ARGUMENT})* [^\s,;:()`]*\Z")
SAFE_VALUE = re.compile(
    r"quote"  # The value is quoted here, or its name says that it is quoted already.
    r"|(?:^|\.)[A-Z_]+$|__version__$|^(?:verb|subcommand|flags?|example|choices)$"  # Constants and other fixed words.
    r"|xml_id$"  # The schema allows no special characters in an id.
    r"|(?:_s|_bytes|votes|level|pid)$"  # Numbers.
)


def unquoted_values(source: str) -> Iterator[ast.FormattedValue]:
    """Yield each value that an f-string inserts into a shell command without quoting it."""
    for node in ast.walk(ast.parse(source)):
        before = ""
        for part in node.values if isinstance(node, ast.JoinedStr) else ():
            if isinstance(part, ast.Constant):
                before += part.value
                continue
            if UNFINISHED_COMMAND.search(before) and not part.format_spec and not SAFE_VALUE.search(ast.unparse(part.value)):
                yield part
            before += "X"


@pytest.mark.parametrize(
    ("source", "count"),
    [
        ('f"fence it, or: crm node clearstate {name}"', 1),
        ('f"crm configure location x x 0: {node.name}"', 1),
        ('f"scp -p {file} {quoted(place)}"', 1),
        ('f"crm node online {quoted(name)}, because {name} is in standby"', 0),
    ],
)
def test_quoting_check_detects_an_unquoted_value(source: str, count: int) -> None:
    assert len(list(unquoted_values(source))) == count


@pytest.mark.slow
def test_every_value_in_a_suggested_command_is_quoted() -> None:
    paths = [path for path in sorted(SOURCE.rglob("*.py")) if path.relative_to(SOURCE).parts[0] not in ("lab", "sim")]
    found = [
        f"{path.relative_to(SOURCE)}:{value.lineno}: {ast.unparse(value.value)}"
        for path in paths
        for value in unquoted_values(path.read_text())
    ]
    assert found == [], "use standfast.base.quoting.quoted"


CIB_WITH_TICKET = """
<cib validate-with="pacemaker-3.8" epoch="1" num_updates="0" admin_epoch="0" have-quorum="1" dc-uuid="1"><configuration>
<crm_config><cluster_property_set id="o"><nvpair id="s" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="alfa"/></nodes>
<resources><primitive id="a" class="ocf" provider="pacemaker" type="Dummy"/></resources>
<constraints><rsc_ticket id="t" rsc="a" ticket="site $(touch marker)"/></constraints></configuration>
<status><node_state id="1" uname="alfa" in_ccm="true" crmd="online" join="member" expected="member"/></status></cib>
"""


def test_doctor_shell_quotes_a_ticket_name_in_the_command_it_suggests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    (tmp_path / "cib.xml").write_text(CIB_WITH_TICKET)
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    crm(["doctor"])
    assert "crm_ticket --ticket 'site $(touch marker)' --grant" in capsys.readouterr().out


# ---- the terminal ----------------------------------------------------------------------------------------------------------


def test_tool_writes_no_control_characters_to_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    reading, writing = pty.openpty()
    with open(writing, "w", encoding="utf-8", errors="replace") as terminal, open(reading, "rb", buffering=0) as screen:
        monkeypatch.setattr(sys, "stdout", terminal)
        for text in odd_texts(2, 200):
            run_tool_with_raw_arguments("tool", lambda words: say(f"{words[0]}END") or 0, [text])
            shown = b""
            while not shown.endswith(b"END"):
                shown += screen.read(4096)
            assert not CONTROL.search(shown.decode().replace("\r\n", "\n")), text


def test_tool_writes_values_to_a_pipe_unchanged(capsys) -> None:
    run_tool_with_raw_arguments("tool", lambda words: say(words[0]) or 0, ["a\x1b[2J\rb"])
    assert capsys.readouterr().out == "a\x1b[2J\rb"


@pytest.mark.parametrize(
    ("tool", "words"),
    [
        (crm_attribute, "-n {} -v 1"),
        (crm_resource, "-r a -p {} -v 1"),
        (crm_ticket, "-t {} -g -f"),
        (cibadmin, "-Q -A //a[@id='{}']"),
    ],
)
def test_tool_refuses_a_name_that_contains_an_ansi_escape_sequence(
    tool, words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys
) -> None:
    (tmp_path / "cib.xml").write_text(CIB_WITH_TICKET)
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    assert tool.main(words.format("x\x1b[0m").split()) == 64
    assert "\\x1b[0m" in capsys.readouterr().err


def test_crm_errors_contain_no_control_characters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    (tmp_path / "cib.xml").write_text(CIB_WITH_TICKET)
    monkeypatch.setenv("CIB_file", os.fspath(tmp_path / "cib.xml"))
    for text in odd_texts(3, 30):
        name = "x\x1b[31m" + text.replace("\udcff", "")
        for words in (["resource", "stop", name], ["node", "standby", name], [f"--{name}"]):
            assert crm(words) != 0
            assert not CONTROL.search(capsys.readouterr().err), words
