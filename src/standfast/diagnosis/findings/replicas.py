"""Finds the replicas of a database that could not take over."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from standfast.base.cluster_status import ResourceStatus
from standfast.base.database_records import UNVERIFIED_SUFFIX, awaited_copy_constraint_id, rebuild_command
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.quoting import quoted
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import DRBD_HANDLER_ID_PREFIX, Advice
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.under_way import replicas_catching_up

REPLICATION_LAG_REMEDY = "if this persists: mysql -e 'show slave status\\G' there says why (docs/databases.md, MariaDB)"
REDIS_LINK_REMEDY = "if this persists: redis-cli info replication, and the server's log there, say why"
DRBD_BAN_REMEDY = "let DRBD connect and sync; delete the constraint only if `drbdadm status` shows both disks UpToDate"
RECOPY_REPLICA_DATA_REMEDY = "wait a minute; if this persists, copy the data there again"


def unusable_replicas(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each promoted resource whose replicas could not take over if its host failed.

    Most agents mark such a replica with a negative promotion score, because it has just started or its data has diverged.
    Lag is reported in a separate node attribute, for Redis and for the built-in databases.
    """
    attributes = {node.name: dict(node.attributes) for node in facts.situation.nodes}
    for clone in facts.situation.resources:
        if clone.kind != "clone" or all(each.role != "Promoted" for each in clone.children):
            continue
        # These modules load msgspec, which the status of a cluster without a database can do without.
        from standfast.base.database_reports import read_reports
        from standfast.diagnosis.findings.database_servers import needs_new_copy, reason_of_unusable_replica, troubled_servers

        name = _id_without_instance_number(clone.children[0])
        reports = {} if facts.cib is None else read_reports(facts.cib, name)
        yield from troubled_servers(name, clone.id, reports)
        for ban in facts.situation.bans:
            if ban.id == awaited_copy_constraint_id(name, ban.node):
                advice = Advice(f"log in to {ban.node}", (rebuild_command(name),))
                yield Finding("replica.no-copy", f"{ban.node} has no copy of {name} yet", advice, resource=clone.id)
            elif ban.id.startswith(DRBD_HANDLER_ID_PREFIX) and ban.resource == clone.id and facts.cib is not None:
                constraint = facts.cib.xpath("string(//rsc_location[descendant-or-self::*/@id=$id]/@id)", id=ban.id)
                state, cause = f"{ban.node} cannot take {clone.id} over", f"DRBD's handler has set the constraint {constraint}"
                yield Finding("replica.barred", state, Advice(DRBD_BAN_REMEDY), cause, resource=clone.id)

        waiting = [(each, node) for each in clone.children if each.role == "Unpromoted" for node in each.nodes]
        behind = sorted(node for each, node in waiting if _is_behind(each, attributes.get(node, {})))
        catching_up = "" if any(map(needs_new_copy, reports.values())) else replicas_catching_up(facts, name)
        if waiting and all(_is_distrusted(each, attributes.get(node, {})) for each, node in waiting):
            nodes = sorted(node for _, node in waiting)
            finding = _no_replica_in_sync(facts, clone.id, name, nodes)._replace(under_way=catching_up)
            cause, advice = reason_of_unusable_replica(name, nodes, reports) or (finding.cause, finding.advice)
            yield finding._replace(cause=cause, advice=advice)
        elif behind:
            state = f"{english_list(behind)} lacks data of {clone.id}: replication lags or has stopped"
            remedy = REDIS_LINK_REMEDY if clone.children[0].agent.endswith(":redis") else REPLICATION_LAG_REMEDY
            usual = "", _rebuild_advice(facts, name, behind) or Advice(remedy)
            cause, advice = reason_of_unusable_replica(name, behind, reports) or usual
            yield Finding("replica.behind", state, advice, cause, resource=clone.id, under_way=catching_up)
        elif waiting and (marked := [node for node in attributes if name + UNVERIFIED_SUFFIX in attributes[node]]):
            yield _unverified_replicas(clone.id, name, sorted(node for _, node in waiting), marked[0])


def can_take_over(replica: ResourceStatus, attributes: Mapping[str, str]) -> bool:
    """Return True if the agent has rated a replica as promotable and up to date. `attributes` are those of its node."""
    is_rated = bool(_promotion_score(replica, attributes))
    return is_rated and not _is_distrusted(replica, attributes) and not _is_behind(replica, attributes)


def primitives_with_unusable_replicas(facts: Facts) -> set[str]:
    clones = {finding.resource for finding in unusable_replicas(facts)}
    instances = all_primitives(top for top in facts.situation.resources if top.id in clones)
    return {_id_without_instance_number(instance) for instance in instances}


def _no_replica_in_sync(facts: Facts, clone_id: str, name: str, nodes: Sequence[str]) -> Finding:
    if advice := _rebuild_advice(facts, name, nodes):
        cause = f"{name} on {english_list(nodes)} is not in sync with its primary"
    else:
        cause = f"the agent of {clone_id} does not trust the data on {english_list(nodes)}"
        advice = Advice(
            RECOPY_REPLICA_DATA_REMEDY, no_command="a new copy deletes the data there, and only you know whether it is needed"
        )
    return Finding("replica.distrusted", "no replica could take over", advice, cause, resource=clone_id)


def _unverified_replicas(clone_id: str, name: str, replicas: Sequence[str], marked_node: str) -> Finding:
    dismissal = f"crm node attribute {quoted(marked_node)} delete {quoted(name + UNVERIFIED_SUFFIX)}"
    first = f"if you have compared the servers and they agree, run {dismissal}. Otherwise log in to {english_list(replicas)}"
    state, cause = f"the servers of {name} may differ", "releases before 0.9.0 could skip rows in replication"
    return Finding("replica.unverified", state, Advice(first, (rebuild_command(name),)), cause, resource=clone_id)


def _rebuild_advice(facts: Facts, name: str, nodes: Sequence[str]) -> Advice | None:
    """Return the advice to copy the data to `nodes`, or None if `crm database rebuild` cannot do that for this database."""
    from standfast.diagnosis.explain.database_advice import can_be_rebuilt  # This module loads lxml, which is slow.

    primitives = () if facts.cib is None else facts.cib.iterfind("configuration/resources/*/primitive")
    if not any(each.get("id") == name and can_be_rebuilt(each) for each in primitives):
        return None
    first = f"wait a minute, or longer if it is catching up; if this persists, log in to {english_list(nodes)}"
    return Advice(first, (rebuild_command(name),))


def _is_distrusted(replica: ResourceStatus, attributes: Mapping[str, str]) -> bool:
    return _promotion_score(replica, attributes).startswith("-")


def _is_behind(replica: ResourceStatus, attributes: Mapping[str, str]) -> bool:
    return attributes.get(_id_without_instance_number(replica) + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX) == "0"


def _promotion_score(instance: ResourceStatus, attributes: Mapping[str, str]) -> str:
    return attributes.get(f"master-{instance.id}") or attributes.get(f"master-{_id_without_instance_number(instance)}", "")


def _id_without_instance_number(instance: ResourceStatus) -> str:
    return instance.id.partition(":")[0]
