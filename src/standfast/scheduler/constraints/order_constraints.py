"""Unpacks rsc_order constraints and their resource sets. apply_orderings.py applies them."""

from __future__ import annotations

from enum import Enum, auto

from lxml import etree

from standfast.base.cib_values import parse_int_or_default, parse_score
from standfast.base.configuration_reader import resolve_id_ref
from standfast.base.report import warning
from standfast.scheduler.actions.action_table import add_ordering, get_or_create_pseudo_action, order_tasks
from standfast.scheduler.cluster_model import Cluster, Resource, Variant
from standfast.scheduler.cluster_options import is_true, parse_bool
from standfast.scheduler.constraints.resource_references import (
    expand_tags,
    find_constraint_resource,
    report_constraint_error,
    report_constraint_warning,
    report_ignored_constraint,
    report_missing_resource,
    resource_set_members,
)
from standfast.scheduler.flags_and_policies import Order

INVERSE_TASKS = {"start": "stop", "promote": "demote", "promoted": "demoted", "running": "stopped"}
INVERSE_TASKS |= {down: up for up, down in INVERSE_TASKS.items()}


ORDERABLE_TASKS = frozenset(("start", "stop", "promote", "demote"))


class OrderKind(Enum):
    """The `kind` attribute of an ordering constraint, which says how strictly it is enforced."""

    OPTIONAL = auto()
    MANDATORY = auto()
    SERIALIZE = auto()


class OrderSymmetry(Enum):
    """Says whether an ordering also applies in reverse, as when resources stop in the opposite order of their start.

    INVERSE marks the reverse ordering that is generated from a SYMMETRIC one.
    """

    ASYMMETRIC = auto()
    SYMMETRIC = auto()
    INVERSE = auto()


def _parse_order_kind(cluster: Cluster, element: etree._Element) -> OrderKind:
    kind = element.get("kind")
    if kind is None:
        # Legacy configurations use a score instead of "kind". A score of 0 means Optional.
        score = element.get("score")
        if score is not None:
            what = "Support for 'score' in rsc_order is deprecated and will be removed in a future release (use 'kind' instead)"
            cluster.add_report_once("order score", warning("scheduler.deprecated", what, where=element.get("id") or ""))
        return OrderKind.OPTIONAL if score is not None and parse_score(score) in (0, None) else OrderKind.MANDATORY
    known_kinds = {"Optional": OrderKind.OPTIONAL, "Mandatory": OrderKind.MANDATORY, "Serialize": OrderKind.SERIALIZE}
    if kind not in known_kinds:
        name = element.get("id", "missing ID")
        report_constraint_error(
            cluster, element, f"Resetting 'kind' for constraint {name} to 'Mandatory' because '{kind}' is not valid"
        )
    return known_kinds.get(kind, OrderKind.MANDATORY)


def _parse_symmetry(cluster: Cluster, element: etree._Element, parent_kind: OrderKind, parent_value: str | None) -> OrderSymmetry:
    kind = parent_kind
    if element.get("kind") is not None or element.get("score") is not None:
        kind = _parse_order_kind(cluster, element)
    stated = parse_bool(element.get("symmetrical"))
    if stated is None and parent_value is not None:
        stated = is_true(parent_value)
    if stated and kind == OrderKind.SERIALIZE:
        what = f"Ignoring symmetrical for '{element.get('id')}' because not valid with kind of 'Serialize'"
        report_constraint_warning(cluster, element, what)
    return OrderSymmetry.ASYMMETRIC if stated is False or kind == OrderKind.SERIALIZE else OrderSymmetry.SYMMETRIC


def _ordering_flags(kind: OrderKind, first_task: str, symmetry: OrderSymmetry) -> int:
    if kind == OrderKind.OPTIONAL:
        return Order.ORDERED
    if kind == OrderKind.SERIALIZE:
        return Order.SERIALIZE
    if symmetry == OrderSymmetry.ASYMMETRIC:
        return Order.ORDERED | Order.ASYMMETRIC
    if symmetry == OrderSymmetry.INVERSE:
        return Order.ORDERED | Order.THEN_IMPLIES_FIRST
    up = first_task in ("start", "promote", "running", "promoted")
    return Order.ORDERED | Order.FIRST_IMPLIES_THEN | (Order.UNRUNNABLE_FIRST_BLOCKS if up else 0)


def _unpack_ordering(cluster: Cluster, constraint: etree._Element) -> None:
    """Unpack one rsc_order constraint between two resources, between tags, or along a chain of resource sets."""
    expanded = expand_tags(cluster, constraint, {"first": "first-action", "then": "then-action"}, all_become_sets=True)
    if expanded is None:
        return

    kind = _parse_order_kind(cluster, expanded)
    symmetry = _parse_symmetry(cluster, expanded, kind, None)
    last: etree._Element | None = None
    for element in expanded.iterchildren("resource_set"):
        resolved = resolve_id_ref(cluster, element)
        if resolved is None or not _order_within_set(cluster, constraint, resolved, kind):
            return
        if last is not None:
            if not _order_resource_sets(cluster, last, resolved, kind, symmetry):
                return
            if symmetry == OrderSymmetry.SYMMETRIC and not _order_resource_sets(
                cluster, resolved, last, kind, OrderSymmetry.INVERSE
            ):
                return
        last = resolved

    if last is None:
        _order_resource_pair(cluster, constraint, kind, symmetry)


def _order_resource_pair(cluster: Cluster, constraint: etree._Element, kind: OrderKind, symmetry: OrderSymmetry) -> None:
    first = _find_first_or_then_resource(cluster, constraint, "first")
    then = None if first is None else _find_first_or_then_resource(cluster, constraint, "then")
    if first is None or then is None:
        return

    first_task = constraint.get("first-action") or "start"
    then_task = constraint.get("then-action") or first_task
    flags = _ordering_flags(kind, first_task, symmetry)
    restarts = kind == OrderKind.OPTIONAL and then.meta.get("restart-type", "").lower() == "restart"
    if restarts:  # As in Pacemaker 2.1's handle_restart_type.
        flags |= Order.FIRST_IMPLIES_THEN
    for task in (first_task, then_task):
        if task not in ORDERABLE_TASKS:
            report_constraint_warning(cluster, constraint, f"Unknown action '{task}' specified in order constraint")

    if first is then and first_task == then_task:
        report_ignored_constraint(cluster, constraint, f"resource '{first.id}' cannot be ordered relative to itself")
        return

    least = _required_clone_instance_count(cluster, first, constraint)
    if least > 0:
        name = f"clone-one-or-more:{constraint.get('id')}"
        _order_after_n_runnable_actions(
            cluster, name, least, [(instance, first_task) for instance in first.children], [(then, then_task)], flags
        )
    else:
        order_tasks(cluster, first, first_task, then, then_task, flags)

    if symmetry != OrderSymmetry.SYMMETRIC:
        return
    if first_task not in INVERSE_TASKS or then_task not in INVERSE_TASKS:
        report_constraint_warning(
            cluster, constraint, f"Cannot invert constraint '{constraint.get('id')}' (please specify inverse manually)"
        )
        return

    flags = _ordering_flags(kind, INVERSE_TASKS[first_task], OrderSymmetry.INVERSE)
    if restarts:
        flags |= Order.THEN_IMPLIES_FIRST
    order_tasks(cluster, then, INVERSE_TASKS[then_task], first, INVERSE_TASKS[first_task], flags)


def _find_first_or_then_resource(cluster: Cluster, constraint: etree._Element, attribute: str) -> Resource | None:
    """Return the resource named by the constraint's `attribute` ("first" or "then"). Report an error if there is none."""
    name = constraint.get(attribute)
    found = find_constraint_resource(cluster, name)
    if name is None:
        report_constraint_error(cluster, constraint, f"Ignoring constraint '{constraint.get('id')}' without {attribute}")
    elif found is None:
        report_missing_resource(cluster, constraint, name)
    return found


def _required_clone_instance_count(cluster: Cluster, first: Resource, constraint: etree._Element) -> int:
    """Return how many instances of the clone `first` must run before its dependents start, or 0 if all must run."""
    if first.variant != Variant.CLONE:
        return 0
    clone_min = first.meta.get("clone-min")
    if clone_min is not None:
        return max(0, parse_int_or_default(clone_min, 0))
    if parse_bool(constraint.get("require-all")) is not None:
        what = "Support for require-all in ordering constraints is deprecated and will be removed in a future release"
        what += " (use clone-min clone meta-attribute instead)"
        cluster.add_report_once("require-all", warning("scheduler.deprecated", what, where=constraint.get("id") or ""))
    return 1 if parse_bool(constraint.get("require-all")) is False else 0


def _order_after_n_runnable_actions(
    cluster: Cluster,
    name: str,
    min_runnable: int,
    before: list[tuple[Resource, str]],
    after: list[tuple[Resource, str]],
    flags: int,
) -> None:
    """Order the actions in `after` behind those in `before`, of which only `min_runnable` need to be runnable.

    The two lists are linked through one pseudo-action called `name`.
    """
    point = get_or_create_pseudo_action(cluster, name)
    point.required_runnable_before = min_runnable
    for first in before:
        add_ordering(cluster, first, point, Order.MIN_RUNNABLE | Order.FIRST_IMPLIES_THEN_GRAPHED)
    for then in after:
        add_ordering(cluster, point, then, flags | Order.UNRUNNABLE_FIRST_BLOCKS)


def _resource_set_members(cluster: Cluster, resource_set: etree._Element) -> list[Resource] | None:
    """Return the resources in a resource set, or None if any of them does not exist."""
    found = list(resource_set_members(cluster, resource_set))
    return None if None in found else [rsc for rsc in found if rsc is not None]


def _order_within_set(cluster: Cluster, constraint: etree._Element, resource_set: etree._Element, parent_kind: OrderKind) -> bool:
    members = _resource_set_members(cluster, resource_set)
    if members is None:
        return False

    task = resource_set.get("action") or "start"
    kind = _parse_order_kind(cluster, resource_set) if resource_set.get("kind") is not None else parent_kind
    sequential = resource_set.get("sequential") is None or is_true(resource_set.get("sequential"))
    symmetry = _parse_symmetry(cluster, resource_set, parent_kind, constraint.get("symmetrical"))
    flags = _ordering_flags(kind, task, symmetry)
    if len(members) == 1:
        return True

    for index, rsc in enumerate(members):
        if kind == OrderKind.SERIALIZE:
            for other in members[index + 1 :]:
                order_tasks(cluster, rsc, task, other, task, flags)
        elif sequential and index > 0:
            order_tasks(cluster, members[index - 1], task, rsc, task, flags)

    if symmetry == OrderSymmetry.ASYMMETRIC or task not in INVERSE_TASKS:
        return True
    inverse = INVERSE_TASKS[task]
    flags = _ordering_flags(kind, inverse, OrderSymmetry.INVERSE)
    for index in range(1, len(members) if sequential else 0):
        order_tasks(cluster, members[index], inverse, members[index - 1], inverse, flags)
    return True


def _order_resource_sets(
    cluster: Cluster, first: etree._Element, then: etree._Element, kind: OrderKind, symmetry: OrderSymmetry
) -> bool:
    before, after = _resource_set_members(cluster, first), _resource_set_members(cluster, then)
    if before is None or after is None:
        return False

    first_task, then_task = first.get("action") or "start", then.get("action") or "start"
    if symmetry == OrderSymmetry.INVERSE:
        if first_task not in INVERSE_TASKS or then_task not in INVERSE_TASKS:
            return False
        first_task, then_task = INVERSE_TASKS[first_task], INVERSE_TASKS[then_task]

    require_all = parse_bool(first.get("require-all")) is not False or first_task in ("stop", "demote")
    flags = _ordering_flags(kind, first_task, symmetry)
    if not require_all:
        firsts, thens = [(rsc, first_task) for rsc in before], [(rsc, then_task) for rsc in after]
        _order_after_n_runnable_actions(cluster, f"one-or-more:{first.get('id')}", 1, firsts, thens, flags)
        return True

    inverse = symmetry == OrderSymmetry.INVERSE
    if is_true(first.get("sequential")):
        before = before[:1] if inverse else before[-1:]
    if is_true(then.get("sequential")):
        after = after[-1:] if inverse else after[:1]
    for one in before:
        for other in after:
            order_tasks(cluster, one, first_task, other, then_task, flags)

    return True
