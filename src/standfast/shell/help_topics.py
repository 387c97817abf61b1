"""The texts of the crm shell's `help` command.

General topics have the same names as in crmsh, such as `help RuleExpressions`. The pages for levels and commands are generated
from the command definitions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from textwrap import wrap
from typing import NamedTuple

from standfast.shell.command_table import Command, Level

HELP_WIDTH = 100
"""The column at which the notes and options of a command are wrapped."""

TOP_LEVEL_HELP_INTRO = """This is crm, the shell of Standfast. Levels and commands may be abbreviated to a unique prefix.
Changes in configure take effect only on `commit`.
"""


class HelpTopic(NamedTuple):
    """One help topic. `examples` are statements for the `configure` level, and `commands` are arguments for `crm`."""

    summary: str
    text: str
    examples: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()


HELP_TOPICS: Mapping[str, HelpTopic] = {
    "Introduction": HelpTopic(
        "levels, prompt and single commands",
        """\
Commands are grouped into levels: resource, node, configure, ... `crm LEVEL COMMAND` runs one and exits. `crm` alone, or
`crm LEVEL`, gives a prompt; `up` and `cd` change the level, `quit` exits. `crm -f FILE` reads commands from a file.""",
        commands=("resource move vip node-b", "configure show vip", "-f commands.txt"),
    ),
    "Completion": HelpTopic(
        "TAB completes commands, names and options",
        "TAB offers what is valid there: commands, resources, nodes, agents, parameters. A second TAB after NAME= explains it.",
    ),
    "Shorthand": HelpTopic(
        "short forms of levels and commands",
        """\
A unique prefix is enough: `crm res stat`. For levels, so are some of the letters in order: `crm rsc`, `crm cfg`. Commands
that stop or remove something must be typed in full.""",
        commands=("rsc status", "cfg show"),
    ),
    "Shadows": HelpTopic(
        "drafts of the whole configuration",
        "While a draft is in use, every command works on it, and the cluster notices nothing until it is committed.",
        commands=("cib new draft", "-c draft configure edit", "-c draft cib diff", "cib commit draft"),
    ),
    "Checks": HelpTopic(
        "what is checked before a commit",
        """\
`commit` refuses what cannot work: required parameters that are missing, constraints that contradict each other, and undefined
names. It warns of timeouts that are shorter than an agent advises. `verify` does it at any time; `crm -F` commits anyway.""",
        commands=("configure verify", "verify"),
    ),
    "Templates": HelpTopic(
        "ready-made configurations",
        "Scripts ask for a few values and configure the rest; `verify` shows what they would do.",
        commands=("script list", "script show virtual-ip", "script verify virtual-ip id=vip ip=192.0.2.10"),
    ),
    "Testing": HelpTopic(
        "test resources before the cluster manages them",
        "rsctest starts and stops resources by hand on the nodes, where they must not run yet. what-if touches nothing.",
        commands=("configure rsctest vip web", "what-if node node-b down"),
    ),
    "Security": HelpTopic(
        "who may do what",
        """\
root and the group haclient may do everything. With `property enable-acl=true` other users have the roles that they are given;
deny takes precedence over read and write for the same element. `help role` has the shortcuts.""",
        (
            "role web-operator write meta:web:target-role write location:web read cib",
            "acl_target anna web-operator",
            "property enable-acl=true",
        ),
    ),
    "Resourcesets": HelpTopic(
        "several resources in one constraint",
        """\
In order, colocation and location, more than two resources make sets:

  a b c        one after the other (sequential=true, require-all=true)
  ( a b c )    in any order, all of them (sequential=false)
  [ a b c ]    in any order, one of them is enough (sequential=false, require-all=false)""",
        ("order storage-first Mandatory: ( disk-a disk-b ) fs web", "order any-database Mandatory: [ db-a db-b ] web"),
    ),
    "AttributeListReferences": HelpTopic(
        "the same parameters for several resources",
        "$id names a list of parameters, and $id-ref reuses it, including later changes.",
        ("primitive one Dummy params $id=shared state=/run/one", "primitive two Dummy params $id-ref=shared"),
    ),
    "AttributeReferences": HelpTopic(
        "the same value in several resources",
        "$NAME:PARAMETER=VALUE names a single value, @NAME:PARAMETER reuses it, under another name if need be.",
        ("primitive vip IPaddr2 params $address:ip=192.0.2.10", "primitive proxy Dummy params @address:state"),
    ),
    "RuleExpressions": HelpTopic(
        "settings that apply only on some nodes, or at some times",
        """\
rule SCORE: EXPRESSION [and|or EXPRESSION]...

  ATTRIBUTE lt|gt|lte|gte|eq|ne VALUE         a node's attribute; #uname is its name
  defined ATTRIBUTE, not_defined ATTRIBUTE
  date gt DATE, date lt DATE, date in start=DATE end=DATE
  date spec hours=9-17 weekdays=1-5           also months, monthdays, years, weeks""",
        (
            "location web-near-disk web rule 100: disk eq ssd and #uname ne node-c",
            "location backup-at-night backup rule -inf: date spec hours=6-21",
            "primitive app Dummy params 2: rule #uname eq node-a state=/run/a params 1: state=/run/b",
        ),
    ),
    "Lifetime": HelpTopic(
        "how long a move, a ban or standby lasts",
        """\
An ISO 8601 duration or date: PT5M is five minutes, PT1H an hour, P3D three days. (P5M would be five months.) Standby also
accepts `reboot` and `forever`.""",
        commands=("resource move vip node-b PT1H", "node standby node-b reboot"),
    ),
}
"""The general help topics, under the names that crmsh uses.

The topics `Overview`, `Reference` and `Topics` are not listed here, because their texts are generated.
"""

_TOPIC_ALIASES = {
    "description": "Introduction",
    "interface": "Introduction",
    "features": "Topics",
    "overview": "Overview",
    "reference": "Overview",
    "topics": "Topics",
    "commandline": "CommandLine",
}


def canonical_topic_name(word: str) -> str:
    """Return the canonical name of the help topic that `word` names, ignoring case, or "" if there is none."""
    lowered = word.lower()
    return _TOPIC_ALIASES.get(lowered) or next((name for name in HELP_TOPICS if name.lower() == lowered), "")


def topic_text(name: str, commands: Sequence[tuple[str, str]]) -> str:
    """Return the text of a help topic. `commands` lists every command with its summary, for the overview."""
    if name == "CommandLine":
        from standfast.shell.preferences import USAGE

        return USAGE.rstrip()
    if name in ("Overview", "Topics"):
        lines = [f"  {topic:<24} {page.summary}" for topic, page in HELP_TOPICS.items()]
        lines = ["Topics:", "", *lines, "", "help TOPIC shows the details."]
        return "\n".join(lines if name == "Topics" else [*lines, "", "Commands:", "", *(f"  {c:<32} {s}" for c, s in commands)])
    page = HELP_TOPICS[name]
    lines = [f"{name}: {page.summary}", "", page.text]
    for title, examples in (("in configure:", page.examples), ("commands:", [f"crm {example}" for example in page.commands])):
        lines += ["", title, *(f"  {line}" for line in examples)] if examples else []
    return "\n".join(lines)


def level_help(level: Level) -> str:
    """Return the help page of a level: its sublevels, commands and keywords, each with a summary."""
    entries = sorted(level.table.values(), key=lambda entry: entry.name)
    parts = (
        ("Levels", {entry.name: entry.summary for entry in entries if entry.level}),
        ("Commands", {entry.name: entry.summary for entry in entries if not entry.level and entry.name != "define"}),
        ("Objects of the configuration", level.keywords),
    )
    width = max(len(name) for _, names in parts for name in names)
    lines = [f"Level {level.name}" if level.name else TOP_LEVEL_HELP_INTRO.rstrip()]
    for title, names in parts:
        if names:
            lines += ["", f"{title}:", "", *(f"  {name:<{width}}  {summary}" for name, summary in names.items())]
    word = "KEYWORD" if level.keywords else "COMMAND"
    more = [] if level.name else ["help Topics lists further topics."]
    return "\n".join([*lines, "", f"help {word} shows its usage.", *more])


def help_page_for_words(level: Level, get_level: Callable[[str], Level], words: Sequence[str]) -> str:
    """Return the help page for the words after `help`, looked up from the shell level `level`.

    The words name a command, a level and its command, or a configuration keyword and its option.
    """
    for index, word in enumerate(words):
        page = level.keyword_help_page(word, words[index + 1 :])
        if page:
            return page
        entry, _ = level.find(word)
        if not entry.level:
            return command_help(entry)
        level = get_level(entry.level)
    return level_help(level)


def levels_with_command(word: str, level_names: Iterable[str], get_level: Callable[[str], Level]) -> list[str]:
    """Return the names of the non-root levels that have a command or keyword called `word`."""
    levels = [(name, get_level(name)) for name in level_names if name]
    return [
        name
        for name, level in levels
        if word in level.keywords or any(word in entry.names and entry.method for entry in level.table.values())
    ]


def all_command_summaries(level_names: Iterable[str], get_level: Callable[[str], Level]) -> list[tuple[str, str]]:
    """Return ("LEVEL COMMAND", summary) for every command, except the built-in ones that all levels share."""
    entries = [(name, entry) for name in level_names for entry in get_level(name).table.values()]
    return [(f"{name} {entry.name}".strip(), entry.summary) for name, entry in entries if entry.method and entry.name != "define"]


def help_pages_from_other_levels(word: str, level_names: Iterable[str], get_level: Callable[[str], Level]) -> str:
    """Return the help for the command or keyword `word` from each of the given shell levels that has it.

    Each page gets a heading with its level's name. Return "" if no level has `word`.
    """
    found = []
    for name in level_names:
        level = get_level(name)
        entry = next((entry for entry in level.table.values() if word in entry.names and entry.method), None)
        page = level.keyword_help_page(word) or (command_help(entry) if entry is not None else "")
        if page:
            found.append(f"{name} {word}\n\n{page}" if name else page)
    return "\n\n".join(found)


def command_help(entry: Command) -> str:
    lines = [entry.summary, "", "usage: " + entry.usage.replace("\n", "\n       ")]
    if entry.aliases:
        lines.append(f"also:  {', '.join(entry.aliases)}")
    if entry.notes:
        lines += ["", *wrap(entry.notes, HELP_WIDTH, break_on_hyphens=False)]
    if entry.options:
        width = max(len(name) for name, _ in entry.options)
        lines.append("")
        for name, meaning in entry.options:
            label = f"  {name:<{width}}  "
            lines += wrap(meaning, HELP_WIDTH, initial_indent=label, subsequent_indent=" " * len(label), break_on_hyphens=False)
    return "\n".join(lines)
