"""Reads the syntax of keepalived.conf(5): includes, variables, lines for single hosts, words and braces."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from standfast.agents.notify.parameters import SCRIPT_NAMES
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.base.text_input import UNREADABLE, UNREADABLE_TEXT_CODE, unreadable_text_error
from standfast.crm_language.keepalived.commands import split_words
from standfast.crm_language.keepalived.repetitions import REPETITION_PATTERN, variables_of_rounds

KEEPALIVED_FOLDER = "/etc/keepalived"
NESTING_DEPTH_MAX = 16
EXPANDED_LINES_MAX = 100_000
"""The maximum number of lines in a keepalived.conf, counted after its includes and variables are expanded.

Without a limit, variables that refer to other variables could multiply the lines until memory runs out.
"""
LINE_CHARS_MAX = 64 * 1024
"""The longest line, before and after its variables are expanded. keepalived itself cuts lines at 1,024 characters."""
EXPANDED_CHARS_MAX = 4 * 1024 * 1024
"""The most characters that all input files may have in total, counting the expansions of their variables."""
_BEFORE_COMMENT_PATTERN = re.compile(r'(?:[^#!"\\]+|\\.?|"(?:[^"\\]+|\\.?)*+"?)*+')
"""Matches a line up to its comment, which may begin within a word. Only double quotes and a backslash protect # and !."""
_TOKEN_PATTERN = re.compile(
    r"""\s*(?:(?P<brace>[{}])|"(?P<double>[^"]*)"|'(?P<single>[^']*)'|(?P<plain>(?:[^\s{}$]+|\$\{\w+\}|\$)+))"""
)
_COMMAND_TOKEN_PATTERN = re.compile(r"""\s*((?:\\.|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\$\{\w+\}|[^\s{}])+)""")
"""Matches the command after a keyword such as `script` or `notify`.

Commands need their own pattern, because keepalived allows escapes and inner quotes nowhere else.
"""
COMMAND_KEYWORDS = frozenset(("script", *SCRIPT_NAMES))
COMMENTED_NOTIFY_CODE = "keepalived.commented"
"""The code of the notice for a notify line that is commented out, as the migration asks for one of its steps."""
_COMMENTED_NOTIFY_PATTERN = re.compile(rf"\s*[#!]+\s*(?:@\S+\s+)?({'|'.join(SCRIPT_NAMES)})\s+[\"'/$]")
_INCLUDE_LINE_PATTERN = re.compile(r"\s*include[rmwba]?\s+(\S+)")
_HOST_CONDITION_PATTERN = re.compile(r"\s*@(\^?)(\S+)(.*)")
_VARIABLE_DEFINITION_PATTERN = re.compile(r"\s*\$([A-Za-z_]\w*)=(.*)", re.DOTALL)
_VARIABLE_REFERENCE_PATTERN = re.compile(r"\$\{(\w+)\}|\$(\w+)(?=\s|$)")
_UNKNOWABLE_VARIABLE_PATTERN = re.compile(r"\$\{(_RANDOM|_ENV)\b[^}]*\}")

IncludeReader = Callable[[str, str], Iterable[tuple[str, str]]]
"""The type of the callback that reads the files named by an `include` line.

It takes the line's glob pattern and the path of the including file. It returns (path, text) for each file to read. If
it returns nothing, the files count as missing, so it returns an empty text for a pattern that rightly matches nothing.
"""


@dataclass(frozen=True, slots=True)
class Statement:
    """One statement of keepalived.conf: its words, and the `{ ... }` block that follows them, if any.

    `where` is FILE:LINE. `text` holds the words as they were written, with their quotes.
    """

    where: str
    words: tuple[str, ...]
    text: str
    block: tuple[Statement, ...] | None = None

    @property
    def keyword(self) -> str:
        return self.words[0]

    @property
    def value(self) -> str:
        """Return the word after the keyword, or "" if there is none."""
        return "".join(self.words[1:2])

    def children_named(self, *keywords: str) -> list[Statement]:
        return [inner for inner in self.block or () if inner.keyword in keywords]

    def last(self, keyword: str) -> Statement | None:
        """Return the last statement in the block with this keyword, which is the one that counts."""
        return next(reversed(self.children_named(keyword)), None)

    def value_of(self, keyword: str) -> str:
        found = self.last(keyword)
        return "" if found is None else found.value

    def entries(self, *keywords: str) -> list[Statement]:
        """Return the statements inside all blocks with one of these keywords."""
        return [entry for inner in self.children_named(*keywords) for entry in inner.block or ()]


def parse(text: str, path: str, host: str, include: IncludeReader, reports: list[Report]) -> Statement:
    """Return a statement whose block is the whole file. Raise Refused for invalid syntax.

    A line with the prefix `@NAME` applies only to the host of that name, so `host` decides which such lines count.
    """
    preprocessor = _Preprocessor(host, path, include, reports)
    lines = list(preprocessor.expand_file(text, path))  # Input past a limit is refused before the slower parsing begins.
    statements = _parse_statements(lines)
    preprocessor.report_unmatched_host()
    return Statement(path, ("",), "", statements)


def refuse_unreadable_values(output: str, reports: list[Report]) -> None:
    """Raise Refused if a value that is not UTF-8 has reached `output`. Such a value is harmless on a line that is left out."""
    lines = dict.fromkeys(report.where for report in reports if report.code == UNREADABLE_TEXT_CODE)
    if lines and UNREADABLE in output:
        raise Refused(*map(unreadable_text_error, lines))


class _Preprocessor:
    """keepalived's preprocessor: expands includes and variables, and drops the lines meant for other hosts."""

    def __init__(self, host: str, main_path: str, include: IncludeReader, reports: list[Report]) -> None:
        self._host = host.partition(".")[0]
        self._include = include
        self._reports = reports
        self._names: dict[str, str] = {"_INSTANCE": self._host, "_HASH": "\\#", "_BANG": "\\!"}
        self._main_folder = posixpath.dirname(main_path)
        self._count = 0
        self._chars = 0
        self._conditions: dict[str, str] = {}
        """For each host name used as an `@NAME` line prefix ("only on this host"), the position of the first such line."""

    def report_unmatched_host(self) -> None:
        if self._conditions and self._host not in self._conditions:
            host, where = next(iter(self._conditions.items()))
            what = f"there are lines for @{host}, but none for @{self._host}"
            self._reports.append(warning("keepalived.host", what, "", "if one is meant for it, name it: HOST=FILE", where))

    def expand_file(self, text: str, path: str, depth: int = 0) -> Iterator[tuple[str, str]]:
        """Yield (position, text) for each line of a keepalived.conf, after expanding its includes and variables."""
        if depth > NESTING_DEPTH_MAX:
            why = f"the includes are nested deeper than the limit of {NESTING_DEPTH_MAX}"
            raise Refused(error("keepalived.include", f"{path} includes itself", why, "", path))
        written = text.splitlines()
        self._count_against_limits(len(written), len(text), path)
        folder = self._folder_on_host(path)
        lines = enumerate(written, start=1)
        for number, line in lines:
            where = f"{path}:{number}"
            _refuse_overlong_line(len(line), where)
            if commented := _COMMENTED_NOTIFY_PATTERN.match(line):
                what = f"a line for {commented[1]} is commented out, and so is left out"
                self._reports.append(notice(COMMENTED_NOTIFY_CODE, what, where=where))
            self._names["_PWD"] = folder  # An included file may have changed it.
            line = _without_comment(line)  # noqa: PLW2901
            if UNREADABLE in line:
                self._reports.append(unreadable_text_error(where)._replace(severity=Severity.NOTICE))
            while "$" in line and "=" in line and line.endswith("\\"):  # a multi-line variable definition
                line = line[:-1].rstrip() + "\n" + _without_comment(next(lines, (0, ""))[1])  # noqa: PLW2901
                _refuse_overlong_line(len(line), where)
            for expanded in self._expand_line(line, where):
                if included := _INCLUDE_LINE_PATTERN.match(expanded):
                    yield from self._expand_include(included[1].strip('"'), path, where, depth)
                else:
                    yield where, expanded

    def _folder_on_host(self, path: str) -> str:
        """Return the folder in which keepalived finds the file. The import often reads a copy, which lies elsewhere."""
        folder, main = posixpath.dirname(path), self._main_folder
        is_original = posixpath.isabs(main) and posixpath.basename(main) == posixpath.basename(KEEPALIVED_FOLDER)
        if is_original or not f"{folder}/".startswith(f"{main}/" if main else ""):
            return folder
        return posixpath.normpath(posixpath.join(KEEPALIVED_FOLDER, folder.removeprefix(main).lstrip("/") if main else folder))

    def _expand_include(self, pattern: str, path: str, where: str, depth: int) -> Iterator[tuple[str, str]]:
        is_missing = True
        for found, content in self._include(pattern, path):
            is_missing = False
            yield from self.expand_file(content, found, depth + 1)
        if is_missing:
            what = f"include {pattern}: there is no such file here"
            self._reports.append(error("keepalived.include", what, "", "copy the file to this host, or delete the line", where))

    def _expand_line(self, line: str, where: str, depth: int = 0) -> Iterator[str]:
        if depth > NESTING_DEPTH_MAX:
            what = f"the variables are nested deeper than the limit of {NESTING_DEPTH_MAX}"
            raise Refused(error("keepalived.names", what, "", _RECURSIVE_VARIABLE_HINT, where))
        condition = _HOST_CONDITION_PATTERN.match(line)
        if condition is not None:
            self._conditions.setdefault(condition[2], where)
            if (condition[2] == self._host) is not bool(condition[1]):
                yield from self._expand_line(condition[3], where, depth + 1)
            return
        if repetition := REPETITION_PATTERN.match(line):
            yield from self._expand_repetition(repetition, where, depth)
            return
        if "$" not in line:
            yield line
            return
        definition = _VARIABLE_DEFINITION_PATTERN.match(line)
        if definition is not None:
            self._names[definition[1]] = definition[2].strip()
            return
        meant = self._substitute(line, where)
        if meant == line:
            yield line
            return
        for part in meant.split("\n"):
            self._count_against_limits(1, len(part), where)
            yield from self._expand_line(part, where, depth + 1)

    def _substitute(self, text: str, where: str) -> str:
        """Return the text with each variable replaced once. An undefined variable stays as it is."""
        if unknowable := _UNKNOWABLE_VARIABLE_PATTERN.search(text):
            what = f"the import cannot know the value of {unknowable[0]}"
            raise Refused(error("keepalived.names", what, "", "write the value in its place", where))
        references = [(found[1] or found[2], found[0]) for found in _VARIABLE_REFERENCE_PATTERN.finditer(text)]
        _refuse_overlong_line(len(text) + sum(len(self._names.get(name, old)) - len(old) for name, old in references), where)
        if any(name == "_PWD" for name, _ in references):
            self._reports.append(notice("keepalived.names", f"${{_PWD}} is taken to be {self._names['_PWD']}", where=where))
        return _VARIABLE_REFERENCE_PATTERN.sub(lambda found: self._names.get(found[1] or found[2], found[0]), text)

    def _expand_repetition(self, repetition: re.Match[str], where: str, depth: int) -> Iterator[str]:
        try:
            rounds = variables_of_rounds(repetition["kind"], self._substitute(repetition["arguments"], where))
        except ValueError as bad:
            raise Refused(error("keepalived.syntax", f"this ~{repetition['kind']} is invalid", str(bad), "", where)) from bad
        rounds = list(islice(rounds, EXPANDED_LINES_MAX + 1))
        self._count_against_limits(len(rounds), len(rounds) * len(repetition["rest"]), where)
        for variables in rounds:
            self._names |= variables
            yield from self._expand_line(repetition["rest"], where, depth + 1)

    def _count_against_limits(self, lines: int, chars: int, position: str) -> None:
        """Count `lines` more lines and `chars` more characters of input. Raise Refused if a total exceeds its limit."""
        self._count += lines
        self._chars += chars
        if self._count > EXPANDED_LINES_MAX or self._chars > EXPANDED_CHARS_MAX:
            what = (
                f"the files and their variables exceed the limit of {EXPANDED_LINES_MAX} lines or {EXPANDED_CHARS_MAX} characters"
            )
            raise Refused(error("keepalived.names", what, "", _RECURSIVE_VARIABLE_HINT, position))


_RECURSIVE_VARIABLE_HINT = "look for a variable that names itself"


def _without_comment(line: str) -> str:
    found = _BEFORE_COMMENT_PATTERN.match(line)
    assert found is not None
    return found[0].rstrip()


def _refuse_overlong_line(chars: int, position: str) -> None:
    if chars > LINE_CHARS_MAX:
        what = f"with its variables, the line is longer than the limit of {LINE_CHARS_MAX} characters"
        raise Refused(error("keepalived.names", what, "", _RECURSIVE_VARIABLE_HINT, position))


def _parse_statements(lines: Iterable[tuple[str, str]]) -> tuple[Statement, ...]:
    """Parse preprocessed lines into nested statements. A brace may stand on a line of its own."""
    blocks: list[list[Statement]] = [[]]
    heads: list[Statement] = []
    for where, line in lines:
        for statement, brace in _split_at_braces(line, where):
            if statement is not None:
                blocks[-1].append(statement)
            if brace == "{":
                has_head = bool(blocks[-1]) and blocks[-1][-1].block is None
                heads.append(blocks[-1].pop() if has_head else Statement(where, ("{",), "{"))
                blocks.append([])
                if len(blocks) > NESTING_DEPTH_MAX:
                    why = f"the limit is {NESTING_DEPTH_MAX} levels"
                    raise Refused(error("keepalived.syntax", "the braces are too deep", why, "", where))
            elif brace == "}":
                if not heads:
                    raise Refused(error("keepalived.syntax", "this brace closes nothing", "", "", where))
                head, block = heads.pop(), tuple(blocks.pop())
                blocks[-1].append(Statement(head.where, head.words, head.text, block))
    if heads:
        what = f"the brace of {heads[-1].text} is never closed"
        raise Refused(error("keepalived.syntax", what, "", "add the missing }", heads[-1].where))
    return tuple(blocks[0])


def _split_at_braces(line: str, where: str) -> Iterator[tuple[Statement | None, str]]:
    """Yield each statement of a line with the brace that follows it, or with "" at the end of the line."""
    words: list[str] = []
    start = at = 0
    while match := _TOKEN_PATTERN.match(line, at):
        if match["brace"]:
            yield Statement(where, tuple(words), line[start:at].strip()) if words else None, match["brace"]
            words = []
            start = at = match.end()
            continue
        at = match.end()
        word = next(part for part in (match["double"], match["single"], match["plain"]) if part is not None)
        words.append(word.replace("\\#", "#").replace("\\!", "!"))
        if len(words) == 1 and words[0] in COMMAND_KEYWORDS and (command := _COMMAND_TOKEN_PATTERN.match(line, at)):
            at = command.end()
            words += split_words(command[1])
    if words:
        yield Statement(where, tuple(words), line[start:at].strip()), ""
