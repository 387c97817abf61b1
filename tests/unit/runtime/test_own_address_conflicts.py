"""Tests several engines with the same IP address, such as a virtual machine and its clone that start at the same moment."""

from __future__ import annotations

from asyncio import AbstractEventLoop
from collections import deque
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import cast

import pytest

from standfast.agents.ip.ip_effects import ArpOrNdpFrameReceived, Interface
from standfast.runtime.engine import own_address_conflicts
from standfast.runtime.engine.own_address_conflicts import AddressWatch, HostAddressesAndMacs

IP = "172.16.0.10"
PLACE = Interface("eth0", 2, b"\x02\0\0\0\0\1", is_up=True, carrier=True)


class Wire:
    """Engines that share one IP address and receive each other's ARP frames. Each announcement consists of two frames."""

    def __init__(self, engines: int, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_s = 100.0
        self.reads = self.announced = 0
        self.named: list[str] = []
        self._ears: list[Callable[[ArpOrNdpFrameReceived], None]] = []
        self._frames: deque[tuple[int, str]] = deque()
        monkeypatch.setattr(own_address_conflicts, "read_own_addresses_and_macs", self._read)
        monkeypatch.setattr(own_address_conflicts, "ArpNdpSockets", self._neighbours)
        loop = cast(AbstractEventLoop, SimpleNamespace(time=lambda: self.now_s))
        for _ in range(engines):
            AddressWatch(loop, lambda address, _: self.named.append(address), lambda _: None)

    def _read(self) -> HostAddressesAndMacs:
        self.reads += 1
        return HostAddressesAndMacs({IP: PLACE}, frozenset((PLACE.mac,)))

    def _neighbours(self, *given: Callable[[ArpOrNdpFrameReceived], None]) -> SimpleNamespace:
        self._ears.append(given[3])
        return SimpleNamespace(announce=partial(self._announce, len(self._ears) - 1))

    def _announce(self, engine: int, *_: object) -> None:
        self.announced += 1
        self._frames += [(engine, "announcement")] * 2

    def say(self, engine: int, kind: str) -> int:
        """Send an ARP frame of type `kind` from this engine's host, and return the number of announcements that it triggers."""
        before = self.announced
        self._frames.append((engine, kind))
        while self._frames and self.announced < before + 100:
            self.now_s += 0.0005
            sender, what = self._frames.popleft()
            for number, ear in enumerate(self._ears):
                if number != sender:
                    ear(ArpOrNdpFrameReceived("eth0", IP, b"\x02\0\0\0\0\2", what))
        return self.announced - before


@pytest.mark.parametrize("engines", [2, 3])
def test_engines_with_the_same_ip_address_do_not_exchange_arp_replies_forever(
    engines: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    wire = Wire(engines, monkeypatch)
    for _ in range(3):
        assert wire.say(0, "request") == engines, "the others, and whoever spoke has the last word"
        wire.now_s += 1


def test_engine_defends_its_ip_address_against_every_arp_probe_or_claim(monkeypatch: pytest.MonkeyPatch) -> None:
    wire = Wire(1, monkeypatch)
    stranger = -1
    assert [wire.say(stranger, kind) for kind in ("probe", "probe", "request", "reply")] == [1, 1, 1, 1]
    assert wire.named == [IP]


def test_proxy_arp_reply_is_not_reported_as_an_address_conflict(monkeypatch: pytest.MonkeyPatch) -> None:
    wire = Wire(1, monkeypatch)
    wire.say(-1, "reply")
    assert not wire.named


def test_arp_flood_causes_at_most_one_interface_dump_per_second(monkeypatch: pytest.MonkeyPatch) -> None:
    wire = Wire(1, monkeypatch)
    for _ in range(1000):
        wire.say(-1, "request")
    assert wire.reads <= 2
