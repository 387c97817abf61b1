"""Lets a declared text hold what people paste into it: commands from a terminal, and comments at the ends of lines.

    crm script run service unit=nginx runs=everywhere    # the web site
    crm configure property stonith-enabled=false

Both are replaced with spaces, so that an error keeps its line and column.
"""

from __future__ import annotations

import re

_PROMPT = r"(\$|[\w@.:~/-]+[#$]|\[[^\]]+\][#$]) +"
"""Matches a shell's prompt, as in `root@node1:~# `. A bare `#` is none, because that is how a line is commented out."""
_COMMAND_PREFIX_PATTERN = re.compile(rf"[ \t]*({_PROMPT})?(sudo +)?(/\S*/)?crm( +(-w|--wait))? +(configure +|(?=script +run\s))")
_PIECE_PATTERN = re.compile(r"""\\.|"(?:[^"\\]|\\.)*"|'[^']*'|(?P<open>["']).*|(?<!\S)(?P<hash>#\S*)|(?<!\S)(?P<rule>rule)\b""")
"""Matches the parts of a statement that decide where a comment begins: escapes, quoted texts, `#` words and the word `rule`."""
_BUILT_IN_ATTRIBUTE_PATTERN = re.compile(r"#[\w-]+")
"""In a rule, a word such as `#uname` names a node attribute."""


def without_prefixes_and_comments(text: str) -> str:
    """Return the text without the prompt and the `crm` before its statements, and without the comments after them."""
    lines: list[str] = []
    statement = ""
    for original in text.split("\n"):
        line = original
        if not statement and (prefix := _COMMAND_PREFIX_PATTERN.match(line)):
            line = " " * prefix.end() + line[prefix.end() :]
        if "#" in line and not (statement + line).lstrip().lower().startswith(("#", "xml ")):
            line = line[: _comment_start(statement + line, len(statement))]
        is_continued = line.rstrip().endswith("\\") and not (statement + line).lstrip().startswith("#")
        statement = f"{statement}{line.rstrip()[:-1]} " if is_continued else ""
        lines.append(line)
    return "\n".join(lines)


def _comment_start(statement: str, line_offset: int) -> int | None:
    """Return where a comment begins in the statement's last line, which starts at `line_offset`, or None if it has none."""
    is_in_rule = False
    for piece in _PIECE_PATTERN.finditer(statement):
        is_in_rule |= piece["rule"] is not None
        word = piece["hash"] if piece.start() >= line_offset else None
        if word and not (is_in_rule and _BUILT_IN_ATTRIBUTE_PATTERN.fullmatch(word)):
            return piece.start() - line_offset
    return None
