"""The crm_resource commands --constraints, --why and --digests."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_UNIMPLEMENTED
from standfast.base.primitive_settings import parameters_digest
from standfast.base.report import Refused, error
from standfast.compat.result_xml import XmlBuilder
from standfast.compat.status_text_parts import BulletListBuilder
from standfast.scheduler.actions.current_locations import resource_nodes
from standfast.scheduler.actions.parameter_digests import digest_inputs
from standfast.scheduler.cluster_model import Cluster, Colocation, Node, Resource, Variant
from standfast.scheduler.cluster_options import ROLE_TEXT, Role, parse_bool, parse_role
from standfast.scheduler.constraints.unpack_constraints import unpack_constraints
from standfast.scheduler.node_health import node_health_colour
from standfast.scheduler.placement.score_changes import score_text
from standfast.scheduler.plan import set_variant_methods
from standfast.scheduler.unpack.history_entries import HistoryEntry, compare_age
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation

_TASKS_THAT_APPLY_PARAMETERS = ("monitor", "start", "promote", "migrate_from")


# ---- Locations and colocations ----


def show(invocation: CrmResourceInvocation) -> int:
    """Print the constraints of the resource's group or clone or, with --force, of the resource itself."""
    resource = invocation.scheduler_resource()
    load_constraints(invocation.cluster)
    resource = resource if invocation.is_forced else resource.outermost_parent()
    is_deep = "recursive" in invocation.options or "stack" in invocation.options
    tree, page = invocation.output.tree, BulletListBuilder()
    with invocation.output.element("constraints"):
        _print_locations(page, tree, resource)
        for is_dependents in (True, False):
            _print_colocations(page, tree, resource, set(), is_dependents=is_dependents, is_deep=is_deep)
    invocation.output.say("".join(f"{line}\n" for line in page.lines))
    return 0


def load_constraints(cluster: Cluster) -> None:
    """Unpack the CIB's constraints into the scheduler's model of the cluster."""
    set_variant_methods(cluster)
    unpack_constraints(cluster)


def _print_locations(text_builder: BulletListBuilder, tree: XmlBuilder | None, resource: Resource) -> None:
    found = [
        (node.name, location.id, score_text(points))
        for location in reversed(resource.locations)  # newest first, as in Pacemaker
        for node, points in location.scores
    ]
    if not found:
        return
    text_builder.begin("Locations")
    for node, name, score in found:
        text_builder.item(f"Node {node} (score={score}, id={name}, rsc={resource.id})")
        if tree is not None:
            tree.add_empty_element("rsc_location", node=node, rsc=resource.id, id=name, score=score)
    text_builder.end()


def _print_colocations(
    text_builder: BulletListBuilder,
    tree: XmlBuilder | None,
    resource: Resource,
    visited: set[Resource],
    *,
    is_dependents: bool,
    is_deep: bool,
) -> None:
    """Print the colocation constraints of `resource` in one direction.

    With `is_dependents`, print the resources that follow `resource`. Otherwise print the resources that `resource` follows.
    `visited` holds the resources already printed, to detect loops.
    """
    found = () if resource in visited else resource.with_this if is_dependents else resource.this_with
    visited.add(resource)
    if not found:
        return
    text_builder.begin(
        f"Resources colocated with {resource.id}" if is_dependents else f"Resources {resource.id} is colocated with"
    )
    for colocation in found:
        other = colocation.dependent if is_dependents else colocation.primary
        if tree is not None:
            tree.element("rsc_colocation", _colocation_xml_attributes(colocation))
        if other in visited:
            text_builder.item(f"{other.id} (id={colocation.id} - loop)")
            continue
        role = ""
        if colocation.primary_role > Role.STARTED:
            role = f" {'needs' if is_dependents else 'with'} role={ROLE_TEXT[colocation.primary_role]},"
        text_builder.item(f"{other.id} (score={score_text(colocation.score)},{role} id={colocation.id})")
        text_builder.level += 1
        _print_locations(text_builder, tree, other)
        if is_deep:
            _print_colocations(text_builder, tree, other, visited, is_dependents=is_dependents, is_deep=True)
        text_builder.end()
    text_builder.end()


def _colocation_xml_attributes(colocation: Colocation) -> dict[str, str | None]:
    roles = [None if role == Role.UNKNOWN else ROLE_TEXT[role] for role in (colocation.dependent_role, colocation.primary_role)]
    return {
        "id": colocation.id,
        "rsc": colocation.dependent.id,
        "with-rsc": colocation.primary.id,
        "score": score_text(colocation.score),
        "node-attribute": colocation.node_attribute,
        "rsc-role": roles[0],
        "with-rsc-role": roles[1],
    }


# ---- Reasons for not running ----


def why(invocation: CrmResourceInvocation) -> int:
    """Print whether resources are running and which settings prevent it, for one resource, one node or the whole cluster."""
    cluster, node = invocation.cluster, invocation.cluster.find_node(invocation.node()) if invocation.node() else None
    resource = invocation.scheduler_resource() if invocation.name else None
    tree = invocation.output.tree
    if tree is not None:
        _add_not_running_reasons_to_xml(tree, cluster, resource, node)
        return 0
    told = [resource] if resource is not None else cluster.resources if node is None else node.running
    for item in told:
        is_here = _is_running_on(item, node)
        where = f" on host {node.name}" if node is not None else ""
        invocation.output.say(f"Resource {item.id} is {'' if is_here else 'not '}running{where}\n")
        invocation.output.say("".join(f"{text}\n" for text in reasons_not_to_run(cluster, item, node).values()))
    return 0


def _is_running_on(resource: Resource, node: Node | None) -> bool:
    places = resource_nodes(resource, current=True)
    return bool(places) if node is None else node in places


def _add_not_running_reasons_to_xml(tree: XmlBuilder, cluster: Cluster, resource: Resource | None, node: Node | None) -> None:
    if resource is not None:
        is_here = _is_running_on(resource, node)
        running = None if node is not None else str(is_here).lower()
        with tree.open("reason", running_on=node.name if node is not None and is_here else None, running=running):
            tree.element("check", _reasons_as_xml_attributes(cluster, resource, node))
        return
    with tree.open("reason"), tree.open("resources"):
        for item in cluster.resources if node is None else node.running:
            with tree.open(
                "resource", id=item.id, running=str(_is_running_on(item, node)).lower(), host=None if node is None else node.name
            ):
                tree.element("check", _reasons_as_xml_attributes(cluster, item, node))


def _reasons_as_xml_attributes(cluster: Cluster, resource: Resource, node: Node | None) -> dict[str, str | None]:
    found = reasons_not_to_run(cluster, resource, node)
    values = {"promotable": "false", "locked-to": resource.lock_node.name if resource.lock_node else ""}
    return {"id": resource.outermost_parent().id, **{name: values.get(name, "true") for name in found}}


def reasons_not_to_run(cluster: Cluster, resource: Resource, node: Node | None) -> dict[str, str]:
    """Return the settings that prevent a resource from running, as a map from XML attribute name to explanation."""
    name, found = resource.outermost_parent().id, {}
    role = parse_role(resource.meta.get("target-role"))
    if role == Role.STOPPED:
        found["remain_stopped"] = f"Configuration specifies '{name}' should remain stopped"
    if role == Role.UNPROMOTED and resource.outermost_parent().promotable:
        found["promotable"] = f"Configuration specifies '{name}' should not be promoted"
    if parse_bool(resource.meta.get("is-managed")) is False:
        found["unmanaged"] = f"Configuration prevents cluster from stopping or starting unmanaged '{name}'"
    if resource.lock_node is not None:
        found["locked-to"] = f"'{name}' is locked to node {resource.lock_node.name} due to shutdown"
    strategy = cluster.option("node-health-strategy")
    nodes = cluster.nodes if node is None else [node]
    if nodes and all(_is_unhealthy(cluster, item, strategy) for item in nodes):
        found["unhealthy"] = f"'{name}' cannot run on unhealthy nodes due to node-health-strategy='{strategy}'"
    return found


def _is_unhealthy(cluster: Cluster, node: Node, strategy: str) -> bool:
    health = node_health_colour(cluster, node)
    return (strategy == "migrate-on-red" and health == "red") or (strategy == "only-green" and health != "green")


# ---- Digests ----


def digests(invocation: CrmResourceInvocation) -> int:
    """Print the digests of a resource's parameters on a node. NAME=VALUE arguments override the configured values."""
    name = invocation.node(is_needed=True)
    resource, node = invocation.scheduler_resource(), invocation.cluster.find_node(name)
    assert node is not None
    if resource.variant != Variant.PRIMITIVE:
        report = error("crm_resource.digests", f"{invocation.name} is not a primitive", "only primitives have parameters")
        raise Refused(report, exit_code=EXIT_UNIMPLEMENTED)

    overrides = dict(word.partition("=")[::2] for word in invocation.options.rest)
    histories = invocation.cluster.node_history.get(node.name, ())
    entry = _entry_with_current_parameters(
        [entry for history in histories if history.id == resource.id for entry in history.entries]
    )
    task, interval = ("start", 0) if entry is None or not entry.task else (entry.task, entry.interval_ms)
    interval = int(text) if (text := overrides.get("CRM_meta_interval", "")).isdecimal() else interval
    found = digest_inputs(invocation.cluster, resource, node, task, interval, entry, overrides)
    kinds = {
        ("all", "all"): found.all,
        ("nonprivate", "non-private"): found.nonprivate,
        ("nonreloadable", "non-reloadable"): found.nonreloadable,
    }
    output = invocation.output
    with output.element("digests", resource=resource.id, node=node.name, task=task, interval=f"{interval}ms"):
        for (kind, word), parameters in kinds.items():
            if parameters is not None:
                output.say(f"{parameters_digest(parameters)} ({word} parameters)\n")
                if output.tree is not None:
                    with output.tree.open("digest", type=kind, hash=parameters_digest(parameters)):
                        output.tree.element("parameters", dict(parameters))
    return 0


def _entry_with_current_parameters(entries: Sequence[HistoryEntry]) -> HistoryEntry | None:
    """Return the operation history entry that best shows which parameters the resource is running with.

    As in `best_op` in Pacemaker's pcmk_resource.c, entries are preferred by these criteria, in order:

    1. The operation made the resource active, or found it active.
    2. The operation did not fail.
    3. The entry has a restart digest.
    4. The entry is the newest.
    """
    best: HistoryEntry | None = None
    for entry in entries:
        if best is not None:
            is_binding, was_binding = (
                item.interval_ms == 0 and item.task in _TASKS_THAT_APPLY_PARAMETERS for item in (entry, best)
            )
            is_failure, was_failure = (item.id.endswith("_last_failure_0") for item in (entry, best))
            if (
                (was_binding and not is_binding)
                or (not was_binding and best.interval_ms and not is_binding and not entry.interval_ms)
                or (is_failure and not was_failure)
                or (best.restart_digest is not None and entry.restart_digest is None)
                or compare_age(best, entry) > 0
            ):
                continue
        best = entry
    return best
