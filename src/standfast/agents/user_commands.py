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


def describe_exit(exited: AgentExited) -> str:
    """Return the exit code of a command, followed by what it printed."""
    said = exited.failure or " ".join((exited.stderr or exited.stdout).decode(errors="replace").split())
    return f"exit code {exited.rc}" + (f" ({said})" if said else "")
