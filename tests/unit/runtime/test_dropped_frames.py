"""A frame that this host has dropped never counts as silence, in a probe or in a survey of the neighbours."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from standfast.agents.ip.ip_effects import FramesMissed, Interface, InterfaceAddress, SurveyReachability
from standfast.runtime.keeper import arp_ndp, packet_sockets, socket_filters
from standfast.runtime.keeper.neighbour_survey import NeighbourSurvey

LINK = Interface("eth0", 2, b"\x02\0\0\0\0\1", is_up=True, carrier=True)
OWN = (InterfaceAddress("eth0", "172.16.0.10", 24, "", None, frozenset()),)
HOLDER_MAC = b"\x02\0\0\0\0\2"


@pytest.fixture
def wire(monkeypatch: pytest.MonkeyPatch) -> Iterator[SimpleNamespace]:
    """Replace the packet sockets by socket pairs. Each reading of the kernel's drop count takes one item of `drop_counts`."""
    wire = SimpleNamespace(loop=asyncio.new_event_loop(), far_ends={}, drop_counts=[], sockets=[])

    def open_pair(_interface: str, ether_type: int, _program: object) -> socket.socket:
        near, wire.far_ends[ether_type] = pair = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        wire.sockets += pair
        return near

    monkeypatch.setattr(packet_sockets, "open_packet_socket", open_pair)
    monkeypatch.setattr(packet_sockets, "take_drop_count", lambda _: wire.drop_counts.pop() if wire.drop_counts else 0)
    for module in (packet_sockets, socket_filters):
        monkeypatch.setattr(module, "attach_filter", lambda *_: None)
    yield wire
    wire.loop.close()
    for sock in wire.sockets:
        sock.close()


def test_watcher_reports_dropped_frames_before_the_frames_that_it_has_read(wire: SimpleNamespace) -> None:
    events: list[object] = []
    sockets = packet_sockets.ArpNdpSockets(wire.loop, lambda _: LINK, frozenset, events.append, lambda _: None, events.append)
    sockets.watch("eth0", "172.16.0.100", on=True)
    wire.drop_counts.append(1)
    wire.far_ends[arp_ndp.ETH_ARP].send(arp_ndp.arp_probe(HOLDER_MAC, "172.16.0.100"))
    wire.loop.run_until_complete(asyncio.sleep(0.01))
    assert events[0] == FramesMissed("eth0")
    assert len(events) == 2


def test_unanswered_survey_ends_only_after_a_window_without_dropped_frames(wire: SimpleNamespace) -> None:
    wire.drop_counts += [1] * 5
    done = wire.loop.create_future()
    NeighbourSurvey(wire.loop, SurveyReachability("eth0", ("172.16.0.200",), 10), LINK, OWN, tuple, done.set_result)
    assert wire.loop.run_until_complete(asyncio.wait_for(done, 10)).answered == ()
    assert wire.drop_counts == []


def test_filter_is_built_once_for_many_addresses_that_are_given_up_one_by_one(
    wire: SimpleNamespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    ips, programs = [f"172.16.0.{number}" for number in range(100)], []
    sockets = packet_sockets.ArpNdpSockets(wire.loop, lambda _: LINK, frozenset, lambda _: None, lambda _: None)
    sockets.watch("eth0", *ips, on=True)
    monkeypatch.setattr(packet_sockets, "attach_filter", lambda _, program: programs.append(program))
    for ip in ips[1:]:
        sockets.watch("eth0", ip, on=False)
    wire.loop.run_until_complete(asyncio.sleep(packet_sockets.FILTER_NARROWING_DELAY_S))
    assert programs == [socket_filters.arp_filter(ips[:1])]
