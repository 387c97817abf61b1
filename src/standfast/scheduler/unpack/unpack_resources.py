"""Unpacks the configured resources: expands templates, merges meta-attributes with defaults, and sets flags and policies."""

from __future__ import annotations

from copy import deepcopy
from operator import attrgetter

from lxml import etree

from standfast.base.cib_values import INFINITY, INVALID_SCORE_MESSAGE, parse_int_or_default, parse_score
from standfast.base.configuration_reader import RuleContext, resolve_id_ref
from standfast.base.durations import interval_ms
from standfast.base.nvpair_sets import collect_from_sets, collect_nvpairs
from standfast.base.report import error, warning
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Cluster, Resource, Variant, self_and_ancestors, walk_resources
from standfast.scheduler.cluster_options import Role, is_true, parse_bool, parse_role
from standfast.scheduler.flags_and_policies import CloneData, MultipleActivePolicy, QuorumPolicy
from standfast.scheduler.placement.score_changes import add_location_score, allow_on_all_nodes
from standfast.scheduler.unpack.unpack_bundles import unpack_bundle
from standfast.scheduler.unpack.unpack_nodes import (
    is_remote_connection,
    link_connection_to_remote_node,
    link_to_container_resource,
    unmanage_unsupported_remote_resource,
    unpack_remote_nodes,
)
from standfast.scheduler.unpack.unrunnable_resources import set_aside_if_unrunnable

VARIANT_BY_XML_TAG = {
    "primitive": Variant.PRIMITIVE,
    "group": Variant.GROUP,
    "clone": Variant.CLONE,
    "master": Variant.CLONE,
    "bundle": Variant.BUNDLE,
}
CLONE_INSTANCES_MAX = 1000


_MULTIPLE_ACTIVE_BY_NAME = {policy.name.lower(): policy for policy in MultipleActivePolicy}


def unpack_resources(cluster: Cluster) -> None:
    """Unpack every configured resource into `cluster.resources`, sorted by priority and then by document order."""
    section = cluster.root.find("configuration/resources")
    implied = unpack_remote_nodes(cluster, section)
    for element in (*(() if section is None else section.iterchildren()), *implied):
        if not isinstance(element.tag, str):
            continue
        if (skipped := cluster.skipped.resources.get(element)) is not None:
            # This resource is unchanged since the last scheduler run, so it is not unpacked again.
            # A placeholder keeps its position in the resource list and reserves its ids.
            cluster.resources.append(skipped)
            for name in () if skipped.settled is None else skipped.settled.names:
                cluster.by_id.setdefault(name, skipped)
            continue
        cluster.notes.current_subject = element
        rsc_id = element.get("id")
        if not rsc_id:
            cluster.add_report(error("scheduler.resource", f"Ignoring <{element.tag}> resource without ID"))
        elif element.tag == "template":
            cluster.templates.setdefault(rsc_id, [])
        else:
            rsc = unpack_resource(cluster, element, None)
            if rsc is not None:
                cluster.resources.append(rsc)
                if element in cluster.notes.unskippable:
                    cluster.notes.unskippable.add(rsc)
            else:
                what = f"Ignoring <{element.tag}> resource '{rsc_id}' because configuration is invalid"
                cluster.add_report(error("scheduler.resource", what, where=rsc_id))

    for rsc in cluster.iter_resources(cluster.resources_to_plan()):
        link_to_container_resource(cluster, rsc)
        link_connection_to_remote_node(cluster, rsc)

    cluster.resources.sort(key=attrgetter("priority"), reverse=True)
    if cluster.fencing_enabled and not cluster.have_fencing:
        what = (
            "Resource start-up disabled since no fencing resources have been defined. Either configure some or disable fencing "
            "with the fencing-enabled option. NOTE: Clusters with shared data need fencing to ensure data integrity."
        )
        remedy = "crm configure primitive ... stonith:..., or disable fencing: property stonith-enabled=false"
        cluster.add_report(error("scheduler.no-fencing", what, remedy=remedy))


def unpack_resource(
    cluster: Cluster, element: etree._Element, parent: Resource | None, number: str | None = None, removed: bool = False
) -> Resource | None:
    """Unpack one resource and its members. Report an error and return None if its configuration is invalid.

    `number` is a clone instance's number. A `removed` resource exists only in the history, and may share its id with a
    configured group or clone.
    """
    xml_id = element.get("id")
    rsc_id = f"{xml_id}:{number}" if xml_id and number is not None else xml_id
    xml = _expand_template(cluster, element)
    variant = VARIANT_BY_XML_TAG.get(str(element.tag))
    if not rsc_id or variant is None or xml is None or (rsc_id in cluster.by_id and not removed):
        _report_invalid_resource(cluster, element, rsc_id or "", is_known=variant is not None or xml is None)
        return None

    rsc = Resource(rsc_id, variant, xml, parent)
    if number is not None:
        rsc.meta["clone"] = number
    if element.tag == "master":
        rsc.meta["promotable"] = "true"
    _read_resource_settings(cluster, rsc)
    if not _read_type_specific_settings(cluster, rsc, number):
        return None

    cluster.by_id.setdefault(rsc.id, rsc)
    collect_nvpairs(cluster, xml, "utilization", RuleContext(), rsc.utilization)
    if cluster.symmetric:
        allow_on_all_nodes(cluster, rsc)
    elif rsc.connection and "container" in rsc.meta:
        add_location_score(cluster, rsc, None, 0, "remote_connection_default")

    if variant == Variant.PRIMITIVE:
        set_aside_if_unrunnable(cluster, rsc)

    if xml is not element:
        refs = cluster.templates.setdefault(element.get("template") or "", [])
        if xml_id and xml_id not in refs:
            refs.append(xml_id)

    return rsc


def _read_resource_settings(cluster: Cluster, rsc: Resource) -> None:
    """Read a resource's operations and meta-attributes, and set the flags and policies derived from them."""
    operations = rsc.xml.find("operations")
    if operations is not None and (resolved := resolve_id_ref(cluster, operations)) is not None:
        rsc.ops_xml = list(resolved.iterchildren("op"))
    _read_meta_attributes(cluster, rsc)
    _set_resource_flags(cluster, rsc)
    if not cluster.connects and (rsc.variant == Variant.BUNDLE or (rsc.connection and rsc.managed)):
        unmanage_unsupported_remote_resource(cluster, rsc)
    _set_resource_policies(cluster, rsc)
    if rsc.meta.get("class", "").lower() == "stonith":
        cluster.have_fencing = True
        rsc.fence_device = True

    _apply_requires_attribute(cluster, rsc, rsc.meta.get("requires"))
    rsc.failure_timeout_ms = interval_ms(rsc.meta.get("failure-timeout"))
    if rsc.connection:
        _read_reconnect_interval(cluster, rsc)
    role = target_role(cluster, rsc)
    if role is not None:
        rsc.next_role = role


def _report_invalid_resource(cluster: Cluster, element: etree._Element, rsc_id: str, *, is_known: bool) -> None:
    """Report that a resource has an unknown type or a duplicate id. A missing template is reported elsewhere."""
    where = element.get("id") or ""
    if not is_known:
        cluster.add_report(
            error("scheduler.resource", f"Ignoring resource '{rsc_id}' of unknown type '{element.tag!s}'", where=where)
        )
    elif rsc_id in cluster.by_id:
        cluster.add_report(error("scheduler.resource", f"More than one resource has the ID '{rsc_id}'", where=where))


def _read_type_specific_settings(cluster: Cluster, rsc: Resource, instance_number: str | None) -> bool:
    """Unpack the settings and children that are specific to the resource's type. Return False if they are invalid."""
    if rsc.variant == Variant.GROUP:
        return _read_group_members(cluster, rsc, instance_number)
    if rsc.variant == Variant.CLONE:
        return (rsc.parent is None or rsc.parent.variant == Variant.BUNDLE) and _unpack_clone(cluster, rsc)
    if rsc.variant == Variant.BUNDLE:
        return rsc.parent is None and unpack_bundle(cluster, rsc, unpack_resource)
    standard = rsc.meta.get("class", "").lower()
    top = rsc.outermost_parent()
    if top.clone is not None and rsc.unique and standard not in ("ocf", "stonith"):
        _force_anonymous_clone(cluster, top, rsc)
    if top.promotable and standard != "ocf":
        what = f"Resource {rsc.id} is of type {standard} and therefore cannot be used as a promotable clone resource"
        cluster.add_report(error("scheduler.resource", what, where=rsc.id))
        return False
    return True


def _unpack_clone(cluster: Cluster, clone: Resource) -> bool:
    """Read a clone's instance limits and create its instances. Return False if its configuration is invalid."""
    child = next((c for c in clone.xml if c.tag in ("primitive", "group")), None)
    if child is None:
        cluster.add_report(error("scheduler.resource", f"{clone.id} has nothing to clone", where=clone.id))
        return False
    meta = clone.meta

    def number(default: int, *names: str) -> int:
        value = next((meta[name] for name in names if name in meta), None)
        return default if value is None else max(0, min(CLONE_INSTANCES_MAX, parse_int_or_default(value, 0)))

    data = CloneData(child, number(max(1, len(cluster.nodes)), "clone-max"), number(1, "clone-node-max"))
    if clone.promotable:
        data.promoted_max = number(1, "promoted-max", "master-max")
        data.promoted_node_max = number(1, "promoted-node-max", "master-node-max")
    data.ordered = is_true(meta.get("ordered"))
    if not clone.unique and data.node_max > 1:
        why = "because anonymous clones support only one instance per node"
        what = f"Ignoring clone-node-max of {data.node_max} for {clone.id} {why}"
        cluster.add_report(error("scheduler.clone", what, where=clone.id))
        data.node_max = 1
    clone.clone = data
    meta.setdefault("resource-stickiness", "1")
    meta["globally-unique"] = "true" if clone.unique else "false"
    # The limit `data.max` can drop during this loop, if the first instance's agent class forces an anonymous clone.
    while data.total < max(1, data.max):
        if create_clone_instance(cluster, clone) is None:
            return False
    return True


def create_clone_instance(cluster: Cluster, clone: Resource) -> Resource | None:
    """Add an instance to a clone and return it, or return None if its configuration is invalid.

    An instance beyond clone-max is marked as removed (orphaned). It exists only so that operation history can be attached to it.
    """
    data = clone.clone_data()
    removed = data.total >= data.max
    instance = unpack_resource(cluster, data.child, clone, number=str(data.total))
    if instance is None:
        return None
    data.total += 1
    clone.children.append(instance)
    if removed:
        for one in (instance, *instance.children):
            one.removed = True
    instance.meta["clone-max"] = str(data.max)
    return instance


def _force_anonymous_clone(cluster: Cluster, clone: Resource, instance: Resource) -> None:
    """Override globally-unique=true on a clone with a warning, because only ocf and stonith agents can tell instances apart."""
    data = clone.clone_data()
    what = (
        f"Ignoring globally-unique for {clone.id} because {instance.meta.get('class', '')} resources such as {instance.id} "
        "can be used only as anonymous clones"
    )
    cluster.add_report(warning("scheduler.clone", what, where=clone.id))
    data.node_max = 1
    data.max = min(data.max, len(cluster.nodes))
    for rsc in (*walk_resources([clone]), instance):
        rsc.unique = False
        rsc.meta["globally-unique"] = "false"


def _read_group_members(cluster: Cluster, group: Resource, instance_number: str | None) -> bool:
    group.ordered = parse_bool(group.meta.get("ordered")) is not False
    group.colocated = parse_bool(group.meta.get("collocated")) is not False
    for name, is_set in (("ordered", group.ordered), ("collocated", group.colocated)):
        if not is_set:
            what = f"Support for the '{name}' group meta-attribute is deprecated and will be removed in a future release"
            cluster.add_report_once(
                f"group {name}", warning("scheduler.deprecated", f"{what} (use a resource set instead)", where=group.id)
            )
    for element in group.xml.iterchildren("primitive"):
        member = unpack_resource(cluster, element, group, instance_number)
        if member is not None:
            group.children.append(member)
    if not group.children:
        cluster.add_report(error("scheduler.resource", f"Group {group.id} has no members", where=group.id))
    return bool(group.children)


def _expand_template(cluster: Cluster, element: etree._Element) -> etree._Element | None:
    """Return `element` merged into a copy of its template, or unchanged without one. Operations merge by name and role."""
    reference = element.get("template")
    if reference is None:
        return element

    template = cluster.find_element_by_id(reference)
    if template is None or template.tag != "template" or reference == element.get("id"):
        own = element.get("id") or ""
        what = (
            f"The resource object '{own}' should not reference itself" if reference == own else f"No template named '{reference}'"
        )
        cluster.add_report(error("scheduler.template", what, where=own))
        return None

    merged = deepcopy(template)
    merged.tag = element.tag
    merged.set("id", element.get("id") or "")
    template_ops = merged.find("operations")
    own_ops: etree._Element | None = None
    for child in element:
        copied = deepcopy(child)
        merged.append(copied)
        if own_ops is None and child.tag == "operations":
            own_ops = copied

    if template_ops is not None and own_ops is not None:
        known = {_op_name_and_role(op) for op in own_ops}
        for op in template_ops:
            if _op_name_and_role(op) not in known:
                own_ops.append(deepcopy(op))
        merged.remove(template_ops)

    return merged


def _op_name_and_role(op: etree._Element) -> tuple[str, str]:
    role = op.get("role") or ""
    return op.get("name") or "", "" if role.lower() in ("started", "unpromoted", "slave") else role


def _read_meta_attributes(cluster: Cluster, rsc: Resource) -> None:
    """Collect a resource's meta-attributes into `rsc.meta`.

    The sources, highest precedence first, are the resource's XML attributes, its own meta_attributes, those of
    its ancestors, and rsc_defaults.
    """
    get = rsc.xml.get
    meta = rsc.meta
    for name, value in rsc.xml.attrib.items():
        meta.setdefault(str(name), str(value))
    subject = RuleContext(agent=(get("class") or "", get("provider") or "", get("type") or ""))
    collect_nvpairs(cluster, rsc.xml, "meta_attributes", subject, meta)
    inherited: dict[str, str] = {}
    for ancestor in self_and_ancestors(rsc)[1:]:
        collect_from_sets(cluster, ancestor.attribute_sets("meta_attributes"), subject, inherited)
    _inherit_meta_attributes(meta, inherited)
    for section in cluster.rsc_defaults:
        collect_nvpairs(cluster, section, "meta_attributes", subject, meta)
    if rsc.parent is not None:
        _inherit_meta_attributes(meta, rsc.parent.meta)


def _inherit_meta_attributes(meta: dict[str, str], inherited: dict[str, str]) -> None:
    for name, value in inherited.items():
        if value.lower() != "#default":
            meta.setdefault(name, value)


def _set_resource_flags(cluster: Cluster, rsc: Resource) -> None:
    meta = rsc.meta
    rsc.managed = not cluster.in_maintenance
    rsc.critical = meta.get("critical") is None or is_true(meta.get("critical"))
    rsc.notify = is_true(meta.get("notify"))
    rsc.connection = is_remote_connection(rsc.xml)
    rsc.migratable = is_true(meta.get("allow-migrate"))
    if rsc.connection and "container" not in meta and "allow-migrate" not in meta:
        rsc.migratable = True
    managed = meta.get("is-managed")
    if managed is not None and managed.lower() == "default":
        _warn_literal_default_is_deprecated(cluster, rsc, "is-managed")
    elif managed is not None:
        rsc.managed = is_true(managed)

    if is_true(meta.get("maintenance")) or cluster.in_maintenance:
        rsc.managed = False
        rsc.maintenance = True

    if rsc.outermost_parent().variant == Variant.CLONE:
        unique = meta.get("globally-unique")
        rsc.unique = is_true(unique) if unique is not None else parse_int_or_default(meta.get("clone-node-max"), 1) > 1
        rsc.promotable = is_true(meta.get("promotable"))


def _read_reconnect_interval(cluster: Cluster, rsc: Resource) -> None:
    """Read the reconnect_interval parameter of a Pacemaker Remote connection resource.

    The interval delays reconnecting after a failure, and also serves as the resource's failure-timeout.
    """
    interval = rsc_params(cluster, rsc, None).get("reconnect_interval")
    if "container" not in rsc.meta and interval is not None:
        rsc.reconnect_ms = interval_ms(interval)
        rsc.failure_timeout_ms = rsc.reconnect_ms


def _set_resource_policies(cluster: Cluster, rsc: Resource) -> None:
    meta = rsc.meta
    value = meta.get("multiple-active")
    if value is not None and value.lower() not in _MULTIPLE_ACTIVE_BY_NAME:
        what = f'{value} is not a valid value for multiple-active, using default of "stop_start"'
        cluster.add_report(warning("scheduler.meta", what, where=rsc.id))
    rsc.multiple_active = _MULTIPLE_ACTIVE_BY_NAME.get((value or "").lower(), MultipleActivePolicy.STOP_START)
    rsc.priority = _meta_attribute_score(cluster, rsc, "priority", 0)
    rsc.stickiness = _meta_attribute_score(cluster, rsc, "resource-stickiness", 0)
    rsc.ban_after_failures = _meta_attribute_score(cluster, rsc, "migration-threshold", INFINITY)
    if rsc.ban_after_failures < 0:
        _warn_invalid_meta_value(cluster, rsc, "migration-threshold", meta.get("migration-threshold") or "", "OK")
        rsc.ban_after_failures = INFINITY


def _meta_attribute_score(cluster: Cluster, rsc: Resource, name: str, default: int) -> int:
    text = rsc.meta.get(name)
    if text is not None and text.lower() == "default" and name != "priority":
        _warn_literal_default_is_deprecated(cluster, rsc, name)
        return default
    value = parse_score(text, default, cluster.health_scores)
    if value is None:
        _warn_invalid_meta_value(cluster, rsc, name, text or "", INVALID_SCORE_MESSAGE)
        return default
    return value


def _warn_invalid_meta_value(cluster: Cluster, rsc: Resource, name: str, value: str, reason: str) -> None:
    used, kind = ("INFINITY", "meta-attribute ") if name == "migration-threshold" else ("0", "")
    what = f"Using default ({used}) for resource {rsc.id} {kind}{name} because '{value}' is not a valid value: {reason}"
    cluster.add_report(warning("scheduler.meta", what, where=rsc.id))


def _warn_literal_default_is_deprecated(cluster: Cluster, rsc: Resource, name: str) -> None:
    what = f"Support for setting {name} to the explicit value 'default' is deprecated and will be removed in a future release"
    cluster.add_report(warning("scheduler.deprecated", f"{what} (just leave it unset)", where=rsc.id))


def _apply_requires_attribute(cluster: Cluster, rsc: Resource, value: str | None) -> None:
    needs = (value or "").lower()
    if needs not in ("nothing", "quorum", "fencing", "unfencing"):
        needs = _default_for_requires_attribute(cluster, rsc)
        if value is not None:
            what = f"Resetting 'requires' for {rsc.id} to '{needs}' because '{value}' is not valid"
            cluster.add_report(error("scheduler.meta", what, where=rsc.id))
    elif needs == "fencing" and not cluster.fencing_enabled:
        cluster.add_report(warning("scheduler.meta", f"{rsc.id} requires fencing but fencing is disabled", where=rsc.id))
    if needs == "unfencing" and (rsc.fence_device or not cluster.fencing_enabled):
        why = "fencing devices cannot require unfencing" if rsc.fence_device else "fencing is disabled"
        cluster.add_report(
            warning("scheduler.meta", f'Resetting "requires" for {rsc.id} to "quorum" because {why}', where=rsc.id)
        )
        needs = "quorum"
    rsc.needs_quorum = needs == "quorum"
    rsc.needs_fencing = needs in ("fencing", "unfencing")
    rsc.needs_unfencing = needs == "unfencing"


def _default_for_requires_attribute(cluster: Cluster, rsc: Resource) -> str:
    if rsc.fence_device or rsc.connection:
        return "quorum"
    if cluster.unfencing:
        return "unfencing"
    if cluster.fencing_enabled:
        return "fencing"
    return "nothing" if cluster.policy == QuorumPolicy.IGNORE else "quorum"


def target_role(cluster: Cluster, rsc: Resource) -> Role | None:
    """Return the highest role that target-role allows for the resource, or None if it sets no limit."""
    value = rsc.meta.get("target-role")
    if value is None or value.lower() == "started":
        return None
    if value.lower() == "default":
        _warn_literal_default_is_deprecated(cluster, rsc, "target-role")
        return None

    role = parse_role(value)
    if role == Role.UNKNOWN:
        what = f"Ignoring 'target-role' for {rsc.id} because '{value}' is not valid"
        cluster.add_report(error("scheduler.meta", what, where=rsc.id))
        return None

    if role > Role.STARTED:
        if not rsc.outermost_parent().promotable:
            what = f"Ignoring 'target-role' for {rsc.id} because '{value}' only makes sense for promotable clones"
            cluster.add_report(error("scheduler.meta", what, where=rsc.id))
            return None
        if role > Role.UNPROMOTED:
            return None

    return role


def is_disabled_by_target_role(rsc: Resource) -> bool:
    """Return True if target-role keeps the resource stopped, or keeps a promotable resource unpromoted."""
    role = parse_role(rsc.meta.get("target-role"))
    return role == Role.STOPPED or (role == Role.UNPROMOTED and rsc.outermost_parent().promotable)
