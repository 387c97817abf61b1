"""Resolves the resource, tag and template ids in a constraint and its resource sets, and reports invalid constraints."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy

from lxml import etree

from standfast.base.configuration_reader import resolve_id_ref
from standfast.base.report import error, warning
from standfast.scheduler.cluster_model import Cluster, Resource, walk_resources
from standfast.scheduler.cluster_options import Role, parse_role


def resource_by_id(cluster: Cluster, rsc_id: str) -> Resource | None:
    """Return the resource with the id `rsc_id`, or None.

    A clone instance is also found by the id that its operation history has in the CIB's status section, which can differ.
    """
    rsc = cluster.by_id.get(rsc_id)
    if rsc is None:
        rsc = cluster.by_history.get(rsc_id)
        if rsc is not None and rsc.history_id != rsc_id:
            rsc = next((one for one in walk_resources(cluster.resources) if one.history_id == rsc_id), None)
    return rsc


def find_constraint_resource(cluster: Cluster, rsc_id: str | None) -> Resource | None:
    """Return the resource that a constraint means by `rsc_id`, or None.

    If `rsc_id` only matches the id of a clone instance's operation history in the CIB, return the whole clone.
    """
    rsc = None if rsc_id is None else resource_by_id(cluster, rsc_id)
    return rsc.outermost_parent() if rsc is not None and rsc.id != rsc_id else rsc


def tag_or_template_members(cluster: Cluster, tag_id: str) -> list[str] | None:
    """Return the resource ids that a template or tag stands for, or None if there are none."""
    return cluster.templates.get(tag_id) or cluster.tags.get(tag_id) or None


def report_constraint_error(cluster: Cluster, constraint: etree._Element, message: str) -> None:
    """Report an error in a constraint or in one of its child elements."""
    cluster.add_report(error("scheduler.constraint", message, where=constraint.get("id") or ""))


def report_constraint_warning(cluster: Cluster, constraint: etree._Element, message: str) -> None:
    """Report a warning about a constraint."""
    cluster.add_report(warning("scheduler.constraint", message, where=constraint.get("id") or ""))


def report_ignored_constraint(cluster: Cluster, constraint: etree._Element, reason: str) -> None:
    """Report an error that says "Ignoring constraint 'ID' because `reason`"."""
    report_constraint_error(cluster, constraint, f"Ignoring constraint '{constraint.get('id', '')}' because {reason}")


def report_missing_resource(cluster: Cluster, constraint: etree._Element, name: str) -> None:
    """Report that a constraint is ignored because the resource `name` does not exist."""
    report_ignored_constraint(cluster, constraint, f"resource '{name}' does not exist")


def parse_constraint_role(text: str | None) -> Role | None:
    """Parse the role attribute of a constraint. Return None if `text` is not a valid role.

    A constraint with no role, or with the role Started, applies to every role. That is returned as UNKNOWN.
    """
    role = parse_role(text)
    if text is not None and role == Role.UNKNOWN:
        return None
    return Role.UNKNOWN if role == Role.STARTED else role


def resource_set_members(cluster: Cluster, resource_set: etree._Element) -> Iterator[Resource | None]:
    """Yield the resources in a set. At the first one that does not exist, report an error, yield None and stop."""
    for ref in resource_set.iterchildren("resource_ref"):
        rsc = find_constraint_resource(cluster, ref.get("id"))
        if rsc is None:
            report_constraint_error(cluster, resource_set, f"{resource_set.get('id')}: No resource found for {ref.get('id')}")
            yield None
            return
        yield rsc


def _expand_tags_in_sets(cluster: Cluster, constraint: etree._Element) -> etree._Element | None:
    """Return the constraint with the tags in its resource sets expanded, or None if a reference is invalid.

    The constraint is copied only if it contains tags.
    """
    changed: etree._Element | None = None
    for index, resource_set in enumerate(constraint.iterchildren("resource_set")):
        names = [ref.get("id") or "" for ref in resource_set.iterchildren("resource_ref")]
        seen: set[str] = set()
        while names:
            # Work through `names` as a queue, because a tag may name another tag.
            ref_id = names.pop(0)
            if ref_id in seen or find_constraint_resource(cluster, ref_id) is not None:
                continue
            seen.add(ref_id)
            meant = tag_or_template_members(cluster, ref_id)
            names = [*(meant or ()), *names]
            if meant is None:
                _warn_unknown_reference(cluster, constraint, ref_id)
                name = constraint.get("id", "")
                what = f"Ignoring resource sets for constraint '{name}' because '{ref_id}' is not a valid resource or tag"
                report_constraint_error(cluster, constraint, what)
                return None
            if changed is None:
                changed = deepcopy(constraint)
        if changed is not None:
            _replace_tags_with_members(cluster, list(changed.iterchildren("resource_set"))[index])

    return constraint if changed is None else changed


def _replace_tags_with_members(cluster: Cluster, resource_set: etree._Element) -> None:
    for ref in list(resource_set.iterchildren("resource_ref")):
        names = (
            None
            if find_constraint_resource(cluster, ref.get("id")) is not None
            else tag_or_template_members(cluster, ref.get("id") or "")
        )
        if names is None:
            continue
        for name in names:
            copied = deepcopy(ref)
            copied.set("id", name)
            ref.addprevious(copied)
        resource_set.remove(ref)


def expand_tags(
    cluster: Cluster, constraint: etree._Element, ends: Mapping[str, str], *, all_become_sets: bool = False
) -> etree._Element | None:
    """Return the constraint with each tag or template that it names replaced by a resource set of the members.

    Return None if an attribute names an unknown resource. The constraint is copied only if it names tags or templates.

    The keys of `ends` are the XML attributes that name a resource, such as `first`. Each value is the matching role or action
    attribute, such as `first-action`, which moves to the new set.

        <rsc_order first="web" first-action="start" then="db"/>        web is a tag of a and b

        <rsc_order>                                                    with all_become_sets; otherwise `then` stays an attribute
          <resource_set id="web" sequential="false" action="start"> a b </resource_set>
          <resource_set id="db"> db </resource_set>
        </rsc_order>
    """
    expanded = _expand_tags_in_sets(cluster, constraint)
    names = [constraint.get(end) for end in ends]
    if expanded is not constraint or None in names:
        return constraint if expanded is None else expanded
    if not all(_is_reference_valid(cluster, constraint, name) for name in names if name is not None):
        return None
    if all(find_constraint_resource(cluster, name) is not None for name in names):
        return constraint

    copied = deepcopy(constraint)
    for end, detail in ends.items():
        created, value = _convert_tag_to_resource_set(cluster, copied, end, all_become_sets), copied.get(detail)
        if created is not None and value is not None:
            created.set(detail.rpartition("-")[2], value)
            del copied.attrib[detail]
    return copied


def _convert_tag_to_resource_set(
    cluster: Cluster, constraint: etree._Element, attribute: str, converts_plain_resource: bool
) -> etree._Element | None:
    """Replace a constraint's reference to a tag or template with a resource set of its members.

    `attribute` is the XML attribute that holds the reference, such as `first`. If `converts_plain_resource` is true, a
    reference to a plain resource becomes a set too. Return the new set, or None if nothing was replaced.

    `constraint` is modified, so it must be a copy.
    """
    name = constraint.get(attribute)
    if name is None:
        return None
    rsc = find_constraint_resource(cluster, name)
    names = None if rsc is not None else tag_or_template_members(cluster, name)
    if names is None and (rsc is None or not converts_plain_resource):
        return None
    created = etree.SubElement(constraint, "resource_set", id=name)
    for one in names or [name]:
        etree.SubElement(created, "resource_ref", id=one)
    if names is not None:
        created.set("sequential", "false")
    del constraint.attrib[attribute]
    return created


def _is_reference_valid(cluster: Cluster, constraint: etree._Element, name: str) -> bool:
    """Return True if `name` is a resource, tag or template. Otherwise report an error and return False."""
    if find_constraint_resource(cluster, name) is not None or tag_or_template_members(cluster, name) is not None:
        return True
    _warn_unknown_reference(cluster, constraint, name)
    report_ignored_constraint(cluster, constraint, f"'{name}' is not a valid resource or tag")
    return False


def _warn_unknown_reference(cluster: Cluster, constraint: etree._Element, name: str) -> None:
    """Warn that a constraint refers to `name`, which is no resource, template or tag.

    A template that exists but that no resource uses does not cause this warning.
    """
    if name not in cluster.templates and not cluster.tags.get(name):
        report_constraint_warning(cluster, constraint, f"No resource, template, or tag named '{name}'")


def _iter_set_members(cluster: Cluster, constraint: etree._Element) -> Iterator[tuple[etree._Element, Resource]]:
    """Yield (set, resource) for each member of a constraint's resource sets, stopping at the first invalid reference."""
    for element in constraint.iterchildren("resource_set"):
        resource_set = resolve_id_ref(cluster, element)
        if resource_set is None:
            return
        for rsc in resource_set_members(cluster, resource_set):
            if rsc is None:
                return
            yield resource_set, rsc
