"""Tests how a host runs its own hook in `crm cluster roll`."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from standfast.base.roll_record import RollKind
from standfast.shell.hosts.roll_worker import LocalHost


@pytest.fixture
def folder():
    """A folder that only this user can change. The parents of pytest's own folders depend on the umask."""
    with tempfile.TemporaryDirectory() as name:
        yield Path(name)


def host_with_hook(folder, script, mode=0o700):
    hook = folder / "roll-hook"
    hook.write_text(f"#!/bin/sh\n{script}\n")
    hook.chmod(mode)
    return LocalHost(hook, folder)


def test_output_of_a_failed_hook_is_kept_for_root_and_stays_out_of_the_record(folder):
    failure = host_with_hook(folder, "echo hunter2 $DEBIAN_FRONTEND; exit 100").run_hook()
    log = folder / "roll-hook.log"
    assert failure == f"{folder}/roll-hook ended with 100; its output is in {log}"
    assert (log.read_text(), log.stat().st_mode & 0o777) == ("hunter2 noninteractive\n", 0o600)


@pytest.mark.parametrize(("mode", "cure"), [(0o600, "chmod +x"), (0o720, "chmod go-w"), (0o702, "chmod go-w")])
def test_hook_that_is_not_executable_or_that_others_can_change_is_not_run(folder, mode, cure):
    host = host_with_hook(folder, f"touch {folder}/ran", mode)
    assert cure in host.faults(RollKind.HOOK)[0]
    assert cure in host.run_hook()
    assert not (folder / "ran").exists()


def test_hook_in_a_folder_that_others_can_change_is_not_run(folder):
    host = host_with_hook(folder, "true")
    folder.chmod(0o777)
    assert f"chmod go-w {folder})" in host.run_hook()


def test_hook_that_is_a_dangling_link_is_a_fault_and_not_a_missing_hook(folder):
    (folder / "roll-hook").symlink_to("gone")
    assert LocalHost(folder / "roll-hook", folder).faults(RollKind.HOOK)
