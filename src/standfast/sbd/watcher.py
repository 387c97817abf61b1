"""The SBD watcher, which feeds the hardware watchdog only while it has evidence that this host has not been fenced.

Without such evidence, the host is reset. A source of evidence is said to vouch for the host. There are two sources: the SBD
disks and the cluster.

A disk vouches for the time `WatcherSettings.disk_read_validity_us` after it was last read. With three disks, two must vouch. A
fencing node writes to a majority of the disks, so at least one of the disks read here has the message.

The cluster vouches for the same time after the engine last confirmed this node's membership and the manager last answered. A
long `token` timeout adds a grace period, within which no node is fenced (engine/embedded/engine_settings.py). This node's
partition must be the only one that can have quorum. The cluster stops vouching as soon as it fences this host. After a clean
stop of the cluster on this host, nothing is left to fence, so the cluster vouches indefinitely.

With disks, either source is enough, so losing the disks is harmless while the cluster is healthy. Without disks, the cluster
alone decides, but only once it has vouched for the first time. A booting host therefore has no deadline.

On a remote node, the cluster vouches through the member that holds the connection (base/remote_watchdog.py). Only that member can
end the watch there, because the host cannot tell whether the cluster is counting on its reset.

Guarantee: let T be the time at which another node writes `reset` to the disks, or the cluster declares this host down or
starts to fence it. Nothing vouches after T + `disk_read_validity_us`, so the watchdog is not fed after that and resets the
host before T + msgwait. That is when the other nodes proceed. Without disks, msgwait is twice the watchdog timeout, and
`stonith-watchdog-timeout` must be that long.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.remote_watchdog import Verdict, WatcherQuestion
from standfast.base.report import LogReport, Report, Severity, error, notice, warning
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.sbd.disk_format import FENCING_MESSAGES, Message

FOREVER_US = 1 << 62
WATCHDOG_ROUNDING_MARGIN_US = US_PER_S
"""A safety margin, because watchdog devices count in whole seconds."""


@dataclass(frozen=True, slots=True)
class WatcherSettings:
    """The SBD watcher's settings, from the SBD configuration and the disk headers.

    `is_continued` is True if this watcher replaces one that crashed since the host booted. A fencing message on a disk is then
    current, rather than left over from before the boot. `resets_in_s` is the reset time that a remote host reports.
    """

    disks: tuple[str, ...] = ()
    watchdog_s: int = 5
    msgwait_s: int = 10
    loop_s: int = 1
    read_timeout_s: int = 3
    start_s: int = 120
    asks_cluster: bool = True
    cluster_decides_first: bool = False
    starts_clean_only: bool = False
    is_continued: bool = False
    action: str = "reboot"
    flushes: bool = True
    resets_in_s: int = 0

    @property
    def watchdog_timeout_us(self) -> int:
        """Return the watchdog timeout in microseconds."""
        return self.watchdog_s * US_PER_S

    @property
    def disk_read_validity_us(self) -> int:
        """Return how long after a successful disk read the watchdog may still be fed.

        A node that fences this host assumes that it is reset within the SBD timeout msgwait. The result is therefore msgwait
        minus the watchdog timeout and a margin. If msgwait is too short for that, use `sbd`'s own rule: the read timeout plus
        one loop interval.
        """
        left_us = (self.msgwait_s - self.watchdog_s) * US_PER_S - WATCHDOG_ROUNDING_MARGIN_US
        if self.is_msgwait_sufficient:
            return left_us
        return (self.read_timeout_s + self.loop_s) * US_PER_S

    @property
    def is_msgwait_sufficient(self) -> bool:
        """Return True if SBD's msgwait is long enough that a fenced host is certain to be reset before msgwait is over."""
        return self.msgwait_s >= self.watchdog_s + 2 * self.loop_s + 1

    @property
    def readable_disks_required(self) -> int:
        """Return the number of disks that must be readable."""
        if len(self.disks) <= 2:
            return 1
        return len(self.disks) // 2 + 1

    @property
    def feed_interval_us(self) -> int:
        """Return the interval at which the watchdog is fed."""
        return min(self.loop_s * US_PER_S, self.watchdog_timeout_us // 4)


def _is_sole_quorate_partition(membership: ConfirmedMembership) -> bool:
    """Return True if this host is a working member of the only partition that can have quorum, as far as its engine knows."""
    return (
        membership.until_us > 0
        and membership.is_quorate
        and not membership.is_split_possible
        and not membership.is_manager_absent
    )


class WatcherState(Enum):
    """The watcher's state. In STARTING the watchdog is not armed yet, and in ENDED all events are ignored."""

    STARTING = auto()
    WATCHING = auto()
    ENDED = auto()


class Watcher:
    """The state machine that feeds the watchdog or resets the host. All times are CLOCK_MONOTONIC.

    Invariant (`check`): an armed watchdog has been fed within its timeout, unless the host is being reset.
    """

    def __init__(self, rules: WatcherSettings, now_us: int) -> None:
        self.state = WatcherState.STARTING
        self._rules = rules
        self._started_us = now_us
        self._fed_us = now_us
        self._read_us: list[int | None] = [None for _ in rules.disks]
        self._broken = [False for _ in rules.disks]
        self._membership = ConfirmedMembership()
        self._longest_membership_lease_us = 0
        """The longest time for which the cluster engine has guaranteed this node's membership in advance.

        The engine reports only when its guarantee ends. Subtracting this value from that end gives the time at which the
        membership was last confirmed.
        """
        self._confirmed_us = -FOREVER_US
        self._manager = ManagerAnswered(-FOREVER_US)
        self._is_running = rules.is_continued
        self._has_vouched = rules.is_continued
        self._is_remote = False
        self._is_leaving = False
        self._is_warned = False
        self._relies_on_cluster = False

    def step(self, now_us: int, event: Event) -> tuple[Effect, ...]:
        out: list[Effect] = []
        if self.has_finished:
            return ()

        match event:
            case DiskReadSucceeded():
                self._on_disk_read(event, out)
            case DiskFailed(disk, why):
                if not self._broken[disk]:
                    out.append(LogReport(warning("sbd.disk-lost", f"{self._rules.disks[disk]} cannot be watched", why)))
                self._broken[disk] = True
            case ConfirmedMembership():
                self._on_membership(now_us, event)
            case ManagerAnswered():
                self._manager = event
            case ClusterServicesMayRun(is_running):
                self._is_remote = False
                self._is_running = is_running
                self._has_vouched = self._has_vouched and is_running
            case RemoteVerdictReceived():
                self._on_remote_verdict(event, out)
            case ShutdownRequested() if self._is_remote and self._is_bound:
                self._is_leaving = True
                what = "the watcher exits when the cluster no longer counts on this host's watchdog"
                out.append(LogReport(notice("sbd.leaving", what, "without a connection to the cluster, this host is reset")))
            case ShutdownRequested():
                self._disarm_or_reset_host(out, DisarmAndExit(0))

        if not self.has_finished:
            self._arm_feed_or_reset_if_due(now_us, out)
        return tuple(out)

    @property
    def has_finished(self) -> bool:
        """Return True if the watcher has finished, because it is resetting the host or exiting."""
        return self.state is WatcherState.ENDED

    @property
    def question(self) -> WatcherQuestion:
        """Return what the watcher of a remote host tells the cluster with its next question."""
        return WatcherQuestion(self._rules.resets_in_s if self._is_bound else 0, self._is_leaving)

    @property
    def _is_bound(self) -> bool:
        """True if the host is reset unless the cluster keeps vouching."""
        return self._has_vouched and not self._rules.disks and self.state is WatcherState.WATCHING

    def check(self, now_us: int) -> None:
        assert self.state is not WatcherState.WATCHING or now_us < self._fed_us + self._rules.watchdog_timeout_us, (
            now_us,
            self._fed_us,
        )
        assert self._fed_us <= now_us

    # ---- who vouches -----------------------------------------------------------------------------------------------

    def may_feed_watchdog_until_us(self) -> int:
        """Return the time until which the watchdog may be fed, based on the latest disk reads and cluster state."""
        rules = self._rules
        disks_us = self._disks_readable_until_us()
        cluster_us = self._cluster_healthy_until_us()
        if not rules.disks:
            if self._has_vouched and rules.asks_cluster:
                return cluster_us
            return FOREVER_US
        if self.state is WatcherState.STARTING or not rules.asks_cluster:
            return disks_us
        if rules.cluster_decides_first:
            if self._has_vouched:
                return min(disks_us, cluster_us)
            return disks_us
        return max(disks_us, cluster_us)

    def readable_until_us_by_disk(self) -> dict[str, int]:
        """Return, for each disk path, the time until which the disk counts as readable. It is 0 for a failed or unread disk."""
        disks = zip(self._rules.disks, self._read_us, self._broken, strict=True)
        until_us = {}
        for path, at_us, is_broken in disks:
            if is_broken or at_us is None:
                until_us[path] = 0
            else:
                until_us[path] = at_us + self._rules.disk_read_validity_us
        return until_us

    def _disks_readable_until_us(self) -> int:
        """Return the time until which the required number of disks count as readable."""
        read_us = sorted([at_us for at_us in self._read_us if at_us is not None], reverse=True)
        needed = self._rules.readable_disks_required
        if len(read_us) >= needed:
            return read_us[needed - 1] + self._rules.disk_read_validity_us
        return 0

    def _cluster_healthy_until_us(self) -> int:
        if not self._is_running:
            return FOREVER_US
        if self._manager.is_fenced:
            return 0
        confirmed_us = self._confirmed_us
        if _is_sole_quorate_partition(self._membership):
            confirmed_us += self._membership.grace_us
        return min(confirmed_us, self._manager.asked_us) + self._rules.disk_read_validity_us

    def _on_membership(self, now_us: int, membership: ConfirmedMembership) -> None:
        # An end time of 0 means that the engine has restarted, or no longer guarantees this node's membership.
        # The engine's next guarantees may be shorter, so forget the longest one seen so far.
        if not membership.until_us:
            self._longest_membership_lease_us = 0
        # The failure timeout (`token`) has changed, which changes for how long the engine guarantees membership.
        # So forget the longest membership guarantee seen so far.
        if membership.grace_us != self._membership.grace_us:
            self._longest_membership_lease_us = 0
        self._membership = membership
        if _is_sole_quorate_partition(membership) and membership.until_us > now_us:
            self._longest_membership_lease_us = max(self._longest_membership_lease_us, membership.until_us - now_us)
            self._confirmed_us = max(self._confirmed_us, membership.until_us - self._longest_membership_lease_us)

    def _on_remote_verdict(self, event: RemoteVerdictReceived, out: list[Effect]) -> None:
        self._is_remote = True
        match event.verdict:
            case Verdict.VOUCHED:
                self._is_running = self._has_vouched = True
                self._confirmed_us = event.asked_us
                self._manager = ManagerAnswered(event.asked_us)
            case Verdict.FENCED:
                self._manager = ManagerAnswered(self._manager.asked_us, is_fenced=True)
            case Verdict.RELEASED:
                self._is_running = self._has_vouched = False
                self._confirmed_us = -FOREVER_US
                if self._is_leaving:
                    self._disarm_or_reset_host(out, DisarmAndExit(0))
        # The cluster can fence through the disks at any time, so a host that cannot read them always needs a verdict.
        self._is_running |= bool(self._rules.disks)

    # ---- disks -----------------------------------------------------------------------------------------------------

    def _on_disk_read(self, event: DiskReadSucceeded, out: list[Effect]) -> None:
        name = self._rules.disks[event.disk]
        if event.message == Message.EXIT:
            out.append(
                LogReport(notice("sbd.told-to-end", f"{event.sender or 'somebody'} tells this watcher to exit", f"on {name}"))
            )
            self._disarm_or_reset_host(out, DisarmAndExit(0))
        elif event.message in FENCING_MESSAGES:
            self._on_fencing_message(Message(event.message), event.sender, name, out)
        elif self._broken[event.disk]:
            out.append(LogReport(notice("sbd.disk-back", f"{name} can be read again")))
        self._broken[event.disk] = False
        self._read_us[event.disk] = event.asked_us

    def _on_fencing_message(self, message: Message, sender: str, disk_path: str, out: list[Effect]) -> None:
        if self.state is WatcherState.STARTING and self._rules.starts_clean_only and not self._rules.is_continued:
            what = (
                f"this host was fenced ({message.word}, by {sender or 'nobody named'}), and may start only after a clean shutdown"
            )
            remedy = "find out why; then: sbd -d DEVICE message LOCAL clear"
            out.append(LogReport(error("sbd.was-fenced", what, "SBD_STARTMODE=clean", remedy, disk_path)))
            self._disarm_or_reset_host(out, DisarmAndExit(1))
            return
        action = "reboot" if message == Message.RESET else message.word
        what = f"{sender or 'another node'} fences this host: {message.word}"
        self._disarm_or_reset_host(out, ResetHost(action, Report("sbd.fenced", Severity.CRITICAL, what, f"on {disk_path}")))

    # ---- the watchdog ----------------------------------------------------------------------------------------------

    def _arm_feed_or_reset_if_due(self, now_us: int, out: list[Effect]) -> None:
        """Arm the watchdog, feed it or reset the host, whichever is due, and set the timer for the next check."""
        rules = self._rules
        until_us = self.may_feed_watchdog_until_us()
        if self._is_running and self._cluster_healthy_until_us() > now_us:
            self._has_vouched = True
        if self.state is WatcherState.STARTING:
            if until_us > now_us:
                self.state = WatcherState.WATCHING
                out.append(ArmWatchdog())
                self._feed_watchdog(now_us, out)
            elif now_us >= self._started_us + rules.start_s * US_PER_S:
                what = f"no disk could be watched for {rules.start_s} s: this host is not guarded"
                out.append(LogReport(error("sbd.no-disk", what, "", "sbd -d DEVICE dump shows whether it can be read")))
                self._disarm_or_reset_host(out, DisarmAndExit(1))
                return
            out.append(SetTimer(now_us + rules.feed_interval_us))
            return

        if now_us >= self._fed_us + rules.watchdog_timeout_us:
            what = "nobody vouches for this host any more: it is reset"
            self._disarm_or_reset_host(
                out,
                ResetHost(
                    rules.action,
                    Report("sbd.reset", Severity.CRITICAL, what, self._reasons_for_not_feeding(now_us)),
                    rules.flushes,
                ),
            )
            return
        if until_us > now_us >= self._fed_us + rules.feed_interval_us:
            self._feed_watchdog(now_us, out)

        self._warn_if_watchdog_unfed(now_us, out)
        next_us = self._fed_us + rules.feed_interval_us
        if next_us <= now_us:
            next_us = min(now_us + rules.feed_interval_us, self._fed_us + rules.watchdog_timeout_us)
        out.append(SetTimer(next_us))

    def _feed_watchdog(self, now_us: int, out: list[Effect]) -> None:
        self._fed_us = now_us
        out.append(FeedWatchdog())
        is_on_cluster = bool(self._rules.disks) and self._disks_readable_until_us() <= now_us
        if is_on_cluster and not self._relies_on_cluster:
            why = "the cluster vouches for it" if self._is_running else "the cluster is stopped here"
            remedy = "repair the disks soon: if other nodes are lost too, this host will be reset"
            out.append(LogReport(warning("sbd.without-disks", "the disks are lost, but this host keeps running", why, remedy)))
        self._relies_on_cluster = is_on_cluster

    def _warn_if_watchdog_unfed(self, now_us: int, out: list[Effect]) -> None:
        """Warn once when the watchdog has not been fed for three fifths of its timeout, and log when feeding resumes."""
        is_late = now_us >= self._fed_us + self._rules.watchdog_timeout_us * 3 // 5
        if is_late and not self._is_warned:
            left_s = (self._fed_us + self._rules.watchdog_timeout_us - now_us) / US_PER_S
            what = f"nobody vouches for this host: it is reset in {left_s:.1f} s"
            out.append(LogReport(warning("sbd.unfed", what, self._reasons_for_not_feeding(now_us))))
        elif self._is_warned and not is_late:
            out.append(LogReport(notice("sbd.fed-again", "this host is vouched for again, and is not reset")))
        self._is_warned = is_late

    def _reasons_for_not_feeding(self, now_us: int) -> str:
        """Return why the watchdog is not being fed, for the administrator who investigates the reset."""
        rules = self._rules
        reasons = []
        if rules.disks and self._disks_readable_until_us() <= now_us:
            reasons.append("too few disks can be read" if len(rules.disks) > 1 else f"{rules.disks[0]} cannot be read")
        if rules.asks_cluster and self._cluster_healthy_until_us() <= now_us:
            reasons.append(self._cluster_unhealthy_reason(now_us))
        return "; ".join(reasons)

    def _cluster_unhealthy_reason(self, now_us: int) -> str:
        told = self._membership
        if self._manager.is_fenced:
            return "the cluster fences this host"
        if self._is_remote:
            return "no member with quorum answers"
        if told.is_manager_absent or self._confirmed_us > self._manager.asked_us:
            return "its manager does not answer"
        if told.until_us > now_us or not told.is_quorate:
            return "its partition has no quorum of its own"
        return "the other nodes do not confirm its membership"

    def _disarm_or_reset_host(self, out: list[Effect], final_effect: DisarmAndExit | ResetHost) -> None:
        self.state = WatcherState.ENDED
        out.append(final_effect)


@dataclass(frozen=True, slots=True)
class DiskReadSucceeded:
    """A disk was read successfully: its header and this node's slot are unchanged, and the mailbox held `message`.

    The read began at `asked_us`, so it reflects everything written before that time.
    """

    disk: int
    asked_us: int
    message: int = Message.CLEAR
    sender: str = ""


@dataclass(frozen=True, slots=True)
class DiskFailed:
    """Reading a disk has failed. A read that hangs produces no event, and the disk's last successful read simply expires."""

    disk: int
    why: str


@dataclass(frozen=True, slots=True)
class ManagerAnswered:
    """An event that shows that this host's cluster manager is alive: it has answered the query sent at `asked_us`.

    `is_fenced` is True if the cluster is fencing or has fenced this host.
    """

    asked_us: int
    is_fenced: bool = False


@dataclass(frozen=True, slots=True)
class RemoteVerdictReceived:
    """The outcome of the question that the watcher of a remote host sent at `asked_us`."""

    asked_us: int
    verdict: Verdict


@dataclass(frozen=True, slots=True)
class ClusterServicesMayRun:
    """An event that tells the watcher whether cluster services may be running on this host.

    `is_running` is True from the start of the cluster manager until it has stopped cleanly.
    """

    is_running: bool


@dataclass(frozen=True, slots=True)
class ShutdownRequested:
    """The watcher has been asked to shut down cleanly."""


Event = (
    DiskReadSucceeded
    | DiskFailed
    | ConfirmedMembership
    | ManagerAnswered
    | RemoteVerdictReceived
    | ClusterServicesMayRun
    | TimerFired
    | ShutdownRequested
)


@dataclass(frozen=True, slots=True)
class ArmWatchdog:
    """Open the watchdog device. From then on, the host is reset unless the watchdog is fed."""


@dataclass(frozen=True, slots=True)
class FeedWatchdog:
    """Restart the watchdog's countdown."""


@dataclass(frozen=True, slots=True)
class ResetHost:
    """A request to take this host down immediately.

    `action` is reboot, off or crashdump. If `flushes` is set, pending writes may be flushed first.
    """

    action: str
    why: Report
    flushes: bool = True


@dataclass(frozen=True, slots=True)
class DisarmAndExit:
    """Disarm the watchdog and exit with this code."""

    exit_code: int = 0


Effect = ArmWatchdog | FeedWatchdog | ResetHost | DisarmAndExit | SetTimer | LogReport


class ThisHostFencingDetector:
    """Detects from the manager's `fence.history` replies whether the cluster is fencing this host."""

    def __init__(self) -> None:
        self._seen: set[str] = set()

    def is_this_host_being_fenced(self, records: Iterable[Mapping[str, Any]]) -> bool:
        """Return True if the fencing history `records` shows that the cluster is fencing this host, or has just done so.

        A successful fencing counts only if an earlier call saw it pending. Any other success is from before this watcher started.
        """
        against = [record for record in records if record["action"] != "on"]
        self._seen |= {record["id"] for record in against if record["phase"] == "pending"}
        return any(record["id"] in self._seen and record["phase"] in ("pending", "success") for record in against)
