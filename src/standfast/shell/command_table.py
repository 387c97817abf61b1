"""The table of levels and commands, command lookup by name, and argument parsing that many commands share.

A unique prefix of a command is accepted with a notice. Commands that stop or remove something must be typed in full.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, Report, Severity, error

if TYPE_CHECKING:
    from standfast.crm_language.lexer import Statement
    from standfast.shell.command_context import CommandContext
    from standfast.shell.running_cluster import RunningCluster
    from standfast.shell.shell_output import Output


_MULTI_SITE_TICKET_HINT = (
    "crm site ticket grant|revoke TICKET on each site; Debian's booth arbitrates between sites automatically (docs/networks.md)"
)
_HISTORY_SINCE_HINT = "crm history events --since TIME; the other commands of crm history take --since, too"
_CRMSH_TEST_OPTION_HINT = "only the tests of crmsh use it"

UNSUPPORTED_COMMANDS: Mapping[str, Mapping[str, str]] = {
    "configure": {
        "-keywords": "crm configure help lists the keywords",
        "-objects": "crm configure show",
        "-regtest": _CRMSH_TEST_OPTION_HINT,
        "-test": _CRMSH_TEST_OPTION_HINT,
    },
    "cluster": {
        "crash-test": "standfast rehearse CONF CIB plays every fault on a copy; standfast demo on two hosts of this machine",
        "geo-init": _MULTI_SITE_TICKET_HINT,
        "geo-init-arbitrator": _MULTI_SITE_TICKET_HINT,
        "geo-join": _MULTI_SITE_TICKET_HINT,
    },
    "history": {
        "-dump": "crm history events -o json",
        "detail": "crm history show NR shows one failover in detail",
        "exclude": "crm history log | grep -v PATTERN",
        "graph": "crm history transition save PE, then crm configure graph",
        "session": _HISTORY_SINCE_HINT,
        "setnodes": "crm history node NODE, crm history log NODE",
        "source": "crm history reads the nodes' event history; crm history transition FILE reads a saved scheduler input",
        "wdiff": "crm history diff PE PE",
    },
    "script": {
        "-actions": "crm script json verify",
        "-convert": "only Hawk reads its wizards: crm script list shows the available scripts",
        "-print": "crm script json show",
    },
}
"""For each shell level, the commands of crmsh 4 and 5 that this shell lacks, each with a hint about what to use instead.

A word that matches an implemented command is not looked up here.
"""


CRMSH_ABBREVIATIONS: dict[str, dict[str, str]] = {
    "": {"o": "options", "op": "options"},
    "cluster": {"i": "init", "in": "init", "u": "up"},
    "corosync": {"c": "cd"},
    "node": {"a": "attribute", "stat": "status-attr", "statu": "status-attr"},
    "options": {"h": "help"},
}
"""For each shell level, the abbreviations that crmsh accepts, but that this shell's further commands would make ambiguous."""


OUTPUT_FORMATS = ("json", "text", "xml")
ALL_NODES_OPTION = {"--all": "every node, except a witness"}


@dataclass(frozen=True, slots=True)
class CommandCall:
    """One invocation of a command: its name, its arguments, and the parsed statement with source positions, if available."""

    name: str
    words: tuple[str, ...]
    statement: Statement | None = None


class Arity(NamedTuple):
    """The minimum and maximum number of arguments of a command. `what` describes them for errors, as in "Expected a node"."""

    least: int = 0
    most: int = sys.maxsize
    what: str = ""


def exactly_one(argument_description: str = "") -> Arity:
    return Arity(1, 1, argument_description)


def one_or_more(argument_description: str = "") -> Arity:
    return Arity(1, what=argument_description)


_ANY_ARITY = Arity()


@dataclass(frozen=True, slots=True)
class Command:
    """The description of one shell command: its name, help texts, completion and implementation.

    `completes` names the kind of tab completion for each argument (see completion.py); the last kind repeats. `level` names
    the shell level that the command enters, if any. `method` names the Level method that implements the command.
    `help` prints `notes` below the usage, and then `options`, which pairs each option with its meaning.
    """

    name: str
    usage: str
    summary: str
    aliases: tuple[str, ...] = ()
    completes: tuple[str, ...] = ()
    level: str = ""
    is_destructive: bool = False
    method: str = ""
    takes: Arity = _ANY_ARITY
    notes: str = ""
    options: tuple[tuple[str, str], ...] = ()

    @property
    def names(self) -> tuple[str, ...]:
        return (self.name, *self.aliases)


Method = Callable[[Any, CommandCall], bool]


def command(
    usage: str,
    summary: str,
    *aliases: str,
    name: str = "",
    completes: Sequence[str] = (),
    destructive: bool = False,
    takes: Arity = _ANY_ARITY,
    notes: str = "",
    options: Mapping[str, str] | None = None,
) -> Callable[[Method], Method]:
    """Return a decorator that registers a Level method as a command.

    Unless `name` is given, the command name is the method name without `do_`, with hyphens for underscores.
    """

    def mark(method: Method) -> Method:
        own = name or method.__name__.removeprefix("do_").replace("_", "-")
        meanings = tuple((options or {}).items())
        entry = Command(own, usage, summary, aliases, tuple(completes), "", destructive, method.__name__, takes, notes, meanings)
        method.command = entry  # type: ignore[attr-defined]
        return method

    return mark


class Level:
    """A level of the shell, such as `configure` or `resource`: a set of commands and the session that they act on."""

    name: ClassVar[str] = ""
    levels: ClassVar[tuple[tuple[str, str], ...]] = ()
    """The sublevels of this level, each as (full name, one-line summary). An example of a full name is "corosync link"."""
    table: ClassVar[dict[str, Command]] = {}
    keywords: ClassVar[Mapping[str, str]] = {}
    """The keywords that define configuration objects on this level, each with a one-line description."""

    def __init_subclass__(cls) -> None:
        entries = [getattr(member, "command", None) for member in vars(cls).values()]
        own = {entry.name: entry for entry in entries if isinstance(entry, Command)}
        for level, summary in cls.levels:
            word = level.rpartition(" ")[2]
            own[word] = Command(word, word, summary, (), (), level)
        cls.table = {**_COMMON, **own}

    @staticmethod
    def keyword_help_page(_word: str, _names: Sequence[str] = (), /) -> str:
        """Return the detailed help page for `_word`, a keyword or command of this level, or "" if it has none.

        `_names` selects options of that word, if the user asked only about those.
        """
        return ""

    def __init__(self, session: CommandContext) -> None:
        self.session = session

    @property
    def output(self) -> Output:
        return self.session.output

    @property
    def cluster(self) -> RunningCluster:
        return self.session.cluster

    @property
    def is_forced(self) -> bool:
        return self.session.options.is_forced

    def find(self, word: str) -> tuple[Command, Report | None]:
        """Return the command that `word` names, and a notice if it was abbreviated. Raise Refused with suggestions otherwise."""
        wanted = word.replace("_", "-").lower()
        for entry in self.table.values():
            if wanted in [name.replace("_", "-") for name in entry.names]:
                return entry, None

        place = f"{self.name}.{word}" if self.name else word
        elsewhere = UNSUPPORTED_COMMANDS.get(self.name, {})
        if wanted in elsewhere:
            raise _unsupported_error(wanted, elsewhere[wanted], place)

        found = [entry for entry in self.table.values() if wanted and any(name.startswith(wanted) for name in entry.names)]
        if (in_crmsh := CRMSH_ABBREVIATIONS.get(self.name, {}).get(wanted, "")) in self.table:
            found = [self.table[in_crmsh]]
        if len(found) == 1 and not found[0].is_destructive:
            return found[0], _abbreviation_notice(word, found[0])
        if found:
            why = "it is ambiguous" if len(found) > 1 else "commands that stop or remove something must be typed in full"
            remedy = f"did you mean {' or '.join(entry.name for entry in found)}?"
            raise Refused(error("shell.ambiguous", "No such command", why, remedy, place))

        begun = [name for name in elsewhere if wanted and name.startswith(wanted)]
        if begun:
            raise _unsupported_error(begun[0], elsewhere[begun[0]], place)

        is_enough = len(wanted) > (1 if not self.name else 2)
        levels = [entry for entry in self.table.values() if is_enough and entry.level and _is_abbreviation(wanted, entry.name)]
        if len(levels) == 1:
            return levels[0], _abbreviation_notice(word, levels[0])

        everything = {name.replace("_", "-"): name for entry in self.table.values() for name in entry.names}
        everything |= {name.replace("_", "-"): name for name in self.keywords}
        found_near = (
            get_close_matches(wanted, everything, n=3, cutoff=0.8)
            or [name for name in everything if _is_abbreviation(wanted, name)][:3]
            or get_close_matches(wanted, everything, n=3)
        )
        remedy = (
            f"did you mean {' or '.join(everything[name] for name in found_near)}?" if found_near else "help lists the commands"
        )
        raise Refused(error("shell.unknown", "No such command", "", remedy, place))

    def run(self, entry: Command, call: CommandCall) -> bool:
        """Run a command of this level. Return False if it failed and has printed the error.

        Unexpected arguments are refused instead of ignored: a user who types `health node-b` does not mean the local host.
        """
        if call.words and " " not in entry.usage:
            raise usage_error(entry.usage, f"{entry.name} takes no arguments")
        if not entry.takes.least <= len(call.words) <= entry.takes.most:
            raise usage_error(entry.usage, entry.takes.what and f"Expected {entry.takes.what}")
        method: Callable[[CommandCall], bool] = getattr(self, entry.method)
        return method(call)

    def discard_pending_state(self) -> None:
        """Discard the uncommitted changes that were made on this shell level.

        A one-line command such as `configure delete x` enters a level and leaves it again. If that command fails, the shell
        calls this method instead of `leave`.
        """

    def on_enter(self) -> bool:
        """React to the user entering this level, as by typing `configure` alone. On failure, print the error and return False."""
        return True

    def leave(self) -> bool:
        """Prepare to leave this level. Return False to stay on it."""
        return True


def _abbreviation_notice(word: str, entry: Command) -> Report:
    return Report("shell.short", Severity.INFO, f'"{word}" is accepted as "{entry.name}"')


def _unsupported_error(name: str, alternative: str, where: str) -> Refused:
    return Refused(error("shell.elsewhere", f"{name} of crmsh is not part of this shell", "", alternative, where))


def _is_abbreviation(word: str, name: str) -> bool:
    """Return True if `word` abbreviates `name` by leaving out any letters but the first, as `rsc` does for `resource`.

    crmsh accepts such abbreviations for all commands. This shell accepts them only for the names of levels (submenus), because
    entering the wrong level is harmless.
    """
    letters = iter(name)
    return len(word) > 1 and word[0] == name[0] and all(letter in letters for letter in word)


def usage_error(entry_usage: str, message: str = "") -> Refused:
    return Refused(error("shell.usage", message or "wrong usage", "", f"usage: {entry_usage}"))


_COMMON: dict[str, Command] = {
    "help": Command("help", "help [COMMAND]", "show the commands, or what one does", ("?", "--help", "-h"), ("command",)),
    "ls": Command("ls", "ls", "list the commands of this level"),
    "cd": Command("cd", "cd [LEVEL|..]", "go to another level", (), ("level",)),
    "up": Command("up", "up", "go back to the level above", ("end", "back", "..")),
    "quit": Command("quit", "quit", "leave the shell", ("exit", "bye")),
}
"""The commands that every level has. They are implemented in shell_session.py."""


def split_output_option(words: Sequence[str]) -> tuple[list[str], str]:
    """Remove `-o FORM`, `--output FORM` and `--output=FORM` from the words. Return the remaining words, and the format or ""."""
    left: list[str] = []
    form = ""
    rest = list(words)
    while rest:
        word = rest.pop(0)
        if word in ("-o", "--output") and rest and rest[0] in OUTPUT_FORMATS:
            form = rest.pop(0)
        elif word.startswith("--output=") and word.removeprefix("--output=") in OUTPUT_FORMATS:
            form = word.removeprefix("--output=")
        else:
            left.append(word)
    return left, form


def split_flags(words: Sequence[str], *flags: str) -> tuple[list[str], bool]:
    """Remove the given flags from the words. Return the remaining words, and whether any of the flags was present."""
    left = [word for word in words if word not in flags]
    return left, len(left) < len(words)


def parse_command_options(
    usage: str, words: Sequence[str], value_options: Sequence[str], flags: Sequence[str] = ()
) -> dict[str, str]:
    """Parse command-line options into a dict of values by option name.

    The options in `value_options` have a value, and those in `flags` do not. Raise Refused for any other word.
    """
    given: dict[str, str] = {}
    rest = list(words)
    while rest:
        name, has_value, value = rest.pop(0).partition("=")
        if name in value_options and (has_value or rest):
            given[name] = value if has_value else rest.pop(0)
        elif name in flags and not has_value:
            given[name] = "yes"
        else:
            raise usage_error(usage, f"unexpected {name!r}")
    return given
