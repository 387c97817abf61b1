"""Write manual pages into a folder: `PYTHONPATH=docs python packaging/manual_pages.py FOLDER COMMAND...`.

All pages are generated from the code, so they cannot describe a feature that does not exist. A command's page (section 8)
comes from its `--help` text. The page of crm also uses crm's command tables. corosync.conf(5) comes from the table of keys,
and standfast-messages(7) from the reports in the source.
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

import report_codes
import tables

from standfast import __version__
from standfast.config.known_keys import SECTIONS, KeyDefinition, KeySupportLevel
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import LEVELS, Session
from standfast.tools.complete import capture_help_text, import_command_module

FILES = (
    ("/etc/corosync/corosync.conf", "the configuration, the same on every node"),
    ("/etc/corosync/authkey", "the cluster's key, made by corosync-keygen(8)"),
    ("/etc/default/corosync, /etc/default/pacemaker", "variables for the daemons and for agents"),
    ("/var/lib/standfast/", "the cluster information base and the engine's state"),
    ("/run/standfast/", "sockets for the tools"),
)
ABOUT_THE_FILE = """\
/etc/corosync/corosync.conf is the same on all nodes. "standfast config check" says what is wrong in it; "corosync-cfgtool -R"
makes a running cluster follow it. Each key stands on a line of its own. A # begins a comment at the beginning of a line only.
Sections in logging also take its keys."""
SUMMARIES = {
    "crm": "the shell of the cluster: configuration, resources, nodes",
    "standfast": "keeps a failover IP, and the services behind it, on whichever host is alive",
}


def page(name: str) -> str:
    """Return the manual page of a command."""
    summary = SUMMARIES.get(name) or (import_command_module(name).__doc__ or "").partition("\n")[0].partition(": ")[2].partition(
        ". "
    )[0].strip(' ".')
    head = heading(name, 8, summary)
    sections = literal("SYNOPSIS AND OPTIONS", capture_help_text(name))
    if name == "crm":
        sections += "".join(level_section(level) for level in LEVELS)
    if name == "standfast":
        others = ".BR crm (8),\n.BR standfast\\-messages (7),\n/usr/share/doc/standfast/\n"
        return f"{head}{sections}{listed('FILES', FILES)}.SH SEE ALSO\n{others}"
    return f"{head}{sections}.SH SEE ALSO\n.BR standfast (8),\n/usr/share/doc/standfast/\n"


def messages_page() -> str:
    """Return standfast-messages(7), which lists the daemons' reports by code."""
    head = heading("standfast-messages", 7, "what the daemons report, by code")
    about = f".SH DESCRIPTION\n{plain(report_codes.INTRODUCTION)}\nAn arrow marks what to do.\n.SH REPORTS\n"
    return (
        f"{head}{about}{''.join(message(code, line) for code, line in report_codes.messages())}.SH SEE ALSO\n.BR standfast (8)\n"
    )


def message(code: str, line: report_codes.Line) -> str:
    """Return the entry for one report code: its message, then its remedy on a separate line."""
    texts = [plain(text) for text in (line.what, line.remedy and f"-> {line.remedy}") if text]
    return f".TP\n.B {plain(code)}\n({line.severity}) " + "\n.br\n".join(texts) + "\n"


def configuration_page() -> str:
    """Return corosync.conf(5), which lists every key."""
    head = heading("corosync.conf", 5, "the configuration of the cluster layer")
    sections = "".join(
        listed(f"{section} {{ }}", [(", ".join(names), meaning(key)) for names, key in found])
        for section in SECTIONS
        if (found := [(names, key) for names, key in tables.keys_of(section) if key.use is KeySupportLevel.USED])
    )
    ignored = [
        (note, ", ".join(names))
        for use in (KeySupportLevel.IDLE, KeySupportLevel.OLD)
        for note, names in tables.without_effect(use).items()
    ]
    others = ".SH SEE ALSO\n.BR standfast (8),\n/usr/share/doc/standfast/docs/configuration.md\n"
    return f"{head}.SH DESCRIPTION\n{plain(ABOUT_THE_FILE)}\n{sections}{listed('ALL OTHER KEYS', ignored)}{others}"


def meaning(key: KeyDefinition) -> str:
    """Describe a key's purpose, allowed values and default."""
    default = f"; default: {key.default}" if key.default else ""
    return f"{key.note} ({tables.values_of(key)}{default})"


def heading(name: str, section: int, summary: str) -> str:
    """Return the title and the NAME section of a page."""
    volume = {5: "File Formats", 7: "Miscellaneous", 8: "System Administration"}[section]
    title = f'.TH "{name.upper()}" {section} "" "Standfast {__version__}" "{volume}"'
    return f"{title}\n.ad l\n.nh\n.SH NAME\n{plain(name)} \\- {plain(summary)}\n"


def level_section(name: str) -> str:
    """Return the section for one level of crm. Commands that every level offers are listed only for the top level."""
    session = Session(Output(is_interactive=False))
    everywhere = session.level("").table.values()
    entries = [entry for entry in session.level(name).table.values() if not name or entry not in everywhere]
    terms = [(f"{name} {entry.usage}".strip().replace("\n", " | "), entry.summary) for entry in entries if not entry.level]
    return listed(f"COMMANDS OF {name.upper()}" if name else "COMMANDS", sorted(terms))


def literal(title: str, text: str) -> str:
    """Return a section of preformatted text."""
    return f".SH {title}\n.nf\n{plain(text.expandtabs().strip(chr(10)))}\n.fi\n"


def listed(title: str, entries: list[tuple[str, str]] | tuple[tuple[str, str], ...]) -> str:
    """Return a section that lists terms, each with its description below it."""
    return f".SH {title}\n" + "".join(f".TP\n.B {plain(term)}\n{plain(text)}\n" for term, text in entries)


def plain(text: str) -> str:
    """Escape text for roff. Backslashes, hyphens, and a dot or quote at the start of a line are special (groff_char(7))."""
    return re.sub(r"^([.'])", r"\\&\1", text.replace("\\", "\\e").replace("-", "\\-"), flags=re.MULTILINE)


def main(folder: Path, names: list[str]) -> None:
    """Write the pages of the named commands, corosync.conf(5) and standfast-messages(7)."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in names:
        (folder / f"{name}.8").write_text(page(name))
    (folder / "standfast-messages.7").write_text(messages_page())
    (folder / "corosync.conf.5").write_text(configuration_page())


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
