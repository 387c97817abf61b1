"""Skips unchanged resources, so that the cost of a plan grows with the size of the change rather than of the cluster.

The scheduler runs again after every change. If one run finds nothing to do for a resource, the resource is called settled.
While its inputs stay the same, the next run would reach the same result, and so does not plan that resource again.

A skipped resource still affects the others in two ways, and both effects are replayed. It adds to the number of resources on
its node, which breaks ties between nodes with equal scores. It also uses up action ids.

Invariant: the data cached for a resource equals what a full run on the current document would compute. This holds because the
decision for a set of resources that constraints link depends only on these inputs:

* Their own elements and the constraints that name them. A write to any of these replans the whole set (`on_element_changed`).
* Their histories on all nodes. A changed history replans the resource that owns it.
* Node states, and the node attributes that were read. A changed fail count or promotion score replans only its resource. Any
  other difference replans all resources.
* Options, defaults, templates, tags, tickets and the root's attributes. A write to any of these replans all resources.
* The number of resources on each node, if it broke a tie. These numbers are compared when the resource would be assigned.
* The time. A resource whose decision depends on the time, or that caused a report, is never skipped.

Actions of unlinked resources interact only through actions without a resource: fencing, shutdown and unfencing. A run with
such an action skips nothing. Nor does a run with utilization, shutdown locks, Pacemaker Remote nodes or bundles.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import fields

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.durations import interval_ms
from standfast.scheduler.check_resources import is_check
from standfast.scheduler.cluster_model import (
    Cluster,
    Node,
    Resource,
    SkippedCibParts,
    Variant,
    has_flag_recursive,
    primitives,
    walk_resources,
)
from standfast.scheduler.flags_and_policies import GRAPHED, OPTIONAL, SkippedResourceEffects
from standfast.scheduler.lone_boot import is_serving_alone
from standfast.scheduler.placement.utilization import uses_utilization
from standfast.scheduler.plan_result import Plan
from standfast.scheduler.unpack.fail_count_and_failure_timeout import strip_instance_number
from standfast.scheduler.unpack.history_entries import ParseCache, ResourceHistory

_RESOURCE_TAGS = ("primitive", "group", "clone", "master")
_RESOURCE_REFERENCE_ATTRIBUTES = ("rsc", "with-rsc", "first", "then")


def index_elements_by_id(root: etree._Element) -> dict[str, etree._Element]:
    """Index all elements outside the status section by id. If an id is duplicated, the first element wins."""
    found: dict[str, etree._Element] = {}
    for section in root:
        for element in section.iter("*") if section.tag != "status" else ():
            element_id = element.get("id")
            if element_id is not None:
                found.setdefault(element_id, element)
    return found


@dataclass(frozen=True, slots=True)
class LinkedResources:
    """A set of top-level resources linked by constraints, and those constraints, in document order."""

    tops: tuple[etree._Element, ...]
    constraints: tuple[etree._Element, ...]

    def contains_any(self, elements: set[etree._Element]) -> bool:
        """Return True if `elements` contains a resource or constraint that belongs to this set of linked resources."""
        return not elements.isdisjoint(self.tops) or not elements.isdisjoint(self.constraints)


class LinkedResourceIndex:
    """Groups the top-level resources into sets that are linked, directly or indirectly, by constraints.

    The scheduler may skip unchanged resources only if these sets are reliable, which the attribute `simple` says. It is True
    if all resource ids are unique and every constraint names only existing resources or tags.
    """

    def __init__(self, root: etree._Element) -> None:
        self.simple = True
        self.ids = index_elements_by_id(root)
        self.tops: dict[str, etree._Element] = {}
        self._owners: dict[str, etree._Element] = {}
        section = root.find("configuration/resources")
        for top in () if section is None else section.iterchildren("*"):
            if top.tag != "template":
                self._index_top_level_resource(top)
        self._tags = {
            tag.get("id") or "": [ref.get("id") or "" for ref in tag.iterchildren("obj_ref")]
            for tag in root.iterfind("configuration/tags/tag")
        }
        self.by_top = self._group_linked_resources(root.find("configuration/constraints"))

    def owner(self, name: str) -> etree._Element | None:
        """Return the top-level resource that is, or contains, the resource or instance called `name`."""
        return self._owners[name] if name in self._owners else self._owners.get(strip_instance_number(name))

    def _index_top_level_resource(self, top: etree._Element) -> None:
        self.simple = self.simple and top.tag in _RESOURCE_TAGS and bool(top.get("id"))
        self.tops.setdefault(top.get("id") or "", top)
        for element in top.iter(*_RESOURCE_TAGS):
            name = element.get("id") or ""
            self.simple = self.simple and name not in self._owners
            self._owners.setdefault(name, top)

    def _referenced_resources(self, constraint: etree._Element) -> list[etree._Element]:
        """Return the top-level resources that a constraint refers to."""
        names = []
        for element in constraint.iter("*"):
            if element.tag == "resource_ref":
                names.append(element.get("id") or "")
            names += [value for name in _RESOURCE_REFERENCE_ATTRIBUTES if (value := element.get(name)) is not None]
            self.simple = self.simple and element.get("rsc-pattern") is None
        found = []
        for meant in (one for name in names for one in ([name] if name in self._owners else self._tags.get(name, [name]))):
            top = self._owners.get(meant)
            if top is None:
                self.simple = False
            elif top not in found:
                found.append(top)
        return found

    def _group_linked_resources(self, section: etree._Element | None) -> dict[etree._Element, LinkedResources]:
        tops: dict[etree._Element, list[etree._Element]] = {top: [top] for top in self.tops.values()}
        named = [(one, self._referenced_resources(one)) for one in (() if section is None else section.iterchildren("*"))]
        for _, found in named:
            for other in found[1:]:
                ours, theirs = tops[found[0]], tops[other]
                if ours is not theirs:
                    small, large = sorted((ours, theirs), key=len)
                    large += small
                    for top in small:
                        tops[top] = large

        constraints: dict[int, list[etree._Element]] = {}
        for one, found in named:
            if found:
                constraints.setdefault(id(tops[found[0]]), []).append(one)

        by_top: dict[int, LinkedResources] = {}
        for top in self.tops.values():
            key = id(tops[top])
            if key not in by_top:
                # Sort the resources in their order in the CIB, so that two sets with the same members compare equal.
                members = tops[top] if len(tops[top]) == 1 else self._in_document_order(tops[top])
                by_top[key] = LinkedResources(tuple(members), tuple(constraints.get(key, ())))

        return {top: by_top[id(tops[top])] for top in self.tops.values()}

    def _in_document_order(self, members: list[etree._Element]) -> list[etree._Element]:
        wanted = set(members)
        return [top for top in self.tops.values() if top in wanted]


def _can_plan_resources_independently(cluster: Cluster) -> bool:
    """Return True if resources with no constraint between them cannot affect each other's placement or actions.

    That is not so if the cluster uses a feature such as utilization, shutdown locks, unfencing or remote nodes.
    After a lone boot or a rejoin, a resource also depends on the checks that its rules refer to.
    """
    return not (
        uses_utilization(cluster)
        or cluster.shutdown_lock
        or cluster.unfencing
        or is_serving_alone(cluster)
        or (any(node.calm_from_s for node in cluster.nodes) and any(map(is_check, walk_resources(cluster.resources))))
        or interval_ms(cluster.option("priority-fencing-delay")) > 0
        or any(node.kind == "remote" for node in cluster.nodes)
        or any(op.rsc is None for op in cluster.actions)
    )


def _find_skippable_resources(
    cluster: Cluster, plan: Plan, links: LinkedResourceIndex
) -> dict[etree._Element, tuple[Resource, SkippedResourceEffects]]:
    """Return the resources that the next scheduler run need not plan again if they stay unchanged, keyed by XML element.

    A resource qualifies if this run found nothing to do for it, nor for any resource that constraints link to it.
    """
    unsettled = cluster.notes.unskippable
    told = {change.subject for change in plan.changes}
    found: dict[etree._Element, tuple[Resource, SkippedResourceEffects]] = {}
    planned = {rsc.id: rsc for rsc in cluster.resources if rsc.settled is None and not rsc.removed}
    for rsc_id in planned:
        element = links.tops.get(rsc_id)
        linked = None if element is None else links.by_top[element]
        if element is None or linked is None or element in found or linked.tops[0] is not element:
            continue
        members = [planned[name] for top in linked.tops if (name := top.get("id") or "") in planned]
        if len(members) < len(linked.tops) or not unsettled.isdisjoint((*members, *linked.constraints, *linked.tops)):
            continue
        parts = list(walk_resources(members))
        if all(_is_skippable(part, told) for part in parts) and _are_ordered_only_among_themselves(parts):
            settled = [
                (member, one) for member in members if (one := _replayable_effects_of_resource(cluster, member)) is not None
            ]
            if len(settled) == len(members):
                found.update(zip(linked.tops, settled, strict=True))

    return found


def _is_skippable(rsc: Resource, changed_ids: set[str]) -> bool:
    if rsc.removed or rsc.failed or rsc.blocked or rsc.fence_device or rsc.connection or rsc.lock_node is not None:
        return False
    if rsc.launcher is not None or rsc.launched or rsc.tickets or rsc.id in changed_ids:
        return False
    return all(op.flags & OPTIONAL and not op.flags & GRAPHED for op in rsc.actions)


def _are_ordered_only_among_themselves(parts: list[Resource]) -> bool:
    """Return True if the actions of `parts` are ordered only among themselves, never with another resource's actions."""
    own = {id(part) for part in parts}
    return all(
        id(relation.op.rsc) in own for part in parts for op in part.actions for side in (op.before, op.after) for relation in side
    )


def _replayable_effects_of_resource(cluster: Cluster, top: Resource) -> SkippedResourceEffects | None:
    """Return how planning the top-level resource `top` affected other resources: the node load and action ids that it added.

    A later scheduler run skips `top` if it is unchanged, and applies these saved effects instead. Return None if that would be
    wrong, because some actions of `top` were created while other resources were being planned.
    """
    parts = list(walk_resources([top]))
    first, end = cluster.notes.action_id_ranges[top]
    ids = [op.id for part in parts for op in part.actions]
    in_turn = sum(first <= number < end for number in ids)
    if in_turn != end - first or len(ids) - in_turn != cluster.notes.history_action_counts.get(top, 0):
        return None
    placed, before = cluster.notes.assignment_effects[top]
    names = dict.fromkeys(name for part in parts for name in (part.id, part.history_id) if name)
    return SkippedResourceEffects(placed, before, end - first, tuple(names))


class WronglySkippedError(Exception):
    """Raised if the scheduler skipped resources as unchanged although they need planning.

    `names` lists those resources. None means all resources.
    """

    def __init__(self, names: Sequence[str] | None) -> None:
        super().__init__("everything" if names is None else ", ".join(names))
        self.names = names


def _placeholder_for_skipped_resource(rsc: Resource, effects: SkippedResourceEffects) -> Resource:
    """Return a stand-in for a resource that the scheduler skips because it is unchanged.

    The stand-in carries `effects`: how many instances the resource put on each node, and how many action ids it used.
    """
    managed = has_flag_recursive(rsc, "managed")
    return Resource(rsc.id, Variant.PRIMITIVE, rsc.xml, None, settled=effects, priority=rsc.priority, managed=managed)


def replay_skipped_resource_assignment(cluster: Cluster, rsc: Resource, *_: object, **__: object) -> None:
    """Add a skipped, unchanged resource to the resource count of each node on which an earlier scheduler run placed it.

    The scheduler uses these counts to choose between nodes with equal scores. Raise WronglySkippedError if the counts decided
    this resource's placement and have changed since.
    """
    settled = rsc.settled
    assert settled is not None
    if settled.counts is not None and any(
        node.assigned_count != n for node, n in zip(cluster.nodes, settled.counts, strict=True)
    ):
        raise WronglySkippedError([other.id for other in cluster.resources if other.settled is not None and other.settled.counts])
    for index, more in settled.placed:
        cluster.nodes[index].assigned_count += more


def reserve_action_ids_of_skipped_resource(cluster: Cluster, rsc: Resource) -> None:
    """Advance the action id counter as if `rsc` had been planned, although the scheduler skips it as unchanged.

    The actions of later resources then get the same ids as in a run that skips nothing.
    """
    assert rsc.settled is not None
    cluster.next_action_id += rsc.settled.actions


def do_nothing(*_: object, **__: object) -> None:
    """Do nothing. This function replaces scheduler phases for a resource that is unchanged and is not planned again."""


def no_op_for_skipped_resource(*_: object, **__: object) -> int:
    """Do nothing and return 0, which means that no priority or action has changed.

    This function replaces scheduler methods for a resource that is unchanged and is therefore not planned again.
    """
    return 0


PER_RESOURCE_ATTRIBUTE_PREFIXES = ("fail-count-", "last-failure-", "master-")
"""The prefixes of node attributes that concern a single resource. The resource id follows, up to an optional "#"."""

_NODE_FIELDS_NOT_COMPARED = ("attrs", "running", "assigned_count", "priority", "digests", "remote", "utilization")
_NODE_STATE_FIELDS = tuple(f.name for f in fields(Node) if f.name not in _NODE_FIELDS_NOT_COMPARED)


@dataclass(frozen=True, slots=True)
class _SkippableResource:
    linked: LinkedResources
    placeholder: Resource


@dataclass(frozen=True, slots=True)
class _ClusterWideInputs:
    """A snapshot of the inputs that all resources share: cluster options, node states and node attributes."""

    general: tuple[object, ...]
    attributes: tuple[dict[str, str], ...]


class UnchangedResourceTracker:
    """Tracks which resources are unchanged, so that the next scheduler run can skip them.

    It holds at most one entry per resource, per operation history and per node.
    """

    def __init__(self) -> None:
        self._links: LinkedResourceIndex | None = None
        self._skippable: dict[etree._Element, _SkippableResource] = {}
        self._dirty: set[etree._Element] = set()
        self._rows: dict[etree._Element, dict[etree._Element, ResourceHistory]] = {}
        self._named: dict[etree._Element, dict[str | None, list[etree._Element]]] = {}
        self._place: dict[etree._Element, int] = {}
        self._numbers: dict[etree._Element, dict[etree._Element, int]] = {}
        self._stale: set[etree._Element] = set()
        self._owners: dict[str | None, etree._Element | None] = {}
        self._view: _ClusterWideInputs | None = None
        self._attributes_read: set[str] = set()

    # ---- changes to the document ----

    def on_element_changed(self, element: etree._Element) -> None:
        """Invalidate the cached data that depends on `element`, whose attributes or children have changed."""
        chain = [element, *element.iterancestors()][:-1]
        chain.reverse()
        tags = [step.tag for step in chain[:2]]
        if tags == ["status", "node_state"]:
            self._stale.add(chain[1])
        elif tags == ["configuration", "constraints"] or (
            tags == ["configuration", "resources"] and (len(chain) == 2 or chain[2].tag != "template")
        ):
            self._links = None
            self._dirty.update(chain[2:3])
        else:
            self.clear_cache()

    def clear_cache(self) -> None:
        """Discard all cached data, so that the next run plans every resource."""
        self.__init__()  # type: ignore[misc]

    # ---- before a run ----------------------------------------------------------------------------------------------

    def skippable_cib_parts(self, root: etree._Element, parse_cache: ParseCache) -> SkippedCibParts:
        """Return the resources, constraints and operation histories that are unchanged, so that the scheduler can skip them."""
        if self._links is None:
            self._read_constraint_links(root)
        self._detect_history_changes(root, parse_cache)
        skippable = self._skippable
        if not skippable:
            return SkippedCibParts()
        planned = [name for name, top in self._owners.items() if top is None or top not in skippable]
        found = SkippedCibParts(
            {top: skippable.placeholder for top, skippable in skippable.items()},
            constraints={constraint for skippable in skippable.values() for constraint in skippable.linked.constraints},
        )
        for state in self._rows:
            found.histories[state], found.after[state] = self._histories_to_unpack(state, planned)
        return found

    def _histories_to_unpack(
        self, node_state: etree._Element, planned_ids: list[str | None]
    ) -> tuple[list[tuple[ResourceHistory, int]], int]:
        """Return one node's operation histories for the scheduler to read, without those of unchanged resources.

        Reading a history can use up action ids, and later actions must get the same ids as if nothing were left out. Each
        history is therefore paired with the number of ids to skip before it. The second return value is the number of ids to
        skip after the last history.
        """
        rows, named, place = self._rows[node_state], self._named[node_state], self._place
        wanted = sorted((row for name in planned_ids if name in named for row in named[name]), key=place.__getitem__)
        left_out = self._numbers.get(node_state, {}).copy()
        for row in wanted:
            left_out.pop(row, None)
        numbered = sorted(left_out, key=place.__getitem__)
        found, at = [], 0
        for row in wanted:
            used = 0
            while at < len(numbered) and place[numbered[at]] < place[row]:
                used += left_out[numbered[at]]
                at += 1
            found.append((rows[row], used))
        return found, sum(left_out[row] for row in numbered[at:])

    def elements_by_id(self) -> dict[str, etree._Element]:
        """Return the configuration's elements by id. `skippable_cib_parts` must have been called first."""
        assert self._links is not None
        return self._links.ids

    def mark_for_replanning(self, names: Sequence[str] | None) -> None:
        """Make the planner include the named resources, and those linked to them, even if they are unchanged.

        If `names` is None, include all resources.
        """
        links = self._links
        if names is None or links is None:
            self._skippable.clear()
            return
        for name in names:
            top = links.owner(name)
            for one in () if top is None else links.by_top[top].tops:
                self._skippable.pop(one, None)

    def _read_constraint_links(self, root: etree._Element) -> None:
        links = self._links = LinkedResourceIndex(root)
        for top, skippable in list(self._skippable.items()):
            linked = links.by_top.get(top)
            if not links.simple or linked != skippable.linked or linked.contains_any(self._dirty):
                del self._skippable[top]
        self._dirty.clear()
        self._owners = {name: None if name is None else links.owner(name) for name in self._owners}

    def _detect_history_changes(self, root: etree._Element, parse_cache: ParseCache) -> None:
        """Find the resources whose operation history has changed, and make the scheduler plan them again."""
        states = list(root.iterfind("status/node_state"))
        if self._rows and list(self._rows) != states:
            self.clear_cache()
            self._read_constraint_links(root)
        for state in states:
            before = self._rows.get(state)
            if before is not None and state not in self._stale:
                continue
            rows = dict(zip(parse_cache.history_elements(state), parse_cache.histories(state), strict=True))
            self._rows[state] = rows
            self._mark_changed_histories_for_replanning(state, before or {}, rows)
        self._stale.clear()

    def _mark_changed_histories_for_replanning(
        self,
        node_state: etree._Element,
        old_histories: dict[etree._Element, ResourceHistory],
        new_histories: dict[etree._Element, ResourceHistory],
    ) -> None:
        gone = [(row, history.id) for row, history in old_histories.items() if new_histories.get(row) is not history]
        changed = [name for _, name in gone] + [
            history.id for row, history in new_histories.items() if old_histories.get(row) is not history
        ]
        numbers = self._numbers.get(node_state, {})
        for row, _ in gone:
            numbers.pop(row, None)
            self._place.pop(row, None)

        named: dict[str | None, list[etree._Element]] = {}
        for place, (row, history) in enumerate(new_histories.items()):
            self._place[row] = place
            named.setdefault(history.id, []).append(row)

        self._named[node_state] = named
        links = self._links
        assert links is not None
        for name in changed:
            if not any(name in others for others in self._named.values()):
                self._owners.pop(name, None)
            elif name not in self._owners:
                self._owners[name] = None if name is None else links.owner(name)

        self.mark_for_replanning([name for name in changed if name is not None])
        if [row for row in old_histories if row in new_histories] != [row for row in new_histories if row in old_histories]:
            self.mark_for_replanning(None)  # The node's operation histories changed order in the CIB, so plan everything.

    # ---- during and after a run ----

    def check_skipping_is_still_valid(self, cluster: Cluster) -> None:
        """Raise WronglySkippedError if this scheduler run skips a resource whose inputs have in fact changed.

        The inputs compared here are the cluster options, the node states and the node attributes.
        """
        view = self._snapshot_cluster_wide_inputs(cluster)
        before, self._view = self._view, view
        if not self._skippable:
            return

        planned = [leaf for rsc in cluster.resources_to_plan() for leaf in primitives(rsc)]
        if before is None or before.general != view.general or any("container" in leaf.meta for leaf in planned):
            raise WronglySkippedError(None)

        named: list[str] = []
        for old, new in zip(before.attributes, view.attributes, strict=True):
            if old != new:
                changed = [name for name in dict.fromkeys((*old, *new)) if old.get(name) != new.get(name)]
                if any(name.startswith("#") or name in self._attributes_read for name in changed):
                    raise WronglySkippedError(None)
                named += [
                    _resource_id_from_attribute_name(name) for name in changed if name.startswith(PER_RESOURCE_ATTRIBUTE_PREFIXES)
                ]

        links = self._links
        assert links is not None
        if any(links.owner(name) in self._skippable for name in named):
            raise WronglySkippedError(named)

    def record_scheduler_run(self, cluster: Cluster, plan: Plan) -> bool:
        """After a scheduler run, remember the resources that needed no action, so that the next run can skip them.

        Return False if the run that has just ended skipped a resource that needed planning.
        """
        links = self._links
        assert links is not None
        self._attributes_read |= cluster.notes.attributes_read
        for row, number in cluster.notes.numbers.items():
            state = next(row.iterancestors("node_state"))
            numbers = self._numbers.setdefault(state, {})
            numbers.pop(row, None)
            if number:
                numbers[row] = number
        # The action ids of skipped histories are replayed by node, which is right only if each node has one node_state.
        has_one_state_per_node = len(self._rows) <= len(cluster.node_history)
        if not (has_one_state_per_node and links.simple and _can_plan_resources_independently(cluster)):
            found = bool(self._skippable)
            self._skippable.clear()
            return not found
        if not cluster.notes.general:
            for top, (rsc, settled) in _find_skippable_resources(cluster, plan, links).items():
                self._skippable[top] = _SkippableResource(links.by_top[top], _placeholder_for_skipped_resource(rsc, settled))
        return True

    def _snapshot_cluster_wide_inputs(self, cluster: Cluster) -> _ClusterWideInputs:
        options = tuple(sorted(cluster.options.items()))
        dc = None if cluster.dc is None else cluster.dc.name
        states = tuple(tuple(getattr(node, name) for name in _NODE_STATE_FIELDS) for node in cluster.nodes)
        general = (options, cluster.connects, cluster.have_fencing, cluster.quorate, cluster.policy, dc, states)
        return _ClusterWideInputs(general, tuple(dict(node.attrs) for node in cluster.nodes))

    def check(self) -> None:
        """Assert, for tests, that the scheduler skips either all or none of the resources that constraints link to each other."""
        for top, skippable in self._skippable.items():
            assert skippable.placeholder.settled is not None
            assert top in skippable.linked.tops
            assert all(other in self._skippable for other in skippable.linked.tops), "linked resources are skipped together"


def _resource_id_from_attribute_name(attribute: str) -> str:
    """Extract the resource id from the name of a fail-count, last-failure or promotion score node attribute."""
    name = next(attribute.removeprefix(prefix) for prefix in PER_RESOURCE_ATTRIBUTE_PREFIXES if attribute.startswith(prefix))
    return name.partition("#")[0]
