"""Turns what keepalived can track into health checks: scripts, processes, files and interfaces."""

from __future__ import annotations

import math
import re
import shlex
from collections.abc import Iterator
from typing import NamedTuple

from standfast.agents.check.health_checks import FALL_OR_RISE_COUNT_MAX
from standfast.agents.notify.parameters import TRACK_WEIGHT_MAX
from standfast.base.report import Report, error, notice, warning
from standfast.crm_language.keepalived import values
from standfast.crm_language.keepalived.commands import looks_like_shell_code
from standfast.crm_language.keepalived.syntax import Statement

WEIGHT_MAX = 254
"""The limit of a weight, except in a vrrp_script. There keepalived only complains about a larger one, and applies it."""
SCRIPT_GRACE_MS = 2000
"""How long keepalived waits for a script after the SIGTERM at its timeout. The exit code still counts."""
PROCESS_NAME_CHARS_MAX = 15
"""The kernel cuts a process's name to this length (proc(5), /proc/pid/comm)."""
OWN_COMMAND_TIMEOUT_MS = 10_000
"""The timeout of the commands that replace keepalived's built-in checks.

It is generous, because the built-in checks run no command, and so never time out on a busy host.
"""
CARRIER_RISE = 3
"""How many times in a row a carrier check must succeed before the link counts as working again.

keepalived likewise waits for three advert intervals. In that time, a returning node learns that another node has taken over.
"""

_LIST_BY_DEFINITION = {
    "vrrp_script": "track_script",
    "vrrp_track_process": "track_process",
    "track_file": "track_file",
    "vrrp_track_file": "track_file",
}
_PORT_REDIRECTION_PATTERN = re.compile(r"<\s*/dev/tcp/([^/\s]+)/(\d+)")
_FILE_REDIRECTION_PATTERN = re.compile(r"<\s*(/\S+)")


class Check(NamedTuple):
    """A health check, in the terms of ocf:standfast:check. An empty user means root."""

    name: str
    command: str
    user: str = ""
    interval_ms: int = 1000
    timeout_ms: int = OWN_COMMAND_TIMEOUT_MS
    fall: int = 1
    rise: int = 1
    init_fail: bool = False
    grace_ms: int = 0


class Tracked(NamedTuple):
    """A check that an instance or a sync group tracks, in the list with the keyword `kind`.

    A positive weight is added while the check succeeds, and a negative one while it fails. With weight 0, a failure is a FAULT.
    `is_reverse` changes the sign of a weight, and makes a success the FAULT.
    """

    kind: str
    check: Check
    where: str
    weight: int = 0
    is_reverse: bool = False

    @property
    def applies_on_success(self) -> bool:
        return self.weight > 0 or (not self.weight and self.is_reverse)

    @property
    def priority_change(self) -> int:
        return -self.weight if self.is_reverse else self.weight


def carrier(interface: str, where: str) -> Tracked:
    """Return the check that puts an instance into FAULT while the interface has no carrier."""
    command = f"ip link show dev {shlex.quote(interface)} | grep -q LOWER_UP"
    return Tracked("track_interface", Check(f"{interface}-carrier", command, rise=CARRIER_RISE), where)


class Trackers:
    """The scripts, processes and files that one keepalived.conf has defined so far."""

    def __init__(self, reports: list[Report]) -> None:
        self._reports = reports
        self._defined: dict[tuple[str, str], Tracked] = {}
        self._wanted: set[tuple[str, str]] = set()

    def define(self, block: Statement, default_user: str) -> None:
        """Read a top-level block, if it defines something to track."""
        kind = _LIST_BY_DEFINITION.get(block.keyword)
        if kind is None:
            return
        if kind == "track_script":
            check = self._script_check(block, default_user)
        else:
            check = self._process_check(block) if kind == "track_process" else _file_check(block)
        if check is None:
            what = f"{block.text} is ignored, as keepalived ignores it"
            self._reports.append(warning("keepalived.check", what, "it has nothing to check, or no valid user", "", block.where))
            return
        if (kind, block.value) in self._defined:
            self._reports.append(
                warning("keepalived.twice", f"{block.text} is defined twice, and the first counts", where=block.where)
            )
            return
        self._defined[kind, block.value] = Tracked(kind, check, block.where, *self._read_weight(kind, block))

    def _read_weight(self, kind: str, block: Statement) -> tuple[int, bool]:
        """Return the default weight of a definition, and whether it is reversed. Only a script's weight can be set again."""
        weight = default = int(kind == "track_file")
        is_reverse = False
        for line in block.children_named("weight"):
            if kind == "track_script":
                weight = values.leading_integer(line, TRACK_WEIGHT_MAX, self._reports)
            elif weight == default:
                weight = values.integer(line, -WEIGHT_MAX, WEIGHT_MAX, default, self._reports)
            else:
                self._reports.append(notice("keepalived.twice", "weight is given twice, and the first counts", where=line.where))
                continue
            is_reverse = self._read_direction(line, line.words[2:], is_reverse=is_reverse)
        return weight, is_reverse

    def _read_direction(self, line: Statement, words: tuple[str, ...], *, is_reverse: bool) -> bool:
        """Return whether a weight is reversed, given the `words` after its number and its direction so far."""
        if words in (("reverse",), ("noreverse",)):
            return words[0] == "reverse"
        if words:
            what = f"the end of `{line.text}` is ignored"
            self._reports.append(warning("keepalived.value", what, "only `reverse` may follow a weight", "", line.where))
        return is_reverse or words[:1] == ("reverse",)

    def tracked_by(self, block: Statement) -> tuple[Tracked, ...]:
        """Return what a vrrp_instance or vrrp_sync_group tracks. Of duplicates, the first counts."""
        found: dict[tuple[str, str], Tracked] = {}
        for kind in ("track_script", "track_process", "track_file", "track_interface"):
            for entry in block.entries(kind):
                if tracked := self._read_entry(kind, entry):
                    found.setdefault((kind, entry.keyword), tracked)
        return tuple(found.values())

    def report_untracked(self) -> Iterator[Report]:
        for key, tracked in self._defined.items():
            if key not in self._wanted:
                yield notice("keepalived.untracked", f"{key[1]} is left out", "no instance tracks it", "", tracked.where)

    def _read_entry(self, kind: str, entry: Statement) -> Tracked | None:
        name, options = entry.keyword, entry.words[1:]
        self._wanted.add((kind, name))
        tracked = carrier(name, entry.where) if kind == "track_interface" else self._defined.get((kind, name))
        what = f"`{entry.text}` is not tracked, and keepalived does not track it either"
        if tracked is None:
            remedy = "to track it, define it above and import again"
            self._reports.append(warning("keepalived.undefined", what, "it is not defined before this line", remedy, entry.where))
            return None
        if not options:
            return tracked
        if options[0] != "weight" or len(options) < 2:
            self._reports.append(warning("keepalived.value", what, "only `weight NUMBER` may follow the name", "", entry.where))
            return None
        weight = values.integer(
            Statement(entry.where, options, entry.text), -WEIGHT_MAX, WEIGHT_MAX, tracked.weight, self._reports
        )
        if abs(weight) == WEIGHT_MAX and kind in ("track_script", "track_interface"):
            weight -= weight // WEIGHT_MAX  # keepalived lowers this weight to 253.
        is_reverse = self._read_direction(entry, options[2:], is_reverse=tracked.is_reverse)
        return tracked._replace(weight=weight, is_reverse=is_reverse)

    def _script_check(self, block: Statement, default_user: str) -> Check | None:
        script, own_user = block.last("script"), block.last("user")
        user = default_user if own_user is None else values.user(own_user.words[1:], own_user.where, self._reports)
        if script is None or not script.value.strip() or user is None:
            return None
        if further := " ".join(script.words[2:]):
            what = f"keepalived ignores `{further}` because it is outside the quotes, and so does the check here"
            self._reports.append(warning("keepalived.command", what, where=script.where))

        command = values.shell_command(script)
        # keepalived leaves a command that only redirects its input to a shell.
        if port := _PORT_REDIRECTION_PATTERN.fullmatch(script.value.strip()):
            command = f"[{port[1]}]:{port[2]}" if ":" in port[1] else f"{port[1]}:{port[2]}"
        elif file := _FILE_REDIRECTION_PATTERN.fullmatch(script.value.strip()):
            command = f"test -r {shlex.quote(file[1])}"
        else:
            self._reports += report_shell_code(script)

        interval_ms = values.milliseconds(block.last("interval"), self._reports) or 1000
        timeout_ms = values.milliseconds(block.last("timeout"), self._reports)
        timeout_ms = interval_ms if timeout_ms is None else timeout_ms or 1000
        fall, rise = (self._read_count(block.last(word)) for word in ("fall", "rise"))
        init_fail = block.last("init_fail") is not None
        return Check(block.value, command, user, interval_ms, timeout_ms, fall, rise, init_fail, 0 if port else SCRIPT_GRACE_MS)

    def _read_count(self, line: Statement | None) -> int:
        count = values.integer(line, 1, 999_999_999, 1, self._reports)
        if line is not None and count > FALL_OR_RISE_COUNT_MAX:
            what = f"`{line.text}` counts as {FALL_OR_RISE_COUNT_MAX}, which is the limit here"
            self._reports.append(warning("keepalived.different", what, where=line.where))
        return min(count, FALL_OR_RISE_COUNT_MAX)

    def _process_check(self, block: Statement) -> Check | None:
        process = block.last("process")
        if process is None or not process.value:
            return None
        program, *arguments = (re.sub(r"[][\\.^$*+?(){}|]", r"\\\g<0>", word) for word in process.words[1:])
        matching = block.last("param_match")
        if matching is not None and matching.value not in ("", "initial", "partial"):
            what = f"`{matching.text}` is ignored"
            self._reports.append(warning("keepalived.value", what, "it is neither initial nor partial", "", matching.where))
            matching = None
        if arguments or matching is not None:
            end = {"initial": "", "partial": "( |$)"}.get(block.value_of("param_match"), "$")
            selection = f"-f {shlex.quote('^' + ' '.join((program, *arguments)) + end)}"
        elif block.last("full_command") is not None:
            selection = f"-f {shlex.quote(f'^{program}( |$)')}"
        else:
            selection = f"-x {shlex.quote(program)}"
            if len(process.value) > PROCESS_NAME_CHARS_MAX or "/" in process.value:
                what = f"no process can have the name {process.value}, so the check always fails"
                self._reports.append(error("keepalived.process", what, "", "add full_command", process.where))

        most = values.integer(block.last("quorum_max"), 0, 65_535, -1, self._reports)
        least = values.integer(block.last("quorum"), 1, 65_535, 0 if most == 0 else 1, self._reports)
        command = f"pgrep {selection}"
        if least != 1 or most >= 0:
            command = f"n=$(pgrep -c {selection}); test $n -ge {least}" + (f" && test $n -le {most}" if most >= 0 else "")
        return Check(block.value, command, fall=self._polls(block, "terminate_delay"), rise=self._polls(block, "fork_delay"))

    def _polls(self, block: Statement, keyword: str) -> int:
        """Return how many results in a row, one a second, span the delay of a tracked process."""
        delay_ms = values.milliseconds(block.last(keyword) or block.last("delay"), self._reports) or 0
        return min(1 + math.ceil(delay_ms / 1000), FALL_OR_RISE_COUNT_MAX)


def _file_check(block: Statement) -> Check | None:
    """Return the check that fails while the file begins with a number other than 0."""
    path = block.value_of("file")
    return Check(block.value, f"! grep -qsE '^\\s*[-+]?(0*[1-9]|0[xX]0*[1-9a-fA-F])' {shlex.quote(path)}") if path else None


def report_shell_code(statement: Statement) -> Iterator[Report]:
    """Yield a warning if the author of a `script` or `notify` line seems to expect a shell."""
    if looks_like_shell_code(statement.value):
        what = "keepalived 2 uses no shell, so operators and variables are plain arguments here too"
        yield warning("keepalived.command", what, "", "for a shell, use sh -c '...'", statement.where)
