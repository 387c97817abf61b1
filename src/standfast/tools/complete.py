"""`standfast complete LINE` prints the tab completions for a command line, one per line.

The completion files for the login shells call it. For `crm`, it offers the same words as the interactive prompt. For other
tools, it offers the options in their `--help`, and resource or node names after options that take one.
"""

from __future__ import annotations

import io
import sys
from collections.abc import Sequence
from contextlib import redirect_stdout, suppress
from importlib import import_module
from importlib.metadata import EntryPoint, distribution
from types import ModuleType

from standfast.cli.command_help import options_in_help

RESOURCE_OPTIONS = ("-r", "--resource")
NODE_OPTIONS = ("-N", "--node")


def main(argv: Sequence[str]) -> int:
    """Print the completions for `argv[0]`, which is the command line up to the cursor."""
    sys.stdout.writelines(f"{word}\n" for word in complete(argv[0] if argv else ""))
    return 0


def complete(line: str) -> list[str]:
    """Return the completions for the last word of `line`, which may be partial or empty."""
    command, _, typed = line.lstrip().partition(" ")
    name = command.rpartition("/")[2]
    if name == "crm":
        return _crm_completions(typed)
    words = typed.split()
    begun = "" if not typed or typed[-1].isspace() else words.pop()
    if words and words[-1] in RESOURCE_OPTIONS:
        return _crm_completions(f"resource status {begun}")
    if words and words[-1] in NODE_OPTIONS:
        return _crm_completions(f"node show {begun}")
    return [word for word in _completions_from_help(name) if word.startswith(begun)]


def capture_help_text(name: str) -> str:
    """Return the output of `NAME --help`, or "" if the command is not part of Standfast."""
    entry = _entry_point(name)
    if entry is None:
        return ""
    printed = io.StringIO()
    with redirect_stdout(printed), suppress(SystemExit):
        entry.load()(["--help"])
    return printed.getvalue()


def import_command_module(name: str) -> ModuleType:
    """Return the module that implements the command `name`."""
    entry = _entry_point(name)
    assert entry is not None, name
    # Some entry points are wrappers that first raise the process's CPU priority and then import the command.
    # For those, the wrapper's `module` attribute names the module to import.
    return import_module(getattr(entry.load(), "module", entry.module))


def _entry_point(name: str) -> EntryPoint | None:
    """Return Standfast's entry point for the command `name`, or None if there is none."""
    return next((entry for entry in distribution("standfast").entry_points if entry.name == name), None)


def _crm_completions(arguments: str) -> list[str]:
    """Return the completions for a `crm` command line. The shell is imported late, because most other tools do not need it."""
    from standfast.shell.completion import complete_command_line

    return complete_command_line(arguments)


def _completions_from_help(name: str) -> list[str]:
    """Return the options in a tool's help text or, for `standfast`, its subcommands."""
    if name == "standfast":
        from standfast.tools.standfast import COMMANDS

        return sorted(COMMANDS)
    return options_in_help(capture_help_text(name))
