"""Unpacks rsc_colocation constraints and their resource sets. placement/colocation_scores.py applies them."""

from __future__ import annotations

from lxml import etree

from standfast.base.cib_values import INFINITY, parse_score
from standfast.base.configuration_reader import resolve_id_ref
from standfast.base.report import warning
from standfast.scheduler.actions.action_table import order_tasks
from standfast.scheduler.cluster_model import Cluster, Colocation, Resource
from standfast.scheduler.cluster_options import Role, parse_bool
from standfast.scheduler.constraints.resource_references import (
    expand_tags,
    find_constraint_resource,
    parse_constraint_role,
    report_constraint_error,
    report_constraint_warning,
    report_ignored_constraint,
    report_missing_resource,
    tag_or_template_members,
)
from standfast.scheduler.flags_and_policies import Order
from standfast.scheduler.placement.colocation_scores import insert_colocation_by_priority


def new_colocation(
    cluster: Cluster,
    source: str,
    score: int,
    dependent: Resource,
    primary: Resource,
    roles: tuple[str | None, str | None] = (None, None),
    attribute: str | None = None,
    influence: bool = True,
    explicit: bool = True,
) -> None:
    """Add a colocation unless its score is 0. For -INFINITY, also order each resource's stop before the other's start."""
    parsed = [parse_constraint_role(text) for text in roles]
    if score == 0 or parsed[0] is None or parsed[1] is None:
        return

    if attribute:
        cluster.notes.attributes_read.add(attribute)
    made = Colocation(source, score, dependent, primary, parsed[0], parsed[1], attribute or "#uname", influence, explicit)
    insert_colocation_by_priority(dependent.this_with, made, as_primary=False)
    insert_colocation_by_priority(primary.with_this, made, as_primary=True)
    if score <= -INFINITY:
        _order_anti_colocation(cluster, dependent, made.dependent_role, primary, made.primary_role)
        _order_anti_colocation(cluster, primary, made.primary_role, dependent, made.dependent_role)


def _order_anti_colocation(cluster: Cluster, first: Resource, first_role: Role, then: Resource, then_role: Role) -> None:
    leaving = {Role.PROMOTED: ["demote"], Role.UNPROMOTED: ["stop", "promote"]}.get(first_role, ["stop"])
    entering = {Role.PROMOTED: ["promote"], Role.UNPROMOTED: ["start", "demote"]}.get(then_role, ["start"])
    for first_task in leaving:
        for then_task in entering:
            order_tasks(cluster, first, first_task, then, then_task, Order.IF_REQUIRED_ON_SAME_NODE)


def _parse_influence_attribute(cluster: Cluster, constraint: etree._Element, rsc: Resource) -> bool:
    text = constraint.get("influence")
    stated = parse_bool(text)
    if text is not None and stated is None:
        what = f"Constraint '{constraint.get('id')}' has invalid value for influence (using default)"
        report_constraint_error(cluster, constraint, what)
    return rsc.critical if stated is None else stated


def _unpack_colocation(cluster: Cluster, constraint: etree._Element) -> None:
    """Unpack one rsc_colocation constraint, which may name two resources, a resource and a tag, or several resource sets."""
    if _colocates_two_tags(cluster, constraint):
        report_ignored_constraint(cluster, constraint, "two templates or tags cannot be colocated")
        return
    expanded = expand_tags(cluster, constraint, {"rsc": "rsc-role", "with-rsc": "with-rsc-role"}, all_become_sets=True)
    if expanded is None:
        return

    score = parse_score(expanded.get("score"), 0, cluster.health_scores)
    if score is None:
        name = constraint.get("id")
        report_constraint_error(
            cluster, constraint, f"Ignoring colocation {name} because '{expanded.get('score')}' is not a valid score"
        )
        return

    last: etree._Element | None = None
    for element in expanded.iterchildren("resource_set"):
        resolved = resolve_id_ref(cluster, element)
        if resolved is None:
            return
        _colocate_within_set(cluster, constraint, resolved, score)
        if last is not None:
            _colocate_sets(cluster, constraint, last, resolved, score)
        last = resolved

    if last is None:
        _colocate_pair(cluster, constraint, score)


def _colocates_two_tags(cluster: Cluster, constraint: etree._Element) -> bool:
    names = [constraint.get(end) or "" for end in ("rsc", "with-rsc")]
    has_sets = constraint.find("resource_set") is not None
    return not has_sets and all(
        find_constraint_resource(cluster, name) is None and tag_or_template_members(cluster, name) for name in names
    )


def _colocate_pair(cluster: Cluster, constraint: etree._Element, score: int) -> None:
    dependent, primary = (find_constraint_resource(cluster, constraint.get(name)) for name in ("rsc", "with-rsc"))
    if dependent is None or primary is None:
        report_missing_resource(cluster, constraint, constraint.get("rsc" if dependent is None else "with-rsc") or "(null)")
        return

    if parse_bool(constraint.get("symmetrical")):
        report_constraint_warning(cluster, constraint, "The colocation constraint 'symmetrical' attribute has been removed")
    roles = (constraint.get("rsc-role"), constraint.get("with-rsc-role"))
    wrong = next((role for role in roles if parse_constraint_role(role) is None), None) if score != 0 else None
    if wrong is not None:
        report_constraint_error(cluster, constraint, f"Ignoring constraint {constraint.get('id')}: Invalid role '{wrong}'")
    source, influence = constraint.get("id") or "", _parse_influence_attribute(cluster, constraint, dependent)
    new_colocation(cluster, source, score, dependent, primary, roles, constraint.get("node-attribute"), influence)


def _set_members_up_to_first_unknown(cluster: Cluster, resource_set: etree._Element) -> list[Resource]:
    """Return the resources in a set, stopping with an error report at the first one that does not exist."""
    found = []
    for ref in resource_set.iterchildren("resource_ref"):
        rsc = find_constraint_resource(cluster, ref.get("id"))
        if rsc is None:
            what = f"Ignoring {ref.get('id')} and later resources in set {resource_set.get('id')}: No such resource"
            report_constraint_error(cluster, resource_set, what)
            break
        found.append(rsc)
    return found


def _is_sequential(resource_set: etree._Element) -> bool:
    return parse_bool(resource_set.get("sequential")) is not False


def _colocate_within_set(cluster: Cluster, constraint: etree._Element, resource_set: etree._Element, score: int) -> None:
    """Colocate each member of a sequential set with its predecessor or, for a negative score, with all earlier members."""
    text, source = resource_set.get("score"), resource_set.get("id") or ""
    local = parse_score(text, score, cluster.health_scores)
    if local is None:
        what = f"Ignoring colocation '{constraint.get('id')}' for set '{source}' because '{text}' is not a valid score"
        report_constraint_error(cluster, constraint, what)

    if local is None or local == 0 or not _is_sequential(resource_set):
        return
    role = resource_set.get("role")
    with_previous = (resource_set.get("ordering") or "group").lower() == "group"
    if local > 0 and not with_previous:
        what = f"Support for 'ordering' other than 'group' in resource_set (such as {source}) is deprecated"
        told = warning("scheduler.deprecated", f"{what} and will be removed in a future release", where=source)
        cluster.add_report_once("set ordering", told)

    members = _set_members_up_to_first_unknown(cluster, resource_set)
    for index, rsc in enumerate(members):
        others = members[max(0, index - 1) : index] if local > 0 else members[:index]
        for other in others:
            pair = (rsc, other) if with_previous or local < 0 else (other, rsc)
            new_colocation(
                cluster, source, local, *pair, (role, role), influence=_parse_influence_attribute(cluster, constraint, rsc)
            )


def _colocate_sets(
    cluster: Cluster, constraint: etree._Element, first: etree._Element, second: etree._Element, score: int
) -> None:
    """Colocate the members of the set `first` with the members of the set `second`.

    If `first` is sequential, only its first member is used. If `second` is sequential, only its last member is used. A missing
    resource is reported and skipped.
    """
    if score == 0:
        return
    both = f"colocation of set {first.get('id')}", f"set {second.get('id')}"
    dependents, primaries = _colocated_member_ids(first, 0), _colocated_member_ids(second, -1)
    for wanted, names, which in ((first, dependents, "first"), (second, primaries, "last")):
        if _is_sequential(wanted) and names and find_constraint_resource(cluster, names[0]) is None:
            report_constraint_error(
                cluster, constraint, f"Ignoring {both[0]} with {both[1]} because {which} resource {names[0]} not found"
            )
            return

    roles = (first.get("role"), second.get("role"))
    for name in dependents:
        dependent = find_constraint_resource(cluster, name)
        if dependent is None:
            report_constraint_error(cluster, constraint, f"Ignoring {both[0]} resource {name} with {both[1]}: No such resource")
            continue
        influence = _parse_influence_attribute(cluster, constraint, dependent)
        for other in primaries:
            primary = find_constraint_resource(cluster, other)
            if primary is None:
                what = f"{both[0]} resource {name} with {both[1]} resource {other}"
                if _is_sequential(first):
                    what = f"set {first.get('id')} colocation with resource {other} in {both[1]}"
                report_constraint_error(cluster, constraint, f"Ignoring {what}: No such resource")
                continue
            new_colocation(cluster, constraint.get("id") or "", score, dependent, primary, roles, influence=influence)


def _colocated_member_ids(resource_set: etree._Element, index: int) -> list[str | None]:
    """Return the ids of a set's members. For a sequential set, return only the one at `index` (0 or -1)."""
    names = [ref.get("id") for ref in resource_set.iterchildren("resource_ref")]
    return [names[index]] if names and _is_sequential(resource_set) else names
