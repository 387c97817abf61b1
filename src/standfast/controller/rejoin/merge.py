"""Tracks the merge of partitions, during which the scheduler searches for resources that run twice.

The search is in scheduler/duplicates_after_split_brain.py. It cannot stop an unmanaged resource, so it is repeated when such a
resource is managed again. Otherwise the ordinary plan would stop every copy of the resource, and would leave a second primary
demoted but not restarted.
"""

from __future__ import annotations

from standfast.controller.manager_messages import ManagerPresent
from standfast.engine.engine_contract import View
from standfast.scheduler.settings import Settings

UnmanagedResource = tuple[str, str]
"""A node and the id of a resource that is unmanaged there. The node is "" if the resource is unmanaged on all nodes."""


def merges_partitions(view: View) -> bool:
    """Return True if `view` has a member that was not in this node's previous view."""
    if view.transitional is None:
        return bool(view.joined)
    return view.transitional != view.members


class Merge:
    """Knows whether plans must stop duplicates first, and what each member has announced about its time apart.

    A merge begins when partitions meet, or when a stalled or late manager announces itself. It outlasts any change of the view,
    because the duplicates may not have been stopped yet, and it ends when the cluster is idle. Every node tracks it, because any
    node may become the coordinator. A node that has missed the end only searches once without need.

    Invariant: every remembered unmanaged resource was still unmanaged in the configuration that was examined last.
    """

    def __init__(self) -> None:
        self._is_under_way = False
        self._announcements: dict[str, ManagerPresent] = {}
        self._unmanaged: frozenset[UnmanagedResource] = frozenset()
        self._examined: Settings | None = None

    @property
    def is_under_way(self) -> bool:
        return self._is_under_way

    @property
    def ranks(self) -> dict[str, int]:
        """Return the rank that each node has announced (`Standing.rank`), by node name."""
        return {name: present.came_with for name, present in self._announcements.items()}

    @property
    def cut_off_nodes(self) -> tuple[str, ...]:
        """Return the names of the nodes that no client could reach before the merge."""
        return tuple(sorted(name for name, present in self._announcements.items() if present.was_cut_off))

    def on_view_installed(self, view: View) -> None:
        self._is_under_way |= merges_partitions(view)

    def on_cib_unsynced(self) -> None:
        """Forget the announcements. Each manager repeats its own when the members have agreed on a CIB again."""
        self._announcements.clear()

    def on_manager_present(self, present: ManagerPresent, *, is_late: bool) -> None:
        """Record a manager's announcement. `is_late` is True if a coordinator has already planned without that manager."""
        self._announcements[present.name] = present
        self._is_under_way |= is_late or present.came_with == 0

    def on_other_node_became_coordinator(self, settings: Settings) -> None:
        """Remember which resources are unmanaged, in case this node coordinates when they are managed again."""
        if self._is_under_way:
            self._examined = None
            self._unmanaged = _unmanaged_resources(settings)

    def on_plan_requested(self, settings: Settings) -> None:
        """Examine the settings of the next plan, and resume the merge if a resource that it skipped is managed again."""
        if not self._is_under_way and (not self._unmanaged or settings is self._examined):
            return
        self._examined = settings
        unmanaged = _unmanaged_resources(settings)
        self._is_under_way |= not self._unmanaged <= unmanaged
        if self._is_under_way:
            self._unmanaged = unmanaged

    def on_cluster_idle(self) -> None:
        self._is_under_way = False


def _unmanaged_resources(settings: Settings) -> frozenset[UnmanagedResource]:
    return frozenset((node, name) for node in ("", *settings.nodes_in_maintenance) for name in settings.unmanaged_resources(node))
