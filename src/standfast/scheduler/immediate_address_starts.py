"""Finds the failover IP starts in a transition graph that wait for no other action.

Those addresses can be added early, before the transition is executed.
"""

from __future__ import annotations

from standfast.scheduler.plan_result import Action, ActionKind, Graph, reachable_action_ids


def immediate_address_starts(graph: Graph) -> tuple[Action, ...]:
    """Return the starts of failover IPs that wait for no operation and no fencing, directly or indirectly."""
    starts = [action for action in graph.actions if action.operation == "start" and action.uses_builtin_ipaddr2]
    if not starts:
        return ()
    # Pseudo actions cause no wait, because they complete at once.
    # The exception is a pseudo action that stands for the fencing of a guest node.
    pseudo_actions = [action for action in graph.actions if action.kind is ActionKind.PSEUDO and not action.downed]
    instant_ids = reachable_action_ids(pseudo_actions)
    return tuple(start for start in starts if start.kind is ActionKind.RSC_OP and instant_ids.issuperset(start.inputs))
