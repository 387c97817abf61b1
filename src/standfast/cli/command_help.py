"""Generates a tool's `--help` text from the option table that the parser uses, so that the two always agree."""

from __future__ import annotations

import re
from collections.abc import Sequence
from textwrap import wrap

from standfast.cli.option_parser import CommandLineDefinition, Option, common_options

DESCRIPTION_COLUMN = 32
LINE_WIDTH = 100


def help_text(command: CommandLineDefinition) -> str:
    """Return the complete `--help` text for a tool."""
    lines = [f"Usage: {command.name} {command.usage}", "", *wrap(command.summary, LINE_WIDTH)]
    own = [item for group in command.groups.values() for item in group]
    for title, group in (*command.groups.items(), ("Options of every tool", common_options(command, own))):
        shown = [line for item in group if item.text for line in _format_option(item)]
        lines += ["", f"{title}:", *shown] if shown else []
    if command.notes:
        lines += ["", command.notes.rstrip("\n")]
    return "\n".join(lines) + "\n"


def option_synopsis(item: Option) -> str:
    """Return an option as the help shows it, such as `-N, --node=NAME`."""
    letters = [f"-{name}" for name in item.names if len(name) == 1][:1]
    words = [f"--{name}" for name in item.names if len(name) > 1][:1]
    value = item.value or "VALUE"
    tail = "" if not item.takes else value if item.takes == "value" else f"[{value}]"
    if words:
        return ", ".join([*letters, words[0]]) + (f"={tail}" if item.takes == "value" else f"[={value}]" if tail else "")
    return f"{letters[0]} {tail}".rstrip()


def _format_option(item: Option) -> Sequence[str]:
    start = f"  {'' if len(item.names[0]) == 1 else '    '}{option_synopsis(item)}"
    words = wrap(item.text, LINE_WIDTH - DESCRIPTION_COLUMN)
    first = f"{start:<{DESCRIPTION_COLUMN - 2}}  {words[0]}" if len(start) < DESCRIPTION_COLUMN - 1 else start
    rest = words[1:] if len(start) < DESCRIPTION_COLUMN - 1 else words
    return [first, *(" " * DESCRIPTION_COLUMN + text for text in rest)]


def options_in_help(text: str) -> list[str]:
    """Return the options that a help text mentions, sorted and without duplicates."""
    return sorted(set(re.findall(r"(?<![\w-])--?[A-Za-z0-9$?][\w-]*", text)))
