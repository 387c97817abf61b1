"""The grammar of corosync.conf, and its content as frozen, typed values.

If the file has no value, our defaults apply:

| what | ours | Corosync 3.1 | why |
|---|---|---|---|
| totem.token | 1000 ms | 3000 ms | detection is direct; there it is token + consensus |
| totem.token_coefficient | 0 ms | 650 ms | the number of nodes does not slow direct heartbeats |
| standfast.silence_floor_ms | 375 ms | - | the adaptive bound follows what was observed, between this and token |
| standfast.lease_ms | 1750 ms | - | longer than the bound, shorter than the kernel's lease of an address (2 s) |
| totem.interface.mcastport | 5405 + link | 5405 + link | the same |
| quorum.*, logging.* | as Corosync | | the same |

The grammar is Corosync's (3.1.7 exec/coroparse.c, parse_section). Each line is `name {`, `key: value` or `}`. A `#` starts a
comment only as the first character of a line. A `{` anywhere opens a section; otherwise the first `:` splits key from value.
Corosync stops at the first mistake; this reader reports them all, with line and column.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.report import Report, error
from standfast.base.text_input import plain_spaces, read_text

FILE_BYTES_MAX = 1 << 20
LINE_BYTES_MAX = 510  # the original reads into char[512]: 510, the newline and the final zero
DEPTH_MAX = 8
REPORTS_MAX = 50

Place = tuple[int, int]
"""Line and column."""


@dataclass(frozen=True, slots=True)
class Item:
    """One `key: value` line. Its place does not count when two are compared."""

    key: str
    value: str
    line: int = field(default=0, compare=False)
    key_column: int = field(default=0, compare=False)
    value_column: int = field(default=0, compare=False)

    @property
    def place(self) -> Place:
        return self.line, self.key_column

    @property
    def value_place(self) -> Place:
        return self.line, self.value_column


@dataclass(frozen=True, slots=True)
class Section:
    """`name { ... }`; the whole file is the section named "". `end_line` is the line of its closing brace."""

    name: str
    items: tuple[Item | Section, ...]
    line: int = field(default=0, compare=False)
    column: int = field(default=0, compare=False)
    end_line: int = field(default=0, compare=False)

    @property
    def place(self) -> Place:
        return self.line, self.column

    def pairs(self) -> Iterator[Item]:
        """The keys that stand directly in this section, in order."""
        return (item for item in self.items if isinstance(item, Item))

    def sections(self, *path: str) -> list[Section]:
        """All sections at a path below this one, in order: `sections("nodelist", "node")`."""
        found = [self]
        for name in path:
            found = [item for outer in found for item in outer.items if isinstance(item, Section) and item.name == name]
        return found


@dataclass(slots=True)
class _Open:
    """A section whose closing brace has not come yet."""

    name: str
    place: Place
    items: list[Item | Section] = field(default_factory=list)


class _Reader:
    """Reads line by line. Invariant: `stack[0]` is the file itself and is never closed. `mistakes`: how many were found."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.reports: list[Report] = []
        self.mistakes = 0
        self.stack = [_Open("", (0, 0))]

    def complain(self, place: Place, code: str, what: str, why: str, remedy: str) -> None:
        self.mistakes += 1
        if len(self.reports) < REPORTS_MAX:
            self.reports.append(error(f"config.{code}", what, why, remedy, f"{self.file}:{place[0]}:{place[1]}"))

    def feed(self, number: int, text: str) -> None:
        """One line without its end. Comments and empty lines are not in the tree."""
        stripped = text.strip(" \t")
        if not stripped or stripped.startswith("#"):
            return

        place = number, text.index(stripped[0]) + 1
        junk = next((at for at, char in enumerate(text, 1) if (char < " " and char != "\t") or char == "\x7f"), 0)
        if junk:
            remedy = "is this the right file? `file` shows its type"
            self.complain((number, junk), "not-text", "a control character in the text", "corosync.conf is plain text", remedy)
        elif "{" in text:
            self._opened(place, text)
        elif ":" in text:
            self._keyed(place, text)
        elif stripped == "}" and len(self.stack) > 1:
            self._end(number)
        elif stripped == "}":
            remedy = "remove it, or look for a section closed too early"
            self.complain(place, "brace", "unmatched closing brace", "no section is open here", remedy)
        elif "}" in text:
            self.complain(place, "brace", "extra text beside a closing brace", repr(stripped), "put the } on a line of its own")
        else:
            why = f"{_short(stripped)!r} is not `key: value`, `section {{` or `}}`"
            self.complain(place, "line", "unrecognized line", why, "add the colon, or start the line with # for a comment")

    def _opened(self, place: Place, text: str) -> None:
        before, _, after = text.partition("{")
        name, rest = before.strip(" \t:{"), after.strip(" \t")
        if not name:
            self.complain(place, "brace", "a brace without a section name", "", "for example,: totem {")
            name = "?"
        if rest:
            what, remedy = f"text after the brace of `{name} {{`", "put what follows on lines of its own, and the } too"
            self.complain((place[0], len(before) + 2), "brace", what, repr(_short(rest)), remedy)
            if rest.endswith("}"):
                return
        if len(self.stack) > DEPTH_MAX:
            self.complain(place, "depth", "sections are nested too deep", f"more than {DEPTH_MAX}", "look for a missing }")
        self.stack.append(_Open(name, place))

    def _keyed(self, place: Place, text: str) -> None:
        before, _, after = text.partition(":")
        key, value = before.strip(" \t"), after.strip(" \t")
        if not key:
            self.complain(place, "line", "a value without a key", repr(_short(value)), "write key: value")
            return
        value_column = len(before) + 2 + (len(after) - len(after.lstrip(" \t")))
        self.stack[-1].items.append(Item(key, value, *place, value_column))

    def _end(self, last_line: int) -> None:
        done = self.stack.pop()
        if len(self.stack) <= DEPTH_MAX:  # deeper sections were reported and dropped, so code that walks the tree may recurse
            self.stack[-1].items.append(Section(done.name, tuple(done.items), *done.place, last_line))

    def finish(self, last_line: int) -> Section:
        """Close what is open (each is an error) and return the file."""
        for left in self.stack[:0:-1]:
            what, why = f"the section `{left.name} {{` is never closed", f"the file ends at line {last_line}"
            self.complain(left.place, "truncated", what, why, "add the missing }, or fetch the whole file again")
            self._end(last_line)
        return Section("", tuple(self.stack[0].items), 0, 0, last_line)


def read_tree(data: bytes | str, file: str) -> tuple[Section, list[Report]]:
    """Read a whole file, or as far as REPORTS_MAX errors. Returns what could be understood, the errors, and a warning for what
    had to be guessed; never raises for any input."""
    raw = data.encode("utf-8", "surrogateescape") if isinstance(data, str) else data
    reader = _Reader(file)
    if len(raw) > FILE_BYTES_MAX:
        why = f"{len(raw)} bytes, the limit is {FILE_BYTES_MAX}"
        reader.complain((1, 1), "too-large", "the file is too large to be a corosync.conf", why, "is this the right file?")
        return Section("", ()), reader.reports

    content, notes = read_text(raw, file)
    lines = plain_spaces(content).split("\n")
    # Comments are not used here, and those of old files are often Latin-1.
    reader.reports.extend(note for note in notes if not lines[int(note.where.rsplit(":", 2)[1]) - 1].lstrip().startswith("#"))
    for number, text in enumerate(lines, 1):
        if reader.mistakes >= REPORTS_MAX:
            break  # nobody could use what is left: the file is refused, and no more is said of it
        size = len(text) if text.isascii() else len(text.encode("utf-8", "replace"))
        if size > LINE_BYTES_MAX:
            why, remedy = f"{size} bytes, the limit is {LINE_BYTES_MAX}", "split it, or shorten the comment"
            reader.complain((number, LINE_BYTES_MAX + 1), "line-too-long", "the line is too long", why, remedy)
        else:
            reader.feed(number, text)

    return reader.finish(len(lines)), reader.reports


def _short(text: str) -> str:
    """At most 40 characters of a text that goes into a message."""
    return text if len(text) <= 40 else text[:37] + "..."


TOKEN_MS = 1000
TOKEN_COEFFICIENT_MS = 0
TOKEN_WARNING_PERCENT = 75
SILENCE_FLOOR_MS = 375
LEASE_MS = 1750
PORT_FIRST = 5405
LINKS_MAX = 8
KEYFILE = "/etc/corosync/authkey"


@dataclass(frozen=True, slots=True)
class LinkConfig:
    """One link: `port` is the UDP port of every node on it; a higher `priority` is preferred in passive mode."""

    number: int
    port: int
    bindnetaddr: str = ""
    priority: int = 1


@dataclass(frozen=True, slots=True)
class TotemConfig:
    """`totem { }`. `token_ms` is the longest silence before a node of a two-node cluster is lost; see
    ClusterConfig.silence_ms_max for the bound of this cluster."""

    cluster_name: str = ""
    config_version: int = 0
    transport: str = "knet"
    token_ms: int = TOKEN_MS
    token_coefficient_ms: int = TOKEN_COEFFICIENT_MS
    token_warning_percent: int = TOKEN_WARNING_PERCENT
    ip_version: str = "ipv6-4"
    ip_dscp: int = 0
    keyfile: str = KEYFILE
    key: str = ""
    link_mode: str = "passive"
    netmtu: int = 0
    clear_node_high_bit: bool = False
    block_unlisted_ips: bool = True
    links: tuple[LinkConfig, ...] = (LinkConfig(0, PORT_FIRST),)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """One `node { }`. `addresses` are (link, address) by link number: an IP address, or a name that could not be resolved, as
    written. `name` is "" where the file has none (such a node is known by its `uname -n`). `position` counts from 0."""

    id: NodeId
    name: str
    addresses: tuple[tuple[int, str], ...]
    votes: int
    position: int

    def address(self, link: int) -> str | None:
        return dict(self.addresses).get(link)


@dataclass(frozen=True, slots=True)
class DeviceConfig:
    """`quorum { device { } }`; `settings` are (path below device, value). `is_asked`: this cluster asks it for a vote,
    as long as it has two nodes."""

    model: str
    votes: int | None
    timeout_ms: int
    sync_timeout_ms: int
    master_wins: bool
    settings: tuple[tuple[str, str], ...] = ()
    is_asked: bool = field(default=False, repr=False)  # follows from the rest of the file; nodes compare what is in the text


@dataclass(frozen=True, slots=True)
class QuorumConfig:
    """`quorum { }`. `provider` "" means that no quorum is configured: every partition may act. `expected_votes` None means
    the sum of the nodelist. `auto_tie_breaker_node` is lowest, highest, or ids joined by blanks."""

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
    """Where log lines go and which. `debug` is off, on or trace; priorities are syslog's names."""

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
    """`logging { }`: the general target, and those of single subsystems: (subsystem in capitals, target), where a target
    repeats what its section does not change. `daemons` are (daemon, subsystem or "", target)."""

    target: LogTarget = LogTarget()
    timestamp: str = "hires"
    subsystems: tuple[tuple[str, LogTarget], ...] = ()
    daemons: tuple[tuple[str, str, LogTarget], ...] = ()

    def of(self, subsystem: str, daemon: str = "corosync") -> LogTarget:
        """The target for a subsystem of a daemon: the most specific section that fits."""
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
    """`system { }` and `resources { }`: real-time priority, watchdog."""

    sched_rr: bool = True
    may_leave_cgroup: bool = True
    priority: str = "max"
    watchdog_device: str = "off"
    watchdog_timeout_s: int = 6


@dataclass(frozen=True, slots=True)
class EtcdConfig:
    """`standfast { etcd { } }`: etcd's addresses and credentials."""

    endpoints: tuple[str, ...] = ()
    prefix: str = ""
    ttl_s: int = 5
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    user: str = ""
    password_file: str = ""


@dataclass(frozen=True, slots=True)
class OwnConfig:
    """`standfast { }`: what Corosync has no key for. `lease_given_ms` is None where the file leaves the lease to the engine."""

    engine: str = "embedded"
    silence_floor_ms: int = SILENCE_FLOOR_MS
    lease_ms: int = LEASE_MS
    lease_given_ms: int | None = None
    etcd: EtcdConfig = EtcdConfig()


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """A whole file. `tree` is what was written, so that nothing is lost; `unknown` are (path, value) that are in no table;
    `notices` are to be logged once, each on a line. Two configurations are equal when they mean the same.

    Invariant (`check`): node ids, names and addresses are unique, and each link of the nodelist is in `totem.links`."""

    totem: TotemConfig
    nodelist: tuple[NodeConfig, ...]
    quorum: QuorumConfig
    logging: LoggingConfig
    system: SystemConfig
    own: OwnConfig
    users: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    unknown: tuple[tuple[str, str], ...] = ()
    tree: Section = field(default=Section("", ()), compare=False)
    notices: tuple[Report, ...] = field(default=(), compare=False)

    @property
    def silence_ms_max(self) -> int:
        """The longest silence before a node is lost: token + (n - 2) x token_coefficient, as corosync.conf(5) defines it."""
        return self.totem.token_ms + max(0, len(self.nodelist) - 2) * self.totem.token_coefficient_ms

    @property
    def expected_votes(self) -> int:
        """Votes of the whole cluster: as written, otherwise the sum of the nodelist."""
        return self.quorum.expected_votes or sum(node.votes for node in self.nodelist)

    def node(self, node_id: int) -> NodeConfig | None:
        return next((node for node in self.nodelist if node.id == node_id), None)

    def port(self, link: int) -> int:
        """The UDP port of a link of the nodelist."""
        return next(entry.port for entry in self.totem.links if entry.number == link)

    def check(self) -> None:
        ids = [node.id for node in self.nodelist]
        names = [node.name for node in self.nodelist if node.name]
        places = [place for node in self.nodelist for place in node.addresses]
        for unique in (ids, names, places):
            assert len(set(unique)) == len(unique)
        links = {link.number for link in self.totem.links}
        assert {link for link, _ in places} <= links
