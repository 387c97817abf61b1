"""Finds out whether this node is the one that is cut off, while another partition of the cluster may be acting too.

A node without a majority cannot tell whether its peers have failed or its own network has. Only other hosts can show that, so
each interface with an address is surveyed by ARP and neighbour solicitation. Every host answers these, whatever its firewall does
with pings. An *expected neighbour* is a host outside the cluster that was recently there and should therefore answer.

* If any host answers, the interface is CONNECTED.
* If no host answers although some are expected, the interface is CUT_OFF. An address is useless there, and would cause a
  conflict when the split heals.
* If no host answers and none is expected, the interface is EMPTY, which proves nothing. The address stays up, and is probed
  again as soon as any host answers.
* If the link has just come back, the switch may not be forwarding yet, and the kernel has forgotten its neighbours. Such a link
  is *settling*. It is surveyed until a host answers, even while no split is possible, so that it does not delay a later takeover.

A standby may never have talked to a client, so it *overhears* which hosts ask for a failover IP, and includes them in its
surveys. They are not expected, because they may be guests of the holder and die with it. Their silence delays a takeover by one
survey, which is enough for a short cut, and never prevents it. The nodes tell each other nothing about their neighbours.

On a network that corosync.conf does not name, only its MAC tells another node from a neighbour. A dead node cannot be asked for
it, so the nodes are asked there in advance: when the first failover IP belongs on that network, and whenever a node joins.

A hypervisor's virtual switch (OVN) answers ARP for every port, even without an uplink. It reveals itself by mirroring the request
for another node, which that node's kernel would not do. Behind such a switch, only echoes and clients' packets count. Security
groups drop most pings, so only a host that has answered one before is expected. A *census* finds these hosts while no split is
possible. It runs once on every link that has other nodes, and is repeated only behind a virtual switch.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from enum import Enum, auto

from standfast.agents.ip.address_place import find_interface, is_ethernet
from standfast.agents.ip.ip_effects import (
    EXPECTED_ARP_REPLY_TIME_MS,
    SURVEYED_NEIGHBOURS_MAX,
    ClientOverheard,
    Neighbour,
    NetworkState,
    ReachabilitySurveyDone,
    SurveyBegun,
    SurveyReachability,
)
from standfast.agents.ip.link_states import LinkStates
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import ExitReason, no_host_answers_reason
from standfast.base.ids import US_PER_MS, US_PER_S

SURVEY_TIMEOUT_MS = 1_000
"""How long a survey (a series of ARP requests to neighbouring hosts) normally waits for an answer. That is enough for ten
requests, and for a busy neighbour to answer one.
"""

SURVEY_TIMEOUT_WHILE_CUT_OFF_MS = 300
"""How long each reachability check waits for a neighbouring host to answer while the interface is cut off from the network.

The checks then follow each other without a pause.
"""

EMPTY_NETWORK_SURVEY_TIMEOUT_MS = 160
"""How long each round of ARP requests waits for a reply on a network where this node knows no other hosts.

There a node cannot tell that it is cut off, so during a split two nodes may hold the same failover IP. The wait is short so
that the duplicate address is noticed soon after the split ends.
"""

SURVEY_INTERVAL_WHILE_CONNECTED_US = 2 * US_PER_S
"""The pause between two tests of this node's network (ARP requests to neighbouring hosts) after a test has succeeded.

The tests continue after a success, because this node can lose its network later too, while its peer is still missing.
"""

RECENT_ISOLATION_WINDOW_US = 3 * US_PER_S
"""How long a node still counts as isolated after neighbouring hosts begin to answer again.

That leaves time for one more reachability check.
"""

EARLY_SURVEY_ANSWER_VALIDITY_US = 300 * US_PER_MS
"""How long an ARP reply that arrived before a peer was declared down still shows that this node's network works.

Such a reply lets a takeover begin before the first test of the network after the peer's loss has a result.
"""

SURVEY_RETRY_DELAY_US = US_PER_S
"""The delay before a survey of the neighbouring hosts is retried if its requests could not be sent."""

NEIGHBOUR_PING_INTERVAL_US = 10 * US_PER_S
"""How often this node pings its neighbouring hosts, on an interface behind a hypervisor's virtual switch.

The pings find out which hosts normally answer. A host that misses one round of pings is no longer expected to answer. If all
hosts miss a round, they get one more round.
"""

EXPECTED_NEIGHBOUR_AGE_S_MAX = 600
"""How long after its last packet a neighbouring host is still expected to answer ARP.

If no expected neighbour answers, this node concludes that it is cut off from the network. The conclusion is wrong if
they have all left the network. It then stays wrong until a new host asks for the failover IP.
"""

LASTING_ONE_WAY_CUT_US_MIN = 3 * US_PER_S
"""The time that Linux needs at least to give up an ARP entry (arp(7): `ucast_solicit` requests, a second apart).

A one-way cut that ends sooner has really ended.
"""

OVERHEARD_CLIENTS_MAX = SURVEYED_NEIGHBOURS_MAX // 2
"""How many overheard clients are remembered for each interface. The limit leaves room in a survey for the node's neighbours."""

MACS_PER_PEER_MAX = 8
NEIGHBOURS_IN_MESSAGE_MAX = 4


class ReachabilityResult(Enum):
    """Whether other hosts are reachable on one interface, according to the ARP requests sent to them."""

    UNKNOWN = auto()  # No result: the first check is still running, or no check is needed because no cluster split is suspected.
    CONNECTED = auto()  # At least one neighbouring host answers.
    EMPTY = auto()  # No host answers, and no host is expected to.
    CUT_OFF = auto()  # No host answers, although some hosts are expected to.


_SURVEY_TIMEOUT_MS_BY_RESULT = {
    ReachabilityResult.EMPTY: EMPTY_NETWORK_SURVEY_TIMEOUT_MS,
    ReachabilityResult.CUT_OFF: SURVEY_TIMEOUT_WHILE_CUT_OFF_MS,
}


@dataclass(slots=True)
class _ReachabilitySurveyState:
    """The state of the reachability surveys (ARP requests to neighbouring hosts) on one interface.

    The next survey is due at `due_us`.
    """

    due_us: int
    result: ReachabilityResult = ReachabilityResult.UNKNOWN
    is_running: bool = False
    expected: tuple[str, ...] = ()
    answered: tuple[str, ...] = ()


@dataclass(slots=True)
class _PeriodicPingCheck:
    """Which neighbouring hosts on one interface normally answer pings, and when to ping them again.

    A hypervisor's virtual switch (`is_virtual`) answers ARP even without an uplink, so only pings can test the network behind
    it. If the hosts in `expected` stop answering during a cluster split, this node is cut off.

    `was_empty` is True if no host answered the last pings. That can be the start of a split that is not detected yet.
    """

    due_us: int | None
    is_virtual: bool = False
    expected: tuple[str, ...] = ()
    was_empty: bool = False


class IsolationCheck:
    """Finds out whether this node is cut off from the network, by sending ARP requests to neighbouring hosts.

    One such series of requests is called a survey. `peers` are the other nodes' addresses.

    Invariants (`check`): while no cluster split is possible, only links that have just come up and have had no answer yet are
    surveyed. A cluster node is never an expected neighbour. All tables are bounded.
    """

    def __init__(self, peers: tuple[str, ...] = ()) -> None:
        self.peers = peers
        self.links = LinkStates()
        self.is_split_possible = False
        self._surveys: dict[str, _ReachabilitySurveyState] = {}
        self._censuses: dict[str, _PeriodicPingCheck] = {}
        self._are_censuses_current = False
        self.one_way_cut_since_us: int | None = None
        """When this node first heard a node that does not hear it, or None if it has not in the current split.

        That node's heartbeats soon end too, because its ARP requests for this node go unanswered. Only its broadcasts
        continue. The cut therefore counts as lasting until a node joins or the split ends.
        """
        self._overheard: dict[str, dict[str, None]] = {}
        """For each interface, the clients that have asked for a failover IP. The most recent one is last."""
        self._frames_missed_us: dict[str, int] = {}
        self._peers_asked_until_us: dict[str, int] = {}
        self._peer_macs: dict[bytes, str] = {}
        """Maps each MAC address seen for another cluster node to that node's IP address. The most recently seen is last."""
        self._client_interfaces: set[str] = set()
        """The interfaces on which a failover IP belongs."""
        self._unasked_interfaces: set[str] = set()
        """Those of them on which a node's MAC may still be unknown."""
        self._networked_interfaces: set[str] = set()
        self._peer_interfaces: set[str] = set()
        """Those of them that share a network with another node."""
        self._answered_us: dict[str, int] = {}
        self._silent_until_us: dict[str, int] = {}
        """For each interface, when this node's ARP requests to neighbouring hosts last went unanswered there."""

    def check(self) -> None:
        self.links.check()
        assert self.is_split_possible or self._surveys.keys() <= set(self.links.settling), self._surveys
        assert len(self._peer_macs) <= MACS_PER_PEER_MAX * len(self.peers), self._peer_macs
        for census in self._censuses.values():
            assert len(census.expected) <= (SURVEYED_NEIGHBOURS_MAX if census.is_virtual else 0), census
        for clients in self._overheard.values():
            assert len(clients) <= OVERHEARD_CLIENTS_MAX, clients
        for survey in self._surveys.values():
            assert len(survey.expected) <= SURVEYED_NEIGHBOURS_MAX, survey
            assert not set(survey.expected) & set(self.peers), survey
            assert survey.result is not ReachabilityResult.CUT_OFF or survey.expected, survey

    # ---- Queries ----

    def result(self, interface: str) -> ReachabilityResult:
        survey = self._surveys.get(interface)
        if survey is None or not self.is_split_possible:
            return ReachabilityResult.UNKNOWN
        return survey.result

    def is_cut_off(self, interface: str, *, is_announced: bool) -> bool:
        """Return True if this node is cut off from the interface's network, so that no client could reach an address there.

        Behind a hypervisor's virtual switch, return False until this node has sent gratuitous ARP for the failover IP
        (`is_announced`). The hosts that should answer there may have died with the other node's hypervisor. Then only packets
        from clients can show that the network works, and clients send none before the gratuitous ARP.
        """
        return self.result(interface) is ReachabilityResult.CUT_OFF and (
            is_announced or not self.is_behind_virtual_switch(interface)
        )

    def cut_off_reason(self, interface: str) -> ExitReason:
        expected = self._surveys[interface].expected
        names = ", ".join(expected[:NEIGHBOURS_IN_MESSAGE_MAX]) + (", ..." if len(expected) > NEIGHBOURS_IN_MESSAGE_MAX else "")
        return no_host_answers_reason(interface, names)

    def is_network_silent(self, now_us: int, interface: str) -> bool:
        """Return True if the cluster may be split and no neighbouring host has answered on `interface` yet.

        Return False behind a hypervisor's virtual switch, where a node needs its clients' packets to find out.
        """
        if not self.is_split_possible or self.is_behind_virtual_switch(interface):
            return False
        if self.result(interface) is ReachabilityResult.UNKNOWN:
            return not self._has_arp_reply_since(interface, now_us - EARLY_SURVEY_ANSWER_VALIDITY_US)
        return self.result(interface) is not ReachabilityResult.CONNECTED

    def may_be_cut_off(self, now_us: int, interface: str) -> bool:
        """Return True if the network on `interface` is silent although some host is expected to answer."""
        return self.is_network_silent(now_us, interface) and self._expects_arp_reply(interface)

    def frames_missed_us(self, interface: str) -> int:
        """Return when this host last dropped ARP or neighbour discovery frames on `interface`, or -1 if it never has."""
        return self._frames_missed_us.get(interface, -1)

    def is_deaf_peer(self, interface: str, mac: bytes) -> bool:
        """Return True during a one-way cut, unless the node with this MAC has answered the latest survey of `interface`."""
        return self.one_way_cut_since_us is not None and not self.has_peer_answered(interface, mac)

    def has_peer_answered(self, interface: str, mac: bytes) -> bool:
        """Return True if the node with this MAC has answered the latest survey of `interface`."""
        return interface in self._surveys and self._peer_macs.get(mac) in self._surveys[interface].answered

    def is_arp_reply_missing_since(self, interface: str, since_us: int) -> bool:
        """Return True if a neighbouring host is expected to answer ARP requests on `interface`, but none has since `since_us`."""
        return self._expects_arp_reply(interface) and not self._has_arp_reply_since(interface, since_us)

    def _has_arp_reply_since(self, interface: str, since_us: int) -> bool:
        return interface in self._answered_us and self._answered_us[interface] >= since_us

    def _expects_arp_reply(self, interface: str) -> bool:
        if not self.is_split_possible or self.is_behind_virtual_switch(interface):
            return False
        if self.expects_neighbours(interface):
            return True
        return bool(self._overheard.get(interface)) and self.result(interface) is ReachabilityResult.UNKNOWN

    def was_recently_isolated(self, now_us: int, interface: str) -> bool:
        """Return True if this node could reach no host on `interface` at some time in the last RECENT_ISOLATION_WINDOW_US.

        While the cluster may be split, also return True until the first test of the interface has a result.
        """
        survey = self._surveys.get(interface)
        if self.is_split_possible and survey is not None and survey.result is ReachabilityResult.UNKNOWN:
            return True
        silent_us = self._silent_until_us.get(interface)
        return silent_us is not None and now_us - silent_us < RECENT_ISOLATION_WINDOW_US

    def is_network_empty(self, now_us: int) -> bool:
        """Return True if this node may be cut off on every surveyed interface, and expects no neighbour that could prove it."""
        if not self.is_split_possible or not self._surveys:
            return False
        return all(
            self.was_recently_isolated(now_us, name)
            and not self.expects_neighbours(name)
            and not self.is_behind_virtual_switch(name)
            for name in self._surveys
        )

    def is_link_settling(self, interface: str) -> bool:
        """Return True if the link has just come back during a possible network split, and no host has answered on it yet.

        The switch port may still be blocking traffic, so the silence does not show that this node is cut off.
        """
        return self.is_split_possible and interface in self.links.settling

    def is_first_answer_awaited(self, interface: str) -> bool:
        """Return True if the link has just come back and no host has answered yet, although one is known to be there."""
        has_hosts = interface in self._peer_interfaces or interface in self._answered_us
        return has_hosts and interface in self.links.settling and interface in self._networked_interfaces

    def may_switch_port_have_blocked(self, interface: str, at_us: int) -> bool:
        """Return True if the link has just come back, and no host had answered on it by `at_us`."""
        answered_us = self.links.answered_us(interface)
        return interface in self.links.settling if answered_us is None else at_us < answered_us

    def is_behind_virtual_switch(self, interface: str) -> bool:
        """Return True if the hypervisor's virtual switch answers ARP requests on `interface` in place of the hosts."""
        return interface in self._censuses and self._censuses[interface].is_virtual

    def is_peer_mac(self, mac: bytes) -> bool:
        return mac in self._peer_macs

    def is_any_peer_ip_among(self, ips: tuple[str, ...]) -> bool:
        return any(ip in self.peers for ip in ips)

    def expects_neighbours(self, interface: str) -> bool:
        return interface in self._surveys and bool(self._surveys[interface].expected)

    # ---- Changes of the cluster and the network ----

    def on_split_possibility_changed(self, now_us: int, *, is_alone: bool) -> None:
        """Record whether the cluster may be split (`is_alone`).

        If that has changed, forget on which interfaces other hosts have answered.
        """
        if is_alone == self.is_split_possible:
            return
        self._silent_until_us |= {name: now_us for name in self._surveys if self.was_recently_isolated(now_us, name)}
        self.is_split_possible = is_alone
        self.one_way_cut_since_us = None
        self._surveys.clear()
        for census in self._censuses.values():
            # Test again now whether the interface is behind a hypervisor's virtual switch.
            # Such a switch reveals itself by answering ARP for a peer, which it does only while the peer's port is up.
            census.due_us = now_us

    def on_peers_changed(self, peers: tuple[str, ...]) -> None:
        """Replace the addresses of the other cluster nodes after a nodelist change.

        A host that has become a cluster node is no longer used to test this node's network.
        """
        self.peers = peers
        self._peer_macs = {mac: ip for mac, ip in self._peer_macs.items() if ip in peers}
        self._trim_peer_macs()
        self._censuses.clear()
        self._are_censuses_current = False
        for survey in self._surveys.values():
            survey.expected = tuple(ip for ip in survey.expected if ip not in peers)
            if not survey.expected and survey.result is ReachabilityResult.CUT_OFF:
                survey.result = ReachabilityResult.EMPTY

    def on_network_changed(self, now_us: int, before: NetworkState, after: NetworkState) -> None:
        """Forget whether neighbouring hosts answered on each link that has gone down or come up, so that it is tested anew.

        The list of hosts that should answer on such a link is kept, except behind a hypervisor's virtual switch.
        """
        self._are_censuses_current = False
        self._networked_interfaces = _ethernet_interfaces_with_routable_address(after)
        if (before.interfaces, before.routes) != (after.interfaces, after.routes):
            self._peer_interfaces = {name for name in self._networked_interfaces if self._peer_ips_on_interface(name, after)}
        for name in self.links.on_network_changed(now_us, after, self.peers):
            self._censuses.pop(name, None)
            if name in self._surveys:
                self._surveys[name] = _ReachabilitySurveyState(now_us, expected=self._surveys[name].expected)
        self._forget_surveys_of_settled_links()
        for name in before.interfaces_by_name.keys() - after.interfaces_by_name.keys():
            self._silent_until_us.pop(name, None)
            self._overheard.pop(name, None)
            self._answered_us.pop(name, None)
            self._frames_missed_us.pop(name, None)
            self._peers_asked_until_us.pop(name, None)
            self._client_interfaces.discard(name)
            self._unasked_interfaces.discard(name)

    def _forget_surveys_of_settled_links(self) -> None:
        if self._surveys and not self.is_split_possible:
            self._surveys = {name: survey for name, survey in self._surveys.items() if name in self.links.settling}

    def on_one_way_cut_changed(self, now_us: int, *, is_cut: bool) -> None:
        """Record whether this node gets heartbeats from a node that does not hear it.

        A lasting cut is remembered after those heartbeats end, because they also end when that node's ARP entry expires.
        """
        if self.one_way_cut_since_us is None:
            self.one_way_cut_since_us = now_us if is_cut else None
        elif not is_cut and now_us - self.one_way_cut_since_us < LASTING_ONE_WAY_CUT_US_MIN:
            self.one_way_cut_since_us = None

    def on_address_configured(self, interface: str) -> None:
        if interface not in self._client_interfaces:
            self._client_interfaces.add(interface)
            self._unasked_interfaces.add(interface)

    def on_node_joined(self) -> None:
        self.one_way_cut_since_us = None
        self._unasked_interfaces = set(self._client_interfaces)

    def on_frames_missed(self, now_us: int, interface: str) -> None:
        self._frames_missed_us[interface] = now_us

    def on_client_overheard(self, event: ClientOverheard) -> None:
        """Include a host that has asked for a failover IP in future surveys, if necessary in place of the oldest such host."""
        if event.ip in self.peers:
            return
        clients = self._overheard.setdefault(event.interface, {})
        clients.pop(event.ip, None)
        clients[event.ip] = None
        if len(clients) > OVERHEARD_CLIENTS_MAX:
            del clients[next(iter(clients))]

    def _forget_overheard_peers(self, interface: str, neighbours: tuple[Neighbour, ...]) -> None:
        """Forget the overheard clients that are only further addresses of a cluster node, because they die with that node."""
        for seen in neighbours:
            if self.is_peer_mac(seen.mac):
                self._overheard.get(interface, {}).pop(seen.ip, None)

    def _recent_non_cluster_hosts(self, neighbours: tuple[Neighbour, ...]) -> list[str]:
        """Return the recently seen neighbours that are not cluster nodes, with the most recent first."""
        recent = sorted((seen for seen in neighbours if seen.age_s <= EXPECTED_NEIGHBOUR_AGE_S_MAX), key=lambda seen: seen.age_s)
        return [seen.ip for seen in recent if seen.ip not in self.peers and not self.is_peer_mac(seen.mac)]

    # ---- Starting surveys ----

    def make_survey_due_now(self, now_us: int, interface: str) -> None:
        """Make the next reachability check on `interface` due at once. Do nothing if no checks are running there."""
        if interface in self._surveys:
            self._surveys[interface].due_us = now_us

    def request_survey_ahead_of_takeover(self, interface: str) -> tuple[SurveyReachability, ...]:
        """Return a request to test this node's network while a peer is unresponsive but not yet declared down.

        Testing this early means that a takeover need not wait for the result.
        """
        if interface in self._surveys or self.is_behind_virtual_switch(interface):
            return ()
        clients = tuple(self._overheard.get(interface, ()))
        return (SurveyReachability(interface, clients, EXPECTED_ARP_REPLY_TIME_MS, ends_at_first_answer=True),)

    def request_survey_of_peers(self, now_us: int, interface: str) -> tuple[SurveyReachability, ...]:
        """Return a request that finds the MACs of the other nodes, unless a survey is finding them already."""
        if self.is_split_possible or now_us < self._peers_asked_until_us.get(interface, 0):
            return ()
        self._peers_asked_until_us[interface] = now_us + EXPECTED_ARP_REPLY_TIME_MS * US_PER_MS
        return (SurveyReachability(interface, self.peers[:SURVEYED_NEIGHBOURS_MAX], EXPECTED_ARP_REPLY_TIME_MS),)

    def start_due_surveys(
        self, now_us: int, interfaces: tuple[str, ...], network: NetworkState, failover_ips: Collection[str] = ()
    ) -> tuple[SurveyReachability, ...]:
        """Return requests for the network tests (ARP or ping to neighbouring hosts) that are due, and mark them as started.

        `failover_ips` are this node's failover IPs, and `interfaces` are their interfaces.
        """
        self._forget_surveys_of_settled_links()
        due = [*self._start_due_ping_checks(now_us, network), *self._start_due_surveys_of_peers(now_us, network)]
        for name in self._interfaces_to_survey(interfaces):
            survey = self._surveys.setdefault(name, _ReachabilitySurveyState(now_us))
            if not survey.is_running and now_us >= survey.due_us:
                survey.is_running = True
                due.append(self._build_survey_request(name, network, failover_ips))
        return tuple(due)

    def next_survey_us(self, interfaces: tuple[str, ...]) -> int | None:
        """Return when the next reachability survey or periodic ping check is due, or None if none is."""
        wanted = self._interfaces_to_survey(interfaces)
        waiting = (survey for name, survey in self._surveys.items() if name in wanted and not survey.is_running)
        return min((*(survey.due_us for survey in waiting), *self._ping_check_due_times().values()), default=None)

    def _build_survey_request(self, interface: str, network: NetworkState, failover_ips: Collection[str]) -> SurveyReachability:
        survey = self._surveys[interface]
        # Also send ARP requests for the peers' IPv4 addresses in other subnets, to learn the peers' MAC addresses here.
        # That works because Linux answers ARP for any of its addresses on every interface (arp_ignore=0).
        peers = (*self._peer_ips_on_interface(interface, network), *(ip for ip in self.peers if ":" not in ip))
        if self.is_split_possible and self.is_behind_virtual_switch(interface):
            window_ms = SURVEY_TIMEOUT_WHILE_CUT_OFF_MS if survey.result is ReachabilityResult.CUT_OFF else SURVEY_TIMEOUT_MS
            ips = _unique_ips_up_to_neighbour_limit(*self._censuses[interface].expected, *peers)
            return SurveyReachability(interface, ips, window_ms, is_strict=True, served=tuple(failover_ips))
        window_ms = _SURVEY_TIMEOUT_MS_BY_RESULT.get(self.result(interface), SURVEY_TIMEOUT_MS)
        if not self.is_split_possible and self.is_first_answer_awaited(interface):
            window_ms = SURVEY_TIMEOUT_WHILE_CUT_OFF_MS  # A fast cluster may move the address after one timeout.
        return SurveyReachability(
            interface,
            _unique_ips_up_to_neighbour_limit(*survey.expected, *peers, *self._overheard.get(interface, ())),
            window_ms,
        )

    def _start_due_surveys_of_peers(self, now_us: int, network: NetworkState) -> Iterator[SurveyReachability]:
        if self.is_split_possible or not self.peers:
            return
        for name in sorted(self._unasked_interfaces.difference(self.links.settling)):
            self._unasked_interfaces.remove(name)
            if not self._peer_ips_on_interface(name, network):
                yield from self.request_survey_of_peers(now_us, name)

    def _start_due_ping_checks(self, now_us: int, network: NetworkState) -> Iterator[SurveyReachability]:
        if not self._are_censuses_current:
            self._are_censuses_current = True
            names = [link.name for link in network.interfaces if is_ethernet(link) and link.is_up and link.carrier]
            with_peers = [name for name in names if any(":" not in ip for ip in self._peer_ips_on_interface(name, network))]
            self._censuses = {name: self._censuses.get(name) or _PeriodicPingCheck(now_us) for name in with_peers}
        for name, due_us in self._ping_check_due_times().items():
            if now_us >= due_us:
                census = self._censuses[name]
                census.due_us = now_us + NEIGHBOUR_PING_INTERVAL_US if census.is_virtual else None
                yield SurveyReachability(
                    name,
                    _unique_ips_up_to_neighbour_limit(*self._peer_ips_on_interface(name, network), *census.expected),
                    SURVEY_TIMEOUT_MS,
                    is_strict=True,
                )

    def _ping_check_due_times(self) -> dict[str, int]:
        """Return, for each interface, when to ping the neighbouring hosts next, to learn which of them normally answer.

        No pings are due while the cluster may be split, or on a link that has just come up. The test of whether this node is
        cut off runs there instead.
        """
        if self.is_split_possible:
            return {}
        waiting = ((name, census.due_us) for name, census in self._censuses.items() if name not in self.links.settling)
        return {name: due_us for name, due_us in waiting if due_us is not None}

    def _interfaces_to_survey(self, interfaces: tuple[str, ...]) -> tuple[str, ...]:
        """Return the interfaces on which this node must test, by ARP requests, whether it can reach other hosts.

        An interface that has just come up is always tested if it could get a failover IP. The interfaces that have failover
        IPs (`interfaces`) are tested while the cluster may be split.
        """
        if not self.links.settling and not self.is_split_possible:
            return ()
        settling = (name for name in self.links.settling if name in self._networked_interfaces)
        return tuple(dict.fromkeys((*(interfaces if self.is_split_possible else ()), *settling)))

    def _peer_ips_on_interface(self, interface: str, network: NetworkState) -> tuple[str, ...]:
        """Return the peers that share a network with this host on the interface."""
        return tuple(ip for ip in self.peers if any(route.interface == interface for _, route in network.routes_to(ip)))

    # ---- Evaluating surveys ----

    def on_survey_begun(self, event: SurveyBegun, failover_ips: Collection[str]) -> None:
        """Expect an answer from this node's own neighbours at once, so that a takeover does not precede the first result."""
        self._record_peer_macs(event.known)
        self._forget_overheard_peers(event.interface, event.known)
        survey = self._surveys.get(event.interface)
        if survey is not None and not survey.expected and not self.is_behind_virtual_switch(event.interface):
            hosts = (ip for ip in self._recent_non_cluster_hosts(event.known) if ip not in failover_ips)
            survey.expected = _unique_ips_up_to_neighbour_limit(*hosts)

    def on_reachability_result(
        self, now_us: int, event: ReachabilitySurveyDone, failover_ips: Collection[str]
    ) -> ReachabilitySurveyDone:
        """Record which neighbouring hosts answered a test of this node's network, and decide whether the interface is cut off.

        Return `event` with the hosts that count as having answered. ARP replies forged by a hypervisor's virtual
        switch do not count.
        """
        name = event.interface
        self._record_peer_macs(event.known)
        census = self._update_ping_check(now_us, event, failover_ips)
        # `event.mirrored` lists ARP replies that were built by swapping the addresses in this node's own request.
        # A router builds such a reply only for its own address, so the reply counts as an answer from that router.
        # A virtual switch builds such replies for other hosts too, so behind one (`census` is set) they prove nothing.
        if census is None:
            event = replace(event, answered=tuple(dict.fromkeys((*event.answered, *event.mirrored))))
        # Record when a host last answered on this interface.
        # Skip a test that also pings (`is_strict`), because the answers that it reports can be up to a second old.
        if event.answered and not event.is_strict:
            self._answered_us[name] = now_us
        survey = self._surveys.get(name)
        if survey is None or not survey.is_running:
            return event  # This was an extra or outdated test, so it must not change the interface's state.
        survey.is_running = False
        survey.answered = event.answered
        if census is None:
            seen = (*event.answered, *survey.expected, *self._recent_non_cluster_hosts(event.known))
            survey.expected = _unique_ips_up_to_neighbour_limit(
                *(ip for ip in seen if ip not in self.peers and ip not in failover_ips)
            )
        else:
            survey.expected = census.expected
        if event.was_silent or not event.answered:
            self._silent_until_us[name] = now_us

        if event.answered:
            survey.result = ReachabilityResult.CONNECTED
            survey.due_us = now_us + SURVEY_INTERVAL_WHILE_CONNECTED_US
        else:
            survey.result = ReachabilityResult.CUT_OFF if survey.expected else ReachabilityResult.EMPTY
            survey.due_us = now_us
        if event.answered or event.mirrored:
            self.links.on_answer(now_us, name, is_from_host=not set(event.answered) <= set(event.mirrored))
            self._forget_surveys_of_settled_links()
        elif self.is_first_answer_awaited(name):
            self.links.on_answer_missing(name)
        return event

    def on_survey_send_failed(self, now_us: int, interface: str) -> None:
        """Schedule another reachability check on `interface`, because the ARP requests of the last one could not be sent."""
        if interface in self._surveys:
            self._surveys[interface].is_running = False
            self._surveys[interface].due_us = now_us + SURVEY_RETRY_DELAY_US

    def _update_ping_check(
        self, now_us: int, event: ReachabilitySurveyDone, failover_ips: Collection[str]
    ) -> _PeriodicPingCheck | None:
        """Update and return the list of hosts that answer pings, if the tested interface is behind a virtual switch.

        A hypervisor's virtual switch answers ARP itself, so only pings can test the network there. Return None
        for any other interface.
        """
        census = self._censuses.get(event.interface)
        if census is None or not (census.is_virtual or self.is_any_peer_ip_among(event.mirrored)):
            return None
        census.is_virtual = True
        census.due_us = census.due_us or now_us + NEIGHBOUR_PING_INTERVAL_US
        if not event.is_strict:
            return census
        if event.answered or (census.was_empty and not self.is_split_possible):
            cluster_ips = (*self.peers, *failover_ips, *(seen.ip for seen in event.known if self.is_peer_mac(seen.mac)))
            census.expected = _unique_ips_up_to_neighbour_limit(*(ip for ip in event.answered if ip not in cluster_ips))
        census.was_empty = not event.answered
        return census

    def _record_peer_macs(self, neighbours: tuple[Neighbour, ...]) -> None:
        for seen in neighbours:
            if seen.ip in self.peers:
                self._peer_macs.pop(seen.mac, None)
                self._peer_macs[seen.mac] = seen.ip
        self._trim_peer_macs()

    def _trim_peer_macs(self) -> None:
        while len(self._peer_macs) > MACS_PER_PEER_MAX * len(self.peers):
            del self._peer_macs[next(iter(self._peer_macs))]


def _unique_ips_up_to_neighbour_limit(*ips: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys(ips))[:SURVEYED_NEIGHBOURS_MAX]


def _ethernet_interfaces_with_routable_address(network: NetworkState) -> set[str]:
    """Return the interfaces that lead to an Ethernet network, which is assumed if they have an address that is not link-local.
    This excludes the host's end of a container's link, which has at most a link-local address.
    """
    names = {seen.interface for seen in network.addresses if not seen.ip.startswith(("169.254.", "fe80:"))}
    return {name for name in names if is_ethernet(find_interface(name, network))}
