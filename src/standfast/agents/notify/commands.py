"""The commands that a change of state causes: routes and rules first, then the state's own script, then the generic one."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from standfast.agents.notify.parameters import GENERIC_SCRIPT, SPLIT_HEALED_SCRIPT, NotifyParameters, State
from standfast.agents.user_commands import ShellCall, shell_call
from standfast.base.secret_values import masked_text

_KEEP_OUTPUT_OPEN_SCRIPT = (
    'exec 3</proc/self/fd/2; "$@" >&2 3<&-; code=$?; { sleep 1; exec cat; } <&3 >/dev/null 2>&1 & exit $code'
)
"""Runs a script, and then discards what its background processes print, for as long as they live.

Notify scripts often start daemons, which inherit the pipe to the manager. The manager closes that pipe when the script exits, and
without another reader the daemon would die of SIGPIPE. The first second leaves the script's own output to the manager.
"""

_ADD_FUNCTION = (
    'add() { if said=$("$@" 2>&1); then echo "$*"; '
    'elif [ "$said" = "${said%File exists*}" ]; then echo "$said" >&2; code=1; fi; }'
)
"""Runs an `ip` command, and prints it if it has added something. The kernel refuses an exact copy of a route or rule."""

ROUTING_WATCH_S = 10
"""The longest life of the process that waits for a deletion, so that it does not outlive a killed manager for long."""


class Command(NamedTuple):
    """One process to run. `text` names it in messages, with secrets masked.

    A command with `is_repair` normally finds nothing to do. It prints one line for each thing that it has restored.
    """

    text: str
    call: ShellCall
    is_script: bool = False
    is_repair: bool = False


def scripts_for_state(parameters: NotifyParameters, state: State, priority: int) -> Iterator[Command]:
    """Yield the notify scripts for `state`, in keepalived's order and with its arguments."""
    yield from _script(parameters, f"notify_{state.lower()}")
    if parameters.is_group:
        yield from _script(parameters, GENERIC_SCRIPT, "GROUP", parameters.name, state, "0")
    else:
        yield from _script(parameters, GENERIC_SCRIPT, "INSTANCE", parameters.name, state, str(priority))


def scripts_after_split(parameters: NotifyParameters, priority: int) -> Iterator[Command]:
    """Yield the scripts with which the MASTER undoes what the MASTER scripts of another host have done meanwhile."""
    if SPLIT_HEALED_SCRIPT in parameters.scripts:
        return _script(parameters, SPLIT_HEALED_SCRIPT)
    return scripts_for_state(parameters, State.MASTER, priority)


def _script(parameters: NotifyParameters, name: str, *arguments: str) -> Iterator[Command]:
    if script := parameters.scripts.get(name):
        command = f"{script.command} {shlex.join(arguments)}".rstrip()
        call = shell_call(command, script.user)
        argv = ("/bin/sh", "-c", _KEEP_OUTPUT_OPEN_SCRIPT, "sh", *call.argv)
        yield Command(masked_text(command), call._replace(argv=argv), is_script=True)


def add_routing(parameters: NotifyParameters, *, is_repair: bool) -> Iterator[Command]:
    """Yield the command that adds those routes and rules that are missing, if any are configured."""
    # Like keepalived, put a route before the host's own route to the same network, which is needed again as BACKUP.
    lines = [_ip("route", "prepend", route) for route in parameters.routes]
    lines += [_ip("rule", "add", rule) for rule in parameters.rules]
    if lines:
        script = "; ".join((_ADD_FUNCTION, *(f"add {line}" for line in lines), "exit ${code:-0}"))
        yield Command("ip route, ip rule", shell_call(script, ""), is_repair=is_repair)


def wait_for_routing_deletion() -> ShellCall:
    """Return the call that ends as soon as any route or rule of this host is deleted, or after ROUTING_WATCH_S."""
    call = shell_call("ip monitor route rule | { grep -q Deleted; kill 0; }", "")
    return call._replace(argv=("/usr/bin/timeout", str(ROUTING_WATCH_S), *call.argv))


def remove_routing(routes: Sequence[str], rules: Sequence[str]) -> Iterator[Command]:
    """Yield the command that removes the routes and rules, if there are any. Those that are already gone are no error."""
    if lines := removal_lines(routes, rules):
        yield Command("ip route, ip rule", shell_call("; ".join((*lines, "true")), ""))


def removal_lines(routes: Sequence[str], rules: Sequence[str]) -> list[str]:
    """Return one shell command for the removal of each route and rule."""
    return [*(_ip("rule", "del", rule) for rule in rules), *(_ip("route", "del", route) for route in reversed(routes))]


def _ip(kind: str, verb: str, arguments: str) -> str:
    words = arguments.split()
    # An IPv4 route may have an IPv6 gateway, which it introduces with `via inet6`.
    destination = words[: words.index("inet6")] if "inet6" in words else words
    is_ipv6 = "-6" in words or any(word.count(":") >= 2 for word in destination)
    return shlex.join(("ip", "-6" if is_ipv6 else "-4", kind, verb, *(word for word in words if word != "-6")))
