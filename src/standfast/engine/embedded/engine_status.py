"""Builds the status of Standfast's embedded cluster engine, as the corosync tools show it (keys: man 7 cmap_keys)."""

from __future__ import annotations

from collections.abc import Container, Mapping

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.link_numbers import link_numbers_by_position
from standfast.base.report import Severity
from standfast.engine.embedded.engine_settings import EngineConfig, EngineTimeouts
from standfast.engine.embedded.failure_detector import FailureDetector
from standfast.engine.embedded.links.links import Links
from standfast.engine.engine_contract import EngineStatus, NetworkFault, PeerStatus, Quorum, View
from standfast.engine.engine_effects import (
    NodeConfig,
)

SILENCE_BEFORE_LINK_SHOWN_DOWN_US = US_PER_S
"""A link is shown as disconnected after this much silence. Heartbeats use every link, so a working link is never idle."""


def build_engine_status(
    now_us: int,
    config: EngineConfig,
    *,
    times: EngineTimeouts,
    view: View | None,
    quorum: Quorum,
    detector: FailureDetector,
    links: Links,
    votes: Mapping[NodeId, int],
    client_attached: bool,
    counters: tuple[tuple[str, int], ...],
    faults: tuple[NetworkFault, ...],
    cut_off: str,
) -> EngineStatus:
    """Return a snapshot of the engine's state for the corosync tools."""
    members = () if view is None else view.members
    nodes = sorted(config.nodes, key=lambda node: node.id)
    statuses = []
    for node in nodes:
        node_votes = votes.get(node.id, node.votes)
        if node.id == config.local:
            statuses.append(_local_status(node, node.name or config.host_name, members, node_votes, links.levels.newest))
        else:
            statuses.append(_peer_status(now_us, node, members, detector, links, node_votes))
    peers = tuple(statuses)
    return EngineStatus(
        local=config.local,
        cluster_name=config.cluster_name,
        transport=config.transport,
        view=view,
        quorum=quorum,
        peers=peers,
        client_attached=client_attached,
        counters=counters,
        cmap=tuple(sorted((*config.cmap, *_cmap_entries(config, times, peers, quorum)))),
        level=links.levels.needed,
        faults=tuple(fault for fault in faults if fault.severity != Severity.NOTICE),
        notices=tuple(fault for fault in faults if fault.severity == Severity.NOTICE),
        cut_off=cut_off,
        timeout_ms=times.bound_us_min // US_PER_MS,
        is_timeout_configured=bool(config.times.promised_ms),
        port=next((address[1] for node in nodes for address in node.addresses if address), 0),
    )


def _local_status(node: NodeConfig, name: str, members: tuple[NodeId, ...], votes: int, level: int) -> PeerStatus:
    links = tuple((address[0], True) for address in node.addresses if address is not None)
    return PeerStatus(
        node=node.id,
        name=name,
        votes=votes,
        member=node.id in members,
        reachable=True,
        links=links,
        silent_ms=0,
        bound_ms=0,
        rtt_us=0,
        level=level,
        is_witness=node.is_witness,
    )


def _peer_status(
    now_us: int, node: NodeConfig, members: tuple[NodeId, ...], detector: FailureDetector, links: Links, votes: int
) -> PeerStatus:
    p = detector.peers[node.id]
    shown = tuple(
        (h.address[0], h.last_heard_us is not None and now_us - h.last_heard_us < SILENCE_BEFORE_LINK_SHOWN_DOWN_US)
        for h in links.health(node.id)
    )
    silent_ms = 0
    if p.heard_us:
        silent_ms = (now_us - p.heard_us) // US_PER_MS
    lost_ms = 0
    if p.lost_us is not None and not p.is_reachable:
        lost_ms = (now_us - p.lost_us) // US_PER_MS
    return PeerStatus(
        node=node.id,
        # The managers learn the names of unnamed nodes from each other, but a witness has no manager.
        name=node.name or (shown[0][0] if node.is_witness and shown else ""),
        votes=votes,
        member=node.id in members,
        reachable=p.is_reachable,
        links=shown,
        silent_ms=silent_ms,
        bound_ms=p.timeout_us // US_PER_MS,
        rtt_us=p.rtt_us,
        lost_ms=lost_ms,
        level=links.advertised_protocol_level(node.id),
        mtus=tuple(h.carries_bytes and h.carries_bytes + _ip_udp_header_bytes(h.address[0]) for h in links.health(node.id)),
        probation_ms=p.link_test_left_us // US_PER_MS,
        is_witness=node.is_witness,
        has_answered_ping=p.has_answered_ping,
    )


def _ip_udp_header_bytes(address: str) -> int:
    """Return the combined size in bytes of the IP and UDP headers for `address`."""
    if ":" in address:
        return 48
    return 28


def _cmap_entries(
    config: EngineConfig, times: EngineTimeouts, peers: tuple[PeerStatus, ...], quorum: Quorum
) -> list[tuple[str, str, str]]:
    # Administrators read this key to verify a token that they have set, so it leaves out what patience adds to that token.
    token_ms = max(times.token_ms, config.times.promised_ms or times.promised_ms)
    keys = [("runtime.config.totem.token", "u32", str(token_ms))]
    numbers = link_numbers_by_position(config.cmap)
    for peer in peers:
        if peer.member:
            addresses = " ".join(f"r({link}) ip({address})" for link, (address, _) in zip(numbers, peer.links, strict=False))
            keys.append((f"runtime.members.{peer.node}.ip", "str", addresses))
            keys.append((f"runtime.members.{peer.node}.status", "str", "joined"))
    members = [peer.node for peer in peers if peer.member] or [config.local]
    return [
        *keys,
        ("runtime.votequorum.this_node_id", "u32", str(config.local)),
        ("runtime.votequorum.lowest_node_id", "u32", str(min(members))),
        ("runtime.votequorum.highest_node_id", "u32", str(max(members))),
        ("runtime.votequorum.two_node", "u8", str(int("2Node" in quorum.flags))),
        ("runtime.votequorum.wait_for_all_status", "u8", str(int("WaitForAll" in quorum.flags and not quorum.quorate))),
    ]


def peer_display_names(config: EngineConfig, nodes: Container[NodeId]) -> tuple[str, ...]:
    """Return the display name of each peer in `nodes`: its configured name, or otherwise its first address."""
    named = [node for node in config.peers if node.id in nodes]
    return tuple(node.name or next((a[0] for a in node.addresses if a), str(node.id)) for node in named)
