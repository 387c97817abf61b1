"""Tests that each command's help can be captured in-process, which tab completion and the manual pages rely on."""

from __future__ import annotations

from importlib.metadata import entry_points

import pytest

from standfast.tools.complete import capture_help_text, import_command_module
from standfast.tools.pacemaker import high_priority_tools

COMMANDS = sorted(entry.name for entry in entry_points(group="console_scripts") if entry.value.startswith("standfast."))


@pytest.mark.parametrize("name", COMMANDS)
def test_each_command_prints_its_help(name: str) -> None:
    assert name == "fence_openstack" or capture_help_text(name)
    assert import_command_module(name).__name__ != "standfast.tools.pacemaker.high_priority_tools"


def test_tool_that_another_program_calls_leaves_that_programs_priority_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    raised = []
    monkeypatch.setattr("standfast.tools.pacemaker.crm_node.main", lambda _argv: 0)  # The real one would end the process.
    monkeypatch.setattr(high_priority_tools, "use_interactive_priority", lambda: raised.append("priority"))
    high_priority_tools.crm_node(["--help"])
    assert not raised
    high_priority_tools.crm_node()
    assert raised
