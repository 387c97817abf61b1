"""How the shells that run a check or a notify script hide from it, and end it."""

from __future__ import annotations

import signal
import subprocess
import uuid
from pathlib import Path

import pytest

from standfast.agents.user_commands import limited_shell_call, shell_call
from standfast.base.exit_codes import EXIT_TIMEOUT


def run(command: str) -> int:
    call = shell_call(command, "")
    return subprocess.call(("/usr/bin/timeout", "60", *call.argv), env=dict(call.environment))


def test_search_for_a_dead_service_finds_no_process() -> None:
    # The pattern reaches grep through a pipe, because grep does not skip its own process as `pgrep -f` does.
    assert run(f"echo {uuid.uuid4()} | grep -qsf - /proc/[0-9]*/cmdline || exit 7") == 7


def test_command_is_ordinary_shell_code_and_its_children_do_not_inherit_it() -> None:
    assert run("words='a  \"b\"' # a comment\nenv | grep -q 'a comment' || exit $((${#words} + $#))") == 6


def run_with_timeout(command: str, grace_ms: int = 0) -> int:
    """Return the exit code, once every process that holds the command's output has ended."""
    call = limited_shell_call(command, "", 1000, grace_ms)
    return subprocess.run(call.argv, env=dict(call.environment), stdout=subprocess.PIPE, timeout=30, check=False).returncode


@pytest.mark.slow
@pytest.mark.parametrize("grace_ms", [0, 100])
@pytest.mark.parametrize("command", ["(trap '' TERM; exec sleep 60) & sleep 60", "trap '' TERM; exec sleep 60"])
def test_timed_out_command_leaves_no_process_that_ignores_sigterm(command: str, grace_ms: int) -> None:
    assert run_with_timeout(command, grace_ms) in (EXIT_TIMEOUT, -signal.SIGKILL)


@pytest.mark.slow
@pytest.mark.parametrize(("code", "grace_ms", "expected"), [(0, 20_000, 0), (3, 20_000, EXIT_TIMEOUT), (0, 0, EXIT_TIMEOUT)])
def test_success_after_sigterm_counts_only_with_a_grace(code: int, grace_ms: int, expected: int) -> None:
    assert run_with_timeout(f"""sh -c 'trap "" TERM; sleep 1.5; exit {code}'""", grace_ms) == expected


@pytest.mark.parametrize(("command", "expected"), [("true", 0), ("exit 3", 3), ("kill -SEGV $$", 139)])
def test_command_that_ends_in_time_keeps_its_exit_code(command: str, expected: int) -> None:
    call = limited_shell_call(command, "", 60_000)
    assert subprocess.call(call.argv, env=dict(call.environment)) == expected


def test_script_without_an_interpreter_line_gets_its_arguments_and_the_name_of_its_link(tmp_path: Path) -> None:
    (tmp_path / "script").write_text('echo "${0##*/}" "$@"\n')
    (tmp_path / "script").chmod(0o755)
    (tmp_path / "link").symlink_to("script")
    call = shell_call(f"{tmp_path}/link INSTANCE web MASTER 100", "")
    assert subprocess.check_output(call.argv, env=dict(call.environment), text=True) == "link INSTANCE web MASTER 100\n"
