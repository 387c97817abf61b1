"""Every node's copy of the list of operations in progress, so that any coordinator knows them.

An operation is pending from its command until its result, and both pass through the total order. After a view change, each
manager lists its own in its announcement (ManagerPresent). Only those of departed managers are forgotten.

The CIB's pending history entries are no substitute: notifications have none, and `crm resource refresh` erases them.

A recurring operation is never pending. Nothing is ordered after it, its first run may be hours away, and the executor cancels it
before any operation that changes the resource.
"""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.controller.manager_messages import (
    ExecuteOperation,
    ManagerPresent,
    NodeCommand,
    PendingOperation,
    RelayRemoteNodeCommand,
)
from standfast.controller.present_managers import PresentManagers


class PendingOperations:
    """The operations in progress, by the cluster node that runs or relays them and by transition key.

    Invariant: each operation of this node ends with an OperationEnded message, or is missing from its next announcement.
    The executors' queue limits bound the number of operations.
    """

    def __init__(self, managers: PresentManagers) -> None:
        self._managers = managers
        self._by_node: dict[NodeId, dict[str, PendingOperation]] = {}
        self._own: dict[str, PendingOperation] = {}
        """This node's unfinished operations. They leave this table before their results reach the total order."""

    @property
    def on_present_nodes(self) -> tuple[PendingOperation, ...]:
        return tuple(each for node in self._managers.present_node_ids for each in self._by_node.get(node, {}).values())

    @property
    def own(self) -> tuple[PendingOperation, ...]:
        return tuple(self._own.values())

    def on_command(self, command: NodeCommand | None, *, is_delivered: bool) -> None:
        """Record the operation that `command` begins, if any. The sender need not wait until the command is delivered."""
        remote = ""
        if isinstance(command, RelayRemoteNodeCommand):
            remote, command = command.node, command.order
        if not isinstance(command, ExecuteOperation) or command.request.interval_ms:
            return
        request = command.request
        node = remote or self._managers.name(command.target)
        timeout_ms = request.timeout_ms + request.start_delay_ms
        operation = PendingOperation(request.transition_key, request.resource, request.action, node, timeout_ms)
        self._by_node.setdefault(command.target, {})[operation.key] = operation
        if is_delivered and command.target == self._managers.local:
            self._own[operation.key] = operation

    def on_own_operation_over(self, key: str) -> None:
        """Record that an operation has ended on this node, or will never run."""
        self._own.pop(key, None)

    def forget(self, key: str) -> None:
        """Forget an operation whose result was delivered, or is overdue."""
        for operations in self._by_node.values():
            operations.pop(key, None)

    def on_manager_present(self, sender: NodeId, present: ManagerPresent) -> None:
        """Replace the operations of `sender` with those that it has announced."""
        self._by_node[sender] = {operation.key: operation for operation in present.operations}
