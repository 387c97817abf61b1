"""The crm_resource commands --cleanup, --refresh, --fail, --restart, --wait and --delete."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cluster_status import ResourceStatus
from standfast.base.durations import interval_ms
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_TEMPORARY_FAILURE, EXIT_TIMEOUT, EXIT_USAGE, refusal
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.cib.element_lookup import resource_ids_affected_by_cleanup
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient, make_delete_operation, make_modify_operation, nested_xml
from standfast.compat.cleanup_text import cleanup_text, resource_refresh_output_lines
from standfast.compat.xml_text import AttributeSetLocation, transient_attribute_location, xpath_literal
from standfast.crm_language.move_constraints import MoveOrBanRequest, ban_constraint_id
from standfast.tools.pacemaker.crm_resource_constraints import reasons_not_to_run
from standfast.tools.pacemaker.crm_resource_request import (
    CrmResourceInvocation,
    active_node_names,
    flatten_resources,
    strip_clone_suffix,
)

if TYPE_CHECKING:
    from standfast.cli.manager_client import Operation

WAIT_CALL_S_MAX = 3600.0
"""A longer --timeout takes several calls, because the manager limits the time that one call may wait."""
_FAILED_OP_ATTRIBUTES = {
    "crm_feature_set": "3.16.1",
    "rc-code": "1",
    "op-status": "0",
    "interval": "0",
    "exec-time": "0",
    "queue-time": "0",
}


# ---- Cleanup ----


def cleanup(invocation: CrmResourceInvocation) -> int:
    """Clear the failures of all resources, or of one resource and its group or clone."""
    return _clear_history(invocation, refresh=False)


def refresh(asked: CrmResourceInvocation) -> int:
    """Clear the operation history, so that the cluster probes the resources' state again."""
    return _clear_history(asked, refresh=True)


def _clear_history(invocation: CrmResourceInvocation, *, refresh: bool) -> int:
    node = invocation.node()
    if invocation.name:
        invocation.resource()  # raises Refused for an unknown resource
    if invocation.manager.file:
        return _print_cleanup_dry_run(invocation, node)

    chosen: dict[str, str] = {}
    if "operation" in invocation.options:
        chosen = {
            "operation": invocation.options.value("operation"),
            "interval_ms": str(interval_ms(invocation.options.value("interval"))),
        }
    chosen |= {"resource": invocation.name, "node": node, "client": invocation.manager.client}
    cleaned = invocation.manager.call("resource.cleanup", refresh=refresh, whole=not invocation.is_forced, **chosen)["cleaned"]
    invocation.output.say_unless_quiet(cleanup_text(cleaned, invocation.name, node, is_refresh=refresh))
    _print_reasons_not_to_run(invocation)
    if refresh:
        invocation.output.say_unless_quiet("".join(f"{line}\n" for line in resource_refresh_output_lines(len(cleaned))))
    return 0


def _print_cleanup_dry_run(invocation: CrmResourceInvocation, node: str) -> int:
    """Print what a cleanup would do, without doing it. This is used with CIB_file, where no cluster could probe resources."""
    names = (
        resource_ids_affected_by_cleanup(invocation.cluster.root, invocation.name, whole=not invocation.is_forced)
        if invocation.name
        else ()
    )
    nodes = [node] if node else [item.name for item in invocation.cluster_state.nodes if item.online]
    for name in names:
        for where in nodes:
            invocation.output.print_error(f"Dry run: skipping clean-up of {name} on {where} due to CIB_file")
    if not names:
        invocation.output.say_unless_quiet(f"Dry run: skipping clean-up of {node or 'all nodes'} due to CIB_file\n")
    _print_reasons_not_to_run(invocation)
    return 0


def _print_reasons_not_to_run(invocation: CrmResourceInvocation) -> None:
    """Print any settings that still prevent the resource from running after the cleanup."""
    if not invocation.name or invocation.output.is_quiet:
        return
    node = invocation.cluster.find_node(invocation.node()) if invocation.node() else None
    invocation.output.say_unless_quiet(
        "".join(f"{text}\n" for text in reasons_not_to_run(invocation.cluster, invocation.scheduler_resource(), node).values())
    )


def fail(asked: CrmResourceInvocation) -> int:
    """Record a simulated monitor failure in the status, so that the cluster recovers the resource."""
    node, resource = asked.node(is_needed=True), asked.resource()
    # The name of a cloned primitive stands for whichever of its instances runs on the node.
    known = flatten_resources(asked.cluster_state.resources)
    instances = (each for each in known if strip_clone_suffix(each.id) == asked.name and node in active_node_names(each))
    resource = next(instances, resource)
    if resource.children or node not in active_node_names(resource):
        report = error(
            "crm_resource.not-here", f"{asked.name} is not running on {node}", "", f"crm_resource -W -r {quoted(asked.name)}"
        )
        raise Refused(report, exit_code=EXIT_NO_SUCH_OBJECT)
    if asked.manager.file:
        asked.output.print_error(f"Dry run: skipping fail of {asked.name} on {node} due to CIB_file")
        return 0

    name, node_id, now_s = strip_clone_suffix(resource.id), asked.manager.node_id(node), int(time.time())
    key = "0:0:0:00000000-0000-0000-0000-000000000000"
    calls = [operation.call for operation in asked.cluster_state.operations if operation.node == node]
    entry = {
        "id": f"{name}_last_failure_0",
        "operation_key": f"{name}_asyncmon_0",
        "operation": "asyncmon",
        "transition-key": key,
        "transition-magic": f"0:1;{key}",
        "exit-reason": "Simulated failure",
        "on_node": node,
        "call-id": str(max(calls, default=0) + 1),
        "last-rc-change": str(now_s),
        **_FAILED_OP_ATTRIBUTES,
    }
    levels = (("node_state", {"id": node_id, "uname": node}), ("lrm", {"id": node_id}))
    found = make_modify_operation(
        "status", nested_xml(*levels, ("lrm_resources", {}), ("lrm_resource", {"id": name}), ("lrm_rsc_op", entry))
    )
    asked.manager.apply(
        found,
        *_build_fail_count_increment(asked.manager, transient_attribute_location(node, node_id), f"{name}#asyncmon_0", now_s),
    )
    return 0


def _build_fail_count_increment(
    manager: ManagerClient, location: AttributeSetLocation, operation: str, now_s: int
) -> list[Operation]:
    """Return CIB operations that increment a fail count and set the matching last-failure time.

    `operation` names the failed operation as `RESOURCE#ACTION_INTERVAL`.
    """
    count, last = (
        sets.find(manager, location, sets.AttributeFilter(f"{word}-{operation}")) for word in ("fail-count", "last-failure")
    )
    old = count[0].value if count else "0"
    value = old if old == "INFINITY" else sets.expand_increment_syntax(old, "value++")
    return [
        sets.cib_operation_to_set_attribute(location, f"fail-count-{operation}", value, count),
        sets.cib_operation_to_set_attribute(location, f"last-failure-{operation}", str(now_s), last),
    ]


# ---- Restart ----


class TemporaryStopOperations(NamedTuple):
    """The CIB operations that make a resource stop (`begin`), and those that undo them (`end`)."""

    begin: tuple[Operation, ...]
    end: tuple[Operation, ...]


def restart(invocation: CrmResourceInvocation) -> int:
    """Stop a resource and its dependents, then start them again. The temporary configuration change is always undone.

    A clone is restarted on one node by a ban. Anything else would move instead, and so gets the target role Stopped.

    Raise Refused with exit code 105 if the resource is not running, 75 if it is unmanaged, and 124 on timeout.
    """
    resource, node = invocation.resource(may_be_instance=False), invocation.node()
    top = next(top for top in invocation.cluster_state.resources if resource in flatten_resources((top,)))
    is_by_ban = bool(node) and top.kind in {"clone", "bundle"}
    if is_by_ban or top.kind == "bundle" or (top.kind == "clone" and resource in top.children):
        resource = top
    instances = [each for each in flatten_resources((top,)) if strip_clone_suffix(each.id) == strip_clone_suffix(resource.id)]
    active_on = {where for each in instances for where in active_node_names(each)}
    if not active_on or node not in {"", *active_on}:
        where = f"on {node}" if node else "anywhere"
        what = f"{invocation.name} is not running {where} and so cannot be restarted"
        raise refusal("crm_resource.not-running", what, exit_code=EXIT_NO_SUCH_OBJECT)
    if not resource.managed or resource.maintenance:
        report = error("crm_resource.unmanaged", "Unmanaged resources cannot be restarted.", "", "crm resource manage ID")
        raise Refused(report, exit_code=EXIT_TEMPORARY_FAILURE)

    until = time.monotonic() + invocation.wait_s
    before = _active_resource_node_pairs(invocation.cluster_state.resources)
    name = strip_clone_suffix(resource.id)
    stop = _temporary_ban_operations(resource, node) if is_by_ban else _temporary_stop_operations(invocation, name)
    invocation.manager.apply(*stop.begin)
    try:
        is_stable = _wait_until_idle(invocation, until)
        stopped = before - _active_resource_node_pairs(_refetch_resource_status(invocation))
        invocation.output.say_unless_quiet("Stopped:\n" + "".join(f" * {each}\n" for each, _ in sorted(stopped)))
        now = (each for each in flatten_resources(invocation.cluster_state.resources) if strip_clone_suffix(each.id) == name)
        left = [where for each in now for where in active_node_names(each) if node in {"", where}]
    finally:
        invocation.manager.apply(*stop.end)

    if left or not is_stable:
        what = f"Could not complete shutdown of {invocation.name}"
        raise refusal("crm_resource.slow", what, f"active on {', '.join(left)}", "crm status", exit_code=EXIT_TIMEOUT)

    _wait_until_idle(invocation, until)
    missing = sorted(
        {name for name, _ in before} - {name for name, _ in _active_resource_node_pairs(_refetch_resource_status(invocation))}
    )
    if missing:
        what = f"Could not complete restart of {invocation.name}, {len(missing)} resources remaining"
        raise refusal("crm_resource.slow", what, ", ".join(missing), "crm status", exit_code=EXIT_TIMEOUT)

    invocation.output.say_unless_quiet("All of them are running again.\n")
    return 0


def _refetch_resource_status(invocation: CrmResourceInvocation) -> tuple[ResourceStatus, ...]:
    """Fetch the status again, and return its resources."""
    invocation.discard_cached_status()
    return invocation.cluster_state.resources


def _active_resource_node_pairs(resources: Sequence[ResourceStatus]) -> set[tuple[str, str]]:
    return {
        (strip_clone_suffix(leaf.id), node)
        for leaf in flatten_resources(resources)
        if not leaf.children and leaf.active
        for node in leaf.nodes
    }


def _wait_until_idle(invocation: CrmResourceInvocation, deadline_s: float) -> bool:
    while (left_s := deadline_s - time.monotonic()) > 0:
        if invocation.manager.call("wait", timeout_s=min(left_s, WAIT_CALL_S_MAX)).get("stable"):
            return True
        if left_s <= WAIT_CALL_S_MAX:
            break
    return False


def _temporary_ban_operations(resource: ResourceStatus, node: str) -> TemporaryStopOperations:
    """Return the operations that temporarily ban a clone from one node, and that remove the ban."""
    (ban,) = MoveOrBanRequest(resource.id, off=node).constraints()
    place = f"/cib/configuration/constraints/rsc_location[@id={xpath_literal(ban_constraint_id(resource.id, node))}]"
    return TemporaryStopOperations(
        (make_modify_operation("constraints", etree.tostring(ban, encoding="unicode")),), (make_delete_operation(place),)
    )


def _temporary_stop_operations(invocation: CrmResourceInvocation, resource_id: str) -> TemporaryStopOperations:
    """Return the CIB operations that temporarily set target-role=Stopped on a resource, and those that undo it.

    If a member of a group or clone has its own target-role, the operations change that one too.
    """
    element = next(
        item for item in invocation.cluster.root.iterfind("configuration/resources//*") if item.get("id") == resource_id
    )
    pairs = [pair for pair in element.iter("nvpair") if pair.get("name") == "target-role"]
    begin = [_build_target_role_change(pair, "Stopped") for pair in pairs]
    end = [_build_target_role_change(pair, str(pair.get("value"))) for pair in pairs]
    if not any(pair.getparent() is not None and pair.getparent().getparent() is element for pair in pairs):  # type: ignore[union-attr]
        place = f"{resource_id}-meta_attributes"
        made = {"id": f"{place}-target-role", "name": "target-role", "value": "Stopped"}
        levels = ((str(element.tag), {"id": resource_id}), ("meta_attributes", {"id": place}), ("nvpair", made))
        begin.append(make_modify_operation("resources", nested_xml(*levels)))
        sets = f"/cib/configuration/resources//meta_attributes[@id={xpath_literal(place)}]"
        end += [
            make_delete_operation(f"{sets}/nvpair[@id={xpath_literal(made['id'])}]"),
            make_delete_operation(f"{sets}[not(nvpair)]"),
        ]
    return TemporaryStopOperations(tuple(begin), tuple(end))


def _build_target_role_change(nvpair: Element, value: str) -> Operation:
    """Return a CIB operation that sets the existing target-role nvpair `nvpair` to `value`.

    The operation's XML nests the nvpair in its ancestors, which tells the CIB where to find it.
    """
    levels = [("nvpair", {"id": str(nvpair.get("id")), "name": "target-role", "value": value})]
    place = nvpair.getparent()
    while place is not None and place.tag != "resources":
        levels.insert(0, (str(place.tag), {"id": str(place.get("id"))}))
        place = place.getparent()
    return make_modify_operation("resources", nested_xml(*levels))


# ---- Waiting and deleting ----


def wait(invocation: CrmResourceInvocation) -> int:
    """Wait until the cluster is idle. Raise Refused (exit code 124) on timeout."""
    if _wait_until_idle(invocation, time.monotonic() + invocation.wait_s):
        return 0
    raise refusal("crm_resource.busy", "actions are still in progress", "", "crm status", exit_code=EXIT_TIMEOUT)


def delete_resource(invocation: CrmResourceInvocation) -> int:
    """Delete a resource from the configuration. As in Pacemaker 3, a missing resource is not an error."""
    invocation.require_resource_option()
    element = invocation.options.value("element")
    if not element:
        what = "You need to specify a resource type with -t"
        raise refusal("crm_resource.usage", what, "", "primitive, group, clone, ...", exit_code=EXIT_USAGE)
    place = f"[@id={xpath_literal(invocation.name)}]"
    kinds = [kind for kind, _ in invocation.manager.find_elements(f"/cib/configuration/resources//*{place}")]
    if element in kinds:
        invocation.manager.apply(make_delete_operation(f"/cib/configuration/resources//{element}{place}"))
    else:
        why = f"it is a {kinds[0]}" if kinds else "there is no resource of that name"
        invocation.output.print_error(f"Nothing was deleted: no {element} {invocation.name}, {why}")
    return 0
