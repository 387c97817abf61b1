"""Parses operation history entries (`lrm_rsc_op`), sorts them chronologically, and caches them between scheduler runs."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from dataclasses import astuple
from typing import TypeVar

from lxml import etree

from standfast.base import exit_reasons
from standfast.base.cib_values import UINT_MAX, parse_int, parse_int_or_default
from standfast.base.dataclass import dataclass
from standfast.base.releases import CRM_DEBUG_ORIGIN
from standfast.cib.cib_document import compact_xml

T = TypeVar("T")


PENDING, DONE, CANCELLED, TIMEOUT, NOT_SUPPORTED = -1, 0, 1, 2, 3
ERROR, ERROR_HARD, ERROR_FATAL, NOT_INSTALLED, NOT_CONNECTED, INVALID = 4, 5, 6, 7, 8, 9
NO_FENCE_DEVICE, NO_SECRETS = 10, 11
RC_OK, RC_INVALID_PARAM, RC_UNIMPLEMENTED, RC_PRIVILEGES, RC_NOT_INSTALLED, RC_NOT_CONFIGURED = 0, 2, 3, 4, 5, 6
RC_NOT_RUNNING, RC_PROMOTED, RC_FAILED_PROMOTED, RC_DEGRADED, RC_DEGRADED_PROMOTED = 7, 8, 9, 190, 191


@dataclass(eq=False, slots=True)
class HistoryEntry:
    """One operation in a resource's history (`lrm_rsc_op`). It is cached between scheduler runs, so do not modify it.

    `rc` (the agent's exit code) and `status` are None if they cannot be parsed. `target_rc` (the expected exit code) and
    `last_change_s` are -1 if unknown.
    """

    id: str
    task: str
    interval_ms: int
    call: int
    rc: int | None
    status: int | None
    key: str
    has_key: bool
    target_rc: int
    transition: tuple[str, int] | None
    last_change_s: int
    on_node: str
    origin: str | None
    exit_reason: str | None
    digest: str | None
    restart_digest: str | None
    force_restart: str | None
    secure_digest: str | None
    secure_params: str | None
    feature_set: str | None
    migrate_source: str | None
    migrate_target: str | None
    exec_ms: int | None
    queue_ms: int | None
    raw_call: str | None
    raw_status: str | None
    raw_rc: str | None

    @property
    def parsed_exit_reason(self) -> exit_reasons.ExitReason:
        """Return the codes and fields of `exit_reason`, which the CIB stores only as a sentence."""
        return exit_reasons.parse(self.exit_reason)

    @property
    def is_probe(self) -> bool:
        """True if the operation is a probe, which is a monitor with interval 0."""
        return self.task == "monitor" and self.interval_ms == 0

    @property
    def is_probe_failure_treated_as_stopped(self) -> bool:
        """True if this probe failed because the agent is missing or misconfigured, which is treated as "not running"."""
        return self.is_probe and (self.rc in (RC_NOT_INSTALLED, RC_INVALID_PARAM) or self.status == NOT_INSTALLED)


def _expected_rc_from_transition_key(key: str | None) -> int:
    """Return the expected exit code from a transition key ("ACTION:TRANSITION:RC:UUID"), or -1 if it is missing or invalid."""
    parts = (key or "").split(":", 3)
    return -1 if len(parts) < 4 else parse_int_or_default(parts[2], -1)


def _parse_transition_magic(magic: str | None) -> tuple[str, int] | None:
    """Return (the DC's UUID, transition number) from a `transition-magic` attribute, or None if it is invalid.

    The attribute has the form "STATUS:RC;ACTION:TRANSITION:RC:UUID".
    """
    _, semicolon, key = (magic or "").partition(";")
    parts = key.split(":", 3)
    if not semicolon or len(parts) < 4:
        return None
    number = parse_int(parts[1])
    return None if number is None else (parts[3], number)


def _read_entry(element: etree._Element) -> HistoryEntry:
    """Parse one `lrm_rsc_op`. Missing or invalid attributes get default values, so this never raises."""
    get = dict(element.items()).get  # Read all attributes at once, because one call into lxml is faster than twenty.
    interval = parse_int_or_default(get("interval"), 0)
    return HistoryEntry(
        id=get("id") or "",
        task=get("operation") or "",
        interval_ms=interval if 0 <= interval <= UINT_MAX else 0,
        call=parse_int_or_default(get("call-id"), -1),
        rc=parse_int(get("rc-code", "0")),  # A missing rc-code means success, as in Pacemaker up to 2.1.5. pcs relies on this.
        status=parse_int(get("op-status")),
        key=get("operation_key") or get("id") or "",
        has_key=get("operation_key") is not None,
        target_rc=_expected_rc_from_transition_key(get("transition-key")),
        transition=_parse_transition_magic(get("transition-magic")),
        last_change_s=parse_int_or_default(get("last-rc-change"), -1),
        on_node=get("on_node") or "",
        origin=get("crm-debug-origin"),
        exit_reason=get("exit-reason"),
        digest=get("op-digest"),
        restart_digest=get("op-restart-digest"),
        force_restart=get("op-force-restart"),
        secure_digest=get("op-secure-digest"),
        secure_params=get("op-secure-params"),
        feature_set=get("crm_feature_set"),
        migrate_source=get("migrate_source"),
        migrate_target=get("migrate_target"),
        exec_ms=parse_int(get("exec-time")),
        queue_ms=parse_int(get("queue-time")),
        raw_call=get("call-id"),
        raw_status=get("op-status"),
        raw_rc=get("rc-code"),
    )


@dataclass(eq=False, slots=True)
class ResourceHistory:
    """The parsed operation history of one resource on one node (`lrm_resource`).

    The object is cached between scheduler runs and must not be modified.

    - `entries`: the operations in document order.
    - `ordered`: the same operations, oldest first.
    - `active_range`: the indexes in `ordered` of the last start and the last stop.
    - `has_recurring`: true if any operation is recurring.
    - `is_only_negative_probe`: true if the only entry is a probe that found the resource stopped.
    """

    id: str | None
    agent: tuple[str | None, str | None, str | None]
    element: etree._Element
    entries: tuple[HistoryEntry, ...]
    ordered: tuple[HistoryEntry, ...]
    active_range: tuple[int, int]
    has_recurring: bool
    is_only_negative_probe: bool

    def is_failure_of_cancelled_operation(self, entry: HistoryEntry) -> bool:
        """Return True if `entry` is the last failure of a recurring operation that has been cancelled since.

        Standfast keeps a separate entry for each recurring operation from its request until its cancellation. Not every
        Pacemaker release does, so a failure that another program recorded counts as an operation that still recurs. That
        matches Pacemaker's scheduler, and concerns only CIB files: a node replaces its whole history when it joins a cluster.
        """
        if entry.origin != CRM_DEBUG_ORIGIN or not entry.interval_ms or not entry.id.endswith("_last_failure_0"):
            return False
        return all(other.id != entry.key for other in self.entries)

    def is_same_as(self, other: ResourceHistory) -> bool:
        return (
            (self.id, self.agent, self.active_range, self.has_recurring, self.is_only_negative_probe)
            == (other.id, other.agent, other.active_range, other.has_recurring, other.is_only_negative_probe)
            and [astuple(entry) for entry in self.entries] == [astuple(entry) for entry in other.entries]
            and [entry.id for entry in self.ordered] == [entry.id for entry in other.ordered]
        )


def read_history(element: etree._Element) -> ResourceHistory:
    """Parse the operation history of one resource on one node from its `lrm_resource` element."""
    entries = [_read_entry(op) for op in element.iterchildren("lrm_rsc_op")]
    # Reverse the entries before sorting, so that ties end up in the same order as in Pacemaker.
    ordered = glib_merge_sort(entries[::-1], compare_age)
    only = entries[0] if len(entries) == 1 else None
    found_nothing = only is not None and only.is_probe and (only.status, only.rc) == (DONE, RC_NOT_RUNNING)
    return ResourceHistory(
        id=element.get("id"),
        agent=(element.get("class"), element.get("provider"), element.get("type")),
        element=element,
        entries=tuple(entries),
        ordered=tuple(ordered),
        active_range=_last_start_and_stop_indexes(ordered),
        has_recurring=any(entry.interval_ms for entry in entries),
        is_only_negative_probe=found_nothing and bool(entries[0].id) and not entries[0].id.endswith("_last_failure_0"),
    )


def compare_age(a: HistoryEntry, b: HistoryEntry) -> int:
    """Return 1 if `a` is newer than `b`, -1 if it is older, and 0 if that is unknown (Pacemaker: pe__is_newer_op)."""
    same_node = a.on_node.lower() == b.on_node.lower()
    if (same_node and a.id == b.id) or (a.call == -1 and b.call == -1):
        return 0
    if same_node and 0 <= a.call < b.call:
        return -1
    if same_node and b.call >= 0 and a.call > b.call:
        return 1
    if a.call >= 0 and b.call >= 0:
        if 0 <= a.last_change_s < b.last_change_s:
            return -1
        return 1 if b.last_change_s >= 0 and a.last_change_s > b.last_change_s else 0
    return _compare_age_of_pending_entry(a, b)


def _compare_age_of_pending_entry(a: HistoryEntry, b: HistoryEntry) -> int:
    """Compare two history entries like `compare_age`, when one is still pending and so has no call id.

    The entry from the later transition is newer. Within one transition, the pending entry is newer.
    """
    if a.transition is None or b.transition is None:
        return 0
    if a.transition[0].lower() != b.transition[0].lower() or a.transition[1] == b.transition[1]:
        # Transition numbers cannot order two operations from the same transition or from different DCs.
        # In that case, assume that the pending operation is the newer one.
        if b.call == -1:
            return -1
        return 1 if a.call == -1 else 0
    if 0 <= a.transition[1] < b.transition[1] or b.transition[1] == -1:
        return -1
    return 1


def glib_merge_sort(items: list[T], compare: Callable[[T, T], int]) -> list[T]:
    """Return a new list sorted by `compare` with GLib's merge sort algorithm.

    The algorithm matters because some comparisons are not transitive, such as the age of pending operations and the order of
    clone instances. The shorter half is on the left, and the left element wins a tie.
    """
    if len(items) < 2:
        return list(items)
    middle = len(items) // 2
    left, right = glib_merge_sort(items[:middle], compare), glib_merge_sort(items[middle:], compare)
    merged: list[T] = []
    i = j = 0
    while i < len(left) and j < len(right):
        if compare(left[i], right[j]) <= 0:
            merged.append(left[i])
            i += 1
        else:
            merged.append(right[j])
            j += 1
    return [*merged, *left[i:], *right[j:]]


def _last_start_and_stop_indexes(entries: Sequence[HistoryEntry]) -> tuple[int, int]:
    """Return the indexes in `entries` of the resource's last start and of its last completed stop, or -1 for none.

    If there is no start, another operation that shows the resource as active takes its place, such as a successful monitor.
    """
    stop = start = monitor = promoted = -1
    for index, entry in enumerate(entries):
        if entry.task == "stop" and entry.raw_status == "0":
            stop = index
        elif entry.task in ("start", "migrate_from"):
            start = index
        elif monitor <= stop and entry.task == "monitor":
            if entry.rc in (0, 8):
                monitor = index
        elif entry.task in ("promote", "demote"):
            promoted = index
    if start == -1:
        start = promoted if promoted != -1 else monitor
    return start, stop


class ParseCache:
    """Caches parsed operation histories and digests of CIB elements, so that a scheduler run parses only what has changed.

    The code that edits the CIB owns the cache. That code must call `on_element_changed` for each write, and passes the
    cache to `plan.unpack`. Elements can serve as keys because lxml returns the same Python object for an element as long
    as it is referenced.

    Invariant: a cached value equals the result of parsing its element again. The cache cannot outgrow the CIB: it keeps only
    existing histories and node states, and only the most recently requested digests.
    """

    __slots__ = ("_digests", "_fresh", "_states")

    def __init__(self) -> None:
        self._states: dict[etree._Element, dict[etree._Element, ResourceHistory]] = {}
        self._fresh: set[etree._Element] = set()
        self._digests: dict[etree._Element, bytes] = {}

    def histories(self, state: etree._Element) -> Iterable[ResourceHistory]:
        """Return the parsed resource histories of one `node_state`, in document order."""
        kept = self._states.get(state, {})
        if state not in self._fresh:
            section = state.find("lrm/lrm_resources")
            elements = () if section is None else section.iterchildren("lrm_resource")
            kept = self._states[state] = {e: kept.get(e) or read_history(e) for e in elements}
            self._fresh.add(state)
        return kept.values()

    def history_elements(self, state: etree._Element) -> Iterable[etree._Element]:
        """Return the `lrm_resource` elements of one `node_state`, in document order."""
        self.histories(state)
        return self._states[state]

    def digests(self, elements: Sequence[etree._Element]) -> list[bytes]:
        """Return the SHA-256 digest of each element, including its descendants."""
        kept = self._digests
        self._digests = {e: kept.get(e) or hashlib.sha256(compact_xml(e)).digest() for e in elements}
        return list(self._digests.values())

    def drop_node_states_except(self, states: Iterable[etree._Element]) -> None:
        """Drop the cached histories of every `node_state` element that is not in `states`."""
        wanted = set(states)
        for state in [state for state in self._states if state not in wanted]:
            del self._states[state]
            self._fresh.discard(state)

    def on_element_changed(self, element: etree._Element) -> None:
        """Invalidate the cached data of `element` and its ancestors, because its attributes or children have changed."""
        step: etree._Element | None = element
        while step is not None:
            for kept in self._states.values() if step.tag == "lrm_resource" else ():
                kept.pop(step, None)
            self._fresh.discard(step)
            self._digests.pop(step, None)
            step = step.getparent()

    def check(self) -> None:
        """Assert that the cache matches the document. This parses everything again, so it is only for tests."""
        for state in self._fresh:
            section = state.find("lrm/lrm_resources")
            elements = [] if section is None else list(section.iterchildren("lrm_resource"))
            assert list(self._states[state]) == elements
            for element, history in self._states[state].items():
                assert history.is_same_as(read_history(element)), element.get("id")
        for element, digest in self._digests.items():
            assert digest == hashlib.sha256(compact_xml(element)).digest(), element.tag
