"""Renders the engine's status (EngineStatus as JSON) like corosync-cfgtool, -quorumtool, -cmapctl and -qdevice-tool.

Widths, words and order match corosync 3.1.7 and corosync-qdevice 3.0.3, because scripts, pcs and exporters parse them. Fields
without a Standfast equivalent are omitted. Keys missing from the engine's `cmap` are derived from the rest of the status.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.link_numbers import link_numbers_by_position

Status = Mapping[str, Any]
"""The membership engine's status (EngineStatus) as decoded JSON.

Its keys are local, cluster_name, transport, view, quorum, peers, client_attached, counters and cmap.
"""

COROSYNC_VERSION = "3.1.7"
"""The Corosync version that Standfast reports."""
VOTEQUORUM_PROVIDER_NAME = "corosync_votequorum"
_VOTEQUORUM_FLAG_NAMES = ("2Node", "Quorate", "WaitForAll", "LastManStanding", "AutoTieBreaker", "AllowDownscale", "Qdevice")


@dataclass(frozen=True, slots=True)
class MemberTableOptions:
    """The options of corosync-quorumtool's membership table: -H, -i, -p, -a and -o."""

    hexadecimal: bool = False
    addresses: bool = False
    parsable: bool = False
    all_addresses: bool = False
    order: str = "a"  # Sort by address (a), name (n) or node id (i).


def cmap_from_status(status: Status) -> dict[str, tuple[str, str]]:
    """Return the cmap as key -> (type, value), sorted by key. It includes the runtime keys derived from the status."""
    keys = dict(_runtime_cmap_keys(status))
    keys.update({key: (kind, value) for key, kind, value in status["cmap"]})
    return {key: keys[key] for key in sorted(keys)}


def stats_cmap_keys(status: Status) -> dict[str, tuple[str, str]]:
    """Return the engine's counters as corosync-cmapctl's `stats` map."""
    return {f"stats.{name}": ("u64", str(value)) for name, value in sorted(map(tuple, status["counters"]))}


def cmap_lines(keys: Mapping[str, tuple[str, str]], *, quiet: bool = False) -> str:
    """Render one `key (type) = value` line per key, or only the values if `quiet`."""
    if quiet:
        return "".join(f"{value}\n" for _, value in keys.values())
    return "".join(f"{key} ({kind}) = {value}\n" for key, (kind, value) in keys.items())


def links_text(status: Status, *, brief: bool = False, only: str = "") -> str:
    """Render the output of `corosync-cfgtool -s`. `brief` is -b, and `only` is -i (a link number or an address)."""
    local = status["local"]
    nodes = sorted(status["peers"], key=lambda peer: int(peer["node"]))
    lines = [_local_node_header(status)]
    kind = "udp" if status["transport"] == "knet" else ""
    for place, address in enumerate(node_link_addresses(status, local)):
        number = link_numbers_by_position(status["cmap"])[place]
        if only and only not in {str(number), address}:
            continue
        lines += [f"LINK ID {number} {kind}", f"\taddr\t= {address}"]
        if brief:
            marks = "".join("n" if peer["node"] == local else "3" if _is_link_up(peer, place) else "1" for peer in nodes)
            lines.append(f"\tstatus\t= {marks}")
            continue
        lines.append("\tstatus:")
        for peer in nodes:
            word = "localhost" if peer["node"] == local else "connected" if _is_link_up(peer, place) else "disconnected"
            lines.append(f"\t\tnodeid: {peer['node']:10d}:\t{word}")
    return "\n".join(lines) + "\n"


def cfgtool_nodes_text(status: Status) -> str:
    """Render the output of `corosync-cfgtool -n`: the reachable peers and their links."""
    local, is_knet = status["local"], status["transport"] == "knet"
    mine = node_link_addresses(status, local)
    mtu = cmap_from_status(status).get("totem.netmtu", ("u32", "1500"))[1]
    text = _local_node_header(status) + "\n"
    for peer in sorted(status["peers"], key=lambda peer: int(peer["node"])):
        if peer["node"] == local or not peer["reachable"]:
            continue
        text += f"nodeid: {peer['node']} reachable" + ("   onwire (min/max/cur): 1, 1, 1" if is_knet else "") + "\n"
        for place, (address, connected) in enumerate(peer["links"]):
            own = mine[place] if place < len(mine) else ""
            ends = f"udp ({own}->{address})" if is_knet else f" ({address})"
            found = dict(enumerate(peer.get("mtus", ()))).get(place) or mtu
            number = link_numbers_by_position(status["cmap"])[place]
            text += f"   LINK: {number} {ends} enabled{' connected' if connected else ''} mtu: {found}\n"
        text += "\n"
    return text


def cfgtool_addresses_text(status: Status, node: int) -> str | None:
    """Render a node's addresses like `corosync-cfgtool -a`. Return None for an unknown node."""
    addresses = node_link_addresses(status, node)
    return " ".join(addresses) + "\n" if addresses else None


def quorum_text(status: Status, date: str, table: MemberTableOptions) -> str:
    """Render the output of `corosync-quorumtool -s`. `date` is in ctime(3) format, without the newline."""
    view, quorum = status["view"], status["quorum"]
    members = view["members"] if view else []
    local = status["local"]
    provider = _quorum_provider(status)
    # Standfast's engine does not count the quorum device's vote while both nodes are members.
    # corosync-quorumtool does count it, so add that vote to the total that is shown.
    more = int(is_qdevice_voting(status) and len(members) > 1)
    ring = f"{view['id']['coordinator']:x}.{view['id']['seq']:x}" if view else "0.0"
    lines = [
        "Quorum information",
        "------------------",
        f"Date:             {date}",
        f"Quorum provider:  {provider or 'Not configured'}",
        f"Nodes:            {len(members)}",
        f"Node ID:          {f'0x{local:08x}' if table.hexadecimal else local}",
        f"Ring ID:          {ring if provider else ring.partition('.')[2]}",
        f"Quorate:          {'Yes' if quorum['quorate'] else 'No'}",
    ]
    if provider:
        flags = [flag for flag in _VOTEQUORUM_FLAG_NAMES if flag in quorum["flags"] or (flag == "Quorate" and quorum["quorate"])]
        lines += [
            "",
            "Votequorum information",
            "----------------------",
            f"Expected votes:   {quorum['expected_votes']}",
            f"Highest expected: {quorum['expected_votes']}",
            f"Total votes:      {quorum['votes'] + more}",
            f"Quorum:           {quorum['votes_needed']} {' ' if quorum['quorate'] else 'Activity blocked'}",
            "Flags:            " + "".join(f"{flag} " for flag in flags),
        ]

    return "\n".join(lines) + "\n" + quorumtool_members_text(status, table)


def quorumtool_members_text(status: Status, table: MemberTableOptions) -> str:
    """Render the membership table of `corosync-quorumtool -l`, including the leading blank line."""
    has_votes = bool(_quorum_provider(status))
    header = f"{'Nodeid':>10} " + (f"{'Votes':>10} " if has_votes else "")
    device = status.get("device") if has_votes else None
    has_column = has_votes and (table.parsable or device is not None)
    header += f"{'Qdevice':>10} " if has_column else ""
    text = f"\nMembership information\n----------------------\n{header}Name\n"
    view = status["view"]
    peers = {peer["node"]: peer for peer in status["peers"]}
    rows = [(node, _member_name_column(status, peers.get(node), node, table)) for node in (view["members"] if view else ())]
    if table.order == "n":
        rows.sort(key=lambda row: row[1])
    elif table.order == "i":
        rows.sort()

    for node, name in rows:
        text += f"0x{node:08x} " if table.hexadecimal else f"{node:>10} "
        if has_votes:
            text += f"{peers[node]['votes'] if node in peers else 1:>10} "
            text += f"{_qdevice_column(status):>10} " if has_column else ""
        text += name + (" (local)" if node == status["local"] else "") + "\n"

    if device is not None:
        text += f"{'0x00000000' if table.hexadecimal else f'{0:>10}'} "
        text += f"{1:>10}            Qdevice\n" if is_qdevice_voting(status) else f"{0:>10}            Qdevice (votes 1)\n"

    return text


def _qdevice_column(status: Status) -> str:
    """Return the Qdevice column of corosync-quorumtool (alive, voting, master_wins), or "NR" if there is no quorum device.

    Peers do not report their own connections to the device, but pcs cannot parse an empty column. Every member's row therefore
    shows this node's state. That is adequate, because the device votes for a partition as a whole.
    """
    device = status.get("device")
    if device is None:
        return "NR"
    return f"{'A' if device['state'] == 'Connected' else 'NA'},{'V' if is_qdevice_voting(status) else 'NV'},NMW"


def is_qdevice_voting(status: Status) -> bool:
    """Return True if the quorum device's vote currently counts for this node's partition.

    After a node loses contact with its peer, the vote does not count at once. The peer may still consider itself a member, so
    the node first waits for the peer's membership to expire.
    """
    device, view = status.get("device"), status["view"]
    if not device or not view:
        return False
    if len(view["members"]) > 1:
        return bool(device["vote"] == "ACK")
    own = next((peer["votes"] for peer in status["peers"] if peer["node"] == status["local"]), 1)
    return bool(status["quorum"]["votes"] > own)


def member_name(status: Status, node: int) -> str:
    """Return a node's name as corosync-quorumtool lists it."""
    peers = {peer["node"]: peer for peer in status["peers"]}
    return _member_name_column(status, peers.get(node), node, MemberTableOptions())


def _local_node_header(status: Status) -> str:
    return f"Local node ID {status['local']}, transport {status['transport']}"


def _quorum_provider(status: Status) -> str:
    """Return `quorum.provider` from corosync.conf, or "" if it is not set.

    Assume votequorum if the status contains no corosync.conf settings at all.
    """
    keys: dict[str, str] = {key: value for key, _, value in status["cmap"]}
    return keys.get("quorum.provider", "" if any(key.startswith("totem.") for key in keys) else VOTEQUORUM_PROVIDER_NAME)


def _is_link_up(peer: Mapping[str, Any], link: int) -> bool:
    links: Sequence[Sequence[Any]] = peer["links"]
    return link < len(links) and bool(links[link][1])


def node_link_addresses(status: Status, node: int) -> list[str]:
    """Return a node's address on each link, taken from the peer status or else from the configuration."""
    for peer in status["peers"]:
        if peer["node"] == node and peer["links"]:
            return [address for address, _ in peer["links"]]
    keys = {key: value for key, _, value in status["cmap"]}
    for key, value in keys.items():
        if key.startswith("nodelist.node.") and key.endswith(".nodeid") and value == str(node):
            place = key.removesuffix("nodeid")
            return [keys[f"{place}ring{link}_addr"] for link in range(8) if f"{place}ring{link}_addr" in keys]
    return []


def _member_name_column(status: Status, peer: Mapping[str, Any] | None, node: int, table: MemberTableOptions) -> str:
    addresses = node_link_addresses(status, node) or [str(node)]
    shown = addresses if table.all_addresses else addresses[:1]
    if table.addresses or peer is None or not peer["name"]:
        return ", ".join(shown)
    return ", ".join([peer["name"], *(shown[1:])])


def _runtime_cmap_keys(status: Status) -> Iterable[tuple[str, tuple[str, str]]]:
    """Yield the runtime cmap keys under their Corosync 3 names (runtime.members.*, runtime.votequorum.*)."""
    view, quorum = status["view"], status["quorum"]
    members = view["members"] if view else []
    for peer in status["peers"]:
        node = peer["node"]
        if node not in members and not peer["reachable"]:
            continue
        ip = "".join(
            f"r({link}) ip({_short_address(address)}) "
            for link, address in zip(link_numbers_by_position(status["cmap"]), node_link_addresses(status, node), strict=False)
        )
        yield f"runtime.members.{node}.config_version", ("u64", "0")
        yield f"runtime.members.{node}.ip", ("str", ip)
        yield f"runtime.members.{node}.join_count", ("u32", "1")
        yield f"runtime.members.{node}.status", ("str", "joined" if node in members else "left")
    if status["cluster_name"]:
        yield "totem.cluster_name", ("str", status["cluster_name"])
    yield "totem.transport", ("str", status["transport"])
    yield "runtime.votequorum.this_node_id", ("u32", str(status["local"]))
    yield "runtime.votequorum.two_node", ("u8", str(int("2Node" in quorum["flags"])))
    yield "runtime.votequorum.ev_barrier", ("u32", str(quorum["expected_votes"]))


def _short_address(address: str) -> str:
    """Return an IP address in its shortest form. A host name is returned unchanged."""
    try:
        return str(ipaddress.ip_address(address))
    except ValueError:
        return address


# ---- corosync-qdevice-tool -------------------------------------------------------------------------------------------


TIE_BREAKER_DESCRIPTIONS = {"lowest": "Node with lowest node ID", "highest": "Node with highest node ID"}


def qdevice_status_text(status: Status, *, verbose: bool) -> str:
    """Render the output of `corosync-qdevice-tool -s`, or of `-sv` if `verbose`."""
    device, view, keys = status["device"], status["view"], cmap_from_status(status)
    given = {key.removeprefix("quorum.device."): value for key, (_, value) in keys.items() if key.startswith("quorum.device.")}
    nodes = sorted(int(peer["node"]) for peer in status["peers"])
    breaker = given.get("net.tie_breaker", "lowest")
    version = keys.get("totem.config_version", ("", "0"))[1]
    lines = [
        "Qdevice information",
        "-------------------",
        "Model:\t\t\tNet",
        f"Node ID:\t\t{status['local']}",
        *([f"Configuration version:\t{version}"] if version != "0" else []),
        "Configured node list:",
        *(f"    {position}\tNode ID = {node}" for position, node in enumerate(nodes)),
        *([f"Ring ID:\t\t{view['id']['coordinator']:x}.{view['id']['seq']:x}"] if verbose and view else []),
        f"Membership node list:\t{', '.join(str(node) for node in (view['members'] if view else ()))}",
        *(_qdevice_quorum_status_lines(status, nodes) if verbose else []),
        "",
        "Qdevice-net information",
        "----------------------",
        f"Cluster name:\t\t{status['cluster_name']}",
        f"QNetd host:\t\t{device['host']}:{device['port']}",
        *(["HB interval:\t\t1000ms"] if verbose else []),
        "Algorithm:\t\tFifty-Fifty split",
        f"Tie-breaker:\t\t{TIE_BREAKER_DESCRIPTIONS.get(breaker, f'Node with node ID {breaker}')}",
        f"State:\t\t\t{device['state']}",
    ]
    if verbose and device["state"] == "Connected":
        lines.append(f"TLS active:\t\t{'Yes (client certificate sent)' if device['is_encrypted'] else 'No'}")
    return "\n".join(lines) + "\n"


def _qdevice_quorum_status_lines(status: Status, nodes: list[int]) -> list[str]:
    members = status["view"]["members"] if status["view"] else ()
    states = {node: "member" if node in members else "dead" for node in nodes}
    return [
        f"Quorate:\t\t{'Yes' if status['quorum']['quorate'] else 'No'}",
        "Quorum node list:",
        *(f"    {position}\tNode ID = {node}, State = {states[node]}" for position, node in enumerate(nodes)),
        f"Expected votes:\t\t{status['quorum']['expected_votes']}",
    ]


def qdevice_summary_line(device: Mapping[str, Any]) -> str:
    """Return a one-line summary of the quorum device: its host, connection state and fault."""
    why = f" ({device['fault']})" if device["fault"] else ""
    server = "Neutron of the cloud" if device.get("model") == "openstack" else "corosync-qnetd at"
    return f"{server} {device['host']}: {device['state'].lower()}{why}"
