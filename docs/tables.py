"""Generate tables for the documentation from the code. `python docs/tables.py` writes them into their pages.

A page marks a table's place with `<!-- table: NAME -->` and `<!-- /table -->`. tests/unit/test_docs.py fails if a table is out
of date.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from pathlib import Path

from standfast.config.known_keys import LOG_TARGET, OLD_SECTIONS, OLD_TOP_KEYS, SECTIONS, KeyDefinition, KeySupportLevel

DOCS = Path(__file__).resolve().parent
PLACE = re.compile(r"(<!-- table: (\S+) -->\n).*?(<!-- /table -->)", re.S)

OPTIONS_LEFT_OUT: tuple[tuple[str, tuple[str, ...], str], ...] = (
    (
        "stonith_admin",
        ("--register", "--deregister", "--register-level", "--deregister-level", "--index"),
        "refused: define devices and levels in the configuration",
    ),
    ("stonith_admin", ("--html-cgi", "--html-title", "--html-stylesheet"), "unknown: the output is text or XML"),
    ("crm_report", ("--cts", "--cts-log", "-T"), "unknown: they are for tests of Pacemaker"),
    ("crm_resource", ("--list-cts", "-c"), "unknown: they are for tests of Pacemaker"),
    ("crm_report", ("--user", "--rsh"), "no effect: other nodes are reached over SSH"),
    ("crm_report", ("--cluster", "--corosync", "--max-depth", "--sos-mode"), "no effect: the locations of the logs are known"),
    ("pacemakerd", ("--pid-file",), "no effect: the manager writes no pid file"),
    ("corosync-cmapctl", ("-d", "-D", "-p", "-C", "-t", "-T"), "refused: keys are changed in corosync.conf"),
)
"""Options of the original tools that Standfast ignores or refuses, as (tool, options, behaviour and reason).

Options that are accepted but ignored also say so in `--help`.
"""


def _cell(text: str) -> str:
    return text.replace("|", "\\|").replace("<", "&lt;").strip()


def values_of(key: KeyDefinition) -> str:
    """Describe the values that a key accepts."""
    if key.on_off:
        return "yes, no"
    if key.choices:
        return ", ".join(key.choices)
    if key.cmap == "str":
        return "text"
    return f"{key.low} to {key.high}" if key.low < key.high else str(key.low)


def keys_of(section: str) -> Iterator[tuple[list[str], KeyDefinition]]:
    """Yield the keys of a section, grouping the names that have the same definition.

    Subsections of `logging` omit the keys that they share with `logging` itself.
    """
    alike: dict[KeyDefinition, list[str]] = {}
    for name, key in SECTIONS[section].items():
        if not (section.startswith("logging.") and name in LOG_TARGET):
            alike.setdefault(key, []).append(name)
    for key, names in alike.items():
        yield names, key


def without_effect(use: KeySupportLevel) -> dict[str, list[str]]:
    """Return the names of the keys and sections with the support level `use`, grouped by their note."""
    found: dict[str, list[str]] = {}
    for section in SECTIONS:
        for names, key in keys_of(section):
            if key.use is use:
                found.setdefault(key.note, []).extend(f"{section}.{name}" for name in names)
    if use is KeySupportLevel.OLD:
        for name, note in (*OLD_TOP_KEYS.items(), *((f"{name} {{ }}", note) for name, note in OLD_SECTIONS.items())):
            found.setdefault(note, []).append(name)
    return found


def options_table() -> Iterator[str]:
    """Yield the table of the original tools' options that Standfast ignores or refuses."""
    yield "| tool | options | |"
    yield "|---|---|---|"
    for tool, options, why in sorted(OPTIONS_LEFT_OUT):
        yield f"| `{tool}` | {', '.join(f'`{name}`' for name in options)} | {_cell(why)} |"


TABLES: dict[str, Callable[[], Iterator[str]]] = {
    "options-idle": options_table,
}


def filled(page: str) -> str:
    """Return the text of a page with its tables regenerated."""

    def fill(place: re.Match[str]) -> str:
        return place[1] + "\n".join(TABLES[place[2]]()) + "\n" + place[3]

    return PLACE.sub(fill, page)


if __name__ == "__main__":
    for page in sorted(DOCS.rglob("*.md")):
        page.write_text(filled(page.read_text()))
