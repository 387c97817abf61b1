"""Renders the cluster status as `crm_mon --output-as=xml` of Pacemaker 2.1.5 does (schema api-version 2.25).

The elements, attributes and their order must match, because agents such as galera and redis read single lines with grep. The
text output is rendered elsewhere.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from standfast.api.status_json import cluster_state_from_json
from standfast.base.cluster_status import NodeStatus, ObservedClusterState, OperationStatus, ResourceStatus
from standfast.base.durations import interval_ms
from standfast.base.releases import PACEMAKER_VERSION
from standfast.compat.date_text import DateFormatter, ctime_text, iso_text
from standfast.compat.exit_codes import exec_status_text, ocf_exit_code_text
from standfast.compat.result_xml import XmlBuilder, begin_pacemaker_result, end_pacemaker_result
from standfast.compat.status_sections import Ticket, add_ticket_element
from standfast.compat.status_sections import fence_event_attributes as fence_event
from standfast.compat.status_text import (
    fail_count,
    has_mixed_versions,
    node_history,
    nodes_in_history_section,
    operation_display_name,
    shown_attributes,
    shown_bans,
    shown_failures,
)
from standfast.compat.status_text_parts import (
    ALL_SECTIONS_DISPLAY_OPTIONS,
    StatusDisplayOptions,
    cluster_option,
    expand_node_and_resource_filters,
    is_resource_history_shown,
    matches_node_filter,
    matches_resource_filter,
    sorted_nodes,
    strip_instance_number,
    subtree_matches_resource_filter,
)
from standfast.compat.status_text_resources import (
    clone_instances_to_show,
    feature_set,
    group_members_to_show,
    is_disabled,
    is_globally_unique,
    is_promotable,
    is_shown_in_resource_list,
    primitives_on_node,
    resource_if_clone,
)

if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply

_NO_QUORUM_POLICIES = ("freeze", "stop", "demote", "ignore", "suicide")


def _xml_boolean(value: object) -> str:
    return "true" if value else "false"


def render_xml(
    status: StatusReply,
    request: str,
    view: StatusDisplayOptions = ALL_SECTIONS_DISPLAY_OPTIONS,
    *,
    legacy: bool = False,
    date: DateFormatter = ctime_text,
) -> str:
    """Return crm_mon's XML document. `request` is the command line. `legacy` uses the <crm_mon> root of `crm_mon -X`."""
    situation = cluster_state_from_json(status["situation"])
    view = expand_node_and_resource_filters(view, situation)
    tree = begin_pacemaker_result(request)
    if legacy:
        tree = XmlBuilder()
        tree.open("crm_mon", version=PACEMAKER_VERSION)

    if view.headers and view.daemon:
        state = {"starting": "starting_daemons", "stopping": "shutting_down"}.get(status["local_state"], "running")
        tree.add_empty_element("pacemakerd", sys_from="pacemakerd", state=state, last_updated=iso_text(int(status["now_s"])))

    # Like crm_mon, write the DC element whenever there is no DC, even if the user has excluded it.
    if view.headers or view.options or not status["dc"]:
        _add_summary(tree, status, situation, view, date)
    add_status_sections(tree, situation, view, date)
    if view.fencing and status.get("fencing"):
        with tree.open("fence_history", status="0"):
            for record in status["fencing"]:
                tree.element("fence_event", fence_event(record))

    if view.tickets and situation.tickets:
        with tree.open("tickets"):
            for name, ticket in situation.tickets:
                add_ticket_element(tree, Ticket(name, dict(ticket)), date, details=False)

    if view.bans is not None:
        _add_bans(tree, situation, view)
    if not legacy:
        return end_pacemaker_result(tree)

    tree.close()
    return "\n".join(tree.lines) + "\n"


def _add_bans(tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions) -> None:
    bans = shown_bans(situation, view)
    if not bans:
        return
    with tree.open("bans"):
        for ban in bans:
            promoted = _xml_boolean(ban.promoted_only)
            tree.add_empty_element("ban", id=ban.id, resource=ban.resource, node=ban.node, weight=str(ban.score),
                      promoted_only__=promoted, master_only=promoted)  # fmt: skip


def add_status_sections(
    tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter
) -> None:
    """Add the nodes, resources, attributes, history and failures that `view` selects."""
    if view.nodes:
        _add_nodes(tree, situation, view)
    if view.resources and not (view.by_node and not view.inactive):
        shown = [item for item in situation.resources if is_shown_in_resource_list(item, view)]
        if shown:
            with tree.open("resources"):
                for resource in shown:
                    if subtree_matches_resource_filter(resource, view):
                        add_resource_element(tree, resource, situation, view)
    if view.attributes:
        _add_node_attributes(tree, situation, view)
    if view.operations or view.fail_counts:
        _add_node_history(tree, situation, view, date)
    if view.failures:
        _add_failures(tree, situation, view)


def simulation_profile_xml(request: str, timings: Sequence[tuple[str, float]]) -> str:
    """Return the XML document of `crm_simulate --profile`, with the duration for each file."""
    tree = begin_pacemaker_result(request)
    if timings:
        with tree.open("timings"):
            for path, seconds in timings:
                tree.add_empty_element("timing", file=path, duration=f"{seconds:.6f}")
    return end_pacemaker_result(tree)


def _add_summary(
    tree: XmlBuilder, status: StatusReply, situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter
) -> None:
    with tree.open("summary"):
        if view.shows_summary_part("stack"):
            tree.add_empty_element("stack", type=status["stack"])
        if view.shows_summary_part("dc") or not status["dc"]:
            _add_current_dc(tree, status, situation)
        if view.shows_summary_part("times"):
            tree.add_empty_element("last_update", time=date(int(status["now_s"])))
            user, client, origin = status["last_change_user"], status["last_change_client"], status["last_change_node"]
            tree.add_empty_element("last_change", time=status["last_change"], user=user, client=client, origin=origin)

        if view.shows_summary_part("counts"):
            tree.add_empty_element("nodes_configured", number=str(len(situation.nodes)))
            number, disabled, blocked = map(str, (situation.instances, situation.disabled, situation.blocked))
            tree.add_empty_element("resources_configured", number=number, disabled=disabled, blocked=blocked)

        if view.options:
            _add_cluster_options(tree, situation, view)


def _add_current_dc(tree: XmlBuilder, status: StatusReply, situation: ObservedClusterState) -> None:
    dc = next((node for node in situation.nodes if node.name == status["dc"]), None)
    if not status["dc"]:
        tree.add_empty_element("current_dc", present="false")
        return
    tree.add_empty_element(
        "current_dc",
        present="true",
        version=status["dc_version"],
        name=status["dc"],
        id=dc.id if dc else "",
        with_quorum=_xml_boolean(status["quorate"]),
        mixed_version=_xml_boolean(has_mixed_versions(situation)),
    )


def _add_cluster_options(tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions) -> None:
    policy = cluster_option(situation, "no-quorum-policy")
    fencing_enabled = cluster_option(situation, "fencing-enabled")
    fencing_timeout_ms = str(interval_ms(cluster_option(situation, "fencing-timeout")))
    tree.add_empty_element(
        "cluster_options",
        fencing_enabled__=fencing_enabled if view.new_option_names else None,
        fencing_timeout_ms__=fencing_timeout_ms if view.new_option_names else None,
        stonith_enabled__=fencing_enabled,
        symmetric_cluster__=cluster_option(situation, "symmetric-cluster"),
        no_quorum_policy__=policy if policy in _NO_QUORUM_POLICIES else "stop",
        maintenance_mode__=cluster_option(situation, "maintenance-mode"),
        stop_all_resources__=cluster_option(situation, "stop-all-resources"),
        stonith_timeout_ms__=fencing_timeout_ms,
        priority_fencing_delay_ms__=str(interval_ms(cluster_option(situation, "priority-fencing-delay"))),
    )


def _add_nodes(tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions) -> None:
    with tree.open("nodes"):
        for node in sorted_nodes(situation):
            if not matches_node_filter(view, node.name):
                continue
            with tree.open("node", **_node_xml_attributes(node)):
                if view.by_node:
                    for leaf, top in primitives_on_node(situation, node.name):
                        if subtree_matches_resource_filter(top, view):
                            _add_primitive(tree, leaf, situation, resource_if_clone(top))


def _node_xml_attributes(node: NodeStatus) -> dict[str, str | None]:
    return {
        "name": node.name,
        "id": node.id,
        "online": _xml_boolean(node.online),
        "standby": _xml_boolean(node.standby),
        "standby_onfail": _xml_boolean(node.standby_onfail),
        "maintenance": _xml_boolean(node.maintenance),
        "pending": _xml_boolean(node.pending),
        "unclean": _xml_boolean(node.unclean),
        "health": node.health,
        "feature_set": feature_set(node) if node.online and node.kind == "member" else None,
        "shutdown": _xml_boolean(node.shutdown),
        "expected_up": _xml_boolean(node.online and not node.shutdown if node.expected_up is None else node.expected_up),
        "is_dc": _xml_boolean(node.is_dc),
        "resources_running": str(node.resources_running),
        "type": node.kind,
        "id_as_resource": node.launcher or None,
    }


def add_resource_element(
    tree: XmlBuilder,
    resource: ResourceStatus,
    situation: ObservedClusterState,
    view: StatusDisplayOptions,
    clone: ResourceStatus | None = None,
) -> None:
    """Add a resource and its descendants. `clone` is the enclosing clone, if any."""
    if resource.kind == "primitive":
        _add_primitive(tree, resource, situation, clone)
        return

    children = _shown_children(resource, view)
    if not children:
        return

    managed = _xml_boolean(resource.managed and not resource.maintenance)
    inner = view
    if resource.kind == "clone":
        tree.open(
            "clone",
            id=resource.id,
            multi_state=_xml_boolean(is_promotable(resource)),
            unique=_xml_boolean(is_globally_unique(resource)),
            managed=managed,
            disabled=_xml_boolean(is_disabled(resource)),
            failed=_xml_boolean(resource.failed),
            failure_ignored=_xml_boolean(resource.failure_ignored),
            target_role=resource.target_role or next((child.target_role for child in resource.children[:1]), "") or None,
        )
        clone, inner = resource, replace(view, resource_ids=None)
    elif resource.kind == "bundle":
        tree.open(
            "bundle",
            id=resource.id,
            type=resource.agent,
            image=resource.label,
            unique=_xml_boolean(is_globally_unique(resource)),
            managed=managed,
            failed=_xml_boolean(resource.failed),
        )
        inner = replace(view, resource_ids=None) if matches_resource_filter(view, resource.id) else view
    elif resource.kind == "replica":
        tree.open("replica", id=resource.id)
    else:
        number = str(len(resource.children))
        tree.open("group", id=resource.id, number_resources=number, managed=managed, disabled=_xml_boolean(is_disabled(resource)))

    for child in children:
        add_resource_element(tree, child, situation, inner, clone)
    tree.close()


def _shown_children(resource: ResourceStatus, view: StatusDisplayOptions) -> list[ResourceStatus]:
    if resource.kind == "group":
        return group_members_to_show(resource, view)
    if resource.kind in {"clone", "bundle"}:
        return clone_instances_to_show(resource, view)
    return [part for part in resource.children if matches_resource_filter(view, part.id)]


def _add_primitive(
    tree: XmlBuilder, resource: ResourceStatus, situation: ObservedClusterState, clone: ResourceStatus | None
) -> None:
    with tree.open(
        "resource",
        id=resource.id if clone is not None and is_globally_unique(clone) else strip_instance_number(resource.id),
        resource_agent=resource.agent,
        role=resource.role,
        target_role=resource.target_role or None,
        active=_xml_boolean(resource.active),
        orphaned=_xml_boolean(resource.orphaned),
        blocked=_xml_boolean(resource.blocked),
        managed=_xml_boolean(resource.managed and not resource.maintenance),
        failed=_xml_boolean(resource.failed),
        failure_ignored=_xml_boolean(resource.failure_ignored),
        nodes_running_on=str(len(resource.nodes)),
        pending=resource.pending or None,
    ):
        by_name = {node.name: node for node in situation.nodes}
        for name in resource.nodes:
            node = by_name.get(name)
            tree.add_empty_element(
                "node", name=name, id=node.id if node else "", cached=_xml_boolean(node is not None and node.online)
            )


def _add_node_attributes(tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions) -> None:
    nodes = [node for node in sorted_nodes(situation) if node.online and matches_node_filter(view, node.name)]
    shown = [node for node in nodes if shown_attributes(node)]
    if not shown:
        return
    with tree.open("node_attributes"):
        for node in shown:
            with tree.open("node", name=node.name):
                expected = dict(node.expected)
                for name, value in shown_attributes(node):
                    tree.add_empty_element("attribute", name=name, value=value, expected=expected.get(name))


def _add_node_history(tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter) -> None:
    online = nodes_in_history_section(situation, view)
    if not online:
        return
    with tree.open("node_history"):
        for node in online:
            history = [
                (resource, operations)
                for resource, operations in node_history(situation, node.name)
                if is_resource_history_shown(resource, situation, view)
                and (view.operations or fail_count(situation, resource, node.name).count)
            ]
            if history:
                with tree.open("node", name=node.name):
                    for resource, operations in history:
                        _add_resource_history(tree, situation, node.name, resource, operations, view, date)


def _add_resource_history(
    tree: XmlBuilder,
    situation: ObservedClusterState,
    node: str,
    resource: str,
    operations: list[OperationStatus],
    view: StatusDisplayOptions,
    date: DateFormatter,
) -> None:
    count = fail_count(situation, resource, node)
    with tree.open(
        "resource_history",
        id=resource,
        orphan="false",
        migration_threshold__=str(count.threshold),
        fail_count__=str(count.count) if count.count else None,
        last_failure__=date(count.last_failure_s) if count.last_failure_s else None,
    ):
        for operation in operations if view.operations else ():
            timed = view.timing
            tree.add_empty_element(
                "operation_history",
                call=str(operation.call),
                task=operation_display_name(operation),
                rc=str(operation.rc),
                rc_text=ocf_exit_code_text(operation.rc),
                interval=f"{operation.interval_ms}ms" if operation.interval_ms else None,
                last_rc_change__=date(operation.last_rc_change_s) if timed and operation.last_rc_change_s else None,
                exec_time__=f"{operation.exec_ms}ms" if timed and operation.exec_ms is not None else None,
                queue_time__=f"{operation.queue_ms}ms" if timed and operation.queue_ms is not None else None,
            )


def _add_failures(tree: XmlBuilder, situation: ObservedClusterState, view: StatusDisplayOptions) -> None:
    failures = shown_failures(situation, view)
    if not failures:
        return

    with tree.open("failures"):
        for operation in failures:
            dated = operation.last_rc_change_s > 0
            made_up = f"{operation.resource}_{operation.task}_{operation.interval_ms}"
            tree.add_empty_element(
                "failure",
                **{"op_key" if operation.has_key else "id": operation.key or made_up},
                node=operation.node,
                exitstatus=ocf_exit_code_text(operation.rc),
                exitreason="none" if operation.exit_reason is None else operation.exit_reason,
                exitcode=str(operation.rc),
                call=str(operation.call),
                status=exec_status_text(operation.status),
                last_rc_change__=iso_text(operation.last_rc_change_s) if dated else None,
                queued=str(operation.queue_ms) if dated and operation.queue_ms is not None else None,
                exec=str(operation.exec_ms) if dated and operation.exec_ms is not None else None,
                interval=str(operation.interval_ms) if dated else None,
                task=operation.task if dated else None,
            )
