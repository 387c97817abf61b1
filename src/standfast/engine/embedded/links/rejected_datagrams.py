"""Counts and logs the incoming datagrams that the links reject, and limits the rate of incoming datagrams.

Rejections are logged once a minute for each reason and source.
"""

from __future__ import annotations

from enum import StrEnum

from standfast.base.ids import US_PER_S
from standfast.base.report import Report, Severity

TRACKED_SOURCES_MAX = 128
REJECTION_LOG_INTERVAL_US = 60 * US_PER_S
REJECTION_EXPIRY_US = 2 * REJECTION_LOG_INTERVAL_US
"""How long a logged rejection of a host's datagrams still counts as a current misconfiguration.

This is longer than the log interval, so the problem stays current for as long as the host keeps sending.
"""


class RejectReason(StrEnum):
    """The reason why an incoming datagram was rejected.

    - STALE: the sender's encrypted session has just ended or not yet begun, which is normal.
    - OUTLIVED: the session ended long ago.
    - FLOOD: the rate limit was exceeded.
    - TWIN: two hosts use the same node id. network_faults.py logs this, because it knows the node's name.
    """

    MALFORMED = "malformed"
    FOREIGN_CLUSTER = "foreign-cluster"
    UNKNOWN_SOURCE = "unknown-source"
    OTHER_KEY = "other-key"
    FORGED = "forged"
    REPLAYED = "replayed"
    STALE = "stale"
    OUTLIVED = "outlived"
    TWIN = "twin"
    FLOOD = "flood"
    OLD_RELEASE = "old-release"
    OWN_RELEASE = "own-release"


_TEXTS: dict[RejectReason, tuple[Severity, str, str, str]] = {
    RejectReason.MALFORMED: (
        Severity.NOTICE,
        "datagrams from {source} use an unknown protocol",
        "{detail}",
        "something else sends to our port, or the peer runs another release: check the port in corosync.conf (mcastport)",
    ),
    RejectReason.FOREIGN_CLUSTER: (
        Severity.WARNING,
        "datagrams from {source} belong to another cluster",
        "its cluster_name differs from ours, which is {detail}",
        "give each cluster its own port (mcastport), or make cluster_name in corosync.conf the same on all nodes",
    ),
    RejectReason.UNKNOWN_SOURCE: (
        Severity.WARNING,
        "datagrams from {source} are not from a node of this cluster",
        "{detail}",
        "check the addresses, node ids and ports in the nodelist: corosync.conf has to be the same on all nodes",
    ),
    RejectReason.OTHER_KEY: (
        Severity.ERROR,
        "datagrams from {source} cannot be decrypted",
        "its authkey differs from ours",
        "copy /etc/corosync/authkey from one node to all, and restart the nodes whose key changed",
    ),
    RejectReason.FORGED: (
        Severity.WARNING,
        "datagrams from {source} cannot be decrypted",
        "they carry our key id, but were corrupted in transit or forged",
        "look for a faulty network device, or for a host outside this cluster",
    ),
    RejectReason.REPLAYED: (
        Severity.NOTICE,
        "datagrams from {source} were duplicated or very late",
        "the network duplicates or delays packets, or someone is replaying them; they are dropped",
        "",
    ),
    RejectReason.OUTLIVED: (
        Severity.NOTICE,
        "datagrams from {source} belong to an expired session",
        "they were encrypted before one of the nodes restarted, or with an old key; they are dropped",
        "if that node does not hear this one, find what drops our datagrams; otherwise someone is replaying old ones",
    ),
    RejectReason.FLOOD: (
        Severity.WARNING,
        "datagrams from {source} come too fast",
        "more than {detail}; the rest is dropped unread",
        "check that node and the network: a cluster member never sends this much",
    ),
    RejectReason.OLD_RELEASE: (
        Severity.ERROR,
        "the node at {source} is refused: its release is too old for this cluster",
        "{detail}; a cluster never returns to an older protocol level",
        "stop the cluster there, install the release of the other nodes, and start it again",
    ),
    RejectReason.OWN_RELEASE: (
        Severity.ERROR,
        "the node at {source} refuses this one: this release is too old for its cluster",
        "{detail}; a cluster never returns to an older protocol level",
        "install the other nodes' release here, and restart this node",
    ),
}


MISCONFIGURATION_REASONS = (RejectReason.OTHER_KEY, RejectReason.FOREIGN_CLUSTER, RejectReason.UNKNOWN_SOURCE)
"""Rejection reasons that indicate a misconfiguration, which keeps the sender from joining even on a healthy network."""


class RejectedDatagramTracker:
    """Counts all rejected datagrams, and reports each reason and source at most once a minute.

    Invariant: at most TRACKED_SOURCES_MAX sources are tracked, so that forged addresses cannot exhaust memory. Further
    sources are only counted.
    """

    def __init__(self) -> None:
        self.counters = dict.fromkeys(RejectReason, 0)
        self._reported_us: dict[tuple[RejectReason, str], int] = {}
        self._unreported: dict[tuple[RejectReason, str], int] = {}
        self._last: dict[tuple[RejectReason, str], tuple[int, str]] = {}
        """The arrival time and detail text of the latest rejected datagram for each reason and source."""

    def record(self, now_us: int, reason: RejectReason, source: str, detail: str = "") -> tuple[Report, ...]:
        """Count a rejected datagram. Return a report unless the same reason and source were reported in the last minute."""
        self.counters[reason] += 1
        if reason not in _TEXTS:
            return ()
        key = (reason, source)
        said_us = self._reported_us.get(key)
        if said_us is not None and now_us - said_us < REJECTION_LOG_INTERVAL_US:
            self._unreported[key] = self._unreported.get(key, 0) + 1
            self._last[key] = (now_us, detail)
            return ()
        if said_us is None and not self._can_track_another_source(now_us):
            return ()
        self._reported_us[key] = now_us
        self._last[key] = (now_us, detail)
        return (self._build_rejection_report(reason, source, detail, self._unreported.pop(key, 0)),)

    def recent_misconfiguration(self, now_us: int, source: str, accepted_us: int) -> Report | None:
        """Return a report if datagrams from `source` were recently rejected for a misconfiguration, such as a wrong authkey.

        Return None otherwise. `accepted_us` is when a datagram from `source` was last accepted. Earlier rejections are
        ignored, because their cause has been fixed.
        """
        for kind in MISCONFIGURATION_REASONS:
            came_us, detail = self._last.get((kind, source), (accepted_us, ""))
            if came_us > accepted_us and now_us - self._reported_us[kind, source] < REJECTION_EXPIRY_US:
                return self._build_rejection_report(kind, source, detail, 0)
        return None

    def _can_track_another_source(self, now_us: int) -> bool:
        if len(self._reported_us) < TRACKED_SOURCES_MAX:
            return True
        for key in [key for key, said_us in self._reported_us.items() if now_us - said_us >= REJECTION_LOG_INTERVAL_US]:
            del self._reported_us[key]
            self._unreported.pop(key, None)
            del self._last[key]
        return len(self._reported_us) < TRACKED_SOURCES_MAX

    @staticmethod
    def _build_rejection_report(reason: RejectReason, source: str, detail: str, suppressed_count: int) -> Report:
        severity, what, why, remedy = _TEXTS[reason]
        why = why.format(source=source, detail=detail)
        if suppressed_count:
            why += f"; {suppressed_count} more since the last report"
        return Report(f"links.{reason}", severity, what.format(source=source), why, remedy)

    def check(self) -> None:
        assert len(self._reported_us) <= TRACKED_SOURCES_MAX
        assert len(self._unreported) <= TRACKED_SOURCES_MAX
        assert self._last.keys() == self._reported_us.keys()


class RateLimit:
    """A limit of `per_s` datagrams a second, which allows a burst of up to `per_s` datagrams at once.

    Each accepted datagram advances `due_us` by 1/`per_s` seconds (the generic cell rate algorithm). Invariant: `due_us` is at
    most one second in the future.
    """

    __slots__ = ("_step_us", "due_us")

    def __init__(self, per_s: int) -> None:
        self._step_us = US_PER_S // per_s
        self.due_us = 0

    def try_acquire(self, now_us: int) -> bool:
        """Return True and count the datagram if it is within the rate limit."""
        due_us = max(now_us, self.due_us) + self._step_us
        if due_us > now_us + US_PER_S:
            return False
        self.due_us = due_us
        return True
