"""Runs files of shell commands: `crm -f FILE`, `crm < FILE`, `crm configure < FILE`.

As in crmsh, a failing line is reported with its position, and the other lines are still run and committed.
The exception is a statement that refers to a resource which does not exist: then nothing is committed.

With --strict, all configuration statements are checked for syntax errors before the first one runs. Any failure ends the run
without a commit.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from dataclasses import replace

from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.input_limits import CIB_BYTES_MAX, read_all_within_limit
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report
from standfast.base.text_input import decode_text_file
from standfast.crm_language.lexer import Statement, iter_statements_or_errors, split_into_statements
from standfast.shell.shell_output import unreadable_file_error
from standfast.shell.shell_session import LEVELS, Session


def read_file(name: str) -> bytes:
    """Return the contents of a file, or of standard input if `name` is `-`. Raise Refused if it cannot be read.

    The size limit here is that of a whole CIB. If the file holds crm text, the lexer applies a stricter limit later.
    """
    try:
        if name == "-":
            return read_all_within_limit(sys.stdin.buffer, CIB_BYTES_MAX)
        with open(name, "rb") as file:
            return read_all_within_limit(file, CIB_BYTES_MAX)
    except OSError as fault:
        remedy = f"curl -sf {quoted(name)} | crm ... -" if name.startswith(("http://", "https://")) else ""
        raise unreadable_file_error(name, fault, remedy) from fault


def file_name_for_messages(name: str) -> str:
    return "stdin" if name == "-" else name


def read_commands(name: str) -> str:
    """Read and decode a command file. Raise Refused if it cannot be read."""
    return decode_text_file(read_file(name), file_name_for_messages(name))


def run_commands_in_text(session: Session, text: str, source: str) -> bool:
    """Run all crm commands in `text`, then end the session, which commits pending changes. Return False if any command failed."""
    is_good = True
    for item in iter_statements_or_errors(text, source):
        if isinstance(item, Refused):
            session.output.print_reports(item.reports)
            is_good = False
            continue
        if session.run_statement(item):
            if session.has_ended:
                return is_good
            continue
        is_good = False
        if session.exit_code == EXIT_DISCONNECTED or _does_switch_level_or_cib(session.current_level.name, item):
            # Stop the script if the cluster is down, or if a command that switches the level or the CIB has failed.
            # After a failed switch, later lines could change the wrong target, such as the live cluster.
            session.output.info(f"stopped at {item.where}")
            break
    return session.end() and is_good


def _does_switch_level_or_cib(level: str, statement: Statement) -> bool:
    """Return True if the statement changes the current level, or selects the CIB that later statements work on."""
    words = [token.text.lower() for token in statement.tokens]
    while words and words[0] in LEVELS:
        level = words.pop(0)
    return not words or words[0] == "cd" or (level == "cib" and words[0] in ("use", "new", "import"))


def run_commands_until_failure(session: Session, text: str, source: str) -> bool:
    """Run the commands in `text` until one fails, and discard uncommitted changes in that case.

    Raise Refused before running anything if a configuration statement has a syntax error.
    """
    found = split_into_statements(text, source)
    _check_syntax(session.current_level.name, found)
    for statement in found:
        if not session.run_statement(statement):
            session.output.info(f"stopped at {statement.where}")
            for level in session.stack:
                level.discard_pending_state()
            return False
        if session.has_ended:
            return True
    return session.end()


def _check_syntax(level: str, parsed_statements: tuple[Statement, ...]) -> None:
    """Parse every configuration statement, and raise one Refused that lists all syntax errors."""
    from standfast.crm_language.statement_parser import parse
    from standfast.shell.agent_lookup import providers

    reports: list[Report] = []
    for statement in _definition_statements(level, parsed_statements):
        try:
            parse(statement, providers)
        except Refused as refused:
            reports.extend(refused.reports)
    if reports:
        raise Refused(*reports)


def _definition_statements(level: str, parsed_statements: tuple[Statement, ...]) -> Iterator[Statement]:
    """Yield the statements that define configuration objects, such as `primitive` or `order`.

    No statement is run. The current shell level, such as `configure`, is inferred from the statements' first words.
    """
    from standfast.crm_language.statement_parser import canonical_keyword

    for statement in parsed_statements:
        words = [token.text.lower() for token in statement.tokens]
        if level == "configure" and canonical_keyword(words[0]):
            yield statement
        elif words[0] == "configure" and len(words) > 1 and canonical_keyword(words[1]):
            yield replace(statement, tokens=statement.tokens[1:])
        elif words[0] in LEVELS and len(words) == 1:
            level = words[0]
        elif words[0] in ("up", "end", "back", "..", "cd"):
            level = words[-1] if words[0] == "cd" and words[-1] in LEVELS else ""
