"""Reads and writes node attributes with the same code as `crm_attribute`, so that the tool and `crm node` always agree.

Does not own: how an attribute is matched, and which set a new one goes into (cli/attribute_sets.py).
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from standfast.base.cib_values import INFINITY
from standfast.base.durations import parse_ms
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient
from standfast.compat.xml_text import AttributeSetLocation
from standfast.shell.running_cluster import RunningCluster

_ANY_OPERATION_PATTERN = r"(#[\w-]+_\d+)?"


class _BatchingManagerAdapter(ManagerClient):
    """A client of the manager that collects CIB changes and sends them together, instead of sending each at once.

    The shell passes this client to the node attribute code that it shares with `crm_attribute`. Batching matters for standby:
    if nodes entered standby one by one, resources could move to a node that is about to follow.
    """

    def __init__(self, cluster: RunningCluster) -> None:
        super().__init__("crm")
        self._cluster = cluster
        self._operations: list[dict[str, Any]] = []

    def _send_raw_request(self, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
        reply = self._cluster.call(verb, **arguments)
        # Remove the warnings from the reply, because the shell has already printed them.
        return {name: value for name, value in reply.items() if name != "reports"}

    def apply(self, *operations: dict[str, Any], force: bool = False) -> None:  # noqa: ARG002  # The base class defines `force`.
        self._operations += operations

    def send(self) -> None:
        """Send the collected operations to the CIB as one atomic change."""
        operations, self._operations = self._operations, []
        if operations:
            self._cluster.apply(operations)


class NodeAttributes:
    """The node attributes of one CIB section: `nodes` (permanent), or `status` (cleared when the node leaves the cluster)."""

    def __init__(self, cluster: RunningCluster, section: str, *, is_utilization: bool = False) -> None:
        self._manager = _BatchingManagerAdapter(cluster)
        self._section = section
        self._is_utilization = is_utilization

    def get(self, node: str, name: str) -> str | None:
        """Return the first matching value of a node's attribute, or None if it is not set."""
        found = sets.find(self._manager, self._attribute_location(node), sets.AttributeFilter(name))
        return found[0].value if found else None

    def put(self, nodes: Iterable[str], name: str, value: str) -> None:
        """Set an attribute on each of the nodes in one change.

        Raise Refused with exit code 105 if a node has no status entry yet, and with 109 if several attributes match.
        """
        for node in nodes:
            place = self._attribute_location(node)
            if self._section == "status" and not self._manager.find_elements(place.path.partition("/transient_attributes")[0]):
                what = f"node {node} has no status yet"
                raise Refused(error("shell.no-state", what, "it was never seen", "start it first"), exit_code=105)
            sets.update(self._manager, place, name, value, sets.find(self._manager, place, sets.AttributeFilter(name)))
        self._manager.send()

    def remove(self, nodes: Iterable[str], name: str) -> list[str]:
        """Delete an attribute from each of the nodes, and return the messages that crm_attribute would print."""
        lines = []
        for node in nodes:
            place = self._attribute_location(node)
            found = sets.find(self._manager, place, sets.AttributeFilter(name))
            sets.remove(self._manager, place, found)
            lines += [sets.deletion_message(place, each) for each in found]
        self._manager.send()
        return lines

    def _attribute_location(self, node: str) -> AttributeSetLocation:
        return sets.attribute_location(self._manager, self._section, node, self._is_utilization)


class FailCounts(NodeAttributes):
    """Reads and sets the fail counts of resources on nodes, across all operations and clone instances of a resource."""

    def __init__(self, cluster: RunningCluster) -> None:
        super().__init__(cluster, "status")

    def total(self, node: str, resource: str) -> int:
        """Return the sum of the resource's fail counts on the node, capped at INFINITY."""
        values = [each.value for each in self._fail_count_attributes(node, resource)]
        return min(
            INFINITY, sum(INFINITY if value == "INFINITY" else int(value) for value in values if _is_valid_fail_count(value))
        )

    def change(self, node: str, resource: str, value: str, operation: str = "", interval: str = "") -> None:
        """Set the resource's fail count on the node. With an operation and its interval, create the count if there is none.

        Raise Refused for an invalid value, and unless the arguments select exactly one count. A value of 0 may select any number.
        """
        if not _is_valid_fail_count(value):
            raise Refused(error("shell.usage", f"{value!r} is not a number"))
        interval_ms = parse_ms(interval) if interval else None
        if (interval and interval_ms is None) or not re.fullmatch(r"[\w-]*", operation):
            raise Refused(error("shell.usage", f"{f'{operation} {interval}'.strip()!r} is no operation", "", "monitor 10s"))
        value = value if value == "INFINITY" else str(int(value))
        suffix = rf"#{operation}_{'[0-9]+' if interval_ms is None else interval_ms}" if operation else _ANY_OPERATION_PATTERN
        found = self._fail_count_attributes(node, resource, suffix)
        others = [] if found else self._fail_count_attributes(node, resource)
        if others and value == "0":  # A new count of 0 would look like a reset, and leave the real one in place.
            what, why = f"{resource} has no such fail count there", f"it has {_operations_of(others)}"
            remedy = f"to reset them: crm resource failcount {quoted(resource)} set {quoted(node)} 0"
            raise Refused(error("shell.fail-count", what, why, remedy))
        if not found and interval_ms is not None:
            self.put([node], f"fail-count-{resource}#{operation}_{interval_ms}", value)
            return
        if not found and value == "0":  # Scripts reset counts without asking whether there are any.
            return
        if not found or (len(found) > 1 and value != "0"):
            why = "it has none" if not found else f"it has {_operations_of(found)}"
            remedy = f"name the operation: crm resource failcount {quoted(resource)} set {quoted(node)} {quoted(value)} start 0"
            raise Refused(error("shell.fail-count", f"{resource} does not have one fail count there", why, remedy))
        sets.update_matched_attributes(self._manager, self._attribute_location(node), found, value)
        self._manager.send()

    def _fail_count_attributes(self, node: str, resource: str, suffix: str = _ANY_OPERATION_PATTERN) -> list[sets.FoundAttribute]:
        pattern = rf"^fail-count-{re.escape(resource)}(:\d+)?{suffix}$"
        return sets.find(self._manager, self._attribute_location(node), sets.AttributeFilter(pattern=pattern))


def _operations_of(counts: list[sets.FoundAttribute]) -> str:
    return ", ".join(each.name.partition("#")[2] for each in counts)


def _is_valid_fail_count(value: str) -> bool:
    return value == "INFINITY" or (value.isascii() and value.isdigit() and len(value) < 20)
