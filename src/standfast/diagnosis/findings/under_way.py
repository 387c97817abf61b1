"""Tells a change that is under way from one that is planned but stuck. Only the second is an alarm."""

from __future__ import annotations

from collections.abc import Collection

from standfast.base.cluster_status import OperationStatus
from standfast.base.holds import HeldAction, HoldReason
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.fault_reports import OP_STATUS_PENDING, failed_fencings, is_being_fenced
from standfast.diagnosis.findings.facts import Facts

WAIT_ADVICE = Advice("wait, because the cluster is at work")
QUIET_S_MAX = 60
"""A cluster that has done nothing for this long is not at work. A database's agent may need half of that to choose a primary."""
WARM_UP_S = 10
"""A health check may still fail for this long after its service has started."""
_HOLDS_THAT_END_SOON = (HoldReason.LOST_HOST_MAY_RUN_IT, HoldReason.MEMBER_IS_LATE, HoldReason.NODE_IS_BEING_FENCED)
_HOLDS_WITHOUT_END = (HoldReason.HOST_IS_ISOLATED, HoldReason.DATA_IS_OLD)


def why_plan_is_stuck(facts: Facts) -> tuple[str, Advice] | None:
    """Return what keeps the planned starts from happening, with the advice. Return None if nothing is known to."""
    if failed := failed_fencings(facts.status, is_unfencing=True):
        node, reason = min(failed.items())
        advice = Advice(f"repair the fence device, or its settings for {node}; the cluster then tries again")
        return f"{node} may start nothing before it is unfenced, which has failed ({reason})", advice
    unfenced = [node.name for node in facts.situation.nodes if node.unclean and not is_being_fenced(facts.status, node.name)]
    if unfenced and facts.advisor and not facts.stale_nodes:
        return f"{unfenced[0]} has to be fenced first", facts.advisor.advise_on_lost_nodes()[1]
    for action in (HeldAction(**fields) for fields in facts.status.get("held", ())):
        if action.reason in _HOLDS_WITHOUT_END:
            return action.sentence().removesuffix(".").replace("The", "the", 1), Advice("bring about what it waits for")
    return None


def start_that_check_awaits(facts: Facts, check: str, node: str) -> str:
    """Return a clause such as "web is starting on n1" if that explains why the check fails there, and otherwise ""."""
    from standfast.diagnosis.served_services import configured_services  # `crm status` seldom needs this module.

    services = {} if facts.cib is None else configured_services(facts.cib)
    checked = (service for service in services.values() if any(each.resource == check for each in service.checks))
    parts = {part.resource for service in checked for part in service.parts}
    for each in facts.situation.operations:
        name = each.resource.partition(":")[0]
        if name in parts and each.node == node and each.task in ("start", "promote"):
            is_recent = not each.rc and abs(facts.status["now_s"] - _end_s(each)) <= WARM_UP_S
            if (is_recent or each.status == OP_STATUS_PENDING) and is_at_work(facts, parts):
                return f"{name} is starting on {node}"
    return ""


def _end_s(operation: OperationStatus) -> int:
    return operation.last_rc_change_s + (operation.exec_ms or 0) // 1000


def is_at_work(facts: Facts, resources: Collection[str]) -> bool:
    """Return True if the cluster is carrying out its plan, and `resources` have not failed again and again."""
    status, situation = facts.status, facts.situation
    failures = sum(each.count for each in situation.fail_counts if each.resource.partition(":")[0] in resources)
    if failures > 1 or not status["dc"] or facts.engine.cut_off or why_plan_is_stuck(facts):
        return False
    if unclean := [node.name for node in situation.nodes if node.unclean]:
        return all(is_being_fenced(status, name) for name in unclean)
    if any(each["reason"] in _HOLDS_THAT_END_SOON for each in status.get("held", ())):
        return True
    online = {node.name for node in situation.nodes if node.online}
    operations = [each for each in situation.operations if each.node in online]
    if any(each.status == OP_STATUS_PENDING and not each.interval_ms for each in operations):
        return True
    return any(abs(status["now_s"] - at_s) <= QUIET_S_MAX for at_s in (facts.last_change_s, *map(_end_s, operations)))
