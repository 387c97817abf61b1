"""Write manual pages into a folder: `PYTHONPATH=docs python packaging/manual_pages.py FOLDER COMMAND...`.

Except for one line per command, all pages are generated from the code, so they cannot describe a feature that does not exist.
A command's page (section 8) comes from its `--help` text. The page of crm also uses crm's command tables. corosync.conf(5)
comes from the table of keys, and standfast-messages(7) from the reports in the source.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from pathlib import Path

import report_codes
import tables

from standfast import __version__
from standfast.config.known_keys import SECTIONS, KeyDefinition, KeySupportLevel
from standfast.shell.command_table import Command
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import LEVELS, Session
from standfast.tools.complete import capture_help_text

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
    "attrd_updater": "show and change node attributes that last until the node leaves the cluster",
    "cibadmin": "read and change the cluster's configuration as XML",
    "cibsecret": "keep sensitive parameters of resources out of the cluster's configuration",
    "corosync": "check a corosync.conf, or run the cluster's engine in the foreground",
    "corosync-blackbox": "print the links, counters and recent log of the cluster's engine",
    "corosync-cfgtool": "show the cluster's links, reload corosync.conf, or expel a node",
    "corosync-cmapctl": "print the configuration and run-time keys of the cluster's engine",
    "corosync-cpgtool": "list the cluster's process groups and their members",
    "corosync-keygen": "generate the cluster's key",
    "corosync-qdevice-tool": "show the connection to the quorum server, and its vote",
    "corosync-quorumtool": "show the cluster's quorum, votes and members",
    "crm": "the shell of the cluster: configuration, resources, nodes",
    "crm_attribute": "show and change cluster options and node attributes",
    "crm_diff": "compare two cluster configurations, or apply a patch to one",
    "crm_error": "explain an exit code of a cluster command",
    "crm_failcount": "show or clear the fail count of a resource",
    "crm_master": "show and change the promotion score of a resource",
    "crm_mon": "show the status of the cluster, once or continuously",
    "crm_node": "show the names, ids and membership of the cluster's nodes",
    "crm_report": "collect the cluster's logs and configuration into one archive",
    "crm_resource": "show, move, change and clean up the cluster's resources",
    "crm_rule": "check whether a rule of the cluster is in effect",
    "crm_shadow": "work on a draft of the cluster's configuration",
    "crm_simulate": "show what the cluster would do",
    "crm_standby": "show and change whether a node is in standby",
    "crm_ticket": "show, grant and revoke the tickets of a multi-site cluster",
    "crm_verify": "check a cluster's configuration",
    "crmadmin": "show the cluster's coordinator and nodes",
    "iso8601": "parse and print ISO 8601 dates, durations and periods",
    "pacemakerd": "show the state of the cluster's manager, or run it in the foreground",
    "standfast": "keeps a failover IP, and the services behind it, on whichever host is alive",
    "standfast-alert-mail": "send the cluster's alerts as e-mail",
    "standfast-alert-notify": "call keepalived's notify scripts when a resource starts or stops",
    "standfast-alert-patroni": "let Patroni elect a new leader as soon as the old one's host is lost",
    "standfast-alert-webhook": "post the cluster's alerts to a URL as JSON",
    "standfast-dlm-fence": "tell DLM when a failed node has been fenced",
    "standfast-exporter": "serve the cluster's metrics to Prometheus",
    "standfast-web": "serve the cluster's web page",
    "stonith_admin": "show fence devices and the fencing history, and fence nodes by hand",
}
"""What whatis(1) and apropos(1) show for each command."""


def page(name: str) -> str:
    """Return the manual page of a command."""
    head = heading(name, 8, SUMMARIES[name])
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
    by_usage = {f"{name} {entry.usage}".strip().replace("\n", " | "): entry for entry in entries if not entry.level}
    title = f"COMMANDS OF {name.upper()}" if name else "COMMANDS"
    return f".SH {title}\n" + "".join(command_entry(usage, by_usage[usage]) for usage in sorted(by_usage))


def command_entry(usage: str, command: Command) -> str:
    """Return what `crm help` says about a command: its summary, its notes and its options."""
    notes = f".IP\n{plain(command.notes)}\n" if command.notes else ""
    options = f".RS\n{described(command.options)}.RE\n" if command.options else ""
    return described([(usage, command.summary)]) + notes + options


def literal(title: str, text: str) -> str:
    """Return a section of preformatted text."""
    return f".SH {title}\n.nf\n{plain(text.expandtabs().strip(chr(10)))}\n.fi\n"


def listed(title: str, entries: Sequence[tuple[str, str]]) -> str:
    """Return a section that lists terms, each with its description below it."""
    return f".SH {title}\n{described(entries)}"


def described(entries: Sequence[tuple[str, str]]) -> str:
    return "".join(f".TP\n.B {plain(term)}\n{plain(text)}\n" for term, text in entries)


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
