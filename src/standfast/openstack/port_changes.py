"""What has to change in the cloud: the wanted state compared with what was read. Pure; one batch of changes at a time.

`plan` gives the changes that can be made now, all at once; when they are made, it is asked again with what is seen then, until
there are none. So the order (an address gets its port before anybody gets its pair; a port of ours goes last) follows from the
state, and a round that was cut off anywhere is continued by the next one.

Which pairs are ours? Foreign pairs stay. A wanted address may be added; one is removed only where a VIP port of ours
(device_owner `standfast:vip`, device_id this cluster) says that the address was ours and the pair was not there before us: pairs
that were found when the port was made are noted in its description (`kept ...`).

Mode exclusive makes an address a fixed one of its holder's port, except in a subnet with DHCP. DHCP serves one address per port
and subnet: dnsmasq the last in the order of their texts, OVN the first. The holder could lose its own address at the next
renewal. There the address keeps its own port, and the holder alone gets a pair, after all other nodes have lost theirs.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import field
from ipaddress import ip_network

from standfast.base.dataclass import dataclass
from standfast.base.report import Report, error, warning
from standfast.openstack.neutron_api import NOTED, VIP_OWNER, FixedIp, Pair, Port, Subnet, is_single
from standfast.openstack.wanted_addresses import DesiredAddress, DesiredNode, DesiredState, Mode

RESERVATION = "its own port"
"""What a trouble names in place of a node where nothing reserves an address, and it is allowed all the same."""
KEPT_WORD = "kept"
KEPT_CHARS = 8
DESCRIPTION_CHARS_MAX = 255


@dataclass(frozen=True, slots=True)
class Mark:
    """What mode fenced leaves in the description of a port: who has blocked it, whether it was set down for that, and a number
    that differs each time (a write that changes nothing makes no new revision)."""

    by: str
    is_down: bool = False
    number: int = 0

    def __str__(self) -> str:
        return f"[standfast fenced{' down' if self.is_down else ''} by {self.by} {self.number}]"


_MARK = re.compile(r" ?\[standfast fenced( down)? by ([^\]\s]{1,180}) (\d{1,18})\]")


def mark_of(port: Port) -> Mark | None:
    found = _MARK.search(port.description)
    return Mark(found[2], found[1] is not None, int(found[3])) if found else None


def unmarked(description: str) -> str:
    return _MARK.sub("", description)


def with_mark(description: str, mark: str) -> str:
    """The description with a mark of ours at its end; it is cut if there is no room for that."""
    return f"{description[: DESCRIPTION_CHARS_MAX - len(mark) - 1]} {mark}".strip()


def _had_by(port: Port) -> tuple[str, ...]:
    """Addresses that mode exclusive made this port's own, as its description tells a coordinator that was not there."""
    return tuple(dict.fromkeys(NOTED.findall(port.description)))


def _noted(description: str, has: list[str]) -> str:
    """A description that says so; what does not fit is left out, and what somebody else wrote is cut for it."""
    words = ""
    for ip in has:
        word = f" [standfast has {ip}]"
        words += word if len(words) + len(word) <= DESCRIPTION_CHARS_MAX else ""
    return (NOTED.sub("", description)[: DESCRIPTION_CHARS_MAX - len(words)] + words).strip()


@dataclass(slots=True)
class Seen:
    """What was read. `ports` are those of the nodes, by id; `of_node` says whose they are; `vips` are all ports that have an
    wanted address as a fixed one; `leftovers` are VIP ports of ours that are not wanted any more; `departed` are ports of
    nodes that are gone; `strangers` are the other ports of the nodes' networks, None while they have not been read."""

    ports: dict[str, Port] = field(default_factory=dict)
    of_node: dict[str, tuple[str, ...]] = field(default_factory=dict)
    subnets: tuple[Subnet, ...] = ()
    vips: dict[str, tuple[Port, ...]] = field(default_factory=dict)
    leftovers: tuple[Port, ...] = ()
    departed: tuple[Port, ...] = ()
    given: tuple[str, ...] = ()
    strangers: tuple[Port, ...] | None = None

    @property
    def networks(self) -> list[str]:
        """Those of the nodes' ports."""
        return list(dict.fromkeys(port.network for port in self.ports.values()))

    def ports_of(self, node: str, network: str | None = None) -> tuple[Port, ...]:
        found = [self.ports[own] for own in self.of_node.get(node, ()) if own in self.ports]
        return tuple(port for port in found if network in (None, port.network))

    def node_of(self, port: str) -> str:
        """The node that has the port, "" for none of ours."""
        return next((node for node, ports in self.of_node.items() if port in ports), "")

    def replace(self, port: Port) -> None:
        """A port as the answer to a write shows it."""
        if port.id in self.ports:
            self.ports[port.id] = port
        self.departed = tuple(port if old.id == port.id else old for old in self.departed)
        for ip in port.addresses:
            others = tuple(old for old in self.vips.get(ip, ()) if old.id != port.id)
            self.vips[ip] = (*others, port)
        for ip, having in list(self.vips.items()):
            if ip not in port.addresses:
                self.vips[ip] = tuple(old for old in having if old.id != port.id)

    def remove(self, own: str) -> None:
        self.ports.pop(own, None)
        self.leftovers = tuple(port for port in self.leftovers if port.id != own)
        for ip, having in list(self.vips.items()):
            self.vips[ip] = tuple(port for port in having if port.id != own)


@dataclass(frozen=True, slots=True)
class Home:
    """The network of an address. `has_subnet`: the address can have a port of its own there; `is_automatic`: but not as a fixed
    address of it; `has_dhcp`: a node's port must not have it as a fixed one."""

    network: str
    has_subnet: bool
    is_automatic: bool = False
    has_dhcp: bool = False


@dataclass(frozen=True, slots=True)
class MakeVip:
    """Give an address a port of ours. `is_fixed`: as a fixed address of it; otherwise the port only notes that it is allowed."""

    address: DesiredAddress
    network: str
    kept: tuple[str, ...]
    is_fixed: bool = True


@dataclass(frozen=True, slots=True)
class Claim:
    """A VIP port that was made without a cluster becomes this cluster's."""

    address: DesiredAddress
    port: Port


@dataclass(frozen=True, slots=True)
class Silence:
    """Switch off the port security of a VIP port of ours, in a network where no node has any. Without pairs OVN does not treat
    the address as virtual, and answers ARP for it with that port's MAC (ignore_lsp_down, Neutron Yoga to 2023.1). It does not
    answer for a port without port security."""

    address: DesiredAddress
    port: Port


@dataclass(frozen=True, slots=True)
class SetPort:
    """Write a node's port: the whole list of pairs, of fixed addresses, or both. `gives` and `takes` are the addresses in
    question. `mark` is one of mode fenced that goes with it (address_moves.py), and the port is up again where it was set
    down."""

    node: str
    port: Port
    pairs: tuple[Pair, ...] | None
    fixed_ips: tuple[FixedIp, ...] | None
    gives: tuple[str, ...] = ()
    takes: tuple[str, ...] = ()
    mark: Mark | None = None

    @property
    def description(self) -> str | None:
        """What the port's description becomes; None where it stays as it is."""
        text = self.port.description if self.mark is None else unmarked(self.port.description)
        if self.fixed_ips is not None:
            own = [fixed.ip for fixed in self.fixed_ips]
            text = _noted(text, [ip for ip in dict.fromkeys((*_had_by(self.port), *self.gives)) if ip in own])
        return None if text == self.port.description else text


@dataclass(frozen=True, slots=True)
class Drop:
    """Delete a VIP port of ours. `reason` is for the log."""

    port: Port
    reason: str


Action = MakeVip | Claim | Silence | SetPort | Drop


@dataclass(frozen=True, slots=True)
class Trouble:
    """What cannot be made right: for one address on one node ("" is all of them)."""

    address: str
    node: str
    report: Report

    @property
    def key(self) -> tuple[str, str]:
        return self.address, self.node


@dataclass(slots=True)
class Plan:
    """The next changes, and what stands in the way of others."""

    actions: list[Action] = field(default_factory=list)
    troubles: list[Trouble] = field(default_factory=list)

    @property
    def busy(self) -> set[str]:
        """The ports that are written already; each gets one write at most."""
        return {action.port.id for action in self.actions if isinstance(action, SetPort)}


def plan(desired: DesiredState, seen: Seen, blocked: Iterable[tuple[str, str]] = ()) -> Plan:
    """The changes that can be made now. `blocked` are (address, node) that were refused and are left alone this time."""
    made = Plan()
    skip = frozenset(blocked)
    wanted: dict[str, list[DesiredAddress]] = {}
    for item in desired.addresses:
        if (item.address, "") in skip:
            continue
        home = home_of(item, desired, seen)
        if home is None:
            made.troubles.append(Trouble(item.address, "", _no_home(item, desired, seen)))
            continue
        if home.has_subnet and is_single(item.address) and not _has_port(made, desired, seen, item, home, skip):
            continue
        wanted.setdefault(home.network, []).append(item)

    if not made.actions:  # else the ports would be written twice
        _set_ports(made, desired, seen, wanted, skip)
        _clear_away(made, desired, seen)
        _unmark(made, desired, seen, skip)

    return made


def home_of(item: DesiredAddress, desired: DesiredState, seen: Seen) -> Home | None:
    """The network where an address belongs: the one of the nodes' ports whose subnet has it (on the named card, if one is named);
    where no subnet has it, the only network that the nodes have."""
    networks: Counter[str] = Counter()
    for node in desired.nodes:
        macs = {nic.mac for nic in node.nics if nic.name == item.nic} if item.nic else set()
        networks.update(port.network for port in seen.ports_of(node.name) if not macs or port.mac in macs)
    inner = ip_network(item.address)
    inside = {s.network: s for s in seen.subnets if s.cidr.version == inner.version and inner.subnet_of(s.cidr)}  # type: ignore[arg-type]
    fitting = [network for network in networks if network in inside]
    if fitting:
        home = max(fitting, key=lambda network: (networks[network], network))
        return Home(home, has_subnet=True, is_automatic=inside[home].is_automatic, has_dhcp=inside[home].has_dhcp)
    return Home(next(iter(networks)), has_subnet=False) if len(networks) == 1 else None


def is_fixed_on_holder(item: DesiredAddress, desired: DesiredState, seen: Seen) -> bool:
    """Whether the address is to be a fixed one of its holder's port, in place of having a port of its own."""
    if desired.mode is not Mode.EXCLUSIVE or not is_single(item.address):
        return False
    home = home_of(item, desired, seen)
    return home is None or not home.has_dhcp


def owners_of(item: DesiredAddress, desired: DesiredState, seen: Seen) -> list[str]:
    """The nodes to whose ports an address belongs: as a fixed one, or in mode exclusive as the only pair of it."""
    fixed = [node for port in seen.vips.get(item.address, ()) if (node := seen.node_of(port.id))]
    home = home_of(item, desired, seen)
    if fixed or desired.mode is not Mode.EXCLUSIVE or home is None or not home.has_dhcp or not is_single(item.address):
        return fixed
    ports = seen.ports_of(item.holder, home.network)
    is_let_through = bool(ports) and all(port.has_port_security is False or port.allows(item.address) for port in ports)
    return [item.holder] if is_let_through and not _is_with_others(item, seen) else []


def _is_with_others(item: DesiredAddress, seen: Seen) -> bool:
    """Whether a node other than its holder has a pair of the address."""
    return any(port.allows(item.address) for node in seen.of_node if node != item.holder for port in seen.ports_of(node))


def answers_in_vain(port: Port, seen: Seen) -> bool:
    """Whether OVN may answer ARP with the MAC of an address's own port (see `Silence`)."""
    nodes = [own.has_port_security for own in seen.ports.values() if own.network == port.network]
    return bool(port.has_port_security and port.fixed_ips) and set(nodes) == {False}


def kept_of(description: str) -> tuple[str, ...]:
    """The beginnings of the ids of ports whose pair was there before us."""
    _, found, rest = description.partition(f"; {KEPT_WORD} ")
    return tuple(rest.split()) if found else ()


def description_of(item: DesiredAddress, kept: tuple[str, ...], *, is_fixed: bool = True) -> str:
    text = f"Standfast: failover IP {item.resource or item.address}"[:100]
    if not is_fixed:
        text += f" [standfast has {item.address}]"
    if kept:
        text += f"; {KEPT_WORD} " + " ".join(own[:KEPT_CHARS] for own in kept)
    return text[:DESCRIPTION_CHARS_MAX]


def is_ours(port: Port, cluster: str) -> bool:
    """Whether this cluster made the port for an address."""
    return port.owner == VIP_OWNER and port.device in (cluster, "")


def own_port(item: str, seen: Seen, network: str = "") -> Port | None:
    """The unbound port that has an address for itself; one that has it as a fixed address comes before one that notes it."""
    fitting = [p for p in seen.vips.get(item, ()) if p.id not in seen.ports and network in ("", p.network)]
    return max(fitting, key=lambda port: port.reserves(item), default=None)


# ---- an address and its port ------------------------------------------------------------------------------------------


def _has_port(
    made: Plan, desired: DesiredState, seen: Seen, item: DesiredAddress, home: Home, skip: frozenset[tuple[str, str]]
) -> bool:
    """Whether pairs (or fixed addresses) may be given: the address is reserved for us. Plans what makes it so."""
    having = [port for port in seen.vips.get(item.address, ()) if port.network == home.network]
    unbound = [port for port in having if port.id not in seen.ports]
    user = next((port for port in unbound if _is_somebodys(port, desired, seen)), None)
    if user is not None:
        made.troubles.append(Trouble(item.address, "", _used(item, user)))
        return False

    is_for_holder = is_fixed_on_holder(item, desired, seen)
    if not unbound and having:
        return is_for_holder or _may_leave(made, desired, seen, item, having[0])
    if is_for_holder and item.holder:
        if not unbound:
            return True
        if seen.ports_of(item.holder, home.network):
            _make_way(made, desired, item, unbound)
            return False

    ours = [port for port in unbound if is_ours(port, desired.cluster)]
    is_fixed = not home.is_automatic and not any(port.reserves(item.address) for port in unbound)
    if ours and not is_fixed:
        for port in ours:
            if port.device == "" and desired.cluster:
                made.actions.append(Claim(item, port))
            elif answers_in_vain(port, seen) and (item.address, RESERVATION) not in skip:
                made.actions.append(Silence(item, port))
        return True

    # Reserve the address, or note beside a port that was made by hand that we allow it.
    if (item.address, RESERVATION) in skip:
        return True  # neither can be done, so it is allowed without
    if is_fixed and (user := next((port for port in seen.strangers or () if port.allows(item.address)), None)):
        made.troubles.append(Trouble(item.address, "", _used(item, user)))
        return False
    kept = tuple(
        port.id for node in desired.nodes for port in seen.ports_of(node.name, home.network) if port.allows(item.address)
    )
    made.actions.append(MakeVip(item, home.network, kept, is_fixed=is_fixed))
    return False


def _is_somebodys(port: Port, desired: DesiredState, seen: Seen) -> bool:
    """Whether an unbound port with a wanted address is for somebody else: another cluster, a server, another project. One without
    an owner, in the nodes' project, was made for the address by hand."""
    if is_ours(port, desired.cluster):
        return False
    projects = {own.project for own in seen.ports.values() if own.project}
    is_of_another_project = bool(projects) and port.project != "" and port.project not in projects
    return bool(port.owner or port.device) or is_of_another_project


def _make_way(made: Plan, desired: DesiredState, item: DesiredAddress, unbound: list[Port]) -> None:
    """Mode exclusive: the address becomes one of its holder's port, so no other may have it."""
    foreign = next((port for port in unbound if not is_ours(port, desired.cluster)), None)
    if foreign is not None:
        made.troubles.append(Trouble(item.address, "", _reserved(item, foreign)))
    else:
        made.actions += [Drop(port, f"{item.address} becomes an address of {item.holder}'s port") for port in unbound]


def _may_leave(made: Plan, desired: DesiredState, seen: Seen, item: DesiredAddress, port: Port) -> bool:
    """The address must not be a fixed one of a node's port. It becomes a pair if mode exclusive has put it there; otherwise it
    is the node's own."""
    node = seen.node_of(port.id)
    if port.id in made.busy:
        return False
    is_given = desired.mode is Mode.EXCLUSIVE or item.address in (*seen.given, *_had_by(port))
    if len(port.fixed_ips) < 2 or not is_given:
        made.troubles.append(Trouble(item.address, "", _nodes_own(item, node, port)))
        return False
    rest = tuple(fixed for fixed, ip in zip(port.fixed_ips, port.addresses, strict=True) if ip != item.address)
    more = () if port.allows(item.address) or port.has_port_security is False else (item.address,)
    pairs = port.with_pairs(more=more) if more else None
    made.actions.append(SetPort(node, port, pairs, rest, gives=more, takes=(item.address,)))
    return False


# ---- the nodes' ports ---------------------------------------------------------------------------------------------------


def _set_ports(
    made: Plan, desired: DesiredState, seen: Seen, wanted: dict[str, list[DesiredAddress]], skip: frozenset[tuple[str, str]]
) -> None:
    busy = made.busy
    for node in desired.nodes:
        for network, items in wanted.items():
            ports = seen.ports_of(node.name, network)
            if not ports:
                made.troubles += [Trouble(item.address, node.name, _portless(item, node)) for item in items]
            mine = [item for item in items if (item.address, node.name) not in skip]
            for port in ports:
                if port.id not in busy:
                    _set_port(made, desired, seen, node, port, mine)


def _set_port(made: Plan, desired: DesiredState, seen: Seen, node: DesiredNode, port: Port, items: list[DesiredAddress]) -> None:
    """One write for each port, whatever has to change on it."""
    if desired.mode is Mode.EXCLUSIVE:
        _set_exclusive(made, desired, seen, node, port, items)
        return
    if node.is_fenced:
        return  # mode fenced: address_moves.py handles it
    mark = mark_of(port)
    if mark is not None and _is_foreign(mark, desired):
        made.troubles += [Trouble(item.address, node.name, _taken_by(item.label, node.name, mark.by)) for item in items]
        return
    here = [item.address for item in items]
    is_open = port.has_port_security is False
    less = () if is_open else tuple(ip for ip in _gone(desired, seen, port) if port.allows(ip))
    more = () if is_open else tuple(ip for ip in here if not port.allows(ip))
    if less or more:
        pairs = port.with_pairs(less=less, more=more)
        made.actions.append(SetPort(node.name, port, pairs, None, gives=more, takes=less, mark=mark))


def _set_exclusive(
    made: Plan, desired: DesiredState, seen: Seen, node: DesiredNode, port: Port, items: list[DesiredAddress]
) -> None:
    """Mode exclusive: the holder's port gets the address, as a fixed one or as a pair, once no other node has it."""
    singles = [item for item in items if is_fixed_on_holder(item, desired, seen)]
    paired = [item for item in items if is_single(item.address) and item not in singles]
    unwanted = [*singles, *(item for item in paired if item.holder not in ("", node.name))]
    less = tuple(ip for ip in (*_gone(desired, seen, port), *(item.address for item in unwanted)) if port.allows(ip))
    due = [item for item in items if not is_single(item.address)]
    if port.has_port_security is not False:
        due += [item for item in paired if item.holder == node.name and not _is_with_others(item, seen)]
    more = tuple(item.address for item in due if not port.allows(item.address))
    elsewhere = [item.address for item in singles if item.holder not in ("", node.name)]
    loses = [*(ip for ip in elsewhere if ip in port.addresses and len(port.fixed_ips) > 1), *_left(desired, seen, port)]
    free = [i.address for i in singles if i.holder == node.name and not seen.vips.get(i.address)]
    gains = [ip for ip in free if ip not in port.addresses]
    fixed: tuple[FixedIp, ...] | None = None
    if loses or gains:
        staying = tuple(f for f, ip in zip(port.fixed_ips, port.addresses, strict=True) if ip not in loses)
        fixed = (*staying, *(FixedIp("", ip) for ip in gains))

    pairs = port.with_pairs(less=less, more=more) if less or more else None
    if pairs is not None or fixed is not None:
        made.actions.append(SetPort(node.name, port, pairs, fixed, gives=(*gains, *more), takes=(*loses, *less)))


def _gone(desired: DesiredState, seen: Seen, port: Port) -> tuple[str, ...]:
    """Addresses whose pair on this port was ours and is not wanted any more."""
    found = list(desired.revoked)
    for vip in seen.leftovers:
        if port.id[:KEPT_CHARS] not in kept_of(vip.description):
            found += [ip for ip in vip.addresses if ip not in found]
    return tuple(found)


def _left(desired: DesiredState, seen: Seen, port: Port) -> tuple[str, ...]:
    """Fixed addresses of this port that mode exclusive gave it, and that are not wanted any more; never all that it has."""
    ours = (*seen.given, *_had_by(port))
    found = tuple(ip for ip in port.addresses if ip in ours and desired.is_unwanted(ip))
    return found if len(found) < len(port.fixed_ips) else ()


def _clear(made: Plan, node: str, port: Port, less: tuple[str, ...], left: tuple[str, ...]) -> None:
    """Take pairs and fixed addresses from a port, if there are any to take."""
    if less or left:
        pairs = port.with_pairs(less=less) if less else None
        rest = tuple(fixed for fixed, ip in zip(port.fixed_ips, port.addresses, strict=True) if ip not in left)
        made.actions.append(SetPort(node, port, pairs, rest if left else None, takes=(*left, *less)))


def _clear_away(made: Plan, desired: DesiredState, seen: Seen) -> None:
    """What is not wanted any more: pairs first (also where no wanted address shares the port), the VIP port when nobody has
    one."""
    busy = made.busy
    node_ports = [port for node in seen.of_node for port in seen.ports_of(node)]
    for port in node_ports:
        less = tuple(ip for ip in _gone(desired, seen, port) if port.allows(ip))
        if port.id not in busy:
            _clear(made, seen.node_of(port.id), port, less, _left(desired, seen, port))
    for port in seen.departed:
        ours = [item.address for item in desired.addresses if port.id[:KEPT_CHARS] not in _kept(item.address, seen)]
        less = tuple(ip for ip in (*ours, *_gone(desired, seen, port)) if port.allows(ip))
        _clear(made, "", port, less, _left(desired, seen, port))
    for vip in seen.leftovers:
        kept = kept_of(vip.description)
        allowing = [p for p in (*node_ports, *seen.departed) if p.id[:KEPT_CHARS] not in kept]
        if not any(port.allows(ip) for port in allowing for ip in vip.addresses):
            made.actions.append(Drop(vip, "no resource has this address any more"))


def _unmark(made: Plan, desired: DesiredState, seen: Seen, skip: frozenset[tuple[str, str]]) -> None:
    """Ports of nodes that are back, whose pairs are as they should be: the mark goes, and what was set down comes up."""
    busy = made.busy
    for node in (node for node in desired.nodes if not node.is_fenced and ("", node.name) not in skip):
        for port in seen.ports_of(node.name):
            if port.id not in busy and (mark := mark_of(port)) and not _is_foreign(mark, desired):
                made.actions.append(SetPort(node.name, port, None, None, mark=mark))


def _is_foreign(mark: Mark, desired: DesiredState) -> bool:
    return not desired.is_sure and any(node.is_fenced and node.name == mark.by for node in desired.nodes)


def _kept(ip: str, seen: Seen) -> tuple[str, ...]:
    port = own_port(ip, seen)
    return kept_of(port.description) if port is not None else ()


# ---- reports ------------------------------------------------------------------------------------------------------------


def _no_home(item: DesiredAddress, desired: DesiredState, seen: Seen) -> Report:
    if not seen.ports:
        names = ", ".join(node.name for node in desired.nodes)
        what = f"{item.label} cannot be managed: no port of {names} is visible"
        if any(node.nics or node.server for node in desired.nodes):
            why = "the nodes have reported their ports, but these credentials cannot see them"
            remedy = "openstack port list, with the same credentials: is it the right project?"
            return error("openstack.no-port", what, why, remedy)
        why = "they report their ports only once openstack-cloud is set, and these credentials see no such server"
        return error("openstack.no-port", what, why, "crm configure property openstack-cloud=NAME, or --nodes SERVER,SERVER")
    why = "no subnet of the nodes' ports contains it, and they have several networks or none"
    return error("openstack.no-network", f"{item.label} belongs to no network of the nodes", why, "crm openstack status")


def _taken_by(label: str, node: str, by: str) -> Report:
    """The other half of the cluster was first (mode fenced)."""
    what = f"{label} is not given back to {node}: {by} has taken it from its port, and is lost to this node"
    why = "split brain: each half assumed that the other was dead; what the other half does now cannot be seen from here"
    remedy = f"repair the link between them; or, if you know that {by} is off: crm node clearstate {by}"
    return error("openstack.fenced-here", what, why, remedy)


def _used(item: DesiredAddress, port: Port) -> Report:
    what = f"{item.label} is in use elsewhere in OpenStack"
    if port.owner == VIP_OWNER:
        owner = f"cluster {port.device}"
    else:
        owner = f"{port.owner or 'device'} {port.device}" if port.owner or port.device else "nobody yet, who keeps it free"
    verb = "may send from it, and belongs to" if port.allows(item.address) else "has it, and belongs to"
    why = f"port {port.id} {verb} {owner}" + (f", in project {port.project}" if port.project else "")
    remedy = f"choose another address; or see whether that port is still needed: openstack port show {port.id}"
    return error("openstack.used", what, why, remedy)


def _reserved(item: DesiredAddress, port: Port) -> Report:
    what = f"{item.label} cannot become an address of its holder's port"
    why = f"port {port.id} reserves it, and Standfast did not create that port"
    return error("openstack.reserved", what, why, f"openstack port delete {port.id}, or openstack-mode=pairs")


def _nodes_own(item: DesiredAddress, node: str, port: Port) -> Report:
    what = f"{item.label} is a fixed address of {node}'s own port"
    why = "a failover IP must not be a node's own address; this one may be in use, so Standfast leaves it alone"
    remedy = f"openstack port unset --fixed-ip ip-address={item.address} {port.id}, or choose another address"
    return error("openstack.own-address", what, why, remedy)


def _portless(item: DesiredAddress, node: DesiredNode) -> Report:
    what = f"{node.name} has no port where {item.label} could be allowed"
    why = "none of its ports is in that network" if node.nics or node.server else "it has not reported its ports yet"
    return warning("openstack.no-port", what, why, "crm openstack status")
