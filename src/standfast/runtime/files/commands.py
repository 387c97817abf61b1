"""Runs a declaration's check and reload. The functions block, and belong in a thread."""

from __future__ import annotations

import os
import stat
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from standfast.agents.user_commands import limited_shell_call
from standfast.base.quoting import quoted
from standfast.files.replica_effects import Replacement, Stage
from standfast.files.versions import Name
from standfast.host.file_tree import Contents, Tree
from standfast.host.system_calls import call_libc, memfd_create

COMMAND_TIMEOUT_MS = 60_000
OUTPUT_BYTES_MAX = 4096
_EXIT_TIMEOUT = 124
_ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}
_CLONE_NEWNS, _MS_REC, _MS_SLAVE = 0x20000, 0x4000, 0x80000


class CommandFailed(Exception):
    """The check or the reload has failed. `output` may quote the files, so it must reach neither the CIB nor a log."""

    def __init__(self, stage: Stage, cause: str, output: str = "") -> None:
        super().__init__(cause)
        self.stage, self.cause, self.output = stage, cause, output


class _Result(NamedTuple):
    code: int
    output: str

    def require_success(self, stage: Stage) -> None:
        if self.code:
            cause = f"no result after {COMMAND_TIMEOUT_MS // 1000} s" if self.code == _EXIT_TIMEOUT else f"exit code {self.code}"
            raise CommandFailed(stage, cause, self.output)


def _run(command: str) -> _Result:
    call = limited_shell_call(command, "", COMMAND_TIMEOUT_MS)
    environment = _ENVIRONMENT | dict(call.environment)
    with open(memfd_create("output"), "w+b") as output:  # A daemon that the command starts would keep a pipe open.
        code = subprocess.call(call.argv, env=environment, cwd="/", stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        output.seek(max(0, output.seek(0, os.SEEK_END) - OUTPUT_BYTES_MAX))
        return _Result(code, output.read().decode(errors="replace").strip())


def check(command: str) -> None:
    _run(command).require_success(Stage.CHECK)


def reload(unit_or_command: str) -> None:
    """Reload a systemd unit if it runs on this host. A text with a space or a slash is a shell command instead."""
    if " " in unit_or_command or "/" in unit_or_command:
        _run(unit_or_command).require_success(Stage.RELOAD)
        return
    unit = unit_or_command
    if not _unit_states(unit).isdisjoint(("active", "activating", "reloading")):
        result = _run(f"systemctl reload -- {quoted(unit)}")
        states = _unit_states(unit)
        if "failed" in states:
            raise CommandFailed(Stage.RELOAD, f"{unit} has died", result.output)
        if states.isdisjoint(("inactive", "deactivating")):  # If the cluster stops the unit, that cancels the reload.
            result.require_success(Stage.RELOAD)


def _unit_states(unit: str) -> set[str]:
    result = _run(f"systemctl show --property=LoadState,ActiveState --value -- {quoted(unit)}")
    result.require_success(Stage.RELOAD)
    if "not-found" in result.output:
        raise CommandFailed(Stage.RELOAD, f"there is no unit {unit}")
    return set(result.output.split())


def check_preview(command: str, tree: Tree, replacements: Mapping[Name, Replacement], contents: Contents, scratch: Path) -> bool:
    """Run the check where only it sees the replacements. Return False if this host cannot do that, as in most containers.

    The calling thread gets a mount namespace of its own, in which an overlay covers the declared path. It must end afterwards.
    """
    try:
        _cover_with_overlay(tree, scratch, covers_parent=tree.top in replacements)
        tree.install(replacements, contents, is_durable=False)
    except OSError:
        return False
    check(command)
    return True


def _cover_with_overlay(tree: Tree, scratch: Path, *, covers_parent: bool) -> None:
    covered = b"" if covers_parent else tree.top
    scratch.mkdir(0o700, exist_ok=True)
    call_libc("unshare", _CLONE_NEWNS)
    call_libc("mount", None, b"/", None, _MS_REC | _MS_SLAVE, None)
    call_libc("mount", b"tmpfs", bytes(scratch), b"tmpfs", 0, b"mode=700")
    with tree.folder(covered) as lower:
        real = os.fstat(lower)
        for part in ("upper", "work"):
            (scratch / part).mkdir()
        os.chown(scratch / "upper", real.st_uid, real.st_gid)
        os.chmod(scratch / "upper", stat.S_IMODE(real.st_mode))
        place = f"/proc/self/fd/{lower}"
        layers = f"lowerdir={place},upperdir={scratch}/upper,workdir={scratch}/work"
        call_libc("mount", b"overlay", place.encode(), b"overlay", 0, layers.encode())
    with tree.folder(covered) as upper:
        if os.fstat(upper).st_dev == real.st_dev:  # A mount on the root folder has no effect.
            raise OSError("the overlay does not cover the declared path")
