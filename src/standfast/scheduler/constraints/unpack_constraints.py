"""Unpacks the constraints in document order, each with the module for its kind."""

from __future__ import annotations

from standfast.scheduler.cluster_model import Cluster
from standfast.scheduler.constraints.colocation_constraints import _unpack_colocation
from standfast.scheduler.constraints.location_constraints import unpack_location
from standfast.scheduler.constraints.order_constraints import _unpack_ordering
from standfast.scheduler.constraints.resource_references import (
    report_constraint_error,
)
from standfast.scheduler.constraints.ticket_constraints import unpack_ticket
from standfast.scheduler.left_running import hold_resources_left_running
from standfast.scheduler.old_data import ban_built_in_databases_from_remote_nodes, ban_nodes_with_old_data

CONSTRAINT_UNPACKERS = {
    "rsc_location": unpack_location,
    "rsc_colocation": _unpack_colocation,
    "rsc_order": _unpack_ordering,
    "rsc_ticket": unpack_ticket,
}


def unpack_constraints(cluster: Cluster) -> None:
    """Unpack all location, colocation, ordering and ticket constraints, and report any other element as an error.

    Then add the bans that no constraint states, because they follow from who has missed data.
    """
    section = cluster.root.find("configuration/constraints")
    for constraint in () if section is None else section.iterchildren():
        if not isinstance(constraint.tag, str) or constraint in cluster.skipped.constraints:
            continue
        cluster.notes.current_subject = constraint
        unpack = CONSTRAINT_UNPACKERS.get(constraint.tag)
        if constraint.get("id") is None or unpack is None:
            kind, is_nameless = str(constraint.tag), constraint.get("id") is None
            what = f"Ignoring <{kind}> constraint without id" if is_nameless else f"Unsupported constraint type: {kind}"
            report_constraint_error(cluster, constraint, what)
        else:
            unpack(cluster, constraint)
    cluster.notes.current_subject = None
    ban_nodes_with_old_data(cluster)
    ban_built_in_databases_from_remote_nodes(cluster)
    hold_resources_left_running(cluster)
