"""The interactive prompt, with history, tab completion and continuation lines. Only this module imports prompt_toolkit."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator

from prompt_toolkit import PromptSession
from prompt_toolkit.application import run_in_terminal
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.formatted_text import ANSI
from prompt_toolkit.history import FileHistory, History, InMemoryHistory
from prompt_toolkit.shortcuts import CompleteStyle

from standfast.base.report import Refused
from standfast.crm_language.lexer import split_into_statements
from standfast.shell.completion import Completer as Words
from standfast.shell.editing import configure_session
from standfast.shell.shell_output import CYAN, PLAIN
from standfast.shell.shell_session import Session

CONTINUATION_LINES_MAX = 1000
"""The maximum number of continuation lines in one statement."""


class _Completer(Completer):
    """Adapts the shell's completer (completion.py) to prompt_toolkit's interface."""

    def __init__(self, words: Words, write: Callable[[str], None]) -> None:
        """Take the completions from `words`. `write` prints the help text of the option that is being completed."""
        self._words = words
        self._write = write

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterator[Completion]:  # noqa: ARG002
        text = document.text_before_cursor
        begun = "" if not text or text[-1].isspace() else text.split()[-1]
        about = self._words.describe_option(text)
        if about:
            run_in_terminal(lambda: self._write(about))
        for name in self._words.complete(text):
            ending = "" if name.endswith(("=", ":")) else " "
            yield Completion(name + ending, -len(begun), display=name)


def run_interactive_prompt(session: Session) -> int:
    """Read and run commands until the user quits, and return the exit code."""
    prompt: PromptSession[str] = PromptSession(
        history=_open_command_history(),
        completer=_Completer(Words(session), session.output.write),
        complete_while_typing=False,
        complete_style=CompleteStyle.READLINE_LIKE,  # This style finishes each completion before the next key is handled.
    )
    while not session.has_ended:
        try:
            text = _read_statement(
                prompt, ANSI(f"{CYAN}{session.prompt}{PLAIN}") if session.output.has_colour else session.prompt
            )
        except KeyboardInterrupt:
            continue
        except EOFError:
            _try_to_quit(session)
            continue
        run_line(session, text)
        _save_uncommitted_edits(session)
    return 0


def _try_to_quit(session: Session) -> None:
    """Try to quit the shell. If committing the pending changes fails, the shell stays open and keeps them."""
    try:
        session.end()
    except Refused as refused:
        session.output.print_reports(refused.reports)
    except KeyboardInterrupt:
        session.output.progress("")


def _save_uncommitted_edits(session: Session) -> None:
    """Save uncommitted edits to disk, so that they survive a lost terminal or a crash."""
    edit = session.edit
    if edit is not None and edit.has_changes:
        configure_session.save_edits_for_recovery(edit.base, edit.now)
    else:
        configure_session.delete_saved_edits()


def run_line(session: Session, text: str) -> bool:
    """Run one line that the user typed, and print any errors. Return True if it succeeded."""
    try:
        found = split_into_statements(text, "line")
        return all(session.run_statement(statement) for statement in found)
    except Refused as refused:
        session.output.print_reports(refused.reports)
    except KeyboardInterrupt:
        session.output.progress("")
    return False


def _read_statement(prompt: PromptSession[str], first_prompt: str | ANSI) -> str:
    lines = [prompt.prompt(first_prompt)]
    while lines[-1].rstrip().endswith("\\") and len(lines) < CONTINUATION_LINES_MAX:
        lines.append(prompt.prompt("   > "))
    return "\n".join(lines)


def _open_command_history() -> History:
    """Return the user's command history file, or an in-memory history if the file cannot be written."""
    path = os.path.join(configure_session.user_data_folder(), "crm_history")
    try:
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        with open(path, "ab"):
            os.chmod(path, 0o600)  # commands may contain passwords
    except OSError:
        return InMemoryHistory()
    return FileHistory(path)
