"""The state of each network interface, and the one damping of its changes.

    LIT -> DARK        the carrier is lost, or the interface is set down or removed
    DARK -> SETTLING   the carrier is back, but the switch port may not forward yet
    SETTLING -> LIT    a host has answered on the link, or SWITCH_PORT_SETTLING_US has passed

A settling link is *silent* once a survey has gone unanswered although some host should answer. Its switch port blocks, as under
a spanning tree. The silence continues the loss of the carrier, and its end is a change like the carrier's return.

Links flap and switches reconverge far more often than they fail. A change is therefore *damped* until it has lasted for the
cluster's timeout, which is the silence that the engine tolerates from a node. Meanwhile the change moves no address (reach.py),
and a lost carrier fails no operation (admission.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto

from standfast.agents.ip.ip_effects import Interface, MayHoldAddressesUntil, NetworkState
from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS

FAST_TIMEOUT_US = 375 * US_PER_MS
"""The default timeout of a fast cluster. It also applies if the cluster layer names no timeout, as Corosync and etcd do not."""


class LinkState(Enum):
    """Whether an interface carries traffic. The module's docstring has the transitions."""

    NEW = auto()  # The interface was made while this keeper ran, or was down at its start, and has had no carrier yet.
    DARK = auto()
    SETTLING = auto()
    LIT = auto()


@dataclass(slots=True)
class _Link:
    """One interface, which has been in `state` since `since_us`."""

    state: LinkState
    since_us: int
    changed_us: int | None = None
    """When the change that is being damped happened, or None if the last change has lasted."""
    is_carrier_awaited: bool = False
    is_lit_by_answer: bool = False
    silence_tolerated_until_us: int = 0
    dark_since_us: int = 0
    """While the link settles, when it had lost its carrier."""
    is_silent: bool = False

    def end_settling(self, now_us: int) -> None:
        self.state, self.since_us = LinkState.LIT, now_us
        if self.is_silent:
            self.is_silent, self.changed_us = False, now_us


class LinkStates:
    """The keeper's one record of each interface.

    Invariants (`check`): a carrier is awaited only while its loss is damped. A removed interface is known only for that long.
    Only a settling link is silent.
    """

    def __init__(self) -> None:
        self.revision = 0
        """Grows whenever a link changes its state, or a damping ends."""
        self.next_deadline_us: int | None = None
        self.settling: tuple[str, ...] = ()
        self._links: dict[str, _Link] = {}
        self._network = NetworkState()
        self._timeout_us = FAST_TIMEOUT_US
        self._has_peers = False

    def check(self) -> None:
        for name, link in self._links.items():
            assert link.changed_us is not None or not link.is_carrier_awaited, (name, link)
            assert link.state is LinkState.SETTLING or not link.is_silent, (name, link)
            assert link.changed_us is not None or name in self._network.interfaces_by_name, (name, link)

    # ---- Queries ----

    def is_damped(self, interface: str) -> bool:
        """Return True if the last change of `interface` has not yet lasted for the timeout."""
        return interface in self._links and self._links[interface].changed_us is not None

    def is_carrier_awaited(self, interface: str) -> bool:
        """Return True while operations ride out a lost carrier, as if the link were lit."""
        return interface in self._links and self._links[interface].is_carrier_awaited

    def is_silent(self, interface: str) -> bool:
        return interface in self._links and self._links[interface].is_silent

    def is_silence_tolerated(self, now_us: int, interface: str) -> bool:
        return interface in self._links and now_us < self._links[interface].silence_tolerated_until_us

    def answered_us(self, interface: str) -> int | None:
        """Return when the first host answered after the link had come back, or None if no answer has lit the link."""
        link = self._links.get(interface)
        return link.since_us if link is not None and link.is_lit_by_answer else None

    @property
    def _is_fast(self) -> bool:
        return self._timeout_us <= FAST_TIMEOUT_US

    # ---- Changes ----

    def on_membership_confirmed(self, terms: MayHoldAddressesUntil) -> None:
        self._has_peers = terms.has_peers
        timeout_us = terms.timeout_us or FAST_TIMEOUT_US
        if timeout_us != self._timeout_us:
            self._timeout_us = timeout_us
            self._note_change()

    def on_network_changed(self, now_us: int, network: NetworkState, peers: Sequence[str]) -> list[str]:
        """Follow the kernel's report. Return the interfaces that have appeared, disappeared, or changed their flags."""
        before, self._network = self._network, network
        changed = []
        for name in dict.fromkeys((*network.interfaces_by_name, *before.interfaces_by_name)):
            old, new = before.interfaces_by_name.get(name), network.interfaces_by_name.get(name)
            if _flags(old) == _flags(new):
                continue
            changed.append(name)
            if _is_lit(new):
                self._on_carrier_found(now_us, name, is_known=old is not None)
            elif old is None:
                # Nobody is known on a card that only a start sets up, so no answer could end its settling.
                is_new = bool(before.interfaces) or (new is not None and not new.is_up)
                self._links[name] = _Link(LinkState.NEW if is_new else LinkState.DARK, now_us, changed_us=now_us)
            elif _is_lit(old) or new is None:
                link = self._links[name] = _Link(LinkState.DARK, now_us, changed_us=now_us)
                if new is not None and new.is_up and self._is_worth_waiting(name, before, peers):
                    link.is_carrier_awaited = True
                    self.on_network_fell_silent(now_us, name)
            else:  # An interface that had no carrier was set up or down.
                self._links[name].is_carrier_awaited = False
        if changed:
            self._note_change()
        return changed

    def _on_carrier_found(self, now_us: int, interface: str, *, is_known: bool) -> None:
        """Let a link settle that has come back. A new interface, such as a macvlan, settles only if another link does."""
        if not is_known:
            self._links[interface] = _Link(LinkState.LIT, now_us)
            return
        link = self._links[interface]
        must_settle = link.state is not LinkState.NEW or any(each.state is LinkState.SETTLING for each in self._links.values())
        link.state = LinkState.SETTLING if must_settle else LinkState.LIT
        link.dark_since_us = link.since_us
        link.since_us = link.changed_us = now_us
        link.is_carrier_awaited = False

    def _is_worth_waiting(self, interface: str, network: NetworkState, peers: Sequence[str]) -> bool:
        """A fast cluster waits only for a link that also carries all heartbeats, because no other node could take over sooner."""
        if not self._is_fast:
            return True
        if not self._has_peers or not peers:
            return False
        return all(any(route.interface == interface for _, route in network.routes_to(peer)) for peer in peers)

    def on_network_fell_silent(self, since_us: int, interface: str) -> None:
        """Ride out the silence of all neighbours for one timeout. In a fast cluster, the survey itself has taken longer."""
        if interface in self._links and not self._is_fast:
            self._links[interface].silence_tolerated_until_us = since_us + self._timeout_us

    def on_answer(self, now_us: int, interface: str, *, is_from_host: bool) -> None:
        """End the settling of `interface`. The answer of a hypervisor's virtual switch says nothing about its uplink."""
        if interface in self.settling:
            link = self._links[interface]
            link.end_settling(now_us)
            link.is_lit_by_answer = is_from_host
            self._note_change()

    def on_answer_missing(self, interface: str) -> None:
        """Take a settling link for silent. Its damping then counts from the loss of the carrier."""
        if interface in self.settling and not self.is_silent(interface):
            link = self._links[interface]
            link.is_silent, link.changed_us = True, link.dark_since_us
            self._note_change()

    def damp(self, now_us: int, interface: str) -> None:
        """Damp a change that the flags of `interface` do not show, such as the loss of its network's route."""
        self._links.setdefault(interface, _Link(LinkState.DARK, now_us)).changed_us = now_us
        self._note_change()

    def advance(self, now_us: int, *, is_split_possible: bool) -> bool:
        """End the dampings and settlings that are due. Return True if a carrier is no longer awaited.

        A fast cluster also stops waiting for a carrier when it has lost the other members, because they take over at once.
        """
        is_impatient = is_split_possible and self._is_fast
        if self.next_deadline_us is None or (now_us < self.next_deadline_us and not is_impatient):
            return False
        is_given_up = False
        for name, link in tuple(self._links.items()):
            if link.state is LinkState.SETTLING and now_us >= link.since_us + SWITCH_PORT_SETTLING_US:
                link.end_settling(now_us)
            if link.changed_us is not None and now_us >= link.changed_us + self._timeout_us:
                link.changed_us = None
            if link.is_carrier_awaited and (is_impatient or link.changed_us is None):
                link.is_carrier_awaited, is_given_up = False, True
            if link.changed_us is None and name not in self._network.interfaces_by_name:
                del self._links[name]
        if now_us >= self.next_deadline_us:
            self._note_change()
        return is_given_up

    def _note_change(self) -> None:
        self.revision += 1
        self.settling = tuple(name for name, link in self._links.items() if link.state is LinkState.SETTLING)
        settled_us = (self._links[name].since_us + SWITCH_PORT_SETTLING_US for name in self.settling)
        lasted_us = (link.changed_us + self._timeout_us for link in self._links.values() if link.changed_us is not None)
        self.next_deadline_us = min((*settled_us, *lasted_us), default=None)


def _flags(interface: Interface | None) -> tuple[bool, bool] | None:
    return None if interface is None else (interface.is_up, interface.carrier)


def _is_lit(interface: Interface | None) -> bool:
    return interface is not None and interface.is_up and interface.carrier
