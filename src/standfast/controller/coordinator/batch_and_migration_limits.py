"""Limits how many actions of a transition run at a time: batch-limit, migration-limit and each node's action limit."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import field

from standfast.base.dataclass import dataclass
from standfast.scheduler.plan_result import Action, ActionKind

OUTSTANDING_ACTIONS_PER_SLOT_MAX = 4
"""How many actions a node may have outstanding, as a multiple of the number that it can run in parallel.

The extra actions wait in the node's queue, so that the node never idles. A full queue is refilled in one batch once
it is half empty.
"""

DEFAULT_NODE_ACTION_LIMIT = 4
"""The action limit that is assumed for a node that has not reported one."""

MIGRATION_OPERATIONS = ("migrate_to", "migrate_from")


@dataclass(slots=True)
class TransitionLimits:
    """Limits how many actions of a transition are in progress.

    A `batch_limit` of 0 or a `migration_limit` below 1 means no limit.

    `at_a_time` says how many operations each node runs in parallel (executor/load_throttling.py). The coordinator (DC) sends a
    node OUTSTANDING_ACTIONS_PER_SLOT_MAX times that many, so that the node never idles. The rest are held back, and can
    still be replanned. Failover IPs are exempt from the node limit, because their built-in agent is very cheap.

    Invariant: each action is counted from the call of `acquire_capacity` until the call of `release`.
    """

    batch_limit: int = 0
    migration_limit: int = -1
    at_a_time: Mapping[str, int] = field(default_factory=dict)
    _under_way: int = 0
    _on_node: Counter[str] = field(default_factory=Counter)
    _migrating: Counter[str] = field(default_factory=Counter)
    _full: set[str] = field(default_factory=set)
    _has_freed_capacity: bool = False

    @property
    def is_batch_full(self) -> bool:
        """Return True if the cluster-wide batch-limit is reached."""
        return 0 < self.batch_limit <= self._under_way

    def may_start(self, action: Action) -> bool:
        """Return True if neither the node's action limit nor migration-limit blocks the action."""
        migrates = action.operation in MIGRATION_OPERATIONS and self.migration_limit > 0
        if migrates and any(self._migrating[node] >= self.migration_limit for node in _migration_nodes(action)):
            return False
        return not _counts_against_node_limit(action) or _node_whose_limit_applies(action) not in self._full

    def was_capacity_freed_since_last_call(self) -> bool:
        """Return True if actions that a limit has held back may now be able to start. Each call resets the answer to False."""
        more = self._has_freed_capacity
        self._has_freed_capacity = False
        return more

    def acquire_capacity(self, action: Action) -> None:
        self._adjust_in_flight_counts(action, 1)

    def release(self, action: Action) -> None:
        """Free the capacity of an action that has completed, failed or timed out."""
        self._has_freed_capacity |= self.is_batch_full or action.operation in MIGRATION_OPERATIONS
        self._adjust_in_flight_counts(action, -1)

    def _adjust_in_flight_counts(self, action: Action, delta: int) -> None:
        self._under_way += delta
        if action.operation in MIGRATION_OPERATIONS:
            for node in _migration_nodes(action):
                self._migrating[node] += delta
        if _counts_against_node_limit(action):
            node = _node_whose_limit_applies(action)
            self._on_node[node] += delta
            most = OUTSTANDING_ACTIONS_PER_SLOT_MAX * self.at_a_time.get(node, DEFAULT_NODE_ACTION_LIMIT)
            if self._on_node[node] >= most:
                self._full.add(node)
            elif node in self._full and self._on_node[node] <= most // 2:
                self._full.remove(node)
                self._has_freed_capacity = True


def _counts_against_node_limit(action: Action) -> bool:
    return action.kind is ActionKind.RSC_OP and not action.uses_builtin_ipaddr2


def _node_whose_limit_applies(action: Action) -> str:
    """Return the node whose limit on concurrent actions applies to `action`.

    For an action on a Pacemaker Remote node, that is the cluster node that holds the remote connection.
    """
    return action.router_node or action.node


def _migration_nodes(action: Action) -> set[str]:
    """Return the source and target nodes of a live migration."""
    meta = dict(action.attributes)
    return {meta.get("CRM_meta_migrate_source", action.node), meta.get("CRM_meta_migrate_target", action.node)}
