"""Keeps the scheduler from taking a parameter that access rules hide for a parameter that has changed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from standfast.base.report import Refused
from standfast.scheduler.actions.parameter_digests import compare_history_digest_with_config
from standfast.scheduler.cluster_model import walk_resources
from standfast.scheduler.plan import unpack

if TYPE_CHECKING:
    from lxml import etree


def match_digests_to_visible_parameters(root: etree._Element, now_s: int) -> None:
    """Rewrite the digests in the operation history of the partial CIB `root`, as if it showed all parameters.

    The recorded digests cover the hidden parameters too, so every plan for `root` would restart or reload their resources.
    """
    try:
        cluster = unpack(root, now_s)
    except Refused:
        return  # The scheduler cannot use this CIB at all, and says so to whoever runs it.
    elements = {
        (state.get("uname"), entry.get("id")): entry for state in root.iter("node_state") for entry in state.iter("lrm_rsc_op")
    }
    for rsc in walk_resources(cluster.resources):
        for node in () if rsc.children or rsc.removed else rsc.active_nodes:
            histories = (each for each in cluster.node_history.get(node.name, ()) if each.id in (rsc.id, rsc.history_id))
            for entry in (entry for history in histories for entry in history.entries):
                digests = compare_history_digest_with_config(cluster, rsc, node, entry)
                element = elements[node.name, entry.id]
                element.set("op-digest", digests.all)
                if entry.restart_digest is not None and digests.restart is not None:
                    element.set("op-restart-digest", digests.restart)
