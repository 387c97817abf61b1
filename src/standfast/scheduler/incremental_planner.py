"""Keeps the scheduler's own copy of the CIB up to date, and caches the plans that are computed from that copy.

The copy gets the same changes in the same order as the manager's CIB (cib/apply_change.py). Version numbers confirm that both
agree. Unchanged parts are not parsed again (history_entries.py).

The last plan is reused until a change arrives that can affect it. Plans for predicted changes can be computed in advance, and
are looked up by a hash of their CIB.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace

import msgspec
from lxml import etree

from standfast.base.byte_reader import Malformed
from standfast.base.cluster_status import ObservedClusterState
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused
from standfast.cib.apply_change import apply, write_version
from standfast.cib.change_format import decode_change
from standfast.cib.cib_document import LAST_CHANGE_ATTRIBUTES, VERSION_COUNTERS, Cib, CibTransaction, Version
from standfast.scheduler.adjacent_addresses import graph_with_address_steps
from standfast.scheduler.duplicates_after_split_brain import plan_to_stop_duplicates
from standfast.scheduler.immediate_address_starts import immediate_address_starts
from standfast.scheduler.plan import cluster_status_from_cib, compute_plan, unpack
from standfast.scheduler.plan_result import Action, Plan
from standfast.scheduler.skip_unchanged_resources import UnchangedResourceTracker, WronglySkippedError
from standfast.scheduler.unpack.history_entries import ParseCache

PREPARED_MAX, PREPARED_BYTES_MAX = 64, 64 * 1024 * 1024
"""The maximum number of cached precomputed plans, and their maximum total size in bytes."""

SCHEDULER_RUNS_PER_PLAN_MAX = 4
"""The maximum number of scheduler runs for one plan.

A run saves time by skipping resources that seem unchanged. If one of them turns out to need planning, the run is repeated. The
last attempt skips no resource.
"""

_EPOCH_ATTRIBUTE = "epoch"
"""The CIB attribute that counts configuration changes.

A new epoch alone can change a plan, because it ends the failback delay. That delay keeps resources from moving back to a node
that has just rejoined (base/node_attributes.py).
"""

_IGNORED_ROOT_ATTRIBUTES = frozenset((*VERSION_COUNTERS, *LAST_CHANGE_ATTRIBUTES)) - {_EPOCH_ATTRIBUTE}
"""The attributes of the `cib` element that do not affect any plan."""


@dataclass(frozen=True, slots=True)
class CachedPlan:
    """A scheduler plan, and the times at which it may be reused.

    - The plan is valid from `since_s` up to but excluding `until_s` (None means no end), in the time zone `utc_offset_s`.
    - `tells` is True if the plan includes its explanations: scores, reasons and cluster status.
    - `has_hold_down` is True if the plan delays the failback to a node that has rejoined.
    """

    plan: Plan
    since_s: int
    until_s: int | None
    utc_offset_s: int
    tells: bool = False
    has_hold_down: bool = False

    def is_valid_at(self, now_s: int, utc_offset_s: int) -> bool:
        """Return True if the plan is still valid at this time and time zone offset."""
        return self.since_s <= now_s and (self.until_s is None or now_s < self.until_s) and self.utc_offset_s == utc_offset_s

    def without_explanations(self) -> CachedPlan:
        """Return this plan without scores, reasons and status."""
        return replace(self, plan=self.plan.without_explanations(), tells=False) if self.tells else self


@dataclass(frozen=True, slots=True)
class PrecomputedPlan:
    """A serialized plan that was computed in advance for a predicted CIB. `key` is the hash of that CIB.

    Deserializing a large plan is slow, so the parts that are needed first are also stored as plain fields. Those parts are the
    period in which the plan is valid, and the failover IP starts that wait for no other action.
    """

    key: bytes
    packed: bytes
    since_s: int = 0
    until_s: int | None = None
    utc_offset_s: int = 0
    address_starts: tuple[Action, ...] = ()

    def immediate_ip_starts_if_valid(self, now_s: int, utc_offset_s: int) -> tuple[Action, ...]:
        """Return the plan's actions that start a failover IP and depend on no other action.

        Return an empty tuple if the plan is not valid at the time `now_s` in the time zone `utc_offset_s`.
        """
        has_expired = self.until_s is not None and now_s >= self.until_s
        return self.address_starts if self.since_s <= now_s and not has_expired and self.utc_offset_s == utc_offset_s else ()


_PACK, _UNPACK = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Decoder(CachedPlan).decode


class IncrementalPlanner:
    """Keeps a copy of the CIB up to date, and computes and caches scheduler plans for it.

    - `reused` counts the requests that were answered with the previous plan.
    - `ready` counts the requests that were answered with a plan computed in advance.
    - `skipped_count` is the number of resources that the latest scheduler run did not plan again, because they were unchanged.

    Invariants (`check`): the CIB has the version of the last applied change. No previous plan is cached unless a CIB is loaded.
    """

    def __init__(self) -> None:
        self._cib: Cib | None = None
        self._parse_cache = ParseCache()
        self._unchanged = UnchangedResourceTracker()
        self._last: CachedPlan | None = None
        self._connects = True  # True if the last plan was computed with support for Pacemaker Remote nodes.
        self._prepared: dict[bytes, bytes] = {}
        self.reused = self.ready = self.skipped_count = 0

    @property
    def version(self) -> Version | None:
        """The version of the planner's copy of the CIB, or None if no CIB is loaded."""
        return None if self._cib is None else self._cib.version

    # ---- the document ----------------------------------------------------------------------------------------------

    def load_cib(self, xml: bytes) -> None:
        """Replace the planner's copy of the CIB with `xml`, a complete CIB written by a node of this cluster.

        Raise Malformed if it cannot be parsed.
        """
        self.discard_cib()
        self._cib = Cib.parse_trusted(xml)

    def discard_cib(self) -> None:
        """Discard the planner's copy of the CIB and its caches, because the copy is out of sync with the cluster."""
        self._cib, self._last, self._parse_cache, self._unchanged = None, None, ParseCache(), UnchangedResourceTracker()

    def apply_committed_change(self, before: Version, after: Version, change: bytes) -> bool:
        """Apply a CIB change to the planner's copy of the CIB, and return True if the copy is still in sync with the cluster.

        `before` and `after` are the CIB versions before and after the change. An empty `change` only updates the version. If
        the change cannot be applied, the copy is discarded.
        """
        if self._cib is None or self._cib.version != before:
            self.discard_cib()
            return False

        try:
            if change:
                self._apply_cib_change(self._cib, change)
            else:
                write_version(self._cib.root, CibTransaction(self._cib.root), after)
                self._cib.invalidate_caches(configuration=False)
                if before.epoch != after.epoch:
                    self._discard_plan_with_failback_delay()
        except (Refused, Malformed):
            self.discard_cib()
            return False

        if self._cib.version != after:
            self.discard_cib()
        return self._cib is not None

    def _apply_cib_change(self, cib: Cib, change: bytes) -> None:
        written: list[tuple[etree._Element, str]] = []
        apply(cib, decode_change(change), written, is_accepted=True)
        for element, attribute in written:
            if element is cib.root and attribute in _IGNORED_ROOT_ATTRIBUTES:
                continue
            if element is cib.root and attribute == _EPOCH_ATTRIBUTE:
                self._discard_plan_with_failback_delay()
                continue
            self._last = None
            self._parse_cache.on_element_changed(element)
            self._unchanged.on_element_changed(element)

    def _discard_plan_with_failback_delay(self) -> None:
        """Discard the cached plan if it was computed while a node was in its failback delay.

        During that delay, resources do not move back to a node that has just rejoined. Call this after a configuration change,
        which ends the delay and so makes the plan outdated. `UnchangedResourceTracker` notices the end of the delay by itself,
        because it compares the nodes' states.
        """
        if self._last is not None and self._last.has_hold_down:
            self._last = None

    def xml(self) -> bytes:
        """Return the planner's copy of the CIB as XML, or empty bytes if no CIB is loaded."""
        return b"" if self._cib is None else self._cib.to_compact_xml()

    # ---- plans -----------------------------------------------------------------------------------------------------

    def plan(self, now_s: int, utc_offset_s: int = 0, *, connects: bool = True, tells: bool = False) -> CachedPlan | None:
        """Return the plan for the planner's copy of the CIB, or None if no CIB is loaded.

        With `tells`, the plan also includes scores, reasons and the cluster status.
        """
        if self._cib is None:
            return None
        self._set_remote_support(connects=connects)
        if self._last is not None and self._last.is_valid_at(now_s, utc_offset_s) and self._last.tells >= tells:
            self.reused += 1
            return self._last if tells else self._last.without_explanations()
        if tells:
            return self._compute_plan(now_s, utc_offset_s, connects=connects, tells=True)
        packed = self._prepared.get(self.key()) if self._prepared else None
        found = None if packed is None else _UNPACK(packed)
        if found is not None and found.is_valid_at(now_s, utc_offset_s):
            self.ready += 1
            self._last = found
            return found
        return self._compute_plan(now_s, utc_offset_s, connects=connects)

    def plan_stop_of_duplicate_resources(
        self,
        now_s: int,
        utc_offset_s: int,
        partition_sizes: Mapping[str, int],
        clock_offsets_s: Mapping[str, int],
        cut_off_nodes: tuple[str, ...],
        *,
        connects: bool = True,
    ) -> Plan | None:
        """Return a plan that stops the extra copies of resources that run on several nodes after a split brain has healed.

        Return None if there are no such copies.
        """
        if self._cib is None:
            return None
        return plan_to_stop_duplicates(
            self._cib.root, now_s, utc_offset_s, partition_sizes, clock_offsets_s, cut_off_nodes, connects=connects
        )

    def observed_status(self, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> ObservedClusterState | None:
        """Return the cluster status according to the planner's copy of the CIB, or None if no CIB is loaded."""
        if self._cib is None:
            return None
        return cluster_status_from_cib(self._cib.root, now_s, utc_offset_s, connects=connects, known=self._parse_cache)

    def precompute_plan_after_change(
        self, change: bytes, now_s: int, utc_offset_s: int = 0, *, connects: bool = True
    ) -> PrecomputedPlan | None:
        """Apply a predicted CIB change, and compute the resulting plan in advance.

        Return None if the change cannot be applied. The planner's CIB stays modified, so call this on a copy of the planner or
        in a forked process.
        """
        return self.precompute_plan(now_s, utc_offset_s, connects=connects) if self.apply_predicted_change(change) else None

    def apply_predicted_change(self, change: bytes) -> bool:
        """Apply an expected future change to the planner's copy of the CIB, without checking CIB versions.

        Return False if the change cannot be applied.
        """
        if self._cib is None:
            return False
        try:
            self._apply_cib_change(self._cib, change)
        except (Refused, Malformed):
            return False
        return True

    def precompute_plan(self, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> PrecomputedPlan:
        """Compute the plan for the planner's copy of the CIB, and return it serialized so that it can be cached."""
        self._set_remote_support(connects=connects)
        key = self.key()
        made = self._compute_plan(now_s, utc_offset_s, connects=connects)
        starts = immediate_address_starts(graph_with_address_steps(made.plan))
        return PrecomputedPlan(key, _PACK(made), now_s, made.until_s, utc_offset_s, starts)

    def _set_remote_support(self, *, connects: bool) -> None:
        """Record whether Pacemaker Remote nodes are supported (`connects`), and discard the last plan if it assumed otherwise."""
        if connects != self._connects:
            self._connects, self._last = connects, None
            self._unchanged.mark_for_replanning(None)

    def _compute_plan(self, now_s: int, utc_offset_s: int, *, connects: bool, tells: bool = False) -> CachedPlan:
        assert self._cib is not None
        root, known, unchanged = self._cib.root, self._parse_cache, self._unchanged
        if tells:
            unchanged.mark_for_replanning(None)
        for attempt in range(1, SCHEDULER_RUNS_PER_PLAN_MAX + 1):
            if attempt == SCHEDULER_RUNS_PER_PLAN_MAX:
                unchanged.mark_for_replanning(None)
            try:
                cluster = unpack(
                    root, now_s, connects=connects, utc_offset_s=utc_offset_s, known=known, tells=tells, unchanged=unchanged
                )
                plan = compute_plan(cluster)
            except WronglySkippedError as found:
                unchanged.mark_for_replanning(found.names)
                continue
            if unchanged.record_scheduler_run(cluster, plan):
                break

        self.skipped_count = len(cluster.skipped.resources)
        has_hold_down = any(node.calm_from_s for node in cluster.nodes)
        self._last = CachedPlan(plan, now_s, cluster.valid_until_s, utc_offset_s, tells, has_hold_down)
        return self._last

    def key(self) -> bytes:
        """Return the hash under which a plan for the current CIB is cached.

        The hash covers everything in the CIB that can affect a plan, and whether Pacemaker Remote is supported. The order of a
        node_state element's children is ignored, because that order changes when the node rejoins.
        """
        assert self._cib is not None
        root = self._cib.root
        heads, parts = (
            [_serialize_element_for_cache_key(root), str(self._connects).encode()],
            [child for child in root if child.tag != "status"],
        )
        for state in root.iterfind("status/*"):
            heads.append(_serialize_element_for_cache_key(state))
            parts += sorted(state, key=lambda part: str(part.tag))
        return hashlib.sha256(b"".join(heads) + b"".join(self._parse_cache.digests(parts))).digest()

    def cache_plan(self, prepared: PrecomputedPlan) -> None:
        """Add a precomputed plan to the cache, evicting the oldest plans if the cache is full."""
        self._prepared.pop(prepared.key, None)
        self._prepared[prepared.key] = prepared.packed
        while len(self._prepared) > PREPARED_MAX or sum(map(len, self._prepared.values())) > PREPARED_BYTES_MAX:
            del self._prepared[next(iter(self._prepared))]

    def check(self) -> None:
        """Assert the invariants. This parses the whole document again, so it is only for tests."""
        assert len(self._prepared) <= PREPARED_MAX
        assert self._cib is not None or self._last is None
        self._parse_cache.check()
        self._unchanged.check()
        if self._cib is not None:
            self._cib.check()


def _serialize_element_for_cache_key(element: etree._Element) -> bytes:
    """Serialize an element's tag, attributes and child count, omitting the attributes that do not affect plans."""
    attributes = [item for item in element.items() if item[0] not in _IGNORED_ROOT_ATTRIBUTES]
    return repr((element.tag, attributes, len(element))).encode()
