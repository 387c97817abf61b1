"""Tests that asking whether a node runs neither disturbs a starting node nor guesses the answer."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.host.node_lock import hold_node_lock, is_node_running

CHECK_AND_KEEP_FILE_OPEN = """
import io, pathlib, sys
from standfast.host.node_lock import is_node_running

class UnclosedFile(io.FileIO):
    def close(self):
        print("checked", flush=True)
        sys.stdin.read()

pathlib.Path.open = lambda path, mode: UnclosedFile(path, mode)
is_node_running(pathlib.Path(sys.argv[1]))
"""
"""A program that pauses in `is_node_running` before the lock file is closed, which would release any lock."""


def test_node_can_start_while_another_process_checks_the_lock(tmp_path: Path) -> None:
    with hold_node_lock(tmp_path):
        pass
    argv = [sys.executable, "-c", CHECK_AND_KEEP_FILE_OPEN, str(tmp_path)]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as checker:
        assert checker.stdout is not None
        assert checker.stdout.readline() == "checked\n"
        with hold_node_lock(tmp_path):
            pass


def test_check_for_a_running_node_fails_if_the_lock_file_is_unreadable(tmp_path: Path) -> None:
    (tmp_path / "node.lock").mkdir()
    with pytest.raises(Refused, match="cannot tell whether a node is running"):
        is_node_running(tmp_path)
