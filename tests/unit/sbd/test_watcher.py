"""Tests in virtual time when the SBD watcher feeds the watchdog, and when it resets the host."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace

import pytest

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.report import LogReport
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.sbd import watcher
from standfast.sbd.disk_format import Message
from standfast.sbd.watcher import ThisHostFencingDetector, Watcher, WatcherSettings, WatcherState

S = 1_000_000
CONFIRMATION_US = 1_750_000
ONE = WatcherSettings(("/dev/a",))
THREE = WatcherSettings(("/dev/a", "/dev/b", "/dev/c"))
DISKLESS = WatcherSettings()


class Host:
    """A simulated host with a watchdog. Its disks, engine and manager can be made to fail."""

    def __init__(self, rules: WatcherSettings) -> None:
        self.now_us = 1000 * S
        self.rules = rules
        self.watcher = Watcher(rules, self.now_us)
        self.disks = [True for _ in rules.disks]
        self.mail: list[int] = [Message.CLEAR for _ in rules.disks]
        self.is_running = True
        self.is_confirmed = self.is_quorate = self.answers = True
        self.is_fenced = self.is_absent = self.is_split_possible = False
        self.fed_us: int | None = None
        self.timer_us = 0
        self.told: list[str] = []
        self.confirmation_us = CONFIRMATION_US
        self.grace_us = 0
        self.reset: watcher.ResetHost | None = None
        self.end: watcher.DisarmAndExit | None = None
        self.hear(watcher.ClusterServicesMayRun(False))

    def hear(self, event: watcher.Event) -> None:
        for effect in self.watcher.step(self.now_us, event):
            match effect:
                case watcher.ArmWatchdog() | watcher.FeedWatchdog():
                    assert self.reset is None
                    self.fed_us = self.now_us
                case SetTimer(at_us):
                    assert at_us > self.now_us
                    self.timer_us = at_us
                case LogReport(report):
                    self.told.append(report.as_one_line())
                case watcher.ResetHost():
                    self.reset = effect
                case watcher.DisarmAndExit():
                    self.end = effect
        self.watcher.check(self.now_us)

    def run(self, seconds: float, then: Callable[[], None] = lambda: None) -> float:
        """Advance time by up to `seconds`. Return the seconds until the host went down, or 0 if it stayed up."""
        begun_us = self.now_us
        while self.now_us < begun_us + seconds * S and not self.is_down:
            self.now_us += S // 10
            tick = self.now_us // (S // 10)
            if tick % 10 == 0:
                self.hear(watcher.ClusterServicesMayRun(self.is_running))
                for disk, is_there in enumerate(self.disks):
                    self.hear(
                        watcher.DiskReadSucceeded(disk, self.now_us, self.mail[disk], "n2")
                        if is_there
                        else watcher.DiskFailed(disk, "gone")
                    )
                if self.answers:
                    self.hear(watcher.ManagerAnswered(self.now_us, self.is_fenced))
            if tick % 4 == 0 and self.is_confirmed:
                until_us = self.now_us + self.confirmation_us + self.grace_us
                flags = (self.is_quorate, self.is_split_possible, 3, self.is_absent)
                self.hear(ConfirmedMembership(until_us, *flags, grace_us=self.grace_us))
            if self.now_us >= self.timer_us:
                self.hear(TimerFired())
            then()
        return (self.now_us - begun_us) / S if self.is_down else 0

    @property
    def is_down(self) -> bool:
        is_starved = self.fed_us is not None and self.now_us > self.fed_us + self.rules.watchdog_timeout_us
        return self.reset is not None or (is_starved and self.end is None)


@pytest.mark.parametrize("rules", [ONE, THREE, DISKLESS, replace(ONE, cluster_decides_first=True)])
def test_sbd_watcher_never_resets_a_healthy_host(rules: WatcherSettings) -> None:
    host = Host(rules)
    assert host.run(100) == 0
    assert host.watcher.state is WatcherState.WATCHING
    assert host.told == []


def test_shortening_the_membership_lease_at_runtime_does_not_reset_the_host() -> None:
    """The operator has lowered standfast.lease_ms, and restarted the engines one after the other."""
    host = Host(DISKLESS)
    host.confirmation_us = 20 * S
    assert host.run(20) == 0
    host.confirmation_us = CONFIRMATION_US
    host.hear(ConfirmedMembership())
    assert host.run(100) == 0


def test_long_token_timeout_delays_the_watchdog_reset_of_a_host_that_lost_membership() -> None:
    host = Host(DISKLESS)
    host.grace_us = 30 * S
    host.run(20)
    host.is_confirmed = False
    assert 30 < host.run(100) <= 30 + DISKLESS.msgwait_s


def test_quorum_loss_resets_the_host_within_msgwait_even_with_a_long_token_timeout() -> None:
    host = Host(DISKLESS)
    host.grace_us = 30 * S
    host.run(20)
    host.is_quorate = False
    assert 0 < host.run(100) <= DISKLESS.msgwait_s


def test_lowering_the_token_timeout_of_a_running_cluster_does_not_reset_the_host() -> None:
    host = Host(DISKLESS)
    host.grace_us = 30 * S
    host.run(20)
    host.grace_us = 0
    assert host.run(60) == 0


def test_fencing_message_resets_the_host_immediately() -> None:
    host = Host(ONE)
    host.run(20)
    host.mail[0] = Message.OFF
    assert 0 < host.run(20) <= 1
    assert host.reset is not None
    assert host.reset.action == "off"
    assert host.reset.why.as_one_line() == "n2 fences this host: off: on /dev/a"


def test_lost_disk_causes_no_reset_while_the_cluster_is_healthy() -> None:
    host = Host(ONE)
    host.run(20)
    host.disks[0] = False
    assert host.run(100) == 0
    assert host.told[0] == "/dev/a cannot be watched: gone"
    assert host.told[1].startswith("the disks are lost, but this host keeps running: the cluster vouches for it")
    host.disks[0] = True
    host.run(5)
    assert host.told[2:] == ["/dev/a can be read again"]


def test_losing_the_peer_causes_no_reset_while_the_disk_is_readable() -> None:
    host = Host(ONE)
    host.run(20)
    host.is_split_possible = True
    host.answers = False
    assert host.run(100) == 0


def test_losing_both_disk_and_peer_resets_the_host_within_msgwait() -> None:
    host = Host(ONE)
    host.run(20)
    host.is_split_possible = True
    host.disks[0] = False
    assert 5 < host.run(100) <= 10
    assert host.told[1].startswith(
        "nobody vouches for this host: it is reset in 2.0 s: /dev/a cannot be read; its partition has no"
    )


def test_lost_disk_causes_no_reset_while_the_cluster_is_stopped_locally() -> None:
    host = Host(ONE)
    host.run(20)
    host.is_running = host.is_confirmed = host.answers = False
    host.disks[0] = False
    assert host.run(100) == 0


def test_host_is_reset_after_losing_two_of_three_disks_but_not_one() -> None:
    host = Host(replace(THREE, asks_cluster=False))
    host.run(20)
    host.disks[0] = False
    assert host.run(100) == 0
    host.disks[1] = False
    assert 5 < host.run(100) <= 10


def test_host_is_not_reset_after_losing_one_of_two_disks() -> None:
    host = Host(WatcherSettings(("/dev/a", "/dev/b"), asks_cluster=False))
    host.run(20)
    host.disks[1] = False
    assert host.run(100) == 0


def lose(what: str, value: bool) -> Callable[[Host], None]:
    return lambda host: setattr(host, what, value)


@pytest.mark.parametrize(
    ("loss", "said"),
    [
        (lose("is_confirmed", False), "the other nodes do not confirm its membership"),
        (lose("is_quorate", False), "its partition has no quorum of its own"),
        (lose("is_split_possible", True), "its partition has no quorum of its own"),
        (lose("answers", False), "its manager does not answer"),
        (lose("is_absent", True), "its manager does not answer"),
        (lose("is_fenced", True), "the cluster fences this host"),
    ],
)
def test_diskless_host_is_reset_when_its_cluster_membership_is_no_longer_confirmed(
    loss: Callable[[Host], None], said: str
) -> None:
    host = Host(DISKLESS)
    host.run(20)
    loss(host)
    assert 4 < host.run(100) <= 10
    assert host.reset is not None
    assert host.reset.why.why == said


def test_diskless_host_is_not_reset_before_it_first_has_quorum() -> None:
    host = Host(DISKLESS)
    host.is_quorate = False
    assert host.run(300) == 0
    host.is_quorate = True
    assert host.run(5) == 0
    host.is_quorate = False
    assert 4 < host.run(100) <= 10


def test_diskless_host_is_not_reset_after_a_clean_cluster_stop() -> None:
    host = Host(DISKLESS)
    host.run(20)
    host.is_running = host.is_confirmed = host.answers = False
    assert host.run(300) == 0
    host.is_running = True  # the cluster starts again, without the other nodes
    assert host.run(300) == 0


def test_with_sbd_option_z_losing_membership_resets_the_host_despite_a_readable_disk() -> None:
    host = Host(replace(ONE, cluster_decides_first=True))
    host.run(20)
    host.is_confirmed = False
    assert 4 < host.run(100) <= 10


def test_brief_loss_of_membership_causes_no_reset() -> None:
    host = Host(DISKLESS)
    host.run(20)
    host.is_confirmed = False
    assert host.run(7) == 0
    host.is_confirmed = True
    assert host.run(100) == 0
    assert [line.split(":")[0] for line in host.told] == [
        "nobody vouches for this host",
        "this host is vouched for again, and is not reset",
    ]


def test_host_paused_longer_than_the_watchdog_timeout_is_reset() -> None:
    host = Host(ONE)
    host.run(20)
    host.now_us += 6 * S
    host.hear(watcher.DiskReadSucceeded(0, host.now_us))
    assert host.reset is not None


def test_watchdog_is_not_armed_before_a_disk_has_been_read() -> None:
    host = Host(ONE)
    host.disks[0] = False
    assert host.run(119) == 0
    assert host.fed_us is None
    assert host.run(5) == 0
    assert host.end == watcher.DisarmAndExit(1)
    assert host.told[-1].startswith("no disk could be watched for 120 s: this host is not guarded")


def test_watcher_in_clean_start_mode_exits_if_a_fencing_message_is_pending() -> None:
    host = Host(replace(ONE, starts_clean_only=True))
    host.mail[0] = Message.RESET
    host.run(5)
    assert (host.end, host.reset, host.fed_us) == (watcher.DisarmAndExit(1), None, None)
    assert "sbd -d DEVICE message LOCAL clear" in host.told[0]


def test_restarted_watcher_obeys_a_fencing_message_written_while_it_was_down() -> None:
    host = Host(replace(ONE, starts_clean_only=True, is_continued=True))
    host.mail[0] = Message.RESET
    assert 0 < host.run(5) <= 1


@pytest.mark.parametrize("event", [watcher.ShutdownRequested(), watcher.DiskReadSucceeded(0, 0, Message.EXIT, "n2")])
def test_clean_shutdown_disarms_the_watchdog(event: watcher.Event) -> None:
    host = Host(ONE)
    host.run(20)
    host.hear(event)
    assert host.end == watcher.DisarmAndExit(0)
    assert host.watcher.step(host.now_us, TimerFired()) == ()


def test_disk_read_validity_period_is_derived_from_msgwait_unless_that_is_too_short() -> None:
    assert WatcherSettings(watchdog_s=5, msgwait_s=10).disk_read_validity_us == 4 * S
    assert WatcherSettings(watchdog_s=15, msgwait_s=30).disk_read_validity_us == 14 * S
    assert WatcherSettings(watchdog_s=5, msgwait_s=5).disk_read_validity_us == 4 * S
    assert not WatcherSettings(watchdog_s=5, msgwait_s=5).is_msgwait_sufficient


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(100))
def test_fenced_host_is_always_down_within_msgwait(seed: int) -> None:
    """Disks and cluster fail and recover at random, and the host is never reset while they are healthy.

    Once a majority of the disks hold the fencing message, or the cluster fences the host, the host is down within msgwait.
    """
    chance = random.Random(seed)
    disks = chance.choice([0, 1, 2, 3])
    watchdog_s = chance.choice([3, 5, 10, 30])
    host = Host(
        WatcherSettings(
            ("/dev/a", "/dev/b", "/dev/c")[:disks],
            watchdog_s,
            2 * watchdog_s,
            asks_cluster=disks == 0 or chance.random() < 0.7,
            cluster_decides_first=chance.random() < 0.2,
        )
    )
    host.run(10)
    for _ in range(12):
        for disk in range(disks):
            host.disks[disk] = chance.random() < 0.8
        for name in ("is_confirmed", "is_quorate", "answers"):
            setattr(host, name, chance.random() < 0.9)
        was_well = all(host.disks) and host.is_confirmed and host.is_quorate and host.answers
        was_short = host.watcher.may_feed_watchdog_until_us() <= host.now_us
        went_down = host.run(chance.uniform(0.2, 3 * watchdog_s))
        assert not (went_down and was_well and not was_short), host.told
        if host.is_down:
            return
    written = chance.sample(range(disks), disks // 2 + 1) if disks else []
    for disk in written:
        host.mail[disk] = Message.RESET
    host.disks = [chance.random() < 0.4 for _ in host.disks]  # the message may be on disks that this host cannot read
    host.is_fenced, host.answers = True, chance.random() < 0.5
    assert 0 < host.run(3 * watchdog_s) <= 2 * watchdog_s


def test_successful_fencing_of_this_host_counts_only_if_it_was_first_seen_pending() -> None:
    def record(ident: str, phase: str, action: str = "reboot") -> dict[str, str]:
        return {"id": ident, "phase": phase, "action": action}

    fencing = ThisHostFencingDetector()
    assert not fencing.is_this_host_being_fenced([record("1", "success"), record("2", "pending", "on")])
    assert fencing.is_this_host_being_fenced([record("3", "pending")])
    assert fencing.is_this_host_being_fenced([record("3", "success")]), "the others go on without this host"
    assert not fencing.is_this_host_being_fenced([record("3", "failed")])
