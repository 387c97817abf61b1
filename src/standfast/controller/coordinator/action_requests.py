"""Translates an action of the transition graph into executor requests, commands to nodes and CIB changes.

running_transition.py decides when an action is due, and planning_loop.py interprets its result.
"""

from __future__ import annotations

from standfast.base.agent_names import NATIVE_AGENTS
from standfast.base.cib_values import is_false
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_duration_ms
from standfast.base.ids import NodeId
from standfast.base.operations import Agent, AgentClass, OperationRequest
from standfast.base.report import Refused, error
from standfast.cib.change_format import Operation
from standfast.controller import status_records
from standfast.controller.manager_messages import (
    CancelRecurringOperation,
    ExecuteOperation,
    ForgetResourceHistory,
    NodeCommand,
    RelayRemoteNodeCommand,
    StopNode,
)
from standfast.controller.status_records import NodeKey, StatusChange
from standfast.executor import lrm_rsc_op
from standfast.executor.lrm_rsc_op import TransitionKey
from standfast.scheduler.cluster_options import DEFAULT_OPERATION_TIMEOUT_MS
from standfast.scheduler.plan_result import Action, ActionKind

META_PREFIX = "CRM_meta_"
_META_ATTRIBUTE_HIDDEN_FROM_AGENTS = "op_target_rc"
"""A meta attribute that only the controller reads. It is not passed to agents (as in Pacemaker's construct_op)."""

AWAITED_START_DELAY_MS_MAX = 300_000
"""A transition does not wait for a recurring operation whose first run is further away (Pacemaker's START_DELAY_THRESHOLD)."""


@dataclass(frozen=True, slots=True)
class PreparedAction:
    """The CIB operations and the node command that carry out one action of the transition graph.

    If `completes_on_delivery` is true, the action is complete as soon as the message is delivered. Otherwise it is complete
    when the target node reports a result.
    """

    operations: tuple[StatusChange, ...] = ()
    order: NodeCommand | None = None
    completes_on_delivery: bool = False


def awaits_agent_result(action: Action) -> bool:
    """Return True if the action is complete when its resource agent has run, and False if something else completes it."""
    if action.kind is not ActionKind.RSC_OP or action.operation in ("delete", "cancel"):
        return False
    return not action.interval_ms or _int_or_default(_meta_attributes(action).get("start_delay"), 0) <= AWAITED_START_DELAY_MS_MAX


def prepare_action(
    action: Action,
    key: TransitionKey,
    now_s: int,
    *,
    handover: bool,
    is_restart: bool = False,
    router: NodeId | None = None,
    successor: int = 0,
) -> PreparedAction:
    """Return the CIB operations and the node command that carry out `action`.

    If the action is for a remote node, `router` is the cluster node that is connected to it. Raise Refused if this release
    cannot carry out the action.
    """
    remote = action.node_id if action.node and not action.node_id.isdecimal() else ""
    target = router if remote else action_node_id(action)
    node: NodeKey = remote or action_node_id(action)

    def relayed(command: ExecuteOperation | CancelRecurringOperation | ForgetResourceHistory) -> NodeCommand:
        return RelayRemoteNodeCommand(remote, command) if remote else command

    match action.operation:
        case "clear_failcount":
            return PreparedAction(_clear_failcount_operations(action, node), completes_on_delivery=True)
        case "delete" | "lrm_delete":
            forget = ForgetResourceHistory(((NodeId(0) if isinstance(node, str) else node, action.resource),))
            deletion = status_records.delete_resource_history(node, action.resource)
            return PreparedAction((deletion,), relayed(forget), completes_on_delivery=True)
        case _ if target is None:
            raise Refused(error("controller.no-connection", f"no node has the connection to {remote} at the moment"))
        case "do_shutdown" if not remote:
            leaving = status_records.mark_shutting_down(node, action.node)
            return PreparedAction((leaving,), StopNode(target), completes_on_delivery=True)
        case "cancel":
            return PreparedAction(order=relayed(_build_cancel_command(action, target, key)))
        case _ if action.resource:
            request = build_executor_request(action, key, handover=handover, is_restart=is_restart, successor=successor)
            return PreparedAction(
                _pending_operation_records(request, node, remote or action.node, now_s),
                relayed(ExecuteOperation(target, request)),
                completes_on_delivery=not awaits_agent_result(action),
            )
        case _:
            raise Refused(error("controller.unknown-action", f"{action.operation} on {action.node} is not known here"))


def build_executor_request(
    action: Action, key: TransitionKey, *, handover: bool, is_restart: bool = False, successor: int = 0
) -> OperationRequest:
    """Build the executor request for a resource operation of the transition graph."""
    standard, provider, kind = action.agent
    meta = _meta_attributes(action)
    if action.shutdown_lock_s:
        meta[lrm_rsc_op.SHUTDOWN_LOCK_META] = str(action.shutdown_lock_s)
    agent = Agent(AgentClass(standard), provider, kind)
    return OperationRequest(
        resource=action.resource,
        agent=agent,
        action=action.operation,
        interval_ms=action.interval_ms,
        timeout_ms=_timeout_ms(action, meta),
        parameters=resource_parameters(action),
        meta=tuple(sorted((name, value) for name, value in meta.items() if name != _META_ATTRIBUTE_HIDDEN_FROM_AGENTS)),
        transition_key=str(key),
        start_delay_ms=_int_or_default(meta.get("start_delay"), 0),
        handover=handover,
        is_restart=is_restart,
        successor=successor,
        native=agent.parts in NATIVE_AGENTS and not is_false(meta.get("native", "")),
    )


def resource_parameters(action: Action) -> tuple[tuple[str, str], ...]:
    """Return the sorted instance parameters of the action's resource."""
    own = ((name, value) for name, value in action.attributes if not name.startswith(META_PREFIX) and name != "crm_feature_set")
    return tuple(sorted(own))


def _meta_attributes(action: Action) -> dict[str, str]:
    return {name.removeprefix(META_PREFIX): value for name, value in action.attributes if name.startswith(META_PREFIX)}


def _timeout_ms(action: Action, meta: dict[str, str]) -> int:
    """Return the operation's timeout. For a fencing device, pcmk_monitor_timeout takes precedence."""
    own = None
    if action.agent[0] == AgentClass.STONITH:
        own = dict(action.attributes).get("pcmk_monitor_timeout")
    return parse_duration_ms(own) or _int_or_default(meta.get("timeout"), action.timeout_ms or DEFAULT_OPERATION_TIMEOUT_MS)


def action_node_id(action: Action) -> NodeId:
    """Return the id of the node that the action runs on. Raise Refused if that node is not a cluster node."""
    if not action.node_id.isdecimal():
        raise Refused(error("controller.no-such-node", f"{action.node or 'no node'} is not a cluster node of this release"))
    return NodeId(int(action.node_id))


def _pending_operation_records(request: OperationRequest, node: NodeKey, node_name: str, now_s: int) -> tuple[StatusChange, ...]:
    entries = lrm_rsc_op.pending_history_entries(request, node_name, now_s)
    if not entries:
        return ()
    return (status_records.HistoryRecord(node, node_name, request.resource, request.agent.parts, entries),)


def _build_cancel_command(action: Action, node: NodeId, key: TransitionKey) -> CancelRecurringOperation:
    meta = _meta_attributes(action)
    task = meta.get("operation", "monitor")
    return CancelRecurringOperation(
        node, action.resource, task, _int_or_default(meta.get("interval"), action.interval_ms), str(key)
    )


def _clear_failcount_operations(action: Action, node: NodeKey) -> tuple[Operation, ...]:
    """Return the operations that delete a resource's fail counts and its last-failure history entry on `node`.

    If the history entry stayed, it would keep the node banned even after the faulty parameter was corrected.
    """
    meta = _meta_attributes(action)
    counts = fail_count_delete_operations(node, action.resource, meta.get("operation", ""), meta.get("interval", ""))
    return (*counts, status_records.delete_history_entry(node, action.resource, f"{action.resource}_last_failure_0"))


def fail_count_delete_operations(node: NodeKey, resource: str, task: str = "", interval_ms: str = "") -> tuple[Operation, ...]:
    """Return the operations that delete a resource's fail counts on `node`.

    If `task` is given, only the fail count of that resource operation is deleted.
    """
    stems = (f"fail-count-{resource}#", f"last-failure-{resource}#")
    if task:
        return tuple(status_records.delete_transient_attribute(node, f"{stem}{task}_{interval_ms or 0}") for stem in stems)
    return tuple(status_records.delete_transient_attributes_by_prefix(node, stem) for stem in stems)


def _int_or_default(text: str | None, default: int) -> int:
    if text is not None and text.isascii() and text.isdigit():
        return int(text)
    return default
