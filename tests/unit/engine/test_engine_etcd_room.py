"""Tests of compaction, defragmentation and warnings when etcd's database fills up."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.engine.etcd.etcd_troubles import (
    DATA_BYTES_FOR_AUTO_DEFRAGMENT_MAX,
    REVISIONS_KEPT_BY_COMPACTION,
    EtcdCompactionPlan,
    EtcdDiskUsage,
    EtcdSpaceMonitor,
    outdated_version_warning,
)

QUIET = EtcdDiskUsage(revision=5000, size_bytes=10_000_000, used_bytes=1_000_000, quota_bytes=100_000_000, is_full=False)
NEARLY = replace(QUIET, size_bytes=80_000_000)
FULL = replace(QUIET, size_bytes=100_000_000, is_full=True)


def test_etcd_history_is_compacted_in_steps_and_keeps_recent_revisions() -> None:
    room = EtcdSpaceMonitor()
    assert room.plan_maintenance(replace(QUIET, revision=REVISIONS_KEPT_BY_COMPACTION)) == EtcdCompactionPlan()
    assert room.plan_maintenance(QUIET) == EtcdCompactionPlan(compact_at=4000)
    assert room.plan_maintenance(replace(QUIET, revision=6000)) == EtcdCompactionPlan()
    assert room.plan_maintenance(replace(QUIET, revision=6001)) == EtcdCompactionPlan(compact_at=5001)


def test_nearly_full_etcd_is_fully_compacted_and_defragmented() -> None:
    for status in (NEARLY, FULL):
        room = EtcdSpaceMonitor()
        assert room.plan_maintenance(status) == EtcdCompactionPlan(compact_at=5000, defragments=True)
        assert room.plan_maintenance(status) == EtcdCompactionPlan(compact_at=0, defragments=True), "a revision is compacted once"


def test_large_etcd_database_is_not_defragmented_while_the_cluster_runs() -> None:
    assert NEARLY.is_quick_to_defragment
    assert not replace(NEARLY, used_bytes=DATA_BYTES_FOR_AUTO_DEFRAGMENT_MAX).is_quick_to_defragment


def test_nearly_full_etcd_is_logged_once_and_shown_as_a_fault_until_resolved() -> None:
    room = EtcdSpaceMonitor()
    assert room.check_space(QUIET) is None
    told = room.check_space(NEARLY)
    assert told is not None
    assert told.code == "etcd.nearly-full"
    assert "80 % full" in told.what
    assert "etcdctl defrag" in told.remedy
    assert room.check_space(NEARLY) is None
    assert [fault.code for fault in room.faults] == ["etcd.nearly-full"]
    assert room.check_space(FULL) is None, "whoever is refused tells it"
    assert [fault.code for fault in room.faults] == ["etcd.full"]
    assert room.on_space_freed(FULL).what == "etcd was full, and accepts writes again"
    assert not room.faults


@pytest.mark.parametrize(
    ("version", "fixed"),
    [("3.4.23", "3.4.31"), ("3.4.31", ""), ("3.5.12", "3.5.13"), ("3.5.13", ""), ("3.6.0-rc.1", ""), ("", "")],
)
def test_etcd_versions_that_revoke_renewed_leases_get_an_upgrade_warning(version: str, fixed: str) -> None:
    report = outdated_version_warning(version)
    assert (report.remedy if report else "") == (fixed and f"upgrade etcd to {fixed} or later")
