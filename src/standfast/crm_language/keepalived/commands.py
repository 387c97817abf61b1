"""Converts the command of a keepalived `script` or `notify` line into a shell command with the same arguments.

keepalived runs commands without a shell. It splits the line into words, takes the word after the keyword, and splits that word
again into the program and its arguments. Both steps honour quotes and backslash escapes. Standfast passes checks and notify
commands to a shell, so each argument is quoted.
"""

from __future__ import annotations

import re
import shlex

_WORD_PART_PATTERN = re.compile(
    r"""\\(?:x(?P<hex>[0-9A-Fa-f]{1,2})|(?P<octal>[0-7]{1,3})|c(?P<control>.)|(?P<escaped>.))|(?P<plain>.)""", re.DOTALL
)
_NAMED_ESCAPES = {"a": "\a", "b": "\b", "E": "\x1b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_SHELL_SYNTAX_PATTERN = re.compile(r"\d?[|&;<>].*|.*;|.*(?:\$[({\w]|`).*", re.DOTALL)


def split_words(text: str) -> list[str]:
    """Split text into words as keepalived does. An unclosed quote extends to the end of the text."""
    words: list[str] = []
    word: list[str] | None = None
    open_quote = ""
    for part in _WORD_PART_PATTERN.finditer(text):
        plain = part["plain"]
        if plain is not None and plain in " \t" and not open_quote:
            if word is not None:
                words.append("".join(word))
            word = None
            continue
        if word is None:
            word = []
        if plain is None:
            word.append(_unescape_match(part))
        elif plain == open_quote:
            open_quote = ""
        elif plain in "'\"" and not open_quote:
            open_quote = plain
        else:
            word.append(plain)
    return words if word is None else [*words, "".join(word)]


def _unescape_match(escape: re.Match[str]) -> str:
    if escape["hex"] is not None:
        return chr(int(escape["hex"], 16))
    if escape["octal"] is not None:
        return chr(int(escape["octal"], 8) & 0xFF)
    if escape["control"] is not None:
        return chr(ord(escape["control"]) & 0x1F)
    return _NAMED_ESCAPES.get(escape["escaped"], escape["escaped"])


def to_shell_command(command: str) -> str:
    """Return the shell command that runs the program of a keepalived command with the same arguments."""
    words = split_words(command)
    # Quote a program name that contains `=`, because a shell would take it for a variable assignment.
    if words and "=" in words[0] and shlex.quote(words[0]) == words[0]:
        return " ".join([f"'{words[0]}'", *map(shlex.quote, words[1:])])
    return shlex.join(words)


def looks_like_shell_code(command: str) -> bool:
    """Return True if the command has an operator or a variable that its author probably expected a shell to interpret."""
    words = split_words(command)
    return "-c" not in words and any(_SHELL_SYNTAX_PATTERN.fullmatch(word) for word in words)
