"""The state machines of a node's failover IPs, indexed so that an event for one address never visits the others."""

from __future__ import annotations

import heapq
from collections import Counter
from itertools import count

from standfast.agents.ip.address_lease import NEVER_US, Lease, Renewals
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.failover_ip import FailoverIp
from standfast.agents.ip.phases.phase_types import AwaitingKernel, Phase, Serving


class TimerHeap:
    """At most one due time for each state machine. A replaced time stays in the heap until it is on top, or is compacted away."""

    def __init__(self) -> None:
        self._entries: dict[FailoverIp, tuple[int, int, FailoverIp]] = {}
        self._heap: list[tuple[int, int, FailoverIp]] = []
        self._order = count()

    def due_us(self, machine: FailoverIp) -> int | None:
        entry = self._entries.get(machine)
        return None if entry is None else entry[0]

    def set(self, machine: FailoverIp, due_us: int | None) -> None:
        if due_us is None:
            self._entries.pop(machine, None)
        elif due_us != self.due_us(machine):
            self._entries[machine] = entry = (due_us, next(self._order), machine)
            heapq.heappush(self._heap, entry)
            if len(self._heap) > 4 * len(self._entries):
                self._heap = sorted(self._entries.values())

    def next_us(self) -> int:
        """Return the earliest due time, or NEVER_US."""
        while self._heap:
            due_us, _, machine = top = self._heap[0]
            if self._entries.get(machine) is top:
                return due_us
            heapq.heappop(self._heap)
        return NEVER_US

    def pop_due(self, now_us: int, count_max: int) -> list[FailoverIp]:
        """Remove and return up to `count_max` state machines whose time has come, the most overdue first."""
        due: list[FailoverIp] = []
        while self.next_us() <= now_us and len(due) < count_max:
            _, _, machine = heapq.heappop(self._heap)
            del self._entries[machine]
            due.append(machine)
        return due


class AddressTable:
    """Finds state machines by resource, address, pending operation and due time. Call `update` after each event of one.

    Invariants (`check`): every index agrees with the state machines. No two of them have the same address.
    """

    def __init__(self) -> None:
        self.by_resource: dict[str, FailoverIp] = {}
        self.by_ip: dict[str, FailoverIp] = {}
        self.by_run: dict[int, FailoverIp] = {}
        self.count_by_interface: Counter[str] = Counter()
        self.leases: dict[FailoverIp, Lease] = {}
        self.renewals = Renewals(self.leases.values())
        self.simply_held: set[FailoverIp] = set()
        self.expected_ips: set[str] = set()
        """The addresses that the kernel should have."""
        self.awaiting_kernel: dict[FailoverIp, None] = {}
        self.timers = TimerHeap()
        self._expiries = TimerHeap()
        self._phases: dict[FailoverIp, Phase] = {}
        self._places: dict[FailoverIp, AddressPlacement] = {}
        self._runs: dict[FailoverIp, int] = {}
        self._leases_end_us = NEVER_US
        """No lifetime in the kernel ends before this time. A renewal leaves it as it is, and `pop_expired` corrects it."""

    def update(self, machine: FailoverIp) -> None:
        """Bring the indexes up to date with `machine`, or forget the machine if it holds no state."""
        if machine.phase is not self._phases.get(machine):
            self._index_phase(machine)
        if machine.is_simply_held:
            self.simply_held.add(machine)
        else:
            self.simply_held.discard(machine)
        self._index_run(machine, machine.run)
        self.timers.set(machine, machine.timer_us)
        self._expiries.set(machine, machine.expiry_us)
        lease = machine.lease
        if lease is None:
            self.leases.pop(machine, None)
        else:
            self.renewals.watch(lease)
            if lease is not self.leases.get(machine):
                self.leases[machine] = lease
                self._leases_end_us = lease.valid_until_us(self._leases_end_us)

    def remove(self, resource: str) -> None:
        machine = self.by_resource.pop(resource, None)
        if machine is not None:
            self._index_place(machine, None)
            self._index_run(machine, None)
            self.timers.set(machine, None)
            self._expiries.set(machine, None)
            self.leases.pop(machine, None)
            self.awaiting_kernel.pop(machine, None)
            self.simply_held.discard(machine)
            del self._phases[machine]

    def next_us(self, member_until_us: int) -> int:
        """Return when the next timer is due or the next lease may end, or NEVER_US."""
        due_us = min(self.timers.next_us(), self._expiries.next_us())
        return min(due_us, self._leases_end_us, member_until_us) if self.leases else due_us

    def pop_expired(self, now_us: int, member_until_us: int) -> list[FailoverIp]:
        """Return the state machines whose lease or other time limit has passed."""
        expired = self._expiries.pop_due(now_us, len(self.by_resource))
        if now_us >= self._leases_end_us or now_us >= member_until_us:
            self._leases_end_us = NEVER_US
            for machine, lease in self.leases.items():
                if now_us >= lease.valid_until_us(member_until_us):
                    expired.append(machine)
                else:
                    self._leases_end_us = lease.valid_until_us(self._leases_end_us)
        return expired

    def check(self) -> None:
        machines = self.by_resource.values()
        assert self._phases == {machine: machine.phase for machine in machines}
        assert sorted(self.by_ip) == sorted(machine.ip for machine in machines if machine.ip)
        assert self.expected_ips == {machine.ip for machine in machines if isinstance(machine.phase, Serving)}
        assert self.awaiting_kernel.keys() == {machine for machine in machines if isinstance(machine.phase, AwaitingKernel)}
        assert self.count_by_interface.total() == len(self.by_ip)
        assert self.by_run == {machine.run: machine for machine in machines if machine.run is not None}
        assert self.leases == {machine: machine.lease for machine in machines if machine.lease is not None}
        assert all(self._leases_end_us <= lease.valid_until_us(NEVER_US) for lease in self.leases.values())
        assert all(self.renewals.due_us <= lease.due_us for lease in self.leases.values())
        assert self.simply_held == {machine for machine in machines if machine.is_simply_held}
        for machine in machines:
            assert self.timers.due_us(machine) == machine.timer_us, machine.resource
            assert self._expiries.due_us(machine) == machine.expiry_us, machine.resource

    def _index_phase(self, machine: FailoverIp) -> None:
        """Update the indexes that cannot change within one phase."""
        ip, phase = machine.ip, machine.phase
        self._index_place(machine, machine.placement if ip else None)
        if isinstance(phase, Serving):
            self.expected_ips.add(ip)
        else:
            self.expected_ips.discard(ip)
        if isinstance(phase, AwaitingKernel):
            self.awaiting_kernel[machine] = None
        else:
            self.awaiting_kernel.pop(machine, None)
        if machine.is_idle:
            self.by_resource.pop(machine.resource, None)
            self._phases.pop(machine, None)
        else:
            self.by_resource[machine.resource] = machine
            self._phases[machine] = phase

    def _index_place(self, machine: FailoverIp, place: AddressPlacement | None) -> None:
        old = self._places.get(machine)
        if place is old:
            return
        if old is not None:
            del self._places[machine]
            self.by_ip.pop(old.ip, None)
            self.expected_ips.discard(old.ip)
            self.count_by_interface[old.interface] -= 1
            if not self.count_by_interface[old.interface]:
                del self.count_by_interface[old.interface]
        if place is not None:
            self._places[machine] = place
            self.by_ip[place.ip] = machine
            self.count_by_interface[place.interface] += 1

    def _index_run(self, machine: FailoverIp, run: int | None) -> None:
        if machine in self._runs:
            self.by_run.pop(self._runs.pop(machine), None)
        if run is not None:
            self._runs[machine] = run
            self.by_run[run] = machine
