"""Builds `lrm_rsc_op` elements, which record operations in the CIB's status section for the scheduler and Pacemaker's tools.

This follows pcmk__create_history_xml (pcmk_sched_actions.c) and controld_add_resource_history_xml (controld_cib.c). The
digests are those of Pacemaker 2.1.5. A result for the resource RSC creates or replaces these entries:

| operation | entry id |
|---|---|
| one-shot, as expected | RSC_last_0 |
| promote, after an earlier failure | RSC_last_0 and RSC_promote_0 (`lasting_promotion`) |
| one-shot, failed | RSC_last_failure_0 and RSC_last_0 |
| recurring, as expected | RSC_ACTION_INTERVAL |
| recurring, failed | RSC_last_failure_0 only: the last good RSC_ACTION_INTERVAL stays |
| full disk (exit_status.py) | RSC_monitor_INTERVAL, so that the next result replaces it |
| migrate_to, migrate_from | RSC_migrate_to_0, RSC_migrate_from_0, failed or not |
| notify, meta-data, ... (UNRECORDED_OPERATIONS) | none |
| cancelled | none, and the cancelled RSC_ACTION_INTERVAL is deleted (`cancelled_entry_id`) |
| cancelled by the coordinator | none, and its RSC_last_failure_0 is deleted too if it records only a degraded result |
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.byte_reader import Malformed
from standfast.base.cib_values import escape_xml
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import ReasonCode, of_history_entry
from standfast.base.operations import AgentClass, OperationRequest, OpStatus, Rc
from standfast.base.primitive_settings import parameters_covered_by_digest, parameters_digest
from standfast.base.releases import CRM_DEBUG_ORIGIN, FEATURE_SET
from standfast.executor.agent_metadata import AgentMetadata
from standfast.executor.executor_effects import Result
from standfast.executor.exit_status import is_filesystem_write_test

UNRECORDED_OPERATIONS = frozenset({"cancel", "delete", "notify", "meta-data", "validate-all"})
"""Operations that are not recorded in the history (Pacemaker's controld_action_is_recordable)."""

MIGRATED_CALL_ID = 0
"""The call id of the entries that come from Pacemaker. They sort before those of the executor, which counts from 1."""
READ_ONLY_ACTIONS = frozenset({"monitor", "status", "notify"})
"""Operations that do not change the resource's state, and therefore do not cancel its recurring operations."""

_MIGRATION_ACTIONS = ("migrate_to", "migrate_from")
_RELOAD_ACTIONS = ("reload", "reload-agent")
_ACTIONS_NEEDING_METADATA = frozenset(
    {"start", "monitor", "promote", "demote", "reload", "reload-agent", "migrate_to", "migrate_from"}
)
"""Operations whose history entries include the restart digest and the secure digest (Pacemaker's crm_op_needs_metadata)."""

PENDING_CALL_ID = -1
PENDING_RC = 193
"""The exit code that is recorded for an operation in progress (PCMK_OCF_UNKNOWN)."""

SHUTDOWN_LOCK_META = "shutdown_lock"
"""The meta attribute of an operation whose resource `shutdown-lock` ties to the node. Its value is the time of the shutdown."""

DEGRADED_EXIT_CODES = (Rc.DEGRADED, Rc.DEGRADED_PROMOTED)


@dataclass(frozen=True, slots=True)
class LrmRscOp:
    """One `lrm_rsc_op` element, with its attributes in Pacemaker's order and `id` first.

    It completely replaces the entry with the same id in the same `lrm_resource`. `shutdown_lock`, if not empty, is the new
    value of that `lrm_resource`'s attribute `shutdown-lock`.
    """

    attributes: tuple[tuple[str, str], ...]
    shutdown_lock: str = ""

    @property
    def id(self) -> str:
        """Return the entry's id, which is unique within its resource."""
        return self.attributes[0][1]

    def get(self, name: str) -> str | None:
        return dict(self.attributes).get(name)

    def xml(self) -> str:
        return "<lrm_rsc_op " + " ".join(f'{name}="{_escape_xml_attribute(value)}"' for name, value in self.attributes) + "/>"


@dataclass(frozen=True, slots=True)
class TransitionKey:
    """Identifies one action of a transition graph. Its text form is `ACTION:TRANSITION:TARGET_RC:UUID`."""

    action: int
    transition: int
    target_rc: int
    uuid: str

    def __str__(self) -> str:
        return f"{self.action}:{self.transition}:{self.target_rc}:{self.uuid}"


def parse_transition_key(text: str) -> TransitionKey:
    """Parse a transition key. Raise Malformed if it is invalid."""
    parts = text.split(":", 3)
    if len(parts) != 4 or len(text) > 128:
        raise Malformed("transition-key", f"{text[:80]!r} is not ACTION:TRANSITION:TARGET_RC:UUID")
    for part in parts[:3]:
        digits = part.removeprefix("-")
        if not (digits.isascii() and digits.isdecimal() and len(digits) <= 10):
            raise Malformed("transition-key", f"{part[:20]!r} is not a number")
    return TransitionKey(int(parts[0]), int(parts[1]), int(parts[2]), parts[3])


def expected_rc(transition_key: str) -> int:
    """Return the exit code that the transition key expects, or OK if the key is invalid."""
    try:
        return parse_transition_key(transition_key).target_rc
    except Malformed:
        return Rc.OK


def is_failure(status: OpStatus, rc: int, expected_rc: int) -> bool:
    """Return True if an operation with this result counts as failed, as in Pacemaker's did_rsc_op_fail (lib/common/actions.c)."""
    if status in (OpStatus.CANCELLED, OpStatus.PENDING):
        return False
    if status in (OpStatus.NOT_SUPPORTED, OpStatus.TIMEOUT, OpStatus.ERROR):
        return True
    return rc != expected_rc


def is_disk_full(result: Result) -> bool:
    """Return True if the result is that of a Filesystem monitor that found the disk full."""
    return result.rc == Rc.DEGRADED and is_filesystem_write_test(result.request)


def has_failed(result: Result) -> bool:
    """Return True if the operation failed or returned a different exit code than its transition expected."""
    return is_failure(result.status, result.rc, expected_rc(result.request.transition_key))


def history_entries_for_result(result: Result, node: str, metadata: AgentMetadata | None = None) -> tuple[LrmRscOp, ...]:
    """Return the `lrm_rsc_op` entries that record an operation's `result` on `node`.

    Return no entries if the operation was cancelled or is in UNRECORDED_OPERATIONS. If the agent's `metadata` is None, the
    entries lack `op-restart-digest` and `op-secure-digest`.
    """
    if result.request.action in UNRECORDED_OPERATIONS or result.status is OpStatus.CANCELLED:
        return ()
    ids = _history_entry_ids(result)
    has_remark = is_disk_full(result) or ReasonCode.ALSO_CLAIMED in result.reason_codes
    reason = result.reason if ids[0].endswith("_last_failure_0") or has_remark else ""
    shared = (*_history_entry_attributes(result, node, reason), *_digest_attributes(result.request, metadata))
    return tuple(LrmRscOp((("id", name), *shared), _shutdown_lock_after(result)) for name in ids)


def lasting_promotion(result: Result, made: tuple[LrmRscOp, ...], earlier_ids: Container[str]) -> tuple[LrmRscOp, ...]:
    """Return a second entry for a promotion that ends an earlier failure. `made` is what records `result` anyway.

    A demotion replaces RSC_last_0, and does not count as a recovery. In Pacemaker, the old failure thus comes back to life with
    the next switchover, and a healthy instance is restarted. The second entry keeps showing that the failure is over.
    """
    request = result.request
    if request.action != "promote" or has_failed(result) or f"{request.resource}_last_failure_0" not in earlier_ids:
        return ()
    return tuple(LrmRscOp((("id", request.key), *entry.attributes[1:])) for entry in made)


def _shutdown_lock_after(result: Result) -> str:
    """Return the time since which the resource is locked to the node, "0" if `result` lifts the lock, or "" if it has no effect.

    Only a resource that has stopped cleanly stays locked (Pacemaker's should_preserve_lock).
    """
    request = result.request
    since = dict(request.meta).get(SHUTDOWN_LOCK_META, "")
    if not since or (request.is_probe and result.rc in (PENDING_RC, Rc.NOT_RUNNING)):
        return ""
    return since if request.action == "stop" and result.rc == Rc.OK else "0"


def pending_history_entries(request: OperationRequest, node: str, now_s: int) -> tuple[LrmRscOp, ...]:
    """Return the `lrm_rsc_op` entries that mark an operation as in progress (`record-pending`).

    Return no entries if the operation is in UNRECORDED_OPERATIONS.
    """
    result = Result(request, PENDING_CALL_ID, OpStatus.PENDING, PENDING_RC, "", now_s, now_s, 0, 0)
    return history_entries_for_result(result, node)


def cancelled_entry_id(result: Result) -> str | None:
    """Return the id of the history entry to delete if `result` reports a cancelled recurring operation, or else None.

    An entry that records an earlier failure of the operation is kept.
    """
    is_cancelled = result.status is OpStatus.CANCELLED and result.request.interval_ms > 0
    if is_cancelled:
        return result.request.key
    return None


def abandoned_entry_ids(result: Result, history: Iterable[LrmRscOp | Element]) -> tuple[str, ...]:
    """Return the ids of the monitor entries that must be deleted from a resource's `history` after `result`.

    A recurring monitor's entry is pending until the monitor first succeeds. A stop, or any other state change, cancels the
    monitor, so the entry would stay pending forever. Because it has no call id, a new coordinator would sort it after the stop,
    and misjudge the resource's state.

    The entry of an address whose lease has ended has done its job once the address is stopped. So has the entry of a suspension
    once the address is back or stopped. A blip leaves nothing to clean up.
    """
    request = result.request
    is_address_settled = request.agent.parts == FAILOVER_IP and (result.status, result.rc) == (OpStatus.DONE, Rc.OK)
    is_state_change = not request.interval_ms and request.action not in READ_ONLY_ACTIONS
    abandoned = []
    for entry in history if result.status is not OpStatus.CANCELLED else ():
        is_suspension = entry.get("id") == f"{request.resource}_last_failure_0" and entry.get("rc-code") == str(int(Rc.DEGRADED))
        has_ended = entry.get("call-id") == str(PENDING_CALL_ID) or ReasonCode.LEASE_ENDED in of_history_entry(entry).codes
        if (is_address_settled and is_suspension) or (is_state_change and has_ended and entry.get("interval") != "0"):
            abandoned.append(str(entry.get("id")))
    return tuple(abandoned)


def entry_records_degraded_result(entry: LrmRscOp, request: OperationRequest) -> bool:
    """Return True if `entry` records that the operation `request` returned a "degraded" exit code.

    Such an entry must be deleted when the operation is cancelled, or it would become the resource's latest result. A failover
    IP that recovered long ago would then still count as suspended.
    """
    is_done = entry.get("op-status") == str(int(OpStatus.DONE))
    is_degraded = any(entry.get("rc-code") == str(int(rc)) for rc in DEGRADED_EXIT_CODES)
    return entry.get("operation_key") == request.key and is_done and is_degraded


def failure_entry_id_to_delete(result: Result) -> str | None:
    """Return the id of the last_failure entry to delete if `result` shows that a health check has recovered, or else None.

    Only health checks and notify resources lose this entry. Other resources keep it for the administrator to inspect.
    """
    is_check = result.request.agent.parts in (HEALTH_CHECK_AGENT, NOTIFY_AGENT)
    is_over = is_check and result.request.interval_ms > 0 and result.status is OpStatus.DONE and not has_failed(result)
    if is_over:
        return f"{result.request.resource}_last_failure_0"
    return None


def _history_entry_ids(result: Result) -> tuple[str, ...]:
    request = result.request
    if request.action in _MIGRATION_ACTIONS:
        return (request.key,)
    if has_failed(result) and not is_disk_full(result):
        last = () if request.interval_ms else (f"{request.resource}_last_0",)
        return (f"{request.resource}_last_failure_0", *last)
    return (request.key if request.interval_ms else f"{request.resource}_last_0",)


def _history_entry_attributes(result: Result, node: str, reason: str) -> tuple[tuple[str, str], ...]:
    """Return the attributes of a history entry, except its id and its digests."""
    request = result.request
    task = _recorded_operation_name(result)
    key = request.transition_key
    values = [
        ("operation_key", f"{request.resource}_{task}_{request.interval_ms}"),
        ("operation", task),
        ("crm-debug-origin", CRM_DEBUG_ORIGIN),
        ("crm_feature_set", FEATURE_SET),
        ("transition-key", key),
        ("transition-magic", f"{int(result.status)}:{result.rc};{key}"),
        ("exit-reason", reason),
        ("on_node", node),
        ("call-id", str(result.call_id)),
        ("rc-code", str(result.rc)),
        ("op-status", str(int(result.status))),
        ("interval", str(request.interval_ms)),
        ("last-rc-change", str(result.last_rc_change_s if request.interval_ms else result.last_run_s)),
        ("exec-time", str(result.exec_ms)),
        ("queue-time", str(result.queue_ms)),
    ]
    if request.action in _MIGRATION_ACTIONS:
        meta = dict(request.meta)
        values += [(name, meta[name]) for name in ("migrate_source", "migrate_target") if name in meta]

    return tuple(values)


def _recorded_operation_name(result: Result) -> str:
    """Return the operation name to record in the resource's history in the CIB.

    The scheduler derives a resource's state from these names, so a reload is recorded under another name. A reload that ran to
    its end is recorded as `start`, and any other reload as `monitor`.
    """
    if result.request.action in _RELOAD_ACTIONS:
        if result.status is OpStatus.DONE:
            return "start"
        return "monitor"
    return result.request.action


def parameters_for_op_digest(request: OperationRequest) -> dict[str, str]:
    """Return the parameters from which the `op-digest` attribute is computed.

    For a recurring operation, they include the timeout that the scheduler requested. That is not always the timeout in effect,
    which pcmk_monitor_timeout overrides for a fence device.
    """
    timeout = dict(request.meta).get("timeout", str(request.timeout_ms))
    return parameters_covered_by_digest(dict(request.parameters)) | ({"CRM_meta_timeout": timeout} if request.interval_ms else {})


def _digest_attributes(request: OperationRequest, metadata: AgentMetadata | None) -> tuple[tuple[str, str], ...]:
    parameters = parameters_for_op_digest(request)
    found = [("op-digest", parameters_digest(parameters))]
    if metadata is not None and request.agent.standard is AgentClass.OCF and request.action in _ACTIONS_NEEDING_METADATA:
        values = dict(request.parameters)
        if not request.interval_ms and metadata.reload_action:
            names = metadata.restart_parameters
            restart = {name: values[name] for name in names if name in values}
            found += [("op-force-restart", _format_name_list(names)), ("op-restart-digest", parameters_digest(restart))]
        hidden = metadata.private_parameters
        if hidden:
            secure = {name: value for name, value in parameters.items() if name not in hidden}
            found += [("op-secure-params", _format_name_list(hidden)), ("op-secure-digest", parameters_digest(secure))]
    return tuple(found)


def _format_name_list(names: tuple[str, ...]) -> str:
    """Format names as Pacemaker does: in reverse order and surrounded by spaces, so that readers can search for ` NAME `."""
    if names:
        return f" {' '.join(reversed(names))} "
    return ""


_INVALID_XML_CHARS = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


def _escape_xml_attribute(value: str) -> str:
    """Escape `value` for a double-quoted XML attribute. Characters that XML 1.0 forbids become U+FFFD."""
    return escape_xml(_INVALID_XML_CHARS.sub("�", value))


def migrated_history(root: Element, node_id: int) -> Iterator[tuple[str, tuple[str, str, str], dict[str, LrmRscOp]]]:
    """Yield the resource, the agent and the entries by id of each history that a migration has brought for the node."""
    state = f"status/node_state[@id='{node_id}']"
    for resource in root.iterfind(f"{state}/lrm/lrm_resources/lrm_resource/lrm_rsc_op[@call-id='{MIGRATED_CALL_ID}']/.."):
        agent = (resource.get("class", ""), resource.get("provider", ""), resource.get("type", ""))
        entries = [LrmRscOp(tuple(({"id": ""} | dict(entry.items())).items())) for entry in resource.iterfind("lrm_rsc_op")]
        yield resource.get("id", ""), agent, {entry.id: entry for entry in entries}
