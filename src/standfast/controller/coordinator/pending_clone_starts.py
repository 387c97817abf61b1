"""Keeps the order constraints of a clone in force while its instances are still starting.

The scheduler treats a clone as started once the starts of its instances are pending. Like Pacemaker's, it then omits the
clone's `running` action, for which the dependent resources would wait. Pacemaker plans again only after those starts have
ended. This controller may plan earlier (overlapping_transitions.py), so it must restore the order itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.scheduler.plan_result import Action, Plan

_RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")
_CLONE_TAGS = ("clone", "master", "bundle")


def with_waits_for_starting_clones(plan: Plan, root: Element, in_progress: Iterable[Action]) -> Plan:
    """Return `plan`, changed so that the resources which are ordered after a clone wait for its starts in `in_progress`."""
    starting = {(action.resource, action.node) for action in in_progress if action.operation == "start"}
    if not starting:
        return plan
    # A start that still has inputs is no mere repetition of the pending one, and the scheduler has ordered it as usual.
    pending_starts = [
        action
        for action in plan.graph.actions
        if action.operation == "start" and (action.resource, action.node) in starting and not action.inputs
    ]
    awaited_ids: dict[str, list[int]] = {}
    for start in pending_starts:
        for resource in resources_ordered_after_clone_start(root, start.resource.partition(":")[0]):
            awaited_ids.setdefault(resource, []).append(start.id)

    actions = []
    for action in plan.graph.actions:
        awaited = awaited_ids.get(action.resource.partition(":")[0], ())
        if awaited and action.operation in ("start", "promote") and action not in pending_starts:
            actions.append(replace(action, inputs=tuple(sorted({*action.inputs, *awaited}))))
        else:
            actions.append(action)
    return replace(plan, graph=replace(plan.graph, actions=tuple(actions)))


def resources_ordered_after_clone_start(root: Element, primitive: str) -> set[str]:
    """Return the resources that an order constraint puts directly after the start of the clone that contains `primitive`.

    The result includes the members of those resources. It is empty if `primitive` is not cloned.
    """
    clones = [top for top in root.iterfind("configuration/resources/*") if top.tag in _CLONE_TAGS]
    clone = next((each for each in clones if primitive in _resource_ids_in(each)), None)
    if clone is None:
        return set()
    own_ids = _resource_ids_in(clone)
    later_ids: set[str] = set()
    for constraint in root.iterfind("configuration/constraints/rsc_order"):
        if constraint.get("kind") == "Serialize":
            continue
        for first, then in _pairs_ordered_after_a_start(constraint):
            if not own_ids.isdisjoint(_expand_reference(root, first)):
                later_ids |= _expand_reference(root, then)
    found: set[str] = set()
    for resource in root.iterfind("configuration/resources//*"):
        if resource.tag in _RESOURCE_TAGS and resource.get("id") in later_ids:
            found |= _resource_ids_in(resource)
    return found - own_ids


def _pairs_ordered_after_a_start(constraint: Element) -> Iterator[tuple[str, str]]:
    """Yield each pair of references (first, then) in which `then` waits for the start of `first`."""
    if "first" in constraint.attrib and constraint.get("first-action", "start") == "start":
        yield constraint.get("first", ""), constraint.get("then", "")
    earlier: list[str] = []
    for resource_set in constraint.iterfind("resource_set"):
        is_start = resource_set.get("action", "start") == "start"
        is_sequential = is_true(resource_set.get("sequential", "true"))
        members = [reference.get("id", "") for reference in resource_set.iterfind("resource_ref")]
        for member in members:
            yield from ((first, member) for first in earlier)
            if is_start and is_sequential:
                earlier.append(member)
        # With require-all=false, the start of any other member is enough for the later sets.
        if is_start and not is_sequential and is_true(resource_set.get("require-all", "true")):
            earlier += members


def _expand_reference(root: Element, reference: str) -> set[str]:
    """Return `reference` and the ids of the resources that it stands for if it names a tag or a template."""
    ids = {reference}
    for tag in root.iterfind("configuration/tags/tag"):
        if tag.get("id") == reference:
            ids |= {tagged.get("id", "") for tagged in tag}
    from_templates = root.iterfind("configuration/resources//primitive[@template]")
    return ids | {primitive.get("id", "") for primitive in from_templates if primitive.get("template") in ids}


def _resource_ids_in(resource: Element) -> set[str]:
    return {part.get("id", "") for part in resource.iter(*_RESOURCE_TAGS)}
