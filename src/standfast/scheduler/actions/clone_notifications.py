"""Creates clone notifications: with notify=true, instances are notified before and after others start, stop or change role.

Pacemaker: lib/pengine/pe_notif.c.
"""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.scheduler.actions.action_table import (
    find_actions_by_key,
    find_newest_action,
    get_or_create_action_by_key,
    new_action,
    order_actions,
)
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.cluster_model import (
    NOTIFY_VARIABLE_LIST_NAMES,
    CloneNotification,
    Cluster,
    Node,
    NotificationEntry,
    Op,
    Resource,
    primitives,
)
from standfast.scheduler.cluster_options import Role, node_name_sort_key
from standfast.scheduler.flags_and_policies import OPTIONAL, PSEUDO, RUNNABLE, Order


def add_notification_pseudo_actions(cluster: Cluster, clone: Resource, task: str, op: Op, completion_op: Op) -> None:
    if clone.notify and task not in clone.notifications:
        clone.notifications[task] = _create_notification_pseudo_actions(cluster, clone, task, op, completion_op)


def order_notifications(clone: Resource, first_task: str, then_task: str) -> None:
    """Order a clone's notifications for two tasks, such as stop and start.

    The post-notifications of `first_task` must be complete before the pre-notifications of `then_task` begin.
    """
    if first_task in clone.notifications and then_task in clone.notifications:
        done, pre = clone.notifications[first_task].post_done, clone.notifications[then_task].pre
        if done is not None and pre is not None:
            order_actions(done, pre, Order.ORDERED)


def _notification_key(rsc: Resource, kind: str, task: str) -> str:
    return f"{rsc.id}_{kind}_notify_{task}_0"


def _get_or_create_notify_pseudo_action(cluster: Cluster, rsc: Resource, op: Op, task: str, kind: str, notified_task: str) -> Op:
    key = _notification_key(rsc, kind, op.task)
    found = find_actions_by_key(rsc, key, None)
    made = found[0] if found else new_action(cluster, rsc, key, task, None, bool(op.flags & OPTIONAL))
    if not op.flags & OPTIONAL:
        made.flags &= ~OPTIONAL
    made.flags |= PSEUDO
    when = "pre" if kind.endswith("pre") else "post"
    made.meta.update(notify_key_type=kind, notify_key_operation=op.task, notify_type=when, notify_operation=notified_task)
    return made


def _create_notification_pseudo_actions(
    cluster: Cluster, rsc: Resource, task: str, op: Op | None, completion_op: Op | None
) -> CloneNotification:
    """Create the pseudo-actions that mark the beginning and end of a clone's notifications for `task`, such as "start".

    The pre-notifications are ordered before the action `op`, and the post-notifications after the action `completion_op`.
    """
    made = CloneNotification(task)
    if op is not None:
        made.pre = _get_or_create_notify_pseudo_action(cluster, rsc, op, "notify", "pre", task)
        made.pre_done = _get_or_create_notify_pseudo_action(cluster, rsc, op, "notified", "confirmed-pre", task)
        made.pre.flags |= RUNNABLE
        made.pre_done.flags |= RUNNABLE
        order_actions(made.pre, made.pre_done, Order.ORDERED)
        order_actions(made.pre_done, op, Order.ORDERED)

    if completion_op is not None:
        made.post = _get_or_create_notify_pseudo_action(cluster, rsc, completion_op, "notify", "post", task)
        made.post_done = _get_or_create_notify_pseudo_action(cluster, rsc, completion_op, "notified", "confirmed-post", task)
        for point in (made.post, made.post_done):
            point.priority = INFINITY
            point.flags = point.flags & ~RUNNABLE | completion_op.flags & RUNNABLE
        order_actions(completion_op, made.post, Order.FIRST_IMPLIES_THEN)
        order_actions(made.post, made.post_done, Order.FIRST_IMPLIES_THEN)

    if made.pre_done is not None and made.post is not None:
        order_actions(made.pre_done, made.post, Order.ORDERED)
    return made


def create_notifications(cluster: Cluster, clone: Resource) -> None:
    """Create the notify actions of a clone's instances. Call this after all other actions have been decided."""
    for task in ("start", "stop", "promote", "demote"):
        notification = clone.notifications.get(task)
        if notification is not None:
            for leaf in primitives(clone):
                _add_to_notification_lists(leaf, notification, activity=True)
            _set_notification_variables(cluster, clone, notification)
            for leaf in primitives(clone):
                _create_notify_actions(cluster, leaf, notification)


def _add_to_notification_lists(rsc: Resource, notification: CloneNotification, activity: bool) -> None:
    """Add a clone instance to the lists that agents receive in notify variables, such as `notify_active_resource`.

    The instance is listed under its current role. If `activity` is true, it is also listed under each action planned for it.
    """
    lists = notification.lists
    entry: NotificationEntry = (rsc, rsc.active_nodes[0] if rsc.active_nodes else None)
    if rsc.role == Role.STOPPED:
        lists["inactive"].append(entry)
    elif rsc.role != Role.UNKNOWN:
        lists["active"].append(entry)
        if rsc.role > Role.STARTED:
            lists[rsc.role.name.lower()].append(entry)

    for op in rsc.actions if activity else ():
        if op.flags & OPTIONAL or op.node is None or op.task not in ("start", "stop", "promote", "demote"):
            continue
        if op.flags & RUNNABLE or (op.task == "stop" and op.node.unclean):
            lists[op.task].append((rsc, op.node))


def _format_notification_list(entries: list[NotificationEntry], with_nodes: bool) -> tuple[str, str]:
    resources: list[str] = []
    nodes: list[str] = []
    ordered = sorted(entries, key=lambda e: (e[0].id, e[1] is None, "" if e[1] is None else e[1].id))
    for rsc, node in ordered:
        if (with_nodes and node is None) or (resources and resources[-1] == rsc.id):
            continue
        resources.append(rsc.id)
        if node is not None:
            nodes.append(node.name)
    return " ".join(resources) or " ", " ".join(nodes) or " "


def _set_notification_variables(cluster: Cluster, clone: Resource, notification: CloneNotification) -> None:
    keys, lists = notification.keys, notification.lists
    required = bool(lists[notification.task])
    for name in NOTIFY_VARIABLE_LIST_NAMES:
        resources, nodes = _format_notification_list(lists[name], with_nodes=name != "inactive")
        keys[f"notify_{name}_resource"] = resources
        if name != "inactive":
            keys[f"notify_{name}_uname"] = nodes
        old = {"unpromoted": "slave", "promoted": "master"}.get(name)
        if old is not None:
            keys[f"notify_{old}_resource"], keys[f"notify_{old}_uname"] = resources, nodes

    available = sorted(clone.allowed.values(), key=lambda entry: node_name_sort_key(entry.node.name))
    keys["notify_available_uname"] = " ".join(entry.node.name for entry in available) or " "
    keys["notify_all_uname"] = " ".join(node.name for node in cluster.nodes) or " "
    if clone.meta.get("container-attribute-target") == "host":
        hosts = (node if node.launcher is None else current_node(node.launcher) or node for node in cluster.nodes)
        keys["notify_all_hosts"] = " ".join(node.name for node in hosts) or " "

    if required:
        for point in (notification.pre, notification.pre_done, notification.post, notification.post_done):
            if point is not None:
                point.flags &= ~OPTIONAL


def _create_notify_actions(cluster: Cluster, rsc: Resource, notification: CloneNotification) -> None:
    """Create the notify actions of one primitive for one task."""
    for op in rsc.actions:
        if not op.flags & OPTIONAL and op.node is not None and op.task in ("start", "stop", "promote", "demote"):
            op.meta.update(notification.keys)

    task = notification.task
    if task != "stop" and not notification.lists[task]:
        return

    if task in ("stop", "demote") and rsc.role != Role.STOPPED:
        stop = find_newest_action(rsc, "stop", None)
        for node in rsc.active_nodes:
            if stop is not None and stop.flags & PSEUDO and (node.unclean or node.remote_reset):
                continue
            _create_notify_action(cluster, rsc, node, notification.pre, notification.pre_done, notification)
            if task == "demote" or stop is None or stop.flags & OPTIONAL:
                _create_post_notify_action(cluster, rsc, node, notification)

    if task in ("start", "promote") and rsc.next_role != Role.STOPPED and rsc.assigned is not None:
        start = find_newest_action(rsc, "start", None)
        connection = None if start is None or start.node is None else start.node.remote
        remote_start = None if connection is None else find_newest_action(connection, "start", None)
        if remote_start is not None and not remote_start.flags & RUNNABLE:
            return
        if task != "start" or start is None or start.flags & OPTIONAL:
            _create_notify_action(cluster, rsc, rsc.assigned, notification.pre, notification.pre_done, notification)
        _create_post_notify_action(cluster, rsc, rsc.assigned, notification)


def _create_notify_action(
    cluster: Cluster, rsc: Resource, node: Node, notify_op: Op | None, confirmation_op: Op | None, notification: CloneNotification
) -> Op | None:
    if notify_op is None or confirmation_op is None or not node.online or not notify_op.flags & RUNNABLE:
        return None
    key = _notification_key(rsc, notify_op.meta.get("notify_type", ""), notify_op.meta.get("notify_operation", ""))
    op = get_or_create_action_by_key(cluster, rsc, key, notify_op.task, node, optional=bool(notify_op.flags & OPTIONAL))
    for name, value in notify_op.meta.items():
        op.meta.setdefault(name, value)
    op.meta.update(notification.keys)
    order_actions(notify_op, op, Order.ORDERED)
    order_actions(op, confirmation_op, Order.ORDERED)
    return op


def _create_post_notify_action(cluster: Cluster, rsc: Resource, node: Node, notification: CloneNotification) -> None:
    op = _create_notify_action(cluster, rsc, node, notification.post, notification.post_done, notification)
    if op is not None:
        op.priority = INFINITY
    if notification.post_done is None:
        return
    for monitor in reversed(rsc.actions):
        if monitor.is_recurring and monitor.task != "cancel":
            order_actions(notification.post_done, monitor, Order.ORDERED)


def create_notifications_after_fencing(cluster: Cluster, stop: Op, rsc: Resource, fencing: Op) -> None:
    """Create the post-stop notifications for a clone instance that is stopped by fencing its node.

    The clone's other instances are notified once the fencing is complete.
    """
    if not rsc.notify or stop.node is None:
        return
    notification = _create_notification_pseudo_actions(cluster, rsc, "stop", None, fencing)
    _add_to_notification_lists(rsc, notification, activity=False)
    notification.keys["notify_stop_resource"] = rsc.id
    notification.keys["notify_stop_uname"] = stop.node.name
    for leaf in primitives(rsc.outermost_parent()):
        _create_notify_actions(cluster, leaf, notification)
