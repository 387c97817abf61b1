"""Renders the node and resource sections of crm_mon's text as Pacemaker 2.1.5 does (native.c, group.c, clone.c, node_text)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from standfast.base.cib_values import is_true
from standfast.base.cluster_status import NodeStatus, ObservedClusterState, OperationStatus, ResourceStatus, node_state
from standfast.base.exit_reasons import ReasonCode
from standfast.compat.exit_codes import is_probe_failure_treated_as_stopped, ocf_exit_code_text
from standfast.compat.status_text_parts import (
    BulletListBuilder,
    StatusDisplayOptions,
    matches_node_filter,
    matches_resource_filter,
    pluralized_count,
    resource_matches_node_filter,
    sorted_nodes,
    strip_instance_number,
    subtree_matches_resource_filter,
)
from standfast.scheduler.cluster_options import node_name_sort_key

SUSPENDED_ADDRESS_LABEL = "SUSPENDED: not served there now"
"""The status label of a failover IP that counts as started on a node, but is down there because the node is isolated."""


def all_primitives(resources: Iterable[ResourceStatus]) -> list[ResourceStatus]:
    """Return all primitives in order, including those inside groups and clones."""
    found: list[ResourceStatus] = []
    for resource in resources:
        found += all_primitives(resource.children) if resource.children else [resource] if resource.kind == "primitive" else []
    return found


def primitives_on_node(situation: ObservedClusterState, node: str) -> list[tuple[ResourceStatus, ResourceStatus]]:
    """Return (primitive, its top-level resource) for each primitive on `node`, ordered as in the node's operation history."""
    order: dict[str, int] = {}
    for at, operation in enumerate(situation.operations):
        if operation.node == node:
            order.setdefault(strip_instance_number(operation.resource), at)
    found = [(leaf, top) for top in situation.resources for leaf in all_primitives([top]) if node in leaf.nodes]
    return sorted(found, key=lambda pair: order.get(strip_instance_number(pair[0].id), len(situation.operations)))


def resource_if_clone(top: ResourceStatus) -> ResourceStatus | None:
    """Return the top-level resource `top` if it is a clone, otherwise None."""
    return top if top.kind == "clone" else None


def is_fully_active(resource: ResourceStatus) -> bool:
    """Return True if all primitives of the resource are active."""
    return all(map(is_fully_active, resource.children)) if resource.children else resource.active


def is_partly_active(resource: ResourceStatus) -> bool:
    """Return True if any primitive of the resource is active."""
    return any(map(is_partly_active, resource.children)) if resource.children else resource.active


def is_disabled(resource: ResourceStatus) -> bool:
    """Return True if the resource's target role keeps it stopped or unpromoted."""
    return _has_target_role(resource, "stopped") or (
        is_promotable(resource) and _has_target_role(resource, "unpromoted", "slave")
    )


def _has_target_role(resource: ResourceStatus, *roles: str) -> bool:
    """Return True if the resource's target role is one of `roles`, ignoring case as Pacemaker's text2role does."""
    return resource.target_role.lower() in roles


def _instances_have_target_role(clone: ResourceStatus, *roles: str) -> bool:
    """Return True if the clone's target role is one of `roles`.

    For a clone without a target role, the target role of its first instance is checked.
    """
    return _has_target_role(clone if clone.target_role or not clone.children else clone.children[0], *roles)


def is_promotable(resource: ResourceStatus) -> bool:
    """Return True if the clone's instances can be promoted."""
    return is_true(dict(resource.meta).get("promotable", "false"))


def is_globally_unique(resource: ResourceStatus) -> bool:
    """Return True if the clone is globally unique, so that its instances are distinguishable."""
    return is_true(dict(resource.meta).get("globally-unique", "false"))


def resources_section(situation: ObservedClusterState, view: StatusDisplayOptions) -> list[str]:
    """Return the resource section, which lists all, active or inactive resources, depending on `view`."""
    if view.by_node and not view.inactive:
        return []
    page = BulletListBuilder()
    is_counted = view.brief and not view.by_node
    title = "Inactive Resources" if view.by_node else "Full List of Resources" if view.inactive else "Active Resources"
    page.begin(title)
    if is_counted:
        natives = [
            resource
            for resource in situation.resources
            if resource.kind == "primitive" and matches_resource_filter(view, resource.id)
        ]
        _add_resource_count_lines(page, natives, inactive=view.inactive, with_nodes=True)
    for resource in situation.resources:
        if (
            is_shown_in_resource_list(resource, view)
            and subtree_matches_resource_filter(resource, view)
            and not (is_counted and resource.kind == "primitive")
        ):
            _add_resource_lines(page, resource, situation, view, parent=None)
    if len(page.lines) == 1:
        word = "inactive " if view.by_node else "" if view.inactive else "active "
        page.item(f"No {word}resources")
    return page.lines


def is_shown_in_resource_list(resource: ResourceStatus, view: StatusDisplayOptions) -> bool:
    """Return True if crm_mon's resource list shows this resource under the display options `view`."""
    if resource.orphaned and not is_fully_active(resource):
        return False
    if view.by_node:
        return not is_fully_active(resource)
    return resource_matches_node_filter(resource, view) if is_partly_active(resource) else view.inactive


def group_members_to_show(group: ResourceStatus, view: StatusDisplayOptions) -> list[ResourceStatus]:
    """Return the group members to display. Members named by --resource are shown even if they are inactive."""
    return [
        child
        for child in group.children
        if (view.resource_ids is not None and subtree_matches_resource_filter(child, view))
        or (matches_resource_filter(view, group.id) and (view.inactive or is_partly_active(child)))
    ]


def clone_instances_to_show(clone: ResourceStatus, view: StatusDisplayOptions) -> list[ResourceStatus]:
    """Return the clone instances that pass the filters in the display options `view`."""
    is_whole = matches_resource_filter(view, clone.id)
    return [
        child
        for child in clone.children
        if resource_matches_node_filter(child, view) and (is_whole or subtree_matches_resource_filter(child, view))
    ]


def _add_resource_lines(
    page: BulletListBuilder,
    resource: ResourceStatus,
    situation: ObservedClusterState,
    view: StatusDisplayOptions,
    parent: ResourceStatus | None,
) -> None:
    if resource.kind == "clone":
        _add_clone_lines(page, resource, situation, view)
    elif resource.kind == "bundle":
        _add_bundle_lines(page, resource, situation, view)
    elif resource.kind == "group":
        _add_group_lines(page, resource, situation, view, parent)
    elif view.detail or not _is_implicit_resource(resource):
        described = view.detail or view.descriptions
        page.item(resource_text(resource, situation, parent=parent, with_node=view.places, described=described))


def _is_implicit_resource(resource: ResourceStatus) -> bool:
    """Return True if the cluster created the resource itself, as it does for the connection to a guest node."""
    return is_true(dict(resource.meta).get("internal_rsc", "false"))


def _add_bundle_lines(
    page: BulletListBuilder, bundle: ResourceStatus, situation: ObservedClusterState, view: StatusDisplayOptions
) -> None:
    """Add a bundle with one line per replica, or one line per resource of each replica in the detailed view."""
    several = len(bundle.children) > 1
    flags = (" (unique)" if is_globally_unique(bundle) else "") + (
        " (unmanaged)" if bundle.maintenance or not bundle.managed else ""
    )
    page.begin(f"Container bundle{' set' if several else ''}: {bundle.id} [{bundle.label}]{flags}")
    is_whole = matches_resource_filter(view, bundle.id)
    for replica in bundle.children:
        address, container, child, connection = _split_bundle_replica(replica)
        parts = [part for part in (address, child, container, connection) if part is not None]
        wanted = [part for part in parts if is_whole or matches_resource_filter(view, part.id)]
        if not wanted or not resource_matches_node_filter(container, view):
            continue
        if view.detail or not is_whole:
            if several:
                page.item(f"Replica[{replica.id}]")
            page.level += 1
            for part in wanted:
                page.item(resource_text(part, situation, with_node=view.places))
            page.end()
            continue
        name = (connection or container).id + (f" ({replica.label})" if replica.label else "")
        # Show the bundled resource as running on the host of its container.
        # The cluster records the resource on the bundle node, which is the container itself.
        shown = replace(child or container, nodes=container.nodes, unclean=container.unclean)
        page.item(resource_text(shown, situation, name=name, with_node=view.places))
    page.end()


def _split_bundle_replica(
    replica: ResourceStatus,
) -> tuple[ResourceStatus | None, ResourceStatus, ResourceStatus | None, ResourceStatus | None]:
    """Split a bundle replica into (IP address resource, container, inner resource, connection). Missing parts are None.

    The replica's children come in the order IP address, inner resource, container, connection. A malformed status reply may
    lack any of them.
    """
    children = list(replica.children) or [replica]
    address = children.pop(0) if replica.label and len(children) > 1 else None
    if len(children) < 3:
        return address, children[0], None, None
    return address, children[1], children[0], children[2]


def resource_text(
    resource: ResourceStatus,
    situation: ObservedClusterState,
    *,
    with_node: bool = True,
    parent: ResourceStatus | None = None,
    name: str = "",
    described: bool = False,
) -> str:
    """Format a primitive as `vip<TAB>(ocf:heartbeat:IPaddr2):<TAB> Started node1 (disabled)` (pcmk__native_output_string).

    `parent` is the enclosing clone, if any.
    """
    name = name or (resource.id if parent is not None and is_globally_unique(parent) else strip_instance_number(resource.id))
    node = resource.nodes[0] if len(resource.nodes) == 1 else "" if resource.nodes else resource.lock
    node = node if with_node else ""
    text = f"{name}\t({resource.agent}):\t"
    text += " ORPHANED" if resource.orphaned else ""
    if resource.failed:
        text += " FAILED" + (f" {resource.role}" if resource.role in {"Promoted", "Master"} else "")
    else:
        text += f" {resource.role}"

    text += f" {node}" if node else ""
    if resource.role == "Stopped":
        probe = _find_probe_failed_as_not_installed(resource, parent, node, situation)
        text += f" ({ocf_exit_code_text(probe.rc)}) " if probe else ""

    marks = resource_state_flags(resource, parent, node)
    if set(nodes_with_suspended_ip(resource.id, situation)) & set(resource.nodes):
        marks = [*marks, SUSPENDED_ADDRESS_LABEL]
    text += f" ({', '.join(marks)})" if marks else ""
    text += f" ({resource.description})" if described and resource.description else ""
    if with_node and len(resource.nodes) > 1:
        text += f" [ {' '.join(resource.nodes)} ]"
    return text


def nodes_with_suspended_ip(resource_id: str, situation: ObservedClusterState) -> tuple[str, ...]:
    """Return the nodes on which this failover IP is suspended: the cluster records it as started, but it is not up there.

    A suspension is recognized from the result of the IP's latest operation on the node.
    """
    nodes = dict.fromkeys(
        f.node for f in situation.failures if f.resource == resource_id and ReasonCode.SUSPENDED in f.parsed_exit_reason.codes
    )
    last = {
        node: max(
            (op for op in situation.operations if (op.resource, op.node) == (resource_id, node) and op.task != "stop"),
            key=lambda op: (op.last_rc_change_s, op.call),
            default=None,
        )
        for node in nodes
    }
    return tuple(node for node, op in last.items() if op is None or ReasonCode.SUSPENDED in op.parsed_exit_reason.codes)


def resource_state_flags(resource: ResourceStatus, parent: ResourceStatus | None, node: str) -> list[str]:
    """Return the marks shown in parentheses after a resource's state, such as "disabled".

    `parent` is the enclosing clone, if any. `node` is "" if the line names no node.
    """
    marks = ["UNCLEAN"] if resource.unclean and node else []
    if node and node == resource.lock:
        marks.append("LOCKED")
    if resource.pending in {"Monitoring", "monitor"}:
        marks.append("Monitoring")
    if _has_target_role(resource, "stopped"):
        marks.append("disabled")
    elif parent is not None and is_promotable(parent) and _has_target_role(resource, "unpromoted", "slave"):
        marks.append(f"target-role:{resource.target_role}")
    if resource.blocked:
        marks.append("blocked")
    elif resource.maintenance or not resource.managed:
        marks.append("unmanaged")
    return [*marks, "failure ignored"] if resource.failure_ignored else marks


def _find_probe_failed_as_not_installed(
    resource: ResourceStatus, parent: ResourceStatus | None, node: str, situation: ObservedClusterState
) -> OperationStatus | None:
    """Return the resource's "not installed" probe on `node`, or on any node if `node` is "" (pe__failed_probe_for_rsc).

    For a clone, only probes of the cloned resource count, not those of the members of a cloned group.
    """
    name = resource.id if parent is None or not parent.children else strip_instance_number(parent.children[0].id)
    for operation in situation.failures:
        is_here = operation.key.rsplit("_", 2)[0] == name and node.lower() in {"", operation.node.lower()}
        if is_here and is_probe_failure_treated_as_stopped(operation.task, operation.interval_ms, operation.rc, operation.status):
            return operation
    return None


def _add_group_lines(
    page: BulletListBuilder,
    group: ResourceStatus,
    situation: ObservedClusterState,
    view: StatusDisplayOptions,
    parent: ResourceStatus | None,
) -> None:
    children = group_members_to_show(group, view)
    if view.brief:  # The brief output also counts stopped members, so do not filter them out.
        children = [
            child
            for child in group.children
            if matches_resource_filter(view, group.id) or matches_resource_filter(view, child.id)
        ]
    if not children:
        return

    words = []
    if not view.inactive and is_partly_active(group) and not is_fully_active(group):
        stopped = sum(not is_fully_active(child) for child in group.children)
        words.append(f"{pluralized_count(stopped, 'member')} inactive")

    if group.maintenance or not group.managed:
        words.append("unmanaged")
    if is_disabled(group):
        words.append("disabled")
    page.begin(f"Resource Group: {group.id}" + (f" ({', '.join(words)})" if words else ""))
    if view.brief:
        _add_resource_count_lines(page, children, inactive=True, with_nodes=True)
    else:
        for child in children:
            _add_resource_lines(page, child, situation, view, parent=parent)
    page.end()


def _add_resource_count_lines(
    page: BulletListBuilder, resources: Iterable[ResourceStatus], *, inactive: bool, with_nodes: bool, on: str = ""
) -> None:
    """Add lines that count the resources by agent and node, as crm_mon's brief output does (pe__rscs_brief_output).

    If `on` is given, count only the resources on that node.
    """
    total: dict[str, int] = {}
    active: dict[str, dict[str, int]] = {}
    for resource in all_primitives(resources):
        total[resource.agent] = total.get(resource.agent, 0) + 1
        for node in resource.nodes if resource.active else ():
            if on in {"", node}:
                by_node = active.setdefault(resource.agent, {})
                by_node[node] = by_node.get(node, 0) + 1
    for agent in sorted(total):
        for node in sorted(active.get(agent, {}), key=node_name_sort_key):
            number = active[agent][node]
            share = f"{number}/{total[agent]}" if inactive else str(number)
            page.item(f"{share}\t({agent}):\tActive {node if with_nodes else ''}")
        if inactive and not active.get(agent):
            page.item(f"0/{total[agent]}\t({agent}):\tActive")


def _add_clone_lines(
    page: BulletListBuilder, clone: ResourceStatus, situation: ObservedClusterState, view: StatusDisplayOptions
) -> None:
    full: list[ResourceStatus] = []
    promoted: list[str] = []
    started: list[str] = []
    for child in clone_instances_to_show(clone, view):
        where = _node_for_clone_summary(clone, child, situation, view)
        if where is None:
            full.append(child)
        elif where and matches_node_filter(view, where):
            (promoted if _role_preferring_promoted(child) in {"Promoted", "Master"} else started).append(where)

    stopped = (
        _nodes_without_instance(clone, situation, view, len(promoted) + len(started)) if view.inactive and not view.detail else {}
    )
    if not (full or promoted or started or stopped or view.inactive):
        return

    page.begin(_clone_title(clone))
    for child in full:
        _add_resource_lines(page, child, situation, replace(view, resource_ids=None), parent=clone)
    word = "Started"
    if is_promotable(clone):
        word = "Unpromoted (target-role)" if _instances_have_target_role(clone, "unpromoted", "slave") else "Unpromoted"
    for title, names in {"Promoted": promoted, word: started, **stopped}.items():
        if names:
            page.item(f"{title}: [ {' '.join(sorted(names, key=node_name_sort_key))} ]")
    page.end()


def _clone_title(clone: ResourceStatus) -> str:
    child = strip_instance_number(clone.children[0].id) if clone.children else "unknown"
    is_unmanaged = clone.maintenance or not clone.managed
    marks = {
        "promotable": is_promotable(clone),
        "unique": is_globally_unique(clone),
        "unmanaged": is_unmanaged,
        "disabled": is_disabled(clone),
    }
    words = [word for word, holds in marks.items() if holds]
    return f"Clone Set: {clone.id} [{child}]" + (f" ({', '.join(words)})" if words else "")


def _role_preferring_promoted(resource: ResourceStatus) -> str:
    """Return the promoted role if any primitive in the resource has it, otherwise the resource's own role."""
    roles = {leaf.role for leaf in all_primitives([resource])}
    return next((role for role in ("Promoted", "Master") if role in roles), resource.role)


def _node_for_clone_summary(
    clone: ResourceStatus, child: ResourceStatus, situation: ObservedClusterState, view: StatusDisplayOptions
) -> str | None:
    """Return the node that stands for the clone instance `child` in a summary line such as `Started: [ node1 node2 ]`.

    Return "" if the instance is left out of the summary. Return None if it is shown in full instead, as a failed instance is.
    """
    inner = all_primitives([child])
    if view.detail:
        return None
    if is_globally_unique(clone):
        return None if is_partly_active(child) or not clone.orphaned else ""
    # Show an instance in full while an action on it is pending or its role is changing.
    # In a cloned group, a pending action of a member does not count.
    if child.pending or child.role in _TRANSITIONAL_STATES:
        return None
    if not is_partly_active(child):
        return ""
    if any(leaf.orphaned or leaf.failed or leaf.maintenance or not leaf.managed for leaf in inner):
        return None
    nodes = {node for leaf in inner for node in leaf.nodes}
    if not is_fully_active(child) or len(nodes) != 1:
        return None
    name = min(nodes)
    node = next((node for node in situation.nodes if node.name == name), None)
    return None if node is not None and node.unclean and not node.online else name


_TRANSITIONAL_STATES = frozenset({"Starting", "Stopping", "Migrating", "Promoting", "Demoting"})


def _nodes_without_instance(
    clone: ResourceStatus, situation: ObservedClusterState, view: StatusDisplayOptions, running_count: int
) -> dict[str, list[str]]:
    """Return the nodes that run no instance of the clone, grouped by the label to show, such as "Stopped".

    The result is empty if the clone is globally unique, or if clone-max instances are already running.
    """
    most = len(situation.nodes) if clone.instances_max is None else clone.instances_max
    if is_globally_unique(clone) or most <= running_count:
        return {}
    busy = {node for leaf in all_primitives([clone]) for node in leaf.nodes}
    usual = "Stopped (disabled)" if _instances_have_target_role(clone, "stopped") else "Stopped"
    titles: dict[str, list[str]] = {}
    for name in sorted(_nodes_allowed_for_clone(clone, situation) - busy, key=node_name_sort_key):
        if matches_node_filter(view, name):
            probe = _find_probe_failed_as_not_installed(clone, clone, name, situation)
            titles.setdefault(f"Stopped ({ocf_exit_code_text(probe.rc)})" if probe else usual, []).append(name)
    return {title: titles[title] for title in sorted(titles)}


def _nodes_allowed_for_clone(clone: ResourceStatus, situation: ObservedClusterState) -> set[str]:
    if clone.candidates is not None:
        return set(clone.candidates)
    # A status from an older Standfast release does not list the nodes on which a clone may run.
    # Assume all nodes except bundle nodes, which have the same name as a bundle's connection resource.
    bundles = [top for top in situation.resources if top.kind == "bundle"]
    return {node.name for node in situation.nodes} - {leaf.id for leaf in all_primitives(bundles) if _is_implicit_resource(leaf)}


# ---- nodes -----------------------------------------------------------------------------------------------------------


def display_name(node: NodeStatus, view: StatusDisplayOptions) -> str:
    """Return the node's name. The detailed view adds its id and, for a guest node, its host."""
    name = f"{node.name}@{node.host}" if view.detail and node.launcher else node.name
    return f"{name} ({node.id})" if view.detail and node.id.lower() != node.name.lower() else name


def _node_type_prefix(node: NodeStatus) -> str:
    return "Guest" if node.launcher else "Remote" if node.kind == "remote" else ""


def nodes_section(situation: ObservedClusterState, view: StatusDisplayOptions, remarks: Sequence[str] = ()) -> list[str]:
    """Return the "Node List" section. Nodes are grouped by state, and a node in a special state gets its own line."""
    page = BulletListBuilder()
    shown = [node for node in sorted_nodes(situation) if matches_node_filter(view, node.name)]
    if not shown:
        return []

    page.begin("Node List")
    lists: dict[str, list[str]] = {"Online": [], "OFFLINE": [], "RemoteOnline": [], "RemoteOFFLINE": [], "GuestOnline": []}
    for node in shown:
        if _needs_separate_status_line(node) or view.by_node or view.detail:
            _add_node_lines(page, node, situation, view)
        else:
            title = _node_type_prefix(node) + ("Online" if node.online else "OFFLINE")
            if title in lists:  # Offline guest nodes are not shown: there is no "GuestOFFLINE" list.
                lists[title].append(display_name(node, view))

    for title, names in lists.items():
        if names:
            page.item(f"{title}: [ {' '.join(names)} ]")

    for remark in remarks:
        page.item(remark)
    return page.lines


def feature_set(node: NodeStatus) -> str:
    """Return the node's CRM feature set, or "<3.15.1" if the node is too old to publish it in the attribute `#feature-set`."""
    return dict(node.attributes).get("#feature-set", "<3.15.1")


def _needs_separate_status_line(node: NodeStatus) -> bool:
    """Return True if the node is in a state other than plain online or offline, and so needs its own line."""
    on_fail = node.standby_onfail and node.online
    return node.unclean or node.pending or on_fail or node.standby or node.maintenance or node.health != "green"


def _add_node_lines(
    page: BulletListBuilder, node: NodeStatus, situation: ObservedClusterState, view: StatusDisplayOptions
) -> None:
    text = f"{_node_type_prefix(node)}Node {display_name(node, view)}: {node_state(node)}"
    text += {"red": " (health is RED)", "yellow": " (health is YELLOW)"}.get(node.health, "")
    if view.detail and node.online and node.kind == "member":
        text += f", feature set {feature_set(node)}"
    if not view.by_node:
        page.item(text)
        return

    running = [
        (leaf, resource_if_clone(top))
        for leaf, top in primitives_on_node(situation, node.name)
        if (subtree_matches_resource_filter(top, view) if not view.brief else matches_resource_filter(view, leaf.id))
        and (view.detail or view.brief or not _is_implicit_resource(leaf))
    ]
    if view.brief and not running:
        return

    page.begin(text)
    page.begin("Resources")
    if view.brief:
        _add_resource_count_lines(page, [leaf for leaf, _ in running], inactive=False, with_nodes=False, on=node.name)
    else:
        for leaf, clone in running:
            page.item(resource_text(leaf, situation, with_node=False, parent=clone, described=True))

    page.end()
    page.end()
