"""Diagnoses etcd errors, and decides what to do when etcd runs out of space.

Errors are recognised by the message of etcd (api/v3rpc/rpctypes/error.go), of TLS or of the kernel.

A full etcd rejects writes, which blocks all changes and failover. The action of the lowest live node depends on who uses etcd:

    it has foreign keys     from NEARLY_FULL_FRACTION on, warn the operator and name the commands
    it has only our keys    compact its history; from NEARLY_FULL_FRACTION on, defragment it; if it was full, disarm the alarm

etcd keeps every change until it is compacted. Compaction affects all of etcd's users, so it is done only if there are
no others. The quota applies to the file size, which only defragmentation reduces (etcd's documentation,
"Maintenance"; tested with 3.4).
"""

from __future__ import annotations

import re

from standfast.base.dataclass import dataclass
from standfast.base.report import Report, Severity, notice, warning
from standfast.engine.engine_contract import NetworkFault

DATABASE_FULL_ERROR_TEXT = "database space exceeded"

_KNOWN_ETCD_ERRORS = (
    (
        DATABASE_FULL_ERROR_TEXT,
        "etcd is full and rejects writes: changes and failover do not work",
        (
            "free space there: etcdctl compact REVISION; etcdctl defrag --cluster; etcdctl alarm disarm; "
            "or raise --quota-backend-bytes"
        ),
    ),
    (
        "too many operations in txn request",
        "etcd allows too few comparisons in a request for so many nodes: there is no view",
        "start etcd with --max-txn-ops 512",
    ),
    ("no leader", "etcd has lost its own quorum", "start its other members: etcdctl endpoint status --cluster"),
    ("request timed out", "etcd cannot agree on a write", "check its members and disks: etcdctl endpoint status --cluster"),
    (
        "permission denied",
        "etcd's user may not write this cluster's keys",
        "etcdctl role grant-permission ROLE --prefix=true readwrite PREFIX/",
    ),
    ("authentication failed", "etcd refuses user or password", "etcdctl user passwd USER, and the same in password_file"),
    ("certificate has expired", "a certificate has expired", "renew it under the same name: it is read without a restart"),
    (
        "certificate verify failed",
        "etcd's certificate is not trusted",
        "check ca_file and the addresses in the certificate",
    ),
    ("alert", "etcd refuses this node's certificate", "renew cert_file and key_file: they are read without a restart"),
    (
        "has not answered",
        "etcd is down, unreachable, or has lost its own quorum",
        "is etcd up? There: etcdctl endpoint status --cluster",
    ),
    ("connect call failed", "etcd is unreachable", "on its host: systemctl start etcd"),
)


def diagnose_etcd_error(fault: Exception | str, *, code: str = "etcd.trouble", what: str = "") -> Report:
    """Return a warning that explains the etcd error `fault` and suggests a remedy.

    If `what` is given, it becomes the warning's first line, and the explanation follows as the cause.
    """
    text = str(fault)
    for words, meaning, remedy in _KNOWN_ETCD_ERRORS:
        if words in text.lower():
            return Report(code, Severity.WARNING, what or meaning, f"{meaning}: {text}" if what else text, remedy)
    remedy = "is etcd up, and are endpoints, certificates and user right?"
    return Report(code, Severity.WARNING, what or "a request to etcd failed", text, remedy)


_LEASE_REVOKE_BUG_FIXED_IN = {(3, 4): 31, (3, 5): 13}
"""The first patch release of each etcd series that fixes a bug in which a former leader revokes valid leases.

Source: etcd's changelogs, issue 15247.
"""


def outdated_version_warning(version: str) -> Report | None:
    """Return a warning if this etcd version may revoke renewed leases, otherwise None."""
    found = re.match(r"(\d+)\.(\d+)\.(\d+)", version)
    fixed = _LEASE_REVOKE_BUG_FIXED_IN.get((int(found[1]), int(found[2])), 0) if found else 0
    if found is None or int(found[3]) >= fixed:
        return None
    what = f"etcd {version} may revoke the nodes' leases after its leader stalls"
    why = "the nodes acquire new ones; to give them time, failover takes 1 s longer once etcd has changed its leader"
    return warning("etcd.outdated", what, why, f"upgrade etcd to {found[1]}.{found[2]}.{fixed} or later")


NEARLY_FULL_FRACTION = 0.8
REVISIONS_KEPT_BY_COMPACTION = 1000
"""Compaction keeps this many revisions, so that a briefly disconnected node can resume its watch."""

DATA_BYTES_FOR_AUTO_DEFRAGMENT_MAX = 64 << 20
"""The amount of data above which etcd is not defragmented automatically, because it answers no requests meanwhile."""

_MB = 1_000_000


@dataclass(frozen=True, slots=True)
class EtcdDiskUsage:
    """The disk usage of one etcd member. `is_full` means that it rejects writes until its alarm is disarmed."""

    revision: int
    size_bytes: int
    used_bytes: int
    quota_bytes: int
    is_full: bool

    @property
    def is_low_on_space(self) -> bool:
        """Return True if etcd is full or nearly full."""
        return self.is_full or self.size_bytes >= NEARLY_FULL_FRACTION * self.quota_bytes

    @property
    def is_quick_to_defragment(self) -> bool:
        """Return True if the member is small enough to be defragmented while the cluster runs."""
        return self.used_bytes < DATA_BYTES_FOR_AUTO_DEFRAGMENT_MAX


@dataclass(frozen=True, slots=True)
class EtcdCompactionPlan:
    """The steps that free space in etcd.

    First its history is compacted up to the revision `compact_at`, unless that is 0. Then etcd is defragmented if requested.
    """

    compact_at: int = 0
    defragments: bool = False


class EtcdSpaceMonitor:
    """Plans the compaction of etcd's history, and warns when etcd runs short of space.

    The attribute `faults` holds the current warning, which `crm status` shows.

    Invariants: no revision is compacted twice. The last REVISIONS_KEPT_BY_COMPACTION revisions are kept unless space is short.
    """

    def __init__(self) -> None:
        self._compacted = 0
        self.faults: tuple[NetworkFault, ...] = ()

    def plan_maintenance(self, status: EtcdDiskUsage) -> EtcdCompactionPlan:
        """Return the compaction and defragmentation of etcd that are due.

        etcd's history is compacted in steps of REVISIONS_KEPT_BY_COMPACTION. Call this only on the live node with the lowest
        id. Compaction affects all users of etcd, so call it only if this cluster is the only user.
        """
        kept = 0 if status.is_low_on_space else REVISIONS_KEPT_BY_COMPACTION
        if status.revision - kept <= self._compacted + kept:
            return EtcdCompactionPlan(0, status.is_low_on_space)
        self._compacted = status.revision - kept
        return EtcdCompactionPlan(self._compacted, status.is_low_on_space)

    def on_space_freed(self, before: EtcdDiskUsage) -> Report:
        """Clear the warning that etcd is short of space, and return a notice that compaction and defragmentation have helped."""
        self.faults = ()
        what = "etcd was full, and accepts writes again" if before.is_full else "etcd was nearly full, and has room again"
        why = "it holds only Standfast's keys, so it was compacted and defragmented"
        return notice("etcd.room-made", what, why)

    def check_space(self, status: EtcdDiskUsage) -> Report | None:
        """Record whether etcd is short of space, and return a warning the first time that it is nearly full.

        Call this if compaction and defragmentation have freed no space. Return no warning if etcd is completely full: each
        node already logs one when etcd rejects its write.
        """
        before, self.faults = self.faults, ()
        if not status.is_low_on_space:
            return None
        size, used, quota = status.size_bytes, status.used_bytes, status.quota_bytes
        remedy = diagnose_etcd_error(DATABASE_FULL_ERROR_TEXT).remedy
        why = f"its file has {size // _MB} of {quota // _MB} MB (--quota-backend-bytes), and {used // _MB} MB are in use"
        if status.is_full:
            report = warning("etcd.full", diagnose_etcd_error(DATABASE_FULL_ERROR_TEXT).what, why, remedy)
        else:
            what = f"etcd is {100 * size // quota} % full: at 100 % changes and failover stop working"
            report = warning("etcd.nearly-full", what, why, remedy)
        self.faults = (NetworkFault.from_corosync_or_etcd_report(report),)
        return None if before or status.is_full else report
