"""Passes a failover IP directly from one node to the next in a planned move, which shortens the outage for clients.

The address keepers (the processes that hold failover IPs) of the two nodes signal each other, without the managers:

    the holder, which has a stop to run              its successor, which will get the start
    delays the stop              <--- READY ---      repeats this signal
    removes the address          --- RELEASED -->    adds and announces the address

The signals are frames on the address's own network. If one is lost, the stop and the start run as usual. Each signal is
a hash of the stop's transition key. Only the cluster's nodes know that key, so no other host can forge a signal or use
it in another move.

The holder answers only a fresh READY, and a successor that has stalled probes first. An address that is added without probes
is therefore up well before another node could finish probing for it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from itertools import islice

from standfast.agents.ip.address_inputs import AddAddressAheadOfStart
from standfast.agents.ip.ip_effects import HANDOVER_SIGNAL_BYTES, RunIpOperation, SendHandoverSignal
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS

HANDOVER_SIGNAL_TIMEOUT_US = 100 * US_PER_MS
"""How long the old and the new holder of a failover IP wait for each other's signal in a planned move. If several
addresses move, each one that joins the move or completes it starts the wait again.

The old holder keeps serving meanwhile, so a lost signal delays the move but does not interrupt the clients.
"""

HANDOVER_TIMEOUT_PER_FURTHER_IP_US = 10 * US_PER_MS
HANDOVER_SIGNAL_TIMEOUT_US_MAX = 5_000 * US_PER_MS
"""With many failover IPs the wait is longer, because one node's manager may pass its requests on much later than the other's."""

READY_SIGNAL_INTERVAL_US = 5 * US_PER_MS

READY_SIGNAL_LATENESS_US_MAX = 20 * US_PER_MS
"""How late a node may be in repeating its READY signal and still add a released failover IP without probes.

A node that stalls for longer might add the address after a third node has taken it. The limit is far below the 80 ms for which
a third node must probe first.
"""

CONCURRENT_HANDOVERS_MAX = 8
"""The most failover IPs for which a successor signals READY at one time.

The others stay up on the old holder and wait their turn, so an address is down no longer if a thousand move with it.
"""


def derive_handover_signal(signal_name: str, handover_key: str) -> bytes:
    return hashlib.sha256(f"{signal_name} {handover_key}".encode()).digest()[:HANDOVER_SIGNAL_BYTES]


@dataclass(frozen=True, slots=True)
class DelayedStop:
    """A stop of a failover IP that is postponed until the node that takes the address over is ready.

    The stop runs when that node broadcasts the signal `ready`. This node then broadcasts the signal `released`, which tells
    the other node that the address is free.
    """

    operation: RunIpOperation
    ip: str
    ready: bytes
    released: bytes


@dataclass(frozen=True, slots=True)
class _IncomingHandover:
    """A failover IP that this node is about to take over in a planned move.

    This node keeps sending `ready` to the current holder, which answers with `released` once it has removed the address.
    """

    start: AddAddressAheadOfStart
    ready: SendHandoverSignal
    released: bytes


class DirectHandovers:
    """Tracks the planned moves in which this node hands a failover IP directly to another node, or receives one.

    Call `drop_expired_incoming_handovers` before handling any event, so that a handover that has timed out is not completed.

    Invariants (`check`): a resource has at most one move in each direction. READY is signalled for at most
    CONCURRENT_HANDOVERS_MAX addresses. The moves end after a timeout without progress.
    """

    def __init__(self) -> None:
        self._stops: dict[str, DelayedStop] = {}
        self._resources_by_ready_signal: dict[bytes, str] = {}
        self._stops_until_us = self._stops_latest_us = 0
        self._queued: dict[str, _IncomingHandover] = {}
        self._signalled: dict[str, _IncomingHandover] = {}
        self._timeout_us = HANDOVER_SIGNAL_TIMEOUT_US
        self._is_holder_releasing = False
        self._stalled_until_us = 0
        self._repeat_us = 0
        self._incoming_until_us = 0

    @property
    def next_deadline_us(self) -> int | None:
        if not self._stops:
            return self._repeat_us if self._signalled else None
        return min(self._stops_until_us, self._repeat_us) if self._signalled else self._stops_until_us

    def check(self, now_us: int) -> None:
        assert len(self._signalled) <= CONCURRENT_HANDOVERS_MAX
        assert len(self._resources_by_ready_signal) <= len(self._stops)
        assert not self._stops or now_us < self._stops_until_us <= now_us + HANDOVER_SIGNAL_TIMEOUT_US_MAX
        assert not self._signalled or now_us < self._incoming_until_us <= now_us + HANDOVER_SIGNAL_TIMEOUT_US_MAX

    def set_address_count(self, count: int) -> None:
        further_us = (count - 1) * HANDOVER_TIMEOUT_PER_FURTHER_IP_US
        self._timeout_us = min(HANDOVER_SIGNAL_TIMEOUT_US + further_us, HANDOVER_SIGNAL_TIMEOUT_US_MAX)

    # ---- The holder ----

    def delay_stop(self, now_us: int, operation: RunIpOperation, ip: str) -> None:
        """Delay the stop until the node that is to receive the address signals READY."""
        ready, released = (derive_handover_signal(meaning, operation.handover_key) for meaning in ("ready", "released"))
        self._stops[operation.resource] = DelayedStop(operation, ip, ready, released)
        self._resources_by_ready_signal[ready] = operation.resource
        latest_us = now_us + max(HANDOVER_SIGNAL_TIMEOUT_US, operation.timeout_ms * US_PER_MS // 2)  # No stop may time out.
        self._stops_latest_us = latest_us if len(self._stops) == 1 else min(self._stops_latest_us, latest_us)
        self._extend_wait_for_successor(now_us)

    def _extend_wait_for_successor(self, now_us: int) -> None:
        self._stops_until_us = min(now_us + self._timeout_us, self._stops_latest_us)

    def pop_stop_waiting_for_signal(self, now_us: int, signal: bytes) -> DelayedStop | None:
        if signal not in self._resources_by_ready_signal:
            return None
        self._extend_wait_for_successor(now_us)
        return self.pop_delayed_stop(self._resources_by_ready_signal[signal])

    def pop_delayed_stop(self, resource: str) -> DelayedStop | None:
        stop = self._stops.pop(resource, None)
        if stop is not None:
            self._resources_by_ready_signal.pop(stop.ready, None)
        return stop

    def pop_overdue_stops(self, now_us: int) -> list[DelayedStop]:
        if not self._stops or now_us < self._stops_until_us:
            return []
        overdue = list(self._stops.values())
        self._stops.clear()
        self._resources_by_ready_signal.clear()
        return overdue

    # ---- The successor ----

    def begin_incoming_handover(self, now_us: int, operation: RunIpOperation, start: AddAddressAheadOfStart) -> None:
        ready, released = (derive_handover_signal(meaning, operation.handover_key) for meaning in ("ready", "released"))
        signal = SendHandoverSignal(start.place.interface, start.place.ip, ready)
        self._queued[operation.resource] = _IncomingHandover(start, signal, released)
        self._incoming_until_us = now_us + self._timeout_us

    def cancel_incoming_handover(self, resource: str) -> None:
        self._queued.pop(resource, None)
        self._signalled.pop(resource, None)

    def drop_expired_incoming_handovers(self, now_us: int) -> None:
        if now_us >= self._incoming_until_us:
            self._queued.clear()
            self._signalled.clear()
        elif self._signalled and now_us - self._repeat_us > READY_SIGNAL_LATENESS_US_MAX:
            self._stalled_until_us = now_us + READY_SIGNAL_LATENESS_US_MAX

    def may_signal_be_stale(self, now_us: int) -> bool:
        """Return True if this node has just stalled, so that a signal that it reads now may have waited for long."""
        return now_us < self._stalled_until_us

    def take_due_ready_signals(self, now_us: int, is_any_address_down: Callable[[], bool]) -> list[SendHandoverSignal]:
        """Return the signals that must be repeated, and the first signal of each address whose turn has come.

        No turn comes while clients wait for a released address, because more work would prolong that wait.
        """
        due: list[SendHandoverSignal] = []
        if not self._signalled and not self._queued:
            return due
        if now_us >= self._repeat_us or not self._signalled:
            self._repeat_us = now_us + READY_SIGNAL_INTERVAL_US
            due += (each.ready for each in self._signalled.values())
            if not self._is_holder_releasing:
                del due[1:-1]  # Two signals are enough to find out when the holder has its stops.
            self._is_holder_releasing = False
        if is_any_address_down():
            return due
        for resource in list(islice(self._queued, CONCURRENT_HANDOVERS_MAX - len(self._signalled))):
            self._signalled[resource] = self._queued.pop(resource)
            due.append(self._signalled[resource].ready)
        return due

    def pop_start_waiting_for_signal(self, now_us: int, signal: bytes) -> tuple[str, AddAddressAheadOfStart] | None:
        """Remove and return (resource id, start) for the failover IP that its previous holder has released with `signal`.

        Return None if this node is not waiting for that signal.
        """
        resource = next((resource for resource, each in self._signalled.items() if each.released == signal), None)
        if resource is None:
            return None
        self._incoming_until_us = now_us + self._timeout_us
        self._is_holder_releasing = True
        return resource, self._signalled.pop(resource).start
