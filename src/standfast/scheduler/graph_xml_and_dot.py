"""Writes the transition graph as XML (`crm_simulate -G`, with Pacemaker's numbering) or for Graphviz (`crm_simulate -D`).

In a dot file, scheduled actions are bold green, unrunnable actions are dashed red, and optional actions are
blue. Pseudo-actions have orange text, and actions of unmanaged resources have purple text (Pacemaker:
lib/pacemaker/pcmk_simulate.c, write_sim_dotfile).
"""

from __future__ import annotations

import re

from lxml import etree

from standfast.base.cib_values import parse_int_or_default
from standfast.scheduler.cluster_model import Cluster, Op, op_key
from standfast.scheduler.cluster_options import FEATURE_SET
from standfast.scheduler.flags_and_policies import GRAPHED, OPTIONAL, PSEUDO, Order
from standfast.scheduler.plan_result import Action, ActionKind, Graph

_XML_NAME_PATTERN = re.compile(r"[^\d\W][\w.\-]*$")


def transition_graph_xml(graph: Graph, cluster: Cluster) -> etree._Element:
    """Return the graph as a <transition_graph> element. Cluster options keep their configured spelling, such as "60s"."""
    root = etree.Element("transition_graph")
    root.set("cluster-delay", cluster.option("cluster-delay"))
    root.set("fencing-timeout", cluster.option("fencing-timeout"))
    root.set("failed-stop-offset", graph.failed_stop_offset)
    root.set("failed-start-offset", graph.failed_start_offset)
    root.set("batch-limit", cluster.option("batch-limit"))
    root.set("transition_id", "1")
    if graph.migration_limit > 0:
        root.set("migration-limit", str(graph.migration_limit))
    if graph.recheck_by_s is not None:
        root.set("recheck-by", str(graph.recheck_by_s))
    by_id = {action.id: action for action in graph.actions}
    for number, action in enumerate(graph.actions):
        synapse = etree.SubElement(root, "synapse", id=str(number))
        if action.priority > 0:
            synapse.set("priority", str(action.priority))
        _add_action_details(_add_action_element(etree.SubElement(synapse, "action_set"), action), action)
        inputs = etree.SubElement(synapse, "inputs")
        for needed in action.inputs:
            _add_action_element(etree.SubElement(inputs, "trigger"), by_id[needed])

    return root


def _add_action_element(parent: etree._Element, action: Action) -> etree._Element:
    element = etree.SubElement(parent, action.kind.value)
    if action.operation == "lrm_delete":
        element.set("mode", "cib")
    element.set("id", str(action.id))
    element.set("operation", action.operation)
    element.set("operation_key", action.operation_key)
    if action.internal_key:
        element.set("internal_operation_key", action.internal_key)
    if action.node:
        element.set("on_node", action.node)
        element.set("on_node_uuid", action.node_id)
    if action.router_node:
        element.set("router_node", action.router_node)
    return element


def _add_action_details(element: etree._Element, action: Action) -> None:
    if action.shutdown_lock_s:
        element.set("shutdown-lock", str(action.shutdown_lock_s))
    if action.resource and action.kind != ActionKind.PSEUDO:
        rsc = etree.SubElement(element, "primitive", id=action.resource)
        if action.long_id:
            rsc.set("long-id", action.long_id)
        for name, value in zip(("class", "provider", "type"), action.agent, strict=True):
            if value:
                rsc.set(name, value)

    attributes = etree.SubElement(element, "attributes")
    for name, value in action.attributes:
        if _XML_NAME_PATTERN.match(name):
            attributes.set(name, FEATURE_SET if name == "crm_feature_set" else value)
        else:
            etree.SubElement(attributes, "param", name=name, value=value)

    if action.downed:
        downed = etree.SubElement(element, "downed")
        for node_id in action.downed:
            etree.SubElement(downed, "node", id=node_id)

    if action.maintenance:
        maintenance = etree.SubElement(element, "maintenance")
        for node_id, value in action.maintenance:
            etree.SubElement(maintenance, "node", id=node_id, node_in_maintenance=value)


def transition_graph_dot(cluster: Cluster, *, all_actions: bool = False, ids: bool = False) -> str:
    """Return the scheduled actions as a dot file. `all_actions` includes optional actions, and `ids` adds action ids."""
    lines = [' digraph "g" {']
    drawn = {op.id for op in cluster.actions if op.flags & GRAPHED}
    newest_first = list(reversed(cluster.actions))
    for op in newest_first:
        look = _dot_style(op, all_actions)
        if look:
            drawn.add(op.id)
            lines.append(f'"{_dot_action_label(op, ids=ids)}" [ {look}]')
    for op in newest_first:
        for relation in reversed(op.before):
            both_drawn = relation.op.id in drawn and op.id in drawn and relation.flags != Order.IF_ON_SAME_NODE_OR_TARGET
            if relation.graphed or (relation.flags != Order.NONE and (all_actions or both_drawn)):
                style = "bold" if relation.graphed else "dashed"
                first, then = _dot_action_label(relation.op, ids=ids), _dot_action_label(op, ids=ids)
                lines.append(f'"{first}" -> "{then}" [ style = {style}]')
    return "\n".join([*lines, "}", ""])


def _dot_style(op: Op, all_actions: bool) -> str:
    """Return an action's dot style attributes, or "" if the action is not drawn."""
    font = "orange" if op.flags & PSEUDO else "black"
    style, colour = "dashed", "red"
    if op.flags & GRAPHED:
        style, colour = "bold", "green"
    elif op.rsc is not None and not op.rsc.managed:
        font = "purple"
    elif op.flags & OPTIONAL:
        colour = "blue"
    if not all_actions and (font == "purple" or colour == "blue"):
        return ""
    return f'style={style} color="{colour}" fontcolor="{font}"'


def _dot_action_label(op: Op, *, ids: bool = False) -> str:
    """Return an action's label in the dot file: its operation key and node, and optionally its id."""
    name = _operation_and_node_label(op)
    return f"{name} ({op.id})" if ids else name


def _operation_and_node_label(op: Op) -> str:
    host = op.node.name if op.node is not None else "" if op.flags & PSEUDO else "<none>"
    on = f" {host}" if host else ""
    prefix, task = ("Cancel ", op.cancel_task) if op.task == "cancel" else ("", op.task)
    history_id = "" if op.rsc is None else op.rsc.history_id
    if history_id:
        if op.task in ("notify", "notified"):
            about = (op.meta.get("notify_key_type", ""), op.meta.get("notify_key_operation", ""))
            return f"{prefix}{history_id}_{about[0]}_notify_{about[1]}_0{on}"
        return f"{prefix}{op_key(history_id, task, parse_int_or_default(op.meta.get('interval'), 0))}{on}"
    if op.task == "stonith":
        return f"{prefix}{op.task} '{op.meta.get('stonith_action', '')}'{on}"
    if op.rsc is not None and host:
        return f"{prefix}{op.key}{on}"
    return f"{prefix}{op.task}{on}" if host else op.key
