"""Explains the states of a replicated database in which the general advice would be wrong."""

from __future__ import annotations

from collections.abc import Sequence

from lxml.etree import _Element as Element

from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    IN_SYNC,
    LATEST,
    PGSQL_LOCK_FILE,
    PGSQL_PARAMETER_DEFAULTS,
    is_replicated_postgresql,
    is_scripted_mariadb,
    promotable_pgsql_statuses,
    rebuild_command,
)
from standfast.base.exit_reasons import is_lack_of_copy, is_refusal_of_former_primary
from standfast.base.primitive_settings import parameters_of
from standfast.base.quoting import quoted
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import UNPROMOTED_CAUSE_CODE, Advice, Cause
from standfast.diagnosis.explain.old_data_advice import override_with_price
from standfast.scheduler.cluster_model import Cluster, FailedOperation, Node, Resource, primitives
from standfast.scheduler.cluster_options import Role


def can_be_rebuilt(primitive: Element) -> bool:
    """Return True if `crm database rebuild` can copy the data of this resource."""
    agent_type, parameters = primitive.get("type", ""), parameters_of(primitive)
    return is_replicated_postgresql(agent_type, parameters) or is_scripted_mariadb(
        agent_type, primitive.get("id", ""), parameters
    )


def advice_for_locked_server(failure: FailedOperation) -> Advice | None:
    """Return the advice if a server has not started because of its data, which no cleanup changes."""
    rsc, node = failure.rsc, failure.node
    if is_lack_of_copy(failure.entry.exit_reason):
        return Advice(f"log in to {node.name}, and copy the primary's data", (rebuild_command(rsc.xml_id),))
    if not is_refusal_of_former_primary(failure.entry.exit_reason):
        return None
    others = [(each, place) for each in primitives(rsc.outermost_parent()) for place in each.active_nodes if place is not node]
    if any(each.role == Role.PROMOTED or _data_status(rsc, place) in (LATEST, IN_SYNC) for each, place in others):
        first = f"do not remove that file, but copy the data again. Log in to {node.name}, which was the primary"
        return Advice(first, (rebuild_command(rsc.xml_id),))
    if node in rsc.outermost_parent().old_data_nodes:
        return Advice(f"do not remove that file, but start the other hosts of {rsc.xml_id}; or, {override_with_price(node)}")
    lock = f"{(PGSQL_PARAMETER_DEFAULTS | parameters_of(rsc.xml))['tmpdir']}/{PGSQL_LOCK_FILE}"
    first = f"start the other hosts of {rsc.xml_id}. Only if none has been its primary since {node.name}, remove {lock} there"
    return Advice(first, (f"crm resource cleanup {quoted(rsc.xml_id)}",))


def why_database_waits(cluster: Cluster, rsc: Resource, nodes: Sequence[Node]) -> Cause | None:
    """Return why no server on `nodes` has a promotion score, or None if `rsc` is no database that records who has its data."""
    if not can_be_rebuilt(rsc.xml):
        return None
    is_postgresql = rsc.agent[2] == "pgsql"
    # PostgreSQL's servers compare their logs. A MariaDB replica has dropped its relay log if it has lost its score.
    fit = promotable_pgsql_statuses(parameters_of(rsc.xml)) if is_postgresql else (LATEST,)
    if any(_data_status(rsc, node) in fit for node in nodes):
        return starting_cause(rsc)
    names = sorted(node.name for node in nodes)
    newest = sorted(node.name for node in cluster.nodes if _data_status(rsc, node) == LATEST)
    awaited = english_list(newest) if newest else "the last primary"
    what = f"{rsc.xml_id} on {english_list(names)} may lack writes that {awaited} has acknowledged"
    remedy = f"bring back {rsc.xml_id} on {awaited}; or give up those writes: crm node accept-old-data {quoted(names[0])}"
    return Cause(UNPROMOTED_CAUSE_CODE, what, remedy=remedy)


def starting_cause(rsc: Resource) -> Cause:
    what = f"{rsc.xml_id} is starting, and its agent has not chosen a primary yet"
    remedy = f"wait a minute; if this persists: crm history resource {quoted(rsc.xml_id)}"
    return Cause(UNPROMOTED_CAUSE_CODE, what, remedy=remedy, is_usual_in_start=True)


def _data_status(rsc: Resource, node: Node) -> str:
    return node.attrs.get(rsc.xml_id + DATA_STATUS_SUFFIX, "")
