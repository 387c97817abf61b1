"""Keeps this node's own operation history and attributes, so that it can restore them if another partition's CIB wins."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.node_attributes import FAILBACK_AFTER_ATTRIBUTE, resource_of_failure_attribute
from standfast.base.operations import OperationRequest, Rc
from standfast.cib.change_format import Operation
from standfast.cib.element_lookup import children_with_id
from standfast.controller import cib_queries, status_records
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import CancelRecurring, Result
from standfast.scheduler.cluster_options import OUT_OF_CLUSTER_ATTRIBUTE

RESOURCES_WITH_HISTORY_MAX = 8192

PROMOTION_SCORE_PREFIX = "master-"
"""The name prefix of the node attributes in which agents store promotion scores."""


class LocalOperationHistory:
    """This node's own record of its resource operations, from which it writes its part of the CIB's status section.

    The record is kept in memory only, so resources are probed after a manager restart. executor/lrm_rsc_op.py
    defines the entries.

    An entry is created as soon as an operation is ordered, and is marked as pending until the result arrives. Otherwise a new
    coordinator would consider the resource stopped here, and start it elsewhere. The entry stays until the resource's history
    is deleted or, for a recurring operation, until the operation is cancelled.
    """

    def __init__(self) -> None:
        self._entries: dict[str, dict[str, lrm_rsc_op.LrmRscOp]] = {}
        self._agents: dict[str, tuple[str, str, str]] = {}
        self._under_way: set[str] = set()

    @property
    def pending_operation_count(self) -> int:
        """Return the number of unfinished operations on this node, including queued ones."""
        return len(self._under_way)

    @property
    def pending_transition_keys(self) -> frozenset[str]:
        """Return the transition keys of the unfinished operations on this node."""
        return frozenset(self._under_way)

    def adopt_migrated_history(self, root: Element, node: NodeId) -> None:
        """Take over the entries that `standfast migrate` loads before any probe runs (diagnosis/migration_history.py)."""
        for resource, agent, entries in () if self._agents else lrm_rsc_op.migrated_history(root, node):
            self._entries[resource], self._agents[resource] = entries, agent

    def record_pending(self, request: OperationRequest, node: str, now_s: int) -> None:
        """Store a pending history entry for an operation that is starting (`record-pending`)."""
        self._under_way.add(request.transition_key)
        self._store_entries(request, lrm_rsc_op.pending_history_entries(request, node, now_s))

    def record_result(self, result: Result, node: str) -> tuple[lrm_rsc_op.LrmRscOp, ...]:
        """Store and return the history entries for an operation result. Some results produce no entries."""
        self._under_way.discard(result.request.transition_key)
        made = lrm_rsc_op.history_entries_for_result(result, node, result.metadata)
        made = (*lrm_rsc_op.lasting_promotion(result, made, self._entries.get(result.request.resource, ())), *made)
        self._store_entries(result.request, made)
        for ended in (lrm_rsc_op.cancelled_entry_id(result), lrm_rsc_op.failure_entry_id_to_delete(result)):
            if ended is not None:
                self._entries.get(result.request.resource, {}).pop(ended, None)
        if lrm_rsc_op.cancelled_entry_id(result) is not None and result.request.transition_key:
            self._drop_degraded_entries(result.request)
        return made

    def drop_abandoned_entries(self, result: Result) -> tuple[str, ...]:
        """Delete the pending entries of the recurring operations that `result` has ended, and return their ids."""
        entries = self._entries.get(result.request.resource, {})
        abandoned = lrm_rsc_op.abandoned_entry_ids(result, entries.values())
        for entry_id in abandoned:
            del entries[entry_id]
        return abandoned

    def _drop_degraded_entries(self, cancelled: OperationRequest) -> None:
        entries = self._entries.get(cancelled.resource, {})
        for entry in tuple(entries.values()):
            if lrm_rsc_op.entry_records_degraded_result(entry, cancelled):
                del entries[entry.id]

    def withdraw(self, request: OperationRequest) -> tuple[CancelRecurring, ...]:
        """Abandon the pending operation `request`, and delete its resource's history to force a new probe.

        Return the requests that cancel the resource's recurring operations.
        """
        self._under_way.discard(request.transition_key)
        return self.forget_resource_history(request.resource)

    def _store_entries(self, request: OperationRequest, entries: tuple[lrm_rsc_op.LrmRscOp, ...]) -> None:
        if entries and (request.resource in self._entries or len(self._entries) < RESOURCES_WITH_HISTORY_MAX):
            kept = self._entries.setdefault(request.resource, {})
            # Move each entry to the end, as the CIB does, so that resending the history produces identical XML.
            for entry in entries:
                kept.pop(entry.id, None)
                kept[entry.id] = entry
            self._agents[request.resource] = request.agent.parts

    def forget_resource_history(self, resource: str) -> tuple[CancelRecurring, ...]:
        """Delete a resource's history, and return the requests that cancel its recurring operations."""
        entries = self._entries.pop(resource, {})
        self._agents.pop(resource, None)
        repeated = [(e.get("operation") or "", int(e.get("interval") or 0)) for e in entries.values()]
        return tuple(CancelRecurring(resource, action, interval_ms, "") for action, interval_ms in repeated if interval_ms)

    def forget_failures(self, resources: Collection[str]) -> tuple[CancelRecurring, ...]:
        """Delete the failures of `resources`. One whose last operation failed loses its whole history, and is probed again.

        Return the requests that cancel the recurring operations of the deleted histories.

        Healthy resources keep their history, because probing them would do harm. While a resource's state is unknown, the
        resources that depend on it are stopped. Also, the Redis agent records a promoted instance as the primary when probed,
        so no replica would follow the node that took over.
        """
        cancels: list[CancelRecurring] = []
        for name in [name for name in self._entries if name in resources]:
            if _has_last_operation_failed(name, tuple(self._entries[name].values())):
                cancels += self.forget_resource_history(name)
            else:
                self._entries[name].pop(f"{name}_last_failure_0", None)
        return tuple(cancels)

    def forget_suspended_addresses(self) -> tuple[CancelRecurring, ...]:
        """Delete the history of the failover IPs that are suspended on this node, so that the cluster probes them again.

        Return the requests that cancel their recurring operations.

        Call this when a node that was alone gets a peer. A suspended address is recorded as started, so the peer would not
        take it over.
        """
        latest = {name: tuple(entries.values())[-1] for name, entries in self._entries.items() if entries}
        addresses = (name for name in latest if self._agents[name] == FAILOVER_IP)
        suspended = [name for name in addresses if _is_monitor_of_suspended_address(latest[name])]
        return tuple(cancel for name in suspended for cancel in self.forget_resource_history(name))

    def promotion_score_attribute_names(self) -> frozenset[str]:
        """Return the names of the promotion score attributes of the resources that are promoted on this node."""
        found = (name for name, entries in self._entries.items() if is_promoted(entries.get(f"{name}_last_0")))
        return frozenset(f"{PROMOTION_SCORE_PREFIX}{name}" for name in found)

    def changes_to_restore_history(self, node: NodeId, node_name: str, resource: str) -> tuple[status_records.StatusChange, ...]:
        """Return the CIB changes that replace a resource's history with this node's own copy."""
        forgotten = status_records.delete_resource_history(node, resource)
        entries = self._entries.get(resource)
        if not entries:
            return (forgotten,)
        record = status_records.HistoryRecord(node, node_name, resource, self._agents[resource], tuple(entries.values()))
        return (forgotten, record)

    def history_xml(self) -> str:
        """Return this node's whole operation history as concatenated lrm_resource elements."""
        return "".join(
            status_records.lrm_resource(name, self._agents[name], (e.xml() for e in entries.values()))
            for name, entries in self._entries.items()
            if entries
        )


def _is_monitor_of_suspended_address(entry: lrm_rsc_op.LrmRscOp) -> bool:
    """Only a recurring monitor counts, because no later result would replace that of a start when the address comes back."""
    return entry.get("interval") != "0" and entry.get("rc-code") == str(int(Rc.DEGRADED))


def _has_last_operation_failed(resource: str, entries: tuple[lrm_rsc_op.LrmRscOp, ...]) -> bool:
    """Return True if the resource's most recent operation failed. Older failures stay in the history after a recovery."""
    failure = next((entry for entry in entries if entry.id == f"{resource}_last_failure_0"), None)
    return failure is not None and entries[-1].get("call-id") == failure.get("call-id")


def is_promoted(last_entry: lrm_rsc_op.LrmRscOp | Element | None) -> bool:
    """Return True if the history entry is a successful promote, or a monitor that found the resource promoted."""
    ends = {("promote", str(int(Rc.OK))), ("monitor", str(int(Rc.RUNNING_PROMOTED)))}
    return last_entry is not None and (last_entry.get("operation"), last_entry.get("rc-code")) in ends


FAILURE_ATTRIBUTE_PREFIXES = ("fail-count-", "last-failure-")
_ATTRIBUTES_REWRITTEN_ON_JOIN = (FAILBACK_AFTER_ATTRIBUTE, OUT_OF_CLUSTER_ATTRIBUTE, "shutdown")
"""The node attributes that this node sets afresh whenever it joins, if they still apply. Their old values are not restored."""


RESTORED_ATTRIBUTE_BYTES_MAX = 512 * 1024
"""Restored attributes travel with their node's announcement. If that exceeded one message, the node could never rejoin."""


def _without_oversized_attributes(values: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes without as many of the largest as RESTORED_ATTRIBUTE_BYTES_MAX requires."""
    kept = dict(values)
    sizes = sorted((len((name + value).encode()), name) for name, value in values.items())
    total_bytes = sum(size_bytes for size_bytes, _ in sizes)
    while total_bytes > RESTORED_ATTRIBUTE_BYTES_MAX:
        size_bytes, name = sizes.pop()
        total_bytes -= size_bytes
        del kept[name]
    return kept


class OwnAttributeBackup:
    """Saves this node's transient attributes, such as promotion scores, and restores them if the CIB loses them.

    When the cluster splits, each partition deletes the attributes of the nodes that it has lost. If another partition's CIB
    wins the merge, a healthy primary here would lose its score and be demoted. So this node writes its attributes again, as
    Pacemaker's attribute daemon does. It also does so if they were deleted because a slow disk delayed its join message.

    A value that another node has set in the meantime is kept, as when a primary lowers the score of a replica that lacks data.
    The score of a resource that is promoted here is restored anyway (`restore_promotion_scores`). An isolated former primary
    keeps lowering that score until it is demoted.

    Invariant: the saved attributes come from the last CIB that contained this node's own state. They also include those
    that this node is still writing back.
    """

    def __init__(self, node: NodeId, name: str, operations: LocalOperationHistory) -> None:
        self._node = node
        self._name = name
        self._operations = operations
        self._saved: Mapping[str, str] = {}
        self._being_restored: Mapping[str, str] = {}
        """Attributes that the coordinator has deleted and this node has sent again, until they are back in the CIB.

        They stay in the backup, because a view change can discard the message that restores them.
        """
        self._is_written = False
        self._is_saved_from_cib = False
        """True during a synchronization if the local CIB had this node's whole state when it began."""
        self._reported: dict[str, str] | None = None
        """A backup of this node's attributes while its join message (ManagerPresent) is in transit, and otherwise None.

        The backup is kept up to date until the message is delivered.
        """
        self._scores: Mapping[str, str] = {}
        """The promotion scores that agents on this node set most recently."""
        self._check_results: dict[str, str] = {}
        """The latest result of each health check on this node, by the name of the node attribute that publishes it.

        A stopped check has the value "" until its attribute is gone from the CIB. The deletion can thus be repeated if it was
        lost while the members resynchronized the CIB.
        """

    def on_health_check_result(self, name: str, verdict: str) -> None:
        self._check_results[name] = verdict
        if self._reported is not None:
            self._reported[name] = verdict

    def latest_verdict(self, name: str) -> str:
        return self._check_results.get(name, "")

    def on_local_cib_change_applied(self, root: Element) -> None:
        """Update the backups of this node's attributes from the CIB `root`. Call this after each CIB change by this node."""
        if self._reported is not None:
            self._reported |= cib_queries.transient_attributes(root, self._node)
        if "" in self._check_results.values():
            there = cib_queries.transient_attributes(root, self._node)
            self._check_results = {name: verdict for name, verdict in self._check_results.items() if verdict or name in there}

    def on_join_announcement_sent(self, root: Element) -> None:
        """Back up this node's attributes as it broadcasts its join message (ManagerPresent).

        The coordinator may delete them from the CIB before that message arrives.
        """
        self._reported = cib_queries.transient_attributes(root, self._node)

    def on_join_announcement_applied(self, root: Element, *, is_late: bool) -> tuple[Operation, ...]:
        """Record that this node's join message is now in the CIB. Return the operations that restore lost attributes.

        Attributes are lost only if `is_late` is True. In that case the coordinator marked this node as absent before the
        message arrived, and deleted its transient attributes.
        """
        there = cib_queries.transient_attributes(root, self._node)
        lost: dict[str, str] = {}
        if is_late and self._reported is not None:
            for key, value in self._reported.items():
                if not value or key in _ATTRIBUTES_REWRITTEN_ON_JOIN or resource_of_failure_attribute(key):
                    continue
                if key not in there:
                    lost[key] = value
        self._is_written = True
        self._reported = None
        self._being_restored = lost
        self._refresh_backup(root)
        return self._operations_to_set_attributes(lost)

    def _refresh_backup(self, root: Element) -> None:
        there = cib_queries.transient_attributes(root, self._node)
        self._being_restored = {key: value for key, value in self._being_restored.items() if key not in there}
        self._saved = {**there, **self._being_restored}

    def has_change_marked_this_node_offline(self, root: Element, change: bytes) -> bool:
        """Return True if the CIB no longer shows this node as online after `change`, as after `cibadmin --replace -o status`.

        If the node is still online, refresh the backup of its transient attributes from the CIB `root`, and keep any
        history that the change has brought from Pacemaker.
        """
        if not self._is_written:
            return False
        if self._node not in cib_queries.online_nodes(root):
            return True
        self._operations.adopt_migrated_history(root, self._node)
        if b"transient_attributes" in change:
            self._refresh_backup(root)
        return False

    def save(self, root: Element) -> None:
        """Back up this node's attributes before a CIB synchronization, which may replace the local CIB with another member's."""
        if self._is_written and self._node in cib_queries.online_nodes(root):
            self._refresh_backup(root)
            self._is_saved_from_cib = True
        elif self._reported is not None:
            self._saved = {**self._reported, **self._saved}
        self._is_written = False
        self._reported = None

    def on_cib_synced(self, root: Element, *, replaced: bool) -> None:
        """Take over the changes that were queued during the synchronization, unless another CIB has `replaced` the local one.

        Otherwise an attribute that an agent has deleted meanwhile, such as a promotion score, would count as lost.
        """
        if self._is_saved_from_cib and not replaced and self._node in cib_queries.online_nodes(root):
            self._refresh_backup(root)
        self._is_saved_from_cib = False

    def forget_fail_counts(self, resources: Collection[str]) -> None:
        """Remove the fail counts of `resources` from the backup, so that they are not restored."""
        forgotten = {prefix + resource for prefix in FAILURE_ATTRIBUTE_PREFIXES for resource in resources}
        self._saved = {key: value for key, value in self._saved.items() if key.partition("#")[0] not in forgotten}

    def operations_to_restore_attributes(self, root: Element, *, are_fail_counts_deleted: bool = False) -> tuple[Operation, ...]:
        """Return the operations that write this node's saved attributes back, after the members have chosen a common CIB.

        `are_fail_counts_deleted` is True if the same change first deletes the fail counts that `root` still has.
        """
        there = cib_queries.transient_attributes(root, self._node)
        promoted = self._operations.promotion_score_attribute_names()
        if are_fail_counts_deleted:
            there = {key: value for key, value in there.items() if not resource_of_failure_attribute(key)}
        lacking: dict[str, str] = {}
        for key, value in self._saved.items():
            if key in self._check_results or key in _ATTRIBUTES_REWRITTEN_ON_JOIN:
                continue
            if key not in there or (key in promoted and there[key] != value):
                lacking[key] = value
        lacking |= {name: verdict for name, verdict in self._check_results.items() if there.get(name, "") != verdict}
        return self._operations_to_set_attributes(lacking)

    def _operations_to_set_attributes(self, values: Mapping[str, str]) -> tuple[Operation, ...]:
        wanted = {key: value or None for key, value in _without_oversized_attributes(values).items()}
        return tuple(status_records.replace_transient_attributes(self._node, self._name, wanted))

    def restore_promotion_scores(self, root: Element, change: bytes, *, is_mine: bool) -> tuple[Operation, ...]:
        """Return the operations that restore a local primary's promotion score after another node has overwritten it.

        An old primary on another node keeps lowering that score until it is demoted. The score is therefore restored only
        while the resource is also promoted, or being demoted, elsewhere.

        If this node made the CIB `change` itself (`is_mine`), only remember the new scores.
        """
        if PROMOTION_SCORE_PREFIX.encode() not in change:
            return ()
        there = cib_queries.transient_attributes(root, self._node)
        if is_mine:
            self._scores = {key: value for key, value in there.items() if key.startswith(PROMOTION_SCORE_PREFIX)}
            return ()
        return tuple(
            status_records.set_transient_attribute(self._node, self._name, key, self._scores[key])
            for key in sorted(self._operations.promotion_score_attribute_names() & self._scores.keys())
            if there.get(key) != self._scores[key] and self._is_promoted_elsewhere(root, key.removeprefix(PROMOTION_SCORE_PREFIX))
        )

    def _is_promoted_elsewhere(self, root: Element, resource: str) -> bool:
        others = (state for state in root.iterfind("status/node_state[@crmd='online']") if state.get("id") != str(self._node))
        histories = children_with_id(others, "lrm/lrm_resources/lrm_resource", resource)
        last = children_with_id(histories, "lrm_rsc_op", f"{resource}_last_0")
        return any(is_promoted(entry) or (entry.get("operation"), entry.get("op-status")) == ("demote", "-1") for entry in last)


@dataclass(frozen=True, slots=True)
class _RemoteAttributeSnapshot:
    """A snapshot of one remote node's attributes. `promoted` names the score attributes of its promoted resources."""

    attributes: Mapping[str, str]
    promoted: frozenset[str]


EMPTY_REMOTE_ATTRIBUTE_SNAPSHOT = _RemoteAttributeSnapshot({}, frozenset())


class RemoteAttributeBackup:
    """Saves the transient attributes of Pacemaker Remote nodes, and restores them after a split cluster has merged.

    In a merge, one partition's CIB replaces the others. That CIB may hold a remote node's values from before the split,
    because they are not deleted when a cluster member is lost. So the member that is connected to the remote node repeats the
    changes that its own partition made during the split.

    If both partitions changed an attribute, the value in the winning CIB stays. Only the scores of promoted resources are
    always written again.

    Invariant: changes are measured against the last CIB that both partitions had in common.
    """

    def __init__(self) -> None:
        self._saved: Mapping[str, _RemoteAttributeSnapshot] = {}
        self._common: Mapping[str, _RemoteAttributeSnapshot] | None = None
        """The remote nodes' attributes from just before the cluster split. None while the cluster is not split."""
        self._has_merged = False

    def save(self, root: Element, *, is_parted: bool) -> None:
        """Back up the remote nodes' attributes before a CIB synchronization, which may replace the local CIB.

        `is_parted` is True if the cluster has just lost a member. The backup is then kept as the state before the split.
        """
        if self._has_merged:
            self._common = None
            self._has_merged = False
        states = root.iterfind("status/node_state[@remote_node='true']")
        self._saved = {state.get("id", ""): _snapshot_remote_node_attributes(root, state) for state in states}
        if is_parted and self._common is None:
            self._common = self._saved

    def on_cib_synced(self, *, has_met: bool) -> None:
        """Record that a CIB synchronization has finished.

        `has_met` is True if it merged partitions. The next `save` then drops the backup from before their split, which
        is no longer needed.
        """
        self._has_merged |= has_met

    def operations_to_restore_attributes(self, root: Element, node: str) -> Iterator[Operation]:
        """Yield the CIB operations that restore the transient attributes of the remote node `node` after a merge.

        The operations repeat the changes that this cluster node's partition made during the split.
        """
        kept = self._saved.get(node, EMPTY_REMOTE_ATTRIBUTE_SNAPSHOT)
        there = cib_queries.transient_attributes(root, node)
        common = (self._common or {}).get(node, EMPTY_REMOTE_ATTRIBUTE_SNAPSHOT).attributes
        for key, value in kept.attributes.items():
            is_ours = key not in there or key in kept.promoted or there[key] == common.get(key)
            if is_ours and value != there.get(key) and not resource_of_failure_attribute(key):
                yield from status_records.replace_transient_attributes(node, node, {key: value})
        for key, value in there.items():
            if key not in kept.attributes and value == common.get(key):
                yield status_records.delete_transient_attribute(node, key)


def _snapshot_remote_node_attributes(root: Element, state: Element) -> _RemoteAttributeSnapshot:
    promoted = set()
    for resource in state.iterfind("lrm/lrm_resources/lrm_resource"):
        name = resource.get("id", "")
        if name and any(map(is_promoted, children_with_id([resource], "lrm_rsc_op", f"{name}_last_0"))):
            promoted.add(f"{PROMOTION_SCORE_PREFIX}{name}")
    return _RemoteAttributeSnapshot(cib_queries.transient_attributes(root, state.get("id", "")), frozenset(promoted))
