"""Interprets operation results: how each history entry affects a resource's role, failures and allowed nodes.

A live migration is evaluated from the entries on both nodes. It is complete, partial, failed, or dangling (not yet
stopped on the source).
"""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_CODE_DESCRIPTIONS
from standfast.base.releases import CRM_DEBUG_ORIGIN
from standfast.base.report import error, notice, warning
from standfast.scheduler.actions.action_table import can_fence, get_or_create_action
from standfast.scheduler.actions.current_locations import active_node_count
from standfast.scheduler.actions.on_fail_policy import parse_on_fail, role_after_failure
from standfast.scheduler.actions.operation_settings import action_meta_attributes, find_op_config
from standfast.scheduler.cluster_model import Cluster, FailedOperation, Node, Resource, Variant, self_and_ancestors
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_policies import MultipleActivePolicy, OnFail
from standfast.scheduler.placement.score_changes import add_location_score, ban_everywhere
from standfast.scheduler.unpack import history_entries as e
from standfast.scheduler.unpack.fail_count_and_failure_timeout import is_history_entry_expired
from standfast.scheduler.unpack.history_entries import HistoryEntry, compare_age

STATE_AFFECTING_TASKS = ("monitor", "start", "stop", "promote", "demote", "migrate_to", "migrate_from", "asyncmon")


@dataclass(slots=True)
class HistoryReplayState:
    """The state accumulated while replaying one resource's history on one node."""

    last_failure: HistoryEntry | None = None
    last_degraded: HistoryEntry | None = None
    on_fail: OnFail = OnFail.IGNORE


@dataclass(slots=True)
class _InterpretedOperationResult:
    """The result of one operation in a resource's history, as the scheduler interprets it.

    `rc` and `status` start with the recorded values, which the interpretation may change.
    """

    rsc: Resource
    node: Node
    entry: HistoryEntry
    rc: int
    status: int

    @property
    def is_masked_probe_failure(self) -> bool:
        """Return True if this is a failed probe that counts as "not running", as in Pacemaker.

        An example is a probe that returns "not installed". The rule does not apply to a resource inside a bundle.
        """
        return self.entry.is_probe_failure_treated_as_stopped and self.rsc.bundle() is None


def unpack_history_entry(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry, replay: HistoryReplayState) -> None:
    """Apply one history entry to the resource's state. Entries must be passed oldest first."""
    result = _interpret_entry_if_valid(cluster, rsc, node, entry)
    if result is None:
        return

    expired = is_history_entry_expired(cluster, rsc, node, entry)
    original_rc = result.rc
    _remap_operation_result(cluster, result, replay, expired)
    if expired and _can_ignore_expired_entry(cluster, result, original_rc):
        return

    if result.is_masked_probe_failure:
        _treat_failed_probe_as_not_running(cluster, result, original_rc, replay)
    elif result.status == e.PENDING:
        _apply_pending_operation(cluster, result, replay)
    elif result.status == e.DONE:
        _apply_successful_operation(cluster, result, result.rc, replay)
    elif result.status == e.NOT_INSTALLED:
        _apply_missing_agent_failure(cluster, result, replay)
    else:
        _apply_error_result(cluster, result, replay)


def _interpret_entry_if_valid(
    cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry
) -> _InterpretedOperationResult | None:
    of_whom = f"for {rsc.id} on {node.name}"
    if not entry.id:
        cluster.add_report(error("scheduler.history", f"Ignoring resource history entry {of_whom} without ID"))
        return None
    if not entry.task:
        cluster.add_report(error("scheduler.history", f"Ignoring resource history entry {entry.id} {of_whom} without operation"))
        return None
    if entry.task not in STATE_AFFECTING_TASKS:
        return None

    status, rc = entry.status, entry.rc
    if status is None or not e.PENDING <= status <= e.NO_SECRETS or status == e.CANCELLED:
        wrong = f"op-status '{entry.raw_status or ''}'"
    elif rc is None or not 0 <= rc <= 255:
        wrong = f"rc-code '{entry.raw_rc or ''}'"
    else:
        return _InterpretedOperationResult(rsc, node, entry, rc, status)
    cluster.add_report(error("scheduler.history", f"Ignoring resource history entry {entry.id} {of_whom} with invalid {wrong}"))
    return None


def _remap_operation_result(
    cluster: Cluster, result: _InterpretedOperationResult, replay: HistoryReplayState, expired: bool
) -> None:
    """Change a recorded operation result into the result that the scheduler acts on.

    A "degraded" exit code and the expected exit code count as success. Some errors become hard errors, which ban the resource
    from the node.
    """
    entry = result.entry
    if result.rc in (e.RC_DEGRADED, e.RC_DEGRADED_PROMOTED):
        result.rc = e.RC_OK if result.rc == e.RC_DEGRADED else e.RC_PROMOTED
        replay.last_degraded = entry
        if not expired and (not result.node.shutdown or result.node.online):
            _record_failure_for_status(cluster, result)
    if result.is_masked_probe_failure:
        result.status, result.rc = e.DONE, e.RC_NOT_RUNNING
    if result.status in (e.NO_FENCE_DEVICE, e.NO_SECRETS):
        result.status = e.ERROR_HARD
        return
    if result.status not in (e.DONE, e.ERROR):
        return
    result.status = e.DONE if entry.target_rc >= 0 and result.rc == entry.target_rc else e.ERROR
    if entry.target_rc < 0:
        what = f"Expected result not found for {entry.key} on {result.node.name} (corrupt or obsolete CIB?)"
        cluster.add_report(warning("scheduler.no-expected-result", what))
    _remap_result_by_exit_code(cluster, result, replay, expired)


def _remap_result_by_exit_code(
    cluster: Cluster, result: _InterpretedOperationResult, replay: HistoryReplayState, expired: bool
) -> None:
    """Adjust the status of a recorded operation, and the role of its resource, according to the agent's OCF exit code."""
    entry, rsc = result.entry, result.rsc
    match result.rc:
        case e.RC_OK:
            if entry.is_probe and entry.target_rc == e.RC_NOT_RUNNING:
                result.status = e.DONE
        case e.RC_NOT_RUNNING:
            if entry.is_probe or entry.target_rc == result.rc or not rsc.managed:
                result.status = e.DONE
                rsc.role = Role.STOPPED
                replay.on_fail = OnFail.IGNORE
                rsc.next_role = Role.UNKNOWN
        case e.RC_PROMOTED:
            if entry.is_probe and result.rc != entry.target_rc:
                result.status = e.DONE
            if not expired or result.rc == entry.target_rc:
                rsc.role = Role.PROMOTED
        case e.RC_FAILED_PROMOTED:
            if not expired:
                rsc.role = Role.PROMOTED
            result.status = e.ERROR
        case e.RC_NOT_CONFIGURED:
            result.status = e.ERROR_FATAL
        case e.RC_UNIMPLEMENTED if entry.interval_ms > 0:
            result.status = e.NOT_SUPPORTED
        case e.RC_UNIMPLEMENTED | e.RC_NOT_INSTALLED | e.RC_INVALID_PARAM | e.RC_PRIVILEGES:
            _mark_hard_error(cluster, result, expired)
        case _:
            result.status = e.ERROR


def _mark_hard_error(cluster: Cluster, result: _InterpretedOperationResult, expired: bool) -> None:
    """Mark an operation result as a hard error, which forbids retries on the same node.

    If the operation is a failed stop and the node cannot be fenced, also block the resource.
    """
    if not expired and result.entry.task == "stop" and not can_fence(cluster, result.node):
        what = f"No further recovery can be attempted for {result.rsc.id} because stop on {result.node.name} failed"
        cluster.add_report(error("scheduler.failure", f"{what} ({_result_text(result)})"))
        result.rsc.managed = False
        result.rsc.blocked = True
    result.status = e.ERROR_HARD


def _can_ignore_expired_entry(cluster: Cluster, result: _InterpretedOperationResult, original_rc: int) -> bool:
    """Return True if a history entry whose failure-timeout has expired can be ignored.

    If the entry is a failed recurring operation, also mark that operation to be scheduled again.
    """
    rsc, entry = result.rsc, result.entry
    if result.is_masked_probe_failure and original_rc != entry.target_rc:
        if rsc.role <= Role.STOPPED:
            rsc.role = Role.UNKNOWN
        return True
    if result.rc == entry.target_rc:
        return False
    if entry.interval_ms == 0:
        what = f"history entry {entry.id} on {result.node.name} is ignored"
    elif result.node.online and not result.node.unclean:
        what = f"{entry.task} of {rsc.id} on {result.node.name} is rescheduled"
        cluster.expired.add(entry)
    else:
        return False
    cluster.add_report(notice("scheduler.expired", what, "its failure expired"))
    return True


def _treat_failed_probe_as_not_running(
    cluster: Cluster, result: _InterpretedOperationResult, original_rc: int, replay: HistoryReplayState
) -> None:
    rsc, node = result.rsc, result.node
    ban = rsc if rsc.unique else rsc.outermost_parent()
    cluster.add_report(
        notice("scheduler.probe", f"the probe of {rsc.id} on {node.name} counts as 'not running'", f"rc {original_rc}")
    )
    _apply_successful_operation(cluster, result, result.entry.target_rc, replay)
    _record_failure_for_status(cluster, result)
    add_location_score(cluster, ban, node, -INFINITY, "masked-probe-failure")


def _apply_pending_operation(cluster: Cluster, result: _InterpretedOperationResult, replay: HistoryReplayState) -> None:
    rsc, entry = result.rsc, result.entry
    # Only a success overwrites the pending entry of a recurring operation. Any other result gets an entry of its own.
    if _is_result_of(replay.last_failure, entry) or (entry.interval_ms and _is_result_of(replay.last_degraded, entry)):
        return
    if entry.task == "start":
        rsc.start_pending = True
        _set_default_active_role(rsc)
    elif entry.task == "promote":
        rsc.role = Role.PROMOTED
    elif entry.task == "stop" and entry.origin == CRM_DEBUG_ORIGIN and not rsc.failed:
        # The entry has replaced that of the demotion. Pacemaker does not plan during a stop, so it can ignore that.
        rsc.role = min(rsc.role, Role.UNPROMOTED)
    elif entry.task == "migrate_to" and result.node.unclean:
        target = cluster.find_node(entry.migrate_target)
        if target is not None:
            get_or_create_action(cluster, rsc, "stop", target, optional=False)
    if not rsc.pending_action and not entry.is_probe:
        rsc.pending_action = entry.task
        rsc.pending_node = result.node


def _is_result_of(ended: HistoryEntry | None, pending: HistoryEntry) -> bool:
    """Return True if `ended` is the same operation as `pending`, and was not recorded before it."""
    if ended is None or (ended.task, ended.interval_ms) != (pending.task, pending.interval_ms):
        return False
    return 0 <= pending.last_change_s <= ended.last_change_s


def _set_default_active_role(rsc: Resource) -> None:
    """Set the role of an active resource whose exact role is unknown: Unpromoted if it is promotable, otherwise Started."""
    rsc.role = Role.UNPROMOTED if rsc.outermost_parent().promotable else Role.STARTED


def _apply_successful_operation(
    cluster: Cluster, result: _InterpretedOperationResult, rc: int, replay: HistoryReplayState
) -> None:
    """Update the resource's role after a successful operation, and clear an earlier failure that the success resolves."""
    rsc, entry = result.rsc, result.entry
    clears = False
    if rc == e.RC_NOT_INSTALLED or result.is_masked_probe_failure:
        rsc.role = Role.STOPPED
    elif rc == e.RC_NOT_RUNNING:
        clears = True
    else:
        match entry.task:
            case "monitor":
                clears = replay.last_failure is not None and entry.key == replay.last_failure.key
                if rsc.role < Role.STARTED:
                    _set_default_active_role(rsc)
            case "start" | "migrate_from":
                rsc.role, clears = Role.STARTED, True
            case "stop":
                rsc.role, clears = Role.STOPPED, True
            case "promote":
                rsc.role, clears = Role.PROMOTED, True
            case "demote":
                rsc.role, clears = Role.UNPROMOTED, replay.on_fail == OnFail.DEMOTE
            case "migrate_to":
                _apply_successful_migrate_to(cluster, rsc, result.node, entry)
            case _ if rsc.role < Role.STARTED:
                _set_default_active_role(rsc)

    stays = replay.on_fail in (OnFail.STOP, OnFail.BAN, OnFail.STANDBY, OnFail.FENCE)
    # A failed Pacemaker Remote connection with a reconnect interval may restart only after its failure is cleared.
    if replay.on_fail == OnFail.RESET_REMOTE and rsc.reconnect_ms:
        stays = True
    if clears and not stays:
        replay.on_fail = OnFail.IGNORE
        rsc.next_role = Role.UNKNOWN


def _failure_policy(cluster: Cluster, result: _InterpretedOperationResult) -> tuple[OnFail, Role]:
    rsc, entry = result.rsc, result.entry
    config = find_op_config(rsc, entry.task, entry.interval_ms, include_disabled=True)
    meta = action_meta_attributes(cluster, rsc, result.node, entry.task, entry.interval_ms, config)
    on_fail = parse_on_fail(cluster, rsc, entry.task, entry.interval_ms, meta.get("on-fail"))
    return on_fail, role_after_failure(rsc, entry.task, on_fail)


def _apply_missing_agent_failure(cluster: Cluster, result: _InterpretedOperationResult, replay: HistoryReplayState) -> None:
    on_fail, role = _failure_policy(cluster, result)
    if on_fail == OnFail.IGNORE:
        replay.on_fail = OnFail.BAN
    parent = result.rsc if result.rsc.unique else result.rsc.outermost_parent()
    add_location_score(cluster, parent, result.node, -INFINITY, "hard-error")
    _apply_failed_operation(cluster, result, on_fail, role, replay)


def _apply_error_result(cluster: Cluster, result: _InterpretedOperationResult, replay: HistoryReplayState) -> None:
    rsc, connection = result.rsc, result.node.remote
    if result.status == e.NOT_CONNECTED and result.node.kind == "remote" and connection is not None and connection.managed:
        # The status "not connected" means that the remote node is unreachable, so mark its connection resource failed.
        connection.failed = connection.stop_if_failed = True

    on_fail, role = _failure_policy(cluster, result)
    with_container = on_fail == OnFail.RESTART_CONTAINER and result.entry.task == "stop"
    if on_fail == OnFail.IGNORE or with_container:
        _apply_successful_operation(cluster, result, result.entry.target_rc, replay)
        rsc.ignore_failure = True
        _record_failure_for_status(cluster, result)
        if with_container and replay.on_fail <= OnFail.RESTART:
            replay.on_fail = on_fail
        return

    _apply_failed_operation(cluster, result, on_fail, role, replay)
    parent = rsc if rsc.unique else rsc.outermost_parent()
    if result.status == e.ERROR_HARD:
        add_location_score(cluster, parent, result.node, -INFINITY, "hard-error")
        told = error if result.rc != e.RC_NOT_INSTALLED else notice
        what = f"Preventing {parent.id} from restarting on {result.node.name} because of hard failure ({_result_text(result)})"
        cluster.add_report(told("scheduler.failure", what))
    elif result.status == e.ERROR_FATAL:
        what = f"Preventing {parent.id} from restarting anywhere because of fatal failure ({_result_text(result)})"
        cluster.add_report(error("scheduler.failure", what))
        add_location_score(cluster, parent, None, -INFINITY, "fatal-error")


def _result_text(result: _InterpretedOperationResult) -> str:
    """Return the text for an operation's exit code, followed by the agent's exit reason if there is one."""
    text = EXIT_CODE_DESCRIPTIONS.get(result.rc, "Unknown exit status")
    return f"{text}: {result.entry.exit_reason}" if result.entry.exit_reason else text


def _apply_failed_operation(
    cluster: Cluster, result: _InterpretedOperationResult, on_fail: OnFail, role: Role, replay: HistoryReplayState
) -> None:
    rsc, node, entry = result.rsc, result.node, result.entry
    # In an opt-in cluster, a node may well lack a program. A fatal failure stops the resource everywhere, so it is always listed.
    if cluster.symmetric or result.rc != e.RC_NOT_INSTALLED or result.status == e.ERROR_FATAL:
        task = "probe" if entry.is_probe else entry.task
        what = f"Unexpected result ({_result_text(result)}) was recorded for {task} of {rsc.id} on {node.name}"
        cluster.add_report(warning("scheduler.failure", what))
        _record_failure_for_status(cluster, result)

    replay.last_failure = entry
    replay.on_fail = max(replay.on_fail, on_fail)
    match entry.task:
        case "stop":
            add_location_score(cluster, rsc, node, -INFINITY, "__stop_fail__")
        case "migrate_to" | "migrate_from":
            _apply_failed_migration(cluster, rsc, node, entry)
        case "promote":
            rsc.role = Role.PROMOTED
        case "demote" if on_fail == OnFail.BLOCK:
            rsc.role, rsc.next_role = Role.PROMOTED, Role.STOPPED
        case "demote":
            rsc.role = Role.STOPPED if result.rc == e.RC_NOT_RUNNING else Role.UNPROMOTED

    if entry.is_probe and result.rc == e.RC_NOT_INSTALLED:
        rsc.role = Role.STOPPED
    elif rsc.role < Role.STARTED:
        _set_default_active_role(rsc)

    if role != Role.STARTED and rsc.next_role < role:
        rsc.next_role = role
    if role == Role.STOPPED:
        parent = rsc.outermost_parent()
        ban_everywhere(cluster, rsc if parent.unique else parent, "on-fail")


def _record_failure_for_status(cluster: Cluster, result: _InterpretedOperationResult) -> None:
    """Record a failed operation for status output, once per operation and node."""
    if result.node.online and not any(old.entry.key == result.entry.key and old.node is result.node for old in cluster.failures):
        cluster.failures.append(FailedOperation(result.entry, result.node, result.rsc))


RC_UNKNOWN = 193


def _find_unique_history_entry(
    cluster: Cluster, rsc_id: str, node: str, task: str, entry: HistoryEntry | None = None
) -> HistoryEntry | None:
    """Return the only history entry of `task` for a resource on a node, or None if there is none or more than one.

    If `entry` is given, a migrate_from must have the same source as `entry`, and a migrate_to the same target.
    """
    found = [
        other
        for other in cluster.history.get((node, rsc_id), ())
        if other.task == task
        and (entry is None or task != "migrate_from" or other.migrate_source == entry.migrate_source)
        and (entry is None or task != "migrate_to" or other.migrate_target == entry.migrate_target)
    ]
    return found[0] if len(found) == 1 else None


def _is_state_unknown_on(cluster: Cluster, rsc: Resource, node: str) -> bool:
    return all(entry.rc in (None, RC_UNKNOWN) for entry in cluster.history.get((node, rsc.id), ()))


def _migration_endpoints(cluster: Cluster, entry: HistoryEntry, node: Node, node_side: str) -> tuple[str, str] | None:
    """Return the (source, target) node names of the live migration recorded in `entry`.

    `node_side` is "source" or "target": the role that `node` must have in the migration. Report an error and return None if
    the entry names another node for that role, or lacks one of the names.
    """
    source, target = entry.migrate_source, entry.migrate_target
    if not source or not target:
        why = "without migrate_source and migrate_target"
    elif node.name.lower() != (named := source if node_side == "source" else target).lower():
        why = f"because migrate_{node_side}='{named}' does not match {node.name}"
    else:
        return source, target
    cluster.add_report(error("scheduler.migration", f"Ignoring resource history entry {entry.id} {why}"))
    return None


def _did_state_change_after_entry(cluster: Cluster, rsc_id: str, node: str, entry: HistoryEntry) -> bool:
    tasks = ("start", "stop", "migrate_to", "migrate_from")
    return any(
        other is not entry and other.task in tasks and compare_age(other, entry) > 0
        for other in cluster.history.get((node, rsc_id), ())
    )


def _has_state_newer_than_migration(
    cluster: Cluster, rsc_id: str, node: str, migrate_to: HistoryEntry | None, migrate_from: HistoryEntry | None
) -> bool:
    entry = migrate_from or migrate_to
    if entry is None:
        return False
    if entry is not migrate_to and migrate_to is not None and node.lower() == (entry.migrate_source or "").lower():
        entry = migrate_to
    if _did_state_change_after_entry(cluster, rsc_id, node, entry):
        return True
    monitor = _find_unique_history_entry(cluster, rsc_id, node, "monitor")
    return monitor is not None and monitor.rc == e.RC_NOT_RUNNING and monitor.status == e.DONE and compare_age(monitor, entry) > 0


def _was_found_running_after(cluster: Cluster, rsc_id: str, node: str, entry: HistoryEntry) -> bool:
    return any(
        other.is_probe and (other.status, other.rc) == (e.DONE, e.RC_OK) and compare_age(other, entry) > 0
        for other in cluster.history.get((node, rsc_id), ())
    )


def _apply_successful_migrate_to(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry) -> None:
    """Update the resource's state after a successful migrate_to, depending on the result of migrate_from on the target."""
    ends = _migration_endpoints(cluster, entry, node, "source")
    if ends is None:
        return

    source, target = ends
    source_newer = _did_state_change_after_entry(cluster, rsc.id, source, entry)
    arrival = _find_unique_history_entry(cluster, rsc.id, target, "migrate_from", entry)
    from_rc, from_status = e.RC_OK, e.PENDING
    if arrival is not None:
        if source_newer:
            return
        from_rc, from_status = arrival.rc or 0, e.PENDING if arrival.status is None else arrival.status

    target_newer = _has_state_newer_than_migration(cluster, rsc.id, target, entry, arrival)
    # The target forgets its migrate_from when its history is erased. Pacemaker then takes a migration that ended long ago for
    # unfinished, and restarts the healthy resource. The target's probe says all that is left to know.
    if source_newer and (target_newer or _was_found_running_after(cluster, rsc.id, target, entry)):
        return
    if from_rc == e.RC_OK and from_status == e.DONE:
        rsc.role = Role.STOPPED
        rsc.dangling_sources.append(node)
        return

    rsc.role = Role.STARTED
    target_node = cluster.find_node(target)
    online = target_node is not None and target_node.online
    active_on_target = not target_newer and online
    if from_status != e.PENDING:
        if active_on_target and target_node is not None:
            mark_active_on_node(cluster, rsc, target_node, failed=True)
        else:
            _mark_migration_failed(rsc)
        return
    if online and _is_state_unknown_on(cluster, rsc, target):
        return

    if active_on_target and target_node is not None:
        mark_active_on_node(cluster, rsc, target_node, failed=False)
        source_node = cluster.find_node(source)
        if source_node is not None and source_node.online:
            rsc.migration_target, rsc.migration_source = target_node, source_node
    elif not source_newer:
        _mark_migration_failed(rsc)


def _mark_migration_failed(rsc: Resource) -> None:
    rsc.failed = rsc.stop_if_failed = True
    rsc.migratable = False


def _apply_failed_migration(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry) -> None:
    """Update the resource's state after a failed migrate_to or migrate_from.

    The resource is assumed to be active on the other node too, unless a newer entry shows that it is not.
    """
    leaving = entry.task == "migrate_to"
    ends = _migration_endpoints(cluster, entry, node, "source" if leaving else "target")
    if ends is None:
        return

    source, target = ends
    rsc.role = Role.STARTED
    there = target if leaving else source
    half = _find_unique_history_entry(cluster, rsc.id, there, "migrate_from" if leaving else "migrate_to", entry)
    if half is not None and (half.rc != e.RC_OK or half.status != e.DONE):
        half = None
    departure, arrival = (entry, half) if leaving else (half, entry)
    if not _is_state_unknown_on(cluster, rsc, there) and not _has_state_newer_than_migration(
        cluster, rsc.id, there, departure, arrival
    ):
        other = cluster.find_node(there)
        if other is not None and other.online:
            mark_active_on_node(cluster, rsc, other, failed=not leaving)
    elif leaving and not _did_state_change_after_entry(cluster, rsc.id, source, entry):
        rsc.dangling_sources.append(node)


def mark_active_on_node(cluster: Cluster, rsc: Resource, node: Node, failed: bool) -> None:
    """Record that a resource and its parents are active on `node`, and apply multiple-active if it is active elsewhere too."""
    if node in rsc.active_nodes:
        return
    rsc.active_nodes.append(node)
    if rsc.variant == Variant.PRIMITIVE:
        node.running.append(rsc)
        if rsc.priority and not failed:
            points = rsc.priority + (rsc.role == Role.PROMOTED)
            for one in (node, *([] if node.launcher is None else node.launcher.active_nodes)):
                one.priority += points
        if node.maintenance:
            rsc.managed = False
            rsc.maintenance = True

    if not rsc.managed:
        add_location_score(cluster, rsc, node, INFINITY, "not_managed_default")
        for parent in self_and_ancestors(rsc)[1:]:
            parent.active_nodes.append(node)
        return

    if rsc.variant == Variant.PRIMITIVE and active_node_count(rsc) > 1:
        _apply_multiple_active_policy(cluster, rsc)
    if rsc.parent is not None:
        mark_active_on_node(cluster, rsc.parent, node, failed=False)


def _apply_multiple_active_policy(cluster: Cluster, rsc: Resource) -> None:
    if rsc.multiple_active == MultipleActivePolicy.STOP_ONLY:
        ban_everywhere(cluster, rsc, "multiple-active")
    elif rsc.multiple_active == MultipleActivePolicy.BLOCK:
        parent = rsc.parent
        together = parent is not None and parent.variant != Variant.CLONE and parent.multiple_active == MultipleActivePolicy.BLOCK
        for one in (rsc, *(parent.children if parent is not None and together else ())):
            one.managed = False
            one.blocked = True
