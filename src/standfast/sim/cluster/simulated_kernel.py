"""Simulates a host's kernel networking (interfaces, address lifetimes, routes) and the disk that holds its journal.

An address expires between 20 ms before and about 1.25 s after the end of its lifetime, as measured on Linux
(agents/ip/address_lease.py).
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
from standfast.sim.simulated_engine import EngineHost, SimulationWorld

NIC, LOOPBACK = "eth0", "lo"
NETWORK, DEFAULT = "172.16.0.0/24", "0.0.0.0/0"
ADDRESS = "172.16.0.100"
"""The default failover IP in simulations."""
EARLY_US, USUAL_US, LATE_US = 20 * US_PER_MS, 400 * US_PER_MS, 1_250 * US_PER_MS


@dataclass(slots=True)
class HeldAddress:
    """An IP address that has been added to a simulated host's interface.

    `since_us` is when it was added, by the simulation's global clock. `ends_us` is when it expires by the host's own clock, or
    None if it never does. `put` numbers the latest renewal, so that the expiry timers of earlier renewals can be ignored.
    """

    seen: ip.InterfaceAddress
    ends_us: int | None
    put: int
    since_us: int = 0


@dataclass(slots=True)
class SimulatedInterface:
    """The Ethernet interface eth`number` of a host, which is in the network 172.16.`number`.0/24.

    `is_forwarded` is True if the switch port forwards frames. It may begin to do so some time after the carrier returns.
    `contacts` is the neighbour table, with the time of each neighbour's last packet. `plugs` counts the returns of the carrier.
    """

    number: int
    carrier: bool = True
    is_forwarded: bool = True
    contacts: dict[str, int] = field(default_factory=dict)
    plugs: int = 0

    @property
    def name(self) -> str:
        return f"eth{self.number}"


class SimulatedKernel:
    """The network state of one simulated host.

    `changed` is called after each change that netlink would report. `expired` is called when an address's lifetime runs out.
    """

    def __init__(self, world: SimulationWorld, host: EngineHost, chance: SeededRandom) -> None:
        self._world, self.host, self._chance = world, host, chance
        self.networks: tuple[str, ...] = ()
        """Further networks in which the host's interface has a permanent address, besides the default one (NETWORK)."""
        self.has_loopback = False
        self.has_subnet = True
        """False if the host's own address on the first interface is a /32, as on many rented servers."""
        self.refused: set[str] = set()
        """The addresses that the kernel refuses to add, for fault injection."""
        self.held: dict[str, HeldAddress] = {}
        self.boot_count = 0
        self.routes = self.routes_after_boot()
        self.lost_routes: tuple[ip.RouteWithSourceAddress, ...] = ()
        """The routes that the kernel has deleted because their source address was removed. `report` returns and clears them."""
        self._foreign_deletions: set[ip.DeletedAddress] = set()
        self.interfaces = [SimulatedInterface(0)]
        """The host's interfaces, by number. The first one leads to the clients."""
        self.is_frozen = False
        self.watched: dict[str, None] = {}
        self.overheard: set[str] = set()
        """The failover IPs whose clients' ARP requests are reported to the keeper."""
        self.changed: Callable[[], None] = lambda: None
        self.expired: Callable[[str], None] = lambda _address: None
        self._puts = 0

    @property
    def is_running(self) -> bool:
        """True if the host is powered on and not frozen."""
        return self.host.is_powered and not self.is_frozen

    @property
    def carrier(self) -> bool:
        """True if the interface that leads to the clients has a carrier."""
        return self.interfaces[0].carrier

    @carrier.setter
    def carrier(self, has_carrier: bool) -> None:
        self.interfaces[0].carrier = has_carrier

    @property
    def contacts(self) -> dict[str, int]:
        """The neighbour table of the interface that leads to the clients."""
        return self.interfaces[0].contacts

    def is_reachable_on(self, number: int) -> bool:
        """Return True if the kernel is running and the switch port of this interface passes frames."""
        interface = self.interfaces[number]
        return self.is_running and interface.carrier and interface.is_forwarded

    def add_or_renew_address(self, effect: ip.PutAddress) -> str:
        """Add or renew an address. Return an error message, or "" on success."""
        if effect.ip in self.refused:
            return "the kernel refuses it (rehearsed)"
        if self.host.to_host_time_us(self._world.now_us) >= effect.before_us:
            return f"too late to put {effect.ip}: this node was paused just before the system call"
        self._puts += 1
        ends_us = None
        if effect.valid_s is not None:
            late_us = self._chance.between(-EARLY_US, LATE_US if self._chance.happens(30) else USUAL_US)
            ends_us = self.host.to_host_time_us(self._world.now_us) + effect.valid_s * US_PER_S + late_us
        is_new = effect.ip not in self.held
        seen = ip.InterfaceAddress(effect.interface, effect.ip, effect.prefix, effect.label or "", effect.valid_s)
        since_us = self._world.now_us if is_new else self.held[effect.ip].since_us
        self.held[effect.ip] = HeldAddress(seen, ends_us, self._puts, since_us)
        self._schedule_expiry(effect.ip)
        if is_new:
            self.changed()
        return ""

    def drop_address(self, address: str, *, is_by_keeper: bool = False) -> None:
        if (held := self.held.pop(address, None)) is not None:
            if not is_by_keeper:
                self._foreign_deletions.add(ip.DeletedAddress(held.seen.interface, address, held.seen.prefix))
            gone = [network for network, route in self.routes.items() if route.source == address]
            self.lost_routes += tuple(map(self.routes.pop, gone))
            self.changed()

    def routes_after_boot(self) -> dict[str, ip.RouteWithSourceAddress]:
        """Return the routes that the host has after boot, keyed by destination network."""
        connected = ip.RouteWithSourceAddress(NETWORK, permanent_address_of(self.host.id), is_connected=True, is_hosts_own=True)
        return {NETWORK: connected, DEFAULT: ip.RouteWithSourceAddress(DEFAULT, "", is_connected=False, is_hosts_own=True)}

    def add_route(self, route: ip.RouteWithSourceAddress) -> None:
        """Add a route. Like Linux, reject it if the host lacks its source address or cannot reach its gateway."""
        if route.source not in ("", permanent_address_of(self.host.id), *self.held):
            self.lost_routes += (route,)  # Report the route as lost again, as the real netlink code does.
            self.changed()
        elif route.is_connected or NETWORK in self.routes:
            self.routes.setdefault(route.network, route)
            self.changed()

    def _schedule_expiry(self, address: str) -> None:
        held = self.held[address]
        if held.ends_us is not None:
            number = held.put
            self._world.at(
                max(0, self.host.to_simulation_time_us(held.ends_us) - self._world.now_us),
                lambda: self._expire_address_if_due(address, number),
            )

    def _expire_address_if_due(self, address: str, renewal_number: int) -> None:
        held = self.held.get(address)
        if held is not None and held.put == renewal_number and not self.is_frozen and self.host.is_powered:
            assert held.ends_us is not None
            if self.host.to_host_time_us(self._world.now_us) >= held.ends_us:
                self.drop_address(address)
                self.expired(address)
            else:
                # The host's clock was paused during a freeze, so the address has some of its lifetime left.
                self._schedule_expiry(address)

    def thaw(self) -> None:
        """Unfreeze the kernel, and expire the addresses whose lifetime has ended."""
        self.is_frozen = False
        for address, held in list(self.held.items()):
            if held.ends_us is not None:
                self._expire_address_if_due(address, held.put)

    def unplug_cable(self, number: int = 0) -> None:
        """Simulate the loss of an interface's carrier, which on Linux also flushes its neighbour table."""
        interface = self.interfaces[number]
        interface.carrier = interface.is_forwarded = False
        interface.contacts.clear()
        self.changed()

    def plug_in_cable(self, forwarding_delay_ms: int, on_forwarding: Callable[[], None], number: int = 0) -> None:
        """Simulate plugging an interface's cable back in.

        The carrier returns immediately. After `forwarding_delay_ms` the switch port begins to forward frames and
        `on_forwarding` is called, unless the cable was unplugged again in the meantime.
        """
        interface = self.interfaces[number]
        interface.carrier = True
        self.changed()
        plugs = interface.plugs = interface.plugs + 1

        def forward() -> None:
            if interface.carrier and interface.plugs == plugs:
                interface.is_forwarded = True
                on_forwarding()

        self._world.at(forwarding_delay_ms * US_PER_MS, forward) if forwarding_delay_ms else forward()

    def boot(self) -> None:
        """Reset the network state as a reboot does, leaving only the host's permanent addresses and routes."""
        self.boot_count += 1
        self.held.clear()
        self._foreign_deletions.clear()
        self.routes, self.lost_routes = self.routes_after_boot(), ()
        self.watched.clear()
        self.overheard.clear()
        for interface in self.interfaces:
            interface.contacts.clear()

    def report(self) -> ip.NetworkChanged:
        """Return the current network state as a netlink event. Each lost route and each deletion is reported only once."""
        lost, self.lost_routes = self.lost_routes, ()
        deleted = frozenset(self._foreign_deletions)
        self._foreign_deletions.clear()
        return ip.NetworkChanged(self.state(), lost, deleted)

    def state(self) -> ip.NetworkState:
        node = self.host.id
        links = tuple(
            ip.Interface(each.name, 2 + each.number, mac_of(node, each.number), is_up=True, carrier=each.carrier)
            for each in self.interfaces
        )
        if self.has_loopback:
            links += (ip.Interface(LOOPBACK, 1, bytes(6), is_up=True, carrier=True),)
        own = [(NIC, str(network[-1 - node]), network.prefixlen) for network in map(ip_network, self.networks)]
        own.append((NIC, permanent_address_of(node), 24 if self.has_subnet else 32))
        own += [(each.name, permanent_address_of(node, each.number), 24) for each in self.interfaces[1:]]
        permanent = (
            ip.InterfaceAddress(nic, address, prefix, nic, None, frozenset({"permanent"})) for nic, address, prefix in own
        )
        connected = (route.network for route in self.routes.values() if route.is_connected and self.has_subnet)
        routes = [ip.Route(network, NIC, 0) for network in (*connected, *self.networks)]
        routes += [ip.Route(f"172.16.{each.number}.0/24", each.name, 0) for each in self.interfaces[1:]]
        return ip.NetworkState(links, (*permanent, *(held.seen for held in self.held.values())), tuple(routes))


def permanent_address_of(node: NodeId, number: int = 0) -> str:
    """Return the permanent IP address of a node's interface. The first interface shares its network with the clients."""
    return f"172.16.{number}.{10 + node}"


def mac_of(node: int, number: int = 0) -> bytes:
    return bytes([2, 0, 0, 0, number, node])


SLOW_DISK_WRITE_US_MAX = 2_000 * US_PER_MS


class DiskFault(StrEnum):
    """The fault that is injected into a simulated disk."""

    NONE = "none"
    FULL = "full"  # Writes fail after storing only part of their data.
    FSYNC = "fsync"  # fsync fails, and the data may or may not be stored.
    READ_ONLY = "read-only"  # Writes fail, but reads succeed.
    EIO = "eio"  # Both writes and reads fail.
    SLOW = "slow"  # Each write takes a random time of up to SLOW_DISK_WRITE_US_MAX.
    STALLS = "stalls"  # Each fsync takes `SimulatedDisk.stall_us`.


@dataclass(slots=True)
class PendingWrite:
    """A disk write in progress. With `rewrite`, it replaces the whole file atomically by rename."""

    data: bytes
    rewrite: bool


@dataclass(slots=True)
class SimulatedDisk:
    """A simulated journal file.

    Invariant: after a write or fsync has failed, all later writes fail until `reopen`, as in runtime/journal_file.py.
    """

    chance: SeededRandom
    durable: bytes = b""
    disk_fault: DiskFault = DiskFault.NONE
    has_failed: bool = False
    pending_writes: list[PendingWrite] = field(default_factory=list)
    backup: bytes = b""
    stall_us: int = 0

    @property
    def is_working(self) -> bool:
        return self.disk_fault is DiskFault.NONE or self.is_slow

    @property
    def is_slow(self) -> bool:
        return self.disk_fault in (DiskFault.SLOW, DiskFault.STALLS)

    def latency_us(self) -> int:
        """Return a random duration for the next write, including its fsync."""
        if self.disk_fault is DiskFault.STALLS:
            return self.stall_us
        if self.disk_fault is DiskFault.SLOW:
            return self.chance.between(100 * US_PER_MS, SLOW_DISK_WRITE_US_MAX)
        return self.chance.between(300, 8_000)

    def complete_write(self) -> str:
        """Complete the oldest pending write. Return the system's error message, or "" on success."""
        write = self.pending_writes.pop(0)
        if self.has_failed:
            return "not trusted any more"
        if self.is_working:
            self.durable = write.data if write.rewrite else self.durable + write.data
            return ""
        self.has_failed = True
        if self.disk_fault is DiskFault.FULL:
            self._apply_torn_write(write)
            return "No space left on device"
        if self.disk_fault is DiskFault.READ_ONLY:
            return "Read-only file system"
        if self.disk_fault is DiskFault.FSYNC and self.chance.happens(500) and not write.rewrite:
            self.durable += write.data
        return "Input/output error"

    def reopen(self) -> bool:
        """Clear the failed state if the disk works again, and return True if it does."""
        self.has_failed = not self.is_working
        return not self.has_failed

    def resolve_writes_after_crash(self) -> None:
        """Decide at random how many of the pending writes reached the disk before a crash.

        The writes reach the disk in order, and the last one may be stored only in part.
        """
        while self.pending_writes:
            write = self.pending_writes.pop(0)
            if self.has_failed or self.disk_fault in (DiskFault.FULL, DiskFault.READ_ONLY, DiskFault.EIO):
                continue
            reached = self.chance.below(3)
            if reached == 0:
                self._apply_torn_write(write)
                self.pending_writes.clear()
            elif reached == 1:
                self.durable = write.data if write.rewrite else self.durable + write.data
            else:
                self.pending_writes.clear()
        self.has_failed = False

    def corrupt_byte(self) -> None:
        """Corrupt one random byte of the journal."""
        if self.durable:
            at = self.chance.below(len(self.durable))
            self.durable = self.durable[:at] + bytes([self.durable[at] ^ (1 + self.chance.below(255))]) + self.durable[at + 1 :]

    def _apply_torn_write(self, write: PendingWrite) -> None:
        if not write.rewrite:  # A rewrite uses a temporary file, so interrupting it leaves the journal unchanged.
            self.durable += write.data[: self.chance.below(len(write.data) + 1)]
