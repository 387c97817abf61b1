"""Handlers for the verbs of the manager's local API, which docs/development/local-api.md describes.

Each handler validates its arguments and passes the request to the controller. A bad argument raises Refused with a report that
names the argument. Client input never causes any other exception.
"""

from __future__ import annotations

from dataclasses import asdict

from standfast.api.status_json import plan_to_json
from standfast.base.ids import NodeId
from standfast.base.operations import Rc
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.unknown_names import no_such_node, no_such_resource
from standfast.cib import element_lookup
from standfast.cib.apply_change import query
from standfast.cib.change_format import OPERATIONS_PER_CHANGE_MAX, Operation, operation_from_json
from standfast.cib.cib_document import Cib
from standfast.cib.element_lookup import is_history_entry_of_any_resource, resource_ids_affected_by_cleanup
from standfast.cib.schema_upgrade import upgrade_cib_in_replace_operation
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator import action_requests
from standfast.controller.coordinator.fencing_actions import effective_fencing_config
from standfast.controller.manager_messages import AwaitSettled, ClearFencingHistory, FencingRequested
from standfast.controller.node_effects import ReplyToClient
from standfast.controller.present_managers import ABSENT_MANAGER_SOFTWARE_VERSION
from standfast.controller.requests import host_verbs, tool_calls
from standfast.controller.requests.tool_requests import ApiRequest, HandlersByVerb, usage_error
from standfast.fencing.fencing_devices import usable_devices
from standfast.fencing.fencing_topology import fencing_levels_for_target
from standfast.scheduler.plan_result import Plan
from standfast.scheduler.unpack.history_entries import read_history
from standfast.sharing.sharing_effects import (
    ListSecrets,
)

DURATION_ARGUMENT_S_MAX = 24 * 3600.0


def _handle_cib_query(request: ApiRequest) -> None:
    # A query of the whole CIB never waits. If that one failed, `pgsql` would take its replica for deleted, and continue alone.
    if request.text_argument("xpath").startswith("/cib/configuration"):
        request.require_confirmed_configuration()
    text = query(request.cib, request.text_argument("scope"), request.text_argument("xpath"))
    request.answer(xml=text, version=str(request.cib.version), is_partial=request.is_restricted)


def _requested_operations(request: ApiRequest) -> tuple[Operation, ...]:
    given = request.fields.get("operations")
    if not isinstance(given, list) or not 0 < len(given) <= OPERATIONS_PER_CHANGE_MAX:
        raise usage_error("operations", f"a list of 1 to {OPERATIONS_PER_CHANGE_MAX} operations is needed")
    return tuple(
        upgrade_cib_in_replace_operation(operation_from_json(item, force=request.flag_argument("force"))) for item in given
    )


def _handle_cib_preview(request: ApiRequest) -> None:
    request.preview(_requested_operations(request))


def _handle_cib_apply(request: ApiRequest) -> None:
    operations = _requested_operations(request)
    user = request.text_argument("user") or "root"
    client = request.text_argument("client") or "standfast"
    request.change(operations, user, client, {}, base=request.text_argument("base_version").rpartition(".")[0])


def _handle_status(request: ApiRequest) -> None:
    request.plan(request.status, only_situation=True)


def _handle_secrets(request: ApiRequest) -> None:
    request.require_admin("list the secrets")
    request.out.add(ListSecrets(lambda fields: ReplyToClient(*request.asker.success_reply(**fields), at_once=True)))


def _handle_plan(request: ApiRequest) -> None:
    xml = request.text_argument("xml")
    document = None
    if xml:
        document = Cib.parse(xml.encode(), "the given CIB").to_compact_xml()
    request.plan(plan_to_json, document)


def _handle_resource_cleanup(request: ApiRequest) -> None:
    """Delete the operation history and fail counts of failed resources, so that the cluster probes them again.

    The request's `resource` and `node` narrow the selection, and `refresh` includes resources that have not failed. Naming a
    group, clone or bundle selects all of its members. With `whole`, naming a member selects its parent too. With `operation`,
    only that operation's fail count is cleared, and only on nodes where it failed.

    A history stays if it is the only evidence that the resource may run on a node that cannot be probed.
    """
    wanted = request.text_argument("resource")
    node_name = request.text_argument("node")
    task = request.text_argument("operation")
    interval_ms = request.text_argument("interval_ms") or "0"
    refresh = request.flag_argument("refresh")
    root = request.cib.root
    nodes: list[tuple[NodeId | str, str]] = [
        *cib_queries.configured_nodes(root),
        *((name, name) for name in cib_queries.remote_nodes(root)),
    ]
    names = {node: name for node, name in nodes if node_name in ("", name)}
    if node_name and not names:
        raise no_such_node("cib.no-such-node", node_name, [name for _, name in nodes])

    meant = resource_ids_affected_by_cleanup(root, wanted, whole=request.flag_argument("whole")) if wanted else ()
    known = [
        found for found in cib_queries.resource_histories(root) if not wanted or is_history_entry_of_any_resource(found[1], meant)
    ]
    if wanted and not known and meant == (wanted,) and wanted not in cib_queries.resource_ids(root):
        raise no_such_resource("cib.no-such-resource", wanted, sorted(cib_queries.resource_ids(root)))

    cleaned: list[tuple[NodeId | str, str]] = []
    kept = []
    for node, resource, failed in known:
        if node not in names or not (refresh or failed):
            continue
        if task and not cib_queries.has_fail_count(root, node, resource, task, interval_ms):
            continue
        if _may_run_out_of_reach(request.cib, node, resource):
            kept.append([resource, names[node]])
            continue
        cleaned.append((node, resource))
    if not cleaned:
        request.answer(cleaned=[], kept=kept)
        return

    operations: list[Operation] = []
    for node, resource in cleaned:
        operations.append(status_records.delete_resource_history(node, resource))
        operations += action_requests.fail_count_delete_operations(node, resource, task, interval_ms)

    user = request.text_argument("user") or "root"
    client = request.text_argument("client") or "crm_resource"
    answer = {"cleaned": [[resource, names[node]] for node, resource in cleaned], "kept": kept}
    request.change(tuple(operations), user, client, answer, forgotten=tuple(cleaned))


def _may_run_out_of_reach(cib: Cib, node: NodeId | str, resource: str) -> bool:
    """Return True if the CIB shows `node` as offline, and the last operation there did not leave `resource` stopped."""
    state = element_lookup.node_state(cib.root, str(node))
    if state is None or (state.get("in_ccm") == "true" and state.get("crmd") != "offline"):
        return False
    histories = element_lookup.children_with_id([state], "lrm/lrm_resources/lrm_resource", resource)
    last_entries = [entry for history in histories for entry in read_history(history).ordered[-1:]]
    stopped = (("stop", Rc.OK), ("monitor", Rc.NOT_RUNNING), ("monitor", Rc.NOT_INSTALLED))
    return any((entry.task, entry.rc) not in stopped for entry in last_entries)


def _handle_wait_until_idle(request: ApiRequest) -> None:
    timeout_s = request.fields.get("timeout_s", 60)
    if not isinstance(timeout_s, int | float) or not 0 < timeout_s <= DURATION_ARGUMENT_S_MAX:
        raise usage_error("timeout_s", f"a number of seconds up to {DURATION_ARGUMENT_S_MAX:.0f}")
    request.require_synced_cib()
    out = request.out
    out.propose(event=AwaitSettled(out.answers.register_idle_waiter(out.now.us, request.asker, float(timeout_s))))
    out.set_reply_deadline_timer()


def _subscribe_to_events(request: ApiRequest) -> None:
    request.require_admin("follow the events of the whole cluster")
    request.out.answer(request.out.answers.subscribe(request.asker))


def _handle_node_shutdown(request: ApiRequest) -> None:
    request.require_admin("stop a node")
    request.answer()
    if request.flag_argument("by_engine"):
        request.node.on_engine_stopping()
    else:
        request.node.terminate()


def _forget_node(request: ApiRequest) -> None:
    name = request.text_argument("node")
    found: list[NodeId | str] = [node for node, known in cib_queries.configured_nodes(request.cib.root) if known == name]
    names = element_lookup.nodes(request.cib.root)
    found += [key for key in cib_queries.remote_nodes(request.cib.root) if name in (key, names[key])]
    if not found:
        raise no_such_node("cib.no-such-node", name, tuple(names.values()))
    if found[0] in request.managers.members:
        raise Refused(error("controller.node-active", f"{name} is in the cluster", "", "stop it there first"))
    if cib_queries.is_remote_node_configured(request.cib.root, name):
        why = "a resource connects to it"
        remedy = f"crm configure delete {quoted(name)}, or the resource that it is"
        raise Refused(error("controller.node-active", f"{name} is configured", why, remedy))
    request.change(status_records.delete_node_and_its_state(found[0]), request.text_argument("user") or "root", "crm_node", {})


def _handle_fence(request: ApiRequest) -> None:
    action = request.text_argument("action") or "reboot"
    if action not in ("reboot", "off", "on"):
        raise usage_error("action", "reboot, off or on")
    delay_s, timeout_s = (_parse_seconds_argument(request, name) for name in ("delay_s", "timeout_s"))
    client = request.text_argument("client") or "stonith_admin"
    _request_fencing(
        request, FencingRequested(0, request.text_argument("node"), action, client, delay_s * 1000, timeout_s * 1000)
    )


def _confirm_node_down(request: ApiRequest) -> None:
    name = request.text_argument("node")
    if name in map(request.managers.name, request.managers.members):
        what = f"{name} is in the cluster: it is not down"
        raise Refused(error("controller.node-active", what, "", "stop it there, or fence it: crm node fence " + name))
    _request_fencing(request, FencingRequested(0, name, "confirm", request.text_argument("client") or "stonith_admin"))


def _request_fencing(request: ApiRequest, fencing_request: FencingRequested) -> None:
    request.require_admin("fence nodes")
    request.require_synced_cib()
    request.fencing.request_fencing(request.asker, fencing_request)


def _handle_fence_history(request: ApiRequest) -> None:
    records = request.fencing.history.records(request.text_argument("node"))
    if request.flag_argument("forget"):
        request.require_admin("clean up the fencing history")
        request.require_synced_cib()
        request.out.propose(event=ClearFencingHistory(request.text_argument("node")))
    request.answer(records=[asdict(record) for record in records])


def _handle_fence_devices_query(request: ApiRequest) -> None:
    node = request.text_argument("node")

    def render(plan: Plan) -> dict[str, object]:
        configuration = effective_fencing_config(plan.fencing, request.cib.root, request.managers.settings)
        if node:
            chosen = usable_devices(configuration, node)
            levels = fencing_levels_for_target(configuration, node)
        else:
            chosen = configuration.devices
            levels = configuration.levels
        return {"devices": [[d.id, d.agent, list(d.nodes)] for d in chosen], "levels": [asdict(level) for level in levels]}

    request.plan(render)


def _parse_seconds_argument(request: ApiRequest, name: str) -> int:
    value = request.fields.get(name, 0)
    if not isinstance(value, int) or not 0 <= value <= DURATION_ARGUMENT_S_MAX:
        raise usage_error(name, f"a whole number of seconds up to {DURATION_ARGUMENT_S_MAX:.0f}")
    return value


def _handle_local_node_query(request: ApiRequest) -> None:
    request.answer(name=request.managers.name(request.managers.local), node=str(request.managers.local))


def _handle_node_releases_query(request: ApiRequest) -> None:
    present = request.managers.releases
    nodes = [
        (node, name, present.get(node, ABSENT_MANAGER_SOFTWARE_VERSION))
        for node, name in cib_queries.configured_nodes(request.cib.root)
    ]
    answer = [{"node": name, "id": node, "release": release.name, "level": release.level} for node, name, release in nodes]
    request.answer(level=request.managers.level, nodes=answer)


VERBS: HandlersByVerb = {
    "alert.test": host_verbs.send_test_alert,
    "attribute.update": tool_calls.update_attribute,
    "cib.apply": _handle_cib_apply,
    "cib.preview": _handle_cib_preview,
    "cib.query": _handle_cib_query,
    "events": _subscribe_to_events,
    "fence": _handle_fence,
    "fence.confirm": _confirm_node_down,
    "fence.devices": _handle_fence_devices_query,
    "fence.history": _handle_fence_history,
    "history": host_verbs.read_history,
    "history.add": host_verbs.add_to_history,
    "network.look": host_verbs.look_at_network,
    "node.figures": host_verbs.read_figures,
    "node.forget": _forget_node,
    "node.local": _handle_local_node_query,
    "node.networks": host_verbs.read_networks,
    "node.ping": host_verbs.ping_manager,
    "node.shutdown": _handle_node_shutdown,
    "plan": _handle_plan,
    "releases": _handle_node_releases_query,
    "resource.cleanup": _handle_resource_cleanup,
    "resource.log": host_verbs.read_resource_log,
    "secrets": _handle_secrets,
    "status": _handle_status,
    "tool.call": tool_calls.execute_tool_call,
    "wait": _handle_wait_until_idle,
}
