"""Is this node the one that is cut off? A check of each interface while another part of the cluster may be acting.

A node whose view holds no majority cannot know whether the others failed or it is itself cut off, and
no-quorum-policy=ignore lets it go on. Only the network shows it: while a split is possible, each interface with an address is
surveyed, by ARP and neighbour solicitation, which every host and gateway answers whatever its firewall does with ICMP.

* A host answers: not cut off.
* No host answers for the whole window, though neighbours were there in the last minutes: cut off. The address is of no use
  here, and a conflict when the split heals.
* No host answers, and only the cluster's own nodes were ever there: this proves nothing, for their silence is the reason for the
  check. The address stays, but unseen: at the first answer of any host it is probed (address_events.py), as if it were new.
* The link came back a moment ago: the switch may not forward yet, and the kernel has forgotten who was there. Silence proves
  nothing then, of the address neither; only an answer does. Such a link is always surveyed, until a host answers, or
  it would hinder a survivor in the next possible split.

A hypervisor's virtual switch (OVN) answers ARP for every port, even without an uplink. It shows itself by mirroring the question
for another node, whose kernel would not. Behind it only echoes and clients' packets count. Security groups drop most echoes, so
silence proves something only of a host that did answer: a census finds those while no split is possible. It is taken once on
every link with other nodes, and repeated only behind a virtual switch. A witness that is silent while anything else answers has
gone, and is no witness any more.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field, replace
from enum import Enum, auto
from ipaddress import ip_address, ip_network

from standfast.agents.ip.address_place import interface_of, speaks_ethernet
from standfast.agents.ip.ip_effects import NEIGHBOURS_MAX, NetworkState, Survey, Surveyed
from standfast.base.assumptions import PORT_SETTLING_US
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S

WINDOW_MS = 1_000
"""The first survey ends unanswered after this long: ten frames, and a second for a busy neighbour to answer one."""

AGAIN_MS = 300
"""Where no host answered, the next survey follows at once and has this long."""

SILENT_MS = 160
"""The same where no host ever was. An address is up there, and when a split heals it must go before a client learns of it."""

COMPANY_US = 2 * US_PER_S
"""Where a host answered, the next survey comes this much later: a split may follow the failure of a peer."""

UNSEEN_US = 3 * US_PER_S
"""After a silence: a survey with other hosts, and time for an answer."""

RETRY_US = US_PER_S
"""After a survey that could not be sent."""

CENSUS_US = 10 * US_PER_S
"""Behind a virtual switch, a host that has stopped answering stays a witness for so long; twice as long if none answers."""

WITNESS_S_MAX = 600
"""A host that exchanged packets with this one so recently should answer now. Wrong only where all left meanwhile: then none needs
the address, and the first that comes and asks for it gets it back."""

CARDS_MAX = 8
"""So many MACs are remembered for each other node."""

NAMES_SHOWN_MAX = 4


class SurveyResult(Enum):
    """What is known of one interface."""

    UNKNOWN = auto()  # no split is possible, or the first survey is under way
    COMPANY = auto()  # a host answers
    SILENT = auto()  # no host answers, nor ever did, except the cluster's own nodes
    CUT_OFF = auto()  # no host answers any more


_WINDOWS_MS = {SurveyResult.SILENT: SILENT_MS, SurveyResult.CUT_OFF: AGAIN_MS}


@dataclass(slots=True)
class InterfaceSurvey:
    """One interface. `witnesses` were there; `due_us` is when it is to be surveyed next, `is_asked` that it is being surveyed."""

    due_us: int
    result: SurveyResult = SurveyResult.UNKNOWN
    is_asked: bool = False
    witnesses: tuple[str, ...] = ()


@dataclass(slots=True)
class Census:
    """One link with other nodes. `witnesses` have answered by themselves from behind its virtual switch. `was_empty`: nobody
    answered the last time, which may have been the start of a split that was not suspected yet."""

    due_us: int | None
    is_virtual: bool = False
    witnesses: tuple[str, ...] = ()
    was_empty: bool = False


def _is_on_a_network(interface: str, network: NetworkState) -> bool:
    """Whether this host has neighbours to probe there. Its end of the link to a container has a link-local address at most."""
    link = interface_of(interface, network)
    own = (ip_address(seen.ip) for seen in network.addresses if seen.interface == interface)
    return link is not None and speaks_ethernet(link) and not all(ip.is_link_local for ip in own)


@dataclass(slots=True)
class IsolationCheck:
    """Which hosts are probed when, and what their answers mean. `peers` are the addresses of the cluster's other nodes.

    Invariant (`check`): while no split is possible, settled links have no result; a node is no witness; everything is bounded.
    """

    peers: tuple[str, ...] = ()
    is_split_possible: bool = False
    _by_interface: dict[str, InterfaceSurvey] = field(default_factory=dict)
    _censuses: dict[str, Census] = field(default_factory=dict)
    _peer_macs: dict[bytes, str] = field(default_factory=dict)
    """The MACs that have answered for a node's address, the latest last."""
    _back_us: dict[str, int] = field(default_factory=dict)
    """When the carrier came back, of the interfaces that this host has now and on which no host has answered since."""
    _silent_us: dict[str, int] = field(default_factory=dict)
    """Until when no host answered in a possible split, of the interfaces that this host has now."""
    _is_listed: bool = False
    """Whether `_censuses` has the links of the latest snapshot and nodelist."""

    def split_suspected(self, now_us: int, *, is_alone: bool) -> None:
        """Whether a split is possible, by the controller; each time the check starts without earlier results."""
        if is_alone != self.is_split_possible:
            self._silent_us |= {name: now_us for name in self._by_interface if self.is_unseen(now_us, name)}
            self.is_split_possible = is_alone
            self._by_interface.clear()
            for census in self._censuses.values():
                census.due_us = now_us  # a switch answers for a node only once its port is up

    def relist(self, peers: tuple[str, ...]) -> None:
        """Another nodelist was applied: who is another node now is no witness any more."""
        self.peers = peers
        self._peer_macs = {mac: ip for mac, ip in self._peer_macs.items() if ip in peers}
        self._forget_macs()
        self._censuses.clear()
        self._is_listed = False
        for one in self._by_interface.values():
            one.witnesses = tuple(ip for ip in one.witnesses if ip not in peers)
            if not one.witnesses and one.result is SurveyResult.CUT_OFF:
                one.result = SurveyResult.SILENT

    def _forget_macs(self) -> None:
        while len(self._peer_macs) > CARDS_MAX * len(self.peers):
            del self._peer_macs[next(iter(self._peer_macs))]

    def due(
        self, now_us: int, interfaces: tuple[str, ...], network: NetworkState, served: tuple[str, ...] = ()
    ) -> tuple[Survey, ...]:
        """The surveys to begin now: on the interfaces of the addresses `served`, on links that settle, and censuses."""
        for name in [name for name, back_us in self._back_us.items() if now_us - back_us >= PORT_SETTLING_US]:
            self._settled(name)
        out = list(self._censuses_due(now_us, network))
        for name in self._wanted(interfaces, network):
            one = self._by_interface.setdefault(name, InterfaceSurvey(now_us))
            if not one.is_asked and now_us >= one.due_us:
                one.is_asked = True
                # A node of another network answers here, too, if it has a card here (arp_ignore, ip-sysctl): that tells its MAC.
                peers = (*self._peers_on(name, network), *(ip for ip in self.peers if ":" not in ip))
                ips = tuple(dict.fromkeys((*one.witnesses, *peers)))[:NEIGHBOURS_MAX]
                if self.is_split_possible and self.is_virtual(name):
                    ips = tuple(dict.fromkeys((*self._censuses[name].witnesses, *peers)))[:NEIGHBOURS_MAX]
                    window_ms = AGAIN_MS if one.result is SurveyResult.CUT_OFF else WINDOW_MS
                    out.append(Survey(name, ips, window_ms, is_strict=True, served=served))
                else:
                    window_ms = _WINDOWS_MS.get(one.result, WINDOW_MS) if self.is_split_possible else WINDOW_MS
                    out.append(Survey(name, ips, window_ms))
        return tuple(out)

    def _censuses_due(self, now_us: int, network: NetworkState) -> Iterator[Survey]:
        if not self._is_listed:
            self._is_listed = True
            names = [link.name for link in network.interfaces if speaks_ethernet(link) and link.is_up and link.carrier]
            shared = [name for name in names if any(":" not in ip for ip in self._peers_on(name, network))]
            self._censuses = {name: self._censuses.get(name) or Census(now_us) for name in shared}
        for name, due_us in self._waiting_censuses().items():
            if now_us >= due_us:
                census = self._censuses[name]
                census.due_us = now_us + CENSUS_US if census.is_virtual else None
                ips = (*self._peers_on(name, network), *census.witnesses)
                yield Survey(name, ips[:NEIGHBOURS_MAX], WINDOW_MS, is_strict=True)

    def _waiting_censuses(self) -> dict[str, int]:
        """When each is due. A possible split and a link that settles have surveys of their own."""
        waiting = ((name, census.due_us) for name, census in self._censuses.items() if name not in self._back_us)
        return {name: due_us for name, due_us in waiting if due_us is not None and not self.is_split_possible}

    def _wanted(self, interfaces: tuple[str, ...], network: NetworkState) -> tuple[str, ...]:
        """Where surveys are needed: under an address while a split is possible; on a link that settles and may get one, even if
        the heartbeats run elsewhere."""
        settling = (name for name in self._back_us if _is_on_a_network(name, network))
        return tuple(dict.fromkeys((*(interfaces if self.is_split_possible else ()), *settling)))

    def next_us(self, interfaces: tuple[str, ...], network: NetworkState) -> int | None:
        """When one of these interfaces is to be surveyed next."""
        wanted = self._wanted(interfaces, network)
        waiting = (one for name, one in self._by_interface.items() if name in wanted and not one.is_asked)
        return min((*(one.due_us for one in waiting), *self._waiting_censuses().values()), default=None)

    def surveyed(self, now_us: int, event: Surveyed, addresses: tuple[str, ...]) -> Surveyed:
        """Evaluate; returns the event with the answers that count. `addresses` are the failover IPs of this node, which are no
        neighbours."""
        for seen in event.known:
            if seen.ip in self.peers:
                self._peer_macs.pop(seen.mac, None)
                self._peer_macs[seen.mac] = seen.ip
        self._forget_macs()
        census = self._count(now_us, event, addresses)
        if census is None:  # some routers mirror, too, but only for themselves
            event = replace(event, answered=tuple(dict.fromkeys((*event.answered, *event.mirrored))))
        one = self._by_interface.get(event.interface)
        if one is None or not one.is_asked:
            return event  # of a census, or of an earlier possible split
        one.is_asked = False
        recent = sorted((seen for seen in event.known if seen.age_s <= WITNESS_S_MAX), key=lambda seen: seen.age_s)
        there = (*event.answered, *one.witnesses, *(seen.ip for seen in recent if not self.is_peer(seen.mac)))
        strangers = dict.fromkeys(ip for ip in there if ip not in self.peers and ip not in addresses)
        one.witnesses = tuple(strangers)[:NEIGHBOURS_MAX] if census is None else census.witnesses
        if event.was_silent or not event.answered:
            self._silent_us[event.interface] = now_us

        if event.answered:
            one.result, one.due_us = SurveyResult.COMPANY, now_us + COMPANY_US
        else:
            one.result, one.due_us = SurveyResult.CUT_OFF if one.witnesses else SurveyResult.SILENT, now_us
        if event.answered or event.mirrored:
            self._settled(event.interface)
        return event

    def _count(self, now_us: int, event: Surveyed, addresses: tuple[str, ...]) -> Census | None:
        """The census of a link with a virtual switch, brought up to date; None on other links."""
        census = self._censuses.get(event.interface)
        if census is None or not (census.is_virtual or self.has_peer(event.mirrored)):
            return None
        census.is_virtual, census.due_us = True, census.due_us or now_us + CENSUS_US
        if not event.is_strict:
            return census
        if event.answered or (census.was_empty and not self.is_split_possible):
            of_nodes = (*self.peers, *addresses, *(seen.ip for seen in event.known if self.is_peer(seen.mac)))
            census.witnesses = tuple(ip for ip in event.answered if ip not in of_nodes)[:NEIGHBOURS_MAX]
        census.was_empty = not event.answered
        return census

    def failed(self, now_us: int, interface: str) -> None:
        """The survey could not be sent: no result."""
        one = self._by_interface.get(interface)
        if one is not None:
            one.is_asked, one.due_us = False, now_us + RETRY_US

    def renew(self, now_us: int, before: NetworkState, state: NetworkState) -> None:
        """What was seen on a link that has gone, or come back, is outdated; a survey under way is replaced by another. Who was
        there is remembered, except behind a virtual switch."""
        self._is_listed = False
        for link in state.interfaces:
            old = interface_of(link.name, before)
            if old is not None and (old.is_up, old.carrier) == (link.is_up, link.carrier):
                continue
            self._settled(link.name)
            self._censuses.pop(link.name, None)
            if old is not None and link.is_up and link.carrier:
                self._back_us[link.name] = now_us
            one = self._by_interface.get(link.name)
            if one is not None:
                one.result, one.due_us, one.is_asked = SurveyResult.UNKNOWN, now_us, False
        for name in [name for name in (*self._back_us, *self._silent_us) if interface_of(name, state) is None]:
            self._settled(name)
            self._silent_us.pop(name, None)

    def is_settling(self, interface: str) -> bool:
        """Whether silence proves nothing yet in a possible split: the link came back just now, and no host has answered since."""
        return self.is_split_possible and interface in self._back_us

    def _settled(self, interface: str) -> None:
        self._back_us.pop(interface, None)
        if not self.is_split_possible:
            self._by_interface.pop(interface, None)

    def result(self, interface: str) -> SurveyResult:
        one = self._by_interface.get(interface)
        return one.result if one is not None and self.is_split_possible else SurveyResult.UNKNOWN

    def is_virtual(self, interface: str) -> bool:
        """Whether a switch on this host's hypervisor answers for the other hosts."""
        return interface in self._censuses and self._censuses[interface].is_virtual

    def is_cut_off(self, interface: str, *, is_announced: bool) -> bool:
        """Whether an address is of no use here. Behind a virtual switch the witnesses may have died with the other node's
        hypervisor, and clients' packets are all that can show it. They come only to a node that has announced the address."""
        return self.result(interface) is SurveyResult.CUT_OFF and (is_announced or not self.is_virtual(interface))

    def is_unseen(self, now_us: int, interface: str) -> bool:
        """Whether no host has answered in this possible split yet, or none did until a moment ago."""
        one = self._by_interface.get(interface)
        if self.is_split_possible and one is not None and one.result is SurveyResult.UNKNOWN:
            return True
        silent_us = self._silent_us.get(interface)
        return silent_us is not None and now_us - silent_us < UNSEEN_US

    def is_peer(self, mac: bytes) -> bool:
        """Whether a MAC is known to be another node's of this cluster."""
        return mac in self._peer_macs

    def has_peer(self, answered: tuple[str, ...]) -> bool:
        """Whether another node of this cluster is among those that answered."""
        return any(ip in self.peers for ip in answered)

    def has_witnesses(self, interface: str) -> bool:
        """Whether others than the cluster's nodes are known to be there."""
        one = self._by_interface.get(interface)
        return one is not None and bool(one.witnesses)

    def why(self, interface: str) -> str:
        witnesses = self._by_interface[interface].witnesses
        names = ", ".join(witnesses[:NAMES_SHOWN_MAX]) + (", ..." if len(witnesses) > NAMES_SHOWN_MAX else "")
        return f"this node is cut off on {interface}: neither {names} nor any other node answers there"

    def check(self) -> None:
        assert self.is_split_possible or self._by_interface.keys() <= self._back_us.keys(), self._by_interface
        assert len(self._peer_macs) <= CARDS_MAX * len(self.peers), self._peer_macs
        for census in self._censuses.values():
            assert len(census.witnesses) <= (NEIGHBOURS_MAX if census.is_virtual else 0), census
        for one in self._by_interface.values():
            assert len(one.witnesses) <= NEIGHBOURS_MAX, one
            assert not set(one.witnesses) & set(self.peers), one
            assert one.result is not SurveyResult.CUT_OFF or one.witnesses, one

    def _peers_on(self, interface: str, network: NetworkState) -> tuple[str, ...]:
        """The nodes that share a network with this host on the interface."""
        networks = [ip_network(route.network) for route in network.routes if route.interface == interface]
        return tuple(ip for ip in self.peers if any(ip_address(ip) in reached for reached in networks))


@dataclass(frozen=True, slots=True)
class Moment:
    """What every transition needs: the time, the confirmed membership's end, the kernel's snapshot, and which hosts answer."""

    now_us: int
    until_us: int
    network: NetworkState
    isolation: IsolationCheck

    @property
    def is_entitled(self) -> bool:
        return self.now_us < self.until_us
