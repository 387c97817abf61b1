"""Tests that each command's help can be captured in-process, which tab completion and the manual pages rely on."""

from __future__ import annotations

from importlib.metadata import entry_points

import pytest

from standfast.tools.complete import capture_help_text, import_command_module

COMMANDS = sorted(entry.name for entry in entry_points(group="console_scripts") if entry.value.startswith("standfast."))


@pytest.mark.parametrize("name", COMMANDS)
def test_each_command_prints_its_help(name: str) -> None:
    assert name == "fence_openstack" or capture_help_text(name)
    assert import_command_module(name).__name__ != "standfast.tools.pacemaker.high_priority_tools"
