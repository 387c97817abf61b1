"""Collects the code that a check or notify command runs, in a form that patterns can search.

This is no parser. It undoes the ordinary ways to spell a command, in a shell or in Python.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator

SCRIPTS_MAX = 32
"""How many scripts are read for one command. Scripts may name each other."""

_COMMENT_OR_MESSAGE_PATTERN = re.compile(r"""(?:^|\s)#.*|\b(?:echo|printf|logger)\s(?:"[^"\n]*"|'[^'\n]*'|[^\n;&|])*""")
_PUNCTUATION_PATTERN = re.compile(r"""(?:\\\n|["',\t ])+""")
_ALIAS_PATTERN = re.compile(r"\b(\w+) ?= ?((?:/etc/(?:rc\.d/)?init\.d/)?keepalived(?:\.service)?)(?![\w./-])")
"""Matches the assignment of keepalived's name, unit or init script to a variable."""
_PATH_PATTERN = re.compile(r"(?:/[\w.+-]+)+")


def script_sources(command: str, read_script: Callable[[str], str]) -> list[str]:
    """Return the command, the text of each script that it names, and the text of the scripts that those call or source."""
    words = (word.strip("'\"") for word in command.split())
    found = [(path, text) for path in dict.fromkeys(words) if (text := _read_unless_keepalived(path, read_script))]
    seen = {path for path, _ in found}
    for caller, code in found:  # The list grows during the loop.
        for path in _named_paths(caller, code):
            if path in seen or len(found) >= SCRIPTS_MAX:
                continue
            seen.add(path)
            text = _read_unless_keepalived(path, read_script)
            if text.startswith("#!") or (text and path.endswith(".sh")):  # Any other file may be a log.
                found.append((path, text))
    return [command, *(text for _, text in found)]


def plain_code(source: str) -> str:
    """Return the source without comments, messages and quotes, and with keepalived in place of the variables that name it."""
    code = _PUNCTUATION_PATTERN.sub(" ", _COMMENT_OR_MESSAGE_PATTERN.sub("", source))
    aliases = dict(_ALIAS_PATTERN.findall(code))
    return re.sub(r"\$\{(\w+)\}|\$?(\w+)", lambda word: aliases.get(word[1] or word[2], word[0]), code)


def _read_unless_keepalived(path: str, read_script: Callable[[str], str]) -> str:
    """Skip keepalived's init script, which has every verb, whichever one the caller uses."""
    return "" if path.endswith("init.d/keepalived") else read_script(path)


def _named_paths(caller: str, code: str) -> Iterator[str]:
    """Yield each path in the code, and the file of that name in the caller's folder, which `./NAME` usually means."""
    for path in _PATH_PATTERN.findall(_COMMENT_OR_MESSAGE_PATTERN.sub("", code)):
        yield path
        yield posixpath.join(posixpath.dirname(caller), posixpath.basename(path))
