"""Reacts to configuration changes by comparing the operation history with the current resource definitions.

Changed parameters cause a reload or a restart. A replaced agent or a removed resource causes a cleanup.
"""

from __future__ import annotations

from standfast.base.report import notice
from standfast.scheduler.actions.action_table import add_ordering, get_or_create_action, order_tasks
from standfast.scheduler.actions.operation_settings import find_op_config
from standfast.scheduler.actions.parameter_digests import (
    compare_history_digest_with_config,
    did_only_private_params_change,
    needs_container_host_address,
    restart_digest,
)
from standfast.scheduler.actions.recurring_monitors import schedule_cancel
from standfast.scheduler.actions.unfencing import trigger_unfencing
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, walk_resources
from standfast.scheduler.flags_and_policies import RESCHEDULE, Order
from standfast.scheduler.unpack.fail_count_and_failure_timeout import fail_count, schedule_clear_failcount
from standfast.scheduler.unpack.history_entries import HistoryEntry, ResourceHistory


def handle_config_changes(cluster: Cluster) -> None:
    """Compare the operation history with the configuration, and schedule the reloads, restarts and cleanups that follow."""
    # Maps a resource id to the primitives with that id, each with its agent's (class, provider, type).
    by_name: dict[str | None, list[tuple[Resource, tuple[str | None, str | None, str | None]]]] = {}
    for rsc in walk_resources(cluster.resources_to_plan()):
        if rsc.variant == Variant.PRIMITIVE:
            agent = rsc.xml.get("class"), rsc.xml.get("provider"), rsc.xml.get("type")
            for name in {rsc.id, rsc.history_id} - {""}:
                by_name.setdefault(name, []).append((rsc, agent))
    for found in by_name.values():
        found.reverse()
    for node in cluster.nodes:
        if not (node.maintenance or node.is_available()):
            continue
        for history in cluster.node_history.get(node.name, ()):
            for rsc, agent in by_name.get(history.id, ()) if history.entries else ():
                if rsc.removed or history.agent != agent or node in rsc.active_nodes:
                    cluster.notes.current_subject = rsc.outermost_parent()
                    _handle_resource_config_changes(cluster, rsc, node, history, is_exchanged=history.agent != agent)
    cluster.notes.current_subject = None


def _handle_resource_config_changes(
    cluster: Cluster, rsc: Resource, node: Node, history: ResourceHistory, *, is_exchanged: bool
) -> None:
    if rsc.removed:
        top = rsc.outermost_parent()
        if top.variant != Variant.CLONE or top.unique:
            _schedule_history_deletion(cluster, rsc, node)
        return

    active = node in rsc.active_nodes
    if active and rsc.unrunnable:
        return
    if is_exchanged:
        trigger_unfencing(cluster, rsc, node, "Device definition changed")
        if active:
            cluster.add_report(notice("scheduler.agent-changed", f"{rsc.id} on {node.name} is restarted", "its agent changed"))
            get_or_create_action(cluster, rsc, "stop", node, optional=False)
            rsc.start_pending = True
        _schedule_history_deletion(cluster, rsc, node)

    start, stop = history.active_range
    if not active or start < stop:
        return
    is_in_maintenance = rsc.maintenance or node.maintenance
    for entry in history.ordered[max(start, 0) :]:
        if history.is_failure_of_cancelled_operation(entry):
            is_removed = find_op_config(rsc, entry.task, entry.interval_ms, include_disabled=False) is None
            if is_removed and not is_in_maintenance and fail_count(cluster, node, rsc).count != 0:
                schedule_clear_failcount(cluster, rsc, node, "action definition changed")
        elif entry.interval_ms > 0 and is_in_maintenance:
            schedule_cancel(cluster, rsc, entry.raw_call, entry.task, entry.interval_ms, node)
        elif entry.interval_ms > 0 or entry.task in ("monitor", "start", "promote", "migrate_from"):
            if needs_container_host_address(cluster, rsc):
                cluster.deferred_checks.append((rsc, node, entry, True))
            elif _handle_operation_config_change(cluster, rsc, node, entry) and fail_count(cluster, node, rsc).count != 0:
                schedule_clear_failcount(cluster, rsc, node, "action definition changed")


def run_deferred_digest_checks(cluster: Cluster) -> None:
    """Check whether the parameters of bundles' remote connection resources have changed since their recorded operations.

    These digest comparisons had to wait until the bundles' containers were assigned to nodes.
    """
    for rsc, node, entry, active in cluster.deferred_checks:
        if active:
            if _handle_operation_config_change(cluster, rsc, node, entry) and fail_count(cluster, node, rsc).count != 0:
                schedule_clear_failcount(cluster, rsc, node, "action definition changed")
        elif compare_history_digest_with_config(cluster, rsc, node, entry).result not in ("unknown", "match"):
            schedule_clear_failcount(cluster, rsc, node, "resource parameters have changed")


def _schedule_history_deletion(cluster: Cluster, rsc: Resource, node: Node) -> None:
    """Schedule the deletion of a resource's operation history on `node`, after the resource was removed or its agent replaced."""
    if not rsc.failed and not node.unclean and node.online:
        get_or_create_action(cluster, rsc, "delete", node, optional=False)
        order_tasks(cluster, rsc, "stop", rsc, "delete", Order.ORDERED)
        order_tasks(cluster, rsc, "delete", rsc, "start", Order.ORDERED)


def _handle_operation_config_change(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry) -> bool:
    """Schedule a cancel, reload or restart if an operation's configuration has changed since it ran, as recorded in `entry`.

    Return True if the configuration has changed.
    """
    interval = entry.interval_ms
    if interval > 0 and find_op_config(rsc, entry.task, interval, include_disabled=False) is None:
        if cluster.cancel_removed:
            schedule_cancel(cluster, rsc, entry.raw_call, entry.task, interval, node)
        return True

    task = entry.task
    if interval == 0 and task in ("monitor", "migrate_from", "promote"):
        task = "start"
    digest = compare_history_digest_with_config(cluster, rsc, node, entry)
    if digest.result == "match" or did_only_private_params_change(entry, digest):
        return False

    if digest.result == "restart":
        _force_restart(cluster, rsc, task, interval, node)
    elif interval > 0:
        trigger_unfencing(cluster, rsc, node, "Device parameters changed (reschedule)")
        get_or_create_action(cluster, rsc, task, node, optional=True, interval_ms=interval).flags |= RESCHEDULE
    elif restart_digest(cluster, entry) is not None:
        trigger_unfencing(cluster, rsc, node, "Device parameters changed (reload)")
        _schedule_reload(cluster, rsc, node)
    else:
        _force_restart(cluster, rsc, task, interval, node)

    return True


def _force_restart(cluster: Cluster, rsc: Resource, task: str, interval: int, node: Node) -> None:
    get_or_create_action(cluster, rsc, task, None, optional=False, interval_ms=interval).reason = "resource definition change"
    trigger_unfencing(cluster, rsc, node, "Device parameters changed")


def _schedule_reload(cluster: Cluster, rsc: Resource, node: Node) -> None:
    """Schedule a reload for changed reloadable parameters. The reload is dropped if the resource must restart anyway."""
    if not rsc.managed or rsc.failed:
        return
    if rsc.start_pending:
        get_or_create_action(cluster, rsc, "stop", node, optional=False)
        return
    rsc.reload = True
    reload = get_or_create_action(cluster, rsc, "reload-agent", node, optional=False)
    reload.reason = reload.reason or "resource definition change"
    add_ordering(cluster, reload, (rsc, "stop"), Order.ORDERED | Order.THEN_CANCELS_FIRST)
    add_ordering(cluster, reload, (rsc, "demote"), Order.ORDERED | Order.THEN_CANCELS_FIRST)


def clear_failcounts_of_removed_resources(cluster: Cluster) -> None:
    """Clear the fail counts of resources that are no longer configured."""
    for rsc in cluster.resources if cluster.stop_removed else ():
        for node in cluster.nodes if rsc.removed else ():
            if node.online and fail_count(cluster, node, rsc).count:
                op = schedule_clear_failcount(cluster, rsc, node, "it is removed")
                add_ordering(cluster, op, (rsc, "stop"), Order.ORDERED)
