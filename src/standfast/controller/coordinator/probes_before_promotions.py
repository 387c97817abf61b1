"""Makes a promotion wait for the probes of its resource, because any of them may find a primary.

Pacemaker's graph orders only starts after probes. A node has no history after its manager has restarted, or after `crm resource
refresh`, and the plan then promotes a running replica while that node is still being probed.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace

from standfast.controller.coordinator.beside_pending import primitive_id
from standfast.scheduler.plan_result import Action, ActionKind, Graph, reachable_action_ids


def graph_with_probes_before_promotions(graph: Graph) -> Graph:
    """Return `graph` with each promotion ordered after its resource's probes, except those that need a promotion themselves."""
    operations = [action for action in graph.actions if action.kind is ActionKind.RSC_OP]
    promotions = {action.id for action in operations if action.operation == "promote"}
    if not promotions:
        return graph
    independent = reachable_action_ids([action for action in graph.actions if action.id not in promotions])
    probes: defaultdict[str, list[int]] = defaultdict(list)
    for action in operations:
        if action.operation == "monitor" and not action.interval_ms and action.id in independent:
            probes[primitive_id(action.resource)].append(action.id)

    def ordered(action: Action) -> Action:
        if action.id not in promotions:
            return action
        return replace(action, inputs=tuple(dict.fromkeys((*action.inputs, *probes[primitive_id(action.resource)]))))

    return replace(graph, actions=tuple(map(ordered, graph.actions)))
