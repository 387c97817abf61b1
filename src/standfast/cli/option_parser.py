"""The tools' option parser. One table of options drives parsing, `--help`, the manual page and completion.

It follows GNU rules: bundled short options, `--long=value`, and unique abbreviations. argparse is not used because it adds 6
ms of startup time and has its own messages, and getopt because it imports gettext.
"""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_ERROR, EXIT_USAGE, refusal

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence


class Option:
    """The definition of one command-line option.

    `key` identifies the option in the parsed result, and `names` are its short and long names.
    `takes` is "" for a flag, "value" if a value is required, or "maybe" if it is optional.
    As in GLib, an optional value is either attached to the option or is the next word that is not an option.
    `text` describes the option in `--help`, which hides an option without it. `value` is the value's placeholder there.

    If `if_empty` is not 0, an empty value is refused with that exit code. An empty value usually comes from an unset shell
    variable, and must not be treated as if the option were absent.

    An option that `yields` is not meant by an abbreviation that also fits another option. Pacemaker 2.1 accepts abbreviations in
    some tools, and an option that those tools lack must not make them ambiguous.
    """

    __slots__ = ("if_empty", "key", "names", "takes", "text", "value", "yields")

    def __init__(
        self,
        key: str,
        names: tuple[str, ...],
        takes: str = "",
        text: str = "",
        value: str = "",
        if_empty: int = 0,
        *,
        yields: bool = False,
    ) -> None:
        self.key = key
        self.names = names
        self.takes = takes
        self.text = text
        self.value = value
        self.if_empty = if_empty
        self.yields = yields


class CommandLineDefinition:
    """The definition of a tool's command line: its summary, its options grouped by heading, and notes for `--help`.

    `forms` lists the output formats for --output-as, starting with the default. A tool without any has no --output-as.
    """

    __slots__ = ("forms", "groups", "name", "notes", "summary", "usage")

    def __init__(
        self,
        name: str,
        summary: str,
        groups: Mapping[str, tuple[Option, ...]],
        notes: str = "",
        usage: str = "[OPTIONS]",
        forms: tuple[str, ...] = ("text", "xml"),
    ) -> None:
        self.name = name
        self.summary = summary
        self.groups = groups
        self.notes = notes
        self.usage = usage
        self.forms = forms

    def options(self) -> tuple[Option, ...]:
        """Return the tool's own options, followed by those that every tool has."""
        own = [item for group in self.groups.values() for item in group]
        return (*own, *common_options(self, own))


class ParsedOptions:
    """A parsed command line. `given` holds each option's key and value in order, and `rest` the positional arguments."""

    def __init__(self, given: tuple[tuple[str, str], ...], rest: tuple[str, ...]) -> None:
        self.given = given
        self.rest = rest

    def __contains__(self, key: str) -> bool:
        return any(name == key for name, _ in self.given)

    def value(self, key: str, default: str = "") -> str:
        """Return the last value given for an option, or `default` if it was not given."""
        return next((value for name, value in reversed(self.given) if name == key), default)

    def values(self, key: str) -> list[str]:
        """Return all values given for an option, in order."""
        return [value for name, value in self.given if name == key]

    def last(self, keys: Sequence[str]) -> str:
        """Return whichever of the options `keys` was given last on the command line, or "" if none was given."""
        return next((name for name, _ in reversed(self.given) if name in keys), "")


def option(key: str, *names: str, takes: str = "", text: str = "", value: str = "", if_empty: int = 0) -> Option:
    """Define an option with its short and long names. Giving a `value` placeholder implies that it takes a value."""
    return Option(key, names, takes or ("value" if value else ""), text, value, if_empty)


def refuse_empty_option_values(parsed_options: ParsedOptions, options: Sequence[Option]) -> None:
    """Raise Refused if an option that forbids empty values was given one."""
    for item in options:
        if item.if_empty and item.key in parsed_options and not parsed_options.value(item.key):
            name = next((name for name in item.names if len(name) > 1), item.names[0])
            what = f"the value of {'-' if len(name) == 1 else '--'}{name} is empty"
            raise refusal("tool.empty", what, "", "is a variable of the script not set?", exit_code=item.if_empty)


def common_options(command: CommandLineDefinition, tool_options: Sequence[Option]) -> list[Option]:
    """Return the options that every tool accepts, such as --help.

    If one of the tool's own `tool_options` has the same short or long name, the common option loses that name.
    """
    wanted = [
        Option("verbose", ("V", "verbose"), "", "more output (may be repeated)"),
        Option("quiet", ("Q", "quiet"), "", "print only the value", yields=True),
        Option("version", ("$", "version"), "", "print the version"),
        Option("help", ("h", "?", "help"), "", "print this text"),
        Option("help", ("help-all",), "", "print this text, with every option"),
    ]
    if command.forms:
        wanted += [
            Option("output-as", ("output-as",), "value", f"the form: {', '.join(command.forms)}", "FORM", yields=True),
            Option(
                "output-to",
                ("output-to",),
                "value",
                "write to this file instead of standard output",
                "FILE",
                EXIT_ERROR,
                yields=True,
            ),
            Option("text-fancy", ("text-fancy",), yields=True),
        ]
    taken = {name for item in tool_options for name in item.names}
    for item in wanted:
        item.names = tuple(name for name in item.names if name not in taken)
    return [item for item in wanted if item.names]


def parse_options(argv: Sequence[str], options: Sequence[Option], exit_code: int = EXIT_USAGE) -> ParsedOptions:
    """Parse `argv`, which excludes the program name, according to the table `options`.

    Raise Refused with `exit_code` for an unknown, ambiguous or incomplete option.
    """
    letters = {name: item for item in options for name in item.names if len(name) == 1}
    words = {name: item for item in options for name in item.names if len(name) > 1}
    given: list[tuple[str, str]] = []
    rest: list[str] = []
    queue = list(reversed(argv))
    while queue:
        word = queue.pop()
        if word == "--":
            rest += reversed(queue)
            break
        if word.startswith("--"):
            given.append(_parse_long_option(word, words, queue, exit_code))
        elif word.startswith("-") and word != "-":
            given += _parse_short_options(word, letters, queue, exit_code)
        else:
            rest.append(word)
    return ParsedOptions(tuple(given), tuple(rest))


def _parse_long_option(
    word: str, options_by_name: Mapping[str, Option], remaining_args: list[str], exit_code: int
) -> tuple[str, str]:
    name, has_value, value = word[2:].partition("=")
    found = (
        [options_by_name[name]]
        if name in options_by_name
        else [item for key, item in options_by_name.items() if key.startswith(name)]
    )
    found = [item for item in found if not item.yields] or found
    if not found and name.startswith("help-") and "help" in options_by_name:
        found = [options_by_name["help"]]  # Treat Pacemaker's --help-all and other --help-GROUP options as --help.
    if len({item.key for item in found}) != 1:
        why = "it is ambiguous" if found else "this tool has no such option"
        raise refusal("tool.option", f"unknown option --{name}", why, "--help lists the options", exit_code=exit_code)
    item = found[0]
    if not item.takes and has_value:
        raise refusal("tool.option", f"--{name} takes no value", exit_code=exit_code)
    if item.takes and not has_value:
        value = _take_option_value(f"--{name}", item, remaining_args, exit_code)
    return item.key, value


def _parse_short_options(
    word: str, options_by_letter: Mapping[str, Option], remaining_args: list[str], exit_code: int
) -> Iterator[tuple[str, str]]:
    bundle = word[1:]
    for at, letter in enumerate(bundle, 1):
        item = options_by_letter.get(letter)
        if item is None:
            why, remedy = "this tool has no such option", "--help lists the options"
            raise refusal("tool.option", f"unknown option -{letter}", why, remedy, exit_code=exit_code)
        if item.takes:
            yield item.key, bundle[at:] or _take_option_value(f"-{letter}", item, remaining_args, exit_code)
            return
        yield item.key, ""


def _take_option_value(name: str, item: Option, remaining_args: list[str], exit_code: int) -> str:
    if item.takes == "maybe":
        return remaining_args.pop() if remaining_args and not remaining_args[-1].startswith("-") else ""
    if not remaining_args:
        raise refusal("tool.option", f"{name} needs a value", "", "--help lists the options", exit_code=exit_code)
    return remaining_args.pop()
