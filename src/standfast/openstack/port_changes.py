"""Plans the changes to Neutron ports that let the nodes use their failover IPs in OpenStack. No I/O.

A "pair" is an allowed address pair on a node's port. A "VIP port" is an unbound port that reserves a failover IP. The "holder"
is the node that runs the failover IP. The "mode" is the value of the cluster property `openstack-mode`.

`plan` compares the desired state with the observed ports, and returns the changes that can be made concurrently. It is called
again on the new state until no changes remain. So the order follows from the state: an address gets its VIP port before any
pair, and the VIP port is deleted last. If a reconciliation is interrupted, the next one continues its work.

Pairs that someone else added are never removed. A pair is removed only if a VIP port of this cluster (device_owner
`standfast:vip`, device_id this cluster) shows that the address was the cluster's. Pairs that existed before that VIP port are
listed in its description (`kept ...`) and stay.

The mode `exclusive` makes a failover IP a fixed IP of its holder's port, except in a subnet with DHCP. DHCP serves one
address per port and subnet (dnsmasq the last in text order, OVN the first). The holder could therefore lose its own address
at the next renewal. In such a subnet the failover IP keeps its VIP port, and only the holder gets a pair, after all other
nodes have lost theirs.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import field
from ipaddress import ip_network

from standfast.base.dataclass import dataclass
from standfast.base.quoting import quoted
from standfast.base.report import Report, error, warning
from standfast.openstack.neutron_api import (
    ADDRESS_IN_DESCRIPTION_PATTERN,
    VIP_DEVICE_OWNER,
    AllowedAddressPair,
    FixedIp,
    Port,
    Subnet,
    is_single_address,
)
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredAddress, DesiredNode, DesiredState

PSEUDO_NODE_NAME_FOR_VIP_PORT = "its own port"
"""Marks an error as concerning the Neutron port that reserves a failover IP, rather than a node's port.

Errors are recorded by (address, node name), and this text takes the place of the node name. Such an error does not keep the
nodes from using the address.
"""
PREEXISTING_PAIRS_KEYWORD = "kept"
PORT_ID_PREFIX_CHARS = 8
DESCRIPTION_CHARS_MAX = 255


@dataclass(frozen=True, slots=True)
class FencingMark:
    """The note in a Neutron port's description that says that fencing has blocked the port (openstack-mode=fenced).

    `by` is the node that blocked the port, and `is_down` says whether the port was disabled. Neutron gives a port no new
    revision for a write that changes nothing, so `number` changes with each write. It is the revision that the write should
    produce.
    """

    by: str
    is_down: bool = False
    number: int = 0

    def __str__(self) -> str:
        return f"[standfast fenced{' down' if self.is_down else ''} by {self.by} {self.number}]"


_FENCING_MARK_PATTERN = re.compile(r" ?\[standfast fenced( down)? by ([^\]\s]{1,180}) (\d{1,18})\]")


def fencing_mark_of(port: Port) -> FencingMark | None:
    found = _FENCING_MARK_PATTERN.search(port.description)
    return FencingMark(found[2], found[1] is not None, int(found[3])) if found else None


def without_fencing_mark(description: str) -> str:
    return _FENCING_MARK_PATTERN.sub("", description)


def description_with_fencing_mark(description: str, mark: str) -> str:
    """Return the port description with the note `mark` appended, truncating the description to fit Neutron's limit."""
    return f"{description[: DESCRIPTION_CHARS_MAX - len(mark) - 1]} {mark}".strip()


def _fixed_ips_added_by_cluster(port: Port) -> tuple[str, ...]:
    """Return the fixed addresses that were added to this port under openstack-mode=exclusive, as recorded in its description."""
    return tuple(dict.fromkeys(ADDRESS_IN_DESCRIPTION_PATTERN.findall(port.description)))


def _description_with_address_notes(description: str, addresses: list[str]) -> str:
    """Return the description with a note for each address in `addresses`. Other text is truncated to fit the notes."""
    words = ""
    for ip in addresses:
        word = f" [standfast has {ip}]"
        words += word if len(words) + len(word) <= DESCRIPTION_CHARS_MAX else ""
    return (ADDRESS_IN_DESCRIPTION_PATTERN.sub("", description)[: DESCRIPTION_CHARS_MAX - len(words)] + words).strip()


@dataclass(slots=True)
class ObservedPorts:
    """The Neutron ports and subnets as they were last read from OpenStack.

    - `ports` are the nodes' ports by id, and `of_node` maps each node to its port ids.
    - `vips` maps each configured failover IP to the ports that have it.
    - `leftovers` are ports that this cluster created to reserve failover IPs that it no longer needs.
    - `departed` are the ports of nodes that were removed from the cluster.
    - `strangers` are all other ports in the nodes' networks, or None if they were not read.
    """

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
        """Return the ids of the networks in which the nodes have ports."""
        return list(dict.fromkeys(port.network for port in self.ports.values()))

    def ports_of(self, node: str, network: str | None = None) -> tuple[Port, ...]:
        found = [self.ports[own] for own in self.of_node.get(node, ()) if own in self.ports]
        return tuple(port for port in found if network in (None, port.network))

    def node_of(self, port_id: str) -> str:
        """Return the node that owns the port, or "" if none does."""
        return next((node for node, ports in self.of_node.items() if port_id in ports), "")

    def replace(self, port: Port) -> None:
        """Replace the stored copy of a Neutron port with `port`, the new version that Neutron returned after a change."""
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
class FailoverIpNetwork:
    """The Neutron network to which a failover IP belongs.

    - `has_subnet`: a subnet contains the address, so a port can reserve the address.
    - `is_automatic`: that subnet does not allow choosing addresses, so the address cannot be that port's fixed IP.
    - `has_dhcp`: that subnet uses DHCP, so the address must not become a fixed IP of a node's port.
    """

    network: str
    has_subnet: bool
    is_automatic: bool = False
    has_dhcp: bool = False


@dataclass(frozen=True, slots=True)
class CreateVipPort:
    """Action: create the Neutron port that reserves a failover IP (its VIP port).

    If `is_fixed` is False, the port does not get the address as a fixed IP, and only names it in its description.
    """

    address: DesiredAddress
    network: str
    kept: tuple[str, ...]
    is_fixed: bool = True


@dataclass(frozen=True, slots=True)
class ClaimVipPort:
    """Action: record this cluster as the owner of a Neutron port that reserves a failover IP and has no cluster name yet."""

    address: DesiredAddress
    port: Port


@dataclass(frozen=True, slots=True)
class DisablePortSecurity:
    """Action: turn off port security on the Neutron port that reserves a failover IP (its VIP port).

    This keeps OVN from answering ARP for the failover IP with the VIP port's MAC, which no node has. OVN gives that answer
    unless some port lists the address in an allowed address pair (ignore_lsp_down, Neutron Yoga to 2023.1). No port can do so
    in a network in which no node has port security. OVN does not answer for a port without port security.
    """

    address: DesiredAddress
    port: Port


@dataclass(frozen=True, slots=True)
class SetPortAddresses:
    """Action: replace the allowed address pairs, the fixed IPs, or both on a node's port.

    `gives` lists the addresses that the action adds, and `takes` those that it removes.

    If `mark` is set, the action also undoes the fencing of the port (address_moves.py). It removes that note from the port's
    description, and enables the port if fencing disabled it.
    """

    node: str
    port: Port
    pairs: tuple[AllowedAddressPair, ...] | None
    fixed_ips: tuple[FixedIp, ...] | None
    gives: tuple[str, ...] = ()
    takes: tuple[str, ...] = ()
    mark: FencingMark | None = None

    @property
    def description(self) -> str | None:
        """Return the port's new description, or None if it is unchanged."""
        text = self.port.description if self.mark is None else without_fencing_mark(self.port.description)
        if self.fixed_ips is not None:
            own = [fixed.ip for fixed in self.fixed_ips]
            text = _description_with_address_notes(
                text, [ip for ip in dict.fromkeys((*_fixed_ips_added_by_cluster(self.port), *self.gives)) if ip in own]
            )
        return None if text == self.port.description else text


@dataclass(frozen=True, slots=True)
class DeleteVipPort:
    """Action: delete a Neutron port that this cluster created to reserve a failover IP. `reason` is for the log."""

    port: Port
    reason: str


Action = CreateVipPort | ClaimVipPort | DisablePortSecurity | SetPortAddresses | DeleteVipPort


@dataclass(frozen=True, slots=True)
class AddressProblem:
    """A problem that blocks one address on one node. An empty `node` means all nodes."""

    address: str
    node: str
    report: Report

    @property
    def key(self) -> tuple[str, str]:
        return self.address, self.node


@dataclass(slots=True)
class PortChangePlan:
    """The next batch of changes to Neutron ports, and the problems that prevent further changes."""

    actions: list[Action] = field(default_factory=list)
    troubles: list[AddressProblem] = field(default_factory=list)

    @property
    def updated_port_ids(self) -> set[str]:
        """Return the ids of the ports that this plan already updates. Each port gets at most one write per batch."""
        return {action.port.id for action in self.actions if isinstance(action, SetPortAddresses)}


def plan(desired: DesiredState, observed: ObservedPorts, blocked: Iterable[tuple[str, str]] = ()) -> PortChangePlan:
    """Return the next batch of port changes that brings the observed ports closer to the desired state.

    `blocked` lists the (address, node) combinations to skip because Neutron has rejected them.
    """
    made = PortChangePlan()
    skip = frozenset(blocked)
    wanted: dict[str, list[DesiredAddress]] = {}
    for item in desired.addresses:
        if (item.address, "") in skip:
            continue
        home = network_of_failover_ip(item, desired, observed)
        if home is None:
            made.troubles.append(AddressProblem(item.address, "", _no_network_for_address_report(item, desired, observed)))
            continue
        if (
            home.has_subnet
            and is_single_address(item.address)
            and not _ensure_address_reserved(made, desired, observed, item, home, skip)
        ):
            continue
        wanted.setdefault(home.network, []).append(item)

    # Change the nodes' ports only once no failover IP is left to reserve, so that each port is written only once.
    if not made.actions:
        _plan_node_port_updates(made, desired, observed, wanted, skip)
        _plan_obsolete_address_removal(made, desired, observed)
        _plan_unfencing(made, desired, observed, skip)

    return made


def network_of_failover_ip(
    desired_address: DesiredAddress, desired: DesiredState, observed: ObservedPorts
) -> FailoverIpNetwork | None:
    """Return the nodes' network whose subnet contains the address, restricted to the resource's `nic` if it has one.

    If no subnet contains it, return the nodes' only network, or None if they do not have exactly one.
    """
    networks: Counter[str] = Counter()
    for node in desired.nodes:
        macs = {nic.mac for nic in node.nics if nic.name == desired_address.nic} if desired_address.nic else set()
        networks.update(port.network for port in observed.ports_of(node.name) if not macs or port.mac in macs)
    inner = ip_network(desired_address.address)
    inside = {s.network: s for s in observed.subnets if s.cidr.version == inner.version and inner.subnet_of(s.cidr)}  # type: ignore[arg-type]
    fitting = [network for network in networks if network in inside]
    if fitting:
        home = max(fitting, key=lambda network: (networks[network], network))
        return FailoverIpNetwork(home, has_subnet=True, is_automatic=inside[home].is_automatic, has_dhcp=inside[home].has_dhcp)
    return FailoverIpNetwork(next(iter(networks)), has_subnet=False) if len(networks) == 1 else None


def needs_fixed_ip_on_node_port(desired_address: DesiredAddress, desired: DesiredState, observed: ObservedPorts) -> bool:
    """Return True if the failover IP must be a fixed IP on the port of the node that runs it.

    Otherwise a separate Neutron port reserves the address.
    """
    if desired.mode is not AddressAllowMode.EXCLUSIVE or not is_single_address(desired_address.address):
        return False
    home = network_of_failover_ip(desired_address, desired, observed)
    return home is None or not home.has_dhcp


def nodes_holding_address_in_cloud(desired_address: DesiredAddress, desired: DesiredState, observed: ObservedPorts) -> list[str]:
    """Return the nodes to which Neutron has assigned the failover IP, normally as a fixed IP of their port.

    In a subnet with DHCP, openstack-mode=exclusive uses allowed address pairs instead of fixed IPs. There, the address counts
    as assigned to the node that runs it as soon as only that node's ports allow it.
    """
    fixed = [node for port in observed.vips.get(desired_address.address, ()) if (node := observed.node_of(port.id))]
    home = network_of_failover_ip(desired_address, desired, observed)
    if (
        fixed
        or desired.mode is not AddressAllowMode.EXCLUSIVE
        or home is None
        or not home.has_dhcp
        or not is_single_address(desired_address.address)
    ):
        return fixed
    ports = observed.ports_of(desired_address.holder, home.network)
    is_let_through = bool(ports) and all(
        port.has_port_security is False or port.has_address_pair_for(desired_address.address) for port in ports
    )
    return [desired_address.holder] if is_let_through and not _is_allowed_on_other_nodes(desired_address, observed) else []


def _is_allowed_on_other_nodes(desired_address: DesiredAddress, observed: ObservedPorts) -> bool:
    """Return True if the address is an allowed address pair on the port of a node other than the one that runs it."""
    return any(
        port.has_address_pair_for(desired_address.address)
        for node in observed.of_node
        if node != desired_address.holder
        for port in observed.ports_of(node)
    )


def may_ovn_answer_arp_with_wrong_mac(port: Port, observed: ObservedPorts) -> bool:
    """Return True if OVN may answer ARP for a failover IP with the wrong MAC address.

    `port` is the Neutron port that reserves the failover IP and belongs to no server. OVN may answer with its MAC if `port`
    has port security and no node's port in the same network does.
    """
    nodes = [own.has_port_security for own in observed.ports.values() if own.network == port.network]
    return bool(port.has_port_security and port.fixed_ips) and set(nodes) == {False}


def parse_preexisting_port_ids(description: str) -> tuple[str, ...]:
    """Return the shortened ids of the node ports that allowed a failover IP before Standfast began to manage the address.

    The ids are read from `description`, the description of the Neutron port that reserves the failover IP.
    """
    _, found, rest = description.partition(f"; {PREEXISTING_PAIRS_KEYWORD} ")
    return tuple(rest.split()) if found else ()


def vip_port_description(desired_address: DesiredAddress, preexisting_port_ids: tuple[str, ...], *, is_fixed: bool = True) -> str:
    text = f"Standfast: failover IP {desired_address.resource or desired_address.address}"[:100]
    if not is_fixed:
        text += f" [standfast has {desired_address.address}]"
    if preexisting_port_ids:
        text += f"; {PREEXISTING_PAIRS_KEYWORD} " + " ".join(own[:PORT_ID_PREFIX_CHARS] for own in preexisting_port_ids)
    return text[:DESCRIPTION_CHARS_MAX]


def is_own_vip_port(port: Port, cluster: str) -> bool:
    """Return True if `port` is a port that Standfast created to reserve a failover IP, and belongs to `cluster`.

    A port that is labelled with no cluster name also counts.
    """
    return port.owner == VIP_DEVICE_OWNER and port.device in (cluster, "")


def vip_port_of_address(address: str, observed: ObservedPorts, network: str = "") -> Port | None:
    """Return the Neutron port that reserves `address` and belongs to no cluster node, or None if there is none.

    A port that has `address` as a fixed IP is preferred to one that only names it in its description.
    """
    fitting = [p for p in observed.vips.get(address, ()) if p.id not in observed.ports and network in ("", p.network)]
    return max(fitting, key=lambda port: port.has_fixed_address(address), default=None)


# ---- an address and its port ------------------------------------------------------------------------------------------


def _ensure_address_reserved(
    port_plan: PortChangePlan,
    desired: DesiredState,
    observed: ObservedPorts,
    desired_address: DesiredAddress,
    home: FailoverIpNetwork,
    skipped_pairs: frozenset[tuple[str, str]],
) -> bool:
    """Return True if the failover IP is reserved in Neutron for this cluster, so that the nodes' ports may allow it.

    If it is not reserved yet, add the actions that reserve it to `port_plan`, and return False.
    """
    having = [port for port in observed.vips.get(desired_address.address, ()) if port.network == home.network]
    unbound = [port for port in having if port.id not in observed.ports]
    user = next((port for port in unbound if _is_foreign_port(port, desired, observed)), None)
    if user is not None:
        report = _address_in_use_error(desired_address, user, desired.cluster)
        port_plan.troubles.append(AddressProblem(desired_address.address, "", report))
        return False

    is_for_holder = needs_fixed_ip_on_node_port(desired_address, desired, observed)
    if not unbound and having:
        return is_for_holder or _plan_misplaced_fixed_ip_removal(port_plan, desired, observed, desired_address, having[0])
    if is_for_holder and desired_address.holder:
        if not unbound:
            return True
        if observed.ports_of(desired_address.holder, home.network):
            _plan_vip_port_deletion(port_plan, desired, desired_address, unbound)
            return False

    ours = [port for port in unbound if is_own_vip_port(port, desired.cluster)]
    is_fixed = not home.is_automatic and not any(port.has_fixed_address(desired_address.address) for port in unbound)
    if ours and not is_fixed:
        for port in ours:
            if port.device == "" and desired.cluster:
                port_plan.actions.append(ClaimVipPort(desired_address, port))
            elif (
                may_ovn_answer_arp_with_wrong_mac(port, observed)
                and (desired_address.address, PSEUDO_NODE_NAME_FOR_VIP_PORT) not in skipped_pairs
            ):
                port_plan.actions.append(DisablePortSecurity(desired_address, port))
        return True

    # The remaining code plans to create this cluster's Neutron port that reserves the failover IP.
    # If a manually created port already reserves the address, the new port only records that this cluster uses it.
    if (desired_address.address, PSEUDO_NODE_NAME_FOR_VIP_PORT) in skipped_pairs:
        # Neutron has refused to create a port that reserves the failover IP, so let the nodes use the address unreserved.
        return True
    if is_fixed and (
        user := next((port for port in observed.strangers or () if port.has_address_pair_for(desired_address.address)), None)
    ):
        report = _address_in_use_error(desired_address, user, desired.cluster)
        port_plan.troubles.append(AddressProblem(desired_address.address, "", report))
        return False
    kept = tuple(
        port.id
        for node in desired.nodes
        for port in observed.ports_of(node.name, home.network)
        if port.has_address_pair_for(desired_address.address)
    )
    port_plan.actions.append(CreateVipPort(desired_address, home.network, kept, is_fixed=is_fixed))
    return False


def _is_foreign_port(port: Port, desired: DesiredState, observed: ObservedPorts) -> bool:
    """Return True if `port`, which has a failover IP but is no node's port, belongs to another cluster, server or project.

    A port without an owner in the nodes' project is not foreign: it is taken for a manual reservation of the address.
    """
    if is_own_vip_port(port, desired.cluster):
        return False
    projects = {own.project for own in observed.ports.values() if own.project}
    is_of_another_project = bool(projects) and port.project != "" and port.project not in projects
    return bool(port.owner or port.device) or is_of_another_project


def _plan_vip_port_deletion(
    port_plan: PortChangePlan, desired: DesiredState, desired_address: DesiredAddress, unbound_ports: list[Port]
) -> None:
    """Plan to delete the ports with which this cluster reserves the address.

    With openstack-mode=exclusive, the address can then become a fixed IP on the port of the node that runs it.
    """
    foreign = next((port for port in unbound_ports if not is_own_vip_port(port, desired.cluster)), None)
    if foreign is not None:
        port_plan.troubles.append(AddressProblem(desired_address.address, "", _address_reserved_report(desired_address, foreign)))
    else:
        port_plan.actions += [
            DeleteVipPort(port, f"{desired_address.address} becomes an address of {desired_address.holder}'s port")
            for port in unbound_ports
        ]


def _plan_misplaced_fixed_ip_removal(
    port_plan: PortChangePlan, desired: DesiredState, observed: ObservedPorts, desired_address: DesiredAddress, port: Port
) -> bool:
    """Plan to remove a failover IP from the fixed IPs of a node's port, where it should not be.

    If the cluster put the address there (openstack-mode=exclusive), turn it into an allowed address pair. Otherwise the
    address is the node's own, so report an error and change nothing.

    Always return False, which tells the caller that the address is not reserved yet.
    """
    node = observed.node_of(port.id)
    if port.id in port_plan.updated_port_ids:
        return False
    is_given = desired.mode is AddressAllowMode.EXCLUSIVE or desired_address.address in (
        *observed.given,
        *_fixed_ips_added_by_cluster(port),
    )
    if len(port.fixed_ips) < 2 or not is_given:
        port_plan.troubles.append(
            AddressProblem(desired_address.address, "", _address_belongs_to_node_error(desired_address, node, port))
        )
        return False
    rest = tuple(fixed for fixed, ip in zip(port.fixed_ips, port.addresses, strict=True) if ip != desired_address.address)
    more = (
        ()
        if port.has_address_pair_for(desired_address.address) or port.has_port_security is False
        else (desired_address.address,)
    )
    pairs = port.updated_address_pairs(more=more) if more else None
    port_plan.actions.append(SetPortAddresses(node, port, pairs, rest, gives=more, takes=(desired_address.address,)))
    return False


# ---- the nodes' ports ---------------------------------------------------------------------------------------------------


def _plan_node_port_updates(
    port_plan: PortChangePlan,
    desired: DesiredState,
    observed: ObservedPorts,
    addresses_by_network: dict[str, list[DesiredAddress]],
    skipped_pairs: frozenset[tuple[str, str]],
) -> None:
    busy = port_plan.updated_port_ids
    for node in desired.nodes:
        for network, items in addresses_by_network.items():
            ports = observed.ports_of(node.name, network)
            if not ports:
                port_plan.troubles += [AddressProblem(item.address, node.name, _no_port_warning(item, node)) for item in items]
            mine = [item for item in items if (item.address, node.name) not in skipped_pairs]
            for port in ports:
                if port.id not in busy:
                    _plan_node_port_update(port_plan, desired, observed, node, port, mine)


def _plan_node_port_update(
    port_plan: PortChangePlan,
    desired: DesiredState,
    observed: ObservedPorts,
    node: DesiredNode,
    port: Port,
    desired_addresses: list[DesiredAddress],
) -> None:
    """Plan all changes to one node port as a single write."""
    if desired.mode is AddressAllowMode.EXCLUSIVE:
        _plan_exclusive_mode_changes(port_plan, desired, observed, node, port, desired_addresses)
        return
    if node.is_fenced:
        return  # The node is being fenced: address_moves.py blocks its port, so do not change it here.
    mark = fencing_mark_of(port)
    if mark is not None and _is_fenced_by_other_partition(mark, desired):
        port_plan.troubles += [
            AddressProblem(item.address, node.name, _fenced_by_other_partition_error(item.label, node.name, mark.by))
            for item in desired_addresses
        ]
        return
    here = [item.address for item in desired_addresses]
    is_open = port.has_port_security is False
    less = (
        () if is_open else tuple(ip for ip in _obsolete_address_pairs(desired, observed, port) if port.has_address_pair_for(ip))
    )
    more = () if is_open else tuple(ip for ip in here if not port.has_address_pair_for(ip))
    if less or more:
        pairs = port.updated_address_pairs(less=less, more=more)
        port_plan.actions.append(SetPortAddresses(node.name, port, pairs, None, gives=more, takes=less, mark=mark))


def _plan_exclusive_mode_changes(
    port_plan: PortChangePlan,
    desired: DesiredState,
    observed: ObservedPorts,
    node: DesiredNode,
    port: Port,
    desired_addresses: list[DesiredAddress],
) -> None:
    """Plan the changes to one node's port for openstack-mode=exclusive.

    The node that runs a failover IP gets the address on its port only after it has been removed from the ports
    of all other nodes.
    """
    singles = [item for item in desired_addresses if needs_fixed_ip_on_node_port(item, desired, observed)]
    paired = [item for item in desired_addresses if is_single_address(item.address) and item not in singles]
    unwanted = [*singles, *(item for item in paired if item.holder not in ("", node.name))]
    less = tuple(
        ip
        for ip in (*_obsolete_address_pairs(desired, observed, port), *(item.address for item in unwanted))
        if port.has_address_pair_for(ip)
    )
    due = [item for item in desired_addresses if not is_single_address(item.address)]
    if port.has_port_security is not False:
        due += [item for item in paired if item.holder == node.name and not _is_allowed_on_other_nodes(item, observed)]
    more = tuple(item.address for item in due if not port.has_address_pair_for(item.address))
    elsewhere = [item.address for item in singles if item.holder not in ("", node.name)]
    loses = [
        *(ip for ip in elsewhere if ip in port.addresses and len(port.fixed_ips) > 1),
        *_obsolete_fixed_ips(desired, observed, port),
    ]
    free = [i.address for i in singles if i.holder == node.name and not observed.vips.get(i.address)]
    gains = [ip for ip in free if ip not in port.addresses]
    fixed: tuple[FixedIp, ...] | None = None
    if loses or gains:
        staying = tuple(f for f, ip in zip(port.fixed_ips, port.addresses, strict=True) if ip not in loses)
        fixed = (*staying, *(FixedIp("", ip) for ip in gains))

    pairs = port.updated_address_pairs(less=less, more=more) if less or more else None
    if pairs is not None or fixed is not None:
        port_plan.actions.append(SetPortAddresses(node.name, port, pairs, fixed, gives=(*gains, *more), takes=(*loses, *less)))


def _obsolete_address_pairs(desired: DesiredState, observed: ObservedPorts, port: Port) -> tuple[str, ...]:
    """Return the addresses to remove from the allowed address pairs of `port`.

    These are the addresses named in `crm openstack revoke`, and those that Standfast added for a deleted failover IP.
    """
    found = list(desired.revoked)
    for vip in observed.leftovers:
        if port.id[:PORT_ID_PREFIX_CHARS] not in parse_preexisting_port_ids(vip.description):
            found += [ip for ip in vip.addresses if ip not in found]
    return tuple(found)


def _obsolete_fixed_ips(desired: DesiredState, observed: ObservedPorts, port: Port) -> tuple[str, ...]:
    """Return the fixed IPs that the cluster added to `port` (openstack-mode=exclusive) and no longer needs.

    Return nothing if removing them would leave the port without any fixed IP.
    """
    ours = (*observed.given, *_fixed_ips_added_by_cluster(port))
    found = tuple(ip for ip in port.addresses if ip in ours and desired.should_remove_address(ip))
    return found if len(found) < len(port.fixed_ips) else ()


def _plan_address_removal(
    port_plan: PortChangePlan, node: str, port: Port, removed_pairs: tuple[str, ...], removed_fixed_ips: tuple[str, ...]
) -> None:
    """Plan one write that removes the given allowed address pairs and fixed IPs, if any, from a node's port."""
    if removed_pairs or removed_fixed_ips:
        pairs = port.updated_address_pairs(less=removed_pairs) if removed_pairs else None
        rest = tuple(fixed for fixed, ip in zip(port.fixed_ips, port.addresses, strict=True) if ip not in removed_fixed_ips)
        port_plan.actions.append(
            SetPortAddresses(node, port, pairs, rest if removed_fixed_ips else None, takes=(*removed_fixed_ips, *removed_pairs))
        )


def _plan_obsolete_address_removal(port_plan: PortChangePlan, desired: DesiredState, observed: ObservedPorts) -> None:
    """Plan the removal of addresses that are no longer configured.

    Each address is first removed from the allowed address pairs of all nodes. Only then is the port that reserves it deleted.
    """
    busy = port_plan.updated_port_ids
    node_ports = [port for node in observed.of_node for port in observed.ports_of(node)]
    for port in node_ports:
        less = tuple(ip for ip in _obsolete_address_pairs(desired, observed, port) if port.has_address_pair_for(ip))
        if port.id not in busy:
            _plan_address_removal(port_plan, observed.node_of(port.id), port, less, _obsolete_fixed_ips(desired, observed, port))
    for port in observed.departed:
        ours = [
            item.address
            for item in desired.addresses
            if port.id[:PORT_ID_PREFIX_CHARS] not in _ports_that_already_allowed_address(item.address, observed)
        ]
        less = tuple(ip for ip in (*ours, *_obsolete_address_pairs(desired, observed, port)) if port.has_address_pair_for(ip))
        _plan_address_removal(port_plan, "", port, less, _obsolete_fixed_ips(desired, observed, port))
    for vip in observed.leftovers:
        kept = parse_preexisting_port_ids(vip.description)
        allowing = [p for p in (*node_ports, *observed.departed) if p.id[:PORT_ID_PREFIX_CHARS] not in kept]
        if not any(port.has_address_pair_for(ip) for port in allowing for ip in vip.addresses):
            port_plan.actions.append(DeleteVipPort(vip, "no resource has this address any more"))


def _plan_unfencing(
    port_plan: PortChangePlan, desired: DesiredState, observed: ObservedPorts, skipped_pairs: frozenset[tuple[str, str]]
) -> None:
    """Plan to unblock the Neutron ports of fenced nodes that have rejoined the cluster.

    Each port is enabled again, and the note that fencing wrote into its description is removed.
    """
    busy = port_plan.updated_port_ids
    for node in (node for node in desired.nodes if not node.is_fenced and ("", node.name) not in skipped_pairs):
        for port in observed.ports_of(node.name):
            if port.id not in busy and (mark := fencing_mark_of(port)) and not _is_fenced_by_other_partition(mark, desired):
                port_plan.actions.append(SetPortAddresses(node.name, port, None, None, mark=mark))


def _is_fenced_by_other_partition(mark: FencingMark, desired: DesiredState) -> bool:
    return not desired.is_sure and any(node.is_fenced and node.name == mark.by for node in desired.nodes)


def _ports_that_already_allowed_address(ip: str, observed: ObservedPorts) -> tuple[str, ...]:
    port = vip_port_of_address(ip, observed)
    return parse_preexisting_port_ids(port.description) if port is not None else ()


# ---- reports ------------------------------------------------------------------------------------------------------------


def _no_network_for_address_report(desired_address: DesiredAddress, desired: DesiredState, observed: ObservedPorts) -> Report:
    if not observed.ports:
        names = ", ".join(node.name for node in desired.nodes)
        what = f"{desired_address.label} cannot be managed: no port of {names} is visible"
        if any(node.nics or node.server for node in desired.nodes):
            why = "the nodes have reported their ports, but these credentials cannot see them"
            remedy = "openstack port list, with the same credentials: is it the right project?"
            return error("openstack.no-port", what, why, remedy)
        why = "they report their ports only once openstack-cloud is set, and these credentials see no such server"
        return error("openstack.no-port", what, why, "crm configure property openstack-cloud=NAME, or --nodes SERVER,SERVER")
    why = "no subnet of the nodes' ports contains it, and they have several networks or none"
    return error(
        "openstack.no-network", f"{desired_address.label} belongs to no network of the nodes", why, "crm openstack status"
    )


def _fenced_by_other_partition_error(label: str, node: str, fenced_by: str) -> Report:
    """Return the error that a node in the other partition has blocked this node's port (openstack-mode=fenced)."""
    what = f"{label} is not given back to {node}: {fenced_by} has taken it from its port, and is lost to this node"
    why = "split brain: each half assumed that the other was dead; what the other half does now cannot be seen from here"
    remedy = f"repair the link between them; or, if you know that {fenced_by} is off: crm node clearstate {quoted(fenced_by)}"
    return error("openstack.fenced-here", what, why, remedy)


def _address_in_use_error(desired_address: DesiredAddress, port: Port, own_cluster: str) -> Report:
    what = f"{desired_address.label} is in use elsewhere in OpenStack"
    if port.owner == VIP_DEVICE_OWNER:
        owner = f"cluster {port.device}"
    else:
        owner = f"{port.owner or 'device'} {port.device}" if port.owner or port.device else "nobody yet, who keeps it free"
    verb = "may send from it, and belongs to" if port.has_address_pair_for(desired_address.address) else "has it, and belongs to"
    why = f"port {port.id} {verb} {owner}" + (f", in project {port.project}" if port.project else "")
    remedy = f"choose another address; or see whether that port is still needed: openstack port show {quoted(port.id)}"
    if port.owner == VIP_DEVICE_OWNER and own_cluster not in ("", port.device):
        # The port may be this cluster's own, from before a reinstallation gave the cluster a new openstack-id.
        # Advise reassigning the port rather than deleting it, because a floating IP may be attached to it.
        hand_over = f"openstack port set --device {quoted(own_cluster)} {quoted(port.id)}"
        remedy = f"choose another address; or, only if that cluster no longer exists: {hand_over}"
    return error("openstack.used", what, why, remedy)


def _address_reserved_report(desired_address: DesiredAddress, port: Port) -> Report:
    what = f"{desired_address.label} cannot become an address of its holder's port"
    why = f"port {port.id} reserves it, and Standfast did not create that port"
    return error("openstack.reserved", what, why, f"openstack port delete {quoted(port.id)}, or openstack-mode=pairs")


def _address_belongs_to_node_error(desired_address: DesiredAddress, node: str, port: Port) -> Report:
    what = f"{desired_address.label} is a fixed address of {node}'s own port"
    why = "a failover IP must not be a node's own address; this one may be in use, so Standfast leaves it alone"
    remedy = (
        f"openstack port unset --fixed-ip ip-address={quoted(desired_address.address)} {quoted(port.id)}, "
        "or choose another address"
    )
    return error("openstack.own-address", what, why, remedy)


def _no_port_warning(desired_address: DesiredAddress, node: DesiredNode) -> Report:
    what = f"{node.name} has no port where {desired_address.label} could be allowed"
    why = "none of its ports is in that network" if node.nics or node.server else "it has not reported its ports yet"
    return warning("openstack.no-port", what, why, "crm openstack status")
