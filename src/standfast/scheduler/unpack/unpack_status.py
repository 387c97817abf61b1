"""Unpacks the CIB's status section: where each resource runs and in which role, and which tickets are granted."""

from __future__ import annotations

from lxml import etree

from standfast.base.cib_values import INFINITY, parse_int
from standfast.base.report import error, notice
from standfast.scheduler.actions.action_table import fence_node, find_actions, get_or_create_action
from standfast.scheduler.actions.current_locations import current_node, resource_nodes
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, op_key, primitives
from standfast.scheduler.cluster_options import IN_MAINTENANCE_FLAG, Role, is_true, ms_to_s
from standfast.scheduler.constraints.resource_references import resource_by_id
from standfast.scheduler.flags_and_policies import OPTIONAL, OnFail, Ticket
from standfast.scheduler.placement.score_changes import add_location_score
from standfast.scheduler.unpack.fail_count_and_failure_timeout import strip_instance_number
from standfast.scheduler.unpack.history_entries import ResourceHistory
from standfast.scheduler.unpack.node_online_standby_maintenance import _node_for_node_state_element, _unpack_node_state
from standfast.scheduler.unpack.operation_results_and_failures import (
    HistoryReplayState,
    mark_active_on_node,
    unpack_history_entry,
)
from standfast.scheduler.unpack.unpack_nodes import (
    add_node,
    can_unpack_remote_history,
    determine_remote_node_online,
    link_connection_to_remote_node,
    read_remote_state,
)
from standfast.scheduler.unpack.unpack_resources import create_clone_instance, target_role, unpack_resource
from standfast.scheduler.unpack.unrunnable_resources import block_active_unrunnable_resources


def unpack_ticket_states(cluster: Cluster) -> None:
    """Read from the status section whether each ticket is granted or on standby."""
    for state in cluster.root.iterfind("status/tickets/ticket_state"):
        ticket_id = state.get("id")
        if ticket_id:
            ticket = cluster.tickets.setdefault(ticket_id, Ticket(ticket_id))
            ticket.granted = is_true(state.get("granted"))
            ticket.standby = is_true(state.get("standby"))


def unpack_status(cluster: Cluster) -> None:
    """Unpack the state of every node, and then each node's operation histories.

    The histories of offline nodes are included if fencing is enabled.
    """
    section = cluster.root.find("status")
    states = [] if section is None else list(section.iterchildren("node_state"))
    cluster.known.drop_node_states_except(states)
    for state in states:
        _unpack_node_state(cluster, state)
        _parse_node_history_entries(cluster, state)

    # A cluster-wide error or warning forbids later scheduler runs to save time by skipping unchanged resources.
    # The reports made up to here are harmless, because every run repeats them, so reset the count of such reports.
    cluster.notes.general = 0
    plain = _simple_primitives_by_id(cluster)
    while _unpack_histories_of_ready_nodes(cluster, states, plain, everything=False):
        pass
    _unpack_histories_of_ready_nodes(cluster, states, plain, everything=cluster.fencing_enabled)
    block_active_unrunnable_resources(cluster)
    for container in reversed(cluster.stop_needed):
        node = current_node(container)
        if node is not None:
            get_or_create_action(cluster, container, "stop", node, optional=False)

    for node in cluster.nodes:
        if node.kind != "remote":
            continue
        if node.shutdown and node.remote is not None:
            node.remote.next_role = Role.STOPPED
        if not node.unpacked:
            determine_remote_node_online(node)
            # Pacemaker reads these modes only with the node's history, and so starts resources on such a node as it connects.
            node.standby = node.standby or is_true(node.attrs.get("standby"))
            # Both fields get the same value, because a difference makes the plan rewrite the node's node_in_maintenance flag.
            # That flag must keep saying whether the node was in maintenance when it was last connected (left_running.py).
            node.maintenance = node.remote_maintenance = is_true(node.attrs.get("maintenance"))


def _unpack_histories_of_ready_nodes(
    cluster: Cluster, states: list[etree._Element], fast_path_resources: dict[str | None, Resource], everything: bool
) -> bool:
    """Unpack the operation histories of the nodes that are ready, and return True if there were any.

    A Pacemaker Remote node is ready only after the histories of its connection, and of a guest's VM or container, have been
    unpacked. Several passes may therefore be needed.
    """
    progress = False
    for state in states:
        node = _node_for_node_state_element(cluster, state)
        if node is None or state.get("uname") is None or node.unpacked:
            continue
        if not everything:
            if node.kind == "remote":
                if not can_unpack_remote_history(cluster, node):
                    continue
            elif not (node.online or _does_offline_history_count(cluster, node, state)):
                continue
        if node.kind == "remote":
            determine_remote_node_online(node)
            read_remote_state(cluster, node, state)
        node.unpacked = True
        _unpack_node_history(cluster, node, fast_path_resources)
        progress = True

    return progress


def _does_offline_history_count(cluster: Cluster, node: Node, state: etree._Element) -> bool:
    """Return False if an offline node is assumed to run nothing, as is usual without fencing.

    Two cases differ from Pacemaker, and both need records that only Standfast writes. A node in maintenance stops nothing, so
    its resources must start nowhere else. And shutdown-lock does not keep the resources of a crashed node from starting.
    """
    if cluster.fencing_enabled or (node.maintenance and state.get(IN_MAINTENANCE_FLAG) == "1"):
        return True
    is_recorded_by_standfast = state.get("crm-debug-origin") == "standfast"
    if cluster.shutdown_lock and is_recorded_by_standfast:
        return not node.expected_up and bool(state.xpath("lrm/lrm_resources/lrm_resource[@shutdown-lock > 0]"))
    return cluster.shutdown_lock


def _unpack_node_history(cluster: Cluster, node: Node, fast_path_resources: dict[str | None, Resource]) -> None:
    """Apply the operation history of every resource on `node`."""
    before = cluster.numbers_before
    is_removed_launched = False
    for history in cluster.node_history.get(node.name, ()):
        cluster.next_action_id += before.get(history, 0) if before else 0
        rsc = fast_path_resources.get(history.id) if history.is_only_negative_probe else None
        if rsc is None or rsc.migration_target is not None or (rsc.actions and op_key(rsc.id, "stop") in rsc.actions_by_key):
            first = cluster.next_action_id
            found = _unpack_resource_history(cluster, node, history)
            is_removed_launched |= found is not None and found.removed_launched
            cluster.notes.record_action_ids(history.element, cluster.next_action_id - first)
        else:
            # Fast path: the history is a single probe that found the resource stopped, as is usual in a large cluster.
            rsc.role, rsc.next_role = max(rsc.role, Role.STOPPED), Role.UNKNOWN
            rsc.probed.add(node.id)

    cluster.next_action_id += before.get(node.name, 0)
    cluster.notes.current_subject = None
    if is_removed_launched:
        _link_orphans_to_their_containers(cluster, node)


def _link_orphans_to_their_containers(cluster: Cluster, node: Node) -> None:
    """Link resources that were removed from the configuration (orphans) to the VM or container that their history names.

    With this link, the scheduler still recognizes a removed guest node as a guest node. Call this only after all of the node's
    histories are unpacked.
    """
    for history in cluster.node_history[node.name]:
        name = history.element.get("container")
        rsc, launcher = resource_by_id(cluster, history.id or ""), resource_by_id(cluster, name or "")
        if rsc is not None and launcher is not None and rsc.removed_launched and rsc.launcher is None:
            rsc.launcher = launcher
            launcher.launched.append(rsc)


def _simple_primitives_by_id(cluster: Cluster) -> dict[str | None, Resource]:
    """Return, by id, the simple primitives that can just be marked as stopped if a probe found them not running.

    Not simple are clone instances, bundle parts, remote connections, and resources with a failure-timeout or target-role.
    """
    if cluster.shutdown_lock:
        return {}
    return {
        rsc_id: rsc
        for rsc_id, rsc in cluster.by_id.items()
        if rsc.variant == Variant.PRIMITIVE
        and (rsc.parent is None or (rsc.parent.parent is None and rsc.parent.variant == Variant.GROUP))
        and rsc.settled is None
        and not (rsc.connection or rsc.failure_timeout_ms or "target-role" in rsc.meta)
    }


def _parse_node_history_entries(cluster: Cluster, state: etree._Element) -> None:
    """Parse a node's operation history entries without applying them to the resources' state.

    The histories of all nodes must be parsed before any is applied, for two reasons. A live migration has entries on two
    nodes. And a remote node whose connection resource was removed from the configuration appears only in histories.
    """
    node = cluster.nodes_by_id.get((state.get("id") or "").lower()) or cluster.find_node(state.get("uname"))
    name = (state.get("uname") or "") if node is None else node.name
    found = cluster.node_history.setdefault(name, [])
    skipped = cluster.skipped
    for history in (row for row, _ in skipped.histories[state]) if skipped.resources else cluster.known.histories(state):
        found.append(history)
        cluster.history.setdefault((name, history.id or ""), []).extend(history.entries)
    if skipped.resources:
        cluster.numbers_before |= {row: used for row, used in skipped.histories[state] if used}
        cluster.numbers_before[name] = cluster.numbers_before.get(name, 0) + skipped.after[state]


def _unpack_resource_history(cluster: Cluster, node: Node, history: ResourceHistory) -> Resource | None:
    rsc_id, entries, element = history.id, history.entries, history.element
    cluster.notes.current_subject = None
    if rsc_id is None:
        cluster.add_report(error("scheduler.history", "Ignoring invalid lrm_resource entry: No id"))
        return None
    if not entries and not cluster.shutdown_lock:
        return None

    rsc = _resource_for_history_id(cluster, node, rsc_id)
    if rsc is None:
        # `cluster.notes` files what happens next under a resource, so that later runs can skip that resource if it is unchanged.
        # Orphaned resources are never skipped, so they all share one placeholder there.
        cluster.notes.current_subject = "removed"
        rsc = _create_orphan_resource(cluster, element) if entries else None
        if rsc is None:
            return None

    cluster.notes.current_subject = rsc.outermost_parent()
    if cluster.shutdown_lock:
        _unpack_shutdown_lock(cluster, element, rsc, node)
    saved = rsc.role
    rsc.role = Role.UNKNOWN
    walk = HistoryReplayState()
    for entry in history.ordered:
        unpack_history_entry(cluster, rsc, node, entry, walk)
    if history.has_recurring:
        _create_actions_for_running_monitors(cluster, rsc, node, history)
    _update_state_after_history(cluster, rsc, node, walk.on_fail)
    role = target_role(cluster, rsc)
    if role is not None and (rsc.next_role == Role.UNKNOWN or role < rsc.next_role):
        rsc.next_role = role
    rsc.role = max(rsc.role, saved)
    return rsc


def _resource_for_history_id(cluster: Cluster, node: Node, rsc_id: str) -> Resource | None:
    """Return the resource that a history's id refers to. For an anonymous clone, return the instance chosen for this node."""
    rsc = resource_by_id(cluster, rsc_id)
    if rsc is None:
        first = cluster.by_id.get(f"{strip_instance_number(rsc_id)}:0")
        if first is not None and not first.unique:
            rsc = first
    elif rsc.variant > Variant.PRIMITIVE:
        # This history was left by a deleted primitive whose id now belongs to a group or clone, so ignore it.
        return None

    if rsc is None:
        return None
    top = rsc.outermost_parent()
    bundle = rsc.bundle()
    if top.variant == Variant.CLONE and not top.unique and bundle is not None and bundle.replicas is not None:
        rsc = next((replica.child for replica in bundle.replicas.all if replica.node is node), None)
    elif top.variant == Variant.CLONE and not top.unique:
        rsc = _choose_anonymous_instance(cluster, node, top, strip_instance_number(rsc_id))

    if rsc is not None and rsc_id not in (rsc.id, rsc.history_id):
        rsc.history_id = rsc_id
        cluster.by_history[rsc_id] = rsc

    return rsc


def _primitive_in_instance(instance: Resource, primitive_id: str) -> Resource | None:
    """Return the primitive with the id `primitive_id` in a clone instance, which may be a group."""
    return next((leaf for leaf in primitives(instance) if primitive_id in (leaf.id, leaf.xml_id)), None)


def _choose_anonymous_instance(cluster: Cluster, node: Node, clone: Resource, name: str) -> Resource | None:
    """Choose the instance of an anonymous clone to which an operation history on `node` belongs.

    Prefer an instance that is already active on that node, then an unused instance. If there is neither, create a new one.
    """
    found: Resource | None = None
    free: Resource | None = None
    skip_free = False
    for child in clone.children:
        places = resource_nodes(child, current=True, pending=True)
        if places:
            if places[0] is node:
                found = _primitive_in_instance(child, name)
                if found is not None and found.active_nodes:
                    # The node has a second history for this anonymous clone, left from when the clone was unique.
                    # Each extra history gets a newly created instance.
                    skip_free, found = True, None
            if found is not None:
                break
        elif not skip_free and free is None and not child.blocked:
            free = _primitive_in_instance(child, name)
            if free is not None and free.pending_node not in (None, node):
                free = None

    if found is None and not skip_free:
        found = free
    universal = clone.clone_data().max == len(cluster.nodes) or node.launcher is not None
    if found is not None and not found.needs_fencing and (not node.online or node.unclean) and not universal:
        # The lost node will get an extra clone instance, so that the configured one is free to run on another node.
        found = None

    if found is None:
        instance = create_clone_instance(cluster, clone)
        found = None if instance is None else _primitive_in_instance(instance, name)

    return found


def _create_orphan_resource(cluster: Cluster, element: etree._Element) -> Resource | None:
    """Create a resource that exists only in the history. It will be stopped unless stop-removed-resources is false."""
    rsc = unpack_resource(cluster, etree.Element("primitive", dict(element.items())), None, removed=True)
    if rsc is None:
        return None
    if rsc.connection:
        node = cluster.find_node(rsc.id) or add_node(cluster, rsc.id, rsc.id, "remote")
        link_connection_to_remote_node(cluster, rsc)
        node.shutdown = True
    rsc.removed_launched = element.get("container") is not None
    rsc.removed = True
    cluster.resources.append(rsc)
    if cluster.stop_removed:
        add_location_score(cluster, rsc, None, -INFINITY, "__removed_do_not_run__")
    else:
        rsc.managed = False
    return rsc


def _unpack_shutdown_lock(cluster: Cluster, element: etree._Element, rsc: Resource, node: Node) -> None:
    """Apply a recorded shutdown lock to the resource, or schedule deletion of its history if shutdown-lock-limit has passed."""
    when = parse_int(element.get("shutdown-lock")) or 0
    if when == 0:
        return
    limit_ms = cluster.shutdown_lock_ms
    if limit_ms > 0 and cluster.is_time_reached(when + ms_to_s(limit_ms) + 1):
        get_or_create_action(cluster, rsc, "lrm_delete", node, optional=False)
    else:
        rsc.lock_node = node
        rsc.lock_time_s = when


def _create_actions_for_running_monitors(cluster: Cluster, rsc: Resource, node: Node, history: ResourceHistory) -> None:
    """Create an optional action for each recurring operation that already runs, so that the scheduler does not start it again."""
    start, stop = history.active_range
    for entry in history.ordered[stop + 1 if start < stop else max(start, 0) :] if node.online else ():
        if entry.interval_ms and entry.raw_status != "-1" and not history.is_failure_of_cancelled_operation(entry):
            get_or_create_action(cluster, rsc, entry.task, node, optional=True, interval_ms=entry.interval_ms)


def _update_state_after_history(cluster: Cluster, rsc: Resource, node: Node, on_fail: OnFail) -> None:
    """Update a resource's state on `node` after its history there has been replayed, and apply the on-fail policy."""
    active = rsc.role > Role.STOPPED
    if rsc.role != Role.UNKNOWN:
        probed: Resource | None = rsc
        while probed is not None:
            probed.probed.add(node.id)
            probed = None if probed.unique else probed.parent

    if active and not node.online and not node.maintenance and rsc.managed:
        _handle_resource_active_on_lost_node(cluster, rsc, node)
    effective = OnFail.IGNORE if node.unclean else on_fail
    _apply_on_fail(cluster, rsc, node, effective, active)
    if rsc.failed and rsc.connection:
        behind = cluster.find_node(rsc.id)
        if behind is not None and behind.unclean:
            # A remote node whose connection has failed must be fenced, even if the cluster will try to reconnect.
            # Mark the node as seen, because a planned reconnection cancels the fencing of an unseen remote node.
            behind.seen = True

    if active:
        if rsc.removed:
            what = "will be stopped when possible" if rsc.managed else "must be stopped by hand"
            cluster.add_report(notice("scheduler.removed", f"removed resource {rsc.id} is active on {node.name} and {what}"))
        mark_active_on_node(cluster, rsc, node, failed=on_fail != OnFail.IGNORE)
        if effective != OnFail.IGNORE:
            rsc.failed = True
            if effective not in (OnFail.DEMOTE, OnFail.BLOCK):
                rsc.stop_if_failed = True
    elif ":" in rsc.history_id:
        rsc.history_id = ""
    else:
        for stop in find_actions(rsc, "stop", node):
            stop.flags |= OPTIONAL

    if rsc.role == Role.STOPPED and rsc.active_nodes and rsc.migration_target is not None and rsc.migration_source is node:
        rsc.role = Role.STARTED


def _handle_resource_active_on_lost_node(cluster: Cluster, rsc: Resource, node: Node) -> None:
    """Handle a resource that is recorded as active on an offline node, by fencing that node or recovering the guest."""
    if node.launcher is not None:
        rsc.failed = rsc.stop_if_failed = True
    elif not cluster.fencing_enabled:
        return
    why = f"{rsc.id} is thought to be active there"
    if node.is_remote and node.remote is not None and not node.remote.failed:
        # With `seen` False, the remote node is fenced only if no other cluster node can reconnect to it.
        node.seen = False
        why = f"{rsc.id} is active there (fencing will be revoked if remote connection can be re-established elsewhere)"
    fence_node(cluster, node, why)


def _apply_on_fail(cluster: Cluster, rsc: Resource, node: Node, on_fail: OnFail, active: bool) -> None:
    match on_fail:
        case OnFail.DEMOTE:
            rsc.failed = True
            get_or_create_action(cluster, rsc, "demote", node, optional=False)
        case OnFail.FENCE:
            fence_node(cluster, node, f"{rsc.id} failed there")
        case OnFail.STANDBY:
            # The scheduler normally saves time by not planning unchanged resources again.
            # on-fail=standby affects all resources on the node, so this resource must be planned in every run.
            cluster.notes.mark_unskippable()
            node.standby = node.standby_onfail = True
        case OnFail.BLOCK:
            rsc.managed = False
            rsc.blocked = True
        case OnFail.BAN:
            add_location_score(cluster, rsc, node, -INFINITY, "__action_migration_auto__")
        case OnFail.STOP:
            rsc.next_role = Role.STOPPED
        case OnFail.RESTART:
            if active:
                rsc.failed = rsc.stop_if_failed = True
                get_or_create_action(cluster, rsc, "stop", node, optional=False)
        case OnFail.RESTART_CONTAINER:
            _schedule_container_restart(cluster, rsc, node, active)
        case OnFail.RESET_REMOTE:
            _recover_remote_connection(cluster, rsc, node, active)


def _schedule_container_restart(cluster: Cluster, rsc: Resource, node: Node, active: bool) -> None:
    rsc.failed = rsc.stop_if_failed = True
    if rsc.launcher is not None and rsc.bundle() is not None:
        # Only note that the bundle's container must stop, because the node that runs the container is not known yet.
        # That node may differ from the node that runs the bundle's remote connection.
        cluster.stop_needed.append(rsc.launcher)
    elif rsc.launcher is not None:
        get_or_create_action(cluster, rsc.launcher, "stop", node, optional=False)
    elif active:
        get_or_create_action(cluster, rsc, "stop", node, optional=False)


def _recover_remote_connection(cluster: Cluster, rsc: Resource, node: Node, active: bool) -> None:
    rsc.failed = rsc.stop_if_failed = True
    behind = cluster.find_node(rsc.id) if rsc.connection else None
    # A remote node in maintenance may restart its daemon. Pacemaker's controller records that loss as a clean stop instead.
    is_lost = behind is not None and behind.is_remote and not is_true(behind.attrs.get("maintenance"))
    if cluster.fencing_enabled and behind is not None and is_lost and not behind.remote_fenced:
        fence_node(cluster, behind, "remote connection is unrecoverable")
    if active:
        get_or_create_action(cluster, rsc, "stop", node, optional=False)
    if rsc.reconnect_ms:
        rsc.next_role = Role.STOPPED
