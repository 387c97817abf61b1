"""Compiles the patterns that Pacemaker reads as POSIX extended regular expressions, such as `rsc-pattern` and `target-pattern`.

Python's syntax lacks the character classes, such as `[[:digit:]]`, so they are translated to ranges (regex(7)).
"""

from __future__ import annotations

import re

_RANGES_BY_CHARACTER_CLASS = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "blank": r"\x20\t",
    "cntrl": r"\x7f\x00-\x1f",
    "digit": "0-9",
    "graph": r"\x21-\x7e",
    "lower": "a-z",
    "print": r"\x20-\x7e",
    "punct": r"\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e",
    "space": r"\x20\t-\r",
    "upper": "A-Z",
    "xdigit": "0-9a-fA-F",
}
"""The members of each class in the C locale."""
_CHARACTER_CLASS_PATTERN = r"\[:(\w*):\]"
_ESCAPE_OR_BRACKET_EXPRESSION_PATTERN = r"\\.|\[(\^?\]?(?:\[:\w*:\]|[^\]])*)\]"


def compile_posix_regex(pattern: str, flags: int = 0) -> re.Pattern[str]:
    """Compile a regular expression that may contain POSIX character classes. Raise re.error if the pattern is invalid."""
    if "[:" in pattern:
        pattern = re.sub(_ESCAPE_OR_BRACKET_EXPRESSION_PATTERN, _translate_bracket_expression, pattern)
    try:
        return re.compile(pattern, flags)
    except (OverflowError, RecursionError):
        raise re.error("the pattern is too large") from None


def _translate_bracket_expression(match: re.Match[str]) -> str:
    if match[1] is None:  # The match is an escaped character, such as `\[`, which opens no bracket expression.
        return match[0]
    return f"[{re.sub(_CHARACTER_CLASS_PATTERN, _ranges_of_character_class, match[1])}]"


def _ranges_of_character_class(match: re.Match[str]) -> str:
    if match[1] not in _RANGES_BY_CHARACTER_CLASS:
        raise re.error(f"unknown character class {match[0]}")
    return _RANGES_BY_CHARACTER_CLASS[match[1]]
