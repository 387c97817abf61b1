"""Applies colocations to node scores: their order of precedence, the resources they affect and the scores they add.

A dependent prefers or avoids its primary's node. Before the primary is assigned, it inherits the node
preferences of its dependents, scaled by the colocation's score. Pacemaker does this in
pcmk__add_colocated_node_scores (lib/pacemaker/pcmk_sched_colocation.c).

Pacemaker traverses the whole chain of dependents for every primary, which is quadratic in the length of a chain or group. This
module traverses each chain once and caches its total (`ColocationDeltas`) until the scores of a resource in it change. The
result must be identical. So the cached total is not used if a partial sum saturates, or if Pacemaker would undo a step because
no node is left. The chain is then traversed step by step.

Three cases are never cached. The scores of clone instances change while other resources are being assigned. In a cyclic chain,
the result depends on the starting point. Guest nodes use the attributes of a host that is not chosen yet.
"""

from __future__ import annotations

from enum import Enum, auto
from itertools import takewhile

from standfast.base.cib_values import INFINITY
from standfast.scheduler.cluster_model import (
    AllowedNode,
    Cluster,
    Colocation,
    ColocationDeltas,
    ColocationScoreTraversal,
    Node,
    Resource,
    Variant,
)
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_policies import ScoreAdditionsSummary
from standfast.scheduler.placement.score_changes import (
    add_scores,
    copy_allowed_nodes,
    float32,
    has_available_node,
    record_score_reason,
    scale_score,
)


class ColocationEffect(Enum):
    """What a colocation affects at the current stage of scheduling: nothing, the dependent's node, or the dependent's role."""

    NOTHING = auto()
    LOCATION = auto()
    ROLE = auto()


def _compare_colocation_priority(a: Resource, b: Resource) -> int:
    if a.priority != b.priority:
        return -1 if a.priority > b.priority else 1
    if a.variant != b.variant:
        return -1 if a.variant > b.variant else 1
    if a.variant == Variant.CLONE and a.promotable != b.promotable:
        return -1 if a.promotable else 1
    return (a.id > b.id) - (a.id < b.id)


def insert_colocation_by_priority(colocations: list[Colocation], new_colocation: Colocation, as_primary: bool) -> None:
    """Insert `new_colocation` into the sorted list `colocations`, which is ordered by resource priority.

    The priority is that of each colocation's dependent if `as_primary` is set, and otherwise that of its primary. Like GLib's
    sorted insertion, put the new entry ahead of the entries that compare equal.
    """
    rsc = new_colocation.dependent if as_primary else new_colocation.primary
    for index, other in enumerate(colocations):
        if _compare_colocation_priority(rsc, other.dependent if as_primary else other.primary) <= 0:
            colocations.insert(index, new_colocation)
            return
    colocations.append(new_colocation)


def insert_colocations_by_priority(colocations: list[Colocation], new_colocations: list[Colocation], as_primary: bool) -> None:
    if not colocations:
        colocations.extend(new_colocations)
        return
    for colocation in new_colocations:
        insert_colocation_by_priority(colocations, colocation, as_primary)


def colocations_as_primary(rsc: Resource) -> list[Colocation]:
    """Return every colocation in which `rsc` is the primary, including those of its parents and members."""
    return _collect_inherited_colocations(rsc, rsc, [], as_primary=True)


def colocations_as_dependent(rsc: Resource) -> list[Colocation]:
    """Return every colocation in which `rsc` is the dependent, including those of its parents and members."""
    return _collect_inherited_colocations(rsc, rsc, [], as_primary=False)


def _collect_inherited_colocations(
    rsc: Resource, affected_rsc: Resource, colocations: list[Colocation], as_primary: bool
) -> list[Colocation]:
    """Add to the list `colocations` the colocations that `affected_rsc` inherits from `rsc`, and return the list.

    `affected_rsc` is `rsc` itself, one of its descendants, or another member of the same group. With `as_primary`, collect the
    colocations in which `rsc` is the primary, and otherwise those in which it is the dependent.
    """
    own = rsc.with_this if as_primary else rsc.this_with
    is_group = rsc.variant == Variant.GROUP
    if rsc is not affected_rsc and not rsc.children:
        for colocation in own:
            if colocation.explicit:
                insert_colocation_by_priority(colocations, colocation, as_primary)
    elif is_group and rsc is not affected_rsc and affected_rsc is not rsc.children[-1 if as_primary else 0]:
        # A colocation applies to a group's last member if the group is the primary, and otherwise to its first member.
        # Later members inherit a dependent group's mandatory colocations only if an earlier member is unmanaged.
        if (
            own
            and not as_primary
            and not all(one.managed for one in takewhile(lambda one: one is not affected_rsc, rsc.children))
        ):
            for colocation in own:
                if colocation.score == INFINITY:
                    insert_colocation_by_priority(colocations, colocation, as_primary)
    elif rsc.settled is None and (rsc.replicas is None or _inherits_bundle_colocations(rsc, affected_rsc)):
        insert_colocations_by_priority(colocations, own, as_primary)
        if rsc.parent is not None:
            _collect_inherited_colocations(rsc.parent, affected_rsc, colocations, as_primary)
        for member in rsc.children if is_group and rsc.colocated else ():
            if member is not affected_rsc:
                _collect_inherited_colocations(member, affected_rsc, colocations, as_primary)
    return colocations


def _inherits_bundle_colocations(bundle: Resource, affected_rsc: Resource) -> bool:
    """Return True if the colocations of `bundle` also apply to `affected_rsc`, which is the bundle or one of its parts.

    They always apply to the bundle and its containers. They apply to a promotable resource inside the containers only while
    its roles are being chosen.
    """
    if affected_rsc is bundle or affected_rsc.replica_container:
        return True
    clone = bundle.bundle_data().clone
    if clone is None or not clone.promotable or affected_rsc.outermost_parent() is not clone:
        return False
    return clone.clone_data().constrained if affected_rsc is clone else not affected_rsc.unassigned


def can_dependent_influence_primary(colocation: Colocation, instance: Resource | None = None) -> bool:
    """Return True if the colocation's dependent may influence the placement of the primary, or of the given `instance` of it."""
    primary = instance or colocation.primary
    if colocation.dependent.nesting_allowed and not primary.failed and len(primary.active_nodes) == 1:
        # A dependent such as a bundle's remote connection can move without downtime, unlike the bundle's container.
        # Ignore this dependent's node preferences, so that they never make the running container move.
        return False
    return colocation.influence or not primary.active_nodes


def resource_that_determines_role(rsc: Resource) -> Resource:
    """Return the resource whose role (such as Promoted) counts when a colocation tests the role of `rsc`.

    For a bundle's container, that is the resource inside the container. Otherwise it is `rsc` itself.
    """
    bundle = rsc.bundle() if rsc.replica_container else None
    for replica in () if bundle is None or bundle.replicas is None else bundle.replicas.all:
        if replica.container is rsc and replica.child is not None:
            return replica.child
    return rsc


def colocation_effect(dependent: Resource, primary: Resource, colocation: Colocation, preview: bool = False) -> ColocationEffect:
    """Return whether `colocation` affects the dependent's node, its role or nothing at this stage of the assignment."""
    if not preview and primary.unassigned:
        return ColocationEffect.NOTHING
    dependent_holder, primary_holder = resource_that_determines_role(dependent), resource_that_determines_role(primary)
    parent, assigned = dependent_holder.parent, not dependent_holder.unassigned
    if colocation.dependent_role >= Role.UNPROMOTED and parent is not None and parent.promotable and assigned:
        return ColocationEffect.ROLE
    if not preview and not dependent.unassigned:
        return ColocationEffect.NOTHING
    for wanted, actual in ((colocation.dependent_role, dependent_holder), (colocation.primary_role, primary_holder)):
        if wanted not in (Role.UNKNOWN, actual.next_role):
            return ColocationEffect.NOTHING
    return ColocationEffect.LOCATION


def node_attribute(node: Node | None, attribute: str, rsc: Resource, assigned: bool = True) -> str | None:
    """Return the value of the node attribute `attribute` that applies to the resource `rsc` on `node`.

    If `node` is a guest node and `rsc` has container-attribute-target=host, the value comes from the guest's host. That is the
    host to which the guest is assigned, or its current host if `assigned` is false.
    """
    if node is None:
        return None
    launcher = node.launcher
    if launcher is None or rsc.meta.get("container-attribute-target", "").lower() != "host":
        return node.attrs.get(attribute)
    return _attribute_of_hosting_node(launcher, attribute, assigned)


def _attribute_of_hosting_node(launcher: Resource, attribute: str, assigned: bool) -> str | None:
    """Return an attribute of the node that hosts the VM or container resource `launcher`.

    The host is the node to which `launcher` is assigned, or its current node if `assigned` is false.
    """
    host = launcher.assigned
    if not assigned:
        host = launcher.active_nodes[0] if launcher.active_nodes else None
    return None if host is None else host.attrs.get(attribute)


def colocation_attribute_value(node: Node | None, attribute: str, rsc: Resource) -> str:
    """Return the lower-case value of `attribute` on `node`, by which a colocation decides whether two nodes match.

    If `rsc` runs inside a bundle, use the value of the container's host, because resources colocated with `rsc` cannot run
    inside the container.
    """
    if node is not None and node.launcher is None:
        value = node.attrs.get(attribute)
        return "\0none" if value is None else value.lower()
    bundle = rsc.bundle()
    inside = bundle is not None and bundle.replicas is not None and rsc.outermost_parent() is bundle.replicas.clone
    if node is not None and node.is_bundle_node and inside and node.launcher is not None:
        value = _attribute_of_hosting_node(node.launcher, attribute, assigned=True)
    else:
        value = node_attribute(node, attribute, rsc)
    return ("" if node is None else "\0none") if value is None else value.lower()


def colocation_attribute_value_by_node(cluster: Cluster, attribute: str, rsc: Resource) -> dict[Node, str]:
    """Return each node's value of `attribute`, the node attribute that a colocation compares.

    The values of guest nodes depend on `rsc`. All other values are cached.
    """
    plain = cluster.values.get(attribute)
    if plain is None:
        plain = {node: colocation_attribute_value(node, attribute, rsc) for node in cluster.nodes if node.launcher is None}
        cluster.values[attribute] = plain
    guests = cluster.nodes if len(plain) < len(cluster.nodes) else ()
    return (
        plain | {node: colocation_attribute_value(node, attribute, rsc) for node in guests if node not in plain}
        if guests
        else plain
    )


def _adjust_dependent_node_scores(cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> None:
    """Adjust the dependent's node scores according to the node to which the primary was assigned."""
    score = colocation.score
    if primary.assigned is None and score < 0:
        return
    wanted = colocation_attribute_value(primary.assigned, colocation.node_attribute, primary)
    values = colocation_attribute_value_by_node(cluster, colocation.node_attribute, dependent)
    table = copy_allowed_nodes(dependent.allowed)
    for entry in table.values():
        if primary.assigned is None:
            entry.score = add_scores(-score, entry.score)
        elif values[entry.node] == wanted:
            if score < INFINITY:
                entry.score = add_scores(score, entry.score)
        elif score >= INFINITY:
            entry.score = -INFINITY
    if abs(score) >= INFINITY or has_available_node(table):
        _record_score_changes(cluster, dependent, table, colocation)
        dependent.allowed = table


def _record_score_changes(cluster: Cluster, rsc: Resource, table: dict[str, AllowedNode], colocation: Colocation) -> None:
    """Record `colocation` as the reason for each node score that differs between `rsc` and its new scores in `table`."""
    if not cluster.tells:
        return
    other = colocation.primary if colocation.primary is not rsc else colocation.dependent
    for node_id, entry in table.items():
        old = rsc.allowed.get(node_id)
        change = entry.score - (0 if old is None else old.score)
        if change:
            change = entry.score if abs(entry.score) >= INFINITY else max(-INFINITY, min(INFINITY, change))
            sentence = f"{rsc.id} is colocated with {other.id} ({colocation.id})"
            record_score_reason(cluster, rsc, entry.node, change, colocation.id, sentence)


def _adjust_promotion_priority(dependent: Resource, primary: Resource, colocation: Colocation) -> int:
    """Adjust the dependent instance's promotion priority according to the primary's node, and return the change."""
    if dependent.assigned is None:
        return 0
    if primary.assigned is not None and colocation.primary_role not in (
        Role.UNKNOWN,
        resource_that_determines_role(primary).next_role,
    ):
        return 0
    sign = 1
    attribute = colocation.node_attribute
    if colocation_attribute_value(dependent.assigned, attribute, dependent) != colocation_attribute_value(
        primary.assigned, attribute, primary
    ):
        if colocation.score != INFINITY or colocation.dependent_role != Role.PROMOTED:
            return 0
        sign = -1
    elif colocation.dependent_role == Role.UNPROMOTED:
        sign = -1
    change = sign * colocation.score
    dependent.priority = add_scores(change, dependent.priority)
    return change


SCORE_WOULD_BE_NEGATIVE_MARKER = -100 * INFINITY
"""A marker for a node whose positive score would have become negative by adding colocation scores.

The marker is used only where colocations must not ban a node. It is replaced by a score of 1 afterwards.
"""


def _best_score_by_attribute_value(cluster: Cluster, source: Resource, colocation: Colocation) -> dict[str, int]:
    """Return the best score of `source` on available nodes, for each value of the colocation's node attribute."""
    table = source.allowed
    parent = source.parent
    is_later_member = parent is not None and parent.variant == Variant.GROUP and source is not parent.children[0]
    if is_later_member and source is colocation.dependent and colocation.explicit:
        # The scores of a group's location constraints are stored only on its first member.
        # `source` is a later member with a colocation of its own, so add those scores to a copy of its node scores.
        table = copy_allowed_nodes(table)
        for location in reversed(cluster.locations):
            if location.rsc is not parent or location.role not in (Role.UNKNOWN, source.next_role):
                continue
            for node, points in location.scores:
                entry = table.get(node.id)
                if entry is None:
                    table[node.id] = AllowedNode(node, points)
                else:
                    entry.score = add_scores(entry.score, points)

    values = colocation_attribute_value_by_node(cluster, colocation.node_attribute, source)
    best: dict[str, int] = {}
    for entry in table.values():
        if entry.node.is_available():
            value = values[entry.node]
            if entry.score > best.get(value, -INFINITY - 1):
                best[value] = entry.score

    return best


def _should_primary_yield_to_dependent(colocation: Colocation, dependent_score: int) -> bool:
    """Return True if the primary of an anti-colocation should prefer a node that its dependent avoids.

    Moving the primary there leaves room for the dependent. `dependent_score` is the dependent's negative score on that node. The
    preference applies only if the dependent has exactly one node left, and `dependent_score` outweighs the primary's stickiness.
    """
    table, is_loose = colocation.dependent.allowed, colocation.primary.stickiness < -dependent_score
    return is_loose and can_dependent_influence_primary(colocation) and sum(entry.score >= 0 for entry in table.values()) == 1


def _chained_colocation_factor(factor: float, chained: Colocation) -> float:
    """Return the weight for scores that are inherited through one more colocation: `factor` * `chained.score` / INFINITY."""
    if factor == 1.0 and chained.score == INFINITY:
        return 1.0
    return float32(float32(factor * chained.score) / INFINITY)


def scores_plus_cached_colocation_scores(
    cluster: Cluster, table: dict[str, AllowedNode], source: Resource, colocation: Colocation, factor: float, nonnegative: bool
) -> dict[str, AllowedNode] | None:
    """Return a copy of the node scores `table`, with the node preferences of `source` and of all its dependents added.

    This is a shortcut that adds one cached total for each node. Return None if the result could differ from adding the scores
    one colocation at a time.
    """
    draw = _cached_colocation_chain_scores(cluster, source, colocation, factor)
    if draw is None:
        return None
    left = False
    for entry in table.values():
        pull = draw[entry.node]
        if not _can_add_scores_as_one_sum(pull, entry.score, nonnegative):
            return None
        left = left or (not pull.has_minus_infinity and entry.score + pull.low >= 0 and entry.node.is_available())
    if not left:
        return None
    found = copy_allowed_nodes(table)
    for entry in found.values():
        pull = draw[entry.node]
        if pull.has_minus_infinity or entry.score <= -INFINITY:
            entry.score = -INFINITY
        else:
            entry.score = INFINITY if pull.has_infinity or entry.score >= INFINITY else entry.score + pull.total
    return found


def _can_add_scores_as_one_sum(additions: ScoreAdditionsSummary, score: int, nonnegative: bool) -> bool:
    """Return True if adding the total of `additions` to `score` gives the same result as adding its terms one by one.

    The results can differ, because scores saturate at INFINITY.
    """
    if score == SCORE_WOULD_BE_NEGATIVE_MARKER:
        return False
    if score <= -INFINITY:
        return True
    if score >= INFINITY or additions.has_minus_infinity:
        return not additions.has_minus_infinity or not nonnegative or score + additions.high < 0
    low, high = score + additions.low, score + additions.high
    if nonnegative and (low < 0 if score >= 0 else high >= 0):
        return False
    return low > -INFINITY and high < INFINITY


def invalidate_colocation_cache(cluster: Cluster, rsc: Resource) -> None:
    """Discard the cached sums of colocation scores that depend on `rsc`, because its scores or role may have changed."""
    waiting = [rsc]
    while waiting:
        one = waiting.pop()
        cluster.colocation_deltas.pop(one, None)
        waiting.extend(cluster.colocation_delta_users.pop(one, ()))


def _cached_colocation_chain_scores(
    cluster: Cluster, source: Resource, colocation: Colocation, factor: float
) -> ColocationDeltas | None:
    """Return how much `source` and its direct and indirect dependents add to each node's score through `colocation`.

    The result is computed once and cached. Return None if it cannot be cached.
    """
    if source.updating_nodes or source.outermost_parent().variant > Variant.GROUP or source.settled is not None:
        return None
    key = (colocation, factor)
    known = cluster.colocation_deltas.setdefault(source, {})
    if key not in known:
        source.updating_nodes = True
        made = _compute_colocation_chain_scores(cluster, source, colocation, factor)
        source.updating_nodes = False
        known[key] = made
    return known[key]


def _compute_colocation_chain_scores(
    cluster: Cluster, source: Resource, colocation: Colocation, factor: float
) -> ColocationDeltas | None:
    if any(node.launcher is not None for node in cluster.nodes):
        return None
    if source.variant == Variant.GROUP:
        first = source.children[0]
        cluster.colocation_delta_users.setdefault(first, {})[source] = None
        return _cached_colocation_chain_scores(cluster, first, colocation, factor)
    found = _score_deltas_of_one_resource(cluster, source, colocation, factor)
    for chained in colocations_as_primary(source):
        if can_dependent_influence_primary(chained):
            other = chained.dependent
            cluster.colocation_delta_users.setdefault(other, {})[source] = None
            more = _cached_colocation_chain_scores(cluster, other, chained, _chained_colocation_factor(factor, chained))
            if more is None:
                return None
            found = {node: _combine_score_additions(pull, more[node]) for node, pull in found.items()}
    return found


def _score_deltas_of_one_resource(cluster: Cluster, source: Resource, colocation: Colocation, factor: float) -> ColocationDeltas:
    """Return how much `source` alone, without its dependents, adds to each node's score through `colocation`."""
    best = _best_score_by_attribute_value(cluster, source, colocation)
    found: ColocationDeltas = {}
    for node, value in colocation_attribute_value_by_node(cluster, colocation.node_attribute, source).items():
        points = best.get(value, -INFINITY)
        added = (
            0
            if factor < 0 and points < 0 and not _should_primary_yield_to_dependent(colocation, points)
            else scale_score(factor, points)
        )
        finite = added if abs(added) < INFINITY else 0
        found[node] = ScoreAdditionsSummary(finite, min(finite, 0), max(finite, 0), added <= -INFINITY, added >= INFINITY)
    return found


def _combine_score_additions(first: ScoreAdditionsSummary, then: ScoreAdditionsSummary) -> ScoreAdditionsSummary:
    """Return the summary of two consecutive series of score additions, `first` followed by `then`."""
    if not any(then):
        return first
    total = first.total + then.total
    low, high = min(first.low, first.total + then.low), max(first.high, first.total + then.high)
    return ScoreAdditionsSummary(
        total, low, high, first.has_minus_infinity or then.has_minus_infinity, first.has_infinity or then.has_infinity
    )


def _add_scores_of_matching_nodes(
    cluster: Cluster,
    table: dict[str, AllowedNode],
    source: Resource,
    walk: ColocationScoreTraversal,
    colocation: Colocation,
    factor: float,
) -> None:
    best = _best_score_by_attribute_value(cluster, source, colocation)
    values = colocation_attribute_value_by_node(cluster, colocation.node_attribute, walk.target)
    scaled_points: dict[int, int] = {}
    for entry in table.values():
        if entry.score == SCORE_WOULD_BE_NEGATIVE_MARKER:
            continue
        points = best.get(values[entry.node], -INFINITY)
        if factor < 0 and points < 0 and not _should_primary_yield_to_dependent(colocation, points):
            continue
        if points not in scaled_points:
            scaled_points[points] = scale_score(factor, points)
        new = add_scores(scaled_points[points], entry.score)
        if not walk.nonnegative or new >= 0 or entry.score < 0:
            entry.score = new
        elif entry.score > 0:
            entry.score = SCORE_WOULD_BE_NEGATIVE_MARKER


def add_colocated_scores(
    cluster: Cluster, walk: ColocationScoreTraversal, source: Resource, colocation: Colocation | None, factor: float
) -> None:
    """Add the node preferences of `source`, and of all resources transitively colocated with it, to `walk.table`."""
    if source.updating_nodes:
        return
    if walk.table is not None and colocation is not None and walk.active and not walk.this_with:
        at_once = scores_plus_cached_colocation_scores(cluster, walk.table, source, colocation, factor, walk.nonnegative)
        if at_once is not None:
            walk.table = at_once
            return

    source.updating_nodes = True
    if walk.table is None:
        work = copy_allowed_nodes(source.allowed)
        walk.target = source
    else:
        assert colocation is not None
        work = copy_allowed_nodes(walk.table)
        _add_scores_of_matching_nodes(cluster, work, source, walk, colocation, factor)

    if has_available_node(work):
        inner = ColocationScoreTraversal(walk.target, work, walk.nonnegative, active=True, this_with=walk.this_with)
        for chained in colocations_as_dependent(source) if walk.this_with else colocations_as_primary(source):
            if not walk.this_with and not can_dependent_influence_primary(chained):
                continue
            other = chained.primary if walk.this_with else chained.dependent
            other.variant_methods().add_colocated_scores(
                cluster, inner, other, chained, _chained_colocation_factor(factor, chained)
            )
        assert inner.table is not None
        work = inner.table
    elif walk.active:
        source.updating_nodes = False
        return

    if walk.nonnegative:
        for entry in work.values():
            if entry.score == SCORE_WOULD_BE_NEGATIVE_MARKER:
                entry.score = 1

    walk.table = work
    source.updating_nodes = False


def accumulate_colocated_scores(
    cluster: Cluster, walk: ColocationScoreTraversal, source: Resource, colocation: Colocation
) -> dict[str, AllowedNode]:
    """Add the node preferences of `source` to the running totals in `walk.table`, and return that table.

    The preferences are weighted by the score of `colocation`.
    """
    source.variant_methods().add_colocated_scores(cluster, walk, source, colocation, float32(colocation.score / INFINITY))
    assert walk.table is not None
    return walk.table


def add_dependent_scores_to_primary(cluster: Cluster, colocation: Colocation, primary: Resource) -> None:
    """Add the node preferences of the dependent of `colocation` to its primary's scores."""
    if not can_dependent_influence_primary(colocation):
        return
    walk = ColocationScoreTraversal(primary, copy_allowed_nodes(primary.allowed), primary.variant == Variant.CLONE, active=True)
    table = accumulate_colocated_scores(cluster, walk, colocation.dependent, colocation)
    _record_score_changes(cluster, primary, table, colocation)
    primary.allowed = table


def colocate_with_primitive(cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> int:
    affected = colocation_effect(dependent, primary, colocation)
    if affected == ColocationEffect.LOCATION:
        _adjust_dependent_node_scores(cluster, dependent, primary, colocation)
    return _adjust_promotion_priority(dependent, primary, colocation) if affected == ColocationEffect.ROLE else 0


def colocate_with_each_member(cluster: Cluster, dependent: Resource, parts: list[Resource], colocation: Colocation) -> int:
    """Apply an advisory colocation to `dependent` repeatedly, with each resource in `parts` as the primary.

    `parts` are the members of a group, the instances of a clone or the containers of a bundle. Return the total change
    in the dependent's priority.
    """
    change = 0
    for part in parts:
        change = add_scores(change, part.variant_methods().colocate_with(cluster, dependent, part, colocation))
    return change
