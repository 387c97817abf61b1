"""Builds the transition graph: selects the actions to execute and computes their inputs and attributes.

Actions are added resource by resource, newest first within each resource.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import parse_int_or_default
from standfast.base.durations import interval_ms
from standfast.base.report import warning
from standfast.scheduler.actions.action_table import get_or_create_pseudo_action
from standfast.scheduler.actions.clone_notifications import create_notifications
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.actions.parameter_digests import bundle_connection_host, crm_meta_variable_name
from standfast.scheduler.cluster_model import Cluster, Node, Op, OrderingEdge, Resource, Variant, op_key, self_and_ancestors
from standfast.scheduler.cluster_options import FEATURE_SET
from standfast.scheduler.flags_and_policies import (
    ALWAYS_IN_GRAPH,
    DEDUPLICATED,
    GRAPHED,
    MIGRATABLE,
    ON_DC,
    OPTIONAL,
    PSEUDO,
    RUNNABLE,
    Order,
)
from standfast.scheduler.plan_result import Action, ActionKind, Graph, dependent_action_ids, reachable_action_ids

MAINTENANCE_NODES_ACTION = "maintenance_nodes"
CYCLE_REPORT: Final = ("scheduler.circle", "orderings form a circle")
BLOCKED_REPORT: Final = ("scheduler.blocked", "what must come first can't run")
"""The report code and reason for an action that is omitted from the graph because a prerequisite cannot run.

Such an action is usually part of the next plan.
"""


def build_graph(cluster: Cluster) -> Graph:
    """Return the transition graph of all actions that must be executed."""
    actions: list[Action] = []
    for rsc in cluster.resources:
        _add_resource_actions(cluster, rsc, actions)
    if any(_remote_maintenance_updates(cluster)):
        get_or_create_pseudo_action(cluster, MAINTENANCE_NODES_ACTION).flags |= ALWAYS_IN_GRAPH
    for op in reversed(cluster.actions):
        _add_action(cluster, op, actions)
    actions = _drop_unreachable_actions(cluster, actions)
    limit = parse_int_or_default(cluster.option("migration-limit"), -1)
    return Graph(
        actions=tuple(actions),
        cluster_delay_ms=interval_ms(cluster.option("cluster-delay")),
        failed_start_offset="INFINITY" if cluster.start_failure_fatal else "1",
        batch_limit=parse_int_or_default(cluster.option("batch-limit"), 0),
        migration_limit=limit if limit > 0 else -1,
        recheck_by_s=cluster.recheck_by_s or None,
    )


def _drop_unreachable_actions(cluster: Cluster, actions: list[Action]) -> list[Action]:
    """Return `actions` without those that wait for an unrunnable action or are part of a cycle.

    Pacemaker keeps such actions in its graph, but ends the transition without running them. Standfast and Pacemaker therefore
    execute the same actions (docs/adr/0012).
    """
    possible = reachable_action_ids(actions)
    if len(possible) < len(actions) and cluster.unfencing:
        actions = _break_unfencing_cycles(actions)
        possible = reachable_action_ids(actions)
    if len(possible) == len(actions):
        return actions
    ids = {action.id for action in actions}
    in_circle = ids - reachable_action_ids(actions, known=ids)
    for action in actions:
        if action.id not in possible:
            what = f"{action.operation_key} on {action.node}" if action.node else action.operation_key
            code, why_not = CYCLE_REPORT if action.id in in_circle else BLOCKED_REPORT
            cluster.add_report(warning(code, f"{what} is left out", why_not))
    return [action for action in actions if action.id in possible]


def _remote_maintenance_updates(cluster: Cluster) -> tuple[tuple[str, str], ...]:
    """Return (node id, new value) for each Pacemaker Remote node whose recorded maintenance mode is out of date."""
    nodes = (node for node in cluster.nodes if node.kind == "remote" and node.maintenance != node.remote_maintenance)
    return tuple((node.id, "1" if node.maintenance else "0") for node in nodes)


def _add_resource_actions(cluster: Cluster, rsc: Resource, actions: list[Action]) -> None:
    if rsc.variant == Variant.CLONE:
        for op in list(reversed(rsc.actions)):
            # Update the flags of the clone's pseudo-action from its instances' actions. The result is not needed.
            rsc.variant_methods().action_flags(op, None)
        create_notifications(cluster, rsc)
        for child in rsc.children:
            _add_resource_actions(cluster, child, actions)
    if rsc.replicas is not None:
        # For a bundle, add only the actions of the resources inside it.
        # `build_graph` adds the bundle's own pseudo-actions at the end.
        inside = [] if rsc.replicas.clone is None else [rsc.replicas.clone]
        for part in (*inside, *(one for replica in rsc.replicas.all for one in replica.implicit_resources)):
            _add_resource_actions(cluster, part, actions)
        return
    for op in reversed(rsc.actions):
        _add_action(cluster, op, actions)
    for child in rsc.children:
        _add_resource_actions(cluster, child, actions)


def _merge_duplicate_inputs(op: Op) -> None:
    """Merge duplicate orderings in `op.before`, so that one ordering remains for each action that precedes `op`.

    The list ends up sorted by descending action id, because `_add_action` reads it in reverse.
    """
    merged: dict[int, OrderingEdge] = {}
    newest_first = op.before[::-1]
    for relation in sorted(newest_first, key=lambda r: r.op.id):
        kept = merged.get(relation.op.id)
        if kept is None:
            relation.graphed = False
            merged[relation.op.id] = relation
        else:
            kept.flags |= relation.flags
            kept.graphed = kept.graphed or relation.graphed
    op.before = list(reversed(merged.values()))


def _add_action(cluster: Cluster, op: Op, actions: list[Action]) -> None:
    if not op.flags & DEDUPLICATED:
        _merge_duplicate_inputs(op)
        op.flags |= DEDUPLICATED
    if op.flags & GRAPHED or not _belongs_in_graph(op):
        return
    op.flags |= GRAPHED
    inputs = []
    for relation in reversed(op.before):
        if must_wait_for_input(op, relation):
            relation.graphed = True
            inputs.append(relation.op.id)
    actions.append(_build_graph_action(cluster, op, tuple(inputs)))


def _action_kind(op: Op) -> ActionKind:
    if op.task == "stonith":
        return ActionKind.PSEUDO if op.flags & PSEUDO else ActionKind.CRM
    if op.task in ("do_shutdown", "clear_failcount", "lrm_delete"):
        return ActionKind.CRM
    return ActionKind.PSEUDO if op.flags & PSEUDO else ActionKind.RSC_OP


def _build_graph_action(cluster: Cluster, op: Op, inputs: tuple[int, ...]) -> Action:
    kind = _action_kind(op)
    rsc = op.rsc
    node = op.node if kind != ActionKind.PSEUDO or op.task == "stonith" else None
    if node is not None:
        op.meta["on_node"], op.meta["on_node_uuid"] = node.name, node.id
    gateway = None if node is None else _router_node(op)
    return Action(
        id=op.id,
        kind=kind,
        operation=op.task,
        operation_key=_operation_key(op),
        node="" if node is None else node.name,
        node_id="" if node is None else node.id,
        resource="" if rsc is None else _executor_resource_id(rsc),
        long_id="" if rsc is None else _instance_long_id(rsc),
        internal_key="" if rsc is None or not rsc.history_id else op.key,
        agent=("", "", "") if rsc is None or op.flags & PSEUDO else rsc.agent,
        interval_ms=parse_int_or_default(op.meta.get("interval"), 0),
        attributes=_action_attributes(cluster, op),
        inputs=inputs,
        priority=max(0 if rsc is None else rsc.priority, op.priority, 0),
        timeout_ms=parse_int_or_default(op.meta.get("timeout"), 0) + parse_int_or_default(op.meta.get("start-delay"), 0),
        router_node="" if gateway is None else gateway.name,
        downed=() if node is None else _node_ids_taken_offline(op, node),
        maintenance=_remote_maintenance_updates(cluster) if op.task == MAINTENANCE_NODES_ACTION else (),
        shutdown_lock_s=_shutdown_lock_time(op),
        waits_for_peer=rsc is not None and rsc.waits_for_peer,
    )


def _router_node(op: Op) -> Node | None:
    """Return the cluster node that relays an action to a Pacemaker Remote node, or None for an action on any other node."""
    node = op.node
    if node is None or node.kind != "remote" or node.remote is None or op.task == "stonith":
        return None
    connection = node.remote
    began, ended = current_node(connection), connection.assigned
    if began is None or ended is None or began is ended:
        return ended if began is None else began
    task = op.meta.get("notify_operation", op.task) if op.task == "notify" else op.task
    half_done = connection.launcher is None and connection.migration_target is not None
    if task in ("cancel", "stop", "demote", "migrate_to", "migrate_from") and not half_done:
        return began
    return ended


def _guest_host_meta_attributes(op: Op) -> dict[str, str]:
    """Return the meta-attributes that tell an agent on a guest node which physical host runs the guest.

    A stop or demote gets the guest's current host. A start, promote or monitor gets the host that the guest is assigned to.
    """
    launcher = None if op.node is None else op.node.launcher
    if launcher is None or op.rsc is None:
        return {}
    task = op.meta.get("notify_operation", "") if op.task in ("notify", "notified") else op.task
    host: Node | None = None
    if task in ("stop", "stopped", "demote", "demoted"):
        host = current_node(launcher)
    elif task in ("start", "running", "monitor", "promote", "promoted"):
        host = launcher.assigned
    if host is None:
        return {}
    found = {"CRM_meta_physical_host": host.name}
    target = op.rsc.meta.get("container-attribute-target")
    if target is not None:
        found["CRM_meta_container_attribute_target"] = target
    return found


def _shutdown_lock_time(op: Op) -> int:
    """Return the time at which `shutdown-lock` locked the action's resource to the action's node, or 0 if there is no lock.

    While that node is shutting down, return the time only for a stop action.
    """
    rsc, node = op.rsc, op.node
    if rsc is None or node is None or op.flags & PSEUDO or rsc.lock_node is not node or (node.shutdown and op.task != "stop"):
        return 0
    return rsc.lock_time_s


def _node_ids_taken_offline(op: Op, node: Node) -> tuple[str, ...]:
    """Return the ids of the nodes that are expected to go offline because of this action.

    Those are a node that shuts down, a fenced node with its guest nodes, or a remote node whose connection is stopped.
    """
    if op.task == "do_shutdown":
        return (node.id,)
    if op.task == "stonith" and op.meta.get("stonith_action", "on") != "on":
        return (node.id, *(rsc.id for rsc in node.running if rsc.connection and rsc.launcher is not None))
    if op.rsc is not None and op.rsc.connection and op.task == "stop":
        migrates = any(r.op.rsc is op.rsc and r.op.task == "migrate_from" for r in op.before)
        return () if migrates else (op.rsc.id,)
    return ()


def _executor_resource_id(rsc: Resource) -> str:
    """Return the resource id that the executor uses. All instances of an anonymous clone share one id."""
    if rsc.removed and rsc.history_id:
        return rsc.history_id
    return rsc.id if rsc.unique else rsc.xml_id


def _instance_long_id(rsc: Resource) -> str:
    if rsc.removed and rsc.history_id:
        return rsc.id
    if rsc.unique:
        return ""
    return rsc.history_id if rsc.history_id not in ("", rsc.xml_id) else rsc.id


def _operation_key(op: Op) -> str:
    if op.rsc is None or not op.rsc.history_id:
        return op.key
    if op.task == "notify":
        return f"{op.rsc.history_id}_{op.meta.get('notify_type')}_notify_{op.meta.get('notify_operation')}_0"
    return op_key(op.rsc.history_id, op.cancel_task or op.task, parse_int_or_default(op.meta.get("interval"), 0))


def _add_resource_meta(rsc: Resource, params: dict[str, str]) -> None:
    """Add to `params` the agent parameters that describe the resource's clone and container."""
    if "clone" in rsc.meta and rsc.variant == Variant.PRIMITIVE:
        params["CRM_meta_clone"] = rsc.meta["clone"]
    if "remote-node" in rsc.meta and not rsc.children:
        params["CRM_meta_remote_node"] = rsc.meta["remote-node"]
    if rsc.agent == FAILOVER_IP and not rsc.uses_builtin_ipaddr2:
        params["CRM_meta_native"] = "false"
    if rsc.meta.get("replication-key") == "lrm://":
        params["CRM_meta_replication_key"] = "true"
    if "external-ip" in rsc.meta:
        params["pcmk_external_ip"] = rsc.meta["external-ip"]
    for owner in self_and_ancestors(rsc):
        if owner.launcher is not None:
            params["CRM_meta_container"] = owner.launcher.id

    clone = rsc.outermost_parent()
    data = clone.clone
    if data is None:
        return
    params["CRM_meta_globally_unique"] = "true" if clone.unique else "false"
    params["CRM_meta_notify"] = "true" if clone.notify else "false"
    params["CRM_meta_clone_max"], params["CRM_meta_clone_node_max"] = str(data.max), str(data.node_max)
    if clone.promotable:
        for word in ("promoted", "master"):
            params[f"CRM_meta_{word}_max"] = str(data.promoted_max)
            params[f"CRM_meta_{word}_node_max"] = str(data.promoted_node_max)


def _action_attributes(cluster: Cluster, op: Op) -> tuple[tuple[str, str], ...]:
    """Return an action's attributes. Operation parameters override resource parameters, which override CRM_meta_* values."""
    found = {"crm_feature_set": FEATURE_SET}
    for name, value in op.extra.items():
        found.setdefault(name, value)
    rsc = op.rsc
    if rsc is not None and (op.node is not None or not rsc.children):
        for name, value in rsc_params(cluster, rsc, op.node).items():
            found.setdefault(name, value)
        address = bundle_connection_host(cluster, rsc)
        if address is not None:
            found["addr"] = address
    for name, value in op.meta.items():
        if "#" not in name and ":" not in name:
            found.setdefault(crm_meta_variable_name(name), value)
    if rsc is not None:
        _add_resource_meta(rsc, found)
        found.update(_guest_host_meta_attributes(op))
    return tuple(sorted(found.items()))


_NON_BLOCKING_ORDER_FLAGS = Order.THEN_IMPLIES_FIRST_GRAPHED | Order.FIRST_IMPLIES_THEN_GRAPHED | Order.ORDERED


def _belongs_in_graph(op: Op) -> bool:
    """Return True if the action belongs in the transition graph."""
    if not op.flags & RUNNABLE or (op.flags & OPTIONAL and not op.flags & ALWAYS_IN_GRAPH):
        return False
    if op.rsc is not None and not op.rsc.managed and op.task != "monitor" and not op.is_recurring:
        return False
    if op.flags & PSEUDO or op.task in ("stonith", "do_shutdown"):
        return True
    if op.node is None:
        return False
    if op.node.launcher is not None and not op.node.remote_reset:
        # Include an action on a guest node even if the guest is offline, because the guest is assumed to come online.
        return True
    return bool(op.flags & ON_DC) or (op.node.online and not op.node.unclean)


def must_wait_for_input(op: Op, edge: OrderingEdge) -> bool:
    """Return True if `op` must wait for the action at the other end of the ordering `edge`."""
    if edge.graphed:
        return True
    first, flags = edge.op, edge.flags
    if flags == Order.NONE:
        return False
    if not first.flags & RUNNABLE and (
        not flags & ~_NON_BLOCKING_ORDER_FLAGS or flags & (Order.MIN_RUNNABLE | Order.UNMIGRATABLE_THEN_BLOCKS)
    ):
        return False
    if flags & Order.IF_FIRST_UNMIGRATABLE and first.flags & MIGRATABLE:
        return False
    if flags == Order.ORDERED and first.flags & MIGRATABLE and first.key.endswith("_stop_0"):
        return False
    if flags == Order.IF_ON_SAME_NODE_OR_TARGET:
        target = op.rsc.assigned if op.rsc is not None and op.task == "migrate_to" else op.node
        if first.node is not target or (op.task != "migrate_to" and first.flags & OPTIONAL):
            edge.flags = Order.NONE
            return False
        return True
    if flags == Order.IF_REQUIRED_ON_SAME_NODE:
        if (first.node is not None and op.node is not None and first.node is not op.node) or first.flags & OPTIONAL:
            edge.flags = Order.NONE
            return False
        return True
    is_stuck = first.rsc is not None and first.rsc is not op.rsc and first.rsc.failed and not first.rsc.managed
    if is_stuck and first.key.endswith("_stop_0") and op.rsc is not None and op.rsc.variant == Variant.CLONE:
        return False

    return not (first.flags & OPTIONAL and not first.flags & (ALWAYS_IN_GRAPH | GRAPHED) and not _belongs_in_graph(first))


def _break_unfencing_cycles(actions: list[Action]) -> list[Action]:
    """Return `actions` without the dependency cycles that unfencing causes.

    Resources stop before their node is unfenced, and probes that need unfencing run after it. A group member's stop also waits
    for the probe of another member, which closes a cycle. Pacemaker's transition stalls at this point (docs/adr/0012).

    The stop does not depend on the probe's result. The cycle is therefore broken by letting the stop run without
    waiting for the probe.
    """
    inputs, followers = {action.id: action.inputs for action in actions}, dependent_action_ids(actions)
    probes = {action.id for action in actions if action.operation == "monitor" and action.interval_ms == 0}
    free: dict[int, set[int]] = {}
    for action in actions:
        if action.operation == "stonith" and ("CRM_meta_stonith_action", "on") in action.attributes:
            after = reachable_from([action.id], followers) & probes
            for needed in reachable_from([action.id], inputs):
                free.setdefault(needed, set()).update(after)
    return [
        replace(action, inputs=tuple(needed for needed in action.inputs if needed not in free[action.id]))
        if action.operation == "stop" and action.id in free
        else action
        for action in actions
    ]


def reachable_from(start_ids: Iterable[int], edges: Mapping[int, Sequence[int]]) -> set[int]:
    """Return the ids of the actions reachable from `start_ids` by following one or more edges in `edges`."""
    found: set[int] = set()
    left = list(start_ids)
    while left:
        new = set(edges.get(left.pop(), ())) - found
        found |= new
        left += new
    return found
