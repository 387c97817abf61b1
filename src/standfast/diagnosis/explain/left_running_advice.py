"""Explains that a resource waits for a node that has left it running (scheduler/left_running.py)."""

from __future__ import annotations

from standfast.base.quoting import quoted
from standfast.diagnosis.explain.explanation import UNPROMOTED_CAUSE_CODE, Advice, Cause, ExplainContext, RemedyInvasiveness
from standfast.scheduler.cluster_model import Resource
from standfast.scheduler.left_running import LEFT_RUNNING_ATTRIBUTE
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role


def left_running_causes(_context: ExplainContext, rsc: Resource) -> list[Cause]:
    """Return a cause if the primitive `rsc` must not start, or its clone not promote, because it may still run elsewhere."""
    top = rsc.outermost_parent()
    node = rsc.left_running_on or top.left_running_on
    if node is None or (top.promotable and rsc.assigned is None):
        return []
    how = "whose connection was lost" if node.is_remote else "which left the cluster without stopping it"
    back = f"bring {node.name} back" if node.is_remote else f"start the cluster on {node.name}"
    if node.remote is not None and is_disabled_by_target_role(node.remote):
        how, back = "whose connection is stopped", f"crm resource start {quoted(node.remote.id)}"
    elif node.remote is not None and not node.remote.managed:
        back = f"let the cluster manage {node.remote.id} again"
    remedy = f"{back}; or, only if {rsc.xml_id} has surely stopped there: crm node clearstate {quoted(node.name)}"
    return [
        Cause(
            UNPROMOTED_CAUSE_CODE if top.promotable else "why.left-running",
            f"{rsc.xml_id} may still run on {node.name}, {how}",
            source=LEFT_RUNNING_ATTRIBUTE,
            remedy=remedy,
            effort=RemedyInvasiveness.BY_HAND,
            advice=Advice(remedy),
        )
    ]
