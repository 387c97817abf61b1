"""Which configurations make a cluster patient, and what the user is told."""

from __future__ import annotations

import pytest

from standfast.diagnosis.tolerated_silence import describe_changed_patience, describe_tolerated_silence
from standfast.scheduler.stakes import Stake, StakeKind, find_stake
from standfast.tools.rehearse import _parse_crm_text

BASE = "node 1: one; node 2: two; primitive vip IPaddr2 params ip=192.0.2.1"
CLONE = "primitive web Dummy; clone webs web"
NOTIFY = "primitive n ocf:standfast:notify params notify_master=/up"
DEVICE = "primitive power stonith:fence_ipmilan"
RESTART, PROMOTION, FENCING = StakeKind.RESTART, StakeKind.PROMOTION, StakeKind.FENCING


def configuration_with(more: str):
    return _parse_crm_text(f"{BASE}; {more}".replace("; ", "\n").encode(), "test.crm")


@pytest.mark.parametrize(
    ("more", "stake"),
    [
        ("", None),
        ("primitive check ocf:standfast:check params command=true; group both check vip", None),
        (f"{CLONE}; colocation c inf: vip webs; order o Mandatory: webs vip", None),
        (f"{CLONE}; order o Optional: vip webs", None),
        (f"{CLONE} meta clone-max=2", None),
        (f"{DEVICE}; property stonith-enabled=false", None),
        (DEVICE, Stake(FENCING)),
        (f"{NOTIFY} resource=vip", Stake(StakeKind.SCRIPTS, "n", 3000)),
        (f"{NOTIFY} resource=vip; primitive db Dummy", Stake(RESTART, "db")),
        (f"{NOTIFY} resource=db; primitive db systemd:redis", Stake(RESTART, "db")),
        ("primitive n ocf:standfast:notify params resource=vip nopreempt=true; clone ns n meta clone-max=1", None),
        ("property stonith-watchdog-timeout=10", Stake(FENCING)),
        ("primitive db Dummy meta target-role=Stopped; group both vip db", Stake(RESTART, "db")),
        ("primitive shell IPaddr2 params ip=192.0.2.2 meta native=false", Stake(RESTART, "shell")),
        (f"{CLONE} meta promotable=true", Stake(PROMOTION, "web")),
        (f"{CLONE} meta clone-max=1", Stake(RESTART, "web")),
        (f"{CLONE} meta globally-unique=true", Stake(RESTART, "web")),
        (f"{CLONE}; order o Mandatory: vip webs", Stake(RESTART, "webs")),
        (f"{CLONE}; colocation c inf: webs vip", Stake(RESTART, "webs")),
        (f"{CLONE}; tag front vip; order o Mandatory: front webs", Stake(RESTART, "webs")),
        (f"{CLONE}; rsc_template ips IPaddr2; primitive b @ips params ip=192.0.2.2; order o ips webs", Stake(RESTART, "webs")),
    ],
)
def test_cluster_is_fast_only_if_a_needless_failover_is_cheap(more: str, stake: Stake | None) -> None:
    assert find_stake(configuration_with(more)) == stake


@pytest.mark.parametrize(
    ("timeout_ms", "is_configured", "more", "text"),
    [
        (375, False, "", "375 ms, because only failover IPs would move"),
        (5375, False, "primitive db Dummy", "5.4 s, because a needless failover would restart db"),
        (3000, True, DEVICE, "3.0 s, because corosync.conf says so"),
    ],
)
def test_user_learns_the_timeout_and_its_reason(timeout_ms: int, is_configured: bool, more: str, text: str) -> None:
    status = {"timeout_ms": timeout_ms, "is_timeout_configured": is_configured}
    assert text in describe_tolerated_silence(status, configuration_with(more))


def test_commit_speaks_only_if_it_changes_the_timeout() -> None:
    fast, patient, fenced = map(configuration_with, ("", "primitive db Dummy", DEVICE))
    assert "now rides out 5 s of silence, because a needless failover would restart db" in describe_changed_patience(
        fast, patient
    )
    assert "within a second again" in describe_changed_patience(patient, fast)
    assert describe_changed_patience(patient, fenced) == describe_changed_patience(fast, fast) == ""
    scripts = configuration_with(f"{NOTIFY} resource=vip")
    assert "now rides out 3 s" in describe_changed_patience(fast, scripts)
    assert "now rides out 5 s" in describe_changed_patience(scripts, patient)
