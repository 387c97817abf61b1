"""Tracks which failover IPs are up on this node, for the parts of the manager that act only on the holder.

It learns this from the manager's requests to the address keeper (the process that adds and removes the IPs), and from the
replies.
"""

from __future__ import annotations

from collections.abc import Callable

from standfast.agents.ip.ip_effects import KeeperRequest, RunIpOperation
from standfast.agents.ip.ipaddr2_parameters import Parameters, parse_known
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import CancelNativeOperation, NativeOperationDone, NativeResourceStateChanged, Rc
from standfast.base.report import Refused


@dataclass(frozen=True, slots=True)
class ServedAddress:
    """A failover IP that has been started on this node.

    `interface` is the resource's `nic` parameter, or "" if the interface is chosen from the routing table.
    """

    resource: str
    ip: str
    interface: str


AddressStateChanges = tuple[tuple[ServedAddress, bool], ...]
"""Pairs of a failover IP and its new state: True if it has come up, False if it has gone down."""


class ServedAddressTracker:
    """Detects when a failover IP comes up or goes down on this node. A temporarily removed address counts as down.

    Memory stays bounded: an operation is stored only until it is answered or cancelled, and an address only until it stops.
    """

    def __init__(self, is_tracked: Callable[[Parameters], bool]) -> None:
        self._is_tracked = is_tracked
        self._operations: dict[int, RunIpOperation] = {}
        self._started: dict[str, ServedAddress] = {}
        self._up: dict[str, ServedAddress] = {}

    def on_ip_operation_request(self, request: KeeperRequest) -> AddressStateChanges:
        match request:
            case RunIpOperation(action="start" | "monitor"):
                self._operations[request.run] = request
            case RunIpOperation(action="stop"):
                return self._update_address_state(request.resource, None, Rc.NOT_RUNNING)
            case CancelNativeOperation():
                self._operations.pop(request.run, None)
        return ()

    def is_monitor(self, run: int) -> bool:
        """Return True if `run` is the id of a monitor operation that has not been answered yet."""
        return run in self._operations and self._operations[run].action == "monitor"

    def on_ip_result_or_state_change(self, answer: NativeOperationDone | NativeResourceStateChanged) -> AddressStateChanges:
        if isinstance(answer, NativeOperationDone):
            operation = self._operations.pop(answer.run, None)
            if operation is None:
                return ()
            return self._update_address_state(operation.resource, _address_of(operation, self._is_tracked), answer.rc)
        # This report concerns a copy of the address that another program has added, not the state of the resource.
        if ReasonCode.COPY_FOUND in answer.reason_codes:
            return ()
        return self._update_address_state(answer.resource, self._started.get(answer.resource), answer.rc)

    def _update_address_state(self, resource: str, address: ServedAddress | None, rc: int) -> AddressStateChanges:
        self._started.pop(resource, None)
        before = self._up.pop(resource, None)
        if address is not None and rc in (Rc.OK, Rc.DEGRADED):
            self._started[resource] = address
        if address is not None and rc == Rc.OK:
            self._up[resource] = address
        after = self._up.get(resource)
        if after == before:
            return ()
        changes = () if after is None else ((after, True),)
        # Do not report the address as gone while another resource has it.
        # After a resource is renamed, the new resource can have the address before the old one stops.
        if before is None or any(other.ip == before.ip for other in self._up.values()):
            return changes
        return ((before, False), *changes)


def _address_of(operation: RunIpOperation, is_tracked: Callable[[Parameters], bool]) -> ServedAddress | None:
    try:
        parameters = parse_known(operation.parameters)
    except Refused:
        return None
    if not is_tracked(parameters):
        return None
    return ServedAddress(operation.resource, parameters.ip_text, parameters.nic or "")
