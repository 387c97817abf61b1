"""Reads the `nodelist` section, identifies the local node, and diagnoses missing or unusable link addresses.

host/host_interfaces.py looks up names and interfaces, and runtime/node_start.py waits for them.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.ids import NODES_MAX, NodeId
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error, warning
from standfast.config.check_keys import (
    TRAILING_COMMENT_EXPLANATION,
    TRAILING_COMMENT_REMEDY,
    CheckedCorosyncConf,
    has_trailing_comment,
)
from standfast.config.cluster_config import LINKS_MAX, ClusterConfig, KeyValueLine, NodeConfig, Section, TotemConfig
from standfast.config.known_keys import NODE

HostNameResolver = Callable[[str, str], str | None]
"""A resolver that maps (host name, totem.ip_version) to an IP address, or to None if the name is unknown."""

OwnAddressFinder = Callable[[str, Collection[str], str], str | None]
"""A function that finds this host's real IP address when its own host name resolves to a loopback address.

Its arguments are that host name, the names of all nodes, and a peer's address. It returns the source address from which this
host reaches the peer, or None if the name is not this host's.
"""

UNRESOLVED_HOST_NAME_REPORT_CODE = "unknown-name"
_HOST_NAME_LABEL_PATTERN = re.compile(r"[A-Za-z0-9_-]{1,63}")


def is_host_name(address: str) -> bool:
    """Return True if `address` is an unresolved host name rather than an IP address."""
    return not _ip_version(address)


def _ip_version(address: str) -> int:
    """Return the IP version of `address` (4 or 6), or 0 if it is a host name."""
    try:
        return ipaddress.ip_address(address).version
    except ValueError:
        return 0


def convert_legacy_members_to_nodelist(tree: Section) -> Section:
    """Convert the `member { memberaddr }` entries of an old corosync.conf into a nodelist, and return the new tree.

    Corosync 1 and 2 used such entries with udpu. Members on different rings are matched by position. A tree that already has a
    nodelist is returned unchanged.
    """
    if tree.sections("nodelist"):
        return tree
    nodes: dict[int, list[KeyValueLine]] = {}
    for ring, interface in enumerate(tree.sections("totem", "interface")):
        number = next((key.value for key in interface.pairs() if key.key in {"ringnumber", "linknumber"}), str(ring))
        members = [key for part in interface.sections("member") for key in part.pairs() if key.key == "memberaddr"]
        for position, member in enumerate(members):
            nodes.setdefault(position, []).append(replace(member, key=f"ring{number}_addr"))
    if not nodes:
        return tree
    made = tuple(Section("node", tuple(keys), keys[0].line, keys[0].key_column, keys[0].line) for keys in nodes.values())
    return replace(tree, items=(*tree.items, Section("nodelist", made, made[0].line, made[0].column, made[-1].line)))


class NodelistReader:
    """Reads the nodes of a corosync.conf, and reports missing, duplicate and invalid values.

    Host names stay unresolved if `resolve` is None. With `awaits_names`, a name that cannot be resolved yet is only a warning.
    """

    def __init__(
        self,
        conf: CheckedCorosyncConf,
        totem: TotemConfig,
        resolve: HostNameResolver | None,
        own_address: OwnAddressFinder | None,
        *,
        awaits_names: bool,
    ) -> None:
        self._conf, self._totem = conf, totem
        self._resolve, self._own_address, self._awaits_names = resolve, own_address, awaits_names
        self._sections = conf.tree.sections("nodelist", "node")
        self._first_lines: dict[tuple[str, str], int] = {}

    def read(self) -> tuple[NodeConfig, ...]:
        """Return the valid nodes in file order."""
        if not self._sections:
            self._report_no_nodes()
        if len(self._sections) > NODES_MAX:
            place = self._sections[NODES_MAX].source_position
            self._conf.add_error("nodes", f"{len(self._sections)} nodes", f"the limit is {NODES_MAX}", "", place)
            return ()
        nodes = tuple(node for position, section in enumerate(self._sections) if (node := self._read_node(section, position)))
        for node in nodes[1:]:
            self._check_same_links(nodes[0], node)
        for witness in (node for node in nodes if node.is_witness):
            self._check_witness(witness, nodes)
        return nodes

    def _check_witness(self, witness: NodeConfig, nodes: tuple[NodeConfig, ...]) -> None:
        """Report an error if the witness is listed first, or does not have the highest node id.

        The node with the lowest id orders the messages and is preferred in a partial network failure. A witness must have neither
        role.
        """
        place = self._sections[witness.position].source_position
        if witness.position == 0 or any(node.id > witness.id for node in nodes):
            remedy = "list one witness, after the first node and with the highest nodeid"
            self._conf.add_error("witness", f"node {witness.id} cannot be a witness", "", remedy, place)

    def _report_no_nodes(self) -> None:
        tree = self._conf.tree
        interfaces = [part for totem in tree.sections("totem")[:1] for part in totem.sections("interface")]
        remedy = "add nodelist { } with one node { } for each host, and its ring0_addr"
        if bind := next((key for part in interfaces for key in part.pairs() if key.key == "bindnetaddr"), None):
            why = "bindnetaddr gives only a network, not the members; multicast discovery is not supported"
            self._conf.add_missing_key_error("no-nodelist", "there is no nodelist", why, remedy, bind.source_position)
        else:
            line = next((nodelist.line for nodelist in tree.sections("nodelist")), 1)
            self._conf.add_missing_key_error(
                "no-nodelist", "there is no node in a nodelist", "the members must be listed", remedy, (line, 1)
            )

    def _read_node(self, section: Section, position: int) -> NodeConfig | None:
        keys = {item.key: item for item in section.pairs()}
        rings = {link: item for link in range(LINKS_MAX) if (item := keys.get(f"ring{link}_addr"))}
        if not rings:
            self._conf.add_error("node", "a node without an address", "", "add ring0_addr: ADDRESS", section.source_position)
        addresses: list[tuple[int, str]] = []
        for link, item in rings.items():
            if (address := self._parse_ring_address(item)) is not None:
                addresses.append((link, address))
                self._register_unique_value("address", address, item)
        if not addresses:
            return None

        name = keys["name"].value if "name" in keys else ""
        if name:
            self._register_unique_value("name", name, keys["name"])

        link, address = addresses[0]
        if "nodeid" in keys:
            if not (node_id := _item_number_or_default(keys["nodeid"], 0)):
                return None
            self._register_unique_value("nodeid", str(node_id), keys["nodeid"])
        elif _ip_version(address) == 4:  # Derive the id as generate_nodeid in Corosync's exec/totemconfig.c does.
            node_id = int(ipaddress.IPv4Address(address)) & (0x7FFF_FFFF if self._totem.clear_node_high_bit else 0xFFFF_FFFF)
            self._register_unique_value(
                "nodeid", str(node_id), rings[link], "; a node without nodeid has its address as a number"
            )
        else:
            code = UNRESOLVED_HOST_NAME_REPORT_CODE if self._awaits_names and is_host_name(address) else "nodeid"
            why = (
                "a name, and a number cannot be made from it" if is_host_name(address) else "IPv6, which is too long for a number"
            )
            remedy = "add nodeid: 1 (2, 3, ... in the others)"
            self._conf.add_error(code, "nodeid is missing", f"{address} is {why}", remedy, section.source_position)
            return None
        votes = _item_number_or_default(keys.get("quorum_votes"), 1)
        is_witness = "witness" in keys and keys["witness"].value == "yes"
        return NodeConfig(NodeId(node_id), name, tuple(addresses), votes, position, is_witness)

    def _register_unique_value(self, kind: str, value: str, item: KeyValueLine, hint: str = "") -> None:
        """Record that a node uses this name, id or address, and report an error if another node already does."""
        first = self._first_lines.setdefault((kind, value), item.line)
        if first != item.line:
            what, why = f"two nodes have the {kind} {value}", f"line {first} already has it{hint}"
            self._conf.add_error("duplicate", what, why, "each node needs its own", item.value_source_position)

    def _parse_ring_address(self, item: KeyValueLine) -> str | None:
        """Return the canonical address of a `ringN_addr` item, or report an error and return None."""
        text = item.value
        if not is_host_name(text):
            ip = ipaddress.ip_address(text)
            if not (ip.is_unspecified or ip.is_multicast or str(ip) == "255.255.255.255"):
                return str(ip)
            self._conf.add_error(
                "address", f"{item.key} cannot be {text}", "it is not the address of one host", "", item.value_source_position
            )
            return None
        labels = text.rstrip(".").split(".")
        if len(text) <= 253 and all(map(_HOST_NAME_LABEL_PATTERN.fullmatch, labels)) and not labels[-1].isdecimal():
            return self._resolve_host_name(item, self._resolve) if self._resolve else text
        why, remedy = "it is neither an IP address nor a host name", "write an address such as 172.16.0.10"
        if has_trailing_comment(text):
            why, remedy = TRAILING_COMMENT_EXPLANATION, TRAILING_COMMENT_REMEDY
        self._conf.add_error("address", f"{item.key} cannot be {text[:60]!r}", why, remedy, item.value_source_position)
        return None

    def _resolve_host_name(self, item: KeyValueLine, resolve: HostNameResolver) -> str | None:
        """Resolve a node's host name to an address that the other nodes can reach.

        Debian's installer maps a host's own name to the loopback address 127.0.1.1 in /etc/hosts. Such a result is replaced by
        this host's source address towards the other nodes, unless those nodes are all on loopback too.
        """
        found = resolve(item.value, self._totem.ip_version)
        if found is None:
            return self._report_unresolved_name(item, "no address was found for it")
        if not ipaddress.ip_address(found).is_loopback:
            return str(ipaddress.ip_address(found))

        keys = [key for node in self._sections for key in node.pairs()]
        same_link = [key.value for key in keys if key.key == item.key and key.value != item.value]
        places = [
            resolve(text, self._totem.ip_version) if is_host_name(text) else str(ipaddress.ip_address(text)) for text in same_link
        ]
        others = [place for place in places if place is not None and not ipaddress.ip_address(place).is_loopback]
        if not others:
            return str(ipaddress.ip_address(found))
        names = tuple(key.value for key in keys if key.key == "name" or key.key.endswith("_addr"))
        own = self._own_address(item.value, names, others[0]) if self._own_address else None
        if own is None:
            return self._report_unresolved_name(item, f"on this host it resolves to {found}, which cannot be another host")
        what = f"{own} is taken for {item.value}, from which this host reaches the others"
        why = f"the name resolves to {found} here, where no other node can reach it"
        self._conf.add_notice("loopback-name", what, item.value_source_position, why, f"in /etc/hosts: {own} in place of {found}")
        return own

    def _report_unresolved_name(self, item: KeyValueLine, why: str) -> str | None:
        what = f"the name {item.value} of {item.key} cannot be resolved"
        remedy = "write the address itself, or add the name to /etc/hosts on every node"
        if self._awaits_names:
            self._conf.warn(
                UNRESOLVED_HOST_NAME_REPORT_CODE, f"{what}: {why}", item.value_source_position, f"{remedy}; it is looked up again"
            )
            return item.value
        self._conf.add_error("address", what, why, remedy, item.value_source_position)
        return None

    def _check_same_links(self, first: NodeConfig, node: NodeConfig) -> None:
        """Report an error unless `node` has the same links as `first`, with the same address family on each.

        A witness may lack the later links, which are often a cable between the two other hosts.
        """
        place = self._sections[node.position].source_position
        required = first.addresses[: len(node.addresses)] if node.is_witness else first.addresses
        if [link for link, _ in node.addresses] != [link for link, _ in required]:
            what = f"node {node.id} is not on the same links as node {first.id}"
            self._conf.add_error("links", what, "", "give every node the same set of ringN_addr", place)
            return
        for (link, one), (_, other) in zip(required, node.addresses, strict=True):
            if {_ip_version(one), _ip_version(other)} == {4, 6}:
                what = f"link {link} mixes IPv4 and IPv6"
                self._conf.add_error("family", what, f"{one} and {other}", "use one family on a link", place)


def _item_number_or_default(item: KeyValueLine | None, default: int) -> int:
    """Return the item's number, or `default` if it is missing or invalid. Invalid values have been reported already."""
    try:
        return int(NODE[item.key].read(item.value)) if item else default
    except ValueError:
        return default


def local_node(config: ClusterConfig, host_addresses: Iterable[str], uname: str) -> NodeConfig:
    """Return the nodelist entry for this host. Raise Refused (78) if there is no unique match.

    Like Corosync's find_local_node, match the full host name first, then the short name, and then any address.
    """
    addresses = sorted({str(ipaddress.ip_address(text.partition("%")[0])) for text in host_addresses})
    short = uname.partition(".")[0]
    for wanted in (uname, short):
        for node in config.nodelist:
            if wanted and wanted in (node.name, *(address for _, address in node.addresses)):
                return node

    found = [node for node in config.nodelist if any(address in addresses for _, address in node.addresses)]
    if len(found) == 1:
        return found[0]

    why = f"uname -n is {uname}, addresses are {', '.join(addresses) or 'none'}"
    if found:
        what = f"this host has the addresses of nodes {' and '.join(str(node.id) for node in found)}"
        remedy = "give each node a name: line with its uname -n"
    else:
        what, why = "this host is not in the nodelist", f"{why}; the nodelist has {', '.join(all_node_addresses(config))}"
        remedy = "add this host to the nodelist, correct its ring0_addr, or bring its interface up"
    raise Refused(error("config.local-node", what, why, remedy), exit_code=EXIT_CONFIG)


BROKEN_LINK_REPORT_CODE = "engine.link-down"
HOST_LACKS_ADDRESS_REPORT_CODE = "engine.no-address"
"""The report code for a host that cannot join the cluster because it has none of its configured addresses."""
_WRONG_RING_ADDRESS_REMEDY = "correct ring0_addr on every node: crm corosync edit"


class HostAddress(NamedTuple):
    """An IP address on a local interface, with its duplicate address detection state (RFC 4862, section 5.4).

    A tentative address cannot be used until the check completes. A duplicate address is in use by another host.
    """

    text: str
    prefix: int
    is_tentative: bool = False
    is_duplicate: bool = False


class Interface(NamedTuple):
    """A local network interface, with its administrative state (`is_up`) and physical link state (`has_carrier`)."""

    name: str
    is_up: bool
    has_carrier: bool
    addresses: tuple[HostAddress, ...]


def all_node_addresses(config: ClusterConfig) -> tuple[str, ...]:
    """Return the addresses of all nodes, in file order."""
    return tuple(address for node in config.nodelist for _, address in node.addresses)


def broken_link_reports(
    config: ClusterConfig, usable_addresses: Collection[str], interfaces: Sequence[Interface], uname: str
) -> tuple[Report, ...]:
    """Return reports on this host's cluster links that do not work.

    `usable_addresses` holds the nodelist addresses that the host can use. If the host has none of its configured
    addresses, the result is a single error with the code HOST_LACKS_ADDRESS_REPORT_CODE. Otherwise there is a warning
    for each broken link.
    """
    try:
        node = local_node(config, usable_addresses, uname)
    except Refused as refused:
        # This host matches either no nodelist entry or several.
        # If it has any listed address, it matches several, and the original error says so.
        return refused.reports if usable_addresses else (_not_in_nodelist_error(all_node_addresses(config), interfaces, uname),)
    if not any(is_host_name(address) for _, address in node.addresses) and any(
        address in usable_addresses for _, address in node.addresses
    ):
        faults = {link: _diagnose_broken_link(link, address, usable_addresses, interfaces) for link, address in node.addresses}
        return tuple(
            warning(BROKEN_LINK_REPORT_CODE, f"link {link} does not work: {fault[0]}", *fault[1:])
            for link, fault in faults.items()
            if fault
        )
    return (_missing_address_error(node, interfaces),)


def _not_in_nodelist_error(nodelist_addresses: Sequence[str], interfaces: Sequence[Interface], uname: str) -> Report:
    if names := [address for address in nodelist_addresses if is_host_name(address)]:
        return _unresolved_name_error(" or ".join(names), interfaces)
    what = "this host is not in the nodelist of corosync.conf"
    why = f"that has {', '.join(nodelist_addresses)}; this host has {_describe_interfaces(interfaces)}, and uname -n is {uname}"
    remedy = f"{_WRONG_RING_ADDRESS_REMEDY}; or give this host its address. The node then starts automatically"
    return error(
        HOST_LACKS_ADDRESS_REPORT_CODE, *(_explain_unusable_address(nodelist_addresses, interfaces) or (what, why, remedy))
    )


def _missing_address_error(node: NodeConfig, interfaces: Sequence[Interface]) -> Report:
    addresses = [address for _, address in node.addresses]
    if names := [address for address in addresses if is_host_name(address)]:
        return _unresolved_name_error(names[0], interfaces)
    what = f"this host does not have the address that corosync.conf gives it, {' or '.join(addresses)}"
    remedy = f"{_WRONG_RING_ADDRESS_REMEDY}; or give this host the address. The node then starts automatically"
    return error(
        HOST_LACKS_ADDRESS_REPORT_CODE,
        *(_explain_unusable_address(addresses, interfaces) or (what, f"it has {_describe_interfaces(interfaces)}", remedy)),
    )


def _unresolved_name_error(name: str, interfaces: Sequence[Interface]) -> Report:
    what = f"the name {name}, which corosync.conf gives as this host's address, cannot be resolved"
    why = f"neither /etc/hosts nor a name server has it; this host has {_describe_interfaces(interfaces)}"
    remedy = f"add a line `ADDRESS {name}` to /etc/hosts, or start the name server. The node then starts automatically"
    return error(HOST_LACKS_ADDRESS_REPORT_CODE, what, why, remedy)


def address_in_use_error(address: str, mac: str) -> Report:
    """Return the error for a node address that another host uses, which usually means that one host is a clone of the other."""
    what = f"{address}, which corosync.conf gives this host, is in use by another host, with the MAC {mac}"
    why = "if one is a copy of the other, both are the same node, and only one of them can be a member"
    remedy = "switch one of them off, or give this one another address. The node starts by itself when the address is free"
    return error(HOST_LACKS_ADDRESS_REPORT_CODE, what, why, remedy)


def _diagnose_broken_link(
    link: int, address: str, usable_addresses: Collection[str], interfaces: Sequence[Interface]
) -> tuple[str, str, str] | None:
    """Explain why this host's `address` on the cluster link `link` does not work. Return None if it works.

    The result is the (what, why, remedy) of a warning. `usable_addresses` holds the addresses that this host can use. The
    caller ensures that the node has at least one working address.
    """
    holder = next((each for each in interfaces for held in each.addresses if held.text == address), None)
    if found := _explain_unusable_address([address], interfaces):
        return found
    if address not in usable_addresses:
        remedy = f"give it the address, and the link works; or correct ring{link}_addr on every node: crm corosync edit"
        return f"this host does not have its address {address}", f"it has {_describe_interfaces(interfaces)}", remedy
    if holder is not None and not holder.is_up:
        return f"{holder.name} is off", "", f"ip link set {quoted(holder.name)} up"
    if holder is not None and not holder.has_carrier:
        return f"{holder.name} has no carrier", "", f"check the cable of {holder.name} and its switch port"
    return None


def _explain_unusable_address(addresses: Sequence[str], interfaces: Sequence[Interface]) -> tuple[str, str, str] | None:
    """Explain why the kernel does not let this host use one of `addresses`, as (what, why, remedy), or return None.

    An address is unusable while duplicate address detection is still running, or after it has found a duplicate.
    """
    for each in interfaces:
        for held in each.addresses:
            if held.text in addresses and held.is_duplicate:
                quoted_place = f"{held.text}/{held.prefix} dev {quoted(each.name)}"
                again = f"ip addr del {quoted_place}; ip addr add {quoted_place}"
                what = f"{held.text} cannot be used: another host on the network of {each.name} has it, too"
                return what, "found by duplicate address detection", f"remove it there, then run here: {again}"
            if held.text in addresses and held.is_tentative:
                remedy = f"it takes a second or two; if it persists, check that {each.name} is up and plugged in"
                return (
                    f"{held.text} cannot be used yet",
                    f"the kernel is checking on {each.name} whether another host has it",
                    remedy,
                )
    return None


def _describe_interfaces(interfaces: Sequence[Interface]) -> str:
    """List the host's addresses, such as `172.16.0.10 (eth0)`, and its disabled interfaces for an error message."""
    have = [f"{held.text} ({each.name})" for each in interfaces for held in each.addresses]
    off = [f"{each.name} is off (ip link set {quoted(each.name)} up)" for each in interfaces if not each.is_up]
    return ", ".join([*(have or ["no addresses"]), *off])
