"""Chooses which instances of a promotable clone to promote, and applies the colocation constraints that name a role.

Promotion is decided by the agents' promotion scores and by the location and colocation constraints for the
Promoted role (Pacemaker: pcmk_sched_promotable.c).
"""

from __future__ import annotations

from standfast.base.cib_values import INFINITY, parse_score
from standfast.base.report import notice
from standfast.scheduler.actions.current_locations import assigned_node, resource_nodes
from standfast.scheduler.cluster_model import (
    AllowedNode,
    Cluster,
    Colocation,
    ColocationScoreTraversal,
    Node,
    Resource,
    primitives,
    walk_resources,
)
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.constraints.ticket_constraints import ban_clone_without_promotion_ticket
from standfast.scheduler.flags_and_policies import QuorumPolicy
from standfast.scheduler.old_data import record_id
from standfast.scheduler.placement.assign_resources import apply_colocation_to_dependent
from standfast.scheduler.placement.colocation_scores import (
    accumulate_colocated_scores,
    can_dependent_influence_primary,
    colocation_attribute_value,
    colocations_as_dependent,
    colocations_as_primary,
    node_attribute,
)
from standfast.scheduler.placement.instance_placement import (
    compare_instances_for_assignment,
    find_instance_on_same_node,
    highest_role,
)
from standfast.scheduler.placement.score_changes import add_scores, add_to_score, ban, copy_allowed_nodes
from standfast.scheduler.plan_result import AllocationScore
from standfast.scheduler.unpack.fail_count_and_failure_timeout import strip_instance_number
from standfast.scheduler.unpack.history_entries import glib_merge_sort


class AnonymousInstanceIndex:
    """A per-node lookup table of where a primitive's instances in an anonymous clone run and were probed.

    `active` maps each node id to the first instance active there. `probed` holds the nodes where any instance was probed.
    """

    def __init__(self, rsc: Resource) -> None:
        name = strip_instance_number(rsc.id)
        self.active: dict[str, Resource] = {}
        self.probed: set[str] = set()
        for leaf in (
            leaf for child in rsc.outermost_parent().children for leaf in primitives(child) if name in (leaf.id, leaf.xml_id)
        ):
            self.probed |= leaf.probed
            for node in leaf.active_nodes:
                self.active.setdefault(node.id, leaf)


def _promotion_score_applies(rsc: Resource, node: Node, instance_cache: dict[str, AnonymousInstanceIndex]) -> bool:
    """Return True if the promotion score stored on `node` counts for the clone instance `rsc`.

    The instance must be allowed on the node. It must also be active or probed there, unless it is not yet active or probed
    anywhere. `instance_cache` only speeds up repeated calls for an anonymous clone.
    """
    applies = False
    if not rsc.unique:
        name = strip_instance_number(rsc.id)
        if name not in instance_cache:
            instance_cache[name] = AnonymousInstanceIndex(rsc)
        active = instance_cache[name].active.get(node.id)
        applies = active is rsc or (active is None and node.id in instance_cache[name].probed)
    if not applies and (rsc.active_nodes or rsc.probed) and node.id not in rsc.probed and node not in rsc.active_nodes:
        return False
    entry = rsc.allowed.get(node.id)
    return entry is not None and entry.score >= 0


def promotion_score(rsc: Resource, node: Node, instance_cache: dict[str, AnonymousInstanceIndex]) -> tuple[int, bool]:
    """Return an instance's promotion score on `node`, and a flag that is True if the agent set no score.

    Without a score from the agent, the score is 0. `instance_cache` caches data that the clone's instances share, and is valid
    until the instances are reordered.
    """
    if rsc.children:
        parts = [promotion_score(child, node, instance_cache) for child in rsc.children]
        return sum(part[0] for part in parts), all(part[1] for part in parts)
    if not _promotion_score_applies(rsc, node, instance_cache):
        return 0, True
    assigned = not rsc.unassigned
    value = node_attribute(node, f"master-{rsc.history_id or rsc.id}", rsc, assigned)
    if value is None and not rsc.unique:
        value = node_attribute(node, f"master-{strip_instance_number(rsc.id)}", rsc, assigned)
    return (0, True) if value is None else (parse_score(value) or 0, False)


def add_promotion_scores(cluster: Cluster, clone: Resource) -> None:
    """Add the promotion scores to each instance's node scores, and raise its priority to its best promotion score."""
    data = clone.clone_data()
    if data.scores_added:
        return
    data.scores_added = True
    known: dict[str, AnonymousInstanceIndex] = {}
    for instance in clone.children:
        for entry in instance.allowed.values():
            if not entry.node.is_available():
                continue
            score, _ = promotion_score(instance, entry.node, known)
            if score > 0:
                attribute = f"master-{strip_instance_number(instance.id)}"
                add_to_score(cluster, instance, entry, score, attribute, f"promotion score of {instance.id} ({attribute})")
            instance.priority = max(instance.priority, score)


def set_instance_roles(cluster: Cluster, clone: Resource) -> None:
    """Set each instance's next role, promoting the best instances up to promoted-max."""
    for entry in clone.allowed.values():
        entry.count = 0
    known: dict[str, AnonymousInstanceIndex] = {}
    for instance in clone.children:
        _set_promotion_priority(cluster, clone, instance, known)
    _sort_for_promotion(cluster, clone)
    promoted = 0
    for instance in clone.children:
        promoted += _set_instance_next_role(cluster, clone, instance, promoted)


def _set_promotion_priority(
    cluster: Cluster, clone: Resource, instance: Resource, instance_cache: dict[str, AnonymousInstanceIndex]
) -> None:
    if highest_role(instance, current=True) == Role.STARTED:
        for part in walk_resources([instance]):
            if part.role == Role.STARTED:
                part.role = Role.UNPROMOTED
    chosen = assigned_node(instance)
    if chosen is None:
        return
    role = highest_role(instance, current=False)
    if role in (Role.STARTED, Role.UNKNOWN):
        score, default = promotion_score(instance, chosen, instance_cache)
        instance.priority = -1 if default else score
    if role in (Role.UNPROMOTED, Role.STOPPED) or chosen in clone.old_data_nodes or clone.left_running_on is not None:
        instance.priority = -INFINITY
    for location in (*reversed(instance.locations), *reversed(clone.locations)):
        points = next((p for n, p in location.scores if n is chosen), None)
        if location.role == Role.PROMOTED and points is not None:
            instance.priority = add_scores(instance.priority, points)
    for colocation in colocations_as_dependent(instance):
        apply_colocation_to_dependent(cluster, instance, colocation.primary, colocation)
    instance.promotion_priority = INFINITY if role == Role.PROMOTED else instance.priority


def _sort_for_promotion(cluster: Cluster, clone: Resource) -> None:
    data = clone.clone_data()
    if data.constrained:
        return
    data.constrained = True
    clone.updating_nodes = True
    for instance in clone.children:
        chosen = assigned_node(instance)
        if instance.promotion_priority >= 0 and chosen is not None:
            entry = clone.allowed.get(chosen.id)
            # `clone.allowed` may lack this node: in an opt-in cluster, an unmanaged instance can run where it is not allowed.
            if entry is not None:
                entry.score = add_scores(instance.promotion_priority, entry.score)
    for colocation in colocations_as_primary(clone):
        if colocation.primary_role == Role.PROMOTED and can_dependent_influence_primary(colocation):
            promoted = ColocationScoreTraversal(clone, copy_allowed_nodes(clone.allowed), nonnegative=True, active=True)
            clone.allowed = accumulate_colocated_scores(cluster, promoted, colocation.dependent, colocation)
    ban_clone_without_promotion_ticket(cluster, clone)
    healthy = (one for one in clone.children if one.managed and one.promotion_priority >= 0)
    has_primary = any(highest_role(one, current=True) == Role.PROMOTED for one in healthy)
    for instance in clone.children:
        chosen = assigned_node(instance)
        if not instance.managed and instance.next_role == Role.PROMOTED:
            # After a split brain, an old primary whose stop failed is blocked but still promoted.
            # Pacemaker would keep it and demote the new primary, which would leave no working primary.
            # So rank the blocked instance below a healthy primary.
            is_stuck = any(leaf.blocked for leaf in primitives(instance))
            instance.promotion_priority = -1 if has_primary and is_stuck else INFINITY
        elif chosen is None:
            instance.promotion_priority = -INFINITY
        elif instance.promotion_priority >= 0 and chosen.id in clone.allowed:
            instance.promotion_priority = clone.allowed[chosen.id].score

    clone.children = glib_merge_sort(clone.children, lambda a, b: _compare_for_promotion(cluster, a, b))
    clone.updating_nodes = False


def _compare_for_promotion(cluster: Cluster, a: Resource, b: Resource) -> int:
    """Compare two instances for promotion. Return a negative number if `a` is the better candidate."""
    if min(a.promotion_priority, b.promotion_priority) >= 0 and _is_last_choice_for_promotion(a) != _is_last_choice_for_promotion(
        b
    ):
        return 1 if _is_last_choice_for_promotion(a) else -1
    if a.promotion_priority != b.promotion_priority:
        return -1 if a.promotion_priority > b.promotion_priority else 1
    role_a, role_b = highest_role(a, current=True), highest_role(b, current=True)
    if role_a != role_b:
        return -1 if role_a > role_b else 1
    was_a, was_b = _was_last_recorded_primary(cluster, a), _was_last_recorded_primary(cluster, b)
    if was_a != was_b:
        return -1 if was_a else 1
    return compare_instances_for_assignment(cluster, a, b)


def _was_last_recorded_primary(cluster: Cluster, instance: Resource) -> bool:
    """Return True if the cluster recorded this instance's node as the last primary, or the agent did, as that of MariaDB does.

    The MariaDB agent gives all freshly started instances the same promotion score. After a full outage, Pacemaker can
    therefore promote a replica that lacks data, and the old primary then replicates from that replica. Standfast uses the
    recorded primary to break such a tie.
    """
    node = assigned_node(instance)
    copies = cluster.data_copies.by_resource.get(record_id(instance))
    if node is not None and copies is not None and copies.primary:
        return copies.primary == node.name
    written = (cluster.raw_options.get(f"{strip_instance_number(leaf.id)}_REPL_INFO", "") for leaf in primitives(instance))
    return node is not None and any(words.partition("|")[0] == node.name for words in written)


def _is_last_choice_for_promotion(instance: Resource) -> bool:
    """Return True if this clone instance should be promoted only if no other instance can be.

    That is the case if its node has only recently rejoined the cluster, and the instance is not promoted already
    (failback_delay.py).
    """
    node = assigned_node(instance)
    if node is None or not node.calm_from_s or node in instance.needed_nodes:
        return False
    return highest_role(instance, current=True) != Role.PROMOTED


def _assigned_node_if_promotable(clone: Resource, rsc: Resource) -> AllowedNode | None:
    """Return the node to which the instance `rsc` is assigned, as an entry of `clone.allowed`, if it may be promoted there.

    Return None if it may not.
    """
    if any(_assigned_node_if_promotable(clone, child) is None for child in rsc.children):
        return None
    node = assigned_node(rsc)
    if node is None:
        return None
    if not rsc.managed:
        if highest_role(rsc, current=True) != Role.PROMOTED:
            return None
    elif rsc.priority < 0 or not node.is_available() or (node.launcher is not None and assigned_node(node.launcher) is None):
        return None
    entry = clone.allowed.get(node.id)
    if entry is None or (entry.count >= clone.clone_data().promoted_node_max and rsc.managed):
        return None
    return entry


def _set_instance_next_role(cluster: Cluster, clone: Resource, instance: Resource, promoted_count: int) -> int:
    """Set an instance's next role. Return 1 if it will be promoted, and otherwise 0."""
    shown = assigned_node(instance)
    where = "" if shown is None else shown.name
    if cluster.tells:
        cluster.scores.append(AllocationScore("promotion", instance.id, where, instance.promotion_priority))
    place: AllowedNode | None = None
    if instance.promotion_priority >= 0 and (promoted_count < clone.clone_data().promoted_max or not clone.managed):
        place = _assigned_node_if_promotable(clone, instance)
    frozen = instance.role < Role.PROMOTED and not cluster.quorate and cluster.policy == QuorumPolicy.FREEZE
    if place is not None and frozen:
        cluster.add_report(notice("scheduler.freeze", f"{instance.id} is not promoted", "there is no quorum", where=instance.id))
        place = None
    for part in walk_resources([instance]):
        if place is None:
            part.next_role = Role.UNPROMOTED if resource_nodes(part, assigned=True) else Role.STOPPED
        elif part.next_role == Role.UNKNOWN:
            part.next_role = Role.PROMOTED
    if place is None:
        return 0
    place.count += 1
    return 1


def colocate_with_promoted_role(cluster: Cluster, clone: Resource, dependent: Resource, colocation: Colocation) -> None:
    """Apply a colocation of the resource `dependent` with one role of `clone`, such as Promoted.

    Add to the scores of `dependent` on the nodes where an instance will have that role. A mandatory colocation bans
    `dependent` from the other nodes, unless it links two Promoted roles.
    """
    places: dict[str, int] = {}
    role = colocation.primary_role.name.lower()
    sentence = f"{dependent.id} is colocated with the {role} instances of {clone.id} ({colocation.id})"
    mandatory = colocation.score >= INFINITY
    for instance in clone.children:
        node = assigned_node(instance)
        if node is None or highest_role(instance, current=False) != colocation.primary_role:
            continue
        wanted = colocation_attribute_value(node, colocation.node_attribute, clone)
        for entry in dependent.allowed.values() if not mandatory else ():
            if colocation_attribute_value(entry.node, colocation.node_attribute, dependent) == wanted:
                add_to_score(cluster, dependent, entry, colocation.score, colocation.id, sentence)
        places[node.id] = next(leaf.assigned_score for leaf in primitives(instance) if leaf.assigned is node)

    both_promoted = colocation.dependent_role == Role.PROMOTED and colocation.primary_role == Role.PROMOTED
    if mandatory and not both_promoted:
        for entry in dependent.allowed.values():
            chosen = places.get(entry.node.id)
            if chosen is None:
                ban(cluster, dependent, entry, colocation.id, sentence)
            else:
                add_to_score(cluster, dependent, entry, chosen, colocation.id, sentence)


def adjust_promotion_priority(cluster: Cluster, clone: Resource, dependent: Resource, colocation: Colocation) -> int:
    """Apply a colocation with a role of `clone` to the promotion priority of the instance `dependent`. Return the change.

    If an instance of `clone` will have that role on the same node, add the colocation's score. If none will and the colocation
    is mandatory, set the priority to -INFINITY.
    """
    role, attribute = colocation.primary_role, colocation.node_attribute
    if find_instance_on_same_node(cluster, dependent, clone, role, current=False, attribute=attribute) is not None:
        dependent.priority = add_scores(dependent.priority, colocation.score)
        return colocation.score
    if colocation.score >= INFINITY:
        dependent.priority = -INFINITY
        return -INFINITY
    return 0
