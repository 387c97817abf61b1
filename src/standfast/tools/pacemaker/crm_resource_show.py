"""The crm_resource commands that list resources, their XML definitions and their operation history."""

from __future__ import annotations

from dataclasses import replace

from standfast.base.cluster_status import ObservedClusterState, OperationStatus, ResourceStatus
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, refusal
from standfast.compat.date_text import ctime_text
from standfast.compat.exit_codes import exec_status_text
from standfast.compat.status_text_parts import StatusDisplayOptions
from standfast.compat.status_text_resources import resource_text, resources_section
from standfast.compat.xml_text import xpath_literal
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation, flatten_resources, strip_clone_suffix


def resources(invocation: CrmResourceInvocation) -> int:
    tree = invocation.output.tree
    if tree is not None:
        from standfast.compat.status_xml import add_status_sections

        add_status_sections(tree, invocation.cluster_state, StatusDisplayOptions(nodes=False, failures=False), ctime_text)
    invocation.output.say("\n".join(resources_section(invocation.cluster_state, StatusDisplayOptions(places=False))) + "\n")
    return 0


def ids(invocation: CrmResourceInvocation) -> int:
    """Print the ids of all primitives. Raise Refused (exit code 105) if there are none."""
    leaves = [resource for resource in flatten_resources(invocation.cluster_state.resources) if not resource.children]
    if not leaves:
        raise refusal("crm_resource.none", "NO resources configured", exit_code=EXIT_NO_SUCH_OBJECT)
    if invocation.output.tree is not None:
        invocation.output.tree.add_list("resource names", [leaf.id for leaf in leaves], "resource")
    invocation.output.say("".join(f"{leaf.id}\n" for leaf in leaves))
    return 0


def definition(invocation: CrmResourceInvocation) -> int:
    """Print a resource's state and XML, with its template expanded."""
    text = _configured_xml(invocation)
    if " template=" in text.partition("\n")[0]:
        from lxml import etree

        text = etree.tostring(invocation.scheduler_resource().xml, encoding="unicode", pretty_print=True)
    return _print_definition(invocation, text)


def written_definition(invocation: CrmResourceInvocation) -> int:
    """Print a resource's state and XML as configured, without expanding its template."""
    return _print_definition(invocation, _configured_xml(invocation))


def _configured_xml(invocation: CrmResourceInvocation) -> str:
    place = f"/cib/configuration/resources//*[@id={xpath_literal(strip_clone_suffix(invocation.resource().id))}]"
    return str(invocation.manager.call("cib.query", xpath=place)["xml"]).rstrip() + "\n"


def _print_definition(invocation: CrmResourceInvocation, text: str) -> int:
    resource, tree = invocation.resource(), invocation.output.tree
    if tree is not None:
        from standfast.compat.status_xml import add_resource_element

        with tree.open("resource_config"):
            add_resource_element(tree, resource, invocation.cluster_state, StatusDisplayOptions(inactive=not resource.children))
            tree.add_cdata_element("xml", text)
    elif resource.children:
        section = resources_section(
            replace(invocation.cluster_state, resources=(resource,)), StatusDisplayOptions(inactive=False)
        )
        lines = [line.strip().removeprefix("* ") for line in section]
        invocation.output.say("".join(f"{line}\n" for line in lines if not line.endswith(":") and line != "No active resources"))
    else:
        invocation.output.say(resource_text(resource, invocation.cluster_state) + "\n")
    invocation.output.say(f"Resource XML:\n{text}")
    return 0


def active_operations(invocation: CrmResourceInvocation) -> int:
    """Print the operation history of the running resources on their current nodes."""
    return _print_operations(invocation, only_active=True)


def all_operations(invocation: CrmResourceInvocation) -> int:
    """Print the operation history of all resources, running or not."""
    return _print_operations(invocation, only_active=False)


def _print_operations(invocation: CrmResourceInvocation, *, only_active: bool) -> int:
    from standfast.compat.status_text import call_id_sort_key

    node = invocation.node()
    by_id = {
        strip_clone_suffix(resource.id): resource for resource in reversed(flatten_resources(invocation.cluster_state.resources))
    }
    in_force = _operations_since_last_start(invocation) if only_active else None
    found = [
        operation
        for operation in invocation.cluster_state.operations
        if invocation.name in {"", operation.resource, strip_clone_suffix(operation.resource)}
        and node in {"", operation.node}
        and (in_force is None or (operation.node, operation.resource, operation.call) in in_force)
    ]
    at = {(operation.node, operation.resource): place for place, operation in reversed(list(enumerate(found)))}
    found.sort(key=lambda operation: (at[operation.node, operation.resource], call_id_sort_key(operation)))
    if not found:
        return 0
    with invocation.output.element("operations"):
        for operation in found:
            resource = by_id.get(strip_clone_suffix(operation.resource))
            key = operation.key or f"{operation.resource}_{operation.task}_{operation.interval_ms}"
            text = _operation_text(key, operation, resource, invocation.cluster_state)
            invocation.output.item(text, "operation", **_operation_xml_attributes(key, operation, resource))
    return 0


def _operations_since_last_start(invocation: CrmResourceInvocation) -> set[tuple[str, str, int]]:
    """Return (node, resource, call id) for each operation since an active resource was last started on its node."""
    found = set()
    for node, histories in invocation.cluster.node_history.items():
        for history in histories:
            start, stop = history.active_range
            found |= {(node, history.id or "", entry.call) for entry in history.ordered[max(start, 0) :] if start >= stop}
    return found


def _operation_xml_attributes(key: str, operation: OperationStatus, resource: ResourceStatus | None) -> dict[str, str | None]:
    parts = [] if resource is None else resource.agent.split(":")
    return {
        "op": key,
        "node": operation.node,
        "call": str(operation.call),
        "rc": str(operation.rc),
        "status": exec_status_text(operation.status),
        "rsc": None if resource is None else strip_clone_suffix(resource.id),
        "agent": ":".join(parts if len(parts) != 2 else (parts[0], "", parts[1])) or None,
        "last_rc_change__": ctime_text(operation.last_rc_change_s) if operation.last_rc_change_s else None,
        "exec_time__": None if operation.exec_ms is None or not operation.last_rc_change_s else str(operation.exec_ms),
    }


def _operation_text(
    key: str, operation: OperationStatus, resource: ResourceStatus | None, situation: ObservedClusterState
) -> str:
    what = f"Unknown resource {operation.resource}" if resource is None else resource_text(resource, situation, with_node=False)
    changed = ""
    if operation.last_rc_change_s:
        changed = f", last-rc-change='{ctime_text(operation.last_rc_change_s)}', exec={operation.exec_ms or 0}ms"
    details = f"node={operation.node}, call={operation.call}, rc={operation.rc}{changed}"
    return f"{what}: {key} ({details}): {exec_status_text(operation.status)}"
