"""Computes a resource's fail count, and decides when failures expire or are cleared.

The node attributes `fail-count-RSC#OP_MS` and `last-failure-...` are aggregated per resource and cleared together. That
happens after `failure-timeout`, after a remote connection's reconnect interval, or when the resource's parameters change.
"""

from __future__ import annotations

import re

from lxml import etree

from standfast.base.cib_values import parse_int, parse_score
from standfast.base.dataclass import dataclass
from standfast.base.durations import interval_ms
from standfast.base.report import notice, warning
from standfast.scheduler.actions.action_table import get_or_create_action, get_or_create_fencing_action, order_actions
from standfast.scheduler.actions.parameter_digests import compare_history_digest_with_config, needs_container_host_address
from standfast.scheduler.cluster_model import Cluster, Node, Op, Resource
from standfast.scheduler.cluster_options import ms_to_s
from standfast.scheduler.flags_and_policies import Order
from standfast.scheduler.placement.score_changes import add_scores
from standfast.scheduler.unpack import history_entries as e
from standfast.scheduler.unpack.history_entries import HistoryEntry


def _format_duration_ms(span_ms: int) -> str:
    """Format a duration as `1d2h3m4.005s`, omitting the units that are zero."""
    rest, milliseconds = divmod(span_ms, 1000)
    text = ""
    for unit, letter in ((86_400, "d"), (3600, "h"), (60, "m")):
        count, rest = divmod(rest, unit)
        text += f"{count}{letter}" if count else ""
    if rest or milliseconds:
        text += f"{rest}{f'.{milliseconds:03}' if milliseconds else ''}s"
    return text or "0s"


@dataclass(frozen=True, slots=True)
class FailureSummary:
    """A resource's fail count on one node, and the time of its last failure (0 if there is none)."""

    count: int
    last_s: int


NO_FAILURES = FailureSummary(0, 0)


def strip_instance_number(rsc_id: str) -> str:
    """Return a resource id without its clone instance suffix (":N")."""
    return re.sub(r":\d+$", "", rsc_id)


def fail_count(
    cluster: Cluster, node: Node, rsc: Resource, effective: bool = True, entry: HistoryEntry | None = None
) -> FailureSummary:
    """Return the fail count of `rsc` on `node`.

    With `effective`, failures that have expired by failure-timeout are excluded. `entry` is the operation being evaluated. It
    is needed because a failure with on-fail=block never expires.
    """
    if not node.has_failures:
        return NO_FAILURES
    count, last = 0, 0
    name = rsc.history_id or rsc.id
    name = name if rsc.unique else strip_instance_number(name)  # the instances of an anonymous clone share one count
    counts, lasts = f"fail-count-{name}", f"last-failure-{name}"
    for key, value in node.attrs.items():
        if key.startswith(counts) and _is_operation_suffix(key[len(counts) :], rsc.unique):
            points = parse_score(value)
            if points is None:
                cluster.add_report(
                    warning("scheduler.fail-count", f"{key} on {node.name} is ignored", f"'{value}' is not a fail count")
                )
                continue
            count = add_scores(count, points)
        elif key.startswith(lasts) and _is_operation_suffix(key[len(lasts) :], rsc.unique):
            last = max(last, parse_int(value) or 0)

    if count > 0 and rsc.failure_timeout_ms > 0 and _failed_with_on_fail_block(cluster, node, rsc, entry):
        what = f"Ignoring failure timeout ({_format_duration_ms(rsc.failure_timeout_ms)}) for {rsc.id}"
        cluster.add_report(warning("scheduler.failure-timeout", f"{what} because it conflicts with on-fail=block", where=rsc.id))
        rsc.failure_timeout_ms = 0

    timeout_ms = rsc.failure_timeout_ms
    if effective and count > 0 and last > 0 and timeout_ms > 0 and cluster.is_time_reached(last + ms_to_s(timeout_ms) + 1):
        count = 0
    return FailureSummary(count, last if count > 0 else 0)


def _is_operation_suffix(suffix: str, unique: bool) -> bool:
    return re.fullmatch(r"#.+_[0-9]+" if unique else r"(:[0-9]+)?#.+_[0-9]+", suffix) is not None


def _failed_with_on_fail_block(cluster: Cluster, node: Node, rsc: Resource, entry: HistoryEntry | None) -> bool:
    """Return True if the failed operation is configured with on-fail=block."""
    name = strip_instance_number(rsc.id)
    history = cluster.history.get((node.name, name), ())
    for op in rsc.ops_xml:
        if op.get("on-fail") == "block":
            entries = [other for other in history if other.task == op.get("name")] if entry is None else [entry]
            if any(_is_failure_of_operation(name, op, one) for one in entries):
                return True
    return False


def _is_failure_of_operation(resource_id: str, op: etree._Element, entry: HistoryEntry) -> bool:
    interval = interval_ms(op.get("interval"))
    if interval != entry.interval_ms or (op.get("name") or "").lower() != entry.task.lower():
        return False
    if entry.id == f"{resource_id}_last_failure_0":
        return True
    return entry.id == f"{resource_id}_{op.get('name')}_{interval}" and entry.rc != entry.target_rc


def schedule_clear_failcount(cluster: Cluster, rsc: Resource, node: Node, reason: str) -> Op:
    """Schedule and return the action that clears a resource's fail count on a node."""
    op = get_or_create_action(cluster, rsc, "clear_failcount", node, optional=False)
    op.meta["op_no_wait"] = "true"
    cluster.add_report(notice("scheduler.clear-failcount", f"the failures of {rsc.id} on {node.name} are cleared", reason))
    return op


def is_history_entry_expired(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry) -> bool:
    """Return True if a history entry has expired by failure-timeout. Also schedule the clearing of obsolete fail counts."""
    if entry.status == e.NOT_INSTALLED:
        return False
    expired = False
    reason = ""
    timeout_s = ms_to_s(rsc.failure_timeout_ms)
    unexpired = 0
    last_failure = entry.id.endswith("_last_failure_0")
    if timeout_s > 0 and entry.last_change_s >= 0:
        expired = cluster.is_time_reached(entry.last_change_s + timeout_s) and not _must_keep_failure_until_fenced(
            cluster, rsc, entry
        )
        fails = fail_count(cluster, node, rsc, effective=True, entry=entry)
        unexpired = fails.count
        if unexpired and cluster.now_s < fails.last_s + timeout_s + 1:
            cluster.request_recheck(fails.last_s + timeout_s + 1)

    if expired and fail_count(cluster, node, rsc, effective=False, entry=entry).count:
        if unexpired == 0:
            reason = "it expired"
        else:
            expired = False
    elif expired and last_failure and rsc.reconnect_ms:
        reason = "reconnect interval is set"

    if not expired and last_failure and entry.task in ("start", "monitor") and _have_params_changed(cluster, rsc, node, entry):
        reason = "resource parameters have changed"
    if reason:
        clear = schedule_clear_failcount(cluster, rsc, node, reason)
        behind = cluster.find_node(rsc.id) if rsc.reconnect_ms and cluster.fencing_enabled else None
        if behind is not None:
            # If the remote node must be fenced, clear the fail count only afterwards.
            order_actions(get_or_create_fencing_action(cluster, behind, optional=True), clear, Order.FIRST_IMPLIES_THEN)

    found_it = entry.is_probe and entry.rc in (e.RC_OK, e.RC_NOT_RUNNING, e.RC_PROMOTED, e.RC_DEGRADED, e.RC_DEGRADED_PROMOTED)
    return expired and not found_it


def _must_keep_failure_until_fenced(cluster: Cluster, rsc: Resource, entry: HistoryEntry) -> bool:
    """Return True if a remote connection's monitor failure must be kept until the remote node has been fenced.

    The executor reports only changed results. If the failure expired while the problem persists, it would not be reported again.
    """
    if not rsc.reconnect_ms or not cluster.fencing_enabled or entry.task != "monitor" or entry.interval_ms == 0:
        return False
    behind = cluster.find_node(rsc.id)
    return behind is not None and not behind.remote_fenced


def _have_params_changed(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry) -> bool:
    if needs_container_host_address(cluster, rsc):
        cluster.deferred_checks.append((rsc, node, entry, False))
        return False
    return compare_history_digest_with_config(cluster, rsc, node, entry).result not in ("unknown", "match")
