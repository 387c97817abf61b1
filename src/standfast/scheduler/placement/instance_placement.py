"""Assigns clone instances and bundle replicas to nodes, within the total and per-node limits.

A bundle's containers are assigned first, and then the other parts of each replica. With interleaving, an instance is paired
with the other clone's instance on the same node. Pacemaker: lib/pacemaker/pcmk_sched_instances.c and pcmk_sched_bundle.c.
"""

from __future__ import annotations

from collections.abc import Sequence

from standfast.base.cib_values import INFINITY
from standfast.base.report import notice
from standfast.scheduler.actions.current_locations import (
    assigned_node,
    current_node,
    current_node_and_active_counts,
    resource_nodes,
)
from standfast.scheduler.cluster_model import (
    AllowedNode,
    Cluster,
    Colocation,
    ColocationScoreTraversal,
    LocationScores,
    Node,
    Replica,
    Resource,
    Variant,
    has_flag_recursive,
    walk_resources,
)
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.constraints.colocation_constraints import new_colocation
from standfast.scheduler.placement.assign_resources import apply_colocation_to_dependent, record_scores_for_display
from standfast.scheduler.placement.choose_node import assign_resource, sort_allowed_nodes_and_record_ties, unassign_resource
from standfast.scheduler.placement.colocation_scores import (
    accumulate_colocated_scores,
    can_dependent_influence_primary,
    colocate_with_each_member,
    colocation_attribute_value,
    colocations_as_dependent,
    colocations_as_primary,
)
from standfast.scheduler.placement.migration_threshold import is_migration_threshold_reached
from standfast.scheduler.placement.score_changes import (
    add_location_score,
    ban,
    copy_allowed_nodes,
    discard_score_reasons,
    overwrite_score,
)
from standfast.scheduler.placement.stickiness_and_location_scores import apply_location
from standfast.scheduler.unpack.history_entries import glib_merge_sort


def instance_number(rsc: Resource) -> int:
    """Return the number after the last colon or dash in an instance's id, or 0 if there is none."""
    digits = rsc.id.rpartition(":")[2] if ":" in rsc.id else rsc.id.rpartition("-")[2]
    return int(digits) if digits.isascii() and digits.isdigit() else 0


def instances_in_assignment_order(cluster: Cluster, instances: list[Resource]) -> list[Resource]:
    """Return the instances in the order in which they should be assigned to nodes."""

    return glib_merge_sort(instances, lambda a, b: compare_instances_for_assignment(cluster, a, b))


def _parent_score_entry_for_node(instance: Resource, node: Node) -> AllowedNode | None:
    """Return the score and instance count that the instance's clone or bundle has for `node`, or None if it has none."""
    owner = instance.parent or instance
    return owner.allowed.get(node.id)


def _node_if_allowed(rsc: Resource, node: Node | None) -> tuple[Node | None, bool]:
    """Return (node, True) if the clone instance `rsc` may run on `node`, and (None, False) if it is banned from there."""
    if node is None:
        return None, True
    entry = rsc.allowed.get(node.id)
    return (None, False) if entry is None or entry.score < 0 else (node, True)


def _compare_true_first(a: object, b: object) -> int:
    """Compare two truth values so that true sorts first: -1 if only `a` is true, 1 if only `b` is, otherwise 0."""
    return int(bool(b)) - int(bool(a))


def compare_instances_for_assignment(cluster: Cluster, a: Resource, b: Resource) -> int:
    """Compare two instances for assignment order. Return a negative number if `a` goes first.

    The criteria, in order: active on fewer nodes, allowed on its node, higher priority, on an available node, on a node with
    fewer instances, not failed, higher colocation score, lower instance number.
    """
    node_a, count_a, _ = current_node_and_active_counts(a)
    node_b, count_b, _ = current_node_and_active_counts(b)
    if count_a and count_b and count_a != count_b:
        return -1 if count_a < count_b else 1

    node_a, can_a = _node_if_allowed(a, node_a)
    node_b, can_b = _node_if_allowed(b, node_b)
    if can_a != can_b:
        return _compare_true_first(can_a, can_b)
    if a.priority != b.priority:
        return -1 if a.priority > b.priority else 1
    if node_a is None or node_b is None:
        return _compare_true_first(node_a is not None, node_b is not None)
    if node_a.is_available() != node_b.is_available():
        return _compare_true_first(node_a.is_available(), node_b.is_available())

    entry_a, entry_b = _parent_score_entry_for_node(a, node_a), _parent_score_entry_for_node(b, node_b)
    if entry_a is None or entry_b is None:
        return _compare_true_first(entry_a is not None, entry_b is not None)
    if entry_a.count != entry_b.count:
        return -1 if entry_a.count < entry_b.count else 1

    failed_a, failed_b = has_flag_recursive(a, "failed"), has_flag_recursive(b, "failed")
    if failed_a != failed_b:
        return 1 if failed_a else -1

    score_a, score_b = _score_including_colocations(cluster, a, node_a), _score_including_colocations(cluster, b, node_b)
    return (score_b > score_a) - (score_b < score_a) or instance_number(a) - instance_number(b)


def _score_including_colocations(cluster: Cluster, rsc: Resource, node: Node) -> int:
    """Return the instance's score on its current node, including the preferences from its colocations."""
    current = current_node(rsc) or node
    table = {current.id: AllowedNode(current, current.score)}
    for colocation in colocations_as_dependent(rsc):
        table = accumulate_colocated_scores(cluster, ColocationScoreTraversal(rsc, table), colocation.primary, colocation)
    for colocation in colocations_as_primary(rsc):
        if can_dependent_influence_primary(colocation, rsc):
            table = accumulate_colocated_scores(
                cluster, ColocationScoreTraversal(rsc, table, nonnegative=True), colocation.dependent, colocation
            )
    return table[current.id].score


def assign_instances(cluster: Cluster, clone: Resource, instances: list[Resource], total: int, per_node: int) -> None:
    """Assign at most `total` clone instances to nodes, and at most `per_node` to each node.

    Healthy instances that can stay on their current node are assigned first.
    """
    available = 0
    for entry in clone.allowed.values():
        entry.count = 0
        available += entry.node.is_available()

    optimal = max(1, total // available) if available else 1
    assigned = 0
    for instance in instances:
        if assigned >= total:
            break
        current = _current_node_if_instance_may_stay(instance, optimal)
        if current is not None and _try_assign_to_current_node(cluster, instance, current, per_node, total - assigned):
            assigned += 1

    for instance in instances:
        if not instance.unassigned:
            continue
        if assigned >= total:
            add_location_score(cluster, instance, None, -INFINITY, "collective_limit_reached")
        elif _assign_instance(cluster, instance, None, per_node) is not None:
            assigned += 1


def _current_node_if_instance_may_stay(instance: Resource, optimal_per_node: int) -> Node | None:
    if not instance.active_nodes or not instance.unassigned or instance.failed:
        return None
    node = current_node(instance)
    if node is None or not node.is_available() or node.score < 0:
        return None
    entry = _parent_score_entry_for_node(instance, node)
    return None if entry is not None and entry.count >= optimal_per_node else node


def _may_instance_run_on_node(instance: Resource, node: Node, per_node: int) -> bool:
    if instance.removed or not node.is_available():
        return False
    entry = _parent_score_entry_for_node(instance, node)
    return entry is not None and entry.score >= 0 and entry.count < per_node


def _assign_instance(cluster: Cluster, instance: Resource, prefer: Node | None, per_node: int) -> Node | None:
    if instance.assigning:
        return None
    for node_id, entry in instance.allowed.items():
        if not _may_instance_run_on_node(instance, entry.node, per_node):
            ban(cluster, instance, entry, "no-place")
            for child in instance.children:
                if node_id in child.allowed:
                    ban(cluster, child, child.allowed[node_id], "no-place")
    chosen = instance.variant_methods().assign(cluster, instance, prefer, prefer is None)
    _increment_instance_count(instance, chosen)
    return chosen


def _increment_instance_count(instance: Resource, node: Node | None) -> None:
    entry = None if node is None else _parent_score_entry_for_node(instance, node)
    if entry is not None:
        entry.count += 1


def _try_assign_to_current_node(
    cluster: Cluster, instance: Resource, current: Node, per_node: int, unassigned_count: int
) -> bool:
    """Try to assign a clone instance to `current`, the node on which it runs, and return True on success.

    The assignment may choose another node, because that node scores higher. A place on that node is then reserved for some
    other instance, and the assignment is tried again.
    """
    entry = instance.allowed.get(current.id)
    if entry is None or entry.score < 0 or not current.is_available():
        return False

    parent = instance.parent
    assert parent is not None
    parts = list(walk_resources([instance]))
    saved = [copy_allowed_nodes(part.allowed) for part in parts]
    parent_table = parent.allowed
    parent.allowed = copy_allowed_nodes(parent_table)
    chosen: Node | None = None
    written = len(cluster.reasons)
    for _ in range(unassigned_count):
        chosen = _assign_instance(cluster, instance, current, per_node)
        if chosen is current:
            break
        for part, table in zip(parts, saved, strict=True):
            part.allowed = copy_allowed_nodes(table)
        discard_score_reasons(cluster, written, parts)
        if chosen is None:
            instance.unassigned = True
            break
        unassign_resource(instance)
        # The instance was assigned to a node on which it is not running, and that has just been undone.
        # The clone's instance count for that node stays raised, which reserves the place for another instance.
        chosen = None

    parent.allowed = parent_table
    if chosen is None:
        return False

    _increment_instance_count(instance, chosen)
    return True


def highest_role(rsc: Resource, current: bool) -> Role:
    """Return the current or next role of a resource. For a group or clone, return the highest role among its members."""
    if rsc.replicas is not None:
        return Role.UNKNOWN
    if rsc.children:
        return max(highest_role(child, current) for child in rsc.children)
    return rsc.role if current else rsc.next_role


def instances_of(rsc: Resource) -> list[Resource]:
    """Return a clone's instances or a bundle's containers."""
    return rsc.children if rsc.replicas is None else rsc.replicas.containers


def instance_node(instance: Resource, role: Role, current: bool) -> Node | None:
    """Return the node on which a clone instance runs (with `current`) or to which it is assigned.

    Return None unless there is exactly one such node, and the instance has `role` and is not blocked. UNKNOWN matches any role.
    """
    if role not in (Role.UNKNOWN, highest_role(instance, current)) or has_flag_recursive(instance, "blocked"):
        return None
    places = resource_nodes(instance, current=current, assigned=not current)
    return places[0] if len(places) == 1 else None


def _first_instance_on_nodes(
    nodes: Sequence[Node | None], instances: list[Resource], role: Role, current: bool
) -> Resource | None:
    """Search `nodes` in order, and return the first instance that has `role` on one of them."""
    at = {instance_node(instance, role, current): instance for instance in reversed(instances)}
    return next((at[node] for node in nodes if node is not None and node in at), None)


def find_instance_on_same_node(
    cluster: Cluster, match: Resource, clone: Resource, role: Role, current: bool, attribute: str | None = None
) -> Resource | None:
    """Return the instance of `clone` that is on the same node as the resource `match`, or None.

    If `match` is not on exactly one node, its allowed nodes are tried, best first. If `attribute` is given, two nodes count as
    the same when they have the same value for that node attribute.
    """
    places = resource_nodes(match, current=current, assigned=not current)
    nodes = (
        places if len(places) == 1 else [entry.node for entry in sort_allowed_nodes_and_record_ties(cluster, match.allowed, None)]
    )
    if attribute is None:
        return _first_instance_on_nodes(nodes, instances_of(clone), role, current)
    for node in nodes:
        for instance in instances_of(clone):
            place = instance_node(instance, role, current)
            if place is not None and colocation_attribute_value(place, attribute, instance) == colocation_attribute_value(
                node, attribute, instance
            ):
                return instance
    return None


def assign_bundle(cluster: Cluster, bundle: Resource, prefer: Node | None, stop_if_fail: bool) -> Node | None:
    """Assign all parts of a bundle to nodes.

    The containers come first. Then come each replica's IP address, remote connection and the resource inside the container.
    The roles of those inner resources are chosen last.
    """
    data = bundle.bundle_data()
    bundle.assigning = True
    record_scores_for_display(cluster, bundle, "pcmk__bundle_assign")
    assign_instances(cluster, bundle, instances_in_assignment_order(cluster, data.containers), data.max, data.per_host)
    for replica in data.all:
        _assign_replica(cluster, replica, prefer, stop_if_fail)
    clone = data.clone
    if clone is not None:
        nodes = [replica.node for replica in data.all]
        for entry in clone.allowed.values():
            overwrite_score(cluster, clone, entry, 0 if entry.node in nodes else -INFINITY, "bundle-node")
        clone.variant_methods().assign(cluster, clone, prefer, stop_if_fail)
    bundle.assigning = bundle.unassigned = False
    return None


def _assign_replica(cluster: Cluster, replica: Replica, prefer: Node | None, stop_if_fail: bool) -> None:
    if replica.ip is not None:
        replica.ip.variant_methods().assign(cluster, replica.ip, prefer, stop_if_fail)
    host = replica.container.assigned
    if replica.remote is not None:
        if host is not None and host.kind == "remote" and host.remote is not None:
            # The container runs on a Pacemaker Remote node, which accepts only one connection at a time.
            # So one cluster node must run both connections: to the remote node, and to the container on it.
            new_colocation(cluster, "#replica-remote-with-host-remote", INFINITY, replica.remote, host.remote, explicit=False)
        replica.remote.variant_methods().assign(cluster, replica.remote, prefer, stop_if_fail)

    child = replica.child
    if child is None or child.parent is None:
        return

    for entry in child.allowed.values():
        if entry.node is not replica.node:
            ban(cluster, child, entry, "bundle-child")
        elif not is_migration_threshold_reached(cluster, child, entry.node):
            overwrite_score(cluster, child, entry, INFINITY, "bundle-child")

    child.parent.assigning = True
    child.variant_methods().assign(cluster, child, replica.node, stop_if_fail)
    child.parent.assigning = False


def _host_if_bundle_node(node: Node | None) -> Node | None:
    """Return the node to which a bundle node's container is assigned. If `node` is not a bundle node, return it unchanged."""
    if node is not None and node.is_bundle_node and node.launcher is not None:
        return node.launcher.assigned
    return node


def _container_to_colocate_with(cluster: Cluster, dependent: Resource, bundle: Resource) -> Resource | None:
    """Return the container of `bundle` with which the resource `dependent` should be colocated, or None.

    That is the container on the node to which `dependent` is assigned. If it is not assigned yet, its allowed nodes
    are tried, best first.
    """
    chosen = _host_if_bundle_node(assigned_node(dependent))
    nodes = (
        [chosen]
        if chosen is not None
        else [_host_if_bundle_node(entry.node) for entry in sort_allowed_nodes_and_record_ties(cluster, dependent.allowed, None)]
    )
    return _first_instance_on_nodes(nodes, bundle.bundle_data().containers, Role.UNKNOWN, current=False)


def colocate_with_bundle(cluster: Cluster, dependent: Resource, bundle: Resource, colocation: Colocation) -> int:
    """Apply a colocation that places the resource `dependent` with `bundle`.

    The nodes of the bundle's containers decide the placement. A role in the colocation refers to the resource
    inside each container.
    """
    if bundle.unassigned:
        return 0
    if colocation.dependent.variant > Variant.GROUP:
        container = _container_to_colocate_with(cluster, dependent, bundle)
        if container is not None:
            return apply_colocation_to_dependent(cluster, dependent, container, colocation)
        if colocation.score >= INFINITY:
            why = f"no replica of {bundle.id} goes with it"
            cluster.add_report(notice("scheduler.interleave", f"{dependent.id} cannot run", why, where=dependent.id))
            assign_resource(cluster, dependent, None, force=True, stop_if_fail=True)
        return 0
    if colocation.score < INFINITY:
        return colocate_with_each_member(cluster, dependent, bundle.bundle_data().containers, colocation)

    hosts = []
    for replica in bundle.bundle_data().all:
        promoted = replica.child is not None and replica.child.next_role >= Role.PROMOTED
        if not has_flag_recursive(replica.container, "blocked") and (colocation.primary_role < Role.PROMOTED or promoted):
            hosts.append(assigned_node(replica.container))
    restrict_dependent_to_nodes(cluster, dependent, hosts, colocation, bundle, "replica")
    return 0


def restrict_dependent_to_nodes(
    cluster: Cluster,
    dependent: Resource,
    primary_nodes: list[Node | None],
    colocation: Colocation,
    primary: Resource,
    noun: str,
) -> None:
    """Ban the dependent from all nodes except `primary_nodes`, the nodes where its colocation primary runs.

    `noun` is "instance" or "replica", and is used only in the explanation that is recorded for each ban.
    """
    for entry in dependent.allowed.values():
        if entry.node not in primary_nodes:
            why = f"{dependent.id} is colocated with {primary.id} ({colocation.id}), which has no {noun} on {entry.node.name}"
            ban(cluster, dependent, entry, colocation.id, why)


def apply_bundle_location(cluster: Cluster, bundle: Resource, location: LocationScores) -> None:
    """Apply a bundle's location constraint to the bundle's containers and IP addresses.

    If the constraint names a role, also apply it to the clone that runs inside the containers.
    """
    apply_location(cluster, bundle, location)
    data = bundle.bundle_data()
    for replica in data.all:
        for one in (replica.container, replica.ip):
            if one is not None:
                one.variant_methods().apply_location(cluster, one, location)
    if data.clone is not None and location.role in (Role.UNPROMOTED, Role.PROMOTED):
        data.clone.variant_methods().apply_location(cluster, data.clone, location)
        data.clone.locations.append(location)
