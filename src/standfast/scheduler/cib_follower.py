"""The scheduler's own copy of the CIB: kept current by the changes that the cluster agrees on, never parsed again as a whole.

One more replica of the CIB: the same changes in the same order give the same document (cib/apply_change.py), and versions
confirm it. What a change did not touch is not read again (history_entries.py); without a relevant change the last plan holds; and
plans for expected changes can be prepared and stored, to be found by the document that they are for.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace

import msgspec
from lxml import etree

from standfast.base.byte_reader import Malformed
from standfast.base.cluster_status import Situation
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused
from standfast.cib.apply_change import apply, write_version
from standfast.cib.change_format import decode_change
from standfast.cib.cib_document import COUNTERS, WRITTEN_ATTRIBUTES, Cib, Edit, Version
from standfast.scheduler.decision import Plan
from standfast.scheduler.plan import decide, situation, unpack
from standfast.scheduler.surplus_copies import plan_for_surplus
from standfast.scheduler.unchanged import UnchangedResources, WronglySkippedError
from standfast.scheduler.unpack.history_entries import ParseCache

PREPARED_MAX, PREPARED_BYTES_MAX = 64, 64 * 1024 * 1024
"""Prepared plans that are kept at most, and their bytes."""

ATTEMPTS = 4
"""Runs for one plan at most: resources that were skipped wrongly are planned again after each; the last one skips
none."""

_EPOCH = "epoch"
"""Ends the calm of nodes that came back (base/node_attributes.py)."""

_UNREAD = frozenset((*COUNTERS, *WRITTEN_ATTRIBUTES)) - {_EPOCH}
"""Attributes of the root that no plan depends on."""


@dataclass(frozen=True, slots=True)
class Made:
    """A plan, and when it holds for the document that it was made for: from second `since_s` until before `until_s` (None: for
    ever), where local time is `utc_offset_s` ahead of UTC. `tells`: it holds more than the decision."""

    plan: Plan
    since_s: int
    until_s: int | None
    utc_offset_s: int
    tells: bool = False

    def holds(self, now_s: int, utc_offset_s: int) -> bool:
        """Whether it is the plan for this time too."""
        return self.since_s <= now_s and (self.until_s is None or now_s < self.until_s) and self.utc_offset_s == utc_offset_s

    def decision(self) -> Made:
        """The same, without the reasons."""
        return replace(self, plan=self.plan.decision(), tells=False) if self.tells else self


@dataclass(frozen=True, slots=True)
class Prepared:
    """A prepared plan, compressed, for the document with this key."""

    key: bytes
    packed: bytes


_PACK, _UNPACK = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Decoder(Made).decode


class Follower:
    """A copy of the CIB and its plans.

    Invariants (`check`): the document has the version that the last change gave; without a document, nothing is kept.

    `reused` and `ready` count the requests that were answered without planning, `left_out` the resources that were
    skipped in the last plan that was made.
    """

    def __init__(self) -> None:
        self._cib: Cib | None = None
        self._known = ParseCache()
        self._keeper = UnchangedResources()
        self._last: Made | None = None
        self._spares_nodes = False  # whether a node was calm in the last plan
        self._connects = True  # whether the last plan was about remote nodes, too
        self._prepared: dict[bytes, bytes] = {}
        self.reused = self.ready = self.left_out = 0

    @property
    def version(self) -> Version | None:
        """The version of the document; None without one."""
        return None if self._cib is None else self._cib.version

    # ---- the document ----------------------------------------------------------------------------------------------

    def take(self, xml: bytes) -> None:
        """A whole document, as a node of this cluster wrote it. Raises Malformed."""
        self.lose()
        self._cib = Cib.adopt(xml)

    def lose(self) -> None:
        """Drop the document: its right content is not known any more."""
        self._cib, self._last, self._known, self._keeper = None, None, ParseCache(), UnchangedResources()

    def follow(self, before: Version, after: Version, change: bytes) -> bool:
        """The change that led from one version to the next (empty: only the version changed). One that does not fit drops the
        document. Returns whether there is one now."""
        if self._cib is None or self._cib.version != before:
            self.lose()
            return False

        try:
            if change:
                self._apply(self._cib, change)
            else:
                write_version(self._cib.root, Edit(self._cib.root), after)
                self._cib.touched(configuration=False)
                if before.epoch != after.epoch:
                    self._calm_ended()
        except (Refused, Malformed):
            self.lose()
            return False

        if self._cib.version != after:
            self.lose()
        return self._cib is not None

    def _apply(self, cib: Cib, change: bytes) -> None:
        written: list[tuple[etree._Element, str]] = []
        apply(cib, decode_change(change), written, is_accepted=True)
        for element, attribute in written:
            if element is cib.root and attribute in _UNREAD:
                continue
            if element is cib.root and attribute == _EPOCH:
                self._calm_ended()
                continue
            self._last = None
            self._known.written(element)
            self._keeper.written(element)

    def _calm_ended(self) -> None:
        """The configuration is a new one: services may move to nodes that came back."""
        if self._spares_nodes:
            self._last = None
            self._keeper.plan_again(None)

    def xml(self) -> bytes:
        """The document as it is now; empty without one."""
        return b"" if self._cib is None else self._cib.compact()

    # ---- plans -----------------------------------------------------------------------------------------------------

    def plan(self, now_s: int, utc_offset_s: int = 0, *, connects: bool = True, tells: bool = False) -> Made | None:
        """The decision for the document as it is now, or the whole plan; None without a document."""
        if self._cib is None:
            return None
        self._plan_for(connects=connects)
        if self._last is not None and self._last.holds(now_s, utc_offset_s) and self._last.tells >= tells:
            self.reused += 1
            return self._last if tells else self._last.decision()
        if tells:
            return self._plan(now_s, utc_offset_s, connects=connects, tells=True)
        packed = self._prepared.get(self.key()) if self._prepared else None
        found = None if packed is None else _UNPACK(packed)
        if found is not None and found.holds(now_s, utc_offset_s):
            self.ready += 1
            self._last = found
            return found
        return self._plan(now_s, utc_offset_s, connects=connects)

    def first_part(self, now_s: int, utc_offset_s: int, came_with: Mapping[str, int], *, connects: bool = True) -> Plan | None:
        """What comes before any other plan when hosts have met (surplus_copies.py)."""
        if self._cib is None:
            return None
        return plan_for_surplus(self._cib.root, now_s, utc_offset_s, came_with, connects=connects)

    def situation(self, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> Situation | None:
        """What status commands show of the document as it is now; None without one."""
        if self._cib is None:
            return None
        return situation(self._cib.root, now_s, utc_offset_s, connects=connects, known=self._known)

    def suppose(self, change: bytes, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> Prepared | None:
        """The plan for the document after a change, to be stored; None when the change does not fit. The document stays changed:
        call it on a copy of this object, or in a forked process."""
        return self.prepare(now_s, utc_offset_s, connects=connects) if self.imagine(change) else None

    def imagine(self, change: bytes) -> bool:
        """The first half of `suppose`: applies the change; whether it fitted."""
        if self._cib is None:
            return False
        try:
            self._apply(self._cib, change)
        except (Refused, Malformed):
            return False
        return True

    def prepare(self, now_s: int, utc_offset_s: int = 0, *, connects: bool = True) -> Prepared:
        """The second half: the plan, to be stored."""
        self._plan_for(connects=connects)
        return Prepared(self.key(), _PACK(self._plan(now_s, utc_offset_s, connects=connects)))

    def _plan_for(self, *, connects: bool) -> None:
        """A plan that leaves remote nodes alone says nothing about one that does not."""
        if connects != self._connects:
            self._connects, self._last = connects, None
            self._keeper.plan_again(None)

    def _plan(self, now_s: int, utc_offset_s: int, *, connects: bool, tells: bool = False) -> Made:
        assert self._cib is not None
        root, known, unchanged = self._cib.root, self._known, self._keeper
        if tells:
            unchanged.plan_again(None)
        for attempt in range(1, ATTEMPTS + 1):
            if attempt == ATTEMPTS:
                unchanged.plan_again(None)
            try:
                cluster = unpack(
                    root, now_s, connects=connects, utc_offset_s=utc_offset_s, known=known, tells=tells, unchanged=unchanged
                )
                plan = decide(cluster)
            except WronglySkippedError as found:
                unchanged.plan_again(found.names)
                continue
            if unchanged.learn(cluster, plan):
                break

        self.left_out = len(cluster.skipped.resources)
        self._spares_nodes = any(node.calm_from_s for node in cluster.nodes)
        self._last = Made(plan, now_s, cluster.same_until_s, utc_offset_s, tells)
        return self._last

    def key(self) -> bytes:
        """A key that differs for documents that could be planned differently, and for plans that leave remote nodes alone. The
        order in which a node's state has its history and its attributes does not count: a node that joins again changes it."""
        assert self._cib is not None
        root = self._cib.root
        heads, parts = [_head(root), str(self._connects).encode()], [child for child in root if child.tag != "status"]
        for state in root.iterfind("status/*"):
            heads.append(_head(state))
            parts += sorted(state, key=lambda part: str(part.tag))
        return hashlib.sha256(b"".join(heads) + b"".join(self._known.digests(parts))).digest()

    def put_aside(self, prepared: Prepared) -> None:
        """Keep a plan; the oldest are dropped."""
        self._prepared.pop(prepared.key, None)
        self._prepared[prepared.key] = prepared.packed
        while len(self._prepared) > PREPARED_MAX or sum(map(len, self._prepared.values())) > PREPARED_BYTES_MAX:
            del self._prepared[next(iter(self._prepared))]

    def check(self) -> None:
        """Assert the invariants (for tests: reads everything again)."""
        assert len(self._prepared) <= PREPARED_MAX
        assert self._cib is not None or self._last is None
        self._known.check()
        self._keeper.check()
        if self._cib is not None:
            self._cib.check()


def _head(element: etree._Element) -> bytes:
    """Name and attributes, those of the root that no plan depends on left out."""
    attributes = [item for item in element.items() if item[0] not in _UNREAD]
    return repr((element.tag, attributes, len(element))).encode()
