"""Passes a failover IP directly from one node to the next in a planned move, which shortens the outage for clients.

The address keepers (the processes that hold failover IPs) of the two nodes signal each other, without the managers:

    the holder, which has a stop to run              its successor, which will get the start
    delays the stop              <--- READY ---      repeats this signal
    removes the address          --- RELEASED -->    adds and announces the address

The signals are frames on the address's own network. If one is lost, the stop and the start run as usual. Each signal is
a hash of the stop's transition key. Only the cluster's nodes know that key, so no other host can forge a signal or use
it in another move.

The holder answers only a fresh READY, and a successor that has stalled ignores RELEASED. The address is therefore added well
before another node could finish probing for it.
"""

from __future__ import annotations

import hashlib

from standfast.agents.ip.address_inputs import AddAddressAheadOfStart
from standfast.agents.ip.ip_effects import HANDOVER_SIGNAL_BYTES, RunIpOperation, SendHandoverSignal
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS

HANDOVER_SIGNAL_TIMEOUT_US = 100 * US_PER_MS
"""How long the old and the new holder of a failover IP wait for each other's signal in a planned move.

The old holder keeps serving meanwhile, so a lost signal delays the move but does not interrupt the clients.
"""

READY_SIGNAL_INTERVAL_US = 5 * US_PER_MS

READY_SIGNAL_LATENESS_US_MAX = 20 * US_PER_MS
"""How late a node may be in repeating its READY signal before it abandons the direct takeover of a failover IP.

A node that stalls for longer might add the address after a third node has taken it. The limit is far below the 80 ms for which
a third node must probe first.
"""

CONCURRENT_HANDOVERS_MAX = 16
"""The maximum number of failover IPs that a node hands over directly at one time. The same limit applies to receiving.

Further addresses move by an ordinary stop and start.
"""


def derive_handover_signal(signal_name: str, handover_key: str) -> bytes:
    return hashlib.sha256(f"{signal_name} {handover_key}".encode()).digest()[:HANDOVER_SIGNAL_BYTES]


@dataclass(frozen=True, slots=True)
class DelayedStop:
    """A stop of a failover IP that is postponed until the node that takes the address over is ready.

    The stop runs when that node broadcasts the signal `ready`, or at `until_us` at the latest. This node then broadcasts the
    signal `released`, which tells the other node that the address is free.
    """

    operation: RunIpOperation
    ip: str
    ready: bytes
    released: bytes
    until_us: int


@dataclass(slots=True)
class _IncomingHandover:
    """A failover IP that this node is about to take over in a planned move.

    This node keeps sending the signal `ready` to the current holder, and `due_us` is the time of the next repeat. The holder
    answers with `released` once it has removed the address. This node stops waiting at `until_us`.
    """

    start: AddAddressAheadOfStart
    ready: bytes
    released: bytes
    due_us: int
    until_us: int


class DirectHandovers:
    """Tracks the planned moves in which this node hands a failover IP directly to another node, or receives one.

    Call `drop_expired_incoming_handovers` before handling any event, so that a handover that has timed out is not completed.

    Invariant (`check`): there are at most CONCURRENT_HANDOVERS_MAX moves in each direction. No move lasts
    longer than HANDOVER_SIGNAL_TIMEOUT_US.
    """

    def __init__(self) -> None:
        self._stops: dict[str, DelayedStop] = {}
        self._expected: dict[str, _IncomingHandover] = {}

    @property
    def next_deadline_us(self) -> int | None:
        if not self._stops and not self._expected:
            return None
        times_us = (*(stop.until_us for stop in self._stops.values()), *(each.due_us for each in self._expected.values()))
        return min(times_us, default=None)

    def check(self, now_us: int) -> None:
        assert max(len(self._stops), len(self._expected)) <= CONCURRENT_HANDOVERS_MAX
        assert all(now_us < stop.until_us <= now_us + HANDOVER_SIGNAL_TIMEOUT_US for stop in self._stops.values())
        assert all(now_us < each.until_us <= now_us + HANDOVER_SIGNAL_TIMEOUT_US for each in self._expected.values())

    # ---- The holder ----

    def delay_stop(self, now_us: int, operation: RunIpOperation, ip: str) -> bool:
        """Delay the stop until the node that is to receive the address signals READY. Return False if the stop must run at
        once, because too many handovers are under way.
        """
        if len(self._stops) >= CONCURRENT_HANDOVERS_MAX:
            return False
        ready, released = (
            derive_handover_signal("ready", operation.handover_key),
            derive_handover_signal("released", operation.handover_key),
        )
        self._stops[operation.resource] = DelayedStop(operation, ip, ready, released, now_us + HANDOVER_SIGNAL_TIMEOUT_US)
        return True

    def pop_stop_waiting_for_signal(self, signal: bytes) -> DelayedStop | None:
        resource = next((resource for resource, stop in self._stops.items() if stop.ready == signal), "")
        return self._stops.pop(resource, None)

    def pop_delayed_stop(self, resource: str) -> DelayedStop | None:
        return self._stops.pop(resource, None)

    def pop_overdue_stops(self, now_us: int) -> list[DelayedStop]:
        overdue = [resource for resource, stop in self._stops.items() if now_us >= stop.until_us]
        return [self._stops.pop(resource) for resource in overdue]

    # ---- The successor ----

    def begin_incoming_handover(self, now_us: int, operation: RunIpOperation, start: AddAddressAheadOfStart) -> None:
        if len(self._expected) < CONCURRENT_HANDOVERS_MAX:
            ready, released = (derive_handover_signal(meaning, operation.handover_key) for meaning in ("ready", "released"))
            self._expected[operation.resource] = _IncomingHandover(
                start, ready, released, now_us, now_us + HANDOVER_SIGNAL_TIMEOUT_US
            )

    def cancel_incoming_handover(self, resource: str) -> None:
        self._expected.pop(resource, None)

    def drop_expired_incoming_handovers(self, now_us: int) -> None:
        for resource, each in tuple(self._expected.items()):
            if now_us >= each.until_us or now_us - each.due_us > READY_SIGNAL_LATENESS_US_MAX:
                del self._expected[resource]

    def take_due_ready_signals(self, now_us: int) -> list[SendHandoverSignal]:
        due = [each for each in self._expected.values() if now_us >= each.due_us]
        for each in due:
            each.due_us = now_us + READY_SIGNAL_INTERVAL_US
        return [SendHandoverSignal(each.start.place.interface, each.start.place.ip, each.ready) for each in due]

    def pop_start_waiting_for_signal(self, signal: bytes) -> tuple[str, AddAddressAheadOfStart] | None:
        """Remove and return (resource id, start) for the failover IP that its previous holder has released with `signal`.

        Return None if this node is not waiting for that signal.
        """
        resource = next((resource for resource, each in self._expected.items() if each.released == signal), None)
        return None if resource is None else (resource, self._expected.pop(resource).start)
