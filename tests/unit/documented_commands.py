"""Finds the shell commands that a page tells its reader to type, and those that a test file types."""

from __future__ import annotations

import ast
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
OUR_PROGRAMS = {"./run", *tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]}
OTHER_PROGRAMS = {"apt", "apt-get", "systemctl", "journalctl", "pcs", "pip", "python", "python3", "man", "ssh", "scp", "ip"}
PLAY_COMMANDS = {"on", "cut", "heal", "freeze"}
"""The commands of the prompt of `./run play`."""
ANY_TEXT = "\0"
"""Stands for a replacement field of an f-string."""

_PROMPT = re.compile(r"^(?:test-node-\d)?[#$] ")
_PLACEHOLDER = re.compile(r"(?<![\w-])[A-Z]{3,}(?:-[A-Z]+)*")
_OPTIONS_FOR_UNATTENDED_USE = {"-y", "--yes", "--no-wait"}


class DocumentedCommand(NamedTuple):
    """A command on a page. In a sentence, a command may be named without all of its arguments, as in `crm resource move`."""

    text: str
    may_be_incomplete: bool


def commands_on_page(text: str) -> list[DocumentedCommand]:
    """Return the commands in the code blocks of a page, and those with arguments between backticks.

    A single word between backticks only names a program. What the demo and the benchmark have printed is skipped.
    """
    text = re.sub(r"<!-- (demo|bench) -->.*?<!-- /\1 -->", "", text, flags=re.S)
    prose = re.sub(r"^ *```.*?^ *```$", "", text, flags=re.S | re.M)
    lines = [line for block in re.findall(r"\n\n((?: {4,}\S.*\n)+)", prose) for line in block.splitlines()]
    for kind, block in re.findall(r"^ *```(\w*)[^\n]*\n(.*?)^ *```$", text, re.S | re.M):
        if kind in ("sh", "bash", ""):
            lines += block.splitlines()
        elif kind == "console":
            lines += filter(_PROMPT.match, block.splitlines())
    in_blocks = (" ".join(_PROMPT.sub("", line.strip()).partition("  #")[0].split()) for line in lines)
    in_sentences = filter(_is_command_with_arguments, re.findall(r"`([^`\n]+)`", prose))
    return [
        *(DocumentedCommand(command, may_be_incomplete=False) for command in in_blocks if command),
        *(DocumentedCommand(command, may_be_incomplete=True) for command in in_sentences),
    ]


def _is_command_with_arguments(text: str) -> bool:
    program, *arguments = text.split()
    is_known = program in PLAY_COMMANDS or not {program, Path(program).name}.isdisjoint(OUR_PROGRAMS | OTHER_PROGRAMS)
    return is_known and bool(arguments)


def lines_typed_by(path: Path) -> list[str]:
    """Return the lines of a shell script, or the strings of a Python file. Comments and docstrings type nothing."""
    text = path.read_text()
    if path.suffix != ".py":
        return [line for line in text.splitlines() if not line.lstrip().startswith("#")]
    return list(strings_in(ast.parse(text)))


def strings_in(node: ast.AST) -> Iterator[str]:
    """Yield each string, and each list of arguments as one line. Skip docstrings, and what an assertion expects or reports."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if isinstance(node, ast.Constant | ast.JoinedStr):
        yield _text_of(node)
    if isinstance(node, ast.Call | ast.List | ast.Tuple):
        yield " ".join(map(_text_of, node.args if isinstance(node, ast.Call) else node.elts))
    children = list(ast.iter_child_nodes(node))
    if isinstance(node, ast.Assert):
        children = [node.test]
    elif isinstance(node, ast.JoinedStr):
        children = [part for part in node.values if isinstance(part, ast.FormattedValue)]
    for child in children:
        if not (isinstance(node, ast.Compare) and isinstance(child, ast.Constant | ast.JoinedStr)):
            yield from strings_in(child)


def _text_of(node: ast.AST) -> str:
    if isinstance(node, ast.JoinedStr):
        return "".join(map(_text_of, node.values))
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ANY_TEXT


def is_typed_in(command: DocumentedCommand, lines: list[str]) -> bool:
    """Return True if one of the lines has the whole command, with any value for a placeholder such as NODE.

    The test may add an option that answers the command's questions, and may redirect its output.
    """
    pattern = r"\S+".join(map(re.escape, _PLACEHOLDER.split(command.text)))
    end = r"(?:$|[ ;&|'])" if command.may_be_incomplete else r"(?:$| ?[;&|']| 2?>)"
    whole = re.compile(rf"(?:^|[;&|'] ?|\btime ){pattern}{end}")
    return any(whole.search(_without_unattended_options(line)) for text in lines for line in text.splitlines())


def _without_unattended_options(line: str) -> str:
    return " ".join(word for word in line.split() if word not in _OPTIONS_FOR_UNATTENDED_USE)
