"""Where a failover IP can go: interface and prefix, and starts that wait until the network is ready.

Where the address goes: interface and prefix, from the parameters or from the connected routes, as IPaddr2's findif.sh does.

Owns: the search and its refusals. Does not own: reading routes (runtime/keeper/netlink.py keeps the snapshot).

Failover IPs that could not start on this node for a reason that passes, and whether it has passed.

A failed start bans a resource from its node until somebody cleans up. So the network of one node is restarted today, that of the
other next month, and the address is down for good although both networks are whole; or another host had the address for a while
(keepalived that was still running, a cloned machine), and nobody serves it when that host is gone. Neither is a failure of the
node. Hence the keeper is asked whether the address could start by now: every few seconds for a network, twice yes in a row,
since an interface that comes and goes is no place; more often while somebody else answers for it, and one round of unanswered
probes will do, as for any start.

Owns: what to ask, when, and what the answers mean. Does not own: the failure's record (controller/), probes (failover_ip.py).
Invariant: what is asked about has not started here since; the questions are as many as the addresses.
"""

from __future__ import annotations

from dataclasses import replace
from enum import Enum
from ipaddress import IPv4Interface, ip_network

from standfast.agents.ip.ip_effects import AddressSeen, Interface, NetworkState, Operate
from standfast.agents.ip.ipaddr2_parameters import LABEL_CHARS_MAX, LEASE_S_MAX, NOT_CONFIGURED, Parameters
from standfast.base.agent_names import IN_USE
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_S
from standfast.base.operations import NativeDone
from standfast.base.report import Refused, error

NOT_INSTALLED = 5
"""OCF_ERR_INSTALLED: wrong on this node; the cluster tries another. IPaddr2 returns it for the same since 2023."""

GENERIC = 1
NAMES_SHOWN_MAX = 8


@dataclass(frozen=True, slots=True)
class Place:
    """The address, ready to be put: on `interface`, with everything that PutAddress needs."""

    interface: str
    ip: str
    prefix: int
    broadcast: str | None
    label: str | None


def find(wanted: Parameters, network: NetworkState) -> Place:
    """Choose the interface and the prefix. Raises Refused: exit code 5 when this host has no place for the address, 6 when the
    label does not fit. The longest matching connected route wins, then the lowest metric, then the interface's name."""
    interfaces = {i.name: i for i in network.interfaces}
    if wanted.nic and wanted.nic not in interfaces:
        raise _no_place(f"there is no interface {wanted.nic}", f"there are {_names(tuple(sorted(interfaces)))}", "correct nic=")

    name, prefix = wanted.nic, wanted.prefix
    if name is None or prefix is None:
        best = _best_route(wanted, network)
        if best is None:
            on = f" on {wanted.nic}" if wanted.nic else ""
            raise _no_place(
                f"no interface for {wanted.ip}: no connected network{on} contains it",
                f"there are {_networks(wanted, network)}",
                "give the interface an address in that network, or set nic= and cidr_netmask=",
            )
        name, prefix = name or best[0], prefix if prefix is not None else best[1]

    label = f"{name}:{wanted.label}" if wanted.label else None
    if label and len(label) > LABEL_CHARS_MAX:
        raise Refused(
            error(
                "ip.label", f"label `{label}` is too long", "", f"at most {LABEL_CHARS_MAX} characters, with the interface's name"
            ),
            exit_code=NOT_CONFIGURED,
        )

    return Place(name, str(wanted.ip), prefix, _broadcast(wanted, prefix), label)


def trouble(place: Place, wanted: Parameters, network: NetworkState) -> str:
    """Why the interface cannot serve the address now, as a sentence; "" when it can."""
    interface = interface_of(place.interface, network)
    if interface is None:
        return f"interface {place.interface} is gone"
    if not interface.is_up:
        return f"interface {place.interface} is down (ip link set {place.interface} up)"
    if wanted.check_link and not interface.carrier:
        return f"interface {place.interface} has no carrier: its cable or switch port is down"
    return ""


def is_routed(place: Place, wanted: Parameters, network: NetworkState) -> bool:
    """Whether answers from the address find the way to their network, as when that network chose the interface.

    A /32 has no route of its own: it needs the one that comes with the host's own address, which a DHCP client may have taken
    away. Where nic= names the interface, the way may be any other.
    """
    if wanted.nic is not None:
        return True
    networks = (ip_network(route.network) for route in network.routes if route.interface == place.interface)
    return any(reached.prefixlen < wanted.ip.max_prefixlen and wanted.ip in reached for reached in networks)


def interface_of(name: str, network: NetworkState) -> Interface | None:
    return next((i for i in network.interfaces if i.name == name), None)


def speaks_ethernet(interface: Interface) -> bool:
    """Whether probes and announcements are possible: loopback and tunnels have no link-layer address for them."""
    return len(interface.mac) == 6 and any(interface.mac)


def copies(ip: str, network: NetworkState) -> tuple[AddressSeen, ...]:
    """Every copy of the address on this host, whatever its prefix, label and interface."""
    return tuple(seen for seen in network.addresses if seen.ip == ip)


def own_copy(place: Place, network: NetworkState) -> AddressSeen | None:
    """The copy that is exactly the one we put."""
    for seen in network.addresses:
        if (seen.interface, seen.ip, seen.prefix) == (place.interface, place.ip, place.prefix):
            return seen
    return None


def displaced(place: Place, network: NetworkState) -> AddressSeen | None:
    """The host's own address that is secondary to ours. Of several IPv4 addresses in one network the kernel takes the first as
    the source of the host's own connections. That is ours once a network manager has removed the other one and put it back."""
    ours = own_copy(place, network)
    if ours is None or ":" in place.ip or "secondary" in ours.flags:
        return None
    reached = IPv4Interface(f"{place.ip}/{place.prefix}").network
    return next(
        (
            seen
            for seen in network.addresses
            if (seen.interface, seen.prefix) == (place.interface, place.prefix)
            and "secondary" in seen.flags
            and (seen.valid_s is None or seen.valid_s > LEASE_S_MAX)
            and IPv4Interface(f"{seen.ip}/{seen.prefix}").network == reached
        ),
        None,
    )


def other_copies(place: Place, network: NetworkState) -> tuple[AddressSeen, ...]:
    """The copies that we did not put: elsewhere on this host, or there with another prefix length."""
    return tuple(c for c in copies(place.ip, network) if (c.interface, c.prefix) != (place.interface, place.prefix))


def _best_route(wanted: Parameters, network: NetworkState) -> tuple[str, int] | None:
    longest = wanted.prefix if wanted.prefix is not None else wanted.ip.max_prefixlen
    found = []
    for route in network.routes:
        reached = ip_network(route.network)
        fits = reached.version == wanted.ip.version and 0 < reached.prefixlen <= longest and wanted.ip in reached
        if fits and wanted.nic in (None, route.interface):
            found.append((-reached.prefixlen, route.metric, route.interface))
    if not found:
        return None
    minus_prefix, _, interface = min(found)
    return interface, -minus_prefix


def shares_prefix_route(wanted: Parameters, place: Place, network: NetworkState) -> bool:
    """Whether a renewed IPv6 lease would also limit the on-link route that other addresses need: the kernel gives the
    lifetime of a changed address to the prefix route it shares (net/ipv6/addrconf.c, modify_prefix_route). To be checked at each
    renewal: an address of SLAAC may come later than ours."""
    if not wanted.is_v6 or not wanted.lease_s:
        return False
    ours = ip_network(f"{place.ip}/{place.prefix}", strict=False)
    others = (a for a in network.addresses if (a.interface, a.prefix) == (place.interface, place.prefix) and a.ip != place.ip)
    return any(ip_network(f"{other.ip}/{other.prefix}", strict=False) == ours for other in others)


def _broadcast(wanted: Parameters, prefix: int) -> str | None:
    if wanted.is_v6:
        return None
    network = IPv4Interface(f"{wanted.ip}/{prefix}").network
    if wanted.broadcast == "-":
        return str(network.network_address)
    if wanted.broadcast == "+" or (not wanted.broadcast and prefix < 31):
        return str(network.broadcast_address)
    return wanted.broadcast or None


def _no_place(what: str, why: str, remedy: str) -> Refused:
    return Refused(error("ip.no-place", what, why, remedy), exit_code=NOT_INSTALLED)


def _names(names: tuple[str, ...]) -> str:
    shown = ", ".join(names[:NAMES_SHOWN_MAX])
    return (shown + (", ..." if len(names) > NAMES_SHOWN_MAX else "")) or "none"


def _networks(wanted: Parameters, network: NetworkState) -> str:
    same = (r for r in network.routes if ip_network(r.network).version == wanted.ip.version)
    return _names(tuple(sorted({f"{r.network} on {r.interface}" for r in same})))


# ---- awaited starts --------------------------------------------------------------------------------------------------


class Obstacle(Enum):
    """Why a start failed: what to say when that is over, how often to ask, how many good answers in a row it takes."""

    NETWORK = ("its network is back", 5 * US_PER_S, 2)
    IN_USE = ("no other host has its address any more", 2 * US_PER_S, 1)

    def __init__(self, over: str, every_us: int, calm: int) -> None:
        self.over, self.every_us, self.calm = over, every_us, calm


@dataclass(frozen=True, slots=True)
class AwaitedStart:
    """One failed start; `good` answers in a row so far, the next question at `due_us`."""

    start: Operate
    obstacle: Obstacle
    due_us: int
    good: int = 0


class AwaitedStarts:
    """See the module. A question's run is the failed start's, below zero: asked again, it takes the place of the first."""

    def __init__(self) -> None:
        self._waiting: dict[str, AwaitedStart] = {}

    @property
    def next_us(self) -> int | None:
        return min((one.due_us for one in self._waiting.values()), default=None)

    def timer(self) -> tuple[SetTimer, ...]:
        return () if self.next_us is None else (SetTimer(self.next_us, "awaited-starts"),)

    @property
    def resources(self) -> tuple[str, ...]:
        return tuple(self._waiting)

    def is_in_use(self, resource: str) -> bool:
        """Whether it waits until another host lets go of the address."""
        one = self._waiting.get(resource)
        return one is not None and one.obstacle is Obstacle.IN_USE

    def started(self, now_us: int, start: Operate, done: NativeDone) -> None:
        self._waiting.pop(start.resource, None)
        obstacle = _obstacle(done)
        if obstacle is not None:
            self._waiting[start.resource] = AwaitedStart(start, obstacle, now_us + obstacle.every_us)

    def forget(self, resource: str) -> None:
        """There is no ban any more, or no resource."""
        self._waiting.pop(resource, None)

    def questions(self, now_us: int) -> tuple[Operate, ...]:
        due = [one for one in self._waiting.values() if now_us >= one.due_us]
        for one in due:
            self._waiting[one.start.resource] = replace(one, due_us=now_us + one.obstacle.every_us)
        return tuple(replace(one.start, run=-one.start.run, action="validate-all") for one in due)

    def answered(self, question: Operate, done: NativeDone) -> Obstacle | None:
        """An answer; returns what has passed when the address may start here again. That is told again and again until the ban is
        over (`forget`): the members may be agreeing just now, and nobody would hear it."""
        one = self._waiting.get(question.resource)
        if one is None:
            return None
        # Who has the address, mostly another node of this cluster, answers in a network that is whole.
        is_whole = not done.rc or (one.obstacle is Obstacle.NETWORK and IN_USE in done.reason)
        good = one.good + 1 if is_whole else 0
        self._waiting[question.resource] = replace(one, good=good)
        return one.obstacle if good >= one.obstacle.calm else None


def _obstacle(done: NativeDone) -> Obstacle | None:
    if done.rc == NOT_INSTALLED:
        return Obstacle.NETWORK
    return Obstacle.IN_USE if done.rc and IN_USE in done.reason else None
