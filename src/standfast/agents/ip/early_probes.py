"""Probes for many failover IPs in one series, ahead of their start operations, to speed up a takeover.

Starting a failover IP normally begins with a series of ARP probes (`ProbeRound`), which check that no other host has the
address. This module begins that series in advance, and the start operation continues it under the usual rules. In particular,
the start begins a new series if the last probe was sent more than PROBE_TIMER_LATENESS_US_MAX ago.

A series begins in two cases. With `early_takeover`, it begins when a peer falls silent. Otherwise it begins when this node is
known to be the next holder, and the addresses are added when it ends. The manager needs a millisecond for each start.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import islice

from msgspec.structs import replace

from standfast.agents.ip.address_inputs import AddAddressAheadOfStart
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.conflict_detection import (
    PROBE_FRAME_KINDS,
    PROBE_INTERVAL_US,
    PROBE_TIMER_LATENESS_US_MAX,
    PROBES_PER_ROUND,
    ProbeRound,
    ProbeVerdict,
)
from standfast.agents.ip.ip_effects import ArpOrNdpFrameReceived, SendAddressProbe, SetArpAndNdpListening
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S

EARLY_PROBED_ADDRESSES_MAX = 1024
"""The maximum number of failover IPs that get ARP probes in advance, while their holder is unresponsive but not yet declared
down. The other addresses are probed afterwards. With the default timeout, a whole round for this many fits into that time.
"""

EARLY_PROBE_SPACING_US = 16
"""Early probes repeat no faster than this times the number of addresses. That leaves CPU time to prepare the takeover."""

ADDED_PER_STEP_MAX = 256
"""The most addresses that are added in one step. The probes for the others continue meanwhile."""

IPV6_ADDED_PER_STEP_MAX = 100
"""Linux needs 0.3 ms to add an IPv6 address to a thousand others. A step that outlasts PROBE_TIMER_LATENESS_US_MAX would
invalidate the probes for the remaining addresses.
"""

PROBING_DURATION_US_MAX = 2 * US_PER_S
"""How long to keep sending ARP probes for the failover IPs of a peer that is silent but not yet declared down.

These early probes shorten a takeover by only 80 ms. That gain is negligible if the failure timeout (`token`) is
longer than this limit.
"""

PROBE_INTERVALS_BEFORE_PEER_DOWN_MIN = 2 * PROBES_PER_ROUND
"""The number of ARP probes that must fit into the time before a silent peer is declared down.

It is twice the number that a takeover needs, so that enough probes are sent even if timers fire late. If the failure timeout
(`token`) is short, the probes are sent faster.
"""

PROBE_INTERVAL_US_MIN = US_PER_MS
"""The shortest interval between ARP probes, which is the resolution of the event loop's timers."""


Takeover = tuple[str, AddAddressAheadOfStart]
"""A resource, and the request that adds its address."""


@dataclass(slots=True)
class _PreTakeoverProbeRound:
    """The ARP probes for one failover IP of a peer that is unresponsive but not yet declared down.

    `is_contested` means that another node is probing for the address too.
    """

    place: AddressPlacement
    is_contested: bool = False


class PreTakeoverArpProbes:
    """The ARP probes that check whether a silent peer's failover IPs are free, before their start operations arrive.

    All addresses are probed together. An address is dropped as soon as another host claims it, or this node's
    state machine for that failover IP takes charge of it.
    """

    def __init__(self) -> None:
        self._rounds: dict[str, _PreTakeoverProbeRound] = {}
        self._takeovers: dict[str, Takeover] = {}
        """The addresses of the current series that are to be added when it ends."""
        self._next_takeovers: dict[str, Takeover] = {}
        self.takeover_interfaces: set[str] = set()
        self._probes = ProbeRound.begin(0, 0)
        self._probing_until_us = 0

    @property
    def is_probing_any_address(self) -> bool:
        return bool(self._rounds)

    @property
    def has_takeovers(self) -> bool:
        return bool(self._takeovers or self._next_takeovers)

    @property
    def silent_since_us(self) -> int:
        """Return when the current series of probes began, or began again after a stall."""
        return self._probes.silent_since_us

    @property
    def next_deadline_us(self) -> int | None:
        """Return when `on_timer` must be called next, or None if no address is being probed or watched."""
        if not self._rounds:
            return None
        due_us = self._probes.due_us
        return due_us if due_us < self._probing_until_us else self._probing_until_us + PROBE_TIMER_LATENESS_US_MAX

    def start_probing(
        self, now_us: int, addresses: Collection[AddressPlacement], suspicion_us: int = 0
    ) -> list[SetArpAndNdpListening | SendAddressProbe]:
        """Begin sending ARP probes for the failover IPs of a silent peer, and discard all earlier probes.

        `suspicion_us` is the time until the peer may be declared down, or 0 if that is unknown.
        """
        fitting_us = suspicion_us // PROBE_INTERVALS_BEFORE_PEER_DOWN_MIN or PROBE_INTERVAL_US
        interval_us = min(max(fitting_us, PROBE_INTERVAL_US_MIN), PROBE_INTERVAL_US)
        if suspicion_us:
            interval_us = max(interval_us, len(addresses) * EARLY_PROBE_SPACING_US)
        effects: list[SetArpAndNdpListening | SendAddressProbe] = [*self._discard_all()]
        self._probing_until_us = now_us + PROBING_DURATION_US_MAX
        self._probes = replace(ProbeRound.begin(now_us, 0), interval_us=interval_us)
        for place in addresses:
            self._rounds[place.ip] = _PreTakeoverProbeRound(place)
            effects.append(SetArpAndNdpListening(place.interface, place.ip, on=True))
        return effects + self.on_timer(now_us)

    def queue_takeover(self, resource: str, start: AddAddressAheadOfStart) -> None:
        """Probe for the address in the next series, which begins at once unless other takeovers are being probed."""
        self._next_takeovers[start.place.ip] = resource, start

    def queue_probed_takeover(self, now_us: int, resource: str, start: AddAddressAheadOfStart) -> None:
        """Continue the current series for an address that is part of it, until there is time to add the address."""
        self._takeovers[start.place.ip] = resource, start
        self.takeover_interfaces.add(start.place.interface)
        self._probing_until_us = now_us + PROBING_DURATION_US_MAX

    def cancel_takeovers(self, now_us: int) -> None:
        """Leave all addresses to their start operations."""
        self._next_takeovers.clear()
        if self._takeovers:
            self._takeovers.clear()
            self.end(now_us)

    def pop_free_takeovers(self, now_us: int, *, is_split_possible: bool) -> list[Takeover]:
        """Remove and return the takeovers whose probes have all gone unanswered, each with those probes."""
        if not self._takeovers or self._probes.verdict(now_us) is not ProbeVerdict.FREE:
            return []
        free = []
        ips = list(islice(self._takeovers, ADDED_PER_STEP_MAX))
        if sum(":" in ip for ip in ips) > IPV6_ADDED_PER_STEP_MAX:
            del ips[IPV6_ADDED_PER_STEP_MAX:]
        for ip in ips:
            resource, start = self._takeovers.pop(ip)
            if (probes := self.probe_round_to_continue(now_us, start.place, is_split_possible=is_split_possible)) is not None:
                free.append((resource, AddAddressAheadOfStart(start.raw_parameters, start.parameters, start.place, probes)))
        self.end(now_us)
        return free

    def _begin_next_takeovers(self, now_us: int) -> list[SetArpAndNdpListening | SendAddressProbe]:
        takeovers, self._next_takeovers = self._next_takeovers, {}
        effects = self.start_probing(now_us, [start.place for _, start in takeovers.values()])
        self._takeovers = takeovers
        self.takeover_interfaces = {start.place.interface for _, start in takeovers.values()}
        return effects

    def _restart_series_with_next_takeovers(self, now_us: int) -> list[SetArpAndNdpListening | SendAddressProbe]:
        """Let the waiting addresses join a series that has only just begun. Every address still gets a whole round of probes."""
        joining, self._next_takeovers = self._next_takeovers, {}
        self._takeovers |= joining
        self._probes = ProbeRound.begin(now_us, 0)
        effects: list[SetArpAndNdpListening | SendAddressProbe] = []
        for ip, (_, start) in joining.items():
            self._rounds.setdefault(ip, _PreTakeoverProbeRound(start.place))
            self.takeover_interfaces.add(start.place.interface)
            effects.append(SetArpAndNdpListening(start.place.interface, ip, on=True))
        return effects + self.on_timer(now_us)

    def end(self, now_us: int) -> None:
        """Stop sending ARP probes, because the peer has answered again or has been declared down. Takeovers continue.

        Further probes could disturb another node that takes over. The probes already sent stay usable for
        PROBE_TIMER_LATENESS_US_MAX, so keep listening that long for hosts that claim the addresses.
        """
        if not self._takeovers:
            self._probing_until_us = min(self._probing_until_us, now_us)

    def begin_or_end_series(self, now_us: int) -> list[SetArpAndNdpListening | SendAddressProbe]:
        """Begin probing for the queued takeovers, or discard a series that is over. Call this after every event."""
        if self._next_takeovers and not self._takeovers:
            return self._begin_next_takeovers(now_us)
        if self._next_takeovers and self._probes.unanswered <= 1:
            return self._restart_series_with_next_takeovers(now_us)
        if not self._rounds:
            self.takeover_interfaces.clear()
            return []
        if now_us >= self._probing_until_us + PROBE_TIMER_LATENESS_US_MAX:
            return [*self._discard_all()]
        return []

    def on_timer(self, now_us: int) -> list[SetArpAndNdpListening | SendAddressProbe]:
        if not self._rounds or self._probes.due_us > min(now_us, self._probing_until_us - 1):
            return []
        self._probes = self._probes.with_probe_sent(now_us)
        return [SendAddressProbe(early.place.interface, ip) for ip, early in self._rounds.items()]

    def on_frame(self, frame: ArpOrNdpFrameReceived) -> list[SetArpAndNdpListening]:
        """Handle an ARP or neighbour discovery frame about an address that this node is probing for.

        If the frame is a probe, remember that another node wants the address too. Any other frame shows that the address is in
        use. This node's probes are then discarded, so that a later start probes from the beginning.
        """
        if frame.ip in self._rounds and frame.kind in PROBE_FRAME_KINDS:
            self._rounds[frame.ip].is_contested = True
            return []
        return self.discard(frame.ip)

    def probe_round_to_continue(self, now_us: int, placement: AddressPlacement, *, is_split_possible: bool) -> ProbeRound | None:
        """Return the ARP probes sent in advance for a failover IP, so that its start operation can continue them.

        Return None if there are none, or if another node is probing for the same address while the cluster may be split. In
        that case both nodes must probe again, because they use each other's probes to decide which one gets the address.
        """
        early = self._rounds.get(placement.ip)
        if early is None or early.place != placement or (early.is_contested and is_split_possible):
            return None
        # If enough earlier ARP probes went unanswered, the start operation need not wait for a reply to the latest one.
        is_complete = self._probes.unanswered > PROBES_PER_ROUND
        due_us = min(self._probes.due_us, now_us) if is_complete else self._probes.due_us
        return replace(self._probes, due_us=due_us, interval_us=PROBE_INTERVAL_US)

    def forget_probes_but_keep_listening(self, ip: str) -> None:
        """Forget the ARP probes that were sent in advance for `ip`, but keep receiving ARP frames about `ip`.

        From now on, the state machine of that failover IP handles those frames.
        """
        self._rounds.pop(ip, None)
        self._takeovers.pop(ip, None)
        self._next_takeovers.pop(ip, None)

    def discard(self, ip: str) -> list[SetArpAndNdpListening]:
        early = self._rounds.get(ip)
        self.forget_probes_but_keep_listening(ip)
        return [] if early is None else [SetArpAndNdpListening(early.place.interface, ip, on=False)]

    def _discard_all(self) -> list[SetArpAndNdpListening]:
        self._next_takeovers.clear()
        return [effect for ip in tuple(self._rounds) for effect in self.discard(ip)]
