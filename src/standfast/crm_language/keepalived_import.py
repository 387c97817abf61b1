"""Parses keepalived.conf(5) and converts it to annotated statements for `crm configure load`.

Unknown keywords are kept with their line numbers, so that the import can report each one.

The user may give the files of several hosts, with the local host's file first. The import then compares the hosts' VRRP
priorities. The priorities show which host each failover IP prefers, and whether a failed health check could move the IP.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from types import MappingProxyType

from standfast.base.dataclass import dataclass
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.crm_language.format_objects import format_name_value, quote
from standfast.crm_language.keepalived_commands import looks_like_shell_code, split_words, to_shell_command

NESTING_DEPTH_MAX = 16
EXPANDED_LINES_MAX = 100_000
"""The maximum number of lines in a keepalived.conf, counted after its includes and variables are expanded.

Without a limit, variables that refer to other variables could multiply the lines until memory runs out.
"""
LINE_CHARS_MAX = 64 * 1024
"""The longest line, before and after its variables are expanded. keepalived itself cuts lines at 1,024 characters."""
EXPANDED_CHARS_MAX = 4 * 1024 * 1024
"""The most characters that all input files may have in total, counting the expansions of their variables."""
DEFAULT_VRRP_PRIORITY = 100
_TOKEN_PATTERN = re.compile(
    r"""\s*(?:(?P<comment>[#!].*)|(?P<brace>[{}])|"(?P<double>[^"]*)"|'(?P<single>[^']*)'|(?P<plain>(?:[^\s{}$]+|\$\{\w+\}|\$)+))"""
)
_COMMAND_TOKEN_PATTERN = re.compile(r"""\s*(?![#!])((?:\\.|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\$\{\w+\}|[^\s{}])+)""")
"""Matches the command after a keyword such as `script` or `notify`.

Commands need their own pattern, because keepalived allows escapes and inner quotes nowhere else.
"""
COMMAND_KEYWORDS = frozenset(("script", "notify", "notify_master", "notify_backup", "notify_fault", "notify_stop"))
_INCLUDE_LINE_PATTERN = re.compile(r"\s*include[rmwba]?\s+(\S+)")
_HOST_CONDITION_PATTERN = re.compile(r"\s*@(\^?)(\S+)(.*)")
_VARIABLE_DEFINITION_PATTERN = re.compile(r"\s*\$([A-Za-z_]\w*)=(.*)", re.DOTALL)
_VARIABLE_REFERENCE_PATTERN = re.compile(r"\$\{(\w+)\}|\$(\w+)(?=\s|$)")

IncludeReader = Callable[[str, str], Iterable[tuple[str, str]]]
"""The type of the callback that reads the files named by an `include` line.

It takes the line's glob pattern and the path of the including file. It returns (path, text) for each matching file.
"""


@dataclass(frozen=True, slots=True)
class Statement:
    """One statement of keepalived.conf: its words, and the `{ ... }` block that follows them, if any.

    `line` is the line number as text. For a statement from an included file, it also names that file, as in `7 of PATH`.
    """

    line: str
    words: tuple[str, ...]
    block: tuple[Statement, ...] | None = None

    def children_named(self, name: str) -> tuple[Statement, ...]:
        """Return the statements in this block whose first word is `name`."""
        return tuple(inner for inner in self.block or () if inner.words[:1] == (name,))


@dataclass(frozen=True, slots=True)
class CheckScript:
    """A health check, as defined by a vrrp_script block of keepalived.conf.

    When the check fails, a nonzero `weight` changes the host's VRRP priority. With weight 0, the host releases its addresses
    instead. `is_reverse` swaps success and failure.
    """

    name: str
    line: str
    command: str
    interval_ms: int = 1000
    timeout_ms: int = 0
    fall: int = 1
    rise: int = 1
    weight: int = 0
    is_reverse: bool = False


@dataclass(frozen=True, slots=True)
class TrackedScriptOrInterface:
    """A script or interface that a VRRP instance tracks. If `weight` is None, the script's own weight applies."""

    name: str
    weight: int | None = None
    is_reverse: bool = False


@dataclass(frozen=True, slots=True)
class VirtualAddress:
    """A virtual address. An empty `interface` means the VRRP instance's interface. `label` is the alias shown by ifconfig."""

    address: IPv4Interface | IPv6Interface
    interface: str = ""
    label: str = ""


@dataclass(frozen=True, slots=True)
class VrrpInstance:
    """A vrrp_instance block of keepalived.conf.

    `tracked` holds its track_script entries, and `interfaces` its track_interface entries. `notify` holds (event, command) pairs.
    """

    name: str
    line: str
    interface: str = ""
    priority: int = DEFAULT_VRRP_PRIORITY
    addresses: tuple[VirtualAddress, ...] = ()
    tracked: tuple[TrackedScriptOrInterface, ...] = ()
    interfaces: tuple[TrackedScriptOrInterface, ...] = ()
    is_nopreempt: bool = False
    notify: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class SyncGroup:
    """A vrrp_sync_group block: the instances that move together, and its (event, command) notifications."""

    name: str
    members: tuple[str, ...]
    notify: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class KeepalivedConf:
    """One host's parsed keepalived.conf. `others` lists the statements that were not converted, as (line, text)."""

    instances: tuple[VrrpInstance, ...] = ()
    scripts: tuple[CheckScript, ...] = ()
    groups: tuple[SyncGroup, ...] = ()
    others: tuple[tuple[str, str], ...] = ()


ACCEPTED_VRRP_INSTANCE_KEYWORDS = frozenset((
    "state", "interface", "virtual_router_id", "advert_int", "authentication", "priority", "unicast_src_ip", "unicast_peer",
    "mcast_src_ip", "dont_track_primary", "track_interface", "preempt", "nopreempt", "virtual_ipaddress",
    "virtual_ipaddress_excluded", "track_script", "notify", "notify_master", "notify_backup", "notify_fault", "notify_stop",
    "smtp_alert", "debug", "accept", "garp_master_delay", "garp_master_repeat", "garp_master_refresh",
    "garp_lower_prio_delay", "garp_master_refresh_repeat", "garp_lower_prio_repeat", "native_ipv6", "version",
))  # fmt: skip
"""The vrrp_instance keywords that the import accepts without a warning, because they are converted or unnecessary."""

ACCEPTED_VRRP_SCRIPT_KEYWORDS = frozenset(("script", "interval", "timeout", "fall", "rise", "weight", "init_fail"))
ACCEPTED_SYNC_GROUP_KEYWORDS = frozenset(
    ("group", "notify", "notify_master", "notify_backup", "notify_fault", "notify_stop", "smtp_alert")
)


IGNORED_GLOBAL_KEYWORDS = frozenset((
    "router_id", "enable_script_security", "script_user", "max_auto_priority", "process_names", "dynamic_interfaces",
    "vrrp_strict", "vrrp_version", "vrrp_skip_check_adv_addr", "vrrp_garp_interval", "vrrp_gna_interval",
    "vrrp_garp_master_delay", "vrrp_garp_master_repeat", "vrrp_garp_master_refresh", "vrrp_garp_master_refresh_repeat",
    "vrrp_garp_lower_prio_delay", "vrrp_garp_lower_prio_repeat", "vrrp_mcast_group4", "vrrp_mcast_group6",
    "vrrp_priority", "vrrp_no_swap", "vrrp_rt_priority", "checker_priority", "checker_no_swap", "checker_rt_priority",
    "lvs_sync_daemon", "lvs_flush", "use_symlink_paths",
))  # fmt: skip
"""global_defs keywords that only tune keepalived itself and are ignored."""
_ADDRESS_KEYWORDS = frozenset(("dev", "label", "brd", "scope"))
_SINGLE_VALUE_KEYWORDS = frozenset(("interface", "priority", "script", "interval", "timeout", "fall", "rise", "weight"))


def read(text: str, source: str = "keepalived.conf", host: str = "", include: IncludeReader = lambda *_: ()) -> KeepalivedConf:
    """Parse the text of a keepalived.conf. Raise Refused for invalid syntax.

    A line with keepalived's `@NAME` prefix applies only to the host of that name, so `host` decides which such lines count.
    """
    lines = _Preprocessor(host, include)
    statements = _parse_statements(lines.expand_file(text, source, ""), source)
    instances = tuple(_parse_vrrp_instance(one, source) for one in statements if one.words[0] == "vrrp_instance")
    _refuse_control_chars_in_commands(statements, source)
    scripts = tuple(_parse_vrrp_script(one) for one in statements if one.words[0] == "vrrp_script")
    groups = tuple(_parse_sync_group(one, source) for one in statements if one.words[0] == "vrrp_sync_group")
    return KeepalivedConf(instances, scripts, groups, (*lines.remarks(), *_unconverted_statements(statements)))


def _refuse_control_chars_in_commands(statements: Sequence[Statement], source: str) -> None:
    """Raise Refused if the escapes in a command produce a control character, which crm text cannot hold."""
    for one in statements:
        for inner in one.block or ():
            if (
                inner.words[0] in COMMAND_KEYWORDS
                and not to_shell_command(_script_command(inner)).replace("\t", " ").isprintable()
            ):
                what = f"the command of {inner.words[0]} contains a control character"
                remedy = "put the command into a script file"
                raise Refused(error("keepalived.syntax", what, "", remedy, _format_source_position(source, inner.line)))


def _script_command(statement: Statement | None) -> str:
    """Return the command that a keepalived `script` or `notify` statement runs, or "" if there is none.

    The command is only the first word after the keyword. A quoted string counts as one word.
    """
    return "" if statement is None else "".join(statement.words[1:2])


def _remarks_on_surprising_command_syntax(statement: Statement) -> Iterator[str]:
    """Yield a remark for each part of a `script` or `notify` command that keepalived interprets in a surprising way."""
    further = " ".join(statement.words[2:])
    if further and statement.words[0] == "script":
        yield f"keepalived ignores `{further}` because it is outside the quotes, and so does the check here"
    elif further:
        yield f"keepalived takes `{further}` for the user to run it as, so it is not passed as an argument"
    if looks_like_shell_code(_script_command(statement)) and not _DEV_TCP_CHECK_PATTERN.fullmatch(
        _script_command(statement).strip()
    ):
        yield "keepalived 2 uses no shell, so operators and variables are plain arguments here too. For a shell, use sh -c '...'"


def _unconverted_statements(statements: Sequence[Statement]) -> Iterator[tuple[str, str]]:
    known = {
        "vrrp_instance": ACCEPTED_VRRP_INSTANCE_KEYWORDS,
        "vrrp_script": ACCEPTED_VRRP_SCRIPT_KEYWORDS,
        "vrrp_sync_group": ACCEPTED_SYNC_GROUP_KEYWORDS,
        "global_defs": IGNORED_GLOBAL_KEYWORDS,
    }
    for one in statements:
        if one.words[0] not in known:
            yield one.line, " ".join(one.words)
            continue
        seen: set[str] = set()
        for inner in one.block or ():
            word, shown = inner.words[0], " ".join(inner.words)
            if word not in known[one.words[0]]:
                yield inner.line, shown
            elif word in seen and (word in _SINGLE_VALUE_KEYWORDS or word.startswith("notify")):
                yield inner.line, f"{shown}: {word} is given twice, the {'first' if word.startswith('notify') else 'last'} counts"
            elif word in COMMAND_KEYWORDS:
                yield from (
                    (inner.line, f"{word} {_script_command(inner)}: {remark}")
                    for remark in _remarks_on_surprising_command_syntax(inner)
                )
            seen.add(word)
            for entry in inner.block or () if word.startswith("virtual_ipaddress") else ():
                if unread := [name for name in entry.words[1::2] if name not in _ADDRESS_KEYWORDS]:
                    yield entry.line, f"{' '.join(entry.words)}: without {' '.join(unread)} here"


def _parse_sync_group(statement: Statement, source: str) -> SyncGroup:
    members = tuple(name for block in statement.children_named("group") for inner in block.block or () for name in inner.words)
    return SyncGroup(_block_name(statement, source), members, _parse_notify_commands(statement))


def _parse_notify_commands(statement: Statement) -> tuple[tuple[str, str], ...]:
    found = {inner.words[0]: inner for inner in reversed(statement.block or ()) if inner.words[0].startswith("notify")}
    return tuple((name, to_shell_command(_script_command(found[name]))) for name in reversed(found))


def _parse_vrrp_instance(statement: Statement, source: str) -> VrrpInstance:
    found = {inner.words[0]: inner for inner in statement.block or ()}
    entries = [*_block_entries(statement, "virtual_ipaddress"), *_block_entries(statement, "virtual_ipaddress_excluded")]
    addresses: dict[tuple[object, str], VirtualAddress] = {}
    for virtual in (_parse_virtual_address(entry, source) for entry in entries):
        # Keep only the first of duplicate addresses, as keepalived does.
        addresses.setdefault((virtual.address.ip, virtual.interface), virtual)
    return VrrpInstance(
        _block_name(statement, source),
        statement.line,
        _keyword_value(found, "interface"),
        _parse_leading_integer(_keyword_value(found, "priority"), DEFAULT_VRRP_PRIORITY),
        tuple(addresses.values()),
        tuple(_parse_track_entry(entry) for entry in _block_entries(statement, "track_script")),
        tuple(_parse_track_entry(entry) for entry in _block_entries(statement, "track_interface")),
        "nopreempt" in found,
        _parse_notify_commands(statement),
    )


def _parse_vrrp_script(statement: Statement) -> CheckScript:
    found = {inner.words[0]: inner for inner in statement.block or ()}
    return CheckScript(
        statement.words[1] if len(statement.words) > 1 else "check",
        statement.line,
        _script_command(found.get("script")),
        _parse_seconds_to_ms(_keyword_value(found, "interval")) or 1000,
        _parse_seconds_to_ms(_keyword_value(found, "timeout")),
        _parse_leading_integer(_keyword_value(found, "fall"), 1),
        _parse_leading_integer(_keyword_value(found, "rise"), 1),
        _parse_leading_integer(_keyword_value(found, "weight"), 0),
        "reverse" in _keyword_value(found, "weight").split(),
    )


def _parse_track_entry(entry: Statement) -> TrackedScriptOrInterface:
    weight = _word_after("weight", entry.words)
    return TrackedScriptOrInterface(
        entry.words[0], _parse_leading_integer(weight, 0) if weight else None, "reverse" in entry.words
    )


def _parse_virtual_address(entry: Statement, source: str) -> VirtualAddress:
    words = entry.words
    try:
        address = ip_interface(words[0])
    except ValueError as bad:
        why = "nothing defines the name in it" if "$" in words[0] else str(bad)
        raise Refused(
            error("keepalived.address", f"{words[0]!r} is not an address", why, "", _format_source_position(source, entry.line))
        ) from bad
    return VirtualAddress(address, _word_after("dev", words), _word_after("label", words))


def _word_after(name: str, words: Sequence[str]) -> str:
    following = words[words.index(name) + 1 :][:1] if name in words else ()
    return "".join(following)


def _block_entries(statement: Statement, name: str) -> tuple[Statement, ...]:
    """Return the entries of all blocks called `name` inside the statement."""
    return tuple(entry for block in statement.children_named(name) for entry in block.block or ())


def _keyword_value(statements_by_keyword: Mapping[str, Statement], name: str) -> str:
    return " ".join(statements_by_keyword[name].words[1:]) if name in statements_by_keyword else ""


def _parse_leading_integer(text: str, default: int) -> int:
    word = text.split(maxsplit=1)[0] if text.split() else ""
    return int(word) if re.fullmatch(r"[+-]?\d{1,9}", word) else default


def _parse_seconds_to_ms(seconds: str) -> int:
    """Convert seconds, which may have decimal places, to milliseconds. Return 0 if the text is not a number."""
    if not re.fullmatch(r"\+?(\d{1,9}(\.\d*)?|\.\d+)", word := "".join(seconds.split()[:1])):
        return 0
    return round(float(word) * 1000)


def _format_cib_duration(ms: int) -> str:
    """Format a duration for the CIB, such as `2s` or `1500ms`. The CIB ignores decimal places, so `1.5s` would be wrong."""
    return f"{ms}ms" if ms % 1000 else f"{ms // 1000}s"


def _block_name(statement: Statement, source: str) -> str:
    if len(statement.words) < 2:
        raise Refused(
            error("keepalived.syntax", "this instance has no name", "", "", _format_source_position(source, statement.line))
        )
    return statement.words[1]


# ---- syntax -------------------------------------------------------------------------------------------------------------


class _Preprocessor:
    """keepalived's preprocessor: expands includes and variables, and drops the lines meant for other hosts."""

    def __init__(self, host: str, include: IncludeReader) -> None:
        self._host = host
        self._include = include
        self._names: dict[str, str] = {"_INSTANCE": host} if host else {}
        self._count = 0
        self._chars = 0
        self._missing: list[tuple[str, str]] = []
        self._conditions: dict[str, str] = {}
        """For each host name used as an `@NAME` line prefix ("only on this host"), the number of the first such line."""

    def remarks(self) -> Iterator[tuple[str, str]]:
        """Yield (line number, warning) for each missing include file, and if `@NAME` line prefixes name only other hosts."""
        yield from self._missing
        if self._conditions and self._host not in self._conditions:
            host, line = next(iter(self._conditions.items()))
            why = f"no such line is for {self._host or 'this host'}"
            yield line, f"@{host}: {why}. HOST=FILE on the command line names it as they do"

    def expand_file(self, text: str, path: str, inside: str, depth: int = 0) -> Iterator[tuple[str, str]]:
        """Yield (line number, text) for each line of a keepalived.conf, after expanding its includes and variables.

        For an included file, `inside` is the path that is added to its line numbers. For the top-level file it is "".
        """
        if depth > NESTING_DEPTH_MAX:
            why = f"the includes are nested deeper than the limit of {NESTING_DEPTH_MAX}"
            raise Refused(error("keepalived.include", f"{path} includes itself", why, "", path))
        lines = enumerate(text.splitlines(), start=1)
        for number, line in lines:
            position = f"{path}:{number}"
            self._count_line_against_limits(len(line), position)
            if not line.strip():
                continue
            where = f"{number} of {inside}" if inside else str(number)
            included = _INCLUDE_LINE_PATTERN.match(line)
            if included is not None:
                is_missing = True
                for found, content in self._include(included[1], path):
                    is_missing = False
                    yield from self.expand_file(content, found, found, depth + 1)
                if is_missing:
                    self._missing.append((where, f"{line.strip()}: there is no such file here"))
                continue
            while "$" in line and "=" in line and line.endswith("\\"):  # a multi-line variable definition
                following = next(lines, None)
                line = line[:-1].rstrip() + "\n" + (following[1] if following is not None else "")  # noqa: PLW2901
                _refuse_overlong_line(len(line), position)
            yield from self._expand_line(line, where)

    def _expand_line(self, line: str, line_number: str, depth: int = 0) -> Iterator[tuple[str, str]]:
        if depth > NESTING_DEPTH_MAX:
            what = f"the variables are nested deeper than the limit of {NESTING_DEPTH_MAX}"
            raise Refused(error("keepalived.names", what, "", _RECURSIVE_VARIABLE_HINT, f"line {line_number}"))
        condition = _HOST_CONDITION_PATTERN.match(line)
        if condition is not None:
            self._conditions.setdefault(condition[2], line_number)
            if (condition[2] == self._host) is not bool(condition[1]):
                yield from self._expand_line(condition[3], line_number, depth + 1)
            return
        if "$" not in line:
            yield line_number, line
            return
        definition = _VARIABLE_DEFINITION_PATTERN.match(line)
        if definition is not None:
            self._names[definition[1]] = definition[2].strip()
            return
        growth = sum(
            len(self._names.get(found[1] or found[2], found[0])) - len(found[0])
            for found in _VARIABLE_REFERENCE_PATTERN.finditer(line)
        )
        _refuse_overlong_line(len(line) + growth, f"line {line_number}")
        meant = _VARIABLE_REFERENCE_PATTERN.sub(lambda found: self._names.get(found[1] or found[2], found[0]), line)
        if meant == line:
            yield line_number, line
            return
        for part in meant.split("\n"):
            self._count_line_against_limits(len(part), f"line {line_number}")
            yield from self._expand_line(part, line_number, depth + 1)

    def _count_line_against_limits(self, chars: int, position: str) -> None:
        """Count one input line towards the limits on the size of the input. Raise Refused if a limit is exceeded."""
        _refuse_overlong_line(chars, position)
        self._count += 1
        self._chars += chars
        if self._count > EXPANDED_LINES_MAX or self._chars > EXPANDED_CHARS_MAX:
            what = (
                f"the files and their variables exceed the limit of {EXPANDED_LINES_MAX} lines or {EXPANDED_CHARS_MAX} characters"
            )
            raise Refused(error("keepalived.names", what, "", _RECURSIVE_VARIABLE_HINT, position))


_RECURSIVE_VARIABLE_HINT = "look for a variable that names itself"


def _refuse_overlong_line(chars: int, position: str) -> None:
    if chars > LINE_CHARS_MAX:
        what = f"with its variables, the line is longer than the limit of {LINE_CHARS_MAX} characters"
        raise Refused(error("keepalived.names", what, "", _RECURSIVE_VARIABLE_HINT, position))


def _format_source_position(source: str, line: str) -> str:
    """Format a source position as FILE:LINE."""
    number, _, included = line.partition(" of ")
    return f"{included or source}:{number}"


def _parse_statements(lines: Iterator[tuple[str, str]], source: str) -> tuple[Statement, ...]:
    """Parse preprocessed lines into nested statements. A brace may stand on a line of its own."""
    stack: list[list[Statement]] = [[]]
    opened: list[Statement] = []
    for number, line in lines:
        words: list[str] = []
        at = 0
        while match := _TOKEN_PATTERN.match(line, at):
            at = match.end()
            if match["comment"] is not None:
                break
            if match["brace"] == "{":
                if not words and stack[-1] and stack[-1][-1].block is None:
                    opened.append(stack[-1].pop())
                else:
                    opened.append(Statement(number, tuple(words) or ("",)))
                words = []
                stack.append([])
                if len(stack) > NESTING_DEPTH_MAX:
                    why = f"the limit is {NESTING_DEPTH_MAX} levels"
                    raise Refused(
                        error("keepalived.syntax", "the braces are too deep", why, "", _format_source_position(source, number))
                    )
            elif match["brace"] == "}":
                stack[-1] += [Statement(number, tuple(words))] if words else []
                words = []
                if not opened:
                    raise Refused(
                        error("keepalived.syntax", "this brace closes nothing", "", "", _format_source_position(source, number))
                    )
                head, inner = opened.pop(), tuple(stack.pop())
                stack[-1].append(Statement(head.line, head.words, inner))
            else:
                words.append(next(part for part in (match["double"], match["single"], match["plain"]) if part is not None))
                if len(words) == 1 and words[0] in COMMAND_KEYWORDS and (command := _COMMAND_TOKEN_PATTERN.match(line, at)):
                    at = command.end()
                    words += split_words(command[1])
        if words:
            stack[-1].append(Statement(number, tuple(words)))

    if opened:
        what = f"the brace of {' '.join(opened[-1].words)} is never closed"
        raise Refused(error("keepalived.syntax", what, "", "", _format_source_position(source, opened[-1].line)))

    return tuple(stack[0])


# ---- keepalived import -----------------------------------------------------------------------------------------------


HEALTH_CHECK_LOCATION_SCORE = 100_000
"""The location score that moves a failover IP to a host whose health check passes. It exceeds any usual stickiness."""
PREFERRED_HOST_SCORE = 2_000
"""The location score of the host with the highest VRRP priority.

The score exceeds the default stickiness, so the failover IP moves back when that host returns, as it does with keepalived.
"""
NOPREEMPT_SCORE = 100
"""The location score of the preferred host if keepalived.conf says `nopreempt`.

The score is below the default stickiness, so the failover IP does not move back when that host returns.
"""
NOTIFY_AGENT = "/usr/sbin/standfast-alert-notify"
BAN_ON_FAILED_CHECK_HINT = "so it does with `rule -inf: NAME eq 0`"
_DEV_TCP_CHECK_PATTERN = re.compile(r"<\s*/dev/tcp/([^/\s]+)/(\d+)")
"""Matches the bash /dev/tcp redirection that keepalived's examples use as a port check."""


_STOP_KEEPALIVED_COMMAND_PATTERN = re.compile(
    r"^[^#\n]*\b(?:(?:stop|p?kill|killall)\b[^#\n]*\bkeepalived|keepalived\s+stop)\b", re.MULTILINE
)
"""Matches a command that stops or kills keepalived. Many check scripts force a failover that way, instead of failing."""


@dataclass(frozen=True, slots=True)
class HostConfiguration:
    """A host's name and its keepalived.conf. If `is_named` is False, the name is guessed from router_id."""

    name: str
    conf: KeepalivedConf
    is_named: bool = True


def convert_to_crm(
    hosts: Sequence[HostConfiguration], scripts: Mapping[str, str] = MappingProxyType({}), notify_agent: str = NOTIFY_AGENT
) -> str:
    """Return the crm statements for the hosts' keepalived configurations, followed by remarks as comments.

    - `scripts` maps check commands to the contents of their local script files.
    - `notify_agent` is the path of standfast-alert-notify.
    """
    return "\n".join([*_KeepalivedConverter(hosts, scripts, notify_agent).lines(), ""])


class _KeepalivedConverter:
    def __init__(self, hosts: Sequence[HostConfiguration], scripts: Mapping[str, str], notify_agent: str) -> None:
        self._hosts = hosts
        self._scripts = scripts
        self._notify_agent = notify_agent
        self._conf = hosts[0].conf
        self._names: set[str] = set()
        self._checks: dict[str, str] = {}
        self._guessed = [host.name for host in hosts if not host.is_named]
        self._remarks: list[str] = []
        self._whole: dict[str, str] = {}
        """Maps each VRRP instance's name to the id of the resource made from it: one failover IP, or a group of them."""
        self._last: dict[str, str] = {}
        """Maps each VRRP instance's name to the resource id of its last address, which the notify alert watches."""

    def lines(self) -> Iterator[str]:
        """Yield the crm statements, then comments about settings that have no equivalent."""
        for instance in self._conf.instances:
            yield from self._instance_statements(instance)
        for group in self._conf.groups:
            members = [name for name in group.members if name in self._whole]
            if len(members) > 1:
                together = " ".join(self._whole[name] for name in reversed(members))
                yield f"colocation {self._unique_id(f'{group.name}-together')} inf: {together}"
            if members:
                of_group = [one for one in self._conf.instances if one.name in members]
                yield from self._notify_alert_statements(group.notify, ("group", group.name), self._last[members[0]], of_group)

        for script in self._conf.scripts:
            if script.name not in self._checks:
                self._remarks.append(f"line {script.line}: the check {script.name} is defined, and no instance tracks it")

        self._remarks += [f"line {line}: {_remark_on_unsupported_statement(words)}" for line, words in self._conf.others]
        if self._remarks:
            yield ""
            yield "# Notes, and settings without an equivalent:"
            yield from (f"#   {part}" for remark in self._remarks for part in remark.splitlines())

    def _instance_statements(self, instance: VrrpInstance) -> Iterator[str]:
        if not instance.addresses:
            self._remarks.append(f"line {instance.line}: {instance.name} has no address here: its scripts order it from a cloud")
            return

        base, count = self._unique_id(instance.name), len(instance.addresses)
        members = [base] if count == 1 else [self._unique_id(f"{base}-{number + 1}") for number in range(count)]
        for member, virtual in zip(members, instance.addresses, strict=True):
            prefix = virtual.address.network.prefixlen
            nic = virtual.interface or instance.interface
            # keepalived treats an address without a prefix length as a /32.
            # For a /32 without an interface, omit `cidr_netmask`, so that IPaddr2 picks the interface from the routes.
            is_bare = prefix == virtual.address.max_prefixlen and not nic
            given = {"ip": str(virtual.address.ip), "cidr_netmask": "" if is_bare else str(prefix), "nic": nic}
            given["iflabel"] = virtual.label.partition(":")[2]
            params = " ".join(
                f"ip={value}" if name == "ip" else format_name_value(name, value) for name, value in given.items() if value
            )
            yield f"primitive {member} IPaddr2 params {params} op monitor interval=10s"

        if len(members) > 1:
            yield f"group {base} {' '.join(members)}"
        self._whole[instance.name], self._last[instance.name] = base, members[-1]
        yield from self._preferred_host_constraint(instance, base)
        for tracked in instance.tracked:
            script = next((one for one in self._conf.scripts if one.name == tracked.name), None)
            if script is None or not script.command:
                self._remarks.append(f"line {instance.line}: {instance.name} tracks {tracked.name}, which is not defined")
            else:
                yield from self._statements_for_track_script(instance, base, script, tracked)
        for tracked in instance.interfaces:
            # Skip the VRRP instance's own interface: the IPaddr2 resource already monitors it.
            if tracked.name != instance.interface:
                command = f"grep -q 1 /sys/class/net/{quoted(tracked.name)}/carrier"
                cable = CheckScript(f"{tracked.name}-carrier", instance.line, command, weight=tracked.weight or 0)
                yield from self._statements_for_track_script(instance, base, cable, tracked)
        yield from self._notify_alert_statements(instance.notify, ("instance", instance.name), members[-1], [instance])

    def _preferred_host_constraint(self, instance: VrrpInstance, resource_id: str) -> Iterator[str]:
        """Yield a location constraint that makes the failover IP `resource_id` prefer the host with the highest VRRP priority.

        If that host has keepalived's `nopreempt` option, the score is so low that it decides only where the IP first starts.
        """
        everywhere = dict(self._matching_instance_on_each_host(instance))
        ranks = sorted(everywhere, key=lambda host: everywhere[host].priority, reverse=True)
        if len(ranks) > 1 and everywhere[ranks[0]].priority > everywhere[ranks[1]].priority:
            score = NOPREEMPT_SCORE if everywhere[ranks[0]].is_nopreempt else PREFERRED_HOST_SCORE
            self._warn_of_guessed_host_name(ranks[0])
            yield f"location {self._unique_id(f'{resource_id}-at-home')} {resource_id} {score}: {quote(ranks[0])}"

    def _statements_for_track_script(
        self, instance: VrrpInstance, resource_id: str, script: CheckScript, tracked: TrackedScriptOrInterface
    ) -> Iterator[str]:
        name = script.name
        if name not in self._checks:
            self._checks[name] = self._unique_id(name)
            yield from _health_check_lines(self._checks[name], script)
            if _STOP_KEEPALIVED_COMMAND_PATTERN.search(self._scripts.get(script.command, "")):
                what = f"{script.command} ends keepalived, and may not fail itself"
                self._remarks.append(f"line {script.line}: {what}: make it exit with 1 there")
        check = self._checks[name]
        is_reverse = script.is_reverse if tracked.weight is None else tracked.is_reverse
        wanted = 0 if is_reverse else 1
        location_id = self._unique_id(f"{resource_id}-where-{check}")
        yield f"location {location_id} {resource_id} rule {HEALTH_CHECK_LOCATION_SCORE}: {check} eq {wanted}"
        self._remarks += self._health_check_behaviour_remarks(
            instance, script, script.weight if tracked.weight is None else tracked.weight
        )

    def _health_check_behaviour_remarks(self, instance: VrrpInstance, script: CheckScript, weight: int) -> Iterator[str]:
        """Yield remarks on where Standfast reacts differently from keepalived when the health check `script` fails."""
        where, name = f"line {script.line}", instance.name
        if not weight:
            stays = f"while {script.name} fails everywhere, {name} stays where it is"
            yield f"{where}: {stays}. With keepalived it went down: {BAN_ON_FAILED_CHECK_HINT}"
            return
        priorities = sorted((one.priority for _, one in self._matching_instance_on_each_host(instance)), reverse=True)
        gap = priorities[0] - priorities[1] if len(priorities) > 1 else -1
        if gap >= abs(weight):
            why = f"its weight {weight} does not outweigh the difference of the priorities, {gap}"
            yield f"{where}: with keepalived {script.name} could not move {name}: {why}. Here it does"
        staying = [host for host, one in self._matching_instance_on_each_host(instance) if one.is_nopreempt]
        if staying:
            why = f"with nopreempt {' and '.join(staying)} takes nothing from a host that is alive, and a weight leaves it alive"
            yield f"{where}: with keepalived {script.name} could not move {name}: {why}. Here it does"

    def _notify_alert_statements(
        self, notify: Sequence[tuple[str, str]], owner: tuple[str, str], resource: str, instances: Sequence[VrrpInstance]
    ) -> Iterator[str]:
        if notify:
            weights = {script.name: script.weight for script in self._conf.scripts}
            tracked = [weights.get(it.name, 1) if it.weight is None else it.weight for one in instances for it in one.tracked]
            scripts = " ".join(format_name_value(event, command) for event, command in notify)
            fault = " failed_check=FAULT" if 0 in tracked else ""
            ranks = (
                {host: one.priority for host, one in self._matching_instance_on_each_host(instances[0])}
                if owner[0] == "instance"
                else {}
            )
            rank = f" {format_name_value('priority', self._format_host_priorities(ranks))}" if len(ranks) > 1 else ""
            attributes = f"attributes resource={resource} {format_name_value(*owner)}{rank}{fault} {scripts}"
            yield f"alert {self._unique_id(f'{owner[1]}-notify')} {self._notify_agent} {attributes}"
            self._remarks.append(
                f"the notify scripts of {owner[1]} run as the user hacluster: use sudo for anything that needs root"
            )

    def _format_host_priorities(self, priority_by_host: Mapping[str, int]) -> str:
        """Format the hosts' VRRP priorities as `HOST=PRIORITY ...`, for the `priority` attribute of the notify alert.

        A host name that was guessed from keepalived's router_id may be wrong. If only one name was guessed, that host's
        priority is written last, without `HOST=`. Such an entry applies to any host that is not listed.
        """
        guessed = [host for host in priority_by_host if host in self._guessed]
        if len(guessed) == 1:
            return " ".join(
                [
                    *(f"{host}={rank}" for host, rank in priority_by_host.items() if host not in guessed),
                    str(priority_by_host[guessed[0]]),
                ]
            )
        for host in guessed:
            self._warn_of_guessed_host_name(host)
        return " ".join(f"{host}={rank}" for host, rank in priority_by_host.items())

    def _warn_of_guessed_host_name(self, host: str) -> None:
        """Add a remark if the host's name was only guessed from its router_id."""
        why = "a router_id need not be the host's name"
        remark = f"{host} may have a different name: {why}. HOST=FILE on the command line names it"
        if host in self._guessed and remark not in self._remarks:
            self._remarks.append(remark)

    def _matching_instance_on_each_host(self, instance: VrrpInstance) -> Iterator[tuple[str, VrrpInstance]]:
        """Yield (host name, VRRP instance) for each host that has this instance.

        The hosts may name the instance differently, so it is also matched by its addresses.
        """
        addresses = {virtual.address.ip for virtual in instance.addresses}
        for host in self._hosts:
            for one in host.conf.instances:
                if one.name == instance.name or addresses & {virtual.address.ip for virtual in one.addresses}:
                    yield host.name, one
                    break

    def _unique_id(self, name: str) -> str:
        """Reserve and return a valid, unused resource id that is as close as possible to `name`."""
        wanted = re.sub(r"[^A-Za-z0-9_.-]", "-", name).strip("-.") or "address"
        wanted = wanted if wanted[0].isalpha() else f"vip-{wanted}"
        found, number = wanted, 2
        while found in self._names:
            found, number = f"{wanted}-{number}", number + 1
        self._names.add(found)
        given = [one.name for one in self._conf.instances] + [one.name for one in self._conf.scripts]
        if found != name and name in given:
            self._remarks.append(f"{name} is called {found} here")
        return found


def _health_check_lines(name: str, script: CheckScript) -> Iterator[str]:
    counts = "".join(f" {word}={count}" for word, count in (("fall", script.fall), ("rise", script.rise)) if count > 1)
    timeout = f" timeout={_format_cib_duration(script.timeout_ms)}" if script.timeout_ms else ""
    port = _DEV_TCP_CHECK_PATTERN.fullmatch(script.command.strip())
    params = (
        f"{format_name_value('check', f'{port[1]}:{port[2]}' if port else to_shell_command(script.command))}{counts}{timeout}"
    )
    interval = _format_cib_duration(script.interval_ms)
    yield f"primitive {name} ocf:standfast:check params {params} op monitor interval={interval} timeout=20s"
    yield f"clone {name}-everywhere {name}"


def _remark_on_unsupported_statement(statement_text: str) -> str:
    if statement_text.startswith("virtual_server"):
        return f"{statement_text}: keep keepalived for LVS, or use a load balancer such as HAProxy"
    if statement_text.startswith("use_vmac"):
        return f"{statement_text}: an address has no MAC of its own here"
    if statement_text.startswith(("vrrp_track_process", "track_process")):
        return f'{statement_text}: a check as well, ocf:standfast:check with check="pidof PROCESS"'
    if statement_text.startswith(("notification_email", "smtp_")):
        return f"{statement_text}: standfast-alert-mail sends mail here (crm configure help alert)"
    if statement_text.startswith("user "):
        return f"{statement_text}: checks run as root here"
    return statement_text
