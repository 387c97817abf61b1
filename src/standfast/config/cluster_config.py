"""The syntax of corosync.conf, and the frozen dataclasses that hold its typed values.

These defaults apply to values that the file does not set:

    key                          Standfast    Corosync 3.1   reason
    totem.token                  adaptive     3000 ms        375 to 1000 ms; a configured token is never undercut
    totem.token_coefficient      0 ms         650 ms         650 ms if token sets the shortest timeout, as in Corosync
    standfast.silence_floor_ms   375 ms       -              the adaptive timeout stays between this and token
    standfast.lease_ms           1750 ms      -              above the timeout, within an address's reserve (2 s)
    totem.interface.mcastport    5405 + link  5405 + link
    quorum.*, logging.*          as Corosync

The syntax is Corosync's (3.1.7 exec/coroparse.c, parse_section). Each line is `name {`, `key: value` or `}`. A `#` starts a
comment only at the beginning of a line. A `{` anywhere in a line opens a section. Otherwise the first `:` separates the key
from the value. Corosync stops at the first error, whereas this parser reports all errors with line and column.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import field
from typing import Literal

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.report import Report, error
from standfast.base.text_input import decode_leniently, replace_unicode_spaces
from standfast.config.corosync_timers import CorosyncTimers

COROSYNC_CONF_BYTES_MAX = 1 << 20
LINE_BYTES_MAX = 510  # Corosync reads lines into char[512], including the newline and NUL.
SETTING_LINES_MAX = 6_000
"""The most lines that are neither blank nor comments. 384 nodes with eight links each need about 5,000."""
SECTION_NESTING_MAX = 8
PARSE_ERRORS_MAX = 50
_CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")

Place = tuple[int, int]
"""A position in the file, as (line, column)."""


@dataclass(frozen=True, slots=True)
class KeyValueLine:
    """One `key: value` line of corosync.conf. Its position is ignored in comparisons."""

    key: str
    value: str
    line: int = field(default=0, compare=False)
    key_column: int = field(default=0, compare=False)
    value_column: int = field(default=0, compare=False)

    @property
    def source_position(self) -> Place:
        return self.line, self.key_column

    @property
    def value_source_position(self) -> Place:
        return self.line, self.value_column


@dataclass(frozen=True, slots=True)
class Section:
    """A `name { ... }` section. The root section has an empty name. `end_line` is the line of the closing brace."""

    name: str
    items: tuple[KeyValueLine | Section, ...]
    line: int = field(default=0, compare=False)
    column: int = field(default=0, compare=False)
    end_line: int = field(default=0, compare=False)

    @property
    def source_position(self) -> Place:
        return self.line, self.column

    def pairs(self) -> Iterator[KeyValueLine]:
        """Yield the key-value items directly in this section, in file order."""
        return (item for item in self.items if isinstance(item, KeyValueLine))

    def sections(self, *path: str) -> list[Section]:
        """Return all nested sections at `path`, in file order, for example `sections("nodelist", "node")`."""
        found = [self]
        for name in path:
            found = [item for outer in found for item in outer.items if isinstance(item, Section) and item.name == name]
        return found


@dataclass(slots=True)
class _OpenSection:
    """A section that the parser has opened but not yet closed."""

    name: str
    place: Place
    items: list[KeyValueLine | Section] = field(default_factory=list)


class _CorosyncConfParser:
    """A line-by-line parser of corosync.conf. Invariant: `stack[0]` is the root section and is never popped."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.reports: list[Report] = []
        self.error_count = 0
        self.setting_lines = 0
        self.stack = [_OpenSection("", (0, 0))]

    def add_error(self, position: Place, code: str, what: str, why: str, remedy: str) -> None:
        self.error_count += 1
        if len(self.reports) < PARSE_ERRORS_MAX:
            self.reports.append(error(f"config.{code}", what, why, remedy, f"{self.file}:{position[0]}:{position[1]}"))

    def parse_line(self, number: int, text: str) -> None:
        """Parse one line, given without its newline. Comments and empty lines are skipped."""
        stripped = text.strip(" \t")
        if not stripped or stripped.startswith("#"):
            return

        self.setting_lines += 1
        place = number, text.index(stripped[0]) + 1
        if junk := _CONTROL_CHARACTER.search(text):
            place, remedy = (number, junk.end()), "is this the right file? `file` shows its type"
            self.add_error(place, "not-text", "a control character in the text", "corosync.conf is plain text", remedy)
        elif "{" in text:
            self._open_section(place, text)
        elif ":" in text:
            self._add_item(place, text)
        elif stripped == "}" and len(self.stack) > 1:
            self._close_section(number)
        elif stripped == "}":
            remedy = "remove it, or look for a section closed too early"
            self.add_error(place, "brace", "unmatched closing brace", "no section is open here", remedy)
        elif "}" in text:
            self.add_error(place, "brace", "extra text beside a closing brace", repr(stripped), "put the } on a line of its own")
        else:
            why = f"{_truncate_for_message(stripped)!r} is not `key: value`, `section {{` or `}}`"
            self.add_error(place, "line", "unrecognized line", why, "add the colon, or start the line with # for a comment")

    def _open_section(self, position: Place, text: str) -> None:
        before, _, after = text.partition("{")
        name, rest = before.strip(" \t:{"), after.strip(" \t")
        if not name:
            self.add_error(position, "brace", "a brace without a section name", "", "for example: totem {")
            name = "?"
        if rest:
            what, remedy = f"text after the brace of `{name} {{`", "put what follows on lines of its own, and the } too"
            self.add_error((position[0], len(before) + 2), "brace", what, repr(_truncate_for_message(rest)), remedy)
            if rest.endswith("}"):
                return
        if len(self.stack) > SECTION_NESTING_MAX:
            self.add_error(
                position, "depth", "sections are nested too deep", f"more than {SECTION_NESTING_MAX}", "look for a missing }"
            )
        self.stack.append(_OpenSection(name, position))

    def _add_item(self, position: Place, text: str) -> None:
        before, _, after = text.partition(":")
        key, value = before.strip(" \t"), after.strip(" \t")
        if not key:
            self.add_error(position, "line", "a value without a key", repr(_truncate_for_message(value)), "write key: value")
            return
        value_column = len(before) + 2 + (len(after) - len(after.lstrip(" \t")))
        self.stack[-1].items.append(KeyValueLine(key, value, *position, value_column))

    def _close_section(self, last_line: int) -> None:
        done = self.stack.pop()
        # Discard a section that is nested too deeply, so that walking the tree cannot overflow the stack.
        if len(self.stack) <= SECTION_NESTING_MAX:
            self.stack[-1].items.append(Section(done.name, tuple(done.items), *done.place, last_line))

    def finish(self, last_line: int) -> Section:
        """Report each unclosed section as an error, and return the root section."""
        for left in self.stack[:0:-1]:
            what, why = f"the section `{left.name} {{` is never closed", f"the file ends at line {last_line}"
            self.add_error(left.place, "truncated", what, why, "add the missing }, or fetch the whole file again")
            self._close_section(last_line)
        return Section("", tuple(self.stack[0].items), 0, 0, last_line)


def decode_corosync_conf(data: bytes) -> str:
    """Return the text of a corosync.conf. Like Corosync, take Latin-1's no-break space for a space."""
    return decode_leniently(re.sub(rb"(?<![\x80-\xff])\xa0+", b" ", data))


def parse_section_tree(data: bytes | str, file: str) -> tuple[Section, list[Report]]:
    """Parse a corosync.conf, and return its section tree with the errors and warnings found.

    Parsing stops after PARSE_ERRORS_MAX errors. This never raises, whatever the input.
    """
    raw = data.encode("utf-8", "surrogateescape") if isinstance(data, str) else data
    reader = _CorosyncConfParser(file)
    if len(raw) > COROSYNC_CONF_BYTES_MAX:
        why = f"{len(raw)} bytes, the limit is {COROSYNC_CONF_BYTES_MAX}"
        reader.add_error((1, 1), "too-large", "the file is too large to be a corosync.conf", why, "is this the right file?")
        return Section("", ()), reader.reports

    lines = replace_unicode_spaces(decode_corosync_conf(raw)).split("\n")
    for number, text in enumerate(lines, 1):
        if reader.error_count >= PARSE_ERRORS_MAX:
            break  # Stop at the error limit: further errors would not be shown.
        if reader.setting_lines > SETTING_LINES_MAX:
            break
        size = len(text) if text.isascii() else len(text.encode("utf-8", "replace"))
        if size > LINE_BYTES_MAX:
            why, remedy = f"{size} bytes, the limit is {LINE_BYTES_MAX}", "split it, or shorten the comment"
            reader.add_error((number, LINE_BYTES_MAX + 1), "line-too-long", "the line is too long", why, remedy)
        else:
            reader.parse_line(number, text)

    if reader.setting_lines > SETTING_LINES_MAX:
        why = f"more than {SETTING_LINES_MAX} lines, not counting comments"
        reader.add_error((1, 1), "too-large", "the file has too many settings", why, "is this the right file?")
        return Section("", ()), reader.reports
    return reader.finish(len(lines)), reader.reports


def _truncate_for_message(text: str) -> str:
    """Truncate text to 40 characters for use in a message."""
    return text if len(text) <= 40 else text[:37] + "..."


DEFAULT_TOKEN_MS = 1000
DEFAULT_TOKEN_COEFFICIENT_MS = 0
TOKEN_MS_MAX = 3_600_000
DEFAULT_TOKEN_WARNING_PERCENT = 75
DEFAULT_FAILURE_TIMEOUT_FLOOR_MS = 375
DEFAULT_MEMBERSHIP_LEASE_MS = 1750
DEFAULT_PATIENCE_NODES_MAX = 3
"""With up to this many nodes, Corosync's defaults ride out no more than the 5 s that Standfast's own do (ADR 0036)."""
DEFAULT_FIRST_LINK_PORT = 5405
LINKS_MAX = 8
DEFAULT_AUTHKEY_PATH = "/etc/corosync/authkey"


@dataclass(frozen=True, slots=True)
class LinkConfig:
    """The settings of one cluster link. All nodes use the UDP `port`. In passive mode the highest `priority` is preferred."""

    number: int
    port: int
    bindnetaddr: str = ""
    priority: int = 1


@dataclass(frozen=True, slots=True)
class TotemConfig:
    """The `totem` section. `token_ms` is the failure detection timeout for two nodes, before token_coefficient is added."""

    cluster_name: str = ""
    config_version: int = 0
    transport: str = "knet"
    token_ms: int = DEFAULT_TOKEN_MS
    token_coefficient_ms: int = DEFAULT_TOKEN_COEFFICIENT_MS
    token_warning_percent: int = DEFAULT_TOKEN_WARNING_PERCENT
    ip_version: str = "ipv6-4"
    ip_dscp: int = 0
    keyfile: str = DEFAULT_AUTHKEY_PATH
    key: str = ""
    link_mode: str = "passive"
    netmtu: int = 0
    clear_node_high_bit: bool = False
    block_unlisted_ips: bool = True
    links: tuple[LinkConfig, ...] = (LinkConfig(0, DEFAULT_FIRST_LINK_PORT),)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """One `node` section of the nodelist.

    `addresses` holds (link number, IP address or unresolved host name), sorted by link. `name` is empty if the file gives
    none, in which case the node uses its `uname -n`. `position` is the zero-based index in the nodelist.
    """

    id: NodeId
    name: str
    addresses: tuple[tuple[int, str], ...]
    votes: int
    position: int
    is_witness: bool = False
    """True if the node only votes. It runs the engine alone, and is unknown to the managers."""

    def address(self, link: int) -> str | None:
        return dict(self.addresses).get(link)


@dataclass(frozen=True, slots=True)
class DeviceConfig:
    """The `quorum.device` section of corosync.conf, which configures a third vote such as corosync-qnetd.

    `settings` holds (key path below `device`, value) pairs. `is_usable` is true if Standfast can use the device as configured.
    The cluster then asks the device for its vote whenever the cluster has two nodes.
    """

    model: str
    votes: int | None
    timeout_ms: int
    sync_timeout_ms: int
    master_wins: bool
    settings: tuple[tuple[str, str], ...] = ()
    # Nodes compare their configurations by repr(), which omits `is_usable` because it is derived from the other settings.
    is_usable: bool = field(default=False, repr=False)


@dataclass(frozen=True, slots=True)
class QuorumConfig:
    """The `quorum` section.

    An empty `provider` disables quorum, so every partition may run resources. If `expected_votes` is None, the nodelist's
    total is used. `auto_tie_breaker_node` is "lowest", "highest" or a space-separated list of node ids.
    """

    provider: str = ""
    expected_votes: int | None = None
    two_node: bool = False
    wait_for_all: bool = False
    auto_tie_breaker: bool = False
    auto_tie_breaker_node: str = "lowest"
    last_man_standing: bool = False
    last_man_standing_window_ms: int = 10_000
    allow_downscale: bool = False
    expected_votes_tracking: bool = False
    device: DeviceConfig | None = None


@dataclass(frozen=True, slots=True)
class LogTarget:
    """The destinations and levels of log output. `debug` is off, on or trace, and priorities use syslog's names."""

    to_stderr: bool = True
    to_logfile: bool = False
    to_syslog: bool = True
    logfile: str = ""
    logfile_priority: str = "info"
    syslog_facility: str = "daemon"
    syslog_priority: str = "info"
    debug: str = "off"


@dataclass(frozen=True, slots=True)
class LoggingConfig:
    """The `logging` section: a default target, and overrides for subsystems and daemons.

    `subsystems` holds (upper-case subsystem, target), and `daemons` holds (daemon, subsystem or "", target). Each target
    inherits the settings that its section does not override.
    """

    target: LogTarget = LogTarget()
    timestamp: str = "hires"
    subsystems: tuple[tuple[str, LogTarget], ...] = ()
    daemons: tuple[tuple[str, str, LogTarget], ...] = ()

    def target_for(self, subsystem: str, daemon: str = "corosync") -> LogTarget:
        """Return the log target for a daemon's subsystem, from the most specific matching section."""
        name = subsystem.upper()
        for wanted, sub, target in reversed(self.daemons):
            if wanted == daemon and sub == name:
                return target
        for sub, target in reversed(self.subsystems):
            if sub == name:
                return target
        for wanted, sub, target in reversed(self.daemons):
            if wanted == daemon and not sub:
                return target
        return self.target


@dataclass(frozen=True, slots=True)
class SystemConfig:
    """The real-time priority and watchdog settings from the `system` and `resources` sections."""

    sched_rr: bool = True
    may_leave_cgroup: bool = True
    priority: str = "max"
    watchdog_device: str = "off"
    watchdog_timeout_s: int = 6


@dataclass(frozen=True, slots=True)
class EtcdConfig:
    """The endpoints and credentials from the `standfast.etcd` section."""

    endpoints: tuple[str, ...] = ()
    prefix: str = ""
    ttl_s: int = 5
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    user: str = ""
    password_file: str = ""


@dataclass(frozen=True, slots=True)
class StandfastSectionConfig:
    """The `standfast` section of corosync.conf, for settings that Corosync lacks.

    `lease_given_ms` is lease_ms as written in the file, or None if the file does not set it.

    `minimum_key` says which key sets the lower bound of the failure detection timeout: "silence_floor_ms" or "token". It is ""
    if the file sets neither.

    `implied_coefficient_ms` is Corosync's default token_coefficient if the file sets token but no token_coefficient. Otherwise
    it is 0. The value is kept apart from totem.token_coefficient for the sake of earlier Standfast releases. Those releases
    compare totem.token_coefficient between nodes, and derive their timeouts from it.
    """

    engine: str = "embedded"
    silence_floor_ms: int = DEFAULT_FAILURE_TIMEOUT_FLOOR_MS
    lease_ms: int = DEFAULT_MEMBERSHIP_LEASE_MS
    lease_given_ms: int | None = None
    early_takeover: bool = False
    minimum_key: Literal["", "silence_floor_ms", "token"] = ""
    implied_coefficient_ms: int = 0
    corosync_timers: CorosyncTimers = CorosyncTimers()
    etcd: EtcdConfig = EtcdConfig()


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """A parsed corosync.conf. Two configurations are equal if their settings are equal, regardless of layout.

    `tree` preserves the file's structure, and `unknown` holds (path, value) for unrecognized keys. The caller
    logs `notices` once.

    Invariants (`check`): node ids, names and addresses are unique, and every link in the nodelist is in `totem.links`.
    """

    totem: TotemConfig
    nodelist: tuple[NodeConfig, ...]
    quorum: QuorumConfig
    logging: LoggingConfig
    system: SystemConfig
    own: StandfastSectionConfig
    users: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    unknown: tuple[tuple[str, str], ...] = ()
    tree: Section = field(default=Section("", ()), compare=False)
    notices: tuple[Report, ...] = field(default=(), compare=False)

    @property
    def failure_timeout_ms_max(self) -> int:
        """The maximum failure detection timeout: token + (n - 2) x token_coefficient, as defined in corosync.conf(5)."""
        return self.totem.token_ms + max(0, len(self.nodelist) - 2) * self.totem.token_coefficient_ms

    @property
    def tolerated_node_silence_ms(self) -> int:
        """How long a node may be silent without being declared down, according to the file.

        This is silence_floor_ms if that is set, otherwise Corosync's token timeout if token is set, and otherwise 0.
        """
        implied_ms = max(0, len(self.nodelist) - 2) * self.own.implied_coefficient_ms
        token_ms = min(self.failure_timeout_ms_max + implied_ms, TOKEN_MS_MAX)
        return {"silence_floor_ms": self.own.silence_floor_ms, "token": token_ms, "": 0}[self.own.minimum_key]

    @property
    def corosync_equivalent_timeout_ms(self) -> int:
        """The timeout with which a cluster with services or fencing rides out the silence that Corosync would.

        It adds room for the heartbeats around that silence, but never exceeds Corosync's own timeout. It is 0 if
        silence_floor_ms overrides it, or if Standfast's default is enough.
        """
        timers, node_count = self.own.corosync_timers, len(self.nodelist)
        is_tuned = timers.token_ms is not None or timers.consensus_ms is not None
        if self.own.minimum_key == "silence_floor_ms" or (not is_tuned and node_count <= DEFAULT_PATIENCE_NODES_MAX):
            return 0
        timeout_ms = timers.ridden_out_silence_ms(node_count) + DEFAULT_FAILURE_TIMEOUT_FLOOR_MS
        return min(timeout_ms, timers.detection_ms(node_count), TOKEN_MS_MAX)

    @property
    def effective_token_ms(self) -> int:
        """Return the token timeout as Corosync would calculate it from the file, but at least a configured silence_floor_ms.

        The result includes token_coefficient for each node beyond two, even if the coefficient is only Corosync's default.
        """
        return max(self.failure_timeout_ms_max, self.tolerated_node_silence_ms)

    @property
    def expected_votes(self) -> int:
        """The cluster's total votes: the configured expected_votes, or otherwise the sum over the nodelist."""
        return self.quorum.expected_votes or sum(node.votes for node in self.nodelist)

    def node(self, node_id: int) -> NodeConfig | None:
        return next((node for node in self.nodelist if node.id == node_id), None)

    def port(self, link: int) -> int:
        """Return the UDP port of the link with this number."""
        return next(entry.port for entry in self.totem.links if entry.number == link)

    def check(self) -> None:
        ids = [node.id for node in self.nodelist]
        names = [node.name for node in self.nodelist if node.name]
        places = [place for node in self.nodelist for place in node.addresses]
        for unique in (ids, names, places):
            assert len(set(unique)) == len(unique)
        links = {link.number for link in self.totem.links}
        assert {link for link, _ in places} <= links
