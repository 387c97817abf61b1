"""The watcher of one host: feeds the watchdog while somebody vouches for the host, and resets it when nobody does.

    Watcher.step(now_us, event) -> effects, in the order in which they are to be performed

Who vouches, and until when:

* a disk, for as long as a message written just after its last reading may wait (`Rules.trust_us`); of three disks two have to.
  Who fences writes to more than half of the disks, so that one of those read here has the message;
* the cluster, for as long after its last word: the engine confirmed this node's membership, in a partition that has quorum while
  no other can have it, and the manager answered. At once no longer when the cluster fences this host. When the cluster was
  stopped here in order, nothing runs that would have to be fenced: then it vouches without end.

With disks one of the two is enough, so a lost disk does no harm while the cluster is whole. Without disks the cluster decides
alone, from the first time on that it vouched: a host that boots may take its time.

What is guaranteed. Let T be the moment at which another node writes `reset` to the disks, or the cluster gives this host up or
begins to fence it. Nobody vouches beyond T + trust, so the watchdog is fed then at the latest, and resets the host before
T + msgwait: that is when the others go on. Without disks msgwait is twice the watchdog's time, and so long has
`stonith-watchdog-timeout` to be.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Any

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.report import Report, Severity, Tell, error, notice, warning
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.sbd.disk_format import FENCING, Message

FOREVER_US = 1 << 62
ROUNDING_US = US_PER_S
"""Watchdogs count in whole seconds."""


@dataclass(frozen=True, slots=True)
class Rules:
    """What the settings and the disks' header say. `is_continued`: a watcher before this one ended without being told to, since
    the host has booted; what lies in the mailboxes came for this life of the host."""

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

    @property
    def watchdog_us(self) -> int:
        """How long the watchdog waits to be fed."""
        return self.watchdog_s * US_PER_S

    @property
    def trust_us(self) -> int:
        """How long a reading vouches. Where msgwait leaves no time for that, the disk's times are wrong, and `sbd`'s own rule
        counts: the time for one reading, and a pause."""
        left_us = (self.msgwait_s - self.watchdog_s) * US_PER_S - ROUNDING_US
        return left_us if self.has_room else (self.read_timeout_s + self.loop_s) * US_PER_S

    @property
    def has_room(self) -> bool:
        """Whether msgwait is long enough for a promise."""
        return self.msgwait_s >= self.watchdog_s + 2 * self.loop_s + 1

    @property
    def disks_needed(self) -> int:
        """So many have to be readable."""
        return 1 if len(self.disks) <= 2 else len(self.disks) // 2 + 1

    @property
    def pause_us(self) -> int:
        """Between two feedings."""
        return min(self.loop_s * US_PER_S, self.watchdog_us // 4)


class WatcherState(Enum):
    """STARTING: the watchdog is not armed yet. ENDED: nothing more is done."""

    STARTING = auto()
    WATCHING = auto()
    ENDED = auto()


class Watcher:
    """Times are of CLOCK_MONOTONIC. Invariant (`check`): an armed watchdog was fed less than its time ago, or the host is being
    reset."""

    def __init__(self, rules: Rules, now_us: int) -> None:
        self.state = WatcherState.STARTING
        self._rules = rules
        self._started_us = now_us
        self._fed_us = now_us
        self._read_us: list[int | None] = [None for _ in rules.disks]
        self._broken = [False for _ in rules.disks]
        self._membership = ConfirmedMembership()
        self._reach_us = 0
        """How far into the future this engine confirms: what it says was true so long before."""
        self._confirmed_us = -FOREVER_US
        self._manager = ManagerAnswered(-FOREVER_US)
        self._is_running = rules.is_continued
        self._has_vouched = rules.is_continued
        self._is_warned = False
        self._lives_on_cluster = False

    def step(self, now_us: int, event: Event) -> tuple[Effect, ...]:
        out: list[Effect] = []
        if self.is_ended:
            return ()

        match event:
            case DiskRead():
                self._disk_read(event, out)
            case DiskFailed(disk, why):
                if not self._broken[disk]:
                    out.append(Tell(warning("sbd.disk-lost", f"{self._rules.disks[disk]} cannot be watched", why)))
                self._broken[disk] = True
            case ConfirmedMembership():
                self._membership_told(now_us, event)
            case ManagerAnswered():
                self._manager = event
            case ClusterRuns(is_running):
                self._is_running = is_running
                self._has_vouched = self._has_vouched and is_running
            case StopAsked():
                self._end(out, End(0))

        if not self.is_ended:
            self._look(now_us, out)
        return tuple(out)

    @property
    def is_ended(self) -> bool:
        """Whether nothing more is to be done: the host is being reset, or was told to do without a watcher."""
        return self.state is WatcherState.ENDED

    def check(self, now_us: int) -> None:
        assert self.state is not WatcherState.WATCHING or now_us < self._fed_us + self._rules.watchdog_us, (now_us, self._fed_us)
        assert self._fed_us <= now_us

    # ---- who vouches -----------------------------------------------------------------------------------------------

    def vouched_until_us(self) -> int:
        """Until when the watchdog may be fed, as far as is known now."""
        rules = self._rules
        disks_us, cluster_us = self._disks_until_us(), self._cluster_until_us()
        if not rules.disks:
            return cluster_us if self._has_vouched and rules.asks_cluster else FOREVER_US
        if self.state is WatcherState.STARTING or not rules.asks_cluster:
            return disks_us
        if rules.cluster_decides_first:
            return min(disks_us, cluster_us) if self._has_vouched else disks_us
        return max(disks_us, cluster_us)

    def readable_until_us(self) -> dict[str, int]:
        """Until when each disk counts as readable, by its path; 0 for one that has failed."""
        disks = zip(self._rules.disks, self._read_us, self._broken, strict=True)
        return {path: 0 if is_broken or at_us is None else at_us + self._rules.trust_us for path, at_us, is_broken in disks}

    def _disks_until_us(self) -> int:
        """The last moment at which enough disks vouch."""
        read_us = sorted([at_us for at_us in self._read_us if at_us is not None], reverse=True)
        needed = self._rules.disks_needed
        return read_us[needed - 1] + self._rules.trust_us if len(read_us) >= needed else 0

    def _cluster_until_us(self) -> int:
        if not self._is_running:
            return FOREVER_US
        return 0 if self._manager.is_fenced else min(self._confirmed_us, self._manager.asked_us) + self._rules.trust_us

    def _membership_told(self, now_us: int, told: ConfirmedMembership) -> None:
        self._membership = told
        if not told.until_us:  # withdrawn, or another engine, which may confirm for a shorter time
            self._reach_us = 0
        if told.is_quorate and not told.is_split_possible and not told.is_manager_absent and told.until_us > now_us:
            self._reach_us = max(self._reach_us, told.until_us - now_us)
            self._confirmed_us = max(self._confirmed_us, told.until_us - self._reach_us)

    # ---- disks -----------------------------------------------------------------------------------------------------

    def _disk_read(self, event: DiskRead, out: list[Effect]) -> None:
        name = self._rules.disks[event.disk]
        if event.message == Message.EXIT:
            out.append(Tell(notice("sbd.told-to-end", f"{event.sender or 'somebody'} tells this watcher to exit", f"on {name}")))
            self._end(out, End(0))
        elif event.message in FENCING:
            self._fencing_read(Message(event.message), event.sender, name, out)
        elif self._broken[event.disk]:
            out.append(Tell(notice("sbd.disk-back", f"{name} can be read again")))
        self._broken[event.disk] = False
        self._read_us[event.disk] = event.asked_us

    def _fencing_read(self, message: Message, sender: str, name: str, out: list[Effect]) -> None:
        if self.state is WatcherState.STARTING and self._rules.starts_clean_only and not self._rules.is_continued:
            what = (
                f"this host was fenced ({message.word}, by {sender or 'nobody named'}), and may start only after a clean shutdown"
            )
            remedy = "find out why; then: sbd -d DEVICE message LOCAL clear"
            out.append(Tell(error("sbd.was-fenced", what, "SBD_STARTMODE=clean", remedy, name)))
            self._end(out, End(1))
            return
        action = "reboot" if message == Message.RESET else message.word
        what = f"{sender or 'another node'} fences this host: {message.word}"
        self._end(out, Reset(action, Report("sbd.fenced", Severity.CRITICAL, what, f"on {name}")))

    # ---- the watchdog ----------------------------------------------------------------------------------------------

    def _look(self, now_us: int, out: list[Effect]) -> None:
        """Feed the watchdog, arm it, or reset the host, whatever is due; and set the timer for the next look."""
        rules = self._rules
        until_us = self.vouched_until_us()
        if self._is_running and self._cluster_until_us() > now_us:
            self._has_vouched = True
        if self.state is WatcherState.STARTING:
            if until_us > now_us:
                self.state = WatcherState.WATCHING
                out.append(Arm())
                self._feed(now_us, out)
            elif now_us >= self._started_us + rules.start_s * US_PER_S:
                what = f"no disk could be watched for {rules.start_s} s: this host is not guarded"
                out.append(Tell(error("sbd.no-disk", what, "", "sbd -d DEVICE dump shows whether it can be read")))
                self._end(out, End(1))
                return
            out.append(SetTimer(now_us + rules.pause_us))
            return

        if now_us >= self._fed_us + rules.watchdog_us:
            what = "nobody vouches for this host any more: it is reset"
            self._end(
                out, Reset(rules.action, Report("sbd.reset", Severity.CRITICAL, what, self._reasons(now_us)), rules.flushes)
            )
            return
        if until_us > now_us >= self._fed_us + rules.pause_us:
            self._feed(now_us, out)

        self._warn(now_us, out)
        next_us = self._fed_us + rules.pause_us
        out.append(SetTimer(next_us if next_us > now_us else min(now_us + rules.pause_us, self._fed_us + rules.watchdog_us)))

    def _feed(self, now_us: int, out: list[Effect]) -> None:
        self._fed_us = now_us
        out.append(Feed())
        is_on_cluster = bool(self._rules.disks) and self._disks_until_us() <= now_us
        if is_on_cluster and not self._lives_on_cluster:
            why = "the cluster vouches for it" if self._is_running else "the cluster is stopped here"
            remedy = "repair the disks soon: if other nodes are lost too, this host will be reset"
            out.append(Tell(warning("sbd.without-disks", "the disks are lost, but this host keeps running", why, remedy)))
        self._lives_on_cluster = is_on_cluster

    def _warn(self, now_us: int, out: list[Effect]) -> None:
        """Once, when three fifths of the watchdog's time have gone by."""
        is_late = now_us >= self._fed_us + self._rules.watchdog_us * 3 // 5
        if is_late and not self._is_warned:
            left_s = (self._fed_us + self._rules.watchdog_us - now_us) / US_PER_S
            what = f"nobody vouches for this host: it is reset in {left_s:.1f} s"
            out.append(Tell(warning("sbd.unfed", what, self._reasons(now_us))))
        elif self._is_warned and not is_late:
            out.append(Tell(notice("sbd.fed-again", "this host is vouched for again, and is not reset")))
        self._is_warned = is_late

    def _reasons(self, now_us: int) -> str:
        """Why nobody vouches: what an administrator looks for after the reset."""
        rules = self._rules
        reasons = []
        if rules.disks and self._disks_until_us() <= now_us:
            reasons.append("too few disks can be read" if len(rules.disks) > 1 else f"{rules.disks[0]} cannot be read")
        if rules.asks_cluster and self._cluster_until_us() <= now_us:
            reasons.append(self._fault_of_cluster(now_us))
        return "; ".join(reasons)

    def _fault_of_cluster(self, now_us: int) -> str:
        told = self._membership
        if self._manager.is_fenced:
            return "the cluster fences this host"
        if told.is_manager_absent or self._confirmed_us > self._manager.asked_us:
            return "its manager does not answer"
        if told.until_us > now_us or not told.is_quorate:
            return "its partition has no quorum of its own"
        return "the other nodes do not confirm its membership"

    def _end(self, out: list[Effect], how: End | Reset) -> None:
        self.state = WatcherState.ENDED
        out.append(how)


@dataclass(frozen=True, slots=True)
class DiskRead:
    """A whole round on a disk: header and slot are as they were at the start, and this was in the mailbox. The round began at
    `asked_us`: what was written before is in it."""

    disk: int
    asked_us: int
    message: int = Message.CLEAR
    sender: str = ""


@dataclass(frozen=True, slots=True)
class DiskFailed:
    """A round has failed. One that hangs is not told: the disk vouches for nothing meanwhile."""

    disk: int
    why: str


@dataclass(frozen=True, slots=True)
class ManagerAnswered:
    """This host's manager answered a question of `asked_us`. `is_fenced`: the cluster fences this host, or has done so."""

    asked_us: int
    is_fenced: bool = False


@dataclass(frozen=True, slots=True)
class ClusterRuns:
    """Whether a manager was started here and not stopped in order: services of the cluster may run."""

    is_running: bool


@dataclass(frozen=True, slots=True)
class StopAsked:
    """The watcher is told to end in order."""


Event = DiskRead | DiskFailed | ConfirmedMembership | ManagerAnswered | ClusterRuns | TimerFired | StopAsked


@dataclass(frozen=True, slots=True)
class Arm:
    """Open the watchdog: from now on the host is reset when it is not fed."""


@dataclass(frozen=True, slots=True)
class Feed:
    """Let the watchdog count from the beginning."""


@dataclass(frozen=True, slots=True)
class Reset:
    """Take this host down now: `action` is reboot, off or crashdump. `flushes`: what is still to be written may be written."""

    action: str
    why: Report
    flushes: bool = True


@dataclass(frozen=True, slots=True)
class End:
    """Disarm the watchdog, and end with this code."""

    exit_code: int = 0


Effect = Arm | Feed | Reset | End | SetTimer | Tell


class OwnFencing:
    """Whether the cluster fences this host, by its manager's answers to `fence.history`."""

    def __init__(self) -> None:
        self._seen: set[str] = set()

    def is_under_way(self, records: Iterable[Mapping[str, Any]]) -> bool:
        """One that is pending, or has succeeded since, as the others believe. What was over before counts no more."""
        against = [record for record in records if record["action"] != "on"]
        self._seen |= {record["id"] for record in against if record["phase"] == "pending"}
        return any(record["id"] in self._seen and record["phase"] in ("pending", "success") for record in against)
