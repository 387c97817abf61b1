"""Colocations in placement: in which order they count, which resources they affect, and what they add to scores.

A dependent prefers (or avoids) its primary's node. Before that, the primary's scores get the node preferences of its dependents,
scaled by the colocation's score (Pacemaker: lib/pacemaker/pcmk_sched_colocation.c, pcmk__add_colocated_node_scores).

Pacemaker walks from every primary to the end of its chain of dependents, so a chain, or a group, costs the square of its length.
Here the end of a chain is walked once, and what it adds (`Draw`) is kept until a resource in it has another table. The result
must be the same. If a sum saturates on the way, or no node is left and Pacemaker undoes a step, `applied` gives None and the walk
goes step by step. Only top-level primitives and groups are summed up, because instances' tables change out of their turn. Chains
that come back to themselves are not, because the start of the walk matters there. Nor is anything in a cluster with guest nodes,
whose attributes are those of a host that is still to be chosen.
"""

from __future__ import annotations

from enum import Enum, auto
from itertools import takewhile

from standfast.base.cib_values import INFINITY
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_records import Pull
from standfast.scheduler.memory import Allowed, Cluster, Colocation, Draw, Node, Resource, ScoreWalk, Variant
from standfast.scheduler.placement.score_changes import add_scores, any_available, copy_table, float32, note, scaled


class Affects(Enum):
    """What a colocation affects in the present phase."""

    NOTHING = auto()
    LOCATION = auto()
    ROLE = auto()


def _compare(a: Resource, b: Resource) -> int:
    if a.priority != b.priority:
        return -1 if a.priority > b.priority else 1
    if a.variant != b.variant:
        return -1 if a.variant > b.variant else 1
    if a.variant == Variant.CLONE and a.promotable != b.promotable:
        return -1 if a.promotable else 1
    return (a.id > b.id) - (a.id < b.id)


def add_colocation(found: list[Colocation], made: Colocation, as_primary: bool) -> None:
    """Insert by the importance of the resource at the other end, before equals (as GLib's sorted insertion does)."""
    rsc = made.dependent if as_primary else made.primary
    for index, other in enumerate(found):
        if _compare(rsc, other.dependent if as_primary else other.primary) <= 0:
            found.insert(index, made)
            return
    found.append(made)


def add_colocations(found: list[Colocation], more: list[Colocation], as_primary: bool) -> None:
    if not found:
        found.extend(more)
        return
    for colocation in more:
        add_colocation(found, colocation, as_primary)


def all_with_this(rsc: Resource) -> list[Colocation]:
    """Every colocation in which `rsc` is the primary, its parents' and members' included."""
    return _collect(rsc, rsc, [], as_primary=True)


def all_this_with(rsc: Resource) -> list[Colocation]:
    """Every colocation in which `rsc` is the dependent, its parents' and members' included."""
    return _collect(rsc, rsc, [], as_primary=False)


def _collect(rsc: Resource, orig: Resource, found: list[Colocation], as_primary: bool) -> list[Colocation]:
    """Add those colocations of `rsc` that count for `orig`, which is `rsc` itself, inside it, or in a group with it."""
    own = rsc.with_this if as_primary else rsc.this_with
    is_group = rsc.variant == Variant.GROUP
    if rsc is not orig and not rsc.children:
        for colocation in own:
            if colocation.explicit:
                add_colocation(found, colocation, as_primary)
    elif is_group and rsc is not orig and orig is not rsc.children[-1 if as_primary else 0]:
        # Others follow a group's last member, and its first follows others. A later member does so only behind an unmanaged one.
        if own and not as_primary and not all(one.managed for one in takewhile(lambda one: one is not orig, rsc.children)):
            for colocation in own:
                if colocation.score == INFINITY:
                    add_colocation(found, colocation, as_primary)
    elif rsc.settled is None and (rsc.replicas is None or _shares(rsc, orig)):
        add_colocations(found, own, as_primary)
        if rsc.parent is not None:
            _collect(rsc.parent, orig, found, as_primary)
        for member in rsc.children if is_group and rsc.colocated else ():
            if member is not orig:
                _collect(member, orig, found, as_primary)
    return found


def _shares(bundle: Resource, orig: Resource) -> bool:
    """Whether a bundle's colocations are those of `orig`: the bundle's and its containers'; once roles are chosen, also
    those of what runs inside."""
    if orig is bundle or orig.replica_container:
        return True
    clone = bundle.bundle_data().clone
    if clone is None or not clone.promotable or orig.top() is not clone:
        return False
    return clone.clone_data().constrained if orig is clone else not orig.unassigned


def has_influence(colocation: Colocation, instance: Resource | None = None) -> bool:
    """Whether the dependent may influence the node of the primary (`instance` of it)."""
    primary = instance or colocation.primary
    if colocation.dependent.nesting_allowed and not primary.failed and len(primary.active_nodes) == 1:
        # A bundle's connection moves without harm, its container does not.
        return False
    return colocation.influence or not primary.active_nodes


def role_holder(rsc: Resource) -> Resource:
    """Whose role counts: a container's is that of what runs inside."""
    bundle = rsc.bundle() if rsc.replica_container else None
    for replica in () if bundle is None or bundle.replicas is None else bundle.replicas.all:
        if replica.container is rsc and replica.child is not None:
            return replica.child
    return rsc


def affects(dependent: Resource, primary: Resource, colocation: Colocation, preview: bool = False) -> Affects:
    """What `colocation` decides for `dependent` at this point of the assignment."""
    if not preview and primary.unassigned:
        return Affects.NOTHING
    dependent_holder, primary_holder = role_holder(dependent), role_holder(primary)
    parent, assigned = dependent_holder.parent, not dependent_holder.unassigned
    if colocation.dependent_role >= Role.UNPROMOTED and parent is not None and parent.promotable and assigned:
        return Affects.ROLE
    if not preview and not dependent.unassigned:
        return Affects.NOTHING
    for wanted, actual in ((colocation.dependent_role, dependent_holder), (colocation.primary_role, primary_holder)):
        if wanted not in (Role.UNKNOWN, actual.next_role):
            return Affects.NOTHING
    return Affects.LOCATION


def node_attribute(node: Node | None, attribute: str, rsc: Resource, assigned: bool = True) -> str | None:
    """A node's attribute as a resource sees it: with container-attribute-target=host, that of a guest's host (where its
    launcher is assigned, or is now)."""
    if node is None:
        return None
    launcher = node.launcher
    if launcher is None or rsc.meta.get("container-attribute-target", "").lower() != "host":
        return node.attrs.get(attribute)
    return _host_attribute(launcher, attribute, assigned)


def _host_attribute(launcher: Resource, attribute: str, assigned: bool) -> str | None:
    """An attribute of the node where a launcher is to be, or is now."""
    host = launcher.assigned
    if not assigned:
        host = launcher.active_nodes[0] if launcher.active_nodes else None
    return None if host is None else host.attrs.get(attribute)


def node_value(node: Node | None, attribute: str, rsc: Resource) -> str:
    """The node attribute that a colocation compares for `rsc`, in lower case (nodes' names by default). What is colocated
    with what runs in a bundle can't run in the container, but where the container is."""
    if node is not None and node.launcher is None:
        value = node.attrs.get(attribute)
        return "\0none" if value is None else value.lower()
    bundle = rsc.bundle()
    inside = bundle is not None and bundle.replicas is not None and rsc.top() is bundle.replicas.clone
    if node is not None and node.is_bundle_node and inside and node.launcher is not None:
        value = _host_attribute(node.launcher, attribute, assigned=True)
    else:
        value = node_attribute(node, attribute, rsc)
    return ("" if node is None else "\0none") if value is None else value.lower()


def values_of(cluster: Cluster, attribute: str, rsc: Resource) -> dict[Node, str]:
    """`node_value` for every node. (Only the values of guests depend on the resource.)"""
    plain = cluster.values.get(attribute)
    if plain is None:
        plain = {node: node_value(node, attribute, rsc) for node in cluster.nodes if node.launcher is None}
        cluster.values[attribute] = plain
    guests = cluster.nodes if len(plain) < len(cluster.nodes) else ()
    return plain | {node: node_value(node, attribute, rsc) for node in guests if node not in plain} if guests else plain


def _apply_to_scores(cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> None:
    """The primary has been placed: raise or lower the dependent's scores there."""
    score = colocation.score
    if primary.assigned is None and score < 0:
        return
    wanted = node_value(primary.assigned, colocation.node_attribute, primary)
    values = values_of(cluster, colocation.node_attribute, dependent)
    table = copy_table(dependent.allowed)
    for entry in table.values():
        if primary.assigned is None:
            entry.score = add_scores(-score, entry.score)
        elif values[entry.node] == wanted:
            if score < INFINITY:
                entry.score = add_scores(score, entry.score)
        elif score >= INFINITY:
            entry.score = -INFINITY
    if abs(score) >= INFINITY or any_available(table):
        _note_changes(cluster, dependent, table, colocation)
        dependent.allowed = table


def _note_changes(cluster: Cluster, rsc: Resource, table: dict[str, Allowed], colocation: Colocation) -> None:
    """The reasons for a table that replaces a resource's own."""
    if not cluster.tells:
        return
    other = colocation.primary if colocation.primary is not rsc else colocation.dependent
    for node_id, entry in table.items():
        old = rsc.allowed.get(node_id)
        change = entry.score - (0 if old is None else old.score)
        if change:
            change = entry.score if abs(entry.score) >= INFINITY else max(-INFINITY, min(INFINITY, change))
            sentence = f"{rsc.id} is colocated with {other.id} ({colocation.id})"
            note(cluster, rsc, entry.node, change, colocation.id, sentence)


def _apply_to_priority(dependent: Resource, primary: Resource, colocation: Colocation) -> int:
    """Roles: an instance gains or loses promotion priority by where the primary is; returns the change."""
    if dependent.assigned is None:
        return 0
    if primary.assigned is not None and colocation.primary_role not in (Role.UNKNOWN, role_holder(primary).next_role):
        return 0
    sign = 1
    attribute = colocation.node_attribute
    if node_value(dependent.assigned, attribute, dependent) != node_value(primary.assigned, attribute, primary):
        if colocation.score != INFINITY or colocation.dependent_role != Role.PROMOTED:
            return 0
        sign = -1
    elif colocation.dependent_role == Role.UNPROMOTED:
        sign = -1
    change = sign * colocation.score
    dependent.priority = add_scores(change, dependent.priority)
    return change


HELD = -100 * INFINITY
"""Marks a score that would have become negative on a node where only positive ones may be added."""


def _best_scores(cluster: Cluster, source: Resource, colocation: Colocation) -> dict[str, int]:
    """The best score of `source` on available nodes, for each value of the colocation's attribute."""
    table = source.allowed
    parent = source.parent
    is_later_member = parent is not None and parent.variant == Variant.GROUP and source is not parent.children[0]
    if is_later_member and source is colocation.dependent and colocation.explicit:
        # A member placed by an explicit colocation must respect the locations of its group, which later members don't carry.
        table = copy_table(table)
        for location in reversed(cluster.locations):
            if location.rsc is not parent or location.role not in (Role.UNKNOWN, source.next_role):
                continue
            for node, points in location.scores:
                entry = table.get(node.id)
                if entry is None:
                    table[node.id] = Allowed(node, points)
                else:
                    entry.score = add_scores(entry.score, points)

    values = values_of(cluster, colocation.node_attribute, source)
    best: dict[str, int] = {}
    for entry in table.values():
        if entry.node.available():
            value = values[entry.node]
            if entry.score > best.get(value, -INFINITY - 1):
                best[value] = entry.score

    return best


def _draws(colocation: Colocation, points: int) -> bool:
    """An anti-colocation with a resource that may not run there anyway adds nothing, except where the dependent has a
    single node left and the primary is not too sticky."""
    table, is_loose = colocation.dependent.allowed, colocation.primary.stickiness < -points
    return is_loose and has_influence(colocation) and sum(entry.score >= 0 for entry in table.values()) == 1


def _chained_factor(factor: float, chained: Colocation) -> float:
    """The factor after one more colocation."""
    if factor == 1.0 and chained.score == INFINITY:
        return 1.0
    return float32(float32(factor * chained.score) / INFINITY)


def applied(
    cluster: Cluster, table: dict[str, Allowed], source: Resource, colocation: Colocation, factor: float, nonnegative: bool
) -> dict[str, Allowed] | None:
    """The table that a walk from `source` on ends with, if adding everything at once gives the same; otherwise None."""
    draw = _draw_of(cluster, source, colocation, factor)
    if draw is None:
        return None
    left = False
    for entry in table.values():
        pull = draw[entry.node]
        if not _is_plain_sum(pull, entry.score, nonnegative):
            return None
        left = left or (not pull.bans and entry.score + pull.low >= 0 and entry.node.available())
    if not left:
        return None
    found = copy_table(table)
    for entry in found.values():
        pull = draw[entry.node]
        if pull.bans or entry.score <= -INFINITY:
            entry.score = -INFINITY
        else:
            entry.score = INFINITY if pull.binds or entry.score >= INFINITY else entry.score + pull.total
    return found


def _is_plain_sum(pull: Pull, score: int, nonnegative: bool) -> bool:
    """Whether step by step gives the same as all steps at once."""
    if score == HELD:
        return False
    if score <= -INFINITY:
        return True
    if score >= INFINITY or pull.bans:
        return not pull.bans or not nonnegative or score + pull.high < 0
    low, high = score + pull.low, score + pull.high
    if nonnegative and (low < 0 if score >= 0 else high >= 0):
        return False
    return low > -INFINITY and high < INFINITY


def forget_draws(cluster: Cluster, rsc: Resource) -> None:
    """A resource has, or may have, another table, or role: what was summed up with it in it no longer holds."""
    waiting = [rsc]
    while waiting:
        one = waiting.pop()
        cluster.draws.pop(one, None)
        waiting.extend(cluster.draw_users.pop(one, ()))


def _draw_of(cluster: Cluster, source: Resource, colocation: Colocation, factor: float) -> Draw | None:
    """What `source` and everything after it adds; None if it is not the same for all resources before it."""
    if source.updating_nodes or source.top().variant > Variant.GROUP or source.settled is not None:
        return None
    key = (colocation, factor)
    known = cluster.draws.setdefault(source, {})
    if key not in known:
        source.updating_nodes = True
        made = _sum_up(cluster, source, colocation, factor)
        source.updating_nodes = False
        known[key] = made
    return known[key]


def _sum_up(cluster: Cluster, source: Resource, colocation: Colocation, factor: float) -> Draw | None:
    if any(node.launcher is not None for node in cluster.nodes):
        return None
    if source.variant == Variant.GROUP:
        first = source.children[0]
        cluster.draw_users.setdefault(first, {})[source] = None
        return _draw_of(cluster, first, colocation, factor)
    found = _own(cluster, source, colocation, factor)
    for chained in all_with_this(source):
        if has_influence(chained):
            other = chained.dependent
            cluster.draw_users.setdefault(other, {})[source] = None
            more = _draw_of(cluster, other, chained, _chained_factor(factor, chained))
            if more is None:
                return None
            found = {node: _joined(pull, more[node]) for node, pull in found.items()}
    return found


def _own(cluster: Cluster, source: Resource, colocation: Colocation, factor: float) -> Draw:
    """One step: what `source` itself adds for each node."""
    best = _best_scores(cluster, source, colocation)
    found: Draw = {}
    for node, value in values_of(cluster, colocation.node_attribute, source).items():
        points = best.get(value, -INFINITY)
        added = 0 if factor < 0 and points < 0 and not _draws(colocation, points) else scaled(factor, points)
        finite = added if abs(added) < INFINITY else 0
        found[node] = Pull(finite, min(finite, 0), max(finite, 0), added <= -INFINITY, added >= INFINITY)
    return found


def _joined(first: Pull, then: Pull) -> Pull:
    """One after the other. (Most add nothing.)"""
    if not any(then):
        return first
    total = first.total + then.total
    low, high = min(first.low, first.total + then.low), max(first.high, first.total + then.high)
    return Pull(total, low, high, first.bans or then.bans, first.binds or then.binds)


def _add_matching(
    cluster: Cluster, table: dict[str, Allowed], source: Resource, walk: ScoreWalk, colocation: Colocation, factor: float
) -> None:
    best = _best_scores(cluster, source, colocation)
    values = values_of(cluster, colocation.node_attribute, walk.target)
    scaled_points: dict[int, int] = {}
    for entry in table.values():
        if entry.score == HELD:
            continue
        points = best.get(values[entry.node], -INFINITY)
        if factor < 0 and points < 0 and not _draws(colocation, points):
            continue
        if points not in scaled_points:
            scaled_points[points] = scaled(factor, points)
        new = add_scores(scaled_points[points], entry.score)
        if not walk.nonnegative or new >= 0 or entry.score < 0:
            entry.score = new
        elif entry.score > 0:
            entry.score = HELD


def add_colocated_scores(
    cluster: Cluster, walk: ScoreWalk, source: Resource, colocation: Colocation | None, factor: float
) -> None:
    """Add the preferences of `source`, and of everything colocated with it in turn, to the walk's table."""
    if source.updating_nodes:
        return
    if walk.table is not None and colocation is not None and walk.active and not walk.this_with:
        at_once = applied(cluster, walk.table, source, colocation, factor, walk.nonnegative)
        if at_once is not None:
            walk.table = at_once
            return

    source.updating_nodes = True
    if walk.table is None:
        work = copy_table(source.allowed)
        walk.target = source
    else:
        assert colocation is not None
        work = copy_table(walk.table)
        _add_matching(cluster, work, source, walk, colocation, factor)

    if any_available(work):
        inner = ScoreWalk(walk.target, work, walk.nonnegative, active=True, this_with=walk.this_with)
        for chained in all_this_with(source) if walk.this_with else all_with_this(source):
            if not walk.this_with and not has_influence(chained):
                continue
            other = chained.primary if walk.this_with else chained.dependent
            other.act().add_colocated_scores(cluster, inner, other, chained, _chained_factor(factor, chained))
        assert inner.table is not None
        work = inner.table
    elif walk.active:
        source.updating_nodes = False
        return

    if walk.nonnegative:
        for entry in work.values():
            if entry.score == HELD:
                entry.score = 1

    walk.table = work
    source.updating_nodes = False


def walk_from(cluster: Cluster, walk: ScoreWalk, source: Resource, colocation: Colocation) -> dict[str, Allowed]:
    """The walk's table with the preferences of `source`, which is one end of `colocation`."""
    source.act().add_colocated_scores(cluster, walk, source, colocation, float32(colocation.score / INFINITY))
    assert walk.table is not None
    return walk.table


def add_dependent_scores(cluster: Cluster, colocation: Colocation, primary: Resource) -> None:
    """Add the node preferences of the dependent of `colocation` to its primary's scores."""
    if not has_influence(colocation):
        return
    walk = ScoreWalk(primary, copy_table(primary.allowed), primary.variant == Variant.CLONE, active=True)
    table = walk_from(cluster, walk, colocation.dependent, colocation)
    _note_changes(cluster, primary, table, colocation)
    primary.allowed = table


def colocate_with_primitive(cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> int:
    affected = affects(dependent, primary, colocation)
    if affected == Affects.LOCATION:
        _apply_to_scores(cluster, dependent, primary, colocation)
    return _apply_to_priority(dependent, primary, colocation) if affected == Affects.ROLE else 0


def colocate_with_each(cluster: Cluster, dependent: Resource, parts: list[Resource], colocation: Colocation) -> int:
    """An advisory colocation with a resource of several parts counts for each of them."""
    change = 0
    for part in parts:
        change = add_scores(change, part.act().colocate_with(cluster, dependent, part, colocation))
    return change
