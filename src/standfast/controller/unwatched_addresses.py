"""Tells the address keeper about failover IPs that are up on this node in maintenance.

The keeper takes charge of an address at its start, or at its first recurring monitor. Neither runs in maintenance. A keeper
that was started in maintenance would therefore not notice a second holder. If only the node is in maintenance, the address
would also stay without a lease, although the other nodes take over when this one is lost.
"""

from __future__ import annotations

from collections.abc import Iterable

from standfast.agents.ip.ip_effects import RunIpOperation
from standfast.base.operations import Rc


class UnwatchedAddresses:
    """Tracks the failover IPs that are up on this node, and which of them the keeper has not taken charge of.

    Invariant: every unwatched resource is also recorded as up. There is at most one entry for each resource.
    """

    def __init__(self) -> None:
        self._up: dict[str, RunIpOperation] = {}
        """For each resource, the latest operation that found its address up."""
        self._unwatched: set[str] = set()

    @property
    def is_empty(self) -> bool:
        return not self._unwatched

    def on_result(self, operation: RunIpOperation, rc: int) -> None:
        """Record what the result of an operation says about its address."""
        if operation.action not in ("start", "stop", "monitor"):
            return
        resource = operation.resource
        self._unwatched.discard(resource)
        if operation.action == "stop" or rc not in (Rc.OK, Rc.DEGRADED):
            self._up.pop(resource, None)
            return
        self._up[resource] = operation
        if operation.probe:
            self._unwatched.add(resource)

    def on_keeper_replaced(self) -> None:
        self._unwatched = set(self._up)

    def take_watch_requests(self, unmanaged: Iterable[str]) -> list[RunIpOperation]:
        """Return a request for each of the `unmanaged` resources that is unwatched, and count it as watched from now on."""
        resources = sorted(self._unwatched.intersection(unmanaged))
        self._unwatched.difference_update(resources)
        return [RunIpOperation(0, resource, "watch", self._up[resource].parameters, 0) for resource in resources]
