"""How failures are counted: which results of operations count, and what the coordinator writes into the CIB for one.

A count is a transient node attribute, `fail-count-RSC#OP_MS`, and `last-failure-RSC#OP_MS` has its time. The scheduler decides
when it expires (scheduler/unpack/failure_expiry.py).
"""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.operations import OpStatus, Rc
from standfast.cib.change_format import Operation
from standfast.controller import cib_queries
from standfast.controller.manager_messages import OperationEnded
from standfast.controller.status_records import LAST_FAILURE, NodeKey, attribute
from standfast.executor import lrm_rsc_op
from standfast.scheduler.cluster_options import option_value

_COUNTED = frozenset({"start", "stop", "promote", "demote"})
"""Single operations whose failures count, with all repeated ones (Pacemaker's update_failcount): a notification, a reload or a
live migration that failed is no reason to keep a service off a node."""


def is_counted(note: OperationEnded) -> bool:
    """Whether an operation's end is a failure to be counted: one that was cancelled is not, nor is what is degraded, which counts
    as active (a suspended failover IP)."""
    if note.status == OpStatus.CANCELLED:
        return False
    if note.status == OpStatus.DONE and note.rc in (Rc.DEGRADED, Rc.DEGRADED_PROMOTED):
        return False
    failed = note.status != 0 or note.rc != lrm_rsc_op.expected_rc(note.transition_key)
    return failed and note.action != "cancel" and (note.interval_ms > 0 or note.action in _COUNTED)


def count_failure(
    root: Element, node: NodeKey, name: str, note: OperationEnded, now_s: int, *, is_ignored: bool = False
) -> tuple[Operation, ...]:
    """Count a failure on a node, as Pacemaker's controller does: a failed stop, and by default
    (start-failure-is-fatal) a failed start, is forever. One that is ignored leaves its time alone."""
    fatal = note.action == "stop"
    if note.action == "start":
        fatal = option_value(root, "start-failure-is-fatal") == "true"
    operation = f"{note.resource}#{note.action}_{note.interval_ms}"
    old = cib_queries.transient_attribute(root, node, f"fail-count-{operation}") or "0"
    count = "INFINITY" if fatal or not old.isdecimal() else str(int(old) + 1)
    when = attribute(node, name, f"{LAST_FAILURE}{operation}", str(now_s))
    return (when,) if is_ignored else (attribute(node, name, f"fail-count-{operation}", count), when)
