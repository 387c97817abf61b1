"""A tenure is a period in which one node served a resource. Its end is a range, because it is often noticed late."""

from __future__ import annotations

from dataclasses import field
from enum import StrEnum
from typing import NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.history_entries import (
    LOST,
    NO_MANAGER_BASIS,
    OUTAGE_MEASUREMENT_TEXT_BY_CAUSE,
    UNROUTED,
    UNSEEN_LOSS_BASIS,
    Entry,
)

RANGE_US_MIN = US_PER_S
"""Witnesses agree if their times differ by less than this."""
RANGE_US_MAX = 3600 * US_PER_S
"""A holder that may have outlived a silence by more than this was probably serving. That silence does not date its end."""
LAPSE_AFTER_START_US_MAX = 2 * US_PER_S
"""A holder that has not served since its start records that within this time."""

STARTS = ("taken", "promoted", "served")
"""The kinds of entries that begin a tenure."""


class Basis(StrEnum):
    """How an outage was measured, in the words of the fact `basis`. `node` is the old holder, and `successor` the new one."""

    LAPSE = "from the last sign of health on {node} until {successor} served"
    RELEASE = "from its end on {node} to the service on {successor}, by the clocks of both"
    HEARTBEAT = OUTAGE_MEASUREMENT_TEXT_BY_CAUSE[LOST]
    UNSEEN_LOSS = UNSEEN_LOSS_BASIS
    VIEW = "from the view without {node} to the service here"
    NO_MANAGER = NO_MANAGER_BASIS
    UNWATCHED = "from when the manager of {node} was last known to watch it; it may have served for longer"
    SILENT_LINK = "from the last sign of health on {node} until a host answered {successor}, which may have served earlier"
    SPLIT = "from the last sign of health on {node}, which was out of contact and may have served for longer"
    UNKNOWN_ROUTE = "for as long as {node} could not ask the provider; its route may have been there all the time"
    KEPT = "{node} kept serving it"
    SHARED = "both nodes had served it while they could not reach each other"
    STRANDED = "clients of {node} may have waited for the next announcement of {successor}, which served too"
    BOOT = "from the first start of a node that found {node} gone; no node ran when it was lost"


class End(NamedTuple):
    """`node` served surely until `earliest_us`, and possibly until `latest_us`."""

    earliest_us: int
    latest_us: int
    node: str
    cause: str = ""
    reason: str = ""
    basis: Basis = Basis.LAPSE

    def not_before(self, at_us: int) -> End:
        return self._replace(earliest_us=max(at_us, self.earliest_us), latest_us=max(at_us, self.latest_us))


@dataclass(slots=True)
class Tenure:
    """`node` served from `began_us` until `end`. That is later than its entry `start` if the service came after the address.

    `release` is the first entry in which the holder stopped serving. `successors` are the later starts that may have ended
    the tenure: those before the release, and those with a claim about the holder.
    """

    node: str
    start: Entry
    began_us: int
    end: End
    release: Entry | None = None
    successors: list[Entry] = field(default_factory=list)
    route_unknown_us: int = 0
    """When the holder became unable to check its route, or 0. The route last led to it, so it may have gone on serving."""
    relapsed_us: int = 0
    """When the service last failed again during the lapse that ends the tenure. It may have served before that failure."""
    found_us: int = 0
    """When a later manager of the holder last found the address still up. No earlier loss or takeover has ended the tenure."""
    may_have_begun_earlier: bool = False
    """True if the address came up on a silent link. `began_us` is then the first answer, and service may be older."""

    @property
    def is_lapsed(self) -> bool:
        """Return True if the holder ceased to serve while it still had the address."""
        return self.release is not None and self.release.kind == "unserved"

    @property
    def has_never_served(self) -> bool:
        lapse, reported_us = self.release, self.began_us + self.start.figure("late_ms") * US_PER_MS
        return lapse is not None and "from_start" in lapse.facts and lapse.at_us < reported_us + LAPSE_AFTER_START_US_MAX

    def overlaps(self, later: Tenure) -> bool:
        """Return True if this tenure surely lasted beyond the beginning of a `later` one on another node."""
        # A provider routes to the old holder until the new one takes the route, however late the old holder notices that.
        has_lost_route = self.end.cause == UNROUTED and not self.route_unknown_us
        until_us = self.end.latest_us if has_lost_route else self.end.earliest_us
        return later.node != self.node and until_us > later.began_us - (later.start.at_us - later.start.started_us)

    def claim_in(self, start: Entry) -> End | None:
        """Return the claim in `start` if it is about this tenure, and not about an earlier one or another node."""
        claim = claim_of(start)
        return claim if claim and claim.node == self.node and claim.latest_us + RANGE_US_MIN > self.began_us else None


def claim_of(start: Entry) -> End | None:
    """Return when the outage before `start` began according to its own node, or None if that node has measured none."""
    facts = start.facts
    if not start.has_outage:
        return None
    earliest_us = start.at_us - round(facts["unserved_ms"] * US_PER_MS)
    latest_us = earliest_us + round(start.uncertain_ms * US_PER_MS)
    return End(earliest_us, latest_us, facts["from"], str(facts.get("cause")), str(facts.get("reason", "")))
