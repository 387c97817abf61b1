"""A host's kernel (its interface, its addresses and their lifetimes, its routes) and the disk that holds the manager's journal.

A leased address ends between 20 ms before and about 1.25 s after its lifetime, as measured on Linux
(agents/ip/failover_ip.py).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from enum import StrEnum
from ipaddress import ip_network

from standfast.agents.ip import ip_effects as ip
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import EngineHost, Surroundings

NIC = "eth0"
NETWORK, DEFAULT = "172.16.0.0/24", "0.0.0.0/0"
ADDRESS = "172.16.0.100"
"""The failover IP, unless the user's configuration has others."""
EARLY_US, USUAL_US, LATE_US = 20 * US_PER_MS, 400 * US_PER_MS, 1_250 * US_PER_MS


@dataclass(slots=True)
class HeldAddress:
    """An address, up since `since_us` (of the world); `ends_us` by the host's own clock, None for ever; `put` counts renewals."""

    seen: ip.AddressSeen
    ends_us: int | None
    put: int
    since_us: int = 0


class SimulatedKernel:
    """One host's. `changed` is called after each change that netlink would report, `expired` when an address is gone because it
    was not renewed."""

    def __init__(self, world: Surroundings, host: EngineHost, chance: SeededRandom) -> None:
        self._world, self.host, self._chance = world, host, chance
        self.networks: tuple[str, ...] = ()
        """Networks that the interface has an address in, beside NETWORK."""
        self.refused: set[str] = set()
        """Addresses that it refuses to add."""
        self.held: dict[str, HeldAddress] = {}
        self.routes = self.own_routes()
        self.lost_routes: tuple[ip.SourcedRoute, ...] = ()
        """Those that went with their source address since a keeper last looked."""
        self.carrier = True
        self.is_forwarded = True
        """Whether the switch's port passes frames; after the carrier came back it may take its time."""
        self.is_frozen = False
        self.watched: dict[str, None] = {}
        self.contacts: dict[str, int] = {}
        self.changed: Callable[[], None] = lambda: None
        self.expired: Callable[[str], None] = lambda _address: None
        self._puts = self._plugs = 0

    @property
    def is_awake(self) -> bool:
        """Whether the kernel runs."""
        return self.host.is_powered and not self.is_frozen

    @property
    def runs(self) -> bool:
        """Whether it can answer other hosts."""
        return self.is_awake and self.carrier and self.is_forwarded

    def put(self, effect: ip.PutAddress) -> str:
        """Add or renew; returns the error, "" when done."""
        if effect.ip in self.refused:
            return "the kernel refuses it (rehearsed)"
        if self.host.local_us(self._world.now_us) >= effect.before_us:
            return f"too late to put {effect.ip}: this node was paused just before the system call"
        self._puts += 1
        ends_us = None
        if effect.valid_s is not None:
            late_us = self._chance.between(-EARLY_US, LATE_US if self._chance.happens(30) else USUAL_US)
            ends_us = self.host.local_us(self._world.now_us) + effect.valid_s * US_PER_S + late_us
        is_new = effect.ip not in self.held
        seen = ip.AddressSeen(effect.interface, effect.ip, effect.prefix, effect.label or "", effect.valid_s)
        since_us = self._world.now_us if is_new else self.held[effect.ip].since_us
        self.held[effect.ip] = HeldAddress(seen, ends_us, self._puts, since_us)
        self._arm(effect.ip)
        if is_new:
            self.changed()
        return ""

    def drop(self, address: str) -> None:
        if self.held.pop(address, None) is not None:
            gone = [network for network, route in self.routes.items() if route.source == address]
            self.lost_routes += tuple(map(self.routes.pop, gone))
            self.changed()

    def own_routes(self) -> dict[str, ip.SourcedRoute]:
        """As the host boots with them, by their network."""
        connected = ip.SourcedRoute(NETWORK, address_of(self.host.id), is_connected=True, is_hosts_own=True)
        return {NETWORK: connected, DEFAULT: ip.SourcedRoute(DEFAULT, "", is_connected=False, is_hosts_own=True)}

    def put_route(self, route: ip.SourcedRoute) -> None:
        """As Linux, it refuses a source that the host does not have, and a gateway that it cannot reach."""
        if route.source in ("", address_of(self.host.id), *self.held) and (route.is_connected or NETWORK in self.routes):
            self.routes.setdefault(route.network, route)
            self.changed()

    def _arm(self, address: str) -> None:
        held = self.held[address]
        if held.ends_us is not None:
            number = held.put
            self._world.at(max(0, self.host.world_us(held.ends_us) - self._world.now_us), lambda: self._expire(address, number))

    def _expire(self, address: str, number: int) -> None:
        held = self.held.get(address)
        if held is not None and held.put == number and not self.is_frozen and self.host.is_powered:
            assert held.ends_us is not None
            if self.host.local_us(self._world.now_us) >= held.ends_us:
                self.drop(address)
                self.expired(address)
            else:
                self._arm(address)  # the machine was paused meanwhile, with its clock

    def thaw(self) -> None:
        """The machine runs again: timers that are due fire now."""
        self.is_frozen = False
        for address, held in list(self.held.items()):
            if held.ends_us is not None:
                self._expire(address, held.put)

    def unplug(self) -> None:
        """The carrier goes, and with it, as on Linux, the kernel's table of neighbours."""
        self.carrier = self.is_forwarded = False
        self.contacts.clear()
        self.changed()

    def plug_in(self, port_ms: int, forwards: Callable[[], None]) -> None:
        """The carrier comes; the switch's port forwards so much later, and reports it, unless it was unplugged meanwhile."""
        self.carrier = True
        self.changed()
        self._plugs += 1
        number = self._plugs

        def forward() -> None:
            if self.carrier and self._plugs == number:
                self.is_forwarded = True
                forwards()

        self._world.at(port_ms * US_PER_MS, forward) if port_ms else forward()

    def boot(self) -> None:
        """Power is back: only the host's configured addresses are left."""
        self.held.clear()
        self.routes, self.lost_routes = self.own_routes(), ()
        self.watched.clear()
        self.contacts.clear()

    def report(self) -> ip.NetworkChanged:
        """What netlink reports; each lost route once."""
        lost, self.lost_routes = self.lost_routes, ()
        return ip.NetworkChanged(self.state(), lost)

    def state(self) -> ip.NetworkState:
        link = ip.Interface(NIC, 2, mac_of(self.host.id), is_up=True, carrier=self.carrier)
        own = [(str(network[-1 - self.host.id]), network.prefixlen) for network in map(ip_network, self.networks)]
        own.append((address_of(self.host.id), 24))
        permanent = (ip.AddressSeen(NIC, address, prefix, NIC, None, frozenset({"permanent"})) for address, prefix in own)
        connected = (route.network for route in self.routes.values() if route.is_connected)
        routes = tuple(ip.Route(network, NIC, 0) for network in (*connected, *self.networks))
        return ip.NetworkState((link,), (*permanent, *(held.seen for held in self.held.values())), routes)


def address_of(node: NodeId) -> str:
    """A node's own address on the segment."""
    return f"172.16.0.{10 + node}"


def mac_of(node: int) -> bytes:
    return bytes([2, 0, 0, 0, 0, node])


SLOW_US_MAX = 2_000 * US_PER_MS


class DiskFault(StrEnum):
    """What is wrong with the disk."""

    NONE = "none"
    FULL = "full"  # a part of the last write is there
    FSYNC = "fsync"  # fsync fails; what was written may be there or not
    READ_ONLY = "read-only"  # nothing can be written, and what is there can be read
    EIO = "eio"  # nothing can be written, nor read by the next process
    SLOW = "slow"


@dataclass(slots=True)
class PendingWrite:
    """A write that has begun. `rewrite` replaces the file by rename: all of it or nothing."""

    data: bytes
    rewrite: bool


@dataclass(slots=True)
class SimulatedDisk:
    """One journal file. Invariant: once a write or fsync has failed, every later one fails too, until `reopen` (as in
    runtime/journal_file.py)."""

    chance: SeededRandom
    durable: bytes = b""
    disk_fault: DiskFault = DiskFault.NONE
    has_failed: bool = False
    pending_writes: list[PendingWrite] = field(default_factory=list)
    backup: bytes = b""

    @property
    def works(self) -> bool:
        return self.disk_fault in (DiskFault.NONE, DiskFault.SLOW)

    def latency_us(self) -> int:
        """How long the next write takes, fsync included."""
        if self.disk_fault is DiskFault.SLOW:
            return self.chance.between(100 * US_PER_MS, SLOW_US_MAX)
        return self.chance.between(300, 8_000)

    def land(self) -> str:
        """The oldest write ends; returns the system call's error, "" for success."""
        write = self.pending_writes.pop(0)
        if self.has_failed:
            return "not trusted any more"
        if self.works:
            self.durable = write.data if write.rewrite else self.durable + write.data
            return ""
        self.has_failed = True
        if self.disk_fault is DiskFault.FULL:
            self._tear(write)
            return "No space left on device"
        if self.disk_fault is DiskFault.READ_ONLY:
            return "Read-only file system"
        if self.disk_fault is DiskFault.FSYNC and self.chance.happens(500) and not write.rewrite:
            self.durable += write.data
        return "Input/output error"

    def reopen(self) -> bool:
        """Whether the disk takes writes again: the next one replaces the file."""
        self.has_failed = not self.works
        return not self.has_failed

    def end_of_process(self) -> None:
        """The process has ended: of what is in flight, any part may have reached the disk, the last write incompletely."""
        while self.pending_writes:
            write = self.pending_writes.pop(0)
            if self.has_failed or self.disk_fault in (DiskFault.FULL, DiskFault.READ_ONLY, DiskFault.EIO):
                continue
            reached = self.chance.below(3)
            if reached == 0:
                self._tear(write)
                self.pending_writes.clear()
            elif reached == 1:
                self.durable = write.data if write.rewrite else self.durable + write.data
            else:
                self.pending_writes.clear()
        self.has_failed = False

    def rot(self) -> None:
        """One byte of the file changes."""
        if self.durable:
            at = self.chance.below(len(self.durable))
            self.durable = self.durable[:at] + bytes([self.durable[at] ^ (1 + self.chance.below(255))]) + self.durable[at + 1 :]

    def _tear(self, write: PendingWrite) -> None:
        if not write.rewrite:  # what is written aside is no part of the journal before its rename
            self.durable += write.data[: self.chance.below(len(write.data) + 1)]
