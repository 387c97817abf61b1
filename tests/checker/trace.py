"""The record of one run: what was configured, what was done to the cluster, and what the cluster did."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum, auto
from math import inf

from tests.checker.configuration import Configuration
from tests.checker.times import INSTANT_S, Times


class Fault(StrEnum):
    """What a rig does to a cluster. A comment names the entry's subject, if it has one."""

    POWER_OFF = auto()
    FROZEN = auto()
    HUNG = auto()  # The daemon: engine, manager or keeper.
    DEAD = auto()  # The daemon.
    SHUTDOWN = auto()
    CUT = auto()  # The node that gets no cluster traffic from this one.
    LAN_CUT = auto()  # The node or client to which the addresses' network is cut, in either direction.
    ONE_WAY = auto()  # The node that still hears this one, despite a LAN_CUT between them.
    NO_CARRIER = auto()  # On the network of the clients.
    NO_SECOND_CARRIER = auto()  # On the other network, eth1.
    PACKET_LOSS = auto()
    POOR_NETWORK = auto()  # Loss or jitter that the cluster must tolerate, but that may slow it down.
    OVERLOAD = auto()
    BAD_DISK = auto()  # "fails" if writes fail at once. Otherwise they are slow.
    LOST_DISK = auto()  # "restored" if an older state has taken its place. Otherwise it is empty or damaged.
    CRASH = auto()  # The service that dies, or the address that somebody deletes.
    SICK = auto()  # The node's health checks fail.
    BAD_AGENT = auto()  # The resource.
    LYING_AGENT = auto()  # The resource.
    BAD_FENCE_DEVICE = auto()
    FALSE_FENCING = auto()
    NO_THIRD_VOTE = auto()
    FORCED_QUORUM = auto()
    BAD_CLOUD = auto()
    FOREIGN_HOLDER = auto()  # The address.
    ADDED_BY_HAND = auto()  # The address.


class Seen(StrEnum):
    """What a rig observes."""

    COMMAND = auto()  # From when it is typed until its answer. The action is a `Setting`'s, or "cleanup".
    CALL = auto()  # An agent works on the resource.
    ADDRESS = auto()  # The node's kernel has the address.
    ROUTE = auto()  # The provider sends the address's traffic to the node.
    REACHED = auto()  # The node answers a client of the address, which follows ARP, a router's table or a provider's route.
    UNANSWERED = auto()  # The client gets no answer from the address.
    LINK_DOWN = auto()  # The node's kernel sees its NO_CARRIER. It does not if a switch port only ceases to forward.
    FENCING = auto()  # A fence agent works against the node.
    WATCHDOG_RESET = auto()
    EXPECTED_VOTES = auto()  # An administrator sets them on the node. The subject is their number.
    STOP_WITHOUT_MANAGER = auto()  # The cluster is stopped on the node while its manager is away after a crash.
    PLANNED_RESTART = auto()  # The node's manager ends, and has announced that it returns.
    KILLED_IN_SHUTDOWN = auto()  # The node's manager dies before it has finished its SHUTDOWN.
    NO_DISK_ACCESS = auto()  # Fencing keeps the node from the shared disk.
    CONFIRMED = auto()  # A user was told that the node has saved the change.
    AGREED = auto()  # The node is online beside all others that have this entry at the same moment, with one configuration.
    READ = auto()  # The subject lists the changes that the node's configuration has, or reports as conflicts.


@dataclass(slots=True)
class Entry:
    """Something that lasted from `begin_s` to `end_s`. Addresses are named by their resources."""

    kind: Fault | Seen
    begin_s: float
    end_s: float = inf
    node: str = ""
    subject: str = ""
    action: str = ""
    exit_code: int | None = None


class Trace:
    def __init__(self, configuration: Configuration, entries: Iterable[Entry] = ()) -> None:
        self.configuration = configuration
        self._entries: dict[Fault | Seen, list[Entry]] = defaultdict(list)
        for entry in entries:
            self._entries[entry.kind].append(entry)

    def begin(self, kind: Fault | Seen, at_s: float, node: str = "", subject: str = "", action: str = "") -> Entry:
        """Record and return an entry that lasts until the caller sets its end."""
        entry = Entry(kind, at_s, inf, node, subject, action)
        self._entries[kind].append(entry)
        return entry

    def event(self, kind: Fault | Seen, at_s: float, node: str = "", subject: str = "") -> None:
        self.begin(kind, at_s, node, subject).end_s = at_s

    def entries(self, *kinds: Fault | Seen, node: str | None = None, subject: str | None = None) -> list[Entry]:
        found = (entry for kind in kinds for entry in self._entries[kind])
        return [entry for entry in found if node in (None, entry.node) and subject in (None, entry.subject)]

    def times(self, *kinds: Fault | Seen, node: str | None = None, subject: str | None = None) -> Times:
        return times_of(self.entries(*kinds, node=node, subject=subject))

    def text(self) -> str:
        """Return one line for each entry, in the order of their beginnings."""
        lines = []
        for entry in sorted(self.entries(*Fault, *Seen), key=lambda entry: entry.begin_s):
            words = [entry.kind, entry.node, entry.subject, entry.action, entry.exit_code and f"exit {entry.exit_code}"]
            lines.append(f"{entry.begin_s:9.3f} {entry.end_s:9.3f}  {' '.join(filter(None, words))}")
        return "\n".join(lines)


def times_of(entries: list[Entry]) -> Times:
    return Times((entry.begin_s, max(entry.end_s, entry.begin_s + INSTANT_S)) for entry in entries)
