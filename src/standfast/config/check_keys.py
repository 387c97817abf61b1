"""Checks each key of a corosync.conf against the table in known_keys.py, and collects errors and notices.

Checks that involve several keys are in parse_corosync_conf.py and nodelist.py.
"""

from __future__ import annotations

from standfast.base.report import Report, Severity, error, notice, warning
from standfast.base.text_input import UNREADABLE, unreadable_text_error
from standfast.base.unknown_names import nearest_word
from standfast.config.cluster_config import PARSE_ERRORS_MAX, KeyValueLine, Place, Section
from standfast.config.known_keys import OLD_SECTIONS, OLD_TOP_KEYS, SECTIONS, KeyDefinition, KeySupportLevel, Value

SPELLING_SUGGESTIONS_MAX = 20
SPELL_CHECKED_WORD_LENGTH_MAX = 64
"""An unknown word longer than this gets no "did you mean" suggestion, because the search for a similar word is slow.

For the same reason, SPELLING_SUGGESTIONS_MAX limits the number of suggestions per file.
"""

TRAILING_COMMENT_EXPLANATION = "# starts a comment only at the beginning of a line"
TRAILING_COMMENT_REMEDY = "put the comment on a line of its own"


def has_trailing_comment(value: str) -> bool:
    """Return True if a value appears to end in a trailing comment, which corosync.conf does not support."""
    return " #" in value or "\t#" in value


class CheckedCorosyncConf:
    """A corosync.conf whose known keys have been checked and converted to typed values.

    The file is invalid if `errors` is not empty. `notices` holds warnings and remarks, which do not make it invalid.

    `values` maps a key's dotted path to a (line, value) pair for each occurrence, in file order. The last occurrence wins.
    """

    def __init__(self, file: str, tree: Section, grammar_reports: list[Report]) -> None:
        self.tree = tree
        self.errors = [report for report in grammar_reports if report.severity is Severity.ERROR]
        self.notices = [report for report in grammar_reports if report.severity is not Severity.ERROR]
        self.unknown: list[tuple[str, str]] = []
        self.values: dict[str, list[tuple[KeyValueLine, Value]]] = {}
        self._file = file
        self._has_broken_lines = bool(self.errors)
        self._without_effect: set[str] = set()
        self._guesses = 0
        self._check_section(tree, "")

    def text_values(self, path: str) -> tuple[str, ...]:
        return tuple(str(value) for _, value in self.values.get(path, ()))

    def text(self, path: str, default: str = "") -> str:
        return str(self.values[path][-1][1]) if path in self.values else default

    def number(self, path: str, default: int) -> int:
        return int(self.values[path][-1][1]) if path in self.values else default

    def number_value_or_none(self, path: str) -> int | None:
        return self.number(path, 0) if path in self.values else None

    def boolean_value(self, path: str, *, default: bool = False) -> bool:
        return bool(self.number(path, default))

    def add_error(self, code: str, what: str, why: str, remedy: str, position: Place) -> None:
        if len(self.errors) < PARSE_ERRORS_MAX:
            self.errors.append(error(f"config.{code}", what, why, remedy, self._format_source_position(position)))

    def add_missing_key_error(self, code: str, what: str, why: str, remedy: str, position: Place) -> None:
        """Report a missing key, unless the file has syntax errors: the key may be on one of the invalid lines."""
        if not self._has_broken_lines:
            self.add_error(code, what, why, remedy, position)

    def add_notice(self, code: str, what: str, position: Place, why: str = "", remedy: str = "") -> None:
        self.notices.append(notice(f"config.{code}", what, why, remedy, self._format_source_position(position)))

    def warn(self, code: str, what: str, position: Place, remedy: str) -> None:
        if len(self.notices) < 20 * PARSE_ERRORS_MAX:
            self.notices.append(warning(f"config.{code}", what, "", remedy, self._format_source_position(position)))

    def _format_source_position(self, position: Place) -> str:
        return f"{self._file}:{position[0]}:{position[1]}"

    def _check_section(self, section: Section, path: str) -> None:
        for item in section.items:
            inner = f"{path}.{item.name if isinstance(item, Section) else item.key}".lstrip(".")
            if isinstance(item, KeyValueLine):
                self._check_key(item, path, inner)
            elif not path and item.name in OLD_SECTIONS:
                self._report_key_without_effect(inner, f"{item.name} {{ }} {OLD_SECTIONS[item.name]}", item.source_position)
            elif inner in SECTIONS:
                self._check_section(item, inner)
            else:
                names = [name.rpartition(".")[2] for name in SECTIONS if name.rpartition(".")[0] == path]
                what = f"unknown section {item.name} {{ }}" + (f" in {path}" if path else "")
                self.warn("unknown-section", what, item.source_position, self._suggest_spelling(item.name, names))
                self._record_keys_of_unknown_section(item, inner)

    def _record_keys_of_unknown_section(self, section: Section, path: str) -> None:
        """Add all keys of an unknown section to `self.unknown`.

        The keys get no warnings of their own, because the section already has one.
        """
        for item in section.items:
            if isinstance(item, KeyValueLine):
                self.unknown.append((f"{path}.{item.key}", item.value))
            else:
                self._record_keys_of_unknown_section(item, f"{path}.{item.name}")

    def _check_key(self, item: KeyValueLine, path: str, key_path: str) -> None:
        table = SECTIONS.get(path, {})
        if not path and item.key in OLD_TOP_KEYS:
            self._report_key_without_effect(key_path, f"{item.key}: {OLD_TOP_KEYS[item.key]}", item.source_position)
        elif item.key in table or (path == "quorum.device.heuristics" and item.key.startswith("exec_")):
            self._check_value(item, key_path, table.get(item.key) or KeyDefinition())
        elif path in {"uidgid", "totem.interface.member"}:
            self.add_error(
                "unknown-key",
                f"{item.key} is not allowed in {path} {{ }}",
                f"only {' and '.join(table)}",
                "",
                item.source_position,
            )
        else:
            self.unknown.append((key_path, item.value))
            remedy = (
                self._suggest_spelling(item.key, list(table)) if path else "a key must be inside a section, for example totem { }"
            )
            self.warn("unknown-key", f"unknown key {key_path}: kept, but ignored", item.source_position, remedy)

    def _check_value(self, item: KeyValueLine, key_path: str, key: KeyDefinition) -> None:
        if UNREADABLE in item.value and key.use is KeySupportLevel.USED:
            fault = unreadable_text_error("")
            self.add_error("encoding", fault.what, "", fault.remedy, item.value_source_position)
            return
        try:
            value = key.read(item.value)
        except ValueError as bad:
            what = f"{key_path} cannot be {item.value[:60]!r}"
            if has_trailing_comment(item.value):
                self.add_error("comment", what, TRAILING_COMMENT_EXPLANATION, TRAILING_COMMENT_REMEDY, item.value_source_position)
            else:
                self.add_error(
                    "value", what, str(bad), f"default: {key.default}" if key.default else "", item.value_source_position
                )
            return
        # Warn if a string value seems to end in a comment, because the comment becomes part of the value.
        # Addresses are skipped here, because a comment after an address is reported as an error elsewhere.
        if key.cmap == "str" and has_trailing_comment(item.value) and not item.key.endswith("_addr"):
            what = f"{key_path} is {item.value[:60]!r}, all of it"
            self.warn("comment", what, item.value_source_position, f"{TRAILING_COMMENT_EXPLANATION}: {TRAILING_COMMENT_REMEDY}")
        self.values.setdefault(key_path, []).append((item, value))
        if key.use is not KeySupportLevel.USED:
            self._report_key_without_effect(key_path, f"{key_path} {key.note}", item.source_position)

    def _report_key_without_effect(self, path: str, what: str, position: Place) -> None:
        if path not in self._without_effect:
            self._without_effect.add(path)
            self.add_notice("no-effect", what, position)

    def _suggest_spelling(self, word: str, known: list[str]) -> str:
        """Return a "did you mean" suggestion, or "" if no known word is similar or the file's quota of suggestions is used up."""
        self._guesses += 1
        if self._guesses > SPELLING_SUGGESTIONS_MAX or len(word) > SPELL_CHECKED_WORD_LENGTH_MAX:
            return ""
        near = nearest_word(word, known, likeness=0.7)
        return f"did you mean {near}?" if near else ""
