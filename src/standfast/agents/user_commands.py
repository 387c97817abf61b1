"""Runs an administrator's shell command as a given user, and describes how it ended."""

from __future__ import annotations

import re
from typing import NamedTuple

from standfast.base.operations import AgentExited
from standfast.base.report import Refused, error
from standfast.base.secret_values import PRIVATE_NAMES_VARIABLE

_USER_PATTERN = re.compile(r"\w[\w.@$-]{0,63}(:\w[\w.@$-]{0,63})?", re.ASCII)
_AS_USER_SCRIPT = (
    f'unset ${PRIVATE_NAMES_VARIABLE} {PRIVATE_NAMES_VARIABLE}; group=${{2:-$(id -g "$1")}} '
    '&& exec setpriv --reuid="$1" --regid="$group" --clear-groups /bin/sh -c "$3"'
)
"""The shell script that runs the command $3 as the user $1, with the group $2 or otherwise the user's primary group.

It drops the private variables, and like keepalived the supplementary groups. Unlike su, setpriv(1) opens no PAM session.
"""

COMMAND_VARIABLE = "COMMAND_TO_RUN"
"""The environment variable that carries the command to its shell.

As an argument, the command would appear in the process list. `pgrep -f haproxy` would then find its own shell, and never fail.
"""
_RUN_COMMAND_SCRIPT = f'eval "unset {COMMAND_VARIABLE}; ${COMMAND_VARIABLE}"'

_END_GROUP_SCRIPT = (
    'trap \'code=$?; trap "" TERM; { sleep 1; kill -KILL 0; } >/dev/null 2>&1 & exit $((code ? 124 : 0))\' TERM; "$@"; exit'
)
"""Runs a command under timeout(1), and kills what is left of their process group one second after a timeout.

timeout(1) sends its SIGKILL only while its own child lives. It would leave behind every process that outlives that child.
"""


class ShellCall(NamedTuple):
    """The arguments of a process, and the variables to add to its environment."""

    argv: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]


def parse_user(text: str) -> str:
    """Return `text` if it is empty, USER or USER:GROUP. Otherwise raise Refused."""
    if text and not _USER_PATTERN.fullmatch(text):
        raise Refused(error("agent.user", f"{text!r} is not a user", "", "user=nobody, or user=nobody:nogroup"))
    return text


def shell_call(command: str, user: str) -> ShellCall:
    """Return the call that runs the shell command as USER or USER:GROUP, or as root if `user` is empty."""
    name, _, group = user.partition(":")
    as_user = (_AS_USER_SCRIPT, "sh", name, group) if user else ()
    return ShellCall(("/bin/sh", "-c", *as_user, _RUN_COMMAND_SCRIPT), ((COMMAND_VARIABLE, command),))


def limited_shell_call(command: str, user: str, timeout_ms: int, grace_ms: int = 0) -> ShellCall:
    """Return a call like `shell_call`, whose processes all get SIGTERM after `timeout_ms`, and later SIGKILL.

    The exit code is then EXIT_TIMEOUT, or -SIGKILL. With `grace_ms`, it is 0 if the command still succeeds within that time.
    The limit holds even if the cluster manager has exited.
    """
    if grace_ms:
        call = shell_call(f"trap 'exit $?' TERM; {command}", user)  # The shell must wait for the program's own exit code.
        options = ("--preserve-status", f"--kill-after={grace_ms / 1000:g}")
    else:
        call = shell_call(command, user)
        options = ("--kill-after", "1")
    limit = ("/usr/bin/timeout", *options, f"{timeout_ms / 1000:g}", "/bin/sh", "-c", _END_GROUP_SCRIPT, "sh")
    return call._replace(argv=(*limit, *call.argv))


def describe_exit(exited: AgentExited) -> str:
    """Return the exit code of a command, followed by what it printed."""
    said = exited.failure or " ".join((exited.stderr or exited.stdout).decode(errors="replace").split())
    return f"exit code {exited.rc}" + (f" ({said})" if said else "")
