"""The command lines of the daemons, which units, containers and users' own scripts rely on."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.runtime.node_start import NodePaths
from standfast.startup.main import parse_daemon_arguments


@pytest.mark.parametrize(
    "line",
    [
        "--config a --run-dir b --state-dir c --ends-when-idle --supervised",
        "-c a --run-dir=b --state=c --ends --super",
        "-c other -ca --run b --state-dir c --supervised --ends-when-idle",
    ],
)
def test_options_may_be_abbreviated_joined_and_repeated(line: str) -> None:
    expected = NodePaths(Path("a"), Path("b"), Path("c"), ends_when_idle=True, is_supervised=True)
    assert parse_daemon_arguments("keeper", line.split()) == expected


@pytest.mark.parametrize(
    ("daemon", "word"), [("manager", "--supervised"), ("engine", "--ends-when-idle"), ("node", "--config"), ("node", "start")]
)
def test_invalid_command_line_exits_with_2_and_names_the_word(daemon: str, word: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match=r"^2$"):
        parse_daemon_arguments(daemon, [word])
    assert word in capsys.readouterr().err


def test_help_lists_the_options_of_that_daemon(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match=r"^0$"):
        parse_daemon_arguments("engine", ["--help"])
    text = capsys.readouterr().out
    assert "--supervised" in text
    assert "--ends-when-idle" not in text
