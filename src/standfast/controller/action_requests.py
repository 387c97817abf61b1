"""Turns an action of the transition graph into requests for the executor, orders to nodes and changes of the CIB.

Owns: that translation. Does not own: when an action is due (running_transition.py), what the answer means (planning_loop.py).
"""

from __future__ import annotations

from standfast.base.agent_names import NATIVE_AGENTS
from standfast.base.cib_values import is_false
from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.base.operations import Agent, AgentClass, Request
from standfast.base.report import Refused, error
from standfast.cib.change_format import Operation
from standfast.controller import status_records
from standfast.controller.manager_messages import Cancel, Execute, Forget, Order, RemoteOrder, StopNode
from standfast.controller.status_records import NodeKey, StatusChange
from standfast.executor import lrm_rsc_op
from standfast.executor.lrm_rsc_op import TransitionKey
from standfast.fencing import fencing_devices
from standfast.scheduler.cluster_options import DEFAULT_TIMEOUT_MS
from standfast.scheduler.decision import Action

META = "CRM_meta_"
_NOT_FOR_AGENTS = "op_target_rc"
"""What the graph says to its controller alone (Pacemaker's construct_op)."""


@dataclass(frozen=True, slots=True)
class PreparedAction:
    """What to propose for an action: operations on the CIB, an order to a node, and whether the action is done when that is
    delivered (`at_once`) or when the node's answer comes."""

    operations: tuple[StatusChange, ...] = ()
    order: Order | None = None
    at_once: bool = False


def prepare(action: Action, key: TransitionKey, now_s: int, *, handover: bool, router: NodeId | None = None) -> PreparedAction:
    """How to carry out one action; `router` has the connection to the remote node that it is for. Raises Refused for an action
    that this release cannot carry out."""
    if action.node and not action.node_id.isdecimal():
        return _prepare_remotely(action, key, now_s, router)
    node = node_of(action)
    match action.operation:
        case "clear_failcount":
            return PreparedAction(_clear_failures(action, node), at_once=True)
        case "do_shutdown":
            return PreparedAction((status_records.leaving(node, action.node),), StopNode(node), at_once=True)
        case "delete" | "lrm_delete":
            forget = Forget(((node, action.resource),))
            return PreparedAction((status_records.forget_history(node, action.resource),), forget, at_once=True)
        case "cancel":
            return PreparedAction(order=_cancel(action, node, key))
        case _ if action.resource:
            request = request_of(action, key, handover=handover)
            return PreparedAction(_pending(request, node, action.node, now_s), Execute(node, request))
        case _:
            raise Refused(error("controller.unknown-action", f"{action.operation} on {action.node} is not known here"))


def _prepare_remotely(action: Action, key: TransitionKey, now_s: int, router: NodeId | None) -> PreparedAction:
    """The same for a remote node: the order goes to the node that has the connection."""
    remote = action.node_id
    match action.operation:
        case "clear_failcount":
            return PreparedAction(_clear_failures(action, remote), at_once=True)
        case "delete" | "lrm_delete":
            forget = RemoteOrder(remote, Forget(((NodeId(0), action.resource),)))
            return PreparedAction((status_records.forget_history(remote, action.resource),), forget, at_once=True)
        case _ if router is None:
            raise Refused(error("controller.no-connection", f"no node has the connection to {remote} at the moment"))
        case "cancel":
            return PreparedAction(order=RemoteOrder(remote, _cancel(action, router, key)))
        case _ if action.resource:
            request = request_of(action, key, handover=False)
            return PreparedAction(_pending(request, remote, remote, now_s), RemoteOrder(remote, Execute(router, request)))
        case _:
            raise Refused(error("controller.unknown-action", f"{action.operation} on {action.node} is not known here"))


def request_of(action: Action, key: TransitionKey, *, handover: bool) -> Request:
    """The executor's request for an operation of a resource."""
    standard, provider, kind = action.agent
    meta = _meta(action)
    agent = Agent(AgentClass(standard), provider, kind)
    return Request(
        resource=action.resource,
        agent=agent,
        action=action.operation,
        interval_ms=action.interval_ms,
        timeout_ms=_timeout_ms(action, meta),
        parameters=tuple(sorted((n, v) for n, v in action.attributes if not n.startswith(META) and n != "crm_feature_set")),
        meta=tuple(sorted((name, value) for name, value in meta.items() if name != _NOT_FOR_AGENTS)),
        transition_key=str(key),
        start_delay_ms=_number(meta.get("start_delay"), 0),
        handover=handover,
        native=agent.parts in NATIVE_AGENTS and not is_false(meta.get("native", "")),
    )


def _meta(action: Action) -> dict[str, str]:
    return {name.removeprefix(META): value for name, value in action.attributes if name.startswith(META)}


def _timeout_ms(action: Action, meta: dict[str, str]) -> int:
    """The operation's timeout; for a fencing device, pcmk_monitor_timeout goes before it."""
    own = dict(action.attributes).get("pcmk_monitor_timeout") if action.agent[0] == AgentClass.STONITH else None
    return fencing_devices.duration_ms(own, _number(meta.get("timeout"), action.timeout_ms or DEFAULT_TIMEOUT_MS))


def node_of(action: Action) -> NodeId:
    """The id of the action's node. Raises Refused for a node that is no cluster node."""
    if not action.node_id.isdecimal():
        raise Refused(error("controller.no-such-node", f"{action.node or 'no node'} is not a cluster node of this release"))
    return NodeId(int(action.node_id))


def _pending(request: Request, node: NodeKey, name: str, now_s: int) -> tuple[StatusChange, ...]:
    entries = lrm_rsc_op.pending(request, name, now_s)
    return (status_records.HistoryRecord(node, name, request.resource, request.agent.parts, entries),) if entries else ()


def _cancel(action: Action, node: NodeId, key: TransitionKey) -> Cancel:
    meta = _meta(action)
    task = meta.get("operation", "monitor")
    return Cancel(node, action.resource, task, _number(meta.get("interval"), action.interval_ms), str(key))


def _clear_failures(action: Action, node: NodeKey) -> tuple[Operation, ...]:
    """With the failure in the history, which would go on banning the node after the parameter behind it was corrected."""
    meta = _meta(action)
    counts = clear_failures(node, action.resource, meta.get("operation", ""), meta.get("interval", ""))
    return (*counts, status_records.forget_entry(node, action.resource, f"{action.resource}_last_failure_0"))


def clear_failures(node: NodeKey, resource: str, task: str = "", interval_ms: str = "") -> tuple[Operation, ...]:
    """Forget the failures of a resource on a node: of one operation, or (task "") of all."""
    suffix = f"#{task}_{interval_ms or 0}" if task else "#"
    return tuple(
        status_records.forget_attributes(node, f"{prefix}-{resource}{suffix}") for prefix in ("fail-count", "last-failure")
    )


def _number(text: str | None, default: int) -> int:
    return int(text) if text is not None and text.isascii() and text.isdigit() else default
