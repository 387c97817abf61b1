"""Splits the text of `crm configure` statements into tokens, and provides a cursor for walking through them.

Every token carries its line and column. This module handles continuation lines, comments, POSIX shell quoting and size limits.
An `xml` statement keeps its raw text, because XML has its own quoting.

An open quote, a dangling backslash, a character that XML forbids or an oversized text raises Refused with the code
`crm.syntax` and the position SOURCE:LINE:COLUMN.
"""

from __future__ import annotations

import bisect
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import field, replace
from typing import NoReturn

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, error
from standfast.base.unknown_names import did_you_mean

INPUT_TEXT_CHARS_MAX = 8 * 1024 * 1024
TOKENS_PER_STATEMENT_MAX = 50_000
STATEMENTS_MAX = 50_000
NAME_CHARS_MAX = 255
"""The maximum length of an id. Agents use ids as file names."""

_ORDINARY_CHARS_PATTERN = re.compile(r"[^\s'\"\\]+")
"""Characters without a special meaning outside of quotes."""
_OPENING_QUOTE_PATTERN = re.compile(r"(?:[^\s'\"=]*=)?(['\"])")
"""Matches an argument that begins with a quote (`"x`), or whose value begins with a quote (`name="x`)."""
_PASTED_PROMPT_PATTERN = re.compile(r"^[ \t]*crm\([^()\n]*\)[a-z ]*# ?", re.MULTILINE)
"""Matches the crm prompt at the start of a line that was copied from a terminal."""
_TYPOGRAPHIC_VARIANTS_BY_ASCII = {
    '"': "\u201c\u201d\u201e\u201f\uff02",
    "'": "\u2018\u2019\u201a\u201b",
    "-": "\u2010\u2011\u2012\u2013\u2014\u2212",
    "=": "\uff1d",
}
"""Typographic characters that word processors substitute for quotes, dashes and equals signs."""
_ASCII_BY_TYPOGRAPHIC_VARIANT = {like: meant for meant, likes in _TYPOGRAPHIC_VARIANTS_BY_ASCII.items() for like in likes}
_TYPOGRAPHIC_QUOTE_PATTERN = re.compile(
    f"(?:^|=)([{_TYPOGRAPHIC_VARIANTS_BY_ASCII[chr(34)]}{_TYPOGRAPHIC_VARIANTS_BY_ASCII[chr(39)]}])"
)
_INVALID_XML_CHAR_PATTERN = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


@dataclass(frozen=True, slots=True)
class Token:
    """One word after unquoting; `line` and `column` (from 1) are where it starts in the source."""

    text: str
    line: int
    column: int


@dataclass(frozen=True, slots=True)
class Statement:
    """One logical line: its tokens (never empty), the comments above it, its raw text, where it starts and where it ends."""

    tokens: tuple[Token, ...]
    raw: str
    source: str
    end: tuple[int, int]
    comments: tuple[str, ...] = ()

    @property
    def where(self) -> str:
        """Return the position of the first word as `SOURCE:LINE:COLUMN`."""
        return f"{self.source}:{self.tokens[0].line}:{self.tokens[0].column}"


def _describe_typographic_character(word: str) -> str:
    """Describe the first typographic look-alike character in `word`, or return "" if there is none."""
    found = next((char for char in word if char in _ASCII_BY_TYPOGRAPHIC_VARIANT), "") if not word.isascii() else ""
    return f"{found} is U+{ord(found):04X}, not {_ASCII_BY_TYPOGRAPHIC_VARIANT[found]}" if found else ""


def raise_syntax_error(source: str, line: int, column: int, message: str, why: str = "", remedy: str = "") -> NoReturn:
    """Raise Refused for a syntax error at the given position."""
    raise Refused(error("crm.syntax", message, why, remedy, f"{source}:{line}:{column}"))


@dataclass(slots=True)
class _LogicalLine:
    """A logical line with its continuations joined. It maps each offset back to a line and column in the source."""

    text: str = ""
    offsets: list[int] = field(default_factory=list)
    places: list[tuple[int, int]] = field(default_factory=list)

    def add(self, text: str, line: int, column: int) -> None:
        self.offsets.append(len(self.text))
        self.places.append((line, column))
        self.text += text

    def position(self, offset: int) -> tuple[int, int]:
        index = max(bisect.bisect_right(self.offsets, offset) - 1, 0)
        line, column = self.places[index]
        return line, column + offset - self.offsets[index]


def split_into_statements(text: str, source: str = "input") -> tuple[Statement, ...]:
    """Split `text` into statements. Raise Refused at the first error. `source` is the file name used in messages."""
    found = []
    for item in iter_statements_or_errors(text, source):
        if isinstance(item, Refused):
            raise item
        found.append(item)
    return tuple(found)


def iter_statements_or_errors(text: str, source: str) -> Iterator[Statement | Refused]:
    """Yield each statement, or the error for a statement that cannot be tokenised.

    Raise Refused if the text is too large or contains a forbidden character.
    """
    if len(text) > INPUT_TEXT_CHARS_MAX:
        raise_syntax_error(
            source, 1, 1, f"the text is longer than {INPUT_TEXT_CHARS_MAX} characters", remedy="split it into several files"
        )
    bad = _INVALID_XML_CHAR_PATTERN.search(text)
    if bad:
        line = text.count("\n", 0, bad.start()) + 1
        column = bad.start() - (text.rfind("\n", 0, bad.start()) + 1) + 1
        what = f"the character U+{ord(bad.group()):04X} is not allowed in a configuration"
        raise_syntax_error(source, line, column, what, remedy="remove it")

    if "crm(" in text:
        # Replace pasted prompts with spaces, so that the column numbers in error messages stay correct.
        text = _PASTED_PROMPT_PATTERN.sub(lambda found: " " * len(found.group()), text)
    # Count the statements before parsing any, so that an oversized text is rejected quickly.
    if text.count("\n") >= STATEMENTS_MAX and sum(1 for line in _logical_lines(text) if line.text) > STATEMENTS_MAX:
        raise_syntax_error(source, 1, 1, f"the text has more than {STATEMENTS_MAX} statements", remedy="load it in several parts")
    comments: list[str] = []
    for logical in _logical_lines(text):
        if logical.text.startswith("#"):
            comments.append(logical.text)
        elif logical.text:
            try:
                yield _tokenize_statement(logical, source, tuple(comments))
            except Refused as refused:
                yield refused
            comments = []


def unquote_arguments(arguments: Sequence[str]) -> list[str]:
    """Remove the quotes that no shell has removed from command-line arguments, and rejoin quoted values that were split.

    Programs that run crm without a shell pass `ip="192.0.2.10"` with its quotes, or `fake='one two'` as two arguments. That
    works in crmsh, which joins its arguments and parses them again, so it must work here too.

    A quote is removed only if it opens a value, so `it's` stays unchanged. XML and arguments that contain a
    space also stay unchanged.
    """
    words: list[str] = []
    index = 0
    while index < len(arguments):
        if arguments[index].startswith("<"):
            return [*words, *arguments[index:]]
        word, taken = _unquote_argument(arguments, index)
        words.append(word)
        index += taken
    return words


def _unquote_argument(arguments: Sequence[str], start: int) -> tuple[str, int]:
    """Return the word that begins at `arguments[start]` without its quotes, and the number of arguments that it spans."""
    first = arguments[start]
    opened = _OPENING_QUOTE_PATTERN.match(first)
    if opened is None or any(map(str.isspace, first)):
        return first, 1
    for end in range(start + 1, len(arguments) + 1):
        if opened[1] not in arguments[end - 1]:
            continue
        logical = _LogicalLine()
        logical.add(" ".join(arguments[start:end]), 1, 1)
        try:
            word, length = _read_word(logical, "command line", 0)
        except Refused:  # A quote is still open, so try again with one more argument, which may close it.
            continue
        if length == len(logical.text):
            return word, end - start
    return first, 1


def statement_from_words(words: Sequence[str], source: str = "command line") -> Statement:
    """Build a statement from words that a shell has already split. Empty words, as from unset variables, are dropped.

    Columns are counted as if the words were joined by spaces.
    """
    tokens = []
    column = 1
    for word in filter(str.strip, words):
        bad = _INVALID_XML_CHAR_PATTERN.search(word)
        if bad:
            raise_syntax_error(source, 1, column, f"the character U+{ord(bad.group()):04X} is not allowed in a configuration")
        tokens.append(Token(word, 1, column))
        column += len(word) + 1
    if not tokens or len(tokens) > TOKENS_PER_STATEMENT_MAX:
        raise_syntax_error(
            source, 1, 1, "nothing was given" if not tokens else f"more than {TOKENS_PER_STATEMENT_MAX} words in one statement"
        )
    return Statement(tuple(tokens), " ".join(words), source, (1, column))


def _logical_lines(text: str) -> Iterator[_LogicalLine]:
    logical = _LogicalLine()
    for number, physical in enumerate(text.split("\n"), start=1):
        stripped = physical.strip()
        column = len(physical) - len(physical.lstrip()) + 1
        trailing = len(stripped) - len(stripped.rstrip("\\"))
        # Like crmsh, treat two backslashes at the end of a line as a continuation.
        # A template that generated the text may have doubled the backslash.
        if trailing == 2 and stripped[:-2].endswith((" ", "\t")):
            stripped, trailing = stripped[:-1], 1
        is_comment = not logical.offsets and stripped.startswith("#")
        if trailing % 2 and not is_comment:
            logical.add(stripped[:-1], number, column)
            continue
        logical.add(stripped, number, column)
        yield logical
        logical = _LogicalLine()
    if logical.offsets:  # The last line ended in a continuation backslash, so its statement has not been yielded yet.
        yield logical


def _tokenize_statement(logical_line: _LogicalLine, source: str, comments: tuple[str, ...]) -> Statement:
    first = logical_line.text.split(None, 1)[0]
    tokens = [Token(first, *logical_line.position(0))] if first.lower() == "xml" else list(_iter_tokens(logical_line, source))
    return Statement(tuple(tokens), logical_line.text, source, logical_line.position(len(logical_line.text)), comments)


def _iter_tokens(logical_line: _LogicalLine, source: str) -> Iterator[Token]:
    text = logical_line.text
    offset = 0
    count = 0
    while offset < len(text):
        if text[offset].isspace():
            offset += 1
            continue
        count += 1
        if count > TOKENS_PER_STATEMENT_MAX:
            raise_syntax_error(
                source, *logical_line.position(offset), f"more than {TOKENS_PER_STATEMENT_MAX} words in one statement"
            )
        word, following = _read_word(logical_line, source, offset)
        yield Token(word, *logical_line.position(offset))
        offset = following


def _read_word(logical_line: _LogicalLine, source: str, start: int) -> tuple[str, int]:
    """Return the unquoted word that begins at `start`, and the offset after it."""
    text = logical_line.text
    parts: list[str] = []
    offset = start
    while offset < len(text) and not text[offset].isspace():
        char = text[offset]
        if char in "'\"":
            part, offset = _read_quoted(logical_line, source, offset)
            parts.append(part)
        elif char == "\\":
            if offset + 1 == len(text):
                remedy = "write \\\\ for a backslash"
                raise_syntax_error(source, *logical_line.position(offset), "a backslash with nothing after it", remedy=remedy)
            parts.append(text[offset + 1])
            offset += 2
        else:
            plain = _ORDINARY_CHARS_PATTERN.match(text, offset)
            assert plain is not None
            typographic = None if plain.group().isascii() else _TYPOGRAPHIC_QUOTE_PATTERN.search(plain.group())
            if typographic is not None and (offset == start or typographic.start(1)):
                raise_syntax_error(
                    source,
                    *logical_line.position(offset + typographic.start(1)),
                    _describe_typographic_character(typographic[1]),
                    "it quotes nothing",
                )
            parts.append(plain.group())
            offset = plain.end()

    return "".join(parts), offset


def _read_quoted(logical_line: _LogicalLine, source: str, start: int) -> tuple[str, int]:
    """Return the text of the quote that opens at `start`, and the offset after it.

    Inside double quotes, a backslash escapes a quote or a backslash.
    """
    text = logical_line.text
    quote = text[start]
    parts: list[str] = []
    offset = start + 1
    while offset < len(text):
        char = text[offset]
        if char == quote:
            return "".join(parts), offset + 1
        if char == "\\" and quote == '"' and offset + 1 < len(text) and text[offset + 1] in '"\\':
            char = text[offset + 1]
            offset += 1
        parts.append(char)
        offset += 1
    raise_syntax_error(
        source, *logical_line.position(start), f"the quote {quote} is never closed", remedy=f"add a closing {quote}"
    )


# ---- token cursor ----------------------------------------------------------------------------------------------------


ID = re.compile(r"[A-Za-z_][\w.-]*\Z", re.ASCII)
LENIENT_ID_PATTERN = re.compile(r"[A-Za-z0-9_#$-][^=]*\Z")
RESOURCE_NAME_PATTERN = re.compile(r"[A-Za-z_#$][^=]*\Z")
DESCRIPTION_PATTERN = re.compile(r"description=(.+)\Z", re.IGNORECASE | re.DOTALL)


class TokenCursor:
    """Walks the tokens of `statement` once, left to right. Invariant: 0 <= index <= len(tokens)."""

    def __init__(self, statement: Statement) -> None:
        """Position the cursor at the statement's keyword."""
        self.statement = statement
        self.tokens = list(statement.tokens)
        self.index = 0
        self.matched: re.Match[str] | None = None

    @property
    def has_more(self) -> bool:
        return self.index < len(self.tokens)

    @property
    def remaining_word_count(self) -> int:
        return len(self.tokens) - self.index

    def peek(self) -> str | None:
        """Return the next word without consuming it, or None at the end."""
        return self.tokens[self.index].text if self.has_more else None

    def peek_is(self, *words: str) -> bool:
        """Return True if the next word is one of `words`, ignoring case."""
        word = self.peek()
        return word is not None and word.lower() in words

    def take(self, expected: str) -> str:
        """Consume and return the next word. If there is none, raise a syntax error that names what was `expected`."""
        if not self.has_more:
            self.refuse(f"{expected} expected, but the statement ends here")
        token = self.tokens[self.index]
        self.index += 1
        return token.text

    def take_rest(self) -> list[Token]:
        rest = self.tokens[self.index :]
        self.index = len(self.tokens)
        return rest

    def accept(self, pattern: re.Pattern[str]) -> bool:
        """Consume the next word if it fully matches `pattern`, and store the match in `matched`."""
        word = self.peek()
        self.matched = pattern.fullmatch(word) if word is not None else None
        if self.matched is None:
            return False
        self.index += 1
        return True

    def accept_word(self, *words: str) -> str | None:
        """Consume the next word if it is one of `words`, ignoring case. Return the matching entry of `words`, or None."""
        word = self.peek()
        found = next((wanted for wanted in words if word is not None and word.lower() == wanted.lower()), None)
        if found is not None:
            self.index += 1
        return found

    def expect(self, pattern: re.Pattern[str], expected: str) -> re.Match[str]:
        """Consume the next word and return its match with `pattern`.

        If the word does not match, raise a syntax error. `expected` describes the wanted word in that error.
        """
        if not self.accept(pattern):
            found = self.peek()
            self.refuse(f"{expected} expected" if found is None else f"{expected} expected, found {found!r}")
        assert self.matched is not None
        return self.matched

    def group(self, index: int) -> str:
        """Return regex group `index` of the word that `accept` last matched, or "" if the group did not match."""
        assert self.matched is not None
        return self.matched.group(index) or ""

    def expect_id(self, expected: str) -> str:
        """Consume and return a valid XML id: a letter or underscore, then letters, digits, dots, dashes or underscores."""
        ident = self.expect(LENIENT_ID_PATTERN, expected).group()
        if not ID.fullmatch(ident):
            self.refuse_previous_word(
                f"{ident!r} cannot be an id", "an id starts with a letter or _ and continues with letters, digits, . - _"
            )
        if len(ident) > NAME_CHARS_MAX:
            self.refuse_previous_word(f"the id {ident[:20]}... has {len(ident)} characters", f"{NAME_CHARS_MAX} are allowed")
        return ident

    def strip_prefix(self, prefix: str) -> None:
        """Strip `prefix` from the next word, unless the word consists only of the prefix."""
        word = self.peek() or ""
        if word.startswith(prefix) and word != prefix:
            token = self.tokens[self.index]
            self.tokens[self.index] = replace(token, text=word.removeprefix(prefix), column=token.column + len(prefix))

    def expect_resource(self) -> str:
        return self.expect(RESOURCE_NAME_PATTERN, "a resource").group()

    def description(self) -> str:
        """Consume an optional `description=` and return its value, or ""."""
        return self.group(1) if self.accept(DESCRIPTION_PATTERN) else ""

    def refuse(self, message: str, why: str = "", remedy: str = "", at: int | None = None) -> NoReturn:
        """Raise a syntax error located at the next word, or at word number `at`."""
        index = self.index if at is None else at
        line, column = self.statement.end
        if index < len(self.tokens):
            token = self.tokens[index]
            line, column, why = token.line, token.column, _describe_typographic_character(token.text) or why
        raise_syntax_error(self.statement.source, line, column, f"{self.tokens[0].text.lower()}: {message}", why, remedy)

    def refuse_previous_word(self, message: str, why: str = "", remedy: str = "") -> NoReturn:
        """Raise a syntax error located at the word just consumed."""
        self.refuse(message, why, remedy, self.index - 1)

    def expect_end(self, expected: Iterable[str] = ()) -> None:
        """Raise a syntax error if any word remains, and suggest the most similar word in `expected`."""
        word = self.peek()
        if word is not None:
            self.refuse(f"{word!r} is not expected here", remedy=did_you_mean(word.lower(), expected))
