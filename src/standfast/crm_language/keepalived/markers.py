"""The comments that mark the statements of `standfast import` in a text, so that loading them can replace an earlier import."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from standfast.crm_language.statement_parser import Definition

FIRST_STATEMENT_COMMENT = "# The statements of the import begin here. Loading them replaces what an earlier import has made."
LAST_STATEMENT_COMMENT = "# The last statement of the import follows. Put your own below it."
COMMENTED_NOTIFY_COMMENT = "# The files have notify lines that are commented out."


class ImportedText(NamedTuple):
    """A text of `standfast import`. `others` are the statements that the user has put before or after the import's."""

    definitions: Sequence[Definition]
    others: Sequence[Definition]
    has_commented_notify_lines: bool


def marked(statements: str, *, has_commented_notify_lines: bool) -> str:
    """Return the statements with the comments that `find_imported` looks for. The last statement must have one line."""
    *lines, last = statements.splitlines()
    head = [COMMENTED_NOTIFY_COMMENT] if has_commented_notify_lines else []
    return "\n".join((*head, FIRST_STATEMENT_COMMENT, *lines, LAST_STATEMENT_COMMENT, last, ""))


def find_imported(definitions: Sequence[Definition]) -> ImportedText | None:
    """Return the parts of a text of `standfast import`. Return None for any other text, and for one that was cut short."""
    first, last = (
        next((place for place, each in enumerate(definitions) if comment in each.comments), None)
        for comment in (FIRST_STATEMENT_COMMENT, LAST_STATEMENT_COMMENT)
    )
    if first is None or last is None or last < first:
        return None
    others = (*definitions[:first], *definitions[last + 1 :])
    # The comments would be stored in the CIB, and would then mark an exported text too.
    own = [replace(each, comments=()) for each in definitions[first : last + 1]]
    return ImportedText(own, others, COMMENTED_NOTIFY_COMMENT in definitions[first].comments)
