"""Tells a change that is under way from one that is planned but stuck. Only the second is an alarm."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from standfast.base.cib_values import INFINITY
from standfast.base.cluster_status import NodeStatus, OperationStatus
from standfast.base.holds import HeldAction, HoldReason
from standfast.base.operations import OpStatus, Rc
from standfast.base.quoting import quoted
from standfast.compat.status_text_resources import all_primitives, is_promotable
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.fault_reports import OP_STATUS_PENDING, failed_fencings, is_being_fenced, running_operations
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.fencing.failure_reasons import is_lack_of_device

WAIT_ADVICE = Advice("wait, because the cluster is at work")
PROMOTED_ROLE_NAMES = ("Promoted", "Master")
QUIET_S_MAX = 60
"""How long a service counts as worked on after its last operation, unless its monitors need longer to choose a primary."""
STEP_S_MAX = 10
"""The longest pause between two steps of a change. A health check may also fail for this long after its service has started."""
RECOVERY_STEP_S_MAX = 45
"""How long an operation of a failed resource may run before doctor reports it. Waiting for its timeout could take hours."""
CATCH_UP_S_MAX = 30
"""How long after a start or a promotion an agent may take to see that its replica is in sync."""
_OTHER_DEVICES = "crm ra list stonith, or, with any shared disk, crm cluster init sbd -s DISK"
_HOLDS_THAT_END_SOON = (HoldReason.LOST_HOST_MAY_RUN_IT, HoldReason.MEMBER_IS_LATE, HoldReason.NODE_IS_BEING_FENCED)
_HOLDS_WITHOUT_END = (HoldReason.HOST_IS_ISOLATED, HoldReason.MAJORITY_IS_ELSEWHERE, HoldReason.DATA_IS_OLD)


def why_plan_is_stuck(facts: Facts) -> tuple[str, Advice] | None:
    """Return what keeps the planned starts from happening, with the advice. Return None if nothing is known to."""
    if failed := failed_fencings(facts.status, is_unfencing=True):
        name, reason = min(failed.items())
        repair = f"repair the fence device, or its settings for {name}; the cluster then tries again"
        advice = Advice(f"{repair}. If the hardware cannot do this, delete the device and choose another: {_OTHER_DEVICES}")
        return f"{name} may start nothing before it is unfenced, which has failed ({reason})", advice
    for node in facts.situation.nodes:
        if node.unclean and not is_being_fenced(facts.status, node.name):
            cause, advice = why_not_fenced(facts, node)
            return cause or f"{node.name} has to be fenced first", advice
    for action in (HeldAction(**fields) for fields in facts.status.get("held", ())):
        if action.reason in _HOLDS_WITHOUT_END:
            return action.sentence().removesuffix(".").replace("The", "the", 1), Advice("bring about what it waits for")
    return None


def hanging_recoveries(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each operation that has run for long on a node where its resource has failed and is not yet cured."""
    for operation in _hanging_steps(facts):
        name, node = operation.resource.partition(":")[0], operation.node
        leaves = [leaf for leaf in all_primitives(facts.situation.resources) if leaf.id.partition(":")[0] == name]
        serving = [leaf for leaf in leaves if leaf.role in PROMOTED_ROLE_NAMES] or leaves
        standard, _, unit = leaves[0].agent.partition(":") if leaves else ("", "", "")
        look = f"systemctl list-jobs and systemctl status {quoted(unit)} show" if standard == "systemd" else "ps axf shows"
        first = f"on {node}, find what the {operation.task} of {name} waits for, and repair or end that: {look} it"
        advice = Advice(f"{first}. If it is only slow, wait. The cluster does nothing more for {name} before the timeout")
        cause = f"the {operation.task} of {name} on {node} has not ended within {RECOVERY_STEP_S_MAX} s"
        impact = Impact.FAULT if any({*leaf.nodes} - {node} for leaf in serving) else Impact.OUTAGE
        state = f"{name} has not recovered from its failure"
        yield Finding("resource.recovery-hangs", state, advice, cause, resource=name, impact=impact, involves=frozenset({name}))


def _hanging_steps(facts: Facts) -> Iterator[OperationStatus]:
    uncured = (each for each in facts.situation.failures if not _has_passed_monitor_since(facts, each))
    failed = {(each.resource.partition(":")[0], each.node) for each in uncured}
    for each in running_operations(facts.situation):
        now_s = facts.status["now_s"] + (facts.status.get("clocks_ahead_s") or {}).get(each.node, 0)
        is_long = 0 < each.last_rc_change_s < now_s - RECOVERY_STEP_S_MAX
        if is_long and (each.resource.partition(":")[0], each.node) in failed:
            yield each


def _has_passed_monitor_since(facts: Facts, failure: OperationStatus) -> bool:
    """Return True if the resource has run well on the node of `failure` again. The failure is then over."""
    later = (each for each in facts.situation.operations if each.node == failure.node and each.call > failure.call)
    monitors = (each for each in later if each.interval_ms and each.resource == failure.resource)
    return any(each.status == OpStatus.DONE and each.rc in (Rc.OK, Rc.RUNNING_PROMOTED) for each in monitors)


def why_not_fenced(facts: Facts, node: NodeStatus) -> tuple[str, Advice]:
    """Return what keeps the unclean node from being fenced, or "" if nothing is known to, and the way out."""
    if node.name in facts.stale_nodes:
        return f"{node.name} has to be fenced first, but corosync.conf does not list it", advice_to_delete(node.name)
    cause, advice = "", Advice("check the host; once you are sure that it is off: crm node clearstate")
    if not node.online and facts.advisor is not None:
        cause, advice = facts.advisor.advise_on_lost_nodes()
    if cause or not (reason := failed_fencings(facts.status).get(node.name)):
        return cause, advice
    cause, repair = f"the fencing of {node.name} has failed ({reason})", "repair the fence device"
    if is_lack_of_device(reason):
        cause = f"no fence device can fence {node.name} ({reason})"
        repair = "correct the node names in pcmk_host_list or pcmk_host_map, or the devices' bans"
    return cause, advice._replace(first=f"{advice.first}. Or {repair}, and the cluster tries again by itself")


def advice_to_delete(node: str) -> Advice:
    return Advice(f"make sure that {node} is gone for good", (f"crm node delete {quoted(node)}",))


def parts_behind_check(facts: Facts, check: str) -> set[str]:
    """Return the ids of the resources that make up the services which the health check watches."""
    from standfast.diagnosis.served_services import configured_services  # `crm status` seldom needs this module.

    services = {} if facts.cib is None else configured_services(facts.cib)
    checked = (service for service in services.values() if any(each.resource == check for each in service.checks))
    return {part.resource for service in checked for part in service.parts}


def start_that_check_awaits(facts: Facts, check: str, node: str) -> str:
    """Return a clause such as "web is starting on n1" if that explains why the check fails there, and otherwise ""."""
    steps = _recent_steps(facts, parts_behind_check(facts, check), STEP_S_MAX)
    starts = (each for each in steps if each.node == node and each.task != "monitor")
    return next((f"{each.resource.partition(':')[0]} is starting on {node}" for each in starts), "")


def has_just_started(facts: Facts, resource: str, node: str) -> bool:
    return any((each.node, each.task) == (node, "start") for each in _recent_steps(facts, [resource], STEP_S_MAX))


def replicas_catching_up(facts: Facts, database: str) -> str:
    """Return a clause if it is too early to say that a replica of the primitive lacks data, and otherwise ""."""
    return f"the replicas of {database} are catching up" if _recent_steps(facts, [database], CATCH_UP_S_MAX) else ""


def _recent_steps(facts: Facts, resources: Collection[str], within_s: int) -> list[OperationStatus]:
    """Return the probes, starts and promotions of `resources` that run or have just ended well, if the cluster is at work."""
    own = (each for each in facts.situation.operations if each.resource.partition(":")[0] in resources)
    steps = (each for each in own if each.task in ("monitor", "start", "promote") and not each.interval_ms)
    recent = (each for each in steps if each.status == OP_STATUS_PENDING or _age_s(facts, each) <= within_s)
    found = [each for each in recent if each.status == OP_STATUS_PENDING or each.task == "monitor" or not each.rc]
    return found if found and is_at_work(facts, resources) else []


def _age_s(facts: Facts, operation: OperationStatus) -> int:
    return abs(facts.status["now_s"] - operation.last_rc_change_s - (operation.exec_ms or 0) // 1000)


def is_at_work(facts: Facts, resources: Collection[str]) -> bool:
    """Return True if the cluster is carrying out its plan, and `resources` do not fail again and again.

    That ends QUIET_S_MAX after the last operation of `resources`, or STEP_S_MAX after any other step. A running operation and a
    fencing end with their timeouts, except in a recovery that hangs.
    """
    status, situation = facts.status, facts.situation
    # A resource that has reached its threshold is not tried on that node again, so its start elsewhere is no repetition.
    counts = (each for each in situation.fail_counts if each.count < (each.threshold or INFINITY))
    retried = {(each.resource.partition(":")[0], each.node): each.count for each in counts}  # A clone's instances share a count.
    if sum(count for (name, _), count in retried.items() if name in resources) > 1:
        return False
    if any(each.resource.partition(":")[0] in resources for each in _hanging_steps(facts)):
        return False
    if not status["dc"] or facts.engine.cut_off or why_plan_is_stuck(facts):
        return False
    if unclean := [node.name for node in situation.nodes if node.unclean]:
        return all(is_being_fenced(status, name) for name in unclean)
    if any(each["reason"] in _HOLDS_THAT_END_SOON for each in status.get("held", ())):
        return True
    running = running_operations(situation)
    looping = {name for (name, _), count in retried.items() if count > 1}
    # The long pause is for an agent that chooses a primary. After a failed promotion, no new attempt need follow.
    may_pause = not any(each.task == "promote" and each.resource.partition(":")[0] in resources for each in situation.failures)
    for each in situation.operations:
        name = each.resource.partition(":")[0]
        quiet_s = max(QUIET_S_MAX, _choice_of_primary_s(facts, each)) if may_pause and name in resources else STEP_S_MAX
        if name not in looping and (each in running or _age_s(facts, each) <= quiet_s):
            return True
    return abs(status["now_s"] - facts.last_change_s) <= STEP_S_MAX


def _choice_of_primary_s(facts: Facts, monitor: OperationStatus) -> int:
    """Return how long the repetitions of `monitor` may need to choose a primary, or 0 if none is wanted.

    The pgsql agent needs two runs to exchange the servers' positions, and xlog_check_count more that agree. Only the first run
    is on record. Later ones do more, and count double.
    """
    clones = (all_primitives([top]) for top in facts.situation.resources if is_promotable(top))
    roles = [leaf.role for leaves in clones for leaf in leaves if leaf.id.partition(":")[0] == monitor.resource.partition(":")[0]]
    if not (monitor.interval_ms and roles) or any(role in PROMOTED_ROLE_NAMES for role in roles):
        return 0
    counts = [] if facts.cib is None else facts.cib.xpath("configuration/resources//nvpair[@name='xlog_check_count']/@value")
    runs = 2 + max([3, *(int(each) for each in counts if each.isdecimal())])
    return runs * (monitor.interval_ms + 2 * (monitor.exec_ms or 0)) // 1000
