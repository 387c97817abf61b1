"""Decides when the scheduler must search for duplicate resources, and supplies the clock offsets that the search needs.

The search (scheduler/duplicates_after_split_brain.py) follows each merge of partitions. It cannot stop an unmanaged resource,
so it is repeated when such a resource is managed again. Otherwise the ordinary plan would stop every copy of the resource, and
would leave a second primary demoted but not restarted.
"""

from __future__ import annotations

from standfast.base.cib_values import is_true
from standfast.base.ids import NodeId
from standfast.cib.cib_document import Cib
from standfast.controller import cib_queries
from standfast.controller.node_effects import Now
from standfast.controller.present_managers import CLOCK_JUMP_THRESHOLD_S, PresentManagers

_NO_NODE = NodeId(0)

UnmanagedResource = tuple[NodeId, str]
"""A node and the id of a resource that is unmanaged there. The node is 0 if the resource is unmanaged on all nodes."""


class ResourcesUnmanagedAtMerge:
    """Detects the end of maintenance for the resources that were unmanaged during the latest merge.

    Every node remembers these resources, because another node may be the coordinator when the maintenance ends. Only the
    coordinator forgets them. A later coordinator may therefore repeat the search once without need.

    Invariant: every remembered resource was still unmanaged in the configuration that was examined last.
    """

    def __init__(self) -> None:
        self._unmanaged: frozenset[UnmanagedResource] = frozenset()
        self._examined_epochs: tuple[int, int] | None = None

    def remember_unmanaged_resources(self, cib: Cib) -> None:
        """Record a merge on a node that is not the coordinator."""
        self._examined_epochs = None
        self._unmanaged = _unmanaged_resources(cib)

    def update_before_plan(self, cib: Cib, *, is_merging: bool) -> bool:
        """Examine the CIB that is about to be planned. Return True if the plan must stop duplicates first."""
        epochs = cib.version.admin_epoch, cib.version.epoch
        if not is_merging and (not self._unmanaged or epochs == self._examined_epochs):
            return False
        self._examined_epochs = epochs
        unmanaged = _unmanaged_resources(cib)
        if not is_merging and self._unmanaged <= unmanaged:
            return False
        self._unmanaged = unmanaged
        return True


def large_clock_offsets_s(managers: PresentManagers, now: Now) -> dict[str, int]:
    """Return how many seconds each node's wall clock is ahead of the local one.

    Small offsets are left out, because they may be errors of the estimate.
    """
    offsets_s = {name: managers.clocks.wall_clock_offset_s(now, node) for node, name in managers.names.items()}
    return {name: offset_s for name, offset_s in offsets_s.items() if abs(offset_s) >= CLOCK_JUMP_THRESHOLD_S}


def _unmanaged_resources(cib: Cib) -> frozenset[UnmanagedResource]:
    nodes = [_NO_NODE]
    for pair in cib.root.iterfind("configuration/nodes/node/instance_attributes/nvpair[@name='maintenance']"):
        node_id = next(pair.iterancestors("node")).get("id", "")
        if node_id.isdecimal() and is_true(pair.get("value", "")):
            nodes.append(NodeId(int(node_id)))
    return frozenset((node, resource) for node in nodes for resource in cib_queries.unmanaged_resources(cib.root, node))
