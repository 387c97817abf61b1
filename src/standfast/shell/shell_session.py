"""One session of the crm shell: tracks the current level (a submenu such as `configure`), and dispatches each command line.

The commands are in levels/, and their shared state is in command_context.py. command_files.py and prompt.py read the input.
"""

from __future__ import annotations

import importlib
import os
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report
from standfast.client.local_files import CIB_SHADOW_VARIABLE
from standfast.host.own_links import with_missing_address_as_cause
from standfast.shell.command_context import CommandContext, GlobalOptions
from standfast.shell.command_table import Command, CommandCall, Level
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.stopped_node import READING_COMMANDS, run_or_read_copy

if TYPE_CHECKING:
    from standfast.crm_language.lexer import Statement

LEVELS = {
    "": ("standfast.shell.levels.root", "RootLevel"),
    "configure": ("standfast.shell.levels.configure", "ConfigureLevel"),
    "configure conflicts": ("standfast.shell.levels.configure_parts", "OverruledChangesLevel"),
    "resource": ("standfast.shell.levels.resource", "ResourceLevel"),
    "node": ("standfast.shell.levels.node", "NodeLevel"),
    "ra": ("standfast.shell.levels.ra", "RaLevel"),
    "cluster": ("standfast.shell.levels.cluster", "ClusterLevel"),
    "corosync": ("standfast.shell.levels.corosync", "CorosyncLevel"),
    "corosync link": ("standfast.shell.levels.corosync", "LinkLevel"),
    "maintenance": ("standfast.shell.levels.resource", "MaintenanceLevel"),
    "cib": ("standfast.shell.levels.cib", "CibLevel"),
    "cibstatus": ("standfast.shell.levels.cib", "CibStatusLevel"),
    "template": ("standfast.shell.levels.configure_parts", "TemplateLevel"),
    "assist": ("standfast.shell.levels.configure_parts", "AssistLevel"),
    "script": ("standfast.shell.levels.script", "ScriptLevel"),
    "files": ("standfast.shell.levels.files", "FilesLevel"),
    "database": ("standfast.shell.levels.database", "DatabaseLevel"),
    "site": ("standfast.shell.levels.cluster", "SiteLevel"),
    "options": ("standfast.shell.levels.options", "OptionsLevel"),
    "openstack": ("standfast.shell.levels.openstack", "OpenStackLevel"),
    "history": ("standfast.shell.levels.history", "HistoryLevel"),
    "web": ("standfast.shell.levels.web", "WebLevel"),
    "sbd": ("standfast.shell.levels.sbd", "SbdLevel"),
}
"""The module and class of each level. Levels are imported on first use, so that one-shot commands start quickly."""

SUGGESTED_LEVELS_MAX = 2
"""How many alternatives the "did you mean" hint lists when a command exists only on other levels (submenus) of the shell.

The alternatives follow the order of LEVELS, which lists the most used levels first.
"""

PARENT_LEVELS = {"template": "configure", "assist": "configure"}
"""Maps each shell level (submenu) that only works inside another level to that other level.

For example, the commands of `assist` add to the uncommitted changes of `configure`. Those changes are committed when
the user leaves `configure`.
"""


class Session(CommandContext):
    """A shell session and its stack of levels. The stack is never empty, and the root level is always at the bottom."""

    def __init__(
        self,
        output: Output,
        cluster: RunningCluster | None = None,
        options: GlobalOptions | None = None,
        now_s: Callable[[], float] = time.time,
    ) -> None:
        super().__init__(output, cluster, options, now_s)
        self.has_ended = False
        self.exit_code = 0
        self._levels: dict[str, Level] = {}
        self.stack: list[Level] = [self.level("")]

    def level(self, name: str) -> Level:
        """Return the named level, creating it on first use."""
        if name not in self._levels:
            module, cls = LEVELS[name]
            level: Level = getattr(importlib.import_module(module), cls)(self)
            self._levels[name] = level
        return self._levels[name]

    @property
    def current_level(self) -> Level:
        return self.stack[-1]

    @property
    def prompt(self) -> str:
        """Return the prompt, such as `crm(live/host)configure# `. If a shadow CIB is in use, its name replaces `live`."""
        cib_name = os.environ.get(CIB_SHADOW_VARIABLE) or "live"
        return f"crm({cib_name}/{os.uname().nodename.partition('.')[0]}){self.current_level.name}# "

    def up(self) -> bool:
        """Go up one level (submenu), unless the shell is at the root.

        Return False if the current level cannot be left, for example because its commit failed.
        """
        if len(self.stack) == 1:
            return True
        if not self.current_level.leave():
            return False
        self.stack.pop()
        return True

    def end(self) -> bool:
        """Leave all levels (submenus) and end the session. The user may be asked about uncommitted changes.

        Return False if a level cannot be left.
        """
        self.has_ended = self._leave_to_root()
        return self.has_ended

    def _leave_to_root(self) -> bool:
        return all(self.up() for _ in self.stack[1:])

    def run_statement(self, statement: Statement) -> bool:
        """Run one statement from the prompt or a file, and return True on success.

        A statement such as `configure`, which only names a level, enters that level and stays there.
        """
        return self._run_command_and_print_errors([token.text for token in statement.tokens], statement)

    def run_command_line(self, words: Sequence[str]) -> bool:
        """Run the command given on the `crm` command line, such as `configure delete x`.

        This enters the named levels, runs the command, and leaves the levels again, which commits any edit.
        """
        return self._run_command_and_print_errors(list(words), None)

    def push_level(self, name: str) -> None:
        """Push a level onto the stack. If it needs a parent level that is not on the stack yet, push the parent first."""
        above = PARENT_LEVELS.get(name, "")
        if above and above not in [level.name for level in self.stack]:
            self.stack.append(self.level(above))
        self.stack.append(self.level(name))

    def find(self, word: str) -> tuple[Command, Report | None]:
        """Look up the command `word` on the current level. Return the command, and a notice if `word` is an abbreviation.

        Raise Refused if there is no such command. If other levels have it, as for `crm start vip`, the error suggests them.
        """
        try:
            return self.current_level.find(word)
        except Refused as refused:
            if refused.reports[0].code != "shell.unknown":
                raise
            from standfast.shell.help_topics import levels_with_command

            found = [f"crm {quoted(name)} {quoted(word)}" for name in levels_with_command(word, LEVELS, self.level)]
            if not found:
                raise
            remedy = f"did you mean {' or '.join(found[:SUGGESTED_LEVELS_MAX])}?"
            raise Refused(refused.reports[0]._replace(remedy=remedy), exit_code=refused.exit_code) from None

    def enter_named_levels(self, words: Sequence[str], *, is_told: bool = True) -> list[str]:
        """Enter the shell levels (submenus) that the first words name, and return the remaining words.

        For `configure delete x`, this enters `configure` and returns `delete x`. If `is_told` is true, print a notice for each
        abbreviated level name.
        """
        left = list(words)
        while left:
            entry, notice = self.find(left[0])
            if not entry.level:
                break
            if notice is not None and is_told:
                self.output.say(notice)
            self.push_level(entry.level)
            left = left[1:]
        return left

    def _run_command_and_print_errors(self, words: list[str], statement: Statement | None) -> bool:
        """Run one command line, and print any error. Return True on success.

        A line with both a level and a command, such as `configure delete x`, runs the command on that level. It then commits,
        and returns to the starting level.
        A line that only names a level, such as `configure`, enters that level and stays there.
        """
        depth = len(self.stack)
        entered: list[Level] = []
        try:
            left = self.enter_named_levels(words)
            if not left:
                return self.current_level.on_enter()
            entry, notice = self.find(left[0])
            if notice is not None:
                self.output.say(notice)
            if len(left) > 1 and left[-1] in ("--help", "-h"):  # show the help instead of running the command
                is_good = self._help(CommandCall("help", (left[0],)))
                del self.stack[depth:]
                return is_good
            entered = self.stack[depth:]
            self.is_one_line = bool(entered)
            self.is_from_command_line = statement is None
            is_good = self._dispatch_command(entry, CommandCall(left[0], tuple(left[1:]), _statement_tail(statement, len(left))))
            if entry.name in ("up", "cd", "quit") and not entry.method:
                return is_good
            while is_good and len(self.stack) > depth:
                is_good = self.up()
        except Refused as refused:
            self._print_error(refused, words, statement.where if statement is not None and statement.source != "line" else "")
            is_good = False

        if not is_good and len(self.stack) > depth:
            for level in entered if len(words) > 1 else []:
                level.discard_pending_state()
            del self.stack[depth:]

        return is_good

    def _dispatch_command(self, entry: Command, call: CommandCall) -> bool:
        if (self.current_level.name, entry.name) in READING_COMMANDS:
            return run_or_read_copy(self, lambda: self.current_level.run(entry, call))
        if entry.method:
            return self.current_level.run(entry, call)
        match entry.name:  # built-in commands that every level has
            case "help":
                return self._help(call)
            case "cd":
                return self._cd(call)
            case "ls":
                self.output.write("\n".join(sorted(self.current_level.table)))
                return True
        return self.up() if entry.name == "up" else self.end()

    def _print_error(self, refused: Refused, words: Sequence[str], where: str) -> None:
        """Print an error prefixed with the command's name, as in `ERROR: resource.move: ...`.

        `where` is the command's position in the input file, or "" if the command was typed.
        """
        self.exit_code = refused.exit_code
        names = {name for entry in self.current_level.table.values() for name in entry.names}
        command = next((word for word in words if word in names), "")
        place = ".".join(part for part in (self.current_level.name, command) if part)
        for report in map(with_missing_address_as_cause, refused.reports):
            if where and not report.where:
                report = report._replace(where=where)  # noqa: PLW2901  # Add the position in the file to the report.
            is_placed = bool(report.where) and (not command or report.where.startswith(place))
            self.output.say(report, "" if is_placed else place)

    def _help(self, call: CommandCall) -> bool:
        """Print the help for the current level, a command or a topic.

        If the current level has no such command, print the help for commands of that name on other levels.
        """
        from standfast.shell.help_topics import (
            all_command_summaries,
            canonical_topic_name,
            help_page_for_words,
            help_pages_from_other_levels,
            level_help,
            topic_text,
        )

        topic = canonical_topic_name(call.words[0]) if len(call.words) == 1 else ""
        if topic and not call.words[0].islower():
            self.output.write(topic_text(topic, all_command_summaries(LEVELS, self.level)))
            return True
        try:
            text = (
                help_page_for_words(self.current_level, self.level, call.words) if call.words else level_help(self.current_level)
            )
        except Refused:
            text = help_pages_from_other_levels(call.words[0], LEVELS, self.level) if len(call.words) == 1 else ""
            text = text or (topic_text(topic, all_command_summaries(LEVELS, self.level)) if topic else "")
            if not text:
                raise
        self.output.write(text)
        return True

    def _cd(self, call: CommandCall) -> bool:
        """Change the level along a path, as in `cd configure`, `cd ../node` or `cd ..`. A bare `cd` goes to the root."""
        path = call.words[0] if call.words else "/"
        if path.startswith("/") and not self._leave_to_root():
            return False
        for part in [part for part in path.split("/") if part]:
            if part == "..":
                if not self.up():
                    return False
                continue
            if (
                part in LEVELS and part not in self.current_level.table and not self._leave_to_root()
            ):  # A level that is not a sublevel of the current one is entered from the root, so go back there first.
                return False
            entry, _ = self.find(part)
            if not entry.level:
                self.output.warn(f"{part} is a command, not a level")
                return False
            self.push_level(entry.level)
        return True


def _statement_tail(statement: Statement | None, count: int) -> Statement | None:
    """Return a statement that consists of the last `count` tokens of `statement`."""
    if statement is None or count == len(statement.tokens):
        return statement
    return replace(statement, tokens=statement.tokens[-count:])
