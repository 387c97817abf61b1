"""Diagnoses OpenStack problems from a snapshot of the cloud's state. Each report has a cause and a command that fixes it.

`crm openstack doctor --fix` applies the repairs. Fixes that could cut off traffic, such as moving a floating IP or deleting a
foreign port, are left to the operator. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from standfast.base.quoting import quoted
from standfast.base.report import Report, Severity, error, notice, warning
from standfast.openstack import address_moves, cloud_reports, neutron_api
from standfast.openstack.cloud_survey import CloudSnapshot, detached_floating_ips, floating_ip_of
from standfast.openstack.neutron_api import Network, Port, is_single_address
from standfast.openstack.openstack_effects import HttpRequest, OpenStackObject, Service
from standfast.openstack.port_changes import (
    ObservedPorts,
    is_own_vip_port,
    may_ovn_answer_arp_with_wrong_mac,
    needs_fixed_ip_on_node_port,
    network_of_failover_ip,
    plan,
    vip_port_of_address,
)
from standfast.openstack.wanted_addresses import ALLOW, AddressAllowMode, DesiredAddress, DesiredState

ALLOWED_ADDRESS_PAIRS_MAX = 10
"""The number of allowed address pairs at which a Neutron port counts as full.

This is the default of Neutron's max_allowed_address_pair. A cloud may set another limit.
"""

REQUIRED_EXTENSIONS = {
    "allowed-address-pairs": (
        Severity.ERROR,
        "a port may send only from its own address: failover IPs cannot work on this cloud",
    ),
    "port-security": (Severity.NOTICE, "nothing says whether anti-spoofing is on"),
    "standard-attr-revisions": (Severity.WARNING, "concurrent writers of a port cannot be told apart"),
    "revision-if-match": (Severity.WARNING, "another writer's change may be overwritten; it is only seen by reading again"),
}


class RepairKind(Enum):
    """The repairs that take more than one request to the cloud."""

    ALLOW = auto()
    """Run the reconciler, which allows the addresses on the nodes' ports."""
    SET_DVR = auto()
    """Set the cluster property `openstack-dvr`."""


class Repair(NamedTuple):
    """How `--fix` removes the problem that `report` describes. A request is sent to the cloud as it is."""

    report: Report
    action: RepairKind | HttpRequest


class CloudDiagnosis(NamedTuple):
    """The problems in the cloud's setup, most severe first, and the repairs of those that `--fix` can remove."""

    reports: list[Report]
    repairs: list[Repair]


def diagnose_cloud(
    desired: DesiredState,
    snapshot: CloudSnapshot,
    link_ports: tuple[int, ...],
    local_ips: tuple[str, ...] = (),
    *,
    has_declared_files: bool = False,
) -> CloudDiagnosis:
    """Run all checks. `link_ports` are the cluster's port numbers for UDP and TCP, and `local_ips` this host's addresses."""
    found: list[Report | Repair] = [
        *_check_extensions(snapshot),
        *_check_permissions(desired, snapshot),
        *_check_node_ports(desired, snapshot),
        *_check_addresses(desired, snapshot),
        *_check_subnet_overlap(desired, snapshot),
        *_check_blocked_local_addresses(desired, snapshot, local_ips),
        *_check_security_groups(desired, snapshot, link_ports, has_declared_files=has_declared_files),
        *_check_server_placement(desired, snapshot),
        *_unreadable_cloud_data_findings(snapshot),
    ]
    order = (Severity.CRITICAL, Severity.ERROR, Severity.WARNING, Severity.NOTICE, Severity.INFO, Severity.DEBUG)
    reports = [each.report if isinstance(each, Repair) else each for each in found]
    reports.sort(key=lambda report: order.index(report.severity))
    return CloudDiagnosis(reports, [each for each in found if isinstance(each, Repair)])


def _check_extensions(snapshot: CloudSnapshot) -> Iterator[Report]:
    if snapshot.extensions:
        for alias, (severity, why) in REQUIRED_EXTENSIONS.items():
            if alias not in snapshot.extensions:
                what = f"this cloud's Neutron lacks the extension {alias}"
                yield Report("openstack.extension", severity, what, why, "ask the cloud's administrator to load it")


def _check_permissions(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report]:
    if snapshot.denied:
        what = "these credentials may not write allowed address pairs"
        yield cloud_reports.permission_denied_error(what, "update_port:allowed_address_pairs", snapshot.denied)
        return
    projects = {port.project for port in snapshot.outcome.seen.ports.values()}
    for own, network in snapshot.networks.items():
        owner = neutron_api.parse_string_field(network, "project_id")
        if owner and owner not in projects and desired.mode is not AddressAllowMode.FENCED:
            what = f"network {neutron_api.parse_string_field(network, 'name') or own} belongs to another project"
            why = f"by default only its owner ({owner}) or an administrator may write pairs and choose addresses there"
            remedy = "crm openstack allow tells whether the policy was relaxed"
            yield notice("openstack.shared-network", what, why, remedy)


def _check_node_ports(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report | Repair]:
    seen = snapshot.outcome.seen
    wanted = [item.address for item in desired.addresses]
    for node in desired.nodes:
        for port in seen.ports_of(node.name):
            if port.has_port_security is False:
                what = f"port security is off on port {port.id} of {node.name}"
                why = "pairs are not needed there and are refused (409); any source address works, and no security group applies"
                remedy = f"openstack port set --enable-port-security {quoted(port.id)}"
                yield notice("openstack.port-security-off", what, why, remedy)
                continue
            missing = [ip for ip in wanted if not port.has_address_pair_for(ip)]
            if len(port.pairs) >= ALLOWED_ADDRESS_PAIRS_MAX and missing:
                what = f"the list of pairs of port {port.id} of {node.name} is full ({len(port.pairs)})"
                listed = ", ".join(pair.ip for pair in port.pairs)
                remedy = f"openstack port unset --allowed-address ip-address=ADDRESS,mac-address={port.mac} {port.id}"
                yield error("openstack.full", what, f"it has {listed}; {missing[0]} finds no room", remedy)
            for ip in [ip for ip in wanted if neutron_api.is_single_address(ip)]:
                yield from _check_ip_allowed_only_by_cidr(port, node.name, ip, snapshot)


def _check_ip_allowed_only_by_cidr(port: Port, node: str, ip: str, snapshot: CloudSnapshot) -> Iterator[Report | Repair]:
    wide = port.allowed_cidrs_containing(ip)
    if wide and not port.has_address_pair_for(ip):
        what = f"port {port.id} of {node} allows {ip} only as a part of {wide[0]}"
        why = "on ML2/OVN an address becomes virtual, and follows announcements, for a pair of the single address only"
        if snapshot.is_ovn is None or snapshot.is_ovn:
            yield Repair(warning("openstack.pair-is-network", what, why, f"crm openstack allow {quoted(ip)}"), RepairKind.ALLOW)


def _check_subnet_overlap(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report]:
    """Warn if a network in the cluster property `openstack-allow` overlaps the nodes' own subnet.

    Such a network lets each node spoof its neighbours. `crm openstack` checks for this before it allows a network, but the
    property can also be set by hand.
    """
    for network, subnet, has_node in overlapping_allowed_networks(desired.addresses, snapshot.outcome.seen):
        part = "takes in" if has_node else "is a part of"
        what = f"{ALLOW} has {network}, which {part} the nodes' own subnet {subnet}: each node may answer for its neighbours"
        why = "Neutron's anti-spoofing protection is off there"
        yield warning("openstack.allows-neighbours", what, why, f"crm openstack revoke {quoted(network)}")


def _check_addresses(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report | Repair]:
    seen = snapshot.outcome.seen
    troubles = plan(desired, seen).troubles
    yield from (trouble.report for trouble in troubles)
    hopeless = {trouble.address for trouble in troubles if not trouble.node}
    for item in desired.addresses:
        home = network_of_failover_ip(item, desired, seen)
        # Skip an address that has no known network, or that already has a problem on all nodes.
        # Allowing such an address on the nodes' ports would not help.
        if home is None or item.address in hopeless:
            continue
        port = vip_port_of_address(item.address, seen, home.network)
        if (
            port is None
            and home.has_subnet
            and neutron_api.is_single_address(item.address)
            and not needs_fixed_ip_on_node_port(item, desired, seen)
        ):
            yield _missing_port_finding(item, home.network, snapshot)
        if port is not None and snapshot.is_ovn and may_ovn_answer_arp_with_wrong_mac(port, seen):
            yield _ovn_arp_finding(item, port, is_mendable=is_own_vip_port(port, desired.cluster))
        for node in desired.nodes:
            ports = seen.ports_of(node.name, home.network)
            lacking = [p for p in ports if p.has_port_security is not False and not p.has_address_pair_for(item.address)]
            # A port that already has the maximum number of allowed address pairs is reported separately.
            lacking = [p for p in lacking if len(p.pairs) < ALLOWED_ADDRESS_PAIRS_MAX]
            if lacking and desired.mode is not AddressAllowMode.EXCLUSIVE and not node.is_fenced:
                what = f"{item.label} is not allowed on port {lacking[0].id} of {node.name}"
                why = "Neutron drops what that node sends from the address"
                yield Repair(error("openstack.missing", what, why, _allow_address_command(item)), RepairKind.ALLOW)
        for lost in detached_floating_ips(desired, item.address, snapshot):
            detail = "it was taken off for a move that has not ended; in mode exclusive the coordinator resumes it"
            yield address_moves.floating_ip_wrong_target_error(
                lost, item.address, port or address_moves.port_with_address(seen, item.address), detail
            )

    yield from _check_floating_ip_target(desired, snapshot)
    addresses = [item.address for item in desired.addresses]
    for port in (port for port in snapshot.strangers if any(port.has_address_pair_for(ip) for ip in addresses)):
        allowed = ", ".join(ip for ip in addresses if port.has_address_pair_for(ip))
        what = f"port {port.id}, which belongs to no node, allows {allowed}"
        why = f"the owner of that port ({port.owner or 'nobody'} {port.device}) may take the address over"
        yield warning("openstack.stranger", what, why, f"openstack port show {quoted(port.id)}")
    yield from _check_distributed_routers(desired, snapshot)


def _check_blocked_local_addresses(
    desired: DesiredState, snapshot: CloudSnapshot, local_ips: tuple[str, ...]
) -> Iterator[Report]:
    """Yield an error for each IP address on this host whose traffic Neutron's port security drops."""
    seen = snapshot.outcome.seen
    # Collect the failover IPs in order to skip them, because `_check_addresses` reports their problems.
    known = {item.address for item in desired.addresses}
    for port in [
        port for port in seen.ports.values() if port.has_port_security is not False and set(port.addresses) & set(local_ips)
    ]:
        subnets = [subnet.cidr for subnet in seen.subnets if subnet.network == port.network]
        for ip in local_ips:
            is_let_through = ip in port.addresses or port.has_address_pair_for(ip) or port.allowed_cidrs_containing(ip)
            if ip not in known and not is_let_through and any(ip_address(ip) in cidr for cidr in subnets):
                what = f"{ip} is up on this host, but unreachable"
                why = f"Neutron drops what port {port.id} sends from an address that is neither its own nor allowed"
                yield error("openstack.dropped", what, why, f"crm openstack allow {quoted(ip)}")


def _missing_port_finding(desired_address: DesiredAddress, network: str, snapshot: CloudSnapshot) -> Report | Repair:
    what = f"{desired_address.label} has no port of its own"
    why = "nothing reserves it; a floating IP cannot follow it; and ML2/OVN does not treat it as virtual"
    if snapshot.has_no_room_for_ports:
        why = f"the project's quota of ports is used up; {why}"
        remedy = "openstack port list shows ports that nobody needs; or have the quota raised: openstack quota set --ports"
        return warning("openstack.no-reservation", what, why, remedy)
    inner = ip_address(desired_address.address)
    for subnet in snapshot.outcome.seen.subnets:
        if subnet.network != network or inner not in subnet.cidr:
            continue
        for start, end in subnet.pools:
            low, high = ip_address(start), ip_address(end)
            if low.version == inner.version and int(low) <= int(inner) <= int(high):
                why = f"it is in the allocation pool {start}-{end}: Neutron will give it to the next machine; {why}"
                return Repair(error("openstack.pool", what, why, _allow_address_command(desired_address)), RepairKind.ALLOW)
    return Repair(warning("openstack.no-own-port", what, why, _allow_address_command(desired_address)), RepairKind.ALLOW)


def _ovn_arp_finding(desired_address: DesiredAddress, port: Port, *, is_mendable: bool) -> Report | Repair:
    what = f"OVN may answer ARP for {desired_address.label} itself, with the MAC of port {port.id}"
    why = "that port has port security and the nodes' ports have none; from Yoga to 2023.1 the address can't start then"
    remedy = f"openstack port set --disable --no-security-group --disable-port-security {quoted(port.id)}"
    report = warning("openstack.own-port-answers", what, why, remedy)
    return Repair(report, RepairKind.ALLOW) if is_mendable else report


def _allow_address_command(desired_address: DesiredAddress) -> str:
    return f"crm openstack allow {quoted(desired_address.resource or desired_address.address)}"


def _check_floating_ip_target(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report]:
    """Yield a notice if a floating IP points to a single node, and none points to a failover IP.

    Such a floating IP stays with that node after a failover. IPv6 addresses are skipped, because floating IPs
    exist only for IPv4.
    """
    seen = snapshot.outcome.seen
    items = [item for item in desired.addresses if item.resource and ":" not in item.address]
    targets = {
        item: vip_port_of_address(item.address, seen) or address_moves.port_with_address(seen, item.address) for item in items
    }
    if not items or any(floating_ip_of(port, item.address, snapshot) for item, port in targets.items()):
        return
    for one in snapshot.floating:
        if node := seen.node_of(one.port) if one.port else "":
            what = f"floating IP {one.ip} points to the port of {node}, and none points to a failover IP"
            why = "if it is meant for the service, it stays with that node when the address moves on"
            target = targets[items[0]]
            port = target.id if target is not None else "PORT"
            remedy = (
                f"openstack floating ip set --port {quoted(port)} --fixed-ip-address {quoted(items[0].address)} {quoted(one.ip)}"
            )
            yield notice("openstack.floating-ip", what, why, remedy)
            return


def _check_distributed_routers(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report | Repair]:
    if snapshot.is_dvr and desired.dvr != "true" and desired.mode is not AddressAllowMode.EXCLUSIVE:
        what = "a distributed router (DVR) serves the network"
        why = "it ignores announcements: after a failover the winner's port has to be written before routed traffic follows"
        remedy = "crm configure property openstack-dvr=true: then it is written at once, without looking for such a router first"
        yield Repair(warning("openstack.dvr", what, why, remedy), RepairKind.SET_DVR)


# ---- security groups ----------------------------------------------------------------------------------------------------


class _Traffic(NamedTuple):
    """What one node sends to another, and what follows if a security group drops it."""

    protocol: str
    port_number: int
    severity: Severity
    harm: str


_PROTOCOL_NUMBERS = {"udp": "17", "tcp": "6"}


def _check_security_groups(
    desired: DesiredState, snapshot: CloudSnapshot, link_ports: tuple[int, ...], *, has_declared_files: bool
) -> Iterator[Report | Repair]:
    """Yield a report for each node whose security groups block the cluster's traffic from a peer."""
    seen = snapshot.outcome.seen
    if not snapshot.groups:
        return
    udp = Severity.ERROR, "the nodes cannot reach each other, and each assumes that the other is dead"
    tcp = (
        (Severity.ERROR, "the declared files are not copied, so a failover serves old ones")
        if has_declared_files
        else (Severity.NOTICE, "script files needs it, and so does crm report without SSH")
    )
    needed = [each for number in link_ports for each in (_Traffic("udp", number, *udp), _Traffic("tcp", number, *tcp))]
    for node in desired.nodes:
        for port in (port for port in seen.ports_of(node.name) if port.has_port_security is not False):
            for peer in desired.nodes:
                sources = [p for p in seen.ports_of(peer.name, port.network) if peer.name != node.name]
                for traffic in needed:
                    if sources and not any(_security_groups_admit(port, source, traffic, snapshot) for source in sources):
                        yield _blocked_traffic_finding(node.name, port, peer.name, sources[0], traffic)


def _security_groups_admit(port: Port, source: Port, traffic: _Traffic, snapshot: CloudSnapshot) -> bool:
    """Return True if a security group of `port` admits `traffic` from `source`. Ingress is denied by default."""
    groups = [snapshot.groups[own] for own in port.security_groups if own in snapshot.groups]
    return any(
        _security_group_rule_admits(rule, source, traffic, snapshot.address_groups)
        for group in groups
        for rule in neutron_api.parse_object_list_field(group, "security_group_rules")
    )


def _security_group_rule_admits(
    rule: OpenStackObject, source: Port, traffic: _Traffic, address_groups: Mapping[str, OpenStackObject]
) -> bool:
    """Return True if `rule` admits `traffic` from `source`. An address group that is not in `address_groups` admits nobody."""
    protocols = None, "any", traffic.protocol, _PROTOCOL_NUMBERS[traffic.protocol]
    if rule.get("direction") != "ingress" or rule.get("protocol") not in protocols:
        return False
    low, high = rule.get("port_range_min"), rule.get("port_range_max")
    if isinstance(low, int) and isinstance(high, int) and not low <= traffic.port_number <= high:
        return False
    group, prefix = rule.get("remote_group_id"), rule.get("remote_ip_prefix")
    if group is not None:
        return group in source.security_groups
    version = 6 if rule.get("ethertype") == "IPv6" else 4
    ips = [ip for ip in map(ip_address, source.addresses) if ip.version == version]
    if address_group := rule.get("remote_address_group_id"):
        prefixes = neutron_api.parse_list_field(address_groups.get(address_group, {}), "addresses")
    elif isinstance(prefix, str):
        prefixes = [prefix]
    else:
        return bool(ips)
    return any(ip in ip_network(each, strict=False) for ip in ips for each in prefixes)


def _blocked_traffic_finding(node: str, port: Port, peer: str, source: Port, traffic: _Traffic) -> Report | Repair:
    protocol, number, severity, harm = traffic
    what = f"no security group of {node}'s port lets the cluster's {protocol.upper()} port {number} in from {peer}"
    rule: OpenStackObject = {"direction": "ingress", "protocol": protocol, "port_range_min": number, "port_range_max": number}
    shared = [group for group in port.security_groups if group in source.security_groups]
    group = (shared or list(port.security_groups) or [""])[0]
    version = "IPv6" if source.addresses and ":" in source.addresses[0] else "IPv4"
    rule |= {"security_group_id": group, "ethertype": version}
    if shared:
        rule["remote_group_id"] = group
        quoted_origin = f"--remote-group {quoted(group)}"
    else:
        rule["remote_ip_prefix"] = source.addresses[0] if source.addresses else ""
        quoted_origin = f"--remote-ip {quoted(rule['remote_ip_prefix'])}"
    remedy = (
        f"openstack security group rule create --ethertype {quoted(version)} --protocol {quoted(protocol)} "
        f"--dst-port {quoted(number)} {quoted_origin} {quoted(group)}"
    )
    request = HttpRequest(Service.NETWORK, "POST", "/v2.0/security-group-rules", body={"security_group_rule": rule})
    report = Report("openstack.udp-blocked" if protocol == "udp" else "openstack.tcp-blocked", severity, what, harm, remedy)
    return Repair(report, request) if group else report


# ---- where the servers are ------------------------------------------------------------------------------------------------


def _check_server_placement(desired: DesiredState, snapshot: CloudSnapshot) -> Iterator[Report]:
    first = {node.name: ports[0].device for node in desired.nodes if (ports := snapshot.outcome.seen.ports_of(node.name))}
    devices = {name: device for name, device in first.items() if device in snapshot.servers}
    if len(devices) < 2:
        return
    names = " and ".join(devices)
    hosts = {neutron_api.parse_string_field(snapshot.servers[device], "hostId") for device in devices.values()}
    if len(hosts) == 1 and "" not in hosts:
        what = f"{names} currently run on the same hypervisor"
        why = "when that machine dies, all of them die"
        last = list(devices.values())[-1]
        remedy = f"have one migrated by the cloud's administrator: openstack server migrate --live-migration {quoted(last)}"
        yield warning("openstack.same-host", what, why, remedy)

    groups = [g for g in snapshot.server_groups if "anti-affinity" in str(g.get("policy") or g.get("policies") or "")]
    if not any(set(devices.values()) <= set(neutron_api.parse_list_field(group, "members")) for group in groups):
        what = f"{names} are in no common anti-affinity group"
        why = "nothing keeps Nova from placing them on one hypervisor"
        remedy = "openstack server group create --policy anti-affinity NAME; then --hint group=ID when a server is created"
        if not any(item.name == "server groups" for item in snapshot.unread):
            yield notice("openstack.anti-affinity", what, why, remedy)


def _unreadable_cloud_data_findings(snapshot: CloudSnapshot) -> Iterator[Report]:
    """Yield notices about the cloud data that could not be read from the OpenStack APIs.

    Failures with the same remedy share one notice, so that an unavailable service is reported only once.
    """
    for remedy in dict.fromkeys(item.remedy for item in snapshot.unread):
        items = [item for item in snapshot.unread if item.remedy == remedy]
        names = ", ".join(item.name.replace("_", " ") for item in items)
        what = f"not examined, because it could not be read: {names}"
        yield notice("openstack.unread", what, items[0].why, remedy)


def overlapping_allowed_networks(
    desired_addresses: Iterable[DesiredAddress], observed: ObservedPorts
) -> Iterator[tuple[Network, Network, bool]]:
    """Yield each network in `desired_addresses` that overlaps a subnet of the cluster nodes.

    As an allowed address pair, such a network would let each node spoof its neighbours. Each item is (the network, the subnet,
    whether the network contains a node's address).
    """
    nodes = [ip_address(fixed.ip) for port in observed.ports.values() for fixed in port.fixed_ips]
    for network in (ip_network(item.address) for item in desired_addresses if not is_single_address(item.address)):
        subnets = (subnet.cidr for subnet in observed.subnets if subnet.cidr.version == network.version)
        inside = next((cidr for cidr in subnets if cidr.overlaps(network)), None)
        if inside is not None:
            yield network, inside, any(ip in network for ip in nodes)


# ---- the kind of cloud ----------------------------------------------------------------------------------------------------

RELEASE_BY_NOVA_MICROVERSION = {
    104: "2026.2 or later",
    103: "2026.1",
    100: "2025.1 or 2025.2",
    96: "2024.1 or 2024.2",
    95: "2023.1 or 2023.2",
    93: "Zed",
    90: "Xena or Yoga",
    88: "Wallaby",
    87: "Ussuri or Victoria",
    79: "Train",
    72: "Stein",
    65: "Rocky",
    60: "Queens",
    53: "Pike",
    0: "Ocata or earlier",
}
"""Maps the highest Nova API microversion that a cloud offers (the N in 2.N) to its OpenStack release.

Nova is used because Neutron reports no release. The source is Nova's "REST API Version History".
"""


def describe_cloud(desired: DesiredState, snapshot: CloudSnapshot, *, has_third_vote: bool) -> OpenStackObject:
    """Return the cloud's Neutron driver (OVN or OVS), release and network settings, and what they mean for this cluster.

    Only administrators can query the driver, so it is inferred from the ports that Neutron's services have in
    the nodes' networks.
    """
    seen = snapshot.outcome.seen
    has_agents = snapshot.has_dhcp_agent or snapshot.is_dvr or "dvr" in snapshot.extensions
    minor = snapshot.microversion.removeprefix("2.")
    homes = [home for item in desired.addresses if (home := network_of_failover_ip(item, desired, seen))]
    kind: OpenStackObject = {
        "driver": "OVN" if snapshot.is_ovn else "OVS" if has_agents else "unknown",
        "release": next(name for first, name in RELEASE_BY_NOVA_MICROVERSION.items() if int(minor) >= first)
        if minor.isdecimal()
        else "unknown",
        "port_security": _on_off_or_mixed_label(port.has_port_security is not False for port in seen.ports.values()),
        "dhcp": _on_off_or_mixed_label([home.has_dhcp for home in homes] or [subnet.has_dhcp for subnet in seen.subnets]),
    }
    return kind | {
        "consequences": list(_explain_effects_of_cloud_settings(kind, desired, snapshot, has_third_vote=has_third_vote))
    }


def _on_off_or_mixed_label(values: Iterable[bool]) -> str:
    return {(True,): "on", (False,): "off", (): "unknown"}.get(tuple(set(values)), "partly on")


def _explain_effects_of_cloud_settings(
    cloud_settings: OpenStackObject, desired: DesiredState, snapshot: CloudSnapshot, *, has_third_vote: bool
) -> Iterator[str]:
    if cloud_settings["driver"] != "OVS" and len(desired.nodes) == 2:
        who = "OVN answers" if cloud_settings["driver"] == "OVN" else "If this is OVN, it answers"
        blind = (
            f"{who} ARP on each hypervisor. A node notices that its hypervisor is cut off only if it has been talking to a third"
            " server in the nodes' IPv4 subnet that answers ping, and to none on its own hypervisor."
        )
        if has_third_vote:
            yield f"{blind} The third vote makes it release the address in any case."
        else:
            yield f"{blind} Without fencing or a third vote (quorum device, model openstack), both hold the address otherwise."
    # With distributed routers (DVR), the hypervisor answers ARP on behalf of other hosts (arp_responder).
    # A node that is cut off therefore still gets ARP replies, and may not notice its isolation.
    elif snapshot.is_dvr and len(desired.nodes) == 2 and not has_third_vote:
        yield (
            "With distributed routers, Open vSwitch answers ARP on each hypervisor, so a node may not notice that it is cut off."
            " Use fencing or a third vote (quorum device, model openstack)."
        )
    if cloud_settings["port_security"] in ("on", "partly on"):
        where = "its holder's port" if desired.mode is AddressAllowMode.EXCLUSIVE else "every node's port"
        yield f"Neutron drops packets from a failover IP unless the port allows it. Standfast allows it on {where}."
    if cloud_settings["port_security"] in ("off", "partly on"):
        yield "A node without port security needs no pair, and can send from any address."
        if cloud_settings["driver"] == "OVN":
            yield "Without pairs OVN doesn't treat a failover IP as virtual. Test that its floating IP follows it."
    if cloud_settings["dhcp"] in ("on", "partly on") and desired.mode is AddressAllowMode.EXCLUSIVE:
        yield "DHCP serves one address per port and subnet, so the holder gets the failover IP as a pair, not as a fixed IP."
