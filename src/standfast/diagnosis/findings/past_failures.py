"""Tells the failed operations that still ask something of the user from those that belong only in the history."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.base.cluster_status import ObservedClusterState, OperationStatus
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import Rc
from standfast.compat.status_text_resources import all_primitives

REPETITION_S = 600
"""A resource that has failed more than once counts as unsteady for this long after its last failure."""
_RCS_THAT_BAN_THE_NODE = range(2, 7)
"""From OCF_ERR_ARGS to OCF_ERR_CONFIGURED."""
_RCS_WITHOUT_RECOVERY = (Rc.DEGRADED, Rc.DEGRADED_PROMOTED)
_REASONS_WITHOUT_RECOVERY = frozenset({ReasonCode.SUSPENDED, ReasonCode.CHECK_FAILED, ReasonCode.NOTIFY_FAILED})
"""The resource counts as running during these faults, so that says nothing about their end."""


def is_past(failure: OperationStatus, situation: ObservedClusterState, now_s: float) -> bool:
    """Return True for a failed monitor from which the resource has recovered, and which keeps it off no node."""
    if failure.rc in _RCS_WITHOUT_RECOVERY:
        return False
    if failure.task != "monitor" or not _REASONS_WITHOUT_RECOVERY.isdisjoint(failure.parsed_exit_reason.codes):
        return False
    name = failure.resource.partition(":")[0]
    instances = [each for each in all_primitives(situation.resources) if each.id.partition(":")[0] == name]
    if not instances or any(each.failed or each.failure_ignored for each in instances):
        return False
    counts = [each for each in situation.fail_counts if each.resource.partition(":")[0] == name]
    count_by_node = {each.node: each.count for each in counts}  # A clone's instances share a count.
    if sum(count_by_node.values()) > 1 and any(now_s - each.last_failure_s < REPETITION_S for each in counts):
        return False
    if any(failure.node in each.nodes for each in instances):
        return True
    is_banned = (
        failure.rc in _RCS_THAT_BAN_THE_NODE
        or any(each.node == failure.node and each.count >= (each.threshold or INFINITY) for each in counts)
        or any(node.name == failure.node and node.standby_onfail for node in situation.nodes)
    )
    return not is_banned and all(each.nodes for each in instances)
